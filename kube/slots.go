package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/loss"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// A slot is one ordinal of TiKV or TiFlash, as the spec, a pod, a claim or a store names it. Any of these can be
// missing. A store whose address names no pod has a slot of its own, without a name.
type slot struct {
	view *view

	name      string // of the pod, also if that does not exist
	component string // tikv or tiflash
	intent    intent

	pod      *corev1.Pod
	node     *corev1.Node // also nil if the nodes could not be read
	instance *instance    // only with TiDB Operator 2
	claims   []*claim
	crash    *crash // nil unless the pod keeps failing

	pd    *cluster.Store
	age   time.Duration // of the last heartbeat, by PD's clock
	alive bool          // the last heartbeat is recent

	// peersErr is why a Region may still need the data of a Tombstone store, or of leftover claims without a store.
	peersErr error
}

// String returns the pod in kubectl's notation, or else the store.
func (s *slot) String() string {
	if s.name == "" {
		return "store/" + s.pd.ID.String()
	}

	return "pod/" + s.name
}

// view is a snapshot of the slots of a cluster. The caller must close pd.
type view struct {
	cluster *tidbCluster
	slots   []*slot // in ordinal order; those without a name are last

	// nodes has the nodes by name, or is nil if they could not be read.
	nodes map[string]*corev1.Node
	// hasUnreadVolumes is set if ebb cannot tell whether the volumes are local.
	hasUnreadVolumes bool
	// events are those of the cluster and its StatefulSets that report a failure.
	events []*corev1.Event

	pd    tunnel
	snap  *cluster.Snapshot
	pdErr error // set if PD could not be read; no slot has a store then

	// diagnosis explains the migration off the Offline stores. It is nil if there is none, or if diagnosisErr is set.
	diagnosis    *diagnose.Report
	diagnosisErr error

	specErr   error // set if the intents could not be read
	claimsErr error // set if the claims, or the pods that use them, could not be read

	// hasPausedScaleIn is set if a group of TiDB Operator 2 has too many instances. While the cluster is paused,
	// TiDB Operator does not select the instances to remove.
	hasPausedScaleIn bool

	// otherStores has the stores of the other TidbClusters that share PD, by the name of their cluster.
	otherStores map[string][]cluster.StoreID

	// replicas counts the Regions that lack live replicas. It is nil if no store has failed.
	replicas *loss.Replicas

	// storePods are the TiKV and TiFlash pods of all namespaces. They are read only if a slot is on a lost node.
	storePods    []*corev1.Pod
	storePodsErr error

	// unread has an error for each resource type that could not be listed, usually for lack of permission.
	unread []error
}

// readSlots reads the slots of a cluster from Kubernetes and from PD. The view is never nil, even after an error.
func (k *kube) readSlots(ctx context.Context, c *tidbCluster) (*view, error) {
	v := &view{cluster: c, otherStores: make(map[string][]cluster.StoreID)}

	members, err := k.podsOf(ctx, c, "tikv,tiflash")
	if err != nil {
		return v, err
	}

	k.readNodes(ctx, v)

	for _, pod := range members {
		s := v.addSlot(pod.Name, pod.Labels[c.operator.componentLabel])
		s.pod, s.node = pod, v.nodes[pod.Spec.NodeName]
	}

	v.addWantedSlots()

	v.pdErr = k.connectPD(ctx, c, &v.pd)
	if v.pdErr == nil {
		v.pdErr = k.joinPDStores(ctx, v)
	}

	if v.claimsErr = k.readClaims(ctx, v); v.claimsErr != nil {
		v.unread = append(v.unread, v.claimsErr)
	}

	if v.specErr = k.readIntents(ctx, v); v.specErr != nil {
		v.unread = append(v.unread, v.specErr)
	}

	v.events = lists.Where(listOptional[corev1.Event](ctx, k, v, events), func(e *corev1.Event) bool {
		return e.Reason == failedScaleIn || e.Reason == failedCreate
	})

	for _, s := range v.slots {
		s.crash = k.readCrash(ctx, s)

		if s.isTombstone() || v.pdErr == nil && s.pd == nil && s.pod == nil && len(s.claims) > 0 {
			s.peersErr = v.checkNoPeers(ctx, s.pd)
		}
	}

	if v.pdErr == nil && loss.FailedStores(v.snap) != nil {
		v.replicas = diagnose.CountReplicas(ctx, v.pd.Client, v.snap)
	}

	if slices.ContainsFunc(v.slots, (*slot).isOnLostNode) { // both operator versions set this label
		v.storePods, v.storePodsErr = list[corev1.Pod](ctx, k.inNamespace(""), pods, operator1.componentLabel+" in (tikv,tiflash)")
	}

	slices.SortStableFunc(v.slots, compareSlots)

	return v, ctx.Err()
}

