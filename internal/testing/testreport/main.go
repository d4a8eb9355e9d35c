// Testreport summarizes the output of "go test -json". It prints the result of each package, the output
// of failed tests, and every skipped test with its message, which go test shows only with -v. It ends with
// the slowest tests and the totals.
//
// Usage:
//
//	go test -json ./... | testreport [-strict] -skips FILE
//
// The exit code is 1 if a package failed. With -strict, it is also 1 if a test was skipped and FILE does
// not list the skip.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	skipsFile := flag.String("skips", "", "`file` that lists the expected skips")
	strict := flag.Bool("strict", false, "fail if a test is skipped unexpectedly")
	flag.Parse()

	if err := run(*skipsFile, *strict); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(skipsFile string, strict bool) error {
	text, err := os.ReadFile(skipsFile)
	if err != nil {
		return fmt.Errorf("read the expected skips: %w", err)
	}

	expected, err := parseSkipRules(string(text))
	if err != nil {
		return fmt.Errorf("%s:%w", skipsFile, err)
	}

	r := &report{out: os.Stdout, expected: expected, strict: strict}

	return r.summarize(os.Stdin)
}
