package main

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"ebb/internal/analysis/loss"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// This file has the one table that classifies a slot. It does no I/O. The behavior of TiDB Operator is that of 1.6.6, in
// pkg/manager/member, and of 2.0.1.

// An actor is who has to act next in a state. It determines the result.
type actor int

const (
	byNobody       actor = iota // the slot needs nothing, so stuck does not report it
	byTime                      // waiting for Kubernetes, the store or another pod, whatever blocks TiDB Operator
	byOperator                  // waiting for TiDB Operator, or stuck if the cluster has a blocker
	byLateOperator              // stuck: TiDB Operator should have acted by now, and a blocker can be the reason
	byPD                        // as the diagnosis of the migration says
	byPerson                    // stuck
	byUnknown                   // inconclusive
)

// A state is a row of the table.
type state struct {
	// name identifies the state in JSON. problem describes it in a table; if it is "", the evidence does.
	name, problem string
	actor         actor
	applies       func(*slot) bool
	// explain adds the summary, the evidence and the next steps. It is nil for byNobody.
	explain func(*explainer)
}

const (
	// startTimeout is how long the start or the restart of a store can take before a person should look at it.
	startTimeout = 10 * time.Minute
	// operatorTimeout is how long TiDB Operator can take to react to a change. It reconciles every 30 seconds.
	operatorTimeout = 3 * time.Minute
	// leaderEvictionTimeout is how long TiDB Operator 1.x evicts leaders before it scales in a store
	// (defaultEvictLeaderTimeoutWhenScaleIn), plus a minute for its reconcile interval.
	leaderEvictionTimeout = 6 * time.Minute
)

// states is ordered: the first row that applies to a slot is its state. A row relies on those before it, for example for the
// existence of the pod.
var states = slices.Concat(statesOfAnySlot, statesOfReplacedPods, statesOfRemovedPods, statesOfKeptPods)

var statesOfAnySlot = []state{
	{"unknown-store", "", byUnknown, func(s *slot) bool { return s.view.pdErr != nil }, (*explainer).unknown},
	{"offline-reverted", "is Offline, but the spec keeps the pod", byOperator, (*slot).isSetUpByOperator, (*explainer).offlineReverted},
	{"migrating", "is being scaled in", byPD, (*slot).isLeaving, (*explainer).migrating},
	{"external", "has no pod here, but its process is alive", byNobody, func(s *slot) bool { return s.name == "" && s.alive }, nil},
	{"no-pod", "has no pod here", byPerson, func(s *slot) bool { return s.name == "" && s.instance == nil }, (*explainer).withoutPod},
}

var terminatingOnLostNode = state{"terminating-on-lost-node", "its pod remains on a lost node", byPerson,
	func(s *slot) bool { return !s.hasStore() && s.isTerminating() && s.isOnLostNode() }, (*explainer).terminatingOnLostNode}

// statesOfReplacedPods are for a pod whose store and claims TiDB Operator 1.x is to replace by itself.
var statesOfReplacedPods = when(func(s *slot) bool { return s.intent == intentReplace }, []state{
	{"replace-volume-rejected", "TiDB Operator cannot replace a dead store", byPerson,
		func(s *slot) bool { return s.hasReplaceAnnotation() && s.isDead() }, (*explainer).replaceVolumeRejected},
	{"replacing-without-target", "no other store can take its Regions", byPerson,
		func(s *slot) bool { return s.hasStore() && s.countMissingTargets() > 0 }, (*explainer).replacingWithoutTarget},
	terminatingOnLostNode,
	// The controller for this annotation also acts on a paused cluster.
	{"replacing", "TiDB Operator is replacing its volumes", byTime, (*slot).hasReplaceAnnotation, (*explainer).replacing},
	{"replacing", "TiDB Operator is replacing its volumes", byOperator, always, (*explainer).replacing},
})

