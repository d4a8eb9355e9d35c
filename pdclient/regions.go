package pdclient

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"ebb/internal/cluster"
)

// readListed reads the next region of a list; see readRegion.
func readListed(d *jsontext.Decoder, r *cluster.Region, whole bool) error {
	err := readRegion(d, r, whole)
	if err == nil && r.ID == 0 {
		err = errors.New("a Region without id")
	}

	return err
}

// ReportedEmpty returns the regions of up to 1 MiB of which this PD leader has had a heartbeat. PD
// lists such a region once it was reported since 6.5.9, 7.1.4, 7.5.1 and 8.0 (isObserved in
// region_collection.go); with other versions the answer is nil.
func (c *Client) ReportedEmpty(ctx context.Context, snap *cluster.Snapshot) (map[cluster.RegionID]bool, error) {
	if !cluster.ParseRelease(snap.PDVersion).Has(cluster.Release{Major: 6, Minor: 5, Patch: 9},
		cluster.Release{Major: 7, Minor: 1, Patch: 4}, cluster.Release{Major: 7, Minor: 5, Patch: 1},
		cluster.Release{Major: 8}) {
		return nil, nil
	}

	reported := make(map[cluster.RegionID]bool)
	for r, err := range typed(c.stream(ctx, get("/regions/check/empty-region", nil), "regions", false)) {
		if err != nil {
			return nil, err
		}

		reported[r.ID] = true
	}

	return reported, nil
}

// LackingPeers returns the regions that have fewer peers than their placement rules ask for. PD
// keeps this list by the heartbeats of their leaders, so it can be a minute old.
func (c *Client) LackingPeers(ctx context.Context) iter.Seq2[cluster.Region, error] {
	return typed(c.stream(ctx, get("/regions/check/miss-peer", nil), "regions", false))
}

// readRegion reads the next region token by token, because a scan reads a million of them
// and reflection takes twice as long. Unless whole is set, it reads only id, keys and
// epoch.
func readRegion(d *jsontext.Decoder, r *cluster.Region, whole bool) error {
	return readMembers(d, func(name []byte) error {
		switch string(name) {
		case "id":
			return readNumber(d, &r.ID)
		case "start_key":
			return readKey(d, &r.StartKey)
		case "end_key":
			return readKey(d, &r.EndKey)
		case "epoch":
			return readMembers(d, func(name []byte) error {
				switch string(name) {
				case "conf_ver":
					return readNumber(d, &r.Epoch.ConfVer)
				case "version":
					return readNumber(d, &r.Epoch.Version)
				}

				return d.SkipValue()
			})
		}

		if !whole {
			return d.SkipValue()
		}

		switch string(name) {
		case "peers":
			return readPeers(d, &r.Peers)
		case "leader":
			return readPeer(d, &r.Leader)
		case "down_peers":
			return readDown(d, &r.Down)
		case "pending_peers":
			return readPeers(d, &r.Pending)
		case "approximate_size":
			return readNumber(d, &r.ApproximateSizeMiB)
		case "approximate_keys":
			return readNumber(d, &r.ApproximateKeys)
		}

		return d.SkipValue()
	})
}

// readPeer reads the next peer. PD leaves out the role of voters.
func readPeer(d *jsontext.Decoder, p *cluster.Peer) error {
	return readMembers(d, func(name []byte) (err error) {
		switch string(name) {
		case "id":
			return readNumber(d, &p.ID)
		case "store_id":
			return readNumber(d, &p.StoreID)
		case "role":
			return readNumber(d, &p.Role)
		case "is_witness":
			text, err := d.ReadValue()
			p.IsWitness = text.Kind() == jsontext.KindTrue
			return err
		}

		return d.SkipValue()
	})
}

// readPeers reads a list of peers. An empty one is nil.
func readPeers(d *jsontext.Decoder, list *[]cluster.Peer) error {
	*list = nil
	_, err := readElements(d, func() error {
		if *list == nil {
			*list = make([]cluster.Peer, 0, 3) // as many as most regions have
		}

		*list = append(*list, cluster.Peer{})

		return readPeer(d, &(*list)[len(*list)-1])
	})

	return err
}

