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
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/ui"
	"ebb/operators"
	"ebb/pdclient"
	"ebb/topology"
)

// orphanOptions are the flags of all verbs about orphans.
type orphanOptions struct {
	changeOptions
	stores []uint
	risks  []string
	// includeWait also removes what PD would repair by itself.
	includeWait bool
}

func (o *orphanOptions) register(c *cobra.Command) {
	o.registerCluster(c)
	c.Flags().UintSliceVar(&o.stores, "store", nil, "only the peers on these store `ID`s")
}

func newOrphansCommand(env *Env) *cobra.Command {
	var opts orphanOptions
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
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb orphans prod --store 97,98
  ebb orphans -t topology.yaml -o json --jq '.orphans[] | select(.verdict == "refuse")'`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runOrphansList(c.Context(), env, &opts, args) },
	}

	opts.register(c)
	opts.outputOptions.register(c)
	c.AddCommand(newOrphansScriptCommand(env), newOrphansApplyCommand(env))

	return c
}

func runOrphansList(ctx context.Context, env *Env, opts *orphanOptions, args []string) error {
	s, err := opts.survey(ctx, env, args)
	if err != nil {
		return err
	}

	list := &render.Orphans{
		SchemaVersion: cluster.SchemaVersion,
		Type:          "orphans",
		ClusterID:     s.Snapshot.Members.ClusterID,
		PDVersion:     s.Snapshot.PDVersion,
		ReadAt:        s.Snapshot.ReadAt,
		Regions:       s.regions,
		Stores:        s.Gone,
		Summary:       operators.Summarize(s.orphans),
		Orphans:       s.orphans,
		Cluster:       s.flags,
	}

	if err := opts.show(ctx, env, list, list.Write); err != nil {
		return err
	}

	s.tellLacking(ctx, env)

	if len(s.orphans) == 0 {
		return nil
	}

	n := &list.Summary

	found := fmt.Errorf("%s: %d safe to remove, %d wait, %d hold, %d refuse",
		cluster.Plural(n.Total(), "orphan peer"), n.Safe, n.Wait, n.Hold, n.Refuse)

	err = s.noneSafe(found)
	if n.Safe > 0 {
		err = &codedError{&hintedError{found, "remove the safe ones with: ebb orphans apply " + s.flags}, ExitNo}
	}

	if opts.json() || !env.Streams.Out.IsTerminal() {
		return err
	}

	if n.Safe > 0 { // the rest of the error is on the screen
		env.Streams.Hint("%s", hintsOf(err)[0])
	}

	return opts.told(err)
}

// noneSafe adds to an error what to do about most of the orphans.
func (s *orphanSurvey) noneSafe(err error) error {
	summary := operators.Summarize(s.orphans)
	return &codedError{&hintedError{err, render.InCluster(summary.Instead(), s.flags)}, ExitNo}
}

// tellLacking says what keeps PD from adding the replicas that Regions lack, as after a removal.
func (s *orphanSurvey) tellLacking(ctx context.Context, env *Env) {
	if f := diagnose.Lacking(ctx, s.target.pd, s.Snapshot, s.target.flags); f != nil {
		env.say(kindWarning, "%s", f.Summary)
		env.Streams.Hint("%s", f.Hint())
	}
}

func newOrphansScriptCommand(env *Env) *cobra.Command {
	var opts orphanOptions
	opts.changes = true // when it is run

	c := &cobra.Command{
		Use:   "script [CLUSTER]",
		Short: "Write the safe removals as commands of pd-ctl",
		Long: `Write a pd-ctl command for each SAFE orphan, for a machine without ebb. The majority was
checked when the command was written, and pd-ctl does not check it again: run the commands
within minutes. Orphans that are left alone are comments with their reasons.

Exit status 3 means that there are orphans, but none that is safe to remove.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb orphans script prod
  ebb orphans script prod --store 97 > remove.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runOrphansScript(c.Context(), env, &opts, args) },
	}

	opts.register(c)

	return c
}

var errNoneSafe = errors.New("no orphan is safe to remove now")

