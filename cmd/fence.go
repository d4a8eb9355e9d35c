package cmd

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/fence"
	"ebb/internal/reconcile"
	"ebb/internal/session"
)

// fenceOptions are the flags of the commands that fence stores.
type fenceOptions struct {
	changeOptions
	session.SSHOptions
	hook        string
	hookTimeout time.Duration
	window      time.Duration
}

func newFenceCommand(env *Env) *cobra.Command {
	opts := fenceOptions{
		changeOptions: changeOptions{picker: newSilentStorePicker("fence"), keepsTopology: true},
	}
	c := &cobra.Command{
		Use:        "fence [CLUSTER] -N NODE[,NODE]",
		Short:      "Stop and mask failed stores so they cannot restart",
		SuggestFor: []string{"isolate", "mask"},
		Long: `A store that sends no heartbeats to PD can still be running: its host may be cut
off, hang, or come back. fence proves that the store is stopped. It checks that the
host is the store's (unit, directories), and stops, disables and masks the
unit. Then no process may use the store's directories, nothing may listen on its
ports, and PD must receive no heartbeat for a while.

A store that can still be running is stopped only if every Region keeps its majority.

--fence-hook is for hosts that do not answer. ebb does not call it if another store or a
PD runs on the host, a store can be restarting there, or a Region needs any store on the
host. If the topology does not have the store, -N must name its address. Afterwards, the
host must not answer.

The result for each store is FENCED, FENCED-BY-HOOK, ALIVE (exit 3) or
UNREACHABLE-NOT-FENCED (exit 5): a host that does not answer can still run the store.
The other stores are fenced first, and ebb then tries that host again (else exit 8).
Where a store cannot run anyway, the result is "nothing to stop" (in JSON: FENCED).
With --dry-run nothing is changed; a store that can be fenced is FENCEABLE in JSON.
Stores that send heartbeats are refused, except one that was removed and is back with its
old data. Take the others offline with ebb scale-in. Without -N, a terminal offers the
stores without heartbeats to choose from.

To undo it, unless the store was removed since, run on its host as root:
  systemctl unmask UNIT
  mv /etc/systemd/system/UNIT.ebb-fenced /etc/systemd/system/UNIT
  systemctl daemon-reload && systemctl enable --now UNIT` +
			changeExitStatus(),
		Example: `  ebb fence prod -N 10.0.1.7:20160 --dry-run
  ebb fence -t topology.yaml -N 10.0.1.7:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, fence.Run)
		},
	}

	opts.register(c)

	return c
}

func (o *fenceOptions) register(c *cobra.Command) {
	o.changeOptions.register(c)
	registerSSHFlags(c, &o.SSHOptions)
	o.registerHook(c)
}

func (o *fenceOptions) registerHook(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.hook, "fence-hook", "",
		"`PROGRAM` that switches a machine off which does not answer (protocol of pacemaker's fence agents)")
	f.DurationVar(&o.hookTimeout, "fence-hook-timeout", 2*time.Minute, "longest run of the fence hook")
	f.DurationVar(&o.window, "observe", fence.DefaultWindow,
		"watch for `DURATION` that PD receives no heartbeat (at least 20s)")
}

// validateFence checks --observe and --fence-hook.
func (o *fenceOptions) validateFence() error {
	if o.window < fence.MinWindow {
		return failure.InvalidInput.Wrap(
			fmt.Errorf("--observe %s is too short to prove anything", o.window),
			"an election alone can take 20s",
		)
	}

	if _, err := exec.LookPath(o.hook); err != nil && o.hook != "" { // fail before anything is changed
		return failure.InvalidInput.Wrap(fmt.Errorf("fence hook: %w", err), "name an executable program")
	}

	return nil
}

func (o *fenceOptions) options(names []string) fence.Options {
	return fence.Options{
		Names:  names,
		Hook:   fence.Hook{Program: o.hook, Timeout: o.hookTimeout},
		Window: o.window,
		SSH:    &o.SSHOptions,
	}
}

// run validates the flags, resolves the names of the stores, and calls do.
func (o *fenceOptions) run(
	c *cobra.Command, env *Env, args []string, do func(context.Context, *reconcile.Reconciler, fence.Options) error,
) error {
	if err := o.validateFence(); err != nil {
		return err
	}

	return o.changeOptions.run(c, env, args, func(ctx context.Context, r *reconcile.Reconciler) error {
		names, err := o.resolveNodeNames(ctx, env, r.Session())
		if err != nil {
			return err
		}

		return do(ctx, r, o.options(names))
	})
}
