package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	result "ebb/internal/finding"
	"ebb/internal/ui"
	"ebb/pdclient"
)

func newStuckCommand(e *env, flags *kubeFlags) *cobra.Command {
	c := &cobra.Command{
		Use:   "stuck",
		Short: "Explain why Backups, Restores and scale-ins do not end",
		Long: `Look for Backups, Restores and scale-ins in a namespace that do not end, and say of each
why, what shows it, and what to do. The storage of a Backup that is being deleted is read
as well, if it is S3.`,
		Example: fmt.Sprintf("  %s stuck -n tidb", e.self),
		Args:    usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			return runStuck(c.Context(), e, flags, outputOf(c) == "json")
		},
	}
	addOutput(c, "text", "json")
	return c
}

func runStuck(ctx context.Context, e *env, flags *kubeFlags, asJSON bool) error {
	k, err := e.connect(flags)
	if err != nil {
		return err
	}
	var found []finding
	for _, look := range []func(context.Context, string, time.Time) ([]finding, error){k.stuckBackups, k.stuckRestores, k.stuckScaleIns} {
		more, err := look(ctx, e.self, time.Now())
		found = append(found, more...)
		if errors.As(err, new(*failure)) || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		if err != nil { // the others can still be explained
			found = append(found, finding{Object: "namespace/" + k.namespace, Answer: cannotTell, Summary: fmt.Sprintf("Namespace %s could not be read completely: %v.", k.namespace, err)})
		}
	}
	e.reach(found)
	order := []string{stuck, cannotTell, waiting}
	slices.SortStableFunc(found, func(a, b finding) int {
		return cmp.Compare(slices.Index(order, a.Answer), slices.Index(order, b.Answer))
	})
	if asJSON {
		err = e.printJSON(struct {
			head
			Namespace string    `json:"namespace"`
			Findings  []finding `json:"findings"`
		}{newHead("kube-stuck"), k.namespace, append([]finding{}, found...)})
	} else {
		err = showAll(e.Out, k.namespace, found)
	}
	if err != nil || len(found) == 0 {
		return err
	}
	return answered(answerCodes[found[0].Answer])
}

func showAll(o *ui.Output, namespace string, found []finding) error {
	if len(found) == 0 {
		return o.Hang("", fmt.Sprintf("No Backup, Restore or scale-in is stuck in namespace %s.", namespace))
	}
	for i := range found {
		if i > 0 {
			fmt.Fprintln(o)
		}
		if err := found[i].show(o); err != nil {
			return err
		}
	}
	return nil
}

func (k *kube) stuckBackups(ctx context.Context, self string, now time.Time) ([]finding, error) {
	cases, err := k.backupCases(ctx, self, func(b *backup) bool { return b.DeletionTimestamp != nil || !b.ended() })
	var out []finding
	for i := range cases {
		if c := &cases[i]; c.DeletionTimestamp != nil {
			out = append(out, c.explain(now))
		} else if f := c.unfinished(c.jobs, now); f != nil {
			out = append(out, *f)
		}
	}
	return out, err
}

// ended reports whether a Backup or Restore has come to its end. A log backup has none.
func (b *backup) ended() bool {
	return b.Spec.Mode == modeLog || slices.ContainsFunc([]string{"Complete", "Failed", "Invalid", "VolumeBackupComplete", "VolumeBackupFailed"}, func(name string) bool {
		return b.Status.Conditions.find(name) != nil
	})
}

// unfinished says why a Backup or Restore gets no further, nil if it does.
func (b *backup) unfinished(jobs []job, now time.Time) *finding {
	f := &finding{Object: b.String(), Answer: stuck}
	retry := b.Status.Conditions.find("RetryFailed")
	at := slices.IndexFunc(jobs, func(j job) bool { return j.trouble != "" })
	switch {
	case at >= 0:
		f.Summary = fmt.Sprintf("%s waits for %s, whose pod does not start: %s.", b, &jobs[at], strings.TrimSuffix(jobs[at].trouble, "."))
	case retry != nil && len(jobs) == 0:
		f.Summary = fmt.Sprintf("%s does not start: %s.", b, strings.TrimSuffix(retry.Message, "."))
	case len(jobs) == 0 && now.Sub(b.CreationTimestamp.Time) > time.Minute:
		f.Summary = fmt.Sprintf("TiDB Operator does not react to %s, which was created %s ago.", b, cluster.FormatDuration(since(b.CreationTimestamp, now)))
		f.Next = []step{operatorRuns}
	default:
		return nil
	}
	return f
}

var operatorRuns = step{"check that it runs", "kubectl get pods -A -l app.kubernetes.io/name=tidb-operator"}

