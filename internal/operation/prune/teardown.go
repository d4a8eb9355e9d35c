package prune

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// deletionScope limits the teardown of a store. The zero value deletes nothing.
type deletionScope struct {
	// KeepData moves the files instead of deleting them.
	KeepData bool
	// IsRebuild selects only the directories that hold data, and leaves them in place for a new store.
	IsRebuild bool
	// LeaveFiles has the effect of --cleanup=never for this store.
	LeaveFiles bool
	// RemoveTargets also removes the store and its exporters from Prometheus.
	RemoveTargets bool
	// IsUnlimited selects all files and units of the store, for a plan that is still to be confirmed. Otherwise
	// only Deletions are selected: directories and exporter units on the host with the SSH address Host.
	IsUnlimited bool
	Host        string
	Deletions   []string
	// Overrides select further directories and units by the IDs of their protections.
	Overrides []string
}

// A teardown is a deployment that is being removed from its host. Its fields are grouped by the stage that sets them.
type teardown struct {
	host.Deployment
	planner *planner

	// The selection.

	// removedFirst contains this instance and those that are torn down before it.
	removedFirst map[*topology.Instance]bool
	// candidates are PD's other records with the same address. successor is the store that has the address now.
	candidates []cluster.Store
	successor  *cluster.Store
	// finishWith returns the command that finishes the removal with a value of --cleanup, and further options.
	finishWith func(job.Cleanup, ...advice.Option) advice.Advice
	// finishesOthers is set if that command also names other stores, whose hosts should still be cleaned.
	finishesOthers bool
	staleWait      *staleWait

	// The inspection.

	// inspectErr is the reason why the host could not be inspected. facts and ownership can then be nil.
	inspectErr error
	facts      *host.Facts
	ownership  *ownership.Comparison
	// deletionPlan has the approved directories and exporters, and proofs has their proofs.
	deletionPlan topology.DeletionPlan
	proofs       map[topology.Directory]ownership.Proof
	// Retained are the directories and exporter units that remain only because they were not approved.
	Retained []string
	// isForeign is set if the host has another store in place of this one.
	isForeign bool
	// runningOn is the database directory that the store reports while it is Up.
	runningOn string
	// movedTo are the directories to which an interrupted rebuild has moved data. Only a rebuild sets it.
	movedTo []string
	// oldCopies are what earlier rebuilds have left on the host.
	oldCopies []oldCopy
	// hasProcessExited is set if the process of the store has reported Regions, and is gone now.
	hasProcessExited bool
	// isWaiting is set if the store waits until TiKV has dropped its stale peers.
	isWaiting bool

	// The decision.

	plan hostPlan
	// Postponed is the reason why the store cannot be torn down now; see planner.PostponeAll.
	Postponed error

	// The run.

	run hostRun
}

// Key returns the store ID, or the node ID if PD has no record of the store.
func (td *teardown) Key() string {
	if td.StoreID == 0 {
		return td.Node
	}

	return td.StoreID.String()
}

// name returns the node ID, or the address of a store outside the topology.
func (td *teardown) name() string { return cmp.Or(td.Node, td.Address) }

// selectDeletions sets deletionPlan to the directories and exporters that no remaining instance needs,
// limited to the approved scope.
func (td *teardown) selectDeletions() {
	td.deletionPlan = topology.PlanDeletion(td.Cluster.Topology, td.Instance, td.removedFirst, td.Cluster.Tenants, td.Links)

	if td.scope().IsRebuild {
		td.selectOnlyData()
	}

	if td.ownership != nil {
		td.keepLinkTargets()
		td.deletionPlan.Deletions = lists.Without(td.deletionPlan.Deletions, td.isUnrelated)
	}

	td.OwnDirs, td.Retained = nil, nil

	switch scope := td.scope(); {
	case scope.IsUnlimited:
	case scope.Host == td.SSHAddress:
		td.limitDeletions(scope.Deletions)
	default: // the approval is for another host
		td.limitDeletions(nil)
	}

	for _, dir := range td.deletionPlan.Deletions {
		if !dir.IsExporter() {
			td.OwnDirs = lists.AppendNew(td.OwnDirs, dir.Path)
		}
	}

	// The links count as well, because the command line of a process has the paths before they are resolved.
	for _, name := range slices.Sorted(maps.Keys(td.Links)) {
		if slices.Contains(td.OwnDirs, td.Links[name]) {
			td.OwnDirs = append(td.OwnDirs, name)
		}
	}
}

// directories returns all directories of the store with resolved paths, also those that stay.
func (td *teardown) directories() []topology.Directory {
	return lists.Map(td.Instance.Directories(), td.Links.ResolveDir)
}

// dataDirs returns the resolved data directories.
func (td *teardown) dataDirs() []string {
	return topology.PathsOf(lists.Where(td.directories(), func(dir topology.Directory) bool { return dir.Role == topology.DataDir }))
}

