package render

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/loss"
	"ebb/internal/cli/ui"
	"ebb/internal/x/lists"
)

// Replicas prints how many Regions lack live replicas, if any do. count can be nil.
func Replicas(o *ui.Output, count *loss.Replicas) {
	style := ui.Yellow
	if count.HasOutage() {
		style = ui.Red
	}

	for _, text := range count.Describe() {
		o.Line(style, Sentence(text))
	}
}

func printRebuilds(o *ui.Output, rebuilds []advice.RebuildStatus) {
	for _, text := range DescribeReplicas(nil, rebuilds) {
		o.Hangf("", "%v", sentenceOf(text))
	}
}

// DescribeReplicas returns the sentences of count, which can be nil. It adds one for each rebuild, and one for the command
// that continues it.
func DescribeReplicas(count *loss.Replicas, rebuilds []advice.RebuildStatus) []advice.Advice {
	sentences := lists.Map(count.Describe(), advice.Text)

	for _, rebuild := range rebuilds {
		sentences = append(sentences, advice.Text(rebuild.String()))

		if !rebuild.Continue.IsZero() {
			sentences = append(sentences, advice.New("to continue it: %v", rebuild.Continue))
		}
	}

	return sentences
}
