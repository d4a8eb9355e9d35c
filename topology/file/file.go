// Package file reads and writes topology files, and finds the files of tiup clusters. Writes are atomic: a
// crash, a full disk or a concurrent writer never leaves a partial file.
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

	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// Names of tiup's files. scaleOutLock is tiup's only lock. It exists between the two stages of a
// scale-out, and lists the new nodes. The second stage reads meta.yaml at its start and writes it at its
// end, so an edit in between would be lost.
const (
	metaName     = "meta.yaml"
	scaleOutLock = ".scale-out.yaml"
)

// Reasons why a file is not written, for use with errors.Is.
var (
	ErrChanged  = errors.New("the file has changed since it was read")
	ErrLocked   = errors.New("another process is writing it")
	ErrScaleOut = errors.New("tiup is in the middle of a scale-out")
)

// File is a topology file and its content at the time it was read.
type File struct {
	// Path has symbolic links resolved, so that writing replaces the file and not the link.
	Path     string
	Data     []byte
	Topology *topology.Topology // parsed from Data

	// SSHKey is the path of tiup's SSH key for the cluster, next to the file. The key may not exist.
	SSHKey string

	// TLS contains the paths of the client certificate that tiup generated for the cluster. They are "" if
	// TLS is disabled or the file was loaded by path.
	TLS struct{ CA, Cert, Key string }

	// clusterDir is the directory of the tiup cluster whose meta.yaml this is; "" for other files.
	clusterDir string
}

// InvalidError is returned for a readable file that is not a valid topology.
type InvalidError struct {
	error
	Path string
}

// Load reads a topology.yaml or meta.yaml.
func Load(path string) (*File, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read topology: %w", err)
	}

	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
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

	// Only a cluster in tiup's home gets a name, because a tiup command with that name could change another cluster.
	if managed := findClusterDir(resolved); managed != "" {
		f.clusterDir, t.ClusterName = managed, filepath.Base(managed)
	}

	return f, nil
}

// findClusterDir returns the directory in tiup's home whose meta.yaml is the file at a resolved path, or "". It
// compares directories and names, because a write does not change the other hard links of a file.
func findClusterDir(resolved string) string {
	paths, _ := clusterFiles("cluster", metaName) // a file can be used without tiup

	for _, path := range paths {
		target, err := filepath.EvalSymlinks(path)
		if err == nil && filepath.Base(target) == filepath.Base(resolved) && hasSameParent(target, resolved) {
			return filepath.Dir(path)
		}
	}

	return ""
}

func hasSameParent(a, b string) bool {
	dirA, errA := os.Stat(filepath.Dir(a))
	dirB, errB := os.Stat(filepath.Dir(b))

	return errA == nil && errB == nil && os.SameFile(dirA, dirB)
}

// LoadCluster reads the meta.yaml of a cluster that tiup manages from this machine. If tiup has no such
// cluster, name can also be the path of a file.
func LoadCluster(name string) (*File, error) {
	names, err := ClusterNames()
	if !slices.Contains(names, name) {
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			return Load(name)
		}

		advice := "no tiup clusters were found: specify a topology file, or set TIUP_HOME"
		if names != nil {
			advice = "available tiup clusters: " + strings.Join(names, ", ")
		}

		if err == nil {
			err = errors.New("no file or tiup cluster has that name")
		}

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

// clusterFiles returns the paths of the named files in all clusters of a component. It includes unreadable
// files, so that the caller gets an error when it opens them.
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

	return lists.Map(paths, func(path string) string { return filepath.Base(filepath.Dir(path)) }), err
}

// InventoryFiles returns the paths of all tiup files that list instances: the meta.yaml of each cluster,
// including DM clusters, and the node lists of unfinished scale-outs.
func InventoryFiles() ([]string, error) {
	own, err := clusterFiles("cluster", metaName, scaleOutLock)
	dm, dmErr := clusterFiles("dm", metaName, scaleOutLock)

	return append(own, dm...), cmp.Or(err, dmErr)
}

// ClusterDir returns the directory of the tiup cluster whose meta.yaml this is, or "" for any other file.
func (f *File) ClusterDir() string { return f.clusterDir }

// CheckScaleOut returns [ErrScaleOut] if tiup holds its scale-out lock, and another error if the lock
// cannot be checked. Only the meta.yaml of a cluster can be locked.
func (f *File) CheckScaleOut() error {
	name, lock := filepath.Base(f.clusterDir), filepath.Join(f.clusterDir, scaleOutLock)

	switch _, err := os.Lstat(lock); {
	case f.clusterDir == "", errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("check tiup's lock: %w", err)
	}

	return &topology.FixableError{
		Err:    fmt.Errorf("cluster %s: %w", name, ErrScaleOut),
		Advice: "finish it first: ",
		Command: fmt.Sprintf("tiup cluster scale-out %s --stage2; this removes the lock file %s",
			shellword.Quote(name), lock),
	}
}

// Reload reads the file again, and accepts any change.
func (f *File) Reload() error {
	now, err := Load(f.Path)
	if err != nil {
		return err
	}

	f.setContent(now.Data, now.Topology)

	return nil
}

