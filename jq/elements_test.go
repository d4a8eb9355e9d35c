package jq

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/itchyny/gojq"
	"go.uber.org/goleak"
)

// regionDocument returns regions as PD prints them, with the differences between versions.
func regionDocument(r *rand.Rand, n int) (whole []byte, elements [][]byte) {
	number := func() any {
		switch r.IntN(6) {
		case 0:
			return json.Number("18446744073709551615")
		case 1:
			return json.Number(fmt.Sprint(9007199254740993 + uint64(r.IntN(3))))
		}

		return r.IntN(12)
	}

	peer := func() any {
		p := map[string]any{"id": number(), "store_id": 1 + r.IntN(6)}
		switch r.IntN(4) {
		case 0:
			p["role"], p["role_name"], p["is_learner"] = 1, "Learner", true
		case 1:
			p["role_name"] = "Voter"
		}

		return p
	}

	for i := range n {
		region := map[string]any{
			"id":               number(),
			"start_key":        fmt.Sprintf("74%02X", i),
			"end_key":          "7480\u00e9\"<",
			"approximate_size": r.IntN(200),
			"written_bytes":    1.5,
		}

		switch r.IntN(4) {
		case 0:
			region["leader"] = peer()
		case 1:
			region["leader"] = map[string]any{"role_name": ""}
		case 2:
			region["leader"] = nil
		}

		var peers []any
		for range r.IntN(5) {
			peers = append(peers, peer())
		}

		if r.IntN(12) > 0 {
			region["peers"] = peers // null when there are none
		} else if r.IntN(2) == 0 {
			region["peers"] = map[string]any{"id": 1, "peers": []any{peer()}}
		}

		if r.IntN(3) == 0 {
			region["down_peers"] = []any{map[string]any{"peer": peer(), "down_seconds": 60}}
			region["pending_peers"] = []any{peer()}
		}

		var element any = region
		if r.IntN(60) == 0 {
			element = []any{nil, true, "text", -7.25e3, []any{region}}[r.IntN(5)]
		}

		data, err := json.Marshal(element)
		if err != nil {
			panic(err)
		}

		elements = append(elements, data)
	}

	return fmt.Appendf(nil, `{"count": %d, "regions": [%s]}`, n, bytes.Join(elements, []byte(", "))), elements
}

// batched splits elements into random batches.
func batched(r *rand.Rand, elements [][]byte) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		for rest := elements; len(rest) > 0; {
			n := 1 + r.IntN(len(rest))
			if !yield(rest[:n], nil) {
				return
			}

			rest = rest[n:]
		}
	}
}

// message returns the text of an error without its prefix.
func message(err error) string { return strings.TrimPrefix(fmt.Sprint(err), "run jq program: ") }

// reference runs gojq over the whole document, without this package.
func reference(source string, document []byte) (results []string, err error) {
	query, err := gojq.Parse(source)
	if err != nil {
		return nil, err
	}

	code, err := gojq.Compile(query, gojq.WithVariables([]string{"$name", "$ARGS"}))
	if err != nil {
		return nil, err
	}

	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()

	var input any
	if err := decoder.Decode(&input); err != nil {
		return nil, err
	}

	values := code.Run(input, "id", map[string]any{"named": map[string]any{"name": "id"}, "positional": []any{}})
	for len(results) < 3000 {
		value, ok := values.Next()
		if !ok {
			return results, nil
		}

		if err, failed := value.(error); failed {
			var halt *gojq.HaltError
			if errors.As(err, &halt) && halt.Value() == nil {
				return results, nil
			}

			return results, err
		}

		text, _ := gojq.Marshal(value)
		results = append(results, string(text))
	}

	return results, errEnough
}

var errEnough = errors.New("enough")

// compare runs the program with Run and RunElements, and compares both with gojq.
func compare(t *testing.T, p *Program, source string, r *rand.Rand, whole []byte, elements [][]byte) {
	t.Helper()

	want, wantErr := reference(source, whole)
	for how, results := range map[string]iter.Seq2[[]byte, error]{
		"document": p.Run(t.Context(), whole),
		"elements": p.RunElements(t.Context(), batched(r, elements)),
	} {
		var got []string
		var err error
		for line, failed := range results {
			if err = failed; err == nil && len(got) == 3000 {
				err = errEnough
			}

			if err != nil {
				break
			}

			got = append(got, string(line))
		}

		if !slices.Equal(got, want) || message(err) != message(wantErr) {
			t.Errorf("%s\n%s over %s\ngot  %v, %v\nwant %v, %v", source, how, whole, got, err, want, wantErr)
		}
	}
}

