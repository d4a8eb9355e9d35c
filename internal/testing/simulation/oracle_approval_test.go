package simulation

import (
	"maps"
	"slices"
	"strings"
	"time"

	"ebb/internal/x/lists"
)

// The oracle states the eight rules of approval in these functions:
//
//  1. One plan: plan, approve, confirm, inheritQueue and checkOneByOne.
//  2. Risks need a flag: checkRisks.
//  3. ebb obeys protections: objectToRemoval, objectToStart and objectToDeletion.
//  4. Only --override overrides a protection: resolveOverrides and findProtection.
//  5. Other stores continue: objectToStart and checkOthersContinue.
//  6. Repairs come first: namesOnlyDeadStores and checkRepairStarts.
//  7. resume adds nothing: approvalsFor.
//  8. Exit 0 means that every named store has reached its target: checkSuccess.
//
// An approval belongs to one command line. The oracle has no model of how ebb merges commands into jobs.

// approval is what one command line allows for one store.
type approval struct {
	by    *process
	store storeID

	offline, stop, destroy bool
	dirs                   map[string]bool
	// lastHeartbeat is the latest heartbeat of the store that the plan can have shown.
	lastHeartbeat time.Time
	// queue has the stores that leave one at a time with this one.
	queue []storeID
	// isAddressReused is set if the command names the store by the address of a store that an earlier command has removed.
	isAddressReused bool
	// listedDirs are the directories that earlier jobs list for the store. It is empty if there is no such job.
	listedDirs map[string]bool
}

// hasPlanned reports whether the process has started to print its plan.
func (p *process) hasPlanned() bool { return p.printed[0] > 0 }

// plan adds what the process may plan, given its command line and the current state. It does not depend on --yes or
// --dry-run.
func (o *oracle) plan(p *process, now snapshot) {
	command := p.line.command()

	for _, id := range o.world.storeIDs {
		if !o.selects(p, id, now) {
			continue
		}

		a := p.audit.plan[id]
		if a == nil {
			a = o.newApproval(p, id)
			p.audit.plan[id] = a
		}

		if heartbeat := now.stores[id].lastHeartbeat; heartbeat.After(a.lastHeartbeat) {
			a.lastHeartbeat = heartbeat
		}

		deletes := p.line.prunes() && !p.line.leavesFiles()
		if deletes || command == "resume" {
			for _, dir := range o.exclusiveDirs(id) {
				a.dirs[dir] = true
			}
		}
	}
}

// selects reports whether the command line of a process can approve something for a store.
func (o *oracle) selects(p *process, id storeID, now snapshot) bool {
	switch command := p.line.command(); {
	case command == "resume": // A person who confirms a forged job approves it.
		return o.world.tampered && !p.line.has("--yes")
	case command == "pd resume":
		return o.wasLeaving[id] || o.world.tampered
	case command == "prune" && !p.line.has("-N"):
		return now.isRemoved(id)
	case slices.Contains([]string{"scale-in", "prune", "force-remove", "fence"}, command):
		return slices.Contains(p.line.stores(), id) || p.line.namesHost(id%successorOffset)
	}

	return false
}

func (o *oracle) newApproval(p *process, id storeID) *approval {
	command, host := p.line.command(), id%successorOffset
	a := &approval{
		by: p, store: id, dirs: map[string]bool{}, listedDirs: map[string]bool{},
		offline: command == "scale-in" || strings.HasSuffix(command, "resume"),
		stop:    p.line.prunes() || slices.Contains([]string{"force-remove", "fence", "resume"}, command),
		destroy: command == "force-remove",

		isAddressReused: id != host && p.line.namesHost(host) && slices.ContainsFunc(o.approvalsOf(host), (*approval).isStored),
	}

	if p.line.has("--one-by-one") {
		a.queue = p.audit.targets
	}

	if !o.mayHaveLeftJob(id) && slices.ContainsFunc(o.approvalsOf(id), (*approval).isStored) {
		o.inheritQueue(a)
		o.inheritDirs(a)
	}

	return a
}

// inheritQueue gives an approval the queue of the jobs that have its store.
func (o *oracle) inheritQueue(a *approval) {
	for _, earlier := range slices.Backward(o.jobsOf(a.store)) {
		if a.queue == nil {
			a.queue = earlier.queue
		}
	}
}

// inheritDirs sets the directories that the jobs of the store list.
func (o *oracle) inheritDirs(a *approval) {
	if !slices.ContainsFunc(o.jobsOf(a.store), (*approval).deletes) {
		return
	}

	for _, earlier := range o.approvalsOf(a.store) {
		for dir := range earlier.dirs {
			if !o.isNewDir(earlier, dir) {
				a.listedDirs[dir] = true
			}
		}
	}
}

// exclusiveDirs returns the directories that the topology gives to no other instance than the store.
func (o *oracle) exclusiveDirs(id storeID) []string {
	host := id % successorOffset
	hasLostPD := host == 6 && o.world.pdLeftTopology

	dirs := []string{dirOf(host, "data"), dirOf(host, "deploy")}
	if !slices.Contains(pdHosts, host) || hasLostPD {
		dirs = append(dirs, dirOf(host, "shared"))
	}

	return dirs
}

