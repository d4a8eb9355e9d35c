package prune

import (
	"context"
	"fmt"
	"path"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/sshexec"
)

// addSteps adds the steps that carry out the decision for the host.
func (td *teardown) addSteps() {
	targets := td.storeTargets()
	if td.plan.Unit != removeUnit {
		targets = append(targets, td.leftHostTargets()...)
	}

	td.addTargetStep(targets)

	switch td.plan.Unit {
	case keepUnit:

	case disableUnit:
		td.addDisableStep()

	case removeUnit:
		td.addUnitSteps(td.Instance.Unit)
		td.addTargetStep(td.hostTargets())

		for _, name := range td.deletionPlan.ExporterUnits {
			td.addUnitSteps(name)
		}

		for _, r := range td.removals() {
			td.addRemovalStep(r)
		}
	}

	td.addRecordStep(td.plan.EndsClean)
}

func (td *teardown) cleansHost() bool { return !td.plan.DeletesNothing && td.isStoreFound() }

// hasRemovals reports whether a unit or a directory that is to be removed still exists.
func (td *teardown) hasRemovals() bool {
	return td.hasUnits() || slices.ContainsFunc(td.DeletedDirs(), func(dir string) bool { return td.facts.Dirs[dir].Exists })
}

// addRecordStep adds the last step of a host, which lets the node leave the topology.
func (td *teardown) addRecordStep(endsClean bool) {
	earlier := td.Cluster.Removed.Of(td.StoreID)
	leavesOnlyOldCopy := td.Postponed == nil && td.plan.Disposition == hostCleaned && !endsClean
	isRecorded := earlier.ID != 0 && earlier.Abandoned == (td.isAbandoned() || leavesOnlyOldCopy)

	s := change.Step{
		Kind: change.StepCleanLater,
		Text: fmt.Sprintf("record that %s on %s still needs cleanup", td.name(), td.SSHAddress),
		Done: !endsClean && !td.isInTopology() && isRecorded,
	}

	switch {
	case endsClean && td.cleanup() == job.CleanupLater:
		s.Kind, s.Text = change.StepCleaned, "record whether "+td.name()+" is clean"
	case endsClean:
		s.Kind, s.Text = change.StepCleaned, "record that "+td.name()+" is clean"
	case td.isAbandoned(), leavesOnlyOldCopy:
		s.Text = "record that any remaining files of " + td.name() + " stay on its host"
	}

	td.addStep(s, func(ctx context.Context) error {
		if td.isInTopology() {
			if _, err := td.recheckDrained(ctx); err != nil {
				return err
			}
		}

		record := state.RemovedHost{
			Clean:     endsClean && td.run.failure == nil,
			Abandoned: td.isAbandoned() || leavesOnlyOldCopy && td.run.failure == nil,
			Destroyed: td.isDestroyed(),
			StartedOn: td.run.startedOn,
			Items:     td.listItems(),
		}

		err := td.SaveHostRecord(ctx, record)
		if err == nil && record.Clean {
			err = state.DeleteDisk(ctx, td.Cluster.State, td.ownership.Fingerprints().StoreID)
		}

		td.Finished = err == nil // with --cleanup=later or never, the node also leaves after a failed step

		return err
	})
}

// addStep adds a step for the host. Steps on the same machine run sequentially.
func (td *teardown) addStep(s change.Step, do func(context.Context) error) {
	s.StoreID, s.Node, s.Host = td.StoreID, td.Node, td.SSHAddress
	s.Group = "host " + td.SSHAddress
	s.RenamedEarlier = td.listEarlierMoves()
	s.Do = func(ctx context.Context) (string, error) { return "", do(ctx) }

	td.planner.builder.Plan.Add(s)
}

// addCommand adds a step that runs a command on the host.
func (td *teardown) addCommand(s change.Step, command sshexec.Cmd) {
	planned := &hostCommand{step: s}
	td.run.commands = append(td.run.commands, planned)

	td.addStep(s, func(ctx context.Context) error {
		return td.runOnHost(ctx, func(ctx context.Context) error {
			if _, err := td.run.runner.Run(ctx, command); err != nil {
				return td.explainRemovalError(s, fmt.Errorf("%s: %w", s.Text, err))
			}

			planned.hasSucceeded = true

			if s.Kind == change.StepRemoveUnitFile && s.Unit == td.Instance.Unit {
				td.run.isUnitRemoved = true
			}

			return nil
		})
	})
}

// removeUnitScript disables the unit $1 and removes its file, also if a fence has moved it aside. A symbolic link
// there, such as a mask, is safe to remove: only root or the login user can have created it.
const removeUnitScript = `[ -L "$units/$1" ] || [ ! -e "$units/$1" ] || ctl disable -- "$1" || exit
rm -f -- "$units/$1" "$units/$1.ebb-fenced" && ctl daemon-reload`

// disableUnitScript stops and disables the unit $1, and fails if the unit survives that.
const disableUnitScript = host.StopUnitScript + `ctl disable -- "$1" && stopped "$1"`

func (td *teardown) addDisableStep() {
	u, name := td.facts.Unit, td.Instance.Unit
	isDisabled := !u.Exists() || u.IsMasked() || u["UnitFileState"] == "disabled"

	td.addCommand(change.Step{
		Kind:   change.StepDisableUnit,
		Done:   !u.IsActive() && isDisabled,
		Text:   "stop and disable " + name + " on " + td.SSHAddress,
		Object: name + " on " + td.Instance.ManageHost,
	}, td.Script("disable-unit", "stop "+name, disableUnitScript, name, host.StopSeconds))
}

func (td *teardown) addUnitSteps(name string) {
	u, file := td.facts.Units[name], path.Join(td.facts.Value("units"), name)

	td.addCommand(change.Step{
		Kind: change.StepStopUnit,
		Unit: name,
		Done: !u.IsActive(),
		Text: "stop " + name + " on " + td.SSHAddress,
	}, td.Script("stop-unit", "stop "+name, host.StopUnitScript, name, host.StopSeconds))

	if name == td.Instance.Unit {
		td.addStep(change.Step{
			Kind: change.StepVerifyStopped,
			Unit: name,
			Text: "verify that no process uses the directories of " + td.name() +
				" and that nothing listens on its ports",
		}, func(ctx context.Context) error { return td.runOnHost(ctx, td.verifyStopped) })
	}

	td.addCommand(change.Step{
		Kind: change.StepRemoveUnitFile,
		Unit: name,
		Path: file,
		Done: !u.Exists() || u["FragmentPath"] == "",
		Text: "disable the unit and remove its file " + file,
	}, td.Script("remove-unit", "", removeUnitScript, name))
}

func (td *teardown) addRemovalStep(r removal) {
	seen := td.facts.Dirs[r.root.Path]
	s := change.Step{
		Kind:    r.kind(),
		Path:    r.root.Path,
		NewPath: r.moveTo,
		Bytes:   seen.Bytes,
		Kept:    td.keptIn(r.root.Path),
		Done:    !seen.Exists,
	}

	object := fmt.Sprintf("%s directory %s:%s (%s)", r.root.Kind(), td.SSHAddress, s.Path, humanize.FormatBytes(s.Bytes))
	if s.Kept != nil {
		object = "the store's files in " + object
	}

	s.Text = "delete " + object
	if r.moveTo != "" {
		s.Text = "rename " + object + " to " + r.moveTo
	}

	td.addCommand(s, r.command())
}
