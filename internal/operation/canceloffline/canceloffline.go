// Package canceloffline implements cancel-offline, which sets leaving stores Up again and takes them out of their jobs.
package canceloffline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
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
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// canceller is one run of cancel-offline.
type canceller struct {
	jobs *reconcile.Jobs
	// unstored is why a job may not learn of the cancellation; nil if all will.
	unstored error
	// isStored is set once the approval of a job is withdrawn.
	isStored bool
	// late are the stores that cannot be set Up, as of the latest plan.
	late reconcile.Stores
}

// Run withdraws every approval of the named stores, sets the stores Up, and restores what their scale-in has changed.
// It does as much of that as is still possible. If a store cannot be set Up, or the cancellation cannot be stored,
// the error says so.
func Run(ctx context.Context, r *reconcile.Reconciler, names []string) error {
	c := new(canceller)

	if c.jobs, c.unstored = reconcile.LoadJobs(ctx, r.Session()); c.unstored != nil {
		c.jobs = new(reconcile.Jobs)
	}

	nodes, err := c.find(ctx, r.Session(), names)
	if err != nil {
		return err
	}

	err = r.Run(ctx, reconcile.Operation{Name: change.OpCancelOffline, Target: job.Cancelled, Propose: c.propose}, nodes)

	if err != nil && c.isStored && c.unstored == nil {
		r.Env().Remarkf("the cancellation is stored: no job will start or delete these stores")
	}

	if err != nil {
		return err
	}

	cancelled := r.Stores().Except(func(s reconcile.Store) bool { return len(c.late.WithID(s.ID)) > 0 })

	if returned := cancelled.Except(reconcile.Store.IsUp); len(returned) > 0 {
		r.Env().Resultf("cancelled the scale-in: %s Up again", returned.WithVerb())
	}

	if unstarted := cancelled.Where(reconcile.Store.IsUp); len(unstarted) > 0 && c.unstored == nil {
		r.Env().Resultf("%s Up, and in no job", unstarted.WithVerb())
	}

	if err = c.reportLate(ctx, r); c.unstored != nil {
		return errors.Join(c.unstoredError(r), err)
	}

	return err
}

// find resolves names to nodes. It also finds the stores that only ebb's records still have, so that the command that
// undoes a plan works at any time.
func (c *canceller) find(ctx context.Context, sess *session.Session, names []string) (nodes []topology.Node, err error) {
	for _, name := range names {
		found, unknown := sess.FindNodes([]string{name})
		earlier, _ := c.jobs.FindEarlier(ctx, sess, strings.TrimSpace(name)) // a cancellation also works without etcd

		for _, s := range earlier {
			n := topology.Node{Store: cmp.Or(sess.Snap.Store(s.ID), reconcile.DroppedStore(s))}
			isFound := slices.ContainsFunc(found, func(other topology.Node) bool { return other.Store == nil && other.Name() == s.Node })

			if s.ID != 0 && n.Store.Gone() && !isFound && (errors.Is(unknown, topology.ErrNoSuchNode) || len(c.jobs.Containing(n)) > 0) {
				found = append(found, n)
			}
		}

		if len(found) == 0 {
			err = errors.Join(err, unknown)
		}

		for _, n := range found {
			if !slices.Contains(session.NodeNames(nodes), session.NodeName(n)) {
				nodes = append(nodes, n)
			}
		}
	}

	return nodes, err
}

// adviseReuse returns how the host of a removed store gets a new store.
func adviseReuse(clusterArgs advice.ClusterArgs) advice.Advice {
	return advice.Tiup(clusterArgs,
		advice.Text("to reuse the host, prune the store with -N if it still has files there, and then run tiup cluster scale-out"))
}

// canReturn reports whether PD can set a store Up. s is nil if PD has no record of the store.
func canReturn(s *cluster.Store) bool { return !s.Gone() && !s.PhysicallyDestroyed }

