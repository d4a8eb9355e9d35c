package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/loss"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// MinWindow is the shortest observation that proves a store silent. It covers a Raft election (TiKV
// raft-base-tick-interval 1s x raft-max-election-timeout-ticks 20) and two store heartbeats, which are 10
// s apart. DefaultWindow covers three.
const (
	MinWindow     = 20 * time.Second
	DefaultWindow = 30 * time.Second
)

// A Fencer plans and performs the fencing of a set of stores, for fence and force-remove. It is used for
// one plan.
type Fencer struct {
	Cluster *host.Cluster
	Nodes   []topology.Node
	// Returned are the removed stores that are running again with their old data.
	Returned map[cluster.StoreID]int

	// Dial probes a port from this machine. LiveAddresses belong to live stores, and show whether the
	// cluster is reachable at all.
	Dial          func(ctx context.Context, address string) host.PortState
	LiveAddresses []string
	// DialDirectly is like Dial, but does not try manage_host.
	DialDirectly func(ctx context.Context, address string) host.PortState
	// ProbeWrites returns a copy of a snapshot that marks the stores whose disks hang or may hang.
	ProbeWrites func(context.Context, *cluster.Snapshot) (*cluster.Snapshot, error)

	// Hook is the name of the program that powers off unreachable machines, or empty. SwitchOff runs it.
	Hook      string
	SwitchOff func(ctx context.Context, machine string, s *cluster.Store) error
	// Occupants returns the other components on the machine of a node, given a snapshot of PD. The stores
	// in fenced are stopped together with the node, and so are no obstacle.
	Occupants func(ctx context.Context, snap *cluster.Snapshot, n *topology.Node, fenced []cluster.StoreID) host.Occupants
	// Named are the node names from the command line.
	Named []string
	// Fallback, if set, is the first advice when the step of a silent store fails.
	Fallback advice.Advice

	// Window is how long heartbeats are observed. It must be at least MinWindow.
	Window time.Duration
	// Losses evaluates every Region that has a peer on one of the stores.
	Losses func(context.Context, *cluster.Snapshot, []cluster.StoreID, loss.Func) *loss.Summary
	// WithLock calls a function while holding the cluster lock. The lock is not held during the
	// observation window.
	WithLock func(context.Context, func(context.Context)) error
	// RejectNewWarnings turns the warnings that were not approved into problems.
	RejectNewWarnings func([]finding.Finding) []finding.Finding
	// OnResult receives the report for each store.
	OnResult func(*Outcome)

	builder *preflight.Builder
	// all has one entry per node. pending omits the stores that force-remove has already deleted in PD.
	all, pending []*Store
	// approved is set when the first step runs. Until then, Run changes nothing.
	approved bool
	// lockErr is set if Run changed nothing, because it could not take the lock, or its plan was stale by then.
	lockErr error
	// unfenced are the stores for which the user accepted RiskUnfenced.
	unfenced []cluster.StoreID
}

// A Store is a deployment that is being fenced.
type Store struct {
	host.Deployment
	fencer *Fencer
	// Record is PD's record of the store at the time of the plan.
	Record *cluster.Store

	// stopsAlive is set for a store that is stopped although it sends heartbeats.
	stopsAlive bool
	// canLogIn is set if there are SSH settings for the host. indirect is set if the login uses a jump
	// host.
	canLogIn, indirect bool
	// inTopology is set if the topology has the address that PD reports. Otherwise the host, the
	// unit and the directories come from PD, to which anyone on its network can write.
	inTopology bool
	// source is the store's node. occupants are the other components on its machine.
	source    topology.Node
	occupants host.Occupants

	// runner and proc are set only once the machine is proven to be the store's. facts is the latest
	// inspection.
	runner host.Runner
	facts  *host.Facts
	proc   liveness.Process

	// These are the results of probeMachine. openPorts are the store's addresses that accept connections.
	responds                 cluster.Ternary
	probeEvidence, openPorts []string

	// progress describes the changes made so far, for the report after an interrupt. It is empty if there
	// are none.
	progress string
	// needsHook is set if the hook must power off the machine.
	needsHook bool
	// poweredOff is set once the hook has reported success.
	poweredOff bool
	// lastHeartbeat is the heartbeat that stayed unchanged during the window, or zero if silence was not
	// proven.
	lastHeartbeat time.Time
	// startTime is the start time in PD after the store was stopped.
	startTime time.Time
	verdict   Verdict
}

