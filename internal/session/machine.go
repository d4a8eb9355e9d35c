package session

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/machine"
	"ebb/internal/host"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Machines is a set of machines, with everything of the cluster that runs on them.
type Machines struct {
	// Hosts has one name of each machine.
	Hosts []string
	// Stores are the stores on the machines, without Tombstone stores.
	Stores []cluster.StoreID
	// Members are the PD members on the machines. It is empty if PD's health could not be read.
	Members []cluster.MemberHealth
	// Services are the instances of the topology on the machines that are not stores, including PD.
	Services []*topology.Instance

	// isThere reports whether one of the names of a host is that of one of the machines.
	isThere func(names ...string) bool
}

// DescribeServices returns the roles and IDs of the services, such as "tidb 10.0.1.4:4000".
func (m *Machines) DescribeServices() string {
	return strings.Join(lists.Map(m.Services, func(in *topology.Instance) string {
		return string(in.Role) + " " + in.ID
	}), ", ")
}

// ServiceIDs returns tiup's IDs of the services.
func (m *Machines) ServiceIDs() []string {
	return lists.Map(m.Services, func(in *topology.Instance) string { return in.ID })
}

// A locator finds what runs on machines. It looks up each name once, and stops looking up names when
// lookups have taken lookupTimeout in total. It is not safe for concurrent use.
type locator struct {
	sess *Session
	snap *cluster.Snapshot
	// topologies supply the aliases of hosts. The first is that of the cluster, and is never nil.
	topologies []*topology.Topology
	resolve    func(names []string) []string
}

func (sess *Session) newLocator(ctx context.Context, snap *cluster.Snapshot, tenants ...*topology.Topology) *locator {
	known, left := map[string][]string{}, lookupTimeout

	resolve := func(names []string) []string {
		all := slices.Clone(names)

		for _, name := range names {
			if _, isKnown := known[name]; !isKnown {
				ctx, cancel := context.WithTimeout(ctx, left)
				started := time.Now()
				known[name], _ = sess.Env.Lookup(ctx, name) // the name itself can still match
				left -= time.Since(started)

				cancel()
			}

			all = append(all, known[name]...)
		}

		return all
	}

	return &locator{sess, snap, append([]*topology.Topology{sess.inventory()}, tenants...), resolve}
}

// inventory returns the topology, or an empty one.
func (sess *Session) inventory() *topology.Topology {
	return cmp.Or(sess.Topology, new(topology.Topology))
}

func (l *locator) find(hosts ...string) *Machines {
	t := l.topologies[0]
	same := topology.SameHost(l.topologies, l.resolve(hosts)...)
	m := &Machines{Hosts: hosts}
	m.isThere = func(names ...string) bool { return len(hosts) > 0 && slices.ContainsFunc(l.resolve(names), same) }

	for _, n := range l.sess.Match(l.snap).All() {
		if n.Store != nil && !n.Store.Gone() && m.isThere(MachineNames(&n)...) {
			m.Stores = append(m.Stores, n.Store.ID)
		}
	}

	for i, in := range t.Instances {
		if !in.Role.IsStore() && m.isThere(in.Host, in.ManageHost) {
			m.Services = append(m.Services, &t.Instances[i])
		}
	}

	for _, member := range l.snap.Health {
		if m.isThere(memberHosts(t, member.Name, member.ClientURLs)...) {
			m.Members = append(m.Members, member)
		}
	}

	return m
}

// FindMachines returns the components on the hosts, according to Snap and the topology.
func (sess *Session) FindMachines(ctx context.Context, hosts ...string) *Machines {
	return sess.newLocator(ctx, sess.Snap).find(hosts...)
}

// memberHosts returns the names of the machines that a PD member needs: its own in the topology, and those of
// its client URLs, which can belong to a proxy.
func memberHosts(t *topology.Topology, name string, clientURLs []string) (hosts []string) {
	if in := memberInstance(t, name, clientURLs); in != nil {
		hosts = []string{in.Host, in.ManageHost}
	}

	for _, text := range clientURLs {
		if u, err := url.Parse(text); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}

	return hosts
}

// memberInstance returns the instance of a PD member, by name or else by address, or nil.
func memberInstance(t *topology.Topology, name string, clientURLs []string) (found *topology.Instance) {
	for _, in := range t.WithRole(topology.RolePD) {
		if in.Name == name {
			return in
		}

		if slices.ContainsFunc(clientURLs, func(text string) bool { return topology.SameAddress(addressOf(text), in.ID) }) {
			found = in
		}
	}

	return found
}

// addressOf returns the HOST:PORT of a URL without a path.
func addressOf(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}

