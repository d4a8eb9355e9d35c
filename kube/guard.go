package main

import (
	"cmp"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
)

// This file has every command that ends a claim, a pod or a node, and the guard that they pass.

// An ending is what a command ends.
type ending int

const (
	endClaims     ending = iota // the claims of the slot, and then its pod
	endData                     // the same by other means, if the claims turn out to be those of the store
	endOldClaims                // TiDB Operator deletes the claims of removed pods, at the latest in a scale-out
	endPause                    // it also starts any rollout; the revisions do not show a change that was made during the pause
	endInstance                 // TiDB Operator 2 scales in the store, and then deletes the pod and its claims
	endPod                      // the kubelet stops the process first
	endPodByForce               // a new pod can start while the process still runs
	endAllPods                  // a rollout restarts the pods of the component, one at a time
	endNode                     // a power-off, and the taint that deletes the pods of the node
)

// An objection is why ebb advises no command that ends something.
type objection struct {
	reason string
	// isUnknown is set if ebb has no evidence of harm, but cannot rule it out.
	isUnknown bool
}

func harmful(format string, args ...any) *objection {
	return &objection{reason: fmt.Sprintf(format, args...)}
}

func unproven(format string, args ...any) *objection {
	return &objection{reason: fmt.Sprintf(format, args...), isUnknown: true}
}

// guard returns nil only if ending this for the slot destroys no needed data, and stops no live store for good.
func (s *slot) guard(what ending) *objection {
	v := s.view

	switch {
	case v.pdErr != nil:
		return unproven("ebb could not read PD: %v", v.pdErr)
	case v.claimsErr != nil:
		return unproven("ebb could not read whether a claim is in use or being deleted: %v", v.claimsErr)
	case what == endInstance && s.hasStore():
		return s.checkClaimsOwned()
	}

	switch what {
	case endClaims, endInstance, endData:
		if what != endData && s.inspectClaims() != claimsOld {
			return unproven("ebb cannot determine whose data the claims of %s have", s)
		}

		return s.checkDataUnneeded()

	case endOldClaims:
		return cmp.Or(lists.Map(v.slots, (*slot).checkOldClaimsUnneeded)...)
	case endPause:
		return cmp.Or(s.guard(endOldClaims), cmp.Or(lists.Map(v.slots, (*slot).checkClaimsSurvive)...))
	case endAllPods:
		return cmp.Or(lists.Map(v.slotsOf(s.component), (*slot).checkClaimsSurvive)...)
	case endNode:
		return s.checkNodeUnneeded()
	case endPodByForce:
		return cmp.Or(s.checkPodUnneeded(), s.checkNoProcess())
	}

	return s.checkPodUnneeded()
}

// checkDataUnneeded objects unless the claims have nothing but the data of a Tombstone store without peers.
func (s *slot) checkDataUnneeded() *objection {
	switch {
	case s.pd == nil:
		return unproven("PD has no record that shows whose data is in the claims of %s", s)
	case !s.isTombstone():
		return harmful("Store %d is not Tombstone", s.pd.ID)
	case s.peersErr != nil:
		return harmful("The data of %s may still be needed: %v", s, s.peersErr)
	}

	return s.checkClaimsOwned()
}

// checkOldClaimsUnneeded objects if the pod is removed, or is about to be, and a Region may need the data in its claims.
func (s *slot) checkOldClaimsUnneeded() *objection {
	if s.peersErr == nil || len(s.claims) == 0 || s.pod != nil && s.intent == intentKeep {
		return nil
	}

	return harmful("TiDB Operator can delete the claims of %s, whose data may still be needed: %v", s, s.peersErr)
}

// checkClaimsOwned objects if the claims can have data that is not the store's.
func (s *slot) checkClaimsOwned() *objection {
	if s.crash.hasForeignData() {
		return unproven("The log of %s shows %s: %s", s, s.crash.cause().Summary, s.crash.cause().Detail)
	}

	for _, c := range s.claims {
		if c.otherUser != "" {
			return harmful("pod/%s also uses the claim %s", c.otherUser, c.Name)
		}
	}

	return nil
}

// checkClaimsSurvive objects if the end of the pod completes the deletion of a claim whose data may be needed.
func (s *slot) checkClaimsSurvive() *objection {
	isReclaimed := s.view.cluster.Spec.EnablePVReclaim && s.pod != nil && len(s.claims) > 0 && s.areClaimsDeferred()
	if len(s.heldClaims()) == 0 && !isReclaimed {
		return nil
	}

	o := s.checkDataUnneeded()
	if o != nil {
		o.reason = fmt.Sprintf("The end of %s would complete the deletion of its claim. %s", s, o.reason)
	}

	return o
}

