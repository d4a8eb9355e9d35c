package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/internal/record"
	"ebb/internal/session"
	"ebb/topology"
)

type pruneOptions struct {
	changeOptions
	session.SSHOptions
	keepData        bool
	skipUnreachable bool
	destroyed       bool
	confirmedDirs   []string
}

const needsDirectories = "prune needs the topology: PD does not know where a store keeps its data"

func newPruneCommand(env *Env) *cobra.Command {
	opts := pruneOptions{changeOptions: changeOptions{needsTopology: needsDirectories}}
	c := &cobra.Command{
		Use:        "prune [CLUSTER] [-N NODE[,NODE]]",
		Short:      "Delete the data and services of Tombstone stores",
		SuggestFor: []string{"clean", "cleanup", "destroy", "remove-tombstone"},
		Long: `Clean up after stores that are Tombstone. For each node, ebb stops and disables the
service, deletes its unit file and its directories, removes the node from the topology,
and removes the store from PD. Without -N, prune takes all Tombstone nodes of the
topology and of PD, and the hosts that an earlier run could not clean. At a terminal they
can be chosen from a list. Until then, the process of a Tombstone store can still run.

Before it deletes anything, ebb checks that PD says Tombstone, that no Region has a peer
on the store, that the store itself reports no Region, and that the unit, processes,
ports and directories belong to the store. The plan lists every directory with its size.
A directory that another instance uses is not deleted.

Each directory needs proof from the host that it belongs to this store of this cluster:
the IDs in the store's log, the db/IDENTITY that ebb recorded earlier, or last_tikv.toml
together with PD's Tombstone record. The plan names the proof. If there is none, ebb
refuses, also with --yes. Verify the directory yourself, and name it with --confirm-dir.
Evidence that a directory belongs to another store or cluster cannot be overridden.

If a host does not answer, the other stores go first, and ebb then tries it again.
--skip-unreachable removes its node from the topology and leaves the host for a later run.
If the machine was destroyed, say so with --destroyed: ebb then asks no more about it.

PD can only remove the records of all Tombstone stores at once. So they stay until all
their hosts were seen clean: without its record, an old TiKV could join the cluster again
with its old data. PD drops a record by itself after 30 days.` +
			changingStatus(),
		Example: `  ebb prune prod --dry-run
  ebb prune -t topology.yaml -N 10.0.1.7:20160 --keep-data`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if opts.destroyed && len(opts.nodes) == 0 {
				return failure.InvalidInput.New(
					"--destroyed needs the nodes whose machines were destroyed",
					"name them with -N",
				)
			}

			if _, err := opts.confirmed(); err != nil {
				return err
			}

			return opts.run(c, env, args, opts.prune)
		},
	}

	opts.changeOptions.register(c)
	registerSSHFlags(c, &opts.SSHOptions)
	c.Flags().BoolVar(&opts.keepData, "keep-data", false, "rename the directories instead of deleting them")

	c.Flags().BoolVar(&opts.skipUnreachable, "skip-unreachable", false,
		"remove nodes with unreachable hosts too, and clean these hosts in a later run")

	c.Flags().BoolVar(&opts.destroyed, "destroyed", false,
		"the machines of -N were destroyed: remove the nodes, and ask no more about their hosts")

	c.Flags().StringArrayVar(&opts.confirmedDirs, "confirm-dir", nil,
		"remove the directory `HOST:PATH` although nothing proves that it is the store's (repeatable)")

	// Scripts still have the former name of --destroyed.
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "host-gone" {
			return "destroyed"
		}

		return pflag.NormalizedName(name)
	})

	return c
}

// confirmed parses the values of --confirm-dir.
func (o *pruneOptions) confirmed() ([]decommission.HostDir, error) {
	var dirs []decommission.HostDir

	for _, value := range o.confirmedDirs {
		dir, err := decommission.ParseHostDir(value)
		if err != nil {
			return nil, failure.InvalidInput.Wrap(fmt.Errorf("--confirm-dir: %w", err), "write it as in 10.0.1.7:/data/tikv-20160")
		}

		dirs = append(dirs, dir)
	}

	return dirs, nil
}

// prune takes the stores that have left to their end.
func (o *pruneOptions) prune(ctx context.Context, l *loop) error {
	nodes, err := o.find(ctx, l.env, l.target)
	if err != nil {
		return err
	}

	l.take(nodes)

	err = l.reach(ctx, answeringFirst(decommission.VerbPrune, removed, o.plan))
	if l.env.changed() && (err == nil || len(l.finished()) > 0) {
		l.report.removed(l.target)
	}

	return err
}

