package diagnose

import (
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/placement"
)

// Reader is what is read of PD.
type Reader interface {
	placement.RegionReader
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	Operators(ctx context.Context, kind string) ([]cluster.Operator, error)
	OperatorRecords(ctx context.Context, from time.Time) ([]cluster.Operator, error)
	RegionLabelRules(ctx context.Context) ([]cluster.RegionLabelRule, error)
	RegionStats(ctx context.Context) (*cluster.RegionStats, error)
	// RegionGap is an error if PD does not know all regions.
	RegionGap(ctx context.Context) error
	Status(ctx context.Context) (cluster.PDStatus, error)
	// Region is one region; ok is false when PD does not know it.
	Region(ctx context.Context, id cluster.RegionID) (r cluster.Region, ok bool, err error)
	// LackingPeers are the regions with fewer peers than their rules ask for.
	LackingPeers(ctx context.Context) iter.Seq2[cluster.Region, error]
}

// CollectOptions say what to read, and how.
type CollectOptions struct {
	// Stores are those that are asked about.
	Stores []cluster.StoreID
	// Before leaves out what matters only while stores leave.
	Before bool
	// Region restricts the question to one region; nil asks about all that the stores have.
	Region *cluster.Region
	// Each, if set, gets every region that is read, one at a time.
	Each func(r *cluster.Region, store cluster.StoreID)
	// Past is what is known of the scale-ins from before.
	Past map[cluster.StoreID]Past
	// For is the time between two readings of the stores. 0 takes a second one only where
	// nothing else tells whether the Regions of the stores leave.
	For time.Duration
	// Sleep waits between two readings; nil: there is only one.
	Sleep func(ctx context.Context, d time.Duration) error
}

// Collect reads the evidence. What cannot be read is noted in it, so there is no
// error but that of a context that ended.
func Collect(ctx context.Context, pd Reader, snap *cluster.Snapshot, opts CollectOptions) (*Evidence, error) {
	c := newCollector(pd, snap, opts)
	ev := c.ev
	c.readSmall(ctx)

	if ev.RegionStats != nil {
		ev.EarlyTombstones = EarlyTombstones(ctx, pd, snap, ev.RegionStats)
	}

	asked, ailing := c.survey(ev), c.surveyAiling()

	if opts.Region == nil {
		c.countMachines(10_000) // more take longer than all else that is read
	}

	c.readRegions(ctx)
	slices.Sort(ev.Lost.Examples)
	ev.Dead = ailing.Outlook().Holds
	c.conclude(ctx, ev, asked)

	c.readLacking(ctx)
	c.readFree(ctx)
	c.readWaits(ctx)
	c.readLater(ctx)

	return ev, ctx.Err()
}

// CollectEach reads the evidence for one question about each store of opts: what if it
// left alone? regions are all that PD has; they are read once for all stores.
func CollectEach(
	ctx context.Context,
	pd Reader,
	regions iter.Seq2[cluster.Region, error],
	snap *cluster.Snapshot,
	opts CollectOptions,
) ([]*Evidence, error) {
	c := newCollector(pd, snap, CollectOptions{Before: true})
	c.readSmall(ctx)
	ailing := c.surveyAiling()
	c.countMachines(math.MaxInt)

	var each []*Evidence

	var surveys []*placement.Survey
	for _, id := range opts.Stores {
		ev := *c.ev
		ev.Stores = []cluster.StoreID{id}
		each, surveys = append(each, &ev), append(surveys, c.survey(&ev))
	}

	for r, err := range regions {
		if c.failed(FieldRegions, err) {
			clear(c.ev.Led)
			clear(c.ev.OneMachine)
			break
		}

		for _, p := range r.Peers {
			c.visit(&r, p.StoreID)
		}
	}

	dead := ailing.Outlook().Holds
	for i, ev := range each {
		ev.Lost, ev.Dead = c.ev.Lost, dead
		c.conclude(ctx, ev, surveys[i])
	}

	return each, ctx.Err()
}

type collector struct {
	pd     Reader
	opts   CollectOptions
	stores cluster.Stores
	// today is the model in which no store leaves that does not already.
	today func() *placement.Model

	mu     sync.Mutex
	ev     *Evidence
	visits map[cluster.StoreID][]func(*cluster.Region)
}

func newCollector(pd Reader, snap *cluster.Snapshot, opts CollectOptions) *collector {
	ev := newEvidence(snap, opts.Stores)
	ev.Past = opts.Past
	if opts.Region != nil {
		ev.Region = opts.Region.ID
	}

	if opts.Before {
		for _, f := range (readings{FieldRegionStats, FieldPDStatus, FieldLacking}) {
			ev.Absent[f] = "it matters only while stores leave"
		}
	}

	return &collector{
		pd:     pd,
		opts:   opts,
		ev:     ev,
		stores: cluster.IndexStores(ev.supposing().Stores),
		today:  sync.OnceValue(func() *placement.Model { return ev.model() }),
		visits: make(map[cluster.StoreID][]func(*cluster.Region)),
	}
}

