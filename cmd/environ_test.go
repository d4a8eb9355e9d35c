package cmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// raceOptions is GORACE for child processes. By default, a race changes the exit code only if that is 0,
// and a process sleeps for a second before it exits.
const raceOptions = "halt_on_error=1 atexit_sleep_ms=0"

// childEnviron returns the environment for a child process that runs ebb.
func childEnviron(home string) []string {
	return []string{
		"HOME=" + home, "PATH=" + os.Getenv("PATH"), "GORACE=" + raceOptions, "GOCOVERDIR=" + os.Getenv("GOCOVERDIR"),
	}
}

// hermeticMain runs the tests without the user's installation of ebb and its settings.
type hermeticMain struct{ m *testing.M }

func (h hermeticMain) Run() int {
	temp, err := os.MkdirTemp("", "ebb-path")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(temp)

	path, err := hideCompanions(os.Getenv("PATH"), temp)
	if err != nil {
		panic(err)
	}

	os.Setenv("PATH", path)

	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if name == "EBB_CLUSTER" || strings.HasPrefix(name, "TIUP_") {
			os.Unsetenv(name)
		}
	}

	return h.m.Run()
}

// companions are the programs that ebb looks up in PATH for a subcommand.
var companions = []string{"ebb-playground", "ebb-kube"}

// hideCompanions returns a value for PATH that has all programs of path but the companions. They can be
// in /usr/bin, so their directory is not dropped but replaced by links to its other files, below temp.
func hideCompanions(path, temp string) (string, error) {
	dirs := filepath.SplitList(path)

	for i, dir := range dirs {
		entries, _ := os.ReadDir(dir) // PATH may name directories that do not exist
		others := slices.DeleteFunc(slices.Clone(entries), func(e os.DirEntry) bool {
			return slices.Contains(companions, e.Name())
		})

		if len(others) == len(entries) {
			continue
		}

		links, err := os.MkdirTemp(temp, "")
		if err != nil {
			return "", err
		}

		for _, e := range others {
			if err := os.Symlink(filepath.Join(dir, e.Name()), filepath.Join(links, e.Name())); err != nil {
				return "", err
			}
		}

		dirs[i] = links
	}

	return strings.Join(dirs, string(filepath.ListSeparator)), nil
}

func TestInstalledCompanionsAreHidden(t *testing.T) {
	installed := t.TempDir()
	programs := map[string]bool{"ebb-playground": false, "ebb-kube": false, "other": true}

	for name := range programs {
		if err := os.WriteFile(filepath.Join(installed, name), nil, 0o700); err != nil {
			t.Fatal(err)
		}
	}

	path, err := hideCompanions(installed, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range programs {
		if _, err := exec.LookPath(filepath.Join(path, name)); (err == nil) != want {
			t.Errorf("%s: got error %v, want found: %t", name, err, want)
		}
	}
}

// HasSmallSample reports whether -short reduces the sample of a test. The race detector runs only with -short, so the
// sample is not reduced there.
func HasSmallSample() bool { return testing.Short() && !isRaceEnabled }
