package diagnose

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Transfer is a move of a Region's peer between two stores.
type Transfer struct {
	Region cluster.RegionID `json:"region_id"`
	From   cluster.StoreID  `json:"from_store_id"`
	To     cluster.StoreID  `json:"to_store_id"`
}

// Wait describes a long-running operator and the store it is waiting for.
type Wait struct {
	Region cluster.RegionID `json:"region_id"`
	Store  cluster.StoreID  `json:"store_id"`
	Step   string           `json:"step"`
	For    time.Duration    `json:"for_ns"`

	// Data is set if Store has a peer that is waiting for a snapshot. Otherwise Store is the Region's
	// leader and has not executed the step.
	Data bool `json:"data"`

	// Ignored is set if Store is live but receives no data. Until they restart, other stores ignore a
	// store ID that was once Tombstone (TiKV through 8.5.7).
	Ignored bool `json:"ignored"`

	// Peers are the stores that have a peer of the Region.
	Peers []cluster.StoreID `json:"peers"`
}

// blocksAny reports whether the operator's Region has a peer on any of the stores.
func (w *Wait) blocksAny(stores []cluster.StoreID) bool {
	return slices.ContainsFunc(w.Peers, func(id cluster.StoreID) bool {
		return slices.Contains(stores, id)
	})
}

// waitOf determines which store an operator is waiting for: the target store if its new peer has no data
// yet, and otherwise the Region's leader.
func (ev *Evidence) waitOf(op cluster.Operator, r *cluster.Region) Wait {
	w := Wait{Region: r.ID, Store: r.Leader.StoreID, Step: currentStep(op), For: ev.operatorAge(op)}

	for _, p := range r.Peers {
		w.Peers = append(w.Peers, p.StoreID)

		empty := r.IsPending(p.ID) || strings.HasPrefix(w.Step, "add ")
		if empty && slices.Contains(matchStoreIDs(stepTargets, w.Step), p.StoreID) {
			w.Store, w.Data = p.StoreID, true
		}
	}

	received := slices.ContainsFunc(ev.Records, func(op cluster.Operator) bool {
		return op.Status == "SUCCESS" && ev.ReadAt.Sub(op.FinishedAt) < StallThreshold &&
			slices.Contains(matchStoreIDs(stepTargets, op.Steps...), w.Store)
	})

	// The leader generates the whole snapshot before sending it, at 20 MiB/s on a slow disk.
	threshold := StallThreshold + time.Duration(r.ApproximateSizeMiB/20)*time.Second
	s := ev.Store(w.Store)

	w.Ignored = w.Data && w.For >= threshold &&
		!strings.HasPrefix(w.Step, transferLeader) &&
		s.Live(ev.ReadAt) && s.ReceivingSnapCount == 0 && !received &&
		ev.wasRead(fieldRecords)

	return w
}

// FutileOperators lists the operators waiting for one unresponsive store. PD cancels them after ten minutes or
// more. Until then they block their Regions and can exhaust replica-schedule-limit.
type FutileOperators struct {
	Store cluster.StoreID `json:"store_id"`

	// Dead is set if the store sends no heartbeats or is Tombstone. Otherwise the other stores send it no
	// data.
	Dead    bool               `json:"dead"`
	Regions []cluster.RegionID `json:"regions"`
}

// groupFutileByStore converts waiting to a list sorted by store ID.
func groupFutileByStore(waiting map[cluster.StoreID][]cluster.RegionID, dead bool) []FutileOperators {
	return lists.Map(slices.Sorted(maps.Keys(waiting)), func(id cluster.StoreID) FutileOperators {
		return FutileOperators{id, dead, waiting[id]}
	})
}

// FindOperatorsOnDeadStores returns the operators that depend on a dead or Tombstone store, grouped by store.
func FindOperatorsOnDeadStores(running []cluster.Operator, stores cluster.Stores, now time.Time) []FutileOperators {
	waiting := map[cluster.StoreID][]cluster.RegionID{}

	for _, op := range running {
		// If PD reports no steps, fall back to the brief, which omits intermediate leaders.
		awaited := matchStoreIDs(stepTargets, op.RemainingSteps()...)
		if matchStoreIDs(stepTargets, op.Steps...) == nil {
			awaited = matchStoreIDs(briefTargets, op.Brief)
		}

		dead := lists.Where(awaited, func(id cluster.StoreID) bool {
			s := stores[id]
			return s != nil && (s.Gone() || s.Silent(now) && s.Doubt == "")
		})

		if dead != nil &&
			!strings.HasPrefix(op.Brief, transferLeader) { // leader transfers time out within a minute
			waiting[dead[0]] = append(waiting[dead[0]], op.RegionID)
		}
	}

	return groupFutileByStore(waiting, true)
}

