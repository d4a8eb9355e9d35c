package cmd

import (
	"strings"
	"testing"

	"ebb/internal/analysis/advice"
	"ebb/internal/cli/ui"
)

func TestSameCommandUnderKubeRunOmitsTheForwardedAddress(t *testing.T) {
	streams := ui.NewTestStreams("")
	streams.Setenv(advice.KubeRunVariable, "ebb kube run basic --")

	env := NewEnv(streams.Streams)
	env.Args = strings.Fields("watch -N 4 --pd https://127.0.0.1:40000 --cacert a --cert b --key c")

	if got, want := env.sameCommand().String(), "ebb kube run basic -- watch -N 4"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
