package reconcile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/session"
	"ebb/internal/session/tiup"
	"ebb/pdclient/cluster"
)

const (
	// tiupTimeout is how long ebb waits for a tiup command, which can stay at its prompt forever.
	tiupTimeout = 30 * time.Minute
	// tiupPollInterval is the time between two checks during that wait.
	tiupPollInterval = 5 * time.Second
)

// AwaitTiup is like [Pass.AwaitTiup] for a command that has no plan yet. It replaces the session after a wait,
// so that the plan includes tiup's changes. A dry run does not wait.
func (r *Reconciler) AwaitTiup(ctx context.Context) error {
	if isIdle := r.session.CheckTiupIdle(ctx) == nil; isIdle || r.shared.config.DryRun {
		return nil
	}

	if err := r.newPass(nil).AwaitTiup(ctx); err != nil {
		return err
	}

	return r.Reload(ctx)
}

// AwaitTiup waits until no tiup command on this machine is changing the cluster. It returns an error at the
// deadline, or if a store of the pass is cancelled. The caller must not hold the lock. An [Optional] task gets
// the error without a wait, which would delay the other tasks.
func (p *Pass) AwaitTiup(ctx context.Context) error {
	sh := p.shared

	var deadline time.Time

	for {
		err := p.Session.CheckTiupIdle(ctx)

		busy, isBusy := errors.AsType[*session.TiupBusyError](err)
		if !isBusy || p.mode == Optional {
			return err
		}

		now := sh.env.Now()
		if deadline.IsZero() {
			deadline = now.Add(tiupTimeout)
		}

		deadline = sh.rememberTiupDeadline(busy.Command, deadline)

		switch {
		case !now.Before(deadline):
			return fmt.Errorf("stopped waiting for tiup: %w", err)
		case len(p.Stores) > 0 && p.ledger.isTimedOut():
			return failure.InProgress.Wrap(fmt.Errorf("--timeout expired: %w", err), "")
		}

		p.warnOfRestart(busy.Command)
		p.Session.Env.ProgressOnce("waiting for %v to finish, until %s at the latest", busy.Command, deadline.Format("15:04"))

		if err := sh.env.Sleep(ctx, tiupPollInterval); err != nil {
			return err
		}

		if err := p.checkNotCancelled(ctx); err != nil {
			return err
		}
	}
}

// WarnOfTiupRestart warns if a running tiup command can fail on a store of the pass, because it cannot start a
// Tombstone store. Waiting for tiup does not prevent that: PD continues the migration.
func (p *Pass) WarnOfTiupRestart(ctx context.Context) {
	if busy, ok := errors.AsType[*session.TiupBusyError](p.Session.CheckTiupIdle(ctx)); ok {
		p.warnOfRestart(busy.Command)
	}
}

func (p *Pass) warnOfRestart(command tiup.Command) {
	if !command.CanStartStores() {
		return
	}

	stores := p.Stores
	if len(stores) == 0 { // the command has not selected its stores yet
		stores = newStores(p.Session.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.Gone() }))
	}

	for _, s := range stores.Where(func(s Store) bool { return s.Node.Instance != nil }) {
		p.WarnOnce("%v will fail if it restarts %s as a Tombstone store; %s", command, s, p.adviseOnRestart(s))
	}
}

// adviseOnRestart returns how to get a tiup command past a store. It never advises to delay a repair.
func (p *Pass) adviseOnRestart(s Store) advice.Advice {
	const repeat = "if tiup fails, run it again after ebb has pruned the store"

	snap := p.Session.Snap

	switch {
	case s.Phase.HasReached(job.Tombstone), !snap.Can(s.Node.Store, cluster.Vote):
		return advice.Text(repeat)
	case s.Phase == job.Pending && s.IsUp():
		return advice.Text("let tiup finish before the scale-in starts; " + repeat)
	case limits.CheckSupported(snap) != nil:
		return advice.Text(repeat)
	}

	return advice.New("%s. To avoid that, pause the migration until tiup has finished: %v", repeat, advice.Pause.On(p.Session.ClusterArgs, s.ID))
}

// checkNotCancelled returns an error if a store of the pass has lost its approval. It ignores an outage of PD,
// because each change reads the job again.
func (p *Pass) checkNotCancelled(ctx context.Context) error {
	if len(p.Stores) == 0 {
		return nil
	}

	if err := p.ledger.checkCovered(ctx, p.Stores); errors.Is(err, errStoreCancelled) || isFatal(err) {
		return err
	}

	for _, s := range p.Stores.In(job.Offline) { // checkCovered skips a store that has reached its target
		if entry := s.In(new(p.Spec())); entry != nil && entry.IsCancelled() {
			err := read(p.ledger, func() error { return p.ledger.cancelledErrorLocked(entry) })
			p.Halt(err, Stores{s})

			return err
		}
	}

	return nil
}

// rememberTiupDeadline returns the first deadline that was proposed for a command, so that no retry extends it.
func (sh *shared) rememberTiupDeadline(command tiup.Command, proposed time.Time) time.Time {
	first, _ := sh.tiupDeadlines.LoadOrStore(command, proposed)
	deadline, _ := first.(time.Time)

	return deadline
}

// acquireAfterTiup takes the lock. With awaitsTiup, it first waits for tiup, and releases the lock meanwhile.
func (l *clusterLock) acquireAfterTiup(ctx context.Context, awaitsTiup bool) error {
	isBlocked := func() bool { return awaitsTiup && l.pass.Session.CheckTiupIdle(ctx) != nil }

	for {
		if isBlocked() {
			l.release(ctx)

			if err := l.pass.AwaitTiup(ctx); err != nil {
				return err
			}
		}

		if err := l.acquire(ctx); err != nil {
			return err
		}

		if !isBlocked() { // tiup can start during the wait for the lock
			return nil
		}
	}
}
