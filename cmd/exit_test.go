package cmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"ebb/internal/finding"
	"ebb/internal/ui"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"

	"ebb/internal/change"
)

func TestExitCodeOf(t *testing.T) {
	plain := errors.New("plain")
	unreachable := &pdclient.UnreachableError{Tries: []pdclient.Try{{
		Endpoint: "http://a:1", Err: context.DeadlineExceeded,
	}}}

	unknownOutcome := pdclient.ErrOutcomeUnknown

	tests := []struct {
		name string
		err  error
		want ExitCode
	}{
		{"nil", nil, ExitDone},
		{"plain", plain, ExitFailed},
		{"usage", &usageError{err: plain}, ExitUsage},
		{"coded", &codedError{plain, ExitLocked}, ExitLocked},
		{"coded over all else", &codedError{&usageError{err: plain}, ExitNo}, ExitNo},
		{"declined", errDeclined, ExitDeclined},
		{"unknown node", &topology.NodeError{}, ExitUsage},
		{"tls file", pdclient.ErrTLSFile, ExitUsage},
		{"joined nodes", errors.Join(&topology.NodeError{}, &topology.NodeError{}), ExitUsage},
		{"refused", &change.RefusedError{}, ExitNo},
		{"moved", &change.MovedError{}, ExitNo},
		{"cannot tell", &change.RefusedError{Findings: []finding.Finding{{}}}, ExitCannotTell},
		{"Ctrl-C at a prompt", ui.ErrInterrupted, ExitInterrupted},
		{"Ctrl-C elsewhere", context.Canceled, ExitInterrupted},
		{"unreachable", unreachable, ExitUnreachable},
		{"no leader", pdclient.ErrNoLeader, ExitUnreachable},
		{"deadline", context.DeadlineExceeded, ExitUnreachable},
		{"outcome unknown", unknownOutcome, ExitPartly},
		{"partly", &change.PartialError{Err: plain}, ExitPartly},
		{"partly, then refused", &change.PartialError{Err: &codedError{plain, ExitCannotTell}}, ExitPartly},
		{"partly, then interrupted", &change.PartialError{Err: context.Canceled}, ExitPartly},
		{"partly, then unreachable", &change.PartialError{Err: unreachable}, ExitPartly},
		{"file locked", file.ErrLocked, ExitLocked},
		{"tiup's lock", &file.ScaleOutError{}, ExitLocked},
		{"file changed", file.ErrChanged, ExitNo},
		{"file changed, partly", &change.PartialError{Err: file.ErrChanged}, ExitPartly},
		{"pd said no", &pdclient.StatusError{Status: 400}, ExitFailed},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := exitCodeOf(tt.err); got != tt.want {
				t.Errorf("exit code %d, want %d", got, tt.want)
			}

			if tt.err == nil {
				return
			}

			for _, wrapped := range []error{
				fmt.Errorf("x: %w", tt.err), &hintedError{tt.err, "y"}, errors.Join(plain, tt.err),
			} {
				if got := exitCodeOf(wrapped); got != tt.want {
					t.Errorf("wrapped in %T: exit code %d, want %d", wrapped, got, tt.want)
				}
			}
		})
	}
}

func TestExitCodesAreDocumented(t *testing.T) {
	topic := newExitCodesTopic().Long
	numbers, names := make(map[ExitCode]bool), make(map[string]bool)
	for _, e := range exitCodes {
		if numbers[e.Code] || names[e.Name] {
			t.Errorf("exit code %d (%s) is listed twice", e.Code, e.Name)
		}

		numbers[e.Code], names[e.Name] = true, true
		if e.Code.String() != e.Name || e.Text == "" || strings.HasSuffix(e.Text, ".") {
			t.Errorf("exit code %d: name %q, text %q", e.Code, e.Code, e.Text)
		}

		if !strings.Contains(topic, fmt.Sprintf("%5s  %s\n", strconv.Itoa(int(e.Code)), e.Text)) {
			t.Errorf("help exit-codes does not list %d", e.Code)
		}
	}

	if numbers[2] {
		t.Error("2 is what a panic of the Go runtime ends with")
	}

	for code := ExitDone; code <= ExitLocked; code++ {
		if code != 2 && !numbers[code] {
			t.Errorf("exit code %d is not documented", code)
		}
	}

	if !numbers[ExitInterrupted] {
		t.Error("130 is not documented")
	}
}
