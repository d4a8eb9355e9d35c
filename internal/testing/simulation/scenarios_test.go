package simulation

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// scenario is an initial state and up to three commands.
type scenario struct {
	name string
	// stores are those that the commands work on, in order. Events aim at them and at their neighbors.
	stores []storeID
	setUp  func(*world)
	steps  []step
}

// step is a command. Without --yes a person approves every prompt. Without -u it gets the topology.
type step struct {
	args string
	// byOther runs it on the machine of the other operator, which has its own state directory.
	byOther bool
	// before changes the world before the command starts.
	before func(*world)
	// killAfter, if set, is the time after which the command is killed.
	killAfter time.Duration
	// rejected, if set, is a request that PD rejects in every run of the scenario.
	rejected point
	// exitCodes are the expected results without an event; nil means 0.
	exitCodes []int
	// reviewedPlan is the plan of the dry run from which the operator has copied --digest.
	reviewedPlan map[storeID]*approval
}

func (s step) has(flag string) bool {
	for word := range strings.SplitSeq(s.args, " ") {
		if word == flag {
			return true
		}
	}

	return false
}

// values returns the comma-separated values of all occurrences of a flag.
func (s step) values(flag string) (values []string) {
	words := strings.Fields(strings.ReplaceAll(s.args, flag+"=", flag+" "))

	for i := 1; i < len(words); i++ {
		if words[i-1] == flag {
			values = append(values, strings.Split(words[i], ",")...)
		}
	}

	return values
}

func (s step) value(flag string) string { return strings.Join(s.values(flag), ",") }

func (s step) accepts(risk string) bool { return slices.Contains(s.values("--accept-risk"), risk) }

func (s step) prunes() bool { return s.command() == "prune" || s.has("--prune") }

func (s step) leavesFiles() bool { return s.has("--cleanup=never") }

func (s step) withFlag(flag string) step {
	if !s.has(flag) {
		s.args += " " + flag
	}

	return s
}

func (s step) operator() string {
	if s.byOther {
		return "bob"
	}

	return "alice"
}

func (s step) lifetime() time.Duration {
	if s.killAfter > 0 {
		return s.killAfter
	}

	return runLimit
}

func (s step) expects(code int) bool {
	return slices.Contains(s.exitCodes, code) || s.exitCodes == nil && code == 0 || s.killAfter > 0 && code == killed
}

// command returns the words before the first flag.
func (s step) command() string {
	command, _, _ := strings.Cut(s.args, " -")
	return command
}

func (s step) nodes() []string {
	_, rest, found := strings.Cut(s.args, "-N ")
	if !found {
		return nil
	}

	list, _, _ := strings.Cut(rest, " ")

	return strings.Split(list, ",")
}

func (s step) namesHost(id storeID) bool { return slices.Contains(s.nodes(), hostOf(id)) }

// stores returns the stores that -N names, by their ID or their host.
func (s step) stores() (ids []storeID) {
	for _, node := range s.nodes() {
		id, _ := strconv.Atoi(node[strings.LastIndex(node, ".")+1:])
		ids = append(ids, storeID(id))
	}

	return ids
}

const (
	unattended  = "scale-in -N 5,6 --one-by-one --prune --interval 20s"
	forceRemove = "force-remove -N 4 --interval 20s"
	// overrideFlag stands for the --override that ebb has printed last.
	overrideFlag = "--override=$IDS"
)

