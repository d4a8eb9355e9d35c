// Package change has the plan of whatever ebb changes in a cluster, and makes it: one step
// after the other, and those on different hosts side by side.
package change

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// Plan is what will be done, and what it was decided from.
type Plan struct {
	SchemaVersion int            `json:"schema_version"`
	Verb          string         `json:"verb"`
	ClusterID     uint64         `json:"cluster_id"`
	PDVersion     string         `json:"pd_version"`
	PDLeader      string         `json:"pd_leader,omitempty"`
	ReadAt        time.Time      `json:"read_at"`
	Topology      string         `json:"topology,omitempty"`
	Stores        []PlannedStore `json:"stores,omitempty"`
	// CountsOn are the stores that are Up and stay. A scale-in was judged safe with
	// them, so it is refused when one of them leaves as well.
	CountsOn []cluster.StoreID `json:"counts_on,omitempty"`
	Steps    []Step            `json:"steps,omitempty"`
	Findings []finding.Finding `json:"findings,omitempty"`
	// Outlook says where the regions go, and the least time; nil for other verbs.
	Outlook *placement.Outlook `json:"outlook,omitempty"`
	// Estimate is nil when no store limit holds up anything.
	Estimate *placement.Estimate `json:"estimate,omitempty"`

	// View is for people.
	View View `json:"-"`
	// Unmoved reads the cluster again before the first step. It returns an error if the
	// cluster is no longer the one that the plan was made from.
	Unmoved func(context.Context) error `json:"-"`
	// BeforeGuard, if set, is called before the guard of a step. Its error ends the run.
	BeforeGuard func(*Step) error `json:"-"`
	// SideBySide is how many groups of steps are made at once.
	SideBySide int `json:"-"`
}

// PlannedStore is the state of a store that a plan was made from.
type PlannedStore struct {
	ID            cluster.StoreID     `json:"store_id"`
	Address       string              `json:"address"`
	Node          string              `json:"node,omitempty"`
	Zone          string              `json:"zone,omitempty"` // by the location labels
	Engine        cluster.Engine      `json:"engine"`
	State         cluster.StoreState  `json:"-"`
	StateName     string              `json:"state"`
	StartTime     time.Time           `json:"start_time"`
	Leaders       int                 `json:"leaders"`
	Regions       int                 `json:"regions"`
	RegionSizeMiB int64               `json:"region_size_mib"`
	Used          cluster.Size        `json:"used"`
	DiskUsed      float64             `json:"disk_used,omitempty"` // 0 to 1
	Limit         *cluster.StoreLimit `json:"limit,omitempty"`     // nil when PD lists none for it
	EvictLeader   bool                `json:"evict_leader"`
}

// Name returns "store 4 (10.0.1.7:20160)".
func (s *PlannedStore) Name() string { return cluster.StoreName(s.ID, s.Address) }

// View says how a plan is shown.
type View struct {
	// Title says what a plan does that is not about stores: "let PD schedule again".
	Title string
	// Cluster is how the cluster was named, as flags of the next command.
	Cluster string
	// Verbose also lists the checks that passed.
	Verbose bool
	// Then is what follows the steps of the plan.
	Then string
	// Late is set when the command has changed something before this plan.
	Late bool
	// Speed says how fast the scale-in will be with --tune.
	Speed string
	// Turns is the number of stores that leave one by one. The outlook is for all at once.
	Turns int
}

// ClusterOf returns the name of the cluster if path is a meta.yaml in tiup's directory, else "".
func ClusterOf(path string) string {
	dir := filepath.Dir(path)
	if filepath.Base(path) != "meta.yaml" || filepath.Base(filepath.Dir(dir)) != "clusters" {
		return ""
	}

	return filepath.Base(dir)
}

// TopologyName names a topology file for people, who do not know tiup's long paths.
func TopologyName(path string) string {
	if name := ClusterOf(path); name != "" {
		return "the meta.yaml of " + name
	}

	return path
}

// NewPlan returns a plan without steps that is about the whole cluster.
func NewPlan(verb string, snap *cluster.Snapshot) *Plan {
	return &Plan{
		SchemaVersion: cluster.SchemaVersion,
		Verb:          verb,
		ClusterID:     snap.ClusterID(),
		PDVersion:     snap.PDVersion,
		ReadAt:        snap.ReadAt,
	}
}

// Add adds a step.
func (p *Plan) Add(s Step) { p.Steps = append(p.Steps, s) }

// Changes counts the steps that are still to be made.
func (p *Plan) Changes() int {
	return len(lists.Without(p.Steps, func(s Step) bool { return s.Done }))
}

