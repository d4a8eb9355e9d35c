package sshexec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"ebb/internal/text/shellword"

	"golang.org/x/crypto/ssh"
)

// The System transport lets ssh log in as a control master, and then speaks the SSH connection
// protocol over the control socket (PROTOCOL.mux in OpenSSH 7.4, "proxy mode"). Sessions, port
// forwarding and their errors are therefore the same as with the Builtin transport.

// masterScript runs ssh, and ends its process group when stdin is closed. So ssh also ends if this
// process is killed.
const masterScript = `exec 3<&0; { read -r _; kill 0; } <&3 >/dev/null 2>&1 & exec ssh "$@" </dev/null 3<&-`

const batchModeHint = "ssh must be able to log in without a prompt: check the user and the host key, " +
	"and add a key that has a passphrase to the agent with ssh-add"

// ssh exits with status 255 after every failure, so its messages are the only way to classify one.
// They are from sshconnect.c, sshconnect2.c, kex.c and packet.c in OpenSSH 9.2.
var (
	refusalMessages = []string{
		"Permission denied (", "Host key verification failed", "Too many authentication failures",
		"Unable to negotiate", "Bad server host key",
	}
	hangUpMessages = []string{"_exchange_identification:", "Connection closed by", "Connection reset by"}
)

// networkFailurePattern matches how ssh and common proxy commands report that a host was not reached.
var networkFailurePattern = regexp.MustCompile(`(?i)connect failed|connection refused|timed out|(i/o|ncat:) timeout|` +
	`no route to host|unreachable|host is down|could not resolve|name or service not known`)

func containsAny(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// summarizeStderr joins the messages of ssh into one line, without the frames around its warnings.
func summarizeStderr(stderr string) string {
	words := slices.DeleteFunc(strings.Fields(stderr), func(word string) bool { return strings.Trim(word, "@") == "" })
	return strings.Join(words, " ")
}

// escapeTokens protects text from the token expansion of ssh.
func escapeTokens(text string) string { return strings.ReplaceAll(text, "%", "%%") }

// pathOption returns the argument of "ssh -o" that sets an option to paths.
func pathOption(option string, paths ...string) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)

	for _, path := range paths {
		option += ` "` + escape.Replace(escapeTokens(path)) + `"`
	}

	return option
}

func identityFlags(files []string) (flags []string) {
	for _, file := range files {
		flags = append(flags, "-o", pathOption("IdentityFile", file))
	}

	return flags
}

// loginFlags returns the flags that make ssh use the keys of the pool, never prompt, and refuse a
// changed host key.
func (p *Pool) loginFlags(config *hostConfig) ([]string, error) {
	knownHosts := p.userKnownHostsFiles(config)

	if knownHosts[0] == os.DevNull { // detect a changed key at least during the life of the pool
		file, err := p.temporaryKnownHosts()
		if err != nil {
			return nil, err
		}

		knownHosts = append([]string{file}, knownHosts[1:]...)
	}

	_ = os.MkdirAll(filepath.Dir(knownHosts[0]), 0o700) // ssh creates it only in the home of the account, and works without it

	checking := "accept-new"
	if config.isEnabled("stricthostkeychecking") || !p.hasAcceptNew() {
		checking = "yes"
	}

	flags := []string{
		"-o", "BatchMode=yes",
		"-o", "StrictHostKeyChecking=" + checking,
		"-o", "NoHostAuthenticationForLocalhost=no",
		"-o", "VerifyHostKeyDNS=no", // a DNS record would override known_hosts
		"-o", "LogLevel=INFO", // errors are classified by their text
		"-o", pathOption("UserKnownHostsFile", knownHosts...),
	}

	// The configured keys are repeated, because one key on the command line disables the defaults.
	return slices.Concat(p.configFlags(), flags, identityFlags(existingFiles(p.keyFiles(config)))), nil
}

