package topology

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Node pairs an instance of the topology with its store record in PD. Either can be missing.
type Node struct {
	// Instance is nil for a store that is not in the topology.
	Instance *Instance

	// Store is nil if PD has no record at the address of the instance, or if it has
	// several and the right one is unknown.
	Store *cluster.Store

	// Candidates are the other records at the address that may belong to the instance. If there are any,
	// it is unknown which store owns the data on the host.
	Candidates []cluster.Store

	// Former are the records of earlier stores at the address. Each is Tombstone, or marked as destroyed.
	Former []cluster.Store
}

// Missing reports whether PD has no record of the instance: it has never started, or its
// record was removed by other means.
func (n *Node) Missing() bool { return n.Store == nil && len(n.Candidates) == 0 }

// Ambiguous reports whether several records in PD can belong to the instance.
func (n *Node) Ambiguous() bool { return n.Store == nil && len(n.Candidates) > 0 }

// Address is the store's address in PD.
func (n *Node) Address() string {
	if n.Store != nil {
		return n.Store.Address
	}

	return n.Instance.StoreAddress
}

// Name returns the tiup ID of the node. For a store that is not in the topology, it returns the address in
// PD, or the store ID if there is no address.
func (n *Node) Name() string {
	if n.Instance != nil {
		return n.Instance.ID
	}

	return cmp.Or(n.Store.Address, n.Store.ID.String())
}

// Match is the result of [MatchStores].
type Match struct {
	// Nodes has one element per TiKV and TiFlash instance, in the topology's order.
	Nodes []Node

	// PDOnly are the stores whose addresses are not in the topology, sorted by ID.
	PDOnly []Node

	// Replaced are the former stores of Nodes that are not Tombstone yet, such as the old store of a rebuild. They
	// have no Instance, because the host belongs to their [Successor].
	Replaced []Node

	// IncludeTombstones makes Select include the Tombstone stores of a host that also has other stores.
	IncludeTombstones bool

	topology *Topology
}

// All returns Nodes followed by PDOnly: everything that can run on a host.
func (m *Match) All() []Node { return slices.Concat(m.Nodes, m.PDOnly) }

// Stores returns a node for each store of PD, as its ID selects it. It omits only the Tombstone stores that are
// former stores of a node.
func (m *Match) Stores() (nodes []Node) {
	for _, n := range slices.Concat(m.Nodes, m.Replaced, m.PDOnly) {
		if n.Store != nil {
			nodes = append(nodes, n)
		}

		for _, s := range n.Candidates {
			nodes = append(nodes, *n.withID(s.ID.String()))
		}
	}

	return nodes
}

// MatchStores matches the stores of a topology with those of PD by address. stores must
// include Offline and Tombstone stores. t can be nil.
func MatchStores(t *Topology, stores []cluster.Store) Match {
	m := Match{topology: cmp.Or(t, new(Topology))}
	stores = slices.SortedFunc(slices.Values(stores), func(a, b cluster.Store) int {
		return cmp.Compare(a.ID, b.ID)
	})

	records := make(map[string][]cluster.Store)
	addresses := make([]string, len(stores))

	for i, s := range stores {
		addresses[i] = normalizeAddress(s.Address)
		records[addresses[i]] = append(records[addresses[i]], s)
	}

	inTopology := make(map[string]bool)

	for _, in := range m.topology.Stores() {
		address := normalizeAddress(cmp.Or(in.KnownAs, in.StoreAddress))
		inTopology[address] = true
		n := newNode(in, records[address])
		m.Nodes = append(m.Nodes, n)

		for _, s := range n.Former {
			if !s.Gone() {
				m.Replaced = append(m.Replaced, Node{Store: &s})
			}
		}
	}

	for i := range stores {
		if !inTopology[addresses[i]] {
			m.PDOnly = append(m.PDOnly, Node{Store: &stores[i]})
		}
	}

	return m
}

// newNode selects the newest of the records that PD has at the address of an instance. After a tie, the
// node is ambiguous.
func newNode(in *Instance, records []cluster.Store) Node {
	n := Node{Instance: in}

	for _, s := range records {
		if compareRecency(s, slices.MaxFunc(records, compareRecency)) < 0 {
			n.Former = append(n.Former, s)
		} else {
			n.Candidates = append(n.Candidates, s)
		}
	}

	if len(n.Candidates) == 1 {
		n.Store, n.Candidates = &n.Candidates[0], nil
	}

	return n
}

