package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestCompatRunsMainCommands fails if make compat loses a command because a script was renamed or deleted.
func TestCompatRunsMainCommands(t *testing.T) {
	var scripts []byte
	for _, file := range sure(filepath.Glob("testdata/compat_*.txtar")) {
		scripts = append(scripts, sure(os.ReadFile(file))...)
	}

	// docs/versions.md promises these commands. wait-cause runs ebb diagnose.
	for _, command := range []string{
		"ebb display", "ebb check", "ebb scale-in .*--prune", "ebb watch", "ebb cancel-offline", "ebb prune",
		"ebb force-remove", "ebb orphans apply", "wait-cause", "ebb audit", "ebb pause", "ebb resume", "ebb tune",
		"ebb pd backup", "ebb pd restore", "ebb pd resume",
	} {
		if !regexp.MustCompile(`(?m)^(start )?` + command + `\b`).Match(scripts) {
			t.Errorf("no script testdata/compat_*.txtar runs %s", command)
		}
	}
}
