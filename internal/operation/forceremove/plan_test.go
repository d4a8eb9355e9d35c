package forceremove

import (
	"fmt"
	"testing"
	"time"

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

	plan, err := newPlanner(&f.Fencer, false).buildPlan(f.Ctx, "pd-ctl")
	if err != nil {
		f.Fatal(err)
	}

	if outcome, output = f.Execute(f.Ctx, &plan.WriteOff); outcome == done {
		// A failure shows in the recorded changes.
		_, _ = plan.Forget.Run(f.Ctx, func(*change.Step) error { return nil }, nil)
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
		{"all is well", func(*fixture) {}, done, "mask, " + forced, "none of 2 Regions"},
		{"Up", func(f *fixture) { *f.Store = clustertest.TiKV(4) }, refused, "", "ebb check"},
		{"Tombstone", func(f *fixture) { clustertest.Tombstone(f.Store) }, refused, "", "ebb prune"},
		{"Offline after the plan", func(f *fixture) {
			f.AfterApproval = func() { clustertest.Offline(f.Store) }
		}, done, "mask, " + forced, ""},
		{"PD's members are not known", func(f *fixture) {
			f.Cluster.Snap.Members, f.PDs = nil, ""
		}, inconclusive, "", "PD members"},
		{"an unsafe recovery runs", func(f *fixture) {
			f.Cluster.Snap.UnsafeRecovery = "running"
		}, refused, "", "unsafe-recovery"},
		{"that is not known", func(f *fixture) {
			f.Cluster.Snap.Unread[cluster.FieldUnsafeRecovery] = clustertest.ErrLost
		}, inconclusive, "", "unsafe-recovery"},

		{"a Region loses its majority", lose, refused, "", "Region 9: 1 of 2 voters left, keys [09, 0A)"},
		{"the store can still come back", lose, refused, "", "not yet: store 4"},
		{"it has been dead for long", longDead, refused, "", "pd-ctl unsafe remove-failed-stores 4}"},
		{"it runs without PD", func(f *fixture) {
			longDead(f)
			f.Unit["MainPID"] = "7"
		}, refused, "", "repair the connection between PD and store 4"},
		{"one loses it after the plan", func(f *fixture) {
			f.AfterApproval = func() { lose(f) }
		}, stopped, "mask", "majority"},
		{"another dead store matters", func(f *fixture) {
			clustertest.Dead(&f.AllStores[2])
		}, refused, "", "also dead: store 3"},
		{"one has no leader", func(f *fixture) {
			f.Regions[1].Leader = cluster.Peer{}
		}, inconclusive, "", "have no leader"},
		{"one has not reported", func(f *fixture) {
			f.Unreported = 1
		}, inconclusive, "", "have sent no heartbeat"},
		{"PD does not report that", func(f *fixture) {
			f.IsOldPD = true
		}, done, "mask, " + forced, "warning majority this PD version does not report"},
		{"that is not known either", func(f *fixture) {
			f.Errors["reported"] = clustertest.ErrLost
		}, inconclusive, "", "could not read"},
		{"the list breaks off", func(f *fixture) {
			f.Errors["regions"] = clustertest.ErrLost
		}, inconclusive, "", "could not read"},
		{"the list is empty", func(f *fixture) { f.Regions = nil }, inconclusive, "", "cache may be empty"},

		{"the last TiFlash replica", func(f *fixture) {
			f.Store.Labels, f.Regions[0].Peers[2].Role = clustertest.TiFlash(4).Labels, cluster.Learner
		}, done, "mask, " + forced, "1 Region would lose the last TiFlash replica"},
		{"PD will not replace the peers", func(f *fixture) {
			f.Cluster.Snap.Schedule.HaltScheduling = true
		}, done, "mask, " + forced, "halt-scheduling"},
		{"its disk is not mounted", func(f *fixture) {
			f.ExtraLines = []string{"unmounted /data"}
		}, done, "mask, " + forced, "warning fencing /data is not mounted"},
		{"its process still runs", func(*fixture) {}, done, "mask, " + forced, "is still running on 10.0.0.4:22, although"},
		{"a Region has lost its majority since the store was deleted", func(f *fixture) {
			markDestroyed(f.Store)
			lose(f)
		}, done, "topology", "warning majority PD cannot replace the peers"},
		{"a new TiKV waits at its address", func(f *fixture) {
			f.ExtraLines = []string{fencetest.DuplicatedAddress + ` "]`}
		}, done, "force 4", ""},
		{"PD's answer is lost", func(f *fixture) {
			f.Errors["force 4"] = clustertest.ErrLost
		}, stopped, "mask, force 4", "unknown outcome"},
		{"only the topology is left", func(f *fixture) {
			markDestroyed(f.Store)
			clustertest.Tombstone(f.Store)
		}, done, "topology", ""},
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
		{"it is taken", func(*fixture) {}, done, forced, ""},
		{"it is not taken", func(f *fixture) { f.Cluster.Request.Risks = nil }, refused, "", "store may still be running"},
		{"it is not there", func(f *fixture) { f.LoginErr = nil }, done, "mask, " + forced, "is not needed"},
		{"an empty name takes no other", func(f *fixture) {
			f.Cluster.Request.Risks, f.Regions[0] = append(f.Cluster.Request.Risks, ""), clustertest.Region(1, 1, 4)
		}, refused, "", "lose the majority"},
		{"the machine refuses connections", func(f *fixture) { f.SetPorts(host.PortClosed) }, done, forced, ""},
		{"a port is open", func(f *fixture) {
			f.Ports[hosttest.TiKVAddress] = host.PortOpen
		}, refused, "", "may be running"},
		{"a port opens later", func(f *fixture) {
			f.AfterApproval = func() { f.SetPorts(host.PortOpen) }
		}, stopped, "", "ALIVE"},
		{"a heartbeat while it is watched", func(f *fixture) {
			f.Events[25*time.Second] = f.SendHeartbeat
		}, stopped, "", "ALIVE"},
		{"a heartbeat while the Regions are read", func(f *fixture) {
			f.AfterApproval = func() { f.After["scan"] = f.SendHeartbeat }
		}, stopped, "", "has sent a heartbeat"},
		{"no store sends heartbeats", func(f *fixture) { f.Stale = true }, stopped, "", unfenced},
		{"the hook fails", func(f *fixture) {
			f.Hook, f.Errors["off 10.0.0.4"] = "hook", hosttest.ErrExit
		}, done, "off 10.0.0.4, " + forced, ""},
		{"the hook fails without it", func(f *fixture) {
			f.Hook, f.Errors["off 10.0.0.4"], f.Cluster.Request.Risks = "hook", hosttest.ErrExit, nil
		}, stopped, "off 10.0.0.4", unfenced},
		{"one of two stores wakes up", func(f *fixture) {
			f.AddDeadStore()
			f.Events[25*time.Second] = func() { f.AllStores[4].LastHeartbeat = f.Clock }
		}, stopped, "", "ALIVE"},
		{"PD has the first of two already", func(f *fixture) {
			f.AddDeadStore()
			markDestroyed(f.Store)
		}, done, "force 5, topology", ""},
	})
}

