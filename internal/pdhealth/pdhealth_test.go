package pdhealth

import (
	"strings"
	"testing"
	"time"
)

// members makes one for each letter: U up, L up and leading, D down, H hangs, X no
// connection, R cannot write, S the same for want of space, T not tested.
func members(letters string) []Member {
	states := map[rune]State{
		'U': Up,
		'L': Up,
		'D': Down,
		'H': Silent,
		'X': Unreachable,
		'R': ReadOnly,
		'S': ReadOnly,
		'T': Untested,
	}

	var list []Member
	for i, letter := range letters {
		n := string(rune('1' + i))
		list = append(list,
			Member{
				Name:     "pd-" + n,
				Endpoint: "http://10.0.1." + n + ":2379",
				State:    states[letter],
				Leader:   letter == 'L',
				NoSpace:  letter == 'S',
			})
	}

	return list
}

func TestJudge(t *testing.T) {
	ticks := Clock{Advances: true}
	for _, tt := range []struct {
		members string
		clock   Clock
		name    string
		summary string // a part of it
		next    string // the same
	}{
		{"L", ticks, "healthy", "PD is healthy: it accepts", ""},
		{"ULU", ticks, "healthy", "all 3 members", ""},
		{
			"ULD",
			ticks,
			"member-failed",
			"PD works, but without pd-3",
			"start pd-3: tiup cluster start prod -N 10.0.1.3:2379",
		},
		{"LHX", ticks, "unreached", "PD works, but pd-2 and pd-3 cannot be reached from here", "on a host that reaches"},
		{
			"RHX",
			Clock{},
			"no-quorum",
			"2 of its 3 members do not answer",
			"one of these:\n- check the disk and the PD process of 10.0.1.2",
		},
		{"DDD", Clock{}, "no-quorum", "PD does not answer", "2 of these:\n- start pd-1"},
		{"H", Clock{}, "no-quorum", "PD does not answer", "10.0.1.1:2379"},
		{"RRR", Clock{}, "no-leader", "have no leader", "2380"},
		{"SSS", Clock{}, "no-space", "quota", "shrink the database"},
		{"LTT", ticks, "untested", "PD works, but not all", ""},
		{"T", ticks, "untested", "Cannot tell", ""},
		{"LTD", ticks, "member-failed", "without pd-3", "start pd-3"},
		{"LUU", Clock{}, "clock", "but its clock stands still", "pd-ctl member leader resign"},
		{"LUD", Clock{}, "clock", "but its clock stands still", "pd-ctl member leader resign"},
		{"LUU", Clock{Behind: time.Minute}, "clock-behind", "1m0s behind its timestamps", "NTP"},
		{"LUU", Clock{Service: true}, "clock", "TSO service", "TSO servers"},
		{"LUUHH", ticks, "member-failed", "without pd-4 and pd-5", "2 of these:"},
	} {
		r := Judge(members(tt.members), tt.clock, "prod")
		if r.Name != tt.name || !strings.Contains(r.Summary, tt.summary) || !strings.Contains(r.Next, tt.next) {
			t.Errorf("%s %+v: got %s: %s; %s", tt.members, tt.clock, r.Name, r.Summary, r.Next)
		}
	}

	stuck := members("RRR")
	stuck[1].Leader = true
	if r := Judge(stuck, Clock{}, ""); r.Name != "write-hangs" || !strings.Contains(r.Next, "10.0.1.2:2379") {
		t.Errorf("the leader's disk hangs: %+v", r.Finding)
	}

	if r := Judge(members("LUUUD"), ticks, ""); r.Evidence[0] != "it can lose 1 more member" ||
		r.Next != "start PD on 10.0.1.5:2379" {
		t.Errorf("five members, one down: %+v", r.Finding)
	}
}
