package decommission

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// fenceBench is a cluster with clocks in which store 4 has been silent for a minute. Its
// machine answers, and its process hangs.
type fenceBench struct {
	PD
	t       *testing.T
	clock   time.Time
	stores  []cluster.Store
	unread  error                    // of PD's stores
	stale   bool                     // PD says the same again and again
	events  map[time.Duration]func() // by time since the start
	started time.Time
	deps    Fencing
	machine *fakeHost // nil when the login fails
	login   error
	ports   map[string]PortState
	target  FenceTarget
}

func newFenceBench(t *testing.T) *fenceBench {
	b := &fenceBench{
		t: t, clock: now, started: now, events: make(map[time.Duration]func()), machine: newFakeHost(t),
		stores: []cluster.Store{tikv(1), tikv(2), tikv(3), tikv(4, dead)},
		ports: map[string]PortState{
			"10.0.0.4:22": PortOpen, "10.0.0.4:20160": PortClosed, "10.0.0.4:20180": PortClosed,
		},
		target: FenceTarget{
			Place: place4(), DeployPath: "/deploy/tikv-20160/bin", Machine: "10.0.0.4",
			Dial: []string{"10.0.0.4:20160", "10.0.0.4:20180"},
		},
	}

	b.deps = Fencing{
		PD: b, Members: snapshot().Members, Targets: []FenceTarget{b.target}, Window: DefaultFenceWindow,
		Host: func(context.Context, *Place) (Host, error) {
			if b.machine == nil {
				return nil, b.login
			}

			return b.machine, nil
		},
		Dial: func(_ context.Context, address string) PortState { return b.ports[address] },
		Now:  func() time.Time { return b.clock },
		Sleep: func(_ context.Context, d time.Duration) error {
			for end := b.clock.Add(d); b.clock.Before(end); {
				b.clock = b.clock.Add(time.Second)
				if event := b.events[b.clock.Sub(b.started)]; event != nil {
					event()
				}
			}

			return nil
		},
	}

	return b
}

// off takes the machine's power, and gives the bench a hook.
func (b *fenceBench) off() {
	b.refuse("no route to host")
	b.answer(PortSilent)
	b.deps.Hook = &fakeHook{b: b}
}

// refuse lets no login through.
func (b *fenceBench) refuse(why string) {
	b.machine, b.login = nil, errors.New("connect to 10.0.0.4:22: "+why)
}

// answer changes all ports of the machine.
func (b *fenceBench) answer(state PortState) {
	for address := range b.ports {
		b.ports[address] = state
	}
}

func (b *fenceBench) Stores(context.Context) ([]cluster.Store, time.Time, error) {
	stores := slices.Clone(b.stores)
	for i := range stores {
		if s := &stores[i]; s.ID != b.target.StoreID && s.StateName == cluster.StateUp && !b.stale { // it goes on sending heartbeats
			s.LastHeartbeat = b.clock.Add(-time.Second)
		}
	}

	return stores, b.clock, b.unread
}

// fakeHook switches a machine off, or says so.
type fakeHook struct {
	b     *fenceBench
	err   error
	calls int
	after func()
}

func (h *fakeHook) String() string { return "hook" }
func (h *fakeHook) Off(_ context.Context, t *FenceTarget) error {
	if h.calls++; t.Machine != "10.0.0.4" {
		h.b.t.Errorf("unexpected call for %s", t.Machine)
	}

	if h.after != nil {
		h.after()
	}

	return h.err
}

