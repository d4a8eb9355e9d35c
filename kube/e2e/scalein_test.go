package e2e

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// managedCluster is the TidbCluster "shop", whose five TiKV pods TiDB Operator creates and scales. It has a
// playground of its own, and joins a TidbCluster in the namespace "shared" for its PD.
type managedCluster struct {
	pd     string
	stores []string // IDs, by the number of their pods
}

func startManagedCluster(t *testing.T) *managedCluster {
	pd, stores, err := e2e.runPlayground(t.Context(), "shop", "--stores=5", "--regions=100")
	if err != nil {
		t.Fatal(err)
	}
	address, err := url.Parse(pd)
	if err != nil {
		t.Fatal(err)
	}
	e2e.kubelet.pdURLs.Store("shared/basic-pd-0", pd)

	// TiDB Operator recognizes its stores by their addresses.
	for i, store := range stores {
		must(t, fmt.Sprintf("ebb-playground fault new-address %s shop-tikv-%d.shop-tikv-peer.managed.svc --name shop", store, i))
	}

	// TiDB Operator connects to http://basic-pd.shared.svc.DOMAIN:2379. There is no DNS server, so the domain
	// turns that name into the user of the URL.
	must(t, `
		kubectl create namespace shared
		kubectl create -f - <<-END
		apiVersion: pingcap.com/v1alpha1
		kind: TidbCluster
		metadata: {name: basic, namespace: shared}
		spec: {pd: {replicas: 1}}
		---
		apiVersion: pingcap.com/v1alpha1
		kind: TidbCluster
		metadata: {name: shop, namespace: managed}
		spec:
		  version: v8.1.0
		  cluster: {name: basic, namespace: shared, clusterDomain: "local@`+address.Hostname()+`"}
		  tikv: {baseImage: pingcap/tikv, replicas: 5, requests: {storage: 1Gi}, config: {}}
		END`+strings.Replace(pod("pd", "basic-pd-0", "node-pd", ""), "-n tidb", "-n shared", 1))
	t.Cleanup(func() { e2e.bash(context.WithoutCancel(t.Context()), "kubectl delete -n managed tidbcluster shop") })

	c := &managedCluster{pd, stores}
	for i := range stores {
		c.waitForLabel(t, i)
	}
	return c
}

// waitForLabel waits until TiDB Operator has matched a pod with its store.
func (c *managedCluster) waitForLabel(t *testing.T, ordinal int) {
	t.Helper()
	wait(t, fmt.Sprintf("kubectl get -n managed pod -l tidb.pingcap.com/store-id=%s | grep shop-tikv-%d", c.stores[ordinal], ordinal))
}

// waitForState waits until TiDB Operator has seen the store of a pod in a state.
func (c *managedCluster) waitForState(t *testing.T, ordinal int, state string) {
	t.Helper()
	waitForStatus(t, fmt.Sprintf(`(.stores + .tombstoneStores)[%q].state == %q`, c.stores[ordinal], state))
}

func waitForStatus(t *testing.T, condition string) {
	t.Helper()
	wait(t, "kubectl get -n managed tidbcluster shop -o json | jq -e '.status.tikv | "+condition+"'")
}

// setRate sets the number of peers that each store accepts in a minute.
func (c *managedCluster) setRate(t *testing.T, rate int) {
	t.Helper()
	must(t, fmt.Sprintf(`curl -sf %s/pd/api/v1/stores/limit -d '{"type": "add-peer", "rate": %d}'`, c.pd, rate))
}

func TestScaleInByTiDBOperator(t *testing.T) {
	c := startManagedCluster(t)
	ebb(t, 0, "stuck -n managed")

	if t.Run("the replicas are raised again", c.testRevertedScaleIn) {
		t.Run("the store of a middle pod is Tombstone", c.testMiddlePod)
	}
}

func (c *managedCluster) testRevertedScaleIn(t *testing.T) {
	c.setRate(t, 1)
	must(t, `kubectl patch -n managed tidbcluster shop --type=merge -p '{"spec": {"tikv": {"replicas": 4}}}'`)
	c.waitForState(t, 4, "Offline")

	// ebb cancels only after the replicas are restored.
	refused := ebb(t, 3, "run shop -n managed -- cancel-offline --yes -N "+c.stores[4])
	_, hint, _ := strings.Cut(refused.errs, "first raise the replicas:")
	must(t, command(t, hint, "kubectl", "patch"))

	// TiDB Operator has finished scaling, and has left the store Offline.
	waitForStatus(t, `.phase == "Normal"`)
	stuck := ebb(t, 3, "stuck -n managed")
	ebb(t, 0, strings.TrimPrefix(command(t, stuck.out, "ebb kube", "cancel-offline"), "ebb kube ")+" --yes")

	c.waitForState(t, 4, "Up")
	must(t, "curl -sf "+c.pd+`/pd/api/v1/schedulers | jq -e 'all(. != "evict-leader-scheduler")'`)
	ebb(t, 0, "stuck -n managed")
}

func (c *managedCluster) testMiddlePod(t *testing.T) {
	c.setRate(t, 600)
	must(t, "curl -sf -X DELETE "+c.pd+"/pd/api/v1/store/"+c.stores[2])
	c.waitForState(t, 2, "Tombstone")

	const objects = "-n managed pod/shop-tikv-2 pvc/tikv-shop-tikv-2"

	must(t, "kubectl annotate "+objects+" old=true")
	must(t, command(t, ebb(t, 3, "stuck -n managed").out, "kubectl", "delete"))
	wait(t, "kubectl get "+objects+" -o json | jq -e '.items | all(.metadata.annotations.old == null)'")
	wait(t, "kubectl wait -n managed --for=condition=Ready pod/shop-tikv-2")

	// PD still has only the Tombstone store at this address, which is no reason to delete the new volume.
	ebb(t, 0, "stuck -n managed")

	// The simulated kubelet starts no TiKV.
	must(t, "ebb-playground fault new-disk "+c.stores[2]+" --name shop")
	c.stores[2] = strings.TrimSpace(e2e.bash(t.Context(), "ebb-playground status --name shop -o json | jq '.stores[-1].store_id'").out)

	for i := range c.stores {
		c.waitForLabel(t, i)
		c.waitForState(t, i, "Up")
	}
	if out := ebb(t, 0, "stuck -n managed").out; !strings.HasPrefix(out, "No Backup, Restore or scale-in") {
		t.Error("stuck still has a finding")
	}
	ebb(t, 0, "display -n managed")
}
