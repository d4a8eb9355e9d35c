package throttle

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// FollowerPrefix begins the name under which the audit log shows a tune that keeps running. Its flag follows.
const FollowerPrefix = change.OpTune + " --"

// TuneOptions configure [Tune].
type TuneOptions struct {
	// Names select the stores; nil for all.
	Names    []string
	Schedule Schedule
	// RestoresSpeed returns to PD's own speed, whichever process has raised it.
	RestoresSpeed bool
	// Resets also ends the windows and the rate limits, and restores the limits that a killed process has left. Schedule
	// must then be zero.
	Resets bool
}

// Tune changes or ends the wishes for store limits, other than pauses and cordons. A running process applies the
// change within seconds.
func Tune(ctx context.Context, r *reconcile.Reconciler, opts TuneOptions) error {
	sess := r.Session()
	own := sess.Limits(ctx, sess.Snap)

	if own.Err != nil && own.IsEmpty() {
		return failure.Inconclusive.Wrap(own.Err, "")
	}

	if err := CheckRecord(sess, own); err != nil && !opts.Resets {
		return err
	}

	if opts.Schedule != (Schedule{}) {
		return changeSchedule(ctx, r, own, opts)
	}

	sess.State.WarnIfLocal()

	nodes, err := sess.FindStores(opts.Names)
	if err != nil {
		return err
	}

	plan := change.NewPlan(change.OpTune, sess.Snap)
	plan.View.Title = "restore the configured speed"
	nothing := "ebb has not raised the speed"

	addSpeedRestore(r, plan, own.Speed())

	if opts.Resets {
		plan.View.Title = "restore the configured store limits"
		nothing = "no speed, window or rate limit is in force, and no process has left a limit"

		addReset(ctx, r, plan, own, session.StoreIDs(nodes))
	}

	switch {
	case plan.NeedsApproval():
	case own.Err != nil:
		return failure.Inconclusive.Wrap(own.Err, "")
	default:
		r.Env().Resultf("nothing to restore: %s", nothing)
		return nil
	}

	if len(nodes) == 0 {
		nodes = sess.LeavingNodes()
	}

	if err := r.ApplyOnce(ctx, nodes, reconcile.NewConfirmation(plan, "Restore the store limits?")); err != nil {
		return err
	}

	r.Env().Resultf("restored the store limits")

	return nil
}

// CheckRecord returns an error if the record of the limits is invalid, so that it is unknown which limits are ebb's.
func CheckRecord(sess *session.Session, own *limits.State) error {
	if !own.IsInvalid {
		return nil
	}

	return failure.Inconclusive.New("read ebb's store limits: their record is damaged, or from a newer ebb",
		"to lift the limits and delete the record: %v", advice.ResetLimits(sess.ClusterArgs))
}

func changeSchedule(ctx context.Context, r *reconcile.Reconciler, own *limits.State, opts TuneOptions) error {
	return changeThrottle(ctx, r, change.OpTune, opts.Names, func(ctx context.Context, p *reconcile.Pass, plan *change.Plan) *reconcile.Confirmation {
		sess := p.Session
		ids := p.Stores.IDs()

		if opts.Schedule.IsRestrictive() {
			plan.Findings = []finding.Finding{CheckCanLower(sess.Snap), CheckEnforced(ctx, sess, ids, opts.Schedule)}
			plan.Findings = append(plan.Findings, WarnIfSuspended(ctx, sess)...)
			plan.Findings = append(plan.Findings, NoteSmallRegions(ctx, sess, ids, opts.Schedule.Rate > 0)...)
		}

		edit := editSettings(ids, func(s *limits.Settings) { opts.Schedule.ApplyTo(s, sess.Env.Actor) })

		plan.View.Title = "change the " + opts.Schedule.Name() + " of " + cluster.StoresText(ids)
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: fmt.Sprintf("migrate the Regions of %s %s", cluster.StoresText(ids), opts.Schedule.Describe()),
			Do: func(ctx context.Context) (string, error) {
				r.Note(opts.Schedule.Describe())
				return "", p.LimitController().Update(ctx, edit)
			},
		})

		if opts.RestoresSpeed {
			addSpeedRestore(r, plan, own.Speed())
		}

		confirmation := reconcile.NewConfirmation(plan, "Change the "+opts.Schedule.Name()+"?")
		confirmation.Replaces = opts.Schedule.ListReplaced(ids)

		return confirmation
	})
}

