package movement

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Transfer is a move of a Region's peer between two stores.
type Transfer struct {
	Region cluster.RegionID `json:"region_id"`
	From   cluster.StoreID  `json:"from_store_id"`
	To     cluster.StoreID  `json:"to_store_id"`
}

// FutileOperators lists the operators waiting for one unresponsive store. PD cancels them after ten minutes or
// more. Until then they block their Regions and can exhaust replica-schedule-limit.
type FutileOperators struct {
	Store cluster.StoreID `json:"store_id"`

	// Dead is set if the store sends no heartbeats or is Tombstone. Otherwise the other stores send it no
	// data.
	Dead    bool               `json:"dead"`
	Regions []cluster.RegionID `json:"regions"`
}

// GroupFutileByStore converts waiting to a list sorted by store ID.
func GroupFutileByStore(waiting map[cluster.StoreID][]cluster.RegionID, dead bool) []FutileOperators {
	return lists.Map(slices.Sorted(maps.Keys(waiting)), func(id cluster.StoreID) FutileOperators {
		return FutileOperators{id, dead, waiting[id]}
	})
}

// FindOperatorsOnDeadStores returns the operators that depend on a dead or Tombstone store, grouped by store.
func FindOperatorsOnDeadStores(running []cluster.Operator, stores cluster.Stores, now time.Time) []FutileOperators {
	waiting := map[cluster.StoreID][]cluster.RegionID{}

	for _, op := range running {
		// If PD reports no steps, fall back to the brief, which omits intermediate leaders.
		awaited := StepTargets(op.RemainingSteps()...)
		if StepTargets(op.Steps...) == nil {
			awaited = BriefTargets(op)
		}

		dead := lists.Where(awaited, func(id cluster.StoreID) bool {
			s := stores[id]
			return s != nil && (s.Gone() || s.Dead(now))
		})

		if dead != nil &&
			!strings.HasPrefix(op.Brief, TransferLeader) { // leader transfers time out within a minute
			waiting[dead[0]] = append(waiting[dead[0]], op.RegionID)
		}
	}

	return GroupFutileByStore(waiting, true)
}

// TransferLeader begins the text of a step or an operator that transfers a leader (PD 5.0 to master).
const TransferLeader = "transfer leader"

// These patterns capture the stores that receive a peer or the leadership, in a step (operator.OpStep, 4.0
// to master) and in an operator's brief.
var (
	stepTargets  = regexp.MustCompile(`(?:(?:add|promote) .*?\bon|transfer leader from store \d+ to) store (\d+)`)
	briefTargets = regexp.MustCompile(`(?:store.* to |^add peer: store )\[?([\d, ]+)`)
)

// matchStoreIDs returns the store IDs captured by the first group of pattern.
func matchStoreIDs(pattern *regexp.Regexp, lines ...string) (ids []cluster.StoreID) {
	for _, m := range pattern.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
		for digits := range strings.FieldsSeq(strings.ReplaceAll(m[1], ",", " ")) {
			id, _ := strconv.ParseUint(digits, 10, 64) // an overflowing ID matches no store
			ids = append(ids, cluster.StoreID(id))
		}
	}

	return ids
}

// StepTargets returns the stores that receive a peer or the leadership in the steps of an operator.
func StepTargets(steps ...string) []cluster.StoreID { return matchStoreIDs(stepTargets, steps...) }

// BriefTargets returns the stores that have gained a peer or the leadership once an operator has finished.
func BriefTargets(op cluster.Operator) []cluster.StoreID {
	return matchStoreIDs(briefTargets, op.Brief)
}
