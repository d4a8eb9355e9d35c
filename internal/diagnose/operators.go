package diagnose

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// Wait is an operator that has been running for a while, and the store that it waits for.
type Wait struct {
	Region cluster.RegionID `json:"region_id"`
	Store  cluster.StoreID  `json:"store_id"`
	// Data is set while the store has a peer that waits for the data of the Region. Else the
	// store leads the Region and has not done what PD asked for.
	Data bool `json:"data"`
	// Peers are the stores that have a peer of the Region.
	Peers []cluster.StoreID `json:"peers,omitempty"`
	// SizeMiB is that of the Region.
	SizeMiB int64         `json:"size_mib,omitempty"`
	Step    string        `json:"step"`
	For     time.Duration `json:"for_ns"`
}

// longStep is the time in which stores that are well have done a step of an operator.
const longStep = 30 * time.Second

// waitOf says which store has to act: the one that gets a peer, once it has one without data,
// else the leader of the Region.
func waitOf(op cluster.Operator, r *cluster.Region, now time.Time) Wait {
	w := Wait{
		Region:  r.ID,
		Store:   r.Leader.StoreID,
		SizeMiB: r.ApproximateSizeMiB,
		Step:    stepOf(op),
		For:     now.Sub(op.StartedAt),
	}

	targets := storesIn(onto, w.Step)
	for _, p := range r.Peers {
		w.Peers = append(w.Peers, p.StoreID)
		if slices.Contains(targets, p.StoreID) && (r.IsPending(p.ID) || strings.HasPrefix(w.Step, "add ")) {
			w.Store, w.Data = p.StoreID, true
		}
	}

	return w
}

// lead reports whether PD hands the lead to a peer that has no data. It does so again when it
// gives up (pd#1649).
func (w *Wait) lead() bool { return w.Data && strings.HasPrefix(w.Step, "transfer leader") }

// keeps reports whether the Region has a peer on a subject, which cannot leave meanwhile.
func (d *inquiry) keeps(w Wait) bool { return slices.ContainsFunc(w.Peers, d.isSubject) }

// Move is that of a Region to another store.
type Move struct {
	Region cluster.RegionID `json:"region_id"`
	From   cluster.StoreID  `json:"from_store_id"`
	To     cluster.StoreID  `json:"to_store_id"`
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

// addFutile adds an operator to those that wait for a store.
func addFutile(list []Futile, store cluster.StoreID, dead bool, region cluster.RegionID) []Futile {
	i := slices.IndexFunc(list, func(f Futile) bool { return f.Store == store })
	if i < 0 {
		return append(list, Futile{store, dead, []cluster.RegionID{region}})
	}

	list[i].Regions = append(list[i].Regions, region)

	return list
}

// WaitForDead returns the operators that need a store which is dead or has left.
func WaitForDead(running []cluster.Operator, stores cluster.Stores, now time.Time) (list []Futile) {
	for _, op := range running {
		if strings.HasPrefix(op.Brief, "transfer leader") {
			continue // PD gives up within a minute
		}

		for _, id := range destinations(op) {
			if s := stores[id]; s != nil && (s.Gone() || s.Silent(now)) {
				list = addFutile(list, id, true, op.RegionID)
				break
			}
		}
	}

	return list
}

// futile returns the operators that wait in vain, by store, the most first.
func (d *inquiry) futile() []Futile {
	list := WaitForDead(d.Running, cluster.IndexStores(d.snap.Stores), d.now)
	for _, w := range d.Waits {
		// The leader makes the whole snapshot before it sends any of it: 20 MiB a second on a slow disk.
		patience := Standstill + time.Duration(w.SizeMiB/20)*time.Second
		if !w.lead() && w.For >= patience && d.ignored(w) {
			list = addFutile(list, w.Store, false, w.Region)
		}
	}

	slices.SortStableFunc(list, func(a, b Futile) int { return len(b.Regions) - len(a.Regions) })

	return list
}

// ignored reports whether an operator waits for a store that is well and gets no data. The others
// ignore the id of a store that was Tombstone once until they restart (TiKV through 8.5.7).
func (d *inquiry) ignored(w Wait) bool {
	s := d.snap.Store(w.Store)
	if !w.Data || !s.Live(d.now) || s.ReceivingSnapCount > 0 || d.Unread[FieldRecords] != "" {
		return false
	}

	return !slices.ContainsFunc(d.Records, func(op cluster.Operator) bool {
		return op.Status == "SUCCESS" && d.now.Sub(op.FinishedAt) < Standstill &&
			slices.Contains(storesIn(onto, op.Steps...), s.ID)
	})
}

// overdue returns by Region the last operator that was to take a peer off a subject, or to end a
// change that is half done, and ran into its timeout. The latter takes moments, so it counts
// after a minute.
func (ev *Evidence) overdue() map[cluster.RegionID]cluster.Operator {
	last := make(map[cluster.RegionID]cluster.Operator)
	for _, op := range ev.Records {
		if op.Status == "TIMEOUT" && (ev.movesOff(op) || op.Desc == leaveJointState) {
			last[op.RegionID] = op
		}
	}

	for _, op := range ev.Running {
		if op.Desc == leaveJointState && ev.runsFor(op, time.Minute) {
			last[op.RegionID] = op
		}
	}

	return last
}

// leaveJointState is the operator of PD's joint-state checker (5.0 to master).
const leaveJointState = "leave-joint-state"

// runsFor reports whether an operator was started at least so long ago.
func (ev *Evidence) runsFor(op cluster.Operator, least time.Duration) bool {
	return !op.StartedAt.IsZero() && ev.Snapshot.ReadAt.Sub(op.StartedAt) >= least
}

// movesOff reports whether an operator takes a peer off a store that is asked about.
func (ev *Evidence) movesOff(op cluster.Operator) bool {
	return slices.ContainsFunc(ev.Stores, op.TakesOff)
}

// addsReplica reports whether an operator is one of PD's checkers, and not of its balancers.
func addsReplica(op cluster.Operator) bool {
	return slices.Contains(op.Kinds, "replica") || strings.HasPrefix(op.Desc, "replace-")
}

func (d *inquiry) replicaOperators() int { return len(filter(d.Running, addsReplica)) }

// saturated reports whether PD's checkers run as many operators as they may.
func (d *inquiry) saturated() bool {
	return d.snap.Schedule != nil && d.replicaOperators() >= d.schedule.ReplicaScheduleLimit
}

// stepsLeft returns the steps of an operator from the current one on.
func stepsLeft(op cluster.Operator) []string {
	return op.Steps[min(max(op.CurrentStep, 0), len(op.Steps)):]
}

// stepOf returns what an operator does now.
func stepOf(op cluster.Operator) string {
	if steps := stepsLeft(op); len(steps) > 0 {
		return steps[0]
	}

	return op.Brief
}

// The stores that get a peer or the lead, in a step (operator.OpStep, 4.0 to master) and in the
// brief of an operator.
var (
	onto   = regexp.MustCompile(`(?:(?:add|promote) .*?\bon|transfer leader from store \d+ to) store (\d+)`)
	toward = regexp.MustCompile(`(?:store.* to |^add peer: store )\[?([\d, ]+)`)
)

// destinations returns the stores that an operator still puts something onto. Where PD tells no
// steps, the brief has to do, which does not name the store that leads in between.
func destinations(op cluster.Operator) []cluster.StoreID {
	if len(storesIn(onto, op.Steps...)) > 0 {
		return storesIn(onto, stepsLeft(op)...)
	}

	return storesIn(toward, op.Brief)
}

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
