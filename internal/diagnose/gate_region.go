package diagnose

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/internal/placement"
)

// regionGate is closed for a Region that cannot change its replicas: PD asks its leader for that,
// and the change needs a majority.
var regionGate = gate{
	open:    "every Region has a leader and a live majority",
	refuses: true,
	needs:   readings{FieldRegions},
	causes: []Cause{
		{
			ID:        "D02",
			Name:      "no-leader-or-majority",
			Title:     "Regions without a leader or a live majority",
			Needs:     readings{FieldRegionGaps},
			harm:      dataUnavailable,
			certainty: finding.Likely,
			find:      deadRegions,
		},
		{
			ID:    "D07",
			Name:  "orphan-peers",
			Title: "Regions have peers on a store that PD has no record of",
			find:  orphanPeers,
		},
		{
			ID:        "D16",
			Name:      "stuck-change",
			Title:     "A change of replicas does not finish",
			Needs:     readings{FieldOperators, FieldRecords},
			certainty: finding.Likely,
			find:      stuckChanges,
		},
		{
			ID:        "D39",
			Name:      "too-few-replicas",
			Title:     "Regions have fewer replicas than a placement rule asks for",
			Needs:     slices.Concat(readings{FieldLacking}, placementNeeds),
			certainty: finding.Likely,
			find:      tooFewReplicas,
		},
	},
}

// doubtHeld notes that PD did not show enough of some Regions to rule the cause out.
func (d *inquiry) doubtHeld(reason placement.Reason) {
	if unknown := d.held(reason).regions(); unknown.Count > 0 && d.judged.Result == finding.OK {
		d.doubt(fmt.Sprintf("PD does not show enough of %s, such as Region %s", regions(unknown.Count), unknown))
	}
}

func deadRegions(d *inquiry) {
	d.doubtHeld(placement.MajorityUnknown)
	leaderless, minority := d.held(placement.NoLeader).regions(), d.held(placement.NoMajority).regions()
	unreported := d.begun() && d.starting() && 5*leaderless.Count > d.remaining
	if unreported || len(d.having(cluster.Hanging, d.all)) > 0 { // these are the causes then
		leaderless = cluster.RegionCount{}
	}

	blocked := minority.Count + leaderless.Count

	exceedsLost := func(s *cluster.Store) bool {
		return d.held(placement.NoMajority).on(s).regions().Count > d.Lost.Count
	}
	if d.Lost.Count > 0 && !slices.ContainsFunc(d.subjects, exceedsLost) {
		minority = d.Lost // each once, also those that are not on the subjects
	}

	var f *draft
	switch {
	case minority.Count+leaderless.Count == 0:
		return
	case minority.Count == 0:
		f = d.problem("%s no leader, and PD cannot move a Region without one", regionsHave(leaderless.Count))
	case leaderless.Count == 0:
		f = d.problem("%s lost the majority of replicas and cannot be read or written", regionsHave(minority.Count))
	default:
		f = d.problem("%s lost the majority of replicas, and %d more have no leader", regionsHave(minority.Count),
			leaderless.Count)
	}

	both := minority.Plus(leaderless)
	f.about(both).why("regions/store: leader, peers, down_peers of Region %s", both)
	f.Blocked = blocked + d.held(placement.MajorityUnknown).regions().Count

	if dead := d.having(cluster.Silent, d.all.of(cluster.TiKV)); len(dead) > 0 {
		d.whySilent(f, dead).
			do(d.revive(dead)...).
			do("if the data is lost for good: " + d.ebb("force-remove --dry-run", dead...)).
			risk(dryRunIsSafe)
	} else {
		f.do(searchLogs(both))
	}

	if warning := cluster.KeepPDLeader(d.snap.PDVersion); warning != "" && leaderless.Count > 0 {
		f.risk(warning)
	}
}

// searchLogs is the way forward where only TiKV knows what is wrong with some Regions.
func searchLogs(some cluster.RegionCount) string {
	return fmt.Sprintf("look for Region %s in the logs of %s stores", some, cluster.Word(some.Count, "its", "their"))
}

// orphanPeers finds peers on stores that PD has no record of. With placement rules PD repairs
// such Regions by itself; without, it skips them for ever (replica_checker.go, 4.0 to master).
func orphanPeers(d *inquiry) {
	if d.Absent[FieldRegionStats] == "" {
		d.need(FieldRegionStats)
	}

	var strangers []cluster.StoreID

	peers := 0
	for id, n := range d.stats.PeerCount {
		if n > 0 && d.snap.Store(id) == nil {
			strangers, peers = append(strangers, id), peers+n
		}
	}

	slices.Sort(strangers)

	here := d.counted(func(t Tally) cluster.RegionCount { return t.Unknown })

	var f *draft
	switch {
	case peers > 0:
		f = d.problem("%s on %s that PD has no record of", cluster.Plural(peers, "peer"),
			cluster.Plural(len(strangers), "store")).
			why("regions/store: peers on store %s", cluster.IDList(strangers))
	case here.Count > 0:
		f = d.problem("%s a peer on a store that PD has no record of", regionsHave(here.Count)).
			why("regions/store: peers of Region %s", here)
	default:
		return
	}

	f.Stores, f.Regions, f.Blocked = strangers, here.Examples, d.held(placement.UnknownStore).regions().Count

	// After a restore from a backup that is older than a store.
	if forgotten := filter(d.Nodes, func(n Node) bool { return n.StoreID == 0 && !n.Offline }); len(forgotten) > 0 {
		n := forgotten[0]
		f.Summary = "PD has no record of " + n.ID + ", and Regions have peers on a store that PD does not know"

		f.why("queries on the Regions that it leads wait until it has registered again").
			do("restart " + n.ID + ", which then registers with PD again: " + n.Restart).
			risk("do not remove these peers: the store can hold the newest data")

		return
	}

	if !d.replication.EnablePlacementRules {
		f.why("config/replicate: enable-placement-rules is false, so PD skips such Regions")
	}

	f.do(d.ebb("orphans"))
}

