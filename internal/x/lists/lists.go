// Package lists provides generic slice functions that package slices lacks.
package lists

import (
	"slices"
)

// Where returns a new slice of the elements for which keep returns true, or nil if there are none.
func Where[S ~[]T, T any](list S, keep func(T) bool) (kept S) {
	for i, element := range list {
		if !keep(element) {
			continue
		}

		if kept == nil {
			kept = make(S, 0, len(list)-i)
		}
		kept = append(kept, element)
	}

	return kept
}

// Without returns a new slice of the elements for which drop returns false, or nil if there are none.
func Without[S ~[]T, T any](list S, drop func(T) bool) S {
	return Where(list, func(element T) bool { return !drop(element) })
}

// AppendNew appends the elements that list does not contain yet.
func AppendNew[T comparable](list []T, more ...T) []T {
	for _, element := range more {
		if !slices.Contains(list, element) {
			list = append(list, element)
		}
	}

	return list
}

// Map returns the result of f for each element.
func Map[T, R any](list []T, f func(T) R) (results []R) {
	for _, element := range list {
		results = append(results, f(element))
	}

	return results
}

// Groups groups the elements by key, in the order in which the keys first occur. Elements with an empty
// key are omitted.
func Groups[T any](list []T, key func(T) string) (all [][]T) {
	position := make(map[string]int)

	for _, element := range list {
		k := key(element)
		if at, ok := position[k]; ok {
			all[at] = append(all[at], element)
		} else if k != "" {
			position[k], all = len(all), append(all, []T{element})
		}
	}

	return all
}
