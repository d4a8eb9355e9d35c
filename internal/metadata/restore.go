package metadata

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

const (
	// ClusterIDKey is where PD keeps the id of its cluster.
	ClusterIDKey = "/pd/cluster_id"
	// SchedulingKey has the settings that hold PD's scheduling back, as they were. It stays
	// in etcd until scheduling is on again, so that any machine can switch it on.
	SchedulingKey = "/ebb/scheduling"
	// RestoredKey says in PD which backup was restored.
	RestoredKey = "/ebb/restored"
)

// root is where PD keeps the keys of a cluster.
func root(clusterID uint64) string { return fmt.Sprintf("/pd/%d/", clusterID) }

// RaftKey is there once a cluster has a store.
func RaftKey(clusterID uint64) string { return root(clusterID) + "raft" }

// TimestampKey is where PD saves a time that its timestamps do not reach.
func TimestampKey(clusterID uint64) string { return root(clusterID) + "timestamp" }

// Timestamp reads a time that PD has saved, 1970 if there is none.
func Timestamp(saved []byte) time.Time { return time.Unix(0, int64(number(saved))) }

// number reads one of PD's numbers, 0 if it is none.
func number(value []byte) uint64 {
	if len(value) != 8 {
		return 0
	}

	return binary.BigEndian.Uint64(value)
}

func bytesOf(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// matches reports whether a key fits one of the patterns. In a pattern * is any one folder, and a
// slash at the end is all below it.
func matches(key string, patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		is, _ := path.Match(pattern, key) // the patterns are well formed

		return is || strings.HasSuffix(pattern, "/") && strings.HasPrefix(key, pattern)
	})
}

// warnings say what to look at after the restore of a backup with such a key of the cluster.
var warnings = []struct{ pattern, summary, next string }{
	{
		"member/*/leader_priority",
		"the leader priorities of PD's members are not restored",
		"set the leader priorities again with pd-ctl member leader_priority",
	},
	{
		"replication_mode/",
		"the replication mode is that of the backup",
		"if the replication mode says sync, check that both data centers are in sync",
	},
	{
		"keyspaces/alloc_id",
		"keyspaces made after the backup are missing, and their ids will be given out again",
		"check whether keyspaces were made after the backup",
	},
	{
		"cluster/markers/",
		"the backup says that PD was in the middle of a snapshot restore of its data (BR)",
		"check whether the snapshot restore of BR has ended",
	},
}

// Restore is what a restore writes into new PDs.
type Restore struct {
	ClusterID uint64
	// Mark is a text that only this backup has. RestoredKey begins with it.
	Mark string
	// Findings say that the backup is whole, and then what a person has to look at.
	Findings []finding.Finding

	// puts are written first. last are the two keys that make the cluster visible to PD.
	puts, last []pdclient.KV
}

// NewRestore decides what becomes of each key. It refuses a backup with which PD would give out
// ids or timestamps for a second time. now is this machine's clock.
func NewRestore(b *Backup, now time.Time) (*Restore, error) {
	r := &Restore{
		ClusterID: b.ClusterID,
		Mark: fmt.Sprintf("ebb restored %d of %d at %d",
			b.Revision, b.ClusterID, b.Time.UnixNano()),
		Findings: findingsOf(b),
	}

	age, hasID, hasClock := now.Sub(b.Time), false, false

	var leaving []cluster.StoreID

	for _, k := range b.Keys {
		name := strings.Replace(string(k.Key), root(b.ClusterID), "C/", 1) // C/ is the cluster
		put := pdclient.KV{Key: k.Key, Value: k.Value}

		switch {
		case matches(name, ClusterIDKey, "C/raft"):
			r.last = append(r.last, put)
			continue

		// These belong to processes and members that are gone, or to an earlier restore.
		case k.Leased, matches(name, "C/leader", "C/member/", "C/maintenance/", "/pd/", RestoredKey):
			continue

		case matches(name, "C/config", SchedulingKey): // see hold
			continue

		case name == "C/alloc_id":
			put.Value, hasID = bytesOf(nextID(number(k.Value), age)), number(k.Value) > 0

		// PD saves its clock 3 s ahead. If it was further ahead of this machine's, it still is.
		case matches(name, "C/timestamp", "C/lta/*/timestamp", "/ms/*/tso/*/gta/timestamp"):
			ahead := max(3*time.Second, Timestamp(k.Value).Sub(b.Time))
			put.Value, hasClock = bytesOf(uint64(now.Add(ahead).UnixNano())), true

		// PD makes an Offline store Tombstone of which it knows no Region, and a new PD knows none.
		// So the store is Up (state 0, node state 1) until scheduling is on again.
		case matches(name, "C/raft/s/"):
			if s := parseStore(k.Value); s.Leaving() && !s.PhysicallyDestroyed {
				put.Value = append(slices.Clone(k.Value), storeState<<3, 0, storeNodeState<<3, 1)
				leaving = append(leaving, s.ID)
			}
		}

		r.puts = append(r.puts, put)
	}

	switch {
	case age < 0:
		return nil, fmt.Errorf("it is from %s, but this machine's clock says %s",
			b.Time.Local().Format(time.DateTime), now.Format(time.DateTime))

	case len(r.last) < 2, len(b.Stores()) == 0:
		return nil, errors.New("it has no stores")

	// The caller has compared ClusterID with its cluster, but PD will use the key.
	case number(b.value(ClusterIDKey)) != b.ClusterID:
		return nil, fmt.Errorf("it is labeled as cluster %d, but contains cluster %d",
			b.ClusterID, number(b.value(ClusterIDKey)))

	case !hasID, !hasClock:
		return nil, errors.New("it lacks the last id (alloc_id) or the last timestamp that PD has given out")
	}

	return r, r.hold(b, leaving)
}

