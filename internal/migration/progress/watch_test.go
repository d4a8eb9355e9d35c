package progress

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// operatorsPD is a PD that only lists operators.
type operatorsPD struct {
	change.PDClient
	running []cluster.Operator
}

func (pd operatorsPD) Operators(context.Context) ([]cluster.Operator, error) { return pd.running, nil }

// The Region count of the store does not change. One move can take longer than a minute.
func TestWatchAwaitsAdvancingOperators(t *testing.T) {
	now := time.Unix(1000, 0)
	move := func(from string, age time.Duration, step int) cluster.Operator {
		return cluster.Operator{Brief: "mv peer: store [" + from + "] to [1]", StartedAt: now.Add(-age), CurrentStep: step}
	}

	advancing, hanging := move("4", 48*time.Second, 3), move("4", 68*time.Second, 0)

	for _, tt := range []struct {
		name      string
		unchanged time.Duration
		running   []cluster.Operator
		want      movement.State
	}{
		{"no operator", 70 * time.Second, nil, movement.Stalled},
		{"an operator advances", 70 * time.Second, []cluster.Operator{advancing}, movement.NoProgress},
		{"another operator hangs", 70 * time.Second, []cluster.Operator{advancing, hanging}, movement.Stalled},
		{"the operator is for another store", 70 * time.Second, []cluster.Operator{move("5", 0, 0)}, movement.Stalled},
		{"PD keeps replacing the operator", 5 * time.Minute, []cluster.Operator{move("4", 0, 0)}, movement.Stalled},
	} {
		w := Watch{Stores: []StoreWatch{{ID: 4, Phase: PhaseLeaving}}}

		for _, at := range []time.Time{now.Add(-tt.unchanged), now} {
			stores := []cluster.Store{{ID: 4, State: cluster.Offline, RegionCount: 2}}
			w.Update(t.Context(), operatorsPD{running: tt.running}, &cluster.Snapshot{Stores: stores, ReadAt: at}, at)
		}

		if got := w.Stores[0].Movement.State; got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestWatchAwaitsNewPDLeader(t *testing.T) {
	now := time.Unix(1000, 0)
	w := Watch{
		Stores:      []StoreWatch{{ID: 4, Phase: PhaseLeaving}},
		PDElectedAt: func(context.Context, uint64) time.Time { return now.Add(time.Minute) },
	}

	for i, want := range []movement.State{movement.Started, movement.NoProgress, movement.Stalled} {
		at := now.Add(time.Duration(i) * 80 * time.Second)
		stores := []cluster.Store{{ID: 4, State: cluster.Offline, RegionCount: 2}}
		w.Update(t.Context(), operatorsPD{}, &cluster.Snapshot{Stores: stores, ReadAt: at}, at)

		if got := w.Stores[0].Movement.State; got != want {
			t.Errorf("after %v: got %s, want %s", at.Sub(now), got, want)
		}
	}
}

// The store starts with 300 Regions and is polled every ten seconds.
func TestWatchEstimatesTimeLeft(t *testing.T) {
	const limits = 20 * time.Minute

	for _, tt := range []struct {
		name           string
		each, readings int
		limits, left   time.Duration // 0 if unknown
		state          movement.State
	}{
		{"nothing to go by", 0, 1, 0, 0, movement.Started},
		{"the limits may be raised yet", 10, 1, limits, 0, movement.Started},
		{"too early to measure", 10, 3, limits, limits * 280 / 300, movement.Moving},
		{"slower than the limits", 1, 7, limits, 2940 * time.Second, movement.Moving},
		{"the rest waits for one store", 30, 5, limits, limits * 180 / 300, movement.Moving},
		{"no limits", 30, 2, 0, 90 * time.Second, movement.Moving},
		{"it grows", -10, 5, 0, 0, movement.Started},
		{"the last has left", 100, 4, limits, 0, movement.Drained},
		{"standing still", 0, 7, limits, 0, movement.Stalled},
	} {
		w := Watch{
			Stores: []StoreWatch{{ID: 4, Phase: PhaseLeaving}},
			Report: &diagnose.Report{Forecast: &placement.Forecast{MinDuration: tt.limits}},
		}

		for i := range tt.readings {
			stores := []cluster.Store{{ID: 4, State: cluster.Offline, RegionCount: 300 - i*tt.each}}
			w.Update(t.Context(), operatorsPD{}, &cluster.Snapshot{Stores: stores}, time.Unix(int64(10*i), 0))
		}

		if m := w.Stores[0].Movement; m.TimeLeft != tt.left || m.State != tt.state {
			t.Errorf("%s: %+v, want %s, %s", tt.name, m, tt.left, tt.state)
		}
	}
}

// Regions leave in the given order. The store is polled after each, and diagnosed once a minute.
func TestWatchFollowsRegionSizes(t *testing.T) {
	sized := func(count int, mib int64) []int64 { return slices.Repeat([]int64{mib}, count) }
	large, medium, small, empty := sized(54, 96), sized(54, 30), sized(51, 3), sized(51, 1)

	atLimit := func(mib int64) time.Duration { // 15 Regions per minute
		switch {
		case mib <= cluster.EmptyRegionMiB:
			return 0
		case mib <= cluster.SmallRegionMiB:
			return 800 * time.Millisecond
		}

		return 4 * time.Second
	}
	atDiskSpeed := func(mib int64) time.Duration { return time.Second + time.Duration(mib)*40*time.Millisecond }
	noLimit := func(int64) time.Duration { return 0 }

	total := func(sizes []int64, each func(int64) time.Duration) (mib int64, d time.Duration) {
		for _, size := range sizes {
			mib, d = mib+size, d+each(size)
		}

		return mib, d
	}

	for _, tt := range []struct {
		name         string
		first, then  []int64
		takes, limit func(mib int64) time.Duration
	}{
		{"large before small", large, small, atLimit, atLimit},
		{"small before large", small, large, atLimit, atLimit},
		{"medium before large", medium, large, atLimit, atLimit},
		{"large before empty", large, empty, atLimit, atLimit},
		{"large before small, without a limit", large, small, atDiskSpeed, noLimit},
		{"small before large, without a limit", small, large, atDiskSpeed, noLimit},
	} {
		w := Watch{Stores: []StoreWatch{{ID: 4, Phase: PhaseLeaving}}}
		sizes := slices.Concat(tt.first, tt.then)
		allMiB, allTime := total(sizes, tt.takes)

		var diagnosed time.Time

		for gone := range len(tt.first) + 1 {
			mib, left := total(sizes[gone:], tt.takes)
			now := time.Unix(0, 0).Add(allTime - left)

			if now.Sub(diagnosed) >= time.Minute {
				_, least := total(sizes[gone:], tt.limit)
				w.Report, diagnosed = &diagnose.Report{Forecast: &placement.Forecast{MinDuration: least}}, now
			}

			stores := []cluster.Store{{ID: 4, State: cluster.Offline, RegionCount: len(sizes) - gone, RegionSizeMiB: mib}}
			w.Update(t.Context(), operatorsPD{}, &cluster.Snapshot{Stores: stores}, now)
		}

		mib, left := total(tt.then, tt.takes)

		if got, want := MovedShare(&w.Stores[0]), 1-float64(mib)/float64(allMiB); math.Abs(got-want) > 0.001 {
			t.Errorf("%s: share = %.3f, want %.3f", tt.name, got, want)
		}

		if got := w.Stores[0].Movement.TimeLeft; (got - left).Abs() > 45*time.Second {
			t.Errorf("%s: time left = %s, want about %s", tt.name, got, left)
		}
	}
}

// After a restart, PD knows the Regions of a store before it knows their sizes.
func TestShareWithoutSizes(t *testing.T) {
	if got := MovedShare(&StoreWatch{InitialRegions: 100, InitialMiB: 9600, Regions: 75}); got != 0.25 {
		t.Errorf("share = %v, want 0.25", got)
	}
}
