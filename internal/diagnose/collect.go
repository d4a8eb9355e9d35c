package diagnose

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/parallel"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// Evidence is all that a diagnosis goes by. It can be written to a file and judged elsewhere.
type Evidence struct {
	Format int `json:"format"`

	// Tool is the program that read it, with its version.
	Tool string `json:"tool,omitempty"`

	// Cluster names the cluster on a command line, and Certificates are the options with which
	// pd-ctl and curl reach PD.
	Cluster, Certificates string `json:"-"`

	*cluster.Snapshot `json:"snapshot"`
	Subjects

	// Unread has the error of each reading that failed, also of those of the snapshot. Absent has
	// the reason why one was not asked for.
	Unread map[cluster.Field]string `json:"unread,omitempty"`
	Absent map[cluster.Field]string `json:"absent,omitempty"`

	// Running are PD's operators, and Records those that ended within the last ten minutes.
	Running []cluster.Operator `json:"operators,omitempty"`
	Records []cluster.Operator `json:"operator_records,omitempty"`

	// Waits are the operators that have not finished a step for a while.
	Waits []Wait `json:"waits,omitempty"`

	// Free are moves that nothing keeps PD from, though it runs no operator for these stores.
	Free []Transfer `json:"free_moves,omitempty"`

	// DenyRules are the ids of the rules with the label schedule=deny.
	DenyRules []string            `json:"deny_rules,omitempty"`
	Stats     cluster.RegionStats `json:"region_stats"`
	PDStarted time.Time           `json:"pd_started"`

	// Lost are the Regions without a live majority that have a peer on a store whose vote does not
	// count. Dead says what the replicas on silent stores wait for.
	Lost cluster.RegionCount `json:"lost"`
	Dead holdList            `json:"dead,omitempty"`

	// Down are the stores with peers that are reported as down, in Regions that stop. Before 8.5.5, PD
	// shows no more of a store that is cut off.
	Down []cluster.StoreID `json:"down,omitempty"`

	// Lacking says why PD has not added the replicas that Regions lack.
	Lacking holdList `json:"lacking,omitempty"`

	// Bound are the Regions that were not seen to have a majority without a store whose disk hangs.
	Bound map[cluster.StoreID]*cluster.RegionCount `json:"bound,omitempty"`

	// OneMachine are the Regions that stop with a machine that PD takes for several, by the first
	// of its stores.
	OneMachine      map[cluster.StoreID]*cluster.RegionCount   `json:"one_machine,omitempty"`
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone `json:"early_tombstones,omitempty"`

	// Region is set where only one is asked about; no other one is counted then.
	Region cluster.RegionID `json:"region,omitempty"`

	// Past is what ebb knows of each scale-in from before this reading, and Later a second reading.
	Past  map[cluster.StoreID]Past  `json:"past,omitempty"`
	Later map[cluster.StoreID]Count `json:"later,omitempty"`

	// What follows is not read from PD: the caller of Collect adds it.

	// Tuned is set while ebb has raised limits, and Restored while PD waits for ebb pd resume.
	Tuned    bool `json:"tuned,omitempty"`
	Restored bool `json:"restored,omitempty"`

	// Tables are the names of tables by id, as far as a TiDB server told them.
	Tables map[int64]TableInfo `json:"tables"`

	// Nodes are the stores as the topology has them; nil when it was not read.
	Nodes []Listed `json:"nodes"`

	// Returned are stores that were removed from the cluster and run again, with the number of
	// Regions that they lead by their own word.
	Returned map[cluster.StoreID]int `json:"returned,omitempty"`

	// Hosts say why stores send no heartbeats.
	Hosts map[cluster.StoreID]Process `json:"hosts,omitempty"`
}

// Subjects are the stores that are asked about, and what was counted of their Regions. A store
// that is Up is judged as if it were to leave.
type Subjects struct {
	Asked     []cluster.StoreID  `json:"asked"`
	Summaries []StoreSummary     `json:"summaries"`
	Outlook   *placement.Outlook `json:"outlook,omitempty"`

	// TimedOut are the Regions whose last move ran into its timeout, and HalfDone those that stay
	// in the middle of a change of replicas. Big ones can take longer to move than PD allows.
	// Fragile ones have a majority, and a down peer on another store. Orphaned ones have a peer on
	// a store that PD has no record of. Denied ones lie in a key range with schedule=deny.
	TimedOut, HalfDone, Big, Fragile, Orphaned, Denied cluster.RegionCount

	survey *placement.Survey
}

// StoreSummary is one store that was asked about.
type StoreSummary struct {
	ID      cluster.StoreID `json:"id"`
	Address string          `json:"address"`
	Engine  cluster.Engine  `json:"engine"`
	State   string          `json:"state"`
	Regions int             `json:"regions"`
	Leaders int             `json:"leaders"`
	SizeMiB int64           `json:"size_mib"`

	// Silent is the time since the last heartbeat; 0 while the store sends them.
	Silent time.Duration `json:"silent_ns,omitempty"`
}

// TableInfo is what TiDB says of a table.
type TableInfo struct {
	Name string `json:"name,omitempty"` // database.table

	// Gone is set when TiDB has no such table: it was dropped, and its rule goes when TiDB
	// collects the garbage.
	Gone bool `json:"gone,omitempty"`
}

// Listed is a TiKV or TiFlash instance as the topology lists it.
type Listed struct {
	Address string          `json:"address"`
	StoreID cluster.StoreID `json:"store_id,omitempty"` // 0: PD has none for it
	Offline bool            `json:"offline,omitempty"`  // tiup's flag
	Restart string          `json:"-"`                  // how to restart it
}

// The readings beside the snapshot.
const (
	FieldRegions    = "regions"
	FieldRegionGaps = "region_gaps"

	fieldOperators = "operators"
	fieldRecords   = "operator_records"
	fieldLabels    = "region_labels"
	fieldStats     = "region_stats"
	fieldStatus    = "pd_status"
	fieldLacking   = "lacking_peers"
)

// newEvidence begins with a snapshot. It takes over its errors, which are no part of its JSON.
func newEvidence(snap *cluster.Snapshot) *Evidence {
	ev := &Evidence{
		Format:     evidenceFormat,
		Snapshot:   snap,
		Subjects:   Subjects{Outlook: new(placement.Outlook)},
		Unread:     map[cluster.Field]string{},
		Absent:     map[cluster.Field]string{},
		Bound:      map[cluster.StoreID]*cluster.RegionCount{},
		OneMachine: map[cluster.StoreID]*cluster.RegionCount{},

		EarlyTombstones: map[cluster.StoreID]cluster.EarlyTombstone{},
	}

	for field, err := range snap.Unread {
		ev.Unread[field] = err.Error()
	}

	return ev
}

// wasRead reports whether none of some readings has failed.
func (ev *Evidence) wasRead(fields ...cluster.Field) bool {
	return !slices.ContainsFunc(fields, func(f cluster.Field) bool {
		return ev.Unread[f] != ""
	})
}

// stores returns those of the stores that PD knows.
func (ev *Evidence) stores(ids ...cluster.StoreID) (list storeList) {
	for _, id := range ids {
		if s := ev.Store(id); s != nil {
			list = append(list, s)
		}
	}

	return list
}

// having returns those of the stores that have a condition.
func (ev *Evidence) having(c cluster.Condition, stores storeList) storeList {
	return lists.Where(stores, func(s *cluster.Store) bool {
		return ev.Has(s, c)
	})
}

// able returns those of the stores that have an ability.
func (ev *Evidence) able(a cluster.Ability, stores storeList) storeList {
	return lists.Where(stores, func(s *cluster.Store) bool {
		return ev.Can(s, a)
	})
}

// silent reports whether a store has stopped sending heartbeats, or has sent none yet.
func (ev *Evidence) silent(s *cluster.Store) bool {
	return ev.Has(s, cluster.Silent) || ev.Has(s, cluster.Unheard)
}

// voteless returns the stores that are silent, hang or are cut off.
func (ev *Evidence) voteless() storeList {
	return slices.Concat(ev.With(cluster.Silent), ev.With(cluster.Hanging), ev.With(cluster.CutOff))
}

// Leaving lists the stores that PD moves Regions away from.
func Leaving(snap *cluster.Snapshot) []cluster.StoreID {
	ids := cluster.StoreIDs(cluster.StoresThat(snap.Stores, (*cluster.Store).Leaving))
	slices.Sort(ids) // PD lists them in any order

	return ids
}

