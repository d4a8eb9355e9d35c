package cluster

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// This file has an independent model of EvaluateLoss that simulates Raft elections. It shares no code with
// EvaluateLoss.

// condition is the state of a peer in the model.
type condition int

const (
	running     condition = iota
	named                 // its store is lost
	dead                  // another dead store
	unheard               // its store has not sent a heartbeat yet
	reportedBad           // the leader reports it as down or pending
	conditions
)

// modelPeer is one peer of the model.
type modelPeer struct {
	role    PeerRole
	witness bool
	is      condition
}

// hasQuorum reports whether the voters in yes outnumber all other voters of one half.
func hasQuorum(peers []modelPeer, voter func(PeerRole) bool, yes uint) bool {
	pro, contra := 0, 0
	for i, p := range peers {
		switch {
		case !voter(p.role):
		case yes&(1<<i) != 0:
			pro++
		default:
			contra++
		}
	}

	return pro > contra
}

func votesOld(r PeerRole) bool { return r == Voter || r == DemotingVoter }
func votesNew(r PeerRole) bool { return r == Voter || r == IncomingVoter }

// canElectLeader reports whether a peer in alive can win an election. Peers with the entry vote
// only for peers that have it too.
func canElectLeader(peers []modelPeer, halves []func(PeerRole) bool, alive, holders uint) bool {
candidates:
	for c, p := range peers {
		voter := false
		for _, half := range halves {
			voter = voter || half(p.role)
		}

		if !voter || p.witness || alive&(1<<c) == 0 || holders&(1<<c) == 0 {
			continue
		}

		for _, half := range halves {
			if !hasQuorum(peers, half, alive) { // every live peer votes for a peer with the entry
				continue candidates
			}
		}

		return true
	}

	return false
}

// survives reports whether the Region survives in one world. leader is the index of a
// leader that is certainly running, or -1.
func survives(peers []modelPeer, alive uint, leader int) bool {
	joint := []func(PeerRole) bool{votesOld, votesNew}
	for holders := uint(0); holders < 1<<len(peers); holders++ {
		possible := hasQuorum(peers, votesOld, holders) && hasQuorum(peers, votesNew, holders) &&
			(leader < 0 || holders&(1<<leader) != 0)
		if possible && !canElectLeader(peers, joint, alive, holders) {
			return false
		}
	}

	// Before the joint state ends, the leader brings all live peers up to date.
	return canElectLeader(peers, []func(PeerRole) bool{votesNew}, alive, alive)
}

// survivesWorstCase returns the result if no silent peer is running, survivesBestCase if all of them are. More
// running peers are never worse, so all other worlds are in between.
func survivesWorstCase(peers []modelPeer, leader int) bool {
	return survives(peers, aliveIn(peers, false), leader)
}

func survivesBestCase(peers []modelPeer) bool {
	alive := aliveIn(peers, true)
	for holders := uint(0); holders < 1<<len(peers); holders++ {
		if hasQuorum(peers, votesOld, holders) && hasQuorum(peers, votesNew, holders) &&
			canElectLeader(peers, []func(PeerRole) bool{votesOld, votesNew}, alive, holders) &&
			canElectLeader(peers, []func(PeerRole) bool{votesNew}, alive, alive) {
			return true
		}
	}

	return false
}

func aliveIn(peers []modelPeer, unheardRun bool) uint {
	var alive uint
	for i, p := range peers {
		if p.is == running || p.is == unheard && unheardRun {
			alive |= 1 << i
		}
	}

	return alive
}

// modelStores returns one store for every place in a Region and every condition. Named
// stores are lost, even if PD receives heartbeats from them.
func modelStores() (Stores, map[StoreID]bool) {
	stores, lost := make(Stores), make(map[StoreID]bool)
	for place := range 8 {
		for c := range conditions {
			id := modelStore(place, c)
			s := &Store{ID: id, StateName: StateUp, LastHeartbeat: testNow.Add(-time.Second)}
			switch c {
			case named:
				// Lost stores are gone even if PD receives their heartbeats.
				s.LastHeartbeat = []time.Time{testNow, {}, testNow.Add(-time.Hour)}[place%3]
				lost[id] = true
			case dead:
				s.StateName, s.LastHeartbeat = StateDisconnected, testNow.Add(-time.Minute)
			case unheard:
				s.StateName, s.LastHeartbeat = StateDown, time.Time{}
			}

			stores[id] = s
		}
	}

	return stores, lost
}

func modelStore(place int, c condition) StoreID { return StoreID(place*int(conditions) + int(c) + 1) }