// keepLinkTargets takes the target of a link out of the deletions if it has no files of the store, or no proof. An
// unproven data or deploy directory is not taken out, so that it fails the ownership check.
func (td *teardown) keepLinkTargets() {
	plan := &td.deletionPlan

	plan.Deletions = lists.Without(plan.Deletions, func(dir topology.Directory) bool {
		if !td.ownership.IsRedirected(dir.Path) {
			return false
		}

		proof, err := td.ownership.Prove(dir)
		if err == nil {
			return proof.Basis() == ownership.Empty
		}

		if dir.HoldsData() || dir.Role == topology.DeployDir {
			return false
		}

		plan.Refused = append(plan.Refused, topology.Refusal{Directory: dir, Reason: fmt.Sprintf("keep the %s directory: %v", dir.Kind(), err)})

		return true
	})
}

// isUnrelated reports whether a directory is known only from ebb's keys or PD's record, and has nothing but
// unrecognized files. Anyone can forge those sources, so ebb does not touch the directory.
func (td *teardown) isUnrelated(dir topology.Directory) bool {
	proof, err := td.ownership.Prove(dir)
	return !td.isInTopology() && err == nil && proof.Basis() == ownership.Empty && td.keptIn(dir.Path) != nil
}

// limitDeletions retains everything that parts does not cover. Approved parts inside a retained directory
// are still deleted.
func (td *teardown) limitDeletions(parts []string) {
	dirs, units := td.deletionPlan.Deletions, td.deletionPlan.ExporterUnits
	td.deletionPlan.ExporterUnits = nil

	for _, part := range append(topology.PathsOf(dirs), units...) {
		if slices.Contains(td.scope().Overrides, td.protectionOf(part).ID) {
			parts = append(slices.Clone(parts), part)
		}
	}

	isApproved := func(dir topology.Directory) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return host.IsWithin(dir.Path, part) })
	}

	td.deletionPlan.Deletions = lists.Where(dirs, isApproved)
	td.Retained = topology.PathsOf(topology.Outermost(lists.Without(dirs, isApproved)))

	for _, name := range units {
		if slices.Contains(parts, name) {
			td.deletionPlan.ExporterUnits = append(td.deletionPlan.ExporterUnits, name)
		} else {
			td.Retained = append(td.Retained, name)
		}
	}
}

// checkRemainingDirs adds a finding for each directory and exporter that will remain on the host. If data of the store would
// remain in a directory that ebb may not delete, the operator has to decide.
func (td *teardown) checkRemainingDirs() {
	var withData []string

	for _, kept := range td.deletionPlan.Refused {
		isReported := slices.ContainsFunc(withData, func(dir string) bool { return host.IsWithin(kept.Path, dir) })
		hasData := kept.HoldsData() && td.ownership != nil && td.ownership.HasFiles(kept.Directory)

		switch {
		case isReported:

		case hasData:
			withData = append(withData, kept.Path)
			td.refuse("paths", "its data would remain, because ebb has to "+kept.Reason,
				advice.Text("once the store is Tombstone, stop it, delete only its own files there, and prune it"))

		default:
			td.AddFinding(finding.Warning, "paths", kept.Reason, advice.Text("if it has files of this store, delete only those manually"))
		}
	}

	unlisted := job.Protections(lists.Map(td.Retained, td.protectionOf))

	for _, part := range td.Retained {
		td.AddFinding(finding.Warning, "paths",
			fmt.Sprintf("%s will remain on %s: its deletion was not approved", part, td.Instance.Host),
			advice.New("to override, if the host proves the ownership: %v", td.finishWith(job.CleanupNow, advice.Override(unlisted.IDs()...))))
	}
}

// protectionOf returns the protection of a directory or an exporter unit that the store's job does not list.
// All protections of a teardown have the same reason, so that it is printed once.
func (td *teardown) protectionOf(part string) job.Protection {
	return job.Protection{
		ID:     job.ProtectionID(td.Key(), td.SSHAddress, part),
		Kind:   job.KindUnlisted,
		Reason: fmt.Sprintf("its job does not list %s on %s", strings.Join(td.Retained, ", "), td.Instance.Host),
	}
}

// cleanup returns the value of --cleanup that applies to this store.
func (td *teardown) cleanup() job.Cleanup {
	if td.scope().LeaveFiles {
		return job.CleanupNever
	}

	return td.planner.Intent.Cleanup
}

// DeletedDirs returns the outermost directories whose entries are removed with the store, including those of exporters.
func (td *teardown) DeletedDirs() []string { return topology.PathsOf(td.roots()) }

func (td *teardown) scope() deletionScope { return td.planner.Scopes[td.Key()] }

// KeepsData reports whether the files are moved instead of deleted.
func (td *teardown) KeepsData() bool { return td.scope().KeepData }

// IsInspected reports whether the plan has steps for the files on the host.
func (td *teardown) IsInspected() bool { return td.facts != nil && !td.plan.DeletesNothing }

// IsRemovedBeforeCleanup reports whether the plan removes the node from the topology and leaves its host for later.
func (td *teardown) IsRemovedBeforeCleanup() bool {
	return td.plan.DeletesNothing && !td.isAbandoned() && td.isInTopology()
}
