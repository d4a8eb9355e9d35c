package simulation

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// This file has the invariants about store limits. Only ebb changes a limit in the simulation, so every limit
// that differs from the configured one is ebb's.

// maxDelay is how long a limit of ebb may delay a move that has priority.
const maxDelay = time.Minute

// limitAudit is what the oracle knows about store limits.
type limitAudit struct {
	// writes has the last write of each limit.
	writes map[pdtest.Bucket]limitWrite
	// delays has the moves with priority that lowered limits prevent.
	delays map[delayedMove]*delay
	// owed has the delayed moves that a command which changed a store has left behind.
	owed map[delayedMove]*process
	// stoppedSince is when a limit was first seen stopped while a store with peers was dead.
	stoppedSince time.Time
}

type limitWrite struct {
	by          *process
	isPermanent bool
}

// delayedMove is the repair of one Region, or all moves off one store.
type delayedMove struct {
	region cluster.RegionID
	from   storeID
	reason pdtest.Reason
}

type delay struct {
	since   time.Time
	buckets []pdtest.Bucket
}

func newLimitAudit() limitAudit {
	return limitAudit{writes: map[pdtest.Bucket]limitWrite{}, delays: map[delayedMove]*delay{}, owed: map[delayedMove]*process{}}
}

// checkLimitWrite records a write of a store limit, and verifies that it lowers none on a PD without TTLs.
func (o *oracle) checkLimitWrite(p *process, r request) {
	var body struct {
		Type string
		Rate float64
	}

	if err := json.Unmarshal(r.body, &body); err != nil {
		p.world.t.Error(err)
	}

	id, _ := strconv.Atoi(numberPattern.FindString(r.path))
	o.limits.writes[pdtest.Bucket{Store: storeID(id), Kind: body.Type}] = limitWrite{p, !strings.Contains(r.path, "ttl")}

	if o.world.plan.withoutTTL && body.Rate < storeLimit {
		o.report(p, invariantRestore, "it lowered the %s limit of store %d on a PD without TTLs", body.Type, id)
	}
}

// isLowered reports whether a bucket refills more slowly than it is configured to.
func (w *world) isLowered(b pdtest.Bucket) bool {
	return w.pd.BucketRate(b.Store).Rate(cluster.LimitType(b.Kind)) < storeLimit
}

// isStopped reports whether the limit of a store lets no Region leave.
func (w *world) isStopped(id storeID) bool { return w.pd.EffectiveLimit(id).RemovePeer < 0.01 }

// isRunning reports whether the process has neither ended nor been killed.
func (p *process) isRunning() bool { return !p.dead && !p.ended }

// followsMigration reports whether the command keeps running while Regions migrate.
func (s step) followsMigration() bool {
	switch s.command() {
	case "tune":
		return s.raisesSpeed()
	case "scale-in":
		return slices.ContainsFunc([]string{"--wait", "--prune", "--one-by-one", "--to", "--speed"}, s.has)
	case "resume", "watch", "force-remove":
		return true
	}

	return false
}

// mayNeedLimits reports whether the command can have limits while Regions migrate. watch only lifts them.
func (s step) mayNeedLimits() bool { return s.followsMigration() && s.command() != "watch" }

func (s step) raisesSpeed() bool { return s.has("--speed") && !s.has("default") }

func (s step) changesStore() bool {
	return slices.Contains([]string{"scale-in", "resume", "cancel-offline", "prune", "force-remove", "pd resume"}, s.command())
}

// follower returns a running job or watch, or nil.
func (w *world) follower() *process {
	if i := slices.IndexFunc(w.processes, func(p *process) bool { return p.isRunning() && p.line.followsMigration() }); i >= 0 {
		return w.processes[i]
	}

	return nil
}

