package reconcile

import (
	"fmt"
	"slices"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Store is the progress of one store in an operation. Tasks get copies, and record progress with the
// methods of [Pass].
type Store struct {
	// ID stays the same when PD drops its record. It is 0 for a node that PD had no record of.
	ID cluster.StoreID
	// Node is from the latest session that was read for the store.
	Node  topology.Node
	Phase job.Phase
	// Err is why the last attempt failed; nil if it did not.
	Err error
	// Busy is set while a background task works on the store.
	Busy bool

	// index is the position in ledger.stores, and nodeID the node when the operation began.
	index  int
	nodeID string
	// isDropped is set once the store makes no further progress in this operation.
	isDropped bool
	// hasStarted is set once this process has set the store Offline. Phase changes only after that was verified.
	hasStarted bool
	// isCancelled is set if it was taken out of the job.
	isCancelled bool
	// isEscalated is set once [NeedsAttention] was reported in the current phase.
	isEscalated bool
	// isBackedUp is set once PD's metadata was saved for the store in its current phase.
	isBackedUp bool
	// unlisted has the protections of the directories that stay on the host because the job does not list them.
	unlisted job.Protections
	// leftover describes the remaining work on the host of a store that has left the topology.
	leftover string
	// failingSince is the time of the first failure in the current phase.
	failingSince, retryAt time.Time
	// waitsUntil is set while Err is the reason for an expected wait; see [Pass.RequeueUntil].
	waitsUntil time.Time
}

func newStore(n topology.Node, index int) Store {
	s := Store{Node: n, index: index}
	if n.Store != nil {
		s.ID = n.Store.ID
	}

	if n.Instance != nil {
		s.nodeID = n.Instance.ID
	}

	return s
}

func newStores(nodes []topology.Node) (stores Stores) {
	for i, n := range nodes {
		stores = append(stores, newStore(n, i))
	}

	return stores
}

// String returns "store 4 (10.0.1.7:20160)", or the name of a node that PD has no record of.
func (s Store) String() string {
	if s.Node.Store != nil {
		return s.Node.Store.String()
	}

	return s.Node.Name()
}

// HasLeft reports whether the store was Tombstone, or unknown to PD, when it was last read.
func (s Store) HasLeft() bool { return s.Node.Store.Gone() }

// IsUp reports whether the store was Up when it was last read.
func (s Store) IsUp() bool { return s.Node.Store != nil && s.Node.Store.State == cluster.Up }

// isUnstarted reports whether the store is Pending, and this process has not set it Offline.
func (s Store) isUnstarted() bool { return s.Phase == job.Pending && !s.hasStarted }

// isQueued reports whether neither this process nor anyone else has set the store Offline.
func (s Store) isQueued() bool { return s.isUnstarted() && s.IsUp() }

func (s Store) hasFailed() bool { return s.Err != nil }

func (s Store) isWaitExpected() bool { return !s.waitsUntil.IsZero() }

// deadline returns the time until which a waiting store is retried at least.
func (s Store) deadline() time.Time {
	if s.isWaitExpected() {
		return s.waitsUntil
	}

	return s.failingSince.Add(ProgressDeadline)
}

// isSkipped reports whether the store was cancelled before it started.
func (s Store) isSkipped() bool { return s.isCancelled && s.Phase == job.Pending }

// knownPhase returns Pending, Offline or Tombstone. Unlike Phase, it includes progress that no task has verified yet.
func (s Store) knownPhase() job.Phase {
	switch {
	case s.Phase == job.Tombstone || s.HasLeft():
		return job.Tombstone
	case s.isQueued():
		return job.Pending
	}

	return job.Offline
}

// is reports whether an entry is for this store.
func (s Store) is(entry *job.StoreSpec) bool {
	return s.In(&job.Spec{Stores: []job.StoreSpec{*entry}}) != nil
}

// Spec returns an entry for a job that takes the store to a phase, and approves no deletion.
func (s Store) Spec(target job.Phase) job.StoreSpec {
	return job.StoreSpec{ID: s.ID, Node: s.nodeID, Address: s.Node.Address(), Target: target}
}

// In returns the entry for the store in a spec, or nil.
func (s Store) In(spec *job.Spec) *job.StoreSpec { return spec.Store(s.ID, s.nodeID) }

// resolve finds the store in a new session. It returns an error if it can no longer be identified.
func (s *Store) resolve(sess *session.Session, nodes []topology.Node, target job.Phase) error {
	if i := slices.IndexFunc(nodes, s.matches); i >= 0 {
		if nodes[i].Store != nil || target == job.Removed { // only a teardown can use a node without a store
			s.Node = nodes[i]
			return nil
		}
	}

	switch record := sess.Snap.Store(s.ID); {
	case target == job.Fenced: // the earlier node stays, because a store that PD has dropped can still run

	case record != nil: // another store has its address
		s.Node = topology.Node{Store: record}

	case s.ID != 0: // PD has dropped the store. It counts as Tombstone, so that its Regions and its host are still checked.
		gone := cluster.Store{ID: s.ID, Address: s.Node.Address()}
		if s.Node.Store != nil {
			gone = *s.Node.Store
		}

		gone.State, gone.StateName = cluster.Tombstone, cluster.StateTombstone
		s.Node = topology.Node{Store: &gone}

	case sess.Topology.Instance(s.nodeID) != nil:
		return fmt.Errorf("a new store registered at %s after the approval and is not part of the job", s.nodeID)

	default:
		return fmt.Errorf("%s was removed from the topology during the job, and ebb has not verified its host", s.nodeID)
	}

	return nil
}

// matches reports whether a node is this store. Without a record in PD, only the topology identifies it.
func (s *Store) matches(n topology.Node) bool {
	if n.Store != nil {
		return n.Store.ID == s.ID
	}

	return n.Missing() && n.Instance.ID == s.nodeID
}

// Stores is a list of stores, in the order in which they were named.
type Stores []Store

// String returns "store 4 (10.0.1.7:20160)" for one store, and "stores 4 and 5" for several.
func (l Stores) String() string {
	if len(l) == 1 || slices.Contains(l.IDs(), 0) {
		return humanize.AbbreviateList(lists.Map(l, Store.String))
	}

	return cluster.StoresText(l.IDs())
}

// WithVerb returns the result of String, followed by "is" or "are".
func (l Stores) WithVerb() string { return l.String() + humanize.PluralWord(len(l), " is", " are") }

// Where returns the stores that satisfy keep.
func (l Stores) Where(keep func(Store) bool) Stores { return lists.Where(l, keep) }

// Except returns the stores that do not satisfy drop.
func (l Stores) Except(drop func(Store) bool) Stores { return lists.Without(l, drop) }

// In returns the stores in a phase.
func (l Stores) In(phase job.Phase) Stores {
	return l.Where(func(s Store) bool { return s.Phase == phase })
}

// WithID returns the store with an ID; the result is empty if there is none.
func (l Stores) WithID(id cluster.StoreID) Stores {
	return l.Where(func(s Store) bool { return s.ID == id })
}

// IDs returns the ID of each store.
func (l Stores) IDs() []cluster.StoreID {
	return lists.Map(l, func(s Store) cluster.StoreID { return s.ID })
}

// Nodes returns the node of each store.
func (l Stores) Nodes() []topology.Node {
	return lists.Map(l, func(s Store) topology.Node { return s.Node })
}

// Specs returns the result of [Store.Spec] for each store.
func (l Stores) Specs(target job.Phase) []job.StoreSpec {
	return lists.Map(l, func(s Store) job.StoreSpec { return s.Spec(target) })
}
