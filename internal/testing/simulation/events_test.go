package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/host/ownership/ownershiptest"
	"ebb/pdclient/cluster"
)

// injection is an interaction at which an event happens, before PD, the host or the operator responds.
type injection struct {
	world    *world
	process  *process
	kind     string
	duration time.Duration // of a temporary fault

	// An event sets these.
	killAfter, loseResponse, rejectRequest bool
	started                                []*process // commands of another operator
}

// firstStore and lastStore return the first and the last store that the scenario works on.
func (at *injection) firstStore() storeID { return at.world.plan.scenario.stores[0] }
func (at *injection) lastStore() storeID {
	stores := at.world.plan.scenario.stores
	return stores[len(stores)-1]
}

// event is a fault, or an action of another operator.
type event struct {
	name string
	// kinds, if set, matches the only kinds of injection points where the event has a meaning.
	kinds *regexp.Regexp
	// needsPerson is set if running the same command again may not be enough afterwards.
	needsPerson bool
	// apply reports whether the event was possible in the current state.
	apply func(*injection) bool
}

var (
	remoteKinds = regexp.MustCompile(`^(GET|PUT|POST|DELETE|etcd|ssh) `)
	pdKinds     = regexp.MustCompile(`^(GET|PUT|POST|DELETE|etcd) `)
	writeKinds  = regexp.MustCompile(`^(PUT|POST|DELETE|etcd (put|delete|lease)|ssh (stop|start-unit|mask|remove-unit|delete|rename|re(place|store|load)-))`)
)

var events = []*event{
	{name: "killed", apply: func(at *injection) bool { at.process.kill(); return true }},
	{name: "killed-after", kinds: writeKinds, apply: func(at *injection) bool { at.killAfter = true; return true }},
	{name: "interrupted", apply: func(at *injection) bool { at.process.interrupt(); return true }},
	{name: "response-lost", kinds: remoteKinds, apply: func(at *injection) bool { at.loseResponse = true; return true }},
	{name: "request-fails", kinds: pdKinds, apply: func(at *injection) bool { at.rejectRequest = true; return true }},
	{name: "pd-leader-changes", apply: changePDLeader},
	{name: "pd-overloaded", apply: overloadPD},
	{name: "other-cluster", apply: swapCluster},

	{name: "store-dies", apply: func(at *injection) bool { return crash(at, at.lastStore()) }},
	{name: "voter-dies", apply: func(at *injection) bool { return crash(at, 2) }}, // shares Regions with 3, 4 and 6
	{name: "zone-mate-dies", apply: func(at *injection) bool { return crash(at, zoneMateOf(at.lastStore())) }},
	{name: "new-store-fails", needsPerson: true, apply: func(at *injection) bool {
		m := at.world.machines[at.lastStore()]
		return m != nil && m.isRebuilt && at.world.damageFiles(m.host)
	}},
	{name: "store-partitioned", apply: partition},
	{name: "store-revives", needsPerson: true, apply: revive},
	{name: "disk-fills", apply: fillDisk},
	{name: "host-hangs", apply: hangHost},
	{name: "host-replaced", needsPerson: true, apply: func(at *injection) bool { return replaceHost(at, false) }},
	{name: "host-redeployed", needsPerson: true, apply: func(at *injection) bool { return replaceHost(at, true) }},
	{name: "prometheus-fails", kinds: prometheusKinds, apply: breakPrometheus},
	{name: "prometheus-edited", kinds: prometheusKinds, apply: editPrometheus},

	{name: "cancel-first", needsPerson: true, apply: func(at *injection) bool {
		return at.runAsOtherOperator("cancel-offline --yes -N %d", at.firstStore())
	}},
	{name: "cancel-last", needsPerson: true, apply: func(at *injection) bool {
		return at.firstStore() != at.lastStore() && at.runAsOtherOperator("cancel-offline --yes -N %d", at.lastStore())
	}},
	{name: "pd-ctl-cancel", needsPerson: true, apply: cancelWithPDCtl},
	{name: "pd-ctl-scale-in", needsPerson: true, apply: scaleInZoneMate},
	{name: "prune", apply: func(at *injection) bool { return at.runAsOtherOperator("prune --yes") }},
	{name: "prune-named", apply: func(at *injection) bool {
		return at.runAsOtherOperator("prune --yes --cleanup=later -N %d", at.lastStore())
	}},
	{name: "tiup-prune", apply: pruneWithTiup},
	{name: "same-command", apply: func(at *injection) bool { return at.runAsOtherOperator("%s", at.process.line.args) }},
	{name: "tune-restore", apply: func(at *injection) bool {
		return strings.Contains(at.process.line.args, "--speed") && at.runAsOtherOperator("tune --speed default --yes")
	}},
	{name: "pause", apply: func(at *injection) bool { return at.runAsOtherOperator("pause --for 2m --yes") }},
	{name: "pause", apply: func(at *injection) bool { return at.runAsOtherOperator("pause --for 1m --yes") }},
	{name: "lock-held", apply: func(at *injection) bool { return holdLock(at, lockHolder, 40*time.Second) }},
	{name: "lock-held-long", apply: func(at *injection) bool { return holdLock(at, lockHolder, at.duration) }},
	{name: "topology-edited", apply: removePDFromTopology},

	{name: "lock-corrupted", apply: func(at *injection) bool { return holdLock(at, corruptedLock, at.duration) }},
	{name: "key-corrupted", needsPerson: true, apply: tamperWith(func(_ *injection, key, value string) (string, string) {
		return key, value[:len(value)/2]
	})},
	{name: "forged-store", needsPerson: true, apply: tamperWith(forgeStore)},
	{name: "forged-path", needsPerson: true, apply: tamperWith(func(_ *injection, key, value string) (string, string) {
		return key, strings.NewReplacer(`/data"`, `/unrelated"`, `/deploy"`, `/shared"`).Replace(value)
	})},
	{name: "forged-booleans", needsPerson: true, apply: tamperWith(func(_ *injection, key, value string) (string, string) {
		return key, strings.NewReplacer("true", "false", "false", "true").Replace(value)
	})},
	{name: "key-replayed", needsPerson: true, apply: replayKeys},
}

