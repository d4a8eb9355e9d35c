// Package scalein takes stores offline and follows them to a target phase. It implements scale-in, and the
// resumption of its job.
package scalein

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/placement"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/observe/sampling"
	"ebb/internal/operation/drain"
	"ebb/internal/operation/prune"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options configure [Run].
type Options struct {
	// Names are the names that selected the stores.
	Names []string
	// ToNames select the stores that should receive the Regions. Run resolves them to [job.Intent.To].
	ToNames []string
	// Risks name the refusals to override.
	Risks []string

	Runtime
}

// Runtime are the options that belong to one process, and are not stored in a job.
type Runtime struct {
	// Timeout ends the wait; 0 means never. Interval is the time between two polls of PD.
	Timeout, Interval time.Duration
	// Confirmed is [prune.Options.Confirmed].
	Confirmed []prune.HostDir
}

// operation is one run of a scale-in.
type operation struct {
	// Intent is that of the request.
	job.Intent
	Runtime

	request *reconcile.JobRequest
	// forecast is that of the plan, or nil.
	forecast *placement.Forecast

	monitor   *drain.Monitor
	throttler *drain.Throttler
	tuner     *drain.Tuner
	pruner    *prune.Pruner
	edits     *editRepeater
}

// tasks returns the tasks of a scale-in, in order. The reconciler stops at the target phase.
func (o *operation) tasks() []reconcile.Task {
	return []reconcile.Task{
		o.throttler.Task(),
		{Name: "set-offline", Due: o.nextToLeave, Run: o.setOffline, Refresh: true},
		o.monitor.WaitForTombstone(o.Target),
		o.monitor.Unblock(),
		o.tuner.Task(),
		o.tuner.RestoreTask(),
		o.edits.task(),
		o.pruner.Task(),
	}
}

// Run scales in the named stores. It continues the job of those that have one.
func Run(ctx context.Context, r *reconcile.Reconciler, intent job.Intent, opts Options) error {
	sess := r.Session()

	jobs, err := r.LoadJobs(ctx)
	if err != nil {
		return err
	}

	find := r.FindUnremovedStores
	if intent.Target == job.Removed {
		find = r.FindUnremoved
	}

	nodes, err := find(ctx, jobs, opts.Names)
	if err != nil {
		return err
	}

	if len(nodes) == 0 {
		r.Env().Resultf("nothing left to do")
		return nil
	}

	if intent.To, err = findTargets(sess, opts.ToNames, nodes); err != nil {
		return err
	}

	// Only the wait verifies that no Region remains on a Tombstone store.
	if intent.Target == job.Offline && !slices.ContainsFunc(nodes, func(n topology.Node) bool { return !n.Store.Gone() }) {
		intent.Target = job.Tombstone
	}

	request, err := r.NewJobRequest(ctx, jobs, reconcile.Selection{Intent: intent, Names: opts.Names, Nodes: nodes, Risks: opts.Risks})
	if err != nil || len(request.Nodes) == 0 {
		return err
	}

	previous := cmp.Or(request.Decision.Job, new(job.Job))

	// A job that has started must continue regardless of the state of its target stores.
	added := lists.Where(intent.To, func(id cluster.StoreID) bool {
		hasTarget := func(j *job.Job) bool { return slices.Contains(j.Spec.To, id) }

		return slices.ContainsFunc(request.Nodes, func(n topology.Node) bool {
			return !n.Store.Gone() && !slices.ContainsFunc(jobs.Find(change.OpScaleIn, n), hasTarget)
		})
	})

	if err := checkTargetsUsable(sess, jobs, added); err != nil {
		return err
	}

	if to := previous.Spec.To; len(to) > 0 && len(intent.To) == 0 && limits.CheckSupported(sess.Snap) == nil {
		sess.Env.Warnf("an earlier run migrated the Regions to %s, but this run lets PD choose; to keep those targets, add %v",
			cluster.StoresText(to), advice.To(to...))
	}

	return RunRequest(ctx, r, request, opts.Runtime)
}

// checkTargetsUsable returns an error if a target store cannot receive Regions now, or would not keep them.
func checkTargetsUsable(sess *session.Session, jobs *reconcile.Jobs, targets []cluster.StoreID) error {
	for _, id := range targets {
		s := sess.Snap.Store(id)

		if s.State != cluster.Up {
			return newTargetError(sess, s, "it is "+s.StateName)
		}

		if s.Silent(sess.Snap.ReadAt) {
			return failure.InvalidInput.Wrap(fmt.Errorf("%s cannot be a target store: PD receives no heartbeats from it", s),
				"start the store, or specify another one")
		}

		if found := jobs.Find(change.OpScaleIn, topology.Node{Store: s}); len(found) > 0 {
			return failure.InvalidInput.Wrap(fmt.Errorf("%s cannot be a target store: it is queued for a scale-in in job %s", s, found[0].ID),
				"specify another store, or remove it from the job: %v", advice.CancelOffline.On(sess.ClusterArgs, id))
		}
	}

	return nil
}

// removesDeadStores reports whether the command names only dead stores.
func (o *operation) removesDeadStores() bool {
	return o.request.Command.RemovesDeadStores
}

