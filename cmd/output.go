package cmd

import (
	"context"
	"fmt"
	"slices"
	"sync"

	jsonv2 "github.com/go-json-experiment/json"
	jsonv1 "github.com/go-json-experiment/json/v1"
	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/cli/tiupflag"
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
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
	c.Flags().StringVarP(&o.format, "output", "o", outputText, "output `FORMAT`: text or json")
	tiupflag.AcceptFormat(c.Flags())
	c.Flags().StringVar(&o.filter, "jq", "", "filter the output with a jq `PROGRAM` (implies -o json)")
	c.Flags().BoolVarP(&o.raw, "raw-output", "r", false, "with --jq, print strings without quotes")
	setFlagGroup(c.Flags(), outputFlags, "output", "jq", "raw-output")
	completeValues(c, "output", outputFormats...)
	c.PreRunE = func(*cobra.Command, []string) error {
		// If the program does not compile, keep the text format: the caret that marks the error would be
		// unreadable in a JSON string.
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
		return failure.InvalidInput.Wrap(fmt.Errorf("unknown output format %q", o.format), "%s", oneOfHint(outputFormats))
	case o.filter == "" && o.raw:
		return failure.InvalidInput.New(
			"--raw-output requires --jq",
			"add --jq PROGRAM, or remove --raw-output",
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

// show prints the document if the format is JSON, and calls text otherwise.
func (o *outputOptions) show(ctx context.Context, env *Env, document any, text func(*ui.Output)) error {
	if o.isJSON() {
		return o.print(ctx, env, document)
	}

	text(env.Streams.Out)

	return env.Streams.Out.TakeWriteError()
}

// print writes the document as one line of JSON. With --jq it writes one line per result instead.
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

	return out.finish(out.writeLines(o.program.Run(ctx, data)))
}

// silenceError marks an error whose content the text output has already shown, so that it only sets the
// exit code. With JSON output it returns err unchanged.
func (o *outputOptions) silenceError(err error) error {
	if err == nil || o.isJSON() {
		return err
	}

	return failure.KindOf(err).Wrap(errSilent, "")
}

// envelope has the fields common to all JSON documents.
type envelope struct {
	// SchemaVersion is shared by all documents. Within a version, fields are only added.
	SchemaVersion int `json:"schema_version"`
	// Type identifies the kind of document.
	Type string `json:"type"`
	// Cluster is omitted if the command has not identified a cluster.
	Cluster cluster.Ref `json:"cluster,omitzero"`
}

// newEnvelope returns the envelope of a document. clusterID is 0 if it is unknown.
func newEnvelope(documentType string, clusterID uint64) envelope {
	return envelope{SchemaVersion: cluster.SchemaVersion, Type: documentType, Cluster: cluster.Ref{ID: clusterID}}
}

// errorDocument is the final error of a command with -o json. It is always the last line on stderr.
type errorDocument struct {
	envelope
	// Message describes the operation, its object, and why it failed.
	Message string `json:"message"`
	// Hints suggest a remediation, usually with the next command.
	Hints []advice.Advice `json:"hints,omitempty"`
	// Log is the path of the log file of the run, if it has one.
	Log string `json:"log,omitempty"`
	// Code is the name of the exit code.
	Code string `json:"code"`
	// ExitCode is the exit status of the program; see ebb help exit-codes.
	ExitCode ExitCode `json:"exit_code"`
}

// messageDocument is a warning, note or hint on stderr with -o json.
type messageDocument struct {
	envelope
	// Message is one line of human-readable text.
	Message string `json:"message"`
}

// messageKind is the severity of a message on stderr.
type messageKind string

// The kinds of messages. The value is both the type of the JSON document and the label in text output.
const (
	kindWarning messageKind = "warning" // a possible problem
	kindNote    messageKind = "note"    // information
	kindHint    messageKind = "hint"    // a suggested action
)

// notifier implements session.Notifier on stderr.
type notifier struct {
	mu  sync.Mutex
	env *Env
	// conclusion collects the lines with which the command ends.
	conclusion render.Conclusion
}

func (n *notifier) Note(text advice.Advice) { n.printMessage(kindNote, text) }
func (n *notifier) Warn(text advice.Advice) { n.printMessage(kindWarning, text) }
func (n *notifier) Hint(text advice.Advice) { n.printMessage(kindHint, text) }

func (n *notifier) Progress(text advice.Advice, once bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if once {
		if _, isRepeated := n.env.printedOnce.LoadOrStore(text.String(), true); isRepeated {
			return
		}
	}

	if !n.env.wantsJSON() {
		render.ProgressLine(n.env.Streams.Err, n.env.Now(), render.Neutral, text)
	}
}

func (n *notifier) Activity(text string) {
	if screen := n.env.Streams.Err; screen.CanRedraw() && !n.env.wantsJSON() {
		screen.ShowStatus("  " + render.Sentence(text))
		return
	}

	n.Progress(advice.Text(text), true)
}

func (n *notifier) Conclude(part session.ConclusionPart, text advice.Advice) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.env.Log.Info("conclusion", "text", text.String())

	switch c := &n.conclusion; part {
	case session.Result:
		c.Results = lists.AppendNew(c.Results, text.String())
	case session.Remark:
		c.Remarks = advice.AppendNew(c.Remarks, text)
	case session.NextStep:
		c.Hints = advice.AppendNew(c.Hints, text)
	}
}

// concludeRepair sets the first sentences of the conclusion.
func (n *notifier) concludeRepair(sentences []advice.Advice) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.conclusion.Repair = sentences
}

// concludeStep adds the files that a completed step has left to the conclusion.
func (n *notifier) concludeStep(s *change.Step) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.conclusion.AddStep(s)
}

func (n *notifier) currentConclusion() *render.Conclusion {
	n.mu.Lock()
	defer n.mu.Unlock()

	return new(n.conclusion)
}

func (n *notifier) printMessage(kind messageKind, text advice.Advice) {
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

// stdoutJSONOptions match encoding/json, except that nil slices and maps are written as [] and {}, so that
// consumers can iterate without a null check.
var stdoutJSONOptions = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv2.FormatNilSliceAsNull(false),
	jsonv2.FormatNilMapAsNull(false))

// diagnosisError converts the result of a diagnosis to an error. The hint is the advice of the top cause,
// if that cause determines the result.
func (o *outputOptions) diagnosisError(r finding.Result, text string, causes []finding.Finding) error {
	var hint advice.Advice
	if len(causes) > 0 && causes[0].Result == r {
		hint = causes[0].Hint()
	}

	return o.silenceError(resultError(r, text, hint))
}
