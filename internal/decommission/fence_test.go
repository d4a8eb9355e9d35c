package decommission

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"ebb/internal/finding"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// fencing is a bench for fence and force-remove.
type fencing struct {
	*bench
	Fencing

	ids       []cluster.StoreID
	ctx       context.Context
	dryRun    bool
	occupants Occupants
	// unreported is a Region of which PD's leader has had no heartbeat.
	unreported cluster.RegionID
	// verdicts and reports are what was told of the stores.
	verdicts, reports string
}

func newFencing(b *bench) *fencing {
	f := &fencing{bench: b, ids: []cluster.StoreID{4}, ctx: b.Context()}

	f.Fencing = Fencing{
		Site:   b.site,
		Window: DefaultFenceWindow,
		Dial:   func(_ context.Context, address string) PortState { return b.ports[address] },
		Losses: f.losses,

		RejectNewWarnings: func(findings []finding.Finding) []finding.Finding { return findings },
		WithLock: func(ctx context.Context, do func(context.Context)) error {
			do(ctx)
			return nil
		},

		Occupants: func(context.Context, *cluster.Snapshot, *topology.Node, []cluster.StoreID) Occupants {
			return f.occupants
		},
		SwitchOff: func(_ context.Context, machine string, _ *cluster.Store) error {
			defer f.happen("hook")
			return b.change("off", machine)
		},
		Fenced: func(r *FenceReport) {
			f.verdicts += string(r.Verdict)
			f.reports += b.words(r.Checks)
		},
	}

	return f
}

func (f *fencing) happen(what string) {
	if after := f.after[what]; after != nil {
		after()
	}
}

func (f *fencing) losses(
	ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID, judge LossJudge,
) *Losses {
	defer f.happen("scan")

	l := ScanLosses(snap, ids, judge, f.RegionsOfStore(ctx, 0))

	l.Settle(ctx, snap, func(context.Context, *cluster.Snapshot) (map[cluster.RegionID]bool, error) {
		heard := map[cluster.RegionID]bool{1: true, 2: true}
		delete(heard, f.unreported)

		return heard, f.fail["reported"]
	})

	return l
}

// fence ends with the verdicts, if it comes so far.
func (f *fencing) fence() (ended, said string) {
	f.Nodes = f.nodes(f.ids...)

	plan, err := f.PlanFence(f.ctx)
	if err != nil || f.did != nil {
		f.Fatalf("the plan has done %q: %v", f.did, err)
	}

	if f.dryRun {
		_ = f.Fencing.Run(f.ctx) // the verdict says it
		return f.verdicts, f.reports
	}

	ended, said = f.run(f.ctx, plan)
	if fenced := f.verdicts == "FENCED" || f.verdicts == "FENCED-BY-HOOK"; fenced != (ended == done) {
		f.Errorf("%s with the verdict %q", ended, f.verdicts)
	}

	if f.verdicts != "" {
		ended = f.verdicts
	}

	return ended, fmt.Sprintln(said, f.reports, "after", f.clock.Sub(now))
}

// beat lets store 4 send a heartbeat.
func (f *fencing) beat() { f.store.LastHeartbeat = f.clock }

// hooked takes the power of the machine, and names a hook.
func (f *fencing) hooked() { f.down(); f.Hook = "hook" }

// secondDead adds store 5, of whose machine nothing is known.
func (f *fencing) secondDead() {
	dead(&f.stores[4])
	f.ids = append(f.ids, 5)
}

const (
	unfenced   = string(NotFenced)
	duplicated = `log [2026/12/22 01:50:00.123 +00:00] [FATAL] [server.rs:1] ["duplicated store address: id:9 address:, already registered by id:4`
)

// Nothing is done to a store that sends heartbeats, and its silence has to prove something.
func TestFenceWatchesHeartbeats(t *testing.T) {
	try(t, newFencing, (*fencing).fence, []trial[*fencing]{
		{"all is well", func(*fencing) {}, "FENCED", "mask", "after 30s"},
		{"recent", func(f *fencing) { *f.store = tikv(4) }, refused, "", "ebb scale-in"},
		{"none yet", func(f *fencing) {
			f.store.LastHeartbeat = time.Time{}
		}, cannotTell, "", "no heartbeat yet"},
		{"later than PD's clock", func(f *fencing) {
			f.store.LastHeartbeat = now.Add(time.Hour)
		}, cannotTell, "", ""},
		{"PD cannot be read", func(f *fencing) {
			f.unread = errLost
		}, "ALIVE", "", "cannot read the heartbeats"},
		{"one after the plan", func(f *fencing) {
			f.between = func() { f.beat(); f.store.StateName = cluster.StateUp }
		}, "ALIVE", "", "can still be running"},
		{"one at the end", func(f *fencing) {
			f.events[29*time.Second] = f.beat
		}, "ALIVE", "mask", "sent a heartbeat"},
		{"none from any store", func(f *fencing) { f.stale = true }, unfenced, "mask", "from any store"},
		{"PD forgets the store", func(f *fencing) {
			f.events[10*time.Second] = func() { *f.store = tikv(8) }
		}, unfenced, "mask", "no record of it"},
		{"a new PD leader knows an older one", func(f *fencing) {
			f.events[20*time.Second] = func() { f.store.LastHeartbeat = now.Add(-4 * time.Minute) }
		}, "FENCED", "mask", "after 50s"},
		{"an interrupt has no verdict", func(f *fencing) {
			f.ctx, f.events[10*time.Second] = context.WithCancel(f.ctx)
		}, stopped, "mask", "interrupted"},
	})
}

