package metadata

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"ebb/internal/state/pdkeys"
)

// Point is the state of PD's metadata at one moment, and the changes that the backups contain after that moment.
type Point struct {
	// Backup has the keys at the moment. IDs, timestamps and GC safe points have their latest known values.
	*Backup
	// File is the path of the backup that has the moment.
	File string
	// Moment is the requested time, or the end of File if that is earlier.
	Moment time.Time
	// End is the latest moment up to which any of the backups is known to be complete.
	End time.Time
	// Later lists the changes and gaps after Moment, oldest first.
	Later []Change
	// Damage describes the files that could not be read completely.
	Damage []error
}

// MomentError means that the backups do not have the requested moment.
type MomentError struct {
	Err error
	// Before and After are the nearest moments that can be restored. Each is zero if there is none.
	Before, After time.Time
	// IsTooEarly is set if the moment precedes all backups.
	IsTooEarly bool
}

func (e *MomentError) Error() string { return e.Err.Error() }
func (e *MomentError) Unwrap() error { return e.Err }

// FindPoint returns the state at the moment until, or the latest state if until is zero. paths are the files
// of one cluster, in any order. If only is not empty, the state is taken from that file, and paths
// contribute only later changes. Errors match *MomentError.
func FindPoint(paths []string, only string, until time.Time) (*Point, error) {
	paths = slices.SortedFunc(slices.Values(paths), func(a, b string) int {
		return cmp.Compare(filepath.Base(a), filepath.Base(b))
	})

	if len(paths) == 0 && only == "" {
		return nil, &MomentError{Err: errors.New("there is no backup")}
	}

	s := &search{until: until}

	if only != "" {
		s.read(only)
	} else {
		s.readCandidates(paths)
	}

	if err := s.check(); err != nil {
		return nil, err
	}

	p := &Point{Backup: s.best.replay(until), File: s.best.path, Moment: s.reach(s.best), Damage: s.damage}
	walk := newTimeline(p, s.best)

	for _, f := range slices.Backward(s.files) {
		walk.add(f)
	}

	for _, path := range findLaterFiles(paths, p) {
		if !slices.Contains(s.tried, path) {
			walk.addPath(path)
		}
	}

	return p, nil
}

// findLaterFiles returns the files that start after a point, preceded by the continuous backup that can span it.
func findLaterFiles(sorted []string, p *Point) (later []string) {
	for _, path := range sorted {
		switch {
		case ClusterOf(path) != p.ClusterID:
		case isAfter(startOf(path), p.Moment):
			later = append(later, path)
		case isLog(path):
			later = []string{path}
		}
	}

	return later
}

// search finds the file that comes closest to a moment.
type search struct {
	until time.Time

	tried []string
	files []*backupFile // that start no later than until, newest first
	best  *backupFile
	next  time.Time // the start of the first file after until, or zero

	damage []error
	// lostUntil is the latest time at which a damaged file may have been written.
	lostUntil time.Time
}

// readCandidates reads the newest usable file that starts no later than the moment. A continuous backup can
// start before that file and end after it, so the newest one of each directory is read too.
func (s *search) readCandidates(paths []string) {
	hasLog := make(map[string]bool)

	for _, path := range slices.Backward(paths) {
		switch dir := filepath.Dir(path); {
		case isAfter(startOf(path), s.until):
			s.next = startOf(path)

		case s.best == nil, isLog(path) && !hasLog[dir], s.canBeLatest(path):
			if s.read(path) && isLog(path) {
				hasLog[dir] = true
			}
		}
	}
}

// canBeLatest reports whether a file with an earlier name can still be later than the best one. That happens
// if the best file was named by a clock that was ahead, and has since been corrected.
func (s *search) canBeLatest(path string) bool {
	return s.until.IsZero() && !s.best.pdTime.IsZero() && startOf(path).After(s.best.pdTime.Add(-maxDelay))
}

// isBetter reports whether f comes at least as close to the moment as the best file.
func (s *search) isBetter(f *backupFile) bool {
	switch {
	case s.best == nil, s.until.IsZero() && f.supersedes(s.best):
		return true
	case s.until.IsZero() && s.best.supersedes(f):
		return false
	}

	return !s.reach(f).Before(s.reach(s.best))
}

