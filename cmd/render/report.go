package render

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/report"
	"ebb/internal/ui"
)

var outcomes = map[report.Phase]struct {
	word  string
	style ui.Style
}{
	report.ScalingIn:         {"scaling in", ui.Yellow},
	"tombstone":              {"Tombstone", ui.Green},
	"gone":                   {"removed from PD", ui.Green},
	"tombstone-with-regions": {"Tombstone too early", ui.Red},
	"came-back":              {"Up again", ui.Yellow},
	report.Unseen:            {"last seen leaving", ui.Yellow},
}

// Report prints past scale-ins: a row for each to o, and the stalls to prose.
func Report(o, prose *ui.Output, r *report.Report) error {
	errs := []error{prose.Hang("", reportTitle(r)), prose.Hang("", "")}
	t := ui.NewTable(
		ui.Column{Name: "Store", Align: ui.Right}, ui.Column{Name: "Address", Min: 12, Drop: 1},
		ui.Column{Name: "Outcome"}, ui.Column{Name: "Began (UTC)", Drop: 2},
		ui.Column{Name: "Took", Align: ui.Right}, ui.Column{Name: "Moved", Align: ui.Right},
		ui.Column{Name: "Writes took", Align: ui.Right, Drop: 3})

	for _, s := range r.ScaleIns {
		outcome := outcomes[s.Outcome]
		t.Row(ui.Text(s.StoreID.String()), ui.Text(orDash(s.Address)), ui.Styled(outcome.word, outcome.style),
			ui.Text(reportClock(s.Began)), ui.Text(took(s)), ui.Number(int64(s.Moved())), ui.Text(writes(s)))
	}

	errs = append(errs, t.Write(o))
	for _, line := range stalls(r) {
		errs = append(errs, prose.Hang("", line))
	}

	return errors.Join(errs...)
}

func reportTitle(r *report.Report) string {
	return fmt.Sprintf("Scale-ins of %s (cluster %d, PD %s)", ui.Clean(cmp.Or(r.Cluster, "the cluster")),
		r.ClusterID, orDash(ui.Clean(r.PDVersion)))
}

func reportClock(at time.Time) string { return at.UTC().Format("Jan _2 15:04:05") }

func took(s *report.ScaleIn) string { return cluster.FormatDuration(s.LastSeen.Sub(s.Began)) }

// writes is what a scale-in cost: how long writes took on the slowest store.
func writes(s *report.ScaleIn) string {
	median, highest := s.Latency()
	if highest == 0 {
		return "-"
	}

	return fmt.Sprintf("%s, at most %s", median.Round(100*time.Microsecond), highest.Round(100*time.Microsecond))
}

func stalls(r *report.Report) (lines []string) {
	for _, s := range r.ScaleIns {
		for _, stall := range s.Stalls {
			text := fmt.Sprintf("%s  store %d: %s did not move for %s", reportClock(stall.From), s.StoreID,
				ui.Counted(stall.Regions, "Region"), cluster.FormatDuration(stall.To.Sub(stall.From)))

			for _, c := range stall.Causes {
				text += ". " + ui.Clean(strings.TrimSuffix(c.ID+" "+c.Name+": "+c.Sentence, ": "))
			}

			lines = append(lines, text)
		}
	}

	return lines
}

// PageMark is at the beginning of every page.
const PageMark = `<meta name="generator" content="ebb report">`

//go:embed report.html
var pageText string

var pageTemplate = template.Must(template.New("report").Funcs(template.FuncMap{
	"clean":   ui.Clean,
	"clock":   reportClock,
	"took":    took,
	"writes":  writes,
	"outcome": func(p report.Phase) string { return outcomes[p].word },
	"color":   func(i int) int { return i % 4 }, // that the style has
}).Parse(pageText))

// Page writes the report as one HTML page, which loads nothing and runs no script.
func Page(w io.Writer, r *report.Report) error {
	from, to := r.ScaleIns[0].Began, r.ScaleIns[0].LastSeen
	for _, s := range r.ScaleIns {
		to = slices.MaxFunc([]time.Time{to, s.LastSeen}, time.Time.Compare)
	}

	charts := []chart{
		newChart("Regions on each store", r, from, to, func(p report.Point) float64 { return float64(p.Regions) }),
		newChart("Time of a write on the slowest store, in ms", r, from, to, func(p report.Point) float64 {
			return p.Latency.Seconds() * 1000
		}),
	}

	err := pageTemplate.Execute(w, struct {
		*report.Report
		Mark     template.HTML
		Title    string
		From, To time.Time
		Charts   []chart
		Stalls   []string
	}{r, PageMark, reportTitle(r), from, to, charts, stalls(r)})
	if err != nil {
		return fmt.Errorf("write page: %w", err)
	}

	return nil
}

// chart has a line for each scale-in, in percent of its width and height.
type chart struct {
	Title, Top string
	Lines      []string
}

func newChart(title string, r *report.Report, from, to time.Time, value func(report.Point) float64) chart {
	top, whole := 1.0, max(to.Sub(from).Seconds(), 1)
	for _, s := range r.ScaleIns {
		for _, p := range s.Points {
			top = max(top, value(p))
		}
	}

	c := chart{Title: title, Top: strconv.FormatFloat(top, 'f', -1, 32)}
	for _, s := range r.ScaleIns {
		var path strings.Builder
		for i, p := range s.Points {
			x, y := 100*p.Time.Sub(from).Seconds()/whole, 100-100*value(p)/top

			if i == 0 || p.Gap {
				fmt.Fprintf(&path, "M%.2f %.2fh0", x, y) // h0 makes a single point visible
			} else {
				fmt.Fprintf(&path, "L%.2f %.2f", x, y)
			}
		}

		c.Lines = append(c.Lines, path.String())
	}

	return c
}
