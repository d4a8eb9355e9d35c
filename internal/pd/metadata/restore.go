package metadata

import (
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

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/state"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// The risks that the findings of [NewRestore] can name.
const (
	// RiskBackupTime ignores the time of the backup, because it was read from a wrong clock.
	RiskBackupTime = "backup-time"
	// RiskTimestampJump allows timestamps that are far ahead of PD's clock.
	RiskTimestampJump = "timestamp-jump"
)

const (
	// minLead is how far ahead of its clock PD saves its timestamp.
	minLead = 3 * time.Second
	// maxLead is how far the restored timestamps may be ahead of PD's clock without approval.
	maxLead = time.Minute
	// clockResolution is the largest difference between two readings of PD's clock at the same time.
	clockResolution = 5 * time.Second
)

// root returns the prefix of a cluster's keys.
func root(clusterID uint64) string { return fmt.Sprintf("/pd/%d/", clusterID) }

// RaftKey returns the key that exists once a cluster is bootstrapped.
func RaftKey(clusterID uint64) string { return root(clusterID) + "raft" }

func encodeUint64(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// matches reports whether key matches one of the patterns. In a pattern, * matches one path element, and a
// pattern that ends with a slash matches every key with that prefix.
func matches(key string, patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		is, _ := path.Match(pattern, key) // the patterns are well formed

		return is || strings.HasSuffix(pattern, "/") && strings.HasPrefix(key, pattern)
	})
}

// warnings lists the keys, relative to the cluster's root, that need a manual check after a restore.
var warnings = []struct{ pattern, summary, next string }{
	{
		"member/*/leader_priority",
		"the leader priorities of the PD members will not be restored",
		"set the leader priorities again with pd-ctl member leader_priority",
	},
	{
		"replication_mode/",
		"the replication mode in the backup can be outdated",
		"if the replication state is sync, check that both data centers are in sync",
	},
	{
		"keyspaces/alloc_id",
		"keyspaces created after the backup will be missing, and PD will reuse their IDs",
		"check whether keyspaces were created after the backup",
	},
	{
		"cluster/markers/",
		"the backup was taken during a BR snapshot restore",
		"check whether the BR snapshot restore has finished",
	},
}

// Restore is the set of keys that a restore writes into new PD members.
type Restore struct {
	ClusterID uint64
	// Mark identifies the backup. The value of pdkeys.RestoredKey starts with it.
	Mark string
	// Findings has one result for the integrity of the backup, followed by the warnings and by the
	// problems with the clocks. Only those problems name a risk.
	Findings []finding.Finding

	// puts are written first. last are the two keys that make the cluster visible to PD.
	puts, last []pdclient.KV
}

// markFormat formats the revision, the cluster ID and the time of a backup.
const markFormat = "ebb restored %d of %d at %d"

// MomentOf returns the moment that the value of pdkeys.RestoredKey names. It returns false for any other text.
func MomentOf(mark string) (time.Time, bool) {
	var revision, clusterID, nanoseconds uint64

	_, err := fmt.Sscanf(mark, markFormat, &revision, &clusterID, &nanoseconds)

	return time.Unix(0, int64(nanoseconds)), err == nil
}

