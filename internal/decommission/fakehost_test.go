package decommission

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/finding"
	"ebb/internal/ownership/ownershiptest"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// Store 4 as tiup has deployed it.
const (
	tikvAddress = "10.0.0.4:20160"
	tikvUnit    = "tikv-20160.service"
	tikvData    = "/data/tikv-20160"
	tikvRoot    = "/deploy/tikv-20160"
)

var errHost = errors.New("exit status 1")

// fakeHost is the machine of store 4. It knows the commands of this package.
type fakeHost struct {
	unit unit
	// process is the command line of one that uses the data.
	process string
	listens bool
	hangs   bool           // its disk
	dirs    map[string]int // size in KiB
	links   map[string]string
	// started and pds are what the deploy directory starts, more are further lines of look.sh.
	started, pds string
	more         []string
	// age is how long ago the data was created; 0 for a day.
	age time.Duration
	// owner is the store that the files of the host identify.
	owner ownershiptest.Store
	// rotated is set if no log has the last start.
	rotated bool
	// exporterDir is where the exporters run from; "" for the directory in the topology.
	exporterDir string

	// did are the changes, in order. Those in fail are refused, and after is what happens behind one.
	did   []string
	fail  map[string]error
	after map[string]func()
}

func noUnit() unit { return unit{"LoadState": "not-found", "ActiveState": "inactive"} }

func (h *fakeHost) Run(_ context.Context, c Command) (string, error) {
	script, args := c.Argv[2], c.Argv[4:]
	what, change := "delete "+args[0], func() { delete(h.dirs, args[0]) }

	switch {
	case ownershiptest.IsInspection(c):
		return h.files().Inspect(c, now), nil
	case strings.Contains(script, "ebb-looks"):
		return h.look(args[2:]), h.fail["look"]
	case strings.Contains(script, "ctl mask"):
		what, change = "mask", func() { h.unit["ActiveState"], h.unit["LoadState"] = "inactive", "masked" }
	case strings.Contains(script, "ctl stop"):
		what, change = "stop", func() { h.unit["ActiveState"] = "inactive" }
	case strings.Contains(script, "daemon-reload"):
		what, change = "remove", func() { h.unit = noUnit() }
	case strings.Contains(script, "mv -T"):
		what = "rename " + args[0]
	}

	if h.did = append(h.did, what); h.fail[what] == nil {
		change()
	}

	if after := h.after[what]; after != nil {
		after()
	}

	return "", h.fail[what]
}

// files returns the evidence in the directories that exist and are not empty.
func (h *fakeHost) files() ownershiptest.Files {
	owner := h.owner
	owner.Created = now.Add(-cmp.Or(h.age, 24*time.Hour))

	files := owner.Files()
	if h.rotated {
		files.Remove(owner.LogDir)
	}

	for _, dir := range []string{tikvData, tikvRoot} {
		if h.dirs[dir] == 0 {
			files.Remove(dir)
		}
	}

	return files
}

// look answers as look.sh does.
func (h *fakeHost) look(args []string) string {
	lines := []string{"now 2026-12-22 01:55:00", "units /etc/systemd/system", "machine 7f3a", "mount /"}
	lines = append(lines, "started "+h.started, "pds "+h.pds)

	if h.listens {
		lines = append(lines, "listener 0400000A:4EC0 7001") // 20160
	}

	for _, arg := range args {
		dir := strings.TrimLeft(arg, "+=")
		if !path.IsAbs(dir) {
			lines = append(lines, "unit "+arg)
			for key, value := range h.unit {
				if key == "ExecStart" && strings.Contains(arg, "_exporter-") && arg != args[0] {
					value = cmp.Or(h.exporterDir, "/deploy/monitor-9100") + "/scripts/run_node_exporter.sh"
				}

				lines = append(lines, key+"="+value)
			}

			continue
		}

		if arg == dir && strings.Contains(h.process, dir) {
			lines = append(lines, "process 42 runs "+h.process)
		}

		exists, data := "", ""
		if _, ok := h.dirs[dir]; ok {
			exists = "exists"
		}

		if dir == tikvData && h.dirs[dir] > 0 {
			data = "data"
		}

		lines = append(lines,
			fmt.Sprintf("dir %s\t%s\t%s\t%d\t%s", dir, cmp.Or(h.links[dir], dir), exists, h.dirs[dir], data))
	}

	if h.hangs {
		return strings.Join(lines, "\n")
	}

	return strings.Join(slices.Concat(lines, h.more, []string{"end\n"}), "\n")
}

