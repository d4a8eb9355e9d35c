package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"ebb/internal/analysis/diagnose"
	result "ebb/internal/analysis/finding"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

func (k *kube) stuckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "stuck",
		Short: "Explain why Backups, Restores and scale-ins are stuck",
		Long: `Find stuck Backups, Restores and scale-ins in a namespace, and show the cause, the
evidence and the next steps for each. For a Backup that is being deleted, ebb also reads
its storage, if the storage is S3.`,
		Example: k.examples("stuck -n tidb"),
		Args:    cobra.NoArgs,
		RunE:    k.withConnection(k.stuck),
	}
}

func (k *kube) stuck(ctx context.Context, _ []string) error {
	found, errs := k.findStuck(ctx)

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

	if err := k.printFindings(found); err != nil || len(found) == 0 {
		return err
	}

	return resultCodes[found[0].Result]
}

// findStuck returns a finding for each object and the error of each read. Both slices can contain nil
// elements.
func (k *kube) findStuck(ctx context.Context) (found []*finding, errs []error) {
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
		more, err := k.stuckScaleIns(ctx, c)
		found, errs = append(found, more...), append(errs, err)
	}

	return found, errs
}

// stuckDocument is the JSON output of stuck.
type stuckDocument struct {
	Namespace string     `json:"namespace"`
	Findings  []*finding `json:"findings"`
}