// statesOfRemovedPods follow scaleInOne in tikv_scaler.go and tiflash_scaler.go.
var statesOfRemovedPods = when(func(s *slot) bool { return s.intent == intentRemove }, []state{
	{"leftover-claim", "only its claims are left after a scale-in", byNobody, func(s *slot) bool { return s.pod == nil && !s.hasStore() }, nil},
	{"no-pod", "has no pod here", byPerson, func(s *slot) bool { return s.pod == nil && s.instance == nil }, (*explainer).withoutPod},
	terminatingOnLostNode,
	{"termination-overdue", "its pod does not terminate", byPerson, func(s *slot) bool { return !s.hasStore() && s.isTerminationOverdue() }, (*explainer).terminationOverdue},
	{"terminating", "its pod is terminating", byTime, func(s *slot) bool { return !s.hasStore() && s.isTerminating() }, (*explainer).removing},
	{"queued", "waits for the scale-in of another pod", byTime, (*slot).isQueued, (*explainer).queued},
	{"mislabelled", "TiDB Operator does not know the store ID", byPerson, (*slot).isUnknownToOperator, (*explainer).mislabelled},
	{"removing", "waiting for TiDB Operator to remove the pod", byOperator, func(s *slot) bool { return !s.hasStore() }, (*explainer).removing},
	{"scale-in-starting", "TiDB Operator is starting its scale-in", byOperator, (*slot).isScaleInRecent, (*explainer).scaleInStarting},
	{"scale-in-not-started", "its scale-in has not started", byLateOperator, always, (*explainer).scaleInNotStarted},
})

var statesOfKeptPods = when(func(s *slot) bool { return s.intent == intentKeep }, []state{
	{"suspended", "TiDB Operator has suspended it", byOperator, func(s *slot) bool { return s.pod == nil && s.isSuspended() }, (*explainer).creating},

	{"claim-deleted", "its claim is being deleted; keep the pod", byPerson,
		func(s *slot) bool { return s.hasStore() && len(s.heldClaims()) > 0 }, (*explainer).claimDeleted},

	// The store is Tombstone, so the pod needs new claims.
	{"tombstone-instance", "is Tombstone, but the spec keeps the pod", byPerson,
		func(s *slot) bool { return s.hasClaimsOfTombstone() && s.instance != nil }, (*explainer).tombstoneInstance},
	{"tombstone-claims", "is Tombstone, but the spec keeps the pod", byPerson, (*slot).hasClaimsOfTombstone, (*explainer).tombstoneClaims},
	{"unknown-claims", "is Tombstone; its claims may have a new store", byUnknown,
		func(s *slot) bool { return s.isTombstone() && s.inspectClaims() == claimsUnknown }, (*explainer).unknownClaims},
	{"pod-holds-claims", "its pod holds the deleted claims", byPerson, (*slot).holdsDeletedClaims, (*explainer).podHoldsClaims},

	// The state of the extra pod does not matter for the end of a failover.
	{"failover-recovering", "is an extra pod after a failover", byOperator,
		func(s *slot) bool { return s.isSurplusAfterFailover() && s.isRecoveryRequested() }, (*explainer).failoverRecovering},
	{"failover-ended", "is an extra pod after a failover", byPerson, (*slot).isSurplusAfterFailover, (*explainer).failoverEnded},

	// The pod does not run.
	{"unknown-claims", "has claims, but no pod and no store", byUnknown, (*slot).hasClaimsOfUnknownStore, (*explainer).claimsWithoutStore},
	{"pod-not-created", "has no pod", byPerson, (*slot).hasCreationFailed, (*explainer).notCreated},
	{"pod-not-created", "has no pod", byLateOperator, (*slot).isScaleOutOverdue, (*explainer).notCreated},
	{"restarting", "its pod is being created", byTime, func(s *slot) bool { return s.pod == nil && s.hasStore() }, (*explainer).creating},
	{"creating", "its pod is being created", byOperator, func(s *slot) bool { return s.pod == nil }, (*explainer).creating},
	{"kubelet-silent", "the kubelet is not reporting, but the store is alive", byPerson,
		func(s *slot) bool { return s.isOnLostNode() && s.isUp() }, (*explainer).kubeletSilent},
	{"volume-stranded", "its volume is on a lost node", byPerson, (*slot).cannotReachVolume, (*explainer).volumeStranded},
	{"node-lost", "its node is lost", byPerson, (*slot).isOnLostNode, (*explainer).nodeLost},
	{"zone-without-node", "the zone of its volume has no node", byPerson,
		func(s *slot) bool { return s.schedulerMessage() != "" && s.findClaimWithoutZone() != nil }, (*explainer).zoneWithoutNode},
	{"outdated-revision", "fails with settings that the spec no longer has", byPerson, (*slot).failsWithOldRevision, (*explainer).outdatedRevision},
	{"unschedulable", "", byPerson, (*slot).isUnschedulable, (*explainer).unschedulable},

	// The process does not start.
	{"duplicate-address", "", byPerson, func(s *slot) bool { return s.crash.isDuplicateAddress() && s.hasStore() }, (*explainer).duplicateAddress},
	{"joining", "the pod has not registered a new store yet", byTime, func(s *slot) bool { return s.crash.isDuplicateAddress() && s.isTombstone() }, (*explainer).starting},
	{"crashing", "", byPerson, func(s *slot) bool { return s.crash != nil }, (*explainer).crashing},
	{"not-starting", "", byPerson, (*slot).isStartOverdue, (*explainer).notStarting},
	{"joining", "its store has sent no heartbeat yet", byTime, func(s *slot) bool { return s.hasStore() && s.pd.Unheard() }, (*explainer).starting},
	{"restarting", "", byTime, func(s *slot) bool { return s.isDead() && (s.isRestarting() || s.isContainerRestarting()) }, (*explainer).starting},
	{"silent", "", byTime, (*slot).isDead, (*explainer).silentStore},
	{"joining", "the pod has not registered a new store yet", byTime, func(s *slot) bool { return !s.hasStore() }, (*explainer).starting},

	// The store is Up.
	{"restarting", "its pod is restarting", byTime, (*slot).isRestarting, (*explainer).starting},
	{"leaders-evicted", "PD still evicts its leaders", byPerson, (*slot).hasLeftoverEviction, (*explainer).leadersEvicted},
	{"healthy", "", byNobody, (*slot).isUp, nil},
})

