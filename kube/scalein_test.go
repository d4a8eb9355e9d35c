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
var fivePods = strings.Replace(basic, "replicas: 2", "replicas: 5", 1) +
	storePod(0, 1, 1) + storePod(1, 1, 2) + storePod(2, 1, 3) + storePod(3, 1, 4) + storePod(4, 1, 5)

// Edits of fivePods.
var (
	fourReplicas  = edit{"replicas: 5", "replicas: 4"}
	asTiFlash     = edit{"tikv", "tiflash"}
	unlabelled    = edit{`store-id: "3"`, `store-id: ""`}
	node1IsSilent = edit{`status: "True"`, "status: Unknown"}
	pod2Crashes   = edit{
		"tikv-basic-tikv-2}}]\nstatus: {",
		"tikv-basic-tikv-2}}]\nstatus: {containerStatuses: [{name: tikv, restartCount: 40, state: {waiting: {reason: CrashLoopBackOff}}}], ",
	}
)

// newFivePods returns a fixture with the edited manifest fivePods, and its stores.
func newFivePods(t *testing.T, edits ...edit) *fixture {
	w := newFixture(t, fivePods, edits...)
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
		replace     = `echo '{"preconditions":{"uid":"claim-2"}}' | kubectl delete --raw /api/v1/namespaces/tidb/persistentvolumeclaims/tikv-basic-tikv-2 -f -`
		isRemoving  = "is removing"
		copyOfClaim = `{apiVersion: v1, kind: PersistentVolumeClaim, spec: {volumeName: copy}, metadata: {name: rescue-tikv-basic-tikv-2, ` +
			`namespace: tidb, labels: {app.kubernetes.io/instance: basic}, creationTimestamp: "2020-01-01T00:00:00Z"}}`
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
		want:    expectation{code: exitRefused, has: []string{"store 3 still has 1 peer", "keep the volumes"}, lacks: []string{"delete"}},
	}, {
		name:  "while the last pod is to go",
		edits: []edit{fourReplicas},
		want:  expectation{code: exitRefused, has: []string{replace, "pod/basic-tikv-4"}, lacks: []string{isRemoving}},
	}, {
		name:  "with a shared volume",
		edits: []edit{{"volumes: [", "volumes: [{name: b, persistentVolumeClaim: {claimName: nfs}}, "}},
		want:  expectation{code: exitRefused, has: []string{replace}, lacks: []string{isRemoving, "nfs"}},
	}, {
		name:     "TiFlash",
		edits:    []edit{pod2Crashes, asTiFlash},
		fatalLog: "store is tombstone",
		want:     expectation{code: exitRefused, has: []string{"persistentvolumeclaims/tiflash-basic-tiflash-2", "pods/basic-tiflash-2"}, lacks: []string{isRemoving}},
	}, {
		name:     "new pod on the old volume",
		edits:    []edit{pod2Crashes, unlabelled},
		fatalLog: "store is tombstone",
		want:     expectation{code: exitRefused, has: []string{replace}, lacks: []string{isRemoving}},
	}, {
		name:  "lost node",
		edits: []edit{node1IsSilent},
		want:  expectation{code: exitRefused, has: []string{replace, `{"preconditions":{"uid":"pod-2"},"gracePeriodSeconds":0}`}},
	}, {
		name:  "unreadable log",
		edits: []edit{pod2Crashes},
		want:  exits(exitInconclusive, "only if its latest start").without("delete --raw"),
	}, {
		name:  "TiFlash with an unreadable log",
		edits: []edit{pod2Crashes, asTiFlash},
		want:  exits(exitInconclusive, "-c errorlog", "only if its latest start").without("delete --raw"),
	}, {
		name:    "unreadable log, with peers",
		edits:   []edit{pod2Crashes},
		hasPeer: true,
		want:    exits(exitInconclusive, "still has 1 peer").without("delete"),
	}, {
		name:  "with a copy of the claim",
		edits: []edit{{"spec: {volumeName: pv-2}", "spec: {volumeName: pv-2}\n---\n" + copyOfClaim}},
		want:  expectation{code: exitRefused, has: []string{replace}, lacks: []string{"rescue"}},
	}, {
		name:  "another cluster has the same instance label",
		edits: []edit{{"name: basic-tikv-2", "name: other-tikv-2"}, {"tikv-basic-tikv-2", "tikv-other-tikv-2"}},
		want:  expectation{code: exitDone, lacks: []string{"other-tikv"}},
	}, {
		name:  "another PD",
		edits: []edit{{`store-id: "3"`, `store-id: "3", tidb.pingcap.com/cluster-id: "77"`}},
		want:  expectation{code: exitInconclusive, lacks: []string{"delete"}},
	}, {
		name:  "new claim",
		edits: []edit{{`claim-2, creationTimestamp: "2020`, `claim-2, creationTimestamp: "2100`}},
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
		edits: []edit{{"\"3\"}\n  annotations: {", "\"3\"}\n  annotations: {" + replaceVolumeAnnotation + `: "true"`}},
		want:  expectation{code: exitDone, has: []string{"is replacing the store"}, lacks: []string{"delete"}},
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

// installEbb puts a program in place of ebb that prints its command line.
func installEbb(t *testing.T, exitCode int) {
	programs := t.TempDir()
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	check(t, os.WriteFile(programs+"/ebb", fmt.Appendf(nil, "#!/bin/sh\necho started $EBB_KUBE_RUN $*; exit %d", exitCode), 0o700))
}

func TestCancellingNeedsASpecThatKeepsThePod(t *testing.T) {
	installEbb(t, 0)

	w := newFivePods(t, fourReplicas)
	w.setState(5, cluster.Offline)

	for _, flags := range []string{"-N 5", "--yes -N5", "-yN 5", "--node=1,5", "-N 1 -o json --node 5"} {
		w.expect("run basic -- cancel-offline "+flags, exits(exitRefused, `{"tikv":{"replicas":5}}`).without("started"))
	}

	w.run(exitUsage, "run basic -- cancel-offline", "no store given")
	w.run(exitUsage, "run basic -- cancel-offline -N 77", "no pod of basic")

	const cancel = "ebb kube run basic -n tidb -- cancel-offline -N 5"

	w = newFivePods(t)
	w.setState(5, cluster.Offline)
	w.run(exitDone, "stuck", "Store 5 of pod/basic-tikv-4 is Offline", "The spec keeps the pod", cancel)
	w.run(exitDone, strings.TrimPrefix(cancel, "ebb kube "), "started "+cancel)

	w.setState(5, cluster.Tombstone)
	w.run(exitRefused, "run basic -- cancel-offline -N 5", "is Tombstone", "ebb kube stuck")
}

func TestScaleInThatWasRevertedDuringTheEviction(t *testing.T) {
	w := newFivePods(t, edit{"annotations: {}", `annotations: {tidb.pingcap.com/scale-in-time: "2026-05-01T02:00:00Z"}`})
	w.run(exitDone, "stuck", "No store, scale-in")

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
		want:   expectation{code: exitRefused, has: []string{"A failover has added a pod", "ebb help process-failure"}, lacks: []string{"patch", "scale-in"}},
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
	w.expect("check basic-tikv-2", exits(exitRefused, reason).without("delete --raw"))
	w.expect("stuck", exits(exitRefused, reason, "The claim stays", "-- scale-in -N 3 --wait").without("delete"))

	w.setState(3, cluster.Offline)
	w.expect("stuck", exits(exitDone, "watch -N 3").without("cancel-offline"))
}

func TestClustersThatSharePD(t *testing.T) {
	const extra = `
---
apiVersion: pingcap.com/v1alpha1
kind: TidbCluster
metadata: {name: extra, namespace: tidb}
spec: {cluster: {name: basic}, tikv: {replicas: 1}}`

	w := newFixture(t, fivePods+pdPod+extra+strings.NewReplacer("basic", "extra", "pv-0", "pv-00").Replace(storePod(0, 1, 6)))
	w.addFiveStores()
	w.pd.AddStores(6, 7)
	w.kube.config = startPortForwardServer(t, strings.TrimPrefix(w.pd.URLs()[0], "http://"))

	// A pod of the same name in another namespace is being scaled in.
	w.setAddress(7, "basic-tikv-0.basic-tikv-peer.other.svc:20160")
	w.setState(7, cluster.Offline)

	w.expect("--pd= display extra", exits(exitDone, "extra uses the PD of TidbCluster tidb/basic").without("has no pod"))
	w.expect("display basic", exits(exitDone, "store 6 of TidbCluster tidb/extra", "store 7 of TidbCluster other/basic").without("has no pod"))
	w.run(exitDone, "stuck", "No store, scale-in")

	newFixture(t, extra).run(exitUnreachable, "--pd= display", "uses the PD of TidbCluster tidb/basic", "--pd")
}

const address3 = "basic-tikv-2.basic-tikv-peer.tidb.svc:20160"

func TestPodNamesSelectStores(t *testing.T) {
	installEbb(t, 0)

	w := newFivePods(t)

	for words, want := range map[string]string{
		"check -N basic-tikv-2":              "check -N " + address3,
		"watch --node=1,pod/basic-tikv-2":    "watch --node=1," + address3,
		"cancel-offline -yNbasic-tikv-2":     "cancel-offline -yN" + address3,
		"region --store basic-tikv-2":        "region --store 3",
		"store basic-tikv-2":                 "store 3",
		"tune -N 1 --reason basic-tikv-2":    "--reason basic-tikv-2",
		"scale-in -N basic-tikv-2 --dry-run": "scale-in -N " + address3,
	} {
		w.run(exitDone, "run basic -- "+words, want+" ")
	}
}

func TestScaleInReplacesOnlyAStoreThatTheSpecKeeps(t *testing.T) {
	installEbb(t, 0)

	hostDown := edit{"replicas: 5}}", "replicas: 5}}\n" + `status: {tikv: {failureStores: {"3": {podName: basic-tikv-2, hostDown: true}}}}`}
	autoRecovery := edit{"{name: basic,", `{name: basic, annotations: {` + autoRecoveryAnnotation + `: "true"},`}
	upgrade := edit{"replicas: 5}}", "replicas: 5}}\nstatus: {tikv: {phase: Upgrade}}"}
	started := expectation{code: exitDone, has: []string{"started"}}
	refused := func(code int, text string) expectation {
		return expectation{code: code, has: []string{text}, lacks: []string{"started"}}
	}

	for _, tc := range []struct {
		name, flags string
		edits       []edit
		dead        []cluster.StoreID
		want        expectation
	}{
		{name: "alive", flags: "-N basic-tikv-2 --wait", want: started},
		{name: "dead", flags: "-N 3", dead: []cluster.StoreID{3}, want: started},
		{name: "removed by the spec", flags: "-N 5", edits: []edit{fourReplicas}, want: refused(exitRefused, "the spec removes pod/basic-tikv-4")},
		{name: "dead targets", flags: "-N 3", dead: []cluster.StoreID{1, 3, 5}, want: refused(exitRefused, `"replicas":6`)},
		{name: "no majority", flags: "-N 3", dead: []cluster.StoreID{1, 2, 3}, want: refused(exitRefused, "no majority").without("started", `"replicas"`)},
		{name: "targets leave, too", flags: "-N 1,2,3", want: refused(exitRefused, `"replicas":6`)},
		{name: "host down", flags: "-N 3", edits: []edit{hostDown}, dead: []cluster.StoreID{3}, want: started},
		{
			name: "automatic recovery", flags: "-N 3", edits: []edit{hostDown, autoRecovery}, dead: []cluster.StoreID{3},
			want: refused(exitRefused, "is to replace the volumes"),
		},
		{name: "recovered host", flags: "-N 3", edits: []edit{hostDown, autoRecovery}, want: refused(exitRefused, "is to replace the volumes")},
		{name: "a value with an h", flags: "-N 5 -i/home/key", edits: []edit{fourReplicas}, want: refused(exitRefused, "the spec removes")},
		{name: "help", flags: "-N 5 --reason -h", want: expectation{has: []string{"scale-in --help"}, lacks: []string{"-N 5"}}},
		{name: "upgrade", flags: "-N 3", edits: []edit{upgrade}, want: refused(exitRefused, "upgrade")},
		{name: "prune", flags: "-N 3 --prune", want: refused(exitUsage, "--prune is not supported")},
		{name: "to", flags: "-N 3 --to=5", want: refused(exitUsage, "--to is not supported")},
		{name: "no store", flags: "--wait", want: refused(exitUsage, "no store given")},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newFivePods(t, tc.edits...)
			for _, id := range tc.dead {
				w.pd.Silence(id, time.Hour)
			}

			w.expect("run basic -- scale-in "+tc.flags, tc.want)
		})
	}
}