// compareSlots sorts shorter names first, so that the pods of a StatefulSet are in ordinal order.
func compareSlots(a, b *slot) int {
	if a.name == "" || b.name == "" {
		return len(b.name) - len(a.name)
	}

	return cmp.Or(-strings.Compare(a.component, b.component), len(a.name)-len(b.name), strings.Compare(a.name, b.name))
}

// findSlot returns the slot of a pod name, or nil.
func (v *view) findSlot(name string) *slot {
	if i := slices.IndexFunc(v.slots, func(s *slot) bool { return s.name == name && name != "" }); i >= 0 {
		return v.slots[i]
	}

	return nil
}

// addSlot returns the slot of a pod name, which it adds if necessary.
func (v *view) addSlot(name, component string) *slot {
	s := v.findSlot(name)
	if s == nil {
		s = &slot{view: v, name: name, component: component}
		v.slots = append(v.slots, s)
	}

	return s
}

// addWantedSlots adds the ordinals that the spec of TiDB Operator 1.x wants.
func (v *view) addWantedSlots() {
	for _, component := range []string{tikv, tiflash} {
		spec, _ := v.cluster.component(component)

		for ordinal := 0; spec != nil; ordinal++ {
			s := &slot{view: v, name: fmt.Sprintf("%s-%s-%d", v.cluster.Name, component, ordinal), component: component}
			if spec.Replicas < v.cluster.replicasToKeep(s) {
				break
			}

			if !v.cluster.isInDeleteSlot(s) {
				v.addSlot(s.name, component)
			}
		}
	}
}

// parsePodName returns the name and the component of the pod that TiDB Operator 1.x would give the cluster, and with
// which text ends. The name is "" if there is none.
func (c *tidbCluster) parsePodName(text string) (name, component string) {
	match := regexp.MustCompile(`^(?:.*-)?(` + regexp.QuoteMeta(c.Name) + `-(tikv|tiflash)-\d+)$`).FindStringSubmatch(text)
	if match == nil || c.operator != operator1 {
		return "", ""
	}

	return match[1], match[2]
}