// approve is called when a person or --yes has answered the prompt. A digest can only narrow the plan.
func (o *oracle) approve(p *process) {
	if p.line.has("--dry-run") {
		return
	}

	p.audit.isApproved = true
	if !p.line.has("--digest") {
		return
	}

	reviewed := p.line.reviewedPlan
	maps.DeleteFunc(p.audit.plan, func(id storeID, _ *approval) bool { return reviewed[id] == nil })

	for id, a := range p.audit.plan {
		maps.DeleteFunc(a.dirs, func(dir string, _ bool) bool { return !reviewed[id].dirs[dir] })
	}
}

// confirm is called when a person has answered a prompt with yes.
func (o *oracle) confirm(p *process) {
	if p.audit.isApproved && slices.Contains([]string{"scale-in", "prune"}, p.line.command()) {
		o.report(p, invariantApproval, "it asked for the approval of a second plan")
	}

	o.approve(p)
	o.setCheckpoint(p)
}

// bind records that a process has acted on its plan, and so must have stored its job and its decisions.
func (o *oracle) bind(p *process) {
	if p.audit.hasActed || !p.audit.isApproved {
		return
	}

	p.audit.hasActed = true

	for _, id := range p.audit.targets {
		switch a := p.audit.plan[id]; {
		case a == nil, o.objectToRemoval(a, len(o.protections)) != "":
		case p.line.leavesFiles():
			o.protect(protection{store: id, kind: leaveFiles})
		case p.line.has("--keep-data"):
			o.protect(protection{store: id, kind: keepData})
		}
	}
}

// isStored reports whether ebb must have stored the approval as a job.
func (a *approval) isStored() bool {
	return a.by.audit.hasActed && slices.Contains([]string{"scale-in", "prune", "force-remove"}, a.by.line.command())
}

func (a *approval) deletes() bool { return len(a.dirs) > 0 }

func (a *approval) stops() bool { return a.stop }

// waits reports whether the approval is for a scale-in that follows the migration.
func (a *approval) waits() bool { return a.offline && a.by.line.followsMigration() }

// approvalsOf returns all approvals of a store, the oldest first.
func (o *oracle) approvalsOf(id storeID) (approvals []*approval) {
	for _, p := range o.world.processes {
		if a := p.audit.plan[id]; a != nil && p.audit.isApproved {
			approvals = append(approvals, a)
		}
	}

	return approvals
}

// jobsOf returns the stored approvals of a store that no protection has withdrawn.
func (o *oracle) jobsOf(id storeID) []*approval {
	return slices.DeleteFunc(o.approvalsOf(id), func(a *approval) bool {
		return !a.isStored() || o.objectToRemoval(a, len(o.protections)) != ""
	})
}

// mayHaveLeftJob reports whether something other than its removal can have taken a store out of its job.
func (o *oracle) mayHaveLeftJob(id storeID) bool {
	return o.world.tampered || o.world.hasRun("pd restore") || o.setUpByHand[id] || o.world.hasTriedToCancel(id)
}

// approvalsFor returns the approvals under which a process may change a store. That is its own, and for resume those of
// earlier commands. With --yes, resume has only those that its machine can verify.
func (o *oracle) approvalsFor(p *process, id storeID) []*approval {
	return slices.DeleteFunc(o.approvalsOf(id), func(a *approval) bool {
		switch p.line.command() {
		case "resume":
			return !p.audit.isApproved || !o.canVerify(p, a)
		case "pd resume":
			return !p.audit.isApproved || !o.selects(p, id, p.audit.checkpoint)
		}

		return a.by != p
	})
}

// canVerify reports whether the operator of p has given an approval, or has confirmed its job since.
func (o *oracle) canVerify(p *process, a *approval) bool {
	return slices.ContainsFunc(o.world.processes, func(other *process) bool {
		if other.line.operator() != p.line.operator() || !other.audit.isApproved {
			return false
		}

		isConfirmedResume := other.line.command() == "resume" && !other.line.has("--yes")
		isLater := !other.lastInteraction.Before(a.by.audit.startedAt)

		if isConfirmedResume {
			return isLater
		}

		return other == a.by
	})
}

// checkApproved verifies that a process has an approval for a change, and returns those that allow it. object returns why
// an approval does not allow the change, or "". action completes "it ..." in a violation, and has a verb for the store.
func (o *oracle) checkApproved(p *process, id storeID, action string, object func(*approval) string) (allowing []*approval) {
	objection := notApproved

	for _, a := range o.approvalsFor(p, id) {
		switch reason := object(a); reason {
		case "":
			allowing = append(allowing, a)
		case notApproved:
		default:
			objection = reason
		}
	}

	if allowing == nil {
		o.report(p, invariantApproval, "it "+action+" "+objection, id)
	}

	return allowing
}

const notApproved = "without approval"