// read considers a file, and reports whether it has a usable snapshot.
func (s *search) read(path string) bool {
	s.tried = append(s.tried, path)

	f, err := readFile(path)
	if err != nil {
		s.addDamage(path, fmt.Errorf("%s cannot be used: %w", path, err))
		return false
	}

	if start := f.records[0].Time; isAfter(start, s.until) {
		s.next = start
		return true
	}

	if f.damage != nil {
		s.addDamage(path, f.describeDamage())
	}

	s.files = append(s.files, f)

	if s.isBetter(f) {
		s.best = f
	}

	return true
}

func (f *backupFile) describeDamage() error {
	return fmt.Errorf("%s is damaged after %s: %w", f.path, FormatTime(f.end()), f.damage)
}

func (s *search) addDamage(path string, err error) {
	s.damage = append(s.damage, err)

	written := startOf(path)
	if info, err := os.Stat(path); err == nil && info.ModTime().After(written) {
		written = info.ModTime()
	}

	if written.After(s.lostUntil) {
		s.lostUntil = written
	}
}

// reach returns the latest moment of a file that is not after the requested one.
func (s *search) reach(f *backupFile) time.Time {
	if isAfter(f.end(), s.until) {
		return s.until
	}

	return f.end()
}

// check returns a *MomentError unless the best file has the moment.
func (s *search) check() error {
	if s.best == nil {
		if s.damage != nil {
			return &MomentError{Err: errors.Join(s.damage...), After: s.next}
		}

		return &MomentError{
			Err:   fmt.Errorf("%s is before the first backup, which starts at %s", FormatTime(s.until), FormatTime(s.next)),
			After: s.next, IsTooEarly: true,
		}
	}

	end := s.best.end()
	isBeyond := s.until.IsZero() || isAfter(s.until, end)

	switch {
	case !isBeyond:
		for _, r := range s.best.records {
			if r.Gap != nil && isAfter(s.until, r.Gap.From) && isAfter(r.Gap.To, s.until) {
				return s.newGapError(r.Gap)
			}
		}

	case s.best.damage != nil, s.lostUntil.After(end):
		err := fmt.Errorf("%w; the last moment that can be restored is %s", errors.Join(s.damage...), FormatTime(end))

		return &MomentError{Err: err, Before: end, After: s.next}

	case s.until.IsZero():

	case s.next.IsZero():
		err := fmt.Errorf("the backup is known to be complete only up to %s, not %s", FormatTime(end), FormatTime(s.until))

		return &MomentError{Err: err, Before: end}

	case s.next.Sub(end) > maxDelay:
		return s.newGapError(&Gap{From: end, To: s.next, Reason: "no changes were recorded"})
	}

	return nil
}

func (s *search) newGapError(gap *Gap) error {
	return &MomentError{Err: fmt.Errorf("%s cannot be restored: %v", FormatTime(s.until), gap), Before: gap.From, After: gap.To}
}

// timeline follows the backups after a Point. It lists the changes, and advances the keys that must never
// return to an earlier value.
type timeline struct {
	point *Point
	base  *backupFile // the file that has the point
	keys  keySet      // the state at point.End
}

func newTimeline(p *Point, base *backupFile) *timeline {
	t := &timeline{point: p, base: base, keys: make(keySet)}
	t.keys.apply(p.Keys)
	p.End = p.Moment

	return t
}

func (t *timeline) addPath(path string) {
	f, err := readFile(path)
	if err != nil {
		t.point.Damage = append(t.point.Damage, fmt.Errorf("%s cannot be used: %w", path, err))
		return
	}

	if f.damage != nil {
		t.point.Damage = append(t.point.Damage, f.describeDamage())
	}

	t.add(f)
}

