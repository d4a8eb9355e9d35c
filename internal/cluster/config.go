package cluster

import (
	"fmt"
	"strings"
	"time"
)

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
}

// Rate returns the limit of one type.
func (l StoreLimit) Rate(t LimitType) float64 {
	if t == AddPeer {
		return l.AddPeer
	}

	return l.RemovePeer
}

// DefaultStoreLimit returns the limit of a new store (4.0 to master).
func DefaultStoreLimit(engine Engine) StoreLimit {
	if engine == TiFlash {
		return StoreLimit{AddPeer: 30, RemovePeer: 30}
	}

	return StoreLimit{AddPeer: 15, RemovePeer: 15}
}

// The size of a region decides how much it counts against a store limit: up to
// EmptyRegionMiB nothing, up to SmallRegionMiB a fifth, otherwise as one
// (core.EmptyRegionApproximateSize, storelimit.SmallRegionThreshold, PD 4.0 to master).
const (
	EmptyRegionMiB = 1
	SmallRegionMiB = 20
)

// StoreLimits has the limits by store. A store without an entry has the default, which PD
// does not show.
type StoreLimits map[StoreID]StoreLimit

// RegionStats has the number of peers on each store, including stores that PD has no
// record of. These show orphan peers.
type RegionStats struct {
	Regions     int             `json:"regions"`
	PeerCount   map[StoreID]int `json:"peer_count"`
	LeaderCount map[StoreID]int `json:"leader_count"`
	// PeerMiB is the sum of the approximate sizes of the regions.
	PeerMiB map[StoreID]int64 `json:"peer_size_mib,omitempty"`
}

// Leaders returns the number of regions whose leader PD knows. A PD that has just started
// knows its regions from its disk, without leaders.
func (s *RegionStats) Leaders() int {
	n := 0
	for _, count := range s.LeaderCount {
		n += count
	}

	return n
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
	if s.Precision >= s.Bytes {
		return 0
	}

	return s.Bytes - s.Precision
}

// AtMost returns the largest possible value.
func (s Size) AtMost() uint64 { return s.Bytes + s.Precision }

// MiB is one mebibyte in bytes, the unit of PD's region sizes.
const MiB = 1 << 20

// FormatEstimate writes how long something will take: "about a minute", "about 2.5 min",
// "about 1h23m". No estimate is good to the second, and what the store limits allow in
// seconds takes PD a minute.
func FormatEstimate(d time.Duration) string {
	half := d.Round(30 * time.Second).Minutes()
	minutes := int(d.Round(time.Minute).Minutes())
	switch {
	case half <= 1:
		return "about a minute"
	case half < 4:
		return fmt.Sprintf("about %g min", half)
	case minutes < 60:
		return fmt.Sprintf("about %d min", minutes)
	case minutes < 24*60:
		return fmt.Sprintf("about %dh%02dm", minutes/60, minutes%60)
	}

	return fmt.Sprintf("about %dd%dh", minutes/60/24, minutes/60%24)
}

// FormatDuration writes a time span in two units at most: "40s", "4m40s", "2h13m",
// "3d4h"; never as "04:40", which reads like a time of day. A negative one, as two
// clocks that disagree make it, keeps its sign.
func FormatDuration(d time.Duration) string {
	if d < 0 {
		return "-" + FormatDuration(-d)
	}

	seconds := int64(d.Round(time.Second) / time.Second)
	minutes, hours := seconds/60, seconds/3600
	switch {
	case seconds < 60:
		return fmt.Sprintf("%ds", seconds)
	case seconds < 3600:
		return fmt.Sprintf("%dm%02ds", minutes, seconds%60)
	case hours < 24:
		return fmt.Sprintf("%dh%02dm", hours, minutes%60)
	}

	return fmt.Sprintf("%dd%dh", hours/24, hours%24)
}

// Percent writes a share of 1: "62%".
func Percent(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) }

// FormatMiB is FormatBytes for a size that PD gives in MiB.
func FormatMiB(mib int64) string { return FormatBytes(uint64(max(mib, 0)) * MiB) }

// FormatBytes writes a size in units of 1024, as PD does: "93.8 GiB".
func FormatBytes(bytes uint64) string {
	value, unit := float64(bytes), 0
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for value >= 1023.95 && unit < len(units)-1 {
		value /= 1024
		unit++
	}

	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + " " + units[unit]
}
