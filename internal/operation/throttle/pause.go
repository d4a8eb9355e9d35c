package throttle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PauseOptions configure [Pause].
type PauseOptions struct {
	// Names select the stores; nil for all that are leaving or queued.
	Names []string
	// Until ends the pause. If it is zero, the pause lasts For, on PD's clock.
	Until  time.Time
	For    time.Duration
	Reason string
}

// Pause stops the migration of stores until a time, and keeps queued stores from starting. It refuses while
// Regions need a repair.
func Pause(ctx context.Context, r *reconcile.Reconciler, opts PauseOptions) error {
	nodes, err := findActive(ctx, r.Session(), change.OpPause, opts.Names)
	if err != nil {
		return err
	}

	return r.Run(ctx, reconcile.Operation{Name: change.OpPause, Propose: opts.propose}, nodes)
}

// propose returns the plan that pauses the stores of a pass.
func (opts PauseOptions) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	sess, ids := p.Session, p.Stores.IDs()
	pause := &limits.Pause{Actor: sess.Env.Actor, Reason: opts.Reason, Until: cmp.Or(opts.Until, sess.Now().Add(opts.For)).UTC()}
	until := limits.FormatTime(pause.Until, sess.Now())

	leaving := p.Stores.Except(reconcile.Store.IsUp).IDs()

	plan := change.NewPlan(change.OpPause, sess.Snap)
	noRepair := checkNoRepair(ctx, sess)
	plan.Findings = []finding.Finding{checkCanPause(sess, leaving, noRepair), noRepair}

	if plan.Err() == nil {
		plan.Findings = append(plan.Findings, checkPauseFollowed(ctx, p, until))
		plan.Findings = append(plan.Findings, warnOfShortenedPauses(ctx, sess, ids, pause)...)
		plan.Findings = append(plan.Findings, NoteSmallRegions(ctx, sess, leaving)...)
	}

	plan.View.Title = "pause the scale-in of " + cluster.StoresText(ids)

	plan.Add(change.Step{
		Kind: change.StepSetThrottle,
		Text: fmt.Sprintf("pause %s until %s; migrated Regions will not move back", cluster.StoresText(ids), until),
		Undo: advice.Resume.On(sess.ClusterArgs, ids...).Advice(),
		Do: func(ctx context.Context) (string, error) {
			return "", p.LimitController().Edit(ctx, func(r *limits.Record) { r.SetPause(ids, pause) })
		},
	})

	plan.Recheck = func(ctx context.Context) (*change.Plan, error) {
		return plan.WithFindings(append(warnOfShortenedPauses(ctx, sess, ids, pause), checkNoRepair(ctx, sess))), nil
	}

	return reconcile.NewConfirmation(plan, "Pause the scale-in?"), nil
}

// checkCanPause checks that PD can lower a store limit for a limited time. noRepair is the result of checkNoRepair.
func checkCanPause(sess *session.Session, leaving []cluster.StoreID, noRepair finding.Finding) finding.Finding {
	err := limits.CheckSupported(sess.Snap)
	if err == nil {
		return finding.Finding{Name: "limit-ttl", Result: finding.OK, Summary: "lowered store limits expire automatically"}
	}

	f := finding.Finding{Name: "limit-ttl", Result: finding.Problem, Summary: err.Error()}

	switch {
	case sess.Snap.Unread[cluster.FieldPDVersion] != nil, sess.Snap.Unread[cluster.FieldLimits] != nil && errors.Is(err, limits.ErrNoTTL):
		f.Remediation = advice.Text("run the same command again")
	case !errors.Is(err, limits.ErrNoTTL):
		f.Remediation = advice.Text("set store-limit-version to v1, or let PD control the speed")
	case noRepair.Result != finding.OK:
		f.Remediation = advice.Text("lower no store limit while Regions may need repair")
	default:
		f.Remediation = adviseManualPause(sess, leaving)
	}

	return f
}

