// Package pdhealth judges whether PD can do its work: write to etcd, and give out
// timestamps. PD's own health check only shows that the members' HTTP ports answer.
package pdhealth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// State is how far a member got. They are in the order of the tests, the last one passed
// all of them.
type State string

// The states.
const (
	Unreachable State = "Unreachable"
	Down        State = "Down"
	Silent      State = "No answer"
	Untested    State = "Not tested"
	ReadOnly    State = "Cannot write"
	Up          State = "Up"
)

// reasons are the same for people.
var reasons = map[State]string{
	Unreachable: "its host does not answer",
	Down:        "its port refuses connections",
	Silent:      "its port is open, but PD does not answer",
	Untested:    "it does not let ebb test a write",
	ReadOnly:    "PD answers, but stores no write",
}

// Member is what was seen of one member of PD.
type Member struct {
	Name     string `json:"name"`
	ID       uint64 `json:"member_id"`
	Endpoint string `json:"endpoint"`
	State    State  `json:"state"`
	// Leader is set for the member that leads etcd, where PD's leader is, too.
	Leader bool `json:"leader"`
	// Write is how long a write through this member took.
	Write time.Duration `json:"write_ns,omitempty"`
	// Size is that of the database file, and InUse the part that defragmentation keeps.
	Size  int64 `json:"size_bytes,omitempty"`
	InUse int64 `json:"in_use_bytes,omitempty"`
	// Error is why the last test failed, unless there was no answer.
	Error string `json:"error,omitempty"`

	NoSpace bool   `json:"-"` // it refused the write because the quota is used up
	Fix     string `json:"-"` // what to do about Error, where it says so itself
}

// Address is HOST:PORT.
func (m *Member) Address() string {
	_, address, _ := strings.Cut(m.Endpoint, "://")
	return address
}

// Clock is what was seen of the clock that timestamps come from.
type Clock struct {
	Advances bool `json:"advances"`
	// Service is set when TSO servers keep the clock (microservices), not PD.
	Service bool `json:"tso_service"`
	// Behind is how far PD's own clock is behind the last timestamp.
	Behind time.Duration `json:"behind_ns,omitempty"`
}

// Report is the answer.
type Report struct {
	finding.Finding
	Clock   Clock    `json:"clock"`
	Members []Member `json:"members"`
}

// stands is what it means when PD cannot write or has no clock.
const stands = "PD gives out no timestamps meanwhile, so TiDB stands still"

// Judge finds the one cause that matters most. tiup is the name of the cluster in tiup, ""
// when it is not known there.
func Judge(members []Member, clock Clock, tiup string) *Report {
	r := &Report{Members: members, Clock: clock}
	failed := r.in(Unreachable, Down, Silent, ReadOnly)
	answering, writing := len(r.in(Up, ReadOnly, Untested)), len(r.in(Up))

	total, quorum := len(members), len(members)/2+1
	switch {
	case slices.ContainsFunc(members, func(m Member) bool { return m.NoSpace }):
		r.problem("no-space", "PD cannot write: its database has reached the quota", stands, nil,
			"shrink the database and end the alarm: docs/metadata.md has the commands")
	case writing == 0 && clock.Advances && len(r.in(Silent, ReadOnly)) > 0:
		r.slow("it saves its timestamps, but answers no write in time", failed)
	case writing == 0 && answering < quorum:
		summary := fmt.Sprintf("PD cannot write: %d of its %d members do not answer", total-answering, total)
		if answering == 0 {
			summary = "PD does not answer"
		}

		silent := r.in(Unreachable, Down, Silent)
		r.problem("no-quorum", summary, stands, silent, fixes(quorum-answering, silent, tiup))
	case writing == 0 && len(r.in(ReadOnly)) > 0:
		r.stuck()
	case writing > 0 && !clock.Advances:
		r.stopped(failed)
	case writing > 0 && answering < quorum: // a write needs a majority
		r.problem("unreached", "PD works, but "+names(failed)+" cannot be reached from here", "", failed,
			"run this on a host that reaches all members")
		r.Result = finding.Unknown
	case writing > 0 && len(failed) > 0:
		left := "if one more member fails, PD stops"
		if spare := writing - quorum; spare > 0 {
			left = "it can lose " + cluster.Plural(spare, "more member")
		}

		r.problem("member-failed", "PD works, but without "+names(failed), left, failed,
			fixes(len(failed), failed, tiup))
	case writing < total:
		r.untested(failed)
	case slices.ContainsFunc(members, func(m Member) bool { return m.Write >= slowWrite }):
		slowest := slices.MaxFunc(members, func(a, b Member) int { return cmp.Compare(a.Write, b.Write) })
		r.slow(fmt.Sprintf("a write through %s took %s", slowest.Name, slowest.Write.Round(100*time.Millisecond)), nil)
	default:
		text := "PD is healthy: it accepts writes, and its clock advances"
		if total > 1 {
			text = fmt.Sprintf("PD is healthy: all %d members accept writes, and its clock advances", total)
		}

		r.Finding = finding.Finding{Name: "healthy", Result: finding.OK, Summary: text}
	}

	return r
}

