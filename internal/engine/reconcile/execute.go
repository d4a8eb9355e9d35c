package reconcile

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
)

// round is the purpose for which [Reconciler.Execute] calls a command.
type round int

const (
	// deciding plans all that the command names. A person or a matching digest approves the plan.
	deciding round = iota
	// continuing carries out what --yes covers, and leaves out the rest.
	continuing
	// reviewing only shows the plan and the digest of the decision that remains.
	reviewing
)

var errDigestMismatch = needsDecision("the digest does not match the plan")

// Execute runs a command, and returns nil only if every store that it names has reached the target phase, or
// after a dry run.
//
// With --yes, it can call the command up to three times: to compare the whole plan with a digest, to do what is
// already approved, and to show what is left to decide. The last plan follows the changes, so its digest is valid
// when the command exits.
func (r *Reconciler) Execute(ctx context.Context, command func(context.Context, *Reconciler) error) error {
	repeat := func(next round) error {
		r.round = next

		if err := r.Reopen(ctx); err != nil {
			return err
		}

		return command(ctx, r)
	}

	err := command(ctx, r) // New has set the first round
	if r.config.DryRun {
		return r.concludeDryRun(err)
	}

	isUnmatched := r.config.Digest != "" && err != nil && !r.IsApproved()
	if isUnmatched && ctx.Err() == nil && failure.KindOf(err) != failure.InProgress {
		r.outcomes = nil
		err = repeat(continuing)
	}

	pending := lists.Without(r.outcomes, func(o Outcome) bool { return o.Result == Reached })
	has := func(result StoreResult) bool {
		return slices.ContainsFunc(pending, func(o Outcome) bool { return o.Result == result })
	}

	switch {
	case len(pending) == 0 && !isUnapproved(err):
		return err
	case has(Unfinished), err != nil && ctx.Err() != nil:
		return cmp.Or(err, failure.Partial.New(describePending(pending, errStoresFailed), ""))
	case err != nil && !isUnapproved(err) && len(pending) == len(r.deferred): // the failure has another cause
		return err
	case failure.KindOf(err) == failure.Cancelled: // it has stopped this run, and err reports that
		return err
	}

	kind := failure.Refused

	switch {
	case has(Cancelled):
		kind = failure.Cancelled
	case r.HasChanged():
		kind = failure.Partial
	}

	hint := "to review the plan again: " + r.config.SameCommand(advice.DryRun)

	if kind == failure.Cancelled && len(r.deferred) == 0 { // nobody is likely to reverse a cancellation at once
		hint = advice.New("to see who cancelled it, and why: %v", advice.Audit.On(r.clusterArgs)).Line()
	} else if !r.config.Interactive {
		r.digest = ""
		review := repeat(reviewing)
		hint = cmp.Or(r.adviseApproval(), strings.Join(failure.Hints(review), "; "), hint)
	}

	return kind.New(describePending(pending, err), hint)
}

func (r *Reconciler) concludeDryRun(err error) error {
	switch {
	case r.digest == "" || !errors.Is(err, ErrDryRun):
	case r.config.Digest != "" && r.config.Digest != r.digest:
		return failure.Refused.Wrap(errDigestMismatch, r.adviseApproval())
	default:
		r.env.Progressf("%s", r.adviseApproval())
	}

	return err
}

// adviseApproval returns the command that approves the last plan, or "" if that plan is refused.
func (r *Reconciler) adviseApproval() string {
	if r.digest == "" {
		return ""
	}

	return "to approve this plan: " + r.config.SameCommand(advice.Yes, advice.Digest(r.digest))
}

// describePending has a line for each store. It returns the text of err if there is none.
func describePending(pending []Outcome, err error) string {
	if len(pending) == 0 {
		return err.Error()
	}

	return strings.Join(lists.Map(pending, func(o Outcome) string {
		if o.Result == Unfinished {
			return o.name + " has not finished: " + o.Reason
		}

		return o.name + " needs a new approval: " + o.Reason
	}), "\n")
}

// isUnapproved reports whether a new decision would remove the cause of an error.
func isUnapproved(err error) bool {
	stale, isStale := errors.AsType[*StalePlanError](err)
	_, isDecision := errors.AsType[*decisionError](err)

	return isDecision || isStale && stale.hasOnlyWarnings
}
