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
	"ebb/internal/placement"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

// planned names one store in full, and several by their ids.
func planned(stores []change.Store) string {
	if len(stores) == 1 {
		s := &stores[0]
		name := fmt.Sprintf("store %d (%s, %s", s.ID, s.Address, s.Engine.Name())
		if s.Zone != "" {
			name += ", zone " + s.Zone
		}

		return ui.Clean(name + ")")
	}

	return fmt.Sprintf("%d stores (%s)", len(stores), cluster.IDList(change.IDsOf(stores)))
}

// refused prints first what stands in the way. head names the stores, so the reason does
// not repeat the name of the only one.
func (p *printer) refused(
	head string, stores []change.Store, result finding.Result, findings []finding.Finding, verbose bool,
) {
	first := slices.IndexFunc(findings, func(f finding.Finding) bool { return f.Result == result && !f.Accepted })
	reason := findings[first].Summary

	if len(stores) == 1 {
		name := cluster.StoreName(stores[0].ID, stores[0].Address)
		if rest, ok := strings.CutPrefix(reason, name+" "); ok {
			reason = "the store " + rest
		}

		reason = strings.TrimPrefix(reason, name+": ")
	}

	p.hang("", p.o.Paint(ui.Red, ui.Clean(head+": "+reason)))

	for i := range findings {
		if f := &findings[i]; (f.Result == finding.Problem || f.Result == finding.Unknown) && !f.Accepted {
			p.cause(f, i == first)

			if f.Risk != "" {
				p.hang("    or    ", "continue anyway with --accept-risk="+f.Risk)
			}
		}
	}

	p.lesser(findings, verbose)

	if !p.late {
		p.printf("\nNothing was changed.\n")
	}
}

// verdict is one line for all checks that passed, and the warnings.
func (p *printer) verdict(findings []finding.Finding, verbose bool) {
	warnings, passed := 0, 0
	for i := range findings {
		switch {
		case findings[i].Result == finding.Warning || findings[i].Accepted:
			warnings++
		case findings[i].Result == finding.OK:
			passed++
		}
	}

	switch {
	case warnings > 0:
		p.hang("",
			p.o.Paint(ui.Yellow,
				fmt.Sprintf("Possible, with %s; %s passed.", ui.Counted(warnings, "warning"),
					ui.Counted(passed, "check"))))
	default:
		text := fmt.Sprintf("Safe: %s passed", ui.Counted(passed, "check"))
		if !verbose {
			text += " (-v lists them)"
		}

		p.hang("", p.o.Paint(ui.Green, text+"."))
	}

	p.lesser(findings, verbose)
	p.printf("\n")
}

// lesser prints the warnings, and on demand what passed.
func (p *printer) lesser(findings []finding.Finding, verbose bool) {
	for i := range findings {
		f := findings[i]
		if f.Accepted {
			f.Summary, f.Evidence, f.Next = f.Summary+" (risk accepted)", nil, ""
		}

		if f.Accepted || f.Result == finding.Warning {
			p.cause(&f, false)
		}
	}

	if !verbose {
		return
	}

	p.title("Passed")

	for i := range findings {
		if f := &findings[i]; f.Result == finding.OK {
			p.hang(fmt.Sprintf("  %-22s ", f.Name), ui.Clean(f.Summary))
		}
	}
}

// facts are what a person decides by.
func (p *printer) facts(stores []change.Store, o *placement.Outlook, e *placement.Estimate, view change.View) {
	if o == nil {
		return
	}

	p.fact("Data", fmt.Sprintf("%s, %s", ui.Counted(o.Regions, "Region"), cluster.FormatMiB(o.MiB)))
	p.fact("Duration", duration(o, e, view.Speed != "")...)

	if view.Speed != "" {
		p.fact("Speed", view.Speed)
	}

	p.fact("Afterwards", afterwards(stores, o)...)
}

// fact prints each sentence on a line of its own, the first behind a label.
func (p *printer) fact(label string, sentences ...string) {
	for _, text := range sentences {
		p.hang(fmt.Sprintf("  %-12s", label), ui.Clean(text))
		label = ""
	}
}

// undo says how and until when a scale-in can be cancelled.
func (p *printer) undo(stores []change.Store, flags string) {
	p.fact("Undo",
		fmt.Sprintf("until the %s Tombstone:", cluster.Word(len(stores), "store is", "stores are")),
		fmt.Sprintf("ebb cancel-offline %s -N %s", flags, idsOf(stores)))
}

