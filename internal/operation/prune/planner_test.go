package prune

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/statusapi"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/testing/clustertest"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// fixture is a bench on which store 4 is Tombstone and has no peers.
type fixture struct {
	*hosttest.Bench
	planner
	status *statusapi.StoreStatus
	// statusErr is returned while status is nil.
	statusErr error
}

func newFixture(b *hosttest.Bench) *fixture {
	p := &fixture{Bench: b, statusErr: syscall.ECONNREFUSED}
	p.Scopes = map[string]deletionScope{"4": {IsUnlimited: true}, hosttest.TiKVAddress: {IsUnlimited: true}}
	p.Cluster = b.Input
	p.Status = func(context.Context, host.Runner, string) (*statusapi.StoreStatus, error) {
		if p.status == nil {
			return nil, p.statusErr
		}

		return p.status, nil
	}

	b.Regions = []cluster.Region{clustertest.Region(1, 1, 2, 3), clustertest.Region(2, 1, 2, 3), clustertest.Region(3, 1, 2, 3)}
	clustertest.Tombstone(b.Store)

	return p
}

func (p *fixture) inspectAndPlan() (*change.Plan, error) {
	if err := p.Inspect(p.Context()); err != nil {
		return nil, err
	}

	p.Decide()

	return p.Plan(), nil
}

func (p *fixture) prune() (outcome, output string) {
	p.Teardowns = nil
	p.Select(p.NodesOf(4))

	plan, err := p.inspectAndPlan()
	if err != nil || p.Changes != nil {
		p.Fatalf("the plan has done %q: %v", p.Changes, err)
	}

	outcome, output = p.Execute(p.Context(), plan)

	return outcome, fmt.Sprintln(output, "after", p.Clock.Sub(clustertest.Now))
}

var keepData = map[string]deletionScope{"4": {KeepData: true, IsUnlimited: true}, hosttest.TiKVAddress: {KeepData: true, IsUnlimited: true}}

// reuseAddress gives the address of store 4 to another one.
func (p *fixture) reuseAddress() { p.AllStores[6].Address = hosttest.TiKVAddress }

// dropStoreRecord removes PD's record of store 4.
func (p *fixture) dropStoreRecord() { p.AllStores[3] = clustertest.TiKV(8) }

const (
	stopping = "stop, remove, "
	onHost   = stopping + "delete " + hosttest.TiKVData + ", delete " + hosttest.TiKVRoot
	pruned   = onHost + ", topology, records"
)

