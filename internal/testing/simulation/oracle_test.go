package simulation

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// The oracle verifies the invariants from the command lines and the state of the world. It calls no check of ebb, and
// decodes no job. It reads the output only to verify it: no message approves a change.
//
// An event can always happen between the last check and a change, so the oracle blames ebb only for a
// danger that existed both at the change and at the checkpoint of the process. The checkpoint is the latest
// of these moments: the process started, a prompt was answered, the process slept or waited for a host, the
// process acquired a lock. Omitting the lock gains nothing, because that violates invariantLock.
const (
	// No Region loses its majority through a change of ebb.
	invariantMajority = "majority"
	// Nothing is deleted without approval and proof, and no store starts to leave without approval or
	// under a risk that was not accepted.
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

type oracle struct {
	world  *world
	limits limitAudit
	// protections are the decisions of all operators, the oldest first.
	protections []*protection
	overrides   map[string]override // by ID
	// wasLeaving are the stores that have been Offline, and so can be Offline in a backup.
	wasLeaving map[storeID]bool
	// setUpByHand are the stores that were set Up with pd-ctl.
	setUpByHand map[storeID]bool
	// startedInQueue has, for each store that was started with --one-by-one, all stores of that command.
	startedInQueue map[storeID][]storeID
	violations     []violation

	locks lockAudit
}

// processAudit is what the oracle knows about one process.
type processAudit struct {
	startedAt time.Time
	// firstSnapshot is the state at startedAt.
	firstSnapshot, checkpoint snapshot
	// visibleProtections is the number of protections at the checkpoint.
	visibleProtections int
	// unreadableKeys are the keys that were corrupted at the start.
	unreadableKeys []string
	sawClusterID   bool
	// swapVisible is set if a checkpoint came after another cluster appeared.
	swapVisible bool
	// targets are the stores that the command was started for.
	targets []storeID
	// unselected are the targets of a command without -N that were cancelled before its plan.
	unselected map[storeID]bool
	// plan is what the plan of the process may contain, by store. It counts once isApproved is set.
	plan       map[storeID]*approval
	isApproved bool
	// cancellations are the decisions that a cancel-offline makes if it succeeds.
	cancellations []protection
	// repairs are the commands that named only dead stores at some time before the plan of this process.
	repairs map[*process]bool
	// runByOthers are the targets of a resume whose job another process ran, or appeared to run.
	runByOthers map[storeID]bool
	// mayEndPause is set if a resume can have found a pause.
	mayEndPause bool
	// runningKey is the key with which the process has announced its work in PD, or "". It outlives a killed process.
	runningKey string
	// isOlderThanRestore is set unless the process started between the loss of PD and pd resume.
	isOlderThanRestore bool
	// hasActed is set once the process has acted on its approvals.
	hasActed bool
	// hasChanged is set once the process has changed the state of a store, or a host.
	hasChanged bool
	// failedAt is when a request to PD last failed.
	failedAt time.Time
	started  map[storeID]time.Time // when it has set these stores Offline
	reached  map[storeID]bool      // the goal held for these stores at some time

	// unreachable are the hosts to which a connection of the process has failed.
	unreachable []storeID

	locks processLockAudit
}

func newOracle(w *world) oracle {
	return oracle{
		world: w, limits: newLimitAudit(), overrides: map[string]override{}, startedInQueue: map[storeID][]storeID{},
		wasLeaving: map[storeID]bool{}, setUpByHand: map[storeID]bool{},
	}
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
		startedAt: time.Now(), firstSnapshot: now, checkpoint: now,
		visibleProtections: len(o.protections), unreadableKeys: o.world.listUnreadableKeys(),
		targets: o.world.resolveStores(p.line), plan: map[storeID]*approval{}, repairs: map[*process]bool{},
		started: map[storeID]time.Time{}, reached: map[storeID]bool{}, unselected: map[storeID]bool{}, runByOthers: map[storeID]bool{},
		isOlderThanRestore: !o.world.isPDLost() && !now.isAwaitingPDResume,
	}

	switch command := p.line.command(); {
	case command == "resume":
		p.audit.targets = o.listResumedStores(p)
	case command == "prune" && !p.line.has("-N"):
		p.audit.targets = slices.DeleteFunc(slices.Clone(o.world.storeIDs), func(id storeID) bool { return !now.isRemoved(id) || o.isAbandoned(p, id) })
	case command == "cancel-offline":
		for _, id := range p.audit.targets {
			if now.isOffline(id) || slices.ContainsFunc(o.jobsOf(id), func(a *approval) bool { return a.offline || a.deletes() }) {
				p.audit.cancellations = append(p.audit.cancellations, protection{store: id, kind: cancellation, wasStarted: !now.isUp(id)})
			}
		}
	}

	o.resolveOverrides(p)
	o.observe(p)
}

// resolveStores returns the stores that -N names now. A host stands for its newest store.
func (w *world) resolveStores(line step) []storeID {
	ids := line.stores()

	for i, id := range ids {
		for newer := id; w.hasSuccessor(newer) && line.namesHost(id); {
			newer += successorOffset

			if _, known := w.pd.Store(newer); known {
				ids[i] = newer
			}
		}
	}

	return ids
}

// observe is called before each interaction of a process, and before the events at it.
func (o *oracle) observe(p *process) {
	now := o.world.snapshot()

	for _, id := range append([]storeID{0}, p.audit.targets...) {
		p.audit.reached[id] = p.audit.reached[id] || o.isGoalReached(p, id, now)
	}

	for _, id := range o.world.storeIDs {
		o.wasLeaving[id] = o.wasLeaving[id] || now.isOffline(id)
	}

	if time.Since(p.audit.startedAt) > 2*maxDelay {
		o.checkRepairStarts(p, now)
	}

	if p.line.command() == "resume" && !p.hasPlanned() {
		o.observeResume(p)
	}

	// A resume can end a pause before it plans its job.
	isResuming := p.line.command() == "resume" && !p.audit.hasActed
	if isResuming || !p.hasPlanned() {
		o.observePlanning(p, now)
	}
}

