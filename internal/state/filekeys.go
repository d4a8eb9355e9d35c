package state

import (
	"bytes"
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

	"ebb/internal/text/shellword"

	"github.com/google/renameio/v2"
)

// FileKeys implements [Keys] with a local JSON file. It is the fallback if PD's etcd is not accessible,
// and is invisible to other machines.
type FileKeys struct {
	Path string
}

// unreadableFileError reports a file of which no key can be read. ebb never replaces such a file, because it can
// contain cancellations.
type unreadableFileError struct {
	path string
	err  error
}

func (e *unreadableFileError) Error() string { return fmt.Sprintf("%s: %v", e.path, e.err) }
func (e *unreadableFileError) Unwrap() error { return e.err }

func (e *unreadableFileError) Hint() string {
	if _, ok := errors.AsType[*fs.PathError](e.err); ok {
		return "make the file and its directories readable for this user"
	}

	return "repair the file; or, to discard its records, including any jobs and cancellations: " + shellword.Join("mv", e.path, e.path+".damaged")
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
	var keys map[string]json.RawMessage

	text, err := os.ReadFile(f.Path)
	if err == nil {
		err = json.Unmarshal(text, &keys)
	}

	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, &unreadableFileError{f.Path, err}
	}

	if keys == nil {
		keys = make(map[string]json.RawMessage)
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

		// The file has values in compact form, which can differ from the caller's encoding.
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
