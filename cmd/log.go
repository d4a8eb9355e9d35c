package cmd

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/runlog"
	"ebb/internal/shellword"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
)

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

	failures := []ExitCode{ExitFailed, ExitCannotTell, ExitPartly, ExitUnreachable, ExitLocked}
	if log.isChange && slices.Contains(failures, code) {
		log.Save()
	}

	path, err := log.Close()
	if err != nil {
		e.printMessage(kindWarning, "%v", err)
	}

	return path
}

// cutDebugFlag removes --debug from the arguments before "--", for commands whose flags ebb does not parse.
func cutDebugFlag(args []string) (rest []string, found bool) {
	i := slices.IndexFunc(args, func(arg string) bool { return arg == "--debug" || arg == "--" })
	if i < 0 || args[i] == "--" {
		return args, false
	}

	return slices.Concat(args[:i], args[i+1:]), true
}

// printLogPath names the log file, if there is one. The path is never wrapped, so that it can be copied.
func (e *Env) printLogPath() {
	if e.logPath != "" && !e.wantsJSON() {
		e.Streams.Err.Printf("log: %s\n", ui.Clean(e.logPath))
	}
}
