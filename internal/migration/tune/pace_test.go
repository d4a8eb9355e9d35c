package tune

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"ebb/internal/migration/limits"
	"ebb/pdclient/cluster"
)

const (
	own  = 15.0  // PD's own speed, in Regions a minute
	most = 125.0 // what a TiKV receives of Regions of 96 MiB
	// share is what one Region a minute takes of the time of a store with a usual disk.
	share = 0.87 / most
)

// model simulates a store that serves queries and receives Regions. As in a queue, its latency grows
// faster than its load.
type model struct {
	disk    float64                     // times more than usual that a Region takes
	clients func(time.Duration) float64 // the share of its time that queries take
	other   func(time.Duration) float64 // times slower for another reason
	// missing reports when PD has no latencies, and dead when ebb is not running.
	missing, dead func(time.Duration) bool

	dice  *rand.Rand
	queue float64 // Regions in transit
	work  float64 // the share of its time that they take
	last  [30]time.Duration
}

func latency(busy float64) time.Duration {
	return min(500*time.Millisecond, time.Duration(busy/max(1-busy, 0.001)*float64(4*time.Millisecond)))
}

// simulateSecond simulates one second with a limit in Regions per minute, and returns the number of Regions that
// arrived.
func (m *model) simulateSecond(at time.Duration, limit float64) float64 {
	m.queue = min(m.queue+limit/60, 64)
	got := min(m.queue, most/60/max(m.disk, 1))
	m.queue -= got
	m.work += (got*60*share*m.disk - m.work) / 15
	m.last[int(at/time.Second)%len(m.last)] = time.Duration(float64(m.latencyAt(at, m.work)) * (1 + 0.4*m.dice.NormFloat64()))

	return got
}

func (m *model) latencyAt(at time.Duration, work float64) time.Duration {
	busy := latency(m.clients(at) + work)
	if m.other != nil {
		return time.Duration(float64(busy) * m.other(at))
	}

	return busy
}

// tooSlow reports whether queries take over 1.5 times longer than at PD's own speed.
func (m *model) tooSlow(at time.Duration, work float64) bool {
	return float64(max(m.latencyAt(at, work), noiseFloor)) > 1.5*float64(max(m.latencyAt(at, own*share*m.disk), noiseFloor))
}

// bestConstantSpeed is the highest constant speed with which queries are too slow for at most 5 % of the
// time.
func (m *model) bestConstantSpeed(whole time.Duration) (best float64) {
	for speed := 1.0; speed <= most/own/max(m.disk, 1); speed *= 1.02 {
		slow := 0
		for part := range 1000 {
			if m.tooSlow(whole*time.Duration(part)/1000, own*speed*share*m.disk) {
				slow++
			}
		}

		if slow > 50 {
			break
		}

		best = speed
	}

	return best
}

// run is the result of a simulated scale-in.
type run struct {
	speed float64 // the mean
	slow  float64 // the share of the time in which queries were too slow
	said  []string
	times []time.Duration
}

func (m model) run(whole time.Duration, seed uint64) (r run) {
	m.dice = rand.New(rand.NewPCG(seed, 0))
	begin, limit, got := time.Unix(0, 0), own, 0.0

	for i := range m.last {
		m.last[i] = m.latencyAt(0, 0)
	}

	p, alive := NewPace(time.Time{}), time.Duration(0)
	for at := time.Duration(0); at < whole; at += time.Second {
		arrived := m.simulateSecond(at, limit)
		got += arrived

		r.speed += arrived * 60 / own / whole.Seconds()
		if m.tooSlow(at, m.work) {
			r.slow += 1 / whole.Seconds()
		}

		switch {
		case at%ObserveInterval != 0:
			continue
		case m.dead != nil && m.dead(at):
			if p = NewPace(begin.Add(at)); at-alive > limits.TTL {
				limit = own
			}

			continue
		}

		var mean float64
		for _, l := range m.last {
			mean += float64(l) / float64(len(m.last)) // with 8 % of noise
		}

		reading := Observation{
			MaxSpeed: most / own,
			Latency:  latencies{4: time.Duration(mean), 5: noiseFloor}, Queued: int(m.queue), Used: got * 6 / limit,
		}

		if m.missing != nil && m.missing(at) {
			reading = Observation{Unknown: "PD has no latency data for store 4"}
		}

		next, why := p.Step(begin.Add(at), reading)
		if p, got, alive, limit = next, 0, at, own*next.Speed(); why != "" {
			r.said, r.times = append(r.said, why), append(r.times, at)
		}
	}

	return r
}

func steady(share float64) func(time.Duration) float64 {
	return func(time.Duration) float64 { return share }
}

// alternate returns a function that alternates between two values, each for the given duration.
func alternate(each time.Duration, first, second float64) func(time.Duration) float64 {
	return func(at time.Duration) float64 {
		if int(at/each)%2 == 0 {
			return first
		}

		return second
	}
}

