// Package throttle implements the commands that slow down a running scale-in or end such a limit: pause, unpause,
// throttle and tune restore. They edit the wishes that package limits turns into store limits.
package throttle

import (
	"cmp"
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
	"ebb/internal/plan/preflight"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// The names of the operations that change the throttle settings of a scale-in.
const (
	opPause    = "pause"
	opUnpause  = "unpause"
	opThrottle = "throttle"
)

// followedName is the name of the finding about whether an ebb process follows the scale-in. The value is part of
// the JSON output.
const followedName = "guard"

// Schedule changes the window and the rate cap of a scale-in. The zero value changes neither.
type Schedule struct {
	// Window replaces the window if SetWindow is set; nil removes it.
	Window    *window.Window
	SetWindow bool
	// Rate replaces the cap if SetRate is set; see [limits.Settings].
	Rate    float64
	SetRate bool
}

// ApplyTo changes the window and the cap in the settings of a store.
func (s Schedule) ApplyTo(settings *limits.Settings) {
	if s.SetWindow {
		settings.Window = s.Window
	}

	if s.SetRate {
		settings.Rate = s.Rate
	}
}

// IsRestrictive reports whether the schedule sets a window or a cap.
func (s Schedule) IsRestrictive() bool { return s.Window != nil || s.Rate > 0 }

// PauseOptions configure [Pause].
type PauseOptions struct {
	// Names select the stores; nil for all that are leaving or queued.
	Names []string
	// Until ends the pause. If it is zero, the pause lasts For, on PD's clock.
	Until  time.Time
	For    time.Duration
	Reason string
	Risks  []string
}

// Pause stops the migration of stores until a time, and keeps queued stores from starting. It refuses while
// Regions need a repair.
func Pause(ctx context.Context, r *reconcile.Reconciler, opts PauseOptions) error {
	return changeThrottle(ctx, r, opPause, opts.Names, func(ctx context.Context, p *reconcile.Pass, plan *change.Plan) *reconcile.Confirmation {
		sess, ids := p.Session, p.Stores.IDs()
		pause := &limits.Pause{Actor: sess.Env.Actor, Reason: opts.Reason, Until: cmp.Or(opts.Until, sess.Now().Add(opts.For)).UTC()}
		until := limits.FormatTime(pause.Until, sess.Now())

		plan.Findings = []finding.Finding{CheckCanLower(sess.Snap), checkNoRepair(ctx, sess), checkPauseFollowed(ctx, p, until)}
		plan.Findings = append(plan.Findings, warnOfShortenedPauses(ctx, sess, ids, pause)...)
		plan.Findings = append(plan.Findings, NoteSmallRegions(ctx, sess, p.Stores.Except(reconcile.Store.IsUp).IDs(), false)...)
		plan.Findings = append(plan.Findings, preflight.AcceptRisks(plan.Findings, opts.Risks)...)
		plan.View.Title = "pause the scale-in of " + cluster.StoresText(ids)

		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: fmt.Sprintf("pause %s until %s; migrated Regions will not move back", cluster.StoresText(ids), until),
			Undo: advice.Unpause.On(sess.Flags, ids...).String(),
			Do: func(ctx context.Context) (string, error) {
				return "", p.LimitController().Edit(ctx, editSettings(ids, opts.Risks, func(s *limits.Settings) { s.Pause = pause }))
			},
		})

		plan.Recheck = func(ctx context.Context) (*change.Plan, error) {
			return plan.WithFindings(append(warnOfShortenedPauses(ctx, sess, ids, pause), checkNoRepair(ctx, sess))), nil
		}

		return reconcile.NewConfirmation(plan, "Pause the scale-in?")
	})
}

// warnOfShortenedPauses returns a warning for each pause of the stores that would end earlier with the new one.
func warnOfShortenedPauses(ctx context.Context, sess *session.Session, ids []cluster.StoreID, pause *limits.Pause) (findings []finding.Finding) {
	now := sess.Now()
	record, _ := limits.ReadRecord(ctx, sess.State, now) // the step fails if it cannot be read

	longer := lists.Where(ids, func(id cluster.StoreID) bool {
		return record.Settings[id].Pause != nil && record.Settings[id].Pause.Until.After(pause.Until)
	})
	describe := func(id cluster.StoreID) string { return record.Settings[id].DescribeHold(now) }

	for _, group := range lists.Groups(longer, describe) {
		findings = append(findings, finding.Finding{
			Name:   "earlier-pause",
			Result: finding.Warning,
			Stores: group,
			Summary: fmt.Sprintf("%s %s already %s; this command makes that pause shorter",
				cluster.StoresText(group), humanize.PluralWord(len(group), "is", "are"), describe(group[0])),
			Next: advice.Text("to keep the longer pause, do not approve this plan"),
		})
	}

	return findings
}

