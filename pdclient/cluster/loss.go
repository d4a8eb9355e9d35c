package cluster

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"ebb/internal/text/humanize"
)

// LossReason is the reason for a LossVerdict.
type LossReason string

// Reasons of a LossVerdict.
const (
	LossKeepsMajority LossReason = "keeps-majority"
	// LossLearnersOnly: only learners are lost; they have no vote.
	LossLearnersOnly LossReason = "learners-only"
	// LossElects: the leader is lost, and the remaining peers elect another.
	LossElects LossReason = "elects-new-leader"

	LossNoMajority    LossReason = "no-majority"
	LossNoOldMajority LossReason = "no-old-majority" // of a joint configuration
	LossNoNewMajority LossReason = "no-new-majority" // of a joint configuration
	LossOnlyWitnesses LossReason = "only-witnesses"  // votes are left, but no peer with data that can lead

	// LossNoHeartbeat: it depends on stores that have not sent a heartbeat to this PD leader
	// yet.
	LossNoHeartbeat LossReason = "no-heartbeat"
	// LossMayHang: it depends on slow stores whose writes could not be observed.
	LossMayHang LossReason = "may-hang"
	// LossUnconfirmed: it depends on stores that send no heartbeats, but may be serving.
	LossUnconfirmed LossReason = "stores-unconfirmed"
	// LossLeaderGone: a majority seems to be left, but the Region has no leader on a live
	// store that is not lost. So the record of the Region in PD can be outdated.
	LossLeaderGone LossReason = "leader-gone"
	// LossNotReported: this PD leader has the Region from the one before, without its down
	// peers, and no report of its own.
	LossNotReported LossReason = "not-reported"
	// LossMalformed: the record of the Region in PD is invalid.
	LossMalformed LossReason = "malformed"
)

// LossVerdict reports whether a Region survives the permanent loss of some stores.
type LossVerdict struct {
	Safe   Ternary    `json:"safe"`
	Reason LossReason `json:"reason"`
	Joint  bool       `json:"joint,omitempty"`
	// Old and New count the votes that are certainly left in each half. They are equal if
	// the Region is not in a joint state.
	Old QuorumReport `json:"old"`
	New QuorumReport `json:"new"`
	// LastTiFlash is set if the Region also loses its last live TiFlash replica. The Region
	// survives, but queries on TiFlash fail.
	LastTiFlash bool `json:"last_tiflash,omitempty"`
}

// EvaluateLoss evaluates whether a Region survives the permanent loss of every store in lost. Of the other
// stores, only live ones count.
//
// The result is Yes only if a majority of the voters in each half of the configuration is live and not
// lost, one of them in the new half holds data, and the leader is among them. The leader is required for
// two reasons. First, PD gets the peer list from the leader, so without one the list can be outdated.
// Second, with witnesses a majority of votes is not enough: if only a lost peer and a witness have the
// last entries, the remaining peer with data cannot win an election. A leader has all entries.
//
// A store counts as dead if it is unknown to PD, Tombstone, destroyed, Disconnected or Down, whether or
// not it is in lost. The result is Inconclusive if it depends on stores that have not yet sent a heartbeat
// to this PD leader, or that are [Unconfirmed] or [MayHang].
func EvaluateLoss(r *Region, stores Stores, lost map[StoreID]bool, now time.Time) LossVerdict {
	v := LossVerdict{Joint: r.InJointState(), LastTiFlash: losesTiFlash(r, stores, lost, now)}
	var lead *Peer

	lead, v.Old, v.New = elect(r, stores, func(p *Peer) bool {
		return !lost[p.StoreID] && PeerLive(r, p, stores, now)
	})
	if isMalformed(r) || v.Old.Voters == 0 || v.New.Voters == 0 {
		v.Reason = LossMalformed
		return v
	}

	isUnconfirmed := func(p Peer) bool {
		return p.Role != Learner && !lost[p.StoreID] && stores[p.StoreID].isUnconfirmed(now)
	}
	mayHang := func(p Peer) bool { return p.Role != Learner && !lost[p.StoreID] && stores[p.StoreID].mayHang(now) }
	mayLead := func(p Peer) bool { return isUnconfirmed(p) && (!r.HasLeader() || isLeader(r, &p)) }

	if lead != nil {
		v.Safe, v.Reason = Yes, LossKeepsMajority
		switch {
		case slices.ContainsFunc(r.Peers, mayLead):
			v.Safe, v.Reason = Inconclusive, LossUnconfirmed
		case !isLeader(r, lead) && mayHang(r.Leader):
			v.Safe, v.Reason = Inconclusive, LossMayHang
		case !isLeader(r, lead):
			v.Safe, v.Reason = Inconclusive, LossLeaderGone
		case !slices.ContainsFunc(r.Peers, func(p Peer) bool { return lost[p.StoreID] && p.Role != Learner }):
			v.Reason = LossLearnersOnly
		}

		return v
	}

	lead, oldBest, newBest := elect(r, stores, func(p *Peer) bool {
		return !lost[p.StoreID] && peerMayLive(r, p, stores, now)
	})
	if lead != nil {
		switch {
		case slices.ContainsFunc(r.Peers, isUnconfirmed):
			v.Reason = LossUnconfirmed
		case slices.ContainsFunc(r.Peers, mayHang):
			v.Reason = LossMayHang
		default:
			v.Reason = LossNoHeartbeat
		}

		return v
	}

	v.Safe, v.Reason = No, lossReason(v.Joint, oldBest, newBest)

	return v
}

