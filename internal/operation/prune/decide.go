package prune

import (
	"context"
	"errors"
	"slices"

	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/sshexec"
)

// This file decides what happens on the host of a store. It does no I/O.
//
// Removing a node is separate from cleaning its host. The node of a drained store can always leave the topology: that
// deletes nothing, so it needs no proof, and PD keeps the Tombstone record.

// An inspection is the result of the checks on the host of a store.
type inspection struct {
	// Err is the reason why the host could not be inspected, or nil.
	Err error
	// Obstacles are the findings that forbid cleaning the host.
	Obstacles []finding.Finding

	// IsInTopology is false if the node has already left the topology.
	IsInTopology bool
	// IsStoreFound is set if the inspected machine is proven to be the store's host.
	IsStoreFound bool
	// HasRemovals is set if a unit or a directory that may be removed still exists.
	HasRemovals bool
	// HasUnapproved is set if a directory or an exporter stays only because its deletion was not approved.
	HasUnapproved bool
	// HasOldCopy is set if a rebuild has moved data of the store aside.
	HasOldCopy bool
}

// A disposition is the state in which a plan leaves a host.
type disposition int

const (
	// hostRefused means that the node stays until a person has removed an obstacle.
	hostRefused disposition = iota
	// hostRetried means that the node stays, and that a later attempt can succeed without a person.
	hostRetried
	// hostCleaned means that the store's files and its unit are removed, except for an old copy.
	hostCleaned
	// hostDeferred means that the node leaves the topology, and that a later prune has to clean the host.
	hostDeferred
	// hostAbandoned means that the node leaves the topology, and that its files stay permanently.
	hostAbandoned
)

// A unitAction is what a plan does to the systemd unit of a store.
type unitAction int

const (
	keepUnit unitAction = iota
	// disableUnit stops and disables the unit, and deletes nothing.
	disableUnit
	// removeUnit stops and removes the unit, and then the approved exporters and files.
	removeUnit
)

// A hostPlan is the decision for the host of a store. For hostRefused and hostRetried, its other fields describe what
// would happen without the obstacles.
type hostPlan struct {
	Disposition disposition
	Unit        unitAction
	// DeletesNothing is set if the node leaves the topology without any deletion. Obstacles are then only warnings.
	DeletesNothing bool
	// EndsClean is set if no data of the store remains, so that PD's Tombstone record can be removed.
	EndsClean bool
	// Reason is the summary of the obstacle for which the host is left to a later prune, or "". Detail is that summary
	// without the name of the node.
	Reason, Detail string
}

// decide returns the plan for a host. isSweep is set for a prune that names no stores. Only the operator abandons
// a host, with --cleanup=never.
func decide(in inspection, cleanup job.Cleanup, isSweep bool) hostPlan {
	if cleanup == job.CleanupNever {
		return planWithoutDeletion(in, hostAbandoned)
	}

	plan := planRemoval(in)
	if len(in.Obstacles) == 0 {
		return plan
	}

	isSkipped := isSweep && isSkippedBySweep(in)
	if cleanup == job.CleanupLater || isSkipped {
		plan = planWithoutDeletion(in, hostDeferred)
		plan.Reason, plan.Detail = in.Obstacles[0].Summary, in.Obstacles[0].WithoutNode()

		return plan
	}

	plan.Disposition = hostRefused
	if isRetryable(in) {
		plan.Disposition = hostRetried
	}

	return plan
}

// isSkippedBySweep reports whether a prune of all stores leaves a host with obstacles for later, instead of failing.
// Its node has already left, or the machine has nothing of the store.
func isSkippedBySweep(in inspection) bool {
	isOnlyAbsent := len(in.Obstacles) == 1 && in.Obstacles[0].Variant == absentVariant
	return !in.IsInTopology || isOnlyAbsent
}

// planRemoval returns the plan that removes everything that is approved.
func planRemoval(in inspection) hostPlan {
	if in.IsStoreFound && !in.HasUnapproved {
		return hostPlan{Disposition: hostCleaned, Unit: removeUnit, EndsClean: !in.HasOldCopy}
	}

	plan := hostPlan{Disposition: hostDeferred}

	hasWork := in.IsInTopology || in.HasRemovals
	if in.IsStoreFound && hasWork {
		plan.Unit = removeUnit
	}

	return plan
}

// planWithoutDeletion returns the plan that leaves all files. It disables a unit that is provably the store's.
func planWithoutDeletion(in inspection, d disposition) hostPlan {
	plan := hostPlan{Disposition: d, DeletesNothing: true}
	if in.IsStoreFound && !slices.ContainsFunc(in.Obstacles, forbidsStopping) {
		plan.Unit = disableUnit
	}

	return plan
}

// forbidsStopping reports whether an obstacle shows that the unit may run something other than the drained store.
func forbidsStopping(f finding.Finding) bool {
	isConflict := f.Name == CheckOwnership && f.Result == finding.Problem
	return isConflict || f.Name == identityCheck || f.Name == statusCheck
}

// isRetryable reports whether all obstacles can clear without operator action.
func isRetryable(in inspection) bool {
	needsPerson := func(f finding.Finding) bool { return f.Variant != slowVariant }
	return isTransient(in.Err) || !slices.ContainsFunc(in.Obstacles, needsPerson)
}

// isTransient reports whether an error on a host can clear without operator action.
func isTransient(err error) bool {
	if errors.Is(err, ownership.ErrDiskTimeout) { // see diskAttempts
		return false
	}

	return host.IsUnreachable(err) || errors.Is(err, sshexec.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// isObstacle reports whether a finding forbids cleaning the host, but not removing the node.
func isObstacle(f finding.Finding) bool {
	return f.Name != drainedCheck && finding.Verdict([]finding.Finding{f}) != finding.OK
}

// isInUse reports whether a finding shows that the store is not drained.
func isInUse(f finding.Finding) bool { return f.Name == drainedCheck && f.Result == finding.Problem }
