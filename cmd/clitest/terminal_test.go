package clitest

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"golang.org/x/term"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// terminal is the other end of a pseudo terminal on which the program runs.
type terminal struct {
	t      *testing.T
	master *os.File
	tty    *os.File
	screen ui.Buffer
	seen   int // how much of the screen talk has waited for
	cmd    *exec.Cmd
	done   chan error
}

// onTerminal starts the program as the leader of a session whose terminal this
// is, so that a Ctrl-C that is typed reaches it as a signal when it should.
func onTerminal(t *testing.T, environ []string, args ...string) *terminal {
	t.Helper()
	return startOnSizedTerminal(t, 120, 40, t.TempDir(), environ, args...)
}

// startOnSizedTerminal is onTerminal with a size, and a home in which the program runs.
func startOnSizedTerminal(t *testing.T, cols, rows int, home string, environ []string, args ...string) *terminal {
	t.Helper()

	return startOnTerminal(t, cols, rows, home, environ, exec.Command("ebb", args...))
}

func startOnTerminal(t *testing.T, cols, rows int, home string, environ []string, c *exec.Cmd) *terminal {
	master, tty := openTerminal(t, cols, rows)
	m := &terminal{t: t, master: master, tty: tty, cmd: c, done: make(chan error, 1)}

	c.Env = slices.Concat(childEnviron(home), []string{"TERM=xterm"}, environ)

	c.Dir, c.Stdin, c.Stdout, c.Stderr = home, tty, tty, tty
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}

	if err := c.Start(); err != nil {
		t.Fatal(err)
	}

	go func() { m.done <- m.cmd.Wait() }()
	go io.Copy(&m.screen, master)

	t.Cleanup(func() { c.Process.Kill() })

	return m
}

// openTerminal opens both ends of a terminal of a size.
func openTerminal(t *testing.T, cols, rows int) (master, tty *os.File) {
	t.Helper()

	master, tty, err := pty.Open()
	if err != nil {
		t.Skipf("no pseudo terminal: %v", err)
	}

	t.Cleanup(func() { tty.Close(); master.Close() })
	pty.Setsize(master, &pty.Winsize{Cols: uint16(cols), Rows: uint16(rows)})

	return master, tty
}

func (m *terminal) waitFor(text string) {
	m.t.Helper()
	m.waitForTimes(text, 1)
}

func (m *terminal) waitForTimes(text string, times int) {
	m.t.Helper()

	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if strings.Count(m.screen.String(), text) >= times {
			return
		}
	}

	m.t.Fatalf("%q was not shown %d times; the screen got %q", text, times, m.screen.String())
}

// press types keys once the prompt is up.
func (m *terminal) press(prompt, keys string) {
	m.t.Helper()
	m.waitFor(prompt)
	m.master.WriteString(keys)
}

// answerPrompts takes pairs of a text to wait for and the keys to type then.
func (m *terminal) answerPrompts(turns ...string) {
	m.t.Helper()

	for turn := range slices.Chunk(turns, 2) {
		m.waitForTimes(turn[0], strings.Count(m.screen.String()[:m.seen], turn[0])+1)
		m.seen += strings.Index(m.screen.String()[m.seen:], turn[0]) + len(turn[0])
		m.master.WriteString(turn[1])
	}
}

// end waits for the program and checks its exit code, and that it left the terminal as it found it.
func (m *terminal) end(want cmd.ExitCode, before *term.State) {
	m.t.Helper()

	select {
	case <-m.done:
	case <-time.After(waitTimeout):
		m.t.Fatalf("the program did not finish; the screen got %q", &m.screen)
	}

	if got := m.cmd.ProcessState.ExitCode(); got != int(want) || *m.mode() != *before {
		m.t.Errorf("exit code %d, want %d; mode %v, was %v; the screen got %q", got, want, m.mode(), before, &m.screen)
	}
}

func (m *terminal) mode() *term.State {
	state, _ := term.GetState(int(m.tty.Fd()))
	return state
}

// initialTerminalMode returns the initial mode of a terminal.
func initialTerminalMode(t *testing.T) *term.State {
	_, tty := openTerminal(t, 120, 40)
	return (&terminal{tty: tty}).mode()
}

// Keys, and the escape sequences of bracketed paste.
const (
	ctrlC, ctrlD, ctrlR = "\x03", "\x04", "\x12"
	arrowUp             = "\x1b[A"
	paste, pasted       = "\x1b[200~", "\x1b[201~"
)

