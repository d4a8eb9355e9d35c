package cmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/cli/ui"
	"ebb/internal/failure"
)

// A knownRisk is a value of --accept-risk.
type knownRisk struct {
	name string
	// commands are the commands whose refusals can name the risk, without "ebb".
	commands []string
	text     string
}

// knownRisks is the source of ebb help risks, of its page in docs/commands, and of the completion of --accept-risk.
var knownRisks = []knownRisk{
	{
		name:     "stuck-regions",
		commands: []string{"scale-in"},
		text: "Regions cannot leave the stores, or ebb could not check that they can. The stores can stay Offline " +
			"until you fix the cause or cancel the scale-in.",
	},
	{
		name:     "low-space",
		commands: []string{"scale-in", "force-remove"},
		text: "The data may not fit on the target stores within low-space-ratio. PD stops the migration when they " +
			"are low on space. With --rebuild, the new copy may not fit beside the old one.",
	},
	{
		name:     "fault-tolerance",
		commands: []string{"scale-in"},
		text: "After the scale-in, losing one host or zone would make more Regions unavailable than now. " +
			"A scale-in that names only dead stores does not need this flag.",
	},
	{
		name:     "degraded",
		commands: []string{"scale-in"},
		text: "A healthy store would start to leave while another store of its engine is dead, hanging or " +
			"partitioned, and still has peers. The migration competes with the repair of those Regions.",
	},
	{
		name:     "wrong-engine",
		commands: []string{"scale-in"},
		text:     "PD can move TiKV replicas to a store of another engine, which cannot hold them.",
	},
	{
		name:     "last-compute-node",
		commands: []string{"scale-in"},
		text: "No live TiFlash compute node remains, so queries on TiFlash fail. A compute node is Tombstone " +
			"within seconds, too soon to cancel.",
	},
	{
		name:     "unfenced",
		commands: []string{"force-remove"},
		text: "ebb could not verify that the store is stopped. The store may still run, or restart with stale " +
			"data. Keep its host powered off.",
	},
	{
		name:     "unverified-start",
		commands: []string{"force-remove"},
		text: "With --rebuild, ebb could not check that the new store will start. If it does not, the Regions lack " +
			"a replica until you fix it, and the old store cannot return.",
	},
	{
		name:     "network",
		commands: []string{"force-remove", "orphans apply"},
		text: "ebb counts the votes of a store that the other stores may not reach. If that store is partitioned, " +
			"Regions can lose their majority.",
	},
	{
		name:     "old-data",
		commands: []string{"pd restore"},
		text: "A host may still have PD's data. The restore replaces that data, even if it is newer than the " +
			"backup.",
	},
	{
		name:     "other-cluster",
		commands: []string{"pd restore"},
		text:     "A host has the PD data of another cluster. The restore replaces that data.",
	},
	{
		name:     "missing-pds",
		commands: []string{"pd restore"},
		text: "The restore leaves out the PD hosts that ebb cannot reach. Accept this risk only if those hosts " +
			"are permanently lost.",
	},
	{
		name:     "pd-clock",
		commands: []string{"pd restore"},
		text:     "PD's clock may have been set back. If so, timestamps can go backwards, which corrupts data.",
	},
	{
		name:     "backup-time",
		commands: []string{"pd restore"},
		text: "The time of the backup is ahead of PD's clock, and ebb ignores it. Accept this risk only if the " +
			"clocks of the PD hosts are correct.",
	},
	{
		name:     "timestamp-jump",
		commands: []string{"pd restore"},
		text: "The restored timestamps are more than a minute ahead of PD's clock. Timestamps can never be " +
			"lowered again.",
	},
	{
		name:     "missing-stores",
		commands: []string{"pd resume"},
		text: "Scheduling resumes although stores or Regions have not reported to the restored PD. " +
			"PD then replaces the missing replicas.",
	},
	{
		name:     "dropped-stores",
		commands: []string{"pd resume"},
		text: "The restored PD has stores that the topology no longer has. If such a store starts, PD moves " +
			"Regions onto it.",
	},
	{
		name:     "pd-quorum",
		commands: []string{"pd defrag"},
		text:     "PD loses its quorum while a member is defragmented. TiDB stops for that time.",
	},
}

// risksOf returns the names of the risks that c can accept.
func risksOf(c *cobra.Command) (names []string) {
	for _, r := range knownRisks {
		if slices.Contains(r.commands, strings.TrimPrefix(c.CommandPath(), "ebb ")) {
			names = append(names, r.name)
		}
	}

	return names
}

// checkRisks returns a usage error if --accept-risk has a value that is not a risk of c.
func checkRisks(c *cobra.Command) error {
	given, _ := c.Flags().GetStringSlice("accept-risk") // empty if c does not have the flag
	known := risksOf(c)

	for _, name := range given {
		if !slices.Contains(known, name) {
			return failure.InvalidInput.New(fmt.Sprintf("unknown risk %q", name), "%s", oneOfHint(known))
		}
	}

	return nil
}

func newRisksTopic() *cobra.Command {
	text := `If a refusal can be overridden, it names a risk. Read the plan, and then repeat
the command with --accept-risk RISK. Separate several risks with commas. No flag
skips all checks. Accepting a risk that no check reports is not an error.`

	for _, r := range knownRisks {
		text += fmt.Sprintf("\n\n%s (%s)\n  %s",
			r.name, strings.Join(r.commands, ", "), strings.Join(ui.Wrap(r.text, helpWidth-2), "\n  "))
	}

	return &cobra.Command{Use: "risks", Short: "The values of --accept-risk", Long: text}
}

// annotateRisks lists the values of --accept-risk for c and its subcommands, as for other flags with fixed values.
func annotateRisks(c *cobra.Command) {
	if names := risksOf(c); names != nil {
		completeValues(c, "accept-risk", names...)
	}

	for _, sub := range c.Commands() {
		annotateRisks(sub)
	}
}
