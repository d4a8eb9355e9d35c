package pdclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
)

const (
	etcdPrefix = "/v3"
	// etcdPage is how many keys are read at once. etcd 3.4.3 (PD 6.1) refuses answers above
	// 4 MiB.
	etcdPage = 1000
)

// Etcd is the etcd inside PD, reached through its JSON gateway: that of one member, which is
// asked once, or that of whichever member answers.
type Etcd struct {
	client *Client
	base   string // "" for any member
	err    error  // of the endpoint
}

// Etcd returns the etcd of the member with this client URL. It sends nothing.
func (c *Client) Etcd(endpoint string) *Etcd {
	base, err := parseEndpoint(endpoint, strings.HasPrefix(c.given[0], "https://"))
	return &Etcd{client: c, base: base, err: err}
}

// Keys returns the etcd of whichever member answers. Unlike a write to PD's own API, a
// transaction is then tried again, so it must do no harm when it is carried out twice. Errors
// match *GatewayOffError where PD does not serve its keys.
func (c *Client) Keys() *Etcd { return &Etcd{client: c} }

// KV is a key with its value. ModRevision is etcd's own; a put uses Lease only.
type KV struct {
	Key         []byte `json:"key"`
	Value       []byte `json:"value,omitempty"`
	ModRevision int64  `json:"mod_revision,omitempty,string"`
	Lease       int64  `json:"lease,omitempty,string"`
}

// etcdHeader comes with every answer.
type etcdHeader struct {
	MemberID uint64 `json:"member_id,string"`
	Revision int64  `json:"revision,string"`
}

// Range reads the keys from one up to but without end, in order, as of a revision; only the
// first key when end is empty, and all that follow when end is a zero byte. Revision 0 is the
// newest one; that of the answer is returned.
func (e *Etcd) Range(ctx context.Context, key, end string, revision int64) (all []KV, _ int64, err error) {
	for limit := etcdPage; ; {
		var page struct {
			Header etcdHeader `json:"header"`
			KVs    []KV       `json:"kvs"`
			More   bool       `json:"more"`
		}

		err := e.call(ctx, "/kv/range", map[string]any{
			"key":       []byte(key),
			"range_end": []byte(end),
			"limit":     fmt.Sprint(limit),
			"revision":  fmt.Sprint(revision),
		}, &page)

		if status, ok := errors.AsType[*StatusError](err); ok && limit > 1 &&
			strings.Contains(status.Message, "larger than max") {
			limit /= 2
			continue
		}

		if err != nil {
			return nil, 0, err
		}

		all = append(all, page.KVs...)

		revision = cmp.Or(revision, page.Header.Revision)
		if !page.More {
			return all, revision, nil
		}

		key = string(all[len(all)-1].Key) + "\x00"
	}
}

// Value returns the value of a key, nil if there is none.
func (e *Etcd) Value(ctx context.Context, key string) ([]byte, error) {
	found, _, err := e.Range(ctx, key, "", 0)
	if err != nil || len(found) == 0 {
		return nil, err
	}

	return found[0].Value, nil
}

// List calls each for the keys with a prefix, in their order.
func (e *Etcd) List(ctx context.Context, prefix string, each func(key string, value []byte)) error {
	last := len(prefix) - 1
	found, _, err := e.Range(ctx, prefix, prefix[:last]+string(prefix[last]+1), 0)
	for _, kv := range found {
		each(string(kv.Key), kv.Value)
	}

	return err
}

// Compare is a condition of a transaction: the key is absent, or has this value.
type Compare struct {
	Key    string
	Absent bool
	Value  []byte
}

// Txn writes keys and deletes ranges of them, as Range has them, if all conditions hold, and
// reports whether they did. When the answer is lost, the error matches ErrOutcomeUnknown. etcd
// takes 128 operations, and in old versions 1.5 MiB.
func (e *Etcd) Txn(ctx context.Context, compares []Compare, puts []KV, deletes [][2]string) (bool, error) {
	type object = map[string]any

	conditions, steps := []object{}, []object{}
	for _, c := range compares {
		condition := object{"key": []byte(c.Key), "target": "VALUE", "value": c.Value}
		if c.Absent {
			condition = object{"key": []byte(c.Key), "target": "CREATE", "create_revision": "0"}
		}

		conditions = append(conditions, condition)
	}

	for _, kv := range puts {
		steps = append(steps, object{"request_put": KV{Key: kv.Key, Value: kv.Value, Lease: kv.Lease}})
	}

	for _, keys := range deletes {
		steps = append(steps,
			object{"request_delete_range": object{"key": []byte(keys[0]), "range_end": []byte(keys[1])}})
	}

	var out struct {
		Succeeded bool `json:"succeeded"`
	}

	err := e.call(ctx, txnPath, object{"compare": conditions, "success": steps}, &out)

	return out.Succeeded, err
}

// Write puts a key; nil deletes it.
func (e *Etcd) Write(ctx context.Context, key string, value []byte) error {
	if value == nil {
		_, err := e.Txn(ctx, nil, nil, [][2]string{{key}})
		return err
	}

	_, err := e.Txn(ctx, nil, []KV{{Key: []byte(key), Value: value}}, nil)

	return err
}

// EtcdMembers returns PD's members. It asks all known servers at once and takes the first
// answer: each knows them, also when PD has no leader. The member that answered
// comes first, with the URL that did.
func (c *Client) EtcdMembers(ctx context.Context) ([]cluster.Member, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type answer struct {
		members []cluster.Member
		Try
	}

	candidates := c.candidates()
	answers := make(chan answer, len(candidates))
	for _, base := range candidates {
		go func() {
			members, err := c.Etcd(base).members(ctx)
			answers <- answer{members, Try{base, err}}
		}()
	}

	var failed UnreachableError
	for range candidates {
		a := <-answers
		if a.Err == nil || errors.Is(a.Err, ErrOtherCluster) {
			return a.members, a.Err
		}

		failed.Tries = append(failed.Tries, a.Try)
	}

	return nil, &failed
}

