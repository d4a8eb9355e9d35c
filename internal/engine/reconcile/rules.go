package reconcile

import (
	"errors"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// rule is how the protocol treats one kind of step. A step of a kind without a rule is refused.
type rule struct {
	// covers reports whether the approval covers a step for one of its stores. It is nil for a step that needs
	// no approval.
	covers func(subject) bool
	lock   lockUse
	// isIrreversible saves PD's metadata before the change.
	isIrreversible bool
	// needsSilence is set for a step of a force-remove, whose approval ends with the next heartbeat of the store.
	needsSilence bool
	// isUndo is set for a step that only undoes a scale-in. A store loses Regions for as long as such a step waits,
	// so it also runs if etcd stores neither the audit entry nor the lock, or another tool has PD's maintenance lock.
	isUndo bool
	// awaitsTiup is set for a step that would make a running tiup command fail, or that tiup would overwrite.
	// No step that takes a dead store offline or cancels a scale-in has it.
	awaitsTiup bool
}

// lockUse is how a step uses the lock.
type lockUse int

const (
	// lockedStep holds the lock of the cluster during the checks and the step.
	lockedStep lockUse = iota //nolint:unused // the zero value
	// lockedChecks releases that lock for a step that can take hours.
	lockedChecks
	// lockedOrphans is like lockedStep with a lock of its own, so that thousands of steps block no scale-in.
	lockedOrphans
	// unlocked is for a step that has to work immediately, even during another operation.
	unlocked
)

// rules has the rule for each kind of step.
var rules = map[change.Kind]rule{
	change.StepSetOffline:  {covers: func(s subject) bool { return s.isScaledIn() || s.needsNoSpec() }},
	change.StepEvictLeader: {covers: subject.isScaledIn},
	change.StepMarkOffline: {covers: subject.isScaledIn},
	change.StepMoveRegion:  {covers: func(s subject) bool { return s.reaches(job.Offline) }},

	// The store of this step is a dead target of PD's operators, so the spec need not list it.
	change.StepCancelWaiting: {covers: func(s subject) bool { return s.isShown || s.anyReaches(job.Offline) }},
	// This step needs no approval, because it only cleans up after a scale-in that has ended.
	change.StepStopEviction: {},

	change.StepCancelInJob:   {covers: subject.isCancelled, isUndo: true},
	change.StepSetUp:         {covers: subject.isCancelled, isUndo: true},
	change.StepRestoreLimit:  {covers: subject.isCancelled, isUndo: true},
	change.StepUnmarkOffline: {covers: subject.isCancelled, isUndo: true},

	change.StepSetThrottle: {covers: func(s subject) bool { return s.isShown || s.operation.Cancels }, lock: unlocked},
	change.StepSetSpeed:    {covers: isShown, lock: unlocked},

	change.StepFence: {
		covers:       func(s subject) bool { return s.needsNoSpec() || s.isForceRemoved() },
		lock:         lockedChecks,
		needsSilence: true,
	},
	change.StepForceDelete: {covers: subject.isForceRemoved, isIrreversible: true, needsSilence: true},
	change.StepRemovePeer:  {covers: isShown, lock: lockedOrphans, isIrreversible: true},

	// These steps are short. They hold the lock, so that no other rebuild starts the new store during a move.
	change.StepKeepNode:  {covers: subject.isRebuilt, awaitsTiup: true},
	change.StepMoveData:  {covers: subject.movesPath, isIrreversible: true, awaitsTiup: true},
	change.StepStartUnit: {covers: subject.isRebuilt, isIrreversible: true, awaitsTiup: true},

	change.StepStopUnit:       onHost(subject.isPruned),
	change.StepDisableUnit:    onHost(subject.isPruned),
	change.StepVerifyStopped:  onHost(subject.isPruned),
	change.StepRemoveUnitFile: onHost(subject.isPruned),
	change.StepDeleteDir:      onHost(subject.mayDeletePath),
	change.StepRename:         onHost(subject.mayRenamePath),
	change.StepCleaned:        onHost(subject.isPruned),
	change.StepCleanLater:     onHost(subject.isPruned),

	change.StepRemoveTargets:      {covers: func(s subject) bool { return s.removesNode() && s.entry.RemoveTargets }, lock: lockedChecks},
	change.StepRemoveStaleTargets: {covers: isShown, lock: lockedChecks},
	change.StepRemoveFromTopology: {covers: subject.removesNode, isIrreversible: true, awaitsTiup: true},
	change.StepRemoveTombstone:    {covers: func(s subject) bool { return s.isShown || s.anyReaches(job.Removed) }, isIrreversible: true},

	change.StepStopPD:           {covers: isShown},
	change.StepStartEmptyPD:     {covers: isShown},
	change.StepWriteBackup:      {covers: isShown},
	change.StepStopNewPD:        {covers: isShown},
	change.StepStartPD:          {covers: isShown},
	change.StepResumeScheduling: {covers: isShown},
	change.StepEndRestore:       {covers: isShown},

	change.StepCompact:        {covers: isShown},
	change.StepTransferLeader: {covers: isShown},
	change.StepDefragment:     {covers: isShown},
	change.StepClearAlarm:     {covers: isShown},
	change.StepVerifyPD:       {covers: isShown},
}

func onHost(covers func(subject) bool) rule {
	return rule{covers: covers, lock: lockedChecks, isIrreversible: true, awaitsTiup: true}
}

// errNotCovered stops a step that nobody has approved.
var errNotCovered = errors.New("the approved job does not include it")

// storeRef identifies a store by its ID or, if that is 0, by its node. The zero value is no store.
type storeRef struct {
	id   cluster.StoreID
	node string
}

func (ref storeRef) is(s Store) bool {
	if ref.id != 0 {
		return s.ID == ref.id
	}

	return ref.node != "" && s.nodeID == ref.node
}

// refsOf returns the stores that a step changes. A step for the whole cluster has one zero storeRef.
func refsOf(step *change.Step) (refs []storeRef) {
	for _, node := range step.Nodes {
		refs = append(refs, storeRef{node: node})
	}

	if refs == nil {
		refs = append(refs, storeRef{step.StoreID, step.Node})
	}

	return refs
}

// shownStep is a step of a confirmed plan.
type shownStep struct {
	kind  change.Kind
	store storeRef
}

// subject is a step for one store, with all that is approved for that store.
type subject struct {
	step *change.Step
	// operation has the traits of the command that was approved.
	operation change.Traits
	spec      *job.Spec
	// entry is the store's entry in spec, or nil.
	entry *job.StoreSpec
	// isShown is set if a confirmed plan has this kind of step for the store.
	isShown bool
	// isNamed is set if the operation was started for the store.
	isNamed bool
}

func isShown(s subject) bool { return s.isShown }

func (s subject) needsNoSpec() bool { return s.isShown && s.operation.StepWithoutSpec == s.step.Kind }

// reaches reports whether the spec approves taking the store to a phase.
func (s subject) reaches(phase job.Phase) bool {
	return s.entry != nil && !s.entry.IsCancelled() && s.entry.Target.HasReached(phase)
}

func (s subject) anyReaches(phase job.Phase) bool {
	return slices.ContainsFunc(s.spec.Stores, func(entry job.StoreSpec) bool { return !entry.IsCancelled() && entry.Target.HasReached(phase) })
}

func (s subject) isScaledIn() bool { return s.operation.Drains && s.reaches(job.Offline) }

// isCancelled covers all steps of a cancellation. They need not have been shown, because cancel-offline plans again
// once it holds the lock.
func (s subject) isCancelled() bool { return s.operation.Cancels && s.isNamed }

func (s subject) isForceRemoved() bool {
	return s.operation.Destroys && s.isShown && s.reaches(job.Removed)
}

func (s subject) removesNode() bool { return s.reaches(job.Removed) && !s.entry.Rebuild }

func (s subject) isRebuilt() bool {
	return s.operation.Destroys && s.reaches(job.Removed) && s.entry.Rebuild
}

func (s subject) movesPath() bool {
	return s.isRebuilt() && s.isShown && !s.entry.LeaveFiles && s.entry.CoversPath(s.step.Host, s.step.Path)
}

func (s subject) isPruned() bool { return s.operation.TearsDown && s.removesNode() }

func (s subject) mayRenamePath() bool {
	if !s.isPruned() || s.entry.LeaveFiles || s.spec.Cleanup == job.CleanupNever {
		return false
	}

	return s.entry.CoversPath(s.step.Host, s.step.Path)
}

func (s subject) mayDeletePath() bool { return s.mayRenamePath() && !s.entry.KeepData }

// addShown records the steps and the warnings of a confirmed plan.
func (a *approval) addShown(plan *change.Plan) {
	a.operation = change.TraitsOf(plan.Command)
	a.warnings = warningsOf(plan)

	if a.shown == nil {
		a.shown = make(map[shownStep]bool)
	}

	for i := range plan.Steps {
		for _, ref := range refsOf(&plan.Steps[i]) {
			a.shown[shownStep{plan.Steps[i].Kind, ref}] = true
		}
	}
}

// covers reports whether the approval covers a step for all of its stores. named are the stores of the operation.
func (a *approval) covers(step *change.Step, named Stores) bool {
	rule, isKnown := rules[step.Kind]
	if !isKnown {
		return false
	}

	if rule.covers == nil {
		return true
	}

	for _, ref := range refsOf(step) {
		s := subject{
			step:      step,
			operation: a.operation,
			spec:      &a.spec,
			entry:     a.spec.Store(ref.id, ref.node),
			isShown:   a.shown[shownStep{step.Kind, ref}],
			isNamed:   slices.ContainsFunc(named, ref.is),
		}
		if !rule.covers(s) {
			return false
		}
	}

	return true
}

// hasStep reports whether the rule of a pending step satisfies match.
func hasStep(plan *change.Plan, match func(rule) bool) bool {
	return slices.ContainsFunc(plan.Steps, func(s change.Step) bool { return !s.Done && match(rules[s.Kind]) })
}

// leadsToIrreversibleStep reports whether an approval lets such a step run, now or in a later task. Every removal
// ends with one, also if its first plan only sets a store Offline.
func (c *Confirmation) leadsToIrreversibleStep() bool {
	if c.Plan.Err() != nil {
		return false
	}

	removesLater := c.Plan.HasLaterChanges && subject{spec: &c.Spec}.anyReaches(job.Removed)

	return removesLater || hasStep(c.Plan, func(r rule) bool { return r.isIrreversible })
}