var withName = Options{Args: map[string]string{"name": "id"}, Array: "regions"}

// TestPrograms compares programs of all kinds with gojq.
func TestPrograms(t *testing.T) {
	list, err := os.ReadFile("testdata/programs.txt")
	if err != nil {
		t.Fatal(err)
	}

	streaming, whole, _ := strings.Cut(string(list), "\n\n")
	for part, streams := range map[string]bool{streaming: true, whole: false} {
		for source := range strings.Lines(part) {
			if strings.HasPrefix(source, "#") {
				continue
			}

			source = strings.TrimSuffix(source, "\n")
			p, err := Compile(source, withName)
			if err != nil {
				t.Fatal(err)
			}

			if p.Streams() != streams {
				t.Errorf("%s: runs while Regions arrive: %v", source, p.Streams())
			}

			r := rand.New(rand.NewPCG(1, 2))
			for _, n := range []int{0, 1, 20} {
				document, elements := regionDocument(r, n)
				compare(t, p, source, r, document, elements)
			}
		}
	}
}

// grammar generates programs: D reads the document, E an element, and V mostly neither.
var grammar = map[byte][]string{
	'D': {
		".regions[]", ".regions[].id", ".regions[] | E", ".regions[] | E", ".regions[] | E", ".regions | map(E)",
		".regions | D", ".count", ".", ".regions", ".[]", "length", "V", "V",
		"[D]", "(D)", "[D] | length", "first(D)", "limit(V; D)", "reduce D as $r (V; . + 1)",
		"reduce D as $r (D; .)", "foreach D as $r (V; $r)", "D as $r | D", "V as $r | D", "V as $r | D",
		"D as [$r] | D", "D as {a: $r} | $r",
		"D, D", "D or D", "D and D", "D // D", "D == D", "D + D", "{a: D}", "{id}", `"\(D)"`,
		"if D then D else D end", "if D then D end", "try D", "(D)?", "D | E", "D | E", "select(D)", "[D][D]?",
		".regions[][D]?",
		"def f: D; D", "def f: D; f", "def first(f): f, f; D", "def map(f): .; D", "def f(g): g, g; f(D)",
		"label $r | D", "map(D)", "D |= D", "[.[] | D]", "$r", "[$r]", "{$r}", "$r | E",
	},
	'E': {
		".id", ".id?", "select(E) | E", "E | E", "[E]", "(E)", "{a: E}", "E == E", `"\(E)"`, "any(E; E)",
		".peers[E]?", "{id}", ".leader.store_id?", ".peers[]?", "[.peers[]?.id?]", "select(.id? == V)", "V", "D",
		".", "length", "tostring", "error(V)?", "empty", "$r",
	},
	'V': {
		"1", "0", "2", "null", "true", "false", `"id"`, "[]", "{}", "{a: V}", "[V]", "(V, V)", "empty", "$name",
		"$r", "(V | tonumber)", `($name | split(","))`, "(V | E)", "V + V", "[1, 2][]",
	},
}

func generate(r *rand.Rand, kind byte, depth int) string {
	choices := grammar[kind]
	if depth == 0 {
		choices = choices[:2]
	}

	var program strings.Builder
	for _, c := range []byte(choices[r.IntN(len(choices))]) {
		if grammar[c] != nil {
			program.WriteString(generate(r, c, depth-1))
		} else {
			program.WriteByte(c)
		}
	}

	return program.String()
}

// TestGeneratedPrograms compares generated programs with gojq. Programs that need the
// whole document are correct by design.
func TestGeneratedPrograms(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	whole, elements := regionDocument(r, 4)

	streaming := 0
	for range 5000 {
		source := generate(r, 'D', 3)
		if p, err := Compile(source, withName); err == nil && p.Streams() { // $r may not be bound
			streaming++
			compare(t, p, source, r, whole, elements)
		}
	}

	if streaming < 150 {
		t.Errorf("only %d programs run while Regions arrive", streaming)
	}
}

func compiled(t *testing.T, source string) *Program {
	t.Helper()

	p, err := Compile(source, withName)
	if err != nil {
		t.Fatal(err)
	}

	return p
}

