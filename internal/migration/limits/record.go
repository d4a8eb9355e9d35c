package limits

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const recordKey = state.Prefix + "limits"

// Record has all wishes, and the undo record of the limits. The zero value has none. Anyone who can write to PD can
// forge it, so a stored wish can make ebb lower a limit, but never raise one.
type Record struct {
	// Pauses are not part of a job's spec, because they also apply to a scale-in that tiup has started, and because
	// changing them needs no approval.
	Pauses map[cluster.StoreID]*Pause `json:"pauses,omitempty"`
	// Processes are the wishes of running processes.
	Processes []ProcessWishes `json:"processes,omitempty"`
	// Starting has the stores that are about to be set Offline, each with the time until which it gets no limit.
	Starting map[cluster.StoreID]time.Time `json:"starting,omitempty"`
	// Written are the limits that PD can have. An entry is added before PD is changed, and is deleted when the
	// configured limit has taken effect again.
	Written []Written `json:"written,omitempty"`

	// IsInvalid is set if the stored record is damaged or from a newer ebb. The other fields are then empty.
	IsInvalid bool `json:"-"`
}

// Pause stops a scale-in until a time.
type Pause struct {
	Actor  string    `json:"actor"` // user@host
	Reason string    `json:"reason,omitempty"`
	Until  time.Time `json:"until"`
}

// Describe returns a clause such as "paused by alice@ops until Mon 2026-03-02 18:00", in the zone of now. It returns ""
// if p is nil.
func (p *Pause) Describe(now time.Time) string {
	if p == nil {
		return ""
	}

	text := fmt.Sprintf("paused by %s until %s", p.Actor, FormatTime(p.Until, now))
	if p.Reason != "" {
		text += " (" + p.Reason + ")"
	}

	return text
}

// ProcessWishes has the wishes of one process. They end with it.
type ProcessWishes struct {
	// ID identifies the process in the audit log, which shows whether the process is running.
	ID    string `json:"id"`
	Actor string `json:"actor"` // user@host
	// Stores are the leaving and queued stores of the process. It renews their pauses.
	Stores []cluster.StoreID `json:"stores,omitempty"`
	// Cordoned are the stores that should receive no Regions; see [Cordon].
	Cordoned []cluster.StoreID `json:"cordoned,omitempty"`
	// Speed is nil unless the process tunes.
	Speed *Speed `json:"speed,omitempty"`
}

// IsCordonedFor reports whether the process that runs the scale-in of a store has requested a cordon.
func (r *Record) IsCordonedFor(id cluster.StoreID) bool {
	return slices.ContainsFunc(r.Processes, func(process ProcessWishes) bool {
		return len(process.Cordoned) > 0 && slices.Contains(process.Stores, id)
	})
}

// Withdraw ends the pauses of stores, and takes them out of the processes that follow them.
func (r *Record) Withdraw(ids []cluster.StoreID) {
	r.SetPause(ids, nil)

	for i, process := range r.Processes {
		isWithdrawn := func(id cluster.StoreID) bool { return slices.Contains(ids, id) && slices.Contains(process.Stores, id) }
		r.Processes[i].Stores = lists.Without(process.Stores, isWithdrawn)
		r.Processes[i].Cordoned = lists.Without(process.Cordoned, isWithdrawn)
	}
}

// Speed is the wish to raise store limits. Only one process at a time has it.
type Speed struct {
	// ID identifies the process.
	ID    string    `json:"id"`
	Actor string    `json:"actor"` // user@host
	Since time.Time `json:"since"`
	// Until is when the limits expire unless they are renewed.
	Until time.Time `json:"until"`
	// Speed is the multiple of PD's configured limits, or 0 for no limit.
	Speed float64 `json:"speed"`
	// AddPeer is the add-peer limit of each store, in Regions per minute.
	AddPeer map[cluster.StoreID]float64 `json:"add_peer,omitempty"`
	// Restoring is set once another command has restored the configured limits.
	Restoring bool `json:"restoring,omitempty"`
}

// IsAboveDefault reports whether any limit is raised. A process also stores its speed while that is 1. s may be nil.
func (s *Speed) IsAboveDefault() bool { return s != nil && len(s.AddPeer) > 0 }

// isActive reports whether the wish has neither expired nor been ended. s may be nil.
func (s *Speed) isActive(now time.Time) bool { return s != nil && !s.Restoring && s.Until.After(now) }

