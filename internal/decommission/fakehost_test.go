package decommission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	tikvUnit = "tikv-20160.service"
	tikvData = "/data/tikv-20160"
	tikvRoot = "/deploy/tikv-20160"
	runsTiKV = "{ path=/bin/bash ; argv[]=/bin/bash -c /deploy/tikv-20160/scripts/run_tikv.sh ; }"
)

// fakeHost is the machine of a TiKV. It knows the commands of this package, and fails the test for any
// other.
type fakeHost struct {
	t  *testing.T
	mu sync.Mutex
	// unit is that of the store, pid its process, and process the command line of one that uses its data.
	unit    Unit
	pid     int
	process string
	listens bool
	// started is what the deploy directory starts, a store address and PDs.
	started [2]string
	dirs    map[string]uint64 // size in KiB
	links   map[string]string
	mounts  []string
	disk    string   // that is not mounted
	log     []string // lines about the process
	// did are the changes, in order. Those in fail are refused, and after is what happens behind one.
	did   []string
	fail  map[string]error
	after map[string]func()
}

func newFakeHost(t *testing.T) *fakeHost {
	return &fakeHost{
		t: t,
		unit: Unit{
			Load:         "loaded",
			Active:       "active",
			File:         "enabled",
			FragmentPath: "/etc/systemd/system/" + tikvUnit,
			ExecStart:    runsTiKV,
		},
		started: [2]string{"10.0.0.4:20160", "10.9.0.1:2379,10.0.0.1:2379"},
		dirs:    map[string]uint64{tikvData: 1 << 20, tikvRoot: 1024},
		links:   make(map[string]string), mounts: []string{"/", "/proc"},
		fail: make(map[string]error), after: make(map[string]func()),
	}
}

var errHost = errors.New("exit status 1")

func (h *fakeHost) Run(_ context.Context, c Command) (string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	script, args := c.Argv[2], c.Argv[4:]
	switch {
	case strings.Contains(script, "ebb-looks"):
		return h.look(args[2:]), h.fail["look"]
	case strings.Contains(script, "ctl mask"):
		return "", h.do("mask", func() {
			h.unit.Active, h.unit.Load, h.process = "inactive", "masked", ""
		})
	case strings.Contains(script, "ctl stop"):
		return "", h.do("stop "+args[0], func() { h.unit.Active, h.process, h.listens = "inactive", "", false })
	case strings.Contains(script, "daemon-reload"):
		return "", h.do("remove "+args[0], func() { h.unit = Unit{Load: "not-found", Active: "inactive"} })
	case strings.Contains(script, "mv -T"):
		return "", h.do("rename "+args[0]+" to "+path.Join(args[1], args[4]), func() { delete(h.dirs, args[0]) })
	case strings.Contains(script, "rm -rf"), strings.Contains(script, "find ."):
		if h.process != "" {
			h.t.Errorf("%s deleted while the store runs", args[0])
		}

		return "", h.do("delete "+args[0], func() { delete(h.dirs, args[0]) })
	}

	h.t.Errorf("unexpected command %q", c.Argv)

	return "", errHost
}

func (h *fakeHost) do(what string, change func()) error {
	h.did = append(h.did, what)
	if err := h.fail[what]; err != nil {
		return err
	}

	change()

	if after := h.after[what]; after != nil {
		after()
	}

	return nil
}

// look answers as look.sh does.
func (h *fakeHost) look(args []string) string {
	lines := []string{"now 2026-12-22 01:55:00", "units /etc/systemd/system", "machine 7f3a", "disk " + h.disk}
	lines = append(lines, "started "+h.started[0], "pds "+h.started[1])
	for _, mount := range h.mounts {
		lines = append(lines, "mount "+mount)
	}

	if h.listens {
		lines = append(lines, "listener 0400000A:4EC0") // 20160
	}

	for _, arg := range args {
		dir := strings.TrimLeft(arg, "+=")
		if !path.IsAbs(dir) {
			lines = append(lines, "unit "+arg, "LoadState="+h.unit.Load, "ActiveState="+h.unit.Active,
				"UnitFileState="+h.unit.File,
				"FragmentPath="+h.unit.FragmentPath, "ExecStart="+h.unit.ExecStart, fmt.Sprint("MainPID=", h.pid))
			continue
		}

		if arg == dir && strings.Contains(h.process, dir) {
			lines = append(lines, "process 42 runs "+h.process)
		}

		size, exists := h.dirs[dir]
		line := []string{"dir " + dir, cmp.Or(h.links[dir], dir), "", fmt.Sprint(size), ""}
		if exists {
			line[2] = "exists"
		}

		if size > 0 && dir == tikvData {
			line[4] = fmt.Sprint("data ", now.Add(-24*time.Hour).Unix())
		}

		lines = append(lines, strings.Join(line, "\t"))
	}

	return strings.Join(slices.Concat(lines, h.log, []string{"end"}), "\n") + "\n"
}
