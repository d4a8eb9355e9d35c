package pdclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// EtcdMember is a client for the maintenance of one member of PD's etcd. It needs no PD leader, and retries
// nothing. Before each change, it verifies that its URL still leads to this member of this etcd cluster, and
// that the etcd has the pinned ID of PD's cluster. Otherwise the error matches [ErrOtherCluster].
type EtcdMember struct {
	ID   uint64
	Name string

	etcd *Etcd
	// etcdClusterID is etcd's own ID. Unlike PD's, it differs in a cluster that was restored from a backup.
	etcdClusterID uint64
}

// FindEtcdMembers returns a client for each member, sorted by name, even if PD has no leader. A member is
// reached at its advertised URL if it responds there within wait, because an endpoint can be a load balancer.
// Otherwise it is reached at the endpoint at which it responds, if there is one.
func (c *Client) FindEtcdMembers(ctx context.Context, wait time.Duration) ([]*EtcdMember, error) {
	known, err := c.EtcdMembers(ctx)
	if err != nil {
		return nil, err
	}

	if len(known) == 0 || len(known[0].ClientURLs) == 0 {
		return nil, errors.New("list the PD members: the response contains no usable member")
	}

	first := c.Etcd(known[0].ClientURLs[0])
	request := newEtcdRequest("cluster/member/list", object{})
	request.verifyBefore = first.verify

	list, err := first.send(ctx, request)
	if err != nil {
		return nil, err
	}

	var urls []string
	for _, m := range list.Members {
		urls = lists.AppendNew(urls, c.usableURLs(m.ClientURLs)...)
	}

	urls = lists.AppendNew(urls, c.endpoints...)

	probing, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	responders := parallel.Map(urls, func(url string) uint64 {
		out, _ := c.Etcd(url).call(probing, "maintenance/status", object{}) // no member has the ID 0
		return out.Header.MemberID
	})

	var members []*EtcdMember

	for _, m := range list.Members {
		named := cluster.Member{Name: m.Name}
		sanitizeMember(&named)

		member := &EtcdMember{ID: m.ID, Name: named.Name, etcdClusterID: list.Header.ClusterID}
		if member.Name == "" { // it has never started
			member.Name = fmt.Sprint("member ", m.ID)
		}

		if i := slices.Index(responders, m.ID); i >= 0 {
			member.etcd = c.Etcd(urls[i])
		} else if advertised := c.usableURLs(m.ClientURLs); len(advertised) > 0 {
			member.etcd = c.Etcd(advertised[0])
		} else {
			member.etcd = &Etcd{client: c, err: errors.New("the member has no usable client URL")}
		}

		members = append(members, member)
	}

	slices.SortFunc(members, func(a, b *EtcdMember) int { return strings.Compare(a.Name, b.Name) })

	return members, ctx.Err()
}

// Etcd returns the client for the keys and leases at this member.
func (m *EtcdMember) Etcd() *Etcd { return m.etcd }

// verify checks that a server is this member now.
func (m *EtcdMember) verify(ctx context.Context, base string, _ time.Duration) error {
	if _, err := m.read(ctx, "maintenance/status", object{}); err != nil {
		return err
	}

	return m.etcd.verify(ctx, base, m.etcd.client.config.Timeout)
}

// read sends a request that changes nothing, and checks that this member has responded.
func (m *EtcdMember) read(ctx context.Context, path string, in object) (etcdResponse, error) {
	out, err := m.etcd.call(ctx, path, in)
	if err != nil {
		return out, err
	}

	if out.Header.ClusterID != m.etcdClusterID || out.Header.MemberID != m.ID {
		return out, fmt.Errorf("use PD %s: %w: it is member %d of etcd cluster %d, expected member %d of %d",
			m.etcd.base, ErrOtherCluster, out.Header.MemberID, out.Header.ClusterID, m.ID, m.etcdClusterID)
	}

	return out, nil
}

// change sends a write once. It waits for extra in addition to Config.Timeout.
func (m *EtcdMember) change(ctx context.Context, path string, in object, extra time.Duration) error {
	request := newEtcdRequest(path, in)
	request.isWrite, request.extraWait, request.verifyBefore = true, extra, m.verify
	_, err := m.etcd.send(ctx, request)

	return err
}

// Status is like [Etcd.Status], but fails if another member responds.
func (m *EtcdMember) Status(ctx context.Context) (EtcdStatus, error) {
	out, err := m.read(ctx, "maintenance/status", object{})
	if err != nil {
		return EtcdStatus{}, err
	}

	return out.status(), nil
}

