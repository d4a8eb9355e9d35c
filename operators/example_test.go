package operators_test

import (
	"context"
	"fmt"

	"ebb/operators"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func ExampleFindOrphans() {
	// An in-memory PD with one Region, of which one peer is on a store that PD has lost.
	pd := pdtest.Start(pdtest.V8_5)
	defer pd.Close()

	pd.AddStores(1, 2, 3)
	pd.AddRegions(1, 1, 2, 3)
	pd.DropStore(3)

	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Close()

	orphans, err := operators.FindOrphans(context.Background(), client)
	if err != nil {
		fmt.Println(err)
		return
	}

	for _, o := range orphans {
		fmt.Printf("Region %d, store %d: %s (%s)\n", o.RegionID, o.StoreID, o.Verdict, o.Reason)
	}
	// Output: Region 1000, store 3: safe (keeps-majority)
}
