package host

import (
	_ "embed" // for the script
	"slices"
	"strings"

	"ebb/sshexec"
)

// Every script starts with one of these preludes. They define $units, the directory of unit files, and
// ctl, the matching systemctl command.
const (
	systemPrelude = `units=/etc/systemd/system
ctl() { systemctl "$@"; }
`
	userPrelude = `units=$HOME/.config/systemd/user
ctl() { XDG_RUNTIME_DIR=${XDG_RUNTIME_DIR:-/run/user/$(id -u)} systemctl --user "$@"; }
`
)

// StopUnitScript stops the unit $1, and kills its processes after $2 seconds instead of waiting for
// systemd's timeout of three minutes. A process that is blocked on a hung disk survives until the disk
// responds.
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

// StopSeconds is the grace period for StopUnitScript.
const StopSeconds = "20"

// Script returns a command that runs a shell script after the systemd prelude. name identifies the command
// in the log, and doing describes it in progress messages.
func (d *Deployment) Script(name, doing, text string, args ...string) sshexec.Cmd {
	head := systemPrelude
	if d.HasUserUnits() {
		head = userPrelude
	}

	return sshexec.Cmd{
		Argv:     append([]string{"sh", "-c", head + text, "sh"}, args...),
		Name:     name,
		Activity: doing,
	}
}

// A Unit holds the properties of a systemd unit, as printed by systemctl show.
type Unit map[string]string

// Exists reports whether the unit is installed or loaded.
func (u Unit) Exists() bool { return u["LoadState"] != "not-found" }

// IsMasked reports whether the unit is masked.
func (u Unit) IsMasked() bool { return u["LoadState"] == "masked" }

// IsActive reports whether the unit may be running. Only the states inactive and failed count as stopped.
func (u Unit) IsActive() bool {
	return u.Exists() && u["ActiveState"] != "inactive" && u["ActiveState"] != "failed"
}

// Program returns the executable of the unit, or "" if it has none. Messages use it instead of the command line,
// whose arguments can contain passwords.
func (u Unit) Program() string {
	words := strings.Fields(strings.TrimPrefix(u.CommandLine(), "{ path="))
	if len(words) == 0 {
		return ""
	}

	return words[0]
}

// CommandLine returns the unit's ExecStart. For a fenced unit it comes from the saved unit file, also if
// fencing was interrupted before the unit was masked.
func (u Unit) CommandLine() string {
	if u["Fenced"] != "" && (u.IsMasked() || !u.Exists()) {
		return u["Fenced"]
	}

	return u["ExecStart"]
}

// RunsPath reports whether the unit's command contains a path that starts with prefix. A substring match
// is not enough: "/tikv/scripts/" also occurs in the unit of a store in "/deploy/tikv".
func (u Unit) RunsPath(prefix string) bool {
	command := " " + u.CommandLine()

	return slices.ContainsFunc([]string{" ", "=", "'", `"`}, func(separator string) bool {
		return strings.Contains(command, separator+prefix)
	})
}
