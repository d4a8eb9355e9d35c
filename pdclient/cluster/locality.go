package cluster

import (
	"cmp"
	"net"
	"slices"
	"strings"
)

// Level is one level of failure domains, such as hosts or zones.
type Level struct {
	// Of is "host", or a location label, such as "zone".
	Of string
	// With lists for each store the domains whose failure takes it down, its own first. A store without an
	// entry could be in any domain.
	With map[StoreID][]string
}

// Levels returns the host level, followed by one level per location label, widest first. Hosts are
// physical machines. Labels can be wrong, so two stores on one machine each also belong to the zone of the
// other.
func (s *Snapshot) Levels() []Level {
	labels, machines := s.LocationLabels(), s.machines()

	hosts := Level{"host", make(map[StoreID][]string)}
	for i := range s.Stores {
		store := &s.Stores[i]
		hosts.With[store.ID] = store.machineNames()

		// In Kubernetes, only the label identifies the machine.
		if place := store.Location(labels[:slices.Index(labels, "host")+1]); place != "" {
			hosts.With[store.ID] = append(hosts.With[store.ID], "label "+place)
		}
	}

	levels := []Level{hosts}
	for depth, label := range labels {
		if label != "host" {
			levels = append(levels, s.labelLevel(labels[:depth+1], machines))
		}
	}

	return levels
}

// labelLevel is the level of the last of the labels.
func (s *Snapshot) labelLevel(labels []string, machines []Machine) Level {
	l := Level{labels[len(labels)-1], make(map[StoreID][]string)}

	for i := range s.Stores {
		store := &s.Stores[i]

		together := []*Store{store}
		for _, m := range machines {
			if slices.Contains(m.Stores, store) {
				together = append(together, m.Stores...)
			}
		}

		for _, other := range together {
			if place := other.Location(labels); place != "" && !slices.Contains(l.With[store.ID], place) {
				l.With[store.ID] = append(l.With[store.ID], place)
			}
		}
	}

	return l
}

// Machine is a host with several TiKV stores.
type Machine struct {
	Host   string
	Stores []*Store
}

func (s *Store) isUpTiKV() bool { return s.State == Up && s.Engine() == TiKV }

// machines are the hosts on which several TiKV stores are Up, each with its stores by id.
func (s *Snapshot) machines() (shared []Machine) {
	up := FilterStores(s.Stores, (*Store).isUpTiKV)
	slices.SortFunc(up, func(a, b *Store) int { return cmp.Compare(a.ID, b.ID) })

	on := make(map[string][]*Store)
	for _, store := range up {
		for _, name := range store.machineNames() {
			on[name] = append(on[name], store)
		}
	}

	for _, store := range up {
		for _, name := range store.machineNames() {
			same := func(m Machine) bool { return slices.Equal(m.Stores, on[name]) }
			if len(on[name]) > 1 && !slices.ContainsFunc(shared, same) {
				shared = append(shared, Machine{name, on[name]})
			}
		}
	}

	return shared
}

// Misplaced returns the machines whose stores have different or missing location labels. PD treats such a
// machine as several and may put two replicas of a Region on it. A machine that runs all stores is
// omitted, because labels make no difference there.
func (s *Snapshot) Misplaced() []Machine {
	labels, up := s.LocationLabels(), FilterStores(s.Stores, (*Store).isUpTiKV)

	return slices.DeleteFunc(s.machines(), func(m Machine) bool {
		place := m.Stores[0].Location(labels)
		elsewhere := func(s *Store) bool { return place == "" || s.Location(labels) != place }

		return !slices.ContainsFunc(m.Stores, elsewhere) || len(m.Stores) == len(up)
	})
}

// MachineOfAll returns the machine on which all these stores run; "" if there are several, or no stores.
func MachineOfAll(stores []*Store) string {
	if len(stores) == 0 {
		return ""
	}

	for _, name := range stores[0].machineNames() {
		elsewhere := func(s *Store) bool { return !slices.Contains(s.machineNames(), name) }

		if !slices.ContainsFunc(stores, elsewhere) {
			return name
		}
	}

	return ""
}

// machineNames are the names of the machine that the store runs on: those in the topology, and
// the host in its address.
func (s *Store) machineNames() []string {
	names := slices.Clone(s.Hosts)
	host, _, err := net.SplitHostPort(s.Address)
	host = strings.ToLower(host)
	if err == nil && !slices.Contains(names, host) {
		names = append(names, host)
	}

	return names
}

// Location returns the store's values for labels, joined by "/", or "" if one is missing.
func (s *Store) Location(labels []string) string {
	var parts []string
	for _, key := range labels {
		if s.Label(key) == "" {
			return ""
		}

		parts = append(parts, s.Label(key))
	}

	return strings.Join(parts, "/")
}
