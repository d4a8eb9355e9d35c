package cmd

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"

	"ebb/internal/cluster"
	"ebb/topology"
)

// matchAddresses finds the nodes that PD knows under another address than the topology: the
// topology has a name, the machine got another IP, or the file is an old one. For every verb, such a
// node and its store are one.
func (e *Env) matchAddresses(ctx context.Context, t *target, snap *cluster.Snapshot) {
	if t.topology == nil {
		return
	}

	match := topology.MatchStores(t.topology, snap.Stores)
	missing := slices.DeleteFunc(match.Nodes, func(n topology.Node) bool { return !n.Missing() })
	if len(missing) == 0 || len(match.PDOnly) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	machines := make(map[cluster.StoreID][]string)
	for _, n := range match.PDOnly {
		machines[n.Store.ID] = e.withAddresses(ctx, namesOfMachine(&n))
	}

	found := make([]*cluster.Store, len(missing))

	var wg sync.WaitGroup
	for i := range missing {
		wg.Go(func() { found[i] = e.underAnotherAddress(ctx, t, missing[i].Instance, match.PDOnly, machines) })
	}

	wg.Wait()

	for i, s := range found {
		if s == nil || slices.Index(found, s) != i || slices.Contains(found[i+1:], s) {
			continue // two nodes cannot be one store
		}

		in := missing[i].Instance
		in.KnownAs = s.Address
		host, _, _ := net.SplitHostPort(s.Address)
		e.say(kindNote, "%s of the topology is %s: one node with two addresses", in.ID, s)

		e.say(kindHint, "write \"host: %s\" for it on line %d of %s, so that tiup finds the store, too", host,
			in.Line, t.file.Path)
	}
}

// underAnotherAddress is the only store that can be an instance; nil if there is none, or several.
func (e *Env) underAnotherAddress(
	ctx context.Context,
	t *target,
	in *topology.Instance,
	others []topology.Node,
	machines map[cluster.StoreID][]string,
) *cluster.Store {
	_, port, _ := net.SplitHostPort(in.StoreAddress)
	var alike []*cluster.Store
	for i := range others {
		s := others[i].Store
		if _, other, _ := net.SplitHostPort(s.Address); other == port && string(s.Engine()) == string(in.Role) {
			alike = append(alike, s)
		}
	}

	if len(alike) == 0 {
		return nil
	}

	names := e.withAddresses(ctx, []string{in.Host, in.ManageHost})

	same := func(s *cluster.Store) bool {
		return slices.ContainsFunc(machines[s.ID], func(name string) bool { return slices.Contains(names, name) })
	}
	if !slices.ContainsFunc(alike, same) {
		// The process at the address of the topology knows best under which one it has registered.
		own := t.status.advertised(ctx, in.StatusAddress)
		same = func(s *cluster.Store) bool { return s.Address == own || s.PeerAddress == own }

		if own == "" {
			same = func(s *cluster.Store) bool {
				return !s.Gone() && in.HostLabel != "" && s.Label("host") == in.HostLabel &&
					strings.HasPrefix(s.DeployPath, in.DeployDir+"/")
			}
		}
	}

	if alike = slices.DeleteFunc(alike, func(s *cluster.Store) bool { return !same(s) }); len(alike) == 1 {
		return alike[0]
	}

	return nil
}
