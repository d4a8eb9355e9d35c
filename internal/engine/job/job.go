// Package job describes an approved change to a cluster, and stores it in PD's etcd.
//
// A job has a spec and a status, as a Kubernetes object has. The spec is what an operator approved,
// and is the only source of approval: the reconciler runs a step only if the spec covers it. The
// status has only facts that cannot be read from the cluster; progress is observed, see [Observation].
//
// Anyone who can write to PD can forge a job, so a stored job records an approval but does not prove
// it. A process keeps its own copy of the spec, and only ever narrows that copy with [Spec.Narrow].
package job

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Job is an approved change to one cluster, and its progress. It never contains programs, SSH options
// or paths of the control machine.
type Job struct {
	// ID starts with the creation time in UTC, as in "20261226-073800-k3qa".
	ID      string      `json:"id"`
	Cluster cluster.Ref `json:"cluster"`
	// Command is the command that created the job: scale-in, prune or force-remove.
	Command string `json:"command"`
	// Actor is the user who created the job, as user@host.
	Actor string `json:"actor"`
	// Reason is the value of --reason.
	Reason    string    `json:"reason,omitempty"`
	CreatedAt time.Time `json:"created_at"`
	Spec      Spec      `json:"spec"`
	Status    Status    `json:"status"`
}

// New returns a job without stores.
func New(clusterID uint64, operation, actor string, now time.Time) *Job {
	now = now.UTC().Truncate(time.Second)

	return &Job{
		ID:        now.Format(idTimeLayout) + "-" + strings.ToLower(rand.Text()[:4]),
		Cluster:   cluster.Ref{ID: clusterID},
		Command:   operation,
		Actor:     actor,
		CreatedAt: now,
	}
}

const idTimeLayout = "20060102-150405"

// Spec is the desired state that an operator approved. The zero value approves nothing.
type Spec struct {
	// Stores lists the stores in the order in which they are scaled in.
	Stores []StoreSpec `json:"stores"`
	// AcceptedRisks are the values of --accept-risk.
	AcceptedRisks []string `json:"accepted_risks,omitempty"`
	// OneByOne starts a store only after the previous store is Tombstone.
	OneByOne    bool  `json:"one_by_one,omitempty"`
	EvictLeader bool  `json:"evict_leader,omitempty"`
	Speed       Speed `json:"speed,omitempty"`
	// To lists the target stores. If it is empty, PD chooses them.
	To []cluster.StoreID `json:"targets,omitempty"`
	// Cleanup is either "later" or "never". It is omitted for the default, "now".
	Cleanup Cleanup `json:"cleanup,omitempty"`
}

// StoreSpec is the part of a spec for one store.
type StoreSpec struct {
	// ID is 0 for a node in the topology that PD has no record of.
	ID cluster.StoreID `json:"store_id,omitempty"`
	// Node is the tiup ID, or "" if the store is not in the topology.
	Node string `json:"node,omitempty"`
	// Address is the address in PD. It is only displayed.
	Address string `json:"address,omitempty"`
	Target  Phase  `json:"target_phase"`
	// Host is the SSH address that Deletions are approved for. It is "" if no list was shown.
	Host string `json:"host,omitempty"`
	// Deletions lists the directories and exporter units that were shown and approved.
	Deletions []string `json:"deletions,omitempty"`
	// KeepData moves the files aside instead of deleting them. LeaveFiles leaves them where they are, and takes precedence.
	KeepData   bool `json:"keep_data,omitempty"`
	LeaveFiles bool `json:"leave_files,omitempty"`
	// Rebuild replaces the store with an empty one. Its node stays, and the data in Deletions is only moved aside.
	Rebuild bool `json:"rebuild,omitempty"`
	// RemoveTargets approves the removal of the store from Prometheus, and of its host if that has no other instance.
	RemoveTargets bool `json:"remove_targets,omitempty"`
	// LastHeartbeat is the last heartbeat of the store in the approved plan of a force-remove. Other commands omit it.
	LastHeartbeat time.Time `json:"last_heartbeat,omitzero"`
	// Overrides are the IDs of the protections that this approval overrides.
	Overrides []string `json:"overrides,omitempty"`
	// Protections are the other protections of the store. They have records of their own, and are not stored in the job.
	Protections Protections `json:"protections,omitempty"`
}

