package render

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"ebb/internal/observe/sampling"
)

// The page loads no resources and runs no scripts, even with hostile names. Its lines span the chart, with
// a gap where no samples were recorded.
func TestPageIsSelfContained(t *testing.T) {
	const evil = `"></svg><img src=x onerror=alert(1)><script>`

	var samples []sampling.Sample

	for i, second := range []int64{0, 10, 20, 100} {
		samples = append(samples, sampling.Sample{
			Measurement: sampling.Measurement{Time: time.Unix(second, 0), Regions: 10 >> min(i, 1), Latency: time.Duration(i) * time.Millisecond},
			Address:     evil,
			Phase:       sampling.ScalingIn,
			Stalled:     i == 2,
			Causes:      []sampling.StallCause{{Name: "add-peer-limit", Summary: evil}},
		})
	}

	var page strings.Builder
	if err := Page(&page, evil, sampling.ScaleIns(samples, time.Now())); err != nil {
		t.Fatal(err)
	}

	if found := regexp.MustCompile(`<(script|img|link)|href|@import|url\(|ZgotmplZ`).FindString(page.String()); found != "" {
		t.Errorf("the page has %s", found)
	}

	for _, want := range []string{
		PageMark,
		"default-src 'none'",
		"5 Regions stalled for 10s. add-peer-limit: ",
		"2ms, max 3ms",
		`d="M0.00 0.00h0L10.00 50.00L20.00 50.00M100.00 50.00h0"`,
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("%q is not in\n%s", want, &page)
		}
	}
}
