package fence

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// StartPlan inspects the machines and adds a fence step for each store. The caller decides how the
// findings of each store enter the plan.
func (f *Fencer) StartPlan(ctx context.Context, operation string) *preflight.Builder {
	for _, n := range f.Nodes {
		one := f.newFence(operation, n)

		// Marking a store as destroyed is irreversible (PD 5.0 to master), so an interrupted force-remove
		// resumes after that step.
		isPastFence := n.Store.PhysicallyDestroyed || n.Store.Gone()
		if operation == change.OpFence || !isPastFence {
			f.pending = append(f.pending, one)
		}

		f.all = append(f.all, one)
		f.Cluster.Request.Targets = append(f.Cluster.Request.Targets, preflight.Target{StoreID: one.StoreID, Node: one.Node})
	}

	f.builder = preflight.NewBuilder(operation, f.Cluster.Snap, &f.Cluster.Request)
	f.addFindings(f.builder.CheckPD())
	f.addFindings(f.builder.WarnOfComputeNodes()...)
	f.addFindings(diagnose.Check(f.Cluster.Snap, f.Cluster.Request.ClusterArgs, diagnose.InvalidAddress)...)

	f.findOccupants(ctx, f.Cluster.Snap, f.pending)
	host.ForEach(f.pending, func(one *Store) { one.preview(ctx) })

	for _, one := range f.all {
		f.builder.Plan.Add(one.step())
	}

	return f.builder
}

func (f *Fencer) newFence(operation string, n topology.Node) *Store {
	_, returned := f.Returned[n.Store.ID]

	// Use the stored host record only for a returned store, and only to log in.
	hostCluster := *f.Cluster
	if !returned {
		hostCluster.Removed = nil
	}

	one := &Store{
		Deployment: hostCluster.DeploymentOf(&n),
		fencer:     f,
		Record:     n.Store,
		source:     n,
		stopsAlive: returned || operation == change.OpFence && (n.Store.Hangs || n.Store.MayHang),
		canLogIn:   n.Instance != nil || returned && f.Cluster.LogIn != nil,
		inTopology: n.Instance != nil && topology.SameAddress(n.Instance.StoreAddress, n.Store.Address),
	}
	one.Cluster = f.Cluster
	one.Instance.Unit = cmp.Or(one.Instance.Unit, one.DefaultUnit())

	return one
}

func (f *Fencer) addFindings(findings ...finding.Finding) {
	f.builder.Plan.Findings = append(f.builder.Plan.Findings, findings...)
}

// PlanFence inspects the machines of the stores and returns the plan of ebb fence.
func (f *Fencer) PlanFence(ctx context.Context) (*change.Plan, error) {
	f.Cluster.Request.Topology = "" // fence does not edit the topology
	f.StartPlan(ctx, change.OpFence)

	for _, one := range f.all {
		f.addFindings(one.CheckHeartbeatAge(one.Record, f.Cluster.Snap.ReadAt)...)
	}

	f.addFindings(f.checkMajority(ctx, f.Cluster.Snap, f.all)...)

	for _, one := range f.all {
		for _, found := range one.Findings {
			if found.Risk != "" && one.responds != cluster.Yes {
				found.Result = finding.Inconclusive
			}

			found.Risk = "" // fence has no --accept-risk
			f.addFindings(found)
		}
	}

	return f.builder.Plan, ctx.Err()
}

// clusterWarnings returns the warnings of the plan that do not come from the inspection of a host, and that
// the report of a store therefore lacks.
func (f *Fencer) clusterWarnings() []finding.Finding {
	return lists.Where(f.builder.Plan.Findings, func(found finding.Finding) bool {
		isSame := func(own finding.Finding) bool { return own.Name == found.Name && own.Summary == found.Summary }

		return found.Result == finding.Warning &&
			!slices.ContainsFunc(f.all, func(one *Store) bool { return slices.ContainsFunc(one.Findings, isSame) })
	})
}

