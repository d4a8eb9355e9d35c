package fence_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/operation/fence/fencetest"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// runFence runs ebb fence. The outcome is the verdicts, if there are any.
func runFence(f *fixture) (outcome, output string) {
	f.Nodes = f.NodesOf(f.IDs...)

	plan, err := f.PlanFence(f.Ctx)
	if err != nil || f.Changes != nil {
		f.Fatalf("the plan has done %q: %v", f.Changes, err)
	}

	if f.DryRun {
		_ = f.Fencer.Run(f.Ctx) // the test checks the verdict
		return f.Verdicts, f.Reports
	}

	outcome, output = f.Execute(f.Ctx, plan)
	if fenced := f.Verdicts == "FENCED" || f.Verdicts == "FENCED-BY-HOOK"; fenced != (outcome == done) {
		f.Errorf("%s with the verdict %q", outcome, f.Verdicts)
	}

	if f.Verdicts != "" {
		outcome = f.Verdicts
	}

	return outcome, fmt.Sprintln(output, f.Reports, "after", f.Clock.Sub(clustertest.Now))
}

// A store that sends heartbeats is left alone, and silence counts only if PD's data is current.
func TestFenceWatchesHeartbeats(t *testing.T) {
	runCases(t, fencetest.New, runFence, []testCase{
		{
			name:    "all is well",
			setup:   func(*fixture) {},
			outcome: "FENCED",
			changes: "mask",
			output:  "after 30s",
		},
		{
			name:    "recent",
			setup:   func(f *fixture) { *f.Store = clustertest.TiKV(4) },
			outcome: refused,
			output:  "ebb check",
		},
		{
			name: "none yet",
			setup: func(f *fixture) {
				f.Store.LastHeartbeat = time.Time{}
			},
			outcome: inconclusive,
			output:  "no heartbeat yet",
		},
		{
			name: "later than PD's clock",
			setup: func(f *fixture) {
				f.Store.LastHeartbeat = clustertest.Now.Add(time.Hour)
			},
			outcome: inconclusive,
		},
		{
			name: "PD cannot be read",
			setup: func(f *fixture) {
				f.StoresErr = clustertest.ErrLost
			},
			outcome: "ALIVE",
			output:  "cannot read the heartbeats",
		},
		{
			name: "one after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.SendHeartbeat(); f.Store.StateName = cluster.StateUp }
			},
			outcome: "ALIVE",
			output:  "may still be running",
		},
		{
			name: "one while the majorities are checked again",
			setup: func(f *fixture) {
				f.Unit["MainPID"] = "7"
				f.AfterApproval = func() { f.After["scan"] = func() { f.SendHeartbeat(); f.Store.StateName = cluster.StateUp } }
			},
			outcome: "ALIVE",
			output:  "may still be running",
		},
		{
			name: "one at the end",
			setup: func(f *fixture) {
				f.Events[29*time.Second] = f.SendHeartbeat
			},
			outcome: "ALIVE",
			changes: "mask",
			output:  "sent a heartbeat",
		},
		{
			name:    "none from any store",
			setup:   func(f *fixture) { f.Stale = true },
			outcome: unfenced,
			changes: "mask",
			output:  "from any store",
		},
		{
			name: "PD forgets the store",
			setup: func(f *fixture) {
				f.Events[10*time.Second] = func() { *f.Store = clustertest.TiKV(8) }
			},
			outcome: unfenced,
			changes: "mask",
			output:  "no record of it",
		},
		{
			name: "a new PD leader knows an older one",
			setup: func(f *fixture) {
				f.Events[20*time.Second] = func() { f.Store.LastHeartbeat = clustertest.Now.Add(-4 * time.Minute) }
			},
			outcome: "FENCED",
			changes: "mask",
			output:  "after 50s",
		},
		{
			name: "an interrupt has no verdict",
			setup: func(f *fixture) {
				f.Ctx, f.Events[10*time.Second] = context.WithCancel(f.Ctx)
			},
			outcome: stopped,
			changes: "mask",
			output:  "interrupted",
		},
	})
}