// CheckCaughtUp makes a linearizable read. It succeeds only if etcd has a quorum and the member has applied
// all committed entries. The NOSPACE alarm does not affect it.
func (m *EtcdMember) CheckCaughtUp(ctx context.Context) error {
	_, err := m.read(ctx, "kv/range", object{"key": []byte(clusterIDKey)})
	return err
}

// MemberIDs returns the IDs of all members according to this one, in ascending order.
func (m *EtcdMember) MemberIDs(ctx context.Context) (ids []uint64, _ error) {
	out, err := m.etcd.call(ctx, "cluster/member/list", object{})
	for _, member := range out.Members {
		ids = append(ids, member.ID)
	}

	slices.Sort(ids)

	return ids, err
}

// Compact discards the history before a revision on all members, and waits until this member has freed the
// pages, for at most extra beyond Config.Timeout. It may be repeated: for a revision that is compacted
// already, it only waits (etcd 3.4.31, mvcc/kvstore.go).
func (m *EtcdMember) Compact(ctx context.Context, revision int64, extra time.Duration) error {
	err := m.change(ctx, "kv/compaction", object{"revision": fmt.Sprint(revision), "physical": true}, extra)
	if status, ok := errors.AsType[*StatusError](err); ok && strings.Contains(status.Message, "has been compacted") {
		return nil
	}

	return err
}

// Defragment rewrites the member's database file without its free pages, and waits for at most extra beyond
// Config.Timeout. The member serves no request meanwhile, and continues if ctx ends. If the response is
// lost, the error matches [ErrOutcomeUnknown].
func (m *EtcdMember) Defragment(ctx context.Context, extra time.Duration) error {
	return m.change(ctx, "maintenance/defragment", object{}, extra)
}

// TransferLeadership makes another member the etcd leader. m must be the leader. PD's leader follows within
// seconds.
func (m *EtcdMember) TransferLeadership(ctx context.Context, to uint64) error {
	return m.change(ctx, "maintenance/transfer-leadership", object{"targetID": fmt.Sprint(to)}, 0)
}

// ClearNoSpaceAlarms clears the NOSPACE alarms of all members, and no other alarm. It may be repeated. etcd
// raises the alarm again at the next write that exceeds the quota of a member.
func (m *EtcdMember) ClearNoSpaceAlarms(ctx context.Context) error {
	out, err := m.etcd.call(ctx, "maintenance/alarm", object{"action": "GET"})
	if err != nil {
		return err
	}

	for _, alarm := range out.Alarms {
		if alarm.Alarm != noSpaceAlarm {
			continue
		}

		in := object{"action": "DEACTIVATE", "memberID": fmt.Sprint(alarm.MemberID), "alarm": noSpaceAlarm}
		if err := m.change(ctx, "maintenance/alarm", in, 0); err != nil {
			return err
		}
	}

	return nil
}

// noSpaceAlarm is the alarm that etcd raises when the database of a member reaches the quota.
const noSpaceAlarm = "NOSPACE"

// metricsPath serves the Prometheus metrics of one member, also if PD has no leader.
const metricsPath = "/metrics"

// Quota returns the size in bytes at which the database of this member raises the NOSPACE alarm. It works
// without a PD leader. e must be from [Client.Etcd].
func (e *Etcd) Quota(ctx context.Context) (int64, error) {
	if e.err != nil {
		return 0, e.err
	}

	a, err := e.client.send(ctx, e.base, apiRequest{path: metricsPath}, e.client.config.Timeout)
	if err != nil {
		return 0, err
	}

	const metric = "etcd_server_quota_backend_bytes"

	for line := range bytes.Lines(a.body) {
		if text, ok := bytes.CutPrefix(line, []byte(metric+" ")); ok {
			if quota, err := strconv.ParseFloat(string(bytes.TrimSpace(text)), 64); err == nil && quota > 0 {
				return int64(quota), nil
			}
		}
	}

	return 0, a.invalid("no valid %s", metric)
}

// KeyNames calls each for all keys in their order, without transferring the values. Keys that change
// meanwhile can be missed.
func (e *Etcd) KeyNames(ctx context.Context, each func(key string)) error {
	for from := "\x00"; ; {
		page, err := e.call(ctx, "kv/range", object{
			"key": []byte(from), "range_end": []byte{0}, "limit": "5000", "keys_only": true,
		})
		if err != nil {
			return err
		}

		for _, kv := range page.KVs {
			each(string(kv.Key))
			from = string(kv.Key) + "\x00"
		}

		if !page.More || len(page.KVs) == 0 {
			return nil
		}
	}
}
