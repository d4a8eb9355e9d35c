package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/record"
	"ebb/sshexec"
	"ebb/topology"
	"ebb/topology/file"
)

type pruneOptions struct {
	changeOptions
	sshOptions
	keepData        bool
	skipUnreachable bool
	destroyed       bool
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

If a host cannot be reached, --skip-unreachable removes its node from the topology and
leaves the host for a later run. If the machine was destroyed, say so with --destroyed:
ebb then asks no more about it.

PD can only remove the records of all Tombstone stores at once. So they stay until all
their hosts were seen clean: without its record, an old TiKV could join the cluster again
with its old data. PD drops a record by itself after 30 days.` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitPartly,
				ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb prune prod --dry-run
  ebb prune -t topology.yaml -N 10.0.1.7:20160 --keep-data`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if opts.destroyed && len(opts.nodes) == 0 {
				return &usageError{
					errors.New("--destroyed needs the nodes whose machines were destroyed"), "name them with -N",
				}
			}

			if err := opts.checkConfirmable(env); err != nil {
				return err
			}

			r := newReporter(env, &opts.outputOptions)

			return r.end(runPrune(c.Context(), env, &opts, r, args))
		},
	}

	opts.changeOptions.register(c)
	opts.sshOptions.register(c)
	c.Flags().BoolVar(&opts.keepData, "keep-data", false, "rename the directories instead of deleting them")

	c.Flags().BoolVar(&opts.skipUnreachable, "skip-unreachable", false,
		"remove nodes with unreachable hosts too, and clean these hosts in a later run")

	c.Flags().BoolVar(&opts.destroyed, "destroyed", false,
		"the machines of -N were destroyed: remove the nodes, and ask no more about their hosts")

	// Scripts still have the former name of --destroyed.
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "host-gone" {
			return "destroyed"
		}

		return pflag.NormalizedName(name)
	})

	return c
}

func runPrune(ctx context.Context, env *Env, opts *pruneOptions, r *reporter, args []string) error {
	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	nodes, snap, err := opts.find(ctx, env, t, snap)
	if err != nil {
		return err
	}

	l := opts.newLoop(r, args, t, snap, nodes)
	first := func(ctx context.Context, l *loop) (*step, error) { return opts.plan(ctx, l, l.stores) }

	err = l.reach(ctx, goal{verb: decommission.VerbPrune, destination: removed, first: first})
	if err == nil && env.changed() {
		r.removed(t)
	}

	return err
}

// plan looks at the hosts of stores that have left, and returns the step that cleans up after them.
func (o *pruneOptions) plan(ctx context.Context, l *loop, stores []*storeProgress) (*step, error) {
	req, err := o.request(ctx, l, nodesOf(stores))
	if err != nil {
		return nil, err
	}

	removedBefore := len(stores) == 0 && len(o.nodes) > 0
	if removedBefore || len(req.Targets) == 0 && !req.RecordsLeft(l.snap.Stores) {
		l.report.nothingToPrune(l.target, l.snap, req)
		return &step{done: l.advancing(stores, removed)}, nil
	}

	l.report.lookingAt(req.Targets)

	plan, err := decommission.PlanPrune(ctx, l.snap, *req)
	if err != nil {
		return nil, err
	}

	s := &step{plan: plan.Plan, report: l.report.cleaning(plan.Plan)}

	s.done = func(context.Context) error {
		l.cleaned(stores, plan)
		return nil
	}

	if n := len(plan.Targets) - len(plan.Postponed); n > 0 {
		s.announce = "cleaning " + cluster.Plural(n, "node")
	}

	if !l.agreed {
		s.question = o.question(l, plan)
	}

	return s, nil
}

