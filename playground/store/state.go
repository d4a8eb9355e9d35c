package store

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// StoreState is the actual state of one simulated store.
type StoreState struct {
	ID uint64 `json:"store_id"`
	Spec
	Address string `json:"address"` // as registered with PD
	Running bool   `json:"running"`
	Regions int    `json:"regions"` // peers here
	Leaders int    `json:"leaders"`

	Latency    time.Duration `json:"latency_ns"` // of a write, as the store reported it last
	SlowScore  uint64        `json:"slow_score"`
	Overloaded bool          `json:"overloaded,omitempty"`
	DiskHangs  bool          `json:"disk_hangs,omitempty"`
	Faults     []string      `json:"faults,omitempty"` // human-readable

	// LastError is PD's latest refusal, such as "store is tombstone"; it is
	// empty again after the next accepted heartbeat.
	LastError string `json:"last_error,omitempty"`
	// Refused counts consecutive failed starts. Each is retried after Timing.RestartAfter.
	Refused int `json:"refused,omitempty"`
}

// RegionState is the actual state of one Region. PD's view may be stale.
type RegionState struct {
	ID       uint64
	StartKey string // upper-case hex, as PD prints it

	ConfVer uint64

	// LeaderStore is 0 when the region has no leader.
	LeaderStore uint64
	// TwoLeaders reports a split brain: stale replicas have elected their own leader, and each group
	// accepts writes that the other never sees.
	TwoLeaders bool

	// Available reports whether clients can read and write.
	Available bool
	// HasMajority reports whether the Region can commit: in both halves of a joint configuration, a majority
	// of the voters are running and have the log.
	HasMajority bool
	Peers       []PeerState
}

// PeerState is the actual state of one replica.
type PeerState struct {
	Store uint64
	Role  string // PD's role_name: Voter, Learner, IncomingVoter, DemotingVoter
	// Votes reports whether the peer is a voter that responds to its leader and has the log.
	Votes bool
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
	err = f.withStore(id, func(s *simStore) { state = f.sim.storeState(s) })

	return state, err
}

func (f *Fleet) state(s *simStore) (state StoreState) {
	f.withSim(func(m *sim) { state = m.storeState(s) })

	return state
}

// Regions returns all regions, in key order.
func (f *Fleet) Regions() (list []RegionState) {
	f.withSim(func(m *sim) {
		for _, r := range m.sortedRegions() {
			list = append(list, m.regionState(r))
		}
	})

	return list
}

func (m *sim) storeState(s *simStore) StoreState {
	state := StoreState{
		ID: s.id, Spec: s.spec, Address: s.spec.address(), Running: s.running, Leaders: len(s.led),
		Latency: s.health.latency, SlowScore: s.slowScore(), Overloaded: s.isOverloaded, DiskHangs: s.diskHangs,
		LastError: s.lastError, Refused: s.failedStarts,
	}
	state.Regions, _ = m.diskUsage(s)

	note := func(has bool, fault string) {
		if has {
			state.Faults = append(state.Faults, fault)
		}
	}

	note(s.replaced, "replaced by a store with an empty disk")
	note(s.diskHangs, "disk hangs")
	note(s.isOverloaded, "overloaded")
	note(state.SlowScore > 1, "slow")
	note(s.busy, "busy")
	note(s.ignoresOperators, "ignores operators")
	note(s.cutOff, "cut off from the other stores")
	note(s.lastError != "", s.lastError)

	return state
}

func (m *sim) regionState(r *region) RegionState {
	state := RegionState{
		ID:          r.id,
		StartKey:    fmt.Sprintf("%X", r.start),
		ConfVer:     r.confVer,
		HasMajority: m.canCommit(r),
	}

	if s := m.leaderStore(r); s != nil {
		state.LeaderStore = s.id
		state.Available = s.canWrite() && m.hasQuorum(r, *r.leaderPeer())
	}

	for _, s := range m.stores {
		if old := s.stale[r.id]; old != nil && old.leader != 0 {
			state.TwoLeaders = true
		}
	}

	for _, p := range r.peers {
		state.Peers = append(state.Peers, PeerState{
			Store: p.store,
			Role:  p.role.String(),
			Votes: m.isResponsive(r, p) && m.canVote(p) && p.role != metapb.PeerRole_Learner,
		})
	}

	return state
}

// slowScore is the slow score that a store reports.
func (s *simStore) slowScore() uint64 { return max(uint64(s.health.disk), 1) }

// canWrite reports whether the process of a store runs and can write.
func (s *simStore) canWrite() bool { return s.running && !s.diskHangs }

// baseSize is the disk usage of an empty store, in MiB.
const baseSize = 64

// usedBytes returns the used bytes that a store reports, capped at its capacity.
func (m *sim) usedBytes(s *simStore) uint64 {
	_, size := m.diskUsage(s)
	return min(uint64(size+s.ballast+baseSize)<<20, s.spec.Capacity)
}
