package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/pdclient/cluster"
)

// MovementState says whether Regions leave the stores that are being scaled in.
type MovementState string

// The states of a movement.
const (
	// Standing: no Region has left lately. That is a problem, whatever else is known.
	Standing MovementState = "standing-still"

	// Moving: one has; see [Standstill].
	Moving MovementState = "moving"

	// Unmoved: none has left while ebb looked, and nothing is known of the time before.
	Unmoved MovementState = "unmoved"

	// Begun: none has left yet, and it is too early to say more.
	Begun MovementState = "begun"

	// Emptied: no Region is left, and PD will set Tombstone.
	Emptied MovementState = "emptied"
)

const (
	// Standstill is how long no Region may leave: PD's checkers find each Region within seconds.
	// Where the store limits let few of them leave, it is up to five times as long.
	Standstill = time.Minute

	// settledAfter is how long the rate is measured until it counts: PD begins with a burst, or
	// with a pause.
	settledAfter = 30 * time.Second

	// secondReading is how long ebb looks where nothing else tells whether Regions leave.
	secondReading = 3 * time.Second

	// longStep is the time in which stores that are well have done a step of an operator.
	longStep = 30 * time.Second
)

// Movement is what moves off stores that are being scaled in. All commands say it in the same
// words; see String.
type Movement struct {
	State  MovementState     `json:"state"`
	Stores []cluster.StoreID `json:"stores"`

	// For is the time since a Region left last, or since the beginning.
	For time.Duration `json:"for_ns"`

	// PerSecond is the number of Regions that leave in a second, over the last minute.
	PerSecond float64 `json:"regions_per_second"`

	// TimeLeft is the time until all have left; 0 if it is not known.
	TimeLeft time.Duration `json:"left_ns"`
}

// Count is the number of Regions on a store at some time.
type Count struct {
	At      time.Time `json:"at"`
	Regions int       `json:"regions"`
}

// Past is what ebb itself knows of a scale-in: when it was begun, and earlier readings.
type Past struct {
	Began  time.Time `json:"began,omitzero"`
	Counts []Count   `json:"counts,omitempty"`
}

// Track follows how the Regions leave a store. It is a value: With returns the next one.
type Track struct {
	counts []Count       // of the last minute, and the last one before
	since  time.Time     // when a Region left last, or the first count
	moved  bool          // a Region has left since the first count
	late   bool          // the first count is not from the beginning of the scale-in
	ahead  time.Duration // how far the clock of new counts is ahead of that of the first
}

// With adds a count.
func (t Track) With(at time.Time, regions int) Track {
	at = at.Add(-t.ahead)

	if n := len(t.counts); n == 0 || regions < t.counts[n-1].Regions {
		t.since, t.moved = at, n > 0
	}

	from := max(len(t.counts)-1, 0)
	for from > 0 && at.Sub(t.counts[from].At) < Standstill {
		from--
	}

	t.counts = append(slices.Clone(t.counts[from:]), Count{at, regions})

	return t
}

// read adds a count that PD keeps no record of. Between two that lie far apart, the Regions can
// have left at any time.
func (t Track) read(at time.Time, regions int) Track {
	if n := len(t.counts); n > 0 && regions < t.counts[n-1].Regions &&
		at.Sub(t.counts[n-1].At) > Standstill {
		t = Track{late: true}
	}

	return t.With(at, regions)
}

// Shift returns the track by another clock.
func (t Track) Shift(by time.Duration) Track {
	t.ahead += by
	return t
}

// tells reports whether the track is long enough to say whether Regions leave.
func (t *Track) tells() bool {
	return t.moved || !t.late || t.counts[len(t.counts)-1].At.Sub(t.since) >= secondReading
}

// Movement judges the track of a store. The store limits allow no less time than limits: most
// Regions can leave quickly while the last ones wait for one store.
func (t *Track) Movement(id cluster.StoreID, limits time.Duration) Movement {
	m := Movement{State: Begun, Stores: []cluster.StoreID{id}}
	if len(t.counts) == 0 {
		return m
	}

	first := t.counts[0]
	last := t.counts[len(t.counts)-1]
	m.For = max(last.At.Sub(t.since), 0) // the track may begin with counts by another clock

	// A store with few Regions loses one now and then while others lose many.
	patience := min(max(Standstill, 5*limits/time.Duration(max(last.Regions, 1))), 5*Standstill)

	switch {
	case last.Regions == 0 && m.For < Standstill:
		m.State = Emptied
	case m.For >= patience:
		m.State = Standing
	case t.moved:
		m.State = Moving
	case t.late:
		m.State = Unmoved
	}

	if m.State != Begun && m.State != Moving {
		return m
	}

	span := last.At.Sub(first.At)
	if gone := first.Regions - last.Regions; gone > 0 && span >= secondReading { // less is no rate
		m.PerSecond = float64(gone) / span.Seconds()

		if limits == 0 || span >= settledAfter {
			m.TimeLeft = span / time.Duration(gone) * time.Duration(last.Regions)
		}
	}

	m.TimeLeft = max(m.TimeLeft, limits).Round(time.Second)

	return m
}

