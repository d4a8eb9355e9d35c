// Find-orphans lists the peers that Regions have on removed stores. It changes nothing.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"ebb/operators"
	"ebb/pdclient"
	"ebb/topology/file"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: find-orphans CLUSTER|TOPOLOGY-FILE")
	}

	f, err := file.LoadCluster(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	pd, err := pdclient.New(pdclient.Config{
		Endpoints: f.Topology.PDEndpoints(),
		TLS:       pdclient.TLSConfig{CACert: f.TLS.CA, Cert: f.TLS.Cert, Key: f.TLS.Key},
	})
	if err != nil {
		log.Fatal(err)
	}

	orphans, err := operators.FindOrphans(context.Background(), pd)
	if err != nil {
		log.Fatal(err)
	}

	for _, o := range orphans {
		fmt.Printf("Region %d has a peer on store %d: %s: %s\n", o.RegionID, o.StoreID, o.Verdict, o.Text)
	}
}