func readDown(d *jsontext.Decoder, list *[]cluster.DownPeer) error {
	_, err := readElements(d, func() error {
		var down cluster.DownPeer
		err := readMembers(d, func(name []byte) error {
			switch string(name) {
			case "peer":
				return readPeer(d, &down.Peer)
			case "down_seconds":
				return readNumber(d, &down.DownSeconds)
			}

			return d.SkipValue()
		})

		*list = append(*list, down)

		return err
	})

	return err
}

// wireRegion is an answer that consists of one region.
type wireRegion cluster.Region

func (r *wireRegion) UnmarshalJSON(text []byte) error {
	return readRegion(newDecoder(bytes.NewReader(text)), (*cluster.Region)(r), true)
}

func readNumber[T ~int | ~int64 | ~uint64](d *jsontext.Decoder, to *T) error {
	token, err := readKind(d, jsontext.KindNumber)
	if err != nil {
		return err
	}

	n, err := token.Uint()
	if err != nil {
		return unwanted(d, token.Kind(), err)
	}

	*to = T(n)

	return nil
}

// readKey reads a raw key; see hexKey.
func readKey(d *jsontext.Decoder, key *[]byte) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}

	if text.Kind() != jsontext.KindString {
		return unwanted(d, text.Kind(), errors.New("want string"))
	}

	if err := (*hexKey)(key).UnmarshalText(text[1 : len(text)-1]); err != nil {
		return unwanted(d, text.Kind(), err)
	}

	return nil
}

// hexKey is a raw key that PD prints in hexadecimal. An empty one is nil.
type hexKey []byte

func (k *hexKey) UnmarshalText(text []byte) (err error) {
	*k, err = hex.AppendDecode(nil, text)
	return err
}

// Region returns one region. ok is false when PD does not know it; the versions
// say so in different ways: null (before 6.5.8, 7.1.4, 7.5.1), an object with
// id 0 (from there to 8.5), 404 (later). Right after an election that also
// happens to regions which exist. 6.5.4 to 6.5.7, 7.1.2, 7.1.3 and 7.3 to 7.5.0
// panic over a region without leader; the error then matches ErrPanicked.
func (c *Client) Region(ctx context.Context, id cluster.RegionID) (r cluster.Region, ok bool, err error) {
	r, _, ok, err = c.region(ctx, id)
	return r, ok, err
}

// RawRegion is Region as PD printed it.
func (c *Client) RawRegion(ctx context.Context, id cluster.RegionID) (json []byte, ok bool, err error) {
	_, a, ok, err := c.region(ctx, id)
	if !ok || err != nil {
		return nil, false, err
	}

	return bytes.TrimSpace(a.body), true, nil
}

func (c *Client) region(ctx context.Context, id cluster.RegionID) (r cluster.Region, a *answer, ok bool, err error) {
	a, err = c.read(ctx, get("/region/id/"+id.String(), nil))
	if hasStatus(err, http.StatusNotFound) {
		return r, nil, false, nil
	}

	if err != nil {
		return r, nil, false, err
	}

	err = a.decode((*wireRegion)(&r))
	switch {
	case err != nil:
		return cluster.Region{}, nil, false, err
	case r.ID == id:
		return r, a, true, nil
	case r.ID == 0:
		return cluster.Region{}, nil, false, nil
	}

	return cluster.Region{}, nil, false, &DecodeError{
		http.MethodGet, a.url, fmt.Errorf("asked for Region %d, got Region %d", id, r.ID),
	}
}

// RegionsOfStore returns the regions with a peer on a store, in no order. This also works
// for stores that PD no longer has. An error ends the sequence.
//
// After an unsafe recovery, PD's list of a store can lack regions for minutes, and so do
// the counts in PD's record of the store (8.5.7). So the list must be as long as PD counts
// over all regions. If not, all regions are read.
func (c *Client) RegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return typed(c.ofStore(ctx, id, unknownCount, false))
}

