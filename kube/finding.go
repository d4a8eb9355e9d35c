package main

import (
	"cmp"
	"fmt"

	"ebb/internal/cli/ui"
	"ebb/internal/x/lists"
)

// finding is a conclusion about one object, with its evidence and the next steps.
type finding struct {
	// Object is the subject in kubectl's notation, such as "pod/basic-tikv-1".
	Object string `json:"object"`

	// Result is yes, no or inconclusive for a check, and stuck or waiting for an unfinished operation.
	Result string `json:"result"`

	// State names the state of a pod and its store, such as "volume-stranded". It is omitted for other objects.
	State string `json:"state,omitempty"`

	// Summary is the conclusion in one or two sentences.
	Summary string `json:"summary"`

	// Evidence lists the facts that support the conclusion.
	Evidence []string `json:"evidence,omitempty"`

	// Remediations lists the suggested steps, in order. One that starts with "or" is an alternative.
	Remediations []step `json:"remediations,omitempty"`
}

// step is a suggested action. Command is empty if no command performs it.
type step struct {
	Text    string `json:"text"`
	Command string `json:"command,omitempty"`
}

// Values of finding.Result.
const (
	yes          = "yes"
	no           = "no"
	inconclusive = "inconclusive"
	stuck        = "stuck"
	waiting      = "waiting"
)

var (
	resultCodes  = map[string]silentExit{no: exitRefused, inconclusive: exitInconclusive, stuck: exitRefused}
	resultStyles = map[string]ui.Style{yes: ui.Green, no: ui.Red, stuck: ui.Red}
)

// newFinding returns an empty finding about an object.
func newFinding(object any) *finding { return &finding{Object: fmt.Sprint(object)} }

// conclude sets the result and the summary, and returns f.
func (f *finding) conclude(result, format string, args ...any) *finding {
	f.Result = result
	f.Summary = fmt.Sprintf(format, args...)

	return f
}

// note adds a line of evidence, unless f has it.
func (f *finding) note(format string, args ...any) {
	f.Evidence = lists.AppendNew(f.Evidence, fmt.Sprintf(format, args...))
}

// advise adds a next step and returns f. The command may be empty.
func (f *finding) advise(text, command string) *finding {
	f.Remediations = append(f.Remediations, step{text, command})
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
	style := cmp.Or(resultStyles[f.Result], ui.Yellow)
	o.Line(style, f.Summary)

	for _, fact := range f.Evidence {
		o.Hang("  ", fact)
	}

	if len(f.Remediations) > 0 {
		fmt.Fprintln(o, "Next:")
	}

	for _, s := range f.Remediations {
		o.Hang("  - ", s.Text)

		if s.Command != "" { // never wrapped, so that it can be copied
			fmt.Fprintln(o, "     ", ui.Clean(s.Command))
		}
	}

	return o.TakeWriteError()
}
