package forceremove

import (
	"context"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/operation/fence"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// A Plan is the plan of force-remove with the evidence for it.
type Plan struct {
	*change.Plan
	Losses *loss.Summary `json:"losses"`
	// Unfenced are the stores for which the risk was accepted.
	Unfenced []cluster.StoreID `json:"unfenced_accepted,omitempty"`
	// Alternatives lists the alternatives if Regions would be lost.
	Alternatives []Alternative `json:"alternatives,omitempty"`
}

// An Alternative is a manual recovery procedure that force-remove suggests when it refuses.
type Alternative struct {
	Title     string        `json:"title"`
	Procedure advice.Advice `json:"procedure"`
	Drawback  string        `json:"drawback"`
	Command   string        `json:"command,omitempty"`
}

// A planner has the checks and the steps that a removal and a rebuild share, around those of a fencer. It is used
// for one plan.
type planner struct {
	fencer *fence.Fencer
	// cluster is the cluster of the fencer.
	cluster *host.Cluster
	builder *preflight.Builder
	plan    *Plan
	// all has one entry per node. pending omits the stores that are already deleted in PD.
	all, pending []*fence.Store
}

// startPlan inspects the machines and all Regions. The plan then has the steps that fence the stores.
func startPlan(ctx context.Context, fencer *fence.Fencer) *planner {
	p := &planner{fencer: fencer, cluster: fencer.Cluster, builder: fencer.StartPlan(ctx, change.OpForceRemove)}
	p.all, p.pending = fencer.Stores()

	p.plan = &Plan{Plan: p.builder.Plan}
	p.plan.Losses = fencer.Losses(ctx, p.cluster.Snap, p.plan.StoreIDs(), cluster.EvaluateLoss)

	for _, one := range p.all {
		p.addFindings(checkState(one))
	}

	if p.pending == nil { // an interrupted run has already deleted the stores
		p.plan.Recheck = nil
	}

	return p
}

func (p *planner) addFindings(findings ...finding.Finding) {
	p.plan.Findings = append(p.plan.Findings, findings...)
}

// addForceDeletes adds the steps that mark the stores as destroyed in PD, which forceDelete does for one store.
func (p *planner) addForceDeletes(forceDelete func(context.Context, cluster.StoreID) error) {
	for _, one := range p.all {
		s := change.Step{
			Kind:    change.StepForceDelete,
			StoreID: one.StoreID,
			Text: "mark " + one.String() + " as physically destroyed in PD, " +
				"which then replaces its peers",
			Undo: change.NoUndo,
			Done: !slices.Contains(p.pending, one),
			Do:   change.StepFunc(forceDelete, one.StoreID),
		}

		if !s.Done && one == p.pending[0] { // a failure also prevents all later steps
			s.Recheck = p.recheckBeforeDelete
		}

		p.plan.Add(s)
	}
}

// checkState checks that the store is silent and has not completed a regular scale-in.
func checkState(one *fence.Store) finding.Finding {
	s := one.Record
	running := one.CheckHeartbeatAge(s, one.Cluster.Snap.ReadAt)
	found := finding.Finding{
		Name:   "store-state",
		Result: finding.OK,
		Stores: []cluster.StoreID{s.ID},
	}

	switch {
	case s.Gone() && !s.PhysicallyDestroyed && one.Node == "" && one.Cluster.Removed.Of(s.ID).ID != 0:
		found.Summary = s.String() + " has already been removed"

	case s.Gone() && !s.PhysicallyDestroyed:
		found.Result, found.Summary = finding.Problem, s.String()+" is Tombstone: its scale-in is complete"
		found.Remediation = one.Cluster.Request.AdviseOnTombstone(s.ID, advice.New("to clean up: %v", one.Command(advice.Prune)))

	case s.PhysicallyDestroyed && (s.Gone() || finding.Verdict(running) != finding.Problem):
		found.Summary = s.String() + " has already been force-removed"

	case running != nil:
		return running[0]

	default:
		found.Summary = s.String() + " is " + s.StateName + ", and sends no heartbeats"
	}

	return found
}

// checkLosses checks that every Region keeps its majority without the stores. next is the advice if one does not. That
// is only a warning if the plan has no step left that could lose data.
func (p *planner) checkLosses(next advice.Advice, canLoseData bool) {
	for _, found := range p.plan.Losses.Findings(next) {
		if !canLoseData && found.Blocks() {
			found.Result, found.Risk = finding.Warning, ""
			found.Summary = "PD cannot replace the peers: " + found.Summary
		}

		p.addFindings(found)
	}
}

// offerRecovery adds the alternatives to the plan if Regions would be lost, and returns the advice for those Regions.
// pdctl is the pd-ctl command line to use in advice.
func (p *planner) offerRecovery(pdctl string) advice.Advice {
	plan := p.plan
	next, isDead := p.adviseOnLoss()

	// A partitioned store still has its data, so no recovery is needed.
	if !isDead || plan.Losses.Lost == 0 || len(plan.Losses.Partitioned) > 0 {
		return next
	}

	plan.Alternatives = p.alternatives(plan.Losses, pdctl)

	if restart := plan.Losses.MissingVotes.AdviseRestart(); !restart.IsZero() {
		next = advice.OneOf(advice.New("%v; %s", restart, loss.RestartDanger), next)
		plan.Alternatives = slices.Insert(plan.Alternatives, len(plan.Alternatives)-1, // before the unsafe recovery
			Alternative{Title: "Let the pending voter catch up", Procedure: restart, Drawback: loss.RestartDanger})
	}

	for _, risk := range p.cluster.Snap.DRAutoSync.RecoveryRisks() {
		p.addFindings(finding.Finding{Name: "dr-auto-sync", Result: finding.Warning, Summary: risk})
	}

	return next
}

// adviseOnLoss returns the advice for Regions that would be lost. isDead reports whether none of the
// stores is running, and no other store is unconfirmed; a recovery without a running store would lose the writes that it commits.
func (p *planner) adviseOnLoss() (next advice.Advice, isDead bool) {
	if p.cluster.Snap.With(cluster.Unconfirmed) != nil {
		return advice.New("%s. Do not remove stores that may be serving: %s",
			diagnose.DescribeUnconfirmed(p.cluster.Snap, nil), loss.AdviceUnconfirmed), false
	}

	for _, one := range p.all {
		switch {
		case one.Record.Live(p.cluster.Snap.ReadAt):
			return advice.Text("leave the store running"), false

		case one.IsServing():
			return one.AdviseReconnecting(), false
		}
	}

	if p.hasOnlyEmptyDisks() {
		return advice.Text("the data is no longer on the host: reattach the old disk, " +
			"or run an online unsafe recovery, which can lose data"), true
	}

	return advice.Text("start one of the dead stores, or move its data directory to another host"), true
}

// hasOnlyEmptyDisks reports whether every store was replaced by a TiKV with an empty disk, so that starting
// it cannot help.
func (p *planner) hasOnlyEmptyDisks() bool {
	return !slices.ContainsFunc(p.all, func(one *fence.Store) bool { return !one.IsReplaced() })
}

// listFenceFindings returns the results of the inspection of each store that still needs a fence.
func (p *planner) listFenceFindings() (findings []finding.Finding) {
	for _, one := range p.pending {
		findings = append(findings, one.Findings...)
	}

	return findings
}

// checkScheduling warns if PD does not schedule.
func (p *planner) checkScheduling() {
	if why := p.cluster.Snap.SchedulingStopReason(); why != "" {
		p.addFindings(warnOfNoReplacement("scheduling-stopped", why, advice.Diagnose.On(p.cluster.Request.ClusterArgs).Advice()))
	}
}

// warnOfNoReplacement returns the finding that PD will not replace the lost peers. It is not a refusal, because the
// stores are dead either way.
func warnOfNoReplacement(variant, why string, next advice.Advice) finding.Finding {
	return finding.Finding{
		Name:        "replacement",
		Result:      finding.Warning,
		Summary:     "PD will not replace the lost replicas: " + why,
		Variant:     variant,
		Remediation: next,
	}
}

func (p *planner) checkUnsafeRecovery() {
	p.addFindings(diagnose.Check(p.cluster.Snap, p.cluster.Request.ClusterArgs, diagnose.UnsafeRecovery)...)
}

// advance records that the stores are marked as destroyed, and reports those whose address a new TiKV is waiting for.
func (p *planner) advance(pass *reconcile.Pass) {
	pass.Advance(job.Offline, pass.Stores)

	for _, one := range lists.Where(p.all, (*fence.Store).IsReplaced) {
		p.cluster.Notify("%s is free: the new TiKV at this address will join when it next starts, within 15 s", one.Address)
	}
}

// recheckBeforeDelete runs before the first store is deleted. It verifies that every store is cleared and
// still silent, and that all Regions still keep their majority.
func (p *planner) recheckBeforeDelete(ctx context.Context) error {
	if err := p.builder.Revalidate(ctx); err != nil {
		return err
	}

	snap, err := p.fencer.ProbeWrites(ctx, p.builder.Snap)
	if err != nil {
		return err
	}

	losses := p.fencer.Losses(ctx, snap, p.builder.Plan.StoreIDs(), cluster.EvaluateLoss)
	findings := losses.Findings(advice.Text("start one of the dead stores"))
	preflight.AcceptRisks(findings, p.cluster.Request.Risks)

	now := p.cluster.ReadStores(ctx) // read last, because the Region scan can take minutes
	if now.Err != nil {
		return now.Err
	}

	for _, one := range p.pending {
		if err := one.CheckCleared(snap.Store(one.StoreID), now.Stores[one.StoreID]); err != nil {
			return err
		}
	}

	return change.CheckFindings(change.OpForceRemove, p.fencer.RejectNewWarnings(findings))
}

// alternatives returns the recovery options for Regions that would be lost, least costly first.
func (p *planner) alternatives(l *loss.Summary, pdctl string) []Alternative {
	// Exclude stores that have only just registered: unsafe recovery would remove them.
	others := cluster.FilterStores(p.cluster.Snap.Stores, func(s *cluster.Store) bool {
		return !s.Gone() && !p.builder.IsTarget[s.ID] && !s.Live(p.cluster.Snap.ReadAt) && !s.Unheard()
	})

	start := "one more live voter restores the majority; then scale in the other stores one at a time"
	needed := l.FilterNeeded(others)
	if len(needed) > 0 {
		start += "; also dead: " + humanize.Join(needed, ", ")
	}

	ways := []Alternative{
		{Title: "Restart one of the dead stores", Procedure: advice.Text(start), Drawback: "nothing is lost"},
		{
			Title: "Move the data directory to another host",
			Procedure: advice.Text("stop the store, move its disk or a complete copy, " +
				"and start it there with the same address or a new advertise-addr. Never start two copies"),
			Drawback: "nothing is lost if the copy is complete and the process was stopped",
		},
		p.unsafeRecovery(slices.Concat(p.builder.Targets, others), pdctl),
	}

	if p.hasOnlyEmptyDisks() && len(needed) == 0 { // no store can be started
		return ways[1:]
	}

	return ways
}

// unsafeRecovery returns the last resort. Drawback summarizes PD's documentation.
func (p *planner) unsafeRecovery(dead []*cluster.Store, pdctl string) Alternative {
	ids := humanize.Join(cluster.StoreIDs(dead), ",")

	a := Alternative{
		Title: "Online unsafe recovery",
		Procedure: advice.New(
			"list all dead TiKV and TiFlash stores in one command. First verify that none of them is running, "+
				"and never start them again: %v. To monitor the recovery: "+
				"%s unsafe remove-failed-stores show",
			advice.CheckFence(p.cluster.Request.ClusterArgs, cluster.StoreIDs(dead)...), pdctl),
		Drawback: "recent writes to these Regions can be lost, a Region with no surviving replica becomes empty, " +
			"and indexes can become inconsistent with rows. Run ADMIN CHECK TABLE afterwards, " +
			"or restore the tables from a backup. This cannot be undone",
		Command: pdctl + " unsafe remove-failed-stores " + ids,
	}

	back := slices.DeleteFunc(dead, func(s *cluster.Store) bool { return !s.MayReturn(p.cluster.Snap.ReadAt) })
	if len(back) > 0 {
		a.Command = ""
		a.Procedure = advice.New(
			"not yet: %s may still come back (last heartbeat less than %.0f minutes ago). "+
				"Wait, then run the command again",
			cluster.StoresText(cluster.StoreIDs(back)), cluster.RestartTime.Minutes())
	}

	return a
}
