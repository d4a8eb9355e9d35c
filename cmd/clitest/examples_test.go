package clitest

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kballard/go-shellquote"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/cli/ui/uitest"
	"ebb/internal/testing/commandtest"
	"ebb/pdclient"
)

// exampleCommand returns the arguments of the ebb command in an example line, without pipes, redirections
// and the text around <( ).
func exampleCommand(t *testing.T, line string) []string {
	t.Helper()

	if inner := regexp.MustCompile(`<\((.*)\)`).FindStringSubmatch(line); inner != nil {
		line = inner[1]
	}

	quote := rune(0)
	for i, c := range line {
		switch {
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '\'' || c == '"'):
			quote = c
		}

		if quote == 0 && strings.ContainsRune("|<>", c) {
			line = line[:i]
			break
		}
	}

	words, err := splitCommand(line)
	if err != nil || words[0] != "ebb" {
		t.Fatalf("no command of ebb: %v", err)
	}

	return words[1:]
}

// splitCommand splits a command without its comment.
func splitCommand(line string) ([]string, error) {
	line, _, _ = strings.Cut(line, " # ")
	return shellquote.Split(line)
}

// isExampleComment reports whether a line of the examples in the help is a comment or a separator.
func isExampleComment(line string) bool { return line == "\n" || strings.HasPrefix(line, "  # ") }

// TestExamples runs the examples in the help up to their first PD request, to check that all flags and
// values are valid.
func TestExamples(t *testing.T) {
	dir := exampleFiles(t)
	for _, c := range commandtest.ListCommands(cmd.NewCommandTree()) {
		for line := range strings.Lines(c.Example) {
			if isExampleComment(line) {
				continue
			}

			line = strings.TrimSpace(line)
			t.Run(line, func(t *testing.T) {
				t.Parallel() // they wait for a PD to come back
				runExample(t, dir, line)
			})
		}
	}
}

// exampleFiles creates the files that the examples refer to.
func exampleFiles(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	const servers = "pd_servers:\n  - host: 10.0.1.4\ntikv_servers:\n  - host: 10.0.1.7\n  - host: 10.0.1.8\n"

	meta := "user: tidb\ntidb_version: v8.5.0\ntopology:\n  " + strings.TrimSpace(strings.ReplaceAll(servers, "\n",
		"\n  ")) + "\n"

	for name, content := range map[string]string{
		"topology.yaml": servers, "fence_ipmilan.sh": "#!/bin/sh\n",
		"tiup/storage/cluster/clusters/prod/meta.yaml": meta,
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}

		if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	t.Chdir(dir)
	t.Setenv("TIUP_HOME", filepath.Join(dir, "tiup"))
	t.Setenv("XDG_STATE_HOME", filepath.Join(dir, "state"))

	return dir
}

func runExample(t *testing.T, dir, line string) {
	args := exampleCommand(t, line)
	streams := ui.NewTestStreams("")
	streams.SetTTY(true, true, true)
	streams.Setenv("HOME", dir)
	env := cmd.NewEnv(streams.Streams)
	env.Prompter = uitest.NewPrompter(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	env.Sleep = func(ctx context.Context, _ time.Duration) error {
		cancel() // do not wait for a PD that is not there
		return ctx.Err()
	}

	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		config.Endpoints = []string{"http://127.0.0.1:1"}
		return pdclient.New(config)
	}

	env.Run = func(context.Context, string, []string, bool) error { return nil }
	code := cmd.Run(ctx, env, args)

	// These examples need something that the test lacks: a terminal, an operation, a bundle, samples, a
	// backup, a PD, a playground or Kubernetes.
	absent := slices.ContainsFunc([]string{
		"ebb shell",
		"--from bundle.json",
		"--html",
		"ebb pd restore",
		"ebb pd health",
		"ebb kube",
		"playground",
	},
		func(s string) bool { return strings.Contains(line, s) })
	if code != cmd.ExitDone && code != cmd.ExitUnreachable && code != cmd.ExitInterrupted && !absent {
		t.Errorf("exit %d\n%s", code, streams.ErrBuf)
	}

	if text := streams.ErrBuf.String(); strings.Contains(text, "flag") || strings.Contains(text, "argument") {
		t.Errorf("exit %d\n%s", code, text)
	}
}
