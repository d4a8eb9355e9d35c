package main

import (
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/pdclient/cluster"
)

func TestCrashingPod(t *testing.T) {
	const (
		replacement = "scale-in -N 3"
		deletion    = "/pods/basic-tikv-2"
		badSetting  = "invalid configuration: server.grpc-concurrency is too small"
	)

	endsWith := func(end string) edit {
		return pod2Has("containerStatuses: [{name: tikv, restartCount: 9, state: {waiting: {reason: CrashLoopBackOff}}, lastState: {terminated: {" + end + "}}}]")
	}

	limit := edit{"containers: [{name: tikv}]", "containers: [{name: tikv, resources: {limits: {memory: 16Gi}}}]"}
	size := edit{"volumeName: pv-2", "volumeName: pv-2, resources: {requests: {storage: 100Gi}}"}
	config := edit{"replicas: 5", `replicas: 5, config: "[server]\ngrpc-concurrency = 0\nsecret = 1"`}
	rolling := edit{"spec: {tikv:", "spec: {configUpdateStrategy: RollingUpdate, tikv:"}
	claim0IsDeleted := edit{"uid: claim-0,", `uid: claim-0, deletionTimestamp: "2026-05-01T02:00:00Z",`}

	for _, tc := range []struct {
		name, log  string
		edits      []edit
		has, lacks []string
	}{
		{"full volume", "No space left on device", []edit{pod2Crashes, size, volumesCanMove},
			[]string{"patch pvc tikv-basic-tikv-2", `"storage":"150Gi"`, "spec.tikv.requests.storage"}, []string{replacement}},
		{"full local disk", "No space left on device", []edit{pod2Crashes, size}, []string{"free space"}, []string{"patch", replacement}},
		{"OOMKilled", "", []edit{endsWith("reason: OOMKilled, exitCode: 137"), limit},
			[]string{"16Gi", "spec.tikv.limits.memory", "pod/basic-tikv-4 before this pod"}, []string{replacement, deletion}},
		{"SIGKILL", "Corruption", []edit{endsWith("reason: Error, exitCode: 137"), limit}, []string{"16Gi"}, []string{replacement}},
		{"a rollout would end a deleted claim", "", []edit{endsWith("exitCode: 137"), limit, claim0IsDeleted},
			[]string{"The end of pod/basic-tikv-0"}, []string{"edit"}},
		{"the rollout has not reached it", "", append(pod2HasRevision("a", "a", "b"), endsWith("exitCode: 137"), limit),
			[]string{evictionTimeAnnotation}, []string{deletion}},
		{"bad setting", badSetting, []edit{pod2Crashes, config}, []string{"grpc-concurrency = 0", "restarts no other store"}, []string{"secret", replacement}},
		{"bad rollout", badSetting, append(pod2HasRevision("b", "a", "b"), pod2Crashes, rolling), []string{"restarts every pod"}, []string{deletion, replacement}},
		{"reverted", badSetting, append(pod2HasRevision("b", "a", "a"), pod2Crashes), []string{deletion}, []string{"persistentvolumeclaims/", replacement}},
		{"corrected", badSetting, append(pod2HasRevision("b", "a", "c"), pod2Crashes), []string{deletion}, []string{replacement}},
		{"corrected image", "", append(pod2HasRevision("b", "a", "c"), pod2Has("phase: Pending")), []string{deletion}, []string{replacement}},
		{"damaged", "Corruption", append(pod2HasRevision("b", "a", "c"), pod2Crashes), []string{replacement}, []string{deletion}},
		{"disk errors", "Input/output error", []edit{pod2Crashes}, []string{"dmesg", "if the disk is dead", replacement}, nil},
		{"another cluster", "cluster ID mismatch", []edit{pod2Crashes}, []string{"keep the claims"}, []string{replacement}},
		{"unknown error", "something new", []edit{pod2Crashes}, []string{`"something new"`, "ebb help process-failure"}, []string{replacement}},
		{"shell characters", "something new", []edit{pod2Crashes, {"name: tikv, restartCount", `name: "tikv$(id)", restartCount`}},
			[]string{"-c 'tikv$(id)'"}, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			w := newFixture(t, fivePods, tc.edits...)
			withDeadStore3(w, testCase{})
			w.serveLog(tc.log)
			w.expect("stuck", expectation{exitRefused, tc.has, tc.lacks})
		})
	}
}

