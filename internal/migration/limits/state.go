package limits

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PD has the requests that this package needs.
type PD interface {
	Snapshot(ctx context.Context) (*cluster.Snapshot, error)
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	RegionsMissingPeers(ctx context.Context) iter.Seq2[cluster.Region, error]
	StoreLimits(ctx context.Context) (cluster.StoreLimits, error)
	TemporaryStoreLimits(ctx context.Context) (cluster.StoreLimits, error)
	SetStoreLimit(ctx context.Context, id cluster.StoreID, t cluster.LimitType, perMinute float64) error
	SetStoreLimitTTL(ctx context.Context, id cluster.StoreID, t cluster.LimitType, perMinute float64, ttl time.Duration) error
	Operator(ctx context.Context, id cluster.RegionID) (cluster.Operator, bool, error)
	TransferLeader(ctx context.Context, id cluster.RegionID, to cluster.StoreID) error
	// Now returns the time on PD's clock.
	Now() time.Time
}

// State has the wishes, the desired limits and the limits in PD at one time. It is immutable. The zero value
// has no wishes and no limits.
type State struct {
	// Record has only the processes that are alive.
	Record
	// Now is the time on PD's clock.
	Now time.Time
	// Err is why the state is incomplete, or nil.
	Err error

	cluster Cluster
	wishes  []Wish
	desired []Limit
	// inForce are the entries of Written whose limits PD has. Their Rate is the current rate in PD.
	inForce []Written
	// dead are the wishes of the processes that have ended.
	dead []ProcessWishes
}

// Read returns the state of the limits in a cluster. After an error, the result is incomplete and has Err set.
// It sends only one request if there is neither a wish nor a limit.
func Read(ctx context.Context, pd PD, keys state.Keys, snap *cluster.Snapshot) *State {
	record, err := ReadRecord(ctx, keys, pd.Now())
	if err != nil || record.IsEmpty() {
		return &State{Record: Record{IsInvalid: record.IsInvalid}, Now: pd.Now(), Err: err}
	}

	repair, err := FindRepair(ctx, pd, snap)

	s := observe(ctx, pd, keys, record, snap, "")
	s.Err = cmp.Or(s.Err, err)
	s.decide(repair)

	return s
}

// observe reads which processes of a record are alive, and which of its limits PD has. self is the ID of this process.
func observe(ctx context.Context, pd PD, keys state.Keys, record *Record, snap *cluster.Snapshot, self string) *State {
	s := &State{Record: *record, Now: pd.Now()}
	s.Err = s.separateDeadProcesses(ctx, keys, self)
	s.inForce = s.readInForce(ctx, pd, snap)
	s.cluster = Cluster{Snapshot: snap, Starting: slices.Collect(maps.Keys(s.Starting))}

	return s
}

// separateDeadProcesses moves the processes that have ended from s.Processes to s.dead. After an error, all processes
// count as alive.
func (s *State) separateDeadProcesses(ctx context.Context, keys state.Keys, self string) error {
	isOther := func(process ProcessWishes) bool { return process.ID != self }
	if !slices.ContainsFunc(s.Processes, isOther) {
		return nil
	}

	running, err := state.RunningOperations(ctx, keys)
	if err != nil {
		return err
	}

	isDead := func(process ProcessWishes) bool { return isOther(process) && !running[process.ID] }
	s.dead = lists.Where(s.Processes, isDead)
	s.Processes = lists.Without(s.Processes, isDead)

	return nil
}

// readInForce returns the entries of s.Written whose limits PD has. If PD's limits cannot be read, it relies on the entries.
func (s *State) readInForce(ctx context.Context, pd PD, snap *cluster.Snapshot) (inForce []Written) {
	// PD 26.3 has no temporary limits, but etcd can still have those of an earlier version. A PD between 8.5 and 26.3, or
	// of an unknown version, gets no new ones. It may still apply the old ones, so they have to be lifted.
	if len(s.Written) == 0 || cluster.ParseRelease(snap.PDVersion).Reached(26, 3) == cluster.Yes {
		return nil
	}

	actual, err := pd.TemporaryStoreLimits(ctx)

	for _, w := range s.Written {
		if snap.Store(w.Store).Gone() {
			continue
		}

		// PD's rate counts even after w.Until, because a PD election renews every TTL.
		rate := actual[w.Store].Rate(w.Type)
		if err != nil {
			rate = w.presumedRate(s.Now)
		}

		if w.explainsRate(rate) {
			w.Rate = rate
			inForce = append(inForce, w)
		}
	}

	return inForce
}

