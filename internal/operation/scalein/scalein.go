// Package scalein takes stores offline and follows them to a target phase. It implements scale-in, the
// resumption of its job, and tune apply, which controls the speed of a scale-in that is already running.
package scalein

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/tune"
	"ebb/internal/migration/window"
	"ebb/internal/observe/report"
	"ebb/internal/observe/sampling"
	"ebb/internal/observe/survey"
	"ebb/internal/operation/drain"
	"ebb/internal/operation/prune"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options configure [Run].
type Options struct {
	// Names are the names that selected the stores.
	Names []string
	// Target is job.Offline, job.Tombstone or job.Removed.
	Target      job.Phase
	OneByOne    bool
	EvictLeader bool
	Speed       job.Speed
	// Schedule sets the window and the rate cap.
	Schedule throttle.Schedule
	// ToNames select the stores that should receive the Regions, and Run resolves them to To.
	ToNames []string
	To      []cluster.StoreID
	// KeepMonitoring leaves the configuration of Prometheus unchanged.
	KeepMonitoring bool
	// Risks name the refusals to override.
	Risks []string

	Runtime
}

// Runtime are the options that belong to one process, and are not stored in a job.
type Runtime struct {
	// Timeout ends the wait; 0 means never. Interval is the time between two polls of PD.
	Timeout, Interval time.Duration
	SSH               *session.SSHOptions
}

// operation is one run of a scale-in.
type operation struct {
	Options
	// name is the command. request is nil for one that only changes the speed.
	name    string
	request *reconcile.JobRequest

	monitor  *drain.Monitor
	schedule *drain.Schedule
	tuner    *tuner
	pruner   *prune.Pruner
}

// tasks returns the tasks of a scale-in, in order. The reconciler stops at the target phase.
func (o *operation) tasks() []reconcile.Task {
	return []reconcile.Task{
		o.schedule.Task(),
		{Name: "set-offline", Due: o.nextToLeave, Run: o.setOffline, Refresh: true},
		o.monitor.WaitForTombstone(o.Target),
		o.monitor.Unblock(),
		o.tuner.task(),
		o.tuner.restoreTask(),
		o.pruner.Task(),
	}
}

// Run scales in the named stores. If an earlier run of the same command is unfinished, Run continues its
// job, and only a person's confirmation widens that job.
func Run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	jobs, err := reconcile.LoadJobs(ctx, r.Session())
	if err != nil {
		return err
	}

	nodes, err := opts.find(ctx, r.Session(), jobs)
	if err != nil {
		return err
	}

	if opts.To, err = findTargets(r.Session(), opts.ToNames, nodes); err != nil {
		return err
	}

	request, nodes := r.NewJobRequest(jobs, change.OpScaleIn, opts.Names, nodes, opts.adviceOptions()...)
	previous := request.Previous

	// A job that has started must continue regardless of the state of its target stores.
	added := lists.Without(opts.To, func(id cluster.StoreID) bool { return previous != nil && slices.Contains(previous.Spec.To, id) })
	if err := checkTargetsUsable(r.Session(), jobs, added); err != nil {
		return err
	}

	// A command with an earlier target phase must not narrow a job that another process is running.
	if previous != nil && !opts.Target.HasReached((&job.Spec{Stores: jobs.Remaining(previous)}).Target()) {
		request.Previous = nil
	}

	if request.Previous != nil {
		warnOfReplacedSchedule(ctx, r.Session(), opts.Schedule, nodes)

		if to := previous.Spec.To; len(to) > 0 && len(opts.To) == 0 {
			r.Session().Env.Warnf("an earlier run migrated the Regions to %s, but this run lets PD choose; to keep those targets, add %v",
				cluster.StoresText(to), advice.To(to...))
		}
	}

	return (&operation{Options: opts, name: change.OpScaleIn, request: request}).run(ctx, r, nodes)
}

