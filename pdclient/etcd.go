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

	"ebb/pdclient/cluster"
)

// Etcd is a client for PD's embedded etcd, through its JSON gateway. It uses either one member, without
// retries ([Client.Etcd]), or any available member ([Client.Keys]). If the gateway is disabled, errors
// match *GatewayOffError.
type Etcd struct {
	client *Client
	base   string // "" for any member
	err    error  // of the endpoint
	// clusterID replaces the pinned ID of the client, unless it is 0.
	clusterID uint64
	// unverified turns the checks of the cluster ID off.
	unverified bool
}

// Etcd returns the etcd of the member with this client URL. It sends nothing.
func (c *Client) Etcd(endpoint string) *Etcd {
	base, err := parseEndpoint(endpoint, c.secure)
	return &Etcd{client: c, base: base, err: err}
}

// Keys returns the etcd of any available member. Unlike writes to PD's own API, its transactions are
// retried, so they must be idempotent.
func (c *Client) Keys() *Etcd { return &Etcd{client: c} }

// Unverified returns a copy that does not check the cluster ID around its requests. It is for health probes,
// which would otherwise measure those checks too.
func (e *Etcd) Unverified() *Etcd {
	unverified := *e
	unverified.unverified = true

	return &unverified
}

// URL returns the client URL to which a request would go first, for use in advice.
func (e *Etcd) URL() string {
	if e.base != "" {
		return e.base
	}

	return e.client.candidates()[0] // New requires an endpoint
}

// KV is a key with its value. ModRevision is etcd's own.
type KV struct {
	Key         []byte `json:"key"`
	Value       []byte `json:"value,omitempty"`
	ModRevision int64  `json:"mod_revision,omitempty,string"`
	Lease       int64  `json:"lease,omitempty,string"`
}

// object is a request to the gateway, which takes numbers as strings and bytes in base64.
type object = map[string]any

// etcdResponse is the union of the gateway's response types.
type etcdResponse struct {
	Header struct {
		ClusterID uint64 `json:"cluster_id,string"` // etcd's own, not PD's
		MemberID  uint64 `json:"member_id,string"`
		Revision  int64  `json:",string"`
	}
	KVs             []KV
	More, Succeeded bool
	ID              int64 `json:",string"` // of a new lease
	Result          struct {
		TTL int64 `json:",string"` // of a lease that was renewed
	}
	Leader      uint64   `json:",string"`
	DBSize      int64    `json:",string"`
	DBSizeInUse int64    `json:",string"`
	RaftTerm    uint64   `json:"raftTerm,string"`
	Errors      []string // of a status, such as "memberID:1 alarm:NOSPACE "
	Alarms      []struct {
		MemberID uint64 `json:",string"`
		Alarm    string
	}
	Members []struct {
		ID         uint64 `json:",string"`
		Name       string
		ClientURLs []string
	}

	repeated bool // see response.repeated
}

func newEtcdRequest(path string, in object) apiRequest {
	body, _ := json.Marshal(in) // has only strings, bytes and switches
	key, _ := in["key"].([]byte)

	return apiRequest{
		method: "POST", path: "/v3/" + path, body: string(body), isWrite: path == "kv/txn", logKey: loggableKey(string(key)),
	}
}

// loggableKey returns "" for the keys of other programs, which can contain secrets.
func loggableKey(key string) string {
	if key == clusterIDKey || strings.HasPrefix(key, "/ebb/") {
		return key
	}

	return ""
}

// decodeEtcd decodes the first value of a response: a renewal can send more than one.
func decodeEtcd(a *response) (out etcdResponse, err error) {
	err = json.NewDecoder(bytes.NewReader(a.body)).Decode(&out)
	out.repeated = a.repeated

	return out, err
}

// call sends any request but a transaction.
func (e *Etcd) call(ctx context.Context, path string, in object) (etcdResponse, error) {
	r := newEtcdRequest(path, in)
	if strings.HasPrefix(path, "lease/") {
		r.verifyBefore = e.verify
	}

	return e.send(ctx, r)
}

func (e *Etcd) send(ctx context.Context, r apiRequest) (out etcdResponse, err error) {
	var a *response

	switch {
	case e.err != nil:
		return out, e.err
	case e.base != "":
		a, err = e.client.sendVerified(ctx, e.base, r, e.client.config.Timeout+r.extraWait)
	default:
		a, err = e.client.do(ctx, r)
	}

	status, responded := errors.AsType[*StatusError](err)
	switch {
	case hasStatus(err, http.StatusNotFound) && errors.Is(err, ErrNotSupported):
		return out, &GatewayOffError{status.base}
	case err != nil && !responded && e.base != "":
		return out, fmt.Errorf("query etcd of %s: %w", e.base, err)
	case err != nil:
		return out, err
	}

	if out, err = decodeEtcd(a); err != nil && r.isWrite {
		return out, a.invalid("%w: %s", ErrOutcomeUnknown, err.Error())
	} else if err != nil {
		return out, a.invalid("%w", err)
	}

	return out, nil
}

// GatewayOffError means that a PD member does not serve etcd's JSON gateway, which is enabled by default.
type GatewayOffError struct {
	Endpoint string
}

