package record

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

	"github.com/google/renameio/v2"
)

// File keeps a record in a file on this machine: for a PD whose etcd cannot be reached.
// Other machines do not see it.
type File struct {
	Path string
}

// List implements Keys.
func (f *File) List(_ context.Context, prefix string, each func(key string, value []byte)) error {
	keys, err := f.read()
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if strings.HasPrefix(key, prefix) {
			each(key, keys[key])
		}
	}

	return err
}

func (f *File) read() (map[string]json.RawMessage, error) {
	keys := make(map[string]json.RawMessage)
	text, err := os.ReadFile(f.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return keys, nil
	case err != nil:
		return nil, err
	}

	if err := json.Unmarshal(text, &keys); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}

	maps.DeleteFunc(keys, func(key string, value json.RawMessage) bool {
		return (strings.HasPrefix(key, locks) || strings.HasPrefix(key, running)) && ofEarlierBoot(value)
	})

	return keys, nil
}

// ofEarlierBoot reports whether the holder of a key ended with the system: the file is of this
// machine only.
func ofEarlierBoot(value []byte) bool {
	var h Holder
	if err := json.Unmarshal(value, &h); err != nil {
		return false
	}

	was, _, _ := strings.Cut(h.Machine, " ")
	now, _, _ := strings.Cut(machine(), " ")

	return was != now
}

// Write implements Keys.
func (f *File) Write(_ context.Context, key string, value []byte) error {
	_, err := f.change(key, value, nil)
	return err
}

// Hold implements Keys. A process that is killed leaves the key; see Holder.dead.
func (f *File) Hold(
	ctx context.Context, key string, value, was []byte,
) (held context.Context, release func(), ok bool, err error) {
	ok, err = f.change(key, value, func(now []byte) bool { return bytes.Equal(now, was) })
	if err != nil || !ok {
		return nil, nil, false, err
	}

	held, end := context.WithCancel(ctx)

	return held, func() {
		end()
		_, _ = f.change(key, nil, func(now []byte) bool { return bytes.Equal(now, value) })
	}, true, nil
}

// change writes a key, while only accepts the one that is there, and reports whether it did.
func (f *File) change(key string, value []byte, only func(now []byte) bool) (done bool, err error) {
	unlock, err := f.lock()
	if err != nil {
		return false, err
	}
	defer unlock()

	keys, err := f.read()
	if err != nil || only != nil && !only(keys[key]) {
		return false, err
	}

	if keys[key] = value; value == nil {
		delete(keys, key)
	}

	text, err := json.Marshal(keys)
	if err != nil {
		return false, err
	}

	return true, renameio.WriteFile(f.Path, text, 0o600)
}

// lock locks a file beside the record. The file stays: if it was removed, two processes
// could lock two files of one name.
func (f *File) lock() (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(f.Path), 0o700); err != nil {
		return nil, err
	}

	file, err := os.OpenFile(f.Path+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}

	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		file.Close()
		return nil, err
	}

	// A child that is being started can have the file open as well, so closing is not enough.
	return func() {
		_ = syscall.Flock(int(file.Fd()), syscall.LOCK_UN)
		file.Close()
	}, nil
}
