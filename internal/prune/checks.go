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

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/host"
	"ebb/internal/ownership"
	"ebb/sshexec"
	"ebb/topology"
)

// runChecks inspects the host and runs all preflight checks for the store.
func (c *Teardown) runChecks(ctx context.Context) {
	runner, err := c.inspect(ctx)
	c.Findings = append(c.Findings, c.checkDrained(ctx, c.planner.counts))

	if err != nil {
		c.Unreachable = host.IsUnreachable(err)
		c.reportUninspected(err, runner != nil)

		return
	}

	failures := c.proveDeletions()

	if failures != nil && c.planner.Destroyed { // the machine or its disk has been replaced
		c.facts = nil
		c.AddFinding(finding.Warning, "host",
			fmt.Sprintf("nothing on %s is stopped or deleted: %v", c.SSHAddress, failures[0]), advice.Advice{})

		return
	}

	c.reportOwnership(failures)
	c.keepUnprovenExporters()

	if c.Site.Snap.Store(c.StoreID).Gone() { // otherwise checkDrained has already refused
		c.checkProcess(ctx, runner)
	}

	c.warnKept()
	c.warnRemaining()
	c.checkOtherClaims()
	c.checkUnit()
	c.checkDataMounted()

	for _, dir := range c.deletionPlan.Deletions {
		c.checkDir(dir)
	}

	switch {
	case failures != nil:

	case !c.isStoreFound():
		c.AddFinding(finding.Warning, "host",
			fmt.Sprintf("nothing of store %d is on %s: it is another machine, or its disk was emptied",
				c.StoreID, c.SSHAddress),
			advice.Text("if its old disk still exists, "+
				"delete the data there before that machine joins the network again"))

	case finding.Verdict(c.Findings) == finding.OK:
		c.AddFinding(finding.OK, "host",
			fmt.Sprintf("all files and processes to be removed on %s belong to %s only", c.SSHAddress, c.name()),
			advice.Advice{})
	}
}

func (c *Teardown) refuse(name, summary string, next advice.Advice, evidence ...string) {
	c.AddFinding(finding.Problem, name, c.name()+": "+summary, next, evidence...)
}

// isStoreFound reports whether the inspected machine is the store's. The address alone is no proof: it may
// now belong to another machine, which would also look clean.
func (c *Teardown) isStoreFound() bool {
	switch {
	case c.facts == nil:
		return false

	case c.ownership.Found(), c.hasConfirmedDir():
		return true

	case !c.isInTopology(): // stored state alone must not make ebb stop or remove a unit
		return c.isResuming() && !c.hasUnits()
	}

	return c.StoreID == 0 || c.isResuming() || c.facts.Unit.Exists()
}

func (c *Teardown) hasConfirmedDir() bool {
	return slices.ContainsFunc(c.DeletedDirs(), func(dir string) bool { return c.proofs[dir].Basis() == ownership.Confirmation })
}

// hasUnits reports whether the unit of the store, or of an exporter that goes with it, exists.
func (c *Teardown) hasUnits() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.facts.Units)), host.Unit.Exists)
}

// isResuming reports whether an earlier run started deleting on the same machine.
func (c *Teardown) isResuming() bool {
	return c.startedOn != "" && c.startedOn == c.facts.Value("machine")
}

func (c *Teardown) hasData() bool {
	return slices.ContainsFunc(c.Instance.DataDirs, func(dir string) bool { return c.facts.Dirs[dir].HasData })
}

