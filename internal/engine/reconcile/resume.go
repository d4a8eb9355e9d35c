package reconcile

import (
	"context"
	"fmt"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// PrepareResume returns the request to continue an unfinished job, which is one of jobs.
//
// A job in PD proves no approval. Unless it was approved on this machine, its plan needs a confirmation or a digest,
// and it loses its accepted risks and its overrides.
func (r *Reconciler) PrepareResume(jobs *Jobs, j *job.Job) (*JobRequest, error) {
	r.shared.config.Frontend.Report(Resuming{j, r.session.Now()})

	nodes, err := jobs.RemainingNodes(r.session, j)
	if err != nil {
		return nil, err
	}

	// Only the remaining stores are compared with the local approval. A finished store can still have the target phase
	// of an earlier command.
	rest := *j
	rest.Spec.Stores = jobs.Remaining(j)

	isVerified, err := LocalApprovals(r.env).Covers(&rest)
	if err != nil {
		r.env.Warnf("read the approval of job %s: %v", j.ID, err)
	}

	if !isVerified {
		rest.Spec.AcceptedRisks = nil
	}

	q := &JobRequest{Jobs: jobs, Resumed: &rest, isVerified: isVerified}
	q.Command = job.Command{Intent: rest.Intent(), Risks: rest.Spec.AcceptedRisks}

	namesRemovedStore := len(nodes) < len(j.Spec.Stores) // or one that was cancelled
	hasOnlyDeadStores := !namesRemovedStore && session.NamesOnlyDeadStores(r.session.Snap, nil, nodes)
	q.Command.RemovesDeadStores = j.Traits().Drains && hasOnlyDeadStores

	for _, s := range lists.Without(j.Spec.Stores, func(s job.StoreSpec) bool { return jobs.isFinished(j, &s) }) {
		entry := s.Ref().Spec()
		entry.Target = rest.Spec.Target()
		entry.KeepData = s.KeepData
		entry.LeaveFiles = s.LeaveFiles
		entry.Rebuild = s.Rebuild && j.Traits().Destroys
		q.Command.Stores = append(q.Command.Stores, *entry)
	}

	if isVerified {
		q.Command.Overrides = rest.Spec.Overrides()
	}

	r.decide(q, jobs.Records, nodes)

	return q, nil
}

// CheckStillApproved returns a refusal if the approval of one of the stores of a job has ended, as of the latest session.
func (r *Reconciler) CheckStillApproved(jobs *Jobs, j *job.Job, stores ...job.StoreSpec) error {
	return r.advisor.checkApprovedAt(r.session.Snap.Stores, jobs, j, stores)
}

// checkApprovedAt implements [Reconciler.CheckStillApproved] for the given records of PD.
func (a advisor) checkApprovedAt(records []cluster.Store, jobs *Jobs, j *job.Job, stores []job.StoreSpec) error {
	now := jobs.Observation
	now.Stores = cluster.IndexStores(records)

	for _, s := range stores {
		if s.Rebuild && now.IsOvertaken(j, &s) {
			return a.newNotRebuiltError(&s)
		}

		if !now.HasApprovalEnded(j, &s) {
			continue
		}

		renewal := j.RepeatIntent().Command(a.clusterArgs, s.Key()).With(advice.DryRun)

		return failure.Refused.New(
			fmt.Sprintf("the approval to force-remove %s has ended, because the store has sent a heartbeat since the plan", &s),
			"if the store fails again, then review a new plan: %v", renewal)
	}

	return nil
}

// checkSilentSinceApproval returns an error if a store of a force-remove has sent a heartbeat since the approved plan,
// as during a prompt or the wait for the lock. The fence sees only the heartbeats during its own observation.
func (p *Pass) checkSilentSinceApproval(ctx context.Context) error {
	q := p.ledger.op.Job
	if q == nil {
		return nil
	}

	stores, _, err := p.Session.PD.Stores(ctx)
	if err != nil {
		return err
	}

	approved := &job.Job{Command: p.ledger.op.Name, Spec: p.Spec()}

	return p.ledger.advisor.checkApprovedAt(stores, q.Jobs, approved, approved.Spec.Stores)
}
