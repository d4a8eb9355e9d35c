package reconcile

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/internal/x/lists"
)

// This file stores protections. A conflict is a store that had started to leave, and is Up again although nobody has
// run ebb cancel-offline. It counts as a cancellation.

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

			record := job.Conflict(&s, since)
			isReplaced := func(p job.Protection) bool { return p.Kind == record.Kind && p.Store.ID == s.ID }
			j.Protections = append(lists.Without(j.Protections, isReplaced), record)

			for _, other := range j.All {
				j.Protections.Apply(&other.Spec)
			}
		}
	}
}

// saveConflicts stores the conflicts. They can only be observed while the store is Up, so a later scale-in would
// otherwise revive the approval of the earlier one.
func (j *Jobs) saveConflicts(ctx context.Context, storage job.Storage) error {
	for _, c := range j.conflicts {
		if err := storage.SaveConflict(ctx, &c.entry, c.since); err != nil {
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
		return !entry.IsCancelled() && one.Status.Stores[entry.Key()].Phase.HasReached(job.Offline)
	}

	return !s.IsUp() || slices.ContainsFunc(j.conflicts, isConflict) || slices.ContainsFunc(j.Having(s.Node), wasOffline)
}

// Cancel withdraws every approval of a store, even one that was stored after jobs was read. If the store has
// started, the queues of its jobs stop.
func (p *Pass) Cancel(ctx context.Context, jobs *Jobs, s Store) error {
	kind := job.KindDequeued
	if jobs.HasStarted(s) {
		kind = job.KindCancelled
	}

	return p.shared.protect(ctx, p.Session, kind, jobs.identify(s, job.Pending))
}

// ProtectRebuild keeps all other jobs away from the node of a store, because a new store will have it.
func (p *Pass) ProtectRebuild(ctx context.Context, s job.StoreSpec) error {
	return p.shared.protect(ctx, p.Session, job.KindRebuild, s)
}

// protectFiles stores the choice of --cleanup=never or --keep-data for the stores of a command, so that it binds all jobs.
func (sh *shared) protectFiles(ctx context.Context, sess *session.Session, stores []job.StoreSpec) error {
	for _, s := range stores {
		var err error

		switch {
		case s.LeaveFiles:
			err = sh.protect(ctx, sess, job.KindLeaveFiles, s)
		case s.KeepData:
			err = sh.protect(ctx, sess, job.KindKeepData, s)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

func (sh *shared) protect(ctx context.Context, sess *session.Session, kind job.ProtectionKind, s job.StoreSpec) error {
	return storageOf(sess).Protect(ctx, job.Protection{
		Kind: kind, Store: s.Ref(), Actor: sh.env.Actor, Time: sess.Now().UTC(), Reason: sh.config.Reason,
	})
}

// identify returns an entry with both the ID and the node of a store. The jobs supply the ID if PD has dropped the
// store, and the node if the command has no topology.
func (j *Jobs) identify(s Store, target job.Phase) job.StoreSpec {
	entry := s.Spec(target)

	for _, one := range slices.Backward(j.Having(s.Node)) {
		known := EntryOf(&one.Spec, s.Node)
		if j.Hosts.Find(known.ID, known.Address).Clean && j.isFinished(one, known) { // the node is a new deployment
			continue
		}

		if s.ID == 0 && !j.Stores[known.ID].Gone() { // a forged job must not pass the node's approval to a live store
			continue
		}

		entry.ID = cmp.Or(entry.ID, known.ID)
		entry.Node = cmp.Or(entry.Node, known.Node)
	}

	return entry
}
