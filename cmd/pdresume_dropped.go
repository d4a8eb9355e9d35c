package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/finding"
	"ebb/internal/session"
)

const riskDroppedStores = "dropped-stores"

var errNotDropped = errors.New("not a store that PD has and the topology has dropped")

// droppedStores returns the stores that PD can move Regions onto after a restore, although the
// topology no longer has them or tiup has marked them as scaled in. It returns nil without a topology.
func droppedStores(t *session.Session, snap *cluster.Snapshot) (dropped []*cluster.Store) {
	if t.Topology == nil {
		return nil
	}

	for _, n := range t.Match(snap).All() {
		if !n.Store.Gone() && !n.Store.PhysicallyDestroyed && (n.Instance == nil || n.Instance.Offline) {
			dropped = append(dropped, n.Store)
		}
	}

	return dropped
}

// offlineIDs returns the stores of --offline.
func (o *pdResumeOptions) offlineIDs() (ids []cluster.StoreID) {
	for _, id := range o.offline {
		ids = append(ids, cluster.StoreID(id))
	}

	return ids
}

// checkOffline rejects a store in --offline that the topology has not dropped: it would leave without
// the preflight checks of a scale-in. A store that an earlier run has set Offline is accepted.
func (o *pdResumeOptions) checkOffline(t *session.Session, snap *cluster.Snapshot) error {
	dropped := cluster.StoreIDs(droppedStores(t, snap))

	for _, id := range o.offlineIDs() {
		if s := snap.Store(id); s == nil || s.State == cluster.Up && !slices.Contains(dropped, id) {
			return failure.InvalidInput.Wrap(fmt.Errorf("--offline: store %d: %w", id, errNotDropped),
				"name the cluster or its topology, and list these stores: ebb pd resume "+t.Flags+" --dry-run")
		}
	}

	return nil
}

// planDropped adds a finding for each dropped store, and a step for each one that is set Offline. It
// returns the stores of these steps. leaving are the stores that were Offline in the backup, and
// regionsBack reports whether PD knows all Regions and their leaders.
func (o *pdResumeOptions) planDropped(
	plan *change.Plan, t *session.Session, dropped []*cluster.Store, leaving []cluster.StoreID, regionsBack bool,
) (planned []cluster.StoreID) {
	if t.Topology == nil {
		plan.Findings = append(plan.Findings, finding.Finding{
			Name:    riskDroppedStores,
			Result:  finding.Warning,
			Summary: "without a topology, ebb cannot tell whether a store was removed after the backup",
			Next:    advice.New("check that every store still belongs to the cluster: %v", advice.Display.On(t.Flags)),
			Variant: "no-topology",
		})
	}

	for _, s := range dropped {
		found := finding.Finding{
			Name:    riskDroppedStores,
			Result:  finding.Warning,
			Stores:  []cluster.StoreID{s.ID},
			Summary: fmt.Sprintf("PD has %s, but the topology does not, or marks it as scaled in", s),
		}

		// With the risk accepted, PD schedules even if it refuses to set a leaving store Offline again.
		decided := slices.Contains(o.offlineIDs(), s.ID) ||
			slices.Contains(leaving, s.ID) && !slices.Contains(o.risks, riskDroppedStores)

		switch {
		case decided && regionsBack:
			found.Summary += "; it will be set Offline"
			found.Variant = "set-offline"
			planned = append(planned, s.ID)

			plan.Add(change.Step{
				Kind:    decommission.StepDeleteStore,
				StoreID: s.ID,
				Text:    fmt.Sprintf("set %s Offline", s),
				Do:      func(ctx context.Context) (string, error) { return "", t.PD.DeleteStore(ctx, s.ID) },
			})

		case decided: // PD would make it Tombstone with the Regions that it does not know
			o.refuseDropped(&found, advice.Text("start the missing stores, and run the same command again"))
			found.Evidence = append(found.Evidence, "it cannot be set Offline before PD knows all Regions")

		default:
			o.refuseDropped(&found, advice.OneOf(
				advice.New("if it was removed after the backup: %v",
					advice.PDResume.On(t.Flags).With(advice.Offline(cluster.StoreIDs(dropped)...))),
				advice.Text("if it belongs to the cluster, add it to the topology")))
		}

		plan.Findings = append(plan.Findings, found)
	}

	return planned
}

// refuseDropped turns the finding about a dropped store into a refusal that --accept-risk overrides.
func (o *pdResumeOptions) refuseDropped(found *finding.Finding, next advice.Advice) {
	found.Result, found.Next = finding.Problem, next
	found.Evidence = []string{"PD would move Regions onto the store whenever its process runs"}
	found.Risk, found.Accepted = riskDroppedStores, slices.Contains(o.risks, riskDroppedStores)
}
