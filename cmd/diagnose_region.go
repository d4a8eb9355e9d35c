package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/evidence"
	"ebb/pdclient/cluster"
)

// regionDiagnosisDocument is printed by ebb diagnose --region.
type regionDiagnosisDocument struct {
	envelope
	*diagnose.Explanation
}

// checkRegionFlags rejects the flags that have no effect on the diagnosis of one Region.
func (o *diagnoseOptions) checkRegionFlags(c *cobra.Command, _ []string) error {
	if !c.Flags().Changed("region") {
		return nil
	}

	if o.region == 0 {
		return failure.InvalidInput.New("invalid Region ID 0", "pass the ID of a Region, as in --region 4711")
	}

	for _, name := range []string{"for", "bundle", "redact", "from", "fail-on-warning", "list", "rules"} {
		if c.Flags().Changed(name) {
			return failure.InvalidInput.New("--region cannot be used with --"+name, "omit one of the two flags")
		}
	}

	return nil
}

// diagnoseRegion explains why the Region of --region is still on a store.
func (o *diagnoseOptions) diagnoseRegion(ctx context.Context, env *Env, args []string) error {
	sess, err := o.read(ctx, env, args)
	if err != nil {
		return err
	}

	r, err := evidence.ReadRegion(ctx, sess, cluster.RegionID(o.region))
	if err != nil {
		return fmt.Errorf("diagnose Region %d: %w", o.region, err)
	}

	leaving := slices.DeleteFunc(cluster.LeavingStores(sess.Snap), func(id cluster.StoreID) bool {
		return r.PeerOn(id) == nil
	})

	ev, err := o.collectEvidence(ctx, sess, diagnose.CollectOptions{Stores: leaving, Region: r})
	if err != nil {
		return err
	}

	e := diagnose.Explain(ev, r)
	err = o.show(ctx, env, regionDiagnosisDocument{newEnvelope("diagnose-region", env.clusterID()), e}, func(out *ui.Output) {
		render.WriteExplanation(out, e)
	})

	return errors.Join(err, o.diagnosisError(e.Result, "diagnose: "+e.Headline, e.Causes))
}
