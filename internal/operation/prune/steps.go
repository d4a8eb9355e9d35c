package prune

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/sshexec"
	"ebb/topology"
)

// addSteps adds the steps on the host, and reports whether the host will be clean afterwards.
func (td *teardown) addSteps() bool {
	cleans := td.cleansHost()

	// An old TiKV could restart with any data that remains.
	endsClean := cleans && td.Retained == nil && len(td.remainingDataDirs()) == 0
	endsClean = endsClean && !slices.ContainsFunc(td.deletionPlan.Refused, func(kept topology.Refusal) bool {
		return kept.Why == topology.DataDir && td.facts.Dirs[kept.Path].HasData
	})

	td.addTargetStep(td.storeTargets())

	switch {
	case td.disablesUnit:
		td.addDisableStep()

	case cleans && (endsClean || td.isInTopology() || td.hasRemovals()):
		td.addUnitSteps(td.Instance.Unit)
		td.addTargetStep(td.hostTargets())

		for _, name := range td.deletionPlan.ExporterUnits {
			td.addUnitSteps(name)
		}

		for _, dir := range td.deletionOrder() {
			td.addDirStep(dir)
		}
	}

	switch {
	case endsClean, td.leavesFiles:
	case td.Retained != nil:
		td.leftover = "some of its files remain on " + td.SSHAddress
	default: // the plan has warned of what ebb cannot find or may not delete
		td.isAbandoned = true
	}

	td.addRecordStep(endsClean)

	return endsClean
}

func (td *teardown) cleansHost() bool { return !td.leavesFiles && td.isStoreFound() }

// hasRemovals reports whether a unit or a directory that is to be removed still exists.
func (td *teardown) hasRemovals() bool {
	return td.hasUnits() || slices.ContainsFunc(td.DeletedDirs(), func(dir string) bool { return td.facts.Dirs[dir].Exists })
}

// addRecordStep adds the last step of a host, which lets the node leave the topology.
func (td *teardown) addRecordStep(endsClean bool) {
	earlier := td.Cluster.Removed.Of(td.StoreID)

	s := change.Step{
		Kind: change.StepCleanLater,
		Text: fmt.Sprintf("record that %s on %s still needs cleanup", td.name(), td.SSHAddress),
		Done: !endsClean && td.Node == "" && earlier.ID != 0 && earlier.Abandoned == td.isAbandoned,
	}

	switch {
	case endsClean && td.planner.Cleanup == job.CleanupLater:
		s.Kind, s.Text = change.StepCleaned, "record whether "+td.name()+" is clean"
	case endsClean:
		s.Kind, s.Text = change.StepCleaned, "record that "+td.name()+" is clean"
	case td.isAbandoned:
		s.Text = "record that any remaining files of " + td.name() + " stay on its host"
	}

	td.addStep(s, func(ctx context.Context) error {
		if td.isInTopology() {
			if _, err := td.recheckDrained(ctx); err != nil {
				return err
			}
		}

		record := state.RemovedHost{
			Clean:     endsClean && td.failure == nil,
			Abandoned: td.isAbandoned,
			Destroyed: td.isAbandoned && td.isDown,
			StartedOn: td.startedOn,
		}

		err := td.SaveHostRecord(ctx, record)
		if err == nil && record.Clean {
			err = state.DeleteDisk(ctx, td.Cluster.State, td.ownership.Fingerprints().StoreID)
		}

		td.Finished = err == nil // this step runs only if no earlier step on the host has failed

		return err
	})
}

// addStep adds a step for the host. Steps on the same machine run sequentially.
func (td *teardown) addStep(s change.Step, do func(context.Context) error) {
	s.StoreID, s.Node, s.Host = td.StoreID, td.Node, td.SSHAddress
	s.Group = "host " + td.SSHAddress
	s.Do = func(ctx context.Context) (string, error) { return "", do(ctx) }

	td.planner.builder.Plan.Add(s)
}

// addCommand adds a step that runs a command on the host.
func (td *teardown) addCommand(s change.Step, command sshexec.Cmd) {
	td.addStep(s, func(ctx context.Context) error {
		return td.runOnHost(ctx, func(ctx context.Context) error {
			td.isUnitRemoved = s.Unit != td.Instance.Unit && s.Kind != change.StepDisableUnit // its steps come first

			if _, err := td.runner.Run(ctx, command); err != nil {
				return td.explainRemovalError(s, fmt.Errorf("%s: %w", s.Text, err))
			}

			return nil
		})
	})
}

