// Package cmd is the command line: one file per verb, which collects, plans,
// shows, confirms, applies and shows again. The rules are in the packages that
// it joins; only this package knows all of them. To read it, follow a scale-in: scalein.go
// shows the plan and asks, loop.go takes the stores from Up to clean, and change.go has how
// each step is recorded and made.
package cmd

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/ui"
	"ebb/pdclient"
)

// Main runs the program and returns its exit code.
func Main(args []string, streams *ui.Streams) int {
	return int(run(context.Background(), systemEnv(streams), args))
}

// sameInterrupt is how long further signals belong to the first one: timeout(1) sends one to
// the program and another to its group.
const sameInterrupt = 200 * time.Millisecond

// run executes one command line. The first interrupt cancels the context: what
// runs ends in order and says what it leaves. A second one gets the default
// action of the system, which ends the program at once.
func run(ctx context.Context, env *Env, args []string) ExitCode {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	context.AfterFunc(ctx, func() { time.AfterFunc(sameInterrupt, stop) })
	ctx, end := endsWithTerminal(ctx)
	defer end()
	defer env.Streams.Restore()

	env.Args, env.slowPD = args, new(slowPD)
	root := newRoot(env)
	root.SetArgs(joinArgs(args))

	if c, _, err := root.Find(joinArgs(args)); err == nil && changesSomething(c) {
		defer env.Streams.Outlive()()
	}

	command, err := root.ExecuteContextC(ctx)
	code := exitCodeOf(err)
	env.ended(ctx, code, err)
	env.slowPD.tell(env)

	if code != ExitDone && !errors.Is(err, errTold) {
		asJSON := wantsJSON(command) || code == ExitUsage && asksForJSON(args)
		env.printError(env.explained(ctx, err, code), code, asJSON)
	}

	return code
}

// explained returns the error to print for one that has ended a command.
func (e *Env) explained(ctx context.Context, err error, code ExitCode) error {
	switch {
	case code == ExitUsage:
		return orPDCtl(e.Args, err)
	case code == ExitUnreachable:
		return e.whyAway(ctx, err)
	case code == ExitInterrupted && !is[*codedError](err):
		return errInterrupted
	}

	return err
}

// endsWithTerminal cancels the context when the terminal closes, as an interrupt does.
// Shells and the system then send several signals, so none of them ends the program.
func endsWithTerminal(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if signal.Ignored(syscall.SIGHUP) {
		return ctx, cancel // nohup
	}

	closed := make(chan os.Signal, 1)
	signal.Notify(closed, syscall.SIGHUP)

	go func() {
		select {
		case <-closed:
			cancel()
		case <-ctx.Done():
		}
	}()

	return ctx, func() { signal.Stop(closed); cancel() }
}

// changesSomething reports whether a command belongs to the group of those that do.
func changesSomething(c *cobra.Command) bool {
	return c.GroupID == groupChange || c.HasParent() && changesSomething(c.Parent())
}

func (e *Env) printError(err error, code ExitCode, asJSON bool) {
	hints := hintsOf(err)
	for i := range hints {
		hints[i] = e.again(hints[i])
	}

	if asJSON {
		e.printJSONMessage(errorDocument{head("error"), err.Error(), hints, code.String(), code})
		return
	}

	label := e.Streams.Err.Paint(ui.Red, "ebb: ")
	if code == ExitInProgress {
		label = "" // to stop watching is no error
	}

	for _, line := range linesOf(err) {
		_ = e.Streams.Err.Hang(label, line) // there is nowhere left to report a failure
		label = strings.Repeat(" ", ui.Width(label))
	}

	for _, hint := range hints {
		e.Streams.Hint("%s", ui.Clean(hint))
	}
}

// Env is all that commands take from the outside. Tests replace parts of it.
type Env struct {
	Streams  *ui.Streams
	Prompter ui.Prompter
	Now      func() time.Time
	// Sleep returns the context's error when it ends first.
	Sleep func(ctx context.Context, d time.Duration) error
	// NewPD makes a client; it sends nothing.
	NewPD func(pdclient.Config) (*pdclient.Client, error)
	// Dial tries a TCP connection, to see whether a port answers.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Lookup finds the addresses of a host.
	Lookup func(ctx context.Context, host string) ([]string, error)
	// Hosts makes a dialer for the machines of a cluster; it makes no connection yet.
	Hosts func(t *target, opts *sshOptions) hostDialer
	// Run runs another program on the terminal of this one. With replace it takes the place of
	// this one, and gets all signals.
	Run func(ctx context.Context, path string, args []string, replace bool) error
	// Actor names who runs the program, and PID the process, for the record.
	Actor string
	PID   int
	Args  []string
	// chosen names, for -N, what was chosen at a terminal.
	chosen string
	// asked is the cluster that the command is about.
	asked *target
	// running is what the command does, from its first change on.
	running *operation
	// slowPD is how long PD has kept this command waiting.
	slowPD *slowPD
	// Printed, if set, is shown every JSON document, as it is before a jq program.
	Printed func(document []byte)
	// inShell is set for the lines of a shell.
	inShell bool
	// cluster is that of the shell.
	cluster clusterChoice
	// wide is set for all tables of a shell.
	wide bool
	// jsonMessages reports whether what is said on stderr is to be JSON, too; nil
	// is no.
	jsonMessages func() bool
}

func systemEnv(streams *ui.Streams) *Env {
	dialer := new(net.Dialer)
	env := &Env{
		Streams:  streams,
		Prompter: ui.NewPrompter(streams),
		Now:      time.Now,
		Sleep:    pdclient.Sleep,
		NewPD:    pdclient.New,
		Dial:     dialer.DialContext,
		Lookup:   net.DefaultResolver.LookupHost,
		Run:      runChild(streams),
		Actor:    actor(),
		PID:      os.Getpid(),
	}

	env.Hosts = env.sshHosts

	return env
}

func actor() string {
	name := "unknown"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}

	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}

	return name + "@" + host
}

// runChild runs a program on the terminal of this one. An interrupt reaches
// both; the child decides when it ends.
func runChild(streams *ui.Streams) func(context.Context, string, []string, bool) error {
	return func(ctx context.Context, path string, args []string, replace bool) error {
		if replace {
			return syscall.Exec(path, append([]string{path}, args...), os.Environ())
		}

		c := exec.CommandContext(context.WithoutCancel(ctx), path, args...)
		streams.Connect(c)

		return c.Run()
	}
}

// stateDir is where ebb keeps what is of this machine only: $XDG_STATE_HOME/ebb, by default
// ~/.local/state/ebb.
func (e *Env) stateDir() string {
	base := e.Streams.Getenv("XDG_STATE_HOME")
	if base == "" {
		base = filepath.Join(e.home(), ".local", "state")
	}

	return filepath.Join(base, "ebb")
}

// home is the user's home directory, "." when it is unknown.
func (e *Env) home() string {
	if home := e.Streams.Getenv("HOME"); home != "" {
		return home
	}

	if u, err := user.Current(); err == nil && u.HomeDir != "" {
		return u.HomeDir // under cron and systemd there may be no HOME
	}

	return "."
}