// The machine must be the store's, and nothing of the store may be running afterwards.
func TestFenceInspectsHost(t *testing.T) {
	afterMask := func(key, value string) func(*fixture) {
		return func(f *fixture) { f.After["mask"] = func() { f.Unit[key] = value } }
	}

	const killed = "process 42 killed tikv-server"

	listening := func(lines ...string) func(*fixture) {
		return func(f *fixture) { f.ExtraLines, f.Listens, f.Ports[hosttest.TiKVAddress] = lines, true, host.PortOpen }
	}

	runCases(t, fencetest.New, runFence, []testCase{
		{
			name: "no login",
			setup: func(f *fixture) {
				f.LoginErr = errors.New("its key has changed")
			},
			outcome: refused,
			output:  "its key has changed",
		},
		{
			name:    "no answer",
			setup:   func(f *fixture) { f.Errors["look"] = clustertest.ErrLost },
			outcome: refused,
			output:  "reply lost",
		},
		{
			name:    "no deploy path",
			setup:   func(f *fixture) { f.Store.DeployPath = "" },
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name: "another deploy path",
			setup: func(f *fixture) {
				f.Store.DeployPath = "/disk/bin"
			},
			outcome: refused,
			output:  "a different deploy directory",
		},
		{
			name: "a link leads there",
			setup: func(f *fixture) {
				f.Store.DeployPath, f.Links[hosttest.TiKVRoot] = "/disk/bin", "/disk"
			},
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name: "another store",
			setup: func(f *fixture) {
				f.StartAddress = "kv4:20160"
			},
			outcome: refused,
			output:  "is a different store: kv4:20160",
		},
		{
			name: "another store after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.StartAddress = "kv4:20160" }
			},
			outcome: unfenced,
			output:  "is a different store",
		},
		{
			name: "another cluster",
			setup: func(f *fixture) {
				f.PDs = "10.9.0.1:2379"
			},
			outcome: refused,
			output:  "a PD that is not in this cluster",
		},
		{
			name:    "no unit",
			setup:   func(f *fixture) { f.Unit = hosttest.NoUnit() },
			outcome: refused,
			output:  "no unit file shows",
		},
		{
			name: "a unit of something else",
			setup: func(f *fixture) {
				f.Unit["ExecStart"] = hosttest.TiKVRoot + "0/run"
			},
			outcome: refused,
			output:  "a different program",
		},
		{
			name: "masked before",
			setup: func(f *fixture) {
				f.Unit["LoadState"], f.Unit["ActiveState"] = "masked", "inactive"
			},
			outcome: "FENCED",
		},

		{
			name: "another store has the disk",
			setup: func(f *fixture) {
				f.ExtraLines, f.Ports[hosttest.TiKVAddress] = []string{fencetest.DuplicatedAddress + ` "]`}, host.PortOpen
			},
			outcome: "FENCED",
			output:  "empty disk",
		},
		{
			name: "it waits for yet another store",
			setup: func(f *fixture) {
				f.ExtraLines = []string{fencetest.DuplicatedAddress + `4 "]`}
			},
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name: "the old disk is back meanwhile",
			setup: func(f *fixture) {
				f.ExtraLines = []string{fencetest.DuplicatedAddress + ` "]`}
				f.Events[15*time.Second] = func() { f.ExtraLines = nil }
			},
			outcome: "ALIVE",
			output:  "is active",
		},

		{
			name: "it does not stop",
			setup: func(f *fixture) {
				f.Errors["mask"] = hosttest.ErrExit
			},
			outcome: "ALIVE",
			changes: "mask",
			output:  "mask its unit manually",
		},
		{
			name:    "it starts again",
			setup:   afterMask("ActiveState", "activating"),
			outcome: "ALIVE",
			changes: "mask",
			output:  "is activating",
		},
		{
			name:    "it is unmasked again",
			setup:   afterMask("LoadState", "loaded"),
			outcome: unfenced,
			changes: "mask",
			output:  "not masked",
		},
		{
			name:    "the host says no more",
			setup:   afterMask("LoadState", ""),
			outcome: unfenced,
			changes: "mask",
			output:  "incomplete response",
		},
		{
			name:    "a process is left",
			setup:   func(f *fixture) { f.Process = hosttest.TiKVData },
			outcome: "ALIVE",
			changes: "mask",
			output:  "process 42",
		},
		{
			name:    "a listener is left",
			setup:   func(f *fixture) { f.Listens = true },
			outcome: "ALIVE",
			changes: "mask",
			output:  "listener on ports",
		},
		{
			name:    "a killed process waits for its disk",
			setup:   listening(killed, "owner 7001 killed 42"),
			outcome: "FENCED",
			changes: "mask",
			output:  "its process was killed",
		},
		{
			name:    "it is closing its files",
			setup:   listening(killed, "owner 7001 none"),
			outcome: "FENCED",
			changes: "mask",
			output:  "its process was killed",
		},
		{
			name:    "another process has its port",
			setup:   listening(killed, "owner 7001 runs 43"),
			outcome: "ALIVE",
			changes: "mask",
			output:  "listener on ports",
		},
		{
			name:    "the owner of its port is unknown",
			setup:   listening(killed),
			outcome: "ALIVE",
			changes: "mask",
			output:  "listener on ports",
		},
		{
			name:    "nothing explains its open port",
			setup:   listening("owner 7001 none"),
			outcome: "ALIVE",
			changes: "mask",
			output:  "listener on ports",
		},
		{
			name: "it is killed, and its address answers elsewhere",
			setup: func(f *fixture) {
				f.ExtraLines, f.Ports[hosttest.TiKVAddress] = []string{killed}, host.PortOpen
			},
			outcome: "ALIVE",
			changes: "mask",
			output:  "its ports accept connections",
		},
		{
			name:    "a firewall",
			setup:   func(f *fixture) { f.SetPorts(host.PortSilent) },
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name: "its port answers from here",
			setup: func(f *fixture) {
				f.Ports[hosttest.TiKVAddress] = host.PortOpen
			},
			outcome: "ALIVE",
			changes: "mask",
			output:  hosttest.TiKVAddress,
		},
		{
			name: "its status address means this machine",
			setup: func(f *fixture) {
				f.Store.StatusAddress, f.Ports["0.0.0.0:20180"] = "0.0.0.0:20180", host.PortOpen
			},
			outcome: "FENCED",
			changes: "mask",
		},

		{
			name:    "a dry run of one that runs",
			setup:   func(f *fixture) { f.DryRun = true },
			outcome: "ALIVE",
		},
		{
			name: "a dry run of a stopped one",
			setup: func(f *fixture) {
				f.DryRun, f.Unit["ActiveState"] = true, "failed"
			},
			outcome: "FENCEABLE",
		},
		{
			name: "a dry run warns that it is not masked",
			setup: func(f *fixture) {
				f.DryRun, f.Unit["ActiveState"] = true, "failed"
			},
			outcome: "FENCEABLE",
			output:  "warning unit",
		},
		{
			name:    "a dry run calls no hook",
			setup:   func(f *fixture) { f.PowerOffWithHook(); f.DryRun = true },
			outcome: unfenced,
		},
		{
			name:    "no hook is needed",
			setup:   func(f *fixture) { f.Hook = "hook" },
			outcome: "FENCED",
			changes: "mask",
		},
	})
}

