// Package tune sets the speed of a scale-in.
//
// PD moves Regions as fast as the store limits allow, by default 15 per minute to each TiKV store. ebb
// raises the add-peer limits of the target stores with a TTL of a few minutes, so a killed run leaves
// nothing behind. This package decides on the speed, and package limits applies it.
package tune

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Scope describes which store limits a scale-in can raise, and how far.
type Scope struct {
	// Err is the reason why the speed cannot be raised, or nil.
	Err error

	// maxSpeed is the highest speed at which TiKV can receive Regions.
	maxSpeed float64
	// own has the configured add-peer limit of each target store that is not unlimited.
	own      map[cluster.StoreID]float64
	forecast *placement.Forecast
}

// NewScope returns the scope for a snapshot and the forecast of the scale-in.
func NewScope(snap *cluster.Snapshot, o *placement.Forecast) *Scope {
	s := &Scope{maxSpeed: 1, Err: CheckSupported(snap), own: make(map[cluster.StoreID]float64), forecast: o}

	for _, id := range o.TargetStores {
		// PD also treats 0 as unlimited.
		if own := ConfiguredLimit(snap, id).AddPeer; own > 0 && own < cluster.LimitUnlimited {
			s.own[id] = own
			s.maxSpeed = max(s.maxSpeed, o.Fastest/own)
		}
	}

	if s.Err != nil || len(s.own) > 0 {
		return s
	}

	if stay := o.CountBlocked(0); stay > 0 {
		s.Err = fmt.Errorf("%s cannot migrate; ebb diagnose shows the cause", humanize.Plural(stay, "Region"))
	} else {
		s.Err = errors.New("no store limit slows down the scale-in")
	}

	return s
}

// ConfiguredLimit returns the configured limit of a store, or the default for its engine if PD lists none.
func ConfiguredLimit(snap *cluster.Snapshot, id cluster.StoreID) cluster.StoreLimit {
	limit, listed := snap.Limits[id]
	if s := snap.Store(id); !listed && s != nil {
		limit = snap.DefaultLimit(s.Engine())
	}

	return limit
}

// CheckSupported returns an error if ebb cannot raise the store limits of this PD.
func CheckSupported(snap *cluster.Snapshot) error {
	release := cluster.ParseRelease(snap.PDVersion)

	switch {
	case snap.Schedule != nil && snap.Schedule.StoreLimitVersion == "v2":
		return errors.New("with store-limit-version v2, PD adjusts the speed based on the snapshot load of the stores")
	case snap.Unread[cluster.FieldLimits] != nil:
		return errors.New("could not read the store limits")
	case !release.HasLimitTTL():
		return errors.New("a raised store limit cannot expire in this PD version")
	}

	return nil
}

// CheckTunable returns an error if --speed auto would not raise the speed now. A latency that PD lacks is no obstacle.
// leaving are the stores of the scale-in, which can still be Up.
func CheckTunable(snap *cluster.Snapshot, leaving []cluster.StoreID) error {
	stores := lists.Without(snap.Stores, func(s cluster.Store) bool { return slices.Contains(leaving, s.ID) && s.Dead(snap.ReadAt) })
	for i, s := range stores {
		if !s.Slow() {
			stores[i].WriteLatency = cmp.Or(s.WriteLatency, new(time.Duration))
		}
	}

	byStore, unknown := Latencies(stores, snap.ReadAt)
	if unknown != "" {
		return errors.New(unknown)
	}

	if id := findOverloaded(byStore); id != 0 {
		return errors.New(describeOverload(id))
	}

	return nil
}

// NoLatencyError returns the error for a store whose latency is neither in PD nor on a status port that ebb can read.
func NoLatencyError(s *cluster.Store) error {
	return fmt.Errorf("PD has no latency data for store %d, and ebb gets none from its status port %s", s.ID, s.StatusAddress)
}

// Unlimited is the speed at which the store limits are unlimited.
const Unlimited = 0

// Limits returns the add-peer limits for a speed. It omits stores whose configured limit would not be
// raised.
func (s *Scope) Limits(speed float64) map[cluster.StoreID]float64 {
	limits := make(map[cluster.StoreID]float64)

	for id, own := range s.own {
		switch limit := math.Floor(min(own*speed, s.forecast.Fastest)); {
		case speed == Unlimited:
			limits[id] = cluster.LimitUnlimited
		case limit > own:
			limits[id] = limit
		}
	}

	return limits
}

// Latencies returns the write latency of each TiKV store. unknown is the reason why one is missing, or "".
// A store without heartbeats counts as missing, because the scale-in may have overloaded it. It is ignored
// if it is dead and leaving, or has been down for too long to be restarting, since it receives no Regions.
func Latencies(stores []cluster.Store, now time.Time) (byStore map[cluster.StoreID]time.Duration, unknown string) {
	byStore = make(latencies)
	for i := range stores {
		s := &stores[i]
		switch {
		case s.Engine() != cluster.TiKV || s.Gone() || s.Unheard() || !s.MayReturn(now) || s.Leaving() && s.Dead(now):
		case s.Silent(now):
			unknown = "PD receives no heartbeats from store " + s.ID.String()
		case s.IsBusy || s.Slow():
			byStore[s.ID] = worstLatency
		case s.WriteLatency == nil:
			unknown = NoLatencyError(s).Error()
		default:
			byStore[s.ID] = *s.WriteLatency
		}
	}

	if len(byStore) == 0 && unknown == "" {
		unknown = "PD receives no heartbeats"
	}

	return byStore, unknown
}

// worstLatency is the highest latency that TiKV reports.
const worstLatency = 500 * time.Millisecond

// Measure returns the observation for [Pace.Step]. speed must have been in force between the two
// snapshots.
func (s *Scope) Measure(since, now *cluster.Snapshot, speed float64) (r Observation) {
	r.Latency, r.Unknown = Latencies(now.Stores, now.ReadAt)
	r.MaxSpeed = s.maxSpeed

	if s.Err != nil {
		r.Unknown = s.Err.Error()
	}

	minutes := max(now.ReadAt.Sub(since.ReadAt), time.Second).Minutes()

	for id, own := range s.own {
		before, store := since.Store(id), now.Store(id)
		if before == nil || store == nil {
			continue
		}

		received := float64(store.RegionCount-before.RegionCount) * s.forecast.Cost
		limit := max(own, min(own*speed, s.forecast.Fastest))

		r.Queued = max(r.Queued, store.ReceivingSnapCount)
		r.Used = max(r.Used, received/minutes/limit)
	}

	return r
}
