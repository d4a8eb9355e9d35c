// Package jobview describes the stored jobs for a reader: the state of each job, and what each of its stores is
// waiting for. It changes nothing.
package jobview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/failure"
	"ebb/internal/migration/limits"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// The states of a job.
const (
	Running     = "running"     // a process is running it
	Interrupted = "interrupted" // it is unfinished, and no process is running it
	Stopped     = "stopped"     // a cancellation has stopped its queue
	Finished    = "finished"    // each store has reached its target, or is no longer approved
)

// JobView is a job with its progress, as the cluster shows it now.
type JobView struct {
	// Job is the stored record, whose format is not part of the JSON output.
	Job *job.Job `json:"-"`

	ID      string `json:"id"`
	Command string `json:"command"`
	// Actor is the user who approved the job, as user@host.
	Actor     string    `json:"actor"`
	Reason    string    `json:"reason,omitempty"`
	CreatedAt time.Time `json:"created_at"`
	Spec      job.Spec  `json:"spec"`
	// State is running, interrupted, stopped or finished.
	State string `json:"state"`
	// RunBy is the user who is running the job, as user@host.
	RunBy  string      `json:"run_by,omitempty"`
	Stores []StoreView `json:"stores"`
	// Cordons reports whether the cordons of the process that runs the job are in force.
	Cordons []limits.Status `json:"cordons,omitempty"`
	// NextStep is how to continue the job. It is zero if the job is running or finished, or if another job has taken
	// over its stores.
	NextStep advice.Advice `json:"-"`
}

// StoreView is the progress of one store of a job.
type StoreView struct {
	job.StoreSpec
	// Removal is Up, Offline, Tombstone, "not in PD", "Removed (not cleaned)", "Removed (files left)" or Removed.
	Removal job.Removal `json:"phase"`
	// Phase is how far the job has taken the store.
	Phase job.Phase `json:"-"`
	// Since is when the job saw the store reach its last phase. It is omitted if no process was running the job then.
	Since time.Time `json:"since,omitzero"`
	// WaitingFor describes the next required event. It is omitted for a finished or cancelled store.
	WaitingFor string `json:"waiting_for,omitempty"`
	// ApprovalEnded is set if the store of a force-remove has sent a heartbeat since its plan.
	ApprovalEnded bool `json:"approval_ended,omitempty"`
	// Pause is omitted unless the store is paused.
	Pause *limits.Pause `json:"pause,omitempty"`
	// Limit reports whether the pause of a leaving store is in force.
	Limit *limits.Status `json:"limit,omitempty"`
}

// Load returns the unfinished and the finished jobs of a session that has a snapshot, oldest first. The lists are
// nil only after an error.
func Load(ctx context.Context, sess *session.Session, own *limits.State) (unfinished, finished []JobView, err error) {
	jobs, err := reconcile.LoadJobs(ctx, sess)
	if err != nil {
		return nil, nil, failure.Inconclusive.Wrap(err, "")
	}

	commands, err := state.Operations(ctx, sess.State)
	if err != nil {
		return nil, nil, failure.Inconclusive.Wrap(err, "")
	}

	sess.State.WarnIfLocal()

	// The audit log orders the jobs of the same second.
	firstRun := func(j *job.Job) int {
		return slices.IndexFunc(commands, func(o state.Operation) bool { return o.Job == j.ID })
	}

	slices.SortStableFunc(jobs.All, func(a, b *job.Job) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(firstRun(a), firstRun(b)))
	})

	unfinished, finished = []JobView{}, []JobView{}

	for _, j := range jobs.All {
		if view := newView(jobs, j, commands, own); view.State == Finished {
			finished = append(finished, view)
		} else {
			view.NextStep = view.adviseContinuing(jobs, sess)
			unfinished = append(unfinished, view)
		}
	}

	return unfinished, finished, nil
}

