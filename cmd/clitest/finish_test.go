package clitest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/session"
	"ebb/internal/testing/advicetest"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// The deployment of store 4, which the operator removes.
const (
	finishHost      = "127.9.8.4"
	finishUnit      = "tikv-20160.service"
	finishDeploy    = "/tidb-deploy/tikv-20160"
	finishData      = "/tidb-data/tikv-20160"
	finishExporters = "/tidb-deploy/monitor-9100"
	finishPD        = "127.9.8.100:2379"

	finishNode     = "  - {host: " + finishHost + ", port: 20160}\n"
	finishTopology = `global:
  user: tidb
  deploy_dir: /tidb-deploy
  data_dir: /tidb-data
pd_servers:
  - host: 127.9.8.100
tikv_servers:
  - host: 127.9.8.1
  - host: 127.9.8.2
  - host: 127.9.8.3
` + finishNode
)

// hostConditionsFile has a table with the expected result for each host condition and route.
const hostConditionsFile = "testdata/host_conditions.md"

const (
	maxCommands = 3
	// maxCommandTime is in simulated time. It is far below the 30 minutes for which ebb retries a host.
	maxCommandTime = 5 * time.Minute
)

// A removalRoute is the first command of the operator, with the state of the store at that time.
type removalRoute struct {
	name, command string
	// skipFlag makes the command leave an unreachable host for later.
	skipFlag            string
	isDead, isTombstone bool
}

// removalRoutes are in the order of the columns in hostConditionsFile.
var removalRoutes = []removalRoute{
	{name: "live", command: "scale-in --prune", skipFlag: "--cleanup=later"},
	{name: "dead", command: "scale-in --prune", skipFlag: "--cleanup=later", isDead: true},
	{name: "prune", command: "prune", skipFlag: "--cleanup=later", isTombstone: true},
	{name: "force-remove", command: "force-remove", skipFlag: "--accept-risk=unfenced", isDead: true},
}

// An operator who runs only the commands that ebb prints finishes the removal on every host. The expected number of
// commands is in hostConditionsFile.
func TestAdviceFinishesRemoval(t *testing.T) {
	t.Parallel()

	table := readText(t, hostConditionsFile)

	for i, condition := range hostConditions {
		row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(condition.name) + ` \| (.*) \| (.*) \| (.*) \| (.*) \|$`)
		cells := row.FindStringSubmatch(table)

		if cells == nil {
			t.Fatalf("%s has no row %q", hostConditionsFile, condition.name)
		}

		// The sample has one route for each condition, but not a force-remove that the condition does not affect.
		sampled := i % len(removalRoutes)
		if removalRoutes[sampled].name == "force-remove" && cells[1+sampled] == "1" {
			sampled--
		}

		for j, route := range removalRoutes {
			if testing.Short() && j != sampled {
				continue
			}

			home := t.TempDir() // that of the subtest would need quoting

			t.Run(condition.name+"/"+route.name, func(t *testing.T) {
				t.Parallel()

				if got := newRemoval(t, home).finish(condition, route); cells[1+j] != got {
					t.Errorf("got %q, but %s has %q", got, hostConditionsFile, cells[1+j])
				}
			})
		}
	}
}

// A removal is a cluster of four stores in simulated time, in which store 4 is deployed in a sandbox.
type removal struct {
	// dialStatus connects to the status port of a healthy store. If it is nil, those ports are closed.
	dialStatus func(context.Context) (net.Conn, error)

	t     *testing.T
	pd    *pdtest.PD
	host  *sandbox
	store ownershiptest.Store

	home, topology string
	start          time.Time
	elapsed        atomic.Int64
	// onMigration, if set, is called once, when the store is Offline.
	onMigration func()
	// onSleep, if set, is called whenever the time advances.
	onSleep func()
	// verifiesAdvice makes the dry run of each recommended command a part of the test.
	verifiesAdvice bool
	// stalePeers is the number of Regions that the process of store 4 counts, in addition to those that PD knows.
	stalePeers atomic.Int32
	// isCopyHeld keeps the Regions on store 4.
	isCopyHeld bool
	// isPortOpen is set if the port of the store accepts connections whether or not its unit runs.
	isPortOpen bool

	// commands are those that the operator has run, and output is what they have printed.
	commands []string
	output   string
	// brokePromise is set if a scale-in has failed although its plan was "Safe".
	brokePromise bool

	// migrationRate, if set, returns how many Regions leave store 4 in a minute. moveBudget is the fraction that is due.
	migrationRate func() float64
	moveBudget    float64
}

