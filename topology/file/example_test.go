package file_test

import (
	"fmt"

	"ebb/topology/file"
)

func ExampleLoad() {
	f, err := file.Load("../../examples/topologies/small.yaml")
	if err != nil {
		fmt.Println(err)
		return
	}

	fmt.Println(len(f.Topology.Stores()), "stores")
	// Output: 4 stores
}