// Occupants returns the components on a machine. Stores are obstacles to powering it off, except those in
// fenced and those that have been silent for longer than a restart takes. Package machine decides about the
// other components of the cluster.
func (sess *Session) Occupants(
	ctx context.Context, site *host.Site, snap *cluster.Snapshot, names []string, fenced []cluster.StoreID,
) (found host.Occupants) {
	if site.TenantsErr != nil {
		found.Obstacles = append(found.Obstacles, site.TenantsErr.Error())
	}

	m := sess.newLocator(ctx, snap, site.Tenants...).find(names...)
	found.Services = m.Services

	add := func(name string, hosts ...string) {
		if m.isThere(hosts...) {
			found.Obstacles = append(found.Obstacles, name+" is also on "+names[0])
		}
	}

	for _, n := range sess.Match(snap).All() {
		switch hosts := MachineNames(&n); {
		case n.Missing() && n.Instance.Offline: // tiup has scaled it in
		case n.Store == nil: // it can vote although PD has no record of it, as after a restore
			add(n.Name(), hosts...)
		case n.Store.MayReturn(snap.ReadAt) && !slices.Contains(fenced, n.Store.ID):
			add(n.Store.String(), hosts...)
		case m.isThere(hosts...):
			found.Stores = append(found.Stores, n.Store.ID)
		}
	}

	for _, other := range site.Tenants {
		for _, in := range other.WithRole(topology.RoleTiKV, topology.RoleTiFlash, topology.RolePD) {
			add(in.ID+" of cluster "+other.ClusterName, in.Host, in.ManageHost)
		}
	}

	found.Obstacles = append(found.Obstacles, sess.SurveyComponents(ctx, snap, m).PowerOffObstacles(names[0])...)

	return found
}

// splitByRemainingStores returns the machines of the leaving nodes, without the leaving stores: first those that
// keep no store, as one set, and then each of the others.
func (sess *Session) splitByRemainingStores(ctx context.Context, leaving []topology.Node) (emptied *Machines, others []*Machines) {
	l := sess.newLocator(ctx, sess.Snap)

	var hosts, emptiedHosts []string
	for i := range leaving {
		hosts = lists.AppendNew(hosts, MachineNames(&leaving[i])[0])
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
func (sess *Session) NoteMachineNeeds(ctx context.Context, leaving []topology.Node) []finding.Finding {
	m, _ := sess.splitByRemainingStores(ctx, leaving)
	if len(m.Hosts) == 0 {
		return nil
	}

	return sess.survey(ctx, sess.Snap, m).NoteNeeds(humanize.AbbreviateList(m.Hosts))
}

// DescribeRemainingNodes returns messages about what remains on the machines of removed stores, because the next
// step of an operator is often to switch these machines off. For the machines without a store, the messages
// end with the risks of removing their nodes, and one tiup command that does it.
func (sess *Session) DescribeRemainingNodes(ctx context.Context, removed []topology.Node) (messages []string) {
	emptied, others := sess.splitByRemainingStores(ctx, removed)
	if len(emptied.Hosts)+len(others) == 0 {
		return nil
	}

	records, _ := state.ReadHosts(ctx, sess.State) // without them, the probe decides

	// A host that ebb has just cleaned is alive, also if only a jump host reaches it.
	isDead := func(m *Machines) bool {
		return slices.ContainsFunc(removed, func(n topology.Node) bool {
			record := records[n.Address()]
			if n.Store != nil {
				record = records.Of(n.Store.ID)
			}

			return m.isThere(MachineNames(&n)...) && (record.Destroyed ||
				!record.Clean && n.Instance != nil && sess.Env.ProbePort(ctx, SSHAddress(n.Instance)) == host.PortSilent)
		})
	}

	l, hasDead := sess.newLocator(ctx, sess.Snap), false

	for _, name := range emptied.Hosts {
		if m := l.find(name); isDead(m) {
			hasDead = true
			messages = append(messages, "the topology still has nodes on the lost machine "+name+": "+m.DescribeServices())
		} else {
			messages = append(messages, "do not power off "+name+" yet; it still runs "+m.DescribeServices())
		}
	}

	if len(emptied.Hosts) > 0 {
		c := sess.SurveyComponents(ctx, sess.Snap, emptied)

		for _, risk := range c.RemovalRisks(hasDead) {
			messages = append(messages, "tiup does not check this: "+risk)
		}

		messages = append(messages, "to remove the remaining nodes: "+machine.RemoveCommand(c.Name, emptied.ServiceIDs(), hasDead))

		isSilent := func(n topology.Node) bool {
			return n.Instance != nil && n.Store != nil && n.Store.State == cluster.Up && n.Store.Silent(sess.Snap.ReadAt) &&
				!emptied.isThere(MachineNames(&n)...)
		}
		isDown := func(one machine.Component) bool { return one.State == machine.Down && !one.IsSelected }

		if !hasDead && (slices.ContainsFunc(sess.Match(sess.Snap).Nodes, isSilent) || slices.ContainsFunc(c.Components, isDown)) {
			messages = append(messages, "other nodes of the cluster are down; if one of their hosts is dead, tiup needs --force")
		}
	}

	for _, m := range others {
		remaining := strings.TrimPrefix(m.DescribeServices()+", "+cluster.StoresText(m.Stores), ", ")

		if isDead(m) {
			messages = append(messages, "the cluster still has nodes on the lost machine "+m.Hosts[0]+": "+remaining+"; remove the stores first")
		} else {
			messages = append(messages, "do not power off "+m.Hosts[0]+" yet; it still runs "+remaining)
		}
	}

	return messages
}

// readDestroyedHosts returns a function that reports whether one of the names of a host is recorded as destroyed.
// If the records or the stores cannot be read, no host is.
func (sess *Session) readDestroyedHosts(ctx context.Context) func(names ...string) bool {
	var hosts []string

	if records, _ := state.ReadHosts(ctx, sess.State); records.DestroyedHosts(nil) != nil {
		if stores, _, err := sess.PD.Stores(ctx); err == nil {
			hosts = records.DestroyedHosts(stores)
		}
	}

	same := topology.SameHost([]*topology.Topology{sess.inventory()}, hosts...)

	return func(names ...string) bool { return slices.ContainsFunc(names, same) }
}