// zones prints how full the zones of the stores' engines are, now and afterwards.
func (p *printer) zones(stores []change.Store, o *placement.Outlook) {
	if o == nil {
		return
	}

	zones := slices.DeleteFunc(slices.Clone(o.Zones), func(z placement.Zone) bool {
		return !hasEngine(stores, z.Engine)
	})

	lines := ZoneLines(zones, true, max(p.o.Width()-2, 0))
	for i := range lines {
		lines[i] = "  " + lines[i]
	}

	p.paragraph(lines)
}

func hasEngine(stores []change.Store, engine cluster.Engine) bool {
	return slices.ContainsFunc(stores, func(s change.Store) bool { return s.Engine == engine })
}

// duration says how long a scale-in takes, and why.
func duration(o *placement.Outlook, e *placement.Estimate, tuned bool) []string {
	text := unlimited
	switch stay := o.Stay(0); {
	case o.Regions == 0:
		text = "no Region has to move"
	case stay >= o.Regions:
		text = "never ends: no Region can leave until the cause above is gone"
	case stay > 0:
		text = fmt.Sprintf("never ends: %d of %s stay until the cause above is gone", stay,
			ui.Counted(o.Regions, "Region"))
	case o.Untimed != "":
		text = "not known: " + o.Untimed
	case e != nil:
		return speeds(e, tune.AtBest(e.Left, o.AtBest), tuned)
	}

	return []string{text}
}

// idsOf is the value of -N for stores.
func idsOf(stores []change.Store) string {
	return cluster.Join(change.IDsOf(stores), ",")
}

// afterwards says what one more failure would do then. What is worse than today is left to the
// warnings.
func afterwards(stores []change.Store, o *placement.Outlook) (sentences []string) {
	if o.Regions == 0 {
		return nil
	}

	if hasEngine(stores, cluster.TiKV) {
		sentences = exposure(o.Exposed)
	}

	switch now, after := o.TiFlash(); {
	case now == 1 && after == 1:
		sentences = append(sentences, "queries on TiFlash stop if its only store fails, as today")
	case after > 1 && hasEngine(stores, cluster.TiFlash):
		sentences = append(sentences,
			"only tables with 2 or more TiFlash replicas survive the loss of a TiFlash store, as today")
	}

	return sentences
}

// exposure speaks of the Regions that move. Others can depend on one host all the time.
func exposure(levels []placement.Exposure) (sentences []string) {
	if len(levels) == 0 {
		return []string{"if the only host fails, all Regions stop"}
	}

	var safe []string
	for i := range levels {
		switch e, n := &levels[i], levels[i].After.Count; {
		case n == 0:
			safe = append(safe, e.Of)
		case n <= e.Today.Count:
			sentences = append(sentences,
				fmt.Sprintf("if one %s fails, up to %d moved %s, as today", e.Of, n,
					cluster.Word(n, "Region stops", "Regions stop")))
		}
	}

	if len(safe) > 0 {
		sentences = slices.Insert(sentences, 0, "moved Regions survive the loss of any one "+strings.Join(safe, " or "))
	}

	return sentences
}

// whatChanges says what the confirmation starts.
func whatChanges(p *change.Plan) string {
	text := "PD moves the Regions to other stores; the process and its data stay."
	dead := func(s change.Store) bool {
		return s.StateName == cluster.StateDisconnected || s.StateName == cluster.StateDown
	}
	if p.View.Then != "" || slices.ContainsFunc(p.Stores, dead) {
		text = "PD moves the Regions to other stores."
	}

	if !slices.ContainsFunc(p.Steps, func(s change.Step) bool {
		return s.Kind == decommission.StepDeleteStore && !s.Done
	}) {
		text = "The scale-in is running already."
	}

	for i := range p.Steps {
		switch s := &p.Steps[i]; {
		case s.Done:
		case s.Kind == decommission.StepEvictLeader:
			text += fmt.Sprintf(" Leaders leave store %d first (evict-leader).", s.StoreID)
		case s.Kind == decommission.StepMarkOffline:
			text += " The topology marks " + ui.Counted(len(s.Nodes), "node") + " as offline."
		}
	}

	return ui.Clean(strings.TrimSpace(text + " " + p.View.Then))
}

// Loss prints what the loss of the stores at this moment would do.
func Loss(o *ui.Output, r *decommission.CheckReport) error {
	p := &printer{o: o}
	p.loss(r)
	return p.err
}

