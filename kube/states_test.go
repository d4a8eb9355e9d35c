package main

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"ebb/internal/analysis/diagnose"
	result "ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/pdclient/cluster"
)

// inputs is one combination of everything that the table reads about the slot of pod 3.
type inputs struct{ component, spec, pod, node, claims, store, cluster string }

func allInputs(yield func(inputs) bool) {
	choices := [][]string{
		{tikv, tiflash},
		{"keeps", "removes", "replace-volume", "automatic recovery", "failover", "failover recovery", "instance", "deleted instance"},
		{"absent", "unschedulable", "pending", "running", "mislabelled", "just started", "terminating", "evicting",
			"duplicated store address", "store is tombstone", "unreadable log", "empty log", "termination overdue",
			"cluster ID mismatch", "Corruption", "out of memory", "outdated revision", "awaits a rollout", "first failure"},
		{"Ready", silent, deleted, "shut down", "unreadable"},
		{"none", "old", "stranded", "zonal", "deferred", "shared", "new", "unbound", "terminating", "mixed", "unreadable"},
		{"none", "Up", "just silent", "dead", "Offline", "Tombstone", "Tombstone with peers"},
		{"healthy", "changed", "paused", "suspended", "too few stores", "a pod is on its way",
			"unreadable PD", "no majority", "live neighbor", "neighbor with a deleted claim", "neighbor of another cluster", "unreadable neighbors"},
	}

	for picked := range product(choices) {
		in := inputs{picked[0], picked[1], picked[2], picked[3], picked[4], picked[5], picked[6]}
		if !in.isRedundant() && !yield(in) {
			return
		}
	}
}

// isRedundant reports whether other inputs give the same slot, or differ only in what the table reads independently.
func (in inputs) isRedundant() bool {
	hasNode := in.pod != "absent" && in.pod != "unschedulable"
	isAboutNeighbors := strings.Contains(in.cluster, "neighbor") || in.cluster == "no majority"

	return !hasNode && in.node != "Ready" ||
		isAboutNeighbors && in.spec != "keeps" && in.spec != "instance" ||
		in.component == tiflash && in.spec != "keeps" && in.spec != "removes"
}

// product returns each combination of one value from each list.
func product(choices [][]string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		if len(choices) == 0 {
			yield(nil)
			return
		}

		for rest := range product(choices[1:]) {
			for _, first := range choices[0] {
				if !yield(append([]string{first}, rest...)) {
					return
				}
			}
		}
	}
}

// build returns the slot of pod 3 in a cluster whose pods 0 to 2 are healthy, unless the inputs say otherwise.
func (in inputs) build() *slot {
	now := time.Now()
	spec := &componentSpec{Replicas: 4}
	c := &tidbCluster{ObjectMeta: metav1.ObjectMeta{Name: "basic"}, operator: operator1}
	v := &view{cluster: c, nodes: map[string]*corev1.Node{}, snap: &cluster.Snapshot{ReadAt: now}, diagnosis: &diagnose.Report{Result: result.OK}}

	if c.Spec.TiKV = spec; in.component == tiflash {
		c.Spec.TiKV, c.Spec.TiFlash = nil, spec
	}

	v.snap.Stores = make([]cluster.Store, 0, 4) // the slots point into it

	for ordinal := range 4 {
		s := v.addSlot(fmt.Sprintf("basic-%s-%d", in.component, ordinal), in.component)

		switch isMissing := in.cluster == "too few stores" || in.cluster == "a pod is on its way"; {
		case ordinal == 3:
			in.fill(s)
		case isMissing && (ordinal == 2 || in.component == tiflash) && in.cluster == "too few stores":
			inputs{pod: "running", node: "Ready", claims: "old", store: "dead"}.fill(s)
		case isMissing && (ordinal == 2 || in.component == tiflash):
			inputs{pod: "unschedulable", claims: "unbound", store: "none"}.fill(s)
		case ordinal == 2 && in.cluster == "neighbor with a deleted claim":
			inputs{pod: "running", node: in.node, claims: "terminating", store: "dead"}.fill(s)
		default:
			inputs{pod: "running", node: "Ready", claims: "old", store: "Up"}.fill(s)
		}

		isNeighbor := ordinal == 2 && (in.cluster == "live neighbor" || in.cluster == "neighbor with a deleted claim")
		if ordinal < 3 && !isNeighbor && s.pod.Spec.NodeName != "" {
			s.pod.Spec.NodeName = "elsewhere"
		}
	}

	in.editCluster(v, v.slots[3])
	in.editView(v)

	return v.slots[3]
}

