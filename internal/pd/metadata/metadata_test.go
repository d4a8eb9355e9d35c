package metadata

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"ebb/internal/state/pdkeys"
	"ebb/pdclient/cluster"
)

var startTime = time.Date(2026, 12, 21, 2, 10, 0, 0, time.UTC)

type keys = map[string]string

func encodeTimestamp(at time.Time) string { return string(encodeUint64(uint64(at.UnixNano()))) }

// backupOf returns a backup with the keys of a bootstrapped PD and the given ones. The value "leased"
// gives a key a lease.
func backupOf(more keys) *Backup {
	all := keys{
		pdkeys.ClusterIDKey: string(encodeUint64(7)),
		"/pd/7/raft":        "bootstrapped",
		"/pd/7/raft/s/1":    "\x08\x01\x12\x01a",
		"/pd/7/alloc_id":    string(encodeUint64(7000)),
		"/pd/7/timestamp":   encodeTimestamp(startTime),
		"/pd/7/config":      `{"schedule":{"leader-schedule-limit":4,"max-snapshot-count":64}}`,
	}
	maps.Copy(all, more)

	b := &Backup{ClusterID: 7, Time: startTime}
	for key, value := range all {
		b.Keys = append(b.Keys, Key{Key: []byte(key), Value: []byte(value), Leased: value == "leased"})
	}

	return b
}

// restoredKeys returns the keys that a restore writes some time after the backup, without the last
// transaction.
func restoredKeys(t *testing.T, after time.Duration, more keys) map[string][]byte {
	r, err := NewRestore(backupOf(more), startTime.Add(after))
	if err != nil {
		t.Fatal(err)
	}

	written := make(map[string][]byte)

	for _, part := range r.batches() {
		size := 0
		for _, put := range part {
			written[string(put.Key)] = put.Value
			size += len(put.Value)
		}

		if len(part) > 128 || len(part) > 1 && size > 1<<20 {
			t.Errorf("etcd refuses a transaction of %d keys and %d bytes", len(part), size)
		}
	}

	return written
}

// A file that is truncated at any position, for example by a full disk, is rejected.
func TestReadRejectsTruncatedFile(t *testing.T) {
	path, _ := backupOf(nil).Write(t.TempDir())
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%v, %v: it holds passwords", info, err)
	}

	whole, _ := os.ReadFile(path)

	for size := range len(whole) + 1 {
		_ = os.WriteFile(path, whole[:size], 0o600)

		if _, err := FindPoint(nil, path, time.Time{}); (err == nil) != (size == len(whole)) {
			t.Fatalf("%d of %d bytes: %v", size, len(whole), err)
		}
	}
}

func TestExpireKeepsTheNewest(t *testing.T) {
	dir := t.TempDir()

	for i, id := range []uint64{1, 1, 1, 2} {
		_, _ = (&Backup{ClusterID: id, Time: startTime.Add(time.Duration(i) * time.Hour)}).Write(dir)
	}

	for hours, want := range []int{4, 3, 2, 2, 2} {
		err := Expire(dir, 1, startTime.Add(time.Duration(hours)*time.Hour))
		if files, _ := List(dir, 0); err != nil || len(files) != want {
			t.Errorf("before hour %d: %v, %v", hours, files, err)
		}
	}
}

func TestRestoreSelectsKeys(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	back := keys{"/tidb/cdc/a": large, "/tidb/cdc/b": large, "/pd/7/keyspaces/alloc_id": "1", "resource_group/a": "1"}

	for i := range 250 {
		back[fmt.Sprint("/pd/7/rules/", i)] = "{}"
	}

	all := keys{
		"/tidb/ddl/owner":                 "leased",
		"/pd/7/leader":                    "of a member that is gone",
		"/pd/7/member/14/leader_priority": "the same",
		"/pd/7/maintenance/ebb":           "a lock",
		"/pd/1/config":                    "of an earlier restore",
		pdkeys.RestoredKey:                "the same",
		"/pd/7/raft":                      "comes last",
	}
	maps.Copy(all, back)

	written := restoredKeys(t, 0, all)
	for key := range all {
		if string(written[key]) != back[key] {
			t.Errorf("%s is restored as %.20q", key, written[key])
		}
	}
}

// Timestamps after a restore are later than all earlier ones, for any time in the backup.
func TestRestoreAdvancesTimestamp(t *testing.T) {
	for ahead, want := range map[time.Duration]time.Duration{
		2 * time.Second: 3 * time.Second,
		-time.Hour:      3 * time.Second,
		900 * time.Hour: 900 * time.Hour,
	} {
		for _, key := range []string{"/pd/7/timestamp", "/pd/7/lta/dc-1/timestamp", "/ms/7/tso/00000/gta/timestamp"} {
			got := pdkeys.Timestamp(restoredKeys(t, time.Hour, keys{key: encodeTimestamp(startTime.Add(ahead))})[key])
			if !got.Equal(startTime.Add(time.Hour + want)) {
				t.Errorf("%s was %s ahead, and begins at %v", key, ahead, got)
			}
		}
	}
}

