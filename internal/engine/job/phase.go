package job

import (
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Phase is how far a store has come. Each operation takes stores along one of these paths:
//
//	Pending ──▶ Offline ──▶ Tombstone ──▶ Removed     scale-in, watch, prune, force-remove
//	Pending ──▶ Cancelled                             cancel-offline
//	Pending ──▶ Fenced                                fence
//
// Phases on different paths have no order, so a Phase is not a number: use == or [Phase.HasReached]. The zero
// value is Pending.
type Phase struct {
	path     phasePath
	position int
}

type phasePath int

const (
	removalPath phasePath = iota
	cancellationPath
	fencePath
)

// The phases.
var (
	Pending   = Phase{}                    // the operation has not changed the store
	Offline   = Phase{removalPath, 1}      // PD migrates its Regions
	Tombstone = Phase{removalPath, 2}      // no Region has a peer on it
	Removed   = Phase{removalPath, 3}      // the topology does not have it
	Cancelled = Phase{cancellationPath, 1} // its scale-in is cancelled
	Fenced    = Phase{fencePath, 1}        // its process is stopped and cannot start
)

// phaseNames has the names that users see. Only the phases of a removal are stored and shown, and there a Pending
// store is Up. "Pending" would be mistaken for tiup's "Pending Offline".
var phaseNames = map[Phase]string{
	Pending: "Up", Offline: "Offline", Tombstone: "Tombstone", Removed: "Removed",
	Cancelled: "Cancelled", Fenced: "Fenced",
}

// HasReached reports whether p is other, or follows it on the same path.
func (p Phase) HasReached(other Phase) bool {
	if other == Pending { // every path starts there
		return true
	}

	return p.path == other.path && p.position >= other.position
}

// Position returns the number of phases that precede p on its path.
func (p Phase) Position() int { return p.position }

// commonPhase returns the last phase that both a and b have reached.
func commonPhase(a, b Phase) Phase {
	switch {
	case a.HasReached(b):
		return b
	case b.HasReached(a):
		return a
	}

	return Pending
}

func (p Phase) String() string { return phaseNames[p] }

// MarshalText returns the name of the phase.
func (p Phase) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses the name of a phase.
func (p *Phase) UnmarshalText(text []byte) error {
	for phase, name := range phaseNames {
		if name == string(text) {
			*p = phase
			return nil
		}
	}

	return fmt.Errorf("invalid phase %.40q", text)
}

// Observation is the state of a cluster from which the progress of its jobs follows. No process has to
// run for a store to become Tombstone, and other tools can prune or cancel it.
type Observation struct {
	Stores cluster.Stores
	Hosts  state.RemovedHosts
	// Topology is nil if it is not known.
	Topology *topology.Topology
	// AwaitsResume is set between ebb pd restore and ebb pd resume, when PD shows the leaving stores as Up.
	AwaitsResume bool
	// ApprovedHeartbeats is the result of [Records.LastHeartbeats].
	ApprovedHeartbeats map[cluster.StoreID]time.Time
}

// Phase returns the phase of a store of a job.
func (o *Observation) Phase(j *Job, s *StoreSpec) Phase {
	if verified := j.Status.Stores[s.Key()].Phase; verified.HasReached(s.Target) && !o.contradicts(s, verified) {
		return verified
	}

	if o.IsRemoved(s) {
		return Removed
	}

	return o.phaseInPD(s)
}

// phaseInPD returns Pending, Offline or Tombstone.
func (o *Observation) phaseInPD(s *StoreSpec) Phase {
	switch store := o.Stores[s.ID]; {
	case store.Gone():
		return Tombstone
	case store.Leaving():
		return Offline
	}

	return Pending
}

// contradicts reports whether the cluster shows that a store has not reached the phase in its status,
// which anyone can write. An Offline store can be set Up again, so nothing contradicts that phase.
func (o *Observation) contradicts(s *StoreSpec, phase Phase) bool {
	store := o.Stores[s.ID]
	if !phase.HasReached(Tombstone) || store == nil {
		return false
	}

	if !store.Gone() {
		return true
	}

	_, hasHostRecord := o.Hosts[s.Key()]

	return phase == Removed && !hasHostRecord && o.isInTopology(s)
}

// HasConflict reports whether a store of a job had started to leave and is Up again before it has reached its target,
// although the job records no cancellation.
func (o *Observation) HasConflict(j *Job, s *StoreSpec) bool {
	hasStarted := j.Status.Stores[s.Key()].Phase.HasReached(Offline)
	return hasStarted && !s.IsCancelled() && o.Phase(j, s) == Pending && !o.AwaitsResume
}

// HasApprovalEnded reports whether a store of a force-remove has sent a heartbeat since its plan, whose approval was
// for one failure. A new PD leader can hide up to five minutes of heartbeats, because PD persists them only that often.
func (o *Observation) HasApprovalEnded(j *Job, s *StoreSpec) bool {
	store := o.Stores[s.ID]
	if !j.Traits().Destroys || store == nil || !store.LastHeartbeat.After(s.LastHeartbeat) {
		return false
	}

	// The removal of a destroyed store has to be finished, but only by its latest job.
	return !store.PhysicallyDestroyed || o.ApprovedHeartbeats[s.ID].After(s.LastHeartbeat)
}

// IsOvertaken reports whether something else has removed a store that a force-remove has never marked. If PD has dropped
// the store, the record that showed the end of the approval is gone.
func (o *Observation) IsOvertaken(j *Job, s *StoreSpec) bool {
	if !j.Traits().Destroys {
		return false
	}

	if store := o.Stores[s.ID]; store != nil {
		return store.Gone() && !store.PhysicallyDestroyed
	}

	return !j.Status.Stores[s.Key()].Phase.HasReached(Offline)
}

// Remaining returns the stores of a job that have not reached their target phase and are still approved.
// The job is finished if there are none.
func (o *Observation) Remaining(j *Job) []StoreSpec {
	var remaining []StoreSpec

	for _, s := range j.Spec.Stores {
		isWithdrawn := s.IsCancelled() || o.HasConflict(j, &s) || o.HasApprovalEnded(j, &s) || o.IsOvertaken(j, &s)
		if !isWithdrawn && !o.Phase(j, &s).HasReached(s.Target) {
			remaining = append(remaining, s)
		}
	}

	return remaining
}

// IsStopped reports whether the cancellation of a store, by ebb or by another tool, keeps a job from starting others.
func (o *Observation) IsStopped(j *Job) bool {
	return j.Spec.QueueStopper() != nil || slices.ContainsFunc(j.Spec.Stores, func(s StoreSpec) bool { return o.HasConflict(j, &s) })
}

// ContinueCommand returns the command that does the remaining work of a job.
func (o *Observation) ContinueCommand(j *Job, clusterArgs advice.ClusterArgs) advice.Command {
	if o.IsStopped(j) { // ebb resume would start no store
		return j.RepeatIntent().Command(clusterArgs, Keys(o.Remaining(j))...)
	}

	c := advice.Resume.On(clusterArgs).With(advice.Job(j.ID))
	c.NeedsTopology = j.NeedsTopology()

	if slices.ContainsFunc(j.Spec.Stores, func(s StoreSpec) bool { return o.HasApprovalEnded(j, &s) }) { // the whole job would be refused
		return c.WithNodes(Keys(o.Remaining(j))...)
	}

	return c
}
