package simulation

import "slices"

const (
	// With --one-by-one, a job starts no store while a store that it has started before is Offline.
	invariantOneByOne = "one-by-one"
	// Between pd restore and pd resume, no earlier job takes a store offline, stops it, or removes its data or
	// its record.
	invariantPDResume = "pd-resume"
)

// queueOf returns the stores that a process must take offline one at a time, or nil if id is not one of them.
func (o *oracle) queueOf(p *process, id storeID) (queue []storeID) {
	commands := []*process{p}
	if p.line.command() == "resume" { // it continues the job of any earlier scale-in
		commands = o.world.processes
	}

	for _, c := range commands {
		if c.line.command() != "scale-in" || !slices.Contains(c.line.stores(), id) {
			continue
		}

		if !c.line.has("--one-by-one") {
			return nil
		}

		queue = c.line.stores()
	}

	return queue
}

// checkOneByOne is called when a process has set a store Offline. It counts only the stores that the queue has
// started: no race excuses an overlap with those, but another operator can start a store at any time.
func (o *oracle) checkOneByOne(p *process, id storeID, before snapshot) {
	if p.line.command() == "pd resume" { // it only restores the state of a store that was leaving
		return
	}

	queue := o.queueOf(p, id)
	o.startedInQueue[id] = queue

	if p.audit.isRepair {
		return
	}

	for _, other := range queue {
		// A forged job can lack the option.
		if before.isOffline(other) && slices.Equal(o.startedInQueue[other], queue) && !o.world.tampered {
			o.report(p, invariantOneByOne, "it set store %d Offline while store %d was still Offline", id, other)
		}
	}
}

// isAwaitingPDResume reports whether PD was restored, and its scheduling is still halted.
func (w *world) isAwaitingPDResume() bool {
	return w.isPDRestored && w.pd.Config("schedule.halt-scheduling") == "true"
}

// checkPDResumed is called for each change that must wait for pd resume. action completes "it ..." in a violation.
//
// A command that an operator starts on the restored PD is a new decision, and is exempt unless it resumes a job.
func (o *oracle) checkPDResumed(p *process, action string) {
	command := p.line.command()
	isEarlierJob := command == "resume" || p.audit.isOlderThanRestore && slices.Contains([]string{"scale-in", "prune", "force-remove"}, command)

	if isEarlierJob && o.world.isAwaitingPDResume() && p.audit.checkpoint.isAwaitingPDResume && !o.world.tampered {
		o.report(p, invariantPDResume, "it %s between pd restore and pd resume", action)
	}
}
