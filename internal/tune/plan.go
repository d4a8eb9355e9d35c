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
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/placement"
)

// Plan is how fast a scale-in can be.
type Plan struct {
	Leaving   []cluster.StoreID `json:"leaving"`
	Receivers []Receiver        `json:"receivers"`
	// Most is how many times faster than at PD's own speed TiKV can receive Regions.
	Most float64 `json:"most"`
	// Own is the duration at PD's own speed; missing if the store limits do not matter. Best
	// is the duration if no store ever suffers.
	Own  *placement.Estimate `json:"own,omitempty"`
	Best time.Duration       `json:"best_ns,omitempty"`
	// Stranded says why Regions stay, at any speed.
	Stranded string `json:"stranded,omitempty"`
	// Cannot says why the speed cannot be raised.
	Cannot string `json:"cannot,omitempty"`
	// cost is how much a Region counts against a limit.
	cost float64
}

// Receiver is a store that Regions can go to.
type Receiver struct {
	StoreID cluster.StoreID `json:"store_id"`
	// Own is the add-peer limit in PD, and Most what TiKV can receive.
	Own  float64 `json:"own"`
	Most float64 `json:"most"`
}

// NewPlan makes a plan from a reading of PD, with the Regions of the leaving stores.
func NewPlan(snap *cluster.Snapshot, leaving []cluster.StoreID, regions *placement.Survey) *Plan {
	p := &Plan{Leaving: leaving, Receivers: []Receiver{}, Most: 1, Stranded: stranded(regions)}
	count := 0.0
	for _, g := range regions.Groups() {
		count, p.cost = count+float64(g.Regions.Count), p.cost+g.Cost
	}

	p.cost /= max(count, 1)

	best := regions.Fastest()
	for _, id := range regions.Targets() {
		own := OwnLimit(snap, id).AddPeer
		if own <= 0 || own >= cluster.LimitUnlimited {
			continue // for PD 0 is unlimited, too
		}

		r := Receiver{id, own, best[id].AddPeer}
		p.Receivers, p.Most = append(p.Receivers, r), max(p.Most, r.Most/r.Own)
	}

	if p.Own = placement.EstimateOf(regions.TimeAt(snap.Limits)); p.Own != nil {
		fastest, _ := regions.TimeAt(best)
		p.Best = AtBest(p.Own.Left, fastest)
	}

	if p.Cannot = Cannot(snap); OwnOnly(snap, false) != "" && p.Own != nil {
		p.Best = p.Own.Left
	} else if len(p.Receivers) == 0 {
		p.Cannot = cmp.Or(p.Stranded, "no store limit slows down the scale-in")
	}

	return p
}

// stranded says why Regions stay until something else is changed, "" where none does.
func stranded(regions *placement.Survey) string {
	o := regions.Outlook()
	switch stay := o.Stay(0); {
	case o.Regions > 0 && o.Stopped != "":
		return "PD moves no Region, because " + o.Stopped
	case stay > 0:
		return cluster.Plural(stay, "Region") + " cannot leave; ebb diagnose names the cause"
	}

	return regions.Stranded()
}

// Limited are the stores that could receive Regions faster.
func (p *Plan) Limited() (ids []cluster.StoreID) {
	for _, r := range p.Receivers {
		ids = append(ids, r.StoreID)
	}

	return ids
}

// OwnLimit is the limit of a store that PD shows.
func OwnLimit(snap *cluster.Snapshot, id cluster.StoreID) cluster.StoreLimit {
	limit, known := snap.Limits[id]
	if s := snap.Store(id); !known && s != nil {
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
func (p *Plan) Limits(speed float64) map[cluster.StoreID]float64 {
	limits := make(map[cluster.StoreID]float64)
	for _, r := range p.Receivers {
		switch limit := math.Floor(min(r.Own*speed, r.Most)); {
		case speed == Unlimited:
			limits[r.StoreID] = cluster.LimitUnlimited
		case limit > r.Own:
			limits[r.StoreID] = limit
		}
	}

	return limits
}

// Latencies are how long a write takes on each TiKV store. unknown says why one is missing. A
// silent store has none: the speed can be what silenced it. One that is leaving, or dead for so
// long that it is not restarting, does not matter: it receives nothing.
func Latencies(stores []cluster.Store, now time.Time) (known map[cluster.StoreID]time.Duration, unknown string) {
	known = make(latencies)
	for i := range stores {
		s := &stores[i]
		switch {
		case s.Engine() != cluster.TiKV || s.Gone() || s.Unheard() ||
			s.Silent(now) && (s.Leaving() || !s.MayReturn(now)):
		case s.Silent(now):
			unknown = "PD receives no heartbeats from store " + s.ID.String()
		case s.IsBusy || s.Slow():
			known[s.ID] = worstLatency
		case s.WriteLatency == nil:
			unknown = "PD has no latency of store " + s.ID.String() + "; it needs PD and TiKV 6.6 or later"
		default:
			known[s.ID] = *s.WriteLatency
		}
	}

	if len(known) == 0 && unknown == "" {
		unknown = "PD receives no heartbeats"
	}

	return known, unknown
}

// worstLatency is the highest that TiKV reports.
const worstLatency = 500 * time.Millisecond

// Progress finds out how much of a limit is used, from the number of Regions on the stores.
type Progress struct {
	since  time.Time
	counts map[cluster.StoreID]int
}

// Begin counts from now on.
func (g *Progress) Begin(at time.Time, stores []cluster.Store) {
	g.since, g.counts = at, make(map[cluster.StoreID]int)
	for i := range stores {
		g.counts[stores[i].ID] = stores[i].RegionCount
	}
}

// Read makes a reading for [Pace] at a speed.
func (p *Plan) Read(at time.Time, stores []cluster.Store, g *Progress, speed float64) (r Reading) {
	r.Latency, r.Unknown = Latencies(stores, at)
	minutes := max(at.Sub(g.since).Minutes(), 1.0/60)
	for i := range stores {
		s := &stores[i]
		at := slices.IndexFunc(p.Receivers, func(r Receiver) bool { return r.StoreID == s.ID })
		if at < 0 {
			continue
		}

		limit := min(p.Receivers[at].Own*speed, p.Receivers[at].Most)
		r.Queued = max(r.Queued, s.ReceivingSnapCount)
		r.Used = max(r.Used, float64(s.RegionCount-g.counts[s.ID])*p.cost/minutes/limit)
	}

	return r
}
