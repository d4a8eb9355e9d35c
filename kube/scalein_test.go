package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// fivePods is a cluster whose spec keeps all of its five pods. Pod N has store N+1.
var fivePods = strings.NewReplacer("replicas: 2", "replicas: 5", "claimName: tikv-", "claimName: data-basic-tikv-").
	Replace(basic + storePod(0, 1, 1) + storePod(1, 1, 2) + storePod(2, 1, 3) + storePod(3, 1, 4) + storePod(4, 1, 5))

// Edits of fivePods.
var (
	fourReplicas = edit{"replicas: 5", "replicas: 4"}
	asTiFlash    = edit{"tikv", "tiflash"}
	unlabelled   = edit{`store-id: "3"`, `store-id: ""`}
	pod2Crashes  = edit{
		"data-basic-tikv-2}}]\nstatus: {",
		"data-basic-tikv-2}}]\nstatus: {containerStatuses: [{name: tikv, restartCount: 40, state: {waiting: {reason: CrashLoopBackOff}}}], ",
	}
)

// newFivePods returns a fixture with the edited manifest fivePods, and its stores.
func newFivePods(t *testing.T, edits ...edit) *fixture {
	w := newFixture(t, applyEdits(t, fivePods, edits...))
	w.addFiveStores()

	return w
}

// addFiveStores adds the stores of fivePods. Store 3 has no Regions.
func (w *fixture) addFiveStores() {
	w.pd.AddStores(1, 2, 3, 4, 5)
	w.pd.AddRegions(10, 1, 2, 4)
	w.pd.Advance(time.Hour)
	w.setAddress(3, "basic-tikv-2.basic-tikv-peer.tidb.svc:20160")
}

func (w *fixture) setAddress(id cluster.StoreID, address string) {
	w.pd.EditStore(id, func(s *cluster.Store) { s.Address = address })
}

// serveLog gives the last run of every container a fatal message. Without a message, logs cannot be read.
func (w *fixture) serveLog(message string) {
	server := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		if message == "" || !strings.HasSuffix(r.URL.Path, "/log") || r.FormValue("previous") != "true" {
			response.WriteHeader(http.StatusForbidden)
			return
		}

		fmt.Fprintf(response, "[2026/05/01 02:00:00.000 +00:00] [FATAL] [server.rs:1] [%q] [thread_id=1]\n", message)
	}))
	w.Cleanup(server.Close)
	w.kube.config = &rest.Config{Host: server.URL}
}

