package job

import (
	"slices"

	"ebb/internal/x/lists"
)

// This file decides what a command may do to each store. It does no I/O, and does not know whether a person or
// --yes will approve the plan. docs/jobs.md describes the rules for users.

// A Command is what a command line asks for.
type Command struct {
	Intent
	// Stores are the selected stores, as [Intent.Entry] returns them.
	Stores []StoreSpec
	// Risks and Overrides are the values of --accept-risk and --override.
	Risks, Overrides []string
	// RemovesDeadStores is set for a scale-in that names only dead stores.
	RemovesDeadStores bool
}

// A Decision is what a [Command] may do.
type Decision struct {
	// Stores has an element for each store of the command, in the order in which they start.
	Stores []StoreDecision
	// OneByOne is set if the command asks for it, or inherits it from the job in which one of its stores is queued.
	OneByOne bool
	// IsRepeated is set if unfinished jobs of the same operation have all stores that the command works on.
	IsRepeated bool
	// Job is the unfinished job that the command updates, or nil if the command gets a job of its own.
	Job *Job
}

// A StoreDecision is what a command may do to one store.
type StoreDecision struct {
	// Entry is the store's entry in the job. It has the protections that the command obeys, and no deletions yet.
	Entry StoreSpec
	// Overridden are the protections that the command overrides.
	Overridden Protections
	// Listed has the deletions that all unfinished jobs list for the store. Any other directory is protected.
	// Listed is nil if no job has a list.
	Listed *StoreSpec

	// IsLeftOut is set if the command may not work on the store at all. One of the fields below has the reason.
	IsLeftOut bool
	// Blockers are the protections that keep the store from its target phase. Unless the store is left out, it
	// still becomes Tombstone.
	Blockers Protections
	// StoppedBy is another store of the command that was cancelled after it had started.
	StoppedBy *StoreSpec
	// Behind is a store that the command does not wait for, and that precedes this store in the job Queue.
	Behind *StoreSpec
	Queue  *Job
}

// Decide returns what a command may do, given the records and the observed state of the cluster.
func Decide(c Command, records Records, observed Observation) Decision {
	d := decider{command: c, observed: observed}
	d.jobs = lists.Where(records.All, func(j *Job) bool { return len(observed.Remaining(j)) > 0 })

	for _, store := range c.Stores {
		d.stores = append(d.stores, d.applyProtections(store, records.Protections.Of(&store)))
	}

	oneByOne := c.OneByOne

	if !c.RemovesDeadStores {
		d.applyStop()

		for _, queue := range lists.Where(d.jobs, d.isQueuedIn) {
			oneByOne = true

			d.applyQueue(queue)
		}
	}

	updated := d.findJobToUpdate()
	if updated != nil {
		d.adoptNodes(updated)
	}

	return Decision{Stores: d.stores, OneByOne: oneByOne, IsRepeated: d.isRepeated(), Job: updated}
}

// Blockers returns the protections that forbid the next step of a store in a phase. A running job calls it before
// each pass, because protections can be added at any time.
func (c *Command) Blockers(s *StoreSpec, phase Phase) Protections {
	isForced := c.Traits().Destroys
	startsLiveStore := phase == Pending && !c.RemovesDeadStores
	startsDeadStore := phase == Pending && c.RemovesDeadStores
	tearsDown := phase == Tombstone && s.Target == Removed && !isForced

	return lists.Where(s.Protections, func(p Protection) bool {
		if p.IsRebuild() {
			return !s.Rebuild && !startsDeadStore
		}

		if s.Rebuild && p.Kind == KindLeaveFiles { // a rebuild has to move the files
			return true
		}

		// The remaining kinds of readable records block nothing: they only change what happens to the files.
		if p.IsReadable() {
			return p.IsCancellation() || p.Kind == KindReusedAddress
		}

		// An unreadable record blocks every step that a record of its kind could forbid, but never delays the removal
		// of dead stores.
		if p.IsCancellation() {
			return isForced || startsLiveStore || tearsDown
		}

		return tearsDown && !s.LeaveFiles
	})
}

// TeardownBlockers returns the protections that keep the job from removing one of its stores once that is Tombstone.
func (j *Job) TeardownBlockers(s *StoreSpec) Protections {
	return (&Command{Intent: j.Intent()}).Blockers(s, Tombstone)
}

// decider has the state of one call of [Decide].
type decider struct {
	command  Command
	observed Observation
	// jobs are the unfinished jobs, the oldest first.
	jobs   []*Job
	stores []StoreDecision
}

func (d *decider) applyProtections(store StoreSpec, protections Protections) StoreDecision {
	s := StoreDecision{Entry: store, Listed: d.findListed(&store)}

	for _, p := range protections {
		if slices.Contains(d.command.Overrides, p.ID) {
			s.Overridden = append(s.Overridden, p)
		} else {
			s.Entry.protect(p)
		}
	}

	s.Entry.Overrides = s.Overridden.IDs()

	nextStepBlockers := d.command.Blockers(&s.Entry, d.observed.phaseInPD(&store))
	teardownBlockers := d.command.Blockers(&s.Entry, Tombstone)
	s.IsLeftOut = len(nextStepBlockers) > 0
	s.Blockers = lists.AppendNew(nextStepBlockers, teardownBlockers...)

	return s
}

