package decommission

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
)

// Changes of fence and force-remove, besides StepRemoveFromTopology.
const (
	StepFence       change.Kind = "fence"
	StepForceDelete change.Kind = "force-delete-store"
)

// RiskUnfenced is the one risk of force-remove that can be taken: that a store
// whose machine cannot be asked still runs, or will again. It then serves stale
// reads to whoever still knows it, and what took over its address has a double.
const RiskUnfenced = "unfenced"

// ForceRemoval is what the user asks of force-remove, and what it is done with. fence has
// neither risks nor a topology to edit.
type ForceRemoval struct {
	Fencing
	// Cluster names the cluster on a command line, for advice, and PDCtl begins a command for
	// pd-ctl.
	Cluster, PDCtl string
	Risks          []string
	// Topology is the path of the file that the nodes are removed from at last, ""
	// when there is none, and InTopology are those that it still has.
	Topology   string
	InTopology []string
	Editor     Topology
	Regions    AllRegions
	Unreached  Unreached
	Reported   Reported
}

// ForceRemovePlan is what fence or force-remove will do, with what it was made from.
type ForceRemovePlan struct {
	*change.Plan
	Targets []FenceTarget `json:"targets"`
	Losses  *Losses       `json:"losses,omitempty"`
	// Looks are what Fence saw without changing anything. Stores that are written off
	// already have none.
	Looks []FenceReport `json:"looks,omitempty"`
	// Unfenced are the stores for which the risk was accepted.
	Unfenced []cluster.StoreID `json:"unfenced_accepted,omitempty"`
	// Instead is what a person can do when regions would be lost.
	Instead []Alternative `json:"instead,omitempty"`
}

// Parts are the plan until PD replaces the peers, and what is left to do after that.
func (p *ForceRemovePlan) Parts() (now, then *change.Plan) {
	first, second := *p.Plan, *p.Plan
	later := func(s change.Step) bool { return s.Kind == StepRemoveFromTopology }
	first.Steps = slices.DeleteFunc(slices.Clone(p.Steps), later)
	second.Steps = slices.DeleteFunc(slices.Clone(p.Steps), func(s change.Step) bool { return !later(s) })
	second.Unmoved = nil

	return &first, &second
}

// Awaited are the addresses that a new TiKV with an empty disk waits for.
func (p *ForceRemovePlan) Awaited() []string {
	var addresses []string
	for i := range p.Looks {
		if r := &p.Looks[i]; r.replaced() {
			addresses = append(addresses, r.Address)
		}
	}

	return addresses
}

// forcing makes a plan of fence or force-remove, and keeps what its steps find out.
type forcing struct {
	*planner
	f    *ForceRemoval // what was asked for
	plan *ForceRemovePlan
	// reports say how the fencing of each store ended; nil before.
	reports []FenceReport
	// cleared are the stores that are fenced, or for which a person took the risk.
	cleared map[cluster.StoreID]bool
	// survives is set when every Region was seen to survive without all the stores, since they
	// were fenced.
	survives bool
}

// newForcing begins a plan with what fence and force-remove have in common. looked are the
// targets that are still to be fenced.
func newForcing(
	ctx context.Context, verb string, snap *cluster.Snapshot, f *ForceRemoval, looked []FenceTarget,
) (*forcing, error) {
	req := &Request{PD: f.PD, Topology: f.Topology, Cluster: f.Cluster}
	for i := range f.Targets {
		req.Targets = append(req.Targets, Target{StoreID: f.Targets[i].StoreID, Node: f.Targets[i].Node})
	}

	p := newPlanner(verb, snap, req)

	r := &forcing{
		planner: p,
		f:       f,
		plan:    &ForceRemovePlan{Plan: p.Plan, Targets: f.Targets},
		cleared: make(map[cluster.StoreID]bool),
	}

	var err error
	if r.plan.Looks, err = f.look(ctx, snap, looked); err != nil {
		return nil, err
	}

	if len(looked) == 0 { // a run that was cut short has told PD
		p.Unmoved = nil
	}

	p.Findings = append([]finding.Finding{p.pd()}, diagnose.Check(snap, f.Cluster, "invalid-address")...)
	for i := range f.Targets {
		t := &f.Targets[i]
		s := r.fenceStep(t)
		s.Kind, s.StoreID, s.Host, s.Done = StepFence, t.StoreID, t.Host, r.seen(t.StoreID) == nil
		s.Waits, s.Aside, s.Always = true, true, true // one watch shows how it ended for all of them
		s.Do = func(ctx context.Context) (string, error) { return r.fence(ctx, t.StoreID) }
		p.Add(s)
	}

	return r, nil
}

