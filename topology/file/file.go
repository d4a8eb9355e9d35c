// Package file reads topology files and the files of a tiup cluster. It replaces a file so
// that a crash, a full disk or a second writer never leaves half of it.
package file

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"ebb/topology"
)

// File is a topology file as it was when it was read.
type File struct {
	// Path is the file with symbolic links resolved, so that writing replaces the file and
	// not the link.
	Path     string
	Data     []byte
	Topology *topology.Topology // what Data says
	// SSHKey is where tiup keeps the SSH key of the cluster: below the directory of the file.
	SSHKey string
	// TLS are the paths of the client certificate that tiup made for the cluster; "" if the
	// file was given by path.
	TLS struct{ CA, Cert, Key string }

	// clusterDir is the directory of the tiup cluster whose meta.yaml this is; "" for
	// other files.
	clusterDir string
}

// Load reads a topology.yaml or meta.yaml.
func Load(path string) (*File, error) {
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, fmt.Errorf("read topology: %w", err)
	}

	data, err := os.ReadFile(resolved)
	if err != nil {
		return nil, fmt.Errorf("read topology: %w", err)
	}

	t, err := topology.Parse(path, data)
	if err != nil {
		return nil, &InvalidError{resolved, err}
	}

	dir := filepath.Dir(resolved)

	f := &File{
		Path:     resolved,
		Data:     data,
		Topology: t,
		SSHKey:   filepath.Join(dir, "ssh", "id_rsa"),
	} // also in a copy of tiup's directory

	if t.Meta && filepath.Base(resolved) == metaName && filepath.Base(filepath.Dir(dir)) == clustersName {
		f.clusterDir = dir
	}

	return f, nil
}

// ErrChanged is returned, wrapped, if another program, most likely tiup, has written the
// file since it was read.
var ErrChanged = errors.New("the file has changed since it was read")

// ErrLocked is returned, wrapped, if another process is writing the file.
var ErrLocked = errors.New("another process is writing it")

// Write replaces the text of the file and returns the path of the backup. now is used in
// the name of the backup.
//
// The file is locked against other ebb processes, compared with what was read
// (ErrChanged), and replaced by rename. tiup ignores this lock: if it has read the file
// before and writes it later, the edit is lost. Mode and owner stay.
//
// The backup of a meta.yaml is in the directory backup/ of the cluster, named as tiup
// names its own. The backup of any other file is beside it, with the suffix ".bak".
//
// Afterwards f has the new text and can be written again. If Write returns a backup and an
// error, the new text is in place but can be lost in a power cut.
func (f *File) Write(edited []byte, now time.Time) (backup string, err error) {
	parsed, err := topology.Parse(f.Path, edited)
	if err != nil {
		return "", fmt.Errorf("write %s: the new text is not a topology: %w", f.Path, err)
	}

	held, err := f.lock()
	if err != nil {
		return "", err
	}
	defer unlock(held)

	if backup, err = f.backupPath(now); err == nil {
		err = errors.Join(f.put(backup, f.Data, held), syncDir(backup))
	}

	if err != nil {
		return "", fmt.Errorf("back up %s: %w", f.Path, err)
	}

	if err := f.put(f.Path, edited, held); err != nil {
		return "", errors.Join(fmt.Errorf("write %s: %w", f.Path, err), os.Remove(backup))
	}

	parsed.ClusterName = f.Topology.ClusterName
	f.Data, f.Topology = edited, parsed
	if err = syncDir(f.Path); err != nil {
		err = fmt.Errorf("write %s: the new text is in place but may be lost in a power cut: %w", f.Path, err)
	}

	return backup, err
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
		now.Topology.ClusterName = f.Topology.ClusterName
		f.Data, f.Topology = now.Data, now.Topology
	}

	held, err := f.lock()
	if err != nil {
		return err
	}
	defer unlock(held)

	temporary, err := f.stage(f.Path, nil, held)
	if err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}

	return os.Remove(temporary)
}

