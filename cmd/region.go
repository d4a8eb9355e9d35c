package cmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/pdclient"
)

type regionOptions struct {
	selection
	queryOptions
	store uint64
}

func newRegionCommand(env *Env) *cobra.Command {
	var opts regionOptions
	c := &cobra.Command{
		Use:   "region [CLUSTER] [ID]",
		Short: "Print Regions as JSON, as pd-ctl does",
		Long: `Print all Regions, one Region, or those of a store. The JSON is PD's own. A list is
printed as {"regions":[...],"count":N}.

With --jq, each result is one line. A program that begins with .regions[] and reads
nothing else, such as those for pd-ctl, runs while Regions arrive, in constant memory.
Other programs get the whole document, up to 64 MiB.

All Regions are read in pages, in the order of their keys. This is no snapshot: a Region
that splits or merges meanwhile is printed once, as PD had it last. If keys belong to no
Region, or an answer breaks off, the output ends with an error.` +
			exitStatus(ExitDone, ExitFailed, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb region -u http://10.0.1.4:2379 1042
  ebb region prod --jq '.regions[] | select(any(.peers[]; .store_id == 4)) | .id'
  ebb region prod --store 4 --jq '.regions[].id'
  ebb region prod --arg s 4 --jq '.regions[] | select(.down_peers and .leader.store_id == ($s | tonumber)) | .id'
  ebb region prod --jq 'limit(3; .regions[])'`,
		Args: clusterAndID,
		RunE: func(c *cobra.Command, args []string) error { return runRegion(c.Context(), env, &opts, args) },
	}

	opts.registerCluster(c)
	opts.queryOptions.register(c)

	c.Flags().Uint64Var(&opts.store, "store", 0,
		"Regions with a peer on the store `ID`, also when PD has no record of it")

	return c
}

func runRegion(ctx context.Context, env *Env, opts *regionOptions, args []string) error {
	t, id, err := opts.prepare(env, &opts.clusterChoice, "Region", args)
	switch {
	case err != nil:
		return err
	case id != 0 && opts.store != 0:
		return &usageError{
			errors.New("an ID and --store cannot be given together"),
			"take one of them, and select the rest with --jq",
		}
	case id != 0:
		return opts.printRegion(ctx, env, t, id)
	case opts.store != 0:
		return opts.printList(ctx, env, t.pd.RawRegionsOfStore(ctx, cluster.StoreID(opts.store)))
	}

	return opts.printList(ctx, env, t.pd.RawRegions(ctx, pdclient.RegionScan{PageSize: rawPage}))
}

// splitID takes an id from the end of the arguments. A number is an id, any
// other word the name of a cluster.
func splitID(what string, args []string) (rest []string, id uint64, err error) {
	if len(args) == 0 {
		return nil, 0, nil
	}

	last := len(args) - 1
	id, err = strconv.ParseUint(args[last], 10, 64)
	switch {
	case err == nil && id != 0:
		return args[:last], id, nil
	case err != nil && last == 0 && strings.Trim(args[0], "0123456789") != "":
		return args, 0, nil
	}

	return nil, 0, &usageError{
		fmt.Errorf("%q is no id of a %s", args[last], what),
		"an id is a number above 0, behind the name of the cluster",
	}
}

// rawPage is the number of regions on a page. The text of some pages is held at
// once, and twice the size was not measurably faster.
const rawPage = 2048

func (o *regionOptions) printRegion(ctx context.Context, env *Env, t *target, id uint64) error {
	text, ok, err := t.pd.RawRegion(ctx, cluster.RegionID(id))
	switch {
	case errors.Is(err, pdclient.ErrPanicked):
		return &hintedError{fmt.Errorf("read Region %d: this version of PD panics over a Region without leader", id),
			fmt.Sprintf("look through all of them: ebb region %s --jq '.regions[] | select(.id == %d)'", t.flags, id)}
	case err != nil:
		return err
	case !ok:
		return &hintedError{fmt.Errorf("read Region %d: PD does not know it", id),
			"another Region can have merged with it; after a change of the PD leader, try again in a minute"}
	}

	return o.printObject(ctx, env, text)
}
