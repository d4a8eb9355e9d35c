package ui

import (
	"io"
	"strings"
	"sync"
)

// TestStreams are Streams backed by buffers. By default they are not terminals and have an empty
// environment. The default terminal size is 80 by 24. Configure them before use.
type TestStreams struct {
	*Streams
	OutBuf, ErrBuf *Buffer

	env map[string]string
}

// NewTestStreams returns streams over buffers, with the given text on stdin.
func NewTestStreams(stdin string) *TestStreams {
	s := &Streams{In: strings.NewReader(stdin)}
	t := &TestStreams{Streams: s, OutBuf: new(Buffer), ErrBuf: new(Buffer), env: make(map[string]string)}

	s.Out = &Output{streams: s, w: t.OutBuf, fd: -1}
	s.Err = &Output{streams: s, w: t.ErrBuf, fd: -1}
	s.Getenv = func(key string) string { return t.env[key] }

	return t
}

// SetTTY sets which of the three streams are terminals.
func (t *TestStreams) SetTTY(in, out, err bool) { t.inTTY, t.Out.tty, t.Err.tty = in, out, err }

// SetSize sets the size of the terminal in columns and rows.
func (t *TestStreams) SetSize(width, height int) {
	t.Out.width, t.Out.height = width, height
	t.Err.width, t.Err.height = width, height
}

// Setenv sets a variable for Streams.Getenv.
func (t *TestStreams) Setenv(key, value string) { t.env[key] = value }

// Buffer is a byte buffer that is safe for concurrent use.
type Buffer struct {
	mu   sync.Mutex
	data []byte
}

// Write implements [io.Writer].
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.data = append(b.data, p...)

	return len(p), nil
}

// String returns the contents of the buffer.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()

	return string(b.data)
}

// Len returns the number of bytes that String would return.
func (b *Buffer) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()

	return len(b.data)
}

// Reset empties the buffer.
func (b *Buffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.data = nil
}

// Tee copies all further output of both streams to b. Tests call it before the streams are in use.
func (s *Streams) Tee(b *Buffer) {
	s.Out.w, s.Err.w = io.MultiWriter(b, s.Out.w), io.MultiWriter(b, s.Err.w)
}

// Merge sends both streams to b, as 2>&1 does.
func (t *TestStreams) Merge(b *Buffer) { t.Out.w, t.Err.w, t.isSameFile = b, b, true }
