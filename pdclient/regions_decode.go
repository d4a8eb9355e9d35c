package pdclient

import (
	"encoding/hex"
	"errors"
	"io"
	"strconv"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"ebb/pdclient/cluster"
)

// rawRegion holds a decoded Region, its original JSON, or both.
type rawRegion struct {
	cluster.Region
	text []byte
}

// readRegion reads the next Region token by token, because a scan reads a million of them and
// reflection takes twice as long. With raw, it reads only id, keys and epoch.
func readRegion(d *jsontext.Decoder, r *cluster.Region, raw bool) error {
	return readObject(d, func(name []byte) error {
		switch string(name) {
		case "id":
			return readNumber(d, &r.ID)
		case "start_key":
			return readKey(d, &r.StartKey)
		case "end_key":
			return readKey(d, &r.EndKey)
		case "epoch":
			return readEpoch(d, &r.Epoch)
		}

		if raw {
			return skip(d)
		}

		switch string(name) {
		case "peers":
			r.Peers = make([]cluster.Peer, 0, 3) // as many as most Regions have

			return elements(func(d *jsontext.Decoder) error {
				r.Peers = append(r.Peers, cluster.Peer{})
				return readPeer(d, &r.Peers[len(r.Peers)-1])
			}).UnmarshalJSONFrom(d)
		case "leader":
			return readPeer(d, &r.Leader)
		case "down_peers":
			return json.UnmarshalDecode(d, &r.Down)
		case "pending_peers":
			return json.UnmarshalDecode(d, &r.Pending)
		case "approximate_size":
			return readNumber(d, &r.ApproximateSizeMiB)
		case "approximate_keys":
			return readNumber(d, &r.ApproximateKeys)
		}

		return skip(d)
	})
}

func readEpoch(d *jsontext.Decoder, e *cluster.RegionEpoch) error {
	return readObject(d, func(name []byte) error {
		switch string(name) {
		case "conf_ver":
			return readNumber(d, &e.ConfVer)
		case "version":
			return readNumber(d, &e.Version)
		}

		return skip(d)
	})
}

// skip discards the next value. SkipValue takes twice as long for objects and arrays.
func skip(d *jsontext.Decoder) error {
	_, err := d.ReadValue()
	return err
}

// readPeer reads the next peer. PD leaves out the role of voters.
func readPeer(d *jsontext.Decoder, p *cluster.Peer) error {
	return readObject(d, func(name []byte) error {
		switch string(name) {
		case "id":
			return readNumber(d, &p.ID)
		case "store_id":
			return readNumber(d, &p.StoreID)
		case "role":
			return readNumber(d, &p.Role)
		case "is_witness":
			return json.UnmarshalDecode(d, &p.IsWitness)
		}

		return skip(d)
	})
}

// readObject reads an object, or null. member reads the value of a name.
func readObject(d *jsontext.Decoder, member func(name []byte) error) error {
	if d.PeekKind() != jsontext.KindBeginObject {
		return json.UnmarshalDecode(d, new(struct{})) // for its error
	}

	if _, err := d.ReadToken(); err != nil {
		return err
	}

	for d.PeekKind() == jsontext.KindString {
		name, err := d.ReadValue()
		if err != nil {
			return err
		}

		if err := member(name[1 : len(name)-1]); err != nil {
			return err
		}
	}

	_, err := d.ReadToken()

	return err
}

func readNumber[T ~int | ~int64 | ~uint64](d *jsontext.Decoder, to *T) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}

	n, err := strconv.ParseUint(string(text), 10, 64)
	*to = T(n)

	return err
}

// readKey reads a key that PD prints in hexadecimal. An empty one is nil.
func readKey(d *jsontext.Decoder, key *[]byte) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}

	if text.Kind() != jsontext.KindString {
		return errors.New("a key is not a string")
	}

	*key, err = hex.AppendDecode(nil, text[1:len(text)-1])

	return err
}

// elements decodes a JSON array as a stream, with one call per element.
type elements func(*jsontext.Decoder) error

func (read elements) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	token, err := d.ReadToken()
	switch {
	case err != nil:
		return err
	case token.Kind() == jsontext.KindNull:
		return nil
	case token.Kind() != jsontext.KindBeginArray:
		return errors.New("not a list")
	}

	for d.PeekKind() != jsontext.KindEndArray {
		if err := read(d); err != nil {
			return err
		}
	}

	_, err = d.ReadToken()

	return err
}

// readList decodes {"count":N,"regions":[...]}. If counted is not nil, it receives N before the first
// Region is read. A forwarding follower can truncate a 200 response or append to it, so the list must have
// exactly N Regions and no trailing data.
func (a *response) readList(body io.Reader, counted func(int) error, read elements) error {
	list := struct {
		Count   int      `json:"count"`
		Regions elements `json:"regions"`
	}{Count: -1}

	n := 0
	list.Regions = func(d *jsontext.Decoder) error {
		n++
		if n == 1 && counted != nil {
			if err := counted(list.Count); err != nil {
				return err
			}
		}

		return read(d)
	}

	switch err := json.UnmarshalRead(body, &list, lenient); {
	case err != nil:
		return a.invalid("%w", err)
	case list.Regions == nil:
		return a.invalid("null instead of a list")
	case n != list.Count:
		return a.invalid("count is %d Regions, but the list has %d", list.Count, n)
	case n == 0 && counted != nil:
		return counted(0)
	}

	return nil
}
