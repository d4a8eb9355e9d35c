package acceptance

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// The sandbox is everything that a run creates on this machine: one directory, one tree of cgroups, one network
// link, and network namespaces. Their names are constants, so that no input can direct a removal elsewhere. Mounts
// exist only in the mount namespaces of the containers.
const (
	sandboxName = "ebb-acceptance"
	sandboxDir  = "/var/lib/" + sandboxName
	homeDir     = sandboxDir + "/home"
	binDir      = sandboxDir + "/bin"
	sshKey      = sandboxDir + "/key"
	shellScript = sandboxDir + "/shell"

	// subnet is a /24 from the range that RFC 2544 reserves for tests.
	subnet = "198.19.75"
	// The bridge has a namespace of its own, where the firewall of this machine does not apply.
	bridgeNamespace = sandboxName + "-bridge"
)

// lockSandbox excludes other runs until the file is closed.
func lockSandbox() (*os.File, error) {
	file, err := os.Create("/run/" + sandboxName + ".lock")
	if err != nil {
		return nil, err
	}

	// The cleanup of an interrupted run takes some seconds.
	err = retry(time.Minute, func() error { return syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) })
	if err != nil {
		file.Close()
		return nil, fmt.Errorf("could not lock %s: %w\nhint: wait for the other run and its cleanup", file.Name(), err)
	}

	return file, nil
}

// startReaper starts a process that removes the sandbox when stop is called, or when this process ends in any way.
// The reaper shares the lock.
func startReaper(lock *os.File) (stop func() error, err error) {
	cmd := exec.Command("/proc/self/exe", "-reap")
	cmd.Stderr = os.Stderr
	cmd.ExtraFiles = []*os.File{lock}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not reach it.

	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	return func() error { return errors.Join(stdin.Close(), cmd.Wait()) }, cmd.Start()
}

func runReaper() error {
	io.Copy(io.Discard, os.Stdin)
	return removeSandbox()
}

func createSandbox() error {
	if *keep && exists(readyFile) && exists("/run/netns/"+bridgeNamespace) {
		return checkRoute()
	}

	if err := removeSandbox(); err != nil {
		return err
	}

	routes, err := output(exec.Command("sh", "-ec", `ip route show root $0; ip route show match $0`, subnet+".0/24"))
	if err != nil {
		return err
	}

	for route := range strings.Lines(routes) {
		if !strings.HasPrefix(route, "default") {
			return fmt.Errorf("the network %s.0/24 is in use\nhint: remove the route %s", subnet, strings.TrimSpace(route))
		}
	}

	cgroup := cgroupDirs("")[0]
	if os.Mkdir(cgroup, 0o755) != nil || !exists(cgroup+"/cgroup.kill") {
		return fmt.Errorf("could not create %s/cgroup.kill\nhint: use Linux 5.14 or later, with a writable cgroup2 file system", cgroup)
	}

	err = runScript(`
		mkdir -m 700 %[1]s
		ssh-keygen -q -t ed25519 -N '' -f %[2]s
		ip netns add %[3]s
		ip -n %[3]s link add br0 up type bridge
		ip link add %[4]s up type veth peer name control netns %[3]s
		ip -n %[3]s link set control master br0 up
		ip address add %[5]s.254/24 dev %[4]s`,
		sandboxDir, sshKey, bridgeNamespace, sandboxName, subnet)
	if err != nil {
		return err
	}

	return checkRoute()
}

// checkRoute verifies that packets for the hosts stay on this machine. A VPN can divert them with a routing rule,
// which takes precedence over the route of the link.
func checkRoute() error {
	route, err := output(exec.Command("ip", "route", "get", subnet+".1"))
	if err != nil {
		return err
	}

	if !strings.Contains(route, " dev "+sandboxName+" ") {
		return fmt.Errorf("the network %s.0/24 is routed elsewhere\nhint: disconnect the VPN, or see ip rule", subnet)
	}

	return nil
}