// findListed returns the value of [StoreDecision.Listed].
func (d *decider) findListed(store *StoreSpec) (listed *StoreSpec) {
	for _, j := range d.jobs {
		entry := d.remainingIn(j).Store(store.ID, store.Node)
		if entry == nil || entry.Host == "" { // the job has no list
			continue
		}

		if j.Traits().Destroys { // a rebuild lists what it moves, and not what may be deleted
			continue
		}

		if listed == nil {
			listed = entry
		} else {
			listed = new(listed.narrow(entry))
		}
	}

	return listed
}

// applyStop leaves out all stores that have not started, if any store of the command was cancelled after its start.
func (d *decider) applyStop() {
	stopper := slices.IndexFunc(d.stores, func(s StoreDecision) bool { return s.Entry.StopsQueue() })
	if stopper < 0 {
		return
	}

	for i, s := range d.stores {
		if d.wouldStart(s) {
			d.stores[i].IsLeftOut = true
			d.stores[i].StoppedBy = new(d.stores[stopper].Entry)
		}
	}
}

// isQueuedIn reports whether the command would start a store that waits in a job with --one-by-one.
func (d *decider) isQueuedIn(j *Job) bool {
	if j.Command != d.command.Operation || !j.Spec.OneByOne {
		return false
	}

	return slices.ContainsFunc(d.stores, func(s StoreDecision) bool {
		return d.wouldStart(s) && d.remainingIn(j).Store(s.Entry.ID, "") != nil
	})
}

// applyQueue gives the stores the order of a job, so that two processes start the same store next. It leaves out the
// stores that would jump the queue.
func (d *decider) applyQueue(queue *Job) {
	position := func(s StoreDecision) int {
		if i := slices.IndexFunc(queue.Spec.Stores, func(other StoreSpec) bool { return other.ID == s.Entry.ID }); i >= 0 {
			return i
		}

		return len(queue.Spec.Stores)
	}
	slices.SortStableFunc(d.stores, func(a, b StoreDecision) int { return position(a) - position(b) })

	for i, s := range d.stores {
		if ahead := d.findStoreAhead(queue, &s.Entry); ahead != nil && d.wouldStart(s) {
			d.stores[i].IsLeftOut = true
			d.stores[i].Behind = ahead
			d.stores[i].Queue = queue
		}
	}
}

// findStoreAhead returns a store of a queue that has to leave before store, and that the command does not wait for.
func (d *decider) findStoreAhead(queue *Job, store *StoreSpec) *StoreSpec {
	isBefore := true

	for _, other := range d.observed.Remaining(queue) {
		if other.ID == store.ID {
			isBefore = false
			continue
		}

		isIncluded := d.included().Store(other.ID, other.Node) != nil
		if isIncluded && store.Target.HasReached(Tombstone) { // the command waits for it
			continue
		}

		isStartedByQueue := queue.Spec.QueueStopper() == nil && len(d.command.Blockers(&other, Pending)) == 0
		willStart := isIncluded || isStartedByQueue
		phase := d.observed.phaseInPD(&other)
		startsFirst := phase == Pending && isBefore && willStart

		if phase == Offline || startsFirst {
			return &other
		}
	}

	return nil
}

// isRepeated returns the value of [Decision.IsRepeated].
func (d *decider) isRepeated() bool {
	stores := d.included().Stores

	for _, s := range stores {
		if !slices.ContainsFunc(d.jobs, func(j *Job) bool { return d.isPartOf(j, s) }) {
			return false
		}
	}

	return len(stores) > 0
}

// findJobToUpdate returns the newest job that the command repeats as a whole, or nil. A command that repeats only
// a part of a job gets a new job, so that the other stores keep their approval.
func (d *decider) findJobToUpdate() *Job {
	included := d.included()

	for _, j := range slices.Backward(d.jobs) {
		isStopped := slices.ContainsFunc(j.Spec.Stores, func(s StoreSpec) bool { return s.IsCancelled() && s.StopsQueue() })
		lacksStore := slices.ContainsFunc(included.Stores, func(s StoreSpec) bool { return !d.isPartOf(j, s) })
		hasOtherWork := !included.Includes(d.observed.Remaining(j))

		if !isStopped && !lacksStore && !hasOtherWork {
			return j
		}
	}

	return nil
}

// adoptNodes copies the node from a job to each store that has left the topology. Otherwise [Spec.Narrow] would
// drop the store, because its nodes differ.
func (d *decider) adoptNodes(j *Job) {
	for i, s := range d.stores {
		if stored := j.Spec.Store(s.Entry.ID, ""); stored != nil && s.Entry.Node == "" {
			d.stores[i].Entry.Node = stored.Node
		}
	}
}

// isPartOf reports whether a job of the command's operation approves a store.
func (d *decider) isPartOf(j *Job, s StoreSpec) bool {
	entry := j.Spec.Store(s.ID, s.Node)
	return j.Command == d.command.Operation && entry != nil && !entry.IsCancelled()
}

func (d *decider) wouldStart(s StoreDecision) bool {
	return !s.IsLeftOut && d.observed.phaseInPD(&s.Entry) == Pending
}

// included returns the stores that are not left out.
func (d *decider) included() *Spec {
	spec := new(Spec)

	for _, s := range d.stores {
		if !s.IsLeftOut {
			spec.Stores = append(spec.Stores, s.Entry)
		}
	}

	return spec
}

func (d *decider) remainingIn(j *Job) *Spec { return &Spec{Stores: d.observed.Remaining(j)} }
