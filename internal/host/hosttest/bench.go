// Package hosttest provides fake and local hosts for tests.
package hosttest

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// A Bench is a fake cluster of seven stores with a simulated clock. Store 4 has sent no heartbeat for a
// minute. Its machine is reachable, its process hangs, and every Region keeps its majority without it.
type Bench struct {
	change.PDClient
	state.Keys
	*testing.T
	Machine

	Input     *host.Cluster
	Store     *cluster.Store // store 4
	AllStores []cluster.Store
	Regions   []cluster.Region
	Clock     time.Time
	// Events run when their offset from the start has elapsed. AfterApproval runs between planning and
	// execution.
	Events        map[time.Duration]func()
	AfterApproval func()

	LoginErr error
	Ports    map[string]host.PortState
	// StoresErr is returned by Stores. If Stale is set, no heartbeat advances.
	StoresErr error
	Stale     bool
	// Leaderless is the number of leaderless Regions in successive calls of RegionStats; the last value
	// repeats.
	Leaderless       []int
	PeerCounts       map[cluster.StoreID]int
	RunningOperators []cluster.Operator
}

// NewBench returns a bench in its initial state.
func NewBench(t *testing.T) *Bench {
	b := &Bench{
		T:             t,
		AllStores:     []cluster.Store{clustertest.TiKV(1), clustertest.TiKV(2), clustertest.TiKV(3), clustertest.TiKV(4, clustertest.Dead), clustertest.TiKV(5), clustertest.TiKV(6), clustertest.TiKV(7)},
		Regions:       []cluster.Region{clustertest.Region(1, 1, 2, 4), clustertest.Region(2, 2, 3, 4), clustertest.Region(3, 1, 2, 3)},
		Clock:         clustertest.Now,
		Events:        map[time.Duration]func(){},
		AfterApproval: func() {},
		Ports: map[string]host.PortState{
			"10.0.0.4:22": host.PortOpen, TiKVAddress: host.PortClosed, "10.0.0.4:20180": host.PortClosed,
		},
		Leaderless: []int{0},
		PeerCounts: map[cluster.StoreID]int{},
	}

	b.Machine = Machine{
		Unit:         loadedUnit("active", "/bin/bash -c "+TiKVRoot+"/scripts/run_tikv.sh"),
		Now:          func() time.Time { return clustertest.Now },
		StartAddress: TiKVAddress,
		PDs:          "10.9.0.1:2379,10.0.0.1:2379",
		Dirs:         map[string]int{TiKVData: 1 << 20, TiKVRoot: 1024},
		Links:        map[string]string{},
		Errors:       map[string]error{},
		After:        map[string]func(){},
	}

	b.Store = &b.AllStores[3]
	b.Store.DeployPath = TiKVRoot + "/bin"

	b.Input = &host.Cluster{
		ReloadTopology: func() *topology.Topology { return b.Input.Topology },

		PruneWith: advice.Prune.On(advice.ClusterArgs{Words: "prod"}),
		Request:   preflight.Request{PD: b, ClusterArgs: advice.ClusterArgs{Words: "prod"}, Topology: "topology.yaml", Editor: editor{b: b}},
		Snap:      clustertest.Snapshot(b.AllStores...),
		State:     b,
		Removed:   state.RemovedHosts{},
		LogIn:     func(context.Context, string, bool) (host.Runner, error) { return &b.Machine, b.LoginErr },
		Now:       func() time.Time { return b.Clock },
		PDNow:     func() time.Time { return b.Clock },
		Sleep:     b.sleep,
		Notify:    func(string, ...any) {},
	}

	b.Owner = ownershiptest.Store{
		ClusterID: b.Input.Snap.ClusterID(), ID: 4, Address: TiKVAddress, PD: "10.0.0.1:2379",
		DeployDir: TiKVRoot, DataDir: TiKVData, LogDir: TiKVRoot + "/log",
	}

	b.Input.Topology = b.ParseTopology("tikv_servers: [{host: 10.0.0.4, ignore_exporter: true}]")

	return b
}

// ParseTopology parses the server sections of a topology with the bench's directories.
func (b *Bench) ParseTopology(servers string) *topology.Topology {
	t, err := topology.Parse("topology.yaml",
		[]byte("global: {deploy_dir: /deploy, data_dir: /data}\n"+servers))
	if err != nil {
		b.Fatal(err)
	}

	return t
}

func (b *Bench) sleep(ctx context.Context, d time.Duration) error {
	for end := b.Clock.Add(d); b.Clock.Before(end); {
		b.Clock = b.Clock.Add(time.Second)
		if event := b.Events[b.Clock.Sub(clustertest.Now)]; event != nil {
			event()
		}
	}

	return ctx.Err()
}

// PowerOff makes the machine of store 4 unreachable.
func (b *Bench) PowerOff() {
	b.LoginErr = fmt.Errorf("%w: no route to host", sshexec.ErrUnreachable)
	b.SetPorts(host.PortSilent)
}

// SetPorts sets the state of all ports of the machine.
func (b *Bench) SetPorts(state host.PortState) {
	for address := range b.Ports {
		b.Ports[address] = state
	}
}

// Stores implements [change.PDClient].
func (b *Bench) Stores(context.Context) ([]cluster.Store, time.Time, error) {
	stores := slices.Clone(b.AllStores)

	for i := range stores {
		if s := &stores[i]; s.ID != 4 && s.Live(clustertest.Now) && !b.Stale {
			s.LastHeartbeat = b.Clock
		}
	}

	return stores, b.Clock, b.StoresErr
}

