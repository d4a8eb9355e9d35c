package cmd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/decommission"
	"ebb/internal/metadata"
	"ebb/internal/record"
	"ebb/internal/ui"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
	"ebb/topology"
	"ebb/topology/file"
)

// lostCluster is what is left of a cluster whose three PDs are gone: backups, a topology, and
// hosts to log in to.
type lostCluster struct {
	*testing.T
	dir           string            // with a backup a minute old in backup/
	path          string            // of that backup
	hosts         map[string]string // why a host of PD cannot be logged in to
	id            uint64
	store         string // address of the only store
	cluster, args []string
	// meanwhile is what happens while the question is on the screen.
	meanwhile func()
	ui.Prompter
}

func (c *lostCluster) Confirm(context.Context, string) (bool, error) {
	c.meanwhile()
	return true, nil
}

const lostID = 7034215976384921731

func newLostCluster(t *testing.T) *lostCluster {
	dir, err := os.MkdirTemp("", "lost") //nolint:usetesting // the name of a test can have a comma, which separates directories
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	c := &lostCluster{T: t, dir: dir, hosts: map[string]string{}, id: lostID, store: "10.0.1.11:20160"}
	topology := "global: {user: root, ssh_port: 22, deploy_dir: " + c.dir + "/deploy, data_dir: " + c.dir + "/data}\ntikv_servers: [{host: 10.0.1.11}]\npd_servers:\n"
	for i := 1; i <= 3; i++ {
		topology += fmt.Sprintf("  - {host: 127.7.7.%d, deploy_dir: %s/deploy%[1]d, data_dir: %[2]s/data%[1]d}\n", i,
			c.dir)
		c.write(fmt.Sprintf("deploy%d/scripts/run_pd.sh", i), "--client-urls=http://0.0.0.0:2379\n")
	}

	c.write("topology.yaml", topology)
	c.program("systemctl", "")
	c.path = c.backup("backup", time.Minute+10*time.Millisecond)
	c.cluster = []string{"-t", filepath.Join(c.dir, "topology.yaml")}
	c.args = []string{"--dir", filepath.Join(c.dir, "backup"), "--dry-run"}

	return c
}

func (c *lostCluster) write(name, text string) string {
	c.Helper()

	path := filepath.Join(c.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		c.Fatal(err)
	}

	return path
}

func (c *lostCluster) program(name, script string) {
	c.Helper()

	if err := os.Chmod(c.write("bin/"+name, "#!/bin/sh\n"+script), 0o700); err != nil {
		c.Fatal(err)
	}
}

// backup writes one that was made some time ago. lacks are keys that it does not have.
func (c *lostCluster) backup(dir string, ago time.Duration, lacks ...string) string {
	c.Helper()
	number := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	at := time.Now().Add(-ago)

	b := &metadata.Backup{
		Format:    1,
		ClusterID: c.id,
		Time:      at,
		Revision:  9,
		Keys:      []metadata.Key{{Key: []byte(metadata.ClusterIDKey), Value: number(c.id)}},
	}

	for key, value := range map[string][]byte{
		"raft": {1}, "raft/s/1": append([]byte{8, 1, 18, byte(len(c.store))}, c.store...), "alloc_id": number(1000),
		"timestamp": number(uint64(at.UnixNano())), "config": []byte(`{"schedule":{}}`),
	} {
		if !slices.Contains(lacks, key) {
			b.Keys = append(b.Keys, metadata.Key{Key: fmt.Appendf(nil, "/pd/%d/%s", c.id, key), Value: value})
		}
	}

	path, err := b.Write(filepath.Join(c.dir, dir))
	if err != nil {
		c.Fatal(err)
	}

	return path
}

// Host is a machine whose commands run on this one, with a systemctl that does nothing.
func (c *lostCluster) Host(_ context.Context, address string, _ bool) (decommission.Host, error) {
	if why := c.hosts[address]; why != "" {
		return nil, fmt.Errorf("%w: %s", sshexec.ErrUnreachable, why)
	}

	return c, nil
}

func (c *lostCluster) Close() {}

