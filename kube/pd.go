package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/shellword"
	"ebb/pdclient"
)

// tunnel is a connection to the PD of a cluster.
type tunnel struct {
	*pdclient.Client

	url   string
	tls   pdclient.TLSConfig
	stops []func()
}

// close releases the resources that were acquired so far, including the certificate files.
func (t *tunnel) close() {
	for _, stop := range t.stops {
		stop()
	}
}

// connectPD connects t to the URL of --pd, or else to a PD pod through a forwarded port. Any pod will do,
// because followers forward requests to the leader.
func (k *kube) connectPD(ctx context.Context, c *tidbCluster, t *tunnel) (err error) {
	scheme := "http://"

	if c.Spec.TLSCluster.Enabled {
		if strings.HasPrefix(k.pd, scheme) {
			return usage(advice.Text("use an https:// URL"), "the cluster uses TLS, and --pd is an http URL")
		}

		scheme = "https://"

		if err := k.writeCertificates(ctx, c, t); err != nil {
			return fmt.Errorf("the cluster uses TLS: %w", err)
		}
	}

	t.url = k.pd
	if t.url == "" {
		address, err := k.forwardAny(ctx, c, t)
		if err != nil {
			return err
		}

		t.url = scheme + address
	}

	if t.Client, err = pdclient.New(pdclient.Config{Endpoints: []string{t.url}, TLS: t.tls}); err == nil {
		t.stops = append(t.stops, t.Close)
	}

	return err
}

// forwardAny forwards a local port to the first ready PD pod that is reachable, and returns the local
// address.
func (k *kube) forwardAny(ctx context.Context, c *tidbCluster, t *tunnel) (string, error) {
	const hint = "if PD is reachable another way, specify its URL with --pd"

	owner, err := k.findPDOwner(ctx, c)
	if err != nil {
		return "", &failure{err, exitUnreachable, advice.Text(hint)}
	}

	members, err := k.podsOf(ctx, owner, "pd")
	if err != nil {
		return "", err
	}

	lastErr := errors.New("no PD pod is ready")

	for _, pod := range members {
		if podCondition(pod, corev1.PodReady).Status != corev1.ConditionTrue {
			continue
		}

		ports, err := k.forward(ctx, pod, t)
		if err == nil {
			return fmt.Sprint("127.0.0.1:", ports[0].Local), nil
		}

		lastErr = fmt.Errorf("forward a port to pod/%s: %w", pod.Name, err)
	}

	return "", fail(exitUnreachable, advice.Text(hint), "connect to PD of %s/%s: %w", owner.Namespace, owner.Name, lastErr)
}

// forwardTimeout limits the attempt for one pod. A node that hangs can still be reported as Ready.
const forwardTimeout = 30 * time.Second

// forward forwards a free local port to the PD client port of pod until t is closed.
func (k *kube) forward(ctx context.Context, pod *corev1.Pod, t *tunnel) ([]portforward.ForwardedPort, error) {
	transport, upgrader, err := spdy.RoundTripperFor(k.config)
	if err != nil {
		return nil, err
	}

	target, err := k.podURL(pod, "portforward")
	if err != nil {
		return nil, err
	}

	dialer := spdy.NewDialer(upgrader, &http.Client{Transport: transport}, http.MethodPost, target)

	stop, ready := make(chan struct{}), make(chan struct{})
	t.stops = append(t.stops, func() { close(stop) })

	forwarder, err := portforward.NewOnAddresses(dialer,
		[]string{"127.0.0.1"}, []string{"0:2379"}, stop, ready, io.Discard, io.Discard)
	if err != nil {
		return nil, err
	}

	ended := make(chan error, 1)
	go func() { ended <- forwarder.ForwardPorts() }()

	select {
	case <-ready:
		return forwarder.GetPorts()
	case err := <-ended:
		if err != nil {
			return nil, err
		}

		return nil, errors.New("the connection closed immediately")
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(forwardTimeout):
		return nil, fmt.Errorf("no response from the node within %s", forwardTimeout)
	}
}

// podURL returns the URL of a subresource of a pod.
func (k *kube) podURL(pod *corev1.Pod, subresource string) (*url.URL, error) {
	server, _, err := rest.DefaultServerUrlFor(k.config)
	if err != nil {
		return nil, err
	}

	return server.JoinPath("api/v1/namespaces", pod.Namespace, "pods", pod.Name, subresource), nil
}

// pdCtlCommand returns a command line that runs pd-ctl. With TiDB Operator 1.x, it runs in a PD pod.
func (k *kube) pdCtlCommand(c *tidbCluster, args string) string {
	if c.operator != operator1 {
		return "pd-ctl " + args
	}

	owner := clusterName{Namespace: c.Namespace, Name: c.Name}
	if !c.hasOwnPD() {
		owner = c.rootName()
	}

	if c.Spec.TLSCluster.Enabled {
		const dir = "/var/lib/pd-tls"

		args = fmt.Sprintf("-u https://127.0.0.1:2379 --cacert %[1]s/ca.crt --cert %[1]s/tls.crt --key %[1]s/tls.key %s", dir, args)
	}

	return k.inNamespace(owner.Namespace).kubectlCommand("exec %s -c pd -- /pd-ctl %s", shellword.Quote("svc/"+owner.Name+"-pd"), args)
}

// writeCertificates copies the cluster's client certificate from its secret to a temporary directory that
// only the current user can read.
func (k *kube) writeCertificates(ctx context.Context, c *tidbCluster, t *tunnel) error {
	secret, err := get[corev1.Secret](ctx, k, secrets, c.Name+"-cluster-client-secret")
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "ebb-kube-") // with mode 0700
	if err != nil {
		return err
	}

	t.stops = append(t.stops, func() { _ = os.RemoveAll(dir) }) // best effort

	for key, path := range map[string]*string{
		"ca.crt":  &t.tls.CACert,
		"tls.crt": &t.tls.Cert,
		"tls.key": &t.tls.Key,
	} {
		if len(secret.Data[key]) == 0 {
			return fmt.Errorf("secret/%s has no %s", secret.Name, key)
		}

		*path = filepath.Join(dir, key)

		if err := os.WriteFile(*path, secret.Data[key], 0o600); err != nil {
			return err
		}
	}

	return nil
}
