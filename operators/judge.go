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

	"ebb/internal/advice"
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
	Reason  string `json:"reason"`
	// Text explains the reason, and Instead says what to do in place of the removal.
	Text    string        `json:"-"`
	Instead advice.Advice `json:"-"`
}

// Values of [Ruling.Verdict].
const (
	Safe   = "safe"   // a live majority of the other voters commits the removal
	Wait   = "wait"   // safe, but PD will replace the peer without losing a replica
	Hold   = "hold"   // not safe now; evaluate again later
	Refuse = "refuse" // the removal cannot be committed, or can lose data
)

const (
	restart     = "restart its process, which then registers with PD again; "
	startOthers = "start the stores of its other peers; if they are lost, only an unsafe recovery helps"
)

// decisionsByQuorum maps the result of the majority check to a decision. The caller sets Reason.
var byVotes = map[cluster.RemovalReason]Ruling{
	cluster.RemovalKeepsMajority: {Safe, "", "the other voters are a live majority", advice.Advice{}},

	cluster.RemovalNotHeard: {
		Hold, "",
		"it depends on stores that have not sent a heartbeat to PD's leader yet",
		advice.Text("look again in ten seconds"),
	},

	cluster.RemovalMalformed: {
		Hold, "",
		"PD's record of the Region contradicts itself",
		advice.Advice{},
	},

	cluster.RemovalStoreKnown: {
		Refuse, "",
		"PD has a record of the store",
		advice.Advice{},
	},

	cluster.RemovalJoint: {
		Refuse, "",
		"a change of its peers is half done",
		advice.Advice{},
	},

	cluster.RemovalIsLeader: {
		Refuse, "",
		"PD names it as the leader",
		advice.Text(restart + "if the store is lost, start the stores of the other peers"),
	},

	cluster.RemovalLeaderDead: {
		Refuse, "",
		"the leader that PD names is not live",
		advice.Text("start the leader's store, or wait for an election"),
	},

	cluster.RemovalNoLeader:   {Refuse, "", "the Region has no leader", advice.Text(startOthers)},
	cluster.RemovalNoMajority: {Refuse, "", "too few live voters to commit the removal", advice.Text(startOthers)},
}

// Decisions that do not depend on the majority check.
var (
	pdRepairs = Ruling{
		Wait, "pd-repairs-it",
		"PD repairs such a Region by itself within a minute",
		advice.Advice{},
	}

	recovering = Ruling{
		Hold,
		"unsafe-recovery-runs",
		"an unsafe recovery is running",
		advice.Text("wait until it has ended"),
	}

	starting = Ruling{
		Hold, "pd-leader-fresh",
		"PD's leader has just started and does not know all leaders yet",
		advice.Text("look again in five minutes"),
	}

	operatorRuns = Ruling{
		Hold,
		"operator-runs",
		"PD is changing the Region",
		advice.Text("look again when the operator has ended"),
	}

	peersUnwell = Ruling{
		Hold, "other-peers-down-or-pending",
		"another peer is down or waits for data",
		advice.Text("wait until that peer is healthy, or PD has replaced it"),
	}

	unreached = Ruling{
		Hold, "network",
		"this PD does not tell whether the stores of the other peers reach each other",
		advice.Advice{},
	}

	processAnswers = Ruling{
		Refuse, "process-answers",
		"its process answers; it can hold the newest data",
		advice.Advice{},
	}

	// An unsafe recovery leaves such learners. A Region that the process still leads then exists twice.
	learnerAnswers = Ruling{
		Refuse, "learner-answers",
		"its process answers, and the peer has no vote: " +
			"TiFlash, or a TiKV that an unsafe recovery has removed",
		advice.Text("for TiFlash, " + restart + "for TiKV, stop it and keep its data"),
	}

	inTopology = Ruling{
		Refuse, "store-in-topology",
		"the topology has a store that PD does not know, and it can be this one",
		advice.Text(restart + "if its machine is lost, take the node out of the topology first: " +
			"tiup cluster scale-in --force"),
	}

	tombstoneEarly = Ruling{
		Refuse, "tombstone-too-early",
		"its store became Tombstone too early, and its process can still lead the Region",
		advice.Text(cluster.StopProcess),
	}

	tombstoneNeeded = Ruling{
		Refuse, "tombstone-needed",
		"its store became Tombstone too early, and Regions need its process",
		advice.Text(cluster.KeepProcess),
	}

	recovered = Ruling{
		Refuse, "removed-by-unsafe-recovery",
		"an unsafe recovery has removed its store, and its process can still lead the Region",
		advice.Text(cluster.KeepOff),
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
	// Apply is the command that removes the safe orphans of this survey. Advice is derived from it.
	Apply advice.Command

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
	placing *sync.Mutex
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
	j.placement, j.placing = placement.New(snap, cluster.StoreIDs(silent), nil), new(sync.Mutex)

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
				o := j.judge(r, g)
				o.Instead = j.advise(&o)
				orphans = append(orphans, o)
			}
		}
	}

	slices.SortStableFunc(orphans, func(a, b Orphan) int {
		return cmp.Compare(a.RegionID, b.RegionID)
	})

	return orphans
}

