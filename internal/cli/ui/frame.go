package ui

import (
	"fmt"
	"strings"
	"sync"
)

// Frame is a block of lines at the bottom of the terminal that is redrawn in place, for live progress. It
// draws nothing on a pipe or a dumb terminal. The caller must close it.
type Frame struct {
	streams *Streams

	mu     sync.Mutex
	lines  []string
	drawn  []int // the width of each line that is on the screen now
	hidden bool  // during a prompt
}

// NewFrame returns a frame on stderr.
func (s *Streams) NewFrame() *Frame {
	f := &Frame{streams: s}

	if s.Err.CanRedraw() {
		s.frame.Store(f)
	}

	if f.IsLive() && s.isInForeground() {
		_ = s.setEcho(false, setTermios) // an echoed key would move the cursor and displace the frame
	}

	return f
}

// IsLive reports whether Update draws anything.
func (f *Frame) IsLive() bool { return f.streams.frame.Load() == f }

// Update replaces the content of the frame. It keeps color codes and escapes other control characters.
// With no lines it erases the frame.
func (f *Frame) Update(lines ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.lines = lines
	f.draw(lines)
}

// Close leaves the last lines on the screen and restores the terminal. It may
// be called more than once.
func (f *Frame) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.streams.frame.CompareAndSwap(f, nil) {
		fmt.Fprint(f.streams.Err.w, "\r\x1b[K") // the terminal may have shown ^C
		f.streams.Restore()

		if len(f.lines) > 0 {
			f.streams.isSeparated.Store(false)
		}
	}
}

// setHidden erases the frame and suspends drawing, or draws the frame again.
func (f *Frame) setHidden(hidden bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.draw(nil)
	f.hidden = hidden
	f.draw(f.lines)
}

// draw overwrites the lines on the screen. To avoid flicker, it erases only the remainder of each line.
func (f *Frame) draw(lines []string) {
	if !f.IsLive() || f.hidden {
		return
	}

	screen := f.streams.Err
	width := screen.Width()

	var b strings.Builder
	for _, drawn := range f.drawn { // if the terminal was narrowed, a line now occupies several rows
		fmt.Fprintf(&b, "\r\x1b[%dA", (drawn-1)/width+1)
	}

	// Keep one row free for the cursor, and one column so that no terminal wraps.
	if rows := max(screen.Height()-2, 0); len(lines) > rows+1 {
		lines = append(lines[:rows:rows], fmt.Sprintf("… %d more lines", len(lines)-rows))
	}

	f.drawn = nil

	for _, line := range lines {
		line = truncate(cleanColored(line), width-1)
		b.WriteString(line + "\x1b[K\n")
		f.drawn = append(f.drawn, max(Width(line), 1))
	}

	fmt.Fprint(screen.w, b.String()+"\x1b[J")
}
