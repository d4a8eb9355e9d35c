package cmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/ownership/ownershiptest"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// go test ./cmd -run TestNights -nights 1000, or -night 17 to repeat one.
var (
	nights   = flag.Int("nights", 8, "how many random nights TestNights lives through")
	oneNight = flag.Int64("night", -1, "the only night of TestNights, by its seed")
)

// A night: someone starts "scale-in --one-by-one --prune --yes" for two or three stores and goes to
// bed. Hosts hang, die and come back, PD elects, answers get lost, ebb is killed, and colleagues
// cancel, prune, with ebb and with tiup, edit the topology and replace machines. In the morning the
// same command runs again until it is done.
//
// Always: data is deleted only where PD has moved all Regions away and where that was agreed to;
// PD's record of a store outlives its data; and each run ends, in a time that has a limit.
func TestNights(t *testing.T) {
	t.Parallel()

	if *oneNight >= 0 {
		newRandomNight(t, *oneNight).live()
		return
	}

	for seed := range int64(*nights) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			newRandomNight(t, seed).live()
		})
	}
}

// randomNight is a cluster in memory, with its hosts as directories. Time passes only while ebb sleeps or
// waits for a host.
type randomNight struct {
	*testing.T
	random   *rand.Rand
	dir      string
	topology string
	pd       *pdtest.PD
	machines map[string]*machine // by address
	leaving  []cluster.StoreID
	// agreed are the directories that were of these stores alone when the night began.
	agreed map[string]bool

	mu     sync.Mutex
	began  time.Time
	plan   []happening // in the order of time
	told   []string
	ebb    *process
	undone map[cluster.StoreID]bool // what a colleague has cancelled
	// asleep counts the runs of the same command that stand still while another one works. They
	// could not see that a scale-in is cancelled, so no one cancels meanwhile.
	asleep int
	disks  map[cluster.StoreID]string // where the data of a store is, also when its machine was replaced
	// commands are those that a colleague has begun, and colleagues those that run.
	commands   [][]string
	colleagues sync.WaitGroup
	// reckless is set once a colleague has removed PD's records with another tool.
	reckless bool
	tuned    bool
	// skew is how far the clock of ebb's machine is from PD's.
	skew time.Duration
}

// happening is a fault, or what a colleague does.
type happening struct {
	after time.Duration // since the night began
	what  string
	do    func()
}

// process is one run of ebb.
type process struct {
	killed chan struct{}
	once   sync.Once
}

func (p *process) kill() { p.once.Do(func() { close(p.killed) }) }

// gone never returns for a process that was killed: nothing that it would do happens.
func (p *process) gone() {
	select {
	case <-p.killed:
		select {}
	default:
	}
}

// machine is the host of one store.
type machine struct {
	night *randomNight
	store cluster.StoreID
	home  string
	// hangs accepts a login and says nothing, down does not answer at all.
	hangs, down bool
	// replaced is set for a new machine that has the address of the old one.
	replaced bool
}

const (
	nightStores = 6
	// moved is how many Regions PD moves off each leaving store in ten seconds.
	moved = 1
	// longest is how long one run may take: a limit for everything that waits.
	longest = 12 * time.Hour
)

func newRandomNight(t *testing.T, seed int64) *randomNight {
	t.Helper()

	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	n := &randomNight{
		T: t, random: rand.New(rand.NewPCG(uint64(seed), 1)), dir: root,
		topology: filepath.Join(root, "topology.yaml"),
		pd:       pdtest.New(t, pdtest.V8_5, pdtest.Members(3)), machines: make(map[string]*machine),
		agreed: make(map[string]bool), undone: make(map[cluster.StoreID]bool),
		disks: make(map[cluster.StoreID]string),
	}

	n.tuned = n.random.IntN(3) == 0
	n.skew = []time.Duration{0, 0, 10 * time.Minute, -10 * time.Minute}[n.random.IntN(4)]
	n.write("bin/systemctl", fakeSystemctl)
	ids := []cluster.StoreID{1, 2, 3, 4, 5, 6}

	text := fmt.Sprintf("global: {user: tidb, systemd_mode: user}\nmonitored: {deploy_dir: %[1]s/monitor, data_dir: %[1]s/monitor/data, log_dir: %[1]s/monitor/log}\npd_servers:\n",
		n.dir)

	for _, id := range ids[3:] {
		text += fmt.Sprintf("  - {host: %s, data_dir: %s/pd}\n", hostOf(id), n.shared(id))
	}

	text += "tikv_servers:\n"
	for _, id := range ids {
		m := &machine{night: n, store: id, home: filepath.Join(n.dir, hostOf(id))}
		n.machines[hostOf(id)], n.disks[id] = m, m.home
		m.deploy(id)
		m.write("shared/pd/member/wal", "")
		text += m.node()
	}

	n.pd.AddRegions(12+n.random.IntN(30), ids...)
	n.write("topology.yaml", text)

	for _, i := range n.random.Perm(len(ids))[:2+n.random.IntN(2)] {
		n.leaving = append(n.leaving, ids[i])
		home := n.machines[hostOf(ids[i])].home
		n.agreed[home+"/deploy"], n.agreed[home+"/data"] = true, true
		n.agreed[home+"/shared"] = ids[i] <= 3 // where no PD is
	}

	n.began = n.pd.Now()
	n.imagine()

	return n
}