// slowWrite is far above what a healthy PD needs for a write, which is some milliseconds.
const slowWrite = time.Second

// slow is when PD does its work, but takes long for it.
func (r *Report) slow(why string, members []*Member) {
	r.problem("slow", "PD works, but slowly: "+why, "", members,
		"check the load of the hosts of PD, their disks and the network to them")
	r.Result = finding.Warning
}

// stopped is when PD can write, and saves no timestamp.
func (r *Report) stopped(failed []*Member) {
	switch {
	case r.Clock.Service:
		r.problem("clock", "PD can write, but the clock of the TSO service stands still", stands, failed,
			"check the TSO servers and their logs")
	case r.Clock.Behind > 5*time.Second: // it saves a time 3 s ahead; PD only counts until it has caught up
		r.problem("clock-behind", fmt.Sprintf("PD works, but its clock is %s behind its timestamps", r.Clock.Behind),
			"locks of transactions that were cut off stay until the clock has caught up", failed,
			"check the time on the hosts of PD (NTP)")
		r.Result = finding.Warning
	default:
		r.problem("clock", "PD can write, but its clock stands still", stands, failed,
			"read the log of PD's leader; another member takes over with: pd-ctl member leader resign")
	}
}

// stuck is when a majority answers, and yet no write gets through.
func (r *Report) stuck() {
	i := slices.IndexFunc(r.Members, func(m Member) bool { return m.Leader })
	if i < 0 {
		r.problem("no-leader", "PD cannot write: its members answer, but they have no leader", stands, nil,
			"check the disks of the members, and the network between their peer ports (usually 2380)")
		return
	}

	leader := &r.Members[i]

	r.problem("write-hangs", fmt.Sprintf("PD cannot write: its leader %s answers, but stores nothing", leader.Name),
		stands, r.in(ReadOnly),
		fmt.Sprintf("check the disk of %s: is it full, or does it hang?", leader.Address()))
}

func (r *Report) problem(name, summary, impact string, members []*Member, next string) {
	r.Finding = finding.Finding{Name: name, Result: finding.Problem, Summary: summary, Next: next}
	if impact != "" {
		r.Evidence = append(r.Evidence, impact)
	}

	for _, m := range members {
		why := m.Name + ": " + reasons[m.State]
		if m.Error != "" {
			why += " (" + m.Error + ")"
		}

		r.Evidence = append(r.Evidence, why)
	}
}

// in returns the members in one of the states.
func (r *Report) in(states ...State) []*Member {
	var found []*Member
	for i := range r.Members {
		if slices.Contains(states, r.Members[i].State) {
			found = append(found, &r.Members[i])
		}
	}

	return found
}

func names(members []*Member) string {
	var list []string
	for _, m := range members {
		list = append(list, m.Name)
	}

	return strings.Join(list, " and ")
}

// fixes are ways to bring members back, of which n are needed.
func fixes(n int, members []*Member, tiup string) string {
	var ways []string
	for _, m := range members {
		switch {
		case m.Endpoint == "" && m.ID != 0:
			ways = append(ways, fmt.Sprintf("remove the member that never started: pd-ctl member delete id %d", m.ID))
		case m.State == Down && tiup != "":
			ways = append(ways, fmt.Sprintf("start %s: tiup cluster start %s -N %s", m.Name, tiup, m.Address()))
		case m.State == Down:
			ways = append(ways, "start PD on "+m.Address())
		case m.State == Unreachable:
			ways = append(ways, "check the host of "+m.Address()+", and the network to it")
		default:
			ways = append(ways, "check the disk and the PD process of "+m.Address()+", then restart PD there")
		}
	}

	return finding.Choose(n, ways...)
}

// untested says that a write could not be tried through some members.
func (r *Report) untested(failed []*Member) {
	summary := "Cannot tell whether PD can write"
	if len(r.in(Up)) > 0 {
		summary = "PD works, but not all members can be tested"
	}

	if len(failed) > 0 {
		summary += "; " + names(failed) + cluster.Word(len(failed), " does", " do") + " not answer"
	}

	untested := r.in(Untested)
	r.problem("untested", summary, "", untested, untested[0].Fix)
	r.Result = finding.Unknown
}
