package diagnose

import (
	"cmp"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// The risks of a scale-in that a person can take, as --accept-risk names them.
const (
	// RiskStuckRegions: regions stay on the stores, which then never become
	// Tombstone, until the cause is gone.
	RiskStuckRegions = "stuck-regions"
	// RiskLowSpace: what moves does not fit below low-space-ratio, so that PD stops
	// moving before the end.
	RiskLowSpace = "low-space"
)

// Before returns the findings as they count before a scale-in. It can be cancelled until a store
// is Tombstone, so only a gate that would keep Regions there refuses it, or limits at which those
// of a store that leaves already get nowhere. If such a gate could not be looked at, the answer is
// not known.
func (r *Report) Before() []finding.Finding {
	var list []finding.Finding
	for _, f := range r.Causes {
		g := causeOf(f.ID).gate
		closed := g.refuses || g.slows && f.Result == finding.Problem
		refuses := closed && (f.Blocked > 0 || f.Risk != "")
		switch {
		case f.Result == finding.Note:
			continue
		case f.Result != finding.Warning && refuses:
			f.Risk = cmp.Or(f.Risk, RiskStuckRegions)
		default:
			f.Result = finding.Warning
		}

		list = append(list, f)
	}

	for _, j := range r.Rules {
		listed := slices.ContainsFunc(list, func(f finding.Finding) bool { return f.ID == j.ID })
		if !listed && j.Result != finding.Unknown && j.Result != finding.NotApplicable {
			list = append(list, j.alone())
		}
	}

	return append(list, r.unseenGates(list)...)
}

// unseenGates says once what could not be read, at the first gate that needs it and has not
// refused already.
func (r *Report) unseenGates(found []finding.Finding) (list []finding.Finding) {
	said := map[string]bool{"": true}
	for _, c := range inOrder {
		at := slices.IndexFunc(r.Rules, func(j Judged) bool { return j.ID == c.ID && !said[j.unseen] })
		refused := slices.ContainsFunc(found, func(f finding.Finding) bool {
			return f.ID == c.ID && f.Risk == RiskStuckRegions
		})
		if at < 0 || refused || !c.gate.refuses && !c.gate.slows {
			continue
		}

		j := r.Rules[at]
		said[j.unseen] = true

		j.Result, j.Reason = finding.Unknown, j.unseen
		f := j.alone()
		f.Summary, f.Risk = "could not check that "+c.gate.open, RiskStuckRegions
		if c.gate.slows {
			f.Result, f.Next, f.Risk = finding.Warning, "", ""
		}

		list = append(list, f)
	}

	return list
}

// alone returns the finding for a cause that was ruled out, or could not be.
func (j *Judged) alone() finding.Finding {
	f := finding.Finding{ID: j.ID, Name: j.Name, Result: finding.OK, Summary: "ruled out: " + j.Title}
	if j.Result == finding.Unknown {
		f.Result, f.Summary, f.Evidence = finding.Unknown, "could not check "+j.Name, []string{j.Reason}
		f.Next = "run the command again when PD answers"
	}

	return f
}

// Check looks for some causes in a snapshot, for a change that needs no more. Conditions of
// stores only warn there.
func Check(snap *cluster.Snapshot, flags string, names ...string) (list []finding.Finding) {
	ev := newEvidence(snap, nil)
	ev.Cluster = flags
	for _, c := range inOrder {
		if !slices.Contains(names, c.Name) {
			continue
		}

		d := newInquiry(ev)
		if j := d.judge(&c); len(d.found) == 0 {
			list = append(list, j.alone())
		}

		for _, f := range d.found {
			if !c.gate.refuses {
				f.Result = min(f.Result, finding.Warning)
			}

			list = append(list, f.done())
		}
	}

	return list
}