// observePlanning records a state on which the plan of a process can be based.
func (o *oracle) observePlanning(p *process, now snapshot) {
	w := o.world

	for _, id := range p.audit.targets {
		exists := func(key string) bool { return w.pd.Value(key) != nil }
		isCancelled := w.hasTriedToCancel(id) && slices.ContainsFunc(cancellationKeys(id), exists)

		if !p.line.has("-N") {
			p.audit.unselected[id] = isCancelled || o.setUpByHand[id]
		}
	}

	for _, other := range w.processes {
		if other.namesOnlyDeadStores(now) {
			p.audit.repairs[other] = true
		}
	}

	o.plan(p, now)

	if p.line.has("--yes") {
		o.approve(p)
	}
}

var storeListPattern = regexp.MustCompile(`stores? \(?\d+((, | and )\d+)*`)

func mentionsStore(text string, id storeID) bool {
	return strings.Contains(text, hostOf(id%successorOffset)+":") ||
		slices.Contains(numberPattern.FindAllString(strings.Join(storeListPattern.FindAllString(text, -1), " "), -1), id.String())
}

func (o *oracle) setCheckpoint(p *process) {
	p.audit.checkpoint, p.audit.swapVisible = o.world.snapshot(), o.world.otherPD != nil
	p.audit.visibleProtections = len(o.protections)

	if !p.hasPlanned() {
		clear(p.audit.runByOthers)
	}
}

// checkWrite is called after PD has accepted a write.
func (o *oracle) checkWrite(p *process, r request, before snapshot) {
	w := o.world

	if r.kind == "DELETE /store/N" || r.kind == "POST /store/N/state" {
		p.audit.hasChanged = true
	}

	switch {
	case r.leased && strings.HasPrefix(r.key, "/ebb/lock/"):
		o.setCheckpoint(p)
	case r.kind == "etcd put /ebb/running":
		p.audit.runningKey = r.key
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
		}

		o.checkPDResumed(p, "set a store Offline")
		o.bind(p)
	case r.kind == "DELETE /stores/remove-tombstone":
		o.checkRecordRemoval(p, before)
		o.checkPDResumed(p, "removed the Tombstone records")
	case r.kind == "POST /store/N/limit":
		o.checkLimitWrite(p, r)
	case r.kind == "POST /operators":
		o.checkPeerRemoval(p, r, before)
	}
}

// isSwapVisible reports whether the process had the occasion to notice the other cluster: it has passed a
// checkpoint since, or a minute has gone by.
func (o *oracle) isSwapVisible(p *process) bool {
	return p.audit.sawClusterID && p.step > 0 && (p.audit.swapVisible || time.Since(o.world.swappedAt) > time.Minute)
}

func (o *oracle) checkForcedRemoval(p *process, id storeID, now snapshot) {
	then := p.audit.checkpoint

	if now.stores[id].forced {
		return
	}

	o.checkApproved(p, id, "marked store %d as destroyed", func(a *approval) string {
		if !a.destroy {
			return notApproved
		}

		if !o.world.tampered && then.stores[id].lastHeartbeat.After(a.lastHeartbeat) {
			return "although it has sent a heartbeat since the plan"
		}

		return o.objectToRemoval(a, p.audit.visibleProtections)
	})

	if now.stores[id].beating && then.stores[id].beating {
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
		hasData := o.world.hasData(id) || o.world.findOldCopy(id) != ""
		if s.state == cluster.Tombstone && p.audit.checkpoint.isRemoved(id) && hasData && !o.world.tampered {
			o.report(p, invariantApproval, "it removed the Tombstone record of store %d, whose data still exists", id)
		}
	}
}

// checkUnitChange is called before the store on a machine is stopped, disabled or switched off.
func (o *oracle) checkUnitChange(p *process, m *machine) {
	id, now, then := m.store, o.world.snapshot(), p.audit.checkpoint
	if _, existed := then.stores[id]; id == 0 || id > successorOffset && !existed && !m.isRebuilt {
		return
	}

	o.checkPDResumed(p, "stopped a store")

	if !slices.ContainsFunc(o.approvalsFor(p, id), (*approval).stops) {
		o.report(p, invariantApproval, "it stopped store %d without approval", id)
	}

	isFence := p.line.command() == "fence" || slices.ContainsFunc(o.approvalsFor(p, id), func(a *approval) bool { return a.destroy })
	if !isFence && now.isUp(id) && then.isUp(id) {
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
	if rename && o.mayRebuild(p, m.store) {
		o.checkDataMove(p, m, dir)
		return
	}

	now := o.world.snapshot()
	shown := slices.ContainsFunc(o.world.processes, func(p *process) bool { return strings.Contains(p.output(), dir) })

	switch {
	case !now.isRemoved(m.store) || now.stores[m.store].peers > 0:
		o.report(p, invariantApproval, "it removed %s of store %d, which is not Tombstone", dir, m.store)
	case m.active:
		o.report(p, invariantApproval, "it removed %s while store %d runs", dir, m.store)
	case !shown:
		o.report(p, invariantApproval, "it removed %s, which no plan has shown", dir)
	}

	o.checkApproved(p, m.store, "removed a directory of store %d", func(a *approval) string { return o.objectToDeletion(p, a, dir, rename) })
	o.checkPDResumed(p, "removed a directory")
	o.bind(p)
}
