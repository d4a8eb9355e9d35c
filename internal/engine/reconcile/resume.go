package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// PrepareResume selects an unfinished job, and returns the request to continue it and its remaining nodes.
// id can be "" if the cluster has only one. The request is nil if there is nothing to resume.
//
// A job in PD proves no approval. Unless a person will confirm the plan, the job must have been approved
// on this machine, or have the given digest.
func (r *Reconciler) PrepareResume(ctx context.Context, id, digest string) (*JobRequest, []topology.Node, error) {
	jobs, err := LoadJobs(ctx, r.session)
	if err != nil {
		return nil, nil, err
	}

	j, err := r.selectJob(jobs, id)
	if err != nil || j == nil {
		return nil, nil, err
	}

	r.config.Frontend.Report(Resuming{j, r.session.Now()})

	// The approval of finished stores is not verified, and their targets can be those of an earlier run.
	rest := *j
	rest.Spec.Stores = lists.Without(j.Spec.Stores, func(s job.StoreSpec) bool { return jobs.isFinished(j, &s) })

	request := &JobRequest{Jobs: jobs, Command: j.Command(), Previous: &rest, Preapproved: !r.config.Interactive}

	if digest != "" || request.Preapproved && !r.config.DryRun {
		if err := r.verifyApproval(jobs, j, digest); err != nil {
			return nil, nil, err
		}
	}

	if r.config.DryRun {
		request.Preapproved = true // the plan has to show what the digest approves
		r.Reportf("to approve this job without a prompt: %v",
			j.ResumeCommand(r.flags).With(advice.Yes, advice.Digest(j.Digest())))
	}

	nodes, err := jobs.RemainingNodes(r.session, j)

	return request, nodes, err
}

func (r *Reconciler) selectJob(jobs *Jobs, id string) (*job.Job, error) {
	hasID := func(j *job.Job) bool { return j.ID == id }
	list := advice.New("to list the jobs: %v", advice.Jobs.On(r.flags)).Line()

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

// verifyApproval returns an error unless the digest, or else this machine, proves that a job was approved.
func (r *Reconciler) verifyApproval(jobs *Jobs, j *job.Job, digest string) error {
	review := advice.New("confirm the plan in a terminal, or review it and its digest with: %v",
		j.ResumeCommand(r.flags).With(advice.DryRun)).Line()

	if digest == j.Digest() {
		return nil
	}

	if digest != "" {
		return failure.Refused.Wrap(fmt.Errorf("resume job %s: its digest is not %s; nothing was changed", j.ID, digest), review)
	}

	remaining := *j
	remaining.Spec.Stores = jobs.Remaining(j)

	covered, err := LocalApprovals(&r.env).Covers(&remaining)
	if err != nil {
		return failure.Inconclusive.Wrap(fmt.Errorf("resume job %s: read its approval: %w", j.ID, err), review)
	}

	if !covered {
		return failure.Refused.Wrap(
			fmt.Errorf("resume job %s: it was not approved in this form on this machine; nothing was changed", j.ID), review)
	}

	return nil
}
