package reconcile

import (
	"errors"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// This file explains a [job.Decision] to the operator: who decided, why, and which command continues.

// An advisor builds the commands with which an operator continues. It is a value, and is safe for concurrent use.
type advisor struct {
	// clusterArgs and sshFlags select the cluster and the login. sameCommand is that of [Config].
	clusterArgs advice.ClusterArgs
	sshFlags    string
	sameCommand func(nodes []string, options ...advice.Option) advice.Advice
	// needsYes is set if a flag has approved the command, so that its repetition needs one too.
	needsYes bool
	// request is nil until the command has decided what it may do, and for a command without a job.
	request *JobRequest
}

// A refusalError is the reason why a protection or a queue keeps a store from its target phase.
type refusalError struct {
	// kind is Cancelled, Inconclusive or Refused.
	kind   failure.Kind
	reason string
	// overrides are the values of --override that let the store continue. If there are none, hint has the way forward.
	overrides []string
	hint      advice.Advice
	// isProtected is set if a protection is the reason.
	isProtected bool
	// needsProof is set if an override selects a directory whose owner ebb has not verified yet.
	needsProof bool
}

func (e *refusalError) Error() string { return e.reason }

func isRefusal(err error) bool {
	_, ok := errors.AsType[*refusalError](err)
	return ok
}

func newProtectedError(protections job.Protections) *refusalError {
	e := &refusalError{kind: failure.Refused, reason: protections.String(), overrides: protections.IDs(), isProtected: true}

	for _, p := range protections {
		switch {
		case p.Kind == job.KindUnlisted:
			e.needsProof = true
		case !p.IsReadable():
			e.kind = failure.Inconclusive
		case p.IsCancellation():
			e.kind = failure.Cancelled
			return e
		}
	}

	return e
}

// refusalOf returns why a decision keeps a store from its target phase, or nil.
func (a advisor) refusalOf(d job.StoreDecision) *refusalError {
	switch {
	case d.StoppedBy != nil:
		rest := lists.Without(a.request.Decision.Stores, func(d job.StoreDecision) bool { return d.IsLeftOut && d.StoppedBy == nil })
		return a.newStoppedError(d.StoppedBy, lists.Map(rest, func(d job.StoreDecision) string { return d.Entry.Key() }))

	case d.Behind != nil:
		return &refusalError{
			kind:   failure.Refused,
			reason: fmt.Sprintf("it is queued behind store %d in job %s", d.Behind.ID, d.Queue.ID),
			hint:   advice.New("to run the whole queue: %v", a.queueCommand(d)),
		}

	case len(d.Blockers) > 0:
		e := newProtectedError(d.Blockers)
		if a.isOverrideFutile(d) {
			e.overrides = nil
			e.hint = advice.New("its node is in use; to see the store at that address: %v", advice.Display.On(a.clusterArgs))
		}

		return e
	}

	return nil
}

// isOverrideFutile reports whether a protected store would still be refused after an override: it is not ready for a
// prune, or a rebuild has given its node to a new store.
func (a advisor) isOverrideFutile(d job.StoreDecision) bool {
	jobs, traits := a.request.Jobs, a.request.Command.Traits()
	isTooEarly := traits.TearsDown && !traits.Drains && !jobs.Stores[d.Entry.ID].Gone()

	return isTooEarly || slices.ContainsFunc(d.Blockers, job.Protection.IsRebuild) && jobs.HasSuccessor(&d.Entry)
}

// queueCommand returns the command that runs the queue in which a store waits. A refused command stores no
// protection, so this one repeats the choice to keep the files.
func (a advisor) queueCommand(d job.StoreDecision) advice.Command {
	intent := d.Queue.RepeatIntent()
	asked := (&job.Spec{Stores: a.request.Command.Stores}).Store(d.Entry.ID, d.Entry.Node)

	switch {
	case intent.Target != job.Removed: // the command deletes no files
	case asked.LeaveFiles:
		intent.Cleanup = job.CleanupNever
	case asked.KeepData:
		intent.KeepData = true
	}

	return a.commandFor(intent, job.Keys(a.request.Jobs.Remaining(d.Queue))...)
}

// RepeatCommand returns the command line of the job request, without its stores and its risks.
func (r *Reconciler) RepeatCommand() advice.Command {
	return r.advisor.commandFor(r.advisor.request.Command.Intent)
}

// PruneCommand returns the prune that finishes the work of this command, without its stores.
func (r *Reconciler) PruneCommand() advice.Command { return r.advisor.pruneCommand() }

func (a advisor) pruneCommand(names ...string) advice.Command {
	var asked job.Intent
	if a.request != nil {
		asked = a.request.Command.Intent
	}

	return a.commandFor(asked.FinishWith(change.OpPrune, job.CleanupNow), names...)
}

// commandFor returns the command line of an intent that continues the work of this command. It has the SSH flags and the
// overrides of this command, and would fail without them.
func (a advisor) commandFor(intent job.Intent, names ...string) advice.Command {
	c := intent.Command(a.clusterArgs.WithFlags(a.sshFlags), names...)
	if a.request == nil || len(a.request.Command.Overrides) == 0 {
		return c
	}

	return c.With(advice.Override(a.request.Command.Overrides...))
}

// newStoppedError returns the refusal of a store that does not start because of stopper. rest names the stores that
// can continue without it.
func (a advisor) newStoppedError(stopper *job.StoreSpec, rest []string) *refusalError {
	e := &refusalError{kind: failure.Inconclusive, reason: fmt.Sprintf("%s may have been cancelled, which stopped the job", stopper)}

	if c := stopper.Cancellation(); c != nil {
		e.kind = failure.Cancelled
		e.reason = fmt.Sprintf("%s cancelled %s, which stopped the job", c.Who(), stopper)
	}

	e.hint = advice.New("to see when and why: %v", advice.Audit.On(a.clusterArgs))
	if len(rest) > 0 {
		e.hint = advice.New("to continue without store %s: %s", stopper.Key(), a.repeatCommand(rest))
	}

	return e
}

// repeatCommand returns the command line with further options. Unless nodes is nil, it replaces the values of -N.
// ebb resume accepts no such options, so it gets the command that created the job instead.
func (a advisor) repeatCommand(nodes []string, options ...advice.Option) advice.Advice {
	if q := a.request; q != nil && q.Resumed != nil {
		stores := lists.Where(q.Resumed.Spec.Stores, func(s job.StoreSpec) bool { return nodes == nil || slices.Contains(nodes, s.Key()) })

		c := a.commandFor(q.Resumed.RepeatIntent(), job.Keys(stores)...)
		if risks := q.Command.Risks; len(risks) > 0 { // an unverified job has none
			c = c.With(advice.AcceptRisk(risks...))
		}

		return c.With(options...).Advice()
	}

	if a.needsYes {
		options = append(options, advice.Yes)
	}

	return a.sameCommand(nodes, options...)
}

// adviseOn returns the ways forward after refusals. One command has all overrides, and comes last.
func (a advisor) adviseOn(refusals ...*refusalError) (hints []advice.Advice) {
	var overrides []string

	for _, e := range refusals {
		overrides = lists.AppendNew(overrides, e.overrides...)
		hints = advice.AppendNew(hints, e.hint)
	}

	purpose := "to override: "
	if slices.ContainsFunc(refusals, func(e *refusalError) bool { return e.needsProof }) {
		purpose = "to override, if the host proves the ownership: "
	}

	if len(overrides) > 0 {
		hints = append(hints, advice.New("%s%v", purpose, a.repeatCommand(nil, advice.Override(overrides...))))
	}

	return hints
}

// describeDecision returns a finding for each store that is not treated as the command line asks, and for each override.
func (a advisor) describeDecision(q *JobRequest) (findings []finding.Finding) {
	asked := job.Spec{Stores: q.Command.Stores}

	for _, d := range q.Decision.Stores {
		store := &d.Entry
		add := func(result finding.Result, summary string, hint advice.Advice) {
			findings = append(findings, finding.Finding{
				Name: "protection", Result: result, Stores: []cluster.StoreID{store.ID}, Summary: summary, Remediation: hint,
			})
		}

		if q.Resumed != nil && q.Resumed.Spec.Store(store.ID, store.Node) == nil {
			continue
		}

		if refusal := a.refusalOf(d); refusal != nil {
			add(finding.Warning, fmt.Sprintf("%s will not be removed: %v", store, refusal), a.adviseOn(refusal)[0])
			continue
		}

		if len(d.Overridden) > 0 {
			add(finding.Note, fmt.Sprintf("this plan overrides the protection of %s: %v", store, d.Overridden), advice.Advice{})
		}

		if kept := q.findFileProtections(store, asked.Store(store.ID, store.Node)); len(kept) > 0 {
			add(finding.Warning, fmt.Sprintf("the files of %s will not be deleted: %v", store, kept), a.adviseOn(newProtectedError(kept))[0])
		}
	}

	return findings
}

// findFileProtections returns the protections that keep more of a store's files than the command line has asked for.
func (q *JobRequest) findFileProtections(store, asked *job.StoreSpec) job.Protections {
	if store.Target != job.Removed || !q.Command.Traits().TearsDown {
		return nil
	}

	return lists.Where(store.Protections, func(p job.Protection) bool {
		switch {
		case q.Resumed != nil: // its command line asks for nothing
			return p.Kind == job.KindLeaveFiles || p.Kind == job.KindKeepData
		case p.Kind == job.KindKeepData:
			return !asked.KeepData && !asked.LeaveFiles
		}

		return p.Kind == job.KindLeaveFiles && !asked.LeaveFiles
	})
}
