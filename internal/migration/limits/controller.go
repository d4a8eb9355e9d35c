package limits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

const (
	// liftTTL is the TTL with which the configured rate replaces one of ebb. PD cannot drop a limit on request.
	liftTTL = time.Second
	// concurrentWrites is the number of limits that are set concurrently.
	concurrentWrites = 8
	// maxRounds bounds how often Reconcile writes while other processes change the wishes.
	maxRounds = 3
	// configAge is the age at which PD's configuration is read again.
	configAge = time.Minute
	// maxHeartbeatWait is the longest time for which PD elections can explain why stores appear silent.
	maxHeartbeatWait = time.Minute
	// startTime is how long a store that is about to be set Offline gets no limit.
	startTime = 30 * time.Second
)

// Config has the dependencies of a controller. All functions must be set.
type Config struct {
	PD   PD
	Keys state.Keys
	// Regions returns all Regions. Only the first ones are read, as a rule.
	Regions func(context.Context) iter.Seq2[cluster.Region, error]
	// IsLeaderNew reports whether PD's leader is too new to have a heartbeat from every live store.
	IsLeaderNew func(context.Context, *cluster.Snapshot) bool
	// Warn shows a warning.
	Warn func(text string)
	// HasSchedulingService reports whether a microservice may schedule in place of PD's leader.
	HasSchedulingService func(context.Context) bool
	// OnlyLifts makes the controller restore the limits that are not desired, and set none.
	OnlyLifts bool
}

// Controller is the only writer of ebb's store limits. Each process has one. It is safe for concurrent use.
type Controller struct {
	config Config
	latest atomic.Pointer[State]

	// turn guards the fields below. It is held during requests.
	turn *semaphore.Weighted
	// own has the wishes of this process. Unlike their copy in the record, they can be trusted.
	own ProcessWishes
	// isSpeedRestored is set once another command has ended the speed of this process.
	isSpeedRestored atomic.Bool
	// record and snap are the last ones that could be read. The configuration in snap is from configAt.
	record   *Record
	snap     *cluster.Snapshot
	configAt time.Time
	// silentSince is when stores began to appear silent, and blindSince when the check for repairs began to fail.
	silentSince, blindSince time.Time
}

// NewController returns a controller without wishes of its own.
func NewController(config Config) *Controller {
	return &Controller{config: config, turn: semaphore.NewWeighted(1), record: new(Record)}
}

// State returns the state after the last reconciliation, or nil before the first that could read the record.
func (c *Controller) State() *State { return c.latest.Load() }

// IsSpeedRestored reports whether another command has ended the speed of this process, which then raises no limit again.
func (c *Controller) IsSpeedRestored() bool { return c.isSpeedRestored.Load() }

// Wish changes the wishes of this process, and reconciles if they differ from the last ones.
func (c *Controller) Wish(ctx context.Context, edit func(*ProcessWishes)) error {
	if err := c.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.turn.Release(1)

	before := c.own
	if edit(&c.own); reflect.DeepEqual(before, c.own) {
		return nil
	}

	return c.reconcile(ctx)
}

// Update changes the stored wishes, which the next reconciliation applies. edit can be called several times.
// If the record is invalid, Update lifts every lowered limit that has a TTL, and starts with an empty record.
func (c *Controller) Update(ctx context.Context, edit func(*Record)) error {
	record, err := ReadRecord(ctx, c.config.Keys, c.config.PD.Now())
	if err != nil {
		return err
	}

	if err := c.prepareToReplace(ctx, record); err != nil {
		return err
	}

	return updateRecord(ctx, c.config.Keys, c.config.PD.Now(), edit)
}

// Edit changes the stored wishes, and reconciles.
func (c *Controller) Edit(ctx context.Context, edit func(*Record)) error {
	if err := c.Update(ctx, edit); err != nil {
		return err
	}

	return c.Reconcile(ctx)
}