// reportUninspected adds the finding for a host that could not be inspected.
func (c *Teardown) reportUninspected(err error, loggedIn bool) {
	result, summary := finding.Unknown, fmt.Sprintf("could not inspect host %s of %s", c.SSHAddress, c.name())
	prune := c.Site.PruneWith.WithNodes(c.name())

	next := advice.OneOf(
		advice.Text("restore SSH access"),
		advice.New("to clean it later: %v", prune.With(advice.SkipUnreachable)),
		advice.New("if the machine was destroyed: %v", prune.With(advice.Destroyed)))

	switch unknown := errors.Is(err, errNoDeployDir); {
	// A failed login is expected: another machine with another host key may have the address.
	case c.planner.Destroyed && (!loggedIn || unknown):
		result, next = finding.Warning, advice.Advice{}
		summary = "nothing of " + c.name() + " is deleted, because ebb cannot inspect its host"

	case unknown:
		result = finding.Warning
		summary = fmt.Sprintf("%s is still to be cleaned by hand on %s: %v", c.name(), c.SSHAddress, err)
		next = advice.Text("delete its service and its data there. When the hosts of all Tombstone stores are clean, " +
			"pd-ctl store remove-tombstone removes their records")

	case !errors.Is(err, sshexec.ErrUnreachable): // the host is up, so it cannot be skipped
		next = c.AdviseOnLogin(err)

	case c.planner.SkipUnreachable, c.Node == "": // a store without a node was deferred by an earlier run
		result, next = finding.Warning, advice.Advice{}
		summary = fmt.Sprintf("%s is still to be cleaned: its host %s cannot be reached", c.name(), c.SSHAddress)

		if c.StoreID != 0 && c.Site.Snap.Store(c.StoreID) == nil { // otherwise addTombstoneRemoval gives this advice
			next = advice.New("if the machine was destroyed: %v", c.Command(advice.Prune).With(advice.Destroyed))
		}
	}

	c.AddFinding(result, "host", summary, next, err.Error())
}

// byHand is the advice when ebb cannot determine who owns the directories.
const byHand = "find out whose data is there, then delete it by hand"

// checkOtherClaims refuses if another store or cluster may own the directories.
func (c *Teardown) checkOtherClaims() {
	for _, other := range c.candidates {
		c.refuse("paths",
			fmt.Sprintf("PD also has store %d at its address, so the data can be that of either store",
				other.ID),
			advice.Text(byHand))
	}

	if c.Site.TenantsErr != nil {
		c.refuse("paths", c.Site.TenantsErr.Error(), advice.Text(byHand))
	}

	all := append(slices.Clone(c.Site.Tenants), c.Site.Inventory)
	here := topology.SameHost(all, c.Instance.Host, c.Instance.ManageHost)

	for _, t := range all {
		for _, other := range t.Instances {
			sameStore := here(other.Host) && other.Unit == c.Instance.Unit ||
				other.Role.IsStore() && topology.SameAddress(other.StoreAddress, c.facts.Value("started"))

			if !c.isInTopology() && sameStore {
				c.refuse("paths",
					fmt.Sprintf("%s has taken its place in %s, and does not run", other.ID, t.File), advice.Text(byHand))
			}
		}
	}

	if c.UsesForeignPD(c.facts) && !c.ownership.HasOwnPD(strings.Split(c.facts.Value("pds"), ",")) {
		c.refuse("identity", "it is started with a PD that this cluster does not have: "+c.facts.Value("pds"),
			advice.Text("find out whose it is; if it is of this cluster, delete it by hand"))
	}

	if err := c.CheckAddressFree(c.planner.counts.Stores, c.facts.Value("started")); err != nil {
		c.refuse("identity",
			err.Error(), advice.Text("leave the old record in PD until that store has left too"))
	}
}

// checkUnit refuses if the unit runs something else, as when its name or the host was reused. It also
// refuses if a process outside the unit uses the directories or ports, because stopping the unit would not
// end it.
func (c *Teardown) checkUnit() {
	const whose = "find out whose unit that is"

	for name, u := range c.facts.Units {
		file, usual := u["FragmentPath"], c.facts.Value("units")
		if !u.IsMasked() && file != "" && path.Dir(file) != usual {
			c.refuse("identity",
				fmt.Sprintf("unit %s comes from %s, not from %s", name, file, usual), advice.Text(whose))
		}
	}

	u := c.facts.Unit
	if u.Exists() && !c.isStoreUnit(u) {
		c.refuse("identity", fmt.Sprintf("unit %s does not run the store in %s", c.Instance.Unit, c.Instance.DeployDir),
			advice.Text(whose), u.Program())
	}

	if processes := c.facts.Lines["process"]; !u.IsActive() && processes != nil {
		c.refuse("identity", "unit "+c.Instance.Unit+" does not run, but a process uses its directories",
			advice.Text("find out what that process is, and stop it"), processes...)
	}

	if !u.IsActive() && c.facts.Ports != nil {
		c.refuse("identity",
			fmt.Sprintf("unit %s does not run, but something listens on its ports %v", c.Instance.Unit, c.facts.Ports),
			advice.Text("find out what listens there, and stop it"))
	}
}

