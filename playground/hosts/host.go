package hosts

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ebb/playground/layout"
	"ebb/playground/wait"
)

const (
	// initTimeout limits the wait for the init process of a host to start or to exit.
	initTimeout = time.Minute
	// systemctlTimeout exceeds the three minutes for which systemd tries to stop a unit with a hanging disk.
	systemctlTimeout = 4 * time.Minute
)

// Host is one simulated host.
type Host struct {
	Machine

	set    *Set
	root   string // the host's directory on this machine
	server *server
	pid    atomic.Int64 // of the init process; 0 while the host is down

	mu        sync.Mutex // held during boot and shutdown
	initCmd   *exec.Cmd
	initStdin io.WriteCloser // closing it shuts the host down
	// blackholes occupies the ports while the host is down, so that connections time out.
	blackholes []io.Closer
}

// install writes the files of a host and boots it.
func (h *Host) install() error {
	h.server = &server{host: h}

	if err := h.writeFiles(); err != nil {
		return fmt.Errorf("write files of host %s: %w", h.IP, err)
	}

	return h.Up()
}

// Up boots the host, starts its enabled units and opens its SSH port.
func (h *Host) Up() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.IsRunning() {
		return nil
	}
	h.releasePorts()
	if err := h.boot(); err != nil {
		return fmt.Errorf("start host %s: %w", h.IP, err)
	}
	enabled, err := filepath.Glob(filepath.Join(h.localUnitDir(), "*.wants", "*"))
	if err != nil {
		return err
	}
	for i := range enabled {
		enabled[i] = filepath.Base(enabled[i])
	}
	if err := h.systemctl("start", enabled...); err != nil {
		h.set.cfg.Log.Warn("a unit did not start at boot", "err", err)
	}
	return h.server.open()
}

// boot starts the init process of the host and waits until it is ready.
func (h *Host) boot() error {
	args := []string{"-c", boot, "boot", h.root, h.Name}
	if h.isIsolated() {
		dir := h.set.cfg.Dir
		args = append(args, dir, dir, h.localUnitDir(), unitDir, h.localPath(SharedDir(dir)), SharedDir(dir))
	}
	first := exec.Command("/bin/sh", args...)
	first.SysProcAttr = inNamespaces(h.set.cfg.Namespaces)
	life, err := first.StdinPipe()
	if err != nil {
		return err
	}
	output, err := first.StdoutPipe()
	if err != nil {
		return err
	}
	if err := first.Start(); err != nil {
		return err
	}
	err = wait.Call("host "+h.IP+" to boot", initTimeout, func() error {
		if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
			return errors.Join(errors.New("the init process did not start"), first.Wait())
		}
		return nil
	})
	if err != nil {
		_ = first.Process.Kill() // it may have exited
		return err
	}
	h.initCmd, h.initStdin = first, life
	h.pid.Store(int64(first.Process.Pid))
	return nil
}

// Down simulates a power failure: the SSH server and all processes are killed, and connections to the host
// time out.
func (h *Host) Down() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.IsRunning() {
		return nil
	}
	return errors.Join(h.kill(), h.blockPorts())
}

// kill stops the SSH server and kills all processes.
func (h *Host) kill() error {
	h.server.close()
	h.pid.Store(0)
	h.initStdin.Close()
	return wait.Call("host "+h.IP+" to shut down", initTimeout, h.initCmd.Wait)
}

// shutdown shuts the host down and releases its ports when the playground closes.
func (h *Host) shutdown() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.releasePorts()
	if !h.IsRunning() {
		return nil
	}
	return h.kill()
}

// IsRunning reports whether the host is up.
func (h *Host) IsRunning() bool { return h.pid.Load() != 0 }

func (h *Host) isIsolated() bool { return h.set.cfg.Namespaces != 0 }

func (h *Host) home() string { return filepath.Join(h.root, "home", layout.User) }

// unitDirOnHost returns the directory of the unit files as seen on the host.
func (h *Host) unitDirOnHost() string {
	if h.isIsolated() {
		return unitDir
	}
	return filepath.Join(h.home(), ".config", "systemd", "user")
}

// localUnitDir returns the directory of the unit files on this machine.
func (h *Host) localUnitDir() string {
	if h.isIsolated() {
		return filepath.Join(h.root, unitDir)
	}
	return h.unitDirOnHost()
}

// command returns a command that runs on the host in the user's home directory. The host must be up.
func (h *Host) command(argv ...string) *exec.Cmd {
	argv = append([]string{"/bin/sh", "-c", `cd && exec "$@"`, "sh"}, argv...)
	if h.isIsolated() {
		argv = append([]string{"nsenter", "--all", "--preserve-credentials", "--target", strconv.FormatInt(h.pid.Load(), 10), "--"}, argv...)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = []string{
		"PATH=" + filepath.Join(h.set.cfg.Dir, "sbin") + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"HOME=" + h.home(), "USER=" + layout.User, "LOGNAME=" + layout.User, "SHELL=" + shell, "TMPDIR=" + filepath.Join(h.root, "run"),
		"EBB_HOST=" + h.root, "EBB_UNITS=" + h.unitDirOnHost(),
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// systemctl runs systemctl on the host without SSH.
func (h *Host) systemctl(verb string, args ...string) error {
	if !h.IsRunning() {
		return fmt.Errorf("%s %v on host %s: the host is down", verb, args, h.IP)
	}
	argv := []string{"sudo", "systemctl", verb}
	if !h.isIsolated() {
		argv = []string{"systemctl", "--user", verb}
	}
	action := fmt.Sprintf("%s %v on host %s", verb, args, h.IP)
	return wait.Call("systemctl "+action, systemctlTimeout, func() error {
		if output, err := h.command(append(argv, args...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", action, err, output)
		}
		return nil
	})
}

// writeFile writes a file and creates its parent directories.
func writeFile(path, text string, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), mode)
}