// Reader is what is read of PD.
type Reader interface {
	Stores(context.Context) ([]cluster.Store, time.Time, error)
	Operators(ctx context.Context) ([]cluster.Operator, error)
	OperatorRecords(ctx context.Context, from time.Time) ([]cluster.Operator, error)
	RegionLabelRules(context.Context) ([]cluster.RegionLabelRule, error)
	RegionStats(context.Context) (*cluster.RegionStats, error)
	Status(context.Context) (cluster.PDStatus, error)

	// CountedRegionsOfStore returns the Regions on a store for which RegionStats has counted so many
	// peers, or -1 if it has not. To count takes PD long, and shows whether its list is complete.
	CountedRegionsOfStore(ctx context.Context, id cluster.StoreID, peers int) iter.Seq2[cluster.Region, error]

	// RegionGap is an error if PD does not know all Regions.
	RegionGap(context.Context) error

	// Region returns false when PD does not know it.
	Region(context.Context, cluster.RegionID) (cluster.Region, bool, error)

	// LackingPeers are the Regions with fewer peers than their rules ask for.
	LackingPeers(context.Context) iter.Seq2[cluster.Region, error]
}

// CollectOptions say what to read, and how.
type CollectOptions struct {
	// Stores are those that are asked about.
	Stores []cluster.StoreID

	// Before leaves out what matters only while stores leave.
	Before bool

	// Region restricts the question to one Region; nil asks about all that the stores have.
	Region *cluster.Region

	// Each, if set, gets every Region of the stores, one at a time.
	Each func(*cluster.Region, cluster.StoreID)

	// Past is what is known of the scale-ins from before.
	Past map[cluster.StoreID]Past

	// For is the time between two readings of the stores. 0 takes a second one only where
	// nothing else tells whether the Regions of the stores leave.
	For time.Duration

	// Sleep waits between two readings; nil: there is only one.
	Sleep func(context.Context, time.Duration) error
}

// collector fills the evidence. First each question says what it counts in the Regions of which
// stores. Then the Regions of each store are read once, for all of them.
type collector struct {
	*Evidence
	pd   Reader
	opts CollectOptions

	// byID are the stores as the models take them; see supposing.
	byID cluster.Stores

	// today is the model in which no store leaves that does not already.
	today *placement.Model

	denied  []cluster.KeyRange
	overdue map[cluster.RegionID]cluster.Operator

	wg     sync.WaitGroup
	mu     sync.Mutex
	visits map[cluster.StoreID][]func(*cluster.Region)
}

// Collect reads the evidence. What cannot be read is noted in it, so there is no error but that
// of a context that ended.
func Collect(
	ctx context.Context, pd Reader, snap *cluster.Snapshot, opts CollectOptions,
) (*Evidence, error) {
	c := newCollector(pd, snap, opts)
	c.readSmall(ctx)
	c.survey(&c.Subjects, opts.Stores)

	if r := opts.Region; r != nil {
		c.Region = r.ID
		one := func(yield func(cluster.Region, error) bool) {
			yield(*r, nil)
		}

		c.readRegions(ctx, one, 0)
		c.readLacking(one)
	} else {
		c.wg.Go(func() { c.readLacking(pd.LackingPeers(ctx)) })
		c.readRegions(ctx, nil, fewReplicas)
		c.wg.Wait()
	}

	c.conclude(ctx, &c.Subjects)
	c.readFree(ctx)
	c.readWaits(ctx)
	c.readLater(ctx)

	return c.Evidence, ctx.Err()
}

// fewReplicas is how many replicas are read of stores that share a machine. More would take longer
// than all else that is read.
const fewReplicas = 10_000

// CollectEach reads the evidence for one question about each set of stores, in their order: what if
// these left together? all are the Regions that PD has, or nil for the lists of the stores. They are
// read once for all sets.
func CollectEach(
	ctx context.Context, pd Reader, all iter.Seq2[cluster.Region, error], snap *cluster.Snapshot,
	sets [][]cluster.StoreID,
) (each []*Evidence, _ error) {
	c := newCollector(pd, snap, CollectOptions{Stores: slices.Concat(sets...), Before: true})
	c.readSmall(ctx)

	questions := make([]Subjects, len(sets))
	for i := range questions {
		c.survey(&questions[i], sets[i])
	}

	if all != nil { // which are read anyway
		c.readRegions(ctx, all, math.MaxInt)
	} else {
		c.readRegions(ctx, nil, fewReplicas)
	}

	for i := range questions {
		c.conclude(ctx, &questions[i])

		ev := *c.Evidence
		ev.Subjects = questions[i]
		each = append(each, &ev)
	}

	return each, ctx.Err()
}

