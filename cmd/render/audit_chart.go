package render

import (
	"fmt"
	"math"
	"time"

	"ebb/internal/observe/sampling"
	"ebb/internal/text/humanize"
)

// The size of the area between the axes of a chart, in SVG units. audit_page.html draws the axes around it.
const (
	plotWidth  = 360
	plotHeight = 110
)

// A figure has the charts of one migration, which share the time axis.
type figure struct {
	From, To time.Time
	Ticks    []axisTick
	Charts   []chart
	// Gaps are the periods without samples.
	Gaps, Pauses, Stalls periods
}

// A chart is one measurement over time. Line is an SVG path.
type chart struct {
	Title, Line string
	Ticks       []axisTick
}

type axisTick struct {
	Position float64
	Label    string
}

// periods are shaded parts of the time axis. Shape is an SVG path.
type periods struct {
	Shape string
	total time.Duration
}

// Duration returns the total length of the periods.
func (p periods) Duration() string { return humanize.FormatDuration(p.total) }

// newFigure returns the charts of a migration, or nil if its samples span less than a second.
func (a *Audit) newFigure(s *sampling.ScaleIn) *figure {
	f := &figure{From: s.StartedAt.In(a.Now.Location()), To: s.LastSeen}
	if f.To.Sub(f.From) < time.Second {
		return nil
	}

	for i, m := range s.Measurements[1:] {
		switch previous := s.Measurements[i]; {
		case m.Gap:
			f.shade(&f.Gaps, previous.Time, m.Time)
		case previous.Paused:
			f.shade(&f.Pauses, previous.Time, m.Time)
		}
	}

	for _, stall := range s.Stalls {
		f.shade(&f.Stalls, stall.From, stall.To)
	}

	f.addTimeTicks()
	f.addChart("Regions on the store", s, func(m sampling.Measurement) (float64, bool) { return float64(m.Regions), true })
	f.addChart("Write latency of the slowest store (ms)", s, func(m sampling.Measurement) (float64, bool) {
		return m.Latency.Seconds() * 1000, m.Latency > 0
	})

	return f
}

// position returns the coordinate of a time.
func (f *figure) position(at time.Time) float64 {
	return plotWidth * at.Sub(f.From).Seconds() / f.To.Sub(f.From).Seconds()
}

func (f *figure) shade(p *periods, from, to time.Time) {
	p.Shape += fmt.Sprintf("M%.1f 0V%dH%.1fV0z", f.position(from), plotHeight, f.position(to))
	p.total += to.Sub(from)
}

// addTimeTicks labels the time axis at up to six round times.
func (f *figure) addTimeTicks() {
	step, layout := chooseTimeStep(f.To.Sub(f.From) / 5)
	year, month, day := f.From.Date()

	for at := time.Date(year, month, day, 0, 0, 0, 0, f.From.Location()); !at.After(f.To); at = at.Add(step) {
		if !at.Before(f.From) {
			f.Ticks = append(f.Ticks, axisTick{f.position(at), at.Format(layout)})
		}
	}
}

// chooseTimeStep returns a round duration that is not less than least, and the layout for times at that distance.
func chooseTimeStep(least time.Duration) (step time.Duration, layout string) {
	const day = 24 * time.Hour

	for _, scale := range []struct {
		unit   time.Duration
		counts []int
		layout string
	}{
		{time.Second, []int{1, 2, 5, 10, 15, 30}, time.TimeOnly},
		{time.Minute, []int{1, 2, 5, 10, 15, 30, 60, 120, 240}, "15:04"},
		{time.Hour, []int{6, 12}, "Mon 15:04"},
	} {
		for _, count := range scale.counts {
			if step := time.Duration(count) * scale.unit; step >= least {
				return step, scale.layout
			}
		}
	}

	return least.Truncate(day) + day, "Jan 2"
}

// chooseValueStep returns 1, 2 or 5 times a power of ten, and not less than least.
func chooseValueStep(least float64) float64 {
	for power := 1.0; ; power *= 10 {
		for _, digit := range []float64{1, 2, 5} {
			if digit*power >= least {
				return digit * power
			}
		}
	}
}

// addChart plots a measurement, unless no sample has it.
func (f *figure) addChart(title string, s *sampling.ScaleIn, measure func(sampling.Measurement) (value float64, ok bool)) {
	highest := 1.0

	for _, m := range s.Measurements {
		value, _ := measure(m)
		highest = max(highest, value)
	}

	step := chooseValueStep(highest / 5)
	top := math.Ceil(highest/step) * step
	position := func(value float64) float64 { return plotHeight * (1 - value/top) }

	var ticks []axisTick
	for value := 0.0; value <= top; value += step {
		ticks = append(ticks, axisTick{position(value), humanize.Count(int64(value))})
	}

	var line []byte

	isConnected := false

	for _, m := range s.Measurements {
		isConnected = isConnected && !m.Gap

		value, ok := measure(m)
		if !ok {
			continue
		}

		stroke := "M%.1f %.1fh0" // h0 makes a single point visible
		if isConnected {
			stroke = "L%.1f %.1f"
		}

		line, isConnected = fmt.Appendf(line, stroke, f.position(m.Time), position(value)), true
	}

	if line != nil {
		f.Charts = append(f.Charts, chart{Title: title, Line: string(line), Ticks: ticks})
	}
}
