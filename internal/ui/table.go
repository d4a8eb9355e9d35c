package ui

import (
	"cmp"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/renderer"
	"github.com/olekukonko/tablewriter/tw"
)

// Right is the alignment of numbers.
const Right = tw.AlignRight

// columnGap stands between two columns.
const columnGap = "  "

// Column describes one column of a [Table].
type Column struct {
	Name  string
	Align tw.Align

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

// Table has aligned columns and fits the width of the terminal; in a pipe nothing is cut.
type Table struct {
	// NoHeader leaves out the names of the columns.
	NoHeader bool

	columns []Column
}

// NewTable returns an empty table with the given columns.
func NewTable(columns ...Column) *Table { return &Table{columns: columns} }

// Row adds a row, and cleans its text. Missing cells at the end are empty.
func (t *Table) Row(cells ...Cell) {
	cells = append(cells, make([]Cell, len(t.columns))...)

	for i := range t.columns {
		c, text := &t.columns[i], strings.TrimRight(Clean(cells[i].Text), " ")

		c.cells = append(c.cells, Cell{text, cells[i].Style})
		c.width = max(c.width, Width(text))
		c.Optional = c.Optional && (text == "" || text == "-")
	}
}

// Write prints the table, and below it what the terminal has no room for.
func (t *Table) Write(o *Output) error {
	width := o.Width()
	if o.Wide() {
		width = 0
	}

	shown, missing := t.fit(width, o.Wide())
	lines := render(shown, width, o.Color())

	if missing != nil {
		lines = append(lines, Wrap("not shown in full: "+strings.Join(missing, ", ")+" (--wide)", width)...)
	}

	_, err := io.WriteString(o, strings.Join(append(lines, ""), "\n"))

	return err
}

// Lines renders the table for a terminal of a width (0: no limit), as a [Frame] wants it.
func (t *Table) Lines(width int, color bool) []string {
	shown, _ := t.fit(width, false)
	return render(shown, width, color)
}

// fit returns the columns to show in a width (0: no limit), and the names of those that are
// shortened or left out.
func (t *Table) fit(width int, wide bool) (shown []Column, missing []string) {
	for _, c := range t.columns {
		if !t.NoHeader {
			c.cells = slices.Concat([]Cell{Text(c.Name)}, c.cells)
			c.width = max(c.width, Width(c.Name))
		}

		if c.Drop > 0 || c.Min == 0 {
			c.Min = c.width
		}

		if !c.Optional && (wide || !c.Detail) {
			shown = append(shown, c)
		}
	}

	if width <= 0 {
		return shown, nil
	}

	return narrow(shown, width)
}

// narrow makes columns fit a width. Whole columns go first, those that always stay are shortened then.
func narrow(columns []Column, width int) (_ []Column, missing []string) {
	excess, spare := -len(columnGap)-width, 0
	next := 0 // of those that matter least, the rightmost

	for i, c := range columns {
		excess += len(columnGap) + c.width
		spare += max(c.width-c.Min, 0)

		if c.Drop >= columns[next].Drop {
			next = i
		}
	}

	if excess > spare && columns[next].Drop > 0 {
		name := columns[next].Name
		columns, missing = narrow(slices.Delete(columns, next, next+1), width)

		return columns, slices.Insert(missing, 0, name)
	}

	for i, c := range columns {
		less := max(min(excess, c.width-c.Min), 0)
		columns[i].width -= less
		excess -= less

		if less > 0 && !c.Wrap {
			missing = append(missing, c.Name)
		}
	}

	return columns, missing
}

// spareReset is a colour reset that resets nothing: tablewriter adds one after the padding of
// every coloured cell.
var spareReset = regexp.MustCompile(`(\x1b\[0m *)\x1b\[0m`)

// render lays columns out with blanks between them. It turns off what tablewriter does by default:
// lines, wrapping, rewritten and trimmed text.
func render(columns []Column, width int, color bool) (lines []string) {
	var align tw.Alignment
	var rows [][]string

	for _, c := range columns {
		align = append(align, cmp.Or(c.Align, tw.AlignLeft))

		for i, cell := range c.cells {
			if i == len(rows) {
				rows = append(rows, nil)
			}

			parts := []string{truncate(cell.Text, c.width)}
			if c.Wrap {
				parts = Wrap(cell.Text, c.width)
			}

			for j := range parts { // after the cut, which would cut colour codes
				parts[j] = cell.Style.paint(parts[j], color)
			}

			rows[i] = append(rows[i], strings.Join(parts, "\n"))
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

	for line := range strings.Lines(spareReset.ReplaceAllString(b.String(), "$1")) {
		lines = append(lines, truncate(strings.TrimRight(line, " \n"), width))
	}

	return lines
}