// NewRestore computes the keys to write. It rejects a backup with which PD would allocate IDs or
// timestamps twice. now is the time on the clock of the new PDs, and risks are the accepted risks. The
// result must not be written if one of its findings blocks.
func NewRestore(b *Backup, now time.Time, risks ...string) (*Restore, error) {
	r := &Restore{
		ClusterID: b.ClusterID,
		Mark:      fmt.Sprintf(markFormat, b.Revision, b.ClusterID, b.Time.UnixNano()),
		Findings:  findingsOf(b),
	}

	countersAt, age := b.counterAge(now, risks)
	hasID, hasClock := false, false

	var leaving []cluster.StoreID
	var lead time.Duration // the largest of all timestamps

	for _, k := range b.Keys {
		name := shortName(b.ClusterID, string(k.Key))
		put := pdclient.KV{Key: k.Key, Value: k.Value}

		switch {
		case matches(name, pdkeys.ClusterIDKey, "C/raft"):
			r.last = append(r.last, put)
			continue

		// These keys belong to processes and members that no longer exist, or to an earlier restore.
		case k.Leased, matches(name, "C/leader", "C/member/", "C/maintenance/", "/pd/", pdkeys.RestoredKey):
			continue

		case matches(name, "C/config", pdkeys.SchedulingKey): // written by haltScheduling
			continue

		case name == "C/alloc_id":
			put.Value, hasID = encodeUint64(nextID(pdkeys.DecodeUint64(k.Value), age)), pdkeys.DecodeUint64(k.Value) > 0

		// A timestamp that was ahead of the backup's time stays ahead, because it can have advanced since.
		case matches(name, timestampKeys...):
			saved := pdkeys.Timestamp(k.Value)
			ahead := max(minLead, saved.Sub(now))

			if !slices.Contains(risks, RiskBackupTime) {
				ahead = max(ahead, saved.Sub(countersAt))
			}

			lead = max(lead, ahead)
			put.Value, hasClock = encodeUint64(uint64(now.Add(ahead).UnixNano())), true

		// PD changes an Offline store without Regions to Tombstone, and a new PD starts without Regions.
		// The store is therefore restored as Up (state 0, node state 1) until scheduling is resumed.
		case matches(name, "C/raft/s/"):
			if s := parseStore(k.Value); s.Leaving() && !s.PhysicallyDestroyed {
				put.Value = append(slices.Clone(k.Value), storeState<<3, 0, storeNodeState<<3, 1)
				leaving = append(leaving, s.ID)
			}
		}

		r.puts = append(r.puts, put)
	}

	r.Findings = append(r.Findings, checkClocks(b.Time, now, lead, risks)...)

	switch {
	case len(r.last) < 2, len(b.Stores()) == 0:
		return nil, errors.New("it has no stores")

	// The caller has compared ClusterID with its cluster, but PD will use the key.
	case pdkeys.DecodeUint64(b.value(pdkeys.ClusterIDKey)) != b.ClusterID:
		return nil, fmt.Errorf("it is labeled as cluster %d, but contains cluster %d",
			b.ClusterID, pdkeys.DecodeUint64(b.value(pdkeys.ClusterIDKey)))

	case !hasID, !hasClock:
		return nil, errors.New("it lacks the last ID (alloc_id) or the last timestamp that PD allocated")
	}

	return r, r.haltScheduling(b, leaving)
}

// counterAge returns when the counters of a backup were last known, and for how long PD can have advanced them.
func (b *Backup) counterAge(now time.Time, risks []string) (knownAt time.Time, age time.Duration) {
	// The margins start at the latest known state, so that they are the same for every restored moment.
	knownAt = b.Time
	if b.countersAt.After(b.Time) {
		knownAt = b.countersAt
	}

	age = max(now.Sub(knownAt), 0)

	// If the time of the backup is wrong, PD's timestamp shows for how long PD can have allocated IDs.
	if saved := b.value(pdkeys.TimestampKey(b.ClusterID)); saved != nil && slices.Contains(risks, RiskBackupTime) {
		age = max(age, now.Sub(pdkeys.Timestamp(saved)))
	}

	return knownAt, age
}

// checkClocks returns a problem if PD's clock is behind the time of the backup, and one if the restored
// timestamps lead that clock by more than maxLead.
func checkClocks(taken, now time.Time, lead time.Duration, risks []string) (found []finding.Finding) {
	const correctClock = "correct the clocks of the PD hosts (NTP), and run the same command again"

	addProblem := func(risk, summary, evidence, next string) {
		found = append(found, finding.Finding{
			Name:        risk,
			Result:      finding.Problem,
			Summary:     summary,
			Evidence:    []string{evidence},
			Remediation: advice.Text(next),
			Risk:        risk,
			Accepted:    slices.Contains(risks, risk),
		})
	}

	if taken.Sub(now) > clockResolution {
		addProblem(RiskBackupTime,
			fmt.Sprintf("the backup was taken at %s, but PD's clock shows %s",
				taken.Local().Format(time.DateTime), now.Local().Format(time.DateTime)),
			"if PD's clock is behind, PD can allocate timestamps twice", correctClock)
	}

	if lead > maxLead {
		addProblem(RiskTimestampJump,
			fmt.Sprintf("the restored timestamps would be %s ahead of PD's clock", lead.Round(time.Second)),
			"timestamps cannot be lowered, and locks of interrupted transactions remain until the clock catches up",
			correctClock+"; if only the time of the backup is wrong, add "+advice.FlagAcceptRisk+" "+RiskBackupTime)
	}

	return found
}