// TestDialogues plays terminal dialogues and checks that PD is changed only where the table expects it.
func TestDialogues(t *testing.T) {
	t.Parallel()

	const prompt, question, dumb = "> ", "offline? (y/N) ", "TERM=dumb"
	offline := []string{"DELETE /store/41"}

	for name, tt := range map[string]struct {
		command, variable string
		turns             []string
		code              cmd.ExitCode
		writes            []string
	}{
		"yes":           {"scale-in -N 41", "", []string{question, "n\x7fYES\r"}, cmd.ExitDone, offline},
		"yes, dumb":     {"scale-in -N 41", dumb, []string{question, "y\r"}, cmd.ExitDone, offline},
		"Enter alone":   {"scale-in -N 41", "", []string{question, "\r", "nothing was changed", ""}, cmd.ExitDeclined, nil},
		"Ctrl-C":        {"scale-in -N 41", "", []string{question, ctrlC}, cmd.ExitInterrupted, nil},
		"Ctrl-D":        {"scale-in -N 41", "", []string{question, ctrlD}, cmd.ExitInterrupted, nil},
		"Ctrl-C, list":  {"scale-in", "", []string{"Which stores", " ", "Which stores", ctrlC}, cmd.ExitInterrupted, nil},
		"Ctrl-C, waits": {"scale-in -N 41 --yes --wait", "", []string{"0.0%", ctrlC}, cmd.ExitInProgress, offline},

		"typed wrong twice": {"force-remove -N 9 --accept-risk=unfenced", "", []string{
			`Type "127.9.9.9:20160" to `, "y\r",
			`Type "127.9.9.9:20160" to `, "127.9.9.9\r",
		}, cmd.ExitDeclined, nil},

		"what was typed ahead is no answer": {"shell", "", []string{
			prompt, "scale-in -N 41\ry\r",
			question, ctrlC,
			"interrupted; nothing was changed", "",
			prompt, "scale-in\r",
			"Which stores", "41",
			"41", " ",
			"Which stores", "\r",
			question, "y\r",
			prompt, "exit\r",
		}, cmd.ExitDone, offline},

		"completion and history": {"shell", "", []string{
			prompt, "ebb che\t--node 10.0.1.\t",
			"10.0.1.41:20160  store 41, Up", "4\t",
			"41:20160 ", ctrlC,
			prompt, "store 3 --jq .store.address\r",
			`"10.0.1.3:20160"`, "nonsense\r",
			`unknown command "nonsense"`, arrowUp + arrowUp + "\r",
			`"10.0.1.3:20160"`, "help\r",
			"Ctrl-R searches", "",
			prompt, "help scale-in\r",
			"all flags, run: ebb scale-in --help", "",
			prompt, ctrlR,
			"History:", "nons",
			"nons", "\r",
			"\x1b[?2004h", "2\r", // the editor is back
			`unknown command "nonsense2"`, "quit\r",
		}, cmd.ExitDone, nil},

		// A command from a wiki or a chat can be wrapped, and have tabs in it.
		"paste": {"shell", "", []string{
			prompt, paste + "scale-in -N 41 --yes\r  --dry-run\r" + pasted,
			"␊  --dry-run␊", "\r",
			"Dry run", "",
			prompt, paste + "scale-in\t-N\t10.0.1.4\t--yes" + pasted + "\r",
			`find node "10.0.1.4"`, "exit\r",
		}, cmd.ExitDone, nil},

		"an interrupt ends the command, not the shell": {"shell", "", []string{
			prompt, "scale-in -N 41 --yes --wait\r",
			"0.0%", ctrlC,
			prompt, "watch\r",
			"0.0%", ctrlC,
			prompt, ctrlD,
		}, cmd.ExitDone, offline},

		"a line that is wrong does not run": {"shell", "", []string{
			prompt, `scale-in -N 41 --yes "--dry-run` + "\r",
			"not run: Unterminated", "scale-in -N " + strings.Repeat("41,", 1400) + "41 --yes --dry-run\r",
			"not run: the line is too long", "exit\r",
		}, cmd.ExitDone, nil},

		"a wide shell": {"shell --wide", "", []string{prompt, "display\r", "Labels", "exit\r"}, cmd.ExitDone, nil},

		"a dumb shell": {"shell", dumb, []string{
			prompt, "scale-in -N 41 --yes" + ctrlC,
			prompt, "scale-in -N " + strings.Repeat("41,", 1400) + "41 --yes --dry-run\r",
			"not run: the line is too long", "exit\r",
		}, cmd.ExitDone, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2, 3, 9, 41)
			pd.AddRegions(10, 1, 2, 41)
			pd.EditStore(9, func(s *cluster.Store) { s.Address, s.StatusAddress = "127.9.9.9:20160", "" })
			pd.Silence(9, time.Hour)

			m := onTerminal(t, strings.Fields(tt.variable), strings.Fields(tt.command+" -u "+pd.URLs()[0])...)
			m.answerPrompts(tt.turns...)
			m.end(tt.code, initialTerminalMode(t))
			pd.ExpectWrites(t, tt.writes...)
		})
	}
}

