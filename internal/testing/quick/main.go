// Quick runs the tests that a change most likely affects, and prints which tests it has left out.
//
// Usage, in the top directory of the repository:
//
//	quick [-since REF] | testreport
//
// The change is the difference between REF and the working tree, including untracked files. The default is the
// uncommitted change, or the last commit if there is none. Quick first type-checks all code that can depend on the
// change. It then runs
//
//   - the tests of each package with a changed file, unless the package is too large for that;
//   - each changed script, and the tests in each changed test file;
//   - the tests in each file that has the path of a changed file, or of a directory above it, in a string;
//   - after a change to ebb, the tests of package cmd, and the scripts and the tests of the command line that share the
//     most rare words with the changed functions.
//
// In a package that starts real servers (e2e and acceptance), it runs only the changed scripts.
//
// It prints the output of "go test -json". The exit code is 1 if code does not compile, or a test fails.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
)

func main() {
	since := flag.String("since", "", "test all changes since this `commit`")
	flag.Parse()

	if err := run(*since); err != nil {
		fmt.Fprintln(os.Stderr, "quick:", err)
		os.Exit(1)
	}
}

func run(since string) error {
	c, err := readChange(since)
	if err != nil {
		return err
	}

	modules, err := listModules(c)
	if err != nil {
		return err
	}

	fmt.Printf("testing the change since %s; changed files: %d\n", c.since, len(c.files))

	var packages []*testPackage

	for _, module := range modules {
		// go vet type-checks the tests without compiling them. One cheap analyzer turns off the others.
		if _, err := output("go", "vet", "-C", module, "-atomic", "./..."); err != nil {
			return err
		}

		if module != "." && !c.touches(module) {
			continue
		}

		found, err := listPackages(module)
		if err != nil {
			return err
		}

		packages = append(packages, found...)
	}

	selectTests(c, packages)

	err = runTests(packages)
	printLeftOut(packages)

	return err
}

// output runs a command, and returns its standard output.
func output(name string, args ...string) (string, error) {
	cmd := exec.CommandContext(context.Background(), name, args...)
	cmd.Stderr = os.Stderr

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}

	return string(out), nil
}

// listModules returns the directories of the main module, of the changed modules, and of those that import ebb.
func listModules(c *change) ([]string, error) {
	files, err := listFiles("ls-files", "-z", "*/go.mod")
	modules := []string{"."}

	for _, file := range files {
		text, readErr := os.ReadFile(file)
		err = errors.Join(err, readErr)

		if c.touches(path.Dir(file)) || bytes.Contains(text, []byte("replace ebb ")) {
			modules = append(modules, path.Dir(file))
		}
	}

	return modules, err
}

// maxPackages is the number of packages that are tested concurrently, as in make test.
const maxPackages = 4

// runTests runs the selected tests. Each package needs its own go test, because -run applies to all packages.
func runTests(packages []*testPackage) error {
	var (
		running sync.WaitGroup
		slots   = make(chan struct{}, maxPackages)
		errs    = make([]error, len(packages))
	)

	for i, p := range packages {
		if p.isWhole || len(p.selected) > 0 {
			running.Go(func() {
				slots <- struct{}{}
				errs[i] = p.runTests()
				<-slots
			})
		}
	}

	running.Wait()

	return errors.Join(errs...)
}

func (p *testPackage) runTests() error {
	names := slices.Sorted(maps.Keys(p.selected))

	cmd := exec.CommandContext(context.Background(), "go", "test", "-C", p.dir, "-json", "-vet=off", "-short", "-parallel=12")
	if !p.isWhole {
		cmd.Args = append(cmd.Args, "-run", formatPattern(names))
	}

	if p.needsServers() { // these tests build ebb themselves, which the cache of go test does not notice
		cmd.Args = append(cmd.Args, "-count=1")
	}

	// The argument makes go test cache the result.
	cmd.Args, cmd.Stderr = append(cmd.Args, "."), os.Stderr

	events, err := cmd.Output()
	fmt.Printf("%s", events)

	if err != nil {
		return fmt.Errorf("test %s: %w", p.dir, err)
	}

	// go test succeeds if a pattern matches nothing.
	for _, name := range names {
		if !bytes.Contains(events, fmt.Appendf(nil, `"Test":%q`, name)) {
			return fmt.Errorf("%s has no test %s", p.dir, name)
		}
	}

	return nil
}

// formatPattern returns the value of -run that selects the tests or subtests with these names.
func formatPattern(names []string) string {
	return "^" + strings.ReplaceAll(strings.Join(names, "$|^"), "/", "$/^") + "$"
}

func printLeftOut(packages []*testPackage) {
	fmt.Println("left out:")

	untested := 0

	for _, p := range packages {
		switch left := len(p.tests) - len(p.selected); {
		case p.isWhole, left == 0:
		case len(p.selected) == 0 && !p.isChanged:
			untested++
		default:
			fmt.Printf("  %d of the %d tests in %s: %s\n", left, len(p.tests), p.dir, p.command())
		}
	}

	fmt.Printf("  %d unchanged packages, and the unchanged modules: make test\n", untested)
}
