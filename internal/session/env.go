package session

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/session/tiup"
	"ebb/pdclient"
)

// Env holds the dependencies of a session. Tests replace parts of it. All functions must be set,
// except OnSlowPD, and must be safe for concurrent use.
type Env struct {
	// Now returns the local time. It is for timeouts; shared records use [Conn.Now].
	Now func() time.Time
	// Sleep waits for d. It returns the context's error if the context ends first.
	Sleep func(ctx context.Context, d time.Duration) error
	// Every calls do at each interval, whatever the caller does meanwhile, until stop is called. stop ends the
	// context of a running call, and waits for it.
	Every func(ctx context.Context, interval time.Duration, do func(context.Context)) (stop func())
	// NewPD returns a PD client without sending a request.
	NewPD func(pdclient.Config) (*pdclient.Client, error)
	// OnSlowPD is passed to the PD client as pdclient.Config.Slow.
	OnSlowPD func(path string, took time.Duration, answered bool)
	// Dial opens a TCP connection. It is used to probe ports.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Lookup returns the IP addresses of a host.
	Lookup func(ctx context.Context, host string) ([]string, error)
	// Hosts returns a Dialer for the hosts of a session that has a topology. It does not connect yet.
	Hosts func(sess *Session, opts *SSHOptions) Dialer
	// ListTiup returns the processes of tiup on this machine.
	ListTiup func(context.Context) ([]tiup.Process, error)
	// Notifier receives the messages for the user.
	Notifier Notifier
	// Log is the log of the run, and must not be nil. A record with the attribute change=true makes the
	// run write its log file; see package runlog. Records must not contain secrets.
	Log *slog.Logger

	// Actor ("user@host") and PID identify this process in locks and in the audit log.
	Actor string
	PID   int
	// StateDir is the directory for state that is local to this machine.
	StateDir string
	// Version is the version of ebb.
	Version string
}

// Every implements [Env.Every] with a goroutine.
func Every(ctx context.Context, interval time.Duration, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)

	var running sync.WaitGroup

	running.Go(func() {
		for pdclient.Sleep(ctx, interval) == nil {
			do(ctx)
		}
	})

	return func() {
		cancel()
		running.Wait()
	}
}

// A Notifier shows messages to the user. They are [advice.Advice], so that they keep their commands. It
// must be safe for concurrent use.
type Notifier interface {
	// Progress shows what a command is doing or has done. JSON output omits it, because the events have the same facts.
	// With once, a text that was shown before is not repeated.
	Progress(text advice.Advice, once bool)
	// Activity shows what a command is busy with. On a terminal, the next output replaces it.
	Activity(text string)
	// Conclude adds a text to the lines with which the command ends. A repeated text is added once.
	Conclude(part ConclusionPart, text advice.Advice)
	// Note shows information.
	Note(text advice.Advice)
	// Warn shows a problem that does not stop the command.
	Warn(text advice.Advice)
	// Hint shows a remediation for the preceding message.
	Hint(text advice.Advice)
	// StartRegionScan starts a progress display. The caller passes the number of Regions read so far
	// to update, and calls done to remove the display.
	StartRegionScan() (update func(regions int), done func())
}

// ConclusionPart is a part of the lines with which a command ends.
type ConclusionPart int

// The parts, in the order in which they are shown.
const (
	Result   ConclusionPart = iota // what the command has achieved
	Remark                         // what remains
	NextStep                       // what the operator can do next
)

// Resultf reports at the end of the command what it has achieved.
func (e *Env) Resultf(format string, args ...any) {
	e.Notifier.Conclude(Result, advice.New(format, args...))
}

// Remarkf reports at the end of the command what remains.
func (e *Env) Remarkf(format string, args ...any) {
	e.Notifier.Conclude(Remark, advice.New(format, args...))
}

// NextStepf suggests an action at the end of the command.
func (e *Env) NextStepf(format string, args ...any) {
	e.Notifier.Conclude(NextStep, advice.New(format, args...))
}

// Progressf formats a line of progress and sends it to the Notifier.
func (e *Env) Progressf(format string, args ...any) {
	e.Notifier.Progress(advice.New(format, args...), false)
}

// ProgressOnce is like Progressf for a line that is not repeated.
func (e *Env) ProgressOnce(format string, args ...any) {
	e.Notifier.Progress(advice.New(format, args...), true)
}

// Notef formats a note and sends it to the Notifier.
func (e *Env) Notef(format string, args ...any) { e.Notifier.Note(advice.New(format, args...)) }

// Warnf formats a warning and sends it to the Notifier.
func (e *Env) Warnf(format string, args ...any) { e.Notifier.Warn(advice.New(format, args...)) }

// Hintf formats a hint and sends it to the Notifier.
func (e *Env) Hintf(format string, args ...any) { e.Notifier.Hint(advice.New(format, args...)) }
