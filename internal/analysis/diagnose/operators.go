package diagnose

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/movement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// OperatorSummary summarizes all operators that PD is running, including those of other stores.
type OperatorSummary struct {
	Count int `json:"count"`

	// OldestAge is how long the oldest operator has been running, and OldestRegion is its Region.
	OldestAge    time.Duration    `json:"oldest_age_ns"`
	OldestRegion cluster.RegionID `json:"oldest_region_id"`

	// TargetStores are the stores to which the operators add peers, in ascending order.
	TargetStores []cluster.StoreID `json:"target_stores,omitempty"`
}

// summarizeOperators returns nil if no operator is running.
func (ev *Evidence) summarizeOperators() *OperatorSummary {
	if len(ev.Running) == 0 {
		return nil
	}

	oldest := slices.MaxFunc(ev.Running, func(a, b cluster.Operator) int { return cmp.Compare(ev.operatorAge(a), ev.operatorAge(b)) })
	sum := &OperatorSummary{Count: len(ev.Running), OldestAge: max(ev.operatorAge(oldest), 0), OldestRegion: oldest.RegionID}

	for _, op := range ev.Running {
		if !op.MovesLeaderOnly() {
			sum.TargetStores = lists.AppendNew(sum.TargetStores, movement.BriefTargets(op)...)
		}
	}

	slices.Sort(sum.TargetStores)

	return sum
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
		if empty && slices.Contains(movement.StepTargets(w.Step), p.StoreID) {
			w.Store, w.Data = p.StoreID, true
		}
	}

	received := slices.ContainsFunc(ev.Records, func(op cluster.Operator) bool {
		return op.Status == "SUCCESS" && ev.ReadAt.Sub(op.FinishedAt) < movement.StallThreshold &&
			slices.Contains(movement.StepTargets(op.Steps...), w.Store)
	})

	// The leader generates the whole snapshot before sending it, at 20 MiB/s on a slow disk.
	threshold := movement.StallThreshold + time.Duration(r.ApproximateSizeMiB/20)*time.Second
	s := ev.Store(w.Store)

	w.Ignored = w.Data && w.For >= threshold &&
		!strings.HasPrefix(w.Step, movement.TransferLeader) &&
		s.Live(ev.ReadAt) && s.ReceivingSnapCount == 0 && !received &&
		ev.wasRead(fieldRecords)

	return w
}

// futileOperators returns the operators waiting for a dead or ignored store, grouped by store.
func (ev *Evidence) futileOperators() []movement.FutileOperators {
	ignored := map[cluster.StoreID][]cluster.RegionID{}

	for _, w := range ev.Waits {
		if w.Ignored {
			ignored[w.Store] = append(ignored[w.Store], w.Region)
		}
	}

	return append(movement.FindOperatorsOnDeadStores(ev.Running, cluster.IndexStores(ev.Stores), ev.ReadAt), movement.GroupFutileByStore(ignored, false)...)
}

// leaveJointState is the description of the operator that ends a joint state (PD 5.0 to master).
const leaveJointState = "leave-joint-state"

// overdueOperators returns the last timed-out operator of each Region. A running leave-joint-state
// operator is included after a minute, because it normally finishes almost immediately.
func (ev *Evidence) overdueOperators() map[cluster.RegionID]cluster.Operator {
	last := map[cluster.RegionID]cluster.Operator{}
	stores := cluster.IndexStores(ev.Stores)

	for _, op := range ev.Records {
		if op.Status == "TIMEOUT" && !strings.HasPrefix(op.Brief, movement.TransferLeader) {
			last[op.RegionID] = op
		}
	}

	for _, op := range ev.Running {
		forDead := movement.FindOperatorsOnDeadStores([]cluster.Operator{op}, stores, ev.ReadAt) != nil // reported as a futile operator instead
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
		return matches(op) && op.Status == "SUCCESS" && ev.ReadAt.Sub(op.FinishedAt) < movement.StallThreshold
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