// survivesIn reports whether the remaining peers can commit in both halves, and can lead
// in the new one. A joint state always ends with the new half; until then a peer of either
// half can lead.
func survivesIn(before, after QuorumReport) bool { return before.hasMajority() && after.OK() }

// lossReason returns the reason why a Region does not survive.
func lossReason(joint bool, before, after QuorumReport) LossReason {
	switch {
	case before.hasMajority() && after.hasMajority():
		return LossOnlyWitnesses
	case !joint:
		return LossNoMajority
	case before.hasMajority():
		return LossNoNewMajority
	}

	return LossNoOldMajority
}

// isMalformed reports an invalid record: a peer without a store, two peers on one store, or
// an unknown role.
func isMalformed(r *Region) bool {
	for i := range r.Peers {
		p := &r.Peers[i]
		// PeerOn returns the first peer on a store. If that is not p, there are two.
		if p.StoreID == 0 || r.PeerOn(p.StoreID) != p || p.Role < Voter || p.Role > DemotingVoter {
			return true
		}
	}

	return false
}

func hasWitness(r *Region) bool {
	return slices.ContainsFunc(r.Peers, func(p Peer) bool { return p.IsWitness })
}

// losesTiFlash reports whether the last live TiFlash replica is lost.
func losesTiFlash(r *Region, stores Stores, lost map[StoreID]bool, now time.Time) bool {
	loses := false
	for i := range r.Peers {
		p := &r.Peers[i]
		s := stores[p.StoreID]
		switch {
		case p.Role != Learner || s == nil || s.Engine() != TiFlash:
		case lost[p.StoreID]:
			loses = true
		case PeerLive(r, p, stores, now):
			return false
		}
	}

	return loses
}

// peerMayLive is PeerLive, and also counts stores that can turn out to be live, because this PD
// leader has no heartbeat from them yet, or because the heartbeat has the time of another
// clock. PD calls such a store Down. It counts Unconfirmed stores too.
func peerMayLive(r *Region, p *Peer, stores Stores, now time.Time) bool {
	s := stores[p.StoreID]
	if s.Gone() || s.PhysicallyDestroyed || r.IsDown(p.ID) || r.IsPending(p.ID) {
		return false
	}

	_, heard := s.HeartbeatAge(now)

	return !heard || s.canVote(now) || s.isUnconfirmed(now)
}

// EvaluateSuddenLoss is like EvaluateLoss for stores that are still running and fail now. If the lost leader is
// live, PD's record of the Region is current and the remaining majority has every committed entry (Raft
// section 5.4), so it elects another leader. Witnesses vote but store no entries, so with witnesses the
// result is Inconclusive.
func EvaluateSuddenLoss(r *Region, stores Stores, lost map[StoreID]bool, now time.Time) LossVerdict {
	v := EvaluateLoss(r, stores, lost, now)
	if v.Reason != LossLeaderGone || !lost[r.Leader.StoreID] || !LeaderLive(r, stores, now) || hasWitness(r) {
		return v
	}

	if p := r.PeerOn(r.Leader.StoreID); p.Role == Learner || r.IsDown(p.ID) {
		return v // no such peer leads
	}

	v.Safe, v.Reason = Yes, LossElects

	return v
}

// PDLeaderWarning returns a warning for scale-ins with leaderless Regions, or "" for versions
// of PD that keep such a store Offline.
func PDLeaderWarning(pdVersion string) string {
	if !ParseRelease(pdVersion).AtLeast(9, 0) {
		return ""
	}

	return "until then, do not restart PD or change its leader: " +
		"PD would make the store Tombstone with these Regions on it"
}

