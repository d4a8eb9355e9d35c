package sshexec

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"sync"
	"syscall"
)

// checkLocal returns an error unless every address of the host belongs to this machine. The error
// is never [ErrUnreachable]: nothing was learned about the host.
func (m *pooledHost) checkLocal(ctx context.Context) error {
	const hint = "run ebb on that host, or log in to it: add --ssh builtin"

	ctx, cancel := m.withConnectTimeout(ctx)
	defer cancel()

	addresses, err := net.DefaultResolver.LookupIPAddr(ctx, m.host)
	if err != nil {
		return errorWithHint(hint, "run commands for %s without SSH: %w", m.host, err)
	}

	own, err := net.InterfaceAddrs()
	if err != nil {
		return errorWithHint(hint, "run commands for %s without SSH: list local addresses: %w", m.host, err)
	}

	for _, address := range addresses {
		isAssigned := slices.ContainsFunc(own, func(a net.Addr) bool {
			network, ok := a.(*net.IPNet)
			return ok && network.IP.Equal(address.IP)
		})

		if !isAssigned && !address.IP.IsLoopback() {
			return errorWithHint(hint,
				"run commands for %s without SSH (SSH type none): %s is not an address of this machine",
				m.host, address.IP)
		}
	}

	return nil
}

// startLocalShell starts /bin/sh on this machine, as root or as the user of the pool. Like tiup
// (pkg/cluster/executor/local.go in 1.16), it uses sudo if that is not the current user.
func (m *pooledHost) startLocalShell(ctx context.Context, asRoot bool) (*shellProcess, error) {
	if err := m.checkLocal(ctx); err != nil {
		return nil, err
	}

	account := m.User
	if asRoot {
		account = "root"
	}

	argv := []string{"/bin/sh"}
	if current, err := user.Current(); err != nil || current.Username != account {
		argv = []string{"sudo", "-n", "-H", "-u", account, "--", "/bin/sh"}
	}

	// The shell is never killed: it has to end the running command when its input is closed.
	command := exec.CommandContext(context.WithoutCancel(ctx), argv[0], argv[1:]...)
	command.Dir, command.Env = "/", append(os.Environ(), "LC_ALL=C")
	// Ctrl-C must not reach the shell, because the current step may have to finish.
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	stdin, stdinErr := command.StdinPipe()
	stdout, stdoutErr := command.StdoutPipe()
	stderr, stderrErr := command.StderrPipe()

	err := errors.Join(stdinErr, stdoutErr, stderrErr)
	if err == nil {
		err = command.Start()
	}

	if err != nil {
		return nil, fmt.Errorf("start a local shell as %s: %w", account, err)
	}

	// The outputs are closed first, so that an aborted command has an unknown outcome, not a status.
	closeShell := sync.OnceFunc(func() {
		stdout.Close()
		stderr.Close()
		stdin.Close()

		go func() { _ = command.Wait() }() // its status is not that of a command
	})

	context.AfterFunc(m.life, closeShell)

	return &shellProcess{stdin, stdout, stderr, closeShell}, nil
}
