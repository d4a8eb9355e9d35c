package runlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Limits of the log directory. The logs of the current run are never deleted.
const (
	MaxFiles = 100
	MaxAge   = 30 * 24 * time.Hour
	// MaxTotalBytes is the size of all files.
	MaxTotalBytes = 512 << 20
	// MaxFileBytes is the size at which a file is rotated. A run has at most three files: NAME.log.0 with
	// its start, NAME.log.1 with the previous part, and NAME.log with the latest records.
	MaxFileBytes = 32 << 20
)

type limits struct {
	files                               int
	age                                 time.Duration
	totalBytes, fileBytes, pendingBytes int64
}

var defaultLimits = limits{MaxFiles, MaxAge, MaxTotalBytes, MaxFileBytes, 4 << 20}

// savingHandler creates the file at the first record with change=true.
type savingHandler struct {
	slog.Handler
	file *logFile
}

func (h *savingHandler) Handle(ctx context.Context, record slog.Record) error {
	for attr := range record.Attrs {
		if attr.Equal(slog.Bool("change", true)) {
			h.file.save()
		}
	}

	return h.Handler.Handle(ctx, record)
}

func (h *savingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &savingHandler{h.Handler.WithAttrs(attrs), h.file}
}

func (h *savingHandler) WithGroup(name string) slog.Handler {
	return &savingHandler{h.Handler.WithGroup(name), h.file}
}

// logFile is a writer that buffers until save is called, and then writes to a rotating file. Each Write
// is one record, and is not buffered once there is a file: the process can be killed at any time.
type logFile struct {
	dir, command string
	limits       limits

	mu      sync.Mutex
	pending []byte
	path    string // "" until the file is created
	file    *os.File
	size    int64
	rotated bool
	closed  bool
	err     error // the first failure, after which records are discarded
}

// Write never fails, because a log must not stop a change halfway.
func (f *logFile) Write(record []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	switch {
	case f.closed, f.err != nil:
	case f.file == nil:
		f.buffer(record)
	default:
		f.err = f.write(record)
	}

	return len(record), nil
}

// buffer keeps a record in memory. Above the limit it drops the middle half of the records.
func (f *logFile) buffer(record []byte) {
	f.pending = append(f.pending, record...)

	if n := len(f.pending); int64(n) > f.limits.pendingBytes {
		head := bytes.LastIndexByte(f.pending[:n/4], '\n') + 1
		tail := bytes.LastIndexByte(f.pending[:n-n/4], '\n') + 1
		f.pending = slices.Concat(f.pending[:head], []byte("level=WARN msg=\"records omitted\"\n"), f.pending[tail:])
	}
}

func (f *logFile) save() {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.dir != "" && f.file == nil && !f.closed && f.err == nil {
		f.err = f.create()
		f.pending = nil
	}
}

func (f *logFile) create() error {
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}

	// CreateTemp uses mode 0600. Its random suffix separates the commands of one ebb shell.
	file, err := os.CreateTemp(f.dir, time.Now().UTC().Format("20060102T150405Z")+"-"+f.command+"-*.log")
	if err != nil {
		return err
	}

	f.file, f.path = file, file.Name()
	f.deleteOldLogs()

	return f.write(f.pending)
}

func (f *logFile) write(records []byte) error {
	if f.size > 0 && f.size+int64(len(records)) > f.limits.fileBytes {
		if err := f.rotate(); err != nil {
			return err
		}
	}

	n, err := f.file.Write(records)
	f.size += int64(n)

	return err
}

// rotate keeps the first part for good, because it has the command line and the plan.
func (f *logFile) rotate() error {
	suffix := ".0"
	if f.rotated {
		suffix = ".1"
	}

	// Another run may have deleted the file as an old one.
	if err := os.Rename(f.path, f.path+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	next, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	previous := f.file
	f.file, f.size, f.rotated = next, 0, true
	f.deleteOldLogs()

	return previous.Close()
}

var logName = regexp.MustCompile(`^\d{8}T\d{6}Z-.*\.log(\.[01])?$`)

// deleteOldLogs deletes the least recently written logs that exceed the limits. It ignores errors: another
// process can delete the same files, and the next run tries again.
func (f *logFile) deleteOldLogs() {
	entries, _ := os.ReadDir(f.dir)

	var logs []fs.FileInfo

	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && logName.MatchString(entry.Name()) {
			logs = append(logs, info)
		}
	}

	slices.SortFunc(logs, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })

	var total int64

	for i, info := range logs {
		total += info.Size()
		path := filepath.Join(f.dir, info.Name())
		excess := i >= f.limits.files || total > f.limits.totalBytes || time.Since(info.ModTime()) > f.limits.age

		if excess && !strings.HasPrefix(path, f.path) {
			_ = os.Remove(path)
		}
	}
}

func (f *logFile) close() (path string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.file != nil && !f.closed {
		f.err = errors.Join(f.err, f.file.Close())
	}

	f.closed, f.pending = true, nil
	if f.err != nil {
		return f.path, fmt.Errorf("write the log: %w", f.err)
	}

	return f.path, nil
}

// closableWriter discards writes after close, so that no late record follows the command's last line.
type closableWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (c *closableWriter) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.w.Write(p)
}

func (c *closableWriter) close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.w = io.Discard
}
