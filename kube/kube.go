package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/klog/v2"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/humanize"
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
		return usage(advice.Text("specify the file with --kubeconfig and the context with --context, as for kubectl"),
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
	if err != nil {
		return err
	}

	return json.Unmarshal(text, out)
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

// podCondition returns the named condition of a pod, or the zero value.
func podCondition(pod *corev1.Pod, name corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == name {
			return c
		}
	}

	return corev1.PodCondition{}
}
