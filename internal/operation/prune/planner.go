package prune

import (
	"context"
	"maps"
	"slices"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/movement"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/statusapi"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// A planner builds the plan that removes Tombstone stores from their hosts, the topology and PD. Call
// Select, and then Inspect, Decide and Plan, or Preview.
type planner struct {
	Cluster   *host.Cluster
	Teardowns []*teardown

	// Intent and Overrides are the flags of the command, which recommended commands repeat.
	Intent    job.Intent
	Overrides []string
	// IsSweep is set if the command names no stores. A host that was left for later then cannot make it fail.
	IsSweep bool
	// AwaitsResume is set between ebb pd restore and ebb pd resume.
	AwaitsResume bool
	// PostponeAll postpones every store that cannot be torn down now, instead of refusing the plan.
	// Otherwise a store is postponed only if its host is unreachable while another host responds, or if it waits for
	// stale peers while another store does not.
	PostponeAll bool

	// Scopes limit the paths and units that may be removed with each store. The key is [teardown.Key].
	Scopes map[string]deletionScope
	// Approved is set if an earlier approval covers the plan, which is then not shown.
	Approved bool
	// Concurrent are the stores that other plans of this process are tearing down.
	Concurrent []cluster.StoreID
	// Now is the local time at which the planning has started.
	Now time.Time

	// Disks are the data directories that earlier runs recorded.
	Disks state.Disks
	// Confirmed are the directories that are removed although evidence is missing.
	Confirmed []HostDir

	// Monitoring is required by Plan if a scope has RemoveTargets.
	Monitoring targetEditor

	// Status queries the status port of a store. The error can be [statusapi.ErrSlow].
	Status func(ctx context.Context, h host.Runner, address string) (*statusapi.StoreStatus, error)

	builder *preflight.Builder
	counts  *peerCounts
	futile  []movement.FutileOperators
	// leaderless is the number of Regions that still had no leader after waitForStableCounts.
	leaderless int
}

// Select adds a teardown for each node that may have files on a host. Teardowns run in this order, and a
// shared directory is removed with the last store that uses it.
func (p *planner) Select(nodes []topology.Node) {
	gone := make(map[*topology.Instance]bool)

	for _, n := range nodes {
		td := &teardown{
			Deployment: p.Cluster.DeploymentOf(&n),
			planner:    p,
			candidates: n.Candidates,
			staleWait:  new(staleWait),
		}
		td.finishWith = td.pruneCommand
		td.run.startedOn = p.Cluster.Removed.Of(td.StoreID).StartedOn

		if n.Instance != nil {
			gone[n.Instance] = true
			td.removedFirst = maps.Clone(gone)
		} else {
			if p.isClean(n.Store) {
				continue
			}

			td.successor = topology.Successor(p.Cluster.Snap.Stores, n.Store)
		}

		td.selectDeletions()

		p.Teardowns = append(p.Teardowns, td)
		p.Cluster.Request.Targets = append(p.Cluster.Request.Targets, preflight.Target{StoreID: td.StoreID, Node: td.Node})
	}
}

// isClean reports whether a prune has cleaned the host of a store. If PD had dropped the store by then, the record has
// only its address.
func (p *planner) isClean(s *cluster.Store) bool {
	if p.Cluster.Snap.Store(s.ID) == nil {
		return p.Cluster.Removed.Find(s.ID, s.Address).Clean
	}

	return p.Cluster.Removed.IsClean(s)
}

// Leftover returns the reason why the host of a selected node still needs cleanup after the plan, or "" if
// it will be clean or abandoned.
func (p *planner) Leftover(n topology.Node) string {
	for _, td := range p.Teardowns {
		hasID := n.Store != nil && td.StoreID == n.Store.ID
		hasNode := n.Store == nil && td.Node == n.Instance.ID

		if hasID || hasNode {
			return td.leftover()
		}
	}

	return ""
}

// Inspect reads PD and the hosts, and runs the preflight checks of each teardown. It changes nothing.
func (p *planner) Inspect(ctx context.Context) error {
	if err := p.waitForStableCounts(ctx); err != nil {
		return err
	}

	running, _ := p.Cluster.Request.PD.Operators(ctx) // optional: PD cancels them itself after some minutes
	p.futile = movement.FindOperatorsOnDeadStores(running, p.counts.Stores, p.counts.ReadAt)

	host.ForEach(p.Teardowns, func(td *teardown) { td.runChecks(ctx) })

	return ctx.Err()
}

// Decide determines what happens on each host, from the results of Inspect.
func (p *planner) Decide() {
	for _, td := range p.Teardowns {
		td.planHost()
	}
}

// Plan returns the plan for the results of Decide. It cleans the hosts concurrently, then edits the
// topology, and removes PD's Tombstone records last. Those records keep an old TiKV from rejoining with
// its data, so they stay until the host of every Tombstone store was verified clean, regardless of any
// flag.
//
// If a step fails, its store stays in the topology and in PD, and the other hosts continue.
func (p *planner) Plan() *change.Plan {
	builder := preflight.NewBuilder(change.OpPrune, p.Cluster.Snap, &p.Cluster.Request)
	plan := builder.Plan
	plan.Concurrency = host.MaxConcurrency
	plan.Findings = []finding.Finding{builder.CheckPD()}
	p.builder = builder

	builder.AddOperatorCancellations(slices.DeleteFunc(p.futile, func(f movement.FutileOperators) bool {
		return !builder.IsTarget[f.Store]
	}))

	var leavingTopology []*host.Deployment
	var leftUnclean []*cluster.Store

	anyInspected := slices.ContainsFunc(p.Teardowns, (*teardown).IsInspected)
	anyProceeds := slices.ContainsFunc(p.Teardowns, func(td *teardown) bool { return !td.isWaiting })
	postponesRefusals := p.postponesRefusals()

	for _, td := range p.Teardowns {
		waitsForHost := anyInspected && td.Unreachable && finding.Verdict(td.Findings) == finding.Inconclusive

		if !td.plan.DeletesNothing {
			td.checkSharedDirs()

			if td.cleanup() == job.CleanupLater { // a shared directory defers the cleanup, like any other obstacle
				td.planHost()
			}
		}

		if postponesRefusals || waitsForHost || td.isWaiting && anyProceeds {
			td.postpone()
		}

		if inUse := lists.Where(td.Findings, isInUse); len(inUse) > 0 { // no advice for its host would work yet
			td.Findings = inUse
		}

		plan.Findings = slices.Concat(plan.Findings, td.Findings, td.warnOfOldCopies())

		if td.Postponed == nil {
			td.addSteps()
		} else if p.Approved && !td.isInTopology() { // only the record lets a later prune find the store
			td.addRecordStep(false)
		}

		endsClean := td.Postponed == nil && td.plan.EndsClean
		if s := p.Cluster.Snap.Store(td.StoreID); s != nil && !endsClean {
			leftUnclean = append(leftUnclean, s)
		}

		if td.Postponed == nil && td.isInTopology() {
			leavingTopology = append(leavingTopology, &td.Deployment)
		}
	}

	if !p.PostponeAll { // postponed stores need another command
		plan.Stores = slices.DeleteFunc(plan.Stores, func(s change.PlannedStore) bool {
			return slices.ContainsFunc(p.Teardowns, func(td *teardown) bool { return td.StoreID == s.ID && td.Postponed != nil })
		})
	}

	for i := range plan.Stores {
		builder.AddStopEviction(&plan.Stores[i], state.UndoRecord{}, false)
	}

	if len(plan.Stores) == 0 {
		plan.View.Title = p.titleWithoutStores()
	}

	p.Cluster.AddTopologyRemoval(plan, "", leavingTopology)
	p.addTombstoneRemoval(leftUnclean)

	return plan
}

// postponesRefusals reports whether the stores that fail their checks are postponed. If all stores fail before any
// approval, the plan is refused instead, because waiting would not help.
func (p *planner) postponesRefusals() bool {
	if !p.PostponeAll {
		return false
	}

	mayPass := func(td *teardown) bool {
		return finding.Verdict(td.Findings) != finding.Problem && td.plan.Disposition != hostRefused
	}

	return p.Approved || slices.ContainsFunc(p.Teardowns, mayPass)
}

// titleWithoutStores returns the title of a plan that has no store of which PD has a record.
func (p *planner) titleWithoutStores() string {
	if len(p.Teardowns) == 0 {
		return "clean up after stores that were removed"
	}

	return "prune " + humanize.AbbreviateList(lists.Map(p.Teardowns, (*teardown).name))
}

// postpone moves the store's refusals into Postponed and downgrades its findings to warnings, so that they
// do not block the other stores.
func (td *teardown) postpone() {
	td.Postponed = change.CheckFindings(change.OpPrune, slices.Clone(td.Findings))

	for i := range td.Findings {
		if f := &td.Findings[i]; f.Result != finding.OK {
			f.Result = finding.Warning
		}
	}
}
