package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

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
		{"inconclusive", &change.RefusedError{Findings: []finding.Finding{{}}}, ExitInconclusive},
		{"Ctrl-C at a prompt", ui.ErrInterrupted, ExitInterrupted},
		{"Ctrl-C elsewhere", context.Canceled, ExitInterrupted},
		{"unreachable", unreachable, ExitUnreachable},
		{"no leader", pdclient.ErrNoLeader, ExitUnreachable},
		{"deadline", context.DeadlineExceeded, ExitUnreachable},
		{"outcome unknown", unknownOutcome, ExitPartial},
		{"partial", &change.PartialError{Err: plain}, ExitPartial},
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

// documentedCodes returns the exit codes that the help of a command lists.
func documentedCodes(t testing.TB, c *cobra.Command) []ExitCode {
	t.Helper()
	_, block, _ := strings.Cut(c.Long, exitTitle)

	var codes []ExitCode
	for line := range strings.Lines(block) {
		code, err := strconv.Atoi(strings.Fields(line)[0])
		if err != nil {
			t.Errorf("%s: exit status: %v", c.CommandPath(), err)
		}

		codes = append(codes, ExitCode(code))
	}

	return codes
}

// A command that contacts PD documents the exit codes for an unreachable PD and an interrupt. A command
// that prompts documents the code for a declined confirmation.
func TestExitStatusBlocks(t *testing.T) {
	for _, c := range commands(t) {
		if !c.Runnable() {
			continue
		}

		want := []ExitCode{ExitDone, ExitUsage}
		if c.Flags().Lookup("output") != nil { // writing the output can fail
			want = append(want, ExitFailed)
		}

		if c.Flags().Lookup("pd") != nil {
			want = append(want, ExitFailed, ExitUnreachable, ExitInterrupted)
		}

		if c.Flags().Lookup("yes") != nil {
			want = append(want, ExitRefused, ExitInconclusive, ExitDeclined, ExitPartial, ExitLocked)
		}

		codes := documentedCodes(t, c)
		for _, code := range want {
			if !slices.Contains(codes, code) {
				t.Errorf("%s does not document exit code %d", c.CommandPath(), code)
			}
		}

		if c.Flags().Lookup("yes") == nil && c.Name() != "shell" && !c.DisableFlagParsing &&
			slices.Contains(codes, ExitDeclined) {
			t.Errorf("%s documents that it is declined, but asks nothing", c.CommandPath())
		}

		if c.Flags().Lookup("pd") == nil && !c.DisableFlagParsing && slices.Contains(codes, ExitUnreachable) {
			t.Errorf("%s documents that PD is out of reach, but knows none", c.CommandPath())
		}
	}
}
