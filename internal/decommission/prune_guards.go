package decommission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/ownership"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

const (
	// heartbeatsEnd is how old the last heartbeat of a Tombstone store has to be: PD accepts none
	// from it, and TiKV sends one every 10 s.
	heartbeatsEnd = 12 * time.Second
	// clockSlack is for PD's clock, which is read in whole seconds.
	clockSlack = 2 * time.Second
	// regionReports is how long a Region may take to report its leader to a PD leader that is new
	// (TiKV pd-heartbeat-tick-interval, 60 s).
	regionReports = 65 * time.Second
)

// census is PD's count of the peers on all stores: the second opinion before a byte is deleted.
// PD makes a store Tombstone when its cache holds nothing on it (by Region count through 8.5, by
// size in 9.0-beta.2 and master), and a PD leader that was just elected knows its Regions only
// from storage.
type census struct {
	storeReading // its err is also why the count is not complete
	cluster.RegionStats
}

func (p *Prune) count(ctx context.Context, stores storeReading) *census {
	c := &census{storeReading: stores}
	if c.err != nil { // every peer would seem to be on a store that PD does not know
		return c
	}

	stats, err := p.PD.RegionStats(ctx)
	if err == nil {
		c.RegionStats, err = *stats, p.PD.RegionGap(ctx)
	}

	c.err = err

	return c
}

// settle waits while PD's word on stores that have left may be too new to judge, and then takes a
// census. A store that became Tombstone a moment ago looks like one that still sends heartbeats,
// and a PD leader that was just started or elected does not know the leaders of all Regions: some
// have none for good when no more of them report.
func (p *Prune) settle(ctx context.Context) error {
	var wait time.Duration

	for _, c := range p.Cleanings {
		if s := p.Snap.Store(c.id); s != nil && s.Gone() {
			if age, heard := s.HeartbeatAge(p.Snap.ReadAt); heard {
				wait = max(wait, heartbeatsEnd+clockSlack-age)
			}
		}
	}

	stores := p.snapshotStores()

	for p.leaderless = math.MaxInt; wait == 0 || p.Sleep(ctx, wait) == nil; wait = regionReports {
		if wait > 0 {
			stores = p.readStores(ctx)
		}

		p.census = p.count(ctx, stores)

		// With more than before, PD's leader has changed meanwhile.
		before, n := p.leaderless, p.census.Regions-p.census.Leaders()
		p.leaderless = min(n, before)
		if n == 0 || n >= before {
			break
		}

		p.Say(fmt.Sprintf("PD knows no leader of %s: waiting %s, in case PD's own leader is new",
			humanize.Plural(n, "Region"), regionReports))
	}

	return ctx.Err()
}

// drained judges whether the store has left: PD says Tombstone, or has no record of it, and
// nothing contradicts that.
func (c *Cleaning) drained(ctx context.Context, now *census) finding.Finding {
	summary, next, err := c.inUse(ctx, now)
	f := finding.Finding{
		Name:   "drained",
		Result: finding.Unknown,
		Stores: []cluster.StoreID{c.id},
	}
	f.Next = advice.Text("run the command again in a minute, when the Regions have reported")

	switch leaderless := now.Regions - now.Leaders(); {
	case summary != "":
		f.Result, f.Summary, f.Next = finding.Problem, summary, next

	case err != nil:
		f.Summary, f.Next = "could not count the peers of all Regions", hintOr(err, f.Next)
		f.Evidence = []string{err.Error()}

	case now.Regions == 0:
		f.Summary = "PD knows no Region: its cache can be empty"

	case leaderless > c.prune.leaderless:
		f.Summary = fmt.Sprintf("%d of %d Regions have no leader in PD's cache: its leader can be new",
			leaderless, now.Regions)

	default:
		f.Result, f.Next = finding.OK, advice.Advice{}
		f.Summary = fmt.Sprintf("%s has left, and no Region of %d names it", c.name(), now.Regions)
	}

	if f.Result != finding.OK && slices.Contains(c.Snap.Recovered, c.id) {
		f.Next = advice.Text(cluster.KeepOff + "; then run the command again")
	}

	return f
}

