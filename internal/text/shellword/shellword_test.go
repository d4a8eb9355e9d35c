package shellword

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestQuote(t *testing.T) {
	for s, want := range map[string]string{
		"http://10.0.1.2:2379/pd": "http://10.0.1.2:2379/pd",
		"a&reboot":                "'a&reboot'",
		"it's":                    `'it'\''s'`,
		"":                        "''",
	} {
		if got := Quote(s); got != want {
			t.Errorf("Quote(%q) = %s, want %s", s, got, want)
		}
	}
}

// Real shells are the oracle: they must pass each argument on unchanged, and do nothing else.
// The command is read from standard input, as on a host, and is quoted twice, as in "sh -c".
func FuzzJoin(f *testing.F) {
	for _, s := range []string{
		"", " ", "a b", "'", `'\''`, `"`, `\`, "a\\\nb", "\n", "\t", "#", "*", "[a]", "?", "{a,b}", "a,b", "~", "a:~",
		"a=b", "!!", "%1", "$HOME", "$(>pwned)", "`>pwned`", "; >pwned", "'; >pwned #", "-n", "\x01\x7f", "\xff'", "数据",
	} {
		f.Add(s, "'"+s)
	}

	var shells []string

	for _, name := range []string{"sh", "bash"} {
		if path, err := exec.LookPath(name); err == nil {
			shells = append(shells, path)
		}
	}

	if shells == nil {
		f.Skip("no shell is installed")
	}

	f.Fuzz(func(t *testing.T, a, b string) {
		if strings.Contains(a+b, "\x00") || len(a+b) > 4096 {
			return // not a valid argument
		}

		// An unquoted pattern would match this file.
		dir := t.TempDir()
		if err := os.WriteFile(dir+"/a", nil, 0o600); err != nil {
			t.Fatal(err)
		}

		for _, shell := range shells {
			line := Join(shell, "-c", Join("printf", `%s\0`, a, b))
			cmd := exec.CommandContext(t.Context(), shell)
			cmd.Dir, cmd.Stdin = dir, strings.NewReader(line)

			out, err := cmd.CombinedOutput()
			if want := a + "\x00" + b + "\x00"; err != nil || string(out) != want {
				t.Errorf("%s: %s printed %q, %v; want %q", shell, line, out, err, want)
			}
		}

		if files, _ := os.ReadDir(dir); len(files) != 1 {
			t.Errorf("the shell created a file: %v", files)
		}
	})
}
