package main

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"ebb/internal/text/shellword"
)

// The components that have stores, as the labels of pods and the fields of a TidbCluster name them.
const (
	tikv    = "tikv"
	tiflash = "tiflash"
)

// Annotations that TiDB Operator 1.x uses on the pod of a store.
const (
	scaleInTimeAnnotation   = "tidb.pingcap.com/scale-in-time"
	replaceVolumeAnnotation = "tidb.pingcap.com/replace-volume"
)

// componentSpec is spec.tikv or spec.tiflash of a TidbCluster.
type componentSpec struct {
	Replicas int

	// Spare is the number of extra TiKV pods that run while volumes are being replaced.
	Spare *int `json:"spareVolReplaceReplicas"`

	RecoverFailover bool
	Failover        struct{ RecoverByUID string }
}

// componentStatus is status.tikv or status.tiflash of a TidbCluster.
type componentStatus struct {
	Phase                string
	VolReplaceInProgress bool

	// FailureStores are the stores that failed over, by ID. TiDB Operator runs one extra pod for each.
	FailureStores map[string]struct {
		PodName                string
		HostDown, StoreDeleted bool
	}
	FailoverUID string
}

// component returns the spec and the status of tikv or tiflash. The spec is nil if the cluster has no such
// section, which is always so with TiDB Operator 2.
func (c *tidbCluster) component(name string) (*componentSpec, *componentStatus) {
	if name == tiflash {
		return c.Spec.TiFlash, &c.Status.TiFlash
	}

	return c.Spec.TiKV, &c.Status.TiKV
}

func (c *tidbCluster) isPaused() bool { return c.Spec.Paused || c.Spec.SuspendAction.SuspendCompute }

// intent is what the spec tells TiDB Operator to do with the pod of a store.
type intent int

const (
	intentUnknown intent = iota // the store has no pod, or the spec could not be read
	intentKeep
	intentRemove
	intentReplace // TiDB Operator removes the store, and then gives the pod new volumes
)

// readIntents sets the intent of each store. All stores of v must have a pod.
func (k *kube) readIntents(ctx context.Context, v *view) error {
	if v.cluster.operator == operator1 {
		for _, s := range v.stores {
			s.intent = v.cluster.intentFor(s)
		}

		return nil
	}

	if err := k.readInstances(ctx, v, tikv, tikvs, tikvGroups); err != nil {
		return err
	}

	return k.readInstances(ctx, v, tiflash, tiflashes, tiflashGroups)
}

// intentFor returns the intent of TiDB Operator 1.x for a store that has a pod.
func (c *tidbCluster) intentFor(s *store) intent {
	spec, status := c.component(s.component)
	if spec == nil { // TiDB Operator leaves the StatefulSet as it is
		return intentKeep
	}

	failed := status.FailureStores[s.pod.Labels[storeIDLabel]]

	switch {
	case c.isInDeleteSlot(s), spec.Replicas < c.replicasToKeep(s):
		return intentRemove
	case s.pod.Annotations[replaceVolumeAnnotation] == "true", failed.HostDown && !failed.StoreDeleted:
		return intentReplace
	}

	return intentKeep
}

// replicasToKeep returns the lowest number of replicas with which TiDB Operator keeps the pod of s
// (TiKVStsDesiredReplicas and TiFlashStsDesiredReplicas in 1.6). The component must have a spec.
func (c *tidbCluster) replicasToKeep(s *store) int {
	spec, status := c.component(s.component)

	extra := len(status.FailureStores)
	if s.component == tikv && status.VolReplaceInProgress {
		extra += ptr.Deref(spec.Spare, 1)
	}

	return c.position(s) - extra
}

// position returns the place of the pod of s in its StatefulSet, starting at 1.
func (c *tidbCluster) position(s *store) int {
	position, skipped := 1, c.deleteSlots(s)

	for lower := range ordinalOf(s.pod) {
		if !slices.Contains(skipped, lower) {
			position++
		}
	}

	return position
}

