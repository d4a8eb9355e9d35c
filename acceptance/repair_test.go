package acceptance

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// countLacking counts the Regions that have fewer than three voters on other stores than s.
func (s store) countLacking() (lacking int) {
	isLost := func(p peer) bool { return p.StoreID == s.id || p.Role == "Learner" || p.Role == "IncomingVoter" }

	for _, r := range s.c.regions() {
		if len(slices.DeleteFunc(r.Peers, isLost)) < 3 {
			lacking++
		}
	}

	return lacking
}

// expectReplicaCounts requires that display, diagnose and watch count the Regions that lack a replica because of the
// failed store, and that watch exits with watchCode. The transcript also gets their text.
func (s store) expectReplicaCounts(watchCode int) {
	c := s.c
	c.t.Helper()

	const filter = `--jq '(.summary // .).replicas | values | {type: "replicas"} + .'`

	for _, command := range []struct {
		line  string
		codes []int
	}{
		{"ebb display lab", []int{0}},
		{"ebb diagnose lab", []int{0, exitRefused}},
		{"ebb watch lab --timeout 3s", []int{watchCode}},
	} {
		c.start("%s", command.line).expectExit(command.codes...)

		var count struct {
			Lacking    int
			NoMajority *int `json:"no_majority"`
		}

		// Regions are repaired, and can split, while ebb counts them.
		before := s.countLacking()
		c.start("%s %s", command.line, filter).expectExit(command.codes...).decode("replicas", &count)
		after := s.countLacking()

		if after == 0 || count.Lacking < min(before, after) || count.Lacking > max(before, after) {
			c.t.Errorf("%s counts %d Regions; PD had %d before, and %d afterwards", command.line, count.Lacking, before, after)
		}

		// Only the diagnosis finds out whether a slow store still writes.
		isUnknown := count.NoMajority == nil
		if isUnknown && strings.Contains(command.line, "diagnose") || !isUnknown && *count.NoMajority != 0 {
			c.t.Errorf("%s does not report that every Region has a majority", command.line)
		}
	}
}

// followRepair checks the other commands while a job copies the replicas of a failed store to target, whose add-peer
// limit is comparisonLimit. It then runs the advice that speeds the repair up, and waits for the job.
func (s store) followRepair(job *process, target store) {
	c := s.c
	c.t.Helper()

	job.waitUntil("Regions are copied", target.hasData)
	started, regions := time.Now(), s.countLacking()

	s.expectReplicaCounts(exitInProgress)

	tune := c.start("%s --yes", c.run("ebb diagnose lab --rules").printedCommand("--speed auto"))
	tune.waitForOutput("Measuring write latency")

	highestLimit := float64(comparisonLimit)

	c.waitUntil("the replicas are replaced", func() bool {
		limit, _ := target.temporaryLimit("add-peer")
		highestLimit = max(highestLimit, limit)

		return s.countLacking() == 0
	})

	// Whether the limit rises depends on the latency, and so on the machine.
	report.repairs = append(report.repairs, fmt.Sprintf("- `%s` replaced %d replicas in %v with `tune --speed auto`. "+
		"The store limit was %d, and at most %v.",
		c.t.Name(), regions, time.Since(started).Round(time.Second), comparisonLimit, highestLimit))

	tune.expectExit(0)
	job.expectExit(0)

	// PD cannot delete a temporary limit, so ebb sets it to the configured one. It must expire before that one changes.
	if limit, ok := target.temporaryLimit("add-peer"); ok && limit != comparisonLimit {
		c.t.Errorf("tune has left the temporary add-peer limit %v", limit)
	}

	c.waitUntil("the temporary limit has expired", func() bool {
		_, ok := target.temporaryLimit("add-peer")
		return !ok
	})
}

// compareDisplays returns the median durations of display, in alternating runs.
func compareDisplays(c *cluster) (tiup, ebb time.Duration) {
	var tiupRuns, ebbRuns []time.Duration

	for range displayRuns {
		tiupRuns = append(tiupRuns, measureCommand(c, "tiup cluster display lab"))
		ebbRuns = append(ebbRuns, measureCommand(c, "ebb display lab"))
	}

	return percentile(tiupRuns, 50), percentile(ebbRuns, 50)
}
