package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/placement"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

// planWords say what a verb does to its stores.
var planWords = map[string]string{
	decommission.VerbScaleIn:       "scale in %s",
	decommission.VerbCancelOffline: "cancel the scale-in of %s",
	decommission.VerbPrune:         "prune %s",
	decommission.VerbFence:         "fence %s",
	decommission.VerbForceRemove:   "remove %s by force",
}

// Plan prints the answer first, then what a person decides by: what is changed, how long
// it takes and how it is undone.
func Plan(o *ui.Output, plan *change.Plan) {
	what := fmt.Sprintf(planWords[plan.Verb], planned(plan.Stores))
	if len(plan.Stores) == 0 {
		what = cmp.Or(plan.View.Title, "clean up after stores that were removed")
	}

	pending := lists.Where(plan.Steps, func(s change.Step) bool { return !s.Done })
	begins := func(s change.Step) bool { return s.Kind == decommission.StepDeleteStore }

	if plan.View.Speed != "" && !slices.ContainsFunc(pending, begins) {
		what = "speed up the scale-in of " + planned(plan.Stores)
	}

	title := capital(what)
	if plan.Verb == decommission.VerbForceRemove { // --cluster-id asks for it
		title += fmt.Sprint(" from cluster ", plan.ClusterID)
	} else if plan.Topology != "" {
		title += " of " + cmp.Or(change.ClusterOf(plan.Topology), plan.Topology)
	}

	switch {
	case !printVerdict(o, title, what, plan.Stores, plan.Findings, plan.View):
		if !plan.View.Late {
			o.Printf("\nNothing was changed.\n")
		}
	case plan.Verb == decommission.VerbScaleIn:
		printOutlook(o, plan.Stores, plan.Outlook, plan.View,
			"until the "+cluster.Word(len(plan.Stores), "store is", "stores are")+" Tombstone:",
			"ebb cancel-offline "+plan.View.Cluster+" -N "+idsOf(plan.Stores))
		o.Blank()
		o.Hang("", whatChanges(plan, pending))
	case plan.Verb == decommission.VerbPrune:
		printDeletions(o, plan, pending)
	default:
		printSteps(o, plan, pending)
	}
}

// planned names one store in full, and several by their ids.
func planned(stores []change.PlannedStore) string {
	if len(stores) != 1 {
		return fmt.Sprintf("%d stores (%s)", len(stores), cluster.IDList(change.IDsOf(stores)))
	}

	s := stores[0]
	kind := strings.TrimSuffix(s.Engine.Name()+", zone "+s.Zone, ", zone ")

	return fmt.Sprintf("store %d (%s, %s)", s.ID, s.Address, kind)
}

// idsOf is the value of -N for stores.
func idsOf(stores []change.PlannedStore) string {
	return cluster.Join(change.IDsOf(stores), ",")
}

// aboutTheStore takes the name of a store out of a sentence, for places that have named it already.
func aboutTheStore(sentence string, s *change.PlannedStore) string {
	if rest, ok := strings.CutPrefix(sentence, s.Name()+" "); ok {
		return "the store " + rest
	}

	return strings.TrimPrefix(sentence, s.Name()+": ")
}

