package render

import (
	"fmt"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/placement"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

// SpeedEvent is a new speed, and why.
type SpeedEvent struct {
	// Times is how many times faster than PD's own speed it is; 0 is unlimited.
	Times float64 `json:"times"`
	Why   string  `json:"why"`
}

// Times says how fast a scale-in is.
func Times(speed float64) string {
	switch speed {
	case 0:
		return "no limit"
	case 1:
		return "PD's own speed"
	}

	return fmt.Sprintf("%.1f times PD's own speed", speed)
}

// SpeedPlan says what ebb tune apply is about to do.
func SpeedPlan(o *ui.Output, p *tune.Plan, speed string) error {
	takes := []string{unlimited}
	switch {
	case p.Stranded != "":
		takes = []string{"not known: " + p.Stranded}
	case p.Own != nil:
		takes = speeds(p.Own, p.Best, true)
	}

	if p.Stranded != "" && len(p.Receivers) == 0 {
		speed = "not raised until Regions can move"
	}

	q := &printer{o: o}
	q.hang("", o.Paint(ui.Bold, "Speed up the scale-in of "+cluster.StoresText(p.Leaving)))
	q.printf("\n")
	q.fact("Duration", takes...)
	q.fact("Speed", speed)
	q.printf("\n")

	return q.err
}

// unlimited is the duration of a scale-in that no store limit holds up.
const unlimited = "as long as disks and networks need; no store limit slows it down"

// speeds says how long a scale-in takes, also with --tune where that can be much less, and why.
func speeds(own *placement.Estimate, best time.Duration, tuned bool) []string {
	text := estimate(own.Left)
	if best > own.Left*3/4 || estimate(best) == text {
		return []string{text, own.Basis}
	}

	least := estimate(best)
	if strings.HasSuffix(text, " min") {
		least = strings.TrimSuffix(least, " min")
	}

	between := fmt.Sprintf("between %s and %s", least, text)
	if tuned {
		return []string{between, own.Basis}
	}

	return []string{text + "; with --tune " + between, own.Basis}
}

// estimate is cluster.FormatEstimate for places where it is plain that a time is not exact.
func estimate(d time.Duration) string {
	return strings.Replace(strings.TrimPrefix(cluster.FormatEstimate(d), "about "), "a minute", "1 min", 1)
}