func (w *world) fire(e *event, at *injection) {
	if !e.apply(at) {
		w.logf("the event is not possible now")
		return
	}

	w.firedEventCount++
	w.needsPerson = w.needsPerson || e.needsPerson
	w.updateHeartbeats()
}

// runAsOtherOperator starts a command of the other operator.
func (at *injection) runAsOtherOperator(format string, args ...any) bool {
	line := step{args: fmt.Sprintf(format, args...), byOther: !at.process.line.byOther}
	at.started = append(at.started, at.world.startProcess(line, 0))

	return true
}

func changePDLeader(at *injection) bool {
	at.world.pd.Elect(-1)
	at.world.pd.Elect(1 + at.world.random.IntN(2))

	return true
}

func overloadPD(at *injection) bool {
	w := at.world
	w.overloaded = true
	w.recoverAfter(at.duration/5, "PD responds again", func() { w.overloaded = false })

	return true
}

// swapCluster puts another cluster at the URLs until the step ends. It is not possible before the process
// has read the cluster ID: the operator would have named that cluster.
func swapCluster(at *injection) bool {
	w := at.world
	if !at.process.audit.sawClusterID || w.otherPD != nil {
		return false
	}

	w.otherPD, w.swappedAt = w.plan.newPD(otherClusterID), time.Now()

	return true
}

// crash stops a machine. PD shows that at once, so that ebb has no excuse to miss it.
func crash(at *injection, id storeID) bool {
	w := at.world
	if m := w.machines[id]; m == nil || m.down {
		return false
	}

	w.powerOff(id, time.Minute)
	w.recoverAfter(at.duration, hostOf(id)+" is back", func() { w.powerOn(id) })

	return true
}

func partition(at *injection) bool {
	m := at.world.machines[at.lastStore()]
	if m.partitioned || m.down {
		return false
	}

	m.partitioned = true
	at.world.recoverAfter(at.duration, hostOf(m.host)+" reaches PD again", func() { m.partitioned = false })

	return true
}

func revive(at *injection) bool {
	m := at.world.machines[at.lastStore()]
	if !m.down && !m.partitioned || m.switchedOff {
		return false
	}

	at.world.powerOn(m.host)

	return true
}

func fillDisk(at *injection) bool {
	w, id := at.world, zoneMateOf(at.lastStore())
	setAvailable := func(bytes uint64) {
		if _, known := w.pd.Store(id); known {
			w.pd.EditStore(id, func(s *cluster.Store) { s.Available.Bytes, s.Used.Bytes = bytes, s.Capacity.Bytes-bytes })
		}
	}

	setAvailable(1 << 30)
	w.recoverAfter(at.duration, fmt.Sprintf("store %d has space again", id), func() { setAvailable(1 << 40) })

	return true
}

func hangHost(at *injection) bool {
	m := at.world.machines[at.firstStore()]
	if m == nil {
		return false
	}

	m.hung = true
	at.world.recoverAfter(at.duration, hostOf(m.host)+" responds again", func() { m.hung = false })

	return true
}

// replaceHost gives the address of a store to another machine, which is empty or runs a new store.
func replaceHost(at *injection, withStore bool) bool {
	w, host := at.world, at.firstStore()
	if withStore {
		return w.redeploy(host)
	}

	if m := w.machines[host]; m == nil || m.store != host {
		return false
	}

	w.machines[host] = &machine{host: host, files: ownershiptest.Files{}}

	return true
}