// request says what is to be deleted for nodes, as far as that is agreed to, and how to reach
// their hosts.
func (o *pruneOptions) request(
	ctx context.Context, l *loop, nodes []topology.Node,
) (*decommission.PruneRequest, error) {
	if l.snap.Members == nil {
		return nil, fmt.Errorf("read the PD members: %w", l.snap.Unread[cluster.FieldMembers])
	}

	req, err := l.env.pruneRequest(ctx, l.target, l.snap, nodes)
	if err != nil {
		return nil, err
	}

	if o.destroyed {
		req.Targets = append(req.Targets, l.succeeded(nodes)...)
	}

	keep, err := o.agreedBefore(ctx, l)
	if err != nil {
		return nil, err
	}

	for i := range req.Targets {
		keep(&req.Targets[i])
	}

	req.Postpone, req.KeepData = l.patient, o.keepData
	req.SkipUnreachable, req.Destroyed = o.skipUnreachable, o.destroyed
	req.Host, req.Say = rootOn(l.dialer(&o.sshOptions)), l.report.once

	req.Find = func(ctx context.Context, h decommission.Host, target *decommission.PruneTarget) error {
		objection, err := decommission.FindInstance(ctx, h, target.Instance)
		if err != nil {
			return err
		}

		complete := l.target.outsideTarget(target.StoreID, target.Instance)
		complete.Noted, complete.BegunOn = target.Noted, target.BegunOn

		if objection != "" {
			complete.Objections = append(complete.Objections, objection)
		}

		*target = complete
		keep(target)

		return nil
	}

	return req, nil
}

// succeeded returns targets for the stores whose addresses other stores have taken. Their hosts cannot
// be looked at, but a person can still say that they were destroyed.
func (l *loop) succeeded(nodes []topology.Node) (targets []decommission.PruneTarget) {
	t := l.target

	for _, n := range nodes {
		if n.Instance != nil || t.hosts.CleanOf(n.Store) {
			continue
		}

		if successor := topology.Successor(l.snap.Stores, n.Store); successor != nil {
			target := t.outsideTarget(n.Store.ID, t.formerInstance(n.Store, t.hosts))
			target.Successor = successor
			targets = append(targets, target)
		}
	}

	return targets
}

// cleaned notes that stores are removed, but for those that the plan has left for later.
func (l *loop) cleaned(stores []*storeProgress, plan *decommission.PrunePlan) {
	for _, s := range stores {
		name := nameOf(&s.Node)

		later := slices.IndexFunc(plan.Postponed, func(p decommission.Postponed) bool {
			return nameOfTarget(p.Target) == name
		})
		if later >= 0 {
			s.point = tombstone
			l.postpone(s, plan.Postponed[later].Err)

			continue
		}

		l.advance([]*storeProgress{s}, removed)

		for i := range plan.Targets {
			if target := &plan.Targets[i]; l.patient && nameOfTarget(target) == name {
				l.sayWithheld(s, target)
			}
		}
	}
}

// sayWithheld says what was not deleted with a store, as no one has seen the plan.
func (l *loop) sayWithheld(s *storeProgress, target *decommission.PruneTarget) {
	var stays []string
	for _, kept := range target.Withheld() {
		stays = append(stays, kept.Path)
	}

	if len(stays) == 0 {
		return
	}

	s.withheld = true

	l.env.say(kindWarning, "not deleted on %s, as it was not on the list that was agreed to: %s",
		target.Instance.Host, strings.Join(stays, ", "))

	l.env.say(kindHint, "to delete that as well: ebb prune %s -N %s", l.target.flags, nameOfTarget(target))
}

// rootOn logs in with the rights that managing a unit takes.
func rootOn(dialer hostDialer) func(context.Context, *decommission.Place) (decommission.Host, error) {
	return func(ctx context.Context, p *decommission.Place) (decommission.Host, error) {
		return dialer.Host(ctx, p.Host, !p.UserUnits)
	}
}

// agreedBefore returns what takes from a target the parts that were not agreed to before. It takes
// nothing where a person sees the list now, or has named the store to ebb prune.
func (o *pruneOptions) agreedBefore(ctx context.Context, l *loop) (func(*decommission.PruneTarget), error) {
	named := !l.patient && len(o.nodes) > 0
	if !l.agreed && (!o.yes || named) {
		return func(*decommission.PruneTarget) {}, nil
	}

	agreed, err := record.ReadAgreements(ctx, l.env.record(l.target, clusterIDOf(l.snap)))

	return keepToAgreed(agreed, l.agreed), err
}

