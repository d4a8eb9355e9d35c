// Package parallel calls a function for each element of a slice, concurrently.
//
// No call cancels another: the callers inspect or change several hosts or stores, and need the result
// of each one.
package parallel

import "golang.org/x/sync/errgroup"

// ForEach calls do for each element, with at most limit calls at a time, and waits for all of them.
// It starts the calls in the order of the elements. A limit below 1 means 1.
func ForEach[T any](limit int, list []T, do func(index int, element T)) {
	var g errgroup.Group
	g.SetLimit(max(limit, 1))

	for i, element := range list {
		g.Go(func() error {
			do(i, element)
			return nil
		})
	}

	_ = g.Wait() // no call returns an error
}

// Map returns the result of f for each element. All calls run concurrently.
func Map[T, R any](list []T, f func(T) R) []R {
	results := make([]R, len(list))
	ForEach(len(list), list, func(i int, element T) { results[i] = f(element) })

	return results
}
