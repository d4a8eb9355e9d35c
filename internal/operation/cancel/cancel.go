// Package cancel implements cancel-offline, which sets leaving stores Up again and takes them out of their jobs.
package cancel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/progress"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/sampling"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// canceller is one run of cancel-offline.
type canceller struct {
	jobs *reconcile.Jobs
	// unstored is why a job may not learn of the cancellation; nil if all will.
	unstored error
	// edited has the jobs that a store was taken out of, by the name of the store.
	edited map[string][]string
}

// Run records the cancellation of the named stores, takes them out of their jobs, sets them Up, and restores what
// their scale-in has changed. A Tombstone store can only be taken out of its jobs, which keeps its data; the error is
// then of the kind failure.Partial. If the cancellation cannot be stored, Run still sets the stores Up, and fails.
func Run(ctx context.Context, r *reconcile.Reconciler, names []string) error {
	c := &canceller{edited: make(map[string][]string)}

	if c.jobs, c.unstored = reconcile.LoadJobs(ctx, r.Session()); c.unstored != nil {
		c.jobs = new(reconcile.Jobs)
	}

	jobs := c.jobs

	nodes, err := r.Session().FindNodes(names)
	if err != nil {
		return err
	}

	isTooLate := func(n topology.Node) bool {
		isForceRemoved := n.Store != nil && n.Store.PhysicallyDestroyed
		return n.Store.Gone() && !isForceRemoved && len(jobs.Containing(n)) > 0
	}

	// This reports a node without a store, unless a job has it.
	if _, err := r.Session().FindStores(session.NodeNames(lists.Without(nodes, isTooLate))); err != nil {
		return err
	}

	err = r.Run(ctx, reconcile.Operation{
		Name:   change.OpCancelOffline,
		Target: job.Up,
		Propose: func(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
			return c.propose(ctx, p, p.Stores.Except(func(s reconcile.Store) bool { return isTooLate(s.Node) }))
		},
	}, nodes)

	if err != nil && len(c.edited) > 0 && c.unstored == nil {
		r.Session().Env.Notef("the cancellation is stored: no job will start or delete these stores")
	}

	if err == nil && c.unstored != nil {
		return c.unstoredError(r)
	}

	if late := lists.Where(nodes, isTooLate); err == nil && len(late) > 0 {
		return tooLateError(ctx, r.Session(), late)
	}

	return err
}

// tooLateError reports the stores that could only be taken out of their jobs. It reads the host records again,
// because a teardown can have started while the plan was shown.
func tooLateError(ctx context.Context, sess *session.Session, late []topology.Node) error {
	hosts, err := state.ReadHosts(ctx, sess.State)
	mayHaveStarted := func(n topology.Node) bool {
		if n.Store == nil { // the start of its teardown is not recorded
			return true
		}

		record := hosts.Of(n.Store.ID)

		return record.Clean || record.StartedOn != ""
	}

	result := "ebb cancelled only the deletion of its data"
	if err != nil || slices.ContainsFunc(late, mayHaveStarted) {
		result = "ebb cancelled the rest of its teardown, but its data may already be deleted"
	}

	names := humanize.AbbreviateList(lists.Map(late, func(n topology.Node) string { return n.Name() }))

	return failure.Partial.Wrap(
		fmt.Errorf("%s was already removed and cannot be set Up again; %s", names, result),
		"to reuse the host: ebb prune, then tiup cluster scale-out")
}

// unstoredError names the jobs that may continue.
func (c *canceller) unstoredError(r *reconcile.Reconciler) error {
	var ids []string

	for _, s := range r.Stores() {
		ids = lists.AppendNew(ids, lists.Map(c.jobs.Containing(s.Node), func(j *job.Job) string { return "job " + j.ID })...)
	}

	stores := humanize.AbbreviateList(lists.Map(r.Stores(), reconcile.Store.String))
	err := fmt.Errorf("the cancellation was not stored, so %s may still scale in and delete %s: %w",
		cmp.Or(strings.Join(ids, " and "), "a job that ebb cannot see"), stores, c.unstored)

	hint := "stop the process that runs the job, or run the same command again when PD works"
	if r.Session().State.LocalReason() != nil {
		hint = "run the same command as the user and on the machine that started the scale-in"
	}

	if r.HasChanged() {
		return failure.Partial.Wrap(err, hint)
	}

	return failure.Inconclusive.Wrap(err, hint)
}