func (s *slot) checkPodUnneeded() *objection {
	if s.alive && !s.isTombstone() {
		return cmp.Or(s.checkClaimsSurvive(), harmful("Store %d of %s is alive", s.pd.ID, s))
	}

	return s.checkClaimsSurvive()
}

// checkNoProcess objects if a second process could write to the volume of a store that is still in the cluster.
func (s *slot) checkNoProcess() *objection {
	if !s.hasStore() || s.pod.Spec.NodeName == "" || isTerminated(s.pod) {
		return nil
	}

	if s.checkProcessEnded().Result != yes {
		return unproven("The process of %s may still be running", s)
	}

	if live := s.view.findLiveSlot(s.pod.Spec.NodeName); live != nil {
		return harmful("%s is not powered off: store %d of %s is alive there", s.pod.Spec.NodeName, live.pd.ID, live)
	}

	return nil
}

// checkNodeUnneeded objects unless every store on the node of the pod is dead, in all clusters, and keeps its claims.
func (s *slot) checkNodeUnneeded() *objection {
	v, node := s.view, s.pod.Spec.NodeName

	if live := v.findLiveSlot(node); live != nil {
		return harmful("%s also runs %s, whose store %d is alive", node, live, live.pd.ID)
	}

	for _, other := range v.slotsOn(node) {
		if o := other.checkPodUnneeded(); o != nil {
			return o
		}

		// A new PD leader has only old heartbeats at first.
		isDoubtful := other.hasStore() && (!other.pd.Dead(v.snap.ReadAt) || other.pd.HasJustFailed(v.snap.ReadAt) || other != s && v.countUpTiKV() == 0)
		if isDoubtful {
			return unproven("Store %d of %s may still be alive", other.pd.ID, other)
		}
	}

	if v.storePodsErr != nil {
		return unproven("ebb could not read the pods of other namespaces, which can have live stores on %s: %v", node, v.storePodsErr)
	}

	for _, pod := range v.storePods {
		isOwn := pod.Namespace == v.cluster.Namespace && v.findSlot(pod.Name) != nil
		if pod.Spec.NodeName == node && !isOwn {
			return unproven("%s also has pod/%s of another cluster, in namespace %s, whose store may be alive", node, pod.Name, pod.Namespace)
		}
	}

	return nil
}

func (v *view) slotsOn(node string) []*slot {
	return lists.Where(v.slots, func(s *slot) bool { return s.pod != nil && s.pod.Spec.NodeName == node })
}

// findLiveSlot returns a slot on a node whose store sends heartbeats, or nil.
func (v *view) findLiveSlot(node string) *slot {
	return cmp.Or(lists.Where(v.slotsOn(node), func(s *slot) bool { return s.alive && s.hasStore() })...)
}

// mayEnd reports whether the guard allows an ending. If not, it adds the reason to the finding, and what to keep.
func (e *explainer) mayEnd(what ending) bool {
	o := e.slot.guard(what)
	if o == nil {
		return true
	}

	if o.isUnknown {
		e.Result = inconclusive
	}

	e.note("%s", o.reason)

	switch {
	case what == endNode:
		e.advise("leave "+e.slot.pod.Spec.NodeName+" and its pods as they are, and repair its kubelet or its network", "")
	case what == endAllPods:
		e.adviseCheckingAgain("change no setting that restarts the pods; when that is resolved")
	case what == endPause:
		e.advise("keep the cluster paused until that is resolved; with TiDB Operator 1.x, you can add a store meanwhile "+
			"by raising the replicas of both the spec and the StatefulSet", "")
	case what == endOldClaims:
		e.advise("keep the replicas as they are, and check the peers on removed stores", advice.Orphans.On(e.kube.clusterArgs(e.cluster)).String())
	case e.slot.peersErr != nil:
		e.advise("keep the volumes and the pod, and check the Regions", advice.Diagnose.On(e.kube.clusterArgs(e.cluster)).String())
	default:
		e.adviseCheckingAgain("keep the pod and its claims; when that is resolved")
	}

	return false
}

// adviseNow precedes the commands that end something. Their preconditions do not notice a new store on the same claim.
func (e *explainer) adviseNow() {
	const reason = " until the pod has new claims: if it returns with an empty disk, a new store joins on the same claim"

	s, text := e.slot, "the next commands are safe only now; to run them later, check again first"

	switch {
	case !s.isTombstone(), s.intent != intentKeep, s.pod == nil, s.nodeState() == "Ready":
	case s.isOnLostNode() && s.guard(endNode) == nil:
		text += "; " + s.pod.Spec.NodeName + " must stay powered off" + reason
	default:
		text += "; if the node of the volume is down, it must stay off" + reason
	}

	e.advise(text, "")
}

