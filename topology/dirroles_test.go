package topology

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestEachRoleIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/files.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, layout := range dirLayouts {
		row := regexp.MustCompile(fmt.Sprintf(`(?im)^\| %s \| %s \|.*`, layout.component, layout.role)).Find(page)
		if row == nil {
			t.Errorf("no row for the %s directory of %s", layout.role, layout.component)
		}

		for _, key := range layout.keys {
			if !bytes.Contains(row, []byte("`"+key+"`")) {
				t.Errorf("the row for the %s directory of %s lacks %s", layout.role, layout.component, key)
			}
		}
	}
}

// The scripts on a host split their arguments at slashes, and match with POSIX expressions.
func TestEntriesAreSpecificAndPortable(t *testing.T) {
	for _, layout := range dirLayouts {
		for _, e := range layout.entries {
			if _, err := regexp.CompilePOSIX(e.Pattern()); err != nil || strings.Contains(e.Files+e.Trees, "/") {
				t.Errorf("invalid entries %+v: %v", e, err)
			}

			for name := range strings.FieldsSeq("archive backup bin conf data default system import log lost+found scripts tmp") {
				if e.Covers(e.Dir + "/" + name) {
					t.Errorf("the %s directory of %s loses everything named %s", layout.role, layout.component, name)
				}
			}
		}
	}
}