// runOnHost repeats the checks, and then calls do. Unless the host must be cleaned now, a failure on the host skips
// its remaining steps, and the node still leaves the topology.
func (td *teardown) runOnHost(ctx context.Context, do func(context.Context) error) error {
	if td.failure != nil {
		return &change.SkipError{Reason: "an earlier step on the host has failed"}
	}

	now, err := td.recheckDrained(ctx)
	if err != nil {
		return err
	}

	if td.failure = td.prepareHost(ctx, now); td.failure == nil {
		td.failure = do(ctx)
	}

	if td.failure == nil || td.planner.Cleanup == job.CleanupNow || ctx.Err() != nil {
		return td.failure
	}

	if td.planner.Cleanup == job.CleanupLater {
		td.isAbandoned = false
		td.leftover = td.failure.Error()
	}

	return &change.SkipError{Reason: td.failure.Error()}
}

// recheckDrained repeats the checks against PD once, before the first change, and returns PD's stores at that time.
func (td *teardown) recheckDrained(ctx context.Context) (host.StoreList, error) {
	if td.rechecked == nil {
		now := td.planner.countPeers(ctx, td.Cluster.ReadStores(ctx))

		if err := change.CheckFindings(change.OpPrune, []finding.Finding{td.checkDrained(ctx, now)}); err != nil {
			return host.StoreList{}, err
		}

		td.rechecked = &now.StoreList
	}

	return *td.rechecked, nil
}

// prepareHost runs once, before the first change on the host. It repeats the checks against the host, and records
// the machine ID, so that a later run that finds no files can verify that it is on the same machine.
func (td *teardown) prepareHost(ctx context.Context, now host.StoreList) error {
	if td.runner != nil {
		return nil
	}

	if err := td.CheckAddressFree(now.Stores, td.facts.Value("started")); err != nil {
		return err
	}

	h, err := td.Connect(ctx)
	if err != nil {
		return err
	}

	if err := td.verifyHostUnchanged(ctx, h, now); err != nil {
		return err
	}

	if err := td.saveDisk(ctx); err != nil {
		return err
	}

	if machine := td.facts.Value("machine"); td.StoreID != 0 && td.startedOn != machine && !td.leavesFiles {
		td.startedOn = machine
		if err := td.SaveHostRecord(ctx, state.RemovedHost{StartedOn: machine}); err != nil {
			return err
		}
	}

	td.runner = h

	return nil
}

// removeUnitScript disables the unit $1 and removes its file. A symbolic link there, such as a mask, is
// safe to remove: only root or the login user can have created it.
const removeUnitScript = `[ -L "$units/$1" ] || [ ! -e "$units/$1" ] || ctl disable -- "$1" || exit
rm -f -- "$units/$1" && ctl daemon-reload`

// disableUnitScript stops and disables the unit $1, and fails if the unit survives that.
const disableUnitScript = host.StopUnitScript + `ctl disable -- "$1" && stopped "$1"`

func (td *teardown) addDisableStep() {
	u, name := td.facts.Unit, td.Instance.Unit

	td.addCommand(change.Step{
		Kind:   change.StepDisableUnit,
		Done:   !u.IsActive() && (!u.Exists() || u.IsMasked() || u["UnitFileState"] == "disabled"),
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

// verifyStopped waits up to 30 seconds for the store's processes to exit and its ports to close.
func (td *teardown) verifyStopped(ctx context.Context) error {
	var err error

	for seconds := 30; err == nil; seconds-- {
		now, failed := td.Inspect(ctx, td.runner, host.InspectProcesses)
		if failed != nil {
			return failed
		}

		switch running, _ := now.Running(); {
		case running == "":
			return nil

		case seconds == 0:
			return &change.PersistentError{
				Err:         fmt.Errorf("verify that %s has stopped: still running: %s", td.name(), running),
				Remediation: td.adviseLeavingFiles(advice.Text("stop that process, then run the same command again")).Line(),
			}
		}

		err = td.Cluster.Sleep(ctx, time.Second)
	}

	return err
}

func (td *teardown) addDirStep(dir topology.Directory) {
	seen := td.facts.Dirs[dir.Path]
	at := fmt.Sprintf("%s directory %s:%s (%s)", dir.Why, td.SSHAddress, dir.Path, humanize.FormatBytes(seen.Bytes))
	s := change.Step{
		Kind:  change.StepDeleteDir,
		Path:  dir.Path,
		Bytes: seen.Bytes,
		Done:  !seen.Exists,
		Text:  "delete " + at,
	}

	switch {
	case s.Done:

	case td.KeepsData():
		s.Kind, s.NewPath = change.StepRename, dir.Path+".ebb-"+td.Cluster.Snap.ReadAt.UTC().Format("20060102T150405")
		s.Text = "rename " + at + " to " + s.NewPath

	case slices.Contains(td.facts.Lines["mount"], dir.Path):
		s.Kind, s.Text = change.StepEmpty, "delete everything in "+at+", which is a mount point"
	}

	td.addCommand(s, removalCommand(s.Kind, td.proofs[dir.Path], s.NewPath))
}
