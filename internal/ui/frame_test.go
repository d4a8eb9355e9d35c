package ui

import (
	"fmt"
	"strings"
	"testing"
)

func liveStreams() *TestStreams {
	s := Test("")
	s.SetTTY(true, true, true)
	s.SetSize(10, 4)

	return s
}

// What is written while a frame is live stands above it.
func TestFrame(t *testing.T) {
	s := liveStreams()
	s.Out.w = s.ErrBuf // both on one terminal
	f := s.NewFrame()
	f.Update("regions", "leaders")
	fmt.Fprintln(s.Out, "data")
	f.Update("done")
	f.Close()
	f.Close()
	f.Update("too late")
	fmt.Fprintln(s.Err, "after")

	want := []string{
		"\x1b[?25l", // no cursor
		"regions\x1b[K\nleaders\x1b[K\n\x1b[J",
		"\r\x1b[2A\x1b[J", "data\n", "regions\x1b[K\nleaders\x1b[K\n\x1b[J",
		"\r\x1b[2A", "done\x1b[K\n\x1b[J",
		"\r\x1b[K", "\x1b[?25h", "after\n",
	}

	if got := s.ErrBuf.String(); got != strings.Join(want, "") {
		t.Errorf("the terminal got %q, want %q", got, strings.Join(want, ""))
	}
}

// A terminal that became narrower has wrapped the lines, and the frame fits it anew.
func TestFrameFitsTheTerminal(t *testing.T) {
	s := liveStreams()
	f := s.NewFrame()
	defer f.Close()

	f.Update("上海上海上海上海", "second\x1b[2J", "third", "fourth", "fifth")

	if got, want := s.ErrBuf.String(), "上海上海…\x1b[K\nsecond\\x…\x1b[K\n… 3 more…\x1b[K\n"; !strings.Contains(got,
		want) {
		t.Errorf("the terminal got %q, want %q", got, want)
	}

	s.SetSize(5, 4)
	f.Update("next")

	if got := s.ErrBuf.String(); !strings.HasSuffix(got, "\r\x1b[6Anext\x1b[K\n\x1b[J") {
		t.Errorf("after a resize the terminal got %q", got)
	}
}

func TestFrameOffTerminal(t *testing.T) {
	dumb := liveStreams()
	dumb.Setenv("TERM", "dumb")

	for name, s := range map[string]*TestStreams{"pipe": Test(""), "dumb": dumb} {
		f := s.NewFrame()
		f.Update("not shown")
		f.Close()

		if got := s.ErrBuf.String(); got != "" || f.Live() {
			t.Errorf("%s: %q", name, got)
		}
	}
}