// inUse says what contradicts that the store has left, "" for nothing: its state, a Region that
// names it, by its list or by the count over all Regions, or a heartbeat.
//
// The counts in PD's record of the store prove nothing: they are copies of those over all Regions,
// taken under another lock, so that an old copy can replace a new one and then stays (PD 8.1,
// BasicCluster.UpdateStoreStatus).
func (c *Cleaning) inUse(ctx context.Context, now *census) (summary string, next advice.Advice, err error) {
	keep := advice.New("keep its data, and restart its process: it registers with PD again; "+
		"%v judges each peer", advice.Orphans.On(c.Cluster))

	s := now.stores[c.id]
	if !s.Gone() {
		next = advice.New("take it offline first: %v", c.command(advice.ScaleIn))
		if s.Leaving() {
			next = advice.New("wait until PD has moved its Regions: %v", advice.Watch.On(c.Cluster))
		}

		return fmt.Sprintf("%s is %s, not Tombstone", s, s.StateName), next, nil
	}

	if c.id == 0 { // it can be any store that PD does not know
		for other, peers := range now.PeerCount {
			if now.stores[other] == nil && peers > 0 {
				return fmt.Sprintf(
					"PD has no record of this node, and Regions have %s on store %d, "+
						"which PD does not know either",
					humanize.Plural(peers, "peer"), other), keep, nil
			}
		}

		return "", advice.Advice{}, now.err
	}

	early, err := cluster.JudgeTombstone(c.PD.RegionsOfStore(ctx, c.id), c.id, now.stores, now.readAt)

	switch {
	case early.Regions > 0 && s != nil:
		return early.Sentence(s), advice.Text(early.Advice()), nil

	case early.Regions > 0:
		return fmt.Sprintf("%s a peer on store %d, of which PD has no record",
			humanize.Agree(early.Regions, "Region", "still has", "still have"), c.id), keep, nil

	case now.PeerCount[c.id] > 0:
		summary = "a Region has got a peer on " + c.String() + " during this check"
		next = advice.Text("run the command again")

	case s != nil:
		if age, heard := s.HeartbeatAge(now.readAt); heard && age < heartbeatsEnd {
			summary = fmt.Sprintf("PD calls %s Tombstone, but received a heartbeat from it %s ago",
				s, age.Round(time.Second))
			next = advice.Text("keep its data, and check that this is the right PD; " +
				"a Tombstone store sends no heartbeats")
		}
	}

	return summary, next, errors.Join(now.err, err)
}

// judge asks PD and the host, and then every guard.
func (c *Cleaning) judge(ctx context.Context) {
	host, err := c.inspect(ctx)
	c.checks = append(c.checks, c.drained(ctx, c.prune.census))

	if err != nil {
		c.silent = unanswered(err)
		c.unseen(err, host != nil)

		return
	}

	failures := c.proveDeletions()

	if failures != nil && c.prune.Destroyed { // another machine, or another disk, has taken its place
		c.seen = nil
		c.check(finding.Warning, "host",
			fmt.Sprintf("nothing on %s is stopped or deleted: %v", c.login, failures[0]), advice.Advice{})

		return
	}

	c.reportOwnership(failures)
	c.keepUnprovenExporters()

	if c.Snap.Store(c.id).Gone() { // of a store in use it was said that it holds Regions
		c.guardProcess(ctx, host)
	}

	c.warnKept()
	c.warnRemaining()
	c.guardOwner()
	c.guardUnit()
	c.guardData()

	for _, dir := range c.goes.Deletions {
		c.guardDir(dir)
	}

	switch {
	case failures != nil:

	case !c.found():
		c.check(finding.Warning, "host",
			fmt.Sprintf("nothing of store %d is on %s: it is another machine, or its disk was emptied",
				c.id, c.login),
			advice.Text("if its old disk still exists, "+
				"delete the data there before that machine joins the network again"))

	case finding.Verdict(c.checks) == finding.OK:
		c.check(finding.OK, "host",
			fmt.Sprintf("all files and processes to be removed on %s belong to %s only", c.login, c.name()),
			advice.Advice{})
	}
}

