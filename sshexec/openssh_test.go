package sshexec_test

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/pem"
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

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"ebb/sshexec"
)

// fixture is an sshd with host certificates, and a directory of keys, certificates and revocation lists.
type fixture struct {
	*sshd
	keys string
}

func newFixture(t *testing.T) fixture {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	keygen := func(args string) {
		command := exec.Command("ssh-keygen", strings.Fields("-q "+args)...)
		command.Dir = dir

		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("ssh-keygen %s: %v: %s", args, err, out)
		}
	}

	for _, name := range []string{"ca", "stranger", "certified", "adjacent", "host"} {
		newKey(t, "ed25519", in(name))
	}

	newKey(t, "ecdsa", in("host-ecdsa"))
	writeRSAKey(t, in("host-rsa"))
	writeRSAKey(t, in("user-rsa"))

	user := strings.TrimSpace(run(t, "id", "-un"))

	for _, args := range []string{
		"-h -z 7 -n 127.0.0.1 host.pub",
		"-h -n 127.0.0.1 -V 20200101:20200102 host-ecdsa.pub",
		"-h -n elsewhere host-rsa.pub",
		"-n " + user + " certified.pub",
		"-n " + user + " adjacent.pub",
	} {
		keygen("-s ca -I test " + args)
	}

	run(t, "mv", in("certified-cert.pub"), in("certificate"))
	write(t, in("serial"), "serial: 7")
	keygen("-k -f serial.krl -s ca.pub serial")
	keygen("-k -f host.krl host.pub")
	keygen("-k -f stranger.krl stranger.pub")
	write(t, in("damaged.krl"), "SSHKRL\n\x00damaged")
	write(t, in("garbage"), "not a key")

	config := []string{"TrustedUserCAKeys " + dir + "/ca.pub", "Ciphers aes128-ctr,aes256-ctr", "MACs hmac-sha2-256"}
	for _, name := range []string{"host", "host-ecdsa", "host-rsa"} {
		config = append(config, "HostKey "+dir+"/"+name, "HostCertificate "+dir+"/"+name+"-cert.pub")
	}

	f := fixture{startSSHD(t, config...), dir}
	run(t, "cp", f.file("key"), f.file("key.pub"), dir)
	write(t, f.file("key.pub"), f.expand("$key"), f.expand("${user-rsa}"))
	serveAgent(t, f.file("agent"), f.file("key"))

	return f
}

// expand replaces $DIR, $AGENT, $PORT, $NAME (the host in known_hosts), $HASHED, and the name of a
// key by its public key.
func (f fixture) expand(text string) string {
	name := "[127.0.0.1]:" + f.port
	values := map[string]string{
		"DIR": f.keys, "AGENT": f.file("agent"), "PORT": f.port, "NAME": name, "HASHED": knownhosts.HashHostname(name),
	}

	return os.Expand(text, func(variable string) string {
		if value, ok := values[variable]; ok {
			return value
		}

		key, _ := os.ReadFile(filepath.Join(f.keys, variable+".pub"))

		return strings.Join(strings.Fields(string(key))[:2], " ")
	})
}

// client is an ssh_config, and the known_hosts that it names.
type client struct{ configFile, knownHosts string }

// newClient writes an ssh_config that starts with config.
func (f fixture) newClient(t *testing.T, config string) client {
	dir := t.TempDir()
	c := client{filepath.Join(dir, "config"), filepath.Join(dir, "known hosts")}

	if !strings.Contains(config, "Identit") {
		config = "IdentityFile $DIR/key\n" + config
	}

	write(t, c.configFile, f.expand(config), "Host *", `UserKnownHostsFile "`+c.knownHosts+`"`, "GlobalKnownHostsFile /dev/null",
		"StrictHostKeyChecking accept-new", "UpdateHostKeys no", "IdentityAgent none", "IdentityFile /nonexistent")

	return c
}

func (c client) pool(t *testing.T, transport sshexec.Transport) pool {
	return newPool(t, sshexec.PoolOptions{ConfigFile: c.configFile, Transport: transport})
}

