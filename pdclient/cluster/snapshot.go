// Package cluster defines stores, Regions, placement rules and store limits as PD reports them, and the
// rules that apply to them: which peers are live, which Regions keep a quorum, and which stores a
// placement rule accepts. It has only values and pure functions, so that the safety rules can be tested
// exhaustively. Package pdclient reads these values from PD.
//
// Names follow PD and Raft.
package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Field identifies a part of a Snapshot that is read separately. Its value is the JSON name of that part.
type Field string

// The parts of a Snapshot, except the stores.
const (
	FieldMembers        Field = "members"
	FieldHealth         Field = "health"
	FieldPDVersion      Field = "pd_version"
	FieldDashboardURL   Field = "dashboard_url"
	FieldLimits         Field = "limits"
	FieldSchedule       Field = "schedule"
	FieldReplication    Field = "replication"
	FieldRules          Field = "rules"
	FieldRuleGroups     Field = "rule_groups"
	FieldEvictLeader    Field = "evict_leader"
	FieldPausedCheckers Field = "paused_checkers"
	FieldUnsafeRecovery Field = "unsafe_recovery"
)

// Unread holds the error of each part that could not be read, which distinguishes it from an empty one.
type Unread map[Field]error

// SchemaVersion is the version of every JSON document that ebb prints. Within a version
// fields are only added.
const SchemaVersion = 3

// Ref identifies a cluster. It is the field "cluster" of every JSON document.
type Ref struct {
	// ID is PD's cluster ID, and is omitted if it is unknown. JSON has it as a string, because JavaScript and jq 1.6
	// round numbers of this size.
	ID uint64 `json:"id,omitempty,string"`
	// Name is the name of the cluster, for people. Only display and notifications have it. In a notification, it has
	// the arguments that select the cluster.
	Name string `json:"name,omitempty"`
}

// Snapshot is the state of the cluster, read from PD in parallel requests. A field that
// could not be read is empty; Unread then has the reason.
type Snapshot struct {
	// ReadAt is the time of PD when the stores were read, in full seconds. Ages of
	// heartbeats are relative to it.
	ReadAt    time.Time      `json:"read_at"`
	Members   *Members       `json:"members,omitempty"`
	Health    []MemberHealth `json:"health,omitempty"`
	PDVersion string         `json:"pd_version,omitempty"`
	// KernelType is as in [PDStatus], or "" if it could not be read.
	KernelType string `json:"kernel_type,omitempty"`
	// EtcdQuota is the size in bytes at which the database of PD's leader stops accepting writes, to four
	// digits. It is 0 if it could not be read.
	EtcdQuota int64 `json:"etcd_quota_bytes,omitempty"`
	// DashboardURL is the client URL of the PD member that serves TiDB Dashboard, if there
	// is one.
	DashboardURL string             `json:"dashboard_url,omitempty"`
	Stores       []Store            `json:"stores"`
	Limits       StoreLimits        `json:"limits,omitempty"`
	Schedule     *ScheduleConfig    `json:"schedule,omitempty"`
	Replication  *ReplicationConfig `json:"replication,omitempty"`
	// Rules is empty if placement rules are off.
	Rules      []Rule      `json:"rules,omitempty"`
	RuleGroups []RuleGroup `json:"rule_groups,omitempty"`
	// EvictLeader are the stores in the evict-leader scheduler.
	EvictLeader []StoreID `json:"evict_leader,omitempty"`
	// PausedCheckers are the paused checkers.
	PausedCheckers []string `json:"paused_checkers,omitempty"`
	// UnsafeRecovery is the last message about a running unsafe recovery, if there is one.
	UnsafeRecovery string `json:"unsafe_recovery,omitempty"`
	// Recovered are the stores that the current or last unsafe recovery removed. Their hosts must stay
	// off.
	Recovered []StoreID `json:"recovered,omitempty"`
	// DRAutoSync is nil unless PD's configuration was read, and has that replication mode.
	DRAutoSync *DRAutoSync `json:"dr_auto_sync,omitempty"`
	// HasRecentElection is set by the caller if stores are silent, and may not have reached a new PD leader yet.
	HasRecentElection bool `json:"recent_election,omitempty"`

	Unread Unread `json:"-"`
}

