package ui

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// Frame is a block of lines at the bottom of the terminal that is rewritten in
// place: progress, or a table that refreshes. The lines that are written to the
// streams while it is live appear above it. Where the cursor cannot be
// moved (a pipe, a dumb terminal) a frame draws nothing.
//
// Always close a frame, by defer: it hides the cursor.
type Frame struct {
	streams *Streams
	live    bool

	mu     sync.Mutex
	lines  []string
	drawn  []int // width of each line that is on the screen now
	closed bool
}

// NewFrame returns a frame on stderr.
func (s *Streams) NewFrame() *Frame {
	f := &Frame{streams: s, live: s.Err.CanRedraw()}
	if !f.live {
		return f
	}

	s.Err.hideCursor(true)

	if s.inTTY && s.inForeground() {
		_ = s.echo(false, setTermios) // a key that is shown moves the cursor, and with it the frame
	}

	f.attach(f)

	return f
}

// attach sends what is written to the terminal through a frame, nil for none.
func (f *Frame) attach(to *Frame) {
	f.streams.Err.frame.Store(to)

	if f.streams.Out.tty {
		f.streams.Out.frame.Store(to)
	}
}

// Live reports whether Update draws anything.
func (f *Frame) Live() bool { return f.live }

// Update replaces the lines of the frame. They are cut to the width of the
// terminal, and to its height. Colours made by [Output.Paint] are kept, other
// control characters are made visible. No lines at all erase the frame.
func (f *Frame) Update(lines ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.live && !f.closed {
		f.lines = slices.Clone(lines)
		f.redraw(func() {})
	}
}

// Close leaves the last lines on the screen and restores the terminal. It may
// be called more than once.
func (f *Frame) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.closed || !f.live {
		return
	}

	f.closed = true
	f.attach(nil)
	_, _ = io.WriteString(f.streams.Err.w, "\r\x1b[K") // the terminal shows ^C for an interrupt
	f.streams.Restore()
}

// writeAbove puts lines above the frame.
func (f *Frame) writeAbove(o *Output, p []byte) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.closed {
		return o.w.Write(p)
	}

	f.redraw(func() {
		_, _ = io.WriteString(f.streams.Err.w, "\x1b[J")
		n, err = o.w.Write(p)
	})

	return n, err
}

// redraw moves to the top of the frame, lets above write what stays, and draws the frame
// again. Each line is erased only behind its end, so that the terminal does not flicker.
func (f *Frame) redraw(above func()) {
	screen := f.streams.Err
	width, height := screen.Width(), screen.Height()

	rows := 0
	for _, drawn := range f.drawn { // a terminal that became narrower has wrapped what no longer fits
		rows += max((drawn+width-1)/width, 1)
	}

	if rows > 0 {
		fmt.Fprintf(screen.w, "\r\x1b[%dA", rows)
	}

	above()
	f.drawn = nil

	var b strings.Builder
	for _, line := range f.visible(width, height) {
		b.WriteString(line + "\x1b[K\n")
		f.drawn = append(f.drawn, Width(line))
	}

	_, _ = io.WriteString(screen.w, b.String()+"\x1b[J")
}

// visible cuts the lines to the terminal. One row is left for the cursor, and one column, so
// that no terminal wraps.
func (f *Frame) visible(width, height int) []string {
	lines, rows := slices.Clone(f.lines), max(height-1, 1)
	if len(lines) > rows {
		lines = append(lines[:rows-1], fmt.Sprintf("… %d more lines", len(lines)-rows+1))
	}

	for i, line := range lines {
		lines[i] = Truncate(cleanLine(line), max(width-1, 1))
	}

	return lines
}
