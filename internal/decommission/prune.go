package decommission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/ownership"
	"ebb/internal/state"
	"ebb/internal/validate"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// Changes of prune.
const (
	StepStopUnit        change.Kind = "stop-unit"
	StepVerifyStopped   change.Kind = "verify-stopped"
	StepRemoveUnitFile  change.Kind = "remove-unit-file"
	StepDelete          change.Kind = "delete"
	StepEmpty           change.Kind = "empty" // a mount point: its contents
	StepRename          change.Kind = "rename"
	StepCleanLater      change.Kind = "clean-later"
	StepCleaned         change.Kind = "cleaned" // nothing is left to do on the host
	StepRemoveTombstone change.Kind = "remove-tombstone"
)

// Prune cleans up after stores that have left.
type Prune struct {
	*Site
	Cleanings []*Cleaning

	// SkipUnreachable takes nodes whose host cannot be reached out of the topology, and leaves
	// their cleaning for later.
	SkipUnreachable bool
	// Destroyed is the word of a person that the machines do not exist any more. Where one answers
	// all the same and has the store on it, it is cleaned.
	Destroyed bool
	// PostponeAll leaves out all stores that cannot be cleaned now, in place of refusing the others.
	// Without it, only those are left out whose hosts do not answer while another one does.
	PostponeAll bool

	// Scopes say what may be removed with each store, by [Cleaning.Key].
	Scopes map[string]Scope
	// Approved is set if nobody will see the plan, because an earlier approval covers it.
	Approved bool
	// Concurrent are stores that this process is cleaning with other plans.
	Concurrent []cluster.StoreID

	// Disks are the data directories that earlier runs have seen.
	Disks state.Disks
	// Confirmed are the directories that are removed although evidence is missing.
	Confirmed []HostDir

	// Status asks the process of a store what it holds; nil if it does not answer.
	Status func(ctx context.Context, h Host, address string) *StoreStatus

	plan   *planBuilder
	census *census
	// leaderless is how many Regions have no leader, however long PD waits.
	leaderless int
}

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

// StoreStatus is what the process behind a store's status port says.
type StoreStatus struct {
	DataDir string // "" when it did not say
	Regions int
	Leaders int // 0 as well when it did not say
}

// Cleaning is the pruning of one store.
type Cleaning struct {
	deployment
	prune *Prune

	// Withheld are the directories and exporters that stay only because they were not agreed to.
	Withheld []string
	// Postponed says why the store cannot be cleaned now; see Prune.PostponeAll.
	Postponed error

	goes topology.DeletionPlan
	// removedFirst are the instances that do not remain on the host: this one, and those cleaned before it.
	removedFirst map[*topology.Instance]bool
	// candidates are other records of PD at its address, and successor is the store that has it now.
	candidates []cluster.Store
	successor  *cluster.Store

	// ownership is nil if the host could not be inspected. proofs has the directories of goes, by path.
	ownership *ownership.Report
	proofs    map[string]ownership.Proof

	seen *hostView // nil if the host could not be asked
	// leftover says why the host is not clean after the plan; "" if it is.
	leftover string
	begunOn  string // the machine on which a run has begun to delete
	host     Host   // nil before the first step there
}

// Select adds the nodes of which something can be on a host. They are cleaned in this order: a
// directory that two of them share goes with the last.
func (p *Prune) Select(nodes []topology.Node) {
	gone := make(map[*topology.Instance]bool)

	for _, n := range nodes {
		c := &Cleaning{
			deployment: p.deploymentOf(&n),
			prune:      p,
			candidates: n.Candidates,
		}
		c.begunOn = p.Removed.Of(c.id).BegunOn

		if n.Instance != nil {
			gone[n.Instance] = true
			c.removedFirst = maps.Clone(gone)
			c.divide()
		} else {
			// The host of a store with a successor is not asked, but can be called destroyed.
			c.successor = topology.Successor(p.Snap.Stores, n.Store)
			if p.Removed.CleanOf(n.Store) {
				continue
			}

			if c.successor != nil && !p.Destroyed {
				p.Say(fmt.Sprintf("nothing of store %d is deleted: %s has its address now", c.id, c.successor))
				continue
			}

			c.divide()
		}

		p.Cleanings = append(p.Cleanings, c)
		p.Targets = append(p.Targets, NamedStore{StoreID: c.id, Node: c.node})
	}
}