func (f *File) setContent(data []byte, t *topology.Topology) {
	t.ClusterName = f.Topology.ClusterName
	f.Data, f.Topology = data, t
}

// RefreshForWrite reads the file again and checks that it can be written. It returns the error that Write would
// return. Call it before an edit, and before any other change that requires a later edit.
//
// It accepts offline marks and removed nodes, which a concurrent scale-in causes. Any other change is
// [ErrChanged], because it can invalidate the caller's plan: a new node may use a directory that is about
// to be deleted.
func (f *File) RefreshForWrite() error {
	if now, err := Load(f.Path); err == nil && now.Topology.IsSubsetOf(f.Topology) {
		f.setContent(now.Data, now.Topology)
	}

	return f.withLock(func() error { return f.replaceFile(f.Path, nil) })
}

// Write replaces the content of the file and of f. It returns the path of the backup, whose name contains
// now.
//
// The backup of a meta.yaml is in the cluster's directory backup/, with a name like those of tiup. The
// backup of any other file is next to it, with the suffix ".bak".
func (f *File) Write(edited []byte, now time.Time) (backup string, err error) {
	parsed, err := topology.Parse(f.Path, edited)
	if err != nil {
		return "", fmt.Errorf("write %s: the edited file would not be a valid topology: %w", f.Path, err)
	}

	err = f.withLock(func() error {
		backup = f.newBackupPath(now)

		if err := os.MkdirAll(filepath.Dir(backup), 0o755); err != nil {
			return fmt.Errorf("back up: %w", err)
		}

		if err := f.replaceFile(backup, f.Data); err != nil {
			return fmt.Errorf("back up: %w", err)
		}

		err := f.replaceFile(f.Path, edited)
		if err != nil && f.checkUnchanged() == nil { // each retry would leave another backup
			_ = os.Remove(backup)
		}

		return err
	})
	if err != nil {
		return "", err
	}

	f.setContent(edited, parsed)

	return backup, nil
}

// newBackupPath returns an unused path for a backup.
func (f *File) newBackupPath(now time.Time) string {
	backup, inBackupDir := backupPaths(f.Path, now.Format(time.RFC3339Nano))
	if f.clusterDir != "" {
		backup = filepath.Join(f.clusterDir, "backup", filepath.Base(inBackupDir))
	}

	if _, err := os.Lstat(backup); err == nil {
		return f.newBackupPath(now.Add(time.Nanosecond))
	}

	return backup
}

// backupPaths returns the path of a backup next to a file, and the path that tiup would use.
func backupPaths(path, stamp string) (beside, inBackupDir string) {
	dir, base := filepath.Split(path)
	ext := filepath.Ext(base)
	name := strings.TrimSuffix(base, ext) + "-" + stamp + ext

	return dir + name + ".bak", dir + "backup/" + name
}

// LatestBackup returns the newest backup of a topology file that is valid and names a PD, and
// when it was written. It returns nil if there is none. tiup and ebb make a backup before each edit.
func LatestBackup(path string) (latest *File, written time.Time) {
	beside, inBackupDir := backupPaths(path, "*")

	for _, pattern := range []string{inBackupDir, beside} {
		names, _ := filepath.Glob(pattern) // an invalid pattern matches nothing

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

// withLock calls write while it holds a lock that excludes other ebb processes. It fails if the file has
// changed since it was read. tiup ignores the lock: if tiup reads the file before the edit and writes it
// afterwards, the edit is lost.
//
// The lock is on the file itself. A separate lock file would remain in tiup's directory, owned by the
// first user.
func (f *File) withLock(write func() error) (err error) {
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

	// Closing does not release the lock if a process that is being forked has a copy of the descriptor.
	defer syscall.Flock(int(held.Fd()), syscall.LOCK_UN) //nolint:errcheck // Close is the fallback

	// If the previous holder replaced the file, this lock is on the old inode. Reading the path again
	// detects that.
	if err := f.checkUnchanged(); err != nil {
		return err
	}

	return write()
}

// checkUnchanged returns an error unless the file still contains f.Data.
func (f *File) checkUnchanged() error {
	data, err := os.ReadFile(f.Path)
	if err != nil {
		return err
	}

	if !bytes.Equal(data, f.Data) {
		return ErrChanged
	}

	return nil
}

// replaceFile atomically writes a file with the mode and owner of the topology. If data is nil, it only
// checks that it could.
func (f *File) replaceFile(path string, data []byte) error {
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
	defer pending.Cleanup() //nolint:errcheck // a leftover is a hidden file that nothing reads

	if _, err := pending.Write(data); err != nil {
		return err
	}

	if err := pending.Chown(int(like.Uid), int(like.Gid)); err != nil {
		return err
	}

	if err := pending.Chmod(fs.FileMode(like.Mode).Perm()); err != nil {
		return err
	}

	if data == nil {
		return nil
	}

	if err := pending.CloseAtomicallyReplace(); err != nil {
		return err
	}

	if err := dir.Sync(); err != nil {
		return fmt.Errorf("the file was written, but the change may be lost in a power failure: %w", err)
	}

	return nil
}
