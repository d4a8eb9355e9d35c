package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"ebb/internal/cluster"
)

// Outlook is what a survey says about the leaving stores as a whole.
type Outlook struct {
	Regions int   `json:"regions"`
	MiB     int64 `json:"size_mib"`
	// Stopped is why PD moves no Region at all; see Model.Stopped.
	Stopped string `json:"-"`
	// Holds say what the Regions wait for, those that hold most Regions first.
	Holds []Hold `json:"holds"`

	// Room says whether the data fits on the stores that can take it. Full are the stores
	// that limit it: bytes that can go only there, and bytes that they take until PD calls
	// them low on space.
	Room cluster.Answer `json:"room"`
	Full Bottleneck     `json:"full"`
	// Misplaced are the bytes that fit only next to another peer of their Region, since
	// the stores at the best location fill up first. Crowded are these stores.
	Misplaced int64             `json:"misplaced_bytes,omitempty"`
	Crowded   []cluster.StoreID `json:"crowded,omitempty"`

	// Zones say how full the stores are, now and afterwards.
	Zones []Zone `json:"zones,omitempty"`
	// Exposed counts the Regions that depend on one host or one zone.
	Exposed []Exposure `json:"exposed"`

	// AtLeast is the time that the store limits need, and Slowest are the stores that set it.
	AtLeast time.Duration `json:"at_least_ns"`
	Slowest Bottleneck    `json:"slowest"`
	// AtBest is the time with limits as high as TiKV can use; see Fastest.
	AtBest time.Duration `json:"at_best_ns"`
	// Receivers are the stores that the Regions can go to. Fastest is the highest add-peer limit that
	// a TiKV can use, and Cost how much a Region counts against a limit, in the mean.
	Receivers []cluster.StoreID `json:"-"`
	Fastest   float64           `json:"-"`
	Cost      float64           `json:"-"`
	// Untimed is why the time is not known; AtLeast is 0 then.
	Untimed string `json:"time_unknown,omitempty"`
}

// Hold is Regions that wait for the same thing.
type Hold struct {
	Store  cluster.StoreID `json:"store_id"` // the leaving one; 0 for replicas that are missing
	Reason Reason          `json:"reason"`
	// Rule is the placement rule whose peer needs a store; "" where none does.
	Rule string `json:"rule,omitempty"`
	// Filter is what stands between the peer and a store, and Targets the stores that
	// would do without it. Where Targets is empty, stores are missing.
	Filter  string            `json:"filter,omitempty"`
	Targets []cluster.StoreID `json:"targets,omitempty"`
	// Only is set where the Regions wait for Targets, and no other store would do however
	// long PD waits.
	Only bool `json:"only,omitempty"`
	// Missing is how many stores too few there are.
	Missing int                 `json:"missing,omitempty"`
	Regions cluster.RegionCount `json:"regions"`
	MiB     int64               `json:"size_mib"`
}

// Bottleneck are the stores that limit how much can move, or how fast.
type Bottleneck struct {
	Stores []cluster.StoreID `json:"stores"`
	// Need is what can go only to these stores, and Have what they can take: bytes, or
	// Regions (a small one counts a fifth) and Regions a minute.
	Need float64 `json:"need"`
	Have float64 `json:"have"`
	// Regions is how many Regions that are, whatever they count; 0 for bytes.
	Regions int `json:"regions,omitempty"`
	// Leaving is set if the Regions leave these stores, and do not go there: the
	// remove-peer limit is the lower one.
	Leaving bool `json:"leaving,omitempty"`
}

func (s *Survey) bottleneck(d distribution) Bottleneck {
	return Bottleneck{Stores: s.m.ids(d.tight), Need: d.need, Have: d.have}
}

// PerMinute is how many Regions a minute the store limits allow, by the size of these.
func (b *Bottleneck) PerMinute() float64 { return float64(b.Regions) * b.Have / b.Need }

// Rate is PerMinute in words: "45 Regions".
func (b *Bottleneck) Rate() string {
	if rate := b.PerMinute(); rate >= 1 {
		return fmt.Sprintf("%.0f Regions", rate)
	}

	return "less than one Region"
}

// Outlook sums up the survey.
func (s *Survey) Outlook() Outlook {
	asked := s.sum(func(g *Group) bool { return !g.other })
	o := Outlook{
		Regions: asked.Regions.Count,
		MiB:     asked.MiB,
		Stopped: s.m.Stopped(),
		Holds:   s.holds(),
		Zones:   s.zones(),
		Exposed: s.exposed,
	}

	s.judgeRoom(&o)
	o.exposeMisplaced()

	o.AtLeast, o.Slowest = s.TimeAt(s.m.snap.Limits)
	o.AtBest, _ = s.TimeAt(s.Fastest())

	total := s.total()
	o.Receivers, o.Cost = s.Targets(), total.Cost/float64(max(total.Regions.Count, 1))
	o.Fastest = math.Floor(snapshotMiB * total.Cost / float64(max(total.MiB, 1)))

	if o.Untimed = s.untimed(&o); o.Untimed != "" {
		o.AtLeast = 0
	}

	return o
}

// Stay is how many Regions stay until something is changed, on one store or, with 0, on all.
func (o *Outlook) Stay(id cluster.StoreID) int {
	n := 0
	for i := range o.Holds {
		h := &o.Holds[i]
		if (id == 0 || h.Store == id) && (o.Stopped != "" || h.Reason.Lasts() == cluster.Yes) {
			n += h.Regions.Count
		}
	}

	return min(n, o.Regions)
}

// holds joins the groups that wait for the same thing.
func (s *Survey) holds() (list []Hold) {
	for _, g := range s.Groups() {
		h := s.holdOf(g)
		at := slices.IndexFunc(list, h.sameCause)
		if at < 0 {
			list = append(list, h)
			continue
		}

		joined := &list[at]
		joined.Regions = joined.Regions.Plus(h.Regions)
		joined.MiB += h.MiB
		joined.Targets = append(joined.Targets, h.Targets...)
		slices.Sort(joined.Targets)
		joined.Targets = slices.Compact(joined.Targets)
	}

	slices.SortStableFunc(list, func(a, b Hold) int { return cmp.Compare(b.Regions.Count, a.Regions.Count) })

	return list
}

func (s *Survey) holdOf(g *Group) Hold {
	h := Hold{Store: g.Store, Reason: g.Reason, Regions: g.Regions, MiB: g.MiB}
	if !g.lacksStore() {
		return h
	}

	if g.Rule != nil {
		h.Rule = g.Rule.Name()
	}

	filter, targets := g.Place.obstacle()
	h.Filter, h.Targets, h.Missing = filter.String(), s.m.ids(targets), g.Missing
	h.Only = g.Reason == TargetBusy && g.Place.best == g.Place.passing

	return h
}

func (h *Hold) sameCause(o Hold) bool {
	return o.Store == h.Store && o.Reason == h.Reason && o.Rule == h.Rule &&
		o.Filter == h.Filter && o.Missing == h.Missing && o.Only == h.Only
}
