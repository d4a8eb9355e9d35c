package cluster

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"
)

// StoreID is the id that PD gave to a TiKV or TiFlash store. 0 means "none".
type StoreID uint64

func (id StoreID) String() string { return strconv.FormatUint(uint64(id), 10) }

// StoreState is metapb.StoreState, the state that PD persists.
type StoreState int

// The three states of metapb.StoreState (kvproto, unchanged since 4.0).
const (
	Up StoreState = iota
	Offline
	Tombstone
)

var storeStates = map[StoreState]string{Up: StateUp, Offline: StateOffline, Tombstone: StateTombstone}

func (s StoreState) String() string {
	return cmp.Or(storeStates[s], "StoreState("+strconv.Itoa(int(s))+")")
}

// Names of states that PD computes for stores that are Up. An Offline store never has
// them, even if it is dead (PD 4.0 to master).
const (
	StateUp           = "Up"
	StateRegistered   = "Registered"   // Up, no heartbeat yet; PD calls it Down
	StateDisconnected = "Disconnected" // Up, last heartbeat more than 20 s ago
	StateDown         = "Down"         // Up, silent for more than max-store-down-time
	StateOffline      = "Offline"
	StateTombstone    = "Tombstone"
)

// NodeState is metapb.NodeState.
type NodeState int

// The states of metapb.NodeState.
const (
	Preparing NodeState = iota
	Serving
	Removing
	Removed
)

var nodeStates = map[NodeState]string{
	Preparing: "Preparing",
	Serving:   "Serving",
	Removing:  "Removing",
	Removed:   "Removed",
}

func (s NodeState) String() string { return nodeStates[s] }

// Label is one key=value pair of a store.
type Label struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// DisconnectedAfter is the time without heartbeats after which PD calls an Up store
// Disconnected: storeDisconnectDuration, 20 s in PD 4.0 to master.
const DisconnectedAfter = 20 * time.Second

// Store is one TiKV or TiFlash store as PD reports it.
type Store struct {
	ID StoreID `json:"id"`
	// Address, PeerAddress and StatusAddress are "host:port" or empty, so they are safe in
	// a URL, a command or a script.
	Address       string `json:"address"`
	PeerAddress   string `json:"peer_address,omitempty"`
	StatusAddress string `json:"status_address,omitempty"`
	// InvalidAddress is the quoted text of an address that is not "host:port". Any process
	// that reaches PD can register a store with any text, so use it for display only.
	InvalidAddress string `json:"invalid_address,omitempty"`
	// Hosts are names of its machine that only the topology has.
	Hosts      []string `json:"hosts,omitempty"`
	DeployPath string   `json:"deploy_path,omitempty"`
	Version    string   `json:"version,omitempty"`
	Labels     []Label  `json:"labels,omitempty"`

	State StoreState `json:"state"`
	// StateName is the name of the state as PD returned it, or StateRegistered; see the
	// State constants.
	StateName string    `json:"state_name"`
	NodeState NodeState `json:"node_state"`
	// PhysicallyDestroyed is set by a forced delete and cannot be
	// undone.
	PhysicallyDestroyed bool `json:"physically_destroyed,omitempty"`

	// StartTime is when the process of the store started; zero if PD does not know.
	StartTime time.Time `json:"start_time"`
	// LastHeartbeat is zero if the store has never sent a heartbeat to this PD.
	LastHeartbeat time.Time `json:"last_heartbeat"`

	// Capacity, Available and Used are rounded by PD; see Size.
	Capacity  Size `json:"capacity"`
	Available Size `json:"available"`
	Used      Size `json:"used"`

	LeaderCount int `json:"leader_count"`
	RegionCount int `json:"region_count"`
	// LeaderSizeMiB and RegionSizeMiB are sums of approximate region sizes.
	LeaderSizeMiB int64 `json:"leader_size_mib"`
	RegionSizeMiB int64 `json:"region_size_mib"`
	// LearnerCount is 0 before PD 7.1.
	LearnerCount     int `json:"learner_count,omitempty"`
	PendingPeerCount int `json:"pending_peer_count,omitempty"`

	IsBusy    bool `json:"is_busy,omitempty"`
	SlowScore int  `json:"slow_score,omitempty"`
	// NetworkSlowScore says how badly the store reaches others, 1 to 100. Stores that it reaches
	// well are left out.
	NetworkSlowScore map[StoreID]int `json:"network_slow_score,omitempty"`
	// WriteLatency is how long a write took lately; nil if PD does not say (before 6.6).
	WriteLatency *time.Duration `json:"write_latency_ns,omitempty"`
	// Hangs is set if the store was seen to write nothing, because its disk hangs. PD does not say so.
	Hangs              bool `json:"hangs,omitempty"`
	SendingSnapCount   int  `json:"sending_snap_count,omitempty"`
	ReceivingSnapCount int  `json:"receiving_snap_count,omitempty"`
	ApplyingSnapCount  int  `json:"applying_snap_count,omitempty"`
}

