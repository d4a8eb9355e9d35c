package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/utils/ptr"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// store joins the pod of a TiKV or TiFlash store with its record in PD. Either pod or pd can be nil.
type store struct {
	pod     *corev1.Pod
	node    *corev1.Node // also nil if the nodes could not be read
	volumes []volume

	component string // tikv or tiflash; empty without a pod
	intent    intent
	crash     *crash // nil unless the pod keeps failing

	pd    *cluster.Store
	age   time.Duration // of the last heartbeat, by PD's clock
	alive bool          // the last heartbeat is recent
}

// volume is a persistent volume of a pod.
type volume struct {
	claim string
	name  string // empty while the claim is unbound

	// host is the only node that can use the volume. It is empty if the volume can move.
	host string

	// attachedTo lists the nodes that the volume is attached to. Local volumes are never attached.
	attachedTo []string
}

func (v volume) String() string {
	switch {
	case v.name == "":
		return v.claim + " (not bound)"
	case v.host != "":
		return v.claim + " (local)"
	}

	return v.claim
}

// view is a snapshot of the stores of a cluster. The caller must close pd.
type view struct {
	cluster *tidbCluster
	stores  []*store // those with a pod first

	pd    tunnel
	pdErr error // set if PD could not be read

	specErr error // set if the intents could not be read

	// hasPausedScaleIn is set if a group of TiDB Operator 2 has too many instances. While the cluster is paused,
	// TiDB Operator does not select the instances to remove.
	hasPausedScaleIn bool

	// otherStores has the stores of the other TidbClusters that share PD, by the name of their cluster.
	otherStores map[string][]cluster.StoreID

	// unread has an error for each resource type that could not be listed, usually for lack of permission.
	unread []error
}

// readStores reads the stores of a cluster from Kubernetes and from PD. The view is never nil, even after
// an error.
func (k *kube) readStores(ctx context.Context, c *tidbCluster) (*view, error) {
	v := &view{cluster: c, otherStores: make(map[string][]cluster.StoreID)}

	members, err := k.podsOf(ctx, c, "tikv,tiflash")
	if err != nil {
		return v, err
	}

	// Sort shorter names first, so that the pods of a StatefulSet are in ordinal order.
	slices.SortFunc(members, func(a, b *corev1.Pod) int {
		return cmp.Or(len(a.Name)-len(b.Name), strings.Compare(a.Name, b.Name))
	})

	byClaim := k.readVolumes(ctx, v)

	byName := make(map[string]*corev1.Node)
	for _, node := range listOptional[corev1.Node](ctx, k, v, nodes) {
		byName[node.Name] = node
	}

	for _, pod := range members {
		s := &store{pod: pod, node: byName[pod.Spec.NodeName], component: pod.Labels[c.operator.componentLabel]}

		for _, source := range pod.Spec.Volumes {
			if claim := source.PersistentVolumeClaim; claim != nil {
				found := byClaim[claim.ClaimName]
				found.claim = claim.ClaimName
				s.volumes = append(s.volumes, found)
			}
		}

		v.stores = append(v.stores, s)
	}

	if v.specErr = k.readIntents(ctx, v); v.specErr != nil {
		v.unread = append(v.unread, v.specErr)
	}

	v.pdErr = k.connectPD(ctx, c, &v.pd)
	if v.pdErr == nil {
		v.pdErr = k.joinPDStores(ctx, v)
	}

	for _, s := range v.stores {
		s.crash = k.readCrash(ctx, s)
	}

	return v, ctx.Err()
}

// listOptional lists objects that the user may not be allowed to read. An error is recorded in v.unread
// and does not fail the command.
func listOptional[T any](ctx context.Context, k *kube, v *view, of kind) []*T {
	all, err := list[T](ctx, k, of, "")
	if err != nil {
		v.unread = append(v.unread, err)
	}

	return all
}

