package decommission

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/change"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// pruning is a bench on which store 4 is Tombstone, and no Region names it.
type pruning struct {
	*bench
	Prune
	status *StoreStatus
}

func newPruning(b *bench) *pruning {
	p := &pruning{bench: b}
	p.Site, p.Status = b.site, func(context.Context, Host, string) *StoreStatus { return p.status }

	b.regions = []cluster.Region{region(1, 1, 2, 3), region(2, 1, 2, 3), region(3, 1, 2, 3)}
	tombstone(b.store)

	return p
}

func (p *pruning) prune() (ended, said string) {
	p.Cleanings = nil
	p.Select(p.nodes(4))

	plan, err := p.Plan(p.Context())
	if err != nil || p.did != nil {
		p.Fatalf("the plan has done %q: %v", p.did, err)
	}

	ended, said = p.run(p.Context(), plan)

	return ended, fmt.Sprintln(said, "after", p.clock.Sub(now))
}

var keepData = map[string]Scope{"4": {KeepData: true}, tikvAddress: {KeepData: true}}

// successor gives the address of store 4 to another one.
func (p *pruning) successor() { p.stores[6].Address = tikvAddress }

// unrecorded lets PD lose its record of store 4.
func (p *pruning) unrecorded() { p.stores[3] = tikv(8) }

const (
	stopping = "stop, remove, "
	onHost   = stopping + "delete " + tikvData + ", delete " + tikvRoot
	pruned   = onHost + ", topology, records"
)

// Nothing is deleted before PD, the Regions and the process agree that the store has left.
func TestPruneWantsTheStoreDrained(t *testing.T) {
	try(t, newPruning, (*pruning).prune, []trial[*pruning]{
		{"all is well", func(*pruning) {}, done, pruned, "after 0s"},
		{"still Offline", func(p *pruning) { offline(p.store) }, refused, "", "ebb watch prod"},
		{"a no is not waited out before the question", func(p *pruning) {
			p.PostponeAll, p.status = true, &StoreStatus{Regions: 70}
		}, refused, "", "70 Regions"},
		{"a Region names it", func(p *pruning) {
			p.regions[0] = region(1, 1, 2, 4)
		}, refused, "", "still has a peer"},
		{"PD counts a peer", func(p *pruning) { p.peers[4] = 1 }, refused, "", "during this check"},
		{"a peer comes after the plan", func(p *pruning) {
			p.between = func() { p.peers[4] = 1 }
		}, stopped, "", "drained"},
		{"PD has an old count in its record", func(p *pruning) {
			p.store.RegionCount = 1
		}, done, pruned, ""},
		{"PD knows no Region", func(p *pruning) { p.regions = nil }, cannotTell, "", "cache can be empty"},
		{"PD lacks some Regions", func(p *pruning) {
			p.fail["gap"] = errLost
		}, cannotTell, "", "could not count"},

		{"Tombstone a moment ago", func(p *pruning) {
			p.store.LastHeartbeat = now.Add(-4 * time.Second)
		}, done, pruned, "after 10s"},
		{"it goes on sending heartbeats", func(p *pruning) {
			p.store.LastHeartbeat = now
			p.events[10*time.Second] = func() { p.store.LastHeartbeat = p.clock }
		}, refused, "", "received a heartbeat"},

		{"PD's leader is new", func(p *pruning) { p.unled = []int{3, 1, 0} }, done, pruned, "after 2m10s"},
		{"a Region has no leader for good", func(p *pruning) {
			p.unled = []int{1}
		}, done, pruned, "after 1m5s"},
		{"PD's leader changes again", func(p *pruning) {
			p.unled = []int{1, 3}
		}, cannotTell, "", "can be new"},
		{"it changes after the plan", func(p *pruning) { p.unled = []int{0, 3} }, stopped, "", "can be new"},

		{"its process holds Regions", func(p *pruning) {
			p.status = &StoreStatus{Regions: 70}
		}, refused, "", "70 Regions"},
		{"it runs, and its status port is silent", func(p *pruning) {
			p.listens = true
		}, cannotTell, "", "still runs"},

		{"PD has no record", (*pruning).unrecorded, done, onHost + ", topology", ""},
		{"no record, and a peer on an unknown store", func(p *pruning) {
			p.unrecorded()
			p.peers[4] = 1
		}, refused, "", "does not know either"},
		{"no record, and the stores cannot be read", func(p *pruning) {
			p.unrecorded()
			p.peers[1], p.unled, p.unread = 3, []int{1, 0}, errLost
		}, cannotTell, "", "could not count"},
	})
}