// rsaKey is generated once, because that is slow.
var rsaKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

func writeRSAKey(t *testing.T, file string) {
	key, err := rsaKey()
	if err != nil {
		t.Fatal(err)
	}

	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		t.Fatal(err)
	}

	write(t, file, string(pem.EncodeToMemory(block)))
	write(t, file+".pub", strings.TrimSpace(run(t, "ssh-keygen", "-y", "-f", file)))
}

// serveAgent runs an agent that holds one key.
func serveAgent(t *testing.T, socket, keyFile string) {
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { listener.Close() })

	key, err := ssh.ParseRawPrivateKey([]byte(run(t, "cat", keyFile)))
	if err != nil {
		t.Fatal(err)
	}

	ring := agent.NewKeyring()
	if err := ring.Add(agent.AddedKey{PrivateKey: key}); err != nil {
		t.Fatal(err)
	}

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			go func() { _ = agent.ServeAgent(ring, conn) }()
		}
	}()
}

// echo logs in and runs a command.
func (p pool) echo(address string) error {
	login, err := p.Connect(p.t.Context(), address, false)
	if err != nil {
		return err
	}

	_, err = login.Run(p.t.Context(), command("echo"))

	return err
}

// With the same ssh_config and known_hosts, the ssh program and both transports reach the same
// verdict, and save a host key in the same cases and in the same form.
func TestSameVerdictAsOpenSSH(t *testing.T) {
	t.Parallel()

	const (
		strict    = "StrictHostKeyChecking yes\n"
		authority = "@cert-authority $NAME $ca"
		unknown   = "unknown host"
		changed   = "the key has changed"
		revoked   = "is revoked"
		denied    = "log in to"
	)

	f, cases := newFixture(t), newSubtests(t)
	defer cases.wait()

	// refusal is a part of the error of the builtin transport; "" if the login succeeds.
	for i, tt := range []struct{ name, config, known, refusal string }{
		{"Debian's configuration", "SendEnv LANG LC_*\nHashKnownHosts yes\nGSSAPIAuthentication yes", "", ""},
		{"unknown key", "", "", ""},
		{"unknown key, strict", strict, "", unknown},
		{"known key", strict, "$NAME $host", ""},
		{"known key of another type", strict, "$NAME ${host-rsa}", ""},
		{"known key with a long comment", strict, "$NAME $host a b c d", ""},
		{"known without the port", strict, "127.0.0.1 $host", ""},
		{"changed key", "", "$NAME $stranger", changed},
		{"changed key, wildcard", "", "*127.0.0.?* $stranger", changed},
		{"negated pattern", strict, "*,!$NAME,!127.0.0.1 $host", unknown},
		{"hashed name", strict, "$HASHED $host", ""},
		{"hashed name, changed key", "", "$HASHED $stranger", changed},
		{"malformed lines", strict, "garbage\nother ssh-rsa AAAA\n|1|x $host\n@odd * $host\n$NAME $host", ""},
		{"malformed line, changed key", "", "garbage\n$NAME $stranger", changed},
		{"HostKeyAlias", strict + "HostKeyAlias db", "db $host", ""},
		{"HostKeyAlias, changed key", "HostKeyAlias db", "db $stranger\n$NAME $host", changed},
		{"KnownHostsCommand", strict + "KnownHostsCommand /bin/echo %H $host", "", ""},
		{"KnownHostsCommand, changed key", "KnownHostsCommand /bin/echo %H $stranger", "", changed},
		{"KnownHostsCommand fails", "KnownHostsCommand /bin/false", "", "KnownHostsCommand failed"},

		{"@revoked key", "", "$NAME $host\n@revoked * $host", revoked},
		{"@revoked authority", "", authority + "\n@revoked * $ca", revoked},
		{"RevokedHostKeys, key", "RevokedHostKeys $DIR/host.pub", "$NAME $host", revoked},
		{"RevokedHostKeys, unknown key", "RevokedHostKeys $DIR/host.pub", "", revoked},
		{"RevokedHostKeys, authority", "RevokedHostKeys $DIR/ca.pub", authority, revoked},
		{"RevokedHostKeys, other key", "RevokedHostKeys $DIR/stranger.pub", "", ""},
		{"RevokedHostKeys, missing", "RevokedHostKeys $DIR/missing", "", "no such file"},
		{"RevokedHostKeys, malformed", "RevokedHostKeys $DIR/garbage", "", "garbage:1"},
		{"KRL, key", "RevokedHostKeys $DIR/host.krl", "", revoked},
		{"KRL, serial number", "RevokedHostKeys $DIR/serial.krl", authority, revoked},
		{"KRL, other key", "RevokedHostKeys $DIR/stranger.krl", "", ""},
		{"KRL, damaged", "RevokedHostKeys $DIR/damaged.krl", "", "ssh-keygen -Q"},

		{"host certificate", strict, authority, ""},
		{"host certificate, wildcard", strict, "@cert-authority * $ca", ""},
		{"host certificate, other authority", strict, "@cert-authority $NAME $stranger", unknown},
		{"host certificate, authority of other hosts", strict, "@cert-authority *.example $ca", unknown},
		{
			"host certificate, expired",
			strict + "HostKeyAlgorithms ecdsa-sha2-nistp256-cert-v01@openssh.com", authority, unknown,
		},
		{
			"host certificate, other principal",
			strict + "HostKeyAlgorithms rsa-sha2-512-cert-v01@openssh.com", authority, unknown,
		},
		{"CASignatureAlgorithms", strict + "CASignatureAlgorithms rsa-sha2-512", authority, unknown},

		{"agent", "IdentityAgent $AGENT", "", ""},
		{"IdentitiesOnly", "IdentityAgent $AGENT\nIdentitiesOnly yes\nIdentityFile $DIR/stranger", "", denied},
		{"IdentitiesOnly, key in the agent", "IdentityAgent $AGENT\nIdentitiesOnly yes\nIdentityFile $DIR/key.pub", "", ""},
		{"CertificateFile", "IdentityFile $DIR/certified\nCertificateFile $DIR/certificate", "", ""},
		{"no CertificateFile", "IdentityFile $DIR/certified", "", denied},
		{"certificate next to the key", "IdentityFile $DIR/adjacent", "", ""},
		{"CertificateFile of another key", "IdentityFile $DIR/adjacent\nCertificateFile $DIR/certificate", "", denied},
		{"PubkeyAuthentication", "PubkeyAuthentication no", "", "PubkeyAuthentication"},
		{"PreferredAuthentications", "PreferredAuthentications password", "", "PreferredAuthentications"},
		{"PubkeyAcceptedAlgorithms", "PubkeyAcceptedAlgorithms rsa-sha2-512", "", "excludes ssh-ed25519"},
		{"RSA with SHA-2", "IdentityFile $DIR/user-rsa\nPubkeyAcceptedAlgorithms rsa-sha2-256", "", ""},
		{"RSA with SHA-1", "IdentityFile $DIR/user-rsa\nPubkeyAcceptedAlgorithms ssh-rsa", "", denied},
		{"RequiredRSASize, user", "IdentityFile $DIR/user-rsa\nRequiredRSASize 3072", "", "2048 bits"},
		{"RequiredRSASize, host", "HostKeyAlgorithms rsa-sha2-512\nRequiredRSASize 3072", "", "2048 bits"},

		{"Ciphers", "Ciphers aes256-ctr", "", ""},
		{"Ciphers, none in common", "Ciphers aes256-gcm@openssh.com", "", "no common algorithm"},
		{"MACs", "MACs hmac-sha2-512", "", "no common algorithm"},
		{"KexAlgorithms", "KexAlgorithms ecdh-sha2-nistp521", "", "no common algorithm"},
		{"HostKeyAlgorithms", "HostKeyAlgorithms ecdsa-sha2-nistp521", "", "no common algorithm"},
		{"RekeyLimit", "RekeyLimit 1M", "", ""},
		{"AddressFamily", "AddressFamily inet6", "", "no suitable address"},
		{"BindAddress", "BindAddress 127.0.0.1", "", ""},
		{"BindAddress of another machine", "BindAddress 192.0.2.1", "", "bind"},
	} {
		if testing.Short() && i%5 != 2 { // a case takes three logins
			continue
		}

		cases.run(tt.name, func(t *testing.T) {
			c := f.newClient(t, tt.config)
			knownHosts, before := c.knownHosts, f.expand(tt.known)

			// outcome returns the verdict of a client, and what it has added to known_hosts.
			outcome := func(logIn func() error) (string, error) {
				write(t, knownHosts, before)
				err := logIn()
				added := strings.TrimPrefix(run(t, "cat", knownHosts), before+"\n")

				return fmt.Sprintf("login %t, saved %t, hashed %t",
					err == nil, err == nil && added != "", strings.HasPrefix(added, "|1|")), err
			}

			var messages []byte

			want, _ := outcome(func() (err error) {
				messages, err = exec.Command("ssh",
					"-F", c.configFile, "-o", "BatchMode=yes", "-p", f.port, "127.0.0.1", "true").CombinedOutput()
				return err
			})
			if strings.Contains(string(messages), "Bad configuration option") {
				t.Skipf("this ssh is too old: %s", messages)
			}

			for _, transport := range []sshexec.Transport{sshexec.Builtin, sshexec.System} {
				got, err := outcome(func() error {
					return c.pool(t, transport).echo(f.address)
				})

				if got != want || (err == nil) != (tt.refusal == "") {
					t.Errorf("%s: %s (%v)\nssh: %s (%s)", transport, got, err, want, messages)
				}

				if transport == sshexec.Builtin && !strings.Contains(fmt.Sprint(err), tt.refusal) {
					t.Errorf("got %v, want %q", err, tt.refusal)
				}

				// A host that is refused is running. Only for ssh itself, a wrong address
				// family looks like a failed connection.
				isAddressError := transport == sshexec.System && strings.Contains(tt.config, "AddressFamily")
				if errors.Is(err, sshexec.ErrUnreachable) && !isAddressError {
					t.Errorf("%s: the host counts as unreachable: %v", transport, err)
				}
			}
		})
	}
}

