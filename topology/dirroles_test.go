package topology

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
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

// The list is from the host of a real TiFlash 8.5.1 with two data directories.
func TestEntriesIncludeAllFilesOfRealTiFlash(t *testing.T) {
	list, err := os.ReadFile("testdata/tiflash-files.txt")
	if err != nil {
		t.Fatal(err)
	}

	store := Instance{
		Role: RoleTiFlash, DataDirs: []string{"/disk1/flash", "/disk2/flash"},
		DeployDir: "/deploy/tiflash-9000", LogDir: "/deploy/tiflash-9000/log",
	}
	exporters := Monitored{DataDir: "/data/monitor-9100", DeployDir: "/deploy/monitor-9100", LogDir: "/deploy/monitor-9100/log"}

	var entries []Entries
	for _, dir := range append(store.Directories(), exporters.Directories()...) {
		entries = append(entries, dir.Entries()...)
	}

	for name := range strings.FieldsSeq(string(list)) {
		isListed := func(e Entries) bool { return e.Covers("/"+name) || IsWithin(e.Dir, "/"+name) }
		if !slices.ContainsFunc(entries, isListed) {
			t.Errorf("%s would remain", name)
		}
	}
}
