package reconcile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// ResumableError is the error of an operation that has not finished, and can be continued.
type ResumableError struct {
	Err error
	// Resume describes how to continue. The zero value means to run the same command again.
	Resume advice.Advice
	// HasSummary is set if Err lists how far each store came.
	HasSummary bool
}

func (e *ResumableError) Error() string { return e.Err.Error() }
func (e *ResumableError) Unwrap() error { return e.Err }

// errStoresFailed ends an operation in which a store has failed for good. The store has the reason.
var errStoresFailed = errors.New("not all stores have finished")

// errTimeout ends an operation in which a store has failed, and no migration continues without this process.
var errTimeout = errors.New("--timeout expired")

// explainError returns the error of an operation that has ended with err.
func (r *Reconciler) explainError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}

	if errors.Is(err, ErrDryRun) {
		if failed := r.Stores().Where(Store.hasFailed); len(failed) > 0 && !r.op.Unattended {
			return failed[0].Err // the plan has left the store out
		}

		return err
	}

	if r.isHalted() && !errors.Is(err, r.finalErr) {
		err = errors.Join(r.finalErr, r.headlineOf(err))
	}

	switch kind := failure.KindOf(err); {
	case r.needsSummary(err):
		return r.summarize(ctx, err)
	case kind == failure.InProgress:
		return &ResumableError{Err: err, Resume: r.op.Resume}
	case kind == failure.Refused && r.IsApproved() && !r.HasChanged():
		return r.addRiskHint(err, err)
	case !r.HasChanged(), r.isHalted(), kind == failure.Unreachable, kind == failure.Interrupted:
		return err
	case len(failure.Hints(err)) == 0:
		return &ResumableError{Err: failure.Partial.Wrap(err, ""), Resume: r.op.Resume}
	}

	return failure.Partial.Wrap(err, "")
}

// needsSummary reports whether the error of an operation should list the progress of each store.
func (r *Reconciler) needsSummary(err error) bool {
	if isAnyOf(err, errDeadline, errTimeout, errStoresFailed) {
		return true
	}

	if !r.HasChanged() && failure.KindOf(err) != failure.InProgress {
		return false
	}

	// A partly applied plan has already printed a line for each step.
	_, isPartial := errors.AsType[*change.PartialError](err)
	isUneven := len(r.Stores().In(r.op.Target)) > 0 && len(r.unfinished()) > 0 && !isPartial

	return r.op.Unattended || isUneven
}

