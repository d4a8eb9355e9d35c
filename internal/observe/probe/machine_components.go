package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/machine"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Components returns the components of the cluster with their states, and selects those on the machines.
// It probes the PD members and the TiDB servers only if the machines have one, which can take 2 seconds each.
func Components(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, m *Machines) *machine.Cluster {
	c := listComponents(ctx, sess, snap, m)

	if len(m.Members) > 0 {
		probe := PDMembers(ctx, sess, snap)

		for i, one := range c.Components {
			switch {
			case slices.Contains(probe.Unwritable, one.Member):
				c.Components[i].State = machine.Unwritable
			case slices.Contains(probe.TimedOut, one.Member):
				c.Components[i].State = machine.WriteTimeout
			case slices.Contains(probe.Unreachable, one.Member):
				c.Components[i].State = machine.Unreachable
			}
		}
	}

	if slices.ContainsFunc(m.Services, func(in *topology.Instance) bool { return in.Role == topology.RoleTiDB }) {
		probeTiDB(ctx, sess, c)
	}

	markDestroyed(ctx, sess, c)

	return c
}

// Cluster returns the components of the whole cluster, for a diagnosis. The TiDB servers do not affect a
// scale-in, so they are probed only if probesTiDB is set.
func Cluster(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, probesTiDB bool) *machine.Cluster {
	c := listComponents(ctx, sess, snap, &Machines{isThere: func(...string) bool { return false }})

	if probesTiDB {
		probeTiDB(ctx, sess, c)
	}

	if len(c.Outages()) > 0 {
		markDestroyed(ctx, sess, c)
	}

	return c
}

// listComponents returns the components with the states that PD reports.
func listComponents(ctx context.Context, sess *session.Session, snap *cluster.Snapshot, m *Machines) *machine.Cluster {
	t := topologyOf(sess)
	c := &machine.Cluster{Name: t.ClusterName, ClusterArgs: sess.ClusterArgs, Unread: map[machine.Role]string{}}

	for _, in := range t.Instances {
		if !in.Role.IsStore() {
			one := machine.Component{Role: machine.Role(in.Role), Node: in.ID, IsSelected: m.isThere(in.Host, in.ManageHost)}
			if in.Role == topology.RolePD {
				one.State = machine.NotMember
			}

			c.Components = append(c.Components, one)
		}
	}

	if err := snap.Unread[cluster.FieldHealth]; err != nil {
		c.Unread[machine.PD] = err.Error()
	}

	for _, member := range snap.Health {
		one := machine.Component{Role: machine.PD, Member: member.Name, State: machine.Down}
		one.IsSelected = m.isThere(memberHosts(t, member.Name, member.ClientURLs)...)

		if member.Healthy {
			one.State = machine.Up
		}

		if in := memberInstance(t, member.Name, member.ClientURLs); in != nil {
			one.Node = in.ID
			c.Components = lists.Without(c.Components, func(listed machine.Component) bool {
				return listed.Node == in.ID && listed.State == machine.NotMember
			})
		}

		c.Components = append(c.Components, one)
	}

	nodes := sess.Match(snap).Nodes

	for _, one := range machine.ComputeNodes(snap, func(id cluster.StoreID) bool { return slices.Contains(m.Stores, id) }) {
		for _, n := range nodes {
			if n.Store != nil && n.Store.ID == one.Store {
				one.Node = n.Instance.ID
			}
		}

		c.Components = append(c.Components, one)
	}

	addMicroservices(ctx, sess, c, m)

	return c
}

// addMicroservices sets which microservices the cluster needs, and the states of their servers.
func addMicroservices(ctx context.Context, sess *session.Session, c *machine.Cluster, m *Machines) {
	ms, err := sess.PD.Microservices(ctx)

	switch {
	case err == nil:
		c.NeedsTSO, c.NeedsScheduling = !ms.HasTSOFallback, !ms.HasSchedulingFallback
		matchServers(ctx, sess, c, m, machine.TSO, ms.TSO)
		matchServers(ctx, sess, c, m, machine.Scheduling, ms.Scheduling)

	case !errors.Is(err, pdclient.ErrNotFound) && !errors.Is(err, pdclient.ErrNotSupported):
		c.Unread[machine.TSO] = err.Error()

		fallthrough

	default: // PD does not list the servers, so only the topology and their ports tell
		if topologyOf(sess).Global.PDMode == topology.Microservices {
			c.NeedsTSO = true
			probePorts(ctx, sess, c, func(one machine.Component) bool { return one.Role == machine.TSO },
				func(_ *topology.Instance, port host.PortState) machine.State { return stateOfPort(port) })
		}
	}
}