// Status records the events since the approval that cannot be read from the cluster.
type Status struct {
	// Stores is keyed by [StoreSpec.Key].
	Stores map[string]StoreStatus `json:"stores,omitempty"`
}

// StoreStatus is the last result for one store.
type StoreStatus struct {
	// Phase is the last phase that a process verified, and Since is the time of that check.
	Phase Phase     `json:"phase"`
	Since time.Time `json:"since,omitzero"`
	// Error is the error of the last attempt, or "" if it did not fail.
	Error string `json:"error,omitempty"`
}

// Speed is how far ebb may raise PD's store limits.
type Speed string

// The speeds.
const (
	DefaultSpeed Speed = ""     // PD's own limits
	AutoSpeed    Speed = "auto" // as fast as write latency allows
	MaxSpeed     Speed = "max"  // no limit
)

// speeds are in rising order.
var speeds = []Speed{DefaultSpeed, AutoSpeed, MaxSpeed}

// slowerSpeed returns the slower of two speeds. An unknown speed counts as the default.
func slowerSpeed(a, b Speed) Speed {
	i := min(slices.Index(speeds, a), slices.Index(speeds, b))
	return speeds[max(i, 0)]
}

// Cleanup is when the files of a store are deleted. Its node can leave the topology without that.
type Cleanup string

// The values of --cleanup.
const (
	CleanupNow   Cleanup = ""      // the node stays in the topology until its host is clean
	CleanupLater Cleanup = "later" // a host that cannot be cleaned now is left to a later prune
	CleanupNever Cleanup = "never" // nothing is deleted
)

var cleanups = []Cleanup{CleanupLater, CleanupNow, CleanupNever}

// Option returns the flag that selects the value. It adds nothing for the default.
func (c Cleanup) Option() advice.Option {
	return map[Cleanup]advice.Option{CleanupLater: advice.CleanupLater, CleanupNever: advice.CleanupNever}[c]
}

// Key identifies a store within a job: its ID, or its node if it has no ID.
func (s *StoreSpec) Key() string {
	if s.ID == 0 {
		return s.Node
	}

	return s.ID.String()
}

// Keys returns the key of each store.
func Keys(stores []StoreSpec) []string {
	return lists.Map(stores, func(s StoreSpec) string { return s.Key() })
}

// HasName reports whether name is the ID, the node, the address or the host of the store.
func (s *StoreSpec) HasName(name string) bool {
	addresses := lists.Where([]string{s.Node, s.Address}, func(address string) bool { return address != "" })

	return s.Key() == name || slices.ContainsFunc(addresses, func(address string) bool {
		return topology.SameAddress(address, name) || topology.SameAddress(cluster.HostOf(address), name)
	})
}

// CoversPath reports whether path is an approved directory, or lies below one. host is an SSH address.
func (s *StoreSpec) CoversPath(host, path string) bool {
	return host == s.Host && slices.ContainsFunc(s.Deletions, func(dir string) bool {
		return strings.HasPrefix(path+"/", dir+"/")
	})
}

// String returns "store 4 (10.0.1.7:20160)", or the node of a store without an ID.
func (s *StoreSpec) String() string {
	if s.ID == 0 {
		return s.Node
	}

	return cluster.StoreName(s.ID, s.Address)
}

// Store returns a pointer to the entry for a store, or nil. If id is not 0, only the ID is compared, because a new
// store can have the same node. If id is 0, the entry is found by its node, even if that entry has an ID.
func (s *Spec) Store(id cluster.StoreID, node string) *StoreSpec {
	for i, store := range s.Stores {
		hasID := id != 0 && store.ID == id
		hasNode := id == 0 && node != "" && store.Node == node

		if hasID || hasNode {
			return &s.Stores[i]
		}
	}

	return nil
}

