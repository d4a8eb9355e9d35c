package main

import (
	"context"
	"fmt"
	"net"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ebb/playground/fault"
	"ebb/playground/local"
	"ebb/playground/wait"
)

// Remote is the RPC service of a playground process. The fault, scale-out and status commands call it.
type Remote struct {
	ctx        context.Context //nolint:containedctx // net/rpc passes none to its methods
	playground *local.Playground
}

// serve serves Remote until the playground closes.
func serve(ctx context.Context, p *local.Playground) {
	if err := rpc.Register(&Remote{ctx: ctx, playground: p}); err != nil {
		panic(err) // a method has the wrong signature
	}

	for {
		conn, err := p.Network.Accept()
		if err != nil {
			return
		}

		go jsonrpc.ServeConn(conn)
	}
}

// callTimeout limits a call to a playground that hangs. It exceeds the timeouts of faults and of the start of a
// store, whose errors are more specific.
const callTimeout = 10 * time.Minute

// call calls a method of Remote in the playground that cmd selects.
func call(cmd *cobra.Command, method string, request, answer any) error {
	in, err := selectInstance(cmd)
	if err != nil {
		return err
	}

	if in.Control == "" {
		return fmt.Errorf("call playground %q: it is still starting", in.Name)
	}

	conn, err := net.DialTimeout("tcp", in.Control, time.Minute)
	if err != nil {
		return fmt.Errorf("call playground %q: %w", in.Name, err)
	}
	defer conn.Close()

	stop := context.AfterFunc(cmd.Context(), func() { conn.Close() })
	defer stop()

	return wait.Call(fmt.Sprintf("a response from playground %q", in.Name), callTimeout, func() error {
		return jsonrpc.NewClient(conn).Call("Remote."+method, request, answer)
	})
}

func newFaultCmd() *cobra.Command {
	cmd := fault.NewCommand(func(cmd *cobra.Command, order fault.Request) error {
		var note string
		err := call(cmd, "Fault", order, &note)
		fmt.Fprint(os.Stderr, note)

		return err
	})
	addNameFlag(cmd)

	return cmd
}

// Fault injects a fault and sets note to a message for the user.
func (r *Remote) Fault(order fault.Request, note *string) (err error) {
	*note, err = order.Inject(r.ctx, r.playground)
	return err
}