// question returns the question about a plan. What a scale-in has to clean later is then kept in
// the cluster.
func (o *pruneOptions) question(l *loop, plan *decommission.PrunePlan) *question {
	var later []decommission.PruneTarget
	for _, p := range plan.Postponed {
		later = append(later, *p.Target)
	}

	if len(later) > 0 {
		plan.View.Then = "When ebb reaches the host again, the data will also be deleted for good " + whereData(later) + "."
	}

	q := &question{plan: plan.Plan, document: plan}
	q.ask = func(ctx context.Context) (bool, error) { return o.typed(ctx, l.env, plan) }

	if l.patient {
		q.keep = func(ctx context.Context) error { return l.keepAgreement(ctx, plan.Targets) }
	}

	return q
}

// nothingToPrune says so, and what else can be left of a scale-in.
func (r *reporter) nothingToPrune(t *target, snap *cluster.Snapshot, req *decommission.PruneRequest) {
	r.line("nothing to prune: no node of the topology is Tombstone")
	r.keptRecords(snap, req)

	match := topology.MatchStores(t.topology, snap.Stores)
	for i := range match.Nodes {
		if n := &match.Nodes[i]; n.Missing() && n.Instance.Offline {
			r.line("%s was scaled in, and PD has no record of it any more; to prune it: ebb prune %s -N %[1]s",
				n.Instance.ID, t.flags)
		}
	}
}

// keptRecords says why PD still lists Tombstone stores.
func (r *reporter) keptRecords(snap *cluster.Snapshot, req *decommission.PruneRequest) {
	if kept := req.StayListed(snap); kept != "" {
		r.line("%s", kept)
	}
}

// find returns the nodes that still have to be cleaned: those that are named, or all that are
// Tombstone, of which the operator can choose some at a terminal.
func (o *pruneOptions) find(
	ctx context.Context, env *Env, t *target, snap *cluster.Snapshot,
) ([]topology.Node, *cluster.Snapshot, error) {
	known, err := env.removedHosts(ctx, t, clusterIDOf(snap))
	if err != nil {
		return nil, nil, err
	}

	if len(o.nodes) > 0 {
		nodes, err := o.named(ctx, env, t, snap, forgotten(snap, known))
		return nodes, snap, err
	}

	// The topology has nothing of these, and there is nothing to look for, or a person has ended the search.
	settled := func(n topology.Node) bool {
		return n.Instance == nil && (!toLookAt(snap, known, n.Store) || known.Of(n.Store.ID).Destroyed)
	}

	nodes := t.nodesThat(snap, func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone })
	if nodes = slices.DeleteFunc(nodes, settled); len(nodes) == 0 {
		return slices.DeleteFunc(forgotten(snap, known), settled), snap, nil
	}

	if o.dryRun || !o.mayChoose(env) {
		return nodes, snap, nil
	}

	names, snap, err := env.choose(ctx, t, snap, "Which nodes do you want to prune?", nodes)
	if err != nil {
		return nil, nil, err
	}

	nodes, err = t.nodes(snap, names)

	return nodes, snap, err
}

// named returns the nodes of -N. A store that only the record of ebb still has is named by its id.
func (o *pruneOptions) named(
	ctx context.Context, env *Env, t *target, snap *cluster.Snapshot, recorded []topology.Node,
) ([]topology.Node, error) {
	recorded = slices.DeleteFunc(recorded, func(n topology.Node) bool { return !slices.Contains(o.nodes, nameOf(&n)) })
	others := slices.DeleteFunc(slices.Clone(o.nodes), func(name string) bool {
		return slices.Contains(namesOf(recorded), name)
	})

	nodes, err := env.notRemoved(ctx, t, snap, others)

	return append(nodes, recorded...), err
}

// forgotten are stores that were left for later, and of which PD has no record any more: others
// have removed all records.
func forgotten(snap *cluster.Snapshot, known record.Hosts) []topology.Node {
	var nodes []topology.Node
	for _, key := range slices.Sorted(maps.Keys(known)) {
		h := known[key]
		s := &cluster.Store{ID: h.ID, Address: h.Address, State: cluster.Tombstone, StateName: cluster.StateTombstone}
		if h.ID != 0 && h.Instance != nil && h.Instance.DeployDir != "" && snap.Store(h.ID) == nil &&
			toLookAt(snap, known, s) {
			nodes = append(nodes, topology.Node{Store: s})
		}
	}

	return nodes
}

