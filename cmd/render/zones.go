package render

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/placement"
	"ebb/internal/ui"
)

// mostZones is how many rows the table of zones has at most.
const mostZones = 6

// ZoneLines is the table of how full the zones are, for a screen with so many columns. With
// forecast it also shows what changes with the scale-in.
func ZoneLines(zones []placement.Zone, forecast bool, width int) []string {
	if len(zones) == 0 {
		return nil
	}

	shown := slices.Clone(zones)
	if len(shown) > mostZones {
		slices.SortStableFunc(shown, func(a, b placement.Zone) int { return changes(&b) - changes(&a) })
		shown = shown[:mostZones-1]
	}

	t := ui.NewTable(
		ui.Column{Name: "Zone", Optional: true},
		ui.Column{Name: "Live stores"},
		ui.Column{Name: "Fullest disk", Optional: true},
		ui.Column{Name: "Regions per store"})

	for _, z := range shown {
		if !forecast {
			z.After = z.Now
		}

		t.Row(
			ui.Text(orDash(z.Name)),
			ui.Text(fromTo(z.Now.Stores, z.After.Stores, count)+" "+z.Engine.Name()),
			ui.Text(fromTo(z.Now.Disk, z.After.Disk, percent)+fullest(z.After)),
			ui.Text(fromTo(z.Now.Regions, z.After.Regions, count)))
	}

	lines := t.Lines(width, false)
	if more := len(zones) - len(shown); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more (-o json)", more))
	}

	return lines
}

func changes(z *placement.Zone) int {
	if z.After != z.Now {
		return 1
	}

	return 0
}

// fromTo writes "3 -> 2", or "3" where nothing changes.
func fromTo[T any](now, after T, write func(T) string) string {
	return strings.Join(slices.Compact([]string{write(now), write(after)}), " -> ")
}

func count(n int) string { return ui.Count(int64(n)) }

// percent writes how full a disk is, "-" where that is not known.
func percent(share float64) string {
	if share == 0 {
		return "-"
	}

	return cluster.Percent(share)
}

func fullest(l placement.Load) string {
	if l.Fullest == 0 {
		return ""
	}

	return fmt.Sprintf(" (store %d)", l.Fullest)
}
