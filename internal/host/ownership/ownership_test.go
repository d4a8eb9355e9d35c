package ownership_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/host/ownership"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

const (
	clusterID = 7034215976384921731 // created in November 2021
	ourPD     = "10.0.0.1:2379"
)

// hostFunc adapts a function to ownership.Host.
type hostFunc func(c sshexec.Cmd) (string, error)

func (f hostFunc) Run(_ context.Context, c sshexec.Cmd) (string, error) { return f(c) }

// localHost runs commands in a real shell.
var localHost = hostFunc(func(c sshexec.Cmd) (string, error) {
	out, err := exec.Command(c.Argv[0], c.Argv[1:]...).Output()
	return string(out), err
})

// fixture is a host on which store 4 was started a day ago. It has been Tombstone for an hour.
type fixture struct {
	root  string
	now   time.Time
	store ownershiptest.Store
	files ownershiptest.Files
	claim ownership.Claim
	// dir is the directory to prove, in a role.
	dir  string
	role topology.DirRole
}

func newFixture(t *testing.T) *fixture {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	f := &fixture{root: root + "/a b'c", now: time.Now(), role: topology.DataDir}
	f.store = ownershiptest.Store{
		ClusterID: clusterID, ID: 4, Address: "10.0.0.4:20160", PD: ourPD, Created: f.now.Add(-24 * time.Hour),
		DeployDir: f.root + "/deploy", DataDir: f.root + "/data", LogDir: f.root + "/log",
	}
	f.files, f.dir = f.store.Files(), f.store.DataDir
	f.claim = ownership.Claim{
		ClusterID: clusterID, StoreID: 4, Addresses: []string{f.store.Address}, ReadAt: f.now, PDs: []string{ourPD},
		DeployDir: f.store.DeployDir, TopologyDirs: []string{f.store.DataDir},
		Stores: cluster.Stores{
			1: {ID: 1, Address: "10.0.0.4:20161", State: cluster.Up, StateName: cluster.StateUp},
			4: {ID: 4, Address: f.store.Address, State: cluster.Tombstone, LastHeartbeat: f.now.Add(-time.Hour)},
		},
	}

	return f
}

func (f *fixture) component() topology.Role {
	if f.claim.TiFlash {
		return topology.RoleTiFlash
	}

	return topology.RoleTiKV
}

func (f *fixture) directory() topology.Directory {
	if f.dir == f.claim.ExporterDir {
		return topology.Directory{Path: f.dir, Role: f.role, Component: topology.RoleExporter}
	}

	return topology.Directory{Path: f.dir, Role: f.role, Component: f.component()}
}

func (f *fixture) check(t *testing.T, h ownership.Host) *ownership.Comparison {
	t.Helper()

	in := topology.Instance{Role: f.component(), DeployDir: f.store.DeployDir, DataDirs: []string{f.store.DataDir}}

	evidence, err := ownership.Inspect(t.Context(), h, ownership.Request{Dirs: append(in.Directories(), f.directory())})
	if err != nil {
		t.Fatal(err)
	}

	return evidence.Check(f.claim)
}

func (f *fixture) simulatedHost() ownership.Host {
	return hostFunc(func(c sshexec.Cmd) (string, error) { return f.files.Inspect(c, f.now), nil })
}

// An edit changes the host or the claim.
type edit func(*testing.T, *fixture)

func logsRotatedAway(_ *testing.T, f *fixture) {
	f.files[f.store.LogFile()] = ownershiptest.File{Content: "[2026/01/01 00:00:00.000 +00:00] [INFO] [store_id=4]\n"}
}

func recordDropped(_ *testing.T, f *fixture) { delete(f.claim.Stores, 4) }

func identityRecorded(t *testing.T, f *fixture) {
	f.claim.Recorded = f.check(t, f.simulatedHost()).Fingerprints()
}

func dirConfirmed(_ *testing.T, f *fixture) { f.claim.Confirmed = []string{f.dir} }

