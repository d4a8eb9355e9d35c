// Package operators judges orphan peers and removes those that can go. An orphan is the peer of
// a Region on a store that PD has no record of, or that is Tombstone.
//
// PD (4.0 to master) accepts any remove-peer operator that leaves a voter. It does not check
// whether the remaining voters are a live majority. This package does.
package operators

import (
	"cmp"
	"fmt"
	"slices"

	"ebb/internal/cluster"
	"ebb/internal/placement"
)

// Orphan is a peer on a removed store, and the verdict on its removal.
type Orphan struct {
	RegionID cluster.RegionID `json:"region_id"`
	StoreID  cluster.StoreID  `json:"store_id"`
	PeerID   uint64           `json:"peer_id"`
	Role     cluster.PeerRole `json:"role"`
	// Leader is the store of the leader; 0 if there is none.
	Leader cluster.StoreID `json:"leader_store_id"`
	// TableID is the table at the start of the Region; 0 if there is none.
	TableID int64 `json:"table_id,omitempty"`

	Verdict Verdict `json:"verdict"`
	Reason  Reason  `json:"reason"`
	// Votes are the votes of the Region without the orphan.
	Votes cluster.QuorumReport `json:"votes"`
}

// GoneStore is a store that PD has no record of, or that is Tombstone, while Regions still have
// peers on it.
type GoneStore struct {
	ID cluster.StoreID `json:"store_id"`
	// State is the state in PD, or StateUnknown if PD has no record of the store.
	State   string `json:"state"`
	Address string `json:"address,omitempty"`
	// Peers is the number of its peers in all Regions.
	Peers int `json:"peers"`
	// Answers is the address at which its process answers; "" if none does.
	Answers string `json:"answers,omitempty"`
	// Awaited is set if the topology has a store that PD does not know, and it can be this one.
	Awaited bool `json:"-"`
}

// StateUnknown is the state of a store that PD has no record of.
const StateUnknown = "unknown"

// GoneStores returns the stores on which Regions have peers, and which PD has no record of or
// calls Tombstone.
func GoneStores(stats *cluster.RegionStats, stores []cluster.Store) []GoneStore {
	known := cluster.IndexStores(stores)
	var gone []GoneStore
	for id, peers := range stats.PeerCount {
		s := known[id]
		if id == 0 || peers == 0 || !s.Gone() {
			continue
		}

		g := GoneStore{ID: id, State: StateUnknown, Peers: peers}
		if s != nil {
			g.State, g.Address = s.StateName, s.Address
		}

		gone = append(gone, g)
	}

	slices.SortFunc(gone, func(a, b GoneStore) int { return cmp.Compare(a.ID, b.ID) })

	return gone
}

// Reading is what orphans are judged by.
type Reading struct {
	Snapshot *cluster.Snapshot
	Gone     []GoneStore
	// Operators are those that PD runs.
	Operators []cluster.Operator
	// Starting is set while PD's leader has just started and does not know all leaders.
	Starting bool
	// Unreached are stores that the others may not reach.
	Unreached []cluster.StoreID
}

// Judge judges orphans by one reading of the cluster.
type Judge struct {
	Reading
	stores    cluster.Stores
	placement *placement.Model
	stopped   string
	// needed are the Tombstone stores without which a Region may lose its majority.
	needed map[cluster.StoreID]bool
}

// NewJudge returns an error if PD did not tell something that a verdict needs.
func NewJudge(in Reading) (*Judge, error) {
	snap := in.Snapshot
	for _, field := range []cluster.Field{
		cluster.FieldMembers, cluster.FieldUnsafeRecovery, cluster.FieldReplication, cluster.FieldSchedule,
		cluster.FieldRules, cluster.FieldRuleGroups, cluster.FieldPausedCheckers,
	} {
		if err := snap.Unread[field]; err != nil {
			return nil, fmt.Errorf("judge orphan peers: read %s: %w", field, err)
		}
	}

	silent := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool { return !s.Live(snap.ReadAt) })

	return &Judge{
		Reading:   in,
		stores:    cluster.IndexStores(snap.Stores),
		stopped:   snap.Stopped(),
		placement: placement.New(snap, cluster.StoreIDs(silent), nil),
		needed:    make(map[cluster.StoreID]bool),
	}, nil
}

// Stopped is why PD adds no new replicas; "" if it does.
func (j *Judge) Stopped() string { return j.stopped }

