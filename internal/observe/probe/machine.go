package probe

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/state"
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

// A locator finds what runs on machines. It is not safe for concurrent use.
type locator struct {
	sess *session.Session
	snap *cluster.Snapshot
	// topologies supply the aliases of hosts. The first is that of the cluster, and is never nil.
	topologies []*topology.Topology
	resolve    func(names ...string) []string
}

func newLocator(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, tenants ...*topology.Topology) *locator {
	return &locator{sess, snap, append([]*topology.Topology{topologyOf(sess)}, tenants...), sess.Env.NewResolver(ctx)}
}

// topologyOf returns the topology, or an empty one.
func topologyOf(sess *session.Session) *topology.Topology {
	return cmp.Or(sess.Topology, new(topology.Topology))
}

func (l *locator) find(hosts ...string) *Machines {
	t := l.topologies[0]
	same := topology.SameHost(l.topologies, l.resolve(hosts...)...)
	m := &Machines{Hosts: hosts}
	m.isThere = func(names ...string) bool { return len(hosts) > 0 && slices.ContainsFunc(l.resolve(names...), same) }

	for _, n := range l.sess.Match(l.snap).All() {
		if n.Store != nil && !n.Store.Gone() && m.isThere(session.MachineNames(&n)...) {
			m.Stores = append(m.Stores, n.Store.ID)
		}
	}

	for i, in := range t.Instances {
		if !in.Role.IsStore() && m.isThere(in.Host, in.ManageHost) {
			m.Services = append(m.Services, &t.Instances[i])
		}
	}

	m.Members = lists.Where(l.snap.Health, func(member cluster.MemberHealth) bool {
		return m.isThere(memberHosts(t, member.Name, member.ClientURLs)...)
	})

	return m
}

// FindMachines returns the components on the hosts, according to the session's snapshot and the topology.
func FindMachines(ctx context.Context, sess *session.Session, hosts ...string) *Machines {
	return newLocator(ctx, sess, sess.Snap).find(hosts...)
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
func Occupants(
	ctx context.Context, sess *session.Session, hostCluster *host.Cluster, snap *cluster.Snapshot, names []string, fenced []cluster.StoreID,
) (found host.Occupants) {
	if hostCluster.TenantsErr != nil {
		found.Obstacles = append(found.Obstacles, hostCluster.TenantsErr.Error())
	}

	m := newLocator(ctx, sess, snap, hostCluster.Tenants...).find(names...)
	found.Services = m.Services

	add := func(name string, hosts ...string) {
		if m.isThere(hosts...) {
			found.Obstacles = append(found.Obstacles, name+" is also on "+names[0])
		}
	}

	for _, n := range sess.Match(snap).All() {
		switch hosts := session.MachineNames(&n); {
		case n.Missing() && n.Instance.Offline: // tiup has scaled it in
		case n.Store == nil: // it can vote although PD has no record of it, as after a restore
			add(n.Name(), hosts...)
		case n.Store.MayReturn(snap.ReadAt) && !slices.Contains(fenced, n.Store.ID):
			add(n.Store.String(), hosts...)
		case m.isThere(hosts...):
			found.Stores = append(found.Stores, n.Store.ID)
		}
	}

	for _, other := range hostCluster.Tenants {
		for _, in := range other.WithRole(topology.RoleTiKV, topology.RoleTiFlash, topology.RolePD) {
			add(in.ID+" of cluster "+other.ClusterName, in.Host, in.ManageHost)
		}
	}

	found.Obstacles = append(found.Obstacles, Components(ctx, sess, snap, m).PowerOffObstacles(names[0])...)

	return found
}

// readDestroyedHosts returns a function that reports whether one of the names of a host is recorded as destroyed.
// If the records or the stores cannot be read, no host is.
func readDestroyedHosts(ctx context.Context, sess *session.Session) func(names ...string) bool {
	var hosts []string

	if records, _ := state.ReadHosts(ctx, sess.State); records.DestroyedHosts(nil) != nil {
		if stores, _, err := sess.PD.Stores(ctx); err == nil {
			hosts = records.DestroyedHosts(stores)
		}
	}

	same := topology.SameHost([]*topology.Topology{topologyOf(sess)}, hosts...)

	return func(names ...string) bool { return slices.ContainsFunc(names, same) }
}
