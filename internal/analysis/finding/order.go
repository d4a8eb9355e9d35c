package finding

import (
	"slices"
)

// WorstFirst is a comparison function that sorts findings by severity: problems, inconclusive checks,
// warnings, and then the rest.
func WorstFirst(a, b Finding) int {
	order := []Result{Warning, Inconclusive, Problem}
	return slices.Index(order, b.Result) - slices.Index(order, a.Result)
}