// Nothing is deleted that can be of another store, instance or cluster.
func TestPruneWantsItsOwn(t *testing.T) {
	try(t, newPruning, (*pruning).prune, []trial[*pruning]{
		{"the unit runs something else", func(p *pruning) {
			p.unit["ExecStart"] = "/other"
		}, refused, "", "whose unit"},
		{"the unit runs a store in a directory with the same suffix", func(p *pruning) {
			p.unit["ExecStart"] = "/other" + tikvRoot + "/scripts/run_tikv.sh"
		}, refused, "", "whose unit"},
		{"the unit runs a store in a subdirectory", func(p *pruning) {
			p.unit["ExecStart"] = tikvRoot + "/other/scripts/run_tikv.sh"
		}, refused, "", "whose unit"},
		{"the unit file is elsewhere", func(p *pruning) {
			p.unit["FragmentPath"] = "/lib/x"
		}, refused, "", "whose unit"},
		{"a stray process", func(p *pruning) {
			p.unit["ActiveState"], p.process = "inactive", tikvData
		}, refused, "", "a process uses"},
		{"a stray listener", func(p *pruning) {
			p.unit["ActiveState"], p.listens = "inactive", true
		}, refused, "", "something listens"},
		{"a process survives the stop", func(p *pruning) {
			p.process = tikvData
		}, stopped, "stop", "process 42"},
		{"another process has its status port", func(p *pruning) {
			p.status = &StoreStatus{DataDir: "/data/tikv-20161"}
		}, refused, "", "none of its directories"},

		{"a link", func(p *pruning) { p.links[tikvData] = "/home/x" }, refused, "", "symbolic link"},
		{"a mount below", func(p *pruning) {
			p.more = []string{"mount " + tikvData + "/raft"}
		}, refused, "", "unmount"},
		{"a mount point cannot be renamed", func(p *pruning) {
			p.Scopes, p.more = keepData, []string{"mount " + tikvData}
		}, refused, "", "cannot be renamed"},
		{"the link of a neighbour leads into it", func(p *pruning) {
			p.Tenants = []*topology.Topology{p.parse("pd_servers: [{host: 10.0.0.4}]")}
			p.links["/data/pd-2379"] = tikvData + "/db"
		}, refused, "", "an instance that remains"},
		{"the other clusters are not known", func(p *pruning) {
			p.TenantsErr = errLost
		}, refused, "", "whose data"},

		{"another store is started there", func(p *pruning) {
			p.started = p.stores[2].Address
		}, refused, "", "store 3"},
		{"a new store comes after the plan", func(p *pruning) {
			p.between = p.successor
		}, stopped, "", "there by now"},
		{"a new store comes while it deletes", func(p *pruning) {
			p.after["delete "+tikvRoot] = p.successor
		}, done, onHost + ", records", ""},
		{"it is of another cluster by now", func(p *pruning) {
			p.pds = "10.9.0.1:2379"
		}, refused, "", "a PD that"},
		{"its data is older than the cluster", func(p *pruning) {
			p.unrecorded()
			p.Snap.Members.ClusterID, p.rotated = uint64(now.Unix())<<32, true
		}, refused, "", "another cluster's"},
		{"its data is newer than its last heartbeat", func(p *pruning) {
			p.age = 3540 * time.Second
		}, refused, "", "another store's"},
		{"it has lived for a second only", func(p *pruning) {
			p.age = 3599 * time.Second
		}, done, pruned, ""},

		{"its disk is not mounted", func(p *pruning) {
			p.dirs[tikvData], p.more = 0, []string{"unmounted /data"}
		}, refused, "", "mount the disk"},
		{"its disk was wiped", func(p *pruning) { p.dirs[tikvData] = 0 }, done, pruned, ""},
		{"the same after a new installation", func(p *pruning) {
			p.unit, p.dirs, p.more = noUnit(), nil, []string{"disk /dev/sdb"}
		}, refused, "", "/dev/sdb"},
		{"the same after a run that was cut off", func(p *pruning) {
			p.Removed["4"] = state.RemovedHost{ID: 4, BegunOn: "7f3a"}
			p.unit, p.dirs, p.more = noUnit(), nil, []string{"unmounted /data"}
		}, refused, "", "not mounted: /data"},
	})
}

