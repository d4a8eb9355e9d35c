package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"ebb/internal/analysis/liveness"
	"ebb/internal/text/humanize"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
)

// This file words the fixes of package liveness for a pod. The behavior of TiDB Operator is that of 1.6.6.

// podFixes has the fixes that need no change of the spec.
var podFixes = map[liveness.Fix]string{
	liveness.FixLastConfig: "on the volume, move last_tikv.toml out of the data directory",
	liveness.FixLabels:     "give the node of the pod the labels that PD's location-labels name",
	liveness.FixPort:       "on the node, stop the other process that uses the port or the directory",
	liveness.FixOwner:      "on the volume, make the user of the pod's securityContext the owner of the store's files",
	liveness.FixFileLimit:  "on the node, set LimitNOFILE=1048576 for the container runtime",
	liveness.FixDisk:       "check the disk on the node with dmesg",
	liveness.FixReadOnly:   "on the node, look for disk errors with dmesg; repair the disk, and mount it for writing",
	liveness.FixAddress:    "find the store that has the address of this pod",
	liveness.FixMounts:     "keep the claims, and check that each volume has the disk of this store mounted",
	liveness.FixPD:         "keep the claims, and check which disk the volume has mounted, and which PD the pod uses",
}

func (e *explainer) crashing() {
	s, cause := e.slot, e.slot.crash.cause()

	e.say("%s is in %s.", s, s.crash)
	e.noteCrash()
	e.noteDeadStore()
	e.adviseFix(cause.Fix)

	switch {
	case !s.hasStore() && s.crash.isTombstone():
		e.adviseOnUnknownData()
	case cause.Data == liveness.DataLost && s.hasStore():
		e.adviseReplacement("because its data is lost")
	case (cause.Fix == liveness.FixDisk || cause.Fix == liveness.FixReadOnly) && s.hasStore():
		e.adviseReplacement("or, if the disk is dead")
	case cause.Data != liveness.DataNotInvolved:
		e.adviseReadingLog()
	}
}

func (e *explainer) noteCrash() {
	c := e.slot.crash

	switch cause := c.cause(); {
	case c.logErr != nil:
		e.note("ebb could not read the log: %v", c.logErr)
	case cause.Detail != "":
		e.note("%s", startSentence(cause.Detail))
	case cause.Data == liveness.DataNotInvolved:
		e.note("Its data is not the cause")
	}

	if c.process.IsErrorEarlier {
		e.note("Log of an earlier attempt: %s", c.process.FatalLine())
	} else if c.process.LastError != "" {
		e.note("Log: %s", c.process.FatalLine())
	}
}

// adviseReadingLog is for a failure whose cause ebb does not know.
func (e *explainer) adviseReadingLog() {
	e.advise("read the log, or the log file if the store has one, and correct the cause", e.logCommand())
	e.advise("for the known errors and the last resort, see the help", "ebb help process-failure")
}

func (e *explainer) logCommand() string {
	s := e.slot
	if s.crash == nil {
		return e.kube.kubectlCommand("logs %s -c %s", s.name, s.component)
	}

	if s.component == tiflash && !s.hasLastWords() {
		return e.kube.kubectlCommand("logs %s -c errorlog", s.name)
	}

	command := e.kube.kubectlCommand("logs %s -c %s", s.name, shellword.Quote(s.crash.container.Name))
	if s.crash.container.State.Terminated == nil {
		command += " --previous"
	}

	return command
}

// adviseFix adds the steps of a fix, which can be "".
func (e *explainer) adviseFix(fix liveness.Fix) {
	switch fix {
	case "":
	case liveness.FixSpace:
		e.adviseSpace()
		return
	case liveness.FixMemory:
		e.adviseMemory()
	case liveness.FixConfig, liveness.FixDirSettings:
		e.adviseConfig()
	case liveness.FixProgram, liveness.FixVersion:
		image := e.slot.storeContainerSpec().Image
		e.adviseRollout(fmt.Sprintf("correct %s or the version; the pod has the image %q", e.field("baseImage"), image))
	default:
		e.advise(podFixes[fix]+restartNotice, "")
	}

	if s := e.slot; s.awaitsRollout() && !s.crash.cause().IsPermanent() && s.guard(endAllPods) == nil {
		e.adviseAwaitedRollout()
	}
}

// restartNotice is true for the kubelet's default back-off.
const restartNotice = "; the container starts again within 5 minutes"

// field returns the name of a field of the slot's component.
func (e *explainer) field(name string) string {
	if e.cluster.operator != operator1 {
		return "the " + name + " of its group"
	}

	return "spec." + e.slot.component + "." + name
}

