package placement

import "ebb/internal/cluster"

// Filter is one of the tests by which PD keeps a store from getting a peer.
type Filter uint

// The filters in the order in which PD applies them (ReplicaStrategy.SelectStoreToAdd,
// PD 5.0 to master). Those from Disconnected on are temporary: PD looks at them last,
// among the best locations only, and waits for such a store instead of taking one at a
// worse location.
const (
	HasPeer Filter = iota
	LowSpace
	SpecialUse
	Removed
	Removing
	Down
	Isolation
	LabelConstraint
	// BestLocation is PD's choice among the stores that pass the filters above.
	BestLocation
	Disconnected
	Busy
	Snapshots
	PendingPeers
	filterCount
)

var filterNames = [filterCount]string{
	"has-peer", "low-space", "special-use", "removed", "removing", "down",
	"isolation", "label-constraint", "best-location",
	"disconnected", "busy", "snapshots", "pending-peers",
}

func (f Filter) String() string { return filterNames[f] }

// MarshalText writes the filter by name.
func (f Filter) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// filters is a set of them.
type filters uint32

const temporary = ^filters(1<<Disconnected - 1)

// gone are the filters of a store that keeps none of its peers.
const gone = filters(1<<Removed | 1<<Removing | 1<<Down)

func (set filters) has(f Filter) bool  { return set&(1<<f) != 0 }
func (set *filters) add(f Filter)      { *set |= 1 << f }
func (set filters) permanent() filters { return set &^ temporary }

func (set filters) list() (list []Filter) {
	for f := range filterCount {
		if set.has(f) {
			list = append(list, f)
		}
	}

	return list
}

// verdict is what the filters say of one store: which reject it, and which go by
// something that PD did not show.
type verdict struct{ fails, unknown filters }

func (v *verdict) mark(f Filter, rejects cluster.Answer) {
	switch rejects {
	case cluster.Yes:
		v.fails.add(f)
	case cluster.CannotTell:
		v.unknown.add(f)
	}
}

// judgeStore applies the filters that are about the store alone, all but the add-peer
// limit: nothing shows how much of it is used up, and it lets more pass every second.
func judgeStore(snap *cluster.Snapshot, s *cluster.Store, leaving bool) verdict {
	var v verdict
	v.mark(Removed, answer(s.State == cluster.Tombstone))
	v.mark(Removing, answer(leaving || s.State == cluster.Offline))
	v.mark(SpecialUse, answer(s.SpecialUse()))
	v.mark(Down, down(snap, s))
	v.mark(Disconnected, disconnected(snap, s))
	v.mark(Busy, answer(s.IsBusy))
	v.mark(LowSpace, s.LowSpace(snap.Schedule))
	v.mark(Snapshots, snapshots(snap.Schedule, s))
	v.mark(PendingPeers, pendingPeers(snap, s))

	return v
}

func answer(yes bool) cluster.Answer {
	if yes {
		return cluster.Yes
	}

	return cluster.No
}

// disconnected goes by PD's own word for an Up store. PD never calls an Offline one
// Disconnected; there the age of its last heartbeat tells.
func disconnected(snap *cluster.Snapshot, s *cluster.Store) cluster.Answer {
	switch {
	case s.Disconnected() || s.LastHeartbeat.IsZero(): // PD counts from 1970
		return cluster.Yes
	case s.StateName == cluster.StateUp:
		return cluster.No
	}

	age, ok := s.HeartbeatAge(snap.ReadAt)
	if !ok {
		return cluster.CannotTell
	}

	return answer(age > cluster.DisconnectedAfter)
}

// down says whether the store has been silent for longer than max-store-down-time.
func down(snap *cluster.Snapshot, s *cluster.Store) cluster.Answer {
	switch {
	case s.StateName == cluster.StateDown || s.LastHeartbeat.IsZero():
		return cluster.Yes
	case s.State == cluster.Up && s.StateName != "":
		return cluster.No
	}

	age, ok := s.HeartbeatAge(snap.ReadAt)
	if !ok || snap.Schedule == nil {
		return cluster.CannotTell
	}

	return answer(age > snap.Schedule.MaxStoreDownTime)
}

func snapshots(conf *cluster.ScheduleConfig, s *cluster.Store) cluster.Answer {
	most := max(s.SendingSnapCount, s.ReceivingSnapCount)
	switch {
	case most == 0:
		return cluster.No
	case conf == nil:
		return cluster.CannotTell
	}

	return answer(most > conf.MaxSnapshotCount)
}

// pendingPeers goes by a count that PD shows since 8.5; older versions keep it to themselves.
func pendingPeers(snap *cluster.Snapshot, s *cluster.Store) cluster.Answer {
	if snap.Schedule == nil {
		return cluster.CannotTell
	}

	most := snap.Schedule.MaxPendingPeerCount

	return answer(most > 0 && s.PendingPeerCount > most)
}
