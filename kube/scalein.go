package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	result "ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// stuckScaleIns returns the findings for the stores of a cluster. The slice can contain nil elements.
func (k *kube) stuckScaleIns(ctx context.Context, c *tidbCluster) (found []*finding, err error) {
	v, err := k.readStores(ctx, c)
	defer v.pd.close()

	if err != nil {
		return nil, err
	}

	if v.pdErr != nil {
		f := newFinding(c).conclude(inconclusive, "Cannot determine whether a scale-in of %s is stuck: %v.", c.Name, v.pdErr)
		return append(found, f), nil
	}

	snap, err := v.pd.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	for _, s := range v.stores {
		found = append(found, k.explainStore(ctx, v, s), k.explainEviction(v, s, snap))
	}

	diagnosis, diagnosisErr := k.diagnoseLeavingStores(ctx, v, snap)
	notStarted, eventsErr := k.explainNotStarted(ctx, v)
	found = append(found, diagnosis, notStarted, k.explainFailover(v, tikv), k.explainFailover(v, tiflash))

	return found, errors.Join(v.specErr, diagnosisErr, eventsErr)
}

// explainStore returns the finding for the condition of a store. It returns nil for queued and draining stores,
// which are explained together.
func (k *kube) explainStore(ctx context.Context, v *view, s *store) *finding {
	if s.pod == nil {
		return nil
	}

	f := newFinding("pod/" + s.pod.Name)

	switch s.condition() {
	case conditionDrained:
		if v.cluster.isPaused() {
			return k.adviseResuming(f, v.cluster).conclude(stuck, "Store %d is Tombstone, but %s remains.", s.pd.ID, f.Object)
		}

		return f.conclude(waiting, "Store %d is Tombstone. TiDB Operator is removing %s.", s.pd.ID, f.Object)

	case conditionMislabelled:
		f.advise("correct the label", k.kubectlCommand("label pod %s %s=%d --overwrite", s.pod.Name, storeIDLabel, s.pd.ID))

		return f.conclude(stuck, "Store %d is Tombstone, but TiDB Operator does not remove %s: its label %s is %q.",
			s.pd.ID, f.Object, storeIDLabel, s.pod.Labels[storeIDLabel])

	case conditionJoining:
		return f.conclude(waiting, "Store %d is Tombstone, and %s has not registered a new store yet.", s.pd.ID, f.Object)

	case conditionKeptOffline:
		return k.explainKeptOffline(f, v.cluster, s)
	case conditionKeptTombstone:
		return k.explainKeptTombstone(ctx, f, v, s)
	case conditionCrashing:
		return k.explainCrash(f, v.cluster, s)
	}

	return nil
}

// explainKeptOffline explains an Offline store whose pod stays. TiDB Operator 1.6 never calls SetStoreState, so
// raising the replicas again does not stop a scale-in.
func (k *kube) explainKeptOffline(f *finding, c *tidbCluster, s *store) *finding {
	f.conclude(stuck, "Store %d is Offline, but the spec keeps %s.", s.pd.ID, f.Object)

	if c.operator == operator1 {
		f.note("TiDB Operator does not set a store Up again, even if the replicas are raised during a scale-in")
	}

	f.note("%s remaining; once the store is Tombstone, the pod cannot use its volumes",
		humanize.CountWithNoun(s.pd.RegionCount, "Region"))

	if !s.pd.PhysicallyDestroyed {
		f.advise("to keep the store, cancel its scale-in", fmt.Sprintf("%s %s -N %d", k.runPrefix(c), advice.CancelOffline, s.pd.ID))
	}

	return f.advise("to replace the store, wait until it is Tombstone, and check again", k.selfCommand("stuck"))
}

// explainKeptTombstone explains how the pod of a Tombstone store becomes a new store. Fewer replicas are no
// remedy: a StatefulSet loses its last pod, which can have a healthy store.
func (k *kube) explainKeptTombstone(ctx context.Context, f *finding, v *view, s *store) *finding {
	f.conclude(stuck, "Store %d is Tombstone, but the spec keeps %s. The pod needs empty volumes to join as a new store.",
		s.pd.ID, f.Object)

	if s.crash != nil {
		f.note("Pod: %s", s.crash)
	}

	if err := v.checkNoPeers(ctx, s.pd.ID); err != nil {
		f.note("The data of store %d may still be needed: %v", s.pd.ID, err)
		return f.advise("keep the volumes, and check the Regions", advice.Diagnose.On(k.runPrefix(v.cluster)).String())
	}

	f.note("No Region has a peer on store %d", s.pd.ID)

	var own []string

	for _, volume := range s.volumes {
		if strings.HasSuffix(volume.claim, "-"+s.pod.Name) { // other pods can share an additional volume
			own = append(own, "pvc/"+volume.claim)
		}
	}

	const replace = "delete the pod and its volume claims, which discards their data; both are then created again"
	if len(own) == 0 {
		return f.advise(replace, "")
	}

	return f.advise(replace, k.kubectlCommand("delete %s %s", strings.Join(own, " "), f.Object))
}

