package ui

import (
	"strings"
	"sync"
)

// TestStreams are streams over buffers, for tests. They start as no terminal
// at all, 80 columns by 24 rows once one is switched on, and with an empty
// environment. Set them up before they are used.
type TestStreams struct {
	*Streams
	OutBuf, ErrBuf *Buffer

	env map[string]string
}

// Test returns streams over buffers, with the given text on stdin.
func Test(stdin string) *TestStreams {
	s := &Streams{In: strings.NewReader(stdin)}
	t := &TestStreams{s, new(Buffer), new(Buffer), make(map[string]string)}

	s.Out = &Output{streams: s, w: t.OutBuf, fd: -1}
	s.Err = &Output{streams: s, w: t.ErrBuf, fd: -1}
	s.Getenv = func(key string) string { return t.env[key] }

	return t
}

// SetTTY says which of the three streams are terminals.
func (t *TestStreams) SetTTY(in, out, err bool) { t.inTTY, t.Out.tty, t.Err.tty = in, out, err }

// SetSize sets the size of the terminal in columns and rows.
func (t *TestStreams) SetSize(width, height int) {
	t.Out.width, t.Out.height = width, height
	t.Err.width, t.Err.height = width, height
}

// Setenv sets a variable of the environment that the streams see.
func (t *TestStreams) Setenv(key, value string) { t.env[key] = value }

// Buffer keeps what is written to it. Several goroutines may use it at once.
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

// String returns what has been written so far.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()

	return string(b.data)
}

// Reset forgets what has been written.
func (b *Buffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.data = nil
}
