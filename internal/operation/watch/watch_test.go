package watch

import (
	"slices"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

func TestSelectLeaving(t *testing.T) {
	up := topology.Node{Store: &cluster.Store{ID: 1, State: cluster.Up}}
	offline := topology.Node{Store: &cluster.Store{ID: 2, State: cluster.Offline}}
	tombstone := topology.Node{Store: &cluster.Store{ID: 3, State: cluster.Tombstone}}

	for _, test := range []struct {
		name     string
		nodes    []topology.Node
		want     []cluster.StoreID
		wantKind failure.Kind
	}{
		{"all are removed", nil, nil, failure.None},
		{"all are Up", []topology.Node{up}, nil, failure.Refused},
		{"one is Up", []topology.Node{up, offline}, []cluster.StoreID{2}, failure.None},
		{"a Tombstone store can still have Regions", []topology.Node{tombstone}, []cluster.StoreID{3}, failure.None},
	} {
		leaving, err := selectLeaving(test.nodes, advice.ClusterArgs{Words: "prod"})
		if failure.KindOf(err) != test.wantKind {
			t.Errorf("%s: got the error %v, want kind %d", test.name, err, test.wantKind)
		}

		if got := session.StoreIDs(leaving); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
