package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

const (
	// preliminaryAttemptTimeout is how long a PD member may take before the next one is tried.
	preliminaryAttemptTimeout = 300 * time.Millisecond
	// preliminaryCollectTimeout bounds the Region scan for a preliminary diagnosis.
	preliminaryCollectTimeout = time.Second
	// preliminaryProbeTimeout bounds the listing of PD's members, and then the probes of the members.
	preliminaryProbeTimeout = time.Second
)

// ReportPreliminary diagnoses an outage from PD and the status ports, and calls report with each line. It
// then inspects the hosts of silent stores, and reports each as it responds. It reports nothing if it finds
// no fault. The lines recommend no change. report must be safe for concurrent use.
//
// It opens a session of its own and prints nothing else, so that it can run concurrently with a complete diagnosis.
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

	sess.SSH = ssh
	sess.onInspected = func(id cluster.StoreID, p diagnose.Process) {
		if line := diagnose.DescribeProcess(id, p); line != "" && ctx.Err() == nil {
			report(line)
		}
	}

	var mu sync.Mutex
	label := "early result: "

	reportFault := func(line string) {
		mu.Lock()
		defer mu.Unlock()

		if ctx.Err() == nil {
			report(label + line)
			label = "also: "
		}
	}

	// A PD without quorum returns no snapshot, so the members are probed concurrently.
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() {
		if line := sess.describePDOutage(ctx); line != "" {
			reportFault(line + "; details: ebb pd health " + sess.Flags)
		}
	})

	return sess.reportFaultyStores(ctx, reportFault)
}

// describePDOutage names the PD members that do not respond or cannot write. It returns "" if all members
// work, or if ebb cannot test them.
func (sess *Session) describePDOutage(ctx context.Context) string {
	listing, cancel := context.WithTimeout(ctx, preliminaryProbeTimeout)
	defer cancel()

	members, err := listMembers(listing, sess.PD)
	if len(members) == 0 {
		return ""
	}

	slices.SortFunc(members, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })

	if err != nil {
		addresses := lists.Map(members, func(m cluster.Member) string { return m.Name })
		return fmt.Sprintf("ebb could not reach PD at %s within %s", strings.Join(addresses, ", "), preliminaryProbeTimeout)
	}

	probing, cancel := context.WithTimeout(ctx, preliminaryProbeTimeout)
	defer cancel()

	health := pdhealth.Health{Members: parallel.Map(members, func(m cluster.Member) pdhealth.Probe {
		state, noSpace := sess.probeMemberState(probing, m)
		return pdhealth.Probe{Name: m.Name, State: state, NoSpace: noSpace}
	})}

	return health.Preliminary(preliminaryProbeTimeout)
}

// probeMemberState is a short form of probeMember that returns when ctx ends. It does not determine why a
// member does not respond.
func (sess *Session) probeMemberState(ctx context.Context, m cluster.Member) (_ pdhealth.MemberState, noSpace bool) {
	if len(m.ClientURLs) == 0 {
		return pdhealth.Untested, false
	}

	etcd := sess.PD.Etcd(m.ClientURLs[0]).Unverified()
	if _, err := etcd.Status(ctx); err != nil {
		return pdhealth.Unreachable, false
	}

	if _, err := etcd.GrantLease(ctx, 5*time.Second); err != nil {
		return pdhealth.ReadOnly, errors.Is(err, pdclient.ErrNoSpace)
	}

	return pdhealth.Up, false
}

// reportFaultyStores reports the faults of stores that PD shows, and then inspects the hosts.
func (sess *Session) reportFaultyStores(ctx context.Context, report func(line string)) error {
	// To report the health of its members, PD waits for each one that hangs.
	snap, err := sess.PD.SnapshotWithout(ctx, cluster.FieldHealth)
	if err != nil {
		return err
	}

	if sess.isAwaitingHeartbeats(ctx, snap) {
		report("the PD leader is new and has not yet received heartbeats from all stores")
		return nil
	}

	sess.probeSilentStores(ctx, snap, true)

	if isOutdated, err := sess.hasStoreReturned(ctx, snap); err != nil {
		return err
	} else if isOutdated {
		return sess.reportFaultyStores(ctx, report)
	}

	for _, line := range sess.diagnosePreliminary(ctx, snap) {
		report(line)
	}

	sess.InspectSilentStores(ctx, snap)

	return ctx.Err()
}

// diagnosePreliminary returns nil unless PD shows a faulty store, because the complete diagnosis reads the
// Regions too, and a large cluster should not be scanned twice without need.
func (sess *Session) diagnosePreliminary(ctx context.Context, snap *cluster.Snapshot) []string {
	if !diagnose.HasFaultyStores(snap) {
		return nil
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
