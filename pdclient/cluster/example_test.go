package cluster_test

import (
	"fmt"
	"time"

	"ebb/pdclient/cluster"
)

// A Region with three voters survives the loss of one store, but not of two.
func Example() {
	now := time.Now() // with a real cluster, use Snapshot.ReadAt
	stores := cluster.IndexStores([]cluster.Store{
		{ID: 1, LastHeartbeat: now},
		{ID: 2, LastHeartbeat: now},
		{ID: 3, LastHeartbeat: now},
	})
	peers := []cluster.Peer{{ID: 11, StoreID: 1}, {ID: 12, StoreID: 2}, {ID: 13, StoreID: 3}}
	region := &cluster.Region{ID: 10, Peers: peers, Leader: peers[0]}

	for _, lost := range []map[cluster.StoreID]bool{{3: true}, {2: true, 3: true}} {
		verdict := cluster.EvaluateLoss(region, stores, lost, now)
		fmt.Printf("%d lost: %s (%s)\n", len(lost), verdict.Safe, verdict.Reason)
	}
	// Output:
	// 1 lost: yes (keeps-majority)
	// 2 lost: no (no-majority)
}