// Key is the id of the store, or its node where PD has no record of it.
func (c *Cleaning) Key() string {
	if c.id == 0 {
		return c.node
	}

	return c.id.String()
}

// Address is that of the store.
func (c *Cleaning) Address() string { return c.address }

// name is the node, or the address of a store that the topology does not have.
func (c *Cleaning) name() string { return cmp.Or(c.node, c.address) }

// divide decides what goes with the store: what no instance needs but those that are gone, as far
// as that was agreed to.
func (c *Cleaning) divide() {
	c.goes = topology.PlanDeletion(c.Inventory, c.Instance, c.removedFirst, c.Tenants)
	c.dirs, c.Withheld = nil, nil

	if scope := c.scope(); scope.Limited && scope.Host == c.login {
		c.keepTo(scope.Deletions)
	} else if scope.Limited {
		c.keepTo(nil)
	}

	for _, dir := range c.goes.Deletions {
		if dir.Why != topology.ExporterDir {
			c.dirs = append(c.dirs, dir.Path)
		}
	}
}

// keepTo withholds what is not among the parts. Of a directory that is withheld, the parts inside
// it go.
func (c *Cleaning) keepTo(parts []string) {
	dirs, units := c.goes.Deletions, c.goes.ExporterUnits
	c.goes.Deletions, c.goes.ExporterUnits = nil, nil

	for _, dir := range dirs {
		if slices.ContainsFunc(parts, func(part string) bool { return within(dir.Path, part) }) {
			c.goes.Deletions = append(c.goes.Deletions, dir)
			continue
		}

		c.Withheld = append(c.Withheld, dir.Path)

		for _, part := range parts {
			if within(part, dir.Path) {
				c.goes.Deletions = append(c.goes.Deletions, topology.Directory{Path: part, Why: dir.Why})
			}
		}
	}

	for _, name := range units {
		if slices.Contains(parts, name) {
			c.goes.ExporterUnits = append(c.goes.ExporterUnits, name)
		} else {
			c.Withheld = append(c.Withheld, name)
		}
	}
}

// warnKept says what stays on the host.
func (c *Cleaning) warnKept() {
	for _, kept := range c.goes.Refused {
		c.check(finding.Warning, "paths",
			kept.Reason,
			advice.Text("delete by hand what is left of this store there"))
	}

	for _, part := range c.Withheld {
		c.check(finding.Warning, "paths",
			fmt.Sprintf("%s stays on %s: it was not on the list that was agreed to", part, c.Host),
			advice.New("to delete it as well: %v", c.PruneWith.WithNodes(c.name())))
	}
}

// Dirs are the directories that go with the store, also those of exporters.
func (c *Cleaning) Dirs() []string {
	return lists.Map(c.goes.Deletions, func(dir topology.Directory) string { return dir.Path })
}

func (c *Cleaning) scope() Scope { return c.prune.Scopes[c.Key()] }

// KeepsData reports whether the directories are renamed instead of deleted.
func (c *Cleaning) KeepsData() bool { return c.scope().KeepData }

// IsInspected reports whether the plan has steps for the files on the host.
func (c *Cleaning) IsInspected() bool { return c.seen != nil }

// IsUnreachable reports whether the host did not respond, and was not declared destroyed.
func (c *Cleaning) IsUnreachable() bool {
	return c.silent && !c.prune.Destroyed && !c.prune.Removed.Of(c.id).Destroyed
}

// IsDeferred reports whether the plan removes the node from the topology and leaves its host for later.
func (c *Cleaning) IsDeferred() bool { return c.seen == nil && c.isInTopology() && !c.prune.Destroyed }

