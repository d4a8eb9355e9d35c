// Package change defines the plan of a change to a cluster, and applies it. Steps run in order, except
// that those on different hosts run concurrently.
package change

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Plan is a list of steps, with the cluster state and the findings that they are based on.
type Plan struct {
	SchemaVersion int            `json:"schema_version"`
	Command       string         `json:"command"`
	ClusterID     uint64         `json:"-"`
	PDVersion     string         `json:"pd_version"`
	PDLeader      string         `json:"pd_leader,omitempty"`
	ReadAt        time.Time      `json:"read_at"`
	Topology      string         `json:"topology,omitempty"`
	Stores        []PlannedStore `json:"stores,omitempty"`
	// RemainingStores lists the remaining Up stores. The preflight checks of a scale-in rely on them, so the plan
	// is stale if one of them starts to leave.
	RemainingStores []cluster.StoreID `json:"remaining_stores,omitempty"`
	Steps           []Step            `json:"steps,omitempty"`
	Findings        []finding.Finding `json:"findings,omitempty"`
	// Replicas counts the Regions that lack live replicas. It is omitted if no store has failed. It is not part of
	// the digest.
	Replicas *loss.Replicas `json:"replicas,omitempty"`
	// Forecast is the forecast of a scale-in: the target stores and the minimum duration. It is nil for
	// other commands.
	Forecast *placement.Forecast `json:"forecast,omitempty"`
	// Estimate is nil if no store limit constrains the scale-in or the repair.
	Estimate *placement.Estimate `json:"estimate,omitempty"`

	// Digest identifies this plan for --digest. It is omitted if the plan is refused, or if the command stores no job.
	Digest string `json:"digest,omitempty"`

	// LimitNotes has a sentence for each store limit that ebb has lowered in the cluster: whether it is in force, and
	// what the command will do about it.
	LimitNotes []string `json:"limit_notes,omitempty"`

	// MetadataBackupDir is the directory on this machine in which ebb saves PD's metadata before the first irreversible
	// step. It is omitted if the plan leads to no such step.
	MetadataBackupDir string `json:"metadata_backup_dir,omitempty"`

	// View controls how the plan is displayed.
	View View `json:"-"`
	// Recheck, if set, is called with the lock held, before the first step. It reads the cluster again, and returns an
	// error if the plan is stale. It can also return a new plan, whose findings are compared with the approval and
	// whose steps run instead. It is nil if the steps repeat the checks themselves.
	Recheck func(context.Context) (*Plan, error) `json:"-"`
	// HasLaterChanges is set if the operation makes more changes after the steps, which View.FollowUp describes.
	HasLaterChanges bool `json:"-"`
	// Concurrency is the maximum number of groups that run concurrently.
	Concurrency int `json:"-"`
}

// PlannedStore is the state of a store at the time of planning.
type PlannedStore struct {
	ID            cluster.StoreID     `json:"store_id"`
	Address       string              `json:"address"`
	Node          string              `json:"node,omitempty"`
	Zone          string              `json:"zone,omitempty"` // from the location labels
	Engine        cluster.Engine      `json:"engine"`
	State         cluster.StoreState  `json:"-"`
	StateName     string              `json:"state"`
	StartTime     time.Time           `json:"start_time"`
	Leaders       int                 `json:"leaders"`
	Regions       int                 `json:"regions"`
	RegionSizeMiB int64               `json:"region_size_mib"`
	Used          cluster.Size        `json:"used"`
	DiskUsed      float64             `json:"disk_used,omitempty"` // 0 to 1
	Limit         *cluster.StoreLimit `json:"limit,omitempty"`     // nil if PD lists no limit for the store
	EvictLeader   bool                `json:"evict_leader"`
}

// Name returns "store 4 (10.0.1.7:20160)".
func (s *PlannedStore) Name() string { return cluster.StoreName(s.ID, s.Address) }

