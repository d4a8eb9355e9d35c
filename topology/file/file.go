// Package file reads topology files and the files of a tiup cluster. It replaces a file so
// that a crash, a full disk or a second writer never leaves half of it.
package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"

	"ebb/internal/shellword"
	"ebb/topology"
)

// The names of tiup's files. scaleOutLock is the only lock of tiup: it exists between the
// two stages of a scale-out and has the nodes that are being added. The second stage reads
// the meta.yaml when it begins and writes it when it ends, so an edit in between would be
// lost.
const (
	metaName     = "meta.yaml"
	scaleOutLock = ".scale-out.yaml"
)

// The reasons why a file is not written. They are returned wrapped.
var (
	ErrChanged  = errors.New("the file has changed since it was read")
	ErrLocked   = errors.New("another process is writing it")
	ErrScaleOut = errors.New("tiup is in the middle of a scale-out")
)

// File is a topology file as it was when it was read.
type File struct {
	// Path has symbolic links resolved, so that writing replaces the file and not the link.
	Path     string
	Data     []byte
	Topology *topology.Topology // what Data says

	// SSHKey is where tiup keeps the SSH key of the cluster, also in a copy of its directory.
	SSHKey string

	// TLS are the paths of the client certificate that tiup made for the cluster; "" if the
	// file was given by path.
	TLS struct{ CA, Cert, Key string }

	// clusterDir is the directory of the tiup cluster whose meta.yaml this is; "" for other files.
	clusterDir string
}

// InvalidError is returned for a file that can be read, but is no valid topology.
type InvalidError struct {
	error
	Path string
}

// Load reads a topology.yaml or meta.yaml.
func Load(path string) (*File, error) {
	data, err := os.ReadFile(path)
	resolved, linkErr := filepath.EvalSymlinks(path)

	if err = cmp.Or(err, linkErr); err != nil {
		return nil, fmt.Errorf("read topology: %w", err)
	}

	t, err := topology.Parse(path, data)
	if err != nil {
		return nil, &InvalidError{err, resolved}
	}

	dir := filepath.Dir(resolved)
	f := &File{Path: resolved, Data: data, Topology: t, SSHKey: dir + "/ssh/id_rsa"}

	if t.Meta && filepath.Base(resolved) == metaName && filepath.Base(filepath.Dir(dir)) == "clusters" {
		f.clusterDir = dir
	}

	return f, nil
}

// LoadCluster reads the meta.yaml of a cluster that tiup manages from this machine. Where tiup has
// no such cluster, name can also be a file.
func LoadCluster(name string) (*File, error) {
	names, err := ClusterNames()
	if !slices.Contains(names, name) {
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			return Load(name)
		}

		advice := "tiup has no clusters here: name a topology file, or set TIUP_HOME"
		if names != nil {
			advice = "clusters of this tiup: " + strings.Join(names, ", ")
		}

		err = cmp.Or(err, errors.New("there is no such file, and tiup has no cluster of that name"))

		return nil, &topology.FixableError{Err: fmt.Errorf("find cluster %q: %w", name, err), Advice: advice}
	}

	dir := filepath.Join(clustersDir("cluster"), name)

	f, err := Load(filepath.Join(dir, metaName))
	if err != nil {
		return nil, err
	}

	f.Topology.ClusterName = name
	f.clusterDir, f.SSHKey = dir, dir+"/ssh/id_rsa" // even if the meta.yaml is a link

	if f.Topology.Global.EnableTLS {
		f.TLS.CA, f.TLS.Cert, f.TLS.Key = dir+"/tls/ca.crt", dir+"/tls/client.crt", dir+"/tls/client.pem"
	}

	return f, nil
}

// clustersDir is where a component of tiup keeps its clusters: below $TIUP_HOME, which tiup also
// sets for the programs that it starts, or ~/.tiup.
func clustersDir(component string) string {
	home := cmp.Or(os.Getenv("TIUP_HOME"), os.Getenv("HOME")+"/.tiup")

	return filepath.Join(home, "storage", component, "clusters")
}

