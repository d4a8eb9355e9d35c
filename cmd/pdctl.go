package cmd

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
)

// A pdctlCommand has a pattern for the prefix of a pd-ctl command, and a hint with the equivalent ebb command.
type pdctlCommand struct {
	pattern string
	hint    advice.Advice
}

// listPDCtlCommands returns the commands that users type out of habit, especially in ebb shell. The first match
// wins. ID at the end of a hint is replaced with the number after the prefix.
func listPDCtlCommands(on string) []pdctlCommand {
	suggest := func(c advice.Command) advice.Advice { return advice.New("did you mean %v?", c) }

	return []pdctlCommand{
		{"config|scheduler", advice.New("use pd-ctl; %v lists the settings and schedulers that block a scale-in",
			advice.Diagnose.On(on))},
		{"member|health|ping", suggest(advice.PDHealth.On(on))},
		{"cluster|label", suggest(advice.Display.On(on).With(advice.Wide))},
		{"hot|keyspace|tso|store (label|weight)", advice.Text("use pd-ctl")},
		{"operator add", advice.New("use pd-ctl; for peers on a store that is gone, see %v",
			advice.Orphans.On("").With(advice.Help))},
		{"operator check", suggest(advice.Diagnose.On(on).With(advice.SomeRegion))},
		{"operator", suggest(advice.Diagnose.On(on))},
		{"region store", suggest(advice.Region.On(on).With(advice.SomeStore))},
		{`region (check|keys?|scan|sibling|top\w+)`, advice.New("select with --jq, as in: %v",
			advice.Region.On(on).With(advice.JQ(".regions[] | select(.down_peers) | .id")))},
		{"store check", suggest(advice.Display.On(on))},
		{"store cancel-delete", suggest(advice.CancelOffline.On(on).WithNodes("ID"))},
		{"store delete", suggest(advice.ScaleIn.On(on).WithNodes("ID"))},
		{`store limit (all|\d+)`, advice.New("to speed up a scale-in, use %v; to slow it down, use %v",
			advice.Tune.On(on).With(advice.Speed("auto")), advice.Tune.On(on).With(advice.Rate(10)))},
		{"store limit", suggest(advice.Tune.On(on))},
		{"store remove-tombstone", advice.Text("stop the process of each Tombstone store and delete its data " +
			"(with a topology, ebb prune does both); " + keepTombstoneRecordHint)},
		{"unsafe", advice.New("to remove a dead store, use %v; if Regions have lost their majority, read %v",
			advice.ScaleIn.On(on).With(advice.ThenPrune, advice.CleanupNever),
			advice.ForceRemove.On("").With(advice.Help))},
	}
}

// findClusterFlags returns the flags that select a cluster in a command line that is otherwise invalid.
func findClusterFlags(args []string) string {
	var opts clusterOptions

	c := &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	c.InitDefaultHelpFlag()
	opts.registerCluster(c)
	_ = c.ParseFlags(args) // the flags before an error are set

	return formatUncheckedFlags(opts.Options)
}

// explainPDCtlCommand replaces the usage error err with a better one if args look like a pd-ctl command.
func explainPDCtlCommand(args []string, err error) error {
	for _, c := range listPDCtlCommands(findClusterFlags(args)) {
		pattern := regexp.MustCompile(`^(?:pd-ctl )?(` + c.pattern + `) (\d*)`)

		if found := pattern.FindStringSubmatch(strings.Join(args, " ") + " "); found != nil {
			id := cmp.Or(found[len(found)-1], "ID")

			return failure.InvalidInput.Wrap(
				fmt.Errorf("%q is a pd-ctl command, not an ebb command", found[1]),
				strings.Replace(c.hint.Line(), "ID?", id+"?", 1),
			)
		}
	}

	return err
}
