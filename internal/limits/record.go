// Package throttle slows down a scale-in by lowering store limits.
//
// A pause, a closed maintenance window and a rate cap lower the remove-peer limit of the leaving store.
// A cordon lowers the add-peer limit of a store that should receive no Regions. PD applies the same limits to
// the repair of Regions (ExceedStoreLimit in pkg/schedule/operator/operator_controller.go, 8.5.7), so
// every lowered limit has a TTL, and is lifted while a repair is needed.
//
// PD does not show a limit with a TTL, so the [Record] in ebb's state storage lists them. The record also
// has the settings. They are not part of a job's spec, because they also apply to a scale-in that tiup has
// started, and because changing them needs no approval: at most, PD returns to its own speed.
package limits

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"ebb/internal/diagnose"
	"ebb/internal/state"
	"ebb/internal/window"
	"ebb/pdclient/cluster"
)

const key = state.Prefix + "throttle"

// Record has the settings of all scale-ins, and the limits that are lowered. The zero value has none.
type Record struct {
	Settings map[cluster.StoreID]Settings `json:"settings,omitempty"`
	// Lowered is written before PD is changed, and so is the undo record of a limit without a TTL.
	Lowered []Limit `json:"lowered,omitempty"`
}

// Settings specify when and how fast the Regions of one store may leave. The zero value leaves that to PD.
type Settings struct {
	Pause  *Pause         `json:"pause,omitempty"`
	Window *window.Window `json:"window,omitempty"`
	// Rate is the maximum number of Regions that leave the store per minute; 0 means no cap. PD counts a
	// Region of up to 20 MiB as 0.2, and a Region of up to 1 MiB as 0 (pkg/core/storelimit/store_limit.go).
	Rate float64 `json:"rate,omitempty"`
	// AcceptsPermanent is set if the user has accepted [RiskPermanent].
	AcceptsPermanent bool `json:"accepts_permanent,omitempty"`
}

// MinRate is the lowest rate cap. A slower scale-in could not be distinguished from a stalled one.
const MinRate = 1

// Pause stops a scale-in until a time.
type Pause struct {
	Actor  string    `json:"actor"` // user@host
	Reason string    `json:"reason,omitempty"`
	Until  time.Time `json:"until"`
}

// Cause is why a limit is lowered.
type Cause string

// The causes.
const (
	Paused       Cause = "pause"
	WindowClosed Cause = "window"
	RateCapped   Cause = "rate"
	Cordoned     Cause = "cordon"
)

// Limit is one lowered store limit.
type Limit struct {
	Store cluster.StoreID   `json:"store_id"`
	Type  cluster.LimitType `json:"type"`
	// Rate is in peers a minute.
	Rate  float64 `json:"rate"`
	Cause Cause   `json:"cause"`
	// Until is when PD drops the limit. It is zero on a PD without TTLs, and Original is then the rate to restore.
	Until    time.Time `json:"until,omitzero"`
	Original float64   `json:"original,omitempty"`
	// Owner identifies the job or the process that renews the limit. It is empty if none does.
	Owner string `json:"owner,omitempty"`
	// Unconfirmed is set until PD has accepted the limit.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Replaces is the rate of an earlier permanent limit, which PD may still have while this one is Unconfirmed.
	Replaces float64 `json:"replaces,omitempty"`
}

// Stopped is the rate that stops a migration. PD's API rejects 0, and PD itself takes it for unlimited.
// A few Regions still leave: those in flight, and those that the token bucket has room for.
const Stopped = 0.001

// IsPermanent reports whether the limit has no TTL.
func (l Limit) IsPermanent() bool { return l.Until.IsZero() }

// isInForce reports whether a permanent limit is the reason for the rate that PD reports. Otherwise another tool
// has changed the rate since.
func (l Limit) isInForce(rate float64) bool {
	return rate == l.Rate || l.Unconfirmed && rate == l.Replaces
}

func (l Limit) isSame(other Limit) bool { return l.Store == other.Store && l.Type == other.Type }

// Validate implements [state.Value].
func (r *Record) Validate(id string) error {
	if id != "" {
		return state.ErrKeyMismatch
	}

	for store, s := range r.Settings {
		if s.Rate != 0 && (s.Rate < MinRate || s.Rate > cluster.LimitUnlimited) {
			return fmt.Errorf("invalid rate %v for store %d", s.Rate, store)
		}
	}

	for _, l := range r.Lowered {
		if l.Type != cluster.AddPeer && l.Type != cluster.RemovePeer || l.Rate <= 0 || l.IsPermanent() && l.Original <= 0 {
			return fmt.Errorf("invalid limit for store %d", l.Store)
		}
	}

	return nil
}

// Read returns the record without the pauses and limits that have expired. It is empty after an error.
func Read(ctx context.Context, keys state.Keys, now time.Time) (*Record, error) {
	r := new(Record)
	err := state.Read(ctx, keys, key, func(_ string, stored Record) { *r = stored })
	r.expire(now)

	return r, err
}

func (r *Record) expire(now time.Time) {
	r.Lowered = slices.DeleteFunc(r.Lowered, func(l Limit) bool { return !l.IsPermanent() && !l.Until.After(now) })

	for id, s := range r.Settings {
		if s.Pause != nil && !s.Pause.Until.After(now) {
			s.Pause = nil
			r.Settings[id] = s
		}
	}

	maps.DeleteFunc(r.Settings, func(_ cluster.StoreID, s Settings) bool {
		return s.Pause == nil && s.Window == nil && s.Rate == 0
	})
}