func TestWaitPrintsNoDeletion(t *testing.T) {
	installEbb(t, 0)

	w := newFivePods(t)
	w.setState(3, cluster.Tombstone)

	for _, words := range []string{"scale-in -N basic-tikv-2 --wait", "watch"} {
		w.expect("run basic -- "+words, exits(exitDone, "ebb kube stuck -n tidb\n").without("delete"))
	}

	w.expect("run basic -- scale-in -N 3 --wait -o json", exits(exitDone).without("delete", "hint"))
}

func TestOperator2ReplacesAnInstanceOnlyAfterTheChecks(t *testing.T) {
	const manifest = `
{apiVersion: core.pingcap.com/v1alpha1, kind: Cluster, metadata: {name: basic, namespace: tidb}}
---
{apiVersion: core.pingcap.com/v1alpha1, kind: TiKV, metadata: {name: kv-abc, namespace: tidb, labels: {pingcap.com/cluster: basic}}}
---
apiVersion: v1
kind: Pod
metadata:
  name: kv-tikv-abc
  namespace: tidb
  labels: {pingcap.com/cluster: basic, pingcap.com/component: tikv, tidb.pingcap.com/store-id: "3"}
  ownerReferences: [{kind: TiKV, name: kv-abc, controller: true}]
`

	w := newFixture(t, manifest)
	w.addFiveStores()

	installEbb(t, 0)
	w.expect("run basic -- scale-in -N kv-tikv-abc --yes", exits(exitRefused,
		"-- check -N 3", "kubectl -n tidb delete tikv kv-abc --wait=false", "cannot be cancelled", "its volumes").without("-- scale-in"))

	installEbb(t, exitInconclusive)
	w.expect("run basic -- scale-in -N kv-tikv-abc --yes", exits(exitRefused, "-- check -N 3").without("kubectl"))
}

