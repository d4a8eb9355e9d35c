package clitest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/pd/metadata"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// lostPDs is a cluster that has lost all three PD members. It has a topology, a one-minute-old backup, and
// hosts whose commands run locally with a no-op systemctl.
type lostPDs struct {
	*testing.T
	ui.Prompter
	dir, net string // the hosts are net+"1" to net+"3"
	id       uint64 // of the next backup
	path     string // of the last backup
	down     string // an unreachable host
	args     []string
	shell    session.Options // the options of ebb shell
	// meanwhile is called during the confirmation prompt.
	meanwhile func()
	client    pdclient.Config // the last one
	// now is the time at which the next command starts. It does not depend on the speed of the test.
	now time.Time
	// hostLead is how far the clocks of the hosts are ahead of now.
	hostLead time.Duration
}

const (
	lostID      = 7034215976384921731
	lostRoot    = "/pd/7034215976384921731/"
	lostBackups = "state/ebb/metadata"
)

var lostNets atomic.Int32

func newLostPDs(t *testing.T) *lostPDs {
	c := &lostPDs{T: t, dir: t.TempDir(), net: fmt.Sprintf("127.7.%d.", lostNets.Add(1)%256), id: lostID, now: time.Now()}
	c.topology("{host: 10.0.1.11}")
	c.write("bin/systemctl", "#!/bin/sh\n")
	c.backup(lostBackups, time.Minute)

	return c
}

func (c *lostPDs) topology(stores string) {
	text := "global: {user: root}\ntikv_servers: [" + stores + "]\npd_servers:\n"

	for _, n := range "123" {
		text += fmt.Sprintf("  - {host: %s%c, deploy_dir: %s/%[2]c, data_dir: %s/%[2]c/data}\n", c.net, n, c.dir)
		c.write(string(n)+"/scripts/run_pd.sh", "--client-urls=http://0.0.0.0:2379\n")
		c.write(string(n)+"/conf/pd.toml", "initial-cluster-token = \"earlier\"\n[log]\n")
	}

	c.write("topology.yaml", text)
}

func (c *lostPDs) write(name, text string) {
	path := filepath.Join(c.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
		c.Fatal(err)
	}
}

func pdNumber(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// backup writes a backup of the given age and returns its marker. The keys in lacks are omitted.
func (c *lostPDs) backup(dir string, ago time.Duration, lacks ...string) (mark string) {
	b := &metadata.Backup{ClusterID: c.id, Time: c.now.Add(-ago)}
	b.Keys = []metadata.Key{{Key: []byte(pdkeys.ClusterIDKey), Value: pdNumber(c.id)}}

	for key, value := range map[string][]byte{
		"raft":      {1},
		"raft/s/1":  []byte("\x08\x01\x12\x0f10.0.1.11:20160"),
		"alloc_id":  pdNumber(1000),
		"timestamp": pdNumber(1),
		"config":    []byte(`{"schedule":{}}`),
	} {
		if !slices.Contains(lacks, key) {
			b.Keys = append(b.Keys, metadata.Key{Key: fmt.Appendf(nil, "/pd/%d/%s", c.id, key), Value: value})
		}
	}

	c.path, _ = b.Write(filepath.Join(c.dir, dir))

	if r, err := metadata.NewRestore(b, time.Now()); err == nil {
		return r.Mark
	}

	return ""
}

// The contents of PD's database in the lost cluster, and in another one that has a store.
const (
	lostData  = lostRoot + "raft\x10"
	otherData = "/pd/5/raft\x10 /pd/5/raft/s/00000000000000000001\x10"
)

// data puts PD's database on some hosts.
func (c *lostPDs) data(hosts, text string) {
	for _, n := range hosts {
		c.write(string(n)+"/data/member/snap/db", text)
	}
}

// simulateInterruptedRestore simulates an interrupted restore of the latest backup, which wrote some data and stopped the new
// PDs again.
func (c *lostPDs) simulateInterruptedRestore(hosts, written string) {
	c.data(hosts, c.backup(lostBackups, time.Second)+written)
	c.write("3/scripts/run_pd.sh", "--client-urls=http://0.0.0.0:12379\n")
}

// pd starts a PD with a cluster at a port of the first host.
func (c *lostPDs) pd(port string, id uint64, members int) *pdtest.PD {
	pd := pdtest.New(c.T, pdtest.V8_5, pdtest.Members(members))
	client, _ := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	_ = client.Keys().Write(c.Context(), lostRoot+"raft", nil)

	pd.Edit(func(s *pdtest.State) { s.ClusterID = id })
	pd.Put(pdkeys.ClusterIDKey, pdNumber(id))

	if id != emptyPD {
		pd.Put(metadata.RaftKey(id), []byte{1})
	}

	listener, err := new(net.ListenConfig).Listen(c.Context(), "tcp4", c.net+"1:"+port)
	if err != nil {
		c.Fatal(err)
	}

	behind, _ := url.Parse(pd.URLs()[0])
	go http.Serve(listener, httputil.NewSingleHostReverseProxy(behind))
	c.Cleanup(func() { listener.Close() })

	return pd
}

// emptyPD is the id of a PD without a cluster.
const emptyPD = 1

func (c *lostPDs) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	if address == c.net+c.down+":22" {
		return nil, sshexec.ErrUnreachable
	}

	return c, nil
}

