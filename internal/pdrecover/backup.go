package pdrecover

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

	"ebb/internal/advice"
	"ebb/internal/failure"
	"ebb/internal/metadata"
	"ebb/internal/session"
)

// Backup saves PD's metadata in dir, and deletes the backups there that are older than keep. An empty dir
// selects the default directory. Any other directory is linked from the default one, so that [Restore]
// finds it.
func Backup(ctx context.Context, sess *session.Session, dir string, keep time.Duration) (metadata.Contents, error) {
	defaultDir := sess.Env.MetadataDir()

	if dir != "" {
		if err := linkBackupDir(defaultDir, dir); err != nil && !errors.Is(err, os.ErrExist) {
			sess.Env.Warnf("ebb %s will need %s %s: %v", advice.PDRestore, advice.FlagDir, dir, err)
		}
	}

	return sess.BackUpMetadata(ctx, cmp.Or(dir, defaultDir), keep)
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

	return os.Symlink(dir, filepath.Join(defaultDir, strings.ReplaceAll(dir, "/", "_")))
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
			err = fmt.Errorf("ebb %s has saved to %s, and there is no backup now", advice.PDBackup, target)
		}

		linked, _ := metadata.List(target, clusterID)
		paths = append(paths, linked...)
	}

	slices.SortFunc(paths, func(a, b string) int { return cmp.Compare(filepath.Base(b), filepath.Base(a)) })

	const hint = "name the backup with " + advice.FlagBackup + ", or its directory with " + advice.FlagDir

	switch {
	case err != nil:
		return nil, refuseInconclusive(err, "is it mounted? Otherwise "+hint)

	case len(paths) == 0:
		return nil, failure.InvalidInput.New("no backup of this cluster in "+dir, hint)

	case metadata.ClusterOf(paths[0]) != metadata.ClusterOf(paths[len(paths)-1]):
		return nil, failure.InvalidInput.New(
			"there are backups of several clusters", "choose one with "+advice.FlagBackup+" or "+advice.FlagClusterID)
	}

	return paths, nil
}
