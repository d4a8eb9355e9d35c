package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// managedCluster is a TidbCluster whose TiKV pods TiDB Operator creates and scales. Each pod has a node with a local disk,
// and runs a store of the cluster's playground. The cluster joins a TidbCluster in the namespace "shared" for its PD.
type managedCluster struct {
	name string
	pd   string

	mu    sync.Mutex
	nodes []string
	// unused are the stores with which the playground has started, until a pod gets them.
	unused []string
	// stores has the last store of each pod, and disks the store on each claim.
	stores map[string]string
	disks  map[types.UID]string
	// hungryPod is a pod whose store needs 2 GiB of memory.
	hungryPod string
}

// startManagedCluster starts a cluster with two spare nodes. tikvFields are further fields of spec.tikv.
func startManagedCluster(t *testing.T, name string, replicas int, tikvFields string) *managedCluster {
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	t.Cleanup(stop)

	pd, stores, err := e2e.runPlayground(ctx, name, fmt.Sprint("--stores=", replicas), "--regions=30", "--store-limit=600")
	if err != nil {
		t.Fatal(err)
	}
	address, err := url.Parse(pd)
	if err != nil {
		t.Fatal(err)
	}

	c := &managedCluster{name: name, pd: pd, unused: stores, stores: map[string]string{}, disks: map[types.UID]string{}}
	for i := range replicas + 2 {
		c.nodes = append(c.nodes, fmt.Sprintf("%s-node-%d", name, i))
		if err := e2e.kubelet.join(ctx, c.nodes[i]); err != nil {
			t.Fatal(err)
		}
	}
	e2e.kubelet.pdURLs.Store("shared/"+name+"-pd-0", pd)
	e2e.kubelet.managed.Store(name, c)

	// TiDB Operator connects to http://NAME-pd.shared.svc.DOMAIN:2379. There is no DNS server, so the domain
	// turns that name into the user of the URL.
	pdPod := strings.NewReplacer("-n tidb", "-n shared", "instance: basic", "instance: "+name).Replace(pod("pd", name+"-pd-0", "node-pd", ""))
	must(t, fmt.Sprintf(`
		kubectl create -f - <<-END
		apiVersion: pingcap.com/v1alpha1
		kind: TidbCluster
		metadata: {name: %[1]s, namespace: shared}
		spec: {pd: {replicas: 1}}
		---
		apiVersion: pingcap.com/v1alpha1
		kind: TidbCluster
		metadata: {name: %[1]s, namespace: managed}
		spec:
		  version: v8.1.0
		  cluster: {name: %[1]s, namespace: shared, clusterDomain: "local@%[2]s"}
		  tikv: {baseImage: pingcap/tikv, replicas: %[3]d, storageClassName: local, requests: {storage: 1Gi}, config: {}, %[4]s}
		END`, name, address.Hostname(), replicas, tikvFields)+pdPod)
	t.Cleanup(func() {
		e2e.kubelet.managed.Delete(name)
		e2e.bash(ctx, "kubectl delete -n managed tidbcluster "+name)
	})

	c.waitUntilSettled(t, replicas)
	return c
}

func (c *managedCluster) pod(ordinal int) string { return fmt.Sprintf("%s-tikv-%d", c.name, ordinal) }

// store returns the ID of the last store of a pod.
func (c *managedCluster) store(ordinal int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stores[c.pod(ordinal)]
}

// settledScript returns a script that succeeds if TiDB Operator sees as many Up stores and labelled pods as there are replicas.
func (c *managedCluster) settledScript(replicas string) string {
	return fmt.Sprintf(`
		replicas=%[2]s
		kubectl get -n managed tidbcluster %[1]s -o json | jq -e "[.status.tikv.stores[].state] == [range($replicas) | \"Up\"]"
		kubectl get -n managed pod -l app.kubernetes.io/instance=%[1]s -o json |
			jq -e ".items | length == $replicas and all(.metadata.labels[\"tidb.pingcap.com/store-id\"] != null)"`, c.name, replicas)
}

func (c *managedCluster) waitUntilSettled(t *testing.T, replicas int) {
	t.Helper()
	wait(t, c.settledScript(fmt.Sprint(replicas)))
}

// waitForStatus waits until status.tikv satisfies a condition of jq.
func (c *managedCluster) waitForStatus(t *testing.T, condition string) {
	t.Helper()
	wait(t, "kubectl get -n managed tidbcluster "+c.name+" -o json | jq -e '.status.tikv | "+condition+"'")
}

// waitForState waits until TiDB Operator has seen the store of a pod in a state.
func (c *managedCluster) waitForState(t *testing.T, ordinal int, state string) {
	t.Helper()
	c.waitForStatus(t, fmt.Sprintf(`(.stores + .tombstoneStores)[%q].state == %q`, c.store(ordinal), state))
}

func (c *managedCluster) patch(t *testing.T, spec string) {
	t.Helper()
	must(t, fmt.Sprintf(`kubectl patch -n managed tidbcluster %s --type=merge -p '{"spec": %s}'`, c.name, spec))
}

// setRate sets the number of peers that each store accepts in a minute.
func (c *managedCluster) setRate(t *testing.T, rate int) {
	t.Helper()
	must(t, fmt.Sprintf(`curl -sf %s/pd/api/v1/stores/limit -d '{"type": "add-peer", "rate": %d}'`, c.pd, rate))
}

