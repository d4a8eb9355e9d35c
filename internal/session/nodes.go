package session

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/machine"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Match joins the instances of the topology with the stores of a snapshot.
func (v *View) Match(snap *cluster.Snapshot) *topology.Match {
	return new(topology.MatchStores(v.Topology, snap.Stores))
}

// FindNodes resolves the values of -N against the topology and Snap.
func (sess *Session) FindNodes(names []string) ([]topology.Node, error) {
	return sess.SelectNodes(sess.Match(sess.Snap), names)
}

// SelectNodes resolves the values of -N against match. Its error always carries a hint.
func (c *Conn) SelectNodes(match *topology.Match, names []string) ([]topology.Node, error) {
	nodes, err := match.Select(names)
	if err != nil && len(failure.Hints(err)) == 0 {
		err = failure.WithHint(err, "to list the nodes and their store IDs: %v", advice.Display.On(c.ClusterArgs))
	}

	return nodes, err
}

// FindStores is like FindNodes, but returns an InvalidInput error for a node that has no store in PD.
func (sess *Session) FindStores(names []string) ([]topology.Node, error) {
	nodes, err := sess.FindNodes(names)
	for i := range nodes {
		if nodes[i].Store == nil {
			return nil, failure.InvalidInput.Wrap(
				fmt.Errorf("node %s: PD has no store at %s", nodes[i].Name(), nodes[i].Address()),
				"if it should join the cluster, restart it; %v; to remove it: %v", advice.AfterRegistration(sess.ClusterArgs),
				advice.Prune.On(sess.ClusterArgs).WithNodes(nodes[i].Name()),
			)
		}
	}

	return nodes, err
}

// FilterNodes returns the nodes whose store in Snap satisfies wanted. The time passed to wanted is
// PD's.
func (v *View) FilterNodes(
	wanted func(s *cluster.Store, now time.Time) bool,
) []topology.Node {
	return lists.Where(v.Match(v.Snap).Stores(), func(n topology.Node) bool { return wanted(n.Store, v.Snap.ReadAt) })
}

// LeavingNodes returns the nodes that are being scaled in.
func (v *View) LeavingNodes() []topology.Node {
	return v.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.Leaving() })
}

// PreferReplaced makes an address or a host mean the store that is still leaving it, if a new store that is Up has
// taken its place, as during a rebuild. names are those that have selected nodes. It is only for commands that
// follow or pace a migration, and never for one that changes a host.
func PreferReplaced(nodes []topology.Node, names []string) (preferred []topology.Node) {
	ids := strings.Split(strings.Join(names, ","), ",")

	for _, n := range nodes {
		leaving := lists.Where(n.Former, func(s cluster.Store) bool { return s.Leaving() && !slices.Contains(ids, s.ID.String()) })

		if len(leaving) == 0 || n.Store == nil || n.Store.State != cluster.Up || slices.Contains(ids, n.Store.ID.String()) {
			preferred = append(preferred, n)
			continue
		}

		for i := range leaving {
			preferred = append(preferred, topology.Node{Store: &leaving[i]})
		}
	}

	return preferred
}

// UnregisteredNodes returns the stores of the topology that PD does not know, except those marked
// offline.
func (v *View) UnregisteredNodes(snap *cluster.Snapshot) []topology.Node {
	return slices.DeleteFunc(v.Match(snap).Nodes, func(n topology.Node) bool {
		return !n.Missing() || !n.Instance.Role.IsStore() || n.Instance.Offline
	})
}

// AdviseOnUnregistered returns the ways forward for one of the [View.UnregisteredNodes].
func (sess *Session) AdviseOnUnregistered(n *topology.Node) advice.Advice {
	restart := advice.New("restart %s, so that it registers with PD again: %s; %v",
		n.Name(), sess.RestartAdvice(n), advice.AfterRegistration(sess.ClusterArgs))

	return advice.OneOf(restart, advice.New("if it is lost: %s", machine.RemoveCommand(sess.Topology.ClusterName, []string{n.Name()}, true)))
}

// NodeNames returns the NodeName of each node.
func NodeNames(nodes []topology.Node) []string {
	return lists.Map(nodes, NodeName)
}

// NodeName returns an unambiguous value for -N: the store ID, or the node's name if it has no store.
func NodeName(n topology.Node) string {
	if n.Store != nil {
		return n.Store.ID.String()
	}

	return n.Name()
}

// StoreIDs returns the store ID of each node. Every node must have a store.
func StoreIDs(nodes []topology.Node) []cluster.StoreID {
	return lists.Map(nodes, func(n topology.Node) cluster.StoreID { return n.Store.ID })
}

