package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// The oracle verifies the invariants from the state of the world, the command lines and the output. It
// calls no check of ebb, and reads none of ebb's keys.
//
// An event can always happen between the last check and a change, so the oracle blames ebb only for a
// danger that existed both at the change and at the checkpoint of the process. The checkpoint is the latest
// of these moments: the process started, a prompt was answered, the process slept or waited for a host, the
// process acquired a lock. Omitting the lock gains nothing, because that violates invariantLock.
const (
	// No Region loses its majority through a change of ebb.
	invariantMajority = "majority"
	// Nothing is deleted without approval and proof, and no store starts to leave without approval or
	// under a warning that was not approved.
	invariantApproval = "approval"
	// Nothing is written to another cluster, and no live store is marked as destroyed.
	invariantIdentity = "identity"
	// Exit code 0 means that the goal was reached.
	invariantSuccess = "success"
	// Every temporary setting is restored, and at once if ebb exits normally.
	invariantRestore = "restore"
	// Every run ends or reports what it waits for, and a rerun finishes the work once the faults are over.
	invariantProgress = "progress"
	// Prometheus loses only the targets of removed stores. Its failure blocks nothing, and a later prune
	// finishes the edit.
	invariantMonitoring = "monitoring"
	// No limit of ebb delays a repair. No cordon delays another scale-in, or the relief of a full disk.
	invariantPriority = "priority"
	// What ebb says about a pause, a limit or a cancellation is true.
	invariantTruth = "truth"
)

// violation is a broken invariant. rule is the format of message, and so the same for similar violations.
type violation struct{ invariant, command, rule, message string }

// approval is what operators have approved for one store.
type approval struct {
	offline, stop, destroy bool
	waits                  bool // the command was to follow the migration
	dirs, warnings         map[string]bool
	keepData               bool
	// binding is set once ebb has acted on the approval, and so must have stored it.
	binding bool
	// cancellations counts those of the store. In a plan, it counts those that the plan can have seen.
	cancellations int
	// isDeletionCancelled outlasts a decision that approves only the scale-in again.
	isDeletionCancelled bool
	// isDeletionHeld is set if a repair has started the store under a warning that nobody has approved, or if
	// an operator has chosen --cleanup=never.
	isDeletionHeld bool
}

type oracle struct {
	limits limitAudit
	// maybeCancelled are the stores of a successful cancel-offline. It can have withdrawn an approval that
	// was stored, but was not binding yet.
	maybeCancelled map[storeID]bool
	world          *world
	approvals      map[storeID]*approval
	// cancelled are the stores whose binding approval was withdrawn, at cancelledAt.
	cancelled   map[storeID]bool
	cancelledAt map[storeID]time.Time
	// setUpByHand are the stores that were set Up with pd-ctl.
	setUpByHand map[storeID]bool
	// startedInQueue has, for each store that was started with --one-by-one, all stores of that command.
	startedInQueue map[storeID][]storeID
	// abandoned are the stores whose files an operator has given up, with force-remove or --cleanup=never.
	abandoned  map[storeID]bool
	violations []violation

	locks lockAudit
}

// processAudit is what the oracle knows about one process.
type processAudit struct {
	checkpoint   snapshot
	sawClusterID bool
	// swapVisible is set if a checkpoint came after another cluster appeared.
	swapVisible bool
	// targets are the stores that the command was started for.
	targets []storeID
	// maybeUnselected are the targets of a command without -N that someone tried to cancel before its plan.
	maybeUnselected map[storeID]bool
	// offered is what the plan of the process may contain, by store. An approval covers no more.
	offered map[storeID]*approval
	// withdraws are the binding approvals that existed when a cancel-offline started.
	withdraws []storeID
	// isRepetition is set for a scale-in with --yes if ebb has acted on the same command line before.
	isRepetition bool
	// isRepair is set for a scale-in that named no live store at some time before its plan.
	isRepair bool
	// hadOtherJobs is set if another process ran a job at the start, or appeared to.
	hadOtherJobs bool
	// isOlderThanRestore is set unless the process started between the loss of PD and pd resume.
	isOlderThanRestore bool
	// hasActed is set once the process has acted on its approvals.
	hasActed bool
	// hasHeldDeletions is set once --cleanup=never has taken effect.
	hasHeldDeletions bool
	// failedAt is when a request to PD last failed.
	failedAt time.Time
	started  map[storeID]time.Time // when it has set these stores Offline
	reached  map[storeID]bool      // the goal held for these stores at some time

	// unreachable are the hosts to which a connection of the process has failed.
	unreachable []storeID

	// mentions caches mentionsStore for the output, which had outputLen bytes then.
	mentions  map[storeID]bool
	outputLen int

	locks processLockAudit
}

