package decommission

import (
	"fmt"
	"slices"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
)

// checker holds a snapshot as the checks before a change need it.
type checker struct {
	snap    *cluster.Snapshot // read again before the first step
	now     time.Time
	leaving map[cluster.StoreID]bool
	// targets are the stores that the change is about and that PD knows.
	targets []*cluster.Store
	// cluster names the cluster on a command line, for advice.
	cluster string
}

func newChecker(snap *cluster.Snapshot, targets []Target) checker {
	c := checker{snap: snap, now: snap.ReadAt, leaving: make(map[cluster.StoreID]bool)}
	for _, t := range targets {
		c.leaving[t.StoreID] = true
		if s := snap.Store(t.StoreID); s != nil {
			c.targets = append(c.targets, s)
		}
	}

	return c
}

// leave is all that is checked before stores leave.
func (c *checker) leave(report *diagnose.Report) []finding.Finding {
	findings := []finding.Finding{c.pd()}
	for _, s := range c.targets {
		findings = append(findings, c.stateOf(s))
	}

	return slices.Concat(findings, report.Before(), c.tolerance(report))
}

// countRegions takes the numbers that were counted instead of those of PD's store list.
func countRegions(stores []change.Store, report *diagnose.Report) {
	for i := range stores {
		for _, s := range report.Stores {
			if s.ID == stores[i].ID {
				stores[i].Regions, stores[i].Leaders = s.Regions, s.Leaders
			}
		}
	}
}

// unread makes a finding of what could not be read.
func (c *checker) unread(check string, field cluster.Field, what string) finding.Finding {
	return finding.Finding{
		Name:     check,
		Result:   finding.Unknown,
		Summary:  "could not read " + what,
		Evidence: []string{fmt.Sprint(c.snap.Unread[field])},
		Next:     "run the command again when PD answers",
	}
}

// pd: a majority of the PD members answers and one of them leads. Without it a
// change may be lost, and nothing is scheduled.
func (c *checker) pd() finding.Finding {
	const name = "pd"
	switch {
	case c.snap.Members == nil:
		return c.unread(name, cluster.FieldMembers, "the PD members")
	case !hasLeader(c.snap):
		return finding.Finding{
			Name:    name,
			Result:  finding.Problem,
			Summary: "PD has no leader",
			Next:    "wait for an election; look at the PD members that are down",
		}
	case c.snap.Unread[cluster.FieldHealth] != nil:
		return c.unread(name, cluster.FieldHealth, "the health of the PD members")
	}

	total, healthy := len(c.snap.Health), 0

	var down []string
	for _, m := range c.snap.Health {
		if m.Healthy {
			healthy++
		} else {
			down = append(down, m.Name)
		}
	}

	f := finding.Finding{
		Name:    name,
		Result:  finding.OK,
		Summary: fmt.Sprintf("%d of %d PD members answer, leader %s", healthy, total, c.snap.Members.Leader.Name),
	}

	if len(down) > 0 {
		f.Result, f.Evidence = finding.Warning, []string{fmt.Sprintf("not healthy: %v", down)}
	}

	if healthy < cluster.Majority(total) {
		f.Result, f.Next = finding.Problem, "start the PD members first"
	}

	return f
}

func hasLeader(snap *cluster.Snapshot) bool {
	return snap.Members != nil && (snap.Members.Leader.Name != "" || snap.Members.Leader.ID != 0)
}

// stateOf: the store is in a state from which it can leave.
func (c *checker) stateOf(s *cluster.Store) finding.Finding {
	f := finding.Finding{Name: "store-state", Result: finding.OK, Stores: []cluster.StoreID{s.ID}}
	age, known := s.HeartbeatAge(c.now)
	switch {
	case s.State == cluster.Tombstone:
		f.Result = finding.Problem
		f.Summary = s.String() + " is Tombstone already"
		f.Next = fmt.Sprintf("delete its data and services: ebb prune %s -N %d", c.cluster, s.ID)
	case s.State == cluster.Offline && s.PhysicallyDestroyed:
		f.Result = finding.Warning
		f.Summary = s.String() + " is being scaled in and was removed by force, which cannot be cancelled"
	case s.State == cluster.Offline:
		f.Summary = s.String() + " is being scaled in already"
	case !known:
		f.Result = finding.Warning
		f.Summary = s.String() + " has sent no heartbeat to this PD leader; PD copies the Regions that keep a majority from their other replicas"
	case !s.Live(c.now):
		f.Result = finding.Warning
		f.Summary = fmt.Sprintf("%s is %s, silent for %s; PD copies the Regions that keep a majority from their other replicas",
			s, s.StateName, age.Round(1e9))
		f.Next = "if it can be started again, start it first"
	default:
		f.Summary = fmt.Sprintf("%s is %s, heartbeat %s ago", s, s.StateName, age.Round(1e9))
	}

	return f
}