func (r *forcing) fenceStep(t *FenceTarget) (s change.Step) {
	if r.seen(t.StoreID).replaced() {
		s.Text = fmt.Sprintf("stop nothing on %s: the TiKV there is another store, and can join once the address is free",
			t.Host)
		return s
	}

	s.Text = "fence " + t.name()
	if t.Host != "" {
		s.Text += fmt.Sprintf(": stop, disable and mask %s on %s", t.Unit, t.Host)
		s.Undo = t.unfence()
	}

	if r.f.Hook != nil {
		s.Text += fmt.Sprintf(", or else switch %s off with %s", t.Machine, r.f.Hook)
	}

	s.Text += fmt.Sprintf("; check for %s that PD receives no heartbeat from it", r.f.Window)

	return s
}

// seen is what was seen of a store before the plan, nil when it is written off already.
func (r *forcing) seen(id cluster.StoreID) *FenceReport { return reportOf(r.plan.Looks, id) }

func reportOf(reports []FenceReport, id cluster.StoreID) *FenceReport {
	if i := slices.IndexFunc(reports, func(f FenceReport) bool { return f.StoreID == id }); i >= 0 {
		return &reports[i]
	}

	return nil
}

// PlanFence looks at the machines of stores, and plans their fencing.
func PlanFence(ctx context.Context, snap *cluster.Snapshot, f ForceRemoval) (*ForceRemovePlan, error) {
	r, err := newForcing(ctx, VerbFence, snap, &f, f.Targets)
	if err != nil {
		return nil, err
	}

	r.Findings = append(r.Findings, r.needed(ctx)...)
	for i := range f.Targets {
		look := r.seen(f.Targets[i].StoreID)
		found := r.canFence(&f.Targets[i], look)
		if found == nil {
			continue
		}

		if found.Risk != "" && look.Machine.Answer != cluster.Yes {
			found.Result = finding.Unknown
		}

		found.Risk = "" // there is none to take: either it is fenced or not
		r.Findings = append(r.Findings, *found)
	}

	return r.plan, nil
}

// needed says what speaks against stopping stores: one that may run, and Regions that would lose
// their majority with those that do.
func (r *forcing) needed(ctx context.Context) (findings []finding.Finding) {
	var back, hanging, cutOff []cluster.StoreID
	for i := range r.f.Targets {
		t, s := &r.f.Targets[i], r.snap.Store(r.f.Targets[i].StoreID)
		switch {
		case s == nil:
		case t.Returned: // PD's count of its Regions can be 0 for minutes after a change of its leader
			back = append(back, s.ID)
		case t.Hangs:
			hanging = append(hanging, s.ID)
		case r.seen(s.ID).Process.Serves():
			cutOff = append(cutOff, s.ID)
			fallthrough
		default:
			if found := r.mayRun(s); found != nil {
				findings = append(findings, *found)
			}
		}
	}

	running := slices.Concat(back, hanging, cutOff)
	if len(running) == 0 {
		return findings
	}

	for _, found := range r.f.losses(ctx, r.snap, running, cluster.JudgeSuddenLoss).findings() {
		if found.Result == finding.Unknown && len(back) == 0 { // fencing can be undone
			found.Result = finding.Warning
		}

		switch {
		case found.Result == finding.OK:
		case len(cutOff) > 0:
			found.Next = fmt.Sprintf("repair the connection between PD and %s, whose process runs; if it hangs, stop it on its host",
				cluster.StoresText(cutOff))
		case len(hanging) > 0:
			found.Next = fmt.Sprintf("check the disk of %s: these Regions need it", cluster.StoresText(hanging))
		default:
			found.Next = fmt.Sprintf("let PD move these Regions away first: ebb scale-in %s -N %s", r.cluster,
				cluster.Join(back, ","))
		}

		findings = append(findings, found)
	}

	return findings
}