// CountedRegionsOfStore is RegionsOfStore for a caller who has just counted the peers on the
// store over all regions.
func (c *Client) CountedRegionsOfStore(
	ctx context.Context, id cluster.StoreID, peers int,
) iter.Seq2[cluster.Region, error] {
	return typed(c.ofStore(ctx, id, peers, false))
}

// unknownCount stands for a number of peers that PD has still to count.
const unknownCount = -1

// RawRegionsOfStore is RegionsOfStore as PD printed it; see RawRegions.
func (c *Client) RawRegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[[][]byte, error] {
	return texts(c.ofStore(ctx, id, unknownCount, true))
}

func (c *Client) ofStore(ctx context.Context, id cluster.StoreID, counted int, raw bool) iter.Seq2[[]scanned, error] {
	return func(yield func([]scanned, error) bool) {
		for batch, err := range c.stream(ctx, c.listOfStore(ctx, id, counted), "regions", raw) {
			if errors.Is(err, errShortList) { // before the first region
				c.pages(ctx, RegionScan{store: id}, raw)(yield)
				return
			}

			if !yield(batch, err) {
				return
			}
		}
	}
}

// errShortList means that PD's list of a store does not have the regions that PD counts.
var errShortList = errors.New("the list does not have the Regions that pd counts")

// listOfStore asks for the regions of a store. Regions move all the time, so the length of
// the list may lie between the counts before and after.
func (c *Client) listOfStore(ctx context.Context, id cluster.StoreID, before int) request {
	peers := func() int {
		stats, err := c.RegionStats(ctx)
		if gap, ok := errors.AsType[*RegionGapError](err); ok { // the list does not have that region either
			stats = newRegionStats()
			err = c.countBefore(ctx, gap.Start, stats)
		}

		if err != nil {
			return unknownCount // then the regions themselves decide
		}

		return stats.PeerCount[id]
	}

	if before == unknownCount {
		before = peers()
	}

	r := get("/regions/store/"+id.String(), nil)

	r.count = func(n int) error {
		if n == before {
			return nil
		}

		after := peers()
		if before < 0 || after < 0 || n < min(before, after) || n > max(before, after) {
			return errShortList
		}

		return nil
	}

	return r
}

// RegionCount returns the number of regions that PD knows.
func (c *Client) RegionCount(ctx context.Context) (int, error) {
	var wire struct {
		Count int `json:"count"`
	}

	err := c.readJSON(ctx, get("/regions/count", nil), &wire, "count")

	return wire.Count, err
}

// RegionStats returns the number of peers and leaders on each store, including stores that
// PD no longer has. PD walks over its regions for this, but sends little.
//
// PD (8.5.4 and later) can loop for ever if the range reaches the end of the key space (see
// getRegionStats in its pkg/core/region.go). So it counts up to the start of the last region,
// and that region is added here.
func (c *Client) RegionStats(ctx context.Context) (*cluster.RegionStats, error) {
	last, ok, err := c.lastRegion(ctx)
	if err != nil {
		return nil, fmt.Errorf("count peers: %w", err)
	}

	out := newRegionStats()
	if !ok {
		return out, nil
	}

	if len(last.StartKey) > 0 {
		if err := c.countBefore(ctx, last.StartKey, out); err != nil {
			return nil, fmt.Errorf("count peers: %w", err)
		}
	}

	out.Regions++

	for i := range last.Peers {
		out.PeerCount[last.Peers[i].StoreID]++
		out.PeerMiB[last.Peers[i].StoreID] += last.ApproximateSizeMiB
	}

	if last.HasLeader() {
		out.LeaderCount[last.Leader.StoreID]++
	}

	return out, nil
}

