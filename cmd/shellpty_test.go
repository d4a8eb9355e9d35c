package cmd

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient/pdtest"
)

// shellOnTerminal starts a shell and waits for its first prompt.
func shellOnTerminal(t *testing.T, pd *pdtest.PD, environ ...string) *terminal {
	t.Helper()
	m := onTerminal(t, environ, "shell", "-u", pd.URLs()[0])
	m.prompt = pd.URLs()[0] + "> "
	m.prompted(1)

	return m
}

// prompted waits for the n-th prompt, counted from 1.
func (m *terminal) prompted(n int) {
	m.t.Helper()
	m.waitForTimes(m.prompt, n)
}

func TestShellOnATerminal(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 41)
	before := untouched(t)
	home := t.TempDir()
	m := shellOnTerminal(t, pd, "XDG_STATE_HOME="+home)
	type_ := func(keys string) { m.master.WriteString(keys) }

	type_("store 4\t--jq .store.id\r") // 41 by completion
	m.waitFor("41\r\n")
	m.prompted(2)

	type_(`store 3 -r --jq '"three-" + (.store.id | tostring)'` + "\r")
	m.waitFor("three-3\r\n")

	m.prompted(3)
	// Ctrl-C drops a line.
	type_("scale-in -N 41 --yes\x03")
	m.prompted(4)
	// Mistakes do not leave.
	type_("version\r")
	m.waitFor("(go1.")
	m.prompted(5)
	type_("nonsense\r")
	m.waitFor(`unknown command "nonsense"`)
	m.prompted(6)
	type_("scale-in -N '41\r")
	m.waitFor("Unterminated single-quoted string")
	m.prompted(7)
	type_(strings.Repeat("\x1b[A", 4) + "\r") // the line with three
	m.waitForTimes("three-3\r\n", 2)

	type_("quit\r")
	m.end(ExitDone, before)
	pd.ExpectWrites(t)

	data, err := os.ReadFile(filepath.Join(home, "ebb", "history"))
	if err != nil {
		t.Fatal(err)
	}

	for _, line := range []string{
		"store 41 --jq .store.id\n",
		`store 3 -r --jq '"three-" + (.store.id | tostring)'` + "\n",
		"nonsense\n",
	} {
		if !strings.Contains(string(data), line) {
			t.Errorf("the history lacks %q: %s", line, data)
		}
	}

	if strings.Contains(string(data), "--yes") {
		t.Errorf("a line that was dropped is in the history: %s", data)
	}
}

// Ctrl-R finds the latest line with a text, and then older ones. If no line has the text, Enter
// runs nothing.
func TestShellSearchesItsHistory(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	before := untouched(t)

	m := shellOnTerminal(t, pd)

	for _, tt := range []struct {
		keys, prints string
		times        int
	}{
		{"store 1 --jq .store.address", `"10.0.1.1:20160"`, 1},
		{"store 2 --jq .store.address", `"10.0.1.2:20160"`, 1},
		{"version", "(go1.", 1},
		{"\x12addr", `"10.0.1.2:20160"`, 2},
		{"\x12addrx\x7f\x12", `"10.0.1.1:20160"`, 2},
		{"\x12versionx\x05store 3 --jq .store.address", `"10.0.1.3:20160"`, 1},
		{"help", "Ctrl-R", 1},
	} {
		m.master.WriteString(tt.keys + "\r")
		m.waitForTimes(tt.prints, tt.times)
		m.promptedAfter(tt.prints)
	}

	m.master.WriteString("exit\r")
	m.end(ExitDone, before)
}

// promptedAfter waits for a prompt behind the last place with a text.
func (m *terminal) promptedAfter(text string) {
	m.t.Helper()
	screen := m.screen.String()
	m.prompted(strings.Count(screen[:strings.LastIndex(screen, text)], m.prompt) + 1)
}

