package probe

import (
	"context"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/machine"
	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// splitByRemainingStores returns the machines of the leaving nodes, without the leaving stores: first those that
// keep no store, as one set, and then each of the others.
func splitByRemainingStores(
	ctx context.Context, sess *session.Session, leaving []topology.Node,
) (emptied *Machines, others []*Machines) {
	l := newLocator(ctx, sess, sess.Snap)

	var hosts, emptiedHosts []string
	for i := range leaving {
		hosts = lists.AppendNew(hosts, session.MachineNames(&leaving[i])[0])
	}

	for _, name := range hosts {
		m := l.find(name)
		m.Stores = lists.Without(m.Stores, func(id cluster.StoreID) bool {
			return slices.ContainsFunc(leaving, func(n topology.Node) bool { return n.Store != nil && n.Store.ID == id })
		})

		if len(m.Stores) > 0 {
			others = append(others, m)
		} else if len(m.Services) > 0 {
			emptiedHosts = append(emptiedHosts, name)
		}
	}

	return l.find(emptiedHosts...), others
}

// NoteMachineNeeds returns notes on what the cluster needs the machines for that lose their last store with the
// nodes. It probes no component, so that a dead host does not delay a plan.
func NoteMachineNeeds(ctx context.Context, sess *session.Session, leaving []topology.Node) []finding.Finding {
	m, _ := splitByRemainingStores(ctx, sess, leaving)
	if len(m.Hosts) == 0 {
		return nil
	}

	return listComponents(ctx, sess, sess.Snap, m).NoteNeeds(humanize.AbbreviateList(m.Hosts))
}

// ReportRemainingNodes reports what remains on the machines of the stores that the latest operation has removed,
// because the next step of an operator is often to switch these machines off. For the machines without a store, the
// messages end with the risks of removing their nodes, and one tiup command that does it.
func ReportRemainingNodes(ctx context.Context, r *reconcile.Reconciler) {
	// Nodes can have been added or removed during the migration.
	sess := r.Session().WithCurrentTopology().WithSnapshot(ctx, r.Session().Snap)
	removed := r.Stores().In(job.Removed).Nodes()

	emptied, others := splitByRemainingStores(ctx, sess, removed)
	if len(emptied.Hosts)+len(others) == 0 {
		return
	}

	records, _ := state.ReadHosts(ctx, sess.State) // without them, the probe decides
	done := removal{sess: sess, nodes: removed, records: records}

	for _, text := range slices.Concat(done.describeEmptied(ctx, emptied), done.describeOccupied(ctx, others)) {
		r.Env().Remarkf("%s", text)
	}
}

// A removal has the nodes that an operation has removed, and the records of their hosts.
type removal struct {
	sess    *session.Session
	nodes   []topology.Node
	records state.RemovedHosts
}

// isDead reports whether the machine of a removed node is recorded as destroyed, or does not respond. A host that
// ebb has just reached is alive, also if only a jump host reaches it.
func (r *removal) isDead(ctx context.Context, m *Machines) bool {
	return slices.ContainsFunc(r.nodes, func(n topology.Node) bool {
		record := r.records[n.Address()]
		if n.Store != nil {
			record = r.records.Of(n.Store.ID)
		}

		switch {
		case !m.isThere(session.MachineNames(&n)...):
			return false
		case record.Destroyed:
			return true
		case record.Clean, record.Abandoned, n.Instance == nil:
			return false
		}

		return r.sess.ProbePort(ctx, session.SSHAddress(n.Instance)) == host.PortSilent
	})
}

// describeEmptied returns the messages about the machines that have no store left, and advises how to remove
// their nodes.
func (r *removal) describeEmptied(ctx context.Context, emptied *Machines) (messages []advice.Advice) {
	if len(emptied.Hosts) == 0 {
		return nil
	}

	l, hasDead := newLocator(ctx, r.sess, r.sess.Snap), false

	for _, name := range emptied.Hosts {
		if m := l.find(name); r.isDead(ctx, m) {
			hasDead = true
			messages = append(messages, advice.Text("the topology still has nodes on the lost machine "+name+": "+m.DescribeServices()))
		} else {
			messages = append(messages, advice.Text("do not power off "+name+" yet; it still runs "+m.DescribeServices()))
		}
	}

	c := Components(ctx, r.sess, r.sess.Snap, emptied)

	for _, risk := range c.RemovalRisks(hasDead) {
		messages = append(messages, advice.New("tiup does not check this: %v", risk))
	}

	r.sess.Env.NextStepf("to remove the remaining nodes: %s", machine.RemoveCommand(c.Name, emptied.ServiceIDs(), hasDead))

	if !hasDead && hasDownNodeElsewhere(r.sess, c, emptied) {
		messages = append(messages, advice.Text("other nodes of the cluster are down; if one of their hosts is dead, tiup needs --force"))
	}

	return messages
}

// hasDownNodeElsewhere reports whether a store or another component is down on a machine that is not in m. c is
// the result of [Components] for m.
func hasDownNodeElsewhere(sess *session.Session, c *machine.Cluster, m *Machines) bool {
	isSilent := func(n topology.Node) bool {
		if n.Instance == nil || n.Store == nil {
			return false
		}

		return n.Store.State == cluster.Up && n.Store.Silent(sess.Snap.ReadAt) && !m.isThere(session.MachineNames(&n)...)
	}
	isDown := func(one machine.Component) bool { return one.State == machine.Down && !one.IsSelected }

	return slices.ContainsFunc(sess.Match(sess.Snap).Nodes, isSilent) || slices.ContainsFunc(c.Components, isDown)
}

// describeOccupied returns a message for each machine that still has a store.
func (r *removal) describeOccupied(ctx context.Context, machines []*Machines) []advice.Advice {
	return lists.Map(machines, func(m *Machines) advice.Advice {
		remaining := strings.TrimPrefix(m.DescribeServices()+", "+cluster.StoresText(m.Stores), ", ")

		if r.isDead(ctx, m) {
			return advice.Text("the cluster still has nodes on the lost machine " + m.Hosts[0] + ": " + remaining + "; remove the stores first")
		}

		return advice.Text("do not power off " + m.Hosts[0] + " yet; it still runs " + remaining)
	})
}
