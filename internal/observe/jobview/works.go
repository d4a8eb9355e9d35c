package jobview

import (
	"context"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/observe/probe"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Works returns what the jobs and the cancellations mean for each store of snap. They only select advice, and the
// recommended commands read them again, so Works returns nil if they cannot be read. It also probes the hosts of the
// Tombstone stores in the topology. It reads nothing while all stores are Up and live: the advice for such stores is
// ebb check, which has the override.
func Works(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) advice.Works {
	mayHaveWork := func(s *cluster.Store) bool { return s.State != cluster.Up || !s.Live(snap.ReadAt) }
	if len(cluster.FilterStores(snap.Stores, mayHaveWork)) == 0 {
		return nil
	}

	jobs, err := reconcile.LoadJobsAt(ctx, sess, snap)
	if err != nil {
		return nil
	}

	var commands []state.Operation

	if len(jobs.Unfinished()) > 0 {
		if commands, err = state.Operations(ctx, sess.State); err != nil {
			return nil
		}
	}

	works := newWorks(jobs, commands, snap)

	for _, id := range probe.FindSilentTombstoneHosts(ctx, sess, snap) {
		work := works[id]
		work.IsHostSilent = true
		works[id] = work
	}

	if slices.ContainsFunc(jobs.Protections, job.Protection.IsRebuild) {
		disks, _ := state.ReadDisks(ctx, sess.State) // the advice is then without the old copies

		for id := range disks {
			work := works[id]
			if work.OldCopy = disks.OldCopyOf(snap.ClusterID(), id); work.OldCopy != nil {
				works[id] = work
			}
		}
	}

	return works
}

// newWorks implements [Works]. commands are the entries of the audit log.
func newWorks(jobs *reconcile.Jobs, commands []state.Operation, snap *cluster.Snapshot) advice.Works {
	works := make(advice.Works)

	for _, j := range jobs.All {
		for _, s := range jobs.Remaining(j) {
			if s.ID == 0 || s.Target != job.Removed || len(j.TeardownBlockers(&s)) > 0 {
				continue
			}

			work := advice.Work{Job: j.ID, Prunes: !s.Rebuild, Rebuilds: s.Rebuild}
			if run := state.FindRun(commands, j.ID); run != nil {
				work.RunBy = run.Actor
			}

			if old := snap.Store(s.ID); s.Rebuild && old != nil {
				work.Prerequisite = findPrerequisite(jobs, j, snap)
				work.IsAbandonable = work.RunBy == "" && !old.PhysicallyDestroyed

				if successor := topology.Successor(snap.Stores, old); successor != nil {
					work.NewStoreID = successor.ID
				}
			}

			if works[s.ID].RunBy == "" { // of several jobs, a running one counts, or else the newest
				works[s.ID] = work
			}
		}
	}

	for _, p := range lists.Where(jobs.Protections, job.Protection.IsCancellation) {
		work := works[p.Store.ID]
		work.Cancellations = append(work.Cancellations, advice.Cancellation{ID: p.ID, Text: p.String()})
		works[p.Store.ID] = work
	}

	return works
}
