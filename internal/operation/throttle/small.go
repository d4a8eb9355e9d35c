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

// NoteSmallRegions returns a note if stores have Regions that a pause does not stop (StoreInfluence.AdjustStepCost,
// PD 8.5.7).
func NoteSmallRegions(ctx context.Context, sess *session.Session, ids []cluster.StoreID) []finding.Finding {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()

	note := func(format string, args ...any) []finding.Finding {
		return []finding.Finding{{Name: "small-regions", Result: finding.Note, Stores: ids, Summary: fmt.Sprintf(format, args...)}}
	}

	var total, empty int

	for i, id := range ids {
		for r, err := range sess.PD.RegionsOfStore(ctx, id) {
			switch {
			case err != nil:
				return note("PD does not limit Regions of at most %d MiB, and ebb could not count them: %v", cluster.EmptyRegionMiB, err)
			case slices.ContainsFunc(ids[:i], func(earlier cluster.StoreID) bool { return r.PeerOn(earlier) != nil }):
				continue // it was counted with that store
			case r.ApproximateSizeMiB <= cluster.EmptyRegionMiB:
				empty++
			}

			total++
		}
	}

	if empty == 0 {
		return nil
	}

	return note("%s of %s will migrate regardless of a pause: PD does not limit Regions of at most %d MiB",
		humanize.Count(empty), humanize.CountWithNoun(total, "Region"), cluster.EmptyRegionMiB)
}
