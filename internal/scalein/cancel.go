package scalein

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/job"
	"ebb/internal/lists"
	"ebb/internal/preflight"
	"ebb/internal/progress"
	"ebb/internal/reconcile"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/throttle"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Cancel takes the named stores out of their jobs, sets them Up, and restores what their scale-in has
// changed. A Tombstone store can only be taken out of its jobs, which keeps its data; the error is then of
// the kind failure.Partial.
func Cancel(ctx context.Context, r *reconcile.Reconciler, names []string) error {
	jobs, err := reconcile.LoadJobs(ctx, r.Session())
	if err != nil {
		return err
	}

	nodes, err := r.Session().FindNodes(names)
	if err != nil {
		return err
	}

	isTooLate := func(n topology.Node) bool {
		return n.Store.Gone() && (n.Store == nil || !n.Store.PhysicallyDestroyed) && len(jobs.Containing(n)) > 0
	}

	// This reports a node without a store, unless a job has it.
	if _, err := r.Session().FindStores(session.NodeNames(lists.Without(nodes, isTooLate))); err != nil {
		return err
	}

	err = r.Run(ctx, reconcile.Operation{
		Name:   change.OpCancelOffline,
		Target: job.Up,
		Propose: func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
			return proposeCancel(ctx, p, jobs, p.Stores.Except(func(s reconcile.Store) bool { return isTooLate(s.Node) }))
		},
	}, nodes)

	if late := lists.Where(nodes, isTooLate); err == nil && len(late) > 0 {
		names := humanize.AbbreviateList(lists.Map(late, func(n topology.Node) string { return n.Name() }))

		return failure.Partial.Wrap(
			fmt.Errorf("%s was already removed and cannot be set Up again; ebb cancelled only the deletion of its data", names),
			"to reuse the host: ebb prune, then tiup cluster scale-out")
	}

	return err
}

// proposeCancel returns the plan that takes all stores of a pass out of their jobs, and sets the returning ones Up.
func proposeCancel(ctx context.Context, p *reconcile.Pass, jobs *reconcile.Jobs, returning reconcile.Stores) (*reconcile.Confirmation, error) {
	sess, ids := p.Session, returning.IDs()

	history, err := sess.UndoRecords(ctx)
	if err != nil {
		return nil, err
	}

	reportWhoStarted(&sess.Env, history, lists.Where(ids, func(id cluster.StoreID) bool { return sess.Snap.Store(id).Leaving() }))

	plan := planCancel(ctx, p, jobs, returning.Nodes(), history)

	question := fmt.Sprintf("Set %s Up again?", cluster.StoresText(ids))
	if !slices.ContainsFunc(returning, func(s reconcile.Store) bool { return !s.IsUp() }) {
		question = "Cancel the scale-in?"
	}

	confirmed := *plan
	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return recheckCancel(ctx, p, returning, &confirmed) }

	c := reconcile.NewConfirmation(plan, question)
	c.Change.Verify = func(ctx context.Context) error {
		p.Advance(job.Up, p.Stores)
		sess.Env.SampleStores(string(progress.PhaseCameBack), sess.Snap, ids)

		if plan.PendingSteps() == 0 || sess.Snap.Unread[cluster.FieldEvictLeader] != nil {
			return nil //nolint:nilerr // the same command can still need the undo records
		}

		return deleteRecords(ctx, sess, ids)
	}

	return c, nil
}

func planCancel(
	ctx context.Context, p *reconcile.Pass, jobs *reconcile.Jobs, returning []topology.Node, history state.UndoRecords,
) *change.Plan {
	sess := p.Session

	req := sess.NewRequest(returning)
	if err := checkUnmarkable(sess, &req); err != nil {
		p.WarnOnce(fmt.Sprintf("%v: the offline mark stays in the topology; run the same command again to remove it", err))
		req.Topology = ""
	}

	plan := buildCancelPlan(sess.Snap, diagnose.EarlyTombstones(ctx, sess.PD, sess.Snap), req, history)
	plan.View.Title = "cancel the deletion of the data"
	planJobEdits(plan, p, jobs)
	planUnthrottle(ctx, plan, sess, session.StoreIDs(returning))

	return plan
}

// recheckCancel returns the plan that cancels the scale-in now. confirmed is the plan that was shown.
func recheckCancel(ctx context.Context, p *reconcile.Pass, returning reconcile.Stores, confirmed *change.Plan) (*change.Plan, error) {
	fresh, err := replanCancel(ctx, p, returning)
	if err != nil { // the stores keep losing Regions, so the first plan is better than none
		p.Session.Env.Warnf("%v; run the command again to verify that everything was restored", err)
		return confirmed.Recheck(ctx)
	}

	if fresh.Err() == nil {
		return fresh.WithFindings(nil), nil // a new warning does not keep a store leaving
	}

	if _, err := confirmed.Recheck(ctx); err != nil { // it reports what has changed
		return nil, err
	}

	return nil, &reconcile.StalePlanError{Err: fresh.Err()}
}

