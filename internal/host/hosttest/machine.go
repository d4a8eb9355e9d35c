package hosttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/internal/testing/clustertest"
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

// Machine is a [host.Runner] that simulates the host of store 4. It recognizes the scripts of prune and
// fence.
type Machine struct {
	Unit host.Unit
	// Process is the command line of a process that uses the store's directories.
	Process   string
	Listens   bool
	DiskHangs bool
	Dirs      map[string]int // size in KiB
	Links     map[string]string
	// StartAddress and PDs are the values in the start script. ExtraLines are appended to the output of
	// inspect.sh.
	StartAddress, PDs string
	ExtraLines        []string
	// DataAge is the age of the data; 0 means one day.
	DataAge time.Duration
	// Owner is the store that the files of the host identify.
	Owner ownershiptest.Store
	// LogsRotated is set if no log has the last start.
	LogsRotated bool
	// ExporterDir overrides the directory that the exporters run from.
	ExporterDir string

	// Changes lists the attempted changes in order. Errors makes a change fail, and After runs a callback
	// after it.
	Changes []string
	Errors  map[string]error
	After   map[string]func()
}

// NoUnit returns the properties of a unit that does not exist.
func NoUnit() host.Unit { return host.Unit{"LoadState": "not-found", "ActiveState": "inactive"} }

// Run implements [host.Runner].
func (h *Machine) Run(_ context.Context, c sshexec.Cmd) (string, error) {
	script, args := c.Argv[2], c.Argv[4:]
	what, change := "delete "+args[0], func() { delete(h.Dirs, args[0]) }

	switch {
	case ownershiptest.IsInspection(c):
		return h.files().Inspect(c, clustertest.Now), nil
	case strings.Contains(script, "ebb-looks"):
		return h.InspectOutput(args[2:]), h.Errors["look"]
	case strings.Contains(script, "ctl mask"):
		what, change = "mask", func() { h.Unit["ActiveState"], h.Unit["LoadState"] = "inactive", "masked" }
	case strings.Contains(script, "ctl stop"):
		what, change = "stop", func() { h.Unit["ActiveState"] = "inactive" }
	case strings.Contains(script, "daemon-reload"):
		what, change = "remove", func() { h.Unit = NoUnit() }
	case strings.Contains(script, "mv -T"):
		what = "rename " + args[0]
	}

	if h.Changes = append(h.Changes, what); h.Errors[what] == nil {
		change()
	}

	if after := h.After[what]; after != nil {
		after()
	}

	return "", h.Errors[what]
}

// files returns the evidence in the directories that exist and are not empty.
func (h *Machine) files() ownershiptest.Files {
	owner := h.Owner
	owner.Created = clustertest.Now.Add(-cmp.Or(h.DataAge, 24*time.Hour))

	files := owner.Files()
	if h.LogsRotated {
		files.Remove(owner.LogDir)
	}

	for _, dir := range []string{TiKVData, TiKVRoot} {
		if h.Dirs[dir] == 0 {
			files.Remove(dir)
		}
	}

	return files
}

// InspectOutput returns the output of inspect.sh for args.
func (h *Machine) InspectOutput(args []string) string {
	lines := []string{"now 2026-12-22 01:55:00", "units /etc/systemd/system", "machine 7f3a", "mount /"}
	lines = append(lines, "started "+h.StartAddress, "pds "+h.PDs)

	if h.Listens {
		lines = append(lines, "listener 0400000A:4EC0 7001") // 20160
	}

	for _, arg := range args {
		dir := strings.TrimLeft(arg, "+=")
		if !path.IsAbs(dir) {
			lines = append(lines, "unit "+arg)
			for key, value := range h.Unit {
				if key == "ExecStart" && strings.Contains(arg, "_exporter-") && arg != args[0] {
					value = cmp.Or(h.ExporterDir, "/deploy/monitor-9100") + "/scripts/run_node_exporter.sh"
				}

				lines = append(lines, key+"="+value)
			}

			continue
		}

		if arg == dir && strings.Contains(h.Process, dir) {
			lines = append(lines, "process 42 runs "+h.Process)
		}

		exists, data := "", ""
		if _, ok := h.Dirs[dir]; ok {
			exists = "exists"
		}

		if dir == TiKVData && h.Dirs[dir] > 0 {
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
