package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/cli/ui"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// planTitleFormats has the title of each command's plan. %s is the stores.
var planTitleFormats = map[string]string{
	change.OpScaleIn:       "scale in %s",
	change.OpCancelOffline: "cancel the scale-in of %s",
	change.OpPrune:         "prune %s",
	change.OpFence:         "fence %s",
	change.OpForceRemove:   "remove %s by force",
	change.OpTune:          "speed up the scale-in of %s",
}

// Plan prints the result of the preflight checks. If they allow the plan, it also prints the changes,
// their duration and how to undo them.
func Plan(o *ui.Output, plan *change.Plan) {
	pending := lists.Without(plan.Steps, func(s change.Step) bool {
		return s.Done
	})

	what := describePurpose(plan, pending)
	title := capitalize(what)

	switch {
	case plan.View.IsRebuild:
		title += fmt.Sprint(" in cluster ", plan.ClusterID)
	case plan.Command == change.OpForceRemove: // the user needs the ID for --cluster-id
		title += fmt.Sprint(" from cluster ", plan.ClusterID)
	case plan.Topology != "":
		title += " of " + cmp.Or(change.ClusterOf(plan.Topology), plan.Topology)
	}

	if plan.View.AfterChanges {
		o.Blank()
	}

	if plan.Err() == nil { // a refusal comes first
		Replicas(o, plan.Replicas)
	}

	allowed := printVerdict(o, title, what, plan.Stores, plan.Findings, plan.View)

	if allowed && len(plan.LimitNotes) > 0 {
		printFact(o, "Limits", plan.LimitNotes...)
		o.Blank()
	}

	switch {
	case !allowed && plan.View.AfterChanges:

	case !allowed:
		o.Blank()
		Replicas(o, plan.Replicas)
		o.Printf("Nothing was changed.\n")

	case plan.Command == change.OpTune && !plan.View.Speed.IsZero():
		printSpeedUp(o, plan)

	case plan.Command == change.OpScaleIn:
		printScaleIn(o, plan, pending)

	case plan.Command == change.OpForceRemove:
		printForceRemove(o, &plan.View, pending)

	case plan.Command == change.OpPrune:
		printDeletions(o, plan, pending)

	case plan.Command == change.OpResume && len(pending) == 1: // the title names the step
		printUndo(o, []advice.Advice{pending[0].Undo})

	default:
		printSteps(o, pending)
	}
}

// describePurpose returns a verb phrase for the plan, such as "prune store 4".
func describePurpose(plan *change.Plan, pending []change.Step) string {
	if len(plan.Stores) == 0 {
		return cmp.Or(plan.View.Title, plan.Command)
	}

	words := planTitleFormats[plan.Command]

	switch view := &plan.View; {
	case view.IsRebuild:
		words = "rebuild %s"
	case plan.Command != change.OpScaleIn:
	case !view.Speed.IsZero() && !slices.ContainsFunc(pending, isOfflineStep):
		words = planTitleFormats[change.OpTune]
	case view.HasStarted:
		words = "continue the scale-in of %s"
	}

	return fmt.Sprintf(words, formatPlannedStores(plan.Stores))
}

// isOfflineStep reports whether a step sets a store Offline.
func isOfflineStep(s change.Step) bool {
	return s.Kind == change.StepSetOffline
}

// formatPlannedStores formats a single store in detail, and several stores as a list of IDs.
func formatPlannedStores(stores []change.PlannedStore) string {
	if len(stores) != 1 {
		return fmt.Sprintf("%d stores (%s)", len(stores), cluster.IDList(change.IDsOf(stores)))
	}

	s := stores[0]

	kind := s.Engine.Name()
	if s.Zone != "" {
		kind += ", zone " + s.Zone
	}

	return fmt.Sprintf("store %d (%s, %s)", s.ID, s.Address, kind)
}

// trimStoreName removes the store's name from the start of a sentence, for output that has already named
// the store. Any other sentence is returned unchanged.
func trimStoreName(sentence string, s *change.PlannedStore) string {
	if rest, ok := strings.CutPrefix(sentence, s.Name()+" "); ok {
		return "the store " + rest
	}

	sentence = strings.TrimPrefix(sentence, s.Address+": ")

	return strings.TrimPrefix(sentence, s.Name()+": ")
}

