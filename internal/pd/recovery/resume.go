package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/reconcile"
	"ebb/internal/pd/metadata"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state/pdkeys"
	"ebb/internal/x/lists"
	"ebb/operators"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
)

// ResumeOptions are the options of [Resume].
type ResumeOptions struct {
	// Timeout is the longest wait for PD and the stores. The checks then decide on the state at that time.
	Timeout time.Duration
	// Risks are the names of the accepted risks.
	Risks []string
	// Offline are stores to set Offline first. The topology must have dropped them.
	Offline []cluster.StoreID
}

// resumer plans and applies the change of [Resume].
type resumer struct {
	opts ResumeOptions
	// sess has the snapshot of the latest plan.
	sess *session.Session
}

// Resume ends a restore. It waits until all stores send heartbeats and PD knows all Regions, sets the
// stores that were leaving Offline again, and restores the scheduling limits. It does nothing if no
// restore has halted scheduling.
func Resume(ctx context.Context, r *reconcile.Reconciler, opts ResumeOptions) error {
	resumer := &resumer{opts, r.Session()}

	var plan *change.Plan

	err := poll(ctx, r.Env(), r.Env().ProgressOnce, "PD and the stores", opts.Timeout, func() (ready bool, err error) {
		plan, err = resumer.plan(ctx, resumer.sess)

		return err != nil || plan == nil || isClusterBack(plan), err
	})
	if err != nil {
		return err
	}

	if plan == nil {
		r.Env().Resultf("nothing to do: no restore has halted scheduling")
		return nil
	}

	if err := r.ApplyOnce(ctx, nil, reconcile.NewConfirmation(plan, "Resume scheduling?")); err != nil {
		return err
	}

	r.Env().Resultf("scheduling has resumed")

	return nil
}

// plan returns the plan that ends a restore, or nil if no restore has halted scheduling.
func (r *resumer) plan(ctx context.Context, sess *session.Session) (*change.Plan, error) {
	saved, err := sess.PD.Keys().Value(ctx, pdkeys.SchedulingKey)
	if saved == nil {
		return nil, err
	}

	snap, err := sess.PD.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	if err := cmp.Or(snap.Unread[cluster.FieldMembers], snap.Unread[cluster.FieldSchedule]); err != nil {
		return nil, err
	}

	sess = sess.WithSnapshot(ctx, snap)
	r.sess = sess

	if err := r.checkOffline(sess, snap); err != nil {
		return nil, err
	}

	settings, leaving, err := metadata.ParseSavedScheduling(saved, snap.Schedule.HaltScheduling)
	if err != nil {
		return nil, err
	}

	cancelled, err := findCancelled(ctx, sess, snap, leaving)
	if err != nil {
		return nil, err
	}

	leaving = lists.Without(leaving, func(id cluster.StoreID) bool { return cancelled[id] != nil })
	dropped := newDroppedSet(droppedNodes(sess, snap), cancelled)

	findings, hasAllRegions, err := r.checkStores(ctx, sess, snap, dropped.stores)
	if err != nil {
		return nil, err
	}

	plan := change.NewPlan(change.OpPDResume, snap)
	plan.View.Title = "resume scheduling"
	plan.Findings = findings
	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return nil, r.checkUnchanged(ctx, sess, plan) }

	mustLeave := r.planDropped(plan, sess, dropped, leaving, hasAllRegions)

	plan.Findings = append(plan.Findings, warnOfCancellations(ctx, sess, snap, cancelled, leaving)...)

	for _, id := range leaving {
		if slices.Contains(mustLeave, id) {
			continue
		}

		plan.Add(change.Step{
			Kind:    change.StepSetOffline,
			StoreID: id,
			Group:   id.String(),
			Text:    fmt.Sprintf("set store %d Offline again", id),
			Do: func(ctx context.Context) (string, error) {
				// PD would make the store Tombstone while it has Regions that PD does not know.
				if !isClusterBack(plan) {
					why := advice.New("some Regions are still missing; when they are back, run: %v", advice.ScaleIn.On(sess.ClusterArgs, id))

					return "", &change.SkipError{Reason: why}
				}

				return "", sess.PD.DeleteStore(ctx, id)
			},
		})
	}

	plan.Add(change.Step{
		Kind:   change.StepResumeScheduling,
		Always: len(mustLeave) == 0, // otherwise PD would move Regions onto a store that is still Up
		Text:   "restore the scheduling limits",
		Do:     func(ctx context.Context) (string, error) { return "", sess.PD.SetConfig(ctx, settings) },
	})

	// The key is deleted last, so that the next run continues after a failure.
	plan.Add(change.Step{
		Kind: change.StepEndRestore,
		Text: "mark the restore as complete",
		Do: func(ctx context.Context) (string, error) {
			return "", sess.PD.Keys().Write(ctx, pdkeys.SchedulingKey, nil)
		},
	})

	return plan, nil
}