// continuesJob reports whether an earlier run has stored the job.
func (o *operation) continuesJob() bool { return o.request.Decision.IsRepeated }

func (o *operation) isUnattended() bool {
	return o.Target == job.Removed || o.OneByOne || len(o.To) > 0
}

// RunRequest runs the request of a new scale-in, or of one that is resumed.
func RunRequest(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest, runtime Runtime) error {
	o, nodes := &operation{Intent: request.Command.Intent, Runtime: runtime, request: request}, request.Nodes
	isUnattended := o.isUnattended() || hasPausedQueue(ctx, r.Session(), nodes)

	var resume advice.Advice // ebb watch would not start stores, prune them, cordon stores or set the speed
	if !isUnattended && o.Speed == job.DefaultSpeed {
		resume = drain.AdviseWatching(r.Session(), nodes)
	}

	o.monitor = &drain.Monitor{Operation: change.OpScaleIn, Interval: o.Interval, WithoutEbb: o.describeDependentWork(len(nodes) > 1)}
	o.throttler = drain.NewThrottler(o.monitor, o.removesDeadStores())
	o.edits = &editRepeater{target: o.Target, isSettled: make(map[edit]bool)}
	o.tuner = drain.NewTuner(&r.Session().Env, o.monitor, o.Speed)
	o.pruner = &prune.Pruner{Options: prune.Options{Confirmed: o.Confirmed}, Request: o.request, Unattended: true}

	started := r.Session().Env.Now()

	err := r.Run(ctx, reconcile.Operation{
		Name:           change.OpScaleIn,
		Target:         o.Target,
		AuditTarget:    o.Target.String(),
		Job:            o.request,
		Propose:        o.propose,
		Tasks:          o.tasks(),
		Finish:         o.edits.finish,
		Unattended:     isUnattended,
		SkipsCancelled: true,
		Timeout:        o.Timeout,
		Resume:         resume,
	}, nodes)

	// Someone can have paused a store before it has started.
	if resumable, ok := errors.AsType[*reconcile.ResumableError](err); ok && !resume.IsZero() {
		ctx, end := reconcile.CleanupContext(ctx)
		defer end()

		if hasPausedQueue(ctx, r.Session(), nodes) {
			resumable.Resume = advice.Advice{}
		}
	}

	o.conclude(ctx, r, started, err)

	return err
}

// describeDependentWork returns a clause for each option that has no effect without this process.
func (o *operation) describeDependentWork(hasQueuedStores bool) (clauses []string) {
	if o.OneByOne && hasQueuedStores {
		clauses = append(clauses, "no queued store starts")
	}

	if len(o.To) > 0 {
		clauses = append(clauses, "PD chooses the target stores")
	}

	if o.Speed != job.DefaultSpeed {
		clauses = append(clauses, drain.WithoutTuner)
	}

	if o.Target == job.Removed {
		clauses = append(clauses, "nothing is pruned")
	}

	return clauses
}

// conclude reports how things stand after the operation has ended with err.
func (o *operation) conclude(ctx context.Context, r *reconcile.Reconciler, started time.Time, err error) {
	sess, stores := r.Session(), r.Stores().In(o.Target)

	stopped := o.describeDependentWork(len(r.Stores().In(job.Pending)) > 0)
	if failure.KindOf(err) == failure.InProgress && len(stopped) > 0 {
		r.Env().Remarkf("without ebb, %s", humanize.JoinAnd(stopped))
	}

	switch {
	case o.Target == job.Removed:
		o.pruner.Conclude(ctx, r, err)

	case err != nil, len(stores) == 0: // the error has the state of each store

	case o.Target == job.Offline:
		sampling.SampleStores(&sess.Env, sampling.ScalingIn, sess.Snap, stores.IDs())
		o.reportOffline(r, stores)

	default:
		drain.ReportTombstones(ctx, r, started)
	}
}

// reportOffline reports the stores that are Offline, and whether their Regions are leaving.
func (o *operation) reportOffline(r *reconcile.Reconciler, stores reconcile.Stores) {
	env, sess := r.Env(), r.Session()

	if paused := stores.Where(r.IsPaused); len(paused) > 0 {
		env.Resultf("%s Offline, and the migration is paused", paused.WithVerb())
	}

	switch rest := stores.Except(r.IsPaused); {
	case len(rest) == 0:
	case o.forecast == nil, o.forecast.Regions == 0:
		env.Resultf("%s Offline", rest.WithVerb())
	case o.forecast.CountBlocked(0) > 0:
		env.Resultf("%s Offline, but %s cannot migrate", rest.WithVerb(), humanize.Plural(o.forecast.CountBlocked(0), "Region"))
		env.NextStepf("for the causes and their remediation: %v", advice.Diagnose.On(sess.ClusterArgs))
	case o.forecast.DropsAllPeers:
		env.Resultf("%s Offline, and PD is dropping the peers", rest.WithVerb())
	default:
		env.Resultf("%s Offline, and PD is migrating the Regions", rest.WithVerb())
	}

	env.NextStepf("to watch the migration: %v", drain.WatchCommand(sess, stores.Nodes()))
}
