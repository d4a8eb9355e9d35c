// Package hosts simulates SSH hosts with a tiup deployment: directories, systemd units and store
// processes.
//
// A host consists of a directory, an SSH server in this process, and shell scripts that replace systemctl
// and sudo. If the kernel allows it, each host has its own mount and PID namespaces. Its units are then in
// /etc/systemd/system, and the same path can contain different files on different hosts. Otherwise the
// hosts use user units, as with tiup's systemd_mode: user.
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
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/errgroup"

	"ebb/playground/store"
	"ebb/playground/wait"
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

// Machine describes one host.
type Machine struct {
	IP   string
	Name string
	// Stores lists the stores that are deployed on the host.
	Stores []store.Spec
	// PD contains the arguments of the host's pd-server, or nil if it has none.
	PD []string
	// JumpHost is the IP address of a jump host. If it is set, SSH connections from other addresses are
	// rejected.
	JumpHost string
}

// Set contains all hosts of a playground.
type Set struct {
	// Processes accepts connections from store processes; see store.Config. PDProcesses accepts
	// connections from PD processes; see pd.Cluster.ServeUnits.
	Processes   net.Listener
	PDProcesses net.Listener

	cfg           Config
	authorizedKey ssh.PublicKey // the only authorized key

	mu    sync.Mutex // guards hosts
	hosts []*Host
}

//go:embed programs/boot
var boot string

//go:embed programs
var programs embed.FS

// unitDir is the directory in which tiup installs system units.
const unitDir = "/etc/systemd/system"

// Namespaces returns the clone flags with which hosts can be isolated, or 0 if this machine allows no
// namespaces. It starts a trial process, because namespaces can be restricted in too many ways to check.
func Namespaces() uintptr {
	const own = syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS
	for _, flags := range []uintptr{own, own | syscall.CLONE_NEWUSER} {
		trial := exec.Command("/bin/sh", "-c", boot, "boot", "", "trial", unitDir, unitDir)
		trial.SysProcAttr = inNamespaces(flags)
		if _, err := exec.LookPath("nsenter"); err == nil && wait.Call("the trial process", initTimeout, trial.Run) == nil {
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

// Start writes the files of the hosts and boots them. The store processes block until the fleet accepts
// their connections on Processes.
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
		s.register(m)
	}

	if err := s.forEachHost((*Host).install); err != nil {
		return nil, errors.Join(err, s.Close())
	}

	return s, nil
}

// Add writes the files of one more host and boots it.
func (s *Set) Add(m Machine) error { return s.register(m).install() }

// register adds a host to the set without installing it.
func (s *Set) register(m Machine) *Host {
	s.mu.Lock()
	defer s.mu.Unlock()

	h := &Host{Machine: m, set: s, root: filepath.Join(s.cfg.Dir, "hosts", m.IP)}
	s.hosts = append(s.hosts, h)

	return h
}

func (s *Set) list() []*Host {
	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.Clone(s.hosts)
}

// writePrograms installs the scripts in the first directory of the hosts' PATH.
func (s *Set) writePrograms() error {
	for _, name := range []string{"systemctl", "service", "sudo", "df"} {
		text, _ := programs.ReadFile("programs/" + name) // embedded, so it cannot fail

		if err := writeFile(filepath.Join(s.cfg.Dir, "sbin", name), string(text), 0o755); err != nil {
			return err
		}
	}

	return nil
}

// forEachHost calls do for all hosts concurrently and returns the first error.
func (s *Set) forEachHost(do func(*Host) error) error {
	var group errgroup.Group
	for _, h := range s.list() {
		group.Go(func() error { return do(h) })
	}

	return group.Wait()
}

// SharedDir returns a path that exists on every host of the playground in dir. With namespaces, each host
// sees its own files there.
func SharedDir(dir string) string { return filepath.Join(dir, "hosts", "deploy") }

// Close shuts down all hosts.
func (s *Set) Close() error {
	defer s.Processes.Close()
	defer s.PDProcesses.Close()

	return s.forEachHost((*Host).shutdown)
}

// Find returns the host with the given IP address or name. It returns an error if s is nil.
func (s *Set) Find(text string) (*Host, error) {
	if s == nil {
		return nil, errors.New("this playground has no hosts")
	}

	for _, h := range s.list() {
		if text == h.IP || text == h.Name {
			return h, nil
		}
	}

	return nil, errors.New("no such host")
}

// KeyFile returns the path of the private key that the hosts accept.
func (s *Set) KeyFile() string { return filepath.Join(s.cfg.Dir, "ssh", "id_ed25519") }

// KnownHosts returns a path for the client's known_hosts file, which does not exist before the first
// login.
func (s *Set) KnownHosts() string { return filepath.Join(s.cfg.Dir, "ssh", "known_hosts") }

// StartStore starts the unit of a store without waiting for RestartSec. It implements store.Machines.
func (s *Set) StartStore(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) error { return h.systemctl("restart", unitName(spec)) })
}

// KillStore kills the processes of a store and stops its unit, so that systemd does not restart it. It
// does nothing if the host is down.
func (s *Set) KillStore(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) error {
		if !h.IsRunning() {
			return nil
		}

		// Stop the unit even if the kill fails.
		killErr := h.systemctl("kill", "--signal=KILL", unitName(spec))
		stopErr := h.systemctl("stop", unitName(spec))

		return cmp.Or(killErr, stopErr)
	})
}

// EmptyDisk deletes the data of a store.
func (s *Set) EmptyDisk(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) (err error) {
		for dir := range strings.SplitSeq(spec.DataDir, ",") {
			err = errors.Join(err, os.RemoveAll(h.localPath(dir)))
		}

		return err
	})
}

// SetDisk injects or clears a fault of the disk that contains the store's first data directory.
func (s *Set) SetDisk(spec store.Spec, fault store.DiskFault, has bool) error {
	dir, _, _ := strings.Cut(spec.DataDir, ",")

	return s.onHost(spec, func(h *Host) error { return h.setFaultFile(unitName(spec)+"."+string(fault), dir+"\n", has) })
}

var advertised = regexp.MustCompile(`--advertise-addr "[^"]*"`)

// Advertise updates --advertise-addr in the run script of a TiKV.
func (s *Set) Advertise(spec store.Spec) error {
	return s.onHost(spec, func(h *Host) error {
		file := h.localPath(filepath.Join(spec.DeployDir, "scripts", "run_tikv.sh"))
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
