package cmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/placement"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

func newTuneCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:        "tune",
		Short:      "Speed up a scale-in while queries stay fast",
		SuggestFor: []string{"limit", "limits", "speed", "store-limit"},
		Long: `PD moves 15 Regions a minute to each store by default, whatever the hardware. ebb tune
apply goes faster while all stores answer as usual. ebb scale-in --wait --tune does
the same from the beginning.

It starts at PD's own speed and measures how long writes take on each store. Then it
raises the store limits of the receivers step by step. If a store becomes slower, it
returns to PD's own speed, finds out whether the scale-in was the reason, and goes on.

PD knows only how long a store takes to write. Slower reads and queries that wait for
other reasons are not seen. Watch your application as well.

The limits are raised for 3 minutes at a time. If ebb is killed, PD returns to its own
speed by itself.` + exitStatus(ExitDone, ExitUsage),
		Example: "  ebb tune apply prod\n  ebb tune restore prod",
		Args:    noArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}

	c.AddCommand(newTuneApplyCommand(env), newTuneRestoreCommand(env))

	return c
}

// planSpeed finds out how fast the scale-ins that are running can be.
func (e *Env) planSpeed(ctx context.Context, t *target, snap *cluster.Snapshot) (*tune.Plan, error) {
	running, err := t.pd.Operators(ctx, "")
	if err != nil {
		return nil, err
	}

	leaving := diagnose.Leaving(snap)
	regions, err := placement.New(snap, nil, running).Read(ctx, t.pd, leaving)
	if err != nil {
		return nil, err
	}

	return tune.NewPlan(snap, leaving, regions), nil
}

type tuneApplyOptions struct {
	changeOptions
	waitOptions
	max bool
}

func newTuneApplyCommand(env *Env) *cobra.Command {
	opts := tuneApplyOptions{changeOptions: changeOptions{keepsTopology: true}}
	c := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Speed up a scale-in that is running",
		Long: `Go as fast as the stores can beside their queries, until the scale-in is finished. The
command keeps running: it watches the stores, and prints a line for each new speed.
Ctrl-C returns to PD's own speed, and the scale-in continues.

With --max, the scale-in goes as fast as disks and networks can, whatever the stores
answer meanwhile. That is for a cluster that is not in use.` + exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage,
			ExitCannotTell, ExitDeclined, ExitInProgress, ExitPartly, ExitUnreachable, ExitLocked, ExitCancelled,
			ExitInterrupted),
		Example: `  ebb tune apply prod
  ebb tune apply -t topology.yaml --max --timeout 2h --yes`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			r := newReporter(env, &opts.outputOptions)
			return r.end(runTuneApply(c.Context(), env, &opts, r, args))
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)
	opts.waitOptions.register(c)
	c.Flags().BoolVar(&opts.max, "max", false, "as fast as disks and networks can: for a cluster that is not in use")

	return c
}

func runTuneApply(ctx context.Context, env *Env, opts *tuneApplyOptions, r *reporter, args []string) error {
	if err := opts.checkConfirmable(env); err != nil {
		return err
	}

	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	nodes := t.leavingNodes(snap)
	if len(nodes) == 0 {
		return &codedError{
			&hintedError{
				errors.New("tune apply: no scale-in is running"),
				"start with: ebb scale-in " + t.flags + " --wait --tune",
			},
			ExitNo,
		}
	}

	plan, err := env.planSpeed(ctx, t, snap)
	if err != nil {
		return err
	}

	if err := r.plan(plan, func(o *ui.Output) error {
		return render.SpeedPlan(o, plan, t.speedText(snap, opts.max, plan.Limited()))
	}); err != nil {
		return err
	}

	apply, err := opts.ask(ctx, r, func() (bool, error) {
		return env.Prompter.Confirm(ctx, "Speed up the scale-in until it is finished?")
	})
	if err != nil || !apply {
		return err
	}

	verb := "tune apply"
	if opts.max {
		verb += " --max"
	}

	if err := env.begin(ctx, t, changeOf(verb, snap, nodes)); err != nil {
		return err
	}

	l := newLoop(r, t, snap, nodes)
	l.waitOptions = opts.waitOptions

	err = l.reach(ctx, goal{
		verb:        verb,
		destination: tombstone,
		later:       []move{unblocking, releasing},
		speed:       newTuner(env, t, r, snap, opts.max),
		resume:      runAgain,
	})
	if err == nil {
		l.sayRest()
	}

	return err
}

func newTuneRestoreCommand(env *Env) *cobra.Command {
	opts := changeOptions{keepsTopology: true}
	c := &cobra.Command{
		Use:   "restore [CLUSTER]",
		Short: "Return to PD's own speed",
		Long: `Return a scale-in to PD's own speed at once, whoever has raised it and from which
machine. The command that raised it goes on waiting and leaves the speed alone.` + exitStatus(ExitDone, ExitFailed,
			ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitPartly, ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: "  ebb tune restore prod\n  ebb tune restore -u http://10.0.1.1:2379 --dry-run",
		Args:    clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			r := newReporter(env, &opts.outputOptions)
			return r.end(runTuneRestore(c.Context(), env, &opts, r, args))
		},
	}

	opts.selection.registerCluster(c)
	opts.registerConfirm(c)

	return c
}

func runTuneRestore(ctx context.Context, env *Env, opts *changeOptions, r *reporter, args []string) error {
	if err := opts.checkConfirmable(env); err != nil {
		return err
	}

	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	keys := env.record(t, clusterIDOf(snap))
	raised, err := tune.ReadRaised(ctx, keys, env.Now())
	keys.tell()

	if err != nil {
		return &codedError{err, ExitCannotTell}
	}

	if raised == nil {
		r.line("nothing to restore: no run of ebb has raised the speed")
		return nil
	}

	r.line("%s has set the speed since %s: %s", raised.Actor, raised.Since.Local().Format(time.TimeOnly),
		render.Times(raised.Speed))

	apply, err := opts.ask(ctx, r, func() (bool, error) {
		return env.Prompter.Confirm(ctx, "Return to PD's own speed?")
	})
	if err != nil || !apply {
		return err
	}

	if err := env.begin(ctx, t, changeOf("tune restore", snap, t.leavingNodes(snap))); err != nil {
		return err
	}

	env.running.Note = fmt.Sprintf("was %s, set by %s", render.Times(raised.Speed), raised.Actor)
	ctx, end := lastly(ctx)
	defer end()

	if err = raised.Restore(ctx, keys, t.pd, snap); err == nil {
		r.line("PD's own speed is back")
	}

	return err
}

// speedText says in a plan what --tune is going to do. slow are the stores that limit the speed.
func (t *target) speedText(snap *cluster.Snapshot, unlimited bool, slow []cluster.StoreID) string {
	why := tune.OwnOnly(snap, unlimited)
	byHand := tune.Cannot(snap) != "" || !snap.TellsLatency()
	switch {
	case why != "" && byHand && len(slow) > 0 && snap.Members != nil && len(snap.Members.Leader.ClientURLs) > 0:
		own := tune.OwnLimit(snap, slow[0]).AddPeer
		return fmt.Sprintf("not raised: %s. By hand, and back to %.0f at the end: %s store limit %d %.0f add-peer",
			why, own, t.pdctl(snap.Members.Leader.ClientURLs[0]), slow[0], 2*own)
	case why != "":
		return "not raised: " + why
	case unlimited:
		return "as fast as disks and networks can; queries will be slower"
	}

	return "raised step by step, while write latency stays as usual"
}
