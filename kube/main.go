// Command ebb-kube explains what blocks a TiDB cluster on Kubernetes: failed stores, stuck scale-ins, pods on unreachable
// nodes, and Backups that cannot be deleted. The only change that it makes in Kubernetes is to remove the
// finalizer of a Backup.
//
// It is run by "ebb kube", or by "kubectl ebb" if it is installed as kubectl-ebb.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/buildinfo"
	"ebb/internal/cli/tiupflag"
	"ebb/internal/cli/ui"
	"ebb/internal/text/shellword"
	"ebb/pdclient/cluster"
)

func main() {
	streams := ui.System()
	k := &kube{Streams: streams, prompter: ui.NewPrompter(streams)}

	os.Exit(k.main(context.Background(), os.Args)) //nolint:forbidigo // only main ends the program
}

// kube holds the flags and clients of one invocation, which works in one namespace.
type kube struct {
	*ui.Streams
	prompter ui.Prompter

	// Flags.
	kubeconfig string
	context    string
	namespace  string
	pd, s3     string // URLs that override the addresses of PD and of the backup storage
	format     string
	wide       bool

	// Set by connect.
	dynamic dynamic.Interface
	config  *rest.Config // for port-forward

	// self and kubectl are the prefixes of suggested commands. They repeat the flags that select the
	// Kubernetes cluster.
	self, kubectl string
}

// terminationSignals returns the signals that must be handled so that the client key is removed from the
// disk on exit.
func terminationSignals() []os.Signal {
	list := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		list = append(list, syscall.SIGHUP)
	}

	return list
}

// main executes one command line and returns its exit code.
func (k *kube) main(ctx context.Context, args []string) int {
	ctx, stop := signal.NotifyContext(ctx, terminationSignals()...)
	defer stop()

	context.AfterFunc(ctx, stop) // a second interrupt kills the process
	defer k.Restore()

	k.self, k.kubectl = "ebb kube", "kubectl"
	if strings.HasPrefix(filepath.Base(args[0]), "kubectl-") {
		k.self = "kubectl ebb"
	}

	root := k.newRoot()
	root.SetArgs(args[1:])

	// cobra calls PersistentPreRun after it has validated flags and arguments, so any earlier error is a
	// usage error.
	parsed := false
	root.PersistentPreRun = func(*cobra.Command, []string) { parsed = true }

	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitDone
	}

	if !parsed {
		err = usage(advice.Text("see "+c.CommandPath()+" --help"), "%w", err)
	}

	return k.report(err)
}

func (k *kube) newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "ebb-kube",
		Short: "Troubleshoot a TiDB cluster on Kubernetes",
		Long: `Troubleshoot a TiDB cluster that is managed by TiDB Operator (1.x or 2) on Kubernetes.

ebb connects to PD through the Kubernetes API server, so PD does not need to be exposed.
All commands are read-only, except "release", which removes the finalizer of one Backup,
and "run" with a command that changes PD.`,
		Example:       k.examples("display -n tidb", "check basic-tikv-2 -n tidb"),
		Version:       buildinfo.Read().Version,
		SilenceErrors: true,
		SilenceUsage:  true,
		Annotations:   map[string]string{cobra.CommandDisplayNameAnnotation: k.self},
	}

	root.SetOut(k.Out)
	root.SetErr(k.Err)
	root.SetUsageTemplate(root.UsageTemplate() + exitStatus)
	root.CompletionOptions.HiddenDefaultCmd = true

	f := root.PersistentFlags()
	f.StringVar(&k.kubeconfig, "kubeconfig", "", "kubeconfig `FILE` (default: $KUBECONFIG, then ~/.kube/config)")
	f.StringVar(&k.context, "context", "", "use this `CONTEXT` of the kubeconfig")
	f.StringVarP(&k.namespace, "namespace", "n", "", "use this `NAMESPACE` (default: the context's namespace)")
	f.StringVar(&k.pd, "pd", "", "connect to PD at this `URL` instead of through Kubernetes")
	f.StringVar(&k.s3, "s3", "",
		"S3 endpoint `URL`, if the Backup's endpoint is reachable only inside Kubernetes")
	f.BoolVar(&k.wide, "wide", false, "show all table columns, even if lines wrap")

	root.AddCommand(k.displayCommand(), k.checkCommand(), k.stuckCommand(), k.releaseCommand())
	for _, c := range root.Commands() {
		c.Flags().StringVarP(&k.format, "output", "o", "text", "output format: text, json")
		tiupflag.AcceptFormat(c.Flags())
	}

	root.AddCommand(k.runCommand())

	return root
}

func (k *kube) examples(lines ...string) string {
	head := "  " + k.self + " "
	return head + strings.Join(lines, "\n"+head)
}

// withConnection returns a RunE function that connects to Kubernetes and then calls run.
func (k *kube) withConnection(run func(context.Context, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		if k.format != "text" && k.format != "json" {
			return usage(advice.Text("use one of: text, json"), "unknown output format %q", k.format)
		}

		k.SetWide(k.wide)

		// Suggested commands repeat these flags. The namespace is added to each command separately.
		k.kubectl += formatChangedFlags(c, "kubeconfig", "context")
		k.self += formatChangedFlags(c, "kubeconfig", "context", "pd", "s3")

		if err := k.connect(); err != nil {
			return err
		}

		return run(c.Context(), args)
	}
}

// formatChangedFlags returns those of the named flags that the user has set, as shell words with a leading
// space.
func formatChangedFlags(c *cobra.Command, names ...string) (line string) {
	for _, name := range names {
		if flag := c.Flag(name); flag.Changed {
			line += " --" + name + "=" + shellword.Quote(flag.Value.String())
		}
	}

	return line
}

// selfCommand returns a command line that runs a command of this program in the same namespace.
func (k *kube) selfCommand(command string) string {
	return k.self + " " + command + " -n " + shellword.Quote(k.namespace)
}

// kubectlCommand returns a kubectl command line for the same namespace.
func (k *kube) kubectlCommand(format string, args ...any) string {
	return k.kubectl + " -n " + shellword.Quote(k.namespace) + " " + fmt.Sprintf(format, args...)
}

// printJSON prints object, which must encode as a non-empty JSON object, with the fields schema_version
// and type prepended.
func printJSON(o *ui.Output, documentType string, object any) error {
	text, err := json.Marshal(object)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(o, `{"schema_version":%d,"type":%q,%s`+"\n", cluster.SchemaVersion, documentType, text[1:])

	return err
}
