package jq

import (
	"slices"

	"github.com/itchyny/gojq"
)

// members returns the members of each element that a program reads, so that the others
// need no memory. nil means all: this function understands only programs of the form
// .ARRAY[] | ...
func members(q *gojq.Query, array string) []string {
	plainPipe := q.Op == gojq.OpPipe && q.FuncDefs == nil && q.Patterns == nil
	if !plainPipe || q.Left.String() != "."+array+"[]" {
		return nil
	}

	names := []string{}
	if !reads(q.Right, &names) {
		return nil
	}

	return names
}

// reads adds the members of the input that a query reads to names. It returns false if the
// query can read others.
func reads(q *gojq.Query, names *[]string) bool {
	switch {
	case q.FuncDefs != nil || q.Patterns != nil || q.Op >= gojq.OpAssign:
		return false
	case q.Op == gojq.OpPipe && isCall(q.Left, "select", 1): // passes its input on
		return reads(q.Left.Term.Func.Args[0], names) && reads(q.Right, names)
	case q.Op == gojq.OpPipe:
		return reads(q.Left, names)
	case q.Term == nil:
		return reads(q.Left, names) && reads(q.Right, names)
	case isCall(q, "any", 2), isCall(q, "all", 2):
		return reads(q.Term.Func.Args[0], names)
	case isFixed(q, false):
		return true
	case !areFixed(q.Term.SuffixList, false):
		return false
	}

	switch t := q.Term; t.Type {
	case gojq.TermTypeIndex:
		*names = append(*names, t.Index.Name)
		return t.Index.Name != ""
	case gojq.TermTypeArray:
		return reads(t.Array.Query, names)
	case gojq.TermTypeQuery:
		return reads(t.Query, names)
	case gojq.TermTypeString:
		return !slices.ContainsFunc(t.Str.Queries, func(q *gojq.Query) bool { return !reads(q, names) })
	case gojq.TermTypeObject:
		return !slices.ContainsFunc(t.Object.KeyVals, func(kv *gojq.ObjectKeyVal) bool {
			return kv.Key == "" || kv.Val == nil || !reads(kv.Val, names)
		})
	}

	return false
}

func isCall(q *gojq.Query, name string, args int) bool {
	t := q.Term
	if t == nil || t.Type != gojq.TermTypeFunc || t.SuffixList != nil {
		return false
	}

	return t.Func.Name == name && len(t.Func.Args) == args
}
