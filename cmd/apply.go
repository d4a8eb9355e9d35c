package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/internal/record"
	"ebb/internal/session"
	"ebb/operators"
	"ebb/pdclient"
)

// recording is what a command does in a cluster, from its first change on. ebb audit lists it.
type recording struct {
	*record.Operation
	keys record.Keys
	end  func()
	// changed is set once a step was made.
	changed bool
}

// begin records that this command changes a cluster, once for all of its changes. Stores that come
// later are written when the command ends.
func (l *loop) begin(ctx context.Context, verb string) (err error) {
	e, stores := l.env, lists.Map(l.stores, (*storeProgress).recorded)

	if e.running != nil {
		e.running.AddStores(stores)
		return nil
	}

	holder := e.holder(verb)
	o := &recording{Operation: record.NewOperation(holder, stores), keys: l.target.State}

	if verb == decommission.VerbScaleIn { // which has several goals
		o.Goal = goalNames[l.destination]
	}

	if o.end, err = o.Begin(ctx, o.keys, holder); err != nil {
		return fmt.Errorf("%s: %w", verb, e.unchanged(err))
	}

	e.running = o

	return nil
}

// holder describes this command to whoever finds its lock.
func (e *Env) holder(verb string) record.Holder {
	return record.NewHolder(verb, e.Actor, e.PID, e.Now())
}

// recorded returns the store as ebb audit lists it.
func (s *storeProgress) recorded() record.StoreRef {
	return record.StoreRef{ID: s.id, Address: s.Address()}
}

// changed reports whether this command has changed something.
func (e *Env) changed() bool { return e.running != nil && e.running.changed }

// unchanged adds to an error that nothing was changed, if that is true of the whole command.
// It returns nil for nil.
func (e *Env) unchanged(err error) error {
	if err == nil || e.changed() {
		return err
	}

	return fmt.Errorf("nothing was changed: %w", err)
}

// cleanupTimeout bounds the cleanup at the end of a command.
const cleanupTimeout = 30 * time.Second

// lastly returns a context for what a command still owes when it ends, or is interrupted. Then a
// person waits for it, and a moment has to do.
func lastly(ctx context.Context) (through context.Context, end func()) {
	through, let := change.SeeThrough(ctx)
	through, cancel := context.WithTimeout(through, cleanupTimeout)
	return through, func() { cancel(); let() }
}

// ended records how the command has ended, if it has changed something.
func (e *Env) ended(ctx context.Context, code ExitCode, err error) {
	o := e.running
	if o == nil {
		return
	}

	e.running = nil
	ctx, end := lastly(ctx)
	defer end()

	if err := o.End(ctx, o.keys, e.Now(), code.String(), err); err != nil {
		e.say(kindWarning, "ebb audit will not show how this ended: %v", err)
	}

	o.end()
}

// irreversible are the verbs before which PD's metadata is saved.
var irreversible = []string{decommission.VerbForceRemove, decommission.VerbPrune, operators.VerbApply}

// apply makes the steps of a proposal while no other change is made in the cluster.
func (l *loop) apply(ctx context.Context, s *proposal) error {
	t, p := l.target, s.plan
	if p == nil || p.Changes() == 0 {
		return nil
	}

	defer l.env.Streams.Outlive()() // also for the end of ebb watch

	if err := l.begin(ctx, cmp.Or(l.verb, p.Verb)); err != nil {
		return err
	}

	if s.announce != "" {
		l.report.line("%s", s.announce)
	}

	lock := &changeLock{reporter: l.report, pd: t.PD, ctx: ctx, verb: p.Verb}
	defer lock.release()

	if !s.unlocked {
		if err := lock.take(); err != nil {
			return err
		}
	}

	if err := t.CheckTopologyUnchanged(p); err != nil {
		return fmt.Errorf("%s: %w", p.Verb, l.env.unchanged(err))
	}

	if slices.Contains(irreversible, p.Verb) {
		t.BackUpBeforeChange(ctx)
	}

	if s.report == nil {
		s.report = l.report.step
	}

	_, err := p.Run(ctx, lock.before, s.report)

	switch moved, isMoved := errors.AsType[*change.MovedError](err); {
	case err == nil, is[*change.PartialError](err):
		l.env.running.changed = true
	case isMoved && !l.env.changed():
		return failure.WithHint(err, moved.Hint()+"; nothing was changed")
	}

	return err
}

