package decommission

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/topology"
)

// Command is what is run on a host: argv, never a shell line.
type Command struct {
	Argv []string
	// Timeout bounds the command; 0 means a minute.
	Timeout time.Duration
	// Doing is what the host does, for those who wait for it: "stop tikv-20160.service". "" is for
	// a question.
	Doing string
	// ReadOnly is set for a command that changes nothing.
	ReadOnly bool
}

// Host runs commands on one machine, with the rights that managing the store's unit takes. It
// returns the standard output.
type Host interface {
	Run(ctx context.Context, c Command) (stdout string, err error)
}

// Place is where a store runs, as the topology has it.
type Place struct {
	// StoreID is 0 for a node whose record PD has lost.
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	// Node is the tiup ID, "" when the topology does not have the node, or no longer.
	Node string `json:"node"`
	// Host is where to log in; the same for all stores on a machine. "" if that is not known.
	Host string `json:"host,omitempty"`
	Unit string `json:"unit,omitempty"`
	// UserUnits: the login user's systemd runs the unit.
	UserUnits bool   `json:"user_units,omitempty"`
	DeployDir string `json:"deploy_dir,omitempty"`
	Dirs      []Dir  `json:"dirs,omitempty"`
	Ports     []int  `json:"ports,omitempty"`
	// Listen are the addresses at which the ports are looked at; none for all.
	Listen []string `json:"listen,omitempty"`
}

// Dir is a directory of a store.
type Dir struct {
	Path string `json:"path"`
	Kind string `json:"kind"` // "data", "log", "deploy", ...
}

func pathsOf(dirs []Dir) []string {
	var list []string
	for _, d := range dirs {
		list = append(list, d.Path)
	}

	return list
}

// PlaceOf says where an instance of a topology runs. Dirs are all that it uses.
func PlaceOf(t *topology.Topology, in *topology.Instance) Place {
	p := Place{
		Address:   in.StoreAddress,
		Node:      in.ID,
		Host:      topology.JoinHostPort(in.ManageHost, in.SSHPort),
		Unit:      in.Unit,
		UserUnits: t.Global.SystemdMode == topology.UserUnits,
		DeployDir: in.DeployDir,
		Ports:     in.Ports,
		Listen:    []string{in.Host, in.ListenHost},
	}

	for _, dir := range slices.Concat([]string{in.DeployDir, in.LogDir}, in.DataDirs, in.OtherDirs) {
		if dir != "" {
			p.Dirs = append(p.Dirs, Dir{Path: dir})
		}
	}

	return p
}

func (p *Place) name() string { return cluster.StoreName(p.StoreID, p.Address) }

// script is a command that runs a shell script for the unit of the store. units is the directory of
// its unit file there, and ctl its systemctl.
func (p *Place) script(text string, args ...string) Command {
	const system = `units=/etc/systemd/system
ctl() { systemctl "$@"; }
`

	const user = `units=$HOME/.config/systemd/user
ctl() { XDG_RUNTIME_DIR=${XDG_RUNTIME_DIR:-/run/user/$(id -u)} systemctl --user "$@"; }
`

	if p.UserUnits {
		text = user + text
	} else {
		text = system + text
	}

	return Command{Argv: append([]string{"sh", "-c", text, "sh"}, args...)}
}

// noUserBusError is the failure of systemctl --user on a host where the user's systemd does not run.
type noUserBusError struct {
	error
	host string
}

func (e *noUserBusError) Unwrap() error { return e.error }

func (e *noUserBusError) Hint() string {
	return "the deploy user has no systemd on " + e.host + "; run there, as that user: loginctl enable-linger"
}

// noBus matches what the versions of systemctl say then.
var noBus = regexp.MustCompile(`Failed to (connect to (user scope )?bus|get D-Bus connection)`)

// explainNoBus adds the cure to the error of a script that found no systemd of the user.
func (p *Place) explainNoBus(err error) error {
	if p.UserUnits && noBus.MatchString(err.Error()) {
		return &noUserBusError{err, p.Host}
	}

	return err
}

// stopUnit stops the unit $1. It does not leave the waiting to systemd, which waits for three minutes: a
// process that has not ended after $2 seconds is killed. Where its disk hangs, that does not always help;
// see Process.Killed.
const stopUnit = `stopped() {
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
`

// inOrder are the seconds that a process has to end in order.
const inOrder = 20

// within reports whether a path is a directory or lies below it.
func within(p, dir string) bool {
	return p == dir || strings.HasPrefix(path.Clean(p), strings.TrimSuffix(dir, "/")+"/")
}

// foreign reports whether a process is started with PDs that this cluster does not have: neither
// among the members of PD, nor among the nodes of the topology.
func foreign(pds []string, members *cluster.Members, nodes []string) bool {
	return len(pds) > 0 && !members.Has(pds) && !slices.ContainsFunc(pds, func(a string) bool {
		return slices.Contains(nodes, a)
	})
}

// unitFiles is where the unit files of a place are, as people write it.
func (p *Place) unitFiles() string {
	if p.UserUnits {
		return "~/.config/systemd/user"
	}

	return "/etc/systemd/system"
}

// unfence is how to take fencing back by hand.
func (p *Place) unfence() string {
	file, ctl := path.Join(p.unitFiles(), p.Unit), "systemctl"
	if p.UserUnits {
		ctl += " --user"
	}

	return fmt.Sprintf("on %s: %s unmask %s && mv %s%s %s && %s daemon-reload && %s enable --now %s", p.Host, ctl,
		p.Unit, file, fencedSuffix, file, ctl, ctl, p.Unit)
}
