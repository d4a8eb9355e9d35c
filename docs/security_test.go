package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each statement in the tables of SECURITY.md names tests that exist.
func TestSecurityStatementsHaveTests(t *testing.T) {
	exists := map[string]bool{}
	function := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)

	err := filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		exists[entry.Name()] = true
		exists[strings.TrimPrefix(path, "../cmd/scripttest/testdata/")] = true

		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}

		source, err := os.ReadFile(path)
		for _, match := range function.FindAllSubmatch(source, -1) {
			exists[string(match[1])] = true
		}

		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	text, err := os.ReadFile("../SECURITY.md")
	if err != nil {
		t.Fatal(err)
	}

	table := regexp.MustCompile(`\| Test \|\n.*\n((?:\|.*\n)+)`)
	name := regexp.MustCompile("`((?:Test|Fuzz)\\w+|[\\w/-]+\\.txtar)`")

	for _, rows := range table.FindAllStringSubmatch(string(text), -1) {
		for row := range strings.Lines(rows[1]) {
			names := name.FindAllStringSubmatch(row, -1)
			if names == nil {
				t.Errorf("no test: %s", row)
			}

			for _, match := range names {
				if !exists[match[1]] {
					t.Errorf("%s does not exist: %s", match[1], row)
				}
			}
		}
	}
}