func (c *lostPDs) Run(ctx context.Context, command sshexec.Cmd) (string, error) {
	if command.Argv[0] == "date" {
		return fmt.Sprintln(c.now.Add(c.hostLead).Unix()), nil
	}

	cmd := exec.CommandContext(ctx, "env", command.Argv...) // env searches the PATH below
	cmd.Env = []string{"PATH=" + c.dir + "/bin:" + os.Getenv("PATH")}
	out, err := cmd.Output()

	return string(out), err
}

func (c *lostPDs) Close() {}

func (c *lostPDs) TypedConfirm(ctx context.Context, action, _ string) (bool, error) {
	return c.Confirm(ctx, action)
}

func (c *lostPDs) Confirm(context.Context, string) (bool, error) {
	c.meanwhile()

	return true, nil
}

// ebb runs a command without real sleeps and returns the exit code and the output on one line.
func (c *lostPDs) ebb(args ...string) (cmd.ExitCode, string) {
	streams := ui.NewTestStreams("")
	streams.Setenv("XDG_STATE_HOME", c.dir+"/state")
	streams.SetTTY(true, false, true)

	var slept atomic.Int64 // a request that has lost a race can read the clock after the command has ended

	env, start := cmd.NewEnv(streams.Streams), c.now
	env.Prompter, env.ShellCluster = c, c.shell
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return c }
	env.Lookup = func(_ context.Context, host string) ([]string, error) {
		return []string{strings.Replace(host, "kv", "10.0.1.", 1)}, nil
	}
	env.Now = func() time.Time { return start.Add(time.Duration(slept.Load())) }
	env.Sleep = func(context.Context, time.Duration) error { slept.Add(int64(time.Minute)); return nil }

	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		c.client = config
		config.Sleep = func(context.Context, time.Duration) error { return errors.New("no second attempt") }

		return pdclient.New(config)
	}

	code := cmd.Run(c.Context(), env, args)
	c.now = c.now.Add(time.Second)

	return code, strings.Join(strings.Fields(streams.OutBuf.String()+streams.ErrBuf.String()), " ")
}

