// Package pdhealth evaluates whether PD can write to etcd and allocate timestamps. PD's own health check
// only shows that the HTTP ports of the members respond.
package pdhealth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/machine"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// MemberState is the state of a member, as determined by a sequence of probes.
type MemberState string

// The states, in the order of the probes that detect them.
const (
	Unreachable  MemberState = "Unreachable"
	Down         MemberState = "Down"
	NoResponse   MemberState = "No response"
	Untested     MemberState = "Not tested"
	WriteTimeout MemberState = "Write timeout"
	ReadOnly     MemberState = "Cannot write"
	Up           MemberState = "Up"
)

// Probe is the result of probing one PD member.
type Probe struct {
	Name     string      `json:"name"`
	Endpoint string      `json:"endpoint"`
	State    MemberState `json:"state"`
	// Leader is set for the etcd leader, which is also the PD leader.
	Leader bool `json:"leader"`
	// Write is how long a write through this member took.
	Write time.Duration `json:"write_ns,omitempty"`
	Database
	// Error is the error of the probe that failed.
	Error string `json:"error,omitempty"`

	Address string        `json:"-"` // HOST:PORT
	Term    uint64        `json:"-"` // the Raft term that the member reports
	NoSpace bool          `json:"-"` // the write was rejected because the quota is exceeded
	Fix     advice.Advice `json:"-"` // how to recover the member

	// IsConfirmed is set if a second source, such as PD's own health check, shows that the member has failed.
	IsConfirmed bool `json:"-"`
}

// IsHealthy returns Yes for a member that has completed a write, and No for one that has failed. A timeout alone is
// Inconclusive.
func (p Probe) IsHealthy() cluster.Ternary {
	switch {
	case p.State == Up:
		return cluster.Yes
	case p.State == Down, p.State == ReadOnly, p.IsConfirmed:
		return cluster.No
	}

	return cluster.Inconclusive
}

// Health is the result of a health check. The caller sets Clock, Members, Services and Cluster, and then calls
// [Health.Evaluate].
type Health struct {
	finding.Finding
	Clock struct {
		// Advances is set if PD or a TSO server has saved a new timestamp.
		Advances bool `json:"advances"`
		// IsUnknown is set if ebb could not read the timestamp for long enough to see it advance.
		IsUnknown bool `json:"unknown,omitempty"`
		// Behind is how far PD's own clock is behind the last timestamp.
		Behind time.Duration `json:"behind_ns,omitempty"`
	} `json:"clock"`
	Members []Probe `json:"members"`
	// Recovery is the alternative to Remediation if PD has no quorum, and its members cannot be brought back.
	Recovery string `json:"recovery,omitempty"`
	// Services has the states of PD's microservices. It is empty if PD cannot write.
	Services machine.Cluster `json:"-"`
	// ClusterArgs is the arguments that select the cluster in advice.
	ClusterArgs advice.ClusterArgs `json:"-"`
}

// MembersIn returns the members in one of the states.
func (h *Health) MembersIn(states ...MemberState) []Probe {
	return lists.Without(h.Members, func(m Probe) bool {
		return !slices.Contains(states, m.State)
	})
}

// Evaluate sets the finding to the most important cause, and adds evidence for each member that is not Up or is
// near its quota.
func (h *Health) Evaluate() {
	CompareTerms(h.Members)

	switch {
	case slices.ContainsFunc(h.Members, func(m Probe) bool { return m.NoSpace }):
		h.setOutage("no-space", "PD cannot write: its database has reached the quota",
			advice.New("shrink the database and clear the alarm: %v", advice.PDDefrag.On(h.ClusterArgs)))

	case len(h.MembersIn(Up)) == 0:
		h.evaluateUnwritable()

	default:
		h.evaluateWritable()
	}

	for _, m := range h.Members {
		if m.State != Up {
			h.Evidence = append(h.Evidence, m.Name+": "+m.Error)
		}

		if m.IsNearQuota() {
			h.Evidence = append(h.Evidence, m.Name+": the database is at "+m.DescribeQuota())
		}
	}
}

