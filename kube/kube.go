package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/klog/v2"

	"ebb/internal/humanize"
)

// connect loads the kubeconfig and creates the client. It sends no request.
func (k *kube) connect() (err error) {
	if k.dynamic != nil { // injected by a test
		return nil
	}

	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = k.kubeconfig

	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{
		CurrentContext: k.context,
		Context:        api.Context{Namespace: k.namespace},
	})

	if k.config, err = loader.ClientConfig(); err != nil {
		return usage("name the file with --kubeconfig and its context with --context, as for kubectl",
			"read kubeconfig: %w", err)
	}

	if k.namespace, _, err = loader.Namespace(); err != nil {
		return err
	}

	klog.SetOutput(io.Discard) // client-go also returns the relevant failures as errors
	klog.LogToStderr(false)

	k.config.QPS, k.config.Burst = 50, 100 // a table of 100 stores needs a dozen requests
	k.config.Timeout = 30 * time.Second    // per request

	k.dynamic, err = dynamic.NewForConfig(k.config)

	return err
}

// kind identifies a Kubernetes resource type.
type kind = schema.GroupVersionResource

// kindOf parses a resource type in kubectl's form RESOURCE.VERSION.GROUP.
func kindOf(name string) kind {
	full, _ := schema.ParseResourceArg(name)
	return *full
}

// Built-in resource types.
var (
	namespaces  = kindOf("namespaces.v1.")
	pods        = kindOf("pods.v1.")
	nodes       = kindOf("nodes.v1.")
	events      = kindOf("events.v1.")
	secrets     = kindOf("secrets.v1.")
	claims      = kindOf("persistentvolumeclaims.v1.")
	volumes     = kindOf("persistentvolumes.v1.")
	attachments = kindOf("volumeattachments.v1.storage.k8s.io")
	jobs        = kindOf("jobs.v1.batch")
)

// resource returns the name of an object as a kubectl argument. The name includes the API group, so it is
// unambiguous if both operator versions are installed.
func resource(of kind, name string) string { return of.GroupResource().String() + "/" + name }

// get reads an object of the selected namespace into a T.
func get[T any](ctx context.Context, k *kube, of kind, name string) (out *T, err error) {
	object, err := k.dynamic.Resource(of).Namespace(k.namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		err = decode(object, &out)
	}

	if err != nil {
		return nil, fmt.Errorf("read %s/%s in namespace %s: %w", of.Resource, name, k.namespace, err)
	}

	return out, nil
}

// list reads all objects that match the label selector. Namespaced types are read from the selected
// namespace.
func list[T any](ctx context.Context, k *kube, of kind, selector string) (all []*T, err error) {
	namespace := k.namespace
	if of == nodes || of == volumes || of == attachments {
		namespace = ""
	}

	options := metav1.ListOptions{LabelSelector: selector, Limit: 500}
	for {
		var items []*T

		page, err := k.dynamic.Resource(of).Namespace(namespace).List(ctx, options)
		if err == nil {
			err = decode(page.Items, &items)
		}

		if err != nil {
			return nil, fmt.Errorf("list %s: %w", of.Resource, err)
		}

		all = append(all, items...)

		options.Continue = page.GetContinue()
		if options.Continue == "" {
			return all, nil
		}
	}
}

// decode converts an unstructured object to a struct through JSON. Field names are matched
// case-insensitively, so most fields need no tag.
func decode(unstructured, out any) error {
	text, err := json.Marshal(unstructured)
	return cmp.Or(err, json.Unmarshal(text, out))
}

// find returns a pointer to the first element that matches, or nil.
func find[T any](all []T, is func(T) bool) *T {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return &all[i]
	}

	return nil
}

// formatSince formats the time that has passed since t.
func formatSince(t metav1.Time) string {
	return humanize.FormatDuration(max(time.Since(t.Time), 0).Round(time.Second))
}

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
	storeIDLabel = "tidb.pingcap.com/store-id" // on the pod of a store
	backupLabel  = "tidb.pingcap.com/backup"   // on jobs and their pods
	restoreLabel = "tidb.pingcap.com/restore"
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
		return usage("choose another one with --context",
			"this kubernetes has no TiDB Operator: neither pingcap.com nor core.pingcap.com is known")
	}

	return nil
}

// tidbCluster is a TidbCluster of TiDB Operator 1.x or a Cluster of TiDB Operator 2.
type tidbCluster struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec struct {
		Paused        bool
		SuspendAction struct{ SuspendCompute bool }
		TLSCluster    struct{ Enabled bool }

		TiKV *struct { // 1.x
			Replicas int

			// Spare is the number of extra pods that run while volumes are being replaced.
			Spare *int `json:"spareVolReplaceReplicas"`
		}
	}

	Status struct {
		TiKV struct { // 1.x
			// FailureStores are the stores that failed over. The operator runs one extra pod for each.
			FailureStores        map[string]struct{}
			VolReplaceInProgress bool
		}
	}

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
			c.operator = o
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
		return nil, usage("see "+k.selfCommand("display"), "pod/%s has no label of TiDB Operator", pod.Name)
	}

	all, err := k.clusters(ctx)
	for _, c := range all {
		if c.operator == o && c.instance() == name {
			return c, nil
		}
	}

	return &tidbCluster{ObjectMeta: metav1.ObjectMeta{Name: name}, operator: o}, err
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

	hint := "name one: " + strings.Join(names, ", ")
	all = slices.DeleteFunc(all, func(c *tidbCluster) bool { return name != "" && c.Name != name })

	switch {
	case len(names) == 0:
		return nil, usage("name another one with -n", "namespace %s has no TiDB cluster", k.namespace)
	case len(all) == 0:
		return nil, usage(hint, "namespace %s has no TiDB cluster %s", k.namespace, name)
	case len(all) > 1:
		return nil, usage(hint, "namespace %s has %d TiDB clusters", k.namespace, len(all))
	}

	return all[0], nil
}

// podsOf lists the pods of a cluster that belong to the comma-separated components.
func (k *kube) podsOf(ctx context.Context, c *tidbCluster, components string) ([]*corev1.Pod, error) {
	o := c.operator
	selector := fmt.Sprintf("%s=%s,%s in (%s)", o.clusterLabel, c.instance(), o.componentLabel, components)

	return list[corev1.Pod](ctx, k, pods, selector)
}

// podCondition returns the named condition of a pod, or the zero value.
func podCondition(pod *corev1.Pod, name corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == name {
			return c
		}
	}

	return corev1.PodCondition{}
}
