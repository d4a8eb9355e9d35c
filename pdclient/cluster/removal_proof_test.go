package cluster

import (
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
)

// modelState is the state of a peer according to PD.
type modelState int

const (
	isLive modelState = iota
	isDisconnected
	isDown
	isPending
	isOrphan // of a store that PD does not know
	isTombstone
	isUnheard
	modelStates
)

func (s modelState) isRemoved() bool { return s == isOrphan || s == isTombstone }

func (s modelState) processState() processState {
	switch s {
	case isLive:
		return runs
	case isUnheard:
		return silent
	}

	return mayRun
}

// reportedPeer is a peer as PD returns it.
type reportedPeer struct {
	role    PeerRole
	witness bool
	state   modelState
}

// reportedStores returns a store for each place in a Region and each state. PD can return the
// same state in different ways, and these alternate.
func reportedStores() Stores {
	ago := func(d time.Duration) time.Time { return testNow.Add(-d) }
	faces := map[modelState][]Store{
		isLive: {
			{StateName: StateUp, LastHeartbeat: ago(time.Second)},
			{State: Offline, StateName: StateOffline, LastHeartbeat: ago(DisconnectedAfter)},
		},
		isDisconnected: {
			{StateName: StateDisconnected, LastHeartbeat: ago(DisconnectedAfter)},
			{State: Offline, StateName: StateOffline, LastHeartbeat: ago(DisconnectedAfter + time.Second)},
			{State: Offline, StateName: StateOffline, LastHeartbeat: testNow, PhysicallyDestroyed: true},
			{State: Offline, StateName: StateOffline, PhysicallyDestroyed: true},
		},
		isDown: {
			{StateName: StateUp, LastHeartbeat: testNow}, // down by the leader's word, as the third
			{StateName: StateDown, LastHeartbeat: ago(time.Hour)},
			{StateName: StateDown},
		},
		isPending: {{StateName: StateUp, LastHeartbeat: testNow}, {StateName: StateDown}},
		isTombstone: {
			{State: Tombstone, StateName: StateTombstone, LastHeartbeat: testNow},
			{State: Tombstone, StateName: StateTombstone},
		},
		isUnheard: {
			{StateName: StateDown},
			{State: Offline, StateName: StateOffline},
			{StateName: StateUp, LastHeartbeat: testNow.Add(time.Hour)}, // by another clock
		},
	}

	stores := make(Stores)
	for place := range 8 {
		for state, list := range faces {
			s := list[place%len(list)]
			s.ID = reportedStore(place, state)
			stores[s.ID] = &s
		}
	}

	return stores
}

func reportedStore(place int, s modelState) StoreID {
	return StoreID(place*int(modelStates) + int(s) + 1)
}

// reportedRegion is the Region without its leader.
func reportedRegion(peers []reportedPeer) *Region {
	r := &Region{ID: 1}
	for i, p := range peers {
		peer := Peer{ID: uint64(i + 1), StoreID: reportedStore(i, p.state), Role: p.role, IsWitness: p.witness}
		r.Peers = append(r.Peers, peer)
		switch {
		case p.state == isDown && i%3 != 1:
			r.Down = append(r.Down, DownPeer{Peer: peer})
		case p.state == isPending:
			r.Pending = append(r.Pending, peer)
		}
	}

	return r
}

// reportedPeerOptions returns all peers with the given roles and states.
func reportedPeerOptions(roles []PeerRole, witnesses bool, in ...modelState) []reportedPeer {
	var options []reportedPeer
	for _, role := range roles {
		for _, s := range in {
			options = append(options, reportedPeer{role: role, state: s})
			if witnesses {
				options = append(options, reportedPeer{role: role, witness: true, state: s})
			}
		}
	}

	return options
}

// multisets calls yield for all multisets of n of the options, added to prefix. The order
// of peers does not matter.
func multisets(prefix, options []reportedPeer, n int, yield func([]reportedPeer)) {
	if n == 0 {
		yield(prefix)
		return
	}

	for i, option := range options {
		multisets(append(slices.Clip(prefix), option), options[i:], n-1, yield)
	}
}

// regionSpace describes a set of Regions: the maximum number of voters and learners, and their
// kinds.
type regionSpace struct {
	voters, learners   []reportedPeer
	most, mostLearners int
}

