package file

import (
	"os"
	"path/filepath"
	"strings"
	"time"
)

// InvalidError is returned for a file that can be read, but is no valid topology.
type InvalidError struct {
	Path string
	Err  error
}

func (e *InvalidError) Error() string { return e.Err.Error() }
func (e *InvalidError) Unwrap() error { return e.Err }

// LatestBackup returns the newest backup of a topology file that is valid and names a PD, and
// when it was written. It returns nil if there is none. tiup and ebb make a backup before each edit.
func LatestBackup(path string) (latest *File, written time.Time) {
	dir, ext := filepath.Dir(path), filepath.Ext(path)
	stem := strings.TrimSuffix(filepath.Base(path), ext)

	// A path that is no valid pattern has no backups that can be found.
	ofTiup, _ := filepath.Glob(filepath.Join(dir, backupDir, stem+"-*"+ext))
	beside, _ := filepath.Glob(filepath.Join(dir, stem+"-*"+ext+backupSuffix))

	for _, name := range append(ofTiup, beside...) {
		info, err := os.Stat(name)
		if err != nil || info.ModTime().Before(written) {
			continue
		}

		if f, err := Load(name); err == nil && len(f.Topology.PDEndpoints()) > 0 {
			latest, written = f, info.ModTime()
		}
	}

	return latest, written
}
