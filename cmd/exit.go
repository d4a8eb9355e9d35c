package cmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/failure"
)

// ExitCode is the exit status of the program. It does not depend on the output format.
type ExitCode int

// The exit codes. 2 is not used, because the Go runtime exits with 2 on a panic.
const (
	ExitDone         ExitCode = 0
	ExitFailed       ExitCode = 1
	ExitRefused      ExitCode = 3
	ExitUsage        ExitCode = 4
	ExitInconclusive ExitCode = 5
	ExitDeclined     ExitCode = 6
	ExitInProgress   ExitCode = 7
	ExitPartial      ExitCode = 8
	ExitUnreachable  ExitCode = 9
	ExitLocked       ExitCode = 10
	ExitCancelled    ExitCode = 11
	ExitInterrupted  ExitCode = 130
)

// exitCodes has the name of each code in JSON errors, and its description in the help.
var exitCodes = map[ExitCode]struct{ name, text string }{
	ExitDone:         {"done", "success, or nothing to do"},
	ExitFailed:       {"failed", "failed; see the error on stderr"},
	ExitRefused:      {"refused", "unsafe or not approved (nothing was changed), or a problem was found"},
	ExitUsage:        {"usage", "invalid flags, arguments or input file; nothing was changed"},
	ExitInconclusive: {"inconclusive", "inconclusive: a check could not run; nothing was changed"},
	ExitDeclined:     {"declined", "declined at the prompt; nothing was changed"},
	ExitInProgress:   {"in-progress", "still in progress after a timeout or Ctrl-C; the scale-in continues"},
	ExitPartial:      {"partial", "partly done; stderr shows what remains, and how to continue"},
	ExitUnreachable:  {"unreachable", "could not reach PD before the timeout"},
	ExitLocked:       {"locked", "another operation holds the lock"},
	ExitCancelled:    {"cancelled", "a store was cancelled; stderr shows by whom, and how to continue"},
	ExitInterrupted:  {"interrupted", "interrupted before anything was changed"},
}

func (c ExitCode) String() string { return exitCodes[c].name }

// exitTitle separates the description of a command from its exit codes in cobra's Long text.
const exitTitle = "\n\nExit status:\n"

// exitStatus formats the exit status section of a command's help.
func exitStatus(codes ...ExitCode) string {
	var lines []string
	for _, code := range slices.Compact(slices.Sorted(slices.Values(codes))) {
		lines = append(lines, fmt.Sprintf("  %3d  %s", code, exitCodes[code].text))
	}

	return exitTitle + strings.Join(lines, "\n")
}

// readExitStatus is exitStatus with the codes common to all commands that read a cluster.
func readExitStatus(more ...ExitCode) string {
	return exitStatus(append(more, ExitDone, ExitFailed, ExitUsage, ExitUnreachable, ExitInterrupted)...)
}

// changeExitStatus is exitStatus with the codes common to all commands that change a cluster.
func changeExitStatus(more ...ExitCode) string {
	return readExitStatus(append(more, ExitRefused, ExitInconclusive, ExitDeclined, ExitPartial, ExitLocked)...)
}

// errSilent marks a failure that has already been reported. It sets the exit code but is not printed.
var errSilent = errors.New("failed; the error was already reported")

// exitCodeByKind maps each kind of error to its exit code.
var exitCodeByKind = map[failure.Kind]ExitCode{
	failure.None:         ExitDone,
	failure.Failed:       ExitFailed,
	failure.Refused:      ExitRefused,
	failure.InvalidInput: ExitUsage,
	failure.Inconclusive: ExitInconclusive,
	failure.Declined:     ExitDeclined,
	failure.InProgress:   ExitInProgress,
	failure.Partial:      ExitPartial,
	failure.Unreachable:  ExitUnreachable,
	failure.Locked:       ExitLocked,
	failure.Cancelled:    ExitCancelled,
	failure.Interrupted:  ExitInterrupted,
}

// childExitError passes on the exit code of a child process that has printed its own error.
type childExitError struct{ code ExitCode }

func (e *childExitError) Error() string { return errSilent.Error() }
func (e *childExitError) Unwrap() error { return errSilent }

// exitCodeOf maps an error to an exit code. No other function does.
func exitCodeOf(err error) ExitCode {
	if child, ok := errors.AsType[*childExitError](err); ok {
		return child.code
	}

	return exitCodeByKind[failure.KindOf(err)]
}

// resultError converts a result to an error of the matching kind.
func resultError(r finding.Result, text string, hint advice.Advice) error {
	kind := failure.Refused

	switch r {
	case finding.OK:
		return nil
	case finding.Inconclusive:
		kind = failure.Inconclusive
	}

	return kind.New(text, "%v", hint)
}
