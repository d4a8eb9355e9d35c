package cmd

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/operation/fence"
)

// fenceOptions are the flags of the commands that fence stores.
type fenceOptions struct {
	changeOptions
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
		Long: `Stop failed stores, and verify that they cannot run again. A store that sends no
heartbeats to PD may still be running: its host may be disconnected, frozen or
about to restart.

ebb first verifies that the systemd unit and the directories on the host belong
to the store. It stops, disables and masks the unit. It then verifies that no
process uses the store's directories or listens on its ports, and that PD
receives no heartbeat during --observe. ebb refuses if a Region would lose its
majority. If ebb cannot verify the majority, the plan may only warn.

ebb refuses to fence a store that sends heartbeats; use ebb scale-in instead.
The exceptions are a removed store that has come back with its old data, and a
store whose disk hangs or may hang, which ebb kills immediately. Without -N, you
can select from the stores without heartbeats in a terminal.

Use --fence-hook to power off a host that does not respond. For the limits of
the hook, the results, and how to undo the fencing, see ebb help fencing.` +
			changeExitStatus(),
		Example: `  # Check whether a store can be fenced
  ebb fence prod -N 10.0.1.7:20160 --dry-run

  # Fence a store, and power off its host if the host does not respond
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
	registerSSHFlags(c, &o.SSH)
	o.registerHook(c)
}

func (o *fenceOptions) registerHook(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.hook, "fence-hook", "",
		"run `PROGRAM` to power off a host that does not respond (Pacemaker fence agent protocol)")
	f.DurationVar(&o.hookTimeout, "fence-hook-timeout", 2*time.Minute, "time out the fence hook after `DURATION`")
	f.DurationVar(&o.window, "observe", fence.DefaultWindow,
		"verify that PD receives no heartbeat for `DURATION`, at least 20s")
}

// validateFence checks --observe and --fence-hook.
func (o *fenceOptions) validateFence() error {
	if o.window < fence.MinWindow {
		return failure.InvalidInput.Wrap(
			fmt.Errorf("--observe %s is too short to verify that a store has stopped", o.window),
			"use at least 20s, because an election can take that long",
		)
	}

	if _, err := exec.LookPath(o.hook); err != nil && o.hook != "" { // fail before anything is changed
		return failure.InvalidInput.Wrap(fmt.Errorf("fence hook: %w", err), "specify an executable program")
	}

	return nil
}

func (o *fenceOptions) options(names []string) fence.Options {
	return fence.Options{
		Names:    names,
		Hook:     fence.Hook{Program: o.hook, Timeout: o.hookTimeout},
		Window:   o.window,
		Reporter: o.reporter,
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
		names, err := o.resolveNodeNames(ctx, env, r)
		if err != nil {
			return err
		}

		return do(ctx, r, o.options(names))
	})
}
