package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/pdclient/cluster"
)

// This file has the conditions of a whole cluster under which TiDB Operator does not act on a slot.

// The reasons of the events that explain a delay.
const (
	failedScaleIn = "FailedScaleIn" // of TiDB Operator, about the cluster
	failedCreate  = "FailedCreate"  // of the StatefulSet controller
)

// explainBlocker reports whether something keeps TiDB Operator from acting on the slot. If so, it writes the finding.
func (e *explainer) explainBlocker() bool {
	c, s := e.cluster, e.slot

	wish := fmt.Sprintf("The spec wants %s", s)
	if s.intent != intentKeep || s.isSurplusAfterFailover() {
		wish = fmt.Sprintf("%s is to be removed", s)
	}

	switch earlier := c.findBusyComponent(s.component); {
	case s.isSuspended():
		e.say("%s, but %s of %s is suspended, so TiDB Operator will not act.", wish, s.component, c.Name)
		e.advise("end the suspension", e.kube.unsuspendCommand(c, s.component))

	case c.Spec.Paused:
		e.say("%s, but %s is paused, so TiDB Operator will not act.", wish, c.Name)
		e.adviseResuming()

	case earlier != "":
		e.say("%s, but TiDB Operator is still working on %s, which comes first.", wish, earlier)
		e.advise("check the pods of "+earlier, e.kube.kubectlCommand("get pods -l %s=%s", c.operator.componentLabel, earlier))

	case s.lacksUpStores():
		e.explainTooFewStores()

	default:
		return false
	}

	return true
}

// isSuspended reports whether TiDB Operator has removed the pods of the component, or is about to. In 1.x, the action of a
// component replaces that of the cluster.
func (s *slot) isSuspended() bool {
	c := s.view.cluster
	action := c.Spec.SuspendAction

	if spec, _ := c.component(s.component); spec != nil && spec.SuspendAction != nil {
		action = *spec.SuspendAction
	}

	return action.SuspendStatefulSet || action.SuspendCompute
}

// findBusyComponent returns a component that TiDB Operator 1.x reconciles before a later one, and that is not finished, or
// "". Its requeue ends each round (updateTidbCluster).
func (c *tidbCluster) findBusyComponent(later string) string {
	isBusy := func(status componentStatus) bool { return status.Phase == upgradePhase || status.Phase == "Scale" }

	switch {
	case isBusy(c.Status.PD):
		return "pd"
	case isBusy(c.Status.TiProxy):
		return "tiproxy"
	case isBusy(c.Status.TiFlash) && later == tikv:
		return tiflash
	}

	return ""
}

// lacksUpStores reports whether TiDB Operator 1.x refuses to scale in a TiKV. It checks that in every round, also once the
// store is Tombstone (preCheckUpStores).
func (s *slot) lacksUpStores() bool {
	if s.intent != intentRemove || s.component != tikv || s.view.cluster.operator != operator1 {
		return false
	}

	others := s.view.countUpTiKV()
	if s.isUp() {
		others--
	}

	return others < s.view.maxReplicas()
}

func (v *view) countUpTiKV() int {
	return len(cluster.FilterStores(v.snap.Stores, func(s *cluster.Store) bool { return s.Engine() == cluster.TiKV && v.isShownUp(s) }))
}

// explainTooFewStores names the reason why too few stores would remain.
func (e *explainer) explainTooFewStores() {
	v, c := e.view, e.cluster
	spec, _ := c.component(tikv)

	e.say("TiDB Operator does not scale in %s: fewer than %s would be Up, which max-replicas requires.",
		e.slot, humanize.Plural(v.maxReplicas(), "TiKV store"))

	coming := v.findComing(tikv)
	failed := slices.IndexFunc(v.slotsOf(tikv), func(s *slot) bool { return s.intent == intentKeep && !s.isUp() })

	switch {
	case spec.Replicas < v.maxReplicas() && len(v.otherStores) == 0:
		if failed < 0 && v.maxReplicas() == 3 {
			e.note("%s", startSentence(advice.FewerThanThreeReplicas))
		}

		replicas := max(c.replicasToKeep(e.slot), v.maxReplicas())
		e.advise("restore the replicas", e.kube.patchCommand(c, tikv, `"replicas":`+strconv.Itoa(replicas)))

	case len(coming) > 0:
		e.note("%s has no store yet", coming[0])
		e.advise(fmt.Sprintf("let %s start; more replicas would not help", coming[0]), "")

	case failed >= 0:
		e.note("The store of %s is not Up, and gets no failover pod while this scale-in waits", v.slotsOf(tikv)[failed])
		e.advise("restore the replicas until that store is repaired or replaced",
			e.kube.patchCommand(c, tikv, `"replicas":`+strconv.Itoa(c.replicasToKeep(e.slot))))

	default:
		e.noteEvent(failedScaleIn)
		e.advise("check the other stores that use this PD", advice.Display.On(e.kube.clusterArgs(c)).String())
	}
}

func (k *kube) pauseCommand(c *tidbCluster, isPaused bool) string {
	return k.kubectlCommand("patch %s --type merge -p %s", c, shellword.Quote(fmt.Sprintf(`{"spec":{"paused":%t}}`, isPaused)))
}

func (k *kube) unsuspendCommand(c *tidbCluster, component string) string {
	if spec, _ := c.component(component); spec != nil && spec.SuspendAction != nil {
		return k.patchCommand(c, component, `"suspendAction":{"suspendStatefulSet":false}`)
	}

	return k.kubectlCommand("patch %s --type merge -p %s", c, shellword.Quote(`{"spec":{"suspendAction":null}}`))
}

// findEvent returns the last event with a reason that is about the slot, or nil.
func (s *slot) findEvent(reason string) (found *corev1.Event) {
	c := s.view.cluster

	for _, event := range s.view.events {
		about := event.InvolvedObject.Name
		isAboutSlot := about == c.Name || about == c.Name+"-"+s.component && strings.Contains(event.Message, s.name+" ")

		if event.Reason == reason && isAboutSlot && !isOlder(event.LastTimestamp.Time, startTimeout) {
			found = event
		}
	}

	return found
}

// lastChange returns when something has last given TiDB Operator work: an edit of the spec, a failover, or a pod that it
// has added or scaled in. It is the zero time if the cluster does not show when its spec was edited.
func (v *view) lastChange() (last time.Time) {
	note := func(t time.Time) {
		if t.After(last) {
			last = t
		}
	}

	for _, entry := range v.cluster.ManagedFields {
		editsSpec := entry.FieldsV1 != nil && strings.Contains(string(entry.FieldsV1.Raw), `"f:spec"`)
		if editsSpec && entry.Time != nil && !strings.Contains(entry.Manager, "controller-manager") { // that one writes the status
			note(entry.Time.Time)
		}
	}

	if last.IsZero() {
		return last
	}

	for _, s := range v.slots {
		_, status := v.cluster.component(s.component)
		for _, failed := range status.FailureStores {
			note(failed.CreatedAt.Time)
		}

		for _, c := range s.claims {
			scaledIn, _ := time.Parse(time.RFC3339, c.Annotations[deferDeletingAnnotation]) // most claims have no such annotation
			note(scaledIn)
			note(c.CreationTimestamp.Time)
		}

		if s.pod != nil {
			note(s.pod.CreationTimestamp.Time)
		}
	}

	return last
}
