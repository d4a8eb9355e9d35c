package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const (
	// maxCopyRatio is the most replicas that a replacement may create for each one that has to move.
	maxCopyRatio = 1.1
	// rebalanceTime is how long replicas are still counted after ebb has restored the limits.
	rebalanceTime = 150 * time.Second
)

// TestReplaceCopiesEachReplicaOnce replaces three of six stores, one by one. It takes about seven minutes.
func TestReplaceCopiesEachReplicaOnce(t *testing.T) {
	t.Parallel()

	for _, zones := range []int{0, 3} {
		t.Run(fmt.Sprint("zones=", zones), func(t *testing.T) {
			flags := fmt.Sprint("--stores 6 --regions 200 --store-limit 60 --speed 1 --zones ", zones)

			runOnPlayground(t, flags, func(h *harness) {
				needed := h.store("4").Regions + h.store("5").Regions + h.store("6").Regions
				created := h.countReplacementPeers()
				ratio := float64(created) / float64(needed)

				t.Logf("%d replicas created for %d that had to move: %.2f", created, needed, ratio)
				want(ratio <= maxCopyRatio, "the ratio is %.2f, want at most %v", ratio, maxCopyRatio)
			})
		})
	}
}

// countReplacementPeers replaces stores 4 to 6 with new ones, and returns the number of peers that PD creates.
// It fails if PD reports a missing replica, for which ebb would lift its limits.
func (h *harness) countReplacementPeers() int {
	peers := make(map[string]bool)
	observe := func() {
		for id := range strings.FieldsSeq(h.read("/regions", `[.regions[].peers[].id | tostring] | join(" ")`)) {
			peers[id] = true
		}

		h.runLine("pd GET /regions/check/miss-peer | .count==0")
	}

	observe()
	before := len(peers)

	h.runCommand("scale-out", "--stores", "3", "|", `map(.store_id | tostring) | join(",")`)
	targets := fmt.Sprint(h.value)
	h.setStoreLimits("60")
	h.runLine("start ebb scale-in -N 4,5,6 --to %s --one-by-one --timeout 10m --yes", targets)

	for ; !h.job.hasExited(); time.Sleep(time.Second) {
		observe()
	}

	h.runLine("exitcode 0 wait")
	h.expectState("Tombstone", "4", "5", "6")

	for end := time.Now().Add(rebalanceTime); time.Now().Before(end); time.Sleep(time.Second) {
		observe()
	}

	return len(peers) - before
}
