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
func (l *loop) find(ctx context.Context) (snap *cluster.Snapshot, nodes []topology.Node, err error) {
	if len(l.nodes) == 0 || !l.prune && !l.oneByOne {
		l.t, snap, nodes, err = l.readStores(ctx, l.env, l.args)
		return snap, nodes, err
	}
	if l.t, snap, err = l.changeOptions.read(ctx, l.env, l.args); err != nil {
		return nil, nil, err
	}
	nodes, err = l.env.notRemoved(ctx, l.t, snap, l.nodes)
	if err == nil && !l.prune {
		nodes, err = l.t.stores(snap, namesOf(nodes))
	}
	if err == nil && l.prune && l.yes {
		nodes, err = l.onlyAgreed(ctx, snap, nodes)
	}
	return snap, nodes, err
}

// command is how the stores were named. Their hosts can have other stores by now.
func (l *loop) command() string {
	return strings.Join(slices.Sorted(slices.Values(l.nodes)), ",")
}

// onlyAgreed leaves out stores that have come since the same command began: --yes answers for
// what was shown then.
func (l *loop) onlyAgreed(ctx context.Context, snap *cluster.Snapshot, nodes []topology.Node) ([]topology.Node, error) {
	agreed, err := record.ReadAgreements(ctx, l.env.record(l.t, clusterIDOf(snap)))
	if err != nil {
		return nil, err
	}
	var actor string
	for _, a := range agreed {
		if a.Command == l.command() {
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
		if _, known := agreed[id]; known {
			return false
		}
		l.env.say(kindWarning, "%s stays: it was not on the list that %s agreed to", n.Store, actor)
		l.env.say(kindHint, "to remove it as well: ebb scale-in %s -N %s --prune", l.t.flags, id)
		return true
	}), nil
}

// agree shows what will become of all stores, and asks the one question. What may be deleted is
// then kept in the cluster. leaving are those that are not Tombstone.
func (l *loop) agree(ctx context.Context, snap *cluster.Snapshot, plan *change.Plan, nodes, leaving []topology.Node) error {
	question := fmt.Sprintf("Take %s offline?", cluster.StoresText(storeIDs(leaving)))
	if !slices.ContainsFunc(leaving, func(n topology.Node) bool { return n.Store.State == cluster.Up }) {
		question = "Go on with the scale-in?"
	}
	if l.oneByOne && len(leaving) > 1 {
		plan.View.Then = "One store leaves after the other."
		question = strings.TrimSuffix(question, "?") + ", one by one?"
	}
	if !l.prune {
		_, err := l.confirm(ctx, l.r, plan, question)
		return err
	}
	targets, deleted, err := l.willDelete(ctx, snap, nodes)
	if err != nil {
		return err
	}
	plan.View.Then = strings.TrimSpace(plan.View.Then + " " + deleted)
	for i := range targets {
		for _, kept := range targets[i].Kept {
			plan.Findings = append(plan.Findings, finding.Finding{
				Name: "paths", Result: finding.Warning, Stores: []cluster.StoreID{targets[i].StoreID}, Summary: kept.Reason,
			})
		}
	}
	word := nodes[0].Name()
	if len(nodes) > 1 {
		word = fmt.Sprintf("remove %d nodes", len(nodes))
	}
	apply, err := l.confirmBy(ctx, l.r, plan, &decommission.PrunePlan{Plan: plan, Targets: targets}, func() (bool, error) {
		return l.env.Prompter.TypedConfirm(ctx, "do all this, and delete the data", word)
	})
	if err != nil || !apply {
		return err
	}
	return l.env.agree(ctx, l.env.record(l.t, clusterIDOf(snap)), l.command(), targets)
}

// willDelete says what ebb prune is going to delete, after it has logged in to each host: a login
// that is refused is found out now, and not hours later. A host that does not answer can do so
// by then.
func (l *loop) willDelete(ctx context.Context, snap *cluster.Snapshot, nodes []topology.Node) (targets []decommission.PruneTarget, text string, err error) {
	for i := range nodes {
		if n := &nodes[i]; n.Instance == nil && n.Store.State != cluster.Tombstone {
			return nil, "", &usageError{fmt.Errorf("%s is not in the topology, so nothing tells which data --prune would delete", n.Name()), "scale it in without --prune; ebb prune then shows what it finds"}
		}
	}
	keys := l.env.record(l.t, clusterIDOf(snap))
	req, err := l.env.pruneRequest(ctx, l.t, snap, nodes, &pruneOptions{})
	if err != nil {
		return nil, "", err
	}
	if l.yes {
		agreed, err := record.ReadAgreements(ctx, keys)
		if err != nil {
			return nil, "", err
		}
		for i := range req.Targets {
			keepToAgreed(agreed, false)(&req.Targets[i])
		}
	}
	silent, err := l.logIn(ctx, req.Targets)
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
func (l *loop) logIn(ctx context.Context, targets []decommission.PruneTarget) (silent []string, err error) {
	dialer := l.env.Hosts(l.t, &l.ssh)
	defer dialer.Close()
	failed := make([]error, len(targets))
	change.SideBySide(decommission.HostsAtOnce, len(targets), func(i int) {
		h, err := dialer.Host(ctx, targets[i].Host, !targets[i].UserUnits)
		if err == nil {
			_, err = h.Run(ctx, decommission.Command{Argv: []string{"true"}, Timeout: l.ssh.timeout, ReadOnly: true})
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
			return nil, &hintedError{fmt.Errorf("%s could not be cleaned afterwards: %w", targets[i].Address, err), "without --prune the store can be scaled in all the same"}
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

// askRest asks at a terminal about what was not on the list at the beginning.
func (l *loop) askRest(ctx context.Context) error {
	var names []string
	for _, s := range l.stores {
		if s.withheld {
			names = append(names, nameOf(&s.Node))
		}
	}
	if len(names) == 0 || l.yes {
		return nil
	}
	t, snap, err := l.changeOptions.read(ctx, l.env, l.args)
	if err != nil {
		return err
	}
	nodes, err := t.nodes(snap, names)
	if err != nil {
		return err
	}
	l.r.agreed = false
	opts := pruneOptions{changeOptions: l.changeOptions, sshOptions: l.ssh}
	_, err = opts.prune(ctx, l.env, t, l.r, snap, nodes)
	if err == nil || errors.Is(err, errDeclined) {
		return nil
	}
	return &codedError{err, ExitPartly}
}

// agree keeps in the cluster what may be deleted with stores. command is the -N that names
// them. A directory that two of them share goes with the last one, whichever that is.
func (e *Env) agree(ctx context.Context, keys record.Keys, command string, targets []decommission.PruneTarget) error {
	parts := make(map[string][]string)
	for i := range targets {
		t := &targets[i]
		parts[t.Host] = append(parts[t.Host], t.Parts()...)
	}
	for i := range targets {
		t := &targets[i]
		a := record.Agreement{
			Store: nameOfTarget(t), Node: t.Instance.ID, Command: command, Host: t.Host, Parts: parts[t.Host],
			Actor: e.Actor, Since: e.Now().UTC().Truncate(time.Second),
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
