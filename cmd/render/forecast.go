package render

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// printScaleIn prints the forecast of a scale-in and the actions that confirming it will start.
func printScaleIn(o *ui.Output, plan *change.Plan, pending []change.Step) {
	are := humanize.PluralWord(len(plan.Stores), "store is", "stores are")

	printForecast(o, plan.Stores, plan.Forecast, plan.Findings, plan.View,
		advice.Text("until the "+are+" Tombstone:"),
		advice.CancelOffline.On(plan.View.ClusterArgs, plan.StoreIDs()...).Advice())

	var text string
	if slices.ContainsFunc(pending, isOfflineStep) {
		text = describePeerChanges(plan.Forecast)
	}

	for _, s := range pending {
		switch s.Kind {
		case change.StepEvictLeader:
			text += fmt.Sprintf(" Leaders will leave store %d first (evict-leader).", s.StoreID)

		case change.StepMarkOffline:
			text += " ebb will mark " + humanize.CountWithNoun(len(s.Nodes), "node") + " as offline in the topology."

		case change.StepSetOffline: // the first sentence describes it

		default:
			text += " ebb will " + s.Text + "."
		}
	}

	if !plan.HasLaterChanges {
		text += " Nothing will be stopped or deleted."
	}

	if text = strings.TrimSpace(text + " " + plan.View.FollowUp); text != "" {
		o.Blank()
		o.Hang("", text)
	}

	if len(plan.View.LaterSteps) > 0 {
		o.Blank()
	}

	printLaterDeletions(o, &plan.View)
}

// describePeerChanges returns what PD will do with the peers of the leaving stores. The forecast can be nil.
func describePeerChanges(ahead *placement.Forecast) string {
	if ahead == nil || ahead.DroppedPeers == 0 {
		return "PD will migrate the Regions to other stores."
	}

	text := "PD will drop " + humanize.CountWithNoun(ahead.DroppedPeers, "peer") + " that no placement rule needs"
	if !ahead.DropsAllPeers {
		text += ", and migrate the rest to other stores"
	}

	return text + "."
}

// printForceRemove prints the duration of the repair, and the steps.
func printForceRemove(o *ui.Output, view *change.View, pending []change.Step) {
	duration := describeRepair(view)
	printFact(o, "Duration", duration...)

	if !view.Speed.IsZero() {
		printFact(o, "Speed", view.Speed)
	}

	if duration != nil || !view.Speed.IsZero() {
		o.Blank()
	}

	printSteps(o, pending)
}

// printFact prints one sentence per line, with a label before the first.
func printFact[S string | advice.Advice](o *ui.Output, label string, sentences ...S) {
	for _, text := range sentences {
		o.Hangf(fmt.Sprintf("  %-12s", label), "%v", text)
		label = ""
	}
}

// printForecast prints the forecast of a scale-in: data size, duration, fault tolerance and the usage of
// each zone.
func printForecast(
	o *ui.Output,
	stores []change.PlannedStore,
	ahead *placement.Forecast,
	findings []finding.Finding,
	view change.View,
	undo ...advice.Advice,
) {
	if ahead == nil {
		ahead = new(placement.Forecast)
	} else {
		regions := humanize.CountWithNoun(ahead.Regions, "Region")

		printFact(o, "Data", regions+", "+humanize.FormatMiB(ahead.MiB))
		printFact(o, "Duration", omitReportedBasis(describeDuration(ahead, &view), ahead, findings)...)
	}

	if view.SequentialStores > 1 && ahead.MinDuration > 0 && ahead.CountBlocked(0) == 0 {
		printFact(o, "", fmt.Sprintf("one by one: up to %d times as long", view.SequentialStores))
	}

	if !view.Speed.IsZero() {
		printFact(o, "Speed", view.Speed)
	}

	printFact(o, "Pause", view.Pause...)
	printFact(o, "Targets", view.Targets...)

	if len(view.WithoutEbb) > 0 {
		printFact(o, "Process", "ebb must keep running; otherwise "+humanize.JoinAnd(view.WithoutEbb))
	}

	// The first plan of a scale-in has shown how the cluster will look.
	if view.HasStarted && !view.Verbose {
		printFact(o, "Undo", undo...)
		return
	}

	engines := make(map[cluster.Engine]bool)
	for _, s := range stores {
		engines[s.Engine] = true
	}

	if ahead.Regions > 0 {
		printFact(o, "Weights", describeWeights(ahead.Weights, engines)...)
		printFact(o, "Afterwards", describeFaultTolerance(ahead, engines)...)
	}

	printFact(o, "Undo", undo...)

	zones := lists.Where(ahead.Zones, func(z placement.Zone) bool {
		return engines[z.Engine]
	})

	if lines := zoneLines(zones, true, max(o.Width()-2, 0)); lines != nil {
		o.Printf("\n  %s\n", strings.Join(lines, "\n  "))
	}
}

// omitReportedBasis returns the sentences without the basis of the forecast, if the verdict has already printed
// that store limit as a finding.
func omitReportedBasis(sentences []advice.Advice, ahead *placement.Forecast, findings []finding.Finding) []advice.Advice {
	isReported := slices.ContainsFunc(findings, func(f finding.Finding) bool {
		return f.Name == diagnose.CauseAddPeerLimit && slices.Equal(f.Stores, ahead.LimitBottleneck.Stores)
	})

	estimate := placement.EstimateOf(ahead.MinDuration, ahead.LimitBottleneck)
	if !isReported || estimate == nil {
		return sentences
	}

	return lists.Without(sentences, advice.Text(estimate.Basis).Equal)
}

