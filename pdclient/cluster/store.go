package cluster

import (
	"math"
	"slices"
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

func (s StoreState) String() string { return nameOf(s, StateUp, StateOffline, StateTombstone) }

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

func (s NodeState) String() string { return nameOf(s, "Preparing", "Serving", "Removing", "Removed") }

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
	// Hosts are additional names of the store's machine, taken from the topology.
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

	// StartTime is when the store's process started, or zero if unknown.
	StartTime time.Time `json:"start_time"`
	// LastHeartbeat is zero if the store has never sent a heartbeat to this PD.
	LastHeartbeat time.Time `json:"last_heartbeat"`

	// Capacity, Available and Used are rounded by PD; see Size.
	Capacity  Size `json:"capacity"`
	Available Size `json:"available"`
	Used      Size `json:"used"`

	LeaderCount int `json:"leader_count"`
	RegionCount int `json:"region_count"`
	// LeaderSizeMiB and RegionSizeMiB are sums of approximate Region sizes.
	LeaderSizeMiB int64 `json:"leader_size_mib"`
	RegionSizeMiB int64 `json:"region_size_mib"`
	// LeaderWeight and RegionWeight are set with pd-ctl store weight. They are nil for the default of 1; see
	// [Store.Weights].
	LeaderWeight *float64 `json:"leader_weight,omitempty"`
	RegionWeight *float64 `json:"region_weight,omitempty"`
	// LearnerCount is 0 before PD 7.1.
	LearnerCount     int `json:"learner_count,omitempty"`
	PendingPeerCount int `json:"pending_peer_count,omitempty"`

	IsBusy    bool `json:"is_busy,omitempty"`
	SlowScore int  `json:"slow_score,omitempty"`
	// NetworkSlowScore rates the connection to each other store from 1 to 100 (unreachable). Healthy
	// connections are omitted.
	NetworkSlowScore map[StoreID]int `json:"network_slow_score,omitempty"`
	// WriteLatency is the recent write latency, or nil if PD does not report it, as with TiKV 6.5 and 7.5.
	WriteLatency *time.Duration `json:"write_latency_ns,omitempty"`
	// Hangs is set by the caller if it observed that the store's disk completes no writes. PD does not
	// report this.
	Hangs bool `json:"hangs,omitempty"`
	// MayHang is set by the caller instead of Hangs if the store is slow, and its writes could not be observed.
	MayHang bool `json:"may_hang,omitempty"`
	// IsWriteProbed is set by the caller if it has tried to observe the writes. Otherwise Hangs and MayHang prove nothing.
	IsWriteProbed bool `json:"-"`

	SendingSnapCount   int `json:"sending_snap_count,omitempty"`
	ReceivingSnapCount int `json:"receiving_snap_count,omitempty"`
	ApplyingSnapCount  int `json:"applying_snap_count,omitempty"`

	// Doubt is set by the caller if the store sends no heartbeats, but may be serving. PD does not report this.
	Doubt Doubt `json:"doubt,omitempty"`
}

// Doubt is the reason why a store without heartbeats does not count as dead. The zero value means that there is
// none.
type Doubt string

// The values of Doubt.
const (
	DoubtResponds Doubt = "responds" // its status port responds
	DoubtRuns     Doubt = "runs"     // its process runs, and shows no fault
	// DoubtStarting means that the store runs, but has started too recently for a heartbeat to be overdue.
	DoubtStarting Doubt = "starting"
	// DoubtUnverified means that the store could not be checked, and that PD itself may be the cause.
	DoubtUnverified Doubt = "unverified"
)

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

// Weights returns the weights of the store. PD divides the leader score and the Region score of a store by them, and
// balances the scores (StoreInfo.LeaderScore and RegionScore, PD 8.5.7).
func (s *Store) Weights() (leader, region float64) {
	leader, region = 1, 1
	if s.LeaderWeight != nil {
		leader = *s.LeaderWeight
	}

	if s.RegionWeight != nil {
		region = *s.RegionWeight
	}

	return leader, region
}

