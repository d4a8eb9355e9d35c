package sshexec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"ebb/internal/text/shellword"
)

// maxJumpHosts ends the recursion if ProxyJump options form a cycle.
const maxJumpHosts = 8

// jumpCommand returns the shell command that connects to address through a chain of jump hosts,
// "a,b". Each jump host gets its own ssh command line, because "ssh -J" passes no options on: an
// inner jump host could prompt, or fail a host key check without a message that distinguishes it from an
// unreachable host. It adds the jump hosts to r.jumps.
func (r *route) jumpCommand(ctx context.Context, chain, address string, depth int) (string, error) {
	if depth == maxJumpHosts {
		return "", errors.New("ProxyJump has a cycle or too many jump hosts")
	}

	hops := strings.Split(chain, ",")
	destination, hopFlags := parseJumpHost(hops[len(hops)-1])

	config, err := r.readConfig(ctx, destination, hopFlags...)
	if err != nil {
		return "", fmt.Errorf("jump host %s: %w", hops[len(hops)-1], err)
	}

	flags, err := r.loginFlags(config)
	if err != nil {
		return "", err
	}

	argv := slices.Concat([]string{"ssh", "-W", address}, hopFlags, flags)

	previous := config.get("proxyjump")
	if len(hops) > 1 {
		previous = strings.Join(hops[:len(hops)-1], ",")
	}

	if previous != "" {
		proxy, err := r.jumpCommand(ctx, previous, config.address(), depth+1)
		if err != nil {
			return "", err
		}

		argv = append(argv, "-o", "ProxyCommand="+escapeTokens(proxy))
	}

	argv = append(argv, "--", destination)
	r.jumps = append(r.jumps, hop{config, argv[1:]})

	return shellword.Join(argv...), nil
}

// parseJumpHost splits "[ssh://][user@]host[:port]" into the host and flags, because OpenSSH before 7.7
// accepts no URI as a destination.
func parseJumpHost(text string) (host string, flags []string) {
	host = strings.TrimPrefix(text, "ssh://")

	if at := strings.LastIndex(host, "@"); at >= 0 {
		flags = append(flags, "-l", host[:at])
		host = host[at+1:]
	}

	if name, port, err := net.SplitHostPort(host); err == nil {
		return name, append(flags, "-p", port)
	}

	return strings.Trim(host, "[]"), flags
}

// proxyConn is a connection through a command.
type proxyConn struct {
	net.Conn
	command *exec.Cmd
	stderr  bytes.Buffer
	exited  chan struct{}
}

// startProxy starts a shell command, which is killed when ctx ends.
func startProxy(ctx context.Context, script string) (*proxyConn, error) {
	here, there := net.Pipe()
	command := exec.CommandContext(ctx, "sh", "-c", script)
	c := &proxyConn{Conn: here, command: command, exited: make(chan struct{})}

	command.Stdin, command.Stdout, command.Stderr = there, there, &c.stderr
	// Ctrl-C must not reach the command, because the current step may have to finish.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.WaitDelay = time.Second // for a control master that stays in the background

	if err := command.Start(); err != nil {
		return nil, err
	}

	go func() {
		_, _ = command.Process.Wait()
		there.Close()      // ends the copying
		_ = command.Wait() // closes its files
		close(c.exited)
	}()

	return c, nil
}

// Close also ends the command and its children, which may still wait for a jump host.
func (c *proxyConn) Close() error {
	select {
	case <-c.exited:
	default:
		_ = syscall.Kill(-c.command.Process.Pid, syscall.SIGKILL) // it may have exited just now
	}

	return c.Conn.Close()
}

// hangUpError returns the error for a connection that was closed during the login. If a jump host
// refused the login, the host behind it does not count as unreachable.
func (r *route) hangUpError(conn net.Conn) error {
	proxy, ok := conn.(*proxyConn)
	if !ok {
		return r.unreachable(errHungUp)
	}

	_ = proxy.Close() // stderr is complete only after the exit
	<-proxy.exited

	stderr := summarizeStderr(proxy.stderr.String())
	if containsAny(stderr, refusalMessages) {
		return errorWithHint(batchModeHint, "log in to the jump host of %s: %s", r, stderr)
	}

	return r.programError(proxy.stderr.String())
}
