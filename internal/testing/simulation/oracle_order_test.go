package simulation

import "slices"

const (
	// With --one-by-one, a job starts no store while a store that it has started before is Offline.
	invariantOneByOne = "one-by-one"
	// Between pd restore and pd resume, no earlier job takes a store offline, stops it, or removes its data or
	// its record. Neither does a new prune.
	invariantPDResume = "pd-resume"
)

// checkOneByOne is called when a process has set a store Offline. It counts only the stores that the queue has
// started: no race excuses an overlap with those, but another operator can start a store at any time.
func (o *oracle) checkOneByOne(p *process, id storeID, approvals []*approval, before snapshot) {
	if slices.ContainsFunc(approvals, func(a *approval) bool { return a.queue == nil }) {
		return
	}

	queue := approvals[len(approvals)-1].queue
	o.startedInQueue[id] = queue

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
// A command that an operator starts on the restored PD is a new decision. It is exempt unless it resumes a job, or is a
// prune: the restored PD may not know all peers yet.
func (o *oracle) checkPDResumed(p *process, action string) {
	command := p.line.command()
	isEarlierJob := command == "resume" || p.audit.isOlderThanRestore && slices.Contains([]string{"scale-in", "force-remove"}, command)
	mustWait := isEarlierJob || command == "prune"

	if mustWait && o.world.isAwaitingPDResume() && p.audit.checkpoint.isAwaitingPDResume && !o.world.tampered {
		o.report(p, invariantPDResume, "it %s between pd restore and pd resume", action)
	}
}
