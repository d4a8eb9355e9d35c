package tune

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Observation is an observation of the stores during a scale-in.
type Observation struct {
	// Latency is the write latency of each TiKV store.
	Latency map[cluster.StoreID]time.Duration
	// Unknown is the reason why a latency is missing, or "" if none is.
	Unknown string
	// Queued is the largest number of snapshots that one target store is receiving.
	Queued int
	// Used is the largest fraction of its store limit that a target store has recently used, from 0 to 1.
	Used float64
	// MaxSpeed is the highest speed that TiKV can sustain. It depends on the set of target stores.
	MaxSpeed float64
}

// ObserveInterval is the interval of store heartbeats, and therefore of observations.
const ObserveInterval = 10 * time.Second

// Parameters of the controller. They are fitted to the model in pace_test.go.
const (
	// settleTime is how long a new speed takes to show in the latencies, which are means over 30 seconds.
	settleTime = 40 * time.Second
	// baselineSamples is the number of observations that are averaged for a baseline.
	baselineSamples = 5
	// The baseline expires after baselineTTL, because load varies with the time of day. It expires earlier
	// if a store has been less busy for quietTimeout.
	baselineTTL, quietTimeout = 30 * time.Minute, 5 * time.Minute
	quietRatio                = 0.85 // latency ratio below which a store is less busy
	// If a new baseline differs from the old one by less than this fraction, the two are averaged to
	// reduce noise.
	baselineTolerance = 0.15

	// targetRatio is the ratio of latency to baseline that the controller aims for.
	targetRatio = 1.32
	slowRatio   = 1.45
	severeRatio = 1.8 // a single observation triggers a backoff
	harmRatio   = 1.15
	// noiseFloor is the latency below which differences are ignored.
	noiseFloor       = 2 * time.Millisecond
	displayPrecision = time.Millisecond / 10 // for messages

	firstStep, bigStep = 1.4, 3
	// Once the scale-in has slowed a store, each increase is smallStep and needs manyReports observations.
	smallStep, manyReports = 1.1, 9
	// holdTime is how long the speed stays at 1 after even a small increase has slowed a store.
	holdTime = 20 * time.Minute

	// With fewQueued snapshots or more, a store is still affected by an earlier speed. With manyQueued,
	// the store is the bottleneck, and a higher limit has no effect.
	fewQueued, manyQueued = 4, 8
	// maxMissing is the number of consecutive observations without latencies that triggers a backoff.
	maxMissing = 3
)

// Pace is a feedback controller for the speed of a scale-in. Speeds are multiples of the store limits that
// are configured in PD.
//
// The baseline latency of a store is measured only at speed 1, so it never includes the load that a raised
// speed causes. When a store slows down, the controller backs off to speed 1. If the store then recovers,
// the scale-in was the cause and resumes at a lower speed. Otherwise it resumes at about the previous
// speed.
//
// The speed is above 1 only while every store has a baseline. A latency of [cluster.SlowLatency] or more is never a
// baseline: TiKV caps what it reports, so further harm to such a store would not show.
//
// Step is a pure function of the state, the time and the observation.
type Pace struct {
	speed float64
	since time.Time // when the speed was set
	// baseline is the latency of each store at speed 1. While measuring is set, seen collects the samples.
	baseline  latencies
	measuring bool
	seen      []latencies
	measured  time.Time
	// recent is the moving average of the latencies at the current speed.
	recent  latencies
	reports int
	// lastBusy is the last time at which no store was less busy than its baseline.
	lastBusy time.Time
	// trigger is the cause of the current backoff. lastHarm is when the scale-in last slowed a store.
	trigger  slowdown
	lastHarm time.Time
	missing  int
	// overloaded is the store that was last reported as overloaded, or 0 once there is a new baseline.
	overloaded cluster.StoreID
}

type latencies = map[cluster.StoreID]time.Duration

// slowdown records a store whose latency exceeded its baseline, and the speed at that time.
type slowdown struct {
	store   cluster.StoreID
	latency time.Duration
	speed   float64
}

// NewPace returns a controller that starts at speed 1. since is when an earlier, higher speed may have
// ended, or the zero time. The baseline is measured only after the stores have recovered from that speed.
func NewPace(since time.Time) Pace {
	return Pace{speed: 1, since: since, measuring: true}
}

// BestCaseDuration returns the duration of a scale-in during which no store slows down. own is the duration at speed
// 1, and fastest the duration at the highest speed that TiKV can sustain.
func BestCaseDuration(own, fastest time.Duration) time.Duration {
	most := float64(own) / float64(max(fastest, time.Second))
	begin, timeLeft := time.Time{}.Add(time.Hour), own

	p := NewPace(time.Time{})
	for at := time.Duration(0); ; at += ObserveInterval {
		p, _ = p.Step(begin.Add(at), Observation{Used: 1, MaxSpeed: most})
		step := time.Duration(p.Speed() * float64(ObserveInterval))
		if timeLeft <= step || at > time.Hour {
			return at + time.Duration(float64(timeLeft)/p.Speed())
		}

		timeLeft -= step
	}
}

