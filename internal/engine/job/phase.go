package job

import (
	"fmt"
	"slices"

	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Phase is how far a store has come. Each operation takes stores along one of these paths, on which a
// later phase is a greater one:
//
//	Pending ──▶ Offline ──▶ Tombstone ──▶ Removed     scale-in, watch, prune, force-remove
//	Pending ──▶ Up                                    cancel-offline
//	Pending ──▶ Fenced                                fence
type Phase int

// The phases.
const (
	Pending   Phase = iota // the operation has not changed the store
	Up                     // its scale-in is cancelled
	Fenced                 // its process is stopped and cannot start
	Offline                // PD migrates its Regions
	Tombstone              // no Region has a peer on it
	Removed                // the topology does not have it
)

var phaseNames = []string{"Pending", "Up", "Fenced", "Offline", "Tombstone", "Removed"}

func (p Phase) String() string { return phaseNames[p] }

// MarshalText returns the name of the phase.
func (p Phase) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses the name of a phase.
func (p *Phase) UnmarshalText(text []byte) error {
	i := slices.Index(phaseNames, string(text))
	if i < 0 {
		return fmt.Errorf("invalid phase %.40q", text)
	}

	*p = Phase(i)

	return nil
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
}

// Phase returns the phase of a store of a job.
func (o *Observation) Phase(j *Job, s *StoreSpec) Phase {
	if verified := j.Status.Stores[s.Key()].Phase; verified >= s.Target && !o.contradicts(s, verified) {
		return verified
	}

	switch store := o.Stores[s.ID]; {
	case o.IsRemoved(s):
		return Removed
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
	if phase < Tombstone || store == nil {
		return false
	}

	_, recorded := o.Hosts[s.Key()]

	return !store.Gone() || phase == Removed && !recorded && o.isListed(s)
}

// isListed reports whether the topology is known, and has the node of a store.
func (o *Observation) isListed(s *StoreSpec) bool {
	return o.Topology != nil && o.Topology.Instance(s.Node) != nil && !o.hasSuccessor(s)
}

// IsRemoved reports whether nothing is left to do for a store, regardless of which tool removed it.
func (o *Observation) IsRemoved(s *StoreSpec) bool {
	store := o.Stores[s.ID]
	if !store.Gone() {
		return false
	}

	host, recorded := o.Hosts[s.Key()]
	listed := o.isListed(s)

	if recorded {
		return !listed && (host.Clean || host.Destroyed)
	}

	return o.Topology != nil && !listed && store == nil
}

func (o *Observation) hasSuccessor(s *StoreSpec) bool {
	for _, other := range o.Stores {
		if other.ID != s.ID && !other.Gone() && topology.SameAddress(other.Address, s.Address) {
			return true
		}
	}

	return false
}

// HasConflict reports whether a store of a job had started to leave and is Up again before it has reached its target,
// although the job records no cancellation.
func (o *Observation) HasConflict(j *Job, s *StoreSpec) bool {
	hasStarted := j.Status.Stores[s.Key()].Phase >= Offline
	return hasStarted && s.Cancelled == nil && o.Phase(j, s) == Pending && !o.AwaitsResume
}

// Remaining returns the stores of a job that have not reached their target phase and are not cancelled.
// The job is finished if there are none.
func (o *Observation) Remaining(j *Job) []StoreSpec {
	var remaining []StoreSpec

	for _, s := range j.Spec.Stores {
		if s.Cancelled == nil && !o.HasConflict(j, &s) && o.Phase(j, &s) < s.Target {
			remaining = append(remaining, s)
		}
	}

	return remaining
}
