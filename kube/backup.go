package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/humanize"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// condition holds the fields that the status conditions of all kinds share.
type condition struct{ Type, Status, Message string }

type conditions []condition

// findTrue returns the first condition that has one of the given types and the status True, or nil.
func (all conditions) findTrue(names ...string) *condition {
	return find(all, func(c condition) bool { return slices.Contains(names, c.Type) && c.Status == "True" })
}

// has reports whether there is a condition of one of the given types, with any status.
func (all conditions) has(names ...string) bool {
	return slices.ContainsFunc(all, func(c condition) bool { return slices.Contains(names, c.Type) })
}

// object is the kind and the metadata of a Kubernetes object.
type object struct {
	Kind              string
	metav1.ObjectMeta `json:"metadata"`
}

func (o *object) String() string { return strings.ToLower(o.Kind) + "/" + o.Name }

// job is a Job of a Backup or a Restore, or a pod that has outlived its Job.
type job struct {
	object

	Status struct {
		Failed     int
		Conditions conditions
	}

	// startFailure is the reason why the job's pod cannot start, or "".
	startFailure string
}

func (j *job) hasEnded() bool { return j.Status.Conditions.findTrue("Complete", "Failed") != nil }

func (j *job) hasFailed() bool { return j != nil && j.Status.Conditions.findTrue("Failed") != nil }

// backup is a Backup or a Restore of either operator version, with its jobs and the contents of its
// storage.
type backup struct {
	object

	Spec struct {
		CleanPolicy string
		BackupMode  string
		S3          *s3Storage
	}

	Status struct {
		BackupPath string
		BackupSize int64
		CommitTS   string

		Conditions  conditions
		LogCommands map[string]struct{ Phase string } `json:"logSubCommandStatuses"`
	}

	k        *kube
	operator *operator
	jobs     []*job

	// namespaceTerminating is set while the namespace is being deleted.
	namespaceTerminating bool

	// found and storageErr are the result of listing the storage. Both are nil if it was not listed.
	found      *contents
	storageErr error

	// others are the Backups whose storage prefix equals, contains or is contained in this one. The clean
	// job of one deletes the data of the other as well.
	others []string
}

// Values of spec.backupMode and spec.cleanPolicy.
const (
	modeLog     = "log"
	modeVolumes = "volume-snapshot"

	policyDelete    = "Delete"
	policyOnFailure = "OnFailure"
	policyRetain    = "Retain"
)

// readBackups lists the Backups of the namespace if label is backupLabel, and the Restores if it is
// restoreLabel.
func (k *kube) readBackups(ctx context.Context, label string) (all []*backup, err error) {
	byName, err := k.jobsFor(ctx, label)
	if err != nil {
		return nil, err
	}

	// A user with a namespaced role cannot read the Namespace object. It then counts as not terminating.
	namespace, err := k.dynamic.Resource(namespaces).Get(ctx, k.namespace, metav1.GetOptions{})
	if err != nil && !apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("read namespace %s: %w", k.namespace, err)
	}

	ends := err == nil && namespace.GetDeletionTimestamp() != nil

	err = eachOperator(func(o *operator) error {
		of := o.backups
		if label == restoreLabel {
			of = o.restores
		}

		found, err := list[backup](ctx, k, of, "")
		for _, b := range found {
			b.k, b.operator = k, o
			b.jobs, b.namespaceTerminating = byName[b.Name], ends
			all = append(all, b)
		}

		return err
	})

	return all, err
}

// inspectStorages concurrently lists the S3 storage of each wanted Backup that is being deleted, and
// records which other Backups share that storage.
func (k *kube) inspectStorages(ctx context.Context, wanted, all []*backup) {
	var wg sync.WaitGroup
	defer wg.Wait()

	for _, b := range wanted {
		if b.DeletionTimestamp == nil || b.Spec.S3 == nil {
			continue
		}

		for _, other := range all {
			if other != b && other.Spec.S3 != nil && other.Spec.S3.overlaps(b.Spec.S3) {
				b.others = append(b.others, other.String())
			}
		}

		wg.Go(func() { b.found, b.storageErr = k.listStorage(ctx, b.Spec.S3) })
	}
}

// jobsFor returns the jobs of the namespace by the name of their Backup or Restore.
func (k *kube) jobsFor(ctx context.Context, label string) (map[string][]*job, error) {
	all, err := list[job](ctx, k, jobs, label)
	if err != nil {
		return nil, err
	}

	members, err := list[corev1.Pod](ctx, k, pods, label)
	for _, pod := range members {
		at := slices.IndexFunc(all, func(j *job) bool { return j.Name == pod.Labels["job-name"] && !j.hasEnded() })

		switch phase := pod.Status.Phase; {
		case phase == corev1.PodSucceeded || phase == corev1.PodFailed:
		case at < 0: // the pod can still be running on an unreachable node
			all = append(all, &job{object: object{"Pod", pod.ObjectMeta}})
		case phase == corev1.PodPending:
			all[at].startFailure = strings.TrimRight(podStartFailure(pod), ".: ")
		}
	}

	byName := make(map[string][]*job)
	for _, j := range all {
		name := j.Labels[label]
		byName[name] = append(byName[name], j)
	}

	return byName, err
}

