package main

import (
	"slices"
	"strings"
	"time"

	"ebb/internal/text/humanize"
)

// evidence returns a finding that lists the facts about the Backup and has no conclusion yet.
func (b *backup) evidence() *finding {
	f := newFinding(b)

	switch cleaner := b.cleanJob(); {
	case cleaner == nil:
	case cleaner.hasFailed():
		f.note("Clean job: %s, failed", cleaner.Name)
	case cleaner.hasEnded():
		f.note("Clean job: %s, complete", cleaner.Name)
	default:
		f.note("Clean job: %s, running", cleaner.Name)
	}

	for _, what := range [][2]string{
		{"CleanFailed", "Clean job error"},
		{"RetryFailed", "TiDB Operator"},
		{"Failed", "Backup failed"},
	} {
		if failed := b.Status.Conditions.findTrue(what[0]); failed != nil && failed.Message != "" {
			f.note("%s: %s", what[1], failed.Message)
		}
	}

	switch {
	case b.hasStarted() && b.Status.Conditions.findTrue("Complete") == nil && !b.hasResult():
		f.note("Status: no size and no commitTs, so BR has not finished")
	case !b.hasStarted() && !b.hasNeverStarted():
		f.note("Status: no record of how the backup started, so the status may have been overwritten")
	}

	switch {
	case b.Spec.S3 == nil:
		f.note("Storage: not S3, so it was not read")
	case b.storageErr != nil:
		f.note("Storage: %s could not be read: %v", b.Spec.S3, b.storageErr)
	case b.found != nil:
		f.note("Storage: %s has %s", b.Spec.S3, b.found)
	}

	if len(b.others) > 0 {
		f.note("%s", prefixedList("Same storage: ", b.others))
	}

	return f
}

// checkRelease evaluates whether the finalizer of a Backup can be removed without orphaning data. Removing
// the finalizer deletes nothing, so any data of the Backup would stay in the storage forever.
func (b *backup) checkRelease() *finding {
	f, busy, storage := b.evidence(), b.activeJob(), b.Spec.S3
	hasData := b.found != nil && !b.found.isEmpty()

	switch {
	case b.DeletionTimestamp == nil:
		f.advise("delete it first", b.k.kubectlCommand("delete %s", b.resource()))
		return f.conclude(no, "%s is not being deleted, so there is nothing to release.", b)

	case !b.hasOperatorFinalizer():
		return f.conclude(no, "%s does not have the TiDB Operator finalizer. It is held by %s.", b, b.finalizerList())

	case busy != nil:
		f.advise("wait for it to finish", b.k.kubectlCommand("get %s -w", busy))
		return f.conclude(no, "%s of %s has not finished and can still write or delete data.", busy, b)

	case hasData && b.hasNeverStarted() && len(b.others) > 0:
		return f.conclude(inconclusive, "%s has written nothing, but its storage contains data, %s.",
			b, prefixedList("probably from ", b.others))

	case hasData:
		return b.adviseOnCleanJob(f).conclude(no, "%s has data: %s contains %s.", b, storage, b.found)

	case b.hasNeverStarted():
		return f.conclude(yes, "%s has written nothing: BR was never started.", b)

	case b.Spec.BackupMode == modeVolumes:
		return f.conclude(inconclusive, "%s consists of volume snapshots, which ebb cannot check.", b)

	case b.Spec.BackupMode == modeLog && !b.isLogStopped():
		return f.conclude(inconclusive, "%s is a log backup, and its status does not show that it was stopped. "+
			"TiKV can still write to its storage.", b)

	case b.found == nil:
		return b.adviseOnCleanJob(f).conclude(inconclusive, "Cannot determine whether %s has data: its storage could not be read.", b)

	case b.Status.BackupPath == "":
		return f.conclude(inconclusive, "%s is empty, but the status of %s does not show that it wrote there.", storage, b)

	case strings.TrimSuffix(b.Status.BackupPath, "/")+"/" != storage.String():
		return f.conclude(inconclusive, "%s wrote to %s, but its storage is now %s.", b, b.Status.BackupPath, storage)
	}

	return f.conclude(yes,
		"%s has no data: %s is empty. Old versions in a versioned bucket are not counted.", b, storage)
}

// adviseOnCleanJob adds to f the steps that complete a deletion whose clean job has failed or cannot
// start.
func (b *backup) adviseOnCleanJob(f *finding) *finding {
	if b.namespaceTerminating { // Kubernetes starts no jobs in a terminating namespace
		return b.adviseKeepData(f).advise("delete the data directly in the storage, then release the Backup"+
			prefixedList("; the prefix also contains the data of ", b.others), b.k.selfCommand("release "+b.String()))
	}

	f.advise("correct the storage settings or the secret that they refer to", b.k.kubectlCommand("edit %s", b.resource()))
	if b.cleanJob() == nil {
		return f
	}

	f.advise("then delete the failed clean job; TiDB Operator creates a new one, which deletes "+b.cleanScope(),
		b.k.kubectlCommand("delete job clean-%s", b.Name))
	b.adviseKeepData(f)

	if b.Spec.BackupMode != modeLog {
		f.advise("do not change cleanPolicy to Retain: the deletion would never finish", "")
	}

	return f
}

// cleanScope describes the data that a clean job deletes.
func (b *backup) cleanScope() string {
	return "everything under the prefix" + prefixedList(", including the data of ", b.others)
}

