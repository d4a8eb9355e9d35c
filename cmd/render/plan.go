package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
)

// planTitleFormats say what a verb does to its stores.
var planTitleFormats = map[string]string{
	change.OpScaleIn:       "scale in %s",
	change.OpCancelOffline: "cancel the scale-in of %s",
	change.OpPrune:         "prune %s",
	change.OpFence:         "fence %s",
	change.OpForceRemove:   "remove %s by force",
}

// Plan prints the answer first, then what a person decides by: what is changed, how long
// it takes and how it is undone.
func Plan(o *ui.Output, plan *change.Plan) {
	pending := lists.Without(plan.Steps, func(s change.Step) bool {
		return s.Done
	})

	what := describePurpose(plan, pending)
	title := capitalize(what)

	if plan.Verb == change.OpForceRemove { // --cluster-id asks for it
		title += fmt.Sprint(" from cluster ", plan.ClusterID)
	} else if plan.Topology != "" {
		title += " of " + cmp.Or(change.ClusterOf(plan.Topology), plan.Topology)
	}

	if plan.View.Late {
		o.Blank()
	}

	allowed := printVerdict(o, title, what, plan.Stores, plan.Findings, plan.View)

	switch {
	case !allowed && plan.View.Late:

	case !allowed:
		o.Printf("\nNothing was changed.\n")

	case plan.Verb == change.OpScaleIn:
		printScaleIn(o, plan, pending)

	case plan.Verb == change.OpPrune:
		printDeletions(o, plan, pending)

	default:
		printSteps(o, plan, pending)
	}
}

// describePurpose says what a plan is to do: "prune store 4".
func describePurpose(plan *change.Plan, pending []change.Step) string {
	if len(plan.Stores) == 0 {
		return cmp.Or(plan.View.Title, "clean up after stores that were removed")
	}

	words := planTitleFormats[plan.Verb]
	if plan.View.Speed != "" && !slices.ContainsFunc(pending, isOfflineStep) {
		words = "speed up the scale-in of %s"
	}

	return fmt.Sprintf(words, formatPlannedStores(plan.Stores))
}

// isOfflineStep reports whether a step sets a store Offline.
func isOfflineStep(s change.Step) bool {
	return s.Kind == change.StepDeleteStore
}

// formatPlannedStores names one store in full, and several by their ids.
func formatPlannedStores(stores []change.PlannedStore) string {
	if len(stores) != 1 {
		return fmt.Sprintf("%d stores (%s)", len(stores), cluster.IDList(change.IDsOf(stores)))
	}

	s := stores[0]
	kind := strings.TrimSuffix(s.Engine.Name()+", zone "+s.Zone, ", zone ")

	return fmt.Sprintf("store %d (%s, %s)", s.ID, s.Address, kind)
}

// joinStoreIDs is the value of -N for stores.
func joinStoreIDs(stores []change.PlannedStore) string {
	return humanize.Join(change.IDsOf(stores), ",")
}

// trimStoreName takes the name of a store out of a sentence, for places that have named it already.
func trimStoreName(sentence string, s *change.PlannedStore) string {
	if rest, ok := strings.CutPrefix(sentence, s.Name()+" "); ok {
		return "the store " + rest
	}

	return strings.TrimPrefix(sentence, s.Name()+": ")
}

// printVerdict prints what the checks found, and reports whether they allow the change. Then title is
// the first line, and else that ebb cannot do what was asked, and why.
func printVerdict(
	o *ui.Output,
	title, what string,
	stores []change.PlannedStore,
	findings []finding.Finding,
	view change.View,
) bool {
	var against, warnings, passed []finding.Finding

	for _, f := range findings {
		switch {
		case f.Accepted:
			f.Summary += " (risk accepted)"
			f.Evidence, f.Next = nil, advice.Advice{}

			fallthrough

		case f.Result == finding.Warning:
			warnings = append(warnings, f)

		case f.Result == finding.OK:
			passed = append(passed, f)

		case f.Result == finding.Problem || f.Result == finding.Unknown:
			against = append(against, f)
		}
	}

	checks := humanize.Counted(len(passed), "check") + " passed"

	switch {
	case against != nil:
		printRefusal(o, what, stores, against)

	case warnings != nil:
		o.Line(ui.Bold, title)
		o.Line(ui.Yellow, "Possible, with "+humanize.Counted(len(warnings), "warning")+"; "+checks+".")

	case !view.Verbose:
		checks += " (-v lists them)"

		fallthrough

	default:
		o.Line(ui.Bold, title)
		o.Line(ui.Green, "Safe: "+checks+".")
	}

	for _, f := range warnings {
		printCause(o, &f, false)
	}

	if view.Verbose {
		o.Title("Passed")

		for _, f := range passed {
			o.Hang(fmt.Sprintf("  %-22s ", f.Name), f.Summary)
		}
	}

	if against == nil {
		o.Blank()
	}

	return against == nil
}

// printRefusal prints the findings that stand in the way, the worst in the first line.
func printRefusal(o *ui.Output, what string, stores []change.PlannedStore, against []finding.Finding) {
	slices.SortStableFunc(against, finding.WorstFirst)

	head := "Cannot "
	if against[0].Result == finding.Unknown {
		head = "Cannot tell whether to "
	}

	reason := against[0].Summary
	if len(stores) == 1 {
		reason = trimStoreName(reason, &stores[0])
	}

	o.Line(ui.Red, head+what+": "+reason)

	for i, f := range against {
		printCause(o, &f, i == 0)

		if f.Risk != "" {
			o.Hang("    or    ", "continue anyway with --accept-risk="+f.Risk)
		}
	}
}

// printSteps lists what will be done: the first steps of each kind, and the number of others. Then it
// says how the first kind that can be undone is undone, for each of its steps.
func printSteps(o *ui.Output, plan *change.Plan, pending []change.Step) {
	const most = 2

	var undo []string

	kinds := lists.Groups(pending, func(s change.Step) string {
		return string(s.Kind)
	})

	for _, steps := range kinds {
		first := undo == nil

		for i, s := range steps {
			if i < most {
				o.Hang("  - ", s.Text)
			}

			if first && s.Undo != "" || s.Undo == change.NoUndo {
				undo = lists.AppendNew(undo, s.Undo)
			}
		}

		if len(steps) > most {
			o.Printf("    and %d more like it\n", len(steps)-most)
		}
	}

	printUndo(o, plan, undo)
}

// printUndo says how the steps of a plan are taken back.
func printUndo(o *ui.Output, plan *change.Plan, undo []string) {
	if slices.Contains(undo, change.NoUndo) { // a plan with a final step is final
		o.Printf("This cannot be undone.\n")
		return
	}

	for _, how := range undo {
		if plan.Verb == change.OpCancelOffline {
			how += storeArgs(plan)
		}

		o.Hang("Undo: ", how)
	}
}

// storeArgs ends a command about the stores of a plan.
func storeArgs(plan *change.Plan) string {
	return " " + plan.View.Cluster + " -N " + joinStoreIDs(plan.Stores)
}

// Outcome prints what came of one step.
func Outcome(o *ui.Output, outcome change.Outcome) {
	text := outcome.Step.Text

	if outcome.Result == change.Skipped {
		text = outcome.Note // the text would say what did not happen
	} else if outcome.Note != "" {
		text += " (" + outcome.Note + ")"
	}

	printResult(o, outcome.Result, text)
}

// printResult prints a line of progress, behind a column with the result.
func printResult(o *ui.Output, result change.StepResult, text string) {
	o.Hang(fmt.Sprintf("%-8s ", result), text)
}

// capitalize begins a sentence.
func capitalize(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[size:]
}
