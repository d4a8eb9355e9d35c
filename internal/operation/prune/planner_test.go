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
		{
			name:    "the store is drained",
			setup:   func(*fixture) {},
			outcome: done,
			changes: pruned,
			output:  "after 0s",
		},
		{
			name:    "still Offline",
			setup:   func(p *fixture) { clustertest.Offline(p.Store) },
			outcome: refused,
			output:  "ebb watch prod",
		},
		{
			name: "a refusal before the approval is not postponed",
			setup: func(p *fixture) {
				p.PostponeAll, p.status = true, &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
			},
			outcome: refused,
			output:  "70 Regions",
		},
		{
			name: "a Region has a peer on it",
			setup: func(p *fixture) {
				p.Regions[0] = clustertest.Region(1, 1, 2, 4)
			},
			outcome: refused,
			output:  "still has a peer",
		},
		{
			name:    "PD counts a peer",
			setup:   func(p *fixture) { p.PeerCounts[4] = 1 },
			outcome: refused,
			output:  "during this check",
		},
		{
			name: "a peer comes after the plan",
			setup: func(p *fixture) {
				p.AfterApproval = func() { p.PeerCounts[4] = 1 }
			},
			outcome: stopped,
			output:  "drained",
		},
		{
			name: "PD has an old count in its record",
			setup: func(p *fixture) {
				p.Store.RegionCount = 1
			},
			outcome: done,
			changes: pruned,
		},
		{
			name:    "PD knows no Region",
			setup:   func(p *fixture) { p.Regions = nil },
			outcome: inconclusive,
			output:  "cache may be empty",
		},
		{
			name: "PD lacks some Regions",
			setup: func(p *fixture) {
				p.Errors["gap"] = clustertest.ErrLost
			},
			outcome: inconclusive,
			output:  "could not count",
		},

		{
			name: "Tombstone a moment ago",
			setup: func(p *fixture) {
				p.Store.LastHeartbeat = clustertest.Now.Add(-4 * time.Second)
			},
			outcome: done,
			changes: pruned,
			output:  "after 10s",
		},
		{
			name: "it still sends heartbeats",
			setup: func(p *fixture) {
				p.Store.LastHeartbeat = clustertest.Now
				p.Events[10*time.Second] = func() { p.Store.LastHeartbeat = p.Clock }
			},
			outcome: refused,
			output:  "received a heartbeat",
		},

		{
			name:    "PD's leader is new",
			setup:   func(p *fixture) { p.Leaderless = []int{3, 1, 0} },
			outcome: done,
			changes: pruned,
			output:  "after 2m10s",
		},
		{
			name: "a Region stays without a leader",
			setup: func(p *fixture) {
				p.Leaderless = []int{1}
			},
			outcome: done,
			changes: pruned,
			output:  "after 1m5s",
		},
		{
			name: "PD's leader changes again",
			setup: func(p *fixture) {
				p.Leaderless = []int{1, 3}
			},
			outcome: inconclusive,
			output:  "may have just changed",
		},
		{
			name:    "PD's leader changes after the plan",
			setup:   func(p *fixture) { p.Leaderless = []int{0, 3} },
			outcome: stopped,
			output:  "may have just changed",
		},

		{
			name: "its process holds Regions",
			setup: func(p *fixture) {
				p.status = &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
			},
			outcome: refused,
			output:  "70 Regions",
		},
		{
			name: "its metrics lag behind",
			setup: func(p *fixture) {
				p.status = &statusapi.StoreStatus{Regions: 1, DataDir: hosttest.TiKVData}
				p.Events[8*time.Second] = func() { p.status = &statusapi.StoreStatus{DataDir: hosttest.TiKVData} }
			},
			outcome: done,
			changes: pruned,
			output:  "after 8s",
		},
		{
			name: "its process holds a Region, and then stops responding",
			setup: func(p *fixture) {
				p.status = &statusapi.StoreStatus{Regions: 1, DataDir: hosttest.TiKVData}
				p.Events[8*time.Second] = func() { p.status = nil }
			},
			outcome: refused,
			output:  "still holds 1 Region",
		},
		{
			name: "it runs, and its status port is silent",
			setup: func(p *fixture) {
				p.Listens = true
			},
			outcome: inconclusive,
			output:  "is still running",
		},

		{
			name:    "PD has no record",
			setup:   (*fixture).dropStoreRecord,
			outcome: done,
			changes: onHost + ", topology",
		},
		{
			name: "no record, and a peer on an unknown store",
			setup: func(p *fixture) {
				p.dropStoreRecord()
				p.PeerCounts[4] = 1
			},
			outcome: refused,
			output:  "also unknown to PD",
		},
		{
			name: "no record, and the stores cannot be read",
			setup: func(p *fixture) {
				p.dropStoreRecord()
				p.PeerCounts[1], p.Leaderless, p.StoresErr = 3, []int{1, 0}, clustertest.ErrLost
			},
			outcome: inconclusive,
			output:  "could not count",
		},
	})
}