// unreachableReports returns a report for each store whose unreachable host blocks the plan of PlanFence.
// It returns nil if another check has failed, because that refuses all stores.
func (f *Fencer) unreachableReports() (reports []*Outcome) {
	others := f.builder.Plan.Findings

	for _, one := range f.all {
		its := func(found finding.Finding) bool { return found.Name == "fencing" && found.Stores[0] == one.StoreID }

		if checks := lists.Where(others, its); one.Unreachable && finding.Verdict(checks) != finding.OK {
			reports = append(reports, &Outcome{StoreID: one.StoreID, Address: one.Address, Verdict: NotFenced, Checks: checks})
			others = lists.Without(others, its)
		}
	}

	if finding.Verdict(others) == finding.Problem {
		return nil
	}

	return reports
}

// stopsLiveStore reports whether the plan stops a store that sends heartbeats.
func (f *Fencer) stopsLiveStore() bool {
	return slices.ContainsFunc(f.all, func(one *Store) bool { return one.stopsAlive })
}

// preview sets one finding that reports whether the store can be fenced. A live store gets none, because
// CheckHeartbeatAge refuses it.
func (f *Store) preview(ctx context.Context) {
	f.identify(ctx)

	identity := f.Findings[0]
	f.Findings = nil

	switch {
	case f.Record.Live(f.Cluster.Snap.ReadAt) && !f.stopsAlive:

	case f.runner != nil:
		f.previewStop()

	default:
		f.previewHook(ctx, identity)
	}
}

// previewStop reports the effect of fencing on a machine that was identified as the store's.
func (f *Store) previewStop() {
	switch running, _ := f.facts.Running(); {
	case f.IsReplaced():
		f.AddFinding(finding.OK, "fencing",
			fmt.Sprintf("%s has lost its data: the TiKV on %s is a different store", f, f.SSHAddress), advice.Advice{})

	case f.proc.Unmounted != "":
		f.AddWarning("fencing", "unmounted",
			fmt.Sprintf("%s is not mounted on %s: the data of %s may be there",
				f.proc.Unmounted, f.SSHAddress, f),
			advice.Text("mount it and start the store: if that works, you do not need to remove the store"))

	case f.proc.IsFailing(), f.proc.LastError != "" && !f.facts.Unit.IsMasked():
		w := f.proc.WarnBeforeRemoval(f.StoreID, f.Cluster.Request.ClusterArgs)
		f.AddFinding(w.Result, w.Name, w.Summary, w.Remediation, w.Evidence...)

	case running != "" && !f.stopsAlive:
		f.AddWarning("fencing", "still-running",
			fmt.Sprintf("%s is still running on %s, although PD receives no heartbeat from it; it will be stopped", f, f.SSHAddress),
			advice.Text("find out why PD receives no heartbeat: if you can fix that, you do not need to remove the store"),
			running)

	default:
		f.AddFinding(finding.OK, "fencing",
			fmt.Sprintf("%s can be stopped and masked on %s", f, f.SSHAddress), advice.Advice{})
	}
}

func (f *Store) step() change.Step {
	s := change.Step{
		Kind:    change.StepFence,
		StoreID: f.StoreID,
		Text:    "fence " + f.String(),
		Done:    !slices.Contains(f.fencer.pending, f),
		Do:      f.runStep,

		// All stores share one observation window.
		Waits:  true,
		Always: true,
	}

	if f.IsReplaced() {
		s.Text = "stop nothing on " + f.SSHAddress + ": the TiKV there is a different store, " +
			"and can join once the address is free"

		return s
	}

	if f.canLogIn {
		ctl, file := "systemctl", "/etc/systemd/system/"+f.Instance.Unit
		if f.HasUserUnits() {
			ctl, file = "systemctl --user", "~/.config/systemd/user/"+f.Instance.Unit
		}

		s.Host = f.SSHAddress
		s.Text += ": stop, disable and mask " + f.Instance.Unit + " on " + f.SSHAddress
		s.Undo = advice.New("on %s: %v", f.SSHAddress, advice.Run(fmt.Sprintf(
			"%[1]s unmask %[2]s && mv %[3]s.ebb-fenced %[3]s && %[1]s daemon-reload && %[1]s enable --now %[2]s", ctl, f.Instance.Unit, file)))
	}

	if hook := f.fencer.Hook; hook != "" {
		s.Text += ", or else power off " + f.Instance.ManageHost + " with " + hook
	}

	s.Text += fmt.Sprintf("; wait %s to verify that PD receives no heartbeat from it", f.fencer.Window)

	return s
}
