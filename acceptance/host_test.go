package acceptance

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	hostsDir = sandboxDir + "/hosts"

	// imageDir is the root file system from which hosts are installed. It is kept for later runs.
	imageDir      = "/var/cache/" + sandboxName + "/bookworm"
	imagePackages = "systemd,systemd-sysv,dbus,openssh-server,sudo,iproute2,procps,libssl3,libstdc++6,tzdata,curl,ca-certificates"
)

func buildImage() error {
	if exists(imageDir) {
		return nil
	}

	fmt.Println("Building the image of the hosts. This takes a few minutes, once.")

	// The mounts of debootstrap end with its namespace, even if it is killed.
	_, err := output(cgroupCommand("control", fmt.Sprintf(`
		unshare --mount debootstrap --variant=minbase --include=%[1]s bookworm %[2]s $DEBIAN_MIRROR
		rm -rf %[2]s/var/cache/apt %[2]s/var/lib/apt %[2]s/etc/resolv.conf %[2]s/etc/systemd/system/timers.target.wants %[3]s.new
		mkdir -p -m 700 $(dirname %[3]s)
		mv %[2]s %[3]s.new
		mv %[3]s.new %[3]s`,
		imagePackages, sandboxDir+"/image", imageDir)))
	if err != nil {
		return fmt.Errorf("debootstrap failed: %w\nhint: set DEBIAN_MIRROR to a mirror that this machine can reach", err)
	}

	return nil
}

// A host is a container with systemd and sshd. It has no route beyond the subnet.
type host struct {
	c *cluster
	// number is the last byte of the IP address.
	number int
}

func (h host) name() string      { return fmt.Sprintf("host%d", h.number) }
func (h host) ip() string        { return fmt.Sprintf("%s.%d", subnet, h.number) }
func (h host) namespace() string { return sandboxName + "-" + h.name() }

// path returns where a file of the host is on this machine. Its directories must not be absolute links, which would
// lead out of the host.
func (h host) path(file string) string { return filepath.Join(hostsDir, h.name(), "root", file) }

// hosts returns the hosts that are installed.
func (c *cluster) hosts() []host {
	var hosts []host

	for number := 1; number < 254; number++ {
		if h := (host{c, number}); exists(h.path("/")) {
			hosts = append(hosts, h)
		}
	}

	return hosts
}

// hostAt returns the host of an address of the form IP:PORT.
func (c *cluster) hostAt(address string) host {
	ip, _, _ := strings.Cut(address, ":")
	number, err := strconv.Atoi(strings.TrimPrefix(ip, subnet+"."))
	c.must(err)

	return host{c, number}
}

// newHost installs a host at an address that the cluster has never used.
func (c *cluster) newHost() host {
	c.t.Helper()

	used, _ := os.ReadDir(hostsDir) // The directory of a destroyed host stays, with the log of its console.
	h := host{c, len(used) + 1}
	h.install()

	return h
}

// install creates the file system and the network of the host, and powers it on.
func (h host) install() {
	h.c.t.Helper()

	// Nothing writes to /usr, so hard links can save the copy. Without its name in /etc/hosts, sudo waits for DNS.
	h.c.must(runScript(`
		umask 022
		mkdir -p %[1]s
		cd %[1]s
		for entry in %[2]s/*; do [ $entry = %[2]s/usr ] || cp -a $entry .; done
		cp -al %[2]s/usr . || cp -a %[2]s/usr .
		echo %[3]s >etc/hostname
		echo 127.0.0.1 localhost %[3]s >etc/hosts
		tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
		install -D -m 600 %[4]s.pub root/.ssh/authorized_keys`,
		h.path("/"), imageDir, h.name(), sshKey))

	// A reinstalled host has the same MAC address, which its neighbors have cached.
	h.c.must(runScript(`
		ip netns add %[1]s
		ip -n %[2]s link add %[3]s master br0 type veth peer name eth0 address 02:00:00:00:00:%02[5]x netns %[1]s
		ip -n %[1]s address add %[4]s/24 dev eth0
		ip -n %[1]s link set eth0 up
		ip -n %[1]s link set lo up`,
		h.namespace(), bridgeNamespace, h.name(), h.ip(), h.number))

	h.addUnrelatedFiles(neighborFiles...)
	h.powerOn()
}

