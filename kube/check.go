package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

func (k *kube) checkCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check POD",
		Short: "Check whether the pod of a store can be force-deleted or replaced",
		Long: `Check whether the process of a TiKV or TiFlash pod has stopped, so that the pod can be
force-deleted or replaced. If the process is still running, a replacement pod can write
to the same volume.

A store that sends heartbeats to PD is alive, even if its node has stopped reporting to
Kubernetes. Missing heartbeats do not prove that the process has stopped. The exit code
reports the result.`,
		Example: k.examples("check basic-tikv-2 -n tidb"),
		Args:    cobra.ExactArgs(1),
		RunE:    k.withConnection(k.check),
	}
}

func (k *kube) check(ctx context.Context, args []string) error {
	name, hint := strings.TrimPrefix(args[0], "pod/"), "see "+k.selfCommand("display")

	pod, err := get[corev1.Pod](ctx, k, pods, name)
	if apierrors.IsNotFound(err) {
		return usage(advice.Text(hint), "%w", err)
	}

	if err != nil {
		return err
	}

	c, err := k.clusterOf(ctx, pod)
	if err != nil {
		return err
	}

	v, err := k.readSlots(ctx, c)
	defer v.pd.close()

	if err != nil {
		return err
	}

	s := v.findSlot(name)
	if s == nil || s.pod == nil {
		return usage(advice.Text(hint), "pod/%s is not a TiKV or TiFlash store of %s", name, c.Name)
	}

	k.diagnose(ctx, v, pdclient.Sleep)

	f := s.checkForceDeletion()
	v.addEvidence(f, s)

	if explained := k.explain(s); explained != nil {
		f.State, f.Remediations = explained.State, explained.Remediations
		first := []string{startSentence(explained.Result) + ": " + explained.Summary}
		f.Evidence = lists.AppendNew(first, slices.Concat(explained.Evidence, f.Evidence)...)
	} else {
		f.Summary = s.String() + " is healthy, and needs nothing. " + f.Summary
	}

	if err := k.printFinding("kube-check", f); err != nil {
		return err
	}

	return resultCodes[f.Result]
}

// checkForceDeletion evaluates whether the pod can be force-deleted.
func (s *slot) checkForceDeletion() *finding {
	f, o := s.checkProcessEnded(), s.guard(endPodByForce)

	switch {
	case o == nil, f.Result != yes && s.view.pdErr == nil && s.checkClaimsSurvive() == nil:
		return f
	case o.isUnknown:
		return f.conclude(inconclusive, "Cannot determine whether %s can be deleted. %s.", s, o.reason)
	}

	return f.conclude(no, "Keep %s. %s.", s, o.reason)
}

// Taints that mark a node as powered off. The cloud provider sets the first. An administrator sets the
// second, and Kubernetes does not verify it.
const (
	taintShutdown     = "node.cloudprovider.kubernetes.io/shutdown"
	taintOutOfService = "node.kubernetes.io/out-of-service"
)

// checkProcessEnded evaluates whether the process of the store's pod has ended. The result is yes only if
// there is proof.
func (s *slot) checkProcessEnded() *finding {
	f, node := newFinding("pod/"+s.pod.Name), s.pod.Spec.NodeName

	switch {
	case s.alive:
		f.conclude(no, "Do not force-delete the pod: its process is alive. Store %d sent a heartbeat to PD %s ago.", s.pd.ID, humanize.Age(s.age))
		if s.nodeState() == silent {
			f.Summary += " Only the kubelet of " + node + " has stopped reporting."
		}

		return f

	case node == "":
		return f.conclude(yes, "The pod can be force-deleted: it has never run, and has no node yet.")

	case isTerminated(s.pod):
		return f.conclude(yes, "The pod can be force-deleted: the kubelet of %s reported that all containers have terminated.", node)

	case s.node == nil:
		return f.conclude(inconclusive, "Cannot determine whether the process is running: no information about %s.", node)

	case s.nodeState() != silent: // a taint can predate the last boot of the node
		return f.conclude(no, "Do not force-delete the pod: the kubelet of %s is reporting, and controls its process.", node)

	case s.hasTaint(taintShutdown):
		return f.conclude(yes, "The pod can be force-deleted: the cloud provider reports that %s is shut down.", node)

	case s.hasTaint(taintOutOfService):
		return f.conclude(yes,
			"The pod can be force-deleted if %s is really powered off: %s. Kubernetes has not verified this.", node, describeTaintOrigin(s.node))
	}

	return f.conclude(inconclusive,
		"Cannot determine whether the process is running: %s has stopped reporting, but may still be up.", node)
}