// Nothing is deleted until PD, the Regions and the process all confirm that the store is drained.
func TestPruneWantsTheStoreDrained(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"all is well", func(*fixture) {}, done, pruned, "after 0s"},
		{"still Offline", func(p *fixture) { clustertest.Offline(p.Store) }, refused, "", "ebb watch prod"},
		{"a no is not waited out before the question", func(p *fixture) {
			p.PostponeAll, p.status = true, &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
		}, refused, "", "70 Regions"},
		{"a Region names it", func(p *fixture) {
			p.Regions[0] = clustertest.Region(1, 1, 2, 4)
		}, refused, "", "still has a peer"},
		{"PD counts a peer", func(p *fixture) { p.PeerCounts[4] = 1 }, refused, "", "during this check"},
		{"a peer comes after the plan", func(p *fixture) {
			p.AfterApproval = func() { p.PeerCounts[4] = 1 }
		}, stopped, "", "drained"},
		{"PD has an old count in its record", func(p *fixture) {
			p.Store.RegionCount = 1
		}, done, pruned, ""},
		{"PD knows no Region", func(p *fixture) { p.Regions = nil }, inconclusive, "", "cache may be empty"},
		{"PD lacks some Regions", func(p *fixture) {
			p.Errors["gap"] = clustertest.ErrLost
		}, inconclusive, "", "could not count"},

		{"Tombstone a moment ago", func(p *fixture) {
			p.Store.LastHeartbeat = clustertest.Now.Add(-4 * time.Second)
		}, done, pruned, "after 10s"},
		{"it goes on sending heartbeats", func(p *fixture) {
			p.Store.LastHeartbeat = clustertest.Now
			p.Events[10*time.Second] = func() { p.Store.LastHeartbeat = p.Clock }
		}, refused, "", "received a heartbeat"},

		{"PD's leader is new", func(p *fixture) { p.Leaderless = []int{3, 1, 0} }, done, pruned, "after 2m10s"},
		{"a Region has no leader for good", func(p *fixture) {
			p.Leaderless = []int{1}
		}, done, pruned, "after 1m5s"},
		{"PD's leader changes again", func(p *fixture) {
			p.Leaderless = []int{1, 3}
		}, inconclusive, "", "may have just changed"},
		{"it changes after the plan", func(p *fixture) { p.Leaderless = []int{0, 3} }, stopped, "", "may have just changed"},

		{"its process holds Regions", func(p *fixture) {
			p.status = &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
		}, refused, "", "70 Regions"},
		{"its metrics lag behind", func(p *fixture) {
			p.status = &statusapi.StoreStatus{Regions: 1, DataDir: hosttest.TiKVData}
			p.Events[8*time.Second] = func() { p.status = &statusapi.StoreStatus{DataDir: hosttest.TiKVData} }
		}, done, pruned, "after 8s"},
		{"its process holds a Region, and then stops responding", func(p *fixture) {
			p.status = &statusapi.StoreStatus{Regions: 1, DataDir: hosttest.TiKVData}
			p.Events[8*time.Second] = func() { p.status = nil }
		}, refused, "", "still holds 1 Region"},
		{"it runs, and its status port is silent", func(p *fixture) {
			p.Listens = true
		}, inconclusive, "", "is still running"},

		{"PD has no record", (*fixture).dropStoreRecord, done, onHost + ", topology", ""},
		{"no record, and a peer on an unknown store", func(p *fixture) {
			p.dropStoreRecord()
			p.PeerCounts[4] = 1
		}, refused, "", "also unknown to PD"},
		{"no record, and the stores cannot be read", func(p *fixture) {
			p.dropStoreRecord()
			p.PeerCounts[1], p.Leaderless, p.StoresErr = 3, []int{1, 0}, clustertest.ErrLost
		}, inconclusive, "", "could not count"},
	})
}

