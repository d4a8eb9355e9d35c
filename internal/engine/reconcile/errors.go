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

// A report is a copy of the state of an operation, from which its outcomes and its error follow without I/O.
type report struct {
	op      *Operation
	advisor advisor
	// unfinished are the stores that could still have made progress.
	stores, unfinished Stores
	spec               job.Spec
	finalErr           error

	isApproved, isDryRun, hasChanged bool
}

func (r *Reconciler) newReport() *report {
	l := r.ledger

	return &report{
		op:         &l.op,
		advisor:    l.advisor,
		stores:     l.allStores(),
		unfinished: l.unfinished(),
		spec:       l.approvedSpec(),
		finalErr:   l.finalError(),
		isApproved: l.isApproved(),
		isDryRun:   r.IsDryRun(),
		hasChanged: r.HasChanged(),
	}
}

// records are what PD shows of the stores after an operation.
type records struct {
	job.Observation
	storesErr, hostsErr error
}

// removalOf returns how far the removal of a store is. If the records are incomplete, the operation's own progress counts.
func (now records) removalOf(s Store) job.Removal {
	if now.storesErr != nil || now.hostsErr != nil {
		if s.leftover != "" {
			return job.RemovalNotCleaned
		}

		return job.Removal(s.Phase.String())
	}

	entry := s.Spec(job.Removed)
	if s.Phase == job.Removed { // the topology of the session can be from before the edit
		entry.Node = ""
	}

	return now.Removal(&entry)
}

// readRecords also works after an interrupt.
func readRecords(ctx context.Context, sess *session.Session) records {
	ctx, end := CleanupContext(ctx)
	defer end()

	stores, _, err := sess.PD.Stores(ctx)
	if err != nil {
		return records{storesErr: err}
	}

	hosts, err := state.ReadHosts(ctx, sess.State)

	return records{Observation: job.Observation{Stores: cluster.IndexStores(stores), Hosts: hosts, Topology: sess.Topology}, hostsErr: err}
}

// explain returns the error of an operation that has ended with err. It calls readRecords only if that error lists
// the progress of each store.
func (rep *report) explain(err error, readRecords func() records) error {
	if err == nil {
		return nil
	}

	if errors.Is(err, ErrDryRun) {
		if failed := rep.stores.Where(Store.hasFailed); len(failed) > 0 && !rep.op.Unattended {
			return failed[0].Err // the plan has left the store out
		}

		return err
	}

	if isHalt(rep.finalErr) && !errors.Is(err, rep.finalErr) {
		err = errors.Join(rep.finalErr, rep.headlineOf(err))
	}

	switch kind := failure.KindOf(err); {
	case rep.needsSummary(err):
		return rep.summarize(err, readRecords())
	case kind == failure.InProgress:
		return &ResumableError{Err: err, Resume: rep.op.Resume}
	case kind == failure.Refused && rep.isApproved && !rep.hasChanged:
		return rep.addRiskHint(err, err)
	case !rep.hasChanged, isHalt(rep.finalErr), kind == failure.Unreachable, kind == failure.Interrupted:
		return err
	case len(failure.Hints(err)) == 0:
		return &ResumableError{Err: failure.Partial.Wrap(err, ""), Resume: rep.op.Resume}
	}

	return failure.Partial.Wrap(err, "")
}

// needsSummary reports whether the error of an operation should list the progress of each store.
func (rep *report) needsSummary(err error) bool {
	if failure.IsAny(err, errDeadline, errTimeout, errStoresFailed) {
		return true
	}

	if !rep.hasChanged && failure.KindOf(err) != failure.InProgress {
		return false
	}

	// A partly applied plan has already printed a line for each step.
	_, isPartial := errors.AsType[*change.PartialError](err)
	isUneven := len(rep.stores.In(rep.op.Target)) > 0 && len(rep.unfinished) > 0 && !isPartial

	return rep.op.Unattended || isUneven
}

// headlineOf returns the first line of a summary. That is the number of finished stores, unless err has a reason
// that the operator has not seen yet.
func (rep *report) headlineOf(err error) error {
	_, isRefused := errors.AsType[*change.RefusedError](err)
	_, isPartial := errors.AsType[*change.PartialError](err)
	wasShownInPlan := isRefused && !isPartial
	isGeneric := failure.IsAny(err, errDeadline, errStoresFailed, failure.ErrDeclined, context.Canceled)

	if !wasShownInPlan && !isGeneric {
		return err
	}

	stores := rep.stores
	text := fmt.Sprintf("%d of %s finished", len(stores.In(rep.op.Target)), humanize.Plural(len(stores), "store"))

	if errors.Is(err, context.Canceled) {
		text = "interrupted; " + text
	}

	return errors.New(text)
}

