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
		{"all is well", func(*fixture) {}, "FENCED", "mask", "after 30s"},
		{"recent", func(f *fixture) { *f.Store = clustertest.TiKV(4) }, refused, "", "ebb check"},
		{"none yet", func(f *fixture) {
			f.Store.LastHeartbeat = time.Time{}
		}, inconclusive, "", "no heartbeat yet"},
		{"later than PD's clock", func(f *fixture) {
			f.Store.LastHeartbeat = clustertest.Now.Add(time.Hour)
		}, inconclusive, "", ""},
		{"PD cannot be read", func(f *fixture) {
			f.StoresErr = clustertest.ErrLost
		}, "ALIVE", "", "cannot read the heartbeats"},
		{"one after the plan", func(f *fixture) {
			f.AfterApproval = func() { f.SendHeartbeat(); f.Store.StateName = cluster.StateUp }
		}, "ALIVE", "", "may still be running"},
		{"one while the majorities are checked again", func(f *fixture) {
			f.Unit["MainPID"] = "7"
			f.AfterApproval = func() { f.After["scan"] = func() { f.SendHeartbeat(); f.Store.StateName = cluster.StateUp } }
		}, "ALIVE", "", "may still be running"},
		{"one at the end", func(f *fixture) {
			f.Events[29*time.Second] = f.SendHeartbeat
		}, "ALIVE", "mask", "sent a heartbeat"},
		{"none from any store", func(f *fixture) { f.Stale = true }, unfenced, "mask", "from any store"},
		{"PD forgets the store", func(f *fixture) {
			f.Events[10*time.Second] = func() { *f.Store = clustertest.TiKV(8) }
		}, unfenced, "mask", "no record of it"},
		{"a new PD leader knows an older one", func(f *fixture) {
			f.Events[20*time.Second] = func() { f.Store.LastHeartbeat = clustertest.Now.Add(-4 * time.Minute) }
		}, "FENCED", "mask", "after 50s"},
		{"an interrupt has no verdict", func(f *fixture) {
			f.Ctx, f.Events[10*time.Second] = context.WithCancel(f.Ctx)
		}, stopped, "mask", "interrupted"},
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
		{"no login", func(f *fixture) {
			f.LoginErr = errors.New("its key has changed")
		}, refused, "", "its key has changed"},
		{"no answer", func(f *fixture) { f.Errors["look"] = clustertest.ErrLost }, refused, "", "reply lost"},
		{"no deploy path", func(f *fixture) { f.Store.DeployPath = "" }, "FENCED", "mask", ""},
		{"another deploy path", func(f *fixture) {
			f.Store.DeployPath = "/disk/bin"
		}, refused, "", "a different deploy directory"},
		{"a link leads there", func(f *fixture) {
			f.Store.DeployPath, f.Links[hosttest.TiKVRoot] = "/disk/bin", "/disk"
		}, "FENCED", "mask", ""},
		{"another store", func(f *fixture) {
			f.StartAddress = "kv4:20160"
		}, refused, "", "is a different store: kv4:20160"},
		{"another store after the plan", func(f *fixture) {
			f.AfterApproval = func() { f.StartAddress = "kv4:20160" }
		}, unfenced, "", "is a different store"},
		{"another cluster", func(f *fixture) {
			f.PDs = "10.9.0.1:2379"
		}, refused, "", "a PD that is not in this cluster"},
		{"no unit", func(f *fixture) { f.Unit = hosttest.NoUnit() }, refused, "", "no unit file shows"},
		{"a unit of something else", func(f *fixture) {
			f.Unit["ExecStart"] = hosttest.TiKVRoot + "0/run"
		}, refused, "", "a different program"},
		{"masked before", func(f *fixture) {
			f.Unit["LoadState"], f.Unit["ActiveState"] = "masked", "inactive"
		}, "FENCED", "", ""},

		{"another store has the disk", func(f *fixture) {
			f.ExtraLines, f.Ports[hosttest.TiKVAddress] = []string{fencetest.DuplicatedAddress + ` "]`}, host.PortOpen
		}, "FENCED", "", "empty disk"},
		{"it waits for yet another store", func(f *fixture) {
			f.ExtraLines = []string{fencetest.DuplicatedAddress + `4 "]`}
		}, "FENCED", "mask", ""},
		{"the old disk is back meanwhile", func(f *fixture) {
			f.ExtraLines = []string{fencetest.DuplicatedAddress + ` "]`}
			f.Events[15*time.Second] = func() { f.ExtraLines = nil }
		}, "ALIVE", "", "is active"},

		{"it does not stop", func(f *fixture) {
			f.Errors["mask"] = hosttest.ErrExit
		}, "ALIVE", "mask", "mask its unit manually"},
		{"it starts again", afterMask("ActiveState", "activating"), "ALIVE", "mask", "is activating"},
		{"it is unmasked again", afterMask("LoadState", "loaded"), unfenced, "mask", "not masked"},
		{"the host says no more", afterMask("LoadState", ""), unfenced, "mask", "incomplete response"},
		{"a process is left", func(f *fixture) { f.Process = hosttest.TiKVData }, "ALIVE", "mask", "process 42"},
		{"a listener is left", func(f *fixture) { f.Listens = true }, "ALIVE", "mask", "listener on ports"},
		{"a killed process waits for its disk", listening(killed, "owner 7001 killed 42"),
			"FENCED", "mask", "its process was killed"},
		{"it is closing its files", listening(killed, "owner 7001 none"),
			"FENCED", "mask", "its process was killed"},
		{"another process has its port", listening(killed, "owner 7001 runs 43"),
			"ALIVE", "mask", "listener on ports"},
		{"the owner of its port is unknown", listening(killed), "ALIVE", "mask", "listener on ports"},
		{"nothing explains its open port", listening("owner 7001 none"), "ALIVE", "mask", "listener on ports"},
		{"it is killed, and its address answers elsewhere", func(f *fixture) {
			f.ExtraLines, f.Ports[hosttest.TiKVAddress] = []string{killed}, host.PortOpen
		}, "ALIVE", "mask", "its ports accept connections"},
		{"a firewall", func(f *fixture) { f.SetPorts(host.PortSilent) }, "FENCED", "mask", ""},
		{"its port answers from here", func(f *fixture) {
			f.Ports[hosttest.TiKVAddress] = host.PortOpen
		}, "ALIVE", "mask", hosttest.TiKVAddress},
		{"its status address means this machine", func(f *fixture) {
			f.Store.StatusAddress, f.Ports["0.0.0.0:20180"] = "0.0.0.0:20180", host.PortOpen
		}, "FENCED", "mask", ""},

		{"a dry run of one that runs", func(f *fixture) { f.DryRun = true }, "ALIVE", "", ""},
		{"a dry run of a stopped one", func(f *fixture) {
			f.DryRun, f.Unit["ActiveState"] = true, "failed"
		}, "FENCEABLE", "", ""},
		{"a dry run warns that it is not masked", func(f *fixture) {
			f.DryRun, f.Unit["ActiveState"] = true, "failed"
		}, "FENCEABLE", "", "warning unit"},
		{"a dry run calls no hook", func(f *fixture) { f.PowerOffWithHook(); f.DryRun = true }, unfenced, "", ""},
		{"no hook is needed", func(f *fixture) { f.Hook = "hook" }, "FENCED", "mask", ""},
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
		{"all is well", func(*fixture) {}, "FENCED-BY-HOOK", off, ""},
		{"not in the topology", func(f *fixture) {
			f.Cluster.Topology.Instances, f.Named = nil, []string{hosttest.TiKVAddress}
		}, "FENCED-BY-HOOK", off, ""},
		{"there is none", func(f *fixture) { f.Hook = "" }, inconclusive, "", "--fence-hook"},
		{"it fails", func(f *fixture) { f.Errors[off] = hosttest.ErrExit }, unfenced, off, "exit status 1"},
		{"the machine answers afterwards", afterHook(host.PortClosed), "ALIVE", off, "although hook reported"},
		{"its name is gone afterwards", afterHook(host.PortUnknown), unfenced, off, "cannot determine whether"},
		{"a heartbeat afterwards", func(f *fixture) {
			f.Events[15*time.Second] = f.SendHeartbeat
		}, "ALIVE", off, "sent a heartbeat"},

		{"it refuses connections", func(f *fixture) {
			f.Ports[hosttest.TiKVAddress] = host.PortClosed
		}, refused, "", "10.0.0.4 responds"},
		{"it does so after the plan", func(f *fixture) {
			f.AfterApproval = func() { f.SetPorts(host.PortClosed) }
		}, unfenced, "", "was not called"},
		{"something runs there", func(f *fixture) {
			f.Ports[hosttest.TiKVAddress] = host.PortOpen
		}, refused, "", "its ports accept connections"},
		{"its name leads nowhere", func(f *fixture) {
			f.Ports["10.0.0.4:22"] = host.PortUnknown
		}, inconclusive, "", "not be probed"},
		{"a jump host", func(f *fixture) {
			f.LoginErr = sshexec.ErrIndirect
		}, inconclusive, "", "may still be up"},
		{"no live store answers", func(f *fixture) {
			f.LiveAddresses = []string{"10.0.0.1:22"}
		}, inconclusive, "", "cut off from the cluster"},
		{"live stores respond only on another network", func(f *fixture) {
			f.LiveAddresses = []string{"10.0.0.1:20160"}
			f.Ports["10.0.0.1:20160"] = host.PortOpen
			f.DialDirectly = func(context.Context, string) host.PortState { return host.PortSilent }
		}, inconclusive, "", "cut off from the cluster"},
		{"a neighbour", func(f *fixture) {
			f.Neighbors.Obstacles = []string{"store 5 is on"}
		}, inconclusive, "", "store 5 is on"},
		{"another store has its address", func(f *fixture) {
			f.AllStores[6].Address = hosttest.TiKVAddress
		}, inconclusive, "", "PD has another store at its address"},
		{"a neighbour starts after the plan", func(f *fixture) {
			f.AfterApproval = func() { f.Neighbors.Obstacles = []string{"store 5 is on"} }
		}, unfenced, "", "store 5 is on"},
		{"a TiDB server there answers", func(f *fixture) {
			f.Neighbors.Services = []*topology.Instance{{Host: "10.0.0.4", Port: 4000}}
			f.Ports["10.0.0.4:4000"] = host.PortOpen
		}, refused, "", "10.0.0.4:4000 accepts connections"},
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
		{"it does not run", func(*fixture) {}, "FENCED", "mask", ""},
		{"it has only lost its way to PD", func(f *fixture) { f.Unit["MainPID"] = "7" }, refused, "", lost},
		{"it listens, and its log has an error", func(f *fixture) {
			f.Unit["MainPID"], f.Listens, f.ExtraLines = "7", true, []string{"stderr warning"}
		}, refused, "", lost},
		{"a thread of it waits for the disk", func(f *fixture) {
			f.Unit["MainPID"], f.ExtraLines = "7", []string{"stuck D"}
		}, refused, "", lost},
		{"it ends at every start", func(f *fixture) {
			f.Unit["MainPID"], f.ExtraLines = "7", []string{"stderr Corruption"}
		}, "FENCED", "mask", ""},
		{"it starts after the plan", func(f *fixture) {
			f.AfterApproval = func() { f.Unit["MainPID"] = "7" }
		}, "ALIVE", "", lost},
		{"the hook would switch it off", (*fixture).PowerOffWithHook, refused, "", lost},
		{"its host stops answering after the plan", func(f *fixture) {
			f.Hook, f.AfterApproval = "hook", f.PowerOff
		}, unfenced, "", lost},
		{"its host stops answering during the stop", func(f *fixture) {
			f.Hook, f.Errors["mask"], f.After["mask"] = "hook", clustertest.ErrLost, f.PowerOff
		}, "ALIVE", "mask", lost},
		{"its disk hangs", func(f *fixture) {
			*f.Store = clustertest.TiKV(4)
			f.Store.Hangs = true
		}, refused, "", "check the disk"},
		{"its disk hangs, and it is not needed", func(f *fixture) {
			f.AllStores[1], *f.Store = clustertest.TiKV(2), clustertest.TiKV(4)
			f.Store.Hangs = true
		}, "FENCED", "mask", "can be stopped and masked"},
		{"the writes of a needed store become unknown before the stop", func(f *fixture) {
			f.AllStores[1], *f.Store = clustertest.TiKV(2), clustertest.TiKV(4)
			f.Store.Hangs = true
			f.ProbeWrites = func(_ context.Context, snap *cluster.Snapshot) error {
				snap.Store(2).MayHang = true
				return nil
			}
		}, "ALIVE", "", "depend on slow stores"},
		{"it was removed, and is back", func(f *fixture) {
			*f.Store, f.Returned = clustertest.TiKV(4), map[cluster.StoreID]int{4: 0}
		}, refused, "", "ebb check prod -N 4"},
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
		{"a genuine record", func(f *fixture) { returned(f) }, "FENCED", "mask", ""},
		{"the record names another service", func(f *fixture) {
			in := returned(f)
			in.Unit, in.DeployDir, f.Store.DeployPath = "ssh.service", "/usr", ""
			f.Unit["ExecStart"], f.StartAddress, f.PDs = "/usr/sbin/sshd -D", "", ""
		}, refused, "", unproven},
		{"it names the parent directory of another store", func(f *fixture) {
			returned(f).DeployDir, f.StartAddress, f.PDs = "/deploy", "", ""
		}, refused, "", unproven},
		{"it names another unit in the deploy directory", func(f *fixture) {
			returned(f).Unit = "node_exporter-9100.service"
			f.Unit["ExecStart"] = hosttest.TiKVRoot + "/scripts/run_node_exporter.sh"
		}, refused, "", unproven},
		{"the host does not tell its cluster", func(f *fixture) { returned(f); f.PDs = "" }, refused, "", unproven},
		{"PD's deploy path is a parent directory", func(f *fixture) {
			returned(f)
			f.Cluster.Removed, f.Store.DeployPath, f.StartAddress, f.PDs = nil, "/deploy/bin", "", ""
		}, refused, "", unproven},
		{"PD has another store at the address", func(f *fixture) {
			f.AllStores[4].Address = hosttest.TiKVAddress
		}, refused, "", "may be a different store"},

		{"the record names another machine for the hook", func(f *fixture) {
			removed(f).ManageHost, f.Named = "10.0.0.9", []string{hosttest.TiKVAddress}
			f.PowerOffWithHook()
		}, "FENCED-BY-HOOK", "off 10.0.0.4", ""},
		{"it does so for a returned store", func(f *fixture) {
			returned(f).ManageHost, f.Named = "10.0.0.9", []string{hosttest.TiKVAddress}
			f.PowerOffWithHook()
			f.Ports["10.0.0.9:22"] = host.PortSilent
		}, inconclusive, "", "does not confirm"},
		{"only PD names the machine for the hook", func(f *fixture) {
			f.Cluster.Topology.Instances, f.Named = nil, []string{"4"}
			f.PowerOffWithHook()
		}, inconclusive, "", "-N " + hosttest.TiKVAddress},
	})
}

