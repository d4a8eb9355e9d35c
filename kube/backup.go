package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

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
