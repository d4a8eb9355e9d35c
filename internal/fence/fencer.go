package fence

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/host"
	"ebb/internal/lists"
	"ebb/internal/preflight"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// MinWindow is the shortest watch that counts: longer than an election of a Region (TiKV
// raft-base-tick-interval 1s x raft-max-election-timeout-ticks 20), and two of the heartbeats that
// a store sends every 10 s. DefaultWindow adds a third.
const (
	MinWindow     = 20 * time.Second
	DefaultWindow = 30 * time.Second
)

// Fencer keeps stores from running, for fence and for force-remove.
type Fencer struct {
	Site  *host.Site
	Nodes []topology.Node
	// Returned are the stores that were removed, and are back with their old data.
	Returned map[cluster.StoreID]int

	// Dial tries to connect from here. Living are addresses of stores that live, to see whether
	// the cluster can be reached at all.
	Dial          func(ctx context.Context, address string) host.PortState
	LiveAddresses []string

	// Hook names the program for machines that do not answer, "" if there is none. SwitchOff runs it.
	Hook      string
	SwitchOff func(ctx context.Context, machine string, s *cluster.Store) error
	// Occupants returns what else is on the machine of a node, given a snapshot of PD. The stores
	// in fenced are stopped together with the node, and so are no obstacle.
	Occupants func(ctx context.Context, snap *cluster.Snapshot, n *topology.Node, fenced []cluster.StoreID) host.Occupants
	// Named are the nodes as the operator wrote them on the command line.
	Named []string

	// Window is how long heartbeats are watched: MinWindow or longer.
	Window time.Duration
	// Losses judges every Region that has a peer on one of the stores.
	Losses func(context.Context, *cluster.Snapshot, []cluster.StoreID, LossFunc) *Losses
	// WithLock calls a function with the lock of the cluster held. The lock is not held while the
	// heartbeats are watched.
	WithLock func(context.Context, func(context.Context)) error
	// RejectNewWarnings turns the warnings that were not approved into problems.
	RejectNewWarnings func([]finding.Finding) []finding.Finding
	// OnResult is told how it ended for each store.
	OnResult func(*Report)

	builder *preflight.Builder
	// all has a fence for each node, and open those that PD has not written off yet.
	all, pending []*storeFence
	// approved is set once the plan is agreed to. Before, nothing is changed.
	approved bool
	// lockErr is why Run could not take the lock, and has changed nothing.
	lockErr error
	// unfenced are the stores for which a person takes the risk that they still run.
	unfenced []cluster.StoreID
}

// storeFence is the fencing of one store.
type storeFence struct {
	host.Deployment
	fencer *Fencer
	store  *cluster.Store

	// stopsAlive is set for a store that is stopped although it sends heartbeats.
	stopsAlive bool
	// canLogIn is set if a topology says how to log in, and indirect if that takes a jump host.
	canLogIn, indirect bool
	// inTopology is set if the topology has the address that PD reports. Otherwise the host, the
	// unit and the directories come from PD, to which anyone on its network can write.
	inTopology bool
	// source is the node of the store, and occupants is what else its machine has.
	source    topology.Node
	occupants host.Occupants

	// runner, seen and proc are set once the machine is proven to be that of the store.
	runner host.Runner
	facts  *host.Facts
	proc   diagnose.Process

	// responds says whether the machine answers from here, and why. served are the addresses of the
	// store that accept connections.
	responds                 cluster.Answer
	probeEvidence, openPorts []string

	// progress says what was changed, for a fence that is cut off; "" for nothing.
	progress string
	// needsHook is set if the hook is to switch the machine off.
	needsHook bool
	// poweredOff is set when the hook says that it has switched the machine off.
	poweredOff bool
	// lastHeartbeat is the heartbeat that did not change while it was watched; zero if that is not proven.
	lastHeartbeat time.Time
	verdict       Verdict
}

// isReplaced reports whether the disk of the store was replaced: there is nothing to stop, and the
// TiKV that waits for its address is to go on.
func (f *storeFence) isReplaced() bool { return f.proc.Replaced(f.StoreID) }

// runStep says how the fencing of the store ended. The first call fences all stores, with one watch.
func (f *storeFence) runStep(ctx context.Context) (note string, err error) {
	all := f.fencer
	if !all.approved {
		all.approved = true
		_ = all.Run(ctx) // each step has its own part of the error
	}

	switch err = change.Err(change.OpFence, f.Findings); {
	case ctx.Err() != nil: // what was cut off is no verdict
		note, err = f.progress, ctx.Err()

	case all.lockErr != nil:
		return "", &change.StopError{Err: all.lockErr}

	case err == nil && f.progress == "":
		return "nothing to stop", nil

	case err == nil:
		return string(f.verdict), nil

	case f.isCleared():
		err = &change.SkipError{
			Why: fmt.Sprintf("store %d was not fenced, and can still run (risk accepted)", f.StoreID),
		}

	default:
		err = fmt.Errorf("%s is %s: %w", f, f.verdict, err)
	}

	if slices.ContainsFunc(all.pending, func(other *storeFence) bool { return other.progress != "" }) {
		err = &change.HalfError{Err: err}
	}

	return note, err
}

