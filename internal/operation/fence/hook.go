package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"ebb/internal/text/validate"
	"ebb/pdclient/cluster"
)

// Hook is a program that powers off a machine. The zero value is no hook.
type Hook struct {
	Program string
	// Timeout bounds one run of the program.
	Timeout time.Duration
}

// maxHookOutput is how many bytes of the output of a failed hook are shown.
const maxHookOutput = 400

// powerOff runs the hook with the protocol of Pacemaker's fence agents (FenceAgentAPI): key=value lines
// on standard input, and the exit status 0 if the machine is off. "port" and "plug" are the older and the
// newer name of one key.
func (h Hook) powerOff(ctx context.Context, machine string, s *cluster.Store, showOutput func(program, output string)) error {
	// A line break would add keys of its own, and make the hook power off another machine.
	if machine == "" || s.Address == "" || validate.Text(machine+s.Address) != nil {
		return fmt.Errorf("%s was not run: %q at %q is not a valid target for a fence agent", h.Program, machine, s.Address)
	}

	ctx, cancel := context.WithTimeoutCause(ctx, h.Timeout, errors.New("timed out after "+h.Timeout.String()))
	defer cancel()

	c := exec.CommandContext(ctx, h.Program)
	c.WaitDelay = time.Second // for children that hold its output open
	c.Stdin = strings.NewReader(fmt.Sprintf(
		"action=off\nnodename=%s\nport=%[1]s\nplug=%[1]s\nstore_id=%d\nstore_address=%s\n", machine, s.ID, s.Address))

	out, err := c.CombinedOutput()
	if err == nil {
		return nil
	}

	// The output is not part of the error: errors go into the audit log, and a hook may print its passwords.
	if text := strings.TrimSpace(string(out)); text != "" {
		showOutput(h.Program, text[max(len(text)-maxHookOutput, 0):])
	}

	return fmt.Errorf("run %s: %w", h.Program, cmp.Or(context.Cause(ctx), err))
}
