package throttle

import (
	"context"
	"errors"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/evidence"
	"ebb/internal/operation/drain"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// SpeedOptions configure [SpeedUp].
type SpeedOptions struct {
	// Names select the stores; nil for all.
	Names []string
	// Speed is job.AutoSpeed or job.MaxSpeed.
	Speed job.Speed
	// Timeout ends the wait; 0 means never. Interval is the time between two polls of PD.
	Timeout, Interval time.Duration
}

// SpeedUp sets the speed of running scale-ins, and waits until the stores that are leaving now are Tombstone.
// It creates no job: the limits expire soon after the process ends.
func SpeedUp(ctx context.Context, r *reconcile.Reconciler, opts SpeedOptions) error {
	sess := r.Session()

	if len(sess.LeavingNodes()) == 0 {
		start := advice.ScaleIn.On(sess.ClusterArgs).WithNodes("NODE").With(advice.Speed(string(opts.Speed)))
		return failure.Refused.New("tune: no store is being scaled in", "to start a scale-in: %v", start)
	}

	nodes, err := findActive(ctx, sess, change.OpTune, opts.Names)
	if err != nil {
		return err
	}

	isLeaving := func(n topology.Node) bool { return n.Store.Leaving() }
	if !slices.ContainsFunc(nodes, isLeaving) {
		return failure.Refused.New("tune: the named stores are still queued",
			"to speed up the stores before them: %v", advice.Tune.On(sess.ClusterArgs).With(advice.Speed(string(opts.Speed))))
	}

	if len(opts.Names) > 0 {
		for _, n := range lists.Without(nodes, isLeaving) {
			r.NoteUnreached(job.StoreSpec{ID: n.Store.ID, Address: n.Store.Address}, errors.New("it was still queued when this command started"))
		}
	}

	return opts.run(ctx, r, lists.Where(nodes, isLeaving))
}

func (o *SpeedOptions) run(ctx context.Context, r *reconcile.Reconciler, nodes []topology.Node) error {
	name, started := followerPrefix+"speed "+string(o.Speed), r.Env().Now()

	monitor := &drain.Monitor{Operation: name, Interval: o.Interval, WithoutEbb: []string{drain.WithoutTuner}}
	throttler := drain.NewThrottler(monitor, false) // it renews the pauses of the stores
	tuner := drain.NewTuner(r.Env(), monitor, o.Speed)

	err := r.Run(ctx, reconcile.Operation{
		Name:    name,
		Target:  job.Tombstone,
		Propose: o.propose,
		Tasks:   []reconcile.Task{throttler.Task(), monitor.WaitForTombstone(job.Tombstone), monitor.Unblock(), tuner.Task()},
		Timeout: o.Timeout,
	}, nodes)

	switch {
	case err == nil:
		drain.ReportTombstones(ctx, r, started)
	case failure.KindOf(err) == failure.InProgress:
		r.Env().Remarkf("without ebb, %s", drain.WithoutTuner)
	}

	return err
}

// propose returns a plan without steps. Its warnings are the reasons why the speed would have no effect.
func (o *SpeedOptions) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	sess, ids := p.Session, p.Stores.IDs()

	report, err := evidence.Diagnose(ctx, sess, sess.Snap, diagnose.CollectOptions{Stores: ids, Preflight: true})
	if err != nil {
		return nil, err
	}

	plan := preflight.NewBuilder(change.OpTune, sess.Snap, new(evidence.NewRequest(ctx, sess, p.Stores.Nodes()))).Plan
	plan.Replicas, plan.Forecast = report.Replicas, report.Forecast
	plan.Findings = WarnOfPause(sess.Limits(ctx, sess.Snap), sess, ids)

	if f := report.Forecast; f != nil {
		plan.Estimate = placement.EstimateOf(f.MinDuration, f.LimitBottleneck)
	}

	for _, cause := range diagnose.TopBlockingCauses(report) {
		cause.Result = finding.Warning
		plan.Findings = append(plan.Findings, cause)
	}

	drain.PlanSpeed(ctx, sess, plan, report.Forecast, o.Speed, false)
	plan.SetFollowUp("ebb will control the speed until the scale-in finishes.")

	c := reconcile.NewConfirmation(plan, "Speed up the scale-in?")
	c.Spec = job.Spec{Stores: p.Stores.Specs(job.Tombstone), Speed: o.Speed}
	c.Change.Verify = func(context.Context) error {
		p.Advance(job.Offline, p.Stores)
		return nil
	}

	return c, nil
}

// WarnOfPause returns a warning if a pause is in force for some of the stores, so that a higher speed has no effect.
func WarnOfPause(own *limits.State, sess *session.Session, leaving []cluster.StoreID) []finding.Finding {
	paused := lists.Where(leaving, func(id cluster.StoreID) bool {
		status, _ := own.StatusOf(id)
		return status.Effect == limits.InForce
	})
	if len(paused) == 0 {
		return nil
	}

	return []finding.Finding{{
		Name:        "paused",
		Result:      finding.Warning,
		Stores:      paused,
		Summary:     "the speed has no effect while the scale-in of " + cluster.StoresText(paused) + " is paused",
		Remediation: advice.New("first end the pause: %v", advice.Resume.On(sess.ClusterArgs, paused...)),
		SpeedOnly:   true,
	}}
}
