package recovery

import (
	"os"
	"path/filepath"
	"testing"

	"ebb/internal/pd/backup"
)

// A restore that misses a directory would select an older backup without a warning.
func TestFindBackupsInDirectoriesWithSimilarNames(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	defaultDir := filepath.Join(root, "default")

	for dir, name := range map[string]string{
		"ebb_prod": "pd-1-20260101T000000.000Z.json.gz",
		"ebb/prod": "pd-1-20260102T000000.000Z.json.gz",
	} {
		dir = filepath.Join(root, dir)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}

		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}

		for range 2 {
			if err := backup.LinkDir(defaultDir, dir); err != nil {
				t.Fatal(err)
			}
		}
	}

	if paths, err := findBackups(defaultDir, 1); len(paths) != 2 {
		t.Errorf("found %q, %v; want both backups", paths, err)
	}
}