// reportLate returns the error for the stores that cannot be set Up, or nil. It reads the host records again,
// because a teardown can have started while the plan was shown.
func (c *canceller) reportLate(ctx context.Context, r *reconcile.Reconciler) error {
	if len(c.late) == 0 {
		return nil
	}

	hosts, unread := state.ReadHosts(ctx, r.Session().State)

	var errs []error

	for _, s := range c.late {
		text := s.String() + " was already removed and cannot be set Up again"

		switch record := hosts.Of(s.ID); {
		case len(c.jobs.Containing(s.Node)) == 0, c.unstored != nil:
		case unread != nil, r.Session().Snap.Store(s.ID) == nil, record.Clean, record.StartedOn != "":
			text += "; ebb cancelled the rest of its teardown, but its data may already be deleted"
		default:
			text += "; ebb cancelled only the deletion of its data"
		}

		errs = append(errs, errors.New(text))
		r.NoteUnreached(s.Spec(job.Cancelled), errs[len(errs)-1])
	}

	return failure.Partial.Wrap(errors.Join(errs...), "%v", adviseReuse(r.Session().ClusterArgs))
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

	switch {
	case r.Session().State.LocalReason() == nil:
		err = failure.WithHint(err, "stop the process that runs the job, or run the same command again when PD works")
	case pdclient.IsGatewayOff(err):
		err = failure.WithHint(err, "run the same command as the user and on the machine that started the scale-in")
	default:
		err = failure.AddHint(err, "stop the process that runs the job, or run the same command again when the local state file is repaired")
	}

	if r.HasChanged() {
		return failure.Partial.Wrap(err, "")
	}

	return failure.Inconclusive.Wrap(err, "")
}

// recordCancellation stores the decision. It precedes the wait for the lock, which can fail while a job continues.
// Its own failure does not keep a store Offline.
func (c *canceller) recordCancellation(ctx context.Context, p *reconcile.Pass) {
	sess := p.Session
	awaitsResume := sess.IsAwaitingResume(ctx, sess.Snap)
	hasUnreadJobs := c.unstored != nil || len(c.jobs.Invalid) > 0

	for _, s := range p.Stores {
		hasJob := len(c.jobs.Having(s.Node)) > 0
		entry := s.Spec(job.Removed)

		switch {
		case c.jobs.Hosts.Of(s.ID).Clean && c.jobs.IsRemoved(&entry): // every approval has been carried out
		case hasJob, hasUnreadJobs, !s.IsUp(), awaitsResume:
			c.unstored = cmp.Or(c.unstored, p.Cancel(ctx, c.jobs, s))
			c.isStored = c.isStored || len(c.jobs.Containing(s.Node)) > 0
		}

		if !hasJob { // a local file reaches only the jobs of this machine
			c.unstored = cmp.Or(c.unstored, sess.State.LocalReason())
		}
	}
}

// propose returns the plan that takes all stores of a pass out of their jobs, and sets the returning ones Up.
func (c *canceller) propose(ctx context.Context, p *reconcile.Pass) (*reconcile.Confirmation, error) {
	returning := p.Stores.Where(func(s reconcile.Store) bool { return canReturn(s.Node.Store) })
	sess, ids := p.Session, returning.IDs()

	undoRecords, undoErr := sess.UndoRecords(ctx)
	if undoErr != nil && c.unstored == nil { // the next attempt is likely to work
		return nil, undoErr
	}

	if undoErr == nil {
		reportWhoStarted(sess, undoRecords, lists.Where(ids, func(id cluster.StoreID) bool { return sess.Snap.Store(id).Leaving() }))
	}

	plan := c.plan(ctx, p, c.jobs, undoRecords)

	question := fmt.Sprintf("Set %s Up again?", cluster.StoresText(ids))
	if !slices.ContainsFunc(returning, func(s reconcile.Store) bool { return !s.IsUp() }) {
		question = "Cancel the scale-in?"
	}

	confirmed := *plan
	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return c.recheck(ctx, p, &confirmed) }

	confirmation := reconcile.NewConfirmation(plan, question)
	confirmation.OnApproved = func(ctx context.Context) error {
		c.recordCancellation(ctx, p)
		return ctx.Err()
	}
	confirmation.Change.Verify = func(ctx context.Context) error {
		ids := lists.Where(ids, func(id cluster.StoreID) bool { return len(c.late.WithID(id)) == 0 })

		p.Advance(job.Cancelled, p.Stores) // reportLate corrects the outcome of the others
		snap := p.Session.Snap             // the recheck has read it
		sampling.SampleStores(&sess.Env, string(progress.PhaseUpAgain), snap, ids)

		isComplete := c.unstored == nil && snap.Unread[cluster.FieldEvictLeader] == nil
		if plan.PendingSteps() == 0 || !isComplete {
			return nil // the same command can still need the undo records
		}

		return deleteRecords(ctx, sess, ids)
	}

	return confirmation, nil
}

