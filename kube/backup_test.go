package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	k8stesting "k8s.io/client-go/testing"

	"ebb/internal/cli/ui/uitest"
)

// deletingBackup returns the manifest of a Backup that is being deleted and whose clean job has failed.
// Its prefix in the bucket is empty, but other prefixes have objects.
func deletingBackup(t *testing.T) string {
	backend := s3mem.New()
	check(t, backend.CreateBucket("tidb"))

	for _, key := range []string{"full/1/a.sst", "full/backupmeta", "none-2/b.sst"} {
		_, err := backend.PutObject("tidb", key, nil, strings.NewReader("12345"), 5, nil)
		check(t, err)
	}

	s3 := gofakes3.New(backend).Server()
	s3.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/tidb/began/1.sst?uploads", nil))

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Authorization"), "Credential=key-id/") {
			s3.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(server.Close)

	return `
{apiVersion: v1, kind: Secret, metadata: {name: s3, namespace: tidb}, data: {access_key: a2V5LWlk, secret_key: c2VjcmV0}}
---
apiVersion: pingcap.com/v1alpha1
kind: Backup
metadata:
  name: nightly
  namespace: tidb
  uid: u1
  resourceVersion: "7"
  deletionTimestamp: "2026-05-01T02:00:00Z"
  finalizers: [other/finalizer, tidb.pingcap.com/backup-protection]
spec:
  cleanPolicy: Delete
  backupMode: snapshot
  s3: {provider: ceph, endpoint: "` + server.URL + `", bucket: tidb, prefix: /none/, secretName: s3}
status:
  backupPath: s3://tidb/none
  logSubCommandStatuses: {}
  conditions: [{type: Running, status: "True"}, {type: Failed, status: "True", message: broken}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: clean-nightly, namespace: tidb, labels: {tidb.pingcap.com/backup: nightly}}
status: {conditions: [{type: Failed, status: 'True'}]}
---
apiVersion: v1
kind: Pod
metadata: {name: p, namespace: tidb, labels: {job-name: clean-nightly, tidb.pingcap.com/backup: nightly}}
status: {phase: Failed}
---
apiVersion: pingcap.com/v1alpha1
kind: Backup
metadata: {name: weekly, namespace: tidb}
spec: {s3: {endpoint: "` + server.URL + `", bucket: elsewhere}}
status: {conditions: [{type: Complete, status: "True"}]}
`
}

// Edits of deletingBackup. They end with a separator, so that they can be concatenated.
const (
	full       = "/none => /full | "
	denied     = "a2V5LWlk => eA== | "
	unstarted  = "type: Running => type: Prepare | "
	shared     = "bucket: elsewhere => bucket: tidb | "
	jobRuns    = "conditions: [{type: Failed, status: 'True'}] => failed: 2 | "
	noJob      = "name: clean-nightly, namespace: tidb => name: clean-nightly, namespace: other | "
	noStatus   = "backupPath: s3://tidb/none => | conditions: [{type: Running => conditions: [] # | " + noJob
	podRuns    = "phase: Failed => phase: Running | "
	retain     = "cleanPolicy: Delete => cleanPolicy: Retain | "
	logBackup  = "backupMode: snapshot => backupMode: log | logSubCommandStatuses: {} => logSubCommandStatuses: "
	logStarted = "log-start: {phase: Complete}"
	logStopped = "log-stop: {phase: Complete}"
)

// wantReleased checks whether the finalizer of TiDB Operator was removed, and that the other finalizer
// remains.
func (w *fixture) wantReleased(released bool) {
	object, err := w.fake.Resource(operator1.backups).Namespace("tidb").Get(context.Background(), "nightly", metav1.GetOptions{})
	check(w.T, err)

	if got := object.GetFinalizers(); got[0] != "other/finalizer" || released != (len(got) == 1) {
		w.Errorf("finalizers %q", got)
	}
}

