package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/placement"
	"ebb/internal/ui"
	"ebb/pdclient"
)

type explainOptions struct {
	selection
	outputOptions
}

func newExplainCommand(env *Env) *cobra.Command {
	var opts explainOptions
	c := &cobra.Command{
		Use:   "explain REGION [CLUSTER] [-N NODE]",
		Short: "Explain why a Region is still on a store",
		Long: `Show what keeps one Region on the store that it should leave: its peers and their
stores, what PD does with it now, and which stores PD could move it to, with the
reason against each of the others.

-N asks about another store. One that is Up is judged as if it were scaled in now.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb explain 4711 prod
  ebb explain 4711 -u http://10.0.1.2:2379 -N 5 -o json --jq '.stores[].candidates[]'`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error { return runExplain(c.Context(), env, &opts, args) },
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)

	return c
}

// parse tells the region from the name of the cluster.
func (o *explainOptions) parse(args []string) (cluster.RegionID, []string, error) {
	switch {
	case len(args) == 0:
		return 0, nil, &usageError{errors.New("no Region given"), "name its id: ebb explain REGION"}
	case len(args) > 2:
		return 0, nil, &usageError{
			errors.New("want a Region and a cluster: " + strings.Join(args, " ")), "see ebb explain --help",
		}
	}

	for i := range args {
		// The cluster may come first, as with the other commands.
		if id, err := strconv.ParseUint(args[i], 10, 64); err == nil && id > 0 {
			return cluster.RegionID(id), append(args[:i:i], args[i+1:]...), nil
		}
	}

	return 0, nil, &usageError{
		fmt.Errorf("%q is no Region id", args[0]),
		"Region ids are numbers; ebb diagnose names those that are stuck",
	}
}

func runExplain(ctx context.Context, env *Env, opts *explainOptions, args []string) error {
	id, args, err := opts.parse(args)
	if err != nil {
		return err
	}

	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	r, err := readRegion(ctx, t, id)
	if err != nil {
		return err
	}

	stores, err := opts.storesFor(t, snap, &r)
	if err != nil {
		return err
	}

	ev, err := evidenceOf(ctx, env, t, snap, diagnose.CollectOptions{Stores: stores, Region: &r})
	if err != nil {
		return err
	}

	report := diagnose.Run(ev)
	doc := render.NewExplain(report, snap, &r, placement.New(snap, stores, ev.Running), stores)
	addOperators(ctx, t, ev, doc)
	err = opts.show(ctx, env, doc, func(o *ui.Output) error { return doc.Write(o) })

	hint := ""
	if len(doc.Causes) > 0 && doc.Causes[0].Result == doc.Result {
		hint = doc.Causes[0].Hint()
	}

	return errors.Join(err,
		opts.told(resultError(doc.Result, fmt.Sprintf("explain Region %d: %s", id, doc.Headline), hint)))
}

// storesFor are the stores that the region is to leave: those of -N, or of its peers
// those that PD wants elsewhere.
func (o *explainOptions) storesFor(t *target, snap *cluster.Snapshot, r *cluster.Region) ([]cluster.StoreID, error) {
	if len(o.nodes) > 0 {
		nodes, err := t.stores(snap, o.nodes)
		return storeIDs(nodes), err
	}

	var ids []cluster.StoreID
	for _, p := range r.Peers {
		if s := snap.Store(p.StoreID); s != nil && s.Leaving() {
			ids = append(ids, p.StoreID)
		}
	}

	return ids, nil
}

func readRegion(ctx context.Context, t *target, id cluster.RegionID) (cluster.Region, error) {
	r, ok, err := t.pd.Region(ctx, id)
	if errors.Is(err, pdclient.ErrPanicked) { // over a Region without leader; lists are fine
		r, ok, err = listedRegion(ctx, t, id)
	}

	switch {
	case err != nil:
		return r, fmt.Errorf("explain Region %d: %w", id, err)
	case !ok:
		return r, &codedError{
			&hintedError{
				fmt.Errorf("explain Region %d: PD does not know it", id),
				"another Region can have merged with it; after a change of the PD leader, try again in a minute",
			},
			ExitCannotTell,
		}
	}

	return r, nil
}

// listedRegion looks for a region in PD's list of all.
func listedRegion(ctx context.Context, t *target, id cluster.RegionID) (cluster.Region, bool, error) {
	for r, err := range t.pd.Regions(ctx, pdclient.RegionScan{}) {
		if err != nil || r.ID == id {
			return r, err == nil, err
		}
	}

	return cluster.Region{}, false, nil
}

// addOperators adds what PD does with the region now, or did last.
func addOperators(ctx context.Context, t *target, ev *diagnose.Evidence, doc *render.Explain) {
	if at := slices.IndexFunc(ev.Running, func(op cluster.Operator) bool {
		return op.RegionID == doc.Region.ID
	}); at >= 0 {
		doc.Operator = &ev.Running[at]
	} else if op, ok, err := t.pd.Operator(ctx, doc.Region.ID); err == nil && ok {
		doc.LastOperator = &op
	}
}
