package audit

import (
	"slices"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/observe/sampling"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

func TestOutcomeOfStore(t *testing.T) {
	type (
		stores  = []cluster.Store
		outcome struct {
			state        job.Removal
			isUnfinished bool
		}
	)

	tombstone := clustertest.TiKV(5, clustertest.Tombstone)
	clean := state.RemovedHost{ID: 5, Address: tombstone.Address, Clean: true, Since: tombstone.LastHeartbeat}
	returned := tombstone
	returned.LastHeartbeat = clean.Since.Add(time.Second)

	var none state.RemovedHost

	for _, test := range []struct {
		name   string
		stores stores
		host   state.RemovedHost
		want   outcome
	}{
		{"Up despite a record", stores{{ID: 5}}, clean, outcome{state: "Up"}},
		{"Offline", stores{{ID: 5, State: cluster.Offline}}, none, outcome{state: "Offline", isUnfinished: true}},
		{"not pruned", stores{tombstone}, none, outcome{state: "Tombstone", isUnfinished: true}},
		{"replaced", stores{tombstone, {ID: 6, Address: tombstone.Address}}, none, outcome{state: "Tombstone"}},
		{"cleaned", stores{tombstone}, clean, outcome{state: "Removed"}},
		{"cleaned and dropped by PD", nil, clean, outcome{state: "Removed"}},
		{"heartbeat after the cleanup", stores{returned}, clean, outcome{state: job.RemovalNotCleaned, isUnfinished: true}},
		{"unfinished cleanup", nil, state.RemovedHost{ID: 5, Address: tombstone.Address}, outcome{state: job.RemovalNotCleaned, isUnfinished: true}},
		{"abandoned", nil, state.RemovedHost{ID: 5, Address: tombstone.Address, Abandoned: true}, outcome{state: job.RemovalFilesLeft}},
		{"dropped by another tool", nil, none, outcome{state: "not in PD"}},
	} {
		undo := state.UndoRecords{5: {Address: tombstone.Address}}
		s := storeHistories(clustertest.Snapshot(test.stores...), nil, nil, undo, state.RemovedHosts{"5": test.host})[0]

		if got := (outcome{s.State, s.IsUnfinished()}); got != test.want {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
	}
}

func TestSampledScaleInEndsWithItsStore(t *testing.T) {
	for _, test := range []struct {
		name string
		snap *cluster.Snapshot
		want bool // still in progress
	}{
		{"PD was not read", nil, true},
		{"Offline", clustertest.Snapshot(clustertest.TiKV(5, clustertest.Offline)), true},
		{"Up", clustertest.Snapshot(clustertest.TiKV(5)), false},
		{"Tombstone", clustertest.Snapshot(clustertest.TiKV(5, clustertest.Tombstone)), false},
		{"not in PD", clustertest.Snapshot(), false},
	} {
		h := new(History)
		h.AddScaleIns([]*sampling.ScaleIn{{StoreID: 5, Result: sampling.ScalingIn}}, test.snap, time.Time{})

		if got := h.ScaleIns[0].Result == sampling.ScalingIn; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestFilter(t *testing.T) {
	hosts := []state.RemovedHost{
		{ID: 1, Address: "a:20160"}, {ID: 2, Address: "a:20160"}, {ID: 3, Address: "a:20161"},
		{Address: "b:20160"}, {Address: "c:20160"},
	}

	for _, test := range []struct {
		name   string
		filter string
		want   []cluster.StoreID
	}{
		{"store ID", "2", []cluster.StoreID{2}},
		{"reused address", "a:20160", []cluster.StoreID{1, 2}},
		{"host", "a", []cluster.StoreID{1, 2, 3}},
		{"status port", "a:20180", []cluster.StoreID{1, 2, 3}},
		{"one of two nodes without an ID", "b:20160", []cluster.StoreID{0}},
		{"unknown name", "d", nil},
	} {
		h := History{Hosts: slices.Clone(hosts)}
		h.Filter([]string{test.filter}, nil)

		got := lists.Map(h.Hosts, func(h state.RemovedHost) cluster.StoreID { return h.ID })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
