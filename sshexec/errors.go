package sshexec

import (
	"errors"
	"fmt"
	"strings"
)

// Outcomes of a command whose exit status is not known, for errors.Is.
var (
	// ErrOutcomeUnknown: the command was sent. It can have done a part of its work, and can still
	// run.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrNoAnswer: the answer to a command that only reads was lost.
	ErrNoAnswer = errors.New("no answer")
	// ErrNotStarted: the command did not begin, so it has changed nothing.
	ErrNotStarted = errors.New("command not started")
	// ErrUnreachable comes with ErrNotStarted: no connection could be made. The host can still run.
	ErrUnreachable = errors.New("host unreachable over ssh")
)

// Error is returned for a command whose exit status is not known.
type Error struct {
	error
	outcome error
	hint    string
}

// Unwrap returns the outcome and the reason.
func (e *Error) Unwrap() []error { return []error{e.outcome, e.error} }

// OutcomeUnknown reports whether the command can have run.
func (e *Error) OutcomeUnknown() bool { return errors.Is(e.outcome, ErrOutcomeUnknown) }

// Hint says what to do next; it can be "".
func (e *Error) Hint() string { return e.hint }

func unreachable(t Target, err error) error {
	return &Error{fmt.Errorf("connect to %s: %w", t, err), errors.Join(ErrUnreachable, ErrNotStarted), ""}
}

// ExitError is returned for a command that exited with a status other than 0.
type ExitError struct {
	Host   string
	Status int
	Stderr string
}

func (e *ExitError) Error() string {
	text := fmt.Sprintf("%s: exit status %d", e.Host, e.Status)
	if line := lastLine(e.Stderr); line != "" {
		text += ": " + line
	}

	return text
}

// lastLine is where most programs say the reason.
func lastLine(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return lines[len(lines)-1]
}
