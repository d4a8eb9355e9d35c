package cmd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/pflag"

	"ebb/internal/cli/ui"
	"ebb/pdclient"
)

// An invalid command line is a usage error with a hint, reported before any request.
func TestInvalidCommandLines(t *testing.T) {
	t.Parallel()

	for _, c := range commands(t) {
		if !c.Runnable() || c.DisableFlagParsing {
			continue
		}

		path := strings.Fields(c.CommandPath())[1:]
		for _, wrong := range [][]string{
			{"one", "two", "three", "four"}, {"--no-such-flag"}, {"-?"}, {"--wide=perhaps"},
		} {
			args := append(slices.Clone(path), wrong...)
			t.Run(strings.Join(args, " "), func(t *testing.T) { wantUsageError(t, args, "hint: ") })
		}
	}
}

func wantUsageError(t *testing.T, args []string, wantText string) {
	t.Helper()
	streams := ui.NewTestStreams("")
	env := NewEnv(streams.Streams)

	env.NewPD = func(pdclient.Config) (*pdclient.Client, error) {
		return nil, errors.New("no question was expected")
	}

	code := Run(t.Context(), env, args)
	if text := streams.ErrBuf.String(); code != ExitUsage || !strings.Contains(text, "hint: ") ||
		!strings.Contains(text, wantText) {
		t.Errorf("exit %d\n%s", code, text)
	}

	if text := streams.OutBuf.String(); text != "" {
		t.Errorf("printed %q", text)
	}
}

// An empty, negative or huge value of any flag is a usage error, reported before any PD request. Zero and
// the empty string are valid only if the help documents them.
func TestOutOfRangeFlagValues(t *testing.T) {
	t.Parallel()

	tried := make(map[string]bool) // commands share most of their flags
	for _, c := range commands(t) {
		if !c.Runnable() || c.DisableFlagParsing {
			continue
		}

		path := strings.Fields(c.CommandPath())[1:]

		c.Flags().VisitAll(func(f *pflag.Flag) {
			if tried[f.Name+f.Usage] {
				return
			}

			tried[f.Name+f.Usage] = true

			for _, value := range absurdValues(t, f) {
				args := append(slices.Clone(path), "--"+f.Name+"="+value)
				t.Run(strings.Join(args, " "), func(t *testing.T) { wantUsageError(t, args, "--"+f.Name) })
			}
		})

		if strings.Contains(c.Use, "[CLUSTER]") {
			t.Run(strings.Join(path, " ")+" with an empty name", func(t *testing.T) {
				wantUsageError(t, append(slices.Clone(path), ""), "an argument is empty")
			})
		}
	}
}

func TestNoKnownHosts(t *testing.T) {
	prune, _, _ := newRoot(NewEnv(ui.NewTestStreams("").Streams)).Find([]string{"prune"})
	if err := checkValue(prune.Flags().Lookup("known-hosts"), os.DevNull); err != nil {
		t.Error(err)
	}
}

func absurdValues(t *testing.T, f *pflag.Flag) []string {
	var values []string

	if placeholder, _ := pflag.UnquoteUsage(f); placeholder == "FILE" {
		dir := t.TempDir()
		pipe, huge := filepath.Join(dir, "pipe"), filepath.Join(dir, "huge")
		if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(huge, nil, 0o600), os.Truncate(huge, 1<<40)); err != nil {
			t.Fatal(err)
		}

		values = append(values, "/dev/zero", dir, pipe)
		if f.Name != "html" && f.Name != "from" && f.Name != "bundle" {
			values = append(values, huge)
		}
	}

	if !strings.Contains(f.Usage, "(empty: ") {
		values = append(values, "", " ", "--dry-run") // the last one follows a variable that is not set
	}

	switch f.Value.Type() {
	case "bool":
		return []string{""}
	case "stringSlice":
		return append(values, ",", "4,", ",4", "4,,5", `""`)
	case "uintSlice", "uint64":
		return append(values, "0", "-1", "99999999999999999999")
	case "duration":
		values = append(values, "-1s", "5", "99999999999h")
		if f.Name == "interval" {
			values = append(values, "1ns")
		}

		if !strings.Contains(f.Usage, "(0: ") {
			values = append(values, "0", "0h")
		}
	case "int", "uint", "uint32":
		values = append(values, "-1", "99999999999999999999")
		if !strings.Contains(f.Usage, "(0: ") {
			values = append(values, "0", "0x0")
		}
	}

	return values
}