// podStartFailure returns the reason why the containers of a pending pod cannot start, or "".
func podStartFailure(pod *corev1.Pod) string {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
			return w.Reason + ": " + w.Message
		}
	}

	return podCondition(pod, corev1.PodScheduled).Message // set while the pod is unschedulable
}

// hasStarted reports whether br may have written data. The operator sets the condition Running before it
// starts br, and Restart before it starts br again.
func (b *backup) hasStarted() bool {
	return b.Status.Conditions.has("Running", "Restart", "Complete") || len(b.Status.LogCommands) > 0 || b.hasResult()
}

// hasResult reports whether the status contains a size or a commit timestamp from br.
func (b *backup) hasResult() bool { return b.Status.BackupSize > 0 || b.Status.CommitTS != "" }

// hasNeverStarted reports whether the status proves that br has written nothing. In TiDB Operator 1.x an
// ordinary update can overwrite the status, and the deletion then writes a new one with Scheduled and
// RetryFailed. The absence of Running is therefore proof only together with Prepare or Invalid.
func (b *backup) hasNeverStarted() bool {
	return b.Status.Conditions.has("Prepare", "Invalid") && !b.hasStarted()
}

// isLogStopped reports whether a log backup was started and then stopped. Both are required: if the status
// was overwritten, the deletion records log-stop without stopping the backup.
func (b *backup) isLogStopped() bool {
	_, began := b.Status.LogCommands["log-start"]
	return began && b.Status.LogCommands["log-stop"].Phase == "Complete"
}

// findJob returns the first job that matches, or nil.
func (b *backup) findJob(is func(*job) bool) *job {
	if at := slices.IndexFunc(b.jobs, is); at >= 0 {
		return b.jobs[at]
	}

	return nil
}

// cleanJob returns the job that deletes the data, or nil if it does not exist.
func (b *backup) cleanJob() *job {
	return b.findJob(func(j *job) bool { return j.Name == "clean-"+b.Name })
}

// activeJob returns a job that can still write to or delete from the storage, or nil.
func (b *backup) activeJob() *job {
	return b.findJob(func(j *job) bool { return !j.hasEnded() })
}

// hasOperatorFinalizer reports whether the object has the finalizer of TiDB Operator.
func (b *backup) hasOperatorFinalizer() bool {
	return slices.Contains(b.Finalizers, b.operator.backupFinalizer)
}

func (b *backup) finalizerList() string { return strings.Join(b.Finalizers, ", ") }

// resource returns the name of the Backup as a kubectl argument.
func (b *backup) resource() string { return resource(b.operator.backups, b.Name) }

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
		{"CleanFailed", "Its error"},
		{"RetryFailed", "TiDB Operator"},
		{"Failed", "Backup failed"},
	} {
		if failed := b.Status.Conditions.findTrue(what[0]); failed != nil && failed.Message != "" {
			f.note("%s: %s", what[1], failed.Message)
		}
	}

	switch {
	case b.hasStarted() && b.Status.Conditions.findTrue("Complete") == nil && !b.hasResult():
		f.note("Status: no size and no commitTs, so br has not finished")
	case !b.hasStarted() && !b.hasNeverStarted():
		f.note("Status: it does not show how the backup began, so it can have been overwritten")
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
		return f.conclude(no, "%s does not have the finalizer of TiDB Operator. It is held by %s.", b, b.finalizerList())

	case busy != nil:
		f.advise("wait for it", b.k.kubectlCommand("get %s -w", busy))
		return f.conclude(no, "%s of %s has not ended, and can still write or delete data.", busy, b)

	case hasData && b.hasNeverStarted() && len(b.others) > 0:
		return f.conclude(inconclusive, "%s has never written, but its storage has data, %s.",
			b, prefixedList("probably of ", b.others))

	case hasData:
		return b.adviseOnCleanJob(f).conclude(no, "%s has data: %s holds %s.", b, storage, b.found)

	case b.hasNeverStarted():
		return f.conclude(yes, "%s has written nothing: br was never started.", b)

	case b.Spec.BackupMode == modeVolumes:
		return f.conclude(inconclusive, "%s consists of volume snapshots, which cannot be looked for.", b)

	case b.Spec.BackupMode == modeLog && !b.isLogStopped():
		return f.conclude(inconclusive, "%s is a log backup, and its status does not show that it was stopped. "+
			"TiKV can still write to its storage.", b)

	case b.found == nil:
		return b.adviseOnCleanJob(f).conclude(inconclusive, "It is not known whether %s has data: its storage could not be read.", b)

	case b.Status.BackupPath == "":
		return f.conclude(inconclusive, "%s is empty, but the status of %s does not say that it wrote there.", storage, b)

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
		return b.adviseKeepData(f).advise("to delete the data, do it in the storage itself, and then end the deletion"+
			prefixedList("; below the prefix is also the data of ", b.others), b.k.selfCommand("release "+b.String()))
	}

	f.advise("correct the storage, or the secret that it names", b.k.kubectlCommand("edit %s", b.resource()))
	if b.cleanJob() == nil {
		return f
	}

	f.advise("then delete the failed clean job; TiDB Operator makes a new one, which deletes "+b.cleanScope(),
		b.k.kubectlCommand("delete job clean-%s", b.Name))
	b.adviseKeepData(f)

	if b.Spec.BackupMode != modeLog {
		f.advise("do not change cleanPolicy to Retain: the deletion would then never end", "")
	}

	return f
}

