package store

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// StoreState is the truth about one simulated store.
type StoreState struct {
	ID uint64 `json:"id"`
	Spec
	Address string `json:"address"` // as registered with PD
	Running bool   `json:"running"`
	Regions int    `json:"regions"` // peers here
	Leaders int    `json:"leaders"`

	Latency   time.Duration `json:"latency_ns"` // of a write, as the store reported it last
	SlowScore uint64        `json:"slow_score"`
	DiskHangs bool          `json:"disk_hangs,omitempty"`
	Faults    []string      `json:"faults,omitempty"` // in words

	// LastError is PD's latest refusal, such as "store is tombstone"; it is
	// empty again after the next accepted heartbeat.
	LastError string `json:"last_error,omitempty"`
	// Refused counts the starts that failed since the last one that did not. The store
	// is started again after Timing.RestartAfter.
	Refused int `json:"refused,omitempty"`
}

// RegionState is the truth about one region; PD's view may be older.
type RegionState struct {
	ID       uint64
	StartKey string // upper-case hex, as PD prints it
	EndKey   string
	ConfVer  uint64
	Version  uint64
	SizeMiB  int64
	// LeaderStore is 0 when the region has no leader.
	LeaderStore uint64
	// SecondLeaders are stores that lead old replicas of the region, beside LeaderStore:
	// each of these groups takes writes that the others never see.
	SecondLeaders []uint64
	// Majority says whether the group can commit: a majority of voters, in both
	// halves of a joint configuration, run and hold the log.
	Majority bool
	Peers    []PeerState
}

// PeerState is the truth about one replica.
type PeerState struct {
	Store uint64
	Role  string // PD's role_name: Voter, Learner, IncomingVoter, DemotingVoter
	// Votes: it answers its leader, has the log, and is no learner.
	Votes bool
	// Orphan: on a store id that PD had no record of when the peer was made.
	Orphan bool
}

// RegionFilter selects regions; zero fields select all.
type RegionFilter struct {
	Store      uint64 // with a peer on this store
	ID         uint64
	NoMajority bool // only regions that cannot commit
	TwoLeaders bool // only regions with second leaders
}

// Stores returns all stores by id, those that are stopped or were replaced included.
func (f *Fleet) Stores() (list []StoreState) {
	f.withSim(func(m *sim) {
		for _, id := range slices.Sorted(maps.Keys(m.stores)) {
			list = append(list, m.storeState(m.stores[id]))
		}
	})

	return list
}

// Store returns one store.
func (f *Fleet) Store(id uint64) (state StoreState, err error) {
	err = f.withStore(id, func(s *member) { state = f.sim.storeState(s) })

	return state, err
}

func (f *Fleet) state(s *member) (state StoreState) {
	f.withSim(func(m *sim) { state = m.storeState(s) })

	return state
}

// Regions returns the regions that pass the filter, in key order.
func (f *Fleet) Regions(filter RegionFilter) (list []RegionState) {
	f.mu.Lock()
	defer f.mu.Unlock()

	second := f.sim.secondLeaders()

	if r := f.sim.regions[filter.ID]; r != nil {
		return []RegionState{f.sim.regionState(r, second)}
	}

	for _, r := range f.sim.sorted() {
		switch {
		case filter.ID != 0:
		case filter.Store != 0 && peerOnStore(r.peers, filter.Store) < 0:
		case filter.NoMajority && f.sim.canCommit(r):
		case filter.TwoLeaders && second[r.id] == nil:
		default:
			list = append(list, f.sim.regionState(r, second))
		}
	}

	return list
}

func (m *sim) storeState(s *member) StoreState {
	state := StoreState{
		ID: s.id, Spec: s.spec, Address: s.spec.address(), Running: s.running, Leaders: len(s.led),
		Latency: s.health.latency, SlowScore: s.score(), DiskHangs: s.diskHangs, LastError: s.lastError, Refused: s.refused,
	}
	state.Regions, _ = m.held(s)

	note := func(has bool, fault string) {
		if has {
			state.Faults = append(state.Faults, fault)
		}
	}

	note(s.replaced, "replaced by a store with an empty disk")
	note(s.diskHangs, "disk hangs")
	note(s.slowFactor > 1 || state.SlowScore > 1, "slow")
	note(s.busy, "busy")
	note(s.ignore, "ignores operators")
	note(s.cutOff, "cut off from the other stores")
	note(s.lastError != "", s.lastError)

	return state
}

// secondLeaders has the stores that lead old replicas, by region.
func (m *sim) secondLeaders() map[uint64][]uint64 {
	second := map[uint64][]uint64{}
	for _, s := range m.stores {
		for id, old := range s.outdated {
			if old != nil && m.leaderStore(old) == s {
				second[id] = append(second[id], s.id)
			}
		}
	}
	return second
}

func (m *sim) regionState(r *region, second map[uint64][]uint64) RegionState {
	st := RegionState{
		ID: r.id, StartKey: fmt.Sprintf("%X", r.start), EndKey: fmt.Sprintf("%X", r.end),
		ConfVer: r.confVer, Version: r.version, SizeMiB: r.size,
		SecondLeaders: second[r.id], Majority: m.canCommit(r),
	}
	if lead := r.leaderPeer(); lead != nil {
		st.LeaderStore = lead.store
	}
	for _, p := range r.peers {
		_, ghost := m.ghosts[p.store]
		st.Peers = append(st.Peers, PeerState{
			Store: p.store, Role: p.role.String(),
			Votes: m.responds(r, p) && m.votes(p) && p.role != metapb.PeerRole_Learner, Orphan: ghost,
		})
	}
	return st
}

// score is the slow score that a store reports: what it measured, or a fault if that is
// worse.
func (s *member) score() uint64 { return max(s.slowScore, uint64(s.health.disk), 1) }

// works reports whether the process of a store runs and can write.
func (s *member) works() bool { return s.running && !s.diskHangs }

// baseSize is what an empty store uses, in MiB.
const baseSize = 64

// used is what a store reports as occupied, never more than it has.
func (m *sim) used(s *member) uint64 {
	_, size := m.held(s)
	return min(uint64(size+s.ballast+baseSize)<<20, s.spec.Capacity)
}
