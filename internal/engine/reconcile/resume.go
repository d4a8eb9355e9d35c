package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
)

// PrepareResume selects an unfinished job, and returns the request to continue it. id can be "" if the cluster
// has only one. The request is nil if there is nothing to run.
//
// A job in PD proves no approval. Without a new decision, the job must have been approved on this machine.
func (r *Reconciler) PrepareResume(ctx context.Context, id string) (*JobRequest, error) {
	jobs, err := r.LoadJobs(ctx)
	if err != nil {
		return nil, err
	}

	j, err := r.selectJob(jobs, id)
	if err != nil || j == nil {
		return nil, err
	}

	if _, shown := r.warned.LoadOrStore(j.ID, true); !shown {
		r.config.Frontend.Report(Resuming{j, r.session.Now()})
	}

	nodes, err := jobs.RemainingNodes(r.session, j)
	if err != nil {
		return nil, err
	}

	// The approval of finished stores is not verified, and their targets can be those of an earlier run.
	rest := *j
	rest.Spec.Stores = lists.Without(j.Spec.Stores, func(s job.StoreSpec) bool { return jobs.isFinished(j, &s) })

	q := r.newRequest(jobs, Selection{Operation: j.Operation, Target: rest.Spec.Target(), Deletes: rest.Deletes(), Nodes: nodes})
	if q.Previous = &rest; q.IsDecision {
		return q, nil
	}

	unapproved := r.verifyApproval(jobs, j)
	if unapproved != nil && !isUnapproved(unapproved) {
		return nil, unapproved
	}

	r.leaveOut(q, func(s Store) error { return cmp.Or(unapproved, q.checkNotWithdrawn(s), q.checkMayContinue(j, s)) })

	if len(q.Nodes) == 0 {
		return nil, nil
	}

	q.Approved = &rest.Spec
	q.Preapproved = true

	return q, nil
}

func (r *Reconciler) selectJob(jobs *Jobs, id string) (*job.Job, error) {
	hasID := func(j *job.Job) bool { return j.ID == id }
	list := advice.New("to list the jobs: %v", advice.Display.On(r.flags)).Line()

	unfinished := jobs.Unfinished()
	if id != "" {
		unfinished = lists.Where(unfinished, hasID)
	}

	switch {
	case len(unfinished) == 1:
		return unfinished[0], nil

	case len(unfinished) > 1:
		ids := strings.Join(lists.Map(unfinished, func(j *job.Job) string { return j.ID }), ", ")
		return nil, failure.InvalidInput.Wrap(fmt.Errorf("resume: there are %d unfinished jobs: %s", len(unfinished), ids),
			"select one with --job; "+list)

	case slices.ContainsFunc(jobs.All, hasID):
		r.Reportf("nothing to resume: job %s is finished", id)

	case len(jobs.Invalid) > 0:
		return nil, failure.Inconclusive.Wrap(fmt.Errorf("resume: key %s is not a valid job", jobs.Invalid[0]),
			"delete the key, and run the original command again")

	case id != "":
		return nil, failure.InvalidInput.Wrap(fmt.Errorf("resume: there is no job %q", id), list)

	default:
		r.Reportf("nothing to resume: no unfinished jobs")
	}

	return nil, nil
}

// verifyApproval returns an error unless this machine proves that a job was approved.
func (r *Reconciler) verifyApproval(jobs *Jobs, j *job.Job) error {
	remaining := *j
	remaining.Spec.Stores = jobs.Remaining(j)

	switch covered, err := LocalApprovals(&r.env).Covers(&remaining); {
	case err != nil:
		return failure.Inconclusive.Wrap(fmt.Errorf("resume job %s: read its approval: %w", j.ID, err),
			advice.New("confirm the plan in a terminal, or review it and its digest with: %v",
				j.ResumeCommand(r.flags).With(advice.DryRun)).Line())
	case covered:
		return nil
	case r.config.Digest != "":
		return errDigestMismatch
	}

	return needsDecision("job %s was not approved in this form on this machine", j.ID)
}
