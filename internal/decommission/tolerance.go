package decommission

import (
	"fmt"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

const checkTolerance = "fault-tolerance"

// tolerance warns where one more failure will do more harm than it would today.
func (c *checker) tolerance(report *diagnose.Report) []finding.Finding {
	o := report.Outlook
	if o == nil || o.Misplaced > 0 { // which low-space warns of
		return nil
	}

	f := finding.Finding{
		Name:    checkTolerance,
		Result:  finding.OK,
		Summary: "no Region will depend on fewer hosts or zones than today",
	}

	for i := range o.Exposed {
		e := &o.Exposed[i]
		if e.After.Count <= e.Today.Count {
			continue
		}

		f.Result, f.Regions, f.Summary = finding.Warning, e.After.Examples, fmt.Sprintf("afterwards, if one %s fails, up to %d more %s than today", e.Of, e.After.Count-e.Today.Count, cluster.Word(e.After.Count-e.Today.Count, "Region stops", "Regions stop"))

		if e.Of == "host" {
			adviseOnHosts(&f, report)
		} else {
			c.adviseOnZones(&f, e.Of)
		}
	}

	return append([]finding.Finding{f}, lastTiFlash(o)...)
}

func adviseOnHosts(f *finding.Finding, report *diagnose.Report) {
	f.Next = "add a store on another host"
	if at := slices.IndexFunc(report.Causes, func(c finding.Finding) bool { return c.Name == "one-machine" }); at >= 0 {
		f.ID, f.Doc = report.Causes[at].ID, report.Causes[at].Doc
		f.Next = "correct the labels first: PD then keeps the replicas apart"
	}
}

// adviseOnZones names why the Regions cannot stay in the zone of their store: the stores that
// remain there are full or dead, or there is none. label is the zone's location label.
func (c *checker) adviseOnZones(f *finding.Finding, label string) {
	f.Next = "add a store in another " + label
	for _, leaving := range c.targets {
		zone := leaving.Label(label)
		rest := cluster.StoresThat(c.snap.Stores, func(s *cluster.Store) bool {
			return s.State == cluster.Up && !c.leaving[s.ID] && s.Engine() == leaving.Engine() &&
				s.Label(label) == zone
		})

		takes := func(s *cluster.Store) bool { return !c.snap.Has(s, cluster.Silent) && !c.snap.Has(s, cluster.Full) }
		if zone == "" || slices.ContainsFunc(rest, takes) {
			continue
		}

		add := fmt.Sprintf("add a %s store with %s=%s", leaving.Engine().Name(), label, zone)
		switch {
		case len(rest) == 0:
			f.Next = add
		case c.snap.Has(rest[0], cluster.Full):
			f.Summary += fmt.Sprintf(": the disk of store %d in %s %s is %s full", rest[0].ID, label, zone,
				cluster.Percent(rest[0].DiskUsed(0)))
			f.Next = finding.Choose(1, "free space on "+rest[0].String(), add)
		default:
			f.Summary += fmt.Sprintf(": store %d in %s %s is dead", rest[0].ID, label, zone)
			f.Next = finding.Choose(1, "start "+rest[0].String(), add)
		}

		return
	}
}

// lastTiFlash warns where one of several TiFlash stores remains, and has replicas.
func lastTiFlash(o *placement.Outlook) []finding.Finding {
	if now, after := o.TiFlash(); now < 2 || after != 1 {
		return nil
	}

	return []finding.Finding{{
		Name:    checkTolerance,
		Result:  finding.Warning,
		Summary: "afterwards, one TiFlash store remains: if it fails, queries on TiFlash stop",
		Next:    "add a TiFlash store",
	}}
}
