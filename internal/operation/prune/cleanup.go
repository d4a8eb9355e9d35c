package prune

import (
	"errors"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/sshexec"
)

// This file calls decide, and adapts the findings and their advice to the result.

// planHost decides what happens on the host, and adapts the findings to that decision.
func (td *teardown) planHost() {
	in := td.inspection()
	td.plan = decide(in, td.cleanup(), td.planner.IsSweep)

	if td.plan.DeletesNothing {
		td.warnOfLeftFiles(in.Obstacles)
	} else {
		td.offerToLeaveFiles()
	}
}

// leftover returns the reason why the host still needs cleanup after the plan, or "".
func (td *teardown) leftover() string {
	switch {
	case td.run.failure != nil && td.cleanup() == job.CleanupLater:
		return td.run.failure.Error()
	case td.plan.Disposition != hostDeferred:
		return ""
	case td.plan.DeletesNothing:
		return td.plan.Reason
	}

	return "some of its files remain on " + td.SSHAddress
}

// isAbandoned reports whether the operator has chosen to leave the files permanently.
func (td *teardown) isAbandoned() bool { return td.plan.Disposition == hostAbandoned }

// isDestroyed reports whether the host is abandoned and unreachable.
func (td *teardown) isDestroyed() bool { return td.isAbandoned() && td.isDown() }

// offerToLeaveFiles adds the command that finishes the removal to the first obstacle.
func (td *teardown) offerToLeaveFiles() {
	if i := slices.IndexFunc(td.Findings, isObstacle); i >= 0 {
		td.Findings[i].Remediation = td.adviseLeavingFiles(td.Findings[i].Remediation)
	}
}

// adviseLeavingFiles adds the alternatives to the remediation of a host.
func (td *teardown) adviseLeavingFiles(remediation advice.Advice) advice.Advice {
	if errors.Is(td.inspectErr, sshexec.ErrNoKey) {
		remediation = advice.New("%v. With another key: %v", remediation, td.finishWith(job.CleanupNow, advice.IdentityFile("FILE")))
	}

	if td.finishesOthers {
		return advice.OneOf(remediation, advice.New("to remove the node even if its host cannot be cleaned: %v", td.finishWith(job.CleanupLater)))
	}

	never := advice.New("to remove the node and leave its files: %v", td.finishWith(job.CleanupNever))

	if td.isDown() {
		return advice.OneOf(never, advice.New("if the host will come back: %v", td.finishWith(job.CleanupLater)))
	}

	return advice.OneOf(remediation, never)
}

func (td *teardown) pruneCommand(cleanup job.Cleanup, options ...advice.Option) advice.Advice {
	return td.command(change.OpPrune, cleanup, options...)
}

// command returns the prune or the scale-in that finishes the removal. It has the choices of this run, which it must not lose.
func (td *teardown) command(operation string, cleanup job.Cleanup, options ...advice.Option) advice.Advice {
	c := td.planner.Intent.FinishWith(operation, cleanup).Command(td.Cluster.PruneWith.ClusterArgs, td.Key())
	return c.With(options...).With(advice.Override(td.planner.Overrides...)).Advice()
}

// warnOfLeftFiles replaces the findings about the host with warnings about what stays there.
func (td *teardown) warnOfLeftFiles(obstacles []finding.Finding) {
	td.Retained = nil
	td.Findings = lists.Where(td.Findings, func(f finding.Finding) bool { return f.Name == drainedCheck })

	if len(obstacles) > 0 {
		td.warnOfObstacles(obstacles)
	}

	isReplaced := td.successor != nil || td.hasForeignDeployment()
	mayHaveUnit := td.facts == nil || td.facts.Unit.Exists()

	if mayHaveUnit && td.plan.Unit != disableUnit && !isReplaced {
		td.AddFinding(finding.Warning, "unit", td.describeEnabledUnit(), advice.Advice{})
	}
}

// warnOfObstacles adds one warning that describes the first obstacle, and lists further problems as its evidence.
func (td *teardown) warnOfObstacles(obstacles []finding.Finding) {
	first := obstacles[0]

	summary := td.name() + " still needs cleanup: "
	if td.isAbandoned() {
		summary = "no files of " + td.String() + " will be deleted: "
	}

	for _, other := range obstacles[1:] {
		if other.Result == finding.Problem {
			first.Evidence = append(first.Evidence, other.WithoutNode())
		}
	}

	if td.isDown() || td.successor != nil || td.isAbandoned() {
		first.Remediation = advice.Advice{}
	}

	result := finding.Warning
	if td.isAbandoned() { // the operator has asked for it
		result = finding.Note
	} else if td.StoreID != 0 {
		first.Remediation = advice.OneOf(first.Remediation, advice.New("to leave the files there: %v", td.finishWith(job.CleanupNever)))
	}

	td.AddFinding(result, "host", summary+first.WithoutNode(), first.Remediation, first.Evidence...)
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