// DiskUsed returns the fraction of the disk that would be in use after adding more bytes, or 0 if PD does
// not report the sizes.
func (s *Store) DiskUsed(more float64) float64 {
	if !s.Available.Known || s.Capacity.Bytes == 0 {
		return 0
	}

	used := 1 - (float64(s.Available.Bytes)-more)/float64(s.Capacity.Bytes)

	return max(math.Round(used*1000), 1) / 1000 // as precise as PD's figures
}

// Engine is the kind of a store.
type Engine string

// Engines. TiFlashCompute nodes have no Regions (disaggregated TiFlash).
const (
	TiKV           Engine = "tikv"
	TiFlash        Engine = "tiflash"
	TiFlashCompute Engine = "tiflash_compute"
	// UnknownEngine stands for any other value of the label.
	UnknownEngine Engine = "unknown"
)

// Name returns the display name of the engine, such as "TiKV".
func (e Engine) Name() string {
	return map[Engine]string{
		TiKV: "TiKV", TiFlash: "TiFlash", TiFlashCompute: "TiFlash compute", UnknownEngine: "unknown-engine",
	}[e]
}

// CanHold reports whether a store of the engine can hold a peer with the role. Only TiKV can vote, and a TiFlash
// compute node stores no Regions at all (pingcap/tiflash#9750).
func (e Engine) CanHold(role PeerRole) bool {
	return e == TiKV || role == Learner && e != TiFlashCompute
}

// EngineLabel is the label of TiFlash stores. TiKV stores do not have it.
const EngineLabel = "engine"

// Engine returns the kind of the store, from its engine label. PD takes a store for TiKV only if the
// label is empty or "tikv" (master, pkg/core/store.go).
func (s *Store) Engine() Engine {
	switch e := Engine(s.Label(EngineLabel)); e {
	case "":
		return TiKV
	case TiKV, TiFlash, TiFlashCompute:
		return e
	}

	return UnknownEngine
}

// HeartbeatAge returns the time since the last heartbeat. now must be the time of PD. ok
// is false if the store has never sent one, or if it is more than a second later than now,
// because then now is from another clock.
func (s *Store) HeartbeatAge(now time.Time) (age time.Duration, ok bool) {
	age = now.Sub(s.LastHeartbeat)
	if s.LastHeartbeat.IsZero() || age < -time.Second-clockResolution {
		return 0, false
	}

	return max(age, 0), true
}

// Unheard reports whether PD has not received any heartbeat from the store, which has
// probably just registered. Such a store is neither live nor dead.
func (s *Store) Unheard() bool { return s.State != Tombstone && s.LastHeartbeat.IsZero() }

// clockResolution is the precision of the HTTP Date header, which is the only way to read
// the clock of PD.
const clockResolution = time.Second

// Silent reports whether the store has sent heartbeats, but has no recent one. Silence costs the store its vote, and
// lifts ebb's limits. It is false for a store that is gone, whose heartbeats PD rejects.
func (s *Store) Silent(now time.Time) bool {
	return !s.Gone() && !s.Unheard() && !s.HasRecentHeartbeat(now)
}

// Dead reports whether the store is silent, and no other evidence contradicts PD; see Doubt. The removal of a dead
// store is exempt from some checks, so a heartbeat in the future, whose age is unknown, is not enough.
func (s *Store) Dead(now time.Time) bool {
	if !s.Silent(now) {
		return false
	}

	_, isAgeKnown := s.HeartbeatAge(now)

	return isAgeKnown && s.Doubt == ""
}

// Disconnected reports whether PD calls the store Disconnected or Down. PD's clock is more precise than
// the time that it returns, so this can be true up to a second before HeartbeatAge exceeds
// DisconnectedAfter.
func (s *Store) Disconnected() bool {
	return s.StateName == StateDisconnected || s.StateName == StateDown
}

// HasJustFailed reports whether the store has been silent for less than a minute. It may only be restarting, and PD
// can call it Disconnected before the election timeout of its Regions has passed, which is 10 to 20 seconds.
func (s *Store) HasJustFailed(now time.Time) bool {
	age, heard := s.HeartbeatAge(now)
	return heard && s.Silent(now) && age < time.Minute
}

// RestartTime is how long a TiKV with much data can take to start again.
const RestartTime = 10 * time.Minute