// AllKeys reads all keys of PD's etcd as of one revision, from the first member that can. It needs
// no leader of PD: one whose database is full has none, and its etcd still answers.
func (c *Client) AllKeys(ctx context.Context) (all []KV, revision int64, err error) {
	members, err := c.EtcdMembers(ctx)
	if err != nil {
		return nil, 0, err
	}

	var failed UnreachableError

	for _, m := range members {
		for _, base := range m.ClientURLs {
			if all, revision, err = c.Etcd(base).Range(ctx, "\x00", "\x00", 0); err == nil || ctx.Err() != nil {
				return all, revision, err
			}

			failed.Tries = append(failed.Tries, Try{base, err})
		}
	}

	return nil, 0, &failed
}

// members is EtcdMembers at one server, whose cluster has to be the right one.
func (e *Etcd) members(ctx context.Context) ([]cluster.Member, error) {
	var id struct {
		KVs []KV `json:"kvs"`
	}

	// Without "serializable" it would need a leader.
	if err := e.call(ctx, "/kv/range", map[string]any{"key": []byte("/pd/cluster_id"), "serializable": true}, &id); err != nil {
		return nil, err
	}

	if len(id.KVs) == 1 && len(id.KVs[0].Value) == 8 {
		if err := e.client.checkCluster(e.base, binary.BigEndian.Uint64(id.KVs[0].Value)); err != nil {
			return nil, err
		}
	}

	var out struct {
		Header  etcdHeader `json:"header"`
		Members []struct {
			ID   uint64   `json:"ID,string"`
			Name string   `json:"name"`
			URLs []string `json:"clientURLs"`
		} `json:"members"`
	}

	if err := e.call(ctx, "/cluster/member/list", struct{}{}, &out); err != nil {
		return nil, err
	}

	var members []cluster.Member
	for _, m := range out.Members {
		member, at := cluster.Member{Name: m.Name, ID: m.ID, ClientURLs: e.client.usable(m.URLs)}, len(members)
		if m.ID == out.Header.MemberID { // the others may be silent
			member.ClientURLs, at = []string{e.base}, 0
		}

		members = slices.Insert(members, at, member)
	}

	return members, nil
}

// EtcdStatus is what a member knows of itself, without asking the others.
type EtcdStatus struct {
	Leads bool
	Size  int64 // of the file, which never shrinks by itself
	InUse int64 // of Size
}

// Status asks the member for itself. A member that cannot write answers, too.
func (e *Etcd) Status(ctx context.Context) (EtcdStatus, error) {
	var out struct {
		Header etcdHeader `json:"header"`
		Leader uint64     `json:"leader,string"`
		Size   int64      `json:"dbSize,string"`
		InUse  int64      `json:"dbSizeInUse,string"`
	}

	err := e.call(ctx, "/maintenance/status", struct{}{}, &out)

	return EtcdStatus{out.Leader != 0 && out.Leader == out.Header.MemberID, out.Size, out.InUse}, err
}

const txnPath = "/kv/txn"

func etcdRequest(path string, in any) request {
	return request{method: http.MethodPost, api: etcdPrefix, path: path, in: in}
}

// call sends a request, and decodes the answer into out.
func (e *Etcd) call(ctx context.Context, path string, in, out any) error {
	r := etcdRequest(path, in)
	ask := func(ctx context.Context, base string, wait time.Duration) (err error) {
		var resp *http.Response

		if path == txnPath {
			resp, _, err = e.client.send(ctx, base, r)
		} else {
			resp, err = e.client.exchange(ctx, e.client.reads, base, r, wait)
		}

		if err != nil {
			return explainEtcd(base, err)
		}
		defer resp.Body.Close()

		text, err := readSmall(resp.Body, nil)
		if err == nil {
			err = json.NewDecoder(bytes.NewReader(text)).Decode(out) // keepalive can send more than one
		}

		if err != nil {
			err = &DecodeError{r.method, r.url(base), err}
		}

		if err != nil && path == txnPath {
			err = &OutcomeUnknownError{Method: r.method, URL: r.url(base), Err: err}
		}

		return err
	}

	switch {
	case e.err != nil:
		return e.err
	case e.base != "":
		return ask(ctx, e.base, e.client.timeout)
	}

	return e.client.failover(ctx, r, ask)
}

// explainEtcd gives a failure the name that callers know it by.
func explainEtcd(base string, err error) error {
	status, answered := errors.AsType[*StatusError](err)
	switch {
	case !answered && !errors.Is(err, ErrOutcomeUnknown):
		return fmt.Errorf("ask etcd of %s: %w", base, err)
	case answered && status.Status == http.StatusNotFound && status.noRoute():
		return &GatewayOffError{base}
	}

	return err
}

// GatewayOffError says that a member of PD does not serve etcd's JSON gateway, which is
// on by default.
type GatewayOffError struct {
	Endpoint string
}

func (e *GatewayOffError) Error() string {
	return fmt.Sprintf("read etcd of %s: its JSON gateway is off", e.Endpoint)
}

// Hint names the trap: the field has no toml tag in PD, so a line in the file counts as
// set, and its value is never read.
func (e *GatewayOffError) Hint() string {
	return "remove the line enable-grpc-gateway from pd.toml and restart this PD: the line switches the gateway off, even with the value true"
}
