package fence

import (
	"slices"

	"ebb/internal/change"
	"ebb/internal/host"
	"ebb/internal/job"
	"ebb/internal/monitoring"
	"ebb/internal/reconcile"
)

// removesTargets reports whether the plan removes the targets of a store from Prometheus. Only a person
// can add that to an earlier job.
func (o *removal) removesTargets(site *host.Site, s reconcile.Store) bool {
	if o.KeepMonitoring || s.Node.Instance == nil || !monitoring.IsDeployed(site.Inventory) {
		return false
	}

	if o.earlier == nil {
		return true
	}

	entry := s.In(o.earlier)

	return entry == nil || entry.RemoveTargets
}

// addTargetSteps adds the steps that remove the stores from Prometheus once they are Tombstone, and
// approves them in spec. The exporters are not removed, so the targets of the hosts stay.
func (o *removal) addTargetSteps(p *reconcile.Pass, site *host.Site, spec *job.Spec) {
	editor := &monitoring.Editor{Site: site, Warn: p.WarnOnce}

	var steps []change.Step

	for _, s := range p.Stores {
		if o.removesTargets(site, s) {
			d := site.DeploymentOf(&s.Node)
			step := editor.Step(&d, monitoring.StoreTargets(d.Instance))
			step.Text = "once Tombstone, " + step.Text
			steps = append(steps, step)
			s.In(spec).RemoveTargets = true
		}
	}

	o.plan.Forget.Steps = slices.Concat(steps, o.plan.Forget.Steps)
	o.plan.Steps = slices.Concat(o.plan.WriteOff.Steps, o.plan.Forget.Steps)
}

// dropUnapprovedTargetSteps applies a change of the job that was made during the wait.
func (o *removal) dropUnapprovedTargetSteps(spec *job.Spec) {
	o.plan.Forget.Steps = slices.DeleteFunc(o.plan.Forget.Steps, func(step change.Step) bool {
		entry := spec.Store(step.StoreID, "")
		return step.Kind == change.StepRemoveTargets && (entry == nil || !entry.RemoveTargets)
	})
}