// Nothing is deleted that may belong to another store, instance or cluster.
func TestPruneWantsItsOwn(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"the unit runs something else", func(p *fixture) {
			p.Unit["ExecStart"] = "/other"
		}, refused, "", "owns the unit"},
		{"the unit runs a store in a directory with the same suffix", func(p *fixture) {
			p.Unit["ExecStart"] = "/other" + hosttest.TiKVRoot + "/scripts/run_tikv.sh"
		}, refused, "", "owns the unit"},
		{"the unit runs a store in a subdirectory", func(p *fixture) {
			p.Unit["ExecStart"] = hosttest.TiKVRoot + "/other/scripts/run_tikv.sh"
		}, refused, "", "owns the unit"},
		{"the unit file is elsewhere", func(p *fixture) {
			p.Unit["FragmentPath"] = "/lib/x"
		}, refused, "", "owns the unit"},
		{"a stray process", func(p *fixture) {
			p.Unit["ActiveState"], p.Process = "inactive", hosttest.TiKVData
		}, refused, "", "a process is using"},
		{"a stray listener", func(p *fixture) {
			p.Unit["ActiveState"], p.Listens = "inactive", true
		}, refused, "", "a process is listening"},
		{"a process survives the stop", func(p *fixture) {
			p.Process = hosttest.TiKVData
		}, stopped, "stop", "process 42"},
		{"another process has its status port", func(p *fixture) {
			p.status = &statusapi.StoreStatus{DataDir: "/data/tikv-20161"}
		}, refused, "", "not one of its directories"},

		{"a link", func(p *fixture) { p.Links[hosttest.TiKVData] = "/home/x" }, refused, "", "symbolic link"},
		{"a read-only disk inside the deploy directory", func(p *fixture) {
			p.ExtraLines = []string{"mount " + hosttest.TiKVRoot + "/log", "access ro " + hosttest.TiKVRoot + "/log"}
		}, refused, "", "read-only"},
		{"a mount below", func(p *fixture) {
			p.ExtraLines = []string{"mount " + hosttest.TiKVData + "/raft"}
		}, refused, "", "unmount"},
		{"the files of a mount point are moved", func(p *fixture) {
			p.Scopes, p.ExtraLines = keepData, []string{"mount " + hosttest.TiKVData}
		}, done, strings.ReplaceAll(pruned, "delete", "rename"), ""},
		{"the link of a neighbour leads into it", func(p *fixture) {
			p.Cluster.Tenants = []*topology.Topology{p.ParseTopology("pd_servers: [{host: 10.0.0.4}]")}
			p.Links["/data/pd-2379"] = hosttest.TiKVData + "/db"
		}, refused, "", "a remaining instance"},
		{"the other clusters are not known", func(p *fixture) {
			p.Cluster.TenantsErr = clustertest.ErrLost
		}, refused, "", "correct that topology"},

		{"another store is started there", func(p *fixture) {
			p.StartAddress = p.AllStores[2].Address
		}, refused, "", "store 3"},
		{"a new store comes after the plan", func(p *fixture) {
			p.AfterApproval = p.reuseAddress
		}, stopped, "", "now use"},
		{"a new store comes while it deletes", func(p *fixture) {
			p.After["delete "+hosttest.TiKVRoot] = p.reuseAddress
		}, done, onHost + ", records", ""},
		{"it is of another cluster by now", func(p *fixture) {
			p.PDs = "10.9.0.1:2379"
		}, refused, "", "a PD that"},
		{"its data is older than the cluster", func(p *fixture) {
			p.dropStoreRecord()
			p.Cluster.Snap.Members.ClusterID, p.LogsRotated = uint64(clustertest.Now.Unix())<<32, true
		}, refused, "", "belongs to another cluster"},
		{"its data is newer than its last heartbeat", func(p *fixture) {
			p.DataAge = 3540 * time.Second
		}, refused, "", "belongs to another store"},
		{"it has lived for a second only", func(p *fixture) {
			p.DataAge = 3599 * time.Second
		}, done, pruned, ""},

		{"its disk is not mounted", func(p *fixture) {
			p.Dirs[hosttest.TiKVData], p.ExtraLines = 0, []string{"unmounted /data"}
		}, refused, "", "mount the disk"},
		{"its disk was wiped", func(p *fixture) { p.Dirs[hosttest.TiKVData] = 0 }, done, pruned, ""},
		{"the same after a new installation", func(p *fixture) {
			p.Unit, p.Dirs, p.ExtraLines = hosttest.NoUnit(), nil, []string{"disk /dev/sdb"}
		}, refused, "", "/dev/sdb"},
		{"the same after a run that was cut off", func(p *fixture) {
			p.Cluster.Removed["4"] = state.RemovedHost{ID: 4, StartedOn: "7f3a"}
			p.Unit, p.Dirs, p.ExtraLines = hosttest.NoUnit(), nil, []string{"unmounted /data"}
		}, refused, "", "not mounted: /data"},
	})
}

// forgeHostRecord removes store 4 from the topology, and stores a modified copy of its instance as a host record.
func (p *fixture) forgeHostRecord(change func(*topology.Instance)) {
	in := *p.Cluster.Topology.Instance(hosttest.TiKVAddress)
	change(&in)

	p.Cluster.Removed["4"] = state.RemovedHost{ID: 4, Address: hosttest.TiKVAddress, Instance: &in, StartedOn: "7f3a"}
	p.Cluster.Topology = p.ParseTopology("tikv_servers: [{host: 10.0.0.1}]")
}

