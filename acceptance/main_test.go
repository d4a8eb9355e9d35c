// Package acceptance tests the ebb binary on a real TiDB cluster, which tiup deploys in containers.
//
// The files scenario_*_test.go contain the scenarios, and the other files the harness. The package imports none of
// ebb's code, so that it cannot share a wrong assumption with it. See docs/acceptance.md.
package acceptance

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var (
	ebbBinary = flag.String("ebb", "../bin/ebb", "the `program` to test")
	outputDir = flag.String("output", "../bin/acceptance", "the `directory` for the report and the logs")
	version   = flag.String("version", "v8.5.7", "the `release` of TiDB")
	keep      = flag.Bool("keep", false, "reuse and keep the cluster, and stop at the first failure")
	clean     = flag.Bool("clean", false, "only remove the cluster of an earlier run")
	reap      = flag.Bool("reap", false, "remove the cluster when stdin is closed (internal)")
)

const officialMirror = "https://tiup-mirrors.pingcap.com"

var mirror = cmp.Or(os.Getenv("TIUP_MIRRORS"), officialMirror)

func TestMain(m *testing.M) {
	flag.Parse()

	if err := runSuite(m); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func runSuite(m *testing.M) (err error) {
	if *reap {
		return runReaper()
	}

	if os.Geteuid() != 0 {
		return errors.New("the containers need root\nhint: run make acceptance, which uses sudo")
	}

	lock, err := lockSandbox()
	if err != nil {
		return err
	}
	defer lock.Close()

	if *clean {
		return removeSandbox()
	}

	if err := checkPrerequisites(); err != nil {
		return err
	}

	if *keep {
		flag.Set("test.failfast", "true")
		defer fmt.Printf("The cluster was kept. To use it, run %s. To remove it, run make acceptance-clean.\n", shellScript)
	} else {
		stop, startErr := startReaper(lock)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, stop()) }()
	}

	for _, prepare := range []func() error{prepareOutput, createSandbox, installTools, checkMirror, buildImage} {
		if err := prepare(); err != nil {
			return err
		}
	}

	m.Run()

	return report.write()
}

func checkPrerequisites() error {
	for _, tool := range []struct{ program, hint string }{
		{"systemd-nspawn", "apt-get install systemd-container"},
		{"debootstrap", "apt-get install debootstrap debian-archive-keyring"},
		{"ip", "apt-get install iproute2"},
		{"ssh", "apt-get install openssh-client"},
		{"unshare", "apt-get install util-linux"},
		{"tiup", "install it from https://tiup.io, and add it to PATH"},
		{*ebbBinary, "make ebb"},
	} {
		if _, err := exec.LookPath(tool.program); err != nil {
			return fmt.Errorf("%s is missing\nhint: %s", tool.program, tool.hint)
		}
	}

	if !strings.HasPrefix(mirror, "http") && !filepath.IsAbs(mirror) {
		return fmt.Errorf("the mirror %s is a relative path\nhint: set TIUP_MIRRORS to a URL or an absolute path", mirror)
	}

	return nil
}

func checkMirror() error {
	for _, component := range []string{"pd", "tikv", "tidb", "prometheus"} {
		found, err := hasComponent(component)
		if err != nil {
			return fmt.Errorf("could not read the mirror: %w\nhint: set TIUP_MIRRORS to a mirror that this machine can reach", err)
		}

		if !found {
			return fmt.Errorf("the mirror has no %s %s\nhint: set VERSION to a release from tiup list %[1]s", component, *version)
		}
	}

	// These components have versions of their own.
	for _, component := range []string{"cluster", "node_exporter", "blackbox_exporter"} {
		found, err := isInMirror(component)
		if err != nil {
			return fmt.Errorf("could not read the mirror: %w", err)
		}

		if !found {
			return fmt.Errorf("the mirror has no %s\nhint: docs/acceptance.md lists the components that a mirror needs", component)
		}
	}

	return nil
}

// isInMirror reports whether the mirror has any version of a component.
func isInMirror(name string) (bool, error) {
	components, err := output(controlCommand("tiup list --all"))
	return strings.Contains(components, "\n"+name+" "), err
}

// hasComponent reports whether the mirror has the selected release of a component.
func hasComponent(name string) (bool, error) {
	if found, err := isInMirror(name); err != nil || !found {
		return false, err
	}

	releases, err := output(controlCommand("tiup list " + name))

	return strings.Contains(releases, "\n"+*version+" "), err
}