// adviseManualPause returns the pd-ctl commands that stop leaving stores, and those that restore their current limits.
func adviseManualPause(sess *session.Session, leaving []cluster.StoreID) advice.Advice {
	setLimit := func(id cluster.StoreID, rate float64) string {
		return fmt.Sprintf("%s store limit %d %s remove-peer", sess.PDCtlCommand(sess.Snap.LeaderURL()), id, strconv.FormatFloat(rate, 'f', -1, 64))
	}

	var stop, undo []string

	for _, id := range leaving {
		// PD treats 0 as unlimited, but its API rejects 0.
		if rate := cmp.Or(sess.Snap.LimitOf(sess.Snap.Store(id)).RemovePeer, cluster.LimitUnlimited); rate > limits.Stopped {
			stop, undo = append(stop, setLimit(id, limits.Stopped)), append(undo, setLimit(id, rate))
		}
	}

	if len(stop) == 0 {
		return advice.Text("these stores are queued, or their limits stop them already; to keep a queued store Up, stop the ebb process of its job")
	}

	return advice.New("to stop the migration without ebb: %v; that limit never expires, and delays repairs until you undo it: %v",
		advice.Run(strings.Join(stop, " && ")), advice.Run(strings.Join(undo, " && ")))
}

// warnOfShortenedPauses returns a warning for each pause of the stores that would end earlier with the new one.
func warnOfShortenedPauses(ctx context.Context, sess *session.Session, ids []cluster.StoreID, pause *limits.Pause) (findings []finding.Finding) {
	now := sess.Now()
	record, _ := limits.ReadRecord(ctx, sess.State, now) // the step fails if it cannot be read

	longer := lists.Where(ids, func(id cluster.StoreID) bool {
		return record.Pauses[id] != nil && record.Pauses[id].Until.After(pause.Until)
	})
	describe := func(id cluster.StoreID) string { return record.Pauses[id].Describe(now) }

	for _, group := range lists.Groups(longer, describe) {
		findings = append(findings, finding.Finding{
			Name:   "earlier-pause",
			Result: finding.Warning,
			Stores: group,
			Summary: fmt.Sprintf("%s %s already %s; this command makes that pause shorter",
				cluster.StoresText(group), humanize.PluralWord(len(group), "is", "are"), describe(group[0])),
			Remediation: advice.Text("to keep the longer pause, do not approve this plan"),
		})
	}

	return findings
}

// checkNoRepair checks that no lowered limit would delay a repair now.
func checkNoRepair(ctx context.Context, sess *session.Session) finding.Finding {
	f := finding.Finding{Name: "repair", Remediation: advice.New("to find the cause: %v", advice.Diagnose.On(sess.ClusterArgs))}

	switch repair, err := findRepair(ctx, sess); {
	case err != nil:
		f.Result, f.Summary = finding.Inconclusive, "could not check whether Regions need repair: "+err.Error()
	case repair != nil:
		f.Result, f.Summary = finding.Problem, repair.Reason+", and a pause would delay the repair of Regions"
	default:
		f.Result, f.Summary, f.Remediation = finding.OK, "no Region needs repair", advice.Advice{}
	}

	return f
}

// checkPauseFollowed warns if no process would lift a pause for a repair.
func checkPauseFollowed(ctx context.Context, p *reconcile.Pass, until string) finding.Finding {
	const name = "running-process"

	unfollowed := findUnfollowed(ctx, p.Session, p.Stores.Except(reconcile.Store.IsUp).IDs())
	if len(unfollowed) == 0 {
		summary := "the running ebb process will lift the pause if Regions need repair; if ebb is killed, the migration continues"
		return finding.Finding{Name: name, Result: finding.OK, Summary: summary}
	}

	return finding.Finding{
		Name:        name,
		Result:      finding.Warning,
		Stores:      unfollowed,
		Summary:     "no ebb process is running this scale-in: if a store dies, the pause can delay repairs until " + until,
		Remediation: advice.New("to lift the pause as soon as a repair is needed, keep this running: %v", advice.Watch.On(p.Session.ClusterArgs)),
	}
}
