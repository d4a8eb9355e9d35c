package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ebb/playground/store"
)

// recoverFrom has PD run an unsafe recovery of stores that are lost, to its end.
func (b *bench) recoverFrom(lost []store.StoreState) {
	b.Helper()
	b.tell(http.MethodPost, "/admin/unsafe/remove-failed-stores", map[string]any{"stores": ids(lost)})

	b.await("the unsafe recovery ends", func() bool {
		var stages []struct {
			Info string `json:"info"`
		}

		b.read("/admin/unsafe/remove-failed-stores/show", &stages)

		last := strings.ToLower(stages[len(stages)-1].Info)
		if strings.Contains(last, "failed") {
			b.Fatalf("unsafe recovery: %+v", stages)
		}

		return strings.Contains(last, "finished")
	})
}

// Two stores are lost with the majority of some Regions. After an unsafe recovery they
// are replaced, their records are removed, and then they start again. Nothing tells their
// old replicas, because the other stores ignore the ids of Tombstone stores.
func TestRemovedStoresComeBack(t *testing.T) {
	b := newBench(t, setup{})
	// An order to a store that dies would hold its Region for minutes.
	b.config(map[string]any{
		"schedule.leader-schedule-limit": 0,
		"schedule.region-schedule-limit": 0,
		"schedule.merge-schedule-limit":  0,
	})

	back, others := b.tikv()[:2], b.tikv()[2:]
	for _, s := range back {
		b.must(b.Fleet().StopStore(s.ID))
	}

	b.awaitSilent(back...)
	b.recoverFrom(back)

	if left := b.Fleet().Regions(store.RegionFilter{NoMajority: true}); len(left) > 0 {
		t.Fatalf("%d Regions have no majority after the recovery", len(left))
	}

	for _, s := range back { // PD has dropped their limits, and takes the default of 15 a minute
		b.tell(http.MethodPost, fmt.Sprintf("/store/%d/limit", s.ID),
			map[string]any{"rate": noBrake, "type": "remove-peer"})
	}

	b.await("the lost replicas are gone", func() bool {
		lost := slices.ContainsFunc(b.Fleet().Regions(store.RegionFilter{}), func(r store.RegionState) bool {
			return slices.ContainsFunc(r.Peers, func(p store.PeerState) bool {
				return slices.Contains(ids(back),
					p.Store)
			})
		})
		if lost { // PD replaces them, but not where every live store has a peer already
			b.run("orphans", "apply", "--include-wait", "--yes")
		}

		return !lost
	})

	b.await("PD removes both records", func() bool {
		status, _ := b.ask(http.MethodDelete, "/stores/remove-tombstone", nil)
		return status == http.StatusOK && b.pdState(back[0].ID)+b.pdState(back[1].ID) == ""
	})

	b.wantEmptied(ids(back)...)
	b.config(map[string]any{"schedule.replica-schedule-limit": 8})

	for _, s := range back {
		b.must(b.Fleet().StartStore(s.ID))
	}

	b.await("old replicas have leaders", func() bool { return len(b.Fleet().Regions(store.RegionFilter{TwoLeaders: true})) > 0 })

	for _, s := range back {
		b.await("PD calls the store Up", func() bool { return b.pdState(s.ID) == "Up" })

		if known := b.stores()[s.ID].Status.Leaders; known != 0 {
			t.Errorf("PD knows of %d leaders on store %d, which its heartbeats should not convince it of", known, s.ID)
		}
	}

	t.Run("two leaders", func(t *testing.T) {
		b := b.in(t)
		if d := b.diagnose(); d.Result != "problem" || d.of("D36") == nil || d.Causes[0].ID != "D36" {
			t.Error(d.brief())
		}

		if said := b.run("display"); !strings.Contains(said.errs, "is back with its old data") {
			t.Errorf("display says nothing of it:\n%s", said.errs)
		}
	})

	// The only places for the Regions of a leaving store are those that the others ignore.
	b.leave(others[0])
	b.await("operators that fill replica-schedule-limit wait", func() bool { return b.pending() >= 8 })

	t.Run("ignored stores", func(t *testing.T) {
		if d := b.in(t).diagnose(); d.Result != "problem" ||
			!strings.Contains(d.Headline, back[0].Address) && !strings.Contains(d.Headline, back[1].Address) {
			t.Error(d.brief())
		}
	})
}

// pending counts the Regions that PD knows to have a peer without data.
func (b *bench) pending() int {
	b.Helper()
	var list struct {
		Count int `json:"count"`
	}

	b.read("/regions/check/pending-peer", &list)

	return list.Count
}

// The other stores do not reach a store that PD takes for well.
func TestStoreThatReachesPDOnly(t *testing.T) {
	b := newBench(t, setup{tikv: 3})
	apart, other := b.tikv()[0], b.tikv()[1]
	b.must(b.Fleet().CutOff(apart.ID, true))
	b.await("its leaders are elsewhere", func() bool { return b.stores()[apart.ID].Status.Leaders == 0 })

	if b.pdState(apart.ID) != "Up" || b.pending() > 0 {
		t.Fatalf("PD calls the store %q, %d Regions have a pending peer", b.pdState(apart.ID), b.pending())
	}

	b.await("the store and the others miss each other", func() bool {
		now := b.stores()
		return now[other.ID].Status.Unreachable[apart.ID] == 100 &&
			now[apart.ID].Status.Unreachable[other.ID] == 100
	})

	t.Run("loss of another store", func(t *testing.T) {
		if v := b.in(t).check(3, "-N", other.Address); v.Loss.Answer == "yes" {
			t.Errorf("check: %+v", v.Loss)
		}
	})

	b.must(b.Fleet().StopStore(other.ID))

	b.await("no Region has a majority", func() bool {
		return len(b.Fleet().Regions(store.RegionFilter{NoMajority: true})) == len(b.Fleet().Regions(store.RegionFilter{}))
	})
}
