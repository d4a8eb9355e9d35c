package reconcile

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"ebb/internal/advice"
	"ebb/internal/failure"
	"ebb/internal/job"
	"ebb/internal/lists"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Jobs are the jobs of a cluster, with the state of the cluster that their progress follows from.
// They are untrusted: use them to narrow a command, never to widen one.
type Jobs struct {
	// All are the valid jobs, the oldest first.
	All []*job.Job
	// Invalid are the keys of the jobs that could not be read.
	Invalid []string
	job.Observation

	// unsaved are the stores that another tool has set Up again, and whose jobs in PD do not record that.
	unsaved []observedCancellation
}

type observedCancellation struct {
	jobID string
	entry job.StoreSpec
}

// LoadJobs reads the jobs of the cluster of a session that has a snapshot.
func LoadJobs(ctx context.Context, sess *session.Session) (*Jobs, error) {
	if sess.Snap.Members == nil {
		return nil, failure.Inconclusive.Wrap(
			fmt.Errorf("could not read the PD members: %w", sess.Snap.Unread[cluster.FieldMembers]), "")
	}

	all, invalid, err := storageOf(sess).List(ctx)
	if err != nil {
		return nil, err
	}

	warnOfOldApprovals(ctx, sess)

	jobs := &Jobs{All: all, Invalid: invalid}
	jobs.Observation = job.Observation{Stores: cluster.IndexStores(sess.Snap.Stores), Topology: sess.Topology}

	if len(all) == 0 {
		return jobs, nil
	}

	if jobs.Hosts, err = sess.RemovedHosts(ctx); err != nil {
		return nil, err
	}

	// The snapshot is older than the jobs, so a store that has just started would look cancelled in it.
	if slices.ContainsFunc(all, jobs.hasUnrecordedCancellation) {
		stores, _, err := sess.PD.Stores(ctx)
		if err != nil {
			return nil, err
		}

		jobs.Stores = cluster.IndexStores(stores)
	}

	for _, j := range all {
		for i := range j.Spec.Stores {
			if s := &j.Spec.Stores[i]; s.Cancelled == nil && jobs.Cancellation(j, s) != nil {
				s.Cancelled = jobs.Cancellation(j, s)
				jobs.unsaved = append(jobs.unsaved, observedCancellation{j.ID, *s})
			}
		}
	}

	return jobs, nil
}

// oldApprovalPrefix is where unreleased versions stored the approval of scale-in --prune, by store ID.
const oldApprovalPrefix = state.Prefix + "agreed/"

// warnOfOldApprovals warns of such approvals for stores that are still leaving. They approve nothing.
func warnOfOldApprovals(ctx context.Context, sess *session.Session) {
	var ids []cluster.StoreID

	_ = sess.State.List(ctx, oldApprovalPrefix, func(key string, _ []byte) { // without a response, nothing is lost
		for _, s := range sess.Snap.Stores {
			if key == oldApprovalPrefix+s.ID.String() && s.State != cluster.Up {
				ids = append(ids, s.ID)
			}
		}
	})

	if ids != nil && sess.State.IsFirstReport(oldApprovalPrefix) {
		sess.Env.Warnf("an unreleased version of ebb approved the removal of %s (keys below %s), and this version ignores that approval",
			cluster.StoresText(ids), oldApprovalPrefix)
		sess.Env.Hintf("to approve it again: %v", advice.ScaleIn.On(sess.Flags, ids...).With(advice.ThenPrune))
	}
}

func (j *Jobs) hasUnrecordedCancellation(one *job.Job) bool {
	return slices.ContainsFunc(one.Spec.Stores, func(s job.StoreSpec) bool {
		return s.Cancelled == nil && j.Cancellation(one, &s) != nil
	})
}