// Together is the movement off several stores: one that stands still is what matters.
func Together(moves []Movement) (all Movement) {
	for _, pace := range []MovementState{Standing, Moving, Unmoved, Begun, Emptied} {
		for _, m := range moves {
			switch {
			case m.State != pace:
			case all.State == "":
				all = m
			case all.State == pace:
				all.Stores = slices.Concat(all.Stores, m.Stores)
				all.PerSecond += m.PerSecond
				all.For = min(all.For, m.For)
				all.TimeLeft = max(all.TimeLeft, m.TimeLeft)
			}
		}
	}

	return all
}

// String is the first thing that is said of a scale-in, without a full stop.
func (m Movement) String() string {
	stores := cluster.StoresText(m.Stores)
	span := humanize.FormatDuration(m.For)
	text := "the scale-in of " + stores + " has just begun"

	switch {
	case m.State == Emptied:
		return "no Region is left on " + stores + ", and PD sets Tombstone within ten seconds"
	case m.State == Unmoved:
		return "no Region has left " + stores + " for " + span
	case m.State == Standing:
		if m.For < time.Hour {
			span = fmt.Sprint(int(m.For.Minutes()), " min")
		}

		return stores + agree(len(m.Stores), " {has|have} been standing still for ") + span

	case m.State == Moving && m.PerSecond > 0:
		text = PerMinute(m.PerSecond) + " Regions a minute leave " + stores
	case m.State == Moving:
		text = "Regions are leaving " + stores
	}

	if m.TimeLeft > 0 {
		text += "; " + humanize.FormatEstimate(m.TimeLeft) + " left"
	}

	return text
}

// Headline is the first line on a scale-in: what moves, and what is in the way. What harms data or
// clients comes before both.
func Headline(m Movement, causes []finding.Finding) string {
	if len(causes) == 0 || causes[0].Result != problem {
		if m.State == Unmoved {
			return m.String() + "; look again in a minute"
		}

		return m.String()
	}

	m.TimeLeft = 0 // some will stay

	switch top := causes[0]; {
	case !Holds(&top) || slices.Contains(harmful, top.Name):
		return top.Summary + "; " + m.String()
	case m.State == Standing || m.State == Unmoved:
		return m.String() + ": " + top.Summary
	default:
		return m.String() + ", but " + top.Summary
	}
}

// PerMinute writes how many that is in a minute: "45", or "2.9" for few.
func PerMinute(perSecond float64) string {
	if rate := perSecond * 60; rate < 10 {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", rate), ".0")
	}

	return fmt.Sprintf("%.0f", perSecond*60)
}

// follow reads from the evidence how the Regions leave each store that is being scaled in.
func (ev *Evidence) follow() (map[cluster.StoreID]Track, Movement) {
	var limits time.Duration
	if ev.Limits != nil {
		limits = ev.Outlook.AtLeast
	}

	var moves []Movement
	tracks := map[cluster.StoreID]Track{}

	for _, sum := range ev.Summaries {
		s := ev.Store(sum.ID)
		if s == nil || !s.Leaving() {
			continue
		}

		if ev.Region != 0 {
			sum.Regions = s.RegionCount
		}

		t := ev.track(s.ID, sum.Regions)
		if later, ok := ev.Later[s.ID]; ok {
			t = t.With(later.At, max(sum.Regions+later.Regions-s.RegionCount, 0))
		}

		tracks[s.ID] = t
		moves = append(moves, t.Movement(s.ID, limits))
	}

	return tracks, Together(moves)
}

