package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/pd/backup"
	"ebb/internal/pd/metadata"
	"ebb/internal/session"
	"ebb/pdclient"
)

// Backup saves PD's metadata in dir, and deletes the snapshots there that are older than keep. An empty dir
// selects the default directory. Any other directory is linked from the default one, so that [Restore]
// finds it.
func Backup(ctx context.Context, sess *session.Session, dir string, keep time.Duration) (metadata.Contents, error) {
	defer rememberBackupDir(&sess.Env, dir)
	defer warnOfSkew(sess)

	return backup.Save(ctx, sess, cmp.Or(dir, backup.DefaultDir(&sess.Env)), keep)
}

// RecordOptions are the options of [Record].
type RecordOptions struct {
	// Dir and Keep are as in [Backup].
	Dir  string
	Keep time.Duration
	// Every is the time between two snapshots.
	Every time.Duration
	// Open opens the cluster. It is called for each snapshot, because the PD members can change.
	Open func() (*session.Session, error)
	// Saved is called for each snapshot.
	Saved func(metadata.Contents) error
}

// Record saves snapshots of PD's metadata and the changes between them until ctx ends. It returns an error
// only if the cluster cannot be opened at the start, or if another process records it in the same directory.
func Record(ctx context.Context, opts RecordOptions) error {
	sess, err := opts.Open()
	if err != nil {
		return err
	}

	env, isFirst, hasSaved := &sess.Env, true, false

	recorder := metadata.Recorder{
		Dir: cmp.Or(opts.Dir, backup.DefaultDir(env)), Every: opts.Every, Keep: opts.Keep,
		Now: func() time.Time { return sess.Now() }, Sleep: env.Sleep,
		Warnf: func(format string, args ...any) { warnWithHints(env, format, args...) },
		Saved: func(saved metadata.Contents) error {
			if !hasSaved {
				hasSaved = true
				rememberBackupDir(env, opts.Dir)
				warnOfSkew(sess)
			}

			return opts.Saved(saved)
		},
		Connect: func() *pdclient.Client {
			// An empty PD has a temporary cluster ID, which a restore replaces.
			if !hasSaved {
				env.PinnedClusterID.Store(0)
			}

			if isFirst {
				isFirst = false
			} else if reopened, err := opts.Open(); err != nil {
				env.Warnf("%v; using the known PD members", err)
			} else {
				sess = reopened
			}

			return sess.PD
		},
	}

	if err := recorder.Run(ctx); err != nil {
		return failure.Locked.Wrap(err, "stop the other process, or choose another directory with "+advice.FlagDir)
	}

	return nil
}

// warnWithHints prints a warning, and the hints of the errors among its arguments.
func warnWithHints(env *session.Env, format string, args ...any) {
	env.Warnf(format, args...)

	for _, arg := range args {
		if err, ok := arg.(error); ok {
			for _, hint := range failure.Hints(err) {
				env.Hintf("%s", hint)
			}
		}
	}
}

// rememberBackupDir links dir from the default directory, if dir has a backup. [Restore] refuses to continue
// if a linked directory has none.
func rememberBackupDir(env *session.Env, dir string) {
	if paths, _ := metadata.List(dir, 0); len(paths) == 0 {
		return
	}

	if err := linkBackupDir(backup.DefaultDir(env), dir); err != nil {
		env.Warnf("ebb %s will need %s %s: %v", advice.PDRestore, advice.FlagDir, dir, err)
	}
}

// linkBackupDir creates a symbolic link to dir in defaultDir. The name of the link starts with "_".
func linkBackupDir(defaultDir, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(defaultDir, 0o700); err != nil {
		return err
	}

	// Different directories can have the same name, such as /a/b and /a_b.
	for link := filepath.Join(defaultDir, strings.ReplaceAll(dir, "/", "_")); ; link += "_" {
		err := os.Symlink(dir, link)
		if !errors.Is(err, os.ErrExist) {
			return err
		}

		if target, _ := os.Readlink(link); target == dir {
			return nil
		}
	}
}

// findBackups returns the backups of a cluster in dir and its linked directories, newest first. The result
// is not empty. If clusterID is 0, all backups must be of the same cluster. A linked directory without
// backups is an error: it can be an unmounted disk with the newest one.
func findBackups(dir string, clusterID uint64) ([]string, error) {
	paths, err := metadata.List(dir, clusterID)
	links, _ := filepath.Glob(filepath.Join(dir, "_*")) // the pattern is well formed

	for _, link := range links {
		target, _ := os.Readlink(link)
		if all, _ := metadata.List(link, 0); len(all) == 0 && target != "" {
			err = fmt.Errorf("ebb %s saved backups to %s, but that directory now has none", advice.PDBackup, target)
		}

		linked, _ := metadata.List(target, clusterID)
		paths = append(paths, linked...)
	}

	slices.SortFunc(paths, func(a, b string) int { return cmp.Compare(filepath.Base(b), filepath.Base(a)) })

	const hint = "specify the backup with " + advice.FlagBackup + ", or its directory with " + advice.FlagDir

	switch {
	case err != nil:
		return nil, refuseInconclusive(err, "mount the directory, or "+hint)

	case len(paths) == 0:
		return nil, failure.InvalidInput.New("no backup of this cluster in "+dir, hint)

	case metadata.ClusterOf(paths[0]) != metadata.ClusterOf(paths[len(paths)-1]):
		return nil, failure.InvalidInput.New(
			"found backups of several clusters", "choose one with "+advice.FlagBackup+" or "+advice.FlagClusterID)
	}

	return paths, nil
}