func dirToProve(role topology.DirRole, dir string) edit {
	return func(_ *testing.T, f *fixture) { f.dir, f.role = f.root+dir, role }
}

func remove(name string) edit {
	return func(_ *testing.T, f *fixture) { f.files.Remove(f.root + name) }
}

func write(name, content string) edit {
	return func(_ *testing.T, f *fixture) {
		f.files[f.root+name] = ownershiptest.File{Content: content, Modified: f.store.Created}
	}
}

func appendTo(name string, text func(*fixture) string) edit {
	return func(_ *testing.T, f *fixture) {
		file := f.files[f.root+name]
		file.Content += text(f)
		f.files[f.root+name] = file
	}
}

// otherStore replaces the files below a directory with those of a store that differs from store 4.
func otherStore(dir string, change func(*ownershiptest.Store)) edit {
	return func(_ *testing.T, f *fixture) {
		other := f.store
		change(&other)
		f.files.Remove(f.root + dir)

		files := other.Files()
		for _, name := range files.Below(f.root + dir) {
			f.files[name] = files[name]
		}
	}
}

func copyData(to string) edit {
	return func(_ *testing.T, f *fixture) {
		for _, name := range f.files.Below(f.store.DataDir) {
			f.files[strings.Replace(name, f.store.DataDir, f.root+to, 1)] = f.files[name]
		}
	}
}

func tiflash(_ *testing.T, f *fixture) {
	f.store.Address, f.store.ProxyAddress = "10.0.0.4:3930", "10.0.0.4:20170"
	f.claim.TiFlash, f.claim.Addresses = true, []string{f.store.Address, f.store.ProxyAddress}
	f.claim.Stores[4].Address, f.claim.Stores[4].PeerAddress = f.store.Address, f.store.ProxyAddress

	f.files = f.store.Files()
	f.files[f.root+"/data2/page/log_1"] = ownershiptest.File{}

	config := f.files[f.root+"/deploy/conf/tiflash.toml"]
	config.Content = strings.Replace(config.Content, `/data"]`, `/data", "`+f.root+`/data2"]`, 1)
	f.files[f.root+"/deploy/conf/tiflash.toml"] = config
}

func otherCluster(s *ownershiptest.Store) { s.ClusterID++ }

// restartedOnWipedDisk lets systemd start the store on an empty disk. The process creates the data of
// store id, which PD rejects because store 4 has the address.
func restartedOnWipedDisk(id uint64) edit {
	return func(t *testing.T, f *fixture) {
		newStore := func(s *ownershiptest.Store) { s.ID, s.Created = id, f.now.Add(-time.Minute) }
		otherStore("/data", newStore)(t, f)

		s := f.store
		newStore(&s)
		appendTo("/log/tikv.log", func(*fixture) string { return s.Duplicate(s.Created, 4) + s.Duplicate(f.now, 4) })(t, f)
	}
}

func oldPD(s *ownershiptest.Store) { s.PD = "10.0.0.9:2379" }

const jsonLog = `{"level":"INFO","message":"connect to PD cluster","time":"%[1]s","cluster_id":7034215976384921731}
{"level":"INFO","message":"start raft store thread","time":"%[1]s","store_id":4}
`

