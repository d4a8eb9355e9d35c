package fence

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// RiskUnfenced is the risk that a store on an unreachable machine is running or will restart. It could
// then serve stale reads, and duplicate a store that has taken over its address.
const RiskUnfenced = "unfenced"

// A ForceRemovePlan is the plan of force-remove with the evidence for it.
type ForceRemovePlan struct {
	*change.Plan
	Losses *loss.Summary `json:"losses"`
	// Unfenced are the stores for which the risk was accepted.
	Unfenced []cluster.StoreID `json:"unfenced_accepted,omitempty"`
	// Alternatives lists the alternatives if Regions would be lost.
	Alternatives []Alternative `json:"alternatives,omitempty"`

	// WriteOff has the steps that run before PD replaces the peers, and Forget those that run afterwards.
	WriteOff change.Plan `json:"-"`
	Forget   change.Plan `json:"-"`
}

// An Alternative is a manual recovery procedure that force-remove suggests when it refuses.
type Alternative struct {
	Title     string        `json:"title"`
	Procedure advice.Advice `json:"procedure"`
	Drawback  string        `json:"drawback"`
	Command   string        `json:"command,omitempty"`
}

// PlanForceRemove inspects the machines and all Regions, and returns one plan for all stores. It fences
// all of them, then marks them as destroyed in PD, and edits the topology last so that an interrupted run
// still finds the nodes. pdctl is the pd-ctl command line to use in advice.
func (f *Fencer) PlanForceRemove(ctx context.Context, pdctl string) (*ForceRemovePlan, error) {
	f.startPlan(ctx, change.OpForceRemove)

	p := &ForceRemovePlan{Plan: f.builder.Plan}
	p.Losses = f.Losses(ctx, f.Cluster.Snap, p.StoreIDs(), cluster.EvaluateLoss)

	for _, one := range f.all {
		f.addFindings(one.checkState())
	}

	f.checkLosses(p, pdctl)
	f.checkBystanders(ctx)
	f.acceptRisks()
	f.warnUnreplaced()
	f.addFindings(diagnose.Check(f.Cluster.Snap, f.Cluster.Request.ClusterArgs, diagnose.UnsafeRecovery)...)
	f.offerScaleIn()

	p.Unfenced = f.unfenced

	if f.pending == nil { // an interrupted run has already deleted the stores
		p.Recheck = nil
	}

	var forgotten []*host.Deployment

	for _, one := range f.all {
		s := change.Step{
			Kind:    change.StepForceDelete,
			StoreID: one.StoreID,
			Text: "mark " + one.String() + " as physically destroyed in PD, " +
				"which then replaces its peers",
			Undo: change.NoUndo,
			Done: !slices.Contains(f.pending, one),
			Do:   change.StepFunc(f.Cluster.Request.PD.ForceDeleteStore, one.StoreID),
		}

		if !s.Done && one == f.pending[0] { // a failure also prevents all later steps
			s.Recheck = f.recheckBeforeDelete
		}

		p.Add(s)

		one.Finished = one.Node != "" && !one.isReplaced()
		if one.Finished {
			forgotten = append(forgotten, &one.Deployment)
		}
	}

	p.WriteOff = *p.Plan
	f.Cluster.AddTopologyRemoval(f.builder, "when PD has replaced all peers: ", forgotten)

	p.Forget = *p.Plan
	p.Forget.Steps, p.Forget.Recheck = p.Steps[len(p.WriteOff.Steps):], nil

	return p, ctx.Err()
}

