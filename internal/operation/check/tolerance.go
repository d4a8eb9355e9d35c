package check

import (
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// enforceTolerance turns the findings with [diagnose.RiskFaultTolerance] into refusals. They are only warnings for
// a removal of dead stores, and if no store starts to leave.
func (p *planner) enforceTolerance(findings []finding.Finding) {
	startsStore := slices.ContainsFunc(p.Targets, func(s *cluster.Store) bool { return s.State == cluster.Up })

	for i := range findings {
		f := &findings[i]
		if f.Risk != diagnose.RiskFaultTolerance {
			continue
		}

		if startsStore && !p.Request.RemovesDeadStores {
			f.Result = finding.Problem
		} else {
			f.Risk = ""
		}
	}
}

// checkTolerance warns if the failure of one host or zone would make more Regions unavailable after the
// scale-in than now.
func (p *planner) checkTolerance(report *diagnose.Report) []finding.Finding {
	forecast := report.Forecast

	if slices.ContainsFunc(report.Causes, func(c finding.Finding) bool { return c.Risk == diagnose.RiskFaultTolerance }) {
		return nil // reported by the low-space check
	}

	f := finding.Finding{
		Name:    faultToleranceName,
		Result:  finding.OK,
		Summary: "no Region will depend on fewer hosts or zones than now",
	}

	if forecast.Misplaced > 0 {
		f.Result, f.Risk = finding.Warning, diagnose.RiskFaultTolerance
		f.Summary = "stores will fill up, so PD will put two replicas of some Regions in one location"
		f.Remediation = advice.Text("free space on " + cluster.StoresText(forecast.LowSpaceStores))
	}

	mislabelled := slices.IndexFunc(report.Causes, func(c finding.Finding) bool {
		return c.Name == "shared-machine"
	})

	for _, e := range forecast.Exposed {
		// Report the increase only: some Regions may already depend on a single host or zone.
		more := e.After.Count - e.Now.Count
		if more <= 0 {
			continue
		}

		f.Result, f.Risk, f.Regions = finding.Warning, diagnose.RiskFaultTolerance, e.After.Examples
		f.Variant, f.Concerns = e.DomainKind, cluster.StoreIDs(p.Targets)
		f.Summary = fmt.Sprintf("after the scale-in, losing one %s would make up to %d more %s unavailable", e.DomainKind, more,
			humanize.PluralWord(more, "Region", "Regions"))

		switch {
		case e.DomainKind != "host":
			p.adviseOnZones(&f, e.DomainKind)
		case mislabelled < 0:
			f.Remediation = advice.Text("add a store on another host")
		default:
			f.Help = report.Causes[mislabelled].Help
			f.Remediation = advice.Text("correct the labels first, so that PD can isolate the replicas")
		}
	}

	if !slices.ContainsFunc(p.Targets, func(s *cluster.Store) bool { return s.Engine() == cluster.TiFlash }) {
		return []finding.Finding{f}
	}

	return append([]finding.Finding{f}, p.checkTiFlashTolerance(forecast)...)
}

// checkTiFlashTolerance warns if all TiFlash replicas would end up on one store or one machine.
func (p *planner) checkTiFlashTolerance(forecast *placement.Forecast) []finding.Finding {
	all := cluster.FilterStores(p.Snap.Stores, func(s *cluster.Store) bool {
		return s.Engine() == cluster.TiFlash && !s.Gone() && !p.Snap.Has(s, cluster.Silent)
	})

	staying := lists.Where(all, func(s *cluster.Store) bool { return s.State == cluster.Up && !p.IsTarget[s.ID] })
	machine := cluster.MachineOfAll(staying)

	f := finding.Finding{Name: faultToleranceName, Result: finding.Warning, Remediation: advice.Text("add a TiFlash store")}

	f.Concerns = cluster.StoreIDs(lists.Where(all, func(s *cluster.Store) bool { return s.State == cluster.Up }))

	switch now, after := forecast.TiFlash(); {
	case now > 1 && after == 1:
		f.Variant = "one-tiflash-store"
		f.Summary = "only one TiFlash store will remain: losing it would make TiFlash unavailable"
	case after > 1 && machine != "" && cluster.MachineOfAll(all) == "":
		f.Variant = "one-tiflash-machine"
		f.Summary = "all remaining TiFlash stores will be on " + machine + ": losing it would make TiFlash unavailable"
	default:
		return nil
	}

	return []finding.Finding{f}
}

// adviseOnZones explains in f why Regions cannot stay in their zone: the remaining stores there are full
// or dead, or there are none. label is the location label of the zone.
func (p *planner) adviseOnZones(f *finding.Finding, label string) {
	f.Remediation = advice.Text("add a store in another " + label)

	// The leaving stores whose zones cannot take their Regions, and the stores that remain there.
	var stranded []cluster.StoreID

	for _, leaving := range p.Targets {
		zone := leaving.Label(label)
		rest := cluster.FilterStores(p.Snap.Stores, func(s *cluster.Store) bool {
			return s.State == cluster.Up && !p.IsTarget[s.ID] && s.Engine() == leaving.Engine() &&
				s.Label(label) == zone
		})

		takes := func(s *cluster.Store) bool {
			return !p.Snap.Has(s, cluster.Silent) && !p.Snap.Has(s, cluster.Full)
		}
		if zone == "" || slices.ContainsFunc(rest, takes) {
			continue
		}

		isFirst := stranded == nil
		stranded = append(append(stranded, leaving.ID), cluster.StoreIDs(rest)...)
		f.Variant, f.Concerns = label+"-without-target", stranded

		add := advice.New("add a %s store with %s=%s", leaving.Engine().Name(), label, zone)
		switch {
		case !isFirst: // the summary names one zone
		case len(rest) == 0:
			f.Remediation = add
		case p.Snap.Has(rest[0], cluster.Full):
			f.Summary += fmt.Sprintf(": the disk of store %d in %s %s is %s full", rest[0].ID, label, zone,
				humanize.Percent(rest[0].DiskUsed(0)))
			f.Remediation = advice.OneOf(advice.Text("free space on "+rest[0].String()), add)
		default:
			f.Summary += fmt.Sprintf(": store %d in %s %s is dead", rest[0].ID, label, zone)
			f.Remediation = advice.OneOf(advice.Text("start "+rest[0].String()), add)
		}
	}
}

// faultToleranceName is the name of the findings of checkTolerance.
const faultToleranceName = "fault-tolerance"
