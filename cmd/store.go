package cmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/pdclient"
)

type storeOptions struct {
	selection
	queryOptions
}

func newStoreCommand(env *Env) *cobra.Command {
	var opts storeOptions
	c := &cobra.Command{
		Use:   "store [CLUSTER] [ID]",
		Short: "Print stores as JSON, as pd-ctl does",
		Long: `Print all stores or one of them. The JSON is PD's own. The list is printed as
{"stores":[...],"count":N}. With --jq, each result is one line.

Unlike pd-ctl, the list includes Tombstone stores. To leave them out, use
select(.store.state_name != "Tombstone").` +
			exitStatus(ExitDone, ExitFailed, ExitUsage, ExitUnreachable, ExitInterrupted),
		Example: `  ebb store -u http://10.0.1.4:2379 4
  ebb store prod --jq '.stores[] | {id: .store.id, state: .store.state_name, regions: .status.region_count}'
  ebb store prod -r --jq '.stores[].store.address'`,
		Args: clusterAndID,
		RunE: func(c *cobra.Command, args []string) error { return runStore(c.Context(), env, &opts, args) },
	}

	opts.registerCluster(c)
	opts.queryOptions.register(c)

	return c
}

func runStore(ctx context.Context, env *Env, opts *storeOptions, args []string) error {
	t, id, err := opts.prepare(env, &opts.clusterChoice, "store", args)
	if err != nil {
		return err
	}

	if id == 0 {
		return opts.printList(ctx, env, t.pd.RawStores(ctx))
	}

	text, err := t.pd.RawStore(ctx, cluster.StoreID(id))
	if errors.Is(err, pdclient.ErrNotFound) {
		return &hintedError{
			fmt.Errorf("store %d: PD does not know it: %w", id, err),
			"PD can have removed a Tombstone store; list the ids with: ebb display " + t.flags,
		}
	}

	if err != nil {
		return err
	}

	return opts.printObject(ctx, env, text)
}
