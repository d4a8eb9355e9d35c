package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// WriteExplanation prints the headline, followed by the causes, peers, target stores and operator.
func WriteExplanation(o *ui.Output, e *diagnose.Explanation) {
	o.Line(headlineStyles[e.Result], e.Headline)

	for i, c := range e.Causes {
		printCause(o, &c, i == 0 && e.TopInHeadline)
	}

	o.Blank()
	o.Table(lists.Map(e.Peers, func(peer diagnose.ExplainedPeer) []ui.Cell {
		return []ui.Cell{
			ui.Number("Store", 0, peer.Store.String()),
			ui.Text("Address", 1, peer.Address),
			ui.Text("State", 0, peer.State),
			ui.Text("Role", 2, peer.Role),
			ui.Text("Health", 0, peer.Health),
		}
	}))

	for _, s := range e.Stores {
		if len(s.Candidates) > 0 {
			o.Title(fmt.Sprintf("Target stores for the replica on store %d", s.Store))
			printCandidates(o, s.Candidates)
		}
	}

	if op := e.Operator; op != nil {
		o.Title("PD's operator")
		o.Hang("  ", cmp.Or(op.Status, "RUNNING")+" "+op.Desc+" "+op.Brief)

		for _, step := range op.RemainingSteps() {
			o.Hang("  pending: ", step)
		}
	}
}

// printCandidates prints one line per outcome, with the first PD filter that rejects its stores.
func printCandidates(o *ui.Output, list []placement.Candidate) {
	stores := map[string][]cluster.StoreID{}

	for _, c := range list {
		outcome := c.Eligible.String()
		if len(c.RejectedBy) > 0 {
			outcome += " (" + c.RejectedBy[0].String() + ")"
		}

		stores[outcome] = append(stores[outcome], c.Store)
	}

	for _, outcome := range slices.Backward(slices.Sorted(maps.Keys(stores))) { // yes, no, inconclusive
		o.Hang(fmt.Sprintf("  %-22s", outcome), "store "+cluster.IDList(stores[outcome]))
	}
}
