package scalein

import (
	"fmt"
	"maps"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// targets returns the target stores that a cordon can enforce. A resumed job has none if PD was upgraded meanwhile.
func (o *operation) targets(snap *cluster.Snapshot) []cluster.StoreID {
	if limits.CheckSupported(snap) != nil {
		return nil
	}

	return o.To
}

// findTargets resolves the names of the stores that are to receive the Regions of the leaving nodes.
func findTargets(sess *session.Session, names []string, leaving []topology.Node) ([]cluster.StoreID, error) {
	if len(names) == 0 {
		return nil, nil
	}

	nodes, err := sess.FindStores(names)
	if err != nil {
		return nil, failure.InvalidInput.Wrap(fmt.Errorf("find the target stores: %w", err), "")
	}

	for _, n := range nodes {
		var why string

		switch s := n.Store; {
		case slices.ContainsFunc(leaving, func(l topology.Node) bool { return l.Store != nil && l.Store.ID == s.ID }):
			why = "it is being scaled in"
		case s.Engine() == cluster.TiFlashCompute:
			why = "a TiFlash compute node holds no Regions"
		case !slices.ContainsFunc(leaving, func(l topology.Node) bool { return l.Store == nil || l.Store.Engine() == s.Engine() }):
			why = "no " + s.Engine().Name() + " store is being scaled in"
		default:
			continue
		}

		return nil, newTargetError(sess, n.Store, why)
	}

	return slices.Sorted(slices.Values(session.StoreIDs(nodes))), nil
}

// newTargetError returns the error for a store that --to must not name.
func newTargetError(sess *session.Session, s *cluster.Store, why string) error {
	return failure.InvalidInput.Wrap(fmt.Errorf("%s cannot be a target store: %s", s, why),
		"specify Up stores that will remain; %v lists them", advice.Display.On(sess.ClusterArgs))
}

func (o *operation) describeTargets(sess *session.Session, plan *change.Plan, leaving reconcile.Stores) (lines []string) {
	unsupported := limits.CheckSupported(sess.Snap)

	switch empty := emptyTargets(sess.Snap, plan); {
	case len(o.To) > 0 && unsupported != nil:
		lines = append(lines, fmt.Sprintf("chosen by PD, instead of %s: %v", cluster.StoresText(o.To), unsupported))

	case len(o.To) > 0:
		lines = append(lines, cluster.StoresText(o.To)+"; other stores only where a placement rule or a repair needs them")

		isLeaving := func(id cluster.StoreID) bool { s := sess.Snap.Store(id); return s.Gone() || s.Leaving() }
		if leavingTargets := lists.Where(o.To, isLeaving); len(leavingTargets) > 0 { // a job that has started keeps its targets
			lines = append(lines, cluster.StoresText(leavingTargets)+" cannot receive Regions, because of a scale-in")
		}

		if needed := neededBesides(sess.Snap, plan, o.To); len(needed) > 0 {
			lines = append(lines, "the placement rules also need "+cluster.StoresText(needed))
		}

		if !hasRoomOnTargets(plan, o.To) {
			lines = append(lines, "the target stores do not have space for all Regions, so other stores will also receive some")
		}

		return append(lines, "balancing of the other stores will be suspended; if ebb is killed, PD chooses the targets again")

	case len(empty) > 0 && unsupported == nil && o.request.Resumed == nil: // only ebb scale-in has the flag
		lines = append(lines, fmt.Sprintf("%s %s almost empty; to copy each replica only once, add %v",
			cluster.StoresText(empty), humanize.PluralWord(len(empty), "is", "are"), advice.To(empty...)))
	}

	switch {
	case !o.OneByOne || len(leaving) < 2:
	case unsupported == nil:
		lines = append(lines, "queued stores will not receive Regions while ebb is running")
	default:
		lines = append(lines, "queued stores can receive Regions: "+unsupported.Error())
	}

	return lines
}

// emptyShare is the share of a leaving store's Regions below which a store counts as new.
const emptyShare = 0.2

// minRegionsForAdvice is the number of Regions below which copying some of them twice does not matter.
const minRegionsForAdvice = 50

// emptyTargets returns the target stores of a plan that have almost no Regions, if others would receive too.
func emptyTargets(snap *cluster.Snapshot, plan *change.Plan) []cluster.StoreID {
	f := plan.Forecast
	if f == nil || f.Regions < minRegionsForAdvice {
		return nil
	}

	empty := lists.Where(f.TargetStores, func(id cluster.StoreID) bool {
		_, weight := snap.Store(id).Weights() // a store of low weight is meant to have few Regions

		threshold := min(weight, 1) * emptyShare * float64(f.Regions) / float64(len(plan.Stores))

		return float64(snap.Store(id).RegionCount) < threshold
	})
	if len(empty) == len(f.TargetStores) {
		return nil
	}

	return empty
}

// neededBesides returns the stores that have to receive Regions although they are not among the targets.
func neededBesides(snap *cluster.Snapshot, plan *change.Plan, targets []cluster.StoreID) []cluster.StoreID {
	if plan.Forecast == nil {
		return nil
	}

	cordon := limits.Cordon{Leaving: plan.StoreIDs(), To: targets}
	closed, needed := cordon.Stores(snap, nil), cordon.NeededStores(snap, plan.Forecast.TargetGroups)

	return lists.Without(plan.Forecast.TargetStores, func(id cluster.StoreID) bool {
		staysClosed := slices.Contains(closed, id) && !slices.Contains(needed, id)
		return slices.Contains(targets, id) || staysClosed
	})
}

func hasRoomOnTargets(plan *change.Plan, targets []cluster.StoreID) bool {
	if plan.Forecast == nil {
		return true
	}

	_, ok := plan.Forecast.ZonesWithTargets(targets)

	return ok
}

// directToTargets corrects the load of the zones in a plan for the stores that will receive nothing.
func directToTargets(plan *change.Plan, targets []cluster.StoreID) {
	if plan.Forecast == nil || len(targets) == 0 {
		return
	}

	if zones, ok := plan.Forecast.ZonesWithTargets(targets); ok {
		plan.Forecast.Zones = zones
	}
}

// withTargets returns a snapshot whose forecast sends Regions to the targets where the rules allow that.
func withTargets(snap *cluster.Snapshot, leaving, targets []cluster.StoreID) *cluster.Snapshot {
	if len(targets) == 0 || snap.Limits == nil {
		return snap
	}

	directed := *snap
	directed.Limits = maps.Clone(snap.Limits)

	for _, id := range (limits.Cordon{Leaving: leaving, To: targets}).Stores(snap, nil) {
		limit := snap.LimitOf(snap.Store(id))
		limit.LastResort = true
		directed.Limits[id] = limit
	}

	return &directed
}