// track returns that of a store that has so many Regions now. PD remembers which Region left it,
// and when, for ten minutes; what ebb has read itself goes back further.
func (ev *Evidence) track(id cluster.StoreID, regions int) Track {
	past, first := ev.Past[id], ev.ReadAt

	var moves []time.Time

	for _, op := range slices.Concat(ev.Records, ev.Running) {
		if op.CreatedAt.IsZero() || !op.TakesOff(id) ||
			op.CreatedAt.Before(past.Began) {
			continue
		}

		// Balancers move Regions at all times.
		empties := strings.Contains(op.Desc, "offline") ||
			strings.Contains(op.Desc, "-down-")
		if empties && op.CreatedAt.Before(first) {
			first = op.CreatedAt
		}

		if op.Status == "SUCCESS" {
			moves = append(moves, op.FinishedAt)
		}
	}

	moves = slices.DeleteFunc(moves, first.After)
	slices.SortFunc(moves, time.Time.Compare)

	seen := first.Before(ev.ReadAt)
	t := Track{late: !seen && past.Began.IsZero()}

	for _, c := range past.Counts {
		if c.At.Before(first) {
			t = t.read(c.At, c.Regions)
		}
	}

	if seen {
		t = t.read(first, regions+len(moves))
	}

	for i, at := range moves {
		t = t.With(at, regions+len(moves)-1-i)
	}

	return t.read(ev.ReadAt, regions)
}

// Transfer is the move of a Region to another store.
type Transfer struct {
	Region cluster.RegionID `json:"region_id"`
	From   cluster.StoreID  `json:"from_store_id"`
	To     cluster.StoreID  `json:"to_store_id"`
}

// Wait is an operator that has been running for a while, and the store that it waits for.
type Wait struct {
	Region cluster.RegionID `json:"region_id"`
	Store  cluster.StoreID  `json:"store_id"`
	Step   string           `json:"step"`
	For    time.Duration    `json:"for_ns"`

	// Data is set while the store has a peer that waits for the data of the Region. Else the
	// store leads the Region and has not done what PD asked for.
	Data bool `json:"data"`

	// Ignored is set if that store is well and gets no data at all. The others ignore the id of a
	// store that was Tombstone once until they restart (TiKV through 8.5.7).
	Ignored bool `json:"ignored"`

	// Peers are the stores that have a peer of the Region.
	Peers []cluster.StoreID `json:"peers"`
}

// keeps reports whether the Region has a peer on one of some stores, which cannot leave meanwhile.
func (w *Wait) keeps(stores []cluster.StoreID) bool {
	return slices.ContainsFunc(w.Peers, func(id cluster.StoreID) bool {
		return slices.Contains(stores, id)
	})
}

// waitOf says which store has to act: the one that gets a peer, once it has one without data,
// else the leader of the Region.
func (ev *Evidence) waitOf(op cluster.Operator, r *cluster.Region) Wait {
	w := Wait{Region: r.ID, Store: r.Leader.StoreID, Step: stepOf(op), For: ev.age(op)}

	for _, p := range r.Peers {
		w.Peers = append(w.Peers, p.StoreID)

		empty := r.IsPending(p.ID) || strings.HasPrefix(w.Step, "add ")
		if empty && slices.Contains(storesIn(onto, w.Step), p.StoreID) {
			w.Store, w.Data = p.StoreID, true
		}
	}

	received := slices.ContainsFunc(ev.Records, func(op cluster.Operator) bool {
		return op.Status == "SUCCESS" && ev.ReadAt.Sub(op.FinishedAt) < Standstill &&
			slices.Contains(storesIn(onto, op.Steps...), w.Store)
	})

	// The leader makes the whole snapshot before it sends any of it: 20 MiB a second on a slow disk.
	patience := Standstill + time.Duration(r.ApproximateSizeMiB/20)*time.Second
	s := ev.Store(w.Store)

	w.Ignored = w.Data && w.For >= patience &&
		!strings.HasPrefix(w.Step, transferLeader) &&
		s.Live(ev.ReadAt) && s.ReceivingSnapCount == 0 && !received &&
		ev.wasRead(fieldRecords)

	return w
}

// Futile are operators that wait for a store which cannot do its part. PD cancels them after
// ten minutes or more; until then their Regions have no other, and they can fill
// replica-schedule-limit, so that nothing moves.
type Futile struct {
	Store cluster.StoreID `json:"store_id"`

	// Dead is set for a store that sends no heartbeats. Else the other stores send it no data.
	Dead    bool               `json:"dead"`
	Regions []cluster.RegionID `json:"regions"`
}

// byStore lists the operators that wait for each of some stores.
func byStore(waiting map[cluster.StoreID][]cluster.RegionID, dead bool) []Futile {
	return lists.Map(slices.Sorted(maps.Keys(waiting)), func(id cluster.StoreID) Futile {
		return Futile{id, dead, waiting[id]}
	})
}

