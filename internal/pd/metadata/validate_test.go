package metadata

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"ebb/internal/state/pdkeys"
	"ebb/internal/text/validate"
)

// backupWith returns a minimal backup of cluster 7, in which one key has another value.
func backupWith(key, value string) *Backup {
	keys := map[string]string{
		pdkeys.ClusterIDKey: string(encodeUint64(7)),
		"/pd/7/raft":        "1",
		"/pd/7/raft/s/1":    "\x08\x01\x12\x03a:1",
		"/pd/7/alloc_id":    string(encodeUint64(1000)),
		"/pd/7/timestamp":   string(encodeUint64(1)),
		"/pd/7/config":      `{"schedule":{}}`,
	}
	keys[key] = value

	b := &Backup{ClusterID: 7, Time: time.Unix(1e9, 0)}
	for key, value := range keys {
		b.Keys = append(b.Keys, Key{Key: []byte(key), Value: []byte(value)})
	}

	return b
}

func TestNewRestoreRejectsInconsistentBackup(t *testing.T) {
	for want, b := range map[string]*Backup{
		"contains cluster 8":  backupWith(pdkeys.ClusterIDKey, string(encodeUint64(8))),
		"no PD configuration": backupWith("/pd/7/config", `{"schedule":null}`),
	} {
		if _, err := NewRestore(b, time.Now()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}

// pd resume sends these settings to PD.
func TestSavedSchedulingRejectsOtherSettings(t *testing.T) {
	_, _, err := ParseSavedScheduling([]byte(`{"schedule.leader-schedule-limit":4,"replication.max-replicas":1}`), true)
	if err == nil || !strings.Contains(err.Error(), "max-replicas") {
		t.Errorf("got error %v, want one that names the setting", err)
	}
}

// No file causes a panic, and what reaches a host or a message is valid. The input is compressed
// here, because the checksum would stop nearly every mutation.
func FuzzBackup(f *testing.F) {
	for _, b := range []*Backup{
		backupWith("/other", ""),
		backupWith("/pd/7/raft/s/1", "\x08\x01\x12\x07$(id):1"),
		backupWith("/pd/7/raft/s/1", "\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"),
		backupWith("/pd/7/config", `{"schedule":null}`),
	} {
		text, _ := json.Marshal(record{Format: format, ClusterID: b.ClusterID, Time: b.Time, Keys: b.Keys})
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		var file bytes.Buffer

		z, _ := gzip.NewWriterLevel(&file, gzip.NoCompression)
		z.Write(text)
		z.Close()

		decoded, err := decode(file.Bytes(), maxBackupBytes)
		if err != nil {
			return
		}

		b := decoded.replay(time.Time{})

		for _, s := range b.Stores() {
			if err := validate.Address(s.Address); s.Address != "" && err != nil {
				t.Error(err)
			}
		}

		if r, err := NewRestore(b, time.Unix(2e9, 0)); err == nil {
			if err := validate.Text(r.Mark); err != nil {
				t.Error(err)
			}
		}
	})
}

// A small file can decompress to more than the memory of the control machine.
func TestDecodeLimitsDecompressedSize(t *testing.T) {
	path, err := backupWith("/padding", strings.Repeat("x", 1<<20)).Write(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := decode(file, 2<<20); err != nil {
		t.Errorf("within the limit: %v", err)
	}

	if _, err := decode(file, 1<<20); err == nil || !strings.Contains(err.Error(), "decompresses to more than") {
		t.Errorf("above the limit: %v", err)
	}
}
