package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/movement"
	"ebb/internal/cli/ui"
	"ebb/internal/migration/progress"
	"ebb/internal/observe/display"
	"ebb/internal/operation/fence"
	"ebb/internal/plan/change"
	"ebb/internal/testing/golden"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

var now = time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)

const inventoryYAML = `
global: {user: tidb, deploy_dir: /tidb-deploy, data_dir: /tidb-data, os: linux, arch: amd64}
pd_servers:
  - {host: 10.0.1.1, name: pd-1}
  - {host: 10.0.1.2, name: pd-2}
  - {host: 10.0.1.3, name: pd-3}
tidb_servers:
  - {host: 10.0.1.1}
  - {host: 10.0.1.2}
tikv_servers:
  - {host: 10.0.2.1}
  - {host: 10.0.2.2, offline: true}
  - {host: 10.0.2.3}
  - {host: 10.0.2.4, offline: true}
  - {host: 10.0.2.5}
tiflash_servers:
  - {host: 10.0.3.1}
`

func store(id cluster.StoreID, address string, change ...func(*cluster.Store)) cluster.Store {
	gib := func(n uint64) cluster.Size { return cluster.Size{Bytes: n << 30, Known: true} }
	s := cluster.Store{
		ID: id, Address: address, StateName: cluster.StateUp, NodeState: cluster.Serving, Version: "8.5.1",
		StartTime: now.Add(-48 * time.Hour), LastHeartbeat: now.Add(-4 * time.Second),
		Capacity: gib(2048), Available: gib(1024), Used: gib(900),
		LeaderCount: 4120, RegionCount: 12345, RegionSizeMiB: 1_185_120,
	}

	for _, c := range change {
		c(&s)
	}

	return s
}

func labelled(pairs ...string) func(*cluster.Store) {
	return func(s *cluster.Store) {
		for _, pair := range pairs {
			key, value, _ := strings.Cut(pair, "=")
			s.Labels = append(s.Labels, cluster.Label{Key: key, Value: value})
		}
	}
}

func inState(st cluster.StoreState) func(*cluster.Store) {
	return func(s *cluster.Store) { s.State, s.StateName = st, st.String() }
}

func silent(age time.Duration, name string) func(*cluster.Store) {
	return func(s *cluster.Store) { s.LastHeartbeat, s.StateName = now.Add(-age), name }
}

// newTestInventory returns a cluster in which every node has a different status.
func newTestInventory(t *testing.T) *display.Inventory {
	t.Helper()

	topo, err := topology.Parse("topology.yaml", []byte(inventoryYAML))
	if err != nil {
		t.Fatal(err)
	}

	snap := &cluster.Snapshot{
		ReadAt: now, PDVersion: "v8.5.1",
		Members: &cluster.Members{ClusterID: 7034215976384921731, Leader: cluster.Member{Name: "pd-2", ID: 2}},
		Health: []cluster.MemberHealth{
			{Name: "pd-1", ID: 1, Healthy: true}, {Name: "pd-2", ID: 2, Healthy: true}, {Name: "pd-3", ID: 3},
		},
		Stores: []cluster.Store{
			store(1, "10.0.2.1:20160", labelled("zone=北京一区", "host=主机-01")),
			store(2, "10.0.2.2:20160", inState(cluster.Offline), labelled("zone=上海", "host=主机-02")),
			store(3, "10.0.2.3:20160", silent(95*time.Second, cluster.StateDisconnected), labelled("zone=\x1b[31m北京")),
			store(4, "10.0.2.4:20160", inState(cluster.Tombstone), silent(50*time.Hour, cluster.StateTombstone)),
			store(7, "10.0.3.1:3930", labelled("engine=tiflash")),
			store(9007199254740993, "10.0.9.9:20160", func(s *cluster.Store) { s.LastHeartbeat = time.Time{} }),
		},
		Limits: cluster.StoreLimits{1: {AddPeer: 15, RemovePeer: 15}},
	}

	return &display.Inventory{
		Cluster: "prod", Topology: topo, Snapshot: snap, Match: topology.MatchStores(topo, snap.Stores),
		PortOpen:        map[string]bool{"10.0.1.1:4000": true, "10.0.1.2:4000": false},
		EarlyTombstones: map[cluster.StoreID]cluster.EarlyTombstone{4: {}},
		Leaving: &progress.Watch{Stores: []progress.StoreWatch{{
			ID: 2, Phase: progress.PhaseLeaving, Regions: 12345, InitialRegions: 20000,
			Movement: movement.Movement{
				State: movement.Moving, Stores: []cluster.StoreID{2}, PerSecond: 12.6, TimeLeft: 16 * time.Minute,
			},
		}}},
	}
}

