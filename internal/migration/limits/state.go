package limits

import (
	"cmp"
	"context"
	"errors"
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
	// inForce are the entries of Written that PD has, each with the rate that it has.
	inForce []Written
	// dead are the processes whose process has ended.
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

// observe reads which processes of a record are alive, and which of its limits PD has. The run self is alive.
func observe(ctx context.Context, pd PD, keys state.Keys, record *Record, snap *cluster.Snapshot, self string) *State {
	s := &State{Record: *record, Now: pd.Now()}

	if slices.ContainsFunc(s.Processes, func(process ProcessWishes) bool { return process.ID != self }) {
		running, err := state.RunningOperations(ctx, keys)
		isDead := func(process ProcessWishes) bool { return err == nil && process.ID != self && !running[process.ID] }
		s.Processes, s.dead, s.Err = lists.Without(s.Processes, isDead), lists.Where(s.Processes, isDead), err
	}

	actual, isKnown := snap.Limits, snap.Limits != nil
	hasTTL := !errors.Is(CheckSupported(snap), ErrNoTTL)

	if hasTTL && len(s.Written) > 0 {
		temporary, err := pd.TemporaryStoreLimits(ctx)
		actual, isKnown = temporary, err == nil // without them, the record counts
	}

	for _, w := range s.Written {
		// Only a leaving store gets a limit above that of a cordon. Elsewhere, the entry can be forged to match
		// the configured limit.
		if store := snap.Store(w.Store); !store.Gone() && !store.Leaving() && max(w.Rate, w.Replaces) > highCordonRate {
			w.Original = min(w.Original, snap.DefaultLimit(store.Engine()).Rate(w.Type))
		}

		switch rate := actual[w.Store].Rate(w.Type); {
		case snap.Store(w.Store).Gone(), w.IsPermanent() == hasTTL:
		case hasTTL && !isKnown && !w.Until.After(s.Now): // if it is known, a limit can be older: an election renews its TTL
		case !isKnown && !w.Unconfirmed, isKnown && rate == w.Rate:
			s.inForce = append(s.inForce, w)
		case w.Unconfirmed && w.Replaces > 0 && (!isKnown || rate == w.Replaces):
			w.Rate = w.Replaces
			s.inForce = append(s.inForce, w)
		}
	}

	configured := *snap
	configured.Limits = s.ConfiguredLimits(snap.Limits)
	s.cluster = Cluster{Snapshot: &configured, Starting: slices.Collect(maps.Keys(s.Starting))}

	return s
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
	desired, inForce := lists.Without(s.desired, Limit.IsLowered), lists.Without(s.InForce(), Limit.IsLowered)

	return len(desired) == len(inForce) && !slices.ContainsFunc(desired, func(l Limit) bool {
		have := s.findInForce(l.Key)
		return have == nil || have.Rate != l.Rate
	})
}

// ConfiguredLimits returns a copy of PD's limits, with the original rate in place of each permanent limit of ebb.
func (s *State) ConfiguredLimits(limits cluster.StoreLimits) cluster.StoreLimits {
	limits = maps.Clone(limits)

	for _, w := range s.inForce {
		if _, ok := limits[w.Store]; ok && w.IsPermanent() {
			setRate(limits, w.Key, max(w.Original, w.Rate)) // restoring never lowers a limit
		}
	}

	return limits
}

// EffectiveLimits returns a copy of PD's limits with the speed, the rate limits and the cordons applied. A store that
// is held keeps the limit that it has afterwards, so that a forecast measures the work that remains. So does a
// cordoned store, because it is opened for the Regions that need it.
func (s *State) EffectiveLimits(limits cluster.StoreLimits) cluster.StoreLimits {
	if limits == nil { // they could not be read
		return nil
	}

	limits = s.ConfiguredLimits(limits)

	for _, w := range s.inForce {
		if _, ok := limits[w.Store]; !ok {
			limits[w.Store] = s.cluster.LimitOf(s.cluster.Store(w.Store))
		}

		switch capped := s.Settings[w.Store].Rate; {
		case w.Type == cluster.AddPeer && w.IsLowered():
			limit := limits[w.Store]
			limit.LastResort = true
			limits[w.Store] = limit
		case w.Type == cluster.AddPeer:
			setRate(limits, w.Key, w.Rate)
		case w.IsLowered() && capped > 0:
			setRate(limits, w.Key, capped)
		}
	}

	return limits
}

func setRate(limits cluster.StoreLimits, k Key, rate float64) {
	limit := limits[k.Store]
	if k.Type == cluster.AddPeer {
		limit.AddPeer = rate
	} else {
		limit.RemovePeer = rate
	}

	limits[k.Store] = limit
}

// Effect is the state of a lowered limit in PD, compared with its wish.
type Effect string

// The effects.
const (
	InForce    Effect = "in-force"    // it is wished, and PD has it
	Overridden Effect = "overridden"  // it is wished, but yields, and PD does not have it
	NotApplied Effect = "not-applied" // it should be in force, but PD does not have it
	Blocking   Effect = "blocking"    // it should yield, but PD still has it
	LeftOver   Effect = "left-over"   // nobody wishes it any more, but PD still has it
	Unknown    Effect = "unknown"     // PD could not be read
)

// Status describes a pause, a window, a rate or a cordon of some stores.
type Status struct {
	// Cause is pause, window, rate or cordon.
	Cause  Cause             `json:"cause"`
	Stores []cluster.StoreID `json:"stores"`
	// Effect is in-force, overridden, not-applied, blocking, left-over or unknown.
	Effect Effect `json:"effect"`
	// YieldsTo is repair, low-space, scale-in or no-process if the limit is overridden or blocking.
	YieldsTo Priority `json:"yields_to,omitempty"`
	// Reason explains each effect other than in-force.
	Reason string `json:"reason,omitempty"`
	// Actor is who has paused or cordoned the stores, as user@host.
	Actor string `json:"actor,omitempty"`
}

// Statuses describes every lowered limit that is wished or in force. Stores with the same status share an entry.
func (s *State) Statuses() (all []Status) {
	add := func(id cluster.StoreID, status Status) {
		i := slices.IndexFunc(all, func(other Status) bool {
			return other.Cause == status.Cause && other.Effect == status.Effect && other.Reason == status.Reason && other.Actor == status.Actor
		})
		if i < 0 {
			i, all = len(all), append(all, status)
		}

		all[i].Stores = lists.AppendNew(all[i].Stores, id)
	}

	if s.cluster.Snapshot == nil {
		return nil
	}

	isWished, overrides := make(map[Key]bool), s.cluster.overrides(s.wishes)

	for i, w := range s.wishes {
		if w.IsLowered() && s.cluster.applies(w) {
			isWished[w.Key] = true
			add(w.Store, s.statusOf(w, overrides[i]))
		}
	}

	for _, w := range s.inForce {
		if w.IsLowered() && !isWished[w.Key] {
			add(w.Store, Status{Cause: w.Cause, Effect: LeftOver, Reason: "it has ended, but no ebb process has restored the limit"})
		}
	}

	return all
}

func (s *State) statusOf(w Wish, override *Override) Status {
	status := Status{Cause: w.Cause, Effect: InForce, Actor: s.actorOf(w)}

	have := s.findInForce(w.Key)
	isInForce := have != nil && have.IsLowered() && (override != nil || have.Rate <= w.Rate)

	// Nobody applies a wish that is overridden, so PD can still have the limit of an earlier one.
	if isInForce && override != nil && have.Cause != w.Cause {
		status.Cause, status.Actor = have.Cause, ""
	}

	switch {
	case override != nil && !isInForce:
		status.Effect = Overridden
	case override != nil && override.Priority == NoProcess:
		status.Effect = LeftOver
	case override != nil && !s.isDesired(w.Key):
		status.Effect = Blocking
	case isInForce:
		return status
	case s.Err != nil:
		status.Effect, status.Reason = Unknown, s.Err.Error()
	case w.Process == nil:
		status.Effect, status.Reason = NotApplied, "PD does not have the limit, and no ebb process is running the scale-in"
	default:
		status.Effect, status.Reason = NotApplied, "PD does not have the limit yet"
	}

	if override != nil {
		status.YieldsTo, status.Reason = override.Priority, override.Reason
	}

	return status
}

// actorOf returns who has paused or cordoned a store, or "" for other wishes.
func (s *State) actorOf(w Wish) string {
	switch w.Cause {
	case Paused:
		return s.Settings[w.Store].Pause.Actor
	case Cordoned:
		return w.Process.Actor
	}

	return ""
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
	subject := fmt.Sprintf("the %s of %s", kinds[s.Cause], cluster.StoresText(s.Stores))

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
