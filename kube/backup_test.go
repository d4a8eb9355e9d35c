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

// Edits of deletingBackup.
var (
	full         = edit{"/none", "/full"}
	denied       = edit{"a2V5LWlk", "eA=="}
	unstarted    = edit{"type: Running", "type: Prepare"}
	shared       = edit{"bucket: elsewhere", "bucket: tidb"}
	jobRuns      = edit{"conditions: [{type: Failed, status: 'True'}]", "failed: 2"}
	noJob        = edit{"name: clean-nightly, namespace: tidb", "name: clean-nightly, namespace: other"}
	noPath       = edit{"backupPath: s3://tidb/none", ""}
	noConditions = edit{"conditions: [{type: Running", "conditions: [] #"}
	podRuns      = edit{"phase: Failed", "phase: Running"}
	retain       = edit{"cleanPolicy: Delete", "cleanPolicy: Retain"}
	logMode      = edit{"backupMode: snapshot", "backupMode: log"}
)

// completed returns an edit of deletingBackup that lists commands of a log backup as complete.
func completed(commands ...string) edit {
	var statuses []string
	for _, command := range commands {
		statuses = append(statuses, command+": {phase: Complete}")
	}

	return edit{"logSubCommandStatuses: {}", "logSubCommandStatuses: {" + strings.Join(statuses, ", ") + "}"}
}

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
		w.Cleanup(func() { w.wantReleased(e.want.code == exitDone) })
	}, []testCase{
		{"empty storage", nil, exits(exitDone, "s3://tidb/none/ is empty", "still held by other/finalizer")},
		{"never started", []edit{unstarted, denied}, exits(exitDone, "BR was never started")},
		{"log backup that was stopped", []edit{logMode, completed("log-start", "log-stop")}, exits(exitDone, "is empty")},

		{"data", []edit{full}, exits(exitRefused, "contains 2 objects, 10 B, with backupmeta")},
		{"the whole bucket", []edit{{"/none/", "''"}}, exits(exitRefused, "3 objects, 15 B, 1 unfinished upload, without backupmeta")},
		{"a prefix in the bucket", []edit{{"bucket: tidb, prefix: /none/", "bucket: tidb/full"}}, exits(exitRefused, "2 objects")},
		{"an unfinished upload", []edit{{"/none", "/began"}}, exits(exitRefused, "1 unfinished upload")},
		{"never started, but there is data", []edit{unstarted, full}, exits(exitRefused, "has data")},
		{"no status, and there is data", []edit{noPath, noConditions, noJob, full}, exits(exitRefused, "has data")},
		{"clean job still runs", []edit{jobRuns}, exits(exitRefused, "job/clean-nightly of backup/nightly has not finished")},
		{"a pod still runs", []edit{podRuns}, exits(exitRefused, "pod/p of backup/nightly has not finished")},
		{"not being deleted", []edit{{"deletionTimestamp", "creationTimestamp"}}, exits(exitRefused, "not being deleted")},

		{"access denied", []edit{denied}, exits(exitInconclusive, "Access Denied", "must be confirmed interactively")},
		{"no such bucket", []edit{{"bucket: tidb", "bucket: other"}}, exits(exitInconclusive, "bucket does not exist")},
		{"no such secret", []edit{{"secretName: s3", "secretName: none"}}, exits(exitInconclusive, "secrets/none")},
		{"no storage at the address", []edit{{"127.0.0.1:", "127.0.0.2:"}}, exits(exitInconclusive, "refused")},
		{"data of another Backup", []edit{unstarted, full, shared}, exits(exitInconclusive, "probably from backup/weekly")},
		{"no status", []edit{noPath, noConditions, noJob, denied}, exits(exitInconclusive, "may have been overwritten")},
		{"only the status of the deletion", []edit{{"type: Running", "type: Scheduled"}, denied},
			exits(exitInconclusive, "Cannot determine whether")},
		{"no status, and the storage is empty", []edit{noPath, noConditions, noJob},
			exits(exitInconclusive, "does not show that it wrote there")},
		{"storage edited", []edit{{"s3://tidb/none", "s3://tidb/old"}}, exits(exitInconclusive, "wrote to s3://tidb/old")},
		{"volume snapshots", []edit{{"snapshot", "volume-snapshot"}}, exits(exitInconclusive, "volume snapshots")},
		{"log backup that runs", []edit{logMode, completed("log-start")}, exits(exitInconclusive, "does not show that it was stopped")},
		{"log backup that only the deletion calls stopped", []edit{logMode, completed("log-stop")}, exits(exitInconclusive, "was stopped")},
	})
}