// showEscapes makes color codes readable in a golden file.
func showEscapes(s string) string { return strings.ReplaceAll(s, "\x1b", "␛") }

func TestDisplay(t *testing.T) {
	doc := NewListing(newTestInventory(t))
	data, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		t.Fatal(err)
	}

	golden.Check(t, "display.json", append(data, '\n'))
	golden.Check(t, "display-80.txt", []byte(strings.Join(ui.TableLines(lists.Map(doc.Nodes, nodeRow), 80, false), "\n")+"\n"))
	golden.Check(t, "display-colour.txt", []byte(showEscapes(strings.Join(ui.TableLines(lists.Map(doc.Nodes, nodeRow), 200, true), "\n")+"\n")))
}

// A store with a problem stays on the first screen, however many stores are being scaled in.
func TestDisplayOfManyStores(t *testing.T) {
	d := &display.Listing{Nodes: []display.Node{{ID: "dead", Status: "Down", Store: &display.StoreInfo{}}}}

	for range 30 {
		for _, status := range []string{"Up", "Offline"} {
			d.Nodes = append(d.Nodes, display.Node{Status: status, Store: &display.StoreInfo{Live: true}})
		}
	}

	streams := ui.NewTestStreams("")
	streams.SetTTY(true, true, true)
	Display(streams.Out, d)

	screen := streams.OutBuf.String()
	if strings.Count(screen, "\n") > 5 || !strings.Contains(screen, "dead") || !strings.Contains(screen, "30 nodes are Offline") {
		t.Error(screen)
	}
}

// Fencing needs a separate undo command for each host.
func TestPlanListsEachUndo(t *testing.T) {
	streams := ui.NewTestStreams("")

	Plan(streams.Out, &change.Plan{Steps: []change.Step{
		{Kind: "mask", Undo: advice.Text("on a")},
		{Kind: "mask", Undo: advice.Text("on b")},
		{Kind: "edit", Undo: advice.Text("from the backup")},
	}})

	if screen := streams.OutBuf.String(); !strings.HasSuffix(screen, "\nUndo: on a\nUndo: on b\n") {
		t.Error(screen)
	}
}

// A plan shows warnings and accepted risks, and a refusal starts with its worst finding. Escape sequences
// from PD must not reach the terminal.
func TestPlan(t *testing.T) {
	ok := finding.Finding{Name: "pd", Result: finding.OK}
	warning := finding.Finding{Name: "space", Result: finding.Warning, Summary: "space is tight"}
	unknown := finding.Finding{Name: "placement", Summary: "could not read the rules", Evidence: []string{"\x1b[2J503"}}

	refused := finding.Finding{
		Name:        "regions",
		Result:      finding.Problem,
		Summary:     "7 Regions have no leader",
		Remediation: advice.Text("start the stores that hold their other peers"),
		Risk:        "stuck-regions",
	}

	accepted := refused
	accepted.Accepted = true

	for name, findings := range map[string][]finding.Finding{
		"warning": {ok, warning, accepted},
		"refused": {ok, warning, unknown, refused},
		"unknown": {ok, unknown},
	} {
		streams := ui.NewTestStreams("")
		streams.SetTTY(true, true, true)
		streams.Setenv("TERM", "xterm")

		Plan(streams.Out, &change.Plan{
			Command:  change.OpScaleIn,
			Topology: "/root/.tiup/storage/cluster/clusters/prod/meta.yaml",
			Stores:   []change.PlannedStore{{ID: 4, Address: "10.0.2.4:20160", Engine: cluster.TiKV}},
			Steps:    []change.Step{{Kind: change.StepSetOffline}},
			Findings: findings,
			View:     change.View{ClusterArgs: advice.ClusterArgs{Words: "prod"}},
		})

		screen := showEscapes(streams.OutBuf.String())
		if golden.Check(t, "plan-"+name+".txt", []byte(screen)); strings.Contains(screen, "␛[2J") {
			t.Error(screen)
		}
	}
}