func TestProve(t *testing.T) {
	t.Parallel()

	const (
		hasNoFiles = "proof: it has no files of a store"
		byLog      = "proof: the log shows its last start as store 4 of cluster 7034215976384921731"
		byIdentity = "proof: db/IDENTITY matches the value recorded"
		byConfig   = "proof: last_tikv.toml has its address"
	)

	for _, tt := range []struct {
		name  string
		edits []edit
		want  string
	}{
		{"the log has both IDs", nil, byLog},
		{"the log suffices", []edit{recordDropped, remove("/data/last_tikv.toml")}, byLog},
		{"a log in JSON", []edit{recordDropped, logsRotatedAway, appendTo("/log/tikv.log", func(f *fixture) string {
			return fmt.Sprintf(jsonLog, f.now.Format("2006/01/02 15:04:05.000 -07:00"))
		})}, byLog},
		{"the recorded identity suffices", []edit{
			identityRecorded, logsRotatedAway, recordDropped, remove("/data/last_tikv.toml"),
		}, byIdentity},
		{"last_tikv.toml and PD's record suffice", []edit{logsRotatedAway}, byConfig},
		{"partitioned-raft-kv has no IDENTITY", []edit{logsRotatedAway, remove("/data/db")}, byConfig},
		{"a missing directory", []edit{remove("/data"), recordDropped}, "proof: it is missing"},
		{"a wiped disk", []edit{remove("/data"), write("/data/lost+found/", "")}, hasNoFiles},
		{"a wiped disk on which the unit was restarted", []edit{identityRecorded, restartedOnWipedDisk(9)},
			"proof: the log shows that PD rejected it"},
		{"the same, and PD has accepted the new store since", []edit{
			restartedOnWipedDisk(9), func(_ *testing.T, f *fixture) { f.claim.Stores[9] = &cluster.Store{ID: 9} },
		}, "conflict: the log shows its last start as store 9"},
		{"a store that has served, and that a PD restored from an old backup rejects", []edit{
			restartedOnWipedDisk(9), write("/data/db/IDENTITY", "old"),
		}, "conflict: the log shows its last start as store 9"},
		{"the same, and it served between two rejections", []edit{
			restartedOnWipedDisk(9), appendTo("/log/tikv.log", func(f *fixture) string {
				s := f.store
				s.ID = 9

				return s.Start(f.now.Add(time.Second)) + s.Duplicate(f.now.Add(2*time.Second), 4)
			}),
		}, "conflict: the log shows its last start as store 9"},
		{"a duplicate of another store than the claimed one", []edit{
			restartedOnWipedDisk(9), func(_ *testing.T, f *fixture) { f.claim.StoreID = 5 },
		}, "conflict: the log shows its last start as store 9"},
		{"a rejected store with another address", []edit{restartedOnWipedDisk(9), otherStore("/data", func(s *ownershiptest.Store) {
			s.Address, s.Created = "10.0.0.5:20160", s.Created.Add(24*time.Hour-time.Minute)
		})}, "conflict: the log shows its last start as store 9"},
		{"a store that the PD of another cluster has rejected", []edit{
			restartedOnWipedDisk(9), func(_ *testing.T, f *fixture) { f.claim.ClusterID++ },
		}, "conflict: the log shows its last start in cluster"},
		{"data that is newer than the last rejection", []edit{restartedOnWipedDisk(9), otherStore("/data", func(s *ownershiptest.Store) {
			s.Created = s.Created.Add(25 * time.Hour)
		})}, "conflict: the log shows its last start as store 9"},
		{"all PD members were replaced since the start", []edit{otherStore("/data", oldPD), otherStore("/log", oldPD)}, byLog},
		{"the same, and the data is deleted", []edit{otherStore("", oldPD), remove("/data"), dirToProve(topology.DeployDir, "/deploy")},
			"proof: its deploy directory is configured"},
		{"a mismatch before the last start", []edit{appendTo("/log/tikv.log", func(f *fixture) string {
			return f.store.Mismatch(f.now.Add(-3*time.Hour), 9) + f.store.Start(f.now.Add(-2*time.Hour))
		})}, byLog},
		{"a node without a record in PD", []edit{recordDropped, func(_ *testing.T, f *fixture) { f.claim.StoreID = 0 }}, byLog},

		{"no log and no record", []edit{logsRotatedAway, recordDropped}, "unproven: no log shows"},
		{"no log and no last_tikv.toml", []edit{logsRotatedAway, remove("/data/last_tikv.toml")}, "unproven: no log shows"},
		{"a malformed last_tikv.toml", []edit{logsRotatedAway, write("/data/last_tikv.toml", "[")}, "unproven: no log shows"},
		{"no log, and another address in PD's record", []edit{
			logsRotatedAway, func(_ *testing.T, f *fixture) { f.claim.Stores[4].Address = "10.0.0.5:20160" },
		}, "unproven: no log shows"},
		{"no log, and only former PD members in last_tikv.toml", []edit{logsRotatedAway, otherStore("/data", oldPD)},
			"unproven: no log shows"},
		{"no log, and no heartbeat in PD's record", []edit{
			logsRotatedAway, func(_ *testing.T, f *fixture) { f.claim.Stores[4].LastHeartbeat = time.Time{} },
		}, "unproven: no log shows"},
		{"data that is newer than the logged start", []edit{recordDropped, otherStore("/data", func(s *ownershiptest.Store) {
			s.Created = s.Created.Add(time.Hour)
		})}, "unproven: no log shows"},
		{"the files of another program", []edit{remove("/data"), write("/data/ibdata1", "")}, hasNoFiles},
		{"the same, with a name that TiKV uses", []edit{remove("/data"), write("/data/db/000001.sst", "")}, "unproven: it has no database"},
		{"the parent of the data directory", []edit{write("/db/LOCK", ""), dirToProve(topology.DataDir, "")}, "unproven: it has no database"},
		{"a copy that only stored state names", []edit{identityRecorded, copyData("/backup"), dirToProve(topology.DataDir, "/backup")},
			"unproven: no store was started on it"},
		{"the log directory in the role of data", []edit{write("/log/db/LOCK", ""), dirToProve(topology.DataDir, "/log")}, "unproven: it has no database"},
		{"the data directory in the role of a WAL", []edit{write("/data/000001.log", ""), dirToProve(topology.WALDir, "/data")}, "unproven: it has no database"},
		{"a copy beside the database", []edit{copyData("/data/old")}, byLog},
		{"a copy inside the database", []edit{copyData("/data/db/titandb")}, "unproven: it contains the data directory"},
		{"the fingerprint of another store", []edit{identityRecorded, logsRotatedAway, recordDropped, func(_ *testing.T, f *fixture) {
			f.claim.StoreID = 0
			f.claim.Recorded.StoreID = 4242
		}}, "unproven: no log shows"},
		{"a valid fingerprint of another store than the claimed one", []edit{
			identityRecorded, logsRotatedAway, recordDropped, func(_ *testing.T, f *fixture) { f.claim.StoreID = 5 },
		}, "unproven: no log shows"},
		{"a person confirms it", []edit{logsRotatedAway, recordDropped, dirConfirmed}, "confirmed: no log shows"},

		{"another cluster in the log", []edit{otherStore("", otherCluster)}, "conflict: the log shows its last start in cluster"},
		{"a confirmation does not override that", []edit{otherStore("", otherCluster), dirConfirmed}, "conflict: the log"},
		{"another store in the log", []edit{otherStore("", func(s *ownershiptest.Store) { s.ID = 9 })},
			"conflict: the log shows its last start as store 9"},
		{"a live store in the log of a node without a record", []edit{
			otherStore("", func(s *ownershiptest.Store) { s.ID = 1 }), func(_ *testing.T, f *fixture) { f.claim.StoreID = 0 },
		}, "conflict: the log shows its last start as store 1"},
		{"a cluster ID mismatch", []edit{identityRecorded, appendTo("/log/tikv.log", func(f *fixture) string {
			return f.store.Mismatch(f.now, 9)
		})}, "conflict: its last start failed with a cluster ID mismatch: the data belongs to cluster 9"},
		{"another address", []edit{otherStore("/data", func(s *ownershiptest.Store) { s.Address = "10.0.0.5:20160" })},
			"conflict: last_tikv.toml has a different address"},
		{"the address of a live store", []edit{
			logsRotatedAway, otherStore("/data", func(s *ownershiptest.Store) { s.Address = "10.0.0.4:20161" }),
			func(_ *testing.T, f *fixture) { f.claim.Addresses = []string{"10.0.0.4:20161"} },
		}, "conflict: last_tikv.toml has the address of store 1"},
		{"the disk of another cluster, never started here", []edit{
			otherStore("/data", func(s *ownershiptest.Store) { s.PD = "10.9.0.1:2379" }),
		}, "conflict: last_tikv.toml has the PD of another cluster"},
		{"another identity than the recorded one", []edit{identityRecorded, write("/data/db/IDENTITY", "other")},
			"conflict: db/IDENTITY differs from the value"},
		{"data that is newer than the last heartbeat", []edit{logsRotatedAway, otherStore("/data", func(s *ownershiptest.Store) {
			s.Created = time.Now()
		})}, "conflict: the data is newer than the last heartbeat"},
		{"data that is older than the cluster", []edit{logsRotatedAway, otherStore("/data", func(s *ownershiptest.Store) {
			s.Created = time.Date(2020, 1, 1, 12, 0, 0, 0, time.UTC) // ages are measured, and can be a second off
		})}, "conflict: the data is from 2020-01-01"},

		{"the deploy directory", []edit{dirToProve(topology.DeployDir, "/deploy")}, "proof: its deploy directory is configured"},
		{"the deploy directory after the data was deleted", []edit{remove("/data"), remove("/log"), recordDropped, dirToProve(topology.DeployDir, "/deploy")},
			"proof: its deploy directory is configured"},
		{"a deploy directory without scripts", []edit{remove("/deploy"), write("/deploy/conf/tikv.toml", ""), dirToProve(topology.DeployDir, "/deploy")},
			"unproven: it has no database"},
		{"the deploy directory of another cluster", []edit{
			otherStore("", func(s *ownershiptest.Store) { s.PD = "10.9.0.1:2379" }), remove("/data"), logsRotatedAway,
			dirToProve(topology.DeployDir, "/deploy"),
		}, "conflict: it starts a store with the PD of another cluster"},
		{"a deploy directory with another address", []edit{
			otherStore("/deploy", func(s *ownershiptest.Store) { s.Address = "10.0.0.5:20160" }), dirToProve(topology.DeployDir, "/deploy"),
		}, "conflict: it starts a store with a different address"},
		{"a deploy directory with the data of another store", []edit{
			identityRecorded, write("/data/db/IDENTITY", "other"), dirToProve(topology.DeployDir, "/deploy"),
		}, "conflict: it starts a store on"},
		{"a deploy directory with the log of another cluster", []edit{otherStore("", otherCluster), remove("/data"), dirToProve(topology.DeployDir, "/deploy")},
			"conflict: its log shows the last start in cluster"},
		{"a deploy directory without a PD or data", []edit{
			otherStore("/deploy", func(s *ownershiptest.Store) { s.PD = "" }), remove("/data"), dirToProve(topology.DeployDir, "/deploy"),
		}, "unproven: it has no database"},
		{"the log directory", []edit{logsRotatedAway, remove("/data"), dirToProve(topology.LogDir, "/log")}, "proof: its deploy directory is configured"},
		{"the log directory after the rest was wiped", []edit{remove("/data"), remove("/deploy"), dirToProve(topology.LogDir, "/log")},
			"proof: its log shows a start"},
		{"the log directory of another cluster", []edit{otherStore("", otherCluster), remove("/data"), remove("/deploy"), dirToProve(topology.LogDir, "/log")},
			"unproven: it has no database"},
		{"the log directory of another store", []edit{
			otherStore("", func(s *ownershiptest.Store) { s.ID = 9 }), remove("/data"), remove("/deploy"), dirToProve(topology.LogDir, "/log"),
		}, "unproven: it has no database"},
		{"a home directory with a copy of the log", []edit{
			appendTo("/home/tikv.log", func(f *fixture) string { return f.store.Start(f.store.Created) }),
			write("/home/db/LOCK", ""), dirToProve(topology.DataDir, "/home"),
		}, "unproven: it has no database"},
		{"a deploy directory that a PD shares", []edit{write("/deploy/scripts/run_pd.sh", "exec"), dirToProve(topology.DeployDir, "/deploy")},
			"unproven: it contains the start script"},
		{"another deployment in the data directory", []edit{write("/data/pd-2379/scripts/run_pd.sh", "exec")}, byLog},
		{"a script of the operator", []edit{write("/deploy/scripts/run_backup.sh", "exec"), dirToProve(topology.DeployDir, "/deploy")},
			"proof: its deploy directory is configured"},
		{"a directory of exporters that a PD shares", []edit{
			write("/shared/scripts/run_node_exporter.sh", "exec"), write("/shared/scripts/run_pd.sh", "exec"), dirToProve(topology.DeployDir, "/shared"),
			func(_ *testing.T, f *fixture) { f.claim.ExporterDir = f.dir },
		}, "unproven: it contains the start script"},
		{"the parent of a TiKV in a directory named flash, claimed as TiFlash", []edit{
			func(_ *testing.T, f *fixture) {
				f.store.DataDir = f.root + "/mnt/flash"
				f.files, f.claim.TiFlash, f.claim.TopologyDirs = f.store.Files(), true, nil
			}, dirToProve(topology.DataDir, "/mnt"),
		}, "unproven: it has no database"},
		{"a Raft directory that the configuration names", []edit{
			appendTo("/data/last_tikv.toml", func(f *fixture) string { return fmt.Sprintf("[raft-engine]\ndir = %q\n", f.root+"/raft") }),
			write("/raft/1.raftlog", ""), dirToProve(topology.RaftLogDir, "/raft"),
		}, "proof: last_tikv.toml of its database refers to"},
		{"a Raft directory that nothing names", []edit{write("/raft/1.raftlog", ""), dirToProve(topology.RaftLogDir, "/raft")}, "unproven: it has no database"},

		{"TiFlash", []edit{tiflash}, byLog},
		{"TiFlash with rotated logs", []edit{tiflash, logsRotatedAway}, byConfig},
		{"TiFlash of another cluster", []edit{tiflash, otherStore("/log", otherCluster)}, "conflict: the log"},
		{"a further disk of TiFlash", []edit{tiflash, dirToProve(topology.DataDir, "/data2")}, "proof: the configuration in its deploy directory"},
		{"a further disk of TiFlash without a database or PD's record", []edit{tiflash, remove("/data"), recordDropped, dirToProve(topology.DataDir, "/data2")},
			"unproven: it has no database"},
		{"a further disk of another cluster's TiFlash", []edit{tiflash, otherStore("/log", otherCluster), dirToProve(topology.DataDir, "/data2")},
			"unproven: it has no database"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()

			f := newFixture(t)
			for _, edit := range tt.edits {
				edit(t, f)
			}

			if err := f.files.Write(); err != nil {
				t.Fatal(err)
			}

			// Other packages test with the simulated host, so it has to agree with the real script.
			for name, h := range map[string]ownership.Host{"shell": localHost, "simulated host": f.simulatedHost()} {
				if got := describe(f.check(t, h).Prove(f.directory())); !strings.HasPrefix(got, tt.want) {
					t.Errorf("%s: got %q, want %q", name, got, tt.want)
				}
			}
		})
	}
}