// The machine has to be that of the store, and nothing of it may run there afterwards.
func TestFenceAsksTheHost(t *testing.T) {
	afterMask := func(key, value string) func(*fencing) {
		return func(f *fencing) { f.after["mask"] = func() { f.unit[key] = value } }
	}

	const killed = "process 42 killed tikv-server"

	listening := func(lines ...string) func(*fencing) {
		return func(f *fencing) { f.more, f.listens, f.ports[tikvAddress] = lines, true, PortOpen }
	}

	try(t, newFencing, (*fencing).fence, []trial[*fencing]{
		{"no login", func(f *fencing) {
			f.login = errors.New("its key has changed")
		}, refused, "", "its key has changed"},
		{"no answer", func(f *fencing) { f.fail["look"] = errLost }, refused, "", "reply lost"},
		{"no deploy path", func(f *fencing) { f.store.DeployPath = "" }, "FENCED", "mask", ""},
		{"another deploy path", func(f *fencing) {
			f.store.DeployPath = "/disk/bin"
		}, refused, "", "deployed elsewhere"},
		{"a link leads there", func(f *fencing) {
			f.store.DeployPath, f.links[tikvRoot] = "/disk/bin", "/disk"
		}, "FENCED", "mask", ""},
		{"another store", func(f *fencing) {
			f.started = "kv4:20160"
		}, refused, "", "is another store: kv4:20160"},
		{"another store after the plan", func(f *fencing) {
			f.between = func() { f.started = "kv4:20160" }
		}, unfenced, "", "is another store"},
		{"another cluster", func(f *fencing) {
			f.pds = "10.9.0.1:2379"
		}, refused, "", "a PD that this cluster"},
		{"no unit", func(f *fencing) { f.unit = noUnit() }, refused, "", "no unit file says"},
		{"a unit of something else", func(f *fencing) {
			f.unit["ExecStart"] = tikvRoot + "0/run"
		}, refused, "", "something else"},
		{"masked before", func(f *fencing) {
			f.unit["LoadState"], f.unit["ActiveState"] = "masked", "inactive"
		}, "FENCED", "", ""},

		{"another store has the disk", func(f *fencing) {
			f.more, f.ports[tikvAddress] = []string{duplicated + ` "]`}, PortOpen
		}, "FENCED", "", "empty disk"},
		{"it waits for yet another store", func(f *fencing) {
			f.more = []string{duplicated + `4 "]`}
		}, "FENCED", "mask", ""},
		{"the old disk is back meanwhile", func(f *fencing) {
			f.more = []string{duplicated + ` "]`}
			f.events[15*time.Second] = func() { f.more = nil }
		}, "ALIVE", "", "is active"},

		{"it does not stop", func(f *fencing) {
			f.fail["mask"] = errHost
		}, "ALIVE", "mask", "mask its unit by hand"},
		{"it starts again", afterMask("ActiveState", "activating"), "ALIVE", "mask", "is activating"},
		{"it is unmasked again", afterMask("LoadState", "loaded"), unfenced, "mask", "not masked"},
		{"the host says no more", afterMask("LoadState", ""), unfenced, "mask", "not complete"},
		{"a process is left", func(f *fencing) { f.process = tikvData }, "ALIVE", "mask", "process 42"},
		{"a listener is left", func(f *fencing) { f.listens = true }, "ALIVE", "mask", "listener on ports"},
		{"a killed process waits for its disk", listening(killed, "owner 7001 killed 42"),
			"FENCED", "mask", "its process was killed"},
		{"it is closing its files", listening(killed, "owner 7001 none"),
			"FENCED", "mask", "its process was killed"},
		{"another process has its port", listening(killed, "owner 7001 runs 43"),
			"ALIVE", "mask", "listener on ports"},
		{"the owner of its port is unknown", listening(killed), "ALIVE", "mask", "listener on ports"},
		{"nothing explains its open port", listening("owner 7001 none"), "ALIVE", "mask", "listener on ports"},
		{"it is killed, and its address answers elsewhere", func(f *fencing) {
			f.more, f.ports[tikvAddress] = []string{killed}, PortOpen
		}, "ALIVE", "mask", "answers on its ports"},
		{"a firewall", func(f *fencing) { f.answer(PortSilent) }, "FENCED", "mask", ""},
		{"its port answers from here", func(f *fencing) {
			f.ports[tikvAddress] = PortOpen
		}, "ALIVE", "mask", tikvAddress},
		{"its status address means this machine", func(f *fencing) {
			f.store.StatusAddress, f.ports["0.0.0.0:20180"] = "0.0.0.0:20180", PortOpen
		}, "FENCED", "mask", ""},

		{"a dry run of one that runs", func(f *fencing) { f.dryRun = true }, "ALIVE", "", ""},
		{"a dry run of a stopped one", func(f *fencing) {
			f.dryRun, f.unit["ActiveState"] = true, "failed"
		}, "FENCEABLE", "", ""},
		{"a dry run calls no hook", func(f *fencing) { f.hooked(); f.dryRun = true }, unfenced, "", ""},
		{"no hook is needed", func(f *fencing) { f.Hook = "hook" }, "FENCED", "mask", ""},
	})
}