// clusterFiles returns the files with some names in all clusters of a component. It includes a file
// that cannot be read: the caller gets the error when it opens it.
func clusterFiles(component string, names ...string) (paths []string, err error) {
	if os.Getenv("TIUP_HOME")+os.Getenv("HOME") == "" {
		return nil, errors.New("find tiup home: neither TIUP_HOME nor HOME is set")
	}

	entries, err := os.ReadDir(clustersDir(component))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list tiup clusters: %w", err)
	}

	for _, e := range entries {
		for _, name := range names {
			path := filepath.Join(clustersDir(component), e.Name(), name)

			_, err := os.Stat(path)
			if e.Name()[0] != '.' && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
				paths = append(paths, path)
			}
		}
	}

	return paths, nil
}

// ClusterNames returns the clusters of tiup, sorted. There are none if tiup was never used.
func ClusterNames() (names []string, err error) {
	paths, err := clusterFiles("cluster", metaName)
	for _, path := range paths {
		names = append(names, filepath.Base(filepath.Dir(path)))
	}

	return names, err
}

// Tenants returns the files of tiup that say what else runs on the hosts of its clusters:
// the meta.yaml of each cluster, including DM clusters, and the nodes that an unfinished
// scale-out is adding.
func Tenants() ([]string, error) {
	own, err := clusterFiles("cluster", metaName, scaleOutLock)
	dm, dmErr := clusterFiles("dm", metaName, scaleOutLock)

	return append(own, dm...), cmp.Or(err, dmErr)
}

// CheckScaleOut returns ErrScaleOut if tiup holds its lock, and another error if that is unknown.
// Only the meta.yaml of a cluster can have a lock.
func (f *File) CheckScaleOut() error {
	name, lock := filepath.Base(f.clusterDir), filepath.Join(f.clusterDir, scaleOutLock)

	switch _, err := os.Lstat(lock); {
	case f.clusterDir == "", errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("look for tiup's lock: %w", err)
	}

	return &topology.FixableError{
		Err: fmt.Errorf("cluster %s: %w", name, ErrScaleOut),
		Advice: fmt.Sprintf("finish it first: tiup cluster scale-out %s --stage2; until then there is %s",
			shellword.Quote(name), lock),
	}
}

// Reload takes what is in the file now, whatever has changed since it was read.
func (f *File) Reload() error {
	now, err := Load(f.Path)
	if err == nil {
		f.take(now.Data, now.Topology)
	}

	return err
}

func (f *File) take(data []byte, t *topology.Topology) {
	t.ClusterName = f.Topology.ClusterName
	f.Data, f.Topology = data, t
}

// Follow reads the file again. It returns nil if the file can be written, or else the error
// that Write would return. Call it before an edit, and before other changes that need the
// file written afterwards.
//
// A colleague may have marked or removed other nodes meanwhile. Any other change may be one
// that the caller has not reckoned with, such as a new node in a directory that is about to
// be deleted: that is ErrChanged.
func (f *File) Follow() error {
	if now, err := Load(f.Path); err == nil && now.Topology.OnlyLacks(f.Topology) {
		f.take(now.Data, now.Topology)
	}

	return f.locked(func() error { return f.put(f.Path, nil) })
}

// Write replaces the text of the file and returns the path of the backup, which has now in its name.
// Afterwards f has the new text.
//
// The backup of a meta.yaml is in the directory backup/ of the cluster, named as tiup
// names its own. The backup of any other file is beside it, with the suffix ".bak".
func (f *File) Write(edited []byte, now time.Time) (backup string, err error) {
	parsed, err := topology.Parse(f.Path, edited)
	if err != nil {
		return "", fmt.Errorf("write %s: the new text is not a topology: %w", f.Path, err)
	}

	err = f.locked(func() error {
		backup = f.newBackup(now)

		if err := cmp.Or(os.MkdirAll(filepath.Dir(backup), 0o755), f.put(backup, f.Data)); err != nil {
			return fmt.Errorf("back up: %w", err)
		}

		err := f.put(f.Path, edited)
		if err != nil && f.unchanged() == nil { // each further try would leave another copy
			_ = os.Remove(backup)
		}

		return err
	})
	if err != nil {
		return "", err
	}

	f.take(edited, parsed)

	return backup, nil
}