// failed notes the error of a reading, and reports whether there is one.
func (c *collector) failed(f cluster.Field, err error) bool {
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ev.Unread[f] = err.Error()
	}

	return err != nil
}

// readSmall reads in parallel all that does not grow with the regions.
func (c *collector) readSmall(ctx context.Context) {
	const remembered = 10 * time.Minute // PD keeps operators that have ended for so long
	ev, pd := c.ev, c.pd
	var wg sync.WaitGroup

	read := func(f cluster.Field, call func() error) {
		if ev.Absent[f] == "" {
			wg.Go(func() { c.failed(f, call()) })
		}
	}

	read(FieldOperators, func() (err error) { ev.Running, err = pd.Operators(ctx, ""); return err })

	read(FieldRecords, func() (err error) {
		ev.Records, err = pd.OperatorRecords(ctx, ev.Snapshot.ReadAt.Add(-remembered))
		return err
	})

	read(FieldRegionLabels, func() (err error) { ev.LabelRules, err = pd.RegionLabelRules(ctx); return err })
	read(FieldRegionStats, func() (err error) { ev.RegionStats, err = pd.RegionStats(ctx); return err })
	read(FieldRegionGaps, func() error { return pd.RegionGap(ctx) })

	read(FieldPDStatus, func() error {
		status, err := pd.Status(ctx)
		ev.PDStatus = &status
		return err
	})

	wg.Wait()
}

// EarlyTombstones judges the regions that are still on Tombstone stores. stats spares
// the question about stores without peers; nil asks about all. A store whose regions
// cannot be read has no entry, and its process is then not to be stopped.
func EarlyTombstones(
	ctx context.Context, pd placement.RegionReader, snap *cluster.Snapshot, stats *cluster.RegionStats,
) map[cluster.StoreID]cluster.EarlyTombstone {
	stores := cluster.IndexStores(snap.Stores)
	var ids []cluster.StoreID
	for id, s := range stores {
		if s.State == cluster.Tombstone && (stats == nil || stats.PeerCount[id] > 0) {
			ids = append(ids, id)
		}
	}

	early := make(map[cluster.StoreID]cluster.EarlyTombstone)
	var mu sync.Mutex

	change.SideBySide(maxStreams, len(ids), func(i int) {
		id := ids[i]

		if left, err := cluster.JudgeTombstone(pd.RegionsOfStore(ctx, id), id, stores, snap.ReadAt); err == nil {
			left.Recovered = slices.Contains(snap.Recovered, id)
			mu.Lock()
			defer mu.Unlock()

			early[id] = left
		}
	})

	return early
}

// maxStreams bounds the region lists that are read at once: PD makes each as one
// body in its memory.
const maxStreams = 2

// readRegions reads the Regions of each store that has visits, once.
func (c *collector) readRegions(ctx context.Context) {
	ids := slices.Sorted(maps.Keys(c.visits))
	errs := make([]error, len(ids))

	change.SideBySide(maxStreams, len(ids), func(i int) {
		for r, err := range c.orTheOne(c.pd.RegionsOfStore(ctx, ids[i])) {
			if err != nil {
				errs[i] = err
				return
			}

			if c.opts.Region == nil || r.PeerOn(ids[i]) != nil {
				c.visit(&r, ids[i])
			}
		}
	})

	for i, err := range errs {
		if err != nil {
			c.unlisted(ids[i], err)
		}
	}
}

// unlisted takes back the counts that need all Regions of a store. What the Regions wait for is
// in doubt only if PD has to move or replace those of this store.
func (c *collector) unlisted(id cluster.StoreID, err error) {
	ev, s := c.ev, c.stores[id]
	if slices.Contains(ev.Stores, id) || s.Leaving() || ev.silent(s) {
		c.failed(FieldRegions, err)
	}

	delete(ev.Led, id)

	for _, m := range ev.Snapshot.Misplaced() {
		if slices.Contains(cluster.StoreIDs(m.Stores), id) {
			delete(ev.OneMachine, m.Stores[0].ID)
		}
	}
}

// orTheOne returns a list of Regions, or in its place the only one that is asked about.
func (c *collector) orTheOne(list iter.Seq2[cluster.Region, error]) iter.Seq2[cluster.Region, error] {
	if c.opts.Region == nil {
		return list
	}

	return func(yield func(cluster.Region, error) bool) { yield(*c.opts.Region, nil) }
}

func (c *collector) visit(r *cluster.Region, store cluster.StoreID) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, visit := range c.visits[store] {
		visit(r)
	}
}

// transient are states that a Region on the move passes through. It was read after the
// operators, so its own may have been created in between.
var transient = []placement.Reason{
	placement.NoLeader, placement.NoMajority, placement.UnknownStore, placement.JointState, placement.OtherPeer,
	placement.NoTarget,
}

