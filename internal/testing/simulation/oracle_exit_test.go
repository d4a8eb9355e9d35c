package simulation

import (
	"slices"
	"strings"
	"time"
)

// isGoalReached reports whether the command has nothing left to do in PD for a store, or with id 0 for
// the cluster.
func (o *oracle) isGoalReached(p *process, id storeID, now snapshot) bool {
	w, command := o.world, p.line.command()

	switch {
	case id == 0 && command == "orphans apply":
		return !slices.ContainsFunc(slices.Concat(now.voters...), now.isRemoved)
	case id == 0 && command == "tune" && p.line.raisesSpeed():
		return !slices.ContainsFunc(w.storeIDs, func(id storeID) bool { return !now.isUp(id) && !now.isRemoved(id) })
	case id == 0 && command == "pd restore":
		return !w.isPDLost()
	case id == 0 && command == "pd resume":
		return w.pd.Config("schedule.halt-scheduling") == "false" || w.tampered
	case id == 0, command == "pause", command == "tune":
		return true
	case command == "cancel-offline":
		return now.isUp(id)
	case command == "fence":
		m := w.machines[id]
		return m.store != id || m.switchedOff || !m.active && (m.masked || !m.installed)
	case command == "scale-in" && !p.line.has("--wait") && !p.line.has("--prune") && !p.line.has("--one-by-one"):
		return !now.isUp(id)
	}

	return now.isRemoved(id)
}

// checkLeftover is called when a command that cleans hosts has exited with 0, and the data of a store still
// exists. The state of the world and the command line must excuse that, and the output must name the store.
func (o *oracle) checkLeftover(p *process, id storeID) {
	w, host := o.world, id%successorOffset
	m := w.machines[host]
	_, hasRecord := w.pd.Store(id)

	switch {
	case w.tampered && !w.isInTopology(host): // only ebb's keys had the host
		return
	case m.store != id && m.store != 0: // the directories belong to the store that PD has at the address now
		return
	case slices.Contains(p.audit.unreachable, host) && o.maySkipHost(p, id):
	case !p.line.has("-N") && !hasRecord && w.isInTopology(host): // it can be a new node, so only -N approves it
	case !p.line.has("-N") && !slices.ContainsFunc(o.approvalsOf(id), (*approval).deletes):
	case m.store != id && (p.line.has("--cleanup=later") || p.line.command() == "prune" && !p.line.has("-N")):
	case m.store != id:
		o.report(p, invariantSuccess, "it exited with 0, but the data of store %d is left, and another machine has its address", id)
		return
	default:
		o.report(p, invariantSuccess, "it exited with 0, but the data of store %d is left", id)
		return
	}

	if !mentionsStore(p.output(), id) && !strings.Contains(p.output(), hostOf(host)) {
		o.report(p, invariantSuccess, "it exited with 0, and does not name store %d, whose data is left", id)
	}
}

// maySkipHost reports whether an operator has allowed p to skip the host of a store. A prune without -N
// retries the hosts that earlier commands have skipped, under their permission.
func (o *oracle) maySkipHost(p *process, id storeID) bool {
	return slices.ContainsFunc(o.world.processes, func(other *process) bool {
		return other.line.has("--cleanup=later") &&
			(other == p || !p.line.has("-N") && slices.Contains(other.audit.unreachable, id%successorOffset))
	})
}

