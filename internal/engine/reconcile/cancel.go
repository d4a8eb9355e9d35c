package reconcile

import (
	"cmp"
	"context"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// This file stores cancellations and conflicts. A cancellation is a decision, made with ebb cancel-offline.
// A conflict is a store that had started to leave and is Up again without one. Both withdraw the approval of the
// store: in its jobs, and in a record that outlives them.

// conflict is a store that another tool has set Up again.
type conflict struct {
	job   *job.Job
	entry job.StoreSpec // with Cancelled set
}

func (c conflict) record() job.CancelledStore {
	return job.CancelledStore{Store: c.entry, Cancellation: *c.entry.Cancelled, Commands: []job.Command{c.job.Command()}}
}

// addConflicts marks the stores with a conflict as cancelled, until saveConflicts stores that.
func (j *Jobs) addConflicts() {
	for _, one := range j.All {
		for i := range one.Spec.Stores {
			s := &one.Spec.Stores[i]
			if !j.HasConflict(one, s) {
				continue
			}

			s.Cancelled = &job.Cancellation{Time: one.Status.Stores[s.Key()].Since, StopsQueue: true}
			found, earlier := conflict{one, *s}, j.Cancelled.Of(*s)
			merged := earlier.Merge(found.record())

			s.Cancelled = &job.Cancellation{Actor: merged.Actor, Time: merged.Time, StopsQueue: true}
			j.conflicts = append(j.conflicts, found)
			j.Cancelled = append(lists.Without(j.Cancelled, func(c *job.CancelledStore) bool { return c == earlier }), merged)
		}
	}
}

// saveConflicts stores the conflicts. They can only be observed while the store is Up, so a later scale-in would
// otherwise revive the approval of the earlier one.
func (j *Jobs) saveConflicts(ctx context.Context, storage job.Storage) error {
	for _, c := range j.conflicts {
		if err := storage.RecordCancellation(ctx, c.record()); err != nil {
			return err
		}

		err := storage.Update(ctx, c.job.ID, func(stored *job.Job) {
			entry := stored.Spec.Store(c.entry.ID, c.entry.Node)
			if entry == nil || entry.Cancelled != nil {
				return
			}

			// Another status is from a new approval, which has lifted the cancellation.
			if status := stored.Status.Stores[entry.Key()]; status.Phase.HasReached(job.Offline) && status.Since.Equal(c.entry.Cancelled.Time) {
				entry.Cancelled = c.job.Spec.Store(c.entry.ID, c.entry.Node).Cancelled
			}
		})
		if err != nil && !isJobLost(err) {
			return err
		}
	}

	j.conflicts = nil

	return nil
}

// supersedeCancellations records that a confirmed spec includes stores that had been cancelled.
func (q *JobRequest) supersedeCancellations(ctx context.Context, storage job.Storage, confirmed job.Spec) error {
	for _, s := range confirmed.Stores {
		if seen := q.Jobs.Cancelled.Of(s); seen != nil && (!seen.IsSuperseded || slices.Contains(seen.Commands, q.Command)) {
			if err := storage.Supersede(ctx, seen, q.Command); err != nil {
				return err
			}
		}
	}

	return nil
}

// adoptNewCancellations takes the stores out of a stored job that were cancelled after its plan was made. Such a
// cancellation may not have seen the job, and the approval has not seen the cancellation.
func (q *JobRequest) adoptNewCancellations(ctx context.Context, storage job.Storage, id string, confirmed job.Spec) error {
	records, err := storage.Cancellations(ctx)
	if err != nil {
		return err
	}

	for _, s := range confirmed.Stores {
		c, seen := records.Of(s), q.Jobs.Cancelled.Of(s)
		if c == nil || c.Actor == "" || c.IsSuperseded { // no decision is in force
			continue
		}

		if seen != nil && seen.Time.Equal(c.Time) { // the plan was made after it
			continue
		}

		err := storage.Update(ctx, id, func(stored *job.Job) {
			if entry := stored.Spec.Store(s.ID, s.Node); entry != nil {
				entry.Cancelled = cmp.Or(entry.Cancelled, &c.Cancellation)
			}
		})
		if err != nil {
			return err
		}

		c.Commands = []job.Command{q.Command}

		if err := storage.RecordCancellation(ctx, *c); err != nil {
			return err
		}
	}

	return nil
}

// Having returns the jobs that list a node, finished or not, the oldest first.
func (j *Jobs) Having(n topology.Node) []*job.Job {
	return lists.Where(j.All, func(one *job.Job) bool { return EntryOf(&one.Spec, n) != nil })
}

// RecordCancellation stores the decision to cancel a store. No command that was approved for the store can start
// or delete it afterwards by being repeated.
func (j *Jobs) RecordCancellation(ctx context.Context, sess *session.Session, s Store) error {
	record := job.CancelledStore{Store: s.Spec(job.Pending), Cancellation: job.Cancellation{Actor: sess.Env.Actor, Time: sess.Now().UTC()}}
	for _, one := range j.Having(s.Node) {
		record.Commands = lists.AppendNew(record.Commands, one.Command())
	}

	// PD can have dropped the store, or the command has no topology. A later command can know either name.
	for _, one := range slices.Backward(j.Having(s.Node)) {
		entry := EntryOf(&one.Spec, s.Node)
		record.Store.ID, record.Store.Node = cmp.Or(record.Store.ID, entry.ID), cmp.Or(record.Store.Node, entry.Node)
	}

	return storageOf(sess).RecordCancellation(ctx, record)
}

// Cancel takes a node out of a job. With stopsQueue, no queued store of the job starts any more.
func Cancel(ctx context.Context, sess *session.Session, id string, n topology.Node, stopsQueue bool) error {
	return storageOf(sess).Update(ctx, id, func(stored *job.Job) {
		if entry := EntryOf(&stored.Spec, n); entry != nil {
			entry.Cancelled = cmp.Or(entry.Cancelled, &job.Cancellation{Actor: sess.Env.Actor, Time: sess.Now().UTC()})
			entry.Cancelled.StopsQueue = entry.Cancelled.StopsQueue || stopsQueue
		}
	})
}