// Speed returns the current speed as a multiple of PD's configured limits.
func (p *Pace) Speed() float64 { return p.speed }

// Step evaluates an observation and returns the next state. why explains to the user why the speed changes
// or is held, and can be empty.
func (p Pace) Step(at time.Time, r Observation) (next Pace, why string) {
	if id := findOverloaded(r.Latency); id != 0 {
		p.backOff(at, slowdown{id, r.Latency[id], p.speed})

		if id != p.overloaded {
			p.overloaded, why = id, describeOverload(id)
		}

		return p, why
	}

	if r.Unknown != "" {
		p.missing++
		if p.missing == maxMissing {
			p.backOff(at, slowdown{speed: p.speed})
			why = r.Unknown
		}

		return p, why
	}

	p.missing = 0

	switch added := findAdded(r.Latency, p.baseline); {
	case p.measuring:
		why = p.measureBaseline(at, r)
	case added != 0:
		p.backOff(at, slowdown{speed: p.speed})
		why = fmt.Sprintf("measuring the write latency again, because store %d has appeared", added)
	default:
		why = p.adjustSpeed(at, r)
	}

	return p, why
}

// findOverloaded returns the lowest ID of a store whose latency is too high for a baseline, or 0.
func findOverloaded(now latencies) cluster.StoreID {
	return findStore(now, func(id cluster.StoreID) bool { return now[id] >= cluster.SlowLatency })
}

func describeOverload(id cluster.StoreID) string {
	return fmt.Sprintf("store %d is overloaded", id)
}

// findAdded returns the lowest ID of a store that is in now but not in before, or 0.
func findAdded(now, before latencies) cluster.StoreID {
	return findStore(now, func(id cluster.StoreID) bool {
		_, isKnown := before[id]
		return !isKnown
	})
}

func findStore(stores latencies, matches func(cluster.StoreID) bool) cluster.StoreID {
	return cmp.Or(lists.Where(slices.Sorted(maps.Keys(stores)), matches)...)
}

func (p *Pace) setSpeed(at time.Time, speed float64) {
	p.speed, p.since, p.recent, p.reports = speed, at, nil, 0
}

// backOff returns to speed 1 and starts to measure a new baseline. At speed 1, the scale-in cannot be the cause,
// and the trigger of an unfinished backoff stays.
func (p *Pace) backOff(at time.Time, trigger slowdown) {
	if p.speed > 1 {
		p.trigger = trigger
	}

	p.setSpeed(at, 1)
	p.measuring, p.seen = true, nil
}

// measureBaseline collects one sample. When there are enough, it sets the baseline and the next speed.
func (p *Pace) measureBaseline(at time.Time, r Observation) (why string) {
	if at.Sub(p.since) < settleTime || r.Queued >= fewQueued {
		return ""
	}

	if len(p.seen) > 0 && findAdded(r.Latency, p.seen[0]) != 0 { // a new store needs as many samples as the others
		p.seen = nil
	}

	p.seen = append(slices.Clone(p.seen), r.Latency)
	if len(p.seen) < baselineSamples && !p.hasRecovered() {
		return ""
	}

	before := p.baseline
	p.baseline = averageBaseline(p.seen, before)
	p.measuring, p.measured, p.lastBusy, p.overloaded = false, at, at, 0

	return p.resume(at, before)
}

// averageBaseline returns the mean latency of each store in the last report. A mean that is close to the
// previous baseline is averaged with it.
func averageBaseline(reports []latencies, before latencies) latencies {
	baseline := make(latencies)

	for id := range reports[len(reports)-1] {
		var sum, n time.Duration

		for _, report := range reports {
			if latency, ok := report[id]; ok {
				sum, n = sum+latency, n+1
			}
		}

		mean := max(sum/n, noiseFloor)
		if old := before[id]; math.Abs(float64(old)/float64(mean)-1) < baselineTolerance {
			mean = (mean + old) / 2
		}

		baseline[id] = mean
	}

	return baseline
}

