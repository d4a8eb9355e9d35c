package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/cli/ui"
	"ebb/internal/operation/prune"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// removal summarizes the steps of a prune.
type removal struct {
	// dirs are the steps that delete or rename a directory, and hosts are their hosts.
	dirs  []change.Step
	hosts []string

	// units are the systemd units to stop and remove.
	units []string

	// bytes is the total size of dirs. renames is set if the data is kept.
	bytes   uint64
	renames bool
}

// summarizeRemoval summarizes the steps that remove something from a host.
func summarizeRemoval(steps []change.Step) (r removal) {
	for _, s := range steps {
		switch s.Kind {
		case change.StepDeleteDir, change.StepRename:
			r.dirs = append(r.dirs, s)
			r.hosts = lists.AppendNew(r.hosts, hostOf(&s))
			r.bytes += s.Bytes
			r.renames = r.renames || s.Kind == change.StepRename

		case change.StepStopUnit, change.StepRemoveUnitFile:
			r.units = lists.AppendNew(r.units, s.Unit)
		}
	}

	return r
}

// hostOf returns the host of a step without the SSH port.
func hostOf(s *change.Step) string {
	return cmp.Or(cluster.HostOf(s.Host), s.Host)
}

// printDirs prints the directories that steps delete, and then those that they rename.
func printDirs(o *ui.Output, view *change.View, steps []change.Step, hasSizes bool) {
	isRename := func(s change.Step) bool { return s.Kind == change.StepRename }

	if deleted := summarizeRemoval(lists.Without(steps, isRename)); deleted.dirs != nil {
		o.Hang("", "Will be permanently deleted on "+humanize.AbbreviateList(deleted.hosts)+":")
		printDirTable(o, deleted, hasSizes)
		o.Hang("  ", "To rename the directories instead, use "+view.FormatOption(advice.KeepData)+".")
	}

	if renamed := summarizeRemoval(lists.Where(steps, isRename)); renamed.dirs != nil {
		o.Hang("", "Will be renamed on "+humanize.AbbreviateList(renamed.hosts)+":")
		printDirTable(o, renamed, hasSizes)
	}

	for _, onHost := range lists.Groups(steps, func(s change.Step) string { return hostOf(&s) }) {
		printKept(o, "Will stay on %s, not recognized as the store's:", onHost, view.Verbose)
	}
}

// printKept prints the entries that the steps on one host leave in their directories. The argument of title is the host.
func printKept(o *ui.Output, title string, steps []change.Step, listsAll bool) {
	const maxPerDir = 20

	steps = lists.Where(steps, hasKept)
	if steps == nil {
		return
	}

	o.Hang("", fmt.Sprintf(title, hostOf(&steps[0])))

	for _, s := range steps {
		for i, name := range s.Kept {
			if i == maxPerDir && !listsAll {
				o.Printf("  and %s more in %s\n", humanize.Count(len(s.Kept)-i), s.Path)
				break
			}

			o.Printf("  %s\n", name)
		}
	}
}

func hasKept(s change.Step) bool { return s.Kept != nil }

// printDirTable ignores the width of the terminal, because the operator must see each path in full to approve it.
func printDirTable(o *ui.Output, all removal, hasSizes bool) {
	for _, line := range ui.TableLines(dirRows(all, hasSizes), 0, false) {
		o.Printf("%s\n", line)
	}
}

// dirRows returns a row for each directory, sorted by size. A path that exists on several hosts is listed once.
func dirRows(all removal, hasSizes bool) (rows [][]ui.Cell) {
	paths := lists.Groups(all.dirs, func(s change.Step) string {
		return s.Path + s.NewPath
	})

	dirs := lists.Map(paths, summarizeRemoval)
	slices.SortStableFunc(dirs, func(a, b removal) int {
		return cmp.Compare(b.bytes, a.bytes)
	})

	for _, d := range dirs {
		path := d.dirs[0].Path
		if to := d.dirs[0].NewPath; to != "" {
			path += " to " + to
		}

		if slices.ContainsFunc(d.dirs, hasKept) {
			path += " (only the store's files)"
		}

		where := ""
		if len(all.hosts) > 1 {
			n := len(d.hosts)
			where = "on " + humanize.PluralWord(n, d.hosts[0], humanize.CountWithNoun(n, "host"))
		}

		row := []ui.Cell{ui.Text("", 0, "  "+path)}
		if hasSizes {
			row = append(row, ui.Number("", 0, humanize.FormatBytes(d.bytes)))
		}

		rows = append(rows, append(row, ui.Text("", 0, where).Optional()))
	}

	return rows
}