func (c *Cleaning) refuse(name, summary string, next advice.Advice, evidence ...string) {
	c.check(finding.Problem, name, c.name()+": "+summary, next, evidence...)
}

// found reports whether this is the machine of the store: an address alone can lead to another one
// by now, on which nothing is left to delete either.
func (c *Cleaning) found() bool {
	switch {
	case c.seen == nil:
		return false

	case c.ownership.Found(), c.hasConfirmedDir():
		return true

	case !c.isInTopology(): // stored state alone must not make ebb stop or remove a unit
		return c.resumes() && !c.hasUnits()
	}

	return c.id == 0 || c.resumes() || c.seen.unit.exists()
}

func (c *Cleaning) hasConfirmedDir() bool {
	return slices.ContainsFunc(c.Dirs(), func(dir string) bool { return c.proofs[dir].Basis() == ownership.Confirmation })
}

// hasUnits reports whether the unit of the store, or of an exporter that goes with it, exists.
func (c *Cleaning) hasUnits() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.seen.units)), unit.exists)
}

// resumes reports whether an earlier run has begun to delete on this very machine.
func (c *Cleaning) resumes() bool {
	return c.begunOn != "" && c.begunOn == c.seen.value("machine")
}

func (c *Cleaning) hasData() bool {
	return slices.ContainsFunc(c.DataDirs, func(dir string) bool { return c.seen.dirs[dir].data })
}

// unseen says what becomes of a host that could not be asked.
func (c *Cleaning) unseen(err error, loggedIn bool) {
	result, summary := finding.Unknown, fmt.Sprintf("could not inspect host %s of %s", c.login, c.name())
	prune := c.PruneWith.WithNodes(c.name())

	next := advice.OneOf(
		advice.Text("restore SSH access"),
		advice.New("to clean it later: %v", prune.With(advice.SkipUnreachable)),
		advice.New("if the machine was destroyed: %v", prune.With(advice.Destroyed)))

	switch unknown := errors.Is(err, errNoDeployDir); {
	// Another machine, with another key, can have its address.
	case c.prune.Destroyed && (!loggedIn || unknown):
		result, next = finding.Warning, advice.Advice{}
		summary = "nothing of " + c.name() + " is deleted, because ebb cannot inspect its host"

	case unknown:
		result = finding.Warning
		summary = fmt.Sprintf("%s is still to be cleaned by hand on %s: %v", c.name(), c.login, err)
		next = advice.Text("delete its service and its data there. When the hosts of all Tombstone stores are clean, " +
			"pd-ctl store remove-tombstone removes their records")

	case !errors.Is(err, sshexec.ErrUnreachable): // a host that answers wrongly is not down
		next = c.adviseOnLogin(err)

	case c.prune.SkipUnreachable, c.node == "": // without a node: an earlier run has left it for later
		result, next = finding.Warning, advice.Advice{}
		summary = fmt.Sprintf("%s is still to be cleaned: its host %s cannot be reached", c.name(), c.login)

		if c.id != 0 && c.Snap.Store(c.id) == nil { // else the finding on PD's records says it
			next = advice.New("if the machine was destroyed: %v", c.command(advice.Prune).With(advice.Destroyed))
		}
	}

	c.check(result, "host", summary, next, err.Error())
}

