// Package tune sets the speed of a scale-in.
//
// PD moves Regions as fast as the store limits allow: by default 15 a minute to each TiKV
// store. ebb raises the add-peer limits of the stores that receive them, and only for some
// minutes at a time: PD drops such a limit by itself, so a killed run leaves nothing behind.
// PD never shows them. Those of ebb are in its record; see [Raised].
package tune

import (
	"cmp"
	"math"
	"time"

	"ebb/internal/humanize"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// Scope is how fast a scale-in can be.
type Scope struct {
	// Cannot says why the speed cannot be raised; "" if it can.
	Cannot string

	// most is how many times faster than at PD's own speed TiKV can receive Regions.
	most float64
	// own are the add-peer limits in PD, of the stores that receive Regions and have one.
	own     map[cluster.StoreID]float64
	outlook *placement.Outlook
}

// NewScope returns the scope for a reading of PD, and for what becomes of the Regions that leave.
func NewScope(snap *cluster.Snapshot, o *placement.Outlook) *Scope {
	s := &Scope{most: 1, Cannot: Cannot(snap), own: make(map[cluster.StoreID]float64), outlook: o}

	for _, id := range o.Receivers {
		// For PD 0 is unlimited, too.
		if own := OwnLimit(snap, id).AddPeer; own > 0 && own < cluster.LimitUnlimited {
			s.own[id] = own
			s.most = max(s.most, o.Fastest/own)
		}
	}

	switch stay := o.Stay(0); {
	case len(s.own) > 0:
	case stay > 0:
		s.Cannot = cmp.Or(s.Cannot, humanize.Plural(stay, "Region")+" cannot leave; ebb diagnose names the cause")
	default:
		s.Cannot = cmp.Or(s.Cannot, "no store limit slows down the scale-in")
	}

	return s
}

// OwnLimit is the limit of a store that PD shows.
func OwnLimit(snap *cluster.Snapshot, id cluster.StoreID) cluster.StoreLimit {
	limit, listed := snap.Limits[id]
	if s := snap.Store(id); !listed && s != nil {
		limit = cluster.DefaultStoreLimit(s.Engine())
	}

	return limit
}

// Cannot says why ebb cannot raise the speed with this PD, or is empty.
func Cannot(snap *cluster.Snapshot) string {
	release := cluster.ParseRelease(snap.PDVersion)
	switch {
	case snap.Schedule != nil && snap.Schedule.StoreLimitVersion == "v2":
		return "with store-limit-version v2, PD sets the speed by the snapshots of the stores"
	case snap.Unread[cluster.FieldLimits] != nil:
		return "the store limits could not be read"
	case release.Reached(26, 3) != cluster.No:
		return "since 26.3, PD keeps a raised store limit until it is set back"
	}

	return ""
}

// OwnOnly says why a scale-in stays at PD's own speed, or is empty. To lift the limits takes no
// latencies.
func OwnOnly(snap *cluster.Snapshot, unlimited bool) string {
	why := Cannot(snap)
	if why == "" && !unlimited {
		_, why = Latencies(snap.Stores, snap.ReadAt)
	}

	return why
}

// Unlimited is the speed of disks and networks.
const Unlimited = 0

// Limits are the add-peer limits for a speed. Those of PD's own speed are not among them.
func (s *Scope) Limits(speed float64) map[cluster.StoreID]float64 {
	limits := make(map[cluster.StoreID]float64)

	for id, own := range s.own {
		switch limit := math.Floor(min(own*speed, s.outlook.Fastest)); {
		case speed == Unlimited:
			limits[id] = cluster.LimitUnlimited
		case limit > own:
			limits[id] = limit
		}
	}

	return limits
}

// Latencies are how long a write takes on each TiKV store. unknown says why one is missing. A
// silent store has none: the speed can be what silenced it. One that is leaving, or dead for so
// long that it is not restarting, does not matter: it receives nothing.
func Latencies(stores []cluster.Store, now time.Time) (byStore map[cluster.StoreID]time.Duration, unknown string) {
	byStore = make(latencies)
	for i := range stores {
		s := &stores[i]
		switch {
		case s.Engine() != cluster.TiKV || s.Gone() || s.Unheard() ||
			s.Silent(now) && (s.Leaving() || !s.MayReturn(now)):
		case s.Silent(now):
			unknown = "PD receives no heartbeats from store " + s.ID.String()
		case s.IsBusy || s.Slow():
			byStore[s.ID] = worstLatency
		case s.WriteLatency == nil:
			unknown = "PD has no latency of store " + s.ID.String() + "; it needs PD and TiKV 6.6 or later"
		default:
			byStore[s.ID] = *s.WriteLatency
		}
	}

	if len(byStore) == 0 && unknown == "" {
		unknown = "PD receives no heartbeats"
	}

	return byStore, unknown
}

// worstLatency is the highest that TiKV reports.
const worstLatency = 500 * time.Millisecond

// Measure returns what [Pace] needs of the stores now. They have had this speed since an earlier reading.
func (s *Scope) Measure(since, now *cluster.Snapshot, speed float64) (r Reading) {
	r.Latency, r.Unknown = Latencies(now.Stores, now.ReadAt)
	r.Unknown, r.Most = cmp.Or(s.Cannot, r.Unknown), s.most

	minutes := max(now.ReadAt.Sub(since.ReadAt), time.Second).Minutes()

	for id, own := range s.own {
		before, store := since.Store(id), now.Store(id)
		if before == nil || store == nil {
			continue
		}

		received := float64(store.RegionCount-before.RegionCount) * s.outlook.Cost
		limit := max(own, min(own*speed, s.outlook.Fastest))

		r.Queued = max(r.Queued, store.ReceivingSnapCount)
		r.Used = max(r.Used, received/minutes/limit)
	}

	return r
}
