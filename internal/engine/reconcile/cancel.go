package reconcile

import (
	"context"
	"slices"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/session"
)

// This file stores cancellations and conflicts. A cancellation is a decision, made with ebb cancel-offline.
// A conflict is a store that had started to leave and is Up again without one. Both are a [job.CancelledStore].

// conflict is an entry whose store another tool has set Up again, at some time after since.
type conflict struct {
	entry job.StoreSpec
	since time.Time
}

// addConflicts marks the stores with a conflict as cancelled, until saveConflicts stores that.
func (j *Jobs) addConflicts() {
	for _, one := range j.All {
		for _, s := range one.Spec.Stores {
			if !j.HasConflict(one, &s) {
				continue
			}

			since := one.Status.Stores[s.Key()].Since
			j.conflicts = append(j.conflicts, conflict{s, since})

			record := job.Conflict(s, since)
			record.Hold = j.Cancelled.Of(s).Hold
			j.Cancelled[s.Key()] = record

			for _, other := range j.All {
				j.Cancelled.Apply(&other.Spec)
			}
		}
	}
}

// saveConflicts stores the conflicts. They can only be observed while the store is Up, so a later scale-in would
// otherwise revive the approval of the earlier one.
func (j *Jobs) saveConflicts(ctx context.Context, storage job.Storage) error {
	for _, c := range j.conflicts {
		if err := storage.SaveConflict(ctx, c.entry, c.since); err != nil {
			return err
		}
	}

	return nil
}

// HasStarted reports whether a store has started to leave since its last cancellation.
func (j *Jobs) HasStarted(s Store) bool {
	isConflict := func(c conflict) bool { return c.entry.ID == s.ID }
	wasOffline := func(one *job.Job) bool {
		entry := EntryOf(&one.Spec, s.Node)
		return entry.Cancelled == nil && one.Status.Stores[entry.Key()].Phase.HasReached(job.Offline)
	}

	return !s.IsUp() || slices.ContainsFunc(j.conflicts, isConflict) || slices.ContainsFunc(j.Having(s.Node), wasOffline)
}

// Cancel withdraws every approval of a store, also in the jobs that j does not have. If the store has started,
// the queues of its jobs stop.
func (j *Jobs) Cancel(ctx context.Context, sess *session.Session, s Store) error {
	by := job.Cancellation{Actor: sess.Env.Actor, Time: sess.Now().UTC(), StopsQueue: j.HasStarted(s)}

	for _, store := range j.identitiesOf(s) {
		if err := storageOf(sess).Cancel(ctx, store, by); err != nil {
			return err
		}
	}

	return nil
}

// holdDeletion withdraws every approval to delete the data of stores, until a new decision.
func (j *Jobs) holdDeletion(ctx context.Context, sess *session.Session, stores Stores, reason string) error {
	for _, s := range stores {
		for _, store := range j.identitiesOf(s) {
			if err := storageOf(sess).HoldDeletion(ctx, store, j.Cancelled.Of(store), reason, sess.Now().UTC()); err != nil {
				return err
			}
		}
	}

	return nil
}

// identitiesOf returns the entries under which a store is known. PD can have dropped the store, or the command has
// no topology. The jobs then have the other name.
func (j *Jobs) identitiesOf(s Store) []job.StoreSpec {
	var all job.Spec
	for _, one := range j.Having(s.Node) {
		all.Put(*EntryOf(&one.Spec, s.Node))
	}

	all.Put(s.Spec(job.Pending))

	return all.Stores
}

// isHeld reports whether the deletion of a store is withdrawn, and no job has approved it since.
func (j *Jobs) isHeld(store job.StoreSpec) bool {
	hold := j.Cancelled.Of(store).Hold

	return hold.ID != "" && !slices.ContainsFunc(j.All, func(one *job.Job) bool {
		entry := one.Spec.Store(store.ID, store.Node)
		return entry != nil && entry.LiftsHold == hold.ID
	})
}
