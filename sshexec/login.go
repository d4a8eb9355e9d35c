package sshexec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skeema/knownhosts"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	xknownhosts "golang.org/x/crypto/ssh/knownhosts"

	"ebb/internal/shellword"
)

// route is how to reach a host, with what ssh_config says.
type route struct {
	*pooledHost
	// address is the one to connect to, and alias that of the host in known_hosts.
	address, alias string
	keyFiles       []string
	hostFiles      []string // known_hosts
	agent          string   // its socket; "" for none
	// strict: hosts that are not in known_hosts are refused.
	strict bool
	// proxy is a shell command whose input and output are the connection; "" for a direct one.
	proxy string
}

var errHungUp = errors.New("it hung up")

// logIn tries again if the host hangs up at once: sshd does so at random if many log in at the same
// time (MaxStartups).
func (m *pooledHost) logIn(ctx context.Context) (*ssh.Client, error) {
	r, err := m.readConfig(ctx)
	if err != nil {
		return nil, fmt.Errorf("read ssh_config for %s: %w; %w", m.host, err, ErrIndirect)
	}

	client, err := r.dial(ctx)

	for attempt := 1; attempt < 3 && errors.Is(err, errHungUp); attempt++ {
		time.Sleep(time.Duration(attempt) * 200 * time.Millisecond)
		client, err = r.dial(ctx)
	}

	if err != nil && r.proxy != "" {
		err = fmt.Errorf("%w; %w", err, ErrIndirect)
	}

	return client, err
}

// withoutSSH is the configuration of a machine that has no ssh.
const withoutSSH = `identityfile ~/.ssh/id_ed25519
identityfile ~/.ssh/id_ecdsa
identityfile ~/.ssh/id_rsa
userknownhostsfile ~/.ssh/known_hosts`

// readConfig asks ssh for its configuration of the host, because only ssh can evaluate some rules.
func (m *pooledHost) readConfig(ctx context.Context) (*route, error) {
	ctx, cancel := context.WithTimeout(ctx, max(m.ConnectTimeout, 10*time.Second))
	defer cancel()

	command := exec.CommandContext(ctx, "ssh", "-G", "-l", m.User, "-p", m.port, "--", m.host)
	command.WaitDelay = time.Second // for the programs that "Match exec" starts

	out, err := command.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, cmp.Or(ctx.Err(), errors.New(lastLine(string(exit.Stderr))))
	}

	if errors.Is(err, exec.ErrNotFound) {
		out, err = []byte(withoutSSH), nil
	}

	return m.routeBy(string(out)), err
}

func (m *pooledHost) routeBy(config string) *route {
	var identities []string

	settings := map[string]string{"hostname": m.host, "identityagent": "SSH_AUTH_SOCK"}

	for line := range strings.Lines(config) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case value == "none":
			delete(settings, key)

		case key == "identityfile":
			identities = append(identities, value)

		default:
			settings[key] = value
		}
	}

	host := settings["hostname"]
	tokens := strings.NewReplacer(
		"%%", "%",
		"%h", host,
		"%n", m.host,
		"%p", m.port,
		"%r", m.User,
		"%d", m.Home)

	expand := func(files ...string) (list []string) {
		for _, file := range files {
			if rest, ok := strings.CutPrefix(file, "~/"); ok {
				file = filepath.Join(m.Home, rest)
			}

			list = append(list, os.ExpandEnv(tokens.Replace(file)))
		}

		return list
	}

	r := &route{
		pooledHost: m,
		address:    net.JoinHostPort(host, m.port),
		keyFiles:   slices.Concat(m.Identities, []string{m.ClusterKey}, expand(identities...)),
		hostFiles:  m.KnownHosts,
		agent:      expand(settings["identityagent"])[0],
		strict:     settings["stricthostkeychecking"] == "true",
		proxy:      tokens.Replace(settings["proxycommand"]),
	}

	if r.agent == "SSH_AUTH_SOCK" {
		r.agent = os.Getenv(r.agent)
	}

	r.alias = r.address
	if settings["hostkeyalias"] != "" {
		r.alias = net.JoinHostPort(settings["hostkeyalias"], "22")
	}

	if r.hostFiles == nil {
		own := cmp.Or(settings["userknownhostsfile"], os.DevNull)
		r.hostFiles = expand(strings.Fields(own + " " + settings["globalknownhostsfile"])...)
	}

	if chain := settings["proxyjump"]; chain != "" {
		r.proxy = r.throughJump(chain)
	}

	return r
}

