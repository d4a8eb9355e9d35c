package prune

import (
	"cmp"
	"fmt"
	"slices"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/host"
	"ebb/internal/lists"
	"ebb/internal/ownership"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Scope limits what is removed with a store. The zero value deletes all that belongs to it.
type Scope struct {
	// KeepData renames directories instead of deleting them.
	KeepData bool
	// Limited withholds all but Deletions, which are directories and the units of exporters on the host
	// with the SSH address Host.
	Limited   bool
	Host      string
	Deletions []string
}

// Teardown is the pruning of one store.
type Teardown struct {
	host.Deployment
	planner *Planner

	// Retained are the directories and exporters that stay only because they were not agreed to.
	Retained []string
	// Postponed says why the store cannot be cleaned now; see Prune.PostponeAll.
	Postponed error

	deletionPlan topology.DeletionPlan
	// removedFirst are the instances that do not remain on the host: this one, and those cleaned before it.
	removedFirst map[*topology.Instance]bool
	// candidates are other records of PD at its address, and successor is the store that has it now.
	candidates []cluster.Store
	successor  *cluster.Store

	// ownership is nil if the host could not be inspected. proofs has the directories of goes, by path.
	ownership *ownership.Report
	proofs    map[string]ownership.Proof

	facts *host.Facts // nil if the host could not be asked
	// leftover says why the host is not clean after the plan; "" if it is.
	leftover  string
	startedOn string      // the machine on which a run has begun to delete
	runner    host.Runner // nil before the first step there
}

// Key is the id of the store, or its node where PD has no record of it.
func (c *Teardown) Key() string {
	if c.StoreID == 0 {
		return c.Node
	}

	return c.StoreID.String()
}

// name is the node, or the address of a store that the topology does not have.
func (c *Teardown) name() string { return cmp.Or(c.Node, c.Address) }

// selectDeletions decides what goes with the store: what no instance needs but those that are gone, as far
// as that was agreed to.
func (c *Teardown) selectDeletions() {
	c.deletionPlan = topology.PlanDeletion(c.Site.Inventory, c.Instance, c.removedFirst, c.Site.Tenants)
	c.OwnDirs, c.Retained = nil, nil

	if scope := c.scope(); scope.Limited && scope.Host == c.SSHAddress {
		c.limitDeletions(scope.Deletions)
	} else if scope.Limited {
		c.limitDeletions(nil)
	}

	for _, dir := range c.deletionPlan.Deletions {
		if dir.Why != topology.ExporterDir {
			c.OwnDirs = append(c.OwnDirs, dir.Path)
		}
	}
}

// limitDeletions withholds what is not among the parts. Of a directory that is withheld, the parts inside
// it go.
func (c *Teardown) limitDeletions(parts []string) {
	dirs, units := c.deletionPlan.Deletions, c.deletionPlan.ExporterUnits
	c.deletionPlan.Deletions, c.deletionPlan.ExporterUnits = nil, nil

	for _, dir := range dirs {
		if slices.ContainsFunc(parts, func(part string) bool { return host.IsWithin(dir.Path, part) }) {
			c.deletionPlan.Deletions = append(c.deletionPlan.Deletions, dir)
			continue
		}

		c.Retained = append(c.Retained, dir.Path)

		for _, part := range parts {
			if host.IsWithin(part, dir.Path) {
				c.deletionPlan.Deletions = append(c.deletionPlan.Deletions, topology.Directory{Path: part, Why: dir.Why})
			}
		}
	}

	for _, name := range units {
		if slices.Contains(parts, name) {
			c.deletionPlan.ExporterUnits = append(c.deletionPlan.ExporterUnits, name)
		} else {
			c.Retained = append(c.Retained, name)
		}
	}
}

// warnKept says what stays on the host.
func (c *Teardown) warnKept() {
	for _, kept := range c.deletionPlan.Refused {
		c.AddFinding(finding.Warning, "paths",
			kept.Reason,
			advice.Text("delete by hand what is left of this store there"))
	}

	for _, part := range c.Retained {
		c.AddFinding(finding.Warning, "paths",
			fmt.Sprintf("%s stays on %s: it was not on the list that was agreed to", part, c.Instance.Host),
			advice.New("to delete it as well: %v", c.Site.PruneWith.WithNodes(c.name())))
	}
}

// DeletedDirs are the directories that go with the store, also those of exporters.
func (c *Teardown) DeletedDirs() []string {
	return lists.Map(c.deletionPlan.Deletions, func(dir topology.Directory) string { return dir.Path })
}

func (c *Teardown) scope() Scope { return c.planner.Scopes[c.Key()] }

// KeepsData reports whether the directories are renamed instead of deleted.
func (c *Teardown) KeepsData() bool { return c.scope().KeepData }

// IsInspected reports whether the plan has steps for the files on the host.
func (c *Teardown) IsInspected() bool { return c.facts != nil }

// IsUnreachable reports whether the host did not respond, and was not declared destroyed.
func (c *Teardown) IsUnreachable() bool {
	return c.Unreachable && !c.planner.Destroyed && !c.planner.Site.Removed.Of(c.StoreID).Destroyed
}

// IsDeferred reports whether the plan removes the node from the topology and leaves its host for later.
func (c *Teardown) IsDeferred() bool {
	return c.facts == nil && c.isInTopology() && !c.planner.Destroyed
}

// ShownScope returns the scope that approves what a plan with the cleanings in shown lists for the host.
// A directory that two stores share is removed with the last one, whichever that is.
func (c *Teardown) ShownScope(shown []*Teardown) Scope {
	scope := Scope{KeepData: c.KeepsData(), Limited: true, Host: c.SSHAddress}

	for _, other := range shown {
		if other.SSHAddress == c.SSHAddress {
			scope.Deletions = slices.Concat(scope.Deletions, other.DeletedDirs(), other.deletionPlan.ExporterUnits)
		}
	}

	return scope
}
