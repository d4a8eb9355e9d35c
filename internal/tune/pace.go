package tune

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"ebb/pdclient/cluster"
)

// Reading is an observation of the stores during a scale-in.
type Reading struct {
	// Latency is the write latency of each TiKV store.
	Latency map[cluster.StoreID]time.Duration
	// Unknown is the reason why a latency is missing, or "" if none is.
	Unknown string
	// Queued is the largest number of snapshots that one target store is receiving.
	Queued int
	// Used is the largest fraction of its store limit that a target store has recently used, from 0 to 1.
	Used float64
	// Most is the highest speed that TiKV can sustain. It depends on the set of target stores.
	Most float64
}

// ReadEvery is the interval of store heartbeats, and therefore of observations.
const ReadEvery = 10 * time.Second

// Parameters of the controller. They are fitted to the model in pace_test.go.
const (
	// settleTime is how long a new speed takes to show in the latencies, which are means over 30 seconds.
	settled = 40 * time.Second
	// baselineSamples is the number of observations that are averaged for a baseline.
	usualOf = 5
	// The baseline expires after baselineTTL, because load varies with the time of day. It expires earlier
	// if a store has been less busy for quietTimeout.
	usualFor, quietFor = 30 * time.Minute, 5 * time.Minute
	lessBusy           = 0.85 // latency ratio below which a store is less busy
	// If a new baseline differs from the old one by less than this fraction, the two are averaged to
	// reduce noise.
	sameAsBefore = 0.15

	// targetRatio is the ratio of latency to baseline that the controller aims for.
	aim        = 1.32
	slower     = 1.45
	muchSlower = 1.8 // a single observation triggers a backoff
	blamed     = 1.15
	// noiseFloor is the latency below which differences are ignored.
	noise = 2 * time.Millisecond
	tenth = time.Millisecond / 10 // for messages

	firstStep, bigStep = 1.4, 3
	// Once the scale-in has slowed a store, each increase is smallStep and needs manyReports observations.
	smallStep, manyReports = 1.1, 9
	// holdTime is how long the speed stays at 1 after even a small increase has slowed a store.
	avoidFor = 20 * time.Minute

	// With fewQueued snapshots or more, a store is still affected by an earlier speed. With manyQueued,
	// the store is the bottleneck, and a higher limit has no effect.
	fewQueued, manyQueued = 4, 8
	// maxMissing is the number of consecutive observations without latencies that triggers a backoff.
	blindAfter = 3
)

// Pace is a feedback controller for the speed of a scale-in. Speeds are multiples of the store limits that
// are configured in PD.
//
// The baseline latency of a store is measured only at speed 1, so it never includes the load that a raised
// speed causes. When a store slows down, the controller backs off to speed 1. If the store then recovers,
// the scale-in was the cause and resumes at a lower speed. Otherwise it resumes at about the previous
// speed.
//
// Step is a pure function of the state, the time and the observation.
type Pace struct {
	speed float64
	since time.Time // when the speed was set
	// baseline is the latency of each store at speed 1. While measuring is set, seen collects the samples.
	usual     latencies
	measuring bool
	seen      []latencies
	measured  time.Time
	// recent is the moving average of the latencies at the current speed.
	recent  latencies
	reports int
	// lastBusy is the last time at which no store was less busy than its baseline.
	busy time.Time
	// trigger is the cause of the current backoff. lastHarm is when the scale-in last slowed a store.
	fell   harm
	harmed time.Time
	blind  int
}

type latencies = map[cluster.StoreID]time.Duration

// slowdown records a store whose latency exceeded its baseline, and the speed at that time.
type harm struct {
	store   cluster.StoreID
	latency time.Duration
	speed   float64
}

// NewPace returns a controller that starts at speed 1. since is when an earlier, higher speed may have
// ended, or the zero time.
func NewPace(since time.Time) Pace {
	return Pace{speed: 1, since: since, measuring: true}
}

// AtBest returns the duration of a scale-in during which no store slows down. own is the duration at speed
// 1, and fastest the duration at the highest speed that TiKV can sustain.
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

// Speed returns the current speed as a multiple of PD's configured limits.
func (p *Pace) Speed() float64 { return p.speed }

// Step evaluates an observation and returns the next state. why explains a change of speed to the user,
// and can be empty.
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

// backOff returns to speed 1 and starts to measure a new baseline.
func (p *Pace) fall(at time.Time, because harm) {
	p.set(at, 1)
	p.measuring, p.seen, p.fell = true, nil, because
}

// measureBaseline collects one sample. When there are enough, it sets the baseline and the next speed.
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

// averageBaseline returns the mean latency of each store in the last report. A mean that is close to the
// previous baseline is averaged with it.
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

// resume sets the speed after a backoff. The speed is reduced if the scale-in caused the slowdown.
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

// hasRecovered reports whether the mean of the last two samples of the slow store is less than 10% above
// its baseline.
func (p *Pace) recovered() bool {
	var sum, n time.Duration
	for _, seen := range p.seen[max(0, len(p.seen)-2):] {
		if latency, ok := seen[p.fell.store]; ok {
			sum, n = sum+latency, n+1
		}
	}

	return n == 2 && sum < 2*p.usual[p.fell.store]*11/10
}

// targetSpeed estimates the speed at which the latency is targetRatio times the baseline, given that the
// ratio is times at the current speed. It models the store as a queue, whose latency grows as 1/(1-load).
func toward(speed, times float64) float64 {
	if speed == 1 {
		return firstStep
	}

	return min(speed*bigStep, 1+(speed-1)*(1-1/aim)/max(1-1/times, 0.01))
}

// adjustSpeed compares the latencies with the baseline, and raises the speed, keeps it or backs off.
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

// updateLatencies updates the moving averages. It returns the store with the highest ratio of latency to
// baseline, that ratio, and the lowest ratio, which is at most 1.
func (p *Pace) slowest(at time.Time, r Reading) (worst cluster.StoreID, times, least float64) {
	least = 1
	if at.Sub(p.since) >= settled {
		p.reports++
	}

	recent := make(latencies, len(r.Latency))
	for id, latency := range r.Latency {
		usual, ok := p.usual[id]
		if !ok {
			continue // the store has no baseline until the next measurement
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

// DescribeSpeed formats a speed, which can be Unlimited, for the user.
func DescribeSpeed(speed float64) string {
	switch speed {
	case 0:
		return "no limit"

	case 1:
		return "PD's own speed"
	}

	return fmt.Sprintf("%.1f times PD's own speed", speed)
}