// toLookAt reports whether something of a removed store can be at its address.
func toLookAt(snap *cluster.Snapshot, known record.Hosts, s *cluster.Store) bool {
	return !known.CleanOf(s) && topology.Successor(snap.Stores, s) == nil
}

// lookingAt names the hosts that are asked now: that can take long, and there is not yet a
// plan.
func (r *reporter) lookingAt(targets []decommission.PruneTarget) {
	if len(targets) == 0 {
		return
	}

	hosts := make([]string, len(targets))
	for i := range targets {
		hosts[i] = targets[i].Instance.Host
	}

	r.once(fmt.Sprintf("looking at %s …", render.SomeOf(slices.Compact(hosts))))
}

// removed says what is left to do for tiup when nodes have gone.
func (r *reporter) removed(t *target) {
	if len(t.topology.WithRole("prometheus")) > 0 {
		name := cmp.Or(t.topology.ClusterName, "<cluster-name>")
		r.once("Prometheus still asks the removed nodes. Last step: tiup cluster reload " + name + " -R prometheus")
	}
}

// typed asks for a yes, or for the names of what is deleted.
func (o *pruneOptions) typed(ctx context.Context, env *Env, plan *decommission.PrunePlan) (bool, error) {
	n := 0
	for i := range plan.Steps {
		if s := &plan.Steps[i]; s.Path != "" && s.Unit == "" && !s.Done {
			n++
		}
	}

	for _, p := range plan.Postponed {
		n += len(p.Target.Dirs)
	}

	var ids []cluster.StoreID
	for i := range plan.Targets {
		ids = append(ids, plan.Targets[i].StoreID)
	}

	word, does := fmt.Sprintf("prune %d nodes", len(ids)), "delete "
	if len(ids) == 1 {
		word = plan.Targets[0].Address
	}

	if o.keepData {
		does = "rename "
	}

	switch {
	case len(ids) == 0:
		return env.Prompter.Confirm(ctx, "Remove the records of the Tombstone stores from PD?")
	case n == 0 && o.destroyed:
		return env.Prompter.Confirm(ctx, fmt.Sprintf("Give up the search for the data of %s?", cluster.StoresText(ids)))
	case n == 0:
		return env.Prompter.Confirm(ctx,
			fmt.Sprintf("Remove %s from the topology? The files stay.", cluster.StoresText(ids)))
	}

	return env.Prompter.TypedConfirm(ctx, does+cluster.Plural(n, "directory"), word)
}

// cleaning reports one line for each store whose host is clean, and the steps that fail.
func (r *reporter) cleaning(plan *change.Plan) func(change.Outcome) {
	onHost := func(s *change.Step) bool { return s.Unit != "" || s.Path != "" }
	steps := make(map[cluster.StoreID]int)
	for i := range plan.Steps {
		if s := &plan.Steps[i]; onHost(s) {
			steps[s.StoreID]++
		}
	}

	made := make(map[cluster.StoreID][]change.Outcome)

	return func(o change.Outcome) {
		id := o.Step.StoreID

		if o.Step.Kind == decommission.StepCleaned && o.Result == change.Done && !r.out.json() {
			return // the line of the store has said it
		}

		if r.out.json() || !onHost(&o.Step) || o.Result == change.Failed || o.Result == change.Unknown {
			r.step(o)
		}

		if r.out.json() || !onHost(&o.Step) {
			return
		}

		if made[id] = append(made[id], o); len(made[id]) < steps[id] {
			return
		}

		_ = render.Cleaned(r.env.Streams.Err, made[id]) // a terminal that is gone
	}
}