// TestPDRestoreEvidence covers a restore with each piece of evidence missing, empty, stale or
// contradictory. A case is "name | flags | exit code | part of the output".
func TestPDRestoreEvidence(t *testing.T) {
	t.Parallel()

	for text, prepare := range map[string]func(c *lostPDs){
		// The backup.
		"all is well | --dry-run | 0 | (60s ago) from":                              nil,
		"it shows the commands | --dry-run | 0 | 3: systemctl stop pd-2379.service": nil,
		"no backup | --dir none --yes | 4 | no backup":                              nil,
		"there is a newer one | --dry-run | 0 | (20s ago) from":                     func(c *lostPDs) { c.backup(lostBackups, 20*time.Second) },
		"from the future | --yes | 3 | but PD's clock shows":                        func(c *lostPDs) { c.backup(lostBackups, -time.Hour) },
		"it lacks the ids | --yes | 3 | alloc_id":                                   func(c *lostPDs) { c.backup(lostBackups, 0, "alloc_id") },
		"it lacks the clock | --yes | 3 | last timestamp":                           func(c *lostPDs) { c.backup(lostBackups, 0, "timestamp") },
		"it lacks the stores | --yes | 3 | no stores":                               func(c *lostPDs) { c.backup(lostBackups, 0, "raft/s/1") },

		"the newest is empty | --yes | 3 | the last moment that can be restored is": func(c *lostPDs) {
			c.backup(lostBackups, 0)
			_ = os.Truncate(c.path, 0)
		},
		"an older one is damaged | --until 2m --dry-run | 0 | cannot be used": func(c *lostPDs) {
			c.backup(lostBackups, 2*time.Minute)
			c.backup(lostBackups, 90*time.Second)
			_ = os.Truncate(c.path, 0)
		},
		"a newer one is in the directory of pd backup | --dry-run | 0 | /nfs/pd-": func(c *lostPDs) {
			c.backup("nfs", 0)
			c.ebb("pd", "backup", "--dir", c.dir+"/nfs", "-u", c.net+"1:1")
		},
		"that directory is not mounted | --yes | 5 | nfs, but that directory now has none": func(c *lostPDs) {
			c.backup("nfs", 0)
			c.ebb("pd", "backup", "--dir", c.dir+"/nfs", "-u", c.net+"1:1")
			os.RemoveAll(c.dir + "/nfs")
		},

		// The moment.
		"it is no time | --until noon --yes | 4 | is not a valid time":                                nil,
		"it is in the future | --until 2999-01-01T00:00 --yes | 4 | is in the future":                 nil,
		"before the first backup | --until 1h --yes | 4 | first moment after that: ebb pd restore -t": nil,
		"after the last backup | --until 1s --yes | 3 | known to be complete only up to":              nil,
		"between two snapshots | --until 30m --yes | 3 | the backup has a gap from": func(c *lostPDs) {
			c.backup(lostBackups, time.Hour)
		},

		"it counts from PD's clock | --until 61m --dry-run | 0 | Restore the state at": func(c *lostPDs) {
			c.backup(lostBackups, time.Minute+4*time.Second)
			c.backup(lostBackups, time.Minute-4*time.Second)
			c.hostLead = time.Hour
		},
		"it is in the future only on this machine | --dry-run | 0 | Restore the state at": func(c *lostPDs) {
			c.args = []string{"--until", metadata.FormatTime(c.now.Add(-time.Minute))}
			c.now, c.hostLead = c.now.Add(-time.Hour), time.Hour
		},

		// The cluster.
		"another cluster | --yes | 3 | none of its stores is in": func(c *lostPDs) { c.topology("{host: 10.9.9.9}") },

		"a person knows better | --dry-run --cluster-id 7034215976384921731 | 0 | stop PD": func(c *lostPDs) {
			c.topology("{host: 10.9.9.9}")
		},
		"a store has joined since | --dry-run | 0 | on 10.0.1.12 run systemctl restart tikv-20160.service": func(c *lostPDs) {
			c.topology("{host: 10.0.1.11}, {host: 10.0.1.12}")
		},
		"the topology has the name of its host | --dry-run | 0 | one node with two addresses": func(c *lostPDs) {
			c.topology("{host: kv11}")
		},
		"backups of several clusters | --yes | 4 | backups of several clusters": func(c *lostPDs) {
			c.id = 5
			c.backup(lostBackups, 0)
		},
		"this machine knows which one | --dry-run | 0 | (60s ago) from": func(c *lostPDs) {
			c.id = 5
			c.backup(lostBackups, 0)
			_ = state.SetClusterOf(c.dir+"/state/ebb", c.dir+"/topology.yaml", lostID)
		},

		// The hosts.
		"their clocks are behind | --yes | 5 | --accept-risk pd-clock":                  func(c *lostPDs) { c.hostLead = -30 * time.Second },
		"one has PD's data | --yes | 3 | 2: PD's data is in":                            func(c *lostPDs) { c.data("2", lostData) },
		"which is of no use | --dry-run --accept-risk old-data | 0 | start empty PDs":   func(c *lostPDs) { c.data("2", lostData) },
		"cut off after the first write | --dry-run | 0 | start empty PDs":               func(c *lostPDs) { c.simulateInterruptedRestore("123", "") },
		"cut off after the last write | --yes | 0 | Started PD on its usual":            func(c *lostPDs) { c.simulateInterruptedRestore("123", lostData) },
		"only one host has what was written | --yes | 3 | 1: PD's data is in":           func(c *lostPDs) { c.simulateInterruptedRestore("1", lostData) },
		"the data cannot be read | --yes | 5 | search for PD's data on":                 func(c *lostPDs) { c.write("1/data/member/snap/db/x", "") },
		"one does not answer | --yes | 5 | PD may still be running":                     func(c *lostPDs) { c.down = "3" },
		"a person can log in | --dry-run | 5 | systemctl start pd-2379.service # write": func(c *lostPDs) { c.down = "3" },
		"it is lost | --dry-run --accept-risk missing-pds | 0 | replace 127.7.":         func(c *lostPDs) { c.down = "3" },

		"only its PD answers | --yes --accept-risk missing-pds | 5 | fix the SSH login": func(c *lostPDs) {
			c.pd("2379", emptyPD, 1)
			c.down = "1"
		},
		"one has a PD that was started empty | --dry-run | 0 | start empty PDs": func(c *lostPDs) {
			c.data("2", "/pd/5/raft\x10 "+lostRoot+"raft/s/1\x10")
		},
		"one has another cluster | --yes | 3 | 2: the data of cluster 5 is in": func(c *lostPDs) { c.data("2", otherData) },
		"which is not old data | --yes --accept-risk old-data | 3 | 2: the data of cluster 5 is in": func(c *lostPDs) {
			c.write("1/data/member/snap/db/x", "") // unreadable
			c.data("2", otherData)
		},
		"that cluster is of no use | --dry-run --accept-risk other-cluster | 0 | start empty PDs": func(c *lostPDs) {
			c.data("123", otherData)
		},
		"another backup was written | --yes | 3 | 1: PD's data is in": func(c *lostPDs) {
			c.simulateInterruptedRestore("123", lostData)
			c.backup(lostBackups, 0)
		},
		"another restore empties them again | --yes | 8 | another restore is writing into the new PDs": func(c *lostPDs) {
			c.simulateInterruptedRestore("123", lostData)
			c.write("bin/systemctl", "rm -f "+c.dir+"/?/data/member/snap/db")
		},
		"a disk is not mounted | --yes | 5 | 2/data is not mounted": func(c *lostPDs) {
			c.data("2", "")
			c.write("bin/awk", "echo "+c.dir+"/2/data")
		},

		// The PDs at the real ports.
		"PD works | --yes | 3 | there is nothing to restore": func(c *lostPDs) { c.pd("2379", lostID, 1) },
		"another cluster | --yes | 3 | but serves cluster 5": func(c *lostPDs) { c.pd("2379", 5, 1) },

		"PD works, and a moment is named | --until 1m --yes | 3 | restores only into new PDs": func(c *lostPDs) {
			c.pd("2379", lostID, 1)
		},
		"PD may be slow | --dry-run --pd-timeout 2m | 0 | new PDs 4. stop PD again": func(c *lostPDs) {
			c.Cleanup(func() {
				if c.client.Timeout != 2*time.Minute {
					c.Errorf("PD is taken for lost after %s", c.client.Timeout)
				}
			})
		},
		"PD works, and is named | --yes | 3 | there is nothing to restore": func(c *lostPDs) {
			c.args = []string{"-u", c.pd("2379", lostID, 1).URLs()[0]}
		},
		"PD does not serve its keys | --yes | 9 | its JSON gateway is disabled": func(c *lostPDs) {
			c.pd("2379", lostID, 1).Edit(func(s *pdtest.State) { s.Etcd.GatewayOff = true })
		},
		"PD is back during the question |  | 3 | there is nothing to restore": func(c *lostPDs) {
			c.meanwhile = func() { c.pd("2379", lostID, 1) }
		},
		"another restore advances during the confirmation |  | 3 | now at a different step": func(c *lostPDs) {
			c.meanwhile = func() { c.pd("12379", emptyPD, 3) }
		},
		"one is still at its new port | --dry-run | 0 | passed. 1. start PD on its usual port": func(c *lostPDs) {
			c.pd("2379", lostID, 1)
			c.simulateInterruptedRestore("123", lostData)
		},

		"one was not started again | --dry-run | 0 | passed. 1. start PD on its usual port": func(c *lostPDs) {
			c.pd("2379", lostID, 1)
			c.data("123", c.backup(lostBackups, time.Second)+lostData)
		},

		// The new PDs.
		"they have another backup | --yes | 3 | not from this backup": func(c *lostPDs) { c.pd("12379", lostID, 1) },

		"a TiKV has found them | --yes --port-offset 20000 | 3 | already serves cluster 5": func(c *lostPDs) {
			c.pd("22379", 5, 1)
		},
		"they are strangers | --yes | 3 | only 1 of the 3 new PDs have joined the new cluster": func(c *lostPDs) {
			c.pd("12379", emptyPD, 1)
			c.down = "1"
		},
		"another restore has left half of a backup | --yes | 0 | Wrote the backup": func(c *lostPDs) {
			pd := c.pd("12379", emptyPD, 3)
			pd.Put(lostRoot+"rules/half", []byte("{}"))
			c.down = "1"

			c.Cleanup(func() {
				if pd.Value(lostRoot+"rules/half") != nil || pd.Value(lostRoot+"raft/s/1") == nil {
					c.Error("PD does not have the backup, and nothing else")
				}
			})
		},
		"their clock is behind | --yes | 3 | but PD's clock shows": func(c *lostPDs) {
			c.pd("12379", emptyPD, 3).Advance(-time.Hour)
			c.down = "1"
		},
		"their clock falls behind after the plan |  | 3 | but PD's clock shows": func(c *lostPDs) {
			pd := c.pd("12379", emptyPD, 3)
			c.down = "1"
			c.meanwhile = func() { pd.Advance(-time.Hour) }
		},
		"their clock is behind by less than the age of the backup | --yes | 5 | --accept-risk pd-clock": func(c *lostPDs) {
			c.pd("12379", emptyPD, 3)
			c.now, c.down = c.now.Add(time.Hour), "1"
		},
		"only their clock is behind, not that of the first host | --yes | 5 | --accept-risk pd-clock": func(c *lostPDs) {
			pd := c.pd("12379", emptyPD, 3)
			c.now = c.now.Add(time.Hour)

			c.Cleanup(func() {
				if pd.Value(pdkeys.RestoredKey) != nil {
					c.Error("the backup was written")
				}
			})
		},
		"ebb cannot log in to finish | --dry-run | 0 | ebb cannot run the steps on the hosts": func(c *lostPDs) {
			c.pd("12379", emptyPD, 3)
			c.down = "1"
		},
		"a person goes on | --yes | 0 | the next one. # stop PD again": func(c *lostPDs) {
			c.pd("12379", emptyPD, 3)
			c.down = "1"
		},
		// An interrupted step is repeated on all hosts. The new PDs join only members with the same token.
		"they do not start, twice | --yes | 8 | Moved the old data aside": func(c *lostPDs) {
			c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--yes")

			c.Cleanup(func() {
				config, _ := os.ReadFile(c.dir + "/3/conf/pd.toml")
				script, _ := os.ReadFile(c.dir + "/3/scripts/run_pd.sh")

				if strings.Count(string(config), "token") != 1 || !strings.Contains(string(config), `"ebb-`) ||
					!strings.Contains(string(script), ":12379") {
					c.Errorf("PD is started with\n%s%s", config, script)
				}
			})
		},
	} {
		parts := strings.Split(text, " | ")

		t.Run(strings.Map(plainName, parts[0]), func(t *testing.T) {
			t.Parallel()

			c := newLostPDs(t)
			if prepare != nil {
				prepare(c)
			}

			code, said := c.ebb(slices.Concat(
				[]string{"pd", "restore", "-t", c.dir + "/topology.yaml"}, strings.Fields(parts[1]), c.args)...)
			if fmt.Sprint(int(code)) != parts[2] || !strings.Contains(said, parts[3]) {
				t.Errorf("want %s, got %d: %s", text, code, said)
			}
		})
	}
}

