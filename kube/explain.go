package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"ebb/internal/analysis/advice"
	result "ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
)

// This file has the words and the commands for each state. A step that starts with "or" is an alternative to the step
// before it. The other steps are to be taken in order.

// An explainer writes the finding for one slot.
type explainer struct {
	*finding

	kube    *kube
	slot    *slot
	view    *view
	cluster *tidbCluster
}

func (k *kube) newExplainer(s *slot) *explainer {
	return &explainer{finding: newFinding(s), kube: k, slot: s, view: s.view, cluster: s.view.cluster}
}

// explain returns the finding for the state of a slot, or nil if the slot needs nothing.
func (k *kube) explain(s *slot) *finding {
	row := classify(s)
	if row.actor == byNobody {
		return nil
	}

	e := k.newExplainer(s)
	e.State = row.name
	e.Result = map[actor]string{byPerson: stuck, byLateOperator: stuck, byUnknown: inconclusive}[row.actor]

	if len(s.heldClaims()) > 0 && (s.hasStore() || s.peersErr != nil) { // in whichever state
		defer e.adviseKeepingPod()
	}

	if (row.actor == byOperator || row.actor == byLateOperator) && e.explainBlocker() {
		e.Result = stuck
		return e.finding
	}

	row.explain(e)
	e.Result = cmp.Or(e.Result, waiting)

	return e.finding
}

// say sets the summary.
func (e *explainer) say(format string, args ...any) { e.Summary = fmt.Sprintf(format, args...) }

// subject names the store and the pod of the slot, at the start of a sentence.
func (e *explainer) subject() string {
	switch s := e.slot; {
	case s.pd == nil:
		return s.String()
	case s.name == "":
		return fmt.Sprintf("Store %d (%s)", s.pd.ID, s.pd.Address)
	}

	return fmt.Sprintf("Store %d of %s", e.slot.pd.ID, e.slot)
}

// command returns a command of ebb for the store of the slot.
func (e *explainer) command(action advice.Action, flags ...string) string {
	return strings.Join(append([]string{e.kube.clusterArgs(e.cluster).Words, string(action), "-N", e.slot.pd.ID.String()}, flags...), " ")
}

func (e *explainer) adviseCheckingAgain(when string) {
	e.advise(when+", check again", e.kube.selfCommand("stuck"))
}

func (e *explainer) unknown() {
	e.say("Cannot determine the state of %s.", e.slot)

	if e.view.pdErr != nil {
		e.adviseCheckingAgain(keepUntilPDIsRead)
	} else {
		e.view.addEvidence(e.finding, e.slot)
	}
}

const keepUntilPDIsRead = "keep the claims, the pods and the nodes as they are until PD can be read; when it can"

// adviseKeepingPod puts the steps first that protect the data in a claim that is being deleted.
func (e *explainer) adviseKeepingPod() {
	later := e.Remediations
	e.Remediations = nil

	e.advise(fmt.Sprintf("keep the pod: do not delete, evict or restart it, because its end completes the deletion of %s",
		humanize.JoinAnd(lists.Map(e.slot.heldClaims(), func(c *claim) string { return c.Name }))), "")

	if own, _, update := e.slot.revisions(); own != update && !e.cluster.Spec.Paused {
		e.Result = stuck
		e.advise("pause TiDB Operator, whose rollout will restart this pod", e.kube.pauseCommand(e.cluster, true))
	}

	for _, c := range e.slot.heldClaims() {
		e.adviseRetaining(c)
	}

	e.Remediations = append(slices.Compact(e.Remediations), later...)
}