// loseNode switches off the node of a pod, and returns its name.
func (c *managedCluster) loseNode(t *testing.T, ordinal int) string {
	node := strings.TrimSpace(e2e.bash(t.Context(), "kubectl get -n managed pod "+c.pod(ordinal)+" -o jsonpath='{.spec.nodeName}'").out)
	e2e.kubelet.silent.Store(node, true)
	if err := c.stopStore(t.Context(), c.pod(ordinal)); err != nil {
		t.Fatal(err)
	}
	return node
}

func (c *managedCluster) stopStore(ctx context.Context, pod string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stores[pod] == "" {
		return nil
	}
	return e2e.must(ctx, fmt.Sprintf("ebb-playground fault stop %s --name %s", c.stores[pod], c.name))
}

// dataClaim returns the only claim of a TiKV pod.
func (k *kubelet) dataClaim(ctx context.Context, pod *corev1.Pod) (*corev1.PersistentVolumeClaim, error) {
	return k.CoreV1().PersistentVolumeClaims(pod.Namespace).Get(ctx, "tikv-"+pod.Name, metav1.GetOptions{})
}

// startStore starts the store on the claim of a pod. An empty disk becomes a new store at the address of the pod.
func (k *kubelet) startStore(ctx context.Context, c *managedCluster, pod *corev1.Pod) error {
	claim, err := k.dataClaim(ctx, pod)
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	// TiDB Operator recognizes its stores by their addresses.
	script := fmt.Sprintf("ebb-playground fault new-address $id %s.%s-tikv-peer.managed.svc --name $name >&2", pod.Name, c.name)
	const newest = "id=$(ebb-playground status --name $name -o json | jq '[.stores[].store_id] | max'); "

	switch {
	case c.disks[claim.UID] != "":
		script = "id=" + c.disks[claim.UID] + "; ebb-playground fault start $id --name $name >&2"
	case c.stores[pod.Name] != "":
		script = "ebb-playground fault new-disk " + c.stores[pod.Name] + " --name $name >&2; " + newest + ":"
	case len(c.unused) > 0:
		script, c.unused = "id="+c.unused[0]+"; "+script, c.unused[1:]
	default:
		script = "ebb-playground scale-out --name $name >&2; " + newest + script
	}

	r := k.bash(ctx, "name="+c.name+"; "+script+"; echo $id")
	if r.code != 0 {
		return fmt.Errorf("start the store of %s: %s", pod.Name, r.errs)
	}
	c.stores[pod.Name], c.disks[claim.UID] = strings.TrimSpace(r.out), strings.TrimSpace(r.out)
	return nil
}

// schedule binds a pod to the node of its volume. For a new claim, it first creates a volume on a free node.
func (k *kubelet) schedule(ctx context.Context, c *managedCluster, pod *corev1.Pod, alive map[string]bool) error {
	claim, err := k.dataClaim(ctx, pod)
	if err != nil {
		return err
	}

	volume, err := k.CoreV1().PersistentVolumes().Get(ctx, "pv-"+string(claim.UID), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return k.provision(ctx, c, pod, claim, alive)
	}
	if err != nil || claim.Spec.VolumeName == "" {
		return err
	}

	node := volume.Labels[corev1.LabelHostname]
	if !alive[node] {
		return k.reportUnschedulable(ctx, pod, "node(s) didn't match PersistentVolume's node affinity")
	}

	binding := &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: pod.Name}, Target: corev1.ObjectReference{Kind: "Node", Name: node}}
	return k.CoreV1().Pods(pod.Namespace).Bind(ctx, binding, metav1.CreateOptions{})
}

// provision creates a local volume for a claim, on a node whose disk no other claim has.
func (k *kubelet) provision(ctx context.Context, c *managedCluster, pod *corev1.Pod, claim *corev1.PersistentVolumeClaim, alive map[string]bool) error {
	volumes, err := k.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	free := slices.IndexFunc(c.nodes, func(node string) bool {
		return alive[node] && !slices.ContainsFunc(volumes.Items, func(v corev1.PersistentVolume) bool {
			return v.Labels[corev1.LabelHostname] == node && v.Status.Phase != corev1.VolumeReleased
		})
	})
	if free < 0 {
		return k.reportUnschedulable(ctx, pod, "node(s) didn't find available persistent volumes to bind")
	}

	labels := map[string]string{corev1.LabelHostname: c.nodes[free]}
	onNode := corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: c.nodes[free : free+1]}

	_, err = k.CoreV1().PersistentVolumes().Create(ctx, &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "pv-" + string(claim.UID), Labels: labels},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:               claim.Spec.Resources.Requests,
			AccessModes:            claim.Spec.AccessModes,
			StorageClassName:       "local",
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: "/data"}},
			ClaimRef:               &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{
				NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{onNode}}},
			}},
		},
	}, metav1.CreateOptions{})
	return err
}

func (k *kubelet) reportUnschedulable(ctx context.Context, pod *corev1.Pod, reason string) error {
	condition := corev1.PodCondition{
		Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable, Message: "0 nodes are available: " + reason,
	}
	patch, err := json.Marshal(map[string]any{"status": corev1.PodStatus{Conditions: []corev1.PodCondition{condition}}})
	if err != nil {
		return err
	}
	_, err = k.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}