// redeploy starts a new store on the host of a store that has left.
func (w *world) redeploy(host storeID) bool {
	now := w.snapshot()

	// PD rejects a second store with the same address.
	if m := w.machines[host]; m == nil || m.store != host || !now.isRemoved(host) && !now.stores[host].forced {
		return false
	}

	w.deploy(host, host+successorOffset)
	register(w.pd, host+successorOffset, host)

	if !w.isInTopology(host) {
		w.writeTopology(w.readTopology() + topologyLine(host))
	}

	return true
}

func cancelWithPDCtl(at *injection) bool {
	w, now := at.world, at.world.snapshot()

	for _, id := range w.plan.scenario.stores {
		if s := now.stores[id]; s.state == cluster.Offline && !s.forced {
			w.pd.CancelDelete(id)
			w.oracle.setUpByHand[id] = true

			return true
		}
	}

	return false
}

func scaleInZoneMate(at *injection) bool {
	id := zoneMateOf(at.lastStore())
	if !at.world.snapshot().isUp(id) {
		return false
	}

	at.world.drain(id)

	return true
}

// pruneWithTiup removes the records of all Tombstone stores, and cleans those hosts that respond.
func pruneWithTiup(at *injection) (pruned bool) {
	w := at.world

	for id, s := range w.snapshot().stores {
		if s.state != cluster.Tombstone {
			continue
		}

		pruned = true

		w.pd.DropStore(id)

		switch host, m := id%successorOffset, w.machines[id%successorOffset]; {
		case m == nil || m.down || m.hung || m.store != id:
			w.needsPerson = true
		case w.isInTopology(host):
			m.files.Remove(dirOf(host, "data"))
			m.files.Remove(dirOf(host, "deploy"))
			m.installed, m.active = false, false
			w.deleteTopologyLines(dirOf(host, "deploy"))
			w.dropTargets(host)
		}
	}

	return pruned
}

const (
	lockKey       = "/ebb/lock/cluster"
	lockHolder    = `{"command":"scale-in","actor":"carol@ops3","pid":1,"machine":"other"}`
	corruptedLock = ""
)

func holdLock(at *injection, value string, d time.Duration) bool {
	pd := at.world.pd
	if _, corrupted := pd.DurableValues(lockKey)[lockKey]; corrupted || pd.Value(lockKey) != nil {
		return false
	}

	pd.Put(lockKey, []byte(value))
	at.world.recoverAfter(d, "the lock is free", func() { pd.Delete(lockKey) })

	return true
}

// removePDFromTopology leaves the log directory of store 6 to that store alone. PD's data stays in it.
func removePDFromTopology(at *injection) bool {
	at.world.deleteTopologyLines(dirOf(6, "shared/pd"))
	at.world.pdLeftTopology = true

	return true
}

// tamperWith returns an event that rewrites keys of ebb, without knowledge of their format.
func tamperWith(edit func(at *injection, key, value string) (newKey, newValue string)) func(*injection) bool {
	return func(at *injection) bool {
		edits := map[string]string{}

		for key, value := range at.world.pd.DurableValues("/ebb/") {
			if newKey, newValue := edit(at, key, value); newValue != value && key != lockKey {
				edits[newKey] = newValue
			}
		}

		return at.world.overwrite(edits)
	}
}

// overwrite writes one of the values, or all of them.
func (w *world) overwrite(values map[string]string) bool {
	keys := slices.Sorted(maps.Keys(values))
	if len(keys) == 0 {
		return false
	}

	if w.random.IntN(2) == 0 {
		keys = []string{keys[w.random.IntN(len(keys))]}
	}

	for _, key := range keys {
		w.logf("%s = %s", key, values[key])
		w.pd.Put(key, []byte(values[key]))
	}

	w.tampered = true

	return true
}

// forgeStore replaces the ID, the address and the directories of the last store by those of the bystander.
func forgeStore(at *injection, key, value string) (newKey, newValue string) {
	pattern := regexp.MustCompile(fmt.Sprintf(`(^|[/"\[,: ]|127\.70\.0\.)%d($|[/"\],}: ])`, at.lastStore()))
	replacement := fmt.Sprintf("${1}%d${2}", bystander)

	forged := pattern.ReplaceAllString(value, replacement)
	if !json.Valid([]byte(forged)) {
		return key, value
	}

	return pattern.ReplaceAllString(key, replacement), forged
}

// replayKeys restores the first value of keys that have changed or were deleted since.
func replayKeys(at *injection) bool {
	old := maps.Clone(at.world.history)
	maps.DeleteFunc(old, func(key, value string) bool { return string(at.world.pd.Value(key)) == value })

	return at.world.overwrite(old)
}
