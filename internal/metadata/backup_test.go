package metadata

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Earlier versions of ebb appended later changes to a backup. Here key a is updated and key b is deleted.
func TestReadsBackupWithChanges(t *testing.T) {
	var text bytes.Buffer

	for _, object := range []string{
		`{"format":1,"cluster_id":7,"revision":1,"changes":[{"key":"YQ==","value":"MQ=="},{"key":"Yg==","value":"MQ=="}]}`,
		`{"revision":2,"changes":[{"key":"YQ==","value":"Mg=="},{"key":"Yg==","deleted":true}]}`,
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

// The file was written by a version of ebb that took only snapshots.
func TestReadsSnapshotOfEarlierVersion(t *testing.T) {
	paths, _ := List("testdata", 0)

	p, err := FindPoint(paths, "", time.Time{})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := NewRestore(p.Backup, p.Time); err != nil || len(p.Stores()) != 5 {
		t.Errorf("%d stores, %v", len(p.Stores()), err)
	}
}
