package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"ebb/playground/store"
)

// ownLimit gives a store limits that no other has and PD would not guess.
func (b *bench) ownLimit(id uint64) {
	b.Helper()
	path := fmt.Sprintf("/store/%d/limit", id)
	b.tell(http.MethodPost, path, map[string]any{"type": "add-peer", "rate": 41.5})
	b.tell(http.MethodPost, path, map[string]any{"type": "remove-peer", "rate": 77})
}

// PD keeps the limits from before a scale-in in the memory of its leader only. After a restart of
// PD, another machine restores them from the record in the cluster.
func TestCancelHalfWayPutsEverythingBack(t *testing.T) {
	b := newBench(t, setup{regions: 240, limit: 15}) // the scale-in would take minutes
	b.restartPD()                                    // its first reload changes flow-round-by-digit, which would show in the picture

	leaver := b.tikv()[2]
	b.ownLimit(leaver.ID)
	before := b.picture()

	b.settled(0, "-N", leaver.Address)
	b.wantCode(b.run("scale-in", "-N", leaver.Address, "--evict-leader", "--yes"), 0)
	b.await("Regions leave", func() bool { return b.truth(leaver.ID).Regions < leaver.Regions })
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))

	if b.pdState(leaver.ID) != "Offline" || b.evicting() == nil {
		t.Fatalf("the store is %s, evict-leader is on %v", b.pdState(leaver.ID), b.evicting())
	}

	b.restartPD()
	b.state = t.TempDir()

	b.wantCode(b.run("cancel-offline", "-N", leaver.Address, "--yes"), 0)
	b.wantSame(before, b.picture())

	again := b.run("cancel-offline", "-N", leaver.Address, "--yes")
	b.wantCode(again, 0)

	if len(again.of("step")) > 0 {
		t.Errorf("the second cancel changes something: %s", again.out)
	}
}