func isAnyOf(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// headlineOf returns the first line of a summary. That is the number of finished stores, unless err has a reason
// that the operator has not seen yet.
func (r *Reconciler) headlineOf(err error) error {
	_, isRefused := errors.AsType[*change.RefusedError](err)
	_, isPartial := errors.AsType[*change.PartialError](err)
	wasShownInPlan := isRefused && !isPartial
	isGeneric := isAnyOf(err, errDeadline, errStoresFailed, failure.ErrDeclined, context.Canceled)

	if !wasShownInPlan && !isGeneric {
		return err
	}

	stores := r.Stores()
	text := fmt.Sprintf("%d of %s finished", len(stores.In(r.op.Target)), humanize.Plural(len(stores), "store"))

	if errors.Is(err, context.Canceled) {
		text = "interrupted; " + text
	}

	return errors.New(text)
}

// summarize adds a line for each store to an error.
func (r *Reconciler) summarize(ctx context.Context, err error) error {
	kind := failure.KindOf(err)

	switch {
	case errors.Is(err, errStoresFailed) && !r.isHalted():
		failed := r.Stores().Where(Store.hasFailed)
		kind = r.combineKinds(lists.Map(failed, func(s Store) failure.Kind { return failure.KindOf(s.Err) }))
	case kind != failure.InProgress && kind != failure.Cancelled:
		kind = failure.Partial
	}

	ctx, end := CleanupContext(ctx)
	defer end()

	records, _, readErr := r.session.PD.Stores(ctx)
	refused, _ := errors.AsType[*change.RefusedError](err)
	lines := []error{r.headlineOf(err)}

	for _, s := range r.Stores() {
		if !r.op.Unattended && !s.isDropped { // the last plan has checked the store again
			s.Err = refused.ForStore(s.ID)
		}

		line := fmt.Errorf("%s %s", s, r.describeStore(ctx, s, cluster.IndexStores(records)[s.ID], readErr))
		if repeatsHeadline := strings.HasPrefix(lines[0].Error(), line.Error()+":"); repeatsHeadline && s.Err == nil {
			continue
		}

		lines = append(lines, r.addRiskHint(failure.WithHint(line, remediationOf(s.Err)), s.Err))
	}

	if len(r.unfinished()) == 0 && len(failure.Hints(errors.Join(lines...))) > 0 { // repeating the command would fail again
		return kind.Wrap(errors.Join(lines...), "")
	}

	if !r.isHalted() {
		return &ResumableError{Err: kind.Wrap(errors.Join(lines...), ""), HasSummary: true}
	}

	if rest := session.NodeNames(r.unfinished().Nodes()); len(rest) > 0 {
		last := len(lines) - 1
		cleanUp := advice.New("to clean up: fix the reported problems, then run %v",
			r.WithOwnFlags(advice.Prune.On(r.session.ClusterArgs).WithNodes(rest...)))
		lines[last] = failure.AddHint(lines[last], cleanUp.Line())
	}

	return kind.Wrap(errors.Join(lines...), "")
}

// addRiskHint adds a hint with --accept-risk to err, if that flag would resolve all of cause. A risk of a scale-in
// can arise after the plan, so the plan may not have named the flag.
func (r *Reconciler) addRiskHint(err, cause error) error {
	refused, ok := errors.AsType[*change.RefusedError](cause)
	if !ok || r.op.Name != change.OpScaleIn {
		return err
	}

	var risks []string

	for _, f := range refused.Findings {
		if f.Blocks() {
			risks = lists.AppendNew(risks, f.Risk)
		}
	}

	if len(risks) == 0 || slices.Contains(risks, "") {
		return err
	}

	return failure.AddHint(err, "to continue anyway: "+r.repeatCommand(nil, advice.AcceptRisk(risks...)))
}

// describeStore returns the progress of a store, and why it stopped. record is PD's record of it, unless PD could
// not be read.
func (r *Reconciler) describeStore(ctx context.Context, s Store, record *cluster.Store, readErr error) string {
	var text string

	switch {
	case s.Phase == job.Removed:
		return "was removed"
	case s.Phase == job.Fenced:
		return "is fenced"
	case s.Phase == job.Cancelled:
		return "is Up"
	case s.Phase == r.op.Target && s.Phase != job.Pending:
		return "is " + s.Phase.String()
	case s.isSkipped():
		return "was cancelled before it started"
	case r.op.Target == job.Fenced:
		text = "is not fenced"
	case s.ID == 0:
		text = "was not removed"
	case readErr != nil:
		text = "has not finished; ebb could not read its state from PD"
	case record.Gone():
		text = r.describeTombstone(ctx, s)
	case record.State == cluster.Up && s.Phase != job.Pending:
		text = "is Up again"
	case record.State == cluster.Up:
		text = "is Up; its scale-in has not started"
	default:
		text = "is still Offline"
	}

	if s.Err != nil {
		text += ": " + reasonOf(s.Err)
	}

	return text
}

// describeTombstone returns how far the teardown of a Tombstone store has come, in this run or in another one.
func (r *Reconciler) describeTombstone(ctx context.Context, s Store) string {
	hosts, err := state.ReadHosts(ctx, r.session.State)

	switch host := hosts.Of(s.ID); {
	case host.Clean:
		return "is Tombstone, and its host is clean"
	case host.StartedOn != "":
		return "is Tombstone and partly pruned"
	case err != nil:
		return "is Tombstone"
	}

	return "is Tombstone; its data is still on the host"
}

// remediationOf returns what a person can do about the failure of one store, or "".
func remediationOf(err error) string {
	if refused, ok := errors.AsType[*change.RefusedError](err); ok {
		return refused.Remediation()
	}

	if persistent, ok := errors.AsType[*change.PersistentError](err); ok {
		return persistent.Hint()
	}

	return ""
}

// reasonOf returns the cause of an error in one line, without the operation that was attempted.
func reasonOf(err error) string {
	if refused, ok := errors.AsType[*change.RefusedError](err); ok {
		return refused.Reason()
	}

	if partial, ok := errors.AsType[*change.PartialError](err); ok {
		return reasonOf(partial.Err)
	}

	first, _, _ := strings.Cut(err.Error(), "\n")

	return first
}
