package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/sshexec"
	"ebb/topology"
)

// runChecks inspects the host and runs all preflight checks for the store.
func (td *Teardown) runChecks(ctx context.Context) {
	runner, err := td.inspect(ctx)
	td.Findings = append(td.Findings, td.checkDrained(ctx, td.planner.counts))

	if err != nil {
		td.Unreachable = host.IsUnreachable(err)
		td.reportUninspected(err, runner != nil)

		return
	}

	failures := td.proveDeletions()

	if failures != nil && td.planner.Destroyed { // the machine or its disk has been replaced
		td.facts = nil
		td.AddFinding(finding.Warning, "host",
			fmt.Sprintf("nothing will be stopped or deleted on %s: %v", td.SSHAddress, failures[0]), advice.Advice{})

		return
	}

	td.reportOwnership(failures)
	td.keepUnprovenExporters()

	if td.Site.Snap.Store(td.StoreID).Gone() { // otherwise checkDrained has already refused
		td.checkProcess(ctx, runner)
	}

	td.warnKept()
	td.warnRemaining()
	td.checkOtherClaims()
	td.checkUnit()
	td.checkDataMounted()

	for _, dir := range td.deletionPlan.Deletions {
		td.checkDir(dir)
	}

	switch {
	case failures != nil:

	case !td.isStoreFound() && td.planner.Approved: // the approved plan had no such warning
		td.refuse("host", td.describeNotFound(),
			advice.New("if its old disk is gone for good: %v", td.Site.PruneWith.WithNodes(td.Key())))

	case !td.isStoreFound():
		td.AddFinding(finding.Warning, "host", td.describeNotFound(),
			advice.Text("if its old disk still exists, "+
				"delete the data there before that machine joins the network again"))

	case finding.Verdict(td.Findings) == finding.OK:
		td.AddFinding(finding.OK, "host",
			fmt.Sprintf("all files and processes to be removed on %s belong to %s only", td.SSHAddress, td.name()),
			advice.Advice{})
	}
}

func (td *Teardown) describeNotFound() string {
	store := td.Node
	if td.StoreID != 0 {
		store = "store " + td.StoreID.String()
	}

	return fmt.Sprintf("no files of %s were found on %s: it is a different machine, or its disk was wiped", store, td.SSHAddress)
}

func (td *Teardown) refuse(name, summary string, next advice.Advice, evidence ...string) {
	td.AddFinding(finding.Problem, name, td.name()+": "+summary, next, evidence...)
}

// isStoreFound reports whether the inspected machine is the store's. The address alone is no proof: it may
// now belong to another machine, which would also look clean.
func (td *Teardown) isStoreFound() bool {
	switch {
	case td.facts == nil:
		return false

	case td.ownership.Found(), td.hasConfirmedDir():
		return true

	case !td.isInTopology(): // stored state alone must not make ebb stop or remove a unit
		return td.isResuming() && !td.hasUnits()
	}

	// A node without a store may never have been deployed. Only a plan that is shown can rely on that.
	mayBeUndeployed := td.StoreID == 0 && !td.planner.Approved

	return mayBeUndeployed || td.isResuming() || td.facts.Unit.Exists()
}

func (td *Teardown) hasConfirmedDir() bool {
	return slices.ContainsFunc(td.DeletedDirs(), func(dir string) bool { return td.proofs[dir].Basis() == ownership.Confirmation })
}

// hasUnits reports whether the unit of the store, or of an exporter that goes with it, exists.
func (td *Teardown) hasUnits() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(td.facts.Units)), host.Unit.Exists)
}

// isResuming reports whether an earlier run started deleting on the same machine.
func (td *Teardown) isResuming() bool {
	return td.startedOn != "" && td.startedOn == td.facts.Value("machine")
}

func (td *Teardown) hasData() bool {
	return slices.ContainsFunc(td.Instance.DataDirs, func(dir string) bool { return td.facts.Dirs[dir].HasData })
}