// The store of pod 2 is Tombstone.
func TestTombstoneStoreOfAMiddlePod(t *testing.T) {
	const (
		replace    = "kubectl -n tidb delete pvc/data-basic-tikv-2 pod/basic-tikv-2"
		isRemoving = "is removing"
		noNewStore = "has not registered a new store"
	)

	for _, tc := range []struct {
		name     string
		edits    []edit
		fatalLog string // of the pod's last run
		hasPeer  bool
		want     expectation
	}{{
		name: "drained",
		want: expectation{code: exitRefused, has: []string{replace}, lacks: []string{isRemoving, "replicas"}},
	}, {
		name:    "with peers",
		hasPeer: true,
		want:    expectation{code: exitRefused, has: []string{"it still has 1 peer", "keep the volumes"}, lacks: []string{"delete"}},
	}, {
		name:  "while the last pod is to go",
		edits: []edit{fourReplicas},
		want:  expectation{code: exitRefused, has: []string{replace, "The spec removes pod/basic-tikv-4"}, lacks: []string{isRemoving}},
	}, {
		name:  "with a shared volume",
		edits: []edit{{"volumes: [", "volumes: [{name: b, persistentVolumeClaim: {claimName: nfs}}, "}},
		want:  expectation{code: exitRefused, has: []string{replace}, lacks: []string{isRemoving, "nfs"}},
	}, {
		name:     "TiFlash",
		edits:    []edit{pod2Crashes, asTiFlash},
		fatalLog: "store is tombstone",
		want:     expectation{code: exitRefused, has: []string{"delete pvc/data-basic-tiflash-2 pod/"}, lacks: []string{isRemoving}},
	}, {
		name:     "new pod on the old volume",
		edits:    []edit{pod2Crashes, unlabelled},
		fatalLog: "store is tombstone",
		want:     expectation{code: exitRefused, has: []string{replace}, lacks: []string{isRemoving}},
	}, {
		name:  "new pod",
		edits: []edit{unlabelled},
		want:  expectation{code: exitDone, has: []string{noNewStore}, lacks: []string{"delete"}},
	}, {
		name:     "new volume",
		edits:    []edit{pod2Crashes},
		fatalLog: "duplicated store address",
		want:     expectation{code: exitDone, has: []string{noNewStore}, lacks: []string{"delete"}},
	}, {
		name:  "in a delete slot",
		edits: []edit{fourReplicas, {"{name: basic,", `{name: basic, annotations: {tikv.tidb.pingcap.com/delete-slots: "[2]"},`}},
		want:  expectation{code: exitDone, has: []string{"is removing pod/basic-tikv-2"}, lacks: []string{"basic-tikv-4"}},
	}, {
		name:  "being replaced",
		edits: []edit{{"annotations: {}", `annotations: {tidb.pingcap.com/replace-volume: "true"}`}},
		want:  expectation{code: exitDone, has: []string{isRemoving}},
	}} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			w := newFivePods(t, tc.edits...)
			w.serveLog(tc.fatalLog)

			if tc.hasPeer {
				w.pd.EditRegion(w.firstRegion(), func(r *cluster.Region) { r.Peers = append(r.Peers, cluster.Peer{ID: 9999, StoreID: 3}) })
			}

			w.setState(3, cluster.Tombstone)
			w.expect("stuck", tc.want)
		})
	}
}

func (w *fixture) client() *pdclient.Client {
	client, err := pdclient.New(pdclient.Config{Endpoints: w.pd.URLs()})
	check(w.T, err)
	w.Cleanup(client.Close)

	return client
}

func (w *fixture) firstRegion() cluster.RegionID {
	for r, err := range w.client().RegionsOfStore(w.Context(), 1) {
		check(w.T, err)
		return r.ID
	}

	return 0
}

func TestCancellingNeedsASpecThatKeepsThePod(t *testing.T) {
	programs := t.TempDir()
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	check(t, os.WriteFile(programs+"/ebb", []byte("#!/bin/sh\necho started $EBB_KUBE_RUN $*"), 0o700))

	w := newFivePods(t, fourReplicas)
	w.setState(5, cluster.Offline)

	for _, flags := range []string{"-N 5", "--yes -N5", "-yN 5", "--node=1,5", "-N 1 -o json --node 5"} {
		w.run(exitRefused, "run basic -- cancel-offline "+flags, `{"tikv":{"replicas":5}}`, "!started")
	}

	w.run(exitUsage, "run basic -- cancel-offline", "no store given")
	w.run(exitUsage, "run basic -- cancel-offline -N 77", "no pod of basic")

	const cancel = "ebb kube run basic -n tidb -- cancel-offline -N 5"

	w = newFivePods(t)
	w.setState(5, cluster.Offline)
	w.run(exitDone, "display", "is Offline, but the spec keeps the pod")
	w.run(exitRefused, "stuck", "Store 5 is Offline, but the spec keeps pod/basic-tikv-4", cancel)
	w.run(exitDone, strings.TrimPrefix(cancel, "ebb kube "), "started "+cancel)

	w.setState(5, cluster.Tombstone)
	w.run(exitRefused, "run basic -- cancel-offline -N 5", "is Tombstone", "ebb kube stuck")
}

func TestScaleInThatWasRevertedDuringTheEviction(t *testing.T) {
	w := newFivePods(t, edit{"annotations: {}", `annotations: {tidb.pingcap.com/scale-in-time: "2026-05-01T02:00:00Z"}`})
	w.run(exitDone, "stuck", "No Backup, Restore or scale-in")

	check(t, w.client().AddEvictLeader(t.Context(), 5))
	w.run(exitRefused, "stuck", "/pd-ctl scheduler remove evict-leader-scheduler-5")
}