// readVolumes returns the volumes by claim name.
func (k *kube) readVolumes(ctx context.Context, v *view) map[string]volume {
	hosts := make(map[string]string)
	for _, p := range listOptional[corev1.PersistentVolume](ctx, k, v, volumes) {
		hosts[p.Name] = hostOf(p)
	}

	attached := make(map[string][]string)
	for _, a := range listOptional[storagev1.VolumeAttachment](ctx, k, v, attachments) {
		if name := ptr.Deref(a.Spec.Source.PersistentVolumeName, ""); a.Status.Attached {
			attached[name] = append(attached[name], a.Spec.NodeName)
		}
	}

	byClaim := make(map[string]volume)
	for _, claim := range listOptional[corev1.PersistentVolumeClaim](ctx, k, v, claims) {
		name := claim.Spec.VolumeName
		byClaim[claim.Name] = volume{name: name, host: hosts[name], attachedTo: attached[name]}
	}

	return byClaim
}

// hostOf returns the node that a volume is pinned to by its node affinity, as local disks are. It returns
// "" if the affinity names no host, for example only a zone.
func hostOf(p *corev1.PersistentVolume) string {
	affinity := p.Spec.NodeAffinity
	if affinity == nil || affinity.Required == nil {
		return ""
	}

	for _, term := range affinity.Required.NodeSelectorTerms {
		for _, e := range term.MatchExpressions {
			if e.Key == corev1.LabelHostname && e.Operator == corev1.NodeSelectorOpIn {
				return strings.Join(e.Values, ",")
			}
		}
	}

	return ""
}

// joinPDStores reads the stores from PD and matches them with the pods. Stores without a pod are appended,
// unless they are Tombstone or belong to another TidbCluster.
func (k *kube) joinPDStores(ctx context.Context, v *view) error {
	all, now, err := v.pd.Stores(ctx)
	if err != nil {
		return err
	}

	slices.SortFunc(all, func(a, b cluster.Store) int { return cmp.Compare(a.ID, b.ID) })

	var records []cluster.Store

	owners := k.findOtherOwners(ctx, v, all)
	for _, record := range all {
		switch owner, isOther := owners[record.ID]; {
		case !isOther:
			records = append(records, record)
		case !record.Gone():
			v.otherStores[owner.String()] = append(v.otherStores[owner.String()], record.ID)
		}
	}

	used := make(map[*cluster.Store]bool)
	for _, s := range v.stores {
		s.pd = recordOf(s.pod, records)
		used[s.pd] = true
	}

	for i := range records {
		if record := &records[i]; !used[record] && record.State != cluster.Tombstone {
			v.stores = append(v.stores, &store{pd: record})
		}
	}

	for _, s := range v.stores {
		if s.pd != nil {
			age, sent := s.pd.HeartbeatAge(now)
			s.age, s.alive = age, sent && age <= cluster.DisconnectedAfter
		}
	}

	return nil
}

// recordOf returns the store of a pod, or nil. records must be sorted by ID. A pod that has restarted as a
// new store keeps the old ID in its label for a while, so a store at the pod's address that is not
// Tombstone takes precedence.
func recordOf(pod *corev1.Pod, records []cluster.Store) *cluster.Store {
	var addressed, labelled, tombstone *cluster.Store

	for i := range records {
		record := &records[i]
		if record.ID.String() == pod.Labels[storeIDLabel] {
			labelled = record
		}

		switch host, _, _ := strings.Cut(record.Address, "."); {
		case host != pod.Name:
		case record.State == cluster.Tombstone:
			tombstone = record
		default:
			addressed = record
		}
	}

	return cmp.Or(addressed, labelled, tombstone)
}

// silent is the state of a node whose kubelet has stopped reporting.
const silent = "silent"

// nodeState returns the state of the node of the store's pod, or "" if the store has no pod.
func (s *store) nodeState() string {
	switch ready := s.nodeReady(); {
	case s.pod == nil:
		return ""
	case s.pod.Spec.NodeName == "":
		return "not scheduled"
	case ready == nil:
		return "unknown"
	case ready.Status == corev1.ConditionTrue:
		return "Ready"
	case ready.Status == corev1.ConditionFalse:
		return "NotReady"
	}

	return silent
}

// nodeReady returns the Ready condition of the store's node, or nil.
func (s *store) nodeReady() *corev1.NodeCondition {
	if s.node == nil {
		return nil
	}

	return find(s.node.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })
}

// storesOf returns the stores whose pods belong to a component, in ordinal order.
func (v *view) storesOf(component string) []*store {
	return lists.Where(v.stores, func(s *store) bool { return s.component == component })
}