// stuckChanges finds operators that ran into their timeouts, which are minutes. That one is
// cancelled means nothing: it happens whenever a Region has changed.
func stuckChanges(d *inquiry) {
	half := d.counted(func(t Tally) cluster.RegionCount { return t.HalfDone })
	timedOut := d.counted(func(t Tally) cluster.RegionCount { return t.TimedOut })

	overdue := d.overdue()
	for _, id := range half.Plus(timedOut).Examples {
		op, ok := overdue[id]
		if !ok {
			continue
		}

		var f *draft

		if half.Count > 0 {
			f = d.problem("%s stuck in the middle of a change of replicas: Region %s",
				cluster.Agree(half.Count, "Region", "is", "are"), half).
				holds(half).do(searchLogs(half))
		} else {
			f = d.say(d.passing(timedOut.Count), "the last move of %s timed out; PD tries again",
				regions(timedOut.Count)).
				holds(timedOut).do("check disk and network of the stores that take the Regions: " + d.stores(destinations(op)...).String())
		}

		if half.Count == 0 && timedOut.Count == 1 { // that happens
			f.Result, f.Blocked, f.ways = finding.Note, 0, nil
		}

		f.why("operators: Region %d: %s {%s} does not get past: %s", id, op.Desc, op.Brief, stepOf(op))

		return
	}
}

// tooFewReplicas finds Regions that lose their majority sooner than others. A new replica passes
// the same gates as one that moves.
func tooFewReplicas(d *inquiry) {
	holds := holdList(d.Lacking)
	if len(holds) == 0 {
		return
	}

	all := holds.regions()

	f := d.problem("%s fewer replicas than a placement rule asks for", regionsHave(all.Count)).about(all).
		why("regions/check/miss-peer: Region %s", all)

	h := append(holds.because(placement.NoTarget), holds...)[0] // what lasts comes first
	switch {
	case d.stopped != nil:
		reason, _, _ := strings.Cut(d.stopped.Summary, ": PD ")
		f.Summary += ", and PD adds none: " + reason
		f.do(d.stopped.ways...).risk(d.stopped.Danger)
	case h.Reason == placement.NoTarget || h.Reason == placement.TargetBusy:
		why, cures := d.noPlace(h)
		f.Summary += ": " + why
		f.do(cures...).do(d.another(h, 1, false))

		if h.Reason == placement.TargetBusy {
			f.Result = finding.Warning
		}
	case h.Reason == placement.NoLeader || h.Reason == placement.NoMajority:
		f.Summary += ", and no leader that could add them"
		f.do("start the stores of Region " + h.Regions.String())
	case d.adds():
		f.Result, f.Summary = finding.Note, f.Summary+"; PD is adding them"
	default:
		if d.wasRead(FieldOperators) {
			f.Summary += ", and PD has not begun to add them"
		}

		way, danger := d.lastResort(holds)
		f.Result = finding.Warning
		f.do("look again in a minute. If nothing has changed, " + way).risk(danger)
	}
}

// noPlace says why no store takes a new replica, and what helps beside another store.
func (d *inquiry) noPlace(h placement.Hold) (why string, cures []string) {
	stores := d.stores(h.Targets...)
	if state, cures := d.obstacle(h); state != "" {
		return stores.String() + " " + state, cures
	}

	if len(stores) > 0 {
		return "no other store has the labels that " + d.ruleName(h) + " asks for", nil
	}

	return d.storesMissing(holdList{h}), nil
}

// adds reports whether PD adds replicas now, or did within the last minute.
func (d *inquiry) adds() bool {
	return d.replicaOperators() > 0 || slices.ContainsFunc(d.Records, func(op cluster.Operator) bool {
		return addsReplica(op) && d.now.Sub(op.FinishedAt) < Standstill
	})
}

// Lacking returns what keeps Regions at fewer replicas than their rules ask for; nil where none
// has too few, or PD adds them.
func Lacking(ctx context.Context, pd Reader, snap *cluster.Snapshot, flags string) *finding.Finding {
	c := newCollector(pd, snap, CollectOptions{})
	c.ev.Cluster = flags
	c.readLacking(ctx)

	for _, f := range Run(c.ev).Causes {
		if f.Name == "too-few-replicas" && f.Result == finding.Problem {
			return &f
		}
	}

	return nil
}
