package jq

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/itchyny/gojq"
)

// canStream reports whether a program can run while the elements of an array are read: it starts with
// .ARRAY[], and no other part of it reads the document. .ARRAY[] can be wrapped in [...], (...), reduce,
// foreach, first and limit, and can follow variable bindings.
//
// array is the path of the array, such as ".regions". To the right of ".regions |" it is ".".
func canStream(q *gojq.Query, array string) bool {
	for _, f := range q.FuncDefs {
		if slices.Contains(assumedBuiltins, f.Name) {
			return false
		}
	}

	switch {
	case q.Term != nil:
		return canStreamTerm(q.Term, array)

	case q.Op != gojq.OpPipe || !isSimpleBinding(q.Patterns):
		return false

	case q.Patterns == nil: // the right side of a pipe reads only the output of the left side
		return canStream(q.Left, array) || q.Left.String() == array && canStream(q.Right, ".")
	}

	return isConstant(q.Left) && canStream(q.Right, array) || // 5 as $store | .regions[]
		canStream(q.Left, array) && ignoresInput(q.Right) // .regions[] as $r | $r.id
}

// assumedBuiltins are the functions whose behavior this analysis relies on. A program that redefines one
// is not streamed.
var assumedBuiltins = []string{"first", "limit", "map", "select", "any", "empty", "tonumber", "fromjson", "split"}

// conversions are the filters that produce exactly one value from an argument, which is always a string.
var conversions = []string{"tonumber", "fromjson", `split(",")`, `split(",") | map(tonumber)`}

func canStreamTerm(t *gojq.Term, array string) bool {
	if !hasConstantSuffixes(t) {
		return false
	}

	switch t.Type {
	case gojq.TermTypeIdentity, gojq.TermTypeIndex:
		return strings.HasPrefix(t.String(), array+"[]")

	case gojq.TermTypeArray:
		return t.Array.Query != nil && canStream(t.Array.Query, array)

	case gojq.TermTypeQuery:
		return canStream(t.Query, array)

	case gojq.TermTypeReduce:
		return canStream(t.Reduce.Query, array) && isSimpleBinding(t.Reduce.Patterns) && isConstant(t.Reduce.Start)

	case gojq.TermTypeForeach:
		return canStream(t.Foreach.Query, array) && isSimpleBinding(t.Foreach.Patterns) && isConstant(t.Foreach.Start)
	}

	return isCall(t, "map", 1) && array == "." ||
		isCall(t, "first", 1) && canStream(t.Func.Args[0], array) ||
		isCall(t, "limit", 2) && isConstant(t.Func.Args[0]) && canStream(t.Func.Args[1], array)
}

func isCall(t *gojq.Term, name string, args int) bool {
	return t != nil && t.Func != nil && t.Func.Name == name && len(t.Func.Args) == args
}

// isSimpleBinding reports whether a binding is absent, or has neither a query nor an alternative.
func isSimpleBinding(patterns []*gojq.Pattern) bool {
	return patterns == nil || len(patterns) == 1 && !strings.Contains(patterns[0].String(), "(")
}

// hasConstantSuffixes reports whether the suffixes of a term do not read the input, as in .a[0] and
// .a[].b.
func hasConstantSuffixes(t *gojq.Term) bool {
	return !slices.ContainsFunc(t.SuffixList, func(s *gojq.Suffix) bool {
		return s.Index != nil && (s.Index.Str != nil || !isConstant(s.Index.Start) || !isConstant(s.Index.End))
	})
}

// hasLiteralKey reports whether an object member has a value, and a key that is not a query.
func hasLiteralKey(kv *gojq.ObjectKeyVal) bool {
	return kv.Val != nil && (kv.Key != "" || kv.KeyString != nil && kv.KeyString.Queries == nil)
}

func ignoresInput(q *gojq.Query) bool {
	var names []string
	return collectMembers(q, &names) && names == nil
}

func isVariable(t *gojq.Term) bool { return t.Func != nil && t.Func.Name[0] == '$' }

// isConstant reports whether a query produces one value regardless of its input: a literal, a variable, or
// a converted argument.
func isConstant(q *gojq.Query) bool {
	switch {
	case q == nil:
		return true

	case q.FuncDefs != nil || q.Patterns != nil:
		return false

	case q.Op == gojq.OpPipe:
		return isConstant(q.Left) && slices.Contains(conversions, q.Right.String())

	case q.Term == nil || q.Term.SuffixList != nil:
		return false

	case q.Term.Query != nil:
		return isConstant(q.Term.Query)

	case q.Term.Array != nil:
		return ignoresInput(q.Term.Array.Query)

	case q.Term.Object != nil:
		return !slices.ContainsFunc(q.Term.Object.KeyVals, func(kv *gojq.ObjectKeyVal) bool {
			return !hasLiteralKey(kv) || !isConstant(kv.Val)
		})
	}

	return isVariable(q.Term) || json.Valid([]byte(q.String()))
}

// usedMembers returns the members of each element that a program reads, so that the others need not be
// decoded. It returns nil, which means all, unless the program has the form .ARRAY[] | ....
func usedMembers(q *gojq.Query, array string) []string {
	names := []string{}
	if q.Op != gojq.OpPipe || q.FuncDefs != nil || q.Patterns != nil || q.Left.String() != array+"[]" ||
		!collectMembers(q.Right, &names) {
		return nil
	}

	return names
}

// collectMembers appends to names the members of the input that a query reads. It returns false if the
// query may read other members too.
func collectMembers(q *gojq.Query, names *[]string) bool {
	if q == nil {
		return true
	}

	t := q.Term

	switch {
	case q.FuncDefs != nil || !isSimpleBinding(q.Patterns) || q.Op >= gojq.OpAssign:
		return false

	case q.Patterns != nil:
		return collectMembers(q.Left, names) && collectMembers(q.Right, names)

	case q.Op == gojq.OpPipe && isCall(q.Left.Term, "select", 1) && q.Left.Term.SuffixList == nil:
		return collectMembers(q.Left.Term.Func.Args[0], names) && collectMembers(q.Right, names) // select passes its input on

	case t == nil:
		return collectMembers(q.Left, names) && (q.Op == gojq.OpPipe || collectMembers(q.Right, names))

	case !hasConstantSuffixes(t):
		return false

	case isCall(t, "any", 2):
		return collectMembers(t.Func.Args[0], names)

	case isVariable(t), isConstant(q), isCall(t, "empty", 0):
		return true

	case t.Index != nil:
		*names = append(*names, t.Index.Name)
		return t.Index.Name != ""

	case t.Array != nil:
		return collectMembers(t.Array.Query, names)

	case t.If != nil: // without else it passes its input on
		return t.If.Else != nil && t.If.Elif == nil &&
			collectMembers(t.If.Cond, names) && collectMembers(t.If.Then, names) && collectMembers(t.If.Else, names)

	case t.Query != nil:
		return collectMembers(t.Query, names)

	case t.Type == gojq.TermTypeString:
		return !slices.ContainsFunc(t.Str.Queries, func(q *gojq.Query) bool { return !collectMembers(q, names) })
	}

	return t.Object != nil && !slices.ContainsFunc(t.Object.KeyVals, func(kv *gojq.ObjectKeyVal) bool {
		return !hasLiteralKey(kv) || !collectMembers(kv.Val, names)
	})
}
