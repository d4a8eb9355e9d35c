package render

import (
	"cmp"
	"slices"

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
	// dirs are the steps that delete or rename a directory. hosts are the hosts of those and of the units.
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
			r.hosts = lists.AppendNew(r.hosts, hostOf(&s))
		}
	}

	return r
}

// hostOf returns the host of a step without the SSH port.
func hostOf(s *change.Step) string {
	return cmp.Or(cluster.HostOf(s.Host), s.Host)
}

// printHostChanges prints what steps delete on hosts, what they rename, and what they leave. subject starts each
// sentence, and ends with "ebb".
func printHostChanges(o *ui.Output, view *change.View, subject string, steps []change.Step) {
	isRename := func(s change.Step) bool { return s.Kind == change.StepRename }

	if deleted := summarizeRemoval(lists.Without(steps, isRename)); deleted.dirs != nil {
		o.Line(ui.Red, subject+" will permanently delete on "+humanize.AbbreviateList(deleted.hosts)+":")
		printDirTable(o, deleted)

		if deleted.units != nil {
			o.Hang("  - ", humanize.AbbreviateList(deleted.units))
		}

		if view.FlagOwner == "" {
			o.Hang("  ", "To rename the directories instead, use "+view.FormatOption(advice.KeepData)+".")
		}
	} else if deleted.units != nil {
		o.Hang("", subject+" will stop and remove "+humanize.AbbreviateList(deleted.units)+" on "+humanize.AbbreviateList(deleted.hosts)+".")
	}

	if renamed := summarizeRemoval(lists.Where(steps, isRename)); renamed.dirs != nil {
		o.Line(ui.Yellow, subject+" will rename on "+humanize.AbbreviateList(renamed.hosts)+":")
		printDirTable(o, renamed)
	}

	for _, onHost := range lists.Groups(steps, func(s change.Step) string { return hostOf(&s) }) {
		printKept(o, onHost, view.Verbose)
	}
}

// maxListedPaths is the length at which a list of files that stay is cut off.
const maxListedPaths = 20

// printKept prints the entries that the steps on one host leave in their directories.
func printKept(o *ui.Output, steps []change.Step, listsAll bool) {
	steps = lists.Where(steps, hasKept)
	if steps == nil {
		return
	}

	o.Hang("", "ebb will leave on "+hostOf(&steps[0])+", not recognized as the store's:")

	for _, s := range steps {
		for i, name := range s.Kept {
			if i == maxListedPaths && !listsAll {
				o.Printf("  and %s more in %s\n", humanize.Count(len(s.Kept)-i), s.Path)
				break
			}

			o.Printf("  %s\n", name)
		}
	}
}

func hasKept(s change.Step) bool { return s.Kept != nil }

// printDirTable ignores the width of the terminal, because the operator must see each path in full to approve it.
func printDirTable(o *ui.Output, all removal) {
	for _, line := range ui.TableLines(dirRows(all), 0, false) {
		o.Printf("%s\n", line)
	}
}

// dirRows returns a row for each directory, sorted by size. A path that exists on several hosts is listed once.
func dirRows(all removal) (rows [][]ui.Cell) {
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

		row := []ui.Cell{ui.Text("", 0, "  - "+path)}
		if all.bytes > 0 { // the sizes are unknown on a host that ebb could not inspect
			row = append(row, ui.Number("", 0, humanize.FormatBytes(d.bytes)))
		}

		rows = append(rows, append(row, ui.Text("", 0, where).Optional()))
	}

	return rows
}

// printLaterDeletions prints everything that the follow-up of a plan will remove.
func printLaterDeletions(o *ui.Output, view *change.View) {
	printHostChanges(o, view, view.LaterCondition+", ebb", view.LaterSteps)

	if view.LaterTargets != "" {
		o.Hang("", view.LaterTargets)
	}
}

// printDeletions prints everything that a prune will do. A kind of step that it does not summarize gets its own line.
func printDeletions(o *ui.Output, plan *change.Plan, pending []change.Step) {
	printHostChanges(o, &plan.View, "ebb", pending)
	printProofs(o, plan)

	var records []string

	for _, s := range pending {
		switch s.Kind {
		case change.StepRemoveFromTopology:
			records = append(records, humanize.CountWithNoun(len(s.Nodes), "node")+" from "+
				change.TopologyName(plan.Topology)+" (a backup is kept)")

		case change.StepDisableUnit:
			o.Hang("", "ebb will stop and disable "+s.Object+".")

		case change.StepRemoveTombstone, change.StepStopEviction, change.StepRemoveTargets, change.StepRemoveStaleTargets:
			records = append(records, s.Object)

		case change.StepDeleteDir, change.StepRename, change.StepStopUnit, change.StepRemoveUnitFile: // printed above
		case change.StepVerifyStopped, change.StepCleaned: // they verify and record the steps above

		default:
			o.Hang("", "ebb will "+s.Text+".")
		}
	}

	if records != nil {
		o.Hang("", "ebb will remove:")
	}

	for _, record := range records {
		o.Hang("  - ", record)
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
