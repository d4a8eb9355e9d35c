package recovery

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/pd/metadata"
)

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
