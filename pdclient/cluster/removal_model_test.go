package cluster

import "math/bits"

// This file has an independent model of EvaluateRemoval that tries all sets of running processes. It uses
// only the rules of Raft and shares no code with EvaluateRemoval.

// processState describes whether the process of a peer is running.
type processState uint8

const (
	runs   processState = iota // it is certainly running
	mayRun                     // unknown: it can start or stop at any time
	silent                     // as mayRun, because its store has not sent a heartbeat yet
)

// raftPeer is a peer in the model.
type raftPeer struct {
	role    PeerRole
	witness bool
	process processState
}

// set is a set of peers of a Region, by index.
type set uint

func (s set) has(i int) bool { return s&(1<<i) != 0 }

// isMajorityOf reports whether yes has a majority of the voters.
func isMajorityOf(yes, voters set) bool {
	return bits.OnesCount(uint(yes&voters)) > bits.OnesCount(uint(voters&^yes))
}

// supersets calls yield for every set between lower and upper, until it returns false.
func supersets(lower, upper set, yield func(set) bool) bool {
	free := upper &^ lower
	for extra := free; ; extra = (extra - 1) & free {
		if !yield(lower | extra) {
			return false
		}

		if extra == 0 {
			return true
		}
	}
}

// worlds describes the sets of processes that can be running.
type worlds struct {
	voters, data     set // peers that vote, and peers with data
	certain, all     set
	incoming, demote set
}

func worldsOf(peers []raftPeer, silentRun bool) worlds {
	var w worlds
	for i, p := range peers {
		bit := set(1) << i
		w.all |= bit
		switch p.role {
		case Voter:
			w.voters |= bit
		case IncomingVoter:
			w.incoming |= bit
		case DemotingVoter:
			w.demote |= bit
		}

		if !p.witness {
			w.data |= bit
		}

		if p.process == runs || p.process == silent && silentRun {
			w.certain |= bit
		}
	}

	return w
}

// isSafeRemoval reports whether the removal of a peer is safe. leader is the index of the leader
// according to PD, or negative. If silentRun is set, peers without a heartbeat so far are
// running; otherwise they can be dead.
func isSafeRemoval(peers []raftPeer, leader, victim int, silentRun bool) bool {
	w := worldsOf(peers, silentRun)
	switch {
	case w.incoming|w.demote != 0:
		return false // another change is unfinished
	case leader < 0 || !w.certain.has(leader) || !w.voters.has(leader) || !w.data.has(leader):
		return false // PD cannot reach a leader
	case leader == victim:
		return false // a leader cannot be removed
	}

	gone := set(1) << victim
	rest := w.voters &^ gone

	// PD makes one change, or two through a joint state, in which both configurations must
	// agree. The condition is the same.
	return supersets(w.certain, w.all, func(now set) bool {
		return isMajorityOf(now&^gone, w.voters) && isMajorityOf(now&^gone, rest)
	}) && supersets(set(1)<<leader, w.voters, func(holders set) bool {
		// Entries committed before the change are on a majority of the old voters.
		return !isMajorityOf(holders, w.voters) || staysAvailable(w, rest, holders)
	}) && supersets(set(1)<<leader, rest, func(holders set) bool {
		// Entries committed after the change: peers that do not know about the change,
		// including the removed one, must not be a majority of the old voters.
		return !isMajorityOf(holders, rest) || staysAvailable(w, rest, holders) && !isMajorityOf(w.all&^holders, w.voters)
	})
}

// staysAvailable reports whether, for every set of running processes, a peer with data and all
// committed entries can win an election, and no peer without them can.
func staysAvailable(w worlds, voters, holders set) bool {
	return supersets(w.certain, w.all, func(now set) bool {
		candidates := now & voters & holders & w.data
		return candidates != 0 && isMajorityOf(now, voters) && !isMajorityOf(now&^holders, voters)
	})
}

// toleratedFailures returns how many of the peers in certain can fail, whichever they are, before
// the voters lose their majority; -1 if they have none now.
func toleratedFailures(certain, voters set) int {
	least := -1
	for failed := 0; failed <= bits.OnesCount(uint(certain&voters)); failed++ {
		if !supersets(0, certain&voters, func(down set) bool {
			return bits.OnesCount(uint(down)) != failed || isMajorityOf(certain&^down, voters)
		}) {
			break
		}

		least = failed
	}

	return least
}
