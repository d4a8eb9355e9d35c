package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/lists"
	"ebb/internal/ui"
	"ebb/topology"
	"ebb/topology/file"
)

// changeOptions are the flags of every verb that changes something.
type changeOptions struct {
	selection
	outputOptions
	yes     bool
	dryRun  bool
	verbose bool
	// offer is the list to choose from when -N names nothing; nil: the verb does without it.
	offer *offer
	// keepsTopology is set for a verb that can do without an edit of the topology, and
	// needsTopology says why a verb cannot do without the topology itself.
	keepsTopology bool
	needsTopology string
	// readsItself is set for a verb that needs no reading of the stores before it begins.
	readsItself bool
}

func (o *changeOptions) register(c *cobra.Command) {
	o.selection.register(c)
	o.registerConfirm(c)
	c.Flags().BoolVarP(&o.verbose, "verbose", "v", false, "also list the checks that passed")
}

// registerConfirm is register for verbs that do not take their nodes from -N.
func (o *changeOptions) registerConfirm(c *cobra.Command) {
	o.changes = true
	o.outputOptions.register(c)
	c.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "show the plan and stop")
}

// mayChoose reports whether the nodes can be chosen from a list: there is a terminal,
// and no flag that scripts use.
func (o *changeOptions) mayChoose(env *Env) bool {
	return env.Streams.CanPrompt() && !o.yes && o.format == outputText && o.filter == ""
}

// checkConfirmable refuses to begin what could not be confirmed.
func (o *changeOptions) checkConfirmable(env *Env) error {
	if !o.yes && !o.dryRun && !env.Streams.CanPrompt() {
		return ExitUsage.error(
			"cannot ask for confirmation: this is no terminal",
			"confirm with --yes, or look first with --dry-run",
		)
	}

	return nil
}

// run runs a verb that changes a cluster: it reads the cluster, and has the events of do closed.
func (o *changeOptions) run(
	c *cobra.Command, env *Env, args []string, do func(context.Context, *loop) error,
) error {
	if len(o.nodes) == 0 && o.offer != nil && !o.mayChoose(env) {
		return ExitUsage.error(
			"no node given",
			"name the nodes with -N, as ebb display has them; see "+c.CommandPath()+" --help",
		)
	}

	if err := o.checkConfirmable(env); err != nil {
		return err
	}

	r := newReporter(env, &o.outputOptions)

	return r.end(o.loop(c.Context(), r, args, do))
}

// loop reads the cluster, and calls do with a loop that has no stores yet.
func (o *changeOptions) loop(
	ctx context.Context, r *reporter, args []string, do func(context.Context, *loop) error,
) error {
	l := &loop{env: r.env, report: r, options: o, args: args}
	if err := l.open(ctx); err != nil {
		return err
	}

	return do(ctx, l)
}

// open reads the topology and PD, for a verb that is about to change them.
func (l *loop) open(ctx context.Context) error {
	t, err := l.options.open(l.env, l.args)

	switch {
	case err != nil:
	case t.file == nil && l.options.needsTopology != "":
		err = ExitUsage.error(l.options.needsTopology, "name a tiup cluster, or use -t topology.yaml")
	case t.file != nil && !l.options.keepsTopology:
		err = t.file.CheckScaleOut() // tiup itself refuses most things in the middle of a scale-out
	}

	if err == nil && !l.options.readsItself {
		t.again = l.target != nil
		err = t.read(ctx)
	}

	if err == nil {
		l.target = t
	}

	return err
}

// takeNamed gives the loop the stores of -N, or those that are chosen at a terminal.
func (l *loop) takeNamed(ctx context.Context) (err error) {
	t, names, offered := l.target, l.options.nodes, l.options.offer

	if len(names) == 0 { // run has seen that there is a terminal
		eligible := t.nodesThat(offered.eligible)
		if len(eligible) == 0 {
			return offered.nothing(l.env)
		}

		if names, err = t.choose(ctx, offered.question, eligible); err != nil {
			return err
		}
	}

	nodes, err := t.stores(names)
	l.take(nodes)

	return err
}

// For a second or two after a change of its leader PD calls members unhealthy
// that are well (seen with 8.1), so a bad word on them is asked for again.
const (
	settleAttempts = 4
	settlePause    = time.Second
)

// settle reads PD into snap.
func (t *target) settle(ctx context.Context) (err error) {
	for attempt := 1; ; attempt++ {
		if t.snap, err = t.snapshot(ctx); err != nil {
			return err
		}

		unwell := slices.ContainsFunc(t.snap.Health, func(m cluster.MemberHealth) bool { return !m.Healthy })
		if !unwell || attempt >= settleAttempts {
			return nil
		}

		if err := t.Sleep(ctx, settlePause); err != nil {
			return err
		}
	}
}

// nameHosts adds to the stores what only the topology says of their machines: two of them can be
// one machine with two addresses.
func (t *target) nameHosts(snap *cluster.Snapshot) {
	for _, n := range t.match(snap).Nodes {
		if n.Store == nil {
			continue
		}

		address := cluster.HostOf(n.Store.Address)
		store := snap.Store(n.Store.ID)

		login := n.Instance.ManageHost
		if login != n.Instance.Host && n.Instance.SSHPort != 22 { // one gateway can lead to several machines
			login = net.JoinHostPort(login, strconv.Itoa(n.Instance.SSHPort))
		}

		for _, host := range []string{login, n.Instance.Host} {
			if host != address {
				store.Hosts = lists.AppendNew(store.Hosts, host)
			}
		}
	}
}