// forge makes store 4 one that only a key in PD locates, with the instance of the topology as the template.
func (p *pruning) forge(change func(*topology.Instance)) {
	in := *p.Inventory.Instance(tikvAddress)
	change(&in)

	p.Removed["4"] = state.RemovedHost{ID: 4, Address: tikvAddress, Instance: &in, BegunOn: "7f3a"}
	p.Inventory = p.parse("tikv_servers: [{host: 10.0.0.1}]")
}

// No directory is removed without proof from the host, and stored state never widens what is removed.
func TestPruneWantsProof(t *testing.T) {
	noProof := func(p *pruning) {
		p.unrecorded()
		p.rotated = true
	}

	try(t, newPruning, (*pruning).prune, []trial[*pruning]{
		{"the log is the proof", func(*pruning) {}, done, pruned, "the log shows its last start as store 4"},
		{"the logs were rotated", func(p *pruning) { p.rotated = true }, done, pruned, "last_tikv.toml"},
		{"all PD members were replaced while the store was down", func(p *pruning) {
			p.owner.PD, p.pds = "10.0.0.9:2379", "10.0.0.9:2379"
		}, done, pruned, "the log shows"},
		{"no proof", noProof, cannotTell, "", "--confirm-dir 10.0.0.4:" + tikvData},
		{"no proof for a rename", func(p *pruning) {
			noProof(p)
			p.Scopes = keepData
		}, cannotTell, "", "--keep-data --confirm-dir"},
		{"a person confirms the directory", func(p *pruning) {
			noProof(p)
			p.Confirmed = []HostDir{{"10.0.0.4", tikvData}}
		}, done, onHost + ", topology", "without proof"},
		{"a person confirms it on another host", func(p *pruning) {
			noProof(p)
			p.Confirmed = []HostDir{{"10.0.0.5", tikvData}}
		}, cannotTell, "", "--confirm-dir"},
		{"the data is of another cluster", func(p *pruning) {
			p.owner.ClusterID++
			p.Confirmed = []HostDir{{"10.0.0.4", tikvData}}
		}, refused, "", "--destroyed"},
		{"the same, and the machine of the store was destroyed", func(p *pruning) {
			p.owner.ClusterID++
			p.Destroyed = true
		}, done, "topology", "stays listed"},

		{"a key locates the store", func(p *pruning) { p.forge(func(*topology.Instance) {}) }, done, onHost + ", records", ""},
		{"a key locates a live store", func(p *pruning) {
			p.forge(func(*topology.Instance) {})
			p.owner.ID = 1
		}, refused, "", "as store 1"},
		{"a key names the unit of a neighbour in the same directory", func(p *pruning) {
			p.forge(func(in *topology.Instance) { in.Unit = "pd-2379.service" })
			p.unit["ExecStart"] = tikvRoot + "/scripts/run_pd.sh"
		}, refused, "", "whose unit"},
		{"a key names the unit of a live store, and the end of the path of its deploy directory", func(p *pruning) {
			p.forge(func(in *topology.Instance) { in.Unit = "tikv-20161.service" })
			p.unit["ExecStart"] = "/live" + tikvRoot + "/scripts/run_tikv.sh"
		}, refused, "", "whose unit"},
		{"a key names a unit, and nothing identifies the store", func(p *pruning) {
			p.forge(func(*topology.Instance) {})
			p.dirs = nil
		}, done, "", "nothing of store 4"},
		{"a key hides the neighbours behind another name of the host", func(p *pruning) {
			p.forge(func(in *topology.Instance) { in.Host, in.ManageHost, in.IgnoreExporter = "alias", "alias", false })
			p.Inventory = p.parse("pd_servers: [{host: 10.0.0.4, data_dir: " + tikvRoot + "/pd}, {host: 10.0.0.1}]")
		}, done, stopping + "delete " + tikvData + ", records", "keep the deploy directory"},
		{"a key hides the status port", func(p *pruning) {
			p.forge(func(in *topology.Instance) { in.StatusAddress, in.Ports = "", nil })
			p.listens = true
		}, cannotTell, "", "still runs"},
		{"the exporters are another cluster's", func(p *pruning) {
			p.Inventory, p.exporterDir = p.parse("tikv_servers: [{host: 10.0.0.4}]"), "/other"
		}, done, pruned, "the exporters stay"},
	})
}

