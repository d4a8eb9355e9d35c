package e2e

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// startNodes creates the cluster "basic" as TiDB Operator would: PD and each store of the playground get a
// pod, a local volume and a node.
func (b *harness) startNodes(ctx context.Context) (err error) {
	if b.kubelet, err = startKubelet(ctx, b); err != nil {
		return err
	}
	for _, name := range []string{spare, "node-pd"} {
		if err := b.kubelet.join(ctx, name); err != nil {
			return err
		}
	}
	if err := b.must(ctx, `
		kubectl create -n tidb -f - <<-END
		apiVersion: pingcap.com/v1alpha1
		kind: TidbCluster
		metadata: {name: basic}
		spec:
		  version: v8.1.0
		  pd: {baseImage: pingcap/pd, replicas: 1, requests: {storage: 1Gi}}
		  tikv: {baseImage: pingcap/tikv, replicas: 4, requests: {storage: 1Gi}}
		END`+pod("pd", "basic-pd-0", "node-pd", "")); err != nil {
		return err
	}
	for i, store := range b.stores {
		node := fmt.Sprintf("node-%d", i)
		if err := b.kubelet.join(ctx, node); err != nil {
			return err
		}
		name := fmt.Sprintf("basic-tikv-%d", i)
		if err := b.must(ctx, volume("tikv-"+name, node)+pod("tikv", name, node, store)); err != nil {
			return err
		}
	}
	return b.must(ctx, "kubectl wait -n tidb --for=condition=Ready pod --all --timeout=2m")
}

// volume returns a script that makes a local volume and a claim bound to it.
func volume(claim, node string) string {
	return fmt.Sprintf(`
		kubectl create -n tidb -f - <<-END
		apiVersion: v1
		kind: PersistentVolume
		metadata: {name: pv-%[1]s}
		spec:
		  capacity: {storage: 1Gi}
		  accessModes: [ReadWriteOnce]
		  storageClassName: local
		  local: {path: /data}
		  claimRef: {namespace: tidb, name: %[1]s}
		  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[2]s]}]}]}}
		---
		apiVersion: v1
		kind: PersistentVolumeClaim
		metadata: {name: %[1]s}
		spec: {storageClassName: local, volumeName: pv-%[1]s, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
		END`, claim, node)
}

// pod returns a script that creates a pod with the labels of TiDB Operator. The pod is evicted from an
// unreachable node after ten seconds instead of five minutes.
func pod(component, name, node, store string) string {
	return fmt.Sprintf(`
		kubectl create -n tidb -f - <<-END
		apiVersion: v1
		kind: Pod
		metadata:
		  name: %[2]s
		  labels:
		    app.kubernetes.io/name: tidb-cluster
		    app.kubernetes.io/managed-by: tidb-operator
		    app.kubernetes.io/instance: basic
		    app.kubernetes.io/component: %[1]s
		    tidb.pingcap.com/store-id: "%[4]s"
		spec:
		  nodeName: %[3]s
		  containers: [{name: %[1]s, image: %[1]s}]
		  volumes: [{name: %[1]s, persistentVolumeClaim: {claimName: %[1]s-%[2]s}}]
		  tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}]
		END`, component, name, node, store)
}

func TestDisplay(t *testing.T) {
	out := ebb(t, 0, "display -n tidb --wide").out
	for i, store := range e2e.stores {
		pod := fmt.Sprintf("basic-tikv-%d", i)
		row := regexp.MustCompile(`(?m)^` + pod + ` +node-` + strconv.Itoa(i) + ` +\S+ +tikv-` + pod + `.* ` + store + ` `)
		if !row.MatchString(out) {
			t.Errorf("no row matches %s", row)
		}
	}
}