// adviseRetaining makes a volume outlive its claim. TiDB Operator 1.x sets the reclaim policy of each volume to that of the
// spec, also while it is paused, if it may change volumes (reclaimPolicyManager).
func (e *explainer) adviseRetaining(c *claim) {
	const retain = corev1.PersistentVolumeReclaimRetain

	wanted := e.cluster.Spec.PVReclaimPolicy
	e.note("The reclaim policy of the volume %s is %s. Only with Retain does it outlive the claim", c.Spec.VolumeName, cmp.Or(c.reclaimPolicy, "unknown"))

	switch {
	case cmp.Or(wanted, retain) == retain && c.reclaimPolicy == retain:
		return
	case e.cluster.operator == operator1 && wanted != retain:
		e.advise(fmt.Sprintf("retain the volumes with spec.pvReclaimPolicy, which is %s; that restarts no store, and TiDB Operator "+
			"would revert a patch of the volume", cmp.Or(wanted, "not set")),
			e.kube.kubectlCommand("patch %s --type merge -p %s", e.cluster, shellword.Quote(`{"spec":{"pvReclaimPolicy":"Retain"}}`)))
	default:
		e.advise("retain the volume", fmt.Sprintf("%s patch pv %s -p %s", e.kube.kubectl,
			shellword.Quote(c.Spec.VolumeName), shellword.Quote(`{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`)))
	}

	e.Result = stuck
}

func (e *explainer) claimDeleted() {
	s := e.slot
	e.say("The claim %s is being deleted, but store %d still has its data there. Only %s keeps the claim.", s.heldClaims()[0].Name, s.pd.ID, s)
	e.noteFailingPod(s)

	if s.isOnLostNode() {
		e.note("%s has stopped reporting. If it returns, or is tainted or deleted, Kubernetes can end the pod", s.pod.Spec.NodeName)
	}

	e.noteDeadStore()
	e.adviseReplacement("because the deletion of a claim cannot be undone")
}

func (e *explainer) offlineReverted() {
	e.say("%s is Offline, but the spec keeps it. TiDB Operator will set it Up again.", e.subject())
}

// migrating explains an Offline store. TiDB Operator 1.6 never calls SetStoreState, so raising the replicas again does
// not stop a scale-in.
func (e *explainer) migrating() {
	s, report := e.slot, e.view.diagnosis
	e.say("%s is Offline, with %s remaining.", e.subject(), humanize.CountWithNoun(s.pd.RegionCount, "Region"))
	e.noteFailingPod(s)

	if report == nil {
		e.Result = inconclusive
		e.note("ebb could not diagnose the migration: %v", e.view.diagnosisErr)

		return
	}

	e.Result = map[result.Result]string{result.Problem: stuck, result.Inconclusive: inconclusive}[report.Result]
	e.note("%s", startSentence(report.Headline))

	for i, cause := range report.Causes {
		if cause.Result >= result.Warning && (i > 0 || !report.TopInHeadline) {
			e.note("%s", startSentence(cause.Summary))
		}
	}

	if s.intent == intentKeep {
		e.note("The spec keeps the pod. Once the store is Tombstone, the pod needs new claims")
	}

	switch {
	case s.crash != nil && e.view.mayLackMajority(): // the migration needs this store
		e.Result = stuck
		e.adviseFix(s.crash.cause().Fix)
		e.adviseReadingLog()
		e.adviseTargets()
	case s.pd.RegionCount > 0 && s.intent == intentKeep && s.countMissingTargets() > 0:
		e.Result = stuck
		e.adviseTargets()
	case e.Result != "":
		e.advise("see all causes", advice.Diagnose.On(e.kube.clusterArgs(e.cluster)).String())
	default:
		e.advise("follow the migration", e.command(advice.Watch))
	}

	if s.intent == intentKeep && !s.pd.PhysicallyDestroyed && s.alive && len(s.heldClaims()) == 0 {
		e.advise("or, to keep the store, cancel its scale-in", e.command(advice.CancelOffline))
	}
}

func startSentence(text string) string {
	return strings.ToUpper(text[:min(1, len(text))]) + text[min(1, len(text)):]
}

// withoutPod explains a store that TiDB Operator does not see, because it scales in only the ordinals of its StatefulSet.
func (e *explainer) withoutPod() {
	if e.slot.alive {
		e.say("%s is alive, but has no pod. TiDB Operator will not scale it in.", e.subject())
		e.advise("find its process, which can be on a node that Kubernetes has lost", "")

		return
	}

	e.say("%s has sent no heartbeat for %s, and has no pod. TiDB Operator will not scale it in.", e.subject(), humanize.Age(e.slot.age))
	e.adviseReplacement("if it will not return")
}