// PD's records stay until the disk of every Tombstone store was seen clean.
func TestPruneKeepsTheRecords(t *testing.T) {
	try(t, newPruning, (*pruning).prune, []trial[*pruning]{
		{"its host is down", (*pruning).down, cannotTell, "", "--skip-unreachable"},
		{"down, and skipped", func(p *pruning) {
			p.down()
			p.SkipUnreachable = true
		}, done, "topology", "stays listed"},
		{"down, and destroyed", func(p *pruning) {
			p.down()
			p.Destroyed = true
		}, done, "topology", "stays listed"},
		{"down, and postponed", func(p *pruning) {
			p.down()
			p.PostponeAll = true
		}, done, "", "could not inspect"},
		{"its disk hangs", func(p *pruning) {
			p.hangs = true
		}, cannotTell, "", "check the disk"},
		{"a refused login is not skipped", func(p *pruning) {
			p.login, p.SkipUnreachable = errors.New("no key"), true
		}, cannotTell, "", "repair the login"},
		{"another machine has its address", func(p *pruning) {
			p.unit, p.dirs, p.started = noUnit(), nil, ""
		}, done, "topology", "nothing of store 4"},
		{"the machine cannot be noted", func(p *pruning) { p.fail["note"] = errLost }, stopped, "", ""},

		{"another store is Tombstone", func(p *pruning) {
			tombstone(&p.stores[6])
		}, done, onHost + ", topology", "store 7"},
		{"it becomes Tombstone meanwhile", func(p *pruning) {
			p.after["stop"] = func() { tombstone(&p.stores[6]) }
		}, done, onHost + ", topology", ""},
		{"its host was seen clean", func(p *pruning) {
			tombstone(&p.stores[6])
			p.Removed["7"] = state.RemovedHost{ID: 7, Clean: true, Since: now}
		}, done, pruned, ""},

		{"a neighbour needs the data directory", func(p *pruning) {
			p.Tenants = []*topology.Topology{
				p.parse("pd_servers: [{host: 10.0.0.4, data_dir: " + tikvData + "/pd}]"),
			}
		}, done, stopping + "delete " + tikvRoot + ", topology", "stays listed"},
		{"a directory was not agreed to", func(p *pruning) {
			p.Scopes = map[string]Scope{"4": {Limited: true, Host: "10.0.0.4:22", Deletions: []string{tikvData}}}
		}, done, stopping + "delete " + tikvData + ", topology", "not on the list"},
		{"the list is of another host", func(p *pruning) {
			p.Scopes = map[string]Scope{"4": {Limited: true, Host: "10.0.0.9:22", Deletions: []string{tikvData}}}
		}, done, stopping + "topology", "not on the list"},
		{"there is no list", func(p *pruning) {
			p.Scopes = map[string]Scope{"4": {Limited: true}}
		}, done, stopping + "topology", "not on the list"},
	})
}

func TestPruneTidiesUp(t *testing.T) {
	try(t, newPruning, (*pruning).prune, []trial[*pruning]{
		{"--keep-data", func(p *pruning) {
			p.Scopes = keepData
		}, done, stopping + "rename " + tikvData + ", rename " + tikvRoot + ", topology, records", ""},
		{"PD would keep evict-leader", func(p *pruning) {
			p.Snap.EvictLeader = []cluster.StoreID{4}
		}, done, onHost + ", unevict, topology, records", ""},
		{"an operator waits for the store", func(p *pruning) {
			p.operators = []cluster.Operator{{RegionID: 7, Steps: []string{"add learner peer 5 on store 4"}}}
		}, done, "cancel, " + pruned, ""},
		{"the processes of exporters are not the store's", func(p *pruning) {
			p.Inventory = p.parse("tikv_servers: [{host: 10.0.0.4}]")
			p.unit["ActiveState"], p.process = "inactive", "tee /deploy/monitor-9100/log/node_exporter.log"
		}, done, "remove, remove, remove, delete " + tikvData + ", delete " + tikvRoot + ", topology, records", ""},
	})
}

