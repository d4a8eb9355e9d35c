package decommission

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// region has voters on stores, of which the first leads.
func region(id cluster.RegionID, stores ...cluster.StoreID) cluster.Region {
	r := cluster.Region{ID: id, StartKey: []byte{byte(id)}, EndKey: []byte{byte(id + 1)}}
	for _, s := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(id)*100 + uint64(s), StoreID: s})
	}

	r.Leader = r.Peers[0]

	return r
}

// forcePD serves the stores of a bench and regions, and deletes by force.
type forcePD struct {
	*fakePD
	unreported int // a Region, or -1 if it cannot be read
	bench      *fenceBench
	regions    []cluster.Region
	readErr    error
	scanned    func() // is called when all regions were read
}

func (p *forcePD) Snapshot(context.Context) (*cluster.Snapshot, error) {
	snap := *p.snap
	snap.Stores, snap.ReadAt = slices.Clone(p.bench.stores), p.bench.clock
	for i := range snap.Stores {
		if s := &snap.Stores[i]; s.StateName == cluster.StateUp && !s.LastHeartbeat.IsZero() { // it goes on sending heartbeats
			s.LastHeartbeat = p.bench.clock.Add(-time.Second)
		}
	}

	return &snap, nil
}

func (p *forcePD) Stores(ctx context.Context) ([]cluster.Store, time.Time, error) {
	return p.bench.Stores(ctx)
}

func (p *forcePD) all(context.Context) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range p.regions {
			if !yield(r, nil) {
				return
			}
		}

		if p.readErr != nil {
			yield(cluster.Region{}, p.readErr)
		}

		if p.scanned != nil {
			p.scanned()
		}
	}
}

func (p *forcePD) reported(context.Context, *cluster.Snapshot) (map[cluster.RegionID]bool, error) {
	known := make(map[cluster.RegionID]bool)
	for i := range p.regions {
		known[p.regions[i].ID] = int(p.regions[i].ID) != p.unreported
	}

	if p.unreported < 0 {
		return nil, errLost
	}

	return known, nil
}

func (p *forcePD) ForceDeleteStore(_ context.Context, id cluster.StoreID) error {
	for i := range p.bench.stores {
		if s := &p.bench.stores[i]; s.ID == id && p.fail["force "+id.String()] == nil {
			s.State, s.StateName, s.PhysicallyDestroyed = cluster.Offline, cluster.StateOffline, true
		}
	}

	return p.write("force %d", id)
}

// forceBench is a fenceBench with a PD: stores 4 and 5 are dead, every region
// survives the loss of both.
type forceBench struct {
	*fenceBench
	pd     *forcePD
	req    ForceRemoval
	record fakeRecord
	topo   fakeTopology
}

func newForceBench(t *testing.T, writes ...string) *forceBench {
	b := &forceBench{fenceBench: newFenceBench(t)}
	b.stores = append(b.stores, tikv(5), tikv(6), tikv(7))

	b.pd = &forcePD{
		fakePD: newFakePD(t, snapshot(b.stores...), writes...), bench: b.fenceBench,
		regions: []cluster.Region{region(1, 1, 2, 4), region(2, 2, 3, 4), region(3, 1, 2, 3)},
	}

	b.req = ForceRemoval{
		Fencing:    b.deps,
		Topology:   "topology.yaml",
		InTopology: []string{"10.0.0.4:20160"},
		Editor:     &b.topo,
		Regions:    b.pd.all,
		Unreached:  reached,
		Reported:   b.pd.reported,
		PDCtl:      "pd-ctl",
	}

	return b
}

// both also takes store 5, whose machine has no power.
func (b *forceBench) both() {
	b.stores[4] = tikv(5, dead)
	b.req.Targets = append(b.req.Targets,
		FenceTarget{
			Place:   Place{StoreID: 5, Address: "10.0.0.5:20160"},
			Machine: "10.0.0.5",
			Dial:    []string{"10.0.0.5:20160"},
		})

	b.ports["10.0.0.5:22"], b.ports["10.0.0.5:20160"] = PortSilent, PortSilent
}

func (b *forceBench) plan() *ForceRemovePlan {
	b.t.Helper()
	snap, _ := b.pd.Snapshot(b.t.Context())
	f := b.req
	f.Fencing = b.deps
	f.PD, f.Targets = b.pd, b.req.Targets
	p, err := PlanForceRemove(b.t.Context(), snap, f)
	if err != nil {
		b.t.Fatal(err)
	}

	return p
}

