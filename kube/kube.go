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

// connect reads the kubeconfig; it sends nothing.
func (k *kube) connect() (err error) {
	if k.dynamic != nil { // a test has set it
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

	klog.SetOutput(io.Discard) // what matters comes back as an error, too
	klog.LogToStderr(false)

	k.config.QPS, k.config.Burst = 50, 100 // a table of 100 stores needs a dozen requests
	k.config.Timeout = 30 * time.Second    // for a request

	k.dynamic, err = dynamic.NewForConfig(k.config)

	return err
}

// kind is a kind of objects in Kubernetes.
type kind = schema.GroupVersionResource

// kindOf takes a kind as kubectl does: resource, version and group.
func kindOf(name string) kind {
	full, _ := schema.ParseResourceArg(name)
	return *full
}

// Kinds that every Kubernetes has.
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

// resource names an object for kubectl, also where both operators are installed.
func resource(of kind, name string) string { return of.GroupResource().String() + "/" + name }

// get reads one object of this namespace into T.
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

// list reads the objects with these labels: those of this namespace, if they have one.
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

// decode fills a struct, whose fields need no tag where they have the name that Kubernetes uses.
func decode(unstructured, out any) error {
	text, err := json.Marshal(unstructured)
	return cmp.Or(err, json.Unmarshal(text, out))
}

// find returns the first item of which something is true, nil for none.
func find[T any](all []T, is func(T) bool) *T {
	if i := slices.IndexFunc(all, is); i >= 0 {
		return &all[i]
	}

	return nil
}

// since says how long ago something was.
func since(t metav1.Time) string {
	return humanize.FormatDuration(max(time.Since(t.Time), 0).Round(time.Second))
}

// operator is one generation of TiDB Operator.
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

// Labels of both operators.
const (
	storeIDLabel = "tidb.pingcap.com/store-id" // on the pod of a store
	backupLabel  = "tidb.pingcap.com/backup"   // on jobs and their pods
	restoreLabel = "tidb.pingcap.com/restore"
)

// eachOperator calls read for both operators. It fails if neither is installed. To a
// reader whose role names one of them only, the other one is forbidden.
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

// tidbCluster has what both kinds of clusters have, and is read from either.
type tidbCluster struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec struct {
		Paused        bool
		SuspendAction struct{ SuspendCompute bool }
		TLSCluster    struct{ Enabled bool }

		TiKV *struct { // 1.x
			Replicas int

			// Spare pods run while volumes are being replaced.
			Spare *int `json:"spareVolReplaceReplicas"`
		}
	}

	Status struct {
		TiKV struct { // 1.x
			// FailureStores have been replaced by TiDB Operator, with a pod more for each.
			FailureStores        map[string]struct{}
			VolReplaceInProgress bool
		}
	}

	operator *operator
}

// String names the cluster for kubectl.
func (c *tidbCluster) String() string { return resource(c.operator.clusters, c.Name) }

// instance is the name of the cluster in the labels of its pods. In 1.x, a label of the
// cluster itself can change it (GetInstanceName).
func (c *tidbCluster) instance() string {
	if c.operator == operator1 {
		return cmp.Or(c.Labels[operator1.clusterLabel], c.Name)
	}

	return c.Name
}

// clusters lists the TiDB clusters of this namespace.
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

// clusterOf finds the cluster of a pod. Of one that was deleted, only the name is left.
func (k *kube) clusterOf(ctx context.Context, pod *corev1.Pod) (*tidbCluster, error) {
	o := operator1
	if pod.Labels[operator2.clusterLabel] != "" { // pods of 2 have both labels
		o = operator2
	}

	name := pod.Labels[o.clusterLabel]
	if name == "" {
		return nil, usage("see "+k.again("display"), "pod/%s has no label of TiDB Operator", pod.Name)
	}

	all, err := k.clusters(ctx)
	for _, c := range all {
		if c.operator == o && c.instance() == name {
			return c, nil
		}
	}

	return &tidbCluster{ObjectMeta: metav1.ObjectMeta{Name: name}, operator: o}, err
}

// cluster finds a TiDB cluster by name. Without a name it is the only one in the namespace.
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

// podsOf lists the pods of some components of a cluster.
func (k *kube) podsOf(ctx context.Context, c *tidbCluster, components string) ([]*corev1.Pod, error) {
	o := c.operator
	selector := fmt.Sprintf("%s=%s,%s in (%s)", o.clusterLabel, c.instance(), o.componentLabel, components)

	return list[corev1.Pod](ctx, k, pods, selector)
}

// podCondition returns a condition of a pod, which is empty if it has none.
func podCondition(pod *corev1.Pod, name corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == name {
			return c
		}
	}

	return corev1.PodCondition{}
}