func (e *explainer) replaceVolumeRejected() {
	e.say("%s is dead, and TiDB Operator replaces the volumes only of a store that is Up.", e.subject())
	e.advise("remove the annotation", e.kube.kubectlCommand("annotate pod %s %s-", e.slot.name, replaceVolumeAnnotation))
	e.adviseCheckingAgain("to replace the store")
}

func (e *explainer) replacingWithoutTarget() {
	e.say("TiDB Operator is to replace the volumes of %s, but too few other stores are Up.", e.slot)
	e.adviseTargets()
}

func (e *explainer) replacing() {
	e.say("TiDB Operator is replacing the store and the claims of %s.", e.slot)
}

func (e *explainer) terminatingOnLostNode() {
	e.say("%s is being deleted, but remains on the lost node %s. That also delays failovers.", e.slot, e.slot.pod.Spec.NodeName)
	e.adviseDeletingPod("force-delete the pod, whose store has left the cluster", true)
}

func (e *explainer) terminationOverdue() {
	e.say("%s was scaled in, but does not terminate.", e.slot)
	e.view.addEvidence(e.finding, e.slot)
	e.advise("check its finalizers and its events", e.kube.kubectlCommand("describe pod %s", e.slot.name))
}

func (e *explainer) queued() {
	e.say("The spec removes %s. TiDB Operator scales in %s first.", e.slot, e.view.nextRemoval())
}

func (e *explainer) mislabelled() {
	s := e.slot
	if s.pd == nil {
		e.say("TiDB Operator does not remove %s: it is ready, but PD has no store for it.", s)
		e.advise("read the log", e.logCommand())

		return
	}

	e.say("Store %d is Tombstone, but TiDB Operator does not remove %s: its label %s is %q.", s.pd.ID, s, storeIDLabel, s.pod.Labels[storeIDLabel])

	if e.mayEnd(endData) {
		e.advise("correct the label", e.kube.kubectlCommand("label pod %s %s=%d --overwrite", s.name, storeIDLabel, s.pd.ID))
	}
}

func (e *explainer) removing() {
	e.say("TiDB Operator is removing %s.", e.slot)

	if e.slot.pd != nil {
		e.Summary = fmt.Sprintf("Store %d is Tombstone. %s", e.slot.pd.ID, e.Summary)
	}
}

func (e *explainer) scaleInStarting() {
	if e.slot.evictionStart().IsZero() {
		e.say("TiDB Operator is about to scale in %s.", e.slot)
	} else {
		e.say("TiDB Operator is evicting the leaders from %s before scaling it in.", e.slot)
	}
}

func (e *explainer) scaleInNotStarted() {
	e.say("The scale-in of %s has not started: the spec removes %s, but store %d is %s.", e.cluster.Name, e.slot, e.slot.pd.ID, e.slot.pd.StateName)
	e.noteEvent(failedScaleIn)
	e.advise("check that TiDB Operator is running, and read its log", "")
}

func (e *explainer) noteEvent(reason string) {
	if event := e.slot.findEvent(reason); event != nil {
		e.note("Event %s: %s", reason, event.Message)
	}
}

func (e *explainer) creating() { e.say("%s is being created.", e.slot) }

func (e *explainer) notCreated() {
	e.say("The spec wants %s, but its pod does not exist.", e.slot)
	e.noteEvent(failedCreate)

	owner := fmt.Sprintf("statefulset %s-%s", e.cluster.Name, e.slot.component)
	if in := e.slot.instance; in != nil {
		owner = e.slot.component + " " + in.Name
	}

	e.advise("read the events of its owner, and check that TiDB Operator is running", e.kube.kubectlCommand("describe %s", owner))
}

func (e *explainer) tombstoneInstance() {
	e.say("Store %d is Tombstone, but the spec keeps %s.", e.slot.pd.ID, e.slot)
	e.adviseDeletingInstance()
}

