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
	"maps"
	"slices"
	"sync"

	"ebb/internal/placement"
	"ebb/pdclient/cluster"
)

// Orphan is a peer on a removed store, with the decision on its removal.
type Orphan struct {
	RegionID cluster.RegionID `json:"region_id"`
	StoreID  cluster.StoreID  `json:"store_id"`
	Ruling
	// Votes counts the voters of the Region without the orphan.
	Votes cluster.QuorumReport `json:"votes"`
}

// Ruling is the decision whether an orphan can be removed.
type Ruling struct {
	// Verdict is [Safe], [Wait], [Hold] or [Refuse].
	Verdict string `json:"verdict"`
	// Reason is a stable identifier, such as "no-majority".
	Reason string `json:"reason"`
	// Text explains the reason.
	Text string `json:"-"`
	// Instead describes what to do instead of the removal. It is "" if the verdict is Safe.
	Instead string `json:"-"`
}

// Values of [Ruling.Verdict].
const (
	Safe   = "safe"   // a live majority of the other voters commits the removal
	Wait   = "wait"   // safe, but PD will replace the peer without losing a replica
	Hold   = "hold"   // not safe now; evaluate again later
	Refuse = "refuse" // the removal cannot be committed, or can lose data
)

// Values of [Ruling.Reason] that a caller can resolve with its own checks or options.
const (
	ReasonPDRepairs   = "pd-repairs-it"   // PD will replace the peer
	ReasonNetwork     = "network"         // a voter is in [Judge.Unreached]
	ReasonProcessRuns = "process-answers" // [GoneStore.Runs] is set
)

const (
	restart     = "restart its process, which then registers with PD again; "
	startOthers = "start the stores of its other peers; if they are lost, only an unsafe recovery helps"
)

// decisionsByQuorum maps the result of the majority check to a decision. The caller sets Reason.
var decisionsByQuorum = map[cluster.RemovalReason]Ruling{
	cluster.RemovalKeepsMajority: {
		Verdict: Safe,
		Text:    "the other voters are a live majority",
	},

	cluster.RemovalNotHeard: {
		Verdict: Hold,
		Text:    "it depends on stores that have not sent a heartbeat to PD's leader yet",
		Instead: "look again in ten seconds",
	},

	cluster.RemovalMalformed: {
		Verdict: Hold,
		Text:    "PD's record of the Region contradicts itself",
		Instead: "inspect the Region",
	},

	cluster.RemovalStoreKnown: {
		Verdict: Refuse,
		Text:    "PD has a record of the store",
		Instead: "take the store out",
	},

	cluster.RemovalJoint: {
		Verdict: Refuse,
		Text:    "a change of its peers is half done",
		Instead: "wait a minute",
	},

	cluster.RemovalIsLeader: {
		Verdict: Refuse,
		Text:    "PD names it as the leader",
		Instead: restart + "if the store is lost, start the stores of the other peers",
	},

	cluster.RemovalLeaderDead: {
		Verdict: Refuse,
		Text:    "the leader that PD names is not live",
		Instead: "start the leader's store, or wait for an election",
	},

	cluster.RemovalNoLeader: {
		Verdict: Refuse,
		Text:    "the Region has no leader",
		Instead: startOthers,
	},
	cluster.RemovalNoMajority: {
		Verdict: Refuse,
		Text:    "too few live voters to commit the removal",
		Instead: startOthers,
	},
}

