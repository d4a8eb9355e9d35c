package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// addressRival returns another store that the unit at the address of this one may run; nil if there is none.
func (f *Store) addressRival() *cluster.Store {
	for i := range f.Cluster.Snap.Stores {
		s := &f.Cluster.Snap.Stores[i]
		if topology.SameAddress(s.Address, f.Address) && topology.IsRival(s, f.Record) {
			return s
		}
	}

	return nil
}

// identify logs in and verifies that the machine is the store's. SSH rejects a changed host key but
// accepts an unknown one, so the unit and its command are checked as well.
func (f *Store) identify(ctx context.Context) {
	f.Findings, f.runner, f.proc, f.needsHook = nil, nil, liveness.Process{}, false

	if !f.canLogIn {
		f.AddFinding(finding.Inconclusive, "host-identity",
			f.String()+" is not in the topology, so ebb cannot log in to its host",
			advice.Text("use -t FILE to specify a topology that contains it"))

		return
	}

	h, err := f.Connect(ctx)
	if err == nil {
		f.facts, err = f.Inspect(ctx, h, host.InspectFailure)
	}

	f.Unreachable, f.indirect = host.IsUnreachable(err), errors.Is(err, sshexec.ErrIndirect)

	if err != nil {
		f.AddFinding(finding.Inconclusive, "host-identity",
			"ebb could not inspect "+f.SSHAddress,
			f.AdviseOnLogin(err),
			err.Error())

		return
	}

	if why := f.unitMismatch(); why != "" {
		f.AddFinding(finding.Inconclusive, "store-identity",
			f.Instance.Unit+" on "+f.SSHAddress+" "+why,
			advice.Text("find out what that machine is used for"))

		return
	}

	f.AddFinding(finding.OK, "store-identity",
		fmt.Sprintf("%s on %s runs the store in %s", f.Instance.Unit, f.SSHAddress, f.Instance.DeployDir), advice.Advice{})
	f.runner, f.proc = h, f.Process(f.facts, f.Cluster.Now())
}

// unitMismatch returns the reason why the unit may not be this store's, or "" if it is. tiup uses the same
// unit name and directory for a port on every machine, so the name proves nothing. If the disk hangs, only
// the unit itself can be checked.
func (f *Store) unitMismatch() string {
	deployed, program, started := f.Record.DeployPath, f.facts.Unit.Program(), f.facts.Value("started")
	// TiKV reports its path without symbolic links.
	resolved := cmp.Or(f.facts.Value("deploy"), f.facts.Dirs[f.Instance.DeployDir].Resolved, f.Instance.DeployDir)

	switch {
	case f.addressRival() != nil:
		return "may be a different store: PD has " + f.addressRival().String() + " at the same address"

	case deployed != "" && !host.IsWithin(deployed, f.Instance.DeployDir) && !host.IsWithin(deployed, resolved):
		return "is in " + f.Instance.DeployDir + ", but PD reports a different deploy directory for the store: " + deployed

	case program == "":
		return "is " + f.facts.Unit["LoadState"] + ", and no unit file shows whether it belonged to this store"

	case !f.facts.Unit.RunsPath(f.Instance.DeployDir + "/"):
		return "runs a different program: " + program

	case started != "" && !topology.SameAddress(started, f.Address):
		return "is a different store: " + started

	case f.UsesForeignPD(f.facts):
		return "is configured with a PD that is not in this cluster: " + f.facts.Value("pds") +
			"; if it belongs to this cluster, stop and mask it manually"

	// Without the topology, only the host can prove that the unit starts this store of this cluster.
	case !f.inTopology && (started == "" || f.facts.Value("pds") == "" || !f.isRunScript(f.facts.Unit.CommandLine())):
		return "is not proven to be this store: the topology does not contain " + f.Address +
			", and no start script of the unit has that address; if it is the store, stop and mask it manually"
	}

	return ""
}

