package main

import (
	"fmt"
	"regexp"
	"strings"
)

// A skipRule describes an expected skip.
type skipRule struct {
	// test matches the whole of PACKAGE.TEST, and message a part of the test's output.
	test, message *regexp.Regexp
}

// parseSkipRules parses one rule per line: the pattern for the test, spaces, and the pattern for the
// message. It ignores empty lines and lines that start with "#". An error starts with the line number.
func parseSkipRules(text string) ([]skipRule, error) {
	var rules []skipRule

	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}

		rule, err := parseSkipRule(line)
		if err != nil {
			return nil, fmt.Errorf("%d: %w", i+1, err)
		}

		rules = append(rules, rule)
	}

	return rules, nil
}

func parseSkipRule(line string) (skipRule, error) {
	testPattern, messagePattern, ok := strings.Cut(line, " ")
	if !ok {
		return skipRule{}, fmt.Errorf("%q has no pattern for the message", line)
	}

	test, err := regexp.Compile("^(?:" + testPattern + ")$")
	if err != nil {
		return skipRule{}, err
	}

	message, err := regexp.Compile(strings.TrimSpace(messagePattern))
	if err != nil {
		return skipRule{}, err
	}

	return skipRule{test, message}, nil
}
