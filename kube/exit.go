package main

import (
	"context"
	"errors"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/pdclient"
)

// Exit codes. They have the same meaning as those of ebb.
const (
	exitDone         = 0
	exitFailed       = 1
	exitRefused      = 3
	exitUsage        = 4
	exitInconclusive = 5
	exitDeclined     = 6
	exitUnreachable  = 9
	exitInterrupted  = 130
)

// exitNames maps exit codes to the "code" field of a JSON error.
var exitNames = map[int]string{
	exitFailed:       "failed",
	exitRefused:      "refused",
	exitUsage:        "usage",
	exitInconclusive: "inconclusive",
	exitDeclined:     "declined",
	exitUnreachable:  "unreachable",
	exitInterrupted:  "interrupted",
}

// exitStatus is appended to every help text.
const exitStatus = `
Exit status:
    0  success, or yes
    1  failed; see the error on stderr
    3  no, or a problem was found
    4  invalid flags or arguments
    5  inconclusive; nothing was changed
    6  declined at the prompt; nothing was changed
    9  PD could not be reached
  130  interrupted
`

// failure is an error with an exit code and a hint.
type failure struct {
	error
	code int
	hint advice.Advice
}

func (f *failure) Unwrap() error { return f.error }

func fail(code int, hint advice.Advice, format string, args ...any) *failure {
	return &failure{fmt.Errorf(format, args...), code, hint}
}

func usage(hint advice.Advice, format string, args ...any) error {
	return fail(exitUsage, hint, format, args...)
}

// silentExit is an error that only sets the exit code, because the command has already printed its result.
type silentExit int

func (silentExit) Error() string { return "answered" }

// report prints an error with its hint, and returns its exit code.
func (k *kube) report(err error) int {
	if code, ok := errors.AsType[silentExit](err); ok {
		return int(code)
	}

	f := &failure{err, exitFailed, advice.Advice{}}

	switch {
	case errors.As(err, &f):
	case errors.Is(err, context.Canceled), errors.Is(err, ui.ErrInterrupted):
		f = fail(exitInterrupted, advice.Advice{}, "interrupted; nothing was changed")
	case errors.Is(err, pdclient.ErrUnreachable):
		f.code = exitUnreachable
	}

	if k.format == "json" {
		fields := map[string]any{"message": f.Error(), "code": exitNames[f.code], "exit_code": f.code}
		if !f.hint.IsZero() {
			fields["hints"] = []advice.Advice{f.hint}
		}

		_ = printJSON(k.Err, "error", fields) // there is nowhere left to report a failure
		return f.code
	}

	k.Err.Hang(k.Err.Paint(ui.Red, "ebb: "), f.Error())
	if !f.hint.IsZero() {
		k.Err.Hangf(k.Err.Paint(ui.Cyan, "hint:")+" ", "%v", f.hint)
	}

	return f.code
}
