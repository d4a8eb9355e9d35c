// Package metadata backs up the contents of PD's etcd, and restores them into new PD members after the old
// ones are lost.
package metadata

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/renameio/v2"

	"ebb/internal/humanize"
	"ebb/internal/validate"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// format is the version of the file format.
const format = 1

// Backup is a snapshot of PD's etcd. It is stored as gzipped JSON.
type Backup struct {
	Format    int       `json:"format"`
	ClusterID uint64    `json:"cluster_id"`
	Time      time.Time `json:"time"`
	Revision  int64     `json:"revision"` // of etcd
	Keys      []Key     `json:"changes"`
}

// Key is a key of etcd with its value.
type Key struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
	// Leased is set if the key has a lease, and therefore belongs to a running process.
	Leased bool `json:"leased,omitempty"`
	// Deleted occurs only in files of earlier versions of ebb. Read drops such keys.
	Deleted bool `json:"deleted,omitempty"`
}

// Take reads all keys at one revision. It works even while PD has no leader.
func Take(ctx context.Context, pd *pdclient.Client, now func() time.Time) (*Backup, error) {
	found, revision, err := pd.AllKeys(ctx)
	if err != nil {
		return nil, err
	}

	b := &Backup{Format: format, Time: now(), Revision: revision}

	for _, kv := range found {
		// Skip Regions, which are in etcd only if use-region-storage is off. There can be millions, and
		// the stores report them again.
		if !matches(string(kv.Key), "/pd/*/raft/r/*") {
			b.Keys = append(b.Keys, Key{Key: kv.Key, Value: kv.Value, Leased: kv.Lease != 0})
		}
	}

	b.ClusterID = decodeUint64(b.value(ClusterIDKey))
	if b.value(RaftKey(b.ClusterID)) == nil {
		return nil, errors.New("PD has no cluster yet: there is nothing to save")
	}

	return b, nil
}

// value returns the value of a key, or nil.
func (b *Backup) value(key string) []byte {
	for _, k := range b.Keys {
		if string(k.Key) == key {
			return k.Value
		}
	}

	return nil
}

// fileName returns the name of a backup file. The names of one cluster sort chronologically.
func fileName(clusterID uint64, at time.Time) string {
	return fmt.Sprintf("pd-%d-%s.json.gz", clusterID, at.UTC().Format("20060102T150405.000Z"))
}

var fileNames = regexp.MustCompile(`^pd-\d+-\d{8}T[\d.]+Z\.json\.gz$`)

// ClusterOf returns the cluster ID in the name of a backup file, or 0 for any other name.
func ClusterOf(path string) (id uint64) {
	_, _ = fmt.Sscanf(filepath.Base(path), "pd-%d-", &id) // id stays 0 on error

	return id
}

// Write atomically writes the backup to a new file in dir and returns its path. Only the owner can read
// the file, because it can contain passwords of TiCDC and BR.
func (b *Backup) Write(dir string) (path string, err error) {
	var text bytes.Buffer

	z := gzip.NewWriter(&text)
	if err := json.NewEncoder(z).Encode(b); err != nil {
		return "", err
	}

	if err := z.Close(); err != nil {
		return "", err
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}

	path = filepath.Join(dir, fileName(b.ClusterID, b.Time))

	return path, renameio.WriteFile(path, text.Bytes(), 0o600)
}

// Read reads a backup file. It verifies the gzip checksum before it parses the contents.
func Read(path string) (*Backup, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	return decode(text, maxBackupBytes)
}

// maxBackupBytes limits the decompressed size of a backup. Regions are not saved, so the backup of a large
// cluster has some megabytes.
const maxBackupBytes = 1 << 30

// decode parses the contents of a backup file that has at most limit bytes when it is decompressed.
func decode(file []byte, limit int64) (*Backup, error) {
	text, err := decompress(file, limit)
	if err != nil {
		return nil, err
	}

	// Earlier versions of ebb appended later changes to the file. Such a file may be the only backup after
	// all PD members are lost, so it is still supported.
	b, keys := new(Backup), make(map[string]Key)

	for d := json.NewDecoder(bytes.NewReader(text)); err == nil && d.More(); {
		b.Keys = nil
		err = d.Decode(b)

		for _, k := range b.Keys {
			keys[string(k.Key)] = k
		}
	}

	if err != nil || b.Format != format {
		return nil, errors.New("it is no backup of PD's metadata, or one of another version of ebb")
	}

	b.Keys = nil

	for _, name := range slices.Sorted(maps.Keys(keys)) {
		if !keys[name].Deleted {
			b.Keys = append(b.Keys, keys[name])
		}
	}

	return b, nil
}

// decompress measures the contents first, so that a file that is too large takes no memory.
func decompress(file []byte, limit int64) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}

	size, err := io.Copy(io.Discard, io.LimitReader(z, limit+1))
	if err != nil {
		return nil, err
	}

	if size > limit {
		return nil, fmt.Errorf("it is no backup of PD's metadata: it decompresses to more than %s",
			humanize.FormatBytes(uint64(limit)))
	}

	if err := z.Reset(bytes.NewReader(file)); err != nil {
		return nil, err
	}

	return io.ReadAll(z)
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

// Expire deletes the cluster's backups that were taken before the given time, but always keeps the newest.
func Expire(dir string, clusterID uint64, before time.Time) error {
	paths, err := List(dir, clusterID)

	for len(paths) > 1 && filepath.Base(paths[0]) < fileName(clusterID, before) {
		err = errors.Join(err, os.Remove(paths[0]))
		paths = paths[1:]
	}

	return err
}

// Contents summarizes a backup for the user.
type Contents struct {
	File      string    `json:"file"`
	ClusterID uint64    `json:"cluster_id"`
	Began     time.Time `json:"began"`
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

	return Contents{File: file, ClusterID: b.ClusterID, Began: b.Time, Stores: stores, Rules: len(b.values("rules/"))}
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
func (b *Backup) Stores() (stores []cluster.Store) {
	for _, record := range b.values("raft/s/") {
		stores = append(stores, parseStore(record))
	}

	return stores
}

// Field numbers of metapb.Store in kvproto.
const (
	storeID        = 1
	storeAddress   = 2
	storeState     = 3
	storeDestroyed = 12
	storeNodeState = 13
)

// parseStore decodes a metapb.Store, which has only varint and length-delimited fields. As in any protocol
// buffer, the last value of a field wins.
func parseStore(record []byte) cluster.Store {
	numbers, texts := make(map[uint64]uint64), make(map[uint64]string)

	for rest := bytes.NewBuffer(record); rest.Len() > 0; {
		tag, _ := binary.ReadUvarint(rest) // the file has a checksum
		n, _ := binary.ReadUvarint(rest)
		numbers[tag>>3] = n

		if isText := tag&7 == 2; isText {
			texts[tag>>3] = string(rest.Next(int(uint32(n))))
		}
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