// Put adds the entry for a store, or replaces it.
func (s *Spec) Put(store StoreSpec) {
	old := s.Store(store.ID, store.Node)
	if old == nil {
		s.Stores = append(s.Stores, store)
		return
	}

	// PD or the topology may have dropped the store since, so the entry keeps its earlier names.
	store.ID = old.ID
	store.Node = cmp.Or(store.Node, old.Node)
	*old = store
}

// Includes reports whether the spec takes each of the stores at least to its target phase.
func (s *Spec) Includes(stores []StoreSpec) bool {
	for _, store := range stores {
		entry := s.Store(store.ID, store.Node)
		if entry == nil || !entry.Target.HasReached(store.Target) {
			return false
		}
	}

	return true
}

// Overrides returns the overrides of all stores.
func (s *Spec) Overrides() (ids []string) {
	for _, store := range s.Stores {
		ids = lists.AppendNew(ids, store.Overrides...)
	}

	return ids
}

// Extend adds the approval of a repeated command. It keeps the options and the deletions that the command lacks,
// because another process may still be running with them. What happens to a store's files follows the new command.
func (s *Spec) Extend(added *Spec) {
	s.AcceptedRisks = lists.AppendNew(s.AcceptedRisks, added.AcceptedRisks...)
	s.OneByOne = s.OneByOne || added.OneByOne
	s.EvictLeader = s.EvictLeader || added.EvictLeader
	s.Cleanup = added.Cleanup

	if added.Speed != DefaultSpeed {
		s.Speed = added.Speed
	}

	if len(added.To) > 0 {
		s.To = added.To
	}

	for _, store := range added.Stores {
		if old := s.Store(store.ID, store.Node); old != nil {
			store.keepDeletions(old)
		}

		s.Put(store)
	}
}

// keepDeletions adds the deletions of an earlier entry, unless s has a list for another host.
func (s *StoreSpec) keepDeletions(old *StoreSpec) {
	if s.Host == "" || s.Host == old.Host {
		s.Host = old.Host
		s.Deletions = lists.AppendNew(old.Deletions, s.Deletions...)
	}
}

// Target returns the phase that all stores which are not cancelled are approved for.
func (s *Spec) Target() Phase {
	target := Removed

	for _, store := range s.Stores {
		if !store.IsCancelled() {
			target = commonPhase(target, store.Target)
		}
	}

	return target
}

// removesTargets reports whether the removal from Prometheus is approved for any store.
func (s *Spec) removesTargets() bool {
	return slices.ContainsFunc(s.Stores, func(store StoreSpec) bool { return store.RemoveTargets })
}

// HasRebuild reports whether any store is to be rebuilt.
func (s *Spec) HasRebuild() bool {
	return slices.ContainsFunc(s.Stores, func(store StoreSpec) bool { return store.Rebuild })
}

// QueueStopper returns the store whose cancellation has stopped the queue, or nil.
func (s *Spec) QueueStopper() *StoreSpec {
	for i, store := range s.Stores {
		if store.StopsQueue() {
			return &s.Stores[i]
		}
	}

	return nil
}

// Clone returns a deep copy. Like [Spec.Narrow], it returns nil for an empty list of stores, risks or deletions, so
// that the two results can be compared.
func (s *Spec) Clone() Spec {
	clone := *s
	clone.AcceptedRisks = append([]string(nil), s.AcceptedRisks...)
	clone.To = slices.Clone(s.To)
	clone.Stores = nil

	for _, store := range s.Stores {
		store.Deletions = append([]string(nil), store.Deletions...)
		store.Overrides = slices.Clone(store.Overrides)
		store.Protections = slices.Clone(store.Protections)
		clone.Stores = append(clone.Stores, store)
	}

	return clone
}

// withoutProtections returns a copy of the spec as it is stored.
func (s *Spec) withoutProtections() Spec {
	clone := s.Clone()
	for i := range clone.Stores {
		clone.Stores[i].Protections = nil
	}

	return clone
}

