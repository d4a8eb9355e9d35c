package cluster

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
)

// RegionID identifies a Region. 0 means none.
type RegionID uint64

func (id RegionID) String() string { return strconv.FormatUint(uint64(id), 10) }

// PeerRole is metapb.PeerRole as a number: 0 voter, 1 learner, 2 incoming voter, 3
// demoting voter.
type PeerRole int

// The roles of metapb.PeerRole. IncomingVoter and DemotingVoter exist only
// while a Region is in a joint configuration.
const (
	Voter PeerRole = iota
	Learner
	IncomingVoter
	DemotingVoter
)

func (r PeerRole) String() string {
	return nameOf(r, "Voter", "Learner", "IncomingVoter", "DemotingVoter")
}

// Peer is one copy of a Region on one store.
type Peer struct {
	ID        uint64   `json:"id"`
	StoreID   StoreID  `json:"store_id"`
	Role      PeerRole `json:"role"`
	IsWitness bool     `json:"is_witness,omitempty"` // votes, holds no data (6.5 and later)
}

// DownPeer is a peer that the leader has not reached for DownSeconds. TiKV reports it only
// after max-peer-down-duration (10 min by default).
type DownPeer struct {
	Peer        Peer   `json:"peer"`
	DownSeconds uint64 `json:"down_seconds"`
}

// RegionEpoch counts the changes of a Region: ConfVer those of its peers, Version those of
// its key range.
type RegionEpoch struct {
	ConfVer uint64 `json:"conf_ver"`
	Version uint64 `json:"version"`
}

// Region is a Region as its leader last reported it to PD. PD does not return the time of
// that report, and keeps the last one if the Region loses its leader.
type Region struct {
	ID RegionID `json:"id"`
	// StartKey and EndKey are raw bytes (PD sends them as hex). An empty EndKey
	// is the end of the key space.
	StartKey []byte      `json:"start_key"`
	EndKey   []byte      `json:"end_key"`
	Epoch    RegionEpoch `json:"epoch"`
	Peers    []Peer      `json:"peers"`
	// Leader has StoreID 0 if PD has no leader on record.
	Leader  Peer       `json:"leader"`
	Down    []DownPeer `json:"down_peers,omitempty"`
	Pending []Peer     `json:"pending_peers,omitempty"`
	// ApproximateSizeMiB is 0 until the first heartbeat after a PD restart.
	ApproximateSizeMiB int64 `json:"approximate_size_mib"`
	ApproximateKeys    int64 `json:"approximate_keys"`
}

// HasLeader reports whether PD has a leader on record. That leader may be dead: see LeaderLive.
func (r *Region) HasLeader() bool { return r.Leader.StoreID != 0 }

// PeerOn returns the peer on a store, or nil.
func (r *Region) PeerOn(id StoreID) *Peer {
	for i := range r.Peers {
		if r.Peers[i].StoreID == id {
			return &r.Peers[i]
		}
	}

	return nil
}

// InJointState reports whether a configuration change is unfinished.
func (r *Region) InJointState() bool {
	return slices.ContainsFunc(r.Peers, func(p Peer) bool {
		return p.Role == IncomingVoter ||
			p.Role == DemotingVoter
	})
}

// IsDown reports whether the leader has reported the peer as down.
func (r *Region) IsDown(peerID uint64) bool {
	return slices.ContainsFunc(r.Down, func(d DownPeer) bool { return d.Peer.ID == peerID })
}

// IsPending reports whether the peer is waiting for a snapshot or for entries.
func (r *Region) IsPending(peerID uint64) bool {
	return slices.ContainsFunc(r.Pending, func(p Peer) bool { return p.ID == peerID })
}

// MaxExamples is the largest number of Region ids in a RegionCount.
const MaxExamples = 5

// RegionCount is a number of Regions and a few of their ids.
type RegionCount struct {
	Count    int        `json:"count"`
	Examples []RegionID `json:"examples,omitempty"`
}

// Add counts a Region.
func (c *RegionCount) Add(id RegionID) {
	c.Count++

	if len(c.Examples) < MaxExamples {
		c.Examples = append(c.Examples, id)
	}
}

// String lists the examples: "7, 9, ...".
func (c RegionCount) String() string {
	text := humanize.Join(c.Examples, ", ")
	if c.Count > len(c.Examples) {
		text += ", ..."
	}

	return text
}

// Plus returns the sum of two counts. It lists an example of both only once.
func (c RegionCount) Plus(other RegionCount) RegionCount {
	sum := RegionCount{Count: c.Count + other.Count, Examples: lists.AppendNew(slices.Clone(c.Examples), other.Examples...)}
	sum.Examples = sum.Examples[:min(len(sum.Examples), MaxExamples)]
	return sum
}

// KeyRange is a range of raw keys; an empty End is the end of the key space.
type KeyRange struct {
	Start []byte `json:"start_key"`
	End   []byte `json:"end_key"`
}

