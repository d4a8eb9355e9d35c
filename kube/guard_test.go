package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	k8stesting "k8s.io/client-go/testing"

	"ebb/pdclient/cluster"
)

// Edits of fivePods. They concern pod 2, which has store 3.
var (
	claim2IsDeleted      = edit{"uid: claim-2,", `uid: claim-2, deletionTimestamp: "2026-05-01T02:00:00Z",`}
	pod2IsOnSilentNode   = podIsOn("2", "worker-2")
	volume2IsOnWorker2   = volume2Needs("kubernetes.io/hostname", "worker-2")
	volume2IsInAZone     = volume2Needs("topology.kubernetes.io/zone", "z1")
	volumesCanMove       = edit{"nodeAffinity:", "noAffinity:"}
	silentNodeIsShutDown = edit{"taints: []", "taints: [{key: " + taintShutdown + "}]"}
)

func podIsOn(number, node string) edit {
	rest := "\n  containers: [{name: tikv}]\n  volumes: [{name: tikv, persistentVolumeClaim: {claimName: tikv-basic-tikv-" + number
	return edit{"worker-1" + rest, node + rest}
}

func volume2Needs(key, value string) edit {
	const head = "{name: pv-2}\nspec:\n  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: "
	return edit{head + "kubernetes.io/hostname, operator: In, values: [worker-1]", head + key + ", operator: In, values: [" + value + "]"}
}

func pod2Has(status string) edit {
	return edit{"tikv-basic-tikv-2}}]\nstatus: {phase: Running}", "tikv-basic-tikv-2}}]\nstatus: {" + status + "}"}
}

func pod2HasRevision(own, current, update string) []edit {
	return []edit{
		{`store-id: "3"`, `store-id: "3", controller-revision-hash: ` + own},
		{"replicas: 5}}", "replicas: 5}}\nstatus: {tikv: {statefulSet: {currentRevision: " + current + ", updateRevision: " + update + "}}}"},
	}
}

func volume2HasPolicy(policy string) edit {
	return edit{"{name: pv-2}\nspec:", "{name: pv-2}\nspec:\n  persistentVolumeReclaimPolicy: " + policy}
}

// withDeadStore3 gives store 3 Regions, and stops it.
func withDeadStore3(w *fixture, _ testCase) {
	w.addFiveStores()
	w.pd.AddRegions(5, 1, 2, 3)
	w.pd.Silence(3, time.Hour)
}

// forbid denies a list of a resource in all namespaces.
func (w *fixture) forbid(of kind) {
	w.fake.PrependReactor("list", of.Resource, func(action k8stesting.Action) (bool, runtime.Object, error) {
		return action.GetNamespace() == "", nil, apierrors.NewForbidden(of.GroupResource(), "", nil)
	})
}

func TestDeletedClaimOfALiveStore(t *testing.T) {
	const retain = `{"spec":{"pvReclaimPolicy":"Retain"}}`

	w := newFivePods(t, claim2IsDeleted, volume2HasPolicy("Delete"))
	w.expect("stuck -o json", exits(exitRefused, `"state":"claim-deleted"`))
	w.expect("stuck", exits(exitRefused, "keep the pod", retain, "scale-in -N 3").without("delete --raw", "patch pv"))
	w.expect("check basic-tikv-2", exits(exitRefused, "keep the pod").without("delete --raw"))

	w.setState(3, cluster.Offline)
	w.expect("stuck", exits(exitRefused, "keep the pod", retain).without("delete --raw", "cancel-offline"))

	w.setState(3, cluster.Tombstone)
	w.expect("stuck", exits(exitRefused, "/pods/basic-tikv-2").without("keep the pod"))

	w.pd.EditRegion(w.firstRegion(), func(r *cluster.Region) { r.Peers = append(r.Peers, cluster.Peer{ID: 9999, StoreID: 3}) })
	w.expect("stuck", exits(exitRefused, "store 3 still has 1 peer", retain).without("delete --raw"))

	w = newFivePods(t, claim2IsDeleted, volume2HasPolicy("Retain"))
	w.expect("stuck", exits(exitRefused, "keep the pod").without("patch"))

	w = newFivePods(t, claim2IsDeleted, volume2HasPolicy("Retain"), edit{"spec: {tikv:", "spec: {pvReclaimPolicy: Delete, tikv:"})
	w.run(exitRefused, "stuck", retain)

	w = newFivePods(t, claim2IsDeleted, edit{"spec: {tikv:", "spec: {pvReclaimPolicy: Retain, tikv:"})
	w.forbid(volumes)
	w.run(exitRefused, "stuck", "patch pv pv-2")
}

