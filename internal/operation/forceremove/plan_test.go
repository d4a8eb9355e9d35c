package forceremove

import (
	"fmt"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/fence/fencetest"
	"ebb/internal/plan/change"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
)

func forceRemove(f *fixture) (outcome, output string) {
	f.Nodes = f.NodesOf(f.IDs...)

	planner := startPlan(f.Ctx, &f.Fencer)
	planner.planRemoval(f.Ctx, nil, "pd-ctl", job.Intent{})
	plan := planner.plan

	if outcome, output = f.Execute(f.Ctx, plan.Plan); outcome == done {
		// A failure shows in the recorded changes.
		_, _ = planNodeRemoval(f.Cluster, nil, planner.listLeavingNodes(), nil).Run(f.Ctx, func(*change.Step) error { return nil }, nil)
	}

	return outcome, fmt.Sprintln(output, plan.Alternatives)
}

// powerOffAndAcceptRisk makes the machine unreachable and accepts RiskUnfenced.
func powerOffAndAcceptRisk(f *fixture) {
	f.PowerOff()
	f.Cluster.Request.Risks = []string{fence.RiskUnfenced}
}

func markDestroyed(s *cluster.Store) { clustertest.Offline(s); s.PhysicallyDestroyed = true }

const forced = "force 4, topology"