func (k *kube) stuckRestores(ctx context.Context, _ string, now time.Time) ([]finding, error) {
	byName, err := k.jobsFor(ctx, restoreLabel)
	if err != nil {
		return nil, err
	}
	var out []finding
	err = eachOperator(func(o *operator) error {
		all, err := list[backup](ctx, k, o.restores, k.namespace, "")
		for i := range all {
			r := &all[i]
			if r.DeletionTimestamp == nil && !r.ended() {
				if f := r.unfinished(byName[r.Name], now); f != nil {
					out = append(out, *f)
				}
			} else if r.DeletionTimestamp != nil {
				out = append(out, r.held(o))
			}
		}
		return err
	})
	return out, err
}

// held explains the deletion of a Restore. TiDB Operator 2 removes its finalizer only when
// the Restore is Complete or Failed.
func (b *backup) held(o *operator) finding {
	f := finding{Object: b.String(), Answer: waiting, Summary: fmt.Sprintf("%s is being deleted, and held by %s.", b, strings.Join(b.Finalizers, ", "))}
	if slices.Contains(b.Finalizers, o.backupFinalizer) && b.Status.Conditions.find("Invalid") != nil {
		f.Answer = stuck
		f.Summary = fmt.Sprintf("%s cannot be deleted: it is invalid, and TiDB Operator waits until it is Complete or Failed.", b)
		f.Next = []step{{"a Restore owns no data: remove the line " + o.backupFinalizer, fmt.Sprintf("kubectl -n %s edit %s.%s/%s", b.Namespace, o.restores.Resource, o.restores.Group, b.Name)}}
	}
	return f
}

func (k *kube) stuckScaleIns(ctx context.Context, self string, _ time.Time) ([]finding, error) {
	var out []finding
	err := eachOperator(func(o *operator) error {
		all, err := list[tidbCluster](ctx, k, o.clusters, k.namespace, "")
		for i := range all {
			all[i].operator = o
			found, err := k.scaleIns(ctx, self, &all[i])
			if err != nil {
				return err
			}
			out = append(out, found...)
		}
		return err
	})
	return out, err
}

func (k *kube) scaleIns(ctx context.Context, self string, c *tidbCluster) ([]finding, error) {
	v, p, err := k.look(ctx, c)
	defer p.Close()
	if err != nil {
		return nil, err
	}
	if v.pdErr != nil {
		return []finding{{Object: c.String(), Answer: cannotTell, Summary: fmt.Sprintf("Cannot tell whether a scale-in of %s is stuck: %v.", c.Name, v.pdErr)}}, nil
	}
	asked, evidence, unasked := k.asked(ctx, v)
	var out []finding
	for i := range v.stores {
		// A pod that has not started yet gets a store of its own.
		if s := &v.stores[i]; s.pod != nil && s.pod.Status.Phase != corev1.PodPending && s.pd != nil && s.pd.State == cluster.Tombstone {
			out = append(out, s.tombstone(asked > 0 || unasked != nil || !isTiKV(s)))
		}
	}
	begun, err := whyLeaving(ctx, p, c)
	if err != nil {
		return out, err
	}
	if begun != nil {
		begun.Next = append(begun.Next, step{"see all causes", fmt.Sprintf("%s run %s -n %s -- diagnose", self, c.Name, k.namespace)})
		return append(out, *begun), nil
	}
	if len(out) > 0 || asked <= 0 {
		return out, unasked
	}
	f, err := k.notBegun(ctx, v)
	f.Evidence = append(evidence, f.Evidence...)
	return []finding{f}, err
}

// tombstone is for a pod whose store has left. TiDB Operator finds out by a label, and removes
// the pod if a scale-in was asked for.
func (s *store) tombstone(asked bool) finding {
	f := finding{Object: "pod/" + s.pod.Name, Answer: waiting, Summary: fmt.Sprintf("Store %d is Tombstone. TiDB Operator now removes pod/%s.", s.pd.ID, s.pod.Name)}
	switch label := s.pod.Labels[storeIDLabel]; {
	case !asked:
		f.Answer = stuck
		f.Summary = fmt.Sprintf("Store %d is Tombstone, but TiDB Operator keeps pod/%s: it was asked for no scale-in.", s.pd.ID, s.pod.Name)
		f.Next = []step{{Text: "to remove the pod, lower the replicas of TiKV; to keep it, see its log for why it does not join as a new store"}}
	case label != s.pd.ID.String():
		f.Answer = stuck
		f.Summary = fmt.Sprintf("Store %d is Tombstone, but TiDB Operator does not remove pod/%s: its label %s is %q.", s.pd.ID, s.pod.Name, storeIDLabel, label)
		f.Next = []step{{"correct the label", fmt.Sprintf("kubectl -n %s label pod %s %s=%d --overwrite", s.pod.Namespace, s.pod.Name, storeIDLabel, s.pd.ID)}}
	}
	return f
}

