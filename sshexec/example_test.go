package sshexec_test

import (
	"context"
	"errors"
	"fmt"

	"ebb/sshexec"
)

// This example uses the Local transport, so that it needs no server. With zero-value options, the
// pool logs in over SSH.
func Example() {
	ctx := context.Background()

	pool := sshexec.NewPool(sshexec.PoolOptions{Transport: sshexec.Local})
	defer pool.Close()

	login, err := pool.Connect(ctx, "127.0.0.1:22", false)
	if err != nil {
		fmt.Println(err)
		return
	}

	out, err := login.Run(ctx, sshexec.Cmd{Argv: []string{"echo", "$HOME is not expanded"}, ReadOnly: true})
	if err != nil {
		fmt.Println(err)
		return
	}

	fmt.Print(out)

	_, err = login.Run(ctx, sshexec.Cmd{Argv: []string{"false"}, ReadOnly: true})
	if exit, ok := errors.AsType[*sshexec.ExitError](err); ok {
		fmt.Println("exit status", exit.Status)
	}
	// Output:
	// $HOME is not expanded
	// exit status 1
}
