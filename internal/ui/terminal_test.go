package ui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
	"golang.org/x/term"
)

// fakeTerminal is the other end of a pseudo terminal: it shows what was
// written, and types.
type fakeTerminal struct {
	t       *testing.T
	master  *os.File
	tty     *os.File
	screen  *Buffer
	streams *Streams
}

func newFakeTerminal(t *testing.T, kind string) *fakeTerminal {
	t.Helper()

	master, tty, err := pty.Open()
	if err != nil {
		t.Skipf("no pseudo terminal: %v", err)
	}

	_ = pty.Setsize(master, &pty.Winsize{Cols: 80, Rows: 24})
	getenv := func(key string) string { return map[string]string{"TERM": kind}[key] }
	f := &fakeTerminal{t: t, master: master, tty: tty, screen: &Buffer{}}

	f.streams = &Streams{
		In: tty, inFd: int(tty.Fd()), inTTY: true, Getenv: getenv,
		Out: &Output{w: &Buffer{}, getenv: getenv}, Err: fileOutput(tty, getenv),
	}

	shown := make(chan struct{})

	go func() {
		_, _ = io.Copy(f.screen, master)
		close(shown)
	}()

	t.Cleanup(func() {
		tty.Close()
		<-shown
		master.Close()
	})

	return f
}

// waitFor waits until the screen has shown text n times.
func (f *fakeTerminal) waitFor(text string, n int) {
	f.t.Helper()

	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		if strings.Count(f.screen.String(), text) >= n {
			return
		}
	}

	f.t.Fatalf("%q was not shown %d times; the screen got %q", text, n, f.screen)
}

func (f *fakeTerminal) mode() term.State {
	f.t.Helper()

	state, err := term.GetState(int(f.tty.Fd()))
	if err != nil {
		f.t.Fatal(err)
	}

	return *state
}

// answer asks, types each of the keys once the text before it is on the screen again, and
// returns what came of it.
func (f *fakeTerminal) answer(ask func() (any, error), text string, keys ...string) string {
	f.t.Helper()
	before := f.mode()
	done := make(chan string, 1)

	go func() {
		got, err := ask()
		if err != nil {
			got = err
		}

		done <- fmt.Sprint(got)
	}()

	for i, k := range keys {
		f.waitFor(text, i+1)

		for text == pickText && i == 0 && f.mode() == before { // it reads keys after it has drawn the list
			time.Sleep(time.Millisecond)
		}

		if _, err := f.master.WriteString(k); err != nil {
			f.t.Fatal(err)
		}
	}

	select {
	case got := <-done:
		if f.mode() != before {
			f.t.Error("the terminal was not restored")
		}

		return got
	case <-time.After(10 * time.Second):
		f.t.Fatalf("the question did not end; the screen got %q", f.screen)
		return ""
	}
}

const pickText = "Which stores?"

const (
	up    = "\x1b[A"
	down  = "\x1b[B"
	right = "\x1b[C"
	left  = "\x1b[D"
)

func TestQuestions(t *testing.T) {
	ctx := t.Context()
	const address = "10.0.1.7:20160"
	confirm := func(p Prompter) (any, error) { return p.Confirm(ctx, "Delete \x1b[2Jit?") }
	typed := func(p Prompter) (any, error) { return p.TypedConfirm(ctx, "delete its data", address) }

	choose := func(p Prompter) (any, error) {
		return p.Choose(ctx, pickText, []string{"store 1", "store 4", "store 5" + strings.Repeat(" long", 20) + "END"})
	}

	for _, tt := range []struct {
		name string
		ask  func(Prompter) (any, error)
		text string
		keys []string
		want string
	}{
		{"y", confirm, `Delete \x1b[2Jit? (y/N) `, []string{"y\r"}, "true"},
		{"yes in capitals", confirm, "(y/N)", []string{"YES\r"}, "true"},
		{"corrected", confirm, "(y/N)", []string{"n\x7fy\r"}, "true"},
		{"enter", confirm, "(y/N)", []string{"\r"}, "false"},
		{"ctrl-d", confirm, "(y/N)", []string{"\x04"}, "interrupted"},
		{"typed", typed, "data: ", []string{address + "\r"}, "true"},
		{"retyped", typed, "data: ", []string{"10.0.1.7\r", address + "\r"}, "true"},
		{"typed wrong twice", typed, "data: ", []string{"10.0.1.8:20160\r", "y\r"}, "false"},
		{"two in another order", choose, pickText, []string{down, down, " ", down, " ", "\r"}, "[0 2]"},
		{"none", choose, pickText, []string{" ", " ", "\r"}, "[]"},
		{"all", choose, pickText, []string{right, "\r"}, "[0 1 2]"},
		{"typing narrows the list", choose, pickText, []string{"4", " ", "\r"}, "[1]"},
		{"ctrl-c", choose, pickText, []string{" ", "\x03"}, "interrupted"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFakeTerminal(t, "xterm")
			if _, err := f.master.WriteString("y\r" + address + "\r"); err != nil { // for an earlier question, or in impatience
				t.Fatal(err)
			}

			f.waitFor(address, 1)

			if got := f.answer(func() (any, error) { return tt.ask(NewPrompter(f.streams)) }, tt.text, tt.keys...); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}

			if shown := f.screen.String(); strings.Contains(shown, "END") {
				t.Errorf("the screen got %q", shown)
			}
		})
	}
}