// PrepareOffline restores the limits of a store that is about to be set Offline, and keeps all processes from
// changing them meanwhile; see [Cluster.applies]. After an error, the store must not start.
func (c *Controller) PrepareOffline(ctx context.Context, id cluster.StoreID) error {
	now := c.config.PD.Now()

	record, err := ReadRecord(ctx, c.config.Keys, now)
	if err != nil || len(record.Processes)+len(record.Written) == 0 {
		return err
	}

	err = updateRecord(ctx, c.config.Keys, now, func(r *Record) {
		if r.Starting == nil {
			r.Starting = make(map[cluster.StoreID]time.Time)
		}

		r.Starting[id] = now.Add(startTime)
	})
	if err != nil {
		return err
	}

	// The limits of other stores are no reason to keep this one from starting.
	err = c.Reconcile(ctx)
	if s := c.State(); s != nil && s.cluster.Snapshot != nil && !slices.ContainsFunc(s.inForce, func(w Written) bool { return w.Store == id }) {
		return nil
	}

	return err
}

// Release ends the wishes of this process, and reconciles. A pause outlasts the process.
func (c *Controller) Release(ctx context.Context) error {
	if err := c.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.turn.Release(1)

	c.own = ProcessWishes{ID: c.own.ID}

	return c.reconcile(ctx)
}

// Reconcile makes PD have the desired limits. If some of the state cannot be read, it still restores the limits that
// are not desired, but sets none, so that the others expire.
func (c *Controller) Reconcile(ctx context.Context) error {
	if err := c.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.turn.Release(1)

	return c.reconcile(ctx)
}

// reconcile reads again after each write. PD has no compare-and-swap for limits, so a write can have overtaken
// that of a process with newer wishes.
func (c *Controller) reconcile(ctx context.Context) (err error) {
	for round := 0; ; round++ {
		s, maySet := c.read(ctx)
		if s.cluster.Snapshot != nil || s.Err == nil {
			c.latest.Store(s)
		}

		if c.record.IsInvalid && round == 0 {
			if err := c.yieldInvalid(ctx); err != nil && ctx.Err() == nil {
				c.config.Warn("could not check whether a store limit delays a repair: " + err.Error())
			}
		}

		d := c.diff(s, maySet)
		if d.isEmpty() || err != nil || round == maxRounds {
			return cmp.Or(err, s.Err)
		}

		err = cmp.Or(c.write(ctx, s, d), s.Err)
	}
}

// read returns the current state with the wishes of this process. maySet is false if it is unknown whether a lowered
// limit would delay a repair, or is still wished.
func (c *Controller) read(ctx context.Context) (s *State, maySet bool) {
	now := c.config.PD.Now()

	record, recordErr := ReadRecord(ctx, c.config.Keys, now)
	if recordErr == nil {
		c.record = record
	}

	merged := *c.record
	if c.mergeOwn(&merged, nil, now); merged.IsEmpty() && c.record.IsEmpty() {
		c.silentSince, c.blindSince = time.Time{}, time.Time{}
		return &State{Now: now, Err: recordErr}, false
	}

	clusterErr := c.readCluster(ctx, now)
	if c.snap == nil {
		return &State{Record: merged, Now: now, Err: cmp.Or(recordErr, clusterErr)}, false
	}

	etcdCtx, cancel := context.WithCancel(ctx)
	defer cancel()

	if recordErr != nil { // a lift must not wait for etcd again
		cancel()
	}

	s = observe(etcdCtx, c.config.PD, c.config.Keys, c.record, c.snap, c.own.ID)
	c.mergeOwn(&s.Record, nil, now)

	repair, repairErr := FindRepair(ctx, c.config.PD, c.snap)
	repairErr = cmp.Or(clusterErr, repairErr)
	s.Err = cmp.Or(recordErr, repairErr, s.Err)

	if c.isAwaitingHeartbeats(ctx, now) {
		s.decide(nil)
		return s, false
	}

	// A limit with a TTL expires while ebb cannot check for repairs. One without is lifted after the same time.
	if c.blindSince = cmp.Or(c.blindSince, now); repairErr == nil {
		c.blindSince = time.Time{}
	} else if repair == nil && now.Sub(c.blindSince) >= TTL {
		repair = &Override{ForRepair, "ebb could not check whether Regions need repair"}
	}

	s.decide(repair)

	return s, s.Err == nil && !c.config.OnlyLifts
}

