package prune

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/x/lists"
	"ebb/sshexec"
)

// This file separates removing a node from cleaning its host. The node of a drained store can always leave the
// topology: that deletes nothing, so it needs no proof, and PD keeps the Tombstone record.

// isObstacle reports whether a finding forbids cleaning the host, but not removing the node.
func isObstacle(f finding.Finding) bool {
	return f.Name != drainedCheck && finding.Verdict([]finding.Finding{f}) != finding.OK
}

// isTransient reports whether an error on a host can pass without a person.
func isTransient(err error) bool {
	if errors.Is(err, ownership.ErrDiskTimeout) { // see diskAttempts
		return false
	}

	return host.IsUnreachable(err) || errors.Is(err, sshexec.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// decideCleanup decides what becomes of the obstacles on the host: the files stay, or the plan is refused. err is the
// result of the inspection.
func (td *teardown) decideCleanup(err error) {
	obstacles := lists.Where(td.Findings, isObstacle)

	// The node has already left, and ebb will never find anything of the store there.
	isHopeless := !td.isInTopology() && (td.isForeign || td.successor != nil || errors.Is(err, errNoDeployDir))

	switch cleanup := td.planner.Cleanup; {
	case cleanup == job.CleanupNever, isHopeless:
		td.isAbandoned = true
		td.leaveFiles(obstacles)

	case len(obstacles) == 0:

	case cleanup == job.CleanupLater, td.planner.IsSweep && !td.isInTopology() && td.isDown:
		td.leftover = obstacles[0].Summary
		td.leaveFiles(obstacles)

	default:
		td.needsPerson = !isTransient(err) && slices.ContainsFunc(obstacles, func(f finding.Finding) bool { return f.Variant != slowVariant })
		td.offerToLeaveFiles()
	}
}

// offerToLeaveFiles adds the command that finishes the removal to the first obstacle.
func (td *teardown) offerToLeaveFiles() {
	if i := slices.IndexFunc(td.Findings, isObstacle); i >= 0 {
		td.Findings[i].Remediation = td.adviseLeavingFiles(td.Findings[i].Remediation)
	}
}

// adviseLeavingFiles adds the alternatives to the remediation of a host.
func (td *teardown) adviseLeavingFiles(remediation advice.Advice) advice.Advice {
	if td.finishesOthers {
		return advice.OneOf(remediation, advice.New("to remove the node even if its host cannot be cleaned: %v", td.finishWith(advice.CleanupLater)))
	}

	never := advice.New("to remove the node and leave its files: %v", td.finishWith(advice.CleanupNever))

	if td.isDown {
		return advice.OneOf(never, advice.New("if the host will come back: %v", td.finishWith(advice.CleanupLater)))
	}

	return advice.OneOf(remediation, never)
}

func (td *teardown) pruneCommand(options ...advice.Option) advice.Advice {
	return td.Cluster.PruneWith.WithNodes(td.Key()).With(td.withKeptChoices(options)...).Advice()
}

// withKeptChoices adds the options of this run that a recommended command must not lose.
func (td *teardown) withKeptChoices(options []advice.Option) []advice.Option {
	if td.KeepsData() && !slices.Contains(options, advice.CleanupNever) {
		options = slices.Insert(options, 0, advice.KeepData)
	}

	if td.planner.KeepMonitoring {
		options = append(options, advice.KeepMonitoring)
	}

	return options
}

// leaveFiles replaces the findings about the host with warnings about what stays there.
func (td *teardown) leaveFiles(obstacles []finding.Finding) {
	mayNotBeOwn := slices.ContainsFunc(obstacles, func(f finding.Finding) bool {
		return f.Name == identityCheck || f.Name == statusCheck || f.Name == CheckOwnership && f.Result == finding.Problem
	})

	td.leavesFiles = true
	td.disablesUnit = td.isStoreFound() && !mayNotBeOwn
	td.Retained = nil
	td.Findings = lists.Where(td.Findings, func(f finding.Finding) bool { return f.Name == drainedCheck })

	if len(obstacles) > 0 {
		first, summary := obstacles[0], td.name()+" still needs cleanup: "
		if td.isAbandoned {
			summary = "no files of " + td.String() + " will be deleted: "
		}

		for _, other := range obstacles[1:] {
			if other.Result == finding.Problem {
				first.Evidence = append(first.Evidence, strings.TrimPrefix(other.Summary, td.name()+": "))
			}
		}

		switch {
		case !td.isAbandoned && td.StoreID != 0 && td.Cluster.Snap.Store(td.StoreID) == nil: // else addTombstoneRemoval has this advice
			first.Remediation = advice.New("to leave the files there: %v", td.finishWith(advice.CleanupNever))
		case td.isDown, td.successor != nil, td.planner.Cleanup == job.CleanupNever:
			first.Remediation = advice.Advice{}
		}

		td.AddFinding(finding.Warning, "host", summary+strings.TrimPrefix(first.Summary, td.name()+": "), first.Remediation, first.Evidence...)
	}

	isReplaced := td.successor != nil || td.hasForeignDeployment()

	if hasUnit := td.facts == nil || td.facts.Unit.Exists(); hasUnit && !td.disablesUnit && !isReplaced {
		td.AddFinding(finding.Warning, "unit", td.describeEnabledUnit(), advice.Advice{})
	}
}

// describeEnabledUnit warns of a service that ebb has not disabled.
func (td *teardown) describeEnabledUnit() string {
	when := "at any time, because PD has no record of it"

	if s := td.Cluster.Snap.Store(td.StoreID); s != nil {
		when = "if its Tombstone record is removed"
		if date := td.planner.expiryDate(s); date != "" {
			when = "after " + date + ", when its Tombstone record expires"
		}
	}

	return fmt.Sprintf("ebb cannot stop and disable the service of %s; with its old disk, the store could rejoin %s", td.name(), when)
}
