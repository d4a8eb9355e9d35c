package main

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/utils/ptr"

	"ebb/internal/x/lists"
)

// deferDeletingAnnotation has the time at which TiDB Operator 1.x has scaled in the pod of a claim. The claim stays
// until the next scale-out.
const deferDeletingAnnotation = "tidb.pingcap.com/pvc-defer-deleting"

// claim is a persistent volume claim of a slot.
type claim struct {
	*corev1.PersistentVolumeClaim

	// hosts are the only nodes that can use the volume. It is empty if the volume can move.
	hosts []string
	// zone has the labels that a node needs for a volume that is not local, such as a cloud disk, or is "".
	zone string
	// isStranded is set if no Ready node satisfies the node affinity of the volume.
	isStranded bool
	// reclaimPolicy is that of the volume, or "" if it could not be read.
	reclaimPolicy corev1.PersistentVolumeReclaimPolicy
	// attachedTo lists the nodes that the volume is attached to. Local volumes are never attached.
	attachedTo []string
	// otherUser is another pod that uses the claim, or "".
	otherUser string
}

func (c *claim) String() string {
	switch {
	case c.DeletionTimestamp != nil:
		return c.Name + " (being deleted)"
	case c.Spec.VolumeName == "":
		return c.Name + " (not bound)"
	case len(c.hosts) > 0:
		return c.Name + " (local)"
	}

	return c.Name
}

// readClaims gives each slot the claims that are named after its pod, and adds a slot for a claim without one.
func (k *kube) readClaims(ctx context.Context, v *view) error {
	all, err := list[corev1.PersistentVolumeClaim](ctx, k, claims, "")
	if err != nil {
		return err
	}

	users, err := list[corev1.Pod](ctx, k, pods, "")
	if err != nil {
		return err
	}

	persistent, err := list[corev1.PersistentVolume](ctx, k, volumes, "")
	if v.hasUnreadVolumes = err != nil; err != nil {
		v.unread = append(v.unread, err)
	}

	attached := listOptional[storagev1.VolumeAttachment](ctx, k, v, attachments)

	for _, pvc := range all {
		s := v.findOwner(pvc)
		if s == nil {
			continue
		}

		c := &claim{PersistentVolumeClaim: pvc}
		s.claims = append(s.claims, c)

		for _, pod := range users {
			if pod.Name != s.name && usesClaim(pod, pvc.Name) {
				c.otherUser = pod.Name
			}
		}

		for _, p := range persistent {
			if p.Name == pvc.Spec.VolumeName {
				c.hosts, c.zone, c.isStranded = hostsOf(p), zoneOf(p), v.lacksNodeFor(p)
				c.reclaimPolicy = p.Spec.PersistentVolumeReclaimPolicy
			}
		}

		for _, a := range attached {
			if a.Status.Attached && ptr.Deref(a.Spec.Source.PersistentVolumeName, "") == pvc.Spec.VolumeName {
				c.attachedTo = append(c.attachedTo, a.Spec.NodeName)
			}
		}
	}

	return nil
}

var tiflashVolume = regexp.MustCompile(`^data\d+-$`)

// findOwner returns the slot for which a claim was created, or nil. A StatefulSet and TiDB Operator 2 both end the name
// of such a claim with that of the pod. An additional volume, which pods can share, has another name.
func (v *view) findOwner(pvc *corev1.PersistentVolumeClaim) *slot {
	for _, s := range v.slots {
		if s.pod != nil && usesClaim(s.pod, pvc.Name) && strings.HasSuffix(pvc.Name, "-"+s.name) {
			return s
		}
	}

	// Without a pod, only the names that TiDB Operator gives to data volumes are known. Labels can have been copied.
	name, component := v.cluster.parsePodName(pvc.Name)
	isOwn := pvc.Name == component+"-"+name || component == tiflash && tiflashVolume.MatchString(strings.TrimSuffix(pvc.Name, name))

	if s := v.findSlot(name); name == "" || !isOwn || s != nil && s.pod != nil { // a pod that does not use it shows that it is a copy
		return nil
	}

	return v.addSlot(name, component)
}

func usesClaim(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == name
	})
}

// termsOf returns the alternatives of a volume's node affinity.
func termsOf(p *corev1.PersistentVolume) []corev1.NodeSelectorTerm {
	if affinity := p.Spec.NodeAffinity; affinity != nil && affinity.Required != nil {
		return affinity.Required.NodeSelectorTerms
	}

	return nil
}

// hostsOf returns the nodes that a volume is pinned to by name, as local disks are. CSI drivers for such disks have
// labels of their own, such as openebs.io/nodename and topology.topolvm.io/node.
func hostsOf(p *corev1.PersistentVolume) (hosts []string) {
	for _, term := range termsOf(p) {
		for _, e := range term.MatchExpressions {
			namesNode := e.Key == corev1.LabelHostname || strings.HasSuffix(e.Key, "/node") || strings.HasSuffix(e.Key, "/nodename")
			if namesNode && e.Operator == corev1.NodeSelectorOpIn {
				hosts = append(hosts, e.Values...)
			}
		}
	}

	return hosts
}

// zoneOf returns the labels that the node affinity of a volume requires, or "" if it has none or the volume is local.
func zoneOf(p *corev1.PersistentVolume) string {
	if len(termsOf(p)) == 0 || len(hostsOf(p)) > 0 || p.Spec.Local != nil || p.Spec.HostPath != nil {
		return ""
	}

	return strings.Join(lists.Map(termsOf(p)[0].MatchExpressions, func(e corev1.NodeSelectorRequirement) string {
		return e.Key + "=" + strings.Join(e.Values, " or ")
	}), " and ")
}