// A restriction that x/crypto/ssh cannot enforce is an error, and its hint is a way to log in.
func TestUnsupportedRestrictions(t *testing.T) {
	t.Parallel()

	f := newFixture(t)

	for _, config := range []string{"RekeyLimit 1G 1h", "BindInterface " + loopbackInterface(t)} {
		c := f.newClient(t, config)

		option := strings.Fields(config)[0]
		err := c.pool(t, sshexec.Builtin).checkLogin(option, f.address, option)

		if !strings.Contains(hintOf(err), "--ssh system") || errors.Is(err, sshexec.ErrUnreachable) {
			t.Errorf("%s: %v; hint %q", option, err, hintOf(err))
		}

		c.pool(t, sshexec.System).checkLogin(option, f.address, "")
	}

	f.newClient(t, "MACs umac-128@openssh.com").pool(t, sshexec.Builtin).checkLogin("no supported algorithm", f.address, "none of the MACs")
}

func loopbackInterface(t *testing.T) string {
	interfaces, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}

	return interfaces[slices.IndexFunc(interfaces, func(i net.Interface) bool { return i.Flags&net.FlagLoopback != 0 })].Name
}

func hintOf(err error) string {
	var hinted interface{ Hint() string }
	if errors.As(err, &hinted) {
		return hinted.Hint()
	}

	return ""
}