// tombstoneClaims explains how the pod of a Tombstone store becomes a new store. Fewer replicas are no remedy: a
// StatefulSet loses its last pod, which can have a healthy store. No other state leads to the deletion of a claim.
func (e *explainer) tombstoneClaims() {
	s := e.slot
	e.say("Store %d is Tombstone, but the spec keeps %s, which cannot join as a new store on the old data.", s.pd.ID, s)
	e.noteFailingPod(s)
	e.adviseDeletingClaims()
}

func (e *explainer) unknownClaims() {
	s := e.slot

	e.say("Store %d is Tombstone, but ebb cannot determine whether the claims of %s still have its data.", s.pd.ID, s)
	e.view.addEvidence(e.finding, s)

	if s.crash.hasForeignData() {
		e.noteCrash()
		e.advise(podFixes[s.crash.cause().Fix], "")

		return
	}

	e.adviseCheckingAgain("keep the claims, because a new store can be starting on them; in five minutes")

	if s.crash != nil {
		e.adviseFix(s.crash.cause().Fix)
		e.advise("if the pod still fails then, read its log, or its log file on the volume, and correct the cause", e.logCommand())
	}

	// A person can read the one piece of evidence that the guard lacks.
	if s.crash != nil && s.crash.cause().Fix == "" && !s.hasLastWords() && e.mayEnd(endData) {
		e.advise(`only if its latest start has failed with "store is tombstone", the claims have old data that no Region needs: then delete them and the pod`, "")
	}
}

func (e *explainer) claimsWithoutStore() {
	e.say("The spec wants %s, but an old claim keeps TiDB Operator from adding it with empty volumes.", e.slot)
	e.adviseOnUnknownData()
}

// adviseOnUnknownData is for claims whose store PD has forgotten, or has never seen. ebb prints no deletion for them.
func (e *explainer) adviseOnUnknownData() {
	e.note("PD has no record that shows whose data is in the claims of %s", e.slot)
	e.advise("keep the claims until you know whose data they have; to find the peers on stores that PD has forgotten",
		advice.Orphans.On(e.kube.clusterArgs(e.cluster)).String())
}

func (e *explainer) podHoldsClaims() {
	e.say("Store %d is Tombstone, and its claims are being deleted, but %s still holds them.", e.slot.pd.ID, e.slot)
	e.adviseDeletingPod("delete the pod; Kubernetes creates it again with new claims", e.slot.needsForce())
}

func (e *explainer) kubeletSilent() {
	node := e.slot.pod.Spec.NodeName

	e.say("%s is alive, but the kubelet of %s has stopped reporting.", e.subject(), node)
	e.advise("keep the pod, and repair the kubelet or the network of "+node, "")
	e.adviseReplacement("or, if " + node + " must be removed")
}

func (e *explainer) volumeStranded() {
	s := e.slot
	stranded, condition := s.findStrandedClaim(), "if it is permanently lost"

	if e.view.hasUnreadVolumes {
		e.say("%s cannot run: no available node can use its volume %s.", s, stranded.Name)
		e.note("ebb could not read whether the volume is local")
		e.advise("if the volume belongs to a zone, add a node in that zone", "")

		condition = "if the volume is local, and its node is permanently lost"
	} else {
		e.say("%s cannot run: its volume %s exists only on %s, which is not available.", s, stranded.Name, cmp.Or(strings.Join(stranded.hosts, ", "), "its node"))
	}

	e.noteDeadStore()
	e.advise("if the node can return, bring it back: the data is still there", "")

	if s.hasStore() {
		e.adviseReplacement(condition)
	} else {
		e.adviseOnUnknownData()
	}
}

func (e *explainer) zoneWithoutNode() {
	c := e.slot.findClaimWithoutZone()

	e.say("%s cannot be scheduled: its volume %s needs a node with %s, and none is Ready.", e.slot, c.Name, c.zone)
	e.noteDeadStore()
	e.adviseAddingNode(c)
}

func (e *explainer) adviseAddingNode(c *claim) {
	e.advise("add a node in the zone of the volume, with "+c.zone+": the data is still there; more replicas would not help", "")
}