// guardProcess: the store itself must agree that it has left. PD may have called it Tombstone too
// early, and whoever is between here and PD may say anything.
func (c *Cleaning) guardProcess(ctx context.Context, host Host) {
	var s *StoreStatus
	if c.StatusAddress != "" {
		s = c.prune.Status(ctx, host, c.StatusAddress)
	}

	if s == nil {
		// A TiKV that PD calls Tombstone ends right after each start, and serves nothing.
		if c.seen.unit["ActiveState"] == "active" && c.seen.ports != nil {
			c.check(finding.Unknown, "drained",
				c.name()+" still runs, and could not be asked whether it leads Regions: "+
					"its status port does not answer",
				advice.New(
					"let this machine reach %s; or stop the process with systemctl stop %s, "+
						"and run the command again",
					cmp.Or(c.StatusAddress, "its status port"), c.Unit))
		}

		return
	}

	own := slices.Concat(c.dirs, c.DataDirs, c.Withheld)
	for _, kept := range c.goes.Refused {
		own = append(own, kept.Path)
	}

	its := slices.ContainsFunc(own, func(dir string) bool { return within(s.DataDir, dir) })
	if s.DataDir != "" && !its {
		c.refuse("identity",
			"the process at its status port uses "+s.DataDir+", which is none of its directories",
			advice.Text("another store can run at this address: find out which"))
	}

	holds := humanize.Plural(s.Regions, "Region") + " and " + humanize.Plural(s.Leaders, "leader")

	switch {
	case s.Regions == 0 && s.Leaders == 0:

	case c.id == 0: // it can be a store that PD knows under another address
		c.refuse("drained", "PD has no store at this address, but the process there holds "+holds,
			advice.New("let it run, and find its store with %v", advice.Display.On(c.Cluster)))

	default:
		c.refuse("drained", "PD says Tombstone, but its process still holds "+holds,
			advice.Text("check that this is the right PD; if it is, stop the process, keep its data, "+
				"and run the command again in two minutes"))
	}
}

// byHand is the way forward where ebb cannot tell whose data is in the directories.
const byHand = "find out whose data is there, then delete it by hand"

// guardOwner: no other store, and no other cluster, may have a claim to the directories.
func (c *Cleaning) guardOwner() {
	for _, other := range c.candidates {
		c.refuse("paths",
			fmt.Sprintf("PD also has store %d at its address, so the data can be that of either store",
				other.ID),
			advice.Text(byHand))
	}

	if c.TenantsErr != nil {
		c.refuse("paths", c.TenantsErr.Error(), advice.Text(byHand))
	}

	all := append(slices.Clone(c.Tenants), c.Inventory)
	here := topology.SameHost(all, c.Host, c.ManageHost)

	for _, t := range all {
		for _, other := range t.Instances {
			sameStore := here(other.Host) && other.Unit == c.Unit ||
				other.Role.IsStore() && topology.SameAddress(other.StoreAddress, c.seen.value("started"))

			if !c.isInTopology() && sameStore {
				c.refuse("paths",
					fmt.Sprintf("%s has taken its place in %s, and does not run", other.ID, t.File), advice.Text(byHand))
			}
		}
	}

	if c.foreign(c.seen) && !c.ownership.HasOwnPD(strings.Split(c.seen.value("pds"), ",")) {
		c.refuse("identity", "it is started with a PD that this cluster does not have: "+c.seen.value("pds"),
			advice.Text("find out whose it is; if it is of this cluster, delete it by hand"))
	}

	if err := c.taken(c.prune.census.stores, c.seen.value("started")); err != nil {
		c.refuse("identity",
			err.Error(), advice.Text("leave the old record in PD until that store has left too"))
	}
}

// guardUnit: a unit of this name that runs something else belongs to others, who reused the name
// or the host. Whoever else uses the directories or the ports is not stopped with the unit.
func (c *Cleaning) guardUnit() {
	const whose = "find out whose unit that is"

	for name, u := range c.seen.units {
		file, usual := u["FragmentPath"], c.seen.value("units")
		if !u.masked() && file != "" && path.Dir(file) != usual {
			c.refuse("identity",
				fmt.Sprintf("unit %s comes from %s, not from %s", name, file, usual), advice.Text(whose))
		}
	}

	u := c.seen.unit
	if u.exists() && !c.isStoreUnit(u) {
		c.refuse("identity", fmt.Sprintf("unit %s does not run the store in %s", c.Unit, c.DeployDir),
			advice.Text(whose), u.program())
	}

	if processes := c.seen.said["process"]; !u.active() && processes != nil {
		c.refuse("identity", "unit "+c.Unit+" does not run, but a process uses its directories",
			advice.Text("find out what that process is, and stop it"), processes...)
	}

	if !u.active() && c.seen.ports != nil {
		c.refuse("identity",
			fmt.Sprintf("unit %s does not run, but something listens on its ports %v", c.Unit, c.seen.ports),
			advice.Text("find out what listens there, and stop it"))
	}
}