// presumedRate returns the last rate that PD is known to have accepted, or 0 if there is none or it has expired.
func (w Written) presumedRate(now time.Time) float64 {
	if !w.Until.After(now) {
		return 0
	}

	if w.Unconfirmed {
		return w.Replaces
	}

	return w.Rate
}

// explainsRate reports whether a rate is the rate of the entry, or the earlier rate that PD may still have.
func (w Written) explainsRate(rate float64) bool {
	isEarlierRate := w.Unconfirmed && w.Replaces > 0 && rate == w.Replaces
	return rate == w.Rate || isEarlierRate
}

// decide computes the desired limits.
func (s *State) decide(repair *Override) {
	s.cluster.Repair = repair
	s.wishes = s.Record.wishes(s.cluster.Snapshot, s.Now)
	s.desired = Desired(s.wishes, s.cluster)
}

func (s *State) findInForce(k Key) *Written {
	if i := slices.IndexFunc(s.inForce, func(w Written) bool { return w.Key == k }); i >= 0 {
		return &s.inForce[i]
	}

	return nil
}

func (s *State) isDesired(k Key) bool {
	return slices.ContainsFunc(s.desired, func(l Limit) bool { return l.Key == k })
}

// InForce returns the limits of ebb that PD has.
func (s *State) InForce() []Limit {
	return lists.Map(s.inForce, func(w Written) Limit { return w.Limit })
}

// IsCordoned reports whether ebb keeps Regions off a store.
func (s *State) IsCordoned(id cluster.StoreID) bool {
	w := s.findInForce(Key{id, cluster.AddPeer})
	return w != nil && w.IsLowered()
}

// IsStopped reports whether a limit of ebb lets no Region leave a store.
func (s *State) IsStopped(id cluster.StoreID) bool {
	w := s.findInForce(Key{id, cluster.RemovePeer})
	return w != nil && w.Rate <= Stopped
}

// Speed returns the wish to raise limits, or nil if there is none. The wish of a process that was killed counts
// for as long as PD has its limits.
func (s *State) Speed() *Speed {
	processes := s.Processes
	if slices.ContainsFunc(s.inForce, func(w Written) bool { return !w.IsLowered() }) {
		processes = slices.Concat(processes, s.dead)
	}

	if i := slices.IndexFunc(processes, func(process ProcessWishes) bool { return process.Speed.isActive(s.Now) }); i >= 0 {
		return processes[i].Speed
	}

	return nil
}

// IsSpeedInForce reports whether PD has every raised limit that is desired, and no other.
func (s *State) IsSpeedInForce() bool {
	desired := lists.Without(s.desired, Limit.IsLowered)
	inForce := lists.Without(s.InForce(), Limit.IsLowered)

	for _, want := range desired {
		if have := s.findInForce(want.Key); have == nil || have.Rate != want.Rate {
			return false
		}
	}

	return len(desired) == len(inForce)
}

// EffectiveLimits returns a copy of PD's limits with the speed and the cordons applied.
//
// A paused store gets the limit that applies after the pause, so that a forecast measures the remaining work. A cordoned
// store keeps its configured limit and is marked as a last resort, because ebb opens it for the Regions that need it.
func (s *State) EffectiveLimits(limits cluster.StoreLimits) cluster.StoreLimits {
	if limits == nil { // they could not be read
		return nil
	}

	limits = maps.Clone(limits)

	for _, w := range s.inForce {
		if _, ok := limits[w.Store]; !ok {
			limits[w.Store] = s.cluster.LimitOf(s.cluster.Store(w.Store))
		}

		if w.Type != cluster.AddPeer {
			continue
		}

		limit := limits[w.Store]
		if w.IsLowered() {
			limit.LastResort = true
		} else {
			limit.AddPeer = w.Rate
		}

		limits[w.Store] = limit
	}

	return limits
}

// Effect is the state of a lowered limit in PD, compared with its wish.
type Effect string

// The effects.
const (
	InForce    Effect = "in-force"    // it is requested, and PD has it
	Overridden Effect = "overridden"  // it is requested, but yields, and PD does not have it
	NotApplied Effect = "not-applied" // it should be in force, but PD does not have it
	Blocking   Effect = "blocking"    // it should yield, but PD still has it
	LeftOver   Effect = "left-over"   // nobody requests it any more, but PD still has it
	Unknown    Effect = "unknown"     // PD could not be read
)