// fence does what ebb fence does: it looks, plans, and fences if nothing speaks against
// it. It returns the verdict, or "refused" or "cannot tell" for the plan, and all that
// was found.
func (b *fenceBench) fence() (verdict string, found []finding.Finding) {
	b.t.Helper()
	b.deps.Targets = []FenceTarget{b.target}
	plan, err := PlanFence(b.t.Context(), snapshot(b.stores...), ForceRemoval{Fencing: b.deps})
	if err != nil || plan.Looks[0].Changed {
		b.t.Fatalf("a look: %+v, %v", plan.Looks, err)
	}

	switch finding.Verdict(plan.Findings) {
	case finding.Problem:
		return "refused", plan.Findings
	case finding.Unknown:
		return "cannot tell", plan.Findings
	}

	reports, err := b.deps.Fence(b.t.Context(), true)
	if err != nil || len(reports) != 1 {
		b.t.Fatalf("Fence() = %d reports, %v", len(reports), err)
	}

	r := &reports[0]
	if (r.Err() == nil) != r.fenced() {
		b.t.Errorf("%s has the error %v", r.Verdict, r.Err())
	}

	return string(r.Verdict), r.Checks
}

// TestFenceEvidence takes away, empties, ages or turns around one piece of evidence at a
// time. Whatever is not clear ends without a fenced store, and says what to do.
func TestFenceEvidence(t *testing.T) {
	broken := errors.New("connection lost")
	stop := "mask"
	for _, tt := range []struct {
		evidence string
		change   func(*fenceBench)
		want     string
		did      string // on the machine, and to it
		says     string
	}{
		{"all is well", func(*fenceBench) {}, "FENCED", stop, ""},
		// PD
		{"heartbeat: PD cannot be read", func(b *fenceBench) { b.unread = broken }, "ALIVE", "", "connection lost"},
		{
			"heartbeat: none yet",
			func(b *fenceBench) { b.stores[3].LastHeartbeat = time.Time{} },
			"cannot tell",
			"",
			"PD has received no heartbeat yet",
		},
		{"heartbeat: recent", func(b *fenceBench) { b.stores[3] = tikv(4) }, "refused", "", "ebb scale-in"},
		{
			"heartbeat: later than PD's clock",
			func(b *fenceBench) { b.stores[3].LastHeartbeat = now.Add(time.Hour) },
			"cannot tell",
			"",
			"",
		},
		{"heartbeat: one at the end of the window", func(b *fenceBench) {
			b.events[29*time.Second] = func() { b.stores[3].LastHeartbeat = b.clock }
		}, "ALIVE", stop, "sent a heartbeat"},
		{
			"heartbeat: none from any store",
			func(b *fenceBench) { b.stale = true },
			"UNREACHABLE-NOT-FENCED",
			stop,
			"from any store",
		},
		{
			"store: PD forgets it meanwhile",
			func(b *fenceBench) { b.events[10*time.Second] = func() { b.stores = b.stores[:3] } },
			"UNREACHABLE-NOT-FENCED",
			stop,
			"PD knows of no heartbeat",
		},
		{"deploy path: none", func(b *fenceBench) { b.target.DeployPath = "" }, "FENCED", stop, ""},
		{
			"deploy path: another",
			func(b *fenceBench) { b.target.DeployPath = "/deploy2/tikv-20160/bin" },
			"refused",
			"",
			"deployed elsewhere",
		},
		{"deploy path: a link leads there", func(b *fenceBench) {
			b.target.DeployPath, b.machine.links[tikvRoot] = "/disk1/deploy/tikv-20160/bin", "/disk1/deploy/tikv-20160"
		}, "FENCED", stop, ""},
		{
			"start script: of another store, at another name of the machine",
			func(b *fenceBench) { b.machine.started[0] = "kv4:20160" },
			"refused",
			"",
			"is another store: kv4:20160",
		},
		{
			"start script: of another cluster",
			func(b *fenceBench) { b.machine.started[1] = "10.9.0.1:2379" },
			"refused",
			"",
			"a PD that this cluster does not have",
		},
		// The machine, over SSH
		{
			"login: refused",
			func(b *fenceBench) { b.refuse("unable to authenticate") },
			"refused",
			"",
			"unable to authenticate",
		},
		{
			"host key: changed",
			func(b *fenceBench) { b.refuse("its key has changed") },
			"refused",
			"",
			"its key has changed",
		},
		{
			"unit: none",
			func(b *fenceBench) { b.machine.unit = Unit{Load: "not-found", Active: "inactive"} },
			"refused",
			"",
			"no unit file says",
		},
		{
			"unit: of something else",
			func(b *fenceBench) { b.machine.unit.ExecStart = "/other/tikv-20160/scripts/run_tikv.sh" },
			"refused",
			"",
			"runs something else",
		},
		{
			"unit: cannot be read",
			func(b *fenceBench) { b.machine.fail["look"] = broken },
			"refused",
			"",
			"connection lost",
		},
		{"unit: masked by an earlier run", func(b *fenceBench) {
			b.machine.unit.Load, b.machine.unit.Active = "masked", "inactive"
		}, "FENCED", "", ""},
		{"unit: masked, and that of another store", func(b *fenceBench) {
			b.machine.unit.Load, b.machine.unit.ExecStart = "masked", "/deploy/tikv-201600/scripts/run_tikv.sh"
		}, "refused", "", "runs something else"},
		{"log: another store has the disk", func(b *fenceBench) {
			b.machine.unit.Active, b.ports["10.0.0.4:20160"] = "activating", PortOpen
			b.machine.log = []string{`log [2026/12/22 01:50:00.123 +00:00] [FATAL] [server.rs:1106] ["failed to start raft_server: Other(\"duplicated store address: id:9 address:\\\"10.0.0.4:20160\\\" , already registered by id:4 address:\\\"10.0.0.4:20160\\\" \")"] [thread_id=1]`}
		}, "FENCED", "", ""},
		{"log: the old disk is back meanwhile", func(b *fenceBench) {
			b.machine.unit.Active = "activating"
			b.machine.log = []string{`log [2026/12/22 01:50:00.123 +00:00] [FATAL] [server.rs:1106] ["duplicated store address: id:9 address:, already registered by id:4 "]`}
			b.events[15*time.Second] = func() { b.machine.unit.Active, b.machine.log = "active", nil }
		}, "ALIVE", "", "is active"},
		{"log: another store has the disk of yet another", func(b *fenceBench) {
			b.machine.log = []string{`log [2026/12/22 01:50:00.123 +00:00] [FATAL] [server.rs:1106] ["duplicated store address: id:9 address:, already registered by id:44 "]`}
		}, "FENCED", stop, ""},
		{
			"unit: does not stop",
			func(b *fenceBench) { b.machine.fail["mask"] = errHost },
			"ALIVE",
			"mask",
			"mask its unit by hand",
		},
		{
			"unit: starts again",
			func(b *fenceBench) { b.machine.after["mask"] = func() { b.machine.unit.Active = "activating" } },
			"ALIVE",
			stop,
			"is activating",
		},
		{
			"unit: unmasked again",
			func(b *fenceBench) { b.machine.after["mask"] = func() { b.machine.unit.Load = "loaded" } },
			"UNREACHABLE-NOT-FENCED",
			stop,
			"not masked",
		},
		{"processes: one is left", func(b *fenceBench) {
			b.machine.after["mask"] = func() { b.machine.process = "tikv-server --data-dir /data/tikv-20160" }
		}, "ALIVE", stop, "process 42 (tikv-server"},
		{
			"machine: does not answer again",
			func(b *fenceBench) { b.machine.after["mask"] = func() { b.machine.fail["look"] = broken } },
			"UNREACHABLE-NOT-FENCED",
			stop,
			"connection lost",
		},
		{"listeners: one is left", func(b *fenceBench) { b.machine.listens = true }, "ALIVE", stop, "listener on ports"},
		// The machine, from here
		{"ports: behind a firewall", func(b *fenceBench) { b.answer(PortSilent) }, "FENCED", stop, ""},
		{
			"ports: a service that its machine does not know of",
			func(b *fenceBench) { b.ports["10.0.0.4:20160"] = PortOpen },
			"ALIVE",
			stop,
			"10.0.0.4:20160",
		},
		{"hook: not needed", func(b *fenceBench) { b.deps.Hook = &fakeHook{b: b} }, "FENCED", stop, ""},
	} {
		t.Run(tt.evidence, func(t *testing.T) {
			b := newFenceBench(t)
			m := b.machine
			tt.change(b)
			got, found := b.fence()
			b.want(got, found, tt.want, tt.says)

			if did := strings.Join(m.did, " "); did != tt.did {
				t.Errorf("did %q on the machine, want %q", did, tt.did)
			}
		})
	}
}

