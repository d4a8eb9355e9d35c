package tune

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// tuningFixture has the state storage, and a PD with one store.
type tuningFixture struct {
	t    *testing.T
	keys *hookedKeys
	snap *cluster.Snapshot
	now  time.Time

	// addPeer is the limit that is in force.
	addPeer float64
	// beforeLimit, if set, runs once before the next limit is set.
	beforeLimit func()
}

// hookedKeys runs beforeSwap, if it is set, once before the next swap.
type hookedKeys struct {
	state.Keys
	beforeSwap func()
}

func (k *hookedKeys) Swap(ctx context.Context, key string, old, value []byte) (bool, error) {
	runOnce(&k.beforeSwap)
	return k.Keys.Swap(ctx, key, old, value)
}

func runOnce(hook *func()) {
	if run := *hook; run != nil {
		*hook = nil
		run()
	}
}

// newTuningFixture returns a fixture in which the run "first" has raised the limit to 30.
func newTuningFixture(t *testing.T) (*tuningFixture, *RaisedLimits) {
	t.Helper()

	f := &tuningFixture{
		t: t, now: time.Now(), keys: &hookedKeys{Keys: &state.FileKeys{Path: filepath.Join(t.TempDir(), "keys")}},
		snap: &cluster.Snapshot{
			Stores: []cluster.Store{{ID: 1, State: cluster.Up}},
			Limits: cluster.StoreLimits{1: {AddPeer: own, RemovePeer: own}},
		},
	}

	first := f.raised("first", 30)
	if err := new(RaisedLimits).Replace(t.Context(), first, false, f.keys, f, f.snap); err != nil {
		t.Fatal(err)
	}

	f.expect(30, "first")

	return f, first
}

func (f *tuningFixture) SetStoreLimitTTL(_ context.Context, _ cluster.StoreID, limit cluster.LimitType, rate float64, _ time.Duration) error {
	runOnce(&f.beforeLimit)

	if limit == cluster.AddPeer {
		f.addPeer = rate
	}

	return nil
}

func (f *tuningFixture) raised(id string, rate float64) *RaisedLimits {
	return &RaisedLimits{ID: id, Until: f.now.Add(LimitTTL), AddPeer: map[cluster.StoreID]float64{1: rate}}
}

func (f *tuningFixture) restore() {
	if err := Restore(f.t.Context(), f.keys, f, f.snap, f.now); err != nil {
		f.t.Error(err)
	}
}

// expect verifies the limit in PD, and the ID of the run in the state storage; "" stands for none.
func (f *tuningFixture) expect(limit float64, owner string) {
	f.t.Helper()

	stored, err := ReadRaised(f.t.Context(), f.keys, f.now)
	if err != nil {
		f.t.Fatal(err)
	}

	if stored == nil {
		stored = new(RaisedLimits)
	}

	if f.addPeer != limit || stored.ID != owner {
		f.t.Errorf("the limit is %v, set by %q; want %v, set by %q", f.addPeer, stored.ID, limit, owner)
	}
}

func TestReplaceDoesNotOverwriteRestore(t *testing.T) {
	for name, schedule := range map[string]func(*tuningFixture){
		"before the read":   func(f *tuningFixture) { f.restore() },
		"before the swap":   func(f *tuningFixture) { f.keys.beforeSwap = f.restore },
		"before the limits": func(f *tuningFixture) { f.beforeLimit = f.restore },
	} {
		t.Run(name, func(t *testing.T) {
			f, first := newTuningFixture(t)
			schedule(f)

			if err := first.Replace(t.Context(), f.raised("first", 60), true, f.keys, f, f.snap); !errors.Is(err, ErrRestored) {
				t.Errorf("Replace = %v, want ErrRestored", err)
			}

			f.expect(own, "")
		})
	}
}

func TestReplaceFailsDuringRestore(t *testing.T) {
	f, first := newTuningFixture(t)
	f.beforeLimit = func() {
		if err := first.Replace(t.Context(), f.raised("first", 60), true, f.keys, f, f.snap); !errors.Is(err, ErrRestored) {
			t.Errorf("Replace = %v, want ErrRestored", err)
		}
	}

	f.restore()
	f.expect(own, "")
}

func TestSecondRunLeavesLimitsToFirst(t *testing.T) {
	f, _ := newTuningFixture(t)
	second := f.raised("second", 60)

	if err := new(RaisedLimits).Replace(t.Context(), second, false, f.keys, f, f.snap); !errors.Is(err, ErrTaken) {
		t.Errorf("Replace = %v, want ErrTaken", err)
	}

	if err := second.Release(t.Context(), f.keys, f, f.snap, f.now); !errors.Is(err, ErrTaken) {
		t.Errorf("Release = %v, want ErrTaken", err)
	}

	f.expect(30, "first")
}

func TestSecondRunTakesOverExpiredLimits(t *testing.T) {
	f, _ := newTuningFixture(t)
	f.now = f.now.Add(LimitTTL)
	second := f.raised("second", 60)

	if err := new(RaisedLimits).Replace(t.Context(), second, false, f.keys, f, f.snap); err != nil {
		t.Fatal(err)
	}

	f.expect(60, "second")

	if err := second.Release(t.Context(), f.keys, f, f.snap, f.now); err != nil {
		t.Fatal(err)
	}

	f.expect(own, "")
}