// endless returns elements until the program has ended.
func endless(yield func([][]byte, error) bool) {
	for yield([][]byte{[]byte(`{"id":7,"peers":[{"id":8,"store_id":5}]}`)}, nil) {
	}
}

// The end of the context ends a program at any time, and no goroutine is left.
func TestElementsStop(t *testing.T) {
	for _, source := range []string{
		".regions[] | def f: f; f", ".regions[] | repeat(1)", ".regions[] | [repeat(1)]", "[.regions[]]",
		"reduce .regions[] as $r (0; . + 1)", ".regions[]",
		"first(.regions[] | select(false))", ".regions[] | repeat(1), .id", "length",
	} {
		t.Run(source, func(t *testing.T) {
			defer goleak.VerifyNone(t, goleak.IgnoreCurrent())

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			batches := 0

			var last error
			for _, err := range compiled(t, source).RunElements(ctx, func(yield func([][]byte, error) bool) {
				for batch := range endless {
					if batches++; batches == 2 {
						cancel()
					}

					if ctx.Err() != nil || !yield(batch, nil) {
						return
					}
				}
			}) {
				last = err
			}

			if !errors.Is(last, context.Canceled) {
				t.Errorf("ended with %v", last)
			}
		})
	}
}

func TestElementsEndEarly(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())

	for source, want := range map[string][]string{
		"first(.regions[].id)": {"7"}, "limit(2; .regions[].id)": {"7", "7"}, ".regions[] | .id, halt": {"7"},
		"limit(0; .regions[])": nil,
	} {
		got, err := collect(compiled(t, source).RunElements(t.Context(), endless))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v", source, got, err)
		}
	}

	for range compiled(t, ".regions[]").RunElements(t.Context(), endless) {
		break
	}
}

// An error of the sequence, or invalid JSON, follows the results before it. The program
// cannot catch it, nor take the elements so far for all.
func TestSequenceError(t *testing.T) {
	gone := errors.New("connection reset")
	for source, want := range map[string][]string{
		".regions[].id": {"1"}, "[.regions[].id]": nil, "[.regions[]?.id]": nil,
		"first(.regions[] | select(.id == 9))": nil, "reduce .regions[] as $r (0; . + 1)": nil,
		"(.regions[].id)?": {"1"}, ".count": nil, `try .regions[].id catch "caught"`: nil,
	} {
		got, err := collect(compiled(t, source).RunElements(t.Context(), func(yield func([][]byte, error) bool) {
			if yield([][]byte{[]byte(`{"id":1}`)}, nil) {
				yield(nil, gone)
			}
		}))
		if !errors.Is(err, gone) || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v", source, got, err)
		}

		got, err = collect(compiled(t, source).RunElements(t.Context(),
			sequence([][][]byte{{[]byte(`{"id":1}`), []byte(`{"id":2,"other":[tru]}`)}})))
		if err == nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v", source, got, err)
		}
	}
}

// The first results need only the first elements.
func TestFirstResultsAtOnce(t *testing.T) {
	seen := make(chan struct{})
	for _, err := range compiled(t, ".regions[].id").RunElements(t.Context(), func(yield func([][]byte, error) bool) {
		if yield([][]byte{[]byte(`{"id":1}`)}, nil) {
			<-seen
		}
	}) {
		if err != nil {
			t.Error(err)
		}

		close(seen)
	}
}

// Memory does not grow with the number of Regions. As values, 10,000 of them take 40 MiB.
func TestMemoryIsBounded(t *testing.T) {
	for _, source := range []string{sopFilter, "reduce .regions[] as $r (0; . + $r.approximate_size)"} {
		var highest uint64
		batches := func(yield func([][]byte, error) bool) {
			for i := 0; i <= 10_000; i += 1000 {
				page := make([][]byte, 1000)
				for k := range page {
					page[k] = pdRegion(i + k)
				}

				if i%10_000 == 0 {
					var m runtime.MemStats
					runtime.GC()
					runtime.ReadMemStats(&m)
					highest = max(highest, m.HeapAlloc)
				}

				if !yield(page, nil) {
					return
				}
			}
		}

		for _, err := range compiled(t, source).RunElements(t.Context(), batches) {
			if err != nil {
				t.Fatal(err)
			}
		}

		if highest > 15<<20 {
			t.Errorf("%s: %d MiB in use", source, highest>>20)
		}
	}
}
