package topology_test

import (
	"fmt"

	"ebb/topology"
)

const exampleTopology = `pd_servers:
  - host: 10.0.1.1
tikv_servers:
  - host: 10.0.1.2 # rack 1
  - host: 10.0.1.3 # rack 2
`

func ExampleParse() {
	t, err := topology.Parse("topology.yaml", []byte(exampleTopology))
	if err != nil {
		fmt.Println(err)
		return
	}

	fmt.Println(t.PDEndpoints())

	for _, store := range t.Stores() {
		fmt.Println(store.ID, store.Unit, store.DataDirs)
	}
	// Output:
	// [http://10.0.1.1:2379]
	// 10.0.1.2:20160 tikv-20160.service [/home/tidb/deploy/tikv-20160/data]
	// 10.0.1.3:20160 tikv-20160.service [/home/tidb/deploy/tikv-20160/data]
}

func ExampleRemove() {
	edited, _, err := topology.Remove("topology.yaml", []byte(exampleTopology), []string{"10.0.1.3:20160"})
	if err != nil {
		fmt.Println(err)
		return
	}

	fmt.Printf("%s", edited)
	// Output:
	// pd_servers:
	//   - host: 10.0.1.1
	// tikv_servers:
	//   - host: 10.0.1.2 # rack 1
}