// adviseKeepData adds to f the cleanPolicy that keeps the data and makes TiDB Operator remove the
// finalizer immediately. The operator regards a log backup as failed if one of its commands has failed,
// and honors Retain only for log backups (IsBackupClean and IsCleanCandidate in 1.5, 1.6 and 2).
func (b *backup) adviseKeepData(f *finding) *finding {
	const text = "to keep the data and finish the deletion immediately, use "

	switch {
	case b.Spec.BackupMode == modeLog:
		f.advise(text+"Retain", b.setPolicy(policyRetain))
	case b.Status.Conditions.findTrue("Failed") == nil:
		f.advise(text+"OnFailure: it deletes only the data of a Backup that has failed",
			b.setPolicy(policyOnFailure))
	}

	return f
}

// setPolicy returns the command that changes cleanPolicy.
func (b *backup) setPolicy(policy string) string {
	return b.k.kubectlCommand(`patch %s --type merge -p '{"spec":{"cleanPolicy":"%s"}}'`, b.resource(), policy)
}

// explainDeletion explains why the deletion of a Backup has not completed.
func (b *backup) explainDeletion() *finding {
	f, busy, policy := b.evidence(), b.activeJob(), b.Spec.CleanPolicy

	switch {
	case !b.hasOperatorFinalizer():
		f.conclude(stuck, "%s is held by a finalizer that does not belong to TiDB Operator: %s.", b, b.finalizerList())

	case b.Spec.BackupMode != modeLog && policy != policyDelete && policy != policyOnFailure:
		f.advise("to delete the data as well, change cleanPolicy back to Delete: it deletes "+b.cleanScope(),
			b.setPolicy(policyDelete))
		b.adviseKeepData(f).conclude(stuck, "%s cannot be deleted because its cleanPolicy is %q: "+
			"TiDB Operator never finishes such a deletion.", b, policy)

	case busy != nil && busy.startFailure != "":
		b.explainPodFailure(f, busy)

	case busy != nil:
		f.conclude(waiting, "%s is being deleted and is waiting for %s.", b, busy)
		if busy.Status.Failed > 0 {
			f.Summary += " It has failed " + humanize.CountWithNoun(busy.Status.Failed, "time") + " so far."
		}

	case b.namespaceTerminating:
		return b.adviseOnCleanJob(f).conclude(stuck,
			"%s blocks the deletion of its namespace: Kubernetes starts no clean job in a namespace that is being deleted.", b)

	case b.cleanJob().hasFailed():
		if b.Status.Conditions.findTrue("CleanFailed") == nil { // otherwise the condition has the last error of the log
			f.advise("see why the job failed", b.k.kubectlCommand("logs job/clean-%s --tail=5", b.Name))
		}

		b.adviseOnCleanJob(f).conclude(stuck,
			"%s cannot be deleted: its clean job has failed, and TiDB Operator does not start another one.", b)

	case b.Status.Conditions.findTrue("RetryFailed") != nil:
		b.adviseOnCleanJob(f).conclude(stuck, "%s cannot be deleted: TiDB Operator cannot start the clean job.", b)

	case time.Since(b.DeletionTimestamp.Time) < time.Minute:
		return f.conclude(waiting, "The deletion of %s has just started.", b)

	default:
		f.Remediations = []step{b.k.checkOperatorStep()}
		f.conclude(stuck, "TiDB Operator has not handled the deletion of %s, which was requested %s ago.",
			b, formatSince(*b.DeletionTimestamp))
	}

	if !b.namespaceTerminating && b.checkRelease().Result == yes {
		f.Remediations = slices.DeleteFunc(f.Remediations, func(s step) bool { return s != b.k.checkOperatorStep() })
		f.advise("the Backup has no data, so release it", b.k.selfCommand("release "+b.String()))
	}

	return f
}

func (b *backup) explainPodFailure(f *finding, j *job) *finding {
	return f.conclude(stuck, "%s is waiting for %s, whose pod cannot start: %s.", b, j, j.startFailure)
}

func (k *kube) checkOperatorStep() step {
	return step{"check that TiDB Operator is running", k.kubectl + " get pods -A -l app.kubernetes.io/name=tidb-operator"}
}

// explainStall explains why a Backup or Restore makes no progress. It returns nil if the object is
// progressing or has finished, and for a log backup, which never finishes.
func (b *backup) explainStall() *finding {
	f := newFinding(b)
	end := b.Status.Conditions.findTrue("Complete", "Failed", "Invalid", "VolumeBackupComplete", "VolumeBackupFailed")
	retry := b.Status.Conditions.findTrue("RetryFailed")
	troubled := b.findJob(func(j *job) bool { return j.startFailure != "" })

	switch {
	case end != nil || b.Spec.BackupMode == modeLog:

	case troubled != nil:
		return b.explainPodFailure(f, troubled)

	case len(b.jobs) > 0:

	case retry != nil:
		return f.conclude(stuck, "%s cannot start: %s.", b, strings.TrimSuffix(retry.Message, "."))

	case time.Since(b.CreationTimestamp.Time) > time.Minute:
		f.Remediations = []step{b.k.checkOperatorStep()}
		return f.conclude(stuck, "TiDB Operator has not handled %s, which was created %s ago.",
			b, formatSince(b.CreationTimestamp))
	}

	return nil
}

// explainRestoreDeletion explains why the deletion of a Restore has not completed. TiDB Operator 2 removes
// its finalizer only when the Restore is Complete or Failed.
func (b *backup) explainRestoreDeletion() *finding {
	f := newFinding(b)
	if !b.hasOperatorFinalizer() || b.Status.Conditions.findTrue("Invalid") == nil {
		return f.conclude(waiting, "%s is being deleted and is held by %s.", b, b.finalizerList())
	}

	f.advise("a Restore owns no data: remove the line "+b.operator.backupFinalizer,
		b.k.kubectlCommand("edit %s", resource(b.operator.restores, b.Name)))

	return f.conclude(stuck,
		"%s cannot be deleted: it is invalid, and TiDB Operator waits until it is Complete or Failed.", b)
}
