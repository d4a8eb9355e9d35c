package reconcile

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Config has the dependencies of a reconciler.
type Config struct {
	// Read returns the session with a snapshot, for one that has just loaded its topology. It must be safe for concurrent use.
	Read     func(context.Context, *session.Session) (*session.Session, error)
	Frontend Frontend
	// Backup is required, also for a dry run.
	Backup Backup
	// Interactive is set if a person answers the confirmations, and not a flag. No plan depends on it.
	Interactive bool
	// Digest is the value of --digest, or "". A plan with another digest is refused.
	Digest string
	// Overrides are the values of --override.
	Overrides []string
	// SameCommand returns the command line with options in place of --yes, --digest and --dry-run. Unless nodes is nil,
	// it also replaces the values of -N.
	SameCommand func(nodes []string, options ...advice.Option) advice.Advice
	// DryRun is set if the frontend approves nothing.
	DryRun bool
	// Limits is what the command does about ebb's store limits once it is approved.
	Limits LimitsRole
	// Reason is recorded in the job and in the audit log.
	Reason string
	// DetachAfter is how long the reconciler waits for a [Background] task before it continues with
	// other work. With 0 it always waits.
	DetachAfter time.Duration
}

// A Backup saves PD's metadata. It must be safe for concurrent use.
type Backup interface {
	// SaveBeforeChange is called before the first step of a plan that has an irreversible step. It reports its
	// own failure, which does not stop the plan.
	SaveBeforeChange(ctx context.Context, sess *session.Session)
	// Dir returns the directory of the backups.
	Dir(env *session.Env) string
}

// Reconciler runs the operations of one command. It belongs to the goroutine of that command, the foreground, and
// so needs no lock. Other goroutines get only shared and ledger.
type Reconciler struct {
	shared *shared
	// env is that of shared.
	env *session.Env
	// session is the latest one of the foreground. Background tasks have their own.
	session *session.Session
	advisor advisor
	// outcomes has an entry for each store of the command.
	outcomes []Outcome
	// approvalHint has the command that approves the plan of a dry run. It is printed if the dry run succeeds.
	approvalHint advice.Advice
	restore      restoreWatch
	// hasReleasedLimits is set once the store limits were reconciled for the end of an operation.
	hasReleasedLimits bool

	// ledger, run and removals have the state of the latest operation.
	ledger   *ledger
	run      runState
	removals map[cluster.StoreID]job.Removal
}

// runState is the state of one operation that only the foreground uses.
type runState struct {
	// detached is the number of background tasks that are running. results receives the result of each.
	detached int
	results  chan finishedTask
	// contactErr is why PD is unreachable, since lostAt; nil while it responds.
	contactErr error
	lostAt     time.Time
	// hasDelayedStores is set if a task of the last pass has delayed stores on purpose, as for a pause. No deadline applies then.
	hasDelayedStores bool
	// waitingReportedAt is the time of the last note about stores that wait for a retry.
	waitingReportedAt time.Time
	// startedBeforeResume is set if the plan was made while PD awaited ebb pd resume.
	startedBeforeResume bool
	// newJob is the job that this process has created, or nil.
	newJob *job.Job
	// savedStatus is the status that this process last stored in the job, by the name of the store.
	savedStatus map[string]job.StoreStatus
	// stopLimits is nil unless the controller of the store limits is running.
	stopLimits func()
	// limitsProgress is the progress of the stores at the last call of [Pass.Limits], or -1.
	limitsProgress int
}

// shared has what all goroutines of a command use. No field is assigned again, and each is safe for concurrent use.
type shared struct {
	config Config
	env    *session.Env
	audit  *auditEntry
	limits *limitRunner
	// lockTurn is held while a task of this process holds the lock of the cluster or waits for it.
	lockTurn *semaphore.Weighted
	// warned has the warnings that were shown, as keys.
	warned sync.Map
	// tiupDeadlines maps each tiup.Command to the time at which the wait for it ends.
	tiupDeadlines sync.Map
}

