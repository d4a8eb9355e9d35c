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
		Short:      "Run a local test cluster",
		SuggestFor: []string{"demo"},
		Long: `Run a real PD with simulated TiKV and TiFlash stores on this machine.

This command runs ebb-playground, which must be in the same directory as ebb or
on PATH. To list its commands, run: ebb playground --help` +
			exitStatus(ExitDone, ExitFailed, ExitUsage, ExitInterrupted),
		Example: `  # Start a cluster with 5 TiKV stores, 1 TiFlash store and 2,000 Regions
  ebb playground --stores 5 --tiflash 1 --regions 2000

  # Stop all playground clusters
  ebb playground stop --all`,
		DisableFlagParsing: true,
		RunE:               func(c *cobra.Command, args []string) error { return runProgram(env, c, args) },
	}
}

// newKubeCommand delegates to ebb-kube, a separate program because it links a Kubernetes client.
func newKubeCommand(env *Env) *cobra.Command {
	return &cobra.Command{
		Use:        "kube [flags]",
		Short:      "Troubleshoot a TiDB cluster on Kubernetes",
		SuggestFor: []string{"k8s", "kubectl", "kubernetes"},
		Long: `Show the pod, node and volume of each store, check whether a pod can be
replaced, and explain why a TiDB Operator Backup, Restore or scale-in is stuck.

This command runs ebb-kube, which must be in the same directory as ebb or on
PATH. To list its commands, run: ebb kube --help` +
			readExitStatus(ExitRefused, ExitInconclusive, ExitDeclined),
		Example: `  # Show the stores and their pods in the namespace "tidb"
  ebb kube display -n tidb

  # Check whether a pod can be replaced
  ebb kube check basic-tikv-2 -n tidb

  # Run ebb diagnose on the cluster "basic"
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
		return failure.WithHint(err, "build it with: make %s", c.Name())
	}

	args, _ = cutDebugFlag(args)
	env.Log.Info("run program", "path", path)

	err = env.Run(c.Context(), path, args, !env.inShell)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return &childExitError{ExitCode(exit.ExitCode())}
	}

	return err
}
