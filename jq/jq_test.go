package jq

import (
	"iter"
	"slices"
	"strings"
	"testing"
)

// collect returns the results before an error.
func collect(results iter.Seq2[[]byte, error]) (lines []string, err error) {
	for line, err := range results {
		if err != nil {
			return lines, err
		}

		lines = append(lines, string(line))
	}

	return lines, nil
}

func run(t *testing.T, source, document string) (results []string, err error) {
	t.Helper()

	program, err := Compile(source, Options{})
	if err != nil {
		t.Fatal(err)
	}

	return collect(program.Run(t.Context(), []byte(document)))
}

func TestRun(t *testing.T) {
	tests := []struct {
		name, source, document string
		want                   []string
	}{
		{"several", ".[]", `[1,"two",{}]`, []string{"1", `"two"`, "{}"}},
		{"an id above 2^53", ".id", `{"id":9007199254740993}`, []string{"9007199254740993"}},
		{"the highest id", ".id", `{"id":18446744073709551615}`, []string{"18446744073709551615"}},
		{"ids compare exactly", ".[0] == .[1]", `[9007199254740993,9007199254740992]`, []string{"false"}},
		{"ids count exactly", ".id + 1", `{"id":9007199254740993}`, []string{"9007199254740994"}},
		{"text of an id", ".id | tostring", `{"id":9007199254740993}`, []string{`"9007199254740993"`}},
		{"no environment", "env", `null`, []string{"{}"}},
		{"no $ENV", "$ENV | length", `null`, []string{"0"}},
		{"halt", "1, halt, 2", `null`, []string{"1"}},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := run(t, tt.source, tt.document)
			if err != nil {
				t.Fatal(err)
			}

			if !slices.Equal(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestRuntimeErrors(t *testing.T) {
	tests := []struct {
		name, source, document string
		before                 []string // results in front of the error
		says                   string
	}{
		{"wrong type", ".[0], (.[1] | keys)", `[1,2]`, []string{"1"}, "keys"},
		{"error", `error("no such store")`, `null`, nil, "no such store"},
		{"halt_error", `"gone" | halt_error`, `null`, nil, "gone"},
		{"no JSON", ".", `{"a":`, nil, "read document"},
		{"nothing", ".", ``, nil, "read document"},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := run(t, tt.source, tt.document)
			if err == nil || !strings.Contains(err.Error(), tt.says) {
				t.Errorf("error %v, want one with %q", err, tt.says)
			}

			if !slices.Equal(got, tt.before) {
				t.Errorf("got %q before the error, want %q", got, tt.before)
			}
		})
	}
}

// The caret is under the first unexpected character. A wide character takes two columns
// here, as on a terminal.
func TestSyntaxErrors(t *testing.T) {
	tests := []struct{ name, source, picture string }{
		{"token", ".nodes[] | select(]", "" +
			"  .nodes[] | select(]\n" +
			"                    ^"},
		{"the end", ".nodes[] | select(.id", "" +
			"  .nodes[] | select(.id\n" +
			"                       ^"},
		{"second line", ".nodes[]\n| | .id\n| .x", "" +
			"  | | .id\n" +
			"    ^"},
		{"behind wide characters", `select(.zone == "北京" ]`, "" +
			`  select(.zone == "北京" ]` + "\n" +
			"                         ^"},
		{"behind a tab", ".a\t| ]", "" +
			"  .a | ]\n" +
			"       ^"},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Compile(tt.source, Options{})
			if err == nil {
				t.Fatal("compiled")
			}

			first, picture, _ := strings.Cut(err.Error(), "\n")
			if !strings.HasPrefix(first, "compile jq program: ") || picture != tt.picture {
				t.Errorf("got\n%s\nwant\n%s", err, tt.picture)
			}
		})
	}
}

func TestCompileErrors(t *testing.T) {
	for source, says := range map[string]string{
		".a | nosuch":      "function not defined: nosuch/0",
		"$x":               "variable not defined: $x",
		`import "x" as x;`: "",
		"input":            "",
		`"\(`:              "",
	} {
		_, err := Compile(source, Options{})
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: error %v, want one with %q", source, err, says)
		}
	}
}

// The position of an unknown name is shown if it is certain.
func TestUnknownNames(t *testing.T) {
	for source, picture := range map[string]string{
		".regions[]\n| nosuch(.id)": "line 2: function not defined: nosuch/1\n  | nosuch(.id)\n    ^",
		"1 as $a | $b":              "variable not defined: $b\n  1 as $a | $b\n            ^",
		"nosuch | nosuch":           "function not defined: nosuch/0",
		"map(1; 2) | nosuch":        "function not defined: map/2\n  map(1; 2) | nosuch\n  ^",
	} {
		_, err := Compile(source, Options{})
		if err == nil || err.Error() != "compile jq program: "+picture {
			t.Errorf("%q:\n%v\nwant\n%s", source, err, picture)
		}
	}
}

func TestArguments(t *testing.T) {
	p, err := Compile(`$a, $ARGS`, Options{Args: map[string]string{"a": "x", "b": "y"}, Raw: true})
	if err != nil {
		t.Fatal(err)
	}

	got, err := collect(p.Run(t.Context(), []byte("null")))
	if want := []string{"x", `{"named":{"a":"x","b":"y"},"positional":[]}`}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}

	for _, name := range []string{"", "1x", "a-b", "$x", "é", "a b"} {
		if _, err := Compile(".", Options{Args: map[string]string{name: ""}}); err == nil {
			t.Errorf("%q is the name of a variable", name)
		}
	}
}
