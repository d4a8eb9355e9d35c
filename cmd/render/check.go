package render

import (
	"cmp"
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/failure"
	"ebb/internal/operation/check"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Check prints whether a set of stores can be scaled in, and whether the cluster survives their loss.
func Check(o *ui.Output, r *check.Assessment, view change.View) {
	name := formatPlannedStores(r.Stores)
	possible := r.ScaleIn.Safe == cluster.Yes

	Replicas(o, r.Replicas)

	title := "Can be scaled in: " + name
	if printVerdict(o, title, "scale in "+name, r.Stores, r.ScaleIn.Findings, view) {
		printForecast(o, r.Stores, r.ScaleIn.Forecast, r.ScaleIn.Findings, view)
	}

	o.Blank()

	these := humanize.PluralWord(len(r.Stores), "this store", "these stores")

	switch l := r.Loss.Losses; {
	case r.Loss.Safe == cluster.No && l.Err == nil && l.Lost > 0 && !r.Loss.HasFailed:
		regions := humanize.CountWithNoun(l.Lost, "Region")

		warning := "Do not shut down " + these + ": " + regions + " would become unavailable."
		if possible {
			warning += " A scale-in migrates the Regions first."
		}

		o.Line(ui.Yellow, warning)

	case r.Loss.Safe == cluster.Yes && l.LastTiFlash.Count == 0 && !r.Loss.StopsServices():
		if r.Loss.HasFailed {
			o.Hang("", capitalize(these)+humanize.Inflect(len(r.Stores), " {has|have} already failed; {its|their} Regions are available without {it|them}."))
		} else {
			o.Hang("", "If "+these+" failed now, all data would stay available.")
		}

		if !cluster.ParseRelease(r.PDVersion).ReportsNetwork() {
			o.Hang("", "This PD version does not report connectivity between stores. To check it, use --lost.")
		}

	case r.Loss.HasFailed:
		o.Hang("", capitalize(these)+humanize.Inflect(len(r.Stores), " {has|have} already failed."))
		Loss(o, r)

	default:
		Loss(o, r)
	}

	printCancellations(o, r.Cancellations)

	printRebuilds(o, r.Rebuilds)

	if possible && len(r.Rebuilds) == 0 {
		printNext(o, r.Stores, r.Cancellations, r.TopologyErr, view)
	}
}

// printNext prints the command that scales in the stores, or why it could not edit the topology. If the user has
// chosen no stores, it prints the command that checks a choice.
func printNext(o *ui.Output, stores []change.PlannedStore, cancellations job.Protections, topologyErr error, view change.View) {
	if topologyErr != nil {
		o.Line(ui.Yellow, "A scale-in cannot edit the topology yet: "+topologyErr.Error())

		for _, hint := range failure.Hints(topologyErr) {
			o.Hangf("    "+o.Paint(ui.Cyan, "do")+"  ", "%v", hint)
		}

		return
	}

	if len(stores) == 0 {
		o.Hangf("", "To check the stores that you choose: %v", advice.Check.On(view.ClusterArgs).WithNodes("STORE"))
		return
	}

	command := advice.ScaleIn.On(view.ClusterArgs, change.IDsOf(stores)...).With(advice.Override(cancellations.IDs()...))
	if view.ClusterArgs.IsKube {
		o.Hangf("", "Next: reduce the replicas to remove the last pod; or, to replace the store of a pod that stays: %v", command)
		return
	}

	o.Hangf("", "Next (asks for confirmation): %v", command)
}

// printCancellations prints who has cancelled an earlier scale-in, and why.
func printCancellations(o *ui.Output, cancellations job.Protections) {
	for _, c := range cancellations {
		o.Line(ui.Yellow, fmt.Sprintf("Store %d is protected from a scale-in: %v.", c.Store.ID, c))
	}
}

// Loss prints the consequences of losing the stores now.
func Loss(o *ui.Output, r *check.Assessment) {
	head, style := "Cannot tell whether the cluster would survive the loss of %s", ui.Red

	switch r.Loss.Safe {
	case cluster.Yes:
		head, style = "The cluster would survive the loss of %s", ui.Green

	case cluster.No:
		head = "The cluster would not survive the loss of %s"
	}

	lost := formatPlannedStores(r.Stores)
	if hosts := humanize.AbbreviateList(r.Loss.Hosts); len(r.Stores) == 0 {
		lost = hosts
	} else if r.Loss.StopsServices() && hosts != "" {
		lost = hosts + " with " + lost
	}

	findings := slices.SortedStableFunc(slices.Values(r.Loss.Findings), finding.WorstFirst)

	for i, f := range findings {
		if i == 0 {
			o.Line(style, fmt.Sprintf(head, lost)+": "+f.Summary)
		} else {
			o.Hang("  ", f.Summary)
		}

		printEvidence(o, "    ", f.Evidence)

		if !f.Remediation.IsZero() && f.Result != finding.OK {
			o.HangList("    "+o.Paint(ui.Cyan, "do")+"  ", f.Remediation)
		}
	}
}

// Choice prints the best sets of up to size stores to scale in, and a ranked table of stores. The table is
// cut after a few rows unless view.Verbose is set.
func Choice(o *ui.Output, c *check.Choice, size int, view change.View) {
	also := printBest(o, c, size)

	if len(c.Stores) < c.Up {
		o.Paragraph(zoneLines(c.Zones, false, o.Width()))
	}

	shown := c.Stores
	if !view.Verbose {
		shown = shown[:min(len(shown), check.FewStores)]
	}

	o.Blank()
	o.Table(lists.Map(shown, candidateRow))

	if rest := c.Up - len(shown); rest > 0 {
		o.Printf("and %s (use -v to check and show all)\n", humanize.CountWithNoun(rest, "more store"))
	}

	objection := func(s check.RatedStore) string {
		return trimStoreName(s.WorstFinding, &s.PlannedStore)
	}

	for _, stores := range lists.Groups(shown, objection) {
		ids := lists.Map(stores, func(s check.RatedStore) cluster.StoreID { return s.ID })
		head := capitalize(cluster.StoresText(ids)) + ": "
		o.Hang(head, objection(stores[0]))
	}

	for _, f := range also {
		o.Hang("Also  ", f.Summary)
	}

	if len(also) > 0 {
		o.Hangf("      ", "Details: %v", advice.Check.On(view.ClusterArgs, also[0].Stores[0]))
	}

	if len(c.Best) > 0 {
		o.Blank()
		printCancellations(o, c.Cancellations)
		printNext(o, nil, nil, c.TopologyErr, view)
	}
}

// printBest prints the best set of each size, or the reason why no store can be scaled in. It returns the
// common findings that it did not print.
func printBest(o *ui.Output, c *check.Choice, size int) []finding.Finding {
	all := humanize.CountWithNoun(len(c.Stores), "store")

	if len(c.Best) == 0 {
		head := "None of the " + all + " can be scaled in now"
		if c.Stores[0].Safe == cluster.Inconclusive {
			head = "Cannot tell which store can be scaled in"
		}

		if finding.Verdict(c.Common) == finding.OK {
			o.Line(ui.Red, head+".")
			return c.Common
		}

		o.Line(ui.Red, head+": "+c.Common[0].Summary)
		printCause(o, &c.Common[0], true)

		return c.Common[1:]
	}

	possible := lists.Where(c.Stores, func(s check.RatedStore) bool {
		return s.Safe == cluster.Yes
	})

	if len(c.Stores) < c.Up {
		all = humanize.CountWithNoun(len(c.Stores), "checked store")
	}

	o.Line(ui.Bold, fmt.Sprintf("%d of %s can be scaled in individually.", len(possible), all))

	for i, best := range c.Best {
		outcome := "no Region has to move"
		if best.TargetLoad.Stores > 0 {
			outcome = fmt.Sprintf("the target stores would be %s full, with %s",
				formatDiskUsage(best.TargetLoad.Disk), humanize.CountWithNoun(best.TargetLoad.Regions, "Region"))
		}

		stores := cluster.StoresText(change.IDsOf(best.Stores))
		o.Hang("  ", fmt.Sprintf("To remove %s, choose %s: %s.", humanize.CountWithNoun(i+1, "store"), stores, outcome))

		if best.WorstFinding != "" && i > 0 {
			o.Hang("    warning: ", best.WorstFinding)
		}
	}

	if len(c.Best) < size {
		o.Hang("  ", fmt.Sprintf("ebb found no %d stores that can be scaled in together.", len(c.Best)+1))
	}

	return c.Common
}

// formatLoad formats the disk usage and Region count of the target stores after a scale-in.
func formatLoad(l placement.Load) string {
	return formatDiskUsage(l.Disk) + ", " + humanize.CountWithNoun(l.Regions, "Region")
}

// candidateRow defines the columns of ebb check.
func candidateRow(c check.RatedStore) []ui.Cell {
	var took, receivers string

	possible, style := "yes", ui.Green

	switch {
	case c.Safe == cluster.No:
		possible, style = "no", ui.Red

	case c.Safe == cluster.Inconclusive:
		possible, style = "inconclusive", ui.Yellow

	case c.WorstFinding != "":
		possible, style = "with warning", ui.Yellow
	}

	if c.Safe == cluster.Yes {
		if c.TargetLoad.Stores > 0 {
			receivers = formatLoad(c.TargetLoad)
		}

		if c.Regions == 0 {
			took = "immediate"
		} else if c.Estimate != nil {
			took = humanize.FormatRoundedDown(c.Estimate.TimeLeft)
		}
	}

	return []ui.Cell{
		ui.Text("ID", 1, cmp.Or(c.Node, c.Address)),
		ui.Number("Store", 0, c.ID.String()),
		ui.Text("Role", ui.Wide, string(c.Engine)),
		ui.Text("Zone", 0, c.Zone).Optional(),
		ui.Number("Regions", ui.Wide, humanize.Count(c.Regions)),
		ui.Number("Disk", 0, formatDiskUsage(c.DiskUsed)),
		ui.Text("Possible", 0, possible).WithStyle(style),
		ui.Text("Min. time", 0, took),
		ui.Text("Targets after", 0, receivers).Optional(),
	}
}
