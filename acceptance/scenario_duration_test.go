package acceptance

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// comparisonLimit lets a store receive 15 small Regions per minute, as many as PD's default allows of full-sized ones.
const comparisonLimit = 3

// displayRuns is how often each display is timed.
const displayRuns = 11

const comparisonFormat = `
| Removal | Regions | Estimate at the store limit | Highest store limit | Until Tombstone | Until pruned | Insert latency before | Insert latency during |
|---|---:|---:|---:|---:|---:|---:|---:|
| tiup cluster scale-in, then prune | %s |
| ebb scale-in --speed auto --prune | %s |

Each removal ran once. The estimates are ebb's, and latencies are the median / the 99th percentile. The Regions had about
3 MiB, so the store limit was %d: that admits 15 of them per minute, as PD's default does for full-sized Regions.
--speed auto measures the write latency for a minute before it raises a limit, and raises none while that latency is unsteady.
A removal this short shows at most its first steps.

The median of %d alternating runs was %v for tiup cluster display, and %v for ebb display.
`

// This scenario measures ebb and tiup for the report. It asserts only that --speed auto raises the limit.
func TestCompareWithTiup(t *testing.T) {
	c := startScenario(t)

	tiupDisplay, ebbDisplay := compareDisplays(c)

	withTiup, _ := measureRemoval(c, func(s store) (finish func()) {
		c.run("tiup cluster scale-in lab -N %s --yes %s", s.address, tiupTimeouts)
		return func() { c.run("tiup cluster prune lab --yes %s", tiupTimeouts) }
	})
	withEbb, highestLimit := measureRemoval(c, func(s store) (finish func()) {
		job := c.start("ebb scale-in lab -N %d --speed auto --prune --yes", s.id)
		return func() { job.expectExit(0) }
	})

	c.start("grep -rh msg=speed .local/state/ebb/logs").wait() // The transcript shows why the speed has changed or not.

	if highestLimit <= comparisonLimit {
		t.Error("--speed auto has never raised the limit")
	}

	report.measurements = fmt.Sprintf(comparisonFormat, withTiup, withEbb, comparisonLimit, displayRuns, tiupDisplay, ebbDisplay)
}

func measureCommand(c *cluster, line string) time.Duration {
	started := time.Now()
	c.run("%s", line)

	return time.Since(started)
}

// measureRemoval replaces the store of zone z1, and returns the cells of a row of the comparison, and the highest limit
// of the target store. It calls finish when the store is Tombstone.
func measureRemoval(c *cluster, start func(store) (finish func())) (row string, highestLimit float64) {
	old := c.storeIn("z1")
	target := c.addStore("z1")
	target.setAddPeerLimit(comparisonLimit)
	defer target.setAddPeerLimit(storeLimit)

	// The latency that TiKV reports is a mean over 30 seconds. It must no longer include the scale-out.
	c.waitForInserts(250)

	inserts := c.writer.count()
	c.waitForInserts(150)
	before := c.writer.latenciesAfter(inserts)

	var event struct {
		Plan struct {
			Estimate struct {
				TimeLeft time.Duration `json:"time_left_ns"`
			}
		}
	}
	c.run("ebb scale-in lab -N %d --dry-run -o json", old.id).decode("plan", &event)

	regions, inserts, started := len(old.regions()), c.writer.count(), time.Now()
	finish := start(old)
	highestLimit = float64(comparisonLimit)

	c.waitUntil("the store is Tombstone", func() bool {
		limit, _ := target.temporaryLimit("add-peer")
		highestLimit = max(highestLimit, limit)

		return slices.Contains([]string{"Tombstone", "absent"}, old.refresh().state)
	})

	migration, during := time.Since(started), c.writer.latenciesAfter(inserts)
	finish()
	total := time.Since(started)
	old.host.expectNoFiles(tikvData)

	return fmt.Sprintf("%d | %v | %v | %v | %v | %v / %v | %v / %v", regions,
		event.Plan.Estimate.TimeLeft.Round(time.Second), highestLimit, migration.Round(time.Second), total.Round(time.Second),
		percentile(before, 50), percentile(before, 99), percentile(during, 50), percentile(during, 99)), highestLimit
}

// percentile returns 0 if there are no samples.
func percentile(samples []time.Duration, percent int) time.Duration {
	if len(samples) == 0 {
		return 0
	}

	return slices.Sorted(slices.Values(samples))[len(samples)*percent/100].Round(time.Millisecond)
}