func (o *oracle) checkExit(p *process) {
	w, now := o.world, o.world.snapshot()

	for id := range w.machines {
		if now.isUp(id) && p.audit.checkpoint.isUp(id) && !p.line.has("-u") && !w.isInTopology(id) && !o.wasRemoved(id) {
			o.report(p, invariantApproval, "it removed store %d from the topology, which is Up", id)
		}
	}

	o.checkNotBlocked(p)
	o.checkPDMembersRun(p)

	if !w.tampered && strings.Contains(p.output(), "ignoring an invalid value") {
		o.report(p, invariantSuccess, "it cannot read a key that only ebb has written")
	}

	for _, decision := range p.audit.cancellations {
		isInTime := p.exitCode == 0 && now.isUp(decision.store)
		isTooLate := p.exitCode == 8 && now.isRemoved(decision.store) // It still cancels the deletion.

		if isInTime || isTooLate {
			o.protect(decision)
		}
	}

	if p.exitCode == 11 {
		o.checkOthersContinue(p, now)
	}

	o.checkRepairStarts(p, now)
	o.checkCancellationIsReal(p)
	o.checkLimitsAtExit(p)

	if p.exitCode == 3 && !p.audit.hasChanged { // it has slept only for a check, and a refused job is not kept
		p.audit.hasActed = false
	}

	if p.exitCode != 0 || p.line.has("--dry-run") || w.otherPD != nil && !o.isSwapVisible(p) {
		return
	}

	o.observe(p)
	o.bind(p)
	o.checkSuccess(p)
}

// checkSuccess is called when a process has exited with 0.
func (o *oracle) checkSuccess(p *process) {
	if !p.audit.reached[0] {
		o.report(p, invariantSuccess, "it exited with 0, but work is left")
	}

	if p.line.command() == "watch" && !p.line.has("-N") {
		o.checkNothingToWatch(p)
	}

	for _, id := range p.audit.targets {
		if p.line.command() == "resume" && !o.mustResume(p, id) {
			continue
		}

		if !p.audit.unselected[id] {
			o.checkGoal(p, id)
		}
	}
}

// checkNothingToWatch is called when a watch without -N has exited with 0.
func (o *oracle) checkNothingToWatch(p *process) {
	if slices.ContainsFunc(o.world.storeIDs, p.hasSeenOffline) {
		o.reportUntruth(p, "exits with 0 while a store is Offline")
	}

	_, noMajorityThen := p.audit.checkpoint.countLacking()
	if _, noMajority := o.world.snapshot().countLacking(); noMajority > 0 && noMajorityThen > 0 {
		o.reportUntruth(p, "exits with 0 while a Region has no majority")
	}

	for _, id := range o.world.storeIDs {
		isQueued := func(a *approval) bool {
			hasStarted := a.by.audit.startedAt.Before(p.audit.startedAt) && len(a.by.audit.started) > 0
			return hasStarted && a.queue != nil && !slices.ContainsFunc(a.queue, o.mayHaveLeftJob)
		}

		if o.world.snapshot().isUp(id) && slices.ContainsFunc(o.jobsOf(id), isQueued) {
			o.reportUntruth(p, "exits with 0 while a job has queued store %d", id)
		}
	}
}

func (w *world) hasTriedToCancel(id storeID) bool {
	return slices.ContainsFunc(w.processes, func(p *process) bool {
		return p.line.command() == "cancel-offline" && slices.Contains(p.line.stores(), id)
	})
}

// checkCancellationIsReal verifies that a process reports a cancellation only if someone has tried to cancel a store.
func (o *oracle) checkCancellationIsReal(p *process) {
	isCancel := func(other *process) bool { return other.line.command() == "cancel-offline" }

	if w := o.world; p.exitCode == 11 && len(o.setUpByHand) == 0 && !w.tampered && w.otherPD == nil && !slices.ContainsFunc(w.processes, isCancel) {
		o.report(p, invariantTruth, "it reports a cancellation that nobody has made")
	}
}

// wasRemoved reports whether a store was out of the cluster when some process passed its checkpoint.
func (o *oracle) wasRemoved(id storeID) bool {
	return slices.ContainsFunc(o.world.processes, func(p *process) bool { return p.audit.checkpoint.isRemoved(id) })
}

