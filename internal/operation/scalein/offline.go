package scalein

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/check"
	"ebb/internal/operation/drain"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PruningPlan is the plan of a scale-in that also deletes the data.
type PruningPlan struct {
	*change.Plan
	// Teardowns lists the paths and units that may be deleted for each store.
	Teardowns []PlannedTeardown `json:"teardowns,omitempty"`
}

// PlannedTeardown lists the paths and units that may be deleted with a store once it is Tombstone.
type PlannedTeardown struct {
	// Store is the ID of the store, or its tiup ID if PD has no record of it.
	Store string `json:"store"`
	Node  string `json:"node"`
	Host  string `json:"host"`
	// Deletions lists the directories and exporter units that may be removed from the host.
	Deletions []string  `json:"deletions"`
	Actor     string    `json:"actor"` // user@host
	Since     time.Time `json:"since"`
}

// propose returns the plan for all stores, which needs the one confirmation.
func (o *operation) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	all := p.Stores
	leaving := all.Except(reconcile.Store.HasLeft)

	switch {
	case len(leaving) > 0:
	case o.Target == job.Removed:
		return o.pruner.Propose(ctx, p)
	default:
		p.Session.Env.Notef("%s already Tombstone", humanize.PluralWithVerb(len(all), "store", "is", "are"))

		if p.IsDryRun() {
			return nil, reconcile.ErrDryRun
		}

		return nil, nil
	}

	p.WarnOfTiupRestart(ctx)

	offline, err := o.planOffline(ctx, p, leaving, o.request.Spec(all))
	if err != nil {
		return nil, err
	}

	o.forecast = offline.Plan.Forecast
	drain.PlanSpeed(ctx, p.Session, offline.Plan, o.forecast, o.Speed, o.removesDeadStores())

	// The tasks check each store when it starts, so one store that cannot start does not stop the rest of its job.
	startsSeparately := o.continuesJob() && o.Target != job.Offline && (o.isQueue(leaving) || hasBothStates(all))

	var laterRefusal error
	if startsSeparately {
		laterRefusal = postponeRefusals(offline.Plan)
	}

	if len(o.targets(p.Session.Snap)) > 0 && offline.Plan.Err() == nil {
		offline.Plan.Findings = append(offline.Plan.Findings, throttle.WarnIfSuspended(ctx, p.Session)...)
	}

	confirmation := o.confirmation(offline.Plan, leaving)
	confirmation.Spec = o.request.Spec(all)
	confirmation.LaterRefusal = laterRefusal
	confirmation.Leaving = all.IDs()
	confirmation.HasStarted = !slices.ContainsFunc(all, reconcile.Store.IsUp)
	confirmation.Plan.View.HasStarted = confirmation.HasStarted
	confirmation.Plan.View.WithoutEbb = o.monitor.WithoutEbb

	if o.Target == job.Removed {
		if err := o.addDeletions(ctx, p, confirmation); err != nil {
			return nil, err
		}
	}

	confirmation.Plan.View.Targets = o.describeTargets(p.Session, confirmation.Plan, leaving)

	isPaused := o.addPause(ctx, p.Session, confirmation.Plan, leaving)
	if o.startsNow(leaving, isPaused) && !startsSeparately {
		confirmation.Change = offline
	}

	return confirmation, nil
}

// hasBothStates reports whether some of the stores are Up, and others are not.
func hasBothStates(stores reconcile.Stores) bool {
	up := len(stores.Where(reconcile.Store.IsUp))
	return up > 0 && up < len(stores)
}

// postponeRefusals turns the failed checks of a plan into warnings. They still refuse a store when it is to start.
// It returns the refusal if that will not be retried.
func postponeRefusals(plan *change.Plan) error {
	refusal := change.CheckFindings(plan.Command, slices.Clone(plan.Findings))

	for i, f := range plan.Findings {
		if finding.Verdict([]finding.Finding{f}) != finding.OK {
			plan.Findings[i].Result = finding.Warning
			plan.Findings[i].Summary = "a queued store may not be able to start: " + f.Summary
		}
	}

	if !isLastingRefusal(refusal) {
		return nil
	}

	return refusal
}

func (o *operation) isQueue(leaving reconcile.Stores) bool { return o.OneByOne && len(leaving) > 1 }

