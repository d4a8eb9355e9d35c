package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/analysis/pdhealth"
	"ebb/internal/analysis/placement"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// storeConditions holds the faults of a store that matter even if they block no Region. Silent, full and
// busy stores, which PD does not select as targets, are checked in targetStage.
var storeConditions = stage{causes: []Cause{
	{
		Name:  "rejoined-store",
		Title: "A removed store has rejoined with its old data",
		check: checkReturnedStores,
	},
	{
		Name:  "early-tombstone",
		Title: "A store is Tombstone while Regions still have peers on it",
		check: checkEarlyTombstones,
	},
	{
		Name:  "early-force-delete",
		Title: "A store was force-deleted while Regions still needed it",
		check: checkForcedStores,
	},
	{
		Name:  "hanging-disk",
		Title: "The disk of a store hangs",
		check: checkHungDisks,
	},
	{
		Name:  "process-failure",
		Title: "A store fails to start or hangs",
		check: checkProcesses,
	},
	{
		Name:  UnconfirmedName,
		Title: "PD receives no heartbeats from stores that may be serving",
		check: checkUnconfirmedStores,
	},
	{
		Name:  "not-in-topology",
		Title: "A store is missing from the topology",
		check: checkMissingFromTopology,
	},
	{
		Name:  "never-joined",
		Title: "A node of the topology has not joined the cluster",
		check: checkUnjoinedNodes,
	},
	{
		Name:  "invalid-address",
		Title: "A store has an address that is not host:port",
		check: checkInvalidAddresses,
	},
	{
		Name:  "partitioned-store",
		Title: "A store is unreachable from the other stores",
		check: checkPartitionedStores,
	},
	{
		Name:  wrongEngineReplicasCause,
		Title: "A store of another engine has TiKV replicas",
		check: checkWrongEngineReplicas,
	},
	{
		Name:  "shared-machine",
		Title: "PD treats one machine as several",
		check: checkSharedMachines,
	},
	{
		Name:  "service-down",
		Title: "No server of a required service is running",
		check: checkServices,
	},
	{
		Name:  "pd-cannot-write",
		Title: "A PD member is unhealthy, or cannot write",
		check: checkUnwritableMembers,
	},
	{
		Name:  "pd-near-quota",
		Title: "PD's database is near its quota",
		check: checkPDQuota,
	},
	{
		Name:  OwnLimitName,
		Title: "A store limit of ebb blocks Regions",
		check: checkOwnLimits,
	},
	{
		Name:  "not-pruned",
		Title: "A Tombstone store has not been pruned",
		check: checkPruneState,
	},
	{
		Name:  "remaining-leaders",
		Title: "A store being scaled in still has many leaders",
		check: checkLeadersOnLeaving,
	},
}}

// describeHeartbeat describes a store's state, its last heartbeat, and any error from inspecting its host.
func (a *analyzer) describeHeartbeat(s *cluster.Store) string {
	text := "is " + s.StateName + ", and PD has recorded no heartbeat"
	if age, ok := s.HeartbeatAge(a.ReadAt); ok {
		text = "is " + s.StateName + ", last heartbeat " + age.Round(time.Second).String() + " ago"
	}

	text += doubtTexts[s.Doubt]

	if s.PhysicallyDestroyed {
		text += "; it was force-deleted, which cannot be undone"
	}

	if slices.Contains(a.Down, s.ID) && !a.lacksHeartbeats(s) {
		text += ", but the leaders report its replicas as down"
	}

	if err := a.Hosts[s.ID].Err; err != "" && !a.clusterArgs().IsKube {
		text += "; ssh: " + err
	}

	return text
}

// describeLoad describes the metrics that PD reports for a slow or busy store.
func (a *analyzer) describeLoad(s *cluster.Store) string {
	return "reports " + cmp.Or(strings.Join(a.OverloadIndicators(s), ", "), fmt.Sprint("slow_score ", s.SlowScore))
}

func describeSpace(s *cluster.Store) string {
	return "has " + humanize.FormatBytes(s.Available.Bytes) +
		" available of " + humanize.FormatBytes(s.Capacity.Bytes)
}

