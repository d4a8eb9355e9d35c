package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/advice"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/reconcile"
	"ebb/internal/record"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/operators"
	"ebb/pdclient"
)

// orphanSurvey is one run of a verb about orphans. It is the operators.Remover of their removal.
type orphanSurvey struct {
	changeOptions
	only  []uint
	risks []string
	// includeWait also removes what PD would repair by itself.
	includeWait bool

	*pdclient.Client
	env   *Env
	t     *session.Session
	snap  *cluster.Snapshot
	found orphansDocument
	// voters are the stores that have to reach each other; none if that risk was accepted.
	voters []cluster.StoreID

	mu    reconcile.Mutex
	judge operators.Judge
	// readAt is when PD was read for the judge, and askedAt when the stores were asked, by our own clock.
	readAt, askedAt time.Time
}

// orphansDocument is printed by ebb orphans.
type orphansDocument struct {
	envelope
	ClusterID uint64    `json:"cluster_id"`
	ReadAt    time.Time `json:"read_at"`
	// Regions is the number of all Regions.
	Regions int                   `json:"regions"`
	Stores  []operators.GoneStore `json:"stores"`
	// Summary counts the orphans by their verdicts.
	Summary map[string]int     `json:"summary"`
	Orphans []operators.Orphan `json:"orphans"`
}

// newOrphanSurvey gives a command the common flags, and lets it run a verb that changes nothing.
func newOrphanSurvey(env *Env, c *cobra.Command, verb func(*orphanSurvey, context.Context) error) *orphanSurvey {
	s := &orphanSurvey{changeOptions: changeOptions{keepsTopology: true, readsItself: true}, env: env, mu: reconcile.NewMutex()}
	s.registerCluster(c)
	c.Flags().UintSliceVar(&s.only, "store", nil, "only the peers on these store `ID`s")

	c.Args = clusterArg
	c.RunE = func(c *cobra.Command, args []string) error {
		t, err := s.open(env, args)
		if err == nil {
			err = s.survey(c.Context(), t)
		}

		if err != nil {
			return err
		}

		return verb(s, c.Context())
	}

	return s
}

func newOrphansCommand(env *Env) *cobra.Command {
	c := &cobra.Command{
		Use:        "orphans [CLUSTER]",
		Short:      "Find and remove peers on removed stores",
		SuggestFor: []string{"remove-peer"},
		Long: `A Region can still have a peer on a store that PD has no record of, or that is
Tombstone. ebb calls such a peer an orphan, and judges each one:

  SAFE    the other voters are a live majority, so PD can commit the removal
  WAIT    safe, but PD has a place for another peer and repairs the Region itself
  HOLD    not now: an operator runs, another peer is not healthy, or PD has just started
  REFUSE  no majority, no live leader, a joint state, or the store's process answers

Right after an unsafe recovery or a restore, PD does not know all Regions yet: ebb then waits
for up to 90 seconds. Exit status 0 means that there are no orphans, 3 that there are some.

ebb orphans script writes the safe removals as commands, with a line for each other orphan.
ebb orphans apply removes the safe orphans.` +
			readingStatus(ExitNo, ExitCannotTell),
		Example: `  ebb orphans prod --store 97,98
  ebb orphans -t topology.yaml -o json --jq '.orphans[] | select(.verdict == "refuse")'`,
	}

	newOrphanSurvey(env, c, (*orphanSurvey).list).outputOptions.register(c)

	script := &cobra.Command{
		Use:   "script [CLUSTER]",
		Short: "Write the safe removals as commands of pd-ctl",
		Long: `Write a pd-ctl command for each SAFE orphan, for a machine without ebb. The majority was
checked when the command was written, and pd-ctl does not check it again: run the commands
within minutes. Orphans that are left alone are comments with their reasons.

Exit status 3 means that there are orphans, but none that is safe to remove.` +
			readingStatus(ExitNo, ExitCannotTell),
		Example: `  ebb orphans script prod
  ebb orphans script prod --store 97 > remove.sh`,
	}

	newOrphanSurvey(env, script, (*orphanSurvey).script).Mutating = true // when it is run

	apply := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Remove the orphans that are safe to remove",
		Long: `Show which orphans will be removed, ask, and remove them. Before each removal, ebb reads the
Region again and repeats the checks; then it waits until the peer is gone. A Region has one
operator at a time. Operators of others are never cancelled.

Ctrl-C starts no more removals. The same command continues. Exit status 8 means that some
orphans remain, 3 that none was safe.` +
			changingStatus(),
		Example: `  ebb orphans apply prod --dry-run
  ebb orphans apply prod --store 97 --yes -o json`,
	}

	s := newOrphanSurvey(env, apply, nil)
	apply.RunE = s.apply

	s.registerConfirm(apply)
	registerRisks(apply, &s.risks)
	apply.Flags().BoolVar(&s.includeWait, "include-wait", false,
		"also remove the WAIT peers, which PD would repair by itself")

	c.AddCommand(script, apply)

	return c
}