// startsNow reports whether the stores leave right after the approval. Otherwise the task set-offline starts them,
// after the limits are lowered and the pause has ended. isPaused is set if a store has a pause.
func (o *operation) startsNow(leaving reconcile.Stores, isPaused bool) bool {
	if o.Target == job.Offline { // the command lowers no limit, and waits only for a store that may not start yet
		return !isPaused || !slices.ContainsFunc(leaving, reconcile.Store.IsUp)
	}

	return !isPaused && !o.isQueue(leaving) && len(o.To) == 0
}

func (o *operation) confirmation(plan *change.Plan, leaving reconcile.Stores) *reconcile.Confirmation {
	question := "Take " + cluster.StoresText(leaving.IDs()) + " offline"

	if !slices.ContainsFunc(leaving, reconcile.Store.IsUp) {
		question = "Continue the scale-in"

		if o.Speed != job.DefaultSpeed {
			plan.SetFollowUp("ebb will control the speed until the scale-in finishes.")
		} else if o.Target.HasReached(job.Tombstone) {
			plan.SetFollowUp("ebb will wait, and intervene if the migration stalls without a cause.")
		}
	}

	if o.isQueue(leaving) {
		plan.SetFollowUp("The stores will be taken offline one at a time.")
		plan.View.SequentialStores = len(leaving)
		question += ", one by one"
	}

	return &reconcile.Confirmation{Plan: plan, Question: question + "?"}
}

// addDeletions extends a confirmation to the teardown of all stores of a pass.
func (o *operation) addDeletions(ctx context.Context, p *reconcile.Pass, c *reconcile.Confirmation) error {
	entries, recordIdentity, err := o.pruner.Preview(ctx, p, c.Plan)
	if err != nil {
		return err
	}

	env, document := &p.Session.Env, PruningPlan{Plan: c.Plan}

	for _, s := range entries {
		if s.Host != "" {
			document.Teardowns = append(document.Teardowns, PlannedTeardown{
				Store: s.Key(), Node: s.Node, Host: s.Host, Deletions: s.Deletions,
				Actor: env.Actor, Since: p.Session.Now().UTC().Truncate(time.Second),
			})
		}
	}

	names := lists.Map(p.Stores, func(s reconcile.Store) string { return s.Node.Name() })

	phrase := reconcile.NewNodePhrase("apply this plan and delete the data", names...)
	if !slices.ContainsFunc(entries, func(s job.StoreSpec) bool { return len(s.Deletions) > 0 && !s.KeepData }) {
		phrase.Action = "apply this plan"
	}

	c.Document, c.Phrases = document, []reconcile.Phrase{phrase}
	c.Spec.Stores, c.OnApproved = entries, recordIdentity

	return nil
}

// nextToLeave selects the stores to take offline now. One by one, a store waits for those before it, and
// for those that an earlier run has started.
func (o *operation) nextToLeave(stores reconcile.Stores) reconcile.Stores {
	queued := stores.In(job.Pending).Except(reconcile.Store.HasLeft)
	started := queued.Except(reconcile.Store.IsUp)
	queued = queued.Where(func(s reconcile.Store) bool { return !s.IsUp() || o.throttler.MayStart(s) })

	switch {
	case len(started) > 0:
		return started
	case !o.OneByOne || len(queued) == 0:
		return queued
	case len(stores.In(job.Offline)) == 0:
		return queued[:1]
	}

	return nil
}

// setOffline takes queued stores offline. Hours can have passed since the approval, so it checks them again.
func (o *operation) setOffline(ctx context.Context, p *reconcile.Pass) reconcile.Result {
	c, err := o.planOffline(ctx, p, p.Stores, p.Spec())
	if err == nil {
		err = p.Apply(ctx, c)
	}

	switch {
	case errors.Is(err, reconcile.ErrPaused):
		return reconcile.Wait(limits.Interval)
	case isLastingRefusal(err):
		return reconcile.Fail(err)
	case err != nil:
		return reconcile.Retry(err)
	}

	return reconcile.Done()
}

// isLastingRefusal reports whether err refuses stores for a reason that outlasts a wait: a refusal by PD, or only
// risks. While the cluster is degraded, the other risks can be effects of that.
func isLastingRefusal(err error) bool {
	refused, ok := errors.AsType[*change.RefusedError](err)
	if !ok || refused.IsInconclusive() {
		return false
	}

	if slices.ContainsFunc(refused.Findings, diagnose.IsRefusedByPD) {
		return true
	}

	return !slices.ContainsFunc(refused.Findings, func(f finding.Finding) bool {
		mayPass := f.Risk == "" || f.Risk == check.RiskDegraded
		return f.Blocks() && mayPass
	})
}

