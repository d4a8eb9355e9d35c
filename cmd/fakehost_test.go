package cmd

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"ebb/internal/host"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/sshexec"
)

// exporterDir is where tiup deploys the exporters for the user root.
const exporterDir = "/home/root/deploy/monitor-9100"

// recordingHost is a fake host that records each command. Its exporters, and optionally its store, run
// until they are stopped.
type recordingHost struct {
	runs    bool
	strays  bool   // a process of the store survives its unit
	byHand  bool   // tiup has not deployed the store
	empty   bool   // the host has no files of the store
	machine string // distinguishes machines with the same address
	fails   error  // if set, every command returns it
	fatal   string // the error with which the store fails to start

	// files returns the evidence on the host; without it, the host has none.
	files func() ownershiptest.Files

	mu       sync.Mutex
	stopped  string // the LoadState of units from then on
	commands []string
}

func (h *recordingHost) Host(context.Context, string, bool) (host.Runner, error) { return h, nil }
func (h *recordingHost) Close()                                                  {}

// clone returns a host in the same state that has recorded nothing.
func (h *recordingHost) clone() *recordingHost {
	h.mu.Lock()
	defer h.mu.Unlock()

	return &recordingHost{
		runs: h.runs, strays: h.strays, byHand: h.byHand, empty: h.empty, machine: h.machine, fails: h.fails,
		fatal: h.fatal, files: h.files, stopped: h.stopped,
	}
}

func (h *recordingHost) Run(_ context.Context, c sshexec.Cmd) (out string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	line := sshexec.Cmd{Argv: c.Argv}.String()

	switch {
	case h.fails != nil:
		return "", h.fails
	case ownershiptest.IsInspection(c) && (h.files == nil || h.empty || h.byHand):
		return ownershiptest.Files{}.Inspect(c, time.Now()), nil
	case ownershiptest.IsInspection(c):
		return h.files().Inspect(c, time.Now()), nil
	case strings.Contains(line, "ebb-looks"):
		out = h.look(c.Argv[6:])
	case strings.Contains(line, "ctl mask"):
		h.stopped = "masked"
	case strings.Contains(line, "ctl stop"):
		h.stopped = "not-found"
	case h.empty: // only the search for a store remains
	case h.byHand:
		out = "unknown\n"
	default:
		out = "unit\ttikv-20160.service\ndata\t/data/tikv-20160\n"
	}

	h.commands = append(h.commands, line)

	return out + "end\n", nil
}

// look returns the output of the script that inspects a store.
func (h *recordingHost) look(args []string) string {
	out := "units /etc/systemd/system\nmount /\nmachine id" + h.machine + "\n"

	if h.runs && h.stopped == "" {
		out += "listener 00000000:4EC0\n" // 20160
	}

	if h.fatal != "" {
		out += `log [2024/01/01 00:00:00.000 +00:00] [FATAL] [server.rs:1] ["` + h.fatal + "\"]\n"
	}

	if h.strays {
		out += "process 42 runs tikv-server\n"
	}

	for _, arg := range args {
		dir, load, active := strings.TrimLeft(arg, "+="), "loaded", "inactive"

		switch {
		case filepath.IsAbs(dir) && h.empty:
			out += fmt.Sprintf("dir %s\t%[1]s\t\t\t\n", dir)
			continue
		case filepath.IsAbs(dir):
			out += fmt.Sprintf("dir %s\t%[1]s\texists\t1024\tdata \n", dir)
			continue
		case h.empty, h.stopped == "not-found":
			out += "unit " + arg + "\nLoadState=not-found\nActiveState=inactive\n"
			continue
		case h.stopped != "":
			load = h.stopped
		case h.runs || !strings.Contains(arg, "tikv-"):
			active = "active"
		}

		program := "/home/root/deploy/tikv-20160/scripts/run_tikv.sh"
		if strings.Contains(arg, "_exporter-") {
			program = exporterDir + "/scripts/run_node_exporter.sh"
		}

		out += "unit " + arg + "\nLoadState=" + load + "\nActiveState=" + active + `
FragmentPath=/etc/systemd/system/tikv-20160.service
ExecStart=` + program + "\n"
	}

	return out
}
