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
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/x/lists"
	"ebb/sshexec"
	"ebb/topology"
)

// runChecks inspects the host, and runs all preflight checks for the store.
func (td *teardown) runChecks(ctx context.Context) {
	runner, err := td.inspectWithRetries(ctx)
	drained := td.checkDrained(ctx, td.planner.counts)

	td.checkHost(err)
	td.oldCopies = td.findOldCopies(ctx)

	if err != nil && runner != nil && td.cleanup() != job.CleanupNow {
		td.checkUnitWithoutFiles(ctx, runner)
	}

	if td.Cluster.Snap.Store(td.StoreID).Gone() { // otherwise checkDrained has already refused
		td.checkProcess(ctx, runner, drained.Result)
	}

	td.Findings = slices.Insert(td.Findings, 0, drained)
}

// inspection returns the result of runChecks.
func (td *teardown) inspection() inspection {
	in := inspection{
		Err:           td.inspectErr,
		Obstacles:     lists.Where(td.Findings, isObstacle),
		IsInTopology:  td.isInTopology(),
		IsStoreFound:  td.isStoreFound(),
		HasUnapproved: td.Retained != nil,
		HasOldCopy:    td.ownOldCopy() != nil,
	}

	if in.IsStoreFound {
		in.HasRemovals = td.hasRemovals()
	}

	return in
}

// isDown reports whether the host accepts no connection.
func (td *teardown) isDown() bool { return errors.Is(td.inspectErr, sshexec.ErrUnreachable) }

// checkHost runs the checks that do not depend on the migration. err is the result of the inspection.
func (td *teardown) checkHost(err error) {
	if err != nil {
		td.reportUninspected(err)
		return
	}

	failures := td.proveDeletions()
	td.reportOwnership(failures)
	td.checkOtherClaims()

	if td.isForeign { // the other checks would describe the other store
		return
	}

	td.keepUnprovenExporters()
	td.checkRemainingDirs()
	td.checkUnit()
	td.checkDataMounted()
	td.checkDataLinks()
	td.checkMasterKeys()

	for _, dir := range td.roots() {
		td.checkDir(dir)
	}

	switch missing := td.missingAfterReturn(); {
	case failures != nil: // reportOwnership has reported them

	case !td.isStoreFound():
		td.refuse("host", td.describeNotFound(), advice.Text("if its disk still exists, attach and mount it"))
		td.Findings[len(td.Findings)-1].Variant = absentVariant

	case missing != nil:
		td.addNodeFinding(finding.Inconclusive, "paths",
			fmt.Sprintf("its data is missing from %s: the disk was wiped, or is not attached", strings.Join(missing, ", ")),
			advice.OneOf(advice.Text("attach and mount the disk"), advice.New("if it was wiped: %v", td.confirmCommand(missing))))

	case finding.Verdict(td.Findings) == finding.OK:
		td.AddFinding(finding.OK, "host",
			fmt.Sprintf("all files and processes to be removed on %s belong to %s only", td.SSHAddress, td.name()),
			advice.Advice{})
	}
}

// absentVariant is the variant of the finding for a machine that has nothing of the store.
const absentVariant = "absent"

// missingAfterReturn returns the data directories that are empty or absent on a host whose cleanup was deferred. Such
// a host often boots without a failed disk, which can be attached again later. It returns nil if ebb may have deleted
// the data itself, or if another check has already failed.
func (td *teardown) missingAfterReturn() []string {
	if td.isInTopology() || td.mayHaveDeleted() || slices.ContainsFunc(td.Findings, isObstacle) {
		return nil
	}

	disks := topology.Outermost(lists.Where(td.directories(), topology.Directory.HoldsData))

	return lists.Without(topology.PathsOf(lists.Where(disks, td.lacksData)), td.ownership.IsConfirmed)
}

