package reconcile

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Jobs are the jobs of a cluster, with the state of the cluster that their progress follows from.
// They are untrusted: use them to narrow a command, never to widen one.
type Jobs struct {
	job.Records
	job.Observation

	// conflicts are shown as cancellations in All and Protections, but are not stored yet.
	conflicts []conflict
}

// LoadJobs reads the jobs of the cluster of a session that has a snapshot.
func LoadJobs(ctx context.Context, sess *session.Session) (*Jobs, error) {
	return LoadJobsAt(ctx, sess, sess.Snap)
}

// LoadJobsAt is like [LoadJobs], but takes the states of the stores from a later snapshot than the session's.
func LoadJobsAt(ctx context.Context, sess *session.Session, snap *cluster.Snapshot) (*Jobs, error) {
	if sess.Snap.Members == nil {
		return nil, failure.Inconclusive.Wrap(
			fmt.Errorf("could not read the PD members: %w", sess.Snap.Unread[cluster.FieldMembers]), "")
	}

	records, err := storageOf(sess).List(ctx)
	if err != nil {
		return nil, err
	}

	jobs := &Jobs{Records: records}
	jobs.Observation = job.Observation{Stores: cluster.IndexStores(snap.Stores), Topology: sess.Topology}
	jobs.ApprovedHeartbeats = records.LastHeartbeats()

	if len(jobs.All) == 0 {
		return jobs, nil
	}

	if jobs.Hosts, err = sess.RemovedHosts(ctx); err != nil {
		return nil, err
	}

	if jobs.AwaitsResume, err = sess.ReadAwaitsResume(ctx); err != nil {
		return nil, err
	}

	// The snapshot is older than the jobs, so a store that has just started would look like a conflict in it.
	if slices.ContainsFunc(jobs.All, jobs.hasConflict) {
		stores, _, err := sess.PD.Stores(ctx)
		if err != nil {
			return nil, err
		}

		jobs.Stores = cluster.IndexStores(stores)
	}

	jobs.addConflicts()

	return jobs, nil
}

// LoadJobs reads the jobs for a command that can store one, and stores the conflicts that it finds.
func (r *Reconciler) LoadJobs(ctx context.Context) (*Jobs, error) {
	jobs, err := LoadJobs(ctx, r.session)
	if err != nil || r.IsDryRun() {
		return jobs, err
	}

	return jobs, jobs.saveConflicts(ctx, storageOf(r.session))
}

func (j *Jobs) hasConflict(one *job.Job) bool {
	return slices.ContainsFunc(one.Spec.Stores, func(s job.StoreSpec) bool { return j.HasConflict(one, &s) })
}

func storageOf(sess *session.Session) job.Storage {
	return job.Storage{Keys: sess.State, ClusterID: sess.Snap.ClusterID()}
}

// LocalApprovals returns the record of the jobs that were approved on this machine.
func LocalApprovals(env *session.Env) job.Approvals {
	return job.Approvals{Dir: filepath.Join(env.StateDir, "approvals")}
}

// Unfinished returns the jobs with remaining stores, the oldest first.
func (j *Jobs) Unfinished() []*job.Job {
	return lists.Where(j.All, func(one *job.Job) bool { return len(j.Remaining(one)) > 0 })
}

// isFinished reports whether a store of a job has reached its target without being cancelled.
func (j *Jobs) isFinished(one *job.Job, s *job.StoreSpec) bool {
	return !s.IsCancelled() && j.Phase(one, s).HasReached(s.Target)
}

// EntryOf returns the entry for a node in a spec, or nil.
func EntryOf(spec *job.Spec, n topology.Node) *job.StoreSpec {
	if n.Store != nil {
		return spec.Store(n.Store.ID, "")
	}

	return spec.Store(0, n.Instance.ID)
}

// Containing returns the jobs that still have work for a node, the oldest first. See also [Jobs.Having].
func (j *Jobs) Containing(n topology.Node) []*job.Job {
	return lists.Where(j.All, func(one *job.Job) bool {
		return EntryOf(&job.Spec{Stores: j.Remaining(one)}, n) != nil
	})
}

// Find is like [Jobs.Containing] for the jobs of one operation.
func (j *Jobs) Find(operation string, n topology.Node) []*job.Job {
	return lists.Where(j.Containing(n), func(one *job.Job) bool { return one.Command == operation })
}

// RemainingNodes returns the nodes of the remaining stores of a job, as a session has them now.
func (j *Jobs) RemainingNodes(sess *session.Session, one *job.Job) ([]topology.Node, error) {
	all := sess.Match(sess.Snap).All()

	var nodes []topology.Node

	for _, entry := range j.Remaining(one) {
		s := Store{ID: entry.ID, nodeID: entry.Node}
		if entry.ID != 0 {
			s.Node.Store = &cluster.Store{ID: entry.ID, Address: entry.Address}
		}

		err := s.resolve(sess, all, entry.Target)
		if in := s.Node.Instance; err == nil && in != nil && entry.Node != "" && in.ID != entry.Node {
			err = fmt.Errorf("store %d is node %s, but the approval is for %s", entry.ID, in.ID, entry.Node)
		}

		if err != nil {
			return nil, failure.Refused.Wrap(fmt.Errorf("resume job %s: %w", one.ID, err), "run the original command again")
		}

		nodes = append(nodes, s.Node)
	}

	return nodes, nil
}

// Having returns the jobs that list a node, finished or not, the oldest first.
func (j *Jobs) Having(n topology.Node) []*job.Job {
	return lists.Where(j.All, func(one *job.Job) bool { return EntryOf(&one.Spec, n) != nil })
}
