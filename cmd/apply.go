package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/record"
	"ebb/operators"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"
)

// operation is what a command does in a cluster, from its first change on. ebb audit lists it.
type operation struct {
	*record.Operation
	keys record.Keys
	end  func()
	// changed is set once a step was made.
	changed bool
}

// changeOf is what ebb audit shows of a command that makes no plan of its own, or several.
func changeOf(verb string, snap *cluster.Snapshot, nodes []topology.Node) *change.Plan {
	p := &change.Plan{Verb: verb, ClusterID: clusterIDOf(snap)}
	for i := range nodes {
		s := change.Store{Address: nodes[i].Address()}
		if nodes[i].Store != nil {
			s.ID = nodes[i].Store.ID
		}

		p.Stores = append(p.Stores, s)
	}

	return p
}

// begin records that this command changes a cluster, once for all of its changes.
func (e *Env) begin(ctx context.Context, t *target, p *change.Plan) error {
	if o := e.running; o != nil {
		o.AddStores(storesOfPlan(p)) // written when the command ends
		return nil
	}

	h := e.holder(p.Verb)
	o := &operation{Operation: record.NewOperation(h, storesOfPlan(p)), keys: e.record(t, p.ClusterID)}

	var err error
	if o.end, err = o.Begin(ctx, o.keys, h); err != nil {
		return fmt.Errorf("%s: %w", p.Verb, e.unchanged(err))
	}

	e.running = o

	return nil
}

// changed reports whether this command has changed something.
func (e *Env) changed() bool { return e.running != nil && e.running.changed }

// unchanged adds to an error that nothing was changed, if that is true of the whole command.
func (e *Env) unchanged(err error) error {
	if e.changed() {
		return err
	}

	return fmt.Errorf("nothing was changed: %w", err)
}

// lastly returns a context for what a command still owes when it ends, or is interrupted. Then a
// person waits for it, and a moment has to do.
func lastly(ctx context.Context) (through context.Context, end func()) {
	through, let := change.SeeThrough(ctx)
	through, cancel := context.WithTimeout(through, saveTimeout)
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

func (e *Env) holder(verb string) record.Holder {
	return record.NewHolder(verb, e.Actor, e.PID, e.Now())
}

// storesOfPlan are the stores that a plan is about.
func storesOfPlan(p *change.Plan) (list []record.Store) {
	for i := range p.Stores {
		list = append(list, record.Store{ID: p.Stores[i].ID, Address: p.Stores[i].Address})
	}

	return list
}

// apply makes the steps of a plan while no other change is made in the cluster. One that edits
// the topology begins only while the file holds what the plan was made from.
func (e *Env) apply(ctx context.Context, t *target, r *reporter, p *change.Plan, notify func(change.Outcome)) error {
	defer e.Streams.Outlive()() // also for the end of ebb watch

	if err := e.begin(ctx, t, p); err != nil {
		return err
	}

	lock := &changeLock{env: e, target: t, report: r, ctx: ctx, verb: p.Verb, keys: e.running.keys}
	if err := lock.take(); err != nil {
		return err
	}
	defer lock.release()

	// The file is no reason to leave a store Offline.
	if p.Topology != "" && p.Verb != decommission.VerbCancelOffline {
		if err := e.followTopology(t, p.Verb); err != nil {
			return err
		}
	}

	if slices.Contains(irreversible, p.Verb) {
		e.saveBefore(ctx, t)
	}

	_, err := p.Run(ctx, lock.before, notify)
	if err == nil && p.Changes() > 0 || is[*change.PartialError](err) {
		e.running.changed = true
	}

	return err
}

// irreversible are the verbs before which PD's metadata is saved.
var irreversible = []string{decommission.VerbForceRemove, decommission.VerbPrune, operators.VerbApply}

// followTopology is an error if the file no longer holds what a plan was made from.
func (e *Env) followTopology(t *target, verb string) error {
	err := t.file.Follow()
	if err == nil {
		return nil
	}

	err = fmt.Errorf("%s: %w", verb, e.unchanged(err))
	if errors.Is(err, file.ErrChanged) {
		return &hintedError{err, "run the command again for a new plan"}
	}

	return err
}

// changeLock keeps others from changing the cluster during the steps of a plan. It is not held
// during steps that can take hours.
type changeLock struct {
	env    *Env
	target *target
	report *reporter
	ctx    context.Context // of the command
	verb   string
	keys   record.Keys

	mu sync.Mutex
	// held ends when the lock is lost, and unlock gives it up. Both are nil while it is not held.
	held   context.Context
	unlock func()
}

// take takes the lock of ebb, and that of PD where PD has one: it keeps out other tools.
func (c *changeLock) take() error {
	key := record.ClusterLock
	if c.verb == operators.VerbApply { // waits for PD's operators
		key = record.OrphansLock
	}

	held, unlock, err := record.Lock(c.ctx, c.keys, key, c.env.holder(c.verb), c.env.Sleep, func(h *record.Holder) {
		c.report.once(fmt.Sprintf("waiting for %s of %s", h.Verb, h.Actor))
	})
	if err != nil {
		return err
	}

	endMaintenance, err := c.maintenance(key == record.ClusterLock)
	if err != nil {
		unlock()
		return err
	}

	c.held = held

	c.unlock = func() {
		endMaintenance()
		unlock()
	}

	return nil
}

func (c *changeLock) release() {
	if c.held != nil {
		c.unlock()
		c.held, c.unlock = nil, nil
	}
}

// before is called before each step. It sees to it that the lock is held if the step needs it, and
// records how the step can be taken back.
func (c *changeLock) before(step *change.Step) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if step.Aside {
		c.release()
		return nil
	}

	if c.held == nil {
		if err := c.take(); err != nil {
			return err
		}
	} else if lost := context.Cause(c.held); lost != nil {
		return lost
	}

	if undo, ok := step.Before.(decommission.UndoRecord); ok {
		return c.env.keepUndo(c.ctx, c.keys, undo)
	}

	return nil
}