func TestPauseProtectsADeletedClaim(t *testing.T) {
	const pause, resume = `"paused":true`, `"paused":false`

	paused := edit{"spec: {tikv:", "spec: {paused: true, tikv:"}

	runCases(t, fivePods, "stuck", func(w *fixture, _ testCase) { w.addFiveStores() }, []testCase{
		{"rollout", append(pod2HasRevision("a", "a", "b"), claim2IsDeleted), exits(exitRefused, pause)},
		{"paused rollout", append(pod2HasRevision("a", "a", "b"), claim2IsDeleted, paused, fourReplicas),
			exits(exitRefused, "keep the cluster paused").without(pause, resume)},
		{"the pause can hide a rollout", []edit{claim2IsDeleted, paused, fourReplicas}, exits(exitRefused).without(resume)},
		{"no deleted claim", []edit{paused, fourReplicas}, exits(exitRefused, resume)},
	})
}

// Store 3 is dead, and needs a new store. A scale-in has left the claim of the next pod.
func TestScaleOutOverALeftoverClaim(t *testing.T) {
	const leftover = `
---
{apiVersion: v1, kind: PersistentVolumeClaim, spec: {volumeName: pv-3},
  metadata: {name: tikv-basic-tikv-3, namespace: tidb, annotations: {` + deferDeletingAnnotation + `: "2026-05-01T02:00:00Z"}}}`

	for _, isForgotten := range []bool{false, true} {
		w := newFixture(t, basic+storePod(0, 1, 1)+storePod(1, 1, 2)+storePod(2, 2, 3)+leftover, edit{"replicas: 2", "replicas: 3"})
		w.pd.AddStores(1, 2, 3)
		w.pd.AddRegions(5, 1, 2, 3)
		w.pd.Silence(3, time.Hour)

		if !isForgotten {
			w.pd.AddStores(4)
			w.setAddress(4, "basic-tikv-3.basic-tikv-peer.tidb.svc:20160")
			w.setState(4, cluster.Tombstone)
		}

		w.run(exitRefused, "stuck", `"replicas":4`)

		w.pd.EditRegion(w.firstRegion(), func(r *cluster.Region) {
			r.Peers = append(r.Peers, cluster.Peer{ID: 9999, StoreID: 4, Role: cluster.Learner})
		})
		w.expect("stuck", exits(exitRefused, "store 4 still has 1 peer", "-- orphans").without(`"replicas"`))
	}
}

func TestUnreadNodesAreNoEvidence(t *testing.T) {
	w := newFivePods(t)
	w.forbid(nodes)
	w.expect("check basic-tikv-2", exits(exitRefused, "is alive").without("stopped reporting"))

	w.pd.Silence(3, 25*time.Second)
	w.expect("stuck", exits(exitDone, "could not be read").without("no failure"))
}

func TestLostNode(t *testing.T) {
	const taint = "taint nodes worker-2"

	otherCluster := strings.NewReplacer("namespace: tidb", "namespace: other", "pv-0", "pv-other").Replace(storePod(0, 2, 77))
	keepsPod := exits(exitRefused, "keep the pod").without("the data is kept", "delete --raw", taint, "can be force-deleted")

	runCases(t, fivePods, "stuck", withDeadStore3, []testCase{
		{"alone", []edit{pod2IsOnSilentNode, volumesCanMove}, exits(exitRefused, taint, "only now")},
		{"deleted claim", []edit{pod2IsOnSilentNode, volumesCanMove, claim2IsDeleted}, keepsPod},
		{"live neighbor", []edit{pod2IsOnSilentNode, podIsOn("1", "worker-2"), volumesCanMove},
			exits(exitRefused, "also runs pod/basic-tikv-1").without(taint, "power off")},
		{"another cluster", []edit{pod2IsOnSilentNode, {namespace, namespace + otherCluster}, volumesCanMove},
			exits(exitInconclusive, "namespace other").without(taint, "power off")},
		{"the last node of a zone", []edit{pod2IsOnSilentNode, volume2IsInAZone}, exits(exitRefused, "zone=z1", taint).without("scale-in")},
		{"no node in a zone", []edit{podIsOn("2", `""`), volume2IsInAZone, pod2Has(`conditions: [{type: PodScheduled, message: "0 nodes"}]`)},
			exits(exitRefused, "add a node in the zone", "zone=z1").without("scale-in", "exists only")},
	})

	runCases(t, fivePods, "check basic-tikv-2", withDeadStore3, []testCase{
		{"shut down with a deleted claim", []edit{pod2IsOnSilentNode, silentNodeIsShutDown, claim2IsDeleted}, keepsPod},
	})

	w := newFixture(t, fivePods, pod2IsOnSilentNode, volumesCanMove)
	withDeadStore3(w, testCase{})
	w.forbid(pods)
	w.expect("stuck", exits(exitInconclusive, "other namespaces").without(taint, "power off"))
}

