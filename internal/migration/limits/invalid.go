package limits

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// recordKeys wraps the state storage during a read. If the stored value is invalid, it sets IsInvalid in record.
type recordKeys struct {
	state.Keys
	reporter state.InvalidKeyReporter
	record   *Record
}

// ReportInvalidKey implements [state.InvalidKeyReporter].
func (k recordKeys) ReportInvalidKey(err *state.InvalidKeyError) {
	if err.Key == recordKey {
		k.record.IsInvalid = true
	}

	k.reporter.ReportInvalidKey(err)
}

// prepareToReplace lifts the limits of a record if it is invalid. Once a valid record has replaced it, no process would
// lift them for a repair.
func (c *Controller) prepareToReplace(ctx context.Context, r *Record) error {
	if !r.IsInvalid {
		return nil
	}

	snap, err := c.config.PD.Snapshot(ctx)
	if err != nil {
		return err
	}

	return c.liftUnrecorded(ctx, snap)
}

// liftInvalidForRepair lifts the limits of an invalid record if a repair is needed. Otherwise they stay, because they can be
// the pause of a newer ebb.
func (c *Controller) liftInvalidForRepair(ctx context.Context) error {
	if err := c.readCluster(ctx, c.config.PD.Now()); err != nil {
		return err
	}

	repair, err := FindRepair(ctx, c.config.PD, c.snap)
	if err != nil || repair == nil {
		return err
	}

	return c.liftUnrecorded(ctx, c.snap)
}

// liftUnrecorded lifts every limit with a TTL that is below the configured one. Without the record, those of ebb cannot
// be distinguished from those of other tools.
func (c *Controller) liftUnrecorded(ctx context.Context, snap *cluster.Snapshot) error {
	temporary, err := c.config.PD.TemporaryStoreLimits(ctx)
	if err != nil {
		return err
	}

	s := &State{Now: c.config.PD.Now(), cluster: Cluster{Snapshot: snap}}

	for _, id := range slices.Sorted(maps.Keys(temporary)) {
		if snap.Store(id).Gone() {
			continue
		}

		for _, k := range []Key{{id, cluster.AddPeer}, {id, cluster.RemovePeer}} {
			rate := temporary[id].Rate(k.Type)
			if rate > 0 && rate < s.cluster.configuredRate(k) {
				// The cause is unknown. Assume a cordon, so that the token bucket is refreshed.
				s.inForce = append(s.inForce, Written{Limit: Limit{Key: k, Rate: rate, Cause: Cordoned, Until: s.Now.Add(TTL)}})
			}
		}
	}

	stores := slices.Compact(lists.Map(s.inForce, func(w Written) cluster.StoreID { return w.Store }))
	if len(stores) > 0 {
		c.config.Warn("ebb cannot read the key %s, so it is lifting the lowered limits of %s", recordKey, cluster.StoresText(stores))
	}

	liftErrs := writeConcurrently(s.inForce, func(w Written) error { return c.lift(ctx, s, w) })
	refreshErr := c.refreshBuckets(ctx, s, s.inForce)

	return cmp.Or(cmp.Or(liftErrs...), refreshErr)
}
