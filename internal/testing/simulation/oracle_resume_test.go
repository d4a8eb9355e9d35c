package simulation

import (
	"slices"
	"strings"
	"time"
)

// This file decides which stores the exit code of resume covers.

// listResumedStores returns the stores of the jobs that resume selects, if those jobs follow the migration.
func (o *oracle) listResumedStores(p *process) []storeID {
	return slices.DeleteFunc(slices.Clone(o.world.storeIDs), func(id storeID) bool {
		lacksStore := func(a *approval) bool { return a.by.audit.plan[id] == nil }
		sharesJobs := func(named storeID) bool {
			return len(o.jobsOf(named)) > 0 && !slices.ContainsFunc(o.approvalsOf(named), lacksStore)
		}

		if p.line.has("-N") && !slices.ContainsFunc(p.line.stores(), sharesJobs) {
			return true
		}

		return o.mayHaveLeftJob(id) || !slices.ContainsFunc(o.jobsOf(id), (*approval).waits)
	})
}

// observeResume records the pauses and the running jobs that resume can find.
func (o *oracle) observeResume(p *process) {
	for _, other := range o.world.processes {
		if other.line.command() == "pause" && !o.hasPauseEnded(other) {
			p.audit.mayEndPause = true
		}

		appearsToRun := o.world.pd.Value(other.audit.runningKey) != nil
		if other == p || !appearsToRun {
			continue
		}

		for _, id := range p.audit.targets {
			if len(o.approvalsFor(other, id)) > 0 {
				p.audit.runByOthers[id] = true
			}
		}
	}
}

// hasPauseEnded reports whether the pause of a command has expired, or a later resume of all stores has succeeded.
func (o *oracle) hasPauseEnded(pause *process) bool {
	duration, err := time.ParseDuration(pause.line.value("--for"))
	if err == nil && !pause.isRunning() && time.Since(pause.lastInteraction) > duration {
		return true
	}

	return slices.ContainsFunc(o.world.processes, func(p *process) bool {
		hasResumedAll := p.line.command() == "resume" && !p.line.has("-N") && p.ended && p.exitCode == 0
		return hasResumedAll && p.audit.startedAt.After(pause.lastInteraction)
	})
}

// mustResume reports whether resume may exit with 0 only when a store has reached its target. Only ending a pause is enough
// if the job has a process, or is one of several. Running another job is enough if this one has a process, and is not named.
func (o *oracle) mustResume(p *process, id storeID) bool {
	isRunByOthers, hasWorked := p.audit.runByOthers[id], p.audit.runningKey != ""
	isNamed, hasRunJob := slices.Contains(p.line.stores(), id), strings.Contains(p.output(), "Resuming job")

	switch {
	case !hasWorked:
		return isNamed || !p.line.has("-N")
	case isNamed && hasRunJob:
		return true
	case p.audit.mayEndPause:
		return !isRunByOthers && !o.hasSeveralJobs()
	}

	return !isRunByOthers || isNamed
}

// hasSeveralJobs reports whether different command lines have stored a job.
func (o *oracle) hasSeveralJobs() bool {
	lines := map[string]bool{}

	for _, id := range o.world.storeIDs {
		for _, a := range o.jobsOf(id) {
			lines[a.by.line.args] = true
		}
	}

	return len(lines) > 1
}