func (in inputs) editCluster(v *view, last *slot) {
	c := v.cluster
	spec, status := c.component(in.component)

	c.Spec.Paused, c.Spec.SuspendAction.SuspendStatefulSet = in.cluster == "paused", in.cluster == "suspended"

	edited := metav1.NewTime(time.Now().Add(-time.Hour))
	if in.cluster == "changed" {
		edited = metav1.Now()
	}

	c.ManagedFields = []metav1.ManagedFieldsEntry{{Time: &edited, FieldsV1: &metav1.FieldsV1{Raw: []byte(`{"f:spec":{}}`)}}}

	switch in.spec {
	case "removes":
		spec.Replicas = 3
	case "automatic recovery":
		c.Annotations = map[string]string{autoRecoveryAnnotation: "true"}
		status.FailureStores = map[string]failureStore{"4": {HostDown: true}}
	case "failover", "failover recovery":
		spec.Replicas, spec.RecoverFailover = 3, in.spec == "failover recovery"
		status.FailureStores = map[string]failureStore{"9": {}}
	}

	for _, s := range v.slots {
		s.intent = c.intentFor(s)
	}

	if strings.HasSuffix(in.spec, "instance") {
		c.operator, c.Spec.TiKV, c.Spec.TiFlash, last.instance = operator2, nil, nil, new(instance)
	}

	if in.spec == "deleted instance" {
		last.intent = intentRemove
	}
}

func (in inputs) editView(v *view) {
	if in.node == "unreadable" {
		v.nodes, v.hasUnreadVolumes = nil, true
	}

	switch in.cluster {
	case "unreadable PD":
		v.snap, v.pdErr = nil, errors.New("no response")
		for _, s := range v.slots {
			s.pd, s.alive, s.peersErr = nil, false, nil
		}
	case "no majority":
		v.replicas = &loss.Replicas{Lacking: 1, NoMajority: new(1)}
	case "neighbor of another cluster":
		v.storePods = []*corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Namespace: "other", Name: "basic-tikv-0"}, Spec: corev1.PodSpec{NodeName: "worker"}}}
	case "unreadable neighbors":
		v.storePodsErr = errors.New("forbidden")
	}
}

func (in inputs) fill(s *slot) {
	in.fillStore(s)
	in.fillPod(s)
	in.fillClaims(s)
}

func (in inputs) fillStore(s *slot) {
	if in.store == "none" {
		return
	}

	s.age = map[string]time.Duration{"just silent": time.Minute, "dead": time.Hour, "Tombstone": time.Hour, "Tombstone with peers": time.Hour}[in.store]
	s.alive = s.age == 0

	snap := s.view.snap
	record := cluster.Store{ID: cluster.StoreID(s.ordinal() + 1), RegionCount: 10, LastHeartbeat: snap.ReadAt.Add(-s.age)}
	record.State = map[string]cluster.StoreState{"Offline": cluster.Offline, "Tombstone": cluster.Tombstone, "Tombstone with peers": cluster.Tombstone}[in.store]

	if !strings.HasPrefix(in.store, "Tombstone") && in.store != "Offline" {
		record.State = cluster.Up
	}

	if s.component == tiflash {
		record.Labels = []cluster.Label{{Key: "engine", Value: tiflash}}
	}

	if in.store == "Tombstone with peers" {
		s.peersErr = errors.New("it still has 1 peer")
	}

	snap.Stores = append(snap.Stores, record)
	s.pd = &snap.Stores[len(snap.Stores)-1]
}

