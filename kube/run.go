package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/pdclient/cluster"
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
ebb exits with the exit code of the command. The name of a pod selects its store.

scale-in replaces a store whose pod the spec keeps. Once the store is Tombstone, stuck
prints the commands that give the pod new claims. ebb deletes no claim and no pod itself.
With TiDB Operator 2, ebb only runs the checks, and prints that operator's own way.

Other tasks take these steps on Kubernetes:

  Remove the last pod    Reduce the replicas. TiDB Operator 1.x removes the pod with the
                         highest number, even if another pod has the failed store.
  Cancel that            Restore the replicas, then run cancel-offline for the store.
  Delete old data        Leave that to TiDB Operator, or follow ebb kube stuck.
  Stop a store           See ebb kube check --help.
  Add or start a pod     Edit the cluster, or check the pod with kubectl describe.
  Unblock or pause PD    Use pd-ctl operator, pd-ctl scheduler or pd-ctl store limit.
  Repair PD              Use pd-ctl health, etcdctl or pd-recover.
  Recover a majority     Keep all volumes, and see "Online Unsafe Recovery" in the
                         documentation of TiDB.`,
		Example: k.examples("run basic -n tidb -- diagnose", "run basic -n tidb -- scale-in -N basic-tikv-2 --wait"),
		Args:    cobra.MinimumNArgs(2),
		RunE:    k.withConnection(k.run),
	}
}

func (k *kube) run(ctx context.Context, args []string) error {
	defer k.IgnoreBrokenPipe()() // keep the tunnel open until the child exits

	name, words := args[0], args[1:]

	if !slices.Contains(advice.KubeCommands(), words[0]) {
		return usage(advice.Text("use one of: "+runnable+"; for other tasks, see "+k.self+" run --help"),
			"ebb %s is not supported on Kubernetes", words[0])
	}

	if needsSlots(words) && (hasFlag(words, "--help") || hasFlag(words, "-h")) { // it skips the checks, so nothing else may run
		words = []string{words[0], "--help"}
	}

	if words[0] == "orphans" && slices.Contains(words, "script") {
		return usage(advice.Run(k.selfCommand("run "+name)+" -- orphans apply"),
			"ebb orphans script is not supported on Kubernetes: the script would use a forwarded port that is already closed")
	}

	path, err := findEbb()
	if err != nil {
		return &failure{err, exitFailed, advice.Text("install ebb in the same directory as ebb-kube")}
	}

	c, err := k.cluster(ctx, name)
	if err != nil {
		return err
	}

	v := &view{cluster: c}

	// The other commands must also run while PD has no leader.
	if needsSlots(words) {
		v, err = k.readSlots(ctx, c)
	} else {
		err = k.connectPD(ctx, c, &v.pd)
	}

	defer v.pd.close()

	if err := cmp.Or(err, v.pdErr); err != nil {
		return err
	}

	if words, err = k.translatePodNames(v, words); err != nil {
		return err
	}

	runEbb := func(words ...string) error { return k.runEbb(ctx, v, path, words) }

	switch action := advice.Action(words[0]); {
	case hasFlag(words, "--help"):

	case action == advice.ScaleIn:
		return k.replace(v, words, runEbb)

	case action == advice.CancelOffline:
		if err := k.checkCancellation(v, words); err != nil {
			return err
		}

	case action == advice.Watch:
		if err := runEbb(words...); err != nil {
			return err
		}

		k.hintAtStuck(words)

		return nil
	}

	return runEbb(words...)
}

// needsSlots reports whether a command line changes the state of a store, or can name a pod.
func needsSlots(words []string) bool {
	line := strings.Join(words, " ")

	return words[0] == string(advice.ScaleIn) || words[0] == string(advice.CancelOffline) ||
		strings.Contains(line, "-"+tikv+"-") || strings.Contains(line, "-"+tiflash+"-")
}

// runEbb runs the program at path against the PD of a view.
func (k *kube) runEbb(ctx context.Context, v *view, path string, words []string) error {
	child := exec.CommandContext(context.WithoutCancel(ctx), path, v.pd.addConnectionFlags(slices.Clone(words))...)
	child.Env = append(os.Environ(), advice.KubeRunVariable+"="+k.clusterArgs(v.cluster).Words)

	err := k.runChild(child)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return silentExit(exit.ExitCode())
	}

	return err
}

// selectingWord matches a word that can name stores. Its groups are a flag that is joined to its value, and the names.
var selectingWord = regexp.MustCompile(`^(--node=|--store=|-[a-z]*N=?)?([^-].*)$`)

// translatePodNames replaces the names of pods in a command line. A node becomes an address, and not an ID, so that ebb
// notices if a repeated command reaches the next store of the pod.
func (k *kube) translatePodNames(v *view, words []string) ([]string, error) {
	words = slices.Clone(words)

	for i := 1; i < len(words); i++ {
		match := selectingWord.FindStringSubmatch(words[i])
		if match == nil {
			continue
		}

		flag := strings.TrimSuffix(cmp.Or(match[1], words[i-1]), "=")
		isNode := flag == "--node" || strings.HasPrefix(flag, "-") && strings.HasSuffix(flag, "N")
		isID := flag == "--store" || flag == "store"
		names := strings.Split(match[2], ",")

		for j, name := range names {
			switch s := v.findSlot(strings.TrimPrefix(name, "pod/")); {
			case s == nil, !isNode && !isID:
			case s.pd == nil:
				return nil, usage(advice.Text("see "+k.selfCommand("stuck")), "PD has no store for %s", s)
			case isID:
				names[j] = s.pd.ID.String()
			default:
				names[j] = s.pd.Address
			}
		}

		words[i] = match[1] + strings.Join(names, ",")
	}

	return words, nil
}

// selectSlots returns the slots that -N names in a command line.
func (k *kube) selectSlots(v *view, words []string) (selected []*slot, _ error) {
	parser := &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	names := parser.Flags().StringSliceP("node", "N", nil, "")
	parser.Flags().BoolP("help", "h", false, "") // the value of an unknown flag, as in -i/home/key, can have this letter
	hint := advice.New("specify a pod or a store ID with -N; to list them: %v", advice.Run(k.selfCommand("display "+v.cluster.Name)))

	switch err := parser.ParseFlags(words[1:]); {
	case err != nil:
		return nil, usage(hint, "%w", err)
	case len(*names) == 0:
		return nil, usage(hint, "no store given")
	case v.specErr != nil:
		return nil, v.specErr
	}

	for _, name := range *names {
		i := slices.IndexFunc(v.slots, func(s *slot) bool { return s.pd != nil && (name == s.pd.ID.String() || name == s.pd.Address) })
		isGone := func(record cluster.Store) bool { return record.Gone() && name == record.ID.String() }

		switch {
		case i >= 0:
			selected = append(selected, v.slots[i])
		case !slices.ContainsFunc(v.snap.Stores, isGone): // ebb changes nothing for a Tombstone store
			return nil, usage(hint, "no pod of %s has the store %q", v.cluster.Name, name)
		}
	}

	return selected, nil
}

// clusterArgs returns the start of a command line that runs an ebb command on c.
func (k *kube) clusterArgs(c *tidbCluster) advice.ClusterArgs {
	return advice.ClusterArgs{Words: k.selfCommand("run "+c.Name) + " --", IsKube: true}
}

// checkCancellation refuses a cancel-offline if TiDB Operator would take a named store offline again.
func (k *kube) checkCancellation(v *view, words []string) error {
	selected, err := k.selectSlots(v, words)

	for _, s := range selected {
		switch {
		case s.isTombstone():
			return fail(exitRefused, advice.New("for the next step: %v", advice.Run(k.selfCommand("stuck"))), "store %d is Tombstone and cannot be set Up again", s.pd.ID)
		case s.intent != intentKeep && s.isManaged():
			return fail(exitRefused, k.adviseKeeping(v.cluster, s),
				"the spec does not keep store %d of %s, so TiDB Operator would take it offline again", s.pd.ID, s)
		}
	}

	return err
}

// isManaged reports whether TiDB Operator acts on the store of the slot.
func (s *slot) isManaged() bool {
	return s.pod != nil || s.instance != nil || s.intent == intentReplace
}

// adviseKeeping returns a hint on how to make the spec keep the store.
func (k *kube) adviseKeeping(c *tidbCluster, s *slot) advice.Advice {
	switch {
	case s.instance != nil && s.instance.DeletionTimestamp != nil:
		return advice.New("the deletion of an instance cannot be cancelled; to see the progress: %v", advice.Run(k.selfCommand("stuck")))
	case c.operator != operator1:
		return advice.Text("first raise the replicas of its group")
	case s.intent == intentReplace:
		return advice.New("wait until TiDB Operator has replaced its volumes; to see the progress: %v", advice.Run(k.selfCommand("stuck")))
	case c.isInDeleteSlot(s):
		return advice.New("first raise the replicas, and remove the pod from %s: %v",
			deleteSlotsAnnotation(s.component), advice.Run(k.kubectlCommand("edit %s", c)))
	}

	return advice.New("first raise the replicas: %v",
		advice.Run(k.patchCommand(c, s.component, `"replicas":`+strconv.Itoa(c.replicasToKeep(s)))))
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