// Timestamps cannot be lowered, so a restore must not move them far ahead of PD's clock without approval.
func TestRestoreRefusesTimestampJump(t *testing.T) {
	for name, tt := range map[string]struct {
		saved, now time.Duration // after the time of the backup
		risks      []string
		blocking   string
		lead       time.Duration
	}{
		"correct clocks":        {time.Second, time.Hour, nil, "", minLead},
		"slow backup":           {30 * time.Minute, time.Hour, nil, "timestamp-jump ", 30 * time.Minute},
		"approved jump":         {30 * time.Minute, time.Hour, []string{RiskTimestampJump}, "", 30 * time.Minute},
		"slow backup, ignored":  {30 * time.Minute, time.Hour, []string{RiskBackupTime}, "", minLead},
		"fast backup":           {-time.Hour, -time.Minute, nil, "backup-time ", minLead},
		"fast backup, ignored":  {-time.Hour, -time.Minute, []string{RiskBackupTime}, "", minLead},
		"slow PD":               {0, -time.Hour, nil, "backup-time timestamp-jump ", time.Hour},
		"slow PD, time ignored": {0, -time.Hour, []string{RiskBackupTime}, "timestamp-jump ", time.Hour},
	} {
		now, blocking := startTime.Add(tt.now), ""

		r, err := NewRestore(backupOf(keys{pdkeys.TimestampKey(7): encodeTimestamp(startTime.Add(tt.saved))}), now, tt.risks...)
		if err != nil {
			t.Fatal(err)
		}

		for _, f := range r.Findings {
			if f.Blocks() {
				blocking += f.Name + " "
			}
		}

		for _, put := range r.puts {
			lead := pdkeys.Timestamp(put.Value).Sub(now)
			if string(put.Key) == pdkeys.TimestampKey(7) && (lead != tt.lead || blocking != tt.blocking) {
				t.Errorf("%s: %s ahead, blocked by %q", name, lead, blocking)
			}
		}
	}
}

// The margin of the IDs must grow with the real age of a backup whose time is in the future.
func TestRestoreAdvancesIDsDespiteWrongTime(t *testing.T) {
	b := backupOf(keys{pdkeys.TimestampKey(7): encodeTimestamp(startTime.Add(-2 * time.Hour))})

	r, err := NewRestore(b, startTime.Add(-time.Hour), RiskBackupTime)
	if err != nil {
		t.Fatal(err)
	}

	for _, put := range r.puts {
		if key := string(put.Key); key == "/pd/7/alloc_id" {
			if got, want := pdkeys.DecodeUint64(put.Value), nextID(pdkeys.DecodeUint64(b.value(key)), time.Hour); got != want {
				t.Errorf("the next ID is %d, want %d", got, want)
			}
		}
	}
}

// No ID is allocated twice, and the margin is not larger than necessary.
func TestRestoreNeverReusesIDs(t *testing.T) {
	first := func(after time.Duration) uint64 {
		return pdkeys.DecodeUint64(restoredKeys(t, after, nil)["/pd/7/alloc_id"])
	}

	for name, tt := range map[string]struct{ id, taken uint64 }{
		"at once":                               {first(0), 7000},
		"1,000 splits a second for a day":       {first(24 * time.Hour), 4 * 1000 * 86400},
		"restored 20 s before, and 100,000 ids": {first(80 * time.Second), first(time.Minute) + 100_000},
		"pd-recover, and 1,000,000 ids since":   {first(time.Hour), 101_007_000},
	} {
		if tt.id < tt.taken || tt.id > tt.taken+1_000_000_000 {
			t.Errorf("%s: ids begin at %d, and %d is taken", name, tt.id, tt.taken)
		}
	}
}

func TestRestoreHaltsScheduling(t *testing.T) {
	written := restoredKeys(t, 0, keys{
		"/pd/7/raft/s/4":     "\x08\x04\x18\x01",         // Offline
		"/pd/7/raft/s/5":     "\x08\x05\x18\x01\x60\x01", // and destroyed
		pdkeys.SchedulingKey: "{}",                       // left from an earlier restore
	})

	config := string(written["/pd/7/config"])
	for _, want := range []string{`"halt-scheduling":"true"`, `"leader-schedule-limit":0`, `"max-snapshot-count":64`} {
		if !strings.Contains(config, want) {
			t.Errorf("the configuration lacks %s: %s", want, config)
		}
	}

	// PD changes an Offline store without Regions to Tombstone, and a new PD has no Regions.
	if parseStore(written["/pd/7/raft/s/4"]).State != cluster.Up || parseStore(written["/pd/7/raft/s/5"]).State != cluster.Offline {
		t.Errorf("stores are restored as %q", written)
	}

	// A backup that was taken before scheduling was resumed keeps the original settings.
	again := restoredKeys(t, 0, keys{"/pd/7/config": config, pdkeys.SchedulingKey: string(written[pdkeys.SchedulingKey])})

	for knowsHalt, want := range map[bool]string{
		true:  "map[schedule.halt-scheduling:false schedule.leader-schedule-limit:4] [4] <nil>",
		false: "map[schedule.leader-schedule-limit:4] [4] <nil>",
	} {
		if got := fmt.Sprint(ParseSavedScheduling(again[pdkeys.SchedulingKey], knowsHalt)); got != want {
			t.Errorf("to be set again: %s, want %s", got, want)
		}
	}
}