// want compares a verdict, and wants a way forward for whatever speaks against fencing.
func (b *fenceBench) want(got string, found []finding.Finding, want, says string) {
	b.t.Helper()

	var text strings.Builder
	for i := range found {
		f := &found[i]
		if f.Result == finding.Problem || f.Result == finding.Unknown {
			fmt.Fprintln(&text, f.Summary, f.Evidence, f.Next)

			if f.Next == "" {
				b.t.Errorf("%s names no way forward: %s", f.Name, f.Summary)
			}
		}
	}

	if got != want || !strings.Contains(text.String(), says) {
		b.t.Errorf("%s, want %s with %q:\n%s", got, want, says, text.String())
	}
}

// TestFenceHookEvidence is the same for a machine without power, and a hook.
func TestFenceHookEvidence(t *testing.T) {
	hook := func(b *fenceBench) *fakeHook { return b.deps.Hook.(*fakeHook) }
	for _, tt := range []struct {
		evidence string
		change   func(*fenceBench)
		want     string
		calls    int
		says     string
	}{
		{"all is well", func(*fenceBench) {}, "FENCED-BY-HOOK", 1, ""},
		{"hook: none", func(b *fenceBench) { b.deps.Hook = nil }, "cannot tell", 0, "--fence-hook"},
		{
			"hook: fails",
			func(b *fenceBench) { hook(b).err = errors.New("exit status 1") },
			"UNREACHABLE-NOT-FENCED",
			1,
			"exit status 1",
		},
		{"hook: has done nothing, and sshd is back", func(b *fenceBench) {
			hook(b).after = func() { b.ports["10.0.0.4:22"] = PortOpen }
		}, "ALIVE", 1, "10.0.0.4 answers, although hook says that it is off"},
		{
			"hook: has started the machine again",
			func(b *fenceBench) { hook(b).after = func() { b.answer(PortClosed) } },
			"ALIVE",
			1,
			"10.0.0.4:20160 refuses connections",
		},
		{
			"hook: the name is gone with the machine",
			func(b *fenceBench) { hook(b).after = func() { b.answer(PortUnknown) } },
			"UNREACHABLE-NOT-FENCED",
			1,
			"cannot tell whether",
		},
		{
			"machine: refuses connections",
			func(b *fenceBench) { b.ports["10.0.0.4:20180"] = PortClosed },
			"refused",
			0,
			"so hook will not switch it off",
		},
		{
			"machine: something else runs there",
			func(b *fenceBench) { b.ports["10.0.0.4:20160"] = PortOpen },
			"refused",
			0,
			"something answers on its ports",
		},
		{
			"machine: its name leads nowhere",
			func(b *fenceBench) { b.ports["10.0.0.4:22"] = PortUnknown },
			"cannot tell",
			0,
			"could not ask 10.0.0.4:22",
		},
		{
			"machine: behind a jump host",
			func(b *fenceBench) { b.login = fmt.Errorf("no answer in time; %w", ErrIndirect) },
			"cannot tell",
			0,
			"silence proves nothing",
		},
		{"machine: not in the topology", func(b *fenceBench) { b.target.Host = "" }, "FENCED-BY-HOOK", 1, ""},
		{
			"neighbours: one is live",
			func(b *fenceBench) { b.target.Neighbours = []string{"store 5 is live on 10.0.0.4"} },
			"cannot tell",
			0,
			"store 5 is live",
		},
		{"heartbeat: one after the hook", func(b *fenceBench) {
			b.events[15*time.Second] = func() { b.stores[3].LastHeartbeat = b.clock }
		}, "ALIVE", 1, "sent a heartbeat"},
		{
			"heartbeat: watched for too short",
			func(b *fenceBench) { b.deps.Window = MinFenceWindow - time.Second },
			"UNREACHABLE-NOT-FENCED",
			1,
			"checked only once",
		},
	} {
		t.Run(tt.evidence, func(t *testing.T) {
			b := newFenceBench(t)
			b.off()
			h := hook(b)
			tt.change(b)
			got, found := b.fence()
			b.want(got, found, tt.want, tt.says)

			if h.calls != tt.calls {
				t.Errorf("the hook was called %d times, want %d", h.calls, tt.calls)
			}
		})
	}
}

