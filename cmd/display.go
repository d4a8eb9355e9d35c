package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/display"
	"ebb/internal/observe/probe"
	"ebb/internal/operation/throttle"
	"ebb/internal/x/lists"
	"ebb/topology"
)

type displayOptions struct {
	selection
	outputOptions
	roles []string
}

func newDisplayCommand(env *Env) *cobra.Command {
	var opts displayOptions
	c := &cobra.Command{
		Use:        "display [CLUSTER]",
		Short:      "Show nodes, unfinished jobs and scale-in progress",
		SuggestFor: []string{"job", "jobs", "list", "ls", "queue", "show", "status"},
		Long: `Show all nodes in the topology and all stores in PD. "Pending Offline" is tiup's
name for the state that PD calls Offline. The Disk column is the disk usage of
the store.

While a store has failed, the first line counts the Regions that lack live
replicas.

One note names the stores that ebb has removed, while PD keeps their Tombstone
records. "Removed (not cleaned)" means that a host still needs ebb prune, and
"Removed (files left)" that --cleanup=never has left its files.

The unfinished jobs follow the table. A job is an approved plan of scale-in,
prune or force-remove. ebb shows who approved it, whether a process runs it, and
what each store waits for. For past removals, run ebb audit.

At the end, ebb reports problems, the progress of any scale-in, and
differences between the topology and PD. To find out whether a slow store is
overloaded or its disk hangs, run ebb diagnose.

If the nodes do not fit in the terminal, ebb shows only those that need
attention, and a summary of each zone. During a scale-in, "3 -> 2" gives the
values of a zone now and after the scale-in.

--wide shows all nodes, and adds hosts, ports, directories and labels.` +
			readExitStatus(ExitInconclusive),
		Example: `  # Show a tiup cluster
  ebb display prod

  # Show the cluster of a topology file
  ebb display topology.yaml

  # List the nodes that are being scaled in
  ebb display -u http://10.0.1.2:2379 -o json --jq '.nodes[] | select(.store.progress) | .id'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringSliceVarP(&opts.roles, "role", "R", nil, "show only nodes with these `ROLES`, such as tikv")

	return c
}

func (o *displayOptions) run(ctx context.Context, env *Env, args []string) error {
	for _, role := range o.roles {
		if roles := topology.Roles(); !slices.Contains(roles, topology.Role(role)) {
			return failure.InvalidInput.Wrap(fmt.Errorf("unknown role %q", role), "%s", oneOfHint(roles))
		}
	}

	sess, err := o.open(env, args)
	if err != nil {
		return err
	}

	sess.WarnScaleOut()

	inv, sess, pdErr := display.Collect(ctx, sess)
	if inv.Snapshot == nil && sess.Topology == nil {
		return pdErr
	}

	doc := render.NewListing(inv)

	if inv.Snapshot != nil {
		doc.Limits = inv.Limits.Statuses()

		probe.WarnReturnedStoresOnRecord(ctx, sess)
		sess.WarnTruncatedTopology()
		defer throttle.NoteLimits(sess, doc.Limits)
	}

	if o.isJSON() { // the session has printed the warning
		doc.Notes = append(lists.Map(sess.RestoreNotes(), advice.Text), doc.Notes...)
	}

	if err := doc.Filter(&inv.Match, o.nodes, o.roles); err != nil && inv.Snapshot != nil {
		return err
	}

	err = o.show(ctx, env, doc, func(out *ui.Output) {
		render.Replicas(env.Streams.Err, doc.Replicas)

		for _, rebuild := range doc.Rebuilds { // its job has the command that continues it
			env.Streams.Err.Hang("", render.Sentence(rebuild.String()))
		}

		if doc.Headline != "" {
			env.Streams.Err.Hang("", doc.Headline)
		}

		if len(o.nodes) == 0 && !out.IsWide() {
			doc.OmitRemoved()
		}

		render.Display(out, doc)
		render.Jobs(out, doc.Jobs, sess.Now())

		for _, note := range doc.Notes {
			env.printMessage(kindNote, "%s", note)
		}
	})

	return cmp.Or(err, pdErr)
}
