package jq

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

var options = Options{
	Array: "regions",
	Args:  map[string]string{"name": "id", "a": "1", "b": "2", "store": "4", "want": "3", "zones": "{}"},
}

func compiled(t *testing.T, source string) *Program {
	t.Helper()

	p, err := Compile(source, options)
	if err != nil {
		t.Fatal(err)
	}

	return p
}

// collectOutput returns the results, followed by the error.
func collectOutput(results iter.Seq2[[]byte, error]) string {
	var words []string

	for line, err := range results {
		if err != nil {
			line = []byte(err.Error())
		}

		words = append(words, string(line))
	}

	return strings.Join(words, " ")
}

// elements yields texts, and then the error if there is one.
func elements(texts []string, err error) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for _, text := range texts {
			if !yield([]byte(text), nil) {
				return
			}
		}

		if err != nil {
			yield(nil, err)
		}
	}
}

func TestRun(t *testing.T) {
	for _, tt := range []struct{ source, document, want string }{
		{".[]", `[1,"t\u00e9",{"a":[null,true]},[],-1.5]`, `1 "té" {"a":[null,true]} [] -1.5`},
		{".[] + 1", `[9007199254740993,18446744073709551614]`, "9007199254740994 18446744073709551615"},
		{"env, $ENV", `null`, "{} {}"},
		{"$a, $ARGS.named.b", `null`, `"1" "2"`},
		{"1, halt, 2", `null`, "1"},
		{`1, error("no"), 2`, `null`, "1 run jq program: error: no"},
		{".", `{"a":[`, "run jq program: read document"},
		{".", `[1,]`, "run jq program: read document"},
		{".", ``, "run jq program: read document"},
	} {
		got := collectOutput(compiled(t, tt.source).Run(t.Context(), []byte(tt.document)))
		if got != tt.want && !strings.HasPrefix(got, tt.want+": ") {
			t.Errorf("%s over %s: got %s, want %s", tt.source, tt.document, got, tt.want)
		}
	}
}

// The caret is under the first unexpected character. A wide character takes two columns, as in a terminal.
func TestCompileErrors(t *testing.T) {
	for source, end := range map[string]string{
		".nodes[]\n| | .id\n| .x": "\n  | | .id\n    ^",
		"\"北京\"\t]":               "\n  \"北京\" ]\n         ^",
		".a | nosuch":             "function not defined: nosuch/0",
		"input":                   "input(s)/0 is not allowed",
	} {
		if _, err := Compile(source, options); !strings.HasSuffix(fmt.Sprint(err), end) {
			t.Errorf("got %v, want %s", err, end)
		}
	}
}

var regions = []string{
	`{"id":7,"start_key":"","peers":[{"id":8,"store_id":5},{"id":9,"store_id":1,"role":1}],"leader":{"store_id":5}}`,
	`{"id":9007199254740993,"start_key":"7480","peers":[{"id":2,"store_id":5}],"leader":{"role_name":""},` +
		`"down_peers":[{"peer":{"id":2}}],"approximate_size":96}`,
	`{"id":3,"start_key":"75","peers":null}`,
	`"no object"`,
}

// checkSameResults fails unless a program has the same results with RunElements as with Run.
func checkSameResults(t *testing.T, p *Program, source string) {
	t.Helper()

	for n := range len(regions) + 1 {
		whole := fmt.Appendf(nil, `{"count":%d,"regions":[%s]}`, n, strings.Join(regions[:n], ","))
		want := collectOutput(p.Run(t.Context(), whole))

		if got := collectOutput(p.RunElements(t.Context(), elements(regions[:n], nil))); got != want {
			t.Errorf("%s over %d Regions\ngot  %s\nwant %s", source, n, got, want)
		}
	}
}

func TestPrograms(t *testing.T) {
	list, err := os.ReadFile("testdata/programs.txt")
	if err != nil {
		t.Fatal(err)
	}

	for i, part := range strings.Split(string(list), "\n\n") {
		for _, source := range strings.Split(strings.TrimSpace(part), "\n")[1:] {
			p := compiled(t, source)
			if checkSameResults(t, p, source); p.streams != (i == 0) {
				t.Errorf("%s: runs while Regions arrive: %v", source, p.streams)
			}
		}
	}
}

func TestExamplesStream(t *testing.T) {
	files, _ := filepath.Glob("../examples/jq/*.jq")
	if len(files) == 0 {
		t.Fatal("no examples")
	}

	for _, file := range files {
		text, _ := os.ReadFile(file)
		if source := string(text); strings.Contains(source, ".regions[]") && !compiled(t, source).streams {
			t.Errorf("%s needs the whole document", file)
		}
	}
}