func (e *explainer) nodeLost() {
	s, node := e.slot, e.slot.pod.Spec.NodeName

	e.say("%s is on %s, which has stopped reporting.", s, node)
	e.noteDeadStore()

	if e.view.hasUnreadVolumes {
		e.note("ebb could not read the volumes. A new pod can use them only if they are not local")
	}

	if c := s.findClaimWithoutZone(); c != nil {
		e.adviseAddingNode(c)
	}

	switch {
	case s.checkProcessEnded().Result == yes:
		e.adviseDeletingPod("force-delete the pod, whose process has ended; the data is kept", true)
	case !e.advisePowerOff() && s.hasStore():
		e.adviseReplacement("or, if this store cannot return")
		return
	}

	if e.view.hasUnreadVolumes && s.hasStore() {
		e.adviseReplacement("or, if the volumes are local")
	}
}

func (e *explainer) unschedulable() {
	e.say("%s cannot be scheduled: %s", e.slot, strings.TrimSuffix(e.slot.schedulerMessage(), ".")+".")
	e.noteDeadStore()
	e.advise("add a node or a volume for the pod; more replicas would not help", "")

	if e.slot.isDead() && e.slot.inspectClaims() == claimsNew {
		e.adviseReplacement("its claims no longer have the data of the store")
	}
}

func (e *explainer) duplicateAddress() {
	s := e.slot

	e.say("%s is in %s.", s, s.crash)
	e.note("The volume does not have the data of store %d. PD rejects the new store until store %[1]d is Tombstone", s.pd.ID)
	e.note("The claim stays: the new store starts on it then")
	e.advise("if the old persistent volume still exists, bind the claim to it again", "")
	e.adviseReplacement("if the data is lost")
}

func (e *explainer) notStarting() {
	s := e.slot

	e.say("%s has had no store that is Up for more than %s.", s, humanize.Age(startTimeout))
	e.noteDeadStore()
	e.noteWaitingContainers()

	if s.pod.Status.Phase == corev1.PodPending {
		e.advise("read the events of the pod, and correct the cause", e.kube.kubectlCommand("describe pod %s", s.name))
	}

	e.adviseReadingLog()

	if s.hasStore() && s.nodeState() != "Ready" { // such as for a role that cannot read nodes
		e.adviseReplacement("or, if its node is permanently lost")
	}
}

func (e *explainer) starting() {
	switch s := e.slot; {
	case s.hasStore() && s.pd.Unheard():
		e.say("%s has registered, and PD has no heartbeat from it yet.", e.subject())
	case s.hasStore():
		e.say("%s is restarting; its last heartbeat was %s ago.", e.subject(), humanize.Age(s.age))
	case s.isTombstone():
		e.say("Store %d is Tombstone, and %s has not registered a new store yet.", s.pd.ID, s)
	default:
		e.say("%s is starting, and has not registered its store yet.", s)
	}

	e.noteWaitingContainers()
}

func (e *explainer) silentStore() {
	e.say("%s has sent no heartbeat for %s.", e.subject(), humanize.Age(e.slot.age))
	e.view.addEvidence(e.finding, e.slot)
	e.adviseCheckingAgain("in a minute")
}

func (e *explainer) noteWaitingContainers() {
	for _, c := range slices.Concat(e.slot.pod.Status.InitContainerStatuses, e.slot.pod.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil {
			e.note("Container %s: %s", c.Name, strings.TrimSuffix(w.Reason+": "+w.Message, ": "))
		}
	}
}

// noteDeadStore adds the state of a dead store, and what a failover does about it. TiDB Operator 1.6 adds a pod for a
// store that PD has shown as Down for five minutes (tryMarkAStoreAsFailure).
func (e *explainer) noteDeadStore() {
	s := e.slot
	if !s.isDead() {
		return
	}

	e.note("Store %d has sent no heartbeat for %s, and has %s", s.pd.ID, humanize.Age(s.age), humanize.CountWithNoun(s.pd.RegionCount, "Region"))

	if s.component == tikv && e.view.replicas.HasOutage() {
		e.note("Keep its volumes: the failed stores can have the only copies of the Regions without a majority")
		return
	}

	spec, status := e.cluster.component(s.component)
	_, hasFailedOver := status.FailureStores[s.pd.ID.String()]

	switch {
	case hasFailedOver:
		e.note("A failover has added a pod, which stays until this one is healthy again")
	case spec == nil, e.cluster.Spec.Paused, e.view.nextRemoval() != nil:
	case len(status.FailureStores) < ptr.Deref(spec.MaxFailoverCount, defaultMaxFailoverCount):
		e.note("By default, a failover adds a pod 35 minutes after the last heartbeat, unless the store is Offline by then")
	}
}