func TestExtraPodAfterAFailover(t *testing.T) {
	failover := edit{"replicas: 5}}", "replicas: 4}}\n" + `status: {tikv: {failoverUID: u, failureStores: {"3": {podName: basic-tikv-2}}}}`}

	for _, tc := range []struct {
		name   string
		edits  []edit
		isDown bool // store 3
		want   expectation
	}{{
		name:  "repaired",
		edits: []edit{failover},
		want: expectation{
			code:  exitRefused,
			has:   []string{"status.tikv.failureStores lists store 3", `"recoverByUID":"u"`, `"recoverFailover":true`},
			lacks: []string{"not started"},
		},
	}, {
		name:  "TiFlash",
		edits: []edit{failover, asTiFlash},
		want:  expectation{code: exitRefused, has: []string{`{"tiflash":{"recoverFailover":true}}`}},
	}, {
		name:   "still down",
		edits:  []edit{failover},
		isDown: true,
		want:   expectation{code: exitDone, has: []string{"Only 3 of the first 4 pods"}},
	}, {
		name:  "recovering",
		edits: []edit{failover, {"replicas: 4", "replicas: 4, recoverFailover: true"}},
		want:  expectation{code: exitDone, lacks: []string{"patch"}},
	}, {
		name:  "recovering once",
		edits: []edit{failover, {"replicas: 4", "replicas: 4, failover: {recoverByUID: u}"}},
		want:  expectation{code: exitDone, lacks: []string{"patch"}},
	}} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			w := newFivePods(t, tc.edits...)
			if tc.isDown {
				w.pd.Silence(3, time.Hour)
			}

			w.expect("stuck", tc.want)
		})
	}
}

func TestPodWhoseClaimWasDeleted(t *testing.T) {
	w := newFivePods(t, pod2Crashes)
	w.pd.Silence(3, time.Hour)

	w.serveLog("")
	w.run(exitRefused, "stuck", "could not read the log", "kubectl -n tidb logs basic-tikv-2 -c tikv --previous")

	const reason = "CrashLoopBackOff after 40 restarts: duplicated store address"

	w.serveLog("failed to start node: duplicated store address: id:9 , already registered by id:3 ")
	w.run(exitDone, "display", reason)
	w.run(exitRefused, "check basic-tikv-2", reason, "ebb kube stuck", "!delete pod")
	w.run(exitRefused, "stuck", reason, "-- check -N 3", "kubectl -n tidb exec svc/basic-pd -c pd -- /pd-ctl store delete 3")

	w.setState(3, cluster.Offline)
	w.run(exitRefused, "stuck", "wait until store 3 is Tombstone", "!cancel-offline")
}

func TestClustersThatSharePD(t *testing.T) {
	const extra = `
---
apiVersion: pingcap.com/v1alpha1
kind: TidbCluster
metadata: {name: extra, namespace: tidb}
spec: {cluster: {name: basic}, tikv: {replicas: 1}}`

	w := newFixture(t, fivePods+pdPod+extra+strings.NewReplacer("basic", "extra", "v-0", "v-00").Replace(storePod(0, 1, 6)))
	w.addFiveStores()
	w.pd.AddStores(6, 7)
	w.kube.config = startPortForwardServer(t, strings.TrimPrefix(w.pd.URLs()[0], "http://"))

	// A pod of the same name in another namespace is being scaled in.
	w.setAddress(7, "basic-tikv-0.basic-tikv-peer.other.svc:20160")
	w.setState(7, cluster.Offline)

	w.run(exitDone, "--pd= display extra", "extra uses the PD of TidbCluster tidb/basic", "!has no pod")
	w.run(exitDone, "display basic", "store 6 of TidbCluster tidb/extra", "store 7 of TidbCluster other/basic", "!has no pod")
	w.run(exitDone, "stuck", "No Backup, Restore or scale-in")

	newFixture(t, extra).run(exitUnreachable, "--pd= display", "uses the PD of TidbCluster tidb/basic", "--pd")
}
