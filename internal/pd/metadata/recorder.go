package metadata

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"ebb/internal/state/pdkeys"
	"ebb/pdclient"
)

const (
	// pollInterval is the time between two reads of etcd's revision, and so the accuracy of a change's time.
	pollInterval = time.Second
	// memberTimeout is the longest wait for one member. A frozen member closes no connection.
	memberTimeout = 3 * time.Second
	// maxDelay is the longest time without contact that does not count as a gap.
	maxDelay = 10 * time.Second
	// checkpointInterval is the time between two writes while the cluster is idle.
	checkpointInterval = time.Minute
	// snapshotRetryDelay is the time between two attempts to save a snapshot.
	snapshotRetryDelay = 5 * time.Second
	// maxLogBytes is the size of the changed keys and values after which a new file is started.
	maxLogBytes = 64 << 20
)

// ErrLocked means that another process saves the changes of the same cluster in the same directory.
var ErrLocked = errors.New("another process is already backing up this cluster to the directory")

var errHistoryReplaced = errors.New("PD was restored or rebuilt")

// Recorder backs up PD's etcd continuously. Each file starts with a snapshot. Every second, the recorder
// reads the current revision, watches etcd up to that revision, and appends the changes to the file.
//
// An open-ended watch could not distinguish an idle cluster from a member that is frozen, partitioned or replaced.
// The read needs a quorum, so it proves up to which moment the backup is complete.
//
// All exported fields are required.
type Recorder struct {
	Dir string
	// Every is the time between two snapshots, and Keep the age at which a file is deleted.
	Every, Keep time.Duration
	// Connect returns a client that is pinned to the cluster. It is called before each snapshot, so that it can
	// find new members. The recorder closes the client.
	Connect func() *pdclient.Client
	Now     func() time.Time
	Sleep   func(context.Context, time.Duration) error
	// Saved is called for each snapshot. Its error is passed to Warnf.
	Saved func(Contents) error
	// Warnf reports failures and gaps. The recorder continues after both.
	Warnf func(format string, args ...any)

	pd      *pdclient.Client
	members []string // client URLs, starting with the one that responded last
	lock    *os.File
	log     *changeLog // nil while there is no file to append to

	complete     time.Time // the backup has all changes up to this moment, except routine ones
	nextSnapshot time.Time // when a snapshot is due
	nextAttempt  time.Time // no snapshot is attempted before this time
	snapshotErr  error     // why the last attempt failed, or nil
	gapReason    string    // why the last file ended early, or ""
	warnedAt     time.Time // zero unless the backup is failing
}

// Run records until ctx ends, and then returns nil. It retries after every failure except ErrLocked.
func (r *Recorder) Run(ctx context.Context) error {
	defer r.close()

	for {
		err := r.step(ctx)
		if errors.Is(err, ErrLocked) {
			return err
		}

		if ctx.Err() == nil {
			r.reportStatus(err)
		}

		if r.Sleep(ctx, pollInterval) != nil {
			return nil // an interrupt is the normal way to stop
		}
	}
}

func (r *Recorder) close() {
	if err := r.flush(); err != nil {
		r.Warnf("%v", err)
	}

	if r.pd != nil {
		r.pd.Close()
	}

	if r.lock != nil {
		r.lock.Close()
	}
}

// reportStatus reports a failure immediately and then every minute, and reports its end.
func (r *Recorder) reportStatus(err error) {
	switch now := r.Now(); {
	case err != nil && now.Sub(r.warnedAt) >= time.Minute:
		r.warnedAt = now
		r.Warnf("%v; retrying", err)

	case err == nil && r.log != nil && !r.warnedAt.IsZero():
		r.warnedAt = time.Time{}
		r.Warnf("the backup is up to date again")
	}
}