// readCluster refreshes c.snap. It keeps what it cannot read, except for the limits of a PD without TTLs: ebb
// changes those, so old ones could hide a limit that has to be restored.
func (c *Controller) readCluster(ctx context.Context, now time.Time) error {
	if c.snap == nil || now.Sub(c.configAt).Abs() >= configAge {
		switch snap, err := c.readSnapshot(ctx); {
		case err != nil && c.snap == nil:
			return fmt.Errorf("read the cluster: %w", err)
		case err != nil:
		case snap.Unread[cluster.FieldLimits] == nil:
			c.snap, c.configAt = snap, now
			return nil
		default:
			snap.Limits = cmp.Or(c.snap, snap).Limits
			c.snap, c.configAt = snap, now
		}
	}

	snap := *c.snap
	c.snap = &snap

	stores, readAt, err := c.config.PD.Stores(ctx)
	if err == nil {
		snap.Stores, snap.ReadAt = stores, readAt
	} else {
		err = fmt.Errorf("read the stores: %w", err)
	}

	if isVersion2(&snap) {
		return err
	}

	limits, limitsErr := c.config.PD.StoreLimits(ctx)
	if limitsErr == nil {
		snap.Limits = limits
		return err
	}

	if errors.Is(CheckSupported(&snap), ErrNoTTL) {
		snap.Limits = nil
	}

	return cmp.Or(err, fmt.Errorf("read the store limits: %w", limitsErr))
}

// readSnapshot waits only briefly if there is an older snapshot, because a lift can do with that.
func (c *Controller) readSnapshot(ctx context.Context) (*cluster.Snapshot, error) {
	if c.snap != nil {
		var cancel context.CancelFunc

		ctx, cancel = context.WithTimeout(ctx, Interval)
		defer cancel()
	}

	snap, err := c.config.PD.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	return snap, cmp.Or(ctx.Err(), snap.Unread[cluster.FieldPDVersion]) // the version decides whether a limit expires
}

// isAwaitingHeartbeats reports whether stores may appear silent only to a new PD leader. Otherwise every election
// would end a pause for some seconds, at PD's full speed.
func (c *Controller) isAwaitingHeartbeats(ctx context.Context, now time.Time) bool {
	if len(silentStores(c.snap)) == 0 {
		c.silentSince = time.Time{}
		return false
	}

	c.silentSince = cmp.Or(c.silentSince, now)

	return now.Sub(c.silentSince) < maxHeartbeatWait && c.config.IsLeaderNew(ctx, c.snap)
}

// mergeOwn replaces the entry of this process in a record with its current wishes, and deletes those of dead processes.
func (c *Controller) mergeOwn(r *Record, dead []ProcessWishes, now time.Time) {
	own := c.own

	r.Processes = lists.Without(r.Processes, func(process ProcessWishes) bool {
		if process.ID == own.ID && process.Speed != nil && process.Speed.Restoring {
			c.isSpeedRestored.Store(true)
		}

		return process.ID == own.ID || slices.ContainsFunc(dead, func(other ProcessWishes) bool { return other.ID == process.ID })
	})

	if c.isSpeedRestored.Load() || slices.ContainsFunc(r.Processes, func(process ProcessWishes) bool { return process.Speed.isActive(now) }) {
		own.Speed = nil
	}

	hasSettings := slices.ContainsFunc(own.Stores, func(id cluster.StoreID) bool { return r.Settings[id] != Settings{} })
	if hasSettings || len(own.Cordoned) > 0 || own.Speed != nil {
		r.Processes = append(r.Processes, own)
	}
}

