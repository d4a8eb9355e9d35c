package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// CutNextCommand drops the SSH connection after the next command has finished and before its exit status
// is sent.
func (h *Host) CutNextCommand() error {
	h.server.dropAfterCommand.Store(true)
	return nil
}

// ChangeKey replaces the SSH host key, as reinstalling the host would.
func (h *Host) ChangeKey() error {
	h.server.keyChanges.Add(1)
	return nil
}

// HangSSH sets whether the SSH server hangs. A hanging server accepts connections but sends nothing, on
// new and existing connections.
func (h *Host) HangSSH(hangs bool) error {
	h.server.setHanging(hangs)
	return nil
}

// RequireSudoPassword sets whether sudo requires a password.
func (h *Host) RequireSudoPassword(asks bool) error {
	return h.setFaultFile("password", "playground", asks)
}

// SlowSudo delays each sudo, as on a host that cannot resolve its own name. Zero removes the delay.
func (h *Host) SlowSudo(takes time.Duration) error {
	return h.setFaultFile("sudo-takes", fmt.Sprint(takes.Seconds()), takes > 0)
}

// setFaultFile creates or removes the file in run/ that signals a fault to the scripts of the host.
func (h *Host) setFaultFile(name, text string, holds bool) error {
	file := filepath.Join(h.root, "run", name)
	if !holds {
		return os.RemoveAll(file)
	}

	return writeFile(file, text, 0o644)
}