// PlanForceRemove looks at the machines of dead stores and at all Regions, and plans to write the
// stores off. The order is that of the risk: fence all of them, then delete them in PD, which
// replaces their peers, and the topology last, so that a run which is cut short
// still finds the nodes there. Several stores are one decision.
func PlanForceRemove(ctx context.Context, snap *cluster.Snapshot, f ForceRemoval) (*ForceRemovePlan, error) {
	// That PD has written a store off cannot be taken back (PD 5.0 to master), so a run
	// that was cut short goes on from there.
	toFence := slices.DeleteFunc(slices.Clone(f.Targets), func(t FenceTarget) bool {
		s := snap.Store(t.StoreID)
		return s.PhysicallyDestroyed || s.State == cluster.Tombstone
	})

	r, err := newForcing(ctx, VerbForceRemove, snap, &f, toFence)
	if err != nil {
		return nil, err
	}

	p := r.plan

	r.f.Targets = toFence

	for _, s := range r.targets {
		p.Findings = append(p.Findings, r.forceState(s))
	}

	r.judgeLosses(ctx)
	r.judgeFencing()
	p.Findings = slices.Concat(p.Findings, r.replacing(), diagnose.Check(snap, f.Cluster, "unsafe-recovery"))
	r.takeRisks()

	for i := range p.Targets {
		t := &p.Targets[i]
		p.Add(change.Step{
			Kind:    StepForceDelete,
			StoreID: t.StoreID,
			Text:    fmt.Sprintf("mark %s as physically destroyed in PD, which then replaces its peers", t.name()),
			Undo:    change.NoUndo,
			Done:    r.seen(t.StoreID) == nil,
			Look:    r.lookAgain,
			Do:      call(f.PD.ForceDeleteStore, t.StoreID),
		})
	}

	r.planForget()

	return p, nil
}

// judgeLosses asks of every Region whether it survives without the stores, and what can be done
// instead where one does not.
func (r *forcing) judgeLosses(ctx context.Context) {
	p := r.plan
	p.Losses = r.f.losses(ctx, r.snap, p.StoreIDs(), cluster.JudgeLoss)

	if !slices.ContainsFunc(r.targets, func(s *cluster.Store) bool { return s.Live(r.now) }) {
		others := r.otherDead()
		back := slices.DeleteFunc(slices.Concat(r.targets, others), func(s *cluster.Store) bool {
			return !s.MayReturn(r.now)
		})

		running := slices.DeleteFunc(slices.Clone(p.Looks), func(look FenceReport) bool {
			return !look.Process.Serves()
		})

		p.Instead = p.Losses.alternatives(r.f.Cluster, r.f.PDCtl, others, back, running)
	}

	writtenOff := len(r.f.Targets) == 0

	for _, found := range p.Losses.findings() {
		switch {
		case writtenOff && (found.Result == finding.Problem || found.Result == finding.Unknown):
			found.Result, found.Risk = finding.Warning, ""
			found.Summary = "PD cannot replace the peers: " + found.Summary
		case found.Result != finding.Problem, len(p.Losses.CutOff) > 0:
		case len(p.Instead) == 0:
			found.Next = "leave the store running"
		case len(p.Instead) == 1:
			found.Next = strings.ToLower(p.Instead[0].Title[:1]) + p.Instead[0].Title[1:]
		}

		p.Findings = append(p.Findings, found)
	}
}