// plainName drops the commas of a test's name: in a topology they separate directories.
func plainName(r rune) rune {
	if r == ',' {
		return -1
	}

	return r
}

func TestPDRestoreRejectsInvalidNewPort(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)

	code, out := c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--yes", "--port-offset=64000")
	if code != cmd.ExitUsage || !strings.Contains(out, "cannot use port 66379") {
		t.Errorf("exit %d: %s", code, out)
	}
}

// A relative time means another moment in each run, so a second run must use that of the first.
func TestPDRestoreResumesWithSameMoment(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	for ago := 2 * time.Hour; ago > 2*time.Hour-10*time.Minute; ago -= 5 * time.Second {
		c.backup(lostBackups, ago)
	}

	restore := []string{"pd", "restore", "-t", c.dir + "/topology.yaml"}

	code, first := c.ebb(append(restore, "--until", "2h ago", "--yes")...) // the new PDs do not start
	_, moment, _ := strings.Cut(first, "Restore the state at ")
	moment, _, _ = strings.Cut(moment, " ")

	if code != cmd.ExitPartial || moment == "" || !strings.Contains(first, "the restore will omit") {
		t.Fatalf("exit %d: %s", code, first)
	}

	for flags, want := range map[string]string{
		"--until=2h ago": "resuming the restore to ",
		"--verbose":      "was interrupted",
		"--until=latest": "It has no changes after the restored moment",
	} {
		_, out := c.ebb(append(restore, flags, "--dry-run")...)
		if isResumed := strings.Contains(out, "state at "+moment); !strings.Contains(out, want) ||
			isResumed != (flags == "--until=2h ago") {
			t.Errorf("%s: want %q: %s", flags, want, out)
		}
	}
}