// RegionLabel is a label that a RegionLabelRule puts on Regions.
type RegionLabel struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// RegionLabelRule labels the Regions of some key ranges.
type RegionLabelRule struct {
	ID       string        `json:"id"`
	Labels   []RegionLabel `json:"labels"`
	RuleType string        `json:"rule_type"`
	// Ranges is empty for rule types other than "key-range".
	Ranges []KeyRange `json:"ranges,omitempty"`
}

// DeniesScheduling reports whether the rule stops PD from scheduling its Regions (label
// schedule=deny). Backup and import tools set such rules for a while.
func (r *RegionLabelRule) DeniesScheduling() bool {
	return slices.ContainsFunc(r.Labels, func(l RegionLabel) bool {
		return l.Key == "schedule" && strings.EqualFold(l.Value, "deny")
	})
}

// RegionStats has the number of peers on each store, including stores that PD has no
// record of. These show orphan peers.
type RegionStats struct {
	Regions     int             `json:"regions"`
	PeerCount   map[StoreID]int `json:"peer_count"`
	LeaderCount map[StoreID]int `json:"leader_count"`
	// PeerMiB is the sum of the approximate sizes of the Regions.
	PeerMiB map[StoreID]int64 `json:"peer_size_mib,omitempty"`
}

// Leaders returns the number of Regions with a known leader. After a restart, PD loads its Regions from
// disk without their leaders.
func (s *RegionStats) Leaders() int {
	n := 0
	for _, count := range s.LeaderCount {
		n += count
	}

	return n
}

// MiB is one mebibyte in bytes, the unit of PD's Region sizes.
const MiB = 1 << 20

// Operator is a scheduling operation of PD on a Region. PD returns operators as text.
// Fields that could not be parsed are zero; Text always has the whole text.
type Operator struct {
	RegionID RegionID `json:"region_id"`
	// Desc is the kind of operator, such as "replace-rule-offline-peer" or
	// "admin-remove-peer".
	Desc string `json:"desc"`
	// Brief is the change, such as "mv peer: store [4] to [5]".
	Brief string `json:"brief,omitempty"`
	// Kinds are the kinds according to PD: "admin", "region", "leader", "replica",
	// "merge", ...
	Kinds []string    `json:"kinds,omitempty"`
	Epoch RegionEpoch `json:"epoch"`
	// RegionSizeMiB is the size of the Region when PD created the operator.
	RegionSizeMiB int64 `json:"region_size_mib,omitempty"`
	// Status is RUNNING, SUCCESS, TIMEOUT, CANCEL, REPLACE or EXPIRED. It is "" in lists.
	// In records it is SUCCESS, TIMEOUT, or "" for any other end.
	Status      string        `json:"status,omitempty"`
	CreatedAt   time.Time     `json:"created_at"`
	StartedAt   time.Time     `json:"started_at"`
	FinishedAt  time.Time     `json:"finished_at"` // records only
	CurrentStep int           `json:"current_step"`
	Steps       []string      `json:"steps,omitempty"`
	Timeout     time.Duration `json:"timeout_ns,omitempty"`
	Text        string        `json:"text"`
}

// RemovesPeerFrom reports whether the operator takes the Region's peer off a store: "mv peer:
// store [4] to [5]" or "rm peer: store [4]" (operator.Builder, PD 4.0 to master).
func (o *Operator) RemovesPeerFrom(store StoreID) bool {
	change, list, _ := strings.Cut(o.Brief, " peer: store [")
	list, _, _ = strings.Cut(list, "]")

	return (change == "mv" || change == "rm") && slices.Contains(strings.Fields(list), store.String())
}

// OnlyRemovesPeers reports whether the operator removes peers without a replacement.
func (o *Operator) OnlyRemovesPeers() bool { return strings.HasPrefix(o.Brief, "rm peer") }

// RemainingSteps returns the steps from the current one on.
func (o *Operator) RemainingSteps() []string {
	return o.Steps[min(max(o.CurrentStep, 0), len(o.Steps)):]
}

// MovesLeaderOnly reports whether the operator leaves the Region's peers unchanged. An operator that
// changes peers has the kind "region", in addition to "leader" if it transfers leadership first.
func (o *Operator) MovesLeaderOnly() bool {
	return slices.Contains(o.Kinds, "leader") && !slices.ContainsFunc(o.Kinds, func(kind string) bool {
		return slices.Contains([]string{"region", "merge", "split", "replica"}, kind)
	})
}

// StoresWithPeers returns the stores on which PD counts peers, sorted by ID. They can be Tombstone, or unknown to PD.
func (s *RegionStats) StoresWithPeers() []StoreID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.PeerCount)), func(id StoreID) bool { return id == 0 || s.PeerCount[id] == 0 })
}
