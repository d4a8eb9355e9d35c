package session

import (
	"context"
	"path/filepath"
	"time"

	"ebb/internal/pd/metadata"
)

// backupTimeout bounds BackUpBeforeChange.
const backupTimeout = 30 * time.Second

// MetadataDir returns the default directory for backups of PD's metadata.
func (e *Env) MetadataDir() string { return filepath.Join(e.StateDir, "metadata") }

// BackUpMetadata saves the keys of PD's etcd to a new file in dir. It first deletes snapshots older than
// keep, because the disk can be full.
func (sess *Session) BackUpMetadata(
	ctx context.Context, dir string, keep time.Duration,
) (saved metadata.Contents, err error) {
	b, err := metadata.Take(ctx, sess.PD, sess.Now)
	if err != nil {
		return saved, err
	}

	if err := metadata.ExpireSnapshots(dir, b.ClusterID, b.Time.Add(-keep)); err != nil {
		sess.Env.Warnf("delete old backups: %v", err)
	}

	path, err := b.Write(dir)

	return b.Contents(path), err
}

// BackUpBeforeChange saves PD's metadata before an irreversible step. A failure is only a warning,
// because the safety of the step does not depend on the backup.
func (sess *Session) BackUpBeforeChange(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()

	if _, err := sess.BackUpMetadata(ctx, sess.Env.MetadataDir(), 90*24*time.Hour); err != nil {
		sess.Env.Warnf("PD's metadata was not saved before this change: %v", err)
	}
}