// Narrow returns the intersection of s and other. For any value of other, the result approves nothing
// that s does not.
func (s *Spec) Narrow(other *Spec) Spec {
	narrowed := Spec{
		AcceptedRisks: intersect(s.AcceptedRisks, other.AcceptedRisks),
		OneByOne:      s.OneByOne || other.OneByOne,
		EvictLeader:   s.EvictLeader && other.EvictLeader,
		Speed:         slowerSpeed(s.Speed, other.Speed),
		Cleanup:       s.Cleanup,
	}

	// An intersection of the targets would cordon more stores than were approved. If the lists differ, PD chooses.
	if slices.Equal(s.To, other.To) {
		narrowed.To = slices.Clone(s.To)
	}

	for _, store := range s.Stores {
		// Neither a rebuild nor a removal includes the other.
		if theirs := other.Store(store.ID, store.Node); theirs != nil && theirs.Node == store.Node && theirs.Rebuild == store.Rebuild {
			narrowed.Stores = append(narrowed.Stores, store.narrow(theirs))
		}
	}

	return narrowed
}

func (s *StoreSpec) narrow(other *StoreSpec) StoreSpec {
	narrowed := *s
	narrowed.Target = commonPhase(s.Target, other.Target)
	narrowed.KeepData = s.KeepData || other.KeepData
	narrowed.RemoveTargets = s.RemoveTargets && other.RemoveTargets
	narrowed.LeaveFiles = s.LeaveFiles || other.LeaveFiles
	narrowed.Overrides = intersect(s.Overrides, other.Overrides)
	narrowed.Deletions = nil

	if other.LastHeartbeat.Before(s.LastHeartbeat) {
		narrowed.LastHeartbeat = other.LastHeartbeat
	}

	if s.Host == other.Host {
		narrowed.Deletions = lists.Where(s.Deletions, func(path string) bool { return other.CoversPath(s.Host, path) })
	}

	for _, p := range other.Protections {
		narrowed.protect(p)
	}

	return narrowed
}

// Covers reports whether s approves all that other does.
func (s *Spec) Covers(other *Spec) bool {
	common := other.Narrow(s)

	// No value of Cleanup includes another: one that deletes less also checks less.
	return s.Cleanup == other.Cleanup && encode(&common) == encode(new(other.Clone()))
}

// Traits returns those of the operation that the job runs.
func (j *Job) Traits() change.Traits { return change.TraitsOf(j.Command) }

// NeedsTopology reports whether the job prunes or rebuilds stores, which it cannot do without the topology.
func (j *Job) NeedsTopology() bool {
	if j.Traits().Destroys {
		return j.Spec.HasRebuild()
	}

	return j.Spec.Target() == Removed
}

// Digest identifies a plan: 32 hexadecimal digits of a SHA-256 sum over the cluster, the operation, the spec
// and further terms of the plan. The order of the stores counts only if they leave one by one.
func (s *Spec) Digest(clusterID uint64, operation string, terms []string) string {
	spec := s.withoutProtections() // KeepData and LeaveFiles already contain their effects
	terms = slices.Clone(terms)

	slices.Sort(terms)
	slices.Sort(spec.AcceptedRisks)
	slices.Sort(spec.To)

	if !spec.OneByOne {
		slices.SortFunc(spec.Stores, func(a, b StoreSpec) int { return cmp.Compare(a.Key(), b.Key()) })
	}

	text := encode([]any{clusterID, operation, spec, slices.Compact(terms)})

	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(text)))
}

// SetStatus replaces the status of a store.
func (j *Job) SetStatus(store *StoreSpec, status StoreStatus) {
	if j.Status.Stores == nil {
		j.Status.Stores = make(map[string]StoreStatus)
	}

	j.Status.Stores[store.Key()] = status
}

func encode(v any) string {
	text, _ := json.Marshal(v) // the types of this package have no value that cannot be encoded
	return string(text)
}

func intersect(a, b []string) []string {
	return lists.Where(a, func(item string) bool { return slices.Contains(b, item) })
}