func (b *forceBench) apply(p *ForceRemovePlan) ([]change.Outcome, error) {
	b.t.Helper()
	now, _ := p.Parts()
	return now.Run(b.t.Context(), b.record.Begin, nil)
}

func TestForceRemove(t *testing.T) {
	b := newForceBench(t, "force 4")
	p := b.plan()
	if err := p.Err(); err != nil {
		t.Fatal(err)
	}

	if _, err := b.apply(p); err != nil {
		t.Fatal(err)
	}

	want := []string{"fence/4", "force-delete-store/4"}
	if m := b.machine; !slices.Equal(b.record.steps, want) || m.unit.Load != "masked" {
		t.Errorf("record %q, unit %s", b.record.steps, m.unit.Load)
	}

	_, then := p.Parts()
	if _, err := then.Run(t.Context(), b.record.Begin, nil); err != nil ||
		!slices.Equal(b.topo.removed, []string{"10.0.0.4:20160"}) {
		t.Errorf("removed %v, %v", b.topo.removed, err)
	}
}

// TestForceRemoveEvidence takes away, empties, ages or turns around one piece of evidence
// at a time, before the plan or after it. What fencing is decided from has its own tests.
// Nothing is deleted unless all is clear, or a person took the one risk.
func TestForceRemoveEvidence(t *testing.T) {
	const refused, cannotTell, stopped, deleted = "refused", "cannot tell", "stopped", "deleted"
	unread := func(field cluster.Field) func(*forceBench) {
		return func(b *forceBench) { b.pd.snap.Unread[field] = errLost }
	}

	off := func(b *forceBench) { b.off(); b.deps.Hook = nil }
	accepted := func(b *forceBench) { off(b); b.req.Risks = []string{RiskUnfenced} }
	heartbeat := func(b *forceBench) { b.events[25*time.Second] = func() { b.stores[3].LastHeartbeat = b.clock } }

	hooked := func(change func(*forceBench, *fakeHook)) func(*forceBench) {
		return func(b *forceBench) { b.off(); change(b, b.deps.Hook.(*fakeHook)) }
	}

	for _, tt := range []struct {
		evidence string
		change   func(*forceBench)
		later    func(*forceBench, *ForceRemovePlan) // after the plan
		want     string
		says     string
	}{
		{"PD's state: Up", func(b *forceBench) { b.stores[3] = tikv(4) }, nil, refused, "ebb scale-in"},
		{"PD's state: Offline", func(b *forceBench) { b.stores[3] = tikv(4, offline) }, nil, refused, "ebb watch"},
		{
			"PD's state: Tombstone",
			func(b *forceBench) { b.stores[3] = tikv(4, dead, tombstone) },
			nil,
			refused,
			"ebb prune",
		},
		{
			"PD's state: deleted by another tool later",
			nil,
			func(b *forceBench, _ *ForceRemovePlan) { offline(&b.stores[3]) },
			stopped,
			"was Up",
		},
		{
			"PD: its members cannot be read",
			func(b *forceBench) { b.pd.snap.Members = nil },
			nil,
			cannotTell,
			"PD members",
		},
		{
			"unsafe recovery: running",
			func(b *forceBench) { b.pd.snap.UnsafeRecovery = "running" },
			nil,
			refused,
			"wait for its end",
		},
		{"unsafe recovery: cannot be read", unread(cluster.FieldUnsafeRecovery), nil, cannotTell, "unsafe-recovery"},

		{
			"heartbeat: none yet",
			func(b *forceBench) { b.stores[3].LastHeartbeat = time.Time{} },
			nil,
			cannotTell,
			"run the command again",
		},
		{
			"heartbeat: one while it is watched",
			accepted,
			func(b *forceBench, _ *ForceRemovePlan) { heartbeat(b) },
			stopped,
			"ALIVE",
		},
		{
			"heartbeat: watched for too short",
			func(b *forceBench) { accepted(b); b.deps.Window = time.Second },
			nil,
			stopped,
			"heartbeat",
		},

		{"heartbeat: one while the Regions are read", accepted, func(b *forceBench, _ *ForceRemovePlan) {
			b.pd.scanned = func() { b.stores[3].LastHeartbeat = b.clock }
		}, stopped, "has sent a heartbeat"},

		{
			"Regions: one loses its majority",
			func(b *forceBench) { b.pd.regions = append(b.pd.regions, region(9, 1, 4)) },
			nil,
			refused,
			"Region 9: 1 of 2 voters left, keys [09, 0A)",
		},
		{"Regions: another dead store matters", func(b *forceBench) { dead(&b.stores[0]) }, nil, refused, "Region 1"},
		{
			"Regions: one without leader",
			func(b *forceBench) { b.pd.regions[1].Leader = cluster.Peer{} },
			nil,
			cannotTell,
			"have no leader",
		},
		{
			"Regions: PD's leader has no report of one",
			func(b *forceBench) { b.pd.unreported = 1 },
			nil,
			cannotTell,
			"1 of 2 Regions have sent no heartbeat",
		},
		{
			"Regions: PD does not say of which it has none",
			func(b *forceBench) { b.pd.unreported = -1 },
			nil,
			cannotTell,
			"could not read all Regions",
		},
		{
			"Regions: some are missing in PD",
			func(b *forceBench) { b.pd.readErr = errLost },
			nil,
			cannotTell,
			"could not read all Regions",
		},
		{
			"Regions: a store that they need has no heartbeat yet",
			func(b *forceBench) { b.stores[1].LastHeartbeat = time.Time{} },
			nil,
			cannotTell,
			"run the command again in 10s",
		},
		{
			"Regions: one loses its leader later",
			nil,
			func(b *forceBench, _ *ForceRemovePlan) { b.pd.regions[0].Leader = cluster.Peer{} },
			stopped,
			"majority",
		},
		{
			"Regions: one comes to the store later",
			nil,
			func(b *forceBench, _ *ForceRemovePlan) { b.pd.regions = append(b.pd.regions, region(8, 7, 4)) },
			stopped,
			"majority",
		},

		{"machine: no power", off, nil, refused, "it can still be running"},
		{"machine: no power, accepted", accepted, nil, deleted, ""},
		{
			"machine: refuses connections, accepted",
			func(b *forceBench) { accepted(b); b.answer(PortClosed) },
			nil,
			deleted,
			"",
		},
		{
			"machine: another host key",
			func(b *forceBench) { b.refuse("its key has changed") },
			nil,
			refused,
			"its key has changed",
		},
		{
			"ports: one accepts, and the risk does not cover that",
			func(b *forceBench) { accepted(b); b.ports["10.0.0.4:20160"] = PortOpen },
			nil,
			refused,
			"may be running",
		},
		{
			"ports: one accepts later",
			accepted,
			func(b *forceBench, _ *ForceRemovePlan) { b.ports["10.0.0.4:20160"] = PortOpen },
			stopped,
			"ALIVE",
		},
		{"risk: not there", func(b *forceBench) { b.req.Risks = []string{RiskUnfenced} }, nil, refused, "leave it out"},
		{
			"risk: of another verb",
			func(b *forceBench) { accepted(b); b.req.Risks = append(b.req.Risks, "low-space") },
			nil,
			refused,
			"low-space",
		},

		{"hook: ends with 0", hooked(func(*forceBench, *fakeHook) {}), nil, deleted, ""},
		{"hook: ends with 0, and the machine answers", hooked(func(b *forceBench, h *fakeHook) {
			h.after = func() { b.answer(PortClosed) }
		}), nil, stopped, "ALIVE"},
		{
			"hook: no store answers that lives",
			hooked(func(b *forceBench, _ *fakeHook) { b.deps.Living = []string{"10.0.0.1:20160"} }),
			nil,
			refused,
			"may not reach the cluster",
		},
		{"hook: fails", hooked(func(_ *forceBench, h *fakeHook) { h.err = errHost }), nil, stopped, "UNREACHABLE"},
		{
			"hook: fails, accepted",
			hooked(func(b *forceBench, h *fakeHook) { h.err, b.req.Risks = errHost, []string{RiskUnfenced} }),
			nil,
			deleted,
			"",
		},
		{
			"neighbours: one is live",
			hooked(func(b *forceBench, _ *fakeHook) { b.req.Targets[0].Neighbours = []string{"store 6 is live"} }),
			nil,
			refused,
			"store 6 is live",
		},
	} {
		t.Run(tt.evidence, func(t *testing.T) {
			var writes []string
			if tt.want == deleted {
				writes = []string{"force 4"}
			}

			b := newForceBench(t, writes...)
			if tt.change != nil {
				tt.change(b)
			}

			p := b.plan()
			got := map[finding.Result]string{finding.Problem: refused, finding.Unknown: cannotTell}[finding.Verdict(p.Findings)]
			if got == "" {
				if tt.later != nil {
					tt.later(b, p)
				}

				got = deleted

				if _, err := b.apply(p); err != nil {
					got, p.Findings = stopped, []finding.Finding{{
						Result: finding.Problem, Summary: err.Error(), Next: "-",
					}}
				}
			}

			b.want(got, p.Findings, tt.want, tt.says)
		})
	}
}