// throughJump is the command that connects through a chain of jump hosts, "a,b". ssh itself logs in
// to them; to the last one also with the keys of the pool.
func (r *route) throughJump(chain string) string {
	argv := []string{"exec", "ssh", "-o", "BatchMode=yes", "-W", r.address}

	if !r.strict {
		argv = append(argv, "-o", "StrictHostKeyChecking=accept-new")
	}

	if r.KnownHosts != nil {
		argv = append(argv, "-o", `UserKnownHostsFile="`+strings.Join(r.KnownHosts, `" "`)+`"`)
	}

	for _, file := range existing(r.keyFiles) { // with -i alone, ssh would not try its standard files
		argv = append(argv, "-i", file)
	}

	i := strings.LastIndex(chain, ",")
	if i >= 0 {
		argv = append(argv, "-J", chain[:i])
	}

	return Cmd{Argv: append(argv, "ssh://"+strings.TrimPrefix(chain[i+1:], "ssh://"))}.String()
}

func existing(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		_, err := os.Stat(file)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// dial connects to the host and logs in.
func (r *route) dial(ctx context.Context) (*ssh.Client, error) {
	ctx, cancel := context.WithTimeoutCause(ctx,
		r.ConnectTimeout, fmt.Errorf("no answer in time (%s)", r.ConnectTimeout))
	defer cancel()

	conn, err := r.transport(ctx)
	if err != nil {
		return nil, r.unreachable(cmp.Or(context.Cause(ctx), err))
	}

	keep := context.AfterFunc(ctx, func() { conn.Close() })

	keys, badKey := r.readKeys()
	listed, badLine := r.readKnownHosts()

	if err := cmp.Or(badKey, badLine); err != nil {
		return nil, err
	}

	checked, refusal := false, error(nil)

	handshake, channels, requests, err := ssh.NewClientConn(conn, r.address, &ssh.ClientConfig{
		User: r.User,
		Auth: []ssh.AuthMethod{ssh.PublicKeys(keys.signers...)},
		// The types of the listed keys come first: a key of another type would look like a change.
		HostKeyAlgorithms: append(listed.HostKeyAlgorithms(r.alias), ssh.SupportedAlgorithms().HostKeys...),
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			checked, refusal = true, r.verify(listed, key)
			return refusal
		},
	})

	switch {
	case err == nil && keep():
		return ssh.NewClient(handshake, channels, requests), nil

	case refusal != nil:
		return nil, refusal

	case ctx.Err() != nil:
		return nil, r.unreachable(context.Cause(ctx))

	case errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe), errors.Is(err, syscall.ECONNRESET):
		return nil, r.hungUp(conn)

	case !checked:
		return nil, r.unreachable(err)

	case keys.signers == nil:
		return nil, hinted("name a key with -i FILE, or add one to the ssh agent",
			"log in to %s: %w%s", r, err, keys.story)
	}

	return nil, hinted("check the user name, and that one of these keys is in its authorized_keys",
		"log in to %s: %w%s", r, err, keys.story)
}

// proxyConn is a connection through a command.
type proxyConn struct {
	net.Conn
	command *exec.Cmd
	stderr  bytes.Buffer
	ended   chan struct{}
}

// transport opens the connection below SSH.
func (r *route) transport(ctx context.Context) (net.Conn, error) {
	if r.proxy == "" {
		return new(net.Dialer).DialContext(ctx, "tcp", r.address)
	}

	here, there := net.Pipe()
	command := exec.CommandContext(r.life, "sh", "-c", r.proxy)
	c := &proxyConn{Conn: here, command: command, ended: make(chan struct{})}

	command.Stdin, command.Stdout, command.Stderr = there, there, &c.stderr
	// Ctrl-C is not for it: a step can have to end first.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.WaitDelay = time.Second // for a master connection that stays behind

	if err := command.Start(); err != nil {
		return nil, err
	}

	go func() {
		_, _ = command.Process.Wait()
		there.Close()      // ends the copying
		_ = command.Wait() // closes its files
		close(c.ended)
	}()

	return c, nil
}