// isStoreUnit reports whether an existing unit starts the store. If the topology does not name the unit, it
// must run the start script of a store: other components can have the same deploy directory.
func (c *Teardown) isStoreUnit(u host.Unit) bool {
	if c.isInTopology() {
		return u.IsMasked() || u.RunsPath(c.Instance.DeployDir+"/scripts/")
	}

	script := fmt.Sprintf("%s/scripts/run_%s.sh", c.Instance.DeployDir, c.Instance.Role)

	return u.RunsPath(script) || u.IsMasked() && u["Fenced"] == "" && c.Instance.Unit == c.DefaultUnit()
}

// checkDataMounted refuses if the data is missing and can be on a disk that is not mounted. Otherwise missing
// data means that the disk was wiped.
func (c *Teardown) checkDataMounted() {
	isMissing := func(dir string) bool { return !c.facts.Dirs[dir].Exists && slices.Contains(c.OwnDirs, dir) }

	disk := c.facts.UnmountedDisk(c.Instance.DataDirs)
	if !c.isResuming() { // after a reinstallation, fstab no longer lists the data disk
		disk = cmp.Or(disk, c.facts.Value("disk"))
	}

	// prune removes the unit before any directory, so ebb cannot have deleted data while the unit file
	// exists.
	partial := c.facts.Unit["FragmentPath"] != "" && slices.ContainsFunc(c.Instance.DataDirs, isMissing)

	if c.StoreID != 0 && disk != "" && (partial || !c.hasData()) {
		c.refuse("paths", fmt.Sprintf("data is missing, and a disk of %s is not mounted: %s", c.SSHAddress, disk),
			advice.Text("mount the disk to see what it holds, and run the command again"), c.OwnDirs...)
	}
}

// checkDir refuses to remove a directory that is reached through a symbolic link, contains a mount, or is
// used by a remaining instance.
func (c *Teardown) checkDir(dir topology.Directory) {
	seen, at := c.facts.Dirs[dir.Path], fmt.Sprintf("%s directory %s", dir.Why, dir.Path)
	if !seen.Exists {
		return
	}

	if seen.Resolved != dir.Path {
		c.refuse("paths", at+" is, or lies behind, a symbolic link to "+seen.Resolved,
			advice.Text("remove it by hand, when nothing else uses its target"))
	}

	for _, mount := range c.facts.Lines["mount"] {
		switch {
		case mount == dir.Path && c.KeepsData():
			c.refuse("paths", at+" is a mount point and cannot be renamed",
				advice.Text("leave --keep-data out to delete its contents, or move them by hand"))

		case mount != dir.Path && host.IsWithin(mount, dir.Path):
			c.refuse("paths",
				"something is mounted below "+at+": "+mount, advice.Text("unmount it first"))
		}
	}

	for _, other := range c.deletionPlan.Others {
		if target := c.facts.Dirs[other].Resolved; host.IsWithin(target, seen.Resolved) {
			c.refuse("paths", at+" holds "+target+", which an instance that remains uses",
				advice.Text("clean this node by hand, then run the command again"))
		}
	}
}

// checkSharedDirs refuses to remove a directory that is shared with a postponed store.
func (c *Teardown) checkSharedDirs() {
	for _, other := range c.planner.Teardowns {
		if other.Postponed == nil || other.SSHAddress != c.SSHAddress {
			continue
		}

		for _, kept := range other.deletionPlan.Refused {
			overlaps := func(dir string) bool { return host.IsWithin(kept.Path, dir) || host.IsWithin(dir, kept.Path) }

			if slices.ContainsFunc(c.DeletedDirs(), overlaps) {
				c.refuse("paths", "it shares "+kept.Path+" with "+other.name()+", which has to wait",
					advice.Text("prune that node first"))
			}
		}
	}
}