// unknownState is that of a slot to which no row applies.
var unknownState = state{"unknown", "ebb cannot determine its state", byUnknown, always, (*explainer).unknown}

// classify returns the state of a slot.
func classify(s *slot) *state {
	if row := find(states, func(row state) bool { return row.applies(s) }); row != nil {
		return row
	}

	return &unknownState
}

// when returns rows that apply only to the slots that satisfy a condition.
func when(condition func(*slot) bool, rows []state) []state {
	for i, row := range rows {
		rows[i].applies = func(s *slot) bool { return condition(s) && row.applies(s) }
	}

	return rows
}

func always(*slot) bool { return true }

// The state of the store. PD shows Disconnected and Down only for a store that is not Offline, so the heartbeat decides.

func (s *slot) hasStore() bool    { return s.pd != nil && !s.pd.Gone() }
func (s *slot) isTombstone() bool { return s.pd != nil && s.pd.Gone() }
func (s *slot) isLeaving() bool   { return s.pd != nil && s.pd.Leaving() }
func (s *slot) isUp() bool        { return s.pd != nil && s.pd.State == cluster.Up && s.alive }
func (s *slot) isDead() bool      { return s.pd != nil && s.pd.State == cluster.Up && !s.alive }

// isSetUpByOperator reports whether TiDB Operator 2 will cancel the scale-in of the store (TaskOfflineStore).
func (s *slot) isSetUpByOperator() bool {
	return s.isLeaving() && !s.pd.PhysicallyDestroyed && s.instance != nil && s.intent == intentKeep
}

// The state of the pod.

func (s *slot) isTerminating() bool { return s.pod != nil && s.pod.DeletionTimestamp != nil }
func (s *slot) isOnLostNode() bool  { return s.nodeState() == silent || s.nodeState() == deleted }

func (s *slot) isTerminationOverdue() bool {
	return s.isTerminating() && isOlder(s.pod.DeletionTimestamp.Time, operatorTimeout)
}

func (s *slot) isRestarting() bool {
	return s.isTerminating() || s.pod.Status.Phase == corev1.PodPending
}

// isContainerRestarting reports whether the store's container is not running, or has started since the last heartbeat.
func (s *slot) isContainerRestarting() bool {
	c := s.storeContainer()
	return c != nil && (c.State.Running == nil || c.State.Running.StartedAt.After(s.pd.LastHeartbeat))
}

// schedulerMessage returns why the scheduler has found no node for the pod, or "".
func (s *slot) schedulerMessage() string {
	if s.pod == nil || s.pod.Spec.NodeName != "" {
		return ""
	}

	return podCondition(s.pod, corev1.PodScheduled).Message
}

// isUnschedulable reports whether the pod needs a node or a volume. The scheduler also rejects a pod for a moment while
// its claims are deleted or provisioned.
func (s *slot) isUnschedulable() bool {
	hasPendingClaims := s.inspectClaims() == claimsGone || len(s.remainingClaims()) < len(s.claims) ||
		strings.Contains(s.schedulerMessage(), "unbound immediate PersistentVolumeClaims")

	return s.schedulerMessage() != "" && (!hasPendingClaims || isOlder(s.pod.CreationTimestamp.Time, operatorTimeout))
}