// The spec removes a pod, but TiDB Operator does not act.
func TestBlockersOfAScaleIn(t *testing.T) {
	threePods := basic + storePod(0, 1, 1) + storePod(1, 1, 2) + storePod(2, 1, 3)
	deleteSlot := edit{"{name: basic,", `{name: basic, annotations: {tikv.tidb.pingcap.com/delete-slots: "[2]"},`}

	for _, tc := range []struct {
		name  string
		edits []edit
		want  expectation
	}{{
		name: "from three to two",
		want: expectation{has: []string{`"replicas":3`, "one failure stops the cluster"}, lacks: []string{"add "}},
	}, {
		name:  "the new pod has not started",
		edits: []edit{{"replicas: 2", "replicas: 3"}, deleteSlot},
		want:  expectation{has: []string{"let pod/basic-tikv-3 start"}, lacks: []string{`"replicas"`}},
	}, {
		name:  "suspended",
		edits: []edit{{"replicas: 2", "replicas: 2, suspendAction: {suspendStatefulSet: true}"}},
		want:  expectation{has: []string{"is suspended", `{"tikv":{"suspendAction":{"suspendStatefulSet":false}}}`}},
	}, {
		name:  "PD is being upgraded",
		edits: []edit{{"replicas: 2}}", "replicas: 2}}\nstatus: {pd: {phase: Upgrade}}"}},
		want:  expectation{has: []string{"still working on pd"}},
	}} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			w := newFixture(t, threePods, tc.edits...)
			w.pd.AddStores(1, 2, 3)

			tc.want.code = exitRefused
			w.expect("stuck", tc.want)
		})
	}
}
