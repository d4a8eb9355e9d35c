package clitest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ebb/cmd"
)

// The commands and flags that help topics mention exist.
func TestTopicsMentionExistingCommands(t *testing.T) {
	root := cmd.NewCommandTree()
	flags := map[string]bool{"--help": true, "--format": true, "--now": true} // --now is for systemctl
	for _, c := range allCommands(cmd.NewCommandTree()) {
		for _, line := range strings.Fields(c.Flags().FlagUsages() + c.PersistentFlags().FlagUsages()) {
			flags[strings.TrimRight(line, ",")] = true
		}
	}

	// In these phrases, ebb is the subject of a sentence.
	verbs := []string{
		"also", "asks", "blocks", "cannot", "changes", "cleans", "could", "counts", "deletes", "does", "edits", "fences",
		"has", "ignores", "is", "lifts", "logs", "queries", "recorded", "refuses", "reports", "requires", "restores",
		"retries", "sees", "stores", "therefore", "verifies", "waits",
	}

	topics := 0
	for _, topic := range root.Commands() {
		if topic.Runnable() || topic.HasSubCommands() {
			continue
		}

		topics++

		for _, match := range regexp.MustCompile(`\bebb\s+([a-z][a-z-]+)((?: [a-z]+)?)`).FindAllStringSubmatch(topic.Long,
			-1) {
			if c, _, err := root.Find([]string{match[1]}); (err != nil || c == root) && !slices.Contains(verbs, match[1]) {
				t.Errorf("help %s: no command %q", topic.Name(), match[0])
			}
		}

		for _, flag := range regexp.MustCompile(`(?m)(?:^|[ (])(--?[a-zA-Z][a-z-]*)`).FindAllStringSubmatch(topic.Long,
			-1) {
			if !flags[flag[1]] {
				t.Errorf("help %s: no flag %s", topic.Name(), flag[1])
			}
		}
	}

	if topics != 11 {
		t.Errorf("%d topics", topics)
	}
}

// The environment topic documents every variable that ebb reads.
func TestEnvironmentTopic(t *testing.T) {
	text, err := os.ReadFile("../topics/environment.txt")
	if err != nil {
		t.Fatal(err)
	}

	topic := string(text)
	getenv := regexp.MustCompile(`etenv\("([A-Z_]+)"\)`)
	found := 0

	for _, path := range sourceFiles(t) {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		for _, m := range getenv.FindAllStringSubmatch(string(source), -1) {
			found++

			if !regexp.MustCompile(`\b` + m[1] + `\b`).MatchString(topic) {
				t.Errorf("%s: %s is not in help environment", path, m[1])
			}
		}
	}

	if found < 7 {
		t.Errorf("found only %d variables", found)
	}
}