// grammar generates programs: D reads the document, E an element, and V mostly neither.
var grammar = map[rune][]string{
	'D': {
		".regions[]", ".regions[].id", ".regions[] | E", ".regions[] | E", ".regions[] | E", ".regions | map(E)",
		".regions | D", ".count", ".", ".regions", ".[]", "length", "V", "[D]", "(D)", "first(D)", "limit(V; D)",
		"reduce D as $r (V; . + 1)", "reduce D as $r (D; .)", "foreach D as $r (V; $r)", "D as $r | D", "V as $r | D",
		"D as $r | E", "D as {a: $r} | $r", "D, D", "D or D", "D // D", "{a: D}", `"\(D)"`, "try D", "(D)?", "D | E", "[D][D]?",
		".regions[][D]?", "def f: D; f", "def first(f): f, f; D", "def map(f): .; D", "map(D)", "D |= D", "$r | E",
	},
	'E': {
		".id", ".id?", "select(E) | E", "E | E", "[E]", "(E)", "{a: E}", "E == E", `"\(E)"`, "any(E; E)",
		"if E then E else E end", "if E then E end", `{"a": E}`, `{"\(E)": E}`,
		"E as $r | E", ".peers[E]?", "{id}", ".leader.store_id?", "[.peers[]?.id?]", "V", "D", ".", "length", "empty", "$r",
	},
	'V': {"1", "0", "null", `"id"`, "[]", "{a: V}", "[V]", "(V, V)", "$name", "(V | tonumber)", "(V | E)", "[1, 2][]"},
}

func generate(r *rand.Rand, kind rune, depth int) (program string) {
	choices := grammar[kind]
	if depth == 0 {
		choices = choices[:2]
	}

	for _, c := range choices[r.IntN(len(choices))] {
		if grammar[c] != nil {
			program += generate(r, c, depth-1)
		} else {
			program += string(c)
		}
	}

	return program
}

// Only streamed programs are compared: the others receive the whole document.
func TestGeneratedPrograms(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))

	for streaming := 0; streaming < 500; {
		source := generate(r, 'D', 3)
		if p, err := Compile(source, options); err == nil && p.streams { // $r may not be bound
			streaming++
			checkSameResults(t, p, source)
		}
	}
}

// A program can neither catch a read error nor mistake a truncated array for a complete one.
func TestReadErrorAbortsProgram(t *testing.T) {
	for source, want := range map[string]string{
		".regions[].id":                   "7 gone",
		"(.regions[].id)?":                "7 gone",
		"[.regions[].id]":                 "gone",
		".count":                          "gone",
		`try .regions[].id catch "whole"`: "gone",
	} {
		got := collectOutput(compiled(t, source).RunElements(t.Context(), elements(regions[:1], errors.New("gone"))))
		if got != want {
			t.Errorf("%s: got %s, want %s", source, got, want)
		}
	}
}

// A program can end before its input does, and leaks no goroutine.
func TestEndlessSequence(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())

	large := []byte(`{"id":7,"start_key":"` + strings.Repeat("74", 1<<19) + `"}`)

	for source, want := range map[string]string{
		"limit(2; .regions[] | .id)":     "7 7",
		".regions[] | .id, halt":         "7",
		".regions[] | .id | def f: f; f": "context canceled",
		".count":                         ErrTooLarge.Error(),
	} {
		ctx, cancel := context.WithCancel(t.Context())
		endless := func(yield func([]byte, error) bool) {
			for yield(large, nil) {
				if want == "context canceled" {
					cancel()
				}
			}
		}

		if got := collectOutput(compiled(t, source).RunElements(ctx, endless)); got != want {
			t.Errorf("%s: got %s, want %s", source, got, want)
		}

		cancel()
	}
}

// Processed elements are released: ten times as many elements need no more memory.
func TestConstantMemory(t *testing.T) {
	const many = 20_000

	sources := []string{
		".regions[] | select(.id < 0)",
		".regions[] as $r | $r.peers[] | select(.id < 0)",
		".regions | map(select(.id < 0)) | length",
		"[.regions[] | select(any(.peers[]; .store_id == 9)) | .id]",
		"reduce .regions[].peers[] as $p ({}; .[$p.store_id | tostring] += 1)",
		"foreach .regions[] as $r (0; . + 1; empty)",
		"first(.regions[] | select(.id < 0))",
	}
	if testing.Short() {
		sources = sources[:1]
	}

	for _, source := range sources {
		var used []int64

		long := func(yield func([]byte, error) bool) {
			for i := 1; i <= many && yield([]byte(regions[0]), nil); i++ {
				if i == many/10 || i == many {
					used = append(used, liveBytes())
				}
			}
		}

		got := collectOutput(compiled(t, source).RunElements(t.Context(), long))

		// Allow for the buffered batches, at one kilobyte per element.
		if len(used) != 2 || used[1]-used[0] > 2<<20 {
			t.Errorf("%s: %s with %v bytes", source, got, used)
		}
	}
}

func liveBytes() int64 {
	var stats runtime.MemStats

	runtime.GC()
	runtime.ReadMemStats(&stats)

	return int64(stats.HeapAlloc)
}
