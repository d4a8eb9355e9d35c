package evidence

import (
	"context"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/liveness"
	"ebb/internal/observe/probe"
	"ebb/internal/session"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

const (
	// preliminaryAttemptTimeout is how long a PD member may take before the next one is tried.
	preliminaryAttemptTimeout = 300 * time.Millisecond
	// preliminaryCollectTimeout bounds the Region scan for a preliminary diagnosis.
	preliminaryCollectTimeout = time.Second
)

// ReportPreliminary diagnoses an outage from PD and the status ports, and calls report with each line. It
// then inspects the hosts of silent stores, and reports each as it responds. It reports nothing if it finds
// no fault. The lines recommend no change. report must be safe for concurrent use.
//
// It opens a connection with shorter timeouts and prints nothing else, so that it can run concurrently with a complete diagnosis.
func ReportPreliminary(ctx context.Context, env session.Env, opts session.Options, report func(line advice.Advice)) error {
	newPD := env.NewPD
	env.Notifier, env.OnSlowPD = discardNotifier{}, nil
	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.FirstAttemptTimeout = preliminaryAttemptTimeout
		return newPD(config)
	}

	sess, err := session.Open(env, opts)
	if err != nil {
		return err
	}

	reportProcess := func(id cluster.StoreID, p liveness.Process) {
		if line := diagnose.DescribeProcess(id, p); line != "" && ctx.Err() == nil {
			report(advice.Text(line))
		}
	}

	var mu sync.Mutex
	label := "early result: "

	reportFault := func(line advice.Advice) {
		mu.Lock()
		defer mu.Unlock()

		if ctx.Err() == nil {
			report(advice.New("%s%v", label, line))
			label = "also: "
		}
	}

	// A PD without quorum returns no snapshot, so the members are probed concurrently.
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() {
		if line := probe.DescribePDOutage(ctx, sess); line != "" {
			reportFault(advice.New("%s; details: %v", line, advice.PDHealth.On(sess.ClusterArgs)))
		}
	})

	return reportFaultyStores(ctx, sess, reportFault, reportProcess)
}

// reportFaultyStores reports the faults of stores that PD shows, and then inspects the hosts.
func reportFaultyStores(
	ctx context.Context, sess *session.Session, report func(line advice.Advice), reportProcess func(cluster.StoreID, liveness.Process),
) error {
	snap, isComplete, err := sess.PreliminarySnapshot(ctx)
	if err != nil {
		return err
	}

	if !isComplete {
		report(advice.Text("the PD leader is new and has not yet received heartbeats from all stores"))
		return nil
	}

	for _, line := range diagnosePreliminary(ctx, sess, snap) {
		report(advice.Text(line))
	}

	probe.StreamSilentStores(ctx, sess, snap, reportProcess)

	return ctx.Err()
}

// diagnosePreliminary returns nil unless PD shows a faulty store, because the complete diagnosis reads the
// Regions too, and a large cluster should not be scanned twice without need.
func diagnosePreliminary(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) []string {
	if !diagnose.HasFaultyStores(snap) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, preliminaryCollectTimeout)
	defer cancel()

	// After the timeout, the evidence lists the missing parts as unread.
	ev, _ := diagnose.Collect(ctx, sess.PD, snap, diagnose.CollectOptions{Stores: cluster.LeavingStores(snap)})

	return diagnose.Preliminary(ev)
}

// discardNotifier is a Notifier that shows nothing.
type discardNotifier struct{}

func (discardNotifier) Progress(advice.Advice, bool) {}
func (discardNotifier) Note(advice.Advice)           {}
func (discardNotifier) Warn(advice.Advice)           {}
func (discardNotifier) Hint(advice.Advice)           {}

func (discardNotifier) Activity(string)                                {}
func (discardNotifier) Conclude(session.ConclusionPart, advice.Advice) {}

func (discardNotifier) StartRegionScan() (update func(regions int), done func()) {
	return func(int) {}, func() {}
}
