package prune

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/plan/change"
	"ebb/sshexec"
	"ebb/topology"
)

// stoppedUnits is a systemctl that reports each unit with a file as stopped.
const stoppedUnits = `for unit; do :; done
file=$HOME/.config/systemd/user/$unit
echo ActiveState=inactive
if [ -f "$file" ]; then echo LoadState=loaded; echo "FragmentPath=$file"; cat "$file"; else echo LoadState=not-found; fi`

// linkedHost is a fixture whose host has a real shell and real files. Its methods take paths relative to root.
// Store 4 is deployed in kv/deploy, kv/data and kv/log.
type linkedHost struct {
	*fixture
	local hosttest.Local
	root  string
}

// Topologies of a linkedHost, in which @ is its root.
const (
	linkedTiKV    = "tikv_servers:\n- host: 10.0.0.4\n  deploy_dir: @/kv/deploy\n  data_dir: @/kv/data\n  log_dir: @/kv/log\n"
	withRaftDir   = linkedTiKV + "  config: {raft-engine.dir: @/kv/raft}\n"
	withNeighbour = linkedTiKV + "- {host: 10.0.0.4, port: 20161, status_port: 20181, deploy_dir: @/other/deploy, data_dir: @/other/data}\n"
	linkedTiFlash = "tiflash_servers:\n- {host: 10.0.0.4, tcp_port: 20160, flash_service_port: 20160, deploy_dir: @/kv/deploy, " +
		"data_dir: '@/kv/data,@/kv/data2', log_dir: @/kv/log}\n"
)

func newLinkedHost(t *testing.T) *linkedHost {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	h := &linkedHost{fixture: newFixture(hosttest.NewBench(t)), local: hosttest.NewLocal(t, stoppedUnits), root: root}
	h.Cluster.LogIn = func(context.Context, string, bool) (host.Runner, error) { return h, nil }

	h.local.WriteFile(h.local.Bin+"/lsblk", "#!/bin/sh\n")
	h.local.WriteFile(h.local.Bin+"/.config/systemd/user/"+hosttest.TiKVUnit, "ExecStart="+h.path("kv/deploy/scripts/run_tikv.sh\n"))
	h.setTopology(linkedTiKV)
	h.deploy("kv", h.Owner)

	return h
}

// Run refuses every removal outside the root.
func (h *linkedHost) Run(ctx context.Context, c sshexec.Cmd) (string, error) {
	removals := []change.Kind{change.StepDeleteDir, change.StepRename}
	if slices.Contains(removals, change.Kind(c.Name)) && !host.IsWithin(c.Argv[4], h.root) {
		h.Errorf("tried to %s", c.Activity)
		return "", os.ErrPermission
	}

	return h.local.Run(ctx, c)
}

func (h *linkedHost) must(errs ...error) {
	h.Helper()

	if err := errors.Join(errs...); err != nil {
		h.Fatal(err)
	}
}

func (h *linkedHost) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}

	return filepath.Join(h.root, name)
}

func (h *linkedHost) setTopology(servers string) {
	const common = "global: {systemd_mode: user, deploy_dir: @/default}\nmonitored: {deploy_dir: @/kv/monitor}\n"

	parsed, err := topology.Parse("topology.yaml", []byte(strings.ReplaceAll(common+servers, "@", h.root)))
	h.must(err)
	h.Cluster.Topology = parsed
}

func (h *linkedHost) write(name, text string) {
	h.local.WriteFile(h.path(name), strings.ReplaceAll(text, "@", h.root))
}

func (h *linkedHost) deploy(dir string, s ownershiptest.Store) {
	s.DeployDir = h.path(dir + "/deploy")
	s.DataDir = h.path(dir + "/data")
	s.LogDir = h.path(dir + "/log")
	s.Created = time.Now().Add(-24 * time.Hour)

	h.must(s.Files().Write())
}

// deployLiveStore deploys store 5 in the directory "other".
func (h *linkedHost) deployLiveStore() {
	h.AllStores[4].Address = "10.0.0.4:20161"
	h.deploy("other", ownershiptest.Store{ClusterID: h.Owner.ClusterID, ID: 5, Address: "10.0.0.4:20161", PD: h.Owner.PD})
}

