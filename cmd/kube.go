package cmd

import "github.com/spf13/cobra"

// kubeProgram is a program of its own, because it contains a client for Kubernetes.
const kubeProgram = "ebb-kube"

func newKubeCommand(env *Env) *cobra.Command {
	return &cobra.Command{
		Use:        "kube [flags]",
		Short:      "Explain what blocks a TiDB cluster on Kubernetes",
		SuggestFor: []string{"k8s", "kubectl", "kubernetes"},
		Long: `Explain which pod, node and volume belong to a store, whether a pod can be replaced, and
why a Backup, Restore or scale-in of TiDB Operator does not end.

This runs the program ebb-kube, which is installed beside ebb or on PATH. For its
commands, see: ebb kube --help` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitUnreachable,
				ExitInterrupted),
		Example: `  ebb kube display -n tidb
  ebb kube check basic-tikv-2 -n tidb
  ebb kube run basic -n tidb -- diagnose`,
		DisableFlagParsing: true,
		RunE: func(c *cobra.Command, args []string) error {
			return runProgram(c.Context(), env, kubeProgram, args)
		},
	}
}
