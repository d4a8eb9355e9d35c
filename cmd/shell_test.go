package cmd

import (
	"fmt"
	"testing"

	"ebb/internal/cli/ui"
	"ebb/internal/session"
)

// A line that selects a cluster with any flag inherits none of the shell's cluster flags.
func TestDefaultCluster(t *testing.T) {
	in := func(variable string, cluster session.Options) *Env {
		streams := ui.NewTestStreams("")
		streams.Setenv("EBB_CLUSTER", variable)
		env := NewEnv(streams.Streams)
		env.ShellCluster = cluster

		return env
	}

	shell := in("other", session.Options{Cluster: "prod", PDEndpoints: []string{"http://a", "http://b"}, ClusterID: 7})
	for _, tt := range []struct {
		env  *Env
		line session.Options
		want string
		id   uint64
	}{
		{shell, session.Options{}, "prod -u http://a,http://b", 7},
		{shell, session.Options{ClusterID: 8}, "prod -u http://a,http://b", 8},
		{shell, session.Options{Cluster: "other"}, "other", 0},
		{shell, session.Options{TopologyPath: "x.yaml"}, "-t x.yaml", 0},
		{shell, session.Options{PDEndpoints: []string{"http://c"}}, "-u http://c", 0},
		{in("", session.Options{}), session.Options{}, "", 0},
		{in("prod", session.Options{}), session.Options{}, "prod", 0},
		{in("prod", session.Options{}), session.Options{Cluster: "other"}, "other", 0},
	} {
		if got := withDefaultCluster(tt.env, tt.line); got.Args().Words != tt.want || got.ClusterID != tt.id {
			t.Errorf("%+v becomes %q, %d, want %q, %d", tt.line, got.Args().Words, got.ClusterID, tt.want, tt.id)
		}
	}
}

// The shell rejects a line that it cannot parse fully. Each of these lines would change the cluster if a
// part were ignored or misread.
func TestShellRejectsInvalidLines(t *testing.T) {
	for line, want := range map[string]string{
		`prune --yes "--keep-data`:      "[] not run: Unterminated double-quoted string",
		`prune --yes '--keep-data`:      "[] not run: Unterminated single-quoted string",
		`prune --yes \`:                 "[] not run: Unterminated backslash-escape",
		`prune --yes; display`:          "[] not run: ; is not supported",
		`prune --yes > plan --dry-run`:  "[] not run: > is not supported",
		`prune --yes | less`:            "[] not run: pipes are not supported",
		`prune --yes “--keep-data”`:     "[] not run: “ is not an ASCII quote or dash",
		`prune --yes —keep-data`:        "[] not run: — is not an ASCII quote or dash",
		"prune --yes\u00a0--keep-data":  "[] not run: the line contains an invisible character",
		`prune --yes -N "$STORE"`:       "[] not run: variables are not expanded",
		`prune --yes -N $STORE`:         "[] not run: variables are not expanded",
		"prune --yes -N `cat stores`":   "[] not run: variables are not expanded",
		`prune --yes -t ~/a.yaml`:       "[] not run: ~ is not expanded",
		`# prune --yes`:                 "[] <nil>",
		"prune # it's; go\n--keep-data": `["prune" "--keep-data"] <nil>`,

		`ebb store --jq '"a;b“—”" | $x' "a #b|" c#d \#e`: `["store" "--jq" "\"a;b“—”\" | $x" "a #b|" "c#d" "#e"] <nil>`,
	} {
		words, err := splitLine(line)
		if got := fmt.Sprintf("%q %v", words, err); got != want {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}
