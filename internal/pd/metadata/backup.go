// Package metadata backs up the contents of PD's etcd, and restores them into new PD members after the old
// ones are lost.
package metadata

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"

	"ebb/internal/state/pdkeys"
	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// format is the version of the file format.
const format = 1

// Backup is the contents of PD's etcd at one revision.
type Backup struct {
	ClusterID uint64
	Time      time.Time // on PD's clock
	Revision  int64     // of etcd
	Keys      []Key
	// ClockLead is how far PD's clock was ahead of that of the backup host at the latest snapshot. It is 0 if
	// PD's clock was not ahead, or if the file does not have the value.
	ClockLead time.Duration

	// countersAt is the time of the IDs and timestamps in Keys if they are from a later state, and otherwise zero.
	countersAt time.Time
}

// Key is a key of etcd with its value.
type Key struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
	// Leased is set if the key has a lease, and therefore belongs to a running process.
	Leased bool `json:"leased,omitempty"`
	// Deleted occurs only in the changes that follow a snapshot.
	Deleted bool `json:"deleted,omitempty"`
}

// Take reads all keys at one revision. It works even while PD has no leader.
func Take(ctx context.Context, pd *pdclient.Client, now func() time.Time) (*Backup, error) {
	found, revision, err := pd.AllKeys(ctx)
	if err != nil {
		return nil, err
	}

	return newSnapshot(pd.ClusterID(), found, revision, now(), pd.ClockLead())
}

// newSnapshot returns the keys as a backup. Unless id is 0, they must be of that cluster.
func newSnapshot(id uint64, found []pdclient.KV, revision int64, at time.Time, lead time.Duration) (*Backup, error) {
	b := &Backup{Time: at, Revision: revision, ClockLead: max(lead, 0)}

	for _, kv := range found {
		if !isRegionKey(string(kv.Key)) {
			b.Keys = append(b.Keys, Key{Key: kv.Key, Value: kv.Value, Leased: kv.Lease != 0})
		}
	}

	b.ClusterID = pdkeys.DecodeUint64(b.value(pdkeys.ClusterIDKey))
	if b.value(RaftKey(b.ClusterID)) == nil {
		return nil, errors.New("PD has no cluster yet, so there is nothing to back up")
	}

	if id != 0 && id != b.ClusterID {
		return nil, fmt.Errorf("read PD's metadata: %w: cluster ID %d, expected %d", pdclient.ErrOtherCluster, b.ClusterID, id)
	}

	return b, nil
}

// isRegionKey reports whether a key is a Region, which is in etcd only if use-region-storage is off. Regions
// are not saved: there can be millions, and the stores report them again.
func isRegionKey(key string) bool { return matches(key, "/pd/*/raft/r/*") }

// value returns the value of a key, or nil.
func (b *Backup) value(key string) []byte {
	for _, k := range b.Keys {
		if string(k.Key) == key {
			return k.Value
		}
	}

	return nil
}

const (
	snapshotSuffix = ".json.gz"     // of a file that has only a snapshot
	logSuffix      = ".log.json.gz" // of a file that a Recorder appends to
	nameTimeLayout = "20060102T150405.000Z"
)

// fileStem returns the name of a backup file without its suffix. The names of one cluster sort chronologically.
func fileStem(clusterID uint64, at time.Time) string {
	return fmt.Sprintf("pd-%d-%s", clusterID, at.UTC().Format(nameTimeLayout))
}

var fileNames = regexp.MustCompile(`^pd-\d+-(\d{8}T[\d.]+Z)(\.log)?\.json\.gz$`)

func isLog(path string) bool { return strings.HasSuffix(path, logSuffix) }

// startOf returns the time in the name of a backup file, or the zero time for any other name.
func startOf(path string) (start time.Time) {
	if m := fileNames.FindStringSubmatch(filepath.Base(path)); m != nil {
		start, _ = time.Parse("20060102T150405Z", m[1]) // accepts any fraction of a second
	}

	return start
}

// ClusterOf returns the cluster ID in the name of a backup file, or 0 for any other name.
func ClusterOf(path string) (id uint64) {
	_, _ = fmt.Sscanf(filepath.Base(path), "pd-%d-", &id) // id stays 0 on error

	return id
}

// Write atomically writes the backup to a new file in dir and returns its path. Only the owner can read
// the file, because it can contain passwords of TiCDC and BR.
func (b *Backup) Write(dir string) (path string, err error) {
	path = filepath.Join(dir, fileStem(b.ClusterID, b.Time)+snapshotSuffix)

	return path, b.writeFile(path, nil)
}

// writeFile writes the backup as the first record of a file. gap is the gap before it, or nil.
func (b *Backup) writeFile(path string, gap *Gap) error {
	snapshot := record{Format: format, ClusterID: b.ClusterID, Time: b.Time, Revision: b.Revision, Gap: gap, Keys: b.Keys}
	snapshot.ClockLead = b.ClockLead

	member, err := snapshot.encode()
	if err != nil {
		return err
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}

	if err := renameio.WriteFile(path, member, 0o600); err != nil {
		return err
	}

	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()

	// The sync makes the new name survive a power failure. Some network file systems do not support it.
	if err := dir.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}

	return nil
}

// ReadClusterID returns the cluster ID in a backup file of any name, or 0 if the file is unusable.
func ReadClusterID(path string) uint64 {
	f, err := readFile(path)
	if err != nil {
		return 0
	}

	return f.records[0].ClusterID
}