func findingsOf(b *Backup) []finding.Finding {
	found := []finding.Finding{{Name: "backup", Result: finding.OK, Summary: "the backup is whole"}}

	for _, w := range warnings {
		if b.values(w.pattern) != nil {
			found = append(found, finding.Finding{
				Name:    "backup",
				Result:  finding.Warning,
				Summary: w.summary,
				Next:    advice.Text(w.next),
			})
		}
	}

	return found
}

// nextID is where the ids of a restored PD begin. PD must never give out an id twice: two
// Regions or peers with one id make data unavailable. So the ids begin above the last one of
// the backup, by a margin for those that were given out later.
//
// The margin grows with the age of the backup. PD gives out ids to stores, to new peers and
// at splits: a split takes four with three replicas. 10 in a millisecond are 2,500 splits a
// second without a pause, which no cluster makes. As the margin grows faster than ids are
// used, two restores of one backup do not give out the same ids either.
//
// The fixed part is for a pd-recover that was tried after the backup: it begins 100,000,000
// above the last id. It also makes up for clocks that differ.
func nextID(last uint64, age time.Duration) uint64 {
	return last + 100_000_000 + 10*uint64(age.Milliseconds())
}

// heldSettings make PD schedule nothing. Not every version knows halt-scheduling.
var heldSettings = map[string]string{
	"halt-scheduling":           `"true"`,
	"leader-schedule-limit":     "0",
	"region-schedule-limit":     "0",
	"replica-schedule-limit":    "0",
	"merge-schedule-limit":      "0",
	"hot-region-schedule-limit": "0",
}

const haltSetting = "schedule.halt-scheduling"

// hold keeps PD from scheduling until a person has looked at the stores: PD replaces
// peers on stores that it does not know, and removes replicas whose rules are missing.
func (r *Restore) hold(b *Backup, leaving []cluster.StoreID) error {
	var config, schedule map[string]json.RawMessage

	key := root(b.ClusterID) + "config"
	if json.Unmarshal(b.value(key), &config) != nil || json.Unmarshal(config["schedule"], &schedule) != nil ||
		schedule == nil {
		return errors.New("it has no configuration of PD")
	}

	wasHeld := string(schedule["leader-schedule-limit"]) == "0"
	before := map[string]any{haltSetting: "false", "leaving": leaving}

	for name, value := range heldSettings {
		if old, has := schedule[name]; has {
			before["schedule."+name], schedule[name] = old, json.RawMessage(value)
		}
	}

	schedule["halt-scheduling"] = json.RawMessage(`"true"`)

	// A backup from between a restore and its end has the settings of the time before.
	held := b.value(SchedulingKey)
	if held == nil || !wasHeld {
		held, _ = json.Marshal(before) // maps of valid JSON can always be encoded
	}

	config["schedule"], _ = json.Marshal(schedule)
	halted, err := json.Marshal(config)

	r.puts = append(r.puts,
		pdclient.KV{Key: []byte(key), Value: halted},
		pdclient.KV{Key: []byte(SchedulingKey), Value: held},
	)

	return err
}

// ReadHeld reads the value of SchedulingKey: the settings as PD's API takes them, and the stores
// that were Offline. A PD that does not know halt-scheduling would refuse it.
//
// It is an error if the value has a setting that a restore does not change.
func ReadHeld(value []byte, knowsHalt bool) (settings map[string]any, leaving []cluster.StoreID, err error) {
	var held struct{ Leaving []cluster.StoreID }

	if err := cmp.Or(json.Unmarshal(value, &settings), json.Unmarshal(value, &held)); err != nil {
		return nil, nil, &invalidHeldError{err}
	}

	delete(settings, "leaving")

	for name := range settings {
		if short, ok := strings.CutPrefix(name, "schedule."); !ok || heldSettings[short] == "" {
			return nil, nil, &invalidHeldError{fmt.Errorf("unexpected setting %.200q", name)}
		}
	}

	if !knowsHalt {
		delete(settings, haltSetting)
	}

	return settings, held.Leaving, nil
}