func (k *kube) printFindings(found []*finding) error {
	if k.format == "json" {
		return printJSON(k.Out, "kube-stuck", stuckDocument{Namespace: k.namespace, Findings: found})
	}

	if len(found) == 0 {
		k.Out.Hang("", "No Backup, Restore or scale-in is stuck in namespace "+k.namespace+".")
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

func (k *kube) stuckScaleIns(ctx context.Context, c *tidbCluster) (found []*finding, err error) {
	v, err := k.readStores(ctx, c)
	defer v.pd.close()

	if err != nil {
		return nil, err
	}

	f := newFinding(c)
	if v.pdErr != nil {
		f.conclude(inconclusive, "Cannot determine whether a scale-in of %s is stuck: %v.", c.Name, v.pdErr)
		return append(found, f), nil
	}

	requested, unread := k.isScaleInRequested(ctx, v, f)

	for _, s := range v.stores {
		// A pending pod will register as a new store.
		started := s.pod != nil && s.pod.Status.Phase != corev1.PodPending

		if started && s.pd != nil && s.pd.State == cluster.Tombstone {
			found = append(found, k.explainTombstonePod(s, requested || unread != nil || !s.isTiKV()))
		}
	}

	if diagnosis, err := k.diagnoseLeavingStores(ctx, v); diagnosis != nil || err != nil {
		return append(found, diagnosis), err
	}

	if len(found) > 0 || !requested {
		return found, unread
	}

	return append(found, f), k.explainNotStarted(ctx, v, f)
}

// explainTombstonePod explains why the pod of a Tombstone store still exists. TiDB Operator identifies the
// store by a label, and removes the pod only if a scale-in was requested.
func (k *kube) explainTombstonePod(s *store, requested bool) *finding {
	pod, id := "pod/"+s.pod.Name, s.pd.ID
	f := newFinding(pod)

	switch label := s.pod.Labels[storeIDLabel]; {
	case !requested:
		f.advise("to remove the pod, reduce the TiKV replicas; "+
			"to keep it, check its log to see why it does not join as a new store", "")

		return f.conclude(stuck,
			"Store %d is Tombstone, but TiDB Operator keeps %s: no scale-in was requested.", id, pod)

	case label != id.String():
		f.advise("correct the label", k.kubectlCommand("label pod %s %s=%d --overwrite", s.pod.Name, storeIDLabel, id))

		return f.conclude(stuck, "Store %d is Tombstone, but TiDB Operator does not remove %s: its label %s is %q.",
			id, pod, storeIDLabel, label)
	}

	return f.conclude(waiting, "Store %d is Tombstone. TiDB Operator is removing %s.", id, pod)
}

// Resource types of TiDB Operator 2.
var (
	tikvs      = kindOf("tikvs.v1alpha1.core.pingcap.com")
	tikvGroups = kindOf("tikvgroups.v1alpha1.core.pingcap.com")
)

// tikvInstance is a TiKV object of TiDB Operator 2.
type tikvInstance struct {
	object

	Spec   struct{ Offline bool }
	Status struct{ ID string }
}

// tikvGroup is a TiKVGroup of TiDB Operator 2, which has the desired number of TiKV instances.
type tikvGroup struct {
	Spec struct {
		Cluster  struct{ Name string }
		Replicas int
	}
}

// isScaleInRequested reports whether the spec requires the removal of a TiKV instance, and adds the
// evidence to f.
func (k *kube) isScaleInRequested(ctx context.Context, v *view, f *finding) (bool, error) {
	c := v.cluster
	if c.operator == operator1 {
		return v.surplus() > 0, nil
	}

	instances, err := list[tikvInstance](ctx, k, tikvs, c.operator.clusterLabel+"="+c.Name)
	for _, in := range instances {
		if in.Spec.Offline {
			f.note("%s (store %s) is marked offline, but is Up in PD", in, in.Status.ID)
		}
	}

	if err != nil || len(f.Evidence) > 0 || !c.Spec.Paused {
		return len(f.Evidence) > 0, err
	}

	// While the cluster is paused, TiDB Operator does not propagate a scale-in to the instances.
	wanted := 0

	groups, err := list[tikvGroup](ctx, k, tikvGroups, "")
	for _, group := range groups {
		if group.Spec.Cluster.Name == c.Name {
			wanted += group.Spec.Replicas
		}
	}

	return len(instances) > wanted, err
}

// surplus returns the number of TiKV pods above the desired count of TiDB Operator 1.x
// (TiKVStsDesiredReplicas in 1.6).
func (v *view) surplus() (n int) {
	spec, status := v.cluster.Spec.TiKV, v.cluster.Status.TiKV
	if spec == nil {
		return 0
	}

	for _, s := range v.stores {
		if s.pod != nil && s.isTiKV() {
			n++
		}
	}

	if status.VolReplaceInProgress {
		n -= ptr.Deref(spec.Spare, 1)
	}

	return n - spec.Replicas - len(status.FailureStores)
}

// leaderEvictionTimeout is how long TiDB Operator 1.x evicts leaders before it scales in a store
// (defaultEvictLeaderTimeoutWhenScaleIn), plus a minute for its reconcile interval.
const leaderEvictionTimeout = 6 * time.Minute

// explainNotStarted completes f for a scale-in that was requested from TiDB Operator but has not started
// in PD.
func (k *kube) explainNotStarted(ctx context.Context, v *view, f *finding) error {
	for _, s := range v.stores {
		if s.pod == nil {
			continue
		}

		began, err := time.Parse(time.RFC3339, s.pod.Annotations["tidb.pingcap.com/scale-in-time"])
		if err == nil && time.Since(began) < leaderEvictionTimeout {
			f.conclude(waiting, "TiDB Operator is evicting the leaders from pod/%s before scaling it in.", s.pod.Name)
			return nil
		}
	}

	c := v.cluster
	f.conclude(stuck, "The scale-in of %s has not started.", c.Name)

	if c.Spec.Paused || c.Spec.SuspendAction.SuspendCompute {
		f.advise("TiDB Operator is paused or suspended for this cluster: resume it", k.kubectlCommand("edit %s", c))
	} else {
		f.advise("PD needs at least max-replicas stores that are Up: "+
			"add stores, or repair those that are not Up", "")
	}

	all, err := list[corev1.Event](ctx, k, events, "")
	for _, event := range all {
		if event.Reason == "FailedScaleIn" && event.InvolvedObject.Name == c.Name {
			f.note("TiDB Operator: %s", event.Message)
		}
	}

	return err
}

// diagnoseLeavingStores runs ebb's diagnosis on the Offline stores. It returns nil if there are none.
func (k *kube) diagnoseLeavingStores(ctx context.Context, v *view) (*finding, error) {
	snap, err := v.pd.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	leaving := cluster.LeavingStores(snap)
	if len(leaving) == 0 {
		return nil, nil
	}

	ev, err := diagnose.Collect(ctx, v.pd.Client, snap, diagnose.CollectOptions{Stores: leaving, Sleep: pdclient.Sleep})
	if err != nil {
		return nil, err
	}

	report, name := diagnose.Run(ev), v.cluster.Name
	answers := map[result.Result]string{result.Problem: stuck, result.Inconclusive: inconclusive}
	f := newFinding(v.cluster).conclude(cmp.Or(answers[report.Result], waiting), "%s: %s", name, report.Headline)

	for i, cause := range report.Causes {
		if cause.Result >= result.Warning && (i > 0 || !report.TopInHeadline) {
			f.note("%s", cause.Summary)
		}
	}

	return f.advise("see all causes", k.selfCommand("run "+name)+" -- diagnose"), nil
}