// isStoreUnit reports whether an existing unit starts the store. If the topology does not name the unit, it
// must run the start script of a store: other components can have the same deploy directory.
func (c *Cleaning) isStoreUnit(u unit) bool {
	if c.isInTopology() {
		return u.masked() || u.runsPath(c.DeployDir+"/scripts/")
	}

	script := fmt.Sprintf("%s/scripts/run_%s.sh", c.DeployDir, c.Role)

	return u.runsPath(script) || u.masked() && u["Fenced"] == "" && c.Unit == c.usualUnit()
}

// guardData refuses if the data is missing and can be on a disk that is not mounted. Otherwise missing
// data means that the disk was wiped.
func (c *Cleaning) guardData() {
	isMissing := func(dir string) bool { return !c.seen.dirs[dir].exists && slices.Contains(c.dirs, dir) }

	disk := c.seen.unmounted(c.DataDirs)
	if !c.resumes() { // a new operating system does not know which disk has the data
		disk = cmp.Or(disk, c.seen.value("disk"))
	}

	// prune removes the unit first, so it was not ebb that deleted a directory while the unit is there.
	partial := c.seen.unit["FragmentPath"] != "" && slices.ContainsFunc(c.DataDirs, isMissing)

	if c.id != 0 && disk != "" && (partial || !c.hasData()) {
		c.refuse("paths", fmt.Sprintf("data is missing, and a disk of %s is not mounted: %s", c.login, disk),
			advice.Text("mount the disk to see what it holds, and run the command again"), c.dirs...)
	}
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// guardDir: a directory that goes must be where it seems to be, and no one else may use it.
func (c *Cleaning) guardDir(dir topology.Directory) {
	seen, at := c.seen.dirs[dir.Path], fmt.Sprintf("%s directory %s", dir.Why, dir.Path)
	if !seen.exists {
		return
	}

	if seen.resolved != dir.Path {
		c.refuse("paths", at+" is, or lies behind, a symbolic link to "+seen.resolved,
			advice.Text("remove it by hand, when nothing else uses its target"))
	}

	for _, mount := range c.seen.said["mount"] {
		switch {
		case mount == dir.Path && c.KeepsData():
			c.refuse("paths", at+" is a mount point and cannot be renamed",
				advice.Text("leave --keep-data out to delete its contents, or move them by hand"))

		case mount != dir.Path && within(mount, dir.Path):
			c.refuse("paths",
				"something is mounted below "+at+": "+mount, advice.Text("unmount it first"))
		}
	}

	for _, other := range c.goes.Others {
		if target := c.seen.dirs[other].resolved; within(target, seen.resolved) {
			c.refuse("paths", at+" holds "+target+", which an instance that remains uses",
				advice.Text("clean this node by hand, then run the command again"))
		}
	}
}

// guardShared: what another store has left for this one to delete stays while that store has to wait.
func (c *Cleaning) guardShared() {
	for _, other := range c.prune.Cleanings {
		if other.Postponed == nil || other.login != c.login {
			continue
		}

		for _, kept := range other.goes.Refused {
			overlaps := func(dir string) bool { return within(kept.Path, dir) || within(dir, kept.Path) }

			if slices.ContainsFunc(c.Dirs(), overlaps) {
				c.refuse("paths", "it shares "+kept.Path+" with "+other.name()+", which has to wait",
					advice.Text("prune that node first"))
			}
		}
	}
}