// The hook runs only for a machine that is known to be unreachable, and its success is verified.
func TestFenceByHook(t *testing.T) {
	const off = "off 10.0.0.4"

	hooked := func(b *hosttest.Bench) *fixture {
		f := fencetest.New(b)
		f.PowerOffWithHook()

		return f
	}

	afterHook := func(state host.PortState) func(*fixture) {
		return func(f *fixture) { f.After["hook"] = func() { f.SetPorts(state) } }
	}

	runCases(t, hooked, runFence, []testCase{
		{
			name:    "all is well",
			setup:   func(*fixture) {},
			outcome: "FENCED-BY-HOOK",
			changes: off,
		},
		{
			name: "not in the topology",
			setup: func(f *fixture) {
				f.Cluster.Topology.Instances, f.Named = nil, []string{hosttest.TiKVAddress}
			},
			outcome: "FENCED-BY-HOOK",
			changes: off,
		},
		{
			name:    "there is none",
			setup:   func(f *fixture) { f.Hook = "" },
			outcome: inconclusive,
			output:  "--fence-hook",
		},
		{
			name:    "it fails",
			setup:   func(f *fixture) { f.Errors[off] = hosttest.ErrExit },
			outcome: unfenced,
			changes: off,
			output:  "exit status 1",
		},
		{
			name:    "the machine answers afterwards",
			setup:   afterHook(host.PortClosed),
			outcome: "ALIVE",
			changes: off,
			output:  "although hook reported",
		},
		{
			name:    "its name is gone afterwards",
			setup:   afterHook(host.PortUnknown),
			outcome: unfenced,
			changes: off,
			output:  "cannot determine whether",
		},
		{
			name: "a heartbeat afterwards",
			setup: func(f *fixture) {
				f.Events[15*time.Second] = f.SendHeartbeat
			},
			outcome: "ALIVE",
			changes: off,
			output:  "sent a heartbeat",
		},

		{
			name: "it refuses connections",
			setup: func(f *fixture) {
				f.Ports[hosttest.TiKVAddress] = host.PortClosed
			},
			outcome: refused,
			output:  "10.0.0.4 responds",
		},
		{
			name: "it does so after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.SetPorts(host.PortClosed) }
			},
			outcome: unfenced,
			output:  "was not called",
		},
		{
			name: "something runs there",
			setup: func(f *fixture) {
				f.Ports[hosttest.TiKVAddress] = host.PortOpen
			},
			outcome: refused,
			output:  "its ports accept connections",
		},
		{
			name: "its name leads nowhere",
			setup: func(f *fixture) {
				f.Ports["10.0.0.4:22"] = host.PortUnknown
			},
			outcome: inconclusive,
			output:  "not be probed",
		},
		{
			name: "a jump host",
			setup: func(f *fixture) {
				f.LoginErr = sshexec.ErrIndirect
			},
			outcome: inconclusive,
			output:  "may still be up",
		},
		{
			name: "no live store answers",
			setup: func(f *fixture) {
				f.LiveAddresses = []string{"10.0.0.1:22"}
			},
			outcome: inconclusive,
			output:  "cut off from the cluster",
		},
		{
			name: "live stores respond only on another network",
			setup: func(f *fixture) {
				f.LiveAddresses = []string{"10.0.0.1:20160"}
				f.Ports["10.0.0.1:20160"] = host.PortOpen
				f.DialDirectly = func(context.Context, string) host.PortState { return host.PortSilent }
			},
			outcome: inconclusive,
			output:  "cut off from the cluster",
		},
		{
			name: "a neighbour",
			setup: func(f *fixture) {
				f.Neighbors.Obstacles = []string{"store 5 is on"}
			},
			outcome: inconclusive,
			output:  "store 5 is on",
		},
		{
			name: "another store has its address",
			setup: func(f *fixture) {
				f.AllStores[6].Address = hosttest.TiKVAddress
			},
			outcome: inconclusive,
			output:  "PD has another store at its address",
		},
		{
			name: "a neighbour starts after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.Neighbors.Obstacles = []string{"store 5 is on"} }
			},
			outcome: unfenced,
			output:  "store 5 is on",
		},
		{
			name: "a TiDB server there answers",
			setup: func(f *fixture) {
				f.Neighbors.Services = []*topology.Instance{{Host: "10.0.0.4", Port: 4000}}
				f.Ports["10.0.0.4:4000"] = host.PortOpen
			},
			outcome: refused,
			output:  "10.0.0.4:4000 accepts connections",
		},
	})
}

