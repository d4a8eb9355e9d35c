package reconcile

import (
	"cmp"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
)

// PrepareResume returns the request to continue an unfinished job, which is one of jobs. The request is nil if there
// is nothing to run.
//
// A job in PD proves no approval. Without a new decision, the job must have been approved on this machine.
func (r *Reconciler) PrepareResume(jobs *Jobs, j *job.Job) (*JobRequest, error) {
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

	q := r.newRequest(jobs, Selection{Operation: j.Command, Target: rest.Spec.Target(), Deletes: rest.Deletes(), Nodes: nodes})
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

// verifyApproval returns an error unless this machine proves that a job was approved.
func (r *Reconciler) verifyApproval(jobs *Jobs, j *job.Job) error {
	remaining := *j
	remaining.Spec.Stores = jobs.Remaining(j)

	switch covered, err := LocalApprovals(&r.env).Covers(&remaining); {
	case err != nil:
		return failure.Inconclusive.Wrap(fmt.Errorf("resume job %s: read its approval: %w", j.ID, err),
			advice.New("confirm the plan in a terminal, or review it and its digest with: %v",
				j.ResumeCommand(r.clusterArgs).With(advice.DryRun)).Line())
	case covered:
		return nil
	case r.config.Digest != "":
		return errDigestMismatch
	}

	return needsDecision("job %s was not approved in this form on this machine", j.ID)
}