// plan returns the plan for the snapshot of the session. It is refused only if nothing can be done for any store.
func (c *canceller) plan(ctx context.Context, p *reconcile.Pass, jobs *reconcile.Jobs, undoRecords state.UndoRecords) *change.Plan {
	sess := p.Session
	withdrawals := c.planWithdrawals(p, jobs)

	c.late = p.Stores.Except(func(s reconcile.Store) bool { return canReturn(sess.Snap.Store(s.ID)) })
	isTooLate := len(c.late) == len(p.Stores) && len(withdrawals) == 0

	var (
		returning    []topology.Node
		lateFindings []finding.Finding
	)

	for _, s := range p.Stores {
		// The preflight checks have the advice for a store that PD still knows.
		if nodes, err := sess.FindStores([]string{s.ID.String()}); err == nil && (isTooLate || canReturn(nodes[0].Store)) {
			returning = append(returning, nodes...)
		} else {
			lateFindings = append(lateFindings, describeLate(sess, s, isTooLate))
		}
	}

	req := evidence.NewRequest(ctx, sess, returning)
	if err := checkUnmarkable(ctx, sess, &req); err != nil {
		p.WarnOnce("%v: the offline mark stays in the topology; run the same command again to remove it", err)
		req.Topology = ""
	}

	plan := buildPlan(sess.Snap, diagnose.EarlyTombstones(ctx, sess.PD, sess.Snap), req, undoRecords)
	plan.View.Title = "cancel the deletion of the data of " + cluster.StoresText(p.Stores.IDs())
	plan.Steps = append(withdrawals, plan.Steps...)
	plan.Findings = append(plan.Findings, lateFindings...)
	planUnthrottle(ctx, plan, p, session.StoreIDs(returning))

	if sess.IsAwaitingResume(ctx, sess.Snap) {
		plan.SetFollowUp("ebb pd resume will not set " + cluster.StoresText(session.StoreIDs(returning)) + " Offline again.")
	}

	return plan
}

// recheck returns the plan that cancels the scale-in now. confirmed is the plan that was shown.
func (c *canceller) recheck(ctx context.Context, p *reconcile.Pass, confirmed *change.Plan) (*change.Plan, error) {
	fresh, err := c.replan(ctx, p)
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
func (c *canceller) replan(ctx context.Context, p *reconcile.Pass) (*change.Plan, error) {
	sess := p.Session

	snap, err := sess.PD.Snapshot(ctx)
	if err != nil {
		return nil, err
	}

	sess = sess.With(session.View{Snap: snap, Topology: sess.Topology})
	if sess.File != nil && sess.File.Reload() == nil {
		sess = sess.WithCurrentTopology()
	}

	p.Adopt(sess)

	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, err
	}

	// A job can have approved or started a store since the cancellation was stored.
	for _, s := range p.Stores {
		hadStarted := c.jobs.HasStarted(s)
		s.Node.Store = cmp.Or(snap.Store(s.ID), s.Node.Store)

		if len(jobs.Containing(s.Node)) > 0 || jobs.HasStarted(s) && !hadStarted || canReturn(s.Node.Store) && jobs.IsReapproved(s.ID) {
			c.unstored = cmp.Or(c.unstored, p.Cancel(ctx, jobs, s))
		}
	}

	undoRecords, err := sess.UndoRecords(ctx)
	if err != nil {
		return nil, err
	}

	return c.plan(ctx, p, jobs, undoRecords), nil
}

