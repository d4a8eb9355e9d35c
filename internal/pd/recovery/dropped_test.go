package recovery

import (
	"strings"
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

func TestOfflineAdviceOmitsCancelledStores(t *testing.T) {
	t.Parallel()

	// Store 5 only keeps its offline mark. Store 8 was also cancelled once, but the topology no longer has it.
	dropped := newDroppedSet([]topology.Node{
		{Store: &cluster.Store{ID: 5, State: cluster.Up}, Instance: &topology.Instance{Offline: true}},
		{Store: &cluster.Store{ID: 6, State: cluster.Offline}},
		{Store: &cluster.Store{ID: 7, State: cluster.Up}},
		{Store: &cluster.Store{ID: 8, State: cluster.Up}},
	}, map[cluster.StoreID]*job.Protection{5: {}, 8: {}})

	for id, want := range map[cluster.StoreID]string{
		5: "ebb cancel-offline -N 5",
		7: "ebb pd resume --offline 7,8",
		8: "ebb pd resume --offline 7,8",
	} {
		if got := dropped.advise(&session.Session{Conn: new(session.Conn)}, id).String(); !strings.Contains(got, want) {
			t.Errorf("the advice for store %d is %q, want it to contain %q", id, got, want)
		}
	}
}
