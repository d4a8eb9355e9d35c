package cmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/failure"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// A flagGroup is a section of flags in the help. Its value is the title.
type flagGroup string

// The groups of flags. A flag without an annotation belongs to the operation.
const (
	operationFlags  flagGroup = "Flags"
	migrationFlags  flagGroup = "Migration flags"
	fencingFlags    flagGroup = "Fencing flags"
	teardownFlags   flagGroup = "Flags that require --prune"
	approvalFlags   flagGroup = "Approval flags"
	waitingFlags    flagGroup = "Flags for waiting"
	connectionFlags flagGroup = "Connection"
	sshFlags        flagGroup = "SSH"
	outputFlags     flagGroup = "Output"
)

// operationFlagGroups lists the groups that the help of a command describes, in order.
var operationFlagGroups = []flagGroup{operationFlags, migrationFlags, fencingFlags, teardownFlags, approvalFlags, waitingFlags}

// sharedFlagGroups lists the groups of ebb help flags, in order.
var sharedFlagGroups = []flagGroup{connectionFlags, sshFlags, outputFlags}

// commonFlags are the flags that the help lists first in their group, in this order.
var commonFlags = []string{
	"node", "wait", "prune", "cleanup", "one-by-one", "speed", "dry-run", "yes",
	"topology", "pd", "output", "jq", "raw-output",
}

const groupAnnotation = "ebb_group"

// setFlagGroup assigns the named flags to a group.
func setFlagGroup(flags *pflag.FlagSet, group flagGroup, names ...string) {
	for _, name := range names {
		_ = flags.SetAnnotation(name, groupAnnotation, []string{string(group)}) // the flag exists
	}
}

// flagGroupOf returns the group in which the help lists f.
func flagGroupOf(f *pflag.Flag) flagGroup {
	if group := f.Annotations[groupAnnotation]; group != nil {
		return flagGroup(group[0])
	}

	return operationFlags
}

const verboseUsage = "also show the checks that passed, and each step"

func registerVerbose(c *cobra.Command, verbose *bool, usage string) {
	c.Flags().BoolVarP(verbose, "verbose", "v", false, usage)
}

func registerRisks(c *cobra.Command, risks *[]string) {
	c.Flags().StringSliceVar(risks, "accept-risk", nil, "continue despite this `RISK`, which a refusal names (see ebb help risks)")
}

func registerDir(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", "", "the `DIRECTORY` of the backups (default ~/.local/state/ebb/metadata)")
	_ = c.MarkFlagDirname("dir") // the flag exists
}

func toStoreIDs(ids []uint) []cluster.StoreID {
	return lists.Map(ids, func(id uint) cluster.StoreID { return cluster.StoreID(id) })
}

// parseTime parses a date, "today", "yesterday", or an age relative to now. It returns the zero time for "".
func parseTime(text string, now time.Time) (time.Time, error) {
	if daysAgo := slices.Index([]string{"today", "yesterday"}, strings.ToLower(text)); daysAgo >= 0 {
		return time.Date(now.Year(), now.Month(), now.Day()-daysAgo, 0, 0, 0, 0, now.Location()), nil
	}

	text = strings.TrimSuffix(text, " ago")

	number, inDays := strings.CutSuffix(text, "d")
	if days, err := strconv.ParseUint(number, 10, 16); err == nil && inDays {
		return now.AddDate(0, 0, -int(days)), nil
	}

	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}

	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly, "2006-01"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil || text == "" {
			return t, nil
		}
	}

	return now, failure.InvalidInput.Wrap(
		fmt.Errorf("invalid time %q", text),
		"use today, yesterday, a date such as 2026-12-21 or '2026-12-21 02:10', or an age such as 90m or 7d",
	)
}
