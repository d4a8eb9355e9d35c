package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	k8stesting "k8s.io/client-go/testing"

	"ebb/pdclient/cluster"
)

const basic = `
apiVersion: pingcap.com/v1alpha1
kind: TidbCluster
metadata: {name: basic, namespace: tidb}
spec: {tikv: {replicas: 2}}
---
{apiVersion: v1, kind: Node, metadata: {name: worker-1, labels: {kubernetes.io/hostname: worker-1}}, status: {conditions: [{type: Ready, status: "True"}]}}
---
apiVersion: v1
kind: Node
metadata: {name: worker-2, labels: {kubernetes.io/hostname: worker-2}, managedFields: []}
spec: {taints: []}
status: {conditions: [{type: Ready, status: Unknown}]}
`

// storePod returns the manifest of a TiKV pod with its claim and a local volume.
func storePod(number, node, storeID int) string {
	return fmt.Sprintf(`
---
apiVersion: v1
kind: Pod
metadata:
  name: basic-tikv-%[1]d
  namespace: tidb
  uid: pod-%[1]d
  labels: {app.kubernetes.io/instance: basic, app.kubernetes.io/component: tikv, tidb.pingcap.com/store-id: "%[3]d"}
  annotations: {}
spec:
  nodeName: worker-%[2]d
  containers: [{name: tikv}]
  volumes: [{name: tikv, persistentVolumeClaim: {claimName: tikv-basic-tikv-%[1]d}}]
status: {phase: Running}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: tikv-basic-tikv-%[1]d, namespace: tidb, uid: claim-%[1]d, creationTimestamp: "2020-01-01T00:00:00Z"}
spec: {volumeName: pv-%[1]d}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: pv-%[1]d}
spec:
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-%[2]d]}]}]}}
`, number, node, storeID)
}

func (w *fixture) setState(id cluster.StoreID, state cluster.StoreState) {
	w.pd.EditStore(id, func(s *cluster.Store) { s.State = state })
}

func TestDisplay(t *testing.T) {
	w := newFixture(t, basic+storePod(10, 1, 1)+storePod(0, 2, 4)+storePod(1, 2, 5)+storePod(2, 1, 9)+storePod(3, 1, 0), edit{"replicas: 2", "replicas: 5"})
	w.pd.AddStores(1, 4, 5, 6, 7, 9)
	w.pd.Silence(5, 181*time.Minute)
	w.setState(6, cluster.Tombstone)
	w.setState(9, cluster.Offline)

	w.run(exitDone, "display", `Pod            Node      Node state  Volume                      Store  State    Regions  Heartbeat  Problem
basic-tikv-0   worker-2  silent      tikv-basic-tikv-0 (local)       4  Up             0         0s  stuck: the kubelet is not reporting, but the store is alive
basic-tikv-1   worker-2  silent      tikv-basic-tikv-1 (local)       5  Down           0         3h  stuck: its volume is on a lost node
basic-tikv-2   worker-1  Ready       tikv-basic-tikv-2 (local)       9  Offline        0         0s  waiting: is being scaled in
basic-tikv-3   worker-1  Ready       tikv-basic-tikv-3 (local)       -  -              -          -  waiting: the pod has not registered a new store yet
basic-tikv-4   -         -           -                               -  -              -          -  waiting: its pod is being created
basic-tikv-10  worker-1  Ready       tikv-basic-tikv-10 (local)      1  Up             0         0s  stuck: its scale-in has not started
-              -         -           -                               7  Up             0         0s  has no pod here, but its process is alive
hint: for the causes and the next steps: ebb kube stuck -n tidb
`)
	w.run(exitDone, "display basic -o json", `"schema_version":3,"type":"kube-display","cluster":{"id":"7034215976384921731","name":"basic"}`, `"store_id":4`)
	w.run(exitRefused, "check pod/basic-tikv-0 -o json --context c",
		`"type":"kube-check","object":"pod/basic-tikv-0","result":"no","state":"kubelet-silent"`, "ebb kube --context=c stuck")

	w.run(exitUsage, "check basic-tikv-7", "basic-tikv-7", "hint: ")
	w.run(exitUsage, "display other", "no TiDB cluster other")
	w.run(exitUsage, "display -o yaml", "use one of: text, json")
	w.run(exitUsage, "displa", "--help")

	w.pd.Stop(0)
	w.run(exitUnreachable, "display basic", "basic-tikv-0   worker-2", "ebb: ")
	w.run(exitInconclusive, "check basic-tikv-0", "keep the claims", "PD: could not be read")
	w.run(exitInconclusive, "stuck", "Cannot determine whether a store of basic is stuck")
}