// ShownScope returns the scope that approves what a plan with the cleanings in shown lists for the host.
// A directory that two stores share is removed with the last one, whichever that is.
func (c *Cleaning) ShownScope(shown []*Cleaning) Scope {
	scope := Scope{KeepData: c.KeepsData(), Limited: true, Host: c.login}

	for _, other := range shown {
		if other.login == c.login {
			scope.Deletions = slices.Concat(scope.Deletions, other.Dirs(), other.goes.ExporterUnits)
		}
	}

	return scope
}

// Leftover says why the host of a selected node is not clean after all steps of the plan. It returns "" if
// the host is clean, or was declared destroyed.
func (p *Prune) Leftover(n topology.Node) string {
	for _, c := range p.Cleanings {
		if n.Store != nil && c.id == n.Store.ID || n.Store == nil && c.node == n.Instance.ID {
			return c.leftover
		}
	}

	if p.Removed.CleanOf(n.Store) {
		return ""
	}

	return "another store has its address, so ebb cannot find its disk"
}

// Preview adds to the plan of a scale-in what will stay on the hosts, and logs in to each: a login
// that is refused is found out now, and not hours later. It returns the hosts that do not answer,
// which can do so by then.
//
// It also collects the evidence while the stores run; see [Prune.SaveDisks].
func (p *Prune) Preview(
	ctx context.Context, plan *change.Plan, timeout time.Duration,
) (silent []string, err error) {
	eachHost(ctx, p.Cleanings, func(c *Cleaning, ctx context.Context) {
		h, err := c.connect(ctx)
		if err == nil {
			_, err = h.Run(ctx, Command{Argv: []string{"true"}, Timeout: timeout, ReadOnly: true})
		}

		c.Postponed = err
		if err == nil && c.inspectOwnership(ctx, h, p.snapshotStores()) == nil { // prune inspects the host again
			c.previewOwnership()
		}
	})

	for _, c := range p.Cleanings {
		switch err := c.Postponed; {
		case unanswered(err):
			silent = append(silent, c.Host)

		case err != nil:
			return nil, fmt.Errorf("%s could not be cleaned afterwards: %w", c.address, err)
		}

		c.warnKept()
		plan.Findings = append(plan.Findings, c.checks...)
	}

	return slices.Compact(silent), nil
}

// previewOwnership warns now if the directories could not be removed later.
func (c *Cleaning) previewOwnership() {
	for _, err := range c.proveDeletions() {
		c.check(finding.Warning, CheckOwnership,
			fmt.Sprintf("%s will not be pruned without your help: on %s, %v", c.name(), c.ManageHost, err),
			advice.Text("check the directories of the node in the topology"))
	}
}

// unanswered reports whether an error says that a host is down or hangs, which can pass.
func unanswered(err error) bool {
	return errors.Is(err, sshexec.ErrUnreachable) || errors.Is(err, sshexec.ErrNoAnswer)
}