// atTimes is true for five minutes in two hours.
func atTimes(at time.Duration) bool { return at%(2*time.Hour)/(5*time.Minute) == 2 }

// meanRelativeToBest is the mean of some runs, with the speed as a share of the best constant one.
func (m *model) meanRelativeToBest(whole time.Duration, runs int) (mean run) {
	best := m.bestConstantSpeed(whole) * float64(runs)
	for seed := range runs {
		r := m.run(whole, uint64(seed))
		mean.speed, mean.slow = mean.speed+r.speed/best, mean.slow+r.slow/float64(runs)
	}

	return mean
}

// The speed approaches the best constant speed, and queries are rarely too slow, both in the first 20
// minutes and over a day. The targets are 70% and 5%. Some cases miss them, because the load changes
// faster than stores report it, or a slow disk has no headroom for an increase.
func TestPaceApproachesBestConstantSpeed(t *testing.T) {
	t.Log("share of the best speed, and of the time in which queries are too slow")
	t.Log("queries        disk    20 minutes       a day")
	var all run

	lines := 0.0
	for _, test := range []struct {
		name string
		m    model
	}{
		{"idle", model{clients: steady(0.03)}},
		{"steady", model{clients: steady(0.3)}},
		{"busy", model{clients: steady(0.6)}},
		{"by turns", model{clients: alternate(3*time.Minute, 0.15, 0.45)}},
		{"doubling", model{clients: alternate(10*time.Minute, 0.25, 0.5)}},
		{
			"peaks",
			model{clients: func(at time.Duration) float64 {
				return 0.2 + 0.3*math.Pow(math.Sin(at.Hours()*math.Pi*2),
					4)
			}},
		},
		{
			"night and day",
			model{clients: func(at time.Duration) float64 { return 0.35 - 0.25*math.Cos(at.Hours()*math.Pi/12) }},
		},
		{"slow at times", model{clients: steady(0.3), other: alternate(15*time.Minute, 1, 3)}},
		{"no latency", model{clients: steady(0.3), missing: atTimes}},
		{"killed", model{clients: steady(0.3), dead: atTimes}},
	} {
		for _, disk := range []struct {
			name string
			work float64
		}{{"fast", 0.25}, {"usual", 1}, {"slow", 3}} {
			test.m.disk = disk.work
			begin, day := test.m.meanRelativeToBest(20*time.Minute, 10), test.m.meanRelativeToBest(24*time.Hour, 1)

			t.Logf("%-14s %-5s %4.0f %% %4.1f %%  %4.0f %% %4.1f %%", test.name, disk.name, 100*begin.speed,
				100*begin.slow, 100*day.speed, 100*day.slow)

			if min(begin.speed, day.speed) < 0.45 || max(begin.slow, day.slow) > 0.15 {
				t.Error("this is far from the goal")
			}

			all.speed, all.slow, lines = all.speed+day.speed, all.slow+day.slow, lines+1
		}
	}

	if all.speed < 0.8*lines || all.slow > 0.05*lines {
		t.Errorf("in the mean %.0f %% and %.1f %%", 100*all.speed/lines, 100*all.slow/lines)
	}
}

// A slowdown with another cause does not reduce the speed for long.
func TestPaceIgnoresUnrelatedSlowdown(t *testing.T) {
	m := model{disk: 0.25, clients: steady(0.3), other: func(at time.Duration) float64 {
		if at > time.Hour {
			return 10
		}

		return 1
	}}

	before, r := m.run(time.Hour, 1), m.run(2*time.Hour, 1)
	after := r.said[len(before.said):]
	if len(after) < 2 || !strings.Contains(after[0], "; checking the cause") ||
		!strings.Contains(after[1], "as slow without the scale-in") {
		t.Fatalf("it said %q", after)
	}

	if braked := r.times[len(before.said)]; braked > time.Hour+30*time.Second {
		t.Errorf("it slowed down after %s", braked-time.Hour)
	}

	if r.speed < 0.8*before.speed {
		t.Errorf("%.2f times the configured speed, and %.2f before", r.speed, before.speed)
	}
}

// Without latencies, the speed returns to 1.
func TestPaceBacksOffWithoutLatencies(t *testing.T) {
	m := model{disk: 1, clients: steady(0.03)}
	undisturbed := m.run(time.Hour, 1)

	m.missing = func(time.Duration) bool { return true }
	if r := m.run(time.Hour, 1); r.speed > 1.01 || len(r.said) != 1 || !strings.Contains(r.said[0], "no latency") {
		t.Errorf("%.2f times the configured speed, and it said %q", r.speed, r.said)
	}

	m.missing = func(at time.Duration) bool { return at == 20*time.Minute }
	if r := m.run(time.Hour, 1); len(r.said) != len(undisturbed.said) {
		t.Errorf("after one missing reading it said %q", r.said)
	}

	m.missing = func(at time.Duration) bool { return at >= 30*time.Minute }
	if r := m.run(time.Hour, 1); r.times[len(r.times)-1] != 30*time.Minute+2*ObserveInterval {
		t.Errorf("it said %q at %s", r.said, r.times)
	}
}

