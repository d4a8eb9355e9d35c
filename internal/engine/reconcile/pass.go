package reconcile

import (
	"context"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/session"
)

// Pass is the view that one task has of one pass of the reconciler. It belongs to that task, and is valid until the
// task returns. A [Background] task must not call Limits, RefreshLimits, AwaitsResume, ResumedAt or HaltReturned, which use
// the state of the foreground.
type Pass struct {
	// Session is the latest one of this task. Only [Pass.Adopt] replaces it.
	Session *session.Session
	// Stores are those that the task is due for.
	Stores Stores

	shared *shared
	ledger *ledger
	// foreground is nil for a [Background] task, which runs concurrently with the reconciler.
	foreground *Reconciler
	mode       Mode
	// startedBeforeResume is that of [runState].
	startedBeforeResume bool
	// dialer is nil until the task works on hosts.
	dialer session.Dialer
}

func (r *Reconciler) newPass(stores Stores) *Pass {
	return &Pass{
		Session: r.session, Stores: stores,
		shared: r.shared, ledger: r.ledger, foreground: r, startedBeforeResume: r.run.startedBeforeResume,
	}
}

func (p *Pass) close() {
	if p.dialer != nil {
		p.dialer.Close()
	}
}

// Adopt makes a newer session that of the task. In the foreground, later tasks get it too.
func (p *Pass) Adopt(sess *session.Session) {
	p.Session = sess

	if p.foreground != nil {
		p.foreground.session = sess
	}
}

// Reload adopts a session that has read the topology and PD again. After an error, the session stays as it was.
func (p *Pass) Reload(ctx context.Context) error {
	sess, err := p.Session.Reload()
	if err == nil {
		sess, err = p.shared.config.Read(ctx, sess)
	}

	if err == nil {
		p.Adopt(sess)
	}

	return err
}

// Refresh is like Reload, but reads only PD.
func (p *Pass) Refresh(ctx context.Context) error {
	sess, err := p.Session.Read(ctx)
	if err == nil {
		p.Adopt(sess)
	}

	return err
}

// HostCluster returns the cluster with its hosts. The connections last until the task returns.
// See [session.Session.HostCluster] for the error.
func (p *Pass) HostCluster(ctx context.Context) (*host.Cluster, error) {
	if p.dialer == nil && p.Session.Topology != nil {
		p.dialer = p.Session.Env.Hosts(p.Session, &p.Session.Options.SSH)
	}

	site, err := p.Session.HostCluster(ctx, p.dialer)
	site.Reason = p.ledger.reason()
	site.Notify = p.Session.Env.ProgressOnce

	return site, err
}

// AllStores returns the current state of all stores of the operation.
func (p *Pass) AllStores() Stores { return p.ledger.allStores() }

// Unfinished returns the stores that can still make progress.
func (p *Pass) Unfinished() Stores { return p.ledger.unfinished() }

// Spec returns the current spec: the approval of this process, narrowed by the job in PD.
func (p *Pass) Spec() job.Spec { return p.ledger.approvedSpec() }

// MarkChanged records a change that was made outside the steps of a plan.
func (p *Pass) MarkChanged() { p.shared.audit.setChanged() }

// Report passes an event to the frontend.
func (p *Pass) Report(e Event) {
	if latest, ok := e.(Progress); ok {
		p.ledger.write(func() { p.ledger.stalled = latest.Watch.IsStalled() })
	}

	p.shared.config.Frontend.Report(e)
}

// WarnOnce shows a warning, unless this command has shown it before.
func (p *Pass) WarnOnce(format string, args ...any) { p.shared.warnOnce(format, args...) }

// Advance records that stores have reached a phase. The task must have verified that.
func (p *Pass) Advance(phase job.Phase, stores Stores) {
	p.ledger.update(stores, func(s *Store) {
		if !s.Phase.HasReached(phase) {
			p.shared.env.Log.Info("phase", "store", s.String(), "from", s.Phase.String(), "to", phase.String())
			s.Phase = phase
			s.Err = nil
			s.failingSince, s.retryAt, s.waitsUntil = time.Time{}, time.Time{}, time.Time{}
			s.isEscalated = false
			s.isBackedUp = false
		}

		p.ledger.draining = p.ledger.draining || phase == job.Offline // update holds the lock
	})
}

// DeferTeardown records that stores have left the topology, but that their hosts are not clean. They count as
// [job.Removed] for this command, and stay in the job with the reason.
func (p *Pass) DeferTeardown(reason string, stores Stores) {
	p.ledger.update(stores, func(s *Store) { s.leftover = reason })
	p.Advance(job.Removed, stores)
}

// MarkUnlisted records that directories stay on the hosts of stores because of protections. The stores continue, but
// the command does not succeed.
func (p *Pass) MarkUnlisted(protections job.Protections, stores Stores) {
	p.ledger.update(stores, func(s *Store) { s.unlisted = protections })
}

// IsDryRun reports whether the operation ends after its plan.
func (p *Pass) IsDryRun() bool { return p.shared.config.DryRun }

// CheckEditable returns an error if the topology entries of stores cannot be marked offline or, with
// removed, cannot be deleted.
func (p *Pass) CheckEditable(stores Stores, removed bool) error {
	if err := p.Session.CheckEditable(stores.Nodes(), removed); err != nil {
		return p.shared.audit.noteUnchanged(err)
	}

	return nil
}

// Requeue records a failure of some of the stores, and warns of it. The task continues with the others.
func (p *Pass) Requeue(err error, stores Stores) {
	p.ledger.requeue(err, stores, true)
	p.exclude(stores)
}

// RequeueSilently is like Requeue for stores whose failure the plan shows. It does not warn.
func (p *Pass) RequeueSilently(err error, stores Stores) {
	p.ledger.requeue(err, stores, false)
	p.exclude(stores)
}

// RequeueUntil is like RequeueSilently for a wait that is no failure, and so needs no attention. No deadline applies to
// it: the task has to give up at the local time end.
func (p *Pass) RequeueUntil(end time.Time, reason error, stores Stores) {
	retryAt := p.shared.env.Now().Add(RetryDelay)

	p.ledger.update(stores, func(s *Store) { s.Err, s.retryAt, s.waitsUntil = reason, retryAt, end })
	p.exclude(stores)
}

// Fail is like Requeue for a failure that only a person can resolve. The stores are not retried.
func (p *Pass) Fail(err error, stores Stores) {
	p.ledger.fail(err, stores)
	p.exclude(stores)
}

// FailSilently is like Fail for stores whose failure the plan shows. It does not warn.
func (p *Pass) FailSilently(err error, stores Stores) {
	p.ledger.update(stores, func(s *Store) { p.ledger.failLocked(s, err) })
	p.exclude(stores)
}

// SameCommand returns the command line of this run with further options, and without its approval.
func (p *Pass) SameCommand(options ...advice.Option) advice.Advice {
	return p.shared.config.SameCommand(nil, options...)
}

func (p *Pass) exclude(stores Stores) {
	p.Stores = p.Stores.Except(func(s Store) bool {
		return slices.ContainsFunc(stores, func(other Store) bool { return other.index == s.index })
	})
}

// Halt drops stores that have not left as they should, and all queued stores. The stores that have left
// are still cleaned, and then the operation ends with err.
func (p *Pass) Halt(err error, stores Stores) {
	p.ledger.update(stores, func(s *Store) { p.ledger.haltLocked(s, err) })
}

// Halted returns the error that the operation will end with; nil if no store was halted or has failed.
func (p *Pass) Halted() error { return p.ledger.finalError() }
