package diagnose

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/movement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

type id = cluster.StoreID

// fakePD is an in-memory cluster, together with the options of the diagnosis.
type fakePD struct {
	snap             *cluster.Snapshot
	regions          []cluster.Region
	running, records []cluster.Operator
	labels           []cluster.RegionLabelRule
	started          time.Time
	// cutAt, if not 0, makes Region lists fail after that many Regions.
	cutAt int
	// unreadableStore is a store whose Regions cannot be read. gapErr describes a hole in the key space.
	unreadableStore id
	gapErr          error
	// reread overrides Regions that are read individually. later overrides the second sample of the
	// stores.
	reread map[cluster.RegionID]cluster.Region
	later  []cluster.Store

	// lists records the Region list requests and the peer count passed to each.
	lists sync.Map

	// subjects are the subject stores. If nil, the leaving stores are used.
	subjects  []id
	past      movement.History
	ownLimits []movement.OwnLimit
	// evidenceEdits add the evidence that does not come from PD.
	evidenceEdits []func(*Evidence)
}

// newHealthyCluster returns a cluster of TiKV stores, the last of which is leaving with the given number of Regions.
func newHealthyCluster(stores, regions int) *fakePD {
	f := &fakePD{started: noon.Add(-time.Hour), reread: make(map[cluster.RegionID]cluster.Region)}
	f.snap = &cluster.Snapshot{
		ReadAt: noon, PDVersion: "v8.5.7", Limits: cluster.StoreLimits{}, Unread: cluster.Unread{},
		Members: &cluster.Members{Leader: cluster.Member{ClientURLs: []string{"http://pd"}}},
		Schedule: &cluster.ScheduleConfig{
			ReplicaScheduleLimit: 64, MaxSnapshotCount: 64, MaxPendingPeerCount: 64,
			MaxStoreDownTime: 30 * time.Minute,
			LowSpaceRatio:    0.8, ReplaceOfflineReplica: true, RemoveDownReplica: true,
		},
		Replication: &cluster.ReplicationConfig{MaxReplicas: 3, EnablePlacementRules: true},
		Rules:       []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
	}

	for i := range id(stores) {
		f.store(i + 1)
	}

	offlineStores(id(stores))(f)

	for i := range regions {
		f.addRegion(id(stores), id(1+i%(stores-1)), id(1+(i+1)%(stores-1)))
	}

	return f
}

const tebibyte = 1 << 40

// store returns a store. One that is new passes every filter.
func (f *fakePD) store(n id) *cluster.Store {
	if f.snap.Store(n) == nil {
		f.snap.Limits[n] = cluster.DefaultStoreLimit(cluster.TiKV)
		f.snap.Stores = append(f.snap.Stores, cluster.Store{
			ID: n, Address: fmt.Sprintf("10.0.1.%d:20160", n), StateName: cluster.StateUp, LastHeartbeat: noon,
			RegionCount: 500,
			Capacity:    cluster.Size{Bytes: tebibyte, Known: true},
			Available:   cluster.Size{Bytes: tebibyte / 2, Known: true},
		})
	}

	return f.snap.Store(n)
}

// addRegion returns a new Region with voters on some stores, led by the second.
func (f *fakePD) addRegion(stores ...id) *cluster.Region {
	n := len(f.regions)
	r := cluster.Region{
		ID: cluster.RegionID(1000 + n), ApproximateSizeMiB: 96,
		StartKey: fmt.Appendf(nil, "k%03d", n), EndKey: fmt.Appendf(nil, "k%03d", n+1),
	}

	for _, store := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: 100 + uint64(store), StoreID: store})
	}

	r.Leader = r.Peers[min(1, len(stores)-1)]
	f.regions = append(f.regions, r)

	return &f.regions[n]
}

// collect changes the cluster, and reads the evidence.
func (f *fakePD) collect(t testing.TB, edits ...edit) *Evidence {
	t.Helper()

	for _, change := range edits {
		change(f)
	}

	if f.subjects == nil {
		f.subjects = cluster.LeavingStores(f.snap)
	}

	ev, err := Collect(t.Context(), f, f.snap, CollectOptions{
		Stores: f.subjects, Past: map[id]movement.History{5: f.past},
		Sleep:  func(context.Context, time.Duration) error { return nil },
		Limits: func() (cluster.StoreLimits, []movement.OwnLimit, error) { return f.snap.Limits, f.ownLimits, nil },
	})
	if err != nil {
		t.Fatal(err)
	}

	ev.Tables, ev.Hosts = make(map[cluster.Table]cluster.TableInfo), make(map[id]liveness.Process)
	for _, s := range f.snap.Stores {
		ev.Nodes = append(ev.Nodes, TopologyNode{Address: s.Address, StoreID: s.ID, Offline: s.State != cluster.Up})
	}

	for _, add := range f.evidenceEdits {
		add(ev)
	}

	return ev
}

func (f *fakePD) list(keep func(cluster.Region) bool) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for i, r := range lists.Where(f.regions, keep) {
			var err error
			if i > 0 && i == f.cutAt {
				err = errors.New("cut off")
			}

			if !yield(r, err) {
				return
			}
		}
	}
}

func (f *fakePD) CountedRegionsOfStore(_ context.Context, store id, peers int) iter.Seq2[cluster.Region, error] {
	f.lists.Store(store, peers)

	if store == f.unreadableStore {
		return func(yield func(cluster.Region, error) bool) { yield(cluster.Region{}, errors.New("broken")) }
	}

	return f.list(func(r cluster.Region) bool { return r.PeerOn(store) != nil })
}

func (f *fakePD) RegionsMissingPeers(context.Context) iter.Seq2[cluster.Region, error] {
	return f.list(func(r cluster.Region) bool { return len(f.snap.Rules) > 0 && len(r.Peers) < f.snap.Rules[0].Count })
}

func (f *fakePD) Region(_ context.Context, n cluster.RegionID) (cluster.Region, bool, error) {
	if r, ok := f.reread[n]; ok {
		return r, true, nil
	}

	return f.regions[n-1000], true, nil
}

func (f *fakePD) RegionStats(context.Context) (*cluster.RegionStats, error) {
	stats := &cluster.RegionStats{PeerCount: make(map[id]int)}
	for _, r := range f.regions {
		for _, p := range r.Peers {
			stats.PeerCount[p.StoreID]++
		}
	}

	return stats, nil
}

func (f *fakePD) Stores(context.Context) ([]cluster.Store, time.Time, error) {
	return slices.Concat(f.snap.Stores, f.later), noon, nil
}

func (f *fakePD) Operators(context.Context) ([]cluster.Operator, error) {
	return f.running, nil
}

func (f *fakePD) OperatorRecords(context.Context, time.Time) ([]cluster.Operator, error) {
	return f.records, nil
}

func (f *fakePD) RegionLabelRules(context.Context) ([]cluster.RegionLabelRule, error) {
	return f.labels, nil
}

func (f *fakePD) Status(context.Context) (cluster.PDStatus, error) {
	return cluster.PDStatus{StartTime: f.started}, nil
}

func (f *fakePD) CheckRegionGaps(context.Context) error { return f.gapErr }