func newRegionStats() *cluster.RegionStats {
	return &cluster.RegionStats{
		PeerCount:   make(map[cluster.StoreID]int),
		LeaderCount: make(map[cluster.StoreID]int),
		PeerMiB:     make(map[cluster.StoreID]int64),
	}
}

// RegionGap returns a *RegionGapError if PD does not know all regions, as for a minute after
// an unsafe recovery or a restore. A region that it does not know can have a peer on any
// store. It reads no regions.
func (c *Client) RegionGap(ctx context.Context) error {
	r := get("/regions/range-holes", nil)
	r.slow = true

	var lasting [][2]hexKey
	for attempt := 0; ; attempt++ {
		var holes [][2]hexKey
		if err := c.readJSON(ctx, r, &holes); err != nil {
			return fmt.Errorf("look for gaps between Regions: %w", err)
		}

		// A split leaves a gap for a moment.
		if attempt > 0 {
			holes = stillOpen(lasting, holes)
		}

		lasting = holes

		switch {
		case len(lasting) == 0:
			return nil
		case attempt == gapAttempts-1:
			return &RegionGapError{Start: lasting[0][0], Before: lasting[0][1]}
		}

		if err := c.sleep(ctx, 200*time.Millisecond<<attempt); err != nil {
			return err
		}
	}
}

// stillOpen returns the holes that begin where one did before.
func stillOpen(before, holes [][2]hexKey) [][2]hexKey {
	starts := make(map[string]bool)
	for _, hole := range before {
		starts[string(hole[0])] = true
	}

	return slices.DeleteFunc(holes, func(hole [2]hexKey) bool { return !starts[string(hole[0])] })
}

// countBefore asks PD to count the regions before a key, which must not be empty. There is
// at least one.
func (c *Client) countBefore(ctx context.Context, end []byte, out *cluster.RegionStats) error {
	var wire struct {
		Count   int                       `json:"count"`
		Peers   map[cluster.StoreID]int   `json:"store_peer_count"`
		Leaders map[cluster.StoreID]int   `json:"store_leader_count"`
		Sizes   map[cluster.StoreID]int64 `json:"store_peer_size"`
	}

	if len(end) == 0 {
		return errors.New("refused: to count without an end can make pd spin until it is restarted")
	}

	r := get("/stats/region", url.Values{"start_key": {""}, "end_key": {string(end)}})
	r.slow = true
	if err := c.readJSON(ctx, r, &wire, "count", "store_peer_count", "store_leader_count"); err != nil {
		return err
	}

	if wire.Count == 0 || len(wire.Peers) == 0 {
		return fmt.Errorf("GET %s: pd counts %d Regions with peers on %d stores, but has Regions", r.path,
			wire.Count, len(wire.Peers))
	}

	delete(wire.Leaders, 0) // PD counts regions without a leader here
	out.Regions = wire.Count
	maps.Copy(out.PeerCount, wire.Peers)
	maps.Copy(out.LeaderCount, wire.Leaders)
	maps.Copy(out.PeerMiB, wire.Sizes)

	return nil
}

// lastRegion returns the region at the end of the key space. ok is false if PD has no
// regions.
func (c *Client) lastRegion(ctx context.Context) (r cluster.Region, ok bool, err error) {
	key := []byte{0xff, 0xff, 0xff} // above every key that TiDB encodes
	for range 8 {
		a, err := c.read(ctx, get("/regions/key", url.Values{"key": {string(key)}, "limit": {"1"}}))
		if err != nil {
			return r, false, err
		}

		page, err := decodePage(a, 1, true)
		switch {
		case err != nil:
			return r, false, err
		case len(page) == 0:
			n, err := c.RegionCount(ctx)
			if err == nil && n > 0 {
				err = &RegionGapError{Start: key}
			}

			return r, false, err
		case len(page[0].EndKey) == 0:
			return page[0].Region, true, nil
		}

		key = page[0].EndKey
	}

	return r, false, errors.New("find the last Region: the key space goes on and on")
}