// Status describes a pause or a cordon of some stores.
type Status struct {
	// Cause is pause or cordon.
	Cause  Cause             `json:"cause"`
	Stores []cluster.StoreID `json:"stores"`
	// Effect is in-force, overridden, not-applied, blocking, left-over or unknown.
	Effect Effect `json:"effect"`
	// YieldsTo is repair, low-space, scale-in or unsupported if the limit is overridden or blocking.
	YieldsTo Priority `json:"yields_to,omitempty"`
	// Reason explains each effect other than in-force.
	Reason string `json:"reason,omitempty"`
	// Actor is who has paused or cordoned the stores, as user@host.
	Actor string `json:"actor,omitempty"`
}

// Statuses describes every lowered limit that is requested or in force. Stores with the same status share an entry.
func (s *State) Statuses() (all []Status) {
	add := func(id cluster.StoreID, status Status) {
		i := slices.IndexFunc(all, func(other Status) bool {
			return other.Cause == status.Cause && other.Effect == status.Effect && other.Reason == status.Reason && other.Actor == status.Actor
		})
		if i < 0 {
			i = len(all)
			all = append(all, status)
		}

		all[i].Stores = lists.AppendNew(all[i].Stores, id)
	}

	if s.cluster.Snapshot == nil {
		return nil
	}

	isRequested, overrides := make(map[Key]bool), s.cluster.overrides(s.wishes)

	for i, w := range s.wishes {
		if w.IsLowered() && s.cluster.applies(w) {
			isRequested[w.Key] = true
			add(w.Store, s.statusOf(w, overrides[i]))
		}
	}

	for _, w := range s.inForce {
		if w.IsLowered() && !isRequested[w.Key] {
			add(w.Store, Status{Cause: w.Cause, Effect: LeftOver, Reason: "it has ended, but no ebb process has restored the limit"})
		}
	}

	return all
}

// statusOf compares a wish with the limit in PD. override is nil if the wish applies.
func (s *State) statusOf(w Wish, override *Override) Status {
	if override != nil {
		return s.statusOfOverridden(w, override)
	}

	status := Status{Cause: w.Cause, Actor: s.actorOf(w)}
	have := s.findInForce(w.Key)

	switch {
	case have != nil && have.IsLowered() && have.Rate <= w.Rate:
		status.Effect = InForce
	case s.Err != nil:
		status.Effect, status.Reason = Unknown, s.Err.Error()
	case w.Process == nil:
		status.Effect, status.Reason = NotApplied, "PD does not have the limit, and no ebb process is running the scale-in"
	default:
		status.Effect, status.Reason = NotApplied, "PD does not have the limit yet"
	}

	return status
}

func (s *State) statusOfOverridden(w Wish, override *Override) Status {
	status := Status{Cause: w.Cause, Actor: s.actorOf(w), YieldsTo: override.Priority, Reason: override.Reason}

	have := s.findInForce(w.Key)
	if have == nil || !have.IsLowered() {
		status.Effect = Overridden
		return status
	}

	// No process applies an overridden wish, so PD can still have the limit of an earlier wish.
	if have.Cause != w.Cause {
		status.Cause, status.Actor = have.Cause, ""
	}

	if s.isDesired(w.Key) { // another wish for the same limit is not overridden
		return Status{Cause: status.Cause, Actor: status.Actor, Effect: InForce}
	}

	status.Effect = Blocking

	return status
}

// actorOf returns who has requested a lowered limit.
func (s *State) actorOf(w Wish) string {
	if w.Cause == Paused {
		return s.Pauses[w.Store].Actor
	}

	return w.Process.Actor
}

// IsUnwanted reports whether PD has the limit although it should not.
func (s Status) IsUnwanted() bool { return s.Effect == Blocking || s.Effect == LeftOver }

// IsSameLimit reports whether two statuses differ at most in the wording of the reason, which can name another
// Region each time.
func (s Status) IsSameLimit(other Status) bool {
	return s.Cause == other.Cause && s.Effect == other.Effect && s.YieldsTo == other.YieldsTo && s.Actor == other.Actor &&
		slices.Equal(s.Stores, other.Stores)
}

// String returns a sentence without a final period.
func (s Status) String() string {
	subject := fmt.Sprintf("the %s of %s", s.Cause, cluster.StoresText(s.Stores))

	if s.Actor != "" {
		subject += " by " + s.Actor
	}

	switch s.Effect {
	case InForce:
		return subject + " is in force"
	case Overridden:
		return subject + " is overridden: " + s.Reason
	case NotApplied:
		return subject + " is not in force: " + s.Reason
	case Blocking:
		return subject + " is still in force, although " + s.Reason
	case LeftOver:
		return subject + " is still in force: " + s.Reason
	}

	return "ebb could not check " + subject + ": " + s.Reason
}
