package metadata

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"ebb/internal/state/pdkeys"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// A backup file is a sequence of JSON records: a snapshot, and then the changes since the previous record.
// Each record is a gzip member with its own checksum, so a damaged record leaves the earlier ones usable,
// and zcat prints them all. A record ends at a revision of etcd, and therefore never splits a transaction.

// record is a snapshot, or the keys that have changed. Format, ClusterID and ClockLead are set only in a snapshot.
type record struct {
	Format    int    `json:"format,omitempty"`
	ClusterID uint64 `json:"cluster_id,omitempty"`
	// ClockLead is [Backup.ClockLead], in nanoseconds.
	ClockLead time.Duration `json:"clock_lead,omitempty"`
	// Time is the time on PD's clock just after etcd reported Revision as its latest.
	Time     time.Time `json:"time"`
	Revision int64     `json:"revision"`
	// Previous is the revision of the record before this one.
	Previous int64 `json:"previous,omitempty"`
	Gap      *Gap  `json:"gap,omitempty"`
	Keys     []Key `json:"changes"`
}

// Gap is a period for which the backup has only the states at both ends.
type Gap struct {
	From   time.Time `json:"from"`
	To     time.Time `json:"to"`
	Reason string    `json:"reason"`
}

func (g *Gap) String() string {
	return fmt.Sprintf("the backup has a gap from %s to %s (%s)", FormatTime(g.From), FormatTime(g.To), g.Reason)
}

// FormatTime formats a moment as RFC 3339 in the local zone. Moments are compared in milliseconds, so the
// result selects exactly this moment again.
func FormatTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000Z07:00") }

// isAfter reports whether t is later than limit, in milliseconds. A zero limit means no limit.
func isAfter(t, limit time.Time) bool { return !limit.IsZero() && t.UnixMilli() > limit.UnixMilli() }

// encode returns a record as one gzip member.
func (r *record) encode() ([]byte, error) {
	var member bytes.Buffer

	z := gzip.NewWriter(&member)
	if err := json.NewEncoder(z).Encode(r); err != nil {
		return nil, err
	}

	if err := z.Close(); err != nil {
		return nil, err
	}

	return member.Bytes(), nil
}

// appendTo appends a record to an existing file and syncs it. It removes a partial record after a failure.
func (r *record) appendTo(path string) error {
	member, err := r.encode()
	if err != nil {
		return err
	}

	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}

	if _, err := f.Write(member); err != nil {
		return errors.Join(err, f.Truncate(info.Size()))
	}

	return f.Sync()
}

// keySet is the contents of etcd, by key.
type keySet map[string]Key

func (s keySet) apply(keys []Key) {
	for _, k := range keys {
		if k.Deleted {
			delete(s, string(k.Key))
		} else {
			s[string(k.Key)] = k
		}
	}
}

func (s keySet) sorted() []Key {
	return lists.Map(slices.Sorted(maps.Keys(s)), func(name string) Key { return s[name] })
}

// backupFile is the intact part of a file.
type backupFile struct {
	path    string
	records []record // at least the snapshot
	damage  error    // why the rest of the file cannot be read; nil if there is no rest
	// pdTime is the latest timestamp that PD had saved. Unlike the local clock, it never decreases.
	pdTime time.Time
}

// supersedes reports whether f ends later than other according to PD, regardless of the local clock.
func (f *backupFile) supersedes(other *backupFile) bool {
	return f.pdTime.After(other.pdTime) &&
		f.records[len(f.records)-1].Revision > other.records[len(other.records)-1].Revision
}

// end returns the last moment up to which the file is known to be complete.
func (f *backupFile) end() time.Time { return f.records[len(f.records)-1].Time }

// replay returns the state at a moment, or the last state if until is zero.
func (f *backupFile) replay(until time.Time) *Backup {
	b, keys := &Backup{ClusterID: f.records[0].ClusterID}, make(keySet)
	b.ClockLead = f.records[0].ClockLead

	for _, r := range f.records {
		if isAfter(r.Time, until) {
			break
		}

		b.Time, b.Revision = r.Time, r.Revision
		keys.apply(r.Keys)
	}

	b.Keys = keys.sorted()

	return b
}

// maxBackupBytes limits the decompressed size of a backup. Regions are not saved, so the backup of a large
// cluster has some megabytes.
const maxBackupBytes = 1 << 30

var errNoBackup = errors.New("it is not a backup of PD's metadata, or it is from an incompatible version of ebb")

func readFile(path string) (*backupFile, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	f, err := decode(data, maxBackupBytes)
	if err != nil {
		return nil, err
	}

	f.path = path

	for _, r := range f.records {
		for _, k := range r.Keys {
			if matches(shortName(f.records[0].ClusterID, string(k.Key)), timestampKeys...) && pdkeys.Timestamp(k.Value).After(f.pdTime) {
				f.pdTime = pdkeys.Timestamp(k.Value)
			}
		}
	}

	return f, nil
}

// decode parses a file that has at most limit bytes when it is decompressed. It returns an error only if the
// snapshot is unusable.
func decode(data []byte, limit int64) (*backupFile, error) {
	f, d := new(backupFile), &decompressor{rest: data, limit: limit}

	for len(d.rest) > 0 || len(f.records) == 0 {
		offset := len(data) - len(d.rest)

		text, err := d.next()
		if err == nil {
			err = f.parse(text)
		}

		switch {
		case err == nil:
			continue
		case len(f.records) == 0:
			return nil, err
		case errors.Is(err, io.ErrUnexpectedEOF):
			f.damage = fmt.Errorf("the record at byte %d is incomplete, as after a crash or a partial copy", offset)
		default:
			f.damage = fmt.Errorf("the record at byte %d is corrupt: %w", offset, err)
		}

		break
	}

	return f, nil
}

// parse adds the record of one gzip member.
func (f *backupFile) parse(text []byte) error {
	var r record

	err := json.Unmarshal(text, &r)

	switch n := len(f.records); {
	case err != nil, n == 0 && r.Format != format:
		return errNoBackup
	case n > 0 && (r.Format != 0 || r.Previous != f.records[n-1].Revision):
		return fmt.Errorf("it does not follow revision %d", f.records[n-1].Revision)
	}

	f.records = append(f.records, r)

	return nil
}

// decompressor reads the gzip members of a file, up to a total size.
type decompressor struct {
	z           gzip.Reader
	rest        []byte
	size, limit int64
}

// next returns the contents of the next member. It first measures them and verifies their checksum, so that
// a member that is too large takes no memory.
func (d *decompressor) next() ([]byte, error) {
	source := bytes.NewReader(d.rest)
	if err := d.z.Reset(source); err != nil {
		return nil, err
	}

	d.z.Multistream(false)

	size, err := io.Copy(io.Discard, io.LimitReader(&d.z, d.limit-d.size+1))
	if err != nil {
		return nil, err
	}

	if d.size += size; d.size > d.limit {
		return nil, fmt.Errorf("it is not a backup of PD's metadata: it decompresses to more than %s",
			humanize.FormatBytes(uint64(d.limit)))
	}

	end := len(d.rest) - source.Len()
	if err := d.z.Reset(bytes.NewReader(d.rest[:end])); err != nil {
		return nil, err
	}

	d.rest = d.rest[end:]

	return io.ReadAll(&d.z)
}
