package cluster

import (
	"cmp"
	"net"
	"slices"
	"strings"
)

// Level tells which stores fail together: with one host, or with one zone.
type Level struct {
	// Of is "host", or a location label, such as "zone".
	Of string
	// With are the hosts or zones that take a store with them, its own first. A store that is
	// missing here could be anywhere.
	With map[StoreID][]string
}

// Levels are the hosts, and the places by location labels, the widest first. A host is a real
// machine. Labels can be wrong: of two stores on one machine, each goes with the zone of the
// other.
func (s *Snapshot) Levels() []Level {
	labels, machines := s.LocationLabels(), s.Machines()
	levels := []Level{s.hostLevel(labels)}

	for depth, label := range labels {
		if label != "host" {
			levels = append(levels, s.labelLevel(labels[:depth+1], machines))
		}
	}

	return levels
}

func (s *Snapshot) hostLevel(labels []string) Level {
	hosts := Level{"host", make(map[StoreID][]string)}
	toHost := labels[:slices.Index(labels, "host")+1]

	for i := range s.Stores {
		store := &s.Stores[i]
		hosts.With[store.ID] = store.machineNames()

		// In Kubernetes, only the label tells which machine it is.
		if place := store.Location(toHost); place != "" {
			hosts.With[store.ID] = append(hosts.With[store.ID], "label "+place)
		}
	}

	return hosts
}

// labelLevel is the level of the last of the labels.
func (s *Snapshot) labelLevel(labels []string, machines []Machine) Level {
	l := Level{labels[len(labels)-1], make(map[StoreID][]string)}
	add := func(id StoreID, at *Store) {
		if place := at.Location(labels); place != "" && !slices.Contains(l.With[id], place) {
			l.With[id] = append(l.With[id], place)
		}
	}

	for i := range s.Stores {
		add(s.Stores[i].ID, &s.Stores[i])
	}

	for _, m := range machines {
		for _, store := range m.Stores {
			for _, other := range m.Stores {
				add(store.ID, other)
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

// Machines are the hosts on which several TiKV stores are Up, each with its stores by id.
func (s *Snapshot) Machines() []Machine {
	up := StoresThat(s.Stores, func(s *Store) bool { return s.State == Up && s.Engine() == TiKV })
	slices.SortFunc(up, func(a, b *Store) int { return cmp.Compare(a.ID, b.ID) })

	var machines []Machine
	for _, store := range up {
		for _, name := range store.machineNames() {
			at := slices.IndexFunc(machines, func(m Machine) bool { return m.Host == name })
			if at < 0 {
				at = len(machines)
				machines = append(machines, Machine{Host: name})
			}

			machines[at].Stores = append(machines[at].Stores, store)
		}
	}

	var shared []Machine
	for _, m := range machines {
		known := slices.ContainsFunc(shared, func(o Machine) bool { return slices.Equal(o.Stores, m.Stores) })
		if len(m.Stores) > 1 && !known {
			shared = append(shared, m)
		}
	}

	return shared
}

// Misplaced are the machines that PD takes for several, because the location labels of their
// stores differ or are missing: it can put two replicas of a Region there. Where all stores run
// on one machine, labels make no difference.
func (s *Snapshot) Misplaced() []Machine {
	labels := s.LocationLabels()
	up := StoresThat(s.Stores, func(s *Store) bool { return s.State == Up && s.Engine() == TiKV })

	return slices.DeleteFunc(s.Machines(), func(m Machine) bool {
		place := m.Stores[0].Location(labels)
		same := place != "" && !slices.ContainsFunc(m.Stores, func(s *Store) bool {
			return s.Location(labels) != place
		})

		return same || len(m.Stores) == len(up)
	})
}

// machineNames are the names of the machine that the store runs on: those in the topology, and
// the host in its address.
func (s *Store) machineNames() []string {
	names := slices.Clone(s.Hosts)
	host, _, err := net.SplitHostPort(s.Address)
	if host = strings.ToLower(host); err == nil && !slices.Contains(names, host) {
		names = append(names, host)
	}

	return names
}

// Location is where the labels say that the store is, "" where one of them is missing.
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
