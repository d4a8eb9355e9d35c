package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/loss"
	"ebb/internal/x/lists"
	"ebb/pdclient"
)

func (k *kube) stuckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "stuck",
		Short: "Explain why stores, scale-ins, Backups and Restores are stuck",
		Long: `Find the stores, scale-ins, Backups and Restores of a namespace that need a person, and
show the cause, the evidence and the next steps for each. What only needs time is shown
as waiting, and the exit code is then 0. For a Backup that is being deleted, ebb also
reads its storage, if the storage is S3.`,
		Example: k.examples("stuck -n tidb"),
		Args:    cobra.NoArgs,
		RunE:    k.withConnection(k.stuck),
	}
}

func (k *kube) stuck(ctx context.Context, _ []string) error {
	replicas := make(map[string]*loss.Replicas)
	found, errs := k.findStuck(ctx, replicas)

	for _, err := range errs {
		if errors.As(err, new(*failure)) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}

		if err != nil { // report the findings for the other objects anyway
			found = append(found, newFinding("namespace/"+k.namespace).
				conclude(inconclusive, "Namespace %s could not be read completely: %v.", k.namespace, err))
		}
	}

	found = slices.DeleteFunc(found, func(f *finding) bool { return f == nil })

	order := []string{stuck, inconclusive, waiting}
	slices.SortStableFunc(found, func(a, b *finding) int {
		return slices.Index(order, a.Result) - slices.Index(order, b.Result)
	})

	if err := k.printFindings(found, replicas); err != nil || len(found) == 0 {
		return err
	}

	return resultCodes[found[0].Result]
}

// findStuck returns a finding for each object and the error of each read. Both slices can contain nil
// elements. It adds the clusters whose Regions lack replicas to replicas.
func (k *kube) findStuck(ctx context.Context, replicas map[string]*loss.Replicas) (found []*finding, errs []error) {
	backups, backupErr := k.readBackups(ctx, backupLabel)
	restores, restoreErr := k.readBackups(ctx, restoreLabel)
	clusters, clusterErr := k.clusters(ctx)

	found, errs = []*finding{}, []error{backupErr, restoreErr, clusterErr}
	k.inspectStorages(ctx, backups, backups)

	for i, b := range slices.Concat(backups, restores) {
		switch {
		case b.DeletionTimestamp == nil:
			found = append(found, b.explainStall())
		case i < len(backups):
			found = append(found, b.explainDeletion())
		default:
			found = append(found, b.explainRestoreDeletion())
		}
	}

	for _, c := range clusters {
		more, err := k.explainCluster(ctx, c, replicas)
		found, errs = append(found, more...), append(errs, err)
	}

	return found, errs
}

// explainCluster returns the findings for the slots of a cluster. The slice can contain nil elements.
func (k *kube) explainCluster(ctx context.Context, c *tidbCluster, replicas map[string]*loss.Replicas) (found []*finding, err error) {
	v, err := k.readSlots(ctx, c)
	defer v.pd.close()

	if v.replicas.IsLacking() {
		replicas[c.Name] = v.replicas
	}

	switch {
	case err != nil:
		return nil, err
	case v.pdErr != nil:
		f := newFinding(c).conclude(inconclusive, "Cannot determine whether a store of %s is stuck: %v.", c.Name, v.pdErr)
		return []*finding{f.advise(keepUntilPDIsRead+", check again", k.selfCommand("stuck"))}, nil
	case v.specErr != nil:
		return nil, v.specErr
	case v.hasPausedScaleIn && v.nextRemoval() == nil: // no slot shows it
		e := &explainer{finding: newFinding(c), kube: k, slot: &slot{view: v}, view: v, cluster: c}
		e.adviseResuming()
		found = append(found, e.conclude(stuck, "The scale-in of %s has not started, because the cluster is paused.", c.Name))
	}

	k.diagnose(ctx, v, pdclient.Sleep)

	return append(found, lists.Map(v.slots, k.explain)...), v.claimsErr
}

// stuckDocument is the JSON output of stuck.
type stuckDocument struct {
	Namespace string `json:"namespace"`
	// Replicas has the clusters whose Regions lack live replicas, by name.
	Replicas map[string]*loss.Replicas `json:"replicas,omitempty"`
	Findings []*finding                `json:"findings"`
}

func (k *kube) printFindings(found []*finding, replicas map[string]*loss.Replicas) error {
	if k.format == "json" {
		return printJSON(k.Out, "kube-stuck", stuckDocument{Namespace: k.namespace, Replicas: replicas, Findings: found})
	}

	for _, name := range slices.Sorted(maps.Keys(replicas)) {
		k.printReplicas(name, replicas[name])
	}

	if len(found) == 0 {
		k.Out.Hang("", "No store, scale-in, Backup or Restore is stuck in namespace "+k.namespace+".")
		return k.Out.TakeWriteError()
	}

	for i, f := range found {
		if i > 0 {
			fmt.Fprintln(k.Out)
		}

		if err := f.show(k.Out); err != nil {
			return err
		}
	}

	return nil
}