// Plan asks PD and the hosts, and plans the cleaning: first the machines, side by side, then the
// topology, and PD's records last. They are the lock on the door: a TiKV whose record is gone joins
// the cluster again with its old data. So they stay until the host of every Tombstone store was
// seen clean, whatever was said about it.
//
// A store whose step fails stays in the topology and in PD; the other machines go on.
func (p *Prune) Plan(ctx context.Context) (*change.Plan, error) {
	if err := p.settle(ctx); err != nil {
		return nil, err
	}

	plan := newPlanBuilder(VerbPrune, p.Snap, &p.Request)
	plan.SideBySide, plan.Findings = HostsAtOnce, []finding.Finding{plan.pd()}
	p.plan = plan

	running, _ := p.PD.Operators(ctx) // else PD cancels them itself, some minutes later
	futile := diagnose.WaitForDead(running, p.census.stores, p.census.readAt)

	plan.planCancel(slices.DeleteFunc(futile, func(f diagnose.Futile) bool {
		return !plan.leaving[f.Store]
	}))

	eachHost(ctx, p.Cleanings, (*Cleaning).judge)

	var forgotten []*deployment
	var late []*cluster.Store

	someAnswer := slices.ContainsFunc(p.Cleanings, func(c *Cleaning) bool { return c.seen != nil })

	// Where each store is refused before anything was agreed to, a person has to act: time cures nothing.
	anyWaits := p.PostponeAll && (p.Approved || slices.ContainsFunc(p.Cleanings, func(c *Cleaning) bool {
		return finding.Verdict(c.checks) != finding.Problem
	}))

	for _, c := range p.Cleanings {
		waitsForHost := someAnswer && c.silent && finding.Verdict(c.checks) == finding.Unknown
		c.guardShared()

		if anyWaits || waitsForHost {
			c.postpone()
		}

		plan.Findings = append(plan.Findings, c.checks...)

		endsClean := c.Postponed == nil && c.planSteps()
		if s := p.Snap.Store(c.id); s != nil && !endsClean {
			late = append(late, s)
		}

		if c.Postponed == nil && c.node != "" {
			forgotten = append(forgotten, &c.deployment)
		}
	}

	if !p.PostponeAll { // they get a plan of their own
		plan.Stores = slices.DeleteFunc(plan.Stores, func(s change.PlannedStore) bool {
			return slices.ContainsFunc(p.Cleanings, func(c *Cleaning) bool { return c.id == s.ID && c.Postponed != nil })
		})
	}

	for i := range plan.Stores {
		plan.planStopEviction(&plan.Stores[i], UndoRecord{}, false)
	}

	p.planForgetting(plan, "", forgotten)
	p.planRecords(late)

	return plan.Plan, ctx.Err()
}

// postpone lets a refusal stop this store only.
func (c *Cleaning) postpone() {
	c.Postponed = change.Err(VerbPrune, slices.Clone(c.checks))

	for i := range c.checks {
		if f := &c.checks[i]; f.Result != finding.OK {
			f.Result = finding.Warning
		}
	}
}

// planRecords plans to remove PD's records, or says why they stay. late are the stores of this run
// whose hosts will not be clean.
func (p *Prune) planRecords(late []*cluster.Store) {
	// Whichever concurrent plan finishes last removes the records.
	isConcurrent := func(s *cluster.Store) bool { return slices.Contains(p.Concurrent, s.ID) }

	if unclean := append(slices.DeleteFunc(p.unclean(p.Snap.Stores), isConcurrent), late...); len(unclean) > 0 {
		f := finding.Finding{
			Name:    "records",
			Result:  finding.Warning,
			Stores:  cluster.StoreIDs(unclean),
			Summary: p.stayListed(unclean),
		}

		if gone := cluster.StoresThat(p.Snap.Stores, (*cluster.Store).Gone); len(gone) > len(unclean) {
			f.Summary += "; PD lists the clean stores for 30 days, too, as it can only drop all at once"
		}

		// A refusal has its own advice, and so has a store that waits.
		waits := slices.ContainsFunc(p.Cleanings, func(c *Cleaning) bool { return c.Postponed != nil })

		if len(late) > 0 && !p.Destroyed && p.plan.Err() == nil && !waits {
			f.Next = advice.OneOf(
				advice.New("if the host comes back: %v", p.PruneWith),
				advice.New("if the machine was destroyed: %v",
					p.PruneWith.WithStores(cluster.StoreIDs(late)...).With(advice.Destroyed)))
		}

		p.plan.Findings = append(p.plan.Findings, f)

		return
	}

	ids := cluster.StoreIDs(cluster.StoresThat(p.Snap.Stores, (*cluster.Store).Gone))
	object := cluster.StoresText(ids) + " from PD"

	p.plan.Add(change.Step{
		Kind:   StepRemoveTombstone,
		Done:   len(ids) == 0,
		Text:   "remove " + object,
		Object: object,
		Do:     p.removeRecords,
	})
}

