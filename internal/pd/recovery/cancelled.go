package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// findCancelled returns the cancellations of the stores that were leaving in the backup. These stores stay Up.
func findCancelled(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot, leaving []cluster.StoreID,
) (map[cluster.StoreID]*job.Protection, error) {
	records, err := job.Storage{Keys: sess.State, ClusterID: snap.ClusterID()}.List(ctx)
	if err != nil {
		return nil, err
	}

	cancelled := make(map[cluster.StoreID]*job.Protection)

	for _, id := range leaving {
		if c := records.Protections.Of(&job.StoreSpec{ID: id}).Find(job.Protection.IsCancellation); c != nil && !records.IsReapproved(id) {
			cancelled[id] = c
		}
	}

	return cancelled, nil
}

// warnOfCancellations returns a warning for each store that stays Up because it was cancelled, and one for the
// stores whose cancellation the backup would lack: those that are leaving, or are queued in a job.
func warnOfCancellations(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot,
	cancelled map[cluster.StoreID]*job.Protection, leaving []cluster.StoreID,
) (found []finding.Finding) {
	for _, id := range slices.Sorted(maps.Keys(cancelled)) {
		found = append(found, finding.Finding{
			Name:        "cancelled",
			Result:      finding.Warning,
			Stores:      []cluster.StoreID{id},
			Summary:     fmt.Sprintf("store %d was leaving in the backup, but stays Up: %v", id, cancelled[id]),
			Remediation: advice.New("to scale it in again, %v", advice.CheckScaleIn(sess.ClusterArgs, id)),
		})
	}

	pending := slices.Clone(leaving)
	records, _ := job.Storage{Keys: sess.State, ClusterID: snap.ClusterID()}.List(ctx) // without them, the warning names fewer stores

	for _, j := range records.All {
		for _, s := range j.Spec.Stores {
			if !s.IsCancelled() && snap.Store(s.ID) != nil && !j.Status.Stores[s.Key()].Phase.HasReached(s.Target) {
				pending = lists.AppendNew(pending, s.ID)
			}
		}
	}

	if len(pending) == 0 {
		return found
	}

	return append(found, finding.Finding{
		Name:        "lost-cancellations",
		Result:      finding.Warning,
		Summary:     "cancellations that are newer than the backup are lost: the removal of " + cluster.StoresText(pending) + " will continue",
		Remediation: advice.New("if a store was cancelled after the backup, cancel it again first: %v", advice.CancelOffline.On(sess.ClusterArgs).WithNodes("STORE")),
	})
}
