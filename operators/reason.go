package operators

import (
	"cmp"
	"slices"

	"ebb/internal/cluster"
)

// Verdict says what to do about an orphan.
type Verdict string

// The verdicts.
const (
	Safe   Verdict = "safe"   // a live majority of the other voters commits the removal
	Wait   Verdict = "wait"   // safe, but PD repairs the Region by itself and better
	Hold   Verdict = "hold"   // not now: ask again later
	Refuse Verdict = "refuse" // the removal cannot be committed, or can lose data
)

// Reason is the reason for a verdict. It can also be a cluster.RemovalReason.
type Reason string

// Reasons that are not about votes.
const (
	ReasonPDRepairs      Reason = "pd-repairs-it"
	ReasonUnsafeRecovery Reason = "unsafe-recovery-runs"
	ReasonStarting       Reason = "pd-leader-fresh"
	ReasonOperatorRuns   Reason = "operator-runs"
	ReasonPeersUnwell    Reason = "other-peers-down-or-pending"
	ReasonProcessAnswers Reason = "process-answers"
	// ReasonLearnerAnswers: an unsafe recovery leaves such peers, and what the process still
	// leads then exists twice.
	ReasonLearnerAnswers Reason = "learner-answers"
	ReasonAwaited        Reason = "store-in-topology"
	ReasonNetwork        Reason = "network"
	ReasonTombstone      Reason = "tombstone-too-early"
	// ReasonRecovered: what the process of the store leads exists twice.
	ReasonRecovered       Reason = "removed-by-unsafe-recovery"
	ReasonTombstoneNeeded Reason = "tombstone-needed"
)

// ruling is what follows from a reason.
type ruling struct {
	verdict Verdict
	text    string
	// instead says what to do in place of the removal.
	instead string
}

const startOthers = "start the stores of its other peers; if they are lost, only an unsafe recovery helps"

var rulings = map[Reason]ruling{
	Reason(cluster.RemovalKeepsMajority): {Safe, "the other voters are a live majority", ""},

	ReasonPDRepairs: {Wait, "PD repairs such a Region by itself within a minute",
		"look again then; ebb orphans apply --include-wait removes it now, at the cost of one copy until PD adds another"},

	ReasonUnsafeRecovery: {Hold, "an unsafe recovery is running", "wait until it has ended"},
	ReasonStarting: {
		Hold,
		"PD's leader has just started and does not know all leaders yet",
		"look again in five minutes",
	},
	ReasonOperatorRuns: {Hold, "PD is changing the Region", "look again when the operator has ended"},
	ReasonPeersUnwell: {Hold, "another peer is down or waits for data",
		"wait until that peer is healthy, or PD has replaced it"},
	ReasonNetwork: {Hold, "this PD does not tell whether the stores of the other peers reach each other",
		"make their status ports reachable from here, so that ebb can see it; ebb orphans apply --accept-risk=network removes it all the same"},
	Reason(cluster.RemovalNotHeard): {Hold, "it depends on stores that have not sent a heartbeat to PD's leader yet",
		"look again in ten seconds"},
	Reason(cluster.RemovalMalformed): {
		Hold, "PD's record of the Region contradicts itself", "look at it with ebb region ID",
	},

	ReasonProcessAnswers: {Refuse, "its process answers; it can hold the newest data",
		"restart its process, which then registers with PD again; take the store out with ebb scale-in"},
	ReasonLearnerAnswers: {Refuse,
		"its process answers, and the peer has no vote: TiFlash, or a TiKV that an unsafe recovery has removed",
		"for TiFlash, restart the process, which then registers with PD again; for TiKV, stop it and keep its data"},
	ReasonAwaited: {Refuse, "the topology has a store that PD does not know, and it can be this one",
		"restart its process, which then registers with PD again; if its machine is lost, take the node out of the topology first: tiup cluster scale-in --force"},
	ReasonTombstone: {Refuse, "its store became Tombstone too early, and its process can still lead the Region",
		cluster.StopProcess},
	ReasonTombstoneNeeded: {
		Refuse, "its store became Tombstone too early, and Regions need its process", cluster.KeepProcess,
	},
	ReasonRecovered: {Refuse, "an unsafe recovery has removed its store, and its process can still lead the Region",
		cluster.KeepOff},
	Reason(cluster.RemovalNoPeer):     {Refuse, "the Region has no such peer any more", ""},
	Reason(cluster.RemovalStoreKnown): {Refuse, "PD has a record of the store", "take the store out with ebb scale-in"},
	Reason(cluster.RemovalJoint): {Refuse, "a change of its peers is half done",
		"wait a minute; ebb explain REGION says what keeps PD from finishing it"},
	Reason(cluster.RemovalIsLeader): {Refuse, "PD names it as the leader",
		"restart its process, which then registers with PD again; if the store is lost, start the stores of the other peers"},
	Reason(cluster.RemovalNoLeader): {Refuse, "the Region has no leader", startOthers},
	Reason(cluster.RemovalLeaderDead): {Refuse, "the leader that PD names is not live",
		"start the leader's store, or wait for an election"},
	Reason(cluster.RemovalNoMajority): {Refuse, "too few live voters to commit the removal", startOthers},
}

// Text explains the reason.
func (r Reason) Text() string { return rulings[r].text }

// Instead says what to do in place of the removal. It can be empty.
func (r Reason) Instead() string { return rulings[r].instead }

// Summary counts orphans by their verdicts and reasons.
type Summary struct {
	Safe   int `json:"safe"`
	Wait   int `json:"wait"`
	Hold   int `json:"hold"`
	Refuse int `json:"refuse"`
	// Reasons begin with that of the safe orphans. Then comes the most frequent one.
	Reasons []ReasonCount `json:"by_reason"`
}

// ReasonCount counts the orphans with one reason. The examples are their Regions.
type ReasonCount struct {
	Verdict Verdict `json:"verdict"`
	Reason  Reason  `json:"reason"`
	cluster.RegionCount
}

// Summarize counts orphans.
func Summarize(orphans []Orphan) Summary {
	s := Summary{Reasons: []ReasonCount{}}
	verdicts := map[Verdict]*int{Safe: &s.Safe, Wait: &s.Wait, Hold: &s.Hold, Refuse: &s.Refuse}
	for i := range orphans {
		o := &orphans[i]
		*verdicts[o.Verdict]++

		at := slices.IndexFunc(s.Reasons, func(c ReasonCount) bool { return c.Reason == o.Reason })
		if at < 0 {
			at = len(s.Reasons)
			s.Reasons = append(s.Reasons, ReasonCount{Verdict: o.Verdict, Reason: o.Reason})
		}

		if c := &s.Reasons[at]; slices.Contains(c.Examples, o.RegionID) {
			c.Count++
		} else {
			c.Add(o.RegionID)
		}
	}

	slices.SortStableFunc(s.Reasons, func(a, b ReasonCount) int {
		switch Safe {
		case a.Verdict:
			return -1
		case b.Verdict:
			return 1
		}

		return cmp.Compare(b.Count, a.Count)
	})

	return s
}

// Total is the number of all orphans.
func (s *Summary) Total() int { return s.Safe + s.Wait + s.Hold + s.Refuse }

// Instead says why most orphans stay, and what to do about them.
func (s *Summary) Instead() string {
	for _, r := range s.Reasons {
		if next := r.Reason.Instead(); next != "" {
			return r.Reason.Text() + ": " + next
		}
	}

	return ""
}