func (s *orphanSurvey) list(ctx context.Context) error {
	orphans, n := s.found.Orphans, s.found.Summary
	peers := humanize.Counted(len(orphans), "orphan peer")

	summary := fmt.Sprintf("%s: %d safe to remove, %d wait, %d hold, %d refuse",
		peers, n[operators.Safe], n[operators.Wait], n[operators.Hold], n[operators.Refuse])

	err := s.show(ctx, s.env, s.found, func(o *ui.Output) {
		if len(orphans) == 0 {
			all := humanize.Counted(s.found.Regions, "Region")
			text := "No orphan peers: none of " + all + " has a peer on a removed store."

			o.Line(ui.Green, text)

			return
		}

		ids := lists.Map(s.found.Stores, func(g operators.GoneStore) cluster.StoreID { return g.ID })

		render.Orphans(o, peers+" on "+cluster.StoresText(ids), orphans)
	})

	s.tellLacking(ctx)

	return cmp.Or(err, s.remain(summary))
}

// remain returns an error that says what to do about the orphans; nil if there are none.
func (s *orphanSurvey) remain(text string) error {
	if len(s.found.Orphans) == 0 {
		return nil
	}

	hint := "remove the safe ones with: " + s.judge.Apply.String()
	if most := operators.Tallies(s.found.Orphans)[0]; most.Verdict != operators.Safe {
		hint = most.Text + ": " + most.Instead.Line()
	}

	return failure.Refused.New(text, hint)
}

const noneSafe = "no orphan is safe to remove now"

// tellLacking says what keeps PD from adding the replicas that Regions lack, as after a removal.
func (s *orphanSurvey) tellLacking(ctx context.Context) {
	if f := diagnose.Lacking(ctx, s.t.PD, s.snap, s.t.Flags); f != nil {
		s.env.say(kindWarning, "%s", f.Summary)
		s.env.say(kindHint, "%s", f.Hint())
	}
}

func (s *orphanSurvey) script(ctx context.Context) error {
	leader, err := s.Leader(ctx)
	if err != nil {
		return err
	}

	text := fmt.Appendf(nil, `# Orphan peers of cluster %d that were safe to remove at %s.
# Run these commands within minutes: pd-ctl checks no majority. Each has to print Success!,
# for pd-ctl ends with 0 also when PD refuses.
`, s.found.ClusterID, s.found.ReadAt.UTC().Format(time.RFC3339))

	var changed cluster.RegionID

	for _, o := range s.found.Orphans {
		peer := fmt.Sprintf("Region %d, store %d", o.RegionID, o.StoreID)

		switch {
		case o.Verdict != operators.Safe:
			// The texts can quote PD. A line break in them would end the comment.
			text = fmt.Appendf(text, "# %s: %s: %s; %s\n",
				strings.ToUpper(o.Verdict), peer, ui.Clean(o.Text), ui.Clean(o.Instead.Line()))

		case o.RegionID == changed:
			text = fmt.Appendf(text,
				"# LATER: %s: the removal above changes the Region; then run ebb again\n", peer)

		default:
			// pd-ctl prefers the PD of its environment, and takes its input for more arguments.
			text = fmt.Appendf(text,
				"PD_ADDR= %s operator add remove-peer %d %d </dev/null  # %d of %d voters are live\n",
				s.t.PDCtlCommand(leader), o.RegionID, o.StoreID, o.Votes.Live, o.Votes.Voters)
			changed = o.RegionID
		}
	}

	if _, err := s.env.Streams.Out.Write(text); err != nil || changed != 0 {
		return err
	}

	return s.remain(noneSafe)
}

func (s *orphanSurvey) apply(c *cobra.Command, args []string) error {
	if slices.ContainsFunc(s.risks, func(risk string) bool { return risk != decommission.RiskNetwork }) {
		return failure.InvalidInput.New("unknown --accept-risk", "the only risk that can be accepted is network")
	}

	return s.run(c, s.env, args, s.remove)
}

// orphansPlan is the plan of ebb orphans apply.
type orphansPlan struct {
	*change.Plan
	removed, kept []operators.Orphan
	consequences  string
}

func (p orphansPlan) write(o *ui.Output) {
	render.Orphans(o, fmt.Sprintf("Remove %s from cluster %d", humanize.Counted(len(p.removed), "orphan peer"), p.ClusterID), p.removed)

	if len(p.removed) > 0 {
		fmt.Fprintf(o, "\n%s\n\n", strings.Join(ui.Wrap(p.consequences, o.Width()), "\n"))
	}

	render.Orphans(o, humanize.Counted(len(p.kept), "peer")+" not removed", p.kept)
}