// A running store is stopped only if every Region keeps its majority.
func TestFenceKeepsTheMajority(t *testing.T) {
	const lost = "would lose the majority"

	needed := func(b *hosttest.Bench) *fixture {
		clustertest.Dead(&b.AllStores[1])
		return fencetest.New(b)
	}

	runCases(t, needed, runFence, []testCase{
		{
			name:    "it does not run",
			setup:   func(*fixture) {},
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name:    "it has only lost its way to PD",
			setup:   func(f *fixture) { f.Unit["MainPID"] = "7" },
			outcome: refused,
			output:  lost,
		},
		{
			name: "it listens, and its log has an error",
			setup: func(f *fixture) {
				f.Unit["MainPID"], f.Listens, f.ExtraLines = "7", true, []string{"stderr warning"}
			},
			outcome: refused,
			output:  lost,
		},
		{
			name: "a thread of it waits for the disk",
			setup: func(f *fixture) {
				f.Unit["MainPID"], f.ExtraLines = "7", []string{"stuck D"}
			},
			outcome: refused,
			output:  lost,
		},
		{
			name: "it ends at every start",
			setup: func(f *fixture) {
				f.Unit["MainPID"], f.Unit["NRestarts"], f.Unit["StateChangeTimestamp"] = "7", "5", "2026-12-22 01:54:59"
				f.ExtraLines = []string{"stderr-time 2026-12-22 01:54:44", "stderr Corruption"}
			},
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name: "it starts after the plan",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.Unit["MainPID"] = "7" }
			},
			outcome: "ALIVE",
			output:  lost,
		},
		{
			name:    "the hook would switch it off",
			setup:   (*fixture).PowerOffWithHook,
			outcome: refused,
			output:  lost,
		},
		{
			name: "its host stops answering after the plan",
			setup: func(f *fixture) {
				f.Hook, f.AfterApproval = "hook", f.PowerOff
			},
			outcome: unfenced,
			output:  lost,
		},
		{
			name: "its host stops answering during the stop",
			setup: func(f *fixture) {
				f.Hook, f.Errors["mask"], f.After["mask"] = "hook", clustertest.ErrLost, f.PowerOff
			},
			outcome: "ALIVE",
			changes: "mask",
			output:  lost,
		},
		{
			name: "its disk hangs",
			setup: func(f *fixture) {
				*f.Store = clustertest.TiKV(4)
				f.Store.Hangs = true
			},
			outcome: refused,
			output:  "check the disk",
		},
		{
			name: "its disk hangs, and it is not needed",
			setup: func(f *fixture) {
				f.AllStores[1], *f.Store = clustertest.TiKV(2), clustertest.TiKV(4)
				f.Store.Hangs, f.Unit["MainPID"] = true, "7"
			},
			outcome: "FENCED",
			changes: "mask",
			output:  "can be stopped and masked",
		},
		{
			name: "the writes of a needed store become unknown before the stop",
			setup: func(f *fixture) {
				f.AllStores[1], *f.Store = clustertest.TiKV(2), clustertest.TiKV(4)
				f.Store.Hangs = true
				f.ProbeWrites = func(_ context.Context, snap *cluster.Snapshot) (*cluster.Snapshot, error) {
					snap.Store(2).MayHang = true
					return snap, nil
				}
			},
			outcome: "ALIVE",
			output:  "depend on slow stores",
		},
		{
			name: "it was removed, and is back",
			setup: func(f *fixture) {
				*f.Store, f.Returned = clustertest.TiKV(4), map[cluster.StoreID]int{4: 0}
			},
			outcome: refused,
			output:  "ebb check prod -N 4",
		},
	})
}