// adviceOptions returns the options that say how far a store goes, and how its Regions migrate.
func (o *Options) adviceOptions() (options []advice.Option) {
	switch o.Target {
	case job.Removed:
		options = append(options, advice.ThenPrune)
	case job.Tombstone:
		options = append(options, advice.Wait)
	}

	if o.EvictLeader {
		options = append(options, advice.EvictLeader)
	}

	if o.Speed != job.DefaultSpeed {
		options = append(options, advice.Tune)
	}

	if o.Schedule.Window != nil {
		options = append(options, advice.Window(o.Schedule.Window.String()))
	}

	if o.Schedule.Rate > 0 {
		options = append(options, advice.Rate(o.Schedule.Rate))
	}

	if len(o.To) > 0 {
		options = append(options, advice.To(o.To...))
	}

	return options
}

// warnOfReplacedSchedule warns if the flags of a repeated command differ from the stored schedule, which
// ebb throttle can have changed since the first run.
func warnOfReplacedSchedule(ctx context.Context, sess *session.Session, flags throttle.Schedule, nodes []topology.Node) {
	if flags == (throttle.Schedule{}) {
		return
	}

	settings := sess.Limits(ctx, sess.Snap).Settings
	describe := func(id cluster.StoreID) string {
		s := settings[id]
		return throttle.Schedule{Window: s.Window, SetWindow: true, Rate: s.Rate, SetRate: true}.Describe()
	}

	var replaced []cluster.StoreID

	for _, n := range lists.Without(nodes, func(n topology.Node) bool { return n.Store.Gone() }) {
		s := settings[n.Store.ID]
		replacesWindow := flags.SetWindow && !isSameWindow(s.Window, flags.Window)
		replacesRate := flags.SetRate && s.Rate != flags.Rate

		if replacesWindow || replacesRate {
			replaced = append(replaced, n.Store.ID)
		}
	}

	for _, group := range lists.Groups(replaced, describe) {
		sess.Env.Warnf("this command replaces the current schedule of %s (%s); to keep it, use %v in place of --window and --rate",
			cluster.StoresText(group), describe(group[0]), advice.Wait)
	}
}

func isSameWindow(a, b *window.Window) bool {
	if a == nil || b == nil {
		return a == b
	}

	return a.String() == b.String()
}

// checkTargetsUsable returns an error if a target store cannot receive Regions now, or would not keep them.
func checkTargetsUsable(sess *session.Session, jobs *reconcile.Jobs, targets []cluster.StoreID) error {
	for _, id := range targets {
		s := sess.Snap.Store(id)

		if s.Silent(sess.Snap.ReadAt) {
			return failure.InvalidInput.Wrap(fmt.Errorf("%s cannot be a target store: PD receives no heartbeats from it", s),
				"start the store, or specify another one")
		}

		if found := jobs.Find(change.OpScaleIn, topology.Node{Store: s}); len(found) > 0 {
			return failure.InvalidInput.Wrap(fmt.Errorf("%s cannot be a target store: it is queued for a scale-in in job %s", s, found[0].ID),
				advice.New("specify another store, or remove it from the job: %v", advice.CancelOffline.On(sess.Flags, id)).Line())
		}
	}

	return nil
}

// find resolves the names. An unattended run leaves out the stores that an earlier run has removed.
func (o *Options) find(ctx context.Context, sess *session.Session, jobs *reconcile.Jobs) ([]topology.Node, error) {
	if !o.isUnattended() {
		return sess.FindStores(o.Names)
	}

	nodes, err := prune.FindUnremoved(ctx, sess, jobs, o.Names)
	if err != nil || o.Target == job.Removed {
		return nodes, err
	}

	return sess.FindStores(session.NodeNames(nodes))
}