// DRAutoSync is the state of the replication from a primary site to a disaster recovery (DR) site
// (HTTPReplicationStatus in pkg/replication/replication_mode.go, PD 7.5.7 and 8.5.7).
type DRAutoSync struct {
	// State is sync, async_wait, async or sync_recover. It is "" if it could not be read.
	State string `json:"state"`
	// ACIDConsistent is false while the DR site catches up, Region by Region. It is nil if PD does not report it.
	ACIDConsistent *bool `json:"acid_consistent,omitempty"`
}

// RecoveryRisks returns what an operator must know before an unsafe recovery from the DR site. d can be nil.
func (d *DRAutoSync) RecoveryRisks() []string {
	switch {
	case d == nil || d.State == "sync":
		return nil
	case d.State == "":
		return []string{"ebb could not read the state of DR auto-sync; before a recovery from the DR site, " +
			"check acid_consistent in PD's /pd/api/v1/replication_mode/status"}
	case d.ACIDConsistent != nil && !*d.ACIDConsistent:
		return []string{"DR auto-sync is in state " + d.State + ", and PD reports acid_consistent: false; " +
			"a recovery from the DR site can lose committed writes and leave partial transactions"}
	}

	return []string{"DR auto-sync is in state " + d.State + ": the DR site can lack committed writes"}
}

// Store returns a store by id, or nil if PD has no record of it.
func (s *Snapshot) Store(id StoreID) *Store {
	for i := range s.Stores {
		if s.Stores[i].ID == id {
			return &s.Stores[i]
		}
	}

	return nil
}

// ClusterID returns the cluster ID, or 0 if PD's members could not be read.
func (s *Snapshot) ClusterID() uint64 {
	if s.Members == nil {
		return 0
	}

	return s.Members.ClusterID
}

// LeaderURL is the first client URL of PD's leader; "" if there is none, or it could not be read.
func (s *Snapshot) LeaderURL() string {
	if s.Members == nil {
		return ""
	}

	return cmp.Or(s.Members.Leader.ClientURLs...)
}

// LocationLabels returns the longest list of location labels in the replication config or any placement
// rule. The widest label comes first, as in zone, host.
func (s *Snapshot) LocationLabels() []string {
	var labels []string
	if s.Replication != nil {
		labels = s.Replication.LocationLabels
	}

	for i := range s.Rules {
		if more := s.Rules[i].LocationLabels; len(more) > len(labels) {
			labels = more
		}
	}

	return labels
}

// Zone returns a store's location, such as "z1" or "z1/rack2", or "" if it has no location labels. It
// omits the host, which the address already shows.
func (s *Snapshot) Zone(store *Store) string {
	var parts []string
	for _, key := range s.LocationLabels() {
		if value := store.Label(key); key != "host" && value != "" {
			parts = append(parts, value)
		}
	}

	return strings.Join(parts, "/")
}

// SchedulingStopReason returns the reason why PD's checkers schedule nothing, or "" if the snapshot shows none.
func (s *Snapshot) SchedulingStopReason() string {
	checker := "rule"
	if s.Replication != nil && !s.Replication.EnablePlacementRules {
		checker = "replica"
	}

	switch conf := s.Schedule; {
	case s.UnsafeRecovery != "":
		return "an unsafe recovery is running: " + s.UnsafeRecovery
	case conf != nil && conf.HaltScheduling:
		return "halt-scheduling is true"
	case slices.Contains(s.PausedCheckers, checker):
		return "the " + checker + " checker is paused"
	case conf == nil:
	case conf.ReplicaScheduleLimit == 0:
		return "replica-schedule-limit is 0"
	case checker == "replica" && !conf.ReplaceOfflineReplica:
		return "enable-replace-offline-replica is false, which applies when placement rules are disabled"
	}

	return ""
}

