package clitest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestMain(m *testing.M) { Main(m, RunChecked) }

// waitTimeout is the timeout of every wait for an expected event.
const waitTimeout = time.Minute

// childEnviron returns the environment for a child process that runs ebb.
func childEnviron(home string) []string {
	return []string{
		"HOME=" + home, "PATH=" + os.Getenv("PATH"), "GORACE=" + RaceOptions, "GOCOVERDIR=" + os.Getenv("GOCOVERDIR"),
	}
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
