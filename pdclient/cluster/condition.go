package cluster

import (
	"fmt"
	"slices"
	"time"
)

// Ability is a bit set of the roles that a store can perform for its Regions.
type Ability uint8

// The abilities.
const (
	Vote    Ability = 1 << iota // its vote counts for a majority
	Receive                     // it can take new replicas
	Lead                        // it can lead Regions
)

// Condition is an abnormal state of a store. Conditions rely on current evidence, not on TiKV's scores
// alone: those take minutes to fall after a recovery, and freeze when a store dies.
type Condition struct {
	// Bars are the abilities that a store with this condition lacks.
	Bars Ability
	has  func(s *Store, now time.Time, snap *Snapshot) bool
}

// The conditions.
var (
	// Unheard stores have sent no heartbeat to this PD leader yet.
	Unheard = Condition{Vote | Receive | Lead, func(s *Store, _ time.Time, _ *Snapshot) bool { return s.Unheard() }}
	// Silent is the condition of [Store.Silent]. Each such store is either Dead or Unconfirmed.
	Silent = Condition{Vote | Receive | Lead, func(s *Store, now time.Time, _ *Snapshot) bool { return s.Silent(now) }}
	// Dead is the condition of [Store.Dead].
	Dead = Condition{Silent.Bars, func(s *Store, now time.Time, _ *Snapshot) bool { return s.Dead(now) }}
	// Unconfirmed stores are Silent, but may be serving. Their votes count neither as live nor as lost.
	Unconfirmed = Condition{Silent.Bars, func(s *Store, now time.Time, _ *Snapshot) bool { return s.isUnconfirmed(now) }}
	// Hanging stores send heartbeats, but their disk does not write.
	Hanging = Condition{Vote | Receive | Lead, func(s *Store, now time.Time, _ *Snapshot) bool {
		return s.Hangs && s.HasRecentHeartbeat(now)
	}}
	// MayHang stores are either overloaded or Hanging. They are not known to lack an ability, but their votes
	// count neither as live nor as lost.
	MayHang = Condition{0, func(s *Store, now time.Time, _ *Snapshot) bool {
		return s.mayHang(now)
	}}
	// CutOff stores send heartbeats, but most other stores do not reach them.
	CutOff = Condition{Vote | Receive | Lead, (*Store).isCutOff}
	// Full stores are low on space, by PD's low-space-ratio.
	Full = Condition{Receive, func(s *Store, now time.Time, snap *Snapshot) bool {
		return s.HasRecentHeartbeat(now) && s.LowSpace(snap.Schedule) == Yes
	}}
	// Busy stores are overloaded, or are catching up after a restart; see Snapshot.OverloadIndicators.
	Busy = Condition{Receive, func(s *Store, now time.Time, snap *Snapshot) bool {
		return s.HasRecentHeartbeat(now) && len(snap.OverloadIndicators(s)) > 0
	}}
	// Evicted stores are in PD's evict-leader scheduler.
	Evicted = Condition{Lead, func(s *Store, _ time.Time, snap *Snapshot) bool {
		return slices.Contains(snap.EvictLeader, s.ID)
	}}

	allConditions = []Condition{Unheard, Silent, Hanging, CutOff, Full, Busy, Evicted}
)

// Has reports whether a store has a condition. One that is gone has none.
func (s *Snapshot) Has(store *Store, c Condition) bool {
	return !store.Gone() && c.has(store, s.ReadAt, s)
}

// With returns the stores that have a condition.
func (s *Snapshot) With(c Condition) []*Store {
	return FilterStores(s.Stores, func(store *Store) bool { return s.Has(store, c) })
}

// AreDead reports whether ids is not empty, and each is a Dead store.
func (s *Snapshot) AreDead(ids []StoreID) bool {
	return len(ids) > 0 && !slices.ContainsFunc(ids, func(id StoreID) bool { return !s.Has(s.Store(id), Dead) })
}

// Can reports whether a store is neither gone nor destroyed, and no condition bars the ability.
func (s *Snapshot) Can(store *Store, a Ability) bool { return store.can(a, s.ReadAt, s) }

func (s *Store) can(a Ability, now time.Time, snap *Snapshot) bool {
	if s.Gone() || s.PhysicallyDestroyed {
		return false
	}

	return !slices.ContainsFunc(allConditions, func(c Condition) bool { return c.Bars&a != 0 && c.has(s, now, snap) })
}

// emptySnapshot disables the conditions that depend on the rest of the cluster.
var emptySnapshot Snapshot

// canVote is Can(Vote) without the network check, which the quorum rule does itself for each pair of stores:
// see connected.
func (s *Store) canVote(now time.Time) bool { return s.can(Vote, now, &emptySnapshot) }

