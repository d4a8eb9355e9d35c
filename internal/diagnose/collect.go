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

// Evidence is the complete input of a diagnosis. It can be exported and analyzed elsewhere.
type Evidence struct {
	Format int `json:"format"`

	// Tool is the name and version of the program that collected the evidence.
	Tool string `json:"tool,omitempty"`

	// Cluster holds the command-line arguments that select the cluster. Certificates holds the TLS options
	// that pd-ctl and curl need to reach PD.
	Cluster, Certificates string `json:"-"`

	*cluster.Snapshot `json:"snapshot"`
	Subjects

	// Unread holds the error of each failed request, including those of the snapshot. Absent holds the
	// reason for each request that was skipped.
	Unread map[cluster.Field]string `json:"unread,omitempty"`
	Absent map[cluster.Field]string `json:"absent,omitempty"`

	// Running are PD's current operators. Records are those that ended in the last ten minutes.
	Running []cluster.Operator `json:"operators,omitempty"`
	Records []cluster.Operator `json:"operator_records,omitempty"`

	// Waits describes the operators that have been running for at least longStep.
	Waits []Wait `json:"waits,omitempty"`

	// Free lists moves that PD could start now. It is set only if no operator is moving a peer off the
	// subject stores.
	Free []Transfer `json:"free_moves,omitempty"`

	// DenyRules are the IDs of the Region label rules that set schedule=deny.
	DenyRules []string            `json:"deny_rules,omitempty"`
	Stats     cluster.RegionStats `json:"region_stats"`
	PDStarted time.Time           `json:"pd_started"`

	// Lost counts the Regions that have no live majority and have a peer on a store that cannot vote. Dead
	// groups the replicas on silent stores by what blocks their replacement.
	Lost cluster.RegionCount `json:"lost"`
	Dead blockedList         `json:"dead,omitempty"`

	// Down lists the stores with peers reported as down in unavailable Regions. Before PD 8.5.5, this is
	// the only sign of a network partition.
	Down []cluster.StoreID `json:"down,omitempty"`

	// Lacking groups under-replicated Regions by the reason PD has not added a replica.
	Lacking blockedList `json:"lacking,omitempty"`

	// Bound counts, for each store with a hung disk, the Regions that are not known to have a majority
	// without that store.
	Bound map[cluster.StoreID]*cluster.RegionCount `json:"bound,omitempty"`

	// OneMachine counts the Regions that become unavailable if a machine fails that PD treats as several
	// locations. The key is the machine's first store.
	OneMachine      map[cluster.StoreID]*cluster.RegionCount   `json:"one_machine,omitempty"`
	EarlyTombstones map[cluster.StoreID]cluster.EarlyTombstone `json:"early_tombstones,omitempty"`

	// Region is the only Region that was examined, or 0 if all Regions of the stores were.
	Region cluster.RegionID `json:"region,omitempty"`

	// Past is ebb's own history of each scale-in. Later is an optional second sample of the Region counts.
	Past  map[cluster.StoreID]Past  `json:"past,omitempty"`
	Later map[cluster.StoreID]Count `json:"later,omitempty"`

	// The remaining fields do not come from PD. The caller of Collect sets them.

	// Tuned is set while ebb has raised the store limits. Restored is set between ebb pd restore and ebb
	// pd resume.
	Tuned    bool `json:"tuned,omitempty"`
	Restored bool `json:"restored,omitempty"`

	// Tables maps table IDs to the information that a TiDB server returned.
	Tables map[int64]TableInfo `json:"tables"`

	// Nodes lists the store instances of the topology. It is nil if no topology was read.
	Nodes []Listed `json:"nodes"`

	// Returned maps each removed store that is running again to the number of leaders that the store
	// itself reports.
	Returned map[cluster.StoreID]int `json:"returned,omitempty"`

	// Hosts holds the inspected process state of the stores that send no heartbeats.
	Hosts map[cluster.StoreID]Process `json:"hosts,omitempty"`
}

// Subjects holds the stores under diagnosis and statistics of their Regions. A subject store that is still
// Up is evaluated as if it were being scaled in.
type Subjects struct {
	Asked     []cluster.StoreID  `json:"asked"`
	Summaries []StoreSummary     `json:"summaries"`
	Outlook   *placement.Outlook `json:"outlook,omitempty"`

	// TimedOut counts Regions whose last move timed out, and HalfDone those stuck in a joint state. Big
	// Regions may exceed PD's operator timeout. Fragile Regions have a majority but a down peer on another
	// store. Orphaned Regions have a peer on a store unknown to PD. Denied Regions overlap a key range
	// with schedule=deny.
	TimedOut, HalfDone, Big, Fragile, Orphaned, Denied cluster.RegionCount

	survey *placement.Survey
}