// Preliminary summarizes probes that had only the given time, and needs only Name, State and NoSpace. It
// returns "" unless a member is Unreachable, WriteTimeout or ReadOnly.
func (h *Health) Preliminary(timeout time.Duration) string {
	silent, failed := h.MembersIn(Unreachable), h.MembersIn(Unreachable, WriteTimeout, ReadOnly)
	silentNames, _ := describe(silent)
	failedNames, _ := describe(failed)
	total := len(h.Members)

	switch {
	case len(failed) == 0:
		return ""
	case slices.ContainsFunc(failed, func(m Probe) bool { return m.NoSpace }):
		return "PD cannot write: its database has reached the quota"
	case len(h.MembersIn(Up)) > 0 && len(failed) == len(silent):
		return fmt.Sprintf("PD works, but %s did not respond within %s", silentNames, timeout)
	case len(h.MembersIn(Up)) > 0:
		return fmt.Sprintf("PD works, but %s completed no write within %s", failedNames, timeout)
	case len(silent) > (total-1)/2:
		return fmt.Sprintf("PD may have lost its quorum: %d of its %d members did not respond within %s (%s)",
			len(silent), total, timeout, silentNames)
	case len(silent) > 0:
		return fmt.Sprintf("PD completed no write within %s, and %s did not respond", timeout, silentNames)
	}

	return fmt.Sprintf("PD responds, but completed no write within %s", timeout)
}

// CompareTerms updates the members that have missed an election. Such a member is not the leader, because Raft has
// at most one in a term. If its test write has also timed out, it cannot write.
func CompareTerms(members []Probe) {
	for i, m := range members {
		isBehind := slices.ContainsFunc(members, func(other Probe) bool {
			return other.Term > m.Term && (other.Leader || other.State == Up)
		})
		if !isBehind {
			continue
		}

		members[i].Leader = false

		if m.State == WriteTimeout {
			members[i].State = ReadOnly
			members[i].Error += "; the member has also missed an election"
		}
	}
}

const (
	checkLoad  = "check the load, disks and network of the PD hosts"
	waitLonger = checkLoad + ", or run the command again with a longer --pd-timeout"
)

// evaluateUnwritable sets the finding if no member has accepted a write.
func (h *Health) evaluateUnwritable() {
	silent, untested := h.MembersIn(Unreachable, Down, NoResponse), h.MembersIn(Untested)
	total := len(h.Members)
	needed := len(silent) - (total-1)/2 // to regain quorum
	_, fixes := describe(silent)
	leader := slices.IndexFunc(h.Members, func(m Probe) bool { return m.Leader })

	switch {
	case h.Clock.Advances && len(h.MembersIn(NoResponse, WriteTimeout, ReadOnly)) > 0:
		h.setFinding(finding.Warning, "slow",
			"PD works, but slowly: it saves timestamps, but test writes time out", advice.Text(checkLoad))

	case len(silent) == total:
		h.setOutage("no-quorum", "PD does not respond", advice.Choose(needed, fixes...))
		h.Recovery = h.describeRecovery()

	case needed > 0:
		h.setOutage("no-quorum",
			fmt.Sprintf("PD cannot write: %d of its %d members do not respond", len(silent), total),
			advice.Choose(needed, fixes...))
		h.Recovery = h.describeRecovery()

	case len(h.MembersIn(WriteTimeout, ReadOnly)) == 0:
		h.setFinding(finding.Inconclusive, "untested", "ebb could not check whether PD can write", untested[0].Fix)

	case leader < 0:
		h.setOutage("no-leader", "PD cannot write: its members respond, but have no leader",
			advice.Text("check the disks of the members, and the network between their peer ports (usually 2380)"))

	default:
		m := h.Members[leader]
		h.setOutage("write-hangs", "PD cannot write: its leader "+m.Name+" responds, but completes no write",
			advice.Text("check whether the disk of "+m.Address+" is full or hung"))
	}
}

// describeRecovery returns the advice to rebuild PD from one member, or "" if PD has no other. A member
// without a quorum can be silent although it has its data.
func (h *Health) describeRecovery() string {
	if len(h.Members) == 1 {
		return ""
	}

	when := "if most members are lost for good, keep them shut down and recover from a surviving member"

	if survivors, _ := describe(h.MembersIn(WriteTimeout, ReadOnly, Untested)); survivors != "" {
		when = "if the other members are lost for good, keep them shut down and recover from a surviving member (" + survivors + ")"
	}

	return when + " with pd-server --force-new-cluster and pd-recover; follow docs/metadata.md#recover-from-a-surviving-member"
}

