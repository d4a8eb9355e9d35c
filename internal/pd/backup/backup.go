// Package backup saves the metadata of an open cluster's PD to a file, on request or before an irreversible step.
// Package metadata defines the files, and package recovery restores them.
package backup

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"ebb/internal/pd/metadata"
	"ebb/internal/session"
)

// beforeChangeTimeout bounds [Automatic.SaveBeforeChange].
const beforeChangeTimeout = 30 * time.Second

// DefaultDir returns the default directory for backups of PD's metadata.
func DefaultDir(env *session.Env) string { return filepath.Join(env.StateDir, "metadata") }

// Save saves PD's metadata in dir, and deletes the snapshots there that are older than keep. An empty dir
// selects the default directory. Any other directory is linked from the default one, so that a restore
// finds it.
func Save(ctx context.Context, sess *session.Session, dir string, keep time.Duration) (metadata.Contents, error) {
	defer rememberDir(&sess.Env, dir)
	defer warnOfSkew(sess)

	return saveSnapshot(ctx, sess, cmp.Or(dir, DefaultDir(&sess.Env)), keep)
}

// saveSnapshot saves the keys of PD's etcd to a new file in dir. It first deletes snapshots older than
// keep, because the disk can be full.
func saveSnapshot(ctx context.Context, sess *session.Session, dir string, keep time.Duration) (saved metadata.Contents, err error) {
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

// Automatic makes the backups that the reconciler requests. It keeps them for 90 days in [DefaultDir].
type Automatic struct{}

// Dir returns [DefaultDir].
func (Automatic) Dir(env *session.Env) string { return DefaultDir(env) }

// SaveBeforeChange saves PD's metadata before an irreversible step. A failure is only a warning,
// because the safety of the step does not depend on the backup.
func (Automatic) SaveBeforeChange(ctx context.Context, sess *session.Session) {
	ctx, cancel := context.WithTimeout(ctx, beforeChangeTimeout)
	defer cancel()

	if _, err := saveSnapshot(ctx, sess, DefaultDir(&sess.Env), 90*24*time.Hour); err != nil {
		sess.Env.Warnf("PD's metadata was not saved before this change: %v", err)
	}
}
