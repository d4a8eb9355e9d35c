package render

import (
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/loss"
	"ebb/internal/cli/ui"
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
	for _, text := range DescribeRebuilds(rebuilds) {
		o.Hang("", Sentence(text))
	}
}

// DescribeRebuilds returns a sentence for each rebuild, and one for the command that continues it.
func DescribeRebuilds(rebuilds []advice.RebuildStatus) (sentences []string) {
	for _, rebuild := range rebuilds {
		sentences = append(sentences, rebuild.String())

		if !rebuild.Continue.IsZero() {
			sentences = append(sentences, "to continue it: "+rebuild.Continue.String())
		}
	}

	return sentences
}