// The permissions that docs/kubernetes.md lists are sufficient. Nodes and volumes are omitted from the
// output.
func TestReaderOfANamespace(t *testing.T) {
	must(t, `
		kubectl create role reader -n tidb --verb=get,list --resource=pods,jobs.batch,events,persistentvolumeclaims,tidbclusters.pingcap.com,backups.pingcap.com,restores.pingcap.com
		kubectl create role forwarder -n tidb --verb=create --resource=pods/portforward
		kubectl create rolebinding reader -n tidb --role=reader --user=reader
		kubectl create rolebinding forwarder -n tidb --role=forwarder --user=reader`)
	ebb(t, 0, "stuck -n tidb --context reader")
	if out := ebb(t, 0, "display -n tidb --context reader").out; strings.Count(out, "Up") != len(e2e.stores) {
		t.Error("not all stores are shown as Up")
	}
}

func TestRunReachesPDThroughTheAPIServer(t *testing.T) {
	if got := strings.Fields(ebb(t, 0, "run basic -n tidb -- display --jq '.nodes[].store.store_id'").out); !slices.Equal(got, e2e.stores) {
		t.Errorf("stores %q, want %q", got, e2e.stores)
	}
	ebb(t, 0, "run basic -n tidb -- diagnose")
}

func TestStuckExplainsAScaleIn(t *testing.T) {
	must(t, `kubectl patch -n tidb tidbcluster basic --type=merge -p '{"spec": {"tikv": {"replicas": 3}}}'`)
	if out := ebb(t, 0, "stuck -n tidb -o json").out; !strings.Contains(out, `"scale-in-starting"`) {
		t.Error("stuck does not say that TiDB Operator is to start the scale-in")
	}
	must(t, "curl -s -X DELETE $PD/pd/api/v1/store/"+e2e.stores[3])
	if out := ebb(t, 0, "stuck -n tidb").out; !strings.Contains(out, "Store "+e2e.stores[3]) {
		t.Error("stuck does not say how far the scale-in is")
	}
	must(t, `
		curl -s -X POST "$PD/pd/api/v1/store/`+e2e.stores[3]+`/state?state=Up"
		kubectl patch -n tidb tidbcluster basic --type=merge -p '{"spec": {"tikv": {"replicas": 4}}}'`)
}

// Three nodes become unreachable. The process on the first still runs, the second was shut down, and the
// state of the third is unknown.
func TestCheckOfASilentNode(t *testing.T) {
	for _, node := range []string{"node-1", "node-2", "node-3"} {
		e2e.kubelet.silent.Store(node, true)
	}
	must(t, fmt.Sprintf(`
		ebb-playground fault stop %s --name e2e
		ebb-playground fault stop %s --name e2e
		kubectl taint node node-2 node.cloudprovider.kubernetes.io/shutdown:NoSchedule`, e2e.stores[2], e2e.stores[3]))
	// Kubernetes evicts the pods. They remain, because no kubelet confirms their termination.
	for i := 1; i <= 3; i++ {
		wait(t, fmt.Sprintf("kubectl get -n tidb pod/basic-tikv-%d -o jsonpath='{.metadata.deletionTimestamp}' | grep Z", i))
	}
	// PD calls a store Disconnected after 20 s.
	for _, store := range e2e.stores[2:4] {
		wait(t, fmt.Sprintf("curl -s $PD/pd/api/v1/store/%s | grep Disconnected", store))
	}
	for _, want := range []struct {
		pod  string
		code int
		text string
	}{
		{"basic-tikv-1", 3, "heartbeat to PD"},
		{"basic-tikv-2", 0, "shut down"},
		{"basic-tikv-3", 5, "but may still be up"},
	} {
		if out := ebb(t, want.code, "check -n tidb "+want.pod).out; !strings.Contains(out, want.text) {
			t.Errorf("%s: the output does not contain %q", want.pod, want.text)
		}
	}
	must(t, "kubectl taint node node-3 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
	if out := ebb(t, 0, "check -n tidb basic-tikv-3").out; !strings.Contains(out, "kubectl-taint set the taint") {
		t.Error("the output does not contain whose word it is")
	}
}
