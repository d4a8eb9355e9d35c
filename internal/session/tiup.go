package session

import (
	"context"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session/tiup"
)

// TiupBusyError reports a tiup command that is changing the cluster.
type TiupBusyError struct{ Command tiup.Command }

func (e *TiupBusyError) Error() string { return e.Command.String() + " is running" }

// CheckTiupIdle returns a [TiupBusyError] of the kind failure.Locked if a tiup command on this machine is changing
// the cluster, and another error if that is unknown. It is safe for concurrent use.
func (sess *Session) CheckTiupIdle(ctx context.Context) error {
	if sess.File == nil || sess.File.ClusterDir() == "" {
		return nil
	}

	processes, err := sess.Env.ListTiup(ctx)
	if err != nil {
		return failure.Inconclusive.Wrap(fmt.Errorf("check whether tiup is running: %w", err),
			advice.Text("run ebb as a user who can list the processes of this machine").Line())
	}

	if command := tiup.FindCommand(processes, sess.File.ClusterDir()); command != nil {
		return failure.Locked.Wrap(&TiupBusyError{*command},
			advice.Text("finish or cancel the tiup command, then run the same ebb command again").Line())
	}

	return nil
}