func newRemoval(t *testing.T, home string) *removal {
	r := &removal{t: t, host: newSandbox(t), home: home, start: time.Now()}
	r.topology = filepath.Join(r.home, "topology.yaml")
	r.writeTopology(finishTopology)

	r.pd = pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://"+finishPD))
	for id := cluster.StoreID(1); id <= 4; id++ {
		r.addStore(id, fmt.Sprint("127.9.8.", id), 20160)
	}

	r.pd.AddRegions(3, 1, 2, 3, 4) // store 4 leads none of them

	r.store = ownershiptest.Store{
		ClusterID: r.pd.ClusterID, ID: 4, Address: finishHost + ":20160", PD: finishPD,
		DeployDir: finishDeploy, DataDir: finishData, LogDir: finishDeploy + "/log", Created: r.start.Add(-48 * time.Hour),
	}
	r.deploy(storeFileMode, r.store)
	r.host.write(otherFileMode, ownershiptest.Files{
		"/etc/fstab": {}, "/etc/machine-id": {Content: "1"}, finishData + "0/db/CURRENT": {}, "/tidb-deploy/notes": {},
	})
	r.host.write(storeFileMode, ordinaryFiles())
	r.host.shell(`stranger 0 "${data}0"; mkdir /tidb-data/monitor-9100`)

	status := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if s, _ := r.pd.Store(4); req.URL.Path == "/metrics" {
			fmt.Fprintln(w, `tikv_raftstore_region_count{type="region"}`, s.RegionCount+int(r.stalePeers.Load()))
		} else {
			fmt.Fprintf(w, `{"storage":{"data-dir":%q}}`, finishData)
		}
	}))
	t.Cleanup(status.Close)
	r.host.statusAddress = status.Listener.Addr().String()

	return r
}

func (r *removal) addStore(id cluster.StoreID, host string, port int) {
	r.pd.AddStores(id)
	r.pd.EditStore(id, func(s *cluster.Store) {
		s.Address = fmt.Sprint(host, ":", port)
		s.StatusAddress = fmt.Sprint(host, ":", port+20)
		s.DeployPath = fmt.Sprintf("/tidb-deploy/tikv-%d/bin", port)
	})
}

// deploy writes the files and the enabled unit of a store.
func (r *removal) deploy(mode os.FileMode, s ownershiptest.Store) {
	unit := filepath.Base(s.DeployDir) + ".service"

	files := s.Files()
	files["/etc/systemd/system/"+unit] = ownershiptest.File{Content: "ExecStart=" + s.DeployDir + "/scripts/run_tikv.sh\n"}
	files["/run/"+unit+".enabled"] = ownershiptest.File{}
	r.host.write(mode, files)
}