// saveCancellations stores the cancellations by other tools in their jobs. They can only be observed
// while the store is Up, so a later scale-in would otherwise revive the approval of the earlier one.
func (j *Jobs) saveCancellations(ctx context.Context, sess *session.Session) error {
	for _, c := range j.unsaved {
		err := storageOf(sess).Update(ctx, c.jobID, func(stored *job.Job) {
			entry := stored.Spec.Store(c.entry.ID, c.entry.Node)
			if entry == nil || entry.Cancelled != nil {
				return
			}

			// Another status is from a new approval, which has lifted the cancellation.
			if status := stored.Status.Stores[entry.Key()]; status.Phase >= job.Offline && status.Since.Equal(c.entry.Cancelled.Time) {
				entry.Cancelled = c.entry.Cancelled
			}
		})
		if err != nil && !isJobLost(err) {
			return err
		}
	}

	j.unsaved = nil

	return nil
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

// Selector returns the [job.Job.Selector] of a command that names its stores with names.
func Selector(names []string) string {
	return strings.Join(slices.Sorted(strings.SplitSeq(strings.Join(names, ","), ",")), ",")
}

// Previous returns the unfinished job of an earlier run of a command, or nil. That is the newest job of
// the operation that has the same selector, or whose stores the command names in another way.
func (j *Jobs) Previous(operation, selector string, nodes []topology.Node) *job.Job {
	for _, one := range slices.Backward(j.Unfinished()) {
		if one.Operation == operation && (selector != "" && one.Selector == selector || hasSameStores(one, selector, nodes)) {
			return one
		}
	}

	return nil
}

// hasSameStores reports whether a command names the stores of a job. A store that was removed is not among
// the nodes of the command, so only the selector can name it.
func hasSameStores(one *job.Job, selector string, nodes []topology.Node) bool {
	names := strings.Split(selector, ",")
	entries := lists.Map(nodes, func(n topology.Node) *job.StoreSpec { return EntryOf(&one.Spec, n) })

	for i := range one.Spec.Stores {
		if s := &one.Spec.Stores[i]; !slices.Contains(entries, s) && !slices.ContainsFunc(names, s.HasName) {
			return false
		}
	}

	return !slices.Contains(entries, nil)
}

// isFinished reports whether a store of a job has reached its target without being cancelled.
func (j *Jobs) isFinished(one *job.Job, s *job.StoreSpec) bool {
	return s.Cancelled == nil && j.Phase(one, s) >= s.Target
}

// EntryOf returns the entry for a node in a spec, or nil.
func EntryOf(spec *job.Spec, n topology.Node) *job.StoreSpec {
	if n.Store != nil {
		return spec.Store(n.Store.ID, "")
	}

	return spec.Store(0, n.Instance.ID)
}

// WithoutCancelled leaves out, with a warning, the nodes that were cancelled in a job. previous can be nil.
func WithoutCancelled(sess *session.Session, previous *job.Job, nodes []topology.Node) []topology.Node {
	if previous == nil {
		return nodes
	}

	return lists.Without(nodes, func(n topology.Node) bool {
		entry := EntryOf(&previous.Spec, n)
		if entry == nil || entry.Cancelled == nil {
			return false
		}

		sess.Env.Warnf("%s will not be removed: %s cancelled it in job %s", entry, actorOf(entry.Cancelled), previous.ID)
		sess.Env.Hintf("to add it again, confirm the plan in a terminal, or specify it in a separate command")

		return true
	})
}

// Containing returns the jobs in which a node remains, the oldest first.
func (j *Jobs) Containing(n topology.Node) []*job.Job {
	return lists.Where(j.All, func(one *job.Job) bool {
		return EntryOf(&job.Spec{Stores: j.Remaining(one)}, n) != nil
	})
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

// Cancel takes a node out of a job. With stopsQueue, no queued store of the job starts any more.
func Cancel(ctx context.Context, sess *session.Session, id string, n topology.Node, stopsQueue bool) error {
	return storageOf(sess).Update(ctx, id, func(stored *job.Job) {
		if entry := EntryOf(&stored.Spec, n); entry != nil && entry.Cancelled == nil {
			entry.Cancelled = &job.Cancellation{Actor: sess.Env.Actor, Time: sess.Env.Now().UTC(), StopsQueue: stopsQueue}
		}
	})
}
