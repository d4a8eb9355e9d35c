package e2e

import (
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ebb/playground/store"
)

// busyBench has clients that leave little time for snapshots, and one store that takes the
// Regions of the last one.
func busyBench(t *testing.T, limit float64) (b *bench, leaver, receiver uint64) {
	t.Helper()
	b = newBench(t, setup{zones: 3, regions: 2000, speed: 1, limit: limit})
	b.Fleet().BusyClients(0.3)

	return b, b.tikv()[4].ID, b.tikv()[1].ID
}

// tooSlow reports whether PD has taken all leaders from a store because it is slow.
func (b *bench) tooSlow(id uint64) bool {
	b.Helper()
	s := b.stores()[id].Status
	return s.SlowScore > 80 && s.Leaders == 0
}

// The speed of a scale-in follows what the stores measure.
func TestFastScaleInSparesClients(t *testing.T) {
	b, leaver, receiver := busyBench(t, 15)
	r := b.start("scale-in", "-N", strconv.FormatUint(leaver, 10), "--wait", "--tune", "--yes")
	r.awaitType("speed")
	before := b.regionsOn(leaver)

	b.await("a part of the Regions has left", func() bool {
		if b.tooSlow(receiver) {
			b.Fatalf("store %d became so slow that PD took its leaders", receiver)
		}

		return b.regionsOn(leaver) < before-15
	})

	r.signal(os.Interrupt)
	b.wantCode(r.wait(), 7)
}

// A store that received too much is slow, and PD gives it no leaders for minutes.
func TestStoreThatWasSlow(t *testing.T) {
	b, leaver, receiver := busyBench(t, 100)
	b.leave(store.StoreState{ID: leaver})
	b.await("PD takes the leaders of the slow store", func() bool { return b.tooSlow(receiver) })

	b.await("diagnose names the slow store", func() bool {
		d := b.diagnose()
		return slices.ContainsFunc(d.Causes, func(c namedCause) bool { return slices.Contains(c.Stores, receiver) })
	})
}

// What PD knows of a store can be less than there is: no heartbeat yet, or a part of its
// Regions.
func TestPDKnowsLess(t *testing.T) {
	b := newBench(t, setup{tikv: 3})
	t.Run("no heartbeat yet", func(t *testing.T) {
		b := b.in(t)
		id, err := b.Fleet().RegisterStore(b.Context())
		b.must(err)

		if s := b.stores()[id]; s.Store.StateName != "Down" || s.Status.Heartbeat.Unix() != 0 {
			t.Errorf("PD says %+v", s)
		}

		if r := b.runRaw("display", b.Topology(), "-u", b.endpoints); !strings.Contains(r.out, "none yet") {
			t.Errorf("display:\n%s", r.out)
		}
	})

	t.Run("incomplete list", func(t *testing.T) {
		b := b.in(t)
		b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true})) // or PD replaces the orphan peers
		hit, err := b.Fleet().OrphanPeers(b.Context(), store.Orphan{Count: 5, Store: lost, Replace: true})
		b.must(err)
		b.await("PD knows the orphan peers", func() bool { return b.regionsOn(lost) == 5 })
		b.must(b.Members().LoseRegions(b.Context(), lost, math.MaxInt))

		_, counts := b.ask(http.MethodGet, "/stats/region", nil)
		if b.regionsOn(lost) != 0 || !strings.Contains(counts, `"997": 5`) {
			t.Errorf("PD lists %d Regions, and counts %s", b.regionsOn(lost), counts)
		}

		if list := b.orphans(3); len(list) != len(hit) {
			t.Errorf("ebb lists %+v", list)
		}
	})
}

// An operator that began before a store died waits for it, for up to ten minutes, and its
// Region has a peer there until then. Whoever removes the store need not cancel it by hand.
func TestOperatorWaitsForADeadStore(t *testing.T) {
	b := newHostedBench(t, setup{tikv: 4})
	b.config(map[string]any{"schedule.region-schedule-limit": 0})
	dead := b.tikv()[3]
	b.must(b.Fleet().StopStore(dead.ID))
	regions := b.Fleet().Regions(store.RegionFilter{})

	i := slices.IndexFunc(regions, func(r store.RegionState) bool {
		return !slices.ContainsFunc(r.Peers, func(p store.PeerState) bool { return p.Store == dead.ID })
	})

	r := regions[i]

	b.tell(http.MethodPost, "/operators", map[string]any{
		"name": "transfer-peer", "region_id": r.ID, "from_store_id": r.Peers[0].Store, "to_store_id": dead.ID,
	})

	b.await("the Region has a peer on the dead store", func() bool {
		now := b.Fleet().Regions(store.RegionFilter{})
		return slices.ContainsFunc(now[i].Peers, func(p store.PeerState) bool { return p.Store == dead.ID })
	})

	if _, operators := b.ask(http.MethodGet, "/operators", nil); !strings.Contains(operators, "admin-move-peer") {
		t.Errorf("PD has the operators %s", operators)
	}

	b.awaitSilent(dead)
	end := b.writeOff(dead).wait()
	b.wantCode(end, 0)

	if !strings.Contains(end.out, `"kind":"cancel-operators"`) {
		t.Errorf("no operator was cancelled:\n%s", end.out)
	}
}