// removeSandbox also works on a sandbox that is incomplete or absent.
func removeSandbox() error {
	// The processes go first. Without the link, their packets would take the default route.
	if err := removeCgroup(""); err != nil {
		return err
	}

	return runScript(`
		if [ -e /sys/class/net/%[1]s ]; then ip link delete %[1]s; fi
		for path in /run/netns/%[1]s-*; do
			if [ -e "$path" ]; then ip netns delete "${path##*/}"; fi
		done
		rm -rf --one-file-system %[2]s`,
		sandboxName, sandboxDir)
}

// installTools creates the commands ebb, tiup and ssh of the sandbox, and the script that runs a shell with them.
func installTools() error {
	// OpenSSH ignores HOME. ebb reads its settings with ssh -G, so this wrapper also hides the user's settings from ebb.
	return runScript(`
		mkdir -p %[1]s %[2]s/.tiup/bin
		install %[3]q %[1]s/ebb
		install "$(command -v tiup)" %[1]s/tiup
		printf '#!/bin/sh\nexec %%s -F /dev/null -o UserKnownHostsFile=%[2]s/known_hosts -i %[4]s "$@"\n' "$(command -v ssh)" >%[1]s/ssh
		printf '#!/bin/sh\ncd %[2]s && exec env -i TERM="$TERM" %%s bash "$@"\n' %[5]q >%[6]s
		chmod +x %[1]s/ssh %[6]s`,
		binDir, homeDir, *ebbBinary, sshKey, strings.Join(controlEnv(), " "), shellScript)
}

// controlEnv returns the whole environment of ebb and tiup. No variable of the user can select another cluster.
func controlEnv() []string {
	return []string{
		"PATH=" + binDir + ":/usr/sbin:/usr/bin:/sbin:/bin",
		"HOME=" + homeDir,
		"TMPDIR=" + homeDir,
		"TIUP_HOME=" + homeDir + "/.tiup",
		"TIUP_MIRRORS=" + mirror,
		"TIUP_CLUSTER_PROGRESS_REFRESH_RATE=1m", // Each refresh repeats all progress lines in the transcript.
	}
}

// controlCommand returns a command that runs a command line as the operator of the cluster.
func controlCommand(line string) *exec.Cmd {
	cmd := cgroupCommand("control", "exec "+line)
	cmd.Dir = homeDir
	cmd.Env = controlEnv()

	return cmd
}

// cgroupDirs returns the directories of a cgroup of the sandbox. The first is in the cgroup2 hierarchy. With the
// hybrid layout, systemd also uses a second hierarchy.
func cgroupDirs(name string) []string {
	path := filepath.Join(sandboxName, name)
	if exists("/sys/fs/cgroup/cgroup.controllers") {
		return []string{"/sys/fs/cgroup/" + path}
	}

	return []string{"/sys/fs/cgroup/unified/" + path, "/sys/fs/cgroup/systemd/" + path}
}

// cgroupCommand returns a command that runs a script in a cgroup of the sandbox.
func cgroupCommand(name, script string) *exec.Cmd {
	const enter = `for dir; do mkdir -p "$dir"; echo $$ >"$dir/cgroup.procs"; done; `
	return exec.Command("sh", append([]string{"-ec", enter + script, "sh"}, cgroupDirs(name)...)...)
}

// removeCgroup kills the processes in a cgroup of the sandbox and below it, and waits until they are gone.
func removeCgroup(name string) error {
	dirs := cgroupDirs(name)

	return retry(2*time.Minute, func() error {
		if exists(dirs[0] + "/cgroup.kill") {
			if err := os.WriteFile(dirs[0]+"/cgroup.kill", []byte("1"), 0); err != nil {
				return err
			}
		}

		return runScript(`for dir in %s; do [ ! -d $dir ] || find $dir -type d -delete; done`, strings.Join(dirs, " "))
	})
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
