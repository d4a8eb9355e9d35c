package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// BenchmarkPlans compares what ebb needs on a large cluster with the time that PD takes to
// deliver the same data: 90 stores in three zones, 30,000 regions, 100 placement policies.
func BenchmarkPlans(b *testing.B) {
	p := newHarness(tempDir(b), b.Skip)
	defer p.close()

	p.runLine("start-playground --stores 90 --zones 3 --regions 30000 --store-limit 15 --speed 1")
	url := p.PD.Endpoints()[0]

	for i := range 100 {
		table := func(id int) string { return fmt.Sprintf("7480000000000000FF%02X00000000000000F8", id) }
		p.runLine(`pd POST /config/rule {
			"group_id": "TiDB_DDL_%d", "id": "policy", "role": "follower", "count": 1, "start_key": %q, "end_key": %q,
			"label_constraints": [{"key": "zone", "op": "in", "values": ["z1"]}]
		}`, i, table(i), table(i+1))
	}

	// Without -N, check reads every Region.
	ofLeaver, ofAll := "/regions/store/90", "/regions"

	for _, tt := range []struct{ command, regions string }{
		{"scale-in --dry-run -N 90", ofLeaver},
		{"check -N 90", ofLeaver},
		{"diagnose -N 90", ofLeaver},
		{"check", ofAll},
		{"check -v", ofAll},
	} {
		b.Run(tt.command, func(b *testing.B) {
			var ours, used, reading time.Duration

			for b.Loop() {
				begun := time.Now()
				readAll(b, url, tt.regions)
				reading += time.Since(begun)

				c := exec.Command(program, append(strings.Fields(tt.command), "-u", url)...)
				begun = time.Now()

				if out, err := c.CombinedOutput(); err != nil {
					b.Fatalf("%v\n%s", err, out)
				}

				ours += time.Since(begun)
				used += c.ProcessState.UserTime() + c.ProcessState.SystemTime()
			}

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(ours.Seconds()/float64(b.N), "s")
			b.ReportMetric(used.Seconds()/float64(b.N), "s-cpu")
			b.ReportMetric(ours.Seconds()/reading.Seconds(), "x-of-reading")
		})
	}
}

// readAll fetches and discards the data that a plan needs, concurrently where that is faster.
func readAll(b *testing.B, url, regions string) {
	var wg sync.WaitGroup
	for _, path := range []string{
		"/stores?state=0&state=1&state=2", "/stores/limit", "/config/schedule", "/config/replicate", "/config/rules",
		"/config/placement-rule",
		"/members", "/health", "/operators", "/stats/region?start_key=&end_key=FF",
	} {
		wg.Go(func() { fetch(b, url, path) })
	}

	wg.Wait()
	fetch(b, url, regions)
}