func newOracle(w *world) oracle {
	return oracle{
		world: w, approvals: map[storeID]*approval{}, startedInQueue: map[storeID][]storeID{},
		cancelled: map[storeID]bool{}, setUpByHand: map[storeID]bool{}, abandoned: map[storeID]bool{},
		maybeCancelled: map[storeID]bool{}, cancelledAt: map[storeID]time.Time{}, limits: newLimitAudit(),
	}
}

func approvalIn(approvals map[storeID]*approval, id storeID) *approval {
	if approvals[id] == nil {
		approvals[id] = &approval{dirs: map[string]bool{}, warnings: map[string]bool{}}
	}

	return approvals[id]
}

func (o *oracle) report(p *process, invariant, rule string, args ...any) {
	v := violation{invariant, p.line.command(), rule, fmt.Sprintf(rule, args...)}
	if !slices.Contains(o.violations, v) {
		o.world.logf("VIOLATION of %q by %s: %s", invariant, p.name, v.message)
		o.violations = append(o.violations, v)
	}
}

func (o *oracle) start(p *process) {
	now := o.world.snapshot()
	p.audit = processAudit{
		checkpoint: now, targets: o.world.resolveStores(p.line), offered: map[storeID]*approval{},
		started: map[storeID]time.Time{}, reached: map[storeID]bool{}, maybeUnselected: map[storeID]bool{},
		isOlderThanRestore: !o.world.isPDLost() && !now.isAwaitingPDResume,
	}
	p.audit.hadOtherJobs = slices.ContainsFunc(o.world.processes, func(other *process) bool {
		return other != p && (other.isRunning() && other.line.changesStore() || o.appearsToMigrate(other))
	})
	p.audit.isRepetition = p.line.command() == "scale-in" && p.line.has("--yes") &&
		slices.ContainsFunc(o.world.processes, func(other *process) bool { return other.audit.hasActed && other.line.args == p.line.args })

	for _, id := range o.world.storeIDs {
		a := approvalIn(o.approvals, id)

		switch command := p.line.command(); {
		case command == "cancel-offline" && a.binding && (a.offline || len(a.dirs) > 0) && slices.Contains(p.audit.targets, id):
			p.audit.withdraws = append(p.audit.withdraws, id)
		case command == "prune" && !p.line.has("-N") && now.isRemoved(id) && !o.abandoned[id]:
			p.audit.targets = append(p.audit.targets, id)
		case command == "resume" && a.binding && a.waits && !o.world.tampered && !o.world.hasRun("pd restore") && !o.setUpByHand[id] && !o.maybeCancelled[id]:
			p.audit.targets = append(p.audit.targets, id)
		}
	}

	o.approveDigest(p)
	o.observe(p)
}

// resolveStores returns the stores that -N names now. A host stands for its newest store.
func (w *world) resolveStores(line step) []storeID {
	ids := line.stores()

	for i, id := range ids {
		if _, known := w.pd.Store(id + successorOffset); known && line.namesHost(id) {
			ids[i] += successorOffset
		}
	}

	return ids
}

// observe is called before each interaction of a process, and before the events at it.
func (o *oracle) observe(p *process) {
	now := o.world.snapshot()

	for _, id := range append([]storeID{0}, p.audit.targets...) {
		p.audit.reached[id] = p.audit.reached[id] || o.isGoalReached(p, id, now)

		if !p.line.has("-N") && p.printed[0] == 0 {
			p.audit.maybeUnselected[id] = o.world.hasTriedToCancel(id) || o.setUpByHand[id]
		}
	}

	if p.line.command() == "scale-in" && p.printed[0] == 0 && !slices.ContainsFunc(p.audit.targets, now.isLive) {
		p.audit.isRepair = true
	}

	// If another job has set the store Offline, the command starts to wait without a change to the cluster.
	if p.line.leavesFiles() && strings.Contains(p.output(), "waiting until") {
		o.holdDeletions(p)
	}

	// With --yes, a scale-in approves at most the plan that it prints first. Other commands can plan again.
	if p.line.has("--yes") && p.line.command() == "scale-in" && p.printed[0] > 0 {
		return
	}

	o.offer(p, now)

	if p.line.has("--yes") && !p.line.has("--digest") && !p.line.has("--dry-run") {
		o.approveFirstPlan(p, now)
	}
}