// printUnits prints the systemd units that steps remove.
func printUnits(o *ui.Output, steps []change.Step) {
	if units := summarizeRemoval(steps).units; units != nil {
		o.Hang("Will be stopped and removed: ", humanize.AbbreviateList(units))
	}
}

// printLaterDeletions prints everything that the follow-up of a plan will remove.
func printLaterDeletions(o *ui.Output, view *change.View) {
	printDirs(o, view, view.LaterSteps, false)
	printUnits(o, view.LaterSteps)

	if view.LaterTargets != "" {
		o.Hang("", view.LaterTargets)
	}
}

// printDeletions prints everything that a prune will do. A kind of step that it does not summarize gets its own line.
func printDeletions(o *ui.Output, plan *change.Plan, pending []change.Step) {
	printDirs(o, &plan.View, pending, true)
	printProofs(o, plan)
	printUnits(o, pending)

	var records []string

	for _, s := range pending {
		switch s.Kind {
		case change.StepRemoveFromTopology:
			records = append(records, humanize.CountWithNoun(len(s.Nodes), "node")+" from "+
				change.TopologyName(plan.Topology)+" (a backup is kept)")

		case change.StepDisableUnit:
			o.Hang("Will be stopped and disabled: ", s.Object)

		case change.StepRemoveTombstone, change.StepStopEviction:
			records = append(records, s.Object)

		case change.StepDeleteDir, change.StepRename, change.StepStopUnit, change.StepRemoveUnitFile: // printed above
		case change.StepRemoveTargets, change.StepRemoveStaleTargets: // printed below
		case change.StepVerifyStopped, change.StepCleaned: // they verify and record the steps above

		default:
			o.Hang("", "ebb will "+s.Text+".")
		}
	}

	if records != nil {
		o.Hang("Will be removed: ", strings.Join(records, ", "))
	}

	for _, s := range lists.Where(pending, isMonitoringStep) {
		o.Hang("Will be removed from Prometheus: ", s.Object)
	}

	if plan.View.FollowUp != "" {
		o.Hang("", plan.View.FollowUp)
	}

	printLaterDeletions(o, &plan.View)
}

func isMonitoringStep(s change.Step) bool {
	return s.Kind == change.StepRemoveTargets || s.Kind == change.StepRemoveStaleTargets
}

// printProofs prints the proof of directory ownership, one line per store.
func printProofs(o *ui.Output, plan *change.Plan) {
	const most = 5

	proofs := lists.Where(plan.Findings, func(f finding.Finding) bool {
		return f.Name == prune.CheckOwnership && f.Result == finding.OK
	})

	for _, f := range proofs[:min(len(proofs), most)] {
		o.Hang("Proof for ", f.Summary)
	}

	if len(proofs) > most {
		o.Hang("Proof for ", humanize.CountWithNoun(len(proofs)-most, "more store")+": use -v to list all")
	}
}

// HostSummary prints a one-line summary of the prune steps on one host. outcomes must not be empty.
func HostSummary(o *ui.Output, outcomes []change.Outcome) {
	var made []change.Step

	undone := 0

	for _, outcome := range outcomes {
		if outcome.Result == change.Done {
			made = append(made, outcome.Step)
		} else if outcome.Result != change.AlreadyDone && !isMonitoringStep(outcome.Step) { // that has its own warning
			undone++
		}
	}

	var parts []string

	r := summarizeRemoval(made)

	if r.units != nil {
		parts = append(parts, humanize.CountWithNoun(len(r.units), "service")+" removed")
	}

	dirs := humanize.Plural(len(r.dirs), "directory")
	if slices.ContainsFunc(r.dirs, hasKept) {
		dirs = "its files in " + dirs
	}

	if r.renames {
		parts = append(parts, dirs+" renamed")
	} else if r.dirs != nil {
		parts = append(parts, dirs+" deleted ("+humanize.FormatBytes(r.bytes)+")")
	}

	result := change.Done
	if undone > 0 {
		result = change.Pending
		parts = append(parts, humanize.Count(undone)+" of "+humanize.CountWithNoun(len(outcomes), "step")+" remaining")
	}

	first := &outcomes[0].Step
	said := cmp.Or(strings.Join(parts, ", "), "nothing to clean up")

	store := first.Node
	if first.StoreID != 0 {
		store = "store " + first.StoreID.String()
	}

	printResult(o, result, fmt.Sprintf("%s on %s: %s", store, hostOf(first), said))
	printKept(o, "Left on %s, not recognized as the store's:", made, false)
}
