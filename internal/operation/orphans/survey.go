// Package orphans finds and removes orphan peers: peers on stores that are Tombstone or unknown to PD.
// The rules that decide whether a removal is safe are in package operators.
package orphans

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/analysis/loss"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/observe/probe"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/operators"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Options select the orphans and the checks. The zero value selects all of both.
type Options struct {
	// Stores, if not empty, limits the survey to the peers on these stores.
	Stores []cluster.StoreID
	// SkipNetworkCheck omits the probe of the status ports that shows whether the voters reach each other.
	// A partition that the stores report to PD still counts.
	SkipNetworkCheck bool
}

// Listing lists the orphans of a cluster.
type Listing struct {
	ClusterID uint64    `json:"-"`
	ReadAt    time.Time `json:"read_at"`
	// Selected are the stores to which the report is limited. It is omitted if the report covers all stores.
	Selected []cluster.StoreID `json:"selected_stores,omitempty"`
	// Regions is the total number of Regions.
	Regions int                      `json:"regions"`
	Stores  []operators.RemovedStore `json:"stores"`
	// Summary counts the orphans by their verdicts.
	Summary map[string]int     `json:"summary"`
	Orphans []operators.Orphan `json:"orphans"`
}

// DescribeFilter returns a suffix such as " on store 97", or "" if the report covers all stores.
func (r *Listing) DescribeFilter() string {
	if len(r.Selected) == 0 {
		return ""
	}

	return " on " + cluster.StoresText(r.Selected)
}

// Survey is the result of [Find]. It is not safe for concurrent use.
type Survey struct {
	Report Listing

	opts      Options
	sess      *session.Session
	stats     *cluster.RegionStats
	evaluator operators.Evaluator
	// applyCommand is the command that removes the safe orphans of this survey.
	applyCommand advice.Command
	// voters are the stores that must be able to reach each other.
	voters []cluster.StoreID
	// unregistered are the stores of the topology that are unknown to PD.
	unregistered []topology.Node
}

// Find finds the orphans and evaluates each one. It reads only the Regions of removed stores for which
// PD counts peers. The error is of the kind failure.InvalidInput if a selected store is not removed, and
// failure.Inconclusive if PD's data is incomplete.
func Find(ctx context.Context, sess *session.Session, opts Options) (*Survey, error) {
	s := &Survey{opts: opts, sess: sess}
	sess.WarnScaleOut()

	stats, err := readRegionStats(ctx, sess)
	if err != nil {
		return nil, err
	}

	s.stats = stats

	// Read the stores after the counts, so that a store that joins in between is not taken for removed.
	if s.sess, err = sess.ReadOnce(ctx); err != nil {
		return nil, err
	}

	if err := s.selectStores(); err != nil {
		return nil, err
	}

	regions, err := s.readRegions(ctx, stats)
	if err != nil {
		return nil, err
	}

	s.warnOfPendingVoters(regions)

	if s.evaluator.Operators, err = sess.PD.Operators(ctx); err != nil {
		return nil, failure.Inconclusive.Wrap(err, "")
	}

	if err := s.evaluator.SetSnapshot(s.sess.Snap); err != nil {
		return nil, failure.Inconclusive.Wrap(err, "")
	}

	if stats.Leaders() < stats.Regions {
		status, err := sess.PD.Status(ctx)
		s.evaluator.Starting = err == nil && s.sess.Snap.ReadAt.Sub(status.StartTime) < cluster.CollectTimeout
	}

	s.probeStores(ctx)

	orphans := s.evaluator.Orphans(regions)
	s.warnOfRejoining(orphans)

	s.Report = Listing{
		ClusterID: s.sess.Snap.Members.ClusterID,
		ReadAt:    s.sess.Snap.ReadAt,
		Selected:  opts.Stores,
		Regions:   stats.Regions,
		Stores:    s.evaluator.Gone,
		Summary:   countVerdicts(orphans),
		Orphans:   orphans,
	}

	return s, nil
}