// conclude takes the sum of a survey into the evidence, and looks once more at some of the Regions
// in a transient state. Where all of these have moved on, the others are taken to have done so too.
func (c *collector) conclude(ctx context.Context, ev *Evidence, survey *placement.Survey) {
	ev.Outlook = new(survey.Outlook())
	if len(holdList(ev.Outlook.Holds).because(transient...)) == 0 {
		return
	}

	running, err := c.pd.Operators(ctx, "")
	if err != nil {
		return // what was found stands
	}

	ev.Running = running
	model := ev.model(ev.Stores...)

	for i := range ev.Outlook.Holds {
		h := &ev.Outlook.Holds[i]
		if !slices.Contains(transient, h.Reason) {
			continue
		}

		stay := filter(h.Regions.Examples, func(id cluster.RegionID) bool {
			r, ok, err := c.pd.Region(ctx, id)
			return err != nil || ok && model.Judge(&r, h.Store).Reason == h.Reason
		})

		switch {
		case len(stay) == 0:
			h.Reason, h.Filter, h.Targets, h.Missing = placement.Moving, "", nil, 0
		case h.Regions.Count == len(h.Regions.Examples):
			h.Regions = cluster.RegionCount{Count: len(stay), Examples: stay}
		default:
			h.Regions.Examples = stay
		}
	}
}

const (
	// anyList is the number of regions of which PD can write a list at any time.
	anyList = 50_000
	// shortList is how many of more regions may lack a replica for their list to be asked for.
	shortList = 10_000
)

// longLacking reports whether the list of regions that lack replicas can be long, as after the
// replicas of a big cluster were raised: PD makes such a list in its memory, as a whole.
func (c *collector) longLacking() bool {
	stats, replication := c.ev.RegionStats, c.ev.Snapshot.Replication
	if stats == nil || replication == nil || stats.Regions <= anyList {
		return false
	}

	missing := stats.Regions * replication.MaxReplicas
	for id, peers := range stats.PeerCount {
		if s := c.stores[id]; s == nil || s.Engine() == cluster.TiKV {
			missing -= peers
		}
	}

	return missing <= 0 || missing > shortList
}

// readLacking judges the Regions that have too few replicas.
func (c *collector) readLacking(ctx context.Context) {
	if c.opts.Region == nil && c.longLacking() {
		c.ev.Absent[FieldLacking] = "PD would have to list too many Regions"
	}

	if c.ev.Absent[FieldLacking] != "" {
		return
	}

	survey := c.ev.model().NewSurvey()
	for r, err := range c.orTheOne(c.pd.LackingPeers(ctx)) {
		if c.failed(FieldLacking, err) {
			return
		}

		survey.AddLacking(&r)
	}

	c.ev.Lacking = survey.Outlook().Holds
}

// readFree finds a Region for each of a few stores that could take one now, where PD moves none.
func (c *collector) readFree(ctx context.Context) {
	ev := c.ev
	if slices.ContainsFunc(ev.Running, ev.movesOff) {
		return
	}

	untaken := func(id cluster.StoreID) bool {
		return !slices.ContainsFunc(ev.Free, func(m Move) bool { return m.To == id })
	}

	leaving := cluster.StoresThat(ev.Snapshot.Stores, (*cluster.Store).Leaving)
	for _, h := range holdList(ev.Outlook.Holds).because(placement.Waiting).on(leaving...) {
		for _, id := range h.Regions.Examples {
			r, _, err := c.pd.Region(ctx, id)
			if err != nil {
				return
			}

			fate := c.today().Judge(&r, h.Store)
			if fate.Reason != placement.Waiting || fate.Place == nil {
				continue
			}

			if to := filter(fate.Place.Stores(), untaken); len(to) > 0 {
				ev.Free = append(ev.Free, Move{id, h.Store, to[0]})
			}
		}
	}
}

// readWaits looks at the Regions of the oldest operators: only they show who has to act next.
func (c *collector) readWaits(ctx context.Context) {
	const most = 200 // PD runs fewer at once
	old := filter(c.ev.Running, func(op cluster.Operator) bool {
		return len(op.Steps) > 0 && c.ev.runsFor(op, longStep)
	})

	slices.SortFunc(old, func(a, b cluster.Operator) int { return a.StartedAt.Compare(b.StartedAt) })

	for _, op := range old[:min(len(old), most)] {
		r, ok, err := c.pd.Region(ctx, op.RegionID)
		if err != nil {
			return // PD may take its time for each
		}

		if ok {
			c.ev.Waits = append(c.ev.Waits, waitOf(op, &r, c.ev.Snapshot.ReadAt))
		}
	}
}

// secondLook is how long ebb looks where nothing else tells whether Regions leave.
const secondLook = 3 * time.Second

// readLater reads the stores again after a while. Where that fails, the first reading has to do.
func (c *collector) readLater(ctx context.Context) {
	after := c.opts.For
	if after <= 0 && !c.opts.Before && c.opts.Region == nil && c.opts.Sleep != nil {
		for id, t := range newInquiry(c.ev).tracks {
			if !t.Tells() && c.stores[id].RegionCount > 0 {
				after = secondLook
			}
		}
	}

	if after <= 0 || c.opts.Sleep(ctx, after) != nil {
		return
	}

	stores, _, _ := c.pd.Stores(ctx)

	c.ev.Later = Reading{After: after, Regions: make(map[cluster.StoreID]int)}
	for _, s := range stores {
		c.ev.Later.Regions[s.ID] = s.RegionCount
	}
}
