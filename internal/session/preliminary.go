package session

import (
	"context"
	"time"

	"ebb/internal/diagnose"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

const (
	// preliminaryAttemptTimeout is how long a PD member may take before the next one is tried.
	preliminaryAttemptTimeout = 300 * time.Millisecond
	// preliminaryCollectTimeout bounds the reading of Regions for a preliminary diagnosis.
	preliminaryCollectTimeout = time.Second
)

// ReportPreliminary diagnoses a cluster from PD alone, and calls report with each line of the result. It
// then inspects the hosts of silent stores, and reports each as it responds. The lines contain no advice.
// report must be safe for concurrent use.
//
// It opens a session of its own and prints nothing else, so that it can run beside a complete diagnosis.
func ReportPreliminary(ctx context.Context, env Env, opts Options, ssh SSHOptions, report func(line string)) error {
	newPD := env.NewPD
	env.Notifier, env.OnSlowPD = discardNotifier{}, nil
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.FirstAttemptTimeout = preliminaryAttemptTimeout
		return newPD(config)
	}

	sess, err := Open(env, opts)
	if err != nil {
		return err
	}

	// To report the health of its members, PD waits for each one that hangs.
	snap, err := sess.PD.SnapshotWithout(ctx, cluster.FieldHealth)
	if err != nil {
		return err
	}

	if sess.isAwaitingHeartbeats(ctx, snap) {
		report("first answer: PD's leader is new, and has not received the heartbeats of all stores yet")
		return nil
	}

	lines := sess.diagnosePreliminary(ctx, snap)
	if err := ctx.Err(); err != nil {
		return err
	}

	report("first answer: " + lines[0])
	for _, line := range lines[1:] {
		report("also: " + line)
	}

	sess.SSH = ssh
	sess.onInspected = func(id cluster.StoreID, p diagnose.Process) {
		if line := diagnose.DescribeProcess(id, p); line != "" && ctx.Err() == nil {
			report(line)
		}
	}
	sess.InspectSilentStores(ctx, snap)

	return ctx.Err()
}

// diagnosePreliminary returns at least one line. It reads Regions only during an outage, because the
// complete diagnosis reads them too, and a large cluster should not be scanned twice without need.
func (sess *Session) diagnosePreliminary(ctx context.Context, snap *cluster.Snapshot) []string {
	if !diagnose.HasFaultyStores(snap) {
		return []string{"PD reports no faulty store so far; the other checks are still running"}
	}

	ctx, cancel := context.WithTimeout(ctx, preliminaryCollectTimeout)
	defer cancel()

	// After the timeout, the evidence lists the missing parts as unread.
	ev, _ := diagnose.Collect(ctx, sess.PD, snap, diagnose.CollectOptions{Stores: diagnose.LeavingStores(snap)})

	return diagnose.Preliminary(ev)
}

// discardNotifier is a Notifier that shows nothing.
type discardNotifier struct{}

func (discardNotifier) Note(string) {}
func (discardNotifier) Warn(string) {}
func (discardNotifier) Hint(string) {}

func (discardNotifier) StartRegionScan() (update func(regions int), done func()) {
	return func(int) {}, func() {}
}