func TestLastWordsOfAContainer(t *testing.T) {
	const (
		script = "starting tikv-server ...\n/tikv-server --pd=http://basic-pd:2379\n"
		info   = "[2026/05/01 02:00:00.000 +00:00] [INFO] [lib.rs:1] [\"Welcome to TiKV\"]\n"
		fatal  = "[2026/05/01 02:00:00.000 +00:00] [FATAL] [lib.rs:1] [\"it failed\"] [backtrace=\"0: main\"]\n"
		report = "thread 'main' panicked at 'it failed', main.rs:1:1\nnote: run with `RUST_BACKTRACE=1`\n"
	)

	for log, want := range map[string]string{
		script:                        "",
		script + "a warning\n" + info: "",
		script + info + fatal + info:  "it failed",
		script + report:               "it failed",
		script + info + "it failed\n": "it failed",
		"unable to retrieve container logs for containerd://1": "",
	} {
		if got := findLastWords(log); got != want {
			t.Errorf("got %q, want %q, for:\n%s", got, want, log)
		}
	}
}

func TestMissingReplicasComeFirst(t *testing.T) {
	w := newFixture(t, fivePods, pod2Crashes)
	withDeadStore3(w, testCase{})
	w.serveLog("Corruption")

	for line, code := range map[string]int{"stuck": exitRefused, "display": exitDone} {
		w.run(code, line)

		if first, _, _ := strings.Cut(w.OutBuf.String(), "\n"); !strings.Contains(first, "Regions have 2 of 3 live replicas") {
			t.Errorf("%s begins with %q", line, first)
		}

		w.run(code, line+" -o json", `"lacking":5`)
	}

	w.pd.Silence(2, time.Hour)
	w.expect("stuck", exits(exitRefused, "no majority", "the only copies").without("scale-in", `"replicas"`))
}

func TestOfflineStoreThatAMajorityNeeds(t *testing.T) {
	w := newFixture(t, fivePods, pod2Crashes)
	withDeadStore3(w, testCase{})
	w.serveLog("No space left on device")
	w.setState(3, cluster.Offline)
	w.pd.Silence(2, time.Hour)
	w.pd.Silence(5, time.Hour)
	w.expect("stuck", exits(exitRefused, "CrashLoopBackOff", "free space", "replace no store").without(`"replicas"`))
}

func TestEstimateIsNoEvidenceOfAnOutage(t *testing.T) {
	for engine, want := range map[string]string{tiflash: "scale-in", tikv: "-- diagnose"} {
		s := inputs{tikv, "keeps", "running", silent, "stranded", "dead", "healthy"}.build()
		v := s.view
		v.snap.Stores = append(v.snap.Stores, cluster.Store{ID: 9, Labels: []cluster.Label{{Key: "engine", Value: engine}}})
		v.replicas = &loss.Replicas{IsEstimate: true, Lacking: 60_000, LackingAtMost: 60_000, FailedStores: []cluster.StoreID{4, 9}}

		steps := new(kube).explain(s).Remediations
		if last := steps[len(steps)-1]; !strings.Contains(last.Command, want) {
			t.Errorf("with a failed %s, the last step is %q, want %q", engine, last, want)
		}
	}
}

func TestEmptyLogIsNoProofThatNothingWasLogged(t *testing.T) {
	s := inputs{tiflash, "keeps", "empty log", "Ready", "old", "dead", "healthy"}.build()
	s.crash.process = liveness.Process{ExitStatus: 1}

	if f := new(kube).explain(s); !strings.HasSuffix(f.Summary, "status 1.") || !strings.HasSuffix(f.Remediations[0].Command, "errorlog") {
		t.Errorf("the finding is %+v, want only the exit status, and the log of the container errorlog", f)
	}
}

func TestCrashesBetweenHeartbeats(t *testing.T) {
	running := `running: {startedAt: "` + time.Now().UTC().Format(time.RFC3339) + `"}`
	container := func(state, exitCode string) []edit {
		return []edit{pod2Has("containerStatuses: [{name: tikv, restartCount: 9, state: {" + state + "}, lastState: {terminated: {exitCode: " + exitCode + "}}}]")}
	}

	runCases(t, fivePods, "stuck", func(w *fixture, tc testCase) {
		w.addFiveStores()
		w.serveLog(tc.name)
	}, []testCase{
		{"waits", container("waiting: {reason: CrashLoopBackOff}", "1"), exits(exitRefused, "9 restarts")},
		{"runs after SIGKILL", container(running, "137"), exits(exitRefused, "limits.memory")},
		{"has recovered", container(running, "1"), exits(exitDone, "No store")},
	})
}
