package cmd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
)

// newPlaygroundCommand delegates to ebb-playground, a separate program because it links a complete PD.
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
		RunE:               func(c *cobra.Command, args []string) error { return runProgram(env, c, args) },
	}
}

// newKubeCommand delegates to ebb-kube, a separate program because it links a Kubernetes client.
func newKubeCommand(env *Env) *cobra.Command {
	return &cobra.Command{
		Use:        "kube [flags]",
		Short:      "Explain what blocks a TiDB cluster on Kubernetes",
		SuggestFor: []string{"k8s", "kubectl", "kubernetes"},
		Long: `Explain which pod, node and volume belong to a store, whether a pod can be replaced, and
why a Backup, Restore or scale-in of TiDB Operator does not end.

This runs the program ebb-kube, which is installed beside ebb or on PATH. For its
commands, see: ebb kube --help` +
			readExitStatus(ExitRefused, ExitInconclusive, ExitDeclined),
		Example: `  ebb kube display -n tidb
  ebb kube check basic-tikv-2 -n tidb
  ebb kube run basic -n tidb -- diagnose`,
		DisableFlagParsing: true,
		RunE:               func(c *cobra.Command, args []string) error { return runProgram(env, c, args) },
	}
}

// runProgram runs ebb-COMMAND from the directory of this executable, or from PATH. That program prints its
// own errors.
func runProgram(env *Env, c *cobra.Command, args []string) error {
	self, selfErr := os.Executable()

	path, err := exec.LookPath(filepath.Dir(self) + "/ebb-" + c.Name())
	if err != nil || selfErr != nil {
		path, err = exec.LookPath("ebb-" + c.Name())
	}

	if err != nil {
		return failure.WithHint(err, "build it with: make "+c.Name())
	}

	args, _ = cutDebugFlag(args)
	env.Log.Info("run program", "path", path)

	err = env.Run(c.Context(), path, args, !env.inShell)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return &childExitError{ExitCode(exit.ExitCode())}
	}

	return err
}
