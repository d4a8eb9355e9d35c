package pdtest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

const etcdPrefix = "/v3/"

// Etcd is what the members share: keys with their history. The only key that PD itself
// writes here is its clock, whenever that is read.
type Etcd struct {
	Full bool // the quota is used up, which stops all writes
	// GatewayOff makes a member answer 404, as with enable-grpc-gateway in pd.toml.
	GatewayOff bool

	revision int64
	leases   map[int64]bool // false when they have ended
	history  []etcdEvent
}

type etcdKV struct {
	Key     []byte `json:"key"`
	Value   []byte `json:"value,omitempty"`
	Create  int64  `json:"create_revision,omitempty,string"`
	Mod     int64  `json:"mod_revision,omitempty,string"`
	Version int64  `json:"version,omitempty,string"`
	Lease   int64  `json:"lease,omitempty,string"`
}

type etcdEvent struct {
	Type string `json:"type,omitempty"` // "" is a put
	KV   etcdKV `json:"kv"`
}

// at returns the keys of a range as of a revision, in their order.
func (e *Etcd) at(revision int64, key, end []byte) []etcdKV {
	keys := make(map[string]etcdKV)
	for _, event := range e.history {
		k := event.KV.Key
		in := bytes.Equal(k, key) ||
			len(end) > 0 && bytes.Compare(k, key) > 0 && (bytes.Equal(end, []byte{0}) || bytes.Compare(k, end) < 0)
		if event.KV.Mod <= revision && in {
			keys[string(k)] = event.KV
			if event.Type == "DELETE" {
				delete(keys, string(k))
			}
		}
	}

	return slices.SortedFunc(maps.Values(keys), func(a, b etcdKV) int { return bytes.Compare(a.Key, b.Key) })
}

// commit makes the next revision: it puts keys and deletes ranges of others.
func (e *Etcd) commit(puts []etcdKV, deletes []keyRange) {
	next := e.revision + 1
	for _, kv := range puts {
		kv.Create, kv.Mod, kv.Version = next, next, 1
		if old := e.at(e.revision, kv.Key, nil); len(old) > 0 {
			kv.Create, kv.Version = old[0].Create, old[0].Version+1
		}

		e.history = append(e.history, etcdEvent{KV: kv})
	}

	for _, keys := range deletes {
		for _, kv := range e.at(e.revision, keys.Key, keys.End) {
			e.history = append(e.history, etcdEvent{"DELETE", etcdKV{Key: kv.Key, Mod: next}})
		}
	}

	if n := len(e.history); n > 0 && e.history[n-1].KV.Mod == next {
		e.revision = next
	}
}

// Put writes a key as PD or another program would.
func (pd *PD) Put(key string, value []byte) {
	pd.Edit(func(s *State) { s.Etcd.commit([]etcdKV{{Key: []byte(key), Value: value}}, nil) })
}

// Value is that of a key, nil when there is none.
func (pd *PD) Value(key string) []byte {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	if found := pd.Etcd.at(pd.Etcd.revision, []byte(key), nil); len(found) > 0 {
		return found[0].Value
	}

	return nil
}

// ExpireLeases ends all leases with their keys, as time does when they are not renewed.
func (pd *PD) ExpireLeases() {
	pd.Edit(func(s *State) {
		for id := range s.Etcd.leases {
			s.Etcd.revoke(id)
		}
	})
}

func (e *Etcd) revoke(lease int64) {
	e.leases[lease] = false
	var keys []keyRange
	for _, kv := range e.at(e.revision, []byte{0}, []byte{0}) {
		if kv.Lease == lease {
			keys = append(keys, keyRange{Key: kv.Key})
		}
	}

	e.commit(nil, keys)
}

// grpcError is an error as the gateway passes it on.
func grpcError(status, code int, text string) reply {
	return reply{status, map[string]any{"error": text, "message": text, "code": code}}
}

// etcdRequest has the fields of all calls.
type etcdRequest struct {
	Key      []byte `json:"key"`
	End      []byte `json:"range_end"`
	Limit    int    `json:"limit,string"`
	Revision int64  `json:"revision,string"`
	Local    bool   `json:"serializable"`
	ID       int64  `json:"ID,string"`
	TTL      int64  `json:"TTL,string"`
	Compare  []struct {
		Key    []byte `json:"key"`
		Target string `json:"target"`
		Create int64  `json:"create_revision,string"`
		Value  []byte `json:"value"`
	} `json:"compare"`
	Success []struct {
		Put    *etcdKV   `json:"request_put"`
		Delete *keyRange `json:"request_delete_range"`
	} `json:"success"`
}

// keyRange are the keys from one up to but without End, or only Key.
type keyRange struct {
	Key []byte `json:"key"`
	End []byte `json:"range_end"`
}

// serveEtcd answers for one member, also for one that does not lead.
func (m *member) serveEtcd(w http.ResponseWriter, r *http.Request) {
	var in etcdRequest
	var text bytes.Buffer
	_, err := text.ReadFrom(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}

	d := json.NewDecoder(bytes.NewReader(text.Bytes()))
	d.DisallowUnknownFields()
	err = d.Decode(&in)
	path := strings.TrimPrefix(r.URL.Path, etcdPrefix)

	m.pd.answer(w, func() reply {
		m.pd.calls = append(m.pd.calls, Call{Method: r.Method, Path: r.URL.Path, Body: text.String()})
		handle, known := map[string]func(*etcdRequest) reply{
			"kv/range":            m.etcdRange,
			"kv/txn":              m.etcdTxn,
			"lease/grant":         m.etcdGrant,
			"lease/keepalive":     m.etcdRenew,
			"lease/revoke":        m.etcdRevoke,
			"maintenance/status":  m.etcdStatus,
			"cluster/member/list": m.etcdMembers,
		}[path]

		switch {
		case m.pd.Etcd.GatewayOff:
			return notFound
		case !known || r.Method != http.MethodPost || err != nil:
			m.pd.violate("%s %s: no such call of etcd: %s (%v)", r.Method, r.URL.Path, &text, err)
			return notFound
		}

		return handle(&in)
	})
}

