// Package resume continues a scale-in: it ends a pause, and runs the job if no process does.
//
// The two parts are approved separately. Anyone may end a pause, but a job can delete data, and needs a proof of
// its approval.
package resume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/operation/throttle"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

const invalidJobHint = "delete the key, and run the original command again"

// Options configure [Run].
type Options struct {
	// Names select the pauses of these stores, and the jobs that have one of them, finished or not; nil for all.
	Names []string
	// JobID selects one job and the pauses of its stores; "" for all.
	JobID string
	// Timeout limits the wait for the lease of another process; 0 means no limit.
	Timeout time.Duration
	// RunJob runs a job of any operation.
	RunJob func(context.Context, *reconcile.Reconciler, *reconcile.JobRequest) error
}

// selection is what the options select at one time.
type selection struct {
	jobs *reconcile.Jobs
	own  *limits.State

	named, paused []cluster.StoreID
	// idle are the unfinished jobs that need this process, and running the others.
	idle    []*job.Job
	running []state.Operation
}

// Run ends the selected pauses, and then runs the selected job. It calls [reconcile.Reconciler.Execute] itself.
func Run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	s, err := selectWork(ctx, r, opts)
	if err != nil {
		return err
	}

	if len(opts.Names) > 0 && len(s.named) == 0 {
		r.Env().Resultf("nothing to resume: the named stores were removed")
		return nil
	}

	if err = cmp.Or(s.checkInJob(r.Session(), opts.JobID), s.checkStillApproved(r, opts.JobID)); err != nil {
		return err
	}

	if err = s.run(ctx, r, opts); err != nil && !errors.Is(err, reconcile.ErrDryRun) {
		return err
	}

	if hasRunJob := len(s.idle) == 1 && !r.IsDryRun(); hasRunJob {
		return s.checkOtherStores(ctx, r)
	}

	return cmp.Or(s.checkNotCancelled(r.Session()), err)
}

// checkInJob returns an error if the command names a job, and a store that the job does not have.
func (s *selection) checkInJob(sess *session.Session, jobID string) error {
	for _, j := range s.jobs.All {
		missing := lists.Where(s.named, func(id cluster.StoreID) bool { return j.Spec.Store(id, "") == nil })
		if j.ID == jobID && len(missing) > 0 {
			return failure.InvalidInput.Wrap(fmt.Errorf("resume: job %s does not have %s", jobID, cluster.StoresText(missing)), "%v", adviseListing(sess))
		}
	}

	return nil
}

// checkOtherStores is called after a job has finished. It returns an error if a named store was cancelled, or has not
// reached the target of a job that another process was running.
func (s *selection) checkOtherStores(ctx context.Context, r *reconcile.Reconciler) (err error) {
	if len(s.named) > 0 && len(s.running) > 0 { // the job can have taken hours
		if err = r.Reload(ctx); err == nil {
			s.jobs, err = r.LoadJobs(ctx)
		}

		if err != nil {
			return failure.Partial.Wrap(fmt.Errorf("read the other jobs of the named stores: %w", err), "")
		}
	}

	var unfinished []error

	for _, j := range s.jobs.All {
		isRunByOthers := slices.ContainsFunc(s.running, func(run state.Operation) bool { return run.Job == j.ID })

		for _, entry := range j.Spec.Stores {
			if isRunByOthers && slices.Contains(s.named, entry.ID) && !s.jobs.Phase(j, &entry).HasReached(entry.Target) {
				reason := fmt.Errorf("it belongs to job %s, which this command has left to another process", j.ID)
				r.NoteUnreached(entry, reason)
				unfinished = append(unfinished, fmt.Errorf("%s has not finished: %w", &entry, reason))
			}
		}
	}

	if err := s.checkNotCancelled(r.Session()); err != nil || len(unfinished) == 0 {
		return err
	}

	return failure.InProgress.Wrap(errors.Join(unfinished...), "%v", adviseListing(r.Session()))
}