// classify returns the move with priority that a move is part of, and the lowered limits that may not prevent it.
func (o *oracle) classify(m pdtest.Move, now snapshot) (delayedMove, []pdtest.Bucket) {
	lowered := slices.DeleteFunc(slices.Clone(m.Limited), func(b pdtest.Bucket) bool { return !o.world.isLowered(b) })

	// PD repairs one peer of a Region at a time, so a move off a live store can be part of a repair.
	voters := now.voters[m.Region-regionID(0)]
	if m.Reason == pdtest.MissingPeer || m.Reason == pdtest.DownPeer || slices.ContainsFunc(voters, func(id storeID) bool { return !now.isLive(id) }) {
		return delayedMove{region: m.Region, reason: pdtest.DownPeer}, lowered
	}

	// A limit on a leaving store is a pause, which only a repair overrides.
	isPause := func(b pdtest.Bucket) bool { return now.isOffline(b.Store) }
	if slices.ContainsFunc(lowered, isPause) {
		lowered = nil
	}

	return delayedMove{from: m.From, reason: m.Reason}, lowered
}

// checkMoves is called after each round of PD's scheduling. It verifies that no limit of ebb delays a repair, and
// that no cordon keeps all Regions on a store that is leaving or full.
func (o *oracle) checkMoves(moves []pdtest.Move) {
	w, a, now := o.world, &o.limits, o.world.snapshot()
	current := map[delayedMove]*delay{}

	for _, m := range moves {
		if key, lowered := o.classify(m, now); len(lowered) > 0 {
			current[key] = &delay{time.Now(), lowered}
		}
	}

	for _, m := range moves {
		if m.To != 0 {
			w.logf("PD moves Region %d from store %d to store %d (%s)", m.Region, m.From, m.To, m.Reason)
			delete(current, delayedMove{from: m.From, reason: m.Reason})
		}
	}

	maps.DeleteFunc(a.owed, func(key delayedMove, _ *process) bool { return current[key] == nil })

	for key, d := range current {
		responsible := w.follower()
		if responsible == nil || responsible.line.command() == "watch" && key.reason != pdtest.DownPeer && !d.isLeftOver(a) {
			responsible = a.owed[key]
		}

		if earlier := a.delays[key]; earlier != nil && responsible != nil {
			d.since = earlier.since
		}

		if time.Since(d.since) > maxDelay {
			o.reportDelay(responsible, key, d.buckets[0])
		}
	}

	a.delays = current
}

// isLeftOver reports whether the process that has set the limit has ended.
func (d *delay) isLeftOver(a *limitAudit) bool {
	write := a.writes[d.buckets[0]]
	return write.by == nil || !write.by.isRunning()
}

func (o *oracle) reportDelay(p *process, move delayedMove, b pdtest.Bucket) {
	var rule string

	switch {
	case o.world.pd.EffectiveLimit(b.Store).Rate(cluster.LimitType(b.Kind)) >= storeLimit:
		rule = "PD still applies the lifted %s limit of store %d, which delays a move with priority"
	case move.reason == pdtest.OfflinePeer:
		rule = "the %s limit of store %d delays a scale-in"
	case move.reason == pdtest.LowSpace:
		rule = "the %s limit of store %d keeps Regions on a full store"
	case p.isRunning():
		rule = "the %s limit of store %d delays a repair while the command runs"
	default:
		rule = "it has exited, and left the %s limit of store %d to delay a repair"
	}

	o.report(p, invariantPriority, rule, b.Kind, b.Store)
}

// checkRepairsFirst is checkMoves for the scenarios, in which PD repairs nothing. It verifies that no limit stays
// stopped for longer than its TTL while a store is dead.
func (o *oracle) checkRepairsFirst() {
	w, a, now := o.world, &o.limits, o.world.snapshot()

	isDead := func(id storeID) bool { return !now.isLive(id) && !now.isRemoved(id) }
	isStopped := func(id storeID) bool {
		limit := w.pd.EffectiveLimit(id)
		return !now.isRemoved(id) && min(limit.AddPeer, limit.RemovePeer) < 1
	}

	switch {
	case !slices.ContainsFunc(slices.Concat(now.voters...), isDead) || !slices.ContainsFunc(w.storeIDs, isStopped):
		a.stoppedSince = time.Time{}
	case a.stoppedSince.IsZero():
		a.stoppedSince = time.Now()
	case time.Since(a.stoppedSince) > 4*time.Minute:
		o.report(w.processes[0], invariantRestore, "a store limit stays stopped although a store is dead")
	}
}

