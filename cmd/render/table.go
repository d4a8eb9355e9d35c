package render

import (
	"fmt"
	"strings"

	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/text/humanize"
)

// zoneLines returns the table of zone usage, fitted to width. If forecast is set, it also shows the usage
// after the scale-in.
func zoneLines(zones []placement.Zone, forecast bool, width int) []string {
	const most = 6

	var rows [][]ui.Cell

	for _, z := range zones {
		if !forecast {
			z.After = z.Now
		}

		worthARow := len(zones) <= most || !forecast || z.After != z.Now
		if worthARow && len(rows) < most {
			rows = append(rows, zoneRow(z))
		}
	}

	lines := ui.TableLines(rows, width, false)

	if more := len(zones) - len(rows); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more (-o json)", more))
	}

	return lines
}

// zoneRow defines the columns of the zone table.
func zoneRow(z placement.Zone) []ui.Cell {
	stores := formatChange(z.Now.Stores, z.After.Stores, humanize.Count)
	regions := formatChange(z.Now.Regions, z.After.Regions, humanize.Count)

	stores += " " + z.Engine.Name()
	if z.Weight != nil {
		stores += fmt.Sprintf(", weight %g", *z.Weight)
	}

	disk := formatChange(z.Now.Disk, z.After.Disk, formatDiskUsage)
	if z.After.Fullest != 0 {
		disk += fmt.Sprintf(" (store %d)", z.After.Fullest)
	}

	return []ui.Cell{
		ui.Text("Zone", 0, z.Name).Optional(),
		ui.Text("Live stores", 0, stores),
		ui.Text("Fullest disk", 0, disk).Optional(),
		ui.Text("Regions per store", 0, regions),
	}
}

// formatChange returns "3 -> 2", or "3" if both values format the same.
func formatChange[T any](now, after T, write func(T) string) string {
	if write(now) == write(after) {
		return write(now)
	}

	return write(now) + " -> " + write(after)
}

// formatDiskUsage formats a share of 0 to 1 as a percentage. It returns "-" for 0, which means unknown.
func formatDiskUsage(share float64) string {
	if share == 0 {
		return "-"
	}

	return humanize.Percent(share)
}

// statusStyle returns the color that tiup uses for a status.
func statusStyle(status string) ui.Style {
	switch {
	case strings.HasPrefix(status, "Up|L"):
		return ui.BrightGreen

	case strings.HasPrefix(status, "Up"):
		return ui.Green

	case strings.HasPrefix(status, "Down"), strings.HasPrefix(status, "Cannot write"), status == "Ambiguous":
		return ui.Red
	}

	return ui.Yellow
}