func findingsOf(b *Backup) []finding.Finding {
	found := []finding.Finding{{Name: "backup", Result: finding.OK, Summary: "the backup is intact"}}

	for _, w := range warnings {
		if b.values(w.pattern) != nil {
			found = append(found, finding.Finding{
				Name:        "backup",
				Result:      finding.Warning,
				Summary:     w.summary,
				Remediation: advice.Text(w.next),
			})
		}
	}

	return found
}

// nextID returns the first ID that a restored PD may allocate. An ID must never be allocated twice,
// because two Regions or peers with the same ID make data unavailable. The result is the last ID of the
// backup plus a margin for the IDs that were allocated later.
//
// The margin grows with the age of the backup. PD allocates IDs for stores, new peers and splits, and a
// split with three replicas takes four. 10 IDs per millisecond allow for a sustained 2,500 splits per
// second, which no cluster reaches. Because the margin grows faster than IDs are used, two restores of one
// backup do not overlap either.
//
// The constant part allows for clock skew, and for a pd-recover after the backup, which starts 100,000,000
// above the last ID.
func nextID(last uint64, age time.Duration) uint64 {
	return last + 100_000_000 + 10*uint64(age.Milliseconds())
}

// haltedSettings stop all scheduling. The limits are needed for PD versions without halt-scheduling.
var haltedSettings = map[string]string{
	"halt-scheduling":           `"true"`,
	"leader-schedule-limit":     "0",
	"region-schedule-limit":     "0",
	"replica-schedule-limit":    "0",
	"merge-schedule-limit":      "0",
	"hot-region-schedule-limit": "0",
}

const haltSetting = "schedule.halt-scheduling"

// haltScheduling adds the keys that halt scheduling until the user has checked the stores. Otherwise PD
// would replace peers on unknown stores, and remove replicas whose placement rules are missing.
func (r *Restore) haltScheduling(b *Backup, leaving []cluster.StoreID) error {
	var config, schedule map[string]json.RawMessage

	key := root(b.ClusterID) + "config"
	if json.Unmarshal(b.value(key), &config) != nil || json.Unmarshal(config["schedule"], &schedule) != nil ||
		schedule == nil {
		return errors.New("it has no PD configuration")
	}

	wasHalted := string(schedule["leader-schedule-limit"]) == "0"
	before := map[string]any{haltSetting: "false", "leaving": leaving}

	for name, value := range haltedSettings {
		if old, has := schedule[name]; has {
			before["schedule."+name], schedule[name] = old, json.RawMessage(value)
		}
	}

	schedule["halt-scheduling"] = json.RawMessage(`"true"`)

	// A backup that was taken while scheduling was halted already has the original settings.
	saved := b.value(pdkeys.SchedulingKey)
	if saved == nil || !wasHalted {
		saved, _ = state.Marshal(before) // maps of valid JSON can always be encoded
	}

	config["schedule"], _ = json.Marshal(schedule)
	halted, err := json.Marshal(config)

	r.puts = append(r.puts,
		pdclient.KV{Key: []byte(key), Value: halted},
		pdclient.KV{Key: []byte(pdkeys.SchedulingKey), Value: saved},
	)

	return err
}

// ParseSavedScheduling parses the value of pdkeys.SchedulingKey. It returns the settings in the form of PD's config API, and
// the stores that were Offline. Unless supportsHalt is set, it omits halt-scheduling, which such a PD
// would reject.
//
// It returns an error if the value has a setting that a restore does not change.
func ParseSavedScheduling(value []byte, supportsHalt bool) (settings map[string]any, leaving []cluster.StoreID, err error) {
	var saved struct{ Leaving []cluster.StoreID }

	if err := state.Unmarshal(value, &settings); err != nil {
		return nil, nil, &invalidSchedulingError{err}
	}

	if err := json.Unmarshal(value, &saved); err != nil {
		return nil, nil, &invalidSchedulingError{err}
	}

	delete(settings, "leaving")
	delete(settings, "version")

	for name := range settings {
		if short, ok := strings.CutPrefix(name, "schedule."); !ok || haltedSettings[short] == "" {
			return nil, nil, &invalidSchedulingError{fmt.Errorf("unexpected setting %.200q", name)}
		}
	}

	if !supportsHalt {
		delete(settings, haltSetting)
	}

	return settings, saved.Leaving, nil
}

