package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/kubelet/pkg/cri/streaming/portforward"
)

// kubelet simulates the scheduler and the kubelets of all nodes. It renews the lease of each node that is
// not silent. It runs the pods of TiDB Operator's backup manager as local processes, and the pods of a managed cluster as
// stores of its playground. It only reports other pods as running.
type kubelet struct {
	kubernetes.Interface
	*harness
	port   int32
	silent sync.Map // names of nodes
	pdURLs sync.Map // by NAMESPACE/POD
	// managed has a *managedCluster for each name.
	managed sync.Map
}

// spare is the node that gets the pods of jobs. It is never silent.
const spare = "node-spare"

func startKubelet(ctx context.Context, b *harness) (*kubelet, error) {
	config, err := clientcmd.BuildConfigFromFlags("", filepath.Join(b.dir, "kubeconfig"))
	if err != nil {
		return nil, err
	}
	config.QPS = -1 // no limit
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	k := &kubelet{Interface: client, harness: b}
	k.pdURLs.Store("tidb/basic-pd-0", b.pd)
	mux := http.NewServeMux()
	mux.HandleFunc("/containerLogs/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, k.log(r.PathValue("namespace"), r.PathValue("pod")))
	})
	mux.HandleFunc("/portForward/{namespace}/{pod}", func(w http.ResponseWriter, r *http.Request) {
		portforward.ServePortForward(w, r, k, r.PathValue("namespace")+"/"+r.PathValue("pod"), "", nil, time.Minute, time.Minute, portforward.SupportedProtocols)
	})
	if address, ok := httptest.NewTLSServer(mux).Listener.Addr().(*net.TCPAddr); ok {
		k.port = int32(address.Port)
	}
	go func() {
		for ctx.Err() == nil {
			if err := k.sync(ctx); err != nil && ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "kubelet:", err) // retried in the next iteration
			}
			time.Sleep(300 * time.Millisecond)
		}
	}()
	return k, nil
}

// PortForward connects a stream to PD, the only process that any pod of the cluster has.
func (k *kubelet) PortForward(ctx context.Context, pod string, _ types.UID, port int32, stream io.ReadWriteCloser) error {
	pd, ok := k.pdURLs.Load(pod)
	if !ok || port != 2379 {
		return fmt.Errorf("nothing listens on port %d of %s", port, pod)
	}
	connection, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(fmt.Sprint(pd), "http://"))
	if err != nil {
		return err
	}
	defer connection.Close()
	go func() {
		io.Copy(connection, stream)
		connection.Close()
	}()
	io.Copy(stream, connection)
	return nil
}

// join registers a node.
func (k *kubelet) join(ctx context.Context, name string) error {
	node := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}},
		Status: corev1.NodeStatus{
			Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "127.0.0.1"}},
			DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: k.port}},
		},
	}
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if _, err := k.CoordinationV1().Leases(corev1.NamespaceNodeLease).Create(ctx, lease, metav1.CreateOptions{}); err != nil {
		return err
	}
	_, err := k.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{})
	return err
}

func (k *kubelet) sync(ctx context.Context) error {
	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	alive := make(map[string]bool)
	for i := range nodes.Items {
		node := &nodes.Items[i]
		if _, silent := k.silent.Load(node.Name); silent {
			continue
		}
		alive[node.Name] = true
		if err := k.heartbeat(ctx, node); err != nil {
			return err
		}
	}
	pods, err := k.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		owner, _ := k.managed.Load(pod.Labels["app.kubernetes.io/instance"])
		c, isManaged := owner.(*managedCluster)
		isManaged = isManaged && pod.Namespace == "managed"
		switch {
		case pod.Spec.NodeName == "" && !k.hasClaims(ctx, pod):
		case pod.Spec.NodeName == "" && isManaged:
			err = k.schedule(ctx, c, pod, alive)
		case pod.Spec.NodeName == "":
			binding := &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: pod.Name}, Target: corev1.ObjectReference{Kind: "Node", Name: spare}}
			err = k.CoreV1().Pods(pod.Namespace).Bind(ctx, binding, metav1.CreateOptions{})
		case !alive[pod.Spec.NodeName]:
		case pod.DeletionTimestamp != nil && isManaged:
			err = errors.Join(c.stopStore(ctx, pod.Name), k.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0)))
		case isManaged && (pod.Status.Phase == corev1.PodPending || isCrashing(pod) || c.lacksMemory(pod)):
			err = k.runStore(ctx, c, pod)
		case pod.DeletionTimestamp != nil:
			err = k.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0))
		case pod.Status.Phase == corev1.PodPending:
			err = k.launch(ctx, pod)
		case pod.Status.Phase == corev1.PodRunning && !isReady(pod.Status.Conditions):
			err = k.report(ctx, pod, pod.Status.Phase, pod.Status.ContainerStatuses[0].State)
		}
		if err != nil && !apierrors.IsNotFound(err) { // it can be gone meanwhile
			return err
		}
	}
	return nil
}

