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
func (s *Survey) addMisdirected(r *cluster.Region, f Decision) {
	p, unsuited := f.Place, s.m.unsuitedFor(f.placedBy)
	if !p.passing.intersects(unsuited) {
		return
	}

	targets, isFallback := p.best, !p.best.intersects(unsuited)
	if isFallback {
		targets = p.passing
	}

	at := slices.IndexFunc(s.misdirected, func(g misdirectedGroup) bool {
		return g.isFallback == isFallback && g.rule.ID == f.placedBy.ID && g.rule.GroupID == f.placedBy.GroupID
	})
	if at < 0 {
		at = len(s.misdirected)
		s.misdirected = append(s.misdirected, misdirectedGroup{rule: f.placedBy, isFallback: isFallback})
	}

	g := &s.misdirected[at]
	g.targets = g.targets.union(targets.without(targets.without(unsuited)))
	g.regions.Add(r.ID)
}

// forecastMisdirected sets o.Misdirected. It needs the result of forecastSpace.
func (s *Survey) forecastMisdirected(o *Forecast) {
	for _, g := range s.misdirected {
		if !g.isFallback || o.mayOverflow {
			o.Misdirected = append(o.Misdirected, MisdirectedRegions{g.rule.Name(), s.m.ids(g.targets), g.regions})
		}
	}
}