// addSpeedRestore adds the step that ends a speed, unless raised is nil.
func addSpeedRestore(r *reconcile.Reconciler, plan *change.Plan, raised *limits.Speed) {
	if raised == nil {
		return
	}

	speed := fmt.Sprintf("%s, set by %s", tune.DescribeSpeed(raised.Speed), raised.Actor)

	plan.Add(change.Step{
		Kind: change.StepSetSpeed,
		Text: fmt.Sprintf("return to the configured speed (was: %s)", speed),
		Do: func(ctx context.Context) (string, error) {
			r.Note("was " + speed)
			return "", r.LimitController().Edit(ctx, (*limits.Record).RestoreSpeed)
		},
	})
}

// addReset adds the steps that restore the lowered limits of the named stores; without names, of all.
//
// An interrupted job keeps its schedule, which lowers no limit. Otherwise the cleanup after a crash would let the
// resumed job migrate Regions outside its window.
func addReset(ctx context.Context, r *reconcile.Reconciler, plan *change.Plan, own *limits.State, named []cluster.StoreID) {
	sess := r.Session()
	isSelected := func(id cluster.StoreID) bool { return len(named) == 0 || slices.Contains(named, id) }
	jobs, err := reconcile.LoadJobs(ctx, sess)

	var paused, kept, ended []cluster.StoreID

	for _, s := range cluster.FilterStores(sess.Snap.Stores, func(s *cluster.Store) bool { return !s.Gone() && isSelected(s.ID) }) {
		settings := own.Settings[s.ID]
		mayHaveJob := err != nil || len(jobs.Invalid) > 0 || len(jobs.Containing(topology.Node{Store: s})) > 0

		if settings.Pause != nil {
			paused = append(paused, s.ID)
		}

		switch {
		case !ScheduleOf(settings).IsRestrictive():
		case mayHaveJob && !own.IsFollowed(s.ID):
			kept = append(kept, s.ID)
		default:
			ended = append(ended, s.ID)
		}
	}

	if len(paused) > 0 {
		sess.Env.Notef("%v does not end the pause of %s; to end it: %v", advice.Reset, cluster.StoresText(paused), advice.Resume.On(sess.ClusterArgs, paused...))
	}

	name := func(id cluster.StoreID) string { return ScheduleOf(own.Settings[id]).Name() }

	for _, ids := range lists.Groups(kept, name) {
		sess.Env.Notef("the %s of %s will apply again when the job is resumed; to remove it: %v",
			name(ids[0]), cluster.StoresText(ids), advice.Tune.On(sess.ClusterArgs, ids...).With(advice.AnyTime, advice.AnyRate))
	}

	describe := func(id cluster.StoreID) string { return ScheduleOf(own.Settings[id]).Describe() }
	remove := func(s *limits.Settings) { Schedule{SetWindow: true, SetRate: true}.ApplyTo(s, "") }

	for _, ids := range lists.Groups(ended, describe) {
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: fmt.Sprintf("remove the %s of %s (was: %s)", name(ids[0]), cluster.StoresText(ids), describe(ids[0])),
			Do: func(ctx context.Context) (string, error) {
				r.Note("reset; was " + describe(ids[0]))
				return "", r.LimitController().Edit(ctx, editSettings(ids, remove))
			},
		})
	}

	if own.IsInvalid {
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: "delete the unreadable record of the limits, and lift all temporarily lowered limits of all stores, including pauses",
			Do: func(ctx context.Context) (string, error) {
				return "", r.LimitController().Edit(ctx, func(*limits.Record) {}) // any edit replaces an invalid record
			},
		})
	}

	if unwanted := lists.Where(own.UnwantedStores(), isSelected); len(unwanted) > 0 {
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: "restore the store limits of " + cluster.StoresText(unwanted),
			Do:   func(ctx context.Context) (string, error) { return "", r.LimitController().Reconcile(ctx) },
		})
	}
}
