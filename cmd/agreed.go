package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/record"
	"ebb/sshexec"
	"ebb/topology"
)

// find reads the cluster, and finds the stores of -N or those that are chosen at a terminal. It
// leaves out those that an earlier run or a colleague has removed.
func (o *scaleInOptions) find(
	ctx context.Context, env *Env, args []string,
) (*target, *cluster.Snapshot, []topology.Node, error) {
	if len(o.nodes) == 0 || !o.prune && !o.oneByOne {
		return o.readStores(ctx, env, args)
	}

	t, snap, err := o.changeOptions.read(ctx, env, args)
	if err != nil {
		return nil, nil, nil, err
	}

	nodes, err := env.notRemoved(ctx, t, snap, o.nodes)

	switch {
	case err != nil:
	case !o.prune:
		nodes, err = t.stores(snap, namesOf(nodes))
	case o.yes:
		nodes, err = o.onlyAgreed(ctx, env, t, snap, nodes)
	}

	return t, snap, nodes, err
}

// command is how the stores were named. Their hosts can have other stores by now.
func (s *selection) command() string {
	return strings.Join(slices.Sorted(slices.Values(s.nodes)), ",")
}

// onlyAgreed leaves out stores that have come since the same command began: --yes answers for
// what was shown then.
func (s *selection) onlyAgreed(
	ctx context.Context, env *Env, t *target, snap *cluster.Snapshot, nodes []topology.Node,
) ([]topology.Node, error) {
	agreed, err := record.ReadAgreements(ctx, env.record(t, clusterIDOf(snap)))
	if err != nil {
		return nil, err
	}

	var actor string

	for _, a := range agreed {
		if a.Command == s.command() {
			actor = a.Actor
		}
	}

	if actor == "" {
		return nodes, nil
	}

	return slices.DeleteFunc(nodes, func(n topology.Node) bool {
		if n.Store == nil || n.Store.State != cluster.Up {
			return false
		}

		id := n.Store.ID.String()
		if _, listed := agreed[id]; listed {
			return false
		}

		env.say(kindWarning, "%s stays: it was not on the list that %s agreed to", n.Store, actor)
		env.say(kindHint, "to remove it as well: ebb scale-in %s -N %s --prune", t.flags, id)

		return true
	}), nil
}

// askToDelete adds to the plan of a scale-in what --prune is going to delete, and returns the
// question about both. What may be deleted is then kept in the cluster.
func (o *scaleInOptions) askToDelete(ctx context.Context, l *loop, plan *change.Plan) (*question, error) {
	targets, deleted, err := o.willDelete(ctx, l)
	if err != nil {
		return nil, err
	}

	plan.View.Then = strings.TrimSpace(plan.View.Then + " " + deleted)

	for i := range targets {
		for _, kept := range targets[i].Kept {
			plan.Findings = append(plan.Findings, finding.Finding{
				Name:    "paths",
				Result:  finding.Warning,
				Stores:  []cluster.StoreID{targets[i].StoreID},
				Summary: kept.Reason,
			})
		}
	}

	word := l.stores[0].Name()
	if len(l.stores) > 1 {
		word = fmt.Sprintf("remove %d nodes", len(l.stores))
	}

	return &question{
		plan:     plan,
		document: &decommission.PrunePlan{Plan: plan, Targets: targets},
		ask: func(ctx context.Context) (bool, error) {
			return l.env.Prompter.TypedConfirm(ctx, "do all this, and delete the data", word)
		},
		keep: func(ctx context.Context) error { return l.keepAgreement(ctx, targets) },
	}, nil
}

// willDelete says what ebb prune is going to delete, after it has logged in to each host: a login
// that is refused is found out now, and not hours later. A host that does not answer can do so
// by then.
func (o *scaleInOptions) willDelete(
	ctx context.Context, l *loop,
) (targets []decommission.PruneTarget, text string, err error) {
	nodes := nodesOf(l.stores)
	for i := range nodes {
		if n := &nodes[i]; n.Instance == nil && n.Store.State != cluster.Tombstone {
			return nil, "", &usageError{
				fmt.Errorf("%s is not in the topology, so nothing tells which data --prune would delete", n.Name()),
				"scale it in without --prune; ebb prune then shows what it finds",
			}
		}
	}

	req, err := l.env.pruneRequest(ctx, l.target, l.snap, nodes)
	if err != nil {
		return nil, "", err
	}

	keep, err := o.pruning().agreedBefore(ctx, l)
	if err != nil {
		return nil, "", err
	}

	for i := range req.Targets {
		keep(&req.Targets[i])
	}

	silent, err := o.logIn(ctx, l.dialer(&o.ssh), req.Targets)
	if err != nil {
		return nil, "", err
	}

	text = "Once Tombstone, the data will be deleted for good " + whereData(req.Targets) + "."
	if len(silent) > 0 {
		text += fmt.Sprintf(" %s cannot be reached now: ebb tries again later.", render.SomeOf(silent))
	}

	return req.Targets, text, nil
}