// replanCancel plans again on a new snapshot: a scale-in that held the lock may have run further steps.
func replanCancel(ctx context.Context, p *reconcile.Pass, returning reconcile.Stores) (*change.Plan, error) {
	sess := p.Session

	snap, err := sess.PD.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	if sess.Snap = snap; sess.File != nil && sess.File.Reload() == nil {
		sess.ReloadTopology()
	}

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, err
	}

	history, err := sess.UndoRecords(ctx)
	if err != nil {
		return nil, err
	}

	nodes, err := sess.FindStores(session.NodeNames(returning.Nodes()))
	if err != nil {
		return nil, err
	}

	return planCancel(ctx, p, jobs, nodes, history), nil
}

// planUnthrottle adds a step that deletes the pause, the window and the rate cap of stores, if they have any.
func planUnthrottle(ctx context.Context, plan *change.Plan, sess *session.Session, ids []cluster.StoreID) {
	record := sess.Throttles(ctx, sess.Snap)
	isTheirs := func(l throttle.Limit) bool { return slices.Contains(ids, l.Store) }
	hasSettings := func(id cluster.StoreID) bool { return record.Settings[id] != throttle.Settings{} }

	if !slices.ContainsFunc(record.Lowered, isTheirs) && !slices.ContainsFunc(ids, hasSettings) {
		return
	}

	plan.Add(change.Step{
		Kind: change.StepSetThrottle,
		Text: "restore the store limits that ebb lowered on " + cluster.StoresText(ids),
		Do: func(ctx context.Context) (string, error) {
			return "", liftLimits(ctx, sess, ids, func(s *throttle.Settings) { *s = throttle.Settings{} }, isTheirs)
		},
	})
}

// planJobEdits puts the steps that edit jobs first, so that no job takes a store offline again.
func planJobEdits(plan *change.Plan, p *reconcile.Pass, jobs *reconcile.Jobs) {
	var steps []change.Step

	for _, s := range p.Stores {
		for _, j := range jobs.Containing(s.Node) {
			text := fmt.Sprintf("remove %s from job %s of %s", s, j.ID, j.Actor)

			hasQueue := slices.ContainsFunc(jobs.Remaining(j), func(other job.StoreSpec) bool {
				return jobs.Phase(j, &other) == job.Pending && len(p.Stores.WithID(other.ID)) == 0
			})
			if hasQueue && !s.IsUp() {
				text += "; its queued stores will not start"
			}

			steps = append(steps, change.Step{
				Kind:    change.StepCancelInJob,
				StoreID: s.ID,
				Text:    text,
				Do: func(ctx context.Context) (string, error) {
					return "", reconcile.Cancel(ctx, p.Session, j.ID, s.Node, !s.IsUp())
				},
			})
		}

		if s.HasLeft() && len(jobs.Containing(s.Node)) > 0 {
			plan.Findings = append(plan.Findings, finding.Finding{
				Name:    "store-state",
				Result:  finding.Warning,
				Stores:  []cluster.StoreID{s.ID},
				Summary: s.String() + " was already removed and cannot be set Up again; its data will stay on the host",
			})
		}
	}

	plan.Steps = append(steps, plan.Steps...)
}

// deleteRecords deletes ebb's records of the stores whose settings have been restored.
func deleteRecords(ctx context.Context, sess *session.Session, ids []cluster.StoreID) error {
	var errs []error
	for _, id := range ids {
		errs = append(errs, state.Delete(ctx, sess.State, session.UndoPrefix+id.String()), state.DeleteDisk(ctx, sess.State, id))
	}

	return errors.Join(errs...)
}

// reportWhoStarted notes who has started the scale-in of stores, and when: it can be another operator.
// The stores of one person and one minute share a line.
func reportWhoStarted(env *session.Env, history state.UndoRecords, ids []cluster.StoreID) {
	date := func(id cluster.StoreID) string {
		return history[id].Since.In(env.Now().Location()).Format("2006-01-02 15:04")
	}

	for _, group := range lists.Groups(ids, func(id cluster.StoreID) string { return history[id].Actor + " " + date(id) }) {
		stores := cluster.StoresText(group)

		if undo, ok := history[group[0]]; ok {
			env.Notef("%s started the scale-in of %s %s ago (%s)", undo.Actor, stores, humanize.Age(env.Now().Sub(undo.Since)), date(group[0]))
		} else {
			env.Notef("the scale-in of %s was started without ebb", stores)
		}
	}
}

// checkUnmarkable returns why tiup's offline marks cannot be removed from the topology now.
// That is no reason to leave a store Offline.
func checkUnmarkable(sess *session.Session, req *preflight.Request) error {
	var marked []string

	for _, target := range req.Targets {
		if target.Marked {
			marked = append(marked, target.Node)
		}
	}

	if len(marked) == 0 {
		return nil
	}

	if err := sess.File.CheckScaleOut(); err != nil {
		return err
	}

	_, _, err := topology.SetOffline(sess.File.Path, sess.File.Data, marked, false)

	return err
}