// A new PD leader knows heartbeats as they were last saved: the window begins
// anew, and the older time is no heartbeat.
func TestFenceAcrossAPDElection(t *testing.T) {
	b := newFenceBench(t)
	b.events[20*time.Second] = func() { b.stores[3].LastHeartbeat = b.stores[3].LastHeartbeat.Add(-4 * time.Minute) }
	if got, found := b.fence(); got != string(FencedByHost) {
		t.Errorf("%s: %+v", got, found)
	}

	if watched := b.clock.Sub(b.started); watched < 20*time.Second+DefaultFenceWindow {
		t.Errorf("watched for %s only", watched)
	}
}

// Without leave to change anything the ladder only looks.
func TestFenceLooks(t *testing.T) {
	for want, change := range map[FenceVerdict]func(*fenceBench){
		Alive:     func(*fenceBench) {},
		Fenceable: func(b *fenceBench) { b.machine.unit.Active = "failed" },
		NotFenced: (*fenceBench).off,
	} {
		b := newFenceBench(t)
		change(b)
		stores, readAt, _ := b.deps.PD.Stores(t.Context())
		looks, err := b.deps.look(t.Context(), &cluster.Snapshot{Stores: stores, ReadAt: readAt}, b.deps.Targets)
		if r := &looks[0]; err != nil || r.Verdict != want || r.Changed {
			t.Errorf("%s, want %s: %+v, %v", r.Verdict, want, r.Checks, err)
		}
	}
}