// A hook is for a machine that is known not to answer, and proves nothing by itself.
func TestFenceByHook(t *testing.T) {
	const off = "off 10.0.0.4"

	hooked := func(b *bench) *fencing {
		f := newFencing(b)
		f.hooked()

		return f
	}

	afterHook := func(state PortState) func(*fencing) {
		return func(f *fencing) { f.after["hook"] = func() { f.answer(state) } }
	}

	try(t, hooked, (*fencing).fence, []trial[*fencing]{
		{"all is well", func(*fencing) {}, "FENCED-BY-HOOK", off, ""},
		{"not in the topology", func(f *fencing) {
			f.Inventory.Instances, f.Named = nil, []string{tikvAddress}
		}, "FENCED-BY-HOOK", off, ""},
		{"there is none", func(f *fencing) { f.Hook = "" }, cannotTell, "", "--fence-hook"},
		{"it fails", func(f *fencing) { f.fail[off] = errHost }, unfenced, off, "exit status 1"},
		{"the machine answers afterwards", afterHook(PortClosed), "ALIVE", off, "although hook says"},
		{"its name is gone afterwards", afterHook(PortUnknown), unfenced, off, "cannot tell whether"},
		{"a heartbeat afterwards", func(f *fencing) {
			f.events[15*time.Second] = f.beat
		}, "ALIVE", off, "sent a heartbeat"},

		{"it refuses connections", func(f *fencing) {
			f.ports[tikvAddress] = PortClosed
		}, refused, "", "10.0.0.4 answers"},
		{"it does so after the plan", func(f *fencing) {
			f.between = func() { f.answer(PortClosed) }
		}, unfenced, "", "was not called"},
		{"something runs there", func(f *fencing) {
			f.ports[tikvAddress] = PortOpen
		}, refused, "", "answers on its ports"},
		{"its name leads nowhere", func(f *fencing) {
			f.ports["10.0.0.4:22"] = PortUnknown
		}, cannotTell, "", "not be asked"},
		{"a jump host", func(f *fencing) {
			f.login = sshexec.ErrIndirect
		}, cannotTell, "", "proves nothing"},
		{"no live store answers", func(f *fencing) {
			f.Living = []string{"10.0.0.1:22"}
		}, cannotTell, "", "not reach the cluster"},
		{"a neighbour", func(f *fencing) {
			f.occupants.Obstacles = []string{"store 5 is on"}
		}, cannotTell, "", "store 5 is on"},
		{"a neighbour starts after the plan", func(f *fencing) {
			f.between = func() { f.occupants.Obstacles = []string{"store 5 is on"} }
		}, unfenced, "", "store 5 is on"},
		{"a TiDB server there answers", func(f *fencing) {
			f.occupants.Services = []*topology.Instance{{Host: "10.0.0.4", Port: 4000}}
			f.ports["10.0.0.4:4000"] = PortOpen
		}, refused, "", "10.0.0.4:4000 accepts connections"},
	})
}

