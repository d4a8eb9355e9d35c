package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// writes.md has a row for each kind of key in PD, and for each file in the state directory, that the code names.
func TestWritesListsAllState(t *testing.T) {
	page, err := os.ReadFile("writes.md")
	if err != nil {
		t.Fatal(err)
	}

	code := readCode(t, "../cmd", "../internal", "../pdclient")

	for pattern, prefix := range map[string]string{
		`\bPrefix ?\+ ?"([a-z-]+/?)`:                     "/ebb/",
		`"(/ebb/[a-z-]+/?|/config/ttl/)`:                 "",
		`\.StateDir, (?:fmt\.Sprintf\()?"([a-z.-]+)["%]`: "",
	} {
		matches := regexp.MustCompile(pattern).FindAllStringSubmatch(code, -1)
		if len(matches) == 0 {
			t.Errorf("no code matches %s; update the pattern", pattern)
		}

		for _, m := range matches {
			if !strings.Contains(string(page), "\n| `"+prefix+m[1]) {
				t.Errorf("writes.md has no row for %s%s", prefix, m[1])
			}
		}
	}
}

// readCode returns the contents of the Go files below the directories, without tests.
func readCode(t *testing.T, dirs ...string) string {
	t.Helper()

	var code strings.Builder

	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}

			text, err := os.ReadFile(path)
			code.Write(text)

			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	return code.String()
}