// step saves the latest changes, and a snapshot if one is due or the changes cannot be read.
func (r *Recorder) step(ctx context.Context) (err error) {
	// The times in one file must increase, or its moments could not be selected.
	if r.log != nil && isAfter(r.log.readAt, r.Now()) {
		r.Warnf("the clock was set back from %s to %s; starting a new file", FormatTime(r.log.readAt), FormatTime(r.Now()))
		err = r.flush()
		r.log = nil
	}

	if r.log != nil {
		err = r.saveChanges(ctx)
	}

	now := r.Now()
	isDue := r.log == nil || r.log.size > maxLogBytes || !now.Before(r.nextSnapshot) || now.Sub(r.complete) > maxDelay

	if !isDue || ctx.Err() != nil {
		return err
	}

	if !now.Before(r.nextAttempt) {
		if r.snapshotErr = r.saveSnapshot(ctx); r.snapshotErr == nil {
			r.nextAttempt = time.Time{}
			return nil
		}

		r.nextAttempt = r.Now().Add(snapshotRetryDelay)
	}

	return fmt.Errorf("save a snapshot of PD's metadata: %w", r.snapshotErr)
}

func (r *Recorder) saveChanges(ctx context.Context) error {
	err := r.askMembers(func(etcd *pdclient.Etcd) error { return r.poll(ctx, etcd) })
	if err != nil {
		// The checkpoint preserves the last moment of contact, in case PD never returns.
		flushErr := r.flush()

		for _, cause := range []error{pdclient.ErrCompacted, errHistoryReplaced} {
			if errors.Is(err, cause) {
				r.log, r.gapReason = nil, cause.Error()
			}
		}

		return errors.Join(fmt.Errorf("read the changes of PD's metadata: %w", err), flushErr)
	}

	// After an outage, PD can run on an older copy of its data (--force-new-cluster) and reuse revisions. The
	// watch cannot detect that, so only a new snapshot is reliable.
	wasOutOfContact := r.log.readAt.Sub(r.complete) > maxDelay
	if wasOutOfContact {
		r.nextSnapshot = time.Time{}
	}

	if r.log.isUrgent {
		if wasOutOfContact {
			r.log.gap = &Gap{From: r.complete, To: r.log.readAt, Reason: "ebb could not read the changes in time"}
			r.Warnf("%v", r.log.gap)
		}

		return r.flush()
	}

	r.complete = r.log.readAt

	if r.log.readAt.Sub(r.log.savedAt) >= checkpointInterval {
		return r.flush()
	}

	return nil
}

// flush writes the changes that were read since the last record. After a failure, the next file starts with a snapshot.
func (r *Recorder) flush() error {
	if r.log == nil {
		return nil
	}

	if err := r.log.flush(); err != nil {
		r.complete, r.log, r.gapReason = r.log.savedAt, nil, "ebb could not write the changes"

		return fmt.Errorf("save the changes of PD's metadata: %w", err)
	}

	r.complete = r.log.savedAt

	return nil
}

// askMembers calls read for one member after the other, until one responds. A member that fails becomes the last.
func (r *Recorder) askMembers(read func(*pdclient.Etcd) error) error {
	err := errors.New("PD lists no member with a client URL")

	for range len(r.members) {
		err = read(r.pd.Etcd(r.members[0]))
		if err == nil || errors.Is(err, pdclient.ErrCompacted) || errors.Is(err, errHistoryReplaced) {
			break
		}

		r.members = append(r.members[1:], r.members[0])
	}

	return err
}

// refreshMembers reconnects and lists the members. If no endpoint responds, the known members remain in use.
func (r *Recorder) refreshMembers(ctx context.Context) error {
	if r.pd != nil {
		r.pd.Close()
	}

	r.pd = r.Connect()

	if r.members != nil {
		var cancel context.CancelFunc

		ctx, cancel = context.WithTimeout(ctx, memberTimeout)
		defer cancel()
	}

	members, err := r.pd.EtcdMembers(ctx)
	if err != nil {
		if r.members == nil || errors.Is(err, pdclient.ErrOtherCluster) {
			return err
		}

		return nil
	}

	var urls []string
	for _, m := range members {
		urls = append(urls, m.ClientURLs...)
	}

	// A member can list the others although it is cut off from them, so the one that works stays first.
	if r.members != nil {
		if i := slices.Index(urls, r.members[0]); i > 0 {
			urls[0], urls[i] = urls[i], urls[0]
		}
	}

	r.members = urls

	return nil
}

// wallTime returns the time for a record. It has no monotonic reading, because that clock stops while the
// machine is suspended, which would hide a gap.
func (r *Recorder) wallTime() time.Time { return r.Now().Round(0) }