// The user confirms by typing the number of peers. Neither "yes" nor another number is accepted.
func TestOrphansPrompt(t *testing.T) {
	t.Parallel()

	const prompt = `Type "1 peer" to apply this plan`

	for _, tt := range []struct {
		turns  []string
		code   cmd.ExitCode
		writes []string
	}{
		{[]string{"cannot be undone", "", prompt, "1 peer\r"}, cmd.ExitDone, []string{"POST /operators"}},
		{[]string{prompt, "y\r", prompt, "2 peers\r"}, cmd.ExitDeclined, nil},
		{[]string{prompt, "1" + ctrlC}, cmd.ExitInterrupted, nil},
	} {
		pd := pdtest.New(t, pdtest.V8_5)
		pd.AddStores(1, 2, 3)
		pd.AddRegions(1, 1, 2, 3)
		pd.DropStore(3)
		pd.Edit(func(s *pdtest.State) { s.Obey = true })

		m := onTerminal(t, nil, "orphans", "apply", "-u", pd.URLs()[0])
		m.answerPrompts(tt.turns...)
		m.end(tt.code, initialTerminalMode(t))
		pd.ExpectWrites(t, tt.writes...)
	}
}

func TestShellTerminated(t *testing.T) {
	t.Parallel()

	m := onTerminal(t, nil, "shell")
	m.answerPrompts("ebb> ", "force-remo", "force-remo", "")
	m.cmd.Process.Signal(syscall.SIGTERM)
	m.end(cmd.ExitInterrupted, initialTerminalMode(t))
}

// If a command ignores the first interrupt, the second one terminates it and the shell.
func TestShellSecondInterrupt(t *testing.T) {
	t.Parallel()

	// A test that runs in the background ignores SIGINT, and its children would inherit that.
	_, stop := signal.NotifyContext(t.Context(), syscall.SIGINT)
	defer stop()

	dir := t.TempDir()
	os.WriteFile(dir+"/ebb-playground", []byte("#!/bin/sh\ntrap '' INT\necho stubborn\nread a\nread a\n"), 0o700)

	m := onTerminal(t, []string{"PATH=" + dir}, "shell")
	m.answerPrompts("ebb> ", "playground\r", "stubborn", ctrlC+"\r\r", "ebb> ", "playground\r", "stubborn", "")

	for deadline := time.Now().Add(waitTimeout); len(m.done) == 0 && time.Now().Before(deadline); {
		m.master.WriteString(ctrlC)
		time.Sleep(50 * time.Millisecond)
	}

	m.end(-1, initialTerminalMode(t)) // by the signal
}

// A word is completed in a real shell, also behind the colon of an address.
func TestCompletionInShells(t *testing.T) {
	t.Parallel()

	for _, tt := range [][2]string{
		{"bash --norc", "source <(ebb completion bash)"},
		{"bash --norc", ". /usr/share/bash-completion/bash_completion; source <(ebb completion bash)"},
		{"zsh -f", "autoload -U compinit; compinit -u; source <(ebb completion zsh)"},
		{"fish --no-config", "ebb completion fish | source"},
	} {
		t.Run(tt[0], func(t *testing.T) {
			t.Parallel()

			shell, flag, _ := strings.Cut(tt[0], " ")
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}

			pd := pdtest.New(t, pdtest.V8_5)
			pd.AddStores(1, 2)

			m := startOnTerminal(t, 200, 40, t.TempDir(), nil, exec.Command(shell, flag, "-i"))
			m.answerPrompts("", tt[1]+`; touch topology.yaml; echo SET"UP"`+"\r",
				"SETUP", "ebb scale-i\t-u "+pd.URLs()[0]+" -N 10.0.1.2:\t",
				"20160", " -t topo\t",
				"logy.yaml", "")

			if strings.Contains(m.screen.String(), "10.0.1.2:10.0.1.2") {
				t.Errorf("the word was written twice: %q", &m.screen)
			}
		})
	}
}

func TestShellPassesDebugToItsLines(t *testing.T) {
	t.Parallel()

	m := onTerminal(t, nil, "shell", "--debug")
	m.answerPrompts("ebb> ", "version\r", "args=version", "", "ebb> ", "exit\r")
	m.end(cmd.ExitDone, initialTerminalMode(t))
}