// StoreIDs are the stores that the plan is about.
func (p *Plan) StoreIDs() []cluster.StoreID { return IDsOf(p.Stores) }

// IDsOf are the ids of stores.
func IDsOf(stores []PlannedStore) []cluster.StoreID {
	return lists.Map(stores, func(s PlannedStore) cluster.StoreID { return s.ID })
}

// Err is nil when nothing speaks against the plan; see Err.
func (p *Plan) Err() error { return Err(p.Verb, p.Findings) }

// Err turns findings into the error that stops a verb, nil when it may go on.
func Err(verb string, findings []finding.Finding) error {
	if finding.Verdict(findings) == finding.OK {
		return nil
	}

	return &RefusedError{Verb: verb, Findings: findings}
}

// RefusedError says that a check answered no, or that one could not look. It carries all
// findings.
type RefusedError struct {
	Verb     string
	Findings []finding.Finding
}

func (e *RefusedError) Error() string {
	var names []string
	for _, f := range e.against() {
		names = lists.AppendNew(names, f.Name)
	}

	text := strings.Join(names, ", ")
	if !e.CannotTell() {
		return fmt.Sprintf("%s: refused by %s", e.Verb, text)
	}

	if len(e.Findings) == 1 {
		text += ": " + e.Findings[0].Summary
	}

	return fmt.Sprintf("%s: cannot tell: could not check %s", e.Verb, text)
}

// CannotTell reports whether no check answered no, so that it is not known whether the change
// is safe.
func (e *RefusedError) CannotTell() bool { return finding.Verdict(e.Findings) == finding.Unknown }

// Why is the first reason, for those who have not seen the plan.
func (e *RefusedError) Why() string {
	f := e.against()[0]
	if len(f.Evidence) > 0 {
		return f.Summary + ": " + f.Evidence[0]
	}

	return f.Summary
}

// About returns the part of a refusal that is about one store, or about all of them; nil if there is
// none. It can be called on nil.
func (e *RefusedError) About(id cluster.StoreID) error {
	if e == nil {
		return nil
	}

	return Err(e.Verb, lists.Where(e.Findings, func(f finding.Finding) bool {
		return f.Stores == nil || slices.Contains(f.Stores, id)
	}))
}

// against are the findings that stop the verb.
func (e *RefusedError) against() []finding.Finding {
	verdict := finding.Verdict(e.Findings)
	return lists.Without(e.Findings, func(f finding.Finding) bool {
		return f.Result != verdict || f.Accepted
	})
}

// Hint is the fix when there is one; several would not fit into a hint, and stand beside
// their findings.
func (e *RefusedError) Hint() string {
	var fixes []string
	for _, f := range e.against() {
		if fix := f.Hint(); fix != "" {
			fixes = lists.AppendNew(fixes, fix)
		}
	}

	switch len(fixes) {
	case 0:
		return ""
	case 1:
		return fixes[0]
	}

	return fmt.Sprintf("each of the %d checks says how to fix it", len(fixes))
}

// PartialError says that some steps of a plan were made and others were not.
type PartialError struct {
	Verb     string
	Outcomes []Outcome
	// Err is why the rest was not made.
	Err error
}

func (e *PartialError) Error() string {
	done, partly, unknown, all := 0, 0, 0, len(e.Outcomes)
	for i := range e.Outcomes {
		switch o := &e.Outcomes[i]; {
		case o.Result == Done, o.Result == Already:
			done++
		case o.Result == Unknown:
			unknown++
		case o.Result == Skipped:
			all--
		case o.half:
			partly++
		}
	}

	text := fmt.Sprintf("%s: %d of %s made", e.Verb, done, humanize.Plural(all, "step"))
	for _, rest := range []struct {
		count int
		what  string
	}{{partly, "in part"}, {unknown, "with an unknown outcome"}, {all - done - partly - unknown, "left"}} {
		if rest.count > 0 {
			text += fmt.Sprintf(", %d %s", rest.count, rest.what)
		}
	}

	why := e.Err.Error()
	if errors.Is(e.Err, context.Canceled) {
		why = "interrupted"
	}

	return text + ": " + why
}

func (e *PartialError) Unwrap() error { return e.Err }

// Hint says how to go on.
func (e *PartialError) Hint() string {
	return "run the same command again: what is done is skipped, the rest continues"
}

// MovedError says that the cluster is no longer the one the plan was made from.
type MovedError struct {
	Verb    string
	Changes []string
}

func (e *MovedError) Error() string {
	return fmt.Sprintf("%s: the cluster changed after the plan was made: %s", e.Verb, strings.Join(e.Changes, "; "))
}

// Hint says what to do about it.
func (e *MovedError) Hint() string {
	return "run the command again for a new plan"
}