// StoreSummary describes one subject store.
type StoreSummary struct {
	ID      cluster.StoreID `json:"id"`
	Address string          `json:"address"`
	Engine  cluster.Engine  `json:"engine"`
	State   string          `json:"state"`
	Regions int             `json:"regions"`
	Leaders int             `json:"leaders"`
	SizeMiB int64           `json:"size_mib"`

	// Silent is the time since the last heartbeat, or 0 if the store is sending heartbeats.
	Silent time.Duration `json:"silent_ns,omitempty"`
}

// TableInfo is the result of looking up a table ID in TiDB.
type TableInfo struct {
	Name string `json:"name,omitempty"` // database.table

	// Gone is set if the table was dropped. Its placement rule remains until TiDB's GC runs.
	Gone bool `json:"gone,omitempty"`
}

// Listed is a TiKV or TiFlash instance in the topology.
type Listed struct {
	Address string          `json:"address"`
	StoreID cluster.StoreID `json:"store_id,omitempty"` // 0 if PD has no such store
	Offline bool            `json:"offline,omitempty"`  // tiup's offline flag
	Restart string          `json:"-"`                  // instructions for a restart
}

// Keys of Evidence.Unread and Evidence.Absent for data that is not part of the snapshot.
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

// newEvidence returns evidence that contains only snap. It copies the snapshot's errors because they are
// omitted from the snapshot's JSON.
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

// wasRead reports whether no request for the given fields failed.
func (ev *Evidence) wasRead(fields ...cluster.Field) bool {
	return !slices.ContainsFunc(fields, func(f cluster.Field) bool {
		return ev.Unread[f] != ""
	})
}

// stores looks up stores by ID, skipping those unknown to PD.
func (ev *Evidence) stores(ids ...cluster.StoreID) (list storeList) {
	for _, id := range ids {
		if s := ev.Store(id); s != nil {
			list = append(list, s)
		}
	}

	return list
}

// filterByCondition returns the stores that have condition c.
func (ev *Evidence) filterByCondition(c cluster.Condition, stores storeList) storeList {
	return lists.Where(stores, func(s *cluster.Store) bool {
		return ev.Has(s, c)
	})
}

// filterByAbility returns the stores that have the given ability.
func (ev *Evidence) filterByAbility(a cluster.Ability, stores storeList) storeList {
	return lists.Where(stores, func(s *cluster.Store) bool {
		return ev.Can(s, a)
	})
}

// isSilent reports whether a store has stopped sending heartbeats or has not sent one yet.
func (ev *Evidence) isSilent(s *cluster.Store) bool {
	return ev.Has(s, cluster.Silent) || ev.Has(s, cluster.Unheard)
}

// nonVotingStores returns the stores that are silent, hung or partitioned.
func (ev *Evidence) nonVotingStores() storeList {
	return slices.Concat(ev.With(cluster.Silent), ev.With(cluster.Hanging), ev.With(cluster.CutOff))
}

// Leaving returns the sorted IDs of the stores that PD is draining.
func Leaving(snap *cluster.Snapshot) []cluster.StoreID {
	ids := cluster.StoreIDs(cluster.StoresThat(snap.Stores, (*cluster.Store).Leaving))
	slices.Sort(ids) // PD lists them in any order

	return ids
}

// Reader is the part of the PD API that the diagnosis uses.
type Reader interface {
	Stores(context.Context) ([]cluster.Store, time.Time, error)
	Operators(ctx context.Context) ([]cluster.Operator, error)
	OperatorRecords(ctx context.Context, from time.Time) ([]cluster.Operator, error)
	RegionLabelRules(context.Context) ([]cluster.RegionLabelRule, error)
	RegionStats(context.Context) (*cluster.RegionStats, error)
	Status(context.Context) (cluster.PDStatus, error)

	// CountedRegionsOfStore returns the Regions of a store. peers is the store's peer count from
	// RegionStats, or -1 if unknown. The count is used to verify that the list is complete, and is passed
	// in because it is expensive for PD to compute.
	CountedRegionsOfStore(ctx context.Context, id cluster.StoreID, peers int) iter.Seq2[cluster.Region, error]

	// RegionGap returns an error if PD's Regions do not cover the whole key space.
	RegionGap(context.Context) error

	// Region returns false if PD does not know the Region.
	Region(context.Context, cluster.RegionID) (cluster.Region, bool, error)

	// LackingPeers returns the Regions with fewer peers than their rules require.
	LackingPeers(context.Context) iter.Seq2[cluster.Region, error]
}