// That PD will not replace the peers is no reason to keep a dead one.
func TestForceRemoveWarns(t *testing.T) {
	b := newForceBench(t)
	b.pd.snap.Schedule.HaltScheduling = true
	b.req.Reported = func(context.Context, *cluster.Snapshot) (map[cluster.RegionID]bool, error) { return nil, nil } // an older PD
	p := b.plan()
	if err := p.Err(); err != nil {
		t.Fatal(err)
	}

	for name, says := range map[string]string{
		"replacement": "halt-scheduling",
		checkMajority: "does not tell whether 2 Regions without a size have sent a heartbeat",
	} {
		if !slices.ContainsFunc(p.Findings, func(f finding.Finding) bool {
			return f.Name == name && f.Result == finding.Warning && strings.Contains(f.Summary, says)
		}) {
			t.Errorf("%s: findings %+v", name, p.Findings)
		}
	}
}

func TestForceRemoveOffersAlternatives(t *testing.T) {
	b := newForceBench(t)
	b.stores[5] = tikv(6, dead)
	b.pd.regions = append(b.pd.regions, region(9, 1, 4))

	unsafeRecovery := func() Alternative {
		p := b.plan()
		return p.Instead[len(p.Instead)-1]
	}

	if last := unsafeRecovery(); last.Command != "" || !strings.Contains(last.How, "not yet: stores 4, 6 have been") {
		t.Errorf("both can come back: %+v", last)
	}

	for _, i := range []int{3, 5} {
		b.stores[i].LastHeartbeat = now.Add(-time.Hour)
	}

	if last := unsafeRecovery(); last.Command != "pd-ctl unsafe remove-failed-stores 4,6" ||
		!strings.Contains(last.Costs, "ADMIN CHECK TABLE") {
		t.Errorf("alternatives %+v", last)
	}

	b.machine.pid = 7 // it commits writes with the other one, without PD

	if last := unsafeRecovery(); last.Command != "" ||
		!strings.Contains(last.Title, "connection between PD and store 4") {
		t.Errorf("store 4 runs, and does not reach PD: %+v", last)
	}

	b.machine.pid = 0
	b.stores[3].LastHeartbeat, b.stores[3].StateName = now, cluster.StateUp
	if p := b.plan(); len(p.Instead) > 0 {
		t.Errorf("store 4 runs: %+v", p.Instead)
	}
}

