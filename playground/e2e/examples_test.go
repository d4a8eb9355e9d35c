package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// examples is the directory of the examples, as seen from here.
const examples = "../../examples"

// exampleFiles lists the files in examples/.
func exampleFiles(t *testing.T) []string {
	t.Helper()
	var found []string

	err := filepath.WalkDir(examples, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			name, _ := filepath.Rel(examples, path) // both are relative
			found = append(found, name)
		}

		return err
	})
	if err != nil || len(found) == 0 {
		t.Fatalf("%d examples: %v", len(found), err)
	}

	return found
}

// exampleFile is the path of an example.
func exampleFile(t testing.TB, name string) string {
	t.Helper()

	path, err := filepath.Abs(filepath.Join(examples, name))
	if err != nil {
		t.Fatal(err)
	}

	return path
}

func readExample(t testing.TB, name string) []byte {
	t.Helper()

	text, err := os.ReadFile(exampleFile(t, name))
	if err != nil {
		t.Fatal(err)
	}

	return text
}

// examples/README.md lists every example, and a test of this package reads it.
func TestEveryExampleIsListedAndRun(t *testing.T) {
	files, _ := filepath.Glob("example_*_test.go") // the pattern is well formed

	var tests strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		tests.Write(text)
	}

	list := string(readExample(t, "README.md"))

	for _, name := range exampleFiles(t) {
		if filepath.Dir(name) == "." {
			continue // the list itself, and what make demo runs
		}

		if !strings.Contains(list, "]("+name+")") {
			t.Errorf("examples/README.md does not list %s", name)
		}

		if filepath.Ext(name) != ".jq" && !strings.Contains(tests.String(), strconv.Quote(name)) {
			t.Errorf("no test runs examples/%s", name)
		}
	}
}