// planOffline checks stores together, and returns the change that takes them offline.
func (o *operation) planOffline(
	ctx context.Context, p *reconcile.Pass, stores reconcile.Stores, spec job.Spec,
) (*reconcile.Change, error) {
	sess := p.Session

	req := evidence.NewRequest(ctx, sess, stores.Nodes())
	req.EvictLeader, req.Risks = spec.EvictLeader, spec.AcceptedRisks
	req.Watched, req.RemovesDeadStores = o.Target.HasReached(job.Tombstone), o.removesDeadStores()

	if err := checkMarkable(p, stores); err != nil {
		if !o.removesDeadStores() {
			return nil, err
		}

		p.WarnOnce("%v; the scale-in continues without the offline mark in the topology", err)

		req.Topology = ""
	}

	builder, err := o.plan(ctx, p, req)
	if err != nil {
		return nil, err
	}

	plan := builder.Plan
	startsStore := slices.ContainsFunc(stores, reconcile.Store.IsUp)
	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return o.recheck(ctx, p, builder, startsStore) }

	verify := func(ctx context.Context) error {
		if o.Target == job.Offline && plan.PendingSteps() > 0 { // else the monitor verifies it
			if err := verifyLeaving(ctx, p, stores); err != nil {
				return err
			}
		}

		p.Advance(job.Offline, stores)

		return nil
	}

	return &reconcile.Change{Plan: plan, Verify: verify}, nil
}

// checkMarkable returns why tiup's offline mark cannot be written for stores now, or nil.
func checkMarkable(p *reconcile.Pass, stores reconcile.Stores) error {
	if p.Session.File == nil {
		return nil
	}

	return cmp.Or(p.Session.File.CheckScaleOut(), p.CheckEditable(stores, false))
}

// plan runs the preflight checks on the snapshot of the session, and returns the builder of the finished plan.
func (o *operation) plan(ctx context.Context, p *reconcile.Pass, req preflight.Request) (*preflight.Builder, error) {
	sess, opts := p.Session, diagnose.CollectOptions{Preflight: true, IsRoutine: !req.RemovesDeadStores}
	opts.Stores = lists.Map(req.Targets, func(t preflight.Target) cluster.StoreID { return t.StoreID })

	ev, err := evidence.Collect(ctx, sess, withTargets(sess.Snap, opts.Stores, o.targets(sess.Snap)), opts)
	if err != nil {
		return nil, err
	}

	builder := buildOfflinePlan(sess.Snap, diagnose.Run(ev), req, probe.NoteMachineNeeds(ctx, sess, p.Stores.Nodes())...)
	plan := builder.Plan
	prepareLimitsFirst(plan, p.LimitController())

	// This command restores such a limit, and the notes of the plan say so.
	plan.Findings = slices.DeleteFunc(plan.Findings, func(f finding.Finding) bool {
		return f.Name == diagnose.OwnLimitName && f.Variant == diagnose.UnwantedLimit
	})

	directToTargets(plan, o.targets(sess.Snap))

	if o.Speed != job.DefaultSpeed {
		// A note is not needed if this command remedies it.
		plan.Findings = slices.DeleteFunc(plan.Findings, func(f finding.Finding) bool {
			return f.Result == finding.Note && f.Remediation.Recommends(advice.Tune, advice.Speed(string(job.AutoSpeed)))
		})
	}

	return builder, nil
}

// prepareLimitsFirst makes each step that takes a store offline first end the temporary limits of that store,
// which a cancellation would otherwise make permanent.
func prepareLimitsFirst(plan *change.Plan, controller *limits.Controller) {
	for i, step := range plan.Steps {
		if step.Kind != change.StepSetOffline {
			continue
		}

		plan.Steps[i].Do = func(ctx context.Context) (string, error) {
			if err := controller.PrepareOffline(ctx, step.StoreID); err != nil {
				return "", err
			}

			return step.Do(ctx)
		}
	}
}

// verifyLeaving returns an error if PD shows one of the stores as Up. PD has accepted the change, so a
// read error is ignored.
func verifyLeaving(ctx context.Context, p *reconcile.Pass, stores reconcile.Stores) error {
	records, _, _ := p.Session.PD.Stores(ctx)

	for _, s := range records {
		if s.State == cluster.Up && len(stores.WithID(s.ID)) > 0 {
			return failure.Cancelled.Wrap(fmt.Errorf("%s is Up again: another tool cancelled its scale-in", &s), "")
		}
	}

	return nil
}
