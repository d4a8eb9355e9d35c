package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ebb/internal/analysis/diagnose"
)

const causesDir = "../../docs/causes"

// Rules and cause pages correspond one to one, and their contents match.
func TestCausePages(t *testing.T) {
	index, err := os.ReadFile(causesDir + "/README.md")
	if err != nil {
		t.Fatal(err)
	}

	known := map[string]bool{"README.md": true, "zh-CN": true}
	for _, r := range diagnose.Catalog() {
		name := r.Name + ".md"
		known[name] = true

		data, err := os.ReadFile(filepath.Join(causesDir, name))
		if err != nil {
			t.Error(err)
			continue
		}

		text := string(data)
		if first, _, _ := strings.Cut(text, "\n"); first != fmt.Sprintf("# %s: %s", r.Name, r.Title) {
			t.Errorf("%s: title %q, of the rule %q", name, first, r.Title)
		}

		for _, want := range []string{
			"\nResult: ", "\n## Symptoms\n", "\n## Cause\n",
			"\n## Detection\n", "\n## Solution\n", "\nRisk: ", "\n## Limitations\n",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%s: has no %q", name, strings.TrimSpace(want))
			}
		}

		if line := fmt.Sprintf("| [%s](%s) | %s | ", r.Name, name, r.Title); !strings.Contains(string(index), line) {
			t.Errorf("README.md: has no row %q", line)
		}
	}

	files, err := os.ReadDir(causesDir)
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range files {
		if !known[f.Name()] {
			t.Errorf("%s: there is no such rule", f.Name())
		}
	}
}

// The index of causes states correctly which of them a playground scenario covers.
func TestCauseIndexListsTestCoverage(t *testing.T) {
	files, err := filepath.Glob("../../playground/e2e/testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}

	named := make(map[string]bool)
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		for _, m := range regexp.MustCompile(`cause(?: |\(")([a-z-]+)`).FindAllStringSubmatch(string(data), -1) {
			named[m[1]] = true
		}
	}

	index, err := os.ReadFile(causesDir + "/README.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, r := range diagnose.Catalog() {
		if excused := strings.Contains(string(index), "\n- `"+r.Name+"`: "); excused == named[r.Name] {
			t.Errorf("%s: the playground has it: %t; README.md says why it cannot: %t", r.Name, named[r.Name], excused)
		}
	}
}

func TestCommandsInCausePages(t *testing.T) {
	files, err := filepath.Glob(causesDir + "/*.md")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}

	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		inside, commands := false, 0
		for line := range strings.Lines(string(data)) {
			line = strings.TrimSpace(line)
			switch {
			case strings.HasPrefix(line, "```"):
				inside = !inside
			case inside && strings.HasPrefix(line, "ebb "):
				commands++
			case inside && !strings.HasPrefix(line, "# "):
				t.Errorf("%s: %q is neither a command of ebb nor a comment", filepath.Base(file), line)
			}
		}

		if commands == 0 {
			t.Errorf("%s: no command", filepath.Base(file))
		}
	}
}