func (e *explainer) leadersEvicted() {
	e.say("The scale-in of %s was reverted, but PD still evicts the leaders from store %d.", e.slot, e.slot.pd.ID)
	e.advise("end the eviction", e.kube.pdCtlCommand(e.cluster, "scheduler remove evict-leader-scheduler-"+e.slot.pd.ID.String()))
}

func (e *explainer) failoverRecovering() {
	e.say("All regular pods are healthy again. TiDB Operator is about to scale in %s, which a failover has added.", e.slot)
}

func (e *explainer) failoverEnded() {
	component := e.slot.component
	_, status := e.cluster.component(component)

	e.say("All regular pods are healthy again, but after a failover, TiDB Operator keeps %s more than spec.%s.replicas of %s.",
		humanize.Plural(len(status.FailureStores), "pod"), component, e.cluster.Name)

	for _, id := range slices.Sorted(maps.Keys(status.FailureStores)) {
		e.note("status.%s.failureStores lists store %s of pod/%s", component, id, status.FailureStores[id].PodName)
	}

	permanently := "scale in the extra pods now and after every failover"

	if status.FailoverUID != "" {
		e.advise("scale in the extra pods", e.kube.patchCommand(e.cluster, component, fmt.Sprintf(`"failover":{"recoverByUID":%q}`, status.FailoverUID)))
		permanently = "or " + permanently
	}

	e.advise(permanently, e.kube.patchCommand(e.cluster, component, `"recoverFailover":true`))
}

// adviseReplacement adds the next step that replaces the store of the slot. condition starts its sentence.
func (e *explainer) adviseReplacement(condition string) {
	switch first := len(e.Remediations); {
	case e.view.mayLackMajority():
		e.adviseTargets()
	case e.slot.countMissingTargets() > 0:
		e.adviseTargets()
		e.Remediations[first].Text = condition + ", replace the store: first " + e.Remediations[first].Text
	default:
		e.advise(condition+", replace the store; when it is Tombstone, check again", e.command(advice.ScaleIn, "--wait"))
	}
}

// adviseTargets adds the steps after which enough stores are Up to take the Regions of the slot's store, and of
// the stores of others. While Regions may have no majority, no new store can take them, and it says that instead.
func (e *explainer) adviseTargets(others ...*slot) {
	s := e.slot
	coming := lists.Without(e.view.findComing(s.component), func(other *slot) bool { return other == s })
	spec, _ := e.cluster.component(s.component)

	switch {
	case e.view.mayLackMajority() && e.view.replicas.Groups == nil && !e.view.replicas.HasOutage(): // it is only an estimate
		e.advise("replace no store until you know that the Regions have a majority", advice.Diagnose.On(e.kube.clusterArgs(e.cluster)).String())
		return
	case e.view.mayLackMajority():
		e.advise("replace no store while Regions may have no majority; if the failed stores cannot return, see the last resort in the help",
			e.kube.self+" run --help")

		return
	case len(coming) > 0:
		e.advise(fmt.Sprintf("let %s start, and wait for its new store, which will take the Regions; more replicas would not help", coming[0]), "")
	case e.cluster.Spec.Paused:
		e.adviseResuming()
	case !e.mayEnd(endOldClaims):
		return
	case spec != nil:
		missing := s.countMissingTargets(others...)
		e.advise(fmt.Sprintf("add %s to take its Regions; you can lower the replicas again at the end", humanize.Plural(missing, "store")),
			e.kube.patchCommand(e.cluster, s.component, `"replicas":`+strconv.Itoa(spec.Replicas+missing)))
	default:
		e.advise("raise the replicas of its group, so that another store can take its Regions", "")
	}

	e.adviseCheckingAgain("when the new store is Up")
}
