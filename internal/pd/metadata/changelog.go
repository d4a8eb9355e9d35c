package metadata

import (
	"bytes"
	"maps"
	"strings"
	"time"

	"ebb/internal/state/pdkeys"
)

// Patterns of keys, in which C/ stands for the cluster's root.
var (
	// timestampKeys hold the upper bound of the timestamps, which PD saves every 3 s.
	timestampKeys = []string{"C/timestamp", "C/lta/*/timestamp", "/ms/*/tso/*/gta/timestamp"}
	// progressKeys change even in an idle cluster, and an older value only causes work to be repeated.
	progressKeys = []string{
		"C/raft/min_resolved_ts", "resource_group/states/", "/tidb/br-stream/checkpoint/",
		"/tidb/cdc/*/*/changefeed/status/*", "/tidb/cdc/*/*/task/position/*/*",
	}
)

// maxLeadJitter is how much the lead of a saved timestamp over the clock varies: PD's tso-save-interval, which
// is at most 5 s by default, and one poll.
const maxLeadJitter = 5*time.Second + pollInterval

// shortName replaces the cluster's root in a key with C/.
func shortName(clusterID uint64, key string) string {
	if rest, ok := strings.CutPrefix(key, root(clusterID)); ok {
		return "C/" + rest
	}

	return key
}

// changeLog is a file that a Recorder appends to, and the changes that it does not have yet.
type changeLog struct {
	path      string
	clusterID uint64
	size      int // of the appended keys and values, in bytes

	// keys is the state of etcd at revision, which was the latest one at readAt.
	keys     keySet
	revision int64
	readAt   time.Time

	// savedRevision and savedAt describe the last record, and pending has the changes since.
	savedRevision int64
	savedAt       time.Time
	pending       keySet
	// isUrgent is set if pending has a change that must not wait for the next checkpoint.
	isUrgent bool
	gap      *Gap // for the next record
	// leads is how far each saved timestamp was ahead of the local clock.
	leads map[string]time.Duration
}

func newChangeLog(path string, snapshot *Backup) *changeLog {
	l := &changeLog{
		path: path, clusterID: snapshot.ClusterID,
		keys: make(keySet), revision: snapshot.Revision, readAt: snapshot.Time,
		savedRevision: snapshot.Revision, savedAt: snapshot.Time,
		pending: make(keySet), leads: make(map[string]time.Duration),
	}

	l.keys.apply(snapshot.Keys)
	l.noteLeads(l.keys)

	return l
}

func (l *changeLog) noteLeads(saved keySet) {
	for key, k := range saved {
		if matches(shortName(l.clusterID, key), timestampKeys...) {
			l.leads[key] = pdkeys.Timestamp(k.Value).Sub(l.savedAt)
		}
	}
}

// add advances the state to a revision. It drops the changes that make no difference to a restore.
func (l *changeLog) add(changed keySet, revision int64, readAt time.Time) {
	l.revision, l.readAt = revision, readAt

	for key, k := range changed {
		before, after := l.keys.durable(key), changed.durable(key)
		if isSameKey(before, after) {
			continue
		}

		l.isUrgent = l.isUrgent || !l.isRoutine(key, before, after)
		l.pending[key] = k
		l.keys.apply([]Key{k})
	}
}

// durable returns a key, or nil if it does not exist or has a lease. A restore omits keys with a lease.
func (s keySet) durable(key string) *Key {
	if k, ok := s[key]; ok && !k.Leased && !k.Deleted {
		return &k
	}

	return nil
}

func isSameKey(a, b *Key) bool {
	if a == nil || b == nil {
		return a == b
	}

	return bytes.Equal(a.Value, b.Value)
}

// isRoutine reports whether a change can wait for the next checkpoint.
func (l *changeLog) isRoutine(key string, before, after *Key) bool {
	if before == nil || after == nil {
		return false
	}

	switch name := shortName(l.clusterID, key); {
	// A restore extrapolates the saved timestamp with the clock, which does not cover a jump (pd-ctl tso reset).
	case matches(name, timestampKeys...):
		return pdkeys.Timestamp(after.Value).Sub(l.readAt) <= max(l.leads[key], 0)+maxLeadJitter

	case matches(name, "C/raft/s/"):
		return bytes.Equal(withoutHeartbeat(before.Value), withoutHeartbeat(after.Value))

	default:
		return matches(name, progressKeys...)
	}
}

// flush appends a record, unless nothing has been read since the last one. A record without changes is a
// checkpoint: it states that the file is complete up to its time.
func (l *changeLog) flush() error {
	if l.readAt.Equal(l.savedAt) && len(l.pending) == 0 {
		return nil
	}

	r := record{Time: l.readAt, Revision: l.revision, Previous: l.savedRevision, Gap: l.gap, Keys: l.pending.sorted()}
	if err := r.appendTo(l.path); err != nil {
		return err
	}

	for k := range maps.Values(l.pending) {
		l.size += len(k.Key) + len(k.Value)
	}

	l.savedRevision, l.savedAt, l.isUrgent, l.gap = l.revision, l.readAt, false, nil
	l.noteLeads(l.pending)
	clear(l.pending)

	return nil
}
