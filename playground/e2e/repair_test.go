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
		wish func(*harness)
		dead string
		// react, if set, runs after the store has died.
		react func(*harness)
	}{
		{"pause", func(h *harness) {
			h.startScaleIn("-N 7 --wait")
			h.runLine("ebb pause --yes")
			h.expectStopped()
		}, "2", expectLift},
		{"pause without a process", func(h *harness) {
			h.runLine("ebb scale-in -N 7 --yes")
			h.runLine("ebb pause --yes")
			h.expectStopped()
		}, "2", func(h *harness) {
			h.waitDisconnected("2")
			h.runLine("ebb scale-in -N 2 --yes")
		}},
		{"cordon by --to", func(h *harness) { h.cordon("1", "-N 7 --to 4") }, "4", expectLift},
		{"cordon by --one-by-one", func(h *harness) { h.cordon("4", "-N 7,4 --one-by-one") }, "1", expectLift},
		{"speed", func(h *harness) {
			h.runLine("pd-ctl store limit 1 3 add-peer")
			h.runLine("pd-ctl store limit 4 3 add-peer")
			h.startScaleIn("-N 7 --wait --speed auto -o json")
			h.waitOutput(`"type":"speed"`)
		}, "2", func(h *harness) {
			// The repair would take minutes at the configured limits.
			h.waitDisconnected("2")
			h.setStoreLimits(unthrottledLimit)
			h.setStoreLimits(unthrottledLimit, "remove-peer")
		}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			runOnPlayground(t, repairCluster, func(h *harness) {
				test.wish(h)
				h.runLine("playground-status | store(7).regions>20")
				t.Log(h.measureRepair(test.dead, test.react))
			})
		})
	}
}

// TestLiftTakesEffect ends the cordon of a store that may take no leaders, so that no leader transfer can refresh its
// token bucket. Only that store can then take the Regions of a dead one.
func TestLiftTakesEffect(t *testing.T) {
	// The only member of a PD cluster cannot resign.
	runOnPlayground(t, repairCluster+" --pd-count 3", func(h *harness) {
		h.runLine("pd-ctl scheduler add evict-leader-scheduler 1")
		h.runLine("eventually playground-status | store(1).leaders==0")
		h.cordon("1", "-N 7 --to 4")
		h.runLine("playground-status | store(7).regions>20")
		h.interrupt()
		h.runLine("exitcode 7 wait")

		if h.profile() < pdtest.V8_5 {
			h.expectOutput("can keep applying the lifted limit of store 1", "pd-ctl member leader resign")

			// A new leader overwrites the settings that change while it starts its schedulers (InitSchedulers in
			// pkg/schedule/coordinator.go, 8.1).
			h.runLine("pd-ctl config set max-store-down-time %v", maxStoreDownTime)
			h.runLine("pd POST /leader/resign")
			h.runLine("eventually pd GET /stores")
		}

		t.Log(h.measureRepair("4", nil))
	})
}

// measureRepair kills a store, waits until PD has replaced all its peers, and describes how long that took. react may
// be nil.
func (h *harness) measureRepair(dead string, react func(*harness)) string {
	h.runLine("pd-ctl config set max-store-down-time %v", maxStoreDownTime)
	h.Fleet.SetDownPeerAfter(maxStoreDownTime)

	affected := h.listAffectedRegions(dead)
	diedAt := time.Now()
	h.fault("stop", dead)

	if react != nil {
		react(h)
	}

	await("the repair starts", func() bool {
		remaining := h.listRegions(dead, "true")
		return slices.ContainsFunc(affected, func(id string) bool { return !slices.Contains(remaining, id) })
	})
	started := time.Since(diedAt)

	h.runLine("eventually pd GET /regions/store/%s | .count==0", dead)

	return fmt.Sprintf("PD %s, max-store-down-time %v: the repair started %.0f s and ended %.0f s after the store died",
		h.PDVersion, maxStoreDownTime, started.Seconds(), time.Since(diedAt).Seconds())
}

// startScaleIn starts a scale-in in the background, and waits until store 7 is Offline.
func (h *harness) startScaleIn(flags string) {
	h.runLine("start ebb scale-in --yes %s", flags)
	h.runLine("eventually expect-state Offline 7")
}

// expectStopped raises all configured limits, and expects that a pause still keeps the Regions on store 7.
func (h *harness) expectStopped() {
	h.setStoreLimits(unthrottledLimit)
	h.setStoreLimits(unthrottledLimit, "remove-peer")
	h.runCommand("eventually", "count-moved-regions", "7", "|", ". == 0")
	h.runCommand("count-moved-regions", "7", "|", ". <= 2")
}

// cordon starts a slow scale-in that cordons a store, and waits until that store has used up its tokens.
func (h *harness) cordon(id, flags string) {
	h.setStoreLimits("6")
	h.setStoreLimits(unthrottledLimit, "remove-peer")
	h.startScaleIn(flags)

	// A queued store is cordoned only after the first store has started.
	h.runCommand("eventually", "ebb", "display", "|", `any(.. | objects; .cause == "cordon" and .effect == "in-force")`)
	h.runLine("pd-ctl store limit %s %s add-peer", id, unthrottledLimit)
	h.runCommand("eventually", "count-moved-regions", "7", "|", ". == 1")
}

func expectLift(h *harness) {
	h.waitOutput("store limits to allow repairs")
	h.expectOutput("no heartbeats from store")
}

// listAffectedRegions returns the Regions of a store whose repair a wish can delay: those with a peer on store 7, or
// all if the store is in the same zone.
func (h *harness) listAffectedRegions(id string) []string {
	if shared := h.listRegions(id, "any(.peers[]; .store_id == 7)"); len(shared) > 1 {
		return shared
	}

	return h.listRegions(id, "true")
}

// listRegions returns the IDs of the Regions of a store for which a jq program is true.
func (h *harness) listRegions(id, program string) []string {
	return strings.Fields(h.read("/regions/store/"+id, fmt.Sprintf(`[.regions[]? | select(%s) | .id | tostring] | join(" ")`, program)))
}
