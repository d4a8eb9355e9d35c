package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
)

// runnable lists the ebb commands that run supports.
var runnable = strings.Join(advice.KubeCommands(), ", ")

func (k *kube) runCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "run CLUSTER -- COMMAND [ARGUMENT...]",
		Short: "Run another ebb command against a cluster on Kubernetes",
		Long: `Forward a local port to PD through the Kubernetes API server, and run an ebb command
against it. If the cluster uses TLS, ebb reads the client certificate from its secret,
and deletes the local copy afterwards.

Supported commands:
  ` + runnable + `
ebb exits with the exit code of the command.

Other tasks take these steps on Kubernetes:

  Remove the last pod    Reduce the replicas. TiDB Operator 1.x removes the pod with the
                         highest number, even if another pod has the failed store.
  Replace another store  Run check for the store. If it passes, run pd-ctl store delete.
                         Once the store is Tombstone, ebb kube stuck shows the next step.
  Cancel a scale-in      Restore the replicas, then run cancel-offline for the store.
  Delete old data        Delete the claims of a removed pod if orphans finds no peers.
  Stop a store           See ebb kube check --help.
  Add or start a pod     Edit the cluster, or check the pod with kubectl describe.
  Unblock or pause PD    Use pd-ctl operator, pd-ctl scheduler or pd-ctl store limit.
  Repair PD              Use pd-ctl health, etcdctl or pd-recover.
  Recover a majority     Keep all volumes, and see "Online Unsafe Recovery" in the
                         documentation of TiDB.`,
		Example: k.examples("run basic -n tidb -- diagnose", "run basic -n tidb -- orphans -o json"),
		Args:    cobra.MinimumNArgs(2),
		RunE:    k.withConnection(k.run),
	}
}

func (k *kube) run(ctx context.Context, args []string) error {
	defer k.IgnoreBrokenPipe()() // keep the tunnel open until the child exits

	name, words := args[0], args[1:]

	if !slices.Contains(advice.KubeCommands(), words[0]) {
		return usage("use one of: "+runnable+"; for other tasks, see "+k.self+" run --help",
			"ebb %s is not supported on Kubernetes", words[0])
	}

	if words[0] == "orphans" && slices.Contains(words, "script") {
		return usage(k.selfCommand("run "+name)+" -- orphans apply",
			"ebb orphans script is not supported on Kubernetes: the script would use a forwarded port that is already closed")
	}

	path, err := findEbb()
	if err != nil {
		return &failure{err, exitFailed, "install ebb in the same directory as ebb-kube"}
	}

	c, err := k.cluster(ctx, name)
	if err != nil {
		return err
	}

	if words[0] == string(advice.CancelOffline) {
		if err := k.checkCancellation(ctx, c, words[1:]); err != nil {
			return err
		}
	}

	var pd tunnel
	defer pd.close()

	if err := k.connectPD(ctx, c, &pd); err != nil {
		return err
	}

	child := exec.CommandContext(context.WithoutCancel(ctx), path, pd.addConnectionFlags(words)...)
	child.Env = append(os.Environ(), advice.KubeRunVariable+"="+k.runPrefix(c))

	err = k.runChild(child)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return silentExit(exit.ExitCode())
	}

	return err
}

// runPrefix returns the start of a command line that runs an ebb command on c.
func (k *kube) runPrefix(c *tidbCluster) string { return k.selfCommand("run "+c.Name) + " --" }

// checkCancellation refuses the arguments of a cancel-offline unless the spec keeps the pod of every named store.
// Otherwise TiDB Operator would take the store offline again.
func (k *kube) checkCancellation(ctx context.Context, c *tidbCluster, args []string) error {
	parser := &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	names := parser.Flags().StringSliceP("node", "N", nil, "")
	isHelp := parser.Flags().BoolP("help", "h", false, "")
	hint := "specify a store ID with -N; to list the stores: " + k.selfCommand("display "+c.Name)

	switch err := parser.ParseFlags(args); {
	case err != nil:
		return usage(hint, "%w", err)
	case *isHelp:
		return nil
	case len(*names) == 0:
		return usage(hint, "no store given")
	}

	v, err := k.readStores(ctx, c)
	defer v.pd.close()

	if err := errors.Join(err, v.pdErr, v.specErr); err != nil {
		return err
	}

	for _, name := range *names {
		i := slices.IndexFunc(v.stores, func(s *store) bool {
			return s.pod != nil && s.pd != nil && slices.Contains([]string{s.pd.ID.String(), s.pd.Address}, name)
		})
		if i < 0 {
			return usage(hint, "no pod of %s has the store %q", c.Name, name)
		}

		switch s := v.stores[i]; {
		case s.isTombstone():
			return fail(exitRefused, "for the next step: "+k.selfCommand("stuck"), "store %d is Tombstone and cannot be set Up again", s.pd.ID)
		case s.intent != intentKeep:
			return fail(exitRefused, k.adviseKeeping(c, s),
				"the spec does not keep store %d of pod/%s, so TiDB Operator would take it offline again", s.pd.ID, s.pod.Name)
		}
	}

	return nil
}

// adviseKeeping returns a hint on how to make the spec keep the store.
func (k *kube) adviseKeeping(c *tidbCluster, s *store) string {
	switch {
	case c.operator != operator1:
		return "first raise the replicas of its group"
	case s.intent == intentReplace:
		return "wait until TiDB Operator has replaced its volumes; to see the progress: " + k.selfCommand("stuck")
	case c.isInDeleteSlot(s):
		return "first raise the replicas, and remove the pod from " + deleteSlotsAnnotation(s.component) + ": " + k.kubectlCommand("edit %s", c)
	}

	return "first raise the replicas: " + k.patchCommand(c, s.component, `"replicas":`+strconv.Itoa(c.replicasToKeep(s)))
}

// addConnectionFlags inserts the flags for the address and the certificates of PD, before "--" if there is
// one.
func (t *tunnel) addConnectionFlags(words []string) []string {
	address := []string{"--pd", t.url}
	if t.tls.CACert != "" {
		address = append(address, "--cacert", t.tls.CACert, "--cert", t.tls.Cert, "--key", t.tls.Key)
	}

	at := slices.Index(words, "--")
	if at < 0 {
		at = len(words)
	}

	return slices.Insert(words, at, address...)
}

// findEbb looks for ebb in the directory of this program, then on PATH.
func findEbb() (string, error) {
	if self, err := os.Executable(); err == nil {
		if sibling, err := exec.LookPath(filepath.Join(filepath.Dir(self), "ebb")); err == nil {
			return sibling, nil
		}
	}

	return exec.LookPath("ebb")
}

// runChild runs child on this program's terminal and waits for it to exit. The terminal sends SIGINT to
// both processes. Other termination signals are forwarded.
func (k *kube) runChild(child *exec.Cmd) error {
	k.Connect(child)

	signals := make(chan os.Signal, 8)
	signal.Notify(signals, terminationSignals()...) // a second signal must not kill this process either

	defer close(signals)
	defer signal.Stop(signals)

	if err := child.Start(); err != nil {
		return err
	}

	go func() {
		for s := range signals {
			if s != syscall.SIGINT {
				_ = child.Process.Signal(s) // the child may have exited
			}
		}
	}()

	return child.Wait()
}
