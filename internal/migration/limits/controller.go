package limits

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const (
	// liftTTL is the TTL of the write that lifts a limit. PD cannot delete a temporary limit, so ebb overwrites it with
	// the configured rate, and lets that expire.
	liftTTL = time.Second
	// concurrentWrites is the number of limits that are set concurrently.
	concurrentWrites = 8
	// maxRounds bounds how often Reconcile writes while other processes change the wishes.
	maxRounds = 3
	// maxConfigAge is the age at which PD's configuration is read again.
	maxConfigAge = time.Minute
	// maxHeartbeatWait is the longest time for which PD elections can explain why stores appear silent.
	maxHeartbeatWait = time.Minute
	// startingPeriod is how long a store that is about to be set Offline gets no limit.
	startingPeriod = 30 * time.Second
)

// Config has the dependencies of a controller. All functions must be set.
type Config struct {
	PD   PD
	Keys state.Keys
	// Regions returns all Regions. The controller usually stops after the first few.
	Regions func(context.Context) iter.Seq2[cluster.Region, error]
	// IsLeaderNew reports whether PD's leader is too new to have a heartbeat from every live store.
	IsLeaderNew func(context.Context, *cluster.Snapshot) bool
	// Warn shows a warning.
	Warn func(format string, args ...any)
	// HasSchedulingService reports whether a microservice may schedule in place of PD's leader.
	HasSchedulingService func(context.Context) bool
	// OnlyLifts makes the controller lift the limits that are not desired, and set none.
	OnlyLifts bool
}

// Controller is the only writer of ebb's store limits. Each process has one. It is safe for concurrent use.
type Controller struct {
	config Config
	latest atomic.Pointer[State]

	// lock guards the fields below. It is held during requests.
	lock *semaphore.Weighted
	// own has the wishes of this process. Unlike their copy in the record, they can be trusted.
	own ProcessWishes
	// isSpeedRestored is set once another command has ended the speed of this process.
	isSpeedRestored atomic.Bool
	// record and snap are the results of the last successful reads.
	record *Record
	snap   *cluster.Snapshot
	// configReadAt is when the configuration in snap was read. Its stores and limits are read in every round.
	configReadAt time.Time
	// silentSince is when stores began to appear silent. It is zero if no store is silent.
	silentSince time.Time
	// repairUnknownSince is when the check for repairs began to fail. It is zero if the last check succeeded.
	repairUnknownSince time.Time
}

// NewController returns a controller without wishes of its own.
func NewController(config Config) *Controller {
	return &Controller{config: config, lock: semaphore.NewWeighted(1), record: new(Record)}
}

// State returns the state after the last reconciliation. It returns nil until the record has been read once.
func (c *Controller) State() *State { return c.latest.Load() }

// IsSpeedRestored reports whether another command has ended the speed of this process, which then raises no limit again.
func (c *Controller) IsSpeedRestored() bool { return c.isSpeedRestored.Load() }

