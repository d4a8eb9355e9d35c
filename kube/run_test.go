package main

import (
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/httpstream"
	"k8s.io/apimachinery/pkg/util/httpstream/spdy"
	"k8s.io/client-go/rest"

	"ebb/pdclient/pdtest"
)

const pdPod = `
---
apiVersion: v1
kind: Pod
metadata: {name: basic-pd-0, namespace: tidb, labels: {app.kubernetes.io/instance: basic, app.kubernetes.io/component: pd}}
status: {conditions: [{type: Ready, status: "True"}]}
`

// startPortForwardServer starts a fake API server that forwards port 2379 of pod basic-pd-0 to the given
// address.
func startPortForwardServer(t *testing.T, to string) *rest.Config {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/namespaces/tidb/pods/basic-pd-0/portforward" {
			http.NotFound(w, r)
			return
		}
		if _, err := httpstream.Handshake(r, w, []string{"portforward.k8s.io"}); err != nil {
			return
		}
		connection := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(stream httpstream.Stream, _ <-chan struct{}) error {
			if stream.Headers().Get(corev1.StreamType) == corev1.StreamTypeData && stream.Headers().Get(corev1.PortHeader) == "2379" {
				go relay(stream, to)
			}
			return nil
		})
		if connection != nil {
			<-connection.CloseChan()
		}
	}))
	t.Cleanup(server.Close)
	return &rest.Config{Host: server.URL}
}

func relay(stream httpstream.Stream, to string) {
	defer stream.Close()
	pd, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer pd.Close()
	go io.Copy(pd, stream)
	io.Copy(stream, pd)
}

// PD is reached through the API server, and ebb receives the forwarded address as a flag. The certificates
// exist only while ebb runs, and only the current user can read them.
func TestRunForwardsPDAndRemovesCertificates(t *testing.T) {
	ours := pdtest.NewAuthority(t)
	certFile, keyFile := ours.Issue("client", time.Hour)

	encoded := func(path string) string {
		text, err := os.ReadFile(path)
		check(t, err)

		return base64.StdEncoding.EncodeToString(text)
	}
	certificate := fmt.Sprintf(`
---
apiVersion: v1
kind: Secret
metadata: {name: basic-cluster-client-secret, namespace: tidb}
data: {ca.crt: %s, tls.crt: %s, tls.key: %s}
`, encoded(ours.File), encoded(certFile), encoded(keyFile))

	programs, temp := t.TempDir(), t.TempDir()
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	t.Setenv("TMPDIR", temp)
	check(t, os.WriteFile(programs+"/ebb", []byte("#!/bin/sh\necho $*; ls -l $TMPDIR; exit 7"), 0o700))

	for scheme, options := range map[string][]pdtest.Option{"http": nil, "https": {pdtest.TLS(ours.Server(time.Hour))}} {
		w := newFixture(t, basic+pdPod+certificate,
			edit{"{tikv:", fmt.Sprintf("{tlsCluster: {enabled: %t}, tikv:", options != nil)})

		pd := pdtest.New(t, pdtest.V8_5, options...)
		pd.AddStores(77)
		w.kube.config = startPortForwardServer(t, strings.TrimPrefix(pd.URLs()[0], scheme+"://"))

		want := []string{"orphans --pd " + scheme + "://127.0.0.1:", " --\n"}
		if options != nil {
			want = append(want, "--cacert "+temp, "/tls.crt --key ", "drwx------")
		}

		w.run(exitDone, "--pd= display", " 77 ")
		w.run(7, "--pd= run basic -- orphans --", want...)
		w.run(exitUsage, "run basic -- prune", "ebb prune is not supported on Kubernetes")
		w.run(exitUsage, "run basic -- orphans script", "-- orphans apply")
	}

	if leftovers, _ := os.ReadDir(temp); len(leftovers) > 0 {
		t.Errorf("the certificates were not removed: %v", leftovers)
	}
}