// readRegionStats returns PD's Region counts. A PD without Regions does not prove that there are no orphans.
func readRegionStats(ctx context.Context, sess *session.Session) (*cluster.RegionStats, error) {
	var stats *cluster.RegionStats

	err := sess.RetryOnRegionGap(ctx, func() (err error) {
		stats, err = sess.PD.RegionStats(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("find orphan peers: %w", err)
	}

	if stats.Regions == 0 {
		return nil, failure.Inconclusive.New(
			"PD reports no Regions; nothing was changed", "run the command again when the stores have sent heartbeats")
	}

	return stats, nil
}

func countVerdicts(orphans []operators.Orphan) map[string]int {
	counts := map[string]int{operators.Safe: 0, operators.Wait: 0, operators.Hold: 0, operators.Refuse: 0}
	for _, o := range orphans {
		counts[o.Verdict]++
	}

	return counts
}

// selectStores verifies that the selected stores are removed, and adds the options to the recommended command.
func (s *Survey) selectStores() error {
	s.applyCommand = advice.OrphansApply.On(s.sess.ClusterArgs)
	if s.opts.SkipNetworkCheck {
		s.applyCommand = s.applyCommand.With(advice.AcceptRisk("network"))
	}

	for _, id := range s.opts.Stores {
		if store := s.sess.Snap.Store(id); !store.Gone() {
			return failure.InvalidInput.New(
				fmt.Sprintf("%v: the store is %s in PD, so its peers are not orphans", advice.OnlyStore(id), store.StateName),
				"scale it in: %v", advice.CheckScaleIn(s.sess.ClusterArgs, id))
		}

		s.applyCommand = s.applyCommand.With(advice.OnlyStore(id))
	}

	return nil
}

// readRegions returns the Regions of each selected store that still has peers, in the order of s.evaluator.Gone.
func (s *Survey) readRegions(ctx context.Context, stats *cluster.RegionStats) ([][]cluster.Region, error) {
	var (
		byStore  [][]cluster.Region
		excluded []cluster.StoreID
	)

	for _, g := range operators.RemovedStores(stats, s.sess.Snap.Stores) {
		if len(s.opts.Stores) > 0 && !slices.Contains(s.opts.Stores, g.ID) {
			excluded = append(excluded, g.ID)
			continue
		}

		var regions []cluster.Region

		for r, err := range s.sess.PD.CountedRegionsOfStore(ctx, g.ID, g.Peers) {
			if err != nil {
				return nil, fmt.Errorf("read the Regions of store %d: %w", g.ID, err)
			}

			regions = append(regions, r)
			s.addVoters(r.Peers)
		}

		s.evaluator.Gone = append(s.evaluator.Gone, g)
		byStore = append(byStore, regions)
	}

	if len(excluded) > 0 {
		s.sess.Env.Notef("--store excludes the orphan peers on %s; to list them: %v",
			cluster.StoresText(excluded), advice.Orphans.On(s.sess.ClusterArgs))
	}

	return byStore, nil
}

// warnOfPendingVoters names the restart that may restore the majority of Regions without an unsafe recovery.
func (s *Survey) warnOfPendingVoters(byStore [][]cluster.Region) {
	var missing loss.MissingVotes

	stores := cluster.IndexStores(s.sess.Snap.Stores)

	for _, regions := range byStore {
		for _, r := range regions {
			if cluster.EvaluateLoss(&r, stores, nil, s.sess.Snap.ReadAt).Safe == cluster.No {
				missing.Add(&r, s.sess.Snap, stores, nil)
			}
		}
	}

	if restart := missing.AdviseRestart(); !restart.IsZero() {
		s.sess.Env.Warnf("if a Region stays without a majority, first %v; %s", restart, loss.RestartDanger)
	}
}

func (s *Survey) addVoters(peers []cluster.Peer) {
	if s.opts.SkipNetworkCheck {
		return
	}

	for _, p := range peers {
		if p.Role != cluster.Learner {
			s.voters = lists.AppendNew(s.voters, p.StoreID)
		}
	}
}

// probeStores gathers the facts that PD does not have: which removed stores still run, and which voters
// are partitioned. The address of a removed store comes from its Tombstone record or its undo record.
// A store without either can be any node of the topology that PD does not know.
func (s *Survey) probeStores(ctx context.Context) {
	s.unregistered = s.sess.UnregisteredNodes(s.sess.Snap)

	if len(s.evaluator.Gone) == 0 {
		return
	}

	undoRecords, err := s.sess.UndoRecords(ctx)
	if err != nil {
		s.sess.Env.Warnf("could not read the addresses of removed stores: %v", err)
	}

	var unknown []string

	for _, n := range s.sess.Match(s.sess.Snap).Nodes {
		if n.Missing() {
			unknown = append(unknown, n.Address())
		}
	}

	isRunning := func(address string) bool {
		isSuccessor := func(store cluster.Store) bool { return !store.Gone() && store.Address == address }

		return !slices.ContainsFunc(s.sess.Snap.Stores, isSuccessor) &&
			s.sess.ProbePort(ctx, address) == host.PortOpen
	}

	s.evaluator.Gone = slices.Clone(s.evaluator.Gone) // concurrent removals can still read the old slice

	var wg sync.WaitGroup

	for i := range s.evaluator.Gone {
		g := &s.evaluator.Gone[i]
		g.Address = cmp.Or(g.Address, undoRecords[g.ID].Address)

		addresses := []string{g.Address}
		if g.Address == "" {
			addresses, g.MayBeInTopology = unknown, len(s.unregistered) > 0
		}

		wg.Go(func() { g.Running = g.Running || slices.ContainsFunc(addresses, isRunning) })
	}

	wg.Wait()

	s.evaluator.Partitioned = probe.PartitionedStores(ctx, s.sess, s.sess.Snap, s.voters)
}

// CheckEmpty returns nil if there are no orphans. Otherwise it returns an error of the kind
// failure.Refused with the given text, and a hint for the first group of [operators.Tallies].
func (s *Survey) CheckEmpty(text string) error {
	if len(s.Report.Orphans) == 0 {
		return nil
	}

	hint := advice.New("to remove the safe peers: %v", s.applyCommand)
	if first := operators.Tallies(s.Report.Orphans)[0]; first.Verdict != operators.Safe {
		hint = advice.New("%s: %v", first.Text, s.Advise(first))
	}

	return failure.Refused.New(text, "%v", hint)
}

// NoneSafeError is [Survey.CheckEmpty] for a caller that has found no orphan to remove.
func (s *Survey) NoneSafeError() error {
	return s.CheckEmpty("no orphan peer" + s.Report.DescribeFilter() + " is safe to remove now")
}

// WarnMissingReplicas warns if Regions lack replicas that PD cannot add, as can happen after a removal.
func (s *Survey) WarnMissingReplicas(ctx context.Context) {
	if f := diagnose.CheckUnderReplicated(ctx, s.sess.PD, s.sess.Snap, s.stats, s.sess.ClusterArgs); f != nil {
		s.sess.Env.Warnf("%s", f.Summary)
		s.sess.Env.Hintf("%s", f.Hint())
	}
}
