package throttle

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/finding"
	"ebb/internal/session"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

// countTimeout bounds the count of small Regions, so that a slow PD does not delay a pause for long.
const countTimeout = 5 * time.Second

// NoteSmallRegions returns notes about the Regions of stores that a lowered limit does not stop. With hasRate, it
// also reports those that can exceed the rate (StoreInfluence.AdjustStepCost, PD 8.5.7).
func NoteSmallRegions(ctx context.Context, sess *session.Session, ids []cluster.StoreID, hasRate bool) (notes []finding.Finding) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()

	add := func(format string, args ...any) {
		notes = append(notes, finding.Finding{
			Name: "small-regions", Result: finding.Note, Stores: ids, Summary: fmt.Sprintf(format, args...),
		})
	}

	var total, empty, small int

	for i, id := range ids {
		for r, err := range sess.PD.RegionsOfStore(ctx, id) {
			switch {
			case err != nil:
				add("PD does not limit Regions of at most %d MiB, and ebb could not count them: %v", cluster.EmptyRegionMiB, err)
				return notes
			case slices.ContainsFunc(ids[:i], func(earlier cluster.StoreID) bool { return r.PeerOn(earlier) != nil }):
				continue // it was counted with that store
			case r.ApproximateSizeMiB <= cluster.EmptyRegionMiB:
				empty++
			case r.ApproximateSizeMiB <= cluster.SmallRegionMiB:
				small++
			}

			total++
		}
	}

	all := humanize.CountWithNoun(total, "Region")

	if empty > 0 {
		add("%s of %s will migrate regardless of a pause, window or rate limit: PD does not limit Regions of at most %d MiB",
			humanize.Count(empty), all, cluster.EmptyRegionMiB)
	}

	if small > 0 && hasRate {
		add("%s of %s can migrate at five times the rate limit: PD counts a Region of at most %d MiB as one fifth",
			humanize.Count(small), all, cluster.SmallRegionMiB)
	}

	return notes
}
