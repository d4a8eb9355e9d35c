package decommission

import (
	"context"
	"fmt"
	"slices"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// StepForceDelete marks a store as physically destroyed in PD.
const StepForceDelete change.Kind = "force-delete-store"

// RiskUnfenced is the risk that a store whose machine cannot be asked still runs, or will again. It
// then serves stale reads to whoever still knows it, and what took over its address has a double.
const RiskUnfenced = "unfenced"

// ForceRemovePlan is what force-remove will do, with what it was decided from.
type ForceRemovePlan struct {
	*change.Plan
	Losses *Losses `json:"losses"`
	// Unfenced are the stores for which the risk was accepted.
	Unfenced []cluster.StoreID `json:"unfenced_accepted,omitempty"`
	// Instead is what a person can do when Regions would be lost.
	Instead []Alternative `json:"instead,omitempty"`

	// WriteOff are the steps until PD replaces the peers, and Forget those after that.
	WriteOff change.Plan `json:"-"`
	Forget   change.Plan `json:"-"`
}

// Alternative is what a person can do where force-remove refuses. None of it is done here.
type Alternative struct {
	Title   string        `json:"title"`
	How     advice.Advice `json:"how"`
	Costs   string        `json:"costs"`
	Command string        `json:"command,omitempty"`
}

// PlanForceRemove looks at the machines of dead stores and at all Regions, and plans to write the
// stores off. The order is that of the risk: fence all of them, then delete them in PD, which
// replaces their peers, and the topology last, so that a run which is cut short still finds the
// nodes there. Several stores are one decision. pdctl begins a command for pd-ctl.
func (f *Fencing) PlanForceRemove(ctx context.Context, pdctl string) (*ForceRemovePlan, error) {
	f.begin(ctx, VerbForceRemove)

	p := &ForceRemovePlan{Plan: f.plan.Plan}
	p.Losses = f.Losses(ctx, f.Snap, p.StoreIDs(), cluster.JudgeLoss)

	for _, one := range f.all {
		f.report(one.guardState())
	}

	f.guardLosses(p, pdctl)
	f.checkBystanders(ctx)
	f.takeRisks()
	f.warnUnreplaced()
	f.report(diagnose.Check(f.Snap, f.Cluster, "unsafe-recovery")...)

	p.Unfenced = f.unfenced

	if f.open == nil { // a run that was cut short has told PD
		p.Unmoved = nil
	}

	var forgotten []*deployment

	for _, one := range f.all {
		s := change.Step{
			Kind:    StepForceDelete,
			StoreID: one.id,
			Text: "mark " + one.String() + " as physically destroyed in PD, " +
				"which then replaces its peers",
			Undo: change.NoUndo,
			Done: !slices.Contains(f.open, one),
			Do:   call(f.PD.ForceDeleteStore, one.id),
		}

		if !s.Done && one == f.open[0] { // no step is made after one that has failed
			s.Guard = f.guardAgain
		}

		p.Add(s)

		one.finished = one.node != "" && !one.replaced()
		if one.finished {
			forgotten = append(forgotten, &one.deployment)
		}
	}

	p.WriteOff = *p.Plan
	f.planForgetting(f.plan, "when PD has replaced all peers: ", forgotten)

	p.Forget = *p.Plan
	p.Forget.Steps, p.Forget.Unmoved = p.Steps[len(p.WriteOff.Steps):], nil

	return p, ctx.Err()
}

// guardState: force-remove is for stores that send no heartbeats.
func (f *fence) guardState() finding.Finding {
	s, running := f.store, f.mayRun(f.store, f.Snap.ReadAt)
	found := finding.Finding{
		Name:   "store-state",
		Result: finding.OK,
		Stores: []cluster.StoreID{s.ID},
	}

	switch {
	case s.Gone() && !s.PhysicallyDestroyed:
		found.Result, found.Summary = finding.Problem, s.String()+" is Tombstone: its scale-in is finished"
		found.Next = advice.New("clean up after it: %v", f.command(advice.Prune))

	case s.PhysicallyDestroyed && (s.Gone() || finding.Verdict(running) != finding.Problem):
		found.Summary = s.String() + " is removed by force already"

	case running != nil:
		return running[0]

	default:
		found.Summary = s.String() + " is " + s.StateName + ", and sends no heartbeats"
	}

	return found
}

// guardLosses: every Region has to survive without the stores.
func (f *Fencing) guardLosses(p *ForceRemovePlan, pdctl string) {
	next, isDead := f.cure()

	// Where a store is only cut off, the data is there.
	if isDead && p.Losses.Lost > 0 && len(p.Losses.CutOff) == 0 {
		p.Instead = f.alternatives(p.Losses, pdctl)
	}

	for _, found := range p.Losses.findings(next) {
		if f.open == nil && (found.Result == finding.Problem || found.Result == finding.Unknown) {
			found.Result, found.Risk = finding.Warning, ""
			found.Summary = "PD cannot replace the peers: " + found.Summary
		}

		f.report(found)
	}
}

// checkBystanders checks the majorities again if the hook would switch off stores that are not removed.
func (f *Fencing) checkBystanders(ctx context.Context) {
	isBystander := func(id cluster.StoreID) bool { return !f.plan.leaving[id] }

	if slices.ContainsFunc(f.open, func(one *fence) bool {
		return one.needsHook && slices.ContainsFunc(one.occupants.Stores, isBystander)
	}) {
		f.report(f.checkMajority(ctx, f.Snap, f.open)...)
	}
}

// cure is what keeps Regions from being lost. To recover without a store that runs would lose what
// it commits, so isDead reports whether none of the stores runs.
func (f *Fencing) cure() (next advice.Advice, isDead bool) {
	for _, one := range f.all {
		switch {
		case one.store.Live(f.Snap.ReadAt):
			return advice.Text("leave the store running"), false

		case one.proc.Serves():
			return one.reconnect(), false
		}
	}

	return advice.Text("start one of the dead stores, or see the other ways below"), true
}

// takeRisks says whether each store can be fenced, and lets through what --accept-risk names.
func (f *Fencing) takeRisks() {
	for _, one := range f.open {
		f.report(one.checks...)

		if one.checks != nil && one.checks[0].Risk != "" && slices.Contains(f.Risks, RiskUnfenced) {
			f.unfenced = append(f.unfenced, one.id)
		}
	}

	unused := accept(f.plan.Findings, f.Risks)
	if len(f.open) == len(f.all) { // else a run that was cut short has taken them
		f.report(unused...)
	}
}

// warnUnreplaced warns when PD will not replace the peers. The stores are dead either way: writing
// them off makes it no worse.
func (f *Fencing) warnUnreplaced() {
	var short string

	for _, r := range f.Snap.Rules {
		places := cluster.StoresThat(f.Snap.Stores, func(s *cluster.Store) bool {
			return !f.plan.leaving[s.ID] && s.State == cluster.Up && f.Snap.Can(s, cluster.Vote) && r.Accepts(s)
		})

		if len(places) < r.Count && slices.ContainsFunc(f.plan.targets, r.Accepts) {
			short = fmt.Sprintf("rule %s asks for %s, and %s could hold one",
				r.Name(), humanize.Plural(r.Count, string(r.Role)), humanize.Plural(len(places), "live store"))

			break // more rules would say the same
		}
	}

	for _, why := range []struct{ variant, text string }{
		{"scheduling-stopped", f.Snap.Stopped()},
		{"too-few-stores", short},
	} {
		if why.text != "" {
			f.report(finding.Finding{
				Name:    "replacement",
				Result:  finding.Warning,
				Summary: "PD will not replace the lost replicas: " + why.text,
				Variant: why.variant,
				Next:    advice.Diagnose.On(f.Cluster).Advice(),
			})
		}
	}
}

// guardAgain comes before the first store is deleted: each is cleared, none has sent a heartbeat
// since, and the Regions still survive without all of them.
func (f *Fencing) guardAgain(ctx context.Context) error {
	if err := f.plan.readAgain(ctx); err != nil {
		return err
	}

	losses := f.Losses(ctx, f.plan.snap, f.plan.StoreIDs(), cluster.JudgeLoss)
	findings := losses.findings(advice.Text("start one of the dead stores"))
	accept(findings, f.Risks)

	now := f.readStores(ctx) // last: reading all Regions can take minutes
	if now.err != nil {
		return now.err
	}

	for _, one := range f.open {
		if !one.cleared() {
			return fmt.Errorf("delete store %d by force: it is not fenced", one.id)
		}

		// A new PD leader knows the heartbeats that were saved, which can be older.
		for _, s := range []*cluster.Store{f.plan.snap.Store(one.id), now.stores[one.id]} {
			if s == nil || !s.LastHeartbeat.Equal(one.lastBeat) {
				moved := one.String() + " has sent a heartbeat, or PD has another leader"
				return &change.MovedError{
					Verb:    VerbForceRemove,
					Changes: []string{moved},
				}
			}
		}
	}

	return change.Err(VerbForceRemove, f.RejectNewWarnings(findings))
}

// NoteHosts records where the data of the stores is, so that prune finds it when the hosts are
// back.
func (f *Fencing) NoteHosts(ctx context.Context) error {
	for _, one := range f.all {
		if one.finished {
			if err := one.note(ctx, state.RemovedHost{}); err != nil {
				return err
			}
		} else if one.node != "" {
			f.Say(one.address + " is free: the new TiKV there joins at its next start, within 15 s")
		}
	}

	return nil
}

// alternatives are the ways out where Regions would be lost with dead stores, the cheapest first.
func (f *Fencing) alternatives(l *Losses, pdctl string) []Alternative {
	// A store that has just registered is not dead: unsafe recovery would remove it.
	others := cluster.StoresThat(f.Snap.Stores, func(s *cluster.Store) bool {
		return !s.Gone() && !f.plan.leaving[s.ID] && !s.Live(f.Snap.ReadAt) && !s.Unheard()
	})

	start := "one more live voter makes a majority; then scale in the other stores one at a time"
	if needed := l.needed(others); len(needed) > 0 {
		start += "; also dead: " + humanize.Join(needed, ", ")
	}

	return []Alternative{
		{Title: "Start one of the dead stores again", How: advice.Text(start), Costs: "nothing is lost"},
		{
			Title: "Move the data directory to another host",
			How: advice.Text("stop the store, move its disk or a complete copy, " +
				"and start it there with the same address or a new advertise-addr. Never start two copies"),
			Costs: "nothing is lost if the copy is complete and the process was stopped",
		},
		f.unsafeRecovery(slices.Concat(f.plan.targets, others), pdctl),
	}
}

// unsafeRecovery is the last way out. Its costs are what PD's documentation says, in one sentence.
func (f *Fencing) unsafeRecovery(dead []*cluster.Store, pdctl string) Alternative {
	ids := humanize.Join(cluster.StoreIDs(dead), ",")

	a := Alternative{
		Title: "Online unsafe recovery",
		How: advice.New(
			"name all dead TiKV and TiFlash stores at once. First make sure that none of them runs, "+
				"and never start them again: %v. Follow the recovery with: "+
				"%s unsafe remove-failed-stores show",
			advice.Fence.On(f.Cluster, cluster.StoreIDs(dead)...), pdctl),
		Costs: "recent writes to these Regions can be lost, a Region without any copy becomes empty, " +
			"and indexes can differ from rows. Run ADMIN CHECK TABLE afterwards, " +
			"or restore the tables from a backup. This cannot be undone",
		Command: pdctl + " unsafe remove-failed-stores " + ids,
	}

	back := slices.DeleteFunc(dead, func(s *cluster.Store) bool { return !s.MayReturn(f.Snap.ReadAt) })
	if len(back) > 0 {
		a.Command = ""
		a.How = advice.New(
			"not yet: %s can still come back, after less than %.0f minutes of silence. "+
				"Wait, and run the command again",
			cluster.StoresText(cluster.StoreIDs(back)), cluster.RestartTime.Minutes())
	}

	return a
}
