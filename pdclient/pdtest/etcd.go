package pdtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"time"
)

// FakeEtcd is the versioned key-value store that all members share. The only key that the fake updates by
// itself is PD's clock, whenever it is read.
type FakeEtcd struct {
	Full bool // the quota is used up, which stops all writes
	// GatewayOff makes a member return 404, as with enable-grpc-gateway in pd.toml.
	GatewayOff bool
	// Database has the sizes that the members report.
	Database FakeDatabase

	revision int64
	written  int64                // the revision of the last put or delete
	versions map[string][]etcdKV  // of each key, oldest first; a deleted one has no Key
	leases   map[int64]*etcdLease // nil when they have ended
}

type etcdLease struct {
	ttl     time.Duration
	renewed time.Time
}

type etcdKV struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
	Mod   int64  `json:"mod_revision,omitempty,string"`
	Lease int64  `json:"lease,omitempty,string"`
}

type etcdHeader struct {
	ClusterID uint64 `json:"cluster_id,string"`
	MemberID  int    `json:"member_id,string"`
	Revision  int64  `json:"revision,string"`
}

func (e *FakeEtcd) header(member int) etcdHeader {
	return etcdHeader{ClusterID: e.Database.ClusterID, MemberID: member + 1, Revision: e.revision}
}

type rangeResponse struct {
	Header etcdHeader `json:"header"`
	KVs    []etcdKV   `json:"kvs"`
	More   bool       `json:"more,omitempty"`
}

// etcdRange are the keys from one up to but without End, or only Key.
type etcdRange struct {
	Key []byte
	End []byte `json:"range_end"`
}

// at returns the keys of a range as of a revision, in their order.
func (e *FakeEtcd) at(revision int64, keys etcdRange) (found []etcdKV) {
	first, end := string(keys.Key), string(keys.End)

	add := func(versions []etcdKV) {
		n := sort.Search(len(versions), func(i int) bool { return versions[i].Mod > revision })
		if n > 0 && versions[n-1].Key != nil {
			found = append(found, versions[n-1])
		}
	}

	add(e.versions[first])

	if end == "" {
		return found
	}

	for key, versions := range e.versions {
		if key > first && (end == "\x00" || key < end) {
			add(versions)
		}
	}

	slices.SortFunc(found, func(a, b etcdKV) int { return bytes.Compare(a.Key, b.Key) })

	return found
}

// set writes a version of a key in the current revision.
func (e *FakeEtcd) set(key []byte, kv etcdKV) {
	kv.Mod, e.written = e.revision, e.revision
	e.versions[string(key)] = append(e.versions[string(key)], kv)
}

func (e *FakeEtcd) revoke(lease int64) {
	e.leases[lease] = nil
	e.revision++

	for _, kv := range e.at(e.revision, etcdRange{End: []byte{0}}) {
		if kv.Lease == lease {
			e.set(kv.Key, etcdKV{})
		}
	}

	e.revision = e.written // only a change creates a revision
}

// Put writes a key as PD or another program would.
func (pd *PD) Put(key string, value []byte) {
	defer pd.lock()()

	pd.Etcd.revision++
	pd.Etcd.set([]byte(key), etcdKV{Key: []byte(key), Value: value})
}

// Value returns the value of a key, or nil if it does not exist.
func (pd *PD) Value(key string) []byte {
	defer pd.readLock()()

	for _, kv := range pd.Etcd.at(pd.Etcd.revision, etcdRange{Key: []byte(key)}) {
		return kv.Value
	}

	return nil
}

// ExpireLeases ends all leases with their keys, as time does when they are not renewed.
func (pd *PD) ExpireLeases() {
	defer pd.lock()()

	for id := range pd.Etcd.leases {
		pd.Etcd.revoke(id)
	}
}

// ExpireStaleLeases ends the leases that were not renewed within their TTL, and deletes their keys.
func (pd *PD) ExpireStaleLeases() {
	defer pd.lock()()

	for id, lease := range pd.Etcd.leases {
		if lease != nil && pd.now().Sub(lease.renewed) > lease.ttl {
			pd.Etcd.revoke(id)
		}
	}
}

// Delete deletes a key as another program would.
func (pd *PD) Delete(key string) {
	defer pd.lock()()

	pd.Etcd.revision++
	pd.Etcd.set([]byte(key), etcdKV{})
}

// DurableValues returns the keys below a prefix that have no lease, with their values.
func (pd *PD) DurableValues(prefix string) map[string]string {
	defer pd.lock()()

	values := map[string]string{}

	for _, kv := range pd.Etcd.at(pd.Etcd.revision, etcdRange{[]byte(prefix), []byte(prefix + "\xff")}) {
		if kv.Lease == 0 {
			values[string(kv.Key)] = string(kv.Value)
		}
	}

	return values
}

// etcdRequest has the fields of all calls.
type etcdRequest struct {
	etcdRange
	Limit, Revision, ID, TTL int64 `json:",string"`
	Serializable             bool
	Compare                  []struct {
		Target     string
		Key, Value []byte
	}
	Watch struct {
		Start int64 `json:"start_revision,string"`
	} `json:"create_request"`
	Success []struct {
		Put    *etcdKV   `json:"request_put"`
		Delete etcdRange `json:"request_delete_range"`
	}
}