// matchServers sets the states of the servers of one microservice from those that are registered in PD.
func matchServers(
	ctx context.Context, sess *session.Session,
	c *machine.Cluster, m *Machines, role machine.Role, registered []pdclient.MicroserviceServer,
) {
	unmatched := slices.Clone(registered)

	for i, one := range c.Components {
		if one.Role != role {
			continue
		}

		in := sess.Topology.Instance(one.Node)
		isIt := func(s pdclient.MicroserviceServer) bool {
			// This is tiup's default name (pkg/cluster/spec/spec.go, tiup 1.16).
			return topology.SameAddress(s.Address, in.ID) || s.Name == fmt.Sprintf("%s-%s-%d", role, in.Host, in.Port)
		}

		c.Components[i].State = machine.Down
		if slices.ContainsFunc(registered, isIt) {
			c.Components[i].State, unmatched = machine.Up, lists.Without(unmatched, isIt)
		}
	}

	isUnmatched := func(one machine.Component) bool { return one.Role == role && one.State == machine.Down }

	// A server can advertise another address. To count it as a further server would hide the loss of the last one.
	if len(unmatched) > 0 && slices.ContainsFunc(c.Components, isUnmatched) {
		probePorts(ctx, sess, c, isUnmatched, func(_ *topology.Instance, port host.PortState) machine.State {
			if port == host.PortOpen {
				return machine.Up
			}

			return machine.Unreachable
		})

		return
	}

	for _, s := range unmatched {
		c.Components = append(c.Components, machine.Component{
			Role: role, Node: s.Address, State: machine.Up, IsSelected: m.isThere(cluster.HostOf(s.Address)),
		})
	}
}

// tidbRegistry is the prefix under which a TiDB server keeps the key HOST:PORT/ttl, with a lease of 45 seconds
// (TopologyInformationPath in pkg/domain/infosync/info.go, TiDB 4.0 to 8.5).
const tidbRegistry = "/topology/tidb/"

// probeTiDB sets the states of the TiDB servers. A firewall can hide a server from ebb, so a server whose port is
// not open is down only if it is not registered in PD either.
func probeTiDB(ctx context.Context, sess *session.Session, c *machine.Cluster) {
	isTiDB := func(one machine.Component) bool { return one.Role == machine.TiDB }
	if !slices.ContainsFunc(c.Components, isTiDB) {
		return
	}

	var registered []string

	err := sess.PD.Keys().List(ctx, tidbRegistry, func(key string, _ []byte) {
		if address, ok := strings.CutSuffix(strings.TrimPrefix(key, tidbRegistry), "/ttl"); ok {
			registered = append(registered, address)
		}
	})

	probePorts(ctx, sess, c, isTiDB, func(in *topology.Instance, port host.PortState) machine.State {
		isIt := func(address string) bool { return topology.SameAddress(address, in.ID) }
		return stateOfTiDB(port, slices.ContainsFunc(registered, isIt), err)
	})
}

// stateOfTiDB returns the state of one TiDB server. registryErr is the error of reading tidbRegistry.
func stateOfTiDB(port host.PortState, isRegistered bool, registryErr error) machine.State {
	switch {
	case port == host.PortOpen:
		return machine.Up
	case isRegistered:
		return machine.Unreachable
	case registryErr == nil && port == host.PortSilent:
		return machine.Down
	}

	return stateOfPort(port)
}

func stateOfPort(port host.PortState) machine.State {
	return map[host.PortState]machine.State{host.PortOpen: machine.Up, host.PortClosed: machine.Down}[port]
}

// probePorts concurrently probes the components that match, which must be in the topology, and sets their states.
func probePorts(
	ctx context.Context, sess *session.Session, c *machine.Cluster, matches func(machine.Component) bool,
	stateOf func(*topology.Instance, host.PortState) machine.State,
) {
	c.Components = parallel.Map(c.Components, func(one machine.Component) machine.Component {
		if matches(one) {
			in := sess.Topology.Instance(one.Node)
			one.State = stateOf(in, sess.ProbePort(ctx, topology.JoinHostPort(in.Host, in.Port)))
		}

		return one
	})
}

// markDestroyed marks the components that are down and whose machines are recorded as destroyed.
func markDestroyed(ctx context.Context, sess *session.Session, c *machine.Cluster) {
	if !slices.ContainsFunc(c.Components, func(one machine.Component) bool { return one.State == machine.Down }) {
		return
	}

	isDestroyed := readDestroyedHosts(ctx, sess)

	for i, one := range c.Components {
		c.Components[i].IsDestroyed = one.State == machine.Down && one.Node != "" && isDestroyed(cluster.HostOf(one.Node))
	}
}