// adviseListing returns the hint that shows how to list the jobs.
func adviseListing(sess *session.Session) advice.Advice {
	return advice.New("to list the jobs: %v", advice.Display.On(sess.ClusterArgs))
}

// checkStillApproved returns a refusal if the command names a force-remove whose approval has ended. It does so by the
// ID of the job, or by a store that has no later job and nothing else to resume.
func (s *selection) checkStillApproved(r *reconcile.Reconciler, jobID string) error {
	for _, j := range s.jobs.All {
		named := lists.Where(j.Spec.Stores, func(entry job.StoreSpec) bool {
			if jobID != "" {
				return j.ID == jobID && (len(s.named) == 0 || slices.Contains(s.named, entry.ID))
			}

			node := topology.Node{Store: &cluster.Store{ID: entry.ID}}
			hasLaterJob := slices.ContainsFunc(s.jobs.Having(node), func(other *job.Job) bool { return other.CreatedAt.After(j.CreatedAt) })
			hasOtherWork := len(s.jobs.Containing(node)) > 0 || slices.Contains(s.paused, entry.ID)

			return slices.Contains(s.named, entry.ID) && !hasLaterJob && !hasOtherWork
		})

		if err := r.CheckStillApproved(s.jobs, j, named...); err != nil {
			return err
		}
	}

	return nil
}

// checkNotCancelled returns an error if a cancellation keeps a named store Up, or keeps a Tombstone store from its
// teardown. No job reports such a store.
func (s *selection) checkNotCancelled(sess *session.Session) error {
	cancelled := lists.Where(s.named, func(id cluster.StoreID) bool {
		store, node := s.jobs.Stores[id], topology.Node{Store: &cluster.Store{ID: id}}

		switch jobs := s.jobs.Having(node); {
		case len(s.jobs.Containing(node)) > 0:
			return false
		case store.Gone() && len(jobs) > 0:
			latest := jobs[len(jobs)-1]
			entry := latest.Spec.Store(id, "")

			return entry.IsCancelled() && !s.jobs.Phase(latest, entry).HasReached(entry.Target)
		}

		isUp := store != nil && store.State == cluster.Up

		return isUp && s.jobs.Protections.Of(&job.StoreSpec{ID: id}).Find(job.Protection.IsCancellation) != nil
	})
	if len(cancelled) == 0 {
		return nil
	}

	return failure.Cancelled.New("resume: the scale-in of "+cluster.StoresText(cancelled)+" was cancelled",
		"to see who cancelled it, and why: %v", advice.Audit.On(sess.ClusterArgs))
}

func (s *selection) run(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	if len(s.paused) > 0 {
		return s.endPauseAndRun(ctx, r, opts)
	}

	if len(s.idle) == 0 && len(s.running) > 0 && !r.IsDryRun() {
		current, err := s.awaitLease(ctx, r, opts)
		if err != nil {
			return err
		}

		*s = *current // The caller must also see a cancellation that has ended the other process.
	}

	if len(s.idle) == 1 {
		return runJob(ctx, r, s.idle[0].ID, opts)
	}

	return s.explainNoJob(ctx, r, opts)
}