// SlowEviction is the state of evict-slow-store-scheduler and evict-slow-trend-scheduler. The zero value means that
// they list no store, or do not exist.
//
// Both drop a Tombstone store from their list in their next run. If its record was removed before that run, PD
// panics (evict_slow_store.go and evict_slow_trend.go in pkg/schedule/schedulers, 8.1 and 8.5.7).
type SlowEviction struct {
	// Stores are the stores whose leaders the schedulers have evicted.
	Stores []StoreID
	// Unknown is set if such a scheduler exists, but its list cannot be read.
	Unknown bool
	// Stopped is set together with Unknown if the scheduler is paused, or PD's settings keep it from running.
	Stopped bool
}

// Member is one PD server.
type Member struct {
	Name       string   `json:"name"`
	ID         uint64   `json:"member_id"`
	ClientURLs []string `json:"client_urls"`
	Version    string   `json:"binary_version,omitempty"`
}

// Members are the members of PD, as returned by one of them.
type Members struct {
	ClusterID uint64   `json:"cluster_id"`
	Members   []Member `json:"members"`
	// Leader is the zero Member if PD has no leader.
	Leader Member `json:"leader"`
}

// Has reports whether one of the addresses (host:port) is that of a member.
func (m *Members) Has(addresses []string) bool {
	return m != nil && slices.ContainsFunc(m.Members, func(member Member) bool {
		return slices.ContainsFunc(member.ClientURLs, func(url string) bool {
			_, address, _ := strings.Cut(url, "://")
			return slices.Contains(addresses, address)
		})
	})
}

// MemberHealth is the health of a member according to PD. In every PD version it only proves that the
// member's HTTP port responds.
type MemberHealth struct {
	Name       string   `json:"name"`
	ID         uint64   `json:"member_id"`
	ClientURLs []string `json:"client_urls"`
	Healthy    bool     `json:"health"`
}

// CollectTimeout is the longest time that PD waits after its start for Regions to report,
// before it schedules (schedule.prepareChecker, 4.0 to master).
const CollectTimeout = 5 * time.Minute

// PDStatus describes the process of the PD leader.
type PDStatus struct {
	Version string `json:"version"`

	// KernelType distinguishes the classic kernel from that of TiDB X, whose stores keep their data in
	// object storage. It is "" in PD 8.5 and earlier.
	KernelType string `json:"kernel_type,omitempty"`

	// StartTime is the start of the process, which can be earlier than its election as
	// leader; zero if PD did not return it.
	StartTime time.Time `json:"start_time"`
}

// MaintenanceTask is a task that holds the maintenance lock of PD (RFC 0118). A cluster
// has one such task at a time, of any tool.
type MaintenanceTask struct {
	// Type is the tool, such as "br". ID identifies one run of it.
	Type        string `json:"type"`
	ID          string `json:"id"`
	Started     int64  `json:"start_timestamp"` // in seconds, by PD's clock
	Description string `json:"description"`
}

// String describes the task. Its text comes from another tool.
func (t *MaintenanceTask) String() string {
	s := fmt.Sprintf("%s task %q", t.Type, t.ID)
	if t.Started > 0 {
		s += " of " + time.Unix(t.Started, 0).UTC().Format(time.RFC3339)
	}

	if t.Description != "" {
		s += fmt.Sprintf(" (%q)", t.Description)
	}

	return s
}

// ScheduleConfig has the settings of the schedule section that affect a scale-in. A
// pointer is nil if this PD does not have the setting.
type ScheduleConfig struct {
	ReplicaScheduleLimit    int           `json:"replica_schedule_limit"`
	MergeScheduleLimit      int           `json:"merge_schedule_limit"`
	MaxSnapshotCount        int           `json:"max_snapshot_count"`
	MaxPendingPeerCount     int           `json:"max_pending_peer_count"`
	MaxStoreDownTime        time.Duration `json:"max_store_down_time"`
	PatrolRegionInterval    time.Duration `json:"patrol_region_interval"`
	LowSpaceRatio           float64       `json:"low_space_ratio"`
	HighSpaceRatio          float64       `json:"high_space_ratio"`
	ReplaceOfflineReplica   bool          `json:"enable_replace_offline_replica"`
	MakeUpReplica           bool          `json:"enable_make_up_replica"`
	RemoveExtraReplica      bool          `json:"enable_remove_extra_replica"`
	RemoveDownReplica       bool          `json:"enable_remove_down_replica"`
	LocationReplacement     bool          `json:"enable_location_replacement"`
	HaltScheduling          bool          `json:"halt_scheduling"` // 7.2 and later, false before
	StoreLimitVersion       string        `json:"store_limit_version,omitempty"`
	EnableJointConsensus    *bool         `json:"enable_joint_consensus,omitempty"`
	PatrolRegionWorkerCount *int          `json:"patrol_region_worker_count,omitempty"` // 8.5 and later

	// DefaultStoreLimit applies to the TiKV stores without a limit of their own (master, tikv/pd#10900).
	DefaultStoreLimit *StoreLimit `json:"default_store_limit,omitempty"`
}

