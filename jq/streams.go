package jq

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/itchyny/gojq"
)

// streams reports whether a program can run while the elements of an array arrive: it begins with
// .ARRAY[], and no other part of it reads the document. [...], (...), reduce, foreach, first and limit
// can be around .ARRAY[], and variables can be bound before it. Any other program gets the whole
// document.
//
// array is the path of the array: ".regions", and behind ".regions |" it is ".".
func streams(q *gojq.Query, array string) bool {
	for _, f := range q.FuncDefs {
		if slices.Contains(reliedOn, f.Name) {
			return false
		}
	}

	switch {
	case q.Term != nil:
		return termStreams(q.Term, array)

	case q.Op != gojq.OpPipe || !plain(q.Patterns):
		return false

	case q.Patterns == nil: // the right side of a pipe reads only the output of the left side
		return streams(q.Left, array) || q.Left.String() == array && streams(q.Right, ".")
	}

	return constant(q.Left) && streams(q.Right, array) || // 5 as $store | .regions[]
		streams(q.Left, array) && ignoresInput(q.Right) // .regions[] as $r | $r.id
}

// reliedOn are the functions that a program must not define anew if it is to stream.
var reliedOn = []string{"first", "limit", "map", "select", "any", "empty", "tonumber", "fromjson", "split"}

// conversions return one value for an argument, which is always a string.
var conversions = []string{"tonumber", "fromjson", `split(",")`, `split(",") | map(tonumber)`}

func termStreams(t *gojq.Term, array string) bool {
	if !plainSuffixes(t) {
		return false
	}

	switch t.Type {
	case gojq.TermTypeIdentity, gojq.TermTypeIndex:
		return strings.HasPrefix(t.String(), array+"[]")

	case gojq.TermTypeArray:
		return t.Array.Query != nil && streams(t.Array.Query, array)

	case gojq.TermTypeQuery:
		return streams(t.Query, array)

	case gojq.TermTypeReduce:
		return streams(t.Reduce.Query, array) && plain(t.Reduce.Patterns) && constant(t.Reduce.Start)

	case gojq.TermTypeForeach:
		return streams(t.Foreach.Query, array) && plain(t.Foreach.Patterns) && constant(t.Foreach.Start)
	}

	return calls(t, "map", 1) && array == "." ||
		calls(t, "first", 1) && streams(t.Func.Args[0], array) ||
		calls(t, "limit", 2) && constant(t.Func.Args[0]) && streams(t.Func.Args[1], array)
}

func calls(t *gojq.Term, name string, args int) bool {
	return t != nil && t.Func != nil && t.Func.Name == name && len(t.Func.Args) == args
}

// plain reports whether a binding, if there is one, has no query and no alternative.
func plain(patterns []*gojq.Pattern) bool {
	return patterns == nil || len(patterns) == 1 && !strings.Contains(patterns[0].String(), "(")
}

// plainSuffixes reports whether the suffixes of a term read nothing else, as .a[0] and .a[].b.
func plainSuffixes(t *gojq.Term) bool {
	return !slices.ContainsFunc(t.SuffixList, func(s *gojq.Suffix) bool {
		return s.Index != nil && (s.Index.Str != nil || !constant(s.Index.Start) || !constant(s.Index.End))
	})
}

// plainKey reports whether a member of an object has a value, and a name that is no query.
func plainKey(kv *gojq.ObjectKeyVal) bool {
	return kv.Val != nil && (kv.Key != "" || kv.KeyString != nil && kv.KeyString.Queries == nil)
}

func ignoresInput(q *gojq.Query) bool {
	var names []string
	return reads(q, &names) && names == nil
}

func isVariable(t *gojq.Term) bool { return t.Func != nil && t.Func.Name[0] == '$' }

// constant reports whether a query returns one value, the same for any input: a literal, a variable,
// or an argument that is converted.
func constant(q *gojq.Query) bool {
	switch {
	case q == nil:
		return true

	case q.FuncDefs != nil || q.Patterns != nil:
		return false

	case q.Op == gojq.OpPipe:
		return constant(q.Left) && slices.Contains(conversions, q.Right.String())

	case q.Term == nil || q.Term.SuffixList != nil:
		return false

	case q.Term.Query != nil:
		return constant(q.Term.Query)

	case q.Term.Array != nil:
		return ignoresInput(q.Term.Array.Query)

	case q.Term.Object != nil:
		return !slices.ContainsFunc(q.Term.Object.KeyVals, func(kv *gojq.ObjectKeyVal) bool {
			return !plainKey(kv) || !constant(kv.Val)
		})
	}

	return isVariable(q.Term) || json.Valid([]byte(q.String()))
}

// members returns the members of each element that a program reads, so that the others need no time
// and no memory. nil means all: only programs of the form .ARRAY[] | ... are understood.
func members(q *gojq.Query, array string) []string {
	names := []string{}
	if q.Op != gojq.OpPipe || q.FuncDefs != nil || q.Patterns != nil || q.Left.String() != array+"[]" ||
		!reads(q.Right, &names) {
		return nil
	}

	return names
}

// reads adds the members of the input that a query reads to names. It returns false if the
// query can read others.
func reads(q *gojq.Query, names *[]string) bool {
	if q == nil {
		return true
	}

	t := q.Term

	switch {
	case q.FuncDefs != nil || !plain(q.Patterns) || q.Op >= gojq.OpAssign:
		return false

	case q.Patterns != nil:
		return reads(q.Left, names) && reads(q.Right, names)

	case q.Op == gojq.OpPipe && calls(q.Left.Term, "select", 1) && q.Left.Term.SuffixList == nil:
		return reads(q.Left.Term.Func.Args[0], names) && reads(q.Right, names) // select passes its input on

	case t == nil:
		return reads(q.Left, names) && (q.Op == gojq.OpPipe || reads(q.Right, names))

	case !plainSuffixes(t):
		return false

	case calls(t, "any", 2):
		return reads(t.Func.Args[0], names)

	case isVariable(t), constant(q), calls(t, "empty", 0):
		return true

	case t.Index != nil:
		*names = append(*names, t.Index.Name)
		return t.Index.Name != ""

	case t.Array != nil:
		return reads(t.Array.Query, names)

	case t.If != nil: // without else it passes its input on
		return t.If.Else != nil && t.If.Elif == nil &&
			reads(t.If.Cond, names) && reads(t.If.Then, names) && reads(t.If.Else, names)

	case t.Query != nil:
		return reads(t.Query, names)

	case t.Type == gojq.TermTypeString:
		return !slices.ContainsFunc(t.Str.Queries, func(q *gojq.Query) bool { return !reads(q, names) })
	}

	return t.Object != nil && !slices.ContainsFunc(t.Object.KeyVals, func(kv *gojq.ObjectKeyVal) bool {
		return !plainKey(kv) || !reads(kv.Val, names)
	})
}