// plan plans the removals.
func (s *orphanSurvey) plan() orphansPlan {
	plan := change.NewPlan(operators.VerbApply, s.snap)
	plan.SideBySide = 8 // no removal moves data

	var removed, kept []operators.Orphan

	for _, o := range s.found.Orphans {
		if o.Verdict == operators.Safe || o.Verdict == operators.Wait && s.includeWait {
			removed = append(removed, o)
			plan.Add(o.Step(s))
		} else {
			kept = append(kept, o)
		}
	}

	return orphansPlan{plan, removed, kept, s.consequences()}
}

func (s *orphanSurvey) consequences() string {
	text := "This cannot be undone. "

	if slices.ContainsFunc(s.found.Stores, func(g operators.GoneStore) bool { return g.Address == "" }) {
		text += "ebb lacks addresses of these stores, and cannot tell whether they still run. " +
			"The majority is counted without them. "
	}

	if why := s.snap.Stopped(); why != "" {
		return text + "PD adds no new replicas: " + why + "."
	}

	return text + "PD adds a new replica where a rule asks for one and a store can take it."
}

// remove makes the removals, and says how many orphans remain.
func (s *orphanSurvey) remove(ctx context.Context, r *reconcile.Reconciler) error {
	if err := s.survey(ctx, r.Session()); err != nil {
		return err
	}

	plan := s.plan()
	if len(plan.Steps) == 0 {
		if len(s.found.Orphans) == 0 {
			r.Sayf("no Region has a peer on a removed store")
		}

		return cmp.Or(s.reporter.plan(plan, plan.write), s.remain(noneSafe))
	}

	gone := 0

	phrase := reconcile.Phrase{Action: "remove " + humanize.Counted(len(plan.removed), "peer"), Text: strconv.Itoa(len(plan.removed))}
	c := &reconcile.Change{
		Plan:         plan.Plan,
		Confirmation: &reconcile.Confirmation{Plan: plan.Plan, Document: plan, Phrases: []reconcile.Phrase{phrase}},
		Irreversible: true,
		LockKey:      record.OrphansLock,
		OnStep: func(o change.Outcome) {
			if o.Result == change.Done {
				gone++
			}
		},
	}

	err := r.Run(ctx, reconcile.Operation{Propose: func(ctx context.Context, p *reconcile.Pass) error { return p.Apply(ctx, c) }}, nil)
	if err != nil && !is[*change.PartialError](err) {
		return err
	}

	through, end := reconcile.CleanupContext(ctx)
	defer end()

	s.tellLacking(through)

	if gone == len(s.found.Orphans) {
		return nil
	}

	err = fmt.Errorf("%s: %s removed, %d remain",
		plan.Verb, humanize.Counted(gone, "orphan peer"), len(s.found.Orphans)-gone)

	return failure.Partial.Wrap(err, "run the same command again: it checks the remaining peers, and continues")
}

// survey finds and judges the orphans. PD's count of the peers on each store says whether there
// are any, so only their Regions are read.
func (s *orphanSurvey) survey(ctx context.Context, t *session.Session) (err error) {
	s.t, s.Client, s.judge.Apply = t, t.PD, advice.OrphansApply.On(t.Flags)
	s.t.WarnScaleOut()

	var stats *cluster.RegionStats

	err = s.t.RetryOnRegionGap(ctx, func() (err error) {
		stats, err = s.RegionStats(ctx)

		return err
	})
	if err != nil {
		return fmt.Errorf("look for orphan peers: %w", err)
	}

	if stats.Regions == 0 {
		return cannotTell(
			errors.New("PD knows no Region"),
			"run the command again when the stores have sent heartbeats",
		)
	}

	// Read the stores last: one that has joined meanwhile has no orphans.
	if s.snap, err = s.t.Snapshot(ctx); err != nil {
		return err
	}

	regions, err := s.readRegions(ctx, stats)
	if err != nil {
		return err
	}

	s.judge.Operators, err = s.Operators(ctx)
	if err = cmp.Or(err, s.judge.Read(s.snap)); err != nil {
		return failure.Inconclusive.Wrap(err, "")
	}

	if stats.Leaders() < stats.Regions {
		status, err := s.Status(ctx)
		s.judge.Starting = err == nil && s.snap.ReadAt.Sub(status.StartTime) < cluster.CollectTimeout
	}

	s.askStores(ctx)

	orphans := s.judge.Orphans(regions)
	summary := map[string]int{
		operators.Safe:   0,
		operators.Wait:   0,
		operators.Hold:   0,
		operators.Refuse: 0,
	}

	for _, o := range orphans {
		summary[o.Verdict]++
	}

	s.found = orphansDocument{
		envelope:  head("orphans"),
		ClusterID: s.snap.Members.ClusterID,
		ReadAt:    s.snap.ReadAt,
		Regions:   stats.Regions,
		Stores:    s.judge.Gone,
		Summary:   summary,
		Orphans:   orphans,
	}

	return nil
}