// Unpause ends the pause of the named stores; without names, of all. It also restores the limits that a process
// has left lowered.
func Unpause(ctx context.Context, r *reconcile.Reconciler, names []string) error {
	sess := r.Session()

	nodes, err := sess.FindStores(names)
	if err != nil {
		return err
	}

	own := sess.Limits(ctx, sess.Snap)
	if own.Err != nil && own.IsEmpty() {
		return failure.Inconclusive.Wrap(own.Err, "")
	}

	var ids []cluster.StoreID

	unwanted := own.UnwantedStores()

	for _, s := range sess.Snap.Stores {
		isSelected := len(names) == 0 || slices.Contains(session.StoreIDs(nodes), s.ID)
		if isSelected && (own.Settings[s.ID].Pause != nil || slices.Contains(unwanted, s.ID)) {
			ids = append(ids, s.ID)
		}
	}

	if len(ids) == 0 {
		reason := "no scale-in is paused"
		if len(names) > 0 {
			reason = cluster.StoresText(session.StoreIDs(nodes)) + humanize.PluralWord(len(nodes), " is", " are") + " not paused"
		}

		r.Reportf("nothing to unpause: %s", reason)

		return nil
	}

	plan := change.NewPlan(opUnpause, sess.Snap)
	plan.View.Title = "restore the store limits of " + cluster.StoresText(ids)
	text, question := plan.View.Title, "Restore the store limits?"

	if paused := lists.Where(ids, func(id cluster.StoreID) bool { return own.Settings[id].Pause != nil }); len(paused) > 0 {
		plan.View.Title = "end the pause of " + cluster.StoresText(paused)
		text, question = plan.View.Title+" and restore the store limits", "End the pause?"
	}

	plan.Add(change.Step{
		Kind: change.StepSetThrottle,
		Text: text,
		Do: func(ctx context.Context) (string, error) {
			return "", r.LimitController().Edit(ctx, func(record *limits.Record) {
				record.Edit(ids, func(s *limits.Settings) { s.Pause = nil })
			})
		},
	})

	selected := sess.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return slices.Contains(ids, s.ID) })

	return r.ApplyOnce(ctx, selected, reconcile.NewConfirmation(plan, question))
}

// SetSchedule changes the window and the rate cap of the named stores; without names, of all that are leaving or
// queued. A running process applies them within seconds.
func SetSchedule(ctx context.Context, r *reconcile.Reconciler, names []string, schedule Schedule, risks []string) error {
	return changeThrottle(ctx, r, opThrottle, names, func(ctx context.Context, p *reconcile.Pass, plan *change.Plan) *reconcile.Confirmation {
		sess, ids := p.Session, p.Stores.IDs()

		if schedule.IsRestrictive() {
			plan.Findings = []finding.Finding{CheckCanLower(sess.Snap), checkEnforced(ctx, p)}
			plan.Findings = append(plan.Findings, WarnIfSuspended(ctx, sess)...)
			plan.Findings = append(plan.Findings, NoteSmallRegions(ctx, sess, ids, schedule.Rate > 0)...)
			plan.Findings = append(plan.Findings, preflight.AcceptRisks(plan.Findings, risks)...)
		}

		plan.View.Title = "change the schedule of " + cluster.StoresText(ids)
		plan.Add(change.Step{
			Kind: change.StepSetThrottle,
			Text: fmt.Sprintf("migrate the Regions of %s %s", cluster.StoresText(ids), schedule.Describe()),
			Do: func(ctx context.Context) (string, error) {
				return "", limits.Update(ctx, sess.State, sess.Now(), editSettings(ids, risks, schedule.ApplyTo))
			},
		})

		return reconcile.NewConfirmation(plan, "Change the schedule?")
	})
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
		parts = append(parts, fmt.Sprintf("at up to %g Regions per minute from each store", s.Rate))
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
	sess := r.Session()

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return err
	}

	isActive := func(s *cluster.Store, _ time.Time) bool {
		isQueued := s.State == cluster.Up && len(jobs.Find(change.OpScaleIn, topology.Node{Store: s})) > 0
		return s.Leaving() || isQueued
	}

	nodes := sess.FilterNodes(isActive)
	if len(names) > 0 {
		if nodes, err = sess.FindStores(names); err != nil {
			return err
		}
	}

	hint := advice.New("to see the running scale-ins: %v", advice.Display.On(sess.Flags)).Line()

	for _, n := range nodes {
		if !isActive(n.Store, sess.Snap.ReadAt) {
			return failure.Refused.Wrap(fmt.Errorf("%s: %s is %s, and is not queued for a scale-in", operation, n.Store, n.Store.StateName), hint)
		}
	}

	if len(nodes) == 0 {
		return failure.Refused.New(operation+": no scale-in is running", hint)
	}

	return r.Run(ctx, reconcile.Operation{Name: operation, Propose: func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
		return propose(ctx, p, change.NewPlan(operation, sess.Snap)), nil
	}}, nodes)
}