// IsReplaced reports whether the store's disk was replaced. There is then nothing to stop, and the new
// TiKV that is waiting for the address must keep running.
func (f *Store) IsReplaced() bool { return f.proc.IsReplaced(f.StoreID) }

// runStep returns the result of fencing this store. The first call fences all stores, so that they share
// one observation window.
func (f *Store) runStep(ctx context.Context) (note string, err error) {
	all := f.fencer
	if !all.approved {
		all.approved = true
		_ = all.Run(ctx) // each step reports its own findings below
	}

	switch err = change.CheckFindings(change.OpFence, f.Findings); {
	case ctx.Err() != nil: // an interrupted run has no verdict
		note, err = f.progress, ctx.Err()

	case all.lockErr != nil:
		return "", &change.StopError{Err: all.lockErr}

	case err == nil && f.progress == "":
		return "nothing to stop", nil

	case err == nil:
		return string(f.verdict), nil

	case f.isCleared():
		err = &change.SkipError{
			Reason: advice.New("store %d was not fenced and may still be running (risk accepted)", f.StoreID),
		}

	default:
		err = fmt.Errorf("%s is %s: %w", f, f.verdict, err)

		switch isSilent := !f.lastHeartbeat.IsZero(); {
		case isSilent && !all.Fallback.IsZero(): // its host is the obstacle
			err = &change.PersistentError{Err: err, Remediation: advice.OneOf(all.Fallback, advice.FromError(err, advice.Advice{}))}
		case !isSilent && f.verdict == Alive: // a repetition would be refused
			err = &change.PersistentError{Err: err, Remediation: advice.FromError(err, advice.Text("leave the store running"))}
		}
	}

	if slices.ContainsFunc(all.pending, func(other *Store) bool { return other.progress != "" }) {
		err = &change.PartialStepError{Err: err}
	}

	return note, err
}

// isCleared reports whether force-remove may delete the store: it is fenced, or the user accepted the
// risk. The risk never covers a store that is alive or whose silence is not proven.
func (f *Store) isCleared() bool {
	accepted := slices.Contains(f.fencer.unfenced, f.StoreID)
	return !f.lastHeartbeat.IsZero() && f.verdict != Alive && (f.verdict != NotFenced || accepted)
}

// Run fences all stores of the plan. Before the plan is approved, as in a dry run, it only collects
// evidence.
//
// The order matters. Run identifies each machine, then stops, disables and masks the unit or powers the
// machine off, then observes PD's heartbeats for the window. Only then does it inspect the machine and
// probe its ports, to detect anything that restarted in the meantime.
func (f *Fencer) Run(ctx context.Context) error {
	host.ForEach(f.pending, func(one *Store) { one.identify(ctx) })

	var silent []*Store

	if f.approved {
		var staleErr error

		err := f.WithLock(ctx, func(ctx context.Context) { silent, staleErr = f.stopStores(ctx) })
		if f.lockErr = errors.Join(err, staleErr); f.lockErr != nil {
			return f.lockErr
		}
	} else {
		silent = f.filterSilent(ctx, f.pending)
	}

	f.watchHeartbeats(ctx, silent)
	host.ForEach(f.pending, func(one *Store) { one.verify(ctx) })

	if ctx.Err() != nil { // interrupted checks are no evidence
		return ctx.Err()
	}

	var checks []finding.Finding

	for _, one := range f.pending {
		one.setVerdict()
		f.OnResult(&Outcome{
			StoreID: one.StoreID,
			Address: one.Address,
			Verdict: one.verdict,
			Changed: one.progress != "",
			Checks:  one.Findings,
		})

		checks = append(checks, one.Findings...)
	}

	return change.CheckFindings(change.OpFence, checks)
}