// masterFlags returns the arguments for a control master that listens on socket.
func (r *route) masterFlags(socket string) ([]string, error) {
	flags, err := r.loginFlags(r.config)
	if err != nil {
		return nil, err
	}

	flags = append(flags,
		"-N", "-a", "-x", "-l", r.User, "-p", r.port,
		"-o", "ControlMaster=yes", "-o", "ControlPersist=no", "-o", pathOption("ControlPath", socket),
		"-o", "ServerAliveInterval=10", "-o", "ServerAliveCountMax=1",
		"-o", "ClearAllForwardings=yes", "-o", "Tunnel=no",
		"-o", "PermitLocalCommand=no")

	if r.config.get("remotecommand") != "" { // OpenSSH before 7.6 rejects the option
		flags = append(flags, "-o", "RemoteCommand=none")
	}

	if len(r.KnownHosts) > 0 {
		flags = append(flags, "-o", pathOption("GlobalKnownHostsFile", os.DevNull))
	}

	if r.config.isEnabled("forkafterauthentication") { // OpenSSH before 8.7 rejects the option
		flags = append(flags, "-o", "ForkAfterAuthentication=no")
	}

	if r.config.get("proxyjump") != "" {
		flags = append(flags, "-o", "ProxyCommand="+escapeTokens(r.proxy), "-o", "ProxyUseFdpass=no")
	}

	return append(flags, "--", r.host), nil
}

// temporaryKnownHosts returns a known_hosts file that [Pool.Close] deletes.
func (p *Pool) temporaryKnownHosts() (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.tempDir == "" {
		dir, err := os.MkdirTemp("", "ebb-ssh-")
		if err != nil {
			return "", err
		}

		p.tempDir = dir
	}

	return filepath.Join(p.tempDir, "known_hosts"), nil
}

// dialSystem makes one attempt to log in with the ssh program.
func (r *route) dialSystem(ctx context.Context) (*ssh.Client, error) {
	ctx, cancel := r.withConnectTimeout(ctx)
	defer cancel()

	// The user's own control master is the only way to a host that needs an interactive login.
	// With StrictHostKeyChecking=no, that master may have accepted a changed key.
	if socket := r.config.get("controlpath"); socket != "" && r.config.get("stricthostkeychecking") != "false" {
		if client, err := dialControlSocket(ctx, socket); err == nil {
			return client, nil
		}
	}

	for _, file := range r.Identities { // ssh would only warn
		if _, err := os.Stat(file); err != nil {
			return nil, namedKeyError(file, err)
		}
	}

	dir, err := os.MkdirTemp("", "ebb-ssh-")
	if err != nil {
		return nil, fmt.Errorf("run ssh for %s: %w", r, err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // the open connection does not need the directory

	master, err := r.startMaster(dir)
	if err != nil {
		return nil, fmt.Errorf("run ssh for %s: %w", r, err)
	}

	client, err := r.awaitMaster(ctx, master)
	if err != nil {
		master.stdin.Close()
		return nil, err
	}

	go func() {
		_ = client.Wait() // commands report a lost connection
		master.stdin.Close()
	}()

	return client, nil
}

// controlMaster is a running ssh program.
type controlMaster struct {
	socket, logFile string
	// stdin ends the program when it is closed.
	stdin  io.Closer
	exited chan struct{}
}

// startMaster starts ssh, with its control socket and its messages in dir.
func (r *route) startMaster(dir string) (*controlMaster, error) {
	m := &controlMaster{
		socket:  filepath.Join(dir, "socket"),
		logFile: filepath.Join(dir, "log"),
		exited:  make(chan struct{}),
	}

	flags, err := r.masterFlags(m.socket)
	if err != nil {
		return nil, err
	}

	log, err := os.Create(m.logFile)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	command := exec.CommandContext(r.life, "sh", append([]string{"-c", masterScript, "ssh"}, flags...)...)
	command.Stderr = log
	// In its own session, ssh gets no Ctrl-C, and "kill 0" reaches only ssh and its children.
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	m.stdin, err = command.StdinPipe()
	if err != nil {
		return nil, err
	}

	if err := command.Start(); err != nil {
		return nil, err
	}

	go func() {
		_ = command.Wait() // the log has the reason
		close(m.exited)
	}()

	return m, nil
}

// messages returns the output of ssh so far.
func (m *controlMaster) messages() string {
	text, _ := os.ReadFile(m.logFile) // without it, a failure has no reason but is still a failure
	return string(text)
}

// awaitMaster waits for the control socket, which ssh creates after the login.
func (r *route) awaitMaster(ctx context.Context, master *controlMaster) (*ssh.Client, error) {
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil, r.unreachable(context.Cause(ctx))
		case <-master.exited:
			return nil, r.programError(master.messages())
		case <-poll.C:
		}

		if client, err := dialControlSocket(ctx, master.socket); err == nil {
			r.countSavedKey(master.messages())
			return client, nil
		}
	}
}

