package diagnose

import (
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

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

	// CheckRegionGaps returns an error if PD's Regions do not cover the whole key space.
	CheckRegionGaps(context.Context) error

	// Region returns false if PD does not know the Region.
	Region(context.Context, cluster.RegionID) (cluster.Region, bool, error)

	// RegionsMissingPeers returns the Regions with fewer peers than their rules require.
	RegionsMissingPeers(context.Context) iter.Seq2[cluster.Region, error]
}

// CollectOptions configures [Collect].
type CollectOptions struct {
	// Stores are the subject stores.
	Stores []cluster.StoreID

	// Preflight skips the data that is relevant only to a running scale-in.
	Preflight bool

	// IsRoutine is set for a scale-in that is no removal of dead stores even if all of Stores are dead, as when it
	// continues a queue.
	IsRoutine bool

	// Region restricts the diagnosis to one Region. If nil, all Regions of Stores are examined.
	Region *cluster.Region

	// SkipsRegions reads no list of Regions. The checks that need one are then inconclusive.
	SkipsRegions bool

	// Each, if not nil, is called for every Region of Stores. Calls do not overlap.
	Each func(*cluster.Region, cluster.StoreID)

	// Limits, if not nil, returns the store limits that replace those of the snapshot, and the limits that ebb has
	// lowered. It is called concurrently with the first requests to PD. Its results also count after an error.
	Limits func() (cluster.StoreLimits, []movement.OwnLimit, error)

	// Past is ebb's own history of each scale-in.
	Past map[cluster.StoreID]movement.History

	// For is the interval between two samples of the Region counts. If it is 0, a second sample is taken
	// only when there is no other evidence of progress.
	For time.Duration

	// OnPending, if not nil, makes Collect observe whether the pending peers of live stores catch up, which requires
	// Sleep. It is called before that wait.
	OnPending func(stores []cluster.StoreID, maxWait time.Duration)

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

	// replicas is nil if the replicas are not counted. The flags are set if a list for the count could not be read.
	replicas                                *loss.ReplicaCounter
	isStoreListUnread, isMissPeerListUnread bool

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

	switch r := opts.Region; {
	case r != nil:
		c.Region = r.ID
		one := func(yield func(cluster.Region, error) bool) {
			yield(*r, nil)
		}

		c.readRegions(ctx, one, 0)
		c.readLacking(one)

	case opts.SkipsRegions:
		c.Unread[FieldRegions] = "the failed stores have too many Regions to list them now"
		c.Replicas = loss.EstimateReplicas(c.Snapshot, c.Stats.Regions)

	default:
		c.samplePendingPeers()
		c.startReplicaCount(ctx)
		c.readRegions(ctx, nil, sharedMachineReplicaLimit)

		if count := c.finishReplicaCount(); count.IsLacking() || loss.FailedStores(c.Snapshot) != nil {
			c.Replicas = count
		}
	}

	c.finishSurvey(ctx, &c.Subjects)
	c.findFreeMoves(ctx)
	c.readWaits(ctx)
	c.readSecondSample(ctx)
	c.observePendingPeers(ctx)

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
	c := newCollector(pd, snap, CollectOptions{Stores: slices.Concat(sets...), Preflight: true})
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

// CheckUnderReplicated returns the problem that keeps Regions under-replicated. It returns nil if there are no such
// Regions or nothing is known to prevent PD from adding the replicas. It also returns nil if stats show that PD
// would have to list too many Regions.
func CheckUnderReplicated(
	ctx context.Context, pd Reader, snap *cluster.Snapshot, stats *cluster.RegionStats, clusterArgs advice.ClusterArgs,
) *finding.Finding {
	c := newCollector(pd, snap, CollectOptions{})
	c.ClusterArgs, c.Stats = clusterArgs, *stats
	c.readLacking(pd.RegionsMissingPeers(ctx))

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

	if opts.Preflight {
		const later = "relevant only during a scale-in"
		c.Absent = map[cluster.Field]string{fieldStatus: later, fieldLacking: later}
	}

	return c
}

// simulateScaleIn returns a copy of the snapshot in which the given stores are Offline. A force-deleted
// store that is still running is treated as an ordinary Offline store, because it still votes and PD
// drains it.
func (c *collector) simulateScaleIn(leaving []cluster.StoreID) *cluster.Snapshot {
	snap := c.WithStores(slices.Clone(c.Stores))

	for id, s := range cluster.IndexStores(snap.Stores) {
		if isUp(s) && slices.Contains(leaving, id) {
			s.State = cluster.Offline
		}

		s.PhysicallyDestroyed = s.PhysicallyDestroyed && c.lacksHeartbeats(s)
	}

	return snap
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
		return c.pd.CheckRegionGaps(ctx)
	})

	effective := *c.Snapshot
	if c.opts.Limits != nil {
		c.startRead(fieldOwnLimits, func() (err error) {
			effective.Limits, c.OwnLimits, err = c.opts.Limits()
			return err
		})
	}

	c.readStats(ctx)
	c.wg.Wait()

	c.Snapshot = &effective
	c.addJoinedStores(ctx)
	c.today = c.newModel()
	c.overdue = c.overdueOperators()
}