// No option makes a transport accept a changed key, or report it as an unreachable host, on any hop.
func TestChangedKeyIsAlwaysRefused(t *testing.T) {
	t.Parallel()

	const hosts = `Host first
			HostKeyAlias first
		Host second
			HostKeyAlias second
		Host nested
			HostKeyAlias second
			ProxyJump first
		Host chain
			ProxyJump first,second
		Host behind-nested
			ProxyJump nested
		Host *
			HostName 127.0.0.1
			Port $PORT
			StrictHostKeyChecking no
			NoHostAuthenticationForLocalhost yes
			LogLevel QUIET`

	f := newFixture(t)

	forEachSSHTransport(t, func(t *testing.T, transport sshexec.Transport) {
		c := f.newClient(t, hosts)

		for _, tt := range []struct{ host, changed string }{
			{"direct", "$NAME"},
			{"chain", "$NAME"},
			{"chain", "first"},
			{"chain", "second"},
			{"behind-nested", "first"},
			{"chain", "unrelated"},
			{"behind-nested", "unrelated"},
		} {
			write(t, c.knownHosts, f.expand(tt.changed+" $stranger"))

			want := "has changed"
			if tt.changed == "unrelated" {
				want = ""
			}

			err := c.pool(t, transport).checkLogin(fmt.Sprint(tt), tt.host+":"+f.port, want)
			if errors.Is(err, sshexec.ErrUnreachable) {
				t.Errorf("%v: the host counts as unreachable: %v", tt, err)
			}
		}
	})
}

