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

	"ebb/internal/clustertest"
	"ebb/internal/diagnose"
	"ebb/internal/host"
	"ebb/internal/ownership"
	"ebb/sshexec"
	"ebb/topology"
)

// Local runs the commands on this machine, so that the scripts meet a real shell and a real /proc.
// systemctl is a script.
type Local struct {
	t   *testing.T
	Bin string
	// Prefix is a command that runs the commands.
	Prefix []string
}

func NewLocal(t *testing.T, systemctl string) Local {
	h := Local{t: t, Bin: t.TempDir()}
	h.WriteFile(filepath.Join(h.Bin, "systemctl"), "#!/bin/sh\n"+systemctl)

	return h
}

func (h Local) WriteFile(file, text string) {
	h.t.Helper()

	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
		h.t.Fatal(err)
	}
}

func (h Local) Run(ctx context.Context, c sshexec.Cmd) (string, error) {
	argv := slices.Concat(h.Prefix, c.Argv)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+h.Bin+":"+os.Getenv("PATH"), "HOME="+h.Bin)

	out, err := cmd.Output()

	return string(out), err
}

// Confirm returns the proof for a directory that a person has confirmed.
func (h Local) Confirm(dir string) ownership.Proof {
	h.t.Helper()

	evidence, err := ownership.Inspect(h.t.Context(), h, []string{dir})
	if err != nil {
		h.t.Fatal(err)
	}

	proof, err := evidence.Check(ownership.Claim{Confirmed: []string{dir}, ReadAt: time.Now()}).Prove(dir)
	if err != nil {
		h.t.Fatal(err)
	}

	return proof
}

// DeployedIn is a store with these directories, and a unit of its user.
func DeployedIn(dirs ...string) *host.Deployment {
	site := &host.Site{Inventory: &topology.Topology{Global: topology.Global{SystemdMode: topology.UserUnits}}}
	return &host.Deployment{Site: site, Instance: &topology.Instance{Unit: TiKVUnit}, OwnDirs: dirs}
}

func (h Local) Inspect(d *host.Deployment, aim string, more ...string) *host.Facts {
	seen, err := d.Inspect(h.t.Context(), h, aim, more...)
	if err != nil {
		h.t.Fatal(err)
	}

	return seen
}

// Process is what the host says of a store that is silent.
func (h Local) Process(d *host.Deployment) diagnose.Process {
	return d.Process(h.Inspect(d, host.InspectFailure), clustertest.Now)
}

// ShowUnit is the format of a systemctl script that reports an active unit. Its argument is the main PID.
const ShowUnit = `printf 'LoadState=loaded\nActiveState=active\nMainPID=%d\n'`
