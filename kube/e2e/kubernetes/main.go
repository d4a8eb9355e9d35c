// Command kubernetes is a control plane in a single binary, so that shared packages are linked only once.
// As with busybox, the program name selects the component: etcd, kube-apiserver, kube-controller-manager
// or kubectl.
package main

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/server/v3/embed"
	"k8s.io/component-base/cli"
	kubectl "k8s.io/kubectl/pkg/cmd"
	apiserver "k8s.io/kubernetes/cmd/kube-apiserver/app"
	controllers "k8s.io/kubernetes/cmd/kube-controller-manager/app"
	"k8s.io/kubernetes/pkg/controller/job"
)

func main() {
	var command *cobra.Command
	switch part := filepath.Base(os.Args[0]); part {
	case "etcd":
		command = &cobra.Command{Use: "etcd DIRECTORY URL", Args: cobra.ExactArgs(2), RunE: func(_ *cobra.Command, args []string) error {
			return etcd(args[0], args[1])
		}}
	case "kube-apiserver":
		command = apiserver.NewAPIServerCommand()
	case "kube-controller-manager":
		// A job of TiDB Operator fails after seven pods, with pauses of ten minutes in all.
		job.DefaultJobPodFailureBackOff = 100 * time.Millisecond
		job.MaxJobPodFailureBackOff = 100 * time.Millisecond
		command = controllers.NewControllerManagerCommand()
	case "kubectl":
		command = kubectl.NewDefaultKubectlCommand()
	default:
		fmt.Fprintf(os.Stderr, "%s: call this program etcd, kube-apiserver, kube-controller-manager or kubectl\n", part)
		os.Exit(2)
	}
	os.Exit(cli.Run(command))
}

// etcd serves one member without TLS until it fails.
func etcd(dir, address string) error {
	client, err := url.Parse(address)
	if err != nil {
		return err
	}
	cfg := embed.NewConfig()
	cfg.Dir = dir
	cfg.LogLevel = "warn"
	cfg.UnsafeNoFsync = true // tests need no durability
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{*client}, []url.URL{*client}
	// etcd requires a peer address even for a single member.
	cfg.ListenPeerUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.AdvertisePeerUrls = cfg.ListenPeerUrls
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	server, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	return <-server.Err()
}