// EarlyTombstone counts the Regions that still have a peer on a Tombstone store. 9.0
// betas, 26.3 and later make a store Tombstone if the size of its Regions is 0. After a
// restart or an election it is 0 until the leaders of the Regions have reported. PD never
// sets such a store Up again, and rejects its process after a restart.
type EarlyTombstone struct {
	Regions int `json:"regions"`
	// Needed are the Regions that may have no live majority without the store.
	Needed RegionCount `json:"needed"`
	// Recovered: an unsafe recovery has removed the store.
	Recovered bool `json:"recovered,omitempty"`
	// Replaced is set if a new store has the address, so that the process there is not this store's.
	Replaced bool `json:"replaced,omitempty"`
	// SingleVoter counts the Regions that have only one voter outside removed stores.
	SingleVoter int `json:"single_voter,omitzero"`
	// Stopped is the result of [Snapshot.SchedulingStopReason] if Recovered is set.
	Stopped string `json:"stopped,omitempty"`
}

// SetRecovery sets Recovered and Stopped for the store with the given ID.
func (e *EarlyTombstone) SetRecovery(snap *Snapshot, id StoreID) {
	if e.Recovered = slices.Contains(snap.Recovered, id); e.Recovered {
		e.Stopped = snap.SchedulingStopReason()
	}
}

// EvaluateTombstone counts the Regions that remain on a Tombstone store, and those that may need it for their
// quorum. It stops at the first error in Regions.
func EvaluateTombstone(
	regions iter.Seq2[Region, error], id StoreID, stores Stores, now time.Time,
) (EarlyTombstone, error) {
	var e EarlyTombstone

	if old := stores[id]; old != nil && old.Address != "" {
		for _, s := range stores {
			e.Replaced = e.Replaced || s.ID != id && !s.Gone() && s.Address == old.Address
		}
	}

	for r, err := range regions {
		if err != nil {
			return e, fmt.Errorf("read the Regions of store %d: %w", id, err)
		}

		e.Regions++

		if !ServesWithout(&r, id, stores, now) {
			e.Needed.Add(r.ID)
		}

		if hasSingleVoter(&r, stores) {
			e.SingleVoter++
		}
	}

	return e, nil
}

func hasSingleVoter(r *Region, stores Stores) bool {
	voters := 0

	for _, p := range r.Peers {
		if p.Role != Learner && !stores[p.StoreID].Gone() {
			voters++
		}
	}

	return voters == 1
}

// ServesWithout reports whether a Region certainly survives if the process of a store is
// stopped. The leader can be on that store, because PD ignores reports of a Tombstone
// store. The other peers then elect a leader, unless only a witness has the last entries.
//
// The vote of a slow store never counts (see [Store.CanHang]), so the caller need not probe its writes.
func ServesWithout(r *Region, id StoreID, stores Stores, now time.Time) bool {
	lost := map[StoreID]bool{id: true}

	for _, p := range r.Peers {
		if s := stores[p.StoreID]; s != nil && s.CanHang(now) {
			lost[s.ID] = true
		}
	}

	v := EvaluateLoss(r, stores, lost, now)

	return v.Safe == Yes || v.Reason == LossLeaderGone && !hasWitness(r)
}

// Remediations for a store that became Tombstone too early.
const (
	StopProcess = "stop its process and keep its data; " +
		"the other replicas then elect leaders, and PD removes the peers on it"
	KeepOff     = "keep its host off: PD removes these replicas unless its scheduling is stopped"
	KeepProcess = "keep its process running and keep its data, since Regions may need it for their majority; " +
		"start the stores of their other replicas, and check the disks of slow stores"
)

// Advice returns the remediation for the store's process and data.
func (e *EarlyTombstone) Advice() string {
	switch {
	case e.Replaced:
		return "keep its old data, and leave the new store at its address running"
	case e.Recovered && e.Stopped != "":
		return "keep its host off, and resume scheduling: PD adds no voters and removes no replicas while " +
			e.Stopped
	case e.Recovered:
		return KeepOff
	case e.Needed.Count > 0:
		return KeepProcess
	}

	return StopProcess
}

// Sentence describes the problem.
func (e *EarlyTombstone) Sentence(s *Store) string {
	if e.Recovered {
		text := fmt.Sprintf("an unsafe recovery has removed %s; %s a replica on it", s,
			humanize.PluralWithVerb(e.Regions, "Region", "still has", "still have"))

		if e.SingleVoter > 0 {
			text = humanize.PluralWithVerb(e.SingleVoter, "Region", "has", "have") + " only one voter: " + text
		}

		return text
	}

	text := fmt.Sprintf("PD reports %s as Tombstone, but %s a peer on it", s,
		humanize.PluralWithVerb(e.Regions, "Region", "still has", "still have"))

	if e.Needed.Count > 0 {
		text += fmt.Sprintf("; %d may have no live majority without it", e.Needed.Count)
	}

	return text
}

// IsUnverified reports whether the verdict depends on stores that may have failed, and whose probes did not settle it.
func (r LossReason) IsUnverified() bool { return r == LossUnconfirmed || r == LossMayHang }