func hostOf(id cluster.StoreID) string { return fmt.Sprintf("127.70.0.%d", id) }

func (n *randomNight) shared(id cluster.StoreID) string {
	return filepath.Join(n.dir, hostOf(id), "shared")
}

func (n *randomNight) write(name, text string) {
	n.Helper()

	file := filepath.Join(n.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o755)); err != nil {
		n.Fatal(err)
	}
}

func (m *machine) write(name, text string) { m.night.write(filepath.Join(hostOf(m.store), name), text) }

// fakeSystemctl knows the units of one home directory.
const fakeSystemctl = `#!/bin/sh
[ "$1" != --user ] || shift
verb=$1
for name; do :; done
file=$HOME/.config/systemd/user/$name
case $verb in
show)
  state=inactive
  [ ! -e "$HOME/active/$name" ] || state=active
  if [ "$2" = --property=ActiveState ]; then
    echo "ActiveState=$state"
  elif [ -e "$file" ]; then
    printf 'LoadState=loaded\nActiveState=%s\nUnitFileState=enabled\nFragmentPath=%s\nExecStart=%s\nMainPID=0\n' "$state" "$file" "$(sed -n 's/^ExecStart=//p' "$file")"
  else
    printf 'LoadState=not-found\nActiveState=inactive\nMainPID=0\n'
  fi;;
stop) rm -f "$HOME/active/$name";;
esac
`

// imagine makes up what happens this night.
func (n *randomNight) imagine() {
	some := func(ids []cluster.StoreID) cluster.StoreID { return ids[n.random.IntN(len(ids))] }
	minutes := func(most int) time.Duration { return time.Duration(1+n.random.IntN(most*60)) * time.Second }

	all := []cluster.StoreID{1, 2, 3, 4, 5, 6}
	for range n.random.IntN(6) {
		id, at, lasts := some(n.leaving), minutes(12), minutes(40)
		m := n.machines[hostOf(id)]
		switch n.random.IntN(15) {
		case 0:
			n.happens(at, fmt.Sprintf("the host of store %d accepts logins and says nothing, for %s", id, lasts), func() { m.hangs = true })
			n.happens(at+lasts, fmt.Sprintf("the host of store %d answers again", id), func() { m.hangs = false })
		case 1:
			n.happens(at, fmt.Sprintf("the machine of store %d dies for %s", id, lasts), func() {
				m.down = true
				n.beats(id,
					false)
			})

			n.happens(at+lasts, fmt.Sprintf("the machine of store %d is back", id), func() {
				m.down = false
				n.beats(id,
					true)
			})
		case 2:
			other := some(all)
			n.happens(at, fmt.Sprintf("store %d sends no heartbeats for %s", other, lasts), func() {
				n.beats(other,
					false)
			})

			n.happens(at+lasts, fmt.Sprintf("store %d sends heartbeats again", other), func() { n.beats(other, true) })
		case 3:
			n.happens(at, "PD elects another leader", func() { n.pd.Elect(n.random.IntN(3)) })
		case 4:
			on := []string{"DELETE /store/*", "DELETE /stores/remove-tombstone", "GET /stores", "POST /v3/kv/txn"}[n.random.IntN(4)]
			n.happens(at, "the next answer to "+on+" gets lost", func() {
				n.pd.Inject(pdtest.Fault{
					On: on, LoseReply: true,
				})
			})
		case 5:
			n.happens(at, "ebb is killed", func() { n.ebb.kill() })
		case 6:
			n.happens(at, "PD is overloaded for a while", func() {
				n.pd.Inject(pdtest.Fault{
					On:     "GET /*",
					Status: http.StatusServiceUnavailable,
					Body:   "no leader",
					Times:  1 + n.random.IntN(40),
				})
			})
		case 7:
			n.happens(at, fmt.Sprintf("a colleague cancels the scale-in of store %d", id), func() {
				if s, _ := n.pd.Store(id); s.State == cluster.Offline && n.asleep == 0 {
					n.pd.EditStore(id, func(s *cluster.Store) { s.State = cluster.Up })
					n.undone[id] = true
				}
			})
		case 8:
			n.happens(at, "a colleague runs ebb prune", func() {
				n.commands = append(n.commands,
					[]string{"prune", "--yes"})
			})
		case 9:
			n.happens(at, fmt.Sprintf("a colleague runs ebb prune --skip-unreachable for store %d", id), func() {
				if text, err := os.ReadFile(n.topology); err == nil &&
					!strings.Contains(string(text), n.shared(id)+"/pd") && !m.replaced {
					n.agreed[n.shared(id)] = true // who names a store means all that is of no one else
				}

				n.commands = append(n.commands, []string{"prune", "--yes", "--skip-unreachable", "-N", id.String()})
			})
		case 10:
			joins := n.random.IntN(2) == 0
			n.happens(at, fmt.Sprintf("the machine of store %d is replaced (with a new store: %t)", id, joins), func() {
				n.replace(id,
					joins)
			})
		case 12:
			n.happens(at, "a colleague runs the same command", func() { n.commands = append(n.commands, n.job()) })
		case 13:
			n.happens(at, fmt.Sprintf("a colleague runs ebb cancel-offline for store %d", id), func() {
				n.commands = append(n.commands, []string{"cancel-offline", "--yes", "-N", id.String()})
			})
		case 11:
			n.happens(at, "a colleague runs tiup cluster prune", n.tiupPrune)
		default:
			n.happens(at, "a colleague removes the PDs beside the stores from the topology", n.removePDs)
		}
	}
}