// resume sets the speed after a backoff. The speed is reduced if the scale-in caused the slowdown.
func (p *Pace) resume(at time.Time, before latencies) (why string) {
	trigger, now := p.trigger, p.baseline[p.trigger.store]
	p.trigger = slowdown{}

	switch ratio := float64(trigger.latency) / float64(max(now, 1)); {
	case now > 0 && ratio > harmRatio:
		speed := min(max(targetSpeed(trigger.speed, ratio), trigger.speed/2), trigger.speed/smallStep)
		if speed < smallStep {
			speed = 1
		}

		p.lastHarm = at
		p.setSpeed(at, speed)

		return fmt.Sprintf("store %d was slowed by the scale-in: %s, compared with %s without it", trigger.store,
			trigger.latency.Round(displayPrecision), now.Round(displayPrecision))
	case trigger.speed <= 1:
		return ""
	case now > 0:
		room := min(1, math.Sqrt(float64(before[trigger.store])/float64(now)))
		trigger.speed = max(1, trigger.speed*room)
		why = fmt.Sprintf("store %d is just as slow without the scale-in", trigger.store)
	}

	p.setSpeed(at, trigger.speed)

	return cmp.Or(why, "back to the previous speed")
}

// hasRecovered reports whether the mean of the last two samples of the slow store is less than 10% above
// its baseline.
func (p *Pace) hasRecovered() bool {
	var sum, n time.Duration
	for _, seen := range p.seen[max(0, len(p.seen)-2):] {
		if latency, ok := seen[p.trigger.store]; ok {
			sum, n = sum+latency, n+1
		}
	}

	return n == 2 && sum < 2*p.baseline[p.trigger.store]*11/10
}

// targetSpeed estimates the speed at which the latency is targetRatio times the baseline, given the ratio
// at the current speed. It models the store as a queue, whose latency grows as 1/(1-load).
func targetSpeed(speed, ratio float64) float64 {
	if speed == 1 {
		return firstStep
	}

	return min(speed*bigStep, 1+(speed-1)*(1-1/targetRatio)/max(1-1/ratio, 0.01))
}

// adjustSpeed compares the latencies with the baseline, and raises the speed, keeps it or backs off.
func (p *Pace) adjustSpeed(at time.Time, r Observation) (why string) {
	worst, ratio, minRatio := p.updateLatencies(at, r)
	if minRatio >= quietRatio {
		p.lastBusy = at
	}

	switch {
	case ratio > severeRatio, ratio > slowRatio && p.reports > 1:
		if p.speed > 1 {
			why = fmt.Sprintf("write latency of store %d is %s, normally %s; checking the cause", worst,
				p.recent[worst].Round(displayPrecision), p.baseline[worst].Round(displayPrecision))
		}

		p.backOff(at, slowdown{worst, p.recent[worst], p.speed})

		return why
	case at.Sub(p.lastBusy) > quietTimeout, at.Sub(p.measured) > baselineTTL:
		p.backOff(at, slowdown{speed: p.speed})
		if p.trigger.speed > 1 {
			why = "measuring the write latency of the stores again"
		}

		return why
	case minRatio < quietRatio, r.Queued >= manyQueued, r.Used < 0.8, p.speed == 1 && at.Sub(p.lastHarm) < holdTime:
		return ""
	}

	speed, reports := min(r.MaxSpeed, targetSpeed(p.speed, ratio)), 1
	if !p.lastHarm.IsZero() {
		speed, reports = min(speed, p.speed*smallStep), manyReports
	}

	if p.reports < reports || speed <= p.speed || speed < min(p.speed*smallStep, r.MaxSpeed) {
		return ""
	}

	p.setSpeed(at, speed)

	return "no store is noticeably slower"
}

// updateLatencies updates the moving averages. It returns the store with the highest ratio of latency to
// baseline, that ratio, and the lowest ratio, which is at most 1.
func (p *Pace) updateLatencies(at time.Time, r Observation) (worst cluster.StoreID, ratio, minRatio float64) {
	minRatio = 1
	if at.Sub(p.since) >= settleTime {
		p.reports++
	}

	recent := make(latencies, len(r.Latency))
	for id, latency := range r.Latency {
		baseline := p.baseline[id]

		recent[id] = max(latency, noiseFloor)
		if last, ok := p.recent[id]; ok && p.reports > 0 && float64(latency) < severeRatio*float64(baseline) {
			recent[id] = last + (recent[id]-last)/time.Duration(min(p.reports, manyReports))
		}

		n := float64(recent[id]) / float64(baseline)
		minRatio = min(minRatio, n)
		if n > ratio || n == ratio && id < worst {
			worst, ratio = id, n
		}
	}

	p.recent = recent

	return worst, ratio, minRatio
}

// DescribeSpeed formats a speed, which can be Unlimited, for the user.
func DescribeSpeed(speed float64) string {
	switch speed {
	case 0:
		return "maximum speed"

	case 1:
		return "the configured speed"
	}

	return fmt.Sprintf("%.1f times the configured speed", speed)
}
