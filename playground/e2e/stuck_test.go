package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ebb/playground/store"
)

// limit sets the add-peer limit of all stores.
func (b *bench) limit(perMinute float64) {
	b.Helper()

	for _, s := range b.tikv() {
		b.tell(http.MethodPost, fmt.Sprintf("/store/%d/limit", s.ID),
			map[string]any{"type": "add-peer", "rate": perMinute})
	}
}

// The store limits were nearly 0 and are raised again, but no Region leaves the store: PD goes on
// with the old limits. ebb moves some Regions by hand, and PD moves the others.
func TestRaisedLimitsAreFelt(t *testing.T) {
	// Before all other tests, because this one can need a PD that is five minutes old.
	b := startBench(t, setup{})
	t.Parallel()

	leaver := b.tikv()[0]
	b.limit(0.0001)
	b.leave(leaver)

	b.await("the limits are used up", func() bool {
		d := b.diagnose()
		return d.of("D03") != nil && d.of("D03").Result == "problem"
	})

	b.limit(noBrake)
	// Until five minutes after the start of PD, ebb can take its silence for a slow beginning.
	const patience = 8 * time.Minute

	run := b.startRaw("scale-in", "-u", b.endpoints, "-N", fmt.Sprint(leaver.ID), "--wait", "--yes", "--timeout",
		patience.String(), "-o", "json")

	run.awaitWithin(patience, "the end", func(e event) bool { return e.Type == "summary" })
	b.wantCode(run.wait(), 0)

	if b.pdState(leaver.ID) != "Tombstone" {
		t.Errorf("store %d is %s", leaver.ID, b.pdState(leaver.ID))
	}
}

// Leftovers of a lost store were removed while PD may add no replicas. ebb says that these Regions
// have too few, and its advice gives them another one.
func TestTooFewReplicas(t *testing.T) {
	b := newBench(t, setup{})
	b.config(map[string]any{"schedule.replica-schedule-limit": 0})
	region := b.Fleet().Regions(store.RegionFilter{})[7].ID
	b.give(region, store.Orphan{Store: lost, Replace: true})
	b.await("PD knows the peer", func() bool { return b.knows(b.region(region)) })
	r := b.runRaw("orphans", "apply", "-u", b.endpoints, "--yes")
	b.wantCode(r, 0)

	d := b.diagnose()
	if c := d.of("D39"); c == nil || c.Result != "problem" ||
		!strings.Contains(c.Next, "config set replica-schedule-limit 64") {
		t.Fatalf("%+v", d.Causes)
	}

	b.config(map[string]any{"schedule.replica-schedule-limit": 64})
	b.await("the Region has three replicas", func() bool { return len(b.region(region).Peers) == 3 })
	b.await("nothing is left to say", func() bool { d := b.diagnose(); return d.of("D39") == nil })
}
