package diagnose

import (
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/movement"
	"ebb/internal/analysis/placement"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const (
	// OwnLimitName is the name of the cause for store limits of ebb.
	OwnLimitName = "ebb-store-limit"
	// UnwantedLimit is the variant of its findings for a limit that any command which changes a store restores.
	UnwantedLimit = "unwanted"
)

// SharedRegions counts the Regions of a subject store that also have a peer on a store that ebb has stopped. PD
// replaces only the first down or offline peer of a Region (fixRulePeer in rule_checker.go, 8.5.7), so they can wait.
type SharedRegions struct {
	Store   cluster.StoreID     `json:"store_id"`
	Stopped cluster.StoreID     `json:"stopped_store_id"`
	Regions cluster.RegionCount `json:"regions"`
}

// isStopped reports whether a limit of ebb lets no Region leave a store.
func (ev *Evidence) isStopped(id cluster.StoreID) bool {
	return slices.ContainsFunc(ev.OwnLimits, func(l movement.OwnLimit) bool { return l.Stops(id) })
}

// countShared adds a Region of a subject store to q.Shared, if it has a peer on another store that is stopped.
func (c *collector) countShared(q *Subjects, id cluster.StoreID, r *cluster.Region) {
	peer := slices.IndexFunc(r.Peers, func(p cluster.Peer) bool { return c.isStopped(p.StoreID) })
	if peer < 0 || c.isStopped(id) {
		return
	}

	stopped := r.Peers[peer].StoreID

	i := slices.IndexFunc(q.Shared, func(s SharedRegions) bool { return s.Store == id && s.Stopped == stopped })
	if i < 0 {
		i, q.Shared = len(q.Shared), append(q.Shared, SharedRegions{Store: id, Stopped: stopped})
	}

	q.Shared[i].Regions.Add(r.ID)
}

// checkOwnLimits reports the limits of ebb that PD should not have, and those that delay another scale-in.
func checkOwnLimits(a *analyzer) {
	a.require(fieldOwnLimits)

	isTarget := func(id cluster.StoreID) bool {
		return slices.Contains(a.TargetStores, id) || !a.wasRead(targetNeeds...)
	}

	for i := range a.OwnLimits {
		l := &a.OwnLimits[i]
		shared := lists.Where(a.Shared, func(s SharedRegions) bool { return l.Stops(s.Stopped) })

		var f *findingBuilder

		switch {
		case l.IsBlocking, l.IsLeftOver:
			f = a.reportUnwantedLimit(l)
		case len(shared) > 0:
			f = a.reportSharedRegions(l, shared)
		case l.Kind == movement.CordonLimit && a.countStalled() > 0 && slices.ContainsFunc(l.Stores, isTarget):
			f = a.report(problem, "%s can block %s", l, regions(a.countStalled())).
				withVariant("cordon").
				withBlocked(a.countStalled()).
				withEvidence("the Regions need a target store that is cordoned").
				withAdvice(advice.New("wait a minute: a job ends its cordon when its store stalls; to see the job: %v",
					a.command(advice.Display)))

		default:
			continue
		}

		for _, s := range shared {
			f.Blocked += s.Regions.Count
			f.Regions = lists.AppendNew(f.Regions, s.Regions.Examples...)

			if a.stalled && slices.Contains(a.movement.Stores, s.Store) {
				f.Result = problem
			}
		}

		if len(shared) > 0 {
			f.Regions = f.Regions[:min(len(f.Regions), cluster.MaxExamples)]
			f.withEvidence("Region %s: a peer is on store %d, and PD replaces only one peer of a Region at a time",
				shared[0].Regions, shared[0].Stopped)
		}

		if l.Actor != "" {
			f.withEvidence("the %s was set by %s", l.Kind, l.Actor)
		}

		// The digest of a plan must not change because of a limit that comes and goes.
		f.SpeedOnly, f.Concerns = true, l.Stores

		if a.ownLimit == nil || f.Blocked > a.ownLimit.Blocked {
			a.ownLimit = f
		}
	}
}

// countStalled returns the number of Regions on stalled stores for which no other obstacle is known.
func (a *analyzer) countStalled() int {
	if !a.stalled {
		return 0
	}

	return a.blocked.onStores(a.movement.Stores...).countRegions(placement.Waiting, placement.Unknown).Count
}

func (a *analyzer) reportUnwantedLimit(l *movement.OwnLimit) *findingBuilder {
	summary := "%s is still in force: %s"
	if l.IsBlocking {
		summary = "%s is still in force, although %s"
	}

	f := a.report(problem, summary, l, l.Reason).
		withVariant(UnwantedLimit).
		withEvidence("stores/limit: PD does not list the limit, because it has a TTL").
		withAdvice(advice.New("restore the store limits: %v", advice.ResetLimits(a.clusterArgs(), l.Stores...)))

	if l.IsLeftOver && len(a.Dead)+len(a.Lacking) == 0 { // it expires soon, and delays no repair
		f.Result = warning
	}

	switch {
	case l.Kind == movement.CordonLimit && a.countStalled() > 0:
		f.Result, f.Blocked = problem, a.countStalled()
	case l.Kind == movement.PauseLimit && l.IsLeftOver:
		f.Blocked = a.blocked.onStores(l.Stores...).countRegions().Count
	case l.Kind == movement.PauseLimit:
		f.withDanger("only a running job applies the pause again after the repair")
	}

	return f
}

func (a *analyzer) reportSharedRegions(l *movement.OwnLimit, shared []SharedRegions) *findingBuilder {
	var (
		waiting, stopped []cluster.StoreID
		count            int
	)

	for _, s := range shared {
		waiting, stopped, count = lists.AppendNew(waiting, s.Store), lists.AppendNew(stopped, s.Stopped), count+s.Regions.Count
	}

	slices.Sort(waiting)
	slices.Sort(stopped)

	return a.report(warning, "%s can block %s of %s", l, regions(count), cluster.StoresText(waiting)).
		withVariant("shared-regions").
		withAdvice(advice.New("wait, or end the pause: %v", advice.Resume.On(a.clusterArgs(), stopped...))).
		withDanger("the Regions of " + cluster.StoresText(stopped) + " start to migrate")
}
