// Package decommission takes stores out of a cluster and back in. Every change is planned from
// what PD said, and made by package change. Waiting is a pure state machine over readings of PD
// (Watch).
//
// The package does no I/O of its own: it declares what it needs of PD, of hosts and of the
// topology file, and its caller joins them.
package decommission

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/pdclient/cluster"
)

// PDClient is what is read of PD, and changed there. A nil error of a change means that PD accepted
// it, or that it had been made already.
type PDClient interface {
	// Snapshot reads PD once, in one round of requests.
	Snapshot(ctx context.Context) (*cluster.Snapshot, error)
	// Stores reads the stores in all states, with PD's clock.
	Stores(ctx context.Context) ([]cluster.Store, time.Time, error)
	StoreLimits(ctx context.Context) (cluster.StoreLimits, error)
	// RegionsOfStore streams the regions with a peer on a store, also of a store that
	// PD has no record of.
	RegionsOfStore(ctx context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error]
	// RegionGap is an error if PD does not know all regions.
	RegionGap(ctx context.Context) error
	// RegionStats counts the peers of all regions by store.
	RegionStats(ctx context.Context) (*cluster.RegionStats, error)
	// Operators are those that run.
	Operators(ctx context.Context) ([]cluster.Operator, error)

	DeleteStore(ctx context.Context, id cluster.StoreID) error
	// ForceDeleteStore marks a store as physically destroyed. It cannot be taken back.
	ForceDeleteStore(ctx context.Context, id cluster.StoreID) error
	SetStoreUp(ctx context.Context, id cluster.StoreID) error
	SetStoreLimit(ctx context.Context, id cluster.StoreID, limit cluster.LimitType, perMinute float64) error
	AddEvictLeader(ctx context.Context, id cluster.StoreID) error
	RemoveEvictLeader(ctx context.Context, id cluster.StoreID) error
	CancelOperator(ctx context.Context, id cluster.RegionID) error
	// MoveRegion creates an operator that moves a peer to another store.
	MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error
	// RemoveTombstones removes the records of all Tombstone stores; PD cannot do it for one.
	RemoveTombstones(ctx context.Context) error
}

// TopologyEditor edits the topology file. note says what was changed, and where the backup is.
type TopologyEditor interface {
	// MarkOffline sets or clears tiup's offline flag.
	MarkOffline(nodes []string, offline bool) (note string, err error)
	RemoveNodes(nodes []string) (note string, err error)
}

// NamedStore is a store that the user named.
type NamedStore struct {
	StoreID cluster.StoreID
	// Node is the tiup ID (host:port) of the node in the topology, "" when the
	// store is in PD only.
	Node string
	// Marked is set if the node has tiup's offline flag in the topology.
	Marked bool
}

// Request is what the user asks for, and what it is done with.
type Request struct {
	PD      PDClient
	Targets []NamedStore
	// Cluster names the cluster on a command line, for advice.
	Cluster string
	// EvictLeader also puts the stores under PD's evict-leader scheduler.
	EvictLeader bool
	// Risks are the names given with --accept-risk. Once a scale-in has begun, those that it
	// named may have passed.
	Risks []string
	Begun bool
	// Watched is set where the caller waits for the scale-in, and uses PlanUnblock meanwhile.
	Watched bool
	// Topology is the path of the topology file, "" when there is none to edit.
	Topology string
	Editor   TopologyEditor
}

// The verbs, as plans, errors and the record name them.
const (
	VerbScaleIn       = "scale-in"
	VerbWatch         = "watch" // which finishes a scale-in
	VerbCancelOffline = "cancel-offline"
	VerbPrune         = "prune"
	VerbFence         = "fence"
	VerbForceRemove   = "force-remove"
	VerbCheck         = "check"
)

// LostSafety names the finding that the failure of a host or zone stops more Regions afterwards.
const LostSafety = "fault-tolerance"

// The changes that scale-in and cancel-offline make.
const (
	StepDeleteStore   change.Kind = "delete-store"
	StepEvictLeader   change.Kind = "evict-leader"
	StepMarkOffline   change.Kind = "mark-offline"
	StepSetUp         change.Kind = "set-up"
	StepRestoreLimit  change.Kind = "restore-limit"
	StepStopEviction  change.Kind = "remove-evict-leader"
	StepUnmarkOffline change.Kind = "unmark-offline"
	StepCancelWaiting change.Kind = "cancel-operators"
	StepMoveRegion    change.Kind = "move-region"
)

