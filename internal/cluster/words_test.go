package cluster

import (
	"slices"
	"testing"
	"time"
)

func TestWords(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{Plural(0, "Region"), "0 Regions"},
		{Plural(1, "Region"), "1 Region"},
		{Plural(2, "TiKV store"), "2 TiKV stores"},
		{Plural(1, "entry"), "1 entry"},
		{Plural(2, "entry"), "2 entries"},
		{Agree(0, "store", "is", "are"), "0 stores are"},
		{Agree(1, "store", "is", "are"), "1 store is"},
		{Agree(2, "store", "is", "are"), "2 stores are"},
		{(&Store{ID: 4, Address: "10.0.1.7:20160"}).String(), "store 4 (10.0.1.7:20160)"},
		{ShellWord("http://10.0.1.2:2379/pd"), "http://10.0.1.2:2379/pd"},
		{ShellWord("a&reboot"), "'a&reboot'"},
		{ShellWord("a;b"), "'a;b'"},
		{ShellWord("it's"), `'it'\''s'`},
		{ShellWord(""), "''"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}

func TestStoreIDs(t *testing.T) {
	if got := StoreIDs([]*Store{{ID: 4}, {ID: 1}}); !slices.Equal(got, []StoreID{4, 1}) {
		t.Errorf("got %v, want 4, 1", got)
	}

	if got := StoreIDs(nil); got == nil || len(got) > 0 { // [] in JSON, not null
		t.Errorf("of none: %#v", got)
	}
}

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0:                                       "0s",
		4*time.Minute + 40*time.Second:          "4m40s",
		59*time.Minute + 59600*time.Millisecond: "1h00m",
		2*time.Hour + 13*time.Minute:            "2h13m",
		23*time.Hour + 59*time.Minute:           "23h59m",
		76 * time.Hour:                          "3d4h",
		-90 * time.Second:                       "-1m30s",
	} {
		if got := FormatDuration(d); got != want {
			t.Errorf("FormatDuration(%v) = %q, want %q", d, got, want)
		}
	}
}
