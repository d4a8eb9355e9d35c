package forceremove

import (
	"context"
	"maps"
	"math"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/fence"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// checkPlacement runs the placement check of a scale-in. The report is nil if the Regions were not read.
func checkPlacement(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot, ids []cluster.StoreID,
) ([]finding.Finding, *diagnose.Report) {
	if len(ids) == 0 {
		return nil, nil
	}

	ev, err := diagnose.Collect(ctx, sess.PD, snap, diagnose.CollectOptions{Stores: ids, Preflight: true, Sleep: sess.Env.Sleep})
	if err != nil { // only if ctx has ended
		return nil, nil
	}

	if reason, isUnread := ev.Unread[diagnose.FieldRegions]; isUnread {
		return []finding.Finding{{
			Name:        "replacement",
			Result:      finding.Inconclusive,
			Summary:     "could not check where PD can place the Regions",
			Evidence:    []string{reason},
			Remediation: advice.Text("run the command again"),
		}}, nil
	}

	ev.Hosts = probe.InspectSilentStores(ctx, sess, sess.Snap) // the advice depends on whether the hosts are dead
	evidence.Describe(ctx, sess, ev)

	report := diagnose.Run(ev)

	return report.PlacementProblems(), report
}

// diagnoseWithNewStores returns the report for a cluster in which each replaced store has its successor, or nil. Only
// its duration and its count of replicas are meaningful: a successor that has not registered yet has an invented ID,
// and enough space.
func diagnoseWithNewStores(
	ctx context.Context, sess *session.Session, leaving []cluster.StoreID, replaced []*fence.Store,
) *diagnose.Report {
	snap := *sess.Snap
	snap.Stores, snap.Limits = slices.Clone(snap.Stores), maps.Clone(snap.Limits)
	petabyte := cluster.Size{Bytes: 1 << 50, Known: true}

	for i, one := range replaced {
		old := one.Record
		if topology.Successor(snap.Stores, old) != nil {
			continue
		}

		id := math.MaxUint64 - cluster.StoreID(i)
		snap.Stores = append(snap.Stores, cluster.Store{
			ID: id, Address: old.Address, Version: old.Version, Labels: old.Labels,
			StateName: cluster.StateUp, NodeState: cluster.Serving, LastHeartbeat: snap.ReadAt,
			Capacity: petabyte, Available: petabyte,
		})

		// A new store gets PD's default-store-limit. If PD does not show that, the old store's limit is the best guess.
		if limit, ok := snap.Limits[old.ID]; ok && snap.Schedule != nil && snap.Schedule.DefaultStoreLimit == nil {
			snap.Limits[id] = limit
		}
	}

	_, report := checkPlacement(ctx, sess, &snap, leaving)

	isInvented := func(id cluster.StoreID) bool { return sess.Snap.Store(id) == nil }
	if report != nil && slices.ContainsFunc(report.Forecast.LimitBottleneck.Stores, isInvented) {
		report.Forecast.LimitBottleneck.Stores = nil
	}

	return report
}