// componentSpec returns the spec of the slot's component, which is empty with TiDB Operator 2.
func (e *explainer) componentSpec() *componentSpec {
	spec, _ := e.cluster.component(e.slot.component)
	return cmp.Or(spec, new(componentSpec))
}

func (s *slot) storeContainerSpec() *corev1.Container {
	return cmp.Or(find(s.pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == s.component }), new(corev1.Container))
}

// describeQuantity returns the value of a resource, or "not set".
func describeQuantity(all corev1.ResourceList, name corev1.ResourceName) string {
	if quantity, isSet := all[name]; isSet {
		return quantity.String()
	}

	return "not set"
}

// adviseSpace expands the claim itself. TiDB Operator would expand the claims in the order of the pods, but stops at a
// store that is not Up, and during a rollout (tryToModifyPVC).
func (e *explainer) adviseSpace() {
	s, prefix := e.slot, ""

	for _, c := range s.claims {
		size := c.Spec.Resources.Requests.Storage()

		switch capacity := c.Status.Capacity.Storage(); {
		case !capacity.IsZero() && capacity.Cmp(*size) < 0:
			e.advise(fmt.Sprintf("%swait until the claim %s has expanded from %s to %s, and read its events", prefix, c.Name, capacity, size),
				e.kube.kubectlCommand("describe pvc %s", c.Name))
		case len(c.hosts) > 0, size.IsZero():
			e.advise(fmt.Sprintf("%sfree space on the disk of the claim %s, but delete no files of the store, or enlarge that disk%s",
				prefix, c.Name, restartNotice), "")
		default:
			patch := fmt.Sprintf(`{"spec":{"resources":{"requests":{"storage":"%dGi"}}}}`, (size.Value()*3/2-1)>>30+1)
			e.advise(fmt.Sprintf("%sexpand the claim %s, which has %s, if its storage class allows that%s", prefix, c.Name, size, restartNotice),
				e.kube.kubectlCommand("patch pvc %s --type merge -p %s", c.Name, shellword.Quote(patch)))
		}

		prefix = "or, if this one is full, "
	}

	if s.component == tikv && e.cluster.operator == operator1 {
		e.advise(fmt.Sprintf("to expand the claims of the other pods, and of new ones, raise %s, which is %s; that restarts no store",
			e.field("requests.storage"), describeQuantity(e.componentSpec().Requests, corev1.ResourceStorage)), "")
	} else {
		e.advise("to expand the claims of the other pods, and of new ones, raise their size in the spec", "")
	}
}

func (e *explainer) adviseMemory() {
	limit := describeQuantity(e.slot.storeContainerSpec().Resources.Limits, corev1.ResourceMemory)
	wanted := describeQuantity(e.componentSpec().Limits, corev1.ResourceMemory)

	e.note("The memory limit of the container is %s", limit)

	switch {
	case e.slot.awaitsRollout() && limit != wanted:
		e.note("%s is already %s", e.field("limits.memory"), wanted)
	case limit == "not set":
		e.advise("free memory on its node, or give the node more"+restartNotice, "")
		e.adviseRollout(fmt.Sprintf("or set a memory limit in %s, from which the store derives the size of its caches", e.field("limits.memory")))
	case e.cluster.operator != operator1:
		e.adviseRollout("raise the memory limit in its group")
	default:
		e.adviseRollout(fmt.Sprintf("raise the memory limit %s, which is %s", e.field("limits.memory"), wanted))
	}
}

// adviseConfig follows UpdateConfigMapIfNeed. With the default strategy, a change only rewrites the ConfigMap.
func (e *explainer) adviseConfig() {
	s, spec := e.slot, e.componentSpec()
	text := "correct the setting in " + e.field("config")

	// Other lines can have secrets.
	config, _ := spec.Config.(string)
	for line := range strings.Lines(config) {
		key, _, isSetting := strings.Cut(line, "=")
		if key = strings.TrimSpace(key); isSetting && key != "" && strings.Contains(s.crash.process.LastError, key) {
			e.note("%s has: %s", e.field("config"), strings.TrimSpace(line))
		}
	}

	if e.cluster.operator != operator1 || cmp.Or(spec.ConfigUpdateStrategy, e.cluster.Spec.ConfigUpdateStrategy) == "RollingUpdate" {
		e.adviseRollout(text)
		return
	}

	e.advise(text+"; configUpdateStrategy is InPlace, so that restarts no other store", e.kube.kubectlCommand("edit %s", e.cluster))
	e.adviseResuming()

	if s.component == tiflash {
		e.adviseDeletingPod("then delete the pod, whose init container copies the settings; its claims stay", false)
	} else {
		e.advise("then wait: the pod gets the new file"+restartNotice, "")
	}
}