// removeRecords looks again: deleting may have taken hours, and other stores may have become
// Tombstone since.
func (p *Prune) removeRecords(ctx context.Context) (string, error) {
	stores, _, err := p.PD.Stores(ctx)
	if err != nil {
		return "", fmt.Errorf("read the stores before their records go: %w", err)
	}

	if p.Removed, err = state.ReadHosts(ctx, p.Record); err != nil {
		return "", err
	}

	if others := p.unclean(stores); len(others) > 0 {
		return "", &change.SkipError{Why: p.stayListed(others)}
	}

	return "", p.PD.RemoveTombstones(ctx)
}

// unclean are the Tombstone stores whose hosts were not seen clean, but for those of this run. PD
// removes the records of all Tombstone stores at once.
func (p *Prune) unclean(stores []cluster.Store) []*cluster.Store {
	return cluster.StoresThat(stores, func(s *cluster.Store) bool {
		mine := slices.ContainsFunc(p.Cleanings, func(c *Cleaning) bool {
			return c.id == s.ID
		})

		return s.Gone() && !mine && !p.Removed.CleanOf(s)
	})
}

// Records reports whether PD has records that can go, as after a run that was cut off between the
// topology and PD. Else it says why they stay, if there are any.
func (p *Prune) Records() (removable bool, stay string) {
	if unclean := p.unclean(p.Snap.Stores); len(unclean) > 0 {
		return false, p.stayListed(unclean)
	}

	return len(cluster.StoresThat(p.Snap.Stores, (*cluster.Store).Gone)) > 0, ""
}

// recordsLast is how long PD keeps the record of a Tombstone store after its last heartbeat
// (gcTombstoneInterval, PD 6.5 to master).
const recordsLast = 30 * 24 * time.Hour

func (p *Prune) stayListed(stores []*cluster.Store) string {
	until := ""

	if cluster.ParseRelease(p.Snap.PDVersion).AtLeast(6, 5) {
		for _, s := range stores {
			until = max(until, " until "+day(s.LastHeartbeat.Add(recordsLast)))
		}
	}

	text := humanize.Word(len(stores),
		"%s stays listed as Tombstone%s, so that its old disk cannot join again",
		"%s stay listed as Tombstone%s, so that their old disks cannot join again")

	return fmt.Sprintf(text, cluster.StoresText(cluster.StoreIDs(stores)), until)
}

// errNoDeployDir is the error for a store that was not deployed as tiup does it.
var errNoDeployDir = errors.New("PD does not know where it was deployed")

// inspect asks the host about all that is to go. It returns the host if it could log in.
func (c *Cleaning) inspect(ctx context.Context) (Host, error) {
	if c.successor != nil {
		return nil, fmt.Errorf("%s has its address", c.successor)
	}

	h, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}

	if c.Unit == "" {
		if err := c.findInstance(ctx, h); err != nil {
			return h, err
		}
	}

	now := c.prune.census.storeReading
	if now.stores == nil { // the check of the census is inconclusive then
		now = c.snapshotStores()
	}

	if err := c.inspectOwnership(ctx, h, now); err != nil {
		return h, err
	}

	more := slices.Clone(c.goes.ExporterUnits)

	for _, dir := range c.goes.Deletions {
		if dir.Why == topology.ExporterDir {
			more = append(more, "+"+dir.Path)
		}
	}

	for _, dir := range slices.Concat(c.goes.Others, c.DataDirs) {
		more = append(more, "="+dir)
	}

	c.seen, err = c.askHost(ctx, h, whatGoes, more...)

	return h, err
}

