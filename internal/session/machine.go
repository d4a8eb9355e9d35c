package session

import (
	"context"
	"net/url"
	"slices"

	"ebb/internal/host"
	"ebb/internal/parallel"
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
}

// FindMachines returns the components on the hosts, according to Snap and the topology.
func (sess *Session) FindMachines(ctx context.Context, hosts ...string) *Machines {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	t := sess.Topology
	if t == nil {
		t = new(topology.Topology)
	}

	same := topology.SameHost([]*topology.Topology{t}, sess.Env.resolveHosts(ctx, hosts)...)
	isThere := func(names ...string) bool { return slices.ContainsFunc(sess.Env.resolveHosts(ctx, names), same) }
	m := &Machines{Hosts: hosts}

	for _, n := range sess.Match(sess.Snap).All() {
		if n.Store != nil && !n.Store.Gone() && isThere(MachineNames(&n)...) {
			m.Stores = append(m.Stores, n.Store.ID)
		}
	}

	for i, in := range t.Instances {
		if !in.Role.IsStore() && isThere(in.Host, in.ManageHost) {
			m.Services = append(m.Services, &t.Instances[i])
		}
	}

	for _, member := range sess.Snap.Health {
		if isThere(memberHosts(t, member)...) {
			m.Members = append(m.Members, member)
		}
	}

	return m
}

// memberHosts returns the names of a PD member's machine. The topology takes precedence, because the
// member can advertise the address of a proxy.
func memberHosts(t *topology.Topology, m cluster.MemberHealth) (hosts []string) {
	for _, in := range t.WithRole(topology.RolePD) {
		if in.Name == m.Name {
			return []string{in.Host, in.ManageHost}
		}
	}

	for _, text := range m.ClientURLs {
		if u, err := url.Parse(text); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}

	return hosts
}

// CountOtherTiDB returns how many TiDB servers of the topology are outside the machines, and how many of
// those accept connections.
func (sess *Session) CountOtherTiDB(ctx context.Context, m *Machines) (total, open int) {
	others := slices.DeleteFunc(sess.Topology.WithRole(topology.RoleTiDB), func(in *topology.Instance) bool {
		return slices.Contains(m.Services, in)
	})

	isOpen := parallel.Map(others, func(in *topology.Instance) bool {
		return sess.Env.ProbePort(ctx, topology.JoinHostPort(in.ManageHost, in.Port)) == host.PortOpen
	})

	for _, ok := range isOpen {
		if ok {
			open++
		}
	}

	return len(others), open
}