func describe(proof ownership.Proof, err error) string {
	if conflict, ok := errors.AsType[*ownership.ConflictError](err); ok {
		return "conflict: " + conflict.Reason
	}

	if unproven, ok := errors.AsType[*ownership.UnprovenError](err); ok {
		return "unproven: " + unproven.Reason
	}

	if proof.Basis() == ownership.Confirmation {
		return "confirmed: " + proof.String()
	}

	return "proof: " + proof.String()
}

// The last start can be in a rotated log, and a later log can contradict an earlier one.
func TestInspectReadsRotatedLogs(t *testing.T) {
	f := newFixture(t)
	recordDropped(t, f)

	other := f.store
	other.ID = 9
	write("/log/tikv-2025-01-01T00-00-00.000.log", other.Start(f.store.Created.Add(-time.Hour)))(t, f)
	write("/log/tikv-2025-02-01T00-00-00.000.log", f.store.Start(f.store.Created))(t, f)
	logsRotatedAway(t, f)

	if err := f.files.Write(); err != nil {
		t.Fatal(err)
	}

	if got := describe(f.check(t, localHost).Prove(f.directory())); !strings.HasPrefix(got, "proof: the log") {
		t.Error(got)
	}
}

// A directory that cannot be read, because of its permissions or a failing disk, is not empty.
func TestUnreadableDirectoryIsNotEmpty(t *testing.T) {
	f, bin := newFixture(t), t.TempDir()
	f.files.Remove(f.dir + "/last_tikv.toml")

	if err := errors.Join(f.files.Write(), os.Symlink("/bin/false", bin+"/find")); err != nil {
		t.Fatal(err)
	}

	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))

	if got := describe(f.check(t, localHost).Prove(f.directory())); !strings.HasPrefix(got, "unproven") {
		t.Error(got)
	}
}

