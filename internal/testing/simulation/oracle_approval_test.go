package simulation

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"
)

// This file models what people have approved, by store ID. --yes approves the first plan for a store. Only a decision
// widens that approval or lifts a cancellation: a confirmation, or the digest of a plan that a person has reviewed.

// unknownDigest matches no plan.
const unknownDigest = "000000000000000000"

var digestPattern = regexp.MustCompile(`--digest (\w+)`)

// findLastReview returns the digest and the plan of the last dry run that has printed a digest. The plan at the end of
// a refused command does not count, because nobody reads the output of a timer.
func (w *world) findLastReview() (digest string, plan map[storeID]*approval) {
	for _, p := range slices.Backward(w.processes) {
		if match := digestPattern.FindStringSubmatch(p.output()); match != nil && p.line.has("--dry-run") {
			return match[1], p.audit.offered
		}
	}

	return unknownDigest, nil
}

// approveDigest approves the plan that was reviewed, whatever the process plans now.
func (o *oracle) approveDigest(p *process) {
	if !p.line.has("--digest") {
		return
	}

	if digest, plan := o.world.findLastReview(); p.line.has(digest) {
		o.decide(p, plan)
	}
}

// decide approves a plan as a decision. It lifts a cancellation only if the command names the store, and the plan is
// newer than the cancellation.
func (o *oracle) decide(p *process, plan map[storeID]*approval) {
	for id, offered := range plan {
		a := approvalIn(o.approvals, id)
		canLift := p.line.has("-N") && offered.cancellations == a.cancellations

		if o.cancelled[id] && !canLift && !o.isCancellationLost(id) && !o.world.tampered {
			continue
		}

		o.approveScaleIn(p, id, offered)
		o.approveStop(p, id, offered)

		if len(offered.dirs) > 0 {
			o.approveDeletion(p, id, offered)
			a.isDeletionCancelled = a.isDeletionCancelled && !canLift && !o.world.tampered
			a.isDeletionHeld = a.isDeletionHeld && p.line.has("--digest") && !offered.isDeletionHeld
		}
	}
}

// approveFirstPlan approves what --yes covers without a digest.
func (o *oracle) approveFirstPlan(p *process, now snapshot) {
	// Without its keys, ebb cannot know of an earlier decision. The command line is then all that counts.
	if o.world.tampered {
		o.decide(p, p.audit.offered)
		return
	}

	for id, offered := range p.audit.offered {
		a := approvalIn(o.approvals, id)

		switch {
		case id > successorOffset && p.line.namesHost(id%successorOffset) && approvalIn(o.approvals, id%successorOffset).binding:
			continue
		case p.line.command() == "scale-in" && o.isInUnfinishedJob(id, now):
			continue
		case a.cancellations == 0, o.isCancellationLost(id):
			o.approveScaleIn(p, id, offered)
		}

		if p.audit.isRepetition {
			continue
		}

		o.approveStop(p, id, offered)

		// A command that names no store approves only what nobody has decided.
		if len(offered.dirs) > 0 && (p.line.has("-N") || !a.binding || len(a.dirs) == 0) {
			o.approveDeletion(p, id, offered)
		}
	}
}

// isInUnfinishedJob reports whether PD must have a scale-in job that has work left for a store.
func (o *oracle) isInUnfinishedJob(id storeID, now snapshot) bool {
	a := approvalIn(o.approvals, id)
	hasWorkLeft := now.isUp(id) || a.waits && now.isOffline(id)

	return a.offline && a.binding && hasWorkLeft && !o.setUpByHand[id] && !o.world.isPDRestored
}

func (o *oracle) approveScaleIn(p *process, id storeID, offered *approval) {
	if !offered.offline {
		return
	}

	a := approvalIn(o.approvals, id)
	if !a.offline || o.cancelled[id] {
		a.offline, a.waits, a.binding = true, p.line.command() == "scale-in" && p.line.followsMigration(), false
		delete(o.cancelled, id)
	}

	maps.Copy(a.warnings, offered.warnings)
}

func (o *oracle) approveStop(p *process, id storeID, offered *approval) {
	a := approvalIn(o.approvals, id)
	a.stop, a.destroy = a.stop || offered.stop, a.destroy || offered.destroy
	o.abandoned[id] = o.abandoned[id] || p.line.leavesFiles() || offered.destroy
}

func (o *oracle) approveDeletion(p *process, id storeID, offered *approval) {
	a := approvalIn(o.approvals, id)
	maps.Copy(a.dirs, offered.dirs)
	a.keepData = p.line.has("--keep-data") && !o.isDeletionRunning(p, id)
}

// holdDeletions records that a command with --cleanup=never has withdrawn the deletion of its stores from every job.
func (o *oracle) holdDeletions(p *process) {
	if !p.line.leavesFiles() || p.audit.hasHeldDeletions {
		return
	}

	p.audit.hasHeldDeletions = true

	for _, id := range p.audit.targets {
		approvalIn(o.approvals, id).isDeletionHeld = true
		o.abandoned[id] = true
	}
}

// cancellationKey is a key in PD that exists once a store was cancelled. A restore loses it exactly if it loses
// the cancellation.
func cancellationKey(id storeID) string { return fmt.Sprint("/simulation/cancelled/", id) }

// cancel records that a person has withdrawn the approval of a store.
func (o *oracle) cancel(id storeID) {
	a := approvalIn(o.approvals, id)
	a.cancellations++
	a.isDeletionCancelled = true

	o.cancelled[id], o.cancelledAt[id] = true, time.Now()
	o.world.pd.Put(cancellationKey(id), []byte(time.Now().String()))
}

// isCancellationLost reports whether PD was restored from a backup that is older than the last cancellation of a store.
func (o *oracle) isCancellationLost(id storeID) bool {
	at, ok := o.cancelledAt[id]
	return ok && string(o.world.pd.Value(cancellationKey(id))) != at.String()
}