// editSettings returns an edit of the record that changes the settings of stores.
func editSettings(ids []cluster.StoreID, risks []string, edit func(*limits.Settings)) func(*limits.Record) {
	return func(r *limits.Record) {
		r.Edit(ids, func(s *limits.Settings) {
			edit(s)
			s.AcceptsPermanent = s.AcceptsPermanent || slices.Contains(risks, limits.RiskPermanent)
		})
	}
}

// CheckCanLower checks that PD can lower a store limit for a limited time.
func CheckCanLower(snap *cluster.Snapshot) finding.Finding {
	f := finding.Finding{Name: "limit-ttl", Result: finding.Problem}

	switch err := limits.CheckSupported(snap); {
	case err == nil:
		f.Result, f.Summary = finding.OK, "lowered store limits expire automatically"
	case errors.Is(err, limits.ErrNoTTL):
		f.Summary, f.Risk = err.Error(), limits.RiskPermanent
		f.Next = advice.New("if you accept the risk, ebb display lists the lowered limits and %v restores them", advice.Unpause.On(""))
	default:
		f.Summary, f.Next = err.Error(), advice.Text("set store-limit-version to v1, or let PD control the speed")
	}

	return f
}

// checkNoRepair checks that no lowered limit would delay a repair now.
func checkNoRepair(ctx context.Context, sess *session.Session) finding.Finding {
	f := finding.Finding{Name: "repair", Next: advice.New("to find the cause: %v", advice.Diagnose.On(sess.Flags))}

	switch repair, err := findRepair(ctx, sess); {
	case err != nil:
		f.Result, f.Summary = finding.Unknown, "could not check whether Regions need repair: "+err.Error()
	case repair != nil:
		f.Result, f.Summary = finding.Problem, repair.Reason+", and a pause would delay the repair of Regions"
	default:
		f.Result, f.Summary, f.Next = finding.OK, "no Region needs repair", advice.Advice{}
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
		Name:      "repair",
		Result:    finding.Warning,
		SpeedOnly: true,
		Summary:   repair.Reason + ", so ebb will lower no store limit until that is repaired",
		Evidence:  []string{"until then, a leaving store ignores the window, the rate cap and the target stores"},
		Next:      advice.New("to find the cause: %v", advice.Diagnose.On(sess.Flags)),
	}}
}

// checkPauseFollowed warns if no process would lift a pause for a repair.
func checkPauseFollowed(ctx context.Context, p *reconcile.Pass, until string) finding.Finding {
	unfollowed := unfollowedStores(ctx, p, p.Stores.Except(reconcile.Store.IsUp))
	if len(unfollowed) == 0 {
		summary := "the running ebb process will lift the pause if Regions need repair; " + DescribeCrash(p.Session.Snap, "the migration continues")
		return finding.Finding{Name: followedName, Result: finding.OK, Summary: summary}
	}

	if limits.CheckSupported(p.Session.Snap) != nil {
		until = "you run ebb unpause"
	}

	return finding.Finding{
		Name:    followedName,
		Result:  finding.Warning,
		Stores:  unfollowed,
		Summary: "no ebb process is running this scale-in: if a store dies, the pause can delay repairs until " + until,
		Next:    advice.New("to lift the pause as soon as a repair is needed, keep this running: %v", advice.Watch.On(p.Session.Flags)),
	}
}

