// Package throttle implements the commands that edit the wishes for store limits, and then exit: pause, and tune
// unless it has to keep running. Package limits turns the wishes into store limits.
package throttle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/window"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// FollowedName is the name of the finding about whether an ebb process follows the scale-in. The value is part of
// the JSON output.
const FollowedName = "running-process"

// Schedule changes the window and the rate limit of a scale-in. The zero value changes neither.
type Schedule struct {
	// Window replaces the window if SetWindow is set; nil removes it.
	Window    *window.Window
	SetWindow bool
	// Rate replaces the cap if SetRate is set; see [limits.Settings].
	Rate    float64
	SetRate bool
}

// ApplyTo changes the window and the cap in the settings of a store, on behalf of actor.
func (s Schedule) ApplyTo(settings *limits.Settings, actor string) {
	if s.SetWindow {
		settings.Window = s.Window
		settings.WindowActor = actor
	}

	if s.SetRate {
		settings.Rate = s.Rate
		settings.RateActor = actor
	}
}

// ScheduleOf returns the window and the cap in the settings of a store.
func ScheduleOf(settings limits.Settings) Schedule {
	return Schedule{Window: settings.Window, Rate: settings.Rate}
}

// IsRestrictive reports whether the schedule sets a window or a cap.
func (s Schedule) IsRestrictive() bool { return s.Window != nil || s.Rate > 0 }

// Name returns the user's name for what the schedule has or changes.
func (s Schedule) Name() string {
	var names []string

	if s.SetWindow || s.Window != nil {
		names = append(names, "window")
	}

	if s.SetRate || s.Rate > 0 {
		names = append(names, "rate limit")
	}

	return strings.Join(names, " and ")
}

// ListReplaced returns the settings of stores that the schedule changes.
func (s Schedule) ListReplaced(ids []cluster.StoreID) (settings []limits.Setting) {
	for _, id := range ids {
		if s.SetWindow {
			settings = append(settings, limits.Setting{Store: id, Cause: limits.WindowClosed})
		}

		if s.SetRate {
			settings = append(settings, limits.Setting{Store: id, Cause: limits.RateCapped})
		}
	}

	return settings
}

// Describe returns the schedule as an adverbial phrase, such as "at any time"; "" for the zero value.
func (s Schedule) Describe() string {
	var parts []string

	switch {
	case s.Window != nil:
		parts = append(parts, "only during "+s.Window.String())
	case s.SetWindow:
		parts = append(parts, "at any time")
	}

	switch {
	case s.Rate > 0:
		parts = append(parts, fmt.Sprintf("with a rate limit of %s per minute from each store", humanize.CountWithNoun(int(s.Rate), "Region")))
	case s.SetRate:
		parts = append(parts, "without a rate limit")
	}

	return strings.Join(parts, ", ")
}

// changeThrottle runs an operation on stores that are leaving or queued.
func changeThrottle(
	ctx context.Context, r *reconcile.Reconciler, operation string, names []string,
	propose func(context.Context, *reconcile.Pass, *change.Plan) *reconcile.Confirmation,
) error {
	nodes, err := FindActive(ctx, r.Session(), operation, names)
	if err != nil {
		return err
	}

	return r.Run(ctx, reconcile.Operation{Name: operation, Propose: func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
		return propose(ctx, p, change.NewPlan(operation, p.Session.Snap)), nil
	}}, nodes)
}

// FindActive returns the named stores, which must be leaving or queued; without names, all such stores. It returns
// a refusal of the operation if there is none.
func FindActive(ctx context.Context, sess *session.Session, operation string, names []string) ([]topology.Node, error) {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, err
	}

	isActive := func(s *cluster.Store, _ time.Time) bool {
		isQueued := s.State == cluster.Up && len(jobs.Find(change.OpScaleIn, topology.Node{Store: s})) > 0
		return s.Leaving() || isQueued
	}

	nodes := sess.FilterNodes(isActive)
	if len(names) > 0 {
		if nodes, err = sess.FindStores(names); err != nil {
			return nil, err
		}

		nodes = session.PreferReplaced(nodes, names)
	}

	hint := advice.New("to see the state of the stores: %v", advice.Display.On(sess.ClusterArgs))

	for _, n := range nodes {
		if !isActive(n.Store, sess.Snap.ReadAt) {
			return nil, failure.Refused.Wrap(fmt.Errorf("%s: %s is %s, and is not queued for a scale-in", operation, n.Store, n.Store.StateName), "%v", hint)
		}
	}

	if len(nodes) == 0 {
		return nil, failure.Refused.New(operation+": no scale-in is running", "%v", hint)
	}

	return nodes, nil
}

// editSettings returns an edit of the record that changes the settings of stores.
func editSettings(ids []cluster.StoreID, edit func(*limits.Settings)) func(*limits.Record) {
	return func(r *limits.Record) { r.Edit(ids, edit) }
}

// CheckCanLower checks that PD can lower a store limit for a limited time.
func CheckCanLower(snap *cluster.Snapshot) finding.Finding {
	f := finding.Finding{Name: "limit-ttl", Result: finding.Problem}

	switch err := limits.CheckSupported(snap); {
	case err == nil:
		f.Result, f.Summary = finding.OK, "lowered store limits expire automatically"
	case errors.Is(err, limits.ErrNoTTL):
		f.Summary = err.Error()
	default:
		f.Summary, f.Remediation = err.Error(), advice.Text("set store-limit-version to v1, or let PD control the speed")
	}

	return f
}