// Nothing is deleted that may belong to another store, instance or cluster.
func TestPruneWantsItsOwn(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{
			name: "the unit runs something else",
			setup: func(p *fixture) {
				p.Unit["ExecStart"] = "/other"
			},
			outcome: refused,
			output:  "owns the unit",
		},
		{
			name: "the unit runs a store in a directory with the same suffix",
			setup: func(p *fixture) {
				p.Unit["ExecStart"] = "/other" + hosttest.TiKVRoot + "/scripts/run_tikv.sh"
			},
			outcome: refused,
			output:  "owns the unit",
		},
		{
			name: "the unit runs a store in a subdirectory",
			setup: func(p *fixture) {
				p.Unit["ExecStart"] = hosttest.TiKVRoot + "/other/scripts/run_tikv.sh"
			},
			outcome: refused,
			output:  "owns the unit",
		},
		{
			name: "the unit file is elsewhere",
			setup: func(p *fixture) {
				p.Unit["FragmentPath"] = "/lib/x"
			},
			outcome: refused,
			output:  "owns the unit",
		},
		{
			name: "a stray process",
			setup: func(p *fixture) {
				p.Unit["ActiveState"], p.Process = "inactive", hosttest.TiKVData
			},
			outcome: refused,
			output:  "a process is using",
		},
		{
			name: "a stray listener",
			setup: func(p *fixture) {
				p.Unit["ActiveState"], p.Listens = "inactive", true
			},
			outcome: refused,
			output:  "a process is listening",
		},
		{
			name: "a process survives the stop",
			setup: func(p *fixture) {
				p.Process = hosttest.TiKVData
			},
			outcome: stopped,
			changes: "stop",
			output:  "process 42",
		},
		{
			name: "another process has its status port",
			setup: func(p *fixture) {
				p.status = &statusapi.StoreStatus{DataDir: "/data/tikv-20161"}
			},
			outcome: refused,
			output:  "not one of its directories",
		},

		{
			name:    "a link",
			setup:   func(p *fixture) { p.Links[hosttest.TiKVData] = "/home/x" },
			outcome: refused,
			output:  "symbolic link",
		},
		{
			name: "a read-only disk inside the deploy directory",
			setup: func(p *fixture) {
				p.ExtraLines = []string{"mount " + hosttest.TiKVRoot + "/log", "access ro " + hosttest.TiKVRoot + "/log"}
			},
			outcome: refused,
			output:  "read-only",
		},
		{
			name: "a mount below",
			setup: func(p *fixture) {
				p.ExtraLines = []string{"mount " + hosttest.TiKVData + "/raft"}
			},
			outcome: refused,
			output:  "unmount",
		},
		{
			name: "the files of a mount point are moved",
			setup: func(p *fixture) {
				p.Scopes, p.ExtraLines = keepData, []string{"mount " + hosttest.TiKVData}
			},
			outcome: done,
			changes: strings.ReplaceAll(pruned, "delete", "rename"),
		},
		{
			name: "the link of a neighbour leads into it",
			setup: func(p *fixture) {
				p.Cluster.Tenants = []*topology.Topology{p.ParseTopology("pd_servers: [{host: 10.0.0.4}]")}
				p.Links["/data/pd-2379"] = hosttest.TiKVData + "/db"
			},
			outcome: refused,
			output:  "a remaining instance",
		},
		{
			name: "the other clusters are not known",
			setup: func(p *fixture) {
				p.Cluster.TenantsErr = clustertest.ErrLost
			},
			outcome: refused,
			output:  "correct that topology",
		},

		{
			name: "another store is started there",
			setup: func(p *fixture) {
				p.StartAddress = p.AllStores[2].Address
			},
			outcome: refused,
			output:  "store 3",
		},
		{
			name: "a new store comes after the plan",
			setup: func(p *fixture) {
				p.AfterApproval = p.reuseAddress
			},
			outcome: stopped,
			output:  "now use",
		},
		{
			name: "a new store comes while it deletes",
			setup: func(p *fixture) {
				p.After["delete "+hosttest.TiKVRoot] = p.reuseAddress
			},
			outcome: done,
			changes: onHost + ", records",
		},
		{
			name: "the deployment now belongs to another cluster",
			setup: func(p *fixture) {
				p.PDs = "10.9.0.1:2379"
			},
			outcome: refused,
			output:  "a PD that",
		},
		{
			name: "its data is older than the cluster",
			setup: func(p *fixture) {
				p.dropStoreRecord()
				p.Cluster.Snap.Members.ClusterID, p.LogsRotated = uint64(clustertest.Now.Unix())<<32, true
			},
			outcome: refused,
			output:  "belongs to another cluster",
		},
		{
			name: "its data is newer than its last heartbeat",
			setup: func(p *fixture) {
				p.DataAge = 3540 * time.Second
			},
			outcome: refused,
			output:  "belongs to another store",
		},
		{
			name: "it has lived for a second only",
			setup: func(p *fixture) {
				p.DataAge = 3599 * time.Second
			},
			outcome: done,
			changes: pruned,
		},

		{
			name: "its disk is not mounted",
			setup: func(p *fixture) {
				p.Dirs[hosttest.TiKVData], p.ExtraLines = 0, []string{"unmounted /data"}
			},
			outcome: refused,
			output:  "mount the disk",
		},
		{
			name:    "its disk was wiped",
			setup:   func(p *fixture) { p.Dirs[hosttest.TiKVData] = 0 },
			outcome: done,
			changes: pruned,
		},
		{
			name: "its disk is not mounted after a reinstallation",
			setup: func(p *fixture) {
				p.Unit, p.Dirs, p.ExtraLines = hosttest.NoUnit(), nil, []string{"disk /dev/sdb"}
			},
			outcome: refused,
			output:  "/dev/sdb",
		},
		{
			name: "its disk is not mounted after an interrupted run",
			setup: func(p *fixture) {
				p.Cluster.Removed["4"] = state.RemovedHost{ID: 4, StartedOn: "7f3a"}
				p.Unit, p.Dirs, p.ExtraLines = hosttest.NoUnit(), nil, []string{"unmounted /data"}
			},
			outcome: refused,
			output:  "not mounted: /data",
		},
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
		{
			name:    "the log is the proof",
			setup:   func(*fixture) {},
			outcome: done,
			changes: pruned,
			output:  "the log shows its last start as store 4",
		},
		{
			name:    "the logs were rotated",
			setup:   func(p *fixture) { p.LogsRotated = true },
			outcome: done,
			changes: pruned,
			output:  "last_tikv.toml",
		},
		{
			name: "all PD members were replaced while the store was down",
			setup: func(p *fixture) {
				p.Owner.PD, p.PDs = "10.0.0.9:2379", "10.0.0.9:2379"
			},
			outcome: done,
			changes: pruned,
			output:  "the log shows",
		},
		{
			name:    "no proof",
			setup:   noProof,
			outcome: inconclusive,
			output:  "--confirm-dir 10.0.0.4:" + hosttest.TiKVData,
		},
		{
			name: "no proof for a rename",
			setup: func(p *fixture) {
				noProof(p)
				p.Scopes, p.Intent.KeepData = keepData, true
			},
			outcome: inconclusive,
			output:  "--keep-data --confirm-dir",
		},
		{
			name: "a person confirms the directory",
			setup: func(p *fixture) {
				noProof(p)
				p.Confirmed = []HostDir{{"10.0.0.4", hosttest.TiKVData}}
			},
			outcome: done,
			changes: onHost + ", topology",
			output:  "without proof",
		},
		{
			name: "a person confirms it on another host",
			setup: func(p *fixture) {
				noProof(p)
				p.Confirmed = []HostDir{{"10.0.0.5", hosttest.TiKVData}}
			},
			outcome: inconclusive,
			output:  "--confirm-dir",
		},
		{
			name: "the data belongs to another cluster",
			setup: func(p *fixture) {
				p.Owner.ClusterID++
				p.Confirmed = []HostDir{{"10.0.0.4", hosttest.TiKVData}}
			},
			outcome: refused,
			output:  "--cleanup=never",
		},
		{
			name: "foreign data, and no deletion was approved",
			setup: func(p *fixture) {
				p.Owner.ClusterID++
				p.Scopes = map[string]deletionScope{"4": {}}
			},
			outcome: refused,
			output:  "does not belong to this store",
		},
		{
			name: "foreign data, and the machine of the store was destroyed",
			setup: func(p *fixture) {
				p.Owner.ClusterID++
				p.Intent.Cleanup = job.CleanupNever
			},
			outcome: done,
			changes: "topology",
			output:  "stays listed",
		},
		{
			name: "--cleanup=never names foreign data",
			setup: func(p *fixture) {
				p.Owner.ClusterID++
				p.Intent.Cleanup = job.CleanupNever
			},
			outcome: done,
			changes: "topology",
			output:  "note host no files of store 4",
		},
		{
			name: "the data is replaced after the plan",
			setup: func(p *fixture) {
				p.AfterApproval = func() { p.Owner.ClusterID++ }
			},
			outcome: stopped,
			output:  hosttest.TiKVData + " on 10.0.0.4:22 has changed",
		},
		{
			name: "another store is deployed after the plan",
			setup: func(p *fixture) {
				p.AfterApproval = func() { p.StartAddress = "10.0.0.4:20161" }
			},
			outcome: stopped,
			output:  "the machine or its deployment",
		},

		{
			name:    "a key locates the store",
			setup:   func(p *fixture) { p.forgeHostRecord(func(*topology.Instance) {}) },
			outcome: done,
			changes: onHost + ", records",
		},
		{
			name: "a key locates a live store",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(*topology.Instance) {})
				p.Owner.ID = 1
			},
			outcome: refused,
			output:  "as store 1",
		},
		{
			name: "a key names the unit of a neighbour in the same directory",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(in *topology.Instance) { in.Unit = "pd-2379.service" })
				p.Unit["ExecStart"] = hosttest.TiKVRoot + "/scripts/run_pd.sh"
			},
			outcome: refused,
			output:  "owns the unit",
		},
		{
			name: "a key names the unit of a live store, and the end of the path of its deploy directory",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(in *topology.Instance) { in.Unit = "tikv-20161.service" })
				p.Unit["ExecStart"] = "/live" + hosttest.TiKVRoot + "/scripts/run_tikv.sh"
			},
			outcome: refused,
			output:  "owns the unit",
		},
		{
			name: "a key names a unit, and nothing identifies the store",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(*topology.Instance) {})
				p.Dirs = nil
			},
			outcome: refused,
			output:  "no files of store 4",
		},
		{
			name: "a key hides the neighbours behind another name of the host",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(in *topology.Instance) { in.Host, in.ManageHost, in.IgnoreExporter = "alias", "alias", false })
				p.Cluster.Topology = p.ParseTopology("pd_servers: [{host: 10.0.0.4, data_dir: " + hosttest.TiKVRoot + "/pd}, {host: 10.0.0.1}]")
			},
			outcome: done,
			changes: stopping + "delete " + hosttest.TiKVData + ", records",
			output:  "keep the deploy directory",
		},
		{
			name: "a key hides the status port",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(in *topology.Instance) { in.StatusAddress, in.Ports = "", nil })
				p.Listens = true
			},
			outcome: inconclusive,
			output:  "is still running",
		},
		{
			name: "the exporters are another cluster's",
			setup: func(p *fixture) {
				p.Cluster.Topology, p.ExporterDir = p.ParseTopology("tikv_servers: [{host: 10.0.0.4}]"), "/other"
			},
			outcome: done,
			changes: pruned,
			output:  "warning paths the exporters will remain",
		},
	})
}

