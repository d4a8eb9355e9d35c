package cmd

import (
	"fmt"
	"strconv"
	"strings"
)

// pdctlCommands are the beginnings of commands of pd-ctl, and what does their work here. People
// type them out of habit, most of all in ebb shell. ID stands for the word that follows.
var pdctlCommands = map[string]string{
	"config":                 "use pd-ctl; ebb diagnose names settings that block a scale-in",
	"scheduler":              "use pd-ctl; ebb diagnose names schedulers that block a scale-in",
	"member":                 "did you mean ebb pd health?",
	"health":                 "did you mean ebb pd health?",
	"operator add":           "did you mean ebb orphans apply?",
	"operator check":         "did you mean ebb explain ID?",
	"operator show":          "did you mean ebb diagnose?",
	"region check":           "select with --jq, as in: ebb region --jq '.regions[] | select(.down_peers) | .id'",
	"region key":             "select with --jq, as in: ebb region --jq '.regions[] | {id, start_key, end_key}'",
	"region store":           "did you mean ebb region --store ID?",
	"store cancel-delete":    "did you mean ebb cancel-offline -N ID?",
	"store delete":           "did you mean ebb scale-in -N ID?",
	"store limit":            "did you mean ebb tune?",
	"store remove-tombstone": "did you mean ebb prune?",
	"unsafe":                 "did you mean ebb force-remove?",
}

// orPDCtl replaces the usage error of a command line that was meant for pd-ctl.
func orPDCtl(args []string, err error) error {
	for n := 1; n <= min(len(args), 2); n++ {
		command := strings.Join(args[:n], " ")
		hint, found := pdctlCommands[command]
		if !found {
			continue
		}

		if n < len(args) && isNumber(args[n]) {
			hint = strings.Replace(hint, "ID", args[n], 1)
		}

		return ExitUsage.wrap(fmt.Errorf("%q is a command of pd-ctl, not of ebb", command), hint)
	}

	return err
}

func isNumber(word string) bool {
	_, err := strconv.ParseUint(word, 10, 64)
	return err == nil
}
