package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/pdtest"
)

const (
	// repairCluster has stores 1, 4 and 7 in one zone, and stores 2 and 5 in another.
	repairCluster = "--stores 7 --zones 3 --regions 200 --store-limit 15 --speed 2"
	// maxStoreDownTime is how long PD and the leaders wait for a silent store before its peers count as down.
	maxStoreDownTime = 25 * time.Second
)

// TestRepairsHavePriority kills a store while a wish applies to the scale-in of store 7, and expects PD to replace
// all its peers. It logs how long that takes.
func TestRepairsHavePriority(t *testing.T) {
	t.Parallel()

	tests := []struct {
		name string
		// wish returns when the wish is in force.
		wish func(*bench)
		dead string
		// react, if set, runs after the store has died.
		react func(*bench)
	}{
		{"pause", func(b *bench) {
			b.startScaleIn("-N 7 --wait")
			b.line("ebb pause --yes")
			b.expectPace(". == 0")
		}, "2", expectLift},
		{"pause without a process", func(b *bench) {
			b.line("ebb scale-in -N 7 --yes")
			b.line("ebb pause --yes")
			b.expectPace(". == 0")
		}, "2", func(b *bench) {
			b.silent("2")
			b.line("ebb scale-in -N 2 --yes")
		}},
		{"window", func(b *bench) {
			const clock = "15:04"
			later := time.Now().UTC().Add(2 * time.Hour)

			b.startScaleIn("-N 7 --wait")
			b.ebb("throttle", "--yes", "--window", later.Format(clock)+"-"+later.Add(time.Hour).Format(clock)+" UTC")
			b.printed("until its window opens")
			b.expectPace(". == 0")
		}, "2", expectLift},
		{"rate", func(b *bench) {
			b.startScaleIn("-N 7 --rate 6")
			b.do("eventually", "pace", "7", "|", ". <= 1")
			b.expectPace(". == 1")
		}, "2", expectLift},
		{"cordon by --to", func(b *bench) { b.cordon("1", "-N 7 --to 4") }, "4", expectLift},
		{"cordon by --one-by-one", func(b *bench) { b.cordon("4", "-N 7,4 --one-by-one") }, "1", expectLift},
		{"speed", func(b *bench) {
			b.line("pd-ctl store limit 1 3 add-peer")
			b.line("pd-ctl store limit 4 3 add-peer")
			b.startScaleIn("-N 7 --wait --tune -o json")
			b.printed(`"type":"speed"`)
		}, "2", func(b *bench) {
			// The repair would take minutes at the configured limits.
			b.silent("2")
			b.limit(unthrottledLimit)
			b.limit(unthrottledLimit, "remove-peer")
		}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			runOnPlayground(t, repairCluster, func(b *bench) {
				test.wish(b)
				b.line("truth | store(7).regions>20")
				t.Log(b.measureRepair(test.dead, test.react))
			})
		})
	}
}

// TestLiftTakesEffect ends the cordon of a store that may take no leaders, so that no leader transfer can refresh its
// token bucket. Only that store can then take the Regions of a dead one.
func TestLiftTakesEffect(t *testing.T) {
	// The only member of a PD cluster cannot resign.
	runOnPlayground(t, repairCluster+" --pd-count 3", func(b *bench) {
		b.line("pd-ctl scheduler add evict-leader-scheduler 1")
		b.line("eventually truth | store(1).leaders==0")
		b.cordon("1", "-N 7 --to 4")
		b.line("truth | store(7).regions>20")
		b.interrupt()
		b.line("exitcode 7 wait")

		if b.profile() < pdtest.V8_5 {
			b.expectOutput("can keep applying the lifted limit of store 1", "pd-ctl member leader resign")

			// A new leader overwrites the settings that change while it starts its schedulers (InitSchedulers in
			// pkg/schedule/coordinator.go, 8.1).
			b.line("pd-ctl config set max-store-down-time %v", maxStoreDownTime)
			b.line("pd POST /leader/resign")
			b.line("eventually pd GET /stores")
		}

		t.Log(b.measureRepair("4", nil))
	})
}

// measureRepair kills a store, waits until PD has replaced all its peers, and describes how long that took. react may
// be nil.
func (b *bench) measureRepair(dead string, react func(*bench)) string {
	b.line("pd-ctl config set max-store-down-time %v", maxStoreDownTime)
	b.Fleet.SetDownPeerAfter(maxStoreDownTime)

	affected := b.listAffectedRegions(dead)
	diedAt := time.Now()
	b.fault("stop", dead)

	if react != nil {
		react(b)
	}

	await("the repair starts", func() bool {
		remaining := b.listRegions(dead, "true")
		return slices.ContainsFunc(affected, func(id string) bool { return !slices.Contains(remaining, id) })
	})
	started := time.Since(diedAt)

	b.line("eventually pd GET /regions/store/%s | .count==0", dead)

	return fmt.Sprintf("PD %s, max-store-down-time %v: the repair started %.0f s and ended %.0f s after the store died",
		b.PDVersion, maxStoreDownTime, started.Seconds(), time.Since(diedAt).Seconds())
}

// startScaleIn starts a scale-in in the background, and waits until store 7 is Offline.
func (b *bench) startScaleIn(flags string) {
	b.line("start ebb scale-in --yes %s", flags)
	b.line("eventually state Offline 7")
}

// expectPace removes the configured limits, so that only that of ebb slows store 7 down. The jq program must become
// true of the number of Regions that leave in 5 s.
func (b *bench) expectPace(program string) {
	b.limit(unthrottledLimit)
	b.limit(unthrottledLimit, "remove-peer")
	b.do("eventually", "pace", "7", "|", program)
	b.do("pace", "7", "|", ". <= 2")
}

// cordon starts a slow scale-in that cordons a store, and waits until that store has used up its tokens.
func (b *bench) cordon(id, flags string) {
	b.limit("6")
	b.limit(unthrottledLimit, "remove-peer")
	b.startScaleIn(flags)

	// A queued store is cordoned only after the first store has started.
	b.do("eventually", "ebb", "jobs", "|", `any(.. | objects; .cause == "cordon" and .effect == "in-force")`)
	b.line("pd-ctl store limit %s %s add-peer", id, unthrottledLimit)
	b.do("eventually", "pace", "7", "|", ". == 1")
}

func expectLift(b *bench) {
	b.printed("store limits to allow repairs")
	b.expectOutput("no heartbeats from store")
}

// listAffectedRegions returns the Regions of a store whose repair a wish can delay: those with a peer on store 7, or
// all if the store is in the same zone.
func (b *bench) listAffectedRegions(id string) []string {
	if shared := b.listRegions(id, "any(.peers[]; .store_id == 7)"); len(shared) > 1 {
		return shared
	}

	return b.listRegions(id, "true")
}

// listRegions returns the IDs of the Regions of a store for which a jq program is true.
func (b *bench) listRegions(id, program string) []string {
	return strings.Fields(b.read("/regions/store/"+id, fmt.Sprintf(`[.regions[]? | select(%s) | .id | tostring] | join(" ")`, program)))
}