// invalidSchedulingError reports an invalid value of pdkeys.SchedulingKey.
type invalidSchedulingError struct{ err error }

func (e *invalidSchedulingError) Error() string {
	return fmt.Sprintf("read %s: %v", pdkeys.SchedulingKey, e.err)
}

// Hint returns how to resume scheduling without the key.
func (e *invalidSchedulingError) Hint() string {
	return "when all stores are back, restore these settings with pd-ctl config set: " +
		strings.Join(slices.Sorted(maps.Keys(haltedSettings)), ", ") +
		"; then delete the key " + pdkeys.SchedulingKey + " from PD's etcd"
}

// StoredCluster describes the cluster that is stored in PD's etcd.
type StoredCluster struct {
	ID           uint64
	Bootstrapped bool   // the cluster has a store
	Mark         string // the value of pdkeys.RestoredKey, or ""
}

// ReadStoredCluster reads the cluster from etcd. PD's own API would return the ID that the process started with.
//
// After an error, the result has the fields that were read before it. Callers rely on this, so that a
// PD that has responded is not treated as lost.
func ReadStoredCluster(ctx context.Context, etcd *pdclient.Etcd) (StoredCluster, error) {
	id, err := etcd.Value(ctx, pdkeys.ClusterIDKey)
	if err != nil {
		return StoredCluster{}, err
	}

	tenant := StoredCluster{ID: pdkeys.DecodeUint64(id)}

	raft, err := etcd.Value(ctx, RaftKey(tenant.ID))
	if err != nil {
		return tenant, err
	}

	tenant.Bootstrapped = raft != nil

	mark, err := etcd.Value(ctx, pdkeys.RestoredKey)
	tenant.Mark = string(mark)

	return tenant, err
}

// Write writes the metadata into new PD members, and reports whether the restore is complete. PD ignores
// the keys until the last transaction, so an interrupted restore can be restarted from any machine.
//
// Each transaction requires that the members still have their initial cluster ID, that no cluster is
// bootstrapped, and that pdkeys.RestoredKey has the mark of this run. Of two concurrent restores, the later one
// wins.
func (r *Restore) Write(ctx context.Context, etcd *pdclient.Etcd) (done bool, err error) {
	fresh, err := ReadStoredCluster(ctx, etcd)
	if err != nil {
		return false, err
	}

	conditions := []pdclient.Compare{
		{Key: pdkeys.ClusterIDKey, Value: encodeUint64(fresh.ID)},
		{Key: RaftKey(fresh.ID), Absent: true},
		{Key: RaftKey(r.ClusterID), Absent: true},
	}

	// Delete the leftovers of an interrupted restore: all keys except the mark and those of the new
	// members.
	leftovers := [][2]string{
		{"\x00", pdkeys.RestoredKey},
		{pdkeys.RestoredKey + "\x00", "/pd/"},
		{root(r.ClusterID), fmt.Sprintf("/pd/%d0", r.ClusterID)},
		{"/pd0", "\x00"},
	}

	mark := []byte(r.Mark + " " + rand.Text())
	claim := []pdclient.KV{{Key: []byte(pdkeys.RestoredKey), Value: mark}}

	done, err = etcd.Txn(ctx, conditions, claim, leftovers)
	conditions = append(conditions, pdclient.Compare{Key: pdkeys.RestoredKey, Value: mark})

	for _, part := range append(r.batches(), r.last) {
		if !done || err != nil {
			break
		}

		done, err = etcd.Txn(ctx, conditions, part, nil)
	}

	if done || err != nil {
		return done, err
	}

	// If the response to the last transaction was lost, the retry has failed although the restore is
	// complete.
	now, err := ReadStoredCluster(ctx, etcd)

	return now.ID == r.ClusterID && now.Mark == string(mark), err
}

// batches splits the keys into transactions within etcd's limits of 128 operations and, in old versions,
// 1.5 MiB.
func (r *Restore) batches() (parts [][]pdclient.KV) {
	const maxOps, maxBytes = 100, 1 << 20

	first, size := 0, 0

	for i, put := range r.puts {
		n := len(put.Key) + len(put.Value)
		size += n
		if size > maxBytes || i-first == maxOps {
			parts = append(parts, r.puts[first:i])
			first, size = i, n
		}
	}

	return append(parts, r.puts[first:])
}
