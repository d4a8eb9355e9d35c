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
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/pdclient"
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
		Long: `Show what keeps one Region on the store that it should leave: its peers and their
stores, what PD does with it now, and which stores PD could move it to, with the
reason against each of the others.

-N asks about another store. One that is Up is judged as if it were scaled in now.` +
			readExitStatus(ExitNo, ExitCannotTell),
		Example: `  ebb explain 4711 prod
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
		return failure.InvalidInput.New("want the id of one Region", "ebb explain REGION [CLUSTER]")
	}

	id, _ := strconv.ParseUint(args[at], 10, 64) // validated by the pattern

	sess, err := o.read(ctx, env, slices.Delete(args, at, at+1))
	if err != nil {
		return err
	}

	r, err := readRegion(ctx, sess, cluster.RegionID(id))
	if err != nil {
		return fmt.Errorf("explain Region %d: %w", id, err)
	}

	leaving := slices.DeleteFunc(diagnose.Leaving(sess.Snap), func(id cluster.StoreID) bool {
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

// readRegion reads one Region. Some PD versions panic when asked for a Region without a leader, so it
// falls back to scanning all Regions.
func readRegion(ctx context.Context, sess *session.Session, id cluster.RegionID) (*cluster.Region, error) {
	r, ok, err := sess.PD.Region(ctx, id)

	if errors.Is(err, pdclient.ErrPanicked) {
		for r, err = range sess.PD.Regions(ctx, pdclient.RegionScan{}) {
			ok = r.ID == id
			if ok || err != nil {
				break
			}
		}
	}

	switch {
	case err != nil || ok:
	case sess.Snap.Store(cluster.StoreID(id)) != nil: // stores and Regions share one ID space
		err = failure.InvalidInput.New("that is the id of a store", fmt.Sprintf("ebb diagnose %s -N %d", sess.Flags, id))
	default:
		err = failure.Inconclusive.New("PD does not know it",
			"another Region can have merged with it; after a change of the PD leader, try again in a minute")
	}

	return &r, err
}