// pruneRequest says where the services and the data of nodes are, and what they are removed with.
func (e *Env) pruneRequest(
	ctx context.Context, t *target, snap *cluster.Snapshot, nodes []topology.Node,
) (*decommission.PruneRequest, error) {
	known, err := e.removedHosts(ctx, t, clusterIDOf(snap))
	if err != nil {
		return nil, err
	}

	req := &decommission.PruneRequest{
		PD:          t.pd,
		Topology:    t.file.Path,
		Editor:      &topologyEditor{t.file, e.Now},
		PDs:         pdNames(t.topology.WithRole(topology.RolePD)),
		Cluster:     t.flags,
		Now:         e.Now(),
		Sleep:       e.Sleep,
		Clean:       known.CleanOf,
		Note:        e.noteHost(e.record(t, clusterIDOf(snap))),
		Unreachable: func(err error) bool { return errors.Is(err, sshexec.ErrUnreachable) },
		Status:      t.status.storeFrom,
	}

	var present []topology.Node
	for i := range nodes {
		switch n := &nodes[i]; {
		case n.Instance != nil:
			present = append(present, *n)
		case toLookAt(snap, known, n.Store):
			req.Targets = append(req.Targets, t.outsideTarget(n.Store.ID, t.formerInstance(n.Store, known)))
		}
	}

	if err := e.editable(t, present, true); err != nil {
		return nil, err
	}

	targets, err := pruneTargets(t, present)
	req.Targets = append(req.Targets, targets...)
	for i := range req.Targets {
		host := known.Of(req.Targets[i].StoreID)
		req.Targets[i].Noted, req.Targets[i].BegunOn = host.ID != 0, host.BegunOn
	}

	return req, err
}

// formerInstance is a store as the topology had it, or would have it, as far as PD knows.
func (t *target) formerInstance(s *cluster.Store, known record.Hosts) *topology.Instance {
	if in := known.Of(s.ID).Instance; in != nil {
		return in
	}

	host, _, _ := net.SplitHostPort(s.Address) // cluster.Store has no other addresses

	in := &topology.Instance{
		ID:            s.Address,
		Role:          topology.RoleTiKV,
		Host:          host,
		ManageHost:    host,
		ListenHost:    host,
		SSHPort:       t.topology.Global.SSHPort,
		StoreAddress:  s.Address,
		StatusAddress: s.StatusAddress,
	}

	for _, address := range []string{s.Address, s.StatusAddress, s.PeerAddress} {
		_, port, _ := net.SplitHostPort(address)
		if n, err := strconv.Atoi(port); err == nil && !slices.Contains(in.Ports, n) {
			in.Ports = append(in.Ports, n)
		}
	}

	if s.Engine() == cluster.TiFlash {
		in.Role = topology.RoleTiFlash
	}

	if dir, _, ok := strings.Cut(s.DeployPath+"/", "/bin/"); ok && path.IsAbs(dir) {
		in.DeployDir = path.Clean(dir)
	}

	for i := range t.topology.Instances { // its neighbours know how to log in
		if other := &t.topology.Instances[i]; other.Host == host {
			in.ManageHost, in.SSHPort = other.ManageHost, other.SSHPort
		}
	}

	return in
}

// outsideTarget is a store that the topology does not have, or has no more. Another
// instance can have taken its place by now.
func (t *target) outsideTarget(id cluster.StoreID, in *topology.Instance) decommission.PruneTarget {
	others, objection := otherTopologies(t)
	plan := topology.PlanDeletion(t.topology, in, nil, others)
	n := &topology.Node{Instance: in, Store: &cluster.Store{ID: id, Address: in.StoreAddress}}
	target := pruneTarget(t.topology, n, &plan)
	target.Node = ""
	if objection != "" {
		target.Objections = append(target.Objections, objection)
	}

	all := append(slices.Clone(others), t.topology)
	here := topology.SameHost(all, in.Host, in.ManageHost)
	for _, o := range all {
		for i := range o.Instances {
			if other := &o.Instances[i]; here(other.Host) && other.Unit == in.Unit {
				target.Objections = append(target.Objections,
					fmt.Sprintf("%s has taken its place in %s, and does not run", other.ID, o.File))
			}
		}
	}

	return target
}

// noteHost records what became of the host of a target.
func (e *Env) noteHost(keys record.Keys) func(context.Context, *decommission.PruneTarget, bool) error {
	return func(ctx context.Context, target *decommission.PruneTarget, clean bool) error {
		h := record.Host{
			Address: target.Address,
			Node:    target.Instance.ID,
			ID:      target.StoreID,
			Clean:   clean,
			BegunOn: target.BegunOn,
			Actor:   e.Actor,
			Since:   e.Now().UTC(),
		}

		h.Addresses = target.Instance.Addresses()
		if !clean {
			h.Instance, h.Destroyed = target.Instance, target.Destroyed
			return h.Write(ctx, keys)
		}

		if err := h.Write(ctx, keys); err != nil {
			return err
		}

		return record.EndAgreement(ctx, keys, nameOfTarget(target))
	}
}

