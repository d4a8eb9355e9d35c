package main

import (
	"context"
	"fmt"
	"net"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"

	"github.com/spf13/cobra"

	"ebb/playground/fault"
	"ebb/playground/local"
)

// Remote is what the commands fault and status call in the process of a playground.
type Remote struct {
	ctx        context.Context //nolint:containedctx // net/rpc passes none to its methods
	playground *local.Playground
}

// serve answers calls of Remote until the playground ends.
func serve(ctx context.Context, p *local.Playground) {
	if err := rpc.Register(&Remote{ctx: ctx, playground: p}); err != nil {
		panic(err) // its methods are of the wrong form
	}

	for {
		conn, err := p.Network.Accept()
		if err != nil {
			return
		}

		go jsonrpc.ServeConn(conn)
	}
}

// call calls a method of Remote in the playground that a command means.
func call(cmd *cobra.Command, method string, request, answer any) error {
	in, err := chosen(cmd)
	if err != nil {
		return err
	}

	if in.Control == "" {
		return fmt.Errorf("call playground %q: it is still starting", in.Name)
	}

	conn, err := net.Dial("tcp", in.Control)
	if err != nil {
		return fmt.Errorf("call playground %q: %w", in.Name, err)
	}
	defer conn.Close()

	stop := context.AfterFunc(cmd.Context(), func() { conn.Close() })
	defer stop()

	return jsonrpc.NewClient(conn).Call("Remote."+method, request, answer)
}

func newFaultCmd() *cobra.Command {
	cmd := fault.NewCommand(func(cmd *cobra.Command, order fault.Order) error {
		var note string
		err := call(cmd, "Fault", order, &note)
		fmt.Fprint(os.Stderr, note)

		return err
	})
	addNameFlag(cmd)

	return cmd
}

// Fault carries out an order, and answers with what there is to say about it.
func (r *Remote) Fault(order fault.Order, note *string) (err error) {
	*note, err = order.Do(r.ctx, r.playground)
	return err
}
