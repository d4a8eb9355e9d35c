package ui

import (
	"slices"
	"testing"
	"time"
	"unicode/utf8"
)

func TestClean(t *testing.T) {
	for in, want := range map[string]string{
		"zone=上海":          "zone=上海",
		"a\nb\tc":          `a\nb\tc`,
		"\x1b]0;title\x07": `\x1b]0;title\a`,
		"\u009b2J":         `\u009b2J`,
		"\xff":             `\xff`,
		"a\u202eb\u200bc":  `a\u202eb\u200bc`,
		"❤\ufe0f":          `❤\ufe0f`, // how wide it is drawn, no two terminals agree on
		"r1\u3164":         `r1\u3164`,
	} {
		if got := Clean(in); got != want {
			t.Errorf("Clean(%q) = %q, want %q", in, got, want)
		}
	}

	for in, want := range map[string]string{
		"\x1b[1;31mDown\x1b[0m": "\x1b[1;31mDown\x1b[0m",
		"\x1b[2Jx\n":            `\x1b[2Jx\n`,
	} {
		if got := cleanLine(in); got != want {
			t.Errorf("cleanLine(%q) = %q, want %q", in, got, want)
		}
	}
}

// Whatever comes in, one harmless line comes out, and can be cut to any width.
func FuzzClean(f *testing.F) {
	for _, seed := range []string{
		"", "上海北京", "e\u0301e\u0301e\u0301", "\x1b[2J\x9b\xff", "a\u202eb\n", "\x1b[31mred\x1b[0m",
	} {
		f.Add(seed, 2)
	}

	f.Fuzz(func(t *testing.T, s string, width int) {
		clean := Clean(s)
		if !utf8.ValidString(clean) || slices.ContainsFunc([]rune(clean), unsafeRune) {
			t.Errorf("Clean(%q) = %q is not safe", s, clean)
		}

		width = max(width%300, 0)
		for _, cut := range []string{Truncate(clean, width), Truncate(cleanLine(s), width)} {
			if Width(cut) > width {
				t.Errorf("%q cut to %d columns is %q of %d", clean, width, cut, Width(cut))
			}
		}
	})
}

// A command is to be copied, so it never breaks; the text before it does.
func TestHangLines(t *testing.T) {
	tests := []struct {
		head, text string
		want       []string
	}{
		{
			"  fix: ",
			"add a store first, or lower the count of the rule",
			[]string{"  fix: add a store first, or lower the", "       count of the rule"},
		},
		{"hint: ", "resume with: ebb watch prod", []string{"hint: resume with: ebb watch prod"}},
		{
			"hint: ",
			"the scale-in continues; resume with: ebb watch prod",
			[]string{"hint: the scale-in continues; resume", "      with:", "        ebb watch prod"},
		},
		{
			"      do  ",
			"or: ebb watch topology.yaml -N 4,5",
			[]string{"      do  or:", "  ebb watch topology.yaml -N 4,5"},
		},
		{"", "- ebb watch topology.yaml -N 10.0.1.4:20160", []string{"- ebb watch topology.yaml -N 10.0.1.4:20160"}},
	}

	for _, tt := range tests {
		if got := HangLines(tt.head, tt.text, 40); !slices.Equal(got, tt.want) {
			t.Errorf("HangLines(%q, %q) = %q, want %q", tt.head, tt.text, got, tt.want)
		}

		if got := HangLines(tt.head, tt.text, 0); !slices.Equal(got, []string{tt.head + tt.text}) {
			t.Errorf("in a pipe: %q", got)
		}
	}
}

func TestNumbers(t *testing.T) {
	for got, want := range map[string]string{
		Count(999): "999", Count(1234567): "1,234,567", Count(-1000): "-1,000", Count(-12): "-12",
		Counted(1, "Region"): "1 Region", Counted(1200, "Region"): "1,200 Regions",
		Age(3900 * time.Millisecond): "3s", Age(4 * time.Minute): "4m", Age(5 * time.Hour): "5h",
		Age(80 * time.Hour): "3d",
		Share(0.99999):      "99.9%", Share(0.29): "29.0%", Share(1): "100.0%",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestOutput(t *testing.T) {
	s := Test("")
	if s.Out.Width() != 0 || s.Out.Height() != 0 || s.Out.Paint(Green, "Up") != "Up" {
		t.Error("a pipe has a size or colours")
	}

	s.SetTTY(true, true, true)

	if got := s.Out.Paint(Green, "Up"); got != "\x1b[32mUp\x1b[0m" {
		t.Errorf("on a terminal: %q", got)
	}

	s.SetSize(0, 0)
	s.Setenv("COLUMNS", "132")

	if w, h := s.Out.Width(), s.Out.Height(); w != 132 || h != 24 {
		t.Errorf("a terminal of unknown size is %d by %d", w, h)
	}

	for key, value := range map[string]string{"NO_COLOR": "1", "TERM": "dumb"} {
		s.Setenv(key, value)

		if s.Out.Color() {
			t.Errorf("colour with %s=%s", key, value)
		}

		s.Setenv(key, "")
	}
}
