// Package preflight has the request, the checks and the steps that the plans of several operations share.
package preflight

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// A Builder collects the findings and steps of a plan. Its methods are the checks and steps that more than
// one operation needs.
type Builder struct {
	Plan    *change.Plan
	Request *Request
	Snap    *cluster.Snapshot // replaced by Revalidate
	// Targets are the requested stores that PD has a record of. IsTarget also contains the others.
	Targets  []*cluster.Store
	IsTarget map[cluster.StoreID]bool
}

// NewBuilder starts a plan for the targets of req. The plan calls [Builder.Revalidate] before its first step.
func NewBuilder(operation string, snap *cluster.Snapshot, req *Request) *Builder {
	p := &Builder{
		Plan:     change.NewPlan(operation, snap),
		Request:  req,
		Snap:     snap,
		IsTarget: make(map[cluster.StoreID]bool),
	}
	p.Plan.Topology, p.Plan.View.ClusterArgs = req.Topology, req.ClusterArgs

	p.Plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return nil, p.Revalidate(ctx) }

	if m := snap.Members; m != nil {
		p.Plan.PDLeader = m.Leader.Name
	}

	for _, t := range req.Targets {
		p.IsTarget[t.StoreID] = true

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

		p.Targets, p.Plan.Stores = append(p.Targets, s), append(p.Plan.Stores, planned)
	}

	return p
}

// Revalidate refreshes Snap immediately before a change, and returns an error if the plan is stale: the
// cluster ID differs, a target has changed in a way that makes the plan less safe, or a store that the plan
// relies on is no longer Up. Region counts and the PD leader change constantly and are ignored.
func (p *Builder) Revalidate(ctx context.Context) error {
	snap, err := p.Request.PD.Snapshot(ctx)
	if err != nil {
		return fmt.Errorf("%s: read the cluster again before the change: %w", p.Plan.Command, err)
	}

	p.Snap = snap
	if snap.Members == nil {
		unread := p.CheckPD()
		unread.Summary += ": " + unread.Evidence[0]

		return change.CheckFindings(p.Plan.Command, []finding.Finding{unread})
	}

	var changes []string

	changed := func(format string, args ...any) { changes = append(changes, fmt.Sprintf(format, args...)) }

	if snap.Members.ClusterID != p.Plan.ClusterID {
		changed("cluster ID is %d, was %d", snap.Members.ClusterID, p.Plan.ClusterID)
	}

	for _, before := range p.Targets {
		if text := describeChange(change.TraitsOf(p.Plan.Command), before, snap.Store(before.ID)); text != "" {
			changes = append(changes, text)
		}
	}

	for _, id := range p.Plan.RemainingStores {
		if s := snap.Store(id); s == nil {
			changed("store %d, which the plan needs, is no longer in PD", id)
		} else if s.State != cluster.Up {
			changed("%s is now %s, but the plan needs it Up", s, s.StateName)
		}
	}

	if changes != nil {
		return &change.ClusterChangedError{Command: p.Plan.Command, Changes: changes}
	}

	return nil
}

// describeChange returns the change of a target that makes an operation less safe, or "".
func describeChange(operation change.Traits, before, now *cluster.Store) string {
	// The other operations repeat their checks for a store that runs.
	needsSilence := !operation.Drains && !operation.Cancels

	switch {
	case now == nil:
		return before.String() + " is no longer in PD"
	case now.Address != before.Address:
		return fmt.Sprintf("store %d has address %s, was %s", now.ID, now.Address, before.Address)
	case now.State != before.State && (now.State == cluster.Up || before.Gone() || operation.Cancels):
		return fmt.Sprintf("%s is %s, was %s", before, now.State, before.State)
	case needsSilence && !now.StartTime.Equal(before.StartTime) && now.LastHeartbeat.After(before.LastHeartbeat):
		return before.String() + " was restarted" // a store in a crash loop registers, but sends no heartbeat
	}

	return ""
}