// cleanScope describes the data that a clean job deletes.
func (b *backup) cleanScope() string {
	return "everything below the prefix" + prefixedList(", also the data of ", b.others)
}

// adviseKeepData adds to f the cleanPolicy that keeps the data and makes TiDB Operator remove the
// finalizer immediately. The operator regards a log backup as failed if one of its commands has failed,
// and honors Retain only for log backups (IsBackupClean and IsCleanCandidate in 1.5, 1.6 and 2).
func (b *backup) adviseKeepData(f *finding) *finding {
	const text = "to keep the data, and end the deletion at once, use "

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
		f.conclude(stuck, "%s is held by a finalizer that is not of TiDB Operator: %s.", b, b.finalizerList())

	case b.Spec.BackupMode != modeLog && policy != policyDelete && policy != policyOnFailure:
		f.advise("to delete the data as well, change cleanPolicy back to Delete: it deletes "+b.cleanScope(),
			b.setPolicy(policyDelete))
		b.adviseKeepData(f).conclude(stuck, "%s cannot be deleted since its cleanPolicy is %q: "+
			"TiDB Operator leaves such a deletion alone for ever.", b, policy)

	case busy != nil && busy.startFailure != "":
		b.explainPodFailure(f, busy)

	case busy != nil:
		f.conclude(waiting, "%s is being deleted, and waits for %s.", b, busy)
		if busy.Status.Failed > 0 {
			f.Summary += " It has failed " + humanize.Counted(busy.Status.Failed, "time") + " so far."
		}

	case b.namespaceTerminating:
		return b.adviseOnCleanJob(f).conclude(stuck,
			"%s holds its namespace: Kubernetes starts no clean job in a namespace that is being deleted.", b)

	case b.cleanJob().hasFailed():
		if b.Status.Conditions.findTrue("CleanFailed") == nil { // otherwise the condition has the last error of the log
			f.advise("see why it has failed", b.k.kubectlCommand("logs job/clean-%s --tail=5", b.Name))
		}

		b.adviseOnCleanJob(f).conclude(stuck,
			"%s cannot be deleted: its clean job has failed, and TiDB Operator does not start another one.", b)

	case b.Status.Conditions.findTrue("RetryFailed") != nil:
		b.adviseOnCleanJob(f).conclude(stuck, "%s cannot be deleted: TiDB Operator cannot start the clean job.", b)

	case time.Since(b.DeletionTimestamp.Time) < time.Minute:
		return f.conclude(waiting, "The deletion of %s has only just begun.", b)

	default:
		f.Next = []step{b.k.checkOperatorStep()}
		f.conclude(stuck, "TiDB Operator does not react to the deletion of %s, which was asked for %s ago.",
			b, formatSince(*b.DeletionTimestamp))
	}

	if !b.namespaceTerminating && b.checkRelease().Answer == yes {
		f.Next = slices.DeleteFunc(f.Next, func(s step) bool { return s != b.k.checkOperatorStep() })
		f.advise("it has no data, so end the deletion", b.k.selfCommand("release "+b.String()))
	}

	return f
}

func (b *backup) explainPodFailure(f *finding, j *job) *finding {
	return f.conclude(stuck, "%s waits for %s, whose pod does not start: %s.", b, j, j.startFailure)
}

func (k *kube) checkOperatorStep() step {
	return step{"check that it runs", k.kubectl + " get pods -A -l app.kubernetes.io/name=tidb-operator"}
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
		return f.conclude(stuck, "%s does not start: %s.", b, strings.TrimSuffix(retry.Message, "."))

	case time.Since(b.CreationTimestamp.Time) > time.Minute:
		f.Next = []step{b.k.checkOperatorStep()}
		return f.conclude(stuck, "TiDB Operator does not react to %s, which was created %s ago.",
			b, formatSince(b.CreationTimestamp))
	}

	return nil
}

// explainRestoreDeletion explains why the deletion of a Restore has not completed. TiDB Operator 2 removes
// its finalizer only when the Restore is Complete or Failed.
func (b *backup) explainRestoreDeletion() *finding {
	f := newFinding(b)
	if !b.hasOperatorFinalizer() || b.Status.Conditions.findTrue("Invalid") == nil {
		return f.conclude(waiting, "%s is being deleted, and held by %s.", b, b.finalizerList())
	}

	f.advise("a Restore owns no data: remove the line "+b.operator.backupFinalizer,
		b.k.kubectlCommand("edit %s", resource(b.operator.restores, b.Name)))

	return f.conclude(stuck,
		"%s cannot be deleted: it is invalid, and TiDB Operator waits until it is Complete or Failed.", b)
}
