package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/cmd"
)

// render returns a man page as plain text for a terminal with 80 columns.
func render(t *testing.T, path string) string {
	t.Helper()

	if _, err := exec.LookPath("groff"); err != nil {
		t.Skip("groff is not installed")
	}

	groff := exec.CommandContext(t.Context(), "groff", "-man", "-Kutf8", "-Tutf8", "-P-cbou", "-rLL=80n", path)

	out, err := groff.CombinedOutput()
	if err != nil {
		t.Fatalf("groff %s: %v\n%s", path, err, out)
	}

	// Some versions of groff print typographic forms of these characters.
	return strings.NewReplacer("‐", "-", "’", "'", "‘", "`", "˜", "~", "ˆ", "^").Replace(string(out))
}

// withoutSpace makes texts comparable regardless of their line breaks.
func withoutSpace(text string) string {
	return strings.Join(strings.Fields(text), "")
}

// Each command and topic has a page with its complete help. Only commands can be wider than the terminal.
func TestPagesContainTheHelp(t *testing.T) {
	dir := t.TempDir()
	if err := writePages(dir); err != nil {
		t.Fatal(err)
	}

	for _, c := range listCommands(cmd.NewCommandTree()) {
		name, section := pageName(c)
		t.Run(name, func(t *testing.T) {
			page := render(t, filepath.Join(dir, name+"."+section))

			want := []string{c.Short, c.Example, strings.Replace(c.Long, "Exit status:", "EXIT STATUS", 1)}
			if c.Runnable() {
				want = append(want, c.Use)
				addFlag := func(f *pflag.Flag) {
					if _, usage := pflag.UnquoteUsage(f); !f.Hidden {
						want = append(want, "--"+f.Name, usage)
					}
				}

				c.LocalFlags().VisitAll(addFlag)
				c.InheritedFlags().VisitAll(addFlag)
			}

			compact := withoutSpace(page)
			for _, text := range want {
				if !strings.Contains(compact, withoutSpace(text)) {
					t.Errorf("the page lacks %q", text)
				}
			}

			if c.Runnable() && !regexp.MustCompile(`(?m)^ +--debug\S*\n +\w`).MatchString(page) {
				t.Error("the usage of --debug does not start on its own line")
			}

			for line := range strings.Lines(page) {
				line = strings.TrimSuffix(line, "\n")
				if utf8.RuneCountInString(line) > 80 && !strings.Contains(c.Example+"\n"+c.Long+"\n", "  "+strings.TrimSpace(line)+"\n") {
					t.Errorf("line is wider than 80 columns: %s", line)
				}
			}
		})
	}
}

func TestPlainTextIsNotReadAsMarkup(t *testing.T) {
	const help = `<NAME> *a* _b_ [c](d) \n &lt; ~~e~~
# f
1. g
.h

Heading
  Indented prose
  is filled.

Run:
  source <(ebb completion bash)
  ls *.json

  A_B_  first
        term
  a long term
        second term`

	const want = `DESCRIPTION
       <NAME> *a* _b_ [c](d) \n &lt; ~~e~~ # f 1. g .h

   Heading
       Indented prose is filled.

       Run:

         source <(ebb completion bash)
         ls *.json

       A_B_   first term

       a long term
              second term
`

	dir := t.TempDir()
	c := &cobra.Command{Use: "x", Short: "x", Long: toMarkdown(help), Run: func(*cobra.Command, []string) {}}
	if err := writePage(dir, c); err != nil {
		t.Fatal(err)
	}

	// The number of blank lines and the indentation depend on the version of groff.
	normalize := func(text string) string {
		var lines []string
		for line := range strings.Lines(text) {
			if words := strings.Fields(line); len(words) > 0 {
				lines = append(lines, strings.Join(words, " "))
			}
		}

		return strings.Join(lines, "\n")
	}

	if got := render(t, filepath.Join(dir, "x.1")); !strings.Contains(normalize(got), normalize(want)) {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestDateIsReproducible(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1000000000")

	dir := t.TempDir()
	if err := writePages(dir); err != nil {
		t.Fatal(err)
	}

	page, err := os.ReadFile(filepath.Join(dir, "ebb-safety.7"))
	if err != nil {
		t.Fatal(err)
	}

	if !strings.Contains(string(page), `"Sep 2001"`) {
		t.Errorf("the page is not dated Sep 2001:\n%.200s", page)
	}
}