func (k *kube) readNodes(ctx context.Context, v *view) {
	all, err := list[corev1.Node](ctx, k, nodes, "")
	if err != nil {
		v.unread = append(v.unread, err)
		return
	}

	v.nodes = make(map[string]*corev1.Node)
	for _, node := range all {
		v.nodes[node.Name] = node
	}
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

// joinPDStores reads the stores from PD and matches them with the slots. A store without a slot gets one, unless it
// is Tombstone or belongs to another TidbCluster.
func (k *kube) joinPDStores(ctx context.Context, v *view) (err error) {
	if v.snap, err = v.pd.Snapshot(ctx); err != nil {
		return err
	}

	for _, s := range lists.Where(v.slots, func(s *slot) bool { return s.pod != nil }) {
		if id := s.pod.Labels[clusterIDLabel]; id != "" && id != fmt.Sprint(v.snap.ClusterID()) {
			return usage(advice.Text("check --pd and --context"), "PD has the cluster ID %d, but %s has %s", v.snap.ClusterID(), s, id)
		}
	}

	all := slices.SortedFunc(slices.Values(v.snap.Stores), func(a, b cluster.Store) int { return cmp.Compare(a.ID, b.ID) })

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
	for _, s := range v.slots {
		s.pd = s.findRecord(records)
		used[s.pd] = true
	}

	for i := range records {
		record := &records[i]
		if used[record] || record.Gone() {
			continue
		}

		name, _ := v.cluster.parsePodName(podNameOf(record))
		if name != podNameOf(record) || v.findSlot(name) != nil { // it is no pod of this cluster, or a later store has the pod
			name = ""
		}

		component := tikv
		if record.Engine() != cluster.TiKV {
			component = tiflash
		}

		v.addSlot(name, component).pd = record
	}

	for _, s := range v.slots {
		if s.pd != nil {
			age, sent := s.pd.HeartbeatAge(v.snap.ReadAt)
			s.age, s.alive = age, sent && age <= cluster.DisconnectedAfter
		}
	}

	return nil
}

// podNameOf returns the first label of a store's address, which on Kubernetes is the name of its pod.
func podNameOf(record *cluster.Store) string {
	name, _, _ := strings.Cut(record.Address, ".")
	return name
}

// findRecord returns the store of a slot, or nil. records must be sorted by ID. A pod that has restarted as a
// new store keeps the old ID in its label for a while, so a store at the pod's address that is not
// Tombstone takes precedence. Of several Tombstone stores, only the last one can have its data in the claims.
func (s *slot) findRecord(records []cluster.Store) *cluster.Store {
	var addressed, labelled, tombstone *cluster.Store

	for i := range records {
		record := &records[i]
		if s.pod != nil && record.ID.String() == s.pod.Labels[storeIDLabel] {
			labelled = record
		}

		switch {
		case podNameOf(record) != s.name:
		case record.Gone():
			tombstone = record
		default:
			addressed = record
		}
	}

	if labelled != nil && !labelled.Gone() {
		return cmp.Or(addressed, labelled)
	}

	return cmp.Or(addressed, tombstone, labelled)
}

// checkNoPeers returns an error unless PD knows all Regions, and none has a peer on the store. If store is nil,
// it can be any store that has left the cluster.
func (v *view) checkNoPeers(ctx context.Context, store *cluster.Store) error {
	stats, err := v.pd.RegionStats(ctx)
	if err != nil {
		return err
	}

	for id, peers := range stats.PeerCount {
		if peers > 0 && (store == nil && v.snap.Store(id).Gone() || store != nil && store.ID == id) {
			return fmt.Errorf("store %d still has %s", id, humanize.CountWithNoun(peers, "peer"))
		}
	}

	if stats.Regions == 0 || stats.Leaders() < stats.Regions {
		return errors.New("not all Regions have reported to PD")
	}

	return v.pd.CheckRegionGaps(ctx)
}

// diagnose runs ebb's diagnosis on the Offline stores. sleep waits between two samples; with nil, it takes only one.
func (k *kube) diagnose(ctx context.Context, v *view, sleep func(context.Context, time.Duration) error) {
	leaving := lists.Map(lists.Where(v.slots, (*slot).isLeaving), func(s *slot) cluster.StoreID { return s.pd.ID })
	if len(leaving) == 0 {
		return
	}

	ev, err := diagnose.Collect(ctx, v.pd.Client, v.snap, diagnose.CollectOptions{Stores: leaving, Sleep: sleep})
	if v.diagnosisErr = err; err == nil {
		ev.ClusterArgs = k.clusterArgs(v.cluster)
		v.diagnosis = diagnose.Run(ev)
	}
}

// The states of a node on which no kubelet acts.
const (
	silent  = "silent"  // its kubelet has stopped reporting
	deleted = "deleted" // Kubernetes no longer has it
)

// nodeState returns the state of the node of the store's pod, or "" if the store has no pod.
func (s *slot) nodeState() string {
	switch ready := readyCondition(s.node); {
	case s.pod == nil:
		return ""
	case s.pod.Spec.NodeName == "":
		return "not scheduled"
	case s.node == nil && s.view.nodes != nil:
		return deleted
	case ready == nil:
		return "unknown"
	case ready.Status == corev1.ConditionTrue:
		return "Ready"
	case ready.Status == corev1.ConditionFalse:
		return "NotReady"
	}

	return silent
}

// readyCondition returns the Ready condition of a node, or nil. node can be nil.
func readyCondition(node *corev1.Node) *corev1.NodeCondition {
	if node == nil {
		return nil
	}

	return find(node.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })
}

// slotsOf returns the slots of a component, in ordinal order.
func (v *view) slotsOf(component string) []*slot {
	return lists.Where(v.slots, func(s *slot) bool { return s.component == component })
}
