package cluster

import (
	"encoding/hex"
	"strings"
	"testing"
)

func TestRuleIndexAt(t *testing.T) {
	rule := func(group, id, start, end string) Rule {
		return Rule{GroupID: group, ID: id, StartKey: []byte(start), EndKey: []byte(end), Role: RoleVoter, Count: 3}
	}

	override := rule("tiflash", "all", "m", "p")
	override.Override = true

	x := NewRuleIndex([]Rule{
		rule("pd", "default", "", ""),
		rule("tiflash", "a", "b", "d"),
		rule("tiflash", "b", "c", "n"),
		override,
		rule("zz", "last", "x", ""),
	}, []RuleGroup{{ID: "zz", Override: true}})

	// A Region that crosses a boundary has no rules.
	for keys, want := range map[string]string{
		"-b":    "pd/default",
		"ba-bb": "pd/default tiflash/a",
		"c-d":   "pd/default tiflash/a tiflash/b",
		"d-m":   "pd/default tiflash/b",
		"m-n":   "pd/default tiflash/all tiflash/b",
		"n-p":   "pd/default tiflash/all",
		"x-":    "zz/last",
		"-":     "",
		"a-c":   "",
		"w-":    "",
		"w-xa":  "",
	} {
		var got []string

		start, end, _ := strings.Cut(keys, "-")
		for _, r := range x.At(&Region{StartKey: []byte(start), EndKey: []byte(end)}) {
			got = append(got, r.Name())
		}

		if strings.Join(got, " ") != want {
			t.Errorf("rules of %s are %v, want %s", keys, got, want)
		}
	}
}

func TestParseRelease(t *testing.T) {
	for text, want := range map[string]Release{
		"v8.5.3": {8, 5, 3}, " 6.5.12-20240101 ": {6, 5, 12}, "v9.0.0-beta.2.pre": {9, 0, 0}, "v8.5-alpha": {8, 5, 0},
		"None": {}, "": {}, "v8": {}, "v7.5.x": {}, "8.-5.1": {},
	} {
		if got := ParseRelease(text); got != want {
			t.Errorf("%q is %+v, want %+v", text, got, want)
		}
	}

	// PD 8.5 keeps a store with Regions Offline, whoever leads.
	for text, want := range map[string]Ternary{
		"v26.3.1": Yes, "v27.1.0": Yes, "v8.5.7": No, "v9.0.0-beta.2.pre": Inconclusive, "None": Inconclusive,
	} {
		if got := ParseRelease(text).Reached(26, 3); got != want {
			t.Errorf("%q has reached 26.3: %v, want %v", text, got, want)
		}

		if warns := PDLeaderWarning(text) != ""; warns != (want != No && text != "None") {
			t.Errorf("%q: warning of a new PD leader: %t", text, warns)
		}
	}
}

func TestHasLimitTTL(t *testing.T) {
	for text, want := range map[string]bool{
		"v6.1.7": true, "v7.6.0": true, "v8.5.99": true,
		"v8.6.0-alpha": false, "v9.0.0-beta.2.pre": false, "v10.0.0": false, "v26.2.0": false, "v26.3.1": false, "None": false,
	} {
		if got := ParseRelease(text).HasLimitTTL(); got != want {
			t.Errorf("%q: got %t, want %t", text, got, want)
		}
	}
}

// The keys are encoded by hand, following the codec of TiDB.
func TestTableOfKey(t *testing.T) {
	for text, want := range map[string]Table{
		"7480000000000000FF2D00000000000000F8":                   {ID: 45},
		"7480000000000001FFC35F698000000000FF0000010000000000FA": {ID: 451},
		"7800000774800000FF000000002D000000FC":                   {Keyspace{7, true}, 45},
		"7800000074800000FF000000002D5F7200FE":                   {Keyspace{0, true}, 45},
		"7800000700000000FB":                                     {}, // the start of a keyspace
		"7200000774800000FF000000002D000000FC":                   {}, // raw data in a keyspace
		"6D44444C4A6F624C69FF7374000000000000F9":                 {}, // metadata
		"7480000000000000FF":                                     {},
		"7480000000000000FF0000000000000000F7":                   {}, // the id is cut off
		"7480000000000000002D00000000000000F8":                   {}, // raw data
		"7430303030303030FF3100000000000000F8":                   {}, // "t00000001" of another client
		"74C3A96C6570686FFF6E00000000000000F8":                   {}, // UTF-8 text
		"7480000000000000FF2D41000000000000F9":                   {}, // neither a row nor an index
	} {
		key, _ := hex.DecodeString(text)
		if got, ok := TableOfKey(key); got != want || ok != (want != Table{}) {
			t.Errorf("%s is of table %v, %t, want %v", text, got, ok, want)
		}
	}
}
