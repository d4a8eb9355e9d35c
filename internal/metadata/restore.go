package metadata

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

// ClusterIDKey is where PD keeps the id of its cluster.
const ClusterIDKey = "/pd/cluster_id"

// RaftKey is there once a cluster has a store.
func RaftKey(clusterID uint64) string { return root(clusterID) + "raft" }

// TimestampKey is where PD saves a time that its timestamps do not reach.
func TimestampKey(clusterID uint64) string { return root(clusterID) + "timestamp" }

// root is where PD keeps the keys of a cluster.
func root(clusterID uint64) string { return fmt.Sprintf("/pd/%d/", clusterID) }

// Number reads one of PD's numbers, 0 if it is none.
func Number(value []byte) uint64 {
	if len(value) != 8 {
		return 0
	}

	return binary.BigEndian.Uint64(value)
}

func bytesOf(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// policy is what a restore does with a key.
type policy int

const (
	putBack policy = iota
	leaveOut
	// These two are for numbers that PD must never give out twice.
	forwardID
	forwardClock
	// stayUp is for stores: those that leave have to wait.
	stayUp
	// writeLast is for the two keys that make the cluster visible to PD.
	writeLast
)

// fate is what becomes of the keys that a pattern matches. In a pattern C/ is the cluster's
// root, * any one folder, and a slash at the end all below it.
type fate struct {
	pattern string
	policy  policy
	// warning says what to look at after the restore.
	warning string
}

// fates are the exceptions; the first one that matches counts. Everything else is put back,
// but for keys with a lease: these are of processes that are gone.
var fates = []fate{
	{pattern: ClusterIDKey, policy: writeLast},
	{pattern: "C/raft", policy: writeLast},
	{pattern: "C/alloc_id", policy: forwardID},
	{pattern: "C/timestamp", policy: forwardClock},
	{pattern: "C/lta/*/timestamp", policy: forwardClock},
	{pattern: "/ms/*/tso/*/gta/timestamp", policy: forwardClock},
	{pattern: "C/raft/s/", policy: stayUp},
	{pattern: "C/leader", policy: leaveOut},
	{
		pattern: "C/member/*/leader_priority",
		policy:  leaveOut,
		warning: "PD members had leader priorities: set them again with pd-ctl member leader_priority",
	},
	{pattern: "C/member/", policy: leaveOut},
	{pattern: "C/maintenance/", policy: leaveOut},
	{
		pattern: "C/replication_mode/",
		warning: "the replication mode is that of the backup: if it says sync, check that both data centers are in sync",
	},
	{
		pattern: "C/keyspaces/alloc_id",
		warning: "keyspaces made after the backup are missing, and their ids will be given out again",
	},
	{
		pattern: "C/cluster/markers/",
		warning: "the backup says that PD was in the middle of a snapshot restore of its data (BR)",
	},
	{pattern: "/pd/", policy: leaveOut}, // of another cluster id, from an earlier restore
	{pattern: RestoredKey, policy: leaveOut},
}

func fateOf(clusterID uint64, key string, leased bool) fate {
	if leased {
		return fate{policy: leaveOut}
	}

	if rest, ok := strings.CutPrefix(key, root(clusterID)); ok {
		key = "C/" + rest
	}

	for _, f := range fates {
		is, _ := path.Match(f.pattern, key) // the patterns are well formed
		if is || strings.HasSuffix(f.pattern, "/") && strings.HasPrefix(key, f.pattern) {
			return f
		}
	}

	return fate{}
}

// Plan is what a restore writes into new PDs.
type Plan struct {
	ClusterID uint64
	// Mark is a text that only this backup has. It is in PD, below RestoredKey.
	Mark string
	// Keys are to be written, and Last the two that come when all others are there.
	Keys, Last []Key
	// Warnings say what a person has to look at.
	Warnings []string

	// leaving are stores that were Offline. They are Up until scheduling is on again: PD
	// makes an Offline store Tombstone of which it knows no Region, and a new PD knows none.
	leaving []uint64
}

const (
	// SchedulingKey has the settings that hold PD's scheduling back, as they were. It stays
	// in etcd until scheduling is on again, so that any machine can switch it on.
	SchedulingKey = "/ebb/scheduling"
	// RestoredKey says in PD which backup was restored.
	RestoredKey = "/ebb/restored"
)

// NewPlan decides what to do with each key. now is this machine's clock: the plan is to
// be carried out at once.
func NewPlan(b *Backup, now time.Time) (*Plan, error) {
	if now.Before(b.Time) {
		return nil, fmt.Errorf("the backup is from %s, but this machine's clock says %s",
			b.Time.Local().Format(time.DateTime), now.Local().Format(time.DateTime))
	}

	if err := b.check(); err != nil {
		return nil, err
	}

	p := &Plan{
		ClusterID: b.ClusterID,
		Mark:      fmt.Sprintf("ebb restored %d of %d at %d", b.Revision, b.ClusterID, b.Time.UnixNano()),
	}

	for _, k := range b.Keys {
		f := fateOf(b.ClusterID, string(k.Key), k.Leased)
		if f.warning != "" && !slices.Contains(p.Warnings, f.warning) {
			p.Warnings = append(p.Warnings, f.warning)
		}

		switch f.policy {
		case leaveOut:
			continue
		case writeLast:
			p.Last = append(p.Last, k)
			continue
		case forwardID:
			k.Value = bytesOf(nextID(Number(k.Value), now.Sub(b.Time)))
		case forwardClock:
			k.Value = laterClock(k.Value, b.Time, now)
		case stayUp:
			if store := parseStore(k.Value); store.State == "Offline" && !store.Destroyed {
				k.Value = serving(k.Value)
				p.leaving = append(p.leaving, store.ID)
			}
		}

		p.Keys = append(p.Keys, k)
	}

	return p, p.hold(b)
}

// check returns what a backup lacks that no PD with a cluster is without. PD would begin
// anew with ids or timestamps that it has given out already.
func (b *Backup) check() error {
	switch {
	case b.value(RaftKey(b.ClusterID)) == nil:
		return errors.New("it is of a PD without a cluster")
	case len(b.Stores()) == 0:
		return errors.New("it has no stores")
	case Number(b.value(root(b.ClusterID)+"alloc_id")) == 0:
		return errors.New("it lacks the last id that PD has given out (alloc_id)")
	case !slices.ContainsFunc(b.Keys, func(k Key) bool {
		return fateOf(b.ClusterID, string(k.Key), k.Leased).policy == forwardClock
	}):
		return errors.New("it lacks PD's last timestamp")
	}

	return nil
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
	const fixed, inMillisecond = 100_000_000, 10
	return last + fixed + uint64(age.Milliseconds())*inMillisecond
}

// laterClock is a time that no timestamp of PD has reached. PD's clock can have been
// ahead of this machine's, and then still is; seen is when the saved one was read.
func laterClock(saved []byte, seen, now time.Time) []byte {
	const ahead = 3 * time.Second // how far ahead PD saves its clock
	at := Timestamp(saved)
	later := now.Add(max(ahead, at.Sub(seen)))

	return bytesOf(uint64(max(at.UnixNano(), later.UnixNano())))
}

// Timestamp reads a time that PD has saved, 1970 if there is none.
func Timestamp(saved []byte) time.Time { return time.Unix(0, int64(Number(saved))) }

const halt = "halt-scheduling"

// heldLimits are the settings that make PD schedule nothing when they are 0. A PD that
// knows halt-scheduling (6.5 and later, but not every version) has that set, too.
var heldLimits = []string{
	"leader-schedule-limit",
	"region-schedule-limit",
	"replica-schedule-limit",
	"merge-schedule-limit",
	"hot-region-schedule-limit",
}

// Held is what a restore has changed so that PD schedules nothing.
type Held struct {
	// Settings are as PD's API takes them.
	Settings map[string]any
	// Leaving are the stores that were Offline.
	Leaving []uint64
}

// hold keeps PD from scheduling until a person has looked at the stores: PD replaces
// peers on stores that it does not know, and removes replicas whose rules are missing.
func (p *Plan) hold(b *Backup) error {
	at := slices.IndexFunc(p.Keys, func(k Key) bool { return string(k.Key) == root(b.ClusterID)+"config" })
	if at < 0 {
		return errors.New("the backup has no configuration of PD")
	}

	var config, schedule map[string]json.RawMessage
	err := json.Unmarshal(p.Keys[at].Value, &config)
	if err == nil {
		err = json.Unmarshal(config["schedule"], &schedule)
	}

	if err != nil {
		return fmt.Errorf("read the configuration of PD in the backup: %w", err)
	}

	if b.value(SchedulingKey) != nil && string(schedule[heldLimits[0]]) == "0" {
		return nil // saved between a restore and its end: all is in it
	}

	before := map[string]any{"schedule." + halt: "false", "leaving": p.leaving}
	if old, known := schedule[halt]; known {
		before["schedule."+halt] = old
	}

	schedule[halt] = json.RawMessage(`"true"`)
	for _, name := range heldLimits {
		if old, known := schedule[name]; known {
			before["schedule."+name] = old
			schedule[name] = json.RawMessage("0")
		}
	}

	// Maps of valid JSON can always be encoded.
	config["schedule"], _ = json.Marshal(schedule)
	p.Keys[at].Value, _ = json.Marshal(config)
	held, _ := json.Marshal(before)
	// A key that is older than these limits goes.
	p.Keys = slices.DeleteFunc(p.Keys, func(k Key) bool { return string(k.Key) == SchedulingKey })
	p.Keys = append(p.Keys, Key{Key: []byte(SchedulingKey), Value: held})

	return nil
}

// ReadHeld reads the value of SchedulingKey. A PD that does not know halt-scheduling would
// refuse it.
func ReadHeld(value []byte, knowsHalt bool) (Held, error) {
	var held Held
	var other struct {
		Leaving []uint64 `json:"leaving"`
	}

	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()

	if err := errors.Join(d.Decode(&held.Settings), json.Unmarshal(value, &other)); err != nil {
		return held, fmt.Errorf("read %s: %w", SchedulingKey, err)
	}

	held.Leaving = other.Leaving
	delete(held.Settings, "leaving")

	if !knowsHalt {
		delete(held.Settings, "schedule."+halt)
	}

	return held, nil
}

// Parts cuts the keys into transactions that etcd accepts: 128 operations, and in old
// versions 1.5 MiB.
func (p *Plan) Parts() [][]Key {
	const most, mostBytes = 100, 1 << 20
	var parts [][]Key

	size := mostBytes
	for _, k := range p.Keys {
		size += len(k.Key) + len(k.Value)
		if size > mostBytes || len(parts[len(parts)-1]) == most {
			parts = append(parts, nil)
			size = len(k.Key) + len(k.Value)
		}

		parts[len(parts)-1] = append(parts[len(parts)-1], k)
	}

	return parts
}

// Leftovers are what a restore that was cut off can have left in new PDs: everything but the
// keys that these have made themselves, and RestoredKey.
func Leftovers(clusterID uint64) [][2]string {
	own := root(clusterID)
	return [][2]string{
		{"\x00", RestoredKey},
		{RestoredKey + "\x00", "/pd/"},
		{own, own[:len(own)-1] + "0"},
		{"/pd0", "\x00"},
	}
}
