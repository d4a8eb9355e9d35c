package hosttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/sshexec"
)

// The deployment of store 4.
const (
	TiKVAddress = "10.0.0.4:20160"
	TiKVUnit    = "tikv-20160.service"
	TiKVData    = "/data/tikv-20160"
	TiKVRoot    = "/deploy/tikv-20160"
)

// ErrExit simulates a failed command.
var ErrExit = errors.New("exit status 1")

// Machine is a [host.Runner] that simulates the host of one store. It recognizes the scripts of prune and
// fence. It is also a dialer that reaches this machine at every address.
type Machine struct {
	// Owner is the store that the files of the host identify.
	Owner ownershiptest.Store
	// ID distinguishes machines with the same address.
	ID string

	// Unit is the unit of the store, and of each exporter that is not in Exporters.
	Unit      host.Unit
	Exporters map[string]host.Unit
	// ExporterDir overrides the directory that the exporters run from.
	ExporterDir string
	// Process is the command line of a process that uses the store's directories.
	Process string
	// Listens keeps the store's port open. Serves keeps it open while the unit is active.
	Listens, Serves bool

	DiskHangs bool
	Dirs      map[string]int // size in KiB
	Links     map[string]string
	// DataAge is the age of the data, unless Owner has a creation time; 0 means one day.
	DataAge time.Duration
	// DataCopy is a directory with a copy of the data, or "".
	DataCopy string
	// LogsRotated is set if no log has the last start.
	LogsRotated bool
	// DeployedByHand is set if the store has none of the files that tiup writes.
	DeployedByHand bool
	// StartAddress and PDs are the values in the start script. ExtraLines are appended to the output of
	// inspect.sh.
	StartAddress, PDs string
	ExtraLines        []string

	// Now is the clock of the host.
	Now func() time.Time
	// Err, if set, is the result of every command.
	Err error
	// Changes lists the attempted changes in order. Errors makes a change fail, and After runs a callback
	// after it.
	Changes []string
	Errors  map[string]error
	After   map[string]func()
	// OnDelete, if set, is called once, before the next deletion. Its error makes the deletion fail.
	OnDelete func() error

	// mu serializes the commands. It is not held during callbacks.
	mu sync.Mutex
}

// The default directories of tiup for the user root.
const (
	RootDeployDir   = "/home/root/deploy/tikv-20160"
	rootExporterDir = "/home/root/deploy/monitor-9100"
)

// NewMachine returns a machine on which tiup has deployed a store in [RootDeployDir]. The store is stopped,
// and the exporters run. The directories and the creation time of owner are ignored.
func NewMachine(owner ownershiptest.Store) *Machine {
	owner.DeployDir = RootDeployDir
	owner.DataDir = RootDeployDir + "/data"
	owner.LogDir = RootDeployDir + "/log"
	owner.Created = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)

	h := &Machine{
		Owner:       owner,
		Unit:        loadedUnit("inactive", RootDeployDir+"/scripts/run_tikv.sh"),
		Exporters:   map[string]host.Unit{},
		ExporterDir: rootExporterDir,
		Serves:      true,
		Dirs:        map[string]int{},
		Now:         time.Now,
	}

	for _, name := range []string{"node_exporter-9100.service", "blackbox_exporter-9115.service"} {
		h.Exporters[name] = loadedUnit("active", rootExporterDir+"/scripts/run_node_exporter.sh")
	}

	for _, dir := range []string{owner.DeployDir, owner.DataDir, owner.LogDir, rootExporterDir} {
		h.Dirs[dir] = 1024
	}

	return h
}

func loadedUnit(activeState, program string) host.Unit {
	return host.Unit{
		"LoadState":    "loaded",
		"ActiveState":  activeState,
		"FragmentPath": "/etc/systemd/system/" + TiKVUnit,
		"ExecStart":    program,
	}
}

// NoUnit returns the properties of a unit that does not exist.
func NoUnit() host.Unit { return host.Unit{"LoadState": "not-found", "ActiveState": "inactive"} }

// Host returns h, whatever the address.
func (h *Machine) Host(context.Context, string, bool) (host.Runner, error) { return h, nil }

// Close does nothing.
func (h *Machine) Close() {}