// newView returns the progress of a job. commands are the entries of the audit log.
func newView(jobs *reconcile.Jobs, one *job.Job, commands []state.Operation, own *limits.State) JobView {
	view := JobView{
		Job:       one,
		ID:        one.ID,
		Command:   one.Command,
		Actor:     one.Actor,
		Reason:    one.Reason,
		CreatedAt: one.CreatedAt,
		Spec:      one.Spec,
		State:     Interrupted,
	}

	run := state.FindRun(commands, one.ID)

	switch {
	case len(jobs.Remaining(one)) == 0:
		view.State = Finished
	case run != nil:
		view.State, view.RunBy = Running, run.Actor
		view.Cordons = own.CordonsOf(run.ID)
	case jobs.IsStopped(one):
		view.State = Stopped
	}

	var ahead *job.StoreSpec // the store that a queued one waits for

	for i, s := range one.Spec.Stores {
		store := StoreView{StoreSpec: s, Removal: jobs.Removal(&s), Phase: jobs.Phase(one, &s), ApprovalEnded: jobs.HasApprovalEnded(one, &s)}
		if status := one.Status.Stores[s.Key()]; status.Phase == store.Phase {
			store.Since = status.Since
		}

		if store.IsRemaining() {
			store.WaitingFor = view.waitingFor(&store, ahead, jobs.HasSuccessor(&s))
			store.describeLimit(own)

			if jobs.AwaitsResume {
				store.WaitingFor = "ebb pd resume"
			}

			if !store.Phase.HasReached(job.Tombstone) {
				ahead = &one.Spec.Stores[i]
			}
		}

		view.Stores = append(view.Stores, store)
	}

	return view
}

// IsRemaining reports whether the job still has work for the store.
func (s StoreView) IsRemaining() bool {
	return !s.IsCancelled() && !s.ApprovalEnded && !s.Phase.HasReached(s.Target)
}

// adviseContinuing returns the NextStep of an unfinished job.
func (v *JobView) adviseContinuing(jobs *reconcile.Jobs, sess *session.Session) advice.Advice {
	if v.State == Running || v.State == Stopped && isTakenOver(jobs, v.Job) {
		return advice.Advice{}
	}

	command := jobs.ContinueCommand(v.Job, sess.ClusterArgs)
	if step := findPrerequisite(jobs, v.Job, sess.Snap); step != "" {
		return advice.After(step, command)
	}

	return advice.New("to resume: %v", command)
}

// isTakenOver reports whether a job that is not stopped has all the remaining stores of j.
func isTakenOver(jobs *reconcile.Jobs, j *job.Job) bool {
	return slices.ContainsFunc(jobs.Unfinished(), func(other *job.Job) bool {
		return !jobs.IsStopped(other) && other.Spec.Includes(jobs.Remaining(j))
	})
}

// findPrerequisite returns what the operator should do before an unfinished job continues, or "". It names what is
// known to make the checks of the job fail, without running them.
func findPrerequisite(jobs *reconcile.Jobs, j *job.Job, snap *cluster.Snapshot) string {
	if jobs.AwaitsResume {
		return "wait until scheduling is resumed"
	}

	dead := lists.Without(cluster.StoreIDs(snap.With(cluster.Dead)), func(id cluster.StoreID) bool { return j.Spec.Store(id, "") != nil })

	for _, s := range jobs.Remaining(j) {
		phase, status := jobs.Phase(j, &s), j.Status.Stores[s.Key()]
		checksOtherStores := phase == job.Pending || s.Rebuild && !jobs.HasSuccessor(&s)

		switch {
		case checksOtherStores && len(dead) > 0:
			return "check why PD receives no heartbeats from " + cluster.StoresText(dead)
		case status.Error != "" && status.Phase == phase:
			return "fix what has stopped store " + s.Key()
		}
	}

	return ""
}

func (v *JobView) waitingFor(s *StoreView, ahead *job.StoreSpec, hasSuccessor bool) string {
	switch status := v.Job.Status.Stores[s.Key()]; {
	case s.Phase == job.Pending && v.Spec.QueueStopper() != nil:
		return "a command without store " + v.Spec.QueueStopper().Key() + ", which was cancelled"
	case s.Phase == job.Tombstone && len(v.Job.TeardownBlockers(&s.StoreSpec)) > 0:
		return "an override: " + v.Job.TeardownBlockers(&s.StoreSpec).String()
	case status.Error != "" && status.Phase == s.Phase:
		return status.Error
	case s.Rebuild && s.Phase != job.Pending && !hasSuccessor:
		return "the start of its new store"
	case s.Phase == job.Offline:
		return "PD to migrate its Regions"
	case s.Phase == job.Pending && v.Spec.OneByOne && ahead != nil:
		return "store " + ahead.Key() + " to become Tombstone"
	case v.State != Running:
		return "ebb resume"
	case s.Phase == job.Pending:
		return "its preflight checks"
	}

	return "the cleanup of its host"
}

func (s *StoreView) describeLimit(own *limits.State) {
	s.Pause = own.Pauses[s.ID]

	if status, ok := own.StatusOf(s.ID); ok {
		s.Limit = &status
	}

	if s.Phase == job.Pending {
		s.WaitingFor = cmp.Or(s.Pause.Describe(own.Now), s.WaitingFor)
	} else {
		s.WaitingFor = cmp.Or(own.DescribeStop(s.ID), s.WaitingFor)
	}
}