// printVerdict prints what the checks found, and reports whether they allow the change. Then title is
// the first line, and else that ebb cannot do what was asked, and why.
func printVerdict(
	o *ui.Output, title, what string, stores []change.PlannedStore, findings []finding.Finding, view change.View,
) bool {
	var against, warnings, passed []finding.Finding

	for _, f := range findings {
		switch {
		case f.Accepted:
			f.Summary, f.Evidence, f.Next = f.Summary+" (risk accepted)", nil, ""
			warnings = append(warnings, f)
		case f.Result == finding.Warning:
			warnings = append(warnings, f)
		case f.Result == finding.OK:
			passed = append(passed, f)
		case f.Result == finding.Problem || f.Result == finding.Unknown:
			against = append(against, f)
		}
	}

	switch checks := ui.Counted(len(passed), "check") + " passed"; {
	case against != nil:
		printRefusal(o, what, stores, against)
	case warnings != nil:
		o.Line(ui.Bold, title)
		o.Line(ui.Yellow, "Possible, with "+ui.Counted(len(warnings), "warning")+"; "+checks+".")
	case view.Verbose:
		o.Line(ui.Bold, title)
		o.Line(ui.Green, "Safe: "+checks+".")
	default:
		o.Line(ui.Bold, title)
		o.Line(ui.Green, "Safe: "+checks+" (-v lists them).")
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
	slices.SortStableFunc(against, decommission.WorstFirst)

	head, reason := "Cannot ", against[0].Summary
	if against[0].Result == finding.Unknown {
		head = "Cannot tell whether to "
	}

	if len(stores) == 1 {
		reason = aboutTheStore(reason, &stores[0])
	}

	o.Line(ui.Red, head+what+": "+reason)

	for i, f := range against {
		if printCause(o, &f, i == 0); f.Risk != "" {
			o.Hang("    or    ", "continue anyway with --accept-risk="+f.Risk)
		}
	}
}

// printFact prints each sentence on a line of its own, the first behind a label.
func printFact(o *ui.Output, label string, sentences ...string) {
	for _, text := range sentences {
		o.Hang(fmt.Sprintf("  %-12s", label), text)
		label = ""
	}
}

// printOutlook prints what a person decides a scale-in by, and how full the zones are afterwards.
func printOutlook(
	o *ui.Output, stores []change.PlannedStore, ahead *placement.Outlook, view change.View, undo ...string,
) {
	if ahead == nil {
		ahead = new(placement.Outlook)
	} else {
		printFact(o, "Data", ui.Counted(ahead.Regions, "Region")+", "+cluster.FormatMiB(ahead.MiB))
		printFact(o, "Duration", duration(ahead, view.Speed != "")...)
	}

	if view.Turns > 1 && ahead.AtLeast > 0 && ahead.Stay(0) == 0 {
		inTurns := ahead.AtLeast * time.Duration(view.Turns)
		printFact(o, "", "that is for all at once; one by one up to "+estimate(inTurns))
	}

	if view.Speed != "" {
		printFact(o, "Speed", view.Speed)
	}

	engines := make(map[cluster.Engine]bool)
	for _, s := range stores {
		engines[s.Engine] = true
	}

	if ahead.Regions > 0 {
		printFact(o, "Afterwards", afterwards(ahead, engines)...)
	}

	printFact(o, "Undo", undo...)

	zones := lists.Where(ahead.Zones, func(z placement.Zone) bool {
		return engines[z.Engine]
	})

	if lines := zoneLines(zones, true, max(o.Width()-2, 0)); lines != nil {
		o.Printf("\n  %s\n", strings.Join(lines, "\n  "))
	}
}

// duration says how long a scale-in takes, also with --tune where that can be much less, and why.
func duration(o *placement.Outlook, tuned bool) []string {
	const until = " until the cause above is gone"

	own := placement.EstimateOf(o.AtLeast, o.Slowest)

	switch stay := o.Stay(0); {
	case o.Regions == 0:
		return []string{"no Region has to move"}
	case stay == o.Regions:
		return []string{"never ends: no Region can leave" + until}
	case stay > 0:
		return []string{fmt.Sprintf("never ends: %d of %d Regions stay"+until, stay, o.Regions)}
	case o.Untimed != "":
		return []string{"not known: " + o.Untimed}
	case own == nil:
		return []string{"as long as disks and networks need; no store limit slows it down"}
	}

	best := tune.AtBest(own.TimeLeft, o.AtBest)
	most := estimate(own.TimeLeft)
	least := estimate(best)

	if best > own.TimeLeft*3/4 || least == most {
		return []string{most, own.Basis}
	}

	if strings.HasSuffix(most, " min") {
		least = strings.TrimSuffix(least, " min")
	}

	between := "between " + least + " and " + most
	if !tuned {
		between = most + "; with --tune " + between
	}

	return []string{between, own.Basis}
}

// estimate is cluster.FormatEstimate for places where it is plain that a time is not exact.
func estimate(d time.Duration) string {
	text := strings.TrimPrefix(cluster.FormatEstimate(d), "about ")

	return strings.Replace(text, "a minute", "1 min", 1)
}

// afterwards says what one more failure would do to the Regions that move. What is worse than
// today is left to the warnings.
func afterwards(o *placement.Outlook, engines map[cluster.Engine]bool) (sentences []string) {
	var safe []string

	for _, e := range o.Exposed {
		if n := e.After.Count; n == 0 {
			safe = append(safe, e.Of)
		} else if n <= e.Today.Count {
			stop := cluster.Word(n, "Region stops", "Regions stop")
			sentences = append(sentences,
				fmt.Sprintf("if one %s fails, up to %d moved %s, as today", e.Of, n, stop))
		}
	}

	switch {
	case !engines[cluster.TiKV]:
		sentences = nil
	case len(o.Exposed) == 0:
		sentences = []string{"if the only host fails, all Regions stop"}
	case safe != nil:
		sentences = slices.Insert(sentences, 0,
			"moved Regions survive the loss of any one "+strings.Join(safe, " or "))
	}

	if now, after := o.TiFlash(); now == 1 && after == 1 {
		sentences = append(sentences, "queries on TiFlash stop if its only store fails, as today")
	} else if after > 1 && engines[cluster.TiFlash] {
		sentences = append(sentences,
			"only tables with 2 or more TiFlash replicas survive the loss of a TiFlash store, as today")
	}

	return sentences
}

// whatChanges says what the confirmation of a scale-in starts.
func whatChanges(plan *change.Plan, pending []change.Step) string {
	silent := slices.ContainsFunc(plan.Stores, func(s change.PlannedStore) bool {
		return s.StateName == cluster.StateDisconnected || s.StateName == cluster.StateDown
	})

	first, more := "The scale-in is running already.", ""

	for _, s := range pending {
		switch {
		case s.Kind == decommission.StepDeleteStore && (silent || plan.View.Then != ""):
			first = "PD moves the Regions to other stores."
		case s.Kind == decommission.StepDeleteStore:
			first = "PD moves the Regions to other stores; the process and its data stay."
		case s.Kind == decommission.StepEvictLeader:
			more += fmt.Sprintf(" Leaders leave store %d first (evict-leader).", s.StoreID)
		case s.Kind == decommission.StepMarkOffline:
			more += " The topology marks " + ui.Counted(len(s.Nodes), "node") + " as offline."
		}
	}

	return strings.TrimSpace(first + more + " " + plan.View.Then)
}

// printSteps lists what will be done: the first steps of each kind, and the number of others.
func printSteps(o *ui.Output, plan *change.Plan, pending []change.Step) {
	const most = 2

	undo := ""

	kind := func(s change.Step) string { return string(s.Kind) }
	for _, steps := range lists.Groups(pending, kind) {
		for i, s := range steps {
			if i < most {
				o.Hang("  - ", s.Text)
			}

			if undo == "" || s.Undo == change.NoUndo { // a plan with a final step is final
				undo = s.Undo
			}
		}

		if len(steps) > most {
			o.Printf("    and %d more like it\n", len(steps)-most)
		}
	}

	switch {
	case undo == change.NoUndo:
		o.Hang("", "This cannot be undone.")
	case undo != "" && plan.Verb == decommission.VerbCancelOffline:
		o.Hang("Undo: ", undo+" "+plan.View.Cluster+" -N "+idsOf(plan.Stores))
	case undo != "":
		o.Hang("Undo: ", undo)
	}
}

// removal sums up the steps of a prune.
type removal struct {
	// dirs are the steps that delete or rename a directory, on hosts.
	dirs         []change.Step
	hosts, units []string
	bytes        uint64
	renames      bool
}

func removalOf(steps []change.Step) (r removal) {
	for _, s := range steps {
		switch s.Kind {
		case decommission.StepDelete, decommission.StepEmpty, decommission.StepRename:
			r.dirs = append(r.dirs, s)
			r.hosts = lists.AppendNew(r.hosts, hostOf(&s))
			r.bytes += s.Bytes
			r.renames = r.renames || s.Kind == decommission.StepRename
		case decommission.StepVerifyStopped:
		default:
			if s.Unit != "" {
				r.units = lists.AppendNew(r.units, s.Unit)
			}
		}
	}

	return r
}

func hostOf(s *change.Step) string {
	return cmp.Or(cluster.HostOf(s.Host), s.Host)
}

// printDeletions says what a prune removes. It lists every directory once, however many hosts have it,
// the largest first.
func printDeletions(o *ui.Output, plan *change.Plan, pending []change.Step) {
	all := removalOf(pending)

	paths := lists.Groups(all.dirs, func(s change.Step) string { return s.Path + s.To })
	dirs := lists.Map(paths, removalOf)

	slices.SortStableFunc(dirs, func(a, b removal) int { return cmp.Compare(b.bytes, a.bytes) })

	var rows [][]ui.Cell

	for _, d := range dirs {
		path := strings.TrimSuffix(d.dirs[0].Path+" to "+d.dirs[0].To, " to ")
		where := ""
		if len(all.hosts) > 1 {
			where = "on " + cluster.Word(len(d.hosts), d.hosts[0], ui.Counted(len(d.hosts), "host"))
		}

		rows = append(rows, []ui.Cell{
			ui.Text("", 0, "  "+path),
			ui.Figure("", 0, cluster.FormatBytes(d.bytes)),
			ui.Text("", 0, where).Optional(),
		})
	}

	if all.renames {
		o.Hang("", "Will be renamed on "+SomeOf(all.hosts)+":")
		o.Table(rows)
	} else if dirs != nil {
		o.Hang("", "Will be deleted for good on "+SomeOf(all.hosts)+":")
		o.Table(rows)
		o.Hang("  ", "--keep-data renames the directories instead.")
	}

	if all.units != nil {
		o.Hang("Will be stopped and removed: ", SomeOf(all.units))
	}

	var records []string

	for _, s := range pending {
		switch s.Kind {
		case decommission.StepRemoveFromTopology:
			records = append(records, ui.Counted(len(s.Nodes), "node")+" from "+
				change.TopologyName(plan.Topology)+" (a backup is kept)")
		case decommission.StepRemoveTombstone, decommission.StepStopEviction:
			records = append(records, strings.TrimPrefix(s.Text, "remove "))
		}
	}

	label := "Will also be removed: "
	if dirs == nil && all.units == nil {
		label = "Will be removed: "
	}

	if records != nil {
		o.Hang(label, strings.Join(records, ", "))
	}

	if plan.View.Then != "" {
		o.Hang("", plan.View.Then)
	}
}

// Cleaned prints in one line what came of the steps on the host of a store.
func Cleaned(o *ui.Output, outcomes []change.Outcome) {
	var made []change.Step

	undone := 0

	for _, outcome := range outcomes {
		if outcome.Result == change.Done {
			made = append(made, outcome.Step)
		} else if outcome.Result != change.Already {
			undone++
		}
	}

	var parts []string

	r := removalOf(made)
	result := change.Done
	if r.units != nil {
		parts = append(parts, ui.Counted(len(r.units), "service")+" removed")
	}

	if dirs := cluster.Plural(len(r.dirs), "directory"); r.renames {
		parts = append(parts, dirs+" renamed")
	} else if r.dirs != nil {
		parts = append(parts, dirs+" deleted ("+cluster.FormatBytes(r.bytes)+")")
	}

	if undone > 0 {
		result = change.NotTried
		parts = append(parts, ui.Count(undone)+" of "+ui.Counted(len(outcomes), "step")+" left")
	}

	first := &outcomes[0].Step
	said := cmp.Or(strings.Join(parts, ", "), "nothing was left to clean")

	said = fmt.Sprintf("store %d on %s: %s", first.StoreID, hostOf(first), said)

	Outcome(o, change.Outcome{Result: result, Step: change.Step{Text: said}})
}

// Outcome prints what came of one step.
func Outcome(o *ui.Output, outcome change.Outcome) {
	text := outcome.Step.Text

	if outcome.Result == change.Skipped {
		text = outcome.Note // the text would say what did not happen
	} else if outcome.Note != "" {
		text += " (" + outcome.Note + ")"
	}

	o.Hang(fmt.Sprintf("%-8s ", outcome.Result), text)
}