func (n *randomNight) happens(after time.Duration, what string, do func()) {
	n.plan = append(n.plan, happening{after, what, do})
	slices.SortStableFunc(n.plan, func(a, b happening) int { return int(a.after - b.after) })
}

// beats says whether a store sends heartbeats from now on, if PD still has it.
func (n *randomNight) beats(id cluster.StoreID, does bool) {
	switch _, known := n.pd.Store(id); {
	case !known && does && n.reckless: // nothing keeps it out
		m := n.machines[hostOf(id)]
		if _, err := os.Stat(m.home + "/active/tikv-20160.service"); err == nil && !m.replaced {
			n.tell(fmt.Sprintf("store %d joins the cluster again", id))
			m.register(id)
		}
	case !known:
	case does:
		n.pd.Revive(id)
	default:
		n.pd.Silence(id, 0)
	}
}

// removePDs leaves only the first PD in the topology. The data of the others stays where it is.
func (n *randomNight) removePDs() {
	text, err := os.ReadFile(n.topology)
	if err != nil {
		n.Error(err)
	}

	lines := slices.DeleteFunc(strings.SplitAfter(string(text), "\n"), func(line string) bool {
		return strings.Contains(line, "/shared/pd") && !strings.Contains(line, hostOf(4))
	})

	n.write("topology.yaml", strings.Join(lines, ""))
}

// replace puts another machine to the address of a store, with nothing on it, or with a new store. The
// old disk is kept somewhere.
func (n *randomNight) replace(id cluster.StoreID, joins bool) {
	m := n.machines[hostOf(id)]
	s, known := n.pd.Store(id)
	switch {
	case m.replaced:
		return
	case known && s.State != cluster.Tombstone: // force-remove is for a machine that is lost before
		n.happens(n.pd.Now().Sub(n.began)+30*time.Second,
			fmt.Sprintf("the machine of store %d is to be replaced (with a new store: %t)", id, joins), func() {
				n.replace(id,
					joins)
			})

		return
	}

	old := filepath.Join(n.dir, "scrapped", id.String())
	if err := errors.Join(os.MkdirAll(filepath.Dir(old), 0o755), os.Rename(m.home, old), os.Mkdir(m.home, 0o755)); err != nil {
		n.Error(err)
	}

	n.disks[id], m.replaced, m.down, m.hangs = old, true, false, false
	for _, dir := range []string{"data", "deploy", "shared"} {
		n.agreed[filepath.Join(m.home, dir)] = false
	}

	if !joins {
		return
	}

	successor := id + 20
	m.deploy(successor)

	text, err := os.ReadFile(n.topology)
	if err != nil {
		n.Error(err)
	}

	if !strings.Contains(string(text), m.home+"/deploy") {
		n.write("topology.yaml", string(text)+m.node())
	}
}