// Wish changes the wishes of this process, and reconciles if they differ from the last ones.
func (c *Controller) Wish(ctx context.Context, edit func(*ProcessWishes)) error {
	if err := c.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.lock.Release(1)

	before := c.own
	edit(&c.own)

	if reflect.DeepEqual(before, c.own) {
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
	if err != nil {
		return err
	}

	if len(record.Processes) == 0 && len(record.Written) == 0 {
		return nil
	}

	err = updateRecord(ctx, c.config.Keys, now, func(r *Record) {
		if r.Starting == nil {
			r.Starting = make(map[cluster.StoreID]time.Time)
		}

		r.Starting[id] = now.Add(startingPeriod)
	})
	if err != nil {
		return err
	}

	err = c.Reconcile(ctx)

	s := c.State()
	if s == nil || s.cluster.Snapshot == nil {
		return err
	}

	// An error that concerns only the limits of other stores does not keep this store from starting.
	hasLimit := slices.ContainsFunc(s.inForce, func(w Written) bool { return w.Store == id })
	if !hasLimit {
		return nil
	}

	return err
}

// Release ends the wishes of this process, and reconciles. A pause outlasts the process.
func (c *Controller) Release(ctx context.Context) error {
	if err := c.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.lock.Release(1)

	c.own = ProcessWishes{ID: c.own.ID}

	return c.reconcile(ctx)
}

// Reconcile applies the desired limits to PD. If some of the state cannot be read, it still lifts the limits that
// are not desired. It then sets and renews no limit, so that the remaining limits expire.
func (c *Controller) Reconcile(ctx context.Context) error {
	if err := c.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.lock.Release(1)

	return c.reconcile(ctx)
}

// reconcile reads and writes until nothing differs. It reads again after each write, because PD has no compare-and-swap
// for limits: this process may have overwritten the limit of a process that had read newer wishes.
func (c *Controller) reconcile(ctx context.Context) error {
	var previousErr error

	for round := 0; ; round++ {
		s, maySet := c.read(ctx)
		if s.cluster.Snapshot != nil || s.Err == nil {
			c.latest.Store(s)
		}

		if c.record.IsInvalid && round == 0 {
			if err := c.liftInvalidForRepair(ctx); err != nil && ctx.Err() == nil {
				c.config.Warn("could not check whether a store limit delays a repair: %s", err)
			}
		}

		// The error is returned only now, so that State shows what the failed round has changed.
		if previousErr != nil {
			return previousErr
		}

		d := c.diff(s, maySet)
		if d.isEmpty() || round == maxRounds {
			return s.Err
		}

		writeErr := c.write(ctx, s, d)
		previousErr = cmp.Or(writeErr, s.Err)
	}
}

// read returns the current state with the wishes of this process. maySet is false if it is unknown whether a lowered
// limit would delay a repair, or whether the limit is still requested.
func (c *Controller) read(ctx context.Context) (s *State, maySet bool) {
	now := c.config.PD.Now()

	record, recordErr := ReadRecord(ctx, c.config.Keys, now)
	if recordErr == nil {
		c.record = record
	}

	merged := *c.record
	c.mergeOwnWishes(&merged, nil, now)

	if merged.IsEmpty() && c.record.IsEmpty() {
		c.silentSince, c.repairUnknownSince = time.Time{}, time.Time{}
		return &State{Now: now, Err: recordErr}, false
	}

	clusterErr := c.readCluster(ctx, now)
	if c.snap == nil {
		return &State{Record: merged, Now: now, Err: cmp.Or(recordErr, clusterErr)}, false
	}

	etcdCtx, cancel := context.WithCancel(ctx)
	defer cancel()

	// If etcd has just failed, skip further requests to it. Their timeouts would delay a repair.
	if recordErr != nil {
		cancel()
	}

	s = observe(etcdCtx, c.config.PD, c.config.Keys, c.record, c.snap, c.own.ID)
	c.mergeOwnWishes(&s.Record, nil, now)

	repair, repairErr := FindRepair(ctx, c.config.PD, c.snap)
	repairErr = cmp.Or(clusterErr, repairErr)
	s.Err = cmp.Or(recordErr, repairErr, s.Err)

	if c.isAwaitingHeartbeats(ctx, now) {
		s.decide(nil)
		return s, false
	}

	if repairErr == nil {
		c.repairUnknownSince = time.Time{}
	} else if c.repairUnknownSince.IsZero() {
		c.repairUnknownSince = now
	}

	// A limit is not renewed while ebb cannot check for repairs. A pause can have a TTL of days, so it is lifted instead.
	isUnknownTooLong := repairErr != nil && now.Sub(c.repairUnknownSince) >= TTL
	if repair == nil && isUnknownTooLong {
		repair = &Override{ForRepair, "ebb could not check whether Regions need repair"}
	}

	s.decide(repair)

	return s, s.Err == nil && !c.config.OnlyLifts
}

// readCluster refreshes c.snap. It reads a whole snapshot if the configuration is old, and otherwise only the stores and
// their limits.
func (c *Controller) readCluster(ctx context.Context, now time.Time) error {
	isConfigFresh := c.snap != nil && now.Sub(c.configReadAt).Abs() < maxConfigAge
	if isConfigFresh {
		return c.readStoresAndLimits(ctx)
	}

	previous := c.snap

	snap, err := c.readSnapshot(ctx)
	if err != nil {
		if previous == nil {
			return fmt.Errorf("read the cluster: %w", err)
		}

		return c.readStoresAndLimits(ctx)
	}

	c.snap, c.configReadAt = snap, now

	if snap.Unread[cluster.FieldLimits] == nil {
		return nil
	}

	if previous != nil {
		snap.Limits = previous.Limits
	}

	return c.readStoresAndLimits(ctx)
}

// readStoresAndLimits replaces c.snap with an updated copy. If a request fails, the copy keeps the old values.
func (c *Controller) readStoresAndLimits(ctx context.Context) error {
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

	return cmp.Or(err, fmt.Errorf("read the store limits: %w", limitsErr))
}

// readSnapshot reads a snapshot. It waits only briefly if there is an older one, because a stale snapshot suffices to
// restore limits.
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

	if err := ctx.Err(); err != nil {
		return nil, err
	}

	// The version is required, because it determines whether a limit can expire.
	if err := snap.Unread[cluster.FieldPDVersion]; err != nil {
		return nil, err
	}

	return snap, nil
}

// isAwaitingHeartbeats reports whether stores may appear silent only because PD's leader is new. Without this wait, every
// election would look like a failure, and PD would migrate a paused store at full speed for some seconds.
func (c *Controller) isAwaitingHeartbeats(ctx context.Context, now time.Time) bool {
	if len(silentStores(c.snap)) == 0 {
		c.silentSince = time.Time{}
		return false
	}

	if c.silentSince.IsZero() {
		c.silentSince = now
	}

	return now.Sub(c.silentSince) < maxHeartbeatWait && c.config.IsLeaderNew(ctx, c.snap)
}

// mergeOwnWishes replaces the entry of this process in r with its current wishes, and deletes the entries of dead
// processes. It also notes whether another command has ended the speed of this process.
func (c *Controller) mergeOwnWishes(r *Record, dead []ProcessWishes, now time.Time) {
	own := c.own

	for _, process := range r.Processes {
		if process.ID == own.ID && process.Speed != nil && process.Speed.Restoring {
			c.isSpeedRestored.Store(true)
		}
	}

	r.Processes = lists.Without(r.Processes, func(process ProcessWishes) bool {
		isDead := slices.ContainsFunc(dead, func(other ProcessWishes) bool { return other.ID == process.ID })
		return isDead || process.ID == own.ID
	})

	isTunedByOther := slices.ContainsFunc(r.Processes, func(process ProcessWishes) bool { return process.Speed.isActive(now) })
	if isTunedByOther || c.isSpeedRestored.Load() {
		own.Speed = nil
	}

	hasPause := slices.ContainsFunc(own.Stores, func(id cluster.StoreID) bool { return r.Pauses[id] != nil })
	if hasPause || len(own.Cordoned) > 0 || own.Speed != nil {
		r.Processes = append(r.Processes, own)
	}
}