// checker holds a snapshot as the checks before a change need it.
type checker struct {
	snap    *cluster.Snapshot // read again before the first step
	now     time.Time
	leaving map[cluster.StoreID]bool
	// targets are the stores that the change is about and that PD knows.
	targets []*cluster.Store
	// cluster names the cluster on a command line, for advice.
	cluster string
}

// planBuilder makes a plan, with the checks before it.
type planBuilder struct {
	*change.Plan
	checker
	req *Request
}

func newPlanBuilder(verb string, snap *cluster.Snapshot, req *Request) *planBuilder {
	p := &planBuilder{&change.Plan{
		SchemaVersion: cluster.SchemaVersion,
		Verb:          verb,
		PDVersion:     snap.PDVersion,
		ReadAt:        snap.ReadAt,
		Topology:      req.Topology,
		View:          change.View{Cluster: req.Cluster},
	}, checker{snap, snap.ReadAt, make(map[cluster.StoreID]bool), nil, req.Cluster}, req}

	p.Unmoved = p.readAgain
	if m := snap.Members; m != nil {
		p.ClusterID, p.PDLeader = m.ClusterID, m.Leader.Name
	}

	for _, t := range req.Targets {
		p.leaving[t.StoreID] = true

		s := snap.Store(t.StoreID)
		if s == nil {
			continue
		}

		planned := change.PlannedStore{
			ID:            s.ID,
			Address:       s.Address,
			Node:          t.Node,
			Zone:          snap.Zone(s),
			Engine:        s.Engine(),
			State:         s.State,
			StateName:     s.StateName,
			StartTime:     s.StartTime,
			Leaders:       s.LeaderCount,
			Regions:       s.RegionCount,
			RegionSizeMiB: s.RegionSizeMiB,
			Used:          s.Used,
			DiskUsed:      s.DiskUsed(0),
			EvictLeader:   slices.Contains(snap.EvictLeader, s.ID),
		}

		if limit, ok := snap.Limits[s.ID]; ok {
			planned.Limit = &limit
		}

		p.targets, p.Stores = append(p.targets, s), append(p.Stores, planned)
	}

	return p
}

// readAgain reads the cluster before a change, and refuses when it is no longer that of the
// plan. Region counts and the PD leader move all the time and do not matter; another cluster,
// another state or another process behind the same id do.
func (p *planBuilder) readAgain(ctx context.Context) error {
	snap, err := p.req.PD.Snapshot(ctx)
	if err != nil {
		return fmt.Errorf("%s: read the cluster again before the change: %w", p.Verb, err)
	}

	p.snap = snap
	if snap.Members == nil {
		unread := p.pd()
		unread.Summary += ": " + unread.Evidence[0]

		return change.Err(p.Verb, []finding.Finding{unread})
	}

	var changes []string

	changed := func(format string, args ...any) { changes = append(changes, fmt.Sprintf(format, args...)) }

	if snap.Members.ClusterID != p.ClusterID {
		changed("cluster id is %d, was %d", snap.Members.ClusterID, p.ClusterID)
	}

	for _, s := range p.Stores {
		switch now := snap.Store(s.ID); {
		case now == nil:
			changed("%s is unknown to PD now", s.Name())
		case now.Address != s.Address:
			changed("store %d has address %s, had %s", s.ID, now.Address, s.Address)
		case p.Verb == VerbScaleIn && s.State == cluster.Offline && now.Gone(): // as it should
		case now.State != s.State:
			changed("%s is %s, was %s", s.Name(), now.State, s.State)
		case !now.StartTime.Equal(s.StartTime):
			changed("%s was restarted", s.Name())
		}
	}

	for _, id := range p.CountsOn {
		if s := snap.Store(id); s == nil {
			changed("store %d, which the plan needs, is unknown to PD now", id)
		} else if s.State != cluster.Up {
			changed("%s is %s now, but the plan needs it Up", s, s.StateName)
		}
	}

	if changes != nil {
		return &change.MovedError{Verb: p.Verb, Changes: changes}
	}

	return nil
}

// call makes a step of a change in PD.
func call[ID any](do func(context.Context, ID) error, id ID) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) { return "", do(ctx, id) }
}

