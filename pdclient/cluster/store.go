package cluster

import (
	"cmp"
	"fmt"
	"math"
	"net"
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
	// LearnerCount is 0 before PD 7.1.
	LearnerCount     int `json:"learner_count,omitempty"`
	PendingPeerCount int `json:"pending_peer_count,omitempty"`

	IsBusy    bool `json:"is_busy,omitempty"`
	SlowScore int  `json:"slow_score,omitempty"`
	// NetworkSlowScore rates the connection to each other store from 1 to 100 (unreachable). Healthy
	// connections are omitted.
	NetworkSlowScore map[StoreID]int `json:"network_slow_score,omitempty"`
	// WriteLatency is the recent write latency, or nil if PD does not report it (before 6.6).
	WriteLatency *time.Duration `json:"write_latency_ns,omitempty"`
	// Hangs is set by the caller if it observed that the store's disk completes no writes. PD does not
	// report this.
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
)

// Name returns the display name of the engine, such as "TiKV".
func (e Engine) Name() string {
	return map[Engine]string{TiKV: "TiKV", TiFlash: "TiFlash", TiFlashCompute: "TiFlash compute"}[e]
}

// EngineLabel is the label of TiFlash stores. TiKV stores do not have it.
const EngineLabel = "engine"

// Engine returns the kind of the store, from its engine label.
func (s *Store) Engine() Engine {
	if e := Engine(s.Label(EngineLabel)); e == TiFlash || e == TiFlashCompute {
		return e
	}

	return TiKV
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

// Silent reports whether the last heartbeat of the store is older than DisconnectedAfter.
// It is false if the age is unknown, and for a Tombstone store, whose heartbeats PD
// rejects.
func (s *Store) Silent(now time.Time) bool {
	age, heard := s.HeartbeatAge(now)
	return s.State != Tombstone && heard && (age > DisconnectedAfter || s.Disconnected())
}

// Disconnected reports whether PD calls the store Disconnected or Down. PD's clock is more precise than
// the time that it returns, so this can be true up to a second before HeartbeatAge exceeds
// DisconnectedAfter.
func (s *Store) Disconnected() bool {
	return s.StateName == StateDisconnected || s.StateName == StateDown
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
	return !s.Gone() && !s.PhysicallyDestroyed && s.hasRecentHeartbeat(now)
}

// hasRecentHeartbeat reports whether PD receives the heartbeats of the store.
func (s *Store) hasRecentHeartbeat(now time.Time) bool {
	age, ok := s.HeartbeatAge(now)
	return ok && age <= DisconnectedAfter && !s.Disconnected()
}

// Gone reports whether PD has no record of the store (s is nil), or the store is
// Tombstone. Peers on such a store are orphans.
func (s *Store) Gone() bool { return s == nil || s.State == Tombstone }

// Leaving reports whether PD is moving Regions off the store.
func (s *Store) Leaving() bool { return s.State == Offline }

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
// PD uses exact sizes but returns rounded ones. The result is CannotTell if it depends on the rounding, if
// conf is nil, or if PD has no capacity for the store. PD accepts such a store until it receives a
// heartbeat.
func (s *Store) LowSpace(conf *ScheduleConfig) Answer {
	if !s.Capacity.Known || s.Capacity.Bytes == 0 || !s.Available.Known {
		return CannotTell
	}

	few := s.RegionCount < FewRegions
	if few && s.Available.AtLeast() > FewRegionsSpace {
		return No
	}

	if conf == nil {
		return CannotTell
	}

	free := 1 - conf.LowSpaceRatio
	certainly := float64(s.Available.AtMost()) < free*float64(s.Capacity.AtLeast())
	maybe := float64(s.Available.AtLeast()) < free*float64(s.Capacity.AtMost())

	excused := few && s.Available.AtMost() > FewRegionsSpace
	switch {
	case certainly && !excused:
		return Yes
	case maybe:
		return CannotTell
	}

	return No
}

// Ability is a bit set of the roles that a store can perform for its Regions.
type Ability uint8

// The abilities.
const (
	Vote    Ability = 1 << iota // its vote counts for a majority
	Receive                     // it can take new replicas
	Lead                        // it can lead Regions
)

// Condition is an abnormal state of a store. Conditions rely on current evidence, not on TiKV's scores
// alone: those take minutes to fall after a recovery, and freeze when a store dies.
type Condition struct {
	// Bars are the abilities that a store with this condition lacks.
	Bars Ability
	has  func(s *Store, now time.Time, snap *Snapshot) bool
}

// The conditions.
var (
	// Unheard stores have sent no heartbeat to this PD leader yet.
	Unheard = Condition{Vote | Receive | Lead, func(s *Store, _ time.Time, _ *Snapshot) bool {
		return s.Unheard()
	}}
	// Silent stores have stopped sending heartbeats.
	Silent = Condition{Vote | Receive | Lead, func(s *Store, now time.Time, _ *Snapshot) bool {
		return !s.Unheard() && !s.hasRecentHeartbeat(now)
	}}
	// Hanging stores send heartbeats, but their disk does not write.
	Hanging = Condition{Vote | Receive | Lead, func(s *Store, now time.Time, _ *Snapshot) bool {
		return s.Hangs && s.hasRecentHeartbeat(now)
	}}
	// CutOff stores send heartbeats, but most other stores do not reach them.
	CutOff = Condition{Vote | Receive | Lead, (*Store).isCutOff}
	// Full stores are low on space, by PD's low-space-ratio.
	Full = Condition{Receive, func(s *Store, now time.Time, snap *Snapshot) bool {
		return s.hasRecentHeartbeat(now) && s.LowSpace(snap.Schedule) == Yes
	}}
	// Busy stores are overloaded; see Snapshot.Load.
	Busy = Condition{Receive, func(s *Store, now time.Time, snap *Snapshot) bool {
		return s.hasRecentHeartbeat(now) && len(snap.Load(s)) > 0
	}}
	// Evicted stores are in PD's evict-leader scheduler.
	Evicted = Condition{Lead, func(s *Store, _ time.Time, snap *Snapshot) bool {
		return slices.Contains(snap.EvictLeader, s.ID)
	}}

	allConditions = []Condition{Unheard, Silent, Hanging, CutOff, Full, Busy, Evicted}
)

// Has reports whether a store has a condition. One that is gone has none.
func (s *Snapshot) Has(store *Store, c Condition) bool {
	return !store.Gone() && c.has(store, s.ReadAt, s)
}

// With returns the stores that have a condition.
func (s *Snapshot) With(c Condition) []*Store {
	return StoresThat(s.Stores, func(store *Store) bool { return s.Has(store, c) })
}

// Can reports whether a store is neither gone nor destroyed, and no condition bars the ability.
func (s *Snapshot) Can(store *Store, a Ability) bool { return store.can(a, s.ReadAt, s) }

func (s *Store) can(a Ability, now time.Time, snap *Snapshot) bool {
	if s.Gone() || s.PhysicallyDestroyed {
		return false
	}

	return !slices.ContainsFunc(allConditions, func(c Condition) bool { return c.Bars&a != 0 && c.has(s, now, snap) })
}

// emptySnapshot disables the conditions that depend on the rest of the cluster.
var emptySnapshot Snapshot

// canVote is Can(Vote) without the network check, which the quorum rule does itself for each pair of stores:
// see connected.
func (s *Store) canVote(now time.Time) bool { return s.can(Vote, now, &emptySnapshot) }

// Load returns the indicators of overload on a store, named as in PD.
func (s *Snapshot) Load(store *Store) (signs []string) {
	if store.IsBusy {
		signs = append(signs, "is_busy")
	}

	if store.Slow() {
		signs = append(signs, fmt.Sprintf("slow_score %d", store.SlowScore))
	}

	if s.Schedule.TooManySnapshots(store) {
		signs = append(signs, fmt.Sprintf("%d snapshots (max-snapshot-count %d)",
			max(store.ReceivingSnapCount, store.SendingSnapCount), s.Schedule.MaxSnapshotCount))
	}

	if s.Schedule.TooManyPendingPeers(store) {
		signs = append(signs, fmt.Sprintf("%d pending peers (max-pending-peer-count %d)",
			store.PendingPeerCount, s.Schedule.MaxPendingPeerCount))
	}

	return signs
}

// TooManySnapshots reports whether PD sends the store no Region until it has fewer snapshots.
func (c *ScheduleConfig) TooManySnapshots(s *Store) bool {
	return c != nil && max(s.ReceivingSnapCount, s.SendingSnapCount) > c.MaxSnapshotCount
}

// TooManyPendingPeers is TooManySnapshots for pending peers, which PD shows since 8.5.
func (c *ScheduleConfig) TooManyPendingPeers(s *Store) bool {
	return c != nil && c.MaxPendingPeerCount > 0 && s.PendingPeerCount > c.MaxPendingPeerCount
}

const (
	// SlowStoreScore is the slow score (1 to 100) at which a store counts as slow, and at
	// which the evict-slow-store scheduler of PD acts.
	SlowStoreScore = 80
	// SlowLatency is the latency of a write from which on the slow score rises.
	SlowLatency = 200 * time.Millisecond
	// unreachableScore is the network slow score (1 to 100) of a store that does not respond. The score
	// falls with the first timely response.
	unreachableScore = 100
	// scoreSettleTime is how long after a store's start the scores of other stores may still refer to its previous
	// process.
	scoreSettleTime = 2 * time.Minute
)

// Slow reports whether writes take too long now.
func (s *Store) Slow() bool {
	return s.SlowScore >= SlowStoreScore && (s.WriteLatency == nil || *s.WriteLatency >= SlowLatency)
}

// CanHang reports whether the store's metrics are consistent with a hung disk. An overloaded disk looks
// the same.
func (s *Store) CanHang(now time.Time) bool {
	return s.Engine() == TiKV && s.Live(now) && s.Slow() && s.WriteLatency != nil
}

// hasLostContact reports whether s gets no responses from other. If other has just started, the score may be
// stale, so it counts only if other cannot reach s either.
func (s *Store) hasLostContact(other *Store) bool {
	if s == nil || other == nil || s.NetworkSlowScore[other.ID] < unreachableScore {
		return false
	}

	return s.LastHeartbeat.Sub(other.StartTime) > scoreSettleTime || other.NetworkSlowScore[s.ID] >= unreachableScore
}

// isConnected reports whether two live stores can reach each other. An isolated store reports all others as
// unreachable, so connectivity is evaluated per pair: the majority side of a partition remains available.
func (m Stores) isConnected(a, b StoreID) bool {
	return a == b || !m[a].hasLostContact(m[b]) && !m[b].hasLostContact(m[a])
}

// isCutOff reports whether a live store cannot reach most of the other TiKV stores. It only identifies the
// faulty store; quorum verdicts use connected.
func (s *Store) isCutOff(now time.Time, snap *Snapshot) bool {
	missed := StoresThat(snap.Stores, func(other *Store) bool { return s.hasLostContact(other) || other.hasLostContact(s) })
	if len(missed) == 0 || !s.Live(now) {
		return false
	}

	others := StoresThat(snap.Stores, func(other *Store) bool {
		return other.ID != s.ID && other.Engine() == TiKV && other.Live(now)
	})

	total := len(others)

	return 2*len(slices.DeleteFunc(others, func(other *Store) bool { return slices.Contains(missed, other) })) < total
}

// Level is one level of failure domains, such as hosts or zones.
type Level struct {
	// Of is "host", or a location label, such as "zone".
	Of string
	// With lists for each store the domains whose failure takes it down, its own first. A store without an
	// entry could be in any domain.
	With map[StoreID][]string
}

// Levels returns the host level, followed by one level per location label, widest first. Hosts are
// physical machines. Labels can be wrong, so two stores on one machine each also belong to the zone of the
// other.
func (s *Snapshot) Levels() []Level {
	labels, machines := s.LocationLabels(), s.machines()

	hosts := Level{"host", make(map[StoreID][]string)}
	for i := range s.Stores {
		store := &s.Stores[i]
		hosts.With[store.ID] = store.machineNames()

		// In Kubernetes, only the label identifies the machine.
		if place := store.Location(labels[:slices.Index(labels, "host")+1]); place != "" {
			hosts.With[store.ID] = append(hosts.With[store.ID], "label "+place)
		}
	}

	levels := []Level{hosts}
	for depth, label := range labels {
		if label != "host" {
			levels = append(levels, s.labelLevel(labels[:depth+1], machines))
		}
	}

	return levels
}

// labelLevel is the level of the last of the labels.
func (s *Snapshot) labelLevel(labels []string, machines []Machine) Level {
	l := Level{labels[len(labels)-1], make(map[StoreID][]string)}

	for i := range s.Stores {
		store := &s.Stores[i]

		together := []*Store{store}
		for _, m := range machines {
			if slices.Contains(m.Stores, store) {
				together = append(together, m.Stores...)
			}
		}

		for _, other := range together {
			if place := other.Location(labels); place != "" && !slices.Contains(l.With[store.ID], place) {
				l.With[store.ID] = append(l.With[store.ID], place)
			}
		}
	}

	return l
}

// Machine is a host with several TiKV stores.
type Machine struct {
	Host   string
	Stores []*Store
}

func (s *Store) isUpTiKV() bool { return s.State == Up && s.Engine() == TiKV }

// machines are the hosts on which several TiKV stores are Up, each with its stores by id.
func (s *Snapshot) machines() (shared []Machine) {
	up := StoresThat(s.Stores, (*Store).isUpTiKV)
	slices.SortFunc(up, func(a, b *Store) int { return cmp.Compare(a.ID, b.ID) })

	on := make(map[string][]*Store)
	for _, store := range up {
		for _, name := range store.machineNames() {
			on[name] = append(on[name], store)
		}
	}

	for _, store := range up {
		for _, name := range store.machineNames() {
			same := func(m Machine) bool { return slices.Equal(m.Stores, on[name]) }
			if len(on[name]) > 1 && !slices.ContainsFunc(shared, same) {
				shared = append(shared, Machine{name, on[name]})
			}
		}
	}

	return shared
}

// Misplaced returns the machines whose stores have different or missing location labels. PD treats such a
// machine as several and may put two replicas of a Region on it. A machine that runs all stores is
// omitted, because labels make no difference there.
func (s *Snapshot) Misplaced() []Machine {
	labels, up := s.LocationLabels(), StoresThat(s.Stores, (*Store).isUpTiKV)

	return slices.DeleteFunc(s.machines(), func(m Machine) bool {
		place := m.Stores[0].Location(labels)
		elsewhere := func(s *Store) bool { return place == "" || s.Location(labels) != place }

		return !slices.ContainsFunc(m.Stores, elsewhere) || len(m.Stores) == len(up)
	})
}

// MachineOfAll returns the machine on which all these stores run; "" if there are several, or no stores.
func MachineOfAll(stores []*Store) string {
	if len(stores) == 0 {
		return ""
	}

	for _, name := range stores[0].machineNames() {
		elsewhere := func(s *Store) bool { return !slices.Contains(s.machineNames(), name) }

		if !slices.ContainsFunc(stores, elsewhere) {
			return name
		}
	}

	return ""
}

// machineNames are the names of the machine that the store runs on: those in the topology, and
// the host in its address.
func (s *Store) machineNames() []string {
	names := slices.Clone(s.Hosts)
	host, _, err := net.SplitHostPort(s.Address)
	host = strings.ToLower(host)
	if err == nil && !slices.Contains(names, host) {
		names = append(names, host)
	}

	return names
}

// Location returns the store's values for labels, joined by "/", or "" if one is missing.
func (s *Store) Location(labels []string) string {
	var parts []string
	for _, key := range labels {
		if s.Label(key) == "" {
			return ""
		}

		parts = append(parts, s.Label(key))
	}

	return strings.Join(parts, "/")
}