// cannotReachVolume reports whether the pod of a dead store cannot run, because its volume is on a lost node.
func (s *slot) cannotReachVolume() bool {
	return !s.isUp() && s.findStrandedClaim() != nil && (s.isOnLostNode() || s.pod.Spec.NodeName == "")
}

// isStartOverdue reports whether the pod has had the time to register its store, or to restart it.
func (s *slot) isStartOverdue() bool {
	isPodOld := s.pod.CreationTimestamp.IsZero() && s.hasStore() || isOlder(s.pod.CreationTimestamp.Time, startTimeout)
	return isPodOld && !s.isUp() && (s.pd == nil || s.age > startTimeout)
}

// hasCreationFailed reports whether the StatefulSet does not create the pod.
func (s *slot) hasCreationFailed() bool {
	return s.pod == nil && (s.findEvent(failedCreate) != nil || s.hasStore() && s.age > startTimeout)
}

// isScaleOutOverdue reports whether TiDB Operator should have added the pod by now. It adds one pod after the other.
func (s *slot) isScaleOutOverdue() bool {
	return s.pod == nil && !s.hasStore() && isOlder(s.view.lastChange(), operatorTimeout)
}

// isOlder reports whether a time is known, and longer ago than d.
func isOlder(t time.Time, d time.Duration) bool { return !t.IsZero() && time.Since(t) > d }

// The state of the claims.

// hasClaimsOfTombstone reports whether the data of a Tombstone store keeps a new store from starting. TiDB Operator
// deletes the annotated claims of a pod before it creates that pod again (scaleOutOne).
func (s *slot) hasClaimsOfTombstone() bool {
	return s.isTombstone() && s.inspectClaims() == claimsOld && (s.pod != nil || !s.areClaimsDeferred())
}

func (s *slot) areClaimsDeferred() bool {
	return !slices.ContainsFunc(s.claims, func(c *claim) bool { return c.Annotations[deferDeletingAnnotation] == "" })
}

// holdsDeletedClaims reports whether only the pod keeps the claims of a Tombstone store. An unscheduled pod does not.
func (s *slot) holdsDeletedClaims() bool {
	isHeld := s.pod != nil && s.pod.Spec.NodeName != "" && len(s.claims) > 0 && s.inspectClaims() == claimsGone
	return s.isTombstone() && isHeld && (!s.isTerminating() || s.isOnLostNode() || s.isTerminationOverdue())
}

// hasClaimsOfUnknownStore reports whether a claim keeps TiDB Operator from adding a pod, and PD has no record that shows
// whose data it has.
func (s *slot) hasClaimsOfUnknownStore() bool {
	isOld := func(c *claim) bool { return isOlder(c.CreationTimestamp.Time, operatorTimeout) }
	return s.pod == nil && s.pd == nil && !s.areClaimsDeferred() && slices.ContainsFunc(s.remainingClaims(), isOld)
}

// The state of a scale-in by TiDB Operator.

// nextRemoval returns the slot that TiDB Operator scales in first, or nil. Version 1.6 starts at the highest
// ordinal, and reconciles TiKV only when TiFlash is done (updateTidbCluster).
func (v *view) nextRemoval() *slot {
	for _, s := range slices.Backward(slices.Concat(v.slotsOf(tikv), v.slotsOf(tiflash))) {
		if s.intent == intentRemove && s.pod != nil && !s.isTerminating() {
			return s
		}
	}

	return nil
}

func (s *slot) isQueued() bool {
	next := s.view.nextRemoval()
	return s.instance == nil && next != nil && next != s
}

// isUnknownToOperator reports whether TiDB Operator 1.x keeps a ready pod because its label names no Tombstone store.
// It gives up on a TiKV whose label names a store that is not active.
func (s *slot) isUnknownToOperator() bool {
	if s.hasStore() || s.instance != nil || podCondition(s.pod, corev1.PodReady).Status != corev1.ConditionTrue {
		return false
	}

	label := s.pod.Labels[storeIDLabel]

	return (s.pd == nil || label != s.pd.ID.String()) && (s.component == tiflash || label == "")
}

// isScaleInRecent reports whether TiDB Operator can still be about to take the store offline.
func (s *slot) isScaleInRecent() bool {
	if began := s.evictionStart(); !began.IsZero() && !isOlder(began, leaderEvictionTimeout) {
		return true
	}

	changed := s.view.lastChange()

	return !changed.IsZero() && !isOlder(changed, operatorTimeout)
}