// checkUnitWithoutFiles checks who owns the unit on a host whose directories cannot be read.
func (td *teardown) checkUnitWithoutFiles(ctx context.Context, runner host.Runner) {
	if !td.isInTopology() {
		return
	}

	td.facts, _ = td.Inspect(ctx, runner, host.InspectProcesses) // checkHost has already reported an error
	if td.facts == nil {
		return
	}

	if td.ownership == nil {
		td.ownership = new(ownership.Evidence).Check(td.claim(td.planner.counts.StoreList))
	}

	td.reportOwnership(td.proveDeletions())
	td.checkOtherClaims()
	td.checkUnit()
}

func (td *teardown) describeNotFound() string {
	store := td.Node
	if td.StoreID != 0 {
		store = "store " + td.StoreID.String()
	}

	return fmt.Sprintf("no files of %s were found on %s: it is a different machine, or its disk was wiped", store, td.SSHAddress)
}

func (td *teardown) refuse(name, summary string, next advice.Advice, evidence ...string) {
	td.addNodeFinding(finding.Problem, name, summary, next, evidence...)
}

// addNodeFinding adds a finding whose summary is the name of the node, followed by detail.
func (td *teardown) addNodeFinding(result finding.Result, name, detail string, next advice.Advice, evidence ...string) {
	td.AddFinding(result, name, td.name()+": "+detail, next, evidence...)
	td.Findings[len(td.Findings)-1].Detail = detail
}

// isStoreFound reports whether the inspected machine is the store's. The address alone is no proof: it may
// now belong to another machine, which would also look clean.
func (td *teardown) isStoreFound() bool {
	switch {
	case td.facts == nil, td.isForeign:
		return false

	case td.hasOwnFiles():
		return true

	case !td.isInTopology(): // stored state alone must not make ebb stop or remove a unit
		return td.mayHaveDeleted()
	}

	// A node without a store may never have been deployed. Only a plan that is shown can rely on that.
	mayBeUndeployed := td.StoreID == 0 && !td.planner.Approved

	return mayBeUndeployed || td.isResuming() || td.facts.Unit.Exists()
}

// hasOwnFiles reports whether the host has the database or the deploy directory of the store, or a confirmed directory.
func (td *teardown) hasOwnFiles() bool {
	return td.ownership.Found() || slices.ContainsFunc(td.deletionPlan.Deletions, func(dir topology.Directory) bool {
		return td.proofs[dir].Basis() == ownership.Confirmation
	})
}

// hasUnits reports whether the unit of the store, or of an exporter that goes with it, exists.
func (td *teardown) hasUnits() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(td.facts.Units)), host.Unit.Exists)
}

// isResuming reports whether an earlier run started deleting on the same machine.
func (td *teardown) isResuming() bool {
	return td.facts != nil && td.run.startedOn != "" && td.run.startedOn == td.facts.Value("machine")
}

// mayHaveDeleted reports whether an earlier run can have deleted files on this machine. A prune removes the unit
// first, and a rebuild leaves the old copy on the same disk.
func (td *teardown) mayHaveDeleted() bool {
	if td.scope().IsRebuild {
		return slices.ContainsFunc(td.dataDirs(), func(dir string) bool { return slices.Contains(td.movedTo, td.moveTarget(dir)) })
	}

	return td.isResuming() && !td.facts.Unit.Exists()
}

// hasDatabase reports whether any data directory contains the database of a store. In contrast, lacksData is about
// one directory, and counts any file that ebb recognizes.
func (td *teardown) hasDatabase() bool {
	return slices.ContainsFunc(td.dataDirs(), func(dir string) bool { return td.facts.Dirs[dir].HasData })
}

// reportUninspected adds the finding for a host that could not be inspected.
func (td *teardown) reportUninspected(err error) {
	td.Unreachable = host.IsUnreachable(err)
	td.inspectErr = err

	switch {
	case td.successor != nil:
		td.refuse(identityCheck, err.Error()+", so ebb cannot reach its old disk", advice.Advice{})
	case errors.Is(err, errNoDeployDir):
		td.addNodeFinding(finding.Inconclusive, "host", "ebb cannot locate its files on "+td.SSHAddress,
			advice.Text("delete its service and data on the host. Leave the Tombstone record in PD, where it expires "+
				"after 30 days (PD 6.5 and later): removing it by hand can crash the PD leader if PD has evicted a Tombstone store as slow"),
			err.Error())
	default:
		td.AddFinding(finding.Inconclusive, "host",
			fmt.Sprintf("could not inspect host %s of %s", td.SSHAddress, td.name()), td.AdviseOnLogin(err), err.Error())
	}
}

