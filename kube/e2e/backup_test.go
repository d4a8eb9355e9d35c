package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// A backup with a wrong storage address fails, and so does its clean job. The operator does not retry, so
// the deletion hangs.
func TestBackupWithWrongStorageIsDeletedOnceItIsCorrected(t *testing.T) {
	s3 := newStorage(t)
	s3.put(t, "wrong/backupmeta")
	createStuckBackup(t, "wrong", "http://127.0.0.1:1", "Scheduled", "Prepare", "Running", "Failed")

	stuck := ebb(t, 3, "stuck -n managed")
	for _, want := range []string{"backup/wrong", "clean-wrong", "connection refused"} {
		if !strings.Contains(stuck.out, want) {
			t.Errorf("stuck does not say %q:\n%s", want, stuck.out)
		}
	}
	// br ran, so there can be data.
	ebb(t, 5, "release backup/wrong -n managed --yes")

	fixBackupEndpoint(t, "wrong", s3)
	must(t, command(t, stuck.out, "kubectl", "delete job"))
	waitForBackupDeletion(t, "wrong")
	if s3.has("wrong/backupmeta") {
		t.Error("the backup is gone, but its data is not")
	}
}

func TestReleaseEndsABackupWithoutData(t *testing.T) {
	t.Run("br was never started", func(t *testing.T) {
		createStuckBackup(t, "unstarted", "http://127.0.0.1:1", "Scheduled", "Prepare", "Failed")
		ebb(t, 0, "release backup/unstarted -n managed --yes")
		waitForBackupDeletion(t, "unstarted")
	})
	t.Run("the storage is empty", func(t *testing.T) {
		createStuckBackup(t, "empty", "http://127.0.0.1:1", "Scheduled", "Prepare", "Running", "Failed")
		fixBackupEndpoint(t, "empty", newStorage(t))
		ebb(t, 0, "release backup/empty -n managed --yes")
		waitForBackupDeletion(t, "empty")
	})
}

// If the storage cannot be read, the user decides at a terminal. The decision applies only to the Backup
// that was shown: the API server rejects the patch if it has changed since.
func TestReleaseByAPerson(t *testing.T) {
	createStuckBackup(t, "unknown", "http://127.0.0.1:1", "Scheduled", "Prepare", "Running", "Failed")
	const release = `
		terminal() { tmux -S $DIR/tmux "$@"; }
		await() { until terminal capture-pane -p | grep "$1"; do ((SECONDS < 120)) || exit 1; sleep 0.1; done; }
		trap 'terminal capture-pane -p; terminal kill-server' EXIT
		terminal new-session -d -x 200 -y 50 'ebb kube release backup/unknown -n managed; echo "exit code $?"; read'
		await 'Type "unknown" to'
		%s
		terminal send-keys unknown Enter
		await 'exit code'`
	changed := e2e.bash(t.Context(), fmt.Sprintf(release, "kubectl label -n managed backup/unknown changed=yes"))
	if !strings.Contains(changed.out, "it has changed since") || !strings.Contains(changed.out, "exit code 3") {
		t.Errorf("a Backup that changed meanwhile:\n%s%s", changed.out, changed.errs)
	}
	must(t, "kubectl get -n managed backup/unknown")
	must(t, fmt.Sprintf(release, ""))
	waitForBackupDeletion(t, "unknown")
}

func TestReleaseRefusesABackupWithData(t *testing.T) {
	s3 := newStorage(t)
	s3.locked.Store(true)
	s3.put(t, "data/backupmeta")
	createStuckBackup(t, "data", s3.url, "Scheduled", "Prepare", "Running", "Complete")

	refused := ebb(t, 3, "release backup/data -n managed --yes")
	if said := refused.out + refused.errs; !strings.Contains(said, "1 object") {
		t.Errorf("release does not say what the storage holds:\n%s", said)
	}
	must(t, "kubectl get -n managed backup/data -o jsonpath='{.metadata.finalizers}' | grep backup-protection")

	// The suggested commands let the operator complete the deletion.
	s3.locked.Store(false)
	must(t, "kubectl delete job -n managed clean-data")
	waitForBackupDeletion(t, "data")
}