// Decisions that do not depend on the majority check.
var (
	pdRepairs = Ruling{
		Verdict: Wait,
		Reason:  ReasonPDRepairs,
		Text:    "PD repairs such a Region by itself within a minute",
		Instead: "look again then",
	}

	recovering = Ruling{
		Verdict: Hold,
		Reason:  "unsafe-recovery-runs",
		Text:    "an unsafe recovery is running",
		Instead: "wait until it has ended",
	}

	starting = Ruling{
		Verdict: Hold,
		Reason:  "pd-leader-fresh",
		Text:    "PD's leader has just started and does not know all leaders yet",
		Instead: "look again in five minutes",
	}

	operatorRuns = Ruling{
		Verdict: Hold,
		Reason:  "operator-runs",
		Text:    "PD is changing the Region",
		Instead: "look again when the operator has ended",
	}

	peersUnhealthy = Ruling{
		Verdict: Hold,
		Reason:  "other-peers-down-or-pending",
		Text:    "another peer is down or waits for data",
		Instead: "wait until that peer is healthy, or PD has replaced it",
	}

	unreached = Ruling{
		Verdict: Hold,
		Reason:  ReasonNetwork,
		Text:    "this PD does not tell whether the stores of the other peers reach each other",
		Instead: "check the network between these stores",
	}

	processRuns = Ruling{
		Verdict: Refuse,
		Reason:  ReasonProcessRuns,
		Text:    "its process answers; it can hold the newest data",
		Instead: restart + "take the store out",
	}

	// An unsafe recovery leaves such learners. A Region that the process still leads then exists twice.
	learnerRuns = Ruling{
		Verdict: Refuse,
		Reason:  "learner-answers",
		Text: "its process answers, and the peer has no vote: " +
			"TiFlash, or a TiKV that an unsafe recovery has removed",
		Instead: "for TiFlash, " + restart + "for TiKV, stop it and keep its data",
	}

	inTopology = Ruling{
		Verdict: Refuse,
		Reason:  "store-in-topology",
		Text:    "the topology has a store that PD does not know, and it can be this one",
		Instead: restart + "if its machine is lost, take the node out of the topology first: " +
			"tiup cluster scale-in --force",
	}

	tombstoneEarly = Ruling{
		Verdict: Refuse,
		Reason:  "tombstone-too-early",
		Text:    "its store became Tombstone too early, and its process can still lead the Region",
		Instead: cluster.StopProcess,
	}

	tombstoneNeeded = Ruling{
		Verdict: Refuse,
		Reason:  "tombstone-needed",
		Text:    "its store became Tombstone too early, and Regions need its process",
		Instead: cluster.KeepProcess,
	}

	recovered = Ruling{
		Verdict: Refuse,
		Reason:  "removed-by-unsafe-recovery",
		Text:    "an unsafe recovery has removed its store, and its process can still lead the Region",
		Instead: cluster.KeepOff,
	}
)

// GoneStore is a store that PD has no record of, or that is Tombstone, while Regions still have
// peers on it.
type GoneStore struct {
	ID cluster.StoreID `json:"store_id"`
	// State is the state in PD, or StateUnknown if PD has no record of the store.
	State   string `json:"state"`
	Address string `json:"address,omitempty"`
	// Peers is the number of its peers in all Regions.
	Peers int `json:"peers"`
	// Runs reports that the process of the store accepts connections. The caller sets it.
	Runs bool `json:"runs,omitempty"`
	// Awaited reports that the topology has a store that is unknown to PD and could be this one. The
	// caller sets it.
	Awaited bool `json:"-"`

	needed bool // a Region may lose its majority without this store
}

// StateUnknown is the state of a store of which PD has no record.
const StateUnknown = "unknown"

// GoneStores returns the removed stores on which PD still counts peers, sorted by ID. stores must include
// Tombstone stores. Read them after stats, or a store that joins in between appears removed.
func GoneStores(stats *cluster.RegionStats, stores []cluster.Store) (gone []GoneStore) {
	index := cluster.IndexStores(stores)

	for _, id := range slices.Sorted(maps.Keys(stats.PeerCount)) {
		g := GoneStore{ID: id, State: StateUnknown, Peers: stats.PeerCount[id]}
		if s := index[id]; s != nil {
			g.State, g.Address = s.StateName, s.Address
		}

		if id != 0 && g.Peers > 0 && index[id].Gone() {
			gone = append(gone, g)
		}
	}

	return gone
}

// Judge decides whether orphans can be removed. It does no I/O. Set its fields and call [Judge.Read]
// before [Judge.Orphans].
type Judge struct {
	// Gone are the stores whose peers are evaluated; see [GoneStores].
	Gone []GoneStore
	// Operators are the operators that are running in PD.
	Operators []cluster.Operator
	// Starting reports that the PD leader has just started, and has not yet received the heartbeats of all
	// Regions.
	Starting bool
	// Unreached are the stores that may be partitioned from the others.
	Unreached []cluster.StoreID

	snap      *cluster.Snapshot
	stores    cluster.Stores
	placement *placement.Model
	// placementMu guards placement, which all copies of a Judge share.
	placementMu *sync.Mutex
}

