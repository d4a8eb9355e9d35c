// Package recovery recovers a cluster that has lost all PD members. Package backup saves PD's metadata,
// [Restore] writes it into new members with scheduling halted, and [Resume] enables scheduling again.
// Package metadata has the format of the backups.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/pdclient"
)

// The risks that an operator can accept.
const (
	riskOldData       = "old-data"       // restore although a host can still have PD's data
	riskOtherCluster  = "other-cluster"  // restore although a host has the PD data of another cluster
	riskPDClock       = "pd-clock"       // restore although PD's clock may have been set back
	riskMissingPDs    = "missing-pds"    // restore without the members that are unreachable
	riskMissingStores = "missing-stores" // resume although stores or Regions are missing
	riskDroppedStores = "dropped-stores" // resume although PD has stores that the topology has dropped
)

// refuse returns the error of a check that has failed before the first change.
func refuse(err error, hint string, args ...any) error {
	return failure.Refused.Wrap(fmt.Errorf("%w; nothing was changed", err), hint, args...)
}

// refuseInconclusive returns the error of a check that could not run before the first change.
func refuseInconclusive(err error, hint string, args ...any) error {
	return failure.Inconclusive.Wrap(fmt.Errorf("%w; nothing was changed", err), hint, args...)
}

// poll calls isReady every second until it returns true without an error, its error is permanent, or the
// timeout expires. It returns the error of the last call, which can be nil after a timeout. subject
// names what is awaited in the message that is passed to reportOnce.
func poll(
	ctx context.Context, env *session.Env, reportOnce func(format string, args ...any),
	subject string, timeout time.Duration, isReady func() (bool, error),
) error {
	deadline := env.Now().Add(timeout)

	for {
		ready, err := isReady()
		if ready && err == nil || isPermanent(err) || env.Now().After(deadline) {
			return err
		}

		reportOnce("waiting up to %s for %s", timeout, subject)

		if err := env.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// isPermanent reports whether a retry would fail in the same way.
func isPermanent(err error) bool {
	return errors.Is(err, pdclient.ErrOtherCluster) || pdclient.IsGatewayOff(err) || errors.Is(err, errNotDropped)
}