// If a role covers the resources of only one operator version, the API server returns Forbidden for the
// other, not NotFound.
func TestOperators(t *testing.T) {
	w := newFixture(t, basic)

	errByGroup := map[string]error{}
	w.fake.PrependReactor("list", "*", func(action k8stesting.Action) (bool, runtime.Object, error) {
		err := errByGroup[action.GetResource().Group]
		return err != nil, nil, err
	})

	missing := apierrors.NewNotFound(pods.GroupResource(), "")

	errByGroup["core.pingcap.com"] = apierrors.NewForbidden(pods.GroupResource(), "", nil)
	w.run(exitDone, "display")

	errByGroup["pingcap.com"] = missing
	w.run(exitFailed, "display", "forbidden")

	errByGroup["core.pingcap.com"] = missing
	w.run(exitUsage, "display", "no TiDB Operator")
}

// A force deletion is suggested only if the process is proven to have ended and a replacement pod can run.
// The node is unreachable. The store sends heartbeats in the first table, and none in the second.
func TestCheck(t *testing.T) {
	var (
		works        = edit{"status: Unknown", `status: "True"`}
		movable      = edit{"nodeAffinity:", "noAffinity:"}
		shutDown     = edit{"taints: []", "taints: [{key: " + taintShutdown + "}]"}
		outOfService = edit{"taints: []", "taints: [{key: " + taintOutOfService + "}]"}
		deleted      = edit{"annotations: {}", `deletionTimestamp: "2026-05-01T02:00:00Z"`}
	)

	ended := func(at string) edit {
		return edit{"phase: Running", `containerStatuses: [{state: {terminated: {containerID: x, finishedAt: "2026-05-01T` + at + `Z"}}}]`}
	}
	taintedBy := func(manager string) edit {
		return edit{"managedFields: []", `managedFields: [{manager: ` + manager + `, time: "2026-05-01T02:00:00Z", fieldsV1: {"f:taints": {}}}]`}
	}

	manifest := strings.Replace(basic, "replicas: 2", "replicas: 3", 1) + storePod(2, 2, 4)

	runCases(t, manifest, "check basic-tikv-2", func(w *fixture, _ testCase) { w.pd.AddStores(4) }, []testCase{
		{"alive", []edit{movable},
			exits(exitRefused, "sent a heartbeat to PD 0s ago. Only the kubelet", "repair the kubelet").without("gracePeriodSeconds",
				"power off")},
		{"alive, whatever a person says", []edit{outOfService}, exits(exitRefused, "is alive")},
		{"alive, whatever the cloud says", []edit{shutDown}, exits(exitRefused, "is alive")},
		{"alive in another process", []edit{{"nodeName: worker-2", ""}}, exits(exitRefused, "is alive")},
	})

	runCases(t, manifest, "check basic-tikv-2", func(w *fixture, _ testCase) {
		w.pd.AddStores(4)
		w.pd.Silence(4, time.Hour)
	}, []testCase{
		{"never scheduled", []edit{{"nodeName: worker-2", ""}}, exits(exitDone, "never run")},
		{"shut down", []edit{shutDown, movable}, exits(exitDone, "is shut down", `"gracePeriodSeconds":0`).without("power off")},
		{"shut down with a local volume", []edit{shutDown}, exits(exitDone, "exists only on worker-2").without("gracePeriodSeconds")},
		{"a person says that it is off", []edit{outOfService, taintedBy("kubectl-taint")},
			exits(exitDone, "is really powered off", "kubectl-taint set")},
		{"the person is not known", []edit{outOfService, taintedBy("kube-controller-manager")}, exits(exitDone, "it has the taint")},
		{"ended when it was deleted", []edit{ended("02:01:00"), deleted}, exits(exitDone, "all containers have terminated")},

		{"the node works", []edit{works, movable}, exits(exitRefused, "is reporting").without("gracePeriodSeconds")},
		{"the kubelet reports trouble", []edit{{"status: Unknown", `status: "False"`}}, exits(exitRefused, "is reporting")},
		{"shut down, and back", []edit{shutDown, works}, exits(exitRefused, "kubelet of worker-2 is reporting")},
		{"said to be off, and working", []edit{outOfService, works}, exits(exitRefused, "kubelet of worker-2 is reporting")},

		{"both are silent", []edit{movable}, exits(exitInconclusive, "but may still be up", "power off").without("gracePeriodSeconds")},
		{"silent with a local volume", nil,
			exits(exitInconclusive, "exists only on worker-2").without("power off", "gracePeriodSeconds")},
		{"crashed before it was deleted", []edit{ended("01:59:00"), deleted}, exits(exitInconclusive, "but may still be up")},
		{"crashed, and can have been started again", []edit{ended("02:01:00")}, exits(exitInconclusive, "but may still be up")},
		{"the node was deleted", []edit{{"{name: worker-2,", "{name: other,"}}, exits(exitInconclusive, "no information about")},
	})
}