// A store whose step fails stays in the topology and in PD, and the next run does the rest.
func TestPruneGoesOn(t *testing.T) {
	for _, at := range []string{"stop", "remove", "delete " + tikvData, "delete " + tikvRoot} {
		p := newPruning(newBench(t))
		p.fail[at] = errLost

		if ended, said := p.prune(); ended != stopped || p.did[len(p.did)-1] != at {
			t.Errorf("%s: %s after %q: %s", at, ended, p.did, said)
		}

		p.fail, p.did = nil, nil

		if ended, said := p.prune(); ended != done || p.unit.exists() || len(p.dirs) > 0 || p.did[len(p.did)-1] != "records" {
			t.Errorf("%s, second run: %s after %q: %s", at, ended, p.did, said)
		}
	}
}

// memory is a record that later runs read.
type memory struct {
	state.Keys
	values map[string][]byte
}

func (m memory) Write(_ context.Context, key string, value []byte) error {
	m.values[key] = value
	return nil
}

func (m memory) List(_ context.Context, prefix string, each func(string, []byte)) error {
	for key, value := range m.values {
		if value != nil && strings.HasPrefix(key, prefix) {
			each(key, value)
		}
	}

	return nil
}

// After an interrupt behind any step, the next run makes the other steps, and no step twice. The host
// has a spare disk, which is no reason to doubt that ebb itself has deleted the data.
func TestPruneIsInterrupted(t *testing.T) {
	for steps := 1; ; steps++ {
		p := newPruning(newBench(t))
		p.Record, p.more = memory{values: map[string][]byte{}}, []string{"disk /dev/sdb"}
		p.after["delete "+tikvRoot] = func() { p.started, p.pds = "", "" }
		p.Select(p.nodes(4))

		plan, err := p.Plan(p.Context())
		if err != nil {
			t.Fatal(err)
		}

		if steps == len(plan.Steps) {
			return
		}

		ctx, interrupt := context.WithCancel(p.Context())
		plan.Steps[steps-1].Text = "the last one"

		_, err = plan.Run(ctx, func(*change.Step) error { return nil }, func(o change.Outcome) {
			if o.Step.Text == "the last one" {
				interrupt()
			}
		})
		interrupt()

		first := p.did
		if slices.Contains(first, "topology") {
			p.Inventory = p.parse("tikv_servers: [{host: 10.0.0.1}]")
		}

		p.did = nil
		p.Removed, _ = state.ReadHosts(p.Context(), p.Record)

		ended, said := p.prune()
		if did := strings.Join(append(first, p.did...), ", "); err == nil || ended != done || did != pruned {
			t.Errorf("after step %d: %v, then %s after %q: %s", steps, err, ended, did, said)
		}
	}
}

// A directory that two stores share goes with the last one, but not while the first has to wait.
func TestPruneSparesPostponedNeighbour(t *testing.T) {
	p := newPruning(newBench(t))
	p.PostponeAll = true
	p.Inventory = p.parse(`tikv_servers:
  - {host: 10.0.0.4}
  - {host: 10.0.0.4, port: 20161, status_port: 20181, data_dir: ` + tikvRoot + `/other}`)

	tombstone(&p.stores[4])
	p.stores[4].Address = "10.0.0.4:20161"
	p.regions[0] = region(1, 1, 2, 5)

	nodes := p.nodes(5, 4)
	nodes[0].Instance = p.Inventory.Instance("10.0.0.4:20161")
	p.Select(nodes)

	plan, err := p.Plan(p.Context())
	if err != nil {
		t.Fatal(err)
	}

	if _, said := p.run(p.Context(), plan); p.did != nil {
		t.Errorf("did %q: %s", p.did, said)
	}
}

// A connection that breaks while the hosts are tried out is no reason not to begin a night.
func TestPreviewOutlastsALostAnswer(t *testing.T) {
	p := newPruning(newBench(t))
	p.LogIn = func(context.Context, string, bool) (Host, error) { return mute{}, nil }
	p.Select(p.nodes(4))

	if silent, err := p.Preview(p.Context(), new(change.Plan), 0); len(silent) != 1 || err != nil {
		t.Errorf("silent: %q, %v", silent, err)
	}
}

type mute struct{}

func (mute) Run(context.Context, Command) (string, error) { return "", sshexec.ErrNoAnswer }