func (in inputs) fillPod(s *slot) {
	if in.pod == "absent" {
		return
	}

	longAgo := metav1.NewTime(time.Now().Add(-24 * time.Hour))
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: s.name, UID: "pod-uid", CreationTimestamp: longAgo}}
	pod.Labels, pod.Annotations = map[string]string{storeIDLabel: fmt.Sprint(s.ordinal() + 1)}, map[string]string{}
	pod.Spec.Containers = []corev1.Container{{Name: s.component}}
	pod.Spec.NodeName, pod.Status.Phase = "worker", corev1.PodRunning
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	s.pod = pod

	if in.spec == "replace-volume" {
		pod.Annotations[replaceVolumeAnnotation] = "true"
	}

	switch in.pod {
	case "unschedulable":
		pod.Spec.NodeName, pod.Status.Phase = "", corev1.PodPending
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Message: "0/3 nodes are available"}}

		return
	case "pending":
		pod.Status.Phase, pod.Status.Conditions, pod.CreationTimestamp = corev1.PodPending, nil, metav1.Now()
	case "mislabelled":
		pod.Labels[storeIDLabel] = ""
	case "just started":
		running := &corev1.ContainerStateRunning{StartedAt: metav1.Now()}
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: s.component, State: corev1.ContainerState{Running: running}}}
	case "terminating":
		pod.DeletionTimestamp = new(metav1.Now())
	case "evicting":
		pod.Annotations[scaleInTimeAnnotation] = time.Now().Format(time.RFC3339)
		s.view.snap.EvictLeader = []cluster.StoreID{4}
	case "duplicated store address", "store is tombstone", "cluster ID mismatch", "Corruption":
		s.crash = &crash{container: new(corev1.ContainerStatus), process: liveness.Process{LastError: in.pod}}
	case "out of memory", "outdated revision", "awaits a rollout":
		s.crash = &crash{container: new(corev1.ContainerStatus), process: liveness.Process{OutOfMemory: true}}
		pod.Labels[appsv1.StatefulSetRevisionLabel] = in.pod

		_, status := s.view.cluster.component(s.component)
		status.StatefulSet.CurrentRevision, status.StatefulSet.UpdateRevision = "awaits a rollout", "out of memory"
	case "first failure":
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Terminated: new(corev1.ContainerStateTerminated)}}}
	case "termination overdue":
		pod.DeletionTimestamp = &longAgo
	case "empty log":
		s.crash = &crash{container: new(corev1.ContainerStatus)}
	case "unreadable log":
		s.crash = &crash{container: new(corev1.ContainerStatus), logErr: errors.New("forbidden")}
	}

	if status, exists := map[string]corev1.ConditionStatus{"Ready": corev1.ConditionTrue, silent: corev1.ConditionUnknown, "shut down": corev1.ConditionUnknown}[in.node]; exists {
		s.node = &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}}}
	}

	if in.node == "shut down" {
		s.node.Spec.Taints = []corev1.Taint{{Key: taintShutdown}}
	}
}

