package cmd

import (
	"strings"
	"testing"

	"ebb/internal/ui"
)

// A line that names a part of a cluster names all of it.
func TestUsualCluster(t *testing.T) {
	in := func(variable string, cluster clusterChoice) *Env {
		streams := ui.Test("")
		streams.Setenv("EBB_CLUSTER", variable)
		env := systemEnv(streams.Streams)
		env.cluster = cluster

		return env
	}

	shell := in("other", clusterChoice{name: "prod", pd: []string{"http://a", "http://b"}, clusterID: 7})
	for _, tt := range []struct {
		env  *Env
		line clusterChoice
		want string
		id   uint64
	}{
		{shell, clusterChoice{}, "prod -u http://a,http://b", 7},
		{shell, clusterChoice{clusterID: 8}, "prod -u http://a,http://b", 8},
		{shell, clusterChoice{name: "other"}, "other", 0},
		{shell, clusterChoice{topologyPath: "x.yaml"}, "-t x.yaml", 0},
		{shell, clusterChoice{pd: []string{"http://c"}}, "-u http://c", 0},
		{in("", clusterChoice{}), clusterChoice{}, "", 0},
		{in("prod", clusterChoice{}), clusterChoice{}, "prod", 0},
		{in("prod", clusterChoice{}), clusterChoice{name: "other"}, "other", 0},
	} {
		if got := tt.line.orUsual(tt.env); got.flags() != tt.want || got.clusterID != tt.id {
			t.Errorf("%+v becomes %q, %d, want %q, %d", tt.line, got.flags(), got.clusterID, tt.want, tt.id)
		}
	}
}

func TestShellCompletion(t *testing.T) {
	pd := mixedPD(t)
	s := &shell{env: systemEnv(ui.Test("").Streams)}
	s.env.inShell, s.env.cluster = true, clusterChoice{pd: pd.URLs()[:1], pdTimeout: usualPDTimeout}
	complete := s.complete(t.Context())
	for _, tt := range []struct {
		line string // | is the cursor
		want string
		show string // part of what is shown when nothing is certain
	}{
		{"sca|", "scale-in |", ""},
		{"ebb sca|", "ebb scale-in |", ""},
		{"ex|", "ex|", "exit"},
		{"qui|", "quit |", ""},
		{"she|", "she|", ""},
		{"scale-in -N |", "scale-in -N 10.0.1.|", ""},
		{"scale-in -N 10.0.1.|", "scale-in -N 10.0.1.|", "10.0.1.41:20160  store 41, Down"},
		{"scale-in -N 10.0.1.4|", "scale-in -N 10.0.1.41:20160 |", ""},
		{"scale-in -N 10.0.1.4| --dry-run", "scale-in -N 10.0.1.41:20160| --dry-run", ""},
		{"scale-in -N 1,4|", "scale-in -N 1,41 |", ""},
		{"cancel-offline -N |", "cancel-offline -N 10.0.1.2:20160 |", ""},
		{"scale-in --dry|", "scale-in --dry-run |", ""},
		{"region --store |", "region --store |", "41"},
		{"region --jq '.regions[]|", "region --jq '.regions[]|", ""},
		{"scale-in 'x'|", "scale-in 'x'|", ""},
		{"display -t 'topo'|", "display -t 'topo'|", ""},
		{"nonsense |", "nonsense |", ""},
	} {
		pos := strings.LastIndex(tt.line, "|")
		line, at, shown := complete(tt.line[:pos]+tt.line[pos+1:], pos)
		if got := line[:at] + "|" + line[at:]; got != tt.want {
			t.Errorf("%q becomes %q, want %q", tt.line, got, tt.want)
		}

		if got := strings.Join(shown, "\n"); !strings.Contains(got, tt.show) {
			t.Errorf("%q shows %q, want %q in it", tt.line, got, tt.show)
		}
	}

	pd.ExpectWrites(t)
}
