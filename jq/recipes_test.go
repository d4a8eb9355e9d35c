package jq

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The examples for regions run while regions arrive.
func TestRecipesStream(t *testing.T) {
	files, err := filepath.Glob("../examples/jq/*.jq")
	if err != nil {
		t.Fatal(err)
	}

	args := map[string]string{"a": "1", "b": "2", "store": "4", "want": "3", "zones": "{}", "label": "zone"}

	checked := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		if !strings.Contains(string(source), ".regions[]") {
			continue
		}

		checked++

		if p, err := Compile(string(source), Options{Args: args, Array: "regions"}); err != nil || !p.Streams() {
			t.Errorf("%s: needs the whole document; %v", file, err)
		}
	}

	if checked < 8 {
		t.Errorf("only %d of %d recipes go through Regions", checked, len(files))
	}
}
