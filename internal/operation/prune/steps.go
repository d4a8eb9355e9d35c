package prune

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/sshexec"
	"ebb/topology"
)

// addSteps adds the steps on the host, and reports whether the host will be clean afterwards.
func (td *Teardown) addSteps() bool {
	found := td.isStoreFound()

	td.addTargetStep(td.storeTargets(), found)

	if found {
		td.addUnitSteps(td.Instance.Unit)
		td.addTargetStep(td.hostTargets(), found)

		for _, name := range td.deletionPlan.ExporterUnits {
			td.addUnitSteps(name)
		}

		for _, dir := range td.deletionOrder() {
			td.addDirStep(dir)
		}
	}

	// An old TiKV could restart with any data that remains.
	endsClean := found && td.Retained == nil && len(td.remainingDataDirs()) == 0
	endsClean = endsClean && !slices.ContainsFunc(td.deletionPlan.Refused, func(kept topology.Refusal) bool {
		return kept.Why == topology.DataDir && td.facts.Dirs[kept.Path].HasData
	})

	destroyed := td.planner.Destroyed && !found
	s := change.Step{Kind: change.StepCleanLater}

	switch {
	case endsClean:
		s.Kind, s.Text = change.StepCleaned, "record that "+td.name()+" is clean"

	case destroyed:
		s.Text = "record that the machine of " + td.name() + " was destroyed, and stop trying to reach it"

	default:
		s.Text = fmt.Sprintf("record that %s on %s still needs cleanup", td.name(), td.SSHAddress)
		s.Done = !found && td.Node == "" && td.Site.Removed.Of(td.StoreID).ID != 0
		td.leftover = td.describeLeftover(found)
	}

	td.addStep(s, func(ctx context.Context) error {
		err := td.SaveHostRecord(ctx, state.RemovedHost{Clean: endsClean, Destroyed: destroyed, StartedOn: td.startedOn})
		if err == nil && endsClean {
			err = state.DeleteDisk(ctx, td.Site.State, td.ownership.Fingerprints().StoreID)
		}

		td.Finished = err == nil // this step runs only if all earlier steps on the host succeeded

		return err
	})

	return endsClean
}

func (td *Teardown) describeLeftover(found bool) string {
	switch {
	case td.facts == nil:
		return "its host " + td.SSHAddress + " could not be inspected"
	case !found:
		return "its disk was not found on " + td.SSHAddress
	}

	return "some of its files remain on " + td.SSHAddress
}

// addStep adds a step for the host. Steps on the same machine run sequentially.
func (td *Teardown) addStep(s change.Step, do func(context.Context) error) {
	s.StoreID, s.Node, s.Host = td.StoreID, td.Node, td.SSHAddress
	s.Group = "host " + td.SSHAddress
	s.Do = func(ctx context.Context) (string, error) { return "", do(ctx) }

	td.planner.builder.Plan.Add(s)
}

// addCommand adds a step that runs a command on the host.
func (td *Teardown) addCommand(s change.Step, command sshexec.Cmd) {
	td.addStep(s, func(ctx context.Context) error {
		if err := td.prepareHost(ctx); err != nil {
			return err
		}

		if _, err := td.runner.Run(ctx, command); err != nil {
			return td.explainRemovalError(s, fmt.Errorf("%s: %w", s.Text, err))
		}

		return nil
	})
}

// prepareHost runs once, before the first change on the host. It repeats the checks against PD and the
// host, and records the machine ID, so that a later run that finds no files can verify that it is on the
// same machine.
func (td *Teardown) prepareHost(ctx context.Context) error {
	if td.runner != nil {
		return nil
	}

	now := td.planner.countPeers(ctx, td.Site.ReadStores(ctx))

	if err := change.CheckFindings(change.OpPrune, []finding.Finding{td.checkDrained(ctx, now)}); err != nil {
		return err
	}

	if err := td.CheckAddressFree(now.Stores, td.facts.Value("started")); err != nil {
		return err
	}

	h, err := td.Connect(ctx)
	if err != nil {
		return err
	}

	if err := td.verifyHostUnchanged(ctx, h, now.StoreList); err != nil {
		return err
	}

	if err := td.saveDisk(ctx); err != nil {
		return err
	}

	if machine := td.facts.Value("machine"); td.StoreID != 0 && td.startedOn != machine {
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

func (td *Teardown) addUnitSteps(name string) {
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
		}, td.verifyStopped)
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
func (td *Teardown) verifyStopped(ctx context.Context) error {
	err := td.prepareHost(ctx)

	for seconds := 30; err == nil; seconds-- {
		now, failed := td.Inspect(ctx, td.runner, host.InspectProcesses)
		if failed != nil {
			return failed
		}

		switch running, _ := now.Running(); {
		case running == "":
			return nil

		case seconds == 0:
			return fmt.Errorf("verify that %s has stopped: still running: %s", td.name(), running)
		}

		err = td.Site.Sleep(ctx, time.Second)
	}

	return err
}

func (td *Teardown) addDirStep(dir topology.Directory) {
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
		s.Kind, s.To = change.StepRename, dir.Path+".ebb-"+td.Site.Snap.ReadAt.UTC().Format("20060102T150405")
		s.Text = "rename " + at + " to " + s.To

	case slices.Contains(td.facts.Lines["mount"], dir.Path):
		s.Kind, s.Text = change.StepEmpty, "delete everything in "+at+", which is a mount point"
	}

	td.addCommand(s, removalCommand(s.Kind, td.proofs[dir.Path], s.To))
}
