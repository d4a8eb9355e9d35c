package prune

import (
	"fmt"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host/statusapi"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
)

// A peer that has missed its own removal stays on a Tombstone store until TiKV notices that it is stale. The last copy of
// a Region looks the same from outside, so nothing is deleted before the process reports no Regions.
const (
	// maxStalePeers is the highest number of Regions for which stale peers are a likelier cause than a mistaken PD.
	maxStalePeers = 10
	// maxStaleWait is how long a job waits for them. TiKV checks its peers every 5 minutes, but asks PD about one only
	// after 2 hours without a leader (8.5, raftstore.max-leader-missing-duration).
	maxStaleWait = 150 * time.Minute
)

// A staleWait is the wait for the stale peers of one store. All plans of a command share it.
type staleWait struct {
	// status is the last response of the process. It is nil unless the wait has started.
	status *statusapi.StoreStatus
	// end is on the local clock.
	end time.Time
	// hasFailed is set once the time is over, or the process has exited with its Regions.
	hasFailed bool
}

// awaitStalePeers reports whether to wait for the Regions that the process of the store counts, and if so adds the
// finding. drained is the result of the checks against PD.
func (td *teardown) awaitStalePeers(s *statusapi.StoreStatus, drained finding.Result) bool {
	wait, now := td.staleWait, td.planner.Now

	isDrainedInPD := drained == finding.OK || drained == finding.Inconclusive && wait.status != nil
	if !isDrainedInPD || s.Leaders > 0 || s.Regions > maxStalePeers {
		return false
	}

	if wait.status == nil {
		wait.end = now.Add(maxStaleWait)
	}

	wait.status = s

	if wait.hasFailed = td.hasProcessExited || !now.Before(wait.end); wait.hasFailed {
		return false
	}

	td.isWaiting = true
	td.AddFinding(finding.Inconclusive, drainedCheck,
		fmt.Sprintf("%s is Tombstone, and still counts %s; TiKV usually drops such a stale peer within minutes, but can take 2 hours",
			td.name(), humanize.Plural(s.Regions, "Region")), td.adviseWaiting())

	return true
}

// adviseWaiting returns the advice for a store with stale peers. Only a scale-in retries them.
func (td *teardown) adviseWaiting() advice.Advice {
	if td.planner.PostponeAll {
		return advice.Text("leave its process running")
	}

	command := td.command(change.OpScaleIn, td.planner.Intent.Cleanup)

	return advice.New("leave its process running, and run the command again later, or let ebb wait: %v", command)
}
