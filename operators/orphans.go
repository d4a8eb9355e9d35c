// Package operators decides which PD operators are safe to create, and creates them.
//
// An orphan is the peer of a Region on a store that is Tombstone, or of which PD has no record.
// [FindOrphans] lists the orphans of a cluster, and [Orphan.PrepareRemoval] starts the removal of one.
//
// PD (4.0 to master) accepts any remove-peer operator that leaves a voter. It does not check that the
// remaining voters are a live majority. This package does.
package operators

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// Orphan is a peer on a removed store, with the decision on its removal.
type Orphan struct {
	RegionID cluster.RegionID `json:"region_id"`
	StoreID  cluster.StoreID  `json:"store_id"`
	Decision
	// Votes counts the voters of the Region without the orphan.
	Votes cluster.QuorumReport `json:"votes"`
}

// RemovedStore is a store that PD has no record of, or that is Tombstone, while Regions still have
// peers on it.
type RemovedStore struct {
	ID cluster.StoreID `json:"store_id"`
	// State is the state in PD, or StateUnknown if PD has no record of the store.
	State   string `json:"state"`
	Address string `json:"address,omitempty"`
	// Peers is the number of its peers in all Regions.
	Peers int `json:"peers"`
	// Running is set if the process of the store accepts connections. The caller sets it.
	Running bool `json:"running,omitempty"`
	// MayBeInTopology reports that the topology has a store that is unknown to PD and could be this one. The
	// caller sets it.
	MayBeInTopology bool `json:"-"`

	needed bool // a Region may lose its majority without this store
}

// StateUnknown is the state of a store of which PD has no record.
const StateUnknown = "unknown"

// RemovedStores returns the removed stores on which PD still counts peers, sorted by ID. stores must include
// Tombstone stores. Read them after stats, or a store that joins in between appears removed.
func RemovedStores(stats *cluster.RegionStats, stores []cluster.Store) (gone []RemovedStore) {
	index := cluster.IndexStores(stores)

	for _, id := range stats.StoresWithPeers() {
		g := RemovedStore{ID: id, State: StateUnknown, Peers: stats.PeerCount[id]}
		if s := index[id]; s != nil {
			g.State, g.Address = s.StateName, s.Address
		}

		if index[id].Gone() {
			gone = append(gone, g)
		}
	}

	return gone
}

// Evaluator decides whether orphans can be removed. It does no I/O. Set its fields and call [Evaluator.SetSnapshot]
// before [Evaluator.Orphans].
type Evaluator struct {
	// Gone are the stores whose peers are evaluated; see [RemovedStores].
	Gone []RemovedStore
	// Operators are the operators that are running in PD.
	Operators []cluster.Operator
	// Starting reports that the PD leader has just started, and has not yet received the heartbeats of all
	// Regions.
	Starting bool
	// Partitioned are the stores that may be partitioned from the others.
	Partitioned []cluster.StoreID

	snap      *cluster.Snapshot
	stores    cluster.Stores
	placement *placement.Model
	// placementMu guards placement, which all copies of an Evaluator share.
	placementMu *sync.Mutex
}

// SetSnapshot replaces the snapshot. It returns an error if the snapshot lacks a part on which decisions depend.
func (j *Evaluator) SetSnapshot(snap *cluster.Snapshot) error {
	for _, field := range []cluster.Field{
		cluster.FieldMembers, cluster.FieldUnsafeRecovery, cluster.FieldReplication, cluster.FieldSchedule,
		cluster.FieldRules, cluster.FieldRuleGroups, cluster.FieldPausedCheckers,
	} {
		if err := snap.Unread[field]; err != nil {
			return fmt.Errorf("evaluate orphan peers: read %s: %w", field, err)
		}
	}

	silent := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		return !s.Live(snap.ReadAt)
	})
	j.snap, j.stores = snap, cluster.IndexStores(snap.Stores)
	j.placement, j.placementMu = placement.New(snap, cluster.StoreIDs(silent), nil), new(sync.Mutex)

	return nil
}

// Orphans evaluates the peers on the stores in Gone. regions[i] must contain the Regions of Gone[i]. The
// result is sorted by Region, and then in the order of Gone.
func (j *Evaluator) Orphans(regions [][]cluster.Region) (orphans []Orphan) {
	for i := range j.Gone {
		g := &j.Gone[i]
		g.needed = g.State != StateUnknown && slices.ContainsFunc(regions[i], func(r cluster.Region) bool {
			return !cluster.ServesWithout(&r, g.ID, j.stores, j.snap.ReadAt)
		})

		for k := range regions[i] {
			if r := &regions[i][k]; r.PeerOn(g.ID) != nil {
				orphans = append(orphans, j.evaluate(r, g))
			}
		}
	}

	slices.SortStableFunc(orphans, func(a, b Orphan) int {
		return cmp.Compare(a.RegionID, b.RegionID)
	})

	return orphans
}

