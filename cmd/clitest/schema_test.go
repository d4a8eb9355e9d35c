package clitest

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ebb/cmd"
	"ebb/internal/testing/golden"
	"ebb/internal/testing/schematest"
)

// TestSchema keeps docs/schema.json in step with the types that are printed, and checks their names.
func TestSchema(t *testing.T) {
	golden.Check(t, "../../../docs/schema.json", schematest.Generate(t, "../..", cmd.JSONTypes()))
}

// sourceFiles returns the Go files of the packages that ebb is built from, without tests. It does not walk the
// repository: go test would then discard its cached result whenever bin or .git changes.
func sourceFiles(t *testing.T) (paths []string) {
	t.Helper()

	packages, err := exec.Command("go", "list", "-deps", "../ebb").Output()
	if err != nil {
		t.Fatalf("list the packages of ebb: %v", err)
	}

	for name := range strings.FieldsSeq(string(packages)) {
		if dir, ok := strings.CutPrefix(name, "ebb/"); ok {
			files, _ := filepath.Glob(filepath.Join("../..", dir, "*.go")) // the pattern is valid
			paths = append(paths, files...)
		}
	}

	return slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") })
}
