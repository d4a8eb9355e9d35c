package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/failure"
	"ebb/internal/lists"
	"ebb/internal/record"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/topology"
)

// notRemoved finds nodes, and leaves out those that an earlier run has removed already.
func notRemoved(
	ctx context.Context, t *session.Session, names []string,
) ([]topology.Node, error) {
	hosts, err := t.RemovedHosts(ctx)
	if err != nil {
		return nil, err
	}

	match := t.Match(t.Snap)
	match.TombstonesToo = true

	agreed, err := record.ReadAgreements(ctx, t.State)
	if err != nil {
		return nil, err
	}

	var present []string
	for _, name := range names {
		_, unknown := match.Select([]string{name})
		h, removed := hosts.Removed(name)

		a, begun := agreed.Named(name)
		switch {
		case unknown == nil:
			present = append(present, name)
		case removed:
			if _, err := strconv.ParseUint(name, 10, 64); err == nil {
				name = "store " + name
			}

			t.Env.Notef("%s was removed by %s %s ago", name, h.Actor, ui.Age(t.Env.Now().Sub(h.Since)))
		case begun && slices.ContainsFunc(match.Nodes, func(n topology.Node) bool {
			return n.Instance.ID == a.Node && n.Missing()
		}):
			present = append(present, a.Node)
		case begun:
			t.Env.Notef("%s was removed, but not by ebb: neither PD nor the topology has it", name)
		default:
			present = append(present, name) // which is an error
		}
	}

	return t.SelectNodes(match, present)
}

// command is how the stores were named. Their hosts can have other stores by now.
func (s *selection) command() string {
	return strings.Join(slices.Sorted(slices.Values(s.nodes)), ",")
}

// onlyAgreed leaves out stores that have come since the same command began: --yes answers for
// what was shown then.
func (s *selection) onlyAgreed(
	ctx context.Context, t *session.Session, nodes []topology.Node,
) ([]topology.Node, error) {
	agreed, err := record.ReadAgreements(ctx, t.State)

	var actor string

	for _, a := range agreed {
		if a.Command == s.command() {
			actor = a.Actor
		}
	}

	return slices.DeleteFunc(nodes, func(n topology.Node) bool {
		_, listed := agreed[session.NodeName(n)]
		if actor == "" || listed || n.Store == nil || n.Store.State != cluster.Up {
			return false
		}

		t.Env.Warnf("%s stays: it was not on the list that %s agreed to", n.Store, actor)
		t.Env.Hintf("to remove it as well: ebb scale-in %s -N %d --prune", t.Flags, n.Store.ID)

		return true
	}), err
}

// deletingPlan is the plan of scale-in --prune.
type deletingPlan struct {
	*change.Plan
	// Deletes is what may be deleted with each store.
	Deletes []record.Agreement `json:"deletes,omitempty"`
}

// askToDelete adds to the plan of a scale-in what --prune is going to delete, and returns the
// question about both. What may be deleted is then kept in the cluster.
func (o *scaleInOptions) askToDelete(ctx context.Context, l *loop, plan *change.Plan) (*question, error) {
	for _, s := range l.stores {
		if s.Instance == nil && !s.Store.Gone() {
			return nil, failure.InvalidInput.Wrap(
				fmt.Errorf("%s is not in the topology, so nothing tells which data --prune would delete",
					s.Name()),
				"scale it in without --prune; ebb prune then shows what it finds",
			)
		}
	}

	p, err := o.pruning().prepare(ctx, l, l.stores)
	if err != nil {
		return nil, err
	}

	silent, err := p.Preview(ctx, plan, o.ssh.ConnectTimeout)
	if err != nil {
		ways := append(failure.Hints(err), "without --prune the store can be scaled in all the same")

		return nil, failure.WithHint(err, strings.Join(ways, "; "))
	}

	then := plan.View.Then + " Once Tombstone, the data will be deleted for good " + deletions(p.Cleanings)
	if silent != nil {
		then += " " + render.SomeOf(silent) + " cannot be reached now: ebb tries again later."
	}

	plan.View.Then = strings.TrimSpace(then)

	word := l.stores[0].Name()
	if len(l.stores) > 1 {
		word = fmt.Sprintf("remove %d nodes", len(l.stores))
	}

	return &question{
		plan:     plan,
		document: deletingPlan{plan, p.Agreements(o.command())},
		ask:      l.env.typed("do all this, and delete the data", word),
		keep:     l.keeping(p),
	}, ctx.Err()
}

// whereData returns the hosts and the directories of which the data goes, each once.
func whereData(cleanings []*decommission.Cleaning) (hosts, dirs []string) {
	for _, c := range cleanings {
		hosts = lists.AppendNew(hosts, c.Host)
		dirs = lists.AppendNew(dirs, c.Dirs()...)
	}

	return hosts, dirs
}

// deletions ends a sentence about data that will be deleted.
func deletions(cleanings []*decommission.Cleaning) string {
	hosts, dirs := whereData(cleanings)
	return "on " + strings.Join(hosts, ", ") + ": " + strings.Join(dirs, ", ") + "."
}

// keeping returns what keeps in the cluster that the deletions were agreed to.
func (l *loop) keeping(p *decommission.Prune) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, a := range p.Agreements(l.options.command()) {
			if err := a.Write(ctx, p.Record); err != nil {
				return err
			}
		}

		return p.SaveDisks(ctx)
	}
}

// askRest asks at a terminal about what was not on the list at the beginning, as ebb prune does.
func (o *scaleInOptions) askRest(ctx context.Context, l *loop) error {
	withheld := lists.Where(l.stores, func(s *storeProgress) bool { return s.withheld })
	if len(withheld) == 0 || o.yes {
		return nil
	}

	rest := o.pruning()
	rest.nodes = session.NodeNames(nodesOf(withheld))

	err := rest.loop(ctx, l.report, l.args, rest.prune)
	if err == nil || errors.Is(err, failure.ErrDeclined) {
		return nil
	}

	return failure.Partial.Wrap(err, "")
}