// maintenanceType is the type of our tasks in PD's maintenance lock.
const maintenanceType = "ebb"

// maintenance takes PD's maintenance lock, where PD has one, or only looks whether it is
// free. What only takes back a change goes on without the lock.
func (c *changeLock) maintenance(take bool) (end func(), err error) {
	nothing := func() {}

	err = c.startMaintenance(take)

	if busy, ok := errors.AsType[*pdclient.MaintenanceBusyError](err); ok && c.leftBehind(&busy.Task) {
		if err = c.endMaintenance(busy.Task.ID); err == nil {
			err = c.startMaintenance(take)
		}
	}

	switch {
	case is[*pdclient.MaintenanceBusyError](err) && c.verb == decommission.VerbCancelOffline:
		c.env.say(kindWarning, "%v; %s only undoes a change, so it continues", err, c.verb)
		return nothing, nil
	case errors.Is(err, pdclient.ErrNotSupported), err == nil && !take:
		return nothing, nil
	case take && errors.Is(err, pdclient.ErrOutcomeUnknown): // PD may hold it by now
		_ = c.endMaintenance(c.env.running.ID)
		return nil, err
	case err != nil:
		return nil, err
	}

	return func() {
		if err := c.endMaintenance(c.env.running.ID); err != nil {
			c.env.printError(fmt.Errorf("release PD's maintenance lock: %w", err), ExitFailed, c.report.out.json())
		}
	}, nil
}

func (c *changeLock) startMaintenance(take bool) error {
	if !take {
		return c.target.pd.CheckMaintenance(c.ctx, maintenanceType)
	}

	return c.target.pd.StartMaintenance(c.ctx, cluster.MaintenanceTask{
		Type:        maintenanceType,
		ID:          c.env.running.ID,
		Description: c.verb + " by " + c.env.Actor,
	})
}

func (c *changeLock) endMaintenance(id string) error {
	ctx, end := lastly(c.ctx)
	defer end()

	return c.target.pd.EndMaintenance(ctx, maintenanceType, id)
}

// leftBehind reports a task of an operation that was cut off. The caller holds the lock of
// ebb, so no operation in the record can hold PD's.
func (c *changeLock) leftBehind(task *cluster.MaintenanceTask) bool {
	list, _ := record.Operations(c.ctx, c.keys)
	return task.Type == maintenanceType && slices.ContainsFunc(list, func(o record.Operation) bool {
		return o.ID == task.ID
	})
}

// takenOffline has the stores that ebb has taken offline. The id follows.
const takenOffline = record.Prefix + "store/"

// keepUndo records what a store is like before its scale-in, and who begins that.
func (e *Env) keepUndo(ctx context.Context, keys record.Keys, undo decommission.UndoRecord) error {
	ctx, end := lastly(ctx)
	defer end()

	key := takenOffline + undo.StoreID.String()
	undo.Actor, undo.Since = e.Actor, e.Now().UTC().Truncate(time.Second)

	// A scale-in that was cancelled without ebb still owes what it changed.
	_ = record.Read(ctx, keys, key, func(_ string, owed decommission.UndoRecord) {
		if owed.StoreID != undo.StoreID {
			return // its id only begins like this one
		}

		undo.EvictLeader = undo.EvictLeader && owed.EvictLeader
		if undo.Limit == nil || undo.Limit.RemovePeer >= cluster.LimitUnlimited {
			undo.Limit = owed.Limit
		}
	})

	return record.Write(ctx, keys, key, undo)
}

// forget drops what stores were like before: they are so again. Nothing of them may be deleted any
// more by what was agreed to.
func (e *Env) forget(ctx context.Context, t *target, p *change.Plan) error {
	keys := e.record(t, p.ClusterID)
	for _, id := range p.StoreIDs() {
		if err := record.Delete(ctx, keys, takenOffline+id.String()); err != nil {
			return err
		}

		if err := record.EndAgreement(ctx, keys, id.String()); err != nil {
			return err
		}
	}

	return nil
}

// leaving returns the stores that ebb has taken offline, from whatever machine, as they were before.
// They are listed until cancel-offline is done.
func (e *Env) leaving(ctx context.Context, t *target, clusterID uint64) (decommission.History, error) {
	history := make(decommission.History)
	err := record.Read(ctx, e.record(t, clusterID), takenOffline, func(_ string, s decommission.UndoRecord) {
		history[s.StoreID] = s
	})

	return history, err
}
