package prune

import (
	"slices"
	"strings"
	"testing"

	"ebb/internal/host/hosttest"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Store 4 is clean and outside the plan, as after a cancellation that came before the edit of the topology.
func TestRecordsStayWhileTopologyHasCleanStore(t *testing.T) {
	const listed = "tikv_servers: [{host: 10.0.0.4}]"

	for _, tt := range []struct {
		name, opened, current string
		want                  []cluster.StoreID
	}{
		{name: "listed", opened: listed, current: listed, want: []cluster.StoreID{4}},
		{
			name: "listed under another name", opened: "tikv_servers: [{host: tikv4}]", current: "tikv_servers: [{host: tikv4}]", want: []cluster.StoreID{4},
		},
		{name: "removed meanwhile", opened: listed, current: "tikv_servers: [{host: 10.0.0.1}]", want: nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newFixture(hosttest.NewBench(t))
			p.Cluster.Snap = clustertest.Snapshot(p.AllStores...)
			p.Cluster.Removed["4"] = state.RemovedHost{ID: 4, Clean: true, Since: clustertest.Now}

			p.Cluster.Topology = p.ParseTopology(tt.opened)
			p.Cluster.Topology.Stores()[0].KnownAs = hosttest.TiKVAddress
			p.Cluster.ReloadTopology = func() *topology.Topology { return p.ParseTopology(tt.current) }

			if got := p.listedTombstones(p.AllStores); !slices.Equal(got, tt.want) {
				t.Errorf("listedTombstones = %v, want %v", got, tt.want)
			}

			removable, stay := p.CanRemoveTombstones()
			if removable != (tt.want == nil) || strings.Contains(stay.String(), "ebb prune prod -N 4") == removable {
				t.Errorf("CanRemoveTombstones = %v, %q", removable, stay)
			}
		})
	}
}
