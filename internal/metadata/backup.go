// Package metadata is about what PD keeps in its etcd: how it is saved, and what of it goes
// into new PDs when the old ones are lost. Who reads and writes etcd is its caller.
package metadata

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/renameio/v2"
)

// format is the version of the files.
const format = 1

// Backup is what PD's etcd had at a moment. Its file is gzipped JSON.
type Backup struct {
	Format    int       `json:"format"`
	ClusterID uint64    `json:"cluster_id"`
	Time      time.Time `json:"time"`
	Revision  int64     `json:"revision"` // of etcd
	Keys      []Key     `json:"changes"`
}

// Key is a key of etcd.
type Key struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
	// Leased is set for a key that belongs to a running process and goes with it.
	Leased bool `json:"leased,omitempty"`
	// Deleted is only in files of earlier versions, which had changes behind the first object.
	Deleted bool `json:"deleted,omitempty"`
}

// New makes a backup of keys that were read at one revision. PD without a cluster has nothing
// worth saving.
func New(keys []Key, revision int64, now time.Time) (*Backup, error) {
	b := &Backup{Format: format, Time: now, Revision: revision}
	b.Keys = slices.DeleteFunc(keys, func(k Key) bool {
		// Regions are here with use-region-storage off only: there can be millions, and the stores
		// report them again.
		return strings.HasPrefix(string(k.Key), "/pd/") && strings.Contains(string(k.Key), "/raft/r/")
	})

	b.ClusterID = Number(b.value(ClusterIDKey))
	if b.value(RaftKey(b.ClusterID)) == nil {
		return nil, errors.New("PD has no cluster yet: there is nothing to save")
	}

	return b, nil
}

// value returns the value of a key, nil if there is none.
func (b *Backup) value(key string) []byte {
	for _, k := range b.Keys {
		if string(k.Key) == key {
			return k.Value
		}
	}

	return nil
}

// Write writes a new file into a directory. Only its owner can read it, because it can hold
// passwords of TiCDC and BR.
func (b *Backup) Write(dir string) (path string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}

	var text bytes.Buffer
	z := gzip.NewWriter(&text)
	if err := errors.Join(json.NewEncoder(z).Encode(b), z.Close()); err != nil {
		return "", err
	}

	name := fmt.Sprintf("pd-%d-%s%s", b.ClusterID, b.Time.UTC().Format(timeInName), suffix)
	path = filepath.Join(dir, name)

	return path, renameio.WriteFile(path, text.Bytes(), 0o600)
}

// Read reads a file to its checksum before it believes any of it.
func Read(path string) (*Backup, error) {
	b, err := read(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	return b, nil
}

func read(path string) (*Backup, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	z, err := gzip.NewReader(file)
	if err != nil {
		return nil, err
	}

	text, err := io.ReadAll(z)
	if err != nil {
		return nil, err
	}

	b := new(Backup)

	keys := make(map[string]Key)
	for d := json.NewDecoder(bytes.NewReader(text)); d.More(); {
		later := Backup{Format: b.Format, ClusterID: b.ClusterID}
		if err := d.Decode(&later); err != nil {
			return nil, err
		}

		for _, k := range later.Keys {
			keys[string(k.Key)] = k
		}

		*b = later
	}

	if b.Format != format || b.ClusterID == 0 {
		return nil, errors.New("not a backup of PD's metadata, or one of a newer ebb")
	}

	b.Keys = nil
	for _, k := range keys {
		if !k.Deleted {
			b.Keys = append(b.Keys, k)
		}
	}

	slices.SortFunc(b.Keys, func(a, b Key) int { return bytes.Compare(a.Key, b.Key) })

	return b, nil
}

const (
	suffix     = ".json.gz"
	timeInName = "20060102T150405.000Z"
)

// File is a backup in a directory, as its name tells.
type File struct {
	Path      string
	ClusterID uint64
	Time      time.Time
}

// List returns the backups in a directory, the oldest first. A directory that does not
// exist has none.
func List(dir string) ([]File, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var files []File
	for _, entry := range entries {
		name, isBackup := strings.CutSuffix(entry.Name(), suffix)
		parts := strings.Split(name, "-")
		if !isBackup || len(parts) != 3 {
			continue
		}

		id, idErr := strconv.ParseUint(parts[1], 10, 64)

		at, timeErr := time.Parse(timeInName, parts[2])
		if cmp.Or(idErr, timeErr) == nil {
			files = append(files, File{filepath.Join(dir, entry.Name()), id, at})
		}
	}

	slices.SortFunc(files, func(a, b File) int { return a.Time.Compare(b.Time) })

	return files, nil
}

// Expire deletes the backups of a cluster that are older than a moment, except the newest one.
func Expire(dir string, clusterID uint64, before time.Time) error {
	files, err := List(dir)
	if err != nil {
		return err
	}

	files = slices.DeleteFunc(files, func(f File) bool { return f.ClusterID != clusterID })
	for len(files) > 1 && files[0].Time.Before(before) {
		err = errors.Join(err, os.Remove(files[0].Path))
		files = files[1:]
	}

	return err
}
