package prune

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/host"
	"ebb/internal/preflight"
	"ebb/internal/state"
	"ebb/internal/statusapi"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Planner cleans up after stores that have left.
type Planner struct {
	Site      *host.Site
	Teardowns []*Teardown

	// SkipUnreachable takes nodes whose host cannot be reached out of the topology, and leaves
	// their cleaning for later.
	SkipUnreachable bool
	// Destroyed is the word of a person that the machines do not exist any more. Where one answers
	// all the same and has the store on it, it is cleaned.
	Destroyed bool
	// PostponeAll leaves out all stores that cannot be cleaned now, in place of refusing the others.
	// Without it, only those are left out whose hosts do not answer while another one does.
	PostponeAll bool

	// Scopes say what may be removed with each store, by [Cleaning.Key].
	Scopes map[string]Scope
	// Approved is set if nobody will see the plan, because an earlier approval covers it.
	Approved bool
	// Concurrent are stores that this process is cleaning with other plans.
	Concurrent []cluster.StoreID

	// Disks are the data directories that earlier runs have seen.
	Disks state.Disks
	// Confirmed are the directories that are removed although evidence is missing.
	Confirmed []HostDir

	// Status asks the process of a store what it holds; nil if it does not answer.
	Status func(ctx context.Context, h host.Runner, address string) *statusapi.StoreStatus

	builder *preflight.Builder
	counts  *peerCounts
	// leaderless is how many Regions have no leader, however long PD waits.
	leaderless int
}

// Select adds the nodes of which something can be on a host. They are cleaned in this order: a
// directory that two of them share goes with the last.
func (p *Planner) Select(nodes []topology.Node) {
	gone := make(map[*topology.Instance]bool)

	for _, n := range nodes {
		c := &Teardown{
			Deployment: p.Site.DeploymentOf(&n),
			planner:    p,
			candidates: n.Candidates,
		}
		c.startedOn = p.Site.Removed.Of(c.StoreID).BegunOn

		if n.Instance != nil {
			gone[n.Instance] = true
			c.removedFirst = maps.Clone(gone)
			c.selectDeletions()
		} else {
			// The host of a store with a successor is not asked, but can be called destroyed.
			c.successor = topology.Successor(p.Site.Snap.Stores, n.Store)
			if p.Site.Removed.CleanOf(n.Store) {
				continue
			}

			if c.successor != nil && !p.Destroyed {
				p.Site.Notify(fmt.Sprintf("nothing of store %d is deleted: %s has its address now", c.StoreID, c.successor))
				continue
			}

			c.selectDeletions()
		}

		p.Teardowns = append(p.Teardowns, c)
		p.Site.Request.Targets = append(p.Site.Request.Targets, preflight.Target{StoreID: c.StoreID, Node: c.Node})
	}
}

// Leftover says why the host of a selected node is not clean after all steps of the plan. It returns "" if
// the host is clean, or was declared destroyed.
func (p *Planner) Leftover(n topology.Node) string {
	for _, c := range p.Teardowns {
		if n.Store != nil && c.StoreID == n.Store.ID || n.Store == nil && c.Node == n.Instance.ID {
			return c.leftover
		}
	}

	if p.Site.Removed.CleanOf(n.Store) {
		return ""
	}

	return "another store has its address, so ebb cannot find its disk"
}

// Plan asks PD and the hosts, and plans the cleaning: first the machines, side by side, then the
// topology, and PD's records last. They are the lock on the door: a TiKV whose record is gone joins
// the cluster again with its old data. So they stay until the host of every Tombstone store was
// seen clean, whatever was said about it.
//
// A store whose step fails stays in the topology and in PD; the other machines go on.
func (p *Planner) Plan(ctx context.Context) (*change.Plan, error) {
	if err := p.waitForStableCounts(ctx); err != nil {
		return nil, err
	}

	plan := preflight.NewBuilder(change.OpPrune, p.Site.Snap, &p.Site.Request)
	plan.Plan.SideBySide, plan.Plan.Findings = host.MaxConcurrency, []finding.Finding{plan.CheckPD()}
	p.builder = plan

	running, _ := p.Site.Request.PD.Operators(ctx) // else PD cancels them itself, some minutes later
	futile := diagnose.WaitForDead(running, p.counts.Stores, p.counts.ReadAt)

	plan.AddOperatorCancellations(slices.DeleteFunc(futile, func(f diagnose.Futile) bool {
		return !plan.IsTarget[f.Store]
	}))

	host.ForEach(ctx, p.Teardowns, (*Teardown).runChecks)

	var forgotten []*host.Deployment
	var late []*cluster.Store

	someAnswer := slices.ContainsFunc(p.Teardowns, func(c *Teardown) bool { return c.facts != nil })

	// Where each store is refused before anything was agreed to, a person has to act: time cures nothing.
	anyWaits := p.PostponeAll && (p.Approved || slices.ContainsFunc(p.Teardowns, func(c *Teardown) bool {
		return finding.Verdict(c.Findings) != finding.Problem
	}))

	for _, c := range p.Teardowns {
		waitsForHost := someAnswer && c.Unreachable && finding.Verdict(c.Findings) == finding.Unknown
		c.checkSharedDirs()

		if anyWaits || waitsForHost {
			c.postpone()
		}

		plan.Plan.Findings = append(plan.Plan.Findings, c.Findings...)

		endsClean := c.Postponed == nil && c.addSteps()
		if s := p.Site.Snap.Store(c.StoreID); s != nil && !endsClean {
			late = append(late, s)
		}

		if c.Postponed == nil && c.Node != "" {
			forgotten = append(forgotten, &c.Deployment)
		}
	}

	if !p.PostponeAll { // they get a plan of their own
		plan.Plan.Stores = slices.DeleteFunc(plan.Plan.Stores, func(s change.PlannedStore) bool {
			return slices.ContainsFunc(p.Teardowns, func(c *Teardown) bool { return c.StoreID == s.ID && c.Postponed != nil })
		})
	}

	for i := range plan.Plan.Stores {
		plan.AddStopEviction(&plan.Plan.Stores[i], state.UndoRecord{}, false)
	}

	p.Site.AddTopologyRemoval(plan, "", forgotten)
	p.addTombstoneRemoval(late)

	return plan.Plan, ctx.Err()
}

// postpone lets a refusal stop this store only.
func (c *Teardown) postpone() {
	c.Postponed = change.Err(change.OpPrune, slices.Clone(c.Findings))

	for i := range c.Findings {
		if f := &c.Findings[i]; f.Result != finding.OK {
			f.Result = finding.Warning
		}
	}
}
