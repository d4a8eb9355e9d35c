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

// Cell is one value in a table row. It also carries the properties of its column, so adding a column means
// adding one Cell to the function that builds a row.
type Cell struct {
	Name, Text string

	style       Style
	align       tw.Align
	dropOrder   int
	minWidth    int
	optional    bool
	splitsWords bool
}

// Wide is the drop order of a column that is shown only with --wide.
const Wide = -1

// Text returns a left-aligned cell of the named column. If the table is too wide, the column with the
// highest drop order is removed first, and a column with 0 is never removed. A table whose columns have no
// names has no header.
func Text(name string, drop int, text string) Cell {
	if text == "" && name != "" {
		text = "-"
	}

	return Cell{Name: name, Text: Clean(text), dropOrder: drop, align: tw.AlignLeft}
}

// Number is like Text, but aligns to the right.
func Number(name string, drop int, text string) Cell {
	c := Text(name, drop, text)
	c.align = tw.AlignRight

	return c
}

// WithStyle returns the cell with a style.
func (c Cell) WithStyle(style Style) Cell {
	c.style = style
	return c
}

// Optional omits the column if no row has a value.
func (c Cell) Optional() Cell {
	c.optional = true
	return c
}

// WithMinWidth allows the column to be narrowed to least columns. Its text is then wrapped, and long words are
// truncated.
func (c Cell) WithMinWidth(least int) Cell {
	c.minWidth = least
	return c
}

// SplitWords continues a long word on the next line instead of truncating it. It is for free text, which can be
// a URL, or Chinese without spaces.
func (c Cell) SplitWords() Cell {
	c.splitsWords = true
	return c
}

// Table prints rows in aligned columns, followed by the names of any columns that did not fit. Output to a
// pipe is never truncated.
func (o *Output) Table(rows [][]Cell) {
	width := o.Width()
	if o.IsWide() {
		width = 0
	}

	shown, missing := fitColumns(buildColumns(rows, o.IsWide()), width)

	for _, line := range renderColumns(shown, width, o.HasColor()) {
		o.Printf("%s\n", line)
	}

	if missing != nil {
		o.Hang("", "not shown in full: "+strings.Join(missing, ", ")+" (--wide)")
	}
}

// TableLines renders rows as lines for a [Frame]. A width of 0 means no limit.
func TableLines(rows [][]Cell, width int, color bool) []string {
	shown, _ := fitColumns(buildColumns(rows, false), width)
	return renderColumns(shown, width, color)
}

// column is one column of a table, including its header.
type column struct {
	Cell  // the cell of the first row, which has the column's properties
	cells []Cell
	width int
}

// columnGap separates two columns.
const columnGap = "  "

// buildColumns transposes rows into columns and adds the headers. It omits empty optional columns, and
// Wide columns unless wide is set.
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

// shrinkableWidth returns by how much the column can be narrowed.
func (c *column) shrinkableWidth() int {
	return max(c.width-cmp.Or(c.minWidth, c.width), 0)
}

// fitColumns drops columns until the rest can be shrunk to width. A width of 0 means no limit. missing has
// the names of the dropped and truncated columns.
func fitColumns(columns []column, width int) (_ []column, missing []string) {
	if width <= 0 {
		return columns, nil
	}

	excess := -len(columnGap) - width
	spare := 0
	next := 0 // the rightmost column with the highest drop order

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

// wrap wraps the cells to the column's width, and reports whether it truncated a word.
func (c *column) wrap() (cut bool) {
	for i, cell := range c.cells {
		lines := Wrap(cell.Text, c.width)
		if c.splitsWords {
			lines = splitLines(lines, c.width)
		}

		for j, line := range lines {
			lines[j] = truncate(line, c.width)
			cut = cut || lines[j] != line
		}

		c.cells[i].Text = strings.Join(lines, "\n")
	}

	return cut
}

// splitLines breaks the lines that are wider than width between two characters.
func splitLines(lines []string, width int) (split []string) {
	for _, line := range lines {
		part := ""

		for _, char := range line {
			if Width(part+string(char)) > width {
				split, part = append(split, part), ""
			}

			part += string(char)
		}

		split = append(split, part)
	}

	return split
}

// redundantReset matches the second color reset that tablewriter adds after the padding of a colored cell.
var redundantReset = regexp.MustCompile(`(\x1b\[0m *)\x1b\[0m`)

// renderColumns formats the columns with tablewriter, with its borders, wrapping and trimming disabled.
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

	_ = table.Bulk(rows) // writing to a strings.Builder cannot fail
	_ = table.Render()

	for line := range strings.Lines(redundantReset.ReplaceAllString(b.String(), "$1")) {
		lines = append(lines, truncate(strings.TrimRight(line, " \n"), width))
	}

	return lines
}
