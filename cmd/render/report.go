package render

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/report"
	"ebb/internal/ui"
)

var outcomeWords = map[string]string{
	report.ScalingIn:         "scaling in",
	report.Unseen:            "last seen leaving",
	"tombstone":              "Tombstone",
	"gone":                   "removed from PD",
	"tombstone-with-regions": "Tombstone too early",
	"came-back":              "Up again",
}

// reportColumns are those of reportRow, on the screen and on the page.
var reportColumns = []ui.Column{
	{Name: "Store", Align: ui.Right},
	{Name: "Address", Min: 12, Drop: 1},
	{Name: "Outcome"},
	{Name: "Began (UTC)", Drop: 2},
	{Name: "Took", Align: ui.Right},
	{Name: "Moved", Align: ui.Right},
	{Name: "Writes took", Align: ui.Right, Drop: 3},
}

func reportRow(s *report.ScaleIn) []ui.Cell {
	var latencies []time.Duration
	for _, p := range s.Points {
		latencies = append(latencies, p.Latency.Round(100*time.Microsecond))
	}

	slices.Sort(latencies)

	writes := "-"
	if highest := slices.Max(latencies); highest > 0 {
		writes = fmt.Sprintf("%s, at most %s", latencies[len(latencies)/2], highest)
	}

	return []ui.Cell{
		ui.Text(s.StoreID.String()),
		ui.Text(ui.Clean(s.Address)),
		ui.Text(outcomeWords[s.Outcome]),
		ui.Text(reportClock(s.Began)),
		ui.Text(cluster.FormatDuration(s.LastSeen.Sub(s.Began))),
		ui.Number(int64(s.Moved())),
		ui.Text(writes),
	}
}

func reportClock(at time.Time) string { return at.UTC().Format(time.Stamp) }

// stalls has a sentence for each time in which no Region moved.
func stalls(s *report.ScaleIn) (lines []string) {
	for _, stall := range s.Stalls {
		text := fmt.Sprintf("%s  store %d: %s did not move for %s", reportClock(stall.From), s.StoreID,
			ui.Counted(stall.Regions, "Region"), cluster.FormatDuration(stall.To.Sub(stall.From)))

		for _, c := range stall.Causes {
			text += ". " + c.ID + ": " + c.Sentence
		}

		lines = append(lines, ui.Clean(text))
	}

	return lines
}

// Report prints past scale-ins: a row for each to o, and the stalls to prose.
func Report(o, prose *ui.Output, scaleIns []*report.ScaleIn) error {
	t := ui.NewTable(slices.Clone(reportColumns)...)

	var lines []string

	for _, s := range scaleIns {
		t.Row(reportRow(s)...)
		lines = append(lines, stalls(s)...)
	}

	err := t.Write(o)
	for _, line := range lines {
		err = cmp.Or(err, prose.Hang("", line))
	}

	return err
}

// PageMark is at the beginning of every page.
const PageMark = `<meta name="generator" content="ebb report">`

//go:embed report.html
var pageText string

// Page writes the scale-ins of a cluster as one HTML page, which loads nothing and runs no script.
func Page(w io.Writer, name string, scaleIns []*report.ScaleIn) error {
	to := slices.MaxFunc(scaleIns, func(a, b *report.ScaleIn) int {
		return a.LastSeen.Compare(b.LastSeen)
	}).LastSeen

	regions := func(p report.Point) float64 { return float64(p.Regions) }
	latency := func(p report.Point) float64 { return float64(p.Latency.Microseconds()) / 1000 }

	page := template.New("report").Funcs(template.FuncMap{"row": reportRow, "stalls": stalls})

	return template.Must(page.Parse(pageText)).Execute(w, map[string]any{
		"Name":     ui.Clean(name),
		"Columns":  reportColumns,
		"ScaleIns": scaleIns,
		"From":     reportClock(scaleIns[0].Began),
		"To":       reportClock(to),
		"Charts": []chart{
			newChart("Regions on each store", scaleIns, to, regions),
			newChart("Time of a write on the slowest store, in ms", scaleIns, to, latency),
		},
	})
}

// chart has a line for each scale-in, in percent of its width and height.
type chart struct {
	Title string
	Top   float64
	Lines []string
}

func newChart(
	title string, scaleIns []*report.ScaleIn, to time.Time, value func(report.Point) float64,
) chart {
	c, from := chart{Title: title, Top: 1}, scaleIns[0].Began

	for _, s := range scaleIns {
		for _, p := range s.Points {
			c.Top = max(c.Top, value(p))
		}
	}

	for _, s := range scaleIns {
		var path []byte

		for i, p := range s.Points {
			stroke := "L%.2f %.2f"
			if i == 0 || p.Gap {
				stroke = "M%.2f %.2fh0" // h0 makes a single point visible
			}

			x := p.Time.Sub(from).Seconds() / max(to.Sub(from).Seconds(), 1)
			path = fmt.Appendf(path, stroke, 100*x, 100-100*value(p)/c.Top)
		}

		c.Lines = append(c.Lines, string(path))
	}

	return c
}
