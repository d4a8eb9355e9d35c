package simulation

import (
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// TestSlowHostBlocksNeitherQueueNorSpeedControl lets the host of store 5 delete for 20 minutes for each
// directory. Meanwhile store 6 has to start, and its raised limits have to be renewed and then restored.
func TestSlowHostBlocksNeitherQueueNorSpeedControl(t *testing.T) {
	t.Parallel()

	// Store 3 receives the peers of store 6. PD drops a raised limit after three minutes.
	expect := func(w *world, state cluster.StoreState, raised bool) {
		store, _ := w.pd.Store(6)
		limit := w.pd.EffectiveLimit(3).AddPeer

		if !w.isInTopology(5) || store.State != state || (limit > storeLimit) != raised {
			t.Errorf("after %s: store 5 in the topology: %v, store 6 is %s, the limit is %v; want true, %s, raised: %v",
				time.Since(w.start), w.isInTopology(5), store.State, limit, state, raised)
		}
	}

	setUp := func(w *world) {
		w.machines[5].extraDeleteTime, w.stalledStore = 20*time.Minute, 6

		w.recoverAfter(10*time.Minute, "PD moves peers off store 6", func() {
			expect(w, cluster.Offline, true)
			w.stalledStore = 0
		})
		w.recoverAfter(11*time.Minute+30*time.Second, "store 6 is empty", func() { expect(w, cluster.Tombstone, false) })
	}

	w := newSimulator(t).simulate(t, &testCase{name: t.Name(), scenario: &scenario{
		stores: []storeID{5, 6}, setUp: setUp, steps: []step{{args: unattended + " --speed max --yes"}},
	}})

	for _, v := range w.oracle.violations {
		t.Errorf("%s: %s", v.invariant, v.message)
	}

	if len(w.processes) != 1 || w.processes[0].exitCode != 0 {
		t.Error("the first run did not exit with 0")
	}

	if t.Failed() {
		t.Log(strings.Join(w.trace, "\n"))
	}
}
