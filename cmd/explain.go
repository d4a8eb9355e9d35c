package cmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/evidence"
	"ebb/pdclient/cluster"
)

type explainOptions struct {
	selection
	outputOptions
}

// explainDocument is printed by ebb explain.
type explainDocument struct {
	envelope
	*diagnose.Explanation
}

func newExplainCommand(env *Env) *cobra.Command {
	var opts explainOptions

	c := &cobra.Command{
		Use:   "explain REGION [CLUSTER] [-N NODE]",
		Short: "Explain why a Region is still on a store",
		Long: `Explain why one Region has not left a store that is being scaled in. The output
shows the peers of the Region and their stores, PD's current operator, and the
possible target stores. For each other store, it shows why PD cannot use it.

Use -N to select a different store. A store that is Up is evaluated as if its
scale-in started now.` +
			readExitStatus(ExitRefused, ExitInconclusive),
		Example: `  # Explain why Region 4711 has not migrated
  ebb explain 4711 prod

  # List the candidate target stores for its peer on store 5
  ebb explain 4711 -u http://10.0.1.2:2379 -N 5 -o json --jq '.stores[].candidates[]'`,
		Args: cobra.ArbitraryArgs,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)

	return c
}

func (o *explainOptions) run(ctx context.Context, env *Env, args []string) error {
	// Accept the cluster name before or after the Region ID.
	at := slices.IndexFunc(args, regexp.MustCompile(`^[1-9]\d{0,18}$`).MatchString)
	if at < 0 || len(args) > 2 {
		return failure.InvalidInput.New("expected one Region ID", "usage: ebb explain REGION [CLUSTER]")
	}

	id, _ := strconv.ParseUint(args[at], 10, 64) // validated by the pattern

	sess, err := o.read(ctx, env, slices.Delete(args, at, at+1))
	if err != nil {
		return err
	}

	r, err := evidence.ReadRegion(ctx, sess, cluster.RegionID(id))
	if err != nil {
		return fmt.Errorf("explain Region %d: %w", id, err)
	}

	leaving := slices.DeleteFunc(diagnose.LeavingStores(sess.Snap), func(id cluster.StoreID) bool {
		return r.PeerOn(id) == nil
	})

	ev, err := o.collectEvidence(ctx, sess, diagnose.CollectOptions{Stores: leaving, Region: r})
	if err != nil {
		return err
	}

	e := diagnose.Explain(ev, r)
	err = o.show(ctx, env, explainDocument{newEnvelope("explain"), e}, func(out *ui.Output) {
		render.WriteExplanation(out, e)
	})

	return errors.Join(err, o.diagnosisError(e.Result, "explain: "+e.Headline, e.Causes))
}