// Orphans judges every peer on the removed stores, sorted by Region and store.
func (j *Judge) Orphans(regions []cluster.Region) []Orphan {
	for i := range regions {
		for _, g := range j.Gone {
			r := &regions[i]
			if r.PeerOn(g.ID) != nil && !cluster.ServesWithout(r, g.ID, j.stores, j.Snapshot.ReadAt) {
				j.needed[g.ID] = true
			}
		}
	}

	orphans := []Orphan{}
	for i := range regions {
		for _, g := range j.Gone {
			if regions[i].PeerOn(g.ID) != nil {
				orphans = append(orphans, j.Judge(&regions[i], g.ID))
			}
		}
	}

	slices.SortFunc(orphans, func(a, b Orphan) int {
		return cmp.Or(cmp.Compare(a.RegionID, b.RegionID), cmp.Compare(a.StoreID, b.StoreID))
	})

	return orphans
}

// Judge judges the peer of a Region on a store.
func (j *Judge) Judge(r *cluster.Region, store cluster.StoreID) Orphan {
	removal := cluster.JudgeRemoval(r, store, j.stores, j.Snapshot.ReadAt)
	reason := j.reason(r, store, removal)

	o := Orphan{
		RegionID: r.ID,
		StoreID:  store,
		Leader:   r.Leader.StoreID,
		Verdict:  cmp.Or(rulings[reason].verdict, Hold),
		Reason:   reason,
		Votes:    removal.Votes,
	}

	if p := r.PeerOn(store); p != nil {
		o.PeerID, o.Role = p.ID, p.Role
	}

	o.TableID, _ = cluster.TableID(r.StartKey)

	return o
}

// reason returns the first reason against the removal of a peer, or that a majority is left.
func (j *Judge) reason(r *cluster.Region, store cluster.StoreID, removal cluster.RemovalVerdict) Reason {
	var g GoneStore
	if i := slices.IndexFunc(j.Gone, func(g GoneStore) bool { return g.ID == store }); i >= 0 {
		g = j.Gone[i]
	}

	answers := g.Answers != ""
	tombstone := j.stores[store] != nil

	// PD ignores what a Tombstone store reports, so its process can lead the Region unseen.
	leads := removal.Reason == cluster.RemovalNoLeader || removal.Reason == cluster.RemovalIsLeader
	switch {
	case removal.Reason == cluster.RemovalNoPeer, removal.Reason == cluster.RemovalStoreKnown:
		return Reason(removal.Reason)
	case j.Snapshot.UnsafeRecovery != "":
		return ReasonUnsafeRecovery
	case tombstone && (answers || leads && !j.Starting):
		return j.tombstone(store)
	case answers && r.PeerOn(store).Role == cluster.Learner:
		return ReasonLearnerAnswers
	case answers:
		return ReasonProcessAnswers
	case g.Awaited:
		return ReasonAwaited
	case j.Starting && (removal.Answer == cluster.Yes || removal.Reason == cluster.RemovalNoLeader):
		return ReasonStarting
	case removal.Answer != cluster.Yes:
		return Reason(removal.Reason)
	case slices.ContainsFunc(j.Operators, func(op cluster.Operator) bool { return op.RegionID == r.ID }):
		return ReasonOperatorRuns
	case slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool { return j.unwell(r, &p) }):
		return ReasonPeersUnwell
	case slices.ContainsFunc(r.Peers, j.unreached):
		return ReasonNetwork
	case j.repairs(r, store):
		return ReasonPDRepairs
	}

	return Reason(removal.Reason)
}

// tombstone is the reason to keep the peers of a store that became Tombstone too early.
func (j *Judge) tombstone(store cluster.StoreID) Reason {
	switch {
	case slices.Contains(j.Snapshot.Recovered, store):
		return ReasonRecovered
	case j.needed[store]:
		return ReasonTombstoneNeeded
	}

	return ReasonTombstone
}

// unwell reports a peer that is down or pending and no orphan. PD is about to change a Region
// with such a peer.
func (j *Judge) unwell(r *cluster.Region, p *cluster.Peer) bool {
	return !j.stores[p.StoreID].Gone() && (r.IsDown(p.ID) || r.IsPending(p.ID))
}

// unreached reports a voter whose store may be cut off from the others.
func (j *Judge) unreached(p cluster.Peer) bool {
	return p.Role != cluster.Learner && slices.Contains(j.Unreached, p.StoreID)
}

// repairs reports whether PD repairs a Region by itself: it finds a store for every peer that
// the rules require, and then removes the orphan as an extra peer (rule checker, 5.0 to master).
func (j *Judge) repairs(r *cluster.Region, orphan cluster.StoreID) bool {
	if j.Stopped() != "" {
		return false
	}

	fate := j.placement.Judge(r, orphan)
	switch fate.Reason {
	case placement.Waiting, placement.Moving, placement.TargetBusy, placement.JointState, placement.OtherPeer,
		placement.Unknown:
		return fate.Missing == 0
	}

	return false
}