func selectWork(ctx context.Context, r *reconcile.Reconciler, opts Options) (*selection, error) {
	sess := r.Session()

	jobs, err := r.LoadJobs(ctx)
	if err != nil {
		return nil, err
	}

	var nodes []topology.Node

	if len(opts.Names) > 0 {
		if nodes, err = r.FindUnremovedStores(ctx, jobs, opts.Names); err != nil {
			return nil, err
		}

		nodes = session.PreferReplaced(nodes, opts.Names)
	}

	s := &selection{jobs: jobs, named: session.StoreIDs(nodes), own: sess.Limits(ctx, sess.Snap)}
	if s.own.Err != nil && s.own.IsEmpty() {
		return nil, failure.Inconclusive.Wrap(s.own.Err, "")
	}

	selected := lists.Where(s.jobs.Unfinished(), func(j *job.Job) bool {
		hasNode := slices.ContainsFunc(nodes, func(n topology.Node) bool { return slices.Contains(s.jobs.Having(n), j) })
		return (opts.JobID == "" || j.ID == opts.JobID) && (len(opts.Names) == 0 || hasNode)
	})

	var expired []cluster.StoreID // a PD election restarts the TTL, so the limit can outlast the pause

	for _, status := range s.own.Statuses() {
		if status.Cause == limits.Paused && status.Effect == limits.LeftOver {
			expired = append(expired, status.Stores...)
		}
	}

	s.selectPauses(sess.Snap.Stores, expired, selected, opts)

	commands, _ := state.Operations(ctx, sess.State) // a second process for a job does no harm
	s.classifyJobs(selected, commands)

	return s, nil
}

// selectPauses sets paused. The stores in expired count as paused. With a job ID, only the stores of the selected
// jobs count.
func (s *selection) selectPauses(stores []cluster.Store, expired []cluster.StoreID, selected []*job.Job, opts Options) {
	for _, store := range stores {
		isInJob := slices.ContainsFunc(selected, func(j *job.Job) bool { return j.Spec.Store(store.ID, "") != nil })
		isSelected := (opts.JobID == "" || isInJob) && (len(opts.Names) == 0 || slices.Contains(s.named, store.ID))
		isPaused := s.own.Pauses[store.ID] != nil || slices.Contains(expired, store.ID)

		if isSelected && !store.Gone() && isPaused {
			s.paused = append(s.paused, store.ID)
		}
	}
}

// classifyJobs sets idle and running. commands are the entries of the audit log.
func (s *selection) classifyJobs(selected []*job.Job, commands []state.Operation) {
	for _, j := range slices.Clone(selected) {
		switch run := state.FindRun(commands, j.ID); {
		case run != nil:
			s.running = append(s.running, *run)
		case slices.ContainsFunc(selected, func(other *job.Job) bool { return s.supersedes(other, j) }):
			selected = lists.Without(selected, func(other *job.Job) bool { return other == j }) // of two equal jobs, the newer one stays
		default:
			s.idle = append(s.idle, j)
		}
	}
}

// supersedes reports whether job a does all the remaining work of job b.
func (s *selection) supersedes(a, b *job.Job) bool {
	remaining := job.Spec{Stores: s.jobs.Remaining(a)}
	return a != b && a.Command == b.Command && a.Spec.QueueStopper() == nil && remaining.Includes(s.jobs.Remaining(b))
}

// awaitLease selects again until a job has lost its process, or a lease has expired. A process that was killed on
// another machine appears to run until then.
func (s *selection) awaitLease(ctx context.Context, r *reconcile.Reconciler, opts Options) (*selection, error) {
	const interval = 2 * time.Second

	remote := lists.Without(s.running, func(o state.Operation) bool { return o.IsRunningHere(ctx, r.Session().State) })
	if len(remote) == 0 {
		return s, nil
	}

	limit := min(pdclient.LeaseTTL, cmp.Or(opts.Timeout, pdclient.LeaseTTL))
	r.Env().Progressf("%s; waiting up to %v, in case that process was killed", describeRun(remote[0]), limit)

	for waited := time.Duration(0); waited <= limit+interval && len(s.idle) == 0 && len(s.running) > 0; waited += interval {
		if err := r.Session().Env.Sleep(ctx, interval); err != nil {
			return nil, err
		}

		live, err := state.RunningOperations(ctx, r.Session().State)
		if err != nil || !slices.ContainsFunc(s.running, func(o state.Operation) bool { return !live[o.ID] }) {
			continue
		}

		if err := r.Reload(ctx); err != nil {
			return nil, err
		}

		if s, err = selectWork(ctx, r, opts); err != nil {
			return nil, err
		}
	}

	return s, nil
}

