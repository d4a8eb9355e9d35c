package advice_test

import (
	"encoding/json"
	"testing"

	"ebb/internal/analysis/advice"
)

var (
	prod   = advice.ClusterArgs{Words: "prod"}
	pdOnly = advice.ClusterArgs{Words: "-u pd:2379", IsPDOnly: true}
)

func TestCommandLine(t *testing.T) {
	t.Parallel()

	for want, command := range map[string]advice.Command{
		"ebb pd health":                         advice.PDHealth.With(),
		"ebb scale-in prod -N 4,5 --prune":      advice.ScaleIn.On(prod, 4, 5).With(advice.ThenPrune),
		"ebb watch -u pd -N '4,[::1]:20160'":    advice.Watch.On(advice.ClusterArgs{Words: "-u pd"}, 4).WithNodes("[::1]:20160"),
		"ebb region prod 7":                     advice.Region.On(prod).WithArgs("7"),
		"ebb prune prod --confirm-dir 'h:/a b'": advice.Prune.On(prod).With(advice.ConfirmDir("h:/a b")),
		"ebb fence prod --accept-risk=a,b":      advice.Fence.On(prod).With(advice.AcceptRisk("a", "b")),
	} {
		if got := command.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCommandWithoutTopology(t *testing.T) {
	t.Parallel()

	const elsewhere = " (on the machine that has the topology)"

	for want, command := range map[string]advice.Command{
		"ebb prune CLUSTER -N 4" + elsewhere:            advice.Prune.On(pdOnly, 4),
		"ebb scale-in CLUSTER -N 4 --prune" + elsewhere: advice.ScaleIn.On(pdOnly, 4).With(advice.ThenPrune),
		"ebb resume CLUSTER" + elsewhere:                {Action: advice.Resume, ClusterArgs: pdOnly, NeedsTopology: true},
		"ebb resume -u pd:2379":                         advice.Resume.On(pdOnly),
		"ebb prune prod -u pd:2379 -N 4":                advice.Prune.On(advice.ClusterArgs{Words: "prod -u pd:2379"}, 4),
	} {
		if got := command.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAlternatives(t *testing.T) {
	t.Parallel()

	a, b, c := advice.Text("a"), advice.Text("b"), advice.Text("c")

	for _, tt := range []struct {
		name       string
		advice     advice.Advice
		text, line string
	}{
		{"none", advice.OneOf(advice.Advice{}), "", ""},
		{"one", advice.Choose(2, advice.Advice{}, a), "a", "a"},
		{"nested", advice.OneOf(advice.OneOf(a, b), c), "one of these:\n- a\n- b\n- c", "a; or b; or c"},
		{"two needed", advice.Choose(2, a, b), "2 of these:\n- a\n- b", "2 of these: a; or b"},
		{"embedded", advice.New("then %v", advice.OneOf(a, b)), "then one of these:\n- a\n- b", "then a; or b"},
	} {
		if text, line := tt.advice.String(), tt.advice.Line(); text != tt.text || line != tt.line {
			t.Errorf("%s: got %q and %q, want %q and %q", tt.name, text, line, tt.text, tt.line)
		}
	}
}

func TestRecommendsIgnoresText(t *testing.T) {
	t.Parallel()

	a := advice.New("later, %v", advice.OneOf(advice.Text("not ebb fence"), advice.Prune.On(prod, 4).Advice()))
	if !a.Recommends(advice.Prune) || a.Recommends(advice.Fence) {
		t.Errorf("%q recommends %v, want only prune", a, a.Commands())
	}
}

func TestJSONIsAString(t *testing.T) {
	t.Parallel()

	const want = `["follow it: ebb watch prod"]`

	var read []advice.Advice
	if err := json.Unmarshal([]byte(want), &read); err != nil {
		t.Fatal(err)
	}

	for _, list := range [][]advice.Advice{read, {advice.New("follow it: %v", advice.Watch.On(prod))}} {
		if got, err := json.Marshal(list); err != nil || string(got) != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
