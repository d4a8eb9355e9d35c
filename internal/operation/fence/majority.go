package fence

import (
	"context"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// canVote reports whether stopping the store on its host can take a vote from a Region. PD counts a
// store without heartbeats as dead, but the other stores may still reach it.
func (f *Store) canVote() bool {
	switch {
	case f.stopsAlive:
		return true

	case f.runner == nil, f.IsReplaced(), f.proc.Stopped:
		return false
	}

	running, _ := f.facts.Running()
	started := f.proc.Running && (f.proc.LastError == "" || f.proc.DiskHangs || f.proc.DiskTimedOut)

	return running != "" && (started || f.facts.Ports != nil)
}

// findOccupants records the other components that the hook would switch off with each of the stores.
func (f *Fencer) findOccupants(ctx context.Context, snap *cluster.Snapshot, fences []*Store) {
	if f.Hook == "" {
		return
	}

	// A store of the plan that sends heartbeats again is an obstacle like any other.
	var fenced []cluster.StoreID

	for _, one := range f.all {
		if one.stopsAlive || !snap.Store(one.StoreID).Live(snap.ReadAt) {
			fenced = append(fenced, one.StoreID)
		}
	}

	for _, one := range fences {
		one.occupants = f.Occupants(ctx, snap, &one.source, fenced)
	}
}

// checkMajority checks that every Region keeps its majority without all that fencing stops: the stores
// that may vote, and every store on a machine that the hook switches off. Fencing can be undone, so an
// inconclusive result is a warning. It returns nil if fencing stops nothing that may vote.
func (f *Fencer) checkMajority(ctx context.Context, snap *cluster.Snapshot, fences []*Store) []finding.Finding {
	var stopped, back []cluster.StoreID
	var next advice.Advice

	for _, one := range fences {
		switch _, returned := f.Returned[one.StoreID]; {
		case returned: // PD's count of its Regions can be 0 for minutes after a change of its leader
			back = append(back, one.StoreID)

		case one.needsHook:
			stopped = append(stopped, one.occupants.Stores...)
			next = advice.New("%s may still be voting in these Regions: start the stores of their other replicas, "+
				"or repair the network of %[1]s. If you know that it is down, power it off manually; "+
				"to see how to recover: %v", one.Instance.ManageHost, one.Command(advice.ForceRemove).With(advice.DryRun))

		case !one.canVote():
			continue

		case one.stopsAlive, one.proc.DiskHangs, one.proc.DiskTimedOut:
			next = advice.New("check the disk of store %d: these Regions need it", one.StoreID)

		default:
			next = one.AdviseReconnecting()
		}

		stopped = append(stopped, one.StoreID)
	}

	if stopped == nil {
		return nil
	}

	next = next.Or(advice.New("migrate these Regions first: %v", advice.CheckScaleIn(f.Cluster.Request.ClusterArgs, back...)))

	slices.Sort(stopped)
	findings := f.Losses(ctx, snap, slices.Compact(stopped), cluster.EvaluateSuddenLoss).Findings(next)

	for i := range findings {
		// Stores of unknown health may have failed, and the stop would then cause an outage.
		if findings[i].Result == finding.Inconclusive && back == nil && !cluster.LossReason(findings[i].Variant).IsUnverified() {
			findings[i].Result = finding.Warning
		}
	}

	return findings
}

// recheckMajority runs checkMajority on a new snapshot, immediately before stores are stopped, and
// returns the findings that forbid it. It refreshes the occupants of the machines in hooked first.
func (f *Fencer) recheckMajority(ctx context.Context, fences, hooked []*Store) []finding.Finding {
	snap, err := f.Cluster.Request.PD.Snapshot(ctx)
	if err == nil {
		snap, err = f.ProbeWrites(ctx, snap)
	}

	if err == nil && hooked != nil {
		err = snap.Unread[cluster.FieldHealth] // needed to find the PD members on the machines
	}

	if err != nil {
		return []finding.Finding{{
			Name:        "majority",
			Result:      finding.Inconclusive,
			Summary:     "could not read the cluster from PD before the change",
			Evidence:    []string{err.Error()},
			Remediation: advice.Text("run the command again when PD responds"),
		}}
	}

	f.findOccupants(ctx, snap, hooked)

	return lists.Where(f.RejectNewWarnings(f.checkMajority(ctx, snap, fences)), func(found finding.Finding) bool {
		return found.Result == finding.Problem || found.Result == finding.Inconclusive
	})
}