// findRepair reads the stores again, because the user can have taken long to confirm.
func findRepair(ctx context.Context, sess *session.Session) (*limits.Override, error) {
	stores, readAt, err := sess.PD.Stores(ctx)
	if err != nil {
		return nil, err
	}

	return limits.FindRepair(ctx, sess.PD, &cluster.Snapshot{Stores: stores, ReadAt: readAt})
}

// WarnIfSuspended returns a warning if a repair is needed already, so that a window, a cap or target stores
// would have no effect. It ignores a read error, which the reconciler reports.
func WarnIfSuspended(ctx context.Context, sess *session.Session) []finding.Finding {
	repair, _ := findRepair(ctx, sess)
	if repair == nil {
		return nil
	}

	return []finding.Finding{{
		Name:        "repair",
		Result:      finding.Warning,
		SpeedOnly:   true,
		Summary:     repair.Reason + ", so ebb will lower no store limit until that is repaired",
		Evidence:    []string{"until then, a leaving store ignores the window, the rate limit and the target stores"},
		Remediation: advice.New("to find the cause: %v", advice.Diagnose.On(sess.ClusterArgs)),
	}}
}

// CheckEnforced warns if no process would apply a schedule to stores.
func CheckEnforced(ctx context.Context, sess *session.Session, ids []cluster.StoreID, schedule Schedule) finding.Finding {
	unfollowed := FindUnfollowed(ctx, sess, ids)
	if len(unfollowed) == 0 {
		summary := "the running ebb process will apply the " + schedule.Name() + "; if ebb is killed, the migration continues"
		return finding.Finding{Name: FollowedName, Result: finding.OK, Summary: summary}
	}

	return finding.Finding{
		Name:        FollowedName,
		Result:      finding.Warning,
		Stores:      unfollowed,
		Summary:     fmt.Sprintf("no ebb process is running for %s; the %s will apply when one does", cluster.StoresText(unfollowed), schedule.Name()),
		Remediation: adviseFollowing(ctx, sess, unfollowed),
	}
}

// adviseFollowing returns the commands that run the scale-in of stores. A job is resumed, because a new scale-in
// would start all its queued stores concurrently, and without their schedule.
func adviseFollowing(ctx context.Context, sess *session.Session, ids []cluster.StoreID) advice.Advice {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return advice.New("to find the job to resume: %v", advice.Display.On(sess.ClusterArgs))
	}

	var (
		resumed    []*job.Job
		withoutJob []cluster.StoreID
	)

	for _, id := range ids {
		if found := jobs.Find(change.OpScaleIn, topology.Node{Store: sess.Snap.Store(id)}); len(found) > 0 {
			resumed = lists.AppendNew(resumed, found[len(found)-1])
		} else {
			withoutJob = append(withoutJob, id)
		}
	}

	commands := lists.Map(resumed, func(j *job.Job) advice.Command { return jobs.ContinueCommand(j, sess.ClusterArgs) })
	if len(withoutJob) > 0 {
		commands = append(commands, advice.ScaleIn.On(sess.ClusterArgs, withoutJob...).With(advice.Wait))
	}

	next := commands[0].Advice()
	for _, c := range commands[1:] {
		next = advice.New("%v; and in another terminal: %v", next, c)
	}

	return next
}

// FindUnfollowed returns the stores for which the audit log shows no running scale-in. If the log cannot be
// read, that is all of them.
func FindUnfollowed(ctx context.Context, sess *session.Session, ids []cluster.StoreID) []cluster.StoreID {
	operations, _ := state.Operations(ctx, sess.State)

	return lists.Without(ids, func(id cluster.StoreID) bool { return hasRunningScaleIn(operations, id) })
}

// hasRunningScaleIn reports whether one of the operations is running, and applies the limits of a store.
func hasRunningScaleIn(operations []state.Operation, id cluster.StoreID) bool {
	return slices.ContainsFunc(operations, func(o state.Operation) bool {
		return o.Result == state.Running && (o.Command == change.OpScaleIn || strings.HasPrefix(o.Command, FollowerPrefix)) &&
			slices.ContainsFunc(o.Stores, func(s state.StoreRef) bool { return s.ID == id })
	})
}

// NoteLimits reports whether limits that ebb has lowered are in force, and how to correct those that are wrong.
func NoteLimits(sess *session.Session, statuses []limits.Status) {
	for _, status := range statuses {
		switch {
		case status.IsUnwanted():
			sess.Env.Warnf("%s; to restore the limit: %v", status, advice.ResetLimits(sess.ClusterArgs, status.Stores...))
		case status.Effect == limits.InForce:
			sess.Env.Notef("%s", status)
		case status.Effect == limits.NotApplied && status.Cause == limits.Paused:
			sess.Env.Warnf("%s; to pause again: %v", status, advice.Pause.On(sess.ClusterArgs, status.Stores...))
		default:
			sess.Env.Warnf("%s", status)
		}
	}
}