// TestJudgeRemovalAgainstRaft compares EvaluateRemoval with the model for many Regions,
// leaders and peers to remove. EBB_EXHAUSTIVE=1 takes all Regions with up to five voters
// and two learners, which needs about 20 minutes of CPU time.
func TestJudgeRemovalAgainstRaft(t *testing.T) {
	voting := []PeerRole{Voter, IncomingVoter, DemotingVoter}
	all := []modelState{isLive, isDisconnected, isDown, isPending, isOrphan, isTombstone, isUnheard}
	few := []modelState{isLive, isOrphan, isUnheard}
	learners := reportedPeerOptions([]PeerRole{Learner}, false, all...)
	fewLearners := reportedPeerOptions([]PeerRole{Learner}, false, few...)

	var spaces []regionSpace
	switch {
	case os.Getenv("EBB_EXHAUSTIVE") != "":
		spaces = []regionSpace{{reportedPeerOptions(voting, true, all...), learners, 5, 2}}
	case testing.Short():
		spaces = []regionSpace{
			{reportedPeerOptions(voting, true, all...), learners, 2, 1},
			{reportedPeerOptions([]PeerRole{Voter}, true, all...), fewLearners, 4, 1},
		}
	default:
		spaces = []regionSpace{
			// All Regions without a joint state. Of the others some are enough, because
			// only the joint state makes a difference.
			{reportedPeerOptions([]PeerRole{Voter}, true, all...), learners, 5, 2},
			{reportedPeerOptions(voting, true, all...), learners, 3, 1},
			{reportedPeerOptions(voting, false, all...), learners, 4, 1},
			{reportedPeerOptions(voting, true, few...), fewLearners, 4, 2},
			{reportedPeerOptions(voting, false, few...), fewLearners, 5, 1},
		}
	}

	proof := newRemovalProof(t)
	tasks := make(chan func(*removalRun))
	var wg sync.WaitGroup

	var mu sync.Mutex
	for range runtime.GOMAXPROCS(0) {
		run := proof.newRun()
		wg.Go(func() {
			for task := range tasks {
				task(run)
			}

			mu.Lock()
			defer mu.Unlock()

			proof.add(run.removalCount)
		})
	}

	for _, s := range spaces {
		for n := range s.mostLearners + 1 {
			multisets(nil, s.learners, n, func(learners []reportedPeer) {
				for n := range s.most + 1 {
					tasks <- func(run *removalRun) { multisets(learners, s.voters, n, run.check) }
				}
			})
		}
	}

	close(tasks)
	wg.Wait()
	proof.report()
}

// allowedRefusals are the reasons for which EvaluateRemoval may refuse a removal that Raft
// allows. Any other such refusal is an error. For orphans, all of them are.
var allowedRefusals = map[RemovalReason]string{
	RemovalStoreKnown: "no orphan: PD moves the peers of a store that it knows itself, and never below the majority",
}

// removalProof compares EvaluateRemoval with the model.
type removalProof struct {
	t      *testing.T
	stores Stores
	total  removalCount
}

// removalCount counts cases.
type removalCount struct {
	regions, cases, failures int
	verdicts                 map[Ternary]map[RemovalReason]int
	refusals                 map[RemovalReason]int
	sequences                int
}

// removalRun is the work of one goroutine.
type removalRun struct {
	*removalProof
	removalCount
	known map[uint64][2]bool // cached results: worst and best case
}

func newRemovalProof(t *testing.T) *removalProof {
	return &removalProof{t: t, stores: reportedStores(), total: newRemovalCount()}
}

func newRemovalCount() removalCount {
	return removalCount{
		verdicts: map[Ternary]map[RemovalReason]int{Yes: {}, No: {}, Inconclusive: {}},
		refusals: make(map[RemovalReason]int),
	}
}

func (p *removalProof) newRun() *removalRun {
	return &removalRun{removalProof: p, removalCount: newRemovalCount(), known: make(map[uint64][2]bool)}
}

// add adds the counts of a run that has ended.
func (p *removalProof) add(c removalCount) {
	p.total.regions += c.regions
	p.total.cases += c.cases
	p.total.sequences += c.sequences
	for answer, reasons := range c.verdicts {
		for reason, n := range reasons {
			p.total.verdicts[answer][reason] += n
		}
	}

	for reason, n := range c.refusals {
		p.total.refusals[reason] += n
	}
}

func (p *removalProof) report() {
	p.t.Logf("%d Regions, %d cases, %d sequences", p.total.regions, p.total.cases, p.total.sequences)

	for _, expect := range []struct {
		answer  Ternary
		reasons []RemovalReason
	}{
		{Yes, []RemovalReason{RemovalKeepsMajority}},
		{No, []RemovalReason{
			RemovalStoreKnown, RemovalJoint, RemovalIsLeader, RemovalNoLeader, RemovalLeaderDead, RemovalNoMajority,
		}},
		{Inconclusive, []RemovalReason{RemovalNoHeartbeat}},
	} {
		got := p.total.verdicts[expect.answer]
		p.t.Logf("%v: %v", expect.answer, got)

		if keys := slices.Sorted(maps.Keys(got)); !slices.Equal(keys, slices.Sorted(slices.Values(expect.reasons))) {
			p.t.Errorf("reasons for %v: %v, want all of %v and no other", expect.answer, keys, expect.reasons)
		}
	}

	p.t.Logf("refused though Raft would survive it: %v", p.total.refusals)
}

// toRaftPeers returns the peers for the model.
func toRaftPeers(peers []reportedPeer) []raftPeer {
	list := make([]raftPeer, len(peers))
	for i, p := range peers {
		list[i] = raftPeer{p.role, p.witness, p.state.processState()}
	}

	return list
}

