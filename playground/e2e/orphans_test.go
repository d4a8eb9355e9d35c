package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"ebb/playground/store"
)

// orphanFaults are ways to create orphan peers in a Region. PD has no record of store IDs from 997 on.
var orphanFaults = []struct {
	safe   bool     // to remove them, one after the other
	faults []string // FOLLOWER is a store that PD knows, and that does not lead
}{
	{true, []string{"orphan --store 997 --replace"}},
	{true, []string{"orphan --store 997"}},
	{true, []string{"orphan --store 997", "orphan --store 998"}},
	{true, []string{"orphan --store 997 --learner"}},
	{true, []string{"orphan --store 997 --replace", "orphan --store 998 --learner"}},
	{true, []string{"orphan --store 999 --replace --alive"}},

	{false, []string{"orphan --store 997 --replace", "orphan --store 998 --replace"}},
	{false, []string{"orphan --store 997 --replace", "orphan --store 998"}},
	{false, []string{"orphan --store 997", "pending REGION FOLLOWER"}},
	{false, []string{"orphan --store 997", "joint REGION"}},
	// Its vote keeps the Region up: TiKV would commit its removal, and the Region would be lost by it.
	{false, []string{"orphan --store 999 --replace --alive", "down-peer REGION FOLLOWER"}},
}

// TestOrphans disables scheduling, so that only ebb changes the Regions. The number of Regions is a
// multiple of 1,000, for which PD's statistics of an open range loop forever.
func TestOrphans(t *testing.T) {
	runOnPlayground(t, "--regions 2000", func(h *harness) {
		h.runLine("ebb orphans | .orphans==[]")
		h.haltScheduling()

		const first = 500 // the Region of the first wound
		var safe, unsafe []string

		for i, w := range orphanFaults {
			for _, fault := range w.faults {
				r := h.Fleet.Regions()[first+i]
				follower := slices.IndexFunc(r.Peers, func(p store.PeerState) bool {
					return p.Store < 997 && p.Store != r.LeaderStore
				})

				h.runLine("fault %s", strings.NewReplacer(
					"orphan", fmt.Sprint("orphan --region ", r.ID),
					"REGION", fmt.Sprint(r.ID),
					"FOLLOWER", fmt.Sprint(r.Peers[max(follower, 0)].Store),
				).Replace(fault))

				var id int
				if _, err := fmt.Sscanf(fault, "orphan --store %d", &id); err != nil {
					continue
				}

				if orphan := fmt.Sprintf("[%d,%d]", r.ID, id); w.safe {
					safe = append(safe, orphan)
				} else {
					unsafe = append(unsafe, orphan)
				}
			}
		}

		// listed is true if exactly these orphans have the verdicts.
		listed := func(verdicts string, orphans []string) string {
			return fmt.Sprintf(`[.orphans[] | select(.verdict | test(%q)) | [.region_id, .store_id]] | sort == ([%s] | sort)`,
				verdicts, strings.Join(orphans, ","))
		}

		before := h.Fleet.Regions()
		h.eventually("exitcode", "3", "ebb", "orphans", "|", listed("hold|refuse", unsafe))
		h.expectJSON(listed("safe", safe))

		h.runLine("exitcode 8 ebb orphans apply --yes")
		h.runCommand("exitcode", "3", "ebb", "orphans", "|", listed(".", unsafe))
		h.runLine("exitcode 3 ebb orphans apply --yes")

		for i, now := range h.Fleet.Regions() {
			was, removed := before[i], strings.Count(strings.Join(safe, ""), fmt.Sprintf("[%d,", now.ID))

			want(now.HasMajority == was.HasMajority, "Region %d has lost its majority: %+v", now.ID, now.Peers)
			want(now.ConfVer == was.ConfVer+uint64(removed) && len(now.Peers) == len(was.Peers)-removed,
				"Region %d was %+v, and is %+v", now.ID, was, now)
		}
	})
}