// useTiFlash makes store 4 a TiFlash with the second data directory kv/data2.
func (h *linkedHost) useTiFlash() {
	h.Owner.ProxyAddress = "10.0.0.4:20170"
	h.Store.PeerAddress = h.Owner.ProxyAddress

	h.must(os.RemoveAll(h.path("kv")))
	h.setTopology(linkedTiFlash)
	h.deploy("kv", h.Owner)

	config, err := os.ReadFile(h.path("kv/deploy/conf/tiflash.toml"))
	h.must(err)
	h.write("kv/deploy/conf/tiflash.toml", strings.Replace(string(config), `/data"]`, `/data", "@/kv/data2"]`, 1))
	h.write("kv/data2/data/t_1", "")
}

// link replaces name with a link.
func (h *linkedHost) link(name, target string) {
	h.must(os.RemoveAll(h.path(name)), os.MkdirAll(filepath.Dir(h.path(name)), 0o700), os.Symlink(h.path(target), h.path(name)))
}

func (h *linkedHost) rename(name, to string) {
	h.must(os.MkdirAll(filepath.Dir(h.path(to)), 0o700), os.Rename(h.path(name), h.path(to)))
}

// move moves a directory, and leaves a link to it.
func (h *linkedHost) move(name, to string) {
	h.rename(name, to)
	h.link(name, to)
}

// approvePreview limits the prune to what the plan of a scale-in shows now.
func (h *linkedHost) approvePreview() {
	h.Select(h.NodesOf(4))
	h.Preview(h.Context(), true)
	td := h.Teardowns[0]
	h.Scopes["4"] = deletionScope{Host: td.SSHAddress, Deletions: deletionsOn(td.SSHAddress, h.Teardowns)}
	h.Teardowns = nil
}

// files returns the regular files of the host.
func (h *linkedHost) files() (names []string) {
	h.must(filepath.WalkDir(h.root, func(name string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			names = append(names, name)
		}

		return err
	}))

	return names
}

// The changes in the topology and in PD.
const (
	nodeOnly      = "topology"
	nodeAndRecord = "topology, records"
)

type linkCase struct {
	name             string // without commas, which would split the paths in the topology
	arrange          func(*linkedHost)
	outcome, changes string
	// deleted are the directories that the plan shows and deletes, in sorted order. All other files must remain, and
	// so must those named "thesis".
	deleted string
	output  string
}

func runLinkCases(t *testing.T, cases []linkCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			h := newLinkedHost(t)
			c.arrange(h)
			h.Select(h.NodesOf(4))

			want := h.files()
			for dir := range strings.FieldsSeq(c.deleted) {
				want = slices.DeleteFunc(want, func(name string) bool {
					return host.IsWithin(name, h.path(dir)) && filepath.Base(name) != "thesis"
				})
			}

			plan, err := h.inspectAndPlan()
			h.must(err)

			var shown []string

			for _, s := range plan.Steps {
				if s.Kind == change.StepDeleteDir && !s.Done {
					shown = append(shown, strings.TrimPrefix(s.Path, h.root+"/"))
				}
			}

			if slices.Sort(shown); c.outcome == done && strings.Join(shown, " ") != c.deleted {
				t.Errorf("the plan deletes %q, want %q", shown, c.deleted)
			}

			h.Expect(func() (string, string) { return h.Execute(t.Context(), plan) }, c.outcome, c.changes, c.output)

			if got := h.files(); !slices.Equal(got, want) {
				t.Errorf("the host has %q, want %q", got, want)
			}
		})
	}
}

