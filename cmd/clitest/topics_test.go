package clitest

import (
	"os"
	"regexp"
	"testing"
)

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