func modelRegion(peers []modelPeer, leader int) *Region {
	r := &Region{ID: 1}
	for i, p := range peers {
		peer := Peer{ID: uint64(i + 1), StoreID: modelStore(i, p.is), Role: p.role, IsWitness: p.witness}
		r.Peers = append(r.Peers, peer)

		if p.is == reportedBad && i%2 == 0 {
			r.Down = append(r.Down, DownPeer{Peer: peer})
		} else if p.is == reportedBad {
			r.Pending = append(r.Pending, peer)
		}

		if i == leader {
			r.Leader = peer
		}
	}

	return r
}

// lossProof compares EvaluateLoss with the model for many Regions.
type lossProof struct {
	t      *testing.T
	stores Stores
	lost   map[StoreID]bool
	// The number of cases, in total and by result.
	cases, yes, no, open, failures atomic.Int64
}

func (l *lossProof) check(peers []modelPeer) {
	for leader := -1; leader < len(peers); leader++ {
		if leader >= 0 &&
			(peers[leader].role == Learner || peers[leader].witness || peers[leader].is == reportedBad) {
			continue // cannot be
		}

		known := leader
		if known >= 0 && peers[known].is != running {
			known = -1
		}

		v := EvaluateLoss(modelRegion(peers, leader), l.stores, l.lost, testNow)
		l.cases.Add(1)

		switch v.Safe {
		case Yes:
			l.yes.Add(1)

			if known < 0 || !survivesWorstCase(peers, known) {
				l.fail("unsafe yes", v, peers, leader)
			}
		case No:
			l.no.Add(1)

			if survivesBestCase(peers) {
				l.fail("a no that may survive", v, peers, leader)
			}
		default:
			l.open.Add(1)

			empty := v.Old.Voters == 0 || v.New.Voters == 0 // impossible in Raft
			if known >= 0 && survivesWorstCase(peers, known) && !empty {
				l.fail("cannot tell, though it certainly survives", v, peers, leader)
			}
		}
	}
}

func (l *lossProof) fail(what string, v LossVerdict, peers []modelPeer, leader int) {
	if l.failures.Add(1) <= 5 {
		l.t.Errorf("%s: verdict %+v, peers (role, witness, condition) %+v, leader %d", what, v, peers, leader)
	}
}

// enumerate checks all multisets of n of the options, added to prefix. The order of peers
// does not matter.
func (l *lossProof) enumerate(prefix, options []modelPeer, n int) {
	if n == 0 {
		l.check(prefix)
		return
	}

	for i, option := range options {
		l.enumerate(append(slices.Clip(prefix), option), options[i:], n-1)
	}
}

// modelOptions returns all peers with the given roles and conditions.
func modelOptions(roles []PeerRole, witnesses bool, in ...condition) []modelPeer {
	var options []modelPeer
	for _, role := range roles {
		for _, c := range in {
			options = append(options, modelPeer{role: role, is: c})
			if witnesses && role != Learner {
				options = append(options, modelPeer{role: role, witness: true, is: c})
			}
		}
	}

	return options
}

// TestJudgeLossAgainstRaft checks all small Regions. The result must not be Yes if the Region could lose
// data or become unavailable, No if it could survive, or Inconclusive if it would certainly survive.
func TestJudgeLossAgainstRaft(t *testing.T) {
	all := []PeerRole{Voter, Learner, IncomingVoter, DemotingVoter}
	voting := []PeerRole{Voter, IncomingVoter, DemotingVoter}
	l := &lossProof{t: t}
	l.stores, l.lost = modelStores()
	tasks := make(chan func())

	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for task := range tasks {
				task()
			}
		})
	}

	spread := func(options []modelPeer, n int) { // one task for each smallest peer
		for i, option := range options {
			tasks <- func() { l.enumerate([]modelPeer{option}, options[i:], n-1) }
		}
	}

	for n := 1; n <= 4; n++ {
		spread(modelOptions(all, true, running, named, dead, unheard, reportedBad), n)
	}

	if !testing.Short() {
		spread(modelOptions(all, true, running, named, dead, unheard, reportedBad), 5)
		// Down, pending and dead peers are equivalent, so larger Regions need only one of
		// them: joint states with three voters in each half, and five voters with
		// learners.
		spread(modelOptions(voting, true, running, named, unheard), 6)
		spread(modelOptions([]PeerRole{Voter, Learner}, true, running, named, unheard), 6)
		spread(modelOptions([]PeerRole{Voter, Learner}, false, running, named, dead, unheard, reportedBad), 7)
	}

	close(tasks)
	wg.Wait()
	t.Logf("%d cases: %d yes, %d no, %d cannot tell", l.cases.Load(), l.yes.Load(), l.no.Load(), l.open.Load())

	if l.yes.Load() == 0 || l.no.Load() == 0 || l.open.Load() == 0 {
		t.Error("an answer never came up")
	}
}