// StrictHostKeyChecking for a jump host applies, whatever is set for the host behind it.
func TestStrictJumpHost(t *testing.T) {
	t.Parallel()

	f := newFixture(t)
	c := f.newClient(t, "Host jump\nStrictHostKeyChecking yes\nHost far\nProxyJump jump:$PORT\nHost *\nHostName 127.0.0.1")

	forEachSSHTransport(t, func(t *testing.T, transport sshexec.Transport) {
		c.pool(t, transport).checkLogin("", "far:"+f.port, "Host key verification failed")
	})
}

// ssh skips CheckHostIP on loopback, so it cannot be the reference here.
func TestCheckHostIP(t *testing.T) {
	t.Parallel()

	f := newFixture(t)

	for setting, want := range map[string]string{"yes": "the key has changed", "no": ""} {
		c := f.newClient(t, "CheckHostIP "+setting)
		write(t, c.knownHosts, f.expand("[localhost]:$PORT $host\n$NAME $stranger"))
		c.pool(t, sshexec.Builtin).checkLogin(setting, "localhost:"+f.port, want)
	}
}

// ssh_config passes the host and the user to a shell.
func TestNamesCannotInjectCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "config", "ProxyCommand touch ran; echo %h %r")

	for _, transport := range []sshexec.Transport{sshexec.Builtin, sshexec.System, sshexec.Local} {
		for _, name := range []string{"a;id", "`id`", "$(id)", "a|id", "a b", "a\nid", "a'b", "-oProxyCommand=id", ""} {
			p := newPool(t, sshexec.PoolOptions{ConfigFile: "config", Transport: transport})
			p.checkLogin(name, name+":22", "invalid address")
			p.checkLogin(name, "127.0.0.1:"+name, "invalid address")

			p.User = name
			p.checkLogin(name, "127.0.0.1:22", "invalid user")
		}
	}

	if _, err := os.Stat("ran"); err == nil {
		t.Error("the ProxyCommand was started")
	}
}

// Each option that ssh prints has been reviewed. If this fails after an upgrade of OpenSSH, decide
// whether ignoring the new option weakens a restriction, and document the decision.
func TestEveryOptionIsDocumented(t *testing.T) {
	out, err := exec.Command("ssh", "-F", os.DevNull, "-G", "host").Output()
	if err != nil {
		t.Skip("no ssh here: run make deps")
	}

	page := strings.ToLower(run(t, "cat", "../docs/ssh.md"))

	for line := range strings.Lines(strings.ToLower(string(out))) {
		if option := strings.Fields(line)[0]; !strings.Contains(page, "`"+option+"`") {
			t.Errorf("docs/ssh.md does not mention %s", option)
		}
	}
}
