package prune

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/host/monitoring"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// This file has all Prometheus code of prune. No deletion depends on its outcome: a failed edit is a
// warning.

// A targetEditor builds the steps that remove scrape targets. [monitoring.Editor] implements it.
type targetEditor interface {
	// HasServers reports whether there is a server to edit.
	HasServers() bool
	// Files names the configuration files that the steps edit.
	Files() string
	// Step returns the step that removes targets together with the store of d.
	Step(d *host.Deployment, targets []string) change.Step
	// RetrySteps returns the steps that repeat the failed edits of earlier runs.
	RetrySteps(ctx context.Context) []change.Step
}

// newTargetEditor returns the editor for the plan of a pass. It leaves out the servers on the unreachable machines that
// the plan abandons.
func newTargetEditor(p *reconcile.Pass, planner *planner) targetEditor {
	lost := lists.Where(planner.Teardowns, (*teardown).isDestroyed)
	hosts, _ := locations(lost)

	return monitoring.NewEditor(planner.Cluster, p.WarnOnce, hosts...)
}

// mayRemoveTargets reports whether the cluster has a Prometheus server, and the command allows an edit.
func (pr *Pruner) mayRemoveTargets(t *topology.Topology) bool {
	return !pr.Request.Command.KeepMonitoring && monitoring.IsDeployed(t)
}

// noteKeptTargets records for remindOfMonitoring whether a removed node stays in Prometheus.
func (pr *Pruner) noteKeptTargets(p *reconcile.Pass, planner *planner) {
	for _, s := range p.Stores {
		if s.Node.Instance != nil && !planner.Scopes[keyOf(s)].RemoveTargets {
			pr.keptTargets.Store(true)
		}
	}
}

// remindOfMonitoring prints the tiup command that updates Prometheus, if nodes were removed without that edit.
func (pr *Pruner) remindOfMonitoring(r *reconcile.Reconciler) {
	if t := r.Session().Topology; pr.keptTargets.Load() && monitoring.IsDeployed(t) {
		r.Env().NextStepf("%s", monitoring.DescribeKeptNodes(t))
	}
}

func (td *teardown) removesTargets() bool {
	return td.scope().RemoveTargets && td.planner.Monitoring.HasServers()
}

// storeTargets returns the targets of the store that the plan removes from Prometheus. A store outside the
// topology has none: its ports would come from etcd, and its targets were removed with its node.
func (td *teardown) storeTargets() []string {
	if !td.removesTargets() || !td.isInTopology() {
		return nil
	}

	return td.Instance.MetricsAddresses()
}

// hostTargets returns the targets of the exporters that are removed with the store.
func (td *teardown) hostTargets() []string {
	if !td.removesTargets() {
		return nil
	}

	return monitoring.HostTargets(td.Cluster.Topology, td.Instance.Host, td.deletionPlan.ExporterUnits)
}

// leftHostTargets returns the targets of the exporters that stay on a host, although its last node leaves the topology.
// Prometheus would otherwise alert for a dead host that is no longer part of the cluster.
func (td *teardown) leftHostTargets() []string {
	if td.storeTargets() == nil || td.isForeign {
		return nil
	}

	gone := maps.Clone(td.removedFirst)

	for _, other := range lists.Without(td.planner.Teardowns, isReady) {
		delete(gone, other.Instance)
	}

	units := topology.PlanDeletion(td.Cluster.Topology, td.Instance, gone, td.Cluster.Tenants, nil).ExporterUnits

	return monitoring.HostTargets(td.Cluster.Topology, td.Instance.Host, units)
}

// addTargetStep adds the step that removes targets from Prometheus. It precedes the step that stops their
// processes, so that no alert can fire in between. It first repeats the checks of the teardown, so that
// a store that fails them stays monitored.
func (td *teardown) addTargetStep(targets []string) {
	if len(targets) == 0 {
		return
	}

	step := td.planner.Monitoring.Step(&td.Deployment, targets)

	td.addStep(step, func(ctx context.Context) error {
		_, err := td.recheckDrained(ctx)
		if err == nil && td.cleansHost() {
			err = td.runOnHost(ctx, func(context.Context) error { return nil }) // only for its checks
		}

		if _, isSkipped := errors.AsType[*change.SkipError](err); err != nil && !isSkipped {
			return err
		}

		_, err = step.Do(ctx)

		return err
	})
}

// describeTargets returns a sentence about the targets that later teardowns remove, or "".
func (p *planner) describeTargets(teardowns []*teardown) string {
	var targets []string
	for _, td := range teardowns {
		targets = lists.AppendNew(targets, td.storeTargets()...)

		if td.cleanup() == job.CleanupNow {
			targets = lists.AppendNew(targets, td.hostTargets()...)
		} else {
			targets = lists.AppendNew(targets, td.leftHostTargets()...)
		}
	}

	if len(targets) == 0 {
		return ""
	}

	return fmt.Sprintf("ebb will remove the Prometheus targets %s from %s.", strings.Join(targets, ", "), p.Monitoring.Files())
}

// retrySteps returns the steps that repeat failed edits of Prometheus. Only the plan of a prune has them,
// because no job approves them.
func (pr *Pruner) retrySteps(ctx context.Context, planner *planner) []change.Step {
	if pr.Unattended || pr.Request.Command.KeepMonitoring || pr.Request.Resumed != nil {
		return nil
	}

	return planner.Monitoring.RetrySteps(ctx)
}

// proposeRetries returns the plan with the steps of retrySteps, for a prune that has nothing else to do.
// It returns nil if there are none.
func (pr *Pruner) proposeRetries(ctx context.Context, p *reconcile.Pass, planner *planner) *reconcile.Confirmation {
	plan := change.NewPlan(change.OpPrune, p.Session.Snap)
	plan.Steps, plan.View.Title = pr.retrySteps(ctx, planner), "update Prometheus"

	switch {
	case plan.Steps != nil:
		return reconcile.NewConfirmation(plan, "Remove the targets from Prometheus?")
	case pr.hasLeftOutAll:
		p.Session.Env.Resultf("nothing else to prune")
	default:
		_, whyListed := planner.CanRemoveTombstones()
		pr.reportNothingToPrune(p, whyListed)
	}

	return nil
}