// judgeFencing says for each store whether it can be fenced, or whether the risk is taken.
func (r *forcing) judgeFencing() {
	for i := range r.f.Targets {
		t := &r.f.Targets[i]
		look := r.seen(t.StoreID)

		if found := r.canFence(t, look); found != nil {
			r.Findings = append(r.Findings, *found)
		}

		if look.Verdict == NotFenced && slices.Contains(r.f.Risks, RiskUnfenced) {
			r.plan.Unfenced = append(r.plan.Unfenced, t.StoreID)
		}
	}
}

// takeRisks lets through what --accept-risk names, and refuses a risk that is not there.
func (r *forcing) takeRisks() {
	risks := slices.Clone(r.f.Risks)

	if len(r.plan.Unfenced) > 0 { // taken, also where a hook could make it needless
		accept(r.Findings, []string{RiskUnfenced})
		risks = slices.DeleteFunc(risks, func(risk string) bool { return risk == RiskUnfenced })
	}

	unused := accept(r.Findings, risks)
	if len(r.f.Targets) == len(r.plan.Targets) { // else a run that was cut short has taken them
		r.Findings = append(r.Findings, unused...)
	}
}

// planForget plans to take the nodes out of the topology, but for those where a new TiKV waits.
func (r *forcing) planForget() {
	var nodes []string
	var places []*Place
	for i := range r.plan.Targets {
		t := &r.plan.Targets[i]
		if slices.Contains(r.f.InTopology, t.Node) && !r.seen(t.StoreID).replaced() {
			nodes = append(nodes, t.Node)
			places = append(places, &t.Place)
		}
	}

	if r.Topology == "" || len(nodes) == 0 {
		return
	}

	r.Add(change.Step{
		Kind:  StepRemoveFromTopology,
		Nodes: nodes,
		Undo:  "from the backup that is made beside it",
		Text: fmt.Sprintf("when PD has replaced all peers: remove %s from %s", cluster.Plural(len(nodes), "node"),
			change.TopologyName(r.Topology)),
		Do: func(ctx context.Context) (string, error) { return removeNodes(ctx, r.f.PD, r.f.Editor, places) },
	})
}

// fence says how the fencing of a store ended. The first call fences all stores, with one
// watch.
func (r *forcing) fence(ctx context.Context, id cluster.StoreID) (note string, err error) {
	if r.reports == nil {
		r.reports, err = r.f.Fence(ctx, true)
	}

	report, changed := reportOf(r.reports, id), slices.ContainsFunc(r.reports, func(f FenceReport) bool { return f.Changed })
	switch accepted := slices.Contains(r.plan.Unfenced, id) && report.Address != ""; {
	case err != nil || ctx.Err() != nil:
		err, note = ctx.Err(), report.soFar // what was cut off is no verdict
	case report.fenced() && !report.Changed:
		r.cleared[id] = true
		return "nothing to stop", nil
	case report.fenced():
		r.cleared[id] = true
		return string(report.Verdict), nil
	case accepted && report.Verdict == NotFenced && !report.LastHeartbeat.IsZero(): // the risk does not cover a store that runs
		r.cleared[id] = true
		err = &change.SkipError{Why: report.notStopped() + " (risk accepted)"}
	default:
		err = &unfencedError{report}
	}

	if changed {
		err = &change.HalfError{Err: err}
	}

	return note, err
}

// unfencedError says why a store is not fenced.
type unfencedError struct{ report *FenceReport }

func (e *unfencedError) Error() string {
	r, verdict := e.report, finding.Verdict(e.report.Checks)
	var why []string
	for i := range r.Checks {
		if r.Checks[i].Result == verdict {
			why = append(why, r.Checks[i].Summary)
		}
	}

	return fmt.Sprintf("fence %s: %s: %s", cluster.StoreName(r.StoreID, r.Address), r.Verdict, strings.Join(why, "; "))
}

func (e *unfencedError) Unwrap() error { return e.report.Err() }

