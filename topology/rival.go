package topology

import "ebb/pdclient/cluster"

// IsRival reports whether other, which has the address of self, may own the files there. A Tombstone store does not,
// nor does a destroyed one that is known to be older than self, such as the old store of a rebuild. A destroyed
// successor does: its files are still in the directories. If self is nil, the order is unknown.
func IsRival(other, self *cluster.Store) bool {
	switch {
	case other.Gone():
		return false
	case self == nil:
		return true
	case other.ID == self.ID:
		return false
	}

	// A store without a recorded heartbeat can be the newer one.
	isOrderKnown := !hasReleasedAddress(self) || !other.LastHeartbeat.IsZero()

	return !isOrderKnown || compareRecency(*other, *self) >= 0
}