func etcdResult(result map[string]any) map[string]any { return map[string]any{"result": result} }

func (m *member) etcdHeader() map[string]any {
	return map[string]any{
		"cluster_id": "16505009139859036157",
		"member_id":  fmt.Sprint(m.index + 1),
		"revision":   fmt.Sprint(m.pd.Etcd.revision),
	}
}

// refuseWrite is the answer of an etcd that cannot write, else one without status.
func (m *member) refuseWrite() reply {
	switch {
	case m.pd.leader < 0:
		return grpcError(http.StatusServiceUnavailable, 14, "etcdserver: request timed out")
	case m.pd.Etcd.Full:
		return grpcError(http.StatusTooManyRequests, 8, "etcdserver: mvcc: database space exceeded")
	}

	return reply{}
}

func (m *member) etcdRange(in *etcdRequest) reply {
	e := &m.pd.Etcd

	if m.pd.leader < 0 && !in.Local {
		return m.refuseWrite()
	}

	if in.Revision == 0 {
		m.pd.tick(in.Key)
		in.Revision = e.revision
	}

	found := e.at(in.Revision, in.Key, in.End)
	out := map[string]any{"header": m.etcdHeader(), "kvs": found}
	if len(found) > 0 {
		out["count"] = fmt.Sprint(len(found))
	}

	if in.Limit > 0 && len(found) > in.Limit {
		out["kvs"], out["more"] = found[:in.Limit], true
	}

	return ok(out)
}

// tick saves PD's clock when it is read, as the leader does every three seconds.
func (pd *PD) tick(read []byte) {
	key := fmt.Appendf(nil, "/pd/%d/timestamp", pd.ClusterID)
	if bytes.Equal(read, key) && pd.leader >= 0 && pd.stopped.IsZero() && !pd.Etcd.Full {
		clock := binary.BigEndian.AppendUint64(nil, uint64(pd.now().Add(3*time.Second).UnixNano()))
		pd.Etcd.commit([]etcdKV{{Key: key, Value: clock}}, nil)
	}
}

func (m *member) etcdTxn(in *etcdRequest) reply {
	if refusal := m.refuseWrite(); refusal.status != 0 {
		return refusal
	}

	if len(in.Success) > 128 {
		return grpcError(http.StatusBadRequest, 3, "etcdserver: too many operations in txn request")
	}

	e := &m.pd.Etcd

	out := map[string]any{"header": m.etcdHeader()}
	for _, c := range in.Compare {
		found := e.at(e.revision, c.Key, nil)
		if c.Target == "CREATE" && len(found) > 0 ||
			c.Target == "VALUE" && (len(found) == 0 || !bytes.Equal(found[0].Value, c.Value)) {
			return ok(out) // without "succeeded"
		}
	}

	var puts []etcdKV

	var deletes []keyRange
	for _, step := range in.Success {
		if step.Put != nil {
			puts = append(puts, *step.Put)
		} else {
			deletes = append(deletes, *step.Delete)
		}
	}

	e.commit(puts, deletes)
	out["succeeded"] = true

	return ok(out)
}

func (m *member) etcdGrant(in *etcdRequest) reply {
	if refusal := m.refuseWrite(); refusal.status != 0 {
		return refusal
	}

	id := 7587862094893057 + int64(len(m.pd.Etcd.leases))
	m.pd.Etcd.leases[id] = true

	return ok(map[string]any{"header": m.etcdHeader(), "ID": fmt.Sprint(id), "TTL": fmt.Sprint(max(in.TTL, 5))})
}

func (m *member) etcdRenew(in *etcdRequest) reply {
	result := map[string]any{"header": m.etcdHeader(), "ID": fmt.Sprint(in.ID)}
	if m.pd.Etcd.leases[in.ID] {
		result["TTL"] = "15"
	}

	return ok(etcdResult(result))
}

func (m *member) etcdRevoke(in *etcdRequest) reply {
	if !m.pd.Etcd.leases[in.ID] {
		return grpcError(http.StatusNotFound, 5, "etcdserver: requested lease not found")
	}

	m.pd.Etcd.revoke(in.ID)

	return ok(map[string]any{"header": m.etcdHeader()})
}

func (m *member) etcdStatus(*etcdRequest) reply {
	out := map[string]any{"header": m.etcdHeader(), "version": "3.4.31", "dbSize": "131072", "dbSizeInUse": "65536"}
	if m.pd.leader >= 0 {
		out["leader"] = fmt.Sprint(m.pd.leader + 1)
	}

	return ok(out)
}

func (m *member) etcdMembers(*etcdRequest) reply {
	var list []any
	for _, other := range m.pd.members {
		i := other.info()
		list = append(list, map[string]any{
			"ID":         fmt.Sprint(i.ID),
			"name":       i.Name,
			"peerURLs":   i.ClientURLs,
			"clientURLs": i.ClientURLs,
		})
	}

	return ok(map[string]any{"header": m.etcdHeader(), "members": list})
}