// compareRecency compares two records with the same address. Like tiup, it prefers a store that is not
// removed. Between removed stores the last heartbeat decides, because a higher ID is not always newer
// (tikv/pd#3303).
func compareRecency(a, b cluster.Store) int {
	switch {
	case hasReleasedAddress(&a) && hasReleasedAddress(&b):
		return a.LastHeartbeat.Compare(b.LastHeartbeat)
	case hasReleasedAddress(&a):
		return -1
	case hasReleasedAddress(&b):
		return 1
	}

	return 0
}

// hasReleasedAddress reports whether PD lets another store register with the address of s.
func hasReleasedAddress(s *cluster.Store) bool { return s.Gone() || s.PhysicallyDestroyed }

// Successor returns the newest store that has taken over the address of old, or nil. A process at that
// address belongs to the successor; the data of old is elsewhere or deleted.
func Successor(stores []cluster.Store, old *cluster.Store) (successor *cluster.Store) {
	address := normalizeAddress(old.Address)

	for i, s := range stores {
		if s.ID == old.ID || normalizeAddress(s.Address) != address {
			continue
		}

		latest := cmp.Or(successor, old)
		if c := compareRecency(s, *latest); c > 0 || c == 0 && s.Gone() && s.ID > latest.ID {
			successor = &stores[i]
		}
	}

	return successor
}

// ErrNode is returned, wrapped, for a name that does not identify one store.
var ErrNode = errors.New("find node")

// ErrNoSuchNode is returned together with [ErrNode] for a name that matches nothing.
var ErrNoSuchNode = errors.New("no such node ID, store address or store ID")

func unknownNodeError(name, advice string) error {
	return &FixableError{Err: fmt.Errorf("%w %q: %w", ErrNode, name, ErrNoSuchNode), Advice: advice}
}

func nodeError(name, why, advice string) error {
	return &FixableError{Err: fmt.Errorf("%w %q: %s", ErrNode, name, why), Advice: advice}
}

// uniqueInstance returns the instance with an ID. It is an error if another instance has the same ID or
// store address, because a command for one would also affect the other.
func (t *Topology) uniqueInstance(id string) (*Instance, error) {
	in := t.Instance(id)
	if in == nil {
		return nil, unknownNodeError(id, "")
	}

	for _, other := range t.Instances {
		sameStore := in.Role.IsStore() && SameAddress(other.StoreAddress, in.StoreAddress)

		if other.at != in.at && (sameStore || SameAddress(other.ID, id)) {
			why := fmt.Sprintf("%s has this address on line %d and on line %d", t.File, in.Line, other.Line)
			return nil, nodeError(in.ID, why, "correct the file")
		}
	}

	return in, nil
}

// Select resolves node names, as in the flag -N. A name is a tiup ID, any other address of a store, a
// store ID, or a host, which selects all its stores. An element of specs can be a comma-separated list.
// Select returns each node once, in the order of the names, or the joined errors of all names.
//
// A store ID also selects one candidate of an ambiguous node. The node keeps the other Candidates, so that
// the caller can warn before it changes the host. The ID of a former store selects only its PD record,
// without Instance, because the host belongs to a newer store.
func (m *Match) Select(specs []string) (selected []Node, failed error) {
	for name := range strings.SplitSeq(strings.Join(specs, ","), ",") {
		name = strings.TrimSpace(name)
		if name == "" {
			continue
		}

		nodes, err := m.resolveName(name)
		failed = errors.Join(failed, err)

		for _, n := range nodes {
			if n.Instance != nil {
				_, err := m.topology.uniqueInstance(n.Instance.ID)
				failed = errors.Join(failed, err)
			}

			if !slices.ContainsFunc(selected, n.isSame) {
				selected = append(selected, n)
			}
		}
	}

	if failed != nil {
		return nil, failed
	}

	return selected, nil
}

func (n *Node) isSame(other Node) bool {
	return n.Instance == other.Instance &&
		(n.Store == other.Store || n.Store != nil && other.Store != nil && n.Store.ID == other.Store.ID)
}