// Anyone who reaches PD can write a store record or the record of a removed host. Neither makes fence
// stop or switch off something that is not the store.
func TestFenceDistrustsPD(t *testing.T) {
	const unproven = "is not proven to be this store"

	// removed takes store 4 out of the topology, and leaves a record of its host.
	removed := func(f *fixture) *topology.Instance {
		in := f.Cluster.Topology.Instances[0]
		f.Cluster.Topology.Instances = nil
		f.Cluster.Removed["4"] = state.RemovedHost{ID: 4, Instance: &in}

		return &in
	}

	returned := func(f *fixture) *topology.Instance {
		f.Returned = map[cluster.StoreID]int{4: 0}
		return removed(f)
	}

	runCases(t, fencetest.New, runFence, []testCase{
		{
			name:    "a genuine record",
			setup:   func(f *fixture) { returned(f) },
			outcome: "FENCED",
			changes: "mask",
		},
		{
			name: "the record names another service",
			setup: func(f *fixture) {
				in := returned(f)
				in.Unit, in.DeployDir, f.Store.DeployPath = "ssh.service", "/usr", ""
				f.Unit["ExecStart"], f.StartAddress, f.PDs = "/usr/sbin/sshd -D", "", ""
			},
			outcome: refused,
			output:  unproven,
		},
		{
			name: "it names the parent directory of another store",
			setup: func(f *fixture) {
				returned(f).DeployDir, f.StartAddress, f.PDs = "/deploy", "", ""
			},
			outcome: refused,
			output:  unproven,
		},
		{
			name: "it names another unit in the deploy directory",
			setup: func(f *fixture) {
				returned(f).Unit = "node_exporter-9100.service"
				f.Unit["ExecStart"] = hosttest.TiKVRoot + "/scripts/run_node_exporter.sh"
			},
			outcome: refused,
			output:  unproven,
		},
		{
			name:    "the host does not tell its cluster",
			setup:   func(f *fixture) { returned(f); f.PDs = "" },
			outcome: refused,
			output:  unproven,
		},
		{
			name: "PD's deploy path is a parent directory",
			setup: func(f *fixture) {
				returned(f)
				f.Cluster.Removed, f.Store.DeployPath, f.StartAddress, f.PDs = nil, "/deploy/bin", "", ""
			},
			outcome: refused,
			output:  unproven,
		},
		{
			name: "PD has another store at the address",
			setup: func(f *fixture) {
				f.AllStores[4].Address = hosttest.TiKVAddress
			},
			outcome: refused,
			output:  "may be a different store",
		},

		{
			name: "the record names another machine for the hook",
			setup: func(f *fixture) {
				removed(f).ManageHost, f.Named = "10.0.0.9", []string{hosttest.TiKVAddress}
				f.PowerOffWithHook()
			},
			outcome: "FENCED-BY-HOOK",
			changes: "off 10.0.0.4",
		},
		{
			name: "it does so for a returned store",
			setup: func(f *fixture) {
				returned(f).ManageHost, f.Named = "10.0.0.9", []string{hosttest.TiKVAddress}
				f.PowerOffWithHook()
				f.Ports["10.0.0.9:22"] = host.PortSilent
			},
			outcome: inconclusive,
			output:  "does not confirm",
		},
		{
			name: "only PD names the machine for the hook",
			setup: func(f *fixture) {
				f.Cluster.Topology.Instances, f.Named = nil, []string{"4"}
				f.PowerOffWithHook()
			},
			outcome: inconclusive,
			output:  "-N " + hosttest.TiKVAddress,
		},
	})
}

