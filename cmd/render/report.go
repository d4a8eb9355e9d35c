package render

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"time"

	"ebb/internal/cli/ui"
	"ebb/internal/observe/sampling"
	"ebb/internal/text/humanize"
)

// MigrationRow defines the columns of a sampled scale-in, for both text and HTML.
func MigrationRow(s *sampling.ScaleIn) []ui.Cell {
	var latencies []time.Duration
	for _, p := range s.Measurements {
		if p.Latency > 0 { // measured only while ebb waits for the store
			latencies = append(latencies, p.Latency.Round(100*time.Microsecond))
		}
	}

	slices.Sort(latencies)

	writes := ""
	if n := len(latencies); n > 0 {
		writes = fmt.Sprintf("%s, max %s", latencies[n/2], latencies[n-1])
	}

	return []ui.Cell{
		ui.Number("Store", 0, s.StoreID.String()),
		ui.Text("Address", 3, s.Address),
		ui.Text("Outcome", 0, s.Result),
		ui.Text("Started (UTC)", 1, formatReportTime(s.StartedAt)),
		ui.Number("Duration", 0, humanize.FormatDuration(s.LastSeen.Sub(s.StartedAt))),
		ui.Number("Migrated", 0, humanize.Count(s.Moved())),
		ui.Number("Write latency", 2, writes),
	}
}

// formatReportTime formats a time in UTC, without the year.
func formatReportTime(at time.Time) string {
	return at.UTC().Format(time.Stamp)
}

// describeStalls returns one line for each period in which no Region moved.
func describeStalls(s *sampling.ScaleIn) (lines []string) {
	for _, stall := range s.Stalls {
		text := fmt.Sprintf("%s UTC  store %d: %s stalled for %s",
			formatReportTime(stall.From),
			s.StoreID,
			humanize.CountWithNoun(stall.Regions, "Region"),
			humanize.FormatDuration(stall.To.Sub(stall.From)))

		for _, c := range stall.Causes {
			text += ". " + c.Name + ": " + c.Summary
		}

		lines = append(lines, ui.Clean(text))
	}

	return lines
}

// Stalls prints the periods in which no Region moved.
func Stalls(o *ui.Output, scaleIns []*sampling.ScaleIn) {
	for _, s := range scaleIns {
		for _, line := range describeStalls(s) {
			o.Hang("", line)
		}
	}
}

// PageMark appears in every page that Page writes, and identifies a file as a report.
const PageMark = `<meta name="generator" content="ebb audit">`

//go:embed report.html
var pageText string

// Page writes the scale-ins as a self-contained HTML page without scripts. scaleIns must not be empty.
func Page(w io.Writer, name string, scaleIns []*sampling.ScaleIn) error {
	to := slices.MaxFunc(scaleIns, func(a, b *sampling.ScaleIn) int {
		return a.LastSeen.Compare(b.LastSeen)
	}).LastSeen

	regions := func(p sampling.Measurement) float64 {
		return float64(p.Regions)
	}

	latency := func(p sampling.Measurement) float64 {
		return float64(p.Latency.Microseconds()) / 1000
	}

	page := template.New("report").Funcs(template.FuncMap{
		"row":    MigrationRow,
		"stalls": describeStalls,
	})

	return template.Must(page.Parse(pageText)).Execute(w, map[string]any{
		"Name":     ui.Clean(name),
		"ScaleIns": scaleIns,
		"From":     formatReportTime(scaleIns[0].StartedAt),
		"To":       formatReportTime(to),
		"Charts": []chart{
			newChart("Regions on each store", scaleIns, to, regions),
			newChart("Write latency of the slowest store (ms)", scaleIns, to, latency),
		},
	})
}

// chart has one SVG path per scale-in. Coordinates are percentages of the chart's size.
type chart struct {
	Title string
	Top   float64
	Lines []string
}

// newChart plots one measurement of the scale-ins, from the start of the first until to.
func newChart(
	title string,
	scaleIns []*sampling.ScaleIn,
	to time.Time,
	value func(sampling.Measurement) float64,
) chart {
	c := chart{Title: title, Top: 1}
	from := scaleIns[0].StartedAt

	for _, s := range scaleIns {
		for _, p := range s.Measurements {
			c.Top = max(c.Top, value(p))
		}
	}

	for _, s := range scaleIns {
		var path []byte

		for i, p := range s.Measurements {
			stroke := "L%.2f %.2f"
			if i == 0 || p.Gap {
				stroke = "M%.2f %.2fh0" // h0 makes a single point visible
			}

			x := p.Time.Sub(from).Seconds() / max(to.Sub(from).Seconds(), 1)
			y := 1 - value(p)/c.Top

			path = fmt.Appendf(path, stroke, 100*x, 100*y)
		}

		c.Lines = append(c.Lines, string(path))
	}

	return c
}