// No store is deleted in PD unless every Region keeps its majority, both before and after fencing.
func TestForceRemoveKeepsEveryRegion(t *testing.T) {
	lose := func(f *fixture) { f.Regions = append(f.Regions, clustertest.Region(9, 1, 4)) }
	longDead := func(f *fixture) { lose(f); f.Store.LastHeartbeat = clustertest.Now.Add(-time.Hour) }

	runCases(t, fencetest.New, forceRemove, []testCase{
		{
			name:    "all is well",
			setup:   func(*fixture) {},
			outcome: done,
			changes: "mask, " + forced,
			output:  "none of 2 Regions",
		},
		{
			name:    "Up",
			setup:   func(f *fixture) { *f.Store = clustertest.TiKV(4) },
			outcome: refused,
			output:  "ebb check",
		},
		{
			name:    "Tombstone",
			setup:   func(f *fixture) { clustertest.Tombstone(f.Store) },
			outcome: refused,
			output:  "ebb prune",
		},
		{
			name: "Offline after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { clustertest.Offline(f.Store) }
			},
			outcome: done,
			changes: "mask, " + forced,
		},
		{
			name: "PD's members are not known",
			setup: func(f *fixture) {
				f.Cluster.Snap.Members, f.PDs = nil, ""
			},
			outcome: inconclusive,
			output:  "PD members",
		},
		{
			name: "an unsafe recovery runs",
			setup: func(f *fixture) {
				f.Cluster.Snap.UnsafeRecovery = "running"
			},
			outcome: refused,
			output:  "unsafe-recovery",
		},
		{
			name: "that is not known",
			setup: func(f *fixture) {
				f.Cluster.Snap.Unread[cluster.FieldUnsafeRecovery] = clustertest.ErrLost
			},
			outcome: inconclusive,
			output:  "unsafe-recovery",
		},

		{
			name:    "a Region loses its majority",
			setup:   lose,
			outcome: refused,
			output:  "Region 9: 1 of 2 voters left, keys [09, 0A)",
		},
		{
			name:    "the store can still come back",
			setup:   lose,
			outcome: refused,
			output:  "not yet: store 4",
		},
		{
			name:    "it has been dead for long",
			setup:   longDead,
			outcome: refused,
			output:  "pd-ctl unsafe remove-failed-stores 4}",
		},
		{
			name: "it runs without PD",
			setup: func(f *fixture) {
				longDead(f)
				f.Unit["MainPID"] = "7"
			},
			outcome: refused,
			output:  "repair the connection between PD and store 4",
		},
		{
			name: "one loses it after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { lose(f) }
			},
			outcome: stopped,
			changes: "mask",
			output:  "majority",
		},
		{
			name: "another dead store matters",
			setup: func(f *fixture) {
				clustertest.Dead(&f.AllStores[2])
			},
			outcome: refused,
			output:  "also dead: store 3",
		},
		{
			name: "one has no leader",
			setup: func(f *fixture) {
				f.Regions[1].Leader = cluster.Peer{}
			},
			outcome: inconclusive,
			output:  "have no leader",
		},
		{
			name: "one has not reported",
			setup: func(f *fixture) {
				f.Unreported = 1
			},
			outcome: inconclusive,
			output:  "have sent no heartbeat",
		},
		{
			name: "PD does not report that",
			setup: func(f *fixture) {
				f.IsOldPD = true
			},
			outcome: done,
			changes: "mask, " + forced,
			output:  "warning majority this PD version does not report",
		},
		{
			name: "that is not known either",
			setup: func(f *fixture) {
				f.Errors["reported"] = clustertest.ErrLost
			},
			outcome: inconclusive,
			output:  "could not read",
		},
		{
			name: "the list breaks off",
			setup: func(f *fixture) {
				f.Errors["regions"] = clustertest.ErrLost
			},
			outcome: inconclusive,
			output:  "could not read",
		},
		{
			name:    "the list is empty",
			setup:   func(f *fixture) { f.Regions = nil },
			outcome: inconclusive,
			output:  "cache may be empty",
		},

		{
			name: "the last TiFlash replica",
			setup: func(f *fixture) {
				f.Store.Labels, f.Regions[0].Peers[2].Role = clustertest.TiFlash(4).Labels, cluster.Learner
			},
			outcome: done,
			changes: "mask, " + forced,
			output:  "1 Region would lose the last TiFlash replica",
		},
		{
			name: "PD will not replace the peers",
			setup: func(f *fixture) {
				f.Cluster.Snap.Schedule.HaltScheduling = true
			},
			outcome: done,
			changes: "mask, " + forced,
			output:  "halt-scheduling",
		},
		{
			name: "its disk is not mounted",
			setup: func(f *fixture) {
				f.ExtraLines = []string{"unmounted /data"}
			},
			outcome: done,
			changes: "mask, " + forced,
			output:  "warning fencing /data is not mounted",
		},
		{
			name:    "its process still runs",
			setup:   func(f *fixture) { f.Unit["MainPID"] = "7" },
			outcome: done,
			changes: "mask, " + forced,
			output:  "is still running on 10.0.0.4:22, although",
		},
		{
			name: "a Region has lost its majority since the store was deleted",
			setup: func(f *fixture) {
				markDestroyed(f.Store)
				lose(f)
			},
			outcome: done,
			changes: "topology",
			output:  "warning majority PD cannot replace the peers",
		},
		{
			name: "a new TiKV waits at its address",
			setup: func(f *fixture) {
				f.ExtraLines = []string{fencetest.DuplicatedAddress + ` "]`}
			},
			outcome: done,
			changes: "force 4",
		},
		{
			name: "PD's answer is lost",
			setup: func(f *fixture) {
				f.Errors["force 4"] = clustertest.ErrLost
			},
			outcome: stopped,
			changes: "mask, force 4",
			output:  "unknown outcome",
		},
		{
			name: "only the topology is left",
			setup: func(f *fixture) {
				markDestroyed(f.Store)
				clustertest.Tombstone(f.Store)
			},
			outcome: done,
			changes: "topology",
		},
	})
}