func TestForceRemoveRechecksAfterFencing(t *testing.T) {
	runCases(t, fencetest.New, forceRemove, []testCase{
		{"a new warning", func(f *fixture) {
			f.RejectNewWarnings = fencetest.RejectWarnings
			f.Events[10*time.Second] = func() { f.Store.Labels, f.Regions[0].Peers[2].Role = clustertest.TiFlash(4).Labels, cluster.Learner }
		}, stopped, "mask", "refused by tiflash"},
		{"the store was taken offline", func(f *fixture) {
			f.Events[10*time.Second] = func() { clustertest.Offline(f.Store) }
		}, done, "mask, " + forced, ""},
		{"the store was set Up", func(f *fixture) {
			clustertest.Offline(f.Store)
			f.Events[10*time.Second] = func() { f.Store.State = cluster.Up }
		}, stopped, "mask", "was Offline"},
		{"the store was restarted before it was fenced", func(f *fixture) {
			f.AfterApproval = func() { f.Store.StartTime = f.Clock }
		}, done, "mask, " + forced, ""},
		{"the store was restarted after it was fenced", func(f *fixture) {
			f.Events[10*time.Second] = func() { f.Store.StartTime = f.Clock }
		}, stopped, "mask", "was restarted after it was fenced"},
	})
}