// checkNoPeers returns an error unless PD knows all Regions, and none has a peer on the store.
func (v *view) checkNoPeers(ctx context.Context, id cluster.StoreID) error {
	stats, err := v.pd.RegionStats(ctx)

	switch {
	case err != nil:
		return err
	case stats.PeerCount[id] > 0:
		return fmt.Errorf("it still has %s", humanize.CountWithNoun(stats.PeerCount[id], "peer"))
	case stats.Regions == 0, stats.Leaders() < stats.Regions:
		return errors.New("not all Regions have reported to PD")
	}

	return v.pd.CheckRegionGaps(ctx)
}

// explainCrash explains a pod that stays, and whose process fails to start.
func (k *kube) explainCrash(f *finding, c *tidbCluster, s *store) *finding {
	f.conclude(stuck, "%s is in %s.", f.Object, s.crash)

	if s.crash.logErr != nil {
		f.note("ebb could not read the log: %v", s.crash.logErr)
	}

	if s.pd != nil && s.crash.isDuplicateAddress() {
		f.note("The volume does not have the data of store %d. PD rejects the new store until store %[1]d is Tombstone", s.pd.ID)
	} else {
		f.advise("read the log, and correct the cause", k.kubectlCommand("logs %s -c %s --previous", s.pod.Name, s.crash.container.Name))
	}

	switch {
	case s.pd == nil:
		return f
	case s.isTombstone():
		f.note("Store %d had this address and is Tombstone. The pod cannot start on the volumes of that store", s.pd.ID)
		return f
	case s.isLeaving():
		return f.advise(fmt.Sprintf("wait until store %d is Tombstone, and check again", s.pd.ID), k.selfCommand("stuck"))
	case s.crash.isDuplicateAddress():
		f.advise("if the old persistent volume still exists, bind the claim to it again", "")
	}

	f.advise("if the data is lost, check that the store can be scaled in", advice.Check.On(k.runPrefix(c), s.pd.ID).String())
	f.advise("if the check needs another store, add one", k.scaleOutCommand(c, s.component))

	return f.advise("if the data is lost and the check passes, take the store offline",
		k.pdCtlCommand(c, "store delete "+s.pd.ID.String()))
}

// explainEviction reports a scale-in that was reverted before its store went Offline, or returns nil. TiDB Operator
// 1.6 ends that eviction only when the store is Tombstone, or after an upgrade.
func (k *kube) explainEviction(v *view, s *store, snap *cluster.Snapshot) *finding {
	if s.intent != intentKeep || s.condition() != conditionNone || s.pd == nil {
		return nil
	}

	_, status := v.cluster.component(s.component)
	if s.pod.Annotations[scaleInTimeAnnotation] == "" || status.Phase == "Upgrade" || !slices.Contains(snap.EvictLeader, s.pd.ID) {
		return nil
	}

	return newFinding("pod/"+s.pod.Name).
		conclude(stuck, "The scale-in of pod/%s was reverted, but PD still evicts the leaders from store %d.", s.pod.Name, s.pd.ID).
		advise("end the eviction", k.pdCtlCommand(v.cluster, "scheduler remove evict-leader-scheduler-"+s.pd.ID.String()))
}

// explainFailover explains the extra pods of a component after a failover, or returns nil. TiDB Operator 1.6 removes
// them only on request, and only if all other pods are healthy (shouldRecover).
func (k *kube) explainFailover(v *view, component string) *finding {
	c := v.cluster

	spec, status := c.component(component)
	if spec == nil || len(status.FailureStores) == 0 {
		return nil
	}

	f := newFinding(c).conclude(waiting, "After a failover, TiDB Operator keeps %s more than spec.%s.replicas of %s.",
		humanize.Plural(len(status.FailureStores), "pod"), component, c.Name)

	for _, id := range slices.Sorted(maps.Keys(status.FailureStores)) {
		f.note("status.%s.failureStores lists store %s of pod/%s", component, id, status.FailureStores[id].PodName)
	}

	healthy := 0

	for _, s := range v.storesOf(component) {
		isRegular := s.intent == intentKeep && c.position(s) <= spec.Replicas
		if isRegular && s.alive && s.pd.State == cluster.Up {
			healthy++
		}
	}

	if healthy < spec.Replicas {
		f.note("Only %d of the first %d pods have a store that is Up. The extra pods stay until all do", healthy, spec.Replicas)
		f.advise("find the failed stores, and repair them", k.selfCommand("display "+c.Name))
	}

	isRequestedOnce := status.FailoverUID != "" && status.FailoverUID == spec.Failover.RecoverByUID
	if spec.RecoverFailover || isRequestedOnce {
		return f
	}

	if healthy == spec.Replicas {
		f.Result = stuck
	}

	if status.FailoverUID != "" {
		f.advise("to scale in the extra pods this time",
			k.patchCommand(c, component, fmt.Sprintf(`"failover":{"recoverByUID":%q}`, status.FailoverUID)))
	}

	return f.advise("to scale in the extra pods now and after every failover", k.patchCommand(c, component, `"recoverFailover":true`))
}