// Label returns the value of a label, or "". Keys are compared without case, as in
// StoreInfo.GetLabelValue of PD.
func (s *Store) Label(key string) string {
	for _, l := range s.Labels {
		if strings.EqualFold(l.Key, key) {
			return l.Value
		}
	}

	return ""
}

// DiskUsed returns the used share of the store's disk with so many more bytes on it; 0 if PD
// does not tell.
func (s *Store) DiskUsed(more float64) float64 {
	if !s.Available.Known || s.Capacity.Bytes == 0 {
		return 0
	}

	used := 1 - (float64(s.Available.Bytes)-more)/float64(s.Capacity.Bytes)

	return max(math.Round(used*1000), 1) / 1000 // as precise as PD's figures
}

// Engine is the kind of a store.
type Engine string

// Engines. TiFlashCompute nodes have no regions (disaggregated TiFlash).
const (
	TiKV           Engine = "tikv"
	TiFlash        Engine = "tiflash"
	TiFlashCompute Engine = "tiflash_compute"
)

// Name is the engine as people write it.
func (e Engine) Name() string {
	return map[Engine]string{TiKV: "TiKV", TiFlash: "TiFlash", TiFlashCompute: "TiFlash compute"}[e]
}

// EngineLabel is the label of TiFlash stores. TiKV stores do not have it.
const EngineLabel = "engine"

// Engine returns the kind of the store, from its engine label.
func (s *Store) Engine() Engine {
	switch s.Label(EngineLabel) {
	case "tiflash":
		return TiFlash
	case "tiflash_compute":
		return TiFlashCompute
	}

	return TiKV
}

// HeartbeatAge returns the time since the last heartbeat. now must be the time of PD. ok
// is false if the store has never sent one, or if it is more than a second later than now,
// because then now is from another clock.
func (s *Store) HeartbeatAge(now time.Time) (age time.Duration, ok bool) {
	if s.LastHeartbeat.IsZero() {
		return 0, false
	}

	age = now.Sub(s.LastHeartbeat)
	switch {
	case age < -time.Second-clockResolution:
		return 0, false
	case age < 0:
		return 0, true
	}

	return age, true
}

// Unheard reports whether PD has not received any heartbeat from the store, which has
// probably just registered. Such a store is neither live nor dead.
func (s *Store) Unheard() bool { return s.State != Tombstone && s.LastHeartbeat.IsZero() }

// clockResolution is the precision of the HTTP Date header, which is the only way to read
// the clock of PD.
const clockResolution = time.Second

// Silent reports whether the last heartbeat of the store is older than DisconnectedAfter.
// It is false if the age is unknown, and for a Tombstone store, whose heartbeats PD
// rejects.
func (s *Store) Silent(now time.Time) bool {
	age, known := s.HeartbeatAge(now)
	return s.State != Tombstone && known && (age > DisconnectedAfter || s.Disconnected())
}

// Disconnected reports whether PD misses heartbeats of a store that is Up. Its clock is more
// precise than the time that it returns, so it can say so up to a second earlier.
func (s *Store) Disconnected() bool {
	return s.StateName == StateDisconnected || s.StateName == StateDown
}

// RestartTime is how long a TiKV with much data can take to start again.
const RestartTime = 10 * time.Minute

// MayReturn reports whether the store runs, or can be restarting: it has not been silent for
// longer than that can take.
func (s *Store) MayReturn(now time.Time) bool {
	age, known := s.HeartbeatAge(now)
	return s.State != Tombstone && !(known && age >= RestartTime)
}

// Live reports whether the vote of the store counts: PD has the store, it is Up or Offline
// (an Offline store still serves), it is not destroyed, and its last heartbeat is not
// older than DisconnectedAfter.
func (s *Store) Live(now time.Time) bool {
	return !s.Gone() && !s.PhysicallyDestroyed && s.beats(now)
}

// beats reports whether PD receives the heartbeats of the store.
func (s *Store) beats(now time.Time) bool {
	age, ok := s.HeartbeatAge(now)
	return ok && age <= DisconnectedAfter && !s.Disconnected()
}

// Gone reports whether PD has no record of the store (s is nil), or the store is
// Tombstone. Peers on such a store are orphans.
func (s *Store) Gone() bool { return s == nil || s.State == Tombstone }

// Leaving reports whether PD is moving regions off the store.
func (s *Store) Leaving() bool { return s.State == Offline }
