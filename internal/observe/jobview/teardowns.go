package jobview

import (
	"context"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// RunningTeardowns returns the running job that will prune each store. It only replaces the advice to run
// ebb prune, so it returns nil if the jobs cannot be read. It reads nothing unless the snapshot has a store that is
// Offline or Tombstone.
func RunningTeardowns(ctx context.Context, sess *session.Session) map[cluster.StoreID]advice.RunningJob {
	removed := cluster.FilterStores(sess.Snap.Stores, func(s *cluster.Store) bool { return s.Leaving() || s.Gone() })
	if len(removed) == 0 {
		return nil
	}

	commands, err := state.Operations(ctx, sess.State)
	if err != nil {
		return nil
	}

	storage := job.Storage{Keys: sess.State, ClusterID: sess.Snap.ClusterID()}
	running := make(map[cluster.StoreID]advice.RunningJob)

	for _, command := range commands {
		if command.Job == "" || command.Result != state.Running {
			continue
		}

		j, _, err := storage.Get(ctx, command.Job)
		if err != nil {
			continue
		}

		for _, s := range j.Spec.Stores {
			if s.ID != 0 && s.Target == job.Removed && len(j.TeardownBlockers(&s)) == 0 && !j.Status.Stores[s.Key()].Phase.HasReached(job.Removed) {
				running[s.ID] = advice.RunningJob{ID: j.ID, Actor: command.Actor}
			}
		}
	}

	return running
}

// Cancellations returns the cancellations that a recommended removal has to override. It returns nil if they cannot be
// read, because the removal reports them too. It reads nothing while all stores are Up and live: the advice for such
// stores is ebb check, which has the override.
func Cancellations(ctx context.Context, sess *session.Session) (found []advice.Cancellation) {
	mayNeedRemoval := func(s *cluster.Store) bool { return s.State != cluster.Up || !s.Live(sess.Snap.ReadAt) }
	if len(cluster.FilterStores(sess.Snap.Stores, mayNeedRemoval)) == 0 {
		return nil
	}

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil
	}

	for _, p := range jobs.Protections {
		if p.IsCancellation() {
			found = append(found, advice.Cancellation{ID: p.ID, Store: p.Store.ID, Text: p.String()})
		}
	}

	return found
}
