package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
)

// runnable lists the ebb commands that need only PD. The others use SSH, or make changes that TiDB
// Operator would revert.
const runnable = "check, diagnose, display, orphans, region, store, tune, watch"

func (k *kube) runCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "run CLUSTER -- COMMAND [ARGUMENT...]",
		Short: "Run another ebb command against a cluster on Kubernetes",
		Long: `Forward a local port to PD through the Kubernetes API server, and run an ebb command
against it. If the cluster uses TLS, ebb reads the client certificate from its secret,
and deletes the local copy afterwards.

Supported commands: ` + runnable + `.
ebb exits with the exit code of the command.`,
		Example: k.examples("run basic -n tidb -- diagnose", "run basic -n tidb -- orphans -o json"),
		Args:    cobra.MinimumNArgs(2),
		RunE:    k.withConnection(k.run),
	}
}

func (k *kube) run(ctx context.Context, args []string) error {
	defer k.IgnoreBrokenPipe()() // keep the tunnel open until the child exits

	name, words := args[0], args[1:]

	if !slices.Contains(strings.Split(runnable, ", "), words[0]) {
		return usage("use one of: "+runnable, "ebb %s is not supported on Kubernetes", words[0])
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

	var pd tunnel
	defer pd.close()

	if err := k.connectPD(ctx, c, &pd); err != nil {
		return err
	}

	err = k.runChild(exec.CommandContext(context.WithoutCancel(ctx), path, pd.addConnectionFlags(words)...))
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return silentExit(exit.ExitCode())
	}

	return err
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