// Reload takes what is in the file now, whatever has changed since it was read.
func (f *File) Reload() error {
	now, err := Load(f.Path)
	if err == nil {
		now.Topology.ClusterName = f.Topology.ClusterName
		f.Data, f.Topology = now.Data, now.Topology
	}

	return err
}

// lock locks the file itself and checks that it has not changed since it was read. A
// separate lock file would stay behind in tiup's directory, owned by the user who came
// first.
func (f *File) lock() (*os.File, error) {
	// NFS grants an exclusive lock only on a file that is open for writing.
	held, err := os.OpenFile(f.Path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrChanged
	}

	if err != nil {
		return nil, fmt.Errorf("write %s: %w", f.Path, err)
	}

	if err := f.claim(held); err != nil {
		unlock(held)
		return nil, err
	}

	return held, nil
}

// unlock does not leave the end of the lock to the closing: a process that is being started at
// this moment has a copy of the open file.
func unlock(held *os.File) {
	_ = syscall.Flock(int(held.Fd()), syscall.LOCK_UN) // closing does the rest
	held.Close()
}

// claim is lock for the open file.
func (f *File) claim(held *os.File) error {
	err := syscall.Flock(int(held.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return fmt.Errorf("write %s: %w", f.Path, ErrLocked)
	}

	if err != nil {
		return fmt.Errorf("lock %s: %w", f.Path, err)
	}

	// If another process has replaced the file while it had the lock, our lock is on the
	// old file. So read the path again.
	data, err := os.ReadFile(f.Path)
	if err == nil && !bytes.Equal(data, f.Data) {
		err = ErrChanged
	}

	if err != nil {
		return fmt.Errorf("write %s: %w", f.Path, err)
	}

	return f.CheckScaleOut()
}

// The backups of a cluster of tiup are in its backupDir. Others are beside the file.
const (
	backupDir    = "backup"
	backupSuffix = ".bak"
)

// backupPath returns an unused name for the backup.
func (f *File) backupPath(now time.Time) (string, error) {
	dir, base := filepath.Dir(f.Path), filepath.Base(f.Path)
	ext := filepath.Ext(base)
	name := fmt.Sprintf("%s-%s%s", strings.TrimSuffix(base, ext), now.Format(time.RFC3339Nano), ext)

	if f.clusterDir == "" {
		name += backupSuffix
	} else {
		dir = filepath.Join(f.clusterDir, backupDir)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return "", err
		}
	}

	path := filepath.Join(dir, name)
	if _, err := os.Lstat(path); err == nil {
		return "", fmt.Errorf("%s: %w", path, fs.ErrExist)
	}

	return path, nil
}

// put replaces a file in one step, with the mode and owner of the topology, which is held.
// The temporary file has a fixed name, so that the next run replaces what a killed run has
// left. The lock on the topology keeps other writers away from it.
func (f *File) put(path string, data []byte, held *os.File) error {
	temporary, err := f.stage(path, data, held)
	if err != nil {
		return err
	}

	if err := os.Rename(temporary, path); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}

	return nil
}

// stage writes the temporary file of put.
func (f *File) stage(path string, data []byte, held *os.File) (temporary string, err error) {
	info, err := held.Stat()
	if err != nil {
		return "", err
	}

	temporary = filepath.Join(filepath.Dir(path), "."+filepath.Base(f.Path)+".ebb-new")
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	pending, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}

	_, err = pending.Write(data)
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && err == nil {
		if err = pending.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
			err = fmt.Errorf("keep the owner: %w", err)
		}
	}

	// Set the mode last: a change of the owner clears some of its bits.
	err = errors.Join(err, pending.Chmod(info.Mode()), pending.Sync(), pending.Close())
	if err != nil {
		return "", errors.Join(err, os.Remove(temporary))
	}

	return temporary, nil
}

// syncDir syncs the directory of a file. Before that, a power cut can undo the rename.
func syncDir(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}

	return errors.Join(dir.Sync(), dir.Close())
}