// add follows the records of a file that are later than all earlier ones. Files can overlap.
func (t *timeline) add(f *backupFile) {
	p := t.point
	if f.records[0].ClusterID != p.ClusterID || !isAfter(f.end(), p.End) || t.base.supersedes(f) {
		return
	}

	keys, isFirst := make(keySet), true

	for i, r := range f.records {
		keys.apply(r.Keys)

		if !isAfter(r.Time, p.End) {
			continue
		}

		changed, gap := r.Keys, r.Gap
		if isFirst {
			changed, isFirst = t.keys.diff(keys), false
		}

		if i == 0 && gap == nil && r.Time.Sub(p.End) > maxDelay {
			gap = &Gap{From: p.End, To: r.Time, Reason: reasonNotRunning}
		}

		before := r.Time.Add(-time.Millisecond)
		if i == 0 || gap != nil {
			before = p.End
		}

		if gap != nil {
			p.Later = append(p.Later, Change{Before: before, Text: gap.String()})
		}

		t.apply(changed, before)
		p.End = r.Time
	}

	p.advance(t.keys, p.End)
	p.ClockLead = f.records[0].ClockLead
}

func (t *timeline) apply(changed []Key, before time.Time) {
	for _, k := range changed {
		key := string(k.Key)
		old := t.keys.durable(key)
		t.keys.apply([]Key{k})

		if text := describeChange(shortName(t.point.ClusterID, key), old, t.keys.durable(key)); text != "" {
			t.point.Later = append(t.point.Later, Change{Before: before, Text: text})
		}
	}
}

// diff returns the changes that turn s into other.
func (s keySet) diff(other keySet) []Key {
	changed := make(keySet)

	for key, k := range s {
		if _, ok := other[key]; !ok {
			changed[key] = Key{Key: k.Key, Deleted: true}
		}
	}

	for key, k := range other {
		if !isSameKey(s.durable(key), other.durable(key)) {
			changed[key] = k
		}
	}

	return changed.sorted()
}

var (
	// counterKeys hold big-endian numbers below which PD has allocated IDs or timestamps.
	counterKeys = append([]string{"C/alloc_id", "C/keyspaces/alloc_id", "C/raft/external_timestamp"}, timestampKeys...)
	// safePointKeys describe the data that TiKV has already garbage-collected, which no restore brings back.
	safePointKeys = []string{
		"C/gc/safe_point", "C/keyspaces/gc_safe_point/",
		"/tidb/store/gcworker/saved_safe_point", "/keyspaces/tidb/*/tidb/store/gcworker/saved_safe_point",
	}
	// gcKeys are the other keys of GC, such as the safe points of services, which come and go.
	gcKeys = []string{"C/gc/", "C/keyspaces/service_safe_point/", "/tidb/store/gcworker/"}
)

// advance takes the counters and the GC safe points from a later state, which was read at the given time.
func (b *Backup) advance(later keySet, at time.Time) {
	keys := make(keySet)
	keys.apply(b.Keys)

	for _, k := range keys.diff(later) {
		key := string(k.Key)

		switch name := shortName(b.ClusterID, key); {
		case matches(name, counterKeys...):
			if pdkeys.DecodeUint64(k.Value) > pdkeys.DecodeUint64(keys[key].Value) {
				keys[key] = k
			}

		// A PD that pd-recover has rebuilt lacks the safe point, or has a lower one.
		case matches(name, safePointKeys...):
			if parseSafePoint(name, k.Value) > parseSafePoint(name, keys[key].Value) {
				keys[key] = k
			}

		case matches(name, gcKeys...):
			keys.apply([]Key{k})
		}
	}

	b.Keys, b.countersAt = keys.sorted(), at
}

// parseSafePoint decodes the value of one of safePointKeys, or returns 0. PD saves the cluster's safe point as
// hexadecimal text and a keyspace's as JSON. TiDB saves decimal text.
func parseSafePoint(name string, value []byte) uint64 {
	var keyspace struct {
		SafePoint uint64 `json:"safe_point"`
	}

	if json.Unmarshal(value, &keyspace) == nil {
		return keyspace.SafePoint
	}

	base := 10
	if name == "C/gc/safe_point" {
		base = 16
	}

	n, _ := strconv.ParseUint(string(value), base, 64)

	return n
}