// WithSnapshot returns a copy of the session that has snap, and a topology that is matched with its stores.
func (sess *Session) WithSnapshot(ctx context.Context, snap *cluster.Snapshot) *Session {
	view := View{Snap: snap, Topology: sess.Topology, matchedStores: len(snap.Stores)}
	if sess.matchedStores != view.matchedStores {
		view.Topology = sess.matchAddresses(ctx, snap)
	}

	return sess.With(view)
}

// matchAddresses returns the topology with KnownAs set for the stores that PD lists under another address.
// That happens if the topology uses a host name, the host has a new IP address, or the file is
// outdated.
func (sess *Session) matchAddresses(ctx context.Context, snap *cluster.Snapshot) *topology.Topology {
	t, match := sess.Topology, sess.Match(snap)

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	found := parallel.Map(match.Nodes, func(n topology.Node) *cluster.Store {
		if !n.Missing() {
			return nil
		}

		return sess.findByOtherAddress(ctx, n.Instance, match.PDOnly)
	})

	for i, s := range found {
		if s == nil || slices.Index(found, s) != i || slices.Contains(found[i+1:], s) {
			continue // two nodes cannot be one store
		}

		in := match.Nodes[i].Instance
		t = t.WithKnownAddress(in.ID, s.Address)

		if sess.isReloaded {
			continue
		}

		sess.Env.Notef("%s in the topology is %s: one node with two addresses", in.ID, s)
		sess.Env.Hintf(`set "host: %s" for it on line %d of %s, so that tiup can also find the store`,
			cluster.HostOf(s.Address), in.Line, sess.File.Path)
	}

	return t
}

// findByOtherAddress returns the only store among others that can be the instance. It returns nil if
// there is none or more than one.
func (c *Conn) findByOtherAddress(
	ctx context.Context, in *topology.Instance, others []topology.Node,
) *cluster.Store {
	_, port, _ := net.SplitHostPort(in.StoreAddress)
	resolve := c.Env.NewResolver(ctx)

	// Query the process at the topology's address for the address that it has registered.
	advertised := sync.OnceValue(func() string {
		config, _ := c.Status.Config(ctx, in.StatusAddress)
		return config.Server.Address
	})

	stores := lists.Map(others, func(n topology.Node) cluster.Store { return *n.Store })

	var onMachine, elsewhere []*cluster.Store

	for _, n := range others {
		s := n.Store
		host, other, _ := net.SplitHostPort(s.Address)
		isOurs := func(name string) bool { return slices.Contains(resolve(in.Host, in.ManageHost), name) }

		switch {
		case other != port, topology.Successor(stores, s) != nil:
		case slices.ContainsFunc(resolve(host), isOurs):
			onMachine = append(onMachine, s)
		default:
			elsewhere = append(elsewhere, s)
		}
	}

	if onMachine == nil {
		onMachine = slices.DeleteFunc(elsewhere, func(s *cluster.Store) bool {
			if own := advertised(); own != "" {
				return s.Address != own && s.PeerAddress != own
			}

			return s.Gone() || in.HostLabel == "" || s.Label("host") != in.HostLabel ||
				!strings.HasPrefix(s.DeployPath, in.DeployDir+"/")
		})
	}

	if len(onMachine) != 1 {
		return nil
	}

	return onMachine[0]
}

// addHostAliases adds the host names of the topology to the stores, because two addresses can belong
// to one machine.
func (v *View) addHostAliases(snap *cluster.Snapshot) {
	for _, n := range v.Match(snap).Nodes {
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

// lookupTimeout bounds all DNS lookups of one operation together.
const lookupTimeout = 5 * time.Second

// NewResolver returns a function that returns names followed by their IP addresses. The function looks up each name
// once, ignores errors, and stops looking up names when lookups have taken 5 seconds in total. It is not safe for
// concurrent use.
func (e *Env) NewResolver(ctx context.Context) func(names ...string) []string {
	known, left := map[string][]string{}, lookupTimeout

	return func(names ...string) []string {
		all := slices.Clone(names)

		for _, name := range names {
			if _, isKnown := known[name]; !isKnown {
				ctx, cancel := context.WithTimeout(ctx, left)
				started := time.Now()
				known[name], _ = e.Lookup(ctx, name) // the name itself can still match
				left -= time.Since(started)

				cancel()
			}

			all = append(all, known[name]...)
		}

		return all
	}
}

// MachineNames returns the names of a node's machine. The first is the one that operators and fence
// agents use.
func MachineNames(n *topology.Node) []string {
	host, _, err := net.SplitHostPort(n.Address())
	if err != nil {
		host = n.Address()
	}

	if n.Instance == nil {
		return []string{host}
	}

	return []string{n.Instance.ManageHost, n.Instance.Host, host}
}