// isClusterBack reports whether a plan has found all stores and Regions.
func isClusterBack(plan *change.Plan) bool {
	isMissing := func(f finding.Finding) bool { return f.Name == riskMissingStores && f.Result != finding.OK }
	return !slices.ContainsFunc(plan.Findings, isMissing)
}

// checkUnchanged plans again, and returns an error if there is a warning or a problem that was not shown.
func (r *resumer) checkUnchanged(ctx context.Context, sess *session.Session, shown *change.Plan) error {
	current, err := r.plan(ctx, sess)
	if err != nil {
		return err
	}

	if current == nil {
		return &change.ClusterChangedError{Command: shown.Command, Changes: []string{"scheduling has already resumed"}}
	}

	for _, f := range current.Findings {
		covers := func(old finding.Finding) bool { return old.Key().Covers(f.Key()) }

		if f.Result != finding.OK && !slices.ContainsFunc(shown.Findings, covers) {
			return &change.ClusterChangedError{Command: shown.Command, Changes: []string{f.Summary}}
		}
	}

	return nil
}

// checkStores returns a problem for each store that is unknown to PD or sends no heartbeats, and for missing
// Regions. If there is none, it returns one OK finding. A dropped store counts only if the operator keeps
// it. hasAllRegions reports whether PD knows all Regions and their leaders.
func (r *resumer) checkStores(
	ctx context.Context, sess *session.Session, snap *cluster.Snapshot, dropped []*cluster.Store,
) (found []finding.Finding, hasAllRegions bool, err error) {
	addProblem := func(variant, summary string, next advice.Advice, stores ...cluster.StoreID) {
		found = append(found, finding.Finding{
			Name:        riskMissingStores,
			Result:      finding.Problem,
			Summary:     summary,
			Evidence:    []string{"PD would replace the missing replicas"},
			Remediation: next,
			Variant:     variant,
			Concerns:    stores,
			Risk:        riskMissingStores,
			Accepted:    slices.Contains(r.opts.Risks, riskMissingStores),
		})
	}

	stats, err := sess.PD.RegionStats(ctx)
	if err == nil {
		err = sess.PD.CheckRegionGaps(ctx)
	}

	if _, isGap := errors.AsType[*pdclient.RegionGapError](err); err != nil && !isGap {
		return nil, false, err
	}

	stats = cmp.Or(stats, new(cluster.RegionStats))
	gap := err != nil || stats.Regions == 0 // unreported Regions can have peers on any store

	for _, s := range snap.Stores {
		if isJoining := s.Unheard() && s.RegionCount == 0; isJoining || s.Gone() || s.Live(snap.ReadAt) {
			continue
		}

		kept := slices.Contains(r.opts.Risks, riskDroppedStores) && !slices.Contains(r.opts.Offline, s.ID)
		if !kept && slices.Contains(cluster.StoreIDs(dropped), s.ID) {
			continue
		}

		next := advice.New("start the store; if it was removed after the backup, remove it again with %v",
			advice.CheckFirst(advice.ForceRemove.On(sess.ClusterArgs, s.ID)))
		if !gap && stats.PeerCount[s.ID] == 0 {
			next = advice.New("the store has no peers, so do not start it: %v", advice.CheckScaleIn(sess.ClusterArgs, s.ID))
		}

		addProblem("silent", fmt.Sprint("no heartbeats from store ", s.ID), next, s.ID)
	}

	for _, n := range sess.UnregisteredNodes(snap) {
		addProblem("unknown-node:"+n.Name(), n.Name()+" is not registered in PD",
			advice.New("%s; %v", sess.RestartAdvice(&n), advice.AfterRegistration(sess.ClusterArgs)))
	}

	for _, g := range operators.RemovedStores(stats, snap.Stores) {
		if g.State == operators.StateUnknown {
			addProblem("unknown-store", fmt.Sprintf("Regions have peers on store %d, which is not registered in PD", g.ID),
				advice.New(`restart the store (one store at a time); %v; if it exits with "duplicated store address", `+
					"PD has an older store at that address: remove the older store with %v", advice.AfterRegistration(sess.ClusterArgs),
					advice.CheckFirst(advice.ForceRemove.On(sess.ClusterArgs).WithNodes("ID"))), g.ID)
		}
	}

	const retry = "start the missing stores, and run the same command again"

	switch {
	case gap:
		addProblem("unreported-regions", "PD has not received heartbeats from all Regions yet", advice.Text(retry))

	case stats.Leaders() < stats.Regions:
		addProblem("no-leader", "some Regions have no leader", advice.Text(retry))

	case len(found) == 0:
		summary := fmt.Sprintf("all stores are back, and all %d Regions have reported to PD", stats.Regions)
		found = append(found, finding.Finding{
			Name:    "stores-back",
			Result:  finding.OK,
			Summary: summary,
		})
	}

	return found, !gap && stats.Leaders() >= stats.Regions, nil
}
