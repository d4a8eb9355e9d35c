package sshexec_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ebb/sshexec"
)

// sshd is a real OpenSSH server that accepts one key of the current user.
type sshd struct {
	address, port string
	dir           string
	process       *os.Process
}

// startSSHD runs an sshd until the test ends. lines are added to its configuration.
func startSSHD(t *testing.T, lines ...string) *sshd {
	t.Helper()

	const program = "/usr/sbin/sshd"
	if _, err := os.Stat(program); err != nil {
		t.Skip("no sshd here: run make deps, or install the package openssh-server")
	}

	s := &sshd{dir: t.TempDir()}

	config := []string{
		"PidFile " + s.file("pid"), "AuthorizedKeysFile " + s.file("key.pub"),
		"StrictModes no", "UsePAM no",
		"PermitRootLogin yes", "MaxStartups 100",
		"KexAlgorithms curve25519-sha256", // the default, sntrup761, is many times slower
	}

	newKey(t, "ed25519", s.file("key"))

	for _, kind := range []string{"ed25519", "ecdsa"} {
		newKey(t, kind, s.file(kind))
		config = append(config, "HostKey "+s.file(kind))
	}

	// In sshd_config, the first value of an option wins. The startup files in the real home can be slow.
	write(t, s.file("config"), slices.Concat(lines, config, []string{"SetEnv HOME=" + s.dir})...)
	write(t, s.file("ssh_config"))
	_ = os.MkdirAll("/run/sshd", 0o755) // required if sshd runs as root

	for range 5 {
		if s.listen(t, program) {
			return s
		}
	}

	t.Fatal("sshd does not start")

	return nil
}

// listen starts the daemon on a free port. It returns false if the daemon has exited, as it does if another test
// has taken the port meanwhile.
func (s *sshd) listen(t *testing.T, program string) bool {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	s.address = listener.Addr().String()
	_, s.port, _ = net.SplitHostPort(s.address)

	listener.Close()

	daemon := exec.Command(program, "-D", "-f", s.file("config"), "-o", "ListenAddress="+s.address)
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}

	s.process = daemon.Process
	exited := make(chan struct{})

	go func() {
		_ = daemon.Wait()

		close(exited)
	}()

	t.Cleanup(func() {
		_ = daemon.Process.Kill()

		<-exited
	})

	for {
		select {
		case <-exited:
			return false
		case <-time.After(10 * time.Millisecond):
		}

		if _, err := os.Stat(s.file("pid")); err == nil { // sshd writes it after it has bound the port
			return true
		}
	}
}

func newKey(t *testing.T, kind, file string, more ...string) {
	t.Helper()
	run(t, "ssh-keygen", append([]string{"-q", "-t", kind, "-N", "", "-f", file}, more...)...)
}

func (s *sshd) file(name string) string { return filepath.Join(s.dir, name) }

// knownHostsLine returns the known_hosts line for one of the host keys.
func (s *sshd) knownHostsLine(kind string) string {
	key, _ := os.ReadFile(s.file(kind + ".pub"))
	return fmt.Sprintf("[127.0.0.1]:%s %s", s.port, strings.TrimSpace(string(key)))
}

// pool returns a pool with the authorized key, and with the given lines in known_hosts.
func (s *sshd) pool(t *testing.T, known ...string) pool {
	write(t, s.file("known_hosts"), known...)

	return newPool(t, sshexec.PoolOptions{
		ConfigFile: s.file("ssh_config"), Identities: []string{s.file("key")}, KnownHosts: []string{s.file("known_hosts")},
	})
}

// configure replaces the ssh_config of the pools for this server, and returns its path.
func (s *sshd) configure(t *testing.T, lines ...string) string {
	write(t, s.file("ssh_config"), lines...)
	return s.file("ssh_config")
}

// pool logs in as the current user.
type pool struct {
	*sshexec.Pool
	t *testing.T
}

func newPool(t *testing.T, options sshexec.PoolOptions) pool {
	options.User, options.Home = strings.TrimSpace(run(t, "id", "-un")), t.TempDir()
	options.OnWait = func(string, string) func() { return func() {} }

	p := pool{sshexec.NewPool(options), t}
	t.Cleanup(func() { p.Close() })

	return p
}

func (p pool) login(address string, sudo bool) sshexec.Login {
	login, err := p.Connect(p.t.Context(), address, sudo)
	if err != nil {
		p.t.Fatal(err)
	}

	return login
}

// checkLogin runs a command on a host. It expects an error that contains want and has a known outcome, or
// success if want is "".
func (p pool) checkLogin(name, address, want string) error {
	p.t.Helper()

	out := ""

	login, err := p.Connect(p.t.Context(), address, false)
	if err == nil {
		out, err = login.Run(p.t.Context(), command("echo", "me"))
	}

	if (out == "me\n") != (want == "") || !strings.Contains(fmt.Sprint(err), want) || errors.Is(err, sshexec.ErrOutcomeUnknown) {
		p.t.Errorf("%s: %q, %v; want %q", name, out, err, want)
	}

	return err
}

func command(argv ...string) sshexec.Cmd { return sshexec.Cmd{Argv: argv} }

func (s *sshd) pid() string { return fmt.Sprint(s.process.Pid) }

// dropConnections kills all connections, and leaves their commands running.
func (s *sshd) dropConnections(t *testing.T) {
	for pid := range strings.FieldsSeq(run(t, "pgrep", "-P", s.pid())) {
		_ = exec.Command("kill", "-KILL", pid).Run() // it may have exited
	}
}

func write(t *testing.T, file string, lines ...string) {
	t.Helper()

	if err := os.WriteFile(file, []byte(strings.Join(append(lines, ""), "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()

	out, err := exec.Command(name, args...).Output()
	if err != nil {
		t.Fatalf("%s %q: %v", name, args, err)
	}

	return string(out)
}

// subtests runs up to eight subtests at a time. A login mostly waits, and t.Parallel would run only as many
// as there are CPUs. The parent test must call wait before it returns.
type subtests struct {
	t     *testing.T
	slots chan struct{}
	group sync.WaitGroup
}

func newSubtests(t *testing.T) *subtests { return &subtests{t: t, slots: make(chan struct{}, 8)} }

func (s *subtests) run(name string, test func(*testing.T)) {
	s.slots <- struct{}{}

	s.group.Go(func() {
		defer func() { <-s.slots }()

		s.t.Run(name, test)
	})
}

func (s *subtests) wait() { s.group.Wait() }