func TestUnreadPDIsNoMissingRecord(t *testing.T) {
	w := newFivePods(t, pod2IsOnSilentNode, volume2IsOnWorker2, silentNodeIsShutDown)
	w.pd.Stop(0)

	for _, line := range []string{"stuck", "check basic-tikv-2"} {
		w.expect(line, exits(exitInconclusive, "keep the claims").without("new claims", "is lost", "kubectl", "can be force-deleted"))
	}
}

func TestClaimsThatAnotherStoreMayUse(t *testing.T) {
	const deletion = "persistentvolumeclaims/"

	creating := pod2Has("phase: Pending, containerStatuses: [{name: tikv, state: {waiting: {reason: ContainerCreating}}}]")
	createdAt := func(at time.Time) edit {
		return edit{"uid: pod-2", "uid: pod-2\n  creationTimestamp: \"" + at.UTC().Format(time.RFC3339) + `"`}
	}
	unknown := exits(exitInconclusive, "keep the claims").without(deletion)

	withTombstone3 := func(w *fixture, tc testCase) {
		w.addFiveStores()
		w.serveLog(tc.name)
		w.pd.Silence(3, time.Hour)
		w.setState(3, cluster.Tombstone)
	}

	runCases(t, fivePods, "stuck", withTombstone3, []testCase{
		{"being created", []edit{creating, createdAt(time.Now())}, unknown},
		{"first failure", []edit{pod2Has("containerStatuses: [{name: tikv, state: {terminated: {exitCode: 1}}}]")}, unknown},
		{"cluster ID mismatch", []edit{pod2Crashes}, unknown},
		{"cannot be created", []edit{creating, createdAt(time.Now().Add(-time.Hour))}, exits(exitRefused, deletion, "only now")},
		{"lost node", []edit{pod2IsOnSilentNode, volume2IsOnWorker2}, exits(exitRefused, deletion, "only now", "worker-2 must stay powered off")},
	})

	w := newFixture(t, fivePods, pod2IsOnSilentNode, volume2IsOnWorker2)
	withTombstone3(w, testCase{})
	w.forbid(nodes)
	w.forbid(volumes)
	w.run(exitRefused, "stuck", deletion, "must stay off")
}

func TestRunReachesThePDOfItsOwnCluster(t *testing.T) {
	installEbb(t, 0)

	var forwarded []string

	server := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		forwarded = append(forwarded, r.URL.Path)
		response.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(server.Close)

	w := newFixture(t, fivePods+strings.Replace(pdPod, "basic-pd", "another-basic-pd", 1)+pdPod)
	w.kube.config = &rest.Config{Host: server.URL}
	w.run(exitUnreachable, "--pd= run basic -- orphans apply --yes")

	if len(forwarded) != 1 || !strings.Contains(forwarded[0], "/basic-pd-0/") {
		t.Errorf("ebb has forwarded %q, want only the port of basic-pd-0", forwarded)
	}
}

func TestStatesThatNeedNoCommand(t *testing.T) {
	w := newFivePods(t)
	w.expect("check basic-tikv-2", exits(exitRefused, "needs nothing").without("Next", "kubectl"))

	w.pd.Silence(3, 25*time.Second)
	w.expect("stuck -o json", exits(exitDone, `"state":"silent"`).without("restarting"))

	// Store 5 is the target that was just added. It has registered, and sent no heartbeat.
	isNew := edit{"uid: pod-4", "uid: pod-4\n  creationTimestamp: \"" + time.Now().UTC().Format(time.RFC3339) + `"`}

	w = newFixture(t, fivePods, pod2IsOnSilentNode, volume2IsOnWorker2, isNew)
	withDeadStore3(w, testCase{})
	w.setState(4, cluster.Offline)
	w.pd.Silence(5, time.Hour)
	w.expect("check basic-tikv-2", exits(exitInconclusive, "let pod/basic-tikv-4 start").without(`"replicas"`))
}
