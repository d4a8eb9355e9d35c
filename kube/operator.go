package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/x/lists"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// operator describes the resource types and labels of one major version of TiDB Operator.
type operator struct {
	release string

	clusters kind
	backups  kind
	restores kind

	clusterLabel    string // on pods
	componentLabel  string
	backupFinalizer string
}

var (
	operator1 = &operator{
		release:         "1.x",
		clusters:        kindOf("tidbclusters.v1alpha1.pingcap.com"),
		backups:         kindOf("backups.v1alpha1.pingcap.com"),
		restores:        kindOf("restores.v1alpha1.pingcap.com"),
		clusterLabel:    "app.kubernetes.io/instance",
		componentLabel:  "app.kubernetes.io/component",
		backupFinalizer: "tidb.pingcap.com/backup-protection",
	}

	operator2 = &operator{
		release:         "2",
		clusters:        kindOf("clusters.v1alpha1.core.pingcap.com"),
		backups:         kindOf("backups.v1alpha1.br.pingcap.com"),
		restores:        kindOf("restores.v1alpha1.br.pingcap.com"),
		clusterLabel:    "pingcap.com/cluster",
		componentLabel:  "pingcap.com/component",
		backupFinalizer: "pingcap.com/finalizer",
	}
)

// Labels that both operator versions use.
const (
	storeIDLabel   = "tidb.pingcap.com/store-id" // on the pod of a store
	clusterIDLabel = "tidb.pingcap.com/cluster-id"
	backupLabel    = "tidb.pingcap.com/backup" // on jobs and their pods
	restoreLabel   = "tidb.pingcap.com/restore"
)

// eachOperator calls read for both operator versions, and fails if neither is installed. A Forbidden error
// for one version is ignored if the other can be read, because a role may cover only one of them.
func eachOperator(read func(*operator) error) error {
	errs := [2]error{read(operator1), read(operator2)}

	for i, err := range errs {
		excused := apierrors.IsNotFound(err) || apierrors.IsForbidden(err) && errs[1-i] == nil
		if err != nil && !excused {
			return err
		}
	}

	if errs[0] != nil && errs[1] != nil {
		return usage(advice.Text("select another Kubernetes cluster with --context"),
			"no TiDB Operator found: the API groups pingcap.com and core.pingcap.com do not exist")
	}

	return nil
}

// tidbCluster is a TidbCluster of TiDB Operator 1.x or a Cluster of TiDB Operator 2.
type tidbCluster struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec struct {
		Paused        bool
		SuspendAction suspendAction
		TLSCluster    struct{ Enabled bool }

		// The other fields exist only in 1.x.
		TiKV, TiFlash *componentSpec
		PD            *struct{ Replicas int }
		Cluster       clusterName // the TidbCluster that this one joins
		ClusterDomain string
		AcrossK8s     bool

		ConfigUpdateStrategy string
		PVReclaimPolicy      corev1.PersistentVolumeReclaimPolicy
		EnablePVReclaim      bool
	}

	Status struct{ TiKV, TiFlash, PD, TiProxy componentStatus } // 1.x

	operator *operator
}

// String returns the name of the cluster as a kubectl argument.
func (c *tidbCluster) String() string { return resource(c.operator.clusters, c.Name) }

// instance returns the name of the cluster in the labels of its pods. In 1.x, a label on the cluster
// object overrides the name (GetInstanceName).
func (c *tidbCluster) instance() string {
	if c.operator == operator1 {
		return cmp.Or(c.Labels[operator1.clusterLabel], c.Name)
	}

	return c.Name
}

// clusters lists the TiDB clusters of the selected namespace.
func (k *kube) clusters(ctx context.Context) (all []*tidbCluster, err error) {
	err = eachOperator(func(o *operator) error {
		found, err := list[tidbCluster](ctx, k, o.clusters, "")
		for _, c := range found {
			c.operator, c.Namespace = o, k.namespace
			all = append(all, c)
		}

		return err
	})

	return all, err
}

// clusterOf returns the cluster of a pod. If the cluster was deleted, the result has only its name and
// operator.
func (k *kube) clusterOf(ctx context.Context, pod *corev1.Pod) (*tidbCluster, error) {
	o := operator1
	if pod.Labels[operator2.clusterLabel] != "" { // pods of version 2 have both labels
		o = operator2
	}

	name := pod.Labels[o.clusterLabel]
	if name == "" {
		return nil, usage(advice.Text("see "+k.selfCommand("display")), "pod/%s has no TiDB Operator label", pod.Name)
	}

	all, err := k.clusters(ctx)
	for _, c := range all {
		if c.operator == o && c.instance() == name && c.isOwnerOf(pod) {
			return c, nil
		}
	}

	return &tidbCluster{ObjectMeta: metav1.ObjectMeta{Namespace: k.namespace, Name: name}, operator: o}, err
}

// cluster returns the TiDB cluster with the given name. If name is empty, the namespace must have exactly
// one.
func (k *kube) cluster(ctx context.Context, name string) (*tidbCluster, error) {
	all, err := k.clusters(ctx)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}

	hint := "specify one of: " + strings.Join(names, ", ")
	all = slices.DeleteFunc(all, func(c *tidbCluster) bool { return name != "" && c.Name != name })

	switch {
	case len(names) == 0:
		return nil, usage(advice.Text("specify another namespace with -n"), "namespace %s has no TiDB cluster", k.namespace)
	case len(all) == 0:
		return nil, usage(advice.Text(hint), "namespace %s has no TiDB cluster %s", k.namespace, name)
	case len(all) > 1:
		return nil, usage(advice.Text(hint), "namespace %s has %d TiDB clusters", k.namespace, len(all))
	}

	return all[0], nil
}

// podsOf lists the pods of a cluster that belong to the comma-separated components.
func (k *kube) podsOf(ctx context.Context, c *tidbCluster, components string) ([]*corev1.Pod, error) {
	o := c.operator
	selector := fmt.Sprintf("%s=%s,%s in (%s)", o.clusterLabel, c.instance(), o.componentLabel, components)

	labelled, err := list[corev1.Pod](ctx, k.inNamespace(c.Namespace), pods, selector)

	return lists.Where(labelled, c.isOwnerOf), err
}

// isOwnerOf reports whether a pod with the label of the cluster belongs to it. Helm and Argo CD can give several
// clusters of TiDB Operator 1.x the same instance label.
func (c *tidbCluster) isOwnerOf(pod *corev1.Pod) bool {
	ordinal, hasPrefix := strings.CutPrefix(pod.Name, c.Name+"-"+pod.Labels[operator1.componentLabel]+"-")
	return c.operator != operator1 || hasPrefix && strings.Trim(ordinal, "0123456789") == ""
}
