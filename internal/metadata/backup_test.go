package metadata

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"testing"
	"time"
)

const testCluster = 7721573352622323351

var begin = time.Date(2026, 12, 21, 2, 10, 0, 0, time.UTC)

func put(key, value string) Key { return Key{Key: []byte(key), Value: []byte(value)} }

func key(name string) string { return root(testCluster) + name }

// backupOf has what every PD with a cluster has, and the keys given.
func backupOf(t *testing.T, keys ...Key) *Backup {
	t.Helper()

	b, err := New(append([]Key{
		{Key: []byte(ClusterIDKey), Value: bytesOf(testCluster)},
		{Key: []byte(key("alloc_id")), Value: bytesOf(7000)},
		{Key: []byte(key("timestamp")), Value: bytesOf(uint64(begin.Add(3 * time.Second).UnixNano()))},
		{Key: []byte(key("raft/s/1")), Value: []byte{8, 1, 18, 1, 'a'}},
		put(key("raft"), "bootstrapped"),
		put(key("config"),
			`{"schedule":{"leader-schedule-limit":4,"max-snapshot-count":64},"replication":{"max-replicas":3}}`),
	}, keys...), 100, begin)
	if err != nil {
		t.Fatal(err)
	}

	return b
}

// A file is whole or no backup, wherever it ends: a full disk, a copy that was cut off.
func TestFileIsWhole(t *testing.T) {
	path, err := backupOf(t, put(key("rules/1"), `{"count":3}`)).Write(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v: it holds passwords", info.Mode(), err)
	}

	b, err := Read(path)
	if err != nil || string(b.value(key("rules/1"))) != `{"count":3}` || b.ClusterID != testCluster ||
		!b.Time.Equal(begin) {
		t.Errorf("%+v, %v", b, err)
	}

	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	for size := range whole {
		if err := os.WriteFile(path, whole[:size], 0o600); err != nil {
			t.Fatal(err)
		}

		if _, err := Read(path); err == nil {
			t.Fatalf("%d of %d bytes: no error", size, len(whole))
		}
	}
}

// Earlier versions wrote changes behind the first object.
func TestFileOfAnEarlierVersion(t *testing.T) {
	var text bytes.Buffer
	z := gzip.NewWriter(&text)
	lines := json.NewEncoder(z)
	first := backupOf(t, put("/a", "1"), put("/b", "1"))

	deleted := Key{Key: []byte("/b"), Deleted: true}
	for _, line := range []any{
		first,
		map[string]any{"time": begin.Add(time.Hour), "revision": 101, "changes": []Key{put("/a", "2"), deleted}},
	} {
		if err := lines.Encode(line); err != nil {
			t.Fatal(err)
		}
	}

	path := t.TempDir() + "/old"

	if err := z.Close(); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(path, text.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	b, err := Read(path)
	if err != nil || string(b.value("/a")) != "2" || b.value("/b") != nil || !b.Time.Equal(begin.Add(time.Hour)) ||
		b.ClusterID != testCluster {
		t.Errorf("%+v, %v", b, err)
	}
}

func TestExpireKeepsTheNewest(t *testing.T) {
	dir := t.TempDir()
	for i, id := range []uint64{1, 1, 1, 2} {
		b := backupOf(t)
		b.ClusterID, b.Time = id, begin.Add(time.Duration(i)*time.Hour)
		if _, err := b.Write(dir); err != nil {
			t.Fatal(err)
		}
	}

	for _, tt := range []struct {
		before time.Duration
		left   int
	}{{90 * time.Minute, 2}, {100 * time.Hour, 2}} {
		if err := Expire(dir, 1, begin.Add(tt.before)); err != nil {
			t.Fatal(err)
		}

		if files, err := List(dir); err != nil || len(files) != tt.left || files[0].ClusterID != 1 {
			t.Errorf("%v, %v", files, err)
		}
	}
}
