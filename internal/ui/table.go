package ui

import (
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/renderer"
	"github.com/olekukonko/tablewriter/tw"
)

// Align says which edge of a column its cells keep to.
type Align = tw.Align

// Text goes left, numbers go right.
const (
	Left  = tw.AlignLeft
	Right = tw.AlignRight
)

// Column describes one column of a [Table].
type Column struct {
	Name  string
	Align Align
	// Drop says how early the column is left out on a narrow terminal: the
	// highest number goes first. 0: the column always stays.
	Drop int
	// Min is how narrow a column that always stays may become. 0: it keeps its width.
	Min int
	// Wrap breaks cells that are too long into several lines, for sentences. It needs a Min.
	Wrap bool
	// Optional leaves the column out while all of its cells are empty or "-".
	Optional bool
	// Detail leaves the column out unless the user wants wide tables.
	Detail bool

	cells []Cell
	width int
}

// Cell is one value, and its colour on a terminal.
type Cell struct {
	Text  string
	Style Style
}

// Text returns a cell without a colour.
func Text(s string) Cell { return Cell{Text: s} }

// Styled returns a cell with a colour.
func Styled(s string, style Style) Cell { return Cell{s, style} }

// Number returns a cell for a count: "12,345".
func Number(n int64) Cell { return Text(Count(n)) }

// Table is a table under construction. It has aligned columns and fits the width of the
// terminal; in a pipe nothing is cut. Cell text is cleaned (see [Clean]).
type Table struct {
	// NoHeader leaves out the names of the columns.
	NoHeader bool

	columns []Column
}

// NewTable returns an empty table with the given columns.
func NewTable(columns ...Column) *Table { return &Table{columns: columns} }

// Row adds a row. Missing cells at the end are empty.
func (t *Table) Row(cells ...Cell) {
	for i := range t.columns {
		var cell Cell
		if i < len(cells) {
			cell = cells[i]
		}

		cell.Text = strings.TrimRight(Clean(cell.Text), " ")
		t.columns[i].cells = append(t.columns[i].cells, cell)
	}
}

// Write prints the table, and below it what the terminal has no room for.
func (t *Table) Write(o *Output) error {
	width := o.Width()
	if o.wide {
		width = 0
	}

	shown, missing := t.fit(width, o.wide)
	lines := t.render(shown, width, o.Color())
	if len(missing) > 0 && len(t.columns[0].cells) > 0 {
		lines = append(lines, Wrap("not shown in full: "+strings.Join(missing, ", ")+" (--wide)", width)...)
	}

	for _, line := range lines {
		if _, err := io.WriteString(o, line+"\n"); err != nil {
			return err
		}
	}

	return nil
}

// Lines renders the table for a terminal of the given width (0: no limit),
// without line ends and without trailing blanks, as a [Frame] wants it.
func (t *Table) Lines(width int, color bool) []string {
	shown, _ := t.fit(width, false)
	return t.render(shown, width, color)
}

// fit returns the columns to show in width terminal columns (0: no limit), and the names of
// those that are shortened or left out. Whole columns go first, those that always stay are
// shortened then.
func (t *Table) fit(width int, wide bool) (shown []Column, missing []string) {
	excess, spare := -columnGap-width, 0
	for _, c := range t.columns {
		if !c.measure(t.NoHeader) || c.Detail && !wide {
			continue
		}

		shown = append(shown, c)
		excess += columnGap + c.width
		spare += c.spare()
	}

	if width <= 0 {
		return shown, nil
	}

	for excess > spare {
		last := leastImportant(shown)
		if shown[last].Drop == 0 {
			break
		}

		missing = append(missing, shown[last].Name)
		excess -= columnGap + shown[last].width
		shown = slices.Delete(shown, last, last+1)
	}

	for i := range shown {
		c := &shown[i]
		less := min(max(excess, 0), c.spare())
		c.width -= less
		excess -= less

		if less > 0 && !c.Wrap {
			missing = append(missing, c.Name)
		}
	}

	return shown, missing
}

// leastImportant is the column to leave out next. Among equals it is the rightmost.
func leastImportant(columns []Column) int {
	last := 0
	for i := range columns {
		if columns[i].Drop >= columns[last].Drop {
			last = i
		}
	}

	return last
}

// columnGap is the number of blanks between two columns.
const columnGap = 2

// measure finds out how wide a column is, and whether it says anything.
func (c *Column) measure(noHeader bool) (says bool) {
	if !noHeader {
		c.width = Width(c.Name)
	}

	says = !c.Optional
	for _, cell := range c.cells {
		c.width = max(c.width, Width(cell.Text))
		says = says || cell.Text != "" && cell.Text != "-"
	}

	return says
}

// spare is by how much the column can be shortened.
func (c *Column) spare() int {
	if c.Drop > 0 || c.Min == 0 {
		return 0
	}

	return max(c.width-c.Min, 0)
}

// render lays the columns out with tablewriter.
func (t *Table) render(columns []Column, width int, color bool) []string {
	var b strings.Builder
	table := newPlainTable(&b, columns)
	if !t.NoHeader {
		_ = table.Append(row(columns, func(c Column) string { return c.Name })) // memory takes all
	}

	for i := range t.columns[0].cells {
		_ = table.Append(row(columns, func(c Column) string { return c.text(i, color) }))
	}

	_ = table.Render()

	var lines []string
	for line := range strings.Lines(b.String()) {
		line = strings.TrimRight(spareReset.ReplaceAllString(line, "$1"), " \n")
		if width > 0 {
			line = Truncate(line, width)
		}

		lines = append(lines, line)
	}

	return lines
}

func row(columns []Column, text func(Column) string) []string {
	cells := make([]string, len(columns))
	for i := range columns {
		cells[i] = text(columns[i])
	}

	return cells
}

// text is a cell in the width of the column, with its colour on each line: cutting coloured
// text would cut its colour codes.
func (c *Column) text(i int, color bool) string {
	cell := c.cells[i]
	lines := []string{Truncate(cell.Text, c.width)}
	if c.Wrap {
		lines = Wrap(cell.Text, c.width)
	}

	for i := range lines {
		if color {
			lines[i] = cell.Style.apply(lines[i])
		}
	}

	return strings.Join(lines, "\n")
}

// spareReset is a colour reset that resets nothing, behind the one before it: tablewriter
// adds one after the padding of every coloured cell.
var spareReset = regexp.MustCompile(`(\x1b\[0m *)\x1b\[0m`)

// newPlainTable configures tablewriter for columns separated by blanks: no
// lines, no wrapping, and text left as it is (its defaults rewrite headers and
// trim indented cells).
func newPlainTable(w io.Writer, columns []Column) *tablewriter.Table {
	align := make(tw.Alignment, len(columns))
	for i := range columns {
		align[i] = columns[i].Align
	}

	return tablewriter.NewTable(
		w,
		tablewriter.WithRenderer(renderer.NewBlueprint(tw.Rendition{
			Borders:  tw.BorderNone,
			Symbols:  tw.NewSymbols(tw.StyleNone),
			Settings: tw.Settings{Lines: tw.LinesNone, Separators: tw.SeparatorsNone},
		})),
		tablewriter.WithRowAutoWrap(tw.WrapNone),
		tablewriter.WithRowAutoFormat(tw.Off),
		tablewriter.WithTrimSpace(tw.Off),
		tablewriter.WithPadding(tw.Padding{Right: strings.Repeat(" ", columnGap), Overwrite: true}),
		tablewriter.WithAlignment(align),
		tablewriter.WithEastAsian(tw.Off),
	)
}
