package operators

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

// fakeCluster has the stores 1 to 4, the Tombstone store 8, and peers on store 9, which is unknown to PD.
// Scheduling is halted. An operator completes when its Region is next read.
type fakeCluster struct {
	Evaluator
	cluster.Snapshot
	region  cluster.Region
	running []cluster.Operator
	// answer is the result of AddRemovePeer. With ignores the operator never completes, and with forgets
	// PD drops it.
	answer           error
	ignores, forgets bool
	added            int
}

// newFakeCluster returns a cluster with one Region that has voters on stores. The first is the leader.
func newFakeCluster(stores ...cluster.StoreID) *fakeCluster {
	s, now := new(fakeCluster), time.Now()
	s.Gone = []RemovedStore{{ID: 8, State: cluster.StateTombstone}, {ID: 9, State: StateUnknown}}

	s.Snapshot = cluster.Snapshot{
		ReadAt:      now,
		PDVersion:   "v8.5.0",
		Schedule:    &cluster.ScheduleConfig{HaltScheduling: true, ReplicaScheduleLimit: 64, LowSpaceRatio: 0.8},
		Replication: &cluster.ReplicationConfig{MaxReplicas: 3, EnablePlacementRules: true},
		Rules:       []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
		Stores:      []cluster.Store{{ID: 8, State: cluster.Tombstone}},
	}

	for id := range cluster.StoreID(4) {
		room := cluster.Size{Bytes: 100 << 30, Known: true}
		s.Stores = append(s.Stores, cluster.Store{ID: id + 1, LastHeartbeat: now, Capacity: room, Available: room})
	}

	for _, id := range stores {
		s.region.Peers = append(s.region.Peers, cluster.Peer{ID: uint64(id), StoreID: id})
	}

	s.region.ID, s.region.Leader = 1, s.region.Peers[0]

	return s
}

// lastOrphan returns the last orphan of the Region.
func (s *fakeCluster) lastOrphan() Orphan {
	_ = s.SetSnapshot(&s.Snapshot)
	orphans := s.Orphans([][]cluster.Region{{s.region}, {s.region}})

	return orphans[len(orphans)-1]
}

func TestVerdicts(t *testing.T) {
	type on = []cluster.StoreID

	usual := on{1, 2, 9}

	for _, tt := range []struct {
		want   string
		stores on
		edit   func(*fakeCluster)
	}{
		{"safe keeps-majority", usual, nil},
		{"safe keeps-majority", on{1, 2, 8}, nil},
		{"safe keeps-majority", usual, func(s *fakeCluster) { s.region.Pending = s.region.Peers[2:] }},
		{"safe keeps-majority", usual, func(s *fakeCluster) { s.Evaluator.Operators = []cluster.Operator{{RegionID: 2}} }},
		{"safe keeps-majority", usual, func(s *fakeCluster) { s.Schedule.HaltScheduling, s.Rules[0].Count = false, 5 }},
		{"wait pd-repairs-it", usual, func(s *fakeCluster) { s.Schedule.HaltScheduling = false }},

		{"hold unsafe-recovery-runs", usual, func(s *fakeCluster) { s.UnsafeRecovery = "runs" }},
		{"hold pd-leader-fresh", usual, func(s *fakeCluster) { s.Starting, s.region.Leader = true, cluster.Peer{} }},
		{"hold operator-runs", usual, func(s *fakeCluster) { s.Evaluator.Operators = []cluster.Operator{{RegionID: 1}} }},
		{"hold other-peers-down-or-pending", on{1, 2, 3, 4, 9}, func(s *fakeCluster) { s.region.Pending = s.region.Peers[1:2] }},
		{"hold network", usual, func(s *fakeCluster) { s.Partitioned = on{2} }},

		{"refuse no-majority", on{1, 9}, nil}, // the vote of the orphan never counts
		{"refuse no-majority", on{1, 2, 8, 9}, nil},
		{"refuse no-majority", on{1, 8, 9}, func(s *fakeCluster) { s.Starting = true }},
		{"refuse no-leader", usual, func(s *fakeCluster) { s.region.Leader = cluster.Peer{} }},
		{"refuse process-responds", usual, func(s *fakeCluster) { s.Gone[1].Running = true }},
		{"refuse learner-responds", usual, func(s *fakeCluster) { s.Gone[1].Running, s.region.Peers[2].Role = true, cluster.Learner }},
		{"refuse store-in-topology", usual, func(s *fakeCluster) { s.Gone[1].MayBeInTopology = true }},
		{"refuse tombstone-too-early", on{1, 2, 8}, func(s *fakeCluster) { s.Gone[0].Running = true }},
		{"refuse tombstone-needed", on{1, 8}, func(s *fakeCluster) { s.Gone[0].Running = true }},
		{"refuse removed-by-unsafe-recovery", on{1, 2, 8}, func(s *fakeCluster) { s.Gone[0].Running, s.Recovered = true, on{8} }},
	} {
		s := newFakeCluster(tt.stores...)
		if tt.edit != nil {
			tt.edit(s)
		}

		if o := s.lastOrphan(); o.Verdict+" "+o.Reason != tt.want || (o.Remediation == "") != (o.Verdict == Safe) {
			t.Errorf("on %v: %+v, want %s", tt.stores, o.Decision, tt.want)
		}
	}
}