// Close also ends the command, which can still wait for a jump host.
func (c *proxyConn) Close() error {
	_ = c.command.Process.Kill() // it can have ended
	return c.Conn.Close()
}

// hungUp is the error for a connection that has ended during the login. A jump host that refuses
// the login says nothing of the host behind it.
func (r *route) hungUp(conn net.Conn) error {
	proxy, ok := conn.(*proxyConn)
	if !ok {
		return r.unreachable(errHungUp)
	}

	_ = proxy.Close() // to wait for its last words
	<-proxy.ended

	said := strings.Join(strings.Fields(proxy.stderr.String()), " ")
	if strings.Contains(said, "Permission denied") ||
		strings.Contains(said, "Host key verification failed") {
		return hinted("ssh has to log in there without a question",
			"log in to the jump host of %s: %s", r, said)
	}

	return r.unreachable(
		fmt.Errorf("%w, or a jump host did%s", errHungUp, strings.TrimSuffix(": "+said, ": ")))
}

func (r *route) readKnownHosts() (*knownhosts.HostKeyDB, error) {
	r.mu.Lock() // no host is added meanwhile
	defer r.mu.Unlock()

	listed, err := knownhosts.NewDB(existing(r.hostFiles)...)
	if err != nil {
		return nil, hinted("delete that line, or name another file with --known-hosts",
			"verify host key of %s: %w", r, err)
	}

	return listed, nil
}

// verify checks the key of the host. tiup checks none, so its users have none in known_hosts: a
// host that was never seen is accepted and added there, unless ssh_config has
// StrictHostKeyChecking=yes. A key that has changed is always refused.
func (r *route) verify(listed *knownhosts.HostKeyDB, key ssh.PublicKey) error {
	const hint = "find out whether this is another machine"

	check, nowhere := listed.HostKeyCallback(), &net.TCPAddr{IP: net.IPv4zero}
	err := check(r.alias, nowhere, key)

	if certificate, ok := key.(*ssh.Certificate); ok && err != nil { // of an authority that is not known
		key = certificate.Key
		err = check(r.alias, nowhere, key)
	}

	unlisted, ok := errors.AsType[*xknownhosts.KeyError](err)
	shown := key.Type() + " " + ssh.FingerprintSHA256(key)

	// Keys of authorities do not count: a host without a certificate is not another machine.
	changed := slices.ContainsFunc(listed.HostKeys(r.alias), func(k knownhosts.PublicKey) bool {
		return !k.Cert
	})

	switch {
	case err == nil:

	case !ok:
		return fmt.Errorf("verify host key of %s: %w", r, err)

	case changed:
		line := unlisted.Want[len(unlisted.Want)-1]

		return hinted(
			hint+"; if it was reinstalled: "+
				"ssh-keygen -R "+shellword.Quote(knownhosts.Normalize(r.alias))+" -f "+shellword.Quote(line.Filename),
			"verify host key of %s: it has changed: the host shows %s, but %s:%d has another key",
			r, shown, line.Filename, line.Line)

	case r.strict:
		return hinted(
			"ssh_config has StrictHostKeyChecking=yes: compare the key with the host's own, "+
				"and add it to known_hosts",
			"verify host key of %s: unknown host: %s", r, shown)

	case !r.accept(key):
		return hinted(hint,
			"verify host key of %s: it has changed: the host shows %s, "+
				"and had another key at the last login",
			r, shown)
	}

	return nil
}

