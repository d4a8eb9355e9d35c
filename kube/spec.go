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
	"ebb/internal/x/lists"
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
	evictionTimeAnnotation  = "evictLeaderBeginTime" // during a rollout
)

// expiredEviction is a value of evictionTimeAnnotation after which every timeout has passed.
const expiredEviction = "2000-01-01T00:00:00Z"

// autoRecoveryAnnotation on a TidbCluster lets TiDB Operator 1.x replace a store whose host is down (failure_recovery.go).
const autoRecoveryAnnotation = "app.kubernetes.io/auto-failure-recovery"

// upgradePhase is the phase of a component during a rolling update.
const upgradePhase = "Upgrade"

const defaultMaxFailoverCount = 3

// suspendAction has the field of TiDB Operator 1.x, and that of version 2.
type suspendAction struct{ SuspendStatefulSet, SuspendCompute bool }

// componentSpec is spec.tikv or spec.tiflash of a TidbCluster.
type componentSpec struct {
	Replicas int

	// Spare is the number of extra TiKV pods that run while volumes are being replaced.
	Spare *int `json:"spareVolReplaceReplicas"`

	SuspendAction *suspendAction

	Requests, Limits corev1.ResourceList

	Config               any // TOML, or an object
	ConfigUpdateStrategy string
	EvictLeaderTimeout   string

	MaxFailoverCount *int
	RecoverFailover  bool
	Failover         struct{ RecoverByUID string }
}

// componentStatus is status.tikv or status.tiflash of a TidbCluster.
type componentStatus struct {
	Phase                string
	VolReplaceInProgress bool
	StatefulSet          struct{ CurrentRevision, UpdateRevision string }

	// FailureStores are the stores that failed over, by ID. TiDB Operator runs one extra pod for each.
	FailureStores map[string]failureStore
	FailoverUID   string
}

type failureStore struct {
	PodName                string
	CreatedAt              metav1.Time
	HostDown, StoreDeleted bool
}

// component returns the spec and the status of tikv or tiflash. The spec is nil if the cluster has no such
// section, which is always so with TiDB Operator 2.
func (c *tidbCluster) component(name string) (*componentSpec, *componentStatus) {
	if name == tiflash {
		return c.Spec.TiFlash, &c.Status.TiFlash
	}

	return c.Spec.TiKV, &c.Status.TiKV
}

// intent is what the spec tells TiDB Operator to do with the pod of a store.
type intent int

const (
	intentUnknown intent = iota // the store belongs to no pod, or the spec could not be read
	intentKeep
	intentRemove
	intentReplace // TiDB Operator removes the store, and then gives the pod new volumes
)

// readIntents sets the intent of each slot.
func (k *kube) readIntents(ctx context.Context, v *view) error {
	if v.cluster.operator == operator1 {
		for _, s := range lists.Where(v.slots, func(s *slot) bool { return s.name != "" }) {
			s.intent = v.cluster.intentFor(s)
		}

		return nil
	}

	if err := k.readInstances(ctx, v, tikv, tikvs, tikvGroups); err != nil {
		return err
	}

	return k.readInstances(ctx, v, tiflash, tiflashes, tiflashGroups)
}

// intentFor returns the intent of TiDB Operator 1.x for a slot that has a name.
func (c *tidbCluster) intentFor(s *slot) intent {
	spec, _ := c.component(s.component)

	switch {
	case spec == nil && s.pod != nil: // TiDB Operator leaves the StatefulSet as it is
		return intentKeep
	case spec == nil, c.isInDeleteSlot(s), spec.Replicas < c.replicasToKeep(s):
		return intentRemove
	case s.hasReplaceAnnotation():
		return intentReplace
	case s.isRecoveredByOperator() && !s.isUp():
		return intentReplace
	}

	return intentKeep
}

// isRecoveredByOperator reports whether TiDB Operator 1.x takes the store offline if it is Down, and deletes the claims once
// it is Tombstone. hostDown alone has no effect (common_store_failover.go).
func (s *slot) isRecoveredByOperator() bool {
	c := s.view.cluster
	if s.pd == nil || c.Annotations[autoRecoveryAnnotation] != "true" {
		return false
	}

	_, status := c.component(s.component)
	failed := status.FailureStores[s.pd.ID.String()]

	return failed.HostDown && !failed.StoreDeleted
}

// replicasToKeep returns the lowest number of replicas with which TiDB Operator keeps the pod of s
// (TiKVStsDesiredReplicas and TiFlashStsDesiredReplicas in 1.6). The component must have a spec.
func (c *tidbCluster) replicasToKeep(s *slot) int {
	spec, status := c.component(s.component)

	extra := len(status.FailureStores)
	if s.component == tikv && status.VolReplaceInProgress {
		extra += ptr.Deref(spec.Spare, 1)
	}

	return c.position(s) - extra
}

// position returns the place of the pod of s in its StatefulSet, starting at 1.
func (c *tidbCluster) position(s *slot) int {
	position, skipped := 1, c.deleteSlots(s)

	for lower := range s.ordinal() {
		if !slices.Contains(skipped, lower) {
			position++
		}
	}

	return position
}

func (s *slot) ordinal() int {
	ordinal, _ := strconv.ParseUint(s.name[strings.LastIndex(s.name, "-")+1:], 10, 16) // a StatefulSet numbers all its pods
	return int(ordinal)
}

func deleteSlotsAnnotation(component string) string {
	return component + ".tidb.pingcap.com/delete-slots"
}

// deleteSlots returns the ordinals that the StatefulSet of s skips. Only PingCAP's advanced StatefulSet can do that.
func (c *tidbCluster) deleteSlots(s *slot) []int {
	for _, other := range s.view.slotsOf(s.component) {
		if other.pod == nil {
			continue
		}

		if owner := metav1.GetControllerOf(other.pod); owner != nil && owner.APIVersion == "apps/v1" {
			return nil
		}
	}

	var slots []int
	if json.Unmarshal([]byte(c.Annotations[deleteSlotsAnnotation(s.component)]), &slots) != nil {
		return nil // TiDB Operator also ignores an invalid list
	}

	return slots
}

func (c *tidbCluster) isInDeleteSlot(s *slot) bool {
	return slices.Contains(c.deleteSlots(s), s.ordinal())
}

// patchCommand returns the command that merges fields, which are JSON, into the spec of a component.
func (k *kube) patchCommand(c *tidbCluster, component, fields string) string {
	patch := `{"spec":{"` + component + `":{` + fields + `}}}`
	return k.kubectlCommand("patch tidbcluster %s --type merge -p %s", c.Name, shellword.Quote(patch))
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

func (in *instance) isOwnerOf(s *slot) bool {
	if s.pod == nil {
		return in.Status.ID == s.pd.ID.String()
	}

	if owner := metav1.GetControllerOf(s.pod); owner != nil {
		return owner.Name == in.Name
	}

	return in.Status.ID != "" && in.Status.ID == s.pod.Labels[storeIDLabel]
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
	c, stores := v.cluster, v.slotsOf(component)
	if len(stores) == 0 {
		return nil
	}

	instances, err := list[instance](ctx, k, instanceKind, c.operator.clusterLabel+"="+c.Name)
	if err != nil {
		return err
	}

	for _, s := range stores {
		for _, in := range lists.Where(instances, func(in *instance) bool { return in.isOwnerOf(s) }) {
			s.instance, s.intent = in, intentKeep

			if in.Spec.Offline || in.DeletionTimestamp != nil {
				s.intent = intentRemove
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
