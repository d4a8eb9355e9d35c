package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// SSHFault is what can be wrong with the login to a host. Nil fields stay as
// they are.
type SSHFault struct {
	// Hang accepts connections and says nothing; those that are open stand still.
	Hang *bool
	// CutNext breaks the connection of the next command, when the command has
	// ended and before its status is told.
	CutNext *bool
	// NewKey changes the host's key, as a new installation does.
	NewKey bool
	// SudoPassword is what sudo asks for; empty lets it ask for nothing.
	SudoPassword *string
	// SudoTakes is how long sudo takes, as on a host that does not know its own name.
	SudoTakes *time.Duration
}

// BreakSSH makes something wrong with the login to the host, or right again.
func (h *Host) BreakSSH(f SSHFault) (err error) {
	if f.Hang != nil {
		h.server.hang(*f.Hang)
	}

	if f.CutNext != nil {
		h.server.cutsNext.Store(*f.CutNext)
	}

	if f.NewKey {
		h.server.installations.Add(1)
	}

	if f.SudoPassword != nil {
		err = h.note("password", *f.SudoPassword, *f.SudoPassword != "")
	}

	if f.SudoTakes != nil {
		err = errors.Join(err, h.note("sudo-takes", fmt.Sprint(f.SudoTakes.Seconds()), *f.SudoTakes > 0))
	}

	return err
}

// note tells the scripts of the host of a fault by a file, which is there for as long as it holds.
func (h *Host) note(name, text string, holds bool) error {
	file := filepath.Join(h.root, "run", name)
	if !holds {
		return os.RemoveAll(file)
	}

	return writeFile(file, text, 0o644)
}