// No directory is removed without proof from the host, and stored state never widens what is removed.
func TestPruneWantsProof(t *testing.T) {
	noProof := func(p *fixture) {
		p.dropStoreRecord()
		p.LogsRotated = true
	}

	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"the log is the proof", func(*fixture) {}, done, pruned, "the log shows its last start as store 4"},
		{"the logs were rotated", func(p *fixture) { p.LogsRotated = true }, done, pruned, "last_tikv.toml"},
		{"all PD members were replaced while the store was down", func(p *fixture) {
			p.Owner.PD, p.PDs = "10.0.0.9:2379", "10.0.0.9:2379"
		}, done, pruned, "the log shows"},
		{"no proof", noProof, inconclusive, "", "--confirm-dir 10.0.0.4:" + hosttest.TiKVData},
		{"no proof for a rename", func(p *fixture) {
			noProof(p)
			p.Scopes, p.KeepData = keepData, true
		}, inconclusive, "", "--keep-data --confirm-dir"},
		{"a person confirms the directory", func(p *fixture) {
			noProof(p)
			p.Confirmed = []HostDir{{"10.0.0.4", hosttest.TiKVData}}
		}, done, onHost + ", topology", "without proof"},
		{"a person confirms it on another host", func(p *fixture) {
			noProof(p)
			p.Confirmed = []HostDir{{"10.0.0.5", hosttest.TiKVData}}
		}, inconclusive, "", "--confirm-dir"},
		{"the data is of another cluster", func(p *fixture) {
			p.Owner.ClusterID++
			p.Confirmed = []HostDir{{"10.0.0.4", hosttest.TiKVData}}
		}, refused, "", "--cleanup=never"},
		{"the same, and no deletion was approved", func(p *fixture) {
			p.Owner.ClusterID++
			p.Scopes = map[string]deletionScope{"4": {}}
		}, refused, "", "does not belong to this store"},
		{"the same, and the machine of the store was destroyed", func(p *fixture) {
			p.Owner.ClusterID++
			p.Cleanup = job.CleanupNever
		}, done, "topology", "stays listed"},
		{"that needs approval", func(p *fixture) {
			p.Owner.ClusterID++
			p.Cleanup = job.CleanupNever
		}, done, "topology", "warning host no files of store 4"},
		{"the data is replaced after the plan", func(p *fixture) {
			p.AfterApproval = func() { p.Owner.ClusterID++ }
		}, stopped, "", hosttest.TiKVData + " on 10.0.0.4:22 has changed"},
		{"another store is deployed after the plan", func(p *fixture) {
			p.AfterApproval = func() { p.StartAddress = "10.0.0.4:20161" }
		}, stopped, "", "the machine or its deployment"},

		{"a key locates the store", func(p *fixture) { p.forgeHostRecord(func(*topology.Instance) {}) }, done, onHost + ", records", ""},
		{"a key locates a live store", func(p *fixture) {
			p.forgeHostRecord(func(*topology.Instance) {})
			p.Owner.ID = 1
		}, refused, "", "as store 1"},
		{"a key names the unit of a neighbour in the same directory", func(p *fixture) {
			p.forgeHostRecord(func(in *topology.Instance) { in.Unit = "pd-2379.service" })
			p.Unit["ExecStart"] = hosttest.TiKVRoot + "/scripts/run_pd.sh"
		}, refused, "", "owns the unit"},
		{"a key names the unit of a live store, and the end of the path of its deploy directory", func(p *fixture) {
			p.forgeHostRecord(func(in *topology.Instance) { in.Unit = "tikv-20161.service" })
			p.Unit["ExecStart"] = "/live" + hosttest.TiKVRoot + "/scripts/run_tikv.sh"
		}, refused, "", "owns the unit"},
		{"a key names a unit, and nothing identifies the store", func(p *fixture) {
			p.forgeHostRecord(func(*topology.Instance) {})
			p.Dirs = nil
		}, refused, "", "no files of store 4"},
		{"a key hides the neighbours behind another name of the host", func(p *fixture) {
			p.forgeHostRecord(func(in *topology.Instance) { in.Host, in.ManageHost, in.IgnoreExporter = "alias", "alias", false })
			p.Cluster.Topology = p.ParseTopology("pd_servers: [{host: 10.0.0.4, data_dir: " + hosttest.TiKVRoot + "/pd}, {host: 10.0.0.1}]")
		}, done, stopping + "delete " + hosttest.TiKVData + ", records", "keep the deploy directory"},
		{"a key hides the status port", func(p *fixture) {
			p.forgeHostRecord(func(in *topology.Instance) { in.StatusAddress, in.Ports = "", nil })
			p.Listens = true
		}, inconclusive, "", "is still running"},
		{"the exporters are another cluster's", func(p *fixture) {
			p.Cluster.Topology, p.ExporterDir = p.ParseTopology("tikv_servers: [{host: 10.0.0.4}]"), "/other"
		}, done, pruned, "warning paths the exporters will remain"},
	})
}