// Three pods run, and the spec has two replicas.
func TestStuckScaleIns(t *testing.T) {
	const event = `
---
{apiVersion: v1, kind: Event, metadata: {name: e, namespace: tidb}, involvedObject: {name: basic}, reason: FailedScaleIn, message: too few}`

	three := edit{"replicas: 2", "replicas: 3"}
	begun := edit{"annotations: {}", `annotations: {tidb.pingcap.com/scale-in-time: "` + time.Now().Format(time.RFC3339) + `"}`}

	mislabelled := []edit{{`store-id: "4"`, `store-id: ""`}, {"phase: Running", `conditions: [{type: Ready, status: "True"}]`}}

	manifest := basic + storePod(0, 1, 1) + storePod(1, 1, 2) + storePod(2, 1, 4) + event

	withStore4 := func(state cluster.StoreState) func(*fixture, testCase) {
		return func(w *fixture, _ testCase) {
			w.pd.AddStores(1, 2, 4, 7)
			w.pd.Advance(time.Hour)
			w.setAddress(4, "basic-tikv-2.basic-tikv-peer.tidb.svc:20160")
			w.setState(4, state)

			if state == cluster.Offline {
				w.pd.AddRegions(10, 1, 2, 4)
			}
		}
	}

	runCases(t, manifest, "stuck", withStore4(cluster.Up), []testCase{
		{"Up", nil, exits(exitRefused, "The scale-in of basic has not started", "FailedScaleIn: too few")},
		{"Up while leaders move", []edit{begun}, exits(exitDone, "is evicting the leaders from pod/basic-tikv-")},
	})

	runCases(t, manifest, "stuck", withStore4(cluster.Offline), []testCase{
		{"Offline", nil, exits(exitDone, "ebb kube run basic -n tidb -- watch -N 4")},
	})

	runCases(t, manifest, "stuck", withStore4(cluster.Tombstone), []testCase{
		{"Tombstone", nil, exits(exitDone, "TiDB Operator is removing pod/basic-tikv-2")},
		{"Tombstone without a label, while PD knows no Regions", mislabelled, exits(exitRefused, "keep the volumes").without("--overwrite")},
		{"Tombstone that was not asked for", []edit{three},
			exits(exitRefused, "the spec keeps pod/basic-tikv-2", "keep the volumes").without("kubectl")},
		{"Tombstone and a new pod of its name", []edit{three, {"Running", "Pending"}, {"2020-01-01", "2100-01-01"}},
			exits(exitDone, "has not registered a new store").without("kubectl")},
	})

	w := newFixture(t, manifest, mislabelled...)
	withStore4(cluster.Tombstone)(w, testCase{})
	w.pd.AddRegions(10, 1, 2, 7)
	w.run(exitRefused, "stuck", "store-id=4 --overwrite")
}

// TiDB Operator 2 has an object for each store, and different labels.
func TestOperator2(t *testing.T) {
	const manifest = `
{apiVersion: core.pingcap.com/v1alpha1, kind: Cluster, metadata: {name: basic, namespace: tidb}, spec: {paused: true}}
---
apiVersion: core.pingcap.com/v1alpha1
kind: TiKVGroup
metadata: {name: kv, namespace: tidb}
spec: {cluster: {name: basic}, replicas: 0}
---
apiVersion: core.pingcap.com/v1alpha1
kind: TiKV
metadata: {name: x, namespace: tidb, labels: {pingcap.com/cluster: basic}}
spec: {offline: true}
status: {id: "4"}
---
apiVersion: v1
kind: Pod
metadata: {name: x, namespace: tidb, labels: {pingcap.com/cluster: basic, pingcap.com/component: tikv, tidb.pingcap.com/store-id: "4"}}
`

	w := newFixture(t, manifest)
	w.pd.AddStores(4)
	w.run(exitRefused, "check x", "Store 4 sent a heartbeat")
	w.run(exitRefused, "stuck", "pod/x is to be removed", "patch clusters.core.pingcap.com/basic", `"paused":false`)

	w.setState(4, cluster.Tombstone)
	w.run(exitRefused, "stuck", "pod/x is to be removed", "is paused")

	w = newFixture(t, manifest, edit{"paused: true", "paused: false"})
	w.pd.AddStores(4)
	w.setState(4, cluster.Tombstone)
	w.run(exitDone, "stuck", "TiDB Operator is removing pod/x")

	w = newFixture(t, manifest, edit{"offline: true", "offline: false"})
	w.pd.AddStores(4)
	w.run(exitRefused, "stuck", "has not started", "is paused")
}
