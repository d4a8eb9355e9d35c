package display

import (
	"cmp"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/observe/probe"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

func TestPruneIsAdvisedOnlyIfSafeAndNeeded(t *testing.T) {
	type regions = map[cluster.StoreID]cluster.EarlyTombstone

	store := clustertest.TiKV(5, clustertest.Tombstone)
	listed := topology.Node{Store: &store, Instance: new(topology.Instance)}
	unlisted := topology.Node{Store: &store}
	empty := regions{5: {}}
	clean := state.RemovedHosts{"5": {ID: 5, Address: store.Address, Clean: true, Since: store.LastHeartbeat}}
	dirty := state.RemovedHosts{"5": {ID: 5, Address: store.Address}}

	running := advice.Works{5: {Job: "a", RunBy: "alice", Prunes: true}}
	interrupted := advice.Works{5: {Job: "a", Prunes: true}}
	rebuilding := advice.Works{5: {Job: "a", Rebuilds: true}}
	replaced := clustertest.Snapshot(store, cluster.Store{ID: 6, Address: store.Address})

	for _, test := range []struct {
		name string
		node topology.Node
		inv  Inventory
		want bool
	}{
		{"no Region is left", listed, Inventory{EarlyTombstones: empty}, true},
		{"one Region is left", listed, Inventory{EarlyTombstones: regions{5: {Regions: 1}}}, false},
		{"the Regions were not read", listed, Inventory{}, false},
		{"a job will prune it", listed, Inventory{EarlyTombstones: empty, Works: interrupted}, false},
		{"a rebuild keeps the node", listed, Inventory{EarlyTombstones: empty, Works: rebuilding}, false},
		{"only in PD", unlisted, Inventory{EarlyTombstones: empty}, true},
		{"a new store has its address", unlisted, Inventory{EarlyTombstones: empty, Snapshot: replaced}, false},
		{"clean host", unlisted, Inventory{EarlyTombstones: empty, Removed: clean}, false},
		{"running cleanup", unlisted, Inventory{EarlyTombstones: empty, Removed: dirty, Works: running}, false},
		{"interrupted cleanup", unlisted, Inventory{EarlyTombstones: empty, Removed: dirty, Works: interrupted}, true},
	} {
		test.inv.Topology = new(topology.Topology)
		test.inv.Snapshot = cmp.Or(test.inv.Snapshot, clustertest.Snapshot(store))

		if got := test.inv.describeDriftOf(test.node, "").Recommends(advice.Prune); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestMemberIsUpOnlyIfItWrites(t *testing.T) {
	snap := clustertest.Snapshot()
	snap.Health = append(snap.Health,
		cluster.MemberHealth{Name: "pd-2", Healthy: true}, cluster.MemberHealth{Name: "pd-3"})
	second := []string{"pd-2"}

	for _, test := range []struct {
		name   string
		member string
		probe  probe.PDStatus
		want   string
	}{
		{"leader", "pd-1", probe.PDStatus{}, "Up|L"},
		{"follower", "pd-2", probe.PDStatus{}, "Up"},
		{"rejects writes", "pd-2", probe.PDStatus{Unwritable: second}, string(pdhealth.ReadOnly)},
		{"slow writes", "pd-2", probe.PDStatus{TimedOut: second}, string(pdhealth.WriteTimeout)},
		{"behind a firewall", "pd-2", probe.PDStatus{Unreachable: second}, "Unreachable"},
		{"unhealthy", "pd-3", probe.PDStatus{}, "Down"},
		{"not a member", "pd-4", probe.PDStatus{}, "N/A"},
	} {
		inv := Inventory{Snapshot: snap, Probe: test.probe}
		if got := inv.memberStatus(&topology.Instance{Name: test.member}); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