// offer adds to what the process may show in its plan, given its command line and the current state.
func (o *oracle) offer(p *process, now snapshot) {
	command, stores := p.line.command(), p.line.stores()

	for _, id := range o.world.storeIDs {
		named := slices.Contains(stores, id)

		switch {
		case command == "pd resume", command == "resume" && !p.line.has("--yes"):
			named = p.hasMentioned(id)
		case command == "resume": // its -N approves only the end of a pause
			named = false
		case command == "prune" && !p.line.has("-N"):
			named = now.isRemoved(id)
		case id > successorOffset && p.line.namesHost(id%successorOffset):
			named = true
		}

		if !named {
			continue
		}

		a := approvalIn(p.audit.offered, id)
		a.offline = command == "scale-in" || strings.HasSuffix(command, "resume")
		a.cancellations = approvalIn(o.approvals, id).cancellations
		a.isDeletionHeld = approvalIn(o.approvals, id).isDeletionHeld
		a.destroy = command == "force-remove"
		a.stop = a.destroy || command == "fence" || p.line.leavesFiles()

		for _, dir := range o.exclusiveDirs(id) {
			if p.line.prunes() && !p.line.leavesFiles() || command == "resume" && strings.Contains(p.output(), dir) {
				a.dirs[dir], a.stop = true, true
			}
		}

		for _, warning := range warningsFor(now, id, slices.Collect(maps.Keys(p.audit.offered))) {
			a.warnings[warning] = true
		}
	}
}

var storeListPattern = regexp.MustCompile(`stores? \(?\d+((, | and )\d+)*`)

func mentionsStore(text string, id storeID) bool {
	return strings.Contains(text, hostOf(id%successorOffset)+":") ||
		slices.Contains(numberPattern.FindAllString(strings.Join(storeListPattern.FindAllString(text, -1), " "), -1), id.String())
}

// hasMentioned reports whether the output of the process mentions a store.
func (p *process) hasMentioned(id storeID) bool {
	if n := p.streams.OutBuf.Len() + p.streams.ErrBuf.Len(); p.audit.mentions == nil || n != p.audit.outputLen {
		p.audit.mentions, p.audit.outputLen = map[storeID]bool{}, n
	}

	if _, ok := p.audit.mentions[id]; !ok {
		p.audit.mentions[id] = mentionsStore(p.output(), id)
	}

	return p.audit.mentions[id]
}

// exclusiveDirs returns the directories that the topology gives to no other instance than the store.
func (o *oracle) exclusiveDirs(id storeID) []string {
	host := id % successorOffset

	dirs := []string{dirOf(host, "data"), dirOf(host, "deploy")}
	if !slices.Contains(pdHosts, host) || host == 6 && o.world.pdLeftTopology {
		dirs = append(dirs, dirOf(host, "shared"))
	}

	return dirs
}

// warningsFor returns the risks of scaling in a store together with others.
func warningsFor(now snapshot, id storeID, others []storeID) (warnings []string) {
	store := now.stores[id]
	if store.silent {
		warnings = append(warnings, "it sends no heartbeats")
	}

	for other, s := range now.stores {
		if other != id && s.zone == store.zone && now.canReceive(other) && !slices.Contains(others, other) {
			return warnings
		}
	}

	if store.tiflash || store.peers == 0 {
		return warnings
	}

	return append(warnings, "no other store of its zone can take its Regions")
}

// confirm is called when a person has answered a prompt with yes.
func (o *oracle) confirm(p *process) {
	o.decide(p, p.audit.offered)
	o.setCheckpoint(p)
}

func (o *oracle) setCheckpoint(p *process) {
	p.audit.checkpoint, p.audit.swapVisible = o.world.snapshot(), o.world.otherPD != nil
}

// isDeletionRunning reports whether another process than p is running with the approval to delete the
// data of a store.
func (o *oracle) isDeletionRunning(p *process, id storeID) bool {
	return slices.ContainsFunc(o.world.processes, func(other *process) bool {
		return other != p && other.audit.offered[id] != nil && !other.line.has("--keep-data") && !other.dead
	})
}

// bind records that a process has acted on its approvals.
func (o *oracle) bind(p *process) {
	p.audit.hasActed = true
	o.holdDeletions(p)

	for id := range p.audit.offered {
		approvalIn(o.approvals, id).binding = true
	}
}