// isCleared reports whether the store is fenced, or a person has taken the risk. That does not cover
// a store that runs, or whose silence is not proven.
func (f *storeFence) isCleared() bool {
	accepted := slices.Contains(f.fencer.unfenced, f.StoreID)
	return !f.lastHeartbeat.IsZero() && f.verdict != Alive && (f.verdict != NotFenced || accepted)
}

// Run fences the stores of the plan together; in a dry run it changes nothing. Evidence is taken in
// this order: the identity of the machine; its unit stopped, disabled and masked, or the machine
// switched off by the hook; then PD's heartbeats over the window; and only after that, so that what
// woke up meanwhile is seen, what runs on the machine, and what answers from here.
func (f *Fencer) Run(ctx context.Context) error {
	host.ForEach(ctx, f.pending, (*storeFence).identify)

	var silent []*storeFence

	if f.approved {
		f.lockErr = f.WithLock(ctx, func(ctx context.Context) {
			silent = f.maskUnits(ctx, f.filterSilent(ctx, f.pending))
			f.switchOffHosts(ctx, silent)
		})
		if f.lockErr != nil {
			return f.lockErr
		}
	} else {
		silent = f.filterSilent(ctx, f.pending)
	}

	f.watchHeartbeats(ctx, silent)
	host.ForEach(ctx, f.pending, (*storeFence).verify)

	if ctx.Err() != nil { // what an interrupt has cut off says nothing of the store
		return ctx.Err()
	}

	var checks []finding.Finding

	for _, one := range f.pending {
		one.setVerdict()
		f.OnResult(&Report{
			StoreID: one.StoreID,
			Address: one.Address,
			Verdict: one.verdict,
			Changed: one.progress != "",
			Checks:  one.Findings,
		})

		checks = append(checks, one.Findings...)
	}

	return change.Err(change.OpFence, checks)
}

// maskUnits stops and masks the stores on their hosts, except those that Regions have come to need
// since the plan. It returns the stores with which fencing continues.
func (f *Fencer) maskUnits(ctx context.Context, fences []*storeFence) []*storeFence {
	if slices.ContainsFunc(fences, (*storeFence).canVote) {
		refusals := f.recheckMajority(ctx, fences, nil)

		for _, one := range lists.Where(fences, (*storeFence).canVote) {
			one.Findings = append(one.Findings, refusals...)
		}

		if refusals != nil {
			fences = lists.Without(fences, (*storeFence).canVote)
		}

		fences = f.filterSilent(ctx, fences) // reading all Regions can take minutes
	}

	host.ForEach(ctx, fences, (*storeFence).mask)

	return fences
}

func (f *storeFence) setVerdict() {
	switch verdict := finding.Verdict(f.Findings); {
	case verdict == finding.Problem:
		f.verdict = Alive

	case verdict == finding.Unknown:
		f.verdict = NotFenced

	case f.poweredOff:
		f.verdict = FencedByHook

	case f.facts.Unit.IsMasked() || f.isReplaced():
		f.verdict = FencedByHost

	default:
		f.verdict = Fenceable
	}
}

// verify asks the machine, and then asks from here: a hook that ended with 0 proves nothing.
func (f *storeFence) verify(ctx context.Context) {
	const next = "find out what answers there, and run the command again"

	if finding.Verdict(f.Findings) == finding.Problem { // it sends heartbeats, and is to be left alone
		return
	}

	killed := f.runner != nil && f.verifyUnit(ctx)
	f.probeMachine(ctx)

	switch {
	case f.isReplaced():

	case killed && f.facts.Ports != nil: // Linux accepts connections for the killed process

	case f.openPorts != nil:
		f.AddFinding(finding.Problem, "ports-from-here",
			"something answers on its ports",
			advice.Text(next),
			f.openPorts...)

	case f.poweredOff && f.responds == cluster.Yes:
		f.AddFinding(finding.Problem, "ports-from-here",
			f.Instance.ManageHost+" answers, although "+f.fencer.Hook+" says that it is off", advice.Text(next), f.probeEvidence...)

	case f.poweredOff && f.responds == cluster.CannotTell:
		f.AddFinding(finding.Unknown, "ports-from-here",
			"cannot tell whether "+f.Instance.ManageHost+" answers",
			advice.Text(next),
			f.probeEvidence...)

	default:
		f.AddFinding(finding.OK, "ports-from-here", "nothing answers on its ports", advice.Advice{})
	}
}
