// Package hosts gives a playground hosts to log in to over SSH, with what tiup leaves
// on its own: directories, systemd units and the processes of the stores.
//
// A host is a directory, an SSH server in this process, and a few shell scripts in
// place of systemctl and sudo. Where the kernel allows it, each host has mounts and
// process numbers of its own: then its units are in /etc/systemd/system, and hosts can
// have different files at one path. Elsewhere the units are those of a user, as with
// tiup's systemd_mode: user.
package hosts

import (
	"cmp"
	"embed" // the programs
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/errgroup"

	"ebb/playground/store"
)

// Config describes the hosts of a playground.
type Config struct {
	Dir        string // of the playground
	Namespaces uintptr
	Machines   []Machine
	// PD contains the client URLs of the PD members that the stores are configured with.
	PD []string
	// MonitoredDir is the directory of the exporters, on every host.
	MonitoredDir string
	// RestartAfter is the RestartSec of the units.
	RestartAfter time.Duration
	Log          *slog.Logger
}

// Machine is one host.
type Machine struct {
	IP   string
	Name string
	// Stores are what runs there, none on the host of a PD member.
	Stores []store.Spec
	// PD are the arguments of the pd-server there, nil for none.
	PD []string
	// OnlyVia is the address of the host through which alone this one can be logged
	// in to, "" for one that is open to all.
	OnlyVia string
}

// Set is all hosts of a playground.
type Set struct {
	// Processes is where the processes of the stores report, see store.Config. PDProcesses is
	// where those of PD do, see pd.Cluster.FollowUnits.
	Processes   net.Listener
	PDProcesses net.Listener

	cfg   Config
	login ssh.PublicKey // the one key that the hosts let in
	hosts []*Host
}

//go:embed programs/boot
var boot string

//go:embed programs
var programs embed.FS

// unitDir is where tiup puts the units of the system.
const unitDir = "/etc/systemd/system"

// Namespaces are those that each host can have for itself; 0 where this machine allows
// none. They can be forbidden in too many ways to know them all, so this tries.
func Namespaces() uintptr {
	const own = syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS
	for _, flags := range []uintptr{own, own | syscall.CLONE_NEWUSER} {
		trial := exec.Command("/bin/sh", "-c", boot, "boot", "", "trial", unitDir, unitDir)
		trial.SysProcAttr = inNamespaces(flags)
		if _, err := exec.LookPath("nsenter"); err == nil && trial.Run() == nil {
			return flags
		}
	}
	return 0
}

func inNamespaces(flags uintptr) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true, Cloneflags: flags}
	if flags&syscall.CLONE_NEWUSER != 0 {
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return attr
}

// Start writes the hosts' files and boots them. The stores' processes wait for the
// fleet, which has to listen on Processes.
func Start(cfg Config) (s *Set, err error) {
	s = &Set{cfg: cfg}

	if err := errors.Join(s.writeLoginKey(), s.writePrograms()); err != nil {
		return nil, err
	}

	if s.Processes, err = net.Listen("tcp4", "127.0.0.1:0"); err != nil {
		return nil, err
	}

	if s.PDProcesses, err = net.Listen("tcp4", "127.0.0.1:0"); err != nil {
		return nil, errors.Join(err, s.Processes.Close())
	}

	for _, m := range cfg.Machines {
		s.hosts = append(s.hosts, &Host{Machine: m, set: s, root: filepath.Join(cfg.Dir, "hosts", m.IP)})
	}

	if err := s.each((*Host).install); err != nil {
		return nil, errors.Join(err, s.Close())
	}

	return s, nil
}

// writePrograms writes the scripts that all hosts have first on their PATH.
func (s *Set) writePrograms() error {
	for _, name := range []string{"systemctl", "service", "sudo", "df"} {
		text, _ := programs.ReadFile("programs/" + name) // it is compiled in

		if err := writeFile(filepath.Join(s.cfg.Dir, "sbin", name), string(text), 0o755); err != nil {
			return err
		}
	}

	return nil
}

// each does something with all hosts at once.
func (s *Set) each(do func(*Host) error) error {
	var group errgroup.Group
	for _, h := range s.hosts {
		group.Go(func() error { return do(h) })
	}

	return group.Wait()
}

// SharedDir is a directory that every host of a playground in dir has to itself, if it
// has namespaces: one path, and other files on each host.
func SharedDir(dir string) string { return filepath.Join(dir, "hosts", "deploy") }

// Close ends all hosts.
func (s *Set) Close() error {
	defer s.Processes.Close()
	defer s.PDProcesses.Close()

	return s.each((*Host).leave)
}

// Find returns the host with an address or a name. A nil Set has none.
func (s *Set) Find(text string) (*Host, error) {
	if s == nil {
		return nil, errors.New("this playground has no hosts")
	}

	for _, h := range s.hosts {
		if text == h.IP || text == h.Name {
			return h, nil
		}
	}

	return nil, errors.New("no such host")
}

// KeyFile and KnownHosts are what an SSH client needs to log in.
func (s *Set) KeyFile() string { return filepath.Join(s.cfg.Dir, "ssh", "id_ed25519") }

// KnownHosts is a file for the hosts' keys. It does not exist before the first login.
func (s *Set) KnownHosts() string { return filepath.Join(s.cfg.Dir, "ssh", "known_hosts") }

// StartStore starts the unit of a store, also one that waits for its next start. It is
// part of store.Machines.
func (s *Set) StartStore(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) error { return h.systemctl("restart", unitOf(spec)) })
}

// KillStore kills the processes of a store's unit and stops the unit, or systemd would
// start it again. On a host that is down there are none.
func (s *Set) KillStore(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) error {
		if !h.Running() {
			return nil
		}

		return cmp.Or(h.systemctl("kill", "--signal=KILL", unitOf(spec)), h.systemctl("stop", unitOf(spec)))
	})
}

// EmptyDisk deletes the data of a store.
func (s *Set) EmptyDisk(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) (err error) {
		for dir := range strings.SplitSeq(spec.DataDir, ",") {
			err = errors.Join(err, os.RemoveAll(h.onDisk(dir)))
		}

		return err
	})
}

// SetDisk makes the disk of a store's data hang, or full, or no longer.
func (s *Set) SetDisk(spec store.Spec, fault store.DiskFault, has bool) error {
	dir, _, _ := strings.Cut(spec.DataDir, ",")

	return s.onHost(spec, func(h *Host) error { return h.note(unitOf(spec)+"."+string(fault), dir+"\n", has) })
}

var advertised = regexp.MustCompile(`--advertise-addr "[^"]*"`)

// Advertise writes the address of a TiKV in PD into its script.
func (s *Set) Advertise(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) error {
		file := h.onDisk(filepath.Join(spec.DeployDir, "scripts", "run_tikv.sh"))
		text, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("change the script of a store: %w", err)
		}
		now := fmt.Sprintf("--advertise-addr %q", joinPort(spec.Advertised, spec.Port))
		return writeFile(file, advertised.ReplaceAllLiteralString(string(text), now), 0o755)
	})
}

func (s *Set) onHost(spec store.Spec, do func(*Host) error) error {
	h, err := s.Find(spec.Host)
	if err != nil {
		return err
	}
	return do(h)
}

func joinPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }
