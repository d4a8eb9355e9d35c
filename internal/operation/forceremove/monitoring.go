package forceremove

import (
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/host/monitoring"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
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

// scrapeTargets has the Prometheus targets to remove with each store. A store without an entry stays in Prometheus.
type scrapeTargets map[cluster.StoreID][]string

// selectMonitored returns the leaving nodes whose targets are removed. ebb resume does not add that to a job.
func (o *removal) selectMonitored(t *topology.Topology) []topology.Node {
	if o.request.Command.KeepMonitoring || !monitoring.IsDeployed(t) {
		return nil
	}

	return lists.Where(o.leaving, func(n topology.Node) bool {
		if o.request.Resumed == nil {
			return true
		}

		entry := reconcile.EntryOf(&o.request.Resumed.Spec, n)

		return entry == nil || entry.RemoveTargets
	})
}

// listTargets returns the targets of nodes that leave t. The exporters of a host lose their targets with its last node.
func listTargets(hostCluster *host.Cluster, t *topology.Topology, nodes []topology.Node) scrapeTargets {
	targets := make(scrapeTargets)
	gone := make(map[*topology.Instance]bool)

	for _, n := range nodes {
		in := n.Instance
		gone[t.Instance(in.ID)] = true
		units := topology.PlanDeletion(t, in, gone, hostCluster.Tenants, nil).ExporterUnits
		targets[n.Store.ID] = append(in.MetricsAddresses(), monitoring.HostTargets(t, in.Host, units)...)
	}

	return targets
}

// approve records in spec which stores lose their targets.
func (targets scrapeTargets) approve(spec *job.Spec) {
	for id := range targets {
		spec.Store(id, "").RemoveTargets = true
	}
}

// narrow returns the targets that spec still approves, and that are also in current.
func (targets scrapeTargets) narrow(spec *job.Spec, current scrapeTargets) scrapeTargets {
	narrowed := make(scrapeTargets)

	for id, shown := range targets {
		if entry := spec.Store(id, ""); entry != nil && entry.RemoveTargets {
			narrowed[id] = lists.Where(shown, func(target string) bool { return slices.Contains(current[id], target) })
		}
	}

	return narrowed
}

// addStep adds the step that removes the targets of a store, if it has an entry and there is a server to edit.
func (targets scrapeTargets) addStep(plan *change.Plan, editor targetEditor, d *host.Deployment) {
	if own, ok := targets[d.StoreID]; ok && editor.HasServers() {
		step := editor.Step(d, own)
		step.Text = "once Tombstone, " + step.Text
		plan.Add(step)
	}
}

// remindOfMonitoring prints the tiup command that updates Prometheus, if a node has left without its targets.
func (o *removal) remindOfMonitoring(sess *session.Session, removed scrapeTargets) {
	if len(removed) < len(o.leaving) && monitoring.IsDeployed(sess.Topology) {
		sess.Env.NextStepf("%s", monitoring.DescribeKeptNodes(sess.Topology))
	}
}
