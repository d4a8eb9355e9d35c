package cmd

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

func registerRisks(c *cobra.Command, risks *[]string) {
	c.Flags().StringSliceVar(risks, "accept-risk", nil,
		"go on in spite of the refusal that names this `RISK`")
}

func registerDir(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "dir", "",
		"`DIRECTORY` of the backups (default ~/.local/state/ebb/metadata)")
	_ = c.MarkFlagDirname("dir") // the flag exists
}

func toStoreIDs(ids []uint) []cluster.StoreID {
	return lists.Map(ids, func(id uint) cluster.StoreID { return cluster.StoreID(id) })
}

// historyOptions are the flags of ebb audit and ebb report.
type historyOptions struct {
	selection
	outputOptions
	since string
	html  string // ebb report only
}

const sinceUsage = "leave out what is older: `TIME` is a date, or an age such as 7d"

// parseTime parses a date, or an age relative to now. It returns the zero time for "".
func parseTime(text string, now time.Time) (time.Time, error) {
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
		fmt.Errorf("%q is no time", text),
		"write it as 2026-12-21 or '2026-12-21 02:10', or as an age such as 90m or 7d",
	)
}