// find returns the nodes that still have to be cleaned: those that are named, or all that are
// Tombstone, of which the operator can choose some at a terminal.
func (o *pruneOptions) find(
	ctx context.Context, env *Env, t *session.Session,
) ([]topology.Node, error) {
	hosts, err := t.RemovedHosts(ctx)
	if err != nil {
		return nil, err
	}

	if len(o.nodes) > 0 {
		// A store that only the record of ebb still has is named by its id.
		recorded := slices.DeleteFunc(forgotten(t.Snap, hosts), func(n topology.Node) bool {
			return !slices.Contains(o.nodes, session.NodeName(n))
		})

		others := lists.Without(o.nodes, func(name string) bool {
			return slices.Contains(session.NodeNames(recorded), name)
		})

		nodes, err := notRemoved(ctx, t, others)

		return append(nodes, recorded...), err
	}

	// Outside the topology there can be nothing to look for, or a person has ended the search.
	settled := func(n topology.Node) bool {
		return n.Store == nil || !n.Store.Gone() ||
			n.Instance == nil && (!searchable(t.Snap, hosts, n.Store) || hosts.Of(n.Store.ID).Destroyed)
	}

	nodes := slices.DeleteFunc(t.Match(t.Snap).All(), settled)

	switch {
	case len(nodes) == 0:
		return slices.DeleteFunc(forgotten(t.Snap, hosts), settled), nil

	case o.dryRun || !o.mayChoose(env):
		return nodes, nil
	}

	names, err := choose(ctx, env, t, "Which nodes do you want to prune?", nodes)
	if err == nil {
		nodes, err = t.FindNodes(names)
	}

	return nodes, err
}

// forgotten are stores that were left for later, and of which PD has no record any more: others
// have removed all records.
func forgotten(snap *cluster.Snapshot, hosts record.RemovedHosts) (nodes []topology.Node) {
	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[key]
		s := &cluster.Store{
			ID:        h.ID,
			Address:   h.Address,
			State:     cluster.Tombstone,
			StateName: cluster.StateTombstone,
		}
		located := h.ID != 0 && h.Instance != nil && h.Instance.DeployDir != ""

		if located && snap.Store(h.ID) == nil && searchable(snap, hosts, s) {
			nodes = append(nodes, topology.Node{Store: s})
		}
	}

	return nodes
}

// searchable reports whether something of a removed store can be at its address.
func searchable(snap *cluster.Snapshot, hosts record.RemovedHosts, s *cluster.Store) bool {
	return !hosts.CleanOf(s) && topology.Successor(snap.Stores, s) == nil
}

// prepare says what is to be deleted with stores, as far as that is agreed to.
func (o *pruneOptions) prepare(
	ctx context.Context, l *loop, stores []*storeProgress,
) (*decommission.Prune, error) {
	if l.target.Snap.Members == nil {
		return nil, fmt.Errorf("read the PD members: %w", l.target.Snap.Unread[cluster.FieldMembers])
	}

	site, err := l.site(ctx, &o.SSHOptions)
	if err != nil {
		return nil, err
	}

	disks, err := record.ReadDisks(ctx, site.Record)
	if err != nil {
		return nil, err
	}

	confirmed, err := o.confirmed()

	p := &decommission.Prune{
		Site:            site,
		KeepData:        o.keepData,
		SkipUnreachable: o.skipUnreachable,
		Destroyed:       o.destroyed,
		PostponeAll:     l.patient,
		OnlyAgreed:      l.covers(),
		Disks:           disks,
		Confirmed:       confirmed,
		Status:          l.target.Status.StoreStatusVia,
	}

	// An earlier list holds, unless a person sees the new one, or has named the store to ebb prune.
	named := !l.patient && len(o.nodes) > 0
	if err == nil && (l.covers() || o.yes && !named) {
		p.Agreed, err = record.ReadAgreements(ctx, site.Record)
	}

	p.Select(nodesOf(stores))

	return p, cmp.Or(err, l.env.unchanged(l.target.CheckEditable(nodesOf(stores), true)))
}

// plan looks at the hosts of stores that have left, and proposes the change that cleans up after them.
func (o *pruneOptions) plan(ctx context.Context, l *loop, stores []*storeProgress) (*proposal, error) {
	p, err := o.prepare(ctx, l, stores)
	if err != nil {
		return nil, err
	}

	removedBefore := len(stores) == 0 && len(o.nodes) > 0

	if removable, stay := p.Records(); removedBefore || len(p.Cleanings) == 0 && !removable {
		l.nothingToPrune(stay)
		return &proposal{done: l.advancing(stores, removed)}, nil
	}

	if hosts, _ := whereData(p.Cleanings); hosts != nil { // that can take long
		l.report.once("looking at " + render.SomeOf(hosts) + " …")
	}

	plan, err := p.Plan(ctx)
	if err != nil {
		return nil, err
	}

	var now, later []*decommission.Cleaning

	for _, c := range p.Cleanings {
		if c.Postponed == nil {
			now = append(now, c)
			continue
		}

		later = append(later, c)

		waiting := progressOf(c, stores)
		waiting.point = tombstone

		if !l.covers() {
			waiting.failed = c.Postponed // so that postpone does not repeat what the plan says
		}

		l.postpone(waiting, c.Postponed)
		stores = without(stores, waiting)
	}

	s := &proposal{plan: plan, report: l.report.cleaning()}

	s.done = func(context.Context) error {
		l.cleaned(stores, now)
		return nil
	}

	if len(now) > 0 {
		s.announce = "cleaning " + cluster.Plural(len(now), "node")
	}

	switch {
	case !l.patient:
		s.question = o.question(l, plan, now, nil)

	case !l.agreed: // one answer is for the whole night
		s.question = o.question(l, plan, p.Cleanings, later)
		s.question.keep = l.keeping(p)
	}

	return s, nil
}

