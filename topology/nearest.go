package topology

import (
	"cmp"
	"slices"
	"strings"
)

// Nearest returns up to limit candidates that are similar to name, the closest first. At
// most a third of the letters can differ.
func Nearest(name string, candidates []string, limit int) []string {
	distance := make(map[string]int)
	var near []string
	for _, c := range candidates {
		if d := editDistance(strings.ToLower(name), strings.ToLower(c)); d <= max(2, len(c)/3) && d < len(name) {
			distance[c] = d
			near = append(near, c)
		}
	}

	slices.SortFunc(near, func(a, b string) int {
		return cmp.Or(cmp.Compare(distance[a], distance[b]), cmp.Compare(a, b))
	})

	near = slices.Compact(near)

	return near[:min(len(near), limit)]
}

// editDistance returns the number of bytes to insert, delete or replace.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range len(a) {
		diagonal := row[0]
		row[0]++

		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}

			diagonal = row[j+1]
			row[j+1] = min(row[j+1]+1, row[j]+1, cost)
		}
	}

	return row[len(b)]
}