func TestLinksToOwnFiles(t *testing.T) {
	runLinkCases(t, []linkCase{
		{
			name: "parent",
			arrange: func(h *linkedHost) {
				h.must(ownershiptest.Exporters(h.path("kv/monitor")).Write())
				h.move("kv", "disk")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk/data disk/deploy disk/log disk/monitor",
		},
		{
			name: "data directory",
			arrange: func(h *linkedHost) {
				h.move("kv/data", "disk/a")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk/a kv/deploy kv/log",
		},
		{
			name: "deploy directory",
			arrange: func(h *linkedHost) {
				h.move("kv/deploy", "disk/a")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk/a kv/data kv/log",
		},
		{
			name: "parent of both TiFlash disks",
			arrange: func(h *linkedHost) {
				h.useTiFlash()
				h.move("kv", "disk")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk/data disk/data2 disk/deploy disk/log",
		},
		{
			name: "each TiFlash disk",
			arrange: func(h *linkedHost) {
				h.useTiFlash()
				h.move("kv/data", "disk1/a")
				h.move("kv/data2", "disk2/a")
			},
			outcome: inconclusive,
			output:  "--confirm-dir",
		},
		{
			name: "each TiFlash disk with a confirmation",
			arrange: func(h *linkedHost) {
				h.useTiFlash()
				h.move("kv/data", "disk1/a")
				h.move("kv/data2", "disk2/a")
				h.Confirmed = []HostDir{{"10.0.0.4", h.path("disk2/a")}}
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk1/a disk2/a kv/deploy kv/log",
		},
		{
			name: "data inside the log directory",
			arrange: func(h *linkedHost) {
				h.move("kv/log", "disk")
				h.move("kv/data", "disk/a")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk kv/deploy",
		},
		{
			name: "data on a detached disk",
			arrange: func(h *linkedHost) {
				h.move("kv/data", "disk/a")
				h.rename("disk", "detached")
			},
			outcome: refused,
			output:  "which does not exist",
		},
	})
}

func TestLinksToForeignFiles(t *testing.T) {
	runLinkCases(t, []linkCase{
		{
			name: "data of a live store",
			arrange: func(h *linkedHost) {
				h.deployLiveStore()
				h.link("kv/data", "other/data")
			},
			outcome: refused,
			output:  "does not belong",
		},
		{
			name: "deploy directory of a live store",
			arrange: func(h *linkedHost) {
				h.deployLiveStore()
				h.link("kv/deploy", "other/deploy")
			},
			outcome: refused,
			output:  "does not belong",
		},
		{
			name: "data of another cluster",
			arrange: func(h *linkedHost) {
				h.deploy("other", ownershiptest.Store{ClusterID: h.Owner.ClusterID + 1, ID: 4, Address: h.Owner.Address, PD: "10.9.0.1:2379"})
				h.link("kv/data", "other/data")
			},
			outcome: refused,
			output:  "does not belong",
		},
		{
			name: "RocksDB of another program",
			arrange: func(h *linkedHost) {
				h.must(ownershiptest.Files{h.path("other/db/IDENTITY"): {Content: "x", Modified: time.Now().Add(-48 * time.Hour)}}.Write())
				h.link("kv/data", "other")
			},
			outcome: inconclusive,
			output:  "--confirm-dir",
		},
		{
			name: "root directory",
			arrange: func(h *linkedHost) {
				h.link("kv/data", "/")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/deploy kv/log",
			output:  "top-level directory",
		},
		{
			name: "one directory by two paths",
			arrange: func(h *linkedHost) {
				h.setTopology(withNeighbour)
				h.move("kv/data", "disk/a")
				h.link("other/data", "disk/a")
			},
			outcome: refused,
			output:  "keep the data directory",
		},

		{
			name: "log directory",
			arrange: func(h *linkedHost) {
				h.write("other/tikv.log", "")
				h.link("kv/log", "other")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/data kv/deploy",
			output:  "keep the log directory",
		},
		{
			name: "shared log directory",
			arrange: func(h *linkedHost) {
				h.move("kv/log", "logs")
				h.write("logs/billing/thesis", "")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/data kv/deploy logs",
		},
		{
			name: "two links that resemble a linked parent",
			arrange: func(h *linkedHost) {
				h.write("disk/log/tikv.log", "")
				h.move("kv/data", "disk/data")
				h.link("kv/log", "disk/log")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "disk/data kv/deploy",
			output:  "keep the log directory",
		},
		{
			name: "tree with one writable directory",
			arrange: func(h *linkedHost) {
				h.write("other/tikv.log", "")
				h.move("kv/data", "other/uploads/a")
				h.link("kv/log", "other")
				h.write("kv/deploy/scripts/run_tikv.sh", "--addr 10.0.0.4:20160 --pd 10.0.0.1:2379 --data-dir @/kv/log/uploads/a")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/deploy other/uploads/a",
			output:  "keep the log directory",
		},
		{
			name: "Raft directory",
			arrange: func(h *linkedHost) {
				h.setTopology(withRaftDir)
				h.write("kv/deploy/conf/tikv.toml", "raft-engine.dir = '@/kv/raft'")
				h.write("other/0000000000000001.raftlog", "")
				h.link("kv/raft", "other")
			},
			outcome: inconclusive,
			output:  "target of a symbolic link",
		},
		{
			name: "exporter directory",
			arrange: func(h *linkedHost) {
				h.write("other/conf/blackbox.yml", "")
				h.link("kv/monitor", "other")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/data kv/deploy kv/log",
			output:  "the exporters will remain",
		},
		{
			name: "exporters of another cluster",
			arrange: func(h *linkedHost) {
				h.must(ownershiptest.Exporters(h.path("other")).Write())
				h.link("kv/monitor", "other")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/data kv/deploy kv/log",
			output:  "the exporters will remain",
		},
	})
}

func TestLinksThatChange(t *testing.T) {
	runLinkCases(t, []linkCase{
		{
			name: "during the prompt",
			arrange: func(h *linkedHost) {
				h.deployLiveStore()
				h.move("kv/data", "disk/a")
				h.AfterApproval = func() { h.link("kv/data", "other/data") }
			},
			outcome: stopped,
			output:  "the symbolic link in",
		},
		{
			name: "from an empty directory during the prompt",
			arrange: func(h *linkedHost) {
				h.move("kv/data", "disk/a")
				h.must(os.Mkdir(h.path("empty"), 0o700))
				h.link("kv/data", "empty")
				h.AfterApproval = func() { h.link("kv/data", "disk/a") }
			},
			outcome: stopped,
			output:  "the symbolic link in",
		},
		{
			name: "during the migration",
			arrange: func(h *linkedHost) {
				h.move("kv/data", "disk/a")
				h.approvePreview()
				h.move("disk/a", "disk/b")
			},
			outcome: done,
			changes: nodeOnly,
			deleted: "kv/deploy kv/log",
			output:  "disk/b will remain on 10.0.0.4: its deletion was not approved",
		},
		{
			name: "to a live store during the migration",
			arrange: func(h *linkedHost) {
				h.deployLiveStore()
				h.move("kv/data", "disk/a")
				h.approvePreview()
				h.link("kv/data", "other/data")
			},
			outcome: refused,
			output:  "does not belong",
		},
	})
}

// A link that leads to the store does not make the other files there the store's.
func TestLinkIntoSharedDirectory(t *testing.T) {
	runLinkCases(t, []linkCase{
		{
			name: "data in a shared directory",
			arrange: func(h *linkedHost) {
				h.move("kv/data", "shared")
				h.write("shared/alice/thesis", "")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/deploy kv/log shared",
		},
		{
			name: "parent leads to a foreign sibling",
			arrange: func(h *linkedHost) {
				h.rename("kv/log", "oldlog")
				h.move("kv", "srv")
				h.write("srv/log/thesis", "")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "srv/data srv/deploy srv/log",
		},
	})
}

func TestTiFlashLosesOnlyItsEntries(t *testing.T) {
	runLinkCases(t, []linkCase{
		{
			name: "everyday names",
			arrange: func(h *linkedHost) {
				h.useTiFlash()

				for name := range strings.FieldsSeq(`data/data/t_9/stable/dmf_1/1.dat data/metadata/db_2.sql data/metadata/db_2/t_9.sql
				data/tmp/tmp_sort_1 data/cores/core.7 data/page/kvstore/wal/log_1_0 data/status log/stdout log/tiflash.log.2026-01-31-23_59_59.123.gz
				data/data/mysql/thesis data/tmp/thesis data/metadata/thesis data2/status/thesis deploy/bin/thesis`) {
					h.write("kv/"+name, "")
				}
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/data kv/data2 kv/deploy kv/log",
		},
		{
			name: "the proxy has other directories",
			arrange: func(h *linkedHost) {
				h.useTiFlash()
				h.rename("kv/data/flash", "nvme/flash")
				h.write("kv/deploy/conf/tiflash-learner.toml", "storage.data-dir = '@/nvme/flash'\nraft-engine.dir = '../raft'")
				h.write("kv/raft/0000000000000001.raftlog", "")
				h.write("nvme/page/1", "")
			},
			outcome: done,
			changes: nodeAndRecord,
			deleted: "kv/data kv/data2 kv/deploy kv/log kv/raft nvme/flash",
		},
	})
}

func TestForgedRecordAddsNoDirectory(t *testing.T) {
	runLinkCases(t, []linkCase{
		{
			name: "it has only files of others",
			arrange: func(h *linkedHost) {
				h.write("other/thesis", "")
				h.forgeHostRecord(func(in *topology.Instance) { in.LogDir = h.path("other") })
				h.setTopology("tikv_servers: [{host: 10.0.0.1}]")
			},
			outcome: done,
			changes: "records",
			deleted: "kv/data kv/deploy kv/log",
		},
	})
}
