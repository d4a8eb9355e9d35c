package prune

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/topology"
)

// A hostRun is the state that the steps on one host share. The steps change neither the inspection nor the decision.
type hostRun struct {
	// rechecked is PD's list of stores at the last checks before the first change.
	rechecked *host.StoreList
	// runner is set once the host has passed those checks.
	runner host.Runner
	// startedOn is the ID of the machine on which this run or an earlier one started deleting, or "".
	startedOn string
	// isUnitRemoved is set once this run has removed the unit file of the store.
	isUnitRemoved bool
	// commands are the steps that run a command on the host.
	commands []*hostCommand
	// failure is the error of a step on the host.
	failure error
}

// runOnHost repeats the checks, and then calls do. Unless the host must be cleaned now, a failure on the host skips
// its remaining steps, and the node still leaves the topology.
func (td *teardown) runOnHost(ctx context.Context, do func(context.Context) error) error {
	if td.run.failure != nil {
		return &change.SkipError{Reason: advice.Text("an earlier step on the host has failed")}
	}

	now, err := td.recheckDrained(ctx)
	if err != nil {
		return err
	}

	td.run.failure = td.prepareHost(ctx, now)
	if td.run.failure == nil {
		td.run.failure = do(ctx)
	}

	if td.run.failure == nil || td.cleanup() == job.CleanupNow || ctx.Err() != nil {
		return td.run.failure
	}

	return &change.SkipError{Reason: advice.Text(td.run.failure.Error())}
}

// recheckDrained repeats the checks against PD once, before the first change, and returns PD's stores at that time.
func (td *teardown) recheckDrained(ctx context.Context) (host.StoreList, error) {
	if td.run.rechecked == nil {
		now := td.planner.countPeers(ctx, td.Cluster.ReadStores(ctx))

		if err := change.CheckFindings(change.OpPrune, []finding.Finding{td.checkDrained(ctx, now)}); err != nil {
			return host.StoreList{}, err
		}

		td.run.rechecked = &now.StoreList
	}

	return *td.run.rechecked, nil
}

// prepareHost runs once, before the first change on the host. It repeats the checks against the host, and records
// the machine ID, so that a later run that finds no files can verify that it is on the same machine.
func (td *teardown) prepareHost(ctx context.Context, now host.StoreList) error {
	if td.run.runner != nil {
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

	if machine := td.facts.Value("machine"); td.StoreID != 0 && td.run.startedOn != machine && !td.plan.DeletesNothing {
		td.run.startedOn = machine
		if err := td.SaveHostRecord(ctx, state.RemovedHost{StartedOn: machine, Items: td.listItems()}); err != nil {
			return err
		}
	}

	td.run.runner = h

	return nil
}

// verifyHostUnchanged returns an error if the machine, the unit or a directory is no longer the one that
// the plan was made for. A confirmation and a wait for the lock can have taken hours.
func (td *teardown) verifyHostUnchanged(ctx context.Context, h host.Runner, now host.StoreList) error {
	changed := func(what string) error {
		return &change.ClusterChangedError{Command: change.OpPrune, Changes: []string{what + " on " + td.SSHAddress + " has changed"}}
	}

	mode := host.InspectFiles
	if td.plan.DeletesNothing { // the disk may be dead
		mode = host.InspectProcesses
	}

	view, err := td.Inspect(ctx, h, mode)
	if err != nil {
		return err
	}

	for _, key := range []string{"machine", "started", "pds"} {
		if view.Value(key) != td.facts.Value(key) {
			return changed("the machine or its deployment")
		}
	}

	if td.plan.DeletesNothing {
		return nil
	}

	evidence, err := ownership.Inspect(ctx, h, td.ownershipRequest())
	if err != nil {
		return fmt.Errorf("inspect %s on its host: %w", td.Instance.ID, err)
	}

	report := evidence.Check(td.claim(now))

	for _, name := range slices.Concat(td.OwnDirs, topology.PathsOf(td.Instance.Directories()), td.deletionPlan.ProtectedPaths()) {
		if report.Links()[name] != td.Links[name] {
			return changed("the symbolic link in " + name)
		}
	}

	for _, dir := range report.FurtherDirs(td.Instance.Directories()) {
		if dir.HoldsData() && report.HasFiles(dir) {
			return changed(dir.Path)
		}
	}

	for _, dir := range td.deletionPlan.Deletions {
		if proof, err := report.Prove(dir); err != nil || proof.Stamp() != td.proofs[dir].Stamp() {
			return changed(dir.Path)
		}

		if neighbor, _ := report.NeighborUse(dir); neighbor != "" {
			return changed("the instance in " + neighbor)
		}
	}

	return nil
}

// verifyStopped waits up to 30 seconds for the store's processes to exit and its ports to close.
func (td *teardown) verifyStopped(ctx context.Context) error {
	for secondsLeft := 30; ; secondsLeft-- {
		now, err := td.Inspect(ctx, td.run.runner, host.InspectProcesses)
		if err != nil {
			return err
		}

		switch running, _ := now.Running(); {
		case running == "":
			return nil

		case secondsLeft == 0:
			return &change.PersistentError{
				Err:         fmt.Errorf("verify that %s has stopped: still running: %s", td.name(), running),
				Remediation: td.adviseLeavingFiles(advice.Text("stop that process, then run the same command again")),
			}
		}

		if err := td.Cluster.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}
