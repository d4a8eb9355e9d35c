package simulation

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"ebb/internal/host/ownership/ownershiptest"
	"ebb/sshexec"
)

const (
	tikvUnit = "tikv-20160.service"
	// successorOffset is added to the ID of a store for the store that replaces it on the same host.
	successorOffset = 20
	// hostWithDataDisk has a disk mounted at the data directory, which ebb empties instead of deleting it.
	hostWithDataDisk storeID = 5
)

// machine is a host with at most one store.
type machine struct {
	host  storeID // determines its address and its directories
	store storeID // 0 for an empty machine
	files ownershiptest.Files
	mount string // a mount point besides the root directory, or ""

	installed, active, masked, disabled bool // the systemd unit of the store
	// restarts is set while systemd keeps restarting a store that cannot open its files. The unit is not active.
	restarts bool
	// isRebuilt is set if ebb has started the store on the emptied directories of an earlier one.
	isRebuilt bool

	down        bool
	hung        bool // SSH does not respond, but the store runs
	partitioned bool // the store runs, but does not reach PD
	switchedOff bool // by the fence hook, and nobody switches it on again

	extraDeleteTime time.Duration // for each directory
}

// deploy puts a new machine at the address of host, and starts a store on it.
func (w *world) deploy(host, id storeID) {
	files := describeStore(id, time.Now().Add(-24*time.Hour)).Files()
	files[dirOf(host, "unrelated/file")] = ownershiptest.File{Content: "not of the cluster"}

	if slices.Contains(pdHosts, host) {
		files[dirOf(host, "shared/pd/member/wal")] = ownershiptest.File{Content: "data of PD"}
	}

	w.machines[host] = &machine{host: host, store: id, files: files, installed: true, active: true}
	w.disks[id], w.beating[id] = files, true
	w.storeIDs = append(w.storeIDs, id)

	if host == hostWithDataDisk {
		w.machines[host].mount = dirOf(host, "data")
	}
}

// describeStore returns what determines the files of a store.
func describeStore(id storeID, created time.Time) ownershiptest.Store {
	host := id % successorOffset

	return ownershiptest.Store{
		ClusterID: clusterID, ID: uint64(id), Address: hostOf(host) + ":20160", PD: hostOf(pdHosts[0]) + ":2379",
		DeployDir: dirOf(host, "deploy"), DataDir: dirOf(host, "data"), LogDir: dirOf(host, "shared"), Created: created,
	}
}

// machineAt returns the machine with an address of the form "host:port", or nil.
func (w *world) machineAt(address string) *machine {
	for id, m := range w.machines {
		if strings.HasPrefix(address, hostOf(id)+":") {
			return m
		}
	}

	return nil
}

// Dial probes a port.
func (p *process) Dial(_ context.Context, _, address string) (net.Conn, error) {
	p.world.mu.Lock()
	defer p.world.mu.Unlock()

	p.applyFenceHook()

	m := p.world.machineAt(address)

	switch {
	case m == nil || m.down:
		return nil, syscall.ETIMEDOUT
	case strings.HasSuffix(address, ":"+pdPort) && p.world.pdMembers[m.host] != nil:
		if pd := p.world.pdMembers[m.host]; !pd.running || pd.port != pdPort {
			return nil, syscall.ECONNREFUSED
		}
	case !m.active && !strings.HasSuffix(address, ":22"):
		return nil, syscall.ECONNREFUSED
	}

	client, server := net.Pipe()

	return client, server.Close()
}

// Connect implements simulatedSystem.
func (p *process) Connect(ctx context.Context, address string) (simulatedHost, error) {
	var m *machine

	err := p.interact("ssh login", address, func() error {
		m = p.world.machineAt(address)
		if m == nil || m.down || m.hung {
			return errors.New("no response")
		}

		return nil
	})
	if err != nil {
		p.recordUnreachable(address)
		return nil, errors.Join(fmt.Errorf("%w: %w", sshexec.ErrUnreachable, err), p.wait(ctx, 10*time.Second))
	}

	return &connection{p, m}, nil
}

// recordUnreachable notes that a connection to "host:port" has failed.
func (p *process) recordUnreachable(address string) {
	p.world.locked(func() {
		if m := p.world.machineAt(address); m != nil {
			p.audit.unreachable = append(p.audit.unreachable, m.host)
		}
	})
}