func TestFenceRechecksBeforeHook(t *testing.T) {
	hooked := func(b *hosttest.Bench) *fixture {
		f := fencetest.New(b)
		f.PowerOffWithHook()

		return f
	}

	runCases(t, hooked, runFence, []testCase{
		{
			name: "a new warning",
			setup: func(f *fixture) {
				f.RejectNewWarnings = fencetest.RejectWarnings
				f.AfterApproval = func() { f.Errors["regions"] = clustertest.ErrLost }
			},
			outcome: unfenced,
			output:  "inconclusive majority hook was not called: could not read all Regions",
		},
		{
			name: "the PD members cannot be read",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.Cluster.Snap.Unread[cluster.FieldHealth] = clustertest.ErrLost }
			},
			outcome: unfenced,
			output:  "could not read the cluster from PD before the change",
		},
		{
			name: "another service has come to the machine",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.Neighbors.Obstacles = []string{"store 5 sends heartbeats"} }
			},
			outcome: unfenced,
			output:  "inconclusive hook hook was not called",
		},
		{
			name: "a heartbeat while the Regions are read",
			setup: func(f *fixture) {
				f.AfterApproval = func() { f.After["scan"] = func() { f.SendHeartbeat(); f.Store.StateName = cluster.StateUp } }
			},
			outcome: "ALIVE",
			output:  "may still be running",
		},
	})
}