func (s *fakeCluster) Latest(context.Context) (Evaluator, error) {
	err := s.SetSnapshot(&s.Snapshot)

	return s.Evaluator, err
}

func (s *fakeCluster) Operators(context.Context) ([]cluster.Operator, error) { return s.running, nil }
func (s *fakeCluster) Sleep(context.Context, time.Duration) error            { return nil }

func (s *fakeCluster) Region(context.Context, cluster.RegionID) (cluster.Region, bool, error) {
	if s.added > 0 && s.running != nil && !s.ignores {
		s.region.Peers, s.running = s.region.Peers[:2], nil
	}

	return s.region, s.region.ID != 0, nil
}

func (s *fakeCluster) AddRemovePeer(context.Context, cluster.RegionID, cluster.StoreID) error {
	if s.added++; !s.forgets {
		s.running = []cluster.Operator{{RegionID: 1}}
	}

	return s.answer
}

// Each case changes the cluster between the evaluation and the removal.
func TestRemoval(t *testing.T) {
	for _, tt := range []struct {
		name, want string
		operators  int
		edit       func(*fakeCluster)
	}{
		{"no change", "removed", 1, func(*fakeCluster) {}},
		{"response lost", "removed", 1, func(s *fakeCluster) { s.answer = unconfirmedError{errors.New("no response")} }},
		{"request rejected", "failed", 1, func(s *fakeCluster) { s.answer = errors.New("no") }},
		{"operator never completes", "unknown", 1, func(s *fakeCluster) { s.ignores = true }},
		{"operator dropped", "unknown", 1, func(s *fakeCluster) { s.forgets = true }},
		{"incomplete snapshot", "unread", 0, func(s *fakeCluster) { s.Unread = cluster.Unread{cluster.FieldRules: errors.New("no")} }},
		{"peer gone", "gone", 0, func(s *fakeCluster) { s.region.Peers = s.region.Peers[:2] }},
		{"Region gone", "kept", 0, func(s *fakeCluster) { s.region.ID = 0 }},
		{"voter down", "kept", 0, func(s *fakeCluster) { s.Stores[2].LastHeartbeat = s.ReadAt.Add(-time.Hour) }},
		{"store registered", "kept", 0, func(s *fakeCluster) { s.Stores = append(slices.Clone(s.Stores), cluster.Store{ID: 9}) }},
		{"store not evaluated", "kept", 0, func(s *fakeCluster) { s.Gone = nil }},
		{"other operator", "kept", 0, func(s *fakeCluster) { s.running = []cluster.Operator{{RegionID: 1}} }},
		{"scheduling resumed", "kept", 0, func(s *fakeCluster) { s.Schedule.HaltScheduling = false }},
	} {
		s := newFakeCluster(1, 2, 9)
		o := s.lastOrphan()
		tt.edit(s)

		if got := tryRemoval(t, o, s); got != tt.want || s.added != tt.operators {
			t.Errorf("%s: got %s with %d operators, want %s with %d", tt.name, got, s.added, tt.want, tt.operators)
		}
	}
}

func TestRefusedOrphanIsNotRemoved(t *testing.T) {
	s := newFakeCluster(1, 9)
	if got := tryRemoval(t, s.lastOrphan(), s); got != "kept" || s.added != 0 {
		t.Errorf("got %s with %d operators, want kept with 0", got, s.added)
	}
}

// tryRemoval removes o and classifies the result.
func tryRemoval(t *testing.T, o Orphan, pd Remover) string {
	t.Helper()

	removal, err := o.PrepareRemoval(t.Context(), pd)
	if _, ok := errors.AsType[*KeptError](err); ok {
		return "kept"
	}

	if _, ok := errors.AsType[*ClusterReadError](err); ok {
		return "unread"
	}

	if err != nil {
		t.Fatal(err)
	}

	switch removed, err := removal.Run(t.Context()); {
	case removed:
		return "removed"
	case err == nil:
		return "gone"
	case cluster.IsOutcomeUnknown(err):
		return "unknown"
	}

	return "failed"
}

// Concurrent removals use copies of one Evaluator. Without a lock, this test crashes with "concurrent map
// writes".
func TestConcurrentEvaluation(t *testing.T) {
	s := newFakeCluster(1, 2, 9)
	s.Schedule.HaltScheduling = false

	for range 3000 {
		j, _ := s.Latest(t.Context())

		parallel.ForEach(8, make([]int, 8), func(_, _ int) {
			if own := j; own.evaluate(&s.region, &own.Gone[1]).Verdict != Wait {
				t.Error("PD does not repair the Region")
			}
		})
	}
}
