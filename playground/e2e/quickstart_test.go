package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestQuickStart types the quick start of README.md, and breaks a store as the page on
// the playground does.
func TestQuickStart(t *testing.T) {
	t.Parallel()

	dir, path := playgroundProgram(t)
	var script strings.Builder
	script.WriteString("set -euo pipefail\n")

	for _, section := range [][2]string{{"README.md", "## Quick start"}, {"docs/playground.md", "# Playground"}} {
		text, err := os.ReadFile(filepath.Join("../..", section[0]))
		if err != nil {
			t.Fatal(err)
		}

		_, body, ok := strings.Cut(string(text), section[1]+"\n")
		block := regexp.MustCompile("(?s)```console\n(.*?)```").FindStringSubmatch(body)
		if !ok || block == nil {
			t.Fatalf("%s has no commands below %s", section[0], section[1])
		}

		for line := range strings.Lines(block[1]) {
			command := strings.ReplaceAll(strings.TrimPrefix(line, "$ "), "/tmp/play", dir+"/play")
			if strings.HasPrefix(command, "ebb scale-in") {
				command = strings.TrimSpace(command) + " --yes\n" // the reader is asked
			}

			script.WriteString(command)
		}
	}

	cmd := exec.CommandContext(t.Context(), "bash", "-c", script.String())
	cmd.Env = append(os.Environ(), "PATH="+path, "XDG_STATE_HOME="+dir+"/state")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "is Tombstone") {
		t.Errorf("%v\n%s\n%s", err, script.String(), out)
	}
}