// The disk of a store hangs, and it goes on sending heartbeats. The plan said that PD receives none, and
// to find out why.
func TestFenceOfAStoreThatHangs(t *testing.T) {
	b := newFenceBench(t)
	b.stores[3], b.target.Hangs = tikv(4), true
	b.stores[3].Hangs = true
	b.deps.Targets = []FenceTarget{b.target}
	none := func(func(cluster.Region, error) bool) {}

	plan, err := PlanFence(t.Context(), snapshot(b.stores...), ForceRemoval{
		Fencing: b.deps, Regions: func(context.Context) iter.Seq2[cluster.Region, error] { return none },
		Unreached: func(context.Context, *cluster.Snapshot, []cluster.StoreID) []cluster.StoreID { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range plan.Findings {
		if f.Name == "fencing" && f.Result != finding.OK {
			t.Errorf("it says %s; next: %s", f.Summary, f.Next)
		}
	}
}

// After an interrupt nothing was found out about the store. It was called unreachable.
func TestInterruptedFenceHasNoVerdict(t *testing.T) {
	b := newFenceBench(t)
	ctx, interrupt := context.WithCancel(t.Context())
	b.events[10*time.Second] = interrupt
	b.deps.Fenced = func(r *FenceReport) { t.Errorf("it says %s: %+v", r.Verdict, r.Checks) }
	if _, err := b.deps.Fence(ctx, true); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// Two stores are fenced with one watch.
func TestFenceTwoStores(t *testing.T) {
	b := newFenceBench(t)
	b.stores = append(b.stores, tikv(5, dead))
	other := b.target
	other.StoreID, other.Address, other.DeployPath = 5, "10.0.0.4:20161", "/deploy/tikv-20161/bin"
	b.deps.Targets = []FenceTarget{b.target, other}
	reports, err := b.deps.Fence(t.Context(), true)
	if err != nil || len(reports) != 2 || !reports[0].fenced() || reports[1].fenced() {
		t.Errorf("Fence() = %+v, %v", reports, err)
	}

	if watched := b.clock.Sub(b.started); watched != DefaultFenceWindow {
		t.Errorf("watched for %s", watched)
	}
}