// deploy puts a store on a machine, and lets it join the cluster.
func (m *machine) deploy(id cluster.StoreID) {
	host := hostOf(m.store)
	m.register(id)

	store := ownershiptest.Store{
		ID: uint64(id), Address: host + ":20160", PD: hostOf(4) + ":2379", Created: time.Now().Add(-24 * time.Hour),
		DeployDir: m.home + "/deploy", DataDir: m.home + "/data", LogDir: m.home + "/shared",
	}
	m.night.pd.Edit(func(state *pdtest.State) { store.ClusterID = state.ClusterID })

	if err := store.Files().Write(); err != nil {
		m.night.Error(err)
	}

	m.write(".config/systemd/user/tikv-20160.service", "[Service]\nExecStart="+m.home+"/deploy/scripts/run_tikv.sh\n")
	m.write("active/tikv-20160.service", "")
}

func (m *machine) register(id cluster.StoreID) {
	n, host := m.night, hostOf(m.store)
	n.disks[id] = m.home
	n.pd.AddStores(id)

	n.pd.EditStore(id, func(s *cluster.Store) {
		s.Address, s.StatusAddress = host+":20160", host+":20180"
		s.Labels = []cluster.Label{{Key: "zone", Value: fmt.Sprint("z", m.store%3)}, {Key: "host", Value: host}}
	})
}

// node is its line in the topology.
func (m *machine) node() string {
	return fmt.Sprintf("  - {host: %s, deploy_dir: %[2]s/deploy, data_dir: %[2]s/data, log_dir: %[2]s/shared}\n",
		hostOf(m.store), m.home)
}

// tiupPrune does what tiup does: it deletes the data of all Tombstone stores, if their machines answer,
// and removes PD's records of all.
func (n *randomNight) tiupPrune() {
	text, err := os.ReadFile(n.topology)
	if err != nil {
		n.Error(err)
	}

	n.reckless = true
	for _, m := range n.machines {
		s, known := n.pd.Store(m.store)
		if !known || s.State != cluster.Tombstone {
			continue
		}

		n.pd.DropStore(m.store)

		if m.down || m.hangs || m.replaced {
			continue
		}

		for _, name := range []string{
			"data", "deploy", ".config/systemd/user/tikv-20160.service", "active/tikv-20160.service",
		} {
			if err := os.RemoveAll(filepath.Join(m.home, name)); err != nil {
				n.Error(err)
			}
		}

		text = []byte(strings.ReplaceAll(string(text), m.node(), ""))
	}

	n.write("topology.yaml", string(text))
}

// wantLocked: PD has a record of each store that has its data somewhere. Without it, the store could
// join again.
func (n *randomNight) wantLocked() {
	for id, home := range n.disks {
		if _, known := n.pd.Store(id); known || n.reckless {
			continue
		}

		if _, err := os.Stat(home + "/data/db/CURRENT"); err == nil {
			n.Errorf("PD has forgotten store %d, and its data is in %s", id, home)
			n.reckless = true // said once
		}
	}
}

// pass lets time go by: PD moves Regions, and what was imagined happens.
func (n *randomNight) pass(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for d > 0 {
		tick := min(d, 10*time.Second)
		d -= tick
		n.pd.Advance(tick)

		for _, id := range n.leaving {
			if s, known := n.pd.Store(id); known && s.State == cluster.Offline {
				n.pd.MoveRegions(id, max(1, int(moved*tick/(10*time.Second))))
			}
		}

		n.pd.EndScaleIns()
		n.wantLocked()

		for len(n.plan) > 0 && n.pd.Now().Sub(n.began) >= n.plan[0].after {
			now := n.plan[0]
			n.plan = n.plan[1:]
			n.tell(now.what)
			now.do()
		}
	}
}

func (n *randomNight) tell(what string) {
	n.told = append(n.told,
		time.Now().Format("05.000 ")+fmt.Sprintf("%s  %s", n.pd.Now().Sub(n.began).Round(time.Second), what))
}

// job is what runs at night.
func (n *randomNight) job() []string {
	args := []string{
		"scale-in",
		"-N",
		cluster.Join(n.leaving, ","),
		"--one-by-one",
		"--prune",
		"--yes",
		"--interval",
		"20s",
	}

	if n.tuned {
		args = append(args, "--tune")
	}

	return args
}

