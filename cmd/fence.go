package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/topology"
)

// fenceOptions are the flags of the verbs that fence.
type fenceOptions struct {
	changeOptions
	session.SSHOptions
	hook        string
	hookTimeout time.Duration
	window      time.Duration
}

func newFenceCommand(env *Env) *cobra.Command {
	opts := fenceOptions{
		changeOptions: changeOptions{offer: chooseSilent("fence"), keepsTopology: true},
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
			changingStatus(),
		Example: `  ebb fence prod -N 10.0.1.7:20160 --dry-run
  ebb fence -t topology.yaml -N 10.0.1.7:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, func(ctx context.Context, l *loop) error {
				return l.reach(ctx, answeringFirst(decommission.VerbFence, fenced, opts.plan))
			})
		},
	}

	opts.register(c)

	return c
}

func (o *fenceOptions) register(c *cobra.Command) {
	o.changeOptions.register(c)
	registerSSHFlags(c, &o.SSHOptions)

	f := c.Flags()
	f.StringVar(&o.hook, "fence-hook", "",
		"`PROGRAM` that switches a machine off which does not answer (protocol of pacemaker's fence agents)")
	f.DurationVar(&o.hookTimeout, "fence-hook-timeout", 2*time.Minute, "longest run of the fence hook")
	f.DurationVar(&o.window, "observe", decommission.DefaultFenceWindow,
		"watch for `DURATION` that PD receives no heartbeat (at least 20s)")
}

// run checks the flags, finds the stores, and calls reach with their loop.
func (o *fenceOptions) run(
	c *cobra.Command, env *Env, args []string, reach func(context.Context, *loop) error,
) error {
	if o.window < decommission.MinFenceWindow {
		return failure.InvalidInput.Wrap(
			fmt.Errorf("--observe %s is too short to prove anything", o.window),
			"an election alone can take 20s",
		)
	}

	if _, err := exec.LookPath(o.hook); err != nil && o.hook != "" { // now, and not half way
		return failure.InvalidInput.Wrap(fmt.Errorf("fence hook: %w", err), "name an executable program")
	}

	return o.changeOptions.run(c, env, args, func(ctx context.Context, l *loop) error {
		if err := l.takeNamed(ctx); err != nil {
			return err
		}

		return reach(ctx, l)
	})
}

// plan looks at the machines of the stores, and proposes the change that fences them. Those whose hosts
// do not answer wait for the others.
func (o *fenceOptions) plan(ctx context.Context, l *loop, stores []*storeProgress) (*proposal, error) {
	f := o.fencing(ctx, l, stores)
	f.Returned = l.target.ReturnedStores(ctx)

	plan, err := f.PlanFence(ctx)

	if unanswered := f.Unanswered(); err == nil && len(unanswered) > 0 && len(unanswered) < len(stores) {
		for _, r := range unanswered {
			f.Fenced(r)

			waiting := l.store(r.StoreID)
			waiting.failed = change.Err(decommission.VerbFence, r.Checks)
			stores = without(stores, waiting)
		}

		return o.plan(ctx, l, stores)
	}

	watching := fmt.Sprintf("watching for %s that PD receives no heartbeat", o.window)

	// Of a store that is known to run, a watch would only say that it does.
	if err == nil && o.dryRun && plan.Err() == nil && !f.StopsAlive() {
		f.Say(watching)
		return nil, cmp.Or(f.Run(ctx), errDryRun)
	}

	return &proposal{
		question: l.env.yesOrNo(plan, "Fence "+cluster.StoresText(plan.StoreIDs())+"?"),
		plan:     plan,
		announce: watching,
		done:     l.advancing(stores, fenced),
	}, err
}

// fencing joins what fencing works with.
func (o *fenceOptions) fencing(ctx context.Context, l *loop, stores []*storeProgress) *decommission.Fencing {
	e, t := l.env, l.target
	site, _ := l.site(ctx, &o.SSHOptions) // without the record, PD says where a removed store is

	return &decommission.Fencing{
		Site:   site,
		Nodes:  nodesOf(stores),
		Dial:   e.ProbePort,
		Living: t.LiveAddresses(idsOf(l.stores)...),
		Hook:   o.hook,
		Named:  strings.FieldsFunc(strings.Join(o.nodes, ","), func(r rune) bool { return r == ',' || r == ' ' }),
		Window: o.window,

		SwitchOff: func(ctx context.Context, machine string, s *cluster.Store) error {
			return o.switchOff(ctx, e, machine, s)
		},
		Occupants: func(
			ctx context.Context, snap *cluster.Snapshot, n *topology.Node, fenced []cluster.StoreID,
		) decommission.Occupants {
			return t.Occupants(ctx, site, snap, session.MachineNames(n), fenced)
		},
		Losses: func(
			ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID, judge decommission.LossJudge,
		) *decommission.Losses {
			losses := decommission.ScanLosses(snap, ids, judge, t.AllRegions(ctx))
			losses.Settle(ctx, snap, t.PD.ReportedEmpty)
			losses.Unreached = t.PartitionedStores(ctx, snap, losses.CountsOn())

			return losses
		},
		Fenced: func(r *decommission.FenceReport) {
			l.report.show(
				render.Event{Type: "fence", Fence: r},
				func(o *ui.Output) { render.Fence(o, r) })
		},
	}
}

// switchOff runs the hook by the protocol of pacemaker's fence agents (FenceAgentAPI): key=value
// lines on standard input, and an exit status, where 0 says that the machine is off. "port" and
// "plug" are the older and the newer name of one key.
func (o *fenceOptions) switchOff(ctx context.Context, env *Env, machine string, s *cluster.Store) error {
	// A line break would add keys of its own, and so make the hook switch off another machine.
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if machine == "" || s.Address == "" || strings.ContainsFunc(machine+s.Address, unprintable) {
		return fmt.Errorf("%s was not run: %q at %q is no value for a fence agent",
			o.hook, machine, s.Address)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, o.hookTimeout,
		errors.New("not done after "+o.hookTimeout.String()))
	defer cancel()

	c := exec.CommandContext(ctx, o.hook)
	c.WaitDelay = time.Second // for children that hold its output open
	c.Stdin = strings.NewReader(fmt.Sprintf(
		"action=off\nnodename=%s\nport=%[1]s\nplug=%[1]s\nstore_id=%d\nstore_address=%s\n",
		machine, s.ID, s.Address))

	out, err := c.CombinedOutput()
	if err == nil {
		return nil
	}

	// The output is in no error: errors go into the record, and a hook may print its passwords.
	const most = 400
	if text := strings.TrimSpace(string(out)); text != "" {
		env.noteUnlogged(o.hook + " printed:\n" + text[max(len(text)-most, 0):])
	}

	return fmt.Errorf("run %s: %w", o.hook, cmp.Or(context.Cause(ctx), err))
}
