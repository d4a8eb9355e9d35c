package scripttest

import (
	"os"
	"path/filepath"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"testing"

	"ebb/internal/testing/commandtest"
)

var (
	// negationPattern matches an assertion that the output lacks a text. The group is the text, with its quotes.
	negationPattern = regexp.MustCompile(`(?m)^! (?:stdout|stderr|expect-output) (\S*'.*'\S*|\S+).*$`)
	// computedPattern matches the parts of a message that ebb computes: numbers, the nouns that come with a number,
	// punctuation, and the start of a command.
	computedPattern = regexp.MustCompile(`\b(stores?|regions?|nodes?|ebb)\b|[^a-z ]`)
	variablePattern = regexp.MustCompile(`\$\w+`)
	// noInputPattern matches the comments and the negations of a script.
	noInputPattern = regexp.MustCompile(`(?m)^[#!].*$`)
)

// TestNegationsCanFail finds the assertions that pass only because a message has been reworded. Each phrase that a script
// forbids must occur in a string of the source, or be an input of that script.
func TestNegationsCanFail(t *testing.T) {
	t.Parallel()

	fakeHosts, err := os.ReadFile("host_test.go") // ebb prints their errors
	if err != nil {
		t.Fatal(err)
	}

	messages := []string{string(fakeHosts)}

	for name, lines := range commandtest.ReadTexts(t, "../..") {
		if filepath.Ext(name) == ".go" {
			messages = append(messages, lines...)
		}
	}

	source := strings.ToLower(strings.Join(messages, "\n"))

	// The patterns are valid.
	scripts, _ := filepath.Glob("testdata/*/*.txtar")
	withRealPD, _ := filepath.Glob("../../playground/e2e/testdata/*.txtar")

	for _, name := range slices.Concat(scripts, withRealPD) {
		script, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}

		inputs := strings.ToLower(noInputPattern.ReplaceAllString(string(script), ""))

		for _, match := range negationPattern.FindAllStringSubmatch(string(script), -1) {
			pattern, err := parseArgument(match[1])
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}

			for _, phrase := range listPhrases(pattern) {
				if !strings.Contains(source, phrase) && !strings.Contains(inputs, phrase) {
					t.Errorf("%s: %s: ebb never prints %q", name, match[0], phrase)
				}
			}
		}
	}
}

// parseArgument parses a regular expression that is an argument in a script. Variables count as numbers, and line breaks
// as spaces.
func parseArgument(arg string) (*syntax.Regexp, error) {
	text := strings.NewReplacer("''", "'", "'", "", `\s+`, " ").Replace(arg)
	return syntax.Parse(variablePattern.ReplaceAllString(text, "0"), syntax.Perl)
}

// listPhrases returns the sequences of words in the literal text of a regular expression, in lower case.
func listPhrases(pattern *syntax.Regexp) (phrases []string) {
	if pattern.Op == syntax.OpLiteral {
		for _, phrase := range computedPattern.Split(strings.ToLower(string(pattern.Rune)), -1) {
			phrases = append(phrases, strings.TrimSpace(phrase))
		}
	}

	for _, sub := range pattern.Sub {
		phrases = append(phrases, listPhrases(sub)...)
	}

	return phrases
}