// UndoRecord is the state of a store before the first change to it.
type UndoRecord struct {
	StoreID cluster.StoreID     `json:"store_id"`
	Address string              `json:"address"`
	State   string              `json:"state"`
	Limit   *cluster.StoreLimit `json:"limit,omitempty"`
	// EvictLeader is set when the store was under evict-leader before; it then
	// stays so when the store comes back.
	EvictLeader bool `json:"evict_leader"`
	// Regions is how many there were, for the progress of the scale-in.
	Regions int `json:"regions,omitempty"`
	// Since is when its scale-in began, and Actor who began it, as user@host.
	Since time.Time `json:"since"`
	Actor string    `json:"actor"`
}

// PlanScaleIn plans the leaving of the targets. report is that of ebb diagnose for them.
// The plan is returned with all findings also when they refuse it.
func PlanScaleIn(snap *cluster.Snapshot, report *diagnose.Report, req Request) *change.Plan {
	p := newPlanBuilder(VerbScaleIn, snap, &req)
	leave := p.leave(report)
	p.Findings, p.Outlook, p.Estimate = leave.Findings, leave.Outlook, leave.Estimate

	p.CountsOn = cluster.StoreIDs(cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return s.State == cluster.Up && !p.leaving[s.ID]
	}))

	for _, s := range p.Stores {
		p.Add(change.Step{
			Kind:    StepDeleteStore,
			StoreID: s.ID,
			Text:    "set " + s.Name() + " Offline",
			Undo:    "ebb cancel-offline, until it is Tombstone",
			Done:    s.State == cluster.Offline,
			Do:      call(req.PD.DeleteStore, s.ID),
			Before: UndoRecord{
				StoreID:     s.ID,
				Address:     s.Address,
				State:       s.StateName,
				Limit:       s.Limit,
				EvictLeader: s.EvictLeader,
				Regions:     s.Regions,
			},
		})
	}

	// Where all stores are Offline already, nothing refuses: to wait for them can do no harm.
	switch unused := accept(p.Findings, req.Risks); {
	case p.Changes() == 0:
		for i, f := range p.Findings {
			if f.Result == finding.Problem || f.Result == finding.Unknown {
				p.Findings[i].Result = finding.Warning
			}
		}
	case p.Changes() == len(p.Stores) && !req.Begun:
		p.Findings = append(p.Findings, unused...)
	}

	for _, s := range p.Stores {
		if req.EvictLeader && s.Engine == cluster.TiKV { // TiFlash leads nothing
			p.planEviction(&s)
		}
	}

	if !req.Watched {
		p.planCure(report)
	}

	p.dropOwnAdvice(report)
	p.planMark(true)

	return p.Plan
}

// dropOwnAdvice takes from the findings the advice to run this very command for its cure.
func (p *planBuilder) dropOwnAdvice(report *diagnose.Report) {
	if len(report.Futile)+len(report.Stuck) == 0 {
		return
	}

	isOther := func(id cluster.StoreID) bool { return !p.leaving[id] }
	isOwn := func(c advice.Command) bool {
		return c.Action == advice.ScaleIn && !slices.ContainsFunc(c.Stores, isOther) &&
			(p.req.EvictLeader || !c.Has(advice.EvictLeader))
	}

	for i, f := range p.Findings {
		if slices.ContainsFunc(f.Next.Commands(), isOwn) {
			p.Findings[i].Next, p.Findings[i].Danger = advice.Advice{}, ""
		}
	}
}

// planCure plans what makes PD go on where it would not by itself: to cancel operators that wait
// in vain, and to move some Regions by hand.
func (p *planBuilder) planCure(report *diagnose.Report) {
	p.planCancel(report.Futile)

	for _, m := range report.Stuck {
		p.Add(change.Step{
			Kind:    StepMoveRegion,
			StoreID: m.From,
			Regions: []cluster.RegionID{m.Region},
			Undo:    change.NoUndo,
			Text: fmt.Sprintf("move Region %d from store %d to store %d; PD then goes on by itself",
				m.Region, m.From, m.To),
			Do: func(ctx context.Context) (string, error) {
				return "", p.req.PD.MoveRegion(ctx, m.Region, m.From, m.To)
			},
		})
	}
}