// WaitForDead returns the operators that need a store which is dead or has left.
func WaitForDead(running []cluster.Operator, stores cluster.Stores, now time.Time) []Futile {
	waiting := map[cluster.StoreID][]cluster.RegionID{}

	for _, op := range running {
		// Where PD tells no steps, the brief has to do. It does not name a store that leads in between.
		awaited := storesIn(onto, op.StepsAhead()...)
		if storesIn(onto, op.Steps...) == nil {
			awaited = storesIn(toward, op.Brief)
		}

		dead := lists.Where(awaited, func(id cluster.StoreID) bool {
			s := stores[id]
			return s != nil && (s.Gone() || s.Silent(now))
		})

		if dead != nil &&
			!strings.HasPrefix(op.Brief, transferLeader) { // PD gives that up within a minute
			waiting[dead[0]] = append(waiting[dead[0]], op.RegionID)
		}
	}

	return byStore(waiting, true)
}

// futile returns the operators that wait in vain, by store.
func (ev *Evidence) futile() []Futile {
	ignored := map[cluster.StoreID][]cluster.RegionID{}

	for _, w := range ev.Waits {
		if w.Ignored {
			ignored[w.Store] = append(ignored[w.Store], w.Region)
		}
	}

	return append(WaitForDead(ev.Running, cluster.IndexStores(ev.Stores), ev.ReadAt), byStore(ignored, false)...)
}

// Words of PD's operators (5.0 to master).
const (
	leaveJointState = "leave-joint-state"
	transferLeader  = "transfer leader"
)

// overdueOperators returns by Region the last operator that ran into its timeout. One that ends a
// change which is half done takes moments, so it counts after a minute.
func (ev *Evidence) overdueOperators() map[cluster.RegionID]cluster.Operator {
	last := map[cluster.RegionID]cluster.Operator{}
	stores := cluster.IndexStores(ev.Stores)

	for _, op := range ev.Records {
		if op.Status == "TIMEOUT" && !strings.HasPrefix(op.Brief, transferLeader) {
			last[op.RegionID] = op
		}
	}

	for _, op := range ev.Running {
		forDead := WaitForDead([]cluster.Operator{op}, stores, ev.ReadAt) != nil // that is the cause then
		if op.Desc == leaveJointState && ev.age(op) >= time.Minute && !forDead {
			last[op.RegionID] = op
		}
	}

	return last
}

// age returns for how long an operator has been running; 0 if it has not begun.
func (ev *Evidence) age(op cluster.Operator) time.Duration {
	return ev.ReadAt.Sub(cmp.Or(op.StartedAt, ev.ReadAt))
}

// movesOff reports whether an operator takes a peer off a store that is asked about.
func (ev *Evidence) movesOff(op cluster.Operator) bool {
	return slices.ContainsFunc(ev.Asked, op.TakesOff)
}

// addsReplica reports whether an operator is one of PD's checkers, and not of its balancers.
func addsReplica(op cluster.Operator) bool {
	return slices.Contains(op.Kinds, "replica") ||
		strings.HasPrefix(op.Desc, "replace-")
}

// saturated reports whether PD's checkers run as many operators as they may.
func (ev *Evidence) saturated() bool {
	return ev.Schedule != nil &&
		len(lists.Where(ev.Running, addsReplica)) >= ev.Schedule.ReplicaScheduleLimit
}

// stepOf returns what an operator does now.
func stepOf(op cluster.Operator) string {
	return cmp.Or(cmp.Or(op.StepsAhead()...), op.Brief)
}

// The stores that get a peer or the lead, in a step (operator.OpStep, 4.0 to master) and in the
// brief of an operator.
var (
	onto   = regexp.MustCompile(`(?:(?:add|promote) .*?\bon|transfer leader from store \d+ to) store (\d+)`)
	toward = regexp.MustCompile(`(?:store.* to |^add peer: store )\[?([\d, ]+)`)
)

// storesIn returns the ids that the group of a pattern finds in some lines.
func storesIn(pattern *regexp.Regexp, lines ...string) (ids []cluster.StoreID) {
	for _, m := range pattern.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
		for digits := range strings.FieldsSeq(strings.ReplaceAll(m[1], ",", " ")) {
			id, _ := strconv.ParseUint(digits, 10, 64) // no store has an id that is too long
			ids = append(ids, cluster.StoreID(id))
		}
	}

	return ids
}