func resultsOf(outcomes []change.Outcome) []change.Result {
	var list []change.Result
	for _, o := range outcomes {
		list = append(list, o.Result)
	}

	return list
}

func TestForceRemoveGoesOn(t *testing.T) {
	t.Run("where PD did the first of two", func(t *testing.T) {
		b := newForceBench(t, "force 5")
		b.both()
		b.pd.regions = []cluster.Region{region(1, 1, 2, 4), region(2, 1, 2, 3, 4, 5)}
		offline(&b.stores[3])
		b.stores[3].PhysicallyDestroyed = true
		b.req.Risks = []string{RiskUnfenced}
		p := b.plan()
		if err := p.Err(); err != nil {
			t.Fatalf("%v: %+v", err, p.Findings)
		}

		outcomes, err := b.apply(p)
		if err != nil {
			t.Fatal(err)
		}

		if got := resultsOf(outcomes); !slices.Equal(got,
			[]change.Result{change.Already, change.Skipped, change.Already, change.Done}) {
			t.Errorf("results %v", got)
		}
	})

	t.Run("where only the topology is left", func(t *testing.T) {
		b := newForceBench(t)
		tombstone(&b.stores[3])
		b.stores[3].PhysicallyDestroyed = true
		p := b.plan()
		if err := p.Err(); err != nil || p.Changes() != 1 {
			t.Errorf("Err() = %v, %d changes", err, p.Changes())
		}

		if _, err := b.apply(p); err != nil {
			t.Error(err)
		}
	})
}

func TestForceRemoveWithUnknownOutcome(t *testing.T) {
	b := newForceBench(t, "force 4")
	p := b.plan()
	b.pd.fail["force 4"] = errLost
	outcomes, err := b.apply(p)

	var partial *change.PartialError
	if !errors.As(err, &partial) || outcomes[1].Result != change.Unknown {
		t.Errorf("%+v, %v", outcomes, err)
	}
}