// checkLimitsAtExit is called when a process exits by itself. Unless another job still needs limits, or PD has just
// failed, all limits except a pause must be the configured ones now.
func (o *oracle) checkLimitsAtExit(p *process) {
	w, a, now := o.world, &o.limits, o.world.snapshot()

	if w.tampered || w.otherPD != nil || w.isPDLost() || time.Since(p.audit.failedAt) < time.Minute {
		return
	}

	if p.line.changesStore() && !p.line.has("--dry-run") && p.exitCode == 0 {
		for key := range a.delays {
			a.owed[key] = p
		}
	}

	isRunningJob := func(other *process) bool { return other.isRunning() && other.line.mayNeedLimits() }
	if slices.ContainsFunc(w.processes, isRunningJob) {
		return
	}

	for b, write := range a.writes {
		rate := w.pd.EffectiveLimit(b.Store).Rate(cluster.LimitType(b.Kind))
		isConfigured := rate == storeLimit || b.Kind == "remove-peer" && rate == w.pd.Limit(b.Store).RemovePeer && rate > storeLimit
		isPause := b.Kind == "remove-peer" && now.isOffline(b.Store) && w.isStopped(b.Store) && w.hasRun("pause")

		switch {
		case now.isRemoved(b.Store), isPause, o.setUpByHand[b.Store]: // pd-ctl can make a temporary limit permanent

		case !write.isPermanent && slices.ContainsFunc(w.processes, o.appearsToMigrate): // the limit is that of its job

		// Two processes of one job can write the same limit. Which of them was last does not matter: the limit stays
		// for the other one, even if that was killed a moment ago.
		case write.by == p && !isConfigured && o.appearsNeeded(b):

		case write.by == p && !isConfigured:
			o.report(p, invariantRestore, "it exited, and left the %s limit of store %d at %v", b.Kind, b.Store, rate)

		case write.by == p && b.Kind == "add-peer" && now.isUp(b.Store) && w.isLowered(b) && w.pd.IsEmpty(b) && !warnsOf(p.output(), b.Store):
			o.report(p, invariantRestore, "it exited without a warning, but PD still applies the lifted limit of store %d", b.Store)
		}
	}
}

// appearsToMigrate reports whether a process was killed with work left, and so recently that PD still has its lease.
// Nobody can tell it from a running one.
func (o *oracle) appearsToMigrate(p *process) bool {
	w, now := o.world, o.world.snapshot()
	isQueued := func(id storeID) bool { return now.isUp(id) && !w.hasTriedToCancel(id) }
	hasLease := time.Since(p.lastInteraction) <= p.audit.locks.leaseTTL+tick // PD ends leases only once in a tick

	return p.dead && p.line.mayNeedLimits() && hasLease &&
		(slices.ContainsFunc(w.storeIDs, now.isOffline) || slices.ContainsFunc(p.audit.targets, isQueued))
}

// appearsNeeded reports whether a limit can belong to the job of a process that appears to migrate.
func (o *oracle) appearsNeeded(b pdtest.Bucket) bool {
	var leaving []storeID

	if b.Kind == "remove-peer" {
		leaving = append(leaving, b.Store)
	}

	// --to cordons the stores that stay, in both directions. --one-by-one cordons the stores in its queue.
	for _, p := range o.world.processes {
		isQueued := p.line.has("--one-by-one") && slices.Contains(p.line.stores(), b.Store)
		isOutside := p.line.has("--to") && (b.Kind == "add-peer" || o.world.snapshot().isUp(b.Store))

		if isQueued || isOutside {
			leaving = append(leaving, p.line.stores()...)
		}
	}

	return slices.ContainsFunc(o.world.processes, func(p *process) bool {
		follows := func(id storeID) bool { return !p.line.has("-N") || slices.Contains(p.line.stores(), id) }
		return o.appearsToMigrate(p) && slices.ContainsFunc(leaving, follows)
	})
}