// checkEnforced warns if no process would apply a window or a cap.
func checkEnforced(ctx context.Context, p *reconcile.Pass) finding.Finding {
	unfollowed := unfollowedStores(ctx, p, p.Stores)
	if len(unfollowed) == 0 {
		summary := "the running ebb process will apply the schedule; " + DescribeCrash(p.Session.Snap, "the migration continues")
		return finding.Finding{Name: followedName, Result: finding.OK, Summary: summary}
	}

	return finding.Finding{
		Name:    followedName,
		Result:  finding.Warning,
		Stores:  unfollowed,
		Summary: "the schedule applies only while ebb runs the scale-in, and no ebb process is running for " + cluster.StoresText(unfollowed),
		Next:    adviseFollowing(ctx, p.Session, p.Stores.Where(func(s reconcile.Store) bool { return slices.Contains(unfollowed, s.ID) })),
	}
}

// adviseFollowing returns the commands that run the scale-in of stores. A job is resumed, because a new scale-in
// would start all its queued stores concurrently, and without their schedule.
func adviseFollowing(ctx context.Context, sess *session.Session, stores reconcile.Stores) advice.Advice {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return advice.New("to find the job to resume: %v", advice.Display.On(sess.Flags))
	}

	var (
		resumed    []*job.Job
		withoutJob []cluster.StoreID
	)

	for _, s := range stores {
		if found := jobs.Find(change.OpScaleIn, s.Node); len(found) > 0 {
			resumed = lists.AppendNew(resumed, found[len(found)-1])
		} else {
			withoutJob = append(withoutJob, s.ID)
		}
	}

	commands := lists.Map(resumed, func(j *job.Job) advice.Command { return j.ResumeCommand(sess.Flags) })
	if len(withoutJob) > 0 {
		commands = append(commands, advice.ScaleIn.On(sess.Flags, withoutJob...).With(advice.Wait))
	}

	next := commands[0].Advice()
	for _, c := range commands[1:] {
		next = advice.New("%v; and in another terminal: %v", next, c)
	}

	return next
}

// unfollowedStores returns the stores for which the audit log shows no running scale-in. If the log cannot be
// read, that is all of them.
func unfollowedStores(ctx context.Context, p *reconcile.Pass, stores reconcile.Stores) []cluster.StoreID {
	operations, _ := state.Operations(ctx, p.Session.State)

	return lists.Without(stores.IDs(), func(id cluster.StoreID) bool {
		return slices.ContainsFunc(operations, func(o state.Operation) bool {
			return o.Result == state.Running && o.Command == change.OpScaleIn &&
				slices.ContainsFunc(o.Stores, func(s state.StoreRef) bool { return s.ID == id })
		})
	})
}

// DescribeCrash describes the lowered limits after a crash of ebb. expired is the effect of their expiry.
func DescribeCrash(snap *cluster.Snapshot, expired string) string {
	if limits.CheckSupported(snap) != nil {
		return "if ebb is killed, the limits remain until you run ebb resume or ebb unpause"
	}

	return "if ebb is killed, " + expired
}

// NoteLimits reports whether limits that ebb has lowered are in force, and how to correct those that are wrong.
func NoteLimits(sess *session.Session, statuses []limits.Status) {
	for _, status := range statuses {
		switch {
		case status.IsUnwanted():
			sess.Env.Warnf("%s; to restore the limit: %v", status, advice.Unpause.On(sess.Flags, status.Stores...))
		case status.Effect == limits.InForce:
			sess.Env.Notef("%s", status)
		case status.Effect == limits.NotApplied && status.Cause == limits.Paused:
			sess.Env.Warnf("%s; to pause again: %v", status, advice.Pause.On(sess.Flags, status.Stores...))
		default:
			sess.Env.Warnf("%s", status)
		}
	}
}

// WarnOfPermanentLimits reports the limits of ebb that have no TTL.
func WarnOfPermanentLimits(sess *session.Session, own *limits.State) {
	var permanent []cluster.StoreID

	for _, l := range lists.Where(own.InForce(), limits.Limit.IsPermanent) {
		permanent = lists.AppendNew(permanent, l.Store)
	}

	if len(permanent) > 0 {
		sess.Env.Warnf("ebb lowered %s of %s, which PD does not restore automatically; to restore: %v",
			humanize.PluralWord(len(permanent), "a limit", "limits"), cluster.StoresText(permanent), advice.Unpause.On(sess.Flags))
	}
}