// checkState checks that the store is silent and has not completed a regular scale-in.
func (f *storeFence) checkState() finding.Finding {
	s, running := f.store, f.checkHeartbeatAge(f.store, f.Cluster.Snap.ReadAt)
	found := finding.Finding{
		Name:   "store-state",
		Result: finding.OK,
		Stores: []cluster.StoreID{s.ID},
	}

	switch {
	case s.Gone() && !s.PhysicallyDestroyed && f.Node == "" && f.Cluster.Removed.Of(s.ID).ID != 0:
		found.Summary = s.String() + " has already been removed"

	case s.Gone() && !s.PhysicallyDestroyed:
		found.Result, found.Summary = finding.Problem, s.String()+" is Tombstone: its scale-in is complete"
		found.Remediation = f.Cluster.Request.AdviseOnTombstone(s.ID, advice.New("to clean up: %v", f.Command(advice.Prune)))

	case s.PhysicallyDestroyed && (s.Gone() || finding.Verdict(running) != finding.Problem):
		found.Summary = s.String() + " has already been force-removed"

	case running != nil:
		return running[0]

	default:
		found.Summary = s.String() + " is " + s.StateName + ", and sends no heartbeats"
	}

	return found
}

// checkLosses checks that every Region keeps its majority without the stores.
func (f *Fencer) checkLosses(p *ForceRemovePlan, pdctl string) {
	next, isDead := f.adviseOnLoss()

	// A partitioned store still has its data, so no recovery is needed.
	if isDead && p.Losses.Lost > 0 && len(p.Losses.Partitioned) == 0 {
		p.Alternatives = f.alternatives(p.Losses, pdctl)

		for _, risk := range f.Cluster.Snap.DRAutoSync.RecoveryRisks() {
			f.addFindings(finding.Finding{Name: "dr-auto-sync", Result: finding.Warning, Summary: risk})
		}
	}

	for _, found := range p.Losses.Findings(next) {
		if f.pending == nil && (found.Result == finding.Problem || found.Result == finding.Inconclusive) {
			found.Result, found.Risk = finding.Warning, ""
			found.Summary = "PD cannot replace the peers: " + found.Summary
		}

		f.addFindings(found)
	}
}

// checkBystanders checks the majorities again if the hook would switch off stores that are not removed.
func (f *Fencer) checkBystanders(ctx context.Context) {
	isBystander := func(id cluster.StoreID) bool { return !f.builder.IsTarget[id] }

	if slices.ContainsFunc(f.pending, func(one *storeFence) bool {
		return one.needsHook && slices.ContainsFunc(one.occupants.Stores, isBystander)
	}) {
		f.addFindings(f.checkMajority(ctx, f.Cluster.Snap, f.pending)...)
	}
}

// adviseOnLoss returns the advice for Regions that would be lost. isDead reports whether none of the
// stores is running, and no other store is unconfirmed; a recovery without a running store would lose the writes that it commits.
func (f *Fencer) adviseOnLoss() (next advice.Advice, isDead bool) {
	if f.Cluster.Snap.With(cluster.Unconfirmed) != nil {
		return advice.New("%s. Do not remove stores that may be serving: %s",
			diagnose.DescribeUnconfirmed(f.Cluster.Snap, nil), loss.AdviceUnconfirmed), false
	}

	for _, one := range f.all {
		switch {
		case one.store.Live(f.Cluster.Snap.ReadAt):
			return advice.Text("leave the store running"), false

		case one.proc.IsServing():
			return one.adviseReconnecting(), false
		}
	}

	if f.hasOnlyEmptyDisks() {
		return advice.Text("the data is no longer on the host: reattach the old disk, " +
			"or run the unsafe recovery below"), true
	}

	return advice.Text("start one of the dead stores, or see the alternatives below"), true
}

// hasOnlyEmptyDisks reports whether every store was replaced by a TiKV with an empty disk, so that starting
// it cannot help.
func (f *Fencer) hasOnlyEmptyDisks() bool {
	return !slices.ContainsFunc(f.all, func(one *storeFence) bool { return !one.isReplaced() })
}