// resolveName returns the nodes that one name selects.
func (m *Match) resolveName(name string) ([]Node, error) {
	if in := m.topology.Instance(name); in != nil && !in.Role.IsStore() {
		return nil, &FixableError{
			Err:     fmt.Errorf("%w %q: it is a %s, not a TiKV or TiFlash store", ErrNode, in.ID, in.Role),
			Advice:  "use: ",
			Command: fmt.Sprintf("tiup cluster scale-in %s -N %s", shellword.Quote(cmp.Or(m.topology.ClusterName, "<cluster-name>")), shellword.Quote(in.ID)),
		}
	}

	var onHost, called, listening []Node

	for _, n := range m.All() {
		if chosen := n.withID(name); chosen != nil {
			return []Node{*chosen}, nil
		}

		switch hosts, addresses := n.names(); {
		case hasAddress(hosts, name):
			onHost = append(onHost, n)
		case SameAddress(n.Name(), name), SameAddress(n.Address(), name):
			called = append(called, n)
		case hasAddress(addresses, name):
			listening = append(listening, n)
		}
	}

	// The Tombstone stores of a host count only if it has no others.
	if slices.ContainsFunc(onHost, func(n Node) bool { return !n.isTombstone() }) {
		onHost = slices.DeleteFunc(onHost, func(n Node) bool {
			return n.isTombstone() && (!m.IncludeTombstones || n.Instance == nil)
		})
	}

	switch {
	case onHost != nil:
		return onHost, nil
	case called != nil:
		return disambiguate(name, called)
	case listening != nil:
		return disambiguate(name, listening)
	}

	var advice string

	if host, _, err := net.SplitHostPort(name); err == nil { // a wrong port is the most common typo
		if nodes, _ := m.resolveName(host); len(nodes) == 1 && host != "" {
			advice = "did you mean " + nodes[0].Name() + "?"
		}
	}

	return nil, unknownNodeError(name, advice)
}

func (n *Node) isTombstone() bool { return n.Store != nil && n.Store.Gone() }

// withID returns the node with the store of the given ID selected, or nil if it has no such record.
func (n *Node) withID(id string) *Node {
	hasID := func(s cluster.Store) bool { return s.ID.String() == id }

	if n.Store != nil && hasID(*n.Store) {
		return n
	}

	if i := slices.IndexFunc(n.Candidates, hasID); i >= 0 {
		others := lists.Without(n.Candidates, hasID)

		return &Node{Instance: n.Instance, Store: &n.Candidates[i], Candidates: others, Former: n.Former}
	}

	if i := slices.IndexFunc(n.Former, hasID); i >= 0 {
		return &Node{Store: &n.Former[i]}
	}

	return nil
}

// names returns the names of the node's host, and all addresses on which the node listens. Alerts and
// Grafana identify a store by its metrics port.
func (n *Node) names() (hosts, addresses []string) {
	if s := n.Store; s != nil {
		hosts = []string{cluster.HostOf(s.Address)}
		addresses = []string{s.StatusAddress, s.PeerAddress}
	}

	if in := n.Instance; in != nil {
		hosts, addresses = []string{in.Host, in.ManageHost}, append(addresses, in.Addresses()...)
	}

	return hosts, addresses
}

func hasAddress(list []string, address string) bool {
	return slices.ContainsFunc(list, func(other string) bool { return SameAddress(other, address) })
}

// disambiguate returns the one node that an address selects, or an error that lists the candidates. Among
// several stores that are not in the topology, it selects the one that is not removed.
func disambiguate(address string, found []Node) ([]Node, error) {
	if len(found) == 1 && !found[0].Ambiguous() {
		return found, nil
	}

	var present []Node
	var list []string

	for _, n := range found {
		if n.Instance != nil || !hasReleasedAddress(n.Store) {
			present = append(present, n)
		}

		stores := n.Candidates
		if n.Store != nil {
			stores = []cluster.Store{*n.Store}
		}

		for _, s := range stores {
			heartbeat := "no heartbeat"
			if !s.LastHeartbeat.IsZero() {
				heartbeat = "last heartbeat " + s.LastHeartbeat.UTC().Format(time.RFC3339)
			}

			list = append(list, fmt.Sprintf("store %s (%s, %s, %s)", s.ID, s.Address, s.State, heartbeat))
		}
	}

	if len(present) == 1 && present[0].Instance == nil {
		return present, nil
	}

	return nil, nodeError(address, "it may be "+strings.Join(list, " or "),
		"specify the store ID instead of the address")
}