// The user types the name of the Backup. Without proof, --yes does not replace that.
func TestReleaseConfirmation(t *testing.T) {
	for _, test := range []struct {
		edits  []edit
		flag   string
		answer uitest.Reply
		code   int
	}{
		{nil, "", uitest.Typed("remove the finalizer of backup/nightly", "nightly", "nightly"), exitDone},
		{nil, "", uitest.Typed("remove", "nightly", "yes"), exitDeclined},
		{[]edit{denied}, "", uitest.Typed("may have data", "nightly", "nightly"), exitDone},
		{[]edit{denied}, "--yes", uitest.Typed("may have data", "nightly", "no"), exitDeclined},
	} {
		w := newFixture(t, deletingBackup(t), test.edits...)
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
	var (
		pullFails  = edit{"phase: Failed", "phase: Pending, containerStatuses: [{state: {waiting: {reason: ImagePullBackOff}}}]"}
		notDeleted = edit{"deletionTimestamp", "creationTimestamp"}
	)

	asRestore := func(edits ...edit) []edit {
		return append([]edit{
			{"pingcap.com/v1alpha1", "br.pingcap.com/v1alpha1"},
			{"kind: Backup", "kind: Restore"},
			{"tidb.pingcap.com/backup-protection", "pingcap.com/finalizer"},
		}, edits...)
	}

	runCases(t, deletingBackup(t), "stuck", func(*fixture, testCase) {}, []testCase{
		{"failed clean job", []edit{full},
			exits(exitRefused, "its clean job has failed", "kubectl -n tidb delete job clean-nightly",
				"do not change cleanPolicy to Retain", "with backupmeta", "logs job/clean-nightly")},
		{"failed clean job, and no data", nil, exits(exitRefused, "ebb kube release backup/nightly -n tidb").without("delete job")},
		{"failed clean job, and nothing is known", []edit{denied}, exits(exitRefused, "delete job").without("release")},
		{"another Backup has the same storage", []edit{full, shared}, exits(exitRefused, "including the data of backup/weekly")},

		{"Retain for one that has failed", []edit{full, noJob, retain},
			exits(exitRefused, `{"cleanPolicy":"Delete"}`).without("OnFailure")},
		{"Retain for a good one", []edit{full, noJob, retain, {"type: Failed", "type: Complete"}}, exits(exitRefused, `:"OnFailure"`)},
		{"namespace is being deleted", []edit{full, noJob, {"{name: tidb}", `{name: tidb, deletionTimestamp: "2026-05-01T02:00:00Z"}`}},
			exits(exitRefused, "blocks the deletion of its namespace", "directly in the storage")},

		{"clean job runs", []edit{jobRuns}, exits(exitDone, "is waiting for job/clean-nightly", "failed 2 times")},
		{"a pod still runs on a silent node", []edit{podRuns}, exits(exitDone, "is waiting for pod/p")},
		{"clean job does not start", []edit{jobRuns, pullFails}, exits(exitRefused, "cannot start: ImagePullBackOff.")},
		{"operator does not react", []edit{noJob, unstarted, denied}, exits(exitRefused, "has not handled", "get pods -A", "release")},
		{"secret is missing", []edit{full, noJob, {"type: Failed", "type: RetryFailed"}},
			exits(exitRefused, "cannot start the clean job", "TiDB Operator: broken")},
		{"another finalizer", []edit{{", tidb.pingcap.com/backup-protection", ""}},
			exits(exitRefused, "does not belong to TiDB Operator: other/finalizer")},

		{"invalid Restore", asRestore(edit{"type: Running", "type: Invalid"}),
			exits(exitRefused, "restore/nightly cannot be deleted: it is invalid")},
		{"Restore that does not begin", asRestore(notDeleted, edit{"type: Failed", "type: Scheduled"}),
			exits(exitRefused, "has not handled restore/nightly")},
		{"nothing", []edit{notDeleted},
			exits(exitDone, "No store, scale-in, Backup or Restore is stuck")},
	})
}
