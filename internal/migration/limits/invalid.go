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

// recordKeys sets IsInvalid in the record that is being read.
type recordKeys struct {
	state.Keys
	reporter state.InvalidKeyReporter
	record   *Record
}

// ReportInvalidKey implements [state.InvalidKeyReporter].
func (k recordKeys) ReportInvalidKey(err *state.InvalidKeyError) {
	k.record.IsInvalid = k.record.IsInvalid || err.Key == key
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

// yieldInvalid lifts the limits of an invalid record if a repair is needed. Otherwise they stay, because they can be
// the pause of a newer ebb.
func (c *Controller) yieldInvalid(ctx context.Context) error {
	if err := c.readCluster(ctx, c.config.PD.Now()); err != nil {
		return err
	}

	if repair, err := FindRepair(ctx, c.config.PD, c.snap); repair == nil {
		return err
	}

	return c.liftUnrecorded(ctx, c.snap)
}

// liftUnrecorded lifts every limit with a TTL that is below the configured one. Without the record, those of ebb cannot
// be distinguished from those of other tools, and a limit without a TTL cannot be found at all.
func (c *Controller) liftUnrecorded(ctx context.Context, snap *cluster.Snapshot) error {
	temporary, err := c.config.PD.TemporaryStoreLimits(ctx)
	if err != nil {
		return err
	}

	s := &State{Now: c.config.PD.Now(), cluster: Cluster{Snapshot: snap}}

	for _, id := range slices.Sorted(maps.Keys(temporary)) {
		for _, k := range []Key{{id, cluster.AddPeer}, {id, cluster.RemovePeer}} {
			if rate := temporary[id].Rate(k.Type); rate > 0 && !snap.Store(id).Gone() && rate < s.cluster.configuredRate(k) {
				s.inForce = append(s.inForce, Written{Limit: Limit{Key: k, Rate: rate, Cause: Cordoned, Until: s.Now.Add(TTL)}})
			}
		}
	}

	if stores := slices.Compact(lists.Map(s.inForce, func(w Written) cluster.StoreID { return w.Store })); len(stores) > 0 {
		c.config.Warn("ebb cannot read the key " + key + ", so it is lifting the lowered limits of " + cluster.StoresText(stores))
	}

	errs := forEach(s.inForce, func(w Written) error { return c.lift(ctx, s, w) })

	return cmp.Or(cmp.Or(errs...), c.refreshBuckets(ctx, s, s.inForce))
}
