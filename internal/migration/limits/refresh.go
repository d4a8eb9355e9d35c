package limits

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"ebb/internal/text/prose"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// maxRejectedTransfers is how many leader transfers PD may reject for each store before transferLeaders gives up.
// PD rejects a transfer to a store that may hold no leaders.
const maxRejectedTransfers = 3

// refreshBuckets makes PD apply the configured limits of the stores whose cordon was lifted or has expired, and
// warns of those for which that is not possible.
//
// PD selects no store whose token bucket is empty, and a limit with a TTL does not refresh the bucket, neither when
// it is set nor when it expires. A cordon would thus last until the next token. From 8.5.6, except in the 9.0
// betas, a permanent limit refreshes the bucket (pd#10108; refreshStoreRateLimit in server/cluster/cluster.go), but
// only in PD's own process.
// From 7.1, so does the end of any operator that involves the store (ack in operator_controller.go).
//
// The bucket of a leaving store needs no refresh: PD does that itself before it creates an operator for the store.
func (c *Controller) refreshBuckets(ctx context.Context, s *State, lifted []Written) error {
	stale := lists.Where(lifted, func(w Written) bool {
		store := s.cluster.Store(w.Store)
		return w.Cause == Cordoned && !store.Gone() && store.State == cluster.Up && !slices.Contains(s.cluster.Starting, w.Store)
	})
	if len(stale) == 0 {
		return nil
	}

	release := cluster.ParseRelease(s.cluster.PDVersion)

	refreshesOnPermanentWrite := release.Since("8.5.6") && release.Major != 9 && !c.config.HasSchedulingService(ctx)
	if refreshesOnPermanentWrite {
		return c.rewriteConfigured(ctx, stale)
	}

	stores := make(map[cluster.StoreID]bool)
	for _, w := range stale {
		stores[w.Store] = true
	}

	if !release.Known() || release.AtLeast(7, 1) {
		if err := c.transferLeaders(ctx, s.cluster.Snapshot, stores); err != nil {
			return fmt.Errorf("make PD apply the restored limits: %w", err)
		}
	}

	if ids := slices.Sorted(maps.Keys(stores)); len(ids) > 0 {
		slowest := slices.MinFunc(stale, func(a, b Written) int { return cmp.Compare(a.Rate, b.Rate) })
		c.config.Warn("this PD version can keep applying the lifted limit of %s for up to %.0f min, which can delay repairs; "+
			"a new PD leader applies it at once: %v", cluster.StoresText(ids), 1/slowest.Rate, prose.Command("pd-ctl member leader resign"))
	}

	return nil
}

// rewriteConfigured sets the configured limits again, without a TTL. It reads them just before, so that it does
// not revert a change.
func (c *Controller) rewriteConfigured(ctx context.Context, stale []Written) error {
	configured, err := c.config.PD.StoreLimits(ctx)
	if err != nil {
		return fmt.Errorf("read the store limits: %w", err)
	}

	errs := writeConcurrently(stale, func(w Written) error {
		rate := configured[w.Store].Rate(w.Type)
		if rate <= 0 { // PD has no limit for the store
			return nil
		}

		return c.config.PD.SetStoreLimit(ctx, w.Store, w.Type, rate)
	})

	if err := cmp.Or(errs...); err != nil {
		return fmt.Errorf("make PD apply the restored limits: %w", err)
	}

	return nil
}

// transferLeaders involves each of the stale stores in a leader transfer, which is the only operator that copies no
// data. It deletes a store from stale when PD has accepted a transfer from or to that store.
func (c *Controller) transferLeaders(ctx context.Context, snap *cluster.Snapshot, stale map[cluster.StoreID]bool) error {
	isLive := func(id cluster.StoreID) bool {
		s := snap.Store(id)
		return s != nil && s.State == cluster.Up && !s.Silent(snap.ReadAt)
	}

	hasVoters := func(id cluster.StoreID) bool {
		return isLive(id) && snap.Store(id).Engine() == cluster.TiKV && snap.Store(id).RegionCount > 0
	}
	hasCandidates := func() bool { return slices.ContainsFunc(slices.Collect(maps.Keys(stale)), hasVoters) }

	if !hasCandidates() {
		return nil
	}

	attempts := maxRejectedTransfers * len(stale)

	for region, err := range c.config.Regions(ctx) {
		if err != nil {
			return fmt.Errorf("read the Regions: %w", err)
		}

		to := selectNewLeader(&region, stale, isLive)
		if to == 0 {
			continue
		}

		if c.transferIdleLeader(ctx, region.ID, to) {
			delete(stale, region.Leader.StoreID)
			delete(stale, to)
		} else {
			attempts--
		}

		if attempts == 0 || !hasCandidates() {
			break
		}
	}

	return nil
}

// transferIdleLeader reports whether PD has accepted a leader transfer. It skips a Region that has an operator,
// because the transfer would replace it.
func (c *Controller) transferIdleLeader(ctx context.Context, id cluster.RegionID, to cluster.StoreID) bool {
	if op, _, err := c.config.PD.Operator(ctx, id); err != nil || op.Status == "RUNNING" {
		return false
	}

	return c.config.PD.TransferLeader(ctx, id, to) == nil
}

// selectNewLeader returns a follower's store such that the transfer involves a stale store, preferably two.
// It returns 0 if there is none, or if the Region is changing its peers.
func selectNewLeader(r *cluster.Region, stale map[cluster.StoreID]bool, isLive func(cluster.StoreID) bool) (to cluster.StoreID) {
	if !r.HasLeader() || r.InJointState() {
		return 0
	}

	for _, p := range r.Peers {
		isFollower := p.StoreID != r.Leader.StoreID && p.Role == cluster.Voter && !p.IsWitness
		isHealthy := !r.IsDown(p.ID) && !r.IsPending(p.ID) && isLive(p.StoreID)

		if !isFollower || !isHealthy {
			continue
		}

		if stale[p.StoreID] {
			return p.StoreID
		}

		if stale[r.Leader.StoreID] {
			to = p.StoreID
		}
	}

	return to
}
