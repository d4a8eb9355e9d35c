package main

import (
	"maps"
	"slices"
	"testing"
)

func newTestPackages() map[string]*testPackage {
	packages := map[string]*testPackage{
		"jq": {module: ".", tests: []test{{name: "TestFilter", file: "jq/jq_test.go"}}},
		"cmd/clitest": {module: ".", paths: map[string][]string{"cmd/clitest/docs_test.go": {"docs"}}, tests: []test{
			{name: "TestDocs", file: "cmd/clitest/docs_test.go"},
			{name: "TestRebuild", file: "cmd/clitest/rebuild_test.go"},
		}},
		"playground/e2e": {module: "playground", tests: []test{
			{name: "TestChaos", file: "playground/e2e/chaos_test.go"},
			{name: "TestScripts/prune", file: "playground/e2e/testdata/prune.txtar"},
		}},
	}

	for dir, p := range packages {
		p.dir, p.selected = dir, make(map[string]bool)
	}

	return packages
}

func TestSelectTests(t *testing.T) {
	for file, want := range map[string][]string{
		"jq/jq.go":                            {"TestDocs", "TestRebuild", "jq"},
		"jq/jq_test.go":                       {"jq"},
		"docs/guides/dead-host.md":            {"TestDocs"},
		"playground/e2e/testdata/prune.txtar": {"TestScripts/prune"},
		"playground/e2e/chaos_test.go":        nil, // takes minutes
	} {
		packages := newTestPackages()
		selectTests(&change{files: map[string]string{file: ""}}, slices.Collect(maps.Values(packages)))

		var got []string

		for dir, p := range packages {
			if got = slices.AppendSeq(got, maps.Keys(p.selected)); p.isWhole {
				got = append(got, dir)
			}
		}

		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("a change of %s selects %q, want %q", file, got, want)
		}
	}
}

func TestSimilarScriptsComeFirst(t *testing.T) {
	const file = "internal/operation/forceremove/plan.go"

	tests := []test{
		{name: "TestScripts/display/wide", source: "ebb display --wide"},
		{name: "TestScripts/force-remove/basic", source: "ebb force-remove -N 5"},
		{name: "TestScripts/force-remove/again", source: "ebb force-remove -N 5 --keep-monitoring"},
	}

	ranked := rankTests(tests, &change{files: map[string]string{file: "if o.KeepMonitoring {"}}, []string{file})
	if want := []test{tests[2], tests[1], tests[0]}; !slices.Equal(ranked, want) {
		t.Errorf("got %v, want %v", ranked, want)
	}
}
