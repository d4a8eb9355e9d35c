package ui

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/text/humanize"
	"ebb/internal/text/prose"
)

func TestClean(t *testing.T) {
	for in, want := range map[string]string{
		"zone=上海":          "zone=上海",
		"a\nb\tc":          `a\nb\tc`,
		"\x1b]0;title\x07": `\x1b]0;title\a`,
		"\u009b2J":         `\u009b2J`,
		"\xff":             `\xff`,
		"a\u202eb\u200bc":  `a\u202eb\u200bc`,
		"❤\ufe0f":          `❤\ufe0f`, // terminals disagree on its width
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
		if got := cleanColored(in); got != want {
			t.Errorf("cleanColored(%q) = %q, want %q", in, got, want)
		}
	}
}

// A trailing command is never wrapped, so that it can be copied.
func TestHangProse(t *testing.T) {
	watch, long := prose.Command("ebb watch prod"), prose.Command("journalctl -u tikv-20160.service -n 50 -r")

	tests := []struct {
		head string
		text prose.Text
		want []string
	}{
		{
			"  fix: ",
			prose.Plain("add a store first, or lower the count of the rule"),
			[]string{"  fix: add a store first, or lower the", "       count of the rule"},
		},
		{"hint: ", prose.Format("resume with: %v", watch), []string{"hint: resume with: ebb watch prod"}},
		{
			"hint: ",
			prose.Format("the scale-in continues; resume with: %v", watch),
			[]string{"hint: the scale-in continues; resume", "      with:", "        ebb watch prod"},
		},
		{"      do  ", prose.Format("or: %v", long), []string{"      do  or:", "  " + long.String()}},
		{"", prose.Format("check: %v, then: %v", watch, long), []string{"check: ebb watch prod", "then:", "  " + long.String()}},
		{"", prose.Plain("ebb audit will not show this command: etcd is full"), []string{"ebb audit will not show this command:", "etcd is full"}},
		{"", long, []string{long.String()}},
		{"", prose.Format("- %v", long), []string{"- " + long.String()}},
	}

	for _, tt := range tests {
		if got := HangProse(tt.head, tt.text, 40); !slices.Equal(got, tt.want) {
			t.Errorf("HangProse(%q, %q) = %q, want %q", tt.head, tt.text, got, tt.want)
		}

		if got := HangProse(tt.head, tt.text, 0); !slices.Equal(got, []string{tt.head + tt.text.String()}) {
			t.Errorf("in a pipe: %q", got)
		}
	}
}

func TestNumbers(t *testing.T) {
	for got, want := range map[string]string{
		humanize.Count(999): "999", humanize.Count(1234567): "1,234,567", humanize.Count(-1000): "-1,000", humanize.Count(-12): "-12",
		humanize.CountWithNoun(1, "Region"): "1 Region", humanize.CountWithNoun(1200, "Region"): "1,200 Regions",
		humanize.Age(3900 * time.Millisecond): "3s", humanize.Age(4 * time.Minute): "4m", humanize.Age(5 * time.Hour): "5h",
		humanize.Age(80 * time.Hour): "3d",
		FormatShare(0.99999):         "99.9%", FormatShare(0.29): "29.0%", FormatShare(1): "100.0%",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestOutput(t *testing.T) {
	s := NewTestStreams("")
	if s.Out.Width() != 0 || s.Out.Paint(Green, "Up") != "Up" {
		t.Error("a pipe has a size or colours")
	}

	s.SetTTY(true, true, true)

	if got := s.Out.Paint(Green, "Up"); got != "\x1b[32mUp\x1b[0m" {
		t.Errorf("on a terminal: %q", got)
	}

	for key, value := range map[string]string{"NO_COLOR": "1", "TERM": "dumb"} {
		s.Setenv(key, value)

		if s.Out.HasColor() {
			t.Errorf("colour with %s=%s", key, value)
		}

		s.Setenv(key, "")
	}
}

// Output appears above a live frame. The frame fits the terminal, even after a resize has wrapped its
// lines.
func TestFrame(t *testing.T) {
	s := NewTestStreams("")
	s.NewFrame().Update("not in a pipe")

	s.SetTTY(true, true, true)
	s.SetSize(10, 4)

	f := s.NewFrame()
	f.Update("regions")
	fmt.Fprintln(s.Err, "note")
	f.Update("上海上海上海上海", "second\x1b[2J", "third", "fourth", "fifth")
	s.SetSize(5, 4)
	f.Update("done")
	f.Close()
	f.Update("too late")

	shown := strings.NewReplacer("\x1b[K", "", "\x1b[J", "", "\r\x1b[1A", "↑", "\r\x1b[2A", "↑↑", "\r", "")
	want := "regions\n↑note\nregions\n↑上海上海…\nsecond\\x…\n… 3 more…\n↑↑↑↑↑↑done\n"

	if got := shown.Replace(s.ErrBuf.String()); got != want {
		t.Errorf("the terminal got %q, want %q", got, want)
	}
}

func TestHistory(t *testing.T) {
	path := t.TempDir() + "/state/history"
	h, _ := OpenHistory(path)

	other, _ := OpenHistory(path) // a shell in a second terminal
	other.Add("check")

	for _, line := range []string{"watch", "display", " secret", "", "-u http://root:pw@pd", "--passphrase pw", "watch"} {
		h.Add(line)
	}

	data, _ := os.ReadFile(path)
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 || string(data) != "check\nwatch\ndisplay\nwatch\n" {
		t.Errorf("the file has %q: %v, %v", data, info, err)
	}

	if h, err := OpenHistory(path); err != nil || h.Len() != 3 || h.At(0) != "watch" {
		t.Errorf("%q, %v", h.lines, err)
	}
}