// PD's records stay until the host of every Tombstone store was verified clean.
func TestPruneKeepsTheRecords(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"its host is down", (*fixture).PowerOff, inconclusive, "", "--cleanup=later"},
		{"down, and skipped", func(p *fixture) {
			p.PowerOff()
			p.Cleanup = job.CleanupLater
		}, done, "topology", "stays listed"},
		{"down, and destroyed", func(p *fixture) {
			p.PowerOff()
			p.Cleanup = job.CleanupNever
		}, done, "topology", "stays listed"},
		{"a destroyed machine needs approval", func(p *fixture) {
			p.PowerOff()
			p.Cleanup = job.CleanupNever
		}, done, "topology", "warning host no files of"},
		{"down, and postponed", func(p *fixture) {
			p.PowerOff()
			p.PostponeAll = true
		}, done, "", "could not inspect"},
		{"its disk hangs", func(p *fixture) {
			p.DiskHangs = true
		}, inconclusive, "", "check the disk"},
		{"a refused login is left for later", func(p *fixture) {
			p.LoginErr, p.Cleanup = errors.New("no key"), job.CleanupLater
		}, done, "topology", "fix the SSH login"},
		{"another machine has its address", func(p *fixture) {
			p.Unit, p.Dirs, p.StartAddress = hosttest.NoUnit(), nil, ""
		}, refused, "", "no files of store 4"},
		{"the machine cannot be noted", func(p *fixture) { p.Errors["note"] = clustertest.ErrLost }, stopped, "", ""},

		{"another store is Tombstone", func(p *fixture) {
			clustertest.Tombstone(&p.AllStores[6])
		}, done, onHost + ", topology", "store 7"},
		{"it becomes Tombstone meanwhile", func(p *fixture) {
			p.After["stop"] = func() { clustertest.Tombstone(&p.AllStores[6]) }
		}, done, onHost + ", topology", ""},
		{"its host was seen clean", func(p *fixture) {
			clustertest.Tombstone(&p.AllStores[6])
			p.Cluster.Removed["7"] = state.RemovedHost{ID: 7, Clean: true, Since: clustertest.Now}
		}, done, pruned, ""},

		{"a neighbour needs the data directory", func(p *fixture) {
			p.Cluster.Tenants = []*topology.Topology{
				p.ParseTopology("pd_servers: [{host: 10.0.0.4, data_dir: " + hosttest.TiKVData + "/pd}]"),
			}
		}, refused, "", "its data would remain"},
		{"a directory was not agreed to", func(p *fixture) {
			p.Scopes = map[string]deletionScope{"4": {Host: "10.0.0.4:22", Deletions: []string{hosttest.TiKVData}}}
		}, done, stopping + "delete " + hosttest.TiKVData + ", topology",
			"warning paths " + hosttest.TiKVRoot + " will remain on 10.0.0.4: its deletion was not approved"},
		{"the list is of another host", func(p *fixture) {
			p.Scopes = map[string]deletionScope{"4": {Host: "10.0.0.9:22", Deletions: []string{hosttest.TiKVData}}}
		}, done, stopping + "topology", "deletion was not approved"},
		{"there is no list", func(p *fixture) {
			p.Scopes = map[string]deletionScope{"4": {}}
		}, done, stopping + "topology", "deletion was not approved"},
	})
}