// IsGatewayOff reports whether err means that a member does not serve its keys.
func IsGatewayOff(err error) bool { return errors.As(err, new(*GatewayOffError)) }

func (e *GatewayOffError) Error() string {
	return fmt.Sprintf("read etcd of %s: its JSON gateway is disabled", e.Endpoint)
}

// Hint explains how to enable the gateway. PD's field has no toml tag, so a line in pd.toml suppresses the
// default but its value is never read.
func (e *GatewayOffError) Hint() string {
	return "remove the line enable-grpc-gateway from pd.toml and restart this PD: " +
		"the line disables the gateway, even if its value is true"
}

// Range returns the keys in [key, end) in order, as of a revision, and that revision. An empty end selects
// only key, and "\x00" all keys from key on. Revision 0 is the latest.
func (e *Etcd) Range(ctx context.Context, key, end string, revision int64) (all []KV, _ int64, _ error) {
	return e.readRange(ctx, key, end, revision, false)
}

// readRange is Range. If verified is set, it checks the cluster ID after each page.
func (e *Etcd) readRange(
	ctx context.Context, key, end string, revision int64, verified bool,
) (all []KV, _ int64, _ error) {
	for limit := 1000; ; {
		request := newEtcdRequest("kv/range", object{
			"key":       []byte(key),
			"range_end": []byte(end),
			"limit":     fmt.Sprint(limit),
			"revision":  fmt.Sprint(revision),
		})
		if verified {
			request.verifyAfter = e.verify
		}

		page, err := e.send(ctx, request)

		// etcd 3.4.3 (PD 6.1) limits responses to 4 MiB.
		if err != nil && limit > 1 && strings.Contains(err.Error(), "larger than max") {
			limit /= 2
			continue
		} else if err != nil {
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
	if len(found) == 0 {
		return nil, err
	}

	return found[0].Value, nil
}

// List calls each for the keys with a prefix, in their order.
func (e *Etcd) List(ctx context.Context, prefix string, each func(key string, value []byte)) error {
	end := []byte(prefix)
	end[len(end)-1]++

	found, _, err := e.readRange(ctx, prefix, string(end), 0, true)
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

// Txn applies puts and deletes if all conditions hold, and reports whether they did. Each delete is a key
// range as in Range. If the response is lost, the error matches ErrOutcomeUnknown. etcd accepts at most
// 128 operations and, in old versions, 1.5 MiB.
//
// The transaction takes effect only in the pinned cluster. A condition on /pd/cluster_id replaces that
// check, so that a restore can change the key.
func (e *Etcd) Txn(ctx context.Context, compares []Compare, puts []KV, deletes [][2]string) (bool, error) {
	out, err := e.txn(ctx, compares, puts, deletes)
	return out.Succeeded, err
}

func (e *Etcd) txn(ctx context.Context, compares []Compare, puts []KV, deletes [][2]string) (etcdResponse, error) {
	if slices.ContainsFunc(compares, func(c Compare) bool { return c.Key == clusterIDKey }) {
		return e.send(ctx, newTxnRequest(compares, puts, deletes))
	}

	pinned, err := e.pinnedCompare(ctx)
	if err != nil {
		return etcdResponse{}, err
	}

	request := newTxnRequest(append([]Compare{pinned}, compares...), puts, deletes)
	request.verifyBefore = e.verify

	out, err := e.send(ctx, request)

	switch {
	case err != nil, out.Succeeded:
		return out, err
	case len(compares) == 0:
		return out, fmt.Errorf("write to PD %s: %w: its cluster ID has changed", e.URL(), ErrOtherCluster)
	}

	return out, e.verifyNow(ctx) // etcd does not report which condition failed
}

func newTxnRequest(compares []Compare, puts []KV, deletes [][2]string) apiRequest {
	conditions, steps := []object{}, []object{}

	for _, c := range compares {
		condition := object{"key": []byte(c.Key), "target": "VALUE", "value": c.Value}
		if c.Absent {
			condition = object{"key": []byte(c.Key), "target": "CREATE", "create_revision": "0"}
		}

		conditions = append(conditions, condition)
	}

	for _, kv := range puts {
		kv.ModRevision = 0
		steps = append(steps, object{"request_put": kv})
	}

	for _, keys := range deletes {
		keys := object{"key": []byte(keys[0]), "range_end": []byte(keys[1])}
		steps = append(steps, object{"request_delete_range": keys})
	}

	request := newEtcdRequest("kv/txn", object{"compare": conditions, "success": steps})
	if len(puts) > 0 {
		request.logKey = loggableKey(string(puts[0].Key))
	} else if len(deletes) > 0 {
		request.logKey = loggableKey(deletes[0][0])
	}

	return request
}

// Swap sets key to value if it has the value old, and reports whether it did. A nil old requires
// that the key is absent, and a nil value deletes the key.
//
// If a response is lost, Swap reads the key and reports success if it has the new value. Therefore
// false always means that another writer changed the key, possibly just after this write. After an
// error, the key may have either value.
func (e *Etcd) Swap(ctx context.Context, key string, old, value []byte) (ok bool, err error) {
	puts, deletes := []KV{{Key: []byte(key), Value: value}}, [][2]string(nil)
	if value == nil {
		puts, deletes = nil, [][2]string{{key}}
	}

	out, txnErr := e.txn(ctx, []Compare{{key, old == nil, old}}, puts, deletes)
	switch {
	case txnErr == nil && (out.Succeeded || !out.repeated):
		return out.Succeeded, nil
	case txnErr != nil && !errors.Is(txnErr, ErrOutcomeUnknown):
		return false, txnErr
	}

	found, _, err := e.readRange(ctx, key, "", 0, true)
	switch {
	case err != nil:
		return false, fmt.Errorf("write key %s: %w; verify the change: %w", key, ErrOutcomeUnknown, err)
	case value == nil && len(found) == 0, value != nil && len(found) == 1 && bytes.Equal(found[0].Value, value):
		return true, nil
	}

	return false, txnErr
}

// Write puts a key; nil deletes it.
func (e *Etcd) Write(ctx context.Context, key string, value []byte) (err error) {
	if value == nil {
		_, err = e.Txn(ctx, nil, nil, [][2]string{{key}})
	} else {
		_, err = e.Txn(ctx, nil, []KV{{Key: []byte(key), Value: value}}, nil)
	}

	return err
}

// EtcdStatus is the local state of one etcd member.
type EtcdStatus struct {
	// Leads is the view of the member. One with a frozen disk still reports it after it was replaced.
	Leads bool
	Term  uint64 // the Raft term; each election raises it
	Size  int64  // of the database file in bytes; it never shrinks by itself
	InUse int64  // the bytes of the file that hold keys and their history
	// Revision is the latest one that the member has applied.
	Revision int64
	// NoSpace is set while any member has the NOSPACE alarm, which stops all writes.
	NoSpace bool
}

// Status returns the member's own status. It works even if the member cannot write.
func (e *Etcd) Status(ctx context.Context) (EtcdStatus, error) {
	out, err := e.call(ctx, "maintenance/status", object{})
	return out.status(), err
}

func (r *etcdResponse) status() EtcdStatus {
	return EtcdStatus{
		Leads:    r.Leader != 0 && r.Leader == r.Header.MemberID,
		Term:     r.RaftTerm,
		Size:     r.DBSize,
		InUse:    r.DBSizeInUse,
		Revision: r.Header.Revision,
		NoSpace:  slices.ContainsFunc(r.Errors, func(text string) bool { return strings.Contains(text, noSpaceAlarm) }),
	}
}

// EtcdMembers returns PD's members, even if PD has no leader. It queries all known servers concurrently
// and uses the first response. The responding member comes first, with the URL at which it was reached.
func (c *Client) EtcdMembers(ctx context.Context) ([]cluster.Member, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		members []cluster.Member
		ServerError
	}

	servers := c.candidates()
	results := make(chan result, len(servers))

	for _, base := range servers {
		go func() {
			members, err := c.membersAt(ctx, base)
			results <- result{members, ServerError{base, err}}
		}()
	}

	failed := new(UnreachableError)

	for range servers {
		r := <-results
		if r.Err == nil || errors.Is(r.Err, ErrOtherCluster) {
			return r.members, r.Err
		}

		failed.Tries = append(failed.Tries, r.ServerError)
	}

	return nil, failed
}

// membersAt returns the members according to one server, after verifying its cluster ID.
func (c *Client) membersAt(ctx context.Context, base string) (members []cluster.Member, _ error) {
	// Without "serializable" it would need a leader.
	out, err := c.Etcd(base).call(ctx, "kv/range", object{
		"key":          []byte(clusterIDKey),
		"serializable": true,
	})
	if len(out.KVs) == 1 && len(out.KVs[0].Value) == 8 {
		err = c.checkCluster(base, binary.BigEndian.Uint64(out.KVs[0].Value))
	}

	if err != nil {
		return nil, err
	}

	out, err = c.Etcd(base).call(ctx, "cluster/member/list", object{})
	for _, m := range out.Members {
		member := cluster.Member{Name: m.Name, ID: m.ID, ClientURLs: c.usableURLs(m.ClientURLs)}
		sanitizeMember(&member)

		at := len(members)

		if m.ID == out.Header.MemberID { // the others may be silent
			member.ClientURLs, at = []string{base}, 0
		}

		members = slices.Insert(members, at, member)
	}

	return members, err
}

// AllKeys reads all keys of PD's etcd at one revision, from the first member that succeeds. It needs no PD
// leader: a PD with a full database has none, but its etcd still serves reads.
func (c *Client) AllKeys(ctx context.Context) (all []KV, revision int64, err error) {
	members, err := c.EtcdMembers(ctx)
	if err != nil {
		return nil, 0, err
	}

	failed := new(UnreachableError)

	for _, m := range members {
		for _, base := range m.ClientURLs {
			all, revision, err = c.Etcd(base).Range(ctx, "\x00", "\x00", 0)
			if err == nil || ctx.Err() != nil {
				return all, revision, err
			}

			failed.Tries = append(failed.Tries, ServerError{base, err})
		}
	}

	return nil, 0, failed
}