// List returns the paths of a cluster's backups in dir, oldest first. If clusterID is 0, it returns those
// of all clusters. A missing directory is not an error.
func List(dir string, clusterID uint64) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	for _, entry := range entries {
		name := entry.Name()
		if fileNames.MatchString(name) && (clusterID == 0 || ClusterOf(name) == clusterID) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}

	return paths, err
}

// Expire deletes the cluster's backups that end before the given time, but always keeps the newest readable one.
// A snapshot and its changes are one file, so they expire together.
func Expire(dir string, clusterID uint64, before time.Time) error {
	return expire(dir, clusterID, before, func(string) bool { return false })
}

// ExpireSnapshots is like [Expire], but keeps the files of a continuous backup, which has its own retention period.
func ExpireSnapshots(dir string, clusterID uint64, before time.Time) error {
	return expire(dir, clusterID, before, isLog)
}

func expire(dir string, clusterID uint64, before time.Time, isExempt func(path string) bool) error {
	paths, err := List(dir, clusterID)
	paths = slices.DeleteFunc(paths, isExempt)

	for _, path := range paths[:findNewestReadable(paths)] {
		if !isAfter(before, startOf(path)) {
			break
		}

		if info, statErr := os.Stat(path); isLog(path) && statErr == nil && !info.ModTime().Before(before) {
			continue
		}

		if removeErr := os.Remove(path); !errors.Is(removeErr, fs.ErrNotExist) { // another process can be faster
			err = errors.Join(err, removeErr)
		}
	}

	return err
}

// findNewestReadable returns the index of the last file with an intact snapshot, or else of the last file.
func findNewestReadable(paths []string) int {
	for i, path := range slices.Backward(paths) {
		if _, err := readFile(path); err == nil {
			return i
		}
	}

	return max(len(paths)-1, 0)
}

// Contents summarizes a backup for the user.
type Contents struct {
	File      string    `json:"file"`
	ClusterID uint64    `json:"-"`
	StartedAt time.Time `json:"started_at"`
	// Stores counts stores by their state: Up, Offline, Tombstone.
	Stores map[string]int `json:"stores"`
	// Rules counts placement rules.
	Rules int `json:"rules"`
}

// Contents returns the summary of b, which is stored in file.
func (b *Backup) Contents(file string) Contents {
	stores := make(map[string]int)
	for _, s := range b.Stores() {
		stores[s.State.String()]++
	}

	return Contents{File: file, ClusterID: b.ClusterID, StartedAt: b.Time, Stores: stores, Rules: len(b.values("rules/"))}
}

func (c Contents) String() string {
	var states []string
	for _, state := range slices.Sorted(maps.Keys(c.Stores)) {
		states = append(states, fmt.Sprint(c.Stores[state], " ", state))
	}

	return fmt.Sprintf("%s (stores: %s; placement rules: %d)",
		c.File, strings.Join(states, ", "), c.Rules)
}

// values returns the values of the keys that match pattern, which is relative to the cluster's root.
func (b *Backup) values(pattern string) (values [][]byte) {
	for _, k := range b.Keys {
		if matches(string(k.Key), root(b.ClusterID)+pattern) {
			values = append(values, k.Value)
		}
	}

	return values
}

// Stores returns the stores in the backup. Only the fields that a restore needs are set.
func (b *Backup) Stores() []cluster.Store {
	return lists.Map(b.values("raft/s/"), parseStore)
}

// Field numbers of metapb.Store in kvproto.
const (
	storeID        = 1
	storeAddress   = 2
	storeState     = 3
	storeLabels    = 4
	storeHeartbeat = 11
	storeDestroyed = 12
	storeNodeState = 13
)

// protoField is a field of a protocol buffer.
type protoField struct {
	number uint64
	value  uint64 // the varint, or the length of text
	text   []byte // of a length-delimited field
	raw    []byte // the whole encoded field
}

// parseFields splits a message that has only varint and length-delimited fields, such as metapb.Store.
func parseFields(message []byte) (fields []protoField) {
	for rest := bytes.NewBuffer(message); rest.Len() > 0; {
		start := len(message) - rest.Len()
		tag, _ := binary.ReadUvarint(rest) // the file has a checksum
		n, _ := binary.ReadUvarint(rest)
		f := protoField{number: tag >> 3, value: n}

		if isText := tag&7 == 2; isText {
			f.text = rest.Next(int(uint32(n)))
		}

		f.raw = message[start : len(message)-rest.Len()]
		fields = append(fields, f)
	}

	return fields
}

// withoutHeartbeat returns a metapb.Store without the time of its last heartbeat, which PD saves every 5 minutes.
func withoutHeartbeat(store []byte) (rest []byte) {
	for _, f := range parseFields(store) {
		if f.number != storeHeartbeat {
			rest = append(rest, f.raw...)
		}
	}

	return rest
}

// parseStore decodes a metapb.Store. As in any protocol buffer, the last value of a field wins.
func parseStore(record []byte) cluster.Store {
	numbers, texts := make(map[uint64]uint64), make(map[uint64]string)

	for _, f := range parseFields(record) {
		numbers[f.number], texts[f.number] = f.value, string(f.text)
	}

	s := cluster.Store{
		ID:                  cluster.StoreID(numbers[storeID]),
		Address:             texts[storeAddress],
		State:               cluster.StoreState(numbers[storeState]),
		PhysicallyDestroyed: numbers[storeDestroyed] != 0,
	}

	// PD accepts any text as an address. One such store must not make the backup unusable.
	if s.Address != "" && validate.Address(s.Address) != nil {
		s.Address, s.InvalidAddress = "", fmt.Sprintf("%+.200q", s.Address)
	}

	return s
}
