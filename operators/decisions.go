package operators

import (
	"ebb/pdclient/cluster"
)

// Decision is the decision whether an orphan can be removed.
type Decision struct {
	// Verdict is [Safe], [Wait], [Hold] or [Refuse].
	Verdict string `json:"verdict"`
	// Reason is a stable identifier, such as "no-majority".
	Reason string `json:"reason"`
	// Text explains the reason.
	Text string `json:"-"`
	// Remediation describes an alternative to the removal. It is "" if the verdict is Safe.
	Remediation string `json:"-"`
}

// Values of [Decision.Verdict].
const (
	Safe   = "safe"   // a live majority of the other voters commits the removal
	Wait   = "wait"   // safe, but PD will replace the peer without losing a replica
	Hold   = "hold"   // not safe now; evaluate again later
	Refuse = "refuse" // the removal cannot be committed, or can lose data
)

// Values of [Decision.Reason] that a caller can resolve with its own checks or options.
const (
	ReasonPDRepairs   = "pd-repairs-it"     // PD will replace the peer
	ReasonNetwork     = "network"           // a voter is in [Evaluator.Partitioned]
	ReasonProcessRuns = "process-responds"  // [RemovedStore.Running] is set
	ReasonLearnerRuns = "learner-responds"  // the same, and the peer is a learner
	ReasonInTopology  = "store-in-topology" // [RemovedStore.MayBeInTopology] is set
)

const (
	restart     = "restart its process, so that it registers with PD again; "
	startOthers = "start the stores of its other peers; if they are lost, use unsafe recovery"
)

// decisionsByQuorum maps the result of the majority check to a decision. The caller sets Reason.
var decisionsByQuorum = map[cluster.RemovalReason]Decision{
	cluster.RemovalKeepsMajority: {
		Verdict: Safe,
		Text:    "the other live voters form a majority",
	},

	cluster.RemovalNoHeartbeat: {
		Verdict:     Hold,
		Text:        "it depends on stores that have not sent a heartbeat to the PD leader yet",
		Remediation: "check again in 10 seconds",
	},

	cluster.RemovalMayHang: {
		Verdict:     Hold,
		Text:        "it depends on slow stores whose writes could not be observed",
		Remediation: "check the disks of the slow stores, and allow this machine to reach their status ports",
	},

	cluster.RemovalMalformed: {
		Verdict:     Hold,
		Text:        "PD's record of the Region is inconsistent",
		Remediation: "inspect the Region",
	},

	cluster.RemovalStoreKnown: {
		Verdict:     Refuse,
		Text:        "PD has a record of the store",
		Remediation: "scale in the store",
	},

	cluster.RemovalJoint: {
		Verdict:     Refuse,
		Text:        "a membership change is in progress (joint state)",
		Remediation: "wait a minute",
	},

	cluster.RemovalIsLeader: {
		Verdict:     Refuse,
		Text:        "PD reports it as the leader",
		Remediation: restart + "if the store is lost, start the stores of the other peers",
	},

	cluster.RemovalLeaderDead: {
		Verdict:     Refuse,
		Text:        "the leader that PD reports is not live",
		Remediation: "start the leader's store, or wait for an election",
	},

	cluster.RemovalNoLeader: {
		Verdict:     Refuse,
		Text:        "the Region has no leader",
		Remediation: startOthers,
	},
	cluster.RemovalNoMajority: {
		Verdict:     Refuse,
		Text:        "too few live voters to commit the removal",
		Remediation: startOthers,
	},
}

// Decisions that do not depend on the majority check.
var (
	pdRepairs = Decision{
		Verdict:     Wait,
		Reason:      ReasonPDRepairs,
		Text:        "PD will repair the Region automatically within a minute",
		Remediation: "check again in a minute",
	}

	recovering = Decision{
		Verdict:     Hold,
		Reason:      "unsafe-recovery-runs",
		Text:        "an unsafe recovery is running",
		Remediation: "wait until it finishes",
	}

	starting = Decision{
		Verdict:     Hold,
		Reason:      "pd-leader-fresh",
		Text:        "the PD leader has just started and does not know all Region leaders yet",
		Remediation: "check again in 5 minutes",
	}

	operatorRuns = Decision{
		Verdict:     Hold,
		Reason:      "operator-runs",
		Text:        "PD is changing the Region",
		Remediation: "check again when the operator has finished",
	}

	peersUnhealthy = Decision{
		Verdict:     Hold,
		Reason:      "other-peers-down-or-pending",
		Text:        "another peer is down or pending",
		Remediation: "wait until that peer is healthy, or PD has replaced it",
	}

	unreached = Decision{
		Verdict:     Hold,
		Reason:      ReasonNetwork,
		Text:        "this PD does not report whether the stores of the other peers can reach each other",
		Remediation: "check the network between these stores",
	}

	processRuns = Decision{
		Verdict:     Refuse,
		Reason:      ReasonProcessRuns,
		Text:        "its process responds and may hold the newest data",
		Remediation: restart + "then scale in the store",
	}

	// An unsafe recovery leaves such learners. A Region that the process still leads then exists twice.
	learnerRuns = Decision{
		Verdict: Refuse,
		Reason:  ReasonLearnerRuns,
		Text: "its process responds, and the peer is a learner: " +
			"TiFlash, or a TiKV that an unsafe recovery has removed",
		Remediation: "for TiFlash, " + restart + "for TiKV, stop it and keep its data",
	}

	inTopology = Decision{
		Verdict:     Refuse,
		Reason:      ReasonInTopology,
		Text:        "the topology has a store that is unknown to PD, which may be this store",
		Remediation: restart + "if its machine is lost, remove the node from the topology first",
	}

	tombstoneEarly = Decision{
		Verdict:     Refuse,
		Reason:      "tombstone-too-early",
		Text:        "its store became Tombstone too early, and its process may still lead the Region",
		Remediation: cluster.StopProcess,
	}

	tombstoneNeeded = Decision{
		Verdict:     Refuse,
		Reason:      "tombstone-needed",
		Text:        "its store became Tombstone too early, and Regions may need its process",
		Remediation: cluster.KeepProcess,
	}

	recovered = Decision{
		Verdict:     Refuse,
		Reason:      "removed-by-unsafe-recovery",
		Text:        "an unsafe recovery has removed its store, and its process may still lead the Region",
		Remediation: cluster.KeepOff,
	}
)