// acceptRisks adds the fencing findings of each store to the plan, and applies --accept-risk.
func (f *Fencer) acceptRisks() {
	for _, one := range f.pending {
		f.addFindings(one.Findings...)

		if one.Findings != nil && one.Findings[0].Risk != "" && slices.Contains(f.Cluster.Request.Risks, RiskUnfenced) {
			f.unfenced = append(f.unfenced, one.StoreID)
		}
	}

	unused := preflight.AcceptRisks(f.builder.Plan.Findings, f.Cluster.Request.Risks)
	if len(f.pending) == len(f.all) { // otherwise an interrupted run may have used them
		f.addFindings(unused...)
	}
}

// offerScaleIn puts a scale-in first in the advice for each host that cannot be fenced. A scale-in needs nothing from
// the host, and can be cancelled. It is offered only if the other checks show that PD can replace the peers.
func (f *Fencer) offerScaleIn() {
	findings := f.builder.Plan.Findings
	others := lists.Without(findings, func(found finding.Finding) bool { return found.Name == "fencing" })
	isStuck := slices.ContainsFunc(others, func(found finding.Finding) bool { return found.Name == "replacement" || found.Accepted })

	if isStuck || finding.Verdict(others) != finding.OK {
		return
	}

	command := advice.ScaleIn.On(f.Cluster.Request.ClusterArgs).With(advice.ThenPrune, advice.CleanupNever)

	for _, one := range f.pending {
		if one.Node == "" || one.isReplaced() { // there is no node to remove
			return
		}

		command = command.WithStores(one.StoreID)
	}

	if f.KeepMonitoring {
		command = command.With(advice.KeepMonitoring)
	}

	f.scaleIn = advice.New("scale in without deleting files, which needs no fence and can be cancelled: %v", command)

	for i, found := range findings {
		if found.Result == finding.Problem && !found.Accepted {
			findings[i].Remediation = advice.OneOf(f.scaleIn, found.Remediation)
		}
	}
}

// warnUnreplaced warns if PD will not replace the lost peers. This is not a refusal, because the stores
// are dead either way.
func (f *Fencer) warnUnreplaced() {
	var short string

	for _, r := range f.Cluster.Snap.Rules {
		places := cluster.FilterStores(f.Cluster.Snap.Stores, func(s *cluster.Store) bool {
			return !f.builder.IsTarget[s.ID] && s.State == cluster.Up && f.Cluster.Snap.Can(s, cluster.Vote) && r.Accepts(s)
		})

		if len(places) < r.Count && slices.ContainsFunc(f.builder.Targets, r.Accepts) {
			short = fmt.Sprintf("rule %s requires %s, but only %s could hold one",
				r.Name(), humanize.Plural(r.Count, string(r.Role)), humanize.Plural(len(places), "live store"))

			break // one rule is enough
		}
	}

	for _, why := range []struct{ variant, text string }{
		{"scheduling-stopped", f.Cluster.Snap.SchedulingStopReason()},
		{"too-few-stores", short},
	} {
		if why.text != "" {
			f.addFindings(finding.Finding{
				Name:        "replacement",
				Result:      finding.Warning,
				Summary:     "PD will not replace the lost replicas: " + why.text,
				Variant:     why.variant,
				Remediation: advice.Diagnose.On(f.Cluster.Request.ClusterArgs).Advice(),
			})
		}
	}
}