// addJoinedStores adds the stores that have received peers since the snapshot was read. Otherwise those peers
// would count as orphans. If the stores cannot be read again, the peer counts are inconclusive.
func (c *collector) addJoinedStores(ctx context.Context) {
	isUnknown := func(id cluster.StoreID) bool { return c.Stats.PeerCount[id] > 0 && c.byID[id] == nil }
	if !slices.ContainsFunc(slices.Collect(maps.Keys(c.Stats.PeerCount)), isUnknown) {
		return
	}

	stores, _, err := c.pd.Stores(ctx)
	if c.recordError(fieldStats, err) {
		return
	}

	c.Stores = slices.Concat(c.Stores, lists.Where(stores, func(s cluster.Store) bool { return isUnknown(s.ID) }))
	c.byID = cluster.IndexStores(c.simulateScaleIn(nil).Stores)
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
	if cluster.FilterStores(snap.Stores, (*cluster.Store).Gone) != nil {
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

		if early, err := cluster.EvaluateTombstone(c.regionsOn(ctx, id), id, stores, c.ReadAt); err == nil {
			early.SetRecovery(c.Snapshot, id)
			c.EarlyTombstones[id] = early
		}
	}
}

// findFreeMoves looks for moves off the subject stores that PD could start now, at most one per target store. It does
// nothing if PD is already moving a peer off a subject store.
func (c *collector) findFreeMoves(ctx context.Context) {
	if slices.ContainsFunc(c.Running, c.drainsSubject) {
		return
	}

	leaving := lists.Where(cluster.LeavingStores(c.Snapshot), func(id cluster.StoreID) bool { return slices.Contains(c.Asked, id) })
	taken := map[cluster.StoreID]bool{}

	for _, h := range blockedList(c.Forecast.Blocked).withReason(placement.Waiting).onStores(leaving...) {
		for _, id := range h.Regions.Examples {
			r, _, err := c.pd.Region(ctx, id)
			if err != nil {
				return
			}

			decision := c.today.Decide(&r, h.Store)
			if decision.Reason != placement.Waiting || decision.Place == nil {
				continue
			}

			if to := lists.Where(decision.Place.Stores(), func(id cluster.StoreID) bool {
				return !taken[id]
			}); to != nil {
				c.Free = append(c.Free, movement.Transfer{Region: id, From: h.Store, To: to[0]})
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
		return len(op.Steps) > 0 && c.operatorAge(op) >= movement.LongStep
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

	if after <= 0 && !c.opts.Preflight && c.Region == 0 && c.opts.Sleep != nil {
		tracks, _ := c.buildTracks()

		for id, t := range tracks {
			if !t.IsConclusive() && c.byID[id].RegionCount > 0 {
				after = movement.SampleInterval
			}
		}
	}

	if after <= 0 || c.opts.Sleep(ctx, after) != nil {
		return
	}

	stores, _, _ := c.pd.Stores(ctx)

	c.Later = map[cluster.StoreID]movement.Sample{}
	for _, s := range stores {
		c.Later[s.ID] = movement.Sample{At: c.ReadAt.Add(after), Regions: s.RegionCount, MiB: s.RegionSizeMiB}
	}
}
