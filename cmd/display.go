package cmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/failure"
	"ebb/internal/inventory"
	"ebb/internal/scalein"
	"ebb/internal/ui"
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
		Short:      "Show cluster nodes and scale-in progress",
		SuggestFor: []string{"list", "ls", "show", "status"},
		Long: `Show every node of the topology and every store in PD. "Pending Offline" is tiup's word
for what PD calls Offline. Below the table stands what is wrong, how far a scale-in has
come, and where the topology and PD differ. Disk is how full the disk of a store is. If the
terminal has no room for all nodes, it lists those that need attention, and the zones. During a
scale-in, "3 -> 2" shows how a zone is now, and how it will be afterwards.

--wide shows all nodes, and adds hosts, ports, directories and labels.` +
			readExitStatus(),
		Example: `  ebb display prod
  ebb display topology.yaml
  ebb display -u http://10.0.1.2:2379 -o json --jq '.nodes[] | select(.store.leaving) | .id'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringSliceVarP(&opts.roles, "role", "R", nil, "only nodes with these `ROLE`s, such as tikv")

	return c
}

func (o *displayOptions) run(ctx context.Context, env *Env, args []string) error {
	for _, role := range o.roles {
		if roles := topology.Roles(); !slices.Contains(roles, topology.Role(role)) {
			return failure.InvalidInput.Wrap(fmt.Errorf("unknown role %q", role), oneOfHint(roles))
		}
	}

	sess, err := o.open(env, args)
	if err != nil {
		return err
	}

	sess.WarnScaleOut()

	inv, pdErr := inventory.Collect(ctx, sess)
	if pdErr != nil && sess.Topology == nil {
		return pdErr
	}

	if inv.Snapshot != nil {
		sess.WarnReturnedStores(ctx)
		sess.WarnTruncatedTopology()
		defer noteUnfinishedJobs(ctx, sess)
		defer scalein.NoteThrottles(ctx, sess)
	}

	doc := render.NewDisplay(inv)

	if err := doc.Filter(&inv.Match, o.nodes, o.roles); err != nil && pdErr == nil {
		return err
	}

	err = o.show(ctx, env, doc, func(out *ui.Output) {
		if doc.Headline != "" {
			env.Streams.Err.Hang("", doc.Headline)
		}

		render.Display(out, doc)

		for _, note := range doc.Notes {
			env.printMessage(kindNote, "%s", note)
		}
	})
	if err != nil {
		return err
	}

	return pdErr
}
