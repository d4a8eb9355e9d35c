// Package runlog writes the log of one command line.
//
// Records stay in memory until the run changes something, so that a command that only reads leaves no
// file. The first record with the attribute change=true, or a call of [Log.Save], creates the file and
// writes the earlier records to it.
package runlog

import (
	"io"
	"log/slog"
	"regexp"
	"strings"
)

// Options configure a Log.
type Options struct {
	// Dir is the directory of the log files. If it is empty, no file is written.
	Dir string
	// Command is a part of the file name, such as "scale-in".
	Command string
	// Mirror, if not nil, also receives every record.
	Mirror io.Writer
	// MirrorJSON, if not nil, selects JSON lines for Mirror, each with these attributes. The file always
	// has slog's text format.
	MirrorJSON []slog.Attr
}

// Log is the log of one run. It is safe for concurrent use.
type Log struct {
	// Logger accepts all levels. It removes the user name and password from URLs in strings and errors.
	Logger *slog.Logger

	file   *logFile
	mirror *closableWriter
}

// New returns a log. It does not access the file system.
func New(opts Options) *Log {
	l := &Log{
		file:   &logFile{dir: opts.Dir, command: opts.Command, limits: defaultLimits},
		mirror: &closableWriter{w: opts.Mirror},
	}
	format := &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: redactAttr}

	var handlers []slog.Handler
	if opts.Dir != "" {
		handlers = append(handlers, &savingHandler{slog.NewTextHandler(l.file, format), l.file})
	}

	switch {
	case opts.Mirror == nil:
	case opts.MirrorJSON != nil:
		handlers = append(handlers, slog.NewJSONHandler(l.mirror, format).WithAttrs(opts.MirrorJSON))
	default:
		handlers = append(handlers, slog.NewTextHandler(l.mirror, format))
	}

	l.Logger = slog.New(slog.NewMultiHandler(handlers...))

	return l
}

// Save creates the file, even if the run has changed nothing. Close reports a failure.
func (l *Log) Save() { l.file.save() }

// Close ends the log and discards all later records. It returns the path of the file, or "" if there is
// none, and the first error from writing it.
func (l *Log) Close() (path string, err error) {
	l.mirror.close()
	return l.file.close()
}

const redacted = "REDACTED@"

var (
	urlUserinfo = regexp.MustCompile(`://[^\s"]*@`)
	// argUserinfo also matches user:password@host without a scheme, and a password with blanks.
	argUserinfo = regexp.MustCompile(`(?s)^(--[\w-]+=|-\w)?(?:(\w+://).*|.*:.*)@`)
)

// RedactArgs returns a copy of a command line without the user names and passwords of URLs.
func RedactArgs(args []string) []string {
	clean := make([]string, len(args))
	for i, arg := range args {
		clean[i] = argUserinfo.ReplaceAllString(arg, "${1}${2}"+redacted)
	}

	return clean
}

func redactAttr(_ []string, attr slog.Attr) slog.Attr {
	if err, ok := attr.Value.Any().(error); ok {
		attr.Value = slog.StringValue(err.Error())
	}

	if attr.Value.Kind() == slog.KindString && strings.Contains(attr.Value.String(), "@") {
		attr.Value = slog.StringValue(urlUserinfo.ReplaceAllString(attr.Value.String(), "://"+redacted))
	}

	return attr
}