// planUnthrottle adds a step that ends the pause and the cordon of stores, if they have any.
func planUnthrottle(ctx context.Context, plan *change.Plan, p *reconcile.Pass, ids []cluster.StoreID) {
	record, _ := limits.ReadRecord(ctx, p.Session.State, p.Session.Now()) // a cancellation also works without etcd
	isTheirs := func(w limits.Written) bool { return w.IsLowered() && slices.Contains(ids, w.Store) }
	isPaused := func(id cluster.StoreID) bool { return record.Pauses[id] != nil }

	hasLimits := slices.ContainsFunc(record.Written, isTheirs) || slices.ContainsFunc(ids, isPaused)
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

// describeLate returns the finding for a store that cannot be set Up.
func describeLate(sess *session.Session, s reconcile.Store, refuses bool) finding.Finding {
	f := finding.Finding{
		Name:    "store-state",
		Result:  finding.Warning,
		Stores:  []cluster.StoreID{s.ID},
		Summary: s.String() + " was already removed and cannot be set Up again",
	}

	if refuses {
		f.Result = finding.Problem
		f.Remediation = adviseReuse(sess.ClusterArgs)
	}

	return f
}

// planWithdrawals returns a step for each job that loses a store. The step only reports the result, because the
// cancellation is stored before the lock is taken. jobs can be newer than c.jobs.
func (c *canceller) planWithdrawals(p *reconcile.Pass, jobs *reconcile.Jobs) (steps []change.Step) {
	for _, s := range p.Stores {
		hadStarted := c.jobs.HasStarted(s)
		s.Node.Store = cmp.Or(p.Session.Snap.Store(s.ID), s.Node.Store)

		for _, j := range jobs.Having(s.Node) {
			hasID := func(other *job.Job) bool { return other.ID == j.ID }
			if !slices.ContainsFunc(slices.Concat(c.jobs.Containing(s.Node), jobs.Containing(s.Node)), hasID) {
				continue
			}

			object := fmt.Sprintf("%s from job %s of %s", s, j.ID, j.Actor)

			hasQueue := slices.ContainsFunc(jobs.Remaining(j), func(other job.StoreSpec) bool {
				return jobs.Phase(j, &other) == job.Pending && len(p.Stores.WithID(other.ID)) == 0
			})

			if hasQueue && (hadStarted || jobs.HasStarted(s)) {
				object += "; its queued stores will not start"
			}

			steps = append(steps, change.Step{
				Kind:    change.StepCancelInJob,
				StoreID: s.ID,
				Node:    reconcile.EntryOf(&j.Spec, s.Node).Node,
				Text:    "remove " + object,
				Object:  object,
				Do: func(context.Context) (string, error) {
					if c.unstored != nil {
						return "", &change.SkipError{Reason: advice.Text(c.unstored.Error())} // the next steps still set the stores Up
					}

					return "", nil
				},
			})
		}
	}

	return steps
}

// deleteRecords deletes ebb's records of the stores whose settings have been restored.
func deleteRecords(ctx context.Context, sess *session.Session, ids []cluster.StoreID) error {
	var errs []error
	for _, id := range ids {
		errs = append(errs, state.Delete(ctx, sess.State, state.UndoPrefix+id.String()), state.DeleteDisk(ctx, sess.State, id))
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
func checkUnmarkable(ctx context.Context, sess *session.Session, req *preflight.Request) error {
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

	if err := sess.CheckTiupIdle(ctx); err != nil {
		return err
	}

	_, _, err := topology.SetOffline(sess.File.Path, sess.File.Data, marked, false)

	return err
}