// ReplicationConfig is the replicate section.
type ReplicationConfig struct {
	MaxReplicas          int      `json:"max_replicas"`
	LocationLabels       []string `json:"location_labels"`
	IsolationLevel       string   `json:"isolation_level"`
	EnablePlacementRules bool     `json:"enable_placement_rules"`
}

// DefaultRule returns max-replicas, location-labels and isolation-level as a rule. The
// replica checker of PD uses them if placement rules are off.
func (c *ReplicationConfig) DefaultRule() Rule {
	return Rule{
		GroupID:        "pd",
		ID:             "default",
		Role:           RoleVoter,
		Count:          c.MaxReplicas,
		LocationLabels: c.LocationLabels,
		IsolationLevel: c.IsolationLevel,
	}
}

// LimitUnlimited is the rate that means "no limit" to PD. PD sets it as the remove-peer
// limit of a store that goes Offline (4.0 to master).
const LimitUnlimited = 1e8

// LimitType is the name of a store limit.
type LimitType string

// The limit types of POST /store/{id}/limit.
const (
	AddPeer    LimitType = "add-peer"
	RemovePeer LimitType = "remove-peer"
)

// StoreLimit is the number of peers that PD adds to and removes from a store in a minute.
type StoreLimit struct {
	AddPeer    float64 `json:"add-peer"`    // per minute
	RemovePeer float64 `json:"remove-peer"` // per minute
	// LastResort indicates to a forecast that the store receives only the Regions that no other store can take.
	// PD has no such setting, so the client never sets it.
	LastResort bool `json:"-"`
}

// Rate returns the limit of one type.
func (l StoreLimit) Rate(t LimitType) float64 {
	if t == AddPeer {
		return l.AddPeer
	}

	return l.RemovePeer
}

// DefaultStoreLimit returns PD's built-in limit of a new store (4.0 to master). See also
// [Snapshot.DefaultLimit].
func DefaultStoreLimit(engine Engine) StoreLimit {
	if engine == TiFlash {
		return StoreLimit{AddPeer: 30, RemovePeer: 30}
	}

	return StoreLimit{AddPeer: 15, RemovePeer: 15}
}

// The size of a Region decides how much it counts against a store limit: up to
// EmptyRegionMiB nothing, up to SmallRegionMiB a fifth, otherwise as one
// (core.EmptyRegionApproximateSize, storelimit.SmallRegionThreshold, PD 4.0 to master).
const (
	EmptyRegionMiB = 1
	SmallRegionMiB = 20
)

// StoreLimits has the limits by store. A store without an entry has the default, which PD
// does not show.
type StoreLimits map[StoreID]StoreLimit

// LimitOf returns the configured limit of a store.
func (s *Snapshot) LimitOf(store *Store) StoreLimit {
	if limit, ok := s.Limits[store.ID]; ok {
		return limit
	}

	return s.DefaultLimit(store.Engine())
}

// DefaultLimit returns the limit of a store that has none of its own: schedule.default-store-limit if PD
// has that setting, and otherwise the built-in limit. The setting does not apply to TiFlash.
func (s *Snapshot) DefaultLimit(engine Engine) StoreLimit {
	if engine == TiFlash || s.Schedule == nil || s.Schedule.DefaultStoreLimit == nil {
		return DefaultStoreLimit(engine)
	}

	return *s.Schedule.DefaultStoreLimit
}

// WithStores returns a shallow copy of the snapshot that has other stores.
func (s *Snapshot) WithStores(stores []Store) *Snapshot {
	other := *s
	other.Stores = stores

	return &other
}