// Lacking returns what keeps Regions at fewer replicas than their rules ask for; nil where none
// has too few, or PD adds them.
func Lacking(ctx context.Context, pd Reader, snap *cluster.Snapshot, flags string) *finding.Finding {
	c := newCollector(pd, snap, CollectOptions{})
	c.Cluster = flags
	c.readLacking(pd.LackingPeers(ctx))

	for _, f := range Run(c.Evidence).Causes {
		if f.Name == "too-few-replicas" && f.Result == problem {
			return &f
		}
	}

	return nil
}

func newCollector(pd Reader, snap *cluster.Snapshot, opts CollectOptions) *collector {
	c := &collector{
		Evidence: newEvidence(snap),
		pd:       pd,
		opts:     opts,
		visits:   map[cluster.StoreID][]func(*cluster.Region){},
	}

	c.Past = opts.Past
	c.byID = cluster.IndexStores(c.supposing(nil).Stores)

	if opts.Before {
		const later = "it matters only while stores leave"
		c.Absent = map[cluster.Field]string{fieldStatus: later, fieldLacking: later}
	}

	return c
}

// supposing returns the snapshot as it would be if some stores were scaled in now. A store that
// was deleted by force and still runs counts as any other that leaves: it votes, and PD empties it.
func (c *collector) supposing(leaving []cluster.StoreID) *cluster.Snapshot {
	snap := *c.Snapshot
	snap.Stores = slices.Clone(snap.Stores)

	for id, s := range cluster.IndexStores(snap.Stores) {
		if isUp(s) && slices.Contains(leaving, id) {
			s.State = cluster.Offline
		}

		s.PhysicallyDestroyed = s.PhysicallyDestroyed && c.silent(s)
	}

	return &snap
}

// model returns where PD would move Regions if some stores were scaled in now.
func (c *collector) model(leaving ...cluster.StoreID) *placement.Model {
	return placement.New(c.supposing(leaving), leaving, c.Running)
}

// failed notes the error of a reading, and reports whether there is one.
func (c *collector) failed(f cluster.Field, err error) bool {
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.Unread[f] = err.Error()
	}

	return err != nil
}

// readSmall reads side by side all that does not grow with the Regions.
func (c *collector) readSmall(ctx context.Context) {
	since := c.ReadAt.Add(-10 * time.Minute) // PD keeps operators that have ended for so long

	c.begin(fieldOperators, func() (err error) {
		c.Running, err = c.pd.Operators(ctx)
		return err
	})

	c.begin(fieldRecords, func() (err error) {
		c.Records, err = c.pd.OperatorRecords(ctx, since)
		return err
	})

	c.begin(fieldStatus, func() error {
		status, err := c.pd.Status(ctx)
		c.PDStarted = status.StartTime

		return err
	})

	c.begin(fieldLabels, func() error {
		rules, err := c.pd.RegionLabelRules(ctx)
		for _, rule := range rules {
			if rule.DeniesScheduling() {
				c.DenyRules = append(c.DenyRules, rule.ID)
				c.denied = append(c.denied, rule.Ranges...)
			}
		}

		return err
	})

	c.begin(FieldRegionGaps, func() error {
		return c.pd.RegionGap(ctx)
	})

	c.readStats(ctx)
	c.wg.Wait()

	c.today = c.model()
	c.overdue = c.overdueOperators()
}

// begin begins a reading beside the others, unless it is left out.
func (c *collector) begin(field cluster.Field, read func() error) {
	if c.Absent[field] == "" {
		c.wg.Go(func() { c.failed(field, read()) })
	}
}

// maxStreams bounds the lists of Regions that are read at once: PD makes each as one body in its
// memory.
const maxStreams = 2

// EarlyTombstones judges the Regions that are still on each Tombstone store. A store whose Regions
// cannot be read has no entry, and its process is then not to be stopped.
func EarlyTombstones(
	ctx context.Context, pd Reader, snap *cluster.Snapshot,
) map[cluster.StoreID]cluster.EarlyTombstone {
	c := newCollector(pd, snap, CollectOptions{})
	if cluster.StoresThat(snap.Stores, (*cluster.Store).Gone) != nil {
		c.readStats(ctx)
	}

	return c.EarlyTombstones
}

