package topology

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// Node is a store as tiup and PD see it: the instance in the topology and the record in
// PD. One of them can be missing.
type Node struct {
	// Instance is nil for a store that only PD knows.
	Instance *Instance
	// Store is nil if PD has no record at the address of the instance, or if it has
	// several and the right one is unknown (see Candidates).
	Store *cluster.Store
	// Candidates are the other records at the address that can belong to the instance. If
	// there are any, it is unknown whose data is on the host.
	Candidates []cluster.Store
	// Former are the Tombstone records of earlier stores at the address.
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

// Name returns the tiup id of the node. For a store that only PD knows it is the address
// in PD, or the store id if that address is invalid.
func (n *Node) Name() string {
	if n.Instance != nil {
		return n.Instance.ID
	}

	return cmp.Or(n.Store.Address, n.Store.ID.String())
}

// Match has the stores of the topology, matched with those of PD.
type Match struct {
	// Nodes has one element per TiKV and TiFlash instance, in the topology's order.
	Nodes []Node
	// PDOnly are the stores whose addresses are not in the topology, by id.
	PDOnly []Node

	// TombstonesToo makes Select take the Tombstone stores of a host also where it has others.
	TombstonesToo bool

	topology *Topology // can be nil
}

// All returns the topology's nodes and then PD's own, as one list.
func (m *Match) All() []Node { return slices.Concat(m.Nodes, m.PDOnly) }

// MatchStores matches the stores of a topology with those of PD by address. stores must
// include Offline and Tombstone stores. t can be nil.
func MatchStores(t *Topology, stores []cluster.Store) Match {
	m := Match{topology: t}
	byAddress := make(map[string][]cluster.Store)
	for _, s := range stores {
		key := normalAddress(s.Address)
		byAddress[key] = append(byAddress[key], s)
	}

	if t != nil {
		for _, in := range t.Stores() {
			n := Node{Instance: in}
			n.join(byAddress[in.addressInPD()])
			m.Nodes = append(m.Nodes, n)
		}

		for _, in := range t.Stores() {
			delete(byAddress, in.addressInPD())
		}
	}

	for _, s := range slices.Concat(slices.Collect(maps.Values(byAddress))...) {
		m.PDOnly = append(m.PDOnly, Node{Store: &s})
	}

	slices.SortFunc(m.PDOnly, func(a, b Node) int { return byID(*a.Store, *b.Store) })

	return m
}

func (in *Instance) addressInPD() string {
	return normalAddress(cmp.Or(in.KnownAs, in.StoreAddress))
}

func byID(a, b cluster.Store) int { return cmp.Compare(a.ID, b.ID) }

// join chooses between the records that PD has at the address of an instance. It prefers
// the one that is not Tombstone, as tiup does; if there are two, it chooses none. Between
// Tombstone records the last heartbeat decides, because a higher id is not always newer
// (tikv/pd#3303).
func (n *Node) join(records []cluster.Store) {
	slices.SortFunc(records, func(a, b cluster.Store) int { return cmp.Or(preferred(&b, &a), byID(a, b)) })

	best := 0
	for best < len(records) && preferred(&records[best], &records[0]) == 0 {
		best++
	}

	if n.Former = slices.SortedFunc(slices.Values(records[best:]), byID); best == 1 {
		n.Store = &records[0]
	} else {
		n.Candidates = records[:best:best]
	}
}

// Successor is the store that came to the address of one that is gone, nil if none did. What
// answers at that address is the successor, and the disk of the old store is elsewhere or empty.
func Successor(stores []cluster.Store, old *cluster.Store) *cluster.Store {
	latest := old
	for i := range stores {
		s := &stores[i]
		if s.ID == old.ID || !SameAddress(s.Address, old.Address) {
			continue
		}

		if c := preferred(s, latest); c > 0 || c == 0 && s.Gone() && s.ID > latest.ID {
			latest = s
		}
	}

	if latest == old {
		return nil
	}

	return latest
}

// preferred compares two records of one address. It returns 1 if a is the better one.
func preferred(a, b *cluster.Store) int {
	// Another store can have the address of one that was deleted by force.
	dead, otherDead := a.State == cluster.Tombstone || a.PhysicallyDestroyed, b.State == cluster.Tombstone ||
		b.PhysicallyDestroyed

	switch {
	case dead && otherDead:
		return a.LastHeartbeat.Compare(b.LastHeartbeat)
	case dead:
		return -1
	case otherDead:
		return 1
	}

	return 0
}

// NodeError is returned for a name that does not identify one store.
type NodeError struct {
	Name, Reason string
	Advice       string // may be ""
}

func (e *NodeError) Error() string { return fmt.Sprintf("find node %q: %s", e.Name, e.Reason) }

// Hint says how to name the node, or what else to do.
func (e *NodeError) Hint() string { return e.Advice }

func unknownNode(name string, nearest []string) *NodeError {
	e := &NodeError{Name: name, Reason: "no such tiup id, store address or store id"}
	if len(nearest) > 0 {
		e.Advice = "did you mean " + strings.Join(nearest, " or ") + "?"
	}

	return e
}

// only returns the instance with an id, or an error if there are several.
func (t *Topology) only(id string) (*Instance, error) {
	in := t.Instance(id)
	if in == nil {
		var ids []string
		for i := range t.Instances {
			ids = append(ids, t.Instances[i].ID)
		}

		return nil, unknownNode(id, Nearest(id, ids, 3))
	}

	return in, t.onlyOne(in)
}

// onlyOne returns an error if another instance has the same id or store address: a command
// for one would also act on the other.
func (t *Topology) onlyOne(in *Instance) error {
	for i := range t.Instances {
		other := &t.Instances[i]
		if other != in &&
			(SameAddress(other.ID, in.ID) ||
				in.StoreAddress != "" && SameAddress(other.StoreAddress, in.StoreAddress)) {
			return &NodeError{
				in.ID,
				fmt.Sprintf("%s has this address on line %d and on line %d", t.File, in.Line, other.Line),
				"correct the file",
			}
		}
	}

	return nil
}

// Select resolves the values of -N: a tiup id, any other address of a store, a store id, or a
// host, which stands for all its stores; or several with commas between them. It returns each
// node once, in the order of the arguments.
//
// A store id also chooses between the candidates of an ambiguous node. The node then still
// has the other Candidates, as a warning before changes on the host. The id of a former
// store selects its PD record alone, without Instance, because the host belongs to a newer
// store.
//
// The errors of all arguments are joined, each a *NodeError.
func (m *Match) Select(specs []string) ([]Node, error) {
	var selected []Node
	var errs []error

	for name := range strings.SplitSeq(strings.Join(specs, ","), ",") {
		nodes, err := m.named(strings.TrimSpace(name))
		errs = append(errs, err)

		for _, n := range nodes {
			if n.Instance != nil {
				errs = append(errs, m.topology.onlyOne(n.Instance))
			}

			if !slices.ContainsFunc(selected, n.same) {
				selected = append(selected, n)
			}
		}
	}

	if err := errors.Join(errs...); err != nil {
		return nil, err
	}

	return selected, nil
}

func (n *Node) same(other Node) bool {
	if n.Store == nil || other.Store == nil {
		return n.Instance == other.Instance && n.Store == other.Store
	}

	return n.Instance == other.Instance && n.Store.ID == other.Store.ID
}

// named returns the nodes that one name stands for.
func (m *Match) named(name string) ([]Node, error) {
	if name == "" {
		return nil, nil
	}

	if nodes := m.onHost(name); len(nodes) > 0 {
		return nodes, nil
	}

	n, err := m.find(name)
	if err != nil {
		return nil, err
	}

	return []Node{n}, nil
}

// onHost returns the stores of a host that is named without a port. Tombstone stores count if
// it has no others, or with TombstonesToo if the topology has them.
func (m *Match) onHost(name string) []Node {
	var present, gone []Node
	for _, n := range m.All() {
		host, _, _ := net.SplitHostPort(n.Address())
		hosts := []string{host}
		if in := n.Instance; in != nil {
			hosts = []string{in.Host, in.ManageHost}
		}

		switch {
		case !slices.ContainsFunc(hosts, func(h string) bool { return h != "" && normalHost(h) == normalHost(name) }):
		case n.Store != nil && n.Store.State == cluster.Tombstone && !(m.TombstonesToo && n.Instance != nil):
			gone = append(gone, n)
		default:
			present = append(present, n)
		}
	}

	if slices.ContainsFunc(present, func(n Node) bool { return n.Store == nil || n.Store.State != cluster.Tombstone }) {
		return present
	}

	return slices.Concat(present, gone)
}

func (m *Match) find(name string) (Node, error) {
	if id, err := strconv.ParseUint(name, 10, 64); err == nil {
		return m.findID(cluster.StoreID(id), name)
	}

	return m.findAddress(name)
}

func (m *Match) findID(id cluster.StoreID, name string) (Node, error) {
	hasID := func(s cluster.Store) bool { return s.ID == id }
	for _, n := range m.All() {
		if n.Store != nil && n.Store.ID == id {
			return n, nil
		}

		if i := slices.IndexFunc(n.Candidates, hasID); i >= 0 {
			s := n.Candidates[i]
			n.Store, n.Candidates = &s, slices.Delete(slices.Clone(n.Candidates), i, i+1)
			return n, nil
		}

		if i := slices.IndexFunc(n.Former, hasID); i >= 0 {
			return Node{Store: &n.Former[i]}, nil
		}
	}

	return Node{}, unknownNode(name, nil)
}

func (m *Match) findAddress(name string) (Node, error) {
	if m.topology != nil {
		if in := m.topology.Instance(name); in != nil && !in.Role.IsStore() {
			return Node{}, m.notAStore(in)
		}
	}

	found := slices.DeleteFunc(m.All(), func(n Node) bool { return !n.isCalled(name) })
	if len(found) == 0 {
		found = slices.DeleteFunc(m.All(), func(n Node) bool { return !n.listensOn(name) })
	}

	if len(found) > 1 && !slices.ContainsFunc(found, func(n Node) bool { return n.Instance != nil }) {
		// PD has several records at an address that the topology does not have: take the
		// one that is not Tombstone.
		var n Node
		var records []cluster.Store
		for i := range found {
			records = append(records, *found[i].Store)
		}

		if n.join(records); n.Store != nil && n.Store.State != cluster.Tombstone {
			return Node{Store: n.Store}, nil
		}
	}

	switch {
	case len(found) == 1 && !found[0].Ambiguous():
		return found[0], nil
	case len(found) > 0:
		return Node{}, ambiguousNode(name, found)
	}

	return Node{}, unknownNode(name, m.nearby(name))
}

// isCalled reports whether an address is the tiup id of the node, or its address in PD.
func (n *Node) isCalled(address string) bool {
	return SameAddress(n.Name(), address) || SameAddress(n.Address(), address)
}

// listensOn reports whether an address is any port of the node. Alerts and Grafana name a store by
// the port of its metrics.
func (n *Node) listensOn(address string) bool {
	var addresses []string
	if s := n.Store; s != nil {
		addresses = append(addresses, s.StatusAddress, s.PeerAddress)
	}

	if in := n.Instance; in != nil {
		addresses = append(addresses, in.Addresses()...)
	}

	return slices.ContainsFunc(addresses, func(a string) bool { return SameAddress(a, address) })
}

func ambiguousNode(name string, found []Node) *NodeError {
	var list []string
	for _, n := range found {
		stores := n.Candidates
		if n.Store != nil {
			stores = append([]cluster.Store{*n.Store}, stores...)
		}

		for _, s := range stores {
			heartbeat := "no heartbeat"
			if !s.LastHeartbeat.IsZero() {
				heartbeat = "last heartbeat " + s.LastHeartbeat.UTC().Format(time.RFC3339)
			}

			list = append(list, fmt.Sprintf("store %s (%s, %s, %s)", s.ID, s.Address, s.State, heartbeat))
		}
	}

	return &NodeError{name, "it may be " + strings.Join(list, " or "), "give the store id instead of the address"}
}

// notAStore is the error for an instance that is neither TiKV nor TiFlash.
func (m *Match) notAStore(in *Instance) *NodeError {
	hint := fmt.Sprintf("use: tiup cluster scale-in %s -N %s",
		cluster.ShellWord(cmp.Or(m.topology.ClusterName, "<cluster-name>")), cluster.ShellWord(in.ID))

	if in.Role == RolePD {
		hint += fmt.Sprintf(" (or, without tiup: pd-ctl member delete name %s)", cluster.ShellWord(in.Name))
	}

	return &NodeError{in.ID, fmt.Sprintf("it is a %s, not a TiKV or TiFlash store", in.Role), hint}
}

// nearby suggests names in place of an unknown one: all stores on its host, or else
// similar names.
func (m *Match) nearby(name string) []string {
	const most = 3
	var all, onHost []string

	hostOf := func(address string) string {
		if host, _, err := net.SplitHostPort(address); err == nil {
			address = host
		}

		return normalHost(address)
	}

	for _, n := range m.All() {
		if all = append(all, n.Name()); !SameAddress(n.Name(), n.Address()) {
			all = append(all, n.Address())
		}

		if hostOf(n.Name()) == hostOf(name) && len(onHost) < most {
			onHost = append(onHost, n.Name())
		}
	}

	if len(onHost) > 0 {
		return onHost
	}

	return Nearest(name, all, most)
}