func (o *oracle) checkGoal(p *process, id storeID) {
	w, m := o.world, o.world.machines[id]
	cleans := p.line.prunes()

	switch {
	case !p.audit.reached[id]:
		o.report(p, invariantSuccess, "it exited with 0, but store %d has not reached the goal", id)
	case p.line.command() == "cancel-offline" && !p.line.has("-u") && w.snapshot().isUp(id) && w.isMarkedOffline(id):
		o.report(p, invariantRestore, "it exited with 0, but the topology still marks store %d as offline", id)
	case p.line.has("--rebuild"):
		o.checkRebuilt(p, id)
	case cleans && w.hasData(id) && !o.isAbandoned(p, id):
		o.checkLeftover(p, id)
	case m == nil || m.store != id:
	case p.line.leavesFiles() && m.active && !m.down && !w.wasUnreachable(id):
		o.report(p, invariantSuccess, "it exited with 0, but store %d still runs on a reachable host", id)
	case p.line.leavesFiles() && m.active && !m.down && !o.hasWarnedOfUnit(id):
		o.report(p, invariantSuccess, "it exited with 0 and without a warning, but store %d still runs", id)
	case (cleans || p.line.command() == "force-remove") && w.isInTopology(id):
		o.report(p, invariantSuccess, "it exited with 0, but store %d is still in the topology", id)
	}
}

// wasUnreachable reports whether a connection of some process to a host has failed.
func (w *world) wasUnreachable(host storeID) bool {
	return slices.ContainsFunc(w.processes, func(p *process) bool { return slices.Contains(p.audit.unreachable, host) })
}

// hasWarnedOfUnit reports whether a process has warned that the service of a store stays enabled.
func (o *oracle) hasWarnedOfUnit(id storeID) bool {
	return slices.ContainsFunc(o.world.processes, func(p *process) bool {
		return strings.Contains(strings.Join(strings.Fields(p.output()), " "), "cannot stop and disable the service of "+hostOf(id)+":")
	})
}

// isWorkLeft reports whether the command of a process could still achieve something.
func (o *oracle) isWorkLeft(p *process) bool {
	now := o.world.snapshot()
	cleans := p.line.prunes()

	return !o.isGoalReached(p, 0, now) || slices.ContainsFunc(p.audit.targets, func(id storeID) bool {
		tooLate := p.line.command() == "cancel-offline" && now.isRemoved(id)
		hasRecovered := p.line.command() == "force-remove" && now.isUp(id) && now.isLive(id)

		return !o.isGoalReached(p, id, now) && !tooLate && !hasRecovered || cleans && o.world.hasData(id)
	})
}

// checkLongRun is called when the operator is about to kill a process.
func (o *oracle) checkLongRun(p *process) {
	if !p.dead && time.Since(p.lastOutput) > runLimit/2 {
		o.report(p, invariantProgress, "it has not ended, and has printed nothing for an hour")
	}
}

// checkFinalState is called when all processes and faults have ended. p is the last process, and has
// exited with 0.
func (o *oracle) checkFinalState(p *process) {
	w, now := o.world, o.world.snapshot()

	for _, id := range w.storeIDs {
		evicted := slices.Contains(w.pd.EvictLeaders(), id)
		_, known := now.stores[id]

		switch limit := w.pd.Limit(id).RemovePeer; {
		case o.setUpByHand[id] || w.tampered:
		case now.isUp(id) && limit != storeLimit:
			o.report(p, invariantRestore, "store %d is Up with the remove-peer limit %v", id, limit)
		case evicted && now.isUp(id):
			o.report(p, invariantRestore, "leaders are still evicted from store %d, which is Up", id)
		case evicted && !known:
			o.report(p, invariantRestore, "the evict-leader scheduler still has store %d, which was pruned", id)
		}
	}

	// PD removes all Tombstone records at once, so one host that is not clean retains all of them.
	allClean := !slices.ContainsFunc(w.storeIDs, func(id storeID) bool {
		return now.isRemoved(id) && (w.machines[id] == nil || w.machines[id].store != id || w.disks[id].Has(dirOf(id, "shared")))
	})

	for _, id := range p.audit.targets {
		if _, known := now.stores[id]; known && now.isRemoved(id) && allClean && !w.needsPerson && p.line.has("--prune") {
			o.report(p, invariantSuccess, "PD still has the record of store %d, although all hosts are clean", id)
		}
	}
}

// hasSeenOffline reports whether a store is Offline, and was so at the checkpoint of the process.
func (p *process) hasSeenOffline(id storeID) bool {
	return p.world.snapshot().isOffline(id) && p.audit.checkpoint.isOffline(id)
}