// readStats has PD count the peers on all stores, once, and judges those on Tombstone stores.
func (c *collector) readStats(ctx context.Context) {
	if stats, err := c.pd.RegionStats(ctx); !c.failed(fieldStats, err) {
		c.Stats = *stats
	}

	stores := cluster.IndexStores(c.Stores) // as they are, whatever is supposed of those that leave

	for id, s := range stores {
		if !s.Gone() {
			continue
		}

		if early, err := cluster.JudgeTombstone(c.regionsOn(ctx, id), id, stores, c.ReadAt); err == nil {
			early.Recovered = slices.Contains(c.Recovered, id)
			c.EarlyTombstones[id] = early
		}
	}
}

// regionsOn returns the Regions with a peer on a store.
func (c *collector) regionsOn(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	peers := c.Stats.PeerCount[id]

	switch {
	case c.Stats.PeerCount == nil:
		peers = -1
	case peers == 0 && c.byID[id].Gone(): // a cluster can have hundreds of these
		return func(func(cluster.Region, error) bool) {}
	}

	return c.pd.CountedRegionsOfStore(ctx, id, peers)
}

// on has each Region of a store visited when it is read. Visits do not overlap.
func (c *collector) on(store cluster.StoreID, visit func(*cluster.Region)) {
	c.visits[store] = append(c.visits[store], visit)
}

// survey has the Regions of some stores counted, and judged as if these left now.
func (c *collector) survey(q *Subjects, asked []cluster.StoreID) {
	q.Asked = c.stores(asked...).ids()
	q.survey = c.model(q.Asked...).NewSurvey()
	q.Summaries = make([]StoreSummary, len(q.Asked))

	for i, s := range c.stores(asked...) {
		sum := &q.Summaries[i]
		*sum = StoreSummary{ID: s.ID, Address: s.Address, Engine: s.Engine(), State: s.StateName}

		if c.Has(s, cluster.Silent) {
			sum.Silent, _ = s.HeartbeatAge(c.ReadAt)
		}

		c.on(s.ID, func(r *cluster.Region) {
			c.tally(q, sum, r)
		})
	}

	// PD empties other stores in any case, and their Regions go to the same places.
	for id, s := range c.byID {
		emptied := s.Leaving() || s.StateName == cluster.StateDown
		if emptied && c.opts.Region == nil && !slices.Contains(q.Asked, id) {
			c.on(id, func(r *cluster.Region) {
				q.survey.AddOther(r, id, c.today)
			})
		}
	}
}

// bigRegionMiB is a size from which on moves run into their timeouts. Regions have 96 to 384 MiB
// by default.
const bigRegionMiB = 1024

// tally counts a Region on a store that is asked about.
func (c *collector) tally(q *Subjects, sum *StoreSummary, r *cluster.Region) {
	id := sum.ID
	q.survey.Add(r, id)

	sum.Regions++
	sum.SizeMiB += r.ApproximateSizeMiB

	if r.Leader.StoreID == id {
		sum.Leaders++
	}

	count := func(into *cluster.RegionCount, is bool) {
		if is {
			into.Add(r.ID)
		}
	}

	if op, ok := c.overdue[r.ID]; ok {
		count(&q.TimedOut, op.TakesOff(id))
		count(&q.HalfDone, r.InJointState() &&
			(op.TakesOff(id) || op.Desc == leaveJointState))
	}

	down := slices.ContainsFunc(r.Down, func(d cluster.DownPeer) bool {
		return d.Peer.StoreID != id
	})

	count(&q.Fragile, down && cluster.JudgeLoss(r, c.byID, nil, c.ReadAt).Answer != cluster.No)
	count(&q.Big, r.ApproximateSizeMiB >= bigRegionMiB)

	count(&q.Orphaned, slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool {
		return c.byID[p.StoreID] == nil
	}))

	count(&q.Denied, slices.ContainsFunc(c.denied, func(k cluster.KeyRange) bool {
		return (len(k.End) == 0 || bytes.Compare(r.StartKey, k.End) < 0) &&
			(len(r.EndKey) == 0 || bytes.Compare(k.Start, r.EndKey) < 0)
	}))

	if c.opts.Each != nil {
		c.opts.Each(r, id)
	}
}