// PD's records stay until the host of every Tombstone store was verified clean.
func TestPruneKeepsTheRecords(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{
			name:    "its host is down",
			setup:   (*fixture).PowerOff,
			outcome: inconclusive,
			output:  "--cleanup=later",
		},
		{
			name: "down, and skipped",
			setup: func(p *fixture) {
				p.PowerOff()
				p.Intent.Cleanup = job.CleanupLater
			},
			outcome: done,
			changes: "topology",
			output:  "stays listed",
		},
		{
			name: "down, and destroyed",
			setup: func(p *fixture) {
				p.PowerOff()
				p.Intent.Cleanup = job.CleanupNever
			},
			outcome: done,
			changes: "topology",
			output:  "stays listed",
		},
		{
			name: "--cleanup=never names an unreachable host",
			setup: func(p *fixture) {
				p.PowerOff()
				p.Intent.Cleanup = job.CleanupNever
			},
			outcome: done,
			changes: "topology",
			output:  "note host no files of",
		},
		{
			name: "down, and postponed",
			setup: func(p *fixture) {
				p.PowerOff()
				p.PostponeAll = true
			},
			outcome: done,
			output:  "could not inspect",
		},
		{
			name: "its disk hangs",
			setup: func(p *fixture) {
				p.DiskHangs = true
			},
			outcome: inconclusive,
			output:  "check the disk",
		},
		{
			name: "a refused login is left for later",
			setup: func(p *fixture) {
				p.LoginErr, p.Intent.Cleanup = errors.New("no key"), job.CleanupLater
			},
			outcome: done,
			changes: "topology",
			output:  "fix the SSH login",
		},
		{
			name: "another machine has its address",
			setup: func(p *fixture) {
				p.Unit, p.Dirs, p.StartAddress = hosttest.NoUnit(), nil, ""
			},
			outcome: refused,
			output:  "no files of store 4",
		},
		{
			name:    "the machine ID cannot be recorded",
			setup:   func(p *fixture) { p.Errors["note"] = clustertest.ErrLost },
			outcome: stopped,
		},

		{
			name: "another store is Tombstone",
			setup: func(p *fixture) {
				clustertest.Tombstone(&p.AllStores[6])
			},
			outcome: done,
			changes: onHost + ", topology",
			output:  "store 7",
		},
		{
			name: "it becomes Tombstone meanwhile",
			setup: func(p *fixture) {
				p.After["stop"] = func() { clustertest.Tombstone(&p.AllStores[6]) }
			},
			outcome: done,
			changes: onHost + ", topology",
		},
		{
			name: "its host was seen clean",
			setup: func(p *fixture) {
				clustertest.Tombstone(&p.AllStores[6])
				p.Cluster.Removed["7"] = state.RemovedHost{ID: 7, Clean: true, Since: clustertest.Now}
			},
			outcome: done,
			changes: pruned,
		},

		{
			name: "a neighbour needs the data directory",
			setup: func(p *fixture) {
				p.Cluster.Tenants = []*topology.Topology{
					p.ParseTopology("pd_servers: [{host: 10.0.0.4, data_dir: " + hosttest.TiKVData + "/pd}]"),
				}
			},
			outcome: refused,
			output:  "its data would remain",
		},
		{
			name: "a directory was not approved",
			setup: func(p *fixture) {
				p.Scopes = map[string]deletionScope{"4": {Host: "10.0.0.4:22", Deletions: []string{hosttest.TiKVData}}}
			},
			outcome: done,
			changes: stopping + "delete " + hosttest.TiKVData + ", topology",
			output:  "warning paths " + hosttest.TiKVRoot + " will remain on 10.0.0.4: its deletion was not approved",
		},
		{
			name: "the approval is for another host",
			setup: func(p *fixture) {
				p.Scopes = map[string]deletionScope{"4": {Host: "10.0.0.9:22", Deletions: []string{hosttest.TiKVData}}}
			},
			outcome: done,
			changes: stopping + "topology",
			output:  "deletion was not approved",
		},
		{
			name: "the approval lists no deletions",
			setup: func(p *fixture) {
				p.Scopes = map[string]deletionScope{"4": {}}
			},
			outcome: done,
			changes: stopping + "topology",
			output:  "deletion was not approved",
		},
	})
}