// checkInvalidAddresses reports malformed store addresses. PD accepts any string from a registering store,
// so such an address may be an injection attack on the programs that read it.
func checkInvalidAddresses(a *analyzer) {
	address := func(s *cluster.Store) string {
		return s.InvalidAddress
	}

	invalid := a.all.filter(func(s *cluster.Store) bool {
		return address(s) != ""
	})

	a.reportStores(problem, invalid, address,
		"PD has an address for %s that is not host:port; ebb ignores the address").
		withAdvice(advice.New("find out which process registered the store, and who can reach PD: %v",
			a.command(advice.Display)))
}

// checkReturnedStores reports removed TiKV stores that rejoined after PD deleted their Tombstone record.
// If a majority of a Region's old replicas returns, they elect a second leader.
func checkReturnedStores(a *analyzer) {
	for _, s := range a.all {
		if leaders, back := a.Returned[s.ID]; back {
			a.report(problem, "%s", liveness.DescribeReturnedStore(s, leaders)).
				withStores(storeList{s}, a.describeHeartbeat).
				withEvidence("status port: the store leads %s", regions(leaders)).
				withAdvice(liveness.RemovalAdvice(s, leaders, a.clusterArgs()))
		}
	}
}

// checkEarlyTombstones reports Tombstone stores that still have peers. PD 9.0 and later set Tombstone
// based on Region size, which is 0 after a restart.
func checkEarlyTombstones(a *analyzer) {
	a.require(fieldStats)

	for _, s := range a.all.filter((*cluster.Store).Gone) {
		early, read := a.EarlyTombstones[s.ID]
		early.SetRecovery(a.Snapshot, s.ID)
		early.Regions = max(early.Regions, a.Stats.PeerCount[s.ID])

		if early.Regions == 0 {
			continue
		}

		next := advice.Text(early.Advice())

		switch {
		case early.Recovered && early.Stopped != "":
			next = a.adviseAfterRecovery(early)
		case !read && !early.Recovered: // any of its Regions may need the store
			next = advice.Text(cluster.KeepProcess)
		}

		f := a.report(problem, "%s", early.Sentence(s)).
			withEvidence("stats/region: store_peer_count of store %d is %d", s.ID, early.Regions).
			withAdvice(next).
			withDanger("a Tombstone store cannot be restarted, and it may hold the last copy of some data")

		f.Stores = []cluster.StoreID{s.ID}
		f.Regions = early.Needed.Examples

		if slices.Contains(a.subjects, s) {
			f.Blocked = early.Regions
		}
	}
}

// adviseAfterRecovery returns the steps that repair the Regions of an unsafe recovery while PD does not
// schedule. Only PD can add voters, so that step comes first.
func (a *analyzer) adviseAfterRecovery(early cluster.EarlyTombstone) advice.Advice {
	resume := advice.Text("resume PD's scheduling")

	switch {
	case a.Restored:
		resume = a.command(advice.PDResume).Advice()
	case a.schedule.ReplicaScheduleLimit == 0:
		resume = a.pdctl("config set replica-schedule-limit 64")
	}

	return advice.New("keep its host powered off. PD adds no voters and removes no replicas while %s. First: %v; "+
		"then remove the remaining replicas: %v", early.Stopped, resume, a.command(advice.OrphansApply))
}

// checkForcedStores reports running stores that were force-deleted, which bypasses PD's checks. If such a
// store is dead, checkUnavailableRegions reports the Regions that needed it.
func checkForcedStores(a *analyzer) {
	forced := a.subjects.filter(func(s *cluster.Store) bool {
		return s.PhysicallyDestroyed && !s.Gone() && !a.lacksHeartbeats(s)
	})

	a.reportStores(problem, forced, a.describeHeartbeat, "%s {was|were} force-deleted but still {sends|send} heartbeats").
		withAdvice(advice.New("%s: %v",
			forced.format("keep %s running until {its|their} Regions have migrated"), a.command(advice.Watch, forced...))).
		withDanger("if you stop the store now, its replicas are lost")
}

