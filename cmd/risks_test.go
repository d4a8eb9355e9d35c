package cmd

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ebb/internal/x/lists"
)

// riskDeclaration matches a constant such as RiskUnfenced, or a literal in the field Risk.
var riskDeclaration = regexp.MustCompile(`\b[rR]isk(?:[A-Z]\w*)?(?::| +=) +"([a-z][a-z-]*)"`)

func TestKnownRisksAreComplete(t *testing.T) {
	var declared []string

	err := filepath.WalkDir("../internal", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}

		source, err := os.ReadFile(path)
		for _, m := range riskDeclaration.FindAllSubmatch(source, -1) {
			declared = append(declared, string(m[1]))
		}

		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	listed := lists.Map(knownRisks, func(r knownRisk) string { return r.name })
	slices.Sort(listed)
	slices.Sort(declared)

	if declared = slices.Compact(declared); !slices.Equal(listed, declared) {
		t.Errorf("knownRisks has\n%v\nthe code declares\n%v", listed, declared)
	}
}

func TestKnownRisksNameTheCommandsThatAcceptRisks(t *testing.T) {
	var listed, accepting []string

	for _, r := range knownRisks {
		listed = append(listed, r.commands...)
	}

	for _, c := range commands(t) {
		if c.Flags().Lookup("accept-risk") != nil {
			accepting = append(accepting, strings.TrimPrefix(c.CommandPath(), "ebb "))
		}
	}

	slices.Sort(listed)
	slices.Sort(accepting)

	if listed = slices.Compact(listed); !slices.Equal(listed, accepting) {
		t.Errorf("knownRisks names %q, but these commands have --accept-risk: %q", listed, accepting)
	}
}