// newBackup returns a path for a backup that no file has.
func (f *File) newBackup(now time.Time) string {
	backup, ofTiup := backupNames(f.Path, now.Format(time.RFC3339Nano))
	if f.clusterDir != "" {
		backup = filepath.Join(f.clusterDir, "backup", filepath.Base(ofTiup))
	}

	if _, err := os.Lstat(backup); err == nil {
		return f.newBackup(now.Add(time.Nanosecond))
	}

	return backup
}

// backupNames returns the paths of a backup beside a file, and of one in tiup's place.
func backupNames(path, stamp string) (beside, ofTiup string) {
	dir, base := filepath.Split(path)
	ext := filepath.Ext(base)
	name := strings.TrimSuffix(base, ext) + "-" + stamp + ext

	return dir + name + ".bak", dir + "backup/" + name
}

// LatestBackup returns the newest backup of a topology file that is valid and names a PD, and
// when it was written. It returns nil if there is none. tiup and ebb make a backup before each edit.
func LatestBackup(path string) (latest *File, written time.Time) {
	beside, ofTiup := backupNames(path, "*")

	for _, pattern := range []string{ofTiup, beside} {
		names, _ := filepath.Glob(pattern) // a path that is no valid pattern has none

		for _, name := range names {
			info, err := os.Stat(name)
			if err != nil || info.ModTime().Before(written) {
				continue
			}

			if f, err := Load(name); err == nil && f.Topology.PDEndpoints() != nil {
				latest, written = f, info.ModTime()
			}
		}
	}

	return latest, written
}

// locked calls write while the file is locked against other ebb processes, unless it has changed
// since it was read. tiup ignores this lock: if it has read the file before and writes it later,
// the edit is lost.
//
// The lock is on the file itself. A separate one would stay behind in tiup's directory, owned by
// the user who came first.
func (f *File) locked(write func() error) (err error) {
	if err := f.CheckScaleOut(); err != nil {
		return err
	}

	defer func() {
		if err != nil {
			err = fmt.Errorf("write %s: %w", f.Path, err)
		}
	}()

	held, err := os.OpenFile(f.Path, os.O_RDWR, 0) // NFS locks only a file that is open for writing
	if errors.Is(err, fs.ErrNotExist) {
		return ErrChanged
	} else if err != nil {
		return err
	}
	defer held.Close()

	err = syscall.Flock(int(held.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	} else if err != nil {
		return err
	}

	// Closing is not enough: a process that is being started at this moment has a copy of the open file.
	defer syscall.Flock(int(held.Fd()), syscall.LOCK_UN) //nolint:errcheck // closing does the rest

	// If another process has replaced the file while it had the lock, ours is on the old file.
	// So read the path again.
	if err := f.unchanged(); err != nil {
		return err
	}

	return write()
}

// unchanged returns nil if the file still has the text that was read.
func (f *File) unchanged() error {
	if data, err := os.ReadFile(f.Path); !bytes.Equal(data, f.Data) {
		return cmp.Or(err, ErrChanged)
	}

	return nil
}

// put replaces a file in one step, with the mode and the owner of the topology. Without data it
// only tries whether it could.
func (f *File) put(path string, data []byte) error {
	var like syscall.Stat_t
	if err := syscall.Stat(f.Path, &like); err != nil {
		return err
	}

	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()

	pending, err := renameio.TempFile(dir.Name(), path)
	if err != nil {
		return err
	}
	defer pending.Cleanup() //nolint:errcheck // what stays behind is a hidden file that nothing reads

	_, err = pending.Write(data)

	err = cmp.Or(err, pending.Chown(int(like.Uid), int(like.Gid)), pending.Chmod(fs.FileMode(like.Mode).Perm()))
	if err != nil || data == nil {
		return err
	}

	if err := pending.CloseAtomicallyReplace(); err != nil {
		return err
	}

	if err := dir.Sync(); err != nil {
		return fmt.Errorf("the text is in place, but may be lost in a power cut: %w", err)
	}

	return nil
}