// newPrunePlan returns a plan that prunes n stores on separate hosts.
func newPrunePlan(n int) *change.Plan {
	p := &change.Plan{
		Command: change.OpPrune, Topology: "topology.yaml", View: change.View{ClusterArgs: advice.ClusterArgs{Words: "topology.yaml"}},
		Findings: []finding.Finding{{Name: "host", Result: finding.OK}},
	}

	for i := range n {
		id, host := cluster.StoreID(i+1), fmt.Sprintf("10.0.1.%d:22", i+1)
		address := fmt.Sprintf("10.0.1.%d:20160", i+1)

		p.Stores = append(p.Stores,
			change.PlannedStore{ID: id, Address: address, Engine: cluster.TiKV, StateName: "Tombstone"})

		for _, unit := range []string{
			"tikv-20160.service", "node_exporter-9100.service", "blackbox_exporter-9115.service",
		} {
			p.Steps = append(p.Steps,
				change.Step{Kind: change.StepRemoveUnitFile, StoreID: id, Host: host, Unit: unit})
		}

		for dir, bytes := range map[string]uint64{
			"/tidb-data/tikv-20160":     900 << 30,
			"/tidb-deploy/tikv-20160":   420 << 20,
			"/tidb-deploy/monitor-9100": 40 << 20,
		} {
			p.Steps = append(p.Steps,
				change.Step{Kind: change.StepDeleteDir, StoreID: id, Host: host, Path: dir, Bytes: bytes})
		}
	}

	p.Steps = append(p.Steps, change.Step{Kind: change.StepRemoveFromTopology, Nodes: make([]string, n)},
		change.Step{Kind: change.StepRemoveTombstone, Object: humanize.Plural(n, "store") + " from PD"})

	return p
}

// The list of deletions fits on one screen for any number of stores.
func TestPrunePlan(t *testing.T) {
	for _, n := range []int{1, 5, 90} {
		streams := ui.NewTestStreams("")
		streams.SetTTY(true, true, true)
		streams.SetSize(80, 40)

		Plan(streams.Out, newPrunePlan(n))
		golden.Check(t, fmt.Sprintf("prune-%d-80.txt", n), []byte(streams.OutBuf.String()))
	}
}

// A plan that summarizes its steps must not hide a kind of step that it has no summary for.
func TestPlanShowsNewKindOfStep(t *testing.T) {
	for _, command := range []string{change.OpPrune, change.OpScaleIn} {
		streams := ui.NewTestStreams("")

		plan := newPrunePlan(1)
		plan.Command = command
		plan.Add(change.Step{Kind: "format-disk", Unit: "tikv-20160.service", Text: "format /dev/sdb"})
		Plan(streams.Out, plan)

		if got := streams.OutBuf.String(); !strings.Contains(got, "ebb will format /dev/sdb.") {
			t.Errorf("the plan of %s hides the step:\n%s", command, got)
		}
	}
}

// The summary of a host is one line, however many steps have completed.
func TestCleaned(t *testing.T) {
	streams, steps := ui.NewTestStreams(""), newPrunePlan(1).Steps[:6]
	slices.SortStableFunc(steps, func(a, b change.Step) int { return cmp.Compare(a.Path, b.Path) })

	for done := range 7 {
		var outcomes []change.Outcome
		for i, s := range steps {
			result := change.Done
			if i >= done {
				result = change.Pending
			}

			outcomes = append(outcomes, change.Outcome{Step: s, Result: result})
		}

		NewProgress(streams.Err, zeroTime, false).printTeardown(outcomes)
	}

	golden.Check(t, "cleaned.txt", []byte(streams.ErrBuf.String()))
}

// The text output does not show the raw JSON verdict.
func TestFenceDryRun(t *testing.T) {
	streams := ui.NewTestStreams("")
	NewProgress(streams.Out, zeroTime, false).Fence(&fence.Outcome{StoreID: 4, Verdict: fence.Fenceable})

	if screen := streams.OutBuf.String(); !strings.Contains(screen, "can be fenced") {
		t.Error(screen)
	}
}

func zeroTime() time.Time { return time.Time{} }
