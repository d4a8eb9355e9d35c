package decommission

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/pdclient/cluster"
)

var now = time.Unix(1_790_000_000, 0).UTC()

const tib = 1 << 40

// tikv is a healthy TiKV store, 1 TiB of which 60 GiB are used.
func tikv(id cluster.StoreID, change ...func(*cluster.Store)) cluster.Store {
	s := cluster.Store{
		ID: id, Address: fmt.Sprintf("10.0.0.%d:20160", id), StateName: cluster.StateUp, NodeState: cluster.Serving,
		StartTime: now.Add(-time.Hour), LastHeartbeat: now.Add(-time.Second),
		Capacity:    cluster.Size{Bytes: tib, Known: true},
		Available:   cluster.Size{Bytes: tib - 60<<30, Known: true},
		Used:        cluster.Size{Bytes: 60 << 30, Known: true},
		LeaderCount: 100, RegionCount: 300, RegionSizeMiB: 28800,
	}

	for _, c := range change {
		c(&s)
	}

	return s
}

func tiflash(id cluster.StoreID) cluster.Store {
	return tikv(id, func(s *cluster.Store) {
		s.Address = fmt.Sprintf("10.0.1.%d:3930", id)
		s.Labels = []cluster.Label{{Key: "engine", Value: "tiflash"}}
		s.LeaderCount = 0
	})
}

func dead(s *cluster.Store) {
	s.LastHeartbeat, s.StateName = now.Add(-time.Minute), cluster.StateDisconnected
}
func offline(s *cluster.Store) {
	s.State, s.StateName, s.NodeState = cluster.Offline, cluster.StateOffline, cluster.Removing
}
func tombstone(s *cluster.Store) {
	s.State, s.StateName, s.NodeState = cluster.Tombstone, cluster.StateTombstone, cluster.Removed
	s.LeaderCount, s.RegionCount, s.RegionSizeMiB, s.LastHeartbeat = 0, 0, 0, now.Add(-time.Hour)
}

// snapshot is a healthy cluster with PD's default settings.
func snapshot(stores ...cluster.Store) *cluster.Snapshot {
	snap := &cluster.Snapshot{
		ReadAt: now, PDVersion: "v8.5.0", Stores: stores,
		Members: &cluster.Members{
			ClusterID: 7, Leader: cluster.Member{Name: "pd-1", ID: 1},
			Members: []cluster.Member{{Name: "pd-1", ID: 1, ClientURLs: []string{"http://10.0.0.1:2379"}}},
		},
		Health: []cluster.MemberHealth{{Name: "pd-1", ID: 1, Healthy: true}},
		Schedule: &cluster.ScheduleConfig{
			ReplicaScheduleLimit: 64, MaxSnapshotCount: 64, MaxPendingPeerCount: 64, LowSpaceRatio: 0.8,
			ReplaceOfflineReplica: true,
		},
		Replication: &cluster.ReplicationConfig{MaxReplicas: 3, EnablePlacementRules: true},
		Rules:       []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
		Limits:      cluster.StoreLimits{},
		Unread:      cluster.Unread{},
	}

	for i := range stores {
		snap.Limits[stores[i].ID] = cluster.StoreLimit{AddPeer: 15, RemovePeer: 15}
	}

	return snap
}

func fourStores() *cluster.Snapshot { return snapshot(tikv(1), tikv(2), tikv(3), tikv(4)) }

// passed is a report in which every check passed.
func passed() *diagnose.Report {
	return &diagnose.Report{Rules: []diagnose.Judged{
		{Cause: diagnose.Cause{ID: "D01", Name: "not-enough-stores"}, Result: finding.OK},
	}}
}

func request(ids ...cluster.StoreID) Request {
	req := Request{PD: new(fakePD)}
	for _, id := range ids {
		req.Targets = append(req.Targets, NamedStore{StoreID: id})
	}

	return req
}

// fakePD is a strict fake: every write must have been announced, and every
// announced write must be made.
type fakePD struct {
	PDClient
	t       *testing.T
	snap    *cluster.Snapshot
	expect  []string // writes, in order
	made    []string
	fail    map[string]error // by write
	regions map[cluster.StoreID][]cluster.Region
}

func newFakePD(t *testing.T, snap *cluster.Snapshot, expect ...string) *fakePD {
	f := &fakePD{t: t, snap: snap, expect: expect, fail: make(map[string]error)}
	t.Cleanup(func() {
		if !slices.Equal(f.made, f.expect) {
			t.Errorf("writes to PD:\n got %q\nwant %q", f.made, f.expect)
		}
	})

	return f
}

func (f *fakePD) write(format string, args ...any) error {
	w := fmt.Sprintf(format, args...)
	f.made = append(f.made, w)
	return f.fail[w]
}

func (f *fakePD) Snapshot(context.Context) (*cluster.Snapshot, error) { return f.snap, nil }
func (f *fakePD) DeleteStore(_ context.Context, id cluster.StoreID) error {
	return f.write("delete %d", id)
}
func (f *fakePD) StoreLimits(context.Context) (cluster.StoreLimits, error) { return f.snap.Limits, nil }
func (f *fakePD) SetStoreUp(_ context.Context, id cluster.StoreID) error {
	return f.write("up %d", id)
}
func (f *fakePD) SetStoreLimit(_ context.Context, id cluster.StoreID, t cluster.LimitType, rate float64) error {
	return f.write("limit %d %s %g", id, t, rate)
}
func (f *fakePD) AddEvictLeader(_ context.Context, id cluster.StoreID) error {
	return f.write("evict %d", id)
}
func (*fakePD) MoveRegion(context.Context, cluster.RegionID, cluster.StoreID, cluster.StoreID) error {
	return nil
}

func (f *fakePD) CancelOperator(_ context.Context, id cluster.RegionID) error {
	return f.write("cancel-operator %d", id)
}

func (f *fakePD) RemoveEvictLeader(_ context.Context, id cluster.StoreID) error {
	return f.write("unevict %d", id)
}
func (*fakePD) RegionGap(context.Context) error { return nil }

func (f *fakePD) RegionsOfStore(_ context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range f.regions[id] {
			if !yield(r, nil) {
				return
			}
		}
	}
}

// fakeRecord has the steps that have begun.
type fakeRecord struct {
	steps  []string
	before map[string]any
	fail   error
}

func (r *fakeRecord) Begin(step *change.Step) error {
	if r.fail != nil {
		return r.fail
	}

	id := nameOf(step)
	r.steps = append(r.steps, id)
	if r.before == nil {
		r.before = make(map[string]any)
	}

	r.before[id] = step.Before

	return nil
}

func nameOf(s *change.Step) string {
	if s.StoreID == 0 {
		return string(s.Kind)
	}

	return fmt.Sprintf("%s/%d", s.Kind, s.StoreID)
}

// fakeTopology notes which nodes were marked and removed.
type fakeTopology struct {
	marked, removed []string
	fail            error
}

func (f *fakeTopology) MarkOffline(nodes []string, offline bool) (string, error) {
	f.marked = append(f.marked, fmt.Sprint(nodes, offline))
	return "", f.fail
}

func (f *fakeTopology) RemoveNodes(nodes []string) (string, error) {
	f.removed = append(f.removed, nodes...)
	return "", f.fail
}

// lostError is a change whose answer was lost.
type lostError struct{ error }

func (lostError) OutcomeUnknown() bool { return true }

var errLost error = lostError{errors.New("reply lost")}