// changeLock keeps others from changing the cluster during the steps of a plan. It is not held
// during steps that can take hours.
type changeLock struct {
	*reporter
	pd   *pdclient.Client
	ctx  context.Context // of the command
	verb string

	mu sync.Mutex
	// held ends when the lock of ebb is lost, and unlock gives it up. Both are nil while it is not held.
	held   context.Context
	unlock func()
	// maintains is set while PD can have the maintenance task of this command.
	maintains bool
}

// before is called before each step. It sees to it that the lock is held if the step needs it, and
// records how the step can be taken back.
func (c *changeLock) before(step *change.Step) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case step.Aside:
		c.release()
	case c.held == nil:
		err = c.take()
	default:
		err = context.Cause(c.held)
	}

	if undo, ok := step.Before.(decommission.UndoRecord); ok && err == nil {
		return c.env.keepUndo(c.ctx, undo)
	}

	return err
}

// maintenanceType is the type of our tasks in PD's maintenance lock.
const maintenanceType = "ebb"

// take takes the lock of ebb, and then that of PD where PD has one: it keeps out other tools.
func (c *changeLock) take() (err error) {
	env, key := c.env, record.ClusterLock
	if c.verb == operators.VerbApply { // waits for PD's operators
		key = record.OrphansLock
	}

	holder := env.holder(c.verb)

	c.held, c.unlock, err = record.Lock(c.ctx, env.running.keys, key, holder, env.Now, env.Sleep, func(h *record.Holder) {
		c.once(fmt.Sprintf("waiting for %s of %s", h.Verb, h.Actor))
	})
	if err != nil {
		return err
	}

	if key == record.ClusterLock {
		err = c.maintain()
	} else {
		err = c.pd.CheckMaintenance(c.ctx, maintenanceType)
	}

	switch {
	case err == nil, errors.Is(err, pdclient.ErrNotSupported):
	case is[*pdclient.MaintenanceBusyError](err) && c.verb == decommission.VerbCancelOffline:
		env.say(kindWarning, "%v; %s only undoes a change, so it continues", err, c.verb)
	default:
		c.release()
		return err
	}

	return nil
}

// maintain starts a maintenance task in PD. It ends that of an operation which was cut off: the caller
// holds the lock of ebb, so no operation in the record can hold PD's.
func (c *changeLock) maintain() error {
	running := c.env.running
	task := cluster.MaintenanceTask{Type: maintenanceType, ID: running.ID, Description: c.verb + " by " + running.Actor}

	err := c.pd.StartMaintenance(c.ctx, task)

	if busy, ok := errors.AsType[*pdclient.MaintenanceBusyError](err); ok && busy.Task.Type == maintenanceType {
		list, readErr := record.Operations(c.ctx, running.keys)
		if readErr != nil {
			return readErr
		}

		if slices.ContainsFunc(list, func(o record.Operation) bool { return o.ID == busy.Task.ID }) {
			if err = c.pd.EndMaintenance(c.ctx, maintenanceType, busy.Task.ID); err == nil {
				err = c.pd.StartMaintenance(c.ctx, task)
			}
		}
	}

	c.maintains = err == nil || errors.Is(err, pdclient.ErrOutcomeUnknown)

	return err
}

func (c *changeLock) release() {
	if c.held == nil {
		return
	}

	if c.maintains {
		ctx, end := lastly(c.ctx)
		defer end()

		if err := c.pd.EndMaintenance(ctx, maintenanceType, c.env.running.ID); err != nil {
			c.env.printError(fmt.Errorf("release PD's maintenance lock: %w", err), ExitFailed, c.out.json())
		}
	}

	c.unlock()
	c.held, c.maintains = nil, false
}

// keepUndo records what a store is like before its scale-in, and who begins that.
func (e *Env) keepUndo(ctx context.Context, undo decommission.UndoRecord) error {
	ctx, end := lastly(ctx)
	defer end()

	undo.Actor, undo.Since = e.Actor, e.Now().UTC().Truncate(time.Second)

	return undo.Write(ctx, e.running.keys)
}

// forget drops what stores were like before: they are so again. Nothing of them may be deleted any
// more by what was agreed to.
func (e *Env) forget(ctx context.Context, ids []cluster.StoreID) (err error) {
	ctx, end := lastly(ctx)
	defer end()

	for _, id := range ids {
		err = cmp.Or(
			err,
			record.Delete(ctx, e.running.keys, session.UndoPrefix+id.String()),
			record.EndAgreement(ctx, e.running.keys, id.String()),
			record.DeleteDisk(ctx, e.running.keys, id),
		)
	}

	return err
}
