package prose_test

import (
	"fmt"
	"testing"

	"ebb/internal/text/prose"
)

func TestCutCommand(t *testing.T) {
	ls, df := prose.Command("ls -l"), prose.Command("df -h")

	for _, tt := range []struct {
		name string
		text prose.Text
		want string
	}{
		{"text that looks like one", prose.Format("run: %s", "ebb prune"), ""},
		{"after a colon", prose.Format("on %s: %v", "a", ls), "ls -l"},
		{"inside a sentence", prose.Format("see %v", ls), ""},
		{"the last one", prose.Format("first: %v, then: %v", ls, df), "df -h"},
		{"nested", prose.Format("ü; %v", prose.Format("run: %v twice", ls)), "ls -l twice"},
		{"with indexes", prose.Format("%[2]v is slow; use: %[1]v", ls, df), "ls -l"},
		{"on a later line", prose.Format("one of these:\n- %v\n- %v", ls, df).Lines()[2], "df -h"},
		{"in an alternative", ls.Or(prose.Format("try: %v", df)).Alternatives()[1], "df -h"},
	} {
		if before, got := tt.text.CutCommand(); got != tt.want || before.String()+got != tt.text.String() {
			t.Errorf("%s: %q was cut into %q and %q, want the command %q", tt.name, tt.text, before, got, tt.want)
		}
	}
}

func TestOnlyOrSeparatesAlternatives(t *testing.T) {
	text := prose.Format("do %v", prose.Plain("a; or b").Or(prose.Plain("c")))

	if got, want := fmt.Sprintf("%q", text.Alternatives()), `["do a; or b" "c"]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