// checkHungDisks reports stores whose disk hangs. Such a store serves no requests but keeps its leaders,
// because a leader transfer also writes to disk. The other replicas elect new leaders once the process
// exits.
func checkHungDisks(a *analyzer) {
	for _, s := range a.filterByCondition(cluster.Hanging, a.all) {
		f := a.reportStores(problem, storeList{s}, a.describeLoad, "%s cannot write: its disk hangs").
			withBlocked(len(lists.Where(a.Waits, func(w Wait) bool {
				return w.Store == s.ID && w.blocksAny(a.Asked)
			})))

		if s.LeaderCount > 0 {
			f.Summary += ", which blocks requests to " + regions(s.LeaderCount)
		}

		a.adviseOnDisk(f, s)
	}

	for _, s := range a.filterByCondition(cluster.MayHang, a.all) {
		f := a.reportStores(undecided, storeList{s}, a.describeLoad, "%s is overloaded, or its disk may hang").
			withVariant("may-hang").
			withEvidence("ebb could not observe its writes at its status port")

		a.adviseOnDisk(f, s)
	}
}

// adviseOnDisk recommends stopping a store whose disk hangs or may hang, if that helps and no Region needs the store.
func (a *analyzer) adviseOnDisk(f *findingBuilder, s *cluster.Store) {
	bound := a.Bound[s.ID]
	if bound != nil && bound.Count > 0 {
		f.withEvidence("without this store, ebb could not confirm a majority for Region %s", *bound)
		f.Regions = bound.Examples
	}

	if s.LeaderCount == 0 || bound == nil || bound.Count > 0 || !a.wasRead(FieldRegionGaps) {
		f.withAdvicef("check the disk of %s", s)
		return
	}

	f.withEvidence("all of its Regions have a majority without this store, and will elect leaders when it stops").
		withAdvice(a.hungDiskAdvice(s))
}

// hungDiskAdvice returns how to end the process of a store whose disk hangs. If ebb could not confirm the
// hang, the user has to confirm it first.
func (a *analyzer) hungDiskAdvice(s *cluster.Store) advice.Advice {
	host := cluster.HostOf(s.Address)

	var condition string
	if s.MayHang {
		condition = "check the disk on " + host + " with iostat -x 1; only if it completes no writes: "
	}

	if a.topologyNode(s) == nil { // ebb cannot log in
		return advice.Text(condition + "on " + host + ": stop the store's process with kill -9")
	}

	return advice.New("%s%v", condition, a.recommend(advice.Fence, storeList{s}))
}

// checkProcesses reports the silent stores for which host inspection found a reason.
func checkProcesses(a *analyzer) {
	if len(a.Hosts)+len(a.NewStores) == 0 {
		a.skip("PD receives heartbeats from every store")
	}

	a.reportFailingNewStores()

	allSurvive := a.canSpareDeadStores()

	for _, explained := range liveness.ExplainSilentStores(liveness.ProcessesOfDeadStores(a.Snapshot, a.Hosts), a.clusterArgs()) {
		stores := a.stores(explained.Stores...)
		first := explained.Stores[0]
		process := a.Hosts[first]

		f := a.report(problem, "%s", explained.Summary)

		f.Evidence, f.Remediation = explained.Evidence, explained.Remediation
		f.withStores(stores, a.describeHeartbeat)

		switch up := stores.filter(isUp); {
		case a.UnsafeRecovery != "" &&
			(len(a.Recovered) == 0 || slices.Contains(a.Recovered, first)):
			f.Remediation = advice.Text("keep it stopped: an unsafe recovery is removing dead stores")
		case a.UnsafeRecovery != "":
		case a.hasOutage():
			f.Evidence = append(a.DRAutoSync.RecoveryRisks(), f.Evidence...)
			f.Remediation = a.adviseDuringOutage(f.Remediation, stores)

		case up == nil && !allSurvive:
			f.Result = warning
			f.withEvidence(mayBeNeeded)

		case allSurvive && process.IsDamaged() && a.lacksTargets(stores):
			f.withEvidence("every Region has a live majority without it, but no other store can take its Regions")
			f.Remediation = a.recommendRebuild(stores[:1])

		case up == nil:
			f.Result = note
			f.Summary += humanize.Inflect(len(stores), needNotStart)
			f.Remediation = advice.Advice{}

		case allSurvive && process.IsDamaged() && a.Restored:
			f.Remediation = a.recommendRemoval(stores)

		case allSurvive && process.IsDamaged():
			f.withEvidence("every Region has a live majority without it, so its data is not needed").
				withAdvice(a.recommend(advice.ScaleIn, stores, advice.ThenPrune))

		default:
			f.withEvidence("%s", humanize.Inflect(len(up), a.describeReplacement(up)))

			if condition := process.RemovalCondition(); allSurvive && condition != "" {
				f.Remediation = addAlternative(f.Remediation, advice.New("%s: %v", condition, a.recommendRemoval(up)))
			}
		}
	}

	a.warnOfSystemDisks()
}