// connection is an SSH connection. It breaks when its machine is replaced.
type connection struct {
	process *process
	machine *machine
}

func (c *connection) isBroken() bool {
	return c.machine.down || c.machine.hung || c.process.world.machines[c.machine.host] != c.machine
}

// scriptName recognizes a command of ebb. The scripts have their own tests, with a real shell.
func scriptName(command sshexec.Cmd) string {
	if strings.Contains(command.Name, "-prometheus") || slices.Contains([]string{"delete", "rename", "inspect-disk", "check-start", "start-unit"}, command.Name) {
		return command.Name
	}

	if name := pdScriptName(command); name != "" {
		return name
	}

	text := strings.Join(command.Argv, " ")

	for _, script := range []struct{ name, marker string }{
		{"evidence", "ebb-collects-evidence"},
		{"facts", "/proc/net/tcp"},
		{"find", `'unit\t%s\n'`},
		{"mask", "ctl mask"},
		{"disable-unit", `ctl disable -- "$1" && stopped`},
		{"stop", "ctl stop"},
		{"remove-unit", "ctl disable"},
	} {
		if strings.Contains(text, script.marker) {
			return script.name
		}
	}

	return command.Argv[0]
}

// Run implements simulatedHost.
func (c *connection) Run(ctx context.Context, command sshexec.Cmd) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}

	var (
		output string
		failed error
	)

	name := scriptName(command)
	detail := fmt.Sprint(hostOf(c.machine.host), " ", command.Argv[min(4, len(command.Argv)):min(5, len(command.Argv))])
	detail, _, _ = strings.Cut(detail, "\n") // the argument can be a script

	err := c.process.interact("ssh "+name, detail, func() error {
		if c.isBroken() {
			return errors.New("the connection was lost")
		}

		output, failed = c.execute(name, command)
		c.process.audit.hasChanged = c.process.audit.hasChanged || failed == nil && changeKinds.MatchString("ssh "+name)
		c.process.world.updateHeartbeats()

		return nil
	})
	if err != nil {
		c.process.recordUnreachable(hostOf(c.machine.host) + ":22")
		return "", errors.Join(fmt.Errorf("%w: %w", sshexec.ErrUnreachable, err), c.process.wait(ctx, time.Minute))
	}

	if name == "delete" {
		if err := c.process.wait(ctx, 15*time.Second+c.machine.extraDeleteTime); err != nil {
			return "", err
		}
	}

	return output, failed
}

func (c *connection) execute(name string, command sshexec.Cmd) (string, error) {
	m, oracle := c.machine, &c.process.world.oracle

	switch name {
	case "true":
	case "evidence":
		return m.files.Inspect(command, time.Now()), nil
	case "facts":
		return m.facts(command.Argv[6:]), nil
	case "find":
		if m.files.Has(command.Argv[4] + "/scripts") {
			return "unit\t" + tikvUnit + "\ndata\t" + dirOf(m.host, "data") + "\nend\n", nil
		}

		return "end\n", nil
	case "stop", "mask", "disable-unit", "remove-unit":
		if name == "mask" {
			oracle.checkLocked(c.process, fencing)
		}

		if command.Argv[4] == tikvUnit {
			oracle.checkUnitChange(c.process, m)
			m.active, m.restarts = m.active && name == "remove-unit", false
			m.masked = name == "mask" || m.masked && name != "remove-unit"
			m.disabled = m.disabled || name == "disable-unit"
			m.installed = m.installed && name != "remove-unit"
		}
	case "inspect-disk":
		return "2049\n2000000000 1900000000 /\n", nil
	case "check-start":
		return "version 8.5.7\nok\n", nil
	case "start-unit":
		oracle.checkUnitStart(c.process, m)
		c.process.world.startUnit(m)
	case "delete", "rename":
		return "", c.removeDir(command, name == "rename")
	case "read-prometheus-config", "replace-prometheus-config", "restore-prometheus-config", "reload-prometheus", "query-prometheus":
		return c.runOnPrometheus(command)
	case pdScriptName(command):
		return c.runOnPD(name, command)
	default:
		c.process.world.t.Errorf("the simulated hosts do not implement %q", command.Argv)
	}

	return "", nil
}

