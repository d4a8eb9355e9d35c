package main

import (
	"strings"
	"testing"
)

const (
	passingTest = `{"Action":"output","Package":"p","Test":"TestA","Output":"noise\n"}
{"Action":"pass","Package":"p","Test":"TestA"}
`
	skippedTest = `{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:9: needs root\n"}
{"Action":"output","Package":"p","Test":"TestB","Output":"--- SKIP: TestB (0.00s)\n"}
{"Action":"skip","Package":"p","Test":"TestB"}
`
	passingPackage = `{"Action":"output","Package":"p","Output":"ok  \tp\t0.1s\tcoverage: 2% of statements\n"}
{"Action":"pass","Package":"p"}
`
	failingPackage = `{"Action":"fail","Package":"p"}
`
)

func TestSummarize(t *testing.T) {
	withSkip := passingTest + skippedTest + passingPackage

	for _, tt := range []struct {
		name, events, skips string
		lenient             bool
		wantOutput, wantErr string
	}{
		{name: "pass", events: passingTest + passingPackage, wantOutput: "ok  \tp\t0.1s\n1 passed, 0 failed, 0 skipped\n"},
		{
			name: "expected skip", events: withSkip, skips: "# reason\np.TestB  needs root",
			wantOutput: "SKIP\tp.TestB (expected)\n    b_test.go:9: needs root\nok",
		},
		{name: "skip of another test", events: withSkip, skips: "p.Test needs root", wantErr: "skipped unexpectedly"},
		{name: "skip for another reason", events: withSkip, skips: "p.TestB needs zsh", wantErr: "skipped unexpectedly"},
		{name: "unexpected skip without -strict", events: withSkip, lenient: true, wantOutput: "p.TestB (unexpected)"},
		{
			name: "failed test", wantOutput: "got 1\n", wantErr: "failed",
			events: passingTest + `{"Action":"output","Package":"p","Test":"TestC","Output":"got 1\n"}
{"Action":"fail","Package":"p","Test":"TestC"}
` + failingPackage,
		},
		{
			name: "race report in a passing test", wantOutput: "DATA RACE", wantErr: "failed",
			events: `{"Action":"output","Package":"p","Test":"TestC","Output":"WARNING: DATA RACE\n"}
{"Action":"pass","Package":"p","Test":"TestC"}
` + failingPackage,
		},
		{
			name: "timeout", wantOutput: "panic: test timed out\n", wantErr: "failed",
			events: `{"Action":"output","Package":"p","Test":"TestC","Output":"panic: test timed out\n"}
` + failingPackage,
		},
		{
			name: "build failure", wantOutput: "undefined: x\n", wantErr: "failed",
			events: `{"Action":"build-output","ImportPath":"p","Output":"undefined: x\n"}
` + failingPackage,
		},
		{
			name: "slow tests", wantOutput: "SLOW\tp.TestC\t75s\nSLOW\tp.TestB\t12s\n3 passed",
			events: passingTest + `{"Action":"pass","Package":"p","Test":"TestB","Elapsed":12.3}
{"Action":"pass","Package":"p","Test":"TestC","Elapsed":75}
` + passingPackage,
		},
		{name: "no tests", events: "go: no such module\n", wantOutput: "go: no such module\n", wantErr: "no test ran"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			expected, err := parseSkipRules(tt.skips)
			if err != nil {
				t.Fatal(err)
			}

			var out strings.Builder

			r := &report{out: &out, expected: expected, strict: !tt.lenient}
			err = r.summarize(strings.NewReader(tt.events))

			if (err != nil) != (tt.wantErr != "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("got error %v, want %q", err, tt.wantErr)
			}

			if !strings.Contains(out.String(), tt.wantOutput) || strings.Contains(out.String(), "noise") {
				t.Errorf("got output %q, want %q and nothing from passing tests", &out, tt.wantOutput)
			}
		})
	}
}

func TestSkipRuleNeedsMessage(t *testing.T) {
	if _, err := parseSkipRules("# reason\np.TestB\n"); err == nil || !strings.HasPrefix(err.Error(), "2: ") {
		t.Errorf("got %v, want an error for line 2", err)
	}
}
