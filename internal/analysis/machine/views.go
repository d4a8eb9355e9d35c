package machine

import (
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// CheckLoss returns a finding for each need that has a component on the machines, and one for their other
// components. An unmet need is a Problem, also if its components on the machines are already down. A need that
// depends on a component that ebb cannot reach is Inconclusive. The rest are warnings.
func (c *Cluster) CheckLoss() (list []finding.Finding) {
	for _, s := range services {
		if err, isUnread := c.Unread[s.role]; isUnread {
			f := finding.Finding{Name: s.check, Summary: "could not read the state of the " + s.noun + "s", Evidence: []string{err}}
			f.Remediation = advice.Text("run the command again when PD responds")
			list = append(list, f)
		}
	}

	rest := lists.Where(c.Components, func(one Component) bool { return one.IsSelected && one.State != NotMember })

	for _, n := range c.affectedNeeds() {
		list = append(list, c.checkNeed(&n))
		rest = lists.Without(rest, func(one Component) bool { return one.Role == n.role })
	}

	if len(rest) > 0 {
		list = append(list, finding.Finding{
			Name: CheckServices, Result: finding.Warning, Summary: "other services would stop: " + describe(rest),
		})
	}

	return list
}

func (c *Cluster) checkNeed(n *need) finding.Finding {
	f := finding.Finding{Name: n.check, Summary: n.describeLoss()}

	for _, one := range n.selected {
		f.Evidence = append(f.Evidence, one.String()+" runs on this machine")

		if one.Store != 0 {
			f.Stores = append(f.Stores, one.Store)
		}
	}

	f.Evidence = append(f.Evidence, n.describeFailures()...)

	switch n.isMet() {
	case cluster.Yes:
		f.Result = finding.Warning
	case cluster.No:
		f.Result, f.Remediation = finding.Problem, c.adviseRepair(n)
	default:
		f.Remediation = advice.New("run this check from a host that can reach the other %ss, or %v", n.noun, c.adviseRepair(n))
	}

	return f
}

// describeLoss returns what happens to a need without the machines.
func (n *need) describeLoss() string {
	counts := fmt.Sprintf("%d of %d members would remain, and PD needs %d", n.up, n.total(), n.minimum)

	switch isMet := n.isMet(); {
	case n.role == PD && isMet == cluster.Yes:
		return "PD would keep its quorum: " + counts
	case n.role == PD && isMet == cluster.No:
		return "PD would lose its quorum: " + counts
	case n.role == PD:
		return "could not check that PD would keep its quorum"
	case isMet == cluster.Yes:
		return humanize.CountWithNoun(n.up, n.noun) + " would remain"
	case n.role == TiFlashCompute: // PD reports their state, so ebb does not connect to them
		return "no live TiFlash compute node would remain, so queries on TiFlash would fail"
	case isMet == cluster.No:
		return "no " + n.noun + " would remain, and without one " + n.effect
	}

	return "ebb could not connect to a " + n.noun + " on another machine"
}

// describeFailures returns a sentence for each component on another machine that is not Up.
func (n *need) describeFailures() []string {
	return lists.Map(lists.Where(n.others, func(one Component) bool { return one.State != Up }), Component.describeState)
}

// adviseRepair returns how to meet a need without the machines.
func (c *Cluster) adviseRepair(n *need) advice.Advice {
	if slices.ContainsFunc(n.others, func(one Component) bool { return one.State == Unwritable || one.State == WriteTimeout }) {
		return advice.Text("check the disks of the PD members that completed no test write")
	}

	return advice.Tiup(c.ClusterArgs, c.adviseStartOrScaleOut(n))
}

// adviseStartOrScaleOut returns the tiup command that starts or adds the components for a need.
func (c *Cluster) adviseStartOrScaleOut(n *need) advice.Advice {
	startable := lists.Where(n.others, func(one Component) bool { return one.State != Up && !one.IsDestroyed })
	nodes := lists.Map(startable, func(one Component) string { return one.Node })

	switch {
	case n.total() == 0, len(nodes) > 0 && slices.Contains(nodes, ""): // only a topology names them
		role, _, _ := strings.Cut(string(n.role), "-")
		return advice.New("start the %ss: %v", n.noun, tiupCommand("start", c.Name, "-R", role))
	case len(nodes) > 0 && n.up+len(nodes) >= n.minimum:
		return advice.New("start %s: %v", describe(startable), tiupCommand("start", c.Name, "-N", strings.Join(nodes, ",")))
	}

	return advice.Text("add a " + n.noun + " on another machine with tiup cluster scale-out")
}

// PowerOffObstacles returns the reasons not to power off the named machine, which does not respond to ebb. Only
// components that are known to run are obstacles. A running PD member always is one, as a running store is: it
// votes, and it shows that the machine is alive.
func (c *Cluster) PowerOffObstacles(host string) (obstacles []string) {
	for _, n := range c.affectedNeeds() {
		running := lists.Where(n.selected, Component.isRunning)

		if len(running) > 0 && n.isMet() != cluster.Yes {
			obstacles = append(obstacles, "without "+describe(running)+" on "+host+", "+n.describeLoss())
		}

		if n.role == PD {
			for _, one := range running {
				obstacles = append(obstacles, "PD "+one.Member+" is also on "+host)
			}
		}
	}

	return obstacles
}

// NoteNeeds returns a note for each need that is unmet without the named machines. It is for a plan that removes
// their stores, which stops no other component.
func (c *Cluster) NoteNeeds(hosts string) (notes []finding.Finding) {
	for _, n := range c.affectedNeeds() {
		if n.isMet() == cluster.No && n.role != TiFlashCompute { // a compute node leaves with the stores
			notes = append(notes, finding.Finding{
				Name: n.check, Result: finding.Note,
				Summary: fmt.Sprintf("the cluster still needs %s for %s; if it stopped, %s", hosts, describe(n.selected), n.describeLoss()),
			})
		}
	}

	return notes
}

// RemovalRisks returns the risks of removing the selected components with tiup cluster scale-in, each with its
// remedy. tiup checks neither PD's quorum nor whether a server of a role remains (pkg/cluster/operation/scale_in.go,
// tiup 1.16). isDead is set if the machines are considered dead.
func (c *Cluster) RemovalRisks(isDead bool) (risks []advice.Advice) {
	for _, n := range c.affectedNeeds() {
		switch left := len(n.others); {
		case n.role == TiFlashCompute:
		case n.isMet() != cluster.Yes:
			risks = append(risks, advice.New("%s; first %v", n.describeLoss(), c.adviseRepair(&n)))
		case n.role == PD && n.up <= cluster.Majority(left):
			risks = append(risks, advice.New("PD will have no spare member: one more failure would cost it its quorum "+
				"(%d of %d members work); add a PD member with tiup cluster scale-out", n.up, left))
		}
	}

	for _, one := range c.Components {
		switch {
		case !one.IsSelected || one.Role == TiFlashCompute:
		case isDead && one.isRunning():
			risks = append(risks, advice.Text(one.String()+" still runs; make sure that its machine is gone before you use --force"))
		case !isDead && one.Role == "prometheus":
			risks = append(risks, advice.Text("tiup deletes the history of "+one.String()+"; to keep it, copy its data directory first"))
		}
	}

	return risks
}

// An Outage is a need that is unmet now.
type Outage struct {
	Role Role
	// Summary is one sentence without a final period, and Evidence has one for each component.
	Summary  string
	Evidence []string
	// Next starts the components, or adds one.
	Next advice.Advice
}

// Outages returns the needs whose components are known to be down, in a cluster in which nothing is selected.
// It leaves out PD's quorum, without which there is no snapshot; package pdhealth explains that.
func (c *Cluster) Outages() (list []Outage) {
	for _, n := range c.needs() {
		if _, isUnread := c.Unread[n.role]; isUnread || n.role == PD || n.isMet() != cluster.No {
			continue
		}

		o := Outage{Role: n.role, Evidence: n.describeFailures(), Next: c.adviseRepair(&n)}
		o.Summary = "no " + n.noun + " is running, so " + n.effect

		if n.role == TSO || n.role == Scheduling {
			o.Evidence = append(o.Evidence, "PD runs with microservices, lists no "+n.noun+", and has no fallback")
		}

		list = append(list, o)
	}

	return list
}

// IsProvided reports whether the cluster needs a role, and enough of its components are known to work.
func (c *Cluster) IsProvided(role Role) bool {
	return slices.ContainsFunc(c.needs(), func(n need) bool { return n.role == role && n.isMet() == cluster.Yes })
}
