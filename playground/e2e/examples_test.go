package e2e

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// examples/README.md lists every example, and a script or a Go test runs it. One script runs all jq recipes.
func TestEveryExampleIsListedAndRun(t *testing.T) {
	var scripts []byte

	for _, pattern := range []string{
		"testdata/example_*.txtar", root + "/examples/*_test.go", root + "/internal/host/monitoring/testdata/*_test.yml",
	} {
		for _, file := range sure(filepath.Glob(pattern)) {
			scripts = append(scripts, sure(os.ReadFile(file))...)
		}
	}

	examples := os.DirFS(root + "/examples")
	list := string(sure(fs.ReadFile(examples, "README.md")))

	for _, name := range sure(fs.Glob(examples, "*/*")) {
		if !strings.Contains(list, "]("+name+")") {
			t.Errorf("examples/README.md does not list %s", name)
		}

		if filepath.Ext(name) != ".jq" && !bytes.Contains(scripts, []byte(name)) {
			t.Errorf("no script runs examples/%s", name)
		}
	}
}
