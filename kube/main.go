// Command ebb-kube explains what blocks a TiDB cluster on Kubernetes: stuck scale-ins, pods on unreachable
// nodes, and Backups that cannot be deleted. The only change that it makes in Kubernetes is to remove the
// finalizer of a Backup.
//
// It is run by "ebb kube", or by "kubectl ebb" if it is installed as kubectl-ebb.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"ebb/internal/shellword"
	"ebb/internal/ui"
	"ebb/pdclient"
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
		err = usage("see "+c.CommandPath()+" --help", "%w", err)
	}

	return k.report(err)
}

func (k *kube) newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "ebb-kube",
		Short: "Explain what blocks a TiDB cluster on Kubernetes",
		Long: `Explain what blocks a TiDB cluster that TiDB Operator (1.x or 2) runs on Kubernetes.

PD is reached through the Kubernetes API server; nothing has to be exposed. All commands
only read, except "release", which removes the finalizer of one Backup, and "run" with a
command that changes PD.`,
		Example:       k.examples("display -n tidb", "check basic-tikv-2 -n tidb"),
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
	f.StringVar(&k.context, "context", "", "`CONTEXT` of the kubeconfig")
	f.StringVarP(&k.namespace, "namespace", "n", "", "`NAMESPACE` (default: that of the context)")
	f.StringVar(&k.pd, "pd", "", "reach PD at this `URL` and not through Kubernetes")
	f.StringVar(&k.s3, "s3", "",
		"reach the S3 storage of Backups at this `URL`, if its own is known only inside Kubernetes")
	f.BoolVar(&k.wide, "wide", false, "show all columns of a table, even if lines wrap")

	root.AddCommand(k.displayCommand(), k.checkCommand(), k.stuckCommand(), k.releaseCommand())
	for _, c := range root.Commands() {
		c.Flags().StringVarP(&k.format, "output", "o", "text", "output format: text, json")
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
			return usage("use one of text, json", "unknown output format %q", k.format)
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

// Exit codes. They have the same meaning as those of ebb.
const (
	exitDone         = 0
	exitFailed       = 1
	exitNo           = 3
	exitUsage        = 4
	exitInconclusive = 5
	exitDeclined     = 6
	exitUnreachable  = 9
	exitInterrupted  = 130
)

// exitNames maps exit codes to the "code" field of a JSON error.
var exitNames = map[int]string{
	exitFailed:       "failed",
	exitNo:           "no",
	exitUsage:        "usage",
	exitInconclusive: "cannot-tell",
	exitDeclined:     "declined",
	exitUnreachable:  "unreachable",
	exitInterrupted:  "interrupted",
}

// exitStatus is appended to every help text.
const exitStatus = `
Exit status:
    0  done, or yes
    1  failed; stderr says what and why
    3  no, or a problem was found
    4  wrong flags or arguments
    5  inconclusive; nothing was changed
    6  declined at the prompt; nothing was changed
    9  PD could not be reached
  130  interrupted
`

// failure is an error with an exit code and a hint.
type failure struct {
	error
	code int
	hint string
}

func (f *failure) Unwrap() error { return f.error }

func fail(code int, hint, format string, args ...any) *failure {
	return &failure{fmt.Errorf(format, args...), code, hint}
}

func usage(hint, format string, args ...any) error { return fail(exitUsage, hint, format, args...) }

// silentExit is an error that only sets the exit code, because the command has already printed its result.
type silentExit int

func (silentExit) Error() string { return "answered" }

// report prints an error with its hint, and returns its exit code.
func (k *kube) report(err error) int {
	if code, ok := errors.AsType[silentExit](err); ok {
		return int(code)
	}

	f := &failure{err, exitFailed, ""}

	switch {
	case errors.As(err, &f):
	case errors.Is(err, context.Canceled), errors.Is(err, ui.ErrInterrupted):
		f = fail(exitInterrupted, "", "interrupted; nothing was changed")
	case errors.Is(err, pdclient.ErrUnreachable):
		f.code = exitUnreachable
	}

	if k.format == "json" {
		fields := map[string]any{"message": f.Error(), "code": exitNames[f.code], "exit_code": f.code}
		if f.hint != "" {
			fields["hints"] = []string{f.hint}
		}

		_ = printJSON(k.Err, "error", fields) // there is nowhere left to report a failure
		return f.code
	}

	k.Err.Hang(k.Err.Paint(ui.Red, "ebb: "), f.Error())
	if f.hint != "" {
		k.Hint("%s", ui.Clean(f.hint))
	}

	return f.code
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

// finding is a conclusion about one object, with its evidence and the next steps.
type finding struct {
	// Object is the subject in kubectl's notation, such as "pod/basic-tikv-1".
	Object string `json:"object"`

	// Answer is yes, no or cannot-tell for a check, and stuck or waiting for an unfinished operation.
	Answer string `json:"answer"`

	// Summary is the conclusion in one or two sentences.
	Summary string `json:"summary"`

	// Evidence lists the facts that support the conclusion.
	Evidence []string `json:"evidence,omitempty"`

	// Next lists the suggested steps, the best first.
	Next []step `json:"next,omitempty"`
}

// step is a suggested action. Command is empty if no command performs it.
type step struct {
	Text    string `json:"text"`
	Command string `json:"command,omitempty"`
}

// Values of finding.Answer.
const (
	yes          = "yes"
	no           = "no"
	inconclusive = "cannot-tell"
	stuck        = "stuck"
	waiting      = "waiting"
)

var (
	answerCodes  = map[string]silentExit{no: exitNo, inconclusive: exitInconclusive, stuck: exitNo}
	answerStyles = map[string]ui.Style{yes: ui.Green, no: ui.Red, stuck: ui.Red}
)

// newFinding returns an empty finding about an object.
func newFinding(object any) *finding { return &finding{Object: fmt.Sprint(object)} }

// conclude sets the answer and the summary, and returns f.
func (f *finding) conclude(answer, format string, args ...any) *finding {
	f.Answer = answer
	f.Summary = fmt.Sprintf(format, args...)

	return f
}

// note adds a line of evidence.
func (f *finding) note(format string, args ...any) {
	f.Evidence = append(f.Evidence, fmt.Sprintf(format, args...))
}

// advise adds a next step and returns f. The command may be empty.
func (f *finding) advise(text, command string) *finding {
	f.Next = append(f.Next, step{text, command})
	return f
}

// printFinding prints f in the selected output format.
func (k *kube) printFinding(documentType string, f *finding) error {
	if k.format == "json" {
		return printJSON(k.Out, documentType, f)
	}

	return f.show(k.Out)
}

// show prints the summary, the evidence and the next steps as text.
func (f *finding) show(o *ui.Output) error {
	style := cmp.Or(answerStyles[f.Answer], ui.Yellow)
	o.Line(style, f.Summary)

	for _, fact := range f.Evidence {
		o.Hang("  ", fact)
	}

	if len(f.Next) > 0 {
		fmt.Fprintln(o, "Next:")
	}

	for _, s := range f.Next {
		o.Hang("  - ", s.Text)

		if s.Command != "" { // never wrapped, so that it can be copied
			fmt.Fprintln(o, "     ", ui.Clean(s.Command))
		}
	}

	return o.Failure()
}