// asked counts the TiKVs that TiDB Operator was asked to remove, with the evidence. It is 0 or
// less if there is none.
func (k *kube) asked(ctx context.Context, v *view) (int, []string, error) {
	c, asked := v.cluster, 0
	if tikv := c.Spec.TiKV; tikv != nil { // see TiKVStsDesiredReplicas in 1.6
		asked = -tikv.Replicas - len(c.Status.TiKV.FailureStores)
		if c.Status.TiKV.ReplacingVolumes {
			asked -= ptr.Deref(tikv.Spare, 1)
		}
		for i := range v.stores {
			if v.stores[i].pod != nil && isTiKV(&v.stores[i]) {
				asked++
			}
		}
	}
	if c.operator == operator1 {
		return asked, nil, nil
	}
	var evidence []string
	instances, err := list[tikvInstance](ctx, k, tikvs, k.namespace, c.operator.clusterLabel+"="+c.Name)
	for i := range instances {
		if instances[i].Spec.Offline {
			evidence = append(evidence, fmt.Sprintf("tikv/%s (store %s) is to go offline, and is Up in PD", instances[i].Name, instances[i].Status.ID))
		}
	}
	if err != nil || !c.Spec.Paused {
		return len(evidence), evidence, err
	}
	// While it is paused, TiDB Operator passes no scale-in on to the instances.
	groups, err := list[tikvGroup](ctx, k, tikvGroups, k.namespace, "")
	asked = len(instances)
	for _, group := range groups {
		if group.Spec.Cluster.Name == c.Name {
			asked -= group.Spec.Replicas
		}
	}
	return max(asked, len(evidence)), evidence, err
}

// evictsLeaders is how long TiDB Operator 1.x moves leaders away before it scales in a store
// (defaultEvictLeaderTimeoutWhenScaleIn), with a minute for its own rounds.
const evictsLeaders = 6 * time.Minute

// notBegun explains a scale-in that TiDB Operator was asked for, and that PD does not know.
func (k *kube) notBegun(ctx context.Context, v *view) (finding, error) {
	c := v.cluster
	f := finding{Object: c.String(), Answer: stuck, Summary: fmt.Sprintf("The scale-in of %s has not begun.", c.Name)}
	f.Next = []step{{Text: "PD needs as many stores that are Up as max-replicas says: add stores, or repair those that are not Up"}}
	if c.Spec.Paused || c.Spec.SuspendAction.SuspendCompute {
		f.Next = []step{{"TiDB Operator is paused or suspended for this cluster: let it go on", fmt.Sprintf("kubectl -n %s edit %s", c.Namespace, c)}}
	}
	for i := range v.stores {
		if pod := v.stores[i].pod; pod != nil {
			began, err := time.Parse(time.RFC3339, pod.Annotations["tidb.pingcap.com/scale-in-time"])
			if err == nil && time.Since(began) < evictsLeaders {
				return finding{Object: c.String(), Answer: waiting, Summary: fmt.Sprintf("TiDB Operator moves the leaders away from pod/%s, and then scales it in.", pod.Name)}, nil
			}
		}
	}
	all, err := list[corev1.Event](ctx, k, events, k.namespace, "")
	for i := range all {
		if all[i].Reason == "FailedScaleIn" && all[i].InvolvedObject.Name == c.Name {
			f.Evidence = append(f.Evidence, "TiDB Operator: "+all[i].Message)
		}
	}
	return f, err
}

var (
	tikvs      = schema.GroupVersionResource{Group: "core.pingcap.com", Version: "v1alpha1", Resource: "tikvs"}
	tikvGroups = schema.GroupVersionResource{Group: "core.pingcap.com", Version: "v1alpha1", Resource: "tikvgroups"}
)

// tikvGroup says how many TiKVs there are to be, in TiDB Operator 2.
type tikvGroup struct {
	Spec struct {
		Cluster struct {
			Name string `json:"name"`
		} `json:"cluster"`
		Replicas int `json:"replicas"`
	} `json:"spec"`
}

// tikvInstance is a TiKV of TiDB Operator 2.
type tikvInstance struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Offline bool `json:"offline"`
	} `json:"spec"`
	Status struct {
		ID string `json:"id"`
	} `json:"status"`
}

// whyLeaving asks the diagnosis of ebb what keeps Regions on the stores that are leaving;
// nil if none is.
func whyLeaving(ctx context.Context, p *pd, c *tidbCluster) (*finding, error) {
	snap, err := p.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	leaving := diagnose.Leaving(snap)
	if len(leaving) == 0 {
		return nil, nil
	}
	ev, err := diagnose.Collect(ctx, p, snap, diagnose.CollectOptions{Stores: leaving, Sleep: pdclient.Sleep})
	if err != nil {
		return nil, err
	}
	report := diagnose.Run(ev)
	f := &finding{Object: c.String(), Summary: c.Name + ": " + report.Headline, Answer: waiting}
	switch report.Result {
	case result.Problem:
		f.Answer = stuck
	case result.Unknown:
		f.Answer = cannotTell
	case result.OK, result.NotApplicable, result.Note, result.Warning:
	}
	for i := range report.Causes {
		if cause := &report.Causes[i]; !strings.Contains(report.Headline, cause.Summary) && cause.Result >= result.Warning {
			f.Evidence = append(f.Evidence, cause.Summary)
		}
	}
	return f, nil
}
