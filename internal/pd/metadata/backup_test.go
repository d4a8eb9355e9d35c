package metadata

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient"
)

// Later changes are appended to a backup. Here key a is updated and key b is deleted.
func TestReadsBackupWithChanges(t *testing.T) {
	var text bytes.Buffer

	for _, object := range []string{
		`{"format":1,"cluster_id":7,"revision":1,"changes":[{"key":"YQ==","value":"MQ=="},{"key":"Yg==","value":"MQ=="}]}`,
		`{"revision":2,"previous":1,"changes":[{"key":"YQ==","value":"Mg=="},{"key":"Yg==","deleted":true}]}`,
	} {
		z := gzip.NewWriter(&text)
		fmt.Fprintln(z, object)
		z.Close()
	}

	path := filepath.Join(t.TempDir(), "backup")
	os.WriteFile(path, text.Bytes(), 0o600)

	b, err := FindPoint(nil, path, time.Time{})
	if err != nil || b.ClusterID != 7 || b.Revision != 2 || len(b.Keys) != 1 || string(b.value("a")) != "2" {
		t.Errorf("%+v, %v", b, err)
	}
}

// A stored backup of format 1 must stay readable.
func TestReadsFormat1(t *testing.T) {
	paths, _ := List("testdata", 0)

	p, err := FindPoint(paths, "", time.Time{})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := NewRestore(p.Backup, p.Time); err != nil || len(p.Stores()) != 5 {
		t.Errorf("%d stores, %v", len(p.Stores()), err)
	}
}

func TestRestoreWarnsOfOmittedSettings(t *testing.T) {
	b := backupOf(keys{"/pd/7/member/1/leader_priority": "5"})

	r, err := NewRestore(b, b.Time)
	if err != nil {
		t.Fatal(err)
	}

	clustertest.ExpectFinding(t, r.Findings, finding.Warning, "leader priorities")
}

// PD's address can lead to another cluster by the time that the keys are read.
func TestSnapshotOfAnotherClusterIsRefused(t *testing.T) {
	b := backupOf(nil)

	var found []pdclient.KV
	for _, k := range b.Keys {
		found = append(found, pdclient.KV{Key: k.Key, Value: k.Value})
	}

	if _, err := newSnapshot(b.ClusterID+1, found, 1, b.Time, 0); !errors.Is(err, pdclient.ErrOtherCluster) {
		t.Errorf("got %v, want ErrOtherCluster", err)
	}
}