func ordinalOf(pod *corev1.Pod) int {
	ordinal, _ := strconv.ParseUint(pod.Name[strings.LastIndex(pod.Name, "-")+1:], 10, 16) // a StatefulSet numbers all its pods
	return int(ordinal)
}

func deleteSlotsAnnotation(component string) string {
	return component + ".tidb.pingcap.com/delete-slots"
}

// deleteSlots returns the ordinals that the StatefulSet of s skips. Only PingCAP's advanced StatefulSet can do that.
func (c *tidbCluster) deleteSlots(s *store) []int {
	if owner := metav1.GetControllerOf(s.pod); owner != nil && owner.APIVersion == "apps/v1" {
		return nil
	}

	var slots []int
	if json.Unmarshal([]byte(c.Annotations[deleteSlotsAnnotation(s.component)]), &slots) != nil {
		return nil // TiDB Operator also ignores an invalid list
	}

	return slots
}

func (c *tidbCluster) isInDeleteSlot(s *store) bool {
	return slices.Contains(c.deleteSlots(s), ordinalOf(s.pod))
}

// patchCommand returns the command that merges fields, which are JSON, into the spec of a component.
func (k *kube) patchCommand(c *tidbCluster, component, fields string) string {
	patch := `{"spec":{"` + component + `":{` + fields + `}}}`
	return k.kubectlCommand("patch tidbcluster %s --type merge -p %s", c.Name, shellword.Quote(patch))
}

// scaleOutCommand returns the command that adds a pod to a component, or "" if the cluster has no spec for it.
func (k *kube) scaleOutCommand(c *tidbCluster, component string) string {
	spec, _ := c.component(component)
	if spec == nil {
		return ""
	}

	return k.patchCommand(c, component, `"replicas":`+strconv.Itoa(spec.Replicas+1))
}

// Resource types of TiDB Operator 2.
var (
	tikvs         = kindOf("tikvs.v1alpha1.core.pingcap.com")
	tikvGroups    = kindOf("tikvgroups.v1alpha1.core.pingcap.com")
	tiflashes     = kindOf("tiflashes.v1alpha1.core.pingcap.com")
	tiflashGroups = kindOf("tiflashgroups.v1alpha1.core.pingcap.com")
)

// instance is a TiKV or TiFlash object of TiDB Operator 2. It owns one pod.
type instance struct {
	object

	Spec   struct{ Offline bool }
	Status struct{ ID string }
}

func (in *instance) isOwnerOf(pod *corev1.Pod) bool {
	if owner := metav1.GetControllerOf(pod); owner != nil {
		return owner.Name == in.Name
	}

	return in.Status.ID != "" && in.Status.ID == pod.Labels[storeIDLabel]
}

// instanceGroup is a TiKVGroup or TiFlashGroup of TiDB Operator 2, which has the desired number of instances.
type instanceGroup struct {
	Spec struct {
		Cluster  struct{ Name string }
		Replicas int
	}
}

// readInstances sets the intents of TiDB Operator 2 for the stores of one component.
func (k *kube) readInstances(ctx context.Context, v *view, component string, instanceKind, groupKind kind) error {
	c, stores := v.cluster, v.storesOf(component)
	if len(stores) == 0 {
		return nil
	}

	instances, err := list[instance](ctx, k, instanceKind, c.operator.clusterLabel+"="+c.Name)
	if err != nil {
		return err
	}

	for _, s := range stores {
		for _, in := range instances {
			switch {
			case !in.isOwnerOf(s.pod):
			case in.Spec.Offline, in.DeletionTimestamp != nil:
				s.intent = intentRemove
			default:
				s.intent = intentKeep
			}
		}
	}

	if !c.Spec.Paused {
		return nil
	}

	groups, err := list[instanceGroup](ctx, k, groupKind, "")
	if err != nil {
		return err
	}

	wanted := 0

	for _, group := range groups {
		if group.Spec.Cluster.Name == c.Name {
			wanted += group.Spec.Replicas
		}
	}

	if len(instances) > wanted {
		v.hasPausedScaleIn = true
	}

	return nil
}
