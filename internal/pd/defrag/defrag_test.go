package defrag

import (
	"slices"
	"strings"
	"testing"

	"ebb/internal/analysis/pdhealth"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient"
)

// The tests use a quota of 1000 bytes.
var (
	follower = sized(100, 10)
	leader   = Member{Leader: true, Database: follower.Database}
	full     = Member{NoSpace: true, Database: sized(1000, 1000).Database}
	down     = Member{Error: "connection refused"}
	// staleFull has missed the end of the alarm.
	staleFull = Member{NoSpace: true, Error: "not caught up"}
)

func sized(size, inUse int64) Member {
	return Member{Database: pdhealth.Database{Size: size, InUse: inUse, Quota: 1000}}
}

// newDefragmenter numbers the members from 1. It selects files of at least 100 bytes, of which half is free.
func newDefragmenter(planned members) *defragmenter {
	for i := range planned {
		planned[i].ID = uint64(i + 1)
	}

	opts := Options{MinFragmentation: 0.5, MinSize: 100}

	return &defragmenter{sess: &session.Session{Conn: new(session.Conn)}, planned: planned, opts: opts}
}

func TestSelectMembers(t *testing.T) {
	for _, test := range []struct {
		name    string
		members members
		want    []uint64
	}{
		{"the leader is last", members{leader, follower, follower}, []uint64{2, 3, 1}},
		{"at both thresholds", members{sized(100, 50)}, []uint64{1}},
		{"too small", members{sized(99, 1)}, nil},
		{"too little is free", members{sized(100, 51)}, nil},
		{"almost near the quota", members{sized(799, 799), sized(1, 1)}, nil},
		{"near the quota", members{sized(800, 800), sized(1, 1)}, []uint64{1, 2}},
		{"an alarm selects all healthy members", members{{NoSpace: true}, down, sized(1, 1)}, []uint64{1, 3}},
		{"stale alarm", members{staleFull, sized(1, 1)}, nil},
	} {
		selected := newDefragmenter(test.members).selectMembers()
		if got := lists.Map(selected, func(m Member) uint64 { return m.ID }); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestFirstMemberIsPausableOnlyWithQuorum(t *testing.T) {
	for _, test := range []struct {
		name               string
		members            members
		want, wantWithRisk bool
	}{
		{"3 of 3", members{follower, follower, leader}, true, true},
		{"2 of 3", members{follower, down, leader}, false, true},
		{"3 of 4", members{follower, follower, down, leader}, false, true},
		{"4 of 5", members{follower, follower, follower, down, leader}, true, true},
		{"3 of 5", members{follower, follower, down, down, leader}, false, true},
		{"2 of 2", members{follower, leader}, false, true},
		{"1 of 1", members{leader}, false, true},
		{"PD is full anyway", members{full, full, down}, true, true},
		{"stale alarm", members{follower, leader, staleFull}, false, true},
		{"the member itself is down", members{down, follower, follower, follower, leader}, false, false},
		{"all are down", members{down, down, down}, false, false},
	} {
		d := newDefragmenter(test.members)

		for isAccepted, want := range map[bool]bool{false: test.want, true: test.wantWithRisk} {
			d.mayLoseQuorum = isAccepted
			if err := d.checkPausable(d.planned, 1); (err == nil) != want {
				t.Errorf("%s, risk accepted: %t: got %v, want pausable: %t", test.name, isAccepted, err, want)
			}
		}
	}
}

func TestQuorumAdviceRepairsOnlyUnhealthyMembers(t *testing.T) {
	for _, test := range []struct {
		name    string
		members members
		want    string
	}{
		{"1 of 1", members{leader}, "scale out"},
		{"2 of 2", members{leader, follower}, "scale out"},
		{"2 of 3", members{leader, follower, down}, "repair"},
	} {
		got := newDefragmenter(test.members).checkQuorum(test.members, false).Remediation.Line()
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want it to contain %q", test.name, got, test.want)
		}
	}
}

func planWithRisks(t *testing.T, state members, risks ...string) (*defragmenter, *change.Plan) {
	t.Helper()

	pd, err := pdclient.New(pdclient.Config{Endpoints: []string{"http://127.0.0.1:1"}}) // a plan sends no request
	if err != nil {
		t.Fatal(err)
	}

	d := newDefragmenter(state)
	d.sess.PD = pd
	d.opts.Risks = risks

	return d, d.plan(d.selectMembers())
}

func TestPlanSteps(t *testing.T) {
	type steps = []change.Kind

	const (
		compact    = change.StepCompact
		transfer   = change.StepTransferLeader
		defragment = change.StepDefragment
		clearAlarm = change.StepClearAlarm
		verify     = change.StepVerifyPD
	)

	for _, test := range []struct {
		name    string
		members members
		want    steps
	}{
		{"the leader steps down first", members{leader, follower}, steps{defragment, transfer, defragment, verify}},
		{"no member can take over", members{leader, down}, steps{defragment, verify}},
		{"less than half of the quota is in use", members{sized(800, 499)}, steps{defragment, clearAlarm, verify}},
		{"half of the quota is in use", members{sized(800, 500)}, steps{compact, defragment, clearAlarm, verify}},
		{"unknown quota", members{{Database: pdhealth.Database{Size: 100, InUse: 10}}}, steps{defragment, verify}},
		{"full", members{leader, full}, steps{compact, defragment, defragment, clearAlarm, verify}},
	} {
		_, plan := planWithRisks(t, test.members)

		got := lists.Map(plan.Steps, func(s change.Step) change.Kind { return s.Kind })
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestRiskCountsOnlyIfThePlanShowsIt(t *testing.T) {
	for _, test := range []struct {
		name    string
		members members
		want    bool
	}{
		{"the quorum is at risk", members{leader, follower, down}, true},
		{"all members are healthy", members{leader, follower, follower}, false},
	} {
		d, _ := planWithRisks(t, test.members, RiskQuorum)
		if got := d.mayLoseQuorum; got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