// invalidHeldError reports an invalid value of SchedulingKey.
type invalidHeldError struct{ err error }

func (e *invalidHeldError) Error() string { return fmt.Sprintf("read %s: %v", SchedulingKey, e.err) }

// Hint returns how to resume scheduling without the key.
func (e *invalidHeldError) Hint() string {
	return "when all stores are back, set these with pd-ctl config set: " +
		strings.Join(slices.Sorted(maps.Keys(heldSettings)), ", ") +
		"; then delete the key " + SchedulingKey + " from PD's etcd"
}

// Tenant is the cluster that the etcd of some PDs holds.
type Tenant struct {
	ID           uint64
	Bootstrapped bool   // it has a store
	Mark         string // of the restore that wrote it
}

// ReadTenant asks etcd, because PD keeps the id in memory with which it has started.
func ReadTenant(ctx context.Context, etcd *pdclient.Etcd) (Tenant, error) {
	id, err := etcd.Value(ctx, ClusterIDKey)
	if err != nil {
		return Tenant{}, err
	}

	raft, raftErr := etcd.Value(ctx, RaftKey(number(id)))
	mark, err := etcd.Value(ctx, RestoredKey)

	return Tenant{number(id), raft != nil, string(mark)}, cmp.Or(raftErr, err)
}

// Write puts the metadata into new PDs, and reports whether they have it. They see nothing of it
// until the last transaction, so a restore that was cut off can be started again by anyone.
//
// Each transaction needs PDs that have the id which they gave themselves, no cluster, and the mark of
// this run. So of two restores at the same time, the later one goes on.
func (r *Restore) Write(ctx context.Context, etcd *pdclient.Etcd) (done bool, err error) {
	fresh, err := ReadTenant(ctx, etcd)
	if err != nil {
		return false, err
	}

	conditions := []pdclient.Compare{
		{Key: ClusterIDKey, Value: bytesOf(fresh.ID)},
		{Key: RaftKey(fresh.ID), Absent: true},
		{Key: RaftKey(r.ClusterID), Absent: true},
	}

	// What a restore that was cut off can have left: all but the mark and the keys of the new PDs.
	leftovers := [][2]string{
		{"\x00", RestoredKey},
		{RestoredKey + "\x00", "/pd/"},
		{root(r.ClusterID), fmt.Sprintf("/pd/%d0", r.ClusterID)},
		{"/pd0", "\x00"},
	}

	mark := []byte(r.Mark + " " + rand.Text())
	claim := []pdclient.KV{{Key: []byte(RestoredKey), Value: mark}}

	done, err = etcd.Txn(ctx, conditions, claim, leftovers)
	conditions = append(conditions, pdclient.Compare{Key: RestoredKey, Value: mark})

	for _, part := range append(r.parts(), r.last) {
		if done && err == nil {
			done, err = etcd.Txn(ctx, conditions, part, nil)
		}
	}

	if done || err != nil {
		return done, err
	}

	// If the answer to the last transaction was lost, its repetition has failed.
	now, err := ReadTenant(ctx, etcd)

	return now.ID == r.ClusterID && now.Mark == string(mark), err
}

// parts cuts the keys into transactions that etcd accepts: 128 operations, and in old
// versions 1.5 MiB.
func (r *Restore) parts() (parts [][]pdclient.KV) {
	const most, mostBytes = 100, 1 << 20

	first, size := 0, 0

	for i, put := range r.puts {
		n := len(put.Key) + len(put.Value)
		size += n
		if size > mostBytes || i-first == most {
			parts = append(parts, r.puts[first:i])
			first, size = i, n
		}
	}

	return append(parts, r.puts[first:])
}

// SavedClock returns the latest time that PD or a TSO server has saved; 1970 without an answer.
func SavedClock(ctx context.Context, etcd *pdclient.Etcd) time.Time {
	id, _ := etcd.Value(ctx, ClusterIDKey)
	latest, _ := etcd.Value(ctx, TimestampKey(number(id)))

	_ = etcd.List(ctx, "/ms/", func(key string, value []byte) {
		if strings.HasSuffix(key, "/timestamp") && number(value) > number(latest) {
			latest = value
		}
	})

	return Timestamp(latest)
}