// Only a Backup that is proven to have no data is released. Without a terminal, an inconclusive check
// changes nothing.
func TestRelease(t *testing.T) {
	runCases(t, deletingBackup(t), "release backup/nightly --yes", func(w *fixture, e testCase) {
		w.Cleanup(func() { w.wantReleased(e.code == exitDone) })
	}, []testCase{
		{"empty storage", "", exitDone, "s3://tidb/none/ is empty | still held by other/finalizer"},
		{"never started", unstarted + denied, exitDone, "BR was never started"},
		{"log backup that was stopped", logBackup + "{" + logStarted + ", " + logStopped + "}", exitDone, "is empty"},

		{"data", full, exitRefused, "contains 2 objects, 10 B, with backupmeta"},
		{"the whole bucket", "/none/ => ''", exitRefused, "3 objects, 15 B, 1 unfinished upload, without backupmeta"},
		{"a prefix in the bucket", "bucket: tidb, prefix: /none/ => bucket: tidb/full", exitRefused, "2 objects"},
		{"an unfinished upload", "/none => /began", exitRefused, "1 unfinished upload"},
		{"never started, but there is data", unstarted + full, exitRefused, "has data"},
		{"no status, and there is data", noStatus + full, exitRefused, "has data"},
		{"clean job still runs", jobRuns, exitRefused, "job/clean-nightly of backup/nightly has not finished"},
		{"a pod still runs", podRuns, exitRefused, "pod/p of backup/nightly has not finished"},
		{"not being deleted", "deletionTimestamp => creationTimestamp", exitRefused, "not being deleted"},

		{"access denied", denied, exitInconclusive, "Access Denied | must be confirmed interactively"},
		{"no such bucket", "bucket: tidb => bucket: other", exitInconclusive, "bucket does not exist"},
		{"no such secret", "secretName: s3 => secretName: none", exitInconclusive, "secrets/none"},
		{"no storage at the address", "127.0.0.1: => 127.0.0.2:", exitInconclusive, "refused"},
		{"data of another Backup", unstarted + full + shared, exitInconclusive, "probably from backup/weekly"},
		{"no status", noStatus + denied, exitInconclusive, "may have been overwritten"},
		{"only the status of the deletion", "type: Running => type: Scheduled | " + denied, exitInconclusive, "Cannot determine whether"},
		{"no status, and the storage is empty", noStatus, exitInconclusive, "does not show that it wrote there"},
		{"storage edited", "s3://tidb/none => s3://tidb/old", exitInconclusive, "wrote to s3://tidb/old"},
		{"volume snapshots", "snapshot => volume-snapshot", exitInconclusive, "volume snapshots"},
		{"log backup that runs", logBackup + "{" + logStarted + "}", exitInconclusive, "does not show that it was stopped"},
		{"log backup that only the deletion calls stopped", logBackup + "{" + logStopped + "}", exitInconclusive, "was stopped"},
	})
}

// The user types the name of the Backup. Without proof, --yes does not replace that.
func TestReleaseConfirmation(t *testing.T) {
	for _, test := range []struct {
		edits, flag string
		answer      uitest.Reply
		code        int
	}{
		{"", "", uitest.Typed("remove the finalizer of backup/nightly", "nightly", "nightly"), exitDone},
		{"", "", uitest.Typed("remove", "nightly", "yes"), exitDeclined},
		{denied, "", uitest.Typed("may have data", "nightly", "nightly"), exitDone},
		{denied, "--yes", uitest.Typed("may have data", "nightly", "no"), exitDeclined},
	} {
		w := newFixture(t, deletingBackup(t), split(test.edits)...)
		w.SetTTY(true, false, true)
		w.kube.prompter = uitest.NewPrompter(t, test.answer)

		w.run(test.code, "release backup/nightly "+test.flag)
		w.wantReleased(test.code == exitDone)
	}
}

