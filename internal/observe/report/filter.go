package report

import (
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Filter returns the scale-ins of the named stores, or all if names is nil. Samples do not record
// secondary ports, such as the status port that alerts show. So if no name matches, the names are retried
// without their ports.
func Filter(all []*ScaleIn, names []string) []*ScaleIn {
	found := lists.Where(all, func(s *ScaleIn) bool {
		own := []string{s.StoreID.String(), s.Address, s.Node, cluster.HostOf(s.Address)}

		return names == nil || slices.ContainsFunc(names, func(name string) bool {
			return name != "" && slices.Contains(own, name)
		})
	})

	if hosts := lists.Map(names, cluster.HostOf); found == nil && !slices.Equal(hosts, names) {
		return Filter(all, hosts)
	}

	return found
}