// evaluate decides on the peer of r on the store g.
func (j *Evaluator) evaluate(r *cluster.Region, g *RemovedStore) Orphan {
	removal := cluster.EvaluateRemoval(r, g.ID, j.stores, j.snap.ReadAt)

	decision := decisionsByQuorum[removal.Reason]
	decision.Verdict, decision.Reason = cmp.Or(decision.Verdict, Hold), string(removal.Reason)

	switch risk := j.checkStoreRisk(r, g, removal.Reason); {
	case removal.Reason == cluster.RemovalStoreKnown:
	case risk.Verdict != "":
		decision = risk

	case j.Starting && (removal.Safe == cluster.Yes || removal.Reason == cluster.RemovalNoLeader):
		decision = starting

	case removal.Safe == cluster.Yes:
		if delay := j.checkDelay(r, g.ID); delay.Verdict != "" {
			decision = delay
		}
	}

	return Orphan{RegionID: r.ID, StoreID: g.ID, Decision: decision, Votes: removal.Votes}
}

// checkStoreRisk returns a decision that forbids the removal regardless of the majority, or the zero value
// if there is none.
func (j *Evaluator) checkStoreRisk(r *cluster.Region, g *RemovedStore, votes cluster.RemovalReason) Decision {
	// PD ignores the heartbeats of a Tombstone store, so its process can lead the Region unnoticed.
	leads := votes == cluster.RemovalNoLeader || votes == cluster.RemovalIsLeader
	tooEarly := j.stores[g.ID] != nil && (g.Running || leads && !j.Starting)

	switch {
	case j.snap.UnsafeRecovery != "":
		return recovering

	case tooEarly && slices.Contains(j.snap.Recovered, g.ID):
		return recovered

	case tooEarly && g.needed:
		return tombstoneNeeded

	case tooEarly:
		return tombstoneEarly

	case g.Running && r.PeerOn(g.ID).Role == cluster.Learner:
		return learnerRuns

	case g.Running:
		return processRuns

	case g.MayBeInTopology:
		return inTopology
	}

	return Decision{}
}

// checkDelay returns a decision that delays a removal although it keeps the majority, or the zero value if
// there is none.
func (j *Evaluator) checkDelay(r *cluster.Region, orphan cluster.StoreID) Decision {
	if hasOperator(j.Operators, r.ID) {
		return operatorRuns
	}

	for _, p := range r.Peers {
		switch {
		// PD is about to change a Region with such a peer.
		case !j.stores[p.StoreID].Gone() && (r.IsDown(p.ID) || r.IsPending(p.ID)):
			return peersUnhealthy

		case p.Role != cluster.Learner && slices.Contains(j.Partitioned, p.StoreID):
			return unreached
		}
	}

	if j.snap.SchedulingStopReason() != "" {
		return Decision{}
	}

	j.placementMu.Lock()
	defer j.placementMu.Unlock()

	// PD finds a store for every peer that the rules require, and then removes the orphan as an extra
	// peer (rule checker, 5.0 to master).
	if peer := j.placement.Decide(r, orphan); peer.Missing == 0 && slices.Contains(repairable, peer.Reason) {
		return pdRepairs
	}

	return Decision{}
}

var repairable = []placement.Reason{
	placement.Waiting, placement.Moving, placement.TargetBusy, placement.JointState, placement.OtherPeer,
	placement.Unknown,
}

func hasOperator(running []cluster.Operator, id cluster.RegionID) bool {
	return slices.ContainsFunc(running, func(op cluster.Operator) bool { return op.RegionID == id })
}

// Tally counts the orphans that have the same reason. Ruling is that of the first one.
type Tally struct {
	Decision
	cluster.RegionCount
}

// Tallies groups orphans by reason. The groups are sorted by verdict, from Safe to Refuse, and then by
// descending count.
func Tallies(orphans []Orphan) (tallies []Tally) {
	for _, o := range orphans {
		at := slices.IndexFunc(tallies, func(t Tally) bool { return t.Reason == o.Reason })
		if at < 0 {
			at, tallies = len(tallies), append(tallies, Tally{Decision: o.Decision})
		}

		t := &tallies[at]
		t.Add(o.RegionID)
		t.Examples = slices.Compact(t.Examples)
	}

	order := []string{Safe, Wait, Hold, Refuse}

	slices.SortStableFunc(tallies, func(a, b Tally) int {
		return cmp.Or(slices.Index(order, a.Verdict)-slices.Index(order, b.Verdict), b.Count-a.Count)
	})

	return tallies
}
