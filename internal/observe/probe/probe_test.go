package probe

import (
	"io"
	"slices"
	"testing"
	"time"

	"ebb/internal/analysis/machine"
	"ebb/internal/host"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

func TestMayHaveReturned(t *testing.T) {
	live := clustertest.TiKV(5)
	tombstone := clustertest.TiKV(5, clustertest.Tombstone)
	noLeaders := func(s *cluster.Store) { s.LeaderCount = 0 }
	removedAt := func(at time.Time) state.RemovedHosts { return state.RemovedHosts{"5": {ID: 5, Since: at}} }

	for _, test := range []struct {
		name               string
		store              cluster.Store
		hosts              state.RemovedHosts
		recovered, evicted []cluster.StoreID
		want               bool
	}{
		{name: "ordinary store", store: live},
		{name: "live after its removal", store: live, hosts: removedAt(live.StartTime), want: true},
		{name: "listed after an unsafe recovery", store: live, recovered: []cluster.StoreID{5}, want: true},
		{name: "last heartbeat at its removal", store: tombstone, hosts: removedAt(tombstone.LastHeartbeat)},
		{name: "a later heartbeat", store: tombstone, hosts: removedAt(tombstone.LastHeartbeat.Add(-1)), want: true},
		{name: "Tombstone without a record", store: tombstone},
		{name: "no leaders", store: clustertest.TiKV(5, noLeaders), want: true},
		{name: "evicted leaders", store: clustertest.TiKV(5, noLeaders), evicted: []cluster.StoreID{5}},
		{name: "leaving", store: clustertest.TiKV(5, noLeaders, clustertest.Offline)},
		{name: "dead", store: clustertest.TiKV(5, noLeaders, clustertest.Dead)},
		{name: "TiFlash", store: clustertest.TiFlash(5)},
	} {
		snap := &cluster.Snapshot{ReadAt: clustertest.Now, Recovered: test.recovered, EvictLeader: test.evicted}
		if got := mayHaveReturned(snap, test.hosts, &test.store); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

// Store 5 claims 30 replicas and 10 leaders of 100 Regions. A contradiction leads to the advice to fence it.
func TestClaimContradictsPD(t *testing.T) {
	type counts = map[cluster.StoreID]int

	claim := regionClaim{replicas: 30, leaders: 10}

	for _, test := range []struct {
		name           string
		leaders, peers counts
		want           bool
	}{
		{"all Regions have other leaders", counts{1: 100}, nil, true},
		{"PD lists a leader there", counts{1: 99, 5: 1}, nil, false},
		{"10 leaders are unknown", counts{1: 90}, nil, false},
		{"9 leaders are unknown", counts{1: 91}, nil, true},
		{"10 replicas are not listed", counts{1: 100}, counts{5: 20}, true},
		{"9 replicas are not listed", counts{1: 100}, counts{5: 21}, false},
	} {
		stats := &cluster.RegionStats{Regions: 100, LeaderCount: test.leaders, PeerCount: test.peers}
		if got := claim.contradicts(stats, 5); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestTiDBIsDownOnlyWithEvidence(t *testing.T) {
	for _, test := range []struct {
		name         string
		port         host.PortState
		isRegistered bool
		registryErr  error
		want         machine.State
	}{
		{"open port", host.PortOpen, false, nil, machine.Up},
		{"a firewall drops packets", host.PortSilent, true, nil, machine.Unreachable},
		{"a firewall rejects packets", host.PortClosed, true, nil, machine.Unreachable},
		{"silent and not registered", host.PortSilent, false, nil, machine.Down},
		{"silent, and the registry is unread", host.PortSilent, false, io.EOF, machine.Unknown},
		{"closed, and the registry is unread", host.PortClosed, false, io.EOF, machine.Down},
		{"the dial failed locally", host.PortUnknown, false, nil, machine.Unknown},
	} {
		if got := stateOfTiDB(test.port, test.isRegistered, test.registryErr); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestMemberNeedsItsHostAndItsProxy(t *testing.T) {
	topo := &topology.Topology{Instances: []topology.Instance{
		{Role: topology.RolePD, Name: "pd-a", ID: "a:2379", Host: "a", ManageHost: "ssh-a"},
		{Role: topology.RolePD, Name: "pd-b", ID: "b:2379", Host: "b", ManageHost: "ssh-b"},
	}}

	for _, test := range []struct {
		name        string
		member, url string
		want        []string
	}{
		{"behind a proxy", "pd-a", "http://proxy:2379", []string{"a", "ssh-a", "proxy"}},
		{"renamed", "other", "http://b:2379", []string{"b", "ssh-b", "b"}},
		{"the name outweighs the address", "pd-b", "http://a:2379", []string{"b", "ssh-b", "a"}},
		{"not in the topology", "other", "http://a:2381", []string{"a"}},
	} {
		if got := memberHosts(topo, test.member, []string{test.url}); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
