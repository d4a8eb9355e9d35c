package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ARCHITECTURE.md names every package of the product, and only paths that exist.
func TestArchitectureMatchesTree(t *testing.T) {
	text, err := os.ReadFile("../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}

	glob := func(pattern string) []string {
		found, _ := filepath.Glob(pattern) // an invalid pattern matches nothing
		return found
	}

	for _, path := range regexp.MustCompile("`([a-z]+/[a-z_/.*]+)`").FindAllSubmatch(text, -1) {
		exists := func(dir string) bool { return glob(filepath.Join("..", dir, string(path[1]))) != nil }
		if !slices.ContainsFunc([]string{".", "internal", "internal/*"}, exists) {
			t.Errorf("%s does not exist", path[1])
		}
	}

	_, packages, _ := strings.Cut(string(text), "\n## Packages\n")
	diagram := strings.Split(packages, "```")[1]
	isSummarized := regexp.MustCompile(`internal/(text|x|cli|testing)/|test$|testdata$`).MatchString

	for _, file := range glob("../internal/*/*/*.go") {
		if dir := filepath.Dir(file); !isSummarized(dir) && !regexp.MustCompile(`\b`+filepath.Base(dir)+`\b`).MatchString(diagram) {
			t.Fatalf("the diagram of the packages lacks %s", dir)
		}
	}
}
