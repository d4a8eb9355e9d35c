package orphans

import (
	"context"
	"io"
	"reflect"
	"slices"
	"testing"

	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/testing/clustertest"
	"ebb/internal/x/lists"
	"ebb/operators"
	"ebb/pdclient/cluster"
)

type ids = []cluster.StoreID

// newSurvey returns a survey of a cluster in which stores 1 to 3 are Up, 4 is dead, 5 is Offline and 9 is Tombstone.
func newSurvey(opts Options) *Survey {
	snap := clustertest.Snapshot(
		clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, clustertest.Dead),
		clustertest.TiKV(5, clustertest.Offline), clustertest.TiKV(9, clustertest.Tombstone))

	return &Survey{opts: opts, sess: &session.Session{Conn: new(session.Conn), View: session.View{Snap: snap}}}
}

func TestPlanRemovesOnlyAllowedVerdicts(t *testing.T) {
	s := newSurvey(Options{})
	for _, verdict := range []string{operators.Safe, operators.Wait, operators.Hold, operators.Refuse, ""} {
		s.Report.Orphans = append(s.Report.Orphans, operators.Orphan{Decision: operators.Decision{Verdict: verdict}})
	}

	for _, test := range []struct {
		name        string
		includeWait bool
		want        []string
	}{
		{"default", false, []string{operators.Safe}},
		{"--include-wait", true, []string{operators.Safe, operators.Wait}},
	} {
		plan := s.planRemoval(test.includeWait)

		got := lists.Map(plan.Removed, func(o operators.Orphan) string { return o.Verdict })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}

		if len(plan.Steps) != len(test.want) || len(plan.Kept) != len(s.Report.Orphans)-len(test.want) {
			t.Errorf("%s: got %d steps and %d kept peers", test.name, len(plan.Steps), len(plan.Kept))
		}
	}
}

func TestOnlyRemovedStoresCanBeSelected(t *testing.T) {
	for _, test := range []struct {
		name   string
		stores ids
		want   failure.Kind
	}{
		{"Tombstone", ids{9}, failure.None},
		{"not in PD", ids{77}, failure.None},
		{"Up", ids{9, 1}, failure.InvalidInput},
		{"dead", ids{4}, failure.InvalidInput},
		{"Offline", ids{5}, failure.InvalidInput},
	} {
		if got := failure.KindOf(newSurvey(Options{Stores: test.stores}).selectStores()); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

// Two concurrent removals from one Region would each count on the majority from before both.
func TestStepsOfOneRegionShareAGroup(t *testing.T) {
	first := newRemovalStep(operators.Orphan{RegionID: 1, StoreID: 8}, nil)

	for _, test := range []struct {
		name  string
		other operators.Orphan
		want  bool
	}{
		{"same Region", operators.Orphan{RegionID: 1, StoreID: 9}, true},
		{"same store", operators.Orphan{RegionID: 2, StoreID: 8}, false},
	} {
		if got := newRemovalStep(test.other, nil).Group == first.Group; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

// fakeRemover has the cluster of newSurvey and at most one Region. It panics on a write.
type fakeRemover struct {
	operators.Remover
	peers     ids
	isRunning bool // the process of store 9
	readErr   error
}

func (f fakeRemover) Latest(context.Context) (operators.Evaluator, error) {
	gone := []operators.RemovedStore{{ID: 9, State: cluster.StateTombstone, Running: f.isRunning}}
	e := operators.Evaluator{Gone: gone}
	err := e.SetSnapshot(newSurvey(Options{}).sess.Snap)

	return e, err
}

func (f fakeRemover) Operators(context.Context) ([]cluster.Operator, error) { return nil, f.readErr }

func (f fakeRemover) Region(_ context.Context, id cluster.RegionID) (cluster.Region, bool, error) {
	if f.peers == nil {
		return cluster.Region{}, false, nil
	}

	return clustertest.Region(id, f.peers...), true, nil
}

func TestStepChecksTheRegionAgain(t *testing.T) {
	orphan := operators.Orphan{RegionID: 1, StoreID: 9, Decision: operators.Decision{Verdict: operators.Wait}}

	for _, test := range []struct {
		name string
		pd   fakeRemover
		want error
	}{
		{"still safe", fakeRemover{peers: ids{1, 2, 9}}, nil},
		{"already removed", fakeRemover{peers: ids{1, 2}}, nil},
		{"another voter has died", fakeRemover{peers: ids{1, 4, 9}}, new(change.SkipError)},
		{"the removed store runs", fakeRemover{peers: ids{1, 2, 9}, isRunning: true}, new(change.SkipError)},
		{"the Region was merged", fakeRemover{}, new(change.SkipError)},
		{"PD does not respond", fakeRemover{peers: ids{1, 2, 9}, readErr: io.EOF}, new(change.StopError)},
	} {
		err := newRemovalStep(orphan, test.pd).Recheck(t.Context())
		if reflect.TypeOf(err) != reflect.TypeOf(test.want) {
			t.Errorf("%s: got %#v, want %T", test.name, err, test.want)
		}
	}
}

func TestNetworkCheckCoversVoters(t *testing.T) {
	for _, test := range []struct {
		name string
		opts Options
		want ids
	}{
		{"default", Options{}, ids{1, 3}},
		{"accepted risk", Options{SkipNetworkCheck: true}, nil},
	} {
		s := newSurvey(test.opts)
		s.addVoters([]cluster.Peer{{StoreID: 1}, {StoreID: 2, Role: cluster.Learner}, {StoreID: 3}})

		if got := s.voters; !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