func runOrphansScript(ctx context.Context, env *Env, opts *orphanOptions, args []string) error {
	s, err := opts.survey(ctx, env, args)
	if err != nil {
		return err
	}

	leader, err := s.target.pd.Leader(ctx)
	if err != nil {
		return err
	}

	err = operators.WriteCommands(env.Streams.Out, s.Snapshot, s.orphans, s.target.pdctl(leader))
	if err == nil && len(s.orphans) > 0 && operators.Summarize(s.orphans).Safe == 0 {
		return s.noneSafe(errNoneSafe)
	}

	return err
}

func newOrphansApplyCommand(env *Env) *cobra.Command {
	var opts orphanOptions
	c := &cobra.Command{
		Use:   "apply [CLUSTER]",
		Short: "Remove the orphans that are safe to remove",
		Long: `Show which orphans will be removed, ask, and remove them. Before each removal, ebb reads the
Region again and repeats the checks; then it waits until the peer is gone. A Region has one
operator at a time. Operators of others are never cancelled.

Ctrl-C starts no more removals. The same command continues. Exit status 8 means that some
orphans remain, 3 that none was safe.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitPartly,
				ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb orphans apply prod --dry-run
  ebb orphans apply prod --store 97 --yes -o json`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			for _, risk := range opts.risks {
				if risk != decommission.RiskNetwork {
					return &usageError{
						fmt.Errorf("unknown --accept-risk=%s", risk),
						"the verdicts name the risk that can be accepted: " + decommission.RiskNetwork,
					}
				}
			}

			if err := opts.checkConfirmable(env); err != nil {
				return err
			}

			r := newReporter(env, &opts.outputOptions)

			return r.end(runOrphansApply(c.Context(), env, &opts, r, args))
		},
	}

	opts.register(c)
	opts.registerConfirm(c)

	c.Flags().BoolVar(&opts.includeWait, "include-wait", false,
		"also remove the WAIT peers, which PD would repair by itself")

	registerRisks(c, &opts.risks)

	return c
}

func runOrphansApply(ctx context.Context, env *Env, opts *orphanOptions, r *reporter, args []string) error {
	s, err := opts.survey(ctx, env, args)
	if err != nil {
		return err
	}

	removed, kept := opts.divide(s.orphans)
	plan := operators.NewPlan(s.Judge, removed, &orphanPD{Client: s.target.pd, env: env, survey: s})

	if err := r.plan(plan, func(o *ui.Output) error {
		return render.OrphanPlan(o, s.Judge, removed, kept, s.flags)
	}); err != nil {
		return err
	}

	switch {
	case len(s.orphans) == 0:
		r.line("no Region has a peer on a removed store")
		return nil
	case len(removed) == 0:
		return s.noneSafe(errNoneSafe)
	}

	apply, err := opts.ask(ctx, r, func() (bool, error) {
		return env.Prompter.TypedConfirm(ctx, "remove "+cluster.Plural(len(removed), "peer"),
			strconv.Itoa(len(removed)))
	})
	if err != nil || !apply {
		return err
	}

	gone := 0

	err = env.apply(ctx, s.target, r, plan, func(o change.Outcome) {
		if o.Result == change.Done {
			gone++
		}

		if o.Result != change.Left { // thousands can come at once; the end counts them
			r.step(o)
		}
	})
	if err != nil && !is[*change.PartialError](err) {
		return err
	}

	through, end := lastly(ctx)
	defer end()

	s.tellLacking(through, env)

	return s.remaining(len(s.orphans)-gone, ctx.Err())
}

// divide returns the orphans that are to go, and the others.
func (o *orphanOptions) divide(orphans []operators.Orphan) (removed, kept []operators.Orphan) {
	for _, orphan := range orphans {
		if orphan.Verdict == operators.Safe || orphan.Verdict == operators.Wait && o.includeWait {
			removed = append(removed, orphan)
		} else {
			kept = append(kept, orphan)
		}
	}

	return removed, kept
}

// remaining says how many orphans are left; nil if none is.
func (s *orphanSurvey) remaining(n int, interrupted error) error {
	if n == 0 {
		return nil
	}

	text := fmt.Sprintf("%s: %s removed, %d remain", operators.VerbApply,
		cluster.Plural(len(s.orphans)-n, "orphan peer"), n)

	if interrupted != nil {
		text += "; interrupted"
	}

	return &codedError{
		&hintedError{errors.New(text), "run the same command again: it checks the remaining peers again, and continues"},
		ExitPartly,
	}
}

// orphanSurvey is what was found about the orphans of a cluster.
type orphanSurvey struct {
	*operators.Judge
	target  *target
	flags   string // of the next command
	regions int    // of the whole cluster
	// voters are the stores that have to reach each other; none if that risk was accepted.
	voters  []cluster.StoreID
	orphans []operators.Orphan
}

// survey finds and judges the orphans. PD's count of the peers on each store says whether there
// are any, so only their Regions are read.
func (o *orphanOptions) survey(ctx context.Context, env *Env, args []string) (*orphanSurvey, error) {
	t, err := o.open(env, args)
	if err != nil {
		return nil, err
	}

	t.warn(env)
	var stats *cluster.RegionStats

	err = env.readKnown(ctx, t, func() (err error) {
		stats, err = t.pd.RegionStats(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("look for orphan peers: %w", err)
	}

	if stats.Regions == 0 {
		return nil, &codedError{
			&hintedError{
				errors.New("look for orphan peers: PD knows no Region"),
				"run the command again when the stores have sent heartbeats",
			},
			ExitCannotTell,
		}
	}

	// Read the stores last: one that has joined meanwhile has no orphans.
	snap, err := env.snapshot(ctx, t)
	if err != nil {
		return nil, err
	}

	s := &orphanSurvey{target: t, flags: t.flags, regions: stats.Regions}
	in := operators.Reading{Snapshot: snap, Gone: operators.GoneStores(stats, snap.Stores)}

	if len(o.stores) > 0 {
		if in.Gone, err = o.only(in.Gone, snap); err != nil {
			return nil, err
		}

		s.flags += " --store " + strings.Trim(strings.ReplaceAll(fmt.Sprint(o.stores), " ", ","), "[]")
	}

	regions, err := regionsOn(ctx, t, in.Gone)
	if err != nil {
		return nil, err
	}

	if in.Operators, err = t.pd.Operators(ctx, ""); err != nil {
		return nil, &codedError{fmt.Errorf("judge orphan peers: read operators: %w", err), ExitCannotTell}
	}

	if status, err := t.pd.Status(ctx); err == nil && stats.Leaders() < stats.Regions {
		in.Starting = !status.StartTime.IsZero() && snap.ReadAt.Sub(status.StartTime) < cluster.CollectTimeout
	}

	if len(o.risks) == 0 {
		s.voters = votersOf(regions)
	}

	s.askStores(ctx, env, &in)

	if s.Judge, err = operators.NewJudge(in); err != nil {
		return nil, &codedError{err, ExitCannotTell}
	}

	s.orphans = s.Orphans(regions)

	return s, nil
}

// askStores adds what PD does not know: which removed stores still run, and which others are cut off.
func (s *orphanSurvey) askStores(ctx context.Context, env *Env, in *operators.Reading) {
	in.Gone = slices.Clone(in.Gone) // an earlier reading can be in use
	env.findProcesses(ctx, s.target, in.Snapshot, in.Gone)

	if len(s.voters) > 0 {
		in.Unreached = env.unreached(ctx, s.target, in.Snapshot, s.voters)
	}
}

// only returns the stores of --store.
func (o *orphanOptions) only(gone []operators.GoneStore, snap *cluster.Snapshot) ([]operators.GoneStore, error) {
	for _, id := range o.stores {
		if s := snap.Store(cluster.StoreID(id)); !s.Gone() {
			return nil, &usageError{fmt.Errorf("--store %d: the store is %s in PD, so its peers are no orphans", id,
				s.StateName),
				"take it out with ebb scale-in; if its host is lost for good, with ebb force-remove"}
		}
	}

	return slices.DeleteFunc(gone, func(g operators.GoneStore) bool {
		return !slices.Contains(o.stores, uint(g.ID))
	}), nil
}

// regionsOn returns the Regions with a peer on one of the stores.
func regionsOn(ctx context.Context, t *target, stores []operators.GoneStore) ([]cluster.Region, error) {
	var regions []cluster.Region
	seen := make(map[cluster.RegionID]bool)
	for _, g := range stores {
		for r, err := range t.pd.CountedRegionsOfStore(ctx, g.ID, g.Peers) {
			if err != nil {
				return nil, fmt.Errorf("read the Regions of store %d: %w", g.ID, err)
			}

			if !seen[r.ID] {
				seen[r.ID] = true
				regions = append(regions, r)
			}
		}
	}

	return regions, nil
}

// votersOf returns the stores of all voters.
func votersOf(regions []cluster.Region) []cluster.StoreID {
	var stores []cluster.StoreID
	for i := range regions {
		for _, p := range regions[i].Peers {
			if p.Role != cluster.Learner && !slices.Contains(stores, p.StoreID) {
				stores = append(stores, p.StoreID)
			}
		}
	}

	return stores
}

// findProcesses notes which of the removed stores still have a process that answers. PD knows
// the address of a Tombstone, and the record of ebb those of the stores that it took out. Any
// other store can be a node of the topology that PD does not know.
func (e *Env) findProcesses(ctx context.Context, t *target, snap *cluster.Snapshot, gone []operators.GoneStore) {
	if len(gone) == 0 {
		return
	}

	remembered, err := e.leaving(ctx, t, clusterIDOf(snap))
	if err != nil {
		e.say(kindWarning, "addresses of stores that left are not known: %v", err)
	}

	var missing []string
	for _, n := range topology.MatchStores(t.topology, snap.Stores).Nodes {
		if n.Missing() {
			missing = append(missing, n.Address())
		}
	}

	awaited := len(t.awaitedNodes(snap)) > 0

	var wg sync.WaitGroup
	for i := range gone {
		g := &gone[i]
		g.Address = cmp.Or(g.Address, remembered[g.ID].Address)
		addresses := []string{g.Address}
		if g.Address == "" {
			addresses, g.Awaited = missing, awaited
		}

		wg.Go(func() { g.Answers = cmp.Or(e.answering(ctx, snap, addresses), g.Answers) })
	}

	wg.Wait()
}

// answering returns an address at which a process answers that is no store of PD; "" if there is none.
func (e *Env) answering(ctx context.Context, snap *cluster.Snapshot, addresses []string) string {
	for _, address := range addresses {
		reused := slices.ContainsFunc(snap.Stores, func(s cluster.Store) bool {
			return !s.Gone() && s.Address == address
		})
		if !reused && e.portState(ctx, address) == decommission.PortOpen {
			return address
		}
	}

	return ""
}

// awaitedNodes are the stores that the topology has and PD does not know, but for those that
// are on their way out.
func (t *target) awaitedNodes(snap *cluster.Snapshot) (nodes []topology.Node) {
	for _, n := range topology.MatchStores(t.topology, snap.Stores).Nodes {
		if n.Missing() && n.Instance.Role.IsStore() && !n.Instance.Offline {
			nodes = append(nodes, n)
		}
	}

	return nodes
}

// restartOf says how to let a store register with PD again.
func restartOf(n *topology.Node) string {
	return fmt.Sprintf("on %s run systemctl restart %s", n.Instance.ManageHost, n.Instance.Unit)
}

// orphanPD is PD as the removals see it.
type orphanPD struct {
	*pdclient.Client
	env    *Env
	survey *orphanSurvey

	mu    sync.Mutex
	judge *operators.Judge // the latest one
	// readAt is when PD was read for it, and askedAt when the stores were asked, by our own clock.
	readAt, askedAt time.Time
}

// How old a reading can be when an operator is created. That of PD is well below the 20 s after which a
// silent store is not live. Asking the stores themselves can take seconds.
const (
	storesAge  = 2 * time.Second
	answersAge = 10 * time.Second
)

// Judge reads again what is too old: a person can take hours to answer, and thousands of removals minutes.
func (p *orphanPD) Judge(ctx context.Context) (*operators.Judge, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.judge != nil && p.env.Now().Sub(p.readAt) < storesAge {
		return p.judge, nil
	}

	in := cmp.Or(p.judge, p.survey.Judge).Reading
	if p.env.Now().Sub(p.askedAt) >= answersAge {
		p.survey.askStores(ctx, p.env, &in)
		p.askedAt = p.env.Now()
	}

	p.readAt = p.env.Now()
	snap, err := p.env.snapshot(ctx, p.survey.target)
	if err != nil {
		return nil, fmt.Errorf("read the cluster again: %w", err)
	}

	in.Snapshot = snap
	judge, err := operators.NewJudge(in)
	if err == nil {
		p.judge = judge
	}

	return judge, err
}

// Sleep is part of operators.PD.
func (p *orphanPD) Sleep(ctx context.Context, d time.Duration) error { return p.env.Sleep(ctx, d) }
