package state

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"
)

// Keys for [Lock]. No lock is held while files are deleted or while a command waits.
const (
	// ClusterLock serializes changes to PD and to the topology.
	ClusterLock = lockPrefix + "cluster"
	// OrphansLock serializes the removal of orphan peers, each of which is checked again under the lock.
	OrphansLock = lockPrefix + "orphans"

	lockPrefix = Prefix + "lock/"
)

// Holder identifies the process that holds a key.
type Holder struct {
	Verb  string    `json:"verb"`
	Actor string    `json:"actor"`
	PID   int       `json:"pid"`
	Since time.Time `json:"since"`
	// Machine identifies the PID namespace in which PID is valid.
	Machine string `json:"machine"`
}

// NewHolder returns a Holder for a process on this machine.
func NewHolder(command, actor string, pid int, since time.Time) Holder {
	return Holder{command, actor, pid, since.UTC(), machineID()}
}

func (h Holder) encode() []byte {
	text, _ := json.Marshal(h) // strings, a number and a time always encode
	return text
}

// isDead reports whether the holder was a process on this machine that has exited.
func (h *Holder) isDead() bool {
	return h.Machine == machineID() && h.PID > 0 && errors.Is(syscall.Kill(h.PID, 0), syscall.ESRCH)
}

// machineID identifies the current boot and PID namespace, since containers have their own PIDs. Without
// /proc, it returns the host name.
func machineID() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	space, failed := os.Readlink("/proc/self/ns/pid")
	if err = errors.Join(err, failed); err != nil {
		host, _ := os.Hostname()
		return host
	}

	return strings.TrimSpace(string(boot)) + " " + space
}

// LockedError reports that another operation holds a lock.
type LockedError struct {
	Key    string
	Holder Holder // the zero Holder if the value of the key is invalid
}

func (e *LockedError) Error() string {
	if e.Holder.PID == 0 {
		return fmt.Sprintf("wait for the lock: key %s does not name a process of ebb", e.Key)
	}

	return fmt.Sprintf("wait for the lock: %s of %s (pid %d) has been running since %s",
		e.Holder.Verb, e.Holder.Actor, e.Holder.PID, e.Holder.Since.Local().Format(time.DateTime))
}

// Hint returns how to get the lock released.
func (e *LockedError) Hint() string {
	return "wait for it to end; the lock of a process that was killed ends by itself within a minute. " +
		"If no ebb is running, delete the key " + e.Key + " from PD's etcd"
}

// LockWait is how long Lock waits. It exceeds the minute for which a killed process keeps a lock.
const LockWait = 65 * time.Second

// Lock acquires a lock, retrying every second. It returns a [*LockedError] after the first attempt that
// ends LockWait or more after the start, as measured by now. waiting is called once, before the first
// sleep.
//
// held ends when the lock is released or lost. No step may start after that.
func Lock(
	ctx context.Context,
	keys Keys,
	key string,
	h Holder,
	now func() time.Time,
	sleep func(context.Context, time.Duration) error,
	waiting func(*Holder),
) (held context.Context, release func(), err error) {
	deadline := now().Add(LockWait)

	for first := true; ; first = false {
		held, release, other, err := tryLock(ctx, keys, key, h)

		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("take the lock of ebb: %w", err)
		case held != nil:
			return held, release, nil
		case !now().Before(deadline):
			return nil, nil, &LockedError{key, other}
		case first:
			waiting(&other)
		}

		if err := sleep(ctx, time.Second); err != nil {
			return nil, nil, err
		}
	}
}

// tryLock acquires a lock that is free or whose holder has exited. Otherwise held is nil, and other is the
// last holder that was seen.
func tryLock(
	ctx context.Context, keys Keys, key string, h Holder,
) (held context.Context, release func(), other Holder, err error) {
	var value []byte // the value to replace

	// The holder can end between the write and the read. The attempts are limited, because another
	// writer can make that happen every time.
	for range 3 {
		held, release, ok, err := keys.Hold(ctx, key, h.encode(), value)
		if ok || err != nil {
			return held, release, Holder{}, err
		}

		if value, err = Get(ctx, keys, key); err != nil {
			return nil, nil, Holder{}, err
		}

		if value != nil {
			if other = parseHolder(value); !other.isDead() {
				break
			}
		}
	}

	return nil, nil, other, nil
}

// Get returns the value of a key without validating it, or nil if the key does not exist. The result
// can be passed to [Keys.Swap] as the old value.
func Get(ctx context.Context, keys Keys, key string) (value []byte, err error) {
	err = keys.List(ctx, key, func(found string, text []byte) {
		if found == key {
			value = append([]byte{}, text...) // not nil, even if it is empty
		}
	})

	return value, err
}

