package prune

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"ebb/internal/change"
	"ebb/internal/finding"
	"ebb/internal/host"
	"ebb/internal/humanize"
	"ebb/internal/state"
	"ebb/sshexec"
	"ebb/topology"
)

// addSteps adds the steps on the host, and reports whether the host will be clean afterwards.
func (c *Teardown) addSteps() bool {
	found := c.isStoreFound()

	if found {
		for _, name := range append([]string{c.Instance.Unit}, c.deletionPlan.ExporterUnits...) {
			c.addUnitSteps(name)
		}

		for _, dir := range c.deletionOrder() {
			c.addDirStep(dir)
		}
	}

	// An old TiKV could restart with any data that remains.
	endsClean := found && c.Retained == nil && len(c.remainingDataDirs()) == 0
	endsClean = endsClean && !slices.ContainsFunc(c.deletionPlan.Refused, func(kept topology.Refusal) bool {
		return kept.Why == topology.DataDir && c.facts.Dirs[kept.Path].HasData
	})

	destroyed := c.planner.Destroyed && !found
	s := change.Step{Kind: change.StepCleanLater}

	switch {
	case endsClean:
		s.Kind, s.Text = change.StepCleaned, "note that "+c.name()+" is clean"

	case destroyed:
		s.Text = "note that the machine of " + c.name() + " was destroyed; ebb asks no more about it"

	default:
		s.Text = fmt.Sprintf("note that %s on %s is still to be cleaned", c.name(), c.SSHAddress)
		s.Done = !found && c.Node == "" && c.Site.Removed.Of(c.StoreID).ID != 0
		c.leftover = c.describeLeftover(found)
	}

	c.addStep(s, func(ctx context.Context) error {
		err := c.SaveHostRecord(ctx, state.RemovedHost{Clean: endsClean, Destroyed: destroyed, StartedOn: c.startedOn})
		if err == nil && endsClean {
			err = state.DeleteDisk(ctx, c.Site.State, c.ownership.Fingerprints().StoreID)
		}

		c.Finished = err == nil // this step runs only if all earlier steps on the host succeeded

		return err
	})

	return endsClean
}

func (c *Teardown) describeLeftover(found bool) string {
	switch {
	case c.facts == nil:
		return "its host " + c.SSHAddress + " could not be inspected"
	case !found:
		return "its disk was not found on " + c.SSHAddress
	}

	return "some of its files remain on " + c.SSHAddress
}

// addStep adds a step for the host. Steps on the same machine run sequentially.
func (c *Teardown) addStep(s change.Step, do func(context.Context) error) {
	s.StoreID, s.Host = c.StoreID, c.SSHAddress
	s.Group, s.ReleasesLock = "host "+c.SSHAddress, true
	s.Do = func(ctx context.Context) (string, error) { return "", do(ctx) }

	c.planner.builder.Plan.Add(s)
}

// addCommand adds a step that runs a command on the host.
func (c *Teardown) addCommand(s change.Step, command sshexec.Cmd) {
	c.addStep(s, func(ctx context.Context) error {
		if err := c.prepareHost(ctx); err != nil {
			return err
		}

		if _, err := c.runner.Run(ctx, command); err != nil {
			return fmt.Errorf("%s: %w", s.Text, err)
		}

		return nil
	})
}

// prepareHost runs once, before the first change on the host. It repeats the checks against PD and the
// host, and records the machine ID, so that a later run that finds no files can verify that it is on the
// same machine.
func (c *Teardown) prepareHost(ctx context.Context) error {
	if c.runner != nil {
		return nil
	}

	now := c.planner.countPeers(ctx, c.Site.ReadStores(ctx))

	if err := change.CheckFindings(change.OpPrune, []finding.Finding{c.checkDrained(ctx, now)}); err != nil {
		return err
	}

	if err := c.CheckAddressFree(now.Stores, c.facts.Value("started")); err != nil {
		return err
	}

	h, err := c.Connect(ctx)
	if err != nil {
		return err
	}

	if err := c.verifyHostUnchanged(ctx, h, now.StoreList); err != nil {
		return err
	}

	if err := c.saveDisk(ctx); err != nil {
		return err
	}

	if machine := c.facts.Value("machine"); c.StoreID != 0 && c.startedOn != machine {
		c.startedOn = machine
		if err := c.SaveHostRecord(ctx, state.RemovedHost{StartedOn: machine}); err != nil {
			return err
		}
	}

	c.runner = h

	return nil
}

// removeUnitScript disables the unit $1 and removes its file. A symbolic link there, such as a mask, is
// safe to remove: only root or the login user can have created it.
const removeUnitScript = `[ -L "$units/$1" ] || [ ! -e "$units/$1" ] || ctl disable -- "$1" || exit
rm -f -- "$units/$1" && ctl daemon-reload`

func (c *Teardown) addUnitSteps(name string) {
	u, file := c.facts.Units[name], path.Join(c.facts.Value("units"), name)

	c.addCommand(change.Step{
		Kind: change.StepStopUnit,
		Unit: name,
		Done: !u.IsActive(),
		Text: "stop " + name + " on " + c.SSHAddress,
	}, c.Script("stop-unit", "stop "+name, host.StopUnitScript, name, host.StopSeconds))

	if name == c.Instance.Unit {
		c.addStep(change.Step{
			Kind: change.StepVerifyStopped,
			Unit: name,
			Text: "verify that no process uses the directories of " + c.name() +
				" and that nothing listens on its ports",
		}, c.verifyStopped)
	}

	c.addCommand(change.Step{
		Kind: change.StepRemoveUnitFile,
		Unit: name,
		Path: file,
		Done: !u.Exists() || u["FragmentPath"] == "",
		Text: "disable it, and remove its unit file " + file,
	}, c.Script("remove-unit", "", removeUnitScript, name))
}

// verifyStopped waits up to 30 seconds for the store's processes to exit and its ports to close.
func (c *Teardown) verifyStopped(ctx context.Context) error {
	err := c.prepareHost(ctx)

	for seconds := 30; err == nil; seconds-- {
		now, failed := c.Inspect(ctx, c.runner, host.InspectProcesses)
		if failed != nil {
			return failed
		}

		switch running, _ := now.Running(); {
		case running == "":
			return nil

		case seconds == 0:
			return fmt.Errorf("verify that %s has stopped: it has not: %s", c.name(), running)
		}

		err = c.Site.Sleep(ctx, time.Second)
	}

	return err
}

func (c *Teardown) addDirStep(dir topology.Directory) {
	seen := c.facts.Dirs[dir.Path]
	at := fmt.Sprintf("%s directory %s:%s (%s)", dir.Why, c.SSHAddress, dir.Path, humanize.FormatBytes(seen.Bytes))
	s := change.Step{
		Kind:  change.StepDelete,
		Path:  dir.Path,
		Bytes: seen.Bytes,
		Done:  !seen.Exists,
		Text:  "delete " + at,
	}

	switch {
	case s.Done:

	case c.KeepsData():
		s.Kind, s.To = change.StepRename, dir.Path+".ebb-"+c.Site.Snap.ReadAt.UTC().Format("20060102T150405")
		s.Text = "rename " + at + " to " + s.To

	case slices.Contains(c.facts.Lines["mount"], dir.Path):
		s.Kind, s.Text = change.StepEmpty, "delete everything in "+at+", which is a mount point"
	}

	c.addCommand(s, removalCommand(s.Kind, c.proofs[dir.Path], s.To))
}
