package hosttest

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ebb/internal/analysis/liveness"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/testing/clustertest"
	"ebb/sshexec"
	"ebb/topology"
)

// Local is a [host.Runner] that runs commands on this machine, to test scripts against a real shell and
// /proc. Only systemctl is faked.
type Local struct {
	t   *testing.T
	Bin string
	// Prefix is prepended to every command line.
	Prefix []string
}

// NewLocal returns a host whose systemctl is the given shell script.
func NewLocal(t *testing.T, systemctl string) Local {
	h := Local{t: t, Bin: t.TempDir()}
	h.WriteFile(filepath.Join(h.Bin, "systemctl"), "#!/bin/sh\n"+systemctl)

	return h
}

// WriteFile writes an executable file, and creates its directory.
func (h Local) WriteFile(file, text string) {
	h.t.Helper()

	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
		h.t.Fatal(err)
	}
}

// Run implements [host.Runner].
func (h Local) Run(ctx context.Context, c sshexec.Cmd) (string, error) {
	argv := slices.Concat(h.Prefix, c.Argv)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+h.Bin+":"+os.Getenv("PATH"), "HOME="+h.Bin)

	out, err := cmd.Output()

	return string(out), err
}

// Confirm returns the proof for a directory that a person has confirmed.
func (h Local) Confirm(dir topology.Directory) ownership.Proof {
	h.t.Helper()

	evidence, err := ownership.Inspect(h.t.Context(), h, ownership.Request{Dirs: []topology.Directory{dir}})
	if err != nil {
		h.t.Fatal(err)
	}

	proof, err := evidence.Check(ownership.Claim{Confirmed: []string{dir.Path}, ReadAt: time.Now()}).Prove(dir)
	if err != nil {
		h.t.Fatal(err)
	}

	return proof
}

// DeployedIn returns a deployment with the given directories and a systemd user unit.
func DeployedIn(dirs ...string) *host.Deployment {
	hostCluster := &host.Cluster{Topology: &topology.Topology{Global: topology.Global{SystemdMode: topology.UserUnits}}}
	return &host.Deployment{Cluster: hostCluster, Instance: &topology.Instance{Unit: TiKVUnit}, OwnDirs: dirs}
}

// Inspect inspects a deployment, and fails the test on an error.
func (h Local) Inspect(d *host.Deployment, mode string, more ...string) *host.Facts {
	seen, err := d.Inspect(h.t.Context(), h, mode, more...)
	if err != nil {
		h.t.Fatal(err)
	}

	return seen
}

// Process inspects the host and returns the state of the store's process.
func (h Local) Process(d *host.Deployment) liveness.Process {
	return d.Process(h.Inspect(d, host.InspectFailure), clustertest.Now)
}

// ShowUnit is the format of a systemctl script that reports an active unit. Its argument is the main PID.
const ShowUnit = `printf 'LoadState=loaded\nActiveState=active\nMainPID=%d\n'`