// parseHolder returns the zero Holder for an invalid value. Such a lock is not taken over, because
// a later version of ebb can hold it.
func parseHolder(text []byte) Holder {
	var h Holder
	if json.Unmarshal(text, &h) != nil || h.Validate("") != nil {
		return Holder{}
	}

	return h
}

// FileKeys implements [Keys] with a local JSON file. It is the fallback if PD's etcd is not accessible,
// and is invisible to other machines.
type FileKeys struct {
	Path string
}

// List implements Keys.
func (f *FileKeys) List(_ context.Context, prefix string, each func(key string, value []byte)) error {
	keys, err := f.read()
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if strings.HasPrefix(key, prefix) {
			each(key, keys[key])
		}
	}

	return err
}

func (f *FileKeys) read() (map[string]json.RawMessage, error) {
	keys := make(map[string]json.RawMessage)

	text, err := os.ReadFile(f.Path)
	if err == nil {
		err = json.Unmarshal(text, &keys)
	}

	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}

	// The file is local, so holders from an earlier boot have exited.
	boot, _, _ := strings.Cut(machineID(), " ")

	maps.DeleteFunc(keys, func(key string, value json.RawMessage) bool {
		var h Holder

		held := strings.HasPrefix(key, lockPrefix) || strings.HasPrefix(key, runningPrefix)

		return held && json.Unmarshal(value, &h) == nil && !strings.HasPrefix(h.Machine+" ", boot+" ")
	})

	return keys, nil
}

// Write implements Keys.
func (f *FileKeys) Write(_ context.Context, key string, value []byte) error {
	_, err := f.writeIf(key, value, nil)
	return err
}

// Swap implements Keys.
func (f *FileKeys) Swap(_ context.Context, key string, old, value []byte) (ok bool, err error) {
	return f.writeIf(key, value, func(now []byte) bool {
		if old == nil || now == nil {
			return old == nil && now == nil
		}

		// The file has values in compact form, which can differ from what the caller wrote.
		compact, err := json.Marshal(json.RawMessage(old))

		return bytes.Equal(now, old) || err == nil && bytes.Equal(now, compact)
	})
}

// Hold implements Keys. A killed process leaves its key behind; see Holder.isDead.
func (f *FileKeys) Hold(
	ctx context.Context, key string, value, was []byte,
) (held context.Context, release func(), ok bool, err error) {
	ok, err = f.writeIf(key, value, func(now []byte) bool { return bytes.Equal(now, was) })
	if err != nil || !ok {
		return nil, nil, false, err
	}

	held, end := context.WithCancel(ctx)

	return held, func() {
		end()
		_, _ = f.writeIf(key, nil, func(now []byte) bool { return bytes.Equal(now, value) })
	}, true, nil
}

// writeIf sets a key under a file lock if condition is nil or accepts the current value. It reports
// whether it wrote the key.
func (f *FileKeys) writeIf(key string, value []byte, condition func(now []byte) bool) (done bool, err error) {
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o700); err != nil {
		return false, err
	}

	// The lock file is never deleted, because two processes could then lock different files of the same
	// name.
	lock, err := os.OpenFile(f.Path+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return false, err
	}
	defer lock.Close()

	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return false, err
	}
	defer syscall.Flock(int(lock.Fd()), syscall.LOCK_UN) //nolint:errcheck // a starting child has it open too

	keys, err := f.read()
	if err != nil || condition != nil && !condition(keys[key]) {
		return false, err
	}

	keys[key] = value
	if value == nil {
		delete(keys, key)
	}

	text, err := json.Marshal(keys)
	if err == nil {
		err = renameio.WriteFile(f.Path, text, 0o600)
	}

	return err == nil, err
}

// topologies returns the local file that maps topology files to cluster IDs, and the key for a topology,
// which is its canonical path.
func topologies(dir, topology string) (*FileKeys, string) {
	key, _ := filepath.Abs(topology)
	resolved, _ := filepath.EvalSymlinks(key)

	return &FileKeys{filepath.Join(dir, "topologies.json")}, cmp.Or(resolved, key, topology)
}

// ClusterOf returns the ID of the cluster that a topology file is bound to, or 0. dir is the local state
// directory.
func ClusterOf(dir, topology string) (id uint64, err error) {
	file, key := topologies(dir, topology)

	keys, err := file.read()
	if keys[key] != nil {
		err = json.Unmarshal(keys[key], &id)
	}

	if err != nil {
		return 0, fmt.Errorf("find out the cluster of %s: %w", topology, err)
	}

	return id, nil
}

// SetClusterOf binds a topology file to a cluster. An id of 0 removes the binding.
func SetClusterOf(dir, topology string, id uint64) error {
	if before, err := ClusterOf(dir, topology); err != nil || before == id {
		return err
	}

	file, key := topologies(dir, topology)

	return Write(context.Background(), file, key, id)
}