// difference is the work of one round.
type difference struct {
	// lift are the entries of the undo record that are not desired, whether PD still has their limit or not.
	lift []Written
	set  []Written
	// isRecordOutdated is set if the record has wishes that have ended, or lacks those of this process.
	isRecordOutdated bool
}

func (d difference) isEmpty() bool { return len(d.lift)+len(d.set) == 0 && !d.isRecordOutdated }

func (c *Controller) diff(s *State, maySet bool) (d difference) {
	if s.cluster.Snapshot == nil {
		return d
	}

	d.lift = lists.Without(s.Written, func(w Written) bool { return s.isDesired(w.Key) })

	// The record can be forged, so only the process that tunes raises a limit, and by its own wish.
	speed := s.Speed()
	mayRaise := speed != nil && speed == c.own.Speed

	for _, want := range s.desired {
		have := s.findInForce(want.Key)

		// Without a TTL, only the process that wants a limit writes it. A process that was killed appears alive until
		// its lease ends, and would never restore the limit.
		isForeign := want.IsPermanent() && want.Cause != Paused && !c.own.concerns(want.Store)

		switch {
		case have != nil && have.IsLowered() && !want.IsLowered(), // the bucket of a cordon has to be refreshed first
			have != nil && have.Cause == Paused && isForeign:
			d.lift = append(d.lift, *s.findWritten(want.Key))
		case !maySet, isForeign, !want.IsLowered() && !mayRaise:
		case have == nil:
			d.set = append(d.set, Written{Limit: want, Unconfirmed: true})
		case have.Rate != want.Rate || have.Cause != want.Cause || have.Unconfirmed || s.needsRenewal(have.Limit, want):
			d.set = append(d.set, Written{Limit: want, Replaces: have.Rate, Unconfirmed: true})
		}
	}

	for i := range d.set {
		if w := &d.set[i]; w.IsPermanent() {
			w.Original = s.cluster.configuredRate(w.Key)
		}
	}

	isGone := func(id cluster.StoreID) bool { return s.cluster.Store(id).Gone() }
	hasObsoleteSettings := slices.ContainsFunc(slices.Collect(maps.Keys(s.Settings)), isGone)
	d.isRecordOutdated = s.Err == nil && (hasObsoleteSettings || !isSameProcesses(s.Processes, c.record.Processes))

	return d
}

// needsRenewal reports whether a limit has the wrong TTL. Nobody renews a pause without a process, so its TTL has
// to be exact.
func (s *State) needsRenewal(have, want Limit) bool {
	if want.Cause == Paused && !s.IsFollowed(want.Store) {
		return !have.Until.Equal(want.Until)
	}

	return have.Until.Sub(want.Until).Abs() >= RenewAfter
}

func isSameProcesses(a, b []ProcessWishes) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(process ProcessWishes) bool {
		return !slices.ContainsFunc(b, process.isEqual)
	})
}

func (r ProcessWishes) isEqual(other ProcessWishes) bool {
	a, b := cmp.Or(r.Speed, new(Speed)), cmp.Or(other.Speed, new(Speed))

	return r.ID == other.ID && slices.Equal(r.Stores, other.Stores) && slices.Equal(r.Cordoned, other.Cordoned) &&
		a.Speed == b.Speed && a.Until.Equal(b.Until) && a.Restoring == b.Restoring && maps.Equal(a.AddPeer, b.AddPeer)
}