// adviseDeletingClaims adds the commands that give the pod of a Tombstone store new claims.
func (e *explainer) adviseDeletingClaims() {
	if !e.mayEnd(endClaims) {
		return
	}

	s := e.slot
	e.note("No Region has a peer on store %d", s.pd.ID)

	if s.nodeState() == "Ready" {
		e.note("The new pod can return to %s, unless you cordon that node first", s.pod.Spec.NodeName)
	}

	e.adviseNow()

	for _, c := range s.oldClaims() {
		e.advise(fmt.Sprintf("delete the claim %s, which discards the data of store %d", c.Name, s.pd.ID), e.kube.deleteCommand(claims, c, false))
	}

	if s.pod != nil {
		e.advise("then delete the pod; Kubernetes creates it again with new claims", e.kube.deleteCommand(pods, s.pod, s.needsForce()))
	}
}

// adviseResuming adds the end of a pause, if the cluster is paused.
func (e *explainer) adviseResuming() {
	if e.cluster.Spec.Paused && e.mayEnd(endPause) {
		e.advise("resume TiDB Operator, which applies no change while it is paused", e.kube.pauseCommand(e.cluster, false))
	}
}

// needsForce reports whether no kubelet confirms the deletion of the pod. If the claims are being deleted, no new pod can
// use them, so a process that still runs does no harm.
func (s *slot) needsForce() bool { return s.isOnLostNode() || s.isTerminationOverdue() }

// adviseDeletingPod adds the deletion of the pod.
func (e *explainer) adviseDeletingPod(text string, isForced bool) {
	what := endPod
	if isForced {
		what = endPodByForce
	}

	if e.mayEnd(what) {
		e.adviseNow()
		e.advise(text, e.kube.deleteCommand(pods, e.slot.pod, isForced))
	}
}

// adviseDeletingInstance adds the command with which TiDB Operator 2 replaces a store. It never reuses the name.
func (e *explainer) adviseDeletingInstance() {
	if e.mayEnd(endInstance) {
		e.adviseNow()
		e.advise("delete the instance; TiDB Operator then adds one with a new name, takes the store offline, and "+
			"deletes the pod and its volumes; this cannot be cancelled",
			e.kube.kubectlCommand("delete %s %s --wait=false", e.slot.component, shellword.Quote(e.slot.instance.Name)))
	}
}

// adviseEndingEviction adds the command after which TiDB Operator 1.x restarts the pod in its turn. It asks the store for
// its number of leaders, and without a response waits for evictLeaderTimeout (evictLeaderBeforeUpgrade).
func (e *explainer) adviseEndingEviction(text string) {
	if pod := e.slot.pod; e.mayEnd(endPod) {
		patch := fmt.Sprintf(`{"metadata":{"uid":%q,"annotations":{%q:%q}}}`, pod.UID, evictionTimeAnnotation, expiredEviction)

		e.adviseNow()
		e.advise(text, e.kube.kubectlCommand("patch pod %s --type merge -p %s", pod.Name, shellword.Quote(patch)))
	}
}

// advisePowerOff adds the steps that move the pod off a lost node, and reports whether the guard has allowed them.
func (e *explainer) advisePowerOff() bool {
	if !e.mayEnd(endNode) {
		return false
	}

	node := e.slot.pod.Spec.NodeName
	if e.slot.node == nil {
		e.advise("verify that the machine of "+node+" is powered off; Kubernetes removes the pods of a deleted node", "")
		return true
	}

	e.adviseNow()
	e.advise("power off "+node+" (cloud console, IPMI), verify that it is off, and only then taint the node: Kubernetes then "+
		"deletes all its pods and detaches their volumes immediately; the data is kept",
		fmt.Sprintf("%s taint nodes %s %s=nodeshutdown:NoExecute", e.kube.kubectl, shellword.Quote(node), taintOutOfService))

	return true
}

// deleteCommand returns a command that deletes exactly one object, and does not wait for its finalizers. kubectl delete
// has no flag for a precondition. With isForced, the deletion of a pod does not wait for the kubelet.
func (k *kube) deleteCommand(of kind, object metav1.Object, isForced bool) string {
	var options string
	if isForced {
		options = `,"gracePeriodSeconds":0`
	}

	body := fmt.Sprintf(`{"preconditions":{"uid":%q}%s}`, object.GetUID(), options)
	path := fmt.Sprintf("/api/v1/namespaces/%s/%s/%s", k.namespace, of.Resource, object.GetName())

	return fmt.Sprintf("echo %s | %s delete --raw %s -f - >/dev/null", shellword.Quote(body), k.kubectl, shellword.Quote(path))
}