func (s *selection) endPauseAndRun(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	sess := r.Session()
	nodes := sess.FilterNodes(func(store *cluster.Store, _ time.Time) bool { return slices.Contains(s.paused, store.ID) })

	err := r.ApplyBeforeJob(ctx, nodes, reconcile.NewConfirmation(s.planEndOfPause(r), "End the pause?"))
	if err == nil {
		r.Env().Resultf("ended the pause of %s", cluster.StoresText(s.paused))
	}

	if err == nil && len(s.idle)+len(s.running) == 0 && len(s.jobs.Invalid) > 0 {
		return failure.Partial.New("the pause has ended, but key "+s.jobs.Invalid[0]+" is not a valid job", invalidJobHint)
	}

	if len(s.idle) != 1 || err != nil && !errors.Is(err, reconcile.ErrDryRun) {
		return err
	}

	if err = r.Reload(ctx); err == nil {
		err = runJob(ctx, r, s.idle[0].ID, opts)
	}

	stopped := fmt.Errorf("the pause has ended, but no process is running job %s", s.idle[0].ID)

	switch kind := failure.KindOf(err); {
	case err == nil, r.IsDryRun(), kind == failure.InProgress, kind == failure.Cancelled && r.IsApproved():
		return err
	case errors.Is(err, failure.ErrDeclined), kind == failure.Interrupted:
		return failure.Partial.Wrap(stopped, "to run the job: %v", s.jobs.ContinueCommand(s.idle[0], sess.ClusterArgs))
	}

	return failure.Partial.Wrap(errors.Join(stopped, err), "")
}

// planEndOfPause returns a plan that also states what follows for each job.
func (s *selection) planEndOfPause(r *reconcile.Reconciler) *change.Plan {
	sess := r.Session()

	plan := change.NewPlan(change.OpResume, sess.Snap)
	plan.View.Title = "end the pause of " + cluster.StoresText(s.paused)

	note := func(name, text string) {
		plan.Findings = append(plan.Findings, finding.Finding{Name: name, Result: finding.Note, Summary: text})
	}

	unexpired := lists.Where(s.paused, func(id cluster.StoreID) bool { return s.own.Pauses[id] != nil })

	for _, ids := range lists.Groups(unexpired, func(id cluster.StoreID) string { return s.own.Pauses[id].Describe(s.own.Now) }) {
		note("pause", s.describePause(ids))
	}

	for _, run := range s.running {
		note("job", describeRun(run)+", so this command will not run it")
	}

	switch {
	case len(s.idle) == 1:
		plan.View.Title += ", and then run job " + s.idle[0].ID
	case len(s.idle) > 1:
		for _, j := range s.idle {
			plan.Findings = append(plan.Findings, finding.Finding{
				Name:        "job",
				Result:      finding.Warning,
				Summary:     fmt.Sprintf("this command will not run job %s, because it is one of several", j.ID),
				Remediation: s.jobs.ContinueCommand(j, sess.ClusterArgs).Advice(),
			})
		}
	case len(s.running)+len(s.jobs.Invalid) == 0:
		note("job", "there is no job to run: PD migrates the Regions of an Offline store without ebb")
	}

	plan.Add(change.Step{
		Kind: change.StepSetThrottle,
		Text: "end the pause of " + cluster.StoresText(s.paused),
		Undo: advice.Pause.On(sess.ClusterArgs, s.paused...).Advice(),
		Do: func(ctx context.Context) (string, error) {
			return "", r.LimitController().Edit(ctx, func(record *limits.Record) { record.SetPause(s.paused, nil) })
		},
	})

	plan.Recheck = func(ctx context.Context) (*change.Plan, error) { return nil, s.checkSamePauses(ctx, sess) }

	return plan
}

