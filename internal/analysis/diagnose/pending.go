package diagnose

import (
	"context"
	"maps"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/movement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const (
	// pendingWindow is how long a peer must stay pending while its store receives no snapshot. It spans three store
	// heartbeats. PD does not record since when a peer is pending, and a peer that keeps asking for votes is never
	// reported as down (Peer::step, TiKV 8.5.7).
	pendingWindow = 30 * time.Second
	// maxPendingSamples is the number of pending peers of one store that are observed.
	maxPendingSamples = 10
)

// PendingPeer is a peer on a live store that does not catch up with its leader.
type PendingPeer struct {
	Region cluster.RegionID `json:"region_id"`
	Leader cluster.StoreID  `json:"leader_store_id"`
}

// samplePendingPeers registers the visitors that fill Pending. It omits Regions that PD has just started to move.
func (c *collector) samplePendingPeers() {
	if c.opts.OnPending == nil {
		return
	}

	c.Pending = map[cluster.StoreID][]PendingPeer{}

	for id, s := range c.byID {
		if !hasIdlePendingPeers(s, c.ReadAt) || !c.Can(s, cluster.Vote) {
			continue
		}

		c.addVisitor(id, func(r *cluster.Region) {
			isNewMove := func(op cluster.Operator) bool {
				return op.RegionID == r.ID && c.operatorAge(op) < movement.StallThreshold
			}

			if len(c.Pending[id]) < maxPendingSamples && c.isPendingOn(r, id) && !slices.ContainsFunc(c.Running, isNewMove) {
				c.Pending[id] = append(c.Pending[id], PendingPeer{r.ID, r.Leader.StoreID})
			}
		})
	}
}

// hasIdlePendingPeers reports whether a live TiKV that stays in the cluster has pending peers, but receives no snapshot.
func hasIdlePendingPeers(s *cluster.Store, now time.Time) bool {
	return s.Live(now) && isUp(s) && s.Engine() == cluster.TiKV && s.PendingPeerCount > 0 && s.ReceivingSnapCount == 0
}

// isPendingOn reports whether a live leader reports the Region's peer on a store as pending.
func (c *collector) isPendingOn(r *cluster.Region, id cluster.StoreID) bool {
	p := r.PeerOn(id)
	return p != nil && r.IsPending(p.ID) && cluster.LeaderLive(r, c.byID, c.ReadAt)
}

// observePendingPeers keeps in Pending only the peers that stay pending for pendingWindow. It does not delay the
// report of unavailable Regions, which names their pending voters.
func (c *collector) observePendingPeers(ctx context.Context) {
	if len(c.Pending) == 0 || c.Lost.Count > 0 {
		c.Pending = nil
		return
	}

	c.opts.OnPending(slices.Sorted(maps.Keys(c.Pending)), pendingWindow)

	for waited := time.Duration(0); waited < pendingWindow && len(c.Pending) > 0; waited += movement.SampleInterval {
		if c.recordError(fieldPending, c.resamplePendingPeers(ctx)) {
			c.Pending = nil
		}
	}
}

// resamplePendingPeers waits for one interval, and drops the peers that have caught up or may be receiving data.
func (c *collector) resamplePendingPeers(ctx context.Context) error {
	if err := c.opts.Sleep(ctx, movement.SampleInterval); err != nil {
		return err
	}

	stores, now, err := c.pd.Stores(ctx)
	if err != nil {
		return err
	}

	current := cluster.IndexStores(stores)
	remaining := map[cluster.StoreID][]PendingPeer{}

	for id, peers := range c.Pending {
		if !hasIdlePendingPeers(current[id], now) {
			continue
		}

		for _, p := range peers {
			r, _, err := c.pd.Region(ctx, p.Region)
			if err != nil {
				return err
			}

			if c.isPendingOn(&r, id) {
				remaining[id] = append(remaining[id], PendingPeer{r.ID, r.Leader.StoreID})
			}
		}
	}

	c.Pending = remaining

	return nil
}

// reportPendingPeers reports the live stores whose peers stay pending. The advised restart names no check, because
// none passes while a Region of the restarted store has a pending voter.
func (a *analyzer) reportPendingPeers() {
	a.require(fieldPending)

	for _, s := range a.unreported(a.stores(slices.Sorted(maps.Keys(a.Pending))...)) {
		var (
			some    cluster.RegionCount
			leaders []cluster.StoreID
		)

		for _, p := range a.Pending[s.ID] {
			some.Add(p.Region)
			leaders = lists.AppendNew(leaders, p.Leader)
		}

		slices.Sort(leaders)

		f := a.report(problem, "%s sends heartbeats, but peers on it stay pending", s).
			withVariant("pending-peers").
			withEvidence("Region %s: pending for at least %s, while the store reported no snapshot", some, pendingWindow).
			withEvidence("possible cause: if PD once had no record of the store, the other TiKVs ignore it until they restart").
			withAdvicef("search the TiKV logs for StoreTombstone(%d), first on %s. Restart each TiKV that has logged it, "+
				"one at a time; if none has, check the disk and network of store %[1]d", s.ID, cluster.StoresText(leaders)).
			withAdvice(advice.New("remove the store: %v", a.recommend(advice.ScaleIn, storeList{s}))).
			withDanger("a Region with a pending voter can be unavailable while another of its stores restarts")

		f.Stores, f.Regions = []cluster.StoreID{s.ID}, some.Examples
	}
}