func (c *lostCluster) Run(ctx context.Context, command decommission.Command) (string, error) {
	cmd := exec.CommandContext(ctx, command.Argv[0], command.Argv[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+c.dir+"/bin:"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = &sshexec.ExitError{Status: exit.ExitCode(), Stderr: string(exit.Stderr)}
	}

	return string(out), err
}

// at lets a PD answer at the port of a new one, or at that of a lost one.
func (c *lostCluster) at(address string, pd *pdtest.PD) {
	c.Helper()
	target, _ := url.Parse(pd.URLs()[0]) // of a test server
	server := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(target))

	listener, err := new(net.ListenConfig).Listen(c.Context(), "tcp4", address)
	if err != nil {
		c.Fatal(err)
	}

	server.Listener.Close()
	server.Listener = listener
	server.Start()
	c.Cleanup(server.Close)
}

// emptyPD is a PD without a cluster.
func (c *lostCluster) emptyPD(id uint64, members int) *pdtest.PD {
	c.Helper()
	pd := pdtest.New(c.T, pdtest.V8_5, pdtest.Members(members))
	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	if err == nil {
		err = client.Keys().Write(c.Context(), metadata.RaftKey(pd.ClusterID), nil)
	}

	if err != nil {
		c.Fatal(err)
	}

	pd.Edit(func(s *pdtest.State) { s.ClusterID = id })
	pd.Put("/pd/cluster_id", binary.BigEndian.AppendUint64(nil, id))

	return pd
}

// newPDs lets PD answer at the port of the new ones, for a restore without a login. What it
// has in the end is the whole backup, or nothing of it.
func (c *lostCluster) newPDs(pd *pdtest.PD) {
	c.Helper()
	c.at("127.7.7.1:12379", pd)
	c.hosts["127.7.7.1:22"] = "no route to host"
	c.args[2] = "--yes"
	root := fmt.Sprintf("/pd/%d/", uint64(lostID))

	c.Cleanup(func() {
		restored := binary.BigEndian.Uint64(pd.Value("/pd/cluster_id")) == lostID
		if got := pd.Value(root+"raft/s/1") != nil; got != restored ||
			restored && pd.Value(root+"rules/left") != nil {
			c.Errorf("the cluster is there: %v; its stores are there: %v", restored, got)
		}
	})
}

// data puts the database of a PD with the cluster on a host.
func (c *lostCluster) data(host int) {
	c.write(fmt.Sprintf("data%d/member/snap/db", host), fmt.Sprintf("\x0a\x20/pd/%d/raft\x10\x02", uint64(lostID)))
}

// restored lets a restore have written a backup, and stopped the new PDs again.
func (c *lostCluster) restored(backup string) (mark string) {
	c.Helper()

	saved, err := metadata.Read(backup)
	if err != nil {
		c.Fatal(err)
	}

	plan, err := metadata.NewPlan(saved, time.Now())
	if err != nil {
		c.Fatal(err)
	}

	for i := 1; i <= 3; i++ {
		c.write(fmt.Sprintf("data%d/member/snap/db", i),
			fmt.Sprintf("%s\x00/pd/%d/raft\x10\x02", plan.Mark, uint64(lostID)))
	}

	c.write("deploy3/scripts/run_pd.sh", "--client-urls=http://0.0.0.0:12379\n")

	return plan.Mark
}

func (c *lostCluster) run() (code ExitCode, said string) {
	streams := ui.Test("")
	streams.Setenv("HOME", filepath.Join(c.dir, "home"))

	env := systemEnv(streams.Streams)
	if c.meanwhile != nil {
		streams.SetTTY(true, true, true)
		env.Prompter = c
	}

	// No test waits for a time to pass.
	slept := time.Duration(0)
	env.Now = func() time.Time { return time.Now().Add(slept) }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		slept += d
		return ctx.Err()
	}

	env.Hosts = func(*target, *sshOptions) hostDialer { return c }
	code = run(c.Context(), env, slices.Concat([]string{"pd", "restore"}, c.cluster, c.args))

	return code, streams.OutBuf.String() + streams.ErrBuf.String()
}

// link lets ebb pd backup have saved to a directory.
func (c *lostCluster) link(dir string) {
	streams := ui.Test("")
	streams.Setenv("HOME", filepath.Join(c.dir, "home"))

	if err := (&Env{Streams: streams.Streams}).linkBackups(filepath.Join(c.dir, dir)); err != nil {
		c.Fatal(err)
	}
}

