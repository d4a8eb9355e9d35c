package jq_test

import (
	"context"
	"fmt"

	"ebb/jq"
)

func ExampleProgram_Run() {
	program, err := jq.Compile(`.regions[] | select(.leader == null) | .id`, jq.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}

	document := `{"regions": [{"id": 2, "leader": {"store_id": 1}}, {"id": 9007199254740993}]}`

	for result, err := range program.Run(context.Background(), []byte(document)) {
		if err != nil {
			fmt.Println(err)
			return
		}

		fmt.Printf("%s\n", result)
	}
	// Output: 9007199254740993
}