// removeDir does what the removal script does. A mount point remains as a directory.
func (c *connection) removeDir(command sshexec.Cmd, rename bool) error {
	files, dir := c.machine.files, command.Argv[4]

	err := files.RunRemoval(command, func() { c.process.world.oracle.checkDirRemoval(c.process, c.machine, dir, rename) })
	if dir == c.machine.mount {
		files[dir+"/"] = ownershiptest.File{}
	}

	return err
}

// facts returns the output of the script that gathers facts about units and directories.
func (m *machine) facts(args []string) string {
	var out strings.Builder

	fmt.Fprintf(&out, "now %s\nunits /etc/systemd/system\nmachine %d-%d\nmount /\n",
		time.Now().Format(time.DateTime), m.host, m.store)

	if m.mount != "" {
		fmt.Fprintf(&out, "mount %s\n", m.mount)
	}

	if m.active {
		out.WriteString("listener 00000000:4EC0 1\nprocess 42 runs bin/tikv-server\n") // port 20160
	}

	if m.files.Has(dirOf(m.host, "deploy")) {
		fmt.Fprintf(&out, "started %s:20160\npds %s:2379\n", hostOf(m.host), hostOf(pdHosts[0]))
	}

	for _, arg := range args {
		switch dir := strings.TrimPrefix(arg, "="); {
		case strings.HasPrefix(arg, "%"):
		case !path.IsAbs(dir):
			fmt.Fprintf(&out, "unit %s\n%s", arg, m.unitProperties(arg))
		case m.files.Has(dir + "/db"):
			fmt.Fprintf(&out, "dir %s\t%[1]s\texists\t1024\tdata\n", dir)
		case m.files.Has(dir):
			fmt.Fprintf(&out, "dir %s\t%[1]s\texists\t1024\t\n", dir)
		default:
			fmt.Fprintf(&out, "dir %s\t%[1]s\t\t\t\n", dir)
		}

		if arg == dirOf(m.host, "data") {
			out.WriteString(m.dataFacts())
		}
	}

	return out.String() + "end\n"
}

func (m *machine) unitProperties(name string) string {
	program := dirOf(m.host, "deploy/scripts/run_tikv.sh")
	file := "FragmentPath=/etc/systemd/system/" + name + "\n"

	switch {
	case name == tikvUnit && m.masked:
		return file + "LoadState=masked\nActiveState=inactive\nUnitFileState=masked\nFenced=" + program + "\n"
	case name != tikvUnit || !m.installed:
		return "LoadState=not-found\nActiveState=inactive\n"
	case m.restarts:
		return file + "LoadState=loaded\nActiveState=activating\nUnitFileState=enabled\nNRestarts=9\nResult=exit-code\n" +
			"StateChangeTimestamp=" + time.Now().Format(time.DateTime) + "\nExecStart=" + program + "\n"
	case m.disabled && !m.active:
		return file + "LoadState=loaded\nActiveState=inactive\nUnitFileState=disabled\nExecStart=" + program + "\n"
	case m.active:
		return file + "LoadState=loaded\nActiveState=active\nUnitFileState=enabled\nMainPID=42\nExecStart=" + program + "\n"
	}

	return file + "LoadState=loaded\nActiveState=inactive\nUnitFileState=enabled\nExecStart=" + program + "\n"
}

// Dial connects to the status port of the store through the SSH connection.
func (c *connection) Dial(context.Context, string, string) (net.Conn, error) {
	w, m := c.process.world, c.machine

	w.mu.Lock()
	defer w.mu.Unlock()

	if c.isBroken() || !m.active {
		return nil, syscall.ECONNREFUSED
	}

	store, _ := w.pd.Store(m.store)
	pages := map[string]string{
		"/config": fmt.Sprintf(`{"storage":{"data-dir":%q},"server":{"advertise-addr":"%s:20160"}}`,
			dirOf(m.host, "data"), hostOf(m.host)),
		"/metrics": fmt.Sprintf("tikv_raftstore_region_count{type=\"region\"} %d\n"+
			"tikv_raftstore_region_count{type=\"leader\"} %d\n", store.RegionCount, store.LeaderCount),
	}
	client, server := net.Pipe()

	go func() {
		defer server.Close()

		if request, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			fmt.Fprint(server, "HTTP/1.0 200 OK\r\n\r\n", pages[request.URL.Path])
		}
	}()

	return client, nil
}
