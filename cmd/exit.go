package cmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/advice"
	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/internal/shellword"
	"ebb/internal/ui"
)

// ExitCode is the status that the program ends with. It is the same in every
// output format.
type ExitCode int

// The exit codes. 2 is never used: the Go runtime ends with it on a panic.
const (
	ExitDone        ExitCode = 0
	ExitFailed      ExitCode = 1
	ExitNo          ExitCode = 3
	ExitUsage       ExitCode = 4
	ExitCannotTell  ExitCode = 5
	ExitDeclined    ExitCode = 6
	ExitInProgress  ExitCode = 7
	ExitPartly      ExitCode = 8
	ExitUnreachable ExitCode = 9
	ExitLocked      ExitCode = 10
	ExitCancelled   ExitCode = 11
	ExitInterrupted ExitCode = 130
)

// exitCodes has the name of each code in JSON errors, and what it means.
var exitCodes = map[ExitCode]struct{ name, text string }{
	ExitDone:        {"done", "done, or there was nothing to do"},
	ExitFailed:      {"failed", "failed; stderr says what and why"},
	ExitNo:          {"no", "no: refused as unsafe, with nothing changed, or a problem was found"},
	ExitUsage:       {"usage", "wrong flags or arguments, or an invalid file; nothing was changed"},
	ExitCannotTell:  {"cannot-tell", "inconclusive: a check could not run; nothing was changed"},
	ExitDeclined:    {"declined", "declined at the prompt; nothing was changed"},
	ExitInProgress:  {"in-progress", "in progress: timed out or detached; the scale-in continues"},
	ExitPartly:      {"partly", "partly done; stderr lists what is left, and the same command continues"},
	ExitUnreachable: {"unreachable", "PD could not be reached in time"},
	ExitLocked:      {"locked", "another operation holds the lock"},
	ExitCancelled:   {"cancelled", "the scale-in was cancelled half way; see ebb jobs before you run it again"},
	ExitInterrupted: {"interrupted", "interrupted before anything was changed"},
}

func (c ExitCode) String() string { return exitCodes[c].name }

// exitTitle is where the exit codes begin in the help of a command.
const exitTitle = "\n\nExit status:\n"

// exitStatus is the end of a command's help.
func exitStatus(codes ...ExitCode) string {
	var lines []string
	for _, code := range slices.Compact(slices.Sorted(slices.Values(codes))) {
		lines = append(lines, fmt.Sprintf("  %3d  %s", code, exitCodes[code].text))
	}

	return exitTitle + strings.Join(lines, "\n")
}

// readExitStatus is exitStatus for a command that reads a cluster, with more codes of its own.
func readExitStatus(more ...ExitCode) string {
	return exitStatus(append(more, ExitDone, ExitFailed, ExitUsage, ExitUnreachable, ExitInterrupted)...)
}

// changeExitStatus is readExitStatus for a command that plans a change, and asks.
func changeExitStatus(more ...ExitCode) string {
	return readExitStatus(append(more, ExitNo, ExitCannotTell, ExitDeclined, ExitPartly, ExitLocked)...)
}

// errSilent stands for what another program has said on stderr itself.
var errSilent = errors.New("failed; why was said already")

// exitCodeByKind maps each kind of error to its exit code.
var exitCodeByKind = map[failure.Kind]ExitCode{
	failure.None:         ExitDone,
	failure.Failed:       ExitFailed,
	failure.Refused:      ExitNo,
	failure.InvalidInput: ExitUsage,
	failure.Inconclusive: ExitCannotTell,
	failure.Declined:     ExitDeclined,
	failure.InProgress:   ExitInProgress,
	failure.Partial:      ExitPartly,
	failure.Unreachable:  ExitUnreachable,
	failure.Locked:       ExitLocked,
	failure.Cancelled:    ExitCancelled,
	failure.Interrupted:  ExitInterrupted,
}

// childExitError passes on the exit code of a child process that has printed its own error.
type childExitError struct{ code ExitCode }

func (e *childExitError) Error() string { return errSilent.Error() }
func (e *childExitError) Unwrap() error { return errSilent }

// exitCodeOf is the one place where errors become exit codes.
func exitCodeOf(err error) ExitCode {
	if child, ok := errors.AsType[*childExitError](err); ok {
		return child.code
	}

	return exitCodeByKind[failure.KindOf(err)]
}

// hasErrorType reports whether there is an error of type E in err.
func hasErrorType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// resumeHint says how to continue an operation. resume is the zero value if the same command does that.
func (e *Env) resumeHint(resume advice.Advice) string {
	switch {
	case !resume.IsZero():
		return resume.Line()
	case e.chosenStores != "": // the next list would not offer these stores
		return "to go on, run the same command with -N " + e.chosenStores + " again"
	}

	return "to go on, run the same command again"
}

// sameCommand is the command line of this run, for the hint to run it again.
func (e *Env) sameCommand() string {
	words := append([]string{"ebb"}, lists.Map(e.Args, shellword.Quote)...)

	if e.chosenStores != "" {
		words = append(words, "-N", e.chosenStores)
	}

	return strings.Join(words, " ")
}

// printError prints the error that has ended a command, and its hints. All lines but the first are
// indented, so that a line break in a text that another machine sent begins no line of ebb.
func (e *Env) printError(err error, code ExitCode, asJSON bool) {
	hints := failure.Hints(err)

	if asJSON {
		e.printJSONMessage(errorDocument{newEnvelope("error"), err.Error(), hints, e.logPath, code.String(), code})
		return
	}

	if code != ExitInProgress {
		e.printLogPath()
	}

	label, indent := e.Streams.Err.Paint(ui.Red, "ebb: "), "     "
	if code == ExitInProgress {
		label, indent = "", "  " // to stop watching is no error
	}

	for line := range strings.SplitSeq(err.Error(), "\n") {
		e.Streams.Err.Hang(label, line)
		label = indent
	}

	for _, hint := range hints {
		e.Streams.Hint("%s", hint)
	}
}
