package forceremove

import (
	"context"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/host/monitoring"
	"ebb/internal/operation/fence"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// This file has all Prometheus code of force-remove. A failed edit is only a warning.

// A targetEditor builds the steps that remove scrape targets. [monitoring.Editor] implements it.
type targetEditor interface {
	// HasServers reports whether there is a server to edit.
	HasServers() bool
	// Step returns the step that removes targets together with the store of d.
	Step(d *host.Deployment, targets []string) change.Step
}

func newTargetEditor(p *reconcile.Pass, hostCluster *host.Cluster) targetEditor {
	return monitoring.NewEditor(hostCluster, p.WarnOnce)
}

// removesTargets reports whether the plan removes the targets of a store from Prometheus. ebb resume
// does not add that to a job.
func (o *removal) removesTargets(hostCluster *host.Cluster, s reconcile.Store) bool {
	if o.KeepMonitoring || s.Node.Instance == nil || !monitoring.IsDeployed(hostCluster.Topology) {
		return false
	}

	if o.request.Resumed == nil {
		return true
	}

	entry := s.In(&o.request.Resumed.Spec)

	return entry == nil || entry.RemoveTargets
}

// leavesTopology reports whether the plan removes the node of a store. The node stays, and needs its targets, if
// a new TiKV has its address.
func (p *planner) leavesTopology(s reconcile.Store) bool {
	return slices.ContainsFunc(p.all, func(one *fence.Store) bool { return one.StoreID == s.ID && one.Finished })
}

// addTargetSteps adds the steps that remove the stores from Prometheus once they are Tombstone, and
// approves them in spec. The exporters of a host lose their targets with its last node.
func (o *removal) addTargetSteps(editor targetEditor, stores reconcile.Stores, spec *job.Spec) {
	hostCluster := o.planner.cluster

	var (
		steps []change.Step
		gone  []string
	)

	for _, s := range stores {
		if !o.planner.leavesTopology(s) || !o.removesTargets(hostCluster, s) {
			continue
		}

		d := hostCluster.DeploymentOf(&s.Node)
		gone = append(gone, d.Node)
		planned, goneWithIt := listTargets(&d, hostCluster.Topology, gone), gone

		step := editor.Step(&d, planned)
		step.Text = "once Tombstone, " + step.Text
		step.Do = func(ctx context.Context) (string, error) { // the host can have got a new node during the wait
			current := listTargets(&d, hostCluster.ReloadTopology(), goneWithIt)
			isStillRemovable := func(target string) bool { return slices.Contains(current, target) }

			return editor.Step(&d, lists.Where(planned, isStillRemovable)).Do(ctx)
		}

		s.In(spec).RemoveTargets = true

		if editor.HasServers() {
			steps = append(steps, step)
		}
	}

	o.plan.Forget.Steps = slices.Concat(steps, o.plan.Forget.Steps)
	o.plan.Steps = slices.Concat(o.plan.WriteOff.Steps, o.plan.Forget.Steps)
}

// listTargets returns the targets of a store. It adds those of the host, unless the exporters are still needed
// after the nodes have left t.
func listTargets(d *host.Deployment, t *topology.Topology, nodes []string) []string {
	gone := make(map[*topology.Instance]bool)
	for _, node := range nodes {
		gone[t.Instance(node)] = true
	}

	units := topology.PlanDeletion(t, d.Instance, gone, d.Cluster.Tenants, nil).ExporterUnits

	return append(d.Instance.MetricsAddresses(), monitoring.HostTargets(t, d.Instance.Host, units)...)
}

// dropUnapprovedTargetSteps applies a change of the job that was made during the wait.
func (o *removal) dropUnapprovedTargetSteps(spec *job.Spec) {
	o.plan.Forget.Steps = slices.DeleteFunc(o.plan.Forget.Steps, func(step change.Step) bool {
		entry := spec.Store(step.StoreID, "")
		return step.Kind == change.StepRemoveTargets && (entry == nil || !entry.RemoveTargets)
	})
}

// describeKeptTargets returns a reminder of the targets that Prometheus still scrapes after the plan, or "".
func (p *planner) describeKeptTargets(spec *job.Spec) string {
	keepsTargets := slices.ContainsFunc(p.all, func(one *fence.Store) bool {
		entry := spec.Store(one.StoreID, "")
		return one.Finished && (entry == nil || !entry.RemoveTargets)
	})
	if !keepsTargets || !monitoring.IsDeployed(p.cluster.Topology) {
		return ""
	}

	return monitoring.DescribeKeptNodes(p.cluster.Topology)
}