// checkFutileOperators returns the operators waiting for a dead or ignored store, grouped by store.
func (ev *Evidence) futileOperators() []FutileOperators {
	ignored := map[cluster.StoreID][]cluster.RegionID{}

	for _, w := range ev.Waits {
		if w.Ignored {
			ignored[w.Store] = append(ignored[w.Store], w.Region)
		}
	}

	return append(FindOperatorsOnDeadStores(ev.Running, cluster.IndexStores(ev.Stores), ev.ReadAt), groupFutileByStore(ignored, false)...)
}

// Strings in PD's operator descriptions (5.0 to master).
const (
	leaveJointState = "leave-joint-state"
	transferLeader  = "transfer leader"
)

// overdueOperators returns the last timed-out operator of each Region. A running leave-joint-state
// operator is included after a minute, because it normally finishes almost immediately.
func (ev *Evidence) overdueOperators() map[cluster.RegionID]cluster.Operator {
	last := map[cluster.RegionID]cluster.Operator{}
	stores := cluster.IndexStores(ev.Stores)

	for _, op := range ev.Records {
		if op.Status == "TIMEOUT" && !strings.HasPrefix(op.Brief, transferLeader) {
			last[op.RegionID] = op
		}
	}

	for _, op := range ev.Running {
		forDead := FindOperatorsOnDeadStores([]cluster.Operator{op}, stores, ev.ReadAt) != nil // reported as a futile operator instead
		if op.Desc == leaveJointState && ev.operatorAge(op) >= time.Minute && !forDead {
			last[op.RegionID] = op
		}
	}

	return last
}

// operatorAge returns how long an operator has been running, or 0 if it has not started.
func (ev *Evidence) operatorAge(op cluster.Operator) time.Duration {
	return ev.ReadAt.Sub(cmp.Or(op.StartedAt, ev.ReadAt))
}

// drainsSubject reports whether an operator removes a peer from a subject store.
func (ev *Evidence) drainsSubject(op cluster.Operator) bool {
	return slices.ContainsFunc(ev.Asked, op.RemovesPeerFrom)
}

// addsReplica reports whether an operator was created by a checker rather than a balancer.
func addsReplica(op cluster.Operator) bool {
	return slices.Contains(op.Kinds, "replica") || replacesPeer(op)
}

// replacesPeer reports whether a checker of PD has created the operator to replace a peer.
func replacesPeer(op cluster.Operator) bool { return strings.HasPrefix(op.Desc, "replace-") }

// isOperatorActive reports whether a matching operator is running, or has succeeded within StallThreshold. A
// finding says that PD is doing something only if this is true.
func (ev *Evidence) isOperatorActive(matches func(cluster.Operator) bool) bool {
	return slices.ContainsFunc(ev.Running, matches) || slices.ContainsFunc(ev.Records, func(op cluster.Operator) bool {
		return matches(op) && op.Status == "SUCCESS" && ev.ReadAt.Sub(op.FinishedAt) < StallThreshold
	})
}

// isReplicaLimitReached reports whether the running operators exhaust replica-schedule-limit.
func (ev *Evidence) isReplicaLimitReached() bool {
	return ev.Schedule != nil &&
		len(lists.Where(ev.Running, addsReplica)) >= ev.Schedule.ReplicaScheduleLimit
}

// currentStep returns the operator's next unfinished step, or its brief if there is none.
func currentStep(op cluster.Operator) string {
	return cmp.Or(cmp.Or(op.RemainingSteps()...), op.Brief)
}

// These patterns capture the stores that receive a peer or the leadership, in a step (operator.OpStep, 4.0
// to master) and in an operator's brief.
var (
	stepTargets  = regexp.MustCompile(`(?:(?:add|promote) .*?\bon|transfer leader from store \d+ to) store (\d+)`)
	briefTargets = regexp.MustCompile(`(?:store.* to |^add peer: store )\[?([\d, ]+)`)
)

// matchStoreIDs returns the store IDs captured by the first group of pattern.
func matchStoreIDs(pattern *regexp.Regexp, lines ...string) (ids []cluster.StoreID) {
	for _, m := range pattern.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
		for digits := range strings.FieldsSeq(strings.ReplaceAll(m[1], ",", " ")) {
			id, _ := strconv.ParseUint(digits, 10, 64) // an overflowing ID matches no store
			ids = append(ids, cluster.StoreID(id))
		}
	}

	return ids
}
