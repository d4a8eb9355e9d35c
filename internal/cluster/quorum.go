package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Stores are stores by id. PD has no record of a store that is missing here.
type Stores map[StoreID]*Store

// IndexStores returns the stores by id. It does not copy them.
func IndexStores(list []Store) Stores {
	m := make(Stores, len(list))
	for i := range list {
		m[list[i].ID] = &list[i]
	}

	return m
}

// PeerLive reports whether the vote of a peer counts: its store votes, and the leader
// reports the peer neither as down nor as pending. A pending peer cannot acknowledge
// entries before it has received its snapshot.
func PeerLive(r *Region, p *Peer, stores Stores, now time.Time) bool {
	return stores[p.StoreID].Votes(now) && !r.IsDown(p.ID) && !r.IsPending(p.ID)
}

// Majority returns the number of votes that n voters need.
func Majority(n int) int { return n/2 + 1 }

// QuorumReport has the votes in one half of a region.
type QuorumReport struct {
	Voters   int `json:"voters"`
	Live     int `json:"live"`
	LiveData int `json:"live_data"` // live voters with data, so without witnesses
}

// OK reports whether the half has a live majority, and a live peer that can lead.
func (q QuorumReport) OK() bool {
	return q.majority() && q.LiveData > 0
}

func (q QuorumReport) majority() bool { return q.Voters > 0 && q.Live >= Majority(q.Voters) }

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

// elect returns the peer that can lead the region, and the votes in both halves that
// reach it: the leader that PD names if it has a majority, else any other. Without one,
// it returns nil and the most votes that reach any peer. All verdicts about majorities
// come from here.
func elect(r *Region, stores Stores, live func(*Peer) bool) (lead *Peer, before, after QuorumReport) {
	joint := r.InJointState()
	try := func(answers func(*Peer) bool) bool {
		b := countVotes(r, DemotingVoter, answers)
		a := b
		if joint {
			a = countVotes(r, IncomingVoter, answers)
		}

		survives := survivesIn(b, a)
		if survives || b.Live+a.Live >= before.Live+after.Live {
			before, after = b, a
		}

		return survives
	}

	try(func(p *Peer) bool { return p.IsWitness && live(p) }) // a witness cannot lead

	leader := r.PeerOn(r.Leader.StoreID)
	for i := -1; i < len(r.Peers); i++ {
		c := leader
		if i >= 0 {
			c = &r.Peers[i]
		}

		if c == nil || c.Role == Learner || c.IsWitness || !live(c) {
			continue
		}

		if try(func(p *Peer) bool { return live(p) && stores.connected(c.StoreID, p.StoreID) }) {
			return c, before, after
		}
	}

	return nil, before, after
}

// leads reports whether a peer is the leader that PD names.
func leads(r *Region, p *Peer) bool { return p != nil && p.StoreID == r.Leader.StoreID }

// LeaderLive reports whether the store of the leader sends heartbeats. Without a live
// leader, no operator of PD reaches the region.
func LeaderLive(r *Region, stores Stores, now time.Time) bool {
	return r.HasLeader() && r.PeerOn(r.Leader.StoreID) != nil && stores[r.Leader.StoreID].Live(now)
}

// Plural returns a count with its noun: "1 region", "2 regions", "0 entries".
func Plural(n int, noun string) string {
	stem, y := strings.CutSuffix(noun, "y")
	switch {
	case n == 1:
		return "1 " + noun
	case y:
		return fmt.Sprintf("%d %sies", n, stem)
	}

	return fmt.Sprintf("%d %ss", n, noun)
}

// Agree returns a count with its noun and verb: "1 store is", "2 stores are".
func Agree(n int, noun, one, many string) string {
	return Plural(n, noun) + " " + Word(n, one, many)
}

// Word returns the one that goes with a count.
func Word(n int, one, many string) string {
	if n == 1 {
		return one
	}

	return many
}

// Join lists ids, stores or anything else that has a name, with a separator between them.
func Join[T fmt.Stringer](list []T, separator string) string {
	parts := make([]string, 0, len(list))
	for _, item := range list {
		parts = append(parts, item.String())
	}

	return strings.Join(parts, separator)
}

// IDList returns a short list of store ids: "1, 2 and 88 more".
func IDList(ids []StoreID) string {
	const most = 12
	text := Join(ids[:min(len(ids), most)], ", ")
	if more := len(ids) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}

	return text
}

// StoresText names up to four stores, and counts more: "store 4", "stores 4, 5".
func StoresText(ids []StoreID) string {
	switch {
	case len(ids) == 1:
		return "store " + ids[0].String()
	case len(ids) <= 4:
		return "stores " + IDList(ids)
	}

	return Plural(len(ids), "store")
}

// StoresInWords is StoresText for sentences that have other numbers: "stores 2 and 3".
func StoresInWords(ids []StoreID) string {
	text := StoresText(slices.Sorted(slices.Values(ids)))
	if at := strings.LastIndex(text, ", "); at >= 0 {
		return text[:at] + " and" + text[at+1:]
	}

	return text
}

// ShellWord quotes a text for a command that people copy or a script runs.
func ShellWord(text string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' ||
			strings.ContainsRune("-_./:,%", r)
	}
	if text != "" && strings.TrimFunc(text, plain) == "" {
		return text
	}

	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// StoreName returns "store 4 (10.0.1.7:20160)", or "store 4" if there is no valid address.
func StoreName(id StoreID, address string) string {
	if address == "" {
		return "store " + id.String()
	}

	return fmt.Sprintf("store %d (%s)", id, address)
}

// StoresThat returns the stores that keep accepts. It does not copy them.
func StoresThat(list []Store, keep func(*Store) bool) []*Store {
	var kept []*Store
	for i := range list {
		if keep(&list[i]) {
			kept = append(kept, &list[i])
		}
	}

	return kept
}

// StoreIDs returns the ids of the stores. It is never nil.
func StoreIDs(stores []*Store) []StoreID {
	ids := make([]StoreID, 0, len(stores))
	for _, s := range stores {
		ids = append(ids, s.ID)
	}

	return ids
}

// String returns the StoreName of the store.
func (s *Store) String() string { return StoreName(s.ID, s.Address) }