// With the policy Retain, TiDB Operator never completes the deletion. With OnFailure it does, and keeps
// the data of a backup that has not failed.
func TestDataOfADeletedBackupCanBeKept(t *testing.T) {
	s3 := newStorage(t)
	s3.locked.Store(true)
	s3.put(t, "kept/backupmeta")
	createStuckBackup(t, "kept", s3.url, "Scheduled", "Prepare", "Running", "Complete")
	s3.locked.Store(false)

	must(t, `kubectl patch -n managed backup/kept --type=merge -p '{"spec": {"cleanPolicy": "Retain"}}'`)
	stuck := ebb(t, 3, "stuck -n managed")
	if !strings.Contains(stuck.out, `cleanPolicy is "Retain"`) {
		t.Error("stuck does not say that the policy is wrong")
	}
	must(t, command(t, stuck.out, "kubectl", "patch", "OnFailure"))
	waitForBackupDeletion(t, "kept")
	if !s3.has("kept/backupmeta") {
		t.Error("the data is gone")
	}
}

// createStuckBackup creates a Backup with the given conditions, deletes it, and waits until its clean job
// has failed.
func createStuckBackup(t *testing.T, name, endpoint string, conditions ...string) {
	t.Helper()
	history := ""
	for _, condition := range conditions {
		history += fmt.Sprintf("{type: %s, status: 'True'}, ", condition)
	}
	must(t, fmt.Sprintf(`
		kubectl create -n managed -f - <<-END
		apiVersion: pingcap.com/v1alpha1
		kind: Backup
		metadata: {name: %[1]s, finalizers: [tidb.pingcap.com/backup-protection]}
		spec:
		  cleanPolicy: Delete
		  cleanOption: {retryCount: 1}
		  backupMode: snapshot
		  br: {cluster: basic, clusterNamespace: tidb}
		  s3: {provider: minio, region: us-east-1, endpoint: "%[2]s", bucket: backups, prefix: %[1]s, secretName: s3}
		status:
		  phase: %[3]s
		  backupPath: s3://backups/%[1]s
		  conditions: [%[4]s]
		END
		kubectl delete -n managed backup/%[1]s --wait=false`, name, endpoint, conditions[len(conditions)-1], history))
	wait(t, "kubectl wait -n managed --for=condition=Failed job/clean-"+name)
}

// fixBackupEndpoint points the Backup at the working storage.
func fixBackupEndpoint(t *testing.T, backup string, s3 *storage) {
	t.Helper()
	must(t, fmt.Sprintf(`kubectl patch -n managed backup/%s --type=merge -p '{"spec": {"s3": {"endpoint": "%s"}}}'`, backup, s3.url))
}

func waitForBackupDeletion(t *testing.T, backup string) {
	t.Helper()
	must(t, "kubectl wait -n managed --for=delete --timeout=2m backup/"+backup)
}

// storage is an S3 server with the bucket "backups".
type storage struct {
	gofakes3.Backend
	url    string
	locked atomic.Bool // deletions fail while it is set
}

func newStorage(t *testing.T) *storage {
	s := &storage{Backend: s3mem.New()}
	if err := s.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	s3 := gofakes3.New(s).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.locked.Load() && (r.Method == http.MethodDelete || r.URL.Query().Has("delete")) {
			w.Header().Set("Content-Type", "application/xml")
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, `<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>`)
			return
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *storage) put(t *testing.T, key string) {
	t.Helper()
	if _, err := s.PutObject("backups", key, nil, strings.NewReader("data"), 4, nil); err != nil {
		t.Fatal(err)
	}
}

func (s *storage) has(key string) bool {
	_, err := s.HeadObject("backups", key)
	return err == nil
}