// CollectOptions configures [Collect].
type CollectOptions struct {
	// Stores are the subject stores.
	Stores []cluster.StoreID

	// Before skips the data that is relevant only to a running scale-in.
	Before bool

	// Region restricts the diagnosis to one Region. If nil, all Regions of Stores are examined.
	Region *cluster.Region

	// Each, if not nil, is called for every Region of Stores. Calls do not overlap.
	Each func(*cluster.Region, cluster.StoreID)

	// Past is ebb's own history of each scale-in.
	Past map[cluster.StoreID]Past

	// For is the interval between two samples of the Region counts. If it is 0, a second sample is taken
	// only when there is no other evidence of progress.
	For time.Duration

	// Sleep waits between the two samples. If it is nil, For must be 0 and only one sample is taken.
	Sleep func(context.Context, time.Duration) error
}

// collector builds an Evidence. Each analysis first registers visitors for the stores it needs. The
// Regions of each store are then read once and passed to all its visitors.
type collector struct {
	*Evidence
	pd   Reader
	opts CollectOptions

	// byID indexes the stores as the placement models see them; see simulateScaleIn.
	byID cluster.Stores

	// today is the model of the current state, without any planned scale-in.
	today *placement.Model

	denied  []cluster.KeyRange
	overdue map[cluster.RegionID]cluster.Operator

	wg     sync.WaitGroup
	mu     sync.Mutex
	visits map[cluster.StoreID][]func(*cluster.Region)
}

// Collect reads the evidence from PD. Failed requests are recorded in Evidence.Unread, so the only error
// returned is that of ctx.
func Collect(
	ctx context.Context, pd Reader, snap *cluster.Snapshot, opts CollectOptions,
) (*Evidence, error) {
	c := newCollector(pd, snap, opts)
	c.readClusterState(ctx)
	c.prepareSurvey(&c.Subjects, opts.Stores)

	if r := opts.Region; r != nil {
		c.Region = r.ID
		one := func(yield func(cluster.Region, error) bool) {
			yield(*r, nil)
		}

		c.readRegions(ctx, one, 0)
		c.readLacking(one)
	} else {
		c.wg.Go(func() { c.readLacking(pd.LackingPeers(ctx)) })
		c.readRegions(ctx, nil, sharedMachineReplicaLimit)
		c.wg.Wait()
	}

	c.finishSurvey(ctx, &c.Subjects)
	c.findFreeMoves(ctx)
	c.readWaits(ctx)
	c.readSecondSample(ctx)

	return c.Evidence, ctx.Err()
}

// sharedMachineReplicaLimit is the number of replicas above which the Regions of stores that share a
// machine are not read. Reading more would dominate the run time.
const sharedMachineReplicaLimit = 10_000

// CollectEach returns, for each set of stores, the evidence for scaling in that set. The Regions are read
// once for all sets: from all, which must yield every Region of the cluster, or from the per-store lists
// if all is nil.
func CollectEach(
	ctx context.Context, pd Reader, all iter.Seq2[cluster.Region, error], snap *cluster.Snapshot,
	sets [][]cluster.StoreID,
) (each []*Evidence, _ error) {
	c := newCollector(pd, snap, CollectOptions{Stores: slices.Concat(sets...), Before: true})
	c.readClusterState(ctx)

	subjects := make([]Subjects, len(sets))
	for i := range subjects {
		c.prepareSurvey(&subjects[i], sets[i])
	}

	if all != nil { // every Region is read anyway
		c.readRegions(ctx, all, math.MaxInt)
	} else {
		c.readRegions(ctx, nil, sharedMachineReplicaLimit)
	}

	for i := range subjects {
		c.finishSurvey(ctx, &subjects[i])

		ev := *c.Evidence
		ev.Subjects = subjects[i]
		each = append(each, &ev)
	}

	return each, ctx.Err()
}

// Lacking returns the problem that keeps Regions under-replicated. It returns nil if there are no such
// Regions or nothing is known to prevent PD from adding the replicas.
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
	c.byID = cluster.IndexStores(c.simulateScaleIn(nil).Stores)

	if opts.Before {
		const later = "it matters only while stores leave"
		c.Absent = map[cluster.Field]string{fieldStatus: later, fieldLacking: later}
	}

	return c
}

