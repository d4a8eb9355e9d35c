package tune

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"ebb/pdclient/cluster"
)

// Reading is what PD says at one moment of the stores during a scale-in.
type Reading struct {
	// Latency is how long a write takes, by TiKV store.
	Latency map[cluster.StoreID]time.Duration
	// Unknown says why a latency is missing.
	Unknown string
	// Queued is the number of snapshots on their way to the busiest receiver.
	Queued int
	// Used is how much of its store limit the busiest receiver has used lately, 0 to 1.
	Used float64
	// Most is the highest speed that TiKV can take. It changes with the receivers.
	Most float64
}

// ReadEvery is how often stores report.
const ReadEvery = 10 * time.Second

// These values are fitted to the model in the tests.
const (
	// settled is when a new speed is felt: what stores report is a mean over half a minute.
	settled = 40 * time.Second
	// usualOf is the number of reports that make the usual latency of a store.
	usualOf = 5
	// What is usual is measured again after a while, because load changes with the time of
	// the day, and sooner when the stores are less busy.
	usualFor, quietFor = 30 * time.Minute, 5 * time.Minute
	lessBusy           = 0.85 // times as slow as usual
	// With less of a difference, both measurements count: one alone is not exact.
	sameAsBefore = 0.15

	// aim is how many times slower than usual stores may answer.
	aim        = 1.32
	slower     = 1.45
	muchSlower = 1.8 // one report is enough
	blamed     = 1.15
	// noise is the latency below which a difference means nothing.
	noise = 2 * time.Millisecond
	tenth = time.Millisecond / 10 // as latencies are shown

	firstStep, bigStep = 1.4, 3
	// After a store was slower, steps are small, and follow many reports.
	smallStep, manyReports = 1.1, 9
	// avoidFor is how long a scale-in stays at PD's own speed that can be no faster.
	avoidFor = 20 * time.Minute

	// With fewQueued snapshots or more, a store still feels an earlier speed. With
	// manyQueued, the store limits the speed, and a higher limit changes nothing.
	fewQueued, manyQueued = 4, 8
	// blindAfter is the number of readings without latencies after which the speed falls.
	blindAfter = 3
)

// Pace decides how fast a scale-in goes. Speeds are multiples of PD's own speed.
//
// The usual latency of a store is measured only at PD's own speed, so the harm that a
// scale-in does never becomes usual. When a store is slower, the speed falls to PD's own. If
// the store recovers there, the scale-in was to blame and goes on slower than before. If
// not, it goes on as before.
//
// Step is a pure function of the time and the reading.
type Pace struct {
	speed float64
	since time.Time // when the speed was set
	// usual are the usual latencies. While they are measured, seen are the reports so far.
	usual     latencies
	measuring bool
	seen      []latencies
	measured  time.Time
	// recent are the mean latencies of the last reports at this speed.
	recent  latencies
	reports int
	// busy is when the stores were as busy as when they were measured.
	busy time.Time
	// fell is why the speed fell, and harmed when the scale-in was to blame.
	fell   harm
	harmed time.Time
	blind  int
}

type latencies = map[cluster.StoreID]time.Duration

// harm is a store that was slower than usual, and the speed at that time.
type harm struct {
	store   cluster.StoreID
	latency time.Duration
	speed   float64
}

// NewPace begins at PD's own speed. since is when a higher one may have ended, zero if there
// was none.
func NewPace(since time.Time) Pace {
	return Pace{speed: 1, since: since, measuring: true}
}

// AtBest is how long a scale-in takes if no store ever suffers. own is the time at PD's own
// speed, and fastest the time at the highest speed that TiKV can take.
func AtBest(own, fastest time.Duration) time.Duration {
	most := float64(own) / float64(max(fastest, time.Second))
	begin, timeLeft := time.Time{}.Add(time.Hour), own

	p := NewPace(time.Time{})
	for at := time.Duration(0); ; at += ReadEvery {
		p, _ = p.Step(begin.Add(at), Reading{Used: 1, Most: most})
		step := time.Duration(p.Speed() * float64(ReadEvery))
		if timeLeft <= step || at > time.Hour {
			return at + time.Duration(float64(timeLeft)/p.Speed())
		}

		timeLeft -= step
	}
}

// Speed is how many times faster than PD's own speed the scale-in is to go.
func (p *Pace) Speed() float64 { return p.speed }

// Step judges a reading. why explains a new speed, and is empty if there is nothing to say.
func (p Pace) Step(at time.Time, r Reading) (next Pace, why string) {
	if r.Unknown != "" {
		p.blind++
		if p.blind == blindAfter {
			p.fall(at, harm{speed: max(p.speed, p.fell.speed)})
			why = r.Unknown
		}

		return p, why
	}

	p.blind = 0
	if p.measuring {
		why = p.measure(at, r)
	} else {
		why = p.compare(at, r)
	}

	return p, why
}

func (p *Pace) set(at time.Time, speed float64) {
	p.speed, p.since, p.recent, p.reports = speed, at, nil, 0
}

// fall returns to PD's own speed, to measure there what is usual.
func (p *Pace) fall(at time.Time, because harm) {
	p.set(at, 1)
	p.measuring, p.seen, p.fell = true, nil, because
}