// lacksNodeFor reports whether a volume has a node affinity that no Ready node satisfies. It is false if the nodes are
// not known. Volumes use only the operator In, so any other requirement counts as satisfied.
func (v *view) lacksNodeFor(p *corev1.PersistentVolume) bool {
	for _, node := range v.nodes {
		isViolated := func(e corev1.NodeSelectorRequirement) bool {
			return e.Operator == corev1.NodeSelectorOpIn && !slices.Contains(e.Values, node.Labels[e.Key])
		}
		isSatisfied := func(term corev1.NodeSelectorTerm) bool {
			return !slices.ContainsFunc(term.MatchExpressions, isViolated)
		}

		if ready := readyCondition(node); ready != nil && ready.Status == corev1.ConditionTrue && slices.ContainsFunc(termsOf(p), isSatisfied) {
			return false
		}
	}

	return v.nodes != nil && len(termsOf(p)) > 0
}

// contentsOfClaims tells whose data the claims of a slot have.
type contentsOfClaims int

const (
	claimsUnknown contentsOfClaims = iota
	claimsGone                     // there are none, or all are being deleted
	claimsNew                      // they do not have the data of the slot's store
	claimsOld                      // they have the data of the slot's store, and no new store can start on them
)

// remainingClaims returns the claims that are not being deleted.
func (s *slot) remainingClaims() []*claim {
	return lists.Where(s.claims, func(c *claim) bool { return c.DeletionTimestamp == nil })
}

// heldClaims returns the claims with a volume that are being deleted, and that remain until the pod ends. An unscheduled
// pod holds none.
func (s *slot) heldClaims() []*claim {
	if s.pod == nil || s.pod.Spec.NodeName == "" {
		return nil
	}

	return lists.Where(s.claims, func(c *claim) bool { return c.DeletionTimestamp != nil && c.Spec.VolumeName != "" })
}

// oldClaims returns the remaining claims on which the slot's store has run. The label store-id proves nothing, because a pod
// gets it only once, and passes it on to later claims (TiDB Operator 1.6, UpdateMetaInfo).
func (s *slot) oldClaims() []*claim {
	return lists.Where(s.remainingClaims(), func(c *claim) bool {
		if s.pd == nil || c.Spec.VolumeName == "" {
			return false
		}

		predatesHeartbeat := !c.CreationTimestamp.IsZero() && c.CreationTimestamp.Time.Before(s.pd.LastHeartbeat)

		return predatesHeartbeat || s.crash.isTombstone()
	})
}

// inspectClaims returns whose data the claims have. Every deletion of a claim that ebb prints depends on claimsOld.
func (s *slot) inspectClaims() contentsOfClaims {
	remaining, old := s.remainingClaims(), s.oldClaims()

	switch {
	case s.view.claimsErr != nil:
		return claimsUnknown
	case len(remaining) == 0:
		return claimsGone
	case s.crash.hasForeignData():
		return claimsUnknown
	case len(old) == 0:
		return claimsNew
	case s.crash.isDuplicateAddress(): // a wiped disk keeps its claim
		return claimsNew
	case s.pod != nil && s.cannotReachVolume(): // no process can start
		return claimsOld
	}

	// A new store that starts on these claims keeps their UIDs, so the precondition of a deletion would not protect it.
	hasNewClaim := len(old) < len(remaining)
	failsUnexplained := s.crash != nil && !s.hasLastWords()
	mayBeRegistering := (s.crash == nil || s.crash.container.State.Running != nil) && s.mayBeStarting()

	if hasNewClaim || failsUnexplained || mayBeRegistering {
		return claimsUnknown
	}

	return claimsOld
}

// mayBeStarting reports whether the store's container has started since the last heartbeat, or is about to start. One
// that has been waiting for minutes is not, such as for a volume that cannot be mounted.
func (s *slot) mayBeStarting() bool {
	if s.pod == nil || s.schedulerMessage() != "" {
		return false
	}

	c := s.storeContainer()
	if c != nil && c.State.Waiting == nil {
		return s.isContainerRestarting()
	}

	changes := []time.Time{s.pod.CreationTimestamp.Time, podCondition(s.pod, corev1.PodReady).LastTransitionTime.Time}
	if ready := readyCondition(s.node); ready != nil {
		changes = append(changes, ready.LastTransitionTime.Time)
	}

	return (c != nil || s.pod.Status.Phase == corev1.PodPending) && !isOlder(slices.MaxFunc(changes, time.Time.Compare), startTimeout)
}

// affinityConflict matches the scheduler's message for a volume on another node, in its older and its newer wording.
var affinityConflict = regexp.MustCompile(`volume node affinity conflict|PersistentVolume's node affinity`)

// findStrandedClaim returns a claim whose volume no Ready node can use, and that may be local, or nil.
func (s *slot) findStrandedClaim() *claim {
	return cmp.Or(lists.Where(s.claimsWithoutNode(), func(c *claim) bool { return c.zone == "" })...)
}

// findClaimWithoutZone returns a claim whose volume needs a new node in its zone, or nil.
func (s *slot) findClaimWithoutZone() *claim {
	return cmp.Or(lists.Where(s.claimsWithoutNode(), func(c *claim) bool { return c.zone != "" })...)
}

func (s *slot) claimsWithoutNode() []*claim {
	// Without permission to read nodes and volumes, the scheduler still names the reason.
	isConflict := (s.view.nodes == nil || s.view.hasUnreadVolumes) && affinityConflict.MatchString(s.schedulerMessage())

	return lists.Where(s.remainingClaims(), func(c *claim) bool { return c.isStranded || isConflict })
}