// requestOf describes the selected nodes to a plan.
func (t *target) requestOf(nodes []topology.Node) decommission.Request {
	req := decommission.Request{PD: t.pd, Cluster: t.flags}
	if t.file != nil {
		req.Topology, req.Editor = t.file.Path, &fileEditor{t.file, t.Now}
	}

	for i := range nodes {
		n := decommission.NamedStore{StoreID: nodes[i].Store.ID}
		if instance := nodes[i].Instance; instance != nil {
			n.Node, n.Marked = instance.ID, instance.Offline
		}

		req.Targets = append(req.Targets, n)
	}

	return req
}

// editable refuses nodes whose entries in the topology cannot be marked offline,
// or removed: that has to be known before they are changed.
func (t *target) editable(nodes []topology.Node, removed bool) error {
	if t.file == nil {
		return nil
	}

	var ids []string
	for i := range nodes {
		if nodes[i].Instance != nil {
			ids = append(ids, nodes[i].Instance.ID)
		}
	}

	var err error

	if removed {
		_, _, err = topology.Remove(t.file.Path, t.file.Data, ids)
	} else {
		_, _, err = topology.SetOffline(t.file.Path, t.file.Data, ids, true)
	}

	if err != nil {
		return ExitUsage.wrap(t.unchanged(err), "")
	}

	return nil
}

// planOn returns a plan without steps that is about the whole cluster.
func planOn(verb string, snap *cluster.Snapshot) *change.Plan {
	return &change.Plan{
		SchemaVersion: cluster.SchemaVersion,
		Verb:          verb,
		ClusterID:     snap.ClusterID(),
		PDVersion:     snap.PDVersion,
		ReadAt:        snap.ReadAt,
	}
}

// question is a plan that a person has to agree to.
type question struct {
	plan *change.Plan
	// document is the plan in JSON, where it can hold more.
	document any
	// text prints the plan for people; nil is render.Plan.
	text func(*ui.Output)
	ask  func(context.Context) (bool, error)
	// keep records a yes for later runs. It can be nil.
	keep func(context.Context) error
}

// yesOrNo returns a question that takes no more than a yes.
func (e *Env) yesOrNo(plan *change.Plan, text string) *question {
	ask := func(ctx context.Context) (bool, error) { return e.Prompter.Confirm(ctx, text) }
	return &question{plan: plan, document: plan, ask: ask}
}

// confirm shows the plan, and asks if there is something to change. It returns nil for a yes.
//
// Errors: the refusal of the plan, errDeclined, errDryRun.
func (o *changeOptions) confirm(ctx context.Context, r *reporter, q *question) error {
	p, onTerminal := q.plan, r.env.Streams.Out.IsTerminal()
	p.View.Verbose, p.View.Late = o.verbose, r.env.changed()

	if q.text == nil {
		q.text = func(o *ui.Output) { render.Plan(o, p) }
	}

	if err := r.plan(q.document, q.text); err != nil {
		return err
	}

	if !onTerminal { // scripts may keep nothing but stderr
		r.warn(p)
	}

	switch refused := p.Err(); {
	case refused != nil && onTerminal && !p.View.Late:
		return o.told(refused)
	case refused != nil:
		return refused
	case o.dryRun:
		r.line("dry run: nothing was changed")
		return errDryRun
	case p.Changes() == 0 && p.View.Then == "":
		r.line("nothing to change now")
		return nil
	}

	if !o.yes {
		switch yes, err := q.ask(ctx); {
		case errors.Is(err, ui.ErrInterrupted), ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case err != nil:
			return fmt.Errorf("ask for confirmation: %w", err)
		case !yes:
			return errDeclined
		}
	}

	if q.keep == nil {
		return nil
	}

	return q.keep(ctx)
}

// fileEditor changes the entries of nodes in the topology file.
type fileEditor struct {
	file *file.File
	now  func() time.Time
}

// MarkOffline is part of decommission.TopologyEditor, as the next one.
func (e *fileEditor) MarkOffline(nodes []string, offline bool) (note string, err error) {
	_, note, err = e.edit(func(path string, data []byte) ([]byte, []string, error) {
		return topology.SetOffline(path, data, nodes, offline)
	})
	return note, err
}

func (e *fileEditor) RemoveNodes(nodes []string) (note string, err error) {
	removed, note, err := e.edit(func(path string, data []byte) ([]byte, []string, error) {
		return topology.Remove(path, data, nodes)
	})
	if note != "" {
		note = strings.Join(removed, ", ") + "; " + note
	}

	return note, err
}

// edit changes the file as it is now: others may have edited it since the plan was made.
func (e *fileEditor) edit(
	change func(path string, data []byte) ([]byte, []string, error),
) (changed []string, note string, _ error) {
	if err := e.file.Follow(); err != nil {
		return nil, "", err
	}

	edited, changed, err := change(e.file.Path, e.file.Data)
	if err != nil || len(changed) == 0 {
		return nil, "", err
	}

	backup, err := e.file.Write(edited, e.now())
	if err != nil {
		return nil, "", err
	}

	backup = strings.TrimPrefix(backup, filepath.Dir(e.file.Path)+"/") // the step has named the file

	return changed, "backup: " + backup, nil
}