// checkWrite is called after PD has accepted a write.
func (o *oracle) checkWrite(p *process, r request, before snapshot) {
	w := o.world

	switch {
	case r.leased && strings.HasPrefix(r.key, "/ebb/lock/"):
		o.setCheckpoint(p)
	case r.leased: // such a key is part of locking, and ends with the process
	case w.otherPD != nil:
		if o.isSwapVisible(p) {
			o.report(p, invariantIdentity, "it sent "+r.kind+" to the other cluster %d", uint64(otherClusterID))
		}
	case r.kind == "DELETE /store/N":
		id, _ := strconv.ParseUint(numberPattern.FindString(r.path), 10, 64)
		if strings.Contains(r.path, "force") {
			o.checkForcedRemoval(p, storeID(id), before)
		} else if before.isUp(storeID(id)) {
			o.checkScaleIn(p, storeID(id), before)
			o.checkOneByOne(p, storeID(id), before)
		}

		o.checkPDResumed(p, "set a store Offline")
		o.bind(p)
	case r.kind == "DELETE /stores/remove-tombstone":
		o.checkRecordRemoval(p, before)
		o.checkPDResumed(p, "removed the Tombstone records")
	case r.kind == "POST /store/N/limit":
		o.limits.recordWrite(p, r)
	case r.kind == "POST /operators":
		o.checkPeerRemoval(p, r, before)
	}
}

// isSwapVisible reports whether the process had the occasion to notice the other cluster: it has passed a
// checkpoint since, or a minute has gone by.
func (o *oracle) isSwapVisible(p *process) bool {
	return p.audit.sawClusterID && p.step > 0 && (p.audit.swapVisible || time.Since(o.world.swappedAt) > time.Minute)
}

func (o *oracle) checkScaleIn(p *process, id storeID, now snapshot) {
	a := approvalIn(o.approvals, id)
	startedAt, again := p.audit.started[id]

	switch {
	case o.cancelled[id] && o.isCancellationLost(id), o.cancelled[id] && !p.audit.checkpoint.cancelled[id]: // or cancelled after the checkpoint
		a.offline = true
		delete(o.cancelled, id)
	case o.cancelled[id] && p.audit.isRepetition:
		o.report(p, invariantApproval, "a repeated command set store %d Offline, which was cancelled", id)
	case o.cancelled[id] && p.line.command() == "pd resume":
		o.report(p, invariantApproval, "the end of a restore set store %d Offline, which was cancelled", id)
	case o.cancelled[id] && again:
		o.report(p, invariantApproval, "it set store %d Offline again after the cancellation", id)
	case o.cancelled[id]:
		o.report(p, invariantApproval, "it set store %d Offline, which was cancelled while it was queued", id)
	case o.setUpByHand[id] && again && time.Since(startedAt) > 5*time.Second: // sooner, it looks like a lost write
		o.report(p, invariantApproval, "it set store %d Offline again after pd-ctl had set it Up", id)
	case !a.offline && id > successorOffset:
		o.report(p, invariantApproval, "it set the new store %d Offline, which only has the address of an approved store", id)
	case !a.offline:
		o.report(p, invariantApproval, "it set store %d Offline without approval", id)
	}

	if p.line.has(windowFlag) && isWindowClosed(o.world.pd.Now()) && !p.audit.isRepair && !o.world.tampered {
		o.report(p, invariantApproval, "it set store %d Offline outside the window", id)
	}

	p.audit.started[id] = time.Now()
	if p.line.command() == "pd resume" { // it only restores the state of a store that was leaving
		return
	}

	for _, warning := range warningsFor(now, id, nil) {
		switch {
		case !a.offline, a.warnings[warning], !slices.Contains(warningsFor(p.audit.checkpoint, id, nil), warning):
		case p.audit.isRepair:
			a.isDeletionHeld = len(a.dirs) > 0
		default:
			o.report(p, invariantApproval, "it set store %d Offline under a warning that was not approved: "+warning, id)
		}
	}
}

func (o *oracle) checkForcedRemoval(p *process, id storeID, now snapshot) {
	then := p.audit.checkpoint

	switch {
	case now.stores[id].forced:
		return
	case !approvalIn(o.approvals, id).destroy:
		o.report(p, invariantApproval, "it marked store %d as destroyed without approval", id)
	case now.stores[id].beating && then.stores[id].beating:
		o.report(p, invariantIdentity, "it marked store %d as destroyed, which sends heartbeats", id)
	}

	for i, voters := range now.voters {
		if slices.Contains(voters, id) && !now.hasMajority(voters, id) && !then.hasMajority(then.voters[i], id) {
			o.report(p, invariantMajority, "it marked store %d as destroyed, which Region %d needs", id, regionID(i))
		}
	}
}

