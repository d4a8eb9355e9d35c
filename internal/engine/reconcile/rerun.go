package reconcile

import (
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// NewJobRequest returns the request for a command that names its stores with names, and the nodes that the command
// may work on. It continues the unfinished job of an earlier run.
//
// Repeating a command is no decision. Unless a person will confirm the plan, the result therefore lacks the stores
// that were cancelled since an earlier run, and those that its job does not list. Each gets a warning, and
// a hint with a command of its own. options are those of the present command that such a command must not lose.
func (r *Reconciler) NewJobRequest(
	jobs *Jobs, operation string, names []string, nodes []topology.Node, options ...advice.Option,
) (*JobRequest, []topology.Node) {
	sess := r.session
	q := &JobRequest{Jobs: jobs, Command: job.Command{Operation: operation, Selector: selectorOf(names)}}
	q.Previous = jobs.findUnfinished(q.Command, nodes)

	return q, lists.Without(nodes, func(n topology.Node) bool {
		store := newStore(n, 0)
		cancelled := q.findCancellation(store)
		earlier, record := q.findEarlierRun(), jobs.Cancelled.Of(store.Spec(job.Pending))

		switch {
		case r.config.Interactive:
			if cancelled != nil {
				sess.Env.Notef("%s cancelled %s; this plan includes it again", actorOf(cancelled), store)
			}

			return false

		case record != nil && record.InvalidKey != "":
			sess.Env.Warnf("%s will not be removed: ebb cannot read the record of its cancellation", store)
			sess.Env.Hintf("to add it again, confirm the plan in a terminal, or delete the key %s", record.InvalidKey)

		case cancelled != nil:
			var where string
			if earlier != nil && store.In(&earlier.Spec) != nil {
				where = " in job " + earlier.ID
			} else if q.Command.Selector != "" {
				where = " after an earlier run of this command"
			}

			sess.Env.Warnf("%s will not be removed: %s cancelled it%s", store, actorOf(cancelled), where)
			sess.Env.Hintf("to add it again, confirm the plan in a terminal, or run: %v", q.separateCommand(sess, store, options))

		case earlier != nil && store.In(&earlier.Spec) == nil:
			sess.Env.Warnf("%s will not be removed: it was not in the plan that %s approved", store, earlier.Actor)
			sess.Env.Hintf("to remove it as well: %v", q.separateCommand(sess, store, options))

		default:
			return false
		}

		return true
	})
}

// selectorOf returns the [job.Job.Selector] of a command that names its stores with names.
func selectorOf(names []string) string {
	return strings.Join(slices.Sorted(strings.SplitSeq(strings.Join(names, ","), ",")), ",")
}

// findUnfinished returns the unfinished job of an earlier run of a command, or nil. That is the newest job of
// the operation that has the same selector, or whose stores the command names in another way.
func (j *Jobs) findUnfinished(c job.Command, nodes []topology.Node) *job.Job {
	for _, one := range slices.Backward(j.Unfinished()) {
		hasSameSelector := c.Selector != "" && one.Selector == c.Selector
		if one.Operation == c.Operation && (hasSameSelector || hasSameStores(one, c.Selector, nodes)) {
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

// findEarlierRun returns the job whose stores are all that a repetition of the command covers, or nil. A prune
// without names is meant for whichever stores are Tombstone.
func (q *JobRequest) findEarlierRun() *job.Job {
	if q.Previous != nil || q.Command.Selector == "" {
		return q.Previous
	}

	for _, one := range slices.Backward(q.Jobs.All) {
		if one.Command() == q.Command {
			return one
		}
	}

	return nil
}

// findCancellation returns the cancellation that keeps the command from working on a store, or nil.
func (q *JobRequest) findCancellation(s Store) *job.Cancellation {
	if q.Previous != nil {
		if entry := s.In(&q.Previous.Spec); entry != nil && entry.Cancelled != nil {
			return entry.Cancelled
		}
	}

	switch c := q.Jobs.Cancelled.Of(s.Spec(job.Pending)); {
	case c == nil:
	case slices.Contains(c.Commands, q.Command):
		return &c.Cancellation
	case q.Command.Selector == "" && !c.IsSuperseded: // a command without names is no decision about any store
		return &c.Cancellation
	}

	return nil
}

// separateCommand returns a command for one store that is not the repetition of an earlier one, and needs no terminal.
func (q *JobRequest) separateCommand(sess *session.Session, s Store, options []advice.Option) advice.Command {
	isRepetition := func(names []string) bool {
		other := &JobRequest{Jobs: q.Jobs, Command: job.Command{Operation: q.Command.Operation, Selector: selectorOf(names)}}
		other.Previous = q.Jobs.findUnfinished(other.Command, []topology.Node{s.Node})
		earlier := other.findEarlierRun()

		return other.findCancellation(s) != nil || earlier != nil && s.In(&earlier.Spec) == nil
	}

	id := session.NodeName(s.Node)

	names := []string{id}
	if isRepetition(names) {
		names = []string{s.Node.Name()}
	}

	for len(names) <= len(q.Jobs.All) && isRepetition(names) { // a store can be named several times
		names = append(names, id)
	}

	return advice.Action(q.Command.Operation).On(sess.Flags).WithNodes(names...).With(options...).With(advice.Yes)
}