func (c *lostCluster) knows(id uint64) {
	if err := record.SetClusterOf(filepath.Join(c.dir, "home", ".local", "state", "ebb"),
		filepath.Join(c.dir, "topology.yaml"), id); err != nil {
		c.Fatal(err)
	}
}

// TestPDRestoreEvidence says what a restore does when each piece of what it decides by is
// missing, empty, stale, or contradicts another one. Exit code 0 is a plan to go on.
func TestPDRestoreEvidence(t *testing.T) {
	const metadataDir = "home/.local/state/ebb/metadata"
	for _, tt := range []struct {
		name  string
		is    func(c *lostCluster)
		wants ExitCode
		says  string
	}{
		{"all is as it should be", func(*lostCluster) {}, ExitDone, "Backup 60s old"},

		// The backup.
		{"no backup", func(c *lostCluster) { c.args[1] = c.dir + "/none" }, ExitUsage, "no backup"},
		{"an empty file that is newer", func(c *lostCluster) {
			c.write(fmt.Sprintf("backup/pd-%d-%s.json.gz", uint64(lostID),
				time.Now().UTC().Format("20060102T150405.000Z")),
				"")
		}, ExitNo, "to take the one before it: --backup "},
		{"there is a newer one", func(c *lostCluster) { c.backup("backup", 2*time.Second) }, ExitDone, "Backup 2s old"},
		{"there is what a prune has saved, and no --dir", func(c *lostCluster) {
			c.args = c.args[2:]
			c.backup(metadataDir, time.Hour)
		}, ExitDone, "Backup 60m old"},
		{"the same, and a newer one in a directory of ebb pd backup", func(c *lostCluster) {
			c.args = c.args[2:]
			c.backup(metadataDir, time.Hour)
			c.link("backup")
		}, ExitDone, "Backup 60s old"},
		{"the same, and that directory is not mounted", func(c *lostCluster) {
			c.args = c.args[2:]
			c.backup(metadataDir, time.Hour)
			c.link("nfs")
		}, ExitCannotTell, "nfs, and there is no backup now"},
		{
			"it is from the future",
			func(c *lostCluster) { c.backup("backup", -time.Hour) },
			ExitNo,
			"but this machine's clock says",
		},

		// The cluster.
		{"this machine knows the cluster, and its id is another one", func(c *lostCluster) {
			c.knows(5)
			c.args = append(c.args, "--backup", c.path)
		}, ExitNo, "is of cluster 7034215976384921731, not 5"},
		{"none of its stores is in the topology", func(c *lostCluster) {
			c.store = "10.9.9.9:20160"
			c.args = append(c.args, "--backup", c.backup("other", time.Second))
		}, ExitNo, "none of its stores is in"},
		{"the same, and a person knows better", func(c *lostCluster) {
			c.store = "10.9.9.9:20160"
			c.args = append(c.args, "--backup", c.backup("other", time.Second), "--cluster-id",
				fmt.Sprint(uint64(lostID)))
		}, ExitDone, "Backup 1s old"},
		{"a store has joined since", func(c *lostCluster) {
			text, _ := os.ReadFile(c.cluster[1])
			c.write("topology.yaml", strings.Replace(string(text), "[{", "[{host: 10.0.1.12}, {", 1))
		}, ExitDone, "on 10.0.1.12 run systemctl restart tikv-20160.service"},
		{"there are backups of several clusters", func(c *lostCluster) {
			c.id = 5
			c.backup("backup", time.Hour)
		}, ExitUsage, "backups of several clusters"},
		{"the same, and this machine knows the cluster", func(c *lostCluster) {
			c.id = 5
			c.backup("backup", time.Second)
			c.knows(lostID)
		}, ExitDone, "Backup 60s"},
		{"there is no topology", func(c *lostCluster) {
			c.cluster, c.args = []string{"-u", "http://127.0.0.1:1"}, []string{"--dir", c.dir + "/backup", "--dry-run"}
		}, ExitCannotTell, "add --cluster-id 7034215976384921731"},

		// What PD must not do twice.
		{
			"it lacks the ids",
			func(c *lostCluster) { c.args = append(c.args, "--backup", c.backup("other", 0, "alloc_id")) },
			ExitNo,
			"alloc_id",
		},
		{
			"it lacks the timestamp",
			func(c *lostCluster) { c.args = append(c.args, "--backup", c.backup("other", 0, "timestamp")) },
			ExitNo,
			"timestamp",
		},
		{"it lacks the stores", func(c *lostCluster) {
			c.args = append(c.args, "--backup", c.backup("other", 0, "raft/s/1"), "--cluster-id",
				fmt.Sprint(uint64(lostID)))
		}, ExitNo, "no stores"},

		// The hosts.
		{"one still has PD's data", func(c *lostCluster) { c.data(2) }, ExitNo, "127.7.7.2: PD's data is in"},
		{"the same, and it is of no use", func(c *lostCluster) {
			c.data(2)
			c.args = append(c.args, "--accept-risk", "old-data")
		}, ExitDone, "2. Start PD empty"},
		{"one has the data of a PD that was started empty", func(c *lostCluster) {
			c.write("data2/member/snap/db", "/pd/5/raft\x10 /pd/7034215976384921731/raft/s/1\x10")
		}, ExitDone, "2. Start PD empty"},
		{
			"a restore was cut off after its last write",
			func(c *lostCluster) { c.restored(c.path) },
			ExitDone,
			"1. Stop PD again",
		},
		{"a restore of another backup was cut off after its last write", func(c *lostCluster) {
			c.restored(c.backup("other", time.Hour))
		}, ExitNo, "127.7.7.1: PD's data is in"},
		{"a restore was cut off after its first write", func(c *lostCluster) {
			mark := c.restored(c.path)
			for i := 1; i <= 3; i++ {
				c.write(fmt.Sprintf("data%d/member/snap/db", i), mark)
			}
		}, ExitDone, "2. Start PD empty"},
		{"this backup was restored long ago and one host still has that PD", func(c *lostCluster) {
			c.restored(c.path)
			c.write("deploy3/scripts/run_pd.sh", "")
			c.write("data2/member/snap/db", "")
			c.write("data3/member/snap/db", "")
		}, ExitNo, "127.7.7.1: PD's data is in"},
		{"another restore empties the new PDs before they are started at their ports", func(c *lostCluster) {
			c.restored(c.path)
			c.program("systemctl", `[ "$1" = stop ] && rm -f `+c.dir+"/data?/member/snap/db")
			c.args[2] = "--yes"
		}, ExitPartly, "another restore writes into the new PDs"},
		{"a disk is not mounted and PD has started without it", func(c *lostCluster) {
			c.write("data2/member/snap/db", "")
			c.program("awk", "echo "+c.dir+"/data2")
		}, ExitCannotTell, "data2 is not mounted"},
		{"ebb does the steps without being told to", func(c *lostCluster) {
			c.restored(c.path)
			c.args[2] = "--yes"
		}, ExitDone, "done Start PD on its own port"},
		{"the data cannot be read", func(c *lostCluster) {
			if err := os.MkdirAll(filepath.Join(c.dir, "data1/member/snap/db"), 0o700); err != nil {
				c.Fatal(err)
			}
		}, ExitCannotTell, "look for PD's data on 127.7.7.1"},
		{"one of three does not answer", func(c *lostCluster) {
			c.hosts["127.7.7.3:22"], c.args[2] = "no route to host", "--yes"
		}, ExitCannotTell, "PD can still run there"},
		{
			"the same, in a dry run",
			func(c *lostCluster) { c.hosts["127.7.7.3:22"] = "no route to host" },
			ExitDone,
			"1. Look for PD's data",
		},
		{"the same, and the machine is lost", func(c *lostCluster) {
			c.hosts["127.7.7.3:22"] = "no route to host"
			c.args = append(c.args, "--accept-risk", "missing-pds")
		}, ExitDone, "Replace 127.7.7.3:2379"},

		// The PDs.
		{"PD works", func(c *lostCluster) {
			c.at("127.7.7.1:2379", pdtest.New(c.T, pdtest.V8_5))
			c.args = []string{"--dir", c.dir + "/backup", "--yes"}
		}, ExitNo, "PD has this cluster: there is nothing to restore"},
		{"PD works, and is named with -u", func(c *lostCluster) {
			c.args = []string{"--dir", c.dir + "/backup", "--yes", "-u", pdtest.New(c.T, pdtest.V8_5).URLs()[0]}
		}, ExitNo, "PD has this cluster: there is nothing to restore"},
		{"PD works, and does not let its metadata be read", func(c *lostCluster) {
			pd := pdtest.New(c.T, pdtest.V8_5)
			pd.Edit(func(s *pdtest.State) { s.Etcd.GatewayOff = true })
			c.at("127.7.7.1:2379", pd)
		}, ExitUnreachable, "its JSON gateway is off"},
		{"another cluster is at its addresses", func(c *lostCluster) {
			pd := pdtest.New(c.T, pdtest.V8_5)
			pd.Put("/pd/cluster_id", binary.BigEndian.AppendUint64(nil, 5))
			pd.Put("/pd/5/raft", []byte{1})
			c.at("127.7.7.1:2379", pd)
		}, ExitNo, "PD is there, with another cluster: 5"},
		{"PD is back while the question is on the screen", func(c *lostCluster) {
			c.args = c.args[:2]
			c.meanwhile = func() { c.at("127.7.7.2:2379", pdtest.New(c.T, pdtest.V8_5)) }
		}, ExitNo, "PD has this cluster: there is nothing to restore"},

		// The new PDs.
		{
			"their port is taken",
			func(c *lostCluster) { c.args = append(c.args, "--port-offset", "20000") },
			ExitDone,
			"/:22379/",
		},
		{
			"they are empty",
			func(c *lostCluster) { c.newPDs(c.emptyPD(5, 3)) },
			ExitDone,
			"done Write the backup into the new PDs",
		},
		{"one of them was not started at its own port", func(c *lostCluster) {
			c.at("127.7.7.1:2379", pdtest.New(c.T, pdtest.V8_5))
			c.write("deploy3/scripts/run_pd.sh", "--client-urls=http://0.0.0.0:12379\n")
		}, ExitDone, "1. Start PD on its own port"},
		{
			"they have another backup",
			func(c *lostCluster) { c.at("127.7.7.1:12379", pdtest.New(c.T, pdtest.V8_5)) },
			ExitNo,
			"not from this backup",
		},
		{"a TiKV has found them", func(c *lostCluster) {
			pd := c.emptyPD(5, 3)
			pd.Put("/pd/5/raft", []byte{1})
			c.newPDs(pd)
		}, ExitNo, "has a cluster already: 5"},
		{"they do not know each other", func(c *lostCluster) {
			c.newPDs(c.emptyPD(5, 1))
		}, ExitNo, "only 1 of the 3 new PDs have found each other"},
		{"another restore has left half of a backup", func(c *lostCluster) {
			pd := c.emptyPD(5, 3)
			pd.Put(fmt.Sprintf("/pd/%d/rules/left", uint64(lostID)), []byte("{}"))
			c.newPDs(pd)
		}, ExitDone, "done Write the backup"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newLostCluster(t)
			tt.is(c)

			if code, said := c.run(); code != tt.wants ||
				!strings.Contains(strings.Join(strings.Fields(said), " "), tt.says) {
				t.Errorf("exit %d, want %d and %q:\n%s", code, tt.wants, tt.says, said)
			}
		})
	}
}

// A step that was cut off is repeated on all hosts. The new PDs only join those with their token.
func TestStartEmptyTwice(t *testing.T) {
	c := newLostCluster(t)
	c.write("deploy1/conf/pd.toml", "# a comment\n[log]\n")

	f, err := file.Load(filepath.Join(c.dir, "topology.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	h := pdHosts{topology: f.Topology, pds: f.Topology.WithRole(topology.RolePD), token: "ebb-1"}
	for range 3 {
		for _, command := range h.startEmpty(h.pds[0]) {
			if strings.HasPrefix(command, "sed ") {
				if _, err := c.Run(t.Context(), decommission.Command{Argv: []string{"sh", "-c", command}}); err != nil {
					t.Fatal(err)
				}
			}
		}

		text, err := os.ReadFile(filepath.Join(c.dir, "deploy1/conf/pd.toml"))
		if err != nil || strings.Count(string(text), `initial-cluster-token = "ebb-1"`) != 1 {
			t.Errorf("%v:\n%s", err, text)
		}
	}
}