// leaderEvictionTimeout is how long TiDB Operator 1.x evicts leaders before it scales in a store
// (defaultEvictLeaderTimeoutWhenScaleIn), plus a minute for its reconcile interval.
const leaderEvictionTimeout = 6 * time.Minute

// nextRemoval returns the store that TiDB Operator scales in first, or nil. Version 1.6 starts at the highest
// ordinal, and reconciles TiKV only when TiFlash is done (updateTidbCluster).
func (v *view) nextRemoval() *store {
	for _, s := range slices.Backward(slices.Concat(v.storesOf(tikv), v.storesOf(tiflash))) {
		if s.intent == intentRemove {
			return s
		}
	}

	return nil
}

// explainNotStarted explains a scale-in that the spec requests, but that has not started in PD. It returns nil if
// there is none.
func (k *kube) explainNotStarted(ctx context.Context, v *view) (*finding, error) {
	c, s := v.cluster, v.nextRemoval()
	f := newFinding(c).conclude(stuck, "The scale-in of %s has not started.", c.Name)

	switch {
	case s == nil && v.hasPausedScaleIn:
		return k.adviseResuming(f, c), nil
	case s == nil, s.condition() != conditionQueued:
		return nil, nil
	case s.pd == nil:
		f.note("The spec removes pod/%s, for which PD has no store", s.pod.Name)
	default:
		f.note("The spec removes pod/%s, but store %d is %s", s.pod.Name, s.pd.ID, s.pd.StateName)
	}

	if c.isPaused() {
		return k.adviseResuming(f, c), nil
	}

	began, err := time.Parse(time.RFC3339, s.pod.Annotations[scaleInTimeAnnotation])
	if err == nil && time.Since(began) < leaderEvictionTimeout {
		return f.conclude(waiting, "TiDB Operator is evicting the leaders from pod/%s before scaling it in.", s.pod.Name), nil
	}

	if s.component == tikv {
		f.advise("PD needs at least max-replicas stores that are Up: add stores, or repair those that are not Up", "")
	}

	f.advise("check that TiDB Operator is running, and read its log", "")

	all, err := list[corev1.Event](ctx, k, events, "")
	for _, event := range all {
		if event.Reason == "FailedScaleIn" && event.InvolvedObject.Name == c.Name {
			f.note("TiDB Operator: %s", event.Message)
		}
	}

	return f, err
}

func (k *kube) adviseResuming(f *finding, c *tidbCluster) *finding {
	return f.advise("TiDB Operator is paused or suspended for this cluster: resume it", k.kubectlCommand("edit %s", c))
}

// diagnoseLeavingStores runs ebb's diagnosis on the Offline stores. It returns nil if there are none.
func (k *kube) diagnoseLeavingStores(ctx context.Context, v *view, snap *cluster.Snapshot) (*finding, error) {
	var leaving []cluster.StoreID

	for _, s := range v.stores {
		if s.isLeaving() {
			leaving = append(leaving, s.pd.ID)
		}
	}

	if len(leaving) == 0 {
		return nil, nil
	}

	ev, err := diagnose.Collect(ctx, v.pd.Client, snap, diagnose.CollectOptions{Stores: leaving, Sleep: pdclient.Sleep})
	if err != nil {
		return nil, err
	}

	ev.ClusterArgs = k.runPrefix(v.cluster)

	report, name := diagnose.Run(ev), v.cluster.Name
	answers := map[result.Result]string{result.Problem: stuck, result.Inconclusive: inconclusive}
	f := newFinding(v.cluster).conclude(cmp.Or(answers[report.Result], waiting), "%s: %s", name, report.Headline)

	for i, cause := range report.Causes {
		if cause.Result >= result.Warning && (i > 0 || !report.TopInHeadline) {
			f.note("%s", cause.Summary)
		}
	}

	return f.advise("see all causes", advice.Diagnose.On(k.runPrefix(v.cluster)).String()), nil
}