var scenarios = []*scenario{
	{name: "scale-in", stores: []storeID{5, 6}, steps: []step{{args: "scale-in -N 5,6"}}},
	{name: "wait-then-prune", stores: []storeID{6}, steps: []step{
		{args: "scale-in -N 6 --wait --evict-leader --interval 20s --yes"},
		{args: "prune", byOther: true},
	}},
	{name: "three-stores", stores: []storeID{4, 5, 6}, steps: []step{
		{args: "scale-in -N 4,5,6 --one-by-one --prune --speed auto --evict-leader --interval 20s --yes"},
	}},
	{name: "unattended", stores: []storeID{5, 6}, steps: []step{{args: unattended + " --yes"}}},
	{name: "attended", stores: []storeID{6}, steps: []step{{args: "scale-in -N 6 --prune --interval 20s"}}},
	{name: "url-only", stores: []storeID{5, 6}, steps: []step{
		{args: "scale-in -N 5,6 --one-by-one --interval 20s --yes -u $PD"},
	}},
	{name: "requeued", stores: []storeID{5, 6}, steps: []step{
		{args: "scale-in -N 5,6 --one-by-one --interval 20s --yes -u $PD", rejected: point{1, "DELETE /store/N", 2}},
	}},
	{name: "warning", stores: []storeID{7, 3}, setUp: addTiFlash, steps: []step{
		{args: "scale-in -N 7,3 --one-by-one --interval 20s --yes -u $PD"},
	}},
	{name: "rerun", stores: []storeID{5, 6}, steps: []step{
		{args: unattended + " --yes", killAfter: 15 * time.Second},
		{args: unattended + " --yes", byOther: true},
	}},
	{name: "resume", stores: []storeID{5, 6}, steps: []step{
		{args: unattended + " --yes", killAfter: 15 * time.Second},
		{args: "resume --yes", killAfter: time.Minute},
		{args: "resume", byOther: true},
	}},
	{name: "unknown-node", stores: []storeID{5}, setUp: loseRecord, steps: []step{
		{args: "scale-in -N 127.70.0.5 --prune --interval 20s --yes", exitCodes: []int{1, 8}},
	}},
	{name: "cancel", stores: []storeID{6}, steps: []step{
		{args: "scale-in -N 6 --evict-leader --yes"},
		{args: "cancel-offline -N 6 -u $PD", byOther: true, before: func(w *world) { w.pd.Elect(1) }},
	}},
	{name: "replace", stores: []storeID{5, 6}, steps: []step{
		{args: "scale-in -N 5,6 --one-by-one --to 2 --interval 20s --yes"},
	}},
	{name: "reattach", stores: []storeID{4, 5, 6}, steps: []step{
		{args: "scale-in -N 4,5,6 --one-by-one --interval 20s --yes", killAfter: 15 * time.Second},
		{args: "scale-in -N 4,5,6 --wait --interval 20s --yes", byOther: true},
	}},
	{name: "override", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "cancel-offline -N 6 --yes", byOther: true},
		{args: "scale-in -N 6 --prune --interval 20s --yes", exitCodes: []int{11}},
		{args: "scale-in -N 6 --prune --interval 20s --yes " + overrideFlag},
	}},
	{name: "tune", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "tune --speed max --interval 20s -u $PD", byOther: true, killAfter: 10 * time.Second},
		{args: "scale-in -N 6 --wait --interval 20s --yes"},
	}},
	{name: "pause", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "pause --for 3m -u $PD"},
		{args: "scale-in -N 6 --wait --interval 20s --yes", killAfter: 30 * time.Second},
		{args: "resume -N 6 --yes", byOther: true},
	}},
	{name: "tune-max", stores: []storeID{6}, steps: []step{{args: "scale-in -N 6 --wait --speed max --interval 10s --yes"}}},
	{name: "tune-apply", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "tune --speed max --interval 10s -u $PD"},
	}},
	{name: "tune-restore", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "tune --speed max --interval 10s --yes", killAfter: 5 * time.Second},
		{args: "tune --reset --yes -u $PD", byOther: true},
	}},
	{name: "prune", stores: []storeID{5, 6}, setUp: func(w *world) { w.drain(5); w.drain(6) }, steps: []step{
		{args: "prune -N 5,6"},
	}},
	{name: "keep-data", stores: []storeID{4}, setUp: powerOffTombstone(4), steps: []step{
		{args: "prune -N 4 --keep-data --cleanup=later --yes"},
		{args: "prune --yes", byOther: true, before: func(w *world) { w.powerOn(4) }},
	}},
	{name: "deferred-hosts", stores: []storeID{4}, setUp: powerOffTombstone(4), steps: []step{
		{args: "prune --cleanup=later --yes"},
		{args: "prune --cleanup=later --yes", before: func(w *world) { expireRecord(w, 4); powerOffTombstone(5)(w) }},
		{args: "prune --yes", before: func(w *world) { w.machines[4].down, w.machines[4].active = false, false }},
	}},
	{name: "destroyed", stores: []storeID{4}, setUp: powerOffTombstone(4), steps: []step{
		{args: "prune -N 4 --cleanup=never"},
		{args: "prune --yes", byOther: true},
	}},
	{name: "dead-host", stores: []storeID{4}, setUp: powerOffStore4, steps: []step{
		{args: "scale-in -N 4 --prune --cleanup=never --interval 20s --yes"},
	}},
	{name: "leave-files", stores: []storeID{6}, steps: []step{
		{args: "scale-in -N 6 --prune --cleanup=never --interval 20s --yes"},
		{args: "prune --yes", byOther: true},
	}},
	{name: "fence-hung-disk", stores: []storeID{4}, setUp: hangDisk, steps: []step{{args: "fence -N 4"}}},
	{name: "fence-hook", stores: []storeID{4}, setUp: powerOffStore4, steps: []step{
		{args: "fence -N 4 --fence-hook $HOOK --yes"},
	}},
	{name: "force-remove", stores: []storeID{4}, setUp: partitionFromPD, steps: []step{
		{args: forceRemove},
		{args: "prune -N 4 --yes", byOther: true},
	}},
	{name: "force-remove-unfenced", stores: []storeID{4}, setUp: powerOffStore4, steps: []step{
		{args: forceRemove + " --accept-risk unfenced --cluster-id $ID --yes"},
	}},
	{name: "rebuild", stores: []storeID{4}, setUp: func(w *world) { w.damageFiles(4) }, steps: []step{
		{args: forceRemove + " --rebuild"},
		{args: "prune --yes", byOther: true},
	}},
	{name: "rebuild-resume", stores: []storeID{5}, setUp: func(w *world) { w.damageFiles(5) }, steps: []step{
		{args: "force-remove -N 5 --rebuild --interval 20s --cluster-id $ID --yes", killAfter: 15 * time.Second},
		{args: "resume", byOther: true},
	}},
	{name: "rebuild-running", stores: []storeID{4}, setUp: partitionFromPD, steps: []step{
		{args: forceRemove + " --rebuild --cluster-id $ID --yes"},
	}},
	{name: "monitoring", stores: []storeID{5, 6}, setUp: addPrometheus, steps: []step{{args: unattended + " --yes"}}},
	{name: "monitoring-retry", stores: []storeID{4, 5}, setUp: addPrometheus, steps: []step{
		{args: "prune -N 4,5", before: func(w *world) { w.drain(4); w.drain(5); w.prometheus.broken = true }},
		{args: "prune --yes", byOther: true, before: func(w *world) { w.prometheus.broken = false }},
	}},
	{name: "monitoring-force-remove", stores: []storeID{4}, setUp: func(w *world) { addPrometheus(w); partitionFromPD(w) }, steps: []step{
		{args: forceRemove},
		{args: "prune -N 4 --yes", byOther: true},
	}},
	{name: "orphans", stores: []storeID{4}, setUp: addOrphans, steps: []step{{args: "orphans apply -u $PD"}}},
	{name: "pd-resume", stores: []storeID{4}, setUp: haltScheduling, steps: []step{{args: "pd resume"}}},
	{name: "pd-restore", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "pd backup"},
		{args: "pd restore", before: losePD},
	}},
	{name: "pd-restore-resume", stores: []storeID{6}, setUp: setOffline, steps: []step{
		{args: "pd backup"},
		{args: "pd restore --yes", before: losePD},
		{args: "pd resume", byOther: true},
	}},
	{name: "pd-defrag", stores: []storeID{6}, steps: []step{{args: "pd defrag --compact"}}},
}