// bench is a cluster of seven stores with a clock, of which store 4 has been silent for a minute.
// Its machine answers, its process hangs, and every Region survives without it.
type bench struct {
	PDClient
	state.Keys
	*testing.T
	fakeHost

	site    *Site
	store   *cluster.Store // 4
	stores  []cluster.Store
	regions []cluster.Region
	clock   time.Time
	// events happen at their time since the start, and between when the plan is agreed to.
	events  map[time.Duration]func()
	between func()

	login error
	ports map[string]PortState
	// unread is the error of PD's stores. With stale, it says the same again and again.
	unread error
	stale  bool
	// unled is the number of such Regions in each count, peers those of the stores.
	unled     []int
	peers     map[cluster.StoreID]int
	operators []cluster.Operator
}

func newBench(t *testing.T) *bench {
	b := &bench{
		T:       t,
		stores:  []cluster.Store{tikv(1), tikv(2), tikv(3), tikv(4, dead), tikv(5), tikv(6), tikv(7)},
		regions: []cluster.Region{region(1, 1, 2, 4), region(2, 2, 3, 4), region(3, 1, 2, 3)},
		clock:   now,
		events:  map[time.Duration]func(){},
		between: func() {},
		ports: map[string]PortState{
			"10.0.0.4:22": PortOpen, tikvAddress: PortClosed, "10.0.0.4:20180": PortClosed,
		},
		unled: []int{0},
		peers: map[cluster.StoreID]int{},
	}

	b.fakeHost = fakeHost{
		unit: unit{
			"LoadState":    "loaded",
			"ActiveState":  "active",
			"FragmentPath": "/etc/systemd/system/" + tikvUnit,
			"ExecStart":    "/bin/bash -c " + tikvRoot + "/scripts/run_tikv.sh",
		},
		started: tikvAddress,
		pds:     "10.9.0.1:2379,10.0.0.1:2379",
		dirs:    map[string]int{tikvData: 1 << 20, tikvRoot: 1024},
		links:   map[string]string{},
		fail:    map[string]error{},
		after:   map[string]func(){},
	}

	b.store = &b.stores[3]
	b.store.DeployPath = tikvRoot + "/bin"

	b.site = &Site{
		PruneWith: advice.Prune.On("prod"),
		Request:   Request{PD: b, Cluster: "prod", Topology: "topology.yaml", Editor: editor{b: b}},
		Snap:      snapshot(b.stores...),
		Record:    b,
		Removed:   state.RemovedHosts{},
		LogIn:     func(context.Context, string, bool) (Host, error) { return &b.fakeHost, b.login },
		Now:       func() time.Time { return b.clock },
		Sleep:     b.sleep,
		Say:       func(string) {},
	}

	b.owner = ownershiptest.Store{
		ClusterID: b.site.Snap.ClusterID(), ID: 4, Address: tikvAddress, PD: "10.0.0.1:2379",
		DeployDir: tikvRoot, DataDir: tikvData, LogDir: tikvRoot + "/log",
	}

	b.site.Inventory = b.parse("tikv_servers: [{host: 10.0.0.4, ignore_exporter: true}]")

	return b
}

func (b *bench) parse(servers string) *topology.Topology {
	t, err := topology.Parse("topology.yaml",
		[]byte("global: {deploy_dir: /deploy, data_dir: /data}\n"+servers))
	if err != nil {
		b.Fatal(err)
	}

	return t
}

// region has voters on stores, of which the first leads.
func region(id cluster.RegionID, stores ...cluster.StoreID) cluster.Region {
	r := cluster.Region{ID: id, StartKey: []byte{byte(id)}, EndKey: []byte{byte(id + 1)}}
	for _, s := range stores {
		r.Peers = append(r.Peers, cluster.Peer{ID: uint64(id)*100 + uint64(s), StoreID: s})
	}

	r.Leader = r.Peers[0]

	return r
}

func (b *bench) sleep(ctx context.Context, d time.Duration) error {
	for end := b.clock.Add(d); b.clock.Before(end); {
		b.clock = b.clock.Add(time.Second)
		if event := b.events[b.clock.Sub(now)]; event != nil {
			event()
		}
	}

	return ctx.Err()
}

// down takes the power of the machine.
func (b *bench) down() {
	b.login = fmt.Errorf("%w: no route to host", sshexec.ErrUnreachable)
	b.answer(PortSilent)
}

func (b *bench) answer(state PortState) {
	for address := range b.ports {
		b.ports[address] = state
	}
}

func (b *bench) Stores(context.Context) ([]cluster.Store, time.Time, error) {
	stores := slices.Clone(b.stores)

	for i := range stores {
		if s := &stores[i]; s.ID != 4 && s.Live(now) && !b.stale {
			s.LastHeartbeat = b.clock
		}
	}

	return stores, b.clock, b.unread
}

