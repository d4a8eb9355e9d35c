// Command ebb-playground runs the storage layer of a TiDB cluster on one machine, for trying ebb: a real
// PD, and simulated TiKV and TiFlash stores that execute its operators.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"
	"text/template"

	"github.com/spf13/cobra"

	"ebb/internal/cli/buildinfo"
	"ebb/internal/cli/tiupflag"
)

// The exit codes are the same as ebb's.
const (
	exitDone        = 0
	exitFailed      = 1
	exitUsage       = 4
	exitInterrupted = 130
)

func main() { os.Exit(run()) }

// run runs one command and returns its exit code. The first Ctrl-C starts a graceful shutdown, and the
// second exits immediately.
func run() int {
	ends := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		ends = append(ends, syscall.SIGHUP)
	}

	ctx, stop := signal.NotifyContext(context.Background(), ends...)
	defer stop()
	context.AfterFunc(ctx, stop)

	root := newRoot()

	// cobra calls this after it has validated the flags and arguments.
	parsed := false
	root.PersistentPreRun = func(*cobra.Command, []string) { parsed = true }

	cmd, err := root.ExecuteContextC(ctx)

	switch {
	case err == nil:
		return exitDone
	case !parsed:
		fmt.Fprintf(os.Stderr, "ebb-playground: %v\nhint: %s --help\n", err, cmd.CommandPath())
		return exitUsage
	case ctx.Err() != nil:
		fmt.Fprintln(os.Stderr, "ebb-playground: interrupted")
		return exitInterrupted
	case !errors.Is(err, errChildFailed):
		fmt.Fprintln(os.Stderr, "ebb-playground:", err)
	}

	return exitFailed
}

func newRoot() *cobra.Command {
	root := newUpCmd()
	root.AddCommand(newStopCmd(), newListCmd(), newStatusCmd(), newFaultCmd(), newScaleOutCmd())
	root.Version = buildinfo.Read().Version
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.CompletionOptions.HiddenDefaultCmd = true

	return root
}

// format is the value of --output.
type format string

func (f *format) String() string { return string(*f) }
func (f *format) Type() string   { return "format" }

func (f *format) Set(text string) error {
	if text != "text" && text != "json" {
		return errors.New("must be text or json")
	}

	*f = format(text)

	return nil
}

func (f *format) addFlag(cmd *cobra.Command) {
	cmd.Flags().VarP(f, "output", "o", "output format: text or json")
	tiupflag.AcceptFormat(cmd.Flags())
}

// print writes value as JSON, or with the template text, in which tabs separate columns.
func (f *format) print(value any, text string) error {
	if *f == "json" {
		return json.NewEncoder(os.Stdout).Encode(value)
	}

	columns := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	err := template.Must(template.New("").Funcs(template.FuncMap{"join": strings.Join}).Parse(text)).Execute(columns, value)

	return errors.Join(err, columns.Flush())
}