// Run implements [host.Runner].
func (h *Machine) Run(_ context.Context, c sshexec.Cmd) (string, error) {
	switch {
	case h.Err != nil:
		return "", h.Err
	case c.ReadOnly:
		return h.inspect(c)
	}

	what, apply := h.parseChange(c)
	err := h.Errors[what]

	if event := h.OnDelete; event != nil && strings.HasPrefix(what, "delete ") {
		h.OnDelete = nil
		err = event()
	}

	if after := h.After[what]; after != nil {
		defer after()
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	h.Changes = append(h.Changes, what)

	if err == nil {
		apply()
	}

	return "", err
}

// inspect returns the output of a read-only command.
func (h *Machine) inspect(c sshexec.Cmd) (string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	switch {
	case ownershiptest.IsInspection(c):
		return h.files().Inspect(c, h.Now()), nil
	case c.Name == "inspect-process":
		return h.InspectOutput(c.Argv[6:]), h.Errors["look"]
	case c.Name == "check-start":
		return "version 8.5.7\nok\n", nil
	case c.Name == "inspect-disk":
		return "2049\n100000000 90000000 /\n", nil
	case c.Name != "find-files", len(h.Dirs) == 0:
		return "end\n", nil
	case h.DeployedByHand:
		return "unknown\nend\n", nil
	}

	return "unit\t" + TiKVUnit + "\ndata\t" + h.Owner.DataDir + "\nend\n", nil
}

// parseChange returns the entry of Changes for a command, and a function that applies the command.
func (h *Machine) parseChange(c sshexec.Cmd) (what string, apply func()) {
	target := c.Argv[4]
	unit := h.unit(target)

	switch c.Name {
	case "mask-unit":
		return "mask", func() { maps.Copy(unit, host.Unit{"ActiveState": "inactive", "LoadState": "masked"}) }
	case "stop-unit":
		return "stop", func() { unit["ActiveState"] = "inactive" }
	case "disable-unit":
		return "disable", func() { maps.Copy(unit, host.Unit{"ActiveState": "inactive", "UnitFileState": "disabled"}) }
	case "remove-unit":
		return "remove", func() {
			clear(unit)
			maps.Copy(unit, NoUnit())
		}
	}

	return c.Name + " " + target, func() {
		maps.DeleteFunc(h.Dirs, func(dir string, _ int) bool { return host.IsWithin(dir, target) })
	}
}

func (h *Machine) unit(name string) host.Unit {
	if u, ok := h.Exporters[name]; ok {
		return u
	}

	return h.Unit
}

// files returns the evidence in the directories that exist and are not empty.
func (h *Machine) files() ownershiptest.Files {
	if h.DeployedByHand {
		return nil
	}

	owner := h.Owner
	if owner.Created.IsZero() {
		owner.Created = h.Now().Add(-cmp.Or(h.DataAge, 24*time.Hour))
	}

	files := owner.Files()
	if h.LogsRotated {
		files[owner.LogFile()] = ownershiptest.File{}
	}

	if h.Dirs[h.DataCopy] > 0 {
		for _, name := range files.Below(owner.DataDir) {
			files[strings.Replace(name, owner.DataDir, h.DataCopy, 1)] = files[name]
		}
	}

	for _, dir := range []string{owner.DataDir, owner.DeployDir} {
		if h.Dirs[dir] == 0 {
			files.Remove(dir)
		}
	}

	if h.Dirs[h.ExporterDir] > 0 {
		maps.Copy(files, ownershiptest.Exporters(h.ExporterDir))
	}

	return files
}

// InspectOutput returns the output of inspect.sh for args.
func (h *Machine) InspectOutput(args []string) string {
	lines := []string{"now 2026-12-22 01:55:00", "units /etc/systemd/system", "machine 7f3a" + h.ID, "mount /"}
	lines = append(lines, "started "+h.StartAddress, "pds "+h.PDs)

	if h.Listens || h.Serves && h.Unit.IsActive() {
		lines = append(lines, "listener 00000000:4EC0 7001") // 20160
	}

	for _, arg := range args {
		if strings.HasPrefix(arg, "%") {
			continue
		}

		dir := strings.TrimPrefix(arg, "=")
		if !path.IsAbs(dir) {
			lines = append(lines, "unit "+arg)
			for key, value := range h.unit(arg) {
				if key == "ExecStart" && strings.Contains(arg, "_exporter-") && arg != args[0] {
					value = cmp.Or(h.ExporterDir, "/deploy/monitor-9100") + "/scripts/run_node_exporter.sh"
				}

				lines = append(lines, key+"="+value)
			}

			continue
		}

		if arg == dir && strings.Contains(h.Process, dir) {
			lines = append(lines, "process 42 runs "+path.Base(strings.Fields(h.Process)[0]))
		}

		exists, data := "", ""
		if _, ok := h.Dirs[dir]; ok {
			exists = "exists"
		}

		if (dir == h.Owner.DataDir || dir == h.DataCopy) && h.Dirs[dir] > 0 {
			data = "data"
		}

		lines = append(lines,
			fmt.Sprintf("dir %s\t%s\t%s\t%d\t%s", dir, cmp.Or(h.Links[dir], dir), exists, h.Dirs[dir], data))
	}

	if h.DiskHangs {
		return strings.Join(lines, "\n")
	}

	return strings.Join(slices.Concat(lines, h.ExtraLines, []string{"end\n"}), "\n")
}

// Unreachable is a dialer that reaches no host.
type Unreachable struct{}

// Host returns [sshexec.ErrUnreachable].
func (Unreachable) Host(context.Context, string, bool) (host.Runner, error) {
	return nil, sshexec.ErrUnreachable
}

// Close does nothing.
func (Unreachable) Close() {}