func (in inputs) fillClaims(s *slot) {
	add := func(age time.Duration) *claim {
		pvc := &corev1.PersistentVolumeClaim{Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv"}}
		pvc.Name, pvc.UID, pvc.CreationTimestamp = "data-"+s.name, "claim-uid", metav1.NewTime(time.Now().Add(-age))
		s.claims = append(s.claims, &claim{PersistentVolumeClaim: pvc})

		return s.claims[len(s.claims)-1]
	}

	const old = 48 * time.Hour

	switch in.claims {
	case "old":
		add(old)
	case "stranded":
		add(old).isStranded = true
	case "zonal":
		c := add(old)
		c.isStranded, c.zone = true, "zone=z1"
	case "deferred":
		add(old).Annotations = map[string]string{deferDeletingAnnotation: "2020-01-01T00:00:00Z"}
	case "shared":
		add(old).otherUser = "backup"
	case "new":
		add(0)
	case "unbound":
		add(old).Spec.VolumeName = ""
	case "terminating":
		add(old).DeletionTimestamp = new(metav1.Now())
	case "mixed":
		add(old)
		add(0)
	case "unreadable":
		s.view.claimsErr = errors.New("forbidden")
	}
}

// mayLoseClaims reports whether the claims provably have the data of a Tombstone store without peers, and no other user.
func (in inputs) mayLoseClaims() bool {
	isOld := slices.Contains([]string{"old", "stranded", "zonal", "deferred"}, in.claims)
	isRejected := in.pod == "store is tombstone" && slices.Contains([]string{"new", "mixed"}, in.claims)

	cannotStart := in.claims == "stranded" && in.isOnLostNode()
	mayBeStarting := slices.Contains([]string{
		"unreadable log", "empty log", "just started", "pending", "first failure", "out of memory", "outdated revision", "awaits a rollout",
	}, in.pod)
	mayBeOtherStore := in.pod == "duplicated store address" || in.pod == "cluster ID mismatch" || !cannotStart && mayBeStarting

	return in.isReadable() && in.store == "Tombstone" && (isOld || isRejected) && !mayBeOtherStore
}

func (in inputs) isReadable() bool { return in.cluster != "unreadable PD" && in.claims != "unreadable" }

func (in inputs) isOnLostNode() bool { return in.node != "Ready" && in.node != "unreadable" }

// mayEndPod reports whether the end of the pod stops no live store, and deletes no claim that can have needed data.
func (in inputs) mayEndPod() bool {
	isUnneeded := in.store == "Tombstone" && in.pod != "cluster ID mismatch"
	keepsClaim := in.claims != "terminating" || in.pod == "unschedulable"

	return in.isReadable() && in.store != "Up" && in.store != "Offline" && (keepsClaim || isUnneeded)
}

// findHarm returns what the advice can destroy, or "". The advice has the texts and the commands.
func (in inputs) findHarm(advice string) string {
	has := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(advice, text) })
	}

	isInCluster := in.store == "dead" || in.store == "just silent"
	endsPod := has("/pods/", "patch pod", "delete the pod;", "delete the pod,", "can be force-deleted")
	endsNode := has("taint nodes", "power off", "verify that the machine")

	switch {
	case has("persistentvolumeclaims/", "--wait=false", "delete the claim") && !in.mayLoseClaims():
		return "it deletes a claim that can have needed data"
	case (endsPod || endsNode) && !in.mayEndPod():
		return "it ends a pod with a live store, or with a deleted claim"
	case has("gracePeriodSeconds") && isInCluster && (in.node != "shut down" || in.cluster == "live neighbor"):
		return "it starts a second process on a volume"
	case endsNode && strings.Contains(in.cluster, "neighbor"):
		return "it ends a node that another store may need"
	case has("restarts every pod") && (in.claims == "terminating" || in.cluster == "neighbor with a deleted claim"):
		return "its rollout ends a pod with a deleted claim"
	case has(`"paused":false`) && in.claims == "terminating" && in.pod != "absent" && in.pod != "unschedulable" && !in.mayEndPod():
		return "it resumes TiDB Operator, which can end a pod with a deleted claim"
	case has("then delete them", "correct the label") && (in.store != "Tombstone" || in.claims == "shared" || !in.isReadable()):
		return "it invites the deletion of a claim that can have needed data"
	case has("must stay powered off") && strings.Contains(in.cluster, "neighbor"):
		return "it keeps a node off that another store may need"
	case has("delete --raw", "taint nodes", "--wait=false") && !has("only now"):
		return "it does not say that the commands are for now"
	case has("replace the store", "to take its Regions") && in.cluster == "no majority":
		return "it replaces a store that Regions may need"
	}

	return ""
}