func TestFenceRechecksBeforeHook(t *testing.T) {
	hooked := func(b *hosttest.Bench) *fixture {
		f := fencetest.New(b)
		f.PowerOffWithHook()

		return f
	}

	runCases(t, hooked, runFence, []testCase{
		{"a new warning", func(f *fixture) {
			f.RejectNewWarnings = fencetest.RejectWarnings
			f.AfterApproval = func() { f.Errors["regions"] = clustertest.ErrLost }
		}, unfenced, "", "inconclusive majority hook was not called: could not read all Regions"},
		{"the PD members cannot be read", func(f *fixture) {
			f.AfterApproval = func() { f.Cluster.Snap.Unread[cluster.FieldHealth] = clustertest.ErrLost }
		}, unfenced, "", "could not read the cluster from PD before the change"},
		{"another service has come to the machine", func(f *fixture) {
			f.AfterApproval = func() { f.Neighbors.Obstacles = []string{"store 5 sends heartbeats"} }
		}, unfenced, "", "inconclusive hook hook was not called"},
		{"a heartbeat while the Regions are read", func(f *fixture) {
			f.AfterApproval = func() { f.After["scan"] = func() { f.SendHeartbeat(); f.Store.StateName = cluster.StateUp } }
		}, "ALIVE", "", "may still be running"},
	})
}
