package drain

import (
	"context"
	"slices"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// jobRefreshInterval is the time between two reads of the jobs by a command that only watches.
const jobRefreshInterval = 30 * time.Second

// listQueued names the stores that have not started yet. A command that only watches has none of its
// own, and lists those of the jobs that the leaving stores belong to.
func (m *Monitor) listQueued(ctx context.Context, p *reconcile.Pass, latest *cluster.Snapshot) []string {
	if own := p.Unfinished().In(job.Pending); len(own) > 0 || m.Operation != "" {
		return lists.Map(own, reconcile.Store.String)
	}

	if at := p.Session.Env.Now(); at.Sub(m.jobsReadAt) >= jobRefreshInterval {
		m.jobsReadAt = at

		storage := job.Storage{Keys: p.Session.State, ClusterID: p.Session.Snap.ClusterID()}

		// The queue is only displayed, so after an error the previous one is good enough.
		if records, err := storage.List(ctx); err == nil {
			m.jobs = records.All
		}
	}

	return m.listQueuedInJobs(latest)
}

// listQueuedInJobs names the stores that will start in the jobs of the leaving stores.
func (m *Monitor) listQueuedInJobs(latest *cluster.Snapshot) []string {
	isLeaving := func(s job.StoreSpec) bool {
		return !s.IsCancelled() && m.watch.Has(s.ID) && latest.Store(s.ID) != nil && latest.Store(s.ID).Leaving()
	}

	var queued []string

	for _, j := range m.jobs {
		if j.Spec.QueueStopper() != nil || !slices.ContainsFunc(j.Spec.Stores, isLeaving) {
			continue
		}

		for _, s := range j.Spec.Stores {
			if store := latest.Store(s.ID); !s.IsCancelled() && store != nil && store.State == cluster.Up {
				queued = lists.AppendNew(queued, store.String())
			}
		}
	}

	return queued
}
