package cmd

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/record"
)

// storeHistory is what became of a store whose scale-in was begun.
type storeHistory struct {
	record.Store
	// State is Offline, Tombstone, "not clean", "removed", "destroyed", "Up again" or "not in PD".
	State string `json:"state"`
	// Begun and BegunBy are missing if ebb did not begin the scale-in.
	Begun   time.Time `json:"begun,omitzero"`
	BegunBy string    `json:"begun_by,omitempty"`
	// Ended and EndedBy say when the host was seen clean or called destroyed, or the scale-in cancelled.
	Ended   time.Time `json:"ended,omitzero"`
	EndedBy string    `json:"ended_by,omitempty"`
}

// The states of a storeHistory besides Offline and Tombstone.
const (
	historyRemoved   = "removed"   // ebb has seen its host clean
	historyDestroyed = "destroyed" // a person has said so of its machine
	historyNotClean  = "not clean" // ebb prune could not clean its host
	historyUpAgain   = "Up again"
	historyNotInPD   = "not in PD" // another tool has removed PD's record, or PD itself
)

// over reports whether nothing is left to do for the store.
func (s *storeHistory) over() bool {
	return !slices.Contains([]string{cluster.StateOffline, cluster.StateTombstone, historyNotClean}, s.State)
}

// endedBefore reports whether the scale-in is over, and all that is known of it is older than t.
func (s *storeHistory) endedBefore(t time.Time) bool {
	return s.over() && s.Begun.Before(t) && s.Ended.Before(t)
}

// histories are those of all stores, while they are put together.
type histories map[cluster.StoreID]*storeHistory

func (h histories) of(id cluster.StoreID, address string) *storeHistory {
	if h[id] == nil {
		h[id] = &storeHistory{Store: record.Store{ID: id, Address: address}}
	}

	return h[id]
}

// storeHistories joins the record of ebb with what PD says now, in the order of the store ids.
func storeHistories(
	snap *cluster.Snapshot, operations []record.Operation, begun decommission.History, hosts record.Hosts,
) []storeHistory {
	all := make(histories)
	all.addOperations(snap, operations)

	for id, leaving := range begun {
		s := all.of(id, leaving.Address)
		*s = storeHistory{Store: s.Store, Begun: leaving.Since, BegunBy: leaving.Actor}
	}

	for i := range snap.Stores {
		if s := &snap.Stores[i]; s.State != cluster.Up {
			all.of(s.ID, s.Address)
		}
	}

	for _, host := range hosts {
		all.of(host.ID, host.Address)
	}

	delete(all, 0) // a node that never was a store

	var list []storeHistory
	for _, id := range slices.Sorted(maps.Keys(all)) {
		all[id].setState(snap.Store(id), hosts)
		list = append(list, *all[id])
	}

	return list
}

// addOperations adds what only the commands tell: who removed a store by force, and who began and
// who cancelled the scale-in of a store that is Up again.
func (h histories) addOperations(snap *cluster.Snapshot, operations []record.Operation) {
	lastScaleIn := make(map[cluster.StoreID]record.Operation)
	for _, o := range operations {
		for _, named := range o.Stores {
			now := snap.Store(named.ID)
			up := now != nil && now.State == cluster.Up

			switch {
			case o.Verb == decommission.VerbScaleIn:
				lastScaleIn[named.ID] = o
			case o.Verb == decommission.VerbCancelOffline && up:
				begun := lastScaleIn[named.ID]
				h[named.ID] = &storeHistory{
					Store:   named,
					Begun:   begun.Began,
					BegunBy: begun.Actor,
					Ended:   o.Began,
					EndedBy: o.Actor,
				}
			case o.Verb == decommission.VerbForceRemove && !up:
				s := h.of(named.ID, named.Address)
				s.Begun, s.BegunBy = cmp.Or(s.Begun, o.Began), cmp.Or(s.BegunBy, o.Actor)
			}
		}
	}
}

// setState says how far the store has come. now is PD's record of it; nil if PD has none.
func (s *storeHistory) setState(now *cluster.Store, hosts record.Hosts) {
	host := hosts.Of(s.ID)

	switch {
	case now != nil && now.State == cluster.Up:
		s.State = historyUpAgain
	case now != nil && now.State == cluster.Offline:
		s.State = cluster.StateOffline
	case host.Clean && (now == nil || hosts.CleanOf(now)):
		s.State = historyRemoved
		s.Ended, s.EndedBy = host.Since, host.Actor
	case host.Destroyed:
		s.State = historyDestroyed
		s.Ended, s.EndedBy = host.Since, host.Actor
	case host.ID != 0:
		s.State = historyNotClean
	case now != nil:
		s.State = cluster.StateTombstone
	default:
		s.State = historyNotInPD
	}
}