// reportUninspected adds the finding for a host that could not be inspected.
func (td *Teardown) reportUninspected(err error, loggedIn bool) {
	result, summary := finding.Unknown, fmt.Sprintf("could not inspect host %s of %s", td.SSHAddress, td.name())
	command := td.Site.PruneWith.WithNodes(td.name())

	next := advice.OneOf(
		advice.Text("restore SSH access"),
		advice.New("to clean it up later: %v", command.With(advice.SkipUnreachable)),
		advice.New("if the machine was destroyed: %v", command.With(advice.Destroyed)))

	switch unknown := errors.Is(err, errNoDeployDir); {
	// A failed login is expected: another machine with another host key may have the address.
	case td.planner.Destroyed && (!loggedIn || unknown):
		result, next = finding.Warning, advice.Advice{}
		summary = "no files of " + td.name() + " will be deleted, because ebb cannot inspect its host"

	case unknown:
		result = finding.Warning
		summary = fmt.Sprintf("%s still needs manual cleanup on %s: %v", td.name(), td.SSHAddress, err)
		next = advice.Text("delete its service and data on the host. Leave the Tombstone record in PD, where it expires " +
			"after 30 days (PD 6.5 and later): removing it by hand can crash the PD leader if PD has evicted a Tombstone store as slow")

	case !errors.Is(err, sshexec.ErrUnreachable): // the host is up, so it cannot be skipped
		next = td.AdviseOnLogin(err)

	case td.planner.SkipUnreachable, td.Node == "": // a store without a node was deferred by an earlier run
		result, next = finding.Warning, advice.Advice{}
		summary = fmt.Sprintf("%s still needs cleanup: its host %s is unreachable", td.name(), td.SSHAddress)

		if td.StoreID != 0 && td.Site.Snap.Store(td.StoreID) == nil { // otherwise addTombstoneRemoval gives this advice
			next = advice.New("if the machine was destroyed: %v", td.Command(advice.Prune).With(advice.Destroyed))
		}
	}

	td.AddFinding(result, "host", summary, next, err.Error())
}

// byHand is the advice when ebb cannot determine who owns the directories.
const byHand = "find out which store owns the data, then delete it manually"

// checkOtherClaims refuses if another store or cluster may own the directories.
func (td *Teardown) checkOtherClaims() {
	for _, other := range td.candidates {
		td.refuse("paths",
			fmt.Sprintf("PD also has store %d at its address, so the data may belong to either store",
				other.ID),
			advice.Text(byHand))
	}

	if td.Site.TenantsErr != nil {
		td.refuse("paths", td.Site.TenantsErr.Error(), advice.Text(byHand))
	}

	all := append(slices.Clone(td.Site.Tenants), td.Site.Topology)
	here := topology.SameHost(all, td.Instance.Host, td.Instance.ManageHost)

	for _, t := range all {
		for _, other := range t.Instances {
			hasSameUnit := here(other.Host) && other.Unit == td.Instance.Unit
			hasSameAddress := other.Role.IsStore() && topology.SameAddress(other.StoreAddress, td.facts.Value("started"))

			if !td.isInTopology() && (hasSameUnit || hasSameAddress) {
				td.refuse("paths",
					fmt.Sprintf("%s has replaced it in %s and is not running", other.ID, t.File), advice.Text(byHand))
			}
		}
	}

	if td.UsesForeignPD(td.facts) && !td.ownership.HasOwnPD(strings.Split(td.facts.Value("pds"), ",")) {
		td.refuse("identity", "it is configured with a PD that is not in this cluster: "+td.facts.Value("pds"),
			advice.Text("find out which cluster owns it; if it belongs to this cluster, delete it manually"))
	}

	if err := td.CheckAddressFree(td.planner.counts.Stores, td.facts.Value("started")); err != nil {
		td.refuse("identity",
			err.Error(), advice.Text("leave the old record in PD until that store is also removed"))
	}
}

// checkUnit refuses if the unit runs something else, as when its name or the host was reused. It also
// refuses if a process outside the unit uses the directories or ports, because stopping the unit would not
// end it.
func (td *Teardown) checkUnit() {
	const whose = "find out which instance owns the unit"

	for name, u := range td.facts.Units {
		file, usual := u["FragmentPath"], td.facts.Value("units")
		if !u.IsMasked() && file != "" && path.Dir(file) != usual {
			td.refuse("identity",
				fmt.Sprintf("unit %s is loaded from %s, not from %s", name, file, usual), advice.Text(whose))
		}
	}

	u := td.facts.Unit
	if u.Exists() && !td.isStoreUnit(u) {
		td.refuse("identity", fmt.Sprintf("unit %s does not run the store in %s", td.Instance.Unit, td.Instance.DeployDir),
			advice.Text(whose), u.Program())
	}

	if processes := td.facts.Lines["process"]; !u.IsActive() && processes != nil {
		td.refuse("identity", "unit "+td.Instance.Unit+" is not running, but a process is using its directories",
			advice.Text("identify the process and stop it"), processes...)
	}

	if !u.IsActive() && td.facts.Ports != nil {
		td.refuse("identity",
			fmt.Sprintf("unit %s is not running, but a process is listening on its ports %v", td.Instance.Unit, td.facts.Ports),
			advice.Text("identify the listening process and stop it"))
	}
}