// adviseRollout adds a change of the spec that changes the pods.
func (e *explainer) adviseRollout(change string) {
	if !e.mayEnd(endAllPods) {
		return
	}

	if e.cluster.operator != operator1 {
		e.advise(change+"; that can restart the other stores of the group", "")
		return
	}

	e.advise(change+"; TiDB Operator then restarts every pod that does not match the spec, one at a time, from the highest number",
		e.kube.kubectlCommand("edit %s", e.cluster))
	e.noteEarlierRestarts()
	e.adviseResuming()

	if !e.slot.awaitsRollout() {
		e.adviseCheckingAgain("a crashing pod may not get the change by itself; for the command that it needs")
	}
}

// noteEarlierRestarts warns that TiDB Operator restarts live stores although this one is down (isClusterStable).
func (e *explainer) noteEarlierRestarts() {
	s := e.slot
	earlier := lists.Where(e.view.slotsOf(tikv), func(other *slot) bool { return other.isUp() && other.name != "" && other.ordinal() > s.ordinal() })

	if s.component == tikv && s.hasStore() && len(earlier) > 0 {
		e.note("A rollout restarts %s before this pod. During each restart, the Regions that are on both stores are unavailable",
			humanize.JoinAnd(lists.Map(earlier, (*slot).String)))
	}
}

// adviseAwaitedRollout is for a pod that a change of the spec has not reached. Deleting it would not help: until TiDB
// Operator lowers the partition, the StatefulSet creates it with the same revision.
func (e *explainer) adviseAwaitedRollout() {
	e.note("The spec has changed, and the rollout has not reached this pod")
	e.noteEarlierRestarts()

	if e.slot.component != tikv || e.slot.pod.Annotations[evictionTimeAnnotation] == expiredEviction {
		e.adviseCheckingAgain("TiDB Operator restarts the pod after those with higher numbers, once they are Up; then")
		return
	}

	e.adviseEndingEviction(fmt.Sprintf("once the spec is correct, end the leader eviction of this pod, for which TiDB Operator waits "+
		"for %s (%s); it then restarts the pod in its turn, and keeps its claims",
		cmp.Or(e.componentSpec().EvictLeaderTimeout, "25 hours"), e.field("evictLeaderTimeout")))
}

// revisions returns the revision of the pod, and those of its StatefulSet. All are "" unless all are known.
func (s *slot) revisions() (own, current, update string) {
	_, status := s.view.cluster.component(s.component)
	own, current, update = s.pod.Labels[appsv1.StatefulSetRevisionLabel], status.StatefulSet.CurrentRevision, status.StatefulSet.UpdateRevision

	if slices.Contains([]string{own, current, update}, "") {
		return "", "", ""
	}

	return own, current, update
}

// awaitsRollout reports whether the pod has the revision that a rollout is replacing.
func (s *slot) awaitsRollout() bool {
	own, current, update := s.revisions()
	return own == current && own != update
}

// failsWithOldRevision reports whether the pod does not start, and has a revision that the StatefulSet no longer creates.
func (s *slot) failsWithOldRevision() bool {
	own, current, update := s.revisions()
	cause := s.crash.cause()

	isOnVolume := cause.IsPermanent() || slices.Contains([]liveness.Fix{liveness.FixSpace, liveness.FixDisk, liveness.FixReadOnly}, cause.Fix)
	fails := s.crash != nil && !isOnVolume || s.pod.Status.Phase == corev1.PodPending || s.crash == nil && s.isStartOverdue()

	return own != current && own != update && fails && !s.isUp() && !s.isTerminating()
}

func (e *explainer) outdatedRevision() {
	s := e.slot
	own, _, update := s.revisions()

	e.say("%s does not start, and still has the settings from before the last change of the spec.", s)
	e.noteFailingPod(s)

	if s.crash == nil {
		e.noteWaitingContainers()
	}

	e.note("It has the revision %s, and the spec has %s. TiDB Operator can wait for hours before it restarts such a pod", own, update)
	e.noteDeadStore()

	// The rollout continues once the store is Up.
	if e.mayEnd(endAllPods) {
		e.adviseDeletingPod("delete the pod, and keep its claims; Kubernetes creates it again without those settings", false)
	}
}
