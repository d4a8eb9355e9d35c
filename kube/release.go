package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func (k *kube) releaseCommand() *cobra.Command {
	var assumeYes bool

	c := &cobra.Command{
		Use:   "release backup/NAME",
		Short: "Finish deleting a Backup that has no data",
		Long: `Remove the TiDB Operator finalizer from a Backup that is being deleted, so that
Kubernetes can delete it. Nothing is deleted from the storage.

ebb removes the finalizer only if the Backup has written nothing, or if its storage
prefix is empty. If ebb cannot determine this, you must confirm in a terminal, even
with --yes. Other finalizers are kept. The exit code is 0 only if the finalizer was
removed.`,
		Example: k.examples("release backup/nightly -n tidb"),
		Args:    cobra.ExactArgs(1),
		RunE: k.withConnection(func(ctx context.Context, args []string) error {
			defer k.IgnoreBrokenPipe()()
			return k.release(ctx, args[0], assumeYes)
		}),
	}
	c.Flags().BoolVarP(&assumeYes, "yes", "y", false, "skip the confirmation if the Backup is proven to have no data")

	return c
}

func (k *kube) release(ctx context.Context, object string, assumeYes bool) error {
	b, err := k.findBackup(ctx, object)
	if err != nil {
		return err
	}

	f := b.checkRelease()
	if err := k.printFinding("kube-release", f); err != nil {
		return err
	}

	if f.Result == no {
		return silentExit(exitRefused)
	}

	if !assumeYes || f.Result != yes {
		if err := k.confirm(ctx, b, f.Result == yes); err != nil {
			return err
		}
	}

	if err := k.removeFinalizer(ctx, b); err != nil || k.format == "json" {
		return err
	}

	if len(b.Finalizers) == 0 {
		k.Out.Hang("", fmt.Sprintf("Released %s. Kubernetes will now delete it.", b))
	} else {
		k.Out.Hang("", fmt.Sprintf("Released %s from TiDB Operator. It is still held by %s.", b, b.finalizerList()))
	}

	return k.Out.TakeWriteError()
}

// findBackup reads the Backup that object names in kubectl's notation, and lists its storage.
func (k *kube) findBackup(ctx context.Context, object string) (found *backup, err error) {
	of, name, _ := strings.Cut(object, "/")
	of, _, _ = strings.Cut(of, ".")

	if name == "" || strings.TrimSuffix(of, "s") != "backup" {
		return nil, usage(advice.Text("use the form backup/NAME"), "release %s: only a Backup can be released", object)
	}

	all, err := k.readBackups(ctx, backupLabel)
	if err != nil {
		return nil, err
	}

	for _, b := range all { // both operator versions can have a Backup of that name
		if b.Name == name && (found == nil || found.DeletionTimestamp == nil) {
			found = b
		}
	}

	if found == nil {
		return nil, usage(advice.Text("see "+k.selfCommand("stuck")), "namespace %s has no backup/%s", k.namespace, name)
	}

	k.inspectStorages(ctx, []*backup{found}, all)

	return found, nil
}

// confirm makes the user type the name of the Backup, because a release cannot be undone. proven is set if the
// Backup has no data.
func (k *kube) confirm(ctx context.Context, b *backup, proven bool) error {
	action := "remove the finalizer of " + b.String()

	switch {
	case !k.CanPrompt() && proven:
		return usage(advice.Text("run the command again with --yes"), "cannot ask for confirmation without a terminal; nothing was changed")

	case !k.CanPrompt():
		return fail(exitInconclusive, advice.Advice{}, "this must be confirmed interactively in a terminal; nothing was changed")

	case !proven:
		action += " although it may have data, which will remain in the storage"
	}

	confirmed, err := k.prompter.TypedConfirm(ctx, action, b.Name)
	if err == nil && !confirmed {
		return fail(exitDeclined, advice.Advice{}, "declined; nothing was changed")
	}

	return err
}

// releasePatch is a JSON patch that removes one finalizer. Its tests make the API server reject it if the
// object has changed since it was evaluated.
const releasePatch = `[
	{"op": "test", "path": "/metadata/uid", "value": %q},
	{"op": "test", "path": "/metadata/resourceVersion", "value": %q},
	{"op": "test", "path": "/metadata/finalizers/%d", "value": %q},
	{"op": "remove", "path": "/metadata/finalizers/%[3]d"}
]`

func (k *kube) removeFinalizer(ctx context.Context, b *backup) error {
	at := slices.Index(b.Finalizers, b.operator.backupFinalizer)
	patch := fmt.Appendf(nil, releasePatch, b.UID, b.ResourceVersion, at, b.Finalizers[at])

	_, err := k.dynamic.Resource(b.operator.backups).Namespace(k.namespace).
		Patch(ctx, b.Name, types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: "ebb-kube"})

	switch {
	case apierrors.IsInvalid(err) || apierrors.IsConflict(err) || apierrors.IsNotFound(err):
		return fail(exitRefused, advice.Text("run the command again"),
			"release %s: it has changed since it was read; nothing was changed: %w", b, err)
	case err != nil:
		return fmt.Errorf("release %s: %w", b, err)
	}

	b.Finalizers = slices.Delete(b.Finalizers, at, at+1)

	return nil
}