// isUnconfirmed reports whether s has the condition Unconfirmed. s can be nil.
func (s *Store) isUnconfirmed(now time.Time) bool { return s.Silent(now) && !s.Dead(now) }

// mayHang reports whether s has the condition MayHang. s can be nil.
func (s *Store) mayHang(now time.Time) bool { return s != nil && s.MayHang && s.Live(now) }

// OverloadIndicators returns the indicators of overload on a store, named as in PD.
func (s *Snapshot) OverloadIndicators(store *Store) (signs []string) {
	if store.IsBusy {
		signs = append(signs, "is_busy")
	}

	if store.Slow() {
		signs = append(signs, fmt.Sprintf("slow_score %d", store.SlowScore))
	}

	if s.Schedule.TooManySnapshots(store) {
		signs = append(signs, fmt.Sprintf("%d snapshots (max-snapshot-count %d)",
			max(store.ReceivingSnapCount, store.SendingSnapCount), s.Schedule.MaxSnapshotCount))
	}

	if s.Schedule.TooManyPendingPeers(store) {
		signs = append(signs, fmt.Sprintf("%d pending peers (max-pending-peer-count %d)",
			store.PendingPeerCount, s.Schedule.MaxPendingPeerCount))
	}

	return signs
}

// TooManySnapshots reports whether PD sends the store no Region until it has fewer snapshots.
func (c *ScheduleConfig) TooManySnapshots(s *Store) bool {
	return c != nil && max(s.ReceivingSnapCount, s.SendingSnapCount) > c.MaxSnapshotCount
}

// TooManyPendingPeers is TooManySnapshots for pending peers, which PD shows since 8.5.
func (c *ScheduleConfig) TooManyPendingPeers(s *Store) bool {
	return c != nil && c.MaxPendingPeerCount > 0 && s.PendingPeerCount > c.MaxPendingPeerCount
}

const (
	// SlowStoreScore is the slow score (1 to 100) at which a store counts as slow, and at
	// which the evict-slow-store scheduler of PD acts.
	SlowStoreScore = 80
	// SlowLatency is the latency of a write from which on the slow score rises.
	SlowLatency = 200 * time.Millisecond
	// unreachableScore is the network slow score (1 to 100) of a store that does not respond. The score
	// falls with the first timely response.
	unreachableScore = 100
	// scoreSettleTime is how long after a store's start the scores of other stores may still refer to its previous
	// process.
	scoreSettleTime = 2 * time.Minute
)

// Slow reports whether writes take too long now.
func (s *Store) Slow() bool {
	return s.SlowScore >= SlowStoreScore && (s.WriteLatency == nil || *s.WriteLatency >= SlowLatency)
}

// CanHang reports whether the store's metrics are consistent with a hung disk. An overloaded disk looks
// the same. Since 6.6, PD has no latency for a store whose probes never end.
func (s *Store) CanHang(now time.Time) bool {
	return s.Engine() == TiKV && s.Live(now) && s.Slow() && (s.WriteLatency != nil || ParseRelease(s.Version).AtLeast(6, 6))
}

// hasLostContact reports whether s gets no responses from other. If other has just started, the score may be
// stale, so it counts only if other cannot reach s either.
func (s *Store) hasLostContact(other *Store) bool {
	if s == nil || other == nil || s.NetworkSlowScore[other.ID] < unreachableScore {
		return false
	}

	return s.LastHeartbeat.Sub(other.StartTime) > scoreSettleTime || other.NetworkSlowScore[s.ID] >= unreachableScore
}

// isConnected reports whether two live stores can reach each other. An isolated store reports all others as
// unreachable, so connectivity is evaluated per pair: the majority side of a partition remains available.
func (m Stores) isConnected(a, b StoreID) bool {
	return a == b || !m[a].hasLostContact(m[b]) && !m[b].hasLostContact(m[a])
}

// isCutOff reports whether a live store cannot reach most of the other TiKV stores. It only identifies the
// faulty store; quorum verdicts use connected.
func (s *Store) isCutOff(now time.Time, snap *Snapshot) bool {
	missed := FilterStores(snap.Stores, func(other *Store) bool { return s.hasLostContact(other) || other.hasLostContact(s) })
	if len(missed) == 0 || !s.Live(now) {
		return false
	}

	others := FilterStores(snap.Stores, func(other *Store) bool {
		return other.ID != s.ID && other.Engine() == TiKV && other.Live(now)
	})

	total := len(others)

	return 2*len(slices.DeleteFunc(others, func(other *Store) bool { return slices.Contains(missed, other) })) < total
}