// readRegions finds the removed stores that are meant, and returns the Regions of each one.
func (s *orphanSurvey) readRegions(
	ctx context.Context, stats *cluster.RegionStats,
) (all [][]cluster.Region, _ error) {
	for _, id := range s.only {
		if store := s.snap.Store(cluster.StoreID(id)); !store.Gone() {
			return nil, failure.InvalidInput.Wrap(
				fmt.Errorf("--store %d: the store is %s in PD, so its peers are no orphans",
					id, store.StateName),
				fmt.Sprintf("take it out with: ebb scale-in %s -N %d", s.t.Flags, id),
			)
		}

		s.judge.Apply = s.judge.Apply.With(advice.OnlyStore(cluster.StoreID(id)))
	}

	for _, g := range operators.GoneStores(stats, s.snap.Stores) {
		if len(s.only) > 0 && !slices.Contains(s.only, uint(g.ID)) {
			continue
		}

		var regions []cluster.Region

		for r, err := range s.CountedRegionsOfStore(ctx, g.ID, g.Peers) {
			if err != nil {
				return nil, fmt.Errorf("read the Regions of store %d: %w", g.ID, err)
			}

			regions = append(regions, r)
			s.addVoters(r.Peers)
		}

		s.judge.Gone = append(s.judge.Gone, g)
		all = append(all, regions)
	}

	return all, nil
}

func (s *orphanSurvey) addVoters(peers []cluster.Peer) {
	for _, p := range peers {
		if p.Role != cluster.Learner && len(s.risks) == 0 {
			s.voters = lists.AppendNew(s.voters, p.StoreID)
		}
	}
}

// askStores tells the judge what PD does not know: which removed stores still run, and which others are
// cut off. PD has the address of a Tombstone store, and the record of ebb those of the stores that it took
// out. Any other store can be a node of the topology that PD does not know.
func (s *orphanSurvey) askStores(ctx context.Context) {
	if len(s.judge.Gone) == 0 {
		return
	}

	remembered, err := s.t.UndoRecords(ctx)
	if err != nil {
		s.env.say(kindWarning, "addresses of stores that left are not known: %v", err)
	}

	var unknown []string

	for _, n := range s.t.Match(s.snap).Nodes {
		if n.Missing() {
			unknown = append(unknown, n.Address())
		}
	}

	runs := func(address string) bool {
		reused := func(store cluster.Store) bool { return !store.Gone() && store.Address == address }

		return !slices.ContainsFunc(s.snap.Stores, reused) &&
			s.env.ProbePort(ctx, address) == decommission.PortOpen
	}

	s.judge.Gone = slices.Clone(s.judge.Gone) // an earlier judge can be at work

	var wg sync.WaitGroup

	for i := range s.judge.Gone {
		g := &s.judge.Gone[i]
		g.Address = cmp.Or(g.Address, remembered[g.ID].Address)

		addresses := []string{g.Address}
		if g.Address == "" {
			addresses, g.Awaited = unknown, len(s.t.UnregisteredNodes(s.snap)) > 0
		}

		wg.Go(func() { g.Runs = g.Runs || slices.ContainsFunc(addresses, runs) })
	}

	wg.Wait()

	s.judge.Unreached = s.t.PartitionedStores(ctx, s.snap, s.voters)
}

// Latest reads again what is too old: a person can take hours to answer, and thousands of removals
// minutes. Asking the stores can take seconds, so PD is read last: its reading has to be well below the
// 20 s after which a silent store is not live.
func (s *orphanSurvey) Latest(ctx context.Context) (operators.Judge, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.env.Now().Sub(s.readAt) < 2*time.Second {
		return s.judge, nil
	}

	if s.env.Now().Sub(s.askedAt) >= 10*time.Second {
		s.askStores(ctx)
		s.askedAt = s.env.Now()
	}

	began := s.env.Now()

	snap, err := s.t.Snapshot(ctx)
	if err == nil {
		err = s.judge.Read(snap)
	}

	if err == nil {
		s.snap, s.readAt = snap, began
	}

	return s.judge, err
}

// Sleep is part of operators.Remover.
func (s *orphanSurvey) Sleep(ctx context.Context, d time.Duration) error {
	return s.env.Sleep(ctx, d)
}