// simulateScaleIn returns a copy of the snapshot in which the given stores are Offline. A force-deleted
// store that is still running is treated as an ordinary Offline store, because it still votes and PD
// drains it.
func (c *collector) simulateScaleIn(leaving []cluster.StoreID) *cluster.Snapshot {
	snap := *c.Snapshot
	snap.Stores = slices.Clone(snap.Stores)

	for id, s := range cluster.IndexStores(snap.Stores) {
		if isUp(s) && slices.Contains(leaving, id) {
			s.State = cluster.Offline
		}

		s.PhysicallyDestroyed = s.PhysicallyDestroyed && c.isSilent(s)
	}

	return &snap
}

// newModel returns the placement model for scaling in the given stores now.
func (c *collector) newModel(leaving ...cluster.StoreID) *placement.Model {
	return placement.New(c.simulateScaleIn(leaving), leaving, c.Running)
}

// recordError stores a non-nil err in Unread and reports whether it did.
func (c *collector) recordError(f cluster.Field, err error) bool {
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.Unread[f] = err.Error()
	}

	return err != nil
}

// readClusterState concurrently reads the data whose size does not grow with the number of Regions.
func (c *collector) readClusterState(ctx context.Context) {
	since := c.ReadAt.Add(-10 * time.Minute) // PD's retention of finished operators

	c.startRead(fieldOperators, func() (err error) {
		c.Running, err = c.pd.Operators(ctx)
		return err
	})

	c.startRead(fieldRecords, func() (err error) {
		c.Records, err = c.pd.OperatorRecords(ctx, since)
		return err
	})

	c.startRead(fieldStatus, func() error {
		status, err := c.pd.Status(ctx)
		c.PDStarted = status.StartTime

		return err
	})

	c.startRead(fieldLabels, func() error {
		rules, err := c.pd.RegionLabelRules(ctx)
		for _, rule := range rules {
			if rule.DeniesScheduling() {
				c.DenyRules = append(c.DenyRules, rule.ID)
				c.denied = append(c.denied, rule.Ranges...)
			}
		}

		return err
	})

	c.startRead(FieldRegionGaps, func() error {
		return c.pd.RegionGap(ctx)
	})

	c.readStats(ctx)
	c.wg.Wait()

	c.today = c.newModel()
	c.overdue = c.overdueOperators()
}

// startRead runs read in a goroutine unless the field is skipped.
func (c *collector) startRead(field cluster.Field, read func() error) {
	if c.Absent[field] == "" {
		c.wg.Go(func() { c.recordError(field, read()) })
	}
}

// maxStreams limits concurrent Region list requests, because PD builds each response in memory.
const maxStreams = 2

// EarlyTombstones evaluates the Regions that still have peers on each Tombstone store. A store whose
// Regions cannot be read has no entry; callers must not stop its process.
func EarlyTombstones(
	ctx context.Context, pd Reader, snap *cluster.Snapshot,
) map[cluster.StoreID]cluster.EarlyTombstone {
	c := newCollector(pd, snap, CollectOptions{})
	if cluster.StoresThat(snap.Stores, (*cluster.Store).Gone) != nil {
		c.readStats(ctx)
	}

	return c.EarlyTombstones
}

