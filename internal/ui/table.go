package ui

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/renderer"
	"github.com/olekukonko/tablewriter/tw"
)

// Cell is one value in a row of a table, with all that describes its column. So a new column is one
// more cell, in the function that makes a row.
type Cell struct {
	Name, Text string

	style     Style
	align     tw.Align
	dropOrder int
	minWidth  int
	optional  bool
}

// Wide shows a column only with --wide. It stands in place of the order in which columns give way.
const Wide = -1

// Text returns a cell of the column with this name. On a narrow terminal the column with the highest
// drop gives way first; one with 0 always stays. If the columns have no names, there is no header.
func Text(name string, drop int, text string) Cell {
	if text == "" && name != "" {
		text = "-"
	}

	return Cell{Name: name, Text: Clean(text), dropOrder: drop, align: tw.AlignLeft}
}

// Figure is Text, aligned to the right.
func Figure(name string, drop int, text string) Cell {
	c := Text(name, drop, text)
	c.align = tw.AlignRight

	return c
}

// In gives the cell a colour.
func (c Cell) In(style Style) Cell {
	c.style = style
	return c
}

// Optional leaves the column out if no row has a value.
func (c Cell) Optional() Cell {
	c.optional = true
	return c
}

// Shrinks lets the column become as narrow as least. Its text is then wrapped, and long words are cut.
func (c Cell) Shrinks(least int) Cell {
	c.minWidth = least
	return c
}

// Table prints rows in aligned columns, and below them what the terminal has no room for. In a pipe
// nothing is cut.
func (o *Output) Table(rows [][]Cell) {
	width := o.Width()
	if o.Wide() {
		width = 0
	}

	shown, missing := fitColumns(buildColumns(rows, o.Wide()), width)

	for _, line := range renderColumns(shown, width, o.Color()) {
		o.Printf("%s\n", line)
	}

	if missing != nil {
		o.Hang("", "not shown in full: "+strings.Join(missing, ", ")+" (--wide)")
	}
}

// TableLines renders rows for a terminal of a width (0: no limit), as a [Frame] wants them.
func TableLines(rows [][]Cell, width int, color bool) []string {
	shown, _ := fitColumns(buildColumns(rows, false), width)
	return renderColumns(shown, width, color)
}

// column is the cells of a table that stand below each other.
type column struct {
	Cell  // the first one, which describes the column
	cells []Cell
	width int
}

// columnGap stands between two columns.
const columnGap = "  "

// buildColumns returns the columns that a terminal without a limit shows, with their headers.
func buildColumns(rows [][]Cell, wide bool) (columns []column) {
	if len(rows) == 0 {
		return nil
	}

	for i, first := range rows[0] {
		c := column{Cell: first, width: Width(first.Name)}
		if c.Name != "" {
			c.cells = []Cell{{Text: c.Name}}
		}

		for _, row := range rows {
			c.cells = append(c.cells, row[i])
			c.width = max(c.width, Width(row[i].Text))
			c.optional = c.optional && strings.Trim(row[i].Text, "-") == ""
		}

		if !c.optional && (wide || c.dropOrder != Wide) {
			columns = append(columns, c)
		}
	}

	return columns
}

// shrinkableWidth is how much narrower the column can become.
func (c *column) shrinkableWidth() int {
	return max(c.width-cmp.Or(c.minWidth, c.width), 0)
}

// fitColumns makes columns fit a width, 0 for no limit. Whole columns go until it is enough to shrink the
// others. missing has the names of those that are left out or cut.
func fitColumns(columns []column, width int) (_ []column, missing []string) {
	if width <= 0 {
		return columns, nil
	}

	excess := -len(columnGap) - width
	spare := 0
	next := 0 // of those that matter least, the rightmost

	for i, c := range columns {
		excess += len(columnGap) + c.width
		spare += c.shrinkableWidth()

		if c.dropOrder >= columns[next].dropOrder {
			next = i
		}
	}

	if excess > spare && columns[next].dropOrder > 0 {
		name := columns[next].Name
		columns, missing = fitColumns(slices.Delete(columns, next, next+1), width)

		return columns, slices.Insert(missing, 0, name)
	}

	for i := range columns {
		c := &columns[i]

		less := max(min(excess, c.shrinkableWidth()), 0)
		c.width -= less
		excess -= less

		if c.wrap() {
			missing = append(missing, c.Name)
		}
	}

	return columns, missing
}

// wrap breaks the cells into lines of the column's width, and reports whether it had to cut a word.
func (c *column) wrap() (cut bool) {
	for i, cell := range c.cells {
		lines := Wrap(cell.Text, c.width)

		for j, line := range lines {
			lines[j] = truncate(line, c.width)
			cut = cut || lines[j] != line
		}

		c.cells[i].Text = strings.Join(lines, "\n")
	}

	return cut
}

// redundantReset is a colour reset that resets nothing: tablewriter adds one after the padding of
// every coloured cell.
var redundantReset = regexp.MustCompile(`(\x1b\[0m *)\x1b\[0m`)

// renderColumns lays columns out with blanks between them. It turns off what tablewriter does by default:
// lines, wrapping, rewritten and trimmed text.
func renderColumns(columns []column, width int, color bool) (lines []string) {
	var align tw.Alignment
	var rows [][]string

	for _, c := range columns {
		align = append(align, c.align)

		for i, cell := range c.cells {
			if i == len(rows) {
				rows = append(rows, nil)
			}

			rows[i] = append(rows[i], cell.style.paint(cell.Text, color))
		}
	}

	var b strings.Builder

	table := tablewriter.NewTable(&b,
		tablewriter.WithRenderer(renderer.NewBlueprint(tw.Rendition{
			Borders:  tw.BorderNone,
			Settings: tw.Settings{Lines: tw.LinesNone, Separators: tw.SeparatorsNone},
		})),
		tablewriter.WithRowAutoWrap(tw.WrapNone),
		tablewriter.WithTrimSpace(tw.Off),
		tablewriter.WithPadding(tw.Padding{Right: columnGap, Overwrite: true}),
		tablewriter.WithAlignment(align),
	)

	_ = table.Bulk(rows) // memory takes all
	_ = table.Render()

	for line := range strings.Lines(redundantReset.ReplaceAllString(b.String(), "$1")) {
		lines = append(lines, truncate(strings.TrimRight(line, " \n"), width))
	}

	return lines
}
