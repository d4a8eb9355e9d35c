package host

import (
	_ "embed"
	"slices"
	"strings"

	"ebb/sshexec"
)

// The beginnings of all scripts: units is the directory of unit files, and ctl their systemctl.
const (
	systemPrelude = `units=/etc/systemd/system
ctl() { systemctl "$@"; }
`
	userPrelude = `units=$HOME/.config/systemd/user
ctl() { XDG_RUNTIME_DIR=${XDG_RUNTIME_DIR:-/run/user/$(id -u)} systemctl --user "$@"; }
`
)

// StopUnitScript stops the unit $1. It does not leave the waiting to systemd, which waits for three
// minutes: a process that has not ended after $2 seconds is killed. Where its disk hangs, it is
// there until the disk answers.
const StopUnitScript = `stopped() {
  case $(ctl show --property=ActiveState -- "$1") in *=inactive | *=failed) ;; *) false ;; esac
}
stop() {
  ctl stop --no-block -- "$1" || { stopped "$1"; return; } # systemd can have forgotten the unit
  fifths=0
  while [ $fifths -lt $(($2 * 5 + 50)) ]; do
    ! stopped "$1" || return 0
    [ $fifths -ne $(($2 * 5)) ] || ctl kill --signal=KILL -- "$1"
    fifths=$((fifths + 1))
    sleep 0.2
  done
}
stop "$1" "$2" || exit
`

// StopSeconds is how long a process has to end in order.
const StopSeconds = "20"

// Script is a command that runs a shell script. name is for the log, and doing says what the host is waited for.
func (d *Deployment) Script(name, doing, text string, args ...string) sshexec.Cmd {
	head := systemPrelude
	if d.HasUserUnits() {
		head = userPrelude
	}

	return sshexec.Cmd{
		Argv:  append([]string{"sh", "-c", head + text, "sh"}, args...),
		Name:  name,
		Doing: doing,
	}
}

// Unit has the properties of a systemd unit.
type Unit map[string]string

func (u Unit) Exists() bool   { return u["LoadState"] != "not-found" }
func (u Unit) IsMasked() bool { return u["LoadState"] == "masked" }

// IsActive reports whether the unit runs or is about to. Only a clear word for the contrary counts
// as stopped.
func (u Unit) IsActive() bool {
	return u.Exists() && u["ActiveState"] != "inactive" && u["ActiveState"] != "failed"
}

// Program is what the unit runs. That of a fenced unit is in the file beside the mask, and a fence
// can be cut off before the mask.
func (u Unit) Program() string {
	if u["Fenced"] != "" && (u.IsMasked() || !u.Exists()) {
		return u["Fenced"]
	}

	return u["ExecStart"]
}

// RunsPath reports whether the command of the unit has a path that starts with prefix. A substring would
// not do: "/tikv/scripts/" also occurs in the unit of a store in "/deploy/tikv".
func (u Unit) RunsPath(prefix string) bool {
	command := " " + u.Program()

	return slices.ContainsFunc([]string{" ", "=", "'", `"`}, func(separator string) bool {
		return strings.Contains(command, separator+prefix)
	})
}
