package cmd

import (
	"github.com/spf13/cobra"
)

func newPDCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "pd",
		Short: "Back up, restore, check and defragment PD's metadata",
		Long: `PD stores the metadata of the cluster in etcd: stores, placement rules, store limits,
schedulers and timestamps (TSO). These commands check, maintain and recover that metadata.` +
			exitStatus(ExitDone, ExitUsage),
		Example: `  # Back up PD's metadata
  ebb pd backup prod --dir /var/lib/ebb

  # Restore the latest backup
  ebb pd restore prod`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}

	c.AddCommand(
		newPDHealthCommand(env),
		newPDDefragCommand(env),
		newPDBackupCommand(env),
		newPDRestoreCommand(env),
		newPDResumeCommand(env),
	)

	return c
}