// Written is the undo record of one limit.
type Written struct {
	Limit
	// Replaces is the rate of an earlier limit of ebb, which PD may still have while this one is Unconfirmed.
	Replaces float64 `json:"replaces,omitempty"`
	// Unconfirmed is set until PD has accepted the limit.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Nonce is a random number that changes whenever the entry is written. It distinguishes a limit from an equal one that
	// another process has set later.
	Nonce uint32 `json:"nonce,omitempty"`
}

// Validate implements [state.Value].
func (r *Record) Validate(id string) error {
	if id != "" {
		return state.ErrKeyMismatch
	}

	for _, process := range r.Processes {
		if s := process.Speed; s != nil && s.hasNegativeValue() {
			return fmt.Errorf("invalid speed %v with the limits %v", s.Speed, s.AddPeer)
		}
	}

	for _, w := range r.Written {
		if !w.isValid() {
			return fmt.Errorf("invalid limit for store %d", w.Store)
		}
	}

	return nil
}

func (s *Speed) hasNegativeValue() bool {
	for _, rate := range s.AddPeer {
		if rate < 0 {
			return true
		}
	}

	return s.Speed < 0
}

// isValid reports whether ebb could have written the entry.
func (w Written) isValid() bool {
	isKnownType := w.Type == cluster.AddPeer || w.Type == cluster.RemovePeer
	return isKnownType && w.Rate > 0 && slices.Contains(causes, w.Cause) && !w.Until.IsZero()
}

// ReadRecord returns the record without the wishes that have expired. It is empty after an error.
func ReadRecord(ctx context.Context, keys state.Keys, now time.Time) (*Record, error) {
	r := new(Record)

	// If keys cannot report an invalid record, state.Read returns an error for it.
	if reporter, ok := keys.(state.InvalidKeyReporter); ok {
		keys = recordKeys{Keys: keys, reporter: reporter, record: r}
	}

	err := state.Read(ctx, keys, recordKey, func(_ string, stored Record) { *r = stored })
	r.expire(now)

	return r, err
}

// expire deletes the pauses and the entries of Starting that have ended.
func (r *Record) expire(now time.Time) {
	maps.DeleteFunc(r.Pauses, func(_ cluster.StoreID, p *Pause) bool { return p == nil || !p.Until.After(now) })
	maps.DeleteFunc(r.Starting, func(_ cluster.StoreID, until time.Time) bool { return !until.After(now) })
}

// IsEmpty reports whether there is neither a wish nor a limit.
func (r *Record) IsEmpty() bool {
	return len(r.Pauses)+len(r.Processes)+len(r.Starting)+len(r.Written) == 0
}

// updateRecord calls edit for the record, and stores the result with compare-and-swap. edit can be called several times.
// An invalid record counts as empty.
func updateRecord(ctx context.Context, keys state.Keys, now time.Time, edit func(*Record)) error {
	return state.Update(ctx, keys, recordKey, func(r *Record) (*Record, error) {
		if r == nil {
			r = new(Record)
		}

		r.expire(now)
		edit(r)
		r.expire(now)

		if r.IsEmpty() {
			return nil, nil
		}

		return r, nil
	})
}

// SetPause replaces the pauses of stores. A nil pause ends them.
func (r *Record) SetPause(stores []cluster.StoreID, pause *Pause) {
	if r.Pauses == nil {
		r.Pauses = make(map[cluster.StoreID]*Pause)
	}

	for _, id := range stores {
		r.Pauses[id] = pause // expire deletes a nil entry
	}
}

// RestoreSpeed ends the wish of every process to raise limits.
func (r *Record) RestoreSpeed() {
	for _, process := range r.Processes {
		if process.Speed != nil {
			process.Speed.Restoring = true
		}
	}
}

func (r *Record) findWritten(k Key) *Written {
	if i := slices.IndexFunc(r.Written, func(w Written) bool { return w.Key == k }); i >= 0 {
		return &r.Written[i]
	}

	return nil
}

// putWritten adds or replaces the entry of a limit, with a new nonce.
func (r *Record) putWritten(w Written) {
	w.Nonce = rand.Uint32()
	r.Written = append(slices.DeleteFunc(r.Written, func(other Written) bool { return other.Key == w.Key }), w)
}
