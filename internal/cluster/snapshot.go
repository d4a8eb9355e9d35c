package cluster

import (
	"slices"
	"strings"
	"time"
)

// Field is the name of one reading of PD. In a Snapshot it is the JSON name of the field.
type Field string

// The readings of a Snapshot, except the stores.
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

// Unread has the errors of readings that failed. So a field that could not be read differs
// from an empty one.
type Unread map[Field]error

// SchemaVersion is the version of every JSON document that ebb prints. Within a version
// fields are only added.
const SchemaVersion = 2

// Snapshot is the state of the cluster, read from PD in parallel requests. A field that
// could not be read is empty; Unread then has the reason.
type Snapshot struct {
	// ReadAt is the time of PD when the stores were read, in full seconds. Ages of
	// heartbeats are relative to it.
	ReadAt    time.Time      `json:"read_at"`
	Members   *Members       `json:"members,omitempty"`
	Health    []MemberHealth `json:"health,omitempty"`
	PDVersion string         `json:"pd_version,omitempty"`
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
	// Recovered are the stores that it, or the last one, has removed. Their hosts must stay off.
	Recovered []StoreID `json:"recovered,omitempty"`

	Unread Unread `json:"-"`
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

// TellsLatency reports whether stores say how fast they answer: since PD and TiKV 6.6.
func (s *Snapshot) TellsLatency() bool {
	return slices.ContainsFunc(s.Stores, func(store Store) bool { return store.WriteLatency != nil })
}

// LocationLabels are the labels that say where a store is, the widest first, such as zone
// and host: those of the placement rule that has the most.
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

// Zone is where a store is by its location labels, such as "z1" or "z1/rack2"; "" if it has
// none. The host is left out, because the address says it.
func (s *Snapshot) Zone(store *Store) string {
	var parts []string
	for _, key := range s.LocationLabels() {
		if value := store.Label(key); key != "host" && value != "" {
			parts = append(parts, value)
		}
	}

	return strings.Join(parts, "/")
}