// recordCancellation stores the decision, also in the jobs. It precedes the wait for the lock, which can fail while a job
// continues. Its own failure does not keep a store Offline.
func (c *canceller) recordCancellation(ctx context.Context, p *reconcile.Pass) {
	sess := p.Session
	awaitsResume := sess.IsAwaitingResume(ctx, sess.Snap)

	for _, s := range p.Stores {
		hasJob := len(c.jobs.Having(s.Node)) > 0
		if hasJob || !s.IsUp() || awaitsResume { // otherwise there is nothing to cancel
			c.unstored = cmp.Or(c.unstored, c.jobs.RecordCancellation(ctx, sess, s))
		}

		for _, j := range c.jobs.Containing(s.Node) {
			_ = c.editJob(ctx, sess, j, s) // the step of the plan tries again
		}

		if !hasJob { // a local file reaches only the jobs of this machine
			c.unstored = cmp.Or(c.unstored, sess.State.LocalReason())
		}
	}
}

// editJob takes a store out of a job.
func (c *canceller) editJob(ctx context.Context, sess *session.Session, j *job.Job, s reconcile.Store) error {
	err := reconcile.Cancel(ctx, sess, j.ID, s.Node, hasStarted(j, s))
	if err == nil {
		c.edited[s.String()] = lists.AppendNew(c.edited[s.String()], j.ID)
	}

	return err
}

func hasStarted(j *job.Job, s reconcile.Store) bool {
	return !s.IsUp() || j.Status.Stores[reconcile.EntryOf(&j.Spec, s.Node).Key()].Phase.HasReached(job.Offline)
}

// propose returns the plan that takes all stores of a pass out of their jobs, and sets the returning ones Up.
func (c *canceller) propose(ctx context.Context, p *reconcile.Pass, returning reconcile.Stores) (*reconcile.Confirmation, error) {
	sess, ids := p.Session, returning.IDs()

	undoRecords, undoErr := sess.UndoRecords(ctx)
	if undoErr != nil && c.unstored == nil { // the next attempt is likely to work
		return nil, undoErr
	}

	if undoErr == nil {
		reportWhoStarted(sess, undoRecords, lists.Where(ids, func(id cluster.StoreID) bool { return sess.Snap.Store(id).Leaving() }))
	}

	plan := c.plan(ctx, p, c.jobs, returning.Nodes(), undoRecords)

	question := fmt.Sprintf("Set %s Up again?", cluster.StoresText(ids))
	if !slices.ContainsFunc(returning, func(s reconcile.Store) bool { return !s.IsUp() }) {
		question = "Cancel the scale-in?"
	}

	confirmed := *plan
	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return c.recheck(ctx, p, returning, &confirmed) }

	confirmation := reconcile.NewConfirmation(plan, question)
	confirmation.OnApproved = func(ctx context.Context) error {
		c.recordCancellation(ctx, p)
		return ctx.Err()
	}
	confirmation.Change.Verify = func(ctx context.Context) error {
		p.Advance(job.Up, p.Stores)
		sampling.SampleStores(&sess.Env, string(progress.PhaseCameBack), sess.Snap, ids)

		isComplete := c.unstored == nil && sess.Snap.Unread[cluster.FieldEvictLeader] == nil
		if plan.PendingSteps() == 0 || !isComplete {
			return nil // the same command can still need the undo records
		}

		return deleteRecords(ctx, sess, ids)
	}

	return confirmation, nil
}

func (c *canceller) plan(
	ctx context.Context, p *reconcile.Pass, jobs *reconcile.Jobs, returning []topology.Node, undoRecords state.UndoRecords,
) *change.Plan {
	sess := p.Session

	req := evidence.NewRequest(ctx, sess, returning)
	if err := checkUnmarkable(sess, &req); err != nil {
		p.WarnOnce(fmt.Sprintf("%v: the offline mark stays in the topology; run the same command again to remove it", err))
		req.Topology = ""
	}

	plan := buildPlan(sess.Snap, diagnose.EarlyTombstones(ctx, sess.PD, sess.Snap), req, undoRecords)
	plan.View.Title = "cancel the deletion of the data"
	c.planJobEdits(plan, p, jobs)
	planUnthrottle(ctx, plan, p, session.StoreIDs(returning))

	if sess.IsAwaitingResume(ctx, sess.Snap) {
		plan.SetFollowUp("ebb pd resume will not set " + cluster.StoresText(session.StoreIDs(returning)) + " Offline again.")
	}

	return plan
}