// countStops has the Regions counted that stop if some stores fail now, each once. With unsure,
// those count too that the stores lead, and of which that is not known.
func (c *collector) countStops(stores storeList, unsure bool) *cluster.RegionCount {
	stops := new(cluster.RegionCount)
	failed := map[cluster.StoreID]bool{}

	for i, s := range stores {
		failed[s.ID] = !c.silent(s) // of a silent one, the evidence itself tells

		c.on(s.ID, func(r *cluster.Region) {
			if slices.ContainsFunc(stores[:i], func(s *cluster.Store) bool {
				return r.PeerOn(s.ID) != nil
			}) {
				return
			}

			survives := cluster.JudgeSuddenLoss(r, c.byID, failed, c.ReadAt).Answer
			if survives == cluster.No ||
				unsure && survives != cluster.Yes && failed[r.Leader.StoreID] {
				stops.Add(r.ID)

				for _, down := range r.Down {
					c.Down = lists.AppendNew(c.Down, down.Peer.StoreID)
				}
			}
		})
	}

	return stops
}

// readRegions reads the Regions for the surveys, and for the stores that are silent, hang, or
// share a machine with no more than so many replicas. It takes them from all, or, if that is nil,
// from the list of each store.
func (c *collector) readRegions(ctx context.Context, all iter.Seq2[cluster.Region, error], replicas int) {
	for _, s := range c.With(cluster.Hanging) {
		c.Bound[s.ID] = c.countStops(storeList{s}, true)
	}

	machines := c.Misplaced()
	for _, m := range machines {
		for _, s := range m.Stores {
			replicas -= s.RegionCount
		}
	}

	for _, m := range machines {
		if replicas > 0 {
			c.OneMachine[m.Stores[0].ID] = c.countStops(m.Stores, false)
		}
	}

	dead := storeList(c.With(cluster.Silent))
	lost := c.countStops(c.voteless(), false)
	survey := c.model(slices.Concat(c.Asked, dead.ids())...).NewSurvey()

	for _, s := range dead {
		c.on(s.ID, func(r *cluster.Region) {
			survey.Add(r, s.ID)
		})
	}

	if ids := slices.Sorted(maps.Keys(c.visits)); all != nil {
		c.read(all, ids...)
	} else {
		parallel.ForEach(maxStreams, ids, func(_ int, id cluster.StoreID) {
			c.read(c.regionsOn(ctx, id), id)
		})
	}

	slices.Sort(lost.Examples)
	c.Lost, c.Dead = *lost, survey.Outlook().Holds
}

// read visits a list with the Regions of some stores.
func (c *collector) read(list iter.Seq2[cluster.Region, error], ids ...cluster.StoreID) {
	for r, err := range list {
		if err != nil {
			c.brokenOff(ids, err)
			return
		}

		c.mu.Lock()

		for _, p := range r.Peers {
			if len(ids) > 1 || slices.Contains(ids, p.StoreID) {
				for _, visit := range c.visits[p.StoreID] {
					visit(&r)
				}
			}
		}

		c.mu.Unlock()
	}
}

// brokenOff takes back the counts that need all Regions of some stores. What the Regions wait for is
// in doubt only where PD has to move or replace those of these stores.
func (c *collector) brokenOff(ids []cluster.StoreID, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, s := range c.stores(ids...) {
		delete(c.Bound, s.ID)

		if slices.Contains(c.opts.Stores, s.ID) || s.Leaving() || c.silent(s) {
			c.Unread[FieldRegions] = err.Error()
		}
	}

	clear(c.OneMachine)
}

// transient are states that a Region on the move passes through. It was read after the
// operators, so its own may have been created in between.
var transient = []placement.Reason{
	placement.NoLeader, placement.NoMajority, placement.UnknownStore,
	placement.JointState, placement.OtherPeer, placement.NoTarget,
}

// conclude sums up a survey, and looks once more at some of the Regions in a transient state.
// Where all of these have moved on, the others are taken to have done so too.
func (c *collector) conclude(ctx context.Context, q *Subjects) {
	q.Outlook = new(q.survey.Outlook())

	for i, s := range c.stores(q.Asked...) {
		if sum := &q.Summaries[i]; !c.wasRead(FieldRegions) {
			sum.Regions = s.RegionCount
			sum.Leaders = s.LeaderCount
			sum.SizeMiB = s.RegionSizeMiB
		}
	}

	if holdList(q.Outlook.Holds).because(transient...) == nil {
		return
	}

	running, err := c.pd.Operators(ctx)
	if err != nil {
		return // what was found stands
	}

	c.Running = running
	model := c.model(q.Asked...)

	for i := range q.Outlook.Holds {
		h := &q.Outlook.Holds[i]
		if !slices.Contains(transient, h.Reason) {
			continue
		}

		stay := lists.Where(h.Regions.Examples, func(id cluster.RegionID) bool {
			r, ok, err := c.pd.Region(ctx, id)
			return err != nil || ok && model.Judge(&r, h.Store).Reason == h.Reason
		})

		if stay == nil {
			*h = placement.Hold{Store: h.Store, Reason: placement.Moving, Regions: h.Regions, MiB: h.MiB}
		} else {
			h.Regions.Count -= len(h.Regions.Examples) - len(stay)
			h.Regions.Examples = stay
		}
	}
}