// "scale-in -N 4 --yes "--dry-run" without its last quote took store 4 out. A line runs as
// it was meant or not at all: each of these would change the cluster if ebb left out what it
// does not understand, or read it as something else.
func TestShellRunsNoLineThatIsWrong(t *testing.T) {
	t.Parallel()

	for _, environ := range [][]string{nil, {"TERM=dumb"}} {
		pd := pdtest.New(t, pdtest.V8_5)
		pd.AddStores(1, 2, 3, 4, 41)
		before := untouched(t)

		m := shellOnTerminal(t, pd, environ...)
		for i, tt := range []struct{ line, says string }{
			{`scale-in -N 4 --yes "--dry-run`, "not run: Unterminated double-quoted string"},
			{`scale-in -N 4 --yes '--dry-run`, "not run: Unterminated single-quoted string"},
			{`scale-in -N 4 --yes \`, "not run: Unterminated backslash-escape"},
			{`scale-in -N 4 --yes; display`, "not run: ; is not supported"},
			{`scale-in -N 4 --yes > plan --dry-run`, "not run: > is not supported"},
			{`scale-in -N 4 --yes | less`, "not run: there are no pipes here"},
			{`scale-in -N 4 --yes “--dry-run”`, "not run: “ is neither"},
			{`scale-in -N 4 --yes —dry-run`, "not run: — is neither"},
			{"scale-in -N 4 --yes\u00a0--dry-run", `not run: the line has an invisible character (U+00A0)`},
			{`scale-in -N "$STORE" --yes`, "not run: variables are not expanded"},
			{`scale-in -N 4 --yes -t ~/topology.yaml`, "not run: ~ is not expanded"},
			{`# scale-in -N 4 --yes`, ""},
			{`scale-in -N ` + strings.Repeat("4,", 2100) + `4 --yes --dry-run`, "not run: the line is too long"},
			{`store 3 --jq '"a;b|c “—”" | ascii_upcase' # and a comment`, "A;B|C “—”"},
		} {
			m.master.WriteString(tt.line + "\r")
			m.waitFor(tt.says)
			m.prompted(i + 2)
		}

		m.master.WriteString("exit\r")
		m.end(ExitDone, before)
		pd.ExpectWrites(t)
	}
}

// A command from a wiki or a chat can be wrapped, and have tabs in it. Pasted, it ran
// without its second line, and a tab made store 41 of "4".
func TestShellPaste(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 41)
	before := untouched(t)
	m := shellOnTerminal(t, pd)
	paste := func(text string) { m.master.WriteString("\x1b[200~" + text + "\x1b[201~") }

	paste("scale-in -N 41 --yes\r  --dry-run\r")
	m.waitFor("␊  --dry-run␊")
	m.master.WriteString("\r")
	m.waitFor("dry run")
	m.prompted(2)
	paste("scale-in\t-N\t4\t--yes\r")
	m.master.WriteString("\r")
	m.waitFor(`find node "4"`)
	m.prompted(3)
	paste("store 3 \\\r  --jq '\"three\" |\r   length'")
	m.master.WriteString("\r")
	m.waitFor("5\r\n")
	m.prompted(4)

	m.master.WriteString("exit\r")
	m.end(ExitDone, before)
	pd.ExpectWrites(t)
}

// An interrupt ends the command that runs and not the shell, again and again.
func TestShellInterrupt(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.EditStore(3, func(s *cluster.Store) { s.State, s.RegionCount = cluster.Offline, 9 })
	before := untouched(t)

	m := shellOnTerminal(t, pd)
	for i := range 3 {
		asked := pd.Made("GET /stores")
		m.master.WriteString("watch --interval 100ms\r")

		for deadline := time.Now().Add(patience); pd.Made("GET /stores") < asked+2 && time.Now().Before(deadline); {
			time.Sleep(5 * time.Millisecond)
		}

		m.master.WriteString("\x03")
		m.prompted(i + 2)
	}

	m.master.WriteString("store 3 --jq '\"still-\" + \"here\"'\r")
	m.waitFor("still-here")
	m.prompted(5)

	if screen := showScreen(120, 40, m.screen.String()).String(); strings.Contains(screen, "^C[") {
		t.Errorf("the prompt stands behind ^C:\n%s", screen)
	}

	m.master.WriteString("\x04")
	m.end(ExitDone, before)
}