// uncleaned says of removed stores whether their hosts are still to be cleaned.
func (e *Env) uncleaned(ctx context.Context, t *target, snap *cluster.Snapshot) map[cluster.StoreID]bool {
	if snap.Members == nil {
		return nil
	}

	known, err := e.removedHosts(ctx, t, snap.Members.ClusterID)
	if err != nil {
		e.say(kindWarning, "%v", err)
		return nil
	}

	list := make(map[cluster.StoreID]bool)
	for _, h := range known {
		list[h.ID] = !h.Clean && !h.Destroyed
	}

	return list
}

// pruneTargets resolves where the services and the data of nodes are, and which
// of their directories are theirs alone.
func pruneTargets(t *target, nodes []topology.Node) ([]decommission.PruneTarget, error) {
	var ids []string
	for i := range nodes {
		ids = append(ids, nodes[i].Instance.ID)
	}

	others, objection := otherTopologies(t)
	plans, err := topology.PlanDeletions(t.topology, ids, others)
	if err != nil {
		return nil, err
	}

	targets := make([]decommission.PruneTarget, len(nodes))
	for i := range nodes {
		targets[i] = pruneTarget(t.topology, &nodes[i], &plans[i])
		if objection != "" {
			targets[i].Objections = append(targets[i].Objections, objection)
		}
	}

	return targets, nil
}

func pruneTarget(t *topology.Topology, n *topology.Node, plan *topology.DeletionPlan) decommission.PruneTarget {
	target := decommission.PruneTarget{
		Place:         decommission.PlaceOf(t, n.Instance),
		Instance:      n.Instance,
		Others:        plan.Others,
		StatusAddress: n.Instance.StatusAddress,
	}

	if n.Store != nil {
		target.StoreID, target.Address = n.Store.ID, n.Store.Address
	}

	target.Dirs = nil // only those that are its own

	var ofExporters []decommission.Dir
	for _, d := range plan.Deletions {
		dir := decommission.Dir{Path: d.Path, Kind: string(d.Why)}

		if d.Why == topology.ExporterDir {
			ofExporters = append(ofExporters, dir)
		} else {
			target.Dirs = append(target.Dirs, dir)
		}
	}

	for _, unit := range plan.ExporterUnits {
		target.Exporters = append(target.Exporters, decommission.PruneExporter{Unit: unit})
	}

	if last := len(target.Exporters) - 1; last >= 0 {
		target.Exporters[last].Dirs = ofExporters // they share them, so they go with the last one
	}

	for _, refusal := range plan.Refused {
		target.Kept = append(target.Kept, decommission.KeptDir{
			Path:   refusal.Path,
			Data:   refusal.Why == topology.DataDir,
			Reason: refusal.Reason,
		})
	}

	for i := range n.Candidates {
		target.Objections = append(target.Objections,
			fmt.Sprintf("PD also has store %d at its address, so the data can be that of either store",
				n.Candidates[i].ID))
	}

	return target
}

// otherTopologies are those of the other clusters that tiup manages from here,
// and of what it is adding to them. One that cannot be read is an objection: it
// may use the same directories.
func otherTopologies(t *target) (others []*topology.Topology, objection string) {
	paths, err := file.Tenants()
	if err != nil {
		return nil, fmt.Sprintf("the other clusters of this tiup cannot be listed: %v", err)
	}

	for _, path := range paths {
		name := filepath.Base(filepath.Dir(path))
		f, err := file.Load(path)
		switch {
		case err != nil:
			return nil, fmt.Sprintf("the topology of cluster %s cannot be read, and can use the same directories: %v",
				name, err)
		case f.Path != t.file.Path:
			f.Topology.ClusterName = name
			if f.Topology.SameCluster(t.topology) { // another copy: only what this one lacks is another instance
				f.Topology.Instances = slices.DeleteFunc(f.Topology.Instances, func(in topology.Instance) bool {
					return t.topology.Instance(in.ID) != nil
				})
			}

			others = append(others, f.Topology)
		}
	}

	return others, ""
}