func (h host) powerOn() {
	h.c.t.Helper()
	h.c.logf("power on %s", h.ip())

	// The temporary file systems take the files that a killed systemd-nspawn would leave on this machine.
	cmd := cgroupCommand(h.name(), fmt.Sprintf(`
		exec >>%[1]s/../console.log 2>&1
		ip -n %[2]s link set %[3]s up
		mount -t tmpfs -o X-mount.mkdir tmpfs /run/systemd/nspawn
		mount -t tmpfs tmpfs /tmp
		exec systemd-nspawn --boot --register=no --keep-unit --settings=no --resolv-conf=off --link-journal=no \
			--machine=%[3]s --directory=%[1]s --network-namespace-path=/run/netns/%[4]s`,
		h.path("/"), bridgeNamespace, h.name(), h.namespace()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Unshareflags: syscall.CLONE_NEWNS}
	h.c.must(cmd.Start())

	go cmd.Wait()

	// Until the boot has removed /run/nologin, only root can log in.
	err := retry(2*time.Minute, func() error {
		if !h.isListening(22) {
			return fmt.Errorf("%s does not accept connections", h.ip())
		}

		_, err := output(controlCommand(h.sshCommand("systemctl is-active systemd-user-sessions")))

		return err
	})
	if err != nil {
		console, _ := os.ReadFile(h.path("../console.log"))
		h.c.t.Fatalf("the host did not boot: %v\n%s", err, console)
	}
}

// powerOff takes the link down first, so that no peer sees its connections close.
func (h host) powerOff() {
	h.c.t.Helper()
	h.c.logf("power off %s", h.ip())
	h.c.must(runScript("ip -n %s link set %s down", bridgeNamespace, h.name()))
	h.c.must(removeCgroup(h.name()))
}

// destroy removes the host with its files.
func (h host) destroy() {
	h.c.t.Helper()
	h.c.must(removeCgroup(h.name()))
	h.c.must(runScript("ip -n %s link delete %s; ip netns delete %s; rm -rf --one-file-system %s",
		bridgeNamespace, h.name(), h.namespace(), h.path("/")))
}

func (h host) sshCommand(script string) string {
	return fmt.Sprintf("ssh -qn -o StrictHostKeyChecking=accept-new root@%s '%s'", h.ip(), strings.ReplaceAll(script, "'", `'\''`))
}

// run runs a script as root on the host. The script must succeed.
func (h host) run(script string) {
	h.c.t.Helper()
	h.c.run("%s", h.sshCommand(script))
}

// crash kills a service, and keeps systemd from restarting it until the next boot.
func (h host) crash(unit string) {
	h.c.t.Helper()
	h.run(fmt.Sprintf("kill -KILL $(systemctl show -P MainPID %s) && systemctl stop %[1]s", unit))
}

func (h host) isListening(port int) bool {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(h.ip(), strconv.Itoa(port)), 5*time.Second)
	if err != nil {
		return false
	}

	conn.Close()

	return true
}

// glob returns the files of the host that match a pattern.
func (h host) glob(pattern string) []string {
	matches, err := filepath.Glob(h.path(pattern))
	h.c.must(err)

	for i, match := range matches {
		matches[i] = strings.TrimPrefix(match, h.path("/"))
	}

	return matches
}

// expectFiles requires a file for each pattern.
func (h host) expectFiles(patterns ...string) {
	h.c.t.Helper()

	for _, pattern := range patterns {
		if len(h.glob(pattern)) == 0 {
			h.c.t.Fatalf("%s has no %s", h.ip(), pattern)
		}
	}
}

// expectNoFiles requires that only unrelated files, and their directories, match the patterns.
func (h host) expectNoFiles(patterns ...string) {
	h.c.t.Helper()

	for _, pattern := range patterns {
		for _, file := range h.glob(pattern) {
			if !h.hasUnrelatedFileAt(file) {
				h.c.t.Errorf("%s still has %s", h.ip(), file)
			}
		}
	}
}
