// Package plantest has the fixtures for tests of the plans that take stores offline and set them Up again.
package plantest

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

// FourStores returns a cluster of four healthy TiKV stores.
func FourStores() *cluster.Snapshot {
	return clustertest.Snapshot(clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4))
}

// PassedDiagnosis returns a diagnosis in which every check passed.
func PassedDiagnosis() *diagnose.Report {
	return &diagnose.Report{Checks: []diagnose.CauseResult{
		{Cause: diagnose.Cause{Name: "not-enough-stores"}, Result: finding.OK},
	}}
}

// Request returns a request for stores, whose PD must not be called.
func Request(ids ...cluster.StoreID) preflight.Request {
	req := preflight.Request{PD: new(PD)}
	for _, id := range ids {
		req.Targets = append(req.Targets, preflight.Target{StoreID: id})
	}

	return req
}

// PD fails the test unless it receives exactly the expected writes.
type PD struct {
	change.PDClient
	t       *testing.T
	Snap    *cluster.Snapshot
	expect  []string // writes, in order
	made    []string
	fail    map[string]error // by write
	regions map[cluster.StoreID][]cluster.Region
}

// NewPD returns a PD that responds with snap, and expects the given writes in order.
func NewPD(t *testing.T, snap *cluster.Snapshot, expect ...string) *PD {
	f := &PD{t: t, Snap: snap, expect: expect, fail: make(map[string]error)}
	t.Cleanup(func() {
		if !slices.Equal(f.made, f.expect) {
			t.Errorf("writes to PD:\n got %q\nwant %q", f.made, f.expect)
		}
	})

	return f
}

func (f *PD) write(format string, args ...any) error {
	w := fmt.Sprintf(format, args...)
	f.made = append(f.made, w)
	return f.fail[w]
}

// Snapshot implements [change.PDClient].
func (f *PD) Snapshot(context.Context) (*cluster.Snapshot, error) { return f.Snap, nil }

// DeleteStore implements [change.PDClient].
func (f *PD) DeleteStore(_ context.Context, id cluster.StoreID) error {
	return f.write("delete %d", id)
}

// StoreLimits implements [change.PDClient].
func (f *PD) StoreLimits(context.Context) (cluster.StoreLimits, error) { return f.Snap.Limits, nil }

// SetStoreUp implements [change.PDClient].
func (f *PD) SetStoreUp(_ context.Context, id cluster.StoreID) error {
	return f.write("up %d", id)
}

// SetStoreLimit implements [change.PDClient].
func (f *PD) SetStoreLimit(_ context.Context, id cluster.StoreID, t cluster.LimitType, rate float64) error {
	return f.write("limit %d %s %g", id, t, rate)
}

// AddEvictLeader implements [change.PDClient].
func (f *PD) AddEvictLeader(_ context.Context, id cluster.StoreID) error {
	return f.write("evict %d", id)
}

// MoveRegion implements [change.PDClient].
func (*PD) MoveRegion(context.Context, cluster.RegionID, cluster.StoreID, cluster.StoreID) error {
	return nil
}

// CancelOperator implements [change.PDClient].
func (f *PD) CancelOperator(_ context.Context, id cluster.RegionID) error {
	return f.write("cancel-operator %d", id)
}

// RemoveEvictLeader implements [change.PDClient].
func (f *PD) RemoveEvictLeader(_ context.Context, id cluster.StoreID) error {
	return f.write("unevict %d", id)
}

// CheckRegionGaps implements [change.PDClient].
func (*PD) CheckRegionGaps(context.Context) error { return nil }

// RegionsOfStore implements [change.PDClient].
func (f *PD) RegionsOfStore(_ context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range f.regions[id] {
			if !yield(r, nil) {
				return
			}
		}
	}
}
