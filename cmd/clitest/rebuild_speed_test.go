package clitest

import (
	"strings"
	"testing"

	"ebb/pdclient/cluster"
)

// newSlowRebuild returns a rebuild of 150 Regions, which migrate as fast as the limit of the new store allows.
func newSlowRebuild(t *testing.T) (r *rebuild, highestLimit *float64) {
	r, highestLimit = newRebuild(t), new(float64)
	r.pd.AddRegions(150, 2, 3, 4)
	r.pd.MoveLeaders(4)

	r.migrationRate = func() float64 {
		if _, exists := r.pd.Store(9); !exists {
			return 0
		}

		limit := r.pd.EffectiveLimit(9).AddPeer
		*highestLimit = max(*highestLimit, limit)

		return limit
	}

	return r, highestLimit
}

func TestRebuildPlanHasDuration(t *testing.T) {
	r, _ := newSlowRebuild(t)

	output := r.run(rebuildCommand+" --dry-run", true, "missing for at least 10 min")
	if !strings.Contains(output, "the target stores accept 15 Regions per minute") || !strings.Contains(output, "--speed auto") {
		t.Error("the plan lacks the limit, or the way to shorten the repair")
	}
}

func TestRebuildRaisesLimitOfNewStore(t *testing.T) {
	t.Parallel()

	for speed, want := range map[string]float64{"auto": 60, "max": cluster.LimitUnlimited} {
		t.Run("force-remove "+speed, func(t *testing.T) {
			r, highest := newSlowRebuild(t)
			r.complete(rebuildCommand + " --speed " + speed)

			if *highest < want {
				t.Errorf("the highest limit was %g, want at least %g", *highest, want)
			}
		})

		t.Run("tune "+speed, func(t *testing.T) {
			r, highest := newSlowRebuild(t)
			r.onSleep = func() {
				r.runTiKV()

				if old, _ := r.pd.Store(4); old.RegionCount < 150 { // the rebuild waits until tune has ended
					r.onSleep = nil
					r.run("tune --speed "+speed, true, "")
				}
			}
			r.complete(rebuildCommand)

			if *highest < want {
				t.Errorf("the highest limit was %g, want at least %g", *highest, want)
			}
		})
	}
}