// New reads the cluster of a session that was just opened, and returns a reconciler for it.
// Call [Reconciler.Close] at the end.
func New(ctx context.Context, sess *session.Session, config Config) (*Reconciler, error) {
	if config.Backup == nil {
		return nil, errors.New("create the reconciler: Config.Backup is not set")
	}

	sess, err := config.Read(ctx, sess)
	if err != nil {
		return nil, err
	}

	sh := &shared{
		config:   config,
		env:      &sess.Env,
		audit:    &auditEntry{mu: semaphore.NewWeighted(1), conn: sess.Conn, reason: config.Reason},
		lockTurn: semaphore.NewWeighted(1),
	}
	sh.limits = newLimitRunner(sh, sess.Conn)

	r := &Reconciler{shared: sh, env: sh.env, session: sess, advisor: advisor{
		clusterArgs: sess.ClusterArgs,
		sshFlags:    sess.Options.SSH.Flags(),
		sameCommand: config.SameCommand,
		needsYes:    !config.Interactive && !config.DryRun,
	}}
	r.start(Operation{}, nil)

	return r, nil
}

// Session returns the latest session.
func (r *Reconciler) Session() *session.Session { return r.session }

// Env returns the environment of the command, which receives the messages for the user. It is safe for concurrent use.
func (r *Reconciler) Env() *session.Env { return r.env }

// Reload replaces the session with one that has read the topology and PD again.
func (r *Reconciler) Reload(ctx context.Context) error { return r.newPass(nil).Reload(ctx) }

// Refresh is like Reload, but reads only PD.
func (r *Reconciler) Refresh(ctx context.Context) error { return r.newPass(nil).Refresh(ctx) }

// IsDryRun reports whether plans are only shown.
func (r *Reconciler) IsDryRun() bool { return r.shared.config.DryRun }

// HasChanged reports whether a step of this command has changed something.
func (r *Reconciler) HasChanged() bool { return r.shared.audit.hasChanged() }

// IsApproved reports whether a plan of the latest operation was approved.
func (r *Reconciler) IsApproved() bool { return r.ledger.isApproved() }

// Note sets the note of the command in the audit log. It has no effect before the first change.
func (r *Reconciler) Note(text string) { r.shared.audit.setNote(text) }

// Stores returns the stores of the latest operation.
func (r *Reconciler) Stores() Stores { return r.ledger.allStores() }

// Run takes the stores of nodes, which must be from the latest session, to the target of an operation.
// It returns nil only if each store has reached the target, or is protected; see
// [Reconciler.Execute] for the result of the command. After a change, the error includes the progress of the stores.
func (r *Reconciler) Run(ctx context.Context, op Operation, nodes []topology.Node) error {
	r.start(op, nodes)

	err := r.runToTarget(ctx)

	r.cleanUp(ctx, err)

	rep := r.newReport()
	r.recordOutcomes(rep, err)

	now := sync.OnceValue(func() records { return readRecords(ctx, r.session) })
	r.removals = make(map[cluster.StoreID]job.Removal)

	for _, s := range rep.stores {
		if s.Phase.HasReached(job.Tombstone) {
			r.removals[s.ID] = now().removalOf(s)
		}
	}

	r.shared.config.Frontend.Report(Finished{Err: err, Removals: r.removals})

	return rep.explain(err, now)
}

// Removal returns how far the removal of a store was at the end of the latest operation, or "" unless it was drained.
func (r *Reconciler) Removal(s Store) job.Removal { return r.removals[s.ID] }

func (r *Reconciler) runToTarget(ctx context.Context) error {
	if r.isRepeated() && !r.IsDryRun() {
		if err := r.awaitResume(ctx); err != nil {
			return err
		}
	}

	if q := r.ledger.op.Job; q != nil && q.Resumed != nil { // a store can have returned during that wait
		if err := r.CheckStillApproved(q.Jobs, q.Resumed, q.Resumed.Spec.Stores...); err != nil {
			return err
		}
	}

	r.run.startedBeforeResume = r.ledger.op.Job != nil && r.session.IsAwaitingResume(ctx, r.session.Snap)

	if err := r.propose(ctx); err != nil {
		return err
	}

	return r.reconcile(ctx)
}

// isRepeated reports whether the operation continues the work of earlier jobs.
func (r *Reconciler) isRepeated() bool {
	return r.ledger.op.Job != nil && r.ledger.op.Job.Decision.IsRepeated
}