// measure finds out what is usual, and whether the scale-in was to blame.
func (p *Pace) measure(at time.Time, r Reading) (why string) {
	if at.Sub(p.since) < settled || r.Queued >= fewQueued {
		return ""
	}

	p.seen = append(slices.Clone(p.seen), r.Latency)
	if len(p.seen) < usualOf && !p.recovered() {
		return ""
	}

	before := p.usual
	p.usual = usualOfSeen(p.seen, before)
	p.measuring, p.measured, p.busy = false, at, at

	return p.goOn(at, before)
}

// usualOfSeen returns the mean latency of each store of the last report. Where it is about the same
// as before, that counts too.
func usualOfSeen(reports []latencies, before latencies) latencies {
	usual := make(latencies)

	for id := range reports[len(reports)-1] {
		var sum, n time.Duration

		for _, report := range reports {
			if latency, ok := report[id]; ok {
				sum, n = sum+latency, n+1
			}
		}

		mean := max(sum/n, noise)
		if old := before[id]; math.Abs(float64(old)/float64(mean)-1) < sameAsBefore {
			mean = (mean + old) / 2
		}

		usual[id] = mean
	}

	return usual
}

// goOn sets the speed after a measurement: lower than before if the scale-in had made a store slower.
func (p *Pace) goOn(at time.Time, before latencies) (why string) {
	fell, now := p.fell, p.usual[p.fell.store]
	p.fell = harm{}

	switch times := float64(fell.latency) / float64(max(now, 1)); {
	case now > 0 && times > blamed:
		speed := min(max(toward(fell.speed, times), fell.speed/2), fell.speed/smallStep)
		if speed < smallStep {
			speed = 1
		}

		p.harmed = at
		p.set(at, speed)

		return fmt.Sprintf("store %d was slower because of the scale-in: %s, %s without it", fell.store,
			fell.latency.Round(tenth), now.Round(tenth))
	case fell.speed <= 1:
		return ""
	case now > 0:
		room := min(1, math.Sqrt(float64(before[fell.store])/float64(now)))
		fell.speed = max(1, fell.speed*room)
		why = fmt.Sprintf("store %d is just as slow without the scale-in", fell.store)
	}

	p.set(at, fell.speed)

	return cmp.Or(why, "as before")
}

// recovered reports whether the store that was slower is as fast as usual again. Two reports
// are enough for that.
func (p *Pace) recovered() bool {
	var sum, n time.Duration
	for _, seen := range p.seen[max(0, len(p.seen)-2):] {
		if latency, ok := seen[p.fell.store]; ok {
			sum, n = sum+latency, n+1
		}
	}

	return n == 2 && sum < 2*p.usual[p.fell.store]*11/10
}

// toward is the speed at which stores answer aim times slower than usual, if they do so times
// slower at this speed: latency grows as in a queue, ever faster with the load.
func toward(speed, times float64) float64 {
	if speed == 1 {
		return firstStep
	}

	return min(speed*bigStep, 1+(speed-1)*(1-1/aim)/max(1-1/times, 0.01))
}

// compare sets the speed by comparing the stores with what is usual.
func (p *Pace) compare(at time.Time, r Reading) (why string) {
	worst, times, least := p.slowest(at, r)
	if least >= lessBusy {
		p.busy = at
	}

	switch {
	case times > muchSlower, times > slower && p.reports > 1:
		because := harm{worst, p.recent[worst], p.speed}
		why = fmt.Sprintf("store %d answers in %s, usually in %s; finding out why", worst,
			p.recent[worst].Round(tenth), p.usual[worst].Round(tenth))

		if p.speed == 1 {
			because, why = harm{}, ""
		}

		p.fall(at, because)

		return why
	case at.Sub(p.busy) > quietFor, at.Sub(p.measured) > usualFor:
		p.fall(at, harm{speed: p.speed})
		if p.fell.speed > 1 {
			why = "measuring the write latency of the stores again"
		}

		return why
	case least < lessBusy, r.Queued >= manyQueued, r.Used < 0.8, p.speed == 1 && at.Sub(p.harmed) < avoidFor:
		return ""
	}

	speed, reports := min(r.Most, toward(p.speed, times)), 1
	if !p.harmed.IsZero() {
		speed, reports = min(speed, p.speed*smallStep), manyReports
	}

	if p.reports < reports || speed <= p.speed || speed < min(p.speed*smallStep, r.Most) {
		return ""
	}

	p.set(at, speed)

	return "no store answers clearly slower"
}

// slowest finds the store that is most times slower than usual, and the least times of all.
func (p *Pace) slowest(at time.Time, r Reading) (worst cluster.StoreID, times, least float64) {
	least = 1
	if at.Sub(p.since) >= settled {
		p.reports++
	}

	recent := make(latencies, len(r.Latency))
	for id, latency := range r.Latency {
		usual, ok := p.usual[id]
		if !ok {
			continue // until it is measured the next time
		}

		recent[id] = max(latency, noise)
		if last, ok := p.recent[id]; ok && p.reports > 0 && float64(latency) < muchSlower*float64(usual) {
			recent[id] = last + (recent[id]-last)/time.Duration(min(p.reports, manyReports))
		}

		n := float64(recent[id]) / float64(usual)
		least = min(least, n)
		if n > times || n == times && id < worst {
			worst, times = id, n
		}
	}

	p.recent = recent

	return worst, times, least
}

// DescribeSpeed describes a multiple of PD's own speed, or Unlimited.
func DescribeSpeed(speed float64) string {
	switch speed {
	case 0:
		return "no limit"

	case 1:
		return "PD's own speed"
	}

	return fmt.Sprintf("%.1f times PD's own speed", speed)
}
