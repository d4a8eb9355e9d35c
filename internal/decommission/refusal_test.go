package decommission

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

func TestPruneRefusesDoubtfulIdentity(t *testing.T) {
	try(t, newPruning, (*pruning).prune, []trial[*pruning]{
		{"no record, and the process holds Regions", func(p *pruning) {
			p.unrecorded()
			p.status = &StoreStatus{Regions: 70}
		}, refused, "", "PD has no store at this address"},
		{"Tombstone too early", func(p *pruning) {
			p.regions[0] = region(1, 1, 2, 4)
		}, refused, "", "PD calls store 4"},
		{"a new node of the topology has its unit", func(p *pruning) {
			p.forge(func(*topology.Instance) {})
			p.Tenants = []*topology.Topology{p.parse("tikv_servers: [{host: 10.0.0.4}]")}
		}, refused, "", "has taken its place"},
	})
}

func TestPruneRefusesTwoRecordsAtOneAddress(t *testing.T) {
	p := newPruning(newBench(t))
	nodes := p.nodes(4)
	nodes[0].Candidates = []cluster.Store{tikv(9, tombstone)}
	p.Select(nodes)

	plan, err := p.Plan(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	expectFinding(t, plan.Findings, finding.Problem, "PD also has store 9 at its address")
}

func TestPruneRefusesPeerOnStoreWithoutRecord(t *testing.T) {
	p := newPruning(newBench(t))
	nodes := p.nodes(4)
	nodes[0].Store = new(*nodes[0].Store)

	p.unrecorded()
	p.Snap.Stores, p.regions[0] = p.stores, region(1, 1, 2, 4)
	p.Select(nodes)

	plan, err := p.Plan(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	expectFinding(t, plan.Findings, finding.Problem, "a peer on store 4, of which PD has no record")
}

// rejectWarnings stands for a job that accepts no warning.
func rejectWarnings(findings []finding.Finding) []finding.Finding {
	findings = slices.Clone(findings)

	for i := range findings {
		if findings[i].Result == finding.Warning {
			findings[i].Result = finding.Problem
		}
	}

	return findings
}

func TestFenceRechecksBeforeHook(t *testing.T) {
	hooked := func(b *bench) *fencing {
		f := newFencing(b)
		f.hooked()

		return f
	}

	try(t, hooked, (*fencing).fence, []trial[*fencing]{
		{"a new warning", func(f *fencing) {
			f.RejectNewWarnings = rejectWarnings
			f.between = func() { f.fail["regions"] = errLost }
		}, unfenced, "", "hook was not called: could not read all Regions"},
		{"the PD members cannot be read", func(f *fencing) {
			f.between = func() { f.Snap.Unread[cluster.FieldHealth] = errLost }
		}, unfenced, "", "could not read the cluster from PD before the change"},
		{"another service has come to the machine", func(f *fencing) {
			f.between = func() { f.occupants.Obstacles = []string{"store 5 sends heartbeats"} }
		}, unfenced, "", "hook was not called"},
	})
}

func TestForceRemoveRechecksAfterFencing(t *testing.T) {
	try(t, newFencing, (*fencing).forceRemove, []trial[*fencing]{
		{"a new warning", func(f *fencing) {
			f.RejectNewWarnings = rejectWarnings
			f.events[10*time.Second] = func() { f.store.Labels, f.regions[0].Peers[2].Role = tiflash(4).Labels, cluster.Learner }
		}, stopped, "mask", "refused by tiflash"},
		{"the store was taken offline", func(f *fencing) {
			f.events[10*time.Second] = func() { offline(f.store) }
		}, stopped, "mask", "was Up"},
	})
}

func expectFinding(t *testing.T, findings []finding.Finding, want finding.Result, summary string) {
	t.Helper()

	if !slices.ContainsFunc(findings, func(f finding.Finding) bool { return f.Result == want && strings.Contains(f.Summary, summary) }) {
		t.Errorf("no finding %s contains %q: %+v", want, summary, findings)
	}
}

func TestScaleInWarnsOfStoreWithoutHeartbeat(t *testing.T) {
	snap := fourStores()
	snap.Store(4).LastHeartbeat = time.Time{}

	expectFinding(t, PlanScaleIn(snap, passed(), request(4)).Findings, finding.Warning, "has sent no heartbeat")
}

func TestCancelWarnsOfUnreadEvictLeader(t *testing.T) {
	snap := snapshot(tikv(1), tikv(4, offline))
	snap.Unread[cluster.FieldEvictLeader] = errLost

	expectFinding(t, PlanCancel(snap, nil, request(4), nil).Findings, finding.Warning, "the evict-leader scheduler")
}

func TestCancelReportsEarlyTombstone(t *testing.T) {
	plan := PlanCancel(snapshot(tikv(1), tikv(4, tombstone)), map[cluster.StoreID]cluster.EarlyTombstone{4: {Regions: 3}}, request(4), nil)

	expectFinding(t, plan.Findings, finding.Problem, "3 Regions")
}

func TestLossIsRefusedIfOtherVoterIsCutOff(t *testing.T) {
	losses := &Losses{Regions: 2, CutOff: []cluster.StoreID{3}, Groups: []*LossGroup{{Answer: cluster.No, Count: 1}}}

	expectFinding(t, losses.findings(advice.Advice{}), finding.Problem, "1 of 2 Regions")
}