// The names of the checks that decide more than whether the files may be deleted.
const (
	// drainedCheck fails if the store may still be in use. Its node then stays, whatever the value of --cleanup.
	drainedCheck = "drained"
	// statusCheck is inconclusive if a running process does not report its Regions. It is then not stopped.
	statusCheck = "status"
	// identityCheck fails if the unit may belong to something else. It is then not stopped.
	identityCheck = "identity"
)

// checkOtherClaims refuses if another store or cluster may own the directories.
func (td *teardown) checkOtherClaims() {
	for _, other := range td.candidates {
		td.refuse(identityCheck,
			fmt.Sprintf("PD also has store %d at its address, so the data may belong to either store",
				other.ID),
			advice.Advice{})
	}

	if td.Cluster.TenantsErr != nil {
		td.refuse("paths", td.Cluster.TenantsErr.Error(), advice.Text("correct that topology"))
	}

	all := append(slices.Clone(td.Cluster.Tenants), td.Cluster.Topology)
	here := topology.SameHost(all, td.Instance.Host, td.Instance.ManageHost)

	for _, t := range all {
		for _, other := range t.Instances {
			hasSameUnit := here(other.Host) && other.Unit == td.Instance.Unit
			hasSameAddress := other.Role.IsStore() && topology.SameAddress(other.StoreAddress, td.facts.Value("started"))

			// Without proof of its own data, the store can also have been replaced while its node is still listed.
			mayBeOtherCluster := t != td.Cluster.Topology && !td.ownership.Found()
			mayBeReplaced := !td.isInTopology() || mayBeOtherCluster
			isInItsPlace := hasSameUnit || hasSameAddress

			if mayBeReplaced && isInItsPlace {
				td.isForeign = !td.ownership.Found()
				td.refuse(identityCheck, fmt.Sprintf("%s of %s has replaced it", other.ID, cmp.Or(t.ClusterName, t.File)), advice.Advice{})
			}
		}
	}

	if td.UsesForeignPD(td.facts) && !td.ownership.HasOwnPD(strings.Split(td.facts.Value("pds"), ",")) {
		td.refuse(identityCheck, "it is configured with a PD that is not in this cluster: "+td.facts.Value("pds"),
			advice.Advice{})
	}

	if err := td.CheckAddressFree(td.planner.counts.Stores, td.facts.Value("started")); err != nil {
		td.refuse(identityCheck,
			err.Error(), advice.Text("leave its files to that store"))
	}
}

// checkUnit refuses if the unit runs something else, as when its name or the host was reused. It also
// refuses if a process outside the unit uses the directories or ports, because stopping the unit would not
// end it.
func (td *teardown) checkUnit() {
	const whose = "find out which instance owns the unit"

	u := td.facts.Unit
	if td.isLoadedElsewhere(u) {
		td.refuse(identityCheck,
			fmt.Sprintf("unit %s is loaded from %s, not from %s", td.Instance.Unit, u["FragmentPath"], td.facts.Value("units")), advice.Text(whose))
	}

	if u.Exists() && !td.isStoreUnit(u) {
		td.refuse(identityCheck, fmt.Sprintf("unit %s does not run the store in %s", td.Instance.Unit, td.Instance.DeployDir),
			advice.Text(whose), u.Program())
	}

	if processes := td.facts.Lines["process"]; !u.IsActive() && processes != nil {
		td.refuse("process", "unit "+td.Instance.Unit+" is not running, but a process is using its directories",
			advice.Text("identify the process and stop it"), processes...)
	}

	if !u.IsActive() && td.facts.Ports != nil {
		td.refuse("process",
			fmt.Sprintf("unit %s is not running, but a process is listening on its ports %v", td.Instance.Unit, td.facts.Ports),
			advice.Text("identify the listening process and stop it"))
	}
}

