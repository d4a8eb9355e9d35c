package reconcile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/topology"
)

// Config has the dependencies of a reconciler.
type Config struct {
	// Open opens a session and reads the cluster. previous is nil for the first session; a later one
	// must be for the same cluster. It must be safe for concurrent use.
	Open     func(ctx context.Context, previous *session.Session) (*session.Session, error)
	Frontend Frontend
	// Backup is required, also for a dry run.
	Backup Backup
	// Interactive is set if a person answers the confirmations, and not a flag. No plan depends on it.
	Interactive bool
	// Digest is the value of --digest, or "". A plan with another digest is refused.
	Digest string
	// Overrides are the values of --override.
	Overrides []string
	// SSHFlags is the result of [session.SSHOptions.Flags] for the command.
	SSHFlags string
	// SameCommand returns the command line with options in place of --yes, --digest and --dry-run. Unless nodes is nil,
	// it also replaces the values of -N.
	SameCommand func(nodes []string, options ...advice.Option) string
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

// Reconciler runs the operations of one command. Its methods must be called from one goroutine.
type Reconciler struct {
	config Config
	env    session.Env
	log    *slog.Logger
	// session is the latest one of the foreground. Background tasks have their own.
	session *session.Session
	// clusterArgs name the cluster in advice.
	clusterArgs string
	jobs        job.Storage
	audit       *auditEntry
	limits      *limitRunner
	// lockTurn is held while a task of this process holds the lock of the cluster or waits for it.
	lockTurn *semaphore.Weighted

	// request is nil until the command has decided what it may do, and for a command without a job.
	request *JobRequest
	// outcomes has an entry for each store of the command.
	outcomes []Outcome
	// approvalHint has the command that approves the plan of a dry run. It is printed if the dry run succeeds.
	approvalHint string

	op Operation
	// detached is the number of background tasks that are running. results receives the result of each.
	detached int
	results  chan finishedTask
	// approvedAt is zero until the operation is approved.
	approvedAt time.Time
	// contactErr is why PD is unreachable, since lostAt; nil while it responds.
	contactErr error
	lostAt     time.Time
	// awaitsResume is set between ebb pd restore and ebb pd resume. resumedAt is the time when it was last cleared.
	awaitsResume bool
	resumedAt    time.Time
	// remindedAt is the time when the operation last said that it waits for ebb pd resume.
	remindedAt time.Time
	// restoreMark identifies the last restore of PD before the operation.
	restoreMark string
	// startedBeforeResume is set if the plan was made while PD awaited ebb pd resume.
	startedBeforeResume bool
	// hasDelayedStores is set if a task of the last pass has delayed stores on purpose, as for a pause. No deadline applies then.
	hasDelayedStores bool
	// isStalled is set if all leaving stores were stalled in the last [Progress].
	isStalled atomic.Bool
	// waitingReportedAt is the time of the last note about stores that wait for a retry.
	waitingReportedAt time.Time
	// warned has the warnings that were shown, as keys.
	warned sync.Map
	// tiupDeadlines maps each tiup.Command to the time at which the wait for it ends.
	tiupDeadlines sync.Map

	// mu guards the fields below, which background tasks use as well.
	mu     sync.Mutex
	stores Stores
	// approval is the spec that this process may act on.
	approval approval
	// draining is set while PD migrates Regions, so that the operation continues without this process.
	draining bool
	// finalErr is the error with which the operation will end once its remaining stores have finished, or nil.
	finalErr error
}

// New opens a session and returns a reconciler for its cluster. Call [Reconciler.Close] at the end.
func New(ctx context.Context, config Config) (*Reconciler, error) {
	if config.Backup == nil {
		return nil, errors.New("create the reconciler: Config.Backup is not set")
	}

	sess, err := config.Open(ctx, nil)
	if err != nil {
		return nil, err
	}

	r := &Reconciler{
		config:      config,
		env:         sess.Env,
		log:         sess.Env.Log,
		session:     sess,
		clusterArgs: sess.ClusterArgs,
		audit:       &auditEntry{mu: semaphore.NewWeighted(1), env: sess.Env, now: sess.Now, keys: sess.State, reason: config.Reason},
		lockTurn:    semaphore.NewWeighted(1),
	}
	r.limits = newLimitRunner(r)

	return r, nil
}

// Session returns the latest session.
func (r *Reconciler) Session() *session.Session { return r.session }

// Env returns the environment of all sessions, which receives the messages for the user. It is safe for concurrent use.
func (r *Reconciler) Env() *session.Env { return &r.env }

// Reopen replaces the session with a new one.
func (r *Reconciler) Reopen(ctx context.Context) error {
	sess, err := r.config.Open(ctx, r.session)
	if err != nil {
		return err
	}

	r.session.PD.Close() // an unattended run would keep the idle connections of each retry
	r.session = sess

	return nil
}

// IsDryRun reports whether plans are only shown.
func (r *Reconciler) IsDryRun() bool { return r.config.DryRun }

// HasChanged reports whether a step of this command has changed something.
func (r *Reconciler) HasChanged() bool { return r.audit.hasChanged() }

// IsApproved reports whether a plan of the latest operation was approved.
func (r *Reconciler) IsApproved() bool { return !r.approvedAt.IsZero() }

// Note sets the note of the command in the audit log. It has no effect before the first change.
func (r *Reconciler) Note(text string) { r.audit.setNote(text) }

// Stores returns the stores of the latest operation.
func (r *Reconciler) Stores() Stores {
	r.mu.Lock()
	defer r.mu.Unlock()

	return slices.Clone(r.stores)
}

// Run takes the stores of nodes, which must be from the latest session, to the target of an operation.
// It returns nil only if each store has reached the target, or is protected; see
// [Reconciler.Execute] for the result of the command. After a change, the error includes the progress of the stores.
func (r *Reconciler) Run(ctx context.Context, op Operation, nodes []topology.Node) error {
	r.start(op, nodes)

	err := r.runToTarget(ctx)

	r.cleanUp(ctx, err)
	r.recordOutcomes(err)
	r.config.Frontend.Report(Finished{Err: err, Removed: r.Stores().Where(isClean).IDs()})

	return r.explainError(ctx, err)
}

func (r *Reconciler) runToTarget(ctx context.Context) error {
	if r.isRepeated() && !r.IsDryRun() {
		if err := r.awaitResume(ctx); err != nil {
			return err
		}
	}

	if q := r.op.Job; q != nil && q.Resumed != nil { // a store can have returned during that wait
		if err := r.CheckStillApproved(q.Jobs, q.Resumed, q.Resumed.Spec.Stores...); err != nil {
			return err
		}
	}

	r.startedBeforeResume = r.op.Job != nil && r.session.IsAwaitingResume(ctx, r.session.Snap)

	if err := r.propose(ctx); err != nil {
		return err
	}

	return r.reconcile(ctx)
}

// isRepeated reports whether the operation continues the work of earlier jobs.
func (r *Reconciler) isRepeated() bool { return r.op.Job != nil && r.op.Job.Decision.IsRepeated }

func isClean(s Store) bool { return s.Phase == job.Removed && s.leftover == "" }

func (r *Reconciler) start(op Operation, nodes []topology.Node) {
	r.op = op
	r.stores = newStores(nodes)
	r.approval, r.approvedAt = approval{}, time.Time{}
	r.draining = false
	r.finalErr, r.contactErr = nil, nil
	r.results = make(chan finishedTask)
}

func (r *Reconciler) propose(ctx context.Context) error {
	p := r.newPass(r.session, r.Stores())
	defer p.close()

	if r.op.Propose == nil {
		r.markApproved(ctx)
		p.Advance(job.Offline, p.Stores)

		return nil
	}

	err := r.proposeAndApply(ctx, p)

	switch {
	case err == nil:
		r.markApproved(ctx)
	case errors.Is(err, ErrPaused): // a task starts the stores later
	case errors.Is(err, errStoreCancelled) && len(r.op.Tasks) > 0: // the tasks continue with the other stores
	case ctx.Err() == nil && r.mayRetry(p.Stores) && !isFatal(err):
		p.Requeue(err, p.Stores)
	default:
		return err
	}

	return nil
}

func (r *Reconciler) markApproved(ctx context.Context) {
	if !r.IsApproved() {
		r.approvedAt = r.env.Now()
	}

	r.limits.start(ctx)
}

// proposeAndApply obtains the approval of the operation's plan, and applies the change that it begins with.
func (r *Reconciler) proposeAndApply(ctx context.Context, p *Pass) error {
	c, err := r.op.Propose(ctx, p)
	if err != nil || c == nil {
		return err
	}

	if c.leadsToIrreversibleStep() {
		c.Plan.MetadataBackupDir = r.config.Backup.Dir(&r.env)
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

		for r.detached > 0 {
			_ = r.finishDetached(background, <-r.results) // the operation has ended for another reason
		}
	}()

	if len(r.unfinished()) > 0 {
		r.restoreMark, _ = r.session.ReadRestoreMark(ctx) // it only selects the message of a halt
	}

	for len(r.unfinished()) > 0 || r.detached > 0 {
		r.saveStatus(ctx)
		before := r.progress()

		delay, err := r.runPass(background)
		if err != nil {
			return err
		}

		if r.progress() == before {
			if err := r.awaitNextPass(background, delay); err != nil {
				return err
			}
		}
	}

	if r.op.Finish != nil {
		p := r.newPass(r.session, r.Stores())
		defer p.close()

		r.op.Finish(ctx, p)
	}

	return r.checkAllFinished()
}

// checkAllFinished returns nil only if each store has reached the target, or is protected.
func (r *Reconciler) checkAllFinished() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	fallsShort := func(s Store) bool { return !s.Phase.HasReached(r.op.Target) && !s.isSkipped() && !isRefusal(s.Err) }

	if r.finalErr == nil && slices.ContainsFunc(r.stores, fallsShort) {
		r.finalErr = errStoresFailed

		// A cancellation stops the queue even if it came too late to keep its own store from becoming Tombstone.
		if stopper := r.approval.spec.QueueStopper(); stopper != nil {
			r.finalErr = r.cancelledError(stopper)
		}
	}

	return r.finalErr
}