// evaluateWritable sets the finding if a member has accepted a write, which proves that PD has quorum.
func (h *Health) evaluateWritable() {
	failed := lists.Where(h.Members, func(m Probe) bool { return m.IsHealthy() == cluster.No })
	names, fixes := describe(failed)
	silentNames, _ := describe(h.MembersIn(Unreachable, Down, NoResponse))
	timedOutNames, _ := describe(h.MembersIn(Unreachable, NoResponse, WriteTimeout))
	untested := h.MembersIn(Untested)
	quorum := len(h.Members)/2 + 1
	slowest := slices.MaxFunc(h.Members, func(a, b Probe) int {
		return cmp.Compare(a.Write, b.Write)
	})

	outages := lists.Where(h.Services.Outages(), func(o machine.Outage) bool {
		return o.Role == machine.TSO || o.Role == machine.Scheduling
	})
	isClockStopped := !h.Clock.Advances && !h.Clock.IsUnknown

	switch {
	// A missing scheduling server does not explain a stopped clock, which is worse.
	case len(outages) > 0 && (outages[0].Role == machine.TSO || !isClockStopped):
		o := outages[0]
		h.setFinding(finding.Problem, "service-down", "PD can write, but "+o.Summary, o.Next, o.Evidence...)

	// PD saves a time 3 s ahead. If its clock is further behind, it only increments the logical part of
	// timestamps.
	case h.Clock.Behind > 5*time.Second:
		h.setFinding(finding.Warning, "clock-behind",
			fmt.Sprintf("PD works, but its clock is %s behind its timestamps", h.Clock.Behind),
			advice.Text("check the time on the PD hosts (NTP)"),
			"locks of interrupted transactions remain until the clock catches up")

	case isClockStopped:
		h.setOutage("clock", "PD can write, but the TSO does not advance",
			advice.New("read the log of the PD leader, or of the TSO servers if there are any; "+
				"to change the PD leader: %v", advice.Run("pd-ctl member leader resign")))

	case len(h.MembersIn(Up, WriteTimeout, ReadOnly, Untested)) < quorum:
		h.setFinding(finding.Inconclusive, "unreached", "PD works, but ebb could not reach "+silentNames,
			advice.Text("run the command on a host that can reach all PD members"))

	case len(failed) > 0:
		h.setFinding(finding.Problem, "member-failed", "PD works, but without "+names,
			advice.Choose(len(failed), fixes...),
			fmt.Sprintf("%d members are healthy, and the quorum is %d", len(h.MembersIn(Up)), quorum))

	case h.Clock.IsUnknown:
		h.setFinding(finding.Inconclusive, "clock-unknown", "PD can write, but ebb could not check whether the TSO advances",
			advice.Text(waitLonger))

	case timedOutNames != "":
		h.setFinding(finding.Inconclusive, "timeout", "PD works, but the test of "+timedOutNames+" timed out", advice.Text(waitLonger))

	case slices.ContainsFunc(h.Members, Probe.IsNearQuota):
		h.setFinding(finding.Warning, "near-quota", "PD works, but its database is near the quota",
			advice.New("shrink the database: %v", advice.PDDefrag.On(h.ClusterArgs)), QuotaConsequence)

	case len(untested) > 0:
		h.setFinding(
			finding.Inconclusive,
			"untested",
			"PD works, but ebb could not test all members",
			untested[0].Fix,
		)

	case h.Services.Unread[machine.TSO] != "":
		h.setFinding(finding.Inconclusive, "services-unknown", "PD works, but ebb could not check its microservices",
			advice.Text(waitLonger), h.Services.Unread[machine.TSO])

	case slowest.Write >= time.Second: // a healthy PD needs a few milliseconds
		h.setFinding(finding.Warning, "slow",
			fmt.Sprintf("PD works, but slowly: a write through %s took %.1fs",
				slowest.Name, slowest.Write.Seconds()),
			advice.Text(checkLoad))

	default:
		h.setFinding(
			finding.OK,
			"healthy",
			"PD is healthy: all members accept writes, and the TSO advances",
			advice.Advice{},
		)
	}
}

func (h *Health) setFinding(result finding.Result, name, summary string, next advice.Advice, evidence ...string) {
	h.Finding = finding.Finding{
		Name:        name,
		Result:      result,
		Summary:     summary,
		Remediation: next,
		Evidence:    evidence,
	}
}

func (h *Health) setOutage(name, summary string, next advice.Advice) {
	h.setFinding(
		finding.Problem,
		name,
		summary,
		next,
		"PD cannot allocate timestamps, which stops TiDB",
	)
}

// describe returns the joined names of the members, and the remediation for each.
func describe(members []Probe) (names string, fixes []advice.Advice) {
	var each []string
	for _, m := range members {
		each, fixes = append(each, m.Name), append(fixes, m.Fix)
	}

	return strings.Join(each, " and "), fixes
}
