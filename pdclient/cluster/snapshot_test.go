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
	for text, want := range map[string]Answer{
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

// The keys are encoded by hand, following the codec of TiDB.
func TestTableID(t *testing.T) {
	for text, want := range map[string]int64{
		"7480000000000000FF2D00000000000000F8":                   45,
		"7480000000000001FFC35F698000000000FF0000010000000000FA": 451,
		"6D44444C4A6F624C69FF7374000000000000F9":                 0, // metadata
		"7480000000000000FF":                                     0,
		"7480000000000000FF0000000000000000F7":                   0, // the id is cut off
		"7480000000000000002D00000000000000F8":                   0, // raw data
	} {
		key, _ := hex.DecodeString(text)
		if id, ok := TableID(key); id != want || ok != (want != 0) {
			t.Errorf("%s is of table %d, %t, want %d", text, id, ok, want)
		}
	}
}
