package clitest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ebb/cmd"
	"ebb/internal/testing/commandtest"
)

// otherFlags matches the files in which a flag outside a command can be for another program.
var otherFlags = regexp.MustCompile(`^(kube/|playground/|docs/(kubernetes|playground|scripts|development|releasing|comparison)\.md|` +
	`cmd/usage(_hints)?\.go|internal/analysis/machine/)`)

// ebb accepts each command, topic, flag and value that its help, documents, examples and messages mention. The
// modules kube and playground have the same test for their commands.
func TestMentions(t *testing.T) {
	checker := commandtest.New(cmd.NewCommandTree(), "ebb")
	checker.CheckHelp(t)
	checker.CheckFiles(t, "../..", func(path string) bool { return !otherFlags.MatchString(path) })
}

// A message can name a command, but only package advice adds the selection of the cluster to one that the user is to run.
func TestHintsUseAdvice(t *testing.T) {
	checker := commandtest.New(cmd.NewCommandTree(), "ebb")
	texts := commandtest.ReadTexts(t, "../..")

	for _, path := range sourceFiles(t) {
		for _, line := range texts[strings.TrimPrefix(path, "../../")] {
			for _, m := range checker.Find(line) {
				needsCluster := m.Command.Flags().Lookup("pd") != nil && !slices.Contains(m.Flags, "help")
				isOrder := m.IsRecommended() && !strings.HasSuffix(m.Before, "you run ") // "until you run" describes
				isHint := !m.IsName() || isOrder || strings.HasSuffix(m.Before, ": ") && m.After == ""

				if needsCluster && isHint {
					t.Errorf("%s: build the command with package advice: %s", path, line)
				}
			}
		}
	}
}

// Each action of package advice is a command, and accepts the options that the source adds in the same expression.
// The scripts check the other combinations.
func TestAdviceSpelling(t *testing.T) {
	var source []byte

	for _, path := range sourceFiles(t) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		source = append(source, text...)
	}

	findAll := func(pattern string) [][]string {
		found := regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1)
		if len(found) < 12 {
			t.Errorf("found only %d matches of %s", len(found), pattern)
		}

		return found
	}

	var commands []string

	spelling := make(map[string]string) // by the name in Go

	for _, m := range findAll(`(?m)^\t([A-Z]\w+) +Action = "(.*?)"`) {
		spelling[m[1]] = m[2]
		commands = append(commands, m[2])
	}

	for _, m := range findAll(`(?m)^(?:\t|func )(\w+)(?: += |\(.*\) Option \{\s+return )Option\{(?:prefix: )?"(.*?) ?"`) {
		spelling[m[1]] = m[2]
	}

	for _, m := range findAll(`advice\.(\w+)(?:\.On\(|, )?[^()\n]*\)(?:\.With\w+\([^()]*\))*\.With\((advice\.[\w., ]*)`) {
		for option := range strings.SplitSeq(m[2], ", ") {
			if action := spelling[m[1]]; slices.Contains(commands, action) {
				commands = append(commands, action+" "+spelling[strings.TrimPrefix(option, "advice.")])
			}
		}
	}

	checker := commandtest.New(cmd.NewCommandTree(), "ebb")
	for _, command := range commands {
		if err := checker.Check("$ ebb " + command); err != nil {
			t.Error(err)
		}
	}
}

func TestMentionChecker(t *testing.T) {
	root := cmd.NewCommandTree()
	checker := commandtest.New(root, "ebb")
	prune, _, _ := root.Find([]string{"prune"})

	for line, want := range map[string]string{
		"ebb could not log in, and ebb diagnose names the cause": "",
		"`ebb prune prod -N 5 --cleanup=later|never`":            "",
		"add --keep-data, or use scale-in --one-by-one":          "",
		"run tiup cluster scale-in prod --force":                 "",
		"until ebb unfreeze ends it":                             `"unfreeze" is no command`,
		"ebb tasks lists them":                                   `"tasks" is no command`,
		"运行`ebb tasks`。":                                         `"tasks" is no command`,
		"use ebb orphans remove":                                 `"remove" is no command`,
		"see ebb help dangers":                                   `"dangers"`,
		"$ ebb display prod --keep-data | less":                  "ebb display has no flag",
		"ebb prune --cleanup=soon":                               "does not accept",
		"ebb scale-in --accept-risk=low-space,other":             "does not accept",
		"ebb display -o yaml":                                    "does not accept",
		"ebb watch --timeout 5":                                  "does not accept",
		"add --one-by-one":                                       "ebb prune has no flag",
		"tiup has failed; add --force":                           "ebb prune has no flag",
		"use display --keep-data":                                "ebb display has no flag",
	} {
		err := checker.Check(line, prune)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}