func TestPDRestoreInShell(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	pd := c.pd("22379", emptyPD, 1)
	c.shell = session.Options{PDEndpoints: pd.URLs(), UseProxy: true, ClusterID: lostID}

	code, said := c.ebb("pd", "restore", "--yes")
	if code != cmd.ExitDone || pd.Value(lostRoot+"raft/s/1") == nil || !c.client.UseProxy {
		t.Errorf("exit %d with %+v: %s", code, c.client, said)
	}
}

// A confirmation can take minutes, so pd resume must refresh its snapshot afterwards.
func TestPDResumeRefreshesAfterConfirmation(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	pd := c.pd("2379", lostID, 1)
	pd.AddStores(1, 2, 3)
	pd.AddRegions(3, 1, 2, 3)
	pd.Put(pdkeys.SchedulingKey, []byte("{}"))
	c.meanwhile = func() { pd.Silence(2, time.Hour) }

	if code, said := c.ebb("pd", "resume", "-u", pd.URLs()[0]); code != cmd.ExitRefused || !strings.Contains(said, "cluster changed") {
		t.Errorf("exit %d: %s", code, said)
	}
}

// A continuous backup can exceed the size limit of the other files on a command line.
func TestPDRestoreAcceptsLargeFile(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	c.backup(lostBackups, time.Hour)

	if err := os.Truncate(c.path, 17<<20); err != nil {
		t.Fatal(err)
	}

	_, out := c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--backup", c.path, "--dry-run")
	if !strings.Contains(out, "the last moment that can be restored") {
		t.Errorf("the file was not read: %s", out)
	}
}