// model returns the result of the model in the worst and in the best case. It caches
// results, because many states in PD are the same to Raft.
func (run *removalRun) model(peers []reportedPeer, leader, victim int) (worst, best bool) {
	key := uint64(victim)<<4 | uint64(leader+2) // -2 is the least
	for _, p := range peers {
		key = key<<5 | uint64(p.role)<<3 | uint64(p.state.processState())<<1
		if p.witness {
			key |= 1
		}
	}

	key = key<<4 | uint64(len(peers))
	answer, ok := run.known[key]
	if !ok {
		list := toRaftPeers(peers)
		answer = [2]bool{isSafeRemoval(list, leader, victim, false), isSafeRemoval(list, leader, victim, true)}
		run.known[key] = answer
	}

	return answer[0], answer[1]
}

// check tests a Region with all leaders and all peers to remove. Equal peers are tested
// once, except for the leader.
func (run *removalRun) check(peers []reportedPeer) {
	if len(peers) == 0 {
		return
	}

	run.regions++

	r := reportedRegion(peers)
	for leader := noPeer; leader < len(peers); leader++ {
		switch {
		case leader == noPeer:
			r.Leader = Peer{ID: 99, StoreID: reportedStore(7, isLive)} // of a live store
		case leader == noLeader:
			r.Leader = Peer{}
		case firstEqualPeer(peers, leader, noLeader) != leader:
			continue
		default:
			r.Leader = r.Peers[leader]
		}

		for victim := range peers {
			if firstEqualPeer(peers, victim, leader) == victim {
				run.compare(r, peers, leader, victim)
			}
		}
	}
}

// Leaders that are not among the peers.
const (
	noPeer   = -2
	noLeader = -1
)

// firstEqualPeer returns the first peer that equals the one at i, without the leader.
func firstEqualPeer(peers []reportedPeer, i, leader int) int {
	for j := range i {
		if peers[j] == peers[i] && j != leader && i != leader {
			return j
		}
	}

	return i
}

func (run *removalRun) compare(r *Region, peers []reportedPeer, leader, victim int) {
	run.cases++
	v := EvaluateRemoval(r, r.Peers[victim].StoreID, run.stores, testNow)
	run.verdicts[v.Safe][v.Reason]++
	worst, best := run.model(peers, leader, victim)

	logf := func(what string) { run.fail(what, v, peers, leader, victim) }
	if want := wantVotes(peers, victim); v.Votes != want {
		logf("votes miscounted")
	}

	switch v.Safe {
	case Yes:
		w := worldsOf(toRaftPeers(peers), false)
		gone := set(1) << victim
		switch {
		case !worst:
			logf("unsafe yes")
		case !peers[victim].state.isRemoved():
			logf("yes for the peer of a store that PD knows")
		case toleratedFailures(w.certain&^gone, w.voters&^gone) < toleratedFailures(w.certain&^gone, w.voters):
			logf("yes, though the Region then survives fewer failures")
		}

		run.sequence(r, peers, leader, victim)
	case No:
		if best {
			run.refusals[v.Reason]++

			if allowedRefusals[v.Reason] == "" || peers[victim].state.isRemoved() {
				logf("a no, though it may be fine")
			}
		}
	default:
		switch {
		case worst:
			run.refusals[v.Reason]++
			logf("cannot tell, though it certainly is fine")
		case !best:
			logf("cannot tell, though it certainly is not fine")
		}
	}
}

func wantVotes(peers []reportedPeer, victim int) QuorumReport {
	var q QuorumReport
	for i, p := range peers {
		if p.role != Voter && p.role != DemotingVoter {
			continue
		}

		q.Voters++

		if p.state == isLive && i != victim {
			q.Live++

			if !p.witness {
				q.LiveData++
			}
		}
	}

	return q
}

// sequence removes the peer after a yes, and judges the other orphans for the new Region.
// All orphans must be removable in every order, and the rest must have a live majority.
func (run *removalRun) sequence(r *Region, peers []reportedPeer, leader, victim int) {
	run.sequences++
	left := append(append([]reportedPeer(nil), peers[:victim]...), peers[victim+1:]...)
	next := *r
	next.Peers = append(append([]Peer(nil), r.Peers[:victim]...), r.Peers[victim+1:]...)

	if leader > victim {
		leader--
	}

	more := false
	for i, p := range left {
		if !p.state.isRemoved() {
			continue
		}

		more = true

		v := EvaluateRemoval(&next, next.Peers[i].StoreID, run.stores, testNow)
		if worst, _ := run.model(left, leader, i); v.Safe != Yes || !worst {
			run.fail("an orphan is stuck after another was removed", v, left, leader, i)
			continue
		}

		run.sequence(&next, left, leader, i)
	}

	w := worldsOf(toRaftPeers(left), false)
	if !more && !isMajorityOf(w.certain, w.voters) {
		run.fail("no live majority is left", RemovalVerdict{}, left, leader, -1)
	}
}

func (run *removalRun) fail(what string, v RemovalVerdict, peers []reportedPeer, leader, victim int) {
	run.failures++

	if run.failures <= 5 {
		run.t.Errorf("%s: verdict %+v, peers (role, witness, state) %+v, leader %d, to remove %d", what, v, peers,
			leader, victim)
	}
}
