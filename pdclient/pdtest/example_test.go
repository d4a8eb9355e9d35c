package pdtest_test

import (
	"context"
	"fmt"
	"log"

	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// The fake PD applies a request and then drops the connection. The client reads the outcome instead of
// sending the request again.
func ExampleStart() {
	pd := pdtest.Start(pdtest.V8_5, pdtest.Members(3))
	defer pd.Close()

	pd.AddStores(1, 2, 3, 4)
	pd.Inject(pdtest.Fault{On: "DELETE /store/4", LoseReply: true})

	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close()

	if err := client.DeleteStore(context.Background(), 4); err != nil {
		log.Print(err)
		return
	}

	store, _ := pd.Store(4)
	fmt.Println(store.State, pd.Writes())
	// Output: Offline [DELETE /store/4]
}
