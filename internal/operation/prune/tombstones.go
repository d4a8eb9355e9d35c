package prune

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// addTombstoneRemoval adds the step that removes PD's Tombstone records, or a note that explains why
// they must stay. leftUnclean are the stores of this plan whose hosts will not be clean.
func (p *planner) addTombstoneRemoval(leftUnclean []*cluster.Store) {
	// Whichever concurrent plan finishes last removes the records.
	isConcurrent := func(s *cluster.Store) bool { return slices.Contains(p.Concurrent, s.ID) }

	unclean := append(lists.Without(p.uncleanStores(p.Cluster.Snap.Stores), isConcurrent), leftUnclean...)
	if len(unclean) > 0 {
		p.noteKeptTombstones(unclean)
		return
	}

	ids := cluster.StoreIDs(cluster.FilterStores(p.Cluster.Snap.Stores, (*cluster.Store).Gone))
	if len(ids) == 0 {
		return
	}

	object := cluster.StoresText(ids) + " from PD"

	p.builder.Plan.Add(change.Step{
		Kind:   change.StepRemoveTombstone,
		Text:   "remove " + object,
		Object: object,
		Do:     p.removeTombstones,
	})
}

func (p *planner) noteKeptTombstones(unclean []*cluster.Store) {
	f := finding.Finding{
		Name:    "records",
		Result:  finding.Note,
		Stores:  cluster.StoreIDs(unclean),
		Summary: p.describeKeptTombstones(unclean),
	}

	if gone := cluster.FilterStores(p.Cluster.Snap.Stores, (*cluster.Store).Gone); len(gone) > len(unclean) {
		f.Summary += "; the clean stores also stay listed for 30 days, because PD can only remove all records together"
	}

	p.builder.Plan.Findings = append(p.builder.Plan.Findings, f)
}

const (
	// slowSchedulerInterval is the longest time between two runs of a scheduler (MaxScheduleInterval, PD 8.1 and
	// 8.5.7).
	slowSchedulerInterval = 5 * time.Second
	// slowSchedulerGrace is how long ebb lets a scheduler run if it cannot read that scheduler's list of slow stores.
	slowSchedulerGrace = 3 * slowSchedulerInterval
	// maxSlowSchedulerWait limits the wait for the schedulers.
	maxSlowSchedulerWait = 30 * time.Second
)

// removeTombstones removes the records once PD lists no Tombstone store as slow. PD would panic before that; see
// [cluster.SlowEviction].
func (p *planner) removeTombstones(ctx context.Context) (string, error) {
	var runnable time.Duration // how long the schedulers have been able to run

	for waited := time.Duration(0); ; waited += slowSchedulerInterval {
		candidates, err := p.recheckTombstones(ctx)
		if err != nil {
			return "", err
		}

		eviction, err := p.Cluster.Request.PD.SlowEviction(ctx)
		if err != nil {
			return "", fmt.Errorf("read PD's slow stores before removing the Tombstone records: %w", err)
		}

		if eviction.Stopped || p.Cluster.Snap.UnsafeRecovery != "" {
			runnable = 0
		}

		slow := cluster.StoreIDs(lists.Where(candidates, func(s *cluster.Store) bool {
			// A scheduler drops a store from its list when it runs and finds the store Tombstone.
			wasDropped := s.Gone() && runnable >= slowSchedulerGrace
			mayBeListed := eviction.Unknown && !wasDropped

			return mayBeListed || slices.Contains(eviction.Stores, s.ID)
		}))

		switch {
		case len(slow) == 0:
			return "", p.Cluster.Request.PD.RemoveTombstones(ctx)
		case waited >= maxSlowSchedulerWait:
			return "", &change.SkipError{Reason: p.describeSlowTombstones(slow, eviction.Unknown)}
		case waited == 0:
			p.Cluster.Notify("waiting up to %v for PD to update its list of slow stores", maxSlowSchedulerWait)
		}

		if err := p.Cluster.Sleep(ctx, slowSchedulerInterval); err != nil {
			return "", err
		}

		runnable += slowSchedulerInterval
	}
}

// recheckTombstones repeats the checks of the plan, because the deletions may have taken hours. It returns the stores
// whose records the removal can include: the Tombstone stores, and the empty Offline stores, which PD can set to
// Tombstone at any moment. The error is a [*change.SkipError] if the records must stay.
func (p *planner) recheckTombstones(ctx context.Context) ([]*cluster.Store, error) {
	stores, _, err := p.Cluster.Request.PD.Stores(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the stores before removing the Tombstone records: %w", err)
	}

	if p.Cluster.Removed, err = state.ReadHosts(ctx, p.Cluster.State); err != nil {
		return nil, err
	}

	if reason := p.explainKeptTombstones(stores); !reason.IsZero() {
		return nil, &change.SkipError{Reason: reason}
	}

	mayBeRemoved := func(s *cluster.Store) bool {
		isDrained := s.Leaving() && s.RegionCount == 0
		return s.Gone() || isDrained
	}

	return cluster.FilterStores(stores, mayBeRemoved), nil
}