// checkSamePauses returns an error if someone has paused a store again, so that the plan has named another pause.
func (s *selection) checkSamePauses(ctx context.Context, sess *session.Session) error {
	record, err := limits.ReadRecord(ctx, sess.State, s.own.Now)

	for _, id := range s.paused {
		if hold := record.Pauses[id].Describe(s.own.Now); hold != "" && hold != s.own.Pauses[id].Describe(s.own.Now) {
			return &change.ClusterChangedError{Command: change.OpResume, Changes: []string{fmt.Sprintf("store %d is now %s", id, hold)}}
		}
	}

	return err
}

// describePause returns a sentence about stores that have the same pause.
func (s *selection) describePause(ids []cluster.StoreID) string {
	return cluster.StoresText(ids) + humanize.PluralWord(len(ids), " is ", " are ") + s.own.Pauses[ids[0]].Describe(s.own.Now)
}

func describeRun(run state.Operation) string { return run.Actor + " is running job " + run.Job }

func runJob(ctx context.Context, r *reconcile.Reconciler, id string, opts Options) error {
	return r.Execute(ctx, func(ctx context.Context, r *reconcile.Reconciler) error {
		jobs, err := r.LoadJobs(ctx)
		if err != nil {
			return err
		}

		found := lists.Where(jobs.Unfinished(), func(j *job.Job) bool { return j.ID == id })
		if len(found) == 0 {
			return (&selection{jobs: jobs}).explainNoJob(ctx, r, Options{JobID: id})
		}

		request, err := r.PrepareResume(jobs, found[0])
		if err != nil || len(request.Nodes) == 0 {
			return err
		}

		return opts.RunJob(ctx, r, request)
	})
}

// explainNoJob reports why no job is run. It returns nil if there is nothing to do.
func (s *selection) explainNoJob(ctx context.Context, r *reconcile.Reconciler, opts Options) error {
	clusterArgs := r.Session().ClusterArgs
	list := adviseListing(r.Session())
	hasID := func(j *job.Job) bool { return j.ID == opts.JobID }

	notPaused := "no scale-in is paused"
	if len(s.named) > 0 {
		notPaused = cluster.StoresText(s.named) + humanize.PluralWord(len(s.named), " is", " are") + " not paused"
	}

	switch {
	case len(s.idle) > 1:
		ids := strings.Join(lists.Map(s.idle, func(j *job.Job) string { return j.ID }), ", ")
		return failure.InvalidInput.Wrap(fmt.Errorf("resume: there are %d unfinished jobs: %s", len(s.idle), ids), "select one with --job; %s", list)

	case len(s.running) > 0: // a script would take exit 0 for the end of the job
		// watch follows only a migration, which can have ended during the wait for the lease.
		follow := advice.Watch
		if r.Refresh(ctx) == nil && len(r.Session().LeavingNodes()) == 0 {
			follow = advice.Display
		}

		return failure.InProgress.New("nothing to resume: "+describeRun(s.running[0]), "to follow it: %v", follow.On(clusterArgs))

	case s.own != nil && s.own.IsInvalid: // it can have a pause
		return throttle.CheckRecord(r.Session(), s.own)

	case slices.ContainsFunc(s.jobs.Unfinished(), hasID): // its named stores were removed during the wait for the lease
		r.Env().Resultf("nothing to resume: job %s has no work left for the named stores", opts.JobID)

	case slices.ContainsFunc(s.jobs.All, hasID):
		r.Env().Resultf("nothing to resume: job %s is finished", opts.JobID)

	case len(s.jobs.Invalid) > 0:
		return failure.Inconclusive.Wrap(fmt.Errorf("resume: key %s is not a valid job", s.jobs.Invalid[0]), invalidJobHint)

	case opts.JobID != "":
		return failure.InvalidInput.Wrap(fmt.Errorf("resume: there is no job %q", opts.JobID), "%v", list)

	case len(s.named) > 0:
		r.Env().Resultf("nothing to resume: %s, and in no unfinished job", notPaused)

	default:
		r.Env().Resultf("nothing to resume: no unfinished jobs, and %s", notPaused)
	}

	return nil
}
