package cmd

import (
	"fmt"

	"github.com/spf13/cobra"
)

const (
	groupRead   = "read"
	groupChange = "change"
	groupLocal  = "local"
)

// newRoot builds a fresh command tree. Flag values live in it, so it is built
// once per command line.
func newRoot(env *Env) *cobra.Command {
	root := &cobra.Command{
		Use:   "ebb",
		Short: "Scale in TiKV and TiFlash stores of a TiDB cluster",
		Long: `ebb scales in TiKV and TiFlash stores of a TiDB cluster safely, and can cancel a
scale-in. It reads a tiup topology and uses PD's HTTP API.

During a scale-in a store goes Up -> Offline (PD moves its Regions away) -> Tombstone.
Until it is Tombstone, ebb cancel-offline sets it Up again.` + exitStatus(ExitDone, ExitUsage),
		Example: "  ebb playground --background\n  ebb display prod\n  ebb scale-in prod -N 10.0.1.7:20160 --dry-run",
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(c.OutOrStdout(), shortHelp(c, env.inShell))
			return err
		},
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       Version,
	}

	root.SetIn(env.Streams.In)
	root.SetOut(env.Streams.Out)
	root.SetErr(env.Streams.Err)

	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		fmt.Fprint(c.OutOrStdout(), helpText(c, env.Streams.Out.Width()))
	})

	root.SetVersionTemplate("ebb {{.Version}}\n")
	root.SetFlagErrorFunc(flagError)

	root.Flags().Bool("version", false, "print the version")
	root.PersistentFlags().Bool("wide", false, "show all columns of a table, even if lines wrap")

	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		wide, _ := c.Flags().GetBool("wide")
		env.Streams.SetWide(wide || env.wide)
		env.jsonMessages = func() bool { return wantsJSON(c) }

		return checkValues(c, env.Args)
	}

	root.CompletionOptions.DisableDefaultCmd = true // there is one of our own

	addCommands(root, env)

	return root
}

func addCommands(root *cobra.Command, env *Env) {
	addGroup(root, groupRead, "Inspect:",
		newDisplayCommand(env),
		newCheckCommand(env),
		newWatchCommand(env),
		newDiagnoseCommand(env),
		newExplainCommand(env),
		newReportCommand(env),
		newAuditCommand(env),
		newRegionCommand(env),
		newStoreCommand(env),
		newKubeCommand(env),
	)

	addGroup(root, groupChange, "Change:",
		newScaleInCommand(env),
		newCancelOfflineCommand(env),
		newPruneCommand(env),
		newTuneCommand(env),
		newFenceCommand(env),
		newForceRemoveCommand(env),
		newOrphansCommand(env),
		newPDCommand(env),
	)

	addGroup(root, groupLocal, "Try out:", newPlaygroundCommand(env))

	help := newHelpCommand()
	root.SetHelpCommand(help)
	root.AddCommand(help, newShellCommand(env), newVersionCommand(env), newCompletionCommand(env))
	root.AddCommand(newTopics()...)
	completeTree(env, root)
}

func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})

	for _, c := range commands {
		c.GroupID = id
		root.AddCommand(c)
	}
}