// Read replaces the snapshot. It returns an error if the snapshot lacks a part on which decisions depend.
func (j *Judge) Read(snap *cluster.Snapshot) error {
	for _, field := range []cluster.Field{
		cluster.FieldMembers, cluster.FieldUnsafeRecovery, cluster.FieldReplication, cluster.FieldSchedule,
		cluster.FieldRules, cluster.FieldRuleGroups, cluster.FieldPausedCheckers,
	} {
		if err := snap.Unread[field]; err != nil {
			return fmt.Errorf("judge orphan peers: read %s: %w", field, err)
		}
	}

	silent := cluster.StoresThat(snap.Stores, func(s *cluster.Store) bool {
		return !s.Live(snap.ReadAt)
	})
	j.snap, j.stores = snap, cluster.IndexStores(snap.Stores)
	j.placement, j.placementMu = placement.New(snap, cluster.StoreIDs(silent), nil), new(sync.Mutex)

	return nil
}

// Orphans evaluates the peers on the stores in Gone. regions[i] must contain the Regions of Gone[i]. The
// result is sorted by Region, and then in the order of Gone.
func (j *Judge) Orphans(regions [][]cluster.Region) (orphans []Orphan) {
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
func (j *Judge) evaluate(r *cluster.Region, g *GoneStore) Orphan {
	removal := cluster.JudgeRemoval(r, g.ID, j.stores, j.snap.ReadAt)

	decision := decisionsByQuorum[removal.Reason]
	decision.Verdict, decision.Reason = cmp.Or(decision.Verdict, Hold), string(removal.Reason)

	switch risk := j.checkStoreRisk(r, g, removal.Reason); {
	case removal.Reason == cluster.RemovalStoreKnown:
	case risk.Verdict != "":
		decision = risk

	case j.Starting && (removal.Answer == cluster.Yes || removal.Reason == cluster.RemovalNoLeader):
		decision = starting

	case removal.Answer == cluster.Yes:
		if delay := j.checkDelay(r, g.ID); delay.Verdict != "" {
			decision = delay
		}
	}

	return Orphan{RegionID: r.ID, StoreID: g.ID, Ruling: decision, Votes: removal.Votes}
}

// checkStoreRisk returns a decision that forbids the removal regardless of the majority, or the zero value
// if there is none.
func (j *Judge) checkStoreRisk(r *cluster.Region, g *GoneStore, votes cluster.RemovalReason) Ruling {
	// PD ignores the heartbeats of a Tombstone store, so its process can lead the Region unnoticed.
	leads := votes == cluster.RemovalNoLeader || votes == cluster.RemovalIsLeader
	tooEarly := j.stores[g.ID] != nil && (g.Runs || leads && !j.Starting)

	switch {
	case j.snap.UnsafeRecovery != "":
		return recovering

	case tooEarly && slices.Contains(j.snap.Recovered, g.ID):
		return recovered

	case tooEarly && g.needed:
		return tombstoneNeeded

	case tooEarly:
		return tombstoneEarly

	case g.Runs && r.PeerOn(g.ID).Role == cluster.Learner:
		return learnerRuns

	case g.Runs:
		return processRuns

	case g.Awaited:
		return inTopology
	}

	return Ruling{}
}

// checkDelay returns a decision that delays a removal although it keeps the majority, or the zero value if
// there is none.
func (j *Judge) checkDelay(r *cluster.Region, orphan cluster.StoreID) Ruling {
	if hasOperator(j.Operators, r.ID) {
		return operatorRuns
	}

	for _, p := range r.Peers {
		switch {
		// PD is about to change a Region with such a peer.
		case !j.stores[p.StoreID].Gone() && (r.IsDown(p.ID) || r.IsPending(p.ID)):
			return peersUnhealthy

		case p.Role != cluster.Learner && slices.Contains(j.Unreached, p.StoreID):
			return unreached
		}
	}

	if j.snap.Stopped() != "" {
		return Ruling{}
	}

	j.placementMu.Lock()
	defer j.placementMu.Unlock()

	// PD finds a store for every peer that the rules require, and then removes the orphan as an extra
	// peer (rule checker, 5.0 to master).
	if peer := j.placement.Judge(r, orphan); peer.Missing == 0 && slices.Contains(repairable, peer.Reason) {
		return pdRepairs
	}

	return Ruling{}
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
	Ruling
	cluster.RegionCount
}

// Tallies groups orphans by reason. The groups are sorted by verdict, from Safe to Refuse, and then by
// descending count.
func Tallies(orphans []Orphan) (tallies []Tally) {
	for _, o := range orphans {
		at := slices.IndexFunc(tallies, func(t Tally) bool { return t.Reason == o.Reason })
		if at < 0 {
			at, tallies = len(tallies), append(tallies, Tally{Ruling: o.Ruling})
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
