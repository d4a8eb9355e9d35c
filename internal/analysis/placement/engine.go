package placement

import (
	"slices"

	"ebb/pdclient/cluster"
)

// MisdirectedRegions is a group of Regions that PD can move to stores whose engine cannot hold them; see
// [cluster.Rule.Suits].
type MisdirectedRegions struct {
	// Rule is the name of the placement rule that accepts the stores.
	Rule    string              `json:"rule"`
	Targets []cluster.StoreID   `json:"targets"`
	Regions cluster.RegionCount `json:"regions"`
}

// misdirectedGroup collects the Regions of one rule for which unsuited stores pass PD's filters.
type misdirectedGroup struct {
	rule *cluster.Rule
	// isFallback is set if PD selects the stores only when the better isolated ones are low on space.
	isFallback bool
	targets    storeSet
	regions    cluster.RegionCount
}

// unsuitedFor returns the stores whose engine cannot hold the peers of a rule.
func (m *Model) unsuitedFor(r *cluster.Rule) storeSet {
	if _, ok := m.unsuited[r]; !ok {
		m.unsuited[r] = m.filter(m.otherEngines, func(s *filteredStore) bool { return !r.Suits(s.Store) })
	}

	return m.unsuited[r]
}

// addMisdirected counts the Region if an unsuited store passes the filters for its new peer.
func (s *Survey) addMisdirected(r *cluster.Region, d Decision) {
	p, unsuited := d.Place, s.m.unsuitedFor(d.placedBy)
	if !p.passing.intersects(unsuited) {
		return
	}

	targets, isFallback := p.best, !p.best.intersects(unsuited)
	if isFallback {
		targets = p.passing
	}

	i := slices.IndexFunc(s.misdirected, func(g misdirectedGroup) bool {
		return g.isFallback == isFallback && g.rule.ID == d.placedBy.ID && g.rule.GroupID == d.placedBy.GroupID
	})
	if i < 0 {
		i = len(s.misdirected)
		s.misdirected = append(s.misdirected, misdirectedGroup{rule: d.placedBy, isFallback: isFallback})
	}

	g := &s.misdirected[i]
	g.targets = g.targets.union(targets.intersection(unsuited))
	g.regions.Add(r.ID)
}

// forecastMisdirected sets forecast.Misdirected. It needs the result of forecastSpace.
func (s *Survey) forecastMisdirected(forecast *Forecast) {
	for _, g := range s.misdirected {
		if !g.isFallback || forecast.mayOverflow {
			forecast.Misdirected = append(forecast.Misdirected, MisdirectedRegions{
				Rule:    g.rule.Name(),
				Targets: s.m.ids(g.targets),
				Regions: g.regions,
			})
		}
	}
}