// recheckBeforeDelete runs before the first store is deleted. It verifies that every store is cleared and
// still silent, and that all Regions still keep their majority.
func (f *Fencer) recheckBeforeDelete(ctx context.Context) error {
	if err := f.builder.Revalidate(ctx); err != nil {
		return err
	}

	if err := f.ProbeWrites(ctx, f.builder.Snap); err != nil {
		return err
	}

	losses := f.Losses(ctx, f.builder.Snap, f.builder.Plan.StoreIDs(), cluster.EvaluateLoss)
	findings := losses.Findings(advice.Text("start one of the dead stores"))
	preflight.AcceptRisks(findings, f.Cluster.Request.Risks)

	now := f.Cluster.ReadStores(ctx) // read last, because the Region scan can take minutes
	if now.Err != nil {
		return now.Err
	}

	for _, one := range f.pending {
		if !one.isCleared() {
			return fmt.Errorf("force-remove store %d: it is not fenced", one.StoreID)
		}

		// A new PD leader can report an older heartbeat, so any difference counts.
		for _, s := range []*cluster.Store{f.builder.Snap.Store(one.StoreID), now.Stores[one.StoreID]} {
			if s == nil || !s.LastHeartbeat.Equal(one.lastHeartbeat) {
				moved := one.String() + " has sent a heartbeat, or the PD leader has changed"
				return &change.ClusterChangedError{
					Command: change.OpForceRemove,
					Changes: []string{moved},
				}
			}

			if !s.StartTime.Equal(one.startTime) && !slices.Contains(f.unfenced, one.StoreID) {
				return &change.ClusterChangedError{Command: change.OpForceRemove, Changes: []string{one.String() + " was restarted after it was fenced"}}
			}
		}
	}

	return change.CheckFindings(change.OpForceRemove, f.RejectNewWarnings(findings))
}

// SaveHostRecords records the location of the stores' data, so that prune can find it when the hosts
// return.
func (f *Fencer) SaveHostRecords(ctx context.Context) error {
	for _, one := range f.all {
		if one.Finished {
			if err := one.SaveHostRecord(ctx, state.RemovedHost{}); err != nil {
				return err
			}
		} else if one.Node != "" {
			f.Cluster.Notify(one.Address + " is free: the new TiKV at this address will join when it next starts, within 15 s")
		}
	}

	return nil
}

// alternatives returns the recovery options for Regions that would be lost, least costly first.
func (f *Fencer) alternatives(l *loss.Summary, pdctl string) []Alternative {
	// Exclude stores that have only just registered: unsafe recovery would remove them.
	others := cluster.FilterStores(f.Cluster.Snap.Stores, func(s *cluster.Store) bool {
		return !s.Gone() && !f.builder.IsTarget[s.ID] && !s.Live(f.Cluster.Snap.ReadAt) && !s.Unheard()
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
		f.unsafeRecovery(slices.Concat(f.builder.Targets, others), pdctl),
	}

	if f.hasOnlyEmptyDisks() && len(needed) == 0 { // no store can be started
		return ways[1:]
	}

	return ways
}

// unsafeRecovery returns the last resort. Costs summarizes PD's documentation.
func (f *Fencer) unsafeRecovery(dead []*cluster.Store, pdctl string) Alternative {
	ids := humanize.Join(cluster.StoreIDs(dead), ",")

	a := Alternative{
		Title: "Online unsafe recovery",
		Procedure: advice.New(
			"list all dead TiKV and TiFlash stores in one command. First verify that none of them is running, "+
				"and never start them again: %v. To monitor the recovery: "+
				"%s unsafe remove-failed-stores show",
			advice.CheckFence(f.Cluster.Request.ClusterArgs, cluster.StoreIDs(dead)...), pdctl),
		Drawback: "recent writes to these Regions can be lost, a Region with no surviving replica becomes empty, " +
			"and indexes can become inconsistent with rows. Run ADMIN CHECK TABLE afterwards, " +
			"or restore the tables from a backup. This cannot be undone",
		Command: pdctl + " unsafe remove-failed-stores " + ids,
	}

	back := slices.DeleteFunc(dead, func(s *cluster.Store) bool { return !s.MayReturn(f.Cluster.Snap.ReadAt) })
	if len(back) > 0 {
		a.Command = ""
		a.Procedure = advice.New(
			"not yet: %s may still come back (last heartbeat less than %.0f minutes ago). "+
				"Wait, then run the command again",
			cluster.StoresText(cluster.StoreIDs(back)), cluster.RestartTime.Minutes())
	}

	return a
}