func TestPruneTidiesUp(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"--keep-data", func(p *fixture) {
			p.Scopes = keepData
		}, done, stopping + "rename " + hosttest.TiKVData + ", rename " + hosttest.TiKVRoot + ", topology, records", ""},
		{"PD would keep evict-leader", func(p *fixture) {
			p.Cluster.Snap.EvictLeader = []cluster.StoreID{4}
		}, done, onHost + ", unevict, topology, records", ""},
		{"an operator waits for the store", func(p *fixture) {
			p.RunningOperators = []cluster.Operator{{RegionID: 7, Steps: []string{"add learner peer 5 on store 4"}}}
		}, done, "cancel, " + pruned, ""},
		{"the processes of exporters are not the store's", func(p *fixture) {
			p.Cluster.Topology = p.ParseTopology("tikv_servers: [{host: 10.0.0.4}]")
			p.Unit["ActiveState"], p.Process = "inactive", "tee /deploy/monitor-9100/log/node_exporter.log"
		}, done, "remove, remove, remove, delete " + hosttest.TiKVData + ", delete " + hosttest.TiKVRoot + ", topology, records", ""},
	})
}

// A store whose step fails stays in the topology and in PD, and the next run completes the teardown.
func TestPruneResumesAfterFailure(t *testing.T) {
	for _, at := range []string{"stop", "remove", "delete " + hosttest.TiKVData, "delete " + hosttest.TiKVRoot} {
		p := newFixture(hosttest.NewBench(t))
		p.Errors[at] = clustertest.ErrLost

		if outcome, output := p.prune(); outcome != stopped || p.Changes[len(p.Changes)-1] != at {
			t.Errorf("%s: %s after %q: %s", at, outcome, p.Changes, output)
		}

		p.Errors, p.Changes = nil, nil

		if outcome, output := p.prune(); outcome != done || p.Unit.Exists() || len(p.Dirs) > 0 || p.Changes[len(p.Changes)-1] != "records" {
			t.Errorf("%s, second run: %s after %q: %s", at, outcome, p.Changes, output)
		}
	}
}

// memoryKeys is a state storage that persists between the runs of a test.
type memoryKeys struct {
	state.Keys
	values map[string][]byte
}

func (m memoryKeys) Write(_ context.Context, key string, value []byte) error {
	m.values[key] = value
	return nil
}

func (m memoryKeys) List(_ context.Context, prefix string, each func(string, []byte)) error {
	for key, value := range m.values {
		if value != nil && strings.HasPrefix(key, prefix) {
			each(key, value)
		}
	}

	return nil
}

// After an interrupt at any step, the next run performs exactly the remaining steps. The host's spare disk
// must not be mistaken for missing data.
func TestPruneIsInterrupted(t *testing.T) {
	for steps := 1; ; steps++ {
		p := newFixture(hosttest.NewBench(t))
		p.Cluster.State, p.ExtraLines = memoryKeys{values: map[string][]byte{}}, []string{"disk /dev/sdb"}
		p.After["delete "+hosttest.TiKVRoot] = func() { p.StartAddress, p.PDs = "", "" }
		p.Select(p.NodesOf(4))

		plan, err := p.inspectAndPlan()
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

		first := p.Changes
		if slices.Contains(first, "topology") {
			p.Cluster.Topology = p.ParseTopology("tikv_servers: [{host: 10.0.0.1}]")
		}

		p.Changes = nil
		p.Cluster.Removed, _ = state.ReadHosts(p.Context(), p.Cluster.State)

		outcome, output := p.prune()
		if did := strings.Join(append(first, p.Changes...), ", "); err == nil || outcome != done || did != pruned {
			t.Errorf("after step %d: %v, then %s after %q: %s", steps, err, outcome, did, output)
		}
	}
}