// findScript prints the unit and the data of the store in the deploy directory $1. The scripts of
// TiKV name the data directory, and so does the configuration of TiFlash.
const findScript = `for f in /etc/systemd/system/*.service "$HOME"/.config/systemd/user/*.service; do
  [ ! -f "$f" ] || ! grep '^ExecStart=' "$f" | grep -qF -- "$1/scripts/" || printf 'unit\t%s\n' "${f##*/}"
done
for f in "$1"/scripts/run_*.sh; do
  [ ! -f "$f" ] || sed -n 's/.*--data-dir[= ]*"\{0,1\}\([^" ]*\).*/data\t\1/p' "$f"
done
[ ! -f "$1/conf/tiflash.toml" ] || sed -n -e 's/^path *= *"\(.*\)".*/data\t\1/p' \
  -e '/^ *dir *= *\[/{s/[][" ]//g;s/^dir=/data\t/p}' "$1/conf/tiflash.toml"
[ ! -d "$1" ] || ls "$1"/scripts/run_*.sh >/dev/null 2>&1 || echo unknown
echo end`

// findInstance asks the host for what PD does not know of a store outside the topology. A host on
// which nothing of it is left has a unit that does not exist.
func (c *Cleaning) findInstance(ctx context.Context, h Host) error {
	if c.DeployDir == "" {
		return errNoDeployDir
	}

	find := c.script("find-files", "", findScript, c.DeployDir)
	find.ReadOnly = true

	out, err := h.Run(ctx, find)
	if err != nil || !strings.HasSuffix(out, "end\n") {
		return cmp.Or(err, fmt.Errorf("find %s on its host: the answer is not complete: %q", c.ID, out))
	}

	c.Unit = c.usualUnit()

	for line := range strings.Lines(out) {
		switch kind, value, _ := strings.Cut(strings.TrimSpace(line), "\t"); kind {
		case "unit":
			if validate.Unit(value) == nil {
				c.Unit = value
			}

		case "unknown":
			c.refuse("paths",
				c.DeployDir+" has no scripts of tiup, so its data cannot be found", advice.Text(byHand))

		case "data":
			for dir := range strings.SplitSeq(value, ",") {
				if dir = path.Clean(dir); validate.Path(dir) == nil {
					c.DataDirs = append(c.DataDirs, dir)
				}
			}
		}
	}

	c.divide()

	return nil
}

// planSteps plans what is done on the host, and reports whether it is clean then.
func (c *Cleaning) planSteps() bool {
	found := c.found()

	if found {
		for _, name := range append([]string{c.Unit}, c.goes.ExporterUnits...) {
			c.planUnit(name)
		}

		for _, dir := range c.deletionOrder() {
			c.planDir(dir)
		}
	}

	// An old TiKV could start with data that stays.
	endsClean := found && c.Withheld == nil && len(c.remainingDataDirs()) == 0
	endsClean = endsClean && !slices.ContainsFunc(c.goes.Refused, func(kept topology.Refusal) bool {
		return kept.Why == topology.DataDir && c.seen.dirs[kept.Path].data
	})

	destroyed := c.prune.Destroyed && !found
	s := change.Step{Kind: StepCleanLater}

	switch {
	case endsClean:
		s.Kind, s.Text = StepCleaned, "note that "+c.name()+" is clean"

	case destroyed:
		s.Text = "note that the machine of " + c.name() + " was destroyed; ebb asks no more about it"

	default:
		s.Text = fmt.Sprintf("note that %s on %s is still to be cleaned", c.name(), c.login)
		s.Done = !found && c.node == "" && c.Removed.Of(c.id).ID != 0
		c.leftover = c.describeLeftover(found)
	}

	c.add(s, func(ctx context.Context) error {
		err := c.note(ctx, state.RemovedHost{Clean: endsClean, Destroyed: destroyed, BegunOn: c.begunOn})
		if err == nil && endsClean {
			err = state.DeleteDisk(ctx, c.Record, c.ownership.Fingerprints().StoreID)
		}

		c.finished = err == nil // no step of a host is made after one that has failed

		return err
	})

	return endsClean
}

func (c *Cleaning) describeLeftover(found bool) string {
	switch {
	case c.seen == nil:
		return "its host " + c.login + " could not be inspected"
	case !found:
		return "its disk was not found on " + c.login
	}

	return "some of its files remain on " + c.login
}

