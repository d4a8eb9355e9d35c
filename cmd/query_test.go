package cmd

import (
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"

	"ebb/internal/ui"
)

func TestJoinArgs(t *testing.T) {
	for _, tt := range []struct{ in, want string }{
		{"region --arg s 4 --jq .", "region --arg s=4 --jq ."},
		{"region --arg s=4 --jq .", "region --arg s=4 --jq ."},
		{"region --arg s --arg t 5", "region --arg s=--arg t 5"}, // as jq does
		{"region --arg a -1 --arg b x=y 7", "region --arg a=-1 --arg b=x=y 7"},
		{"region --arg s", "region --arg s"},
		{"region -- --arg s 4", "region -- --arg s 4"},
		{"region --args s 4", "region --args s 4"},
	} {
		if got := strings.Join(joinArgs(strings.Fields(tt.in)), " "); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.in, got, tt.want)
		}
	}
}

func batchesOf(end error, batches ...[]string) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		for _, b := range batches {
			var raw [][]byte
			for _, s := range b {
				raw = append(raw, []byte(s))
			}

			if !yield(raw, nil) {
				return
			}
		}

		if end != nil {
			yield(nil, end)
		}
	}
}

func TestWriteList(t *testing.T) {
	one := batchesOf(nil, []string{`{"id":1,"peers":[]}`, "{\n  \"id\": 2\n}"}, nil, []string{`{"id":3}`})
	const narrow = `{"regions":[
{"id":1,"peers":[]},
{"id":2},
{"id":3}
],"count":3}
`

	const wide = `{
  "regions": [
    {
      "id": 1,
      "peers": []
    },
    {
      "id": 2
    },
    {
      "id": 3
    }
  ],
  "count": 3
}
`

	for want, tty := range map[string]bool{narrow: false, wide: true} {
		var b strings.Builder
		out := &lineWriter{w: &b, tty: tty}
		if err := errors.Join(out.list("regions", one), out.flush()); err != nil {
			t.Fatal(err)
		}

		if b.String() != want || !json.Valid([]byte(want)) {
			t.Errorf("got\n%swant\n%s", b.String(), want)
		}
	}
}

// A list that breaks off is no document, wherever that happens.
func TestWriteListThatBreaks(t *testing.T) {
	broken := errors.New("broken")
	for _, batches := range [][][]string{nil, {{`{"id":1}`}}, {{`{"id":1}`, `{"id":2}`}, {`{"id":3}`}}} {
		for _, tty := range []bool{false, true} {
			var b strings.Builder
			out := &lineWriter{w: &b, tty: tty}
			err := out.list("regions", batchesOf(broken, batches...))
			if flushErr := out.flush(); flushErr != nil || !errors.Is(err, broken) {
				t.Errorf("%v, %v", err, flushErr)
			}

			if json.Valid([]byte(b.String())) {
				t.Errorf("%s is valid", b.String())
			}
		}
	}
}

// chunks keeps each Write apart.
type chunks struct {
	writes []string
	fail   error
}

func (c *chunks) Write(p []byte) (int, error) {
	c.writes = append(c.writes, string(p))
	return len(p), c.fail
}

func TestLineWriter(t *testing.T) {
	w := &chunks{}
	out := &lineWriter{w: w}

	long := []byte(strings.Repeat("x", 1000))
	for range 300 {
		if err := out.line(long); err != nil {
			t.Fatal(err)
		}
	}

	if err := out.flush(); err != nil {
		t.Fatal(err)
	}

	if len(w.writes) < 2 || len(w.writes) > 10 || len(strings.Join(w.writes, "")) != 300*1001 {
		t.Errorf("%d writes", len(w.writes))
	}

	if i := slices.IndexFunc(w.writes, func(s string) bool { return !strings.HasSuffix(s, "\n") || len(s)%1001 != 0 }); i >= 0 {
		t.Errorf("write %d is not of whole lines", i)
	}

	// A person sees each line at once.
	w = &chunks{fail: errors.New("disk full")}
	out = &lineWriter{w: w, tty: true}
	if err := out.line(long); !errors.Is(err, w.fail) || len(w.writes) != 1 {
		t.Errorf("got %v after %d writes", err, len(w.writes))
	}
}

// A program that needs the whole document does not get one that would fill the memory.
func TestWholeDocumentIsGuarded(t *testing.T) {
	q := queryOptions{array: "regions"}
	q.filter, q.format = ".count", outputText
	if err := q.compile(); err != nil {
		t.Fatal(err)
	}

	element := `{"x":"` + strings.Repeat("x", 1<<20) + `"}`
	large := slices.Repeat([]string{element}, wholeLimit>>20+1)

	streams := ui.Test("")
	err := q.printList(t.Context(), systemEnv(streams.Streams), batchesOf(nil, large))
	if exitCodeOf(err) != ExitUsage || len(hintsOf(err)) != 1 || streams.OutBuf.String() != "" {
		t.Errorf("got %v, exit code %d, hints %v", err, exitCodeOf(err), hintsOf(err))
	}
}