// MayReturn reports whether the store is running or may be restarting: it is not Tombstone and has been
// silent for less than RestartTime.
func (s *Store) MayReturn(now time.Time) bool {
	age, heard := s.HeartbeatAge(now)
	return s.State != Tombstone && !(heard && age >= RestartTime)
}

// Live reports whether the vote of the store counts: PD has the store, it is Up or Offline
// (an Offline store still serves), it is not destroyed, and its last heartbeat is not
// older than DisconnectedAfter.
func (s *Store) Live(now time.Time) bool {
	return !s.Gone() && !s.PhysicallyDestroyed && s.HasRecentHeartbeat(now)
}

// HasRecentHeartbeat reports whether PD receives the heartbeats of the store.
func (s *Store) HasRecentHeartbeat(now time.Time) bool {
	age, ok := s.HeartbeatAge(now)
	return ok && age <= DisconnectedAfter && !s.Disconnected()
}

// Gone reports whether PD has no record of the store (s is nil), or the store is
// Tombstone. Peers on such a store are orphans.
func (s *Store) Gone() bool { return s == nil || s.State == Tombstone }

// Leaving reports whether PD is moving Regions off the store.
func (s *Store) Leaving() bool { return s.State == Offline }

// FilterStores returns the stores that keep accepts. It does not copy them.
func FilterStores(list []Store, keep func(*Store) bool) []*Store {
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

// Size is a number of bytes as printed by PD, rounded to four significant digits
// ("1.465TiB"). The true value is at most Precision away from Bytes. Checks must use
// AtLeast or AtMost, whichever is less favourable.
type Size struct {
	Bytes     uint64 `json:"bytes"`
	Precision uint64 `json:"precision"` // bytes, plus or minus
	// Known is false if PD did not report the size, because the store has not sent a
	// heartbeat to this PD leader yet.
	Known bool `json:"known"`
}

// AtLeast returns the smallest possible value.
func (s Size) AtLeast() uint64 {
	return s.Bytes - min(s.Precision, s.Bytes)
}

// AtMost returns the largest possible value.
func (s Size) AtMost() uint64 { return s.Bytes + s.Precision }

// SpecialUseLabel is the label that reserves a store for some Regions
// (filter.SpecialUseKey, PD 4.0 to master).
const SpecialUseLabel = "specialUse"

// SpecialUse reports whether the store gets no ordinary peers, because it is reserved
// (filter.NewSpecialUseFilter, PD 4.0 to master).
func (s *Store) SpecialUse() bool {
	use := s.Label(SpecialUseLabel)
	return use == "hotRegion" || use == "reserved"
}

// A store with fewer Regions and more free space than this is never low on space
// (core.InitClusterRegionThreshold and initialMinSpace, 5.0 to master).
const (
	FewRegions      = 100
	FewRegionsSpace = 8 << 30
)

// LowSpace reports whether PD stops sending Regions to the store because available/capacity is less than 1
// - low-space-ratio (core.StoreInfo.IsLowSpace, PD 4.0 to master).
//
// PD uses exact sizes but returns rounded ones. The result is Inconclusive if it depends on the rounding, if
// conf is nil, or if PD has no capacity for the store. PD accepts such a store until it receives a
// heartbeat.
func (s *Store) LowSpace(conf *ScheduleConfig) Ternary {
	if !s.Capacity.Known || s.Capacity.Bytes == 0 || !s.Available.Known {
		return Inconclusive
	}

	few := s.RegionCount < FewRegions
	if few && s.Available.AtLeast() > FewRegionsSpace {
		return No
	}

	if conf == nil {
		return Inconclusive
	}

	free := 1 - conf.LowSpaceRatio
	certainly := float64(s.Available.AtMost()) < free*float64(s.Capacity.AtLeast())
	maybe := float64(s.Available.AtLeast()) < free*float64(s.Capacity.AtMost())

	excused := few && s.Available.AtMost() > FewRegionsSpace
	switch {
	case certainly && !excused:
		return Yes
	case maybe:
		return Inconclusive
	}

	return No
}

// LeavingStores returns the sorted IDs of the stores that PD is draining.
func LeavingStores(snap *Snapshot) []StoreID {
	ids := StoreIDs(FilterStores(snap.Stores, (*Store).Leaving))
	slices.Sort(ids) // PD lists them in any order

	return ids
}
