package cluster

import (
	"slices"
	"time"
)

// Ternary is a three-valued result. The zero value is Inconclusive, so that an unset result is never Yes.
type Ternary int

// The values of Ternary.
const (
	Inconclusive Ternary = iota
	Yes
	No
)

var ternaryNames = []string{"inconclusive", "yes", "no"}

func (a Ternary) String() string { return ternaryNames[a] }

// MarshalText encodes a as "yes", "no" or "inconclusive".
func (a Ternary) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText is the inverse of MarshalText. Unknown text decodes as Inconclusive.
func (a *Ternary) UnmarshalText(text []byte) error {
	*a = Ternary(max(slices.Index(ternaryNames, string(text)), 0))
	return nil
}

// PeerLive reports whether the vote of a peer counts: its store is known to vote, and the leader
// reports the peer neither as down nor as pending. A pending peer cannot acknowledge
// entries before it has received its snapshot.
func PeerLive(r *Region, p *Peer, stores Stores, now time.Time) bool {
	s := stores[p.StoreID]
	return s.canVote(now) && !s.mayHang(now) && !r.IsDown(p.ID) && !r.IsPending(p.ID)
}

// Majority returns the number of votes that n voters need.
func Majority(n int) int { return n/2 + 1 }

// QuorumReport counts the votes of a Region, or of one half of a joint configuration.
type QuorumReport struct {
	Voters   int `json:"voters"`
	Live     int `json:"live"`
	LiveData int `json:"live_data"` // live voters with data, so without witnesses
}

// OK reports whether the half has a live majority, and a live peer that can lead.
func (q QuorumReport) OK() bool {
	return q.hasMajority() && q.LiveData > 0
}

func (q QuorumReport) hasMajority() bool { return q.Voters > 0 && q.Live >= Majority(q.Voters) }

// countVotes counts the votes in one half of a joint configuration: those of the peers with the
// role Voter, and of the DemotingVoters before the change or the IncomingVoters after it. An
// entry needs a majority of both halves (section 4.3 of Ongaro's thesis on Raft).
func countVotes(r *Region, changing PeerRole, answers func(*Peer) bool) QuorumReport {
	var q QuorumReport
	for i := range r.Peers {
		p := &r.Peers[i]
		if p.Role != Voter && p.Role != changing {
			continue
		}

		q.Voters++

		if !answers(p) {
			continue
		}

		q.Live++

		if !p.IsWitness {
			q.LiveData++
		}
	}

	return q
}

// elect returns a peer that can lead the Region, and the votes that it can collect in the old and new
// configuration. It prefers the leader that PD reports. If no peer has a quorum, it returns nil and the
// highest vote counts of any peer. Every quorum verdict is based on elect.
func elect(r *Region, stores Stores, live func(*Peer) bool) (lead *Peer, before, after QuorumReport) {
	// A witness cannot lead, but its vote is reported even if there is no candidate.
	before, after = countHalves(r, func(p *Peer) bool { return p.IsWitness && live(p) })

	candidates := append(make([]*Peer, 0, 8), r.PeerOn(r.Leader.StoreID)) // the capacity avoids an allocation
	for i := range r.Peers {
		candidates = append(candidates, &r.Peers[i])
	}

	for _, c := range candidates {
		if c == nil || c.Role == Learner || c.IsWitness || !live(c) {
			continue
		}

		b, a := countHalves(r, func(p *Peer) bool { return live(p) && stores.isConnected(c.StoreID, p.StoreID) })
		if survivesIn(b, a) {
			return c, b, a
		}

		if b.Live+a.Live >= before.Live+after.Live {
			before, after = b, a
		}
	}

	return nil, before, after
}

// countHalves counts the votes in the old and in the new configuration. They differ only in a joint state.
func countHalves(r *Region, answers func(*Peer) bool) (before, after QuorumReport) {
	before = countVotes(r, DemotingVoter, answers)
	if !r.InJointState() {
		return before, before
	}

	return before, countVotes(r, IncomingVoter, answers)
}

// isLeader reports whether a peer is the leader that PD names.
func isLeader(r *Region, p *Peer) bool { return p != nil && p.StoreID == r.Leader.StoreID }

// LeaderLive reports whether the store of the leader sends heartbeats. Without a live
// leader, no operator of PD reaches the Region.
func LeaderLive(r *Region, stores Stores, now time.Time) bool {
	return r.HasLeader() && r.PeerOn(r.Leader.StoreID) != nil && stores[r.Leader.StoreID].Live(now)
}