// A shared directory is not removed while one of its stores is postponed.
func TestPruneSparesPostponedNeighbour(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	p.PostponeAll = true
	p.Cluster.Topology = p.ParseTopology(`tikv_servers:
  - {host: 10.0.0.4}
  - {host: 10.0.0.4, port: 20161, status_port: 20181, data_dir: ` + hosttest.TiKVRoot + `/other}`)

	clustertest.Tombstone(&p.AllStores[4])
	p.AllStores[4].Address = "10.0.0.4:20161"
	p.Regions[0] = clustertest.Region(1, 1, 2, 5)

	nodes := p.NodesOf(5, 4)
	nodes[0].Instance = p.Cluster.Topology.Instance("10.0.0.4:20161")
	p.Select(nodes)

	plan, err := p.inspectAndPlan()
	if err != nil {
		t.Fatal(err)
	}

	if _, output := p.Execute(p.Context(), plan); p.Changes != nil {
		t.Errorf("did %q: %s", p.Changes, output)
	}
}

// A connection that breaks during the preview does not prevent an unattended run.
func TestPreviewToleratesLostResponse(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	p.Cluster.LogIn = func(context.Context, string, bool) (host.Runner, error) { return unresponsiveHost{}, nil }
	p.Select(p.NodesOf(4))

	if found := p.Preview(p.Context(), true); len(found) != 1 || found[0].Result != finding.Warning {
		t.Errorf("want one warning, got %s", p.Describe(found))
	}
}

type unresponsiveHost struct{}

func (unresponsiveHost) Run(context.Context, sshexec.Cmd) (string, error) {
	return "", sshexec.ErrNoResponse
}

// The data directories of a store outside the topology are read from tiup's scripts.
func TestFindInstance(t *testing.T) {
	h, deploy := hosttest.NewLocal(t, ""), t.TempDir()
	h.WriteFile(deploy+"/scripts/run_tikv.sh", "exec bin/tikv-server --data-dir \"/data/kv\"\n")
	h.WriteFile(deploy+"/conf/tiflash.toml", "[storage.main]\ndir = [\"/data/a\", \"/data/b\"]\n")
	h.WriteFile(h.Bin+"/.config/systemd/user/kv-1.service", "ExecStart="+deploy+"/scripts/run_tikv.sh")

	td := teardown{Deployment: *hosttest.DeployedIn(), planner: new(planner)}
	td.Instance.DeployDir = deploy

	if err := td.findInstance(t.Context(), h); fmt.Sprint(td.Instance.Unit, td.Instance.DataDirs) != "kv-1.service[/data/kv /data/a /data/b]" {
		t.Errorf("%s, %q, %v", td.Instance.Unit, td.Instance.DataDirs, err)
	}
}

func TestPruneRefusesDoubtfulIdentity(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{"no record, and the process holds Regions", func(p *fixture) {
			p.dropStoreRecord()
			p.status = &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
		}, refused, "", "PD has no store at this address"},
		{"Tombstone too early", func(p *fixture) {
			p.Regions[0] = clustertest.Region(1, 1, 2, 4)
		}, refused, "", "PD reports store 4"},
		{"a new node of the topology has its unit", func(p *fixture) {
			p.forgeHostRecord(func(*topology.Instance) {})
			p.Cluster.Tenants = []*topology.Topology{p.ParseTopology("tikv_servers: [{host: 10.0.0.4}]")}
		}, refused, "", "has replaced it"},
	})
}

func TestPruneRefusesTwoRecordsAtOneAddress(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	nodes := p.NodesOf(4)
	nodes[0].Candidates = []cluster.Store{clustertest.TiKV(9, clustertest.Tombstone)}
	p.Select(nodes)

	plan, err := p.inspectAndPlan()
	if err != nil {
		t.Fatal(err)
	}

	clustertest.ExpectFinding(t, plan.Findings, finding.Problem, "PD also has store 9 at its address")
}

func TestPruneRefusesPeerOnStoreWithoutRecord(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	nodes := p.NodesOf(4)
	nodes[0].Store = new(*nodes[0].Store)

	p.dropStoreRecord()
	p.Cluster.Snap.Stores, p.Regions[0] = p.AllStores, clustertest.Region(1, 1, 2, 4)
	p.Select(nodes)

	plan, err := p.inspectAndPlan()
	if err != nil {
		t.Fatal(err)
	}

	clustertest.ExpectFinding(t, plan.Findings, finding.Problem, "a peer on store 4, which is unknown to PD")
}