func TestReleaseWithoutTerminal(t *testing.T) {
	w := newFixture(t, deletingBackup(t))
	w.run(exitUsage, "release backup/nightly", "hint: run the command again with --yes")
	w.run(exitUsage, "release restore/nightly -o json", `"code":"usage","exit_code":4,"hints":["use the form backup/NAME"]`)
	w.run(exitUsage, "release backup/other", "no backup/other")

	// The patch applies only to the version of the object that was evaluated.
	w.fake.PrependReactor("patch", "backups", func(action k8stesting.Action) (bool, runtime.Object, error) {
		fmt.Fprintf(w.Out, "%s", action.(k8stesting.PatchAction).GetPatch())
		return true, nil, apierrors.NewConflict(pods.GroupResource(), "nightly", nil)
	})
	w.run(exitRefused, "release backup/nightly --yes -o json",
		`"type":"kube-release","object":"backup/nightly","result":"yes"`, "it has changed since it was read",
		`"test", "path": "/metadata/uid", "value": "u1"`, `"test", "path": "/metadata/resourceVersion", "value": "7"`,
		`"test", "path": "/metadata/finalizers/1", "value": "tidb.pingcap.com/backup-protection"`)
}

func TestStuckBackups(t *testing.T) {
	const (
		pullFails = "phase: Failed => phase: Pending, containerStatuses: [{state: {waiting: {reason: ImagePullBackOff}}}]"
		restore   = "pingcap.com/v1alpha1 => br.pingcap.com/v1alpha1 | kind: Backup => kind: Restore | " +
			"tidb.pingcap.com/backup-protection => pingcap.com/finalizer | "
	)

	runCases(t, deletingBackup(t), "stuck", func(*fixture, testCase) {}, []testCase{
		{"failed clean job", full, exitRefused, "its clean job has failed | kubectl -n tidb delete job clean-nightly | " +
			"do not change cleanPolicy to Retain | with backupmeta | logs job/clean-nightly"},
		{"failed clean job, and no data", "", exitRefused, "ebb kube release backup/nightly -n tidb | !delete job"},
		{"failed clean job, and nothing is known", denied, exitRefused, "delete job | !release"},
		{"another Backup has the same storage", full + shared, exitRefused, "including the data of backup/weekly"},

		{"Retain for one that has failed", full + noJob + retain, exitRefused, `{"cleanPolicy":"Delete"} | !OnFailure`},
		{"Retain for a good one", full + noJob + retain + "type: Failed => type: Complete", exitRefused, `:"OnFailure"`},
		{"namespace is being deleted", full + noJob + `{name: tidb} => {name: tidb, deletionTimestamp: "2026-05-01T02:00:00Z"}`,
			exitRefused, "blocks the deletion of its namespace | directly in the storage"},

		{"clean job runs", jobRuns, exitDone, "is waiting for job/clean-nightly | failed 2 times"},
		{"a pod still runs on a silent node", podRuns, exitDone, "is waiting for pod/p"},
		{"clean job does not start", jobRuns + pullFails, exitRefused, "cannot start: ImagePullBackOff."},
		{"operator does not react", noJob + unstarted + denied, exitRefused, "has not handled | get pods -A | release"},
		{"secret is missing", full + noJob + "type: Failed => type: RetryFailed", exitRefused,
			"cannot start the clean job | TiDB Operator: broken"},
		{"another finalizer", ", tidb.pingcap.com/backup-protection =>", exitRefused, "does not belong to TiDB Operator: other/finalizer"},

		{"invalid Restore", restore + "type: Running => type: Invalid", exitRefused, "restore/nightly cannot be deleted: it is invalid"},
		{"Restore that does not begin", restore + "deletionTimestamp => creationTimestamp | type: Failed => type: Scheduled",
			exitRefused, "has not handled restore/nightly"},
		{"nothing", "deletionTimestamp => creationTimestamp", exitDone, "No store, scale-in, Backup or Restore is stuck"},
	})
}
