package cmd

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/cli/runlog"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/text/prose"
	"ebb/internal/text/shellword"
	"ebb/pdclient/cluster"
)

// printMessage prints a labelled message on stderr, or a messageDocument with -o json.
func (e *Env) printMessage(kind messageKind, format string, args ...any) {
	switch text, screen := prose.Format(format, args...), e.Streams.Err; {
	case e.wantsJSON():
		e.Log.Info("message", "text", string(kind)+": "+text.String())
		e.printJSONMessage(messageDocument{newEnvelope(string(kind), e.clusterID()), text.String()})
	case kind == kindHint:
		e.Streams.Hint("%s", text)
	case kind == kindNote:
		screen.Hangf("note: ", "%v", text)
	default:
		label := screen.Paint(ui.Yellow, string(kind)+":")
		screen.Hangf(label+" ", "%v", text)
	}
}

// noteUnlogged shows a note that can contain secrets, and keeps it out of the log.
func (e *Env) noteUnlogged(text string) {
	if e.wantsJSON() {
		e.printJSONMessage(messageDocument{newEnvelope(string(kindNote), e.clusterID()), text})
		return
	}

	e.Streams.Err.HangUnobserved("note: ", prose.Plain(text))
}

// printConclusion prints the last lines of a command: what it has achieved, why it has stopped, what remains, and
// what to do next. err can be nil. In JSON, the summary event has the conclusion.
func (e *Env) printConclusion(err error, code ExitCode) {
	if e.wantsJSON() {
		return
	}

	if err != nil && code != ExitInProgress {
		e.printLogPath()
	}

	c := e.notifier.currentConclusion()
	c.PrintResults(e.Streams.Err)

	if err != nil {
		e.printError(err, code)
	}

	c.PrintRemarks(e.Streams.Err)

	for _, hint := range advice.AppendNew(c.Hints, failure.Hints(err)...) {
		e.Streams.Hint("%s", hint)
	}
}

// printError prints an error without its hints. Continuation lines are indented, so that a newline in text from a
// remote machine cannot forge a message from ebb.
func (e *Env) printError(err error, code ExitCode) {
	screen, lines := e.Streams.Err, strings.Split(err.Error(), "\n")
	indent := "     "

	if code == ExitInProgress { // leaving a running scale-in is not a failure
		screen.Line(ui.Yellow, render.Sentence(lines[0]))
		indent = "  "
	} else {
		screen.Hang(screen.Paint(ui.Red, "ebb: "), lines[0])
	}

	for _, line := range lines[1:] {
		screen.Hang(indent, line)
	}
}

func (e *Env) printJSONError(err error, code ExitCode) {
	e.printJSONMessage(errorDocument{
		envelope: newEnvelope("error", e.clusterID()),
		Message:  err.Error(),
		Hints:    failure.Hints(err),
		Log:      e.logPath,
		Code:     code.String(),
		ExitCode: code,
	})
}

func (e *Env) printJSONMessage(document any) {
	line, _ := json.Marshal(document) // strings and numbers always marshal

	e.notifyPrinted(line)
	fmt.Fprintf(e.Streams.Err, "%s\n", line)
}

// clusterID returns the ID of the cluster that the command has opened, or 0 if there is none.
func (e *Env) clusterID() uint64 {
	if e.lastSession == nil || e.lastSession.Load() == nil {
		return 0
	}

	return e.lastSession.Load().ClusterID()
}

// notifyPrinted calls e.Printed, if it is set.
func (e *Env) notifyPrinted(document []byte) {
	if e.Printed != nil {
		e.Printed(document)
	}
}

// wantsJSON reports whether the output format is JSON. --jq counts only after its program has compiled.
func (e *Env) wantsJSON() bool {
	if e.Command == nil {
		return false
	}

	output, _ := e.Command.Flags().GetString("output")

	return output == outputJSON
}

// commandLog is the log of the running command.
type commandLog struct {
	*runlog.Log
	started       time.Time
	stopObserving func()
	// isChange is set for a command that changes a cluster. Its log is saved even if it fails before the
	// first change.
	isChange bool
}

// startLog sets e.Log. The flags of c must have been parsed.
func (e *Env) startLog(c *cobra.Command) {
	// The getters return the zero value for a flag that the command does not have.
	dryRun, _ := c.Flags().GetBool("dry-run")
	debug, _ := c.Flags().GetBool("debug")
	filter, _ := c.Flags().GetString("jq")

	if c.DisableFlagParsing {
		_, debug = cutDebugFlag(e.Args)
	}

	opts := runlog.Options{Command: strings.Join(strings.Fields(c.CommandPath())[1:], "-")}
	if !dryRun {
		opts.Dir = filepath.Join(e.StateDir, "logs")
	}

	if e.debug = e.debug || debug; e.debug {
		opts.Mirror = e.Streams.Err
	}

	if e.wantsJSON() || filter != "" {
		opts.MirrorJSON = []slog.Attr{slog.Int("schema_version", cluster.SchemaVersion), slog.String("type", "log")}
	}

	log := runlog.New(opts)

	e.Log = log.Logger
	e.commandLog = &commandLog{
		Log:           log,
		started:       e.Now(),
		stopObserving: e.Streams.Observe(func(text string) { log.Logger.Info("message", "text", text) }),
		isChange:      c.Flags().Lookup("dry-run") != nil,
	}

	e.Log.Info("command started", "args", shellword.Join(runlog.RedactArgs(e.Args)...),
		"version", e.Version, "actor", e.Actor, "pid", e.PID)
}

// endLog logs the result and closes the log. It returns the path of the log file, or "" if there is none.
func (e *Env) endLog(code ExitCode, err error) string {
	log := e.commandLog
	if log == nil { // the command line could not be parsed
		return ""
	}

	log.stopObserving()

	attrs := []any{"exit_code", int(code), "result", code.String(), "duration", e.Now().Sub(log.started)}
	if err != nil && code != ExitUsage { // a usage error can quote a mistyped password
		attrs = append(attrs, "error", err)
	}

	e.Log.Info("command ended", attrs...)

	failures := []ExitCode{ExitFailed, ExitInconclusive, ExitPartial, ExitUnreachable, ExitLocked}
	if log.isChange && slices.Contains(failures, code) {
		log.Save()
	}

	path, err := log.Close()
	if err != nil {
		e.printMessage(kindWarning, "%v", err)
	}

	return path
}

// printLogPath names the log file, if there is one. The path is never wrapped, so that it can be copied.
func (e *Env) printLogPath() {
	if e.logPath != "" && !e.wantsJSON() {
		e.Streams.Err.Printf("log: %s\n", ui.Clean(e.logPath))
	}
}
