package scalein

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
)

func fourStores() *cluster.Snapshot {
	return clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4))
}

// passed returns a diagnosis in which every check passed.
func passed() *diagnose.Report {
	return &diagnose.Report{Rules: []diagnose.CauseResult{
		{Cause: diagnose.Cause{ID: "D01", Name: "not-enough-stores"}, Result: finding.OK},
	}}
}

func request(ids ...cluster.StoreID) preflight.Request {
	req := preflight.Request{PD: new(fakePD)}
	for _, id := range ids {
		req.Targets = append(req.Targets, preflight.Target{StoreID: id})
	}

	return req
}

// fakePD fails the test unless it receives exactly the expected writes.
type fakePD struct {
	preflight.PDClient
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
func (*fakePD) CheckRegionGaps(context.Context) error { return nil }

func (f *fakePD) RegionsOfStore(_ context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range f.regions[id] {
			if !yield(r, nil) {
				return
			}
		}
	}
}

// fakeRecord records the steps that were started.
type fakeRecord struct {
	steps []string
	fail  error
}

func (r *fakeRecord) Begin(step *change.Step) error {
	if r.fail != nil {
		return r.fail
	}

	r.steps = slices.Compact(append(r.steps, nameOf(step))) // a step with a Recheck is admitted twice

	return nil
}

func nameOf(s *change.Step) string {
	if s.StoreID == 0 {
		return string(s.Kind)
	}

	return fmt.Sprintf("%s/%d", s.Kind, s.StoreID)
}

// fakeTopology records which nodes were marked and removed.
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
