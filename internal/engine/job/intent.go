package job

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/plan/change"
	"ebb/pdclient/cluster"
)

// Intent is what an operator asks of a job, apart from its stores: a command and its flags.
//
// It omits the flags that approve something, such as --accept-risk and --override. Anyone who can write to PD can forge
// a job, so ebb must not copy these flags from a job into a printed command.
type Intent struct {
	// Operation is scale-in, prune or force-remove.
	Operation string
	// Target is Removed, except for a scale-in without --prune.
	Target Phase

	// OneByOne, EvictLeader, Speed, To and Cleanup become the fields of the [Spec].
	OneByOne    bool
	EvictLeader bool
	Speed       Speed
	To          []cluster.StoreID
	Cleanup     Cleanup

	// KeepData and Rebuild become the fields of each [StoreSpec].
	KeepData bool
	Rebuild  bool
	// KeepMonitoring leaves the configuration of Prometheus unchanged.
	KeepMonitoring bool
}

// Traits returns the traits of the intent's operation.
func (i Intent) Traits() change.Traits { return change.TraitsOf(i.Operation) }

// Options returns the flags that express the intent. It omits those that the operation does not have.
func (i Intent) Options() (options []advice.Option) {
	addIf := func(isSet bool, option advice.Option) {
		if isSet {
			options = append(options, option)
		}
	}

	traits, removes := i.Traits(), i.Target == Removed

	if traits.Drains {
		addIf(i.OneByOne, advice.OneByOne)
		addIf(i.Target == Tombstone && !i.OneByOne, advice.Wait)
		addIf(removes, advice.ThenPrune)
		addIf(i.EvictLeader, advice.EvictLeader)
		addIf(len(i.To) > 0, advice.To(i.To...))
	}

	if traits.TearsDown {
		addIf(i.KeepData && i.Cleanup != CleanupNever, advice.KeepData)
		addIf(i.Cleanup != CleanupNow, i.Cleanup.Option())
	}

	addIf(traits.Destroys && i.Rebuild, advice.Rebuild)
	addIf(removes && i.KeepMonitoring, advice.KeepMonitoring)
	addIf((traits.Drains || traits.Destroys) && i.Speed != DefaultSpeed, advice.Speed(string(i.Speed)))

	return options
}

// Command returns the command line for the stores with these names.
func (i Intent) Command(clusterArgs advice.ClusterArgs, names ...string) advice.Command {
	return advice.Action(i.Operation).On(clusterArgs).WithNodes(names...).With(i.Options()...)
}

// FinishWith returns the intent to finish a removal with another command. What the operator has chosen to keep is still kept.
func (i Intent) FinishWith(operation string, cleanup Cleanup) Intent {
	return Intent{Operation: operation, Target: Removed, Cleanup: cleanup, KeepData: i.KeepData, KeepMonitoring: i.KeepMonitoring}
}

// Entry returns the entry of a store with the choices of the intent. It approves no deletions, and no edit of Prometheus.
func (i Intent) Entry(store StoreSpec) StoreSpec {
	store.Target = i.Target
	store.KeepData = i.KeepData
	store.LeaveFiles = i.Cleanup == CleanupNever
	store.Rebuild = i.Rebuild

	return store
}

// Spec returns the spec that approves the intent for the entries of some stores.
func (i Intent) Spec(entries []StoreSpec, acceptedRisks []string) Spec {
	return Spec{
		Stores:        entries,
		AcceptedRisks: acceptedRisks,
		OneByOne:      i.OneByOne,
		EvictLeader:   i.EvictLeader,
		Speed:         i.Speed,
		To:            i.To,
		Cleanup:       i.Cleanup,
	}
}

// Intent returns the intent of the job. It omits KeepData, which is stored as a protection, and applies without the flag.
func (j *Job) Intent() Intent {
	spec := &j.Spec
	isRebuild := j.Traits().Destroys && spec.HasRebuild()

	return Intent{
		Operation:      j.Command,
		Target:         spec.Target(),
		OneByOne:       spec.OneByOne,
		EvictLeader:    spec.EvictLeader,
		Speed:          spec.Speed,
		To:             spec.To,
		Cleanup:        spec.Cleanup,
		Rebuild:        isRebuild,
		KeepMonitoring: spec.Target() == Removed && !isRebuild && !spec.removesTargets(),
	}
}

// RepeatIntent is like [Job.Intent], for a command that ebb prints. It also lacks --cleanup=never, because a forged job
// must not make that choice for the operator. If someone has made it, its protection applies anyway.
func (j *Job) RepeatIntent() Intent {
	intent := j.Intent()
	if intent.Cleanup == CleanupNever {
		intent.Cleanup = CleanupNow
	}

	return intent
}