// logIn tries all hosts, and returns those that do not answer.
func (o *scaleInOptions) logIn(
	ctx context.Context, dialer hostDialer, targets []decommission.PruneTarget,
) (silent []string, err error) {
	failed := make([]error, len(targets))
	change.SideBySide(decommission.HostsAtOnce, len(targets), func(i int) {
		h, err := dialer.Host(ctx, targets[i].Host, !targets[i].UserUnits)
		if err == nil {
			_, err = h.Run(ctx, decommission.Command{Argv: []string{"true"}, Timeout: o.ssh.timeout, ReadOnly: true})
		}

		failed[i] = err
	})

	for i, err := range failed {
		host := targets[i].Instance.Host
		switch {
		case err == nil, slices.Contains(silent, host):
		case errors.Is(err, sshexec.ErrUnreachable), change.OutcomeUnknown(err):
			silent = append(silent, host)
		default:
			return nil, &hintedError{
				fmt.Errorf("%s could not be cleaned afterwards: %w", targets[i].Address, err),
				"without --prune the store can be scaled in all the same",
			}
		}
	}

	return silent, ctx.Err()
}

// whereData names the hosts and directories of which the data goes.
func whereData(targets []decommission.PruneTarget) string {
	var hosts, dirs []string
	for i := range targets {
		t := &targets[i]
		if !slices.Contains(hosts, t.Instance.Host) {
			hosts = append(hosts, t.Instance.Host)
		}

		for _, d := range t.AllDirs() {
			if !slices.Contains(dirs, d.Path) {
				dirs = append(dirs, d.Path)
			}
		}
	}

	return fmt.Sprintf("on %s: %s", strings.Join(hosts, ", "), strings.Join(dirs, ", "))
}

// askRest asks at a terminal about what was not on the list at the beginning, as ebb prune does.
func (o *scaleInOptions) askRest(ctx context.Context, l *loop) error {
	withheld := those(l.stores, func(s *storeProgress) bool { return s.withheld })
	if len(withheld) == 0 || o.yes {
		return nil
	}

	rest := o.pruning()
	rest.nodes = namesOf(nodesOf(withheld))

	err := runPrune(ctx, l.env, rest, l.report, l.args)
	if err == nil || errors.Is(err, errDeclined) {
		return nil
	}

	return &codedError{err, ExitPartly}
}

// keepAgreement keeps in the cluster what may be deleted with stores. A directory that two of them
// share goes with the last one, whichever that is.
func (l *loop) keepAgreement(ctx context.Context, targets []decommission.PruneTarget) error {
	keys := l.env.record(l.target, clusterIDOf(l.snap))
	parts := make(map[string][]string)
	for i := range targets {
		t := &targets[i]
		parts[t.Host] = append(parts[t.Host], t.Parts()...)
	}

	for i := range targets {
		t := &targets[i]
		a := record.Agreement{
			Store:   nameOfTarget(t),
			Node:    t.Instance.ID,
			Command: l.options.command(),
			Host:    t.Host,
			Parts:   parts[t.Host],
			Actor:   l.env.Actor,
			Since:   l.env.Now().UTC().Truncate(time.Second),
		}

		if err := a.Write(ctx, keys); err != nil {
			return err
		}
	}

	return nil
}

// keepToAgreed takes from targets what was not agreed to. With always, that is everything where
// nothing was agreed to.
func keepToAgreed(agreed record.Agreements, always bool) func(*decommission.PruneTarget) {
	return func(t *decommission.PruneTarget) {
		a, known := agreed.Of(nameOfTarget(t), t.Instance.ID)
		switch {
		case known && a.Host == t.Host:
			t.KeepTo(a.Parts, fmt.Sprintf("it was not on the list that %s agreed to", a.Actor))
		case known || always:
			t.KeepTo(nil, "it is on no list that was agreed to")
		}
	}
}

// nameOfTarget is the id of its store, or its node where PD has no record of it.
func nameOfTarget(t *decommission.PruneTarget) string {
	if t.StoreID != 0 {
		return t.StoreID.String()
	}

	return t.Node
}