func (s *slot) hasTaint(key string) bool {
	return find(s.node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == key }) != nil
}

// describeTaintOrigin describes who set the out-of-service taint, if the managed fields of the node record
// it.
func describeTaintOrigin(node *corev1.Node) string {
	for _, f := range node.ManagedFields {
		itself := strings.HasPrefix(f.Manager, "kubelet") || strings.HasPrefix(f.Manager, "kube-")

		if !itself && f.Time != nil && f.FieldsV1 != nil && strings.Contains(string(f.FieldsV1.Raw), "f:taints") {
			return f.Manager + " set the taint " + taintOutOfService + " at " + f.Time.UTC().Format(time.RFC3339)
		}
	}

	return "it has the taint " + taintOutOfService
}

// isTerminated reports whether the kubelet has seen every container end permanently. Unless the pod is
// being deleted, a kubelet that is cut off from the API server restarts its containers. The phase of the
// pod is no proof, because controllers also set it for pods on unreachable nodes.
func isTerminated(pod *corev1.Pod) bool {
	if pod.Spec.RestartPolicy != corev1.RestartPolicyNever && pod.DeletionTimestamp == nil {
		return false
	}

	for _, container := range pod.Status.ContainerStatuses {
		end := container.State.Terminated
		if end == nil || end.ContainerID == "" || end.FinishedAt.Time.Before(deletionRequestedAt(pod).Time) {
			return false
		}
	}

	return len(pod.Status.ContainerStatuses) == len(pod.Spec.Containers)
}

// deletionRequestedAt returns when the deletion of the pod was requested, or the zero time.
// DeletionTimestamp itself is the end of the grace period.
func deletionRequestedAt(pod *corev1.Pod) metav1.Time {
	if pod.DeletionTimestamp == nil {
		return metav1.Time{}
	}

	grace := time.Duration(ptr.Deref(pod.DeletionGracePeriodSeconds, 0)) * time.Second

	return metav1.NewTime(pod.DeletionTimestamp.Add(-grace))
}

// addEvidence adds the state of the node, the store, its volumes and its pod to f.
func (v *view) addEvidence(f *finding, s *slot) {
	var node string
	if s.pod != nil {
		node = s.pod.Spec.NodeName
	}

	switch ready := readyCondition(s.node); {
	case node == "":
	case s.node == nil:
		f.note("Node: %s is not in Kubernetes, or could not be read", node)
	case ready == nil || ready.LastTransitionTime.IsZero():
		f.note("Node: %s, %s", node, s.nodeState())
	default:
		f.note("Node: %s, %s for %s", node, s.nodeState(), formatSince(ready.LastTransitionTime))
	}

	switch {
	case v.pdErr != nil:
		f.note("PD: could not be read: %v", v.pdErr)
	case s.pd == nil:
		f.note("PD: no store for this pod")
	case s.pd.LastHeartbeat.IsZero():
		f.note("PD: store %d is %s and has sent no heartbeat", s.pd.ID, s.pd.StateName)
	default:
		f.note("PD: store %d is %s, last heartbeat %s ago", s.pd.ID, s.pd.StateName, humanize.Age(s.age))
	}

	for _, c := range s.claims {
		f.note("Volume: %s%s", c, prefixedList(", attached to ", c.attachedTo))
	}

	f.noteFailingPod(s)

	if s.isTerminating() {
		f.note("Pod: being deleted for %s%s", formatSince(deletionRequestedAt(s.pod)), prefixedList(", held by ", s.pod.Finalizers))
	}

	for _, gap := range v.unread {
		f.note("Could not read: %v", gap)
	}
}

// noteFailingPod adds why the pod of s keeps failing, if it does.
func (f *finding) noteFailingPod(s *slot) {
	if s.crash != nil {
		f.note("Pod: %s", s.crash)
	}

	if s.crash != nil && s.crash.logErr != nil {
		f.note("Could not read the log: %v", s.crash.logErr)
	}
}

// prefixedList returns text followed by the comma-separated names, or "" if there are no names.
func prefixedList(text string, names []string) string {
	if len(names) == 0 {
		return ""
	}

	return text + strings.Join(names, ", ")
}
