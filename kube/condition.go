package main

import (
	corev1 "k8s.io/api/core/v1"
)

// storeCondition is the result of comparing the spec, the pod and PD's record of one store.
type storeCondition int

const (
	conditionNone storeCondition = iota // they agree, or one of them is missing

	// TiDB Operator is to remove the store.
	conditionQueued      // the store is not Offline yet
	conditionDraining    // the store is Offline
	conditionDrained     // the store is Tombstone
	conditionMislabelled // the store is Tombstone, and the label of the pod has another ID

	// TiDB Operator keeps the pod.
	conditionKeptOffline   // the store is Offline
	conditionKeptTombstone // the volumes have the data of a Tombstone store
	conditionJoining       // the earlier store is Tombstone, and the pod has not registered a new one yet
	conditionCrashing      // the process fails to start
)

// condition compares the spec, the pod and PD. It is the only place that does, so that all commands agree. PD
// must have been read.
func (s *store) condition() storeCondition {
	switch s.intent {
	case intentKeep:
		return s.conditionOfKeptPod()
	case intentRemove, intentReplace:
		return s.conditionOfRemoval()
	}

	return conditionNone
}

func (s *store) conditionOfRemoval() storeCondition {
	switch {
	case s.isLeaving():
		return conditionDraining
	case !s.isTombstone():
		return conditionQueued
	case !s.isLabelled():
		return conditionMislabelled
	}

	return conditionDrained
}

func (s *store) conditionOfKeptPod() storeCondition {
	switch {
	case s.isTombstone():
		return s.conditionAfterTombstone()
	case s.crash != nil:
		return conditionCrashing
	case s.isLeaving():
		return conditionKeptOffline
	}

	return conditionNone
}

// conditionAfterTombstone distinguishes a pod that still has the data of its Tombstone store from one that has new
// volumes. The second can become a store at any moment, so nobody must be told to delete its volumes.
func (s *store) conditionAfterTombstone() storeCondition {
	switch {
	case s.pod.Status.Phase == corev1.PodPending, s.crash.isDuplicateAddress():
		return conditionJoining
	case s.isLabelled(), s.crash.isTombstone(): // a new pod never gets the label of a Tombstone store
		return conditionKeptTombstone
	case s.crash != nil:
		return conditionCrashing
	}

	return conditionJoining
}

func (s *store) isLeaving() bool   { return s.pd != nil && s.pd.Leaving() }
func (s *store) isTombstone() bool { return s.pd != nil && s.pd.Gone() }
func (s *store) isLabelled() bool  { return s.pod.Labels[storeIDLabel] == s.pd.ID.String() }
