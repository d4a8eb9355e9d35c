// Package jobview describes the stored jobs for a reader: the state of each job, and what each of its stores is
// waiting for. It changes nothing.
package jobview

import (
	"cmp"
	"fmt"
	"slices"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// The states of a job.
const (
	Running     = "running"     // a process is running it
	Interrupted = "interrupted" // it is unfinished, and no process is running it
	Stopped     = "stopped"     // a cancellation has stopped its queue
	Finished    = "finished"    // each store has reached its target or was cancelled
)

// JobView is a job with its progress, as the cluster shows it now.
type JobView struct {
	*job.Job
	// State is running, interrupted, stopped or finished.
	State string `json:"state"`
	// RunBy is the user who is running the job, as user@host.
	RunBy  string      `json:"run_by,omitempty"`
	Stores []StoreView `json:"stores"`
	// Cordons reports whether the cordons of the process that runs the job are in force.
	Cordons []limits.Status `json:"cordons,omitempty"`
	// AwaitsResume is set between ebb pd restore and ebb pd resume.
	AwaitsResume bool `json:"-"`
}

// StoreView is the progress of one store of a job.
type StoreView struct {
	job.StoreSpec
	// Phase is Pending, Offline, Tombstone or Removed.
	Phase job.Phase `json:"phase"`
	// WaitingFor describes the next required event. It is omitted for a finished or cancelled store.
	WaitingFor string `json:"waiting_for,omitempty"`
	// Throttle contains the pause, the window and the rate cap of the store.
	Throttle limits.Settings `json:"throttle,omitzero"`
	// Limit reports whether the pause, the closed window or the rate cap of a leaving store is in force.
	Limit *limits.Status `json:"limit,omitempty"`
}

// New returns the progress of a job. commands are the entries of the audit log.
func New(jobs *reconcile.Jobs, one *job.Job, commands []state.Operation, own *limits.State) JobView {
	view, remaining := JobView{Job: one, State: Interrupted, AwaitsResume: jobs.AwaitsResume}, jobs.Remaining(one)
	running := slices.IndexFunc(commands, func(o state.Operation) bool { return o.Job == one.ID && o.Result == state.Running })

	switch {
	case len(remaining) == 0:
		view.State = Finished
	case running >= 0:
		view.State, view.RunBy = Running, commands[running].Actor
		view.Cordons = own.CordonsOf(commands[running].ID)
	case one.Spec.QueueStopper() != nil:
		view.State = Stopped
	}

	var ahead *job.StoreSpec // the store that a queued one waits for

	for i, s := range one.Spec.Stores {
		store := StoreView{StoreSpec: s, Phase: jobs.Phase(one, &s)}

		if s.Cancelled == nil && !store.Phase.HasReached(s.Target) {
			store.WaitingFor = view.waitingFor(&store, ahead)
			store.describeLimit(own)

			if jobs.AwaitsResume {
				store.WaitingFor = "ebb pd resume"
			}

			if !store.Phase.HasReached(job.Tombstone) {
				ahead = &one.Spec.Stores[i]
			}
		}

		view.Stores = append(view.Stores, store)
	}

	return view
}

// Limits returns the status of the job's pauses, windows, rate caps and cordons. Stores with the same status share
// an entry.
func (v *JobView) Limits() (all []limits.Status) {
	limited := lists.Where(v.Stores, func(s StoreView) bool { return s.Limit != nil })
	withoutStores := func(s StoreView) string {
		return fmt.Sprint(s.Limit.Cause, s.Limit.Effect, s.Limit.Reason, s.Limit.Actor)
	}

	for _, group := range lists.Groups(limited, withoutStores) {
		status := *group[0].Limit
		status.Stores = lists.Map(group, func(s StoreView) cluster.StoreID { return s.ID })
		slices.Sort(status.Stores)

		all = append(all, status)
	}

	return append(all, v.Cordons...)
}

func (v *JobView) waitingFor(s *StoreView, ahead *job.StoreSpec) string {
	switch status := v.Status.Stores[s.Key()]; {
	case s.Phase == job.Pending && v.Spec.QueueStopper() != nil:
		return "a new approval, because store " + v.Spec.QueueStopper().Key() + " was cancelled"
	case s.Phase == job.Tombstone && s.DeletionHeld:
		return "a new approval of its deletion"
	case status.Error != "" && status.Phase == s.Phase:
		return status.Error
	case s.Phase == job.Offline:
		return "PD to migrate its Regions"
	case s.Phase == job.Pending && v.Spec.OneByOne && ahead != nil:
		return "store " + ahead.Key() + " to become Tombstone"
	case v.State != Running:
		return "ebb resume"
	case s.Phase == job.Pending:
		return "its preflight checks"
	}

	return "the cleanup of its host"
}

func (s *StoreView) describeLimit(own *limits.State) {
	s.Throttle = own.Settings[s.ID]

	if status, ok := own.StatusOf(s.ID); ok {
		s.Limit = &status
	}

	if s.Phase == job.Pending {
		s.WaitingFor = cmp.Or(s.Throttle.DescribeHold(own.Now), s.WaitingFor)
	} else {
		s.WaitingFor = cmp.Or(own.DescribeStop(s.ID), s.WaitingFor)
	}
}
