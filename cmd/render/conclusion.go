package render

import (
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/text/prose"
	"ebb/internal/x/lists"
)

// A Conclusion says how things stand when a command ends. The text output ends with it.
type Conclusion struct {
	// Repair has the sentences about missing replicas and unfinished rebuilds.
	Repair []advice.Advice `json:"repair,omitempty"`
	// Results has a sentence for each thing that the command has achieved.
	Results []string `json:"results,omitempty"`
	// Remarks has a sentence for each thing that remains.
	Remarks []advice.Advice `json:"remarks,omitempty"`
	// Renamed lists the new paths of the files that --keep-data has kept.
	Renamed []HostPaths `json:"renamed,omitempty"`
	// Unrecognized lists what stays in the directories of a store, because ebb does not recognize it as the store's.
	Unrecognized []HostPaths `json:"unrecognized,omitempty"`
	// Hints say what the operator can do next.
	Hints []advice.Advice `json:"hints,omitempty"`
}

// HostPaths is a list of paths on one host.
type HostPaths struct {
	Host  string   `json:"host"`
	Paths []string `json:"paths"`
}

// AddStep records the files that a completed step, and earlier runs, have left on its host.
func (c *Conclusion) AddStep(s *change.Step) {
	if len(s.RenamedEarlier) > 0 {
		c.Renamed = addPaths(c.Renamed, hostOf(s), s.RenamedEarlier...)
	}

	if s.Kind == change.StepRename {
		c.Renamed = addPaths(c.Renamed, hostOf(s), s.NewPath)
	}

	if len(s.Kept) > 0 {
		c.Unrecognized = addPaths(c.Unrecognized, hostOf(s), s.Kept...)
	}
}

func addPaths(list []HostPaths, host string, paths ...string) []HostPaths {
	for i := range list {
		if list[i].Host == host {
			list[i].Paths = lists.AppendNew(list[i].Paths, paths...)
			return list
		}
	}

	return append(list, HostPaths{Host: host, Paths: lists.AppendNew(nil, paths...)})
}

// PrintResults prints the state of a repair, and what the command has achieved.
func (c *Conclusion) PrintResults(o *ui.Output) {
	for _, text := range c.Repair {
		o.Linef(ui.Bold, "%v", sentenceOf(text))
	}

	for _, text := range c.Results {
		o.Line(ui.Green, Sentence(text))
	}
}

// PrintRemarks prints what remains.
func (c *Conclusion) PrintRemarks(o *ui.Output) {
	for _, files := range c.Renamed {
		printPaths(o, "Kept on "+files.Host+":", files.Paths)
	}

	for _, files := range c.Unrecognized {
		printPaths(o, "Left on "+files.Host+", not recognized as the store's:", files.Paths)
	}

	for _, text := range c.Remarks {
		o.Hangf("", "%v", sentenceOf(text))
	}
}

func printPaths(o *ui.Output, title string, paths []string) {
	o.Hang("", title)

	for _, path := range paths[:min(len(paths), maxListedPaths)] {
		o.Printf("  %s\n", ui.Clean(path))
	}

	if more := len(paths) - maxListedPaths; more > 0 {
		o.Printf("  and %s more\n", humanize.Count(more))
	}
}

// Sentence capitalizes a text without a command, and ends it with a period.
func Sentence(text string) string { return sentenceOf(prose.Plain(text)).String() }

// sentenceOf capitalizes a text, and ends it with a period unless it ends with a command.
func sentenceOf(source prose.Source) prose.Text {
	text := startSentence(source)
	if _, command := text.CutCommand(); command != "" || strings.HasSuffix(text.String(), ".") {
		return text
	}

	return prose.Format("%v.", text)
}
