package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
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
	return field{ui.Column{Name: name, Drop: max(drop, 0), Detail: drop == wide}, ui.Text(orDash(value))}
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
	var columns []ui.Column
	for _, f := range row(*new(T)) {
		columns = append(columns, f.column)
	}

	t := ui.NewTable(columns...)

	for _, element := range list {
		var cells []ui.Cell
		for _, f := range row(element) {
			cells = append(cells, f.Cell)
		}

		t.Row(cells...)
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

	shown := where(zones, func(z placement.Zone) bool {
		return len(zones) <= most || !forecast || z.After != z.Now
	})
	shown = shown[:min(len(shown), most)]

	lines := tableOf(shown, func(z placement.Zone) []field {
		if !forecast {
			z.After = z.Now
		}

		disk := fromTo(percent(z.Now.Disk), percent(z.After.Disk))
		if z.After.Fullest != 0 {
			disk += fmt.Sprintf(" (store %d)", z.After.Fullest)
		}

		return []field{
			text("Zone", 0, z.Name).optional(),
			text("Live stores", 0, fromTo(count(z.Now.Stores), count(z.After.Stores))+" "+z.Engine.Name()),
			text("Fullest disk", 0, disk).optional(),
			text("Regions per store", 0, fromTo(count(z.Now.Regions), count(z.After.Regions))),
		}
	}).Lines(width, false)

	if more := len(zones) - len(shown); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more (-o json)", more))
	}

	return lines
}

// groups returns the elements that have the same key, in the order in which the keys first occur.
// It leaves out those with the key "".
func groups[T any](list []T, key func(T) string) (all [][]T) {
	position := make(map[string]int)

	for _, element := range list {
		k := key(element)
		if at, ok := position[k]; ok {
			all[at] = append(all[at], element)
		} else if k != "" {
			position[k], all = len(all), append(all, []T{element})
		}
	}

	return all
}

// fromTo writes "3 -> 2", or "3" where nothing changes.
func fromTo(now, after string) string {
	return strings.Join(slices.Compact([]string{now, after}), " -> ")
}

func count(n int) string { return ui.Count(int64(n)) }

func rate(perSecond float64) string { return diagnose.PerMinute(perSecond) + "/min" }

func orDash(s string) string { return ui.Clean(cmp.Or(s, "-")) }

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

// where returns the elements for which keep is true.
func where[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}