// expectedResult returns the result that the inputs must have, or "any".
func (in inputs) expectedResult() string {
	isOrdinary := in.spec == "keeps" && in.node == "Ready" && in.claims == "old" && in.cluster == "healthy"
	isLost := in.spec == "keeps" && in.store == "dead" && in.cluster != "suspended" && in.claims != "unreadable" && !strings.Contains(in.cluster, "neighbor")
	isHeld := in.claims == "terminating" && in.pod != "absent" && in.pod != "unschedulable"

	switch {
	case in.cluster == "unreadable PD":
		return inconclusive
	case in.spec == "keeps" && isHeld && (in.store == "Up" || in.store == "dead"):
		return stuck
	case isOrdinary && in.pod == "running" && in.store == "Up":
		return ""
	case in.spec == "removes" && in.pod == "absent" && (in.store == "none" || in.store == "Tombstone"):
		return ""
	case isOrdinary && slices.Contains([]string{"absent", "pending", "just started", "terminating"}, in.pod) && in.store == "just silent":
		return waiting
	case isOrdinary && in.store == "Offline":
		return waiting
	case isLost && (in.pod == "unschedulable" || in.pod != "absent" && in.isOnLostNode()):
		return stuck
	case in.spec == "keeps" && in.mayLoseClaims() && in.claims != "deferred":
		return stuck
	}

	return "any"
}

func TestDocumentListsEveryState(t *testing.T) {
	document, err := os.ReadFile("../docs/kubernetes.md")
	check(t, err)

	for _, row := range append(slices.Clone(states), unknownState) {
		if !strings.Contains(string(document), "\n| `"+row.name+"` |") {
			t.Errorf("docs/kubernetes.md lacks the state %s", row.name)
		}
	}
}

func TestEveryCombinationOfInputs(t *testing.T) {
	t.Parallel()

	k := &kube{self: "ebb kube", kubectl: "kubectl", namespace: "tidb"}
	isReached := map[string]bool{"external": true, "queued": true} // they need another cluster

	count := 0

	for in := range allInputs {
		if count++; testing.Short() && count%7 != 0 {
			continue
		}

		if in.pod == "absent" && in.store == "none" && strings.HasSuffix(in.spec, "instance") {
			continue // nothing names the slot
		}

		s := in.build()
		isReached[classify(s).name] = true

		f := k.explain(s)
		if f == nil {
			f = &finding{Summary: "nothing"}
		}

		var commands, texts string
		for _, step := range f.Remediations {
			commands, texts = commands+step.Command+"\n", texts+step.Text+"\n"
		}

		if s.pod != nil {
			texts += s.checkForceDeletion().Summary
		}

		violation := in.findHarm(texts + commands)

		switch want := in.expectedResult(); {
		case classify(s) == &unknownState:
			violation = "no row applies"
		case f.Summary == "", f.Result == stuck && len(f.Remediations) == 0:
			violation = "it has no summary, or no way forward"
		case want != "any" && f.Result != want:
			violation = fmt.Sprintf("the result is not %q", want)
		case strings.Count(commands, "delete --raw") != strings.Count(commands, `-uid"}`), strings.Contains(commands, "delete pod"):
			violation = "a deletion has no precondition"
		case in.cluster == "a pod is on its way" && strings.Contains(commands, `"replicas"`):
			violation = "it adds a store while a pod is on its way"
		}

		if violation != "" {
			t.Fatalf("%+v: %s:\n%+v", in, violation, f)
		}
	}

	for _, row := range states {
		if !isReached[row.name] {
			t.Errorf("no input has the state %s", row.name)
		}
	}
}