func (r *removal) writeTopology(text string) {
	if err := os.WriteFile(r.topology, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

func (r *removal) editTopology(old, replacement string) {
	r.writeTopology(strings.Replace(readText(r.t, r.topology), old, replacement, 1))
}

func (r *removal) isHostDown() bool { return errors.Is(r.host.loginErr, sshexec.ErrUnreachable) }

// sleep advances the time, and completes the migration of an Offline store.
func (r *removal) sleep(ctx context.Context, d time.Duration) error {
	if time.Duration(r.elapsed.Add(int64(d))) > 3*time.Hour {
		return errors.New("the command does not end")
	}

	r.pd.Advance(d)

	if r.onSleep != nil {
		r.onSleep()
	}

	if s, ok := r.pd.Store(4); ok && s.State == cluster.Offline && !r.isCopyHeld {
		if event := r.onMigration; event != nil {
			r.onMigration = nil
			event()
		}

		moves := s.RegionCount
		if r.migrationRate != nil {
			r.moveBudget += r.migrationRate() * d.Minutes()
			moves = int(r.moveBudget)
			r.moveBudget -= float64(moves)
		}

		r.pd.MoveRegions(4, moves)
		r.pd.EndScaleIns()
	}

	return ctx.Err()
}

func (r *removal) dial(ctx context.Context, _, address string) (net.Conn, error) {
	_, hasNewStore := r.pd.Store(9)

	switch {
	case r.dialStatus != nil && strings.HasSuffix(address, ":20180") && (hasNewStore || cluster.HostOf(address) != finishHost):
		return r.dialStatus(ctx)

	case r.isHostDown() && cluster.HostOf(address) == finishHost:
		return nil, syscall.ETIMEDOUT

	case address == r.store.Address && (r.isPortOpen || r.host.isUnitRunning()):
		client, server := net.Pipe()
		return client, server.Close()
	}

	return nil, syscall.ECONNREFUSED
}

// newEnv returns the environment of a command, with the simulated time, PD and host.
func (r *removal) newEnv(streams *ui.TestStreams) *cmd.Env {
	streams.Setenv("HOME", r.home)

	env := cmd.NewEnv(streams.Streams)
	env.DetachAfter = 0
	env.Now = func() time.Time { return r.start.Add(time.Duration(r.elapsed.Load())) }
	env.Sleep = r.sleep
	env.Dial = r.dial
	env.Hosts = func(*session.Session, *session.SSHOptions) session.Dialer { return &hosttest.Pool{LogIn: r.host.Host} }
	env.NewPD = func(c pdclient.Config) (*pdclient.Client, error) {
		c.Transport = r.pd
		return pdclient.New(c)
	}

	return env
}

// ebb runs a command line, and returns its standard output followed by its standard error.
func (r *removal) ebb(line string) (cmd.ExitCode, string) {
	streams := ui.NewTestStreams("")
	env := r.newEnv(streams)

	if r.verifiesAdvice && !IsRaceEnabled {
		defer r.verifyAdvice(env, strings.Fields(line))()
	}

	code := cmd.Run(r.t.Context(), env, strings.Fields(line))
	output := streams.OutBuf.String() + streams.ErrBuf.String()
	r.t.Logf("$ ebb %s\n%sexit code %d", line, output, code)

	return code, output
}

// verifyAdvice runs the dry run of each command that a run of ebb recommends, before the clock advances and when
// finish is called.
func (r *removal) verifyAdvice(env *cmd.Env, args []string) (finish func()) {
	verifier := &advicetest.Verifier{Args: args, World: &advicetest.World{
		Home:      r.home,
		StateHome: filepath.Join(r.home, ".local/state"),
		Now:       env.Now,
		PD:        r.pd,
		Dial:      r.dial,
		LogIn:     func(address string) (host.Runner, error) { return r.host.Host(r.t.Context(), address, false) },
	}}
	env.Streams.Tee(&verifier.Output)

	verify := func() {
		beforeRun := r.host.beforeRun
		r.host.beforeRun = nil

		for _, result := range verifier.Verify() {
			if result.Outcome == advicetest.Wrong {
				r.t.Errorf("wrong advice: %s", strings.ReplaceAll(result.Detail, `\n`, "\n\t"))
			}
		}

		r.host.beforeRun = beforeRun
	}

	sleep := env.Sleep
	env.Sleep = func(ctx context.Context, d time.Duration) error {
		verify()
		return sleep(ctx, d)
	}

	return verify
}

// printedRemoval matches a printed command that can remove a node.
var printedRemoval = regexp.MustCompile(`\bebb ((?:scale-in|prune|force-remove|resume)(?: -[-\w=]+(?:,\w+)*(?: [\d/][-\w./:]*\w| \d)?)+)`)

// follow runs a command. While that fails, it runs the first command in the output. It adds only the approval.
func (r *removal) follow(line string) {
	for {
		if r.commands = append(r.commands, line); len(r.commands) > maxCommands {
			r.t.Fatalf("%d commands were not enough", maxCommands)
		}

		if strings.HasPrefix(line, "force-remove") {
			line += fmt.Sprint(" --cluster-id ", r.store.ClusterID)
		}

		before := r.elapsed.Load()
		code, output := r.ebb(line + " --yes")
		r.output += output

		if took := time.Duration(r.elapsed.Load() - before); took > maxCommandTime && !r.isHostDown() {
			r.t.Errorf("the command took %s, although the host is reachable", took)
		}

		if code == cmd.ExitDone {
			return
		}

		r.brokePromise = r.brokePromise || strings.HasPrefix(line, "scale-in") && strings.Contains(output, "\nAll checks passed.")

		next := printedRemoval.FindStringSubmatch(output)
		if next == nil {
			r.t.Fatal("the command has failed, and names no other")
		}

		line = next[1]
	}
}

// finish removes store 4, verifies the result, and returns it as a cell of the table in hostConditionsFile.
func (r *removal) finish(c hostCondition, route removalRoute) string {
	line := route.command + " -t " + r.topology + " -N 4"

	r.addUnrelatedFiles(finishData, finishDeploy, finishDeploy+"/log", finishExporters)

	if route.isDead {
		r.pd.Silence(4, time.Hour)
	} else {
		r.host.shell("systemctl start " + finishUnit)
	}

	if route.isTombstone {
		r.pd.DeleteStore(4)
		_ = r.sleep(r.t.Context(), time.Minute) // the test has just started
	}

	if c.when == afterSkip {
		r.host.loginErr = sshexec.ErrUnreachable
		r.follow(line + " " + route.skipFlag)
		r.expectNodeRemoved()
		r.host.loginErr = nil
		r.output = ""
		line = "prune -N 4 -t " + r.topology
	}

	var before []string

	apply := func() {
		if c.prepare != nil {
			c.prepare(r)
		}

		r.host.shell(c.script)
		before = r.host.inventory()
	}

	if c.when == duringMigration && !route.isTombstone {
		r.onMigration = apply
	} else {
		apply()
	}

	_, hadRecord := r.pd.Store(4)

	r.follow(line)

	if c.when != afterSkip {
		r.expectNodeRemoved()
	}

	if _, jobs := r.ebb("display -o json -t " + r.topology); !regexp.MustCompile(`"jobs": ?\[\]`).MatchString(jobs) {
		r.t.Error("a job is unfinished")
	}

	if r.brokePromise && c.when == beforePlan && !c.isFoundLate {
		r.t.Error("the plan of the scale-in did not report the condition")
	}

	r.verifyHost(c, before, hadRecord)

	cell := strconv.Itoa(len(r.commands))
	if flag := regexp.MustCompile(`--(?:cleanup=)?(never|later|confirm-dir|keep-data|override)`).FindStringSubmatch(r.lastCommand()); flag != nil {
		cell += ", `" + flag[1] + "`"
	}

	return cell
}

func (r *removal) lastCommand() string { return r.commands[len(r.commands)-1] }

func (r *removal) expectNodeRemoved() {
	if text := readText(r.t, r.topology); strings.Contains(text, "port: 20160") {
		r.t.Errorf("the node is still in the topology:\n%s", text)
	}
}

// verifyHost compares the host with its inventory before the removal.
func (r *removal) verifyHost(c hostCondition, before []string, hadRecord bool) {
	isOwn := func(line string) bool { return strings.HasPrefix(line, fmt.Sprintf("%o ", storeFileMode)) }
	isOwnData := func(line string) bool { return isOwn(line) && strings.HasSuffix(line, "/db/IDENTITY") }

	after := r.host.inventory()

	for _, line := range before {
		isOwnLink := c.ownLink != "" && strings.HasSuffix(line, " "+c.ownLink)
		if !isOwn(line) && !isOwnLink && !slices.Contains(after, line) {
			r.t.Errorf("this does not belong to the store, and was changed: %q", line)
		}
	}

	isForced := strings.HasPrefix(r.lastCommand(), "force-remove")
	leavesFiles := isForced || strings.Contains(r.lastCommand(), "--cleanup=never")
	hasData := slices.ContainsFunc(after, isOwnData)

	if want := leavesFiles && slices.ContainsFunc(before, isOwnData); hasData != want {
		r.t.Errorf("the data of the store exists: %t, want %t", hasData, want)
	}

	if !leavesFiles {
		r.verifyCleanHost(c, lists.Where(after, isOwn))
	}

	if _, hasRecord := r.pd.Store(4); leavesFiles && hadRecord && !hasRecord {
		r.t.Error("the Tombstone record was removed, although the host was not cleaned")
	}

	canRun := slices.ContainsFunc(after, func(line string) bool { return isOwn(line) && strings.Contains(line, "/run/"+finishUnit) })
	if canRun && !(c.mayKeepUnit && strings.Contains(r.output, "cannot stop and disable")) {
		r.t.Error("the unit of the store is still running or enabled")
	}

	if !strings.HasPrefix(r.commands[0], "force-remove") && !strings.Contains(r.output, c.wantText) {
		r.t.Errorf("the output does not contain %q", c.wantText)
	}
}

// verifyCleanHost verifies a host that ebb has cleaned. left are the remaining files of the store and of the exporters.
func (r *removal) verifyCleanHost(c hostCondition, left []string) {
	hasNeighbor := strings.Contains(readText(r.t, r.topology), finishHost)

	for _, line := range left {
		if !hasNeighbor || !strings.Contains(line, finishExporters) {
			r.t.Errorf("this belongs to the store, and was left: %q", line)
		}
	}

	if name := finishDeploy + "/backup/"; r.host.has(name) && c.when == beforePlan && strings.Count(r.output, "/backup/\n") < 2 {
		r.t.Errorf("the plan and the result do not name %s", name)
	}

	if strings.Contains(r.output, "\x1b") || !utf8.ValidString(r.output) {
		r.t.Error("the output has the raw name of a hostile file")
	}
}
