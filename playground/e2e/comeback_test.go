package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ebb/playground/store"
)

func TestStoreSetUpByAnotherClientDuringTheWait(t *testing.T) {
	b := newBench(t, setup{})
	leaver := b.tikv()[1]
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true})) // it is still there when it is set Up
	r := b.start("scale-in", "-N", leaver.Address, "--wait", "--interval", "200ms", "--yes")
	r.awaitType("watching")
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
	b := newBench(t, slow)
	leaver := b.tikv()[1]
	r := b.start("scale-in", "-N", leaver.Address, "--wait", "--interval", "200ms", "--yes")
	r.await("progress", moved)
	b.must(b.Fleet().StopStore(leaver.ID))
	left := b.regionsOn(leaver.ID)
	if left == 0 {
		t.Fatal("the store was empty before it was stopped")
	}
	// Its regions are led by others by now and go on leaving without it.
	b.await("Regions leave the stopped store", func() bool { return b.regionsOn(leaver.ID) < left })
	b.must(b.Fleet().StartStore(leaver.ID))
	end := r.wait()
	b.wantCode(end, 0)
	if n := len(end.of("came-back")); n != 0 {
		t.Errorf("the restart was taken for a return: %s", end.out)
	}
	if got := b.pdState(leaver.ID); got != "Tombstone" {
		t.Errorf("PD says %q", got)
	}
	b.wantEmptied(leaver.ID)
}

// moved says that a progress event shows regions gone.
func moved(e event) bool { return e.Type == "progress" && e.Store.Regions < e.Store.Initial }

func TestWaitGoesOnWhenPDsLeaderIsKilled(t *testing.T) {
	s := slow
	s.members, s.direct = 3, true
	b := newBench(t, s)
	leaver := b.tikv()[1]
	r := b.start("scale-in", "-N", leaver.Address, "--wait", "--interval", "200ms", "--yes")
	r.await("progress", moved)
	leader, err := b.Members().Leader(t.Context())
	b.must(err)
	b.must(b.Members().StopMember(t.Context(), leader))
	b.wantCode(r.wait(), 0)
	if got := b.pdState(leaver.ID); got != "Tombstone" {
		t.Errorf("PD says %q", got)
	}
	b.wantEmptied(leaver.ID)
}
