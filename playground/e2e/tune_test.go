package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"ebb/playground/store"
)

// fast reports whether more Regions leave a store in some seconds than PD's own limits allow
// in a minute.
func (b *bench) fast(id uint64) bool {
	b.Helper()
	before := b.regionsOn(id)
	time.Sleep(5 * time.Second)

	return before-b.regionsOn(id) > 4*15
}

// A speed is seen and restored from another machine, and goes with the command that set it.
func TestTuneAndRestore(t *testing.T) {
	b := newBench(t, setup{limit: 15, regions: 3000, speed: 1})
	s := b.tikv()[1]
	b.wantCode(b.run("scale-in", "-N", s.Address, "--yes"), 0)

	before := b.limits()
	first := b.startRaw("tune", "apply", "-u", b.endpoints, "--max", "--yes", "-o", "json")
	first.awaitType("speed")
	b.await("the Regions leave faster", func() bool { return b.fast(s.ID) })

	if got := b.limits(); fmt.Sprint(got) != fmt.Sprint(before) {
		t.Errorf("PD's own limits are %v, were %v", got, before)
	}

	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true})) // Regions are left for the end
	b.wantCode(b.runRaw("tune", "restore", "-u", b.endpoints, "--yes"), 0)
	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))
	b.await("PD's own speed is back", func() bool { return !b.fast(s.ID) })
	first.signal(os.Interrupt)
	b.wantCode(first.wait(), 7)
}
