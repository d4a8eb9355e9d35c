package machine

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/x/lists"
)

// parse returns the cluster with a component for each word "ROLE[:STATE]". A star puts the component on the
// machine, and the state is Up unless it is given. The words +tso and +scheduling make PD need a microservice.
func parse(text string) *Cluster {
	c := &Cluster{Name: "prod", NeedsTSO: strings.Contains(text, "+tso"), NeedsScheduling: strings.Contains(text, "+scheduling")}

	for i, word := range strings.Fields(text) {
		word, isSelected := strings.CutPrefix(word, "*")
		role, state, _ := strings.Cut(word, ":")
		one := Component{Role: Role(role), Node: fmt.Sprintf("h%d:1", i+1), State: State(cmp.Or(state, "up")), IsSelected: isSelected}

		switch state {
		case "unknown":
			one.State = Unknown
		case "destroyed":
			one.State, one.IsDestroyed = Down, true
		}

		if one.Role == PD {
			one.Member = fmt.Sprint("pd-", i+1)
		}

		if word[0] != '+' {
			c.Components = append(c.Components, one)
		}
	}

	return c
}

func TestNeeds(t *testing.T) {
	const survives, refused, inconclusive = finding.OK, finding.Problem, finding.Inconclusive

	for _, tt := range []struct {
		cluster string
		loss    finding.Result
		// The other fields are patterns for the output of a view. An empty one means no output.
		hook, note, risk, outage string
	}{
		{cluster: "pd pd pd tidb", loss: survives},
		{cluster: "*pd pd pd", loss: survives, hook: "^PD pd-1 is also on h$", risk: "no spare member"},
		{cluster: "*pd pd pd pd pd", loss: survives, hook: "pd-1"},
		{cluster: "*pd:down pd pd", loss: survives, risk: "no spare member"},
		{cluster: "*pd:not-member pd pd pd", loss: survives},
		{cluster: "*pd *pd pd", loss: refused, hook: "pd-2 .* lose its quorum", note: "pd-1, PD member pd-2", risk: "1 of 3 .* first add a PD"},
		{cluster: "*pd pd:down pd", loss: refused, hook: "quorum", note: "quorum", risk: "tiup cluster start prod -N h2:1$"},
		{cluster: "*pd pd:destroyed pd", loss: refused, hook: "quorum", note: "quorum", risk: "first add a PD"},
		{cluster: "*pd pd:unwritable pd", loss: refused, hook: "quorum", note: "quorum", risk: "check the disks"},
		{cluster: "*pd pd:unreachable pd", loss: inconclusive, hook: "could not check", risk: "could not check"},

		{cluster: "*tso", loss: survives},
		{cluster: "*tso +tso", loss: refused, hook: "no TSO server", note: "no TSO server", risk: "first add a TSO server"},
		{cluster: "*tso tso +tso", loss: survives},
		{cluster: "*tso tso:down +tso", loss: refused, hook: "no TSO server", note: "TSO", risk: "start prod -N h2:1$"},
		{cluster: "*tso:down +tso", loss: refused, note: "TSO", risk: "TSO", outage: "no TSO server .* start prod -N h1:1$"},
		{cluster: "tso:destroyed +tso", loss: survives, outage: "add a TSO server"},
		{cluster: "+tso", loss: survives, outage: "start prod -R tso$"},

		{cluster: "*scheduling", loss: survives},
		{cluster: "scheduling:down", loss: survives},
		{cluster: "*scheduling +scheduling", loss: refused, hook: "no scheduling", note: "no scheduling", risk: "no scheduling"},
		{cluster: "scheduling:down +scheduling", loss: survives, outage: "no Region is migrated"},

		{cluster: "*tidb tidb", loss: survives},
		{cluster: "*tidb:unreachable", loss: refused, hook: "without tidb h1:1 on h, no TiDB", note: "no TiDB", risk: "first add a TiDB"},
		{cluster: "*tidb:unknown", loss: refused, note: "no TiDB", risk: "no TiDB"},
		{cluster: "*tidb tidb:unknown", loss: inconclusive, hook: "could not connect", risk: "could not connect"},
		{cluster: "tidb:down tidb:down", loss: survives, outage: "-N h1:1,h2:1$"},
		{cluster: "tidb:down tidb:unreachable", loss: survives},

		{cluster: "*tiflash-compute tiflash-compute", loss: survives},
		{cluster: "*tiflash-compute", loss: refused, hook: "no live TiFlash compute node"},
		{cluster: "*tiflash-compute:down", loss: refused, outage: "queries on TiFlash fail"},

		{cluster: "*prometheus *grafana", loss: survives, risk: "^tiup deletes the history of prometheus h1:1"},
	} {
		t.Run(tt.cluster, func(t *testing.T) {
			expect := func(view, pattern string, lines []string) {
				t.Helper()

				if got := strings.Join(lines, "; "); !regexp.MustCompile(cmp.Or(pattern, "^$")).MatchString(got) {
					t.Errorf("%s: got %q, want %q", view, got, pattern)
				}
			}

			c := parse(tt.cluster)
			if got := finding.Verdict(c.CheckLoss()); got != tt.loss {
				t.Errorf("loss: got %v, want %v: %v", got, tt.loss, c.CheckLoss())
			}

			expect("hook", tt.hook, c.PowerOffObstacles("h"))
			expect("note", tt.note, lists.Map(c.NoteNeeds("h"), func(f finding.Finding) string { return f.Summary }))
			expect("risk", tt.risk, lists.Map(c.RemovalRisks(false), advice.Advice.String))

			outages := parse(strings.ReplaceAll(tt.cluster, "*", "")).Outages()
			expect("outage", tt.outage, lists.Map(outages, func(o Outage) string { return o.Summary + " => " + o.Next.Line() }))
		})
	}
}