// add plans a step for the host. The steps of one machine are made one after the other.
func (c *Cleaning) add(s change.Step, do func(context.Context) error) {
	s.StoreID, s.Host = c.id, c.login
	s.Group, s.Aside = "host "+c.login, true
	s.Do = func(ctx context.Context) (string, error) { return "", do(ctx) }

	c.prune.plan.Add(s)
}

// addCommand plans a command on the host.
func (c *Cleaning) addCommand(s change.Step, command Command) {
	c.add(s, func(ctx context.Context) error {
		if err := c.begin(ctx); err != nil {
			return err
		}

		if _, err := c.host.Run(ctx, command); err != nil {
			return fmt.Errorf("%s: %w", s.Text, err)
		}

		return nil
	})
}

// begin comes before the first step on the host. It takes the census again, and notes the machine:
// a later run that finds nothing then knows whether this was the right one.
func (c *Cleaning) begin(ctx context.Context) error {
	if c.host != nil {
		return nil
	}

	now := c.prune.count(ctx, c.readStores(ctx))

	err := cmp.Or(
		change.Err(VerbPrune, []finding.Finding{c.drained(ctx, now)}),
		c.taken(now.stores, c.seen.value("started")))
	if err != nil {
		return err
	}

	h, err := c.connect(ctx)
	if err != nil {
		return err
	}

	if err := c.verifyHostUnchanged(ctx, h, now.storeReading); err != nil {
		return err
	}

	if err := c.saveDisk(ctx); err != nil {
		return err
	}

	if machine := c.seen.value("machine"); c.id != 0 && c.begunOn != machine {
		c.begunOn = machine
		if err := c.note(ctx, state.RemovedHost{BegunOn: machine}); err != nil {
			return err
		}
	}

	c.host = h

	return nil
}

// removeUnit disables the unit $1, and removes its file. Only root, or the login user itself, can
// put a link there. A mask is one.
const removeUnit = `[ -L "$units/$1" ] || [ ! -e "$units/$1" ] || ctl disable -- "$1" || exit
rm -f -- "$units/$1" && ctl daemon-reload`

func (c *Cleaning) planUnit(name string) {
	u, file := c.seen.units[name], path.Join(c.seen.value("units"), name)

	c.addCommand(change.Step{
		Kind: StepStopUnit,
		Unit: name,
		Done: !u.active(),
		Text: "stop " + name + " on " + c.login,
	}, c.script("stop-unit", "stop "+name, stopUnit, name, stopSeconds))

	if name == c.Unit {
		c.add(change.Step{
			Kind: StepVerifyStopped,
			Unit: name,
			Text: "verify that no process uses the directories of " + c.name() +
				" and that nothing listens on its ports",
		}, c.verifyStopped)
	}

	c.addCommand(change.Step{
		Kind: StepRemoveUnitFile,
		Unit: name,
		Path: file,
		Done: !u.exists() || u["FragmentPath"] == "",
		Text: "disable it, and remove its unit file " + file,
	}, c.script("remove-unit", "", removeUnit, name))
}

// verifyStopped waits half a minute for the processes and ports of the store to go.
func (c *Cleaning) verifyStopped(ctx context.Context) error {
	err := c.begin(ctx)

	for seconds := 30; err == nil; seconds-- {
		now, failed := c.askHost(ctx, c.host, whatRuns)
		if failed != nil {
			return failed
		}

		switch running, _ := now.running(); {
		case running == "":
			return nil

		case seconds == 0:
			return fmt.Errorf("verify that %s has stopped: it has not: %s", c.name(), running)
		}

		err = c.Sleep(ctx, time.Second)
	}

	return err
}

