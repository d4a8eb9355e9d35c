package check

import (
	"fmt"
	"slices"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// RiskDegraded is the risk that a healthy store starts to leave while another store has failed. It ends when the
// failed store recovers, or when PD has replaced its peers.
const RiskDegraded = "degraded"

// checkDegraded returns a refusal if a healthy target would start to leave while a failed store of its engine still
// has peers. That store can be another target. A silent target counts as healthy, because it may only be restarting.
func (p *planner) checkDegraded(failed []*cluster.Store) []finding.Finding {
	if p.Request.RemovesDeadStores {
		return nil
	}

	healthy := lists.Where(p.Targets, func(s *cluster.Store) bool {
		return s.State == cluster.Up && (p.Snap.Can(s, cluster.Vote) || p.Snap.Has(s, cluster.Silent))
	})

	ids := cluster.StoreIDs(lists.Where(failed, func(s *cluster.Store) bool {
		isAffected := func(target *cluster.Store) bool { return target.ID != s.ID && target.Engine() == s.Engine() }
		return s.RegionCount > 0 && slices.ContainsFunc(healthy, isAffected)
	}))
	if len(ids) == 0 {
		return nil
	}

	stores, way := cluster.StoresText(ids), "let PD replace the peers"

	isLeaving := func(id cluster.StoreID) bool { return p.Snap.Store(id).Leaving() }
	if recoverable := lists.Without(ids, isLeaving); len(recoverable) > 0 {
		way = "recover " + cluster.StoresText(recoverable) + ", or " + way
	}

	return []finding.Finding{{
		Name:    RiskDegraded,
		Result:  finding.Problem,
		Risk:    RiskDegraded,
		Stores:  ids,
		Summary: fmt.Sprintf(humanize.Inflect(len(ids), "%s {has|have} failed, and still {has|have} peers"), stores),
		Remediation: advice.New("first %s; for details: %v",
			way, advice.Diagnose.On(p.Request.ClusterArgs)),
	}}
}
