package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/failure"
	"ebb/internal/ui"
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
	o.Mutating = true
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
		return failure.InvalidInput.New(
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
		return failure.InvalidInput.New(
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
	case t.File == nil && l.options.needsTopology != "":
		err = failure.InvalidInput.New(l.options.needsTopology, "name a tiup cluster, or use -t topology.yaml")
	case t.File != nil && !l.options.keepsTopology:
		err = t.File.CheckScaleOut() // tiup itself refuses most things in the middle of a scale-out
	}

	if err == nil && !l.options.readsItself {
		t.Reopened = l.target != nil
		err = t.Read(ctx)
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
		eligible := t.FilterNodes(offered.eligible)
		if len(eligible) == 0 {
			return offered.nothing(l.env)
		}

		if names, err = choose(ctx, l.env, t, offered.question, eligible); err != nil {
			return err
		}
	}

	nodes, err := t.FindStores(names)
	l.take(nodes)

	return err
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
			return failure.ErrDeclined
		}
	}

	if q.keep == nil {
		return nil
	}

	return q.keep(ctx)
}