// After an edit of data_dir, the files on the host still lead to the old directory.
func TestInspectFindsUnlistedDataDirs(t *testing.T) {
	f := newFixture(t)
	old := f.store.DataDir
	copyData("/new")(t, f)
	f.dir, f.store.DataDir = f.root+"/new", f.root+"/new"

	if got := topology.PathsOf(f.check(t, f.simulatedHost()).DataDirs()); !slices.Equal(got, []string{f.dir, old}) {
		t.Errorf("DataDirs() = %q", got)
	}
}

func TestInspectRejectsIncompleteOutput(t *testing.T) {
	for _, out := range []string{"", "now 1\n", "now 1\nend\n", "dir L2RhdGE= x\nend\n", "now 1\ndir L2RhdGE= fine x\nend\n"} {
		h := hostFunc(func(sshexec.Cmd) (string, error) { return out, nil })

		if _, err := ownership.Inspect(t.Context(), h, ownership.Request{Dirs: topology.DirsFor(topology.RoleTiKV, topology.DataDir, "/data")}); err == nil {
			t.Errorf("Inspect accepted %q", out)
		}
	}
}

// Whatever the files of a host contain, a database has no proof without the cluster's ID or its PD, and
// the messages are printable.
func FuzzEvidence(f *testing.F) {
	store := ownershiptest.Store{ClusterID: 1, ID: 4, Address: "h:1", PD: "p:1", DeployDir: "/deploy", DataDir: "/data", LogDir: "/log"}
	seed := store.Files()
	f.Add(seed["/data/last_tikv.toml"].Content, seed["/log/tikv.log"].Content, seed["/deploy/scripts/run_tikv.sh"].Content, "")
	f.Add("", store.Mismatch(time.Now(), 2), "--data-dir /x", "file "+base64.StdEncoding.EncodeToString([]byte("/\n"))+" 1 \n")

	f.Fuzz(func(t *testing.T, config, log, script, extra string) {
		files := maps.Clone(seed)
		files["/data/last_tikv.toml"] = ownershiptest.File{Content: config}
		files["/log/tikv.log"] = ownershiptest.File{Content: log}
		files["/deploy/scripts/run_tikv.sh"] = ownershiptest.File{Content: script}

		h := hostFunc(func(c sshexec.Cmd) (string, error) { return extra + files.Inspect(c, time.Now()), nil })

		in := topology.Instance{Role: topology.RoleTiKV, DataDirs: []string{"/data"}, DeployDir: "/deploy", LogDir: "/log"}

		evidence, err := ownership.Inspect(t.Context(), h, ownership.Request{Dirs: in.Directories()})
		if err != nil {
			return
		}

		proof, err := evidence.Check(ownership.Claim{
			ClusterID: clusterID, StoreID: 4, Addresses: []string{"h:1"}, DeployDir: "/deploy", TopologyDirs: []string{"/data"},
		}).Prove(in.Directories()[0])

		if err == nil && extra == "" && !strings.Contains(log, fmt.Sprint(uint64(clusterID))) {
			t.Errorf("proof without the cluster ID: %s", proof)
		}

		if text := describe(proof, err); strings.ContainsAny(text, "\x1b\n\r") {
			t.Errorf("unprintable message %q", text)
		}
	})
}