func TestPruneTidiesUp(t *testing.T) {
	runCases(t, newFixture, (*fixture).prune, []testCase{
		{
			name: "--keep-data",
			setup: func(p *fixture) {
				p.Scopes = keepData
			},
			outcome: done,
			changes: stopping + "rename " + hosttest.TiKVData + ", rename " + hosttest.TiKVRoot + ", topology, records",
		},
		{
			name: "PD would keep evict-leader",
			setup: func(p *fixture) {
				p.Cluster.Snap.EvictLeader = []cluster.StoreID{4}
			},
			outcome: done,
			changes: onHost + ", unevict, topology, records",
		},
		{
			name: "an operator waits for the store",
			setup: func(p *fixture) {
				p.RunningOperators = []cluster.Operator{{RegionID: 7, Steps: []string{"add learner peer 5 on store 4"}}}
			},
			outcome: done,
			changes: "cancel, " + pruned,
		},
		{
			name: "the processes of exporters are not the store's",
			setup: func(p *fixture) {
				p.Cluster.Topology = p.ParseTopology("tikv_servers: [{host: 10.0.0.4}]")
				p.Unit["ActiveState"], p.Process = "inactive", "tee /deploy/monitor-9100/log/node_exporter.log"
			},
			outcome: done,
			changes: "remove, remove, remove, delete " + hosttest.TiKVData + ", delete " + hosttest.TiKVRoot + ", topology, records",
		},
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
		{
			name: "no record, and the process holds Regions",
			setup: func(p *fixture) {
				p.dropStoreRecord()
				p.status = &statusapi.StoreStatus{Regions: 70, DataDir: hosttest.TiKVData}
			},
			outcome: refused,
			output:  "PD has no store at this address",
		},
		{
			name: "Tombstone too early",
			setup: func(p *fixture) {
				p.Regions[0] = clustertest.Region(1, 1, 2, 4)
			},
			outcome: refused,
			output:  "PD reports store 4",
		},
		{
			name: "a new node of the topology has its unit",
			setup: func(p *fixture) {
				p.forgeHostRecord(func(*topology.Instance) {})
				p.Cluster.Tenants = []*topology.Topology{p.ParseTopology("tikv_servers: [{host: 10.0.0.4}]")}
			},
			outcome: refused,
			output:  "has replaced it",
		},
	})
}

func TestUnmountedDiskNamesOnlyMissingData(t *testing.T) {
	p := newFixture(hosttest.NewBench(t))
	p.Dirs[hosttest.TiKVData], p.ExtraLines = 0, []string{"disk /dev/sdb"}
	p.Select(p.NodesOf(4))

	plan, err := p.inspectAndPlan()
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, f := range plan.Findings {
		got = append(got, f.Evidence...)
	}

	if want := []string{"no data was found in " + hosttest.TiKVData}; !slices.Equal(got, want) {
		t.Errorf("the evidence is %q, want %q", got, want)
	}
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
