package decommission

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

const (
	// heartbeatsEnd is how old the last heartbeat of a Tombstone store has to be: PD
	// accepts none from it, and TiKV sends one every 10 s. PD's clock is read in whole
	// seconds, so Settle waits for clockSlack more.
	heartbeatsEnd = 12 * time.Second
	clockSlack    = 2 * time.Second
	// regionReports is how long a region may take to report its leader to a PD leader
	// that is new (TiKV pd-heartbeat-tick-interval, 60 s).
	regionReports = 65 * time.Second
)

// Census is PD's count of the peers on all stores: the second opinion before a byte is deleted.
// PD makes a store Tombstone when its cache holds nothing on it (by region count through 8.5, by
// size in 9.0-beta.2 and master), and a PD leader that was just elected knows its regions only
// from storage.
type Census struct {
	pd PD
	// cluster names it on a command line, for advice.
	cluster string
	// leaderless is how many regions have no leader, however long PD waits.
	leaderless int

	heartbeats // err is also why the count is not complete
	stats      *cluster.RegionStats
}

// Settle waits while PD's word on stores that have left may be too new to judge, and then takes
// a census. A store that became Tombstone a moment ago looks like one that still sends
// heartbeats, and a PD leader that was just started or elected does not know the leaders of all
// regions: some have none for good when no more of them report. The error is that of a context that ended.
func Settle(ctx context.Context, snap *cluster.Snapshot, req *PruneRequest) (*Census, error) {
	c := &Census{
		pd:         req.PD,
		cluster:    req.Cluster,
		heartbeats: heartbeats{stores: cluster.IndexStores(snap.Stores), readAt: snap.ReadAt},
	}

	if wait := c.untilSilent(req.Targets); wait > 0 {
		if err := req.Sleep(ctx, wait); err != nil {
			return nil, err
		}

		c.heartbeats = readHeartbeats(ctx, c.pd)
	}

	for before := math.MaxInt; c.err == nil; before = c.leaderless {
		if c.stats, c.err = c.pd.RegionStats(ctx); c.err != nil {
			break
		}

		// With more than before, PD's leader has changed meanwhile.
		n := c.stats.Regions - c.stats.Leaders()
		if c.leaderless = min(n, before); n == 0 || n >= before {
			c.err = c.pd.RegionGap(ctx)
			break
		}

		req.Say(fmt.Sprintf("PD knows no leader of %s: waiting %s, in case PD's own leader is new",
			cluster.Plural(n, "Region"), regionReports))

		if err := req.Sleep(ctx, regionReports); err != nil {
			return nil, err
		}
	}

	return c, ctx.Err()
}

// untilSilent returns the time until the last heartbeats of Tombstone targets are old enough.
func (c *Census) untilSilent(targets []PruneTarget) (wait time.Duration) {
	for i := range targets {
		s := c.stores[targets[i].StoreID]
		if s == nil || s.State != cluster.Tombstone {
			continue
		}

		if age, heard := s.HeartbeatAge(c.readAt); heard {
			wait = max(wait, heartbeatsEnd+clockSlack-age)
		}
	}

	return wait
}

// Again is the same census at this moment.
func (c *Census) Again(ctx context.Context) *Census {
	now := &Census{pd: c.pd, cluster: c.cluster, leaderless: c.leaderless, heartbeats: readHeartbeats(ctx, c.pd)}
	if now.err == nil {
		now.stats, now.err = c.pd.RegionStats(ctx)
	}

	if now.err == nil {
		now.err = c.pd.RegionGap(ctx)
	}

	return now
}

// Left judges whether a store has left: PD says Tombstone (or has no record of it), and nothing
// contradicts it: no region names the store, by its list and by the count over all regions, and
// it sends no heartbeats. id is 0 for a store without a record whose id is not known: then no
// region may have a peer on any store that PD does not know.
func (c *Census) Left(ctx context.Context, id cluster.StoreID) finding.Finding {
	f := finding.Finding{Name: "drained", Result: finding.Problem}
	s, left, err := c.stores[id], cluster.EarlyTombstone{}, c.err

	if id != 0 {
		f.Stores = []cluster.StoreID{id}

		if s.Gone() {
			var unlisted error
			left, unlisted = cluster.JudgeTombstone(c.pd.RegionsOfStore(ctx, id), id, c.stores, c.readAt)
			err = errors.Join(err, unlisted)
		}
	}

	if f.Summary, f.Next = c.against(id, s, &left); f.Summary != "" {
		return f
	}

	f.Result = finding.Unknown

	const later = "run the command again in a minute, when the Regions have reported"
	switch {
	case err != nil:
		f.Summary, f.Evidence, f.Next = "could not count the peers of all Regions", []string{err.Error()}, hintOr(err,
			later)
	case c.stats.Regions == 0:
		f.Summary, f.Next = "PD knows no Region: its cache can be empty", later
	case c.stats.Regions-c.stats.Leaders() > c.leaderless:
		f.Summary = fmt.Sprintf("%d of %d Regions have no leader in PD's cache: its leader can be new",
			c.stats.Regions-c.stats.Leaders(), c.stats.Regions)
		f.Next = later
	case s != nil:
		f.Result, f.Summary = finding.OK, fmt.Sprintf("store %d is Tombstone and no Region of %d names it", id,
			c.stats.Regions)
	default:
		f.Result, f.Summary = finding.OK, fmt.Sprintf("PD has no record of the store, and no Region of %d names it",
			c.stats.Regions)
	}

	return f
}

// against says what contradicts that a store has left, "" for nothing.
func (c *Census) against(id cluster.StoreID, s *cluster.Store, left *cluster.EarlyTombstone) (summary, next string) {
	const keep = "keep its data, and restart its process: it registers with PD again; ebb orphans judges each peer"
	switch {
	case !s.Gone() && s.State == cluster.Offline:
		return fmt.Sprintf("%s is %s, not Tombstone", s, s.StateName), "wait until PD has moved its Regions: ebb watch " + c.cluster
	case !s.Gone():
		return fmt.Sprintf("%s is %s, not Tombstone", s, s.StateName), fmt.Sprintf("take it offline first: ebb scale-in %s -N %d",
			c.cluster, id)
	case left.Regions > 0 && s == nil:
		return fmt.Sprintf("%s a peer on store %d, of which PD has no record",
			cluster.Agree(left.Regions, "Region", "still has", "still have"), id), keep
	case left.Regions > 0:
		return left.Sentence(s), left.Advice()
	}

	if s != nil {
		// The counts in PD's record of the store prove nothing: they are copies of those over all
		// regions, taken under another lock, so that an old copy can replace a new one and then
		// stays (PD 8.1, BasicCluster.UpdateStoreStatus).
		if age, known := s.HeartbeatAge(c.readAt); known && age < heartbeatsEnd {
			return fmt.Sprintf("PD calls %s Tombstone, but received a heartbeat from it %s ago", s,
					age.Round(time.Second)),
				"keep its data, and check that this is the right PD; a Tombstone store sends no heartbeats"
		}
	}

	if c.stats == nil {
		return "", ""
	}

	if n := c.stats.PeerCount[id]; n > 0 {
		return fmt.Sprintf("%s a peer on store %d, added during this check", cluster.Agree(n, "Region", "has", "have"), id), "run the command again"
	}

	for other, peers := range c.stats.PeerCount {
		if id == 0 && c.stores[other] == nil && peers > 0 {
			return fmt.Sprintf("PD has no record of this node, and Regions have %s on store %d, which PD does not know either",
				cluster.Plural(peers, "peer"), other), keep
		}
	}

	return "", ""
}
