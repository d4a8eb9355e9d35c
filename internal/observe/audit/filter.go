package audit

import (
	"slices"

	"ebb/internal/observe/jobview"
	"ebb/internal/observe/sampling"
	"ebb/internal/state"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Filter keeps only the entries of the named stores. A name is a store ID, an address, a node ID or a host. nodes are
// the current nodes of the cluster. The history does not record secondary ports, such as the status port that
// alerts show, so a name that matches no store is retried without its port.
func (h *History) Filter(names []string, nodes []topology.Node) {
	byName := h.indexStores(nodes)

	var selected []state.StoreRef

	for _, name := range names {
		if byName[name] == nil {
			name = cluster.HostOf(name)
		}

		selected = append(selected, byName[name]...)
	}

	isSelected := func(id cluster.StoreID, address string) bool {
		return slices.ContainsFunc(selected, func(s state.StoreRef) bool {
			return s.ID == id && (id != 0 || s.Address == address) // ID 0 is a node that never registered as a store
		})
	}

	h.Stores = slices.DeleteFunc(h.Stores, func(s *StoreHistory) bool { return !isSelected(s.ID, s.Address) })
	h.UndoRecords = slices.DeleteFunc(h.UndoRecords, func(s state.UndoRecord) bool { return !isSelected(s.StoreID, s.Address) })
	h.Hosts = slices.DeleteFunc(h.Hosts, func(s state.RemovedHost) bool { return !isSelected(s.ID, s.Address) })
	h.ScaleIns = lists.Where(h.ScaleIns, func(s *sampling.ScaleIn) bool { return isSelected(s.StoreID, s.Address) })

	h.Operations = slices.DeleteFunc(h.Operations, func(o state.Operation) bool {
		return !slices.ContainsFunc(o.Stores, func(s state.StoreRef) bool { return isSelected(s.ID, s.Address) })
	})

	h.Jobs = slices.DeleteFunc(h.Jobs, func(j jobview.JobView) bool {
		return !slices.ContainsFunc(j.Stores, func(s jobview.StoreView) bool { return isSelected(s.ID, s.Address) })
	})
}

// indexStores maps each name of a current or former store to the stores that have had it.
func (h *History) indexStores(nodes []topology.Node) map[string][]state.StoreRef {
	byName := make(map[string][]state.StoreRef)
	add := func(id cluster.StoreID, address, node string) {
		for _, name := range []string{id.String(), address, node, cluster.HostOf(address)} {
			if name != "" {
				byName[name] = lists.AppendNew(byName[name], state.StoreRef{ID: id, Address: address})
			}
		}
	}

	for _, n := range nodes {
		if n.Store != nil {
			add(n.Store.ID, n.Store.Address, n.Name())
		}
	}

	for _, o := range h.Operations {
		for _, s := range o.Stores {
			add(s.ID, s.Address, "")
		}
	}

	for _, j := range h.Jobs {
		for _, s := range j.Stores {
			add(s.ID, s.Address, s.Node)
		}
	}

	for _, s := range h.Stores {
		add(s.ID, s.Address, "")
	}

	for _, s := range h.Hosts {
		add(s.ID, s.Address, s.Node)
	}

	for _, s := range h.ScaleIns {
		add(s.StoreID, s.Address, s.Node)
	}

	return byName
}