// notStopped says what came of stopping a store about which nothing is proven.
func (r *FenceReport) notStopped() string {
	why := "host unreachable"
	switch {
	case r.Identified:
		why = "host does not confirm it"
	case r.Machine.Answer == cluster.Yes:
		why = "host answers, but it is not known to be the store's"
	}

	if r.Changed {
		return fmt.Sprintf("%s, store %d may still run", why, r.StoreID)
	}

	return fmt.Sprintf("%s, store %d was not stopped", why, r.StoreID)
}

// lookAgain is the last look before the first store is deleted: that each is cleared, that none
// has sent a heartbeat since, and that the Regions still survive without all of them.
func (r *forcing) lookAgain(ctx context.Context) error {
	if r.survives {
		return nil
	}

	if err := r.readAgain(ctx); err != nil {
		return err
	}

	if err := r.silentIn(r.snap.Stores); err != nil {
		return err
	}

	findings := r.f.losses(ctx, r.snap, r.plan.StoreIDs(), cluster.JudgeLoss).findings()
	accept(findings, r.f.Risks)

	if err := change.Err(r.Verb, findings); err != nil {
		return err
	}

	stores, _, err := r.f.PD.Stores(ctx) // reading all Regions can take minutes
	if err == nil {
		err = r.silentIn(stores)
	}

	r.survives = err == nil

	return err
}

// silentIn is an error if a store is not cleared, or has sent a heartbeat since it was fenced.
func (r *forcing) silentIn(stores []cluster.Store) error {
	now := cluster.IndexStores(stores)
	for i := range r.f.Targets {
		id := r.f.Targets[i].StoreID
		if !r.cleared[id] {
			return fmt.Errorf("delete store %d by force: it is not fenced", id)
		}

		switch s, seen := now[id], reportOf(r.reports, id).LastHeartbeat; {
		case s == nil:
			return &change.MovedError{
				Verb: r.Verb, Changes: []string{fmt.Sprintf("PD has no record of store %d any more", id)},
			}
		case s.LastHeartbeat.After(seen):
			return &change.MovedError{Verb: r.Verb, Changes: []string{s.String() + " has sent a heartbeat"}}
		case s.LastHeartbeat.Before(seen): // it knows the heartbeats that were saved
			return &change.MovedError{Verb: r.Verb, Changes: []string{"PD has another leader"}}
		}
	}

	return nil
}

// mayRun is the refusal of a store that has sent a heartbeat lately, or may have; nil
// when it is clearly silent. A store that runs has a verb that loses nothing, and one
// that has just died is known to be silent after DisconnectedAfter.
func (c *checker) mayRun(s *cluster.Store) *finding.Finding {
	f := &finding.Finding{Name: "store-state", Result: finding.Problem, Stores: []cluster.StoreID{s.ID}}
	age, known := s.HeartbeatAge(c.now)
	switch {
	case s.Address == "" && !s.PhysicallyDestroyed:
		f.Summary = fmt.Sprintf("%s cannot be fenced: PD has no valid address of it", s)
		f.Next = fmt.Sprintf("let PD replace its peers, which takes no address: ebb scale-in %s -N %d", c.cluster, s.ID)
		return f
	case !known:
		f.Result = finding.Unknown
		f.Summary = fmt.Sprintf("%s: PD has received no heartbeat yet, so it is unknown how long the store has been down",
			s)

		f.Next = fmt.Sprintf("wait a minute and run the command again; if the store never starts, take it offline: ebb scale-in %s -N %d",
			c.cluster, s.ID)

		return f
	case age > cluster.DisconnectedAfter, s.Disconnected():
		return nil
	case s.PhysicallyDestroyed:
		f.Next = "keep it running until its Regions have moved: ebb watch " + c.cluster
	case s.State == cluster.Offline:
		f.Next = "follow its scale-in, which loses nothing: ebb watch " + c.cluster
	default:
		f.Next = fmt.Sprintf("take it offline without loss: ebb scale-in %s -N %d", c.cluster, s.ID)
	}

	const clocks = 2 * time.Second // PD's clock is read in whole seconds
	retry := (cluster.DisconnectedAfter - age + clocks).Truncate(time.Second)
	f.Summary = fmt.Sprintf("%s: last heartbeat %s ago, so it can still be running", s, age.Round(time.Second))

	f.Next = fmt.Sprintf("if the store is down, retry in %s, after %s without a heartbeat; if it runs, %s", retry,
		cluster.DisconnectedAfter, f.Next)

	return f
}

