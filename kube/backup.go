package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"ebb/internal/cluster"
	"ebb/internal/ui"
)

var jobs = schema.GroupVersionResource{Group: "batch", Version: "v1", Resource: "jobs"}

// condition has what conditions of all kinds have.
type condition struct {
	Type    string `json:"type"`
	Status  string `json:"status"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

type conditions []condition

// find returns a condition that holds, or nil.
func (all conditions) find(name string) *condition {
	for i := range all {
		if all[i].Type == name && all[i].Status == string(corev1.ConditionTrue) {
			return &all[i]
		}
	}
	return nil
}

// backup is a Backup or a Restore of either operator.
type backup struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		CleanPolicy string     `json:"cleanPolicy"`
		Mode        string     `json:"backupMode"`
		S3          *s3Storage `json:"s3"`
	} `json:"spec"`
	Status struct {
		BackupPath  string     `json:"backupPath"`
		BackupSize  int64      `json:"backupSize"`
		CommitTS    string     `json:"commitTs"`
		Conditions  conditions `json:"conditions"`
		LogCommands map[string]struct {
			Phase string `json:"phase"`
		} `json:"logSubCommandStatuses"`
	} `json:"status"`
}

func (b *backup) String() string { return strings.ToLower(b.Kind) + "/" + b.Name }

// Modes and policies of a Backup.
const (
	modeLog         = "log"
	modeVolumes     = "volume-snapshot"
	policyDelete    = "Delete"
	policyOnFailure = "OnFailure"
	policyRetain    = "Retain"
)

// has reports whether one of the conditions is or was there.
func (all conditions) has(names ...string) bool {
	return slices.ContainsFunc(all, func(c condition) bool { return slices.Contains(names, c.Type) })
}

// started reports whether br has begun to write. The operator says Running before it
// starts br, and Restart when it starts it again.
func (b *backup) started() bool {
	return b.Status.Conditions.has("Running", "Restart", "Complete") || len(b.Status.LogCommands) > 0 || b.Status.BackupSize > 0 || b.Status.CommitTS != ""
}

// unstarted reports whether br has certainly written nothing: its status shows how the
// backup began, and that it got no further. An ordinary update can overwrite the status (in
// 1.x), and the deletion then writes a new one, with Scheduled and RetryFailed. So only
// Prepare and Invalid prove anything.
func (b *backup) unstarted() bool {
	return b.Status.Conditions.has("Prepare", "Invalid") && !b.started()
}

// stopped reports whether a log backup was started and stopped. If its status was
// overwritten, the deletion says log-stop without having stopped it.
func (b *backup) stopped() bool {
	_, began := b.Status.LogCommands["log-start"]
	return began && b.Status.LogCommands["log-stop"].Phase == "Complete"
}

// job is a Job that works for a Backup or a Restore, or a pod that has outlived its Job.
type job struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Status            struct {
		Failed     int        `json:"failed"`
		Conditions conditions `json:"conditions"`
	} `json:"status"`
	// trouble is why its pod does not start, "" if it does.
	trouble string
}

func (j *job) String() string { return strings.ToLower(j.Kind) + "/" + j.Name }

func (j *job) ended() bool {
	return j.Status.Conditions.find("Complete") != nil || j.Status.Conditions.find("Failed") != nil
}

// backupCase is all that a judgement on a Backup needs.
type backupCase struct {
	*backup
	operator *operator
	jobs     []job // of this Backup
	// namespaceEnds is set while its namespace is being deleted.
	namespaceEnds bool
	// found and lookErr are the answer of the storage. Both are nil if it was not asked.
	found   *contents
	lookErr error
	// others are Backups with the same storage, or one below or above it.
	others []string
	self   string // the program, for commands
}

// cleanJob is the job that deletes the data, nil while there is none.
func (c *backupCase) cleanJob() *job {
	for i := range c.jobs {
		if c.jobs[i].Name == "clean-"+c.Name {
			return &c.jobs[i]
		}
	}
	return nil
}

// running is a job that can still write to the storage, or delete from it.
func (c *backupCase) running() *job {
	for i := range c.jobs {
		if !c.jobs[i].ended() {
			return &c.jobs[i]
		}
	}
	return nil
}

// evidence lists what the answers about a Backup rest on.
func (c *backupCase) evidence() []string {
	var out []string
	add := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if clean := c.cleanJob(); clean != nil {
		state := "running"
		if clean.Status.Conditions.find("Failed") != nil {
			state = "failed"
		} else if clean.ended() {
			state = "complete"
		}
		add("Clean job: %s, %s", clean.Name, state)
	}
	for _, what := range [][2]string{{"CleanFailed", "Its error"}, {"RetryFailed", "TiDB Operator"}, {"Failed", "Backup failed"}} {
		if failed := c.Status.Conditions.find(what[0]); failed != nil && failed.Message != "" {
			add("%s: %s", what[1], failed.Message)
		}
	}
	if c.started() && c.Status.Conditions.find("Complete") == nil && c.Status.BackupSize == 0 && c.Status.CommitTS == "" {
		add("Status: no size and no commitTs, so br has not finished")
	}
	if !c.started() && !c.unstarted() {
		add("Status: it does not show how the backup began, so it can have been overwritten")
	}
	switch {
	case c.Spec.S3 == nil:
		add("Storage: not S3, so it was not read")
	case c.lookErr != nil:
		add("Storage: %s could not be read: %v", c.Spec.S3, c.lookErr)
	case c.found != nil:
		add("Storage: %s has %s", c.Spec.S3, c.found)
	}
	if len(c.others) > 0 {
		add("Same storage: %s", strings.Join(c.others, ", "))
	}
	return out
}

// releasable answers whether the finalizer of a Backup can be removed without forgetting
// data. Removing it deletes nothing; what the Backup has written would stay for ever.
func (c *backupCase) releasable() finding {
	f := finding{Object: c.String(), Answer: no, Evidence: c.evidence()}
	at := fmt.Sprintf("kubectl -n %s ", c.Namespace)
	switch busy := c.running(); {
	case c.DeletionTimestamp == nil:
		f.Summary = fmt.Sprintf("%s is not being deleted, so there is nothing to release.", c)
		f.Next = []step{{"delete it first", at + "delete " + c.resource()}}
	case !slices.Contains(c.Finalizers, c.operator.backupFinalizer):
		f.Summary = fmt.Sprintf("%s does not have the finalizer of TiDB Operator. It is held by %s.", c, strings.Join(c.Finalizers, ", "))
	case busy != nil:
		f.Summary = fmt.Sprintf("%s of %s has not ended, and can still write or delete data.", busy, c)
		f.Next = []step{{"wait for it", at + "get " + busy.String() + " -w"}}
	case c.found != nil && !c.found.empty():
		f.Summary = fmt.Sprintf("%s has data: %s holds %s.", c, c.Spec.S3, c.found)
		f.Next = c.cure()
		if c.namespaceEnds {
			f.Next = c.keepOrDelete()
		}
		if c.unstarted() && len(c.others) > 0 {
			f.Answer = cannotTell
			f.Summary = fmt.Sprintf("%s has never written, but its storage has data, probably of %s.", c, strings.Join(c.others, ", "))
			f.Next = nil
		}
	case c.unstarted():
		f.Answer, f.Summary = yes, fmt.Sprintf("%s has written nothing: br was never started.", c)
	case c.Spec.Mode == modeVolumes:
		f.Answer, f.Summary = cannotTell, fmt.Sprintf("%s consists of volume snapshots, which cannot be looked for.", c)
	case c.Spec.Mode == modeLog && !c.stopped():
		f.Answer, f.Summary = cannotTell, fmt.Sprintf("%s is a log backup, and its status does not show that it was stopped. TiKV can still write to its storage.", c)
	case c.found == nil:
		f.Answer, f.Summary = cannotTell, fmt.Sprintf("It is not known whether %s has data: its storage could not be read.", c)
		f.Next = c.cure()
	case c.Status.BackupPath == "":
		f.Answer = cannotTell
		f.Summary = fmt.Sprintf("%s is empty, but the status of %s does not say that it wrote there.", c.Spec.S3, c)
	case c.Spec.S3 == nil || strings.TrimSuffix(c.Status.BackupPath, "/") != strings.TrimSuffix(c.Spec.S3.String(), "/"):
		f.Answer = cannotTell
		f.Summary = fmt.Sprintf("%s wrote to %s, but its storage is now %s.", c, c.Status.BackupPath, c.Spec.S3)
	default:
		f.Answer = yes
		f.Summary = fmt.Sprintf("%s has no data: %s is empty. Old versions in a versioned bucket are not counted.", c, c.Spec.S3)
	}
	return f
}

// resource names the object for kubectl, also where both operators are installed.
func (c *backupCase) resource() string {
	return c.operator.backups.Resource + "." + c.operator.backups.Group + "/" + c.Name
}

// cure is how TiDB Operator itself ends a deletion whose clean job has failed.
func (c *backupCase) cure() []step {
	edit := step{"correct the storage, or the secret that it names", fmt.Sprintf("kubectl -n %s edit %s", c.Namespace, c.resource())}
	if c.cleanJob() == nil {
		return []step{edit}
	}
	again := step{Text: "then delete the failed clean job; TiDB Operator makes a new one, which deletes everything below the prefix"}
	again.Command = fmt.Sprintf("kubectl -n %s delete job clean-%s", c.Namespace, c.Name)
	again.Text += c.alsoOf()
	next := append([]step{edit, again}, c.keep()...)
	if c.Spec.Mode != modeLog {
		next = append(next, step{Text: "do not change cleanPolicy to Retain: the deletion would then never end"})
	}
	return next
}

// alsoOf names the other Backups whose data is below the same prefix.
func (c *backupCase) alsoOf() string {
	if len(c.others) == 0 {
		return ""
	}
	return ", also the data of " + strings.Join(c.others, ", ")
}

// explain says why the deletion of a Backup does not end.
func (c *backupCase) explain(now time.Time) finding {
	f := finding{Object: c.String(), Answer: stuck, Evidence: c.evidence()}
	clean, busy := c.cleanJob(), c.running()
	retry := c.Status.Conditions.find("RetryFailed")
	candidate := c.Spec.Mode == modeLog || c.Spec.CleanPolicy == policyDelete || c.Spec.CleanPolicy == policyOnFailure
	switch {
	case !slices.Contains(c.Finalizers, c.operator.backupFinalizer):
		f.Summary = fmt.Sprintf("%s is held by a finalizer that is not of TiDB Operator: %s.", c, strings.Join(c.Finalizers, ", "))
	case !candidate:
		f.Summary = fmt.Sprintf("%s cannot be deleted since its cleanPolicy is %q: TiDB Operator leaves such a deletion alone for ever.", c, c.Spec.CleanPolicy)
		f.Next = append([]step{c.policy(policyDelete, "to delete the data as well, change cleanPolicy back to Delete: it deletes everything below the prefix"+c.alsoOf())}, c.keep()...)
	case c.namespaceEnds && busy == nil:
		f.Summary = fmt.Sprintf("%s holds its namespace: Kubernetes starts no clean job in a namespace that is being deleted.", c)
		f.Next = c.keepOrDelete()
	case busy != nil && busy.trouble != "":
		f.Summary = fmt.Sprintf("%s waits for %s, whose pod does not start: %s.", c, busy, busy.trouble)
	case busy != nil:
		f.Answer = waiting
		f.Summary = fmt.Sprintf("%s is being deleted, and waits for %s.", c, busy)
		if busy.Status.Failed > 0 {
			f.Summary += " It has failed " + ui.Counted(busy.Status.Failed, "time") + " so far."
		}
	case clean != nil && clean.Status.Conditions.find("Failed") != nil:
		f.Summary = fmt.Sprintf("%s cannot be deleted: its clean job has failed, and TiDB Operator does not start another one.", c)
		f.Next = c.cure()
		if c.Status.Conditions.find("CleanFailed") == nil { // which has the last error of its log
			f.Next = append([]step{{"see why it has failed", fmt.Sprintf("kubectl -n %s logs job/%s --tail=5", c.Namespace, clean.Name)}}, f.Next...)
		}
	case retry != nil:
		f.Summary = fmt.Sprintf("%s cannot be deleted: TiDB Operator cannot start the clean job.", c)
		f.Next = c.cure()
	case now.Sub(c.DeletionTimestamp.Time) < time.Minute:
		f.Answer = waiting
		f.Summary = fmt.Sprintf("The deletion of %s has only just begun.", c)
	default:
		f.Summary = fmt.Sprintf("TiDB Operator does not react to the deletion of %s, which was asked for %s ago.", c, cluster.FormatDuration(since(*c.DeletionTimestamp, now)))
		f.Next = []step{operatorRuns}
	}
	if f.Answer == stuck && !c.namespaceEnds && c.releasable().Answer == yes {
		f.Next = append(slices.DeleteFunc(f.Next, func(s step) bool { return s != operatorRuns }), step{"it has no data, so end the deletion", c.release()})
	}
	return f
}

// keep is how the data stays: TiDB Operator then removes the finalizer at once. A log backup
// has failed for it when one of its commands has, and only such a one may be retained
// (IsBackupClean and IsCleanCandidate in 1.5, 1.6 and 2).
func (c *backupCase) keep() []step {
	switch {
	case c.Spec.Mode == modeLog:
		return []step{c.policy(policyRetain, "to keep the data, and end the deletion at once, use Retain")}
	case c.Status.Conditions.find("Failed") != nil:
		return nil
	}
	return []step{c.policy(policyOnFailure, "to keep the data, and end the deletion at once, use OnFailure: it deletes only the data of a Backup that has failed")}
}

// keepOrDelete is for a namespace in which no clean job can start.
func (c *backupCase) keepOrDelete() []step {
	text := "to delete the data, do it in the storage itself, and then end the deletion"
	if len(c.others) > 0 {
		text += "; below the prefix is" + strings.TrimPrefix(c.alsoOf(), ",")
	}
	return append(c.keep(), step{text, c.release()})
}

func (c *backupCase) release() string {
	return fmt.Sprintf("%s release backup/%s -n %s", c.self, c.Name, c.Namespace)
}

func (c *backupCase) policy(value, text string) step {
	return step{text, fmt.Sprintf(`kubectl -n %s patch %s --type merge -p '{"spec":{"cleanPolicy":"%s"}}'`, c.Namespace, c.resource(), value)}
}

// jobsFor groups the jobs of a namespace by the Backup or Restore that they work for.
func (k *kube) jobsFor(ctx context.Context, label string) (map[string][]job, error) {
	all, err := list[job](ctx, k, jobs, k.namespace, label)
	if err != nil {
		return nil, err
	}
	members, err := list[corev1.Pod](ctx, k, pods, k.namespace, label)
	for i := range members {
		pod := &members[i]
		at := slices.IndexFunc(all, func(j job) bool { return j.Name == pod.Labels["job-name"] && !j.ended() })
		switch {
		case pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed:
		case at >= 0:
			all[at].trouble = startTrouble(pod)
		default: // on a silent node it can still run
			all = append(all, job{TypeMeta: metav1.TypeMeta{Kind: "Pod"}, ObjectMeta: pod.ObjectMeta})
		}
	}
	out := make(map[string][]job)
	for _, j := range all {
		out[j.Labels[label]] = append(out[j.Labels[label]], j)
	}
	return out, err
}

// startTrouble is why the containers of a pod do not start, "" if they do.
func startTrouble(pod *corev1.Pod) string {
	if pod.Status.Phase != corev1.PodPending {
		return ""
	}
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
			return strings.TrimSuffix(w.Reason+": "+w.Message, ": ")
		}
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse {
			return c.Message
		}
	}
	return ""
}

const (
	backupLabel  = "tidb.pingcap.com/backup"
	restoreLabel = "tidb.pingcap.com/restore"
)

// backupCases reads the Backups of this namespace that pick wants, with all that a
// judgement needs.
func (k *kube) backupCases(ctx context.Context, self string, pick func(*backup) bool) ([]backupCase, error) {
	byName, err := k.jobsFor(ctx, backupLabel)
	if err != nil {
		return nil, err
	}
	ends, err := k.namespaceEnds(ctx)
	if err != nil {
		return nil, err
	}
	var cases []backupCase
	err = eachOperator(func(o *operator) error {
		all, err := list[backup](ctx, k, o.backups, k.namespace, "")
		for i := range all {
			if b := &all[i]; pick(b) {
				cases = append(cases, backupCase{backup: b, operator: o, jobs: byName[b.Name], namespaceEnds: ends, others: sharing(all, i), self: self})
			}
		}
		return err
	})
	var wg sync.WaitGroup
	for i := range cases {
		if c := &cases[i]; c.DeletionTimestamp != nil && c.Spec.S3 != nil {
			wg.Go(func() { c.found, c.lookErr = k.lookBelow(ctx, c.Spec.S3) })
		}
	}
	wg.Wait()
	return cases, err
}

// sharing names the Backups whose data the clean job of one deletes as well, or the other
// way round.
func sharing(all []backup, one int) []string {
	var out []string
	for i := range all {
		if i != one && all[i].Spec.S3 != nil && all[one].Spec.S3 != nil && all[i].Spec.S3.overlaps(all[one].Spec.S3) {
			out = append(out, all[i].String())
		}
	}
	return out
}

func (k *kube) namespaceEnds(ctx context.Context) (bool, error) {
	all := schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}
	object, err := k.dynamic.Resource(all).Get(ctx, k.namespace, metav1.GetOptions{})
	if apierrors.IsForbidden(err) {
		return false, nil // whoever may read only in a namespace does not see its end
	}
	if err != nil {
		return false, fmt.Errorf("read namespace %s: %w", k.namespace, err)
	}
	return object.GetDeletionTimestamp() != nil, nil
}
