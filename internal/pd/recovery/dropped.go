package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

var errNotDropped = errors.New("the store must be in PD, and removed from the topology")

// droppedNodes returns the nodes that PD can move Regions onto after a restore, although the
// topology no longer has them or tiup has marked them as scaled in. It returns nil without a topology.
func droppedNodes(sess *session.Session, snap *cluster.Snapshot) []topology.Node {
	if sess.Topology == nil {
		return nil
	}

	return lists.Where(sess.Match(snap).All(), func(n topology.Node) bool {
		return !n.Store.Gone() && !n.Store.PhysicallyDestroyed && (n.Instance == nil || n.Instance.Offline)
	})
}

// droppedSet has the dropped stores that are not leaving.
type droppedSet struct {
	stores []*cluster.Store
	// cancelled are those that only keep an offline mark, because cancel-offline ran without the topology.
	cancelled []cluster.StoreID
}

func newDroppedSet(nodes []topology.Node, cancelled map[cluster.StoreID]*job.Protection) (d droppedSet) {
	for _, n := range nodes {
		if n.Store.Leaving() {
			continue
		}

		d.stores = append(d.stores, n.Store)

		if n.Instance != nil && cancelled[n.Store.ID] != nil {
			d.cancelled = append(d.cancelled, n.Store.ID)
		}
	}

	return d
}

// advise returns how to make PD and the topology agree on a store.
func (d droppedSet) advise(sess *session.Session, id cluster.StoreID) advice.Advice {
	if slices.Contains(d.cancelled, id) {
		return advice.New("its scale-in was cancelled, so remove the mark: %v", advice.CancelOffline.On(sess.ClusterArgs, d.cancelled...))
	}

	undecided := lists.Without(cluster.StoreIDs(d.stores), func(id cluster.StoreID) bool { return slices.Contains(d.cancelled, id) })

	return advice.OneOf(
		advice.New("if it was removed after the backup: %v", advice.PDResume.On(sess.ClusterArgs).With(advice.Offline(undecided...))),
		advice.Text("if it belongs to the cluster, add it to the topology"))
}

// checkOffline rejects a store in ResumeOptions.Offline that the topology has not dropped: it would leave
// without the preflight checks of a scale-in. A store that an earlier run has set Offline is accepted.
func (r *resumer) checkOffline(sess *session.Session, snap *cluster.Snapshot) error {
	dropped := session.StoreIDs(droppedNodes(sess, snap))

	for _, id := range r.opts.Offline {
		if s := snap.Store(id); s == nil || s.State == cluster.Up && !slices.Contains(dropped, id) {
			return failure.InvalidInput.Wrap(fmt.Errorf("%s: store %d: %w", advice.FlagOffline, id, errNotDropped),
				"specify the cluster or its topology; to list such stores: %v",
				advice.PDResume.On(sess.ClusterArgs).With(advice.DryRun))
		}
	}

	return nil
}

// planDropped adds a finding for each dropped store, and a step for each one that is set Offline. It
// returns the stores of these steps. leaving are the stores that were Offline in the backup, and
// hasAllRegions reports whether PD knows all Regions and their leaders.
func (r *resumer) planDropped(
	plan *change.Plan, sess *session.Session, dropped droppedSet, leaving []cluster.StoreID, hasAllRegions bool,
) (planned []cluster.StoreID) {
	if sess.Topology == nil {
		plan.Findings = append(plan.Findings, finding.Finding{
			Name:        riskDroppedStores,
			Result:      finding.Warning,
			Summary:     "without a topology, ebb cannot check whether a store was removed after the backup",
			Remediation: advice.New("check that every store still belongs to the cluster: %v", advice.Display.On(sess.ClusterArgs)),
			Variant:     "no-topology",
		})
	}

	for _, s := range dropped.stores {
		found := finding.Finding{
			Name:    riskDroppedStores,
			Result:  finding.Warning,
			Stores:  []cluster.StoreID{s.ID},
			Summary: fmt.Sprintf("PD has %s, but the topology does not, or marks it as scaled in", s),
		}

		// With the risk accepted, PD schedules even if it refuses to set a leaving store Offline again.
		decided := slices.Contains(r.opts.Offline, s.ID) ||
			slices.Contains(leaving, s.ID) && !slices.Contains(r.opts.Risks, riskDroppedStores)

		switch {
		case decided && hasAllRegions:
			found.Summary += "; it will be set Offline"
			found.Variant = "set-offline"
			planned = append(planned, s.ID)

			plan.Add(change.Step{
				Kind:    change.StepSetOffline,
				StoreID: s.ID,
				Text:    fmt.Sprintf("set %s Offline", s),
				Do:      func(ctx context.Context) (string, error) { return "", sess.PD.DeleteStore(ctx, s.ID) },
			})

		case decided: // PD would make the store Tombstone while it has Regions that PD does not know
			r.refuseDropped(&found, advice.Text("start the missing stores, and run the same command again"))
			found.Evidence = append(found.Evidence, "the store cannot be set Offline until all Regions have reported to PD")

		default:
			r.refuseDropped(&found, dropped.advise(sess, s.ID))
		}

		plan.Findings = append(plan.Findings, found)
	}

	return planned
}

// refuseDropped turns the finding about a dropped store into a refusal that riskDroppedStores overrides.
func (r *resumer) refuseDropped(found *finding.Finding, next advice.Advice) {
	found.Result, found.Remediation = finding.Problem, next
	found.Evidence = []string{"PD would move Regions onto the store whenever its process runs"}
	found.Risk, found.Accepted = riskDroppedStores, slices.Contains(r.opts.Risks, riskDroppedStores)
}