func TestPDRestoreNamesTheClockOfTheMoment(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	c.backup(lostBackups, time.Hour+2*time.Second)
	c.backup(lostBackups, time.Hour-5*time.Second)

	for until, want := range map[string]bool{"1h ago": true, "latest": false} {
		code, out := c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--until", until, "--dry-run")
		if code != cmd.ExitDone || strings.Contains(out, "are from PD's clock") != want {
			t.Errorf("%s: exit %d: %s", until, code, out)
		}
	}
}

// Without --port-offset, the command in a hint would not find the new PDs of an interrupted restore.
func TestPDRestoreHintKeepsPortOffset(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	c.backup(lostBackups, time.Hour)

	_, out := c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--port-offset=20000", "--until", "9h ago", "--dry-run")
	if !strings.Contains(out, "--port-offset 20000 --until ") {
		t.Errorf("the hint lacks the flag: %s", out)
	}
}

// PD's timestamps cannot be lowered, so the clock of the machine that restores must not affect them.
func TestPDRestoreTakesTimeFromPD(t *testing.T) {
	t.Parallel()

	for _, skew := range []time.Duration{-time.Hour, time.Hour} {
		c := newLostPDs(t)
		pd := c.pd("12379", emptyPD, 3)
		c.now, c.down = c.now.Add(skew), "1"

		code, out := c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--yes", "--accept-risk=pd-clock")
		if code != cmd.ExitDone || !strings.Contains(out, "the clocks of PD and of this machine differ") {
			t.Fatalf("skew %s: exit %d: %s", skew, code, out)
		}

		if lead := pdkeys.Timestamp(pd.Value(lostRoot + "timestamp")).Sub(pd.Now()); lead.Abs() > 30*time.Minute {
			t.Errorf("skew %s: the timestamps are %s ahead of PD's clock", skew, lead)
		}
	}
}