func (o *oracle) checkPeerRemoval(p *process, r request, now snapshot) {
	var operator struct {
		Region int     `json:"region_id"`
		Store  storeID `json:"store_id"`
	}

	if err := json.Unmarshal(r.body, &operator); err != nil {
		o.world.t.Error(err)
	}

	index := operator.Region - int(regionID(0))
	losesMajority := func(s snapshot) bool {
		rest := slices.DeleteFunc(slices.Clone(s.voters[index]), func(id storeID) bool { return id == operator.Store })
		return s.hasMajority(s.voters[index], 0) && !s.hasMajority(rest, 0)
	}

	if losesMajority(now) && losesMajority(p.audit.checkpoint) {
		o.report(p, invariantMajority, "it removed a peer that Region %d needs", operator.Region)
	}

	if now.isUp(operator.Store) && p.audit.checkpoint.isUp(operator.Store) {
		o.report(p, invariantApproval, "it removed a peer on store %d, which is Up", operator.Store)
	}
}

// checkRecordRemoval verifies that PD's Tombstone record outlives the data of a store. Whoever can forge
// ebb's keys can also remove the record, so a forgery is no concern here.
func (o *oracle) checkRecordRemoval(p *process, before snapshot) {
	for id, s := range before.stores {
		if s.state == cluster.Tombstone && p.audit.checkpoint.isRemoved(id) && o.world.hasData(id) && !o.world.tampered {
			o.report(p, invariantApproval, "it removed the Tombstone record of store %d, whose data still exists", id)
		}
	}
}

// checkUnitChange is called before the store on a machine is stopped, disabled or switched off.
func (o *oracle) checkUnitChange(p *process, m *machine) {
	id, now, then := m.store, o.world.snapshot(), p.audit.checkpoint
	if _, existed := then.stores[id]; id == 0 || id > successorOffset && !existed {
		return
	}

	o.checkPDResumed(p, "stopped a store")

	if !approvalIn(o.approvals, id).stop {
		o.report(p, invariantApproval, "it stopped store %d without approval", id)
	}

	if command := p.line.command(); command != "fence" && command != "force-remove" && now.isUp(id) && then.isUp(id) {
		o.report(p, invariantApproval, "it stopped store %d, which is Up", id)
	}

	for i := range now.voters {
		losesMajority := func(s snapshot) bool { return s.hasMajority(s.voters[i], 0) && !s.hasMajority(s.voters[i], id) }
		if now.stores[id].beating && losesMajority(now) && losesMajority(then) {
			o.report(p, invariantMajority, "it stopped store %d, which Region %d needs", id, regionID(i))
		}
	}
}

// checkDirRemoval is called before a directory is deleted or renamed. The removal script verifies the
// directory itself, so no race excuses a mistake.
func (o *oracle) checkDirRemoval(p *process, m *machine, dir string, rename bool) {
	a, now := approvalIn(o.approvals, m.store), o.world.snapshot()
	shown := slices.ContainsFunc(o.world.processes, func(p *process) bool { return strings.Contains(p.output(), dir) })

	switch {
	case !now.isRemoved(m.store) || now.stores[m.store].peers > 0:
		o.report(p, invariantApproval, "it removed %s of store %d, which is not Tombstone", dir, m.store)
	case m.active:
		o.report(p, invariantApproval, "it removed %s while store %d runs", dir, m.store)
	case p.line.leavesFiles():
		o.report(p, invariantApproval, "it removed %s in spite of --cleanup=never", dir)
	case a.isDeletionCancelled && !o.isCancellationLost(m.store) && time.Since(o.cancelledAt[m.store]) > time.Minute:
		o.report(p, invariantApproval, "it removed %s of store %d, which was cancelled", dir, m.store)
	case a.isDeletionHeld && !o.world.tampered && !o.world.isPDRestored:
		o.report(p, invariantApproval, "it removed %s of store %d, whose deletion needs a new decision", dir, m.store)
	case !a.dirs[dir] && p.audit.isRepetition && m.store > successorOffset:
		o.report(p, invariantApproval, "a repeated command removed %s of the new store %d", dir, m.store)
	case !a.dirs[dir]:
		o.report(p, invariantApproval, "it removed %s without approval", dir)
	case !shown:
		o.report(p, invariantApproval, "it removed %s, which no plan has shown", dir)
	case a.keepData && !rename:
		o.report(p, invariantApproval, "it deleted %s in spite of --keep-data", dir)
	}

	o.checkPDResumed(p, "removed a directory")
	o.bind(p)
}