// Snapshot implements [change.PDClient].
func (b *Bench) Snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	snap := *b.Input.Snap
	snap.Stores, snap.ReadAt, _ = b.Stores(ctx)

	return &snap, nil
}

// RegionStats implements [change.PDClient].
func (b *Bench) RegionStats(context.Context) (*cluster.RegionStats, error) {
	n := len(b.Regions)
	leaders := map[cluster.StoreID]int{1: n - b.Leaderless[0]}
	b.Leaderless = b.Leaderless[min(1, len(b.Leaderless)-1):]

	return &cluster.RegionStats{Regions: n, PeerCount: b.PeerCounts, LeaderCount: leaders}, nil
}

// RegionsOfStore yields the Regions of a store, or all Regions if id is 0.
func (b *Bench) RegionsOfStore(_ context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range b.Regions {
			if (id == 0 || r.PeerOn(id) != nil) && !yield(r, b.Errors["regions"]) {
				return
			}
		}
	}
}

// RecordChange appends a change in PD or the topology to Changes, and returns its entry in Errors.
func (b *Bench) RecordChange(words ...any) error {
	what := strings.TrimSpace(fmt.Sprintln(words...))
	b.Changes = append(b.Changes, what)

	return b.Errors[what]
}

// CheckRegionGaps implements [change.PDClient].
func (b *Bench) CheckRegionGaps(context.Context) error { return b.Errors["gap"] }

// Operators implements [change.PDClient].
func (b *Bench) Operators(context.Context) ([]cluster.Operator, error) {
	return b.RunningOperators, nil
}

// SlowEviction implements [change.PDClient].
func (b *Bench) SlowEviction(context.Context) (cluster.SlowEviction, error) {
	return cluster.SlowEviction{}, nil
}

// CancelOperator implements [change.PDClient].
func (b *Bench) CancelOperator(context.Context, cluster.RegionID) error {
	return b.RecordChange("cancel")
}

// RemoveEvictLeader implements [change.PDClient].
func (b *Bench) RemoveEvictLeader(context.Context, cluster.StoreID) error {
	return b.RecordChange("unevict")
}

// RemoveTombstones implements [change.PDClient].
func (b *Bench) RemoveTombstones(context.Context) error { return b.RecordChange("records") }

// ForceDeleteStore implements [change.PDClient].
func (b *Bench) ForceDeleteStore(_ context.Context, id cluster.StoreID) error {
	return b.RecordChange("force", id)
}

// List implements [state.Keys].
func (b *Bench) List(_ context.Context, prefix string, yield func(string, []byte)) error {
	for key, host := range b.Input.Removed {
		value, _ := json.Marshal(host)
		yield(prefix+key, value)
	}

	return nil
}

// Write implements [state.Keys].
func (b *Bench) Write(context.Context, string, []byte) error { return b.Errors["note"] }

type editor struct {
	change.TopologyEditor
	b *Bench
}

func (e editor) RemoveNodes([]string) (string, error) { return "", e.b.RecordChange("topology") }

// NodesOf refreshes the snapshot and returns the nodes of stores.
func (b *Bench) NodesOf(ids ...cluster.StoreID) (nodes []topology.Node) {
	b.Input.Snap.Stores, b.Input.Request.Targets = slices.Clone(b.AllStores), nil

	for _, id := range ids {
		in := b.Input.Topology.Instance(clustertest.TiKV(id).Address)
		nodes = append(nodes, topology.Node{Instance: in, Store: b.Input.Snap.Store(id)})
	}

	return nodes
}

// Outcomes of [Bench.Execute].
const (
	Refused      = "refused"
	Inconclusive = "inconclusive"
	Stopped      = "stopped"
	Done         = "done"
)

// Execute runs a plan unless its findings refuse it. It returns the outcome, and the findings and error as
// text.
func (b *Bench) Execute(ctx context.Context, plan *change.Plan) (outcome, output string) {
	output = b.Describe(plan.Findings)

	switch finding.Verdict(plan.Findings) {
	case finding.Problem:
		return Refused, output
	case finding.Inconclusive:
		return Inconclusive, output
	}

	b.AfterApproval()

	if _, err := plan.Run(ctx, func(*change.Step) error { return nil }, nil); err != nil {
		return Stopped, output + err.Error()
	}

	return Done, output
}

// Describe formats each finding as "RESULT NAME SUMMARY ...", and fails the test if a refusal has no advice.
func (b *Bench) Describe(findings []finding.Finding) (output string) {
	for _, f := range findings {
		output += fmt.Sprintln(f.Result, f.Name, f.Summary, f.Evidence, f.Remediation)

		if f.Remediation.IsZero() && (f.Result == finding.Problem || f.Result == finding.Inconclusive) {
			b.Errorf("no way forward: %s", f.Summary)
		}
	}

	return output
}

// Expect runs a command and compares its outcome, its changes (joined by ", ") and a part of its output.
func (b *Bench) Expect(command func() (outcome, output string), wantOutcome, wantChanges, wantOutput string) {
	b.Helper()

	outcome, output := command()

	changes := strings.Join(b.Changes, ", ")
	if outcome != wantOutcome || changes != wantChanges || !strings.Contains(output, wantOutput) {
		b.Errorf("%s after %q, want %s after %q with %q:\n%s",
			outcome, changes, wantOutcome, wantChanges, wantOutput, output)
	}
}
