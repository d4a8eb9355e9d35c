package cmd

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"ebb/internal/analysis/finding"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/pdclient"
	"ebb/topology"
	"ebb/topology/file"
)

func TestExitCodeOf(t *testing.T) {
	plain := errors.New("plain")
	unreachable := &pdclient.UnreachableError{Tries: []pdclient.ServerError{{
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
		{"usage", failure.InvalidInput.Wrap(plain, ""), ExitUsage},
		{"coded", failure.Locked.Wrap(plain, ""), ExitLocked},
		{"coded over all else", failure.Refused.Wrap(failure.InvalidInput.Wrap(plain, ""), ""), ExitRefused},
		{"declined", failure.ErrDeclined, ExitDeclined},
		{"unknown node", topology.ErrNode, ExitUsage},
		{"tls file", pdclient.ErrTLSFile, ExitUsage},
		{"joined nodes", errors.Join(topology.ErrNode, topology.ErrNode), ExitUsage},
		{"refused", &change.RefusedError{}, ExitRefused},
		{"moved", &change.ClusterChangedError{}, ExitRefused},
		{"cannot tell", &change.RefusedError{Findings: []finding.Finding{{}}}, ExitInconclusive},
		{"Ctrl-C at a prompt", ui.ErrInterrupted, ExitInterrupted},
		{"Ctrl-C elsewhere", context.Canceled, ExitInterrupted},
		{"unreachable", unreachable, ExitUnreachable},
		{"no leader", pdclient.ErrNoLeader, ExitUnreachable},
		{"deadline", context.DeadlineExceeded, ExitUnreachable},
		{"outcome unknown", unknownOutcome, ExitPartial},
		{"partly", &change.PartialError{Err: plain}, ExitPartial},
		{"partly, then refused", &change.PartialError{Err: failure.Inconclusive.Wrap(plain, "")}, ExitPartial},
		{"partly, then interrupted", &change.PartialError{Err: context.Canceled}, ExitPartial},
		{"partly, then unreachable", &change.PartialError{Err: unreachable}, ExitPartial},
		{"file locked", file.ErrLocked, ExitLocked},
		{"tiup's lock", file.ErrScaleOut, ExitLocked},
		{"file changed", file.ErrChanged, ExitRefused},
		{"file changed, partly", &change.PartialError{Err: file.ErrChanged}, ExitPartial},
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
				fmt.Errorf("x: %w", tt.err), failure.WithHint(tt.err, "y"), errors.Join(plain, tt.err),
			} {
				if got := exitCodeOf(wrapped); got != tt.want {
					t.Errorf("wrapped in %T: exit code %d, want %d", wrapped, got, tt.want)
				}
			}
		})
	}
}