// isLoadedElsewhere reports whether the file of a unit is not where tiup installs it.
func (td *teardown) isLoadedElsewhere(u host.Unit) bool {
	return !u.IsMasked() && u["FragmentPath"] != "" && path.Dir(u["FragmentPath"]) != td.facts.Value("units")
}

// isStoreUnit reports whether an existing unit starts the store. If the topology does not name the unit, it
// must run the start script of a store: other components can have the same deploy directory.
func (td *teardown) isStoreUnit(u host.Unit) bool {
	if td.isInTopology() {
		return u.IsMasked() || u.RunsPath(td.Instance.DeployDir+"/scripts/")
	}

	script := fmt.Sprintf("%s/scripts/run_%s.sh", td.Instance.DeployDir, td.Instance.Role)
	if u.RunsPath(script) {
		return true
	}

	// Only a fence keeps a copy of the unit file. For any other masked unit, the name is the only evidence.
	return u.IsMasked() && u["Fenced"] == "" && td.Instance.Unit == td.DefaultUnit()
}

// checkListedMounts refuses if fstab lists a disk for the data of the store that is not mounted, and reports whether
// the check has passed. Files below the mount point prove nothing: TiKV creates an empty database there.
func (td *teardown) checkListedMounts() bool {
	dirs := lists.Where(slices.Concat(td.Instance.Directories(), td.directories()), topology.Directory.HoldsData)

	disk := td.facts.UnmountedDisk(topology.PathsOf(dirs))
	if disk != "" {
		td.refuse("paths", fmt.Sprintf("a disk for its data on %s is not mounted: %s", td.SSHAddress, disk),
			advice.OneOf(advice.Text("mount the disk, or its replacement, then run the command again"),
				advice.Text("if that disk is no longer used, remove it from /etc/fstab")),
			"any files below "+disk+" are on the system disk")
	}

	return disk == ""
}

// checkDataMounted refuses if the data can be on a disk that is not mounted. Otherwise missing data means that the
// disk was wiped.
func (td *teardown) checkDataMounted() {
	if !td.checkListedMounts() || td.StoreID == 0 || td.mayHaveDeleted() {
		return
	}

	isMissing := func(dir string) bool {
		isExpected := slices.Contains(td.OwnDirs, dir) || td.ownership.IsRedirected(dir)
		return isExpected && !td.facts.Dirs[dir].Exists
	}

	// A prune removes the unit before any directory, so ebb cannot have deleted data while the unit file exists.
	hasLostDataDir := td.facts.Unit["FragmentPath"] != "" && slices.ContainsFunc(td.dataDirs(), isMissing)
	isDataMissing := hasLostDataDir || !td.hasDatabase()

	// After a reinstallation, fstab no longer lists the data disk, so any unmounted disk counts.
	if disk := td.facts.Value("disk"); isDataMissing && disk != "" {
		empty := topology.Outermost(lists.Where(td.directories(), td.lacksData))
		evidence := lists.Map(empty, func(dir topology.Directory) string { return "no data was found in " + dir.Path })

		td.refuse("paths", fmt.Sprintf("data is missing, and a disk of %s is not mounted: %s", td.SSHAddress, disk),
			advice.Text("mount the disk so that ebb can inspect it, then run the command again"), evidence...)
	}
}

// lacksData reports whether a directory should hold data of the store, but has none.
func (td *teardown) lacksData(dir topology.Directory) bool {
	return dir.HoldsData() && !td.ownership.HasFiles(dir)
}

