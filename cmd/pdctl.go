package cmd

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"ebb/internal/failure"
)

// pdctlCommands maps prefixes of pd-ctl commands to a hint with the equivalent ebb command. Users type
// them out of habit, especially in ebb shell. The first match wins. ID in a hint is replaced with the
// number after the prefix.
var pdctlCommands = []struct{ pattern, hint string }{
	{"config|scheduler", "use pd-ctl; ebb diagnose lists the settings and schedulers that block a scale-in"},
	{"member|health|ping", "did you mean ebb pd health?"},
	{"cluster|label", "did you mean ebb display --wide?"},
	{"hot|keyspace|tso|store (label|weight)", "use pd-ctl"},
	{"operator add", "use pd-ctl; for peers on a store that is gone, see ebb orphans --help"},
	{"operator check", "did you mean ebb diagnose --region ID?"},
	{"operator", "did you mean ebb diagnose?"},
	{"region store", "did you mean ebb region --store ID?"},
	{
		`region (check|keys?|scan|sibling|top\w+)`,
		"select with --jq, as in: ebb region --jq '.regions[] | select(.down_peers) | .id'",
	},
	{"store check", "did you mean ebb display?"},
	{"store cancel-delete", "did you mean ebb cancel-offline -N ID?"},
	{"store delete", "did you mean ebb scale-in -N ID?"},
	{`store limit (all|\d+)`, "to speed up a scale-in, use ebb tune --speed auto; to slow it down, use ebb tune --rate 10"},
	{"store limit", "did you mean ebb tune?"},
	{
		"store remove-tombstone",
		"stop the process of each Tombstone store and delete its data (with a topology, ebb prune does both); " + keepTombstoneRecordHint,
	},
	{"unsafe", "to remove a dead store, use ebb scale-in --prune --cleanup=never; " +
		"if Regions have lost their majority, read ebb force-remove --help"},
}

// explainPDCtlCommand replaces the usage error err with a better one if args look like a pd-ctl command.
func explainPDCtlCommand(args []string, err error) error {
	for _, c := range pdctlCommands {
		pattern := regexp.MustCompile(`^(?:pd-ctl )?(` + c.pattern + `) (\d*)`)

		if found := pattern.FindStringSubmatch(strings.Join(args, " ") + " "); found != nil {
			id := cmp.Or(found[len(found)-1], "ID")

			return failure.InvalidInput.Wrap(
				fmt.Errorf("%q is a pd-ctl command, not an ebb command", found[1]),
				strings.Replace(c.hint, "ID", id, 1),
			)
		}
	}

	return err
}