// A restore compares the time of a backup with its timestamps, so both must be on PD's clock.
func TestPDBackupTakesTimeFromPD(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	pd := c.pd("2379", lostID, 1)
	c.now = c.now.Add(-time.Hour)

	code, out := c.ebb("pd", "backup", "-u", pd.URLs()[0], "--dir", c.dir+"/new")
	files, _ := metadata.List(c.dir+"/new", 0)

	if code != cmd.ExitDone || len(files) != 1 || !strings.Contains(out, "the clocks of PD and of this machine differ") {
		t.Fatalf("exit %d: %s", code, out)
	}

	point, err := metadata.FindPoint(files, "", time.Time{})
	if err != nil {
		t.Fatal(err)
	}

	if age := pd.Now().Sub(point.Time); age > 30*time.Minute {
		t.Errorf("the backup is %s old on PD's clock", age)
	}
}

// PD's clock was fast until PD was lost, and has been corrected since. All clocks then agree, but PD has
// allocated timestamps that are still in the future.
func TestPDRestoreRefusesClockThatWasSetBack(t *testing.T) {
	t.Parallel()

	c := newLostPDs(t)
	pd := pdtest.New(t, pdtest.V8_5)
	pd.Edit(func(s *pdtest.State) { s.ClusterID = lostID })

	point, err := metadata.FindPoint([]string{c.path}, "", time.Time{})
	if err != nil {
		t.Fatal(err)
	}

	for _, k := range point.Keys {
		pd.Put(string(k.Key), k.Value)
	}

	c.now = c.now.Add(-time.Hour)

	if code, out := c.ebb("pd", "backup", "-u", pd.URLs()[0]); code != cmd.ExitDone {
		t.Fatalf("exit %d: %s", code, out)
	}

	c.now = c.now.Add(5 * time.Hour)

	for lead, want := range map[time.Duration]cmd.ExitCode{0: cmd.ExitInconclusive, time.Hour + time.Minute: cmd.ExitDone} {
		c.hostLead = lead

		if code, out := c.ebb("pd", "restore", "-t", c.dir+"/topology.yaml", "--dry-run"); code != want {
			t.Errorf("PD's clock is %s ahead: exit %d, want %d: %.600s", lead, code, want, out)
		}
	}
}