// readStats reads the peer counts of all stores and evaluates the peers left on Tombstone stores.
func (c *collector) readStats(ctx context.Context) {
	if stats, err := c.pd.RegionStats(ctx); !c.recordError(fieldStats, err) {
		c.Stats = *stats
	}

	stores := cluster.IndexStores(c.Stores) // the actual states, not the simulated ones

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

// addVisitor registers a function to call for each Region of a store. Calls do not overlap.
func (c *collector) addVisitor(store cluster.StoreID, visit func(*cluster.Region)) {
	c.visits[store] = append(c.visits[store], visit)
}

// prepareSurvey registers the visitors that fill q for a scale-in of the given stores.
func (c *collector) prepareSurvey(q *Subjects, asked []cluster.StoreID) {
	q.Asked = c.stores(asked...).ids()
	q.survey = c.newModel(q.Asked...).NewSurvey()
	q.Summaries = make([]StoreSummary, len(q.Asked))

	for i, s := range c.stores(asked...) {
		sum := &q.Summaries[i]
		*sum = StoreSummary{ID: s.ID, Address: s.Address, Engine: s.Engine(), State: s.StateName}

		if c.Has(s, cluster.Silent) {
			sum.Silent, _ = s.HeartbeatAge(c.ReadAt)
		}

		c.addVisitor(s.ID, func(r *cluster.Region) {
			c.countRegion(q, sum, r)
		})
	}

	// Stores that PD is already draining compete for the same target stores.
	for id, s := range c.byID {
		emptied := s.Leaving() || s.StateName == cluster.StateDown
		if emptied && c.opts.Region == nil && !slices.Contains(q.Asked, id) {
			c.addVisitor(id, func(r *cluster.Region) {
				q.survey.AddOther(r, id, c.today)
			})
		}
	}
}

// bigRegionMiB is the Region size at which moves start to time out. Regions are 96 to 384 MiB by default.
const bigRegionMiB = 1024

// countRegion adds a Region of a subject store to the statistics.
func (c *collector) countRegion(q *Subjects, sum *StoreSummary, r *cluster.Region) {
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

// countUnavailable registers visitors that count the Regions that become unavailable if all the stores
// fail now. Each Region is counted once. If unsure is set, Regions led by these stores also count when the
// result is inconclusive. The count is valid after the Regions have been read.
func (c *collector) countUnavailable(stores storeList, unsure bool) *cluster.RegionCount {
	stops := new(cluster.RegionCount)
	failed := map[cluster.StoreID]bool{}

	for i, s := range stores {
		failed[s.ID] = !c.isSilent(s) // a silent store is evaluated by its recorded state

		c.addVisitor(s.ID, func(r *cluster.Region) {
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

// readRegions reads Regions and runs the visitors. It first adds visitors for silent and hung stores, and
// for stores that share a machine if they have fewer than the given number of replicas in total. It reads
// from all, or from the per-store lists if all is nil.
func (c *collector) readRegions(ctx context.Context, all iter.Seq2[cluster.Region, error], replicas int) {
	for _, s := range c.With(cluster.Hanging) {
		c.Bound[s.ID] = c.countUnavailable(storeList{s}, true)
	}

	machines := c.Misplaced()
	for _, m := range machines {
		for _, s := range m.Stores {
			replicas -= s.RegionCount
		}
	}

	for _, m := range machines {
		if replicas > 0 {
			c.OneMachine[m.Stores[0].ID] = c.countUnavailable(m.Stores, false)
		}
	}

	dead := storeList(c.With(cluster.Silent))
	lost := c.countUnavailable(c.nonVotingStores(), false)
	survey := c.newModel(slices.Concat(c.Asked, dead.ids())...).NewSurvey()

	for _, s := range dead {
		c.addVisitor(s.ID, func(r *cluster.Region) {
			survey.Add(r, s.ID)
		})
	}

	if ids := slices.Sorted(maps.Keys(c.visits)); all != nil {
		c.visitRegions(all, ids...)
	} else {
		parallel.ForEach(maxStreams, ids, func(_ int, id cluster.StoreID) {
			c.visitRegions(c.regionsOn(ctx, id), id)
		})
	}

	slices.Sort(lost.Examples)
	c.Lost, c.Dead = *lost, survey.Outlook().Holds
}

// visitRegions passes each Region in list to the visitors of the given stores.
func (c *collector) visitRegions(list iter.Seq2[cluster.Region, error], ids ...cluster.StoreID) {
	for r, err := range list {
		if err != nil {
			c.discardPartialCounts(ids, err)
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

// discardPartialCounts drops the counts that a failed Region list left incomplete. It marks the Regions as
// unread only if PD has to move or replace the peers of one of the stores.
func (c *collector) discardPartialCounts(ids []cluster.StoreID, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, s := range c.stores(ids...) {
		delete(c.Bound, s.ID)

		if slices.Contains(c.opts.Stores, s.ID) || s.Leaving() || c.isSilent(s) {
			c.Unread[FieldRegions] = err.Error()
		}
	}

	clear(c.OneMachine)
}

// transientReasons are states that a Region can pass through during a normal move. Regions are read after
// operators, so a Region's operator may have been created in between.
var transientReasons = []placement.Reason{
	placement.NoLeader, placement.NoMajority, placement.UnknownStore,
	placement.JointState, placement.OtherPeer, placement.NoTarget,
}

// finishSurvey computes the forecast and refreshes the example Regions of each group in a transient state.
// If all examples have left that state, the whole group is assumed to be moving.
func (c *collector) finishSurvey(ctx context.Context, q *Subjects) {
	q.Outlook = new(q.survey.Outlook())

	for i, s := range c.stores(q.Asked...) {
		if sum := &q.Summaries[i]; !c.wasRead(FieldRegions) {
			sum.Regions = s.RegionCount
			sum.Leaders = s.LeaderCount
			sum.SizeMiB = s.RegionSizeMiB
		}
	}

	if blockedList(q.Outlook.Holds).withReason(transientReasons...) == nil {
		return
	}

	running, err := c.pd.Operators(ctx)
	if err != nil {
		return // keep the first result
	}

	c.Running = running
	model := c.newModel(q.Asked...)

	for i := range q.Outlook.Holds {
		h := &q.Outlook.Holds[i]
		if !slices.Contains(transientReasons, h.Reason) {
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
	// smallClusterRegions is the number of Regions that PD can always list safely.
	smallClusterRegions = 50_000

	// maxLackingReplicas is the number of missing replicas above which a larger cluster is not queried for
	// its under-replicated Regions.
	maxLackingReplicas = 10_000
)

// readLacking evaluates the under-replicated Regions. It skips the request if the list could be long, such
// as after max-replicas was raised in a large cluster, because PD builds the whole response in memory.
func (c *collector) readLacking(list iter.Seq2[cluster.Region, error]) {
	if c.Region == 0 && c.Replication != nil && c.Stats.Regions > smallClusterRegions {
		missing := c.Stats.Regions * c.Replication.MaxReplicas

		for id, peers := range c.Stats.PeerCount {
			if s := c.byID[id]; s == nil || s.Engine() == cluster.TiKV {
				missing -= peers
			}
		}

		if missing <= 0 || missing > maxLackingReplicas { // TiFlash may lack any number of replicas
			c.Absent[fieldLacking] = "PD would have to list too many Regions"
		}
	}

	if c.Absent[fieldLacking] != "" {
		return
	}

	survey := c.newModel().NewSurvey()
	for r, err := range list {
		if c.recordError(fieldLacking, err) {
			return
		}

		survey.AddLacking(&r)
	}

	c.Lacking = survey.Outlook().Holds
}

// findFreeMoves looks for moves that PD could start now, at most one per target store. It does nothing if
// PD is already moving a peer off a subject store.
func (c *collector) findFreeMoves(ctx context.Context) {
	if slices.ContainsFunc(c.Running, c.drainsSubject) {
		return
	}

	taken := map[cluster.StoreID]bool{}

	for _, h := range blockedList(c.Outlook.Holds).withReason(placement.Waiting).onStores(Leaving(c.Snapshot)...) {
		for _, id := range h.Regions.Examples {
			r, _, err := c.pd.Region(ctx, id)
			if err != nil {
				return
			}

			decision := c.today.Judge(&r, h.Store)
			if decision.Reason != placement.Waiting || decision.Place == nil {
				continue
			}

			if to := lists.Where(decision.Place.Stores(), func(id cluster.StoreID) bool {
				return !taken[id]
			}); to != nil {
				c.Free = append(c.Free, Transfer{id, h.Store, to[0]})
				taken[to[0]] = true
			}
		}
	}
}

// readWaits reads the Regions of the oldest operators to determine which store each operator is waiting
// for.
func (c *collector) readWaits(ctx context.Context) {
	const most = 200 // more than PD normally runs concurrently

	old := lists.Where(c.Running, func(op cluster.Operator) bool {
		return len(op.Steps) > 0 && c.operatorAge(op) >= longStep
	})

	slices.SortFunc(old, func(a, b cluster.Operator) int {
		return a.StartedAt.Compare(b.StartedAt)
	})

	waits := parallel.Map(old[:min(len(old), most)], func(op cluster.Operator) Wait {
		r, _, _ := c.pd.Region(ctx, op.RegionID)
		return c.waitOf(op, &r)
	})

	c.Waits = lists.Where(waits, func(w Wait) bool {
		return w.Region != 0 // 0 if the Region could not be read
	})
}

// readSecondSample reads the Region counts again after a delay. If that fails, the diagnosis uses only the
// first sample.
func (c *collector) readSecondSample(ctx context.Context) {
	after := c.opts.For

	if after <= 0 && !c.opts.Before && c.Region == 0 && c.opts.Sleep != nil {
		tracks, _ := c.buildTracks()

		for id, t := range tracks {
			if !t.isConclusive() && c.byID[id].RegionCount > 0 {
				after = sampleInterval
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