// summarize adds a line for each store to an error.
func (rep *report) summarize(err error, now records) error {
	kind := failure.KindOf(err)

	switch {
	case errors.Is(err, errStoresFailed) && !isHalt(rep.finalErr):
		failed := rep.stores.Where(Store.hasFailed)
		kind = combineKinds(lists.Map(failed, func(s Store) failure.Kind { return failure.KindOf(s.Err) }), rep.hasChanged)
	case kind != failure.InProgress && kind != failure.Cancelled:
		kind = failure.Partial
	}

	refused, _ := errors.AsType[*change.RefusedError](err)
	lines := []error{rep.headlineOf(err)}

	for _, s := range rep.stores {
		if !rep.op.Unattended && !s.isDropped { // the last plan has checked the store again
			s.Err = refused.ForStore(s.ID)
		}

		line := fmt.Errorf("%s %s", s, rep.describeStore(s, now))
		if repeatsHeadline := strings.HasPrefix(lines[0].Error(), line.Error()+":"); repeatsHeadline && s.Err == nil {
			continue
		}

		lines = append(lines, rep.addRiskHint(failure.WithHint(line, "%v", remediationOf(s.Err)), s.Err))
	}

	if len(rep.unfinished) == 0 && len(failure.Hints(errors.Join(lines...))) > 0 { // repeating the command would fail again
		return kind.Wrap(errors.Join(lines...), "")
	}

	if !isHalt(rep.finalErr) {
		return &ResumableError{Err: kind.Wrap(errors.Join(lines...), ""), HasSummary: true}
	}

	if rest := session.NodeNames(rep.unfinished.Nodes()); len(rest) > 0 {
		last := len(lines) - 1
		lines[last] = failure.AddHint(lines[last], "to clean up: fix the reported problems, then run %v", rep.advisor.pruneCommand(rest...))
	}

	return kind.Wrap(errors.Join(lines...), "")
}

// addRiskHint adds a hint with --accept-risk to err, if that flag would resolve all of cause. A risk of a scale-in
// can arise after the plan, so the plan may not have named the flag.
func (rep *report) addRiskHint(err, cause error) error {
	refused, ok := errors.AsType[*change.RefusedError](cause)
	if !ok || !change.TraitsOf(rep.op.Name).Drains {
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

	return failure.AddHint(err, "to continue anyway: %v", rep.advisor.repeatCommand(nil, advice.AcceptRisk(risks...)))
}

// describeStore returns the progress of a store, and why it stopped.
func (rep *report) describeStore(s Store, now records) string {
	var text string

	switch record, removal := now.Stores[s.ID], now.removalOf(s); {
	case s.Phase == job.Removed && (removal == job.RemovalNotCleaned || removal == job.RemovalFilesLeft):
		return "is " + string(removal)
	case s.Phase == job.Removed:
		return "was removed"
	case s.Phase == job.Fenced:
		return "is fenced"
	case s.Phase == job.Cancelled:
		return "is Up"
	case s.Phase == rep.op.Target && s.Phase != job.Pending:
		return "is " + s.Phase.String()
	case s.isSkipped():
		return "was cancelled before it started"
	case rep.op.Target == job.Fenced:
		text = "is not fenced"
	case s.ID == 0:
		text = "was not removed"
	case now.storesErr != nil:
		text = "has not finished; ebb could not read its state from PD"
	case removal.HasLeftTopology():
		text = "is " + string(removal)
	case record.Gone():
		text = now.describeTombstone(s)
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
func (now records) describeTombstone(s Store) string {
	switch host := now.Hosts.Of(s.ID); {
	case host.Clean:
		return "is Tombstone, and its host is clean"
	case host.StartedOn != "":
		return "is Tombstone and partly pruned"
	case now.hostsErr != nil:
		return "is Tombstone"
	}

	return "is Tombstone; its data is still on the host"
}

// remediationOf returns what a person can do about the failure of one store, or the zero value.
func remediationOf(err error) advice.Advice {
	if refused, ok := errors.AsType[*change.RefusedError](err); ok {
		return refused.Remediation()
	}

	if persistent, ok := errors.AsType[*change.PersistentError](err); ok {
		return persistent.Hint()
	}

	return advice.Advice{}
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
