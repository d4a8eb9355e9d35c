package limits

import (
	"maps"
	"slices"

	"ebb/internal/x/lists"
)

// difference is the work of one round.
type difference struct {
	// toLift are the entries of the undo record that are not desired. Their limits may have expired already.
	toLift []Written
	// toSet are the new entries for the limits that PD lacks, or that have to be changed or renewed.
	toSet []Written
	// isRecordOutdated is set if the record has wishes that have ended, or lacks those of this process.
	isRecordOutdated bool
}

func (d difference) isEmpty() bool {
	return len(d.toLift) == 0 && len(d.toSet) == 0 && !d.isRecordOutdated
}

// diff compares the desired limits with the limits in PD. Unless maySet is true, the result sets no limit.
func (c *Controller) diff(s *State, maySet bool) difference {
	if s.cluster.Snapshot == nil {
		return difference{}
	}

	d := difference{
		toLift:           lists.Without(s.Written, func(w Written) bool { return s.isDesired(w.Key) }),
		isRecordOutdated: c.isRecordOutdated(s),
	}

	for _, want := range s.desired {
		have := s.findInForce(want.Key)

		switch {
		case have != nil && have.IsLowered() && !want.IsLowered():
			// Only lifting a cordon refreshes its token bucket, without which a raised limit has no effect.
			d.toLift = append(d.toLift, *s.findWritten(want.Key))
		case maySet && c.canSet(s, want) && s.needsWrite(have, want):
			d.toSet = append(d.toSet, newEntry(have, want))
		}
	}

	return d
}

// canSet reports whether this process is allowed to set a desired limit.
func (c *Controller) canSet(s *State, l Limit) bool {
	if l.IsLowered() {
		return true
	}

	// The record can be forged, so a process raises a limit only for the wish in its own memory.
	return c.own.Speed != nil && s.Speed() == c.own.Speed
}

// isRecordOutdated reports whether the stored record has pauses of removed stores, or the wrong processes.
func (c *Controller) isRecordOutdated(s *State) bool {
	if s.Err != nil {
		return false
	}

	for id := range s.Pauses {
		if s.cluster.Store(id).Gone() {
			return true
		}
	}

	return !isSameProcesses(s.Processes, c.record.Processes)
}

// newEntry returns the undo record for replacing have, which may be nil, with want.
func newEntry(have *Written, want Limit) Written {
	w := Written{Limit: want, Unconfirmed: true}
	if have != nil {
		w.Replaces = have.Rate
	}

	return w
}

// needsWrite reports whether want has to be sent to PD. have is nil if PD has no limit of ebb for that key.
func (s *State) needsWrite(have *Written, want Limit) bool {
	if have == nil || have.Unconfirmed {
		return true
	}

	return have.Rate != want.Rate || have.Cause != want.Cause || s.needsRenewal(have.Limit, want)
}

// needsRenewal reports whether a limit has the wrong TTL. Nobody renews a pause without a process, so its TTL has
// to be exact.
func (s *State) needsRenewal(have, want Limit) bool {
	if want.Cause == Paused && !s.IsFollowed(want.Store) {
		return !have.Until.Equal(want.Until)
	}

	return have.Until.Sub(want.Until).Abs() >= RenewAfter
}

// isSameProcesses reports whether two lists have the same wishes, in any order.
func isSameProcesses(a, b []ProcessWishes) bool {
	for _, process := range a {
		if !slices.ContainsFunc(b, process.isEqual) {
			return false
		}
	}

	return len(a) == len(b)
}

func (r ProcessWishes) isEqual(other ProcessWishes) bool {
	return r.ID == other.ID &&
		slices.Equal(r.Stores, other.Stores) &&
		slices.Equal(r.Cordoned, other.Cordoned) &&
		isSameSpeed(valueOrZero(r.Speed), valueOrZero(other.Speed))
}

func isSameSpeed(a, b Speed) bool {
	return a.Speed == b.Speed && a.Until.Equal(b.Until) && a.Restoring == b.Restoring && maps.Equal(a.AddPeer, b.AddPeer)
}

// valueOrZero returns *p, or the zero value if p is nil.
func valueOrZero[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}

	return *p
}