// Resume continues a job of scale-in with the stores of nodes.
func Resume(ctx context.Context, r *reconcile.Reconciler, request *reconcile.JobRequest, runtime Runtime, nodes []topology.Node) error {
	spec := &request.Previous.Spec
	opts := Options{
		Target:      spec.Target(),
		OneByOne:    spec.OneByOne,
		EvictLeader: spec.EvictLeader,
		Speed:       spec.Speed,
		To:          spec.To,
		Risks:       spec.AcceptedRisks,
		Runtime:     runtime,
	}
	opts.KeepMonitoring = !spec.RemovesTargets()

	return (&operation{Options: opts, name: change.OpScaleIn, request: request}).run(ctx, r, nodes)
}

func (o *Options) isUnattended() bool {
	return o.Target == job.Removed || o.OneByOne || o.lowersLimits()
}

func (o *operation) run(ctx context.Context, r *reconcile.Reconciler, nodes []topology.Node) error {
	if len(nodes) == 0 {
		r.Reportf("nothing left to do")
		return nil
	}

	isUnattended := o.isUnattended() || isThrottled(ctx, r.Session(), nodes)

	var resume advice.Advice // ebb watch would not start stores, prune them, apply a schedule or set the speed
	if !isUnattended && o.Speed == job.DefaultSpeed {
		resume = drain.AdviseWatching(r.Session(), nodes)
	}

	o.monitor = &drain.Monitor{Operation: o.name, Interval: o.Interval, Resume: resume}
	if o.Speed != job.DefaultSpeed {
		o.monitor.Interval = min(o.Interval, tune.ObserveInterval)
	}

	o.schedule = drain.NewSchedule(o.monitor)
	o.tuner = &tuner{env: &r.Session().Env, monitor: o.monitor, stopped: o.Speed == job.DefaultSpeed}
	o.pruner = &prune.Pruner{
		Options: prune.Options{KeepMonitoring: o.KeepMonitoring, SSH: o.SSH},
		Request: o.request, Interactive: r.IsInteractive(), Unattended: true,
	}

	started := r.Session().Env.Now()

	err := r.Run(ctx, reconcile.Operation{
		Name:           o.name,
		Target:         o.Target,
		AuditTarget:    o.auditTarget(),
		Job:            o.request,
		Propose:        o.propose,
		Tasks:          o.tasks(),
		Unattended:     isUnattended,
		SkipsCancelled: true,
		Timeout:        o.Timeout,
		Resume:         resume,
	}, nodes)

	// ebb throttle can have set a schedule during the run.
	if resumable, ok := errors.AsType[*reconcile.ResumableError](err); ok && !resume.IsZero() {
		ctx, end := reconcile.CleanupContext(ctx)
		defer end()

		if isThrottled(ctx, r.Session(), nodes) {
			resumable.Resume = advice.Advice{}
		}
	}

	if err != nil {
		return err
	}

	return o.conclude(ctx, r, started)
}

// auditTarget names the target phase in the audit log.
func (o *operation) auditTarget() string {
	if o.request == nil {
		return ""
	}

	return map[job.Phase]string{job.Offline: "begun", job.Tombstone: cluster.StateTombstone, job.Removed: "removed"}[o.Target]
}

// conclude prints the next steps after the stores have reached the target phase.
func (o *operation) conclude(ctx context.Context, r *reconcile.Reconciler, started time.Time) error {
	sess, stores := r.Session(), r.Stores().In(o.Target)

	switch {
	case len(stores) == 0: // all were cancelled

	case o.Target == job.Offline:
		state := "is running"
		if slices.ContainsFunc(stores, reconcile.Store.IsUp) {
			state = "has started"
		}

		sampling.SampleStores(&sess.Env, report.ScalingIn, sess.Snap, stores.IDs())
		r.Reportf("the scale-in %s; to watch it: %v", state, drain.WatchCommand(sess, stores.Nodes()))

	case o.Target == job.Tombstone:
		drain.ReportTombstones(ctx, r, started)

	default:
		o.pruner.RemindOfMonitoring(r)
		survey.ReportRemainingNodes(ctx, r)

		return o.pruner.OfferRetained(ctx, r)
	}

	return nil
}