// splitByResult groups findings as a verdict lists them. An accepted risk is a warning.
func splitByResult(findings []finding.Finding) (against, warnings, notes, passed []finding.Finding) {
	for _, f := range findings {
		switch {
		case f.Accepted:
			f.Summary += " (risk accepted)"
			f.Evidence, f.Remediation = nil, advice.Advice{}

			fallthrough

		case f.Result == finding.Warning:
			warnings = append(warnings, f)

		case f.Result == finding.Note:
			notes = append(notes, f)

		case f.Result == finding.OK:
			passed = append(passed, f)

		case f.Result == finding.Problem || f.Result == finding.Inconclusive:
			against = append(against, f)
		}
	}

	return against, warnings, notes, passed
}

// printVerdict prints the findings and reports whether they allow the change. The first line is title if
// they do. Otherwise it is a refusal of what, which is a verb phrase.
func printVerdict(
	o *ui.Output,
	title, what string,
	stores []change.PlannedStore,
	findings []finding.Finding,
	view change.View,
) bool {
	against, warnings, notes, passed := splitByResult(findings)

	switch {
	case against != nil:
		printRefusal(o, what, stores, against, view)

	case warnings != nil:
		o.Line(ui.Bold, title)
		o.Line(ui.Yellow, "Allowed with "+humanize.CountWithNoun(len(warnings), "warning")+".")

	case passed == nil:
		o.Line(ui.Bold, title)

	default:
		o.Line(ui.Bold, title)
		o.Hang("", "All checks passed.")
	}

	for _, f := range warnings {
		printCause(o, &f, false)
	}

	showsAdvice := against != nil || view.Verbose // the advice of a note can be what resolves a refusal

	for _, f := range notes {
		if showsAdvice && !f.Remediation.IsZero() {
			printCause(o, &f, false)
			continue
		}

		o.Hang("  note: ", f.Summary)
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

// printRefusal prints the blocking findings, worst first.
func printRefusal(o *ui.Output, what string, stores []change.PlannedStore, against []finding.Finding, view change.View) {
	slices.SortStableFunc(against, finding.WorstFirst)

	head := "Cannot "
	if against[0].Result == finding.Inconclusive {
		head = "Cannot verify that it is safe to "
	}

	reason := against[0].Summary
	if len(stores) == 1 {
		reason = trimStoreName(reason, &stores[0])
	}

	o.Line(ui.Red, head+what+": "+reason)

	isOverridable := !slices.ContainsFunc(against, func(f finding.Finding) bool { return f.Risk == "" })

	for i, f := range against {
		printCause(o, &f, i == 0)

		if !isOverridable {
			continue
		}

		label := "    or    "
		if f.Remediation.IsZero() { // there is no advice to which this could be the alternative
			label = "    risk  "
		}

		o.Hang(label, "continue anyway with "+view.FormatOption(advice.AcceptRisk(f.Risk)))
	}
}

// listSteps prints a numbered list with at most perKind steps of each kind, and counts the rest.
func listSteps(o *ui.Output, steps []change.Step, perKind int) {
	counts := make(map[change.Kind]int)
	listed := 0

	for _, s := range steps {
		if counts[s.Kind]++; counts[s.Kind] > perKind && s.Kind != change.StepMoveData { // the operator approves each path
			continue
		}

		listed++
		o.Hang(fmt.Sprintf("  %d. ", listed), s.Text)
	}

	if listed < len(steps) {
		o.Printf("     and %s\n", humanize.Plural(len(steps)-listed, "more similar step"))
	}
}

// printSteps lists the first few pending steps of each kind. It then prints the undo instructions for all steps
// of the first reversible kind.
func printSteps(o *ui.Output, pending []change.Step) {
	const most = 2

	var undo []advice.Advice

	kinds := lists.Groups(pending, func(s change.Step) string {
		return string(s.Kind)
	})

	for _, steps := range kinds {
		first := undo == nil

		for _, s := range steps {
			if first || s.Undo.Equal(change.NoUndo) {
				undo = advice.AppendNew(undo, s.Undo)
			}
		}
	}

	listSteps(o, pending, most)
	printKept(o, pending, false)
	printUndo(o, undo)
}

// NoUndo is the warning in the plan of an irreversible change.
const NoUndo = "This cannot be undone."

// printUndo prints how to undo a plan.
func printUndo(o *ui.Output, undo []advice.Advice) {
	if slices.ContainsFunc(undo, change.NoUndo.Equal) { // one irreversible step makes the whole plan irreversible
		o.Line(ui.Red, NoUndo)
		return
	}

	for _, how := range undo {
		o.Hangf("Undo: ", "%v", how)
	}
}

// capitalize converts the first letter to upper case.
func capitalize(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + text[size:]
}
