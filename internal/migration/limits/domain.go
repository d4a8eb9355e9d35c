package limits

import (
	"maps"
	"slices"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Domain is a set of stores between which PD moves Regions.
type Domain struct {
	engine cluster.Engine
	zone   string
}

// Domains assigns stores to domains. The stores of one engine are one domain, unless each zone has exactly one
// voter of every Region: PD then neither migrates nor balances a voter out of its zone.
type Domains struct {
	// label is the location label of the zones, or "" if Regions can move between them.
	label string
}

// NewDomains returns the domains of a cluster in which the queued stores receive no Regions.
func NewDomains(snap *cluster.Snapshot, queued []cluster.StoreID) Domains {
	rules := lists.Without(snap.Rules, func(r cluster.Rule) bool { return r.GroupID == cluster.TiFlashRuleGroup })
	if snap.Replication != nil && !snap.Replication.EnablePlacementRules {
		rules = []cluster.Rule{snap.Replication.DefaultRule()}
	}

	if len(rules) != 1 || len(rules[0].LocationLabels) == 0 || len(rules[0].LabelConstraints) > 0 {
		return Domains{}
	}

	label := rules[0].LocationLabels[0]
	canReceive := make(map[string]bool) // has an entry for every zone

	for _, s := range cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool { return !s.Gone() && s.Engine() == cluster.TiKV }) {
		zone := s.Label(label)
		isAvailable := isTarget(snap, s) && !slices.Contains(queued, s.ID)
		canReceive[zone] = canReceive[zone] || isAvailable
	}

	_, hasUnlabeled := canReceive[""]
	hasZonePerReplica := len(canReceive) == rules[0].Count
	allCanReceive := !slices.Contains(slices.Collect(maps.Values(canReceive)), false)

	if hasUnlabeled || !hasZonePerReplica || !allCanReceive {
		return Domains{}
	}

	return Domains{label}
}

// isTarget reports whether PD can move Regions to a store. A silent store that still has Regions counts as a target.
// Either it only appears silent to a new PD leader, or it needs a repair, which overrides every cordon anyway.
func isTarget(snap *cluster.Snapshot, s *cluster.Store) bool {
	isDead := s.RegionCount == 0 && !s.MayReturn(snap.ReadAt)
	return s.State == cluster.Up && !snap.Has(s, cluster.Full) && !isDead
}

// Of returns the domain of a store.
func (d Domains) Of(s *cluster.Store) Domain {
	if d.label == "" || s.Engine() != cluster.TiKV {
		return Domain{engine: s.Engine()}
	}

	return Domain{cluster.TiKV, s.Label(d.label)}
}