// hasClaims reports whether all claims of a pod exist and are not being deleted, which the scheduler requires.
func (k *kubelet) hasClaims(ctx context.Context, pod *corev1.Pod) bool {
	for _, volume := range pod.Spec.Volumes {
		if source := volume.PersistentVolumeClaim; source != nil {
			claim, err := k.CoreV1().PersistentVolumeClaims(pod.Namespace).Get(ctx, source.ClaimName, metav1.GetOptions{})
			if err != nil || claim.DeletionTimestamp != nil {
				return false
			}
		}
	}
	return true
}

// heartbeat renews the lease of a node, and resets its Ready condition if the node controller has changed
// it.
func (k *kubelet) heartbeat(ctx context.Context, node *corev1.Node) error {
	now := time.Now().UTC().Format(metav1.RFC3339Micro)
	renewal := fmt.Appendf(nil, `{"spec": {"holderIdentity": %q, "leaseDurationSeconds": 40, "renewTime": %q}}`, node.Name, now)
	_, err := k.CoordinationV1().Leases(corev1.NamespaceNodeLease).Patch(ctx, node.Name, types.MergePatchType, renewal, metav1.PatchOptions{})
	ready := slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
	if err == nil && !ready {
		condition := fmt.Appendf(nil, `{"status": {"conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady", "lastHeartbeatTime": %[1]q, "lastTransitionTime": %[1]q}]}}`, time.Now().UTC().Format(time.RFC3339))
		_, err = k.CoreV1().Nodes().PatchStatus(ctx, node.Name, condition)
	}
	return err
}

func isReady(conditions []corev1.PodCondition) bool {
	return slices.ContainsFunc(conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue })
}

func (k *kubelet) launch(ctx context.Context, pod *corev1.Pod) error {
	container := &pod.Spec.Containers[0]
	if err := k.report(ctx, pod, corev1.PodRunning, corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.Now()}}); err != nil {
		return err
	}
	if container.Image != "backup-manager" {
		return nil
	}
	program := exec.CommandContext(ctx, filepath.Join(k.dir, container.Image), append(container.Args, "--kubeconfig="+filepath.Join(k.dir, "kubeconfig"))...)
	for _, variable := range container.Env {
		value := variable.Value
		if from := variable.ValueFrom; from != nil && from.SecretKeyRef != nil {
			secret, err := k.CoreV1().Secrets(pod.Namespace).Get(ctx, from.SecretKeyRef.Name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			value = string(secret.Data[from.SecretKeyRef.Key])
		}
		program.Env = append(program.Env, variable.Name+"="+value)
	}
	log, err := os.Create(k.log(pod.Namespace, pod.Name))
	if err != nil {
		return err
	}
	program.Stdout, program.Stderr = log, log
	go func() {
		defer log.Close()
		phase, end := corev1.PodSucceeded, &corev1.ContainerStateTerminated{Reason: "Completed", FinishedAt: metav1.Now()}
		if err := program.Run(); err != nil {
			phase, end.Reason, end.ExitCode = corev1.PodFailed, "Error", 1
		}
		if err := k.report(ctx, pod, phase, corev1.ContainerState{Terminated: end}); err != nil && ctx.Err() == nil && !apierrors.IsNotFound(err) {
			fmt.Fprintln(os.Stderr, "kubelet:", err)
		}
	}()
	return nil
}

func (k *kubelet) log(namespace, pod string) string {
	return filepath.Join(k.dir, namespace+"-"+pod+".log")
}

// report writes the state of a pod and of its only container.
func (k *kubelet) report(ctx context.Context, pod *corev1.Pod, phase corev1.PodPhase, state corev1.ContainerState) error {
	return k.reportStatus(ctx, pod, phase, corev1.ContainerStatus{State: state})
}

func (k *kubelet) reportStatus(ctx context.Context, pod *corev1.Pod, phase corev1.PodPhase, status corev1.ContainerStatus) error {
	ready := corev1.ConditionFalse
	if status.State.Running != nil {
		ready = corev1.ConditionTrue
	}
	status.Name, status.Image, status.Ready = pod.Spec.Containers[0].Name, pod.Spec.Containers[0].Image, ready == corev1.ConditionTrue
	patch, err := json.Marshal(map[string]any{"status": corev1.PodStatus{
		Phase:             phase,
		Conditions:        []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}, {Type: corev1.ContainersReady, Status: ready}},
		ContainerStatuses: []corev1.ContainerStatus{status},
	}})
	if err != nil {
		return err
	}
	_, err = k.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}
