package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/ui"
)

// field is one cell of a row, with the head of its column.
type field struct {
	column ui.Column
	ui.Cell
}

// wide, in place of the order in which columns go on a narrow screen, leaves a column to --wide.
const wide = -1

// text returns a field. The column with the highest drop goes first; one with 0 always stays.
func text(name string, drop int, value string) field {
	column := ui.Column{Name: name, Drop: max(drop, 0), Detail: drop == wide}

	return field{column, ui.Text(ui.Clean(cmp.Or(value, "-")))}
}

// figure is text, aligned to the right.
func figure(name string, drop int, value string) field {
	f := text(name, drop, value)
	f.column.Align = ui.Right

	return f
}

func (f field) in(style ui.Style) field {
	f.Style = style
	return f
}

// optional leaves the column out if no row has a value.
func (f field) optional() field {
	f.column.Optional = true
	return f
}

// tableOf returns a table with a row for each element.
func tableOf[T any](list []T, row func(T) []field) *ui.Table {
	column := func(f field) ui.Column { return f.column }
	cell := func(f field) ui.Cell { return f.Cell }

	t := ui.NewTable(lists.Map(row(*new(T)), column)...)
	for _, element := range list {
		t.Row(lists.Map(row(element), cell)...)
	}

	return t
}

// zoneLines is the table of how full the zones are, for a screen with so many columns. With
// forecast it also shows what changes with the scale-in.
func zoneLines(zones []placement.Zone, forecast bool, width int) []string {
	const most = 6

	if len(zones) == 0 {
		return nil
	}

	shown := lists.Where(zones, func(z placement.Zone) bool {
		return len(zones) <= most || !forecast || z.After != z.Now
	})
	shown = shown[:min(len(shown), most)]

	lines := tableOf(shown, func(z placement.Zone) []field {
		if !forecast {
			z.After = z.Now
		}

		stores := fromTo(count(z.Now.Stores), count(z.After.Stores))
		disk := fromTo(percent(z.Now.Disk), percent(z.After.Disk))
		if z.After.Fullest != 0 {
			disk += fmt.Sprintf(" (store %d)", z.After.Fullest)
		}

		return []field{
			text("Zone", 0, z.Name).optional(),
			text("Live stores", 0, stores+" "+z.Engine.Name()),
			text("Fullest disk", 0, disk).optional(),
			text("Regions per store", 0, fromTo(count(z.Now.Regions), count(z.After.Regions))),
		}
	}).Lines(width, false)

	if more := len(zones) - len(shown); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more (-o json)", more))
	}

	return lines
}

// fromTo writes "3 -> 2", or "3" where nothing changes.
func fromTo(now, after string) string {
	return strings.Join(slices.Compact([]string{now, after}), " -> ")
}

func count(n int) string { return ui.Count(int64(n)) }

// percent writes how full a disk is, "-" where that is not known.
func percent(share float64) string {
	if share == 0 {
		return "-"
	}

	return cluster.Percent(share)
}

// SomeOf lists names, and counts those behind the first ones.
func SomeOf(names []string) string {
	const most = 6
	if len(names) <= most {
		return strings.Join(names, ", ")
	}

	return fmt.Sprintf("%s and %d more", strings.Join(names[:most-1], ", "), len(names)-most+1)
}
