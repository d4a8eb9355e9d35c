// Package fencetest connects a fencer with a fake host, for the tests of fence and force-remove.
package fencetest

import (
	"context"
	"slices"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/loss"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/operation/fence"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// DuplicatedAddress starts the log line of a new TiKV that waits for the address of store 4.
const DuplicatedAddress = `log [2026/12/22 01:50:00.123 +00:00] [FATAL] [server.rs:1] ["duplicated store address: id:9 address:, already registered by id:4`

// Fixture is a bench for fence and force-remove.
type Fixture struct {
	*hosttest.Bench
	fence.Fencer

	IDs       []cluster.StoreID
	Ctx       context.Context
	DryRun    bool
	Neighbors host.Occupants
	// Unreported is a Region that has sent no heartbeat to the PD leader.
	Unreported cluster.RegionID
	// IsOldPD is set if PD cannot list the Regions that have sent a heartbeat.
	IsOldPD bool
	// Verdicts and Reports accumulate the results for the stores.
	Verdicts, Reports string
}

// New returns a fixture that fences store 4.
func New(b *hosttest.Bench) *Fixture {
	f := &Fixture{Bench: b, IDs: []cluster.StoreID{4}, Ctx: b.Context()}

	f.Fencer = fence.Fencer{
		Cluster:      b.Input,
		Window:       fence.DefaultWindow,
		Dial:         func(_ context.Context, address string) host.PortState { return b.Ports[address] },
		DialDirectly: func(_ context.Context, address string) host.PortState { return b.Ports[address] },
		Losses:       f.losses,
		ProbeWrites:  func(_ context.Context, snap *cluster.Snapshot) (*cluster.Snapshot, error) { return snap, nil },

		RejectNewWarnings: func(findings []finding.Finding) []finding.Finding { return findings },
		WithLock: func(ctx context.Context, do func(context.Context)) error {
			do(ctx)
			return nil
		},

		Occupants: func(context.Context, *cluster.Snapshot, *topology.Node, []cluster.StoreID) host.Occupants {
			return f.Neighbors
		},
		SwitchOff: func(_ context.Context, machine string, _ *cluster.Store) error {
			defer f.runAfterHook("hook")
			return b.RecordChange("off", machine)
		},
		OnResult: func(r *fence.Outcome) {
			f.Verdicts += string(r.Verdict)
			f.Reports += b.Describe(r.Checks)
		},
	}

	return f
}

func (f *Fixture) runAfterHook(what string) {
	if after := f.After[what]; after != nil {
		after()
	}
}

func (f *Fixture) losses(
	ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID, judge loss.Func,
) *loss.Summary {
	defer f.runAfterHook("scan")

	l := loss.Scan(snap, ids, judge, f.RegionsOfStore(ctx, 0))

	l.ResolveUnsized(ctx, snap, func(context.Context, *cluster.Snapshot) (map[cluster.RegionID]bool, error) {
		heard := map[cluster.RegionID]bool{1: true, 2: true}
		delete(heard, f.Unreported)

		if f.IsOldPD {
			heard = nil
		}

		return heard, f.Errors["reported"]
	})

	return l
}

// SendHeartbeat lets store 4 send a heartbeat.
func (f *Fixture) SendHeartbeat() { f.Store.LastHeartbeat = f.Clock }

// PowerOffWithHook makes the machine unreachable and configures a hook.
func (f *Fixture) PowerOffWithHook() { f.PowerOff(); f.Hook = "hook" }

// AddDeadStore adds store 5, which is dead and not in the topology.
func (f *Fixture) AddDeadStore() {
	clustertest.Dead(&f.AllStores[4])
	f.IDs = append(f.IDs, 5)
}

// RejectWarnings simulates a job that has approved no warnings.
func RejectWarnings(findings []finding.Finding) []finding.Finding {
	findings = slices.Clone(findings)

	for i := range findings {
		if findings[i].Result == finding.Warning {
			findings[i].Result = finding.Problem
		}
	}

	return findings
}