func (r *Reconciler) start(op Operation, nodes []topology.Node) {
	r.ledger = &ledger{op: op, shared: r.shared, advisor: r.advisor, stores: newStores(nodes)}
	r.run = runState{results: make(chan finishedTask)}
}

func (r *Reconciler) propose(ctx context.Context) error {
	p := r.newPass(r.Stores())
	defer p.close()

	if r.ledger.op.Propose == nil {
		r.markApproved(ctx)
		p.Advance(job.Offline, p.Stores)

		return nil
	}

	err := r.proposeAndApply(ctx, p)

	switch {
	case err == nil:
		r.markApproved(ctx)
	case errors.Is(err, ErrPaused): // a task starts the stores later
	case errors.Is(err, errStoreCancelled) && len(r.ledger.op.Tasks) > 0: // the tasks continue with the other stores
	case ctx.Err() == nil && r.mayRetry(p.Stores) && !isFatal(err):
		p.Requeue(err, p.Stores)
	default:
		return err
	}

	return nil
}

func (r *Reconciler) markApproved(ctx context.Context) {
	l, now := r.ledger, r.env.Now()
	l.write(func() { l.approvedAt = cmp.Or(l.approvedAt, now) })

	r.startLimits(ctx)
}

// proposeAndApply obtains the approval of the operation's plan, and applies the change that it begins with.
func (r *Reconciler) proposeAndApply(ctx context.Context, p *Pass) error {
	c, err := r.ledger.op.Propose(ctx, p)
	if err != nil || c == nil {
		return err
	}

	if c.leadsToIrreversibleStep() {
		c.Plan.MetadataBackupDir = r.shared.config.Backup.Dir(r.env)
	}

	if err := r.confirm(ctx, p.Session, c); err != nil || c.Change == nil {
		return err
	}

	return p.Apply(ctx, c.Change)
}

// reconcile repeats passes until no store can make progress.
func (r *Reconciler) reconcile(ctx context.Context) error {
	background, stop := context.WithCancel(ctx)

	defer func() {
		stop()

		for r.run.detached > 0 {
			_ = r.finishDetached(background, <-r.run.results) // the operation has ended for another reason
		}
	}()

	if len(r.ledger.unfinished()) > 0 {
		r.restore.mark, _ = r.session.ReadRestoreMark(ctx) // it only selects the message of a halt
	}

	for len(r.ledger.unfinished()) > 0 || r.run.detached > 0 {
		r.saveStatus(ctx)
		before := r.ledger.progress()

		delay, err := r.runPass(background)
		if err != nil {
			return err
		}

		if r.ledger.progress() == before {
			if err := r.awaitNextPass(background, delay); err != nil {
				return err
			}
		}
	}

	if r.ledger.op.Finish != nil {
		p := r.newPass(r.Stores())
		defer p.close()

		r.ledger.op.Finish(ctx, p)
	}

	return r.ledger.checkAllFinished()
}

// runPass runs each task that is due. It returns the shortest delay that a task has requested, or 0.
func (r *Reconciler) runPass(ctx context.Context) (delay time.Duration, err error) {
	contactErr := r.ledger.compareWithJob(ctx)
	if contactErr == nil {
		contactErr = r.checkRestore(ctx)
	}

	r.run.hasDelayedStores = false

	for _, task := range r.ledger.op.Tasks {
		if r.restore.awaitsResume {
			delay = shorterDelay(delay, restorePollInterval)
			continue
		}

		stores := r.dueStores(task)
		waitsForPD := contactErr != nil && task.Mode != Monitor

		if len(stores) == 0 || ctx.Err() != nil || waitsForPD {
			continue
		}

		result := r.runTask(ctx, task, stores)

		if result.delay > 0 {
			delay = shorterDelay(delay, result.delay)
		}

		if task.Mode == Monitor {
			r.ledger.write(func() { r.ledger.draining = result.kind == resultWait || result.kind == resultNoContact })
		} else if result.kind == resultWait {
			r.run.hasDelayedStores = true
		}

		if result.kind != resultNoContact {
			if err := r.handleResult(ctx, task, stores, result); err != nil {
				return 0, err
			}
		} else if contactErr == nil {
			contactErr = result.err
		}
	}

	if isFatal(contactErr) {
		return 0, contactErr
	}

	if ctx.Err() == nil {
		r.setContact(contactErr)
	}

	return delay, nil
}