// write applies a difference, in steps 2 to 5 of the protocol in the package comment.
func (c *Controller) write(ctx context.Context, s *State, d difference) error {
	if err := c.prepareToReplace(ctx, c.record); err != nil {
		return err
	}

	liftErrs := forEach(d.lift, func(w Written) error { return c.lift(ctx, s, w) })

	var lifted []Written

	for i, w := range d.lift {
		if liftErrs[i] == nil {
			lifted = append(lifted, w)
		}
	}

	errs := append(liftErrs, c.refreshBuckets(ctx, s, lifted))
	if errs[len(errs)-1] != nil { // they stay in the record, so that the next round tries again
		lifted = lists.Without(lifted, func(w Written) bool { return w.Cause == Cordoned })
	}

	var set []Written

	err := updateRecord(ctx, c.config.Keys, s.Now, func(r *Record) {
		// A limit that another process has changed since the read waits for the next round. On a PD without TTLs,
		// its Original could be the rate of that process.
		set = lists.Without(d.set, func(w Written) bool { return r.hasChangedSince(&s.Record, w.Key) })

		c.mergeOwn(r, s.dead, s.Now)
		maps.DeleteFunc(r.Settings, func(id cluster.StoreID, _ Settings) bool { return s.Err == nil && s.cluster.Store(id).Gone() })

		// An entry that another process has replaced meanwhile stays.
		r.Written = lists.Without(r.Written, func(w Written) bool { return slices.ContainsFunc(lifted, w.isSameWrite) })

		for _, w := range set {
			r.putWritten(w)
		}
	})
	if err != nil {
		return cmp.Or(append(errs, fmt.Errorf("update the record of the store limits: %w", err))...)
	}

	if len(set) == 0 {
		return cmp.Or(errs...)
	}

	setErrs := forEach(set, func(w Written) error { return c.set(ctx, w.Limit, w.Until.Sub(s.Now)) })

	// Writing each entry again also records those that a concurrent lift has deleted too early.
	err = updateRecord(ctx, c.config.Keys, s.Now, func(r *Record) {
		for i, w := range set {
			if setErrs[i] == nil {
				w.Unconfirmed, w.Replaces = false, 0
			}

			r.putWritten(w)
		}
	})

	return cmp.Or(slices.Concat(errs, setErrs, []error{err})...)
}

// isSameWrite reports whether an entry has not been written again since the other copy was read.
func (w Written) isSameWrite(other Written) bool {
	return w.Key == other.Key && w.Nonce == other.Nonce
}

// hasChangedSince reports whether a limit was written or lifted, or its store began to start, after old was read.
func (r *Record) hasChangedSince(old *Record, k Key) bool {
	before, now := cmp.Or(old.findWritten(k), new(Written)), cmp.Or(r.findWritten(k), new(Written))
	return !before.isSameWrite(*now) || r.Starting[k.Store].After(old.Starting[k.Store])
}

// lift restores the configured limit, if PD can still have that of ebb.
func (c *Controller) lift(ctx context.Context, s *State, w Written) error {
	store := s.cluster.Store(w.Store)

	// A write with an unknown outcome can still arrive, and overwriting a limit with a TTL does no harm.
	mayStillArrive := w.Unconfirmed && w.Until.After(s.Now)
	isUnverifiable := w.IsPermanent() && s.cluster.Limits == nil
	mayBeInForce := s.findInForce(w.Key) != nil || mayStillArrive || isUnverifiable

	if store.Gone() || !mayBeInForce {
		return nil
	}

	if s.cluster.Limits == nil {
		return errors.New("could not read the configured store limits")
	}

	w.Rate = s.cluster.configuredRate(w.Key)

	return c.set(ctx, w.Limit, liftTTL)
}

func (c *Controller) set(ctx context.Context, l Limit, ttl time.Duration) error {
	var err error
	if l.IsPermanent() {
		err = c.config.PD.SetStoreLimit(ctx, l.Store, l.Type, l.Rate)
	} else {
		err = c.config.PD.SetStoreLimitTTL(ctx, l.Store, l.Type, l.Rate, ttl)
	}

	if err != nil {
		return fmt.Errorf("set the %s limit of store %d: %w", l.Type, l.Store, err)
	}

	return nil
}

func forEach(limits []Written, do func(Written) error) []error {
	errs := make([]error, len(limits))
	parallel.ForEach(concurrentWrites, limits, func(i int, w Written) { errs[i] = do(w) })

	return errs
}