// parseEtcdRequest decodes the body of a call. It caches range requests, which polling repeats.
func (pd *PD) parseEtcdRequest(call Call) (etcdRequest, error) {
	if in, ok := pd.rangeRequests[call.Body]; ok {
		return in, nil
	}

	var in etcdRequest

	err := json.Unmarshal([]byte(call.Body), &in)
	if err == nil && call.Path == "/v3/kv/range" {
		pd.rangeRequests[call.Body] = in
	}

	return in, err
}

// respondEtcd serves an etcd request at one member, which need not be the leader.
func (pd *PD) respondEtcd(call Call, member int) any {
	e, out := &pd.Etcd, object{}
	in, invalid := pd.parseEtcdRequest(call)
	writes := call.Path == "/v3/kv/txn" || call.Path == "/v3/lease/grant"

	switch {
	case e.GatewayOff:
		return noRoute
	case invalid != nil:
		return reply{400, object{"message": invalid.Error()}}
	case pd.leader < 0 && (writes || call.Path == "/v3/kv/range" && !in.Serializable):
		return reply{503, object{"message": "etcdserver: request timed out"}}
	case writes && e.Full:
		return reply{429, object{"message": "etcdserver: mvcc: database space exceeded"}}
	case len(in.Success) > 128:
		return reply{400, object{"message": "etcdserver: too many operations in txn request"}}
	}

	switch call.Path {
	case "/v3/kv/range":
		result := pd.readRange(&in)
		result.Header = e.header(member)
		text, _ := json.Marshal(result)

		return reply{200, plain(text)}
	case "/v3/watch":
		return e.watch(in.Watch.Start)
	case "/v3/kv/txn":
		out["succeeded"] = e.commit(&in)
	case "/v3/lease/grant", "/v3/lease/keepalive", "/v3/lease/revoke":
		out = pd.serveLease(call.Path, &in)
	case "/v3/maintenance/status":
		out = pd.etcdStatus(member)
	case "/v3/kv/compaction", "/v3/maintenance/defragment", "/v3/maintenance/transfer-leadership", "/v3/maintenance/alarm":
		var failure string
		if out, failure = pd.maintain(call, member); failure != "" {
			return reply{400, object{"message": failure}}
		}
	case "/v3/cluster/member/list":
		out["members"] = pd.etcdMembers()
	default:
		pd.violations = append(pd.violations, call.Path+": etcd has no such call")
	}

	out["header"] = e.header(member)
	text, _ := json.Marshal(out) // with keys in base64, unlike PD's own API

	return reply{200, plain(text)}
}

func (pd *PD) serveLease(path string, in *etcdRequest) object {
	e, out := &pd.Etcd, object{}

	switch path {
	case "/v3/lease/grant":
		id := 7587862094893057 + int64(len(e.leases))
		e.leases[id], out["ID"] = &etcdLease{time.Duration(in.TTL) * time.Second, pd.now()}, fmt.Sprint(id)
	case "/v3/lease/keepalive":
		if lease := e.leases[in.ID]; lease != nil {
			lease.renewed = pd.now()
			out["result"] = object{"TTL": "15"}
		}
	case "/v3/lease/revoke":
		e.revoke(in.ID)
	}

	return out
}

func (pd *PD) etcdMembers() (list []object) {
	for _, m := range pd.members {
		list = append(list, object{"ID": fmt.Sprint(m.ID), "name": m.Name, "clientURLs": m.ClientURLs})
	}

	return list
}

func (pd *PD) readRange(in *etcdRequest) rangeResponse {
	e := &pd.Etcd

	// The leader saves its clock every three seconds; here whenever that is read.
	ticks := in.Revision == 0 && pd.leader >= 0 && pd.stopped.IsZero() && !e.Full
	if ticks && string(in.Key) == fmt.Sprintf("/pd/%d/timestamp", pd.ClusterID) {
		clock := binary.BigEndian.AppendUint64(nil, uint64(pd.now().Add(3*time.Second).UnixNano()))
		e.revision++
		e.set(in.Key, etcdKV{Key: in.Key, Value: clock})
	}

	if string(in.Key) == ttlPrefix {
		return rangeResponse{KVs: pd.temporaryKeys()}
	}

	found := e.at(cmp.Or(in.Revision, e.revision), in.etcdRange)
	if in.Limit > 0 && len(found) > int(in.Limit) {
		return rangeResponse{KVs: found[:in.Limit], More: true}
	}

	return rangeResponse{KVs: found}
}

// commit carries out a transaction if its conditions hold.
func (e *FakeEtcd) commit(in *etcdRequest) bool {
	for _, c := range in.Compare {
		found := e.at(e.revision, etcdRange{Key: c.Key})
		absent := found == nil

		if absent != (c.Target == "CREATE") || !absent && !bytes.Equal(found[0].Value, c.Value) {
			return false
		}
	}

	e.revision++

	for _, step := range in.Success {
		if step.Put != nil {
			e.set(step.Put.Key, *step.Put)
			continue
		}

		for _, kv := range e.at(e.revision, step.Delete) {
			e.set(kv.Key, etcdKV{})
		}
	}

	e.revision = e.written // only a change creates a revision

	return true
}