// describeWeights lists the stores of the engines whose weights are not the default.
func describeWeights(all []placement.StoreWeights, engines map[cluster.Engine]bool) (sentences []string) {
	const most = 4

	describe := func(w placement.StoreWeights) string {
		return fmt.Sprintf("Region weight %g, leader weight %g", w.Region, w.Leader)
	}

	all = lists.Where(all, func(w placement.StoreWeights) bool { return engines[w.Engine] })
	groups := lists.Groups(all, describe)

	for _, same := range groups[:min(len(groups), most)] {
		ids := lists.Map(same, func(w placement.StoreWeights) cluster.StoreID { return w.Store })
		sentences = append(sentences, cluster.StoresText(ids)+": "+describe(same[0]))
	}

	if more := len(groups) - most; more > 0 {
		sentences = append(sentences, fmt.Sprintf("and %d more (-o json)", more))
	}

	if slices.ContainsFunc(all, func(w placement.StoreWeights) bool { return w.Region != 1 }) {
		sentences = append(sentences, "PD balances Regions by weight, also after the scale-in")
	}

	return sentences
}

// describeDuration returns how long the repair or the scale-in takes.
func describeDuration(o *placement.Forecast, view *change.View) []advice.Advice {
	if sentences := describeRepair(view); sentences != nil {
		return sentences
	}

	return lists.Map(describeLeastDuration(o, view), advice.Text)
}

// describeLeastDuration returns the least time that the store limits allow for a scale-in, and its basis. It adds the
// time with --speed auto if that is much shorter.
func describeLeastDuration(o *placement.Forecast, view *change.View) []string {
	const until = " until the problem above is fixed"

	own := placement.EstimateOf(o.MinDuration, o.LimitBottleneck)

	switch stay := o.CountBlocked(0); {
	case o.Regions == 0:
		return []string{"no Regions to migrate"}

	case stay == o.Regions:
		return []string{"blocked: no Region can migrate" + until}

	case stay > 0:
		return []string{fmt.Sprintf("blocked: %d of %d Regions cannot migrate"+until, stay, o.Regions)}

	case o.UnknownTimeReason != "":
		return []string{"unknown: " + o.UnknownTimeReason}

	case own == nil:
		return []string{"depends on disks and network; no store limit slows it down"}
	}

	least := humanize.FormatMinimum(own.TimeLeft)
	best := tune.BestCaseDuration(own.TimeLeft, o.MaxSpeedDuration)
	isMuchShorter := best <= own.TimeLeft*3/4 && humanize.FormatMinimum(best) != least

	switch {
	case !view.Speed.IsZero():
		least += " at the current limit"
	case isMuchShorter:
		least += "; with " + view.FormatOption(advice.Speed("auto")) + " " + humanize.FormatMinimum(best)
	}

	return []string{least, own.Basis}
}

// describeRepair returns how long replicas stay missing, and how to shorten that. It returns nil without an estimate.
func describeRepair(view *change.View) []advice.Advice {
	repair := view.Repair
	if repair == nil || repair.Estimate == nil {
		return nil
	}

	sentences := []advice.Advice{
		advice.New("replicas will be missing for %s at the current limit", humanize.FormatMinimum(repair.Estimate.TimeLeft)),
		advice.Text(repair.Estimate.Basis),
	}

	if repair.UnknownTimeReason != "" {
		sentences = append(sentences, advice.Text("uncertain: "+repair.UnknownTimeReason))
	}

	switch {
	case !view.Speed.IsZero():
		return sentences
	case !repair.UntunableReason.IsZero():
		return append(sentences, advice.New("ebb cannot raise the speed: %v", repair.UntunableReason))
	}

	return append(sentences, advice.Text("to shorten the repair, use "+view.FormatOption(advice.Speed("auto"))))
}

// describeFaultTolerance describes the effect of one more failure on the moved Regions. It omits anything
// that gets worse, because the plan has a warning for that.
func describeFaultTolerance(o *placement.Forecast, engines map[cluster.Engine]bool) (sentences []string) {
	var safe []string

	for _, e := range o.Exposed {
		if n := e.After.Count; n == 0 {
			safe = append(safe, e.DomainKind)
		} else if n <= e.Now.Count {
			regions := humanize.PluralWord(n, "Region", "Regions")
			sentences = append(sentences,
				fmt.Sprintf("losing one %s would make up to %d migrated %s unavailable (unchanged)", e.DomainKind, n, regions))
		}
	}

	switch {
	case !engines[cluster.TiKV]:
		sentences = nil

	case len(o.Exposed) == 0:
		sentences = []string{"losing the only host would make all Regions unavailable"}

	case safe != nil && o.ExposureUnknown == 0:
		sentences = slices.Insert(sentences, 0,
			"migrated Regions will survive the loss of any one "+strings.Join(safe, " or "))
	}

	if now, after := o.TiFlash(); now == 1 && after == 1 {
		sentences = append(sentences, "losing the only TiFlash store would make TiFlash unavailable (unchanged)")
	} else if after > 1 && engines[cluster.TiFlash] {
		sentences = append(sentences,
			"only tables with 2 or more TiFlash replicas will survive the loss of a TiFlash store (unchanged)")
	}

	return sentences
}