func (n *randomNight) cluster() []string {
	return []string{"-t", n.topology, "-u", strings.Join(n.pd.URLs(), ",")}
}

// meanwhile runs what colleagues have begun.
func (n *randomNight) meanwhile() {
	n.mu.Lock()
	begun := n.commands
	n.commands = nil
	n.mu.Unlock()

	for _, args := range begun {
		n.colleagues.Add(1)
		streams := ui.Test("")
		id, _ := strconv.Atoi(args[len(args)-1]) // of cancel-offline
		before, _ := n.pd.Store(cluster.StoreID(id))

		switch {
		case args[0] == "scale-in": // whoever begins it again wants it
			clear(n.undone)
			n.asleep++
		case args[0] == "cancel-offline" && n.asleep > 0:
			n.colleagues.Done()
			continue
		}

		code := run(context.Background(), n.env(&process{killed: make(chan struct{})}, streams),
			append(args, n.cluster()...))

		n.mu.Lock()

		if args[0] == "cancel-offline" && code == ExitDone && before.State == cluster.Offline {
			n.undone[before.ID] = true
		}

		if args[0] == "scale-in" {
			n.asleep--
		}

		n.tell(fmt.Sprintf("%v of the colleague ended with %v\n%s%s", args, code, streams.OutBuf, streams.ErrBuf))
		n.mu.Unlock()
		n.colleagues.Done()
	}
}

// run runs the command until it ends or is killed.
func (n *randomNight) run() (code ExitCode, killed bool) {
	n.Helper()
	p := &process{killed: make(chan struct{})}
	n.mu.Lock()
	n.ebb = p
	n.tell("ebb begins")
	n.mu.Unlock()
	streams := ui.Test("")
	env := n.env(p, streams)
	ended := make(chan ExitCode, 1)
	go func() { ended <- run(context.Background(), env, append(n.job(), n.cluster()...)) }()

	select {
	case code = <-ended:
	case <-p.killed:
		n.colleagues.Wait()
		n.pd.ExpireLeases()
		killed = true
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	n.tell(fmt.Sprintf("ebb ended with %v (killed: %t)\n%s%s", code, killed, streams.OutBuf, streams.ErrBuf))

	return code, killed
}

// env is that of a process.
func (n *randomNight) env(p *process, streams *ui.TestStreams) *Env {
	streams.Setenv("HOME", n.dir)
	env := systemEnv(streams.Streams)
	begun := n.pd.Now()
	env.Now = func() time.Time { p.gone(); return n.pd.Now().Add(n.skew) }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		p.gone()
		n.pass(d)
		p.gone()
		n.meanwhile()
		p.gone()

		if n.pd.Now().Sub(begun) > longest {
			n.Errorf("a run has not ended after %s", longest)
			return errors.New("the test has ended this")
		}

		return ctx.Err()
	}

	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return &nightDialer{n, p} }

	env.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		if m := n.machines[host]; m != nil && m.down {
			return nil, syscall.ETIMEDOUT
		}

		return nil, syscall.ECONNREFUSED
	}

	return env
}

// live runs the command while things happen, and then until it is done.
func (n *randomNight) live() {
	defer func() {
		if n.Failed() || *oneNight >= 0 {
			n.Log(strings.Join(n.told, "\n"))
		}
	}()

	const enough = 12
	for range enough {
		code, killed := n.run()

		if len(n.undone) > 0 { // the next run would scale the store in again, as it is told to
			n.wantUntouched(slices.Collect(maps.Keys(n.undone))...)
			return
		}

		if code == ExitDone && !killed {
			n.wantDone()
			return
		}

		n.pass(time.Hour)

		if n.Failed() {
			return
		}
	}

	n.Errorf("not done after %d runs", enough)
}

