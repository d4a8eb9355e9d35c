//go:build unix

package jq

import (
	"syscall"
	"testing"
	"time"
)

const benchRegions = 100_000

// cpuTime returns the CPU time of this process, which does not depend on other processes.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}

	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkElements measures the CPU time for each region.
func BenchmarkElements(b *testing.B) {
	all := pages(benchRegions)
	bytes := 0
	for _, page := range all {
		for _, region := range page {
			bytes += len(region)
		}
	}

	for name, source := range map[string]string{
		"SOP":    sopFilter,
		"stores": `.regions[] | "\(.id) \([.peers[].store_id] | join(","))"`,
		"whole":  `.regions[]`,
		"reduce": `reduce .regions[] as $r ({}; .["\($r.leader.store_id)"] += 1)`,
		"group":  `[.regions[] | {id, s: .leader.store_id}] | group_by(.s) | map(length)`,
	} {
		p, err := Compile(source, Options{Array: "regions"})
		if err != nil {
			b.Fatal(err)
		}

		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(bytes))
			b.ReportAllocs()
			start := cpuTime(b)

			for b.Loop() {
				for _, err := range p.RunElements(b.Context(), sequence(all)) {
					if err != nil {
						b.Fatal(err)
					}
				}
			}

			b.ReportMetric(float64((cpuTime(b)-start).Nanoseconds())/float64(b.N*benchRegions), "cpu-ns/region")
		})
	}
}