// evictionStart returns when TiDB Operator has started to evict the leaders for a scale-in, or the zero time.
func (s *slot) evictionStart() (began time.Time) {
	if s.pod != nil {
		began, _ = time.Parse(time.RFC3339, s.pod.Annotations[scaleInTimeAnnotation]) // most pods have no such annotation
	}

	return began
}

// hasLeftoverEviction reports whether a scale-in was reverted before its store went Offline. TiDB Operator 1.6 ends that
// eviction only when the store is Tombstone, or after an upgrade.
func (s *slot) hasLeftoverEviction() bool {
	_, status := s.view.cluster.component(s.component)
	return !s.evictionStart().IsZero() && status.Phase != upgradePhase && slices.Contains(s.view.snap.EvictLeader, s.pd.ID)
}

func (s *slot) hasReplaceAnnotation() bool {
	return s.pod != nil && s.pod.Annotations[replaceVolumeAnnotation] == "true"
}

// The state of a failover.

// isSurplusAfterFailover reports whether the slot is the last extra pod of a failover, and all regular pods are healthy
// again. Only then does TiDB Operator 1.6 remove the extra pods (shouldRecover).
func (s *slot) isSurplusAfterFailover() bool {
	c := s.view.cluster

	spec, status := c.component(s.component)
	if spec == nil || len(status.FailureStores) == 0 || c.position(s) != spec.Replicas+len(status.FailureStores) {
		return false
	}

	return !slices.ContainsFunc(s.view.slotsOf(s.component), func(other *slot) bool {
		return other.intent == intentKeep && c.position(other) <= spec.Replicas && (!other.isUp() || other.pod == nil || other.isOnLostNode())
	})
}

func (s *slot) isRecoveryRequested() bool {
	spec, status := s.view.cluster.component(s.component)
	return spec.RecoverFailover || status.FailoverUID != "" && status.FailoverUID == spec.Failover.RecoverByUID
}

// The stores that can take the Regions of a store.

// countMissingTargets returns how many more stores must be Up before the stores of s and others can leave. PD's own
// check is not enough, because it counts dead stores, and an Offline store gets no failover pod.
func (s *slot) countMissingTargets(others ...*slot) int {
	v, needed := s.view, 1

	switch {
	case s.component == tikv:
		needed = v.maxReplicas()
	case s.pd.RegionCount == 0:
		return 0
	}

	for _, record := range v.snap.Stores {
		isToLeave := func(other *slot) bool {
			isSelected := other == s || slices.Contains(others, other)
			isUnwanted := other.intent == intentRemove || other.intent == intentReplace

			return other.pd != nil && other.pd.ID == record.ID && (isSelected || isUnwanted)
		}

		if record.Engine() == s.pd.Engine() && v.isShownUp(&record) && !slices.ContainsFunc(v.slots, isToLeave) {
			needed--
		}
	}

	return max(needed, 0)
}

func (v *view) isShownUp(record *cluster.Store) bool {
	return record.State == cluster.Up && record.Live(v.snap.ReadAt)
}

// maxReplicas returns PD's max-replicas, or its default if the configuration could not be read.
func (v *view) maxReplicas() int {
	if v.snap.Replication == nil {
		return 3
	}

	return v.snap.Replication.MaxReplicas
}

// findComing returns the wanted slots of a component that will have a new store once their pods run. A store registers
// with PD some time before its first heartbeat.
func (v *view) findComing(component string) []*slot {
	return lists.Where(v.slotsOf(component), func(s *slot) bool {
		isJoining := s.isDead() && s.pd.RegionCount == 0 && s.pod != nil && !s.isOnLostNode() &&
			(s.pd.Unheard() || time.Since(s.pod.CreationTimestamp.Time) < startTimeout)

		return s.intent == intentKeep && (!s.hasStore() || isJoining)
	})
}

// mayLackMajority reports whether the data of the failed stores may be needed to restore a majority.
func (v *view) mayLackMajority() bool {
	if !v.replicas.IsLacking() {
		return false
	}

	isMinority := func(g loss.ReplicaGroup) bool { return g.Live < cluster.Majority(g.Wanted) }
	isTiKV := func(id cluster.StoreID) bool { return v.snap.Store(id).Engine() == cluster.TiKV }
	isUncounted := v.replicas.Groups == nil && v.replicas.LackingAtMost > 0 && len(lists.Where(v.replicas.FailedStores, isTiKV)) > 1

	return v.replicas.HasOutage() || isUncounted || slices.ContainsFunc(v.replicas.Groups, isMinority)
}