// accept marks the refusals whose risk is named in risks. To accept a risk that is not there is
// more likely a mistake than a wish, so it returns a refusal for each of these.
func accept(findings []finding.Finding, risks []string) (unused []finding.Finding) {
	for _, risk := range risks {
		used := false
		for i := range findings {
			if risk != "" && findings[i].Risk == risk { // "" is that of refusals which nothing overrides
				findings[i].Accepted, used = true, true
			}
		}

		if !used {
			unused = append(unused, finding.Finding{
				Name:    "accept-risk",
				Result:  finding.Problem,
				Next:    advice.Text("leave it out"),
				Summary: fmt.Sprintf("--accept-risk=%s was given, but no check names that risk", risk),
			})
		}
	}

	return unused
}

func (p *planBuilder) planEviction(s *change.PlannedStore) {
	p.Add(change.Step{
		Kind:    StepEvictLeader,
		StoreID: s.ID,
		Done:    s.EvictLeader,
		Undo:    "ebb cancel-offline; it is removed by itself when the store is Tombstone",
		Text:    fmt.Sprintf("add %s to the evict-leader scheduler", s.Name()),
		Guard: func(context.Context) error {
			if now := p.snap.Store(s.ID); now != nil && now.State == cluster.Tombstone {
				return &change.SkipError{Why: "the store is Tombstone already"}
			}

			return nil
		},
		Do: call(p.req.PD.AddEvictLeader, s.ID),
	})
}

// planCancel plans to cancel the operators that wait for a store which cannot do its part. PD
// cancels them itself, after ten minutes or more.
func (p *planBuilder) planCancel(futile []diagnose.Futile) {
	for _, f := range futile {
		p.Add(change.Step{
			Kind:    StepCancelWaiting,
			StoreID: f.Store,
			Regions: f.Regions,
			Undo:    change.NoUndo,
			Text: fmt.Sprintf("cancel %s for store %d and cannot finish; PD creates new ones",
				humanize.Agree(len(f.Regions), "operator", "that waits", "that wait"), f.Store),
			Do: func(ctx context.Context) (string, error) {
				for _, id := range f.Regions {
					if err := p.req.PD.CancelOperator(ctx, id); err != nil {
						return "", err
					}
				}

				return "", nil
			},
		})
	}
}

// PlanUnblock plans what a wait can do itself for stores that are being removed.
func PlanUnblock(verb string, snap *cluster.Snapshot, report *diagnose.Report, pd PDClient) *change.Plan {
	p := newPlanBuilder(verb, snap, &Request{PD: pd})
	p.planCure(report)

	return p.Plan
}

// PlanFinish plans what is left to do for stores that have become Tombstone:
// they need no evict-leader any more, and PD would keep it (4.0 to master).
func PlanFinish(snap *cluster.Snapshot, ids []cluster.StoreID, pd PDClient) *change.Plan {
	req := Request{PD: pd}
	for _, id := range ids {
		s := snap.Store(id)
		if s != nil && s.State == cluster.Tombstone && slices.Contains(snap.EvictLeader, id) {
			req.Targets = append(req.Targets, NamedStore{StoreID: id})
		}
	}

	p := newPlanBuilder(VerbWatch, snap, &req)
	p.Unmoved = nil // a Tombstone store never needs the scheduler again
	for i := range p.Stores {
		p.planStopEviction(&p.Stores[i], UndoRecord{}, false)
	}

	return p.Plan
}

// planMark keeps tiup's offline flag in step with PD.
func (p *planBuilder) planMark(offline bool) {
	var nodes []string
	done := true
	for _, t := range p.req.Targets {
		if t.Node != "" {
			nodes = append(nodes, t.Node)
			done = done && t.Marked == offline
		}
	}

	if p.Topology == "" || len(nodes) == 0 {
		return
	}

	kind, verb, undo := StepMarkOffline, "mark as offline", "ebb cancel-offline"
	if !offline {
		kind, verb, undo = StepUnmarkOffline, "remove the offline mark", ""
	}

	p.Add(change.Step{
		Kind:  kind,
		Nodes: nodes,
		Undo:  undo,
		Done:  done,
		Text:  verb + ": " + humanize.Plural(len(nodes), "node") + " in " + change.TopologyName(p.Topology),
		Do:    func(context.Context) (string, error) { return p.req.Editor.MarkOffline(nodes, offline) },
	})
}