// A store that runs is stopped only if no Region loses its majority by that.
func TestFenceKeepsTheMajority(t *testing.T) {
	const lost = "would have no majority"

	needed := func(b *bench) *fencing {
		dead(&b.stores[1])
		return newFencing(b)
	}

	try(t, needed, (*fencing).fence, []trial[*fencing]{
		{"it does not run", func(*fencing) {}, "FENCED", "mask", ""},
		{"it has only lost its way to PD", func(f *fencing) { f.unit["MainPID"] = "7" }, refused, "", lost},
		{"it listens, and its log has an error", func(f *fencing) {
			f.unit["MainPID"], f.listens, f.more = "7", true, []string{"stderr warning"}
		}, refused, "", lost},
		{"a thread of it waits for the disk", func(f *fencing) {
			f.unit["MainPID"], f.more = "7", []string{"stuck D"}
		}, refused, "", lost},
		{"it ends at every start", func(f *fencing) {
			f.unit["MainPID"], f.more = "7", []string{"stderr Corruption"}
		}, "FENCED", "mask", ""},
		{"it starts after the plan", func(f *fencing) {
			f.between = func() { f.unit["MainPID"] = "7" }
		}, "ALIVE", "", lost},
		{"the hook would switch it off", (*fencing).hooked, refused, "", lost},
		{"its host stops answering after the plan", func(f *fencing) {
			f.Hook, f.between = "hook", f.down
		}, unfenced, "", lost},
		{"its host stops answering during the stop", func(f *fencing) {
			f.Hook, f.fail["mask"], f.after["mask"] = "hook", errLost, f.down
		}, "ALIVE", "mask", lost},
		{"its disk hangs", func(f *fencing) {
			*f.store = tikv(4)
			f.store.Hangs = true
		}, refused, "", "check the disk"},
		{"its disk hangs, and it is not needed", func(f *fencing) {
			f.stores[1], *f.store = tikv(2), tikv(4)
			f.store.Hangs = true
		}, "FENCED", "mask", "can be stopped and masked"},
		{"it was removed, and is back", func(f *fencing) {
			*f.store, f.Returned = tikv(4), map[cluster.StoreID]int{4: 0}
		}, refused, "", "ebb scale-in prod -N 4"},
	})
}

// Anyone who reaches PD can write a store record or the record of a removed host. Neither makes fence
// stop or switch off something that is not the store.
func TestFenceDistrustsPD(t *testing.T) {
	const unproven = "is not proven to be this store"

	// removed takes store 4 out of the topology, and leaves a record of its host.
	removed := func(f *fencing) *topology.Instance {
		in := f.Inventory.Instances[0]
		f.Inventory.Instances = nil
		f.Removed["4"] = state.RemovedHost{ID: 4, Instance: &in}

		return &in
	}

	returned := func(f *fencing) *topology.Instance {
		f.Returned = map[cluster.StoreID]int{4: 0}
		return removed(f)
	}

	try(t, newFencing, (*fencing).fence, []trial[*fencing]{
		{"a genuine record", func(f *fencing) { returned(f) }, "FENCED", "mask", ""},
		{"the record names another service", func(f *fencing) {
			in := returned(f)
			in.Unit, in.DeployDir, f.store.DeployPath = "ssh.service", "/usr", ""
			f.unit["ExecStart"], f.started, f.pds = "/usr/sbin/sshd -D", "", ""
		}, refused, "", unproven},
		{"it names the parent directory of another store", func(f *fencing) {
			returned(f).DeployDir, f.started, f.pds = "/deploy", "", ""
		}, refused, "", unproven},
		{"it names another unit in the deploy directory", func(f *fencing) {
			returned(f).Unit = "node_exporter-9100.service"
			f.unit["ExecStart"] = tikvRoot + "/scripts/run_node_exporter.sh"
		}, refused, "", unproven},
		{"the host does not tell its cluster", func(f *fencing) { returned(f); f.pds = "" }, refused, "", unproven},
		{"PD's deploy path is a parent directory", func(f *fencing) {
			returned(f)
			f.Removed, f.store.DeployPath, f.started, f.pds = nil, "/deploy/bin", "", ""
		}, refused, "", unproven},
		{"PD has another store at the address", func(f *fencing) {
			f.stores[4].Address = tikvAddress
		}, refused, "", "can be another store"},

		{"the record names another machine for the hook", func(f *fencing) {
			removed(f).ManageHost, f.Named = "10.0.0.9", []string{tikvAddress}
			f.hooked()
		}, "FENCED-BY-HOOK", "off 10.0.0.4", ""},
		{"it does so for a returned store", func(f *fencing) {
			returned(f).ManageHost, f.Named = "10.0.0.9", []string{tikvAddress}
			f.hooked()
			f.ports["10.0.0.9:22"] = PortSilent
		}, cannotTell, "", "does not confirm"},
		{"only PD names the machine for the hook", func(f *fencing) {
			f.Inventory.Instances, f.Named = nil, []string{"4"}
			f.hooked()
		}, cannotTell, "", "-N " + tikvAddress},
	})
}
