package render

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/golden"
	"ebb/internal/report"
	"ebb/internal/ui"
)

var reportBegan = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// reported has a store that became Tombstone, one that stalled, and one that came back.
func reported() *report.Report {
	point := func(second, regions int, gap bool) report.Point {
		return report.Point{
			Time:    reportBegan.Add(time.Duration(second) * time.Second),
			Regions: regions,
			Latency: time.Duration(second+1) * time.Millisecond,
			Gap:     gap,
		}
	}

	scaleIn := func(id cluster.StoreID, outcome report.Phase, points ...report.Point) *report.ScaleIn {
		return &report.ScaleIn{
			StoreID:  id,
			Address:  fmt.Sprintf(`10.0.1.%d:20160"><img src=x onerror=alert(2)>`, id%256),
			Outcome:  outcome,
			Began:    points[0].Time,
			LastSeen: points[len(points)-1].Time,
			Points:   points,
		}
	}

	stalled := scaleIn(1<<63+5, report.ScalingIn, point(0, 700, false), point(140, 37, false), point(600, 37, false))

	stalled.Stalls = []report.Stall{{
		From:    stalled.Points[1].Time,
		To:      stalled.LastSeen,
		Regions: 37,
		Causes: []report.Cause{{
			ID:       "D03",
			Name:     "store-limit",
			Sentence: "the add-peer limits of the receivers are 0 </svg><script>x()</script>",
		}},
	}}

	return &report.Report{ClusterID: 7034215976384921731, Cluster: "生产 <script>alert(1)</script>\x1b[31m",
		PDVersion: "v8.5.0", ScaleIns: []*report.ScaleIn{
			scaleIn(4, "tombstone", point(0, 1200, false), point(300, 600, false), point(610, 0, false)),
			scaleIn(6, "came-back", point(0, 900, false), point(200, 700, false), point(300, 600, true),
				point(610, 300, false)),
			stalled,
		}}
}

func TestReport(t *testing.T) {
	for _, width := range []int{60, 100} {
		streams := ui.Test("")
		streams.SetTTY(true, true, true)
		streams.SetSize(width, 50)
		streams.Setenv("NO_COLOR", "1")

		if err := Report(streams.Out, streams.Out, reported()); err != nil {
			t.Fatal(err)
		}

		text := streams.OutBuf.String()
		for line := range strings.Lines(text) {
			if ui.Width(strings.TrimSuffix(line, "\n")) > width {
				t.Errorf("wider than %d: %q", width, line)
			}
		}

		golden.Check(t, fmt.Sprintf("report-%d.txt", width), []byte(text))
	}
}

func page(t *testing.T, r *report.Report) string {
	t.Helper()

	var b bytes.Buffer
	if err := Page(&b, r); err != nil {
		t.Fatal(err)
	}

	return b.String()
}

// The page loads nothing and runs nothing, whatever the names in it are.
func TestPageStandsAlone(t *testing.T) {
	text := page(t, reported())
	for what, pattern := range map[string]string{
		"a script": `(?i)<script`, "a handler": `(?i)<[^>]*\son[a-z]+=`,
		"a link":     `(?i)<(a|link|img|iframe|object|embed|base|form|image|use)[\s>]`,
		"an address": `(?i)<[^>]*\s(src|href)\s*=`, "an import": `(?i)@import|url\(`,
		"what html/template refused": `ZgotmplZ`,
	} {
		if found := regexp.MustCompile(pattern).FindString(text); found != "" {
			t.Errorf("%s: %q", what, found)
		}
	}

	for _, want := range []string{
		PageMark, `default-src 'none'`, "生产 &lt;script&gt;", "store 9223372036854775813", "7034215976384921731",
		"Up again", "did not move for 7m40s", "D03 store-limit", "at most 611ms",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

var place = regexp.MustCompile(`[ML](\S+?) ([-0-9.]+)`)

// Nothing is drawn outside of the chart, and a line has a gap where ebb was not watching.
func TestChart(t *testing.T) {
	r := reported()
	text := page(t, r)
	if n := strings.Count(text, "h0"); n != 2*4 {
		t.Errorf("%d pieces of lines, want 8", n)
	}

	for _, found := range place.FindAllStringSubmatch(text, -1) {
		for _, number := range found[1:] {
			if at, err := strconv.ParseFloat(number, 64); err != nil || at < 0 || at > 100 {
				t.Errorf("%s is outside of the chart: %v", found[0], err)
			}
		}
	}
}
