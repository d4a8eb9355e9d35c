package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ebb/playground/store"
)

// heldScaleIn starts a scale-in and returns when ebb waits for it. No Region moves before the
// test lets the stores obey again, however slow the machine is.
func (b *bench) heldScaleIn(leaver store.StoreState) *running {
	b.Helper()
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))

	r := b.start("scale-in", "-N", leaver.Address, "--wait", "--interval", "200ms", "--yes")
	r.awaitType("watching")

	return r
}

func TestStoreSetUpByAnotherClientDuringTheWait(t *testing.T) {
	b := newBench(t, setup{})
	leaver := b.tikv()[1]
	r := b.heldScaleIn(leaver)

	b.tell(http.MethodPost, fmt.Sprintf("/store/%d/state?state=Up", leaver.ID), nil)
	end := r.wait()
	b.wantCode(end, 11)

	if n := len(end.of("came-back")); n != 1 {
		t.Errorf("%d events came-back", n)
	}

	if f := end.failure(t); !strings.Contains(f.Message, "Up again") {
		t.Errorf("error: %+v", f)
	}

	if last := end.events[len(end.events)-1].Summary; last.Stores[0].Phase != "came-back" {
		t.Errorf("summary: %+v", last)
	}
}

func TestLeavingStoreIsRestartedHalfWay(t *testing.T) {
	b := newBench(t, setup{limit: 120})
	leaver := b.tikv()[1]
	r := b.heldScaleIn(leaver)

	// Its Regions get other leaders, and leave without it.
	b.must(b.Fleet().StopStore(leaver.ID))
	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))
	b.await("Regions leave the stopped store", func() bool { return b.regionsOn(leaver.ID) < leaver.Regions })
	b.must(b.Fleet().StartStore(leaver.ID))

	b.wantCode(r.wait(), 0) // a restart is no return
	b.wantEmptied(leaver.ID)
}

func TestWaitGoesOnWhenPDsLeaderIsKilled(t *testing.T) {
	b := newBench(t, setup{members: 3, direct: true})
	leaver := b.tikv()[1]
	r := b.heldScaleIn(leaver)

	leader, err := b.Members().Leader(t.Context())
	b.must(err)
	b.must(b.Members().StopMember(leader))
	b.must(b.Fleet().IgnoreOperators(store.Obedience{}))

	b.wantCode(r.wait(), 0)
	b.wantEmptied(leaver.ID)
}