func (b *bench) Snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	snap := *b.site.Snap
	snap.Stores, snap.ReadAt, _ = b.Stores(ctx)

	return &snap, nil
}

func (b *bench) RegionStats(context.Context) (*cluster.RegionStats, error) {
	n := len(b.regions)
	leaders := map[cluster.StoreID]int{1: n - b.unled[0]}
	b.unled = b.unled[min(1, len(b.unled)-1):]

	return &cluster.RegionStats{Regions: n, PeerCount: b.peers, LeaderCount: leaders}, nil
}

// RegionsOfStore takes 0 for all Regions.
func (b *bench) RegionsOfStore(_ context.Context, id cluster.StoreID) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range b.regions {
			if (id == 0 || r.PeerOn(id) != nil) && !yield(r, b.fail["regions"]) {
				return
			}
		}
	}
}

// change adds a change in PD or in the topology to those of the host.
func (b *bench) change(words ...any) error {
	what := strings.TrimSpace(fmt.Sprintln(words...))
	b.did = append(b.did, what)

	return b.fail[what]
}

func (b *bench) RegionGap(context.Context) error { return b.fail["gap"] }
func (b *bench) Operators(context.Context) ([]cluster.Operator, error) {
	return b.operators, nil
}
func (b *bench) CancelOperator(context.Context, cluster.RegionID) error   { return b.change("cancel") }
func (b *bench) RemoveEvictLeader(context.Context, cluster.StoreID) error { return b.change("unevict") }
func (b *bench) RemoveTombstones(context.Context) error                   { return b.change("records") }
func (b *bench) ForceDeleteStore(_ context.Context, id cluster.StoreID) error {
	return b.change("force", id)
}
func (b *bench) List(_ context.Context, prefix string, yield func(string, []byte)) error {
	for key, host := range b.site.Removed {
		value, _ := json.Marshal(host)
		yield(prefix+key, value)
	}

	return nil
}
func (b *bench) Write(context.Context, string, []byte) error { return b.fail["note"] }

type editor struct {
	TopologyEditor
	b *bench
}

func (e editor) RemoveNodes([]string) (string, error) { return "", e.b.change("topology") }

// nodes are stores as the topology and PD have them now.
func (b *bench) nodes(ids ...cluster.StoreID) (nodes []topology.Node) {
	b.site.Snap.Stores, b.site.Targets = slices.Clone(b.stores), nil

	for _, id := range ids {
		in := b.site.Inventory.Instance(tikv(id).Address)
		nodes = append(nodes, topology.Node{Instance: in, Store: b.site.Snap.Store(id)})
	}

	return nodes
}

// How a verb ends.
const (
	refused    = "refused"
	cannotTell = "cannot tell"
	stopped    = "stopped"
	done       = "done"
)

// run makes a plan unless it is refused. It returns how that ended, and all that was said.
func (b *bench) run(ctx context.Context, plan *change.Plan) (ended, said string) {
	said = b.words(plan.Findings)

	switch finding.Verdict(plan.Findings) {
	case finding.Problem:
		return refused, said
	case finding.Unknown:
		return cannotTell, said
	}

	b.between()

	if _, err := plan.Run(ctx, func(*change.Step) error { return nil }, nil); err != nil {
		return stopped, said + err.Error()
	}

	return done, said
}

// words wants a way forward from all findings that stop a verb.
func (b *bench) words(findings []finding.Finding) (said string) {
	for _, f := range findings {
		said += fmt.Sprintln(f.Name, f.Summary, f.Evidence, f.Next)

		if f.Next.IsZero() && (f.Result == finding.Problem || f.Result == finding.Unknown) {
			b.Errorf("no way forward: %s", f.Summary)
		}
	}

	return said
}

// trial takes away, empties, ages or turns around one piece of evidence.
type trial[B any] struct {
	name   string
	change func(B)
	// ends is how the verb ends, did what it changes, and says a part of its words.
	ends, did, says string
}

func try[B any](t *testing.T, prepare func(*bench) B, verb func(B) (ended, said string), trials []trial[B]) {
	t.Parallel()

	for _, tt := range trials {
		t.Run(tt.name, func(t *testing.T) {
			b := newBench(t)
			prepared := prepare(b)
			tt.change(prepared)

			ended, said := verb(prepared)
			if did := strings.Join(b.did, ", "); ended != tt.ends || did != tt.did || !strings.Contains(said, tt.says) {
				t.Errorf("%s after %q, want %s after %q with %q:\n%s",
					ended, did, tt.ends, tt.did, tt.says, said)
			}
		})
	}
}
