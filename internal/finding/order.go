package finding

import (
	"slices"
)

// WorstFirst orders findings: problems, what could not be checked, warnings, and all others.
func WorstFirst(a, b Finding) int {
	order := []Result{Warning, Unknown, Problem}
	return slices.Index(order, b.Result) - slices.Index(order, a.Result)
}