func (n *randomNight) wantDone() {
	text, err := os.ReadFile(n.topology)
	if err != nil {
		n.Error(err)
	}

	// What was not agreed to stays on its host, and with it PD's records: PD removes all at once.
	clean := !slices.ContainsFunc(n.leaving, func(id cluster.StoreID) bool {
		_, err := os.Stat(n.shared(id))
		return err == nil || n.machines[hostOf(id)].replaced
	})

	for _, id := range n.leaving {
		m := n.machines[hostOf(id)]
		if m.replaced {
			if _, joined := n.pd.Store(id + 20); joined {
				n.wantUntouched(id)
			}

			continue
		}

		_, known := n.pd.Store(id)

		// Who says that a host is gone ends the questions about it. PD's record keeps the store out.
		toldGone := known && slices.ContainsFunc(n.told, func(text string) bool {
			return strings.Contains(text, fmt.Sprintf("--skip-unreachable for store %d", id))
		})

		if _, err := os.Stat(m.home + "/data"); !errors.Is(err, os.ErrNotExist) && !toldGone {
			n.Errorf("the data of store %d is still there", id)
		}

		if known && clean && !toldGone {
			n.Errorf("PD still has store %d", id)
		}

		if strings.Contains(string(text), m.home+"/deploy") {
			n.Errorf("the topology still has store %d", id)
		}
	}

	for id := range cluster.StoreID(nightStores) {
		if !slices.Contains(n.leaving, id+1) {
			n.wantUntouched(id + 1)
		}
	}
}

func (n *randomNight) wantUntouched(ids ...cluster.StoreID) {
	for _, id := range ids {
		if _, err := os.Stat(n.machines[hostOf(id)].home + "/data/db/CURRENT"); err != nil {
			n.Errorf("store %d, which stays, has lost its data: %v", id, err)
		}
	}
}

// nightDialer logs in to the machines of a night.
type nightDialer struct {
	night *randomNight
	ebb   *process
}

func (d *nightDialer) Close() {}

func (d *nightDialer) Host(_ context.Context, address string, _ bool) (decommission.Host, error) {
	d.ebb.gone()
	host, _, _ := net.SplitHostPort(address)
	m := d.night.machines[host]
	if m == nil {
		return nil, fmt.Errorf("%w: no host %s", sshexec.ErrUnreachable, host)
	}

	if m.down || m.hangs {
		d.night.pass(10 * time.Second)
		d.ebb.gone()
		return nil, fmt.Errorf("%w: no answer for 10s", sshexec.ErrUnreachable)
	}

	return &nightHost{m, d.ebb, m.replaced}, nil
}

type nightHost struct {
	*machine
	ebb *process
	// was is what replaced was at the login: a connection does not outlive its machine.
	was bool
}

// Run runs a command in the home directory of the machine, and looks at what it has deleted.
func (h *nightHost) Run(ctx context.Context, c decommission.Command) (string, error) {
	h.ebb.gone()

	if h.hangs || h.down || h.replaced != h.was {
		h.night.pass(time.Minute)
		h.ebb.gone()
		return "", fmt.Errorf("%w: the connection was lost", sshexec.ErrUnreachable)
	}

	for _, arg := range c.Argv[1:] { // this machine is real
		if strings.Contains(strings.Join(c.Argv, " "), "rm ") && strings.HasPrefix(arg, "/") &&
			!strings.HasPrefix(arg, h.night.dir) {
			h.night.Errorf("not run, as it names a directory outside of the test: %q", c.Argv)
			return "", errors.New("refused by the test")
		}
	}

	before := h.present()
	cmd := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...)
	cmd.Env = []string{"HOME=" + h.home, "PATH=" + h.night.dir + "/bin:" + os.Getenv("PATH")}
	out, err := cmd.Output()
	h.judge(before, h.present())
	h.night.pass(100 * time.Millisecond)
	h.night.meanwhile()
	h.ebb.gone()

	said := strings.Replace(string(out), "\nmachine ",
		fmt.Sprintf("\nmachine %d, replaced: %t ", h.store, h.replaced), 1)

	return said, err
}

// present are the directories of the machine that exist.
func (m *machine) present() (dirs []string) {
	for _, name := range []string{"data", "deploy", "shared", "shared/pd"} {
		if _, err := os.Stat(filepath.Join(m.home, name)); err == nil {
			dirs = append(dirs, filepath.Join(m.home, name))
		}
	}

	return dirs
}

func (m *machine) judge(before, after []string) {
	n := m.night
	for _, dir := range before {
		if slices.Contains(after, dir) || dir == filepath.Join(m.home, "shared/pd") && n.agreed[m.home+"/shared"] {
			continue
		}

		if !n.agreed[dir] {
			n.Errorf("%s was deleted, which was not agreed to", dir)
		}

		s, known := n.pd.Store(m.store)
		if !known && n.reckless {
			continue
		}

		if !known || s.State != cluster.Tombstone || s.RegionCount > 0 {
			n.Errorf("%s was deleted while store %d is %v in PD with %d Regions (known: %t)", dir, m.store, s.State,
				s.RegionCount, known)
		}
	}
}
