package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// CutNextCommand breaks the connection of the next command, when the command has ended and
// before its status is told.
func (h *Host) CutNextCommand() error {
	h.server.cutsNext.Store(true)
	return nil
}

// ChangeKey gives the host another key, as a new installation does.
func (h *Host) ChangeKey() error {
	h.server.installations.Add(1)
	return nil
}

// HangSSH lets the host accept connections and say nothing; those that are open stand still.
func (h *Host) HangSSH(hangs bool) error {
	h.server.hang(hangs)
	return nil
}

// AskForPassword lets sudo ask for a password, or no longer.
func (h *Host) AskForPassword(asks bool) error { return h.note("password", "playground", asks) }

// SlowSudo lets each sudo take a while, as on a host that does not know its own name.
func (h *Host) SlowSudo(takes time.Duration) error {
	return h.note("sudo-takes", fmt.Sprint(takes.Seconds()), takes > 0)
}

// note tells the scripts of the host of a fault by a file, which is there for as long as it holds.
func (h *Host) note(name, text string, holds bool) error {
	file := filepath.Join(h.root, "run", name)
	if !holds {
		return os.RemoveAll(file)
	}

	return writeFile(file, text, 0o644)
}
