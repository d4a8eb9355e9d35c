// Package tiup finds the tiup commands on this machine that are changing a cluster.
//
// tiup takes no lock while a command runs. It reads meta.yaml before its prompt, works on every instance in that
// copy, and writes the copy back (tiup 1.16, pkg/cluster/manager/scale_out.go and builder.go).
package tiup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// A Process is a process of tiup's cluster component.
type Process struct {
	PID int
	// Args are the arguments after the name of the program.
	Args []string
	// DataDir is the directory that contains its directory "clusters", or "" if that is unknown.
	DataDir string
}

// A Command is a running tiup command that changes a cluster.
type Command struct {
	PID int
	// Name is the subcommand. The arguments are left out, because they can contain secrets.
	Name string
}

func (c Command) String() string { return fmt.Sprintf("tiup cluster %s (PID %d)", c.Name, c.PID) }

// CanStartStores reports whether the command can start existing stores. tiup does not skip a store that is marked as
// offline or is Tombstone (Start and Upgrade in pkg/cluster/operation, tiup 1.16.5).
func (c Command) CanStartStores() bool {
	return slices.Contains([]string{"patch", "reload", "rename", "replay", "restart", "start", "tls", "upgrade"}, c.Name)
}

// The subcommands, from components/cluster/command. "backup" and "restore" follow "meta".
var (
	// changingCommands write meta.yaml, or change the instances that it lists.
	changingCommands = []string{
		"clean", "destroy", "disable", "edit-config", "enable", "patch", "prune", "reload", "rename", "replay",
		"restart", "restore", "rotatessh", "scale-in", "scale-out", "start", "stop", "tls", "upgrade",
	}
	otherCommands = []string{
		"audit", "backup", "check", "deploy", "display", "exec", "help", "list", "pull", "push", "show-config", "template",
	}
)

// FindCommand returns a command that is changing the cluster whose files are in clusterDir, or nil.
func FindCommand(processes []Process, clusterDir string) *Command {
	for _, p := range processes {
		i := slices.IndexFunc(p.Args, func(arg string) bool {
			return slices.Contains(changingCommands, arg) || slices.Contains(otherCommands, arg)
		})
		if i < 0 || slices.Contains(otherCommands, p.Args[i]) || p.hasOtherHome(clusterDir) {
			continue
		}

		// replay takes the name of the cluster from an audit log.
		if p.Args[i] == "replay" || slices.Contains(p.Args[i+1:], filepath.Base(clusterDir)) {
			return &Command{PID: p.PID, Name: strings.Replace(p.Args[i], "restore", "meta restore", 1)}
		}
	}

	return nil
}

// hasOtherHome reports whether the name of the cluster is known to mean another directory for the process.
func (p Process) hasOtherHome(clusterDir string) bool {
	ours, err := os.Stat(clusterDir)
	if err != nil || !filepath.IsAbs(p.DataDir) {
		return false
	}

	theirs, err := os.Stat(filepath.Join(p.DataDir, "clusters", filepath.Base(clusterDir)))

	return err == nil && !os.SameFile(ours, theirs)
}

// ListProcesses returns the processes of tiup's cluster component that this user can see.
func ListProcesses(ctx context.Context) ([]Process, error) {
	if runtime.GOOS == "linux" {
		return readProc()
	}

	return runPS(ctx)
}

func isClusterComponent(program string) bool { return filepath.Base(program) == "tiup-cluster" }

func readProc() (processes []Process, _ error) {
	entries, err := os.ReadDir("/proc")

	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}

		read := func(name string) []string {
			data, _ := os.ReadFile(filepath.Join("/proc", entry.Name(), name)) // it has ended, or is another user's
			return strings.Split(strings.TrimRight(string(data), "\x00\n"), "\x00")
		}

		// Unlike cmdline, comm can be read while a process is blocked on a disk.
		if !isClusterComponent(read("comm")[0]) {
			continue
		}

		p := Process{PID: pid, Args: read("cmdline")[1:]}

		for _, variable := range read("environ") {
			if dir, ok := strings.CutPrefix(variable, "TIUP_COMPONENT_DATA_DIR="); ok { // set in pkg/exec/run.go
				p.DataDir = dir
			}
		}

		processes = append(processes, p)
	}

	return processes, err
}

func runPS(ctx context.Context) ([]Process, error) {
	out, err := exec.CommandContext(ctx, "/bin/ps", "-A", "-ww", "-o", "pid=", "-o", "args=").Output()
	if err != nil {
		return nil, fmt.Errorf("run ps: %w", err)
	}

	return parsePS(string(out)), nil
}

func parsePS(out string) (processes []Process) {
	for line := range strings.Lines(out) {
		words := strings.Fields(line)

		if i := slices.IndexFunc(words, isClusterComponent); i > 0 { // the path can contain spaces
			pid, _ := strconv.Atoi(words[0])
			processes = append(processes, Process{PID: pid, Args: words[i+1:]})
		}
	}

	return processes
}