// A command that does not heed the first interrupt is ended by the second, and
// the shell with it, as without a shell.
func TestShellSecondInterrupt(t *testing.T) {
	t.Parallel()
	// Tests in the background of a script ignore interrupts, and what they start would
	// inherit that.
	ours := make(chan os.Signal, 1)
	signal.Notify(ours, syscall.SIGINT)
	t.Cleanup(func() { signal.Stop(ours) })
	dir := t.TempDir()

	stubborn := "#!/bin/sh\ntrap '' INT\necho stub'born'\nread answer\nread answer\n"
	if err := os.WriteFile(filepath.Join(dir, playgroundProgram), []byte(stubborn), 0o700); err != nil {
		t.Fatal(err)
	}

	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1)

	m := shellOnTerminal(t, pd, "PATH="+dir+":"+os.Getenv("PATH"))
	for i := range 2 { // after an ordinary interrupt, too
		m.master.WriteString("playground\r")
		m.waitForTimes("stubborn", i+1)
		m.master.WriteString("\x03\r\r")
		m.prompted(i + 2)
	}

	m.master.WriteString("playground\r")
	m.waitForTimes("stubborn", 3)

	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		m.master.WriteString("\x03")

		select {
		case err := <-m.done:
			var exit *exec.ExitError
			if !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGINT {
				t.Errorf("ended with %v", err)
			}

			return
		case <-time.After(50 * time.Millisecond):
		}
	}

	t.Fatalf("the program did not end; the screen got %q", m.screen.String())
}

func TestShellTerminated(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.EditStore(3, func(s *cluster.Store) { s.State, s.RegionCount = cluster.Offline, 9 })

	for _, busy := range []bool{false, true} {
		before := untouched(t)
		m := shellOnTerminal(t, pd)

		if busy {
			m.master.WriteString("watch --interval 100ms\r")
			m.waitFor("Moved")
		} else {
			m.master.WriteString("force-remo")
			m.waitFor("force-remo")
		}

		if err := m.cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}

		m.end(ExitInterrupted, before)
		m.waitFor("terminated")
	}
}

// The questions of commands are asked as without a shell.
func TestShellAsks(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	before := untouched(t)
	m := shellOnTerminal(t, pd)
	m.master.WriteString("scale-in -N 4\ry\r") // the y is no answer
	m.press("(y/N) ", "\x03")
	m.waitFor("interrupted; nothing was changed")
	m.prompted(2)
	m.master.WriteString("scale-in\r")
	m.waitFor("Which stores do you want to scale in?")
	m.master.WriteString("\x1b[A")
	m.waitForTimes("Which stores do you want to scale in?", 2)
	m.master.WriteString(" ")
	m.waitForTimes("Which stores do you want to scale in?", 3)
	m.master.WriteString("\r")
	m.waitForTimes("(y/N) ", 2)
	m.master.WriteString("y\r")
	m.prompted(3)
	m.master.WriteString("exit\r")
	m.end(ExitDone, before)
	pd.ExpectWrites(t, "DELETE /store/4")
}

func TestShellOnADumbTerminal(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	before := untouched(t)
	m := shellOnTerminal(t, pd, "TERM=dumb")
	m.master.WriteString("store 3 --jq '\"dumb-\" + \"but here\"'\r")
	m.waitFor("dumb-but here")
	m.prompted(2)
	m.master.WriteString("half a line\x03") // a signal here
	m.prompted(3)
	m.master.WriteString("exit\r")
	m.end(ExitDone, before)
}