// Removed stores that are back can hold replicas that PD has placed there since. To stop two
// of them can take the majority from a Region.
func TestFenceKeepsTheMajority(t *testing.T) {
	b := newForceBench(t)
	b.both()

	for _, i := range []int{3, 4} {
		b.stores[i] = tikv(cluster.StoreID(i + 1))
		b.stores[i].RegionCount = 0 // until their leaders have reported to a new leader of PD
	}

	for other, want := range map[cluster.StoreID]finding.Result{2: finding.OK, 5: finding.Problem} {
		b.pd.regions = []cluster.Region{region(1, 1, 4, other), region(2, 1, 2, 3)}
		f := b.req
		f.Fencing, f.PD, f.Targets = b.deps, b.pd, slices.Clone(b.req.Targets)
		for i := range f.Targets {
			f.Targets[i].Returned = true
		}

		plan, err := PlanFence(t.Context(), snapshot(b.stores...), f)
		if err != nil {
			t.Fatal(err)
		}

		majority := slices.DeleteFunc(plan.Findings, func(f finding.Finding) bool { return f.Name != "majority" })
		if finding.Verdict(majority) != want {
			t.Errorf("with a peer on store %d: %+v", other, majority)
		}
	}
}

// A store that has only lost its way to PD goes on serving. Stopping it can take the majority
// from a Region.
func TestFenceOfAStoreThatServes(t *testing.T) {
	for pid, want := range map[int]finding.Result{0: finding.OK, 7: finding.Problem} {
		b := newForceBench(t)
		b.machine.pid = pid
		b.stores[4] = tikv(5, dead)
		b.pd.regions = []cluster.Region{region(1, 1, 4, 5), region(2, 1, 2, 4)}
		f := b.req
		f.Fencing, f.PD = b.deps, b.pd
		plan, err := PlanFence(t.Context(), snapshot(b.stores...), f)
		if err != nil {
			t.Fatal(err)
		}

		majority := slices.DeleteFunc(plan.Findings, func(f finding.Finding) bool { return f.Name != checkMajority })
		if finding.Verdict(majority) != want {
			t.Errorf("process %d: %+v", pid, majority)
		}
	}
}

func TestReadLosses(t *testing.T) {
	b := newForceBench(t)
	b.both()
	flash := tiflash(8)
	b.stores = append(b.stores, flash)
	learner := region(7, 1, 2, 3)
	learner.Peers = append(learner.Peers, cluster.Peer{ID: 708, StoreID: 8, Role: cluster.Learner})
	b.pd.regions = []cluster.Region{region(1, 1, 2, 3, 4, 5), region(2, 1, 2, 4), region(3, 1, 4, 5), learner}
	for i := range 10 {
		b.pd.regions = append(b.pd.regions, region(cluster.RegionID(100+i), 2, 5))
	}

	snap, _ := b.pd.Snapshot(t.Context())
	l := b.req.losses(t.Context(), snap, []cluster.StoreID{8, 5, 4}, cluster.JudgeLoss)
	if l.Regions != 14 || l.Survive != 3 || l.Lost != 11 || l.LastTiFlash.Count != 1 {
		t.Errorf("losses %+v", l)
	}

	for _, g := range l.Groups {
		if g.Reason == cluster.LossNoMajority && (g.Count != 11 || len(g.Examples) != cluster.MaxExamples) {
			t.Errorf("group %+v", g)
		}
	}

	if l = b.req.losses(t.Context(), snap, []cluster.StoreID{8}, cluster.JudgeLoss); l.Survive != l.Regions ||
		change.Err("", l.findings()) != nil {
		t.Errorf("losses %+v", l)
	}

	// What is unknown is no proof.
	leaderless := region(1, 1, 2, 4)
	leaderless.Leader = cluster.Peer{}
	b.pd.regions = []cluster.Region{leaderless}
	if l = b.req.losses(t.Context(), snap, []cluster.StoreID{4}, cluster.JudgeLoss); change.Err("", l.findings()) == nil ||
		l.CannotTell != 1 {
		t.Errorf("losses %+v", l)
	}

	// A list without Regions proves nothing: PD's cache is empty at first.
	b.pd.regions = nil
	if l = b.req.losses(t.Context(), snap, []cluster.StoreID{8}, cluster.JudgeLoss); change.Err("", l.findings()) == nil {
		t.Errorf("losses %+v", l)
	}

	// A list that breaks off proves nothing, whatever came before.
	b.pd.regions, b.pd.readErr = nil, errLost
	if l = b.req.losses(t.Context(), snap, []cluster.StoreID{8}, cluster.JudgeLoss); change.Err("", l.findings()) == nil ||
		l.Err == nil {
		t.Errorf("losses %+v", l)
	}
}

func reached(context.Context, *cluster.Snapshot, []cluster.StoreID) []cluster.StoreID { return nil }
