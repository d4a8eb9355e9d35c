package cmd

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ebb/internal/cli/ui"
)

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

// exitAsDocumented returns code if the command documents it, and otherwise a code that no script expects.
func exitAsDocumented(args []string, code int) int {
	c, _, err := newRoot(NewEnv(ui.NewTestStreams("").Streams)).Find(joinJQArgs(args))
	if err != nil || !c.Runnable() || strings.HasPrefix(c.Name(), "__") {
		return code
	}

	_, block, _ := strings.Cut(c.Long, exitTitle)
	if strings.Contains("\n"+block, fmt.Sprintf("\n  %3d  ", code)) {
		return code
	}

	fmt.Fprintf(os.Stderr, "%s ended with exit code %d, which its exit status does not have\n", c.CommandPath(), code)

	return 99
}