// addTiFlash adds the TiFlash stores 7 and 8. Scaling in one of them causes a warning, which must not block it.
func addTiFlash(w *world) {
	for _, id := range []storeID{7, 8} {
		register(w.pd, id, id)
		w.pd.EditStore(id, func(s *cluster.Store) { s.Labels = []cluster.Label{{Key: "engine", Value: "tiflash"}} })
		w.storeIDs = append(w.storeIDs, id)
	}

	last, _ := w.pd.Region(regionID(w.plan.regionCount() - 1))
	w.pd.EditRegion(last.ID, func(r *cluster.Region) {
		r.Peers = append(r.Peers, cluster.Peer{ID: 2000000, StoreID: 7, Role: cluster.Learner})
	})
	w.pd.SetRules(defaultRule(), cluster.Rule{
		GroupID: "tiflash", ID: "table-45-r", Role: cluster.RoleLearner, Count: 1, StartKey: last.StartKey,
		LabelConstraints: []cluster.LabelConstraint{{Key: "engine", Op: "in", Values: []string{"tiflash"}}},
	})
}

func setOffline(w *world) { w.pd.EditStore(6, func(s *cluster.Store) { s.State = cluster.Offline }) }

func powerOffStore4(w *world) { w.powerOff(4, time.Hour) }

// powerOffTombstone returns a function that makes a store Tombstone and stops its machine.
func powerOffTombstone(id storeID) func(*world) {
	return func(w *world) {
		w.drain(id)
		w.powerOff(id, time.Hour)
	}
}

// expireRecord does what PD does after 30 days.
func expireRecord(w *world, id storeID) {
	if w.snapshot().isRemoved(id) {
		w.pd.DropStore(id)
	}
}

func loseRecord(w *world) {
	powerOffTombstone(5)(w)
	expireRecord(w, 5)
}

// partitionFromPD lets store 4 run without a connection to PD.
func partitionFromPD(w *world) {
	powerOffStore4(w)
	w.machines[4].down, w.machines[4].partitioned = false, true
}

func hangDisk(w *world) {
	w.pd.EditStore(4, func(s *cluster.Store) { s.SlowScore, s.WriteLatency = 100, new(260*time.Millisecond) })
}

// addOrphans leaves a peer on a store that PD does not know.
func addOrphans(w *world) {
	w.pd.SetConfig("halt-scheduling", "true")
	w.pd.EditRegion(regionID(0), func(r *cluster.Region) { r.Peers[2].StoreID = 97 })
}

// haltScheduling leaves the state that pd restore leaves, with store 4 leaving at the time of the backup.
func haltScheduling(w *world) {
	w.isPDRestored, w.oracle.wasLeaving[4] = true, true
	w.pd.SetConfig("halt-scheduling", "true")
	w.pd.Put("/ebb/scheduling", []byte(`{"schedule.halt-scheduling":"false","leaving":[4]}`))
}

// losePD deletes the data of PD. A person must correct a clock that is ahead of PD's before the restore.
func losePD(w *world) {
	w.losePDData()
	w.needsPerson = w.needsPerson || w.plan.clockSkew > 0
}
