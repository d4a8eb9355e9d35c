package jq

import (
	"slices"
	"strings"

	"github.com/itchyny/gojq"
)

// streams reports whether a program can run while the elements of an array arrive: it
// begins with .ARRAY[], and no other part of it reads the document. [...], (...), reduce,
// foreach, first and limit can be around .ARRAY[], and variables can be bound before it.
// Any other program gets the whole document.
//
// If array is "", the input is the array itself, as after .regions |.
func streams(q *gojq.Query, array string) bool {
	switch {
	case slices.ContainsFunc(q.FuncDefs, func(def *gojq.FuncDef) bool { return slices.Contains(reliedOn, def.Name) }):
		return false
	case q.Term != nil:
		return termStreams(q.Term, array)
	case q.Op != gojq.OpPipe:
		return false
	case q.Patterns == nil: // the right side of a pipe reads only the output of the left side
		return streams(q.Left, array) || array != "" && q.Left.String() == "."+array && streams(q.Right, "")
	case !isPlain(q.Patterns):
		return false
	}

	return streams(q.Left, array) && isFixed(q.Right, false) || // .regions[] as $r | $r.id
		isFixed(q.Left, true) && streams(q.Right, array) // 5 as $store | .regions[]
}

// reliedOn are the functions that streams relies on. A program that redefines one of them
// does not stream.
var reliedOn = []string{"first", "limit", "map", "empty", "tonumber", "fromjson", "split"}

func termStreams(t *gojq.Term, array string) bool {
	if !areFixed(t.SuffixList, true) {
		return false
	}

	iterates := len(t.SuffixList) > 0 && t.SuffixList[0].Iter

	switch t.Type {
	case gojq.TermTypeIdentity:
		return array == "" && iterates
	case gojq.TermTypeIndex:
		return array != "" && t.Index.Name == array && iterates
	case gojq.TermTypeArray:
		return t.Array.Query != nil && streams(t.Array.Query, array)
	case gojq.TermTypeQuery:
		return streams(t.Query, array)
	case gojq.TermTypeReduce:
		r := t.Reduce
		return streams(r.Query, array) && isPlain(r.Patterns) && isFixed(r.Start, true)
	case gojq.TermTypeForeach:
		f := t.Foreach
		return streams(f.Query, array) && isPlain(f.Patterns) && isFixed(f.Start, true)
	case gojq.TermTypeFunc:
		return callStreams(t.Func, array)
	}

	return false
}

func callStreams(f *gojq.Func, array string) bool {
	switch args := f.Args; {
	case f.Name == "map" && len(args) == 1:
		return array == ""
	case f.Name == "first" && len(args) == 1:
		return streams(args[0], array)
	case f.Name == "limit" && len(args) == 2:
		return isFixed(args[0], true) && streams(args[1], array)
	}

	return false
}

// isPlain reports whether a binding is a pattern without a query, such as $r or {$id,
// peers: [$first]}.
func isPlain(patterns []*gojq.Pattern) bool {
	return len(patterns) == 1 && !strings.Contains(patterns[0].String(), "(")
}

// isFixed reports whether a query returns the same for any input, because it consists of
// literals and variables. With single, it must also return one value at most, so that the
// rest of the program runs once.
func isFixed(q *gojq.Query, single bool) bool {
	switch {
	case q == nil:
		return true
	case q.FuncDefs != nil:
		return false
	case q.Term != nil:
		return isFixedTerm(q.Term, single)
	case q.Op == gojq.OpPipe && q.Patterns == nil:
		return isFixed(q.Left, single) && (!single || slices.Contains(conversions, q.Right.String()))
	case q.Op == gojq.OpPipe && !isPlain(q.Patterns), q.Op == gojq.OpComma && single, q.Op >= gojq.OpAssign:
		return false
	}

	return isFixed(q.Left, single) && isFixed(q.Right, single)
}

// conversions return one value for an argument, which is always a string.
var conversions = []string{"tonumber", "fromjson", `split(",") | map(tonumber)`}

func isFixedTerm(t *gojq.Term, single bool) bool {
	if !areFixed(t.SuffixList, single) ||
		single && slices.ContainsFunc(t.SuffixList, func(s *gojq.Suffix) bool { return s.Iter }) {
		return false
	}

	switch t.Type {
	case gojq.TermTypeNull, gojq.TermTypeTrue, gojq.TermTypeFalse, gojq.TermTypeNumber:
		return true
	case gojq.TermTypeFunc:
		return t.Func.Name[0] == '$' || t.Func.Name == "empty"
	case gojq.TermTypeQuery:
		return isFixed(t.Query, single)
	case gojq.TermTypeArray:
		return isFixed(t.Array.Query, false)
	case gojq.TermTypeString:
		return !slices.ContainsFunc(t.Str.Queries, func(q *gojq.Query) bool { return !isFixed(q, single) })
	case gojq.TermTypeIf:
		return t.If.Elif == nil && t.If.Else != nil && isFixed(t.If.Cond, single) && isFixed(t.If.Then, single) &&
			isFixed(t.If.Else, single)
	case gojq.TermTypeObject:
		return !slices.ContainsFunc(t.Object.KeyVals, func(kv *gojq.ObjectKeyVal) bool {
			ofInput := kv.Val == nil && !strings.HasPrefix(kv.Key, "$") // {id} is {id: .id}
			return ofInput || kv.KeyString != nil && kv.KeyString.Queries != nil || !isFixed(kv.KeyQuery, single) ||
				!isFixed(kv.Val, single)
		})
	}

	return false
}

// areFixed reports whether all queries in the suffixes of a term are fixed.
func areFixed(suffixes []*gojq.Suffix, single bool) bool {
	return !slices.ContainsFunc(suffixes, func(s *gojq.Suffix) bool {
		return s.Index != nil &&
			(s.Index.Str != nil || !isFixed(s.Index.Start, single) || !isFixed(s.Index.End, single))
	})
}