// Update calls edit for the record, whose Settings are not nil, and stores the result with compare-and-swap.
// edit can be called several times. An invalid record counts as empty.
func Update(ctx context.Context, keys state.Keys, now time.Time, edit func(*Record)) error {
	return state.Update(ctx, keys, key, func(r *Record) (*Record, error) {
		if r == nil {
			r = new(Record)
		}

		if r.expire(now); r.Settings == nil {
			r.Settings = make(map[cluster.StoreID]Settings)
		}

		edit(r)

		if r.expire(now); len(r.Settings)+len(r.Lowered) == 0 {
			return nil, nil
		}

		return r, nil
	})
}

// Edit calls edit for the settings of each of the stores. r.Settings must not be nil.
func (r *Record) Edit(stores []cluster.StoreID, edit func(*Settings)) {
	for _, id := range stores {
		s := r.Settings[id]
		edit(&s)
		r.Settings[id] = s
	}
}

// Find returns a lowered limit of a store, or nil. It points into r.
func (r *Record) Find(id cluster.StoreID, t cluster.LimitType) *Limit {
	if i := slices.IndexFunc(r.Lowered, Limit{Store: id, Type: t}.isSame); i >= 0 {
		return &r.Lowered[i]
	}

	return nil
}

// Limit returns the remove-peer limit that the settings require at a time, and false if they require none.
func (s Settings) Limit(id cluster.StoreID, now time.Time) (Limit, bool) {
	l := Limit{Store: id, Type: cluster.RemovePeer, Rate: Stopped}

	switch {
	case s.Pause != nil:
		l.Cause = Paused
	case !s.Window.IsOpen(now):
		l.Cause = WindowClosed
	case s.Rate > 0:
		l.Cause, l.Rate = RateCapped, s.Rate
	}

	return l, l.Cause != ""
}

// DescribeHold returns the reason why no Region may leave at a time, as in "paused by alice@ops until Mon 2026-03-02 18:00".
// It returns "" if Regions may leave.
func (s Settings) DescribeHold(now time.Time) string {
	switch {
	case s.Pause != nil && s.Pause.Reason != "":
		return fmt.Sprintf("paused by %s until %s (%s)", s.Pause.Actor, FormatTime(s.Pause.Until, now), s.Pause.Reason)
	case s.Pause != nil:
		return fmt.Sprintf("paused by %s until %s", s.Pause.Actor, FormatTime(s.Pause.Until, now))
	case !s.Window.IsOpen(now):
		opens, _ := s.Window.Next(now)
		return fmt.Sprintf("paused until its window opens at %s", FormatTime(opens, now))
	}

	return ""
}

// Finish returns when work ends, given the pause and the window.
func (s Settings) Finish(now time.Time, work time.Duration) time.Time {
	if s.Pause != nil {
		now = s.Pause.Until
	}

	return s.Window.Finish(now, work)
}

// FormatTime formats t in the zone of now.
func FormatTime(t, now time.Time) string {
	return t.In(now.Location()).Format("Mon 2006-01-02 15:04 MST")
}

// Holds returns the result of [Settings.DescribeHold] for each store that a lowered limit stops.
func (r *Record) Holds(now time.Time) map[cluster.StoreID]string {
	holds := make(map[cluster.StoreID]string)

	for _, l := range r.Lowered {
		if why := r.Settings[l.Store].DescribeHold(now); why != "" && l.Cause != Cordoned && !l.Unconfirmed {
			holds[l.Store] = why
		}
	}

	return holds
}

// Schedules returns the restrictions of each store, for a diagnosis.
func (r *Record) Schedules(now time.Time) map[cluster.StoreID]diagnose.Schedule {
	schedules, holds := make(map[cluster.StoreID]diagnose.Schedule), r.Holds(now)

	for id, s := range r.Settings {
		schedule := diagnose.Schedule{Hold: holds[id], IsCapped: r.Find(id, cluster.RemovePeer) != nil}
		if s.Window != nil || schedule.Hold != "" {
			schedule.Finish = func(work time.Duration) time.Time { return s.Finish(now, work).In(now.Location()) }
		}

		schedules[id] = schedule
	}

	return schedules
}

// ConfiguredLimits returns a copy of PD's limits, with the original rate in place of each permanent limit.
func (r *Record) ConfiguredLimits(limits cluster.StoreLimits) cluster.StoreLimits {
	limits = maps.Clone(limits)

	for _, l := range r.Lowered {
		limit, ok := limits[l.Store]

		switch {
		case !ok || !l.IsPermanent() || !l.isInForce(limit.Rate(l.Type)):
			continue
		case l.Type == cluster.AddPeer:
			limit.AddPeer = l.Original
		default:
			limit.RemovePeer = l.Original
		}

		limits[l.Store] = limit
	}

	return limits
}

// EffectiveLimits returns a copy of PD's limits with the rate caps and the cordons applied. A store that is
// held keeps the limit that it has afterwards, so that a forecast measures the work that remains. So does
// a cordoned store, because it is opened for the Regions that need it.
func (r *Record) EffectiveLimits(limits cluster.StoreLimits) cluster.StoreLimits {
	if limits == nil { // they could not be read
		return nil
	}

	limits = maps.Clone(limits)

	for _, l := range r.Lowered {
		limit := limits[l.Store]

		switch capped := r.Settings[l.Store].Rate; {
		case l.Type == cluster.AddPeer:
			limit.AddPeer, limit.LastResort = cmp.Or(l.Original, limit.AddPeer), true
		case capped > 0:
			limit.RemovePeer = capped
		case l.IsPermanent() && r.Settings[l.Store] != Settings{}: // else it is left over, and has to be diagnosed
			limit.RemovePeer = l.Original
		}

		limits[l.Store] = limit
	}

	return limits
}