// A cancelled context, which is what SIGTERM becomes, ends the question, and what is typed
// then belongs to whoever reads next.
func TestCancelledQuestion(t *testing.T) {
	for _, kind := range []string{"xterm", "dumb"} {
		f := newFakeTerminal(t, kind)
		ctx, cancel := context.WithCancel(t.Context())

		go func() {
			f.waitFor("> ", 1)
			cancel()
		}()

		if got := f.answer(func() (any, error) { return NewPrompter(f.streams).Confirm(ctx, "> ") }, ""); got != "context canceled" {
			t.Error(got)
		}

		if got := f.answer(func() (any, error) { return (&Editor{Streams: f.streams}).ReadLine(ctx, "> ") }, ""); got != "context canceled" {
			t.Error(got)
		}
	}
}

func TestNoQuestionOffTerminal(t *testing.T) {
	s := Test("y\n")
	s.SetTTY(true, true, false)

	if yes, err := NewPrompter(s.Streams).Confirm(t.Context(), "Go on?"); yes || !errors.Is(err, ErrNotTerminal) ||
		s.ErrBuf.String() != "" {
		t.Errorf("%v, %v, %q", yes, err, s.ErrBuf)
	}

	if yes, err := NewPrompter(s.Streams).TypedConfirm(t.Context(), "delete", ""); yes || err == nil {
		t.Error("nothing is enough to confirm")
	}
}

func TestEditor(t *testing.T) {
	complete := func(line string, pos int) (string, int, []string) {
		if line == "sca" {
			return "scale-in ", 9, nil
		}

		return line, pos, []string{"4  10.0.1.4\x1b[2J"}
	}

	for _, tt := range []struct{ name, kind, keys, want string }{
		{"corrected", "xterm", "displax\x7fy\r", "display"},
		{"an earlier line", "xterm", up + up + "\r", "display"},
		{"ctrl-c", "xterm", "force-remove\x03", "interrupted"},
		{"ctrl-d on an empty line", "xterm", "\x04", "EOF"},
		{"completed", "xterm", "sca\t4\r", "scale-in 4"},
		{"nothing to complete", "xterm", "zz\t\r", "zz"},
		{"pasted", "xterm", "\x1b[200~scale-in\t4\n--dry-run\x1b[201~\r", "scale-in 4\n--dry-run"},
		{"on a dumb terminal", "dumb", "display\r", "display"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFakeTerminal(t, tt.kind)
			e := &Editor{Streams: f.streams, History: &History{lines: []string{"display", "watch"}}, Complete: complete}
			if got := f.answer(func() (any, error) { return e.ReadLine(t.Context(), "> ") }, "> ", tt.keys); got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}

			if tt.kind == "dumb" && strings.Contains(f.screen.String(), "\x1b") {
				t.Errorf("control characters reached the terminal: %q", f.screen)
			}
		})
	}
}

func TestHistory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state", "history")
	h, err := OpenHistory(path)
	if err != nil {
		t.Fatal(err)
	}

	for _, line := range []string{
		"display prod", "display prod", " force-remove secretly", "", "display -u http://root:pw@10.0.1.4:2379",
		"x --passphrase pw", "watch",
	} {
		h.Add(line)
	}

	if data, err := os.ReadFile(path); err != nil || string(data) != "display prod\nwatch\n" {
		t.Errorf("the file has %q, %v", data, err)
	}

	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others can read it: %v, %v", info, err)
	}

	if err := os.WriteFile(path, []byte(strings.Repeat("watch\n", historyLines)+"evil \x1b[2J\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	if h, err = OpenHistory(path); err != nil || h.Len() != historyLines || h.At(0) != `evil \x1b[2J` {
		t.Errorf("%d lines, the latest %q, %v", h.Len(), h.At(0), err)
	}
}