// accept takes the key of a new host, unless the host has shown another one to this pool. It is
// added to the first known_hosts file. If that cannot be written, the host is new to the next pool.
func (r *route) accept(key ssh.PublicKey) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if before := r.accepted[r.alias]; before != nil {
		return sameKey(before, key)
	}

	r.accepted[r.alias] = key

	if len(r.hostFiles) > 0 && r.hostFiles[0] != os.DevNull &&
		appendLine(r.hostFiles[0], knownhosts.Line([]string{r.alias}, key)) == nil {
		r.saved++
	}

	return true
}

func appendLine(name, line string) error {
	if content, _ := os.ReadFile(name); len(content) > 0 && content[len(content)-1] != '\n' {
		line = "\n" + line
	}

	_ = os.MkdirAll(filepath.Dir(name), 0o700) // the next error says it

	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintln(file, line)

	return errors.Join(err, file.Close())
}

// keyring has the keys that are tried on a host, in their order.
type keyring struct {
	signers []ssh.Signer
	// story says where they are from, and why others are not tried.
	story string
}

// readKeys reads the keys for the host. The agent signs for a file that needs a passphrase.
func (r *route) readKeys() (*keyring, error) {
	k := new(keyring)

	inAgent, err := r.agentKeys()
	if err != nil {
		k.story = "; not tried: agent: " + err.Error()
	}

	for _, file := range r.keyFiles {
		switch signer, err := readKey(file, inAgent); {
		case err == nil:
			if certificate, ok := readPublicKey(file + "-cert.pub").(*ssh.Certificate); ok {
				certified, _ := ssh.NewCertSigner(certificate, signer) // nil if it is of another key
				k.add(certified, file+"-cert.pub")
			}

			k.add(signer, file)

		case slices.Contains(r.Identities, file):
			return nil, hinted("name another key with -i FILE", "use key %s: %w", file, err)

		case !errors.Is(err, fs.ErrNotExist):
			k.story += "; not tried: " + file + ": " + err.Error()
		}
	}

	for _, signer := range inAgent {
		k.add(signer, "agent")
	}

	return k, nil
}

func (k *keyring) add(signer ssh.Signer, from string) {
	const most = 6 // sshd hangs up then (MaxAuthTries)

	switch {
	case signer == nil, withKey(k.signers, signer.PublicKey()) != nil:

	case len(k.signers) == most:
		k.story += "; not tried: " + from + ": too many keys"

	default:
		k.signers = append(k.signers, signer)
		k.story += "; tried " + ssh.FingerprintSHA256(signer.PublicKey()) + " (" + from + ")"
	}
}

// agentKeys returns the keys of the SSH agent. There is a connection for each login: a command can
// run for hours.
func (r *route) agentKeys() ([]ssh.Signer, error) {
	if r.agent == "" {
		return nil, nil
	}

	conn, err := new(net.Dialer).DialContext(r.life, "unix", r.agent)
	if err != nil {
		return nil, err
	}

	// An agent that was forwarded by a lost login says nothing. The other keys need the time.
	limit := time.AfterFunc(r.ConnectTimeout/4, func() { conn.Close() })
	defer limit.Reset(r.ConnectTimeout)

	return agent.NewClient(conn).Signers()
}

// readKey reads a private key file, or finds its key in the agent.
func readKey(file string, inAgent []ssh.Signer) (ssh.Signer, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	signer, err := ssh.ParsePrivateKey(content)
	public := cmp.Or(readPublicKey(file), readPublicKey(file+".pub"))

	if locked, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		public = cmp.Or(locked.PublicKey, public)
		err = errors.New("it has a passphrase; add it to the ssh agent: ssh-add " + shellword.Quote(file))
	}

	if held := withKey(inAgent, public); err != nil && held != nil {
		return held, nil
	}

	return signer, err
}

// readPublicKey returns nil if the file has no public key.
func readPublicKey(file string) ssh.PublicKey {
	content, _ := os.ReadFile(file)
	key, _, _, _, _ := ssh.ParseAuthorizedKey(content)

	return key
}

// withKey returns the signer that has a key; nil if there is none.
func withKey(signers []ssh.Signer, key ssh.PublicKey) ssh.Signer {
	for _, signer := range signers {
		if key != nil && sameKey(signer.PublicKey(), key) {
			return signer
		}
	}

	return nil
}

func sameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }
