package diagnose

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
)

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
	q.survey = c.newModel(q.Asked...).NewSurvey(q.Asked...)
	q.survey.RemovesDeadStores = !c.opts.IsRoutine && c.AreDead(q.Asked)
	q.Summaries = make([]StoreSummary, len(q.Asked))

	for i, s := range c.stores(asked...) {
		sum := &q.Summaries[i]
		*sum = StoreSummary{ID: s.ID, Address: s.Address, Engine: s.Engine(), State: s.StateName}

		if c.Has(s, cluster.Silent) {
			sum.HeartbeatAge, _ = s.HeartbeatAge(c.ReadAt)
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
	c.countShared(q, id, r)

	sum.Regions++
	sum.RegionSizeMiB += r.ApproximateSizeMiB

	if r.Leader.StoreID == id {
		sum.Leaders++
	}

	if c.opts.Each != nil {
		c.opts.Each(r, id)
	}

	// The remaining counts are for all subject stores together, so only the first store of a Region adds it.
	if slices.ContainsFunc(q.Asked, func(other cluster.StoreID) bool { return other < id && r.PeerOn(other) != nil }) {
		return
	}

	count := func(into *cluster.RegionCount, is bool) {
		if is {
			into.Add(r.ID)
		}
	}

	if op, ok := c.overdue[r.ID]; ok {
		drains := slices.ContainsFunc(q.Asked, op.RemovesPeerFrom)
		count(&q.TimedOut, drains)
		count(&q.HalfDone, r.InJointState() && (drains || op.Desc == leaveJointState))
	}

	down := slices.ContainsFunc(r.Down, func(d cluster.DownPeer) bool {
		return !slices.Contains(q.Asked, d.Peer.StoreID)
	})

	count(&q.Fragile, down && cluster.EvaluateLoss(r, c.byID, nil, c.ReadAt).Safe != cluster.No)
	count(&q.Big, r.ApproximateSizeMiB >= bigRegionMiB)

	count(&q.Orphaned, slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool {
		return c.byID[p.StoreID] == nil
	}))

	count(&q.Denied, slices.ContainsFunc(c.denied, func(k cluster.KeyRange) bool {
		return (len(k.End) == 0 || bytes.Compare(r.StartKey, k.End) < 0) &&
			(len(r.EndKey) == 0 || bytes.Compare(k.Start, r.EndKey) < 0)
	}))
}

// countUnavailable registers visitors that count the Regions that become unavailable if all the stores
// fail now. Each Region is counted once. If unsure is set, an inconclusive result also counts if these stores
// lead the Region, or if it depends on unconfirmed stores. The count is valid after the Regions have been read.
func (c *collector) countUnavailable(stores storeList, unsure bool) *cluster.RegionCount {
	stops := new(cluster.RegionCount)
	failed := map[cluster.StoreID]bool{}

	for i, s := range stores {
		failed[s.ID] = !c.lacksHeartbeats(s) // a silent store is evaluated by its recorded state

		c.addVisitor(s.ID, func(r *cluster.Region) {
			if slices.ContainsFunc(stores[:i], func(s *cluster.Store) bool {
				return r.PeerOn(s.ID) != nil
			}) {
				return
			}

			v := cluster.EvaluateSuddenLoss(r, c.byID, failed, c.ReadAt)
			if v.Safe == cluster.No ||
				unsure && v.Safe != cluster.Yes && (failed[r.Leader.StoreID] || v.Reason.IsUnverified()) {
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
	for _, s := range slices.Concat(c.With(cluster.Hanging), c.With(cluster.MayHang)) {
		c.Bound[s.ID] = c.countUnavailable(storeList{s}, true)
	}

	c.countWrongEnginePeers()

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
	survey := c.newModel(slices.Concat(c.Asked, dead.ids())...).NewSurvey(dead.ids()...)

	for _, s := range dead {
		c.addVisitor(s.ID, func(r *cluster.Region) {
			survey.Add(r, s.ID)

			if r.IsDown(r.PeerOn(s.ID).ID) {
				c.ReportedDown = lists.AppendNew(c.ReportedDown, s.ID)
			}
		})
	}

	for _, id := range lists.AppendNew(c.nonVotingStores().ids(), c.stores(c.opts.Stores...).ids()...) {
		c.addVisitor(id, c.addMissingVotes)
	}

	if all != nil {
		c.visitRegions(all, slices.Sorted(maps.Keys(c.visits))...)
	} else {
		c.visitStores(ctx)
	}

	slices.Sort(lost.Examples)
	slices.Sort(c.ReportedDown)
	c.Lost, c.Dead = *lost, survey.Forecast().Blocked
}

// visitStores reads the Region list of each store that has visitors.
func (c *collector) visitStores(ctx context.Context) {
	parallel.ForEach(maxStreams, slices.Sorted(maps.Keys(c.visits)), func(_ int, id cluster.StoreID) {
		c.visitRegions(c.regionsOn(ctx, id), id)
	})
}

// CountReplicas counts the Regions that lack live replicas, as a diagnosis does. It returns an estimate if the Regions
// cannot be read, or not quickly.
func CountReplicas(ctx context.Context, pd Reader, snap *cluster.Snapshot) *loss.Replicas {
	c := newCollector(pd, snap, CollectOptions{})
	if stats, err := pd.RegionStats(ctx); err == nil {
		c.Stats = *stats
	}

	if !loss.IsQuickToCount(snap) {
		return loss.EstimateReplicas(snap, c.Stats.Regions)
	}

	c.startReplicaCount(ctx)
	c.visitStores(ctx)

	return c.finishReplicaCount()
}

// startReplicaCount registers the visitors that count the live replicas, and starts to read the Regions that miss peers.
func (c *collector) startReplicaCount(ctx context.Context) {
	c.replicas = loss.NewReplicaCounter(c.Snapshot, c.Stats.Regions)

	for _, s := range loss.FailedStores(c.Snapshot) {
		c.addVisitor(s.ID, func(r *cluster.Region) { c.replicas.Add(r, s.ID) })
	}

	c.wg.Go(func() { c.readLacking(c.pd.RegionsMissingPeers(ctx)) })
}

// finishReplicaCount returns the count, after the visitors have run.
func (c *collector) finishReplicaCount() *loss.Replicas {
	c.wg.Wait()

	if c.isStoreListUnread {
		return loss.EstimateReplicas(c.Snapshot, c.Stats.Regions)
	}

	// The Regions of removed stores are not read.
	hasOrphans := slices.ContainsFunc(c.Stats.StoresWithPeers(), func(id cluster.StoreID) bool { return c.Store(id).Gone() })
	isUnprobed := func(s cluster.Store) bool { return s.CanHang(c.ReadAt) && !s.IsWriteProbed }

	count := c.replicas.Result()
	count.IsEstimate = c.isMissPeerListUnread || !c.wasRead(FieldRegionGaps) || hasOrphans

	if !count.HasOutage() && (count.IsEstimate || c.Stats.PeerCount == nil || slices.ContainsFunc(c.Stores, isUnprobed)) {
		count.NoMajority = nil
	}

	return count
}

// addMissingVotes records why a Region has no live majority, if it has none.
func (c *collector) addMissingVotes(r *cluster.Region) {
	if cluster.EvaluateLoss(r, c.byID, nil, c.ReadAt).Safe == cluster.No {
		c.MissingVotes.Add(r, c.Snapshot, c.byID, nil)
	}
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

		if slices.Contains(loss.FailedStores(c.Snapshot), s) {
			c.isStoreListUnread = true
		}

		if c.WrongEngine[s.ID] != nil {
			c.Unread[fieldPeerRoles] = err.Error()
		}

		if slices.Contains(c.opts.Stores, s.ID) || s.Leaving() || c.lacksHeartbeats(s) {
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
	q.Forecast = new(q.survey.Forecast())
	q.TargetStores = q.Forecast.TargetStores

	for i, s := range c.stores(q.Asked...) {
		if sum := &q.Summaries[i]; !c.wasRead(FieldRegions) {
			sum.Regions = s.RegionCount
			sum.Leaders = s.LeaderCount
			sum.RegionSizeMiB = s.RegionSizeMiB
		}
	}

	if blockedList(q.Forecast.Blocked).withReason(transientReasons...) == nil {
		return
	}

	running, err := c.pd.Operators(ctx)
	if err != nil {
		return // keep the first result
	}

	c.Running = running
	model := c.newModel(q.Asked...)

	for i := range q.Forecast.Blocked {
		h := &q.Forecast.Blocked[i]
		if !slices.Contains(transientReasons, h.Reason) {
			continue
		}

		stay := lists.Where(h.Regions.Examples, func(id cluster.RegionID) bool {
			r, ok, err := c.pd.Region(ctx, id)
			return err != nil || ok && model.Decide(&r, h.Store).Reason == h.Reason
		})

		if stay == nil {
			*h = placement.BlockedRegions{Store: h.Store, Reason: placement.Moving, Regions: h.Regions, MiB: h.MiB, Repeated: h.Repeated}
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
	// Preflight checks do not depend on the list, but the count of the replicas of a repair does.
	isEvaluated := c.Absent[fieldLacking] == ""
	if !isEvaluated && loss.FailedStores(c.Snapshot) == nil {
		return
	}

	if c.mayLackManyReplicas() {
		c.Absent[fieldLacking] = cmp.Or(c.Absent[fieldLacking], "PD would have to list too many Regions")
		return
	}

	survey := c.newModel().NewSurvey()

	for r, err := range list {
		if c.isMissPeerListUnread = err != nil; err != nil {
			if isEvaluated {
				c.recordError(fieldLacking, err)
			}

			return
		}

		survey.AddLacking(&r)

		if c.replicas != nil {
			c.mu.Lock()
			c.replicas.Add(&r, 0)
			c.mu.Unlock()
		}
	}

	if isEvaluated {
		c.Lacking = survey.Forecast().Blocked
	}
}

// mayLackManyReplicas reports whether PD's list of the Regions that miss peers could be long.
func (c *collector) mayLackManyReplicas() bool {
	if c.Region != 0 || c.Replication == nil || c.Stats.Regions <= smallClusterRegions {
		return false
	}

	missing := c.Stats.Regions * c.Replication.MaxReplicas

	for id, peers := range c.Stats.PeerCount {
		if s := c.byID[id]; s == nil || s.Engine() == cluster.TiKV {
			missing -= peers
		}
	}

	return missing <= 0 || missing > maxLackingReplicas // TiFlash may lack any number of replicas
}
