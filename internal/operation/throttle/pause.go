package throttle

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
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
	Risks  []string
}

// Pause stops the migration of stores until a time, and keeps queued stores from starting. It refuses while
// Regions need a repair.
func Pause(ctx context.Context, r *reconcile.Reconciler, opts PauseOptions) error {
	return changeThrottle(ctx, r, change.OpPause, opts.Names, func(ctx context.Context, p *reconcile.Pass, plan *change.Plan) *reconcile.Confirmation {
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
			Undo: advice.Resume.On(sess.ClusterArgs, ids...).Advice(),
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
	describe := func(id cluster.StoreID) string { return record.Settings[id].DescribePause(now) }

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
	unfollowed := FindUnfollowed(ctx, p.Session, p.Stores.Except(reconcile.Store.IsUp).IDs())
	if len(unfollowed) == 0 {
		summary := "the running ebb process will lift the pause if Regions need repair; " + DescribeCrash(p.Session, "the migration continues")
		return finding.Finding{Name: FollowedName, Result: finding.OK, Summary: summary}
	}

	if limits.CheckSupported(p.Session.Snap) != nil {
		until = "you run ebb resume"
	}

	return finding.Finding{
		Name:        FollowedName,
		Result:      finding.Warning,
		Stores:      unfollowed,
		Summary:     "no ebb process is running this scale-in: if a store dies, the pause can delay repairs until " + until,
		Remediation: advice.New("to lift the pause as soon as a repair is needed, keep this running: %v", advice.Watch.On(p.Session.ClusterArgs)),
	}
}
