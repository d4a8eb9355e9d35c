package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/orphans"
	"ebb/internal/pd/defrag"
	"ebb/internal/pd/recovery"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// Confirm implements reconcile.Frontend.
func (r *reporter) Confirm(ctx context.Context, c *reconcile.Confirmation) error {
	plan, onTerminal := c.Plan, r.env.Streams.Out.IsTerminal()
	plan.View.Verbose = r.opts.verbose

	if r.env.Command.CommandPath() == "ebb resume" { // it shows the plans of other commands
		plan.View.FlagOwner = advice.Action(plan.Command)
	}

	r.plannedClusterID.Store(plan.ClusterID)

	if plan.Replicas.IsLacking() {
		r.hasSeenRepair.Store(true)
	}

	var document any = plan
	if c.Document != nil {
		document = c.Document
	}

	if err := r.showPlan(document, func(o *ui.Output) { r.printPlan(o, c) }); err != nil {
		return err
	}

	r.printWarnings(plan)

	switch refused := plan.Err(); {
	case refused != nil && onTerminal && !plan.View.AfterChanges:
		return r.opts.silenceError(refused)
	case refused != nil:
		return refused
	case r.opts.dryRun:
		return reconcile.ErrDryRun
	}

	r.separate()

	if !plan.NeedsApproval() {
		r.env.Progressf("nothing to change now")
		return nil
	}

	if r.opts.yes {
		return nil
	}

	defer r.separate()

	switch yes, err := r.promptConfirmation(ctx, c); {
	case errors.Is(err, ui.ErrInterrupted):
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("ask for confirmation: %w", err)
	case !yes:
		return failure.ErrDeclined
	}

	return nil
}

func (r *reporter) printPlan(o *ui.Output, c *reconcile.Confirmation) {
	switch d := c.Document.(type) {
	case defrag.Plan:
		render.DefragPlan(o, d)
	case orphans.Plan:
		printOrphansPlan(o, d)
	default:
		plan := *c.Plan
		if plan.Err() != nil { // a plan that can be approved shows all that the approval covers
			plan.Findings = lists.Without(plan.Findings, r.isShownWarning)
			r.omitHintedAdvice(&plan)
		}

		render.Plan(o, &plan)
	}

	if dir := c.Plan.MetadataBackupDir; dir != "" {
		o.Hang("", "ebb will save PD's metadata in "+dir)
	}
}

// omitHintedAdvice removes the advice that the error of a refused plan repeats as its hint, if one reader sees both.
// A plan on a terminal is followed by no error.
func (r *reporter) omitHintedAdvice(plan *change.Plan) {
	streams := r.env.Streams

	seesBoth := streams.IsMerged() || streams.Err.IsTerminal()
	if streams.Out.IsTerminal() || !seesBoth {
		return
	}

	hints := failure.Hints(plan.Err())

	for i, f := range plan.Findings {
		if f.Blocks() && slices.ContainsFunc(hints, f.Hint().Equal) {
			plan.Findings[i].Remediation = advice.Advice{}
		}
	}
}

func (r *reporter) promptConfirmation(ctx context.Context, c *reconcile.Confirmation) (bool, error) {
	r.notifyPrompt(c.Question)

	if len(c.Phrases) == 0 {
		return r.env.Prompter.Confirm(ctx, c.Question)
	}

	for _, phrase := range c.Phrases {
		if ok, err := r.env.Prompter.TypedConfirm(ctx, phrase.Action, phrase.Text); !ok || err != nil {
			return false, err
		}
	}

	return true, nil
}

func printOrphansPlan(out *ui.Output, plan orphans.Plan) {
	title := fmt.Sprintf("Remove %s from cluster %d", humanize.CountWithNoun(len(plan.Removed), "orphan peer"), plan.ClusterID)
	render.Orphans(out, title, plan.Removed, nil)

	if len(plan.Removed) > 0 {
		out.Blank()
		out.Line(ui.Red, render.NoUndo)
		out.Hang("", plan.Consequences)
		out.Blank()
	}

	render.Orphans(out, humanize.CountWithNoun(len(plan.Kept), "peer")+" not removed", plan.Kept, plan.Advise)
}

// printManualSteps prints the steps of a restore so that an operator can paste them on the hosts.
func printManualSteps(out *ui.Output, manual recovery.ManualSteps) {
	out.Title("Run these steps as " + manual.User + ". Finish each step on all hosts before the next one.")

	for _, step := range manual.Steps {
		if step.IsLocal {
			out.Printf("\n# %s: on this machine, run the same command without --dry-run until it succeeds\n", step.Text)
			continue
		}

		out.Blank()
		out.Printf("# %s\n", step.Text)

		for _, s := range step.Scripts {
			out.Printf("# on %s:\n%s\n", strings.Join(s.Hosts, ", "), s.Script)
		}
	}
}
