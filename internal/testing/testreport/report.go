package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// An event is a line of "go test -json"; see "go doc test2json" and "go help buildjson".
type event struct {
	Action  string
	Package string
	Test    string // empty for an event of the package
	Output  string
	Elapsed float64 // seconds
}

// The report lists at most maxSlowTests of the tests that took slowSeconds or longer.
const (
	maxSlowTests = 10
	slowSeconds  = 10
)

// A report prints events as they arrive, and counts the results.
type report struct {
	out      io.Writer
	expected []skipRule
	strict   bool // an unexpected skip is an error

	// output has the lines of the running tests, by package and test.
	output map[string]map[string][]string

	// slow has the final events of the slow tests.
	slow []event

	passed, failed, skipped, unexpected int // tests, including subtests
	failedPackages                      int
}

// summarize reads events until the input ends, and returns an error unless the run succeeded.
func (r *report) summarize(input io.Reader) error {
	r.output = make(map[string]map[string][]string)

	lines := bufio.NewScanner(input)
	lines.Buffer(nil, 1<<20)

	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			fmt.Fprintln(r.out, lines.Text())
			continue
		}

		r.handle(e)
	}

	if err := lines.Err(); err != nil {
		return fmt.Errorf("read the output of go test: %w", err)
	}

	r.printSlowest()
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, r.failed, r.skipped)

	switch {
	case r.failedPackages > 0:
		return errors.New("the tests failed")
	case r.passed == 0:
		return errors.New("no test ran")
	case r.strict && r.unexpected > 0:
		return errors.New("a test was skipped unexpectedly; install what it needs, or add the skip to .ci/skips")
	}

	return nil
}

func (r *report) handle(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if r.output[e.Package] == nil {
			r.output[e.Package] = make(map[string][]string)
		}

		if !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.Package][e.Test] = append(r.output[e.Package][e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e)
		} else {
			r.endTest(e)
		}
	}
}

func (r *report) endTest(e event) {
	output := r.output[e.Package][e.Test]
	delete(r.output[e.Package], e.Test)

	if e.Elapsed >= slowSeconds {
		r.slow = append(r.slow, e)
	}

	switch e.Action {
	case "pass":
		r.passed++

		// go test attributes a race report to the test that printed last, which may have passed.
		if i := slices.Index(output, "WARNING: DATA RACE\n"); i >= 0 {
			fmt.Fprint(r.out, strings.Join(output[i:], ""))
		}
	case "fail":
		r.failed++
		fmt.Fprint(r.out, strings.Join(output, ""))
	case "skip":
		r.skipped++
		r.printSkip(e.Package+"."+e.Test, output)
	}
}

func (r *report) printSlowest() {
	slices.SortStableFunc(r.slow, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })

	for _, e := range r.slow[:min(len(r.slow), maxSlowTests)] {
		fmt.Fprintf(r.out, "SLOW\t%s.%s\t%.0fs\n", e.Package, e.Test, e.Elapsed)
	}
}

func (r *report) printSkip(name string, output []string) {
	output = slices.DeleteFunc(output, func(line string) bool { return strings.Contains(line, "--- SKIP: ") })
	message := strings.Join(output, "")

	isExpected := slices.ContainsFunc(r.expected, func(rule skipRule) bool {
		return rule.test.MatchString(name) && rule.message.MatchString(message)
	})

	kind := "expected"
	if !isExpected {
		kind = "unexpected"
		r.unexpected++
	}

	fmt.Fprintf(r.out, "SKIP\t%s (%s)\n%s", name, kind, message)
}

func (r *report) endPackage(e event) {
	output := r.output[e.Package]
	delete(r.output, e.Package)

	if e.Action == "fail" {
		r.failedPackages++

		// After a panic or a timeout, the stack trace is in the output of a test that did not end.
		for _, test := range slices.Backward(slices.Sorted(maps.Keys(output))) {
			fmt.Fprint(r.out, strings.Join(output[test], ""))
		}

		return
	}

	for _, line := range output[""] {
		if strings.HasPrefix(line, "ok ") {
			// With -coverpkg, the figure is the share of the whole module that this package's tests cover.
			line, _, _ = strings.Cut(strings.TrimSpace(line), "\tcoverage: ")
			fmt.Fprintln(r.out, line)
		}
	}
}