// systemDiskVariant is the only failure of a process that a scale-in makes worse.
const systemDiskVariant = "system-disk"

// warnOfSystemDisks reports the leaving stores whose disks are not mounted. Their units create empty stores below the
// mount points, which PD rejects only while the old stores have the addresses.
func (a *analyzer) warnOfSystemDisks() {
	for _, s := range a.filterByCondition(cluster.Dead, a.subjects) {
		if h := a.Hosts[s.ID]; h.Unmounted != "" && h.State != "masked" && h.State != "not-found" {
			a.reportStores(warning, storeList{s}, a.describeHeartbeat,
				"once %s is Tombstone, its %s will register as a new store on the system disk, because %s is not mounted",
				s.Engine().Name(), h.Unmounted).
				withVariant(systemDiskVariant).
				withAdvice(advice.New("keep it from starting: %v", a.recommend(advice.Fence, storeList{s})))
		}
	}
}

// lacksTargets reports whether silent stores have, or are to receive, replicas that no other store can take.
func (a *analyzer) lacksTargets(stores storeList) bool {
	needsStores := func(h placement.BlockedRegions) bool {
		return len(h.Targets) > 0 && !h.HasFallback && a.stores(h.Targets...).without(stores) == nil
	}

	return slices.Concat(a.Dead, a.blocked).onStores(stores.ids()...).withReason(placement.NoTarget) != nil ||
		slices.ContainsFunc(a.blocked, needsStores)
}

// recommendRebuild returns the advice to replace a store with an empty one on the same host.
func (a *analyzer) recommendRebuild(store storeList) advice.Advice {
	if store.withEngine(cluster.TiKV) == nil {
		return advice.ReplaceTiFlash(a.clusterArgs(), store.ids()...)
	}

	return advice.New("rebuild it on its host, which keeps the old files: %v", a.recommend(advice.ForceRemove, store, advice.Rebuild))
}

// addAlternative adds an alternative after the repairs, and before force-remove, which cannot be cancelled.
func addAlternative(next, added advice.Advice) advice.Advice {
	ways := advice.OneOf(next, added).Alternatives()
	slices.SortStableFunc(ways, liveness.CompareAdvice)

	return advice.OneOf(ways...).Or(added)
}

// canSpareDeadStores reports whether every Region was seen to have a leader and a majority without the
// silent stores. If a Region could not be evaluated, a dead store may hold its last copy.
func (a *analyzer) canSpareDeadStores() bool {
	unclear := a.Dead.withReason(
		placement.NoLeader, placement.NoMajority, placement.MajorityUnknown, placement.Unknown,
	)

	needsTombstone := slices.ContainsFunc(a.all, func(s *cluster.Store) bool { return a.EarlyTombstones[s.ID].Needed.Count > 0 })

	return unclear == nil && !needsTombstone && a.With(cluster.MayHang) == nil && a.wasRead(FieldRegions, FieldRegionGaps, fieldStatus)
}

const mayBeNeeded = "ebb could not confirm that every Region has a live majority on other stores"

// adviseDuringOutage replaces the advice to force-remove stores while Regions have no majority, because
// force-remove then refuses. Its dry run shows the losses and the steps of the recovery.
func (a *analyzer) adviseDuringOutage(next advice.Advice, stores storeList) advice.Advice {
	if alternatives := next.Alternatives(); alternatives != nil {
		return advice.OneOf(lists.Map(alternatives, func(way advice.Advice) advice.Advice {
			return a.adviseDuringOutage(way, stores)
		})...)
	}

	if !slices.ContainsFunc(next.Commands(), func(c advice.Command) bool {
		return c.Action == advice.ForceRemove && !c.Has(advice.DryRun)
	}) {
		return next
	}

	return advice.OneOf(a.adviseOnPendingVoters(), a.recommendRecovery(stores))
}

// recommendRecovery returns the advice for stores that Regions need for their majority.
func (a *analyzer) recommendRecovery(stores storeList) advice.Advice {
	return advice.New("if the data is permanently lost, Regions without a majority need an unsafe recovery. "+
		"To see the steps: %v", a.recommend(advice.ForceRemove, stores, advice.DryRun))
}

