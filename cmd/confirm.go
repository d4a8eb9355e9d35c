package cmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ebb/cmd/render"
	"ebb/internal/failure"
	"ebb/internal/orphans"
	"ebb/internal/reconcile"
	"ebb/internal/scalein"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

// Confirm implements reconcile.Frontend.
func (r *reporter) Confirm(ctx context.Context, c *reconcile.Confirmation) error {
	plan, onTerminal := c.Plan, r.env.Streams.Out.IsTerminal()
	plan.View.Verbose = r.opts.verbose

	var document any = plan
	if c.Document != nil {
		document = c.Document
	}

	if err := r.showPlan(document, func(o *ui.Output) { printPlan(o, c) }); err != nil {
		return err
	}

	if !onTerminal { // a script may log only stderr
		r.printWarnings(plan)
	}

	switch refused := plan.Err(); {
	case refused != nil && onTerminal && !plan.View.Late:
		return r.opts.silenceError(refused)
	case refused != nil:
		return refused
	case r.opts.dryRun:
		r.printLine("dry run: nothing was changed")
		return reconcile.ErrDryRun
	case plan.Changes() == 0 && plan.View.Then == "":
		r.printLine("nothing to change now")
		return nil
	case r.opts.yes:
		return nil
	}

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

func printPlan(o *ui.Output, c *reconcile.Confirmation) {
	switch d := c.Document.(type) {
	case scalein.RestorePlan:
		o.Hang("", fmt.Sprintf("%s has set the speed since %s: %s",
			d.Raised.Actor, d.Raised.Since.Local().Format(time.TimeOnly), tune.DescribeSpeed(d.Raised.Speed)))
	case orphans.Plan:
		printOrphansPlan(o, d)
	default:
		render.Plan(o, c.Plan)
	}
}

func (r *reporter) promptConfirmation(ctx context.Context, c *reconcile.Confirmation) (bool, error) {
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
