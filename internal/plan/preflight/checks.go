package preflight

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/machine"
	"ebb/pdclient/cluster"
)

// Unreadable returns the inconclusive result of a check whose snapshot field could not be read. what
// describes the field to the user.
func (p *Builder) Unreadable(check string, field cluster.Field, what string) finding.Finding {
	return finding.Finding{
		Name:        check,
		Variant:     finding.VariantUnread,
		Result:      finding.Inconclusive,
		Summary:     "could not read " + what,
		Evidence:    []string{fmt.Sprint(p.Snap.Unread[field])},
		Remediation: advice.Text("run the command again when PD responds"),
	}
}

// CheckPD checks that PD has a quorum of healthy members and a leader. Otherwise a change can be lost, and
// PD schedules nothing.
func (p *Builder) CheckPD() finding.Finding {
	f := finding.Finding{Name: "pd", Result: finding.Problem}

	switch {
	case p.Snap.Members == nil:
		return p.Unreadable(f.Name, cluster.FieldMembers, "the PD members")
	case !HasPDLeader(p.Snap):
		f.Summary, f.Remediation = "PD has no leader", advice.Text("wait for an election, and check the PD members that are down")
		return f
	case p.Snap.Unread[cluster.FieldHealth] != nil:
		return p.Unreadable(f.Name, cluster.FieldHealth, "the health of the PD members")
	}

	var unhealthy []string

	for _, m := range p.Snap.Health {
		if !m.Healthy {
			f.Evidence = append(f.Evidence, "not healthy: "+m.Name)
			unhealthy = append(unhealthy, m.Name)
		}
	}

	total := len(p.Snap.Health)
	healthy := total - len(f.Evidence)
	f.Summary = fmt.Sprintf("%d of %d PD members respond, leader %s",
		healthy, total, p.Snap.Members.Leader.Name)

	switch {
	case healthy < cluster.Majority(total):
		f.Remediation = advice.Text("start the PD members first")
	case healthy < total:
		slices.Sort(unhealthy)
		f.Result, f.Variant = finding.Warning, "unhealthy:"+strings.Join(unhealthy, ",")
	default:
		f.Result = finding.OK
	}

	return f
}

// RiskLastComputeNode is the risk that no TiFlash compute node remains.
const RiskLastComputeNode = "last-compute-node"

// CheckComputeNodes returns a refusal if the targets include a TiFlash compute node and no live one
// remains. A compute node has no Regions, so it is Tombstone within seconds, too soon to cancel.
func (p *Builder) CheckComputeNodes() (list []finding.Finding) {
	c := machine.Cluster{Components: machine.ComputeNodes(p.Snap, func(id cluster.StoreID) bool { return p.IsTarget[id] })}

	for _, f := range c.CheckLoss() {
		if f.Result != finding.Warning {
			f.Result, f.Risk, f.Evidence = finding.Problem, RiskLastComputeNode, nil
			f.Remediation = advice.Text("add or start another TiFlash compute node first")
			list = append(list, f)
		}
	}

	return list
}

// WarnOfComputeNodes is like [Builder.CheckComputeNodes], but returns a warning. It is for stores that
// fail or are fenced.
func (p *Builder) WarnOfComputeNodes() []finding.Finding {
	list := p.CheckComputeNodes()
	for i := range list {
		list[i].Result, list[i].Risk = finding.Warning, ""
	}

	return list
}

// HasPDLeader reports whether the snapshot shows a PD leader.
func HasPDLeader(snap *cluster.Snapshot) bool {
	return snap.Members != nil && (snap.Members.Leader.Name != "" || snap.Members.Leader.ID != 0)
}

// AcceptRisks marks the findings whose risk is listed in risks as accepted. It returns a note for each
// listed risk that no finding has.
func AcceptRisks(findings []finding.Finding, risks []string) (unused []finding.Finding) {
	for _, risk := range risks {
		used := false
		for i := range findings {
			if risk != "" && findings[i].Risk == risk { // a finding without a risk cannot be overridden
				findings[i].Accepted, used = true, true
			}
		}

		if !used {
			unused = append(unused, finding.Finding{
				Name:    "accept-risk",
				Result:  finding.Note,
				Summary: fmt.Sprintf("--accept-risk=%s is not needed: no check reports that risk", risk),
			})
		}
	}

	return unused
}

// ClockSlack is added to waits that are measured on the clock of PD, which reports whole seconds.
const ClockSlack = 2 * time.Second
