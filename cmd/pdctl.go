package cmd

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"ebb/internal/failure"
)

// pdctlCommands match the beginnings of commands of pd-ctl, and say what does their work here. People
// type them out of habit, most of all in ebb shell. The first match counts. ID stands for the number
// that follows.
var pdctlCommands = []struct{ pattern, hint string }{
	{"config|scheduler", "use pd-ctl; ebb diagnose names settings and schedulers that block a scale-in"},
	{"member|health|ping", "did you mean ebb pd health?"},
	{"cluster|label", "did you mean ebb display --wide?"},
	{"hot|keyspace|tso|store (label|weight)", "use pd-ctl"},
	{"operator add", "did you mean ebb orphans apply?"},
	{"operator check", "did you mean ebb explain ID?"},
	{"operator", "did you mean ebb diagnose?"},
	{"region store", "did you mean ebb region --store ID?"},
	{
		`region (check|keys?|scan|sibling|top\w+)`,
		"select with --jq, as in: ebb region --jq '.regions[] | select(.down_peers) | .id'",
	},
	{"store check", "did you mean ebb display?"},
	{"store cancel-delete", "did you mean ebb cancel-offline -N ID?"},
	{"store delete", "did you mean ebb scale-in -N ID?"},
	{"store limit", "did you mean ebb tune apply?"},
	{"store remove-tombstone", "did you mean ebb prune?"},
	{"unsafe", "did you mean ebb force-remove?"},
}

// explainPDCtlCommand replaces the usage error of a command line that was meant for pd-ctl.
func explainPDCtlCommand(args []string, err error) error {
	for _, c := range pdctlCommands {
		pattern := regexp.MustCompile(`^(?:pd-ctl )?(` + c.pattern + `) (\d*)`)

		if found := pattern.FindStringSubmatch(strings.Join(args, " ") + " "); found != nil {
			id := cmp.Or(found[len(found)-1], "ID")

			return failure.InvalidInput.Wrap(
				fmt.Errorf("%q is a command of pd-ctl, not of ebb", found[1]),
				strings.Replace(c.hint, "ID", id, 1),
			)
		}
	}

	return err
}