const (
	// anyList is the number of Regions of which PD can write a list at any time.
	anyList = 50_000

	// shortList is how many of more Regions may lack a replica for their list to be asked for.
	shortList = 10_000
)

// readLacking judges the Regions that have too few replicas. It does not ask for their list if
// that can be long, as after the replicas of a big cluster were raised: PD makes it in its memory,
// as a whole.
func (c *collector) readLacking(list iter.Seq2[cluster.Region, error]) {
	if c.Region == 0 && c.Replication != nil && c.Stats.Regions > anyList {
		missing := c.Stats.Regions * c.Replication.MaxReplicas

		for id, peers := range c.Stats.PeerCount {
			if s := c.byID[id]; s == nil || s.Engine() == cluster.TiKV {
				missing -= peers
			}
		}

		if missing <= 0 || missing > shortList { // TiFlash can lack any number
			c.Absent[fieldLacking] = "PD would have to list too many Regions"
		}
	}

	if c.Absent[fieldLacking] != "" {
		return
	}

	survey := c.model().NewSurvey()
	for r, err := range list {
		if c.failed(fieldLacking, err) {
			return
		}

		survey.AddLacking(&r)
	}

	c.Lacking = survey.Outlook().Holds
}

// readFree finds a Region for each of a few stores that could take one now, where PD moves none.
func (c *collector) readFree(ctx context.Context) {
	if slices.ContainsFunc(c.Running, c.movesOff) {
		return
	}

	taken := map[cluster.StoreID]bool{}

	for _, h := range holdList(c.Outlook.Holds).because(placement.Waiting).on(Leaving(c.Snapshot)...) {
		for _, id := range h.Regions.Examples {
			r, _, err := c.pd.Region(ctx, id)
			if err != nil {
				return
			}

			fate := c.today.Judge(&r, h.Store)
			if fate.Reason != placement.Waiting || fate.Place == nil {
				continue
			}

			if to := lists.Where(fate.Place.Stores(), func(id cluster.StoreID) bool {
				return !taken[id]
			}); to != nil {
				c.Free = append(c.Free, Transfer{id, h.Store, to[0]})
				taken[to[0]] = true
			}
		}
	}
}

// readWaits looks at the Regions of the oldest operators: only they show who has to act next.
func (c *collector) readWaits(ctx context.Context) {
	const most = 200 // PD runs fewer at once

	old := lists.Where(c.Running, func(op cluster.Operator) bool {
		return len(op.Steps) > 0 && c.age(op) >= longStep
	})

	slices.SortFunc(old, func(a, b cluster.Operator) int {
		return a.StartedAt.Compare(b.StartedAt)
	})

	waits := parallel.Map(old[:min(len(old), most)], func(op cluster.Operator) Wait {
		r, _, _ := c.pd.Region(ctx, op.RegionID)
		return c.waitOf(op, &r)
	})

	c.Waits = lists.Where(waits, func(w Wait) bool {
		return w.Region != 0 // PD has sent it
	})
}

// readLater reads the stores again after a while. Where that fails, the first reading has to do.
func (c *collector) readLater(ctx context.Context) {
	after := c.opts.For

	if after <= 0 && !c.opts.Before && c.Region == 0 && c.opts.Sleep != nil {
		tracks, _ := c.follow()

		for id, t := range tracks {
			if !t.tells() && c.byID[id].RegionCount > 0 {
				after = secondReading
			}
		}
	}

	if after <= 0 || c.opts.Sleep(ctx, after) != nil {
		return
	}

	stores, _, _ := c.pd.Stores(ctx)

	c.Later = map[cluster.StoreID]Count{}
	for _, s := range stores {
		c.Later[s.ID] = Count{c.ReadAt.Add(after), s.RegionCount}
	}
}
