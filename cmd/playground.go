package cmd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
)

// playgroundProgram is a program of its own, because it contains a whole PD.
const playgroundProgram = "ebb-playground"

func newPlaygroundCommand(env *Env) *cobra.Command {
	return &cobra.Command{
		Use:        "playground [flags]",
		Short:      "Run a local cluster to try everything on",
		SuggestFor: []string{"demo"},
		Long: `Run a real PD with simulated TiKV and TiFlash stores on this machine.

This runs the program ebb-playground, which is installed beside ebb or on PATH. For its
commands, see: ebb playground --help` +
			exitStatus(ExitDone, ExitFailed, ExitUsage, ExitInterrupted),
		Example: `  ebb playground --stores 5 --tiflash 1 --regions 2000
  ebb playground stop --all`,
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, args []string) error {
			return runProgram(c.Context(), env, playgroundProgram, args)
		},
	}
}

// runProgram runs another program of ebb, which says itself why it fails.
func runProgram(ctx context.Context, env *Env, name string, args []string) error {
	path, err := findProgram(name)
	if err != nil {
		return &hintedError{err, "build it with: make " + strings.TrimPrefix(name, "ebb-")}
	}

	err = env.Run(ctx, path, args, !env.inShell)

	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return &codedError{errTold, ExitCode(exit.ExitCode())}
	}

	return err
}

func findProgram(name string) (string, error) {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), name)
		if info, err := os.Stat(beside); err == nil && info.Mode().IsRegular() {
			return beside, nil
		}
	}

	return exec.LookPath(name)
}
