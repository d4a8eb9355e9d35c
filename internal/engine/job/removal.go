package job

import (
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Removal is how far the removal of a store is, as screens and JSON show it. It is more detailed than [Phase].
type Removal string

// The values of Removal.
const (
	RemovalUp      Removal = cluster.StateUp
	RemovalOffline Removal = cluster.StateOffline
	// RemovalTombstone means that the store has to be pruned, unless another store has taken over its node.
	RemovalTombstone Removal = cluster.StateTombstone
	// RemovalNotInPD means that another tool, or PD itself, has deleted the record of the store.
	RemovalNotInPD Removal = "not in PD"

	// The following values mean that ebb has removed the node from the topology.
	RemovalNotCleaned Removal = "Removed (not cleaned)" // the host still has to be cleaned
	RemovalFilesLeft  Removal = "Removed (files left)"  // by --cleanup=never, or as the old copy of a rebuild
	RemovalDone       Removal = "Removed"               // the host is clean
)

// HasLeftTopology reports whether ebb has removed the node of the store.
func (r Removal) HasLeftTopology() bool {
	return r == RemovalNotCleaned || r == RemovalFilesLeft || r == RemovalDone
}

// Removal returns how far the removal of a store is. It uses only the ID, the address and the node of s.
func (o *Observation) Removal(s *StoreSpec) Removal {
	store, host := o.Stores[s.ID], o.Hosts.Of(s.ID)
	if store == nil {
		host = o.Hosts.Find(s.ID, s.Address)
	}

	hasHostRecord := host.Address != ""
	hasNode := o.isInTopology(s) && !o.hasTombstoneSuccessor(s)

	switch {
	case !store.Gone():
		return Removal(o.phaseInPD(s).String())
	case store == nil && (!hasHostRecord || hasNode && host.Clean): // such a node can be a new deployment
		return RemovalNotInPD
	case !hasHostRecord, hasNode:
		return RemovalTombstone
	case host.Abandoned:
		return RemovalFilesLeft
	case host.Clean && (store == nil || o.Hosts.IsClean(store)):
		return RemovalDone
	case o.Topology == nil && host.StartedOn != "" && !host.Clean && !o.HasSuccessor(s): // the node leaves after the teardown
		return RemovalTombstone
	}

	return RemovalNotCleaned
}

// IsRemoved reports whether a job has nothing left to do for a store, regardless of which tool removed it.
func (o *Observation) IsRemoved(s *StoreSpec) bool {
	if o.isInTopology(s) {
		return false
	}

	switch removal := o.Removal(s); removal {
	case RemovalNotCleaned: // the approval does not cover the files of a successor, or of a store that has returned
		return o.HasSuccessor(s) || o.Hosts.Find(s.ID, s.Address).Clean
	case RemovalNotInPD:
		return o.Topology != nil
	default:
		return removal.HasLeftTopology()
	}
}

// isInTopology reports whether the topology is known, and has the node of a store.
func (o *Observation) isInTopology(s *StoreSpec) bool {
	return o.Topology != nil && o.Topology.Instance(s.Node) != nil && !o.HasSuccessor(s)
}

// HasSuccessor reports whether the node of s has passed to another store, which is not Tombstone.
func (o *Observation) HasSuccessor(s *StoreSpec) bool { return o.Successor(s) != 0 }

// Successor returns the newest store for which [Observation.HasSuccessor] is true, or 0.
func (o *Observation) Successor(s *StoreSpec) (id cluster.StoreID) {
	for _, other := range o.Stores {
		if topology.SameAddress(other.Address, s.Address) && topology.IsRival(other, o.Stores[s.ID]) {
			id = max(id, other.ID)
		}
	}

	return id
}

// hasTombstoneSuccessor reports whether the node of s has passed to a store that is now Tombstone, too.
func (o *Observation) hasTombstoneSuccessor(s *StoreSpec) bool {
	for _, other := range o.Stores {
		if topology.SameAddress(other.Address, s.Address) && other.Gone() && other.ID > s.ID {
			return true
		}
	}

	return false
}