// isStoreUnit reports whether an existing unit starts the store. If the topology does not name the unit, it
// must run the start script of a store: other components can have the same deploy directory.
func (td *Teardown) isStoreUnit(u host.Unit) bool {
	if td.isInTopology() {
		return u.IsMasked() || u.RunsPath(td.Instance.DeployDir+"/scripts/")
	}

	script := fmt.Sprintf("%s/scripts/run_%s.sh", td.Instance.DeployDir, td.Instance.Role)
	isMaskedWithoutFence := u.IsMasked() && u["Fenced"] == ""

	return u.RunsPath(script) || (isMaskedWithoutFence && td.Instance.Unit == td.DefaultUnit())
}

// checkDataMounted refuses if the data is missing and can be on a disk that is not mounted. Otherwise missing
// data means that the disk was wiped.
func (td *Teardown) checkDataMounted() {
	isMissing := func(dir string) bool { return !td.facts.Dirs[dir].Exists && slices.Contains(td.OwnDirs, dir) }

	disk := td.facts.UnmountedDisk(td.Instance.DataDirs)
	if !td.isResuming() { // after a reinstallation, fstab no longer lists the data disk
		disk = cmp.Or(disk, td.facts.Value("disk"))
	}

	// prune removes the unit before any directory, so ebb cannot have deleted data while the unit file
	// exists.
	partial := td.facts.Unit["FragmentPath"] != "" && slices.ContainsFunc(td.Instance.DataDirs, isMissing)

	if td.StoreID != 0 && disk != "" && (partial || !td.hasData()) {
		td.refuse("paths", fmt.Sprintf("data is missing, and a disk of %s is not mounted: %s", td.SSHAddress, disk),
			advice.Text("mount the disk so that ebb can inspect it, then run the command again"), td.OwnDirs...)
	}
}

// checkDir refuses to remove a directory that is reached through a symbolic link, contains a mount, or is
// used by a remaining instance.
func (td *Teardown) checkDir(dir topology.Directory) {
	seen, at := td.facts.Dirs[dir.Path], fmt.Sprintf("%s directory %s", dir.Why, dir.Path)
	if !seen.Exists {
		return
	}

	if seen.Resolved != dir.Path {
		td.refuse("paths", at+" resolves through a symbolic link to "+seen.Resolved,
			advice.Text("if nothing else uses the link target, remove it manually"))
	}

	for _, mount := range td.facts.Lines["mount"] {
		switch {
		case mount == dir.Path && td.KeepsData():
			td.refuse("paths", at+" is a mount point and cannot be renamed",
				advice.Text("omit --keep-data to delete its contents, or move them manually"))

		case mount != dir.Path && host.IsWithin(mount, dir.Path):
			td.refuse("paths",
				"a file system is mounted below "+at+": "+mount, advice.Text("unmount it first"))
		}
	}

	for _, other := range td.deletionPlan.Others {
		if target := td.facts.Dirs[other].Resolved; host.IsWithin(target, seen.Resolved) {
			td.refuse("paths", at+" contains "+target+", which is used by a remaining instance",
				advice.Text("clean up this node manually, then run the command again"))
		}
	}
}

// checkSharedDirs refuses to remove a directory that is shared with a postponed store.
func (td *Teardown) checkSharedDirs() {
	for _, other := range td.planner.Teardowns {
		if other.Postponed == nil || other.SSHAddress != td.SSHAddress {
			continue
		}

		for _, kept := range other.deletionPlan.Refused {
			overlaps := func(dir string) bool { return host.IsWithin(kept.Path, dir) || host.IsWithin(dir, kept.Path) }

			if slices.ContainsFunc(td.DeletedDirs(), overlaps) {
				td.refuse("paths", "it shares "+kept.Path+" with "+other.name()+", which cannot be pruned yet",
					advice.Text("prune that node first"))
			}
		}
	}
}
