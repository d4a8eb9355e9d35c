package diagnose

import (
	"ebb/internal/analysis/finding"
	"ebb/internal/x/lists"
)

// maxLikeliest is the number of causes that are shown and recorded when a store stalls.
const maxLikeliest = 3

// TopBlockingCauses returns the first three causes of a report that block Regions.
func TopBlockingCauses(r *Report) []finding.Finding {
	blocking := lists.Without(r.Causes, func(c finding.Finding) bool { return !IsBlocking(&c) })

	return blocking[:min(len(blocking), maxLikeliest)]
}