// runPass runs each task that is due. It returns the shortest delay that a task has requested, or 0.
func (r *Reconciler) runPass(ctx context.Context) (delay time.Duration, err error) {
	contactErr := r.compareWithJob(ctx)
	if contactErr == nil {
		contactErr = r.checkRestore(ctx)
	}

	r.hasDelayedStores = false

	for _, task := range r.op.Tasks {
		if r.awaitsResume {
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
			r.setDraining(result.kind == resultWait || result.kind == resultNoContact)
		} else if result.kind == resultWait {
			r.hasDelayedStores = true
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
		return task.Due(r.unfinished())
	}

	now := r.env.Now()

	// A queued store that was refused gives up its turn until its retry.
	stores := r.unfinished().Except(func(s Store) bool {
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

	previous := r.session
	if r.config.DetachAfter == 0 {
		return r.runInOwnSession(ctx, task, stores, previous)
	}

	r.update(stores, func(s *Store) { s.Busy = true })

	finished := make(chan Result, 1)
	go func() { finished <- r.runInOwnSession(ctx, task, stores, previous) }()

	select {
	case result := <-finished:
		r.update(stores, func(s *Store) { s.Busy = false })
		return result

	case <-time.After(r.config.DetachAfter):
		r.detached++
		go func() { r.results <- finishedTask{task, stores, <-finished} }()

		return Done()
	}
}

func (r *Reconciler) finishDetached(ctx context.Context, f finishedTask) error {
	r.detached--
	r.update(f.stores, func(s *Store) { s.Busy = false })

	return r.handleResult(ctx, f.task, f.stores, f.result)
}

func (r *Reconciler) runInForeground(ctx context.Context, task Task, stores Stores) Result {
	if task.Refresh {
		if err := r.Reopen(ctx); err != nil {
			return Retry(err)
		}

		r.resolve(r.session, r.unfinished().Except(func(s Store) bool { return s.Busy }))

		if stores = r.dueStores(task); len(stores) == 0 { // another operator has done the work
			return Done()
		}
	}

	return r.callTask(ctx, task, r.newPass(r.session, stores))
}

func (r *Reconciler) runInOwnSession(ctx context.Context, task Task, stores Stores, previous *session.Session) Result {
	if err := r.newPass(previous, stores).AwaitTiup(ctx); err != nil {
		return Retry(err)
	}

	sess, err := r.config.Open(ctx, previous)
	if err != nil {
		return Retry(err)
	}
	defer sess.PD.Close()

	if stores = r.resolve(sess, stores); len(stores) == 0 {
		return Done()
	}

	return r.callTask(ctx, task, r.newPass(sess, stores))
}

func (r *Reconciler) callTask(ctx context.Context, task Task, p *Pass) Result {
	defer p.close()

	p.mode = task.Mode

	started := r.env.Now()
	result := task.Run(ctx, p)

	r.log.DebugContext(ctx, "task", "name", task.Name, "stores", p.Stores.IDs(), "result", result.kind.String(),
		"error", result.err, "duration", r.env.Now().Sub(started))

	return result
}

// resolve finds stores in a new session, and returns those that are still the same stores.
func (r *Reconciler) resolve(sess *session.Session, stores Stores) (resolved Stores) {
	nodes := sess.Match(sess.Snap).All()

	r.update(stores, func(s *Store) {
		// No monitor watches a Pending store yet, so only this function can see that it has returned.
		wasLeavingUnwatched := s.Phase == job.Pending && s.Node.Store != nil && s.Node.Store.Leaving()

		switch err := s.resolve(sess, nodes, r.op.Target); {
		case err != nil:
			r.failLocked(s, err)

		case wasLeavingUnwatched && s.IsUp() && r.op.Target.HasReached(job.Offline):
			s.Phase = job.Offline
			r.haltLocked(s, failure.Cancelled.Wrap(fmt.Errorf("%s is Up again: its scale-in was cancelled", s), ""))

		default:
			resolved = append(resolved, *s)
		}
	})

	return resolved
}

// update calls edit for the current state of each of the stores, with r.mu held.
func (r *Reconciler) update(stores Stores, edit func(*Store)) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, s := range stores {
		edit(&r.stores[s.index])
	}
}

func (r *Reconciler) isUnfinished(s Store) bool {
	return !s.isDropped && !s.Phase.HasReached(r.op.Target)
}

func (r *Reconciler) unfinished() Stores { return r.Stores().Where(r.isUnfinished) }

// progress returns a number that grows whenever a store advances or is dropped.
func (r *Reconciler) progress() (sum int) {
	for _, s := range r.Stores() {
		sum += s.Phase.Position()
		if s.isDropped { // the sum must grow even if a restore of PD has also reset the store to Pending
			sum += job.Removed.Position() + 1
		}
	}

	return sum
}

func (r *Reconciler) setDraining(draining bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.draining = draining
}

// isDraining reports whether PD is still migrating the Regions of a store.
func (r *Reconciler) isDraining() bool {
	offline := r.unfinished().In(job.Offline)

	r.mu.Lock()
	defer r.mu.Unlock()

	return r.draining && len(offline) > 0
}

// cleanUp ends an approved operation, also after an interrupt.
func (r *Reconciler) cleanUp(ctx context.Context, cause error) {
	if !r.IsApproved() {
		return
	}

	r.limits.release(ctx, cause)

	ctx, end := CleanupContext(ctx)
	defer end()

	r.closeJob(ctx, cause)
}