// checkDataLinks refuses if a link leads to missing data that ebb cannot have deleted. fstab does not list every disk.
func (td *teardown) checkDataLinks() {
	if td.mayHaveDeleted() || td.StoreID == 0 {
		return
	}

	for _, dir := range topology.Outermost(lists.Where(td.directories(), td.lacksData)) {
		if dir.Path != "/" && !td.ownership.Exists(dir.Path) && td.ownership.IsRedirected(dir.Path) {
			td.refuse("paths", fmt.Sprintf("its %s directory is a link to %s, which does not exist", dir.Kind(), dir.Path),
				advice.Text("mount the disk, or remove the link if the data is gone"))
		}
	}
}

// masterKeyCheck is the name of the note about a key file that stays.
const masterKeyCheck = "master-key"

// checkMasterKeys names the key files of an encrypted store. They stay, because the operator has created them, and a
// lost key cannot be recovered. It refuses if a key is among the entries, for example inside flash of a TiFlash.
func (td *teardown) checkMasterKeys() {
	for _, name := range td.Instance.MasterKeyFiles {
		file := td.facts.Dirs[name]
		key := fmt.Sprintf("the master key file %s on %s", topology.DisplayPath(file.Resolved), td.Instance.ManageHost)

		switch {
		case !file.Exists:

		case td.deletionPlan.Covers(file.Resolved):
			td.refuse("paths", key+" would be removed with the store's files",
				advice.Text("move the key to another directory; if the store is still to run, also change its path in security.encryption"))

		case !td.scope().IsRebuild: // otherwise the new store uses the key
			td.AddFinding(finding.Note, masterKeyCheck,
				"ebb does not delete "+key+": other stores and copies of the data can need it", advice.Advice{})
		}
	}
}

// checkDir refuses to work in a root that has become a symbolic link or is read-only, or whose entries contain a mount
// or are used by a remaining instance.
func (td *teardown) checkDir(dir topology.Directory) {
	seen := td.facts.Dirs[dir.Path]
	at := fmt.Sprintf("%s directory %s", dir.Kind(), dir.Path)
	if !seen.Exists {
		return
	}

	if seen.Resolved != dir.Path {
		td.refuse("paths", at+" resolves through a symbolic link to "+seen.Resolved, advice.Text("run the command again"))
	}

	for _, inner := range td.dirsIn(dir.Path) { // each can have its own disk
		if mount := td.facts.ReadOnlyMount(inner.Path); mount != "" {
			td.refuse("paths", fmt.Sprintf("%s directory %s is on a read-only file system", inner.Kind(), inner.Path),
				advice.Text("repair the disk, and mount "+mount+" for writing"))

			break
		}
	}

	subdirs := subdirsOnSameDisk(dir.Path, td.dirsIn(dir.Path))

	for _, mount := range td.facts.Lines["mount"] {
		isInEntry := host.IsWithin(mount, dir.Path) && td.deletionPlan.Covers(mount)
		if isInEntry || slices.Contains(subdirs, mount) {
			td.refuse("paths", "a file system is mounted below "+at+": "+topology.DisplayPath(mount), advice.Text("unmount it first"))
		}
	}

	for _, inner := range td.dirsIn(dir.Path) {
		if neighbor, target := td.ownership.NeighborUse(inner); neighbor != "" {
			td.refuse("paths", fmt.Sprintf("a remaining instance uses %s, according to a link or a setting in %s", topology.DisplayPath(target), neighbor),
				advice.Text("move the files of that instance out of "+dir.Path))

			break
		}
	}

	for _, other := range td.deletionPlan.Others {
		if target := td.facts.Dirs[other].Resolved; host.IsWithin(target, seen.Resolved) {
			td.refuse("paths", at+" contains "+target+", which is used by a remaining instance", advice.Advice{})
		}
	}
}

// checkSharedDirs refuses to remove a directory that is shared with a store whose files stay. It needs the decisions
// for the other stores, so it runs in Plan.
func (td *teardown) checkSharedDirs() {
	for _, other := range td.planner.Teardowns {
		isNeighbor := other != td && other.SSHAddress == td.SSHAddress
		keepsFiles := other.Postponed != nil || other.plan.DeletesNothing

		if !isNeighbor || !keepsFiles {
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
