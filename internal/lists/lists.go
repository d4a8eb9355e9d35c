// Package lists has what package slices lacks.
package lists

import (
	"slices"
)

// Where returns a new list of the elements that keep accepts; nil if there are none.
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

// Without is Where for the elements that drop does not accept.
func Without[S ~[]T, T any](list S, drop func(T) bool) S {
	return Where(list, func(element T) bool { return !drop(element) })
}

// AppendNew appends the elements that the list does not have yet.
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

// Groups returns the elements that have the same key, in the order in which the keys first occur.
// It leaves out those with the key "".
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