// countSavedKey counts a host key if the messages of ssh report that it was added to the user's known_hosts.
func (r *route) countSavedKey(messages string) {
	if strings.Contains(messages, "Permanently added") && r.userKnownHostsFiles(r.config)[0] != os.DevNull {
		r.mu.Lock()
		r.saved++
		r.mu.Unlock()
	}
}

// programError classifies a failed login by the messages of ssh and of the proxy command. An unknown message
// does not make the host unreachable, because a program that fails on this machine also closes the connection.
func (r *route) programError(stderr string) error {
	messages := summarizeStderr(stderr)
	isHangUp := r.proxy != "" || containsAny(messages, hangUpMessages)
	isNetworkFailure := networkFailurePattern.MatchString(messages)

	switch {
	case strings.Contains(messages, "Permission denied ("): // the methods of authentication follow
		return &failure{error: fmt.Errorf("log in to %s: ssh failed: %s", r, messages), kind: ErrNoKey, hint: batchModeHint}
	case containsAny(messages, refusalMessages):
		return errorWithHint(batchModeHint, "log in to %s: ssh failed: %s", r, messages)
	case isHangUp && (isNetworkFailure || r.proxy == "" || !hasUnknownMessage(stderr)):
		return r.unreachable(r.describeHangUp(messages))
	case isNetworkFailure:
		return r.unreachable(errors.New(messages))
	}

	err := &failure{
		error:   fmt.Errorf("log in to %s: ssh or its proxy failed: %s", r, messages),
		hint:    "check ssh and ssh_config on this machine: ",
		command: shellword.Join("ssh", "-v", "-l", r.User, "-p", r.port, r.host),
	}
	if isHangUp { // the message may be only the banner of a jump host, so the login is retried
		err.kind = errHungUp
	}

	return err
}

// hasUnknownMessage reports whether stderr has a line that is about neither a closed connection nor a new host key.
func hasUnknownMessage(stderr string) bool {
	return slices.ContainsFunc(strings.Split(stderr, "\n"), func(line string) bool {
		return strings.TrimSpace(line) != "" && !containsAny(line, hangUpMessages) && !strings.Contains(line, "list of known hosts")
	})
}

func (r *route) describeHangUp(messages string) error {
	if r.proxy == "" {
		return fmt.Errorf("%w: %s", errHungUp, messages)
	}

	return fmt.Errorf("%w, or a jump host did%s", errHungUp, strings.TrimSuffix(": "+messages, ": "))
}

func dialControlSocket(ctx context.Context, socket string) (*ssh.Client, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, err
	}

	keepOpen := context.AfterFunc(ctx, func() { conn.Close() })
	defer keepOpen()

	control, channels, requests, err := ssh.NewControlClientConn(conn)
	if err != nil {
		conn.Close()
		return nil, err
	}

	return ssh.NewClient(control, channels, requests), nil
}