// covers reports whether an earlier answer says what may be deleted, and no one is asked again.
func (l *loop) covers() bool { return l.patient && l.agreed }

// progressOf returns the store that a cleaning is for.
func progressOf(c *decommission.Cleaning, stores []*storeProgress) *storeProgress {
	return stores[slices.Index(session.NodeNames(nodesOf(stores)), c.Key())]
}

// question asks about some stores for a yes, or for the name of what is deleted. later are those of
// them that a scale-in has to clean when their hosts answer.
func (o *pruneOptions) question(
	l *loop, plan *change.Plan, all, later []*decommission.Cleaning,
) *question {
	dirs := 0

	for _, c := range later {
		dirs += len(c.Dirs())
		plan.View.Then = "When ebb reaches the host again, " +
			"the data will also be deleted for good " + deletions(later)
	}

	for _, s := range plan.Steps {
		if s.Path != "" && s.Unit == "" && !s.Done {
			dirs++
		}
	}

	nodes, does := cluster.Plural(len(all), "node"), "delete "
	word := "prune " + nodes
	q := l.env.yesOrNo(plan, "Remove "+nodes+" from the topology? The files stay.")

	if o.keepData {
		does = "rename "
	}

	if len(all) == 1 {
		word = all[0].Address()
	}

	switch {
	case dirs > 0:
		q.ask = l.env.typed(does+cluster.Plural(dirs, "directory"), word)

	case len(all) == 0:
		q = l.env.yesOrNo(plan, "Remove the records of the Tombstone stores from PD?")

	case o.destroyed:
		q = l.env.yesOrNo(plan, "Give up the search for the data of "+nodes+"?")
	}

	return q
}

// typed asks for a word to be typed.
func (e *Env) typed(what, word string) func(context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) { return e.Prompter.TypedConfirm(ctx, what, word) }
}

// cleaned notes that stores are removed. In a night it says what was not deleted, as no one has
// seen the plan.
func (l *loop) cleaned(stores []*storeProgress, cleanings []*decommission.Cleaning) {
	l.advance(stores, removed)

	for _, c := range cleanings {
		if !l.patient || c.Withheld == nil {
			continue
		}

		progressOf(c, stores).withheld = true

		l.env.say(kindWarning, "not deleted on %s, as it was not on the list that was agreed to: %s",
			c.Host, strings.Join(c.Withheld, ", "))
		l.env.say(kindHint, "to delete that as well: ebb prune %s -N %s", l.target.Flags, c.Key())
	}
}

// nothingToPrune says so, why PD still lists Tombstone stores, and what else can be left of a
// scale-in.
func (l *loop) nothingToPrune(stay string) {
	l.report.line("nothing to prune: no node of the topology is Tombstone")

	if stay != "" {
		l.report.line("%s", stay)
	}

	for _, n := range l.target.Match(l.target.Snap).Nodes {
		if n.Missing() && n.Instance.Offline {
			l.report.line(
				"%s was scaled in, and PD has no record of it any more; to prune it: ebb prune %s -N %[1]s",
				n.Instance.ID, l.target.Flags)
		}
	}
}

// removed says what is left to do for tiup when nodes have gone.
func (r *reporter) removed(t *session.Session) {
	if len(t.Topology.WithRole("prometheus")) > 0 {
		name := cmp.Or(t.Topology.ClusterName, "<cluster-name>")
		r.once("Prometheus still asks the removed nodes. Last step: " +
			"tiup cluster reload " + name + " -R prometheus")
	}
}

// cleaning reports the steps on the host of a store in one line, but for those that fail.
func (r *reporter) cleaning() func(change.Outcome) {
	made := make(map[string][]change.Outcome)

	return func(o change.Outcome) {
		host, shown := o.Step.Host, true

		switch {
		case r.out.json():

		case o.Step.Unit != "" || o.Step.Path != "":
			made[host], shown = append(made[host], o), o.Err != nil

		case made[host] != nil: // the note on the host is its last step
			render.Cleaned(r.env.Streams.Err, made[host])
			made[host], shown = nil, o.Step.Kind != decommission.StepCleaned || o.Err != nil
		}

		if shown {
			r.step(o)
		}
	}
}

// findUncleaned says of removed stores whether their hosts are still to be cleaned.
func findUncleaned(ctx context.Context, t *session.Session) map[cluster.StoreID]bool {
	if t.Snap.Members == nil {
		return nil
	}

	hosts, err := t.RemovedHosts(ctx)
	if err != nil {
		t.Env.Warnf("%v", err)
		return nil
	}

	list := make(map[cluster.StoreID]bool)
	for _, h := range hosts {
		list[h.ID] = !h.Clean && !h.Destroyed
	}

	return list
}
