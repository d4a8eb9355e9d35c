package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"k8s.io/client-go/util/cert"
)

// startControlPlane starts etcd, the API server and the controller manager, and
// creates the kinds of TiDB Operator.
func (b *harness) startControlPlane(ctx context.Context) error {
	ports, err := freePorts(2)
	if err != nil {
		return err
	}
	store := fmt.Sprintf("http://127.0.0.1:%d", ports[0])
	// The server's key also serves as the service account key, which no test uses.
	certificate, key, err := cert.GenerateSelfSignedCertKey("127.0.0.1", []net.IP{net.IPv4(127, 0, 0, 1)}, nil)
	if err != nil {
		return err
	}
	for name, data := range map[string][]byte{"tls.crt": certificate, "tls.key": key, "tokens": []byte("all,admin,admin,system:masters\nlittle,reader,reader\n")} {
		if err := os.WriteFile(filepath.Join(b.dir, name), data, 0o600); err != nil {
			return err
		}
	}
	if err := b.must(ctx, fmt.Sprintf(`
		kubectl config set-cluster e2e --server=https://127.0.0.1:%d --certificate-authority=$DIR/tls.crt
		kubectl config set-credentials admin --token=all
		kubectl config set-credentials reader --token=little
		kubectl config set-context e2e --cluster=e2e --user=admin
		kubectl config set-context reader --cluster=e2e --user=reader
		kubectl config use-context e2e`, ports[1])); err != nil {
		return err
	}
	if err := b.start(ctx, "etcd", filepath.Join(b.dir, "etcd.data"), store); err != nil {
		return err
	}
	tlsKey := filepath.Join(b.dir, "tls.key")
	if err := b.start(ctx, "kube-apiserver", "--etcd-servers="+store,
		"--bind-address=127.0.0.1", fmt.Sprintf("--secure-port=%d", ports[1]),
		"--tls-cert-file="+filepath.Join(b.dir, "tls.crt"), "--tls-private-key-file="+tlsKey,
		"--token-auth-file="+filepath.Join(b.dir, "tokens"), "--authorization-mode=RBAC",
		"--service-account-issuer=https://e2e", "--service-account-key-file="+tlsKey, "--service-account-signing-key-file="+tlsKey,
		"--service-cluster-ip-range=10.96.0.0/16", "--endpoint-reconciler-type=none",
		"--disable-admission-plugins=ServiceAccount"); err != nil {
		return err
	}
	if err := b.wait(ctx, "kubectl get --raw /readyz"); err != nil {
		return err
	}
	// Nodes become unreachable after 10 s instead of 50 s, and are evicted every 0.5 s instead of every 10
	// s. The rate must not be 1: after all nodes were unreachable, evictions would never resume, because
	// the limiter that stops them also reports a rate of 1. Pod garbage collection is off, so that the pod
	// of an out-of-service node remains long enough to be checked.
	if err := b.start(ctx, "kube-controller-manager", "--kubeconfig="+filepath.Join(b.dir, "kubeconfig"),
		"--secure-port=0", "--leader-elect=false", "--controllers=*,-pod-garbage-collector-controller", "--node-monitor-period=1s", "--node-monitor-grace-period=10s",
		"--node-eviction-rate=2"); err != nil {
		return err
	}
	return b.must(ctx, `
		kubectl create -f $OPERATOR/manifests/crd.yaml
		kubectl wait --for=condition=Established crd --all
		kubectl create namespace tidb
		kubectl create namespace managed
		kubectl create namespace shared
		kubectl create secret generic s3 -n managed --from-literal=access_key=key --from-literal=secret_key=key`)
}

// startOperator starts TiDB Operator for the namespace "managed" only: it would try to
// build the cluster "basic".
func (b *harness) startOperator(ctx context.Context) error {
	b.env = append(b.env, "NAMESPACE=managed")
	return b.start(ctx, "controller-manager", "-cluster-scoped=false", "-cluster-permission-pv", "-resync-duration=2s",
		"-tikv-failover-period=5s", "-tidb-backup-manager-image=backup-manager")
}

// freePorts returns free ports of 127.0.0.1.
func freePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		if address, ok := listener.Addr().(*net.TCPAddr); ok {
			ports = append(ports, address.Port)
		}
	}
	return ports, nil
}
