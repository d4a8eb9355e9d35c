// Package liveness decides whether a store without heartbeats is dead, and why its process does not serve. The
// decision is cluster.Store.Doubt, from which the majority rule and every command take it.
package liveness

import (
	"slices"
	"time"

	"ebb/pdclient/cluster"
)

// firstHeartbeatTime is how long a store that is ready can take to send a heartbeat. It exceeds the default of
// raftstore.pd-store-heartbeat-tick-interval, 10 seconds.
const firstHeartbeatTime = 15 * time.Second

// WeighStatusPorts sets the Doubt of each silent store in snap. responds has Yes for a store whose status
// port responded, and No if its host refused the connection. It also has a few live stores, which show whether
// ebb reaches status ports at all. isPreliminary is set if the caller has not waited for slow responses.
//
// If ebb reaches no status port, it trusts PD, unless PD's leader is new or receives no heartbeats at all. A
// preliminary answer trusts PD only about a single silent store.
func WeighStatusPorts(snap *cluster.Snapshot, responds map[cluster.StoreID]cluster.Ternary, isPreliminary bool) {
	var reachesPorts, hasLiveStore bool

	for _, s := range snap.Stores {
		reachesPorts = reachesPorts || responds[s.ID] == cluster.Yes
		hasLiveStore = hasLiveStore || s.Engine() == cluster.TiKV && s.Live(snap.ReadAt)
	}

	silent := snap.With(cluster.Silent)
	trustsPD := !snap.HasRecentElection && (len(silent) == 1 || hasLiveStore && !isPreliminary)
	isTimeoutConclusive := reachesPorts && !isPreliminary

	for _, s := range silent {
		switch {
		case s.PhysicallyDestroyed: // its address can belong to a successor
		case responds[s.ID] == cluster.Yes && isStarting(snap, s):
			s.Doubt = cluster.DoubtStarting
		case responds[s.ID] == cluster.Yes:
			s.Doubt = cluster.DoubtResponds
		case responds[s.ID] == cluster.Inconclusive && !isTimeoutConclusive && !trustsPD:
			s.Doubt = cluster.DoubtUnverified
		}
	}
}

// isStarting reports whether a store has registered with PD since its last heartbeat, and may still be starting.
// A registration updates the start time, but not the heartbeat (RaftCluster.putStoreImpl, PD 8.5.7).
func isStarting(snap *cluster.Snapshot, s *cluster.Store) bool {
	limit := cluster.RestartTime
	if snap.HasRecentElection { // the new leader has only a persisted heartbeat, which can be minutes old
		limit = firstHeartbeatTime
	}

	return s.StartTime.After(s.LastHeartbeat) && snap.ReadAt.Sub(s.StartTime).Abs() < limit
}

// WeighProcesses returns a copy of snap in which the Doubt of each silent store also reflects its process in
// hosts. The response of a status port outweighs the state of a unit, because a store can run outside its unit.
func WeighProcesses(snap *cluster.Snapshot, hosts map[cluster.StoreID]Process) *cluster.Snapshot {
	weighed := *snap
	weighed.Stores = slices.Clone(snap.Stores)

	for _, s := range weighed.With(cluster.Silent) {
		switch h := hosts[s.ID]; {
		case h.State == "", s.Doubt == cluster.DoubtStarting && !h.DiskHangs && h.LastError == "" && !h.IsFailing():
		case h.DiskTimedOut && h.Running && !h.Stopped && !h.DiskHangs: // the host adds no evidence
		case h.IsServing() && !h.Ready.Before(h.Since) && snap.ReadAt.Sub(h.Ready) < firstHeartbeatTime:
			s.Doubt = cluster.DoubtStarting
		case s.Doubt == cluster.DoubtResponds && !h.DiskHangs:
		case h.IsServing() && !h.Ready.Before(h.Since):
			s.Doubt = cluster.DoubtRuns
		default:
			s.Doubt = ""
		}
	}

	return &weighed
}

// ProcessesOfDeadStores returns hosts without the stores that are [cluster.Unconfirmed] in snap. Their
// processes do not explain the missing heartbeats.
func ProcessesOfDeadStores(snap *cluster.Snapshot, hosts map[cluster.StoreID]Process) map[cluster.StoreID]Process {
	dead := map[cluster.StoreID]Process{}

	for id, h := range hosts {
		if !snap.Has(snap.Store(id), cluster.Unconfirmed) {
			dead[id] = h
		}
	}

	return dead
}