// canFence judges from one look whether a store can be fenced. It is nil for a store that
// sends heartbeats, which has been said by then.
func (r *forcing) canFence(t *FenceTarget, look *FenceReport) *finding.Finding {
	f := &finding.Finding{Name: "fencing", Result: finding.Problem, Stores: []cluster.StoreID{t.StoreID}}
	next := ""
	for i := range look.Checks {
		switch check := &look.Checks[i]; {
		case check.Name == rungHeartbeat && check.Result == finding.Problem:
			return nil
		case check.Name != rungHeartbeat && check.Result != finding.OK:
			f.Evidence = append(append(f.Evidence, check.Summary), check.Evidence...)

			if next == "" {
				next = check.Next
			}
		}
	}

	switch {
	case look.replaced(), look.Identified:
		look.machine(t, f)
		return f
	case look.Verdict == Alive:
		f.Summary = t.name() + " may be running: something answers on its ports"
		f.Next = finding.Choose(1, "if it is the store, repair its connection to PD",
			"if it is something else, PD can replace the store without it: "+r.scaleInOf(t))
		return f
	}

	r.outOfReach(t, look, f, next)

	return f
}

// outOfReach says why a store cannot be stopped on its machine, and what is left to try. next is the
// advice of the first check that has failed.
func (r *forcing) outOfReach(t *FenceTarget, look *FenceReport, f *finding.Finding, next string) {
	f.Risk = RiskUnfenced
	if look.Machine.Answer != cluster.No {
		f.Evidence = append(f.Evidence, look.Machine.Why...)
	}

	switch {
	case look.Machine.Answer == cluster.Yes:
		f.Summary = fmt.Sprintf("%s answers, but ebb cannot stop %s there; it can still be running", t.Machine,
			t.name())
		if r.f.Hook != nil {
			f.Summary = fmt.Sprintf("%s answers, so %s will not switch it off; %s can still be running", t.Machine,
				r.f.Hook, t.name())
		}

		f.Next = finding.Choose(1, next, "if the store is gone from this machine, PD can replace it: "+r.scaleInOf(t))
	case look.Machine.Answer == cluster.CannotTell:
		f.Summary = fmt.Sprintf("cannot tell whether %s answers, so %s can still be running", t.Machine, t.name())
		f.Next = "run the command on a machine that reaches the cluster without a jump host"
	case r.f.Hook == nil:
		f.Summary = fmt.Sprintf("cannot reach %s to stop %s; it can still be running", t.Machine, t.name())
		f.Next = "name a program that switches the host off (IPMI, cloud) with --fence-hook"
	case len(t.Neighbours) > 0:
		f.Summary = fmt.Sprintf("cannot reach %s to stop %s, and %s would switch off others there", t.Machine,
			t.name(), r.f.Hook)
		f.Evidence, f.Next = append(f.Evidence, t.Neighbours...), next
	default:
		f.Result, f.Risk = finding.Warning, ""
		f.Summary = fmt.Sprintf("%s does not answer; %s will switch it off", t.Machine, r.f.Hook)
	}
}

func (r *forcing) scaleInOf(t *FenceTarget) string {
	return fmt.Sprintf("ebb scale-in %s -N %d", r.cluster, t.StoreID)
}

