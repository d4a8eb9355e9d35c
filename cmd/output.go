package cmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	jsonv2 "github.com/go-json-experiment/json"
	jsonv1 "github.com/go-json-experiment/json/v1"
	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/failure"
	"ebb/internal/humanize"
	"ebb/internal/ui"
	"ebb/jq"
	"ebb/pdclient/cluster"
)

const (
	outputText = "text"
	outputJSON = "json"
)

// outputOptions are -o, --jq and -r.
type outputOptions struct {
	format  string
	filter  string
	raw     bool
	program *jq.Program
}

func (o *outputOptions) register(c *cobra.Command) {
	c.Flags().StringVarP(&o.format, "output", "o", outputText, "output format: text or json")
	c.Flags().StringVar(&o.filter, "jq", "", "filter the JSON with a jq `program` (implies -o json)")
	c.Flags().BoolVarP(&o.raw, "raw-output", "r", false, "print strings that the jq program makes without quotes")
	completeValues(c, "output", outputFormats...)
	c.PreRunE = func(*cobra.Command, []string) error {
		// With an error the format stays what it is: the caret under the mistake is for eyes, and would be
		// unreadable inside a JSON string.
		err := o.validate(jq.Options{})
		if o.program != nil {
			o.format = outputJSON
		}

		return err
	}
}

var outputFormats = []string{outputText, outputJSON}

// validate checks the flags, and compiles the jq program if there is one.
func (o *outputOptions) validate(options jq.Options) (err error) {
	switch {
	case !slices.Contains(outputFormats, o.format):
		return failure.InvalidInput.Wrap(fmt.Errorf("unknown output format %q", o.format), oneOfHint(outputFormats))
	case o.filter == "" && o.raw:
		return failure.InvalidInput.New(
			"--raw-output without --jq",
			"JSON is printed as it is without a jq program: give one with --jq",
		)
	case o.filter == "":
		return nil
	}

	options.Raw = o.raw
	if o.program, err = jq.Compile(o.filter, options); err != nil {
		return failure.InvalidInput.Wrap(err, "")
	}

	return nil
}

func (o *outputOptions) isJSON() bool { return o.format == outputJSON }

// show prints a document, or a text in its place.
func (o *outputOptions) show(ctx context.Context, env *Env, document any, text func(*ui.Output)) error {
	if o.isJSON() {
		return o.print(ctx, env, document)
	}

	text(env.Streams.Out)

	return env.Streams.Out.Failure()
}

// print writes one JSON document on one line, or what the jq program makes of
// it, one value per line.
func (o *outputOptions) print(ctx context.Context, env *Env, document any) error {
	data, err := jsonv2.Marshal(document, stdoutJSONOptions)
	if err != nil {
		return fmt.Errorf("write json: %w", err)
	}

	env.notifyPrinted(data)

	if _, isEvent := document.(render.Event); isEvent { // these replace the messages of the text format
		env.Log.Info("event", "json", string(data))
	}

	w := env.Streams.Out
	if o.program == nil {
		_, err = fmt.Fprintf(w, "%s\n", data)
		return err
	}

	out := newLineWriter(w)

	return cmp.Or(out.writeLines(o.program.Run(ctx, data)), out.flush())
}

// silenceError keeps only the exit code of an answer that a person has read already.
func (o *outputOptions) silenceError(err error) error {
	if err == nil || o.isJSON() {
		return err
	}

	return failure.KindOf(err).Wrap(errSilent, "")
}

// envelope is the head of every JSON document.
type envelope struct {
	// SchemaVersion is the version of all documents. Within one, fields are only added.
	SchemaVersion int `json:"schema_version"`
	// Type says what kind of document this is.
	Type string `json:"type"`
}

func newEnvelope(documentType string) envelope { return envelope{cluster.SchemaVersion, documentType} }

// errorDocument is the form of an error on stderr with -o json, always the last
// line there.
type errorDocument struct {
	envelope
	// Message says what was tried on which object and why it failed.
	Message string `json:"message"`
	// Hints say what to do, mostly with the next command.
	Hints []string `json:"hints,omitempty"`
	// Log is the path of the log file of the run, if it has one.
	Log string `json:"log,omitempty"`
	// Code is the name of the exit code.
	Code string `json:"code"`
	// ExitCode is the status that the program ends with; see ebb help exit-codes.
	ExitCode ExitCode `json:"exit_code"`
}

// messageDocument is the form of everything else on stderr with -o json.
type messageDocument struct {
	envelope
	// Message is one line for people.
	Message string `json:"message"`
}

// messageKind is how much a line on stderr matters.
type messageKind string

// The kinds of messages, as types of documents and as labels of text.
const (
	kindWarning messageKind = "warning" // something is suspicious
	kindNote    messageKind = "note"    // worth knowing
	kindHint    messageKind = "hint"    // what could be done
)

// printMessage prints a message of one line on stderr, behind its kind, or as one object with -o json.
func (e *Env) printMessage(kind messageKind, format string, args ...any) {
	switch text, screen := fmt.Sprintf(format, args...), e.Streams.Err; {
	case e.wantsJSON():
		e.Log.Info("message", "text", string(kind)+": "+text)
		e.printJSONMessage(messageDocument{newEnvelope(string(kind)), text})
	case kind == kindHint:
		e.Streams.Hint("%s", text)
	default:
		label := screen.Paint(ui.Yellow, string(kind)+":")
		screen.Hang(label+" ", text)
	}
}

// noteUnlogged shows a note that can contain secrets, and keeps it out of the log.
func (e *Env) noteUnlogged(text string) {
	if e.wantsJSON() {
		e.printJSONMessage(messageDocument{newEnvelope(string(kindNote)), text})
		return
	}

	e.Streams.Err.HangUnobserved(e.Streams.Err.Paint(ui.Yellow, string(kindNote)+":")+" ", text)
}

// notifier implements session.Notifier on stderr.
type notifier struct {
	mu  sync.Mutex
	env *Env
}

func (n *notifier) Note(text string) { n.printMessage(kindNote, text) }
func (n *notifier) Warn(text string) { n.printMessage(kindWarning, text) }
func (n *notifier) Hint(text string) { n.printMessage(kindHint, text) }

func (n *notifier) printMessage(kind messageKind, text string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.env.printMessage(kind, "%s", text)
}

func (n *notifier) StartRegionScan() (update func(regions int), done func()) {
	frame := n.env.Streams.NewFrame()

	update = func(regions int) { frame.Update(fmt.Sprintf("read %s Regions", humanize.Count(regions))) }
	done = func() {
		frame.Update()
		frame.Close()
	}

	return update, done
}

func (e *Env) printJSONMessage(document any) {
	line, _ := json.Marshal(document) // it is made of texts and numbers

	e.notifyPrinted(line)
	fmt.Fprintf(e.Streams.Err, "%s\n", line)
}

// notifyPrinted shows a document to the test that watches, if any.
func (e *Env) notifyPrinted(document []byte) {
	if e.Printed != nil {
		e.Printed(document)
	}
}

// wantsJSON reports whether the command was asked for JSON. A jq program counts once it has been
// compiled.
func (e *Env) wantsJSON() bool {
	if e.command == nil {
		return false
	}

	output, _ := e.command.Flags().GetString("output")
	format, _ := e.command.Flags().GetString("format") // of a script

	return output == outputJSON || format == outputJSON
}

// stdoutJSONOptions are the options of all documents on stdout: those of encoding/json, but no list
// and no map is null, for readers that go through all of them.
var stdoutJSONOptions = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv2.FormatNilSliceAsNull(false),
	jsonv2.FormatNilMapAsNull(false))
