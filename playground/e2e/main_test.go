// Package e2e runs the built ebb program against a real PD with simulated
// stores, and believes none of the three: what ebb says is compared with what PD
// says over HTTP, and that with what the stores truly hold.
//
// Most of the time is PD's own: it makes drained stores Tombstone every ten seconds and
// calls one Disconnected after twenty. So the tests run side by side, each with
// a playground, a loopback network and a state directory of its own.
package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// program is the ebb that is tested: EBB, or one built from this repository.
var program = os.Getenv("EBB")

// sideBySide is how many tests run at once unless -parallel says otherwise. A
// playground at rest takes a few percent of a core.
const sideBySide = "6"

// short is what -short runs unless -run says otherwise: a journey for each verb.
var short = []string{
	"TestCancelHalfWayPutsEverythingBack",
	"TestCheckForetellsALoss",
	"TestColleagueSeesAndTakesBack",
	"TestDiagnoseOfAnOutage",
	"TestExplainOneRegion",
	"TestForceRemoveOfADeadHost",
	"TestMetadataRestore",
	"TestOrphans",
	"TestPrune",
	"TestTuneAndRestore",
	"TestWholeJourney",
}

func TestMain(m *testing.M) {
	flag.Parse()

	defaults := map[string]string{"test.parallel": sideBySide}
	if testing.Short() {
		defaults["test.run"] = "^(" + strings.Join(short, "|") + ")$"
	}

	flag.Visit(func(f *flag.Flag) { delete(defaults, f.Name) })

	for name, value := range defaults {
		if err := flag.Set(name, value); err != nil {
			panic(err)
		}
	}

	os.Exit(run(m))
}

// binaries is the directory of the programs that the tests build.
var binaries string

// build compiles a program of this repository into binaries.
func build(name, module, pkg string) error {
	cmd := exec.Command("go", "build", "-o", filepath.Join(binaries, name), pkg)
	cmd.Dir = module

	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", name, err, out)
	}

	return nil
}

// buildPlayground builds ebb-playground once, for the tests that start it as a user does.
var buildPlayground = sync.OnceValue(func() error { return build("ebb-playground", "..", ".") })

func run(m *testing.M) int {
	var err error

	if binaries, err = os.MkdirTemp("", "ebb-e2e-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(binaries)

	if program == "" {
		program = filepath.Join(binaries, "ebb")

		if err := build("ebb", "../..", "./cmd/ebb"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}

	return m.Run()
}