// machine says what fencing does on a machine that is known to be the store's.
func (r *FenceReport) machine(t *FenceTarget, f *finding.Finding) {
	f.Result = finding.Warning
	switch {
	case r.replaced():
		f.Result, f.Evidence = finding.OK, nil
		f.Summary = fmt.Sprintf("%s has lost its data: the TiKV on %s is another store", t.name(), t.Host)
	case r.Process != nil && r.Process.Unmounted != "":
		f.Summary = fmt.Sprintf("%s is not mounted on %s: the data of %s may be there", r.Process.Unmounted, t.Host,
			t.name())
		f.Next = "mount it and start the store: if that works, nothing has to be removed"
	case r.Verdict == Alive && t.stopsAlive(): // that is why it is fenced
		f.Result, f.Evidence = finding.OK, nil
		f.Summary = fmt.Sprintf("%s runs on %s, and will be stopped", t.name(), t.Host)
	case r.Verdict == Alive:
		f.Summary = fmt.Sprintf("%s still runs on %s, though PD receives no heartbeat from it; it will be stopped",
			t.name(), t.Host)
		f.Next = "find out why PD receives no heartbeat: if that can be repaired, nothing has to be removed"
	default:
		f.Result, f.Evidence = finding.OK, nil
		f.Summary = fmt.Sprintf("%s can be stopped and masked on %s", t.name(), t.Host)
	}
}

// otherDead are the stores that are dead and not named: no majority counts them. A store
// that has just registered is none of them: unsafe recovery would remove it.
func (c *checker) otherDead() []*cluster.Store {
	return cluster.StoresThat(c.snap.Stores, func(s *cluster.Store) bool {
		return s.State != cluster.Tombstone && !c.leaving[s.ID] && !s.Live(c.now) && !s.Unheard()
	})
}

// forceState: force-remove is for stores that send no heartbeats.
func (c *checker) forceState(s *cluster.Store) finding.Finding {
	f := finding.Finding{Name: "store-state", Result: finding.OK, Stores: []cluster.StoreID{s.ID}}
	switch running := c.mayRun(s); {
	case s.State == cluster.Tombstone && !s.PhysicallyDestroyed:
		f.Result = finding.Problem
		f.Summary = s.String() + " is Tombstone: its scale-in is finished"
		f.Next = fmt.Sprintf("clean up after it: ebb prune %s -N %d", c.cluster, s.ID)
	case s.State == cluster.Tombstone:
		f.Summary = s.String() + " was removed by force and is Tombstone"
	case running != nil && (running.Result != finding.Unknown || !s.PhysicallyDestroyed):
		return *running
	case s.PhysicallyDestroyed:
		f.Summary = fmt.Sprintf("%s is removed by force already, with %s left", s,
			cluster.Plural(s.RegionCount, "Region"))
	default:
		age, _ := s.HeartbeatAge(c.now)
		f.Summary = fmt.Sprintf("%s is %s, silent for %s", s, s.StateName, age.Round(time.Second))
	}

	return f
}

// replacing warns when PD will not replace the peers. The store is dead either way:
// writing it off makes it no worse.
func (c *checker) replacing() []finding.Finding {
	var findings []finding.Finding
	warn := func(text string) {
		findings = append(findings, finding.Finding{
			Name:    "replacement",
			Result:  finding.Warning,
			Summary: "PD will not replace the lost replicas: " + text,
			Next:    "ebb diagnose " + c.cluster,
		})
	}

	if stopped := c.snap.Stopped(); stopped != "" {
		warn(stopped)
	}

	for i := range c.snap.Rules {
		r := &c.snap.Rules[i]
		n := len(cluster.StoresThat(c.snap.Stores, func(s *cluster.Store) bool {
			return !c.leaving[s.ID] && s.State == cluster.Up && s.Live(c.now) && r.Accepts(s)
		}))
		if n < r.Count && slices.ContainsFunc(c.targets, r.Accepts) {
			warn(fmt.Sprintf("rule %s asks for %s, and %s could hold one", r.Name(),
				cluster.Plural(r.Count, string(r.Role)), cluster.Plural(n, "live store")))
			break // more rules would say the same
		}
	}

	return findings
}