// RiskUnfenced covers an unreachable machine, but never a running store.
func TestForceRemoveWithTheRisk(t *testing.T) {
	accepted := func(b *hosttest.Bench) *fixture {
		f := fencetest.New(b)
		powerOffAndAcceptRisk(f)

		return f
	}

	runCases(t, accepted, forceRemove, []testCase{
		{
			name:    "it is taken",
			setup:   func(*fixture) {},
			outcome: done,
			changes: forced,
		},
		{
			name:    "it is not taken",
			setup:   func(f *fixture) { f.Cluster.Request.Risks = nil },
			outcome: refused,
			output:  "store may still be running",
		},
		{
			name:    "it is not there",
			setup:   func(f *fixture) { f.LoginErr = nil },
			outcome: done,
			changes: "mask, " + forced,
			output:  "is not needed",
		},
		{
			name: "an empty name takes no other",
			setup: func(f *fixture) {
				f.Cluster.Request.Risks, f.Regions[0] = append(f.Cluster.Request.Risks, ""), clustertest.Region(1, 1, 4)
			},
			outcome: refused,
			output:  "lose the majority",
		},
		{
			name:    "the machine refuses connections",
			setup:   func(f *fixture) { f.SetPorts(host.PortClosed) },
			outcome: done,
			changes: forced,
		},
		{
			name: "a port is open",
			setup: func(f *fixture) {
				f.Ports[hosttest.TiKVAddress] = host.PortOpen
			},
			outcome: refused,
			output:  "may be running",
		},
		{
			name: "a port opens later",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.SetPorts(host.PortOpen) }
			},
			outcome: stopped,
			output:  "ALIVE",
		},
		{
			name: "a heartbeat while it is watched",
			setup: func(f *fixture) {
				f.Events[25*time.Second] = f.SendHeartbeat
			},
			outcome: stopped,
			output:  "ALIVE",
		},
		{
			name: "a heartbeat while the Regions are read",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.After["scan"] = f.SendHeartbeat }
			},
			outcome: stopped,
			output:  "has sent a heartbeat",
		},
		{
			name:    "no store sends heartbeats",
			setup:   func(f *fixture) { f.Stale = true },
			outcome: stopped,
			output:  unfenced,
		},
		{
			name: "the hook fails",
			setup: func(f *fixture) {
				f.Hook, f.Errors["off 10.0.0.4"] = "hook", hosttest.ErrExit
			},
			outcome: done,
			changes: "off 10.0.0.4, " + forced,
		},
		{
			name: "the hook fails without it",
			setup: func(f *fixture) {
				f.Hook, f.Errors["off 10.0.0.4"], f.Cluster.Request.Risks = "hook", hosttest.ErrExit, nil
			},
			outcome: stopped,
			changes: "off 10.0.0.4",
			output:  unfenced,
		},
		{
			name: "one of two stores wakes up",
			setup: func(f *fixture) {
				f.AddDeadStore()
				f.Events[25*time.Second] = func() { f.AllStores[4].LastHeartbeat = f.Clock }
			},
			outcome: stopped,
			output:  "ALIVE",
		},
		{
			name: "PD has the first of two already",
			setup: func(f *fixture) {
				f.AddDeadStore()
				markDestroyed(f.Store)
			},
			outcome: done,
			changes: "force 5, topology",
		},
	})
}

func TestForceRemoveRechecksAfterFencing(t *testing.T) {
	runCases(t, fencetest.New, forceRemove, []testCase{
		{
			name: "a new warning",
			setup: func(f *fixture) {
				f.RejectNewWarnings = fencetest.RejectWarnings
				f.Events[10*time.Second] = func() { f.Store.Labels, f.Regions[0].Peers[2].Role = clustertest.TiFlash(4).Labels, cluster.Learner }
			},
			outcome: stopped,
			changes: "mask",
			output:  "refused by tiflash",
		},
		{
			name: "the store was taken offline",
			setup: func(f *fixture) {
				f.Events[10*time.Second] = func() { clustertest.Offline(f.Store) }
			},
			outcome: done,
			changes: "mask, " + forced,
		},
		{
			name: "the store was set Up",
			setup: func(f *fixture) {
				clustertest.Offline(f.Store)
				f.Events[10*time.Second] = func() { f.Store.State = cluster.Up }
			},
			outcome: stopped,
			changes: "mask",
			output:  "was Offline",
		},
		{
			name: "the store was restarted before it was fenced",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.Store.StartTime = f.Clock }
			},
			outcome: done,
			changes: "mask, " + forced,
		},
		{
			name: "the store was restarted after it was fenced",
			setup: func(f *fixture) {
				f.Events[10*time.Second] = func() { f.Store.StartTime = f.Clock }
			},
			outcome: stopped,
			changes: "mask",
			output:  "was restarted after it was fenced",
		},
	})
}