const needNotStart = "; PD can copy {its|their} Regions from other replicas, so you do not need to start {it|them}"

// hasOutage reports whether any Region is unavailable.
func (a *analyzer) hasOutage() bool {
	return a.Lost.Count > 0 ||
		a.blocked.withReason(placement.NoLeader, placement.NoMajority) != nil
}

// checkPartitionedStores reports stores that send heartbeats to PD but that other stores cannot reach.
func checkPartitionedStores(a *analyzer) {
	if a.require(cluster.FieldPDVersion) && !a.release.ReportsNetwork() {
		a.skip("PD " + a.PDVersion + " does not report connectivity between stores (requires 8.5.5 or later)")
	}

	cut := a.filterByCondition(cluster.CutOff, a.all)

	a.reportStores(problem, cut, a.describeHeartbeat,
		"%s {sends|send} heartbeats to PD, but the other stores cannot reach {it: its|them: their} replicas cannot vote").
		withEvidence("network_slow_score between it and most other stores is 100").
		withAdvicef("%s", cut.format("check the network between %s and the other TiKV stores")).
		withDanger("until then, stopping another store can make Regions unavailable")

	a.reportPendingPeers()
}

// checkLeadersOnLeaving reports subject stores with many leaders. The leader generates and sends the
// snapshots, which adds load to its store.
//
// Only slow writes show an overload. A store that catches up after a restart has pending peers, receives snapshots,
// and reports is_busy for up to 5 minutes (check_store_is_busy_on_apply in fsm/store.rs, TiKV 8.5.7).
func checkLeadersOnLeaving(a *analyzer) {
	const many = 20

	a.require(cluster.FieldEvictLeader)

	for _, sum := range a.Summaries {
		stores := a.filterByAbility(cluster.Lead, a.stores(sum.ID))

		if busy := stores.filter((*cluster.Store).Slow); busy != nil && sum.Leaders > 0 {
			a.reportStores(warning, busy, a.describeLoad,
				"%s is overloaded, and migrating its Regions adds more load").
				withAdvice(advice.New("evict its leaders now: %v", a.recommend(advice.ScaleIn, busy, advice.EvictLeader))).
				withDanger("all of its leaders move to the other stores immediately")
		} else if sum.Leaders >= many {
			a.reportStores(note, stores.without(a.planned), a.describeHeartbeat,
				"%s still leads %d of its %s and must send their snapshots",
				sum.Leaders, regions(sum.Regions))
		}
	}
}

// checkUnwritableMembers reports the PD members that fail PD's own health check, or pass it but completed no test
// write. The result is a warning, because PD still serves requests.
func checkUnwritableMembers(a *analyzer) {
	if !a.MembersProbed {
		a.skip("ebb did not run a test write")
		return
	}

	report := func(names []string, summary, evidence string) {
		if len(names) > 0 {
			a.report(warning, humanize.Inflect(len(names), "PD {member|members} %s "+summary), strings.Join(names, ", ")).
				withEvidence("etcd: %s", evidence).
				withAdvice(advice.New("check the disk of each affected member; for details: %v", a.command(advice.PDHealth)))
		}
	}

	report(a.Unwritable, "{responds|respond}, but cannot write", "a test write was rejected, or timed out after a missed election")
	report(a.WriteTimeouts, "completed no test write in time", "a timeout does not show whether a member is slow or has failed")

	for _, m := range a.Health {
		if !m.Healthy && !slices.Contains(a.Unwritable, m.Name) && !slices.Contains(a.WriteTimeouts, m.Name) {
			a.report(warning, "PD member %s is not healthy", m.Name).
				withEvidence("health: the member failed PD's own check").
				withAdvice(a.command(advice.PDHealth).Advice())
		}
	}
}

// checkPDQuota reports a database of PD that is near the size at which etcd rejects all writes.
func checkPDQuota(a *analyzer) {
	if a.PDDatabase.Quota == 0 {
		a.skip("the size and the quota of PD's database were not read")
		return
	}

	if !a.PDDatabase.IsNearQuota() {
		return
	}

	a.report(warning, "PD's database is at %s", a.PDDatabase.DescribeQuota()).
		withEvidence(pdhealth.QuotaConsequence).
		withAdvice(advice.New("shrink the database: %v", advice.PDDefrag.On(a.ClusterArgs)))
}