// warnsOf reports whether the output has a warning about the limit of a store.
func warnsOf(output string, id storeID) bool {
	return regexp.MustCompile(`(?m)^warning: .*limit.* stores? [\d, and]*\b` + id.String() + `\b`).MatchString(output)
}

func (w *world) hasRun(command string) bool {
	return slices.ContainsFunc(w.processes, func(p *process) bool { return p.line.command() == command })
}

// checkNoLimitIsPermanent is called when every TTL has expired.
func (o *oracle) checkNoLimitIsPermanent(p *process) {
	now := o.world.snapshot()

	for _, id := range o.world.storeIDs {
		if limit := o.world.pd.EffectiveLimit(id); now.isUp(id) && limit.AddPeer != storeLimit {
			o.report(p, invariantRestore, "the add-peer limit of store %d is still %v", id, limit.AddPeer)
		}
	}
}

// statusCommands show whether a scale-in is paused.
var statusCommands = []string{"display -o json", "diagnose -o json"}

// status has the parts of the output of statusCommands that describe a pause.
type status struct {
	Headline string
	Jobs     []struct {
		Stores []struct {
			ID         storeID `json:"store_id"`
			WaitingFor string  `json:"waiting_for"`
		}
	}
}

// pausedPattern matches a statement, in a headline or in a message, that stores are stopped.
var pausedPattern = regexp.MustCompile(
	`(?i)(?:scale-in|pause) of stores? ([\d, and]+)(?: by \S+)? is (?:paused|in force|still in force)`)

// findUntruth compares the output of a status command with PD. It returns the rule that is violated, or "".
func (o *oracle) findUntruth(p *process) (rule string, store storeID) {
	var shown status
	if json.Unmarshal([]byte(p.streams.OutBuf.String()), &shown) != nil {
		return "", 0 // the command has failed, and claims nothing
	}

	isShownPaused := map[storeID]bool{}

	for _, j := range shown.Jobs {
		for _, s := range j.Stores {
			if s.WaitingFor != "" {
				isShownPaused[s.ID] = strings.HasPrefix(s.WaitingFor, "paused")
			}
		}
	}

	// The jobs and the sentences must each be true, so that neither hides an error of the other.
	if rule, store = o.comparePauses(isShownPaused, false); rule != "" {
		return rule, store
	}

	clear(isShownPaused)

	for _, match := range pausedPattern.FindAllStringSubmatch(shown.Headline+"\n"+p.streams.ErrBuf.String(), -1) {
		for _, number := range numberPattern.FindAllString(match[1], -1) {
			id, _ := strconv.Atoi(number)
			isShownPaused[storeID(id)] = true
		}
	}

	return o.comparePauses(isShownPaused, p.line.command() == "display" && shown.Headline != "")
}

// comparePauses compares the stores that are shown as paused, or as not paused, with the limits in PD.
func (o *oracle) comparePauses(isShownPaused map[storeID]bool, hasHeadline bool) (rule string, store storeID) {
	w, now := o.world, o.world.snapshot()
	leaving := slices.DeleteFunc(slices.Clone(w.storeIDs), func(id storeID) bool { return !now.isOffline(id) })

	for _, id := range leaving {
		isPaused, isShown := isShownPaused[id]

		// A headline describes only the stores in the most significant state, which can also be a failure.
		isShown = isShown || len(leaving) == 1 && hasHeadline

		switch {
		case now.stores[id].peers == 0, w.pd.Config("schedule.halt-scheduling") == "true": // no Region moves anyway
		case isPaused && !w.isStopped(id):
			return "says that store %d is paused, but PD has no such limit", id
		case isShown && !isPaused && w.isStopped(id):
			return "does not say that a limit of ebb stops store %d", id
		}
	}

	return "", 0
}