// stopStores stops the stores that are still silent, and returns them. The caller holds the lock.
func (f *Fencer) stopStores(ctx context.Context) ([]*Store, error) {
	now := f.Cluster.ReadStores(ctx)

	for _, one := range f.pending {
		if one.mayHaveNewSuccessor(now.Stores) {
			return nil, &change.ClusterChangedError{
				Command: f.builder.Plan.Command,
				Changes: []string{one.String() + " was removed, and its unit may now run a new store"},
			}
		}
	}

	silent := f.maskUnits(ctx, lists.Where(f.pending, func(one *Store) bool { return one.checkSilent(now) }))
	f.switchOffHosts(ctx, silent)

	return silent, nil
}

// mayHaveNewSuccessor reports whether PD has released the address of the store since the plan, or has given it to a
// new store. The silence of the store then proves nothing about its unit, which a concurrent rebuild can have started.
func (f *Store) mayHaveNewSuccessor(now cluster.Stores) bool {
	for _, s := range now {
		isNewlyDestroyed := s.ID == f.StoreID && s.PhysicallyDestroyed && !f.Record.PhysicallyDestroyed
		isNewAtAddress := s.ID != f.StoreID && f.Cluster.Snap.Store(s.ID) == nil && topology.SameAddress(s.Address, f.Address)

		if isNewlyDestroyed || isNewAtAddress {
			return true
		}
	}

	return false
}

// maskUnits stops and masks the units, except for stores whose votes Regions have come to need since the
// plan. It returns the stores that are still being fenced.
func (f *Fencer) maskUnits(ctx context.Context, fences []*Store) []*Store {
	if slices.ContainsFunc(fences, (*Store).canVote) {
		refusals := f.recheckMajority(ctx, fences, nil)

		for _, one := range lists.Where(fences, (*Store).canVote) {
			one.Findings = append(one.Findings, refusals...)
		}

		if refusals != nil {
			fences = lists.Without(fences, (*Store).canVote)
		}

		fences = f.filterSilent(ctx, fences) // reading all Regions can take minutes
	}

	host.ForEach(fences, func(one *Store) { one.mask(ctx) })

	return fences
}

func (f *Store) setVerdict() {
	switch verdict := finding.Verdict(f.Findings); {
	case verdict == finding.Problem:
		f.verdict = Alive

	case verdict == finding.Inconclusive:
		f.verdict = NotFenced

	case f.poweredOff:
		f.verdict = FencedByHook

	case f.facts.Unit.IsMasked() || f.IsReplaced():
		f.verdict = FencedByHost

	default:
		f.verdict = Fenceable
	}
}

// verify inspects the machine and probes its ports. A hook's exit status alone proves nothing.
func (f *Store) verify(ctx context.Context) {
	const next = "find out what is responding, then run the command again"

	if finding.Verdict(f.Findings) == finding.Problem { // the store is alive; leave it alone
		return
	}

	killed := f.runner != nil && f.verifyUnit(ctx)
	f.probeMachine(ctx)

	switch {
	case f.IsReplaced():

	case killed && f.facts.Ports != nil: // Linux accepts connections for the killed process

	case f.openPorts != nil:
		f.AddFinding(finding.Problem, "ports-from-here",
			"its ports accept connections",
			advice.Text(next),
			f.openPorts...)

	case f.poweredOff && f.responds == cluster.Yes:
		f.AddFinding(finding.Problem, "ports-from-here",
			f.Instance.ManageHost+" responds, although "+f.fencer.Hook+" reported that it is powered off", advice.Text(next), f.probeEvidence...)

	case f.poweredOff && f.responds == cluster.Inconclusive:
		f.AddFinding(finding.Inconclusive, "ports-from-here",
			"cannot determine whether "+f.Instance.ManageHost+" responds",
			advice.Text(next),
			f.probeEvidence...)

	default:
		f.AddFinding(finding.OK, "ports-from-here", "none of its ports accepts connections", advice.Advice{})
	}
}