func (p *printer) loss(r *decommission.CheckReport) {
	head, style := "Cannot tell what the loss of %s does", ui.Red
	switch r.Loss.Answer {
	case cluster.Yes:
		head, style = "The cluster survives the loss of %s", ui.Green
	case cluster.No:
		head = "The cluster does not survive the loss of %s"
	}

	findings := slices.Clone(r.Loss.Findings)
	deciding := []finding.Result{finding.Unknown, finding.Problem}

	slices.SortStableFunc(findings, func(a, b finding.Finding) int {
		return cmp.Compare(slices.Index(deciding, b.Result), slices.Index(deciding, a.Result))
	})

	for i := range findings {
		f := &findings[i]

		if i == 0 {
			p.hang("", p.o.Paint(style, ui.Clean(fmt.Sprintf(head, planned(r.Stores))+": "+f.Summary)))
		} else {
			p.hang("  ", ui.Clean(f.Summary))
		}

		p.evidence("    ", f.Evidence)

		if f.Next != "" && f.Result != finding.OK {
			p.hang("    "+p.o.Paint(ui.Cyan, "do")+"  ", ui.Clean(f.Next))
		}
	}
}

// Check prints both answers about a set of stores.
func Check(o *ui.Output, r *decommission.CheckReport, view change.View) error {
	p := &printer{o: o, late: true} // check need not say that it changes nothing
	name := planned(r.Stores)
	switch r.Leave.Answer {
	case cluster.Yes:
		p.hang("", o.Paint(ui.Bold, "Can be scaled in: "+name))
		p.verdict(r.Leave.Findings, view.Verbose)
		p.facts(r.Stores, r.Leave.Outlook, r.Leave.Estimate, view)
		p.zones(r.Stores, r.Leave.Outlook)
	case cluster.No:
		p.refused("Cannot scale in "+name, r.Stores, finding.Problem, r.Leave.Findings, view.Verbose)
	default:
		p.refused("Cannot tell whether to scale in "+name, r.Stores, finding.Unknown, r.Leave.Findings, view.Verbose)
	}

	p.printf("\n")
	p.ifSwitchedOff(r)

	if r.Leave.Answer == cluster.Yes {
		p.hang("", fmt.Sprintf("Next (asks first): ebb scale-in %s -N %s", view.Cluster, idsOf(r.Stores)))
	}

	return p.err
}

// ifSwitchedOff says beside the answer about a scale-in what the loss of the stores would do.
func (p *printer) ifSwitchedOff(r *decommission.CheckReport) {
	these := cluster.Word(len(r.Stores), "this store", "these stores")
	switch l := r.Loss.Losses; {
	case r.Loss.Answer == cluster.No && l.Err == nil:
		text := fmt.Sprintf("Do not just switch %s off: %s would stop.", these, ui.Counted(l.Lost, "Region"))
		if r.Leave.Answer == cluster.Yes {
			text += " A scale-in moves the Regions first."
		}

		p.hang("", p.o.Paint(ui.Yellow, text))
	case r.Loss.Answer == cluster.Yes && l.LastTiFlash.Count == 0:
		p.hang("", fmt.Sprintf("If %s died now, all data would stay available.", these))

		if !cluster.ParseRelease(r.PDVersion).ReportsNetwork() {
			p.hang("", "This PD does not tell whether the stores reach each other; --lost checks that.")
		}
	default:
		p.loss(r)
	}
}

// unlimited is the duration of a scale-in that no store limit holds up.
const unlimited = "as long as disks and networks need; no store limit slows it down"

// speeds says how long a scale-in takes, also with --tune where that can be much less, and why.
func speeds(own *placement.Estimate, best time.Duration, tuned bool) []string {
	text := estimate(own.Left)
	if best > own.Left*3/4 || estimate(best) == text {
		return []string{text, own.Basis}
	}

	least := estimate(best)
	if strings.HasSuffix(text, " min") {
		least = strings.TrimSuffix(least, " min")
	}

	between := fmt.Sprintf("between %s and %s", least, text)
	if tuned {
		return []string{between, own.Basis}
	}

	return []string{text + "; with --tune " + between, own.Basis}
}

// estimate is cluster.FormatEstimate for places where it is plain that a time is not exact.
func estimate(d time.Duration) string {
	return strings.Replace(strings.TrimPrefix(cluster.FormatEstimate(d), "about "), "a minute", "1 min", 1)
}