func (c *Cleaning) planDir(dir topology.Directory) {
	seen := c.seen.dirs[dir.Path]
	at := fmt.Sprintf("%s directory %s:%s (%s)", dir.Why, c.login, dir.Path, humanize.FormatBytes(seen.bytes))
	s := change.Step{
		Kind:  StepDelete,
		Path:  dir.Path,
		Bytes: seen.bytes,
		Done:  !seen.exists,
		Text:  "delete " + at,
	}

	switch {
	case s.Done:

	case c.KeepsData():
		s.Kind, s.To = StepRename, dir.Path+".ebb-"+c.Snap.ReadAt.UTC().Format("20060102T150405")
		s.Text = "rename " + at + " to " + s.To

	case slices.Contains(c.seen.said["mount"], dir.Path):
		s.Kind, s.Text = StepEmpty, "delete everything in "+at+", which is a mount point"
	}

	c.addCommand(s, removal(s.Kind, c.proofs[dir.Path], s.To))
}

// removal deletes the directory of a proof, or what is in it, or renames it. It is the only command of ebb
// that removes data of a store, and it fails if the directory is no longer the one that was inspected.
// The evidence is deleted last, so that a deletion that is interrupted or fails can be resumed.
//
// The command stays on one file system and
// follows no symbolic link: whoever owns a directory above could put one there at any moment, and root
// must not follow it. So it changes into the directory, and compares where that leads: the kernel names
// the working directory without symbolic links. What follows acts on names in there. A bind mount of the
// same file system would be followed, as rm and find tell file systems by their device. And a
// disk that is to be emptied must still be mounted.
//
// Nothing can end a deletion on a disk that hangs, and it has hours. So a small write comes first, for
// which no one waits longer than 20 s.
func removal(kind change.Kind, proof ownership.Proof, to string) Command {
	const enter = `[ -n "$1" ] || { echo "no proof of ownership" >&2; exit 1; }
mounted=$(while read -r _ _ _ _ at _; do
  case $at in "$6" | "$6"/*) printf '%s\n' "$at" ;; esac
done </proc/self/mountinfo) || exit
[ "$(printf %s "$mounted" | uniq)" = "$4" ] || { echo "the mounts at $1 have changed" >&2; exit 1; }
cd -P -- "$2" || exit
[ "$(readlink /proc/self/cwd)" = "$2" ] || { echo "a symbolic link is on the way to $2 now" >&2; exit 1; }
[ ! -L "./$3" ] || { echo "$1 is a symbolic link now" >&2; exit 1; }
(exec 2>/dev/null; { touch -ch -- "./$3"; echo; } &) | timeout 20 head -n 1 >/dev/null ||
  { echo "the disk of $1 does not answer" >&2; exit 1; }
[ "$(stamp "./$3")" = "$7" ] || { echo "$1 has changed since it was inspected" >&2; exit 1; }
`

	const deleteFiles = `target=./$3
delete() { find "$target" -xdev ! -type d "$@" -delete; }
delete ! -name IDENTITY ! -name last_tikv.toml ! -name '*tikv*.log' \
  ! -name run_tikv.sh ! -name tiflash.toml ! -name 'run_*_exporter.sh' &&
  delete -name last_tikv.toml &&
  delete -name IDENTITY &&
  delete -name '*tikv*.log' &&
  `

	script := map[change.Kind]string{
		StepDelete: deleteFiles + `rm -rf --one-file-system -- "./$3" && [ ! -e "./$3" ]`,
		StepEmpty:  deleteFiles + `find . -xdev -mindepth 1 -delete`,
		StepRename: `[ ! -e "./$5" ] && [ ! -L "./$5" ] && mv -T -- "./$3" "./$5"`,
	}[kind]

	dir := proof.Dir()

	parent, name, mount := path.Dir(dir), path.Base(dir), ""
	if kind == StepEmpty {
		parent, name, mount = dir, ".", escapeMount.Replace(dir)
	}

	return Command{
		Argv: []string{
			"sh", "-c", ownership.ShellFunctions + enter + script, "sh",
			dir, parent, name, mount, path.Base(to), escapeMount.Replace(dir), proof.Stamp(),
		},
		Name:    string(kind),
		Timeout: 6 * time.Hour, // terabytes on a slow disk
		Doing:   fmt.Sprintf("%s %s", kind, dir),
	}
}
