package cluster

import (
	"fmt"
	"slices"
	"time"
)

// Ability is a part that a store plays for its Regions.
type Ability uint8

// The abilities.
const (
	Vote    Ability = 1 << iota // its vote counts for a majority
	Receive                     // it can take new replicas
	Lead                        // it can lead Regions
)

// Condition is something that is wrong with a store. It goes by fresh evidence only: the scores
// that TiKV reports fall for minutes after all is well again, and those of a dead store stay as
// they were.
type Condition struct {
	// Bars are the abilities that it takes from the store.
	Bars Ability
	has  func(*Snapshot, *Store) bool
}

// The conditions.
var (
	// Unheard stores have sent no heartbeat to this PD leader yet.
	Unheard = Condition{Vote | Receive | Lead, func(_ *Snapshot, s *Store) bool {
		return s.Unheard()
	}}
	// Silent stores have stopped sending heartbeats.
	Silent = Condition{Vote | Receive | Lead, func(snap *Snapshot, s *Store) bool {
		return !s.Unheard() && !s.beats(snap.ReadAt)
	}}
	// Hanging stores send heartbeats, but their disk does not write.
	Hanging = Condition{Vote | Receive | Lead, func(snap *Snapshot, s *Store) bool {
		return s.Hangs && s.beats(snap.ReadAt)
	}}
	// CutOff stores send heartbeats, but most other stores do not reach them.
	CutOff = Condition{Vote | Receive | Lead, func(snap *Snapshot, s *Store) bool {
		return s.cutOff(snap.Stores, snap.ReadAt)
	}}
	// Full stores are low on space, by PD's low-space-ratio.
	Full = Condition{Receive, func(snap *Snapshot, s *Store) bool {
		return s.beats(snap.ReadAt) && s.LowSpace(snap.Schedule) == Yes
	}}
	// Busy stores have more to do than they can; see Snapshot.Load.
	Busy = Condition{Receive, func(snap *Snapshot, s *Store) bool {
		return s.beats(snap.ReadAt) && len(snap.Load(s)) > 0
	}}
	// Evicted stores are in PD's evict-leader scheduler.
	Evicted = Condition{Lead, func(snap *Snapshot, s *Store) bool {
		return slices.Contains(snap.EvictLeader, s.ID)
	}}

	allConditions = []Condition{Unheard, Silent, Hanging, CutOff, Full, Busy, Evicted}
)

// Has reports whether a store has a condition. One that is gone has none.
func (s *Snapshot) Has(store *Store, c Condition) bool { return !store.Gone() && c.has(s, store) }

// Can reports whether a store is there, and no condition takes an ability from it.
func (s *Snapshot) Can(store *Store, a Ability) bool {
	if store.Gone() || store.PhysicallyDestroyed {
		return false
	}

	return !slices.ContainsFunc(allConditions, func(c Condition) bool {
		return c.Bars&a != 0 && c.has(s, store)
	})
}

// Load returns the signs that a store is busy, in PD's words.
func (s *Snapshot) Load(store *Store) []string {
	var signs []string
	if store.IsBusy {
		signs = append(signs, "is_busy")
	}

	if store.Slow() {
		signs = append(signs, fmt.Sprintf("slow_score %d", store.SlowScore))
	}

	if s.Schedule == nil {
		return signs
	}

	snapshots := max(store.ReceivingSnapCount, store.SendingSnapCount)
	if most := s.Schedule.MaxSnapshotCount; snapshots > most {
		signs = append(signs, fmt.Sprintf("%d snapshots (max-snapshot-count %d)", snapshots, most))
	}

	if most := s.Schedule.MaxPendingPeerCount; most > 0 && store.PendingPeerCount > most {
		signs = append(signs, fmt.Sprintf("%d pending peers (max-pending-peer-count %d)", store.PendingPeerCount, most))
	}

	return signs
}

const (
	// SlowStoreScore is the slow score (1 to 100) at which a store counts as slow, and at
	// which the evict-slow-store scheduler of PD acts.
	SlowStoreScore = 80
	// SlowLatency is the latency of a write from which on the slow score rises.
	SlowLatency = 200 * time.Millisecond
	// unreachableScore is the network slow score (1 to 100) of a store that does not answer.
	// The score falls with the first good answer.
	unreachableScore = 100
	// settled is the time after which the scores of the others are about this run of a store.
	settled = 2 * time.Minute
)

// Votes reports whether the store takes part in majorities: it is Live, and can write.
func (s *Store) Votes(now time.Time) bool { return s.Live(now) && !s.Hangs }

// Slow reports whether writes take too long now.
func (s *Store) Slow() bool {
	return s.SlowScore >= SlowStoreScore && (s.WriteLatency == nil || *s.WriteLatency >= SlowLatency)
}

// CanHang reports whether PD shows of the store what it shows while a disk hangs. More load than
// a disk can take looks the same.
func (s *Store) CanHang(now time.Time) bool {
	return s.Engine() == TiKV && s.Live(now) && s.Slow() && s.WriteLatency != nil
}

// misses reports whether a store gets no answers from another. The scores for a store that has
// just started are from before, unless it misses the others too.
func (s *Store) misses(other *Store) bool {
	if s == nil || other == nil || len(s.NetworkSlowScore) == 0 || s.NetworkSlowScore[other.ID] < unreachableScore {
		return false
	}

	return s.LastHeartbeat.Sub(other.StartTime) > settled || other.NetworkSlowScore[s.ID] >= unreachableScore
}

// connected reports whether messages between two live stores arrive. A store that is cut off
// misses all others, so only pairs count: the side with the majority goes on.
func (m Stores) connected(a, b StoreID) bool {
	return a == b || !m[a].misses(m[b]) && !m[b].misses(m[a])
}

// cutOff reports whether a live store does not reach most of the other TiKV stores. Verdicts
// about majorities go by pairs of stores; this is for saying which store is to blame.
func (s *Store) cutOff(all []Store, now time.Time) bool {
	missed := func(other *Store) bool { return s.misses(other) || other.misses(s) }
	if len(StoresThat(all, missed)) == 0 || !s.Live(now) {
		return false
	}

	others := StoresThat(all, func(other *Store) bool {
		return other.ID != s.ID && other.Engine() == TiKV && other.Live(now)
	})

	total := len(others)

	return 2*len(slices.DeleteFunc(others, missed)) < total
}

// With returns the stores that have a condition.
func (s *Snapshot) With(c Condition) []*Store {
	return StoresThat(s.Stores, func(store *Store) bool { return s.Has(store, c) })
}