// poll adds all changes up to the current revision to the log, or none.
func (r *Recorder) poll(ctx context.Context, etcd *pdclient.Etcd) error {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()

	mark, revision, err := etcd.Head(ctx, pdkeys.RestoredKey)
	if err != nil {
		return err
	}

	readAt := r.wallTime()

	// A restored PD has the same cluster ID, but its revisions mean something else.
	if revision < r.log.revision || !bytes.Equal(mark, r.log.keys[pdkeys.RestoredKey].Value) {
		return errHistoryReplaced
	}

	changed := make(keySet)

	err = etcd.Watch(ctx, r.log.revision, revision, func(e pdclient.Event) {
		if !isRegionKey(string(e.Key)) {
			changed[string(e.Key)] = Key{Key: e.Key, Value: e.Value, Leased: e.Lease != 0, Deleted: e.Deleted}
		}
	})
	if err != nil {
		return err
	}

	r.log.add(changed, revision, readAt)

	return nil
}

// saveSnapshot starts a new file. After a failure, the current file remains in use.
func (r *Recorder) saveSnapshot(ctx context.Context) error {
	if err := r.refreshMembers(ctx); err != nil {
		return err
	}

	if err := r.flush(); err != nil {
		r.Warnf("%v", err)
	}

	var b *Backup

	err := r.askMembers(func(etcd *pdclient.Etcd) error {
		found, revision, err := etcd.Range(ctx, "\x00", "\x00", 0)
		if err == nil {
			b, err = newSnapshot(r.pd.ClusterID(), found, revision, r.wallTime(), r.pd.ClockLead())
		}

		return err
	})
	if err != nil {
		return err
	}

	if err := r.lockDir(b.ClusterID); err != nil {
		return err
	}

	gap := r.findGap(b)

	if err := Expire(r.Dir, b.ClusterID, b.Time.Add(-r.Keep)); err != nil { // first, because the disk can be full
		r.Warnf("delete old backups: %v", err)
	}

	path := filepath.Join(r.Dir, fileStem(b.ClusterID, b.Time)+logSuffix)
	if err := b.writeFile(path, gap); err != nil {
		return err
	}

	r.log, r.complete, r.nextSnapshot, r.gapReason = newChangeLog(path, b), b.Time, r.Now().Add(r.Every), ""

	if gap != nil {
		r.Warnf("%v", gap)
	}

	if err := r.Saved(b.Contents(path)); err != nil {
		r.Warnf("%v", err)
	}

	return nil
}

// findGap returns the gap between the previous file and a new snapshot, or nil.
func (r *Recorder) findGap(b *Backup) *Gap {
	gap := &Gap{From: r.complete, To: b.Time, Reason: r.gapReason}

	if r.complete.IsZero() {
		gap.From, gap.Reason = r.findPreviousEnd(b.ClusterID), reasonNotRunning
	} else if gap.Reason == "" && gap.To.Sub(gap.From) > maxDelay {
		gap.Reason = "ebb could not read the changes"
	}

	if gap.From.IsZero() || gap.Reason == "" {
		return nil
	}

	return gap
}

const reasonNotRunning = "no continuous backup was running"

// findPreviousEnd returns the last moment that an earlier process recorded in the directory, or the zero time.
func (r *Recorder) findPreviousEnd(clusterID uint64) time.Time {
	paths, _ := List(r.Dir, clusterID) // the write that follows reports an unusable directory

	for _, path := range slices.Backward(paths) {
		if !isLog(path) {
			continue
		}

		f, err := readFile(path)
		if err != nil {
			r.Warnf("%s cannot be used: %v", path, err)
			continue
		}

		if f.damage != nil {
			r.Warnf("%s is damaged after %s: %v", path, FormatTime(f.end()), f.damage)
		}

		return f.end()
	}

	return time.Time{}
}

// lockDir excludes other recorders of the cluster from the directory until the process ends. It locks again
// if the lock file has been deleted.
func (r *Recorder) lockDir(clusterID uint64) error {
	path := filepath.Join(r.Dir, fmt.Sprintf(".lock-%d", clusterID))

	if r.lock != nil {
		held, _ := r.lock.Stat()
		if current, err := os.Stat(path); err == nil && os.SameFile(held, current) {
			return nil
		}

		r.lock.Close()
		r.lock = nil
	}

	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return err
	}

	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()

		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = ErrLocked
		}

		return fmt.Errorf("lock %s: %w", r.Dir, err)
	}

	r.lock = f

	return nil
}