// advise returns what to do instead of removing an orphan.
func (j *Judge) advise(o *Orphan) advice.Advice {
	flags, region := j.Apply.Cluster, o.RegionID.String()
	apply := advice.OrphansApply.On(flags).With(j.Apply.Options...)
	takeOut := advice.New("take the store out with %v", advice.ScaleIn.On(flags, o.StoreID))

	switch o.Reason {
	case string(cluster.RemovalMalformed):
		return advice.New("look at it with %v", advice.Region.On(flags).WithArgs(region))
	case string(cluster.RemovalStoreKnown):
		return takeOut
	case string(cluster.RemovalJoint):
		return advice.New("wait a minute; %v says what keeps PD from finishing it",
			advice.Explain.On(flags).WithArgs(region))
	case pdRepairs.Reason:
		return advice.New("look again then; %v removes it now, at the cost of one copy until PD adds another",
			apply.With(advice.IncludeWait))
	case unreached.Reason:
		return advice.New("make their status ports reachable from here, so that ebb can see it; "+
			"%v removes it all the same", apply.With(advice.AcceptRisk("network")))
	case processAnswers.Reason:
		return advice.New(restart+"%v", takeOut)
	}

	return o.Instead
}

// evaluate decides on the peer of r on the store g.
func (j *Judge) judge(r *cluster.Region, g *GoneStore) Orphan {
	removal := cluster.JudgeRemoval(r, g.ID, j.stores, j.snap.ReadAt)

	ruling := byVotes[removal.Reason]
	ruling.Verdict, ruling.Reason = cmp.Or(ruling.Verdict, Hold), string(removal.Reason)

	switch risk := j.storeRisk(r, g, removal.Reason); {
	case removal.Reason == cluster.RemovalStoreKnown:
	case risk.Verdict != "":
		ruling = risk

	case j.Starting && (removal.Answer == cluster.Yes || removal.Reason == cluster.RemovalNoLeader):
		ruling = starting

	case removal.Answer == cluster.Yes:
		if delay := j.delay(r, g.ID); delay.Verdict != "" {
			ruling = delay
		}
	}

	return Orphan{r.ID, g.ID, ruling, removal.Votes}
}

// checkStoreRisk returns a decision that forbids the removal regardless of the majority, or the zero value
// if there is none.
func (j *Judge) storeRisk(r *cluster.Region, g *GoneStore, votes cluster.RemovalReason) Ruling {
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
		return learnerAnswers

	case g.Runs:
		return processAnswers

	case g.Awaited:
		return inTopology
	}

	return Ruling{}
}

// checkDelay returns a decision that delays a removal although it keeps the majority, or the zero value if
// there is none.
func (j *Judge) delay(r *cluster.Region, orphan cluster.StoreID) Ruling {
	if hasOperator(j.Operators, r.ID) {
		return operatorRuns
	}

	for _, p := range r.Peers {
		switch {
		// PD is about to change a Region with such a peer.
		case !j.stores[p.StoreID].Gone() && (r.IsDown(p.ID) || r.IsPending(p.ID)):
			return peersUnwell

		case p.Role != cluster.Learner && slices.Contains(j.Unreached, p.StoreID):
			return unreached
		}
	}

	if j.snap.Stopped() != "" {
		return Ruling{}
	}

	j.placing.Lock()
	defer j.placing.Unlock()

	// PD finds a store for every peer that the rules require, and then removes the orphan as an extra
	// peer (rule checker, 5.0 to master).
	if fate := j.placement.Judge(r, orphan); fate.Missing == 0 && slices.Contains(repairable, fate.Reason) {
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