// explainKeptTombstones returns why a store outside this plan requires PD to keep its Tombstone records, or the zero
// value if none does.
func (p *planner) explainKeptTombstones(stores []cluster.Store) advice.Advice {
	if unclean := p.uncleanStores(stores); len(unclean) > 0 {
		return advice.Text(p.describeKeptTombstones(unclean))
	}

	if listed := p.listedTombstones(stores); len(listed) > 0 {
		return p.describeListedTombstones(listed)
	}

	return advice.Advice{}
}

func (p *planner) describeSlowTombstones(ids []cluster.StoreID, isUnknown bool) advice.Advice {
	verb := "still lists"
	if isUnknown {
		verb = "may still list"
	}

	return advice.New("PD %s %s as slow, and would crash without the Tombstone records; "+
		"check that its evict-slow schedulers are not paused or halted, and finish the removal later: %v",
		verb, cluster.StoresText(ids), p.Cluster.PruneWith)
}

// listedTombstones returns the Tombstone stores outside this plan whose nodes are still in the topology. Without
// its record, such a node could not be distinguished from one that has never joined the cluster.
func (p *planner) listedTombstones(stores []cluster.Store) (ids []cluster.StoreID) {
	current := p.Cluster.ReloadTopology()

	// Only Cluster.Topology has the addresses in PD that differ from those in the file.
	for _, n := range topology.MatchStores(p.Cluster.Topology, stores).Nodes {
		isOtherTombstone := n.Store != nil && n.Store.Gone() && !p.hasTeardown(n.Store.ID)
		if isOtherTombstone && current.Instance(n.Instance.ID) != nil {
			ids = append(ids, n.Store.ID)
		}
	}

	return ids
}

func (p *planner) describeListedTombstones(ids []cluster.StoreID) advice.Advice {
	return advice.New("PD keeps its Tombstone records while the topology has %s; to finish the removal: %v",
		cluster.StoresText(ids), p.Cluster.PruneWith.WithStores(ids...))
}

func (p *planner) hasTeardown(id cluster.StoreID) bool {
	return slices.ContainsFunc(p.Teardowns, func(td *teardown) bool { return td.StoreID == id })
}

// uncleanStores returns the Tombstone stores outside this plan, or with a failed step, whose hosts were not verified clean. They
// matter because PD can only remove all Tombstone records at once.
func (p *planner) uncleanStores(stores []cluster.Store) []*cluster.Store {
	return cluster.FilterStores(stores, func(s *cluster.Store) bool {
		isCleaned := slices.ContainsFunc(p.Teardowns, func(td *teardown) bool { return td.StoreID == s.ID && td.run.failure == nil })
		return s.Gone() && !isCleaned && !p.Cluster.Removed.IsClean(s)
	})
}

// CanRemoveTombstones reports whether PD has Tombstone records that can be removed, as after a run that
// was interrupted before its last step. whyKept is set if the records must stay.
func (p *planner) CanRemoveTombstones() (canRemove bool, whyKept advice.Advice) {
	if reason := p.explainKeptTombstones(p.Cluster.Snap.Stores); !reason.IsZero() {
		return false, reason
	}

	return len(cluster.FilterStores(p.Cluster.Snap.Stores, (*cluster.Store).Gone)) > 0, advice.Advice{}
}

// tombstoneRetention is how long PD keeps the record of a Tombstone store after its last heartbeat
// (gcTombstoneInterval, PD 6.5 to master).
const tombstoneRetention = 30 * 24 * time.Hour

func (p *planner) describeKeptTombstones(stores []*cluster.Store) string {
	until := ""

	for _, s := range stores {
		if date := p.expiryDate(s); date != "" {
			until = max(until, " until "+date)
		}
	}

	text := humanize.PluralWord(len(stores),
		"%s stays listed as Tombstone%s, so that its old disk cannot rejoin",
		"%s stay listed as Tombstone%s, so that their old disks cannot rejoin")

	return fmt.Sprintf(text, cluster.StoresText(cluster.StoreIDs(stores)), until)
}

// expiryDate returns the day on which PD drops the record of a store, or "" if this PD keeps it.
func (p *planner) expiryDate(s *cluster.Store) string {
	if !cluster.ParseRelease(p.Cluster.Snap.PDVersion).AtLeast(6, 5) {
		return ""
	}

	return s.LastHeartbeat.Add(tombstoneRetention).UTC().Format(time.DateOnly)
}