// View holds the parts of a plan that are only displayed.
type View struct {
	// Title describes a plan that does not act on stores, such as "let PD schedule again".
	Title string
	// IsRebuild is set for force-remove --rebuild.
	IsRebuild bool
	// ClusterArgs is the arguments that selected the cluster, for use in suggested commands.
	ClusterArgs advice.ClusterArgs
	// FlagOwner is the command that has the flags which the plan suggests, or "" for the command that shows the plan.
	FlagOwner advice.Action
	// Verbose also lists the checks that passed.
	Verbose bool
	// FollowUp describes the work that follows the steps of the plan.
	FollowUp string
	// LaterSteps are the units and directories that the follow-up removes. They have no Do.
	// LaterCondition says when that happens, such as "After the migration".
	// LaterTargets is a sentence about the Prometheus targets that it removes, or "".
	LaterSteps     []Step
	LaterCondition string
	LaterTargets   string
	// Activity, if set, is shown while the steps run, such as "cleaning up 2 nodes".
	Activity string
	// WithoutEbb has a clause for each thing that changes if the process ends early, such as "nothing is pruned".
	WithoutEbb []string
	// HasStarted is set if all stores of a scale-in are already leaving.
	HasStarted bool
	// AfterChanges is set if the command has already changed something before this plan.
	AfterChanges bool
	// Speed describes the speed with --speed.
	Speed advice.Advice
	// Repair is nil unless the plan replaces the replicas of dead stores.
	Repair *RepairView
	// Pause describes the pause of a scale-in, and Targets the stores that receive its Regions. Each has one sentence
	// per element.
	Pause, Targets []string
	// SequentialStores is the number of stores that are scaled in one by one. The forecast assumes that they leave
	// together.
	SequentialStores int
}

// RepairView describes how long the replicas of dead stores stay missing.
type RepairView struct {
	// Estimate is the time under the store limits, or nil if they do not determine it.
	Estimate *placement.Estimate
	// UnknownTimeReason is why the store limits do not predict the time, or "".
	UnknownTimeReason string
	// UntunableReason is why --speed auto cannot shorten the repair on this cluster, and what can; otherwise zero.
	UntunableReason advice.Advice
}

// FormatOption returns a flag for a suggestion, after the name of its command if that is another one.
func (v *View) FormatOption(option advice.Option) string {
	return strings.TrimSpace(string(v.FlagOwner) + " " + option.String())
}

// ClusterOf returns the name of the cluster if path is a meta.yaml in tiup's directory, else "".
func ClusterOf(path string) string {
	dir := filepath.Dir(path)
	if filepath.Base(path) != "meta.yaml" || filepath.Base(filepath.Dir(dir)) != "clusters" {
		return ""
	}

	return filepath.Base(dir)
}

// TopologyName returns a short name for a topology file in tiup's directory, and path for any other file.
func TopologyName(path string) string {
	if name := ClusterOf(path); name != "" {
		return "the meta.yaml of " + name
	}

	return path
}

// NewPlan returns a plan for a command, without steps or stores.
func NewPlan(command string, snap *cluster.Snapshot) *Plan {
	return &Plan{
		SchemaVersion: cluster.SchemaVersion,
		Command:       command,
		ClusterID:     snap.ClusterID(),
		PDVersion:     snap.PDVersion,
		ReadAt:        snap.ReadAt,
	}
}

// Add appends a step.
func (p *Plan) Add(s Step) { p.Steps = append(p.Steps, s) }

// PendingSteps returns the number of steps that are not done yet.
func (p *Plan) PendingSteps() int {
	return len(lists.Without(p.Steps, func(s Step) bool { return s.Done }))
}

// NeedsApproval reports whether the plan changes anything, now or later.
func (p *Plan) NeedsApproval() bool { return p.PendingSteps() > 0 || p.HasLaterChanges }

// SetFollowUp announces the changes that follow the steps.
func (p *Plan) SetFollowUp(text string) { p.HasLaterChanges, p.View.FollowUp = true, text }

// WithFindings returns a copy of the plan with the findings of new checks, for Recheck to return.
func (p *Plan) WithFindings(findings []finding.Finding) *Plan {
	fresh := *p
	fresh.Findings = findings

	return &fresh
}

// StoreIDs returns the IDs of the plan's stores.
func (p *Plan) StoreIDs() []cluster.StoreID { return IDsOf(p.Stores) }

// IDsOf returns the IDs of stores.
func IDsOf(stores []PlannedStore) []cluster.StoreID {
	return lists.Map(stores, func(s PlannedStore) cluster.StoreID { return s.ID })
}

// Err returns a [*RefusedError] if the findings of the plan forbid applying it, and nil otherwise.
func (p *Plan) Err() error { return CheckFindings(p.Command, p.Findings) }

// CheckFindings returns a [*RefusedError] for a command if a finding has failed or is inconclusive and was not
// accepted. Otherwise it returns nil.
func CheckFindings(command string, findings []finding.Finding) error {
	if finding.Verdict(findings) == finding.OK {
		return nil
	}

	return &RefusedError{Command: command, Findings: findings}
}