// recheck returns the plan that cancels the scale-in now. confirmed is the plan that was shown.
func (c *canceller) recheck(ctx context.Context, p *reconcile.Pass, returning reconcile.Stores, confirmed *change.Plan) (*change.Plan, error) {
	fresh, err := c.replan(ctx, p, returning)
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

// replan plans again on a new snapshot: a scale-in that held the lock may have run further steps.
func (c *canceller) replan(ctx context.Context, p *reconcile.Pass, returning reconcile.Stores) (*change.Plan, error) {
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

	undoRecords, err := sess.UndoRecords(ctx)
	if err != nil {
		return nil, err
	}

	nodes, err := sess.FindStores(session.NodeNames(returning.Nodes()))
	if err != nil {
		return nil, err
	}

	return c.plan(ctx, p, jobs, nodes, undoRecords), nil
}

// planUnthrottle adds a step that ends the pause, the window, the rate cap and the cordon of stores, if they have any.
func planUnthrottle(ctx context.Context, plan *change.Plan, p *reconcile.Pass, ids []cluster.StoreID) {
	record, _ := limits.ReadRecord(ctx, p.Session.State, p.Session.Now()) // a cancellation also works without etcd
	isTheirs := func(w limits.Written) bool { return w.IsLowered() && slices.Contains(ids, w.Store) }
	hasSettings := func(id cluster.StoreID) bool { return record.Settings[id] != limits.Settings{} }

	hasLimits := slices.ContainsFunc(record.Written, isTheirs) || slices.ContainsFunc(ids, hasSettings)
	if !hasLimits && !slices.ContainsFunc(ids, record.IsCordonedFor) {
		return
	}

	plan.Add(change.Step{
		Kind: change.StepSetThrottle,
		Text: "restore the store limits that ebb lowered on " + cluster.StoresText(ids),
		Do: func(ctx context.Context) (string, error) {
			return "", p.LimitController().Edit(ctx, func(r *limits.Record) { r.Withdraw(ids) })
		},
	})
}

// planJobEdits puts the steps that edit jobs first, so that no job takes a store offline again.
func (c *canceller) planJobEdits(plan *change.Plan, p *reconcile.Pass, jobs *reconcile.Jobs) {
	var steps []change.Step

	for _, s := range p.Stores {
		for _, j := range jobs.Having(s.Node) {
			if !slices.Contains(jobs.Containing(s.Node), j) && !slices.Contains(c.edited[s.String()], j.ID) {
				continue
			}

			text := fmt.Sprintf("remove %s from job %s of %s", s, j.ID, j.Actor)

			hasQueue := slices.ContainsFunc(jobs.Remaining(j), func(other job.StoreSpec) bool {
				return jobs.Phase(j, &other) == job.Pending && len(p.Stores.WithID(other.ID)) == 0
			})

			if hasQueue && hasStarted(j, s) {
				text += "; its queued stores will not start"
			}

			steps = append(steps, change.Step{
				Kind:    change.StepCancelInJob,
				StoreID: s.ID,
				Node:    reconcile.EntryOf(&j.Spec, s.Node).Node,
				Text:    text,
				Do: func(ctx context.Context) (string, error) {
					if !slices.Contains(c.edited[s.String()], j.ID) { // the job can be newer than the record
						c.unstored = cmp.Or(c.unstored, jobs.RecordCancellation(ctx, p.Session, s))
					}

					if err := c.editJob(ctx, p.Session, j, s); err != nil {
						c.unstored = cmp.Or(c.unstored, err)
						return "", &change.SkipError{Reason: err.Error()} // the next steps still set the stores Up
					}

					return "", nil
				},
			})
		}

		if s.HasLeft() && len(jobs.Containing(s.Node)) > 0 {
			plan.Findings = append(plan.Findings, finding.Finding{
				Name:    "store-state",
				Result:  finding.Warning,
				Stores:  []cluster.StoreID{s.ID},
				Summary: s.String() + " was already removed and cannot be set Up again; any data that is still on its host will stay there",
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
func reportWhoStarted(sess *session.Session, undoRecords state.UndoRecords, ids []cluster.StoreID) {
	env := &sess.Env
	date := func(id cluster.StoreID) string {
		return undoRecords[id].Since.In(env.Now().Location()).Format("2006-01-02 15:04")
	}

	for _, group := range lists.Groups(ids, func(id cluster.StoreID) string { return undoRecords[id].Actor + " " + date(id) }) {
		stores := cluster.StoresText(group)

		if undo, ok := undoRecords[group[0]]; ok {
			env.Notef("%s started the scale-in of %s %s ago (%s)", undo.Actor, stores, humanize.Age(sess.Now().Sub(undo.Since)), date(group[0]))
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