// observe gives a controller the same latencies for a while. It returns the highest speed and all messages.
func observe(p *Pace, at *time.Time, d time.Duration, stores latencies) (highest float64, said []string) {
	for end := at.Add(d); at.Before(end); *at = at.Add(ObserveInterval) {
		var why string
		if *p, why = p.Step(*at, Observation{Latency: stores, Used: 1, MaxSpeed: 8}); why != "" {
			said = append(said, why)
		}

		highest = max(highest, p.Speed())
	}

	return highest, said
}

const normal = 5 * time.Millisecond

func TestOverloadedStoreHoldsSpeed(t *testing.T) {
	for _, latency := range []time.Duration{cluster.SlowLatency, worstLatency} {
		p, at := NewPace(time.Time{}), time.Unix(0, 0)

		highest, said := observe(&p, &at, time.Hour, latencies{1: normal, 2: latency, 3: latency})
		if highest != 1 || len(said) != 1 || !strings.Contains(said[0], "store 2") {
			t.Errorf("at %s: speed %.1f, messages %q", latency, highest, said)
		}

		if highest, _ = observe(&p, &at, 10*time.Minute, latencies{1: normal, 2: normal, 3: normal}); highest != 8 {
			t.Errorf("speed %.1f after the recovery from %s", highest, latency)
		}
	}
}

// The latency rises by less than slowRatio. Once the store has recovered, the speed is lower than before.
func TestOverloadEndsRaisedSpeed(t *testing.T) {
	p, at := NewPace(time.Time{}), time.Unix(0, 0)
	before, _ := observe(&p, &at, 10*time.Minute, latencies{1: 160 * time.Millisecond})

	if highest, _ := observe(&p, &at, 5*time.Minute, latencies{1: cluster.SlowLatency}); before != 8 || highest != 1 {
		t.Errorf("speed %.1f during the overload, and %.1f before", highest, before)
	}

	if after, _ := observe(&p, &at, 2*time.Minute, latencies{1: 160 * time.Millisecond}); after == 1 || after >= before {
		t.Errorf("speed %.1f after the overload, and %.1f before", after, before)
	}
}

func TestNewStoreGetsBaseline(t *testing.T) {
	const measurement = (baselineSamples - 1) * ObserveInterval

	for _, appearsAfter := range []time.Duration{measurement, 10 * time.Minute} {
		p, at := NewPace(time.Time{}), time.Unix(0, 0)
		observe(&p, &at, appearsAfter, latencies{1: normal})

		if highest, _ := observe(&p, &at, measurement, latencies{1: normal, 2: normal}); highest != 1 {
			t.Errorf("after %s: speed %.1f without a baseline", appearsAfter, highest)
		}

		if highest, _ := observe(&p, &at, 10*time.Minute, latencies{1: normal, 2: normal}); highest != 8 {
			t.Errorf("after %s: speed %.1f with a baseline", appearsAfter, highest)
		}

		highest, said := observe(&p, &at, ObserveInterval, latencies{1: normal, 2: 10 * normal})
		if highest != 1 || len(said) != 1 || !strings.Contains(said[0], "store 2") {
			t.Errorf("after %s: speed %.1f beside the slow store, messages %q", appearsAfter, highest, said)
		}
	}
}

func TestRemovedStoreKeepsSpeed(t *testing.T) {
	p, at := NewPace(time.Time{}), time.Unix(0, 0)
	observe(&p, &at, 10*time.Minute, latencies{1: normal, 2: normal})

	if _, said := observe(&p, &at, time.Minute, latencies{1: normal}); p.Speed() != 8 || said != nil {
		t.Errorf("speed %.1f, messages %q", p.Speed(), said)
	}
}

// A new PD leader starts with stale heartbeats, whose latencies must not be used.
func TestSilentStoresHaveNoLatency(t *testing.T) {
	now := time.Unix(1_790_000_000, 0)
	store := func(id cluster.StoreID, age time.Duration) cluster.Store {
		return cluster.Store{
			ID:            id,
			StateName:     cluster.StateUp,
			LastHeartbeat: now.Add(-age),
			WriteLatency:  new(3 * time.Millisecond),
		}
	}

	known, unknown := Latencies([]cluster.Store{store(1, 0), store(2, 4*time.Minute)}, now)
	if len(known) != 1 || known[1] != 3*time.Millisecond || unknown == "" {
		t.Errorf("%v, %q", known, unknown)
	}

	leaves := store(2, 4*time.Minute)
	leaves.State = cluster.Offline
	if known, unknown = Latencies([]cluster.Store{store(1, 0), leaves}, now); len(known) != 1 || unknown != "" {
		t.Errorf("%v, %q", known, unknown)
	}
}