// shorterDelay returns the shorter of two delays. current is 0 if none was requested yet.
func shorterDelay(current, requested time.Duration) time.Duration {
	if current == 0 {
		return requested
	}

	return min(current, requested)
}

// dueStores returns the stores to run a task for now.
func (r *Reconciler) dueStores(task Task) Stores {
	if task.Mode == Monitor || task.Mode == Optional {
		return task.Due(r.ledger.unfinished())
	}

	now := r.env.Now()

	// A queued store that was refused gives up its turn until its retry.
	stores := r.ledger.unfinished().Except(func(s Store) bool {
		return s.isQueued() && failure.KindOf(s.Err) == failure.Refused && now.Before(s.retryAt)
	})

	return task.Due(stores).Except(func(s Store) bool { return s.Busy || now.Before(s.retryAt) })
}

// finishedTask is the result of a background task.
type finishedTask struct {
	task   Task
	stores Stores
	result Result
}

// runTask runs a task. A background task that is still running after Config.DetachAfter counts as done
// for now; awaitNextPass handles its result.
func (r *Reconciler) runTask(ctx context.Context, task Task, stores Stores) Result {
	if task.Mode != Background {
		return r.runInForeground(ctx, task, stores)
	}

	p := r.newPass(stores)
	p.foreground = nil

	if r.shared.config.DetachAfter == 0 {
		return p.runInBackground(ctx, task)
	}

	r.ledger.update(stores, func(s *Store) { s.Busy = true })

	finished := make(chan Result, 1)
	go func() { finished <- p.runInBackground(ctx, task) }()

	select {
	case result := <-finished:
		r.ledger.update(stores, func(s *Store) { s.Busy = false })
		return result

	case <-time.After(r.shared.config.DetachAfter):
		results := r.run.results
		r.run.detached++

		go func() { results <- finishedTask{task, stores, <-finished} }()

		return Done()
	}
}

func (r *Reconciler) finishDetached(ctx context.Context, f finishedTask) error {
	r.run.detached--
	r.ledger.update(f.stores, func(s *Store) { s.Busy = false })

	return r.handleResult(ctx, f.task, f.stores, f.result)
}

func (r *Reconciler) runInForeground(ctx context.Context, task Task, stores Stores) Result {
	if task.Refresh {
		if err := r.Reload(ctx); err != nil {
			return Retry(err)
		}

		r.ledger.resolve(r.session, r.ledger.unfinished().Except(func(s Store) bool { return s.Busy }))

		if stores = r.dueStores(task); len(stores) == 0 { // another operator has done the work
			return Done()
		}
	}

	return r.newPass(stores).run(ctx, task)
}

func (p *Pass) runInBackground(ctx context.Context, task Task) Result {
	if err := p.AwaitTiup(ctx); err != nil {
		return Retry(err)
	}

	if err := p.Reload(ctx); err != nil {
		return Retry(err)
	}

	if p.Stores = p.ledger.resolve(p.Session, p.Stores); len(p.Stores) == 0 {
		return Done()
	}

	return p.run(ctx, task)
}

func (p *Pass) run(ctx context.Context, task Task) Result {
	defer p.close()

	p.mode = task.Mode

	started := p.shared.env.Now()
	result := task.Run(ctx, p)

	p.shared.env.Log.DebugContext(ctx, "task", "name", task.Name, "stores", p.Stores.IDs(), "result", result.kind.String(),
		"error", result.err, "duration", p.shared.env.Now().Sub(started))

	return result
}

// cleanUp ends an approved operation, also after an interrupt.
func (r *Reconciler) cleanUp(ctx context.Context, cause error) {
	if !r.IsApproved() {
		return
	}

	r.releaseLimits(ctx, cause)

	ctx, end := CleanupContext(ctx)
	defer end()

	r.closeJob(ctx, cause)
}
