package pdclient_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// startPD starts a fake PD with four stores and eight Regions.
func startPD() *pdtest.PD {
	pd := pdtest.Start(pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(8, 1, 2, 3, 4)

	return pd
}

// List the stores of a cluster.
func Example() {
	pd := startPD()
	defer pd.Close()

	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close()

	snapshot, err := client.Snapshot(context.Background())
	if err != nil {
		log.Print(err)
		return
	}

	for _, store := range snapshot.Stores {
		fmt.Println(store.ID, store.Address, store.StateName, store.RegionCount)
	}
	// Output:
	// 1 10.0.1.1:20160 Up 6
	// 2 10.0.1.2:20160 Up 6
	// 3 10.0.1.3:20160 Up 6
	// 4 10.0.1.4:20160 Up 6
}

// Find the Regions that have a peer on a store that PD has removed.
func ExampleClient_Regions() {
	pd := startPD()
	defer pd.Close()

	pd.EditRegion(1002, func(r *cluster.Region) { r.Peers[2].StoreID = 9 })

	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close()

	ctx := context.Background()

	list, _, err := client.Stores(ctx)
	if err != nil {
		log.Print(err)
		return
	}

	stores := cluster.IndexStores(list)

	for region, err := range client.Regions(ctx, pdclient.RegionScan{}) {
		if err != nil {
			log.Print(err)
			return
		}

		for _, peer := range region.Peers {
			if stores[peer.StoreID].Gone() {
				fmt.Printf("Region %d has an orphan peer on store %d\n", region.ID, peer.StoreID)
			}
		}
	}
	// Output: Region 1002 has an orphan peer on store 9
}

// A write whose response is lost is not sent again. The caller must read the state to learn the outcome.
func ExampleErrOutcomeUnknown() {
	pd := startPD()
	defer pd.Close()

	pd.Inject(pdtest.Fault{On: "POST /config", LoseReply: true})

	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close()

	err = client.SetConfig(context.Background(), map[string]any{"schedule.replica-schedule-limit": 128})
	fmt.Println("outcome unknown:", errors.Is(err, pdclient.ErrOutcomeUnknown))
	fmt.Println("PD received:", pd.Writes())
	// Output:
	// outcome unknown: true
	// PD received: [POST /config]
}