// isRunScript reports whether the command of a unit runs tiup's start script of the store.
func (f *Store) isRunScript(commandLine string) bool {
	script := path.Join(f.Instance.DeployDir, "scripts", "run_"+string(f.Instance.Role)+".sh")
	words := strings.FieldsFunc(commandLine, func(r rune) bool { return strings.ContainsRune(` ='"`, r) })

	return slices.Contains(words, script)
}

// maskUnitScript stops, disables and masks the unit $1. systemd masks a unit with a symbolic link at the
// path of tiup's unit file, and refuses if a file exists there, even with --force (systemd 252,
// src/shared/install.c, create_symlink). The script therefore moves the file aside. Undoing the fence
// needs that file, so the link from an earlier run must never overwrite it.
const maskUnitScript = host.StopUnitScript + `file=$units/$1
if [ -f "$file" ] && [ ! -L "$file" ]; then
  ctl disable -- "$1" && mv -T -- "$file" "$file.ebb-fenced" || exit
fi
ctl mask -- "$1"`

const maskByHand = "stop the process and mask its unit manually, then run the command again"

// mask stops and masks the store's unit.
func (f *Store) mask(ctx context.Context) {
	if f.runner == nil || f.IsReplaced() {
		return
	}

	if unit := f.facts.Unit; unit.IsMasked() && !unit.IsActive() { // it is fenced already
		return
	}

	seconds := host.StopSeconds

	// TiKV ignores SIGTERM while its disk hangs. Killing it lets the other stores elect leaders.
	if f.stopsAlive && (f.Record.Hangs || f.Record.MayHang) {
		seconds = "0"
	}

	ctx, end := change.WithGracePeriod(ctx)
	defer end()

	f.progress = "ebb requested a stop, but the unit is not masked and can start again"

	if _, err := f.runner.Run(ctx, f.Script("mask-unit", "stop "+f.Instance.Unit, maskUnitScript, f.Instance.Unit, seconds)); err != nil {
		f.AddFinding(finding.Inconclusive, "unit",
			"could not stop, disable and mask "+f.Instance.Unit+" on "+f.SSHAddress,
			advice.Text(maskByHand),
			err.Error())

		return
	}

	f.progress = "the unit is stopped and masked; not verified yet"
}

// verifyUnit checks that the store is not running and cannot restart. It reports whether a killed process
// is still blocked on its disk.
func (f *Store) verifyUnit(ctx context.Context) bool {
	now, err := f.Inspect(ctx, f.runner, host.InspectFailure)
	if err != nil {
		f.AddFinding(finding.Inconclusive, "unit",
			"could not list the processes on "+f.SSHAddress,
			advice.Text(maskByHand),
			err.Error())

		return false
	}

	f.facts = now
	if f.IsReplaced() { // the old disk may have been put back
		f.proc = f.Process(now, f.Cluster.Now())
	}

	running, killed := now.Running()
	at := f.Instance.Unit + " on " + f.SSHAddress

	switch {
	case f.IsReplaced():
		f.AddFinding(finding.OK, "unit", at+" is a different store with an empty disk", advice.Advice{})

	case running != "":
		f.AddFinding(finding.Problem, "unit",
			f.String()+" is still running on "+f.SSHAddress,
			advice.Text(maskByHand),
			running)

	case now.Unit.IsMasked() && killed:
		f.AddFinding(finding.OK, "unit",
			at+" is masked; its process was killed, and will exit when its disk responds", advice.Advice{})

	case now.Unit.IsMasked():
		f.AddFinding(finding.OK, "unit",
			at+" is stopped and masked: neither a reboot nor tiup can start it", advice.Advice{})

	case f.fencer.approved:
		f.AddFinding(finding.Inconclusive, "unit",
			at+" is stopped, but not masked: it can start again",
			advice.Text(maskByHand))

	default:
		f.AddFinding(finding.Warning, "unit",
			at+" is stopped, but not masked: it can start again", advice.Advice{})
	}

	return killed
}