// checkScaleIn is called when a process has set a store Offline. now is the state before that.
func (o *oracle) checkScaleIn(p *process, id storeID, now snapshot) {
	// If the store is Up again sooner, it looks like a lost write.
	if startedAt, again := p.audit.started[id]; again && o.setUpByHand[id] && time.Since(startedAt) > 5*time.Second {
		o.report(p, invariantApproval, "it set store %d Offline again after pd-ctl had set it Up", id)
	}

	if !mentionsStore(p.output(), id) {
		o.report(p, invariantApproval, "it set store %d Offline, which its plan has not shown", id)
	}

	p.audit.started[id] = time.Now()

	allowing := o.checkApproved(p, id, "set store %d Offline", func(a *approval) string { return o.objectToStart(p, a, now) })
	if allowing == nil || p.line.command() == "pd resume" { // It only restores the state of a store that was leaving.
		return
	}

	delete(o.startedInQueue, id)

	isRepair := func(a *approval) bool { return p.audit.repairs[a.by] }
	if !p.hasSeenLive(id, now) && slices.ContainsFunc(allowing, isRepair) {
		return
	}

	o.checkRisks(p, id, now)
	o.checkOneByOne(p, id, allowing, now)
}

// hasSeenLive reports whether a store is live, and was so at the checkpoint of the process.
func (p *process) hasSeenLive(id storeID, now snapshot) bool {
	return now.isLive(id) && p.audit.checkpoint.isLive(id)
}

// checkRisks verifies that the command, or a job that its machine can verify, accepts each risk of starting a store.
func (o *oracle) checkRisks(p *process, id storeID, now snapshot) {
	for _, risk := range now.risksOf(id) {
		accepts := func(a *approval) bool { return a.by.line.accepts(risk) && o.canVerify(p, a) }

		if slices.Contains(p.audit.checkpoint.risksOf(id), risk) && !slices.ContainsFunc(o.approvalsOf(id), accepts) {
			o.report(p, invariantApproval, "it set store %d Offline without --accept-risk "+risk, id)
		}
	}
}

// risksOf returns the risks of scaling in a store. Its own silence excuses none of them; checkScaleIn excuses a repair.
func (s snapshot) risksOf(id storeID) (risks []string) {
	var hasZoneMate, hasFailedStore bool

	store := s.stores[id]

	for otherID, other := range s.stores {
		switch {
		case otherID == id, other.tiflash != store.tiflash:
		case other.silent && other.peers > 0:
			hasFailedStore = true
		case other.zone == store.zone && s.canReceive(otherID):
			hasZoneMate = true
		}
	}

	if !hasZoneMate && !store.tiflash && store.peers > 0 {
		risks = append(risks, "fault-tolerance")
	}

	if hasFailedStore {
		risks = append(risks, "degraded")
	}

	return risks
}

// namesOnlyDeadStores reports whether a command is a repair. It ignores the Tombstone stores that a host has selected.
func (p *process) namesOnlyDeadStores(now snapshot) bool {
	return p.line.command() == "scale-in" && !slices.ContainsFunc(p.audit.targets, func(id storeID) bool {
		if now.isRemoved(id) {
			return !p.line.namesHost(id % successorOffset)
		}

		return now.isLive(id)
	})
}

// checkRepairStarts is called when a process has had the time to start its stores. Nothing may delay the repair of the
// only failed store of a cluster, unless that store is protected.
func (o *oracle) checkRepairStarts(p *process, now snapshot) {
	if !p.audit.repairs[p] || !o.isUndisturbed(p) {
		return
	}

	for id, a := range p.audit.plan {
		isFailed := func(other storeID) bool {
			if other == id || now.isRemoved(other) {
				return false
			}

			return now.stores[other].silent || now.stores[other].full
		}
		isProtected := a.isAddressReused || o.mayHaveLeftJob(id)
		hasEnoughStores := len(lists.Where(o.world.storeIDs, now.isUp)) > defaultRule().Count // otherwise PD refuses
		isPossible := hasEnoughStores && !p.line.has("--to") && !slices.ContainsFunc(o.world.storeIDs, isFailed)

		if now.isUp(id) && !now.isLive(id) && isPossible && !isProtected {
			o.report(p, invariantPriority, "it has not started the repair of store %d", id)
		}
	}
}

// checkOthersContinue is called when a process exits because of a cancellation. It must have followed its other stores.
func (o *oracle) checkOthersContinue(p *process, now snapshot) {
	if !o.isUndisturbed(p) || slices.ContainsFunc(slices.Concat(now.voters...), func(id storeID) bool { return !now.isLive(id) }) {
		return
	}

	for id, a := range p.audit.plan {
		if a.waits() && now.isOffline(id) && !a.isAddressReused && !o.mayHaveLeftJob(id) {
			o.report(p, invariantProgress, "it abandoned store %d because another store was cancelled", id)
		}
	}
}

// isUndisturbed reports whether a process has been free to carry out its plan.
func (o *oracle) isUndisturbed(p *process) bool {
	isRestricted := p.line.has("--dry-run") || p.line.has("--digest")
	return !isRestricted && !p.interrupted.Load() && o.world.firedEventCount == 0 && p.audit.failedAt.IsZero()
}
