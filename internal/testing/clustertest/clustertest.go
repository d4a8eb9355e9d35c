// Package clustertest builds stores, Regions and snapshots for tests of plans.
package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/pdclient/cluster"
)

// Now is the time of all snapshots.
var Now = time.Unix(1_790_000_000, 0).UTC()

const tib = 1 << 40

// TiKV returns a healthy TiKV store that uses 60 GiB of 1 TiB, with the given modifications.
func TiKV(id cluster.StoreID, change ...func(*cluster.Store)) cluster.Store {
	s := cluster.Store{
		ID: id, Address: fmt.Sprintf("10.0.0.%d:20160", id), StateName: cluster.StateUp, NodeState: cluster.Serving,
		StartTime: Now.Add(-time.Hour), LastHeartbeat: Now.Add(-time.Second),
		Capacity:    cluster.Size{Bytes: tib, Known: true},
		Available:   cluster.Size{Bytes: tib - 60<<30, Known: true},
		Used:        cluster.Size{Bytes: 60 << 30, Known: true},
		LeaderCount: 100, RegionCount: 300, RegionSizeMiB: 28800,
	}

	for _, c := range change {
		c(&s)
	}

	return s
}

// TiFlash returns a healthy TiFlash store.
func TiFlash(id cluster.StoreID) cluster.Store {
	return TiKV(id, func(s *cluster.Store) {
		s.Address = fmt.Sprintf("10.0.1.%d:3930", id)
		s.Labels = []cluster.Label{{Key: "engine", Value: "tiflash"}}
		s.LeaderCount = 0
	})
}

// Dead makes a store silent for a minute.
func Dead(s *cluster.Store) {
	s.LastHeartbeat, s.StateName = Now.Add(-time.Minute), cluster.StateDisconnected
}

// Offline puts a store into the Offline state.
func Offline(s *cluster.Store) {
	s.State, s.StateName, s.NodeState = cluster.Offline, cluster.StateOffline, cluster.Removing
}

// Tombstone makes a store an empty Tombstone whose last heartbeat was an hour ago.
func Tombstone(s *cluster.Store) {
	s.State, s.StateName, s.NodeState = cluster.Tombstone, cluster.StateTombstone, cluster.Removed
	s.LeaderCount, s.RegionCount, s.RegionSizeMiB, s.LastHeartbeat = 0, 0, 0, Now.Add(-time.Hour)
}

// Snapshot returns a healthy cluster with PD's default settings.
func Snapshot(stores ...cluster.Store) *cluster.Snapshot {
	snap := &cluster.Snapshot{
		ReadAt: Now, PDVersion: "v8.5.0", Stores: stores,
		Members: &cluster.Members{
			ClusterID: 7, Leader: cluster.Member{Name: "pd-1", ID: 1},
			Members: []cluster.Member{{Name: "pd-1", ID: 1, ClientURLs: []string{"http://10.0.0.1:2379"}}},
		},
		Health: []cluster.MemberHealth{{Name: "pd-1", ID: 1, Healthy: true}},
		Schedule: &cluster.ScheduleConfig{
			ReplicaScheduleLimit: 64, MaxSnapshotCount: 64, MaxPendingPeerCount: 64, LowSpaceRatio: 0.8,
			ReplaceOfflineReplica: true,
		},
		Replication: &cluster.ReplicationConfig{MaxReplicas: 3, EnablePlacementRules: true},
		Rules:       []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
		Limits:      cluster.StoreLimits{},
		Unread:      cluster.Unread{},
	}

	for i := range stores {
		snap.Limits[stores[i].ID] = cluster.StoreLimit{AddPeer: 15, RemovePeer: 15}
	}

	return snap
}

// lostError is the error of a write whose response was lost.
type lostError struct{ error }

func (lostError) OutcomeUnknown() bool { return true }

// ErrLost simulates a write with an unknown outcome.
var ErrLost error = lostError{errors.New("reply lost")}

// Region returns a Region with a voter on each store. The first is the leader.
func Region(id cluster.RegionID, stores ...cluster.StoreID) cluster.Region {
	r := cluster.Region{ID: id, StartKey: []byte{byte(id)}, EndKey: []byte{byte(id + 1)}}
	for _, s := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(id)*100 + uint64(s), StoreID: s})
	}

	r.Leader = r.Peers[0]

	return r
}

// ExpectFinding fails the test unless a finding has the wanted result and contains summary.
func ExpectFinding(t *testing.T, findings []finding.Finding, want finding.Result, summary string) {
	t.Helper()

	if !slices.ContainsFunc(findings, func(f finding.Finding) bool { return f.Result == want && strings.Contains(f.Summary, summary) }) {
		t.Errorf("no finding %s contains %q: %+v", want, summary, findings)
	}
}
